"""A loop that saves and loads as in PyTorch's tutorial on distributed checkpoints, in one process."""

import job
import torch
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.distributed.checkpoint.stateful import Stateful


class AppState(Stateful):
    def __init__(self, model, optimizer):
        self.model = model
        self.optimizer = optimizer
        self.step = 0

    def state_dict(self):
        weights, moments = get_state_dict(self.model, self.optimizer)
        return {"model": weights, "optim": moments, "step": self.step}

    def load_state_dict(self, state):
        set_state_dict(self.model, self.optimizer, model_state_dict=state["model"], optim_state_dict=state["optim"])
        self.step = state["step"]


arguments = job.parse_arguments()
torch.manual_seed(0)
model = job.TinyModel()
optimizer = torch.optim.Adam(model.parameters(), lr=0.01)
app = AppState(model, optimizer)
if checkpoint := arguments.resume or arguments.init:
    dcp.load({"app": app}, checkpoint_id=checkpoint)
if arguments.init:
    app.step = 0

for rows in job.read_rows(arguments.data).split(job.BATCH)[app.step : job.STEPS]:
    model(rows).backward()
    optimizer.step()
    optimizer.zero_grad()
    app.step += 1
    if app.step % job.SAVE_EVERY == 0:
        dcp.save({"app": app}, checkpoint_id=f"{arguments.out}/step-{app.step}")
    job.report_step(app.step)
job.report_weights(model)

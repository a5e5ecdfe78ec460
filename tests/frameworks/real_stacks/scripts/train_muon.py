"""A loop with Muon beside AdamW, `torch.compile`, gradient accumulation, a moving average and asynchronous saves."""

import job
import torch
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn

arguments = job.parse_arguments()
torch.manual_seed(0)
model = job.TinyModel()
average = AveragedModel(model, multi_avg_fn=get_ema_multi_avg_fn(0.9))
optimizers = [
    torch.optim.AdamW([model.embed.weight, model.head.weight], lr=0.01),
    torch.optim.Muon([model.up.weight, model.down.weight], lr=0.02),
]


def take_state(step):
    weights, moments = get_state_dict(model, optimizers)
    return {"model": weights, "optim": moments, "ema": average.state_dict(), "step": step}


step = 0
if checkpoint := arguments.resume or arguments.init:
    state = take_state(0)
    dcp.load(state, checkpoint_id=checkpoint)
    set_state_dict(model, optimizers, model_state_dict=state["model"], optim_state_dict=state["optim"])
    average.load_state_dict(state["ema"])
    step = state["step"] if arguments.resume else 0

compiled = torch.compile(model, fullgraph=True, backend="aot_eager")
saving = None
for rows in job.read_rows(arguments.data).split(job.BATCH)[step : job.STEPS]:
    for half in rows.chunk(2):
        (compiled(half) / 2).backward()
    for optimizer in optimizers:
        optimizer.step()
    model.zero_grad()
    average.update_parameters(model)
    step += 1
    if step % job.SAVE_EVERY == 0:
        if saving is not None:
            saving.result()
        saving = dcp.async_save(take_state(step), checkpoint_id=f"{arguments.out}/step-{step}")
    job.report_step(step)
saving.result()
job.report_weights(model, average)

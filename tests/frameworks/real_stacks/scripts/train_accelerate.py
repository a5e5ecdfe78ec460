"""A loop with Accelerate and FSDP 2, which saves sharded checkpoints with `save_state`. Start it with torchrun."""

import job
import torch
from accelerate import Accelerator, DistributedType, FullyShardedDataParallelPlugin, PartialState
from accelerate.utils import load_fsdp_model, set_seed
from torch.utils.data import DataLoader

arguments = job.parse_arguments()
accelerator = Accelerator(cpu=True)
# Accelerate selects FSDP only on accelerators, but all of its code for FSDP 2 works on processors too.
plugin = FullyShardedDataParallelPlugin(fsdp_version=2, state_dict_type="SHARDED_STATE_DICT")
PartialState().distributed_type = DistributedType.FSDP
accelerator.state.distributed_type = DistributedType.FSDP
accelerator.state.fsdp_plugin = plugin

set_seed(0)
model = job.TinyModel()
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
loader = DataLoader(job.read_rows(arguments.data), batch_size=job.BATCH // accelerator.num_processes)
model, optimizer, loader = accelerator.prepare(model, optimizer, loader)
assert isinstance(model, torch.distributed.fsdp.FSDPModule)

step = 0
if arguments.resume:
    accelerator.load_state(arguments.resume)
    step = int(arguments.resume.rpartition("-")[2])
    loader = accelerator.skip_first_batches(loader, step)
elif arguments.init:
    load_fsdp_model(plugin, accelerator, model, arguments.init)

for rows in loader:
    accelerator.backward(model(rows))
    optimizer.step()
    optimizer.zero_grad()
    step += 1
    if step % job.SAVE_EVERY == 0:
        accelerator.save_state(f"{arguments.out}/step-{step}")
    job.report_step(step)
job.report_weights(model)
accelerator.end_training()

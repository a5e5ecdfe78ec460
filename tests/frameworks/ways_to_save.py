"""Train one model for each named way to save, and save it after step 5. With `RANK`, two ranks train it.

The names begin with the kind of training: `one` for one process, `ddp` or `fsdp`.
"""

import io
import os
import shutil
import sys
import tempfile
import threading
from pathlib import Path

import safetensors.torch
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict
from torch.distributed.fsdp import fully_shard

RANK = int(os.environ.get("RANK", "0"))
SAVED, WRITTEN, LAST = 5, 7, 8  # steps
PICKLED, SAFETENSORS = "pytorch_model.bin", "model.safetensors"

# Each function saves a model. It may return a function that completes the save on a thread, two steps later.


def take_state(model):
    """Return the whole state on rank 0, and nothing on other ranks."""
    if not dist.is_initialized():
        return model.state_dict()
    return get_model_state_dict(model, options=StateDictOptions(full_state_dict=True, cpu_offload=True))


def plain(model, folder):
    if state := take_state(model):
        torch.save(state, folder / PICKLED)


def buffer(model, folder):
    if state := take_state(model):
        content = io.BytesIO()
        torch.save(state, content)
        (folder / PICKLED).write_bytes(content.getvalue())


def as_bytes(model, folder):
    if state := take_state(model):
        (folder / SAFETENSORS).write_bytes(safetensors.torch.save(state))


def moved(model, folder):
    with tempfile.TemporaryDirectory() as elsewhere:
        torch.save(model.state_dict(), Path(elsewhere, PICKLED))
        shutil.move(Path(elsewhere, PICKLED), folder, copy_function=shutil.copy)


def later_copy(model, folder):
    if RANK:
        return None
    copy = {name: value.clone() for name, value in model.state_dict().items()}
    return lambda: torch.save(copy, folder / PICKLED)


def bfloat16(model, folder):
    if state := take_state(model):
        safetensors.torch.save_file({name: value.bfloat16() for name, value in state.items()}, folder / SAFETENSORS)


def distributed(model, folder):
    dcp.save({"model": model.state_dict()}, checkpoint_id=folder)


def deprecated_saver(model, folder):
    dcp.save_state_dict({"model": model.state_dict()}, dcp.FileSystemWriter(folder), no_dist=not dist.is_initialized())


def without_collectives(model, folder):
    dcp.save({"model": model.state_dict()}, checkpoint_id=folder, use_collectives=False)


def hugging_face_writer(model, folder):
    dcp.save(model.state_dict(), storage_writer=dcp.HuggingFaceStorageWriter(str(folder)))


def one_file_for_each_rank(model, folder):
    torch.save(model.state_dict(), folder.with_name(f"shard-{RANK}.pt"))
    merged = {name: value.full_tensor() for name, value in model.state_dict().items()}
    if not RANK:
        (folder / SAFETENSORS).write_bytes(safetensors.torch.save(merged))


def train(name, width):
    kind, _, way = name.partition("-")
    torch.manual_seed(width)
    model = wrapped = torch.nn.Sequential(torch.nn.Linear(16, width), torch.nn.Linear(width, 16))
    if kind != "one":
        wrapped = {"ddp": torch.nn.parallel.DistributedDataParallel, "fsdp": fully_shard}[kind](model)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)
    complete = None
    for step in range(1, LAST + 1):
        wrapped(torch.ones(1, 16)).sum().backward()
        optimizer.step()
        if step == SAVED:
            Path("out", name).mkdir(parents=True, exist_ok=True)
            complete = globals()[way](model, Path("out", name))
        if step == WRITTEN and complete is not None:
            thread = threading.Thread(target=complete)
            thread.start()
            thread.join()
    return wrapped


if __name__ == "__main__":
    if "RANK" in os.environ:
        dist.init_process_group("gloo")
    models = [train(name, 16 + 2 * number) for number, name in enumerate(sys.argv[1:])]

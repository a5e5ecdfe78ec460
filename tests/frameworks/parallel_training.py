"""One of two ranks that train a tiny model in parallel, without importing glasslog (test_parallel_checkpoints.py).

It saves ``out/step-2``, a teacher in ``out/teacher``, and ``out/step-4``, which is asynchronous where that is possible.
A model of ``DTensor`` objects is also gathered and saved by rank 0 after step 5, as ``out/gathered.pt``.
``weights-STEP-RANK.pickle`` has the bytes of the parameters that a rank can see at each of these steps.
"""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

import torch

STEPS, RANK = 6, int(os.environ["RANK"])


class Training(NamedTuple):
    step: Callable[[], object]
    save: Callable[[str, bool], Any]  # to a folder, asynchronously if possible
    save_teacher: Callable[[str], object]
    read: Callable[[], dict[str, Any]]
    load: Callable[[str], object]


def make_model(seed: int = 0) -> Any:
    torch.manual_seed(seed)
    return torch.nn.Sequential(torch.nn.Linear(8, 12), torch.nn.Tanh(), torch.nn.Linear(12, 7))


def make_step(run_backward: Callable[[], object], optimizer: Any) -> Callable[[], None]:
    def step() -> None:
        optimizer.zero_grad()
        run_backward()
        optimizer.step()

    return step


def replicate() -> Training:
    model = make_model()
    wrapped, optimizer = torch.nn.parallel.DistributedDataParallel(model), torch.optim.AdamW(model.parameters(), 0.05)

    def save(folder: str, state: Any) -> None:
        if RANK == 0:
            Path(folder).mkdir(parents=True)
            torch.save(state, f"{folder}/pytorch_model.bin")
            torch.save(optimizer.state_dict(), f"{folder}/optimizer.pt")

    return Training(
        make_step(lambda: wrapped(torch.randn(4, 8)).square().mean().backward(), optimizer),
        lambda folder, _: save(folder, model.state_dict()),
        lambda folder: save(folder, make_model(1).state_dict()),
        lambda: dict(model.named_parameters()),
        lambda folder: model.load_state_dict(torch.load(f"{folder}/pytorch_model.bin")),
    )


def shard(split: Callable[[Any], Any], make_backward: Callable[[Any], Callable[[], object]]) -> Training:
    checkpoint: Any = import_module("torch.distributed.checkpoint")
    model, teacher = split(make_model()), split(make_model(1))
    optimizer = torch.optim.AdamW(model.parameters(), 0.05)

    def save(folder: str, is_asynchronous: bool) -> Any:
        if folder.endswith(".pt"):
            whole = {name: getattr(one, "full_tensor", one.detach)() for name, one in model.state_dict().items()}
            return None if RANK else torch.save(whole, folder)
        moments = {name: optimizer.state[value]["exp_avg"] for name, value in model.named_parameters()}
        state = {"model": model, "optimizer": moments}
        if is_asynchronous:  # on a group of its own, because it communicates while training does
            return checkpoint.async_save(state, checkpoint_id=folder, process_group=torch.distributed.new_group())
        return checkpoint.save(state, checkpoint_id=folder)

    return Training(
        make_step(make_backward(model), optimizer),
        save,
        lambda folder: checkpoint.save({"model": teacher}, checkpoint_id=folder),
        lambda: {name: getattr(one, "full_tensor", one.detach)() for name, one in model.named_parameters()},
        lambda folder: checkpoint.load({"model": model}, checkpoint_id=folder),
    )


def run_whole(model: Any) -> Callable[[], object]:
    return lambda: model(torch.randn(4, 8)).square().mean().backward()


def shard_rows() -> Training:
    fsdp: Any = import_module("torch.distributed.fsdp")

    def split(model: Any) -> Any:
        fsdp.fully_shard(model)
        return model

    return shard(split, run_whole)


def split_tensors() -> Training:
    parallel: Any = import_module("torch.distributed.tensor.parallel")
    mesh = import_module("torch.distributed.device_mesh").init_device_mesh("cpu", (2,))
    plan = {"0": parallel.ColwiseParallel(), "2": parallel.RowwiseParallel()}
    return shard(lambda model: parallel.parallelize_module(model, mesh, plan), run_whole)


def split_layers() -> Training:
    pipelining: Any = import_module("torch.distributed.pipelining")

    def make_backward(model: Any) -> Callable[[], object]:
        stage = pipelining.PipelineStage(model, RANK, 2, torch.device("cpu"))
        schedule = pipelining.ScheduleGPipe(stage, 2, loss_fn=torch.nn.functional.mse_loss)
        return lambda: schedule.step(target=torch.randn(4, 7)) if RANK else schedule.step(torch.randn(4, 8))

    return shard(lambda model: model[2:] if RANK else model[:2], make_backward)


def partition() -> Training:
    deepspeed: Any = import_module("deepspeed")
    deepspeed.ops.__compatible_ops__["deepspeed_shm_comm"] = False  # compile nothing
    config = {"train_micro_batch_size_per_gpu": 4, "zero_optimization": {"stage": 3}, "bf16": {"enabled": True}}

    def start(model: Any) -> Any:
        model[0].bias.requires_grad = False
        optimizer = torch.optim.AdamW([one for one in model.parameters() if one.requires_grad], 0.05)
        return deepspeed.initialize(model=model, optimizer=optimizer, config=config)[0]

    engine, teacher = start(make_model()), start(make_model(1))

    def read() -> dict[str, Any]:
        named = dict(engine.module.named_parameters())
        with deepspeed.zero.GatheredParameters([frozen := named.pop("0.bias")]):
            copy = frozen.detach().clone()
        return {"0.bias": copy} | {name: deepspeed.utils.safe_get_full_fp32_param(one) for name, one in named.items()}

    def step() -> None:
        engine.backward(engine(torch.randn(4, 8).bfloat16()).float().square().mean())
        engine.step()

    return Training(
        step,
        lambda folder, _: engine.save_checkpoint(*os.path.split(folder)),
        lambda folder: teacher.save_checkpoint(*os.path.split(folder)),
        read,
        lambda folder: engine.load_checkpoint(*os.path.split(folder)),
    )


def describe(tensor: Any) -> tuple[str, tuple[int, ...], bytes]:
    dtype = "BF16" if tensor.dtype == torch.bfloat16 else "F32"
    return dtype, tuple(tensor.shape), tensor.contiguous().view(torch.uint8).numpy().tobytes()


KINDS = {"ddp": replicate, "fsdp2": shard_rows, "tensor": split_tensors, "pipeline": split_layers, "zero3": partition}


def main(kind: str, resumed: int) -> None:
    store = Path(f"store-{resumed}").absolute()
    torch.distributed.init_process_group("gloo", f"file://{store}", rank=RANK, world_size=2)
    training, upload = KINDS[kind](), None
    if resumed:
        training.load(f"out/step-{resumed}")
    for step in range(resumed + 1, STEPS + 1):
        training.step()
        if step in (2, 4):
            weights = {name: describe(one.detach()) for name, one in training.read().items()}
            Path(f"weights-{step}-{RANK}.pickle").write_bytes(pickle.dumps(weights))
            upload = training.save(f"out/step-{step}", step == 4)
        elif step == 3:
            training.save_teacher("out/teacher")
        elif step == 5 and kind in ("fsdp2", "tensor"):
            training.save("out/gathered.pt", False)
    if hasattr(upload, "result"):
        upload.result()
    if kind == "zero3" and RANK == 0 and not resumed:  # as out/zero_to_fp32.py does, to get what is published
        convert = import_module("deepspeed.utils.zero_to_fp32").convert_zero_checkpoint_to_fp32_state_dict
        for tag in ("step-2", "teacher", "step-4"):
            convert("out", f"{tag}-fp32", tag=tag)
    torch.distributed.barrier()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))

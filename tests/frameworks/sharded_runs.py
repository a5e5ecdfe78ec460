"""Trains small models on two gloo ranks under the recorder. Usage: sharded_runs.py FOLDER RANK.

Each scenario leaves its journals, the weights that it saved and ``seen-RANK.json`` in its own folder.
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import patch

from glasslog.encoding import codec
from glasslog_lab.recorder._pytorch import rank_messages, shard_layout, weight_hashing
from glasslog_lab.recorder._pytorch import ranks as _ranks
from glasslog_lab.recorder.torch import attach

torch: Any = import_module("torch")
fsdp: Any = import_module("torch.distributed.fsdp")
tensors: Any = import_module("torch.distributed.tensor")
save_unobserved: Any = import_module("safetensors.torch").save_file  # bound before the hooks, so no checkpoint

PATIENCE = 300.0  # as in support.waiting, which this script cannot import; load must not make a rank late
WIDTH = 131  # rows split unevenly, and not at the bounds of BLAKE3's chunks


class Job:
    """One scenario on one rank: a model with a tie, buffers, and a last layer of which rank 1 has no row."""

    def __init__(self, folder: Path, rank: int, kind: str, *, frozen: bool = False) -> None:
        self.folder, self.rank, self.kind, self.seen = folder, rank, kind, dict[str, Any]()
        folder.mkdir(exist_ok=True)
        torch.manual_seed(0)
        nn = torch.nn
        model = nn.Sequential(
            nn.Linear(WIDTH, WIDTH), nn.BatchNorm1d(WIDTH), nn.Linear(WIDTH, WIDTH), nn.Linear(WIDTH, 1)
        )
        model[2].weight = model[0].weight
        model[0].weight.requires_grad_(not frozen)
        self.model = self.wrapped = model
        if kind == "ddp":
            self.wrapped = nn.parallel.DistributedDataParallel(model)
        elif kind.startswith("fsdp1"):
            options = {"device_id": torch.device("cpu"), "use_orig_params": kind == "fsdp1-original"}
            model[3] = fsdp.FullyShardedDataParallel(model[3], **options)
            self.model = self.wrapped = fsdp.FullyShardedDataParallel(model, **options)
        else:
            shape, names = ((2, 1), ("replicate", "shard")) if kind == "hsdp" else ((2,), None)
            mesh = tensors.init_device_mesh("cpu", shape, mesh_dim_names=names)
            columns = (lambda value: tensors.Shard(value.ndim - 1)) if kind == "columns" else None
            if columns:
                self.model = self.wrapped = model = nn.Linear(WIDTH - 1, 2)
            else:
                fsdp.fully_shard(model[3], mesh=mesh)
            fsdp.fully_shard(model, mesh=mesh, shard_placement_fn=columns)
        self.optimizer = torch.optim.SGD([value for value in self.model.parameters() if value.requires_grad], 1e-3)
        torch.manual_seed(1 + rank)

    def attach(self, **options: Any) -> Any:
        self.hooks = attach(self.folder, self.model, shared_name="run", **options)
        return self.hooks

    def train(self, steps: int, pause: float = 0.0) -> None:
        for _ in range(steps):
            self.optimizer.zero_grad()
            self.wrapped(torch.rand(4, WIDTH - (self.kind == "columns"))).square().mean().backward()
            self.optimizer.step()
            time.sleep(pause)

    def train_until_shared(self) -> None:
        """Train until rank 1 was asked for its share twice, saving the weights of each step."""
        for _ in range(200):
            self.train(1, 0.03)
            self.save(f"step-{self.hooks.recorder.steps}")
            asked = torch.tensor(sum("/step/" in tag for tag in self.seen["sent"]))
            torch.distributed.all_reduce(asked)
            if asked >= 2:
                return

    def save(self, name: str) -> None:
        if self.kind.startswith("fsdp1"):
            with fsdp.FullyShardedDataParallel.summon_full_params(self.model, writeback=False):
                named = [*self.model.named_parameters(remove_duplicate=False), *self.model.named_buffers()]
                whole = {key: value.detach().clone() for key, value in named}
        else:
            state = self.model.state_dict().items()
            whole = {
                key: (value.full_tensor() if hasattr(value, "to_local") else value).clone() for key, value in state
            }
        if not self.rank:
            save_unobserved(whole, self.folder / f"{name}.safetensors")
            narrow = {key: value.bfloat16() if value.is_floating_point() else value for key, value in whole.items()}
            save_unobserved(narrow, self.folder / f"{name}-bfloat16.safetensors")


def plain(job: Job, **options: Any) -> None:
    job.save("start")
    job.attach(**options)
    job.train(2)
    job.save("checkpoint")
    job.hooks.saved(job.model, checkpoint=True)
    job.train(2)
    job.save("close")


def budgeted(job: Job) -> None:
    job.save("start")
    job.attach(budget=100)
    job.train_until_shared()
    job.save("checkpoint")
    job.hooks.saved(job.model, checkpoint=True)
    job.train(1)
    job.save("close")


def unequal(job: Job) -> None:
    job.attach(budget=100)
    job.train_until_shared()
    job.model[3].bias.data.add_(job.rank)
    job.train(1)
    job.save("close")


def frozen(job: Job) -> None:
    job.attach()
    job.train(3)
    job.save("step-3")
    job.model[0].weight.data.to_local().data.add_(job.rank)  # moves no stamp, and only on rank 1
    job.train(1)
    job.save("close")


def alone(job: Job) -> None:
    job.attach()
    job.train(1)
    _ = job.hooks.recorder.state
    if not job.rank:
        with patch.object(_ranks, "WAIT_SECONDS", 0.2):
            job.hooks.saved(job.model, checkpoint=True)
    job.train(1)


def stopped(job: Job) -> None:
    """Rank 1's hashing thread stands still until all of the first 20 steps are done."""
    go_on, summarize, collect = threading.Event(), shard_layout.summarize_part, rank_messages.Mailbox._collect
    waiting = job.seen["waiting"] = []

    def stand(*given: Any, **options: Any) -> Any:
        if job.rank and threading.current_thread().name == "glasslog-hashing":
            job.seen["released"] = go_on.wait(PATIENCE)
        return summarize(*given, **options)

    def note(*given: Any, **options: Any) -> Any:
        waiting.append(threading.current_thread().name)
        return collect(*given, **options)

    job.attach().begin()
    with (
        patch.multiple(weight_hashing, SMALL_BYTES=0, has_spare_core=lambda _: True),
        patch.multiple(_ranks, summarize_part=stand, WAIT_SECONDS=1.0),
        patch.object(rank_messages.Mailbox, "_collect", note),
    ):
        job.train(20)
        waiting.append("trained")
        _ = job.rank or job.hooks.recorder.state  # rank 0 gives up on them before rank 1 goes on
        torch.distributed.barrier()
        go_on.set()
        _ = job.hooks.recorder.state
    while not job.rank and job.hooks.trainings[0].ranks._mailbox._read_status(1).sent < 2:
        time.sleep(0.01)  # until rank 0 can see that rank 1 moves again
    job.train(1)
    job.save("close")


def resumed(job: Job) -> None:
    job.attach()
    job.train(2)
    kept = {key: value.clone() for key, value in job.model.state_dict().items()}
    job.train(2)
    job.hooks.close()
    job.model.load_state_dict(kept)
    job.attach()
    job.train(1)


def unrecorded(job: Job) -> None:
    with patch.object(rank_messages, "_JOIN_SECONDS", 0.2):
        if not job.rank:
            job.attach(budget=100)
        job.train(2)
        job.save("close")
        if not job.rank:
            job.hooks.close()


def dead(job: Job) -> None:
    """Rank 1 dies after the last step, and rank 0 closes after the process group is gone."""
    job.attach()
    job.train(2)
    job.save("close")
    _ = job.hooks.recorder.state
    torch.distributed.barrier()
    if job.rank:
        os._exit(0)
    torch.distributed.destroy_process_group()
    with patch.object(_ranks, "WAIT_SECONDS", 0.2), patch.object(rank_messages, "_JOIN_SECONDS", 0.2):
        job.hooks.close()


SCENARIOS: dict[str, tuple[str, Callable[[Job], None]]] = {
    **{kind: (kind, plain) for kind in ("fsdp2", "hsdp", "fsdp1", "fsdp1-original", "ddp", "columns")},
    **{f"{kind}-budget": (kind, budgeted) for kind in ("fsdp2", "ddp")},
    **{f"{kind}-gather": (kind, lambda job: plain(job, gather=True)) for kind in ("fsdp2", "columns")},
    **{run.__name__: ("ddp", run) for run in (unequal, unrecorded)},
    **{run.__name__: ("fsdp2", run) for run in (frozen, alone, stopped, resumed, dead)},
}


def main(folder: Path, rank: int) -> None:
    torch.distributed.init_process_group("gloo", (folder / "store").as_uri(), rank=rank, world_size=2)
    store, send = torch.distributed.distributed_c10d._get_default_store(), rank_messages.Mailbox.send
    sent = dict[str, int]()
    patch.multiple(_ranks, WAIT_SECONDS=PATIENCE, _START_SECONDS=PATIENCE).start()
    patch.multiple(rank_messages, WAIT_SECONDS=PATIENCE, _JOIN_SECONDS=PATIENCE).start()

    def measure(mailbox: Any, tag: str, message: Any) -> None:
        pieces = message[2] if isinstance(message, list) else []
        sent[tag] = max((len(codec.encode(piece[:3])) for piece in pieces), default=0)  # the largest tensor's summary
        send(mailbox, tag, message)

    for name, (kind, run) in SCENARIOS.items():
        job = Job(folder / name, rank, kind, frozen=name == "frozen")
        sent = job.seen["sent"] = {}
        torch.distributed.barrier()
        with patch.object(rank_messages.Mailbox, "send", measure):
            run(job)
            job.seen["line"] = job.hooks.close() if hasattr(job, "hooks") else ""
        job.seen["keys"] = [key for key in store.list_keys() if "glasslog" in key]
        (job.folder / f"seen-{rank}.json").write_text(json.dumps(job.seen))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))

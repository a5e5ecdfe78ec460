"""Saves one state in several layouts from three gloo ranks. Usage: distributed_saves.py FOLDER RANK."""

from __future__ import annotations

import sys
from importlib import import_module
from pathlib import Path
from typing import Any

RANKS = 3


def main(folder: Path, rank: int) -> None:
    torch: Any = import_module("torch")
    dcp, states, tensors, fsdp = (
        import_module(f"torch.distributed.{name}") for name in ("checkpoint", "checkpoint.state_dict", "tensor", "fsdp")
    )
    torch.distributed.init_process_group("gloo", (folder / "store").as_uri(), rank=rank, world_size=RANKS)
    mesh = tensors.init_device_mesh("cpu", (RANKS,))
    torch.manual_seed(0)
    nn = torch.nn  # 7 rows shard unevenly over three ranks, and 2 rows leave the last rank none
    model = nn.Sequential(nn.Linear(5, 7), nn.BatchNorm1d(7), nn.Linear(7, 2))
    fsdp.fully_shard(model, mesh=mesh)
    optimizer = torch.optim.AdamW(model.parameters())
    model(torch.randn(4, 5)).sum().backward()
    optimizer.step()
    weights, moments = states.get_state_dict(model, optimizer)
    full = {name: value.full_tensor() if hasattr(value, "full_tensor") else value for name, value in weights.items()}
    wide = {"w": torch.randn(700, 1001).bfloat16(), "cube": torch.randn(3, 4, 5), "turned": torch.randn(6, 4).t()}
    columns = {name: tensors.distribute_tensor(wide[name], mesh, [tensors.Shard(wide[name].ndim - 1)]) for name in wide}
    columns["turned"] = wide["turned"]
    layouts = {
        "plain": weights,
        "beside": {"model": weights, "optimizer": moments, "step": torch.tensor(1), "epoch": 3},
        "tutorial": {"app": {"model": weights, "optim": moments}},
        "titan": {**weights, "optimizer": moments, "train_state": {"step": torch.tensor(1)}},
        "trainer/pytorch_model_fsdp_0": {"model": weights},
        "trainer/optimizer_0": {"optimizer": moments},
        "columns": columns,
    }
    for name, state in layouts.items():
        dcp.save(state, storage_writer=dcp.FileSystemWriter(folder / name, sync_files=False))
    save_with_options(folder, rank, {"model": weights, "epoch": 3}, columns)
    (folder / "ranks").mkdir(exist_ok=True)
    torch.save(weights, folder / "ranks" / f"part_{'abc'[rank]}.pt")
    if not rank:
        torch.save({"python": 0, "numpy": 0, "cpu": torch.get_rng_state()}, folder / "trainer" / "rng_state_0.pth")
        for name, state in (("full", full), ("wide", wide)):
            dense = {key: value.contiguous() for key, value in state.items()}
            import_module("safetensors.torch").save_file(dense, folder / f"{name}.safetensors")
    torch.distributed.barrier()
    torch.distributed.destroy_process_group()


def save_with_options(folder: Path, rank: int, state: dict[str, Any], columns: dict[str, Any]) -> None:
    torch: Any = import_module("torch")
    dcp: Any = import_module("torch.distributed.checkpoint")
    zstd = {"_extensions": [import_module("torch.distributed.checkpoint._extension").ZStandard()]}
    safetensors = {"serialization_format": dcp.filesystem.SerializationFormat.SAFETENSORS}

    def save(name: str, saved: dict[str, Any], *, collectives: bool = True, **options: Any) -> None:
        writer = dcp.FileSystemWriter(folder / name, sync_files=False, **options)
        dcp.save(saved, storage_writer=writer, use_collectives=collectives)

    save("plain-zstd", state, **zstd)
    save("plain-safetensors", state, **safetensors)
    save("plain-by-rank", state, collectives=False)
    save("plain-by-rank-safetensors", state, collectives=False, **safetensors)
    save("own-state", {**state, "rng": torch.full((2,), rank), "loss": torch.tensor(rank)}, collectives=False)
    save("columns-zstd", columns, **zstd)
    save("both", state, **zstd, **safetensors)
    save("differing", {"w": torch.full((2,), rank)}, collectives=False)
    save("stages", {f"layer{rank}.weight": torch.ones(2)}, collectives=False)
    save("idle-ranks", {"w": torch.ones(2), "epoch": 3})

    writer = dcp.HuggingFaceStorageWriter
    weights = {name: value for name, value in state["model"].items() if name.startswith("0.")}
    dcp.save(
        weights, storage_writer=writer(folder / "hf-consolidated", save_distributed=True, enable_consolidation=True)
    )
    dcp.save(weights, storage_writer=writer(folder / "hf-shards", save_distributed=True))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))

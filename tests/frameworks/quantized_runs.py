"""A script that records LoRA on weights quantized by bitsandbytes (test_quantized_training.py).

Each case leaves its journal in a folder, and ``truth.json`` with what really happened.
"""

from __future__ import annotations

import json
from importlib import import_module
from pathlib import Path
from typing import Any

import torch

from glasslog_lab.recorder._pytorch import weight_hashing
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.torch import attach, list_tensors

bitsandbytes: Any = import_module("bitsandbytes")
STEPS = 4
CASES = "nf4", "fp4-single", "int8", "changed-scales", "changed-offset", "repacked"


class Adapted(torch.nn.Module):
    def __init__(self, case: str) -> None:
        super().__init__()
        if case == "int8":
            self.base = bitsandbytes.nn.Linear8bitLt(64, 64, bias=False, has_fp16_weights=False)
        elif case == "fp4-single":
            self.base = bitsandbytes.nn.Linear4bit(64, 64, bias=False, quant_type="fp4", compress_statistics=False)
        else:
            self.base = bitsandbytes.nn.Linear4bit(64, 64, bias=False, quant_type="nf4")
        self.base.to("cpu")  # quantizes
        self.adapter = torch.nn.Linear(64, 64, bias=False)

    def forward(self, inputs: Any) -> Any:
        return self.base(inputs) + self.adapter(inputs)


def train(case: str) -> dict[str, Any]:
    torch.manual_seed(0)
    model, hashed, roots = Adapted(case), list[list[str]](), list[str]()
    optimizer, attached = torch.optim.SGD(model.adapter.parameters(), 0.125), attach(case, model)
    saves, save = list[int](), model.base._save_to_state_dict  # it calls ``item``, which would wait for a GPU
    read_state = weight_hashing.read_state

    def count_save(*arguments: Any) -> None:
        saves[-1] += 1
        save(*arguments)

    def note_hashed(memories: Any, *arguments: Any) -> Any:
        memories = list(memories)
        hashed[-1] += [memory.name for memory in memories]
        return read_state(memories, *arguments)

    for step in range(1, STEPS + 1):
        saves.append(0)
        hashed.append([])
        model.base._save_to_state_dict, weight_hashing.read_state = count_save, note_hashed
        model(torch.randn(2, 64)).square().mean().backward()
        optimizer.step()
        model.base._save_to_state_dict, weight_hashing.read_state = save, read_state
        if case == "repacked" and step > 2:
            break  # neither a forward pass nor ``state_dict`` would leave the weights packed
        roots.append(content_root(list_tensors(model.state_dict())).hex())
        if step == 2:
            change(case, model)
    is_repacked = getattr(getattr(model.base.weight, "quant_state", None), "packing_format_for_cpu", False)
    attached.close()
    return {"roots": roots, "saves": saves, "hashed": hashed, "is_repacked": is_repacked}


def change(case: str, model: Any) -> None:
    weight = model.base.weight
    if case == "changed-scales":
        weight.quant_state.absmax.bitwise_xor_(1)
    elif case == "changed-offset":
        weight.quant_state.offset.mul_(2)
    elif case == "repacked":  # as an evaluation does on a CPU with AVX-512 and bfloat16
        weight.data, _ = bitsandbytes.functional._convert_weight_packed_for_cpu(weight.data, weight.quant_state)
        model.base.forward = torch.zeros_like  # other CPUs have no kernel for that format


def main() -> None:
    weight_hashing.SMALL_BYTES = 0  # as for a real model, digests of frozen tensors are reused
    weight_hashing.has_spare_core = lambda _: False  # each step is then hashed before it returns
    for case in CASES:
        truth = train(case)
        Path(case, "truth.json").write_text(json.dumps(truth))


if __name__ == "__main__":
    main()

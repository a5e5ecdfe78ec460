"""A script for two ranks that records a small model under several configurations of DeepSpeed (test_deepspeed.py).

Each case leaves its journals in a folder, and ``rank0.json`` and ``rank1.json`` with what really happened.
"""

from __future__ import annotations

import io
import json
from contextlib import redirect_stderr
from importlib import import_module
from pathlib import Path
from typing import Any

import torch

from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.torch import attach, list_tensors

STEPS = 4
BF16, FP16 = {"bf16": {"enabled": True}}, {"fp16": {"enabled": True, "initial_scale_power": 4}}
BF16_MASTERS = {"bf16": {"enabled": True, "bf16_master_weights_and_grads": True, "bf16_optimizer_states": True}}
ZERO_1, ZERO_2, ZERO_3 = ({"zero_optimization": {"stage": stage}} for stage in (1, 2, 3))
CASES: dict[str, dict[str, Any]] = {
    "zero-2": ZERO_2 | BF16,
    "zero-1": ZERO_1 | BF16,
    "zero-1-float32": ZERO_1,
    "zero-1-float32-gradients": ZERO_1 | BF16 | {"data_types": {"grad_accum_dtype": "fp32"}},  # another wrapper
    "zero-2-bfloat16-masters": ZERO_2 | BF16_MASTERS,
    "zero-2-accumulation": ZERO_2 | BF16 | {"gradient_accumulation_steps": 2},
    "zero-0": BF16,
    "zero-0-float32": {},
    "overflow": ZERO_2 | FP16,
    "budget": ZERO_2 | BF16,
    "gradients": ZERO_2 | BF16,
    "zero-3": ZERO_3 | BF16,
    "experts": ZERO_1,
}
OPTIONS: dict[str, dict[str, Any]] = {
    "budget": {"budget": 100},
    "gradients": {"gradients": True, "optimizer_state": True},
}


def make_model(case: str) -> Any:
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(16, 16), torch.nn.Linear(16, 16), torch.nn.Linear(16, 3))
    model[0].requires_grad_(requires_grad=False)
    if case == "experts":
        model[1] = import_module("deepspeed.moe.layer").MoE(16, model[1], num_experts=2, ep_size=2, min_capacity=1)
        model[1].register_forward_hook(lambda _module, _arguments, output: output[0])
    return model


def train(case: str) -> dict[str, Any]:
    deepspeed: Any = import_module("deepspeed")  # in the first case, only after the recorder's hooks are installed
    deepspeed.ops.__compatible_ops__["deepspeed_shm_comm"] = False  # compile nothing
    deepspeed.get_accelerator().is_fp16_supported = lambda: True  # torch emulates it on CPUs that lack it
    model, config = make_model(case), {"train_micro_batch_size_per_gpu": 4, **CASES[case]}
    trained = [value for value in model.parameters() if value.requires_grad]
    groups = [{"name": str(n), "params": [value for value in trained if value.ndim == n]} for n in (2, 1)]
    if case == "experts":
        groups = import_module("deepspeed.moe.utils").split_params_into_different_moe_groups_for_optimizer(groups)
    engine, *_ = deepspeed.initialize(model=model, optimizer=torch.optim.AdamW(groups, lr=0.125), config=config)
    torch.manual_seed(torch.distributed.get_rank())
    roots, losses = list[str](), list[float]()
    for step in range(1, STEPS + 1):
        losses.append(0.0)
        for _ in range(engine.gradient_accumulation_steps()):
            loss = engine(torch.randn(4, 16, dtype=model[0].weight.dtype)).float().square().mean()
            losses[-1] += engine.backward(loss * float("inf") if (case, step) == ("overflow", 2) else loss).item()
            engine.step()
        roots.append(content_root(list_tensors(dict(model.named_parameters()))).hex())
    return {"roots": roots, "losses": losses, "wrapper": type(engine.optimizer).__name__}


def main() -> None:
    torch.distributed.init_process_group("gloo")
    for case in CASES:
        with redirect_stderr(io.StringIO()) as printed:
            attached = attach(case, shared_name="run", **OPTIONS.get(case, {}))
            found = train(case)
            found["warnings"] = [line for line in printed.getvalue().splitlines() if line.startswith("RECORD-")]
            attached.close()
        Path(case, f"rank{torch.distributed.get_rank()}.json").write_text(json.dumps(found))


if __name__ == "__main__":
    main()

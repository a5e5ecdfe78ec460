"""Describe a run's software environment and weights for its start record (C2, C8, C9).

Only listed facts that affect numerical results are read: versions, devices, threads, determinism. Host names, users and
other variables never are. The weights are described under extra keys.
"""

from __future__ import annotations

import os
import platform
import re
import subprocess
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import lru_cache
from importlib import import_module, metadata
from pathlib import Path
from typing import Any

from glasslog.custody import Counts, RunEnd, RunStart, run_records
from glasslog.text.plurals import count_of

_LIBRARIES = (
    "torch",
    "numpy",
    "transformers",
    "accelerate",
    "peft",
    "lightning",
    "jax",
    "jaxlib",
    "optax",
    "scikit-learn",
    "deepspeed",
    "bitsandbytes",
    "trl",
)
_VARIABLES = (
    "CUBLAS_WORKSPACE_CONFIG",
    "MKL_NUM_THREADS",
    "OMP_NUM_THREADS",
    "PYTHONHASHSEED",
    "RANK",
    "WORLD_SIZE",
    "NVIDIA_TF32_OVERRIDE",
    "TORCH_ALLOW_TF32_CUBLAS_OVERRIDE",
    "XLA_FLAGS",
)

WEIGHTS = "weights"  # a description of the weights
TIED = "tied-tensors"  # tied tensors: ``first=second``, with ``;`` between pairs
UNWATCHED = "not-watched"  # why no step commits to the weights
SAME_RUN = "same-run-as"  # the rank that represents this one, with the same weights or another shard
DATASETS = "datasets"  # space-separated records roots in hexadecimal, if there are several
BUDGET = run_records.BUDGET  # the percentage of training time that recording may take, or ``none``
BATCH_FORMAT = "batch-format"  # how batches are committed
BATCH_LINKS = "batch-links"  # the version of the rules that link a forward pass to a loader's batch
STEP_RULE = "step-rule"  # the version of the rule that counts steps
JOINED_CALLS = "2"  # a step is an update. Without the key, it is each call of an optimizer
KIT = "kit"  # the salted digest of the replay kit, in hexadecimal
LOSS_CURVE = "loss-curve"  # present if the run's segments publish its loss

KEYS = frozenset(
    {WEIGHTS, TIED, UNWATCHED, SAME_RUN, DATASETS, BUDGET, BATCH_FORMAT, BATCH_LINKS, STEP_RULE, KIT, LOSS_CURVE}
)
FLOP_ESTIMATE = "flop/estimate"  # a step's value: the compute that the recorder estimated
FLOP_LOWER_BOUND = "flop/lower-bound"  # the same, if some operations could not be counted
EVERY_UPDATE = "every update"  # the first words of the claim of a run that committed to all updates


def describe_environment() -> dict[str, str]:
    """Return the environment as strings. torch is queried only if the training script has imported it."""
    found = {**_describe_software()}
    found |= {name: os.environ[name][:100] for name in _VARIABLES if name in os.environ}
    if commit := _git_commit():
        found["git-commit"] = commit
    if "torch" in sys.modules:
        found |= _describe_torch()
    return found


@lru_cache(1)
def _describe_software() -> dict[str, str]:
    found = {"python": platform.python_version(), "machine": platform.machine(), "system": platform.system()}
    for library in _LIBRARIES:
        try:
            found[library] = metadata.version(library)
        except metadata.PackageNotFoundError:
            continue
    return found


def _describe_torch() -> dict[str, str]:
    torch: Any = import_module("torch")

    found = {
        "cpu": _name_processor(),
        "cpu-capability": str(torch.backends.cpu.get_cpu_capability()),
        "torch-threads": str(torch.get_num_threads()),
        "torch-interop-threads": str(torch.get_num_interop_threads()),
        "torch-deterministic": str(torch.are_deterministic_algorithms_enabled()).lower(),
        "cudnn-deterministic": str(torch.backends.cudnn.deterministic).lower(),
        "cudnn-benchmark": str(torch.backends.cudnn.benchmark).lower(),
    }
    if torch.cuda.is_available():
        names = sorted({torch.cuda.get_device_name(device) for device in range(torch.cuda.device_count())})
        found["devices"] = ", ".join(names)
    return found


@lru_cache(1)
def _name_processor() -> str:
    with suppress(OSError, ValueError), Path("/proc/cpuinfo").open(encoding="utf-8") as lines:
        for line in lines:
            if line.startswith("model name"):
                return line.partition(":")[2].strip()[:100]
    return platform.processor()[:100] or "unknown"


@lru_cache(1)
def _git_commit() -> str | None:
    """Return the Git commit at the first call, which is the code that this process loaded."""
    try:
        done = subprocess.run(
            ["git", "rev-parse", "HEAD"],  # noqa: S607  the user's own git, by its name
            capture_output=True,
            text=True,
            check=False,
            timeout=2,
        )
    except OSError, subprocess.SubprocessError:
        return None
    return done.stdout.strip() if done.returncode == 0 else None


def list_dataset_roots(start: RunStart) -> list[bytes]:
    """Return the records roots of the datasets that a run's start commits to."""
    named = start.environment.get(DATASETS, "").split()
    roots = [bytes.fromhex(root) for root in named if re.fullmatch("[0-9a-f]{64}", root)]
    return [*roots, *filter(None, [start.dataset])]


def read_kit_digest(environment: Mapping[str, str]) -> bytes | None:
    """Return the digest of the replay kit that an environment commits to; None if it has no valid one."""
    text = environment.get(KIT, "")
    return bytes.fromhex(text) if re.fullmatch("[0-9a-f]{64}", text) else None


def describe_counts(counts: Counts) -> str:
    """Format a run's counts for its summary line."""
    missing = f" of {count_of(counts.missing, 'step')}" if counts.missing else ""
    seams = f", {counts.resumes} resumed" if counts.resumes else ""
    back = f", {counts.rollbacks} rolled back" if counts.rollbacks else ""
    unbound = f", {count_of(counts.unbound, 'time')} from parameters that are not recorded" if counts.unbound else ""
    steps, gaps = count_of(counts.steps, "step"), count_of(counts.gaps, "gap")
    return f"{steps}, {counts.skips:,} skipped, {gaps}{missing}{seams}{back}{unbound}"


def describe_claim(start: RunStart, end: RunEnd) -> str:
    """Return a sentence saying which weights a run covers, whether it committed to every update, and how often (C2)."""
    weights = start.environment.get(WEIGHTS)
    if (reason := start.environment.get(UNWATCHED)) and BUDGET in start.environment:
        if SAME_RUN in start.environment:
            return "rank 0's journal has the weight commitments"
        coverage = "" if end.coverage is None else f" ({end.coverage.describe()})"
        return f"only saved checkpoints commit to the weights, which are {reason}{coverage}"
    if reason:
        return f"{weights or 'its weights'}: not watched, {reason}"
    claim = EVERY_UPDATE if end.every_update_committed else f"not {EVERY_UPDATE}"
    copy = f"rank {start.rank}'s copy of " if SAME_RUN in start.environment else ""
    claim += f" of {copy}{weights} up to step {end.last_step:,} is committed" if weights else " is committed"
    covered = end.coverage
    is_stated = covered is not None and (end.by_coverage or (covered.committed and not end.level))
    return f"{claim} ({covered.describe()})" if covered and is_stated else claim


def is_same_model(one: str | None, other: str | None) -> bool:
    """Return whether two values of ``WEIGHTS`` can describe the same model.

    Journals of 0.3.0 name a model after the loss module around it, so such a name is not compared.
    """
    if one is None or other is None or one == other:
        return True
    (name, _, size), (other_name, _, other_size) = one.partition(" ("), other.partition(" (")
    return size == other_size and name.endswith("Loss") != other_name.endswith("Loss")


def describe_runs(starts: Collection[RunStart]) -> str:
    """Summarise how many runs were recorded and how many models were not. A distributed job counts as one run."""
    runs = [start for start in starts if SAME_RUN not in start.environment]
    watched = [start for start in runs if UNWATCHED not in start.environment or BUDGET in start.environment]
    sizes = sorted({start.world_size for start in watched} - {1})
    summary = f"{len(watched):,} run{'s' * (len(watched) != 1)}"
    if sizes:
        summary += f" of world size {' and '.join(map(str, sizes))}"
    missed = len(runs) - len(watched)
    return summary + (f"; {missed:,} model{'s' * (missed != 1)} not watched" if missed else "")

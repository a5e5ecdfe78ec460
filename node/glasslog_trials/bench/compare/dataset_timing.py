"""Time `attest dataset` and its baselines, for the dataset and model benchmarks."""

from __future__ import annotations

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

from glasslog_host.install_command_hints import advise_packages
from glasslog_host.native_extension import SWITCH, why_no_native_extension
from glasslog_trials.bench.compare import dataset_baselines
from glasslog_trials.bench.compare.process_cost import Cost, run
from glasslog_trials.bench.compare.result_types import BenchSettings, MissingPrerequisiteError
from glasslog_trials.bench.compare.synthetic_data import SHORT, make_dataset
from glasslog_trials.testnet_runner import Installation

EXACT = "--no-normal"
_SECRET = "5a" * 32  # fixed, so that runs are comparable; it protects nothing


def need(*packages: str, kernel: bool = False) -> None:
    """Raise ``MissingPrerequisiteError`` if a package or, with ``kernel``, the native extension is missing."""
    for package in packages:
        if find_spec(package) is None:
            raise MissingPrerequisiteError(f"{package} is not installed: {advise_packages(package)}")
    if kernel and (why := why_no_native_extension()) is not None:
        raise MissingPrerequisiteError(f"no native extension: {why}")


def need_sha256sum() -> None:
    """Raise ``MissingPrerequisiteError`` unless ``sha256sum`` and ``find`` are installed."""
    for program in ("sha256sum", "find"):
        if shutil.which(program) is None:
            raise MissingPrerequisiteError(f"there is no {program} on the PATH")


def find_secret(setting: BenchSettings) -> Path:
    """Write the blinding secret for all benchmark datasets, and return its path."""
    path = setting.data / "secret"
    path.touch(0o600)
    path.write_text(_SECRET)
    return path


def make_attest_arguments(setting: BenchSettings, path: Path, index: Path) -> list[object]:
    """Return the arguments that attest a dataset."""
    return ["attest", "dataset", path, "--index", index, "--secret", find_secret(setting), "--source", "synthetic"]


def attest(setting: BenchSettings, path: Path, *options: object, kernel: bool = True, watch: bool = False) -> Cost:
    """Time `attest dataset` and delete its output, so that the next run starts cold."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    words = [*make_attest_arguments(setting, path, folder / "index"), *options]
    cost = run(setting.ours, *words, environment={} if kernel else {SWITCH: "off"}, watch=watch)
    shutil.rmtree(folder)
    return cost


def warm_up(setting: BenchSettings, form: str, *options: object, kernel: bool = True) -> Cost:
    """Attest ten records twice to compile the bytecode, and return the second run's cost, which is start-up."""
    path = make_dataset(setting.data, form, 10, SHORT)
    attest(setting, path, *options, kernel=kernel)
    return attest(setting, path, *options, kernel=kernel)


def time_baseline(setting: BenchSettings, baseline: str, path: Path) -> float:
    """Return the CPU seconds of a named baseline on a file."""
    python = Installation((sys.executable, "-P", "-m", dataset_baselines.__name__), setting.ours.environment)
    few = [] if baseline == "sha256" else [make_dataset(setting.data, baseline, 10, SHORT)]
    return float(run(python, baseline, *few, path).output)


def time_sha256sum(path: Path) -> float:
    """Return the CPU seconds of ``find`` and ``sha256sum`` over a file or folder."""
    return run(Installation(("find",)), path, "-type", "f", "-exec", "sha256sum", "{}", "+").cpu

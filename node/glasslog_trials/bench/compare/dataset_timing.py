"""Time `attest dataset` and its baselines, for the dataset and model benchmarks."""

from __future__ import annotations

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

from glasslog_host.install_hints import advise_packages
from glasslog_trials.bench.compare import dataset_baselines
from glasslog_trials.bench.compare.process_cost import Cost, run
from glasslog_trials.bench.compare.result_types import BenchSettings, MissingPrerequisiteError
from glasslog_trials.bench.compare.synthetic_data import SHORT, make_dataset
from glasslog_trials.testnet_runner import Installation

EXACT = "--no-normal"
_SECRET = "5a" * 32  # fixed, so that runs are comparable; it protects nothing


def need(*packages: str) -> None:
    """Raise ``MissingPrerequisiteError`` if a package is missing."""
    for package in packages:
        if find_spec(package) is None:
            raise MissingPrerequisiteError(f"{package} is not installed: {advise_packages(package)}")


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


def attest(setting: BenchSettings, path: Path, *options: object, watch: bool = False) -> Cost:
    """Time `attest dataset` and delete its output, so that the next run starts cold."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    words = [*make_attest_arguments(setting, path, folder / "index"), *options]
    cost = run(setting.ours, *words, watch=watch)
    shutil.rmtree(folder)
    return cost


def warm_up(setting: BenchSettings, form: str, *options: object) -> Cost:
    """Attest ten records twice to compile the bytecode, and return the second run's cost, which is start-up."""
    path = make_dataset(setting.data, form, 10, SHORT)
    attest(setting, path, *options)
    return attest(setting, path, *options)


def find_datatrove() -> Path:
    """Return the Python of datatrove's environment; raises ``MissingPrerequisiteError`` if there is none."""
    program = shutil.which("launch_pickled_pipeline")  # datatrove has no program of its own name
    if program is None or not (python := Path(program).resolve().with_name("python")).exists():
        raise MissingPrerequisiteError(
            "datatrove's programs are not on the PATH; "
            "install datatrove, orjson, regex, tokenizers and 'xxhash<4' in a virtual environment"
        )
    return python


def time_baseline(setting: BenchSettings, baseline: str, path: Path) -> float:
    """Return the CPU seconds of a baseline of ``dataset_baselines`` on a file."""
    python = find_datatrove() if baseline == "datatrove" else sys.executable
    program = Installation((str(python), "-P", dataset_baselines.__file__), setting.ours.environment)
    few = [] if baseline == "sha256" else [make_dataset(setting.data, path.suffix[1:], 10, SHORT)]
    return float(run(program, baseline, *few, path).output)


def time_sha256sum(path: Path) -> float:
    """Return the CPU seconds of ``find`` and ``sha256sum`` over a file or folder."""
    return run(Installation(("find",)), path, "-type", "f", "-exec", "sha256sum", "{}", "+").cpu

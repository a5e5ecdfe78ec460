"""What the rows of data sets and models share: attesting, the floors beside it, and what both need to be here."""

from __future__ import annotations

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

from glasslog_host.installation import advise_packages
from glasslog_lab.datasets.kernel import SWITCH, why_no_kernel
from glasslog_trials.bench.compare import floors
from glasslog_trials.bench.compare.costs import Cost, run
from glasslog_trials.bench.compare.data import SHORT, make_dataset
from glasslog_trials.bench.compare.setting import LackingError, Setting
from glasslog_trials.fleet import Installation

EXACT = "--no-normal"
_SECRET = "5a" * 32  # the same for all runs, so that they can be compared; it hides nothing
_LOOKING = """
import os, sys
for folder, _, names in os.walk(sys.argv[1]):
    for name in names:
        os.lstat(f"{folder}/{name}")
"""


def need(*packages: str, kernel: bool = False) -> None:
    """Raise ``LackingError`` unless these packages are installed, and the kernel is used if that is asked for."""
    for package in packages:
        if find_spec(package) is None:
            raise LackingError(f"{package} is not installed: {advise_packages(package)}")
    if kernel and (why := why_no_kernel()) is not None:
        raise LackingError(f"no kernel: {why}")


def need_sha256sum() -> None:
    """Raise ``LackingError`` unless ``time_sha256sum`` has its programs."""
    for program in ("sha256sum", "find"):
        if shutil.which(program) is None:
            raise LackingError(f"there is no {program} on the PATH")


def find_secret(setting: Setting) -> Path:
    """Return the file of the secret that blinds every data set."""
    path = setting.data / "secret"
    path.touch(0o600)
    path.write_text(_SECRET)
    return path


def spell_attesting(setting: Setting, path: Path, index: Path) -> list[object]:
    """Return the words that attest a data set, as the first release takes them too."""
    return ["attest", "dataset", path, "--index", index, "--secret", find_secret(setting), "--source", "synthetic"]


def attest(setting: Setting, path: Path, *options: object, kernel: bool = True, watch: bool = False) -> Cost:
    """Return what attesting a data set costs. Nothing of it is kept, so the next run has to do all again."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    words = [*spell_attesting(setting, path, folder / "index"), *options]
    cost = run(setting.ours, *words, environment={} if kernel else {SWITCH: "off"}, watch=watch)
    shutil.rmtree(folder)
    return cost


def warm_up(setting: Setting, form: str, *options: object, kernel: bool = True) -> Cost:
    """Attest a few records twice, so that the bytecode is there; return the second time, which is all start-up."""
    path = make_dataset(setting.data, form, 10, SHORT)
    attest(setting, path, *options, kernel=kernel)
    return attest(setting, path, *options, kernel=kernel)


def time_floor(setting: Setting, floor: str, path: Path) -> float:
    """Return the processor seconds of one of ``floors``."""
    python = Installation((sys.executable, "-P", "-m", floors.__name__), setting.ours.environment)
    few = [] if floor == "sha256" else [make_dataset(setting.data, floor, 10, SHORT)]
    return float(run(python, floor, *few, path).output)


def time_looking(path: Path) -> float:
    """Return the processor seconds in which a Python starts and looks at each file once: the least of a second run."""
    return run(Installation((sys.executable, "-P", "-c", _LOOKING)), path).cpu


def time_sha256sum(path: Path) -> float:
    """Return the processor seconds of ``sha256sum`` over a file, or over all files of a folder and finding them."""
    return run(Installation(("find",)), path, "-type", "f", "-exec", "sha256sum", "{}", "+").cpu

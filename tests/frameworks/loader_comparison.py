"""Mutate published folders, and check that whatever verifies loads as the original does.

    PYTHONPATH=tests .venv/frameworks/bin/python -m frameworks.loader_comparison FIRST COUNT [--keep FOLDER]

Each seed gives one mutated folder, which is verified in each mode. A violation is printed with the fewest steps that
reproduce it, and the exit status is then 1. ``--keep`` reuses the releases in a folder, also those of another version.
"""

from __future__ import annotations

import argparse
import gc
import inspect
import json
import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import glasslog
from frameworks.loader_models import ORDINARY, ORIGINALS, POINTING, save_decoys
from frameworks.loader_mutations import MILD, SEVERE, Step, apply_steps, change_ignored, edit_architecture, remove_group
from frameworks.loader_results import DEFAULT, ERROR, VARIANTS, Result, load_folder, quiet_and_offline
from glasslog_api.verify import model as verifying
from glasslog_host.errors import OperatingError
from glasslog_trials.testnet import Testnet as Network
from support.running_testnet import run_testnet

PUBLISHER = "lab-1.example"
Mode = tuple[str, ...]  # the options of `verify` that are set
MODES: list[Mode] = [
    (*mode, *links) for mode in ((), ("partial",), ("weights_only",)) for links in ((), ("follow_links",))
]
COLUMNS = ("tried", "verified", "load error", "architecture", "violations")
TRIED, VERIFIED, LOAD_ERROR, ARCHITECTURE, VIOLATION = COLUMNS


def list_modes() -> list[Mode]:
    """Return the modes that the imported version of glasslog has."""
    parameters = inspect.signature(glasslog.verify).parameters
    return [mode for mode in MODES if all(option in parameters for option in mode)]


def name_mode(mode: Mode) -> str:
    return "+".join(mode) or "default"


def publish_originals(folder: Path, network: Network, names: Iterable[str] = ORIGINALS) -> dict[str, str]:
    """Save and publish the originals, and return why ``publish`` refused any of them."""
    save_decoys(folder / "decoys")
    names = list(names)
    for name in names:
        ORIGINALS[name][0](folder / name, list(ORIGINALS).index(name))
    refusals = {}

    def publish(name: str) -> None:
        options = {"node": network.labs[0].config_path, "main": ORIGINALS[name][1]}
        if options["main"].startswith("adapter"):
            adapter = json.loads((folder / name / "adapter_config.json").read_text())
            options["base"] = folder / name / adapter["base_model_name_or_path"]
        try:
            glasslog.publish(folder / name, name=f"loader-{name}@1", license="MIT", run=False, **options)
        except OperatingError as error:
            refusals[name] = str(error)

    with ThreadPoolExecutor(len(names)) as pool:  # each call mostly waits for the validators
        list(pool.map(publish, names))
    shutil.copyfile(network.policy_path, folder / "policy")
    return refusals


def cache_proofs() -> AbstractContextManager[Any]:
    """Check each proof file's signatures once. No mutation changes them, and they are half the cost of a verdict."""
    if not hasattr(verifying, "VerifiedProof"):  # as in 0.3.0
        return nullcontext()
    real, checked = verifying.VerifiedProof, {}

    def open_proof(location: Any, *arguments: Any) -> Any:
        content = (location.path / "glasslog.proof").read_bytes()
        if content not in checked:
            checked[content] = SimpleNamespace(find=cache(real(location, *arguments).find))
        return checked[content]

    return patch.object(verifying, "VerifiedProof", open_proof)


def hash_tree(folder: Path) -> bytes:
    """Hash the names, contents and link targets below a folder."""
    digest = sha256()
    for path in sorted(folder.rglob("*")):
        content = path.readlink() if path.is_symlink() else path.is_file() and sha256(path.read_bytes()).digest()
        digest.update(repr((path, content)).encode())
    return digest.digest()


def compare_results(expected: dict[str, Result], found: dict[str, Result], mode: Mode) -> tuple[list[str], bool]:
    """Return the differences that break the mode's promise, and whether a loader raised an error that it allows."""
    weights_only = "weights_only" in mode
    has_variant = any(ERROR not in found.get(loader, {ERROR: ""}) for loader in VARIANTS)
    differences, has_allowed_error = [], False
    for loader in sorted(expected.keys() | found.keys()):
        before = expected.get(loader, {ERROR: "no file"})
        after = found.get(loader, {ERROR: "no file"})
        if ERROR in after:
            if ERROR in before:
                continue
            if weights_only or ("partial" in mode and loader in VARIANTS and has_variant):
                has_allowed_error = True
            else:
                differences.append(f"{loader} raises {after[ERROR]}")
            continue
        if ERROR in before:  # a variant that the release lacks has to hold the release's default weights
            before = expected[DEFAULT]
        aspects = [aspect for aspect in after if aspect == "tensors" or not weights_only]
        differences += [f"{loader} loads other {aspect}" for aspect in aspects if after[aspect] != before.get(aspect)]
    return differences, has_allowed_error


class Comparison:
    """Mutates the releases in a folder that ``publish_originals`` filled, and counts the outcomes by mode."""

    def __init__(self, folder: Path, scratch: Path) -> None:
        self.folder, self.scratch = folder, scratch
        self.names = [name for name in ORIGINALS if (folder / name / "glasslog.proof").exists()]
        self.counts: Counter[tuple[Mode, str]] = Counter()
        self.verified_folders = 0
        self.loaded: dict[bytes, dict[str, Result]] = {}
        self.verdicts: dict[tuple[bytes, Mode], bool] = {}
        self.expected = {name: self.load(self.mutate(name, [])[0]) for name in self.names}
        for name in self.names:
            errors = [result[ERROR] for result in self.expected[name].values() if ERROR in result]
            assert not errors, f"the original {name} does not load: {errors}"

    def choose(self, seed: int) -> tuple[str, list[Step]]:
        """Choose an original and up to five steps. Most cases have at most one severe step, so that many verify."""
        numbers = random.Random(seed)
        name = numbers.choices(self.names, [4 if name in ORDINARY else 1 for name in self.names])[0]
        mutations = numbers.choices(SEVERE, k=numbers.choice((0, 1, 1, 1, 1, 2, 2, 3)))
        if name in POINTING and numbers.random() < 0.6:
            mutations = [change_ignored if name.startswith(("ignored", "versioned")) else remove_group]
        mutations += numbers.choices(MILD, k=numbers.choice((0, 0, 1, 2) if mutations else (1, 2, 3)))
        numbers.shuffle(mutations)
        return name, [(mutation, numbers.getrandbits(32)) for mutation in mutations]

    def mutate(self, name: str, steps: list[Step]) -> tuple[bytes, list[str]]:
        """Write the mutated copy, and return its hash and the steps' descriptions."""
        descriptions = apply_steps(self.folder / name, steps, self.scratch, self.folder / "decoys")
        return hash_tree(self.scratch), descriptions

    def load(self, content: bytes) -> dict[str, Result]:
        if content not in self.loaded:
            self.loaded[content] = load_folder(self.scratch / "model")
        return self.loaded[content]

    def verify(self, content: bytes, mode: Mode) -> bool:
        if (content, mode) not in self.verdicts:
            options = {"publisher": PUBLISHER, "policy": self.folder / "policy", "offline": True}
            options["accept"] = "outside-reference"  # only the folder's own files are compared here
            try:
                glasslog.verify(self.scratch / "model", **options, **dict.fromkeys(mode, True))
            except glasslog.VerificationError:
                self.verdicts[content, mode] = False
            else:
                self.verdicts[content, mode] = True
        return self.verdicts[content, mode]

    def judge(self, name: str, steps: list[Step], modes: list[Mode]) -> dict[Mode, tuple[str, list[str]]]:
        """Return the outcome and the differences for each mode in which the mutated copy verifies."""
        content, _ = self.mutate(name, steps)
        outcomes = {}
        for mode in modes:
            try:
                if not self.verify(content, mode):
                    continue
            except Exception as error:  # noqa: BLE001  any other error is a finding too
                outcomes[mode] = (VIOLATION, [f"verify raises {error!r}"])
                continue
            differences, has_allowed_error = compare_results(self.expected[name], self.load(content), mode)
            outcomes[mode] = (VIOLATION if differences else LOAD_ERROR if has_allowed_error else VERIFIED, differences)
        # An edited architecture excuses a difference only if the other steps cause none without it.
        others = [step for step in steps if step[0] is not edit_architecture]
        suspects = [mode for mode in outcomes if outcomes[mode][0] == VIOLATION and "weights_only" in mode]
        if suspects and others != steps:
            found = self.load(self.mutate(name, others)[0])
            for mode in suspects:
                if not compare_results(self.expected[name], found, mode)[0]:
                    outcomes[mode] = (ARCHITECTURE, [])
        return outcomes

    def explain(self, name: str, steps: list[Step], mode: Mode) -> str:
        """Leave out each step that a violation does not need, and describe the rest."""
        for step in list(steps):
            fewer = [other for other in steps if other is not step]
            if self.judge(name, fewer, [mode]).get(mode, (VERIFIED,))[0] == VIOLATION:
                steps = fewer
        _, differences = self.judge(name, steps, [mode])[mode]
        return f"{name}: {'; '.join(self.mutate(name, steps)[1])} => {'; '.join(differences)}"

    def run(self, seeds: Iterable[int]) -> Iterator[str]:
        """Try each seed, and yield the violations."""
        for seed in seeds:
            name, steps = self.choose(seed)
            modes = list_modes()
            if modes == MODES and not any(mutation.__name__.startswith("link_") for mutation, _ in steps):
                modes = modes[seed % 2 :: 2]  # without links, seeds take turns with and without follow_links
            self.counts.update((mode, TRIED) for mode in modes)
            outcomes = self.judge(name, steps, modes)
            self.verified_folders += bool(outcomes)
            for mode, (outcome, _) in outcomes.items():
                self.counts.update({(mode, VERIFIED), (mode, outcome)})
            if broken := [mode for mode in outcomes if outcomes[mode][0] == VIOLATION]:
                yield f"seed {seed} [{', '.join(map(name_mode, broken))}] {self.explain(name, steps, broken[0])}"

    def tabulate(self) -> Iterator[str]:
        yield f"{'mode':<26}" + "".join(f"{column:>14}" for column in COLUMNS)
        for mode in list_modes():
            yield f"{name_mode(mode):<26}" + "".join(f"{self.counts[mode, column]:>14}" for column in COLUMNS)


def tell(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, help="the number of mutated folders")
    parser.add_argument("--keep", type=Path, help="a folder for the releases, which later runs reuse")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary, quiet_and_offline(), cache_proofs():
        folder = (given.keep or Path(temporary, "releases")).resolve()
        if not (folder / "policy").exists():
            with run_testnet(Path(temporary, "net"), beacon=False) as network:
                for name, reason in sorted(publish_originals(folder, network).items()):
                    tell(f"publish refused {name}: {reason}")
        comparison = Comparison(folder, Path(temporary, "copy"))
        gc.freeze()  # otherwise each full collection walks the frameworks' objects
        started, violations = time.process_time(), 0
        for violation in comparison.run(range(given.first, given.first + given.count)):
            tell(f"VIOLATION {violation}")
            violations += 1
    tell("\n".join(comparison.tabulate()))
    tell(
        f"{given.count} mutations of {len(comparison.names)} releases: {comparison.verified_folders} verified in some "
        f"mode, {violations} violations, {time.process_time() - started:.0f} s of processor time"
    )
    if refused := [name for name in ORDINARY if name not in comparison.names]:
        tell(f"MISSED: publish refused folders without pointers: {', '.join(refused)}")
    return 1 if violations or refused else 0


if __name__ == "__main__":
    sys.exit(main())

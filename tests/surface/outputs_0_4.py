"""Run commands over the single-operator log that ``make_0_4.py`` stored, and record their results.

A command that only reads is recorded with the values that it prints, because its verdict must stay the same. A command
that writes prints new keys and times, so only its exit code and the types of its fields are recorded.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from support.command_line import COMMAND, Outcome, run_cli
from support.waiting import PATIENCE, wait_until
from surface.outputs import describe_end, split_lines
from surface.stored import FOLDER, STORED_ROOT

OPERATOR = "acme.example"
PUBLISHER = f"ci@{OPERATOR}"
NODE = "--node log/config.toml"
POLICY = "--policy log/policy"
MIRROR = f"--log mirror {POLICY}"
# The stored checkpoint gets older every day, and no verdict may call it stale.
ANY_AGE = "--max-age 3e9"
RELEASED, PINNED = f"--publisher {OPERATOR}", f"--pinned-by {OPERATOR}"
ALLOWLIST = "--allowlist allowlist.toml"
PUBLISH = f"--license MIT --timeout {PATIENCE:.0f}"
RECIPE = "attest model models/exported --made-from models/trained"

# `make_0_4.py` says what happened to each model.
VERDICTS = f"""
    audit {MIRROR}
    audit --log log/data {POLICY}
    audit --log mirror --policy first.policy
    audit --log mirror --policy witnessed.policy
    log mirror check mirror {POLICY}
    log policy show {POLICY}
    log list {MIRROR} --type pin --type release --type withdrawal

    verify models/first-epoch {RELEASED} {POLICY} --offline
    verify models/first-epoch {RELEASED} --policy without-earlier-epochs.policy --offline
    verify models/current {RELEASED} --policy first.policy --offline
    verify models/current {RELEASED} --policy witnessed.policy --offline
    verify models/witnessed {RELEASED} --policy witnessed.policy --offline
    verify models/witnessed {RELEASED} --policy witnessed.policy --log mirror {ANY_AGE}

    verify models/current {RELEASED} --log log/data {POLICY} {ANY_AGE}
    verify models/superseded {RELEASED} {MIRROR} {ANY_AGE}
    verify models/recalled {RELEASED} {MIRROR} {ANY_AGE}
    verify models/recalled {RELEASED} {POLICY} --offline
    verify models/before-theft --publisher {PUBLISHER} {MIRROR} {ANY_AGE}
    verify models/after-theft --publisher {PUBLISHER} {MIRROR} {ANY_AGE}

    verify models/base {PINNED} {MIRROR} {ANY_AGE}
    verify models/base --pinned-by {PUBLISHER} {MIRROR} {ANY_AGE}
    verify models/unsafe {PINNED} {MIRROR} {ANY_AGE}
    verify models/unsafe-tuned {PINNED} {MIRROR} {ANY_AGE}
    verify models/pinned-again {PINNED} {MIRROR} {ANY_AGE} --strict
    verify models/without-root {PINNED} {MIRROR} {ANY_AGE}
    verify models/without-root-unsafe {PINNED} {MIRROR} {ANY_AGE}
    model lineage models/tuned {MIRROR}

    verify models/current {ALLOWLIST}
    verify models/recalled {ALLOWLIST}
    verify models/base {ALLOWLIST}
    verify models/tuned {ALLOWLIST}
    verify models/noncommercial {ALLOWLIST}
    verify models/unsafe {ALLOWLIST}
    verify models/unsafe-tuned {ALLOWLIST}
    verify models/pinned-again {ALLOWLIST}
    verify models/pinned-again-tuned {ALLOWLIST}
    verify models/unlisted {ALLOWLIST}

    verify models/cast {RELEASED} {POLICY} --offline --require run
    verify models/averaged {RELEASED} {POLICY} --offline --require run
    verify models/exported {RELEASED} {POLICY} --offline --require run --made-from models/trained
    attest model models/cast --run glasslog-records
    attest model models/averaged --run glasslog-records
"""
# These run in the operator's saved context, one after the other.
CHANGES = f"""
    publish models/next --name current@3 --no-run {PUBLISH}
    pin models/unlisted --source oci://registry.example/unlisted
    pin models/unsafe --source oci://registry.example/renamed
    pin models/without-root-unsafe --source oci://registry.example/without-root-unsafe --again
    withdraw hf://org/base --reason safety --yes
    withdraw current@2 --reason superseded --superseded-by current@3 --yes
    log mirror export mirror
    init other.example --folder other-log
"""
_SENTENCE = re.compile(r"\S+ \S+ \S+")
# A command's duration, and the lists to which a later release may add remarks or custody rules.
_MAY_DIFFER = ("seconds", "notes", "notices", "not_checked", "judgement.rules")


def run_as_operator(folder: Path, command: str, *, context: str = OPERATOR, status: int | None = 0) -> Outcome:
    """Run a command in the operator's folder and home. A ``status`` of None accepts any."""
    homes = {f"XDG_{kind}_HOME": str(folder.parent / kind.lower()) for kind in ("CACHE", "DATA", "STATE")}
    environment = homes | {"XDG_CONFIG_HOME": str(folder / "home"), "GLASSLOG_CONTEXT": context}
    outcome = run_cli(*shlex.split(command), cwd=folder, env=environment)
    assert status in (None, outcome.returncode), (command, outcome)
    return outcome


@contextmanager
def run_services(folder: Path, *services: str) -> Generator[None]:
    """Run ``glasslog node SERVICE`` for the operator's log. Each starts once the node answers."""
    with ExitStack() as stack:
        output = stack.enter_context((folder / "log/node.log").open("ab"))
        for service in services:
            command = [*COMMAND, "node", service, *NODE.split()]
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=output, stderr=output))
            stack.callback(process.terminate)
            ready = f"node ready {NODE} {'--public' if service == 'serve-public' else ''}"
            wait_until(lambda ready=ready: run_as_operator(folder, ready, status=None).returncode == 0)
        yield


def describe_changes(folder: Path) -> dict[str, Any]:
    """Continue the log, and return how each command ended."""
    described = dict[str, Any]()
    for command in split_lines(CHANGES):
        outcome = run_as_operator(folder, f"{command} --json", status=None)
        # The timeout is left out of the name, so that the tests' patience can change.
        described[re.sub(r" --timeout \d+", "", command)] = describe_end(*outcome)
    return described


def load_verdicts(release: str) -> dict[str, Any]:
    """Return what ``describe_verdict`` gave for each command, with a release's own code."""
    verdicts: dict[str, Any] = json.loads((FOLDER / release / "verdicts.json").read_text())
    return verdicts


def describe_verdict(folder: Path, command: str) -> dict[str, Any]:
    """Return a command's exit code, and each value in its JSON by its path, such as ``reasons[0].code``."""
    outcome = run_as_operator(folder, f"{command} --json", context="none", status=None)
    assert outcome.stdout, (command, outcome)
    printed = json.loads(outcome.stdout.replace(str(folder.parent), STORED_ROOT))
    return {"exit code": outcome.returncode, **dict(_flatten(printed, ""))}


def _flatten(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Yield the values that programs rely on. Sentences may be reworded, so they are left out."""
    if path.endswith(_MAY_DIFFER):
        return
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _flatten(inner, f"{path}.{name}" if path else name)
    elif isinstance(value, list):
        yield f"length of {path}", len(value)
        for number, inner in enumerate(value):
            yield from _flatten(inner, f"{path}[{number}]")
    elif not (isinstance(value, str) and _SENTENCE.search(value)):
        yield path, value

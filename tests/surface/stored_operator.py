"""Run commands in a sample's folder, and compare their verdicts with those that the release itself gave."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from glasslog.claims.verdict.objections import LEVELS, Code
from support.command_line import Outcome, run_cli
from support.waiting import PATIENCE
from surface.stored import move_ports, unpack_sample
from vectors.released.packing import STORED_ROOT

# In the samples of a single operator:
OPERATOR = "acme.example"
POLICY = "--policy log/policy"
MIRROR = f"--log mirror {POLICY}"
ALLOWLIST = "--allowlist allowlist.toml"
# In the samples of a consortium:
LAB = "lab-1.example"
LAB_NODE = f"--node network/{LAB}/config.toml"
NETWORK_POLICY = "--policy network/policy"

ANY_AGE = "--max-age 3e9"  # the stored checkpoint gets older every day, and no verdict may call it stale
PUBLISH = f"--license MIT --timeout {PATIENCE:.0f}"

_SENTENCE = re.compile(r"\S+ \S+ \S+")
# A command's duration, and the lists to which a later release may add remarks or custody rules.
_MAY_DIFFER = ("seconds", "notes", "notices", "not_checked", "judgement.rules")


def unpack_single_operator(release: str, folder: Path) -> Path:
    """Unpack the sample ``single_operator``, and return the operator's working folder."""
    move_ports(unpack_sample(release, "single_operator", folder))
    return folder / "added_0_4"


def run_as_operator(folder: Path, command: str, *, context: str = "none", status: int | None = 0) -> Outcome:
    """Run a command in the operator's folder and home. A ``status`` of None accepts any."""
    homes = {f"XDG_{kind}_HOME": str(folder.parent / kind.lower()) for kind in ("CACHE", "DATA", "STATE")}
    environment = homes | {"XDG_CONFIG_HOME": str(folder / "home"), "GLASSLOG_CONTEXT": context}
    outcome = run_cli(*shlex.split(command), cwd=folder, env=environment)
    assert status in (None, outcome.returncode), (command, outcome)
    return outcome


def ask(folder: Path, command: str) -> Any:
    """Return the JSON output of a command, which has to succeed."""
    return run_as_operator(folder, f"{command} --json").json


def raise_levels(released: Mapping[str, Any]) -> dict[str, Any]:
    """Return a released verdict with the level that its objections have today. Only three codes are still warnings."""
    raised = dict(released)
    for path, value in released.items():
        if path.endswith(".level") and value == "warning":
            code = released[f"{path.removesuffix('.level')}.code"]
            raised[path] = LEVELS[Code(code)].value
    return raised


def check_verdict(folder: Path, command: str, released: Mapping[str, Any]) -> None:
    """Require every value that the release gave. Today's output may have further ones."""
    expected = raise_levels(released)
    raised = [path.removesuffix(".level") for path in released if expected[path] != released[path]]
    if command.startswith("verify ") and released["exit code"] == 0 and raised:
        # What the release only warned of now refuses the model, until the reader accepts it.
        assert describe_verdict(folder, command)["exit code"] == 1, command
        command += "".join(f" --accept {released[f'{objection}.indices[0]']}" for objection in raised)
    elif command.startswith("verify ") and raised and "--allowlist" not in command:  # a file always refused them
        expected["length of reasons"] += len(raised)
    today = describe_verdict(folder, command)
    assert {path: today.get(path, "absent") for path in expected} == expected, command


def describe_verdict(folder: Path, command: str) -> dict[str, Any]:
    """Return a command's exit code, and each value in its JSON by its path, such as ``reasons[0].code``."""
    outcome = run_as_operator(folder, f"{command} --json", status=None)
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

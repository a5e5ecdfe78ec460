"""What users can build on, as one value: commands, keys, names and codes, and what comes of using them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import httpx

from glasslog_trials.testnet import Testnet
from support.waiting import PATIENCE, wait_until
from surface.codes import list_codes
from surface.commands import describe_commands
from surface.modules import describe_modules, list_public_modules
from surface.outputs import ADDED, LIVE, OFFLINE, ask_node, run_commands, split_lines
from surface.settings import describe_settings
from surface.user_files import describe_user_files

CODE = {
    "commands": describe_commands,
    "configuration": describe_settings,
    "user files": describe_user_files,
    "public modules": list_public_modules,
    "modules": describe_modules,
    "codes": list_codes,
}


def load_released(release: str) -> dict[str, Any]:
    """Return the surface that was recorded of a release."""
    value: dict[str, Any] = json.loads(Path(__file__).with_name(f"{release}.json").read_text())
    return value


def describe_ends(stored: Path, places: Mapping[str, int]) -> dict[str, Any]:
    """Return how commands end over stored data, without a network; ``places`` are indexes of entries by name."""
    return run_commands(stored, split_lines(OFFLINE), **places)


def describe_added(stored: Path) -> dict[str, Any]:
    """Return how commands end over the formats that 0.2.0 added."""
    return run_commands(stored / "added", split_lines(ADDED))


def describe_network(stored: Path, testnet: Testnet, places: Mapping[str, int]) -> dict[str, Any]:
    """Return how commands end that ask a node, and how the lab's node answers requests."""
    lab = testnet.labs[0].config
    _await_peers(f"http://{lab.http.bind}")
    validators = " ".join(f"--from http://{node.config.http.bind}" for node in testnet.validators)
    ends = run_commands(stored, split_lines(LIVE), validators=validators)
    statement = (stored / "signed.cose").read_bytes()
    answers = ask_node(f"http://{lab.http.bind}", lab.token_path.read_text().strip(), statement, **places)
    return {"commands": ends, "requests": answers}


def _await_peers(address: str) -> None:
    """Wait until the node knows all that it can say of its peers; until then some of it is null."""

    def knows_all_peers() -> bool:
        peers = httpx.get(f"{address}/v1/status", timeout=PATIENCE, trust_env=False).json()["peers"]
        return all(peer["height"] is not None and peer["round_trip_ms"] is not None for peer in peers)

    wait_until(knows_all_peers)


def format_surface(surface: Any, indent: str = "") -> str:
    """Return it as sorted JSON, a line for each thing that holds no other."""
    if not isinstance(surface, dict) or not any(value and isinstance(value, dict) for value in surface.values()):
        return json.dumps(surface, sort_keys=True)
    inner = indent + " "
    lines = [f"{inner}{json.dumps(name)}: {format_surface(surface[name], inner)}" for name in sorted(surface)]
    return "{\n" + ",\n".join(lines) + f"\n{indent}}}"

"""Name everything that users can build on, so that what is newer than the last release can be approved one by one."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from glasslog_cli.command_table import build_tree

APPROVED = Path(__file__).with_name("approved.toml")
KINDS = ("command", "option", "argument", "key", "Python module", "Python name", "Python argument")


def read_approvals() -> dict[str, Any]:
    """Return the number of the approving issue for each addition."""
    return tomllib.loads(APPROVED.read_text())


def list_items(surface: Mapping[str, Any]) -> set[str]:
    """Return the items in the given sections of a surface, each as it is written in ``approved.toml``."""
    return {item for section, list_section in SECTIONS.items() for item in list_section(surface.get(section, {}))}


def explain_unapproved(additions: set[str]) -> str:
    """Return the failure message for additions without an approval."""
    lines = "".join(f'    "{addition}" = ISSUE\n' for addition in sorted(additions))
    return (
        f"These additions to the public surface are not approved:\n\n{lines}\n"
        "Every later release would have to keep them, even if they are hidden.\n"
        "If an issue names an addition, copy its line to tests/surface/approved.toml, with its number for ISSUE.\n"
        "Otherwise remove it or make it private, and propose it in an issue."
    )


def _list_commands(commands: Mapping[str, Any]) -> Iterator[str]:
    tree = build_tree()
    for spelling, command in commands.items():
        yield f"command: {spelling}"
        # A former spelling shares the command's parameters, which need only one approval.
        entry, unknown_words = tree.descend(spelling.split())
        name = spelling if unknown_words else entry.name
        yield from (f"option: {name} {option}" for option in command["options"])
        yield from (f"argument: {name} {position}" for position, _ in enumerate(command["arguments"], 1))


def _list_keys(files: Mapping[str, list[str]]) -> Iterator[str]:
    return (f"key: {key} in {file}" for file, keys in files.items() for key in keys)


def _list_modules(modules: list[str]) -> Iterator[str]:
    return (f"Python module: {module}" for module in modules)


def _list_python(modules: Mapping[str, Any]) -> Iterator[str]:
    for module, names in modules.items():
        if module != "handed out":
            yield f"Python module: {module}"
            for name, described in names.items():
                yield from _list_definition(f"{module}.{name}", described)
    # A class that the API only returns is recorded without its module, because it may move.
    for name, described in modules.get("handed out", {}).items():
        if name not in modules["glasslog"]:
            yield from _list_definition(name, described)


def _list_definition(name: str, described: Mapping[str, Any]) -> Iterator[str]:
    yield f"Python name: {name}"
    members = described.get("members", {})
    for member, described_member in members.items():
        yield from _list_definition(f"{name}.{member}", described_member)
    parameters = described.get("made by", described).get("parameters", {})
    yield from (f"Python argument: {name}({parameter})" for parameter in parameters)


SECTIONS = {
    "commands": _list_commands,
    "user files": _list_keys,
    "public modules": _list_modules,
    "modules": _list_python,
}

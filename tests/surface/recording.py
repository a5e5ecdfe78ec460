"""The documented surface: the names of commands, options, keys, routes, codes and Python objects.

Defaults, types and bounds are not recorded here. The generated reference has them, and its own test of equality.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import yaml

import glasslog_node
from glasslog.codes import list_families
from surface.commands import describe_commands
from surface.modules import describe_modules
from surface.user_files import describe_user_files

RECORDING = Path(__file__).with_name("surface.txt")
_HEADINGS = (
    "# The documented surface. Regenerate it with: PYTHONPATH=tests .venv/bin/python -m surface",
    "# Added since the last release",
    "# Removed since the last release",
)
_PYTHON_OBJECTS = ("class", "function")


class Name(NamedTuple):
    """An owner, such as a command, with one of its members, such as an option. Without a member, the owner itself."""

    kind: str
    owner: str
    member: str = ""

    def __str__(self) -> str:
        return " ".join(self).strip()


class Recording(NamedTuple):
    """Today's names, and how they differ from those of the last release."""

    names: set[Name]
    added: set[Name]
    removed: set[Name]

    def update(self, names: set[Name]) -> Recording:
        released = (self.names - self.added) | self.removed
        return Recording(names, added=names - released, removed=released - names)

    def list_unannounced(self, notes: str) -> list[Name]:
        """Return the removed names that the release notes do not show as code. A removed owner covers its members."""
        shown = " ; ".join(re.findall(r"`([^`\n]+)`", notes))
        gone = {name.owner for name in self.removed if not name.member and name.kind in {"module", "class"}}
        missing = []
        for name in sorted(self.removed):
            if name.member and name.kind != "codes" and name._replace(member="") in self.removed:
                continue
            if name.kind in _PYTHON_OBJECTS and any(name.owner.startswith(f"{owner}.") for owner in gone):
                continue
            if name.kind == "codes" and not name.member:  # each of the family's codes has to be shown instead
                continue
            if not re.search(rf"(?<![\w-]){re.escape(_spell(name))}(?![\w-])", shown):
                missing.append(name)
        return missing

    def format(self) -> str:
        sections = ("\n".join([heading, *_format_names(names)]) for heading, names in zip(_HEADINGS, self, strict=True))
        return "\n\n".join(sections) + "\n"


def _spell(name: Name) -> str:
    if name.member:
        return name.member
    if name.kind in _PYTHON_OBJECTS:
        return name.owner.rpartition(".")[2]
    if name.kind == "route":
        return name.owner.split()[1].partition("/{")[0]
    return name.owner


def _format_names(names: set[Name]) -> Iterator[str]:
    """Yield a line for each owner. ``...`` marks an owner that is not itself among the names."""
    for (kind, owner), group in groupby(sorted(names), key=lambda name: name[:2]):
        members = [name.member for name in group]
        if members[0]:
            members.insert(0, "...")
        yield " ".join([f"{kind} {owner}:", *filter(None, members)])


def parse_recording(text: str) -> Recording:
    sections = list[set[Name]]()
    for section in text.split("\n\n"):
        names = set[Name]()
        for line in section.splitlines()[1:]:
            head, _, tail = line.partition(":")
            kind, owner = head.split(" ", 1)
            members = tail.split()
            if "..." not in members:
                names.add(Name(kind, owner))
            names.update(Name(kind, owner, member) for member in members if member != "...")
        sections.append(names)
    return Recording(*sections)


def list_names() -> set[Name]:
    """Return the surface of today's code."""
    names = set[Name]()
    for kind, owner, members in _list_owners():
        names.update(Name(kind, owner, member) for member in ("", *members))
    return names


def _list_owners() -> Iterator[tuple[str, str, list[str]]]:
    for command, described in describe_commands().items():
        yield "command", command, described["options"]
    for file, keys in describe_user_files().items():
        yield "file", file, keys
    api = yaml.safe_load((Path(glasslog_node.__file__).parent / "api/openapi.yaml").read_text())
    for path, methods in api["paths"].items():
        for method, operation in methods.items():
            parameters = [each["name"] for each in operation.get("parameters", ()) if "name" in each]
            yield "route", f"{method.upper()} {path}", parameters
    for name, family in list_families().items():
        yield "codes", name, list(family.codes)
    yield from describe_modules()

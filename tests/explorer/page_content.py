"""Asks the explorer what its pages would tell of a test's ledger."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from explorer.javascript import ask
from explorer.mirrors import write_mirror
from support.audit_ledger import World

type Question = tuple[str, bytes | str | int | tuple[bytes, ...]]


def tell(logs: Mapping[str, tuple[World, Sequence[Question]]], folder: Path) -> dict[str, dict[Question, Any]]:
    """Return for each log and question what is ``told``, and the ``lookups`` and ``entries`` that it took."""
    asked = [
        {**write_mirror(world, folder / str(number)), "questions": [(what, _write(of)) for what, of in questions]}
        for number, (world, questions) in enumerate(logs.values())
    ]
    answers = ask("claims", {"logs": asked})["logs"]
    return {name: dict(zip(logs[name][1], one, strict=True)) for name, one in zip(logs, answers, strict=True)}


def _write(of: object) -> object:
    return [one.hex() for one in of] if isinstance(of, tuple) else of.hex() if isinstance(of, bytes) else of


def list_edges(branch: Any) -> Iterator[tuple[str, str, str, int]]:
    """Yield a tree's edges: the digests of a branch and of the one that it hangs on, the relation, the log index."""
    for one in branch["branches"]:
        yield one["thing"]["digest"], branch["thing"]["digest"], one["relation"], one["index"]
        yield from list_edges(one)


def outline(branch: Any) -> list[Any]:
    """Return a tree as nested lists of relation and name."""
    return [[one["relation"], one["thing"]["name"], *outline(one)] for one in branch["branches"]]


def list_said(told: Sequence[Any]) -> list[str]:
    return [one["sentence"] for one in told]

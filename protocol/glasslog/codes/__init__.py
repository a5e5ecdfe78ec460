"""Load ``codes.toml``, the table of error codes with their meanings and next steps, for messages and the manual."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, NamedTuple

_FALLBACK_STEP = "download it again; if the error persists, contact its publisher"


class Code(NamedTuple):
    """An error code's meaning and its default next step."""

    meaning: str
    next_step: str


class Family(NamedTuple):
    """The error codes that share a prefix."""

    about: str
    codes: Mapping[str, Code]


@cache
def list_families() -> Mapping[str, Family]:
    """Return all error code families, keyed by prefix."""
    import tomllib  # imported lazily: every module imports errors, but few runs raise any
    from importlib.resources import files

    table: dict[str, dict[str, Any]] = tomllib.loads((files(__name__) / "codes.toml").read_text("utf-8"))
    return {name: _read_family(fields.pop("about"), fields) for name, fields in table.items()}


def _read_family(about: str, fields: Mapping[str, Any]) -> Family:
    return Family(about, {code: Code(*value) for code, value in fields.items()})


def find_next_step(code: str) -> str:
    """Return the default next step for an error code."""
    family = list_families().get(code.partition("-")[0])
    found = None if family is None else family.codes.get(code)
    return (found and found.next_step) or _FALLBACK_STEP

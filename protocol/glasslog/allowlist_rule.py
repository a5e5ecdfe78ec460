"""One rule that says which models may be loaded. An allowlist has several, and the options of ``verify`` make one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from glasslog.claims.verdict.objections import ACCEPTABLE, Code
from glasslog.predicates.pin import Pin, is_on_hub
from glasslog.text.quoting import quote_text

ACCEPTABLE_CODES = tuple(code.value for code in Code if code in ACCEPTABLE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """The keys of one ``[[allow]]`` table, and its ``number``, counted from 1. The options' rule has no number."""

    number: int | None
    description: str | None = None
    publishers: tuple[str, ...] = ()
    name: tuple[str, ...] = ()
    require: tuple[str, ...] = ()
    allow_self_reported: bool = False
    dataset_licenses: tuple[str, ...] = ()
    pinned_by: tuple[str, ...] = ()
    source: tuple[str, ...] = ()
    min_pins: int = 1
    licenses: tuple[str, ...] = ()
    ancestors_pinned_by: tuple[str, ...] = ()
    accept_ancestors: tuple[str, ...] = ()
    accept: tuple[int, ...] = ()
    accept_warnings: tuple[str, ...] = ()
    partial: bool = False
    allow_missing: tuple[str, ...] = ()
    weights_only: bool = False

    @property
    def title(self) -> str:
        """The rule's number, with its description or else what it selects."""
        if self.description is not None:
            return f"rule {self.number} ({quote_text(self.description)})"
        authors = f"pinned by {_abbreviate(self.pinned_by)}" if self.pinned_by else f"by {_abbreviate(self.publishers)}"
        patterns = _abbreviate([quote_text(pattern) for pattern in (*self.name, *self.source)])
        return f"rule {self.number} ({patterns or 'any model'} {authors})"

    def matches_name(self, name: str, version: str) -> bool:
        """Return whether a release has one of the rule's names. Name and version are matched separately."""
        parts = (pattern.rpartition("@") if "@" in pattern[1:] else (pattern, "", "*") for pattern in self.name)
        return not self.name or any(matches(names, name) and matches(versions, version) for names, _, versions in parts)

    def matches_source(self, pin: Pin) -> bool:
        """Return whether a pin has one of the rule's sources."""
        return not self.source or any(matches_address(pattern, pin.address) for pattern in self.source)


def _abbreviate(items: Sequence[str]) -> str:
    return ", ".join(items[:3]) + (f" and {len(items) - 3:,} more" if items[3:] else "")


def matches(pattern: str, text: str) -> bool:
    """Return whether a text matches a pattern in which ``*`` stands for any characters, in linear time."""
    first, *rest = pattern.split("*")
    if not rest:
        return text == pattern
    *middle, last = rest
    at, end = len(first), len(text) - len(last)
    if at > end or not text.startswith(first) or not text.endswith(last):
        return False
    for part in middle:
        if (found := text.find(part, at, end)) < 0:
            return False
        at = found + len(part)
    return True


def matches_address(pattern: str, address: str) -> bool:
    """Return whether a source, or a Hub repository with its commit, matches. A commit may be abbreviated."""
    if not (is_on_hub(pattern) and is_on_hub(address)):
        return matches(pattern.rstrip("/"), address.rstrip("/"))
    repositories, _, commits = pattern.lower().partition("@")
    repository, _, commit = address.lower().partition("@")
    return matches(repositories, repository) and matches(f"{commits}*", commit)

"""Cache the byte layout of statements that passed the pre-submission check, to check similar ones faster.

A pipeline's statements differ mostly in digests, numbers and a few texts. A template records which bytes may vary. A
statement whose other bytes are equal has the same type, field names and digest lengths, so only its changed texts and,
for a glasslog predicate, its field values need checking.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from operator import countOf, itemgetter
from typing import Any, cast

import cbor2

from glasslog.encoding.codec import read_head
from glasslog.errors import DecodeError
from glasslog.gate.credential_patterns import LIKELY, names_secret
from glasslog.gate.secret_scan import search_text
from glasslog.predicates.base import Predicate
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, TextKind, list_members, list_records, load_record

_LEARNT_BYTES_MAX = 2_048  # larger statements are rare
_LIKELY = re.compile(LIKELY.encode())
_BYTES, _TEXT, _MAP = 2, 3, 5  # major types of CBOR
# Whether these fields or their siblings are secret depends on context (see the secret scan).
_TOGETHER = frozenset(("value", "Value", "kty", "api", "login"))


@dataclass(frozen=True, slots=True)
class CachedTemplate:
    """A template: the byte layout of a statement that passed the pre-submission check.

    ``layout`` splits it into ``parts``, skipping digests and numbers. The parts at the positions ``texts`` may vary,
    and ``choose`` returns the others. ``ours`` is its glasslog predicate class, if any.
    """

    layout: struct.Struct
    parts: tuple[bytes, ...]
    texts: tuple[int, ...]
    choose: Callable[[tuple[bytes, ...]], object]
    ours: type[Predicate] | None

    def admits(self, item: bytes) -> bool:
        """Return whether an item of the same length matches the template and its variable parts pass the check."""
        parts, known = self.layout.unpack(item), self.parts
        if parts == known and self.ours is None:
            return True
        if self.choose(parts) != self.choose(known):
            return False
        changed = [parts[at] for at in self.texts if parts[at] != known[at]]
        if _LIKELY.search(b"\n".join(changed)) is not None and any(map(_has_secret, changed)):
            return False
        if self.ours is not None:
            try:
                load_record(self.ours, cbor2.loads(item).get("predicate", {}), "")
            except DecodeError:
                return False
        return True

    def matches_all(self, items: Sequence[bytes]) -> bool:
        """Return whether all items differ from the first, which matches the template, only in digests and numbers."""
        if self.ours is not None or len(items[-1]) != len(items[0]) or len(set(map(len, items))) > 1:
            return False
        parts = self.layout.unpack(items[0])
        if self.layout.unpack(items[-1]) != parts:
            return False
        return countOf(self.layout.iter_unpack(b"".join(items)), parts) == len(items)


@lru_cache(256)  # the attestations of one run or release repeat its names
def _has_secret(text: bytes) -> bool:
    return search_text(text.decode()) is not None


@cache
def _list_exact() -> frozenset[str]:
    """Return the names of the text fields that must not vary, because they need more than schema validation."""
    members = (
        member
        for predicate in BY_TYPE.values()
        for record in list_records(predicate)
        for member in list_members(record)
    )
    kinds = (
        (member.name, member.kind.item if isinstance(member.kind, ListKind) else member.kind) for member in members
    )
    objected = {name for name, kind in kinds if isinstance(kind, TextKind) and kind.objection is not None}
    return frozenset(("_type", "predicateType", *objected))


def build_template(item: bytes) -> CachedTemplate | None:
    """Build the template of an item that passed the check; None if it is large or not a statement."""
    if len(item) > _LEARNT_BYTES_MAX or item[0] >> 5 != _MAP:
        return None
    statement: dict[str, Any] = cbor2.loads(item)
    layout, texts, count, done = list[str](), list[int](), 0, 0
    for start, end, is_text in [*_VariableFinder(item, statement).free, (len(item), len(item), False)]:
        if start > done:
            layout.append(f"{start - done}s")
            count += 1
        if is_text:
            texts.append(count)
            count += 1
        layout.append(f"{end - start}{'s' if is_text else 'x'}")
        done = end
    cut = struct.Struct("".join(layout))
    choose = itemgetter(*(at for at in range(count) if at not in texts))
    return CachedTemplate(cut, cut.unpack(item), tuple(texts), choose, BY_TYPE.get(statement["predicateType"]))


class _VariableFinder:
    """A CBOR walker that finds a statement's variable bytes: ``free`` has each range, and whether it is text."""

    def __init__(self, item: bytes, statement: dict[str, Any]) -> None:
        self._item = item
        self.free = list[tuple[int, int, bool]]()
        self._walk(statement, 0)

    def _walk(
        self, value: object, at: int, *, is_digest: bool = False, in_digest: bool = False, fixed: bool = False
    ) -> int:
        """Walk the encoding of ``value`` at offset ``at``, and return its end.

        Texts in a ``fixed`` value must not vary.
        """
        major, argument, after = read_head(self._item, at)
        if isinstance(value, dict):
            members = cast("dict[str, object]", value)
            fixed = fixed or not _TOGETHER.isdisjoint(members)
            for name, child in members.items():
                _, size, name_at = read_head(self._item, after)
                keeps = fixed or name in _list_exact() or names_secret(name) is not None
                after = self._walk(child, name_at + size, is_digest=name == "digest", in_digest=is_digest, fixed=keeps)
        elif isinstance(value, list):
            listed = cast("list[object]", value)
            fixed = fixed or (
                len(listed) > 1 and any(isinstance(item, str) for item in listed)
            )  # an item may name the next, as in ["--token", "..."]
            for child in listed:
                after = self._walk(child, after, fixed=fixed)
        elif major in (_BYTES, _TEXT):
            after += argument
            if argument and (major == _BYTES or not (fixed or in_digest)):
                self.free.append((after - argument, after, major == _TEXT))
        elif after > at + 1:  # a number that is too large for the initial byte
            self.free.append((at + 1, after, False))
        return after

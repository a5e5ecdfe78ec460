"""A stub as a reader has found it, and the questions whose answers it may hide (specs/protocol/withholding.md, WH4)."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from glasslog.ledger.stub import Stub
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX
from glasslog.search_index.search_keys import Role, make_key

if TYPE_CHECKING:
    from glasslog.withholding.notices import Notice

STORE_KEY_ROLE = 8  # follows the roles of the search index, which does not have these terms

# These types say what a work is or was made from. None of them approves, withdraws or disowns anything.
_DESCRIPTIONS = frozenset(
    f"{TYPE_PREFIX}{name}:v1" for name in ("model", "dataset", "training-run", "training-segment")
)


@dataclass(frozen=True)
class WithheldEntry:
    """A stub in a copy of the log. Unless it ``is_explained``, nothing that the stub says can be relied on.

    ``author`` and ``number`` come from the signed header of its block, and ``time``, in ms, from its height.
    """

    index: int
    author: str
    number: int
    time: int
    stub: Stub
    notices: tuple[Notice, ...] = ()
    is_explained: bool = False

    @property
    def type(self) -> str | None:
        """The attestation's type, which for an envelope is the inner one. None for a third party's type."""
        return self.stub.type if self.stub.envelope is None else self.stub.envelope.type

    @property
    def ids(self) -> tuple[bytes, ...]:
        """The attestation's ID, followed by its envelope's if it has one."""
        return (self.stub.id,) if self.stub.envelope is None else (self.stub.envelope.id, self.stub.id)

    @property
    def is_description(self) -> bool:
        """Whether the entry is known to describe a work, so that it cannot lift a refusal."""
        return self.is_explained and self.type in _DESCRIPTIONS

    def may_have_type(self, type_uris: Collection[str]) -> bool:
        """Return whether the stub says that the attestation may have one of these types. No types match all."""
        if not type_uris or self.type == TYPE_PREFIX:
            return True
        if self.type is None:
            return not all(uri.startswith(TYPE_PREFIX) for uri in type_uris)
        if self.type.startswith(WITHDRAWAL_PREFIX):  # any version may concern a model (VD10)
            return any(uri.startswith(WITHDRAWAL_PREFIX) for uri in type_uris)
        return self.type in type_uris

    def may_have_digest(self, digests: Iterable[bytes], roles: Collection[int]) -> bool:
        """Return whether the stub says that the entry may have one of these digests in one of these roles."""
        keys = (make_key(Role.SUBJECT, digest) for digest in digests)
        return self.stub.terms is None or any(key + bytes([role]) in self._terms for key in keys for role in roles)

    def may_have_words(self, words: Iterable[str]) -> bool:
        """Return whether the stub says that the entry's names may have all of these words."""
        terms = (make_key(Role.WORD, word.encode()) + bytes([Role.WORD]) for word in words)
        return self.stub.terms is None or self._terms.issuperset(terms)

    @cached_property
    def _terms(self) -> frozenset[bytes]:
        return frozenset(self.stub.list_terms())

    @property
    def title(self) -> str:
        """The entry's index and member, and its type if that is confirmed."""
        if not self.is_explained or self.type in (None, TYPE_PREFIX):
            return f"entry {self.index} by {self.author}"
        kind = str(self.type).removeprefix(TYPE_PREFIX).removesuffix(":v1")
        by = self.author if self.stub.envelope is None else f"a publisher of {self.author}"
        return f"entry {self.index} ({kind}) by {by}"

    @property
    def obstacle(self) -> str:
        """The clause that says why an answer cannot be given."""
        if self.is_explained:
            return f"this copy of the log withholds {self.title}, and the answer may depend on it"
        return f"this copy of the log withholds {self.title}, and too few validators confirm what it is"

    def to_value(self) -> dict[str, object]:
        """Return the entry as a JSON object."""
        return {
            "index": self.index,
            "author": self.author,
            "number": self.number,
            "date": format_timestamp(self.time),
            "explained": self.is_explained,
            "type": self.type if self.is_explained else None,
            "notices": [
                {
                    "index": notice.at,
                    "author": notice.author,
                    "action": notice.says.action,
                    "reference": notice.says.reference,
                    "matches_stub": notice.describes(self.index, self.stub),
                }
                for notice in self.notices
            ],
        }

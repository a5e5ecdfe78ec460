"""How independent an epoch's validators are, and what follows for readers (specs/protocol/log.md, L17).

Every verdict, audit, report and page takes its label from here, so that none claims more than the epoch had.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from glasslog.sentences import say


def faults_tolerated(validators: int) -> int:
    """Return f, the number of Byzantine validators that consensus tolerates (specs/concepts/threat-model.md, T1)."""
    return (validators - 1) // 3


class Kind(Enum):
    """The kinds of epoch. ``WAIVED`` stands for either of the first two, if a proof does not name the validators."""

    SINGLE_OPERATOR = "single-operator"
    CONCENTRATED = "concentrated"
    WAIVED = "waived"
    CONSORTIUM = "consortium"


class _Validator(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def jurisdiction(self) -> str: ...


@dataclass(frozen=True, slots=True)
class Independence:
    """An epoch's kind, and the facts that decide it.

    Attributes:
        kind: The kind.
        validators: Each validator's name and jurisdiction; empty if they are unknown.
    """

    kind: Kind
    validators: tuple[tuple[str, str], ...] = ()

    @classmethod
    def of(cls, validators: Iterable[_Validator]) -> Independence:
        """Classify the validators of a membership or of a trust policy."""
        pairs = tuple((validator.name, validator.jurisdiction) for validator in validators)
        if len(pairs) == 1:
            return cls(Kind.SINGLE_OPERATOR, pairs)
        _, most = _find_largest(pairs)
        return cls(Kind.CONCENTRATED if most > faults_tolerated(len(pairs)) else Kind.CONSORTIUM, pairs)

    @property
    def is_consortium(self) -> bool:
        """Whether no organisation and no jurisdiction can halt or fork the log alone."""
        return self.kind is Kind.CONSORTIUM

    @property
    def operator(self) -> str | None:
        """The only validator of a single-operator log."""
        return self.validators[0][0] if self.kind is Kind.SINGLE_OPERATOR else None

    @property
    def largest_jurisdiction(self) -> tuple[str, int]:
        """The jurisdiction with the most validators, and their number. The validators must be known."""
        return _find_largest(self.validators)

    @property
    def caution(self) -> str | None:
        """The sentence that a reader needs in order not to assume a consortium; None for a consortium."""
        if self.kind is Kind.SINGLE_OPERATOR:
            return say("independence.single-operator", operator=self.operator)
        if self.kind is Kind.CONCENTRATED:
            (jurisdiction, count), total = self.largest_jurisdiction, len(self.validators)
            name = "independence.one-jurisdiction" if count == total else "independence.concentrated"
            return say(name, jurisdiction=jurisdiction, count=count, validators=total)
        return say("independence.waived") if self.kind is Kind.WAIVED else None

    def to_value(self) -> dict[str, object]:
        """Return the value of the JSON field ``independence``."""
        validators = [{"name": name, "jurisdiction": jurisdiction} for name, jurisdiction in self.validators]
        return {"kind": self.kind.value, "validators": validators or None, "caution": self.caution}


def _find_largest(validators: tuple[tuple[str, str], ...]) -> tuple[str, int]:
    counts = Counter(jurisdiction for _, jurisdiction in validators)
    return max(counts.items(), key=lambda item: (item[1], item[0]))

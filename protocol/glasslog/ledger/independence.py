"""How independent an epoch's validators are, and what follows for readers (specs/protocol/log.md, L17).

Every verdict, audit, report and page takes its label from here, so that none claims more than the epoch had.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import groupby
from typing import Protocol

from glasslog.text.sentences import say

UNDECLARED = "ZZ"  # the code for an unknown country; a single operator need not declare a jurisdiction


def faults_tolerated(validators: int) -> int:
    """Return f, the number of Byzantine validators that consensus tolerates (specs/concepts/threat-model.md, T1)."""
    return (validators - 1) // 3


def name_jurisdiction(code: str) -> str:
    """Return a jurisdiction as text for people."""
    return "jurisdiction undeclared" if code == UNDECLARED else code


class Kind(Enum):
    """The kinds of epoch, weakest first. ``WAIVED`` stands for either of the first two, if no validator is named."""

    SINGLE_OPERATOR = "single-operator"
    CONCENTRATED = "concentrated"
    WAIVED = "waived"
    CONSORTIUM = "consortium"


class _Validator(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def jurisdiction(self) -> str: ...


class _Members(Protocol):
    @property
    def independence(self) -> Independence: ...

    @property
    def is_waived(self) -> bool: ...


class _Epoch(Protocol):
    @property
    def members(self) -> _Members: ...

    @property
    def begins(self) -> int: ...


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
            values = {"jurisdiction": jurisdiction, "count": count, "validators": total}
            return say("independence.one-jurisdiction" if count == total else "independence.concentrated", **values)
        return say("independence.waived") if self.kind is Kind.WAIVED else None

    def describe_loss(self, following: Independence) -> str | None:
        """Describe the independence that the next epoch would lose, which is never allowed; None if it loses none."""
        if len(following.validators) == 1 < len(self.validators):
            return f"would leave 1 of {len(self.validators)} validators"
        if self.is_consortium and not following.is_consortium:
            return f"would let {following.largest_jurisdiction[0]} halt or fork a consortium's log"
        return None

    def to_value(self) -> dict[str, object]:
        """Return the value of the JSON field ``independence``."""
        validators = [{"name": name, "jurisdiction": jurisdiction} for name, jurisdiction in self.validators]
        return {"kind": self.kind.value, "validators": validators or None, "caution": self.caution}


@dataclass(frozen=True, slots=True)
class EpochLabels:
    """The labels of all epochs of one log. An entry keeps the label of the epoch that logged it.

    Attributes:
        starts: Each epoch's first log index; empty if the log's members could not be read.
        labels: Each epoch's label.
        has_waiver: Whether the log began with the waiver. Otherwise every epoch is a consortium's.
    """

    starts: tuple[int, ...] = ()
    labels: tuple[Independence, ...] = ()
    has_waiver: bool = False

    @classmethod
    def of(cls, epochs: Sequence[_Epoch]) -> EpochLabels:
        """Label the epochs of a log's membership history."""
        labels = tuple(epoch.members.independence for epoch in epochs)
        return cls(tuple(epoch.begins for epoch in epochs), labels, bool(epochs) and epochs[0].members.is_waived)

    @property
    def is_consortium(self) -> bool:
        """Whether no epoch needs a caution."""
        return all(label.is_consortium for label in self.labels)

    def at(self, index: int) -> Independence:
        """Return the label of the entry at a log index; without known members, one that claims no independence."""
        return self.labels[bisect_right(self.starts, index) - 1] if self.labels else Independence(Kind.WAIVED)

    def cautions(self, indices: Iterable[int] | None = None) -> list[str]:
        """Return the cautions for these entries, or for all. Each names its range, unless that is the whole log."""
        wanted = None if indices is None else {bisect_right(self.starts, index) - 1 for index in indices}
        sentences: list[str] = []
        for caution, group in groupby(range(len(self.labels)), key=lambda epoch: self.labels[epoch].caution):
            epochs = list(group)
            if caution is not None and (wanted is None or not wanted.isdisjoint(epochs)):
                sentences.append(_limit_caution(caution, self.starts[epochs[0]], self._find_last(epochs[-1])))
        return sentences

    def to_value(self, indices: Iterable[int] | None = None) -> dict[str, object]:
        """Return two JSON fields: the weakest label of these entries, or of all, and the label of every epoch."""
        labels = self.labels if indices is None or not self.labels else [self.at(index) for index in sorted(indices)]
        weakest = min(reversed(labels), key=lambda label: list(Kind).index(label.kind), default=None)
        epochs = [
            {"first": first, "last": self._find_last(epoch), "independence": label.to_value()}
            for epoch, (first, label) in enumerate(zip(self.starts, self.labels, strict=True))
        ]
        return {"independence": None if weakest is None else weakest.to_value(), "independence_by_epoch": epochs}

    def _find_last(self, epoch: int) -> int | None:
        return self.starts[epoch + 1] - 1 if epoch + 1 < len(self.starts) else None


def _limit_caution(caution: str, first: int, last: int | None) -> str:
    if last is not None:
        return say("independence.range", first=first, last=last, caution=caution)
    return say("independence.since", first=first, caution=caution) if first else caution


def _find_largest(validators: tuple[tuple[str, str], ...]) -> tuple[str, int]:
    counts = Counter(jurisdiction for _, jurisdiction in validators)
    return max(counts.items(), key=lambda item: (item[1], item[0]))

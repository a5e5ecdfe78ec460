"""By what right: where the data sets and models of a lineage are from, their licences, and who granted terms to whom.

This repeats what was stated. Whether terms bind a use, or were kept, is for the rules about rights (Q7).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.claims.claim import Claim
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import Lineage, PartKind
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.rights import Rights
from glasslog.predicates.values import TENSORS, Organisation
from glasslog.sentences import say

_GRANTS_SHOWN = 3


@dataclass(frozen=True, slots=True)
class Grant:
    """Terms that the statement at ``index`` says ``by`` granted ``to`` somebody, None: to everybody.

    ``author`` stated it; ``used`` says what the same author did with the thing in this lineage, if anything.
    """

    index: int
    author: str
    by: str
    to: str | None
    used: str = ""

    def __str__(self) -> str:
        """Return it as a phrase."""
        stated = "" if self.by == self.author else f" as {self.author} states"
        used = f", who also {self.used} it" if self.used else ""
        return f"terms to {self.to or 'everybody'} by {self.by}{stated} (log index {self.index}){used}"


@dataclass(frozen=True, slots=True)
class Terms:
    """What is stated of one dataset or model, by the ``author`` through whom the lineage goes.

    ``licences`` are SPDX expressions, each with who states it. ``grants`` are anybody's.
    ``licensed_at`` has the log index of each.
    """

    author: str
    records: int | None
    sources: tuple[str, ...]
    licences: Mapping[str, str]
    licensed_at: Mapping[str, int]
    grants: tuple[Grant, ...]

    @property
    def source(self) -> str:
        """Where it is from."""
        return ", ".join(say(f"model.source.{one}") for one in self.sources)

    @property
    def brief(self) -> str:
        """Source and licence alone."""
        licences = [
            licence if author == self.author else f"{licence} as {author} states"
            for licence, author in self.licences.items()
        ]
        return ", ".join([*([self.source] if self.sources else []), *(licences or ["no licence stated"])])

    def __str__(self) -> str:
        """Return it as a phrase."""
        records = "" if self.records is None else f"{self.records:,} records, "
        shown = [str(one) for one in self.grants[:_GRANTS_SHOWN]]
        more = [f"{len(self.grants) - _GRANTS_SHOWN} more terms"] if len(self.grants) > _GRANTS_SHOWN else []
        return "; ".join([records + self.brief, *shown, *more])

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        return {
            "records": self.records,
            "sources": list(self.sources),
            "licences": [{"licence": one, "author": author} for one, author in self.licences.items()],
            "terms": [{"index": one.index, "author": one.author, "by": one.by, "to": one.to} for one in self.grants],
            "sentence": str(self),
        }


def rights_in(claims: Claims, algorithm: str, digest: bytes) -> list[Claim[Rights]]:
    """Return the terms that are stated about something, in the order of the log."""
    named = {one.id: one for one in claims.mentioning(Rights, algorithm, digest)}
    named |= {one.id: one for one in claims.of(Rights, algorithm, digest)}
    return sorted(named.values(), key=lambda one: one.index)


def list_terms(claims: Claims, lineage: Lineage) -> Mapping[bytes, Terms]:
    """Return the terms of each data set and model of a lineage of which the log says anything."""
    claims, found = claims.effective(), dict[bytes, Terms]()
    for digest, node in lineage.nodes.items():
        if node.kind is PartKind.RUN:
            continue
        datasets: list[Claim[Dataset]] = lineage.datasets.get(digest, [])
        works: list[Claim[Dataset] | Claim[Model] | Claim[Release]] = [*datasets, *lineage.models.get(digest, [])]
        works += [release for view in lineage.views.get(digest, ()) for release in view.of(Release, TENSORS, digest)]
        rights = rights_in(claims, node.kind.algorithm, digest)
        if not works and not rights:
            continue
        licences: dict[str, Claim[Predicate]] = {}
        for one in sorted(works, key=lambda one: one.author != node.author):
            if one.said.license is not None:
                licences.setdefault(one.said.license, one)
        found[digest] = Terms(
            node.author,
            datasets[0].said.records if datasets else None,
            datasets[0].said.source_category if datasets else (),
            {licence: one.author for licence, one in licences.items()},
            {licence: one.index for licence, one in licences.items()},
            tuple(_read_grant(one, _find_use(lineage, digest, one.author)) for one in rights),
        )
    return found


def _read_grant(claim: Claim[Rights], used: str) -> Grant:
    by, to = claim.said.assigner, claim.said.assignee
    return Grant(claim.index, claim.author, _call(by, claim.author), None if to is None else _call(to), used)


def _call(organisation: Organisation, author: str = "") -> str:
    return author if author == organisation.name else organisation.domain or organisation.name


def _find_use(lineage: Lineage, digest: bytes, author: str) -> str:
    """Return what an author did with a thing itself, from which its own terms do not follow."""
    made = [lineage.nodes[edge.target] for edge in lineage.edges if edge.source == digest]
    kinds = {one.kind for one in made if one.author == author}
    if not kinds:
        return ""
    return "trained on" if lineage.nodes[digest].kind is PartKind.DATASET and PartKind.RUN in kinds else "built on"

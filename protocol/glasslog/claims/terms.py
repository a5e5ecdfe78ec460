"""List the sources, licences and usage terms in a lineage, and look up the conditions of common licences (Q8).

This only reports attested terms; the custody rules check whether they were respected (Q7). Conditions are taken from
the licence texts, and identifiers are SPDX's (https://spdx.org/licenses/, list 3.27).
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
    """Terms that ``by`` grants ``to`` a party (None: everybody), according to ``author``'s attestation at ``index``.

    ``used`` says how the same author used the artifact in this lineage, if at all.
    """

    index: int
    author: str
    by: str
    to: str | None
    used: str = ""

    def __str__(self) -> str:
        """Describe the grant."""
        stated = "" if self.by == self.author else f" as {self.author} states"
        used = f", who also {self.used} it" if self.used else ""
        return f"terms to {self.to or 'everybody'} by {self.by}{stated} (log index {self.index}){used}"


@dataclass(frozen=True, slots=True)
class Terms:
    """The attested source, licences and grants of a dataset or model; the lineage runs through ``author``.

    ``licences`` maps SPDX expressions to their authors, and ``licensed_at`` to their log indices. ``grants`` are by any
    author.
    """

    author: str
    records: int | None
    sources: tuple[str, ...]
    licences: Mapping[str, str]
    licensed_at: Mapping[str, int]
    grants: tuple[Grant, ...]

    @property
    def source(self) -> str:
        """The source categories as a phrase."""
        return ", ".join(say(f"model.source.{category}") for category in self.sources)

    @property
    def brief(self) -> str:
        """The source and licence as a phrase, without the grants."""
        licences = [
            licence if author == self.author else f"{licence} as {author} states"
            for licence, author in self.licences.items()
        ]
        return ", ".join([*([self.source] if self.sources else []), *(licences or ["no licence stated"])])

    def __str__(self) -> str:
        """Describe the size, source, licences and first grants."""
        records = "" if self.records is None else f"{self.records:,} records, "
        shown = [str(grant) for grant in self.grants[:_GRANTS_SHOWN]]
        more = [f"{len(self.grants) - _GRANTS_SHOWN} more terms"] if len(self.grants) > _GRANTS_SHOWN else []
        return "; ".join([records + self.brief, *shown, *more])

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        return {
            "records": self.records,
            "sources": list(self.sources),
            "licences": [{"licence": licence, "author": author} for licence, author in self.licences.items()],
            "terms": [
                {"index": grant.index, "author": grant.author, "by": grant.by, "to": grant.to} for grant in self.grants
            ],
            "sentence": str(self),
        }


def rights_in(claims: Claims, algorithm: str, digest: bytes) -> list[Claim[Rights]]:
    """Return the rights attestations about a digest, in log order."""
    named = {claim.id: claim for claim in claims.mentioning(Rights, algorithm, digest)}
    named |= {claim.id: claim for claim in claims.of(Rights, algorithm, digest)}
    return sorted(named.values(), key=lambda claim: claim.index)


def list_terms(claims: Claims, lineage: Lineage) -> Mapping[bytes, Terms]:
    """Return the terms of each dataset and model in a lineage that has any attestation."""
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
        for claim in sorted(works, key=lambda claim: claim.author != node.author):
            if claim.predicate.license is not None:
                licences.setdefault(claim.predicate.license, claim)
        found[digest] = Terms(
            node.author,
            datasets[0].predicate.records if datasets else None,
            datasets[0].predicate.source_category if datasets else (),
            {licence: claim.author for licence, claim in licences.items()},
            {licence: claim.index for licence, claim in licences.items()},
            tuple(_read_grant(claim, _find_use(lineage, digest, claim.author)) for claim in rights),
        )
    return found


def _read_grant(claim: Claim[Rights], used: str) -> Grant:
    by, to = claim.predicate.assigner, claim.predicate.assignee
    return Grant(claim.index, claim.author, _call(by, claim.author), None if to is None else _call(to), used)


def _call(organisation: Organisation, author: str = "") -> str:
    return author if author == organisation.name else organisation.domain or organisation.name


def _find_use(lineage: Lineage, digest: bytes, author: str) -> str:
    """Return how an author itself used an artifact, because terms attested by their beneficiary are self-reported."""
    outputs = [lineage.nodes[edge.target] for edge in lineage.edges if edge.source == digest]
    kinds = {node.kind for node in outputs if node.author == author}
    if not kinds:
        return ""
    return "trained on" if lineage.nodes[digest].kind is PartKind.DATASET and PartKind.RUN in kinds else "built on"

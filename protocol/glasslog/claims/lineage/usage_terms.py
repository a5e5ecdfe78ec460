"""List the sources, licences and usage terms in a lineage, and look up the conditions of common licences (Q8).

This only reports attested terms; the custody rules check whether they were respected (Q7). Conditions are taken from
the licence texts, and identifiers are SPDX's (https://spdx.org/licenses/, list 3.27).
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cache

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.lineage import Lineage
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import TENSORS, Organisation
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.text.plurals import count_of
from glasslog.text.sentences import say

_GRANTS_SHOWN = 3


class Trait(Enum):
    """A condition of a licence."""

    NON_COMMERCIAL = "non-commercial use only"
    NO_DERIVATIVES = "no derivatives"
    SHARE_ALIKE = "share-alike"
    USE_RESTRICTED = "use restrictions"

    @property
    def carries_on(self) -> bool:
        """Whether the condition also applies to derived works."""
        return self is not Trait.NO_DERIVATIVES


_FREE = frozenset(
    {
        "0BSD",
        "AFL-3.0",
        "Apache-2.0",
        "Artistic-2.0",
        "BSD-2-Clause",
        "BSD-3-Clause",
        "BSL-1.0",
        "CC0-1.0",
        "CDLA-Permissive-1.0",
        "CDLA-Permissive-2.0",
        "ISC",
        "MIT",
        "MIT-0",
        "ODC-By-1.0",
        "PDDL-1.0",
        "PSF-2.0",
        "UPL-1.0",
        "Unlicense",
        "Zlib",
    }
)
_SHARE_ALIKE = re.compile(
    r"(A?GPL-[123]\.0|LGPL-[23]\.[01]|MPL-[12]\.[01]|EPL-[12]\.0|EUPL-1\.[12]|CDLA-Sharing-1\.0|ODbL-1\.0)(-only|-or-later)?"
)
_CREATIVE_COMMONS = re.compile(r"CC-BY(-NC)?(-SA|-ND)?-[1-4]\.[05](-[A-Z]{2,3})?")
_USE_RESTRICTED = frozenset(
    {"LicenseRef-OpenRAIL", "LicenseRef-CreativeML-OpenRAIL-M", "LicenseRef-BigScience-RAIL-1.0"}
)


@cache
def read_traits(expression: str | None) -> frozenset[Trait] | None:
    """Return the conditions of an SPDX expression; None if they are unknown or it contains parentheses.

    ``A OR B`` has the conditions common to both, since the licensee may choose. ``A AND B`` has those of either.
    """
    if expression is None or "(" in expression or ")" in expression:
        return None
    choices = [_read_all(choice) for choice in expression.split(" OR ")]
    known = [choice for choice in choices if choice is not None]
    if len(known) < len(choices):
        return None
    return known[0].intersection(*known)


def _read_all(conjunction: str) -> frozenset[Trait] | None:
    parts = [_read_one(part.split(" WITH ")[0].strip().removesuffix("+")) for part in conjunction.split(" AND ")]
    known = [part for part in parts if part is not None]
    if len(known) < len(parts):
        return None
    return known[0].union(*known)


def _read_one(identifier: str) -> frozenset[Trait] | None:
    if identifier in _FREE:
        return frozenset()
    if identifier in _USE_RESTRICTED:
        return frozenset({Trait.USE_RESTRICTED})
    if _SHARE_ALIKE.fullmatch(identifier):
        return frozenset({Trait.SHARE_ALIKE})
    commons = _CREATIVE_COMMONS.fullmatch(identifier)
    if commons is None:
        return None
    traits = {Trait.NON_COMMERCIAL} if commons[1] else set[Trait]()
    traits |= {"-SA": {Trait.SHARE_ALIKE}, "-ND": {Trait.NO_DERIVATIVES}}.get(commons[2] or "", set[Trait]())
    return frozenset(traits)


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
        """Describe who granted usage terms to whom, and where that is logged."""
        stated = "" if self.by == self.author else f" as {self.author} states"
        used = f", who also {self.used} it" if self.used else ""
        return f"terms to {self.to or 'everybody'} by {self.by}{stated} (log index {self.index}){used}"


@dataclass(frozen=True, slots=True)
class Terms:
    """The attested source, licences and grants of a dataset or model. The lineage uses ``author``'s attestation.

    ``licences`` maps SPDX expressions to their authors. ``grants`` are the usage terms attested by any author.
    """

    author: str
    records: int | None
    sources: tuple[str, ...]
    licences: Mapping[str, str]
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
        records = "" if self.records is None else f"{count_of(self.records, 'record')}, "
        shown = [str(grant) for grant in self.grants[:_GRANTS_SHOWN]]
        more = [f"{len(self.grants) - _GRANTS_SHOWN} more terms"] if len(self.grants) > _GRANTS_SHOWN else []
        return "; ".join([records + self.brief, *shown, *more])

    def to_value(self) -> dict[str, object]:
        """Return the usage terms as a JSON object for reports."""
        return {
            "records": self.records,
            "sources": list(self.sources),
            "licences": [{"licence": licence, "author": author} for licence, author in self.licences.items()],
            "terms": [
                {"index": grant.index, "author": grant.author, "by": grant.by, "to": grant.to} for grant in self.grants
            ],
            "sentence": str(self),
        }


@cached
def rights_in(claims: Claims, algorithm: str, digest: bytes) -> Sequence[Claim[Rights]]:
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
        cited = [lineage.publisher, *(view.author for view in lineage.views.get(digest, ()))]
        rights = rights_in(claims.trusting(filter(None, cited)), node.kind.algorithm, digest)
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
            tuple(_read_grant(claim, _find_use(lineage, digest, claim.author)) for claim in rights),
        )
    return found


def _read_grant(claim: Claim[Rights], used: str) -> Grant:
    by, to = claim.predicate.assigner, claim.predicate.assignee
    return Grant(claim.index, claim.author, _call(by, claim.author), None if to is None else _call(to), used)


def _call(organisation: Organisation, author: str = "") -> str:
    return author if author == organisation.name else organisation.domain or organisation.name


def _find_use(lineage: Lineage, digest: bytes, author: str) -> str:
    """Return how an author itself used an artifact, so that reports can flag terms attested by their beneficiary."""
    outputs = [lineage.nodes[edge.target] for edge in lineage.edges if edge.source == digest]
    kinds = {node.kind for node in outputs if node.author == author}
    if not kinds:
        return ""
    return "trained on" if lineage.nodes[digest].kind is PartKind.DATASET and PartKind.RUN in kinds else "built on"

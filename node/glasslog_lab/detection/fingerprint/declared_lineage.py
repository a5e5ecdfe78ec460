"""Read what a log says about a suspect and the models that it is compared with (fingerprint.md, F10 and F15)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Literal

from glasslog.claims import Claims
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.index.examiner_checks import AnyFinding
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.declared_bases import LoggedWork, are_related, find_work, list_attesting, list_sources
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import FINGERPRINT_TEST, Finding, GradedFinding, Method
from glasslog.predicates.field_types import TENSORS, Organisation, Resource
from glasslog_lab.detection.fingerprint.attestations import METHOD, LoggedFingerprint

type Unreliable = Literal["late", "third-party"]
_EXAMINER = "the examiner"  # no author can have this name


class DeclaredLineage:
    """The declarations about the suspect with a content root. An unlogged suspect has declared nothing."""

    def __init__(self, claims: Claims, root: bytes, name: str | None = None) -> None:
        self._claims = claims.effective().with_examiners([_EXAMINER])
        self._suspect = find_work(self._claims, root, called=name)

    def weigh_link(self, fingerprint: LoggedFingerprint, examined: Iterable[bytes] = ()) -> WeighedFinding:
        """Return how readers would weigh a link that an independent examiner logs now, having examined these bases."""
        suspect = Subject(self._suspect.name, {TENSORS: self._suspect.digest})
        link = GradedFinding(
            test=FINGERPRINT_TEST,
            suspect=Resource(digest=suspect.digest),
            reference=Resource(name=fingerprint.name, digest={TENSORS: fingerprint.root}),
            access="weights",
            method=Method(name=METHOD),
            outcome="linked",
            grade="lead",
            examiner=Organisation(name=_EXAMINER),
            says="",
            does_not_show="",
            evidence=tuple(Resource(digest={TENSORS: root}) for root in examined),
        )
        claim = Claim(self._claims.size, _EXAMINER, number=0, time=0, id=b"", subjects=(suspect,), predicate=link)
        return WeighedFinding(self._claims, claim, self._suspect)

    def list_common_bases(self, fingerprint: LoggedFingerprint) -> Sequence[LoggedWork]:
        """Return the bases that would explain a resemblance with this model; none if either declares the other."""
        if self._suspect.author is None:
            return ()
        link = self.weigh_link(fingerprint)
        return () if link.is_declared else link.common_bases

    def find_unreliable(self, fingerprint: LoggedFingerprint) -> Unreliable | None:
        """Return why a fingerprint may have been made from the suspect, and not from the weights that it names."""
        link = self.weigh_link(fingerprint)
        if fingerprint.root == self._suspect.digest or (first := link.find_first(link.reference)) is None:
            return None
        if link.earlier is link.reference:
            if any(link.age(link.reference) <= age < fingerprint.index for age in self._list_ages(link)):
                return "late"
            if link.reference.author is None or fingerprint.is_pinned:  # anybody can measure a public model
                return None
        is_own = fingerprint.author == (link.reference.author or first.author)
        return None if is_own or self._is_by_examiner(fingerprint, link) else "third-party"

    def _list_ages(self, link: WeighedFinding) -> list[int]:
        """Return when the suspect and its declared bases were logged. A base has almost the same sign bits."""
        bases = {} if link.is_declared else list_sources(self._claims, link.suspect, link.deadline, (), only_bases=True)
        return [link.age(work) for work in (link.suspect, *bases.values())]

    def may_dismiss(self, fingerprint: LoggedFingerprint, base: LoggedWork, link: WeighedFinding) -> bool:
        """Return whether a base's fingerprint may show that it is unrelated. A rival could log random bits for that."""
        is_by_cited_author = fingerprint.author == base.author and not self._is_by_owner(fingerprint, link)
        return fingerprint.author == link.later.author or is_by_cited_author or self._is_by_examiner(fingerprint, link)

    def _is_by_owner(self, fingerprint: LoggedFingerprint, link: WeighedFinding) -> bool:
        return are_related(self._claims, fingerprint.author, link.earlier.author or "")

    def _is_by_examiner(self, fingerprint: LoggedFingerprint, link: WeighedFinding) -> bool:
        entry = self._claims.with_publishers.at(fingerprint.index)
        return entry is not None and self._claims.is_examiner(entry) and not self._is_by_owner(fingerprint, link)

    @cached_property
    def is_contested(self) -> bool:
        """Whether several authors have logged the suspect's very weights."""
        return len({entry.author for entry in list_attesting(self._claims, self._suspect.digest)}) > 1

    def is_older(self, fingerprint: LoggedFingerprint) -> bool:
        """Return whether a fingerprint was logged before the suspect."""
        return self._suspect.entry is None or fingerprint.index < self._suspect.entry.index

    def may_exclude(self, base: LoggedFingerprint, reference: LoggedFingerprint) -> bool:
        """Return whether a base's fingerprint may end a lead. The suspect's side could have forged it for that."""
        is_suspects = are_related(self._claims, base.author, self._suspect.author or "")
        return base.author == reference.author or (base.untrusted is None and not is_suspects)

    def is_impartial(self, base: LoggedFingerprint, reference: LoggedFingerprint) -> bool:
        """Return whether a base's fingerprint is by neither side, so that a link which it leaves can be relied on."""
        return self.may_exclude(base, reference) and not are_related(self._claims, base.author, reference.author)

    @cached_property
    def disputed(self) -> set[bytes | None]:
        """The content roots of the models with which an examiner has linked the suspect, or about which one asks."""
        return {root for finding, root in self._list_disputes() if self._claims.is_examiner(finding)}

    @cached_property
    def accusers(self) -> set[tuple[str, bytes | None]]:
        """Each author who has paired the suspect with a model in that way, and that model's content root."""
        return {(finding.author, root) for finding, root in self._list_disputes()}

    def _list_disputes(self) -> list[tuple[AnyFinding, bytes | None]]:
        claims, root = self._claims.with_publishers, self._suspect.digest
        graded = claims.of(GradedFinding, TENSORS, root)
        links = [
            each for each in graded if (each.predicate.test, each.predicate.outcome) == (FINGERPRINT_TEST, "linked")
        ]
        findings: list[AnyFinding] = [*links, *self._claims.of(Finding, TENSORS, root)]
        return [(each, digest_of(each.predicate.reference, TENSORS)) for each in findings if stands(claims, each)]

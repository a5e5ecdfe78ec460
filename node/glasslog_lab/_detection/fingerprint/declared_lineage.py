"""Read what a log says about a suspect and the models that it is compared with (fingerprint.md, F10 and F15)."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from glasslog.claims import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.declared_bases import (
    LoggedWork,
    are_related,
    is_declared_relation,
    list_attesting,
    list_common_bases,
)
from glasslog.predicates.examiner_results import FINGERPRINT_TEST, Finding, GradedFinding
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog_lab._detection.fingerprint.attestations import LoggedFingerprint


class DeclaredLineage:
    """The declarations about the suspect with a content root. An unlogged suspect has declared nothing."""

    def __init__(self, claims: Claims, root: bytes) -> None:
        self._claims = claims.effective()
        models = (entry for entry in list_attesting(claims, root) if isinstance(entry.predicate, Model))
        self._suspect = LoggedWork.of(root, next(models, None))

    def list_common_bases(self, fingerprint: LoggedFingerprint) -> Sequence[LoggedWork]:
        """Return the bases that would explain a resemblance with this model; none if either declares the other."""
        if self._suspect.entry is None:
            return ()
        pair = self._suspect, self._find_work(fingerprint)
        return () if is_declared_relation(self._claims, *pair) else list_common_bases(self._claims, *pair)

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
        """The content roots of the models with which a finding has linked the suspect, or about which one asks."""
        claims, root = self._claims.with_publishers, self._suspect.digest
        graded = claims.of(GradedFinding, TENSORS, root)
        links = [
            each for each in graded if (each.predicate.test, each.predicate.outcome) == (FINGERPRINT_TEST, "linked")
        ]
        findings: list[Claim[GradedFinding | Finding]] = [*links, *self._claims.of(Finding, TENSORS, root)]
        return {digest_of(each.predicate.reference, TENSORS) for each in findings if stands(claims, each)}

    def _find_work(self, fingerprint: LoggedFingerprint) -> LoggedWork:
        entries = list_attesting(self._claims, fingerprint.root)
        own = (entry for entry in entries if fingerprint.is_pinned or entry.author == fingerprint.author)
        return LoggedWork.of(fingerprint.root, next(own, None))

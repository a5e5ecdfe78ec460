"""Audit consensus finality: check a node's archived proposals and certificates against the log's leaves."""

from __future__ import annotations

from dataclasses import replace

from glasslog.audit.listeners import ClosedHeight, Listener
from glasslog.audit.log_source import Archive
from glasslog.audit.report import FindingKind, Report
from glasslog.consensus.change_validation import is_online
from glasslog.consensus.equivocation_evidence import Evidence, decode_evidence, verify_evidence
from glasslog.consensus.messages import Certificate, Proposal, VoteKind
from glasslog.consensus.vote_tally import Tally
from glasslog.consensus.wire import decode_certificate, decode_proposal
from glasslog.crypto.identity import verify_ed25519
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, epoch_by_number
from glasslog.reconfiguration.messages import Change


class FinalityCheck(Listener):
    """An audit listener that checks each height's archived proposal and certificates."""

    def __init__(self, archive: Archive, report: Report) -> None:
        self._archive = archive
        self._report = report
        self._findings = report.findings
        self._membership: Membership | None = None
        self._epoch_history: EpochHistory = ()
        self._tally: Tally | None = None
        # View and digest of the last height's proposal, which is the next one's parent. The digest is empty if unknown.
        self.final = (0, b"")
        self._root_differs = False
        self._ending: tuple[ClosedHeight, Proposal | None, int] | None = None  # with the view of the tip

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Start with the first epoch's validators. The genesis hash is the digest of height 0 (A17)."""
        del genesis
        self.resume((EpochMembership(membership),), (0, membership.genesis_hash))

    def resume(self, epoch_history: EpochHistory, final: tuple[int, bytes]) -> None:
        """Continue after the height with this view and digest, in the last of these epochs."""
        self._epoch_history, self._membership = epoch_history, epoch_history[-1].members
        self._tally = Tally(self._membership, verify_ed25519, -1)
        self.final = final

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Switch to the new epoch's validators. Views restart at the reconfiguration's height (Y8)."""
        if self._ending is not None and epoch_info.change is not None:
            self._audit_abandoned(epoch_info.change, *self._ending)
        self._ending = None
        self.resume((*self._epoch_history, epoch_info), (0, self.final[1]))

    def close_height(self, closed: ClosedHeight) -> None:
        """Check the proposal of a height, and the certificates of the views that led to it."""
        assert self._membership is not None
        proposal = self._check_proposal(closed)
        view = closed.ending.view if closed.ending is not None else 0 if proposal is None else proposal.view
        if view <= self.final[0]:
            return  # the broken height-end leaf is already reported
        digest = b"" if proposal is None else proposal.digest
        if closed.is_change:
            self._ending = closed, proposal, self.final[0]
            self.final = (view, digest)
            return
        kinds: set[VoteKind] = set()
        for encoded in self._archive.certificates(self._membership.epoch, self.final[0], view):
            certificate = self._audit_certificate(encoded, f"height {closed.height}")
            if certificate is None:
                continue
            self._check_place(certificate, closed, view, digest)
            if certificate.view == view:
                kinds.add(certificate.kind)
        if {VoteKind.FINALIZE, VoteKind.NULLIFY} <= kinds:
            fact = f"view {view} has a finalize and a nullify certificate, which conflict"
            self._findings.add("AUDIT-19", f"height {closed.height}", fact, closed.index)
        self.final = (view, digest)

    def finish(self) -> None:
        """Check the archived certificates of views after the last height, and the archived evidence of misbehaviour."""
        if self._membership is None:
            return
        for encoded in self._archive.certificates(self._membership.epoch, self.final[0], None):
            self._audit_certificate(encoded, "above the last height")
        for number, encoded in enumerate(self._archive.evidence()):
            try:
                check_evidence(decode_evidence(encoded), self._epoch_history)
            except ProtocolError as error:
                self._findings.add("AUDIT-20", f"evidence {number}", str(error))

    def _audit_abandoned(self, change: Change, closed: ClosedHeight, appended: Proposal | None, tip_view: int) -> None:
        """Check that nothing but the reconfiguration itself (RC6) was finalized after the tip."""
        assert self._membership is not None
        for encoded in self._archive.certificates(self._membership.epoch, tip_view, None):
            certificate = self._audit_certificate(encoded, f"height {closed.height}")
            if certificate is None or certificate.kind is not VoteKind.FINALIZE:
                continue
            if is_online(change, self._membership):
                if appended is None:
                    continue  # the missing proposal is already reported
                if certificate.digest == replace(appended, view=certificate.view, change=change).digest:
                    continue
            fact = f"view {certificate.view} was finalized, but the reconfiguration extends an earlier height"
            self._findings.add("AUDIT-19", f"height {closed.height}", fact, closed.index)

    def _check_proposal(self, closed: ClosedHeight) -> Proposal | None:
        where = f"height {closed.height}"
        stored = self._archive.proposal(closed.height)
        if stored is None:
            self._findings.add("AUDIT-17", where, "its proposal is missing", closed.index, FindingKind.MISSING)
            return None
        digest, encoded = stored
        try:
            proposal = decode_proposal(encoded)
        except ProtocolError as error:
            self._findings.add("AUDIT-17", where, f"its proposal cannot be read: {error}", closed.index)
            return None
        for fact in self._differences(proposal, digest, closed):
            self._findings.add("AUDIT-17", where, fact, closed.index)
        return proposal

    def _differences(self, proposal: Proposal, digest: bytes, closed: ClosedHeight) -> list[str]:
        found: list[str] = []
        if proposal.digest != digest:
            found.append("its proposal does not match its stored digest")
        proposed = (proposal.height, proposal.size, proposal.advance)
        if proposed != (closed.height, closed.size, closed.advance):
            found.append("its proposal's height, size or blocks do not match its leaves")
        ending = closed.ending
        if ending is not None and (proposal.epoch, proposal.view, proposal.time) != (
            ending.epoch,
            ending.view,
            ending.time,
        ):
            found.append("its proposal and its height-end leaf differ in epoch, view or time")
        if proposal.root != closed.root and not self._root_differs:
            self._root_differs = True  # report once, although every later height differs too
            found.append("its proposal's root is not the Merkle root of its leaves")
        if self.final[1] and (proposal.parent_view, proposal.parent_digest) != self.final:
            found.append("its proposal does not extend the previous height's proposal")
        return found

    def _audit_certificate(self, encoded: bytes, where: str) -> Certificate | None:
        assert self._tally is not None
        assert self._membership is not None
        try:
            certificate = decode_certificate(encoded)
            if certificate.epoch != self._membership.epoch:
                self._findings.add("AUDIT-19", where, f"a certificate of epoch {certificate.epoch}")
                return None
            self._tally.verify_certificate(certificate)
        except ProtocolError as error:
            self._findings.add("AUDIT-18", where, f"a certificate is invalid: {error}")
            return None
        self._report.certificates += 1
        return certificate

    def _check_place(self, certificate: Certificate, closed: ClosedHeight, view: int, digest: bytes) -> None:
        """Check a verified certificate against the height that was finalized in its view."""
        where, kind = f"height {closed.height}", certificate.kind
        if certificate.view == view and kind is not VoteKind.NULLIFY:
            if not digest:
                return  # the missing proposal is already reported
            if certificate.digest != digest:
                fact = f"the {kind.name.lower()} certificate of view {view} is of another proposal"
                self._findings.add("AUDIT-19", where, fact, closed.index)
            elif kind is VoteKind.FINALIZE:
                self._report.certified, self._report.certified_height = closed.size, closed.height
        elif certificate.view != view and kind is VoteKind.FINALIZE:
            fact = f"view {certificate.view} was finalized, but the log has no height of that view"
            self._findings.add("AUDIT-19", where, fact, closed.index)


def check_evidence(evidence: Evidence, epoch_history: EpochHistory) -> None:
    """Verify evidence against the members of the epoch that it names, wherever it was logged (Y15).

    Raises:
        ProtocolError: EVIDENCE-nn if it proves no misbehaviour.
    """
    epoch_info = epoch_by_number(epoch_history, evidence.epoch) or epoch_history[-1]
    verify_evidence(evidence, epoch_info.members, verify_ed25519)

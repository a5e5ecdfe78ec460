"""Audit the published checkpoint against the leaves, the log's own validators and the trust policy (L10)."""

from __future__ import annotations

from glasslog.audit.listeners import ClosedHeight, Listener
from glasslog.audit.report import FindingKind, Report
from glasslog.audit.tile_check import Tree
from glasslog.bundle.verifier import read_finalizers
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, list_signing
from glasslog.trust.policy import Policy, make_policy


class CheckpointCheck(Listener):
    """An audit listener that checks a copy's published checkpoint. ``policy`` is the auditor's, or None.

    ``epoch_history`` are the log's epochs as estimated before the scan, or None if they cannot be determined.
    """

    def __init__(
        self,
        data: bytes | None,
        policy: Policy | None,
        tree: Tree,
        report: Report,
        epoch_history: EpochHistory | None = (),
    ) -> None:
        self._epoch_history = epoch_history
        self._policy = policy
        self._tree = tree
        self._report = report
        self._findings = report.findings
        self._note: Note | None = None
        self.checkpoint: Checkpoint | None = None
        self._reached = False
        self._is_signed = False  # by a key that the log's members or the policy vouch for
        self._counts = False  # a quorum of the policy, or of the members, cosigned it
        if data is not None:
            self._read(data)

    def _read(self, data: bytes) -> None:
        try:
            self._note = Note.parse(data)
            self.checkpoint = Checkpoint.parse(self._note.text)
        except ProtocolError as error:
            self._add("AUDIT-13", str(error) if data else "it is empty", FindingKind.MISSING)

    def _add(self, rule: str, fact: str, shows: FindingKind = FindingKind.BROKEN) -> None:
        leaf = None if self.checkpoint is None else self.checkpoint.size - 1
        self._findings.add(rule, "checkpoint", fact, leaf, shows)

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Verify the checkpoint's signatures, now that the log's members are known."""
        if self._note is None or self.checkpoint is None:
            return
        if self.checkpoint.origin != genesis.origin:
            fact = f"the checkpoint is for {self.checkpoint.origin}, but this log is {genesis.origin}"
            self._add("AUDIT-13", fact, FindingKind.MISSING)
        own, epoch = self._find_signing(genesis, membership)
        if own is not None:
            self._audit_lines(own, "AUDIT-15", FindingKind.MISSING)
        if self._policy is not None:
            explanation = (
                None if own is None or self._findings.count else self._describe_unknown_signers(genesis, own, epoch)
            )
            self._counts = self._audit_lines(self._policy, "AUDIT-16", FindingKind.UNCONFIRMED, explanation)
            if not self._counts:  # the trust policy, not the log, decides who signed
                known = self._find_invalid_signature(self._policy) is None
                self._report.finalized_by = read_finalizers(self._note, self._policy.bft()) if known else ()
                self._report.cosigned = None
            if own is not None and self._policy.bft().keys != own.bft().keys:
                whose = "that the log was founded with" if epoch == 1 else f"of epoch {epoch}, which sign now"
                self._report.notices.append(f"the policy's validators are not those {whose}")
        if self.checkpoint.size == self._tree.edge.size:
            self._compare(0, self._tree.edge.root())

    def _find_signing(self, genesis: Genesis, founded: Membership) -> tuple[Policy | None, int]:
        """Return the policy and epoch of the validators who sign this size; the policy is None if they are unknown.

        At an epoch boundary both sets sign, so the one that matches more signature lines is chosen. If all signers
        are in both sets, the smaller quorum is enough.
        """
        assert self._note is not None
        assert self.checkpoint is not None
        if self._epoch_history is None:
            return None, 0
        signing = list_signing(self._epoch_history or (EpochMembership(founded),), self.checkpoint.size) or (
            EpochMembership(founded),
        )
        policies = [
            (make_policy(genesis.origin, genesis.network, epoch_info.members), epoch_info.epoch)
            for epoch_info in signing
        ]
        policies.sort(key=lambda candidate: candidate[0].bft().quorum)
        ids = {(line.name, line.key_id) for line in self._note.lines}
        return max(
            policies, key=lambda candidate: len(ids & {(key.name, key.key_id) for key in candidate[0].bft().keys})
        )

    def _describe_unknown_signers(self, genesis: Genesis, own: Policy, epoch: int) -> str | None:
        """Explain why the trust policy does not know some signers, or return None if it knows all."""
        assert self._policy is not None
        for epoch_info in self._epoch_history or ():
            other = make_policy(genesis.origin, genesis.network, epoch_info.members)
            if own.bft().keys != self._policy.bft().keys == other.bft().keys:
                self._report.outdated = epoch_info.epoch < epoch
                return f"validators of epoch {epoch} signed it, and the policy is that of epoch {epoch_info.epoch}"
        keys = "that this log was founded with" if epoch == 1 else f"of epoch {epoch}"
        return _describe_unknown_signers(own, self._policy, keys)

    def close_height(self, closed: ClosedHeight) -> None:
        """Compare the recomputed Merkle root with the checkpoint's, if this height ends at the checkpoint's size."""
        if self.checkpoint is not None and closed.size == self.checkpoint.size:
            self._compare(closed.height, closed.root)
            if closed.ending is not None:
                self._check_times(closed.ending.time)

    def _check_times(self, sealed: int) -> None:
        """Report validators whose cosignature is dated before the last height that it covers, which L9 forbids."""
        early = [signer.name for signer in self._report.finalized_by if signer.time * 1_000 < sealed]
        if early:
            fact = "dated the checkpoint's signature before the last height that it signs: rely on neither time"
            self._report.notices.append(f"{', '.join(early)} {fact}")

    def finish(self, size: int) -> None:
        """Record, after the last leaf, whether the checkpoint confirms the log."""
        if self._note is None or self.checkpoint is None:
            return
        stated = self.checkpoint.size
        if not self._reached:
            if stated > size:
                self._add(
                    "AUDIT-14", f"the checkpoint is of size {stated}, but the log ends at {size}", FindingKind.MISSING
                )
            elif stated == size and self._tree.edge.root() != self.checkpoint.root:
                self._compare(0, self._tree.edge.root())  # its last height is incomplete and differs
            else:
                self._add("AUDIT-14", f"its size, {stated}, is not at the end of a height")
        self._report.policy_confirms = self._counts and self._reached and not self._findings.count

    def _compare(self, height: int, root: bytes) -> None:
        assert self.checkpoint is not None
        self._reached = True
        size = self.checkpoint.size
        if root != self.checkpoint.root:
            shows = FindingKind.BROKEN if self._is_signed else FindingKind.MISSING  # one of these leaves is not here
            self._add("AUDIT-14", f"its root at size {size} is not the Merkle root of the leaves", shows)
            return
        self._report.published, self._report.published_root = size, root
        self._report.published_height = height

    def _audit_lines(
        self, policy: Policy, quorum_rule: str, shows: FindingKind, explanation: str | None = None
    ) -> bool:
        """Return whether a quorum signed the checkpoint, and add a finding of kind ``shows`` if too few did.

        ``explanation`` replaces the finding's text if the reason for unknown signers is known.
        """
        assert self._note is not None
        try:
            policy.check(self._note, strict=True)
        except ProtocolError as error:
            is_counted = error.code in ("POLICY-02", "POLICY-09")
            proved = self._find_invalid_signature(policy)
            fact = str(error) if explanation is None or error.code == "POLICY-10" else explanation
            if proved is None:
                self._add(
                    quorum_rule if is_counted else "AUDIT-13", fact, shows if is_counted else FindingKind.UNCONFIRMED
                )
            else:
                self._add("AUDIT-13", proved)
            return False
        self._is_signed = True
        bft = policy.bft()
        self._report.finalized_by = signers = read_finalizers(self._note, bft)
        self._report.cosigned = sorted(signer.time for signer in signers)[len(bft.members) - bft.quorum]
        return True

    def _find_invalid_signature(self, policy: Policy) -> str | None:
        """Describe an invalid signature by a known key, or return None if there is none."""
        assert self._note is not None
        try:
            found = policy.evaluate(self._note)
        except ProtocolError as error:
            return str(error)
        self._is_signed |= bool(found.log_keys or found.cosigned)
        return None


def _describe_unknown_signers(own: Policy, policy: Policy, keys: str) -> str | None:
    """Name the log's validators that the trust policy lacks, or return None. ``keys`` describes their epoch."""
    ours, theirs = own.bft(), policy.bft()
    if (ours.origin, ours.network) != (theirs.origin, theirs.network):
        return f"the policy is for {theirs.origin} on network {theirs.network}, not for {ours.origin} on {ours.network}"
    members = zip(ours.members, ours.cosigners, strict=True)
    unknown = [member.name for member, keys in members if keys not in theirs.cosigners]
    if len(unknown) == len(ours.members):
        return f"the policy knows none of the validators' keys {keys}"
    return f"the policy does not know the keys of {', '.join(unknown)} that sign it" if unknown else None

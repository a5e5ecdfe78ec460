"""Persist an operator's reconfiguration requests until they are carried out (specs/protocol/epochs.md).

    data.closing    this validator is to close its epoch; contains the closing token (Y10)
    data.change     this reconfiguration is to be applied once the node reaches its tip (Y9)
    data.founding   the founders decided to end epoch 1 at the genesis, to begin with later rules (Y19)
    data.approved/  the reconfigurations that consensus may choose from, one file each (RC2)
    data.line       this validator's last cosignature in an epoch, for the transition proof (Y11)

The files are next to the store, so they survive a crash and the store's loss. Requests from an ended epoch are deleted
before the node sends anything in the next. Only the founders' decision stays, so that other members can copy it.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from glasslog.consensus.effects import ApplyChange, CosignatureMade, Drain, OperatorRequest
from glasslog.consensus.messages import ApprovedChange, Cosignature
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.errors import ProtocolError
from glasslog.ledger.membership import Membership, read_members
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.reconfiguration.approvals import Decision, check_approvals, decode_decision
from glasslog.reconfiguration.bootstrap import founding_change
from glasslog.reconfiguration.validation import decide_members
from glasslog.reconfiguration_file import ChangeFile
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write, make_private_folder, read_small, sync_folder, write_private
from glasslog_host.files.reconfiguration_file import load_change, write_change
from glasslog_host.keys.key_files import read_private_file

_TOKEN = re.compile(r"(\d{1,9}) ([0-9a-f]{64})")


class OperatorRequests:
    """The pending operator requests of the node whose store is at a given path."""

    def __init__(self, store: Path) -> None:
        self._closing = store.with_name(store.name + ".closing")
        self._change = store.with_name(store.name + ".change")
        self._approved = store.with_name(store.name + ".approved")
        self._founding = store.with_name(store.name + ".founding")
        self._line = store.with_name(store.name + ".line")

    def is_closing(self, epoch: int) -> bool:
        """Return whether the operator has asked to close this epoch."""
        return self._read_token()[0] == epoch

    def request_close(self, epoch: int) -> bytes:
        """Record a request to close an epoch; return the hash of its closing token, the same on every call.

        Raises:
            OperatingError: FILE-08, or the errors of ``list``.
        """
        closes, token = self._read_token()
        if closes != epoch:
            token = secrets.token_bytes(32)
            write_private(self._closing, f"{epoch} {token.hex()}\n".encode("ascii"), replace=True)
        return sha256(token).digest()

    def cancel_close(self) -> None:
        """Delete the request to close the epoch."""
        _delete(self._closing)

    def request_apply(self, change: ChangeFile) -> None:
        """Store a decided reconfiguration until it is applied.

        Raises:
            OperatingError: FILE-08.
        """
        write_change(self._change, change)

    def forget_change(self) -> None:
        """Delete a stored reconfiguration that cannot be applied."""
        _delete(self._change)

    def change(self) -> ChangeFile | None:
        """Return the pending reconfiguration, if any.

        Raises:
            OperatingError: FILE-01 or CHANGE-nn, its file is damaged.
        """
        return load_change(self._change) if self._change.exists() else None

    def list(self, epoch: int) -> list[OperatorRequest]:
        """Return the pending requests for this epoch. Deletes those for earlier epochs and keeps later ones.

        Raises:
            OperatingError: KEY-02 or KEY-04 the token is readable by others or damaged; FILE-nn; CHANGE-nn.
        """
        requests: list[OperatorRequest] = []
        closes, token = self._read_token()
        if closes == epoch:
            requests.append(Drain(sha256(token).digest()))
        elif closes < epoch:
            _delete(self._closing)
        change = self.change()
        if change is not None and change.present.epoch == epoch:
            requests.append(self.apply(change))
        elif change is not None and change.present.epoch < epoch:
            _delete(self._change)
        return requests

    def apply(self, change: ChangeFile) -> ApplyChange:
        """Return the consensus event that applies a reconfiguration, with this node's token for closing the epoch.

        Raises:
            ProtocolError: the reconfiguration is undecided or invalid.
        """
        closes, token = self._read_token()
        decision = Decision(change.decided(), change.approvals)
        own = token if closes == change.present.epoch else None
        return ApplyChange(decision, change.following.leaves(), change.run, own)

    def keep_founding(self, decision: Decision | None) -> None:
        """Store the founders' decision for a new node, in place of any from an abandoned genesis.

        Raises:
            OperatingError: FILE-08.
        """
        if decision is None:
            _delete(self._founding)
        else:
            write_private(self._founding, decision.encode(), replace=True)

    def founding(self, present: Membership) -> ApplyChange | None:
        """Return the consensus event that applies the founders' decision, if there is one and epoch 1 has not ended.

        Raises:
            OperatingError: FILE-01; FOUND-14, it is invalid. The node must not start then, because it would vote.
        """
        if present.epoch > 1 or not self._founding.exists():
            return None
        try:
            stored = decode_decision(read_small(self._founding, MESSAGE_BYTES_MAX))
            change = founding_change(present, stored.change.version)
            check_approvals(change, stored.approvals, present)
        except ProtocolError as error:
            raise OperatingError("FOUND-14", f"{self._founding} is not valid for this genesis: {error.fact}") from error
        following = decide_members(present, (), (), change.version)
        return ApplyChange(Decision(change, stored.approvals), following.leaves(), (), None)

    def keep_approved(self, approved: ApprovedChange) -> None:
        """Store an approved reconfiguration until its epoch has ended.

        Raises:
            OperatingError: FILE-08.
        """
        make_private_folder(self._approved)
        write_private(self._approved / approved.terms.digest.hex(), encode_message(approved), replace=True)

    def list_approved(self, epoch: int) -> Sequence[ApprovedChange]:
        """Return the stored reconfigurations of this epoch and later ones, and delete those of earlier ones.

        Raises:
            OperatingError: FILE-nn.
        """
        found: list[ApprovedChange] = []
        for path in sorted(self._approved.glob("[0-9a-f]*")):
            with suppress(ProtocolError):  # if the file is damaged, peers send the reconfiguration again
                approved = decode_message(read_small(path, MESSAGE_BYTES_MAX))
                if isinstance(approved, ApprovedChange) and approved.terms.ends >= epoch:
                    read_members(approved.leaves, approved.terms.ends + 1)  # the node reads their network keys
                    found.append(approved)
                else:
                    _delete(path)
        return found

    def save_cosignature(self, line: CosignatureMade) -> None:
        """Store this validator's last cosignature of an epoch, to resend after every restart during the next epoch.

        Raises:
            OperatingError: FILE-08.
        """
        write_private(self._line, encode_message(line.cosignature), replace=True)

    def last_line(self, epoch: int) -> CosignatureMade | None:
        """Return this validator's last cosignature of the epoch before ``epoch``.

        Raises:
            OperatingError: FILE-01, it cannot be read.
        """
        if not self._line.exists():
            return None
        with suppress(ProtocolError):  # if it is damaged, the transition proof must do without it
            line = decode_message(read_small(self._line, MESSAGE_BYTES_MAX))
            if isinstance(line, Cosignature) and line.epoch == epoch - 1:
                return CosignatureMade(line)
        return None

    def _read_token(self) -> tuple[int, bytes]:
        """Return the epoch being closed and its token; epoch 0 if there is none."""
        if not self._closing.exists():
            return 0, b""
        parsed = _TOKEN.fullmatch(read_private_file(self._closing).strip())
        if parsed is None:
            raise OperatingError("KEY-04", f"{self._closing} is damaged", "delete the file, and close the epoch again")
        return int(parsed[1]), bytes.fromhex(parsed[2])


def _delete(path: Path) -> None:
    """Delete a file durably without overwriting it first: a damaged leftover would block the node's start."""
    try:
        path.unlink()
        sync_folder(path.parent)
    except FileNotFoundError:
        return
    except OSError as error:
        raise cannot_write(path, error) from error

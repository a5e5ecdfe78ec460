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
from threading import RLock

from glasslog.consensus.effects import ApplyChange, CosignatureMade, Drain, OperatorRequest
from glasslog.consensus.messages import ApprovedChange, Cosignature
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.errors import ProtocolError
from glasslog.ledger.membership import Membership, read_members
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.reconfiguration.approvals import Decision, check_approvals, decode_decision
from glasslog.reconfiguration.bootstrap import founding_change
from glasslog.reconfiguration.validation import decide_members
from glasslog.reconfiguration_file import FILE_BYTES_MAX, ChangeFile
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write, make_private_folder, read_small, sync_folder, write_private
from glasslog_host.files.reconfiguration_file import load_change
from glasslog_host.keys.key_files import read_private_file

_TOKEN = re.compile(r"(\d{1,9}) ([0-9a-f]{64})")
_FILE_BYTES_MAX = max(FILE_BYTES_MAX, MESSAGE_BYTES_MAX)


class OperatorRequests:
    """The pending operator requests of the node whose store is at a given path."""

    def __init__(self, store: Path) -> None:
        self._closing = store.with_name(store.name + ".closing")
        self._change = store.with_name(store.name + ".change")
        self._approved = store.with_name(store.name + ".approved")
        self._founding = store.with_name(store.name + ".founding")
        self._line = store.with_name(store.name + ".line")
        self._kept: dict[Path, bytes] = {}  # the content of the files that ``put_back`` guards
        self._restored: tuple[Path, ...] = ()
        self._changing = RLock()

    def keep_in_memory(self) -> None:
        """Remember the files as they are, for ``put_back``. Later changes through this object are remembered too.

        Raises:
            OperatingError: FILE-01.
        """
        for path in (self._closing, self._change, self._founding, self._line, *self._approved.glob("[0-9a-f]*")):
            if path.exists():
                self._kept[path] = read_small(path, _FILE_BYTES_MAX)

    def put_back(self) -> Sequence[Path]:
        """Write the remembered files again that were deleted or changed, and return those since the last call (S31).

        Raises:
            OperatingError: FILE-08.
        """
        with self._changing:
            self._restore()
            restored, self._restored = self._restored, ()
        return restored

    def _restore(self) -> None:
        with self._changing:
            for path, content in self._kept.items():
                with suppress(OperatingError):
                    if read_small(path, _FILE_BYTES_MAX) == content:
                        continue
                _delete(path)  # a new file would get the mode of an unreadable one
                self._write(path, content)
                self._restored += (path,)

    def _write(self, path: Path, content: bytes) -> None:
        with self._changing:
            if path.parent == self._approved:
                make_private_folder(self._approved)
            write_private(path, content, replace=True)
            self._kept[path] = content

    def _forget(self, path: Path) -> None:
        with self._changing:
            self._kept.pop(path, None)
            _delete(path)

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
            self._write(self._closing, f"{epoch} {token.hex()}\n".encode("ascii"))
        return sha256(token).digest()

    def cancel_close(self) -> None:
        """Delete the request to close the epoch."""
        self._forget(self._closing)

    def request_apply(self, change: ChangeFile) -> None:
        """Store a decided reconfiguration until it is applied.

        Raises:
            OperatingError: FILE-08.
        """
        self._write(self._change, change.print().encode("ascii"))

    def forget_change(self) -> None:
        """Delete a stored reconfiguration that cannot be applied."""
        self._forget(self._change)

    def change(self) -> ChangeFile | None:
        """Return the pending reconfiguration, if any.

        Raises:
            OperatingError: FILE-01 or CHANGE-nn, its file is damaged.
        """
        self._restore()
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
            self._forget(self._closing)
        change = self.change()
        if change is not None and change.present.epoch == epoch:
            requests.append(self.apply(change))
        elif change is not None and change.present.epoch < epoch:
            self._forget(self._change)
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
            self._forget(self._founding)
        else:
            self._write(self._founding, decision.encode())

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
        self._write(self._approved / approved.terms.digest.hex(), encode_message(approved))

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
                    self._forget(path)
        return found

    def save_cosignature(self, line: CosignatureMade) -> None:
        """Store this validator's last cosignature of an epoch, to resend after every restart during the next epoch.

        Raises:
            OperatingError: FILE-08.
        """
        self._write(self._line, encode_message(line.cosignature))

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
        self._restore()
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

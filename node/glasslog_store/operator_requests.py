"""What a person asked of a node for the end of an epoch, until it is done: files beside the mark (epochs.md).

    data.closing    this validator is to close its epoch; in it lies the token (Y10)
    data.change     this change is to be applied, once its tip is reached here (Y9)
    data.line       what this validator cosigned last in an epoch: the hand-over waits for it (Y11)

They outlive a crash and a lost store. What a person asked for in an ended epoch is deleted before the first word
in the next one.
"""

from __future__ import annotations

import re
import secrets
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from glasslog.agreement.change_file import ChangeFile
from glasslog.agreement.effects import ApplyChange, Cosigned, Drain, Wish
from glasslog.agreement.messages import Cosignature, Decision
from glasslog.agreement.wire import decode_message, encode_message
from glasslog.errors import ProtocolError
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_host.change_file import load_change, write_change
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_write, read_small, sync_folder, write_private
from glasslog_host.keys import read_private_file

_TOKEN = re.compile(r"(\d{1,9}) ([0-9a-f]{64})")


class Wishes:
    """The files of the node whose store lies at a path."""

    def __init__(self, store: Path) -> None:
        self._closing = store.with_name(store.name + ".closing")
        self._change = store.with_name(store.name + ".change")
        self._line = store.with_name(store.name + ".line")

    def is_closing(self, epoch: int) -> bool:
        """Say whether somebody asked to close this epoch here."""
        return self._read_token()[0] == epoch

    def ask_to_close(self, epoch: int) -> bytes:
        """Keep the wish to close an epoch; return the hash of its token, which stays the same.

        Raises:
            OperatingError: FILE-08, or as ``list``.
        """
        closes, token = self._read_token()
        if closes != epoch:
            token = secrets.token_bytes(32)
            write_private(self._closing, f"{epoch} {token.hex()}\n".encode("ascii"), replace=True)
        return sha256(token).digest()

    def take_back(self) -> None:
        """Forget the wish to close."""
        _delete(self._closing)

    def ask_to_apply(self, change: ChangeFile) -> None:
        """Keep a decided change until it is applied.

        Raises:
            OperatingError: FILE-08.
        """
        write_change(self._change, change)

    def forget_change(self) -> None:
        """Forget the change: it cannot be applied here."""
        _delete(self._change)

    def change(self) -> ChangeFile | None:
        """Return the change that is to be applied here.

        Raises:
            OperatingError: FILE-01 or CHANGE-nn, its file is damaged.
        """
        return load_change(self._change) if self._change.exists() else None

    def list(self, epoch: int) -> list[Wish]:
        """Return what is to be done in this epoch still. What is of earlier ones is deleted; later ones may come yet.

        Raises:
            OperatingError: KEY-02 or KEY-04 the token is open to others or damaged; FILE-nn; CHANGE-nn.
        """
        wishes: list[Wish] = []
        closes, token = self._read_token()
        if closes == epoch:
            wishes.append(Drain(sha256(token).digest()))
        elif closes < epoch:
            _delete(self._closing)
        change = self.change()
        if change is not None and change.present.epoch == epoch:
            wishes.append(self.apply(change))
        elif change is not None and change.present.epoch < epoch:
            _delete(self._change)
        return wishes

    def apply(self, change: ChangeFile) -> ApplyChange:
        """Return the wish to apply a change, with the token that lies here.

        Raises:
            ProtocolError: the change is not decided, or what is in it does not hold.
        """
        closes, token = self._read_token()
        decision = Decision(change.decided(), change.approvals)
        own = token if closes == change.present.epoch else None
        return ApplyChange(decision, change.following.leaves(), change.run, own)

    def keep_line(self, line: Cosigned) -> None:
        """Keep what this validator cosigned last in an epoch: it is told in the next one, after each start.

        Raises:
            OperatingError: FILE-08.
        """
        write_private(self._line, encode_message(line.cosignature), replace=True)

    def last_line(self, epoch: int) -> Cosigned | None:
        """Return what this validator cosigned last in the epoch before this one.

        Raises:
            OperatingError: FILE-01, it cannot be read.
        """
        if not self._line.exists():
            return None
        with suppress(ProtocolError):  # damaged: then the hand-over has to do without it
            line = decode_message(read_small(self._line, MESSAGE_BYTES_MAX))
            if isinstance(line, Cosignature) and line.epoch == epoch - 1:
                return Cosigned(line)
        return None

    def _read_token(self) -> tuple[int, bytes]:
        """Return the token, and which epoch it closes; epoch 0 where there is none."""
        if not self._closing.exists():
            return 0, b""
        said = _TOKEN.fullmatch(read_private_file(self._closing).strip())
        if said is None:
            raise OperatingError("KEY-04", f"{self._closing} is damaged", "delete it, and close the epoch again")
        return int(said[1]), bytes.fromhex(said[2])


def _delete(path: Path) -> None:
    """Delete a file durably. It is whole until then: a crash must leave none that keeps the node from starting."""
    try:
        path.unlink()
        sync_folder(path.parent)
    except FileNotFoundError:
        return
    except OSError as error:
        raise cannot_write(path, error) from error

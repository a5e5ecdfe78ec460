"""Approve a reconfiguration with an institute's governance key, offline (Y7, RC1).

A governance key approves at most one closing per epoch. To enforce that, the approved digest is durably
recorded next to the key before it signs, in a file named after the genesis and the epoch::

    governance.key    approved-5b0e2c11-epoch-1

In a PKCS#11 token the record is a data object with that label, followed by the first digits of the public key.
"""

from __future__ import annotations

import os
import re
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from shlex import join
from tempfile import gettempdir
from typing import TYPE_CHECKING

from glasslog.reconfiguration.approvals import Approval, ChangeTerms, Stopped, approval_bytes
from glasslog.reconfiguration.messages import Change
from glasslog.reconfiguration_file import ChangeFile
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import HAS_MODES, cannot_write, write_private
from glasslog_host.files.locks import hold_lock
from glasslog_host.keys.governance_key import Governance
from glasslog_host.keys.key_files import Purpose, SecretKey, check_private_folder, read_private_file
from glasslog_host.keys.membership_requests import find_key, read_owner, signing_key

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import Token, TokenKey

_KEY = "pass your governance key's folder or token with --governance"
_IN_FORCE = "approve with the current epoch's key, not with a new key from this reconfiguration"
_OF_EPOCH = re.compile(r"epoch-\d+", re.ASCII)


def find_governance_key(file: ChangeFile, place: Governance) -> SecretKey | TokenKey:
    """Return the governance key in a folder or token that may approve this reconfiguration.

    Raises:
        OperatingError: FILE-01, KEY-nn or PKCS11-nn it cannot be read; CHANGE-06, it is not a validator's key.
    """
    known = {member.name: member.governance_key for member in file.present.validators}
    key: SecretKey | TokenKey | None
    if isinstance(place, Path):
        owner = read_owner(place, Purpose.GOVERNANCE, _KEY)
        key = find_key(place, Purpose.GOVERNANCE, owner, known.get(owner))
        fact, step = f"the key in {place} is not the governance key", _KEY
    else:
        key = place.find_key({public: name for name, public in known.items()})
        fact, step = f"no key that the URI selects in {place} is the governance key", place.suggest_all_keys() or _KEY
    if key is None:
        refuse("CHANGE-06", f"{fact} of a validator in epoch {file.present.epoch}", f"{_IN_FORCE}; {step}")
    return key


def approve_terms(file: ChangeFile, terms: ChangeTerms, place: Governance) -> ChangeFile:
    """Sign a file's terms like ``approve_change``. Nothing is recorded, because a key may approve several (RC1)."""
    key = find_governance_key(file, place)
    return replace(file, approvals=(Approval(key.owner, None, signing_key(key).sign(terms.encode())),))


def approve_change(file: ChangeFile, place: Governance, stopped: Stopped) -> ChangeFile:
    """Sign a reconfiguration; return its file with this institute's approval and no other approvals.

    Raises:
        ProtocolError: as ``ChangeFile.decided``.
        OperatingError: CHANGE-09, the key already approved another one in this epoch; PKCS11-08, its token cannot store
            the record; or as ``find_governance_key``.
    """
    change, key = file.decided(), find_governance_key(file, place)
    return replace(file, approvals=(sign_approval(change, key, place, stopped),))


def sign_approval(change: Change, key: SecretKey | TokenKey, place: Governance, stopped: Stopped) -> Approval:
    """Record and sign this key's only approval of an epoch's end. Raises as ``approve_change``."""
    record, digest = _name_record(change, key, place), change.digest.hex()
    if isinstance(place, Path):
        _record_approval(_find_home(place) / record, digest)
    else:
        _record_in_token(place, record, digest)
    return Approval(key.owner, stopped, signing_key(key).sign(approval_bytes(change, stopped)))


def has_approved(change: Change, key: SecretKey | TokenKey, place: Governance) -> bool:
    """Return whether the key's records show that it has approved this reconfiguration."""
    record, digest = _name_record(change, key, place), change.digest.hex()
    if not isinstance(place, Path) and digest.encode("ascii") in place.read_records(record):
        return True
    folder = _find_home(place) if isinstance(place, Path) else place.approvals
    return folder is not None and (folder / record).exists() and read_private_file(folder / record).strip() == digest


def _name_record(change: Change, key: SecretKey | TokenKey, place: Governance) -> str:
    record = f"approved-{change.genesis_hash.hex()[:8]}-epoch-{change.ends}"
    return record if isinstance(place, Path) else f"{record}-{signing_key(key).public.hex()[:8]}"


def _find_home(folder: Path) -> Path:
    """Return the top folder of an institute's governance keys, so that a key's approvals are recorded in one place."""
    home = folder.resolve()
    return home.parent if _OF_EPOCH.fullmatch(home.name) else home


def _record_approval(path: Path, digest: str) -> None:
    """Durably record an approved digest, or check that it matches the existing record."""
    try:
        write_private(path, f"{digest}\n".encode("ascii"))
    except OperatingError as error:
        if error.code != "FILE-10":
            raise
    _check_record(path, read_private_file(path).strip(), digest)


@contextmanager
def _lock_approvals() -> Generator[None]:
    path = Path(gettempdir(), f"glasslog-approving-{os.getuid() if HAS_MODES else 'here'}.lock")
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(path, wait=True))
        except OSError as error:
            raise cannot_write(path, error, "choose a writable folder: export TMPDIR=FOLDER") from error
        yield


@_lock_approvals()
def _record_in_token(token: Token, label: str, digest: str) -> None:
    """Record an approved digest in the token, and in the approvals folder if its URI names one.

    Tokens allow duplicate labels, and SoftHSM2 may hide concurrent writes, so a user's commands take a lock. For tokens
    shared between machines the records are read again after writing, and are never deleted.
    """

    def is_kept() -> bool:
        records = token.read_records(label)
        for record in records:
            _check_record(token, record.decode("ascii", "replace"), digest)
        return bool(records)

    was_kept = is_kept()
    if token.approvals is not None:
        if not token.approvals.exists():  # creating an empty one would forget earlier approvals
            step = "pass the folder with this key's approvals; if it never had one, create it: "
            refuse(
                "PKCS11-08",
                f"there is no folder {token.approvals}",
                step + join(["mkdir", "-m", "700", str(token.approvals)]),
            )
        check_private_folder(token.approvals)
        _record_approval(token.approvals / label, digest)
    if not was_kept:
        token.add_record(label, digest.encode("ascii"))
        is_kept()


def _check_record(where: object, approved: str, digest: str) -> None:
    if approved != digest:
        refuse("CHANGE-09", f"{where} records that this key already approved another reconfiguration, {approved[:16]}…")

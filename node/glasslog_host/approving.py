"""An institute's approval of a change, made where its governance key lies: no node and no network is needed (Y7).

A governance key approves one change of an epoch, ever. So the hash of what it approved lies beside it, durably, before
it signs, in a file named after the network's genesis and the epoch::

    governance.key    approved-5b0e2c11-epoch-1

In a token it is a data object of that label, with the first digits of the public key behind it.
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

from glasslog.agreement.change_file import ChangeFile
from glasslog.change.forms import Approval, Stopped, approval_bytes
from glasslog_host.candidates import find_key, read_owner, signing_key
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import HAS_MODES, cannot_write, hold_lock, write_private
from glasslog_host.governance import Governance
from glasslog_host.keys import Purpose, SecretKey, check_private_folder, read_private_file

if TYPE_CHECKING:
    from glasslog_host.pkcs11_keys import Token, TokenKey

_KEY = "name the folder where your governance key lies, or its token, with --governance"
_IN_FORCE = "approve with the key of this epoch, not with one that the change brings"
_OF_EPOCH = re.compile(r"epoch-\d+", re.ASCII)


def find_governance_key(file: ChangeFile, place: Governance) -> SecretKey | TokenKey:
    """Return the key in a folder or token by which an institute decides about this change.

    Raises:
        OperatingError: FILE-01, KEY-nn or PKCS11-nn it cannot be read; CHANGE-06, it has no say.
    """
    known = {member.name: member.governance_key for member in file.present.validators}
    key: SecretKey | TokenKey | None
    if isinstance(place, Path):
        owner = read_owner(place, Purpose.GOVERNANCE, _KEY)
        key = find_key(place, Purpose.GOVERNANCE, owner, known.get(owner))
        fact, step = f"the key in {place} is not that", _KEY
    else:
        key = place.find_key({public: name for name, public in known.items()})
        fact, step = f"no key that the URI names in {place} is that", place.suggest_all_keys() or _KEY
    if key is None:
        refuse("CHANGE-06", f"{fact} of a validator in epoch {file.present.epoch}", f"{_IN_FORCE}; {step}")
    return key


def approve_change(file: ChangeFile, place: Governance, stopped: Stopped) -> ChangeFile:
    """Return the file with this institute's approval, and no other.

    Raises:
        ProtocolError: as ``ChangeFile.decided``.
        OperatingError: CHANGE-09, the key approved another change of this epoch; PKCS11-08, its token keeps no record;
            or as ``find_governance_key``.
    """
    change, key = file.decided(), find_governance_key(file, place)
    record, digest = f"approved-{change.genesis_hash.hex()[:8]}-epoch-{change.ends}", change.digest.hex()
    if isinstance(place, Path):
        _keep(_find_home(place) / record, digest)
    else:
        _keep_in_token(place, f"{record}-{signing_key(key).public.hex()[:8]}", digest)
    signature = signing_key(key).sign(approval_bytes(change, stopped))
    return replace(file, approvals=(Approval(key.owner, stopped, signature),))


def _find_home(folder: Path) -> Path:
    """Return where all of an institute's governance keys lie, those of later epochs in folders of their own.

    One key must not find two places that say what it approved.
    """
    home = folder.resolve()
    return home.parent if _OF_EPOCH.fullmatch(home.name) else home


def _keep(path: Path, digest: str) -> None:
    """Make durable what is approved; whoever does it first wins."""
    try:
        write_private(path, f"{digest}\n".encode("ascii"))
    except OperatingError as error:
        if error.code != "FILE-10":
            raise
    _check_record(path, read_private_file(path).strip(), digest)


@contextmanager
def _take_turn() -> Generator[None]:
    path = Path(gettempdir(), f"glasslog-approving-{os.getuid() if HAS_MODES else 'here'}.lock")
    with ExitStack() as held:
        try:
            held.enter_context(hold_lock(path, wait=True))
        except OSError as error:
            raise cannot_write(path, error, "name a folder that you can write to: export TMPDIR=FOLDER") from error
        yield


@_take_turn()
def _keep_in_token(token: Token, label: str, digest: str) -> None:
    """Make durable what is approved: in the token, and in the folder that its URI names.

    A token takes two records of one label, and SoftHSM2 may not show one process what another wrote in the same moment.
    So a user's commands take turns. For a token that several machines share, each also looks again after it wrote, and
    no record is ever taken back.
    """

    def is_kept() -> bool:
        records = token.read_records(label)
        for record in records:
            _check_record(token, record.decode("ascii", "replace"), digest)
        return bool(records)

    was_kept = is_kept()
    if token.approvals is not None:
        if not token.approvals.exists():  # an empty one in its place would forget what was approved
            step = "name the folder that has this key's approvals; if it never had one, make it: "
            refuse(
                "PKCS11-08",
                f"there is no folder {token.approvals}",
                step + join(["mkdir", "-m", "700", str(token.approvals)]),
            )
        check_private_folder(token.approvals)
        _keep(token.approvals / label, digest)
    if not was_kept:
        token.add_record(label, digest.encode("ascii"))
        is_kept()


def _check_record(where: object, approved: str, digest: str) -> None:
    if approved != digest:
        refuse("CHANGE-09", f"{where} says that this key approved another change, {approved[:16]}…")

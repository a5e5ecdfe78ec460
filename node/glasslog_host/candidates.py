"""A member's own candidate, and where the keys lie that it asks with (specs/epochs.md, Y2).

    keys/vote.key            as the node was set up
    keys/epoch-2/vote.key    takes its place when epoch 2 begins, if the change names it

Nobody moves a key file: a node signs with the one whose public key its members know.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.agreement.change_file import ChangeFile
from glasslog.change.forms import Candidate, candidate_bytes
from glasslog.entry import Member, Role
from glasslog.identity import Ed25519Key, MlDsa44Key
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog.membership import Membership
from glasslog_host.errors import refuse
from glasslog_host.governance import Governance
from glasslog_host.keys import Purpose, SecretKey, create_key, decode_key, key_path, read_key, read_private_file

if TYPE_CHECKING:
    from glasslog_host.pkcs11_keys import TokenKey

MEMBER_KEYS = (
    Purpose.NETWORK, Purpose.VOTE, Purpose.LOG, Purpose.COSIGN_ED25519, Purpose.COSIGN_MLDSA44, Purpose.AUTHOR,
    Purpose.GOVERNANCE,
)  # fmt: skip
"""What a member's keys are for, in the order of its leaf."""
KEYS_OF_ROLE: Mapping[Role, Sequence[Purpose]] = {
    Role.VALIDATOR: MEMBER_KEYS,
    Role.AUTHOR: (Purpose.NETWORK, Purpose.AUTHOR),
    Role.OBSERVER: (Purpose.NETWORK,),
}

_ON_NODE = tuple(purpose for purpose in MEMBER_KEYS if purpose is not Purpose.GOVERNANCE)
_NO_KEYS = (None,) * len(MEMBER_KEYS)
_USUAL_QUOTA = BLOCK_ENTRIES_MAX, BLOCK_BYTES_MAX


def signing_key(key: SecretKey | TokenKey) -> Ed25519Key | MlDsa44Key | TokenKey:
    """Return what signs with a key of a member."""
    if not isinstance(key, SecretKey):
        return key
    return (MlDsa44Key if key.purpose is Purpose.COSIGN_MLDSA44 else Ed25519Key)(key.seed)


def list_folders(keys: Path) -> Iterator[Path]:
    """Yield the folders in which a member's keys may lie, that of the latest epoch first."""
    epochs = {path: path.name.removeprefix("epoch-") for path in keys.glob("epoch-*") if path.is_dir()}
    numbered = {path: int(number) for path, number in epochs.items() if number.isascii() and number.isdigit()}
    yield from sorted(numbered, key=numbered.__getitem__, reverse=True)
    yield keys


def find_key(keys: Path, purpose: Purpose, owner: str, public: bytes | None) -> SecretKey | None:
    """Return the key whose public half is *public*; None where the files are others.

    Raises:
        OperatingError: as ``read_key``; FILE-01 where there is no key for this purpose at all.
    """
    found = [folder for folder in list_folders(keys) if key_path(folder, purpose).exists()]
    read = (read_key(folder, purpose, owner) for folder in found or [keys])  # of none, the reading says that
    return next((key for key in read if signing_key(key).public == public), None)


def read_owner(keys: Path, purpose: Purpose, next_step: str | None = None) -> str:
    """Return whose the latest key for a purpose is; errors as of ``read_key``."""
    found = (key_path(folder, purpose) for folder in list_folders(keys))
    path = next((path for path in found if path.exists()), key_path(keys, purpose))
    return decode_key(read_private_file(path, next_step), path).owner


def find_new_folder(keys: Path, owner: str, present: Membership) -> Path:
    """Return where the keys lie that somebody asks with: a newcomer's in *keys*, a member's in the next epoch's."""
    return keys if present.member(owner) is None else keys / f"epoch-{present.epoch + 1}"


def _take_key(place: Governance, purpose: Purpose, owner: str, present: Membership) -> SecretKey | TokenKey:
    """Return the key to ask with, made where there is none."""
    if not isinstance(place, Path):
        before = present.member(owner)
        return place.take_key(owner, unlike=None if before is None else before.governance_key)
    folder = find_new_folder(place, owner, present)
    return (read_key if key_path(folder, purpose).exists() else create_key)(folder, purpose, owner)


@dataclass(frozen=True, slots=True)
class Wish:
    """What a member asks to be from the next epoch on. None: as it is, or as is usual."""

    role: Role | None = None
    jurisdiction: str | None = None
    quota: tuple[int, int] | None = None
    new_keys: Collection[Purpose] | None = None


def ask_for(name: str, wish: Wish, present: Membership, places: Mapping[Purpose, Governance]) -> Candidate:
    """Return a member's candidate, signed by each key that is new to it.

    A newcomer's keys are taken from their folders, or made there. A member's new ones lie in these folders' own folder
    for the next epoch. Where it wishes for nothing by name, all but its governance key are new. That one may have a
    token for its place.

    Raises:
        OperatingError: CHANGE-12 a newcomer names no jurisdiction; KEY-nn or FILE-nn, a key cannot be read or made;
            PKCS11-nn.
    """
    before = present.member(name)
    jurisdiction = wish.jurisdiction or (before.jurisdiction if before else None)
    if jurisdiction is None:
        refuse("CHANGE-12", f"{name} is no member yet, so nothing says in which country it is")
    role = (before.role if before else Role.VALIDATOR) if wish.role is None else wish.role
    renewed = _ON_NODE if wish == Wish() else wish.new_keys or ()
    held = dict[Purpose, bytes | None](zip(MEMBER_KEYS, _NO_KEYS if before is None else before.key_fields, strict=True))
    kept = {purpose: held[purpose] for purpose in KEYS_OF_ROLE[role]}
    is_new_role = before is None or before.role is not role
    new = [purpose for purpose, key in kept.items() if purpose in renewed or (key is None and is_new_role)]
    if Purpose.GOVERNANCE not in new and not isinstance(places[Purpose.GOVERNANCE], Path):
        step = "add --new-key governance, or leave" if Purpose.GOVERNANCE in kept else "only validators have one: leave"
        refuse("PKCS11-10", f"a token is named, and {name} gets no new governance key", f"{step} --governance out")
    signers = {purpose: signing_key(_take_key(places[purpose], purpose, name, present)) for purpose in new}
    public = [signers[purpose].public if purpose in signers else kept.get(purpose) for purpose in MEMBER_KEYS]
    quota = wish.quota or ((before.quota_entries, before.quota_bytes) if before else _USUAL_QUOTA)
    network, vote, log, ed25519, mldsa44, author, governance = public
    member = Member(name, role, jurisdiction, network, vote, log, ed25519, mldsa44, author, governance, *quota)
    message = candidate_bytes(present.genesis_hash, present.epoch, member)
    return Candidate(member, tuple([signer.sign(message) for signer in signers.values()]))


def alter_quota(file: ChangeFile, name: str, quota: tuple[int, int]) -> Candidate:
    """Return a candidate that gives a member another quota and leaves all else: no key has to sign it.

    Raises:
        OperatingError: CHANGE-03, there is no such member; CHANGE-02, it signed for another quota.
    """
    asked = next((each for each in file.candidates if each.member.name == name), None)
    member = file.present.member(name) if asked is None else asked.member
    if member is None:
        refuse("CHANGE-03", f"{name} is to get a quota and is no member", "name a member; `show FILE` lists them")
    if asked is not None and asked.proofs:
        step = f"ask it to make its file again, with --quota {name}={quota[0]},{quota[1]}"
        refuse("CHANGE-02", f"{name} signed for what it asks for, and so for its quota", step)
    return Candidate(replace(member, quota_entries=quota[0], quota_bytes=quota[1]), ())

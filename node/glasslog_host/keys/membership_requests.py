"""Create a member's signed request to join or change in the next epoch, and locate its keys (epochs.md, Y2).

    keys/vote.key            the key from the node's set-up
    keys/epoch-2/vote.key    replaces it in epoch 2, if the reconfiguration includes it

Key files are never moved: a node signs with the key whose public half is in the membership.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.ledger.entry import Member, Role
from glasslog.ledger.membership import Membership
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog.reconfiguration.messages import Candidate, candidate_bytes
from glasslog.reconfiguration_file import ChangeFile
from glasslog_host.errors import refuse
from glasslog_host.keys.checkpoint_keys import NewTokenKeys
from glasslog_host.keys.governance_key import Governance
from glasslog_host.keys.key_files import (
    Purpose,
    SecretKey,
    create_key,
    decode_key,
    key_path,
    read_key,
    read_private_file,
)

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import TokenKey

MEMBER_KEYS = (
    Purpose.NETWORK,
    Purpose.VOTE,
    Purpose.LOG,
    Purpose.COSIGN_ED25519,
    Purpose.COSIGN_MLDSA44,
    Purpose.AUTHOR,
    Purpose.GOVERNANCE,
)
"""The purposes of a member's keys, in the order of its membership leaf."""
KEYS_OF_ROLE: Mapping[Role, Sequence[Purpose]] = {
    Role.VALIDATOR: MEMBER_KEYS,
    Role.AUTHOR: (Purpose.NETWORK, Purpose.AUTHOR),
    Role.OBSERVER: (Purpose.NETWORK,),
}

_ON_NODE = tuple(purpose for purpose in MEMBER_KEYS if purpose is not Purpose.GOVERNANCE)
_NO_KEYS = (None,) * len(MEMBER_KEYS)
_USUAL_QUOTA = BLOCK_ENTRIES_MAX, BLOCK_BYTES_MAX


def signing_key(key: SecretKey | TokenKey) -> Ed25519Key | MlDsa44Key | TokenKey:
    """Return a signer for a member's key."""
    if not isinstance(key, SecretKey):
        return key
    return (MlDsa44Key if key.purpose is Purpose.COSIGN_MLDSA44 else Ed25519Key)(key.seed)


def list_folders(keys: Path) -> Iterator[Path]:
    """Yield the folders that may contain a member's keys, the latest epoch first."""
    epochs = {path: path.name.removeprefix("epoch-") for path in keys.glob("epoch-*") if path.is_dir()}
    numbered = {path: int(number) for path, number in epochs.items() if number.isascii() and number.isdigit()}
    yield from sorted(numbered, key=numbered.__getitem__, reverse=True)
    yield keys


def find_key(keys: Path, purpose: Purpose, owner: str, public: bytes | None) -> SecretKey | None:
    """Return the key whose public half is ``public``, or None if no key file matches.

    Raises:
        OperatingError: as ``read_key``; FILE-01 if there is no key for this purpose.
    """
    found = [folder for folder in list_folders(keys) if key_path(folder, purpose).exists()]
    read = (read_key(folder, purpose, owner) for folder in found or [keys])  # if none exists, read_key reports it
    return next((key for key in read if signing_key(key).public == public), None)


def find_optional_key(keys: Path, purpose: Purpose, owner: str, public: bytes | None) -> SecretKey | None:
    """Return a key as ``find_key`` does, but None if this purpose has no file at all, as for a key in a token."""
    if not any(key_path(folder, purpose).exists() for folder in list_folders(keys)):
        return None
    return find_key(keys, purpose, owner, public)


def list_public_keys(member: Member) -> dict[Purpose, bytes | None]:
    """Return a member's public keys by their purpose."""
    return dict(zip(MEMBER_KEYS, member.key_fields, strict=True))


def read_owner(keys: Path, purpose: Purpose, next_step: str | None = None) -> str:
    """Return the owner named in the latest key file for a purpose. Raises as ``read_key``."""
    found = (key_path(folder, purpose) for folder in list_folders(keys))
    path = next((path for path in found if path.exists()), key_path(keys, purpose))
    return decode_key(read_private_file(path, next_step), path).owner


def find_new_folder(keys: Path, owner: str, present: Membership) -> Path:
    """Return the folder for new keys: ``keys`` for a newcomer, the next epoch's subfolder for a member."""
    return keys if present.member(owner) is None else keys / f"epoch-{present.epoch + 1}"


def _take_key(place: Governance, purpose: Purpose, owner: str, present: Membership) -> SecretKey | TokenKey:
    """Return the new key for a request, creating it if necessary."""
    if not isinstance(place, Path):
        before = present.member(owner)
        return place.take_key(owner, unlike=None if before is None else before.governance_key)
    folder = find_new_folder(place, owner, present)
    return (read_key if key_path(folder, purpose).exists() else create_key)(folder, purpose, owner)


@dataclass(frozen=True, slots=True)
class MemberRequest:
    """The changes that a member requests for the next epoch. None keeps the current value or the default."""

    role: Role | None = None
    jurisdiction: str | None = None
    quota: tuple[int, int] | None = None
    new_keys: Collection[Purpose] | None = None
    waives: bool = False  # only a newcomer chooses this: a member keeps its epoch's waiver (L17)


def create_candidate(
    name: str,
    request: MemberRequest,
    present: Membership,
    places: Mapping[Purpose, Governance],
    token: NewTokenKeys | None = None,
) -> Candidate:
    """Return a member's proposed membership entry for the next epoch, signed by each of its new keys.

    New keys are read from ``places`` or created there; an existing member's go in the next epoch's subfolder. An empty
    request rotates every key except the governance key. New checkpoint keys go into ``token``, if it can hold them.

    Raises:
        OperatingError: CHANGE-12 a newcomer has no jurisdiction; KEY-nn or FILE-nn, a key cannot be read or created;
            PKCS11-nn.
    """
    before = present.member(name)
    jurisdiction = request.jurisdiction or (before.jurisdiction if before else None)
    if jurisdiction is None:
        refuse("CHANGE-12", f"{name} is not a member yet, so its jurisdiction is unknown")
    role = (before.role if before else Role.VALIDATOR) if request.role is None else request.role
    renewed = _ON_NODE if replace(request, waives=False) == MemberRequest() else request.new_keys or ()
    current_keys = dict[Purpose, bytes | None](
        zip(MEMBER_KEYS, _NO_KEYS if before is None else before.key_fields, strict=True)
    )
    kept = {purpose: current_keys[purpose] for purpose in KEYS_OF_ROLE[role]}
    is_new_role = before is None or before.role is not role
    new = [purpose for purpose, key in kept.items() if purpose in renewed or (key is None and is_new_role)]
    if Purpose.GOVERNANCE not in new and not isinstance(places[Purpose.GOVERNANCE], Path):
        step = "add --new-key governance, or leave" if Purpose.GOVERNANCE in kept else "only validators have one: leave"
        refuse(
            "PKCS11-10", f"a PKCS#11 token was given, but {name} gets no new governance key", f"{step} --governance out"
        )
    in_token = {} if token is None else {purpose: token.take(purpose, name) for purpose in new}
    signers = {
        purpose: in_token.get(purpose) or signing_key(_take_key(places[purpose], purpose, name, present))
        for purpose in new
    }
    public = [signers[purpose].public if purpose in signers else kept.get(purpose) for purpose in MEMBER_KEYS]
    quota = request.quota or ((before.quota_entries, before.quota_bytes) if before else _USUAL_QUOTA)
    network, vote, log, ed25519, mldsa44, author, governance = public
    waives = request.waives if before is None else before.waives
    member = Member(name, role, jurisdiction, network, vote, log, ed25519, mldsa44, author, governance, *quota, waives)
    message = candidate_bytes(present.genesis_hash, present.epoch, member)
    return Candidate(member, tuple([signer.sign(message) for signer in signers.values()]))


def alter_quota(file: ChangeFile, name: str, quota: tuple[int, int]) -> Candidate:
    """Return a proposed membership entry that changes only a member's quota, which needs no signature.

    Raises:
        OperatingError: CHANGE-03, there is no such member; CHANGE-02, the member signed a different quota.
    """
    existing = next((candidate for candidate in file.candidates if candidate.member.name == name), None)
    member = file.present.member(name) if existing is None else existing.member
    if member is None:
        refuse(
            "CHANGE-03",
            f"cannot set a quota for {name}, which is not a member",
            "name a member; `glasslog network change show FILE` lists them",
        )
    if existing is not None and existing.proofs:
        step = f"ask the member to create its file again with --quota {name}={quota[0]},{quota[1]}"
        refuse("CHANGE-02", f"cannot change the quota: it is part of the request that {name} signed", step)
    return Candidate(replace(member, quota_entries=quota[0], quota_bytes=quota[1]), ())

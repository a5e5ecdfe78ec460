"""Build and attest the explorer page and trust policy file that a mirror serves (specs/protocol/mirror.md, P11)."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import NamedTuple

from glasslog.entry import Genesis
from glasslog.errors import ProtocolError
from glasslog.policy import make_policy
from glasslog.predicates.base import Subject
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, list_signing
from glasslog.signed_note import Note
from glasslog.statement import Statement, decode_statement
from glasslog_explorer.page import Copy, make_page
from glasslog_explorer.search_index import IndexState, attest_index

PAGE = "index.html"
POLICY = "policy"


class SiteFiles(NamedTuple):
    """The explorer page and trust policy file. They depend only on the release, the epoch and the mirror list."""

    page: bytes
    policy: bytes


def make_site_files(genesis: Genesis, epoch_info: EpochMembership, copies: Iterable[Copy]) -> SiteFiles:
    """Return the explorer page and the trust policy file for an epoch."""
    policy = format_policy(genesis, epoch_info)
    return SiteFiles(make_page(policy.decode(), epoch_info.members.genesis_hash, genesis.origin, copies), policy)


def format_policy(genesis: Genesis, epoch_info: EpochMembership) -> bytes:
    """Return an epoch's trust policy as derived from the log, without addresses or witnesses."""
    return make_policy(genesis.origin, genesis.network, epoch_info.members).format()


def attest_site(indexed: IndexState, page: bytes) -> Statement:
    """Return a validator's attestation of a search index and of the page that it serves (P16)."""
    return attest_index(indexed, Subject(PAGE, {"sha256": sha256(page).digest()}))


def attests_page(statement: bytes, digest: bytes) -> bool:
    """Return whether an index attestation also covers the page with this SHA-256."""
    match decode_statement(statement):
        case {"subject": [_, {"name": name, "digest": {"sha256": stated}}, *_]}:
            return (name, stated) == (PAGE, digest)
        case _:
            return False


def choose_epoch(genesis: Genesis, epoch_history: EpochHistory, size: int, note: bytes) -> EpochMembership:
    """Return the epoch whose trust policy verifies the published checkpoint ``note``.

    At an epoch boundary this is the new epoch only once its validators have signed, because a page with the new policy
    could not verify the previous epoch's last checkpoint.
    """
    *ending, newest = list_signing(epoch_history, size)
    if not ending:
        return newest
    try:
        make_policy(genesis.origin, genesis.network, newest.members).check(Note.parse(note))
    except ProtocolError:
        return ending[-1]
    return newest

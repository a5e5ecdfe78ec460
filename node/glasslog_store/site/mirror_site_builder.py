"""Build and attest the explorer page and trust policy file that a mirror serves (specs/protocol/mirror.md, P11)."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import NamedTuple

from glasslog.crypto.signed_note import Note
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis
from glasslog.predicates.base import Subject
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, list_signing
from glasslog.trust.policy import Policy, make_policy, select_validators
from glasslog_explorer.page import make_page
from glasslog_host.errors import refuse
from glasslog_host.files.page_settings import Copy, find_network
from glasslog_store.site.search_index import IndexState, attest_index

PAGE = "index.html"
POLICY = "policy"


class SiteFiles(NamedTuple):
    """The explorer page and trust policy file. They depend on the release, the epoch, the copies and any witnesses."""

    page: bytes
    policy: bytes


def make_site_files(
    genesis: Genesis, epoch_info: EpochMembership, copies: Iterable[Copy], witnessing: Policy | None = None
) -> SiteFiles:
    """Return the explorer page and the trust policy file for an epoch. The page requires ``witnessing``'s witnesses."""
    embedded = format_page_policy(genesis, epoch_info, witnessing)
    page = make_page(embedded, epoch_info.members.genesis_hash, genesis.origin, copies)
    return SiteFiles(page, format_policy(genesis, epoch_info))


def format_page_policy(genesis: Genesis, epoch_info: EpochMembership, witnessing: Policy | None) -> str:
    """Return the trust policy in a page: an epoch's validators, and the witnesses that ``witnessing`` requires.

    Raises:
        OperatingError: SITE-01 if a witness's name or URL is not ASCII.
    """
    policy = make_policy(genesis.origin, genesis.network, epoch_info.members)
    if witnessing is not None and witnessing.has_witnesses:
        own = select_validators(witnessing)
        witnesses = (*policy.witnesses, *(witness for witness in witnessing.witnesses if witness not in own.witnesses))
        groups = (*policy.groups, *witnessing.groups[len(own.groups) :])
        policy = replace(policy, witnesses=witnesses, groups=groups, quorum=witnessing.quorum)
    if not (text := policy.format()).isascii():
        refuse("SITE-01", "the trust policy has a witness whose name or URL is not ASCII", "rename that witness")
    return text.decode()


def read_page_policy(page: bytes | None) -> Policy | None:
    """Return the trust policy in an explorer page; None if there is no valid page or policy."""
    network = None if page is None else find_network(page)
    with suppress(ProtocolError):
        return None if network is None else Policy.parse(network.policy.encode())
    return None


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

"""Find authors who signed two different blocks with one number in two copies of a log (specs/protocol/log.md, L6; A14).

A fork of the log does not implicate its authors, whose blocks may merely be ordered differently. An author is named
only for two conflicting blocks, signed with a key that a quorum of the auditor's trust policy vouches for.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

from glasslog.audit.double_votes import read_vouched_epochs
from glasslog.audit.fork_proof import Culprit, SignedCheckpoint
from glasslog.audit.log_source import Source, estimate_epochs, runs_from
from glasslog.consensus.equivocation_evidence import of_headers
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.tiles import split_entries
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Header
from glasslog.ledger.entry import HEADER_START
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, epoch_at, epoch_by_number

AUTHOR_FORK = "author-fork"
_BLOCKS_MAX = 100_000  # read from each log after the fork point, since an untrusted copy can be arbitrarily long


@dataclass(frozen=True, slots=True)
class _SignedHeader:
    """A verified block header, its leaf index in one log, and the epoch in which it was finalized."""

    index: int
    leaf: bytes
    header: Header
    epoch_info: EpochMembership


def find_author_forks(
    ours: tuple[Source, SignedCheckpoint | None], theirs: tuple[Source, SignedCheckpoint | None], start: int
) -> list[Culprit]:
    """Return each author who signed two blocks with the same number, with the first such number.

    The logs diverge at leaf ``start``. Neither is trusted: only headers with a valid author signature count, or a
    tampered copy could frame an author or hide an offence. The blocks must be of the same epoch, because an author
    signs its unfinalized blocks again in the next epoch (specs/protocol/epochs.md, Y14).
    """
    epoch_history = _read_vouched(*ours)
    if not epoch_history or len(estimate_epochs(theirs[0]) or ()) > len(
        epoch_history
    ):  # otherwise little of the other log would be read
        epoch_history = max(epoch_history, _read_vouched(*theirs), key=len)
    if not epoch_history:
        return []
    blocks: dict[tuple[int, str, int], _SignedHeader] = {}
    for signed in islice(_headers(ours[0], start, epoch_history), _BLOCKS_MAX):
        blocks.setdefault((signed.epoch_info.epoch, signed.header.author, signed.header.seq), signed)
    found: dict[str, Culprit] = {}
    for signed in islice(_headers(theirs[0], start, epoch_history), _BLOCKS_MAX):
        author = signed.header.author
        first = blocks.get((signed.epoch_info.epoch, author, signed.header.seq))
        if first is not None and first.header != signed.header and author not in found:
            found[author] = _accuse(signed.epoch_info.members, (ours[0].label, first), (theirs[0].label, signed))
    return [found[name] for name in sorted(found)]


def _read_vouched(source: Source, signed: SignedCheckpoint | None) -> EpochHistory:
    """Return a log's epochs if a quorum of the trust policy signed a root over their membership leaves."""
    return () if signed is None or not signed.has_quorum else read_vouched_epochs(source, signed)


def _headers(source: Source, start: int, epoch_history: EpochHistory) -> Iterator[_SignedHeader]:
    """Yield the block headers from leaf ``start`` on whose author signatures verify in their epoch."""
    places = estimate_epochs(source) or epoch_history[:1]
    for run in runs_from(source, start):
        try:
            leaves = split_entries(run.bundle)
        except ProtocolError:
            return  # the rest is unreadable, which that copy's own audit reports
        for index, leaf in enumerate(leaves, run.first_index):
            epoch_info = (
                epoch_by_number(epoch_history, epoch_at(places, index).epoch) if leaf[:2] == HEADER_START else None
            )
            if epoch_info is not None:
                with suppress(ProtocolError):
                    yield _SignedHeader(index, leaf, epoch_info.members.read_header(leaf, verify_ed25519), epoch_info)


def _accuse(membership: Membership, ours: tuple[str, _SignedHeader], theirs: tuple[str, _SignedHeader]) -> Culprit:
    header = ours[1].header
    evidence = of_headers(membership.epoch, header.author, ours[1].leaf, theirs[1].leaf)
    member, key = membership.member(header.author), membership.author_key(header.author)
    assert member is not None, "the signature was verified"
    assert key is not None, "the signature was verified"
    place = f"block {header.seq}, leaves {ours[1].index} and {theirs[1].index}"
    return Culprit(
        header.author,
        member.jurisdiction,
        AUTHOR_FORK,
        place,
        key.hex(),
        _describe(*ours),
        _describe(*theirs),
        evidence.encode(),
    )


def _describe(log: str, signed: _SignedHeader) -> dict[str, object]:
    first = signed.index - signed.header.count
    return {"log": log, "first_leaf": first, "last_leaf": signed.index - 1, "header": signed.leaf.hex()}

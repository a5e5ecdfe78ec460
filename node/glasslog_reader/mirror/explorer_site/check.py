"""Check a mirror's explorer page, trust policy, search index and side files against its log (P13)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from itertools import pairwise
from typing import Literal, NamedTuple

from glasslog.crypto.signed_note import NOTE_BYTES_MAX
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.errors import ProtocolError
from glasslog.ledger.date_list import DATE_LIST_BYTES_MAX, DATES, DateList, note_path
from glasslog.ledger.entry import Genesis, StatementEntry, decode_leaf
from glasslog.ledger.stub import find_stubs
from glasslog.ledger.timestamps import read_clock_declaration
from glasslog.light.epoch_transitions import HANDOVER_BYTES_MAX, change_path, hand_over_path
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.search_index.attested_index_lists import HEAD_BYTES_MAX, HEAD_PATH, IndexAttestation, IndexHead
from glasslog.search_index.shards import SMALL
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy, make_policy, select_validators
from glasslog_explorer.page import identify_release
from glasslog_host.errors import refuse
from glasslog_host.files.page_settings import PAGE_BYTES_MAX, Copy, Network, find_network
from glasslog_host.text_files import plain_lines
from glasslog_reader.checkpoint_files import read_checkpoint
from glasslog_reader.log_view import LogView
from glasslog_reader.mirror.date_epoch_and_witness_files import (
    Epochs,
    check_change,
    check_hand_over,
    check_note,
)
from glasslog_reader.mirror.explorer_site.update import describe_index_attestations
from glasslog_reader.mirror.verified_copy import VerifiedCopy
from glasslog_reader.sources import open_source
from glasslog_reader.sources.static_tiles import TlogSource
from glasslog_reader.witnessing.witnessed_log import WITNESSED
from glasslog_store.site.mirror_site_builder import (
    PAGE,
    POLICY,
    attests_page,
    choose_epoch,
    format_page_policy,
    read_page_policy,
)
from glasslog_store.site.search_index import IndexCheck, Progress, check_index

Verdict = Literal["sound", "broken", "incomplete", "unconfirmed"]
# The worst first.
_VERDICTS: dict[str, Verdict] = {
    "SITE-03": "broken",
    "SITE-05": "broken",
    "SITE-04": "incomplete",
    "SITE-06": "unconfirmed",
}
_MISMATCH = "does not match the log's leaves"


class Fault(NamedTuple):
    """A problem with a site's file, or with a validator's attestation of its search index."""

    code: str
    fact: str


class VoteFinder:
    """A leaf reader that also records voting-rule entries, so that two checks share one read of each bundle."""

    def __init__(self, copy: VerifiedCopy) -> None:
        self._copy = copy
        self._seen: set[int] = set()
        self._authors: dict[int, str] = {}
        self.stubs: set[int] = set()

    def leaves(self, bundle: int) -> list[bytes]:
        """Return the verified leaves of an entry bundle."""
        leaves = self._copy.leaves(bundle)
        if bundle not in self._seen:
            self._seen.add(bundle)
            self.stubs.update(find_stubs(leaves, bundle * TILE_WIDTH))
            for index, leaf in enumerate(leaves, bundle * TILE_WIDTH):
                if (declaration := read_clock_declaration(leaf)) is not None:
                    self._authors[index] = declaration.author
        return leaves

    def finish(self) -> dict[int, str]:
        """Read the remaining entry bundles, and return the author of each voting-rule entry, by log index."""
        for bundle in range(-(-self._copy.size // TILE_WIDTH)):
            if bundle not in self._seen:
                self.leaves(bundle)
        return self._authors


def check_dates(
    copy: VerifiedCopy, epochs: Epochs, data: bytes | None, votes: dict[int, str], stubs: set[int]
) -> Iterator[Fault]:
    """Compare the date list with the leaves, and verify each day's checkpoint. ``data`` is the list as served."""
    listed = None if data is None else DateList.decode(data)
    if listed is None or listed.encode() != data:
        yield Fault("SITE-04", f"{DATES} is {'missing' if data is None else 'damaged'}")
        return
    if listed.size > copy.size or (listed.size < copy.size and "://" not in copy.label):  # a node publishes meanwhile
        yield Fault("SITE-04", f"{DATES} is for log size {listed.size}, not the checkpoint's {copy.size}")
        return
    validators = {member.name for epoch_info in epochs.epoch_history for member in epoch_info.members.validators}
    possible = {index for index in votes if index < listed.size}
    required = {index for index in possible if votes[index] in validators}  # a node lists only these
    if not required <= set(listed.votes) <= possible | stubs or len(set(listed.votes)) < len(listed.votes):
        yield Fault("SITE-03", f"{DATES} does not list the log's entries about voting rules")
    present = epochs.policy_of(epochs.epoch_history[-1])
    for day, size in listed.notes.items():
        if size <= copy.size:
            policy, path = epochs.choose_policy(size, present), note_path(day)
            check = partial(check_note, path, size, copy.stated.origin, copy.trusted, policy, strict=True)
            yield from _check_file(copy, path, NOTE_BYTES_MAX, check, is_required=True)
        else:
            yield Fault("SITE-04", f"{DATES} has size {size} for {day}, beyond the checkpoint's {copy.size}")


def check_epochs(copy: VerifiedCopy, epochs: Epochs) -> Iterator[Fault]:
    """Verify the approved reconfiguration and transition proof of each past epoch, if they are served (P10)."""
    for before, after in pairwise(epochs.epoch_history):
        check = partial(check_change, before, after)
        yield from _check_file(copy, change_path(before.epoch), MESSAGE_BYTES_MAX, check)
        check = partial(check_hand_over, copy.trusted, epochs, before, after)
        yield from _check_file(copy, hand_over_path(before.epoch), HANDOVER_BYTES_MAX, check)


def check_witnessed(copy: VerifiedCopy) -> Iterator[Fault]:
    """Check that the witnessed checkpoint, if any, is of this log. Checking its witnesses is left to an audit."""

    def check(data: bytes) -> None:
        size = read_checkpoint(data, WITNESSED)[1].size
        if size <= copy.size:
            check_note(WITNESSED, size, copy.stated.origin, copy.trusted, None, data)

    return _check_file(copy, WITNESSED, NOTE_BYTES_MAX, check)


def _check_file(
    copy: VerifiedCopy, path: str, size_max: int, check: Callable[[bytes], None], *, is_required: bool = False
) -> Iterator[Fault]:
    data = copy.read(path, size_max=size_max)
    if data is None:
        if is_required:
            yield Fault("SITE-04", f"{path} is missing")
        return
    try:
        check(data)
    except ProtocolError as error:
        yield Fault("SITE-03", error.fact if path in error.fact else f"{path} does not verify: {error.fact}")


@dataclass(frozen=True, slots=True)
class CheckedSite:
    """The result of a site check, with ``faults`` sorted worst first.

    ``page`` is the served page's SHA-256, and ``page_release`` the version of glasslog that builds it, if one does.
    """

    origin: str
    size: int
    is_confirmed: bool
    page: bytes | None
    page_stated_by: tuple[str, ...]
    page_release: str | None
    copies: tuple[Copy, ...]
    index: IndexCheck
    faults: tuple[Fault, ...]

    @property
    def verdict(self) -> Verdict:
        """The site check's verdict, which its worst fault determines."""
        return _VERDICTS[self.faults[0].code] if self.faults else "sound"

    def to_value(self) -> dict[str, object]:
        """Return the site check's result as a JSON object."""
        return {
            "verdict": self.verdict,
            "origin": self.origin,
            "size": self.size,
            "origin_confirmed": self.is_confirmed,
            "page_sha256": None if self.page is None else self.page.hex(),
            "page_stated_by": self.page_stated_by,
            "page_made_again": self.page_release is not None,
            "page_release": self.page_release,
            "copies": [copy._asdict() for copy in self.copies],
            "indexed": self.index.size,
            "stated": describe_index_attestations(self.index.true_statements),
            "stated_falsely": describe_index_attestations(self.index.false_statements),
            "faults": [fault._asdict() for fault in self.faults],
        }


def check_site(
    target: str, policy: Policy | None, copies: tuple[Copy, ...] | None, progress: Progress | None = None
) -> CheckedSite:
    """Check the site in a folder or at a URL. Without ``copies``, the list of log copies in its page is accepted.

    Raises:
        UnconfirmedError: POLICY-nn, the checkpoint lacks a quorum of the trust policy or of the log's own validators.
        ProtocolError: MIRROR-01, a file of the log itself is missing or wrong.
        OperatingError: the site cannot be read; SITE-04, the target is a node's store; as ``LogView.witnessed``.
    """
    with open_source(target, policy=policy) as source:
        if not isinstance(source, TlogSource):
            refuse(
                "SITE-04",
                f"{target} is a node's store, which has no explorer page",
                "name a mirror's folder or a node's address",
            )
        head = source.read(HEAD_PATH, size_max=HEAD_BYTES_MAX)
        dates = source.read(DATES, size_max=DATE_LIST_BYTES_MAX)
    # Open it again, so that the checkpoint is not older than these files.
    with open_source(target, policy=policy) as source, LogView(target, policy, source=source) as log:
        assert isinstance(source, TlogSource), "it was a moment ago"
        copy = VerifiedCopy(source)
        if (followed := log.follow(source)) is not None:
            followed.check(copy.parsed)
            _ = log.witnessed  # raises unless the policy's witnesses confirm this log
        return _check(copy, head, dates, copies, progress, is_confirmed=policy is not None)


def _check(
    copy: VerifiedCopy,
    head: bytes | None,
    dates: bytes | None,
    copies: tuple[Copy, ...] | None,
    progress: Progress | None,
    *,
    is_confirmed: bool,
) -> CheckedSite:
    genesis, epoch_history = copy.read_epochs()
    epoch_info = choose_epoch(genesis, epoch_history, copy.size, copy.note)
    make_policy(genesis.origin, genesis.network, epoch_info.members).check(copy.parsed)
    page, policy = copy.read(PAGE, size_max=PAGE_BYTES_MAX), copy.read(POLICY, size_max=POLICY_BYTES_MAX)
    network = None if page is None else find_network(page)
    if copies is None:
        copies = () if network is None else network.copies

    def read(path: str, most: int) -> bytes | None:
        return head if path == HEAD_PATH else copy.read(path, size_max=most)

    votes, epochs = VoteFinder(copy), Epochs(genesis, epoch_history)
    index = check_index(read, copy.size, votes.leaves, progress)
    declarations = votes.finish()
    faults = list[Fault]()
    if votes.stubs and (index.uncorrected_statements or index.differing):
        # The search terms in a stub are not signed, so a different index accuses nobody.
        fact = f"the search index cannot be checked, because entry {min(votes.stubs)} is withheld"
        faults.append(Fault("SITE-06", fact))
        index = replace(index, false_statements=(), differing=())
    digest = None if page is None or network is None else sha256(page).digest()
    stated_by = () if digest is None else _list_vouching(copy, index.true_statements, digest, epoch_info)
    expected_policy = format_page_policy(genesis, epoch_info, read_page_policy(page))
    expected = Network(expected_policy, epoch_info.members.genesis_hash, genesis.origin, copies)
    release = None if page is None else identify_release(page, expected)
    faults += [
        *_check_index(index, head, copy.size),
        *_check_policy(POLICY, policy, genesis, epoch_history, epoch_info),
    ]
    faults += [
        *check_dates(copy, epochs, dates, declarations, votes.stubs),
        *check_epochs(copy, epochs),
        *check_witnessed(copy),
    ]
    if network is None:
        faults.append(Fault("SITE-04", f"{PAGE} is {'missing' if page is None else 'damaged, or not the explorer'}"))
    elif (network.origin, network.genesis) != (genesis.origin, epoch_info.members.genesis_hash):
        faults.append(Fault("SITE-03", f"{PAGE} is the explorer of another log"))
    elif wrong := [
        *_check_policy(f"the policy in {PAGE}", network.policy.encode(), genesis, epoch_history, epoch_info)
    ]:
        faults += wrong
    elif network.copies != copies:
        faults.append(Fault("SITE-06", f"{PAGE} lists different copies of the log than your list does"))
    elif release is None and len(stated_by) < epoch_info.members.quorum:
        fact = f"{PAGE} matches no known release's page: it is altered, or from a newer or unreleased version"
        faults.append(Fault("SITE-06", fact))
    faults.sort(key=lambda fault: list(_VERDICTS).index(fault.code))
    named = () if network is None else network.copies
    return CheckedSite(genesis.origin, copy.size, is_confirmed, digest, stated_by, release, named, index, tuple(faults))


def _list_vouching(
    copy: VerifiedCopy, statements: Sequence[IndexAttestation], page: bytes, epoch_info: EpochMembership
) -> tuple[str, ...]:
    """Return the validators whose latest search index attestation also attests this explorer page."""
    last = {attested.author: attested.index for attested in statements}
    names: list[str] = []
    for name in (member.name for member in epoch_info.members.validators if member.name in last):
        bundle, at = divmod(last[name], TILE_WIDTH)
        entry = decode_leaf(copy.leaves(bundle)[at])
        assert isinstance(entry, StatementEntry), "the entry is a search index attestation"
        if attests_page(entry.statement, page):
            names.append(name)
    return tuple(names)


def _check_index(index: IndexCheck, head: bytes | None, size: int) -> Iterator[Fault]:
    for attested in index.uncorrected_statements:
        yield Fault(
            "SITE-05",
            f"{attested.author} attested a wrong search index of size {attested.size}, in entry {attested.index}",
        )
    yield from (Fault("SITE-03", f"{path} {_MISMATCH}") for path in index.differing)
    if size >= SMALL or head is not None:
        yield from (Fault("SITE-04", f"{path} is missing") for path in index.missing)
    try:
        is_ahead = IndexHead.parse(head or b"").read > size
    except ProtocolError:
        return  # already reported among the files above
    if is_ahead:
        yield Fault(
            "SITE-04", f"{HEAD_PATH} covers more leaves than the checkpoint, so part of the index was not compared"
        )


def _check_policy(
    what: str, text: bytes | None, genesis: Genesis, epoch_history: EpochHistory, now: EpochMembership
) -> Iterator[Fault]:
    """Check a served trust policy's validators against the log. The host is free to add addresses and witnesses."""
    if text is None:
        yield Fault("SITE-04", f"{what} is missing")
        return
    try:
        named = select_validators(Policy.parse(plain_lines(text, POLICY_BYTES_MAX))).bft()
    except ProtocolError as error:
        yield Fault("SITE-04", f"{what} is not a network's trust policy: {error.fact}")
        return
    epochs = [
        epoch_info.epoch
        for epoch_info in epoch_history
        if make_policy(genesis.origin, genesis.network, epoch_info.members).bft() == named
    ]
    if not epochs:
        yield Fault("SITE-03", f"{what} does not match the validators and keys of any epoch of the log")
    elif now.epoch not in epochs:
        yield Fault("SITE-04", f"{what} is for epoch {epochs[-1]}, but the log is in epoch {now.epoch}")

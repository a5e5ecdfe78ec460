"""Check an explorer site by rebuilding its page, policy and search index from the log (specs/mirror.md, P13)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Literal

from glasslog.change.tenure import Tenure, Tenures
from glasslog.dating import DATE_LIST_BYTES_MAX, DATES
from glasslog.entry import Genesis, StatementEntry, decode_leaf
from glasslog.errors import ProtocolError
from glasslog.policy import POLICY_BYTES_MAX, Policy, make_policy, select_validators
from glasslog.searching.lists import HEAD_BYTES_MAX, HEAD_PATH, Head, Stated
from glasslog.searching.shards import SMALL
from glasslog.tiles import TILE_WIDTH
from glasslog_explorer.page import PAGE_BYTES_MAX, Copy, find_network
from glasslog_explorer.search_index import IndexCheck, Progress, check_index
from glasslog_explorer.site import PAGE, POLICY, attests_page, choose_epoch, make_site_files
from glasslog_host.errors import refuse
from glasslog_host.texts import plain_lines
from glasslog_reader.mirror.epochs import Epochs
from glasslog_reader.mirror.side_files import Fault, VoteFinder, check_dates, check_epochs, check_witnessed
from glasslog_reader.mirror.site import list_stated
from glasslog_reader.mirror.verified import VerifiedCopy
from glasslog_reader.sources import open_source
from glasslog_reader.sources.tlog import TlogSource

Verdict = Literal["sound", "broken", "incomplete", "unconfirmed"]
# The worst first.
_VERDICTS: dict[str, Verdict] = {
    "SITE-03": "broken", "SITE-05": "broken", "SITE-04": "incomplete", "SITE-06": "unconfirmed",
}  # fmt: skip
_MISMATCH = "does not match the log's leaves"


@dataclass(frozen=True, slots=True)
class CheckedSite:
    """The result of a site check, with ``faults`` sorted worst first. ``page`` is the served page's SHA-256."""

    origin: str
    size: int
    is_confirmed: bool
    page: bytes | None
    page_stated_by: tuple[str, ...]
    is_this_release: bool
    copies: tuple[Copy, ...]
    index: IndexCheck
    faults: tuple[Fault, ...]

    @property
    def verdict(self) -> Verdict:
        """The verdict that follows from the worst fault."""
        return _VERDICTS[self.faults[0].code] if self.faults else "sound"

    def to_value(self) -> dict[str, object]:
        """Return the JSON object."""
        return {
            "verdict": self.verdict, "origin": self.origin, "size": self.size, "origin_confirmed": self.is_confirmed,
            "page_sha256": None if self.page is None else self.page.hex(), "page_stated_by": self.page_stated_by,
            "page_made_again": self.is_this_release, "copies": [copy._asdict() for copy in self.copies],
            "indexed": self.index.size, "stated": list_stated(self.index.true_statements),
            "stated_falsely": list_stated(self.index.false_statements),
            "faults": [fault._asdict() for fault in self.faults],
        }  # fmt: skip


def check_site(
    target: str, policy: Policy | None, copies: tuple[Copy, ...] | None, progress: Progress | None = None
) -> CheckedSite:
    """Check the site in a folder or at a URL. Without ``copies``, the list of log copies in its page is accepted.

    Raises:
        UnconfirmedError: POLICY-nn, the checkpoint lacks a quorum of the trust policy or of the log's own validators.
        ProtocolError: MIRROR-01, a file of the log itself is missing or wrong.
        OperatingError: the site cannot be read; SITE-04, the target is a node's store.
    """
    with open_source(target) as source:
        if not isinstance(source, TlogSource):
            refuse(
                "SITE-04",
                f"{target} is a node's store, which has no explorer page",
                "name a mirror's folder or a node's address",
            )
        head = source.read(HEAD_PATH, size_max=HEAD_BYTES_MAX)
        dates = source.read(DATES, size_max=DATE_LIST_BYTES_MAX)
    with open_source(target) as source:  # reopen, so that the checkpoint is not older than these files
        assert isinstance(source, TlogSource), "it was a moment ago"
        copy = VerifiedCopy(source)
        if policy is not None:
            policy.check(copy.parsed)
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
    genesis, tenures = copy.read_epochs()
    tenure = choose_epoch(genesis, tenures, copy.size, copy.note)
    make_policy(genesis.origin, genesis.network, tenure.members).check(copy.parsed)
    page, policy = copy.read(PAGE, size_max=PAGE_BYTES_MAX), copy.read(POLICY, size_max=POLICY_BYTES_MAX)
    network = None if page is None else find_network(page)
    if copies is None:
        copies = () if network is None else network.copies

    def read(path: str, most: int) -> bytes | None:
        return head if path == HEAD_PATH else copy.read(path, size_max=most)

    votes, epochs = VoteFinder(copy), Epochs(genesis, tenures)
    index = check_index(read, copy.size, votes.leaves, progress)
    digest = None if page is None or network is None else sha256(page).digest()
    stated_by = () if digest is None else _list_vouching(copy, index.true_statements, digest, tenure)
    is_this_release = page == make_site_files(genesis, tenure, copies).page
    faults = [*_check_index(index, head, copy.size), *_check_policy(POLICY, policy, genesis, tenures, tenure)]
    faults += [*check_dates(copy, epochs, dates, votes.finish()), *check_epochs(copy, epochs), *check_witnessed(copy)]
    if network is None:
        faults.append(Fault("SITE-04", f"{PAGE} is {'missing' if page is None else 'damaged, or not the explorer'}"))
    elif (network.origin, network.genesis) != (genesis.origin, tenure.members.genesis_hash):
        faults.append(Fault("SITE-03", f"{PAGE} is the explorer of another log"))
    elif wrong := [*_check_policy(f"the policy in {PAGE}", network.policy.encode(), genesis, tenures, tenure)]:
        faults += wrong
    elif network.copies != copies:
        faults.append(Fault("SITE-06", f"{PAGE} lists different copies of the log than your list does"))
    elif not is_this_release and len(stated_by) < tenure.members.quorum:
        faults.append(
            Fault("SITE-06", f"{PAGE} differs from this release's page: it is altered or from another release")
        )
    faults.sort(key=lambda fault: list(_VERDICTS).index(fault.code))
    named = () if network is None else network.copies
    return CheckedSite(
        genesis.origin, copy.size, is_confirmed, digest, stated_by, is_this_release, named, index, tuple(faults)
    )


def _list_vouching(copy: VerifiedCopy, statements: Sequence[Stated], page: bytes, tenure: Tenure) -> tuple[str, ...]:
    """Return the validators whose latest search index attestation names this page."""
    last = {attested.author: attested.index for attested in statements}
    names: list[str] = []
    for name in (member.name for member in tenure.members.validators if member.name in last):
        bundle, at = divmod(last[name], TILE_WIDTH)
        entry = decode_leaf(copy.leaves(bundle)[at])
        assert isinstance(entry, StatementEntry), "the entry is a search index attestation"
        if attests_page(entry.statement, page):
            names.append(name)
    return tuple(names)


def _check_index(index: IndexCheck, head: bytes | None, size: int) -> Iterator[Fault]:
    for attested in index.false_statements:
        yield Fault(
            "SITE-05",
            f"{attested.author} attested a wrong search index of size {attested.size}, in entry {attested.index}",
        )
    yield from (Fault("SITE-03", f"{path} {_MISMATCH}") for path in index.differing)
    if size >= SMALL or head is not None:
        yield from (Fault("SITE-04", f"{path} is missing") for path in index.missing)
    try:
        is_ahead = Head.parse(head or b"").read > size
    except ProtocolError:
        return  # already reported among the files above
    if is_ahead:
        yield Fault(
            "SITE-04", f"{HEAD_PATH} covers more leaves than the checkpoint, so part of the index was not compared"
        )


def _check_policy(what: str, text: bytes | None, genesis: Genesis, tenures: Tenures, now: Tenure) -> Iterator[Fault]:
    """Check only the validators in a served trust policy, since its host may add addresses and witnesses."""
    if text is None:
        yield Fault("SITE-04", f"{what} is missing")
        return
    try:
        named = select_validators(Policy.parse(plain_lines(text, POLICY_BYTES_MAX))).bft()
    except ProtocolError as error:
        yield Fault("SITE-04", f"{what} is not a network's trust policy: {error.fact}")
        return
    epochs = [
        tenure.epoch
        for tenure in tenures
        if make_policy(genesis.origin, genesis.network, tenure.members).bft() == named
    ]
    if not epochs:
        yield Fault("SITE-03", f"{what} names validators or keys that the log never had together")
    elif now.epoch not in epochs:
        yield Fault("SITE-04", f"{what} is for epoch {epochs[-1]}, but the log is in epoch {now.epoch}")

"""Audit ranges of a log independently, in parallel workers or in an earlier run, and serialise the results.

The audit of a leaf depends on the state before it: height, tree and authors' tips. A worker assumes a start state from
the preceding leaf and the stored tiles, and records the tips that it assumed. ``engine`` adopts a range only if it has
reached exactly that state, and the authors' budgets cover the range. It scans every other range, including any with a
finding, itself. So the report is the same however many workers took part.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Protocol

from glasslog.audit.budget_use import BudgetUse
from glasslog.audit.clock_skew import ClockLead, ClockReader
from glasslog.audit.finality import FinalityCheck
from glasslog.audit.leaf_scan import AuditState, LeafScan, ScanAbortedError
from glasslog.audit.listener_groups import SplittableListener
from glasslog.audit.listeners import ClosedHeight, Listener
from glasslog.audit.log_source import LeafRun, Source, estimate_epochs, read_genesis_leaves, runs_from
from glasslog.audit.reconfigurations import HeightRecorder, RangeEvents
from glasslog.audit.report import Report
from glasslog.audit.stubs import read_leaf
from glasslog.audit.tile_check import Tree
from glasslog.crypto.merkle import HASH_BYTES, hash_leaves
from glasslog.crypto.tiles import TILE_WIDTH, Edge, join_entries, split_entries, tile_width
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError, ProtocolError
from glasslog.ledger.entry import ENDING_START, ChangeLeaf, HeightEnd, decode_leaf, encode_leaf
from glasslog.ledger.ledger import Tip
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.ledger.stub import read_stub
from glasslog.ledger.timestamps import ClockDeclaration
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, epoch_at
from glasslog.reconfiguration.epoch_reader import read_next_members
from glasslog.reconfiguration.messages import Change
from glasslog.withholding.withheld_entry import WithheldEntry

_read_genesis = lru_cache(1)(read_genesis)  # the same for every range of a log


@dataclass(frozen=True, slots=True)
class RangeTask:
    """The inputs that a worker needs, besides the log, to audit a range.

    ``founding`` are the genesis and membership leaves. ``marked`` is the checkpoint's size, at which the root is
    needed. ``listener`` is split for each range. ``epoch_history`` is estimated, and empty in the first epoch.
    """

    founding: tuple[bytes, ...]
    marked: int
    listener: SplittableListener | None
    epoch_history: EpochHistory = ()


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of auditing complete heights from an assumed start state, without any finding.

    ``assumed`` are the authors' tips assumed at the start, and ``tips`` those at the end. ``marked`` is the height
    that ends at the checkpoint's size, if it is in the range. ``epoch_history`` are the epochs that began in the range.
    ``heights`` are for a ``ProposalChain``; ``tip`` is its position after a range that starts at the genesis.
    ``budgets`` is what each author spent in the range. ``stubs`` and ``notices`` are those of a ``StubCollector``.
    """

    start: AuditState
    end: AuditState
    assumed: Mapping[str, Tip]
    tips: Mapping[str, Tip]
    blocks: int
    entries: int
    evidence: tuple[tuple[int, bytes], ...] = ()
    evidence_left: int = 0
    certificates: int = 0
    certified: tuple[int, int] = (0, 0)  # size and height of the last height with a finalize certificate
    marked: ClosedHeight | None = None
    clocks: ClockReader = field(default_factory=ClockReader)
    part: Listener | None = None
    epoch_history: EpochHistory = ()
    heights: RangeEvents = ()
    tip: tuple[int, bytes] | None = None
    budgets: Mapping[str, BudgetUse] = field(default_factory=dict[str, BudgetUse])
    stubs: tuple[WithheldEntry, ...] = ()
    notices: tuple[tuple[int, bytes], ...] = ()


def summarise_range(
    start: AuditState,
    end: AuditState,
    walk: LeafScan,
    report: Report,
    clocks: ClockReader,
    marked: ClosedHeight | None = None,
) -> RangeResult:
    """Return the result of a scan from ``start`` to ``end`` that had no findings."""
    return RangeResult(
        start,
        end,
        dict(walk.assumed),
        dict(walk.frontier),
        walk.blocks,
        walk.entries,
        tuple(walk.evidence),
        walk.evidence_left,
        report.certificates,
        (report.certified, report.certified_height),
        marked,
        clocks,
        epoch_history=walk.epoch_history[start.epoch :],
        budgets=dict(walk.budgets.uses),
        stubs=tuple(walk.stubs.entries.values()),
        notices=tuple(walk.stubs.notices),
    )


class RangeProvider(Protocol):
    """A supplier of pre-audited ranges, such as a pool of workers or a saved audit."""

    def audit_ranges(self, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        """Start the work, and yield in order each range's end size with its result, or None if it has none."""
        ...

    def keep(self, result: RangeResult) -> None:
        """Save the audited prefix of the log, which had no findings, for a later audit."""
        ...


@dataclass(slots=True)
class _HeightAtSize(Listener):
    """A listener that remembers the height that ends at a given size."""

    size: int
    closed: ClosedHeight | None = None

    def close_height(self, closed: ClosedHeight) -> None:
        if closed.size == self.size:
            self.closed = closed


def list_membership_hashes(epoch_history: EpochHistory) -> tuple[bytes, ...]:
    """Return the epochs' membership hashes. Searching for them finds height-end leaves without parsing every leaf."""
    return tuple([epoch_info.members.membership_hash for epoch_info in epoch_history])


def runs_until(source: Source, start: int, last: int, membership_hashes: Sequence[bytes]) -> Iterator[LeafRun]:
    """Yield the leaves from ``start`` to the end of the first height that ends at size ``last`` or above.

    ``membership_hashes`` are those of the log's epochs.
    """
    previous: LeafRun | None = None
    for run in runs_from(source, start):
        if previous is not None:
            cut = _cut(previous, last, membership_hashes) if run.first_index >= last else None
            yield cut or previous
            if cut is not None:
                return
        previous = run
    if previous is not None:
        yield _cut(previous, last, membership_hashes) or previous


def _cut(run: LeafRun, last: int, membership_hashes: Sequence[bytes]) -> LeafRun | None:
    """Cut a batch of leaves after its first height-end leaf at log size ``last`` or above; None if it has none."""
    if not any(value in run.bundle for value in membership_hashes):
        return None
    try:
        leaves = split_entries(run.bundle)
    except ProtocolError:
        return None  # the scan reports it
    for place, leaf in enumerate(leaves, 1):
        if leaf[:2] == ENDING_START and run.first_index + place >= last:
            return run if place == len(leaves) else LeafRun(run.first_index, join_entries(leaves[:place]))
    return None


def audit_range(source: Source, task: RangeTask, first: int, last: int) -> RangeResult | None:
    """Audit from the first height end at or after size ``first`` to the first at or after size ``last``.

    Return None on any problem, which the main audit then finds and reports.
    """
    try:
        genesis, founded = _read_genesis(task.founding)
        epoch_history = task.epoch_history or (EpochMembership(founded),)
        start = _assume_state(source, task, range(first, last), epoch_history)
        if start is None:
            return None
        report, at_checkpoint = Report(""), _HeightAtSize(task.marked)
        tree = Tree(source, report.findings, start.edge)
        walk = LeafScan(tree, report.findings)
        known = epoch_history[: start.epoch]
        walk.resume(start, genesis, known)
        archive = source.archive()
        finality = None if archive is None else FinalityCheck(archive, report)
        if finality is not None and start.final is not None:
            finality.resume(known, start.final)
            walk.subscribe(finality)
        clocks = ClockReader([validator.name for validator in known[-1].members.validators])
        heights = HeightRecorder() if start.edge.size < epoch_history[-1].begins else None
        part = None if task.listener is None else task.listener.part()
        walk.subscribe(at_checkpoint, clocks, *[listener for listener in (part, heights) if listener is not None])
        for run in runs_until(source, start.edge.size, last, list_membership_hashes(epoch_history)):
            walk.feed(run)
    except ProtocolError, ScanAbortedError:
        return None
    end = walk.current_state(None if finality is None else finality.final)
    if report.findings.count or walk.stubs.size_findings.count or end is None or end.edge.size < last:
        return None
    events = () if heights is None else heights.events
    return replace(summarise_range(start, end, walk, report, clocks, at_checkpoint.closed), part=part, heights=events)


def is_prefix_of(source: Source, result: RangeResult) -> bool:
    """Return whether a saved range is a usable prefix of this log, by its first leaves and its stored tiles.

    A range is unusable if it was audited with an archive and the source has none, or the reverse. It is also unusable
    if it predates the log's first reconfiguration, because it lacks the proposal digests, and if a stub
    of it is gone.
    """
    founding = read_genesis_leaves(source)
    try:
        _, membership = _read_genesis(founding)
    except ProtocolError, IndexError:
        return False
    end, epoch_history = result.end.edge, estimate_epochs(source)
    if result.tip is None and epoch_history and end.size < epoch_history[-1].begins:
        return False
    if any(read_leaf(source, entry.index) != entry.stub.encode() for entry in result.stubs):
        return False
    is_founded_alike = result.start == _state_at_genesis(source, founding, membership)
    return is_founded_alike and end.size <= source.size and _read_edge(source, end.size) == end


def _assume_state(source: Source, task: RangeTask, sizes: range, epoch_history: EpochHistory) -> AuditState | None:
    """Return the assumed audit state at the first height end in ``sizes``, from leaves, tiles and archive."""
    if sizes.start <= len(task.founding):
        return _state_at_genesis(source, task.founding, epoch_history[0].members)
    membership_hashes = list_membership_hashes(epoch_history)
    for run in source.runs(sizes.start - 1):
        if run.first_index >= sizes.stop:
            return None
        if not any(value in run.bundle for value in membership_hashes):
            continue
        for size, leaf in enumerate(split_entries(run.bundle), run.first_index + 1):
            if leaf[:2] == ENDING_START and size in sizes:
                return _state_at(source, leaf, size, epoch_at(epoch_history, size).epoch)
    return None


def _state_at_genesis(source: Source, founding: Sequence[bytes], membership: Membership) -> AuditState:
    edge, _ = Edge.empty().extend(hash_leaves(founding))
    return AuditState(0, None, edge, None if source.archive() is None else (0, membership.genesis_hash))


def _state_at(source: Source, leaf: bytes, size: int, epoch: int) -> AuditState | None:
    ending, edge, archive = decode_leaf(leaf), _read_edge(source, size), source.archive()
    assert isinstance(ending, HeightEnd), "a leaf with the height-end prefix decoded as another kind"
    stored = None if archive is None else archive.proposal(ending.height)
    view = ending.view if ending.epoch == epoch else 0  # views restart after a reconfiguration
    final = None if archive is None else (view, stored[0] if stored else b"")
    return None if edge is None else AuditState(ending.height, ending, edge, final, epoch)


def _read_edge(source: Source, size: int) -> Edge | None:
    """Return the right edge of the Merkle tree of ``size`` leaves from stored tiles; None if a tile is missing."""
    partials: list[bytes] = []
    for level in range((size.bit_length() + 7) // 8):
        index, width = size >> 8 * (level + 1), (size >> 8 * level) % TILE_WIDTH
        stored = source.tile(level, index, max(width, tile_width(source.size, level, index))) if width else b""
        if stored is None or len(stored) < width * HASH_BYTES:
            return None
        partials.append(stored[: width * HASH_BYTES])
    return Edge(size, tuple(partials))


# --- saving a range for a later audit; only the auditor that saved it may trust it ----------------

SAVED_BYTES_MAX = 1 << 28


def encode_range(result: RangeResult) -> bytes:
    """Encode the audit result of a log range that starts at the genesis, without its listeners' results."""
    assert not result.assumed, "a range that starts at the genesis must not assume any author's earlier blocks"
    tips: list[Value] = [[name, tip.seq, tip.hash, tip.next_entry] for name, tip in sorted(result.tips.items())]
    evidence: list[Value] = [[index, leaf] for index, leaf in result.evidence]
    numbers: list[Value] = [result.blocks, result.entries, result.evidence_left, result.certificates, *result.certified]
    declarations: list[Value] = [
        [index, item.author, item.statement, int(item.follows)]
        for index, item in result.clocks.declarations
        if isinstance(item, ClockDeclaration)  # validator sets are restored from the epochs
    ]
    leads: list[Value] = [[author, *lead] for author, lead in sorted(result.clocks.leads.items())]
    states = _state_value(result.start), _state_value(result.end)
    epoch_history: list[Value] = [[epoch_info.begins, *epoch_info.leaves] for epoch_info in result.epoch_history]
    tip: list[Value] = [*(result.tip or ())]
    budgets: list[Value] = [[author, use.paid_until] for author, use in sorted(result.budgets.items())]
    stubs: list[Value] = [
        [each.index, each.author, each.number, each.time, each.stub.encode()] for each in result.stubs
    ]
    notices: list[Value] = [[index, leaf] for index, leaf in result.notices]
    checked = tips, evidence, numbers, declarations, leads, epoch_history, tip, budgets
    return codec.encode([*states, *checked, stubs, notices])


def decode_range(data: bytes) -> RangeResult:
    """Decode a saved range.

    Raises:
        DecodeError: The data is malformed.
    """
    reader = ArrayReader.parse(data, "audit state", size_max=SAVED_BYTES_MAX)
    start, end = _read_state(reader.array("start")), _read_state(reader.array("end"))
    tips = {
        item.name("author"): Tip(item.uint("seq"), item.bytes("hash", exactly=32), item.uint("next entry"))
        for item in _arrays(reader, "tips")
    }
    evidence = tuple([(item.uint("index"), item.bytes("leaf")) for item in _arrays(reader, "evidence")])
    numbers = reader.array("numbers")
    blocks, entries, left, certificates, size, height = (numbers.uint("count") for _ in range(6))
    numbers.end()
    clocks = ClockReader()
    for item in _arrays(reader, "said"):
        index = item.uint("index")
        clocks.declarations.append(
            (index, ClockDeclaration(item.name("author"), item.bytes("statement"), item.uint("follows") == 1))
        )
    for item in _arrays(reader, "leads"):
        author = item.name("author")
        clocks.leads[author] = ClockLead(item.uint("blocks"), item.uint("most"), item.uint("leaf"))
    epoch_history = tuple([_read_saved_epoch(item) for item in _arrays(reader, "epochs")])
    stated = reader.array("tip")
    tip = (stated.uint("view"), stated.bytes("digest")) if stated.left else None
    stated.end()
    budgets = {item.name("author"): BudgetUse(item.uint("paid until")) for item in _arrays(reader, "budgets")}
    stubs = tuple([_read_saved_stub(item) for item in _arrays(reader, "stubs")])
    notices = tuple([(item.uint("index"), item.bytes("leaf")) for item in _arrays(reader, "notices")])
    reader.end()
    for epoch_info in epoch_history:
        clocks.enter_epoch(epoch_info)
    clocks.declarations.sort(key=lambda declaration: declaration[0])
    end = replace(end, epoch=1 + len(epoch_history))
    found = (blocks, entries, evidence, left, certificates, (size, height))
    result = RangeResult(
        start, end, {}, tips, *found, end.closed, clocks, epoch_history=epoch_history, tip=tip, budgets=budgets
    )
    return replace(result, stubs=stubs, notices=notices)


def _read_saved_stub(reader: ArrayReader) -> WithheldEntry:
    place = reader.uint("index"), reader.name("author"), reader.uint("number"), reader.uint("time")
    if (stub := read_stub(reader.bytes("stub"))) is None:
        raise DecodeError("WIRE-01", "a saved stub is damaged")
    return WithheldEntry(*place, stub)


def _read_saved_epoch(reader: ArrayReader) -> EpochMembership:
    begins, leaf = reader.uint("begins"), decode_leaf(reader.bytes("change"))
    if not isinstance(leaf, ChangeLeaf):
        raise DecodeError("WIRE-01", "an epoch in the saved audit state does not begin with a reconfiguration")
    change = Change.decode(leaf.change)
    members = read_next_members(change, [reader.bytes("member") for _ in range(reader.left)])
    return EpochMembership(members, begins, change)


def _arrays(reader: ArrayReader, name: str) -> Iterator[ArrayReader]:
    """Yield a reader for each nested CBOR array; the caller must read each one to its end."""
    items = reader.array(name)
    while items.left:
        item = items.array(name)
        yield item
        item.end()


def _state_value(state: AuditState) -> Value:
    ending = b"" if state.ending is None else encode_leaf(state.ending)
    return [state.height, ending, state.edge.encode(), *(state.final or ())]


def _read_state(reader: ArrayReader) -> AuditState:
    height, leaf = reader.uint("height"), reader.bytes("seal")
    edge = Edge.decode(reader.bytes("edge"))
    final = (reader.uint("view"), reader.bytes("digest")) if reader.left else None
    reader.end()
    ending = decode_leaf(leaf) if leaf else None
    if not (ending is None or isinstance(ending, HeightEnd)):
        raise DecodeError("WIRE-01", "the saved audit state does not end with a height-end leaf")
    return AuditState(height, ending, edge, final)

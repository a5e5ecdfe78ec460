"""Scan a log's leaves in order, checking encoding, position, authors' chains and height-end leaves (VF4)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256

from glasslog.audit.budget_use import Budgets, BudgetUse
from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.audit.log_source import LeafRun
from glasslog.audit.report import FindingKind, Findings
from glasslog.audit.stubs import STUBS_MAX, StubCollector
from glasslog.audit.tile_check import Tree, differing
from glasslog.crypto import merkle
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.tiles import Edge, split_complete_entries, split_entries
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError, MissingError, ProtocolError
from glasslog.ledger import budget
from glasslog.ledger.block import Header, Ref, decode_header_leaf
from glasslog.ledger.entry import (
    CHANGE_START,
    ENDING_START,
    FOUNDING_STARTS,
    GENESIS_START,
    GENESIS_VERSION,
    HEADER_START,
    MEMBERSHIP_START,
    STATEMENT_START,
    WAIVED_GENESIS_VERSION,
    Genesis,
    HeightEnd,
    LeafKind,
    check_entry,
    decode_leaf,
    leaf_kind,
)
from glasslog.ledger.ledger import Tip
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.ledger.stub import Stub, find_stubs, hash_stored_leaves, measure_entries, read_stub
from glasslog.limits import BLOCK_BYTES_MAX, HEIGHT_BYTES_MAX, HEIGHT_ENTRIES_MAX
from glasslog.predicates.misbehaviour import EVIDENCE_TYPE
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.reconfiguration.epoch_reader import read_change, read_epoch
from glasslog.withholding.notices import NOTICE_MARK

_LONG_TEXT = 0x78  # the head of a text of 24 to 255 bytes
_STRUCTURAL_STARTS = frozenset(
    (HEADER_START, ENDING_START, CHANGE_START, *FOUNDING_STARTS)
)  # the first bytes of leaves that are not entries
_EVIDENCE = EVIDENCE_TYPE.encode()
EVIDENCE_MAX = 256  # evidence entries checked per author, since anybody may accuse and a report must be bounded
_AUTHORED = (LeafKind.STATEMENT, LeafKind.SEALED, LeafKind.SIGNED)
_KEPT_ITEMS_MAX = 1 << 17  # of a block's decoded statements: twice an ordinary block's, and far below a dense one's
_UNKNOWN_MEMBERS = "the members after it are unknown"


class ScanAbortedError(Exception):
    """The scan cannot continue. The cause is among the findings."""

    def __init__(self, why: str = "the boundaries between leaves are lost") -> None:
        super().__init__(why)


@dataclass(frozen=True, slots=True)
class AuditState:
    """The audit's state at the end of a height. Resuming also needs the members, tips and budgets.

    ``final`` is the view and digest of the height's proposal, or None without an archive. ``ending`` is None before the
    first height. ``epoch`` is that of the next height.
    """

    height: int
    ending: HeightEnd | None
    edge: Edge
    final: tuple[int, bytes] | None
    epoch: int = 1

    @property
    def closed(self) -> ClosedHeight:
        """The last completed height in the form that audit listeners receive, without its blocks."""
        return ClosedHeight(self.height, self.ending, self.edge.size - 1, (), self.edge.size, self.edge.root())


class LeafScan:
    """A sequential scan that consumes runs of leaves and reports every rule that they break."""

    def __init__(self, tree: Tree, findings: Findings) -> None:
        self.index = 0  # of the next leaf
        self.ended: int | None = None  # the leaf from which on all are missing
        self.is_unread = False  # stopped at a reconfiguration that needs newer software
        self.genesis: Genesis | None = None
        self.membership: Membership | None = None  # of the present epoch
        self.epoch_history: EpochHistory = ()
        self.frontier: dict[str, Tip] = {}
        self.budgets = Budgets()
        self.height = 0
        self.last_ending: HeightEnd | None = None
        self.blocks = 0
        self.entries = 0
        self.evidence: list[tuple[int, bytes]] = []
        self.evidence_left = 0  # evidence entries beyond their authors' limit
        self.stubs = StubCollector()
        self._accusations: Counter[bytes] = Counter()
        self._tree = tree
        self._findings = findings
        self._listeners: list[Listener] = []
        self._founding: list[bytes] = []
        self._change: list[bytes] = []  # of the open height: a reconfiguration and its membership leaves
        self._hashes: list[bytes] = []  # leaf hashes since the last height-end leaf
        self._pending: list[bytes] = []  # entries whose header has not come yet
        self._pending_hashes = b""
        self._is_resumed = False  # resumed in the middle of the log, without the authors' tips
        self.assumed: dict[str, Tip] = {}
        self._start_height()

    # --- resuming ---------------------------------------------------------------------------------

    def resume(self, state: AuditState, genesis: Genesis, epoch_history: EpochHistory) -> None:
        """Resume at the end of a height, in the last of these epochs. The tree must already be at that size.

        The authors' tips are unknown, so ``assumed`` records the tip that each author's first block implies.
        """
        self.genesis, self.membership, self.epoch_history = genesis, epoch_history[-1].members, epoch_history
        self.index, self.height, self.last_ending = state.edge.size, state.height, state.ending
        self._is_resumed = True
        self.stubs.start = self.index

    def current_state(self, final: tuple[int, bytes] | None) -> AuditState | None:
        """Return the current audit state, or None in the middle of a height."""
        if self._hashes or self._pending or self.membership is None:
            return None
        return AuditState(self.height, self.last_ending, self._tree.edge, final, self.membership.epoch)

    def skip(
        self,
        end: AuditState,
        epoch_history: EpochHistory,
        tips: Mapping[str, Tip],
        budgets: Mapping[str, BudgetUse],
        blocks: int,
        entries: int,
    ) -> None:
        """Skip to the end of a pre-audited range; ``epoch_history`` are the epochs that began in that range."""
        if epoch_history:
            self.epoch_history, self.membership = self.epoch_history + epoch_history, epoch_history[-1].members
        self.index, self.height, self.last_ending = end.edge.size, end.height, end.ending
        self._tree.edge = end.edge
        self.frontier.update(tips)
        for author, use in budgets.items():
            self.budgets.add(author, use)
        self.blocks += blocks
        self.entries += entries

    def subscribe(self, *listeners: Listener) -> None:
        """Add listeners for everything that is read from now on."""
        self._listeners += listeners

    # --- runs -------------------------------------------------------------------------------------

    def feed(self, run: LeafRun) -> None:
        """Check the next run of leaves.

        Raises:
            ScanAbortedError: The scan cannot continue.
        """
        if run.first_index != self.index:
            fact = f"leaves are missing: the next leaves in this copy begin at {run.first_index}"
            self.ended = self.index
            self._lose("AUDIT-01", self.index, fact, FindingKind.MISSING)
        leaves = self._split(run.bundle)
        hashes = hash_stored_leaves(leaves)
        at = self._found(leaves, hashes) if self.membership is None else 0
        if _EVIDENCE in run.bundle:
            self.keep_evidence(enumerate(leaves, run.first_index))
        boundaries = [i for i, leaf in enumerate(leaves) if leaf[:2] in _STRUCTURAL_STARTS]
        for boundary in boundaries:
            if boundary >= at:
                self._take_entries(leaves[at:boundary], hashes[at * HASH_BYTES : boundary * HASH_BYTES])
                self._take_structural(leaves[boundary], hashes[boundary * HASH_BYTES : (boundary + 1) * HASH_BYTES])
                at = boundary + 1
        self._take_entries(leaves[at:], hashes[at * HASH_BYTES :])
        if (self.stubs.entries or self.stubs.start) and NOTICE_MARK in run.bundle:
            self.stubs.keep_notices(enumerate(leaves, run.first_index))

    def finish(self, size: int) -> None:
        """End the scan, and check the number of leaves against the ``size`` that the copy claims."""
        if self.index < size or not self.index:
            self.ended = self.index
            fact = f"leaves {self.index} to {size - 1} are missing" if size else "there are no leaves"
            self._findings.at_leaf("AUDIT-01", self.index, fact, FindingKind.MISSING)
            if self.membership is None:
                raise ScanAbortedError
        if self.membership is None:
            self.conclude_founding()
        open_leaves = self._hashes or self._pending
        if self.index > size:
            self._findings.at_leaf("AUDIT-01", size, f"there are {self.index} leaves, but the copy claims {size}")
        if open_leaves:
            first = self._tree.edge.size
            fact = f"leaves {first} to {self.index - 1} are not followed by a height-end leaf"
            self._findings.at_leaf("AUDIT-03", first, fact, FindingKind.MISSING)
            self._tree.extend(b"".join(self._hashes) + self._pending_hashes)

    def _split(self, bundle: bytes) -> list[bytes]:
        try:
            return split_entries(bundle)
        except DecodeError as error:
            place, is_cut = self._count_whole(bundle)
            if is_cut:
                self.ended = self.index + place
            shows = FindingKind.MISSING if is_cut else FindingKind.BROKEN
            self._lose("AUDIT-01", self.index + place, error.fact, shows)
            return []

    def _count_whole(self, bundle: bytes) -> tuple[int, bool]:
        """Return the position of the first damaged leaf in a malformed bundle, and whether it is merely truncated.

        The bundle counts as truncated if all of its complete leaves match the stored tiles.
        """
        whole = split_complete_entries(bundle)
        stored = self._tree.stored_leaf_hashes(self.index, self.index + len(whole)) if whole else b""
        place = next(differing(stored, hash_stored_leaves(whole)), len(whole)) if stored else len(whole)
        return place, place == len(whole)

    def _lose(self, rule: str, index: int, fact: str, shows: FindingKind) -> None:
        self._findings.at_leaf(rule, index, fact, shows)
        raise ScanAbortedError

    def keep_evidence(self, leaves: Iterable[tuple[int, bytes]]) -> None:
        """Keep leaves that may be evidence of misbehaviour, capped per author so that none crowds out the rest."""
        for index, leaf in leaves:
            if leaf[:2] != STATEMENT_START or _EVIDENCE not in leaf:
                continue
            author = leaf[3 : 3 + (leaf[2] & 0x1F)] if leaf[2] != _LONG_TEXT else leaf[4 : 4 + leaf[3]]
            self._accusations[author] += 1
            if self._accusations[author] <= EVIDENCE_MAX:
                self.evidence.append((index, leaf))
            else:
                self.evidence_left += 1

    # --- genesis ----------------------------------------------------------------------------------

    def _found(self, leaves: list[bytes], hashes: bytes) -> int:
        """Consume the genesis and membership leaves at the start of ``leaves``, and return their number."""
        taken = 0
        for leaf in leaves:
            if leaf[:2] != (MEMBERSHIP_START if self._founding else GENESIS_START):
                self._hashes.append(hashes[: taken * HASH_BYTES])
                self.conclude_founding(leaf)
                return taken
            self._founding.append(leaf)
            self.index += 1
            taken += 1
        self._hashes.append(hashes)
        return taken

    def conclude_founding(self, following: bytes = b"") -> None:
        """Parse the genesis and membership leaves, once the last one has been read.

        Raises:
            ScanAbortedError: They are invalid.
        """
        try:
            if not self._founding:
                raise DecodeError("GENESIS-01", "the first leaf is not a genesis leaf")
            self.genesis, self.membership = read_genesis(self._founding)
        except ProtocolError as error:
            self._blame_founding([*self._founding, *([following] if following else [])], error)
            raise ScanAbortedError from error
        self.epoch_history = (EpochMembership(self.membership),)
        self._tree.extend(b"".join(self._hashes))
        self._hashes = []
        for listener in self._listeners:
            listener.founded(self.genesis, self.membership)

    def _blame_founding(self, leaves: list[bytes], error: ProtocolError) -> None:
        culprits = self._find_altered(0, leaves)
        for index in culprits:
            self._findings.at_leaf("AUDIT-02", index, f"the leaf differs from the stored tiles; {error}")
        if not culprits:
            at = max(0, len(self._founding) - 1)
            if (other := _name_format(leaves[0])) is not None:
                self._findings.at_leaf("AUDIT-02", at, other, FindingKind.MISSING)
            else:
                self._findings.at_leaf("AUDIT-02", at, str(error))

    def _find_altered(self, first: int, leaves: list[bytes]) -> list[int]:
        """Return the indexes of the leaves, numbered from ``first``, that differ from the stored tiles."""
        stored = self._tree.stored_leaf_hashes(first, first + len(leaves))
        return [first + place for place in differing(stored, merkle.hash_leaves(leaves))] if stored else []

    # --- blocks -----------------------------------------------------------------------------------

    def _take_entries(self, leaves: list[bytes], hashes: bytes) -> None:
        if leaves:
            self._pending = self._pending + leaves if self._pending else leaves
            self._pending_hashes += hashes
            self.index += len(leaves)

    def _take_structural(self, leaf: bytes, leaf_hash: bytes) -> None:
        kind = leaf[:2]
        if stubs := find_stubs(self._pending, self.index - len(self._pending)):
            self._require_entries(min(stubs), leaf)
        if kind == HEADER_START:
            self._take_header(leaf, leaf_hash)
        elif kind == ENDING_START:
            self._take_ending(leaf, leaf_hash)
        elif self._is_of_change(kind):
            if not self._change:
                self._require_known(leaf)
            self._change.append(leaf)
            self._hashes.append(leaf_hash)
            self.index += 1
        else:  # counted as an entry of its block, which then fails its signature
            self._findings.at_leaf(
                "AUDIT-03", self.index, "a genesis, membership or reconfiguration leaf is not allowed inside a height"
            )
            self._take_entries([leaf], leaf_hash)

    def _require_entries(self, first_stub: int, following: bytes) -> None:
        """Stop unless the pending stubs replace entries. The root still matches, so the log would get the blame.

        Raises:
            ScanAbortedError: A stub replaces another kind of leaf.
        """
        with suppress(DecodeError):
            if decode_header_leaf(following)[0].count == len(self._pending):
                return
        self._lose("AUDIT-26", first_stub, "this copy withholds a leaf that is not an entry", FindingKind.MISSING)

    def _take_header(self, leaf: bytes, leaf_hash: bytes) -> None:
        assert self.membership is not None
        entries, hashes = self._pending, self._pending_hashes
        self._pending, self._pending_hashes = [], b""
        self._hashes += (hashes, leaf_hash)
        index = self.index
        self.index += 1
        self.blocks += 1
        self._height_blocks += 1
        header = self._audit_header(leaf, index)
        if header is None:
            return
        if len(entries) != header.count:
            self._blame_count(entries, header, index)
            entries, hashes = entries[-header.count :], hashes[-header.count * HASH_BYTES :]
        first = index - len(entries)
        self.entries += len(entries)
        if merkle.root(hashes) != header.entries_root:
            self._blame_entries(hashes, header, first, index)
        if (block := self._audit_entries(entries, header, first)) is not None:
            for listener in self._listeners:
                listener.take_block(block)
        self._audit_chain(header, index, Ref(header.author, header.seq, sha256(leaf).digest()))
        self._audit_share(header, index, measure_entries(entries) + 2 + len(leaf))

    def _audit_header(self, leaf: bytes, index: int) -> Header | None:
        """Check a header leaf, and return the header even if its signature or author is wrong, to continue the scan."""
        assert self.membership is not None
        try:
            return self.membership.read_header(leaf, verify_ed25519)
        except DecodeError as error:
            self._findings.at_leaf("AUDIT-06", index, str(error))
            return None
        except ProtocolError as error:
            self._findings.at_leaf("AUDIT-06", index, str(error))
            return decode_header_leaf(leaf)[0]

    def _blame_count(self, entries: list[bytes], header: Header, index: int) -> None:
        what = f"block {header.seq} of {header.author}"
        if len(entries) < header.count:
            fact = f"{what} has {len(entries)} entries before its header, which states {header.count}"
            self._findings.at_leaf("AUDIT-05", index, fact)
            return
        first = index - len(entries)
        extra = entries[: -header.count]
        foreign = next((place for place, leaf in enumerate(extra) if not _is_authored(leaf)), 0)
        self._findings.at_leaf("AUDIT-03", first + foreign, f"this leaf belongs to no block; {what} begins after it")

    def _blame_entries(self, hashes: bytes, header: Header, first: int, index: int) -> None:
        """Report the altered entries of a block, individually if the stored tiles still match the signed root."""
        stored = self._tree.stored_leaf_hashes(first, first + len(hashes) // HASH_BYTES)
        what = f"block {header.seq} of {header.author}"
        if stored and merkle.root(stored) == header.entries_root:
            for place in differing(stored, hashes):
                self._findings.at_leaf(
                    "AUDIT-05", first + place, f"this entry differs from the one that {what} signs at this position"
                )
        else:
            fact = f"the entries before this header, leaves {first} to {index - 1}, are not those that {what} signs"
            self._findings.at_leaf("AUDIT-05", index, fact)

    def _audit_entries(self, entries: list[bytes], header: Header, first: int) -> AuditedBlock | None:
        """Report each invalid entry of a block. Return the block if all are valid."""
        assert self.membership is not None
        rules, are_valid = self.membership.term.rules, True
        statements: list[Statement | None] = []
        items_left = _KEPT_ITEMS_MAX
        for place, entry in enumerate(entries):
            try:
                statement, items = check_entry(entry, header.author, header.first + place, rules)
            except ProtocolError as error:
                if (stub := read_stub(entry)) is not None:
                    self._take_stub(first + place, header, place, stub)
                    statements += [None] if items_left >= 0 else []
                    continue
                are_valid = False
                newer = _names_newer_kind(entry)
                fact = "a kind of leaf that only newer software reads" if newer else str(error)
                self._findings.at_leaf(
                    "AUDIT-04", first + place, fact, FindingKind.MISSING if newer else FindingKind.BROKEN
                )
                continue
            items_left -= items
            if items_left >= 0:
                statements.append(statement)
        return AuditedBlock(first, header, entries, statements) if are_valid else None

    def _take_stub(self, index: int, header: Header, place: int, stub: Stub) -> None:
        if len(self.stubs.entries) >= STUBS_MAX:
            self._findings.at_leaf("AUDIT-26", index, f"over {STUBS_MAX:,} entries are withheld", FindingKind.MISSING)
            raise ScanAbortedError("too many entries are withheld")
        self.stubs.add(index, header, place, stub)

    @property
    def _size_findings(self) -> Findings:
        """Where findings about sizes go. A stub's length is not signed, and must not accuse an author."""
        return self.stubs.size_findings if self.stubs.entries else self._findings

    def _audit_chain(self, header: Header, index: int, ref: Ref) -> None:
        assert self.membership is not None
        tip = self.frontier.get(header.author)
        what = f"block {header.seq} of {header.author}"
        if tip is None and self._is_resumed:
            tip = self.assumed[header.author] = Tip(header.seq - 1, header.prev, header.first)
        tip = tip or Tip(0, self.membership.genesis_hash, 0)
        if header.seq != tip.seq + 1:
            self._findings.at_leaf("AUDIT-07", index, f"{what} follows block {tip.seq}")
        elif header.prev != tip.hash:
            self._findings.at_leaf("AUDIT-07", index, f"{what} has a prev hash that does not match the block before it")
        if header.first != tip.next_entry:
            fact = f"{what} begins at entry {header.first}, but the author's next entry is {tip.next_entry}"
            self._findings.at_leaf("AUDIT-07", index, fact)
        self.frontier[header.author] = Tip(header.seq, ref.hash, header.first + header.count)
        last = next(reversed(self._advance), "")
        if header.author < last or (header.author != last and header.author in self._advance):
            self._findings.at_leaf(
                "AUDIT-08", index, f"blocks are out of author order: a block of {header.author} after those of {last}"
            )
        self._advance[header.author] = ref

    def _audit_share(self, header: Header, index: int, body_bytes: int) -> None:
        assert self.membership is not None
        if body_bytes > BLOCK_BYTES_MAX:
            self._size_findings.at_leaf(
                "AUDIT-09", index, f"a block of {body_bytes} bytes exceeds the limit of {BLOCK_BYTES_MAX}"
            )
        member = self.membership.member(header.author)
        entries, taken = self._shares.get(header.author, (0, 0))
        self._shares[header.author] = after = (entries + header.count, taken + body_bytes)
        self._block_sizes.setdefault(header.author, []).append(body_bytes)
        if member is not None and (after[0] > member.quota_entries or after[1] > member.quota_bytes):
            fact = f"{header.author} has {after[0]} entries and {after[1]} bytes in this height, but its quota is"
            self._size_findings.at_leaf("AUDIT-09", index, f"{fact} {member.quota_entries} and {member.quota_bytes}")

    # --- epochs -----------------------------------------------------------------------------------

    def _is_of_change(self, kind: bytes) -> bool:
        """Return whether a leaf of this kind begins or continues a reconfiguration's height."""
        return not self._pending and (
            kind == MEMBERSHIP_START if self._change else kind == CHANGE_START and not self._hashes
        )

    def _require_known(self, change: bytes) -> None:
        """Stop the scan at a reconfiguration that needs newer software.

        Raises:
            ScanAbortedError: The reconfiguration needs newer software.
        """
        try:
            read_change(change)
        except MissingError as error:
            self.is_unread = True
            self._findings.at_leaf("AUDIT-25", self.index, str(error), FindingKind.MISSING)
            raise ScanAbortedError(_UNKNOWN_MEMBERS) from error
        except ProtocolError:
            return  # reported later, at the height-end leaf

    def _read_next_epoch(self) -> EpochMembership | None:
        """Return the epoch that begins after the open height, or None if that height is not a reconfiguration.

        Raises:
            ScanAbortedError: The next epoch's members cannot be determined.
        """
        if not self._change:
            return None
        first = self._tree.edge.size
        if self._height_blocks:
            self._findings.at_leaf("AUDIT-03", first, "a reconfiguration's height has blocks")
        try:
            return read_epoch(self._change, self.epoch_history[-1], self.index + 1)
        except ProtocolError as error:
            culprits = self._find_altered(first, self._change)
            for index in culprits:
                self._findings.at_leaf("AUDIT-25", index, f"the leaf differs from the stored tiles; {error}")
            if not culprits:
                self._findings.at_leaf("AUDIT-25", first, str(error))
            raise ScanAbortedError(_UNKNOWN_MEMBERS) from error

    def _enter(self, epoch_info: EpochMembership) -> None:
        self.epoch_history, self.membership, self._change = (*self.epoch_history, epoch_info), epoch_info.members, []
        for listener in self._listeners:
            listener.enter_epoch(epoch_info)

    # --- heights ----------------------------------------------------------------------------------

    def _start_height(self) -> None:
        self._advance: dict[str, Ref] = {}
        self._shares: dict[str, tuple[int, int]] = {}
        self._block_sizes: dict[str, list[int]] = {}
        self._height_blocks = 0

    def _take_ending(self, leaf: bytes, leaf_hash: bytes) -> None:
        index, epoch_info = self.index, self._read_next_epoch()
        if self._pending:
            first = index - len(self._pending)
            self._findings.at_leaf("AUDIT-03", first, f"leaves {first} to {index - 1} are in no block")
            self._hashes.append(self._pending_hashes)
            self._pending, self._pending_hashes = [], b""
        self._hashes.append(leaf_hash)
        self.index += 1
        self.height += 1
        ending = self._audit_ending(leaf, index, epoch_info)
        self.stubs.date(0 if ending is None else ending.time)
        self._check_size(index)
        if ending is not None and self.membership is not None and self.membership.has_budgets:
            self._check_budgets(self.membership, index, ending.time)
        self._tree.extend(b"".join(self._hashes))
        self._hashes = []
        advance, root = tuple(self._advance.values()), self._tree.edge.root()
        closed = ClosedHeight(self.height, ending, index, advance, self.index, root, is_change=epoch_info is not None)
        self._start_height()
        for listener in self._listeners:
            listener.close_height(closed)
        if epoch_info is not None:
            self._enter(epoch_info)

    def _audit_ending(self, leaf: bytes, index: int, epoch_info: EpochMembership | None) -> HeightEnd | None:
        """Check a height-end leaf.

        If the epoch ``epoch_info`` begins after it, it must have that epoch's membership hash.
        """
        assert self.genesis is not None
        assert self.membership is not None
        try:
            ending = decode_leaf(leaf)
        except DecodeError as error:
            self._findings.at_leaf("AUDIT-10", index, str(error))
            return None
        assert isinstance(ending, HeightEnd)
        last = self.last_ending
        view = 0 if last is None or last.epoch != self.membership.epoch else last.view
        time = self.genesis.time if last is None else last.time
        members = self.membership if epoch_info is None else epoch_info.members
        is_next = epoch_info is None or (ending.view, ending.time) == (view + 1, time + 1)
        facts = (
            ("AUDIT-10", ending.height == self.height, f"states height {ending.height}, not {self.height}"),
            ("AUDIT-10", ending.view > view, f"states view {ending.view}, which does not follow view {view}"),
            ("AUDIT-10", ending.time > time, f"states time {ending.time}, which is not later than {time}"),
            ("AUDIT-10", is_next, "ends a reconfiguration, but its view and time are not the next ones"),
            ("AUDIT-10", ending.block_count == self._height_blocks, f"states {ending.block_count} blocks"),
            ("AUDIT-11", ending.epoch == self.membership.epoch, f"states epoch {ending.epoch}"),
            ("AUDIT-11", ending.membership_hash == members.membership_hash, "states another membership's hash"),
        )
        for rule, is_met, fact in facts:
            if not is_met:
                self._findings.at_leaf(rule, index, f"the end of height {self.height} {fact}")
        self.last_ending = ending
        return ending

    def _check_size(self, index: int) -> None:
        entries = sum(entries for entries, _ in self._shares.values())
        taken = sum(taken for _, taken in self._shares.values())
        if entries > HEIGHT_ENTRIES_MAX or taken > HEIGHT_BYTES_MAX:
            fact = f"height {self.height} has {entries} entries and {taken} bytes,"
            fact = f"{fact} but the limits are {HEIGHT_ENTRIES_MAX} and {HEIGHT_BYTES_MAX}"
            self._size_findings.at_leaf("AUDIT-09", index, fact)

    def _check_budgets(self, membership: Membership, index: int, time: int) -> None:
        """Charge each author for its blocks in a height of this time (L18)."""
        for author, sizes in self._block_sizes.items():
            member = membership.member(author)
            if member is None:
                continue  # its blocks' headers were reported
            cost = budget.compute_cost(member.quota_bytes, sizes)
            paid_until = self.budgets.add(author, BudgetUse.of_height(time, cost))
            if not budget.is_within_budget(paid_until, time):
                fact = f"{author} exceeds its byte budget in height {self.height}"
                self._size_findings.at_leaf("AUDIT-09", index, fact)


def _name_format(leaf: bytes) -> str | None:
    """Explain why this software cannot read a log with this first leaf, or return None if it can."""
    if leaf[1:2] != GENESIS_START[1:] or leaf[0] >> 5 != 4:
        return "it is not a glasslog genesis leaf: this is another kind of log"
    if leaf[2:3] not in (bytes([GENESIS_VERSION]), bytes([WAIVED_GENESIS_VERSION])):
        return "it is of a newer format than this software reads"
    return None


def _names_newer_kind(leaf: bytes) -> bool:
    """Return whether a leaf is a CBOR array with a kind number above all known ones, as newer software may write."""
    return len(leaf) > 1 and 0x80 < leaf[0] < 0x98 and LeafKind.CHANGE < leaf[1] < 0x18


def _is_authored(leaf: bytes) -> bool:
    try:
        return leaf_kind(leaf) in _AUTHORED
    except DecodeError:
        return False

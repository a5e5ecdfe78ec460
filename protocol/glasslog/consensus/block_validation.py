"""Validate blocks' entries in slices, so that an expensive block delays only its author (consensus.md, A9; T3).

A block is validated on arrival while its author's allowance lasts. Any other block waits in its author's queue, and
each ``Tick`` gives one slice of work to the next author. An entry is one step, which its size limit bounds.
Work is counted in units of about 0.25 microseconds and never timed, so the replica stays deterministic.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from glasslog.crypto.tiles import split_entries
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import check_entry
from glasslog.ledger.ledger import Tip
from glasslog.ledger.lookup_keys import LookupKeys, derive_lookup_keys
from glasslog.ledger.membership import Membership
from glasslog.limits import HEIGHT_BYTES_MAX, PENDING_BLOCKS_PER_AUTHOR_MAX

SLICE_WORK = 16_000  # about 4 ms, beside which the rest of a tick costs little
ALLOWANCE_WORK, ALLOWANCE_MS = 50_000, 200  # per author: about 12 ms in every 200
QUEUED_BYTES_MAX = HEIGHT_BYTES_MAX  # per author
INVALID_MAX = PENDING_BLOCKS_PER_AUTHOR_MAX  # remembered per author
_BLOCK_BYTES = 4_096  # of memory for a queued block, besides its data
_ENTRY_WORK, _ITEM_WORK, _BYTES_PER_WORK = 20, 2, 64
_SIGNED_ITEM_WORK = 8  # a signed statement's header is decoded in Python
_REFUSAL_WORK = 150_000  # as for the densest entry, with the search for its fault
_BLOCK_WORK = 200  # for storing a block, besides one unit for each entry


@dataclass(frozen=True, slots=True)
class Validated:
    """A block whose validation has ended. An ``error`` is the fault of the block's author.

    A valid block has the ``lookup_keys`` of each entry, so that the node's index need not decode them again.
    """

    block: Block
    error: ProtocolError | None
    lookup_keys: Sequence[LookupKeys] = ()


@dataclass(frozen=True, slots=True)
class _Job:
    block: Block
    steps: Iterator[int]
    lookup_keys: list[LookupKeys]  # ``steps`` appends to it

    @property
    def size(self) -> int:
        return _BLOCK_BYTES + len(self.block.entries) + len(self.block.leaf_hashes)


class _Author:
    def __init__(self) -> None:
        self.jobs: list[_Job] = []  # by block number, because a proposal can need only a prefix of the chain
        self.size = 0
        self.invalid: list[Ref] = []
        self.allowance = 0
        self.renewed_at = -ALLOWANCE_MS


def check_quota(block: Block, membership: Membership) -> None:
    """Raise ``AdmissionError`` BLOCK-08 if the block can never fit a height."""
    header = block.header
    member = membership.author(header.author)
    if header.count > member.quota_entries or block.body_bytes > member.quota_bytes:
        raise AdmissionError("BLOCK-08", f"block {header.seq} of {header.author} exceeds the author's quota per height")


class ValidationQueue:
    """The authentic blocks whose entries are not validated yet. ``work`` is the total that has been done."""

    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self._authors: dict[str, _Author] = {}
        self._turns: list[str] = []  # the authors with queued blocks
        self._known: set[Ref] = set()
        self.work = 0

    def __contains__(self, ref: object) -> bool:
        """Return whether a block is queued or known to be invalid, so that another copy is of no use."""
        return ref in self._known

    @property
    def has_work(self) -> bool:
        """Whether any block is queued."""
        return bool(self._turns)

    def refs(self, author: str) -> list[Ref]:
        """Return an author's queued blocks, by number."""
        return [job.block.ref for job in self._authors[author].jobs] if author in self._authors else []

    def list_sizes(self, author: str) -> list[int]:
        """Return the sizes of an author's queued blocks."""
        return [job.block.body_bytes for job in self._authors[author].jobs] if author in self._authors else []

    def find(self, author: str, block_hash: bytes) -> Block | None:
        """Return an author's queued block by its hash."""
        jobs = self._authors[author].jobs if author in self._authors else []
        return next((job.block for job in jobs if job.block.hash == block_hash), None)

    def has_invalid(self, author: str) -> bool:
        """Return whether an author has signed an invalid block."""
        return author in self._authors and bool(self._authors[author].invalid)

    def has_room(self, author: str, seq: int) -> bool:
        """Return whether to request blocks from this number on: half of the queue is free, or they would be first."""
        queue = self._authors.get(author)
        return queue is None or queue.size <= QUEUED_BYTES_MAX // 2 or seq <= queue.jobs[0].block.header.seq

    def add(self, block: Block, leaves: list[bytes], now: int) -> list[Validated]:
        """Take a new result of ``authenticate_body``, and return its outcome unless it has to wait.

        A full queue drops its highest block numbers, which can be requested again.
        """
        name = block.header.author
        if name not in self._authors:
            self._authors[name] = _Author()
        author = self._authors[name]
        is_first = not author.jobs
        keys: list[LookupKeys] = []
        job = _Job(block, self._check(block, leaves if is_first else None, keys), keys)
        insort(author.jobs, job, key=lambda queued: queued.block.header.seq)
        author.size += job.size
        self._known.add(block.ref)
        while author.size > QUEUED_BYTES_MAX:
            self._remove(author, -1)
        if not is_first:
            return []
        if now >= author.renewed_at + ALLOWANCE_MS:
            author.allowance, author.renewed_at = ALLOWANCE_WORK, now
        until = self.work + author.allowance
        done = self._advance(author, until)
        author.allowance = until - self.work
        if author.jobs:
            self._turns.append(name)
        return done

    def run_slice(self, tip_of: Callable[[str], Tip]) -> list[Validated]:
        """Do one slice of work for the next author. Its blocks up to its finalized tip are dropped."""
        if not self._turns:
            return []
        name = self._turns.pop(0)
        author, until = self._authors[name], self.work + SLICE_WORK
        while author.jobs and author.jobs[0].block.header.seq <= tip_of(name).seq:
            self._remove(author, 0)
        done: list[Validated] = []
        while author.jobs and self.work < until:
            for result in self._advance(author, until):
                self.work += _BLOCK_WORK + result.block.header.count
                done.append(result)
        if author.jobs:
            self._turns.append(name)
        return done

    def _check(self, block: Block, leaves: list[bytes] | None, keys: list[LookupKeys]) -> Iterator[int]:
        """Validate a block, and yield the work for each entry.

        A block that waits is split again, because its leaves would double its memory.
        """
        check_quota(block, self._membership)
        header, rules = block.header, self._membership.term.rules
        entries = split_entries(block.entries) if leaves is None else leaves
        for seq, entry in enumerate(entries, header.first):
            try:
                statement, items = check_entry(entry, header.author, seq, rules)
            except ProtocolError as error:
                fact = f"entry {seq} of {header.author}: {error.fact}"
                raise type(error)(error.code, fact, error.next_step) from error
            keys.append(derive_lookup_keys(entry, statement))
            item_work = _SIGNED_ITEM_WORK if statement is None else _ITEM_WORK
            del statement  # a dense one takes megabytes, and the job may wait long
            yield _ENTRY_WORK + item_work * items + len(entry) // _BYTES_PER_WORK

    def _advance(self, author: _Author, until: int) -> list[Validated]:
        """Validate an author's first block until ``work`` reaches a total. Return its outcome, if there is one."""
        job = author.jobs[0]
        try:
            while self.work < until:
                work = next(job.steps, None)
                if work is None:
                    self._remove(author, 0)
                    return [Validated(job.block, None, job.lookup_keys)]
                self.work += work
        except ProtocolError as error:
            self.work += _REFUSAL_WORK  # the step that failed has not reported its work
            self._remove(author, 0)
            self._known.add(job.block.ref)
            author.invalid.append(job.block.ref)
            if len(author.invalid) > INVALID_MAX:
                self._known.discard(author.invalid.pop(0))
            return [Validated(job.block, error)]
        return []

    def _remove(self, author: _Author, position: int) -> None:
        job = author.jobs.pop(position)
        author.size -= job.size
        self._known.discard(job.block.ref)

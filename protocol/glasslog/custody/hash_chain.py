"""The state machine of a training run's hash chain, shared by recorders and verifiers (C3 to C6)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from hashlib import sha256
from itertools import takewhile
from typing import Any

from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.custody.run_records import (
    BUDGET,
    FROZEN_READ,
    RECORD_BYTES_MAX,
    START_BYTES_MAX,
    STATES,
    Counts,
    Event,
    EventKind,
    Level,
    Record,
    RunEnd,
    RunStart,
    Segment,
    count_event,
)
from glasslog.encoding import codec
from glasslog.errors import DecodeError, ProofError
from glasslog.predicates.coverage import Coverage

PROOF_LABEL = "glasslog/step-proof/v1"
PROOF_BYTES_MAX = RECORD_BYTES_MAX + START_BYTES_MAX + 4_096
_PATH_HASHES_MAX = 63
STEP_DOMAIN = b"glasslog/step/v1\x00"
_PAGE_STEPS = 64
PAGE_BYTES = _PAGE_STEPS * HASH_BYTES
_NOTHING = bytes(PAGE_BYTES)


@dataclass(frozen=True, slots=True)
class StepProof:
    """An inclusion proof of ``record`` as number ``index`` of a segment's ``size`` records (K14).

    ``path`` starts with the leaf's sibling. ``ties`` names the tensors that share memory; it is only a hint, which lets
    a file that omits tied tensors be matched to the recorded root.
    """

    record: bytes
    index: int
    size: int
    path: tuple[bytes, ...]
    ties: str = ""

    def encode(self) -> bytes:
        """Return the proof's bytes, one CBOR array."""
        return codec.encode([PROOF_LABEL, self.record, self.index, self.size, b"".join(self.path), self.ties])

    @classmethod
    def decode(cls, data: bytes) -> StepProof:
        """Decode a step proof, without verifying it.

        Raises:
            DecodeError: CBOR-nn; STEP-12 if it is not a step proof.
        """
        match codec.decode(data, size_max=PROOF_BYTES_MAX):
            case [str(label), bytes(record), int(index), int(size), bytes(path), str(ties)] if label == PROOF_LABEL:
                hashes = tuple(merkle.split_path(path))
                whole = len(path) == len(hashes) * merkle.HASH_BYTES and len(hashes) <= _PATH_HASHES_MAX
                if whole and type(index) is type(size) is int:
                    return cls(record, index, size, hashes, ties)
            case _:
                pass
        raise DecodeError("STEP-12", "not the proof of a step")


def prove_step(records: Sequence[bytes], index: int, ties: str = "") -> StepProof:
    """Return the inclusion proof of record ``index`` among a segment's records."""
    path = merkle.prove_leaf(index, merkle.hash_leaves(records))
    return StepProof(records[index], index, len(records), tuple(path), ties)


def verify_step(proof: StepProof, steps_root: bytes) -> Record:
    """Check that the proof leads to a segment's ``steps_root``, and return the record.

    Raises:
        ProofError: PROOF-01 to PROOF-03, it does not lead there.
        DecodeError: CBOR-nn or STEP-01 if the proved leaf is not a record.
    """
    merkle.verify_inclusion(proof.index, proof.size, merkle.hash_leaf(proof.record), proof.path, steps_root)
    return Record.decode(proof.record)


class Roots:
    """A sparse map from step to parameter root, at about 35 bytes per step, for runs of millions of steps.

    It is paged, because an untrusted chain may declare a gap of any length and continue after it.
    """

    def __init__(self) -> None:
        self._pages = dict[int, bytearray]()
        self._changed: int | None = None  # the first page that differs from the changes that were last taken or applied

    def __getitem__(self, step: int) -> bytes | None:
        """Return the root after ``step``, None where it is not known."""
        page, at = divmod(step, _PAGE_STEPS)
        root = bytes(self._pages.get(page, _NOTHING)[at * HASH_BYTES : (at + 1) * HASH_BYTES])
        return root if any(root) else None

    def __setitem__(self, step: int, root: bytes) -> None:
        """Record the root after ``step``."""
        page, at = divmod(step, _PAGE_STEPS)
        if (hashes := self._pages.get(page)) is None:
            hashes = self._pages[page] = bytearray(PAGE_BYTES)
        hashes[at * HASH_BYTES : (at + 1) * HASH_BYTES] = root
        self._note_change(page)

    def find(self, root: bytes) -> int | None:
        """Return the last step that produced these parameters, or None if no step did."""
        for page in sorted(self._pages, reverse=True):
            hashes, end = self._pages[page], len(_NOTHING)
            while (at := hashes.rfind(root, 0, end)) >= 0:
                if at % HASH_BYTES == 0:
                    return page * _PAGE_STEPS + at // HASH_BYTES
                end = at + HASH_BYTES - 1
        return None

    def find_last(self, step: int) -> int:
        """Return the last step up to ``step`` whose root is known, or 0."""
        for page in sorted((page for page in self._pages if page * _PAGE_STEPS <= step), reverse=True):
            for known in range(min(step, (page + 1) * _PAGE_STEPS - 1), page * _PAGE_STEPS - 1, -1):
                if self[known] is not None:
                    return known
        return 0

    def forget_after(self, step: int) -> None:
        """Drop the roots after ``step``, because those steps will be repeated."""
        page, at = divmod(step + 1, _PAGE_STEPS)
        for later in [number for number in self._pages if number > page]:
            del self._pages[later]
        if page in self._pages:
            self._pages[page][at * HASH_BYTES :] = bytes(len(_NOTHING) - at * HASH_BYTES)
        self._note_change(page)

    def copy(self) -> Roots:
        """Return an independent map with the same roots."""
        copied = Roots()
        copied.apply_changes(0, self._pages.items())
        return copied

    def take_changes(self, *, is_all: bool) -> tuple[int, list[tuple[int, bytes]]]:
        """Return the first page that changed since the last call, or 0, and the numbered pages from there on.

        A chain sets only the root of its last step, so its pages are in ascending order.
        """
        first = 0 if is_all else next(reversed(self._pages), 0) + 1 if self._changed is None else self._changed
        numbers, self._changed = list(takewhile(lambda page: page >= first, reversed(self._pages))), None
        return first, [(page, bytes(self._pages[page])) for page in reversed(numbers)]

    def apply_changes(self, first: int, pages: Iterable[tuple[int, bytes | bytearray]]) -> None:
        """Replace the pages from ``first`` on, as ``take_changes`` returned them."""
        while self._pages and next(reversed(self._pages)) >= first:
            self._pages.popitem()
        self._pages.update((page, bytearray(hashes)) for page, hashes in pages)

    def _note_change(self, page: int) -> None:
        if self._changed is None or page < self._changed:
            self._changed = page


@dataclass(slots=True)
class Chain:
    """The state of one run's hash chain, which validates and appends records (C3, C4, C5)."""

    start: RunStart
    number: int = 0
    step: int = 0
    head: bytes = b""
    params: bytes | None = None
    closed: bool = False
    known: Roots = field(default_factory=Roots)
    segment: int = 0
    aborted: bool = False  # it is closed because its job failed or was interrupted
    _pending: list[bytes] = field(default_factory=list[bytes])
    _first_step: int | None = None
    _previous: bytes = b""
    _counts: Counts = field(default_factory=Counts)
    _run: bytes = b""
    _covered: Coverage = field(default_factory=Coverage)  # by the ended segments
    _coverage: Coverage = field(default_factory=Coverage)  # by the open segment
    _unhashed: bool = False  # the weights are those after a recorded step that has no commitment yet

    def __post_init__(self) -> None:
        self._run = self.head = self._previous = self.start.run
        self.params = self.start.initial_params
        if self.params is not None:
            self.known[0] = self.params

    @property
    def pending(self) -> int:
        """The number of records in the open segment."""
        return len(self._pending)

    @property
    def open_records(self) -> Sequence[bytes]:
        """The records of the open segment."""
        return self._pending

    def save_state(self) -> dict[str, Any]:
        """Return as JSON values what ``restore`` needs besides the start, the roots and the open segment's records."""
        state = dict[str, Any]()
        for name in _SAVED_FIELDS:
            value = getattr(self, name)
            if isinstance(value, Counts | Coverage):
                value = asdict(value)
            state[name] = value.hex() if isinstance(value, bytes) else value
        return state

    @classmethod
    def restore(cls, start: RunStart, state: Mapping[str, Any], known: Roots, open_records: Iterable[bytes]) -> Chain:
        """Return the chain whose ``save_state`` gave ``state``, unverified; raises ValueError if it is not one."""
        chain = cls(start)
        if set(state) != set(_SAVED_FIELDS) or state["_run"] != chain._run.hex():
            raise ValueError("not a saved state of this run")
        for name, saved in state.items():
            value = type(getattr(chain, name))(**saved) if isinstance(saved, dict) else saved
            setattr(chain, name, bytes.fromhex(value) if isinstance(value, str) else value)
        chain.known, chain._pending = known, list(open_records)
        return chain

    @property
    def coverage(self) -> Coverage:
        """The weight commitments of the whole run so far."""
        return self._covered.then(self._coverage)

    def extend(self, event: Event) -> bytes:
        """Append ``event`` to the chain and return its encoded record.

        Raises:
            DecodeError: STEP-01, it does not fit the format.
            ProofError: STEP-04 to STEP-08, as ``check``.
        """
        data = self.make(event)
        self.accept(event, data)
        return data

    def make(self, event: Event) -> bytes:
        """Return the record for ``event`` without appending it; call ``accept`` once it is written.

        Raises as ``extend``.
        """
        self.check(event)
        return Record(self._run, self.number, self.head, event).encode()

    def verify(self, data: bytes) -> Record:
        """Check that ``data`` is the chain's next record, and append it.

        Raises:
            DecodeError: CBOR-nn, STEP-01.
            ProofError: STEP-02 if it is of another run; STEP-03 if it is not the next; STEP-04 to STEP-08 as ``check``.
        """
        record = Record.decode(data)
        if record.run != self._run:
            raise ProofError("STEP-02", f"record {self.number} belongs to another run")
        if record.number != self.number:
            raise ProofError("STEP-03", f"found record {record.number} where record {self.number} was expected")
        if record.previous != self.head:
            raise ProofError("STEP-03", f"record {record.number} does not link to the previous record")
        self.check(record.event)
        self.accept(record.event, data)
        return record

    def check(self, event: Event) -> None:
        """Check that ``event`` may come next in the run's hash chain.

        Raises:
            ProofError: STEP-04 if the run is closed; STEP-05 for a wrong step number; STEP-06 for a wrong count;
                STEP-07 if parameters are missing at L2; STEP-08 if parameters contradict those recorded.
        """
        kind, step = event.kind, event.step
        if self.closed and kind is not EventKind.RESUME:
            raise ProofError("STEP-04", f"{self._name(event)} follows the close of the run")
        going_back = kind in (EventKind.RESUME, EventKind.ROLLBACK)
        due = self.step + 1 if kind in (EventKind.STEP, EventKind.SKIP, EventKind.GAP) or going_back else self.step
        if not (1 <= step <= due if going_back else step == due):
            raise ProofError("STEP-05", f"{self._name(event)} is about step {step}, but step {due} was due")
        count = due - step if going_back else None if kind is EventKind.GAP else 0
        if count is not None and event.count != count:
            raise ProofError(
                "STEP-06", f"{self._name(event)} states {event.count} steps, but the correct count is {count}"
            )
        self._check_committed(event)
        recorded = (self.known[step - 1] if step else None) if going_back else self.params
        contradicts = event.params is not None and recorded is not None and event.params != recorded
        if kind not in (EventKind.STEP, EventKind.GAP) and contradicts:
            raise ProofError(
                "STEP-08", f"{self._name(event)} at step {step} has other parameters than were recorded there"
            )

    def _check_committed(self, event: Event) -> None:
        if event.kind is EventKind.STEP:
            needed = self.start.commits
        elif event.kind is EventKind.CHECKPOINT and self.start.level is Level.L2:
            needed = STATES[:1]
        else:
            return
        roots = zip(STATES, (event.params, event.gradients, event.optimizer), strict=True)
        missing = [state for state, root in roots if root is None and state in needed]
        if missing:
            raise ProofError(
                "STEP-07",
                f"{self._name(event)} of step {event.step} commits to no {missing[0]}, which the run requires",
            )

    def _name(self, event: Event) -> str:
        return f"record {self.number} ({event.kind.name.lower()})"

    def end_segment(self, ended: int) -> Segment:
        """End the open segment, at ``ended`` (seconds since 1970), and return it; it has at least one record."""
        segment = self.open_segment(ended)
        self.segment += 1
        self._covered, self._coverage = self.coverage, Coverage(trailing=self._coverage.trailing)
        self._pending, self._counts, self._first_step, self._previous = [], Counts(), None, self.head
        return segment

    def open_segment(self, ended: int) -> Segment:
        """Return the open segment as it would be if it ended now, without ending it."""
        if not self._pending:
            raise ValueError("a segment without records")
        return Segment(
            run=self._run,
            index=self.segment,
            first_record=self.number - len(self._pending),
            last_record=self.number - 1,
            first_step=self._first_step or 0,
            last_step=self.step,
            previous=self._previous,
            head=self.head,
            steps_root=merkle.root(merkle.hash_leaves(self._pending)),
            params=self.params,
            counts=self._counts,
            ended=ended,
            closed=self.closed,
            coverage=self._coverage,
        )

    def accept(self, event: Event, data: bytes) -> None:
        """Append ``event``, whose encoded record ``make`` returned as ``data``."""
        kind = event.kind
        self.number += 1
        self.head = sha256(STEP_DOMAIN + data).digest()
        self._pending.append(data)
        self._counts += count_event(event)
        self._coverage = self._coverage.then(self._cover(event))
        if self._first_step is None:
            self._first_step = event.step
        self.closed, self.aborted = kind is EventKind.CLOSE, event.is_abort
        if kind is EventKind.STEP:
            self.step, self.params = event.step, event.params
        elif kind is EventKind.GAP:
            self.step, self.params = event.step + event.count - 1, None
        elif kind in (EventKind.RESUME, EventKind.ROLLBACK):
            self.step = event.step - 1
            self.params = event.params
            self.known.forget_after(self.step)
        elif event.params is not None:
            self.params = event.params
        if self.params is not None:
            self.known[self.step] = self.params

    def _cover(self, event: Event) -> Coverage:
        """Return the coverage of the next record alone (C6)."""
        kind, since = event.kind, self._coverage.trailing
        if kind is EventKind.GAP:
            self._unhashed = False
            return Coverage(distance=since + event.count, trailing=since + event.count, gaps=1)
        if kind in (EventKind.RESUME, EventKind.ROLLBACK):
            self._unhashed, step = False, event.params_step
            is_bound = event.params is not None and self.known[step] is not None
            return Coverage(trailing=step - self.known.find_last(step), unbound=int(not is_bound))
        steps = int(kind is EventKind.STEP)
        since, due = since + steps, self._unhashed or bool(steps)
        self._unhashed = due and event.params is None
        if event.params is None:
            return Coverage(steps=steps, distance=since, trailing=since)
        read = event.values.get(FROZEN_READ)
        return Coverage(
            steps=steps, committed=int(due), distance=since, frozen_reads=int(read == 1), frozen_reused=int(read == 0)
        )


_SAVED_FIELDS = tuple(each.name for each in fields(Chain) if each.name not in ("start", "known", "_pending"))


def verify_segment(chain: Chain, records: Iterable[bytes], ended: int) -> Segment:
    """Check that ``records`` continue ``chain`` and return their segment. The time ``ended`` is not verified.

    Raises:
        DecodeError, ProofError: as ``Chain.verify``; STEP-09 no record.
    """
    for data in records:
        chain.verify(data)
    if not chain.pending:
        raise ProofError("STEP-09", "a segment has no record")
    return chain.end_segment(ended)


def verify_run(start: RunStart, segments: Iterable[tuple[Segment, Sequence[bytes]]]) -> RunEnd:
    """Check published segments against their records, from the start on, and return the run's summary.

    Raises:
        DecodeError, ProofError: as ``verify_segment``; STEP-10 if a segment does not match its records.
    """
    chain, total = Chain(start), Counts()
    for stated, records in segments:
        if verify_segment(chain, records, stated.ended) != stated:
            raise ProofError("STEP-10", f"segment {stated.index} does not match its records")
        total += stated.counts
    return end_of(chain, total)


def verify_segments(start: RunStart, segments: Iterable[Segment]) -> RunEnd:
    """Check, without records, that published segments join without a break, and return the run's summary.

    Raises:
        ProofError: STEP-02 another run's, STEP-11 a segment that does not follow the one before it.
    """
    chain, total = Chain(start), Counts()
    for stated in segments:
        if stated.run != start.run:
            raise ProofError("STEP-02", f"segment {stated.index} belongs to another run")
        if (stated.index, stated.previous, stated.first_record) != (chain.segment, chain.head, chain.number):
            raise ProofError("STEP-11", f"segment {stated.index} does not follow segment {chain.segment - 1}")
        chain.segment, chain.head, chain.number = stated.index + 1, stated.head, stated.last_record + 1
        chain.step, chain.params, chain.closed = stated.last_step, stated.params, stated.closed
        total += stated.counts
    return replace(end_of(chain, total), coverage=None)


def end_of(chain: Chain, total: Counts) -> RunEnd:
    """Return the summary of a run up to the state of ``chain``, with the counts ``total``."""
    return RunEnd(
        run=chain.start.run,
        level=chain.start.level,
        head=chain.head,
        last_step=chain.step,
        params=chain.params,
        segments=chain.segment,
        counts=total,
        closed=chain.closed,
        from_known=chain.start.initial_params is not None,
        coverage=chain.coverage,
        by_coverage=BUDGET in chain.start.environment,
        aborted=chain.aborted,
    )

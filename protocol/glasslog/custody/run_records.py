"""The records of a training run: its start, one record per step, and the published segments (C1 to C6)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256
from struct import pack, unpack
from typing import Any, cast

from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.predicates.coverage import Coverage

RECORD_BYTES_MAX = 16_384
START_BYTES_MAX = 60_000
REASON_MAX = 200
VALUES_MAX = 64
FLOP_BYTES_MAX = 16
RUN_DOMAIN = b"glasslog/run/v1\x00"
VERSION = 1
STATES = "parameters", "gradients", "optimizer"
BUDGET = "weights-budget"  # an environment key: the percentage of training time that recording may take, or ``none``

# Names in a record's ``values`` that the recorder itself sets.
LOSS = "loss"
FROZEN_READ = "frozen/read"  # 1 if frozen tensors were hashed again for this record; 0 if their digests were reused
ROWS = "batch/rows"  # the number of dataset indices that the batch commitment covers
SHUFFLED = "batch/shuffled"  # 1 if those indices did not follow the dataset's own order
ABORTED = "run/aborted"  # 1 in a close if the job failed or was interrupted


class Level(IntEnum):
    """The level of detail that each step commits to (C2). At L0, any step may also commit to the parameters."""

    L0 = 0  # metadata: batch, seeds, loss, hyperparameters
    L2 = 2  # and all parameters


class EventKind(IntEnum):
    """The kind of event in a step record (C4)."""

    STEP = 1  # an update
    SKIP = 2  # an attempt that changed nothing
    GAP = 3  # ``count`` updates of which nothing is known
    RESUME = 4  # a new process continues at ``step``, and repeats ``count`` recorded steps
    ROLLBACK = 5  # the same process goes back; as RESUME
    CHECKPOINT = 6  # the state after ``step`` was saved
    CLOSE = 7


@dataclass(frozen=True, slots=True, kw_only=True)
class RunStart:
    """The commitment made before a run's first update (C1). Its hash is the run's id and the chain's first head.

    ``commits`` names the states whose roots every step records: a subsequence of ``STATES``, with ``parameters`` at L2
    but not at L0. ``salt`` is 32 random bytes, and ``started`` is in seconds since 1970. ``data_order`` commits to the
    data order: an order root, or the digest of seed and sampler state. ``environment`` and ``hyperparameters`` are
    text, and name organisations and versions, never persons.
    """

    name: str
    level: Level
    commits: tuple[str, ...]
    salt: bytes
    started: int = 0
    seed: int | None = None
    data_order: bytes | None = None
    dataset: bytes | None = None
    initial_params: bytes | None = None
    world_size: int = 1
    rank: int = 0
    hyperparameters: Mapping[str, str] = field(default_factory=dict[str, str])
    environment: Mapping[str, str] = field(default_factory=dict[str, str])

    @property
    def run(self) -> bytes:
        """The run's id: the domain-separated SHA-256 of its encoded start record."""
        return sha256(RUN_DOMAIN + self.encode()).digest()

    def encode(self) -> bytes:
        """Return the canonical bytes.

        Raises:
            DecodeError: STEP-01 if a value does not fit the format.
        """
        data = _encode_bounded([VERSION, *_plain(self)], START_BYTES_MAX)
        self.decode(data)  # never write what a reader would reject
        return data

    @classmethod
    def decode(cls, data: bytes) -> RunStart:
        """Return the start that ``data`` encodes.

        Raises:
            DecodeError: CBOR-nn, STEP-01.
        """
        items = _read_array(data, START_BYTES_MAX, 14)
        name, level, commits, salt, started, seed, order, dataset, initial, size, rank, hyper, environment = items[1:]
        _need(isinstance(name, str) and 0 < len(name) <= REASON_MAX, "its name")
        _need(level in (0, 2) and isinstance(level, int) and not isinstance(level, bool), "its level")
        stated = tuple(map(str, commits)) if isinstance(commits, list) else ()
        _need(commits == [state for state in STATES if state in stated], "what it commits to")
        _need((STATES[0] in stated) == (level == Level.L2), "what it commits to at its level")
        _need(_is_hash(salt) and _is_count(started), "its salt or time")
        _need(seed is None or _is_int(seed), "its seed")
        _need(all(value is None or _is_hash(value) for value in (order, dataset, initial)), "a root")
        _need(_is_count(size) and _is_count(rank) and int(rank) < int(size), "its world size and rank")  # type: ignore[arg-type]  # both are counts
        return cls(
            name=str(name),
            level=Level(cast("int", level)),
            commits=stated,
            salt=cast("bytes", salt),
            started=cast("int", started),
            seed=cast("int | None", seed),
            data_order=cast("bytes | None", order),
            dataset=cast("bytes | None", dataset),
            initial_params=cast("bytes | None", initial),
            world_size=cast("int", size),
            rank=cast("int", rank),
            hyperparameters=_read_texts(hyper),
            environment=_read_texts(environment),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """A training event, before it is added to the chain. Each root is 32 bytes, or None if it is not committed.

    ``values`` (loss, lr, clip ...) are committed as their binary64 bits, so NaN and infinity are allowed.
    """

    kind: EventKind
    step: int
    count: int = 0
    epoch: int = 0
    batch: bytes | None = None
    rng: bytes | None = None
    gradients: bytes | None = None
    params: bytes | None = None
    optimizer: bytes | None = None
    tokens: int = 0
    flop: int = 0
    values: Mapping[str, float] = field(default_factory=dict[str, float])
    reason: str = ""

    @property
    def rank_heads(self) -> bytes | None:
        """The root over all ranks' chain heads. A checkpoint or close stores it in the place of a step's batch."""
        return self.batch if self.kind in (EventKind.CHECKPOINT, EventKind.CLOSE) else None

    @property
    def checkpoint_files(self) -> bytes | None:
        """The commitment to a checkpoint's files, which it stores in the place of a step's RNG state."""
        return self.rng if self.kind is EventKind.CHECKPOINT else None

    @property
    def kit(self) -> bytes | None:
        """The digest of the replay kit of a job that resumes. A resume stores it in the place of a step's RNG state."""
        return self.rng if self.kind is EventKind.RESUME else None

    @property
    def averaged_copy(self) -> bytes | None:
        """The commitment to an averaged copy of the weights. A checkpoint stores it in the place of the gradients."""
        return self.gradients if self.kind is EventKind.CHECKPOINT else None

    @property
    def is_abort(self) -> bool:
        """Whether this closes a run whose job failed or was interrupted."""
        return self.kind is EventKind.CLOSE and self.values.get(ABORTED) == 1

    @property
    def params_step(self) -> int:
        """The step after which the parameter root was taken: for a resume or rollback, the step before ``step``."""
        return self.step - (self.kind in (EventKind.RESUME, EventKind.ROLLBACK))


@dataclass(frozen=True, slots=True)
class Record:
    """A link of the hash chain: an event, its number in the run, and the previous head."""

    run: bytes
    number: int
    previous: bytes
    event: Event

    def encode(self) -> bytes:
        """Return the canonical bytes.

        Raises:
            DecodeError: STEP-01 if a value does not fit the format.
        """
        event = self.event
        bits: codec.Map = {name: pack(">d", value) for name, value in event.values.items()}
        flop = event.flop.to_bytes((event.flop.bit_length() + 7) // 8, "big")
        items: list[codec.Value] = [
            VERSION,
            self.run,
            self.number,
            self.previous,
            int(event.kind),
            event.step,
            event.count,
            event.epoch,
            event.batch,
            event.rng,
            event.gradients,
            event.params,
            event.optimizer,
            event.tokens,
            flop,
            bits,
            event.reason,
        ]
        data = _encode_bounded(items, RECORD_BYTES_MAX)
        self.decode(data)  # never write what a reader would reject
        return data

    @classmethod
    def decode(cls, data: bytes) -> Record:
        """Return the record that ``data`` encodes.

        Raises:
            DecodeError: CBOR-nn, STEP-01.
        """
        items = _read_array(data, RECORD_BYTES_MAX, 17)
        _, run, number, previous, kind, step, count, epoch, *roots, tokens, flop, bits, reason = items
        _need(_is_hash(run) and _is_hash(previous), "its run or previous head")
        _need(all(map(_is_count, (number, step, count, epoch, tokens))), "a number")
        _need(_is_count(kind) and kind in _KINDS, "its kind")
        _need(all(map(_is_root, roots)), "a root")
        _need(isinstance(flop, bytes) and len(flop) <= FLOP_BYTES_MAX and flop[:1] != b"\x00", "its FLOP")
        _need(isinstance(reason, str) and len(reason) <= REASON_MAX, "its reason")
        _check_bits(bits)
        return cls.from_items(items)

    @classmethod
    def from_items(cls, items: Sequence[Any]) -> Record:
        """Return the record with these decoded CBOR items, whose bytes ``decode`` has accepted."""
        _, run, number, previous, kind, step, count, epoch, batch, rng, gradients, params, optimizer = items[:13]
        tokens, flop, bits, reason = items[13:]
        event = Event(
            kind=_KINDS[kind],
            step=step,
            count=count,
            epoch=epoch,
            batch=batch,
            rng=rng,
            gradients=gradients,
            params=params,
            optimizer=optimizer,
            tokens=tokens,
            flop=int.from_bytes(flop, "big"),
            values={name: unpack(">d", value)[0] for name, value in bits.items()},
            reason=reason,
        )
        return cls(run, number, previous, event)


@dataclass(frozen=True, slots=True, kw_only=True)
class Counts:
    """Event counts for part of a run. ``redone`` steps were recorded before, and ``missing`` ones never were (C5).

    ``unbound`` counts the resumes and rollbacks that do not commit to the parameters from which they continued.
    """

    steps: int = 0
    skips: int = 0
    gaps: int = 0
    missing: int = 0
    resumes: int = 0
    rollbacks: int = 0
    redone: int = 0
    unbound: int = 0
    checkpoints: int = 0
    tokens: int = 0
    flop: int = 0

    def __add__(self, other: Counts) -> Counts:
        return Counts(
            steps=self.steps + other.steps,
            skips=self.skips + other.skips,
            gaps=self.gaps + other.gaps,
            missing=self.missing + other.missing,
            resumes=self.resumes + other.resumes,
            rollbacks=self.rollbacks + other.rollbacks,
            redone=self.redone + other.redone,
            unbound=self.unbound + other.unbound,
            checkpoints=self.checkpoints + other.checkpoints,
            tokens=self.tokens + other.tokens,
            flop=self.flop + other.flop,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment:
    """The published summary of consecutive records, as a ``training-segment`` attestation carries it (C6).

    ``first_step`` is the first step that the segment does and ``last_step`` where it ends; records count from 0.
    ``steps_root`` is the RFC 9162 root over the records; ``params`` the parameters at the end, where known; ``ended``
    the recorder's clock, in seconds since 1970. ``coverage`` is computed from the records, and is not encoded.
    """

    run: bytes
    index: int
    first_record: int
    last_record: int
    first_step: int
    last_step: int
    previous: bytes
    head: bytes
    steps_root: bytes
    params: bytes | None
    counts: Counts
    ended: int
    closed: bool = False
    coverage: Coverage | None = field(default=None, compare=False)

    def encode(self) -> bytes:
        """Return the canonical bytes, as they are spooled.

        Raises:
            DecodeError: STEP-01.
        """
        counts = [getattr(self.counts, counter.name) for counter in fields(Counts)]
        flop = counts.pop()
        wide: list[codec.Value] = [*counts, flop.to_bytes((flop.bit_length() + 7) // 8, "big")]
        items = [getattr(self, attribute.name) for attribute in fields(self)]
        return _encode_bounded([VERSION, *items[:-4], wide, self.ended, self.closed], RECORD_BYTES_MAX)

    @classmethod
    def decode(cls, data: bytes) -> Segment:
        """Return the segment that ``data`` encodes.

        Raises:
            DecodeError: CBOR-nn, STEP-01.
        """
        items = _read_array(data, RECORD_BYTES_MAX, 14)
        run, index, first, last, first_step, last_step, previous, head, root, params, counts, ended, closed = items[1:]
        _need(all(_is_hash(value) for value in (run, previous, head, root)), "a hash")
        _need(params is None or _is_hash(params), "its parameters' root")
        _need(all(_is_count(value) for value in (index, first, last, first_step, last_step)), "a number")
        _need(_is_count(ended), "its time")
        _need(isinstance(closed, bool) and isinstance(counts, list) and len(counts) == 11, "its counts")
        *numbers, flop = counts if isinstance(counts, list) else []
        _need(all(_is_count(value) for value in numbers), "its counts")
        _need(isinstance(flop, bytes) and len(flop) <= FLOP_BYTES_MAX and flop[:1] != b"\x00", "its FLOP")
        _need(int(first) <= int(last), "the order of its records")  # type: ignore[arg-type]  # both are counts
        names = [counter.name for counter in fields(Counts)]
        values = [*cast("list[int]", numbers), int.from_bytes(cast("bytes", flop), "big")]
        return cls(
            run=cast("bytes", run),
            index=cast("int", index),
            first_record=cast("int", first),
            last_record=cast("int", last),
            first_step=cast("int", first_step),
            last_step=cast("int", last_step),
            previous=cast("bytes", previous),
            head=cast("bytes", head),
            steps_root=cast("bytes", root),
            params=cast("bytes | None", params),
            counts=Counts(**dict(zip(names, values, strict=True))),
            ended=cast("int", ended),
            closed=closed is True,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RunEnd:
    """The summary of a whole training run, according to its records. ``coverage`` is None if only segments were read.

    ``by_coverage`` is set if the start has the key ``BUDGET``, so that the coverage counts at any level.
    ``aborted`` is set if the run is ``closed`` because its job failed or was interrupted.
    """

    run: bytes
    level: Level
    head: bytes
    last_step: int
    params: bytes | None
    segments: int
    counts: Counts
    closed: bool
    from_known: bool
    coverage: Coverage | None = field(default=None, compare=False)
    by_coverage: bool = False
    aborted: bool = field(default=False, compare=False)

    @property
    def every_update_committed(self) -> bool:
        """Whether every weight update is committed (C2).

        That needs known initial parameters, a weight commitment at every step, no gap, and no resume from uncommitted
        parameters.
        """
        if self.by_coverage and self.coverage is not None:
            return self.from_known and self.coverage.is_complete
        return self.level is Level.L2 and self.from_known and self.counts.gaps == self.counts.unbound == 0


def count_event(event: Event) -> Counts:
    """Return one event's contribution to its run's counts."""
    kind, count = event.kind, event.count
    if kind is EventKind.STEP:
        return _count_step(event.tokens, event.flop)
    back = kind in (EventKind.RESUME, EventKind.ROLLBACK)
    return Counts(
        skips=int(kind is EventKind.SKIP),
        gaps=int(kind is EventKind.GAP),
        missing=count if kind is EventKind.GAP else 0,
        resumes=int(kind is EventKind.RESUME),
        rollbacks=int(kind is EventKind.ROLLBACK),
        redone=count if back else 0,
        unbound=int(back and event.params is None),
        checkpoints=int(kind is EventKind.CHECKPOINT),
        tokens=event.tokens,
        flop=event.flop,
    )


@lru_cache(1)  # most steps are like the one before
def _count_step(tokens: int, flop: int) -> Counts:
    return Counts(steps=1, tokens=tokens, flop=flop)


# --- bytes ------------------------------------------------------------------------------------------

_KINDS: Mapping[object, EventKind] = {int(kind): kind for kind in EventKind}


def _plain(start: RunStart) -> list[codec.Value]:
    values = [getattr(start, attribute.name) for attribute in fields(start)]
    return [_plain_value(value) for value in values]


def _plain_value(value: object) -> codec.Value:
    if isinstance(value, Level):
        return int(value)
    if isinstance(value, tuple):
        return list[codec.Value](cast("tuple[str, ...]", value))
    if isinstance(value, Mapping):
        return dict(cast("codec.Map", value))
    return cast("codec.Value", value)


def _encode_bounded(items: list[codec.Value], size_max: int) -> bytes:
    try:
        data = codec.encode(items)
    except (TypeError, ValueError) as error:
        raise DecodeError("STEP-01", f"the value cannot be recorded: {error}") from error
    if len(data) > size_max:
        raise DecodeError("STEP-01", f"{len(data)} bytes, at most {size_max} allowed")
    return data


def _read_array(data: bytes, size_max: int, length: int) -> list[codec.Value]:
    value = codec.decode(data, size_max=size_max, items_max=4_096)
    if not isinstance(value, list) or len(value) != length or not _is_count(value[0]) or value[0] != VERSION:
        raise DecodeError("STEP-01", f"not an array of {length} items, version {VERSION}")
    return value


def _need(is_valid: bool, what: str) -> None:
    if not is_valid:
        raise DecodeError("STEP-01", f"invalid run record: {what} has another type or size than the format allows")


def _is_hash(value: object) -> bool:
    return isinstance(value, bytes) and len(value) == 32


def _is_root(value: object) -> bool:
    return value is None or (isinstance(value, bytes) and len(value) == 32)


def _is_int(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _is_count(value: object) -> bool:
    return type(value) is int and 0 <= value < 1 << 63


def _read_texts(value: codec.Value) -> dict[str, str]:
    if not isinstance(value, dict):
        raise DecodeError("STEP-01", "expected a map of texts")
    found = dict[str, str]()
    for key, item in value.items():
        if not isinstance(key, str) or not isinstance(item, str):
            raise DecodeError("STEP-01", "a map of texts has a key or value that is not text")
        found[key] = item
    return found


def _check_bits(value: codec.Value) -> None:
    if not isinstance(value, dict) or len(value) > VALUES_MAX:
        raise DecodeError("STEP-01", f"the values are not a map of at most {VALUES_MAX}")
    for key, item in value.items():
        if not isinstance(key, str) or not isinstance(item, bytes) or len(item) != 8:
            raise DecodeError("STEP-01", "a recorded value, such as the loss, is not 8 bytes or has no text name")

"""The framework-independent ``Recorder``, which never blocks or crashes a training run (C7)."""

from __future__ import annotations

import os
import re
import secrets
import sys
import time
from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Any, Self

from glasslog.custody import STATES, Chain, Counts, Event, EventKind, Level, Roots, RunEnd, RunStart
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.recorder._artifact_locations import RunInputs, add_inputs
from glasslog_lab.recorder._digests import Memory, State, batch_digest, content_root, read_state
from glasslog_lab.recorder._environment import DATASETS, WEIGHTS, describe_claim, describe_environment
from glasslog_lab.recorder._exit_report import note
from glasslog_lab.recorder._journal import Journal, JournalFile, read_journal
from glasslog_lab.recorder._journal_writer import Writer
from glasslog_lab.recorder._tensor_lists import SavedState, write_state

CLOSE_SECONDS = 10.0
FLUSH_SECONDS = 2.0
_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,99}")

Tensors = Iterable[Memory] | State | bytes | None  # tensors, their digests, their root, or None for no commitment


class Recorder:
    """A recorder that writes one process's training run to ``folder/<name>.journal``.

    Call ``begin``, then ``step`` after each update, then ``close``. A failure while recording becomes a declared gap
    and one warning. Tensor arguments take ``Memory`` objects or a precomputed 32-byte digest.

    Args:
        folder: The folder for the journal.
        name: The run's name. A number is appended if a different run already has it.
        level: ``L2`` commits to the parameters after every step; ``L0`` does not.
        commits: Further state that every step must commit to: ``gradients``, ``optimizer``.
        every: End a segment after this many records (steps or skips). A checkpoint also ends one.
        seconds: End a segment after this much time.
        strict: Make ``begin`` raise if the folder is not writable or the journal is damaged.
        seed: The random seed. The run commits to this and all following arguments before its first update.
        data_order: A digest of the order of the training data.
        dataset: The dataset's records root.
        hyperparameters: Names and values, as strings.
        world_size: The number of processes in a distributed run.
        rank: This process's rank.
        environment: Facts to add to the detected software environment.

    Raises:
        OperatingError: RECORD-06 if ``name``, ``level``, ``every`` or ``seconds`` is invalid.
        ValueError: ``commits`` has an unknown name.
    """

    begun_here = False  # whether this process has begun any run

    def __init__(  # noqa: PLR0913  what a run commits to, each by its name
        self,
        folder: Path | str,
        name: str = "run",
        *,
        level: Level = Level.L2,
        commits: Collection[str] = (),
        every: int | None = None,
        seconds: float | None = None,
        budget: float | None = None,
        strict: bool = False,
        seed: int | None = None,
        data_order: bytes | None = None,
        dataset: bytes | None = None,
        hyperparameters: Mapping[str, str] | None = None,
        world_size: int = 1,
        rank: int = 0,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        if not _NAME.fullmatch(name):
            refuse("RECORD-06", f"a run's name may contain letters, digits, '.', '_' and '-', not {name!r:.60}")
        every, seconds = 100 if every is None else every, 60.0 if seconds is None else seconds
        self.budget = budget
        if every < 1 or not seconds > 0:
            refuse("RECORD-06", f"a segment of {every} records or {seconds} seconds cannot be recorded")
        if level not in list(Level):
            refuse("RECORD-06", f"level {level!r:.20} cannot be recorded")
        self.level = level = Level(level)  # the command line passes a plain number
        self._folder, self._name = Path(folder), name
        self._saved: tuple[int, State] | None = None
        self._every, self._seconds, self._strict = every, seconds, strict
        self._start = RunStart(
            name=name, level=level, commits=_commits(level, commits), salt=secrets.token_bytes(32),
            started=int(time.time()), seed=seed, data_order=data_order, dataset=dataset, world_size=world_size,
            rank=rank, hyperparameters=dict(hyperparameters or {}), environment=dict(environment or {}),
        )  # fmt: skip
        self._writer: Writer | None = None
        self._step = 0
        self._pid = os.getpid()
        self._began = self._spent = 0.0
        self._warned = self._warned_beside = False
        self._line = ""
        self._last_root: bytes | None = None
        self._state: State | None = None
        self._roots = Roots()  # of the steps that this recorder has seen
        self._path: Path | None = None
        self._counts = Counts()
        self._end: RunEnd | None = None
        self._changed = False
        self._outside = 0  # calls made before begin or after close

    def begin(self, params: Tensors = None, *, first_step: int | None = None, apart_from: Collection[str] = ()) -> Self:
        """Commit to the run's initial state, or resume the matching journal in the folder.

        Args:
            params: The parameters before the next update.
            first_step: The next step's number. By default it follows the recorded step with these parameters.
            apart_from: Names of runs that must not be resumed.

        Returns:
            This recorder.

        Raises:
            OperatingError: RECORD-01 to RECORD-05, only with ``strict``.
        """
        self._began = time.perf_counter()
        Recorder.begun_here = True
        try:
            self._begin(self._try_root(params, strict=self._strict), first_step, apart_from)
        except Exception as error:
            if self._strict:
                if isinstance(error, OperatingError):
                    raise
                raise OperatingError("RECORD-05", f"the recorder cannot begin: {error}") from error
            self._warn(f"{type(error).__name__}: {error}")
        return self

    def step(  # noqa: PLR0913  what a step commits to, each by its name
        self,
        params: Tensors = None,
        *,
        batch: Tensors = None,
        gradients: Tensors = None,
        optimizer: Tensors = None,
        rng: bytes | None = None,
        values: Mapping[str, float] | None = None,
        tokens: int = 0,
        flop: int = 0,
        epoch: int = 0,
    ) -> None:
        """Record one update. Call it before the next update, because tensors are hashed during the call.

        Args:
            params: The parameters after the update; required at level ``L2``.
            batch: The input batch.
            gradients: The gradients that were applied.
            optimizer: The optimizer's state.
            rng: A digest of the random number generator's state.
            values: Metrics such as the loss.
            tokens: The number of tokens in this step.
            flop: The floating-point operations of this step.
            epoch: The current epoch.
        """
        self._step += 1
        self._put(
            EventKind.STEP, self._step, params=params, batch=batch, gradients=gradients, optimizer=optimizer, rng=rng,
            values=values, tokens=tokens, flop=flop, epoch=epoch,
        )  # fmt: skip

    def skip(
        self, *, batch: Tensors = None, values: Mapping[str, float] | None = None, reason: str = "", epoch: int = 0
    ) -> None:
        """Record a step that changed nothing, for example after a gradient overflow.

        Args:
            batch: The input batch.
            values: Metrics such as the loss.
            reason: The cause of the skip.
            epoch: The current epoch.
        """
        self._put(EventKind.SKIP, self._step + 1, batch=batch, values=values, reason=reason, epoch=epoch)

    def checkpoint(self, params: Tensors = None, optimizer: Tensors = None, *, files: bytes | None = None) -> None:
        """Record that a checkpoint of ``params`` (by default the last step's) and ``optimizer`` state was saved."""
        saved = self._last_root if params is None else params
        self._put(EventKind.CHECKPOINT, self._step, params=saved, optimizer=optimizer, rng=files)

    def rollback(self, to_step: int, params: Tensors = None, reason: str = "") -> None:
        """Record a rollback to the state after ``to_step``, with the restored ``params`` and a ``reason``."""
        count, self._step = self._step - to_step, to_step
        self._put(EventKind.ROLLBACK, to_step + 1, count=count, params=params, reason=reason)

    def list_changed(self, params: Iterable[Memory]) -> list[str]:
        """Return the names of the tensors in ``params`` that changed since they were last recorded."""
        with self.measure():
            return self._state.list_changed(params) if self._state else []

    def declare_change(self, params: Tensors, reason: str) -> None:
        """Declare that the parameters were changed to ``params`` outside a step, for the given ``reason``.

        This is recorded as a rollback if they equal those of a recorded step, otherwise as a gap.
        """
        root = self._try_root(params, strict=False)
        known = None if root is None else self._roots.find(root)
        if known is not None:
            self.rollback(known, root, reason)
        else:
            self._put(EventKind.GAP, self._step + 1, reason=reason)

    def replace_state(self, state: State) -> None:
        """Replace the last step's digests with ``state``, which adds bfloat16 digests. Ignored if the roots differ."""
        if state.root == self._last_root:
            self._state = state

    def save_state(self) -> None:
        """Store the last step's tensor digests beside the journal (C11), as is done at start, checkpoints and close."""
        current, step = self.state, self._step
        if current is not None and (step, current) != self._saved:
            self._saved = step, current
            self.write_beside(lambda path: write_state(path, SavedState(step, current.root, *current.list_tensors())))

    def add_inputs(self, inputs: RunInputs) -> None:
        """Store the locations of the run's base model, datasets or outputs beside the journal (C12)."""
        if inputs != RunInputs():
            self.write_beside(lambda path: add_inputs(path, inputs))

    def flush(self) -> None:
        """Wait at most two seconds until everything recorded so far is written."""
        if self._writer is not None and os.getpid() == self._pid:
            with self.measure():
                self._writer.flush(FLUSH_SECONDS)

    def rest(self) -> None:
        """Release the journal's file and thread until the next record. The run stays open."""
        if self._writer is not None and os.getpid() == self._pid:
            self._writer.finish(CLOSE_SECONDS)

    def knows(self, root: bytes) -> bool:
        """Return whether ``root`` is the parameters' root at the start or after a step that was not rolled back."""
        return self._roots.find(root) is not None

    def close(self, reason: str = "") -> str:
        """End the run, waiting at most ten seconds for the disk.

        Args:
            reason: A description of any unrecorded change to the parameters after the last step.

        Returns:
            A one-line summary of the run.
        """
        writer = self._writer
        if writer is None or os.getpid() != self._pid:
            outside = f"; {self._outside:,} calls came when no run was being recorded" if self._outside else ""
            return (self._line or "not recorded") + outside
        self._put(EventKind.CLOSE, self._step, reason=reason)
        elapsed = time.perf_counter() - self._began
        share = 100 * self._spent / elapsed if elapsed else 0.0
        done = writer.finish(CLOSE_SECONDS)
        self._writer = None
        self._counts, self._end = writer.counts, writer.end
        if writer.faults:
            self._warn(writer.faults[-1])
        self._line = f"{describe_counts(writer.counts)}, {share:.1f} % of step time"
        self._line += "" if done else "; the last records are not written"
        return self._line

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def measure(self) -> Generator[None]:
        """Count the time spent in this context as recording overhead."""
        began = time.perf_counter()
        try:
            yield
        finally:
            self._spent += time.perf_counter() - began

    @property
    def steps(self) -> int:
        """The number of the last step."""
        return self._step

    @property
    def state(self) -> State | None:
        """The tensors' digests after the last step; None if that step did not record them."""
        return self._state if self._state is not None and self._state.root == self._last_root else None

    @property
    def began(self) -> bool:
        """Whether a run is being recorded."""
        return self._writer is not None

    @property
    def start(self) -> RunStart:
        """The start record, which the run commits to before its first update."""
        return self._start

    @property
    def claim(self) -> str:
        """A sentence saying which weights the run covers and whether every update is committed; empty until closed."""
        return "" if self._end is None else describe_claim(self._start, self._end)

    @property
    def path(self) -> Path | None:
        """The journal's path, or None before ``begin``."""
        return self._path

    @property
    def counts(self) -> Counts:
        """The numbers of steps, skips, gaps, resumes and rollbacks written so far, excluding queued events."""
        return self._counts if self._writer is None else self._writer.counts

    def fault(self, error: Exception) -> None:
        """Warn about an ``error`` in the code that feeds this recorder. The affected step becomes a gap."""
        self._warn(f"{type(error).__name__}: {error}")

    def _begin(self, root: bytes | None, first_step: int | None, apart_from: Collection[str]) -> None:
        environment = {**describe_environment(), **self._start.environment}
        self._start = replace(self._start, initial_params=root, environment=environment)
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            file, resumed = self._open(root, first_step, apart_from)
        except (OSError, OperatingError) as error:
            if self._strict:
                raise
            self._warn(str(error))
            file, resumed = JournalFile(self._folder / f"{self._name}.journal"), None  # retried with each record
        chain = resumed.chain if resumed else Chain(self._start)
        self._start = chain.start
        self._roots = deepcopy(chain.known)
        self._path = file.path
        self._writer = Writer(chain, file, every=self._every, seconds=self._seconds)
        if resumed:
            self._writer.counts = resumed.counts
            self._resume(resumed, root, first_step)
        else:
            self._last_root = root
        self.save_state()

    def write_beside(self, write: Callable[[Path], None]) -> None:
        """Write a file beside the journal in the background. A failure is a warning and leaves the chain complete."""
        path = self._path

        def task() -> None:
            try:
                if path is not None and path.exists():
                    write(path)
            except Exception as error:  # noqa: BLE001  no gap: the chain does not depend on the file
                if not self._warned_beside:
                    self._warned_beside = True
                    _print_warning(
                        f"RECORD-05 a file beside {path} was not written: {error}. The journal is not affected."
                    )

        if self._writer is not None and os.getpid() == self._pid:
            self._writer.submit(task)

    def _open(
        self, root: bytes | None, first_step: int | None, apart_from: Collection[str]
    ) -> tuple[JournalFile, Journal | None]:
        """Open the journal to resume, or a new one under the first name that no other process claims."""
        while True:
            path, resumed = self._find(root, first_step, apart_from)
            if resumed is None:
                self._start = replace(self._start, name=path.stem)
            file = JournalFile(path, resumed.size if resumed else 0)
            with suppress(BlockingIOError, FileExistsError):
                file.open(resumed.chain.start if resumed else self._start)
                return file, resumed

    def _try_root(self, params: Tensors, *, strict: bool) -> bytes | None:
        try:
            return self._params_root(params)
        except Exception as error:
            if strict:
                raise
            self._warn(f"{type(error).__name__}: {error}")
            return None

    def _find(
        self, root: bytes | None, first_step: int | None, apart_from: Collection[str]
    ) -> tuple[Path, Journal | None]:
        """Return the journal to resume, or the first unused path."""
        number = 1
        while True:
            stem = self._name if number == 1 else f"{self._name}-{number}"
            number += 1
            if stem in apart_from:
                continue
            path = self._folder / f"{stem}.journal"
            if not path.exists():
                return path, None
            try:
                found = path.stat()
                chain = _read_chain(path, found.st_size, found.st_mtime_ns)
                if self._is_same(chain, root, first_step) and not _is_locked(path):
                    return path, read_journal(path)
            except OperatingError as error:
                if _is_locked(path):  # another process is creating it
                    continue
                if self._strict and error.code == "FILE-01":
                    raise OperatingError("RECORD-01", error.fact) from error  # the code that programs expect
                if self._strict:
                    raise
                self._warn(str(error))

    def _is_same(self, chain: Chain, root: bytes | None, first_step: int | None) -> bool:
        """Return whether an existing journal belongs to the run that is starting."""
        weights = [start.environment.get(WEIGHTS) for start in (self._start, chain.start)]
        if None not in weights and weights[0] != weights[1]:
            return False
        if (datasets := _list_datasets(self._start)) and datasets != _list_datasets(chain.start):
            return False  # that run did not commit to these datasets
        if first_step is not None and first_step > 1:
            return True
        known = None if root is None else chain.known.find(root)
        if chain.closed:
            return bool(known)  # restarting from step 0 is a new run
        return known is not None or root is None or chain.params is None or chain.step == 0

    def _resume(self, journal: Journal, root: bytes | None, first_step: int | None) -> None:
        chain = journal.chain
        reason = f"{journal.torn} torn bytes were cut; " if journal.torn else ""
        reason += "after a close" if chain.closed else "the process before it ended without closing"
        if first_step is None:
            found = None if root is None else chain.known.find(root)
            first_step = (chain.step if found is None else found) + 1
            if found is None and root is not None:
                reason += "; its parameters are none of those recorded"
        elif root is not None and chain.known[first_step - 1] not in (None, root):
            reason, root = f"{reason}; its parameters differ from those of step {first_step - 1}", None
        if first_step == chain.step + 1 and chain.known[chain.step] not in (None, root):
            root = None
        self._step = first_step - 1
        count = max(0, chain.step + 1 - first_step)
        self._put(EventKind.RESUME, first_step, count=count, params=root, reason=reason)

    def _params_root(self, tensors: Tensors) -> bytes | None:
        if tensors is None or isinstance(tensors, bytes):
            return tensors
        state = tensors if isinstance(tensors, State) else read_state(tensors)
        self._changed = self._state is not None and self._state.form != state.form
        self._state = state
        return state.root

    def _put(self, kind: EventKind, step: int, **fields: Any) -> None:  # noqa: ANN401 - as ``_build_event`` takes it
        """Build an event and queue it for the writer. Any failure becomes a gap and a warning."""
        writer = self._writer
        with self.measure():
            try:
                if writer is None:
                    self._outside += 1
                    self._warn(f"no run is open: {'close was called before' if self._line else 'begin was not called'}")
                elif os.getpid() == self._pid:
                    self._enqueue(writer, kind, step, fields)
            except Exception as error:  # noqa: BLE001  a training goes on, whatever is wrong with its recorder
                self._warn(f"{type(error).__name__}: {error}")

    def _build_event(
        self,
        kind: EventKind,
        step: int,
        *,
        params: Tensors = None,
        batch: Tensors = None,
        gradients: Tensors = None,
        optimizer: Tensors = None,
        values: Mapping[str, float] | None = None,
        reason: str = "",
        **others: Any,  # noqa: ANN401 - as ``Event`` takes it
    ) -> Event:
        return Event(
            kind=kind, step=step, batch=_root(batch() if callable(batch) else batch, batch_digest),
            gradients=_root(gradients),
            params=self._params_root(params), optimizer=_root(optimizer), reason=reason[:200],
            values={name: float(value() if callable(value) else value) for name, value in (values or {}).items()},
            **others,
        )  # fmt: skip

    def _enqueue(self, writer: Writer, kind: EventKind, step: int, fields: dict[str, Any]) -> None:
        self._changed = False
        try:
            event = self._build_event(kind, step, **fields)
        except Exception as error:
            if kind is not EventKind.STEP:  # a missing step shows in the step numbers
                self._put_gap(writer, self._step + 1, f"{type(error).__name__}: {error}")
            raise
        if kind in (EventKind.STEP, EventKind.GAP) or event.params is not None:
            self._last_root = event.params
        if kind is EventKind.ROLLBACK:
            self._roots.forget_after(event.step - 1)
        if kind is EventKind.STEP and event.params is not None:
            self._roots[event.step] = event.params
        fact = "the tensors are not those of the step before, so updates of some are not recorded"
        if self._changed and kind is not EventKind.ROLLBACK:
            self._put_gap(writer, event.step + (kind is not EventKind.STEP), fact)
        if kind in (EventKind.CHECKPOINT, EventKind.CLOSE):
            self.save_state()  # first, so that a kill never leaves the record without its list
        writer.put(event)
        if self._changed and kind is EventKind.ROLLBACK:
            self._put_gap(writer, event.step, fact)
        if writer.faults:
            self._warn(writer.faults[-1])

    def _put_gap(self, writer: Writer, step: int, reason: str) -> None:
        """Record a gap (an unrecorded change) explicitly, because no step number is missing to reveal it."""
        writer.put(Event(kind=EventKind.GAP, step=step, count=0, reason=reason[:200]))
        self._warn(reason)

    def _warn(self, fact: str) -> None:
        if self._warned:
            return
        self._warned = True
        warn(fact)


def warn(fact: str) -> None:
    """Print a RECORD-05 warning, and note it for the final report of ``glasslog record``."""
    note("fault", fact)
    _print_warning(f"RECORD-05 {fact}. Training continues; lost records become a declared gap.")


def _print_warning(line: str) -> None:
    with suppress(OSError, ValueError):
        sys.stderr.write(f"{line}\n")


def _list_datasets(start: RunStart) -> set[str]:
    return {*start.environment.get(DATASETS, "").split(), *([start.dataset.hex()] if start.dataset else [])}


def describe_counts(counts: Counts) -> str:
    """Format a run's counts for its summary line."""
    missing = f" of {counts.missing:,} steps" if counts.missing else ""
    seams = f", {counts.resumes} resumed" if counts.resumes else ""
    back = f", {counts.rollbacks} rolled back" if counts.rollbacks else ""
    unbound = f", {counts.unbound} times from parameters that are not recorded" if counts.unbound else ""
    return f"{counts.steps:,} steps, {counts.skips:,} skipped, {counts.gaps} gaps{missing}{seams}{back}{unbound}"


def _commits(level: Level, more: Collection[str]) -> tuple[str, ...]:
    states = {*more, *(STATES[:1] if level is Level.L2 else ())}
    if (level is not Level.L2 and STATES[0] in states) or not states <= set(STATES):
        raise ValueError(f"commits may contain {', '.join(STATES[1:])}; parameters are committed only at level L2")
    return tuple(state for state in STATES if state in states)


def _root(tensors: Tensors, digest: Callable[[Iterable[Memory]], bytes] = content_root) -> bytes | None:
    if isinstance(tensors, State):
        return tensors.root
    return tensors if tensors is None or isinstance(tensors, bytes) else digest(tensors)


@lru_cache(10_000)
def _read_chain(path: Path, _size: int, _changed: int) -> Chain:
    """Return a journal's chain, cached because each run of a sweep inspects all earlier journals."""
    return read_journal(path).chain


def _is_locked(path: Path) -> bool:
    import fcntl

    try:
        with path.open("rb") as stream:
            fcntl.flock(stream, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return True
    return False

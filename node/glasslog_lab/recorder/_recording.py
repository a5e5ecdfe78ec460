"""The framework-independent ``Recorder``, which never blocks or crashes a training run (C7)."""

from __future__ import annotations

import os
import secrets
import sys
import time
from collections import deque
from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Self

from glasslog.custody import Chain, Counts, Event, EventKind, Level, Roots, RunEnd, RunStart
from glasslog.custody.run_records import ABORTED
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._budget import Budget
from glasslog_lab.recorder._job_failure import has_failed, is_in_signal_handler
from glasslog_lab.recorder._journal_cache import JournalCache
from glasslog_lab.recorder._journal_choice import OriginTest, open_journal
from glasslog_lab.recorder._journal_writer import Draft, MergeHeads, Values, Writer
from glasslog_lab.recorder._resume_record import FOREIGN_WEIGHTS, describe_resume, is_foreign
from glasslog_lab.recorder.artifact_locations import RunInputs, add_inputs, name_models
from glasslog_lab.recorder.digests import (
    Deferred,
    Later,
    Memory,
    State,
    Tensors,
    batch_digest,
    hash_tensors,
    root_of,
)
from glasslog_lab.recorder.environment import (
    BUDGET,
    DATASETS,
    LOSS_CURVE,
    describe_claim,
    describe_counts,
    describe_environment,
    read_kit_digest,
)
from glasslog_lab.recorder.exit_report import note, print_warning
from glasslog_lab.recorder.journal import Journal, JournalFile
from glasslog_lab.recorder.recorder_options import (
    DEFAULT_EVERY,
    DEFAULT_SECONDS,
    check_dataset_count,
    check_name,
    choose_level,
    choose_segment_limits,
    fit_start,
    list_commits,
)
from glasslog_lab.recorder.tensor_lists import SavedState, write_state

CLOSE_SECONDS = 10.0
FLUSH_SECONDS = 2.0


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
            The default is 100, or 50,000 with a budget.
        seconds: End a segment after this much time. The default is a minute, or an hour with a budget.
        budget: The percentage of training time that recording may take. The run is then at level ``L0``, and hashes
            the parameters at the start, at checkpoints, at the end, and after as many steps as the budget allows.
        publish_loss: Put a downsampled curve of the steps' value ``loss`` into the run's public attestations.
        teachers: Models whose outputs affect the updates, such as a distillation teacher or a reward model. Each is a
            folder, a file, an ``hf://`` URL, an attestation, or the name or URL of a model behind an API.
        evaluators: Models that do not affect the updates, in the same forms.
        strict: Make ``begin`` raise if the folder is not writable or the journal is damaged.
        seed: The random seed. The run commits to this and all following arguments before its first update.
        data_order: A digest of the order of the training data.
        dataset: The dataset's records root.
        hyperparameters: Names and values, as strings.
        world_size: The number of processes in a distributed run.
        rank: This process's rank.
        environment: Facts to add to the detected software environment.

    Raises:
        OperatingError: RECORD-06 if ``name``, ``level``, ``every``, ``seconds`` or ``budget`` is invalid, or
            if the run declares more than 900 datasets.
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
        every: int = DEFAULT_EVERY,
        seconds: float = DEFAULT_SECONDS,
        budget: float | None = None,
        publish_loss: bool = False,
        teachers: Iterable[Path | str] = (),
        evaluators: Iterable[Path | str] = (),
        strict: bool = False,
        seed: int | None = None,
        data_order: bytes | None = None,
        dataset: bytes | None = None,
        hyperparameters: Mapping[str, str] | None = None,
        world_size: int = 1,
        rank: int = 0,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        check_name(name)
        check_dataset_count(len((environment or {}).get(DATASETS, "").split()))
        self.segment_limits = choose_segment_limits(every, seconds, budget)
        self.level = level = choose_level(level, budget)
        self.budget = Budget(budget)
        environment = {**(environment or {}), **({} if budget is None else {BUDGET: f"{budget:g}"})}
        environment |= {LOSS_CURVE: "public"} if publish_loss else {}
        self._folder = Path(folder)
        self._saved: tuple[int, State] | None = None
        self._strict = strict
        self._named_models = name_models(teachers, evaluators)
        self._is_resumed = False
        self._has_loaded_foreign: OriginTest | None = None  # set by hooks that see what the script loads
        self._start = RunStart(
            name=name,
            level=level,
            commits=list_commits(level, commits),
            salt=secrets.token_bytes(32),
            started=int(time.time()),
            seed=seed,
            data_order=data_order,
            dataset=dataset,
            world_size=world_size,
            rank=rank,
            hyperparameters=dict(hyperparameters or {}),
            environment=environment,
        )
        self._writer: Writer | None = None
        self._step = 0
        self._pid = os.getpid()
        self._warned = self._warned_beside = False
        self._line = ""
        self._last_root: bytes | None = None
        self._state: State | None = None
        self._unsettled = deque[Draft]()  # steps whose parameters or overflow the writer has yet to learn
        self._overflows = 0  # steps that turned out to be skips
        self._unhashed: Iterable[Memory] | None = None  # the last step's parameters, if the budget left them out
        self._amended = False  # the last step's record lacks something that is now known of its parameters
        self._roots = Roots()  # of the steps that this recorder has seen
        self._path: Path | None = None
        self._counts = Counts()
        self._end: RunEnd | None = None
        self._outside = 0  # calls made before begin or after close
        self._handled: BaseException | None = None  # the exception that was being handled when the run began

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
        Recorder.begun_here, self._handled = True, sys.exception()
        self.budget.begin()
        try:
            with self.budget.measure(mandatory=True):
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
        params: Tensors | Callable[[], Tensors] = None,
        *,
        batch: Tensors | Callable[[], Tensors] = None,
        gradients: Tensors = None,
        optimizer: Tensors = None,
        rng: bytes | None = None,
        values: Mapping[str, float] | Values | None = None,
        tokens: int = 0,
        flop: int = 0,
        epoch: int = 0,
        overflowed: Callable[[], bool] | None = None,
    ) -> None:
        """Record one update. Call it before the next update, because tensors are hashed during the call.

        ``params``, ``batch`` and each of ``values`` may also be a function, which a background thread calls once.

        Args:
            params: The parameters after the update; required at level ``L2``. If the budget leaves them out, they are
                kept until the next step, for ``checkpoint`` and ``close`` to hash.
            batch: The input batch.
            gradients: The gradients that were applied.
            optimizer: The optimizer's state.
            rng: A digest of the random number generator's state.
            values: Metrics such as the loss.
            tokens: The number of tokens in this step.
            flop: The floating-point operations of this step.
            epoch: The current epoch.
            overflowed: Tells a background thread whether a device skipped the update, which makes this a skip.
        """
        self._step += 1
        self._unhashed = None
        if isinstance(params, Iterable) and not isinstance(params, bytes) and not self.budget.allows_commitment():
            self._unhashed, params = params, None
        self._put(
            EventKind.STEP,
            self._step,
            params=params,
            batch=batch,
            gradients=gradients,
            optimizer=optimizer,
            rng=rng,
            values=values,
            tokens=tokens,
            flop=flop,
            epoch=epoch,
            overflowed=overflowed and Deferred(overflowed),
        )
        self.budget.count_step()
        if params is not None and not self._start.rank and (advice := self.budget.advise()):
            print_warning(advice)

    def skip(
        self,
        *,
        batch: Tensors | Callable[[], Tensors] = None,
        values: Mapping[str, float] | Values | None = None,
        reason: str = "",
        epoch: int = 0,
    ) -> None:
        """Record a step that changed nothing, for example after a gradient overflow.

        Args:
            batch: The input batch.
            values: Metrics such as the loss.
            reason: The cause of the skip.
            epoch: The current epoch.
        """
        self._put(EventKind.SKIP, self._step + 1, batch=batch, values=values, reason=reason, epoch=epoch)

    def checkpoint(
        self,
        params: Tensors = None,
        optimizer: Tensors = None,
        *,
        files: bytes | None = None,
        averages: bytes | None = None,
        heads: MergeHeads = None,
    ) -> None:
        """Record that a checkpoint of ``params`` (by default the last step's) and ``optimizer`` state was saved.

        ``files`` commits to its files, and ``averages`` to averaged copies of the weights.
        ``heads`` maps this chain's head to the root over the heads of all ranks.
        """
        with self.budget.measure(mandatory=True):
            self._settle()
            if params is None:
                params = self._unhashed or self.state or self._last_root
            digests = {"params": params, "optimizer": optimizer, "rng": files, "gradients": averages}
            self._put(EventKind.CHECKPOINT, self._step, heads=heads, **digests)

    def rollback(self, to_step: int, params: Tensors = None, reason: str = "") -> None:
        """Record a rollback to the state after ``to_step``, with the restored ``params`` and a ``reason``."""
        self._settle()
        count, self._step = self._step - to_step, to_step
        self._put(EventKind.ROLLBACK, to_step + 1, count=count, params=params, reason=reason)

    def list_changed(self, params: Iterable[Memory]) -> list[str]:
        """Return the names of the tensors in ``params`` that changed since they were last recorded."""
        with self.measure():
            self._settle()
            return self._state.list_changed(params) if self._state else []

    def declare_change(self, params: Tensors, reason: str) -> None:
        """Declare that the parameters were changed to ``params`` outside a step, for the given ``reason``.

        This is recorded as a rollback if they equal those of a recorded step, otherwise as a gap.
        """
        self._settle()
        root = self._try_root(params, strict=False)
        known = None if root is None else self._roots.find(root)
        if known is not None:
            self.rollback(known, root if params is root else self._state, reason)
        else:
            self.declare_gap(reason)

    def declare_gap(self, reason: str, steps: int = 0) -> None:
        """Declare that the parameters changed without a record, in ``steps`` updates or outside any."""
        self._put(EventKind.GAP, self._step + 1, count=steps, reason=reason)
        self._step += steps

    def replace_state(self, state: State) -> None:
        """Take ``state`` as the last step's digests, which the close commits to. Ignored if that has another root."""
        self._settle()
        if self._last_root in (None, state.root):
            self._amended |= self._last_root is None or bool(state.frozen_read)
            self._state, self._last_root = state, state.root

    def save_state(self) -> None:
        """Store the last step's tensor digests beside the journal (C11), as is done at start, checkpoints and close."""
        current, step = self.state, self._step
        if current is not None and (step, current) != self._saved:
            self._saved = step, current
            self.write_beside(lambda path: write_state(path, SavedState(step, current.root, *current.list_tensors())))

    def add_inputs(self, inputs: RunInputs) -> None:
        """Store the locations of the run's models, datasets or outputs beside the journal (C12)."""
        if inputs != RunInputs():
            self.write_beside(lambda path: add_inputs(path, inputs, is_resumed=self._is_resumed))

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
                    print_warning(
                        f"RECORD-05 a file beside {path} was not written: {error}. The journal is not affected."
                    )

        if self._writer is not None and os.getpid() == self._pid:
            self._writer.submit(task)

    def report_head(self, report: Callable[[bytes], None]) -> None:
        """Call ``report`` in the background with the chain's head, once everything recorded so far is written."""
        if (writer := self._writer) is not None and os.getpid() == self._pid:
            writer.submit(lambda: report(writer.head))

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
        self._settle()
        return self._roots.find(root) is not None

    def close(self, reason: str = "", *, heads: MergeHeads = None) -> str:
        """End the run, waiting at most ten seconds for the disk.

        The run is closed as aborted if an exception led to this call, as at the end of a ``with`` or ``try`` block.

        Args:
            reason: A description of any unrecorded change to the parameters after the last step.
            heads: As for ``checkpoint``.

        Returns:
            A one-line summary of the run.
        """
        writer = self._writer
        if writer is None or os.getpid() != self._pid:
            outside = f"; {self._outside:,} calls came when no run was being recorded" if self._outside else ""
            return (self._line or "not recorded") + outside
        with self.budget.measure(mandatory=True):
            self._settle()
            params = self._unhashed or (self._state if self._amended else None)
            values = {ABORTED: 1.0} if has_failed(self._handled) else {}
            self._put(EventKind.CLOSE, self._step, params=params, heads=heads, values=values, reason=reason)
        overhead = self.budget.describe()
        done = writer.finish(CLOSE_SECONDS)
        self._writer = None
        self._counts, self._end = writer.counts, writer.end
        if writer.faults:
            self._warn(writer.faults[-1])
        self._line = f"{describe_counts(writer.counts)}, {'aborted, ' * self._end.aborted}{overhead}"
        self._line += "" if done else "; the last records are not written"
        return self._line

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def measure(self) -> Generator[None]:
        """Count the time spent in this context as recording overhead."""
        with self.budget.measure():
            yield

    @property
    def steps(self) -> int:
        """The number of the last step."""
        return self._step

    @property
    def state(self) -> State | None:
        """The tensors' digests after the last step; None if that step did not record them."""
        self._settle()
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
        self._start = fit_start(replace(self._start, initial_params=root, environment=environment))
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            opened = open_journal(
                self._folder, self._start, first_step, apart_from, self._on_damage, self._has_loaded_foreign
            )
            file, cache, chain, resumed = opened
        except (OSError, OperatingError) as error:
            if self._strict:
                raise
            self._warn(str(error))
            file = JournalFile(self._folder / f"{self._start.name}.journal")  # retried with each record
            cache, chain, resumed = JournalCache(file.path), Chain(self._start), None
        self._start = chain.start
        if chain.start.level is Level.L2 and self.level is not Level.L2:
            self.level, self.budget.percent = Level.L2, None
            print_warning(f"glasslog: {file.path} is resumed as it began, with the weights hashed after every step")
        if (is_public := LOSS_CURVE in chain.start.environment) != (LOSS_CURVE in environment):
            kept = "public" if is_public else "private"
            print_warning(f"glasslog: {file.path} is resumed as it began, with a {kept} loss curve")
        self._roots = chain.known.copy()
        self._path = file.path
        self._writer = Writer(chain, file, cache, *self.segment_limits, charge=self.budget.charge, warn=self._warn)
        self._writer.form = None if self._state is None else self._state.form
        self._is_resumed = bool(resumed)
        self.add_inputs(RunInputs(models=self._named_models or None))
        if resumed:
            self._writer.counts = resumed.counts
            self._resume(resumed, root, first_step, read_kit_digest(environment))
        else:
            self._last_root = root
        self.save_state()

    def _is_interrupted(self) -> bool:
        """Return whether the caller runs because of a failure or a signal, which may come in the middle of a step."""
        return has_failed(self._handled) or is_in_signal_handler()

    def _on_damage(self, error: OperatingError) -> None:
        if self._strict and error.code == "FILE-01":
            raise OperatingError("RECORD-01", error.fact) from error  # the code that programs expect
        if self._strict:
            raise error
        self._warn(str(error))

    def _try_root(self, params: Tensors, *, strict: bool) -> bytes | None:
        try:
            hashed = self._hash_timed(params)
        except Exception as error:
            if strict:
                raise
            self._warn(f"{type(error).__name__}: {error}")
            return None
        self._state = hashed if isinstance(hashed, State) else self._state
        return root_of(hashed)

    def _resume(self, journal: Journal, root: bytes | None, first_step: int | None, kit: bytes | None) -> None:
        event = describe_resume(journal.chain, journal.torn, root, first_step)
        needs_gap = is_foreign(journal.chain, root)
        self._step = event.step - 1
        self._put(event.kind, event.step, count=event.count, params=event.params, rng=kit, reason=event.reason)
        if needs_gap:
            self.declare_gap(FOREIGN_WEIGHTS)
        if needs_gap and not self._start.rank:
            print_warning(
                f"RECORD-21 {FOREIGN_WEIGHTS}, so {self._path} now has a gap. Models that are trained from here will"
                " not meet `glasslog verify --require run`.\nNext: stop the job, and resume it from a checkpoint that"
                " this run saved. To begin another run from these weights, use another records folder."
            )

    def _put(self, kind: EventKind, step: int, **fields: Any) -> None:  # noqa: ANN401 - as ``Event`` takes it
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

    def _enqueue(self, writer: Writer, kind: EventKind, step: int, fields: dict[str, Any]) -> None:
        try:
            draft = self._draft(kind, step, **fields)
        except Exception as error:
            if kind is EventKind.STEP:  # a missing step shows in the step numbers
                self._unsettled.append(Draft(Event(kind=kind, step=step + self._overflows)))
            else:
                self.declare_gap(f"{type(error).__name__}: {error}")
            raise
        if kind in (EventKind.RESUME, EventKind.ROLLBACK):
            self._roots.forget_after(step - 1)
        if kind in (EventKind.CHECKPOINT, EventKind.CLOSE):
            if draft.params is not None:
                self._note_params(draft)
            self.save_state()  # first, so that a kill never leaves the record without its list
        elif kind is not EventKind.SKIP:
            self._unsettled.append(draft)
        if kind not in (EventKind.STEP, EventKind.SKIP):
            self._unhashed = None
        writer.put(draft)
        self._settle(wait=False)
        if writer.faults:
            self._warn(writer.faults[-1])

    def _draft(
        self,
        kind: EventKind,
        step: int,
        *,
        params: Later[Tensors] = None,
        batch: Later[Tensors] = None,
        values: Values | None = None,
        reason: str = "",
        **others: Any,  # noqa: ANN401 - as ``Event`` takes it
    ) -> Draft:
        """Hash what is not deferred."""
        overflowed, heads = others.pop("overflowed", None), others.pop("heads", None)
        others |= {name: root_of(others.get(name)) for name in ("gradients", "optimizer")}
        return Draft(
            Event(kind=kind, step=step + self._overflows, reason=reason[:200], **others),
            Deferred(params) if callable(params) else self._hash_timed(params),
            batch if callable(batch) else root_of(batch, batch_digest),
            {name: value if callable(value) else float(value) for name, value in (values or {}).items()},
            overflowed,
            heads,
        )

    def _hash_timed(self, params: Tensors) -> State | bytes | None:
        began, hashed = time.perf_counter(), hash_tensors(params)
        if hashed is not params:
            self.budget.expect(time.perf_counter() - began)
        return hashed

    def _settle(self, *, wait: bool = True) -> None:
        """Note the outcome of queued records, in order; with ``wait``, also of those still being hashed."""
        while self._unsettled and os.getpid() == self._pid and (wait or self._unsettled[0].is_ready):
            draft = self._unsettled.popleft()
            with suppress(Exception):  # the writer reports it
                if draft.read_overflow():
                    self._step, self._overflows = self._step - 1, self._overflows + 1
                else:
                    self._note_params(draft)

    def _note_params(self, draft: Draft) -> None:
        self._last_root, self._amended = None, False
        params = draft.read_params()
        self._last_root = root = root_of(params)
        step = draft.event.step - self._overflows
        if root is not None and draft.event.kind in (EventKind.STEP, EventKind.CHECKPOINT) and not self._roots[step]:
            self._roots[step] = root
        if isinstance(params, State):
            self._state = replace(params, gap="") if params.gap else params

    def _warn(self, fact: str) -> None:
        if self._warned:
            return
        self._warned = True
        warn(fact)


def warn(fact: str) -> None:
    """Print a RECORD-05 warning, and note it for the final report of ``glasslog record``."""
    note("fault", fact)
    print_warning(f"RECORD-05 {fact}. Training continues; lost records become a declared gap.")

"""Turn a script's own saves of the trained model into checkpoint records (specs/protocol/custody.md, C9).

The process may be killed right after a save, so the record is written at once. If the step then saves or renames
further files, the record is repeated with them. Files of a distributed checkpoint are hashed on the journal's thread.
"""

from __future__ import annotations

import io
import re
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol

from glasslog.custody import Event, EventKind
from glasslog_artifacts.weights.zero_checkpoints import is_zero_3
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._buffered_saves import BufferedSaves
from glasslog_lab.recorder._journal_writer import Draft, MergeHeads, Writer
from glasslog_lab.recorder._pytorch.rank_messages import LostError
from glasslog_lab.recorder._pytorch.weight_hashing import SLOWEST_BYTES_PER_SECOND, WAIT_SECONDS, Weights
from glasslog_lab.recorder._pytorch.weight_samples import Mark, Sample, Sampler, hash_saved, mark_tensors, read_samples
from glasslog_lab.recorder._saved_files import OwnFolders, Stamp, check_unchanged, move, stamp_files
from glasslog_lab.recorder.artifact_locations import RunInputs, add_inputs
from glasslog_lab.recorder.checkpoint_files import FileDigest, compute_root, hash_file, write_manifest
from glasslog_lab.recorder.digests import Deferred, State
from glasslog_lab.recorder.exit_report import note, print_warning
from glasslog_lab.recorder.tensor_lists import SavedState, write_state

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.ranks import Ranks
    from glasslog_lab.recorder._recording import Recorder

_EARLIER_MAX = 4  # checkpoints of earlier steps whose renames are followed, as after an asynchronous save
_POLL_SECONDS = 0.05
_MARKER_SECONDS = 0.5  # after an asynchronous save, in which the script may mark its folder as complete
_FAILURES = OSError, ValueError, OperatingError, LostError


class _Training(Protocol):
    """The part of ``model_tracker.Training`` that its saves use."""

    ranks: Ranks | None
    weights: Weights
    is_watched: bool

    @property
    def model(self) -> Any: ...
    @property
    def sharding(self) -> str: ...
    @property
    def unwatched(self) -> str: ...
    @property
    def is_gathered_or_local(self) -> bool: ...
    def get_recorder(self) -> Recorder: ...
    def read_last_step(self) -> State | None: ...
    def hash_optimizers(self) -> bytes | None: ...
    def merge_heads(self) -> MergeHeads: ...
    def record_checkpoint(self, state: State | None, optimizer: bytes | None, files: bytes | None = None) -> None: ...


class Save(NamedTuple):
    """One observed call that saved tensors.

    Attributes:
        path: The file or folder; None if it is a buffer, or not on a local file system.
        tensors: The saved tensors; None if a framework saved the model that it trains.
        is_collective: Whether every rank makes the call, and ``path`` is a folder.
        upload: The future of a save that is still being written.
        buffer: The buffer that it was written to, if any.
    """

    path: Path | None
    tensors: Sequence[Any] | None
    is_collective: bool = False
    upload: Future[Any] | None = None
    buffer: io.BytesIO | None = None


@dataclass(eq=False)
class _Saved:
    """A file or folder that the script saved. ``stamps`` are those of its files when the save had ended."""

    path: Path
    marks: set[Mark]
    is_folder: bool = False
    stamps: dict[Path, Stamp] | None = None
    error: BaseException | None = None

    def finish(self, upload: Future[Any] | None = None) -> None:
        try:
            self.error = None if upload is None else upload.exception()
            self.stamps = stamp_files([self.path])
        except Exception as error:  # noqa: BLE001  it may run on a thread of the script
            self.error, self.stamps = error, {}


@dataclass(eq=False)
class _Checkpoint:
    """The saves that hold the model, or that may hold it if the ``state`` must come from its files and ``samples``."""

    step: int
    holders: list[_Saved]
    state: State | None
    optimizer: bytes | None = None
    samples: tuple[Sequence[Sample], Callable[[], list[list[Sample]]]] | None = None
    in_background: bool = False
    beside: list[_Saved] = field(default_factory=list[_Saved])
    events: list[str] = field(default_factory=list[str])  # the names that were saved or renamed to, without numbers
    digests: dict[Stamp, FileDigest] = field(default_factory=dict[Stamp, FileDigest])
    own_folder: Path | None = None
    listed: object = None  # what the last record was requested for
    is_recorded: bool = False
    renames: int = 0

    @property
    def members(self) -> list[_Saved]:
        return [*self.holders, *self.beside]

    @property
    def location(self) -> Path:
        """The folder that holds only this checkpoint, or else the model's file or folder."""
        return self.own_folder or self.holders[0].path

    def list_files(self) -> tuple[Path, dict[Path, Stamp]]:
        """Return the folder that the files are named from, and their stamps; raises if the model's have changed."""
        for holder in self.holders:
            if holder.error is not None:
                raise ValueError(f"the save failed: {holder.error}")
            check_unchanged(holder.stamps or {})
        if self.own_folder is not None:
            return self.own_folder, stamp_files([self.own_folder])
        paths = [member.path for member in self.members if member.path.exists()]
        return paths[0] if len(paths) == 1 and paths[0].is_dir() else paths[0].parent, stamp_files(paths)


class SavedCheckpoints:
    """The saves of one training since its last step.

    Attributes:
        is_reported: Whether a ``Trainer`` reports the checkpoints, so that only those of unhashed weights are needed.
    """

    def __init__(self, training: _Training) -> None:
        self.is_reported = False
        self._training: _Training = weakref.proxy(training)
        self._recorder: Recorder | None = None
        self._sampler, self._folders = Sampler(), OwnFolders()
        self._saved, self._checkpoints = list[_Saved](), list[_Checkpoint]()
        self._buffered = BufferedSaves()
        self._earlier = deque[_Checkpoint](maxlen=_EARLIER_MAX)
        self._is_followed = dict[str, bool]()  # by event: whether another has always come after it
        self._is_open = self._has_offered = self._is_stopped = False
        self._others: Callable[[], list[list[Sample]]] | None = None
        self._hashed: tuple[State | None, bytes | None] | None = None  # the step's weights and optimizer state
        self._roots = deque[tuple[int, bytes, bytes | None]](maxlen=64)  # the last records: step, weights and files
        self._jobs = list[threading.Event]()
        self._bytes = 0  # of the checkpoint that is being hashed in the background
        self._has_warned = False

    @property
    def has_checkpoint(self) -> bool:
        """Whether a save of the last step's weights was observed."""
        return any(checkpoint.state is not None for checkpoint in self._checkpoints)

    def after_step(self, updated: Sequence[Any]) -> None:
        """Begin to observe saves of the weights that a step has produced by changing the ``updated`` parameters."""
        training = self._training
        self._is_open = training.model is not None and not training.is_gathered_or_local
        self._folders.after_step()
        if self._is_open and (not training.is_watched or training.weights.ranks is not None):
            self._sampler.probe(updated)  # elsewhere, the weight hashing notices later writes

    def settle(self) -> None:
        """Record the step's checkpoints with all their files, because the weights are about to change."""
        if self._hashed is not None:
            with self._get_recorder().budget.measure(mandatory=True):
                for path in self._buffered.take_files():
                    self._add([self._note(Save(path, None), path, set())], *self._hashed, in_background=False)
        checkpoints, self._checkpoints, self._saved = self._checkpoints, [], []
        self._is_open = self._has_offered = False
        self._hashed = self._others = None
        for checkpoint in checkpoints:
            for event in checkpoint.events[:-1]:
                self._is_followed.setdefault(event, True)
            self._is_followed[checkpoint.events[-1]] = False
            self._earlier.append(checkpoint)
            with self._get_recorder().budget.measure(mandatory=True):
                self._record(checkpoint)

    def close(self) -> None:
        """Settle the last step, and wait a bounded time for the files that are hashed in the background."""
        self.settle()
        for job in self._jobs:
            began = time.monotonic()
            while not self._is_stopped and not job.wait(_POLL_SECONDS):
                self._is_stopped = time.monotonic() > began + WAIT_SECONDS + self._bytes / SLOWEST_BYTES_PER_SECOND

    def offer_samples(self) -> None:
        """Send this rank's samples of a sharded model to rank 0, which may be about to save all of it."""
        ranks = self._training.ranks
        if self._is_open and not self._has_offered and ranks is not None and ranks.sharded and ranks.rank:
            self._has_offered = True
            if not self._is_left_to_trainer():
                ranks.send_samples([list(sample) for sample in self._list_samples()])

    def after_save(self, save: Save) -> None:
        """Record a checkpoint if the save holds the model or completes an earlier save of this step."""
        training = self._training
        if not self._is_open or self._is_left_to_trainer():
            return
        is_sharded, is_leader = bool(training.sharding), training.ranks is None or not training.ranks.rank
        if (is_sharded and training.ranks is None) or not (is_sharded or is_leader):
            return
        if not is_leader:
            self.offer_samples()
        wanted, marks = self._mark(save) if not is_sharded or save.is_collective else (None, set[Mark]())
        saved = None if save.path is None or not is_leader else self._note(save, save.path, marks)
        holders = [] if saved is None else self._find_holders(saved, wanted)
        state, optimizer = self._hash_step() if holders or (wanted is not None and wanted <= marks) else (None, None)
        is_committed = self._get_recorder().state is not None
        if state is not None and (saved is None or (save.is_collective and not is_committed)):
            training.record_checkpoint(state, optimizer)  # a kill while the files are hashed then leaves this
            self._get_recorder().flush()
        if state is not None and save.buffer is not None:
            with save.buffer.getbuffer() as content:  # released at once, or the script could not close the buffer
                self._buffered.add(content)
        if saved is None:
            return
        for checkpoint in self._checkpoints:
            is_inside = saved.path.is_relative_to(checkpoint.location)
            if is_inside or (state is None and saved.path.parent == checkpoint.holders[0].path.parent):
                checkpoint.beside += [] if is_inside and checkpoint.own_folder is None else [saved]
                self._advance(checkpoint, saved.path)
        if state is not None or (is_sharded and (save.is_collective or save.tensors)):
            self._add(holders or [saved], state, optimizer, in_background=is_sharded or save.is_collective)

    def is_affected(self, source: Path) -> bool:
        """Return whether renaming ``source`` moves a recent save. Any thread may call this without the lock."""
        recent = (*self._saved, *(member for checkpoint in tuple(self._earlier) for member in checkpoint.members))
        return any(saved.path.is_relative_to(source) for saved in recent)

    def after_rename(self, source: Path, target: Path) -> None:
        """Follow the saves that the script has renamed, usually from a temporary name."""
        checkpoints = [*self._earlier, *self._checkpoints]
        members = {member for checkpoint in checkpoints for member in checkpoint.members}
        moved = {saved for saved in {*self._saved, *members} if saved.path.is_relative_to(source)}
        self._saved = [saved for saved in self._saved if saved in moved or not saved.path.is_relative_to(target)]
        for saved in moved:
            saved.path = move(saved.path, source, target)
            if saved.stamps is not None:
                saved.stamps = {move(path, source, target): stamp for path, stamp in saved.stamps.items()}
        for checkpoint in (checkpoint for checkpoint in checkpoints if moved.intersection(checkpoint.members)):
            checkpoint.own_folder = checkpoint.own_folder and move(checkpoint.own_folder, source, target)
            checkpoint.renames += 1
            if checkpoint in self._checkpoints:
                self._advance(checkpoint, target)
            elif checkpoint.is_recorded and _is_present(checkpoint):
                self._get_recorder().add_inputs(RunInputs(outputs=(str(checkpoint.location),)))

    def _is_left_to_trainer(self) -> bool:
        return self.is_reported and not self._training.unwatched

    def _get_recorder(self) -> Recorder:
        self._recorder = self._recorder or self._training.get_recorder()  # kept for the background, after the close
        return self._recorder

    def _mark(self, save: Save) -> tuple[set[Mark] | None, set[Mark]]:
        """Return the marks of the trained parameters, or None if they cannot be hashed, and those of the save."""
        weights = self._training.weights
        if self._training.unwatched:
            return None, set()
        trained = [value for value in weights.parameters().values() if id(value) in weights.updated]
        wanted = self._sampler.list_marks(trained)
        tensors = trained if save.tensors is None else save.tensors
        return wanted or None, mark_tensors(tensors, {shape for shape, _, _ in wanted})

    def _note(self, save: Save, path: Path, marks: set[Mark]) -> _Saved:
        saved = _Saved(path, marks, is_folder=save.is_collective)
        self._saved = [*(other for other in self._saved if other.path != path), saved]
        with suppress(OSError):  # an asynchronous save may not have created its folder yet
            self._folders.after_save(path)
        if save.upload is None:
            saved.finish()
        else:
            save.upload.add_done_callback(saved.finish)
        return saved

    def _find_holders(self, saved: _Saved, wanted: set[Mark] | None) -> list[_Saved]:
        """Return the saves that hold the trained parameters: this one, or the shards of which it is the last."""
        if wanted is None or wanted.isdisjoint(saved.marks):
            return []
        if wanted <= saved.marks:
            return [saved]
        shards = [other for other in self._list_beside(saved) if not wanted.isdisjoint(other.marks)]
        return [*shards, saved] if wanted <= saved.marks.union(*(shard.marks for shard in shards)) else []

    def _list_beside(self, saved: _Saved) -> list[_Saved]:
        """Return the step's other saves in the same folder, apart from other copies of the model."""
        copies = {holder for one in self._checkpoints if one.state is not None for holder in one.holders}
        others = (other for other in self._saved if other is not saved and other not in copies)
        if saved.is_folder:  # the trainer's own state may be in a folder beside it, as with OLMo-core
            return [other for other in others if saved.path.parent in (other.path.parent, other.path.parent.parent)]
        return [other for other in others if other.path.parent == saved.path.parent]

    def _hash_step(self) -> tuple[State | None, bytes | None]:
        if self._hashed is None:
            state = self._training.read_last_step()
            self._hashed = state, None if state is None else self._training.hash_optimizers()
        return self._hashed

    def _list_samples(self) -> list[Sample]:
        training = self._training
        is_whole, is_leader = not training.unwatched, training.ranks is not None and not training.ranks.rank
        trained = training.weights.updated
        return self._sampler.list_samples(
            training.model, trained, is_whole=is_whole, has_buffers=is_whole and is_leader
        )

    def _add(self, holders: list[_Saved], state: State | None, optimizer: bytes | None, *, in_background: bool) -> None:
        beside = [other for other in self._list_beside(holders[-1]) if other not in holders]
        step = self._get_recorder().steps
        checkpoint = _Checkpoint(step, holders, state, optimizer, in_background=in_background, beside=beside)
        if state is None and (ranks := self._training.ranks) is not None:
            if self._get_recorder().state is not None:  # the files must then have the step's root, which says more
                self._others = list[list[Sample]]
            self._others = self._others or Deferred(partial(read_samples, ranks.expect_samples()))
            checkpoint.samples = self._list_samples(), self._others
        self._checkpoints.append(checkpoint)
        self._advance(checkpoint, holders[-1].path)

    def _advance(self, checkpoint: _Checkpoint, path: Path) -> None:
        """Record a checkpoint after a save or rename, unless the script has always added to it after that one."""
        checkpoint.events.append(re.sub(r"\d+", "", path.name))
        if not self._is_followed.get(checkpoint.events[-1]):
            self._record(checkpoint)
            self._get_recorder().flush()

    def _record(self, checkpoint: _Checkpoint) -> None:
        """Record a checkpoint with its current files, unless that is done."""
        recorder, files = self._get_recorder(), None
        with suppress(*_FAILURES):  # reported when the files are hashed
            folder, path = checkpoint.holders[0].path.parent, recorder.path
            if not (len(checkpoint.members) == 1 and checkpoint.holders[0].is_folder):
                protected = [Path.cwd(), *([path.absolute()] if path else [])]
                is_own = folder == checkpoint.own_folder or self._folders.is_own(folder, protected)
                checkpoint.own_folder = folder if is_own else None
            files = checkpoint.list_files() if _are_written(checkpoint) else None
        listed = files or [member.path for member in checkpoint.members]
        if listed == checkpoint.listed or (files is None and checkpoint.is_recorded):
            return
        checkpoint.listed = listed
        if checkpoint.in_background:
            self._record_later(checkpoint)
        elif (root := self._commit_files(checkpoint, lambda: None)) is not False:
            self._training.record_checkpoint(checkpoint.state, checkpoint.optimizer, root)

    def _record_later(self, checkpoint: _Checkpoint) -> None:
        recorder, done = self._get_recorder(), threading.Event()
        _ = recorder.state  # settles the steps that overflowed
        writer = recorder._writer  # noqa: SLF001 - must not become public
        overflows = recorder._overflows  # noqa: SLF001 - must not become public
        if writer is not None:
            self._jobs = [*(job for job in self._jobs if not job.is_set()), done]
            event = Event(kind=EventKind.CHECKPOINT, step=checkpoint.step + overflows, optimizer=checkpoint.optimizer)
            writer.put_later(partial(self._make_draft, checkpoint, event, writer, self._training.merge_heads()))
            writer.submit(done.set)

    def _make_draft(self, checkpoint: _Checkpoint, event: Event, writer: Writer, heads: MergeHeads) -> Draft | None:
        """Hash a checkpoint's files on the journal's thread, and return its record."""

        def check() -> None:
            if self._is_stopped:
                raise TimeoutError("the run ended before they were hashed")
            if writer.is_congested:
                raise TimeoutError("hashing them takes too long for the records that wait behind it")

        merged = heads and heads(writer.head)  # now, because the other ranks keep only their latest heads
        root = self._commit_files(checkpoint, check, accepts=writer.accepts)
        if root is False:
            return None
        return Draft(replace(event, rng=root), checkpoint.state, merged)

    def _commit_files(
        self, checkpoint: _Checkpoint, check: Callable[[], None], accepts: Callable[[bytes], bool] = bool
    ) -> bytes | Literal[False] | None:
        """Hash a checkpoint's files, and store what describes it beside the journal.

        Returns:
            The root of the files; None if only the weights are known, and False if no record is due.
        """
        files = self._hash_files(checkpoint, check)
        state, journal = checkpoint.state, self._get_recorder().path
        if state is None or journal is None or not accepts(state.root) or (files is None and checkpoint.is_recorded):
            return False
        root, checkpoint.is_recorded = None if files is None else compute_root(files), True
        is_new = (checkpoint.step, state.root, root) not in self._roots
        self._roots.append((checkpoint.step, state.root, root))
        try:
            if checkpoint.in_background:
                write_state(journal, SavedState(checkpoint.step, state.root, *state.list_tensors()))
            if files is not None:
                write_manifest(journal, checkpoint.step, files)
                self._store_outputs(checkpoint, journal)
        except (OSError, OperatingError) as error:
            self._warn(checkpoint, "may not be found later", error)
        return root if is_new else False

    def _store_outputs(self, checkpoint: _Checkpoint, journal: Path) -> None:
        outputs = RunInputs(outputs=(str(checkpoint.location),))
        if checkpoint.in_background:  # only the journal's thread writes that file
            add_inputs(journal, outputs)
        else:
            self._get_recorder().add_inputs(outputs)
        model = checkpoint.holders[0].path
        name = "" if is_zero_3(model) else str(model if len(checkpoint.holders) == 1 else model.parent)
        for kind in ("output", "saved"):  # ZeRO 3's files are converted before they are published
            note(kind, name)

    def _hash_files(self, checkpoint: _Checkpoint, check: Callable[[], None]) -> dict[str, FileDigest] | None:
        """Return the digests of a checkpoint's files, and find its state if that is unknown; None after a failure."""
        while True:
            renames = checkpoint.renames
            try:
                return self._read_files(checkpoint, check)
            except Exception as error:  # noqa: BLE001  it costs the checkpoint's commitment, and no other record
                time.sleep(_POLL_SECONDS * checkpoint.in_background)  # a rename is reported just after it happens
                if renames == checkpoint.renames:
                    if not checkpoint.is_recorded:
                        lost = "cannot be published with this run" if checkpoint.state is None else "starts no replay"
                        self._warn(checkpoint, lost, error)
                    return None

    def _read_files(self, checkpoint: _Checkpoint, check: Callable[[], None]) -> dict[str, FileDigest] | None:
        if checkpoint.samples is not None and checkpoint.holders[0].path.is_dir():
            with suppress(LostError):  # raised again if it matters; the other ranks keep only their latest messages
                checkpoint.samples[1]()
        was_written = _are_written(checkpoint)
        while not _are_written(checkpoint):
            check()
            time.sleep(_POLL_SECONDS)
        if checkpoint.own_folder is not None and not was_written:
            time.sleep(_MARKER_SECONDS)
        folder, stamps = checkpoint.list_files()
        self._bytes = 2 * sum(stamp.size for stamp in stamps.values())
        state = checkpoint.state
        if state is None and checkpoint.samples is not None:
            state = hash_saved(checkpoint.holders[0].path, *checkpoint.samples, check)
            check_unchanged({path: stamp for one in checkpoint.holders for path, stamp in (one.stamps or {}).items()})
            checkpoint.state, checkpoint.samples = state, None
        if state is None:
            return None
        known = checkpoint.digests
        for path, stamp in stamps.items():
            if stamp not in known:
                digest = hash_file(path, on_read=check)
                check_unchanged({path: stamp})
                known[stamp] = digest
        return {path.relative_to(folder).as_posix(): known[stamp] for path, stamp in stamps.items()}

    def _warn(self, checkpoint: _Checkpoint, consequence: str, error: BaseException) -> None:
        if not self._has_warned:
            self._has_warned, cause = True, error.fact if isinstance(error, OperatingError) else error
            print_warning(
                f"RECORD-17 the files of {checkpoint.location} are not committed, so it {consequence}: {cause}"
            )


def _are_written(checkpoint: _Checkpoint) -> bool:
    return all(member.stamps is not None for member in checkpoint.members)


def _is_present(checkpoint: _Checkpoint) -> bool:
    try:
        checkpoint.list_files()
    except _FAILURES:
        return False
    return True

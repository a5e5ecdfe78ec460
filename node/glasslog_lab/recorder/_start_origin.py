"""Find the earlier runs that a run continues, and tell the user where its weights come from (custody.md, C13)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from pathlib import Path

from glasslog.custody import EventKind, Record
from glasslog.errors import ProtocolError
from glasslog.predicates.training import ModelRole
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command
from glasslog_lab.recorder.artifact_locations import OtherModel, RunInputs, read_inputs
from glasslog_lab.recorder.environment import SAME_RUN
from glasslog_lab.recorder.journal import MAGIC, RECORD, read_frames, read_start

_SAVING_SECONDS = 2  # a job may save an average just after its last record
_ROLES = {
    ModelRole.PART: "is a part of the trained model",
    ModelRole.TEACHER: "is a teacher",
    ModelRole.EVALUATOR: "is an evaluator",
    ModelRole.UNSTATED: "was loaded too, and its role is not stated",
}


@dataclass(frozen=True, slots=True)
class RunHistory:
    """What is known of a run's earlier jobs, and of the runs that it continues.

    Attributes:
        base: The location of the run's own base, if an earlier job stored it.
        models: The other models that its earlier jobs stored.
        bases: The locations from which any of them started.
        outputs: Where any of them saved the model.
        periods: The times during which they were recording, in seconds since 1970.
    """

    base: str | None = None
    models: tuple[OtherModel, ...] = ()
    bases: tuple[str, ...] = ()
    outputs: tuple[Path, ...] = ()
    periods: tuple[tuple[float, float], ...] = ()

    @property
    def is_continued(self) -> bool:
        """Whether recorded training led to the weights from which this job starts."""
        return bool(self.periods)

    def has_model(self, location: str) -> bool:
        """Return whether the run already lists a model at this location."""
        return any(model.location == location for model in self.models)

    def has_saved(self, path: Path) -> bool:
        """Return whether a file or folder is one of the outputs."""
        return path.resolve() in self.outputs or any(output.parent == path for output in self._list_files())

    def may_have_written(self, path: Path, written: int | None, states: Sequence[Path]) -> bool:
        """Return whether weights were ``written`` during the training, beside an output or one of its ``states``."""
        if written is None or not any(first <= written / 1e9 <= last for first, last in self.periods):
            return False
        return any(path.parent.resolve() in (place, place.parent) for place in (*self.outputs, *states))

    def _list_files(self) -> Iterator[Path]:
        return (output for output in self.outputs if output.suffix in (".safetensors", ".bin"))


def read_history(journal_path: Path, *, is_resumed: bool) -> RunHistory:
    """Return the history of a run, from the journals in its records folder. Unreadable ones end the search."""
    chain = [journal_path]
    periods = list[tuple[float, float]]()
    own, bases, outputs = RunInputs(), list[str](), list[Path]()
    with suppress(OSError, OperatingError):
        for path in chain:  # grows during the loop
            start = read_start(path)
            inputs = read_inputs(path)
            if path != journal_path:
                periods.append((start.started, path.stat().st_mtime + _SAVING_SECONDS))
            elif is_resumed:
                periods.append((start.started, inf))
                own = inputs
            if inputs.base is not None:
                bases.append(inputs.base.location)
            if inputs.loaded_from:
                bases.append(inputs.loaded_from)
            outputs += [Path(output).resolve() for output in inputs.outputs]
            others = (other for other in path.parent.glob("*.journal") if other not in chain)
            if start.initial_params is not None and (earlier := find_earlier_run(others, start.initial_params)):
                chain.append(earlier[0])
    base = None if own.base is None else own.base.location
    return RunHistory(base, own.models or (), tuple(bases), tuple(outputs), tuple(periods))


def describe_models(models: Sequence[OtherModel], resumed: RunHistory | None) -> Iterator[str]:
    """Yield a line on each of a job's other models. ``resumed`` is the history of a run that this job resumes."""
    for model in models:
        yield f"glasslog: {model.location} {_ROLES[model.role]}"
        if resumed is not None and not resumed.has_model(model.location):
            yield (
                f"RECORD-22 the run's earlier jobs did not list {model.location}. If the run is already logged, the log"
                " lacks this model."
            )
    if any(model.role is ModelRole.UNSTATED for model in models):
        yield "glasslog: to state a model's role, give it to --teacher or --evaluator, here or when you publish"


def describe_origin(journal_path: Path, root: bytes | None, source: str | None, *, has_base: bool) -> str:
    """Return a line on the origin of a run's initial weights; empty if there is nothing to say.

    Args:
        journal_path: The journal of the run that begins.
        root: The content root of its initial weights, if they were hashed.
        source: The path from which the script loaded them; "" if the path is unknown, None if it loaded none.
        has_base: Whether ``--base`` names their origin, or the script loaded them from a model.
    """
    if source is None and not has_base:
        return ""
    journals = journal_path.parent.glob("*.journal")
    if root is not None and (earlier := find_earlier_run(journals, root)) is not None:
        return (
            f"glasslog: {journal_path.name} continues from the weights of {earlier[0].name} after step {earlier[1]:,}"
        )
    if has_base:
        return ""
    if root is None:
        cause = "they are not hashed, so they cannot be linked to an earlier run"
    else:
        cause = f"no journal in {journal_path.parent} commits to them"
    return (
        f"RECORD-21 the run starts from loaded weights of unknown origin: {cause}. Its lineage would begin here.\n"
        "Next: if a recorded run trained them, record again with that run's records folder as --folder. Otherwise name"
        f" them as the base model: {format_command('record', '--base', source or 'MODEL', '--', 'COMMAND')}"
    )


def find_earlier_run(journals: Iterable[Path], root: bytes, rank: int | None = None) -> tuple[Path, int] | None:
    """Return the journal whose run trained these weights, and the step. ``rank`` limits it to one rank's."""
    for path in sorted(journals):
        with suppress(OSError, OperatingError, ProtocolError):  # the recorder reports a damaged journal elsewhere
            start = read_start(path)
            is_candidate = SAME_RUN not in start.environment if rank is None else start.rank == rank
            if is_candidate and start.initial_params != root and (step := _find_step(path, root)) is not None:
                return path, step
    return None


def _find_step(path: Path, root: bytes) -> int | None:
    """Return the step that gave a run these weights. Only records with the root are decoded: training is waiting."""
    data = path.read_bytes()
    frames = read_frames(data, len(MAGIC), 0, path.name) if root in data else ()
    for tag, content, _ in frames:
        if tag == RECORD and root in content and (event := Record.decode(content).event).params == root:
            return None if event.kind is EventKind.RESUME else event.params_step  # that run loaded them too
    return None

"""Replay segments by running the lab's recorded command, and decide their outcomes (C18)."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from importlib import metadata
from pathlib import Path
from tempfile import TemporaryFile

from glasslog.custody import Event, Level
from glasslog_host.errors import OperatingError
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_lab.recorder._replay_child import RESULT, Plan
from glasslog_lab.recorder.artifact_locations import list_late_inputs
from glasslog_lab.recorder.checkpoint_files import stage_checkpoint
from glasslog_lab.recorder.digests import root_of
from glasslog_lab.recorder.environment import BATCH_LINKS, JOINED_CALLS, KEYS, STEP_RULE, WEIGHTS
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.kit import JobFacts, Kit
from glasslog_lab.recorder.launch import launch_environment
from glasslog_lab.recorder.replay.checkpoint_copies import CheckpointCopy
from glasslog_lab.recorder.replay.job_kits import JobKits, JobSetup
from glasslog_lab.recorder.replay.kit_staging import Staged, relocate, stage_kit
from glasslog_lab.recorder.replay.plan import Job, Route, Starts, UnableError
from glasslog_lab.recorder.replay.results import (
    BATCH,
    RANDOM_STATE,
    ROW_COUNT,
    Result,
    list_differences,
    measure_deviation,
    read_result,
)
from glasslog_lab.recorder.replay.sandbox import wrap
from glasslog_lab.recorder.replay.segments import Verdict
from glasslog_lab.recorder.resume_words import add_resume_words, names_folder

_TAIL_BYTES = 2_000
_TRAINER_STATE = "trainer_state.json"
_GRACE_SECONDS = 40  # torchrun kills its ranks, which have their own sessions, after 30
_IGNORED = KEYS | {"git-commit", "OMP_NUM_THREADS", "MKL_NUM_THREADS", "torch-interop-threads"}  # see torch-threads


@dataclass(slots=True, kw_only=True)
class CommandReplay(Starts):
    """Replays the segments of the ``journal`` at ``path`` with their jobs' kits. Only ``replay`` runs the lab's code.

    ``inputs`` are places in which to look for those, and ``sandbox`` is as for ``wrap``. ``different`` collects what
    differs from the jobs' environments; it is None until a replay has shown that.
    """

    path: Path
    journal: Journal
    kits: JobKits
    inputs: Sequence[Path]
    sandbox: str | None
    timeout: float
    tolerance: float
    from_start: bool
    on_note: Callable[[str], None]
    different: set[str] | None = None

    def prepare(self, index: int) -> Iterator[tuple[Route, CheckpointCopy | None]]:
        """Yield a segment's routes, each with the verified checkpoint that it starts from; raises ``UnableError``."""
        history = self.kits.history
        for route in history.list_routes(index, self, from_start=self.from_start, to_checkpoint=self.tolerance > 0):
            yield route, self._find_origin(route, f"segment {index + 1}")

    def replay(self, index: int) -> Iterator[Verdict]:
        """Replay a segment, and yield a verdict for each of its routes; raises ``UnableError``."""
        for route, checkpoint in self.prepare(index):
            yield self._judge(route, checkpoint)

    def can_resume(self, job: Job, checkpoint: Event) -> bool:
        """Return whether a job's command can be told to start from a checkpoint."""
        if (setup := self.kits.setups.get(job.number)) is None or setup.kit.resume_with is not None:
            return True  # a missing kit is reported there
        files = self.kits.checkpoints.list_files(checkpoint) if setup.kit.job else ()
        return setup.kit.is_trainer and (not files or _TRAINER_STATE in files)  # a callback may save the model too

    def find_start(self, job: Job) -> Event | None:
        """Return the checkpoint from which a job resumed.

        If it is missing, a replay that would not start from a checkpoint anyway begins with an earlier job.
        """
        if (setup := self.kits.setups.get(job.number)) is None or setup.start is None:
            return job.saved[0] if setup is None else None
        if not self.from_start and self.can_resume(job, setup.start):
            return setup.start
        with suppress(UnableError):
            return self._find([setup.start], setup.kit).event
        return None

    def _get_setup(self, route: Route) -> JobSetup:
        if (setup := self.kits.setups.get(route.job.number)) is not None:
            return setup
        if route.job.kit is None:
            raise UnableError(f"job {route.job.number} has no kit")
        raise UnableError(f"the kit of job {route.job.number} is missing", "ask the lab for a complete pack")

    def _find_origin(self, route: Route, label: str) -> CheckpointCopy | None:
        origin, kit, checkpoint = route.origin, self._get_setup(route).kit, None
        if origin is not None:
            saves = None if route.starts_job else route.job.checkpoints.get((origin.step, origin.params))
            checkpoint = self._find(saves or [origin], kit, ", or replay with --from-start")
        first = 1 if origin is None else origin.step + 1
        job = f", with the kit of job {route.job.number}" if len(self.kits.kits) > 1 else ""
        start = "the start" if checkpoint is None else checkpoint.path
        self.on_note(f"{label}: steps {first:,} to {route.span.last:,}, from {start}{job}")
        return checkpoint

    def _find(self, saves: Sequence[Event], kit: Kit, or_else: str = "") -> CheckpointCopy:
        step, hint = saves[0].step, f"give the lab's checkpoints with --checkpoints FOLDER{or_else}"
        try:
            found = self.kits.checkpoints.find_fullest(saves, is_trainer=kit.is_trainer)
        except OperatingError as error:
            reason = f"the checkpoint of step {step} does not match its commitment"
            raise UnableError(reason, f"{error.fact}; {hint}") from error
        if found is None:
            raise UnableError(
                f"the checkpoint of step {step} is missing{'' if kit.is_trainer else ' or changed'}", hint
            )
        return found

    def _compare(self, route: Route, checkpoint: CheckpointCopy | None) -> tuple[Result, dict[int, list[str]]]:
        """Run a route, and return the result with its differences from the journal, by place."""
        result, origin = self._run(route, checkpoint), route.origin
        self.different = {*(self.different or ()), *self._compare_environments(route, result)}
        wanted = self.journal.chain.start.initial_params if origin is None else origin.params
        hint = "the script must seed them" if origin is None else "try --from-start"
        if wanted is None or result.start.initial_params != wanted:
            raise UnableError("the replay did not start from the recorded weights", hint)
        is_reset = route.starts_job and result.optimizer[0] == root_of(())  # a job may begin with a new optimizer
        if origin is not None and origin.optimizer not in (None, result.optimizer[0]) and not is_reset:
            raise UnableError("the checkpoint did not restore the recorded optimizer state", hint)
        return result, dict(list_differences(route, result))

    def _judge(self, route: Route, checkpoint: CheckpointCopy | None) -> Verdict:
        """Call a replay diverged only if nothing but the lab's computation can explain the difference."""
        result, differences = self._compare(route, checkpoint)
        has_batches = all(step.batch is not None for step in route.steps.values())
        verdict = exact = Verdict(state="exact", steps=len(route.steps), batches=has_batches)
        if not differences:
            return exact
        place = min(differences)
        step = route.steps[place].step
        fact = f"step {step} differs in {', '.join(differences[place])}"
        is_resized = result.start.world_size != self._describe_job(route).world_size
        if self.tolerance and (is_resized or not any(BATCH in names for names in differences.values())):
            verdict = replace(verdict, bound=self._measure(route, result), batches=has_batches and not is_resized)
            if (verdict.bound or 0) <= self.tolerance:
                return replace(verdict, state="within-tolerance")
            fact += ", and the weights end beyond the tolerance"
        unable = replace(verdict, state="unable", batches=False)
        if (cause := self._find_other_cause(route, result, differences)) is not None:
            return replace(unable, reason=fact + cause[0], detail=cause[1])
        try:
            is_confirmed = self._confirm(route, result, differences, fact)
        except UnableError as error:
            return replace(unable, reason=f"{fact}, but {error}", detail=error.detail)
        return replace(unable, state="diverged", first_diverged=step, reason=fact) if is_confirmed else exact

    def _find_other_cause(
        self, route: Route, result: Result, differences: dict[int, list[str]]
    ) -> tuple[str, str] | None:
        """Return what else may explain the differences, as the end of a sentence and a detail; None if nothing does."""
        if different := self._compare_environments(route, result):
            hint = f"match the lab's {', '.join(different)}{'' if self.tolerance else ', or state a --tolerance'}"
            return ", in a different environment", hint
        links = {facts.environment.get(BATCH_LINKS) for facts in (self._describe_job(route), result.start)}
        if len(links) > 1 and all({BATCH, ROW_COUNT}.issuperset(names) for names in differences.values()):
            hint = "replay it with the release that recorded it"
            return ", and another release of glasslog linked the run's steps to their batches", hint
        if route.seam is not None and route.seam <= min(differences):
            return ", after a declared gap, resume or rollback", ""
        if not route.job.has_own_kit:
            return ", and the job that resumed there has no kit of its own", ""
        if route.starts_job and RANDOM_STATE in differences.get(1, ()):
            return ": the script does not seed its random state", ""
        if unbound := self._get_setup(route).kit.unbound:
            return ", and the kit does not bind all inputs", ", ".join(unbound)
        return None

    def _confirm(self, route: Route, result: Result, differences: dict[int, list[str]], fact: str) -> bool:
        """Replay again, from an earlier checkpoint: resuming loses any state that the script does not save.

        Return True if the differences recur, and False if only resuming caused them. Otherwise raise ``UnableError``.
        """
        longer = route
        if route.origin is not None and not route.starts_job:
            longer = self.kits.history.trace(route.span, self, before=route.origin.step)
        try:
            again, repeated = self._compare(longer, self._find_origin(longer, f"{fact}; checking with a second replay"))
        except UnableError as error:
            raise UnableError(f"no second replay confirms it: {error}", error.detail) from error
        if not repeated and longer is not route:
            return False
        if longer.job != route.job:
            raise UnableError("no second replay confirms it: the job's own first checkpoint is not available")
        shift = max(longer.steps) - max(route.steps)
        if again.state.root != result.state.root or repeated != {at + shift: differences[at] for at in differences}:
            raise UnableError("two replays also differ from each other", "try --from-start" if longer.origin else "")
        return True

    def _measure(self, route: Route, result: Result) -> float:
        saved = route.span.checkpoints.get(route.span.last)
        if saved is None or saved.checkpoint_files is None:
            raise UnableError("the replay is not exact, and no later checkpoint allows measuring the difference")
        copy = self._find([saved], self._get_setup(route).kit)
        files = [copy.folder / name for name in copy.names]
        try:
            return measure_deviation(result, self.path, route.span.roots[saved.step], files)
        except OperatingError as error:
            raise UnableError(f"the weights recorded after step {saved.step} cannot be read", error.fact) from error

    def _describe_job(self, route: Route) -> JobFacts:
        """Return how a route's job ran. A kit of version 1 belongs to a first job, which the run's start describes."""
        start = self.journal.chain.start
        return self._get_setup(route).kit.job or JobFacts(start.world_size, start.environment)

    def _compare_environments(self, route: Route, result: Result) -> list[str]:
        start = self._describe_job(route)
        recorded, found = dict(start.environment), dict(result.start.environment)
        recorded["world size"], found["world size"] = str(start.world_size), str(result.start.world_size)
        providers = metadata.packages_distributions()
        imported = {_normalise(name) for module in result.modules for name in providers.get(module, ())}
        for name, version in self._get_setup(route).kit.versions.items():
            if _normalise(name) in imported and not name.startswith("glasslog"):
                found.setdefault(name, metadata.version(name))
                recorded.setdefault(name, version)
        names = sorted(name for name in {*recorded, *found} - _IGNORED if recorded.get(name) != found.get(name))
        return [f"{name} ({recorded.get(name, 'none')}, here {found.get(name, 'none')})" for name in names]

    def _stage(self, route: Route, checkpoint: CheckpointCopy | None, scratch: Path) -> tuple[Staged, Plan]:
        """Lay out a route's command, and make it start from its checkpoint."""
        start, setup = self.journal.chain.start, self._get_setup(route)
        weights = None if self._describe_job(route).world_size > 1 else start.environment.get(WEIGHTS)
        kit, root = setup.kit, scratch / "root"
        plan = Plan(str(scratch / "replayed"), None, max(route.steps), weights, start.rank)
        job_rule = self._describe_job(route).environment.get(STEP_RULE)
        if job_rule not in (None, JOINED_CALLS):
            raise UnableError("a later release of glasslog counted the run's steps", "replay it with that release")
        if job_rule is None or STEP_RULE not in start.environment:  # a run keeps the rule that it began with
            plan = replace(plan, joins_calls=False, finds_idle_calls=job_rule is not None)
        if checkpoint is None:
            return stage_kit(kit, self.inputs, scratch), plan
        is_as_recorded = route.starts_job and setup.start_folder is not None and not setup.lacking
        if kit.is_trainer and kit.resume_with is None and not is_as_recorded:
            staged, resumed = stage_kit(kit, self.inputs, scratch), stage_checkpoint(checkpoint.folder, scratch)
            return replace(staged, readable=(*staged.readable, resumed)), replace(plan, checkpoint=str(resumed))
        if route.starts_job and setup.start_folder is not None:
            checkpoint = replace(checkpoint, saved_in=setup.start_folder)
        staged, folder = stage_kit(kit, self.inputs, scratch, checkpoint), root / checkpoint.saved_in[1:]
        if is_as_recorded or kit.resume_with is None:
            return staged, replace(plan, newest=str(folder))
        words = [relocate(word, kit, root) for word in kit.resume_with]
        path = folder if names_folder(words) else folder / checkpoint.model_file
        command = add_resume_words(staged.command, words, str(path))
        return replace(staged, command=command), replace(plan, checkpoint=str(folder) if kit.is_trainer else None)

    def _run(self, route: Route, checkpoint: CheckpointCopy | None) -> Result:
        start, is_shared = self.journal.chain.start, self._describe_job(route).world_size > 1
        with (
            _ending_like_ctrl_c(),
            temporary_folder() as scratch,
        ):
            staged, plan = self._stage(route, checkpoint, Path(scratch).resolve())
            folder = Path(plan.folder)
            environment = launch_environment(
                staged.environment,
                {
                    "folder": str(folder),
                    "replay": asdict(plan),
                    "shared_name": "run",
                    "gradients": "gradients" in start.commits,
                    "optimizer_state": "optimizer" in start.commits,
                    "gather": is_shared and start.level is Level.L2,
                },
            )
            staged = replace(staged, environment=environment)
            status, output = _execute(wrap(self.sandbox, staged, hidden=[self.path]), self.timeout)
            if status is None:
                raise UnableError(f"the replay did not end within {self.timeout:g} seconds", output)
            if status or not (folder / RESULT).exists():
                reason = f"the command ended with status {status} before step {route.span.last} was replayed"
                if late := list_late_inputs(self.path):
                    reason += ", and the kit lacks files that the run read after its first update"
                    output = "\n".join(
                        [*output.strip().splitlines()[-3:], *(f"not in the kit: {name}" for name in late)]
                    )
                raise UnableError(reason, output)
            return read_result(folder, start.salt)


def _normalise(package: str) -> str:
    return re.sub(r"[-_.]+", "-", package).lower()


@contextmanager
def _ending_like_ctrl_c() -> Generator[None]:
    """Make SIGTERM and SIGHUP raise, so that the lab's command is ended and its folder removed."""
    numbers = (signal.SIGTERM, signal.SIGHUP) if threading.current_thread() is threading.main_thread() else ()
    with ExitStack() as stack:
        for number in numbers:
            if signal.getsignal(number) is signal.SIG_DFL:
                stack.callback(signal.signal, number, signal.signal(number, signal.default_int_handler))
        yield


def _execute(command: Sequence[str], timeout: float) -> tuple[int | None, str]:
    """Run a command and end its process group. Return its status, or None at the time limit, and its last output."""
    with TemporaryFile() as output:
        process = subprocess.Popen(  # noqa: S603  the examiner consented to it
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
        status = None
        with suppress(subprocess.TimeoutExpired), ExitStack() as stack:
            stack.callback(_end_group, process, signal.SIGKILL)  # also after a second Ctrl-C
            stack.callback(_end_group, process, signal.SIGTERM)  # torchrun passes it on to its ranks
            status = process.wait(timeout)
        output.seek(max(0, output.seek(0, os.SEEK_END) - _TAIL_BYTES))
        return status, output.read(_TAIL_BYTES).decode(errors="replace")


def _end_group(process: subprocess.Popen[bytes], number: int) -> None:
    with suppress(ProcessLookupError, PermissionError, subprocess.TimeoutExpired):  # macOS refuses a group of zombies
        os.killpg(process.pid, number)
        process.wait(_GRACE_SECONDS)

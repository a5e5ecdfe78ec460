"""Read the kits of all jobs of a run, and decide what each job's command is given (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.custody import Event
from glasslog_host.files.file_io import cannot_read
from glasslog_host.text_files import quote
from glasslog_lab.recorder.checkpoint_files import FileDigest
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.kit import Kit, combine_digests, hash_bytes, kit_path, read_committed_kit, read_kit
from glasslog_lab.recorder.replay.checkpoint_copies import CheckpointCopies
from glasslog_lab.recorder.replay.kit_staging import SuppliedFiles, is_code, missing_input
from glasslog_lab.recorder.replay.plan import History, Job

_WARNINGS_MAX = 5


@dataclass(frozen=True, slots=True)
class JobSetup:
    """What a replay of one job is given.

    Attributes:
        kit: The job's kit without the files of ``start``, which a replay from a later checkpoint does not need.
        start: The checkpoint from which the job resumed; None if there is none with committed files.
        start_folder: The lab's folder from which the job read that checkpoint; None if the kit does not show it.
        lacking: The inputs of which the examiner has no copy. They count as omitted from ``kit``.
    """

    kit: Kit
    start: Event | None = None
    start_folder: str | None = None
    lacking: tuple[str, ...] = ()


class JobKits:
    """The verified kits of a run. ``first_folder`` has the first job's kit, if it is not beside the journal.

    A job whose kit is missing cannot be replayed, but the others can.

    Attributes:
        history: The run's events and jobs.
        checkpoints: The copies of the run's checkpoints, in ``places`` or where the run saved them.
        kits: The kits as the run commits to them, by their folders, in the order of their jobs.
        setups: By job number, for the jobs whose kits are there.

    Raises:
        OperatingError: REPLAY-04 there is no kit, or one differs from its commitment; FILE-01.
    """

    def __init__(
        self, journal_path: Path, journal: Journal, first_folder: Path | None = None, places: Sequence[Path] = ()
    ) -> None:
        self.history, self.checkpoints = History(journal), CheckpointCopies(journal_path, places)
        self.kits, self.setups = dict[Path, Kit](), dict[int, JobSetup]()
        self.first_folder = first_folder or kit_path(journal_path)
        for job in self.history.jobs:
            folder = self.first_folder if job.number == 1 else kit_path(journal_path, job.kit)
            if not job.has_own_kit:
                if (previous := self.setups.get(job.number - 1)) is not None:
                    self.setups[job.number] = JobSetup(previous.kit)
            elif job.kit is not None and (folder.exists() or folder == first_folder):
                if folder not in self.kits or self.kits[folder].digest != job.kit:
                    self.kits[folder] = read_committed_kit(folder, job.kit)
                self.setups[job.number] = self._set_up(job, self.kits[folder])
        if not self.kits:
            read_kit(self.first_folder, journal.chain.start)  # raises the error that says why

    @property
    def digest(self) -> str:
        """The digest with which the examiner consents to running any of ``kits``."""
        return combine_digests([kit.digest for kit in self.kits.values()])

    def find_inputs(self, supplied: Sequence[Path], on_note: Callable[[str], None]) -> set[tuple[str, Path]]:
        """Return the jobs' inputs with their copies among the ``supplied`` files and folders.

        An input that only some jobs read may be gone for good, such as a file that names the latest checkpoint. Those
        jobs are then replayed without it, and a difference is not held against the lab.

        Raises:
            OperatingError: REPLAY-05 an input of all jobs is missing; FILE-01.
        """
        inputs = [set(setup.kit.inputs.items()) for setup in self.setups.values()]
        try:
            files = SuppliedFiles(supplied)
            copies = {item: files.find(*item) for item in sorted(set[tuple[str, FileDigest]]().union(*inputs), key=str)}
        except OSError as error:
            raise cannot_read(error.filename, error) from error
        missing = [item for item, copy in copies.items() if copy is None]
        for item in missing:
            if all(item in of_job for of_job in inputs):
                raise missing_input(*item)
        for name in list(dict.fromkeys(name for name, _ in missing))[:_WARNINGS_MAX]:
            on_note(
                f"warning: some jobs read {quote(name[-90:])}, and no supplied file has that content. They are replayed"
                " without it. If it still exists, name it with --data or --base."
            )
        for number, setup in self.setups.items():
            found = {name: file for name, file in setup.kit.inputs.items() if copies[name, file] is not None}
            lacking = tuple(name for name in setup.kit.inputs if name not in found)
            kit = replace(setup.kit, inputs=found, omitted=(*setup.kit.omitted, *lacking))
            self.setups[number] = replace(setup, kit=kit, lacking=lacking)
        return {(name, copy) for (name, _), copy in copies.items() if copy is not None}

    def add_shards(self, found: Collection[tuple[str, Path]], folder: Path, files: Collection[Path]) -> None:
        """Give the jobs all shards of a confirmed dataset, because a kit lists only those read before the first step.

        ``found`` is the result of ``find_inputs``, and ``files`` are the dataset's resolved paths in ``folder``. The
        shards have no digest in the kit, so they are unbound.
        """
        folder = folder.resolve()
        names = {path: path.relative_to(folder).as_posix() for path in files if path.parent.is_relative_to(folder)}
        read = {
            (name.removesuffix(f"/{names[copy]}"), copy.suffix)
            for name, copy in found
            if copy in names and name.endswith(f"/{names[copy]}")
        }
        shards = {
            f"{lab_folder}/{name}": FileDigest(path.stat().st_size, None)
            for lab_folder, suffix in read
            for path, name in names.items()
            if path.suffix == suffix and "/." not in f"/{name}"
        }
        for number, setup in self.setups.items():
            added = {name: file for name, file in shards.items() if name not in setup.kit.files}
            self.setups[number] = replace(setup, kit=replace(setup.kit, inputs={**added, **setup.kit.inputs}))

    def _set_up(self, job: Job, kit: Kit) -> JobSetup:
        """Find the checkpoint that a job read, among the saves of the weights from which it resumed."""
        if not job.saved:
            return JobSetup(kit)
        read = {**kit.inputs, **{name: hash_bytes(data) for name, data in kit.files.items()}}
        listed = [self.checkpoints.list_files(saved) for saved in job.saved]
        matches = [_find_read_files(read, files) for files in listed]
        best = max(range(len(listed)), key=lambda at: (len(matches[at][1]), len(listed[at])))
        folder, names = matches[best]
        inputs = {name: file for name, file in kit.inputs.items() if name not in names}
        files = {name: data for name, data in kit.files.items() if name not in names or is_code(name)}
        return JobSetup(replace(kit, inputs=inputs, files=files), job.saved[best], folder)


def _find_read_files(read: Mapping[str, FileDigest], saved: Mapping[str, FileDigest]) -> tuple[str | None, set[str]]:
    """Return the folder from which a job read most of a checkpoint's files, and their paths."""
    by_folder = dict[str, set[str]]()
    for path, file in read.items():
        folder = path
        while (folder := posixpath.dirname(folder)) != "/":
            if (other := saved.get(path[len(folder) + 1 :])) and file in (other, FileDigest(other.size, None)):
                by_folder.setdefault(folder, set()).add(path)
    best = max(by_folder, key=lambda folder: sum(read[path].size for path in by_folder[folder]), default=None)
    return best, set() if best is None else by_folder[best]

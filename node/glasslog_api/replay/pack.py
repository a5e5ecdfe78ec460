"""Copy what an examiner needs to replay a run into one folder (specs/guides/auditors/replay-a-training-run.md).

A records folder also holds other runs, their datasets' secrets and the lab's notes of its paths. No folder is therefore
copied as a whole: a file is packed only if this run commits to it, or if a replay needs it to check such a file.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.custody import Event
from glasslog.gate.secret_scan import search, search_text
from glasslog_api.arguments import OnNote
from glasslog_api.replay.datasets import RunDatasets
from glasslog_artifacts.datasets.index.index_location import IndexLocation
from glasslog_artifacts.datasets.index.stored_index import open_index_file
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, cannot_write
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_lab.dataset_input import DatasetInput
from glasslog_lab.recorder.artifact_locations import RunInputs, add_inputs, list_late_inputs, read_inputs
from glasslog_lab.recorder.checkpoint_files import list_entries, manifest_path
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.kit import Kit, write_kit
from glasslog_lab.recorder.replay.checkpoint_copies import PACKED, CheckpointCopy
from glasslog_lab.recorder.replay.job_kits import JobKits
from glasslog_lab.recorder.tensor_lists import read_states, write_state

_CHECKPOINTS = Path(PACKED)
_TRAINER_ARGUMENTS = "training_args.bin"  # a Trainer pickles its `hub_token` into this file of every checkpoint
_SCANNED_BYTES_MAX = 1 << 20
# A model's larger text files are vocabularies, in which `"password": 4711` looks like a secret.
_SETTINGS_BYTES_MAX = 1 << 16


@dataclass(frozen=True, slots=True)
class PackedRun:
    """A pack's number of files, their size in bytes, its checkpoints' steps, and the places that a replay names."""

    files: int
    size: int
    steps: tuple[int, ...]
    models: tuple[Path, ...]
    data: tuple[Path, ...]
    checkpoints: Path | None


@dataclass(slots=True)
class _Contents:
    """What goes into a pack, at paths relative to it. ``scanned`` are the lab's files to search for secrets.

    ``outputs`` are the lab's paths of the checkpoints that a replay must put back in their places.
    """

    copies: dict[Path, Path] = field(default_factory=dict[Path, Path])
    indexes: dict[Path, IndexLocation] = field(default_factory=dict[Path, IndexLocation])
    datasets: list[DatasetInput] = field(default_factory=list[DatasetInput])
    steps: set[int] = field(default_factory=set[int])
    outputs: list[str] = field(default_factory=list[str])
    scanned: list[Path] = field(default_factory=list[Path])

    def add_place(self, target: Path, place: Path, wanted: Collection[Path]) -> Path:
        """Add the files of a file or folder whose resolved paths are ``wanted``, and return its path in the pack."""
        target /= Path(os.path.abspath(place)).name  # noqa: PTH100  the target of a link may lack the file's suffix
        files = {target / name: place / name for name in list_entries(place)} if place.is_dir() else {target: place}
        selected = {name: path for name, path in files.items() if path.resolve() in wanted}
        if not selected:
            refuse("REPLAY-05", f"the run read no file of {place}", "leave it out")
        self.copies |= selected
        return target

    def list_sources(self, target: Path) -> list[Path]:
        """Return the lab's files that are copied to this place in the pack."""
        return [source for name, source in self.copies.items() if name.is_relative_to(target)]


def pack_run(  # noqa: PLR0913  the options of `replay --pack`
    path: Path,
    folder: Path,
    *,
    kit_folder: Path | None,
    models: Sequence[Path],
    data: Sequence[Path],
    checkpoints: Sequence[Path],
    as_is: bool,
    on_note: OnNote,
    stored_indexes: Sequence[IndexLocation] = (),
) -> PackedRun:
    """Write the pack of the journal at ``path`` into a new ``folder``, which only its owner can read.

    Raises:
        OperatingError: REPLAY-04 the kit is missing; REPLAY-05 an input is missing; REPLAY-12 a file seems to contain a
            credential, unless ``as_is``; FILE-01, FILE-08, FILE-10. Nothing is written then.
    """
    if os.path.lexists(folder):
        refuse("FILE-10", f"{folder} already exists")
    kits = JobKits(path, read_journal(path), kit_folder, checkpoints)
    if lacking := [str(job.number) for job in kits.history.jobs if job.number not in kits.setups]:
        on_note(f"warning: these jobs have no kit, so their steps cannot be replayed: {', '.join(lacking)}")
    contents = _Contents({Path(path.name): path})
    try:
        read = _find_read_files(kits, [*models, *data], on_note)
        packed_models = [_add_model(contents, number, place, read) for number, place in enumerate(models, 1)]
        folders = [*map(Path, read_inputs(path).index_folders), *(place.parent for place in data)]
        datasets = RunDatasets(path, folders, stored_indexes)
        packed_data = [
            _add_data(contents, datasets, number, place, read, on_note) for number, place in enumerate(data, 1)
        ]
        _add_checkpoints(contents, path, kits, on_note)
        if not as_is and (suspect := next(_find_credentials(kits.kits.values(), contents.scanned), None)) is not None:
            refuse("REPLAY-12", f"nothing was packed: {suspect}")
    except OSError as error:
        raise cannot_read(error.filename, error) from error
    if read - {source.resolve() for source in contents.copies.values()}:
        on_note("Inputs that were found only in your Hugging Face cache are not packed: the examiner downloads them.")
    if late := list_late_inputs(path):
        on_note(
            f"warning: the pack lacks files that the run read only after its first update: {', '.join(late)}. "
            "Steps that need them cannot be replayed. In future runs, name them with `glasslog record --data`."
        )
    sizes = _write(folder, contents, path, kits)
    return PackedRun(
        files=len(sizes),
        size=sum(sizes),
        steps=tuple(sorted(contents.steps)),
        models=tuple(folder / name for name in packed_models),
        data=tuple(folder / name for name in packed_data),
        checkpoints=folder / _CHECKPOINTS if contents.steps else None,
    )


def _find_read_files(kits: JobKits, supplied: Sequence[Path], on_note: OnNote) -> set[Path]:
    try:
        return {copy for _, copy in kits.find_inputs(supplied, on_note)}
    except OperatingError as error:  # its advice is for an examiner
        raise OperatingError(error.code, error.fact, "name that file or its folder with --data or --base") from error


def _add_model(contents: _Contents, number: int, place: Path, read: set[Path]) -> Path:
    target = contents.add_place(Path("base", str(number)), place, read)
    contents.scanned += [file for file in contents.list_sources(target) if file.stat().st_size <= _SETTINGS_BYTES_MAX]
    return target


def _add_data(
    contents: _Contents, datasets: RunDatasets, number: int, place: Path, read: set[Path], on_note: OnNote
) -> Path:
    """Add an input. If it is one of the run's datasets, also add what is needed to recompute its root."""
    try:
        found = datasets.find(place)
    except OperatingError as error:
        on_note(f"warning: {place} cannot be compared with the run's datasets: {error.fact}. Next: {error.next_step}")
        found = None
    if found is None:
        on_note(f"{place} is not known to be a dataset of the run, so only the files that the run read are packed.")
        target = contents.add_place(Path("data", str(number)), place, read)
        contents.scanned += contents.list_sources(target)
        return target
    target = contents.add_place(Path("data", str(number)), place, read | found.files)
    # A dataset lists every file of its folder, even a forgotten `.env`.
    contents.scanned += [file for file in contents.list_sources(target) if file.name.startswith(".")]
    dataset, folder = found.dataset, Path("datasets", str(number))
    secret = folder / ("secret" if dataset.index is None else "index.records.secret")
    if dataset.secret is not None:
        contents.copies[secret] = dataset.secret
    if dataset.index is None:
        contents.datasets.append(DatasetInput(target.as_posix(), dataset.root, secret=secret))
    else:
        contents.indexes[folder / "index.records"] = dataset.index
    return target


def _add_checkpoints(contents: _Contents, path: Path, kits: JobKits, note: OnNote) -> None:
    """Add each checkpoint that still has the committed files, and warn of missing ones from which a replay starts."""
    packed, missing = set[tuple[int, bytes | None]](), set[int]()
    for job in kits.history.jobs:
        if (setup := kits.setups.get(job.number)) is None:
            continue
        is_trainer = setup.kit.is_trainer
        is_resumable = is_trainer or setup.kit.resume_with is not None
        start = [] if setup.start is None else [([setup.start], True)]
        for saves, is_needed in (*start, *((saves, is_resumable) for saves in job.checkpoints.values())):
            _add_file_lists(contents, path, saves)
            try:
                copy = kits.checkpoints.find_fullest(saves, is_trainer=is_trainer)
            except OperatingError as error:
                note(f"warning: {error.fact}")
                copy = None
            if copy is None:
                missing |= {saves[0].step} if is_needed else set()
            elif (key := (copy.event.step, copy.event.checkpoint_files)) not in packed:
                packed.add(key)
                _add_checkpoint(contents, copy, is_trainer=is_trainer)
    if missing:
        note(
            f"warning: no checkpoint is packed for steps {', '.join(map(str, sorted(missing)))} of some jobs, so the"
            " segments that start there cannot be replayed from it. If they were moved, add --checkpoints FOLDER"
        )


def _add_file_lists(contents: _Contents, path: Path, saves: Sequence[Event]) -> None:
    """Add the lists of these checkpoints' files. Even without the files, they show which inputs of a job they were."""
    for listing in (manifest_path(path, saved.step, saved.checkpoint_files or b"") for saved in saves):
        if listing.is_file():
            contents.copies[listing.relative_to(path.parent)] = listing


def _add_checkpoint(contents: _Contents, copy: CheckpointCopy, *, is_trainer: bool) -> None:
    step = copy.event.step
    distinct = _CHECKPOINTS / f"{step}-{(copy.event.checkpoint_files or b'').hex()[:16]}"  # a step may be repeated
    if is_trainer:
        target = (distinct if step in contents.steps else _CHECKPOINTS) / f"checkpoint-{step}"
    else:
        target = distinct / Path(copy.saved_in).name
        contents.outputs.append(str(Path(copy.saved_in, copy.model_file)))
    contents.steps.add(step)
    names = list_entries(copy.folder) if is_trainer else copy.names  # up to 0.3.0, a model proof was committed too
    contents.copies |= {target / name: copy.folder / name for name in names}
    contents.scanned += [copy.folder / name for name in copy.names if name == _TRAINER_ARGUMENTS]


def _find_credentials(kits: Iterable[Kit], files: Sequence[Path]) -> Iterator[str]:
    """Yield a phrase for each suspected credential, without quoting it."""
    copied = dict[tuple[str, bytes], None]()  # most files are the same in every job
    for kit in kits:
        copied |= dict.fromkeys(kit.files.items())
        for _, credential in search([[*kit.command, *(kit.resume_with or ())], kit.environment]):
            yield f"the recorded command seems to contain {credential.kind}"
    small = {str(path): path.read_bytes() for path in files if path.stat().st_size <= _SCANNED_BYTES_MAX}
    for name, content in (*copied, *small.items()):
        if (found := search_text(content.decode("latin-1"))) is not None:
            yield f"{name} seems to contain {found.kind}"


def _write(folder: Path, contents: _Contents, path: Path, kits: JobKits) -> list[int]:
    """Write the pack completely or not at all, and return the sizes of its files."""
    try:
        with temporary_folder(folder.absolute().parent) as scratch:
            (pack := Path(scratch, "pack")).mkdir(mode=0o700)
            for name, source in contents.copies.items():
                (pack / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(source, pack / name)
            for name, index in contents.indexes.items():  # of a stored index, a replay needs only the head
                (pack / name).parent.mkdir(parents=True, exist_ok=True)
                with open_index_file(index) as original, (pack / name).open("wb") as copy:
                    shutil.copyfileobj(original, copy)
            for secret in pack.glob("datasets/*/*secret"):
                secret.chmod(0o600)
            for place, kit in kits.kits.items():
                write_kit(kit, pack / path.name, is_resumed=place != kits.first_folder)
            inputs = RunInputs(None, tuple(contents.datasets), tuple(contents.outputs), list_late_inputs(path))
            add_inputs(pack / path.name, inputs)
            for state in read_states(path):
                write_state(pack / path.name, state)
            sizes = [(pack / name).stat().st_size for name in list_entries(pack)]
            pack.rename(folder)
    except OSError as error:
        raise cannot_write(folder, error) from error
    return sizes

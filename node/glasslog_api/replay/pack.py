"""Copy what an examiner needs to replay a run into one folder (specs/guides/auditors/replay-a-training-run.md).

A records folder also holds other runs, their datasets' secrets and the lab's notes of its paths. No folder is therefore
copied as a whole: a file is packed only if this run commits to it, or if a replay needs it to check such a file.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.custody import Record
from glasslog.gate.secret_scan import search, search_text
from glasslog_api.arguments import OnNote
from glasslog_api.replay.datasets import find_dataset
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, cannot_write
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_lab._dataset_input import DatasetInput
from glasslog_lab.recorder._artifact_locations import RunInputs, add_inputs, list_late_inputs, read_inputs
from glasslog_lab.recorder._checkpoint_files import find_checkpoint, list_entries, manifest_path
from glasslog_lab.recorder._journal import Journal, read_journal
from glasslog_lab.recorder._kit import Kit, kit_path, read_kit, write_kit
from glasslog_lab.recorder._replay.kit_staging import find_inputs
from glasslog_lab.recorder._tensor_lists import read_states, write_state

_CHECKPOINTS = Path("checkpoints")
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
    """What goes into a pack, at paths relative to it. ``scanned`` are the lab's files to search for secrets."""

    copies: dict[Path, Path] = field(default_factory=dict[Path, Path])
    datasets: list[DatasetInput] = field(default_factory=list[DatasetInput])
    steps: list[int] = field(default_factory=list[int])
    scanned: list[Path] = field(default_factory=list[Path])

    def add_place(self, target: Path, place: Path, wanted: set[Path]) -> Path:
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


def pack_run(
    path: Path,
    folder: Path,
    *,
    kit_folder: Path | None,
    models: Sequence[Path],
    data: Sequence[Path],
    checkpoints: Sequence[Path],
    as_is: bool,
    on_note: OnNote,
) -> PackedRun:
    """Write the pack of the journal at ``path`` into a new ``folder``, which only its owner can read.

    Raises:
        OperatingError: REPLAY-04 the kit is missing; REPLAY-05 an input is missing; REPLAY-12 a file seems to contain a
            credential, unless ``as_is``; FILE-01, FILE-08, FILE-10. Nothing is written then.
    """
    if os.path.lexists(folder):
        refuse("FILE-10", f"{folder} already exists")
    journal = read_journal(path)
    kit = read_kit(kit_folder or kit_path(path), journal.chain.start)
    contents = _Contents({Path(path.name): path})
    try:
        read = _find_read_files(kit, [*models, *data])
        packed_models = [_add_model(contents, number, place, read) for number, place in enumerate(models, 1)]
        packed_data = [_add_data(contents, path, number, place, read, on_note) for number, place in enumerate(data, 1)]
        _add_checkpoints(contents, path, journal, checkpoints, on_note)
        if not as_is and (suspect := next(_find_credentials(kit, contents.scanned), None)) is not None:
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
    sizes = _write(folder, contents, path, kit)
    return PackedRun(
        files=len(sizes),
        size=sum(sizes),
        steps=tuple(contents.steps),
        models=tuple(folder / name for name in packed_models),
        data=tuple(folder / name for name in packed_data),
        checkpoints=folder / _CHECKPOINTS if contents.steps else None,
    )


def _find_read_files(kit: Kit, supplied: Sequence[Path]) -> set[Path]:
    try:
        return set(find_inputs(kit, supplied).values())
    except OperatingError as error:  # its advice is for an examiner
        raise OperatingError(error.code, error.fact, "name that file or its folder with --data or --base") from error


def _add_model(contents: _Contents, number: int, place: Path, read: set[Path]) -> Path:
    target = contents.add_place(Path("base", str(number)), place, read)
    contents.scanned += [file for file in contents.list_sources(target) if file.stat().st_size <= _SETTINGS_BYTES_MAX]
    return target


def _add_data(contents: _Contents, path: Path, number: int, place: Path, read: set[Path], on_note: OnNote) -> Path:
    """Add an input. If it is one of the run's datasets, also add its secret, which is needed to check its root."""
    try:
        found = find_dataset(place, read_inputs(path).datasets, path.resolve().parent)
    except OperatingError as error:
        on_note(f"warning: {place} cannot be compared with the run's datasets: {error.fact}")
        found = None
    if found is None or found[0].secret is None:
        on_note(f"{place} is not known to be a dataset of the run, so only the files that the run read are packed.")
        target = contents.add_place(Path("data", str(number)), place, read)
        contents.scanned += contents.list_sources(target)
        return target
    secret = Path("datasets", str(number), "secret")
    target = contents.add_place(Path("data", str(number)), place, read | found[1])
    # A dataset lists every file of its folder, even a forgotten `.env`.
    contents.scanned += [file for file in contents.list_sources(target) if file.name.startswith(".")]
    contents.copies[secret] = found[0].secret
    contents.datasets.append(DatasetInput(target.as_posix(), found[0].root, secret=secret))
    return target


def _add_checkpoints(contents: _Contents, path: Path, journal: Journal, places: Sequence[Path], note: OnNote) -> None:
    """Add each checkpoint that still has exactly the committed files, with the list of those files."""
    missing = list[int]()
    for event in (Record.decode(record).event for _, records in journal.segments for record in records):
        if event.checkpoint_files is None or event.step in contents.steps:
            continue
        try:
            found = find_checkpoint(path, event.step, event.checkpoint_files, places)
        except OperatingError as error:
            note(f"warning: {error.fact}")
            found = None
        if found is None:
            missing.append(event.step)
            continue
        contents.steps.append(event.step)
        target = _CHECKPOINTS / f"checkpoint-{event.step}"
        contents.copies |= {target / name: found / name for name in list_entries(found)}
        contents.scanned += found.glob(_TRAINER_ARGUMENTS)
        if (listing := manifest_path(path, event.step, event.checkpoint_files)).is_file():
            contents.copies[listing.relative_to(path.parent)] = listing
    if steps := ", ".join(str(step) for step in missing if step not in contents.steps):
        note(f"warning: no checkpoint is packed for steps {steps}. If they were moved, add --checkpoints FOLDER")


def _find_credentials(kit: Kit, files: Sequence[Path]) -> Iterator[str]:
    """Yield a phrase for each suspected credential, without quoting it."""
    for _, credential in search([list(kit.command), kit.environment]):
        yield f"the recorded command seems to contain {credential.kind}"
    small = {str(path): path.read_bytes() for path in files if path.stat().st_size <= _SCANNED_BYTES_MAX}
    for name, content in {**kit.files, **small}.items():
        if (found := search_text(content.decode("latin-1"))) is not None:
            yield f"{name} seems to contain {found.kind}"


def _write(folder: Path, contents: _Contents, path: Path, kit: Kit) -> list[int]:
    """Write the pack completely or not at all, and return the sizes of its files."""
    try:
        with temporary_folder(folder.absolute().parent) as scratch:
            (pack := Path(scratch, "pack")).mkdir(mode=0o700)
            for name, source in contents.copies.items():
                (pack / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(source, pack / name)
            for secret in filter(None, (dataset.secret for dataset in contents.datasets)):
                (pack / secret).chmod(0o600)
            write_kit(kit, pack / path.name)
            add_inputs(pack / path.name, RunInputs(datasets=tuple(contents.datasets), late=list_late_inputs(path)))
            for state in read_states(path):
                write_state(pack / path.name, state)
            sizes = [(pack / name).stat().st_size for name in list_entries(pack)]
            pack.rename(folder)
    except OSError as error:
        raise cannot_write(folder, error) from error
    return sizes

"""Check that the data files of a replay are the run's datasets (specs/protocol/custody.md, C10).

The lab's records folder only supplies the secrets. The roots are recomputed from the examiner's files, and a reader
compares them with those that the run's attestation declares.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from glasslog_api.arguments import OnNote
from glasslog_host.errors import OperatingError
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.text_files import quote
from glasslog_lab._dataset_input import DatasetInput
from glasslog_lab._datasets.dataset_digests import measure_dataset, open_blinding
from glasslog_lab.recorder._artifact_locations import read_inputs


def match_datasets(
    journal_path: Path, data: Sequence[Path], on_note: OnNote, files: Collection[Path] | None = None
) -> tuple[bytes, ...]:
    """Return the records roots of the run's datasets that hold the replay's data, or nothing if any data is left over.

    Args:
        journal_path: The run's journal, in the lab's records folder.
        data: The examiner's copies of the datasets, each a file or a folder.
        on_note: Receives the result in words.
        files: The resolved paths of the data files that the replay can read. By default, it reads all of ``data``.
    """
    try:
        roots = _match(journal_path, data, files)
    except OperatingError as error:
        fact = f"the replay will not show which datasets the run used: {error.fact}"
        on_note(str(OperatingError("REPLAY-11", fact, error.next_step)))
        return ()
    on_note(f"the data is the run's dataset{'s' * (len(roots) != 1)} {', '.join(root.hex()[:16] for root in roots)}")
    return roots


def _match(journal_path: Path, data: Sequence[Path], files: Collection[Path] | None) -> tuple[bytes, ...]:
    datasets, folder = read_inputs(journal_path).datasets, journal_path.resolve().parent
    if not datasets:
        step = "if the run was recorded with --data, ask the lab for the journal's .inputs file and the folder datasets"
        raise OperatingError("REPLAY-11", f"{folder} names no dataset of the run", step)
    roots, covered = dict[bytes, None](), set[Path]()
    for place in data:
        if files is not None and _list_files(place).isdisjoint(files):
            continue
        if (found := find_dataset(place, datasets, folder)) is not None:
            roots[found[0].root] = None
            covered |= found[1]
        elif files is None:
            raise OperatingError("REPLAY-11", f"{place} is none of the run's datasets")
    if left := sorted(set(files or ()) - covered):
        more = f" and {len(left) - 1:,} more" if len(left) > 1 else ""
        raise OperatingError("REPLAY-11", f"it reads {quote(str(left[0])[-200:])}{more}, outside the run's datasets")
    if not roots:
        raise OperatingError("REPLAY-11", "it was given no data")
    return tuple(roots)


def find_dataset(place: Path, datasets: Sequence[DatasetInput], folder: Path) -> tuple[DatasetInput, set[Path]] | None:
    """Return the dataset whose records ``place`` holds, and the resolved paths of its files; None if there is none.

    Raises:
        OperatingError: REPLAY-11 the records ``folder`` lacks a dataset's secret; as ``measure_dataset``.
    """
    likely = sorted(datasets, key=lambda dataset: Path(dataset.location).name != place.name)
    return next(filter(None, (_recompute(place, dataset, folder) for dataset in likely)), None)


def _list_files(place: Path) -> set[Path]:
    return {path.resolve() for path in (place, *place.rglob("*"))}


def _recompute(place: Path, dataset: DatasetInput, folder: Path) -> tuple[DatasetInput, set[Path]] | None:
    """Return the dataset and its files if ``place`` holds exactly its records."""
    secret = dataset.secret
    if secret is None or not secret.resolve().is_relative_to(folder) or not secret.is_file():  # the lab chose the path
        fact = f"{folder} lacks the secret of dataset {dataset.root.hex()[:16]}"
        raise OperatingError("REPLAY-11", fact, "ask the lab for the folder datasets in its records folder")
    with temporary_folder() as scratch:
        measured = measure_dataset(place, Path(scratch, "records"), blinding=open_blinding(secret))
    if measured.records_root != dataset.root:
        return None
    paths = (place / file.name for file in measured.files) if place.is_dir() else [place]
    return dataset, {path.resolve() for path in paths}

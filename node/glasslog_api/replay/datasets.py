"""Check that the data files of a replay are the run's datasets (specs/protocol/custody.md, C10).

The lab only supplies the secrets, and says how the files are split into records. The roots are recomputed from the
examiner's files, and a reader compares them with those that the run's attestation declares.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog_api.arguments import OnNote
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset, open_blinding
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.index.index_location import IndexLocation, find_local_name
from glasslog_artifacts.datasets.options import FORMATS, READING, ReadOptions, RecordFormat
from glasslog_artifacts.datasets.readers.format_detection import RECORD_FORMS
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.text_files import quote
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.environment import list_dataset_roots
from glasslog_lab.recorder.journal import read_start

_ASK_FOR_FOLDER = "ask the lab for the folder datasets in its records folder"


@dataclass(frozen=True, slots=True)
class RunDataset:
    """A dataset of a run, with what is needed to recompute its root.

    Attributes:
        name: The name of its file or folder.
        root: Its records root.
        secret: Its blinding secret; None if it is missing, or if ``index`` has a plain root.
        index: The index that ``attest dataset`` wrote; None if ``record --data`` hashed the dataset.
        reading: The reading version.
        record_form: What a record is, according to ``index``.
    """

    name: str
    root: bytes
    secret: Path | None
    index: IndexLocation | None = None
    reading: int = READING
    record_form: str = ""


@dataclass(frozen=True, slots=True)
class DatasetCopy:
    """A file or folder that holds exactly a dataset's records, in ``files``, which are resolved paths."""

    dataset: RunDataset
    place: Path
    files: frozenset[Path]


class RunDatasets:
    """The datasets of a run whose roots can be recomputed.

    The index of a dataset that ``record --dataset`` named is recognised by its root. It is looked for in the records
    folder, beside that folder, in the current folder, and in ``folders``. ``stored`` are indexes in an object store,
    whose secrets are looked for in the same folders.

    Raises:
        OperatingError: As ``read_inputs``.
    """

    def __init__(self, journal_path: Path, folders: Iterable[Path], stored: Sequence[IndexLocation] = ()) -> None:
        self._records = records = journal_path.resolve().parent
        self._known = list[RunDataset]()
        for named in stored:
            with RecordsIndex(named):  # the user named it, so an error is not passed over as for those that are found
                pass
        for hashed in read_inputs(journal_path).datasets:
            secret = hashed.secret  # the lab chose the path
            is_inside = secret is not None and secret.resolve().is_relative_to(records) and secret.is_file()
            self._known.append(RunDataset(Path(hashed.location).name, hashed.root, secret if is_inside else None))
        self._unknown = set(list_dataset_roots(read_start(journal_path))) - {known.root for known in self._known}
        kept = records / "datasets"
        for folder in dict.fromkeys([kept, *kept.glob("*/"), records.parent, Path.cwd(), *folders]):
            if not self._unknown:
                break
            indexes: list[IndexLocation] = [*filter(Path.is_file, sorted(folder.glob("*.records"))), *stored]
            for index in indexes:
                found = _open_index(index, folder / f"{index.name}.secret")
                if found is not None and found.root in self._unknown:
                    self._known.append(found)
                    self._unknown.remove(found.root)

    def find(self, place: Path) -> DatasetCopy | None:
        """Return the dataset whose records ``place`` holds; None if it is none of the run's.

        Raises:
            OperatingError: REPLAY-11 a secret or an index is missing, so that is unknown; as ``measure_dataset``.
        """
        if not self._known and not self._unknown:
            step = f"if the run was recorded with --data, {_ASK_FOR_FOLDER}, and for the journal's .inputs file"
            refuse("REPLAY-11", f"{self._records} names no dataset of the run", step)
        likely = sorted(self._known, key=lambda dataset: dataset.name != place.name)
        found = next(filter(None, (self._recompute(place, dataset) for dataset in likely)), None)
        if found is None and self._unknown:
            fact = f"the index of dataset {min(self._unknown).hex()[:16]} was not found with its secret"
            step = (
                "copy NAME.records and NAME.records.secret, which the lab's `glasslog attest dataset` wrote, into the"
                f" folder {self._records / 'datasets'}; for an index in an object store, copy only the secret, and add "
                "--data with the index's URL"
            )
            refuse("REPLAY-11", fact, step)
        return found

    def _recompute(self, place: Path, dataset: RunDataset) -> DatasetCopy | None:
        label = f"dataset {dataset.root.hex()[:16]}"
        if dataset.secret is None and dataset.index is None:
            refuse("REPLAY-11", f"{self._records} lacks the secret of {label}", _ASK_FOR_FOLDER)
        if " field " in dataset.record_form and dataset.name == place.name:
            fact = f"the root of {label} covers only one field of each row, and the run could have read the others"
            refuse("REPLAY-11", fact, "the lab must attest the whole rows of the data that it trains on")
        for form, measured in _measure(place, dataset):
            if measured.records_root == dataset.root:
                # A stated format leaves out any file with another suffix, and not only documentation.
                covered = (file for file in measured.files if form == "auto" or file.records is not None)
                paths = (place / file.name for file in covered) if place.is_dir() else [place]
                return DatasetCopy(dataset, place, frozenset(path.resolve() for path in paths))
        return None


def match_datasets(
    journal_path: Path,
    data: Sequence[Path],
    on_note: OnNote,
    files: Collection[Path] | None = None,
    stored: Sequence[IndexLocation] = (),
) -> tuple[bytes, ...]:
    """Return the records roots of the datasets that ``find_copies`` finds, with the same arguments."""
    return list_roots(find_copies(journal_path, data, on_note, files, stored))


def list_roots(copies: Iterable[DatasetCopy]) -> tuple[bytes, ...]:
    """Return the records roots of some datasets, each once."""
    return tuple(dict.fromkeys(copy.dataset.root for copy in copies))


def find_copies(
    journal_path: Path,
    data: Sequence[Path],
    on_note: OnNote,
    files: Collection[Path] | None = None,
    stored: Sequence[IndexLocation] = (),
) -> list[DatasetCopy]:
    """Return the run's datasets that hold the replay's data, or nothing if any data is left over.

    Args:
        journal_path: The run's journal, in the lab's records folder.
        data: The examiner's copies of the datasets, each a file or a folder.
        on_note: Receives the result in words.
        files: The resolved paths of the data files that the replay can read. By default, it reads all of ``data``.
        stored: The indexes that are in an object store.
    """
    try:
        copies = _match(RunDatasets(journal_path, [place.parent for place in data], stored), data, files)
    except OperatingError as error:
        fact = f"the replay will not show which datasets the run used: {error.fact}"
        on_note(str(OperatingError("REPLAY-11", fact, error.next_step)))
        return []
    roots = list_roots(copies)
    on_note(f"the data is the run's dataset{'s' * (len(roots) != 1)} {', '.join(root.hex()[:16] for root in roots)}")
    return copies


def _match(datasets: RunDatasets, data: Sequence[Path], files: Collection[Path] | None) -> list[DatasetCopy]:
    copies = list[DatasetCopy]()
    for place in data:
        if files is not None and _list_files(place).isdisjoint(files):
            continue
        if (found := datasets.find(place)) is not None:
            copies.append(found)
        elif files is None:
            refuse("REPLAY-11", f"{place} is none of the run's datasets")
    if left := sorted(set(files or ()).difference(*(copy.files for copy in copies))):
        more = f" and {len(left) - 1:,} more" if len(left) > 1 else ""
        refuse("REPLAY-11", f"it reads {quote(str(left[0])[-200:])}{more}, outside the run's datasets")
    if not copies:
        refuse("REPLAY-11", "it was given no data")
    return copies


def _list_files(place: Path) -> set[Path]:
    return {path.resolve() for path in (place, *place.rglob("*"))}


def _open_index(index: IndexLocation, secret_file: Path) -> RunDataset | None:
    """Return the dataset of an index; None if it is no index, or if it needs a secret and that file is missing."""
    with suppress(OperatingError), RecordsIndex(index) as opened:
        roots, about = opened.exact.roots, opened.about
        secret = None if roots.keys_root is None else secret_file
        if about is not None and 1 <= about.reading <= READING and (secret is None or secret.is_file()):
            return RunDataset(about.name, roots.records, secret, index, about.reading, about.record_form)
    return None


def _measure(place: Path, dataset: RunDataset) -> Iterator[tuple[RecordFormat, DatasetMeasurement]]:
    """Read a copy with the detected formats, and then with the format of the dataset's index, if it has only one."""
    blinding = None if dataset.secret is None else open_blinding(dataset.secret)
    stated: list[RecordFormat] = [form for form in FORMATS if RECORD_FORMS.get(form) == dataset.record_form]
    local = None if dataset.index is None else find_local_name(dataset.index)
    apart = [Path(f"{local}{suffix}") for suffix in ("", ".secret", ".files") if local is not None]
    forms: list[RecordFormat] = ["auto", *stated]
    for form in forms:
        options = ReadOptions(format=form, reading=dataset.reading, normal=False)
        try:
            with temporary_folder() as scratch:
                measured = measure_dataset(
                    place, Path(scratch, "records"), options=options, blinding=blinding, apart=apart
                )
        except OperatingError as error:
            if not stated or not error.code.startswith("DATA-"):  # otherwise the copy merely has another format
                raise
        else:
            yield form, measured

"""``glasslog.attest_dataset``: commit to the records of a dataset (specs/protocol/datasets.md)."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from glob import escape
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.detection.overlap.ngrams import ENOUGH, ONE_IN
from glasslog.detection.overlap.text_sampling import ANSWERABLE_ONE_IN, ANSWERABLE_ONE_IN_MAX
from glasslog.encoding.statement import to_json_value
from glasslog.gate.rejections_and_waivers import Waive
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.schema import dump_record
from glasslog.records import Blinding
from glasslog.text.plurals import count_of
from glasslog_api.arguments import (
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    ignore_note,
    ignore_progress,
    list_values,
    optional_path,
    require_positive,
    translate_errors,
)
from glasslog_api.attest.attestation_lookup import LookupSources, make_sources
from glasslog_api.attest.overlap_case_reader import list_files, read_case
from glasslog_api.attest.references import References
from glasslog_api.attest.submission import Attestation, Submitter
from glasslog_artifacts.datasets.attestation import build_statement, check_facts, needs_manifest
from glasslog_artifacts.datasets.croissant import Croissant
from glasslog_artifacts.datasets.dataset_digests import (
    DatasetMeasurement,
    load_measurement,
    measure_dataset,
    open_blinding,
)
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.facts import Facts, read_contact, read_facts, read_size
from glasslog_artifacts.datasets.index.index_file import (
    find_answerable_index,
    find_work_folder,
    keep_manifest,
    list_leftovers,
    list_ngram_indexes,
)
from glasslog_artifacts.datasets.index.index_location import (
    IndexLocation,
    StoreUrl,
    add_suffix,
    find_default_secret,
    find_local_name,
    locate_index,
)
from glasslog_artifacts.datasets.index.kept_index import KeptIndex, OtherIndexError
from glasslog_artifacts.datasets.index.stored_destination import check_destination, choose_default_secret
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.files.digest_cache import open_user_cache
from glasslog_artifacts.files.file_listing import reduced_gc
from glasslog_artifacts.files.locations import Location, as_location, is_url
from glasslog_host.advice import python_interface
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog.detection.overlap.overlap_inputs import OverlapCase
    from glasslog_artifacts.datasets.ngrams.ngram_index import IndexMaker, IndexSummary


_is_submitted_by_caller = ContextVar("is_submitted_by_caller", default=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetAttestation(Attestation):
    """The attestation of a dataset.

    Attributes:
        records_root: The Merkle root over the records, in hexadecimal.
        records: The number of records.
        index: The path or URL of the index, from which inclusion proofs are made.
        secret: The path of the secret that keys the root; None for a plain root.
    """

    records_root: str
    records: int
    index: str
    secret: str | None

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        own = {"records_root": self.records_root, "records": self.records, "index": self.index, "secret": self.secret}
        return Attestation.to_dict(self) | own


@dataclass(frozen=True, slots=True)
class IndexedDataset:
    """A hashed dataset with its index file. ``secret`` is None if the Merkle root is not keyed."""

    measured: DatasetMeasurement = field(repr=False)
    index: IndexLocation
    secret: Path | None
    blinding: Blinding | None = field(repr=False)
    overlap: IndexSummary | None = None

    @property
    def records_root(self) -> bytes:
        """The Merkle root over the records."""
        return self.measured.records_root


_READ_OPTIONS = {
    "--format": "options=ReadOptions(format={})",
    "--encoding": "options=ReadOptions(encoding={})",
    "--field": "options=ReadOptions(field={})",
    "--tmp": "options=ReadOptions(tmp={})",
    "--reading": "options=ReadOptions(reading={})",
    "--empty": "options=ReadOptions(empty=True)",
    "--expansion": "options=ReadOptions(expansion_max={})",
    "--separator": "options=ReadOptions(table=CsvOptions(separator={}))",
    "--quote": "options=ReadOptions(table=CsvOptions(quote={}))",
    "--header": "options=ReadOptions(table=CsvOptions(header=True))",
    "--no-header": "options=ReadOptions(table=CsvOptions(header=False))",
    "--skip-lines": "options=ReadOptions(table=CsvOptions(skip={}))",
    "--decimal": "options=ReadOptions(table=CsvOptions(decimal={}))",
}


@python_interface(_READ_OPTIONS)
def attest_dataset(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    dataset: StrPath | None = None,
    *,
    source: OneOrMany | None = None,
    name: str | None = None,
    version: str | None = None,
    contact: str | None = None,
    license: str | None = None,  # noqa: A002  the field's name
    size: OneOrMany | None = None,
    consent: str | None = None,
    origin: OneOrMany | None = None,
    language: OneOrMany | None = None,
    derived_from: OneOrMany | None = None,
    generated_by: OneOrMany | None = None,
    rights: OneOrMany | None = None,
    facts: StrPath | None = None,
    croissant: StrPath | None = None,
    options: ReadOptions | None = None,
    index: StrPath | None = None,
    from_index: StrPath | None = None,
    plain: bool = False,
    secret: StrPath | None = None,
    exclude: OneOrMany | None = None,
    answerable: bool = False,
    overlap: bool = False,
    one_in: int = ONE_IN,
    case: StrPath | None = None,
    jobs: int | None = None,
    scheduler: str | None = None,
    cache: bool = True,
    log: StrPath | None = None,
    policy: StrPath | None = None,
    node: StrPath | None = None,
    token_file: StrPath | None = None,
    spool: StrPath | None = None,
    wait: bool = False,
    as_is: bool = False,
    waive: Waive = None,
    dry_run: bool = False,
    on_progress: OnProgress | None = None,
    on_note: OnNote | None = None,
) -> DatasetAttestation:
    """Attest a dataset: its records, its files and what you declare about it.

    Writes an index, and a secret unless one exists; a dry run leaves no file. An index with another root is never
    replaced. Only ``node`` or ``spool`` submits the attestation, never the environment.

    Args:
        dataset: A file, a folder, ``hf://datasets/ORG/NAME[@REVISION]`` or an object-store URL.
        source: Required, here or in ``facts``: ``public-dataset``, ``licensed-private``, ``other-private``,
            ``crawled``, ``user-data``, ``synthetic`` or ``other``.
        name, version, license: Its title (default: the file's or folder's name), version and SPDX expression.
        size, consent: Sizes such as ``text=1200000``, published as ranges; the legal basis for personal data.
        origin, language, derived_from, rights: Country codes; language tags; source datasets; rights attestations.
        generated_by: The models whose outputs it has: locations, attestation files, content roots, URIs or names.
        facts, croissant: A TOML file with more fields, which arguments override; a Croissant file to check against.
        options, exclude: A ``glasslog.ReadOptions`` for splitting files into records; files to leave out.
        index, from_index: The index's path or URL (default: ``NAME.records``); an index to attest instead of data.
        plain, secret: Use no secret, so that anyone can compute the root; the secret (default: ``INDEX.secret``).
        overlap, one_in, case: Also write an n-gram index; keep one n-gram in this many; the bundles that select them.
        answerable, contact: Index passages and URLs for "Is my text in it?"; the email or web address for questions.
        jobs, scheduler, cache: Worker processes (default: all processors); a Dask cluster; reuse an unchanged index.
        log, policy, node, token_file, spool, wait, as_is, waive, dry_run: Lookup and submission; see ``attest_model``.
        on_progress, on_note: Called with a stage, the units done and the total; with each of the result's ``notes``.

    Returns:
        The attestation, its records root, the paths of its index and secret, and the receipt if it was submitted.

    Raises:
        OperatingError: DATA-nn, FILE-nn unreadable data; ATTEST-nn an invalid reference; GATE-nn, CLIENT-nn rejected.

    Example:
        >>> data = glasslog.attest_dataset("train.jsonl", source="synthetic", license="CC0-1.0")
        >>> data.records, data.state
        (2, 'unsent')
    """
    require_positive(jobs=jobs, one_in=one_in)
    notes = NoteCollector(on_note)
    places = make_sources(log, policy, node, token_file, spool, notes)
    submitter = Submitter(places, wait, as_is, dry_run, waive)
    facts, croissant, secret, case = map(optional_path, (facts, croissant, secret, case))
    with translate_errors(), reduced_gc(), ExitStack() as stack:
        is_preview = dry_run and not _is_submitted_by_caller.get()
        _check_outputs(submitter, secret, plain=plain)
        ngrams = _plan_overlap(case, places, one_in, from_index, overlap=overlap, answerable=answerable)
        declared = _declare(
            facts,
            replace(places, on_progress=on_progress),
            list_values(generated_by),
            name=name,
            version=version,
            license=license,
            sourceCategory=list_values(source),
            size=list_values(size),
            consent=consent,
            originGeography=list_values(origin),
            contact=contact,
            languages=list_values(language),
            derivedFrom=list_values(derived_from),
            rights=list_values(rights),
        )
        described, description = _read_description(croissant)
        if from_index is not None:
            has_reading = plain or (dataset, index) != (None, None) or options not in (None, ReadOptions())
            indexed = _open_index(locate_index(from_index), secret, described, has_reading=has_reading)
        else:
            indexed = index_dataset(
                dataset,
                index=None if index is None else locate_index(index),
                secret=secret,
                plain=plain,
                options=options,
                croissant=described,
                ngrams=ngrams,
                exclude=[*list_values(facts), *list_values(exclude), *(() if case is None else list_files(case))],
                jobs=jobs,
                scheduler=scheduler,
                cache=cache,
                on_progress=on_progress,
                on_note=notes,
                scratch=stack.enter_context(temporary_folder((options or ReadOptions()).tmp)) if is_preview else None,
            )
        return _finish(indexed, declared, description, secret, submitter, notes, is_preview=is_preview)


@contextmanager
def submitting_later() -> Generator[None]:
    """Let a dry run of ``attest_dataset`` keep its files, because the caller submits the attestation itself."""
    token = _is_submitted_by_caller.set(True)
    try:
        yield
    finally:
        _is_submitted_by_caller.reset(token)


def _finish(
    indexed: IndexedDataset,
    declared: Facts,
    description: tuple[Facts | None, Sequence[str]],
    secret: Path | None,
    submitter: Submitter,
    notes: NoteCollector,
    *,
    is_preview: bool,
) -> DatasetAttestation:
    """Build and submit the attestation. ``description`` has a Croissant file's fields and the remarks on them."""
    described, remarks = description
    _suggest_generator(declared, notes)
    _note_reading(indexed.measured, remarks, notes)
    if not is_preview:
        _finish_index(indexed, secret, notes)
    elif indexed.secret is not None and not indexed.secret.exists():
        notes("a dry run keeps no secret, so the roots of the real attestation will differ from these")
    ngram_facts = None if indexed.overlap is None else indexed.overlap.describe()
    statement = build_statement(indexed.measured, declared, described, ngram_facts)
    receipt = submitter.submit(statement)
    return DatasetAttestation(
        raw_statement=statement,
        receipt=receipt,
        notes=tuple(notes.lines),
        records_root=indexed.records_root.hex(),
        records=indexed.measured.records,
        index=str(indexed.index),
        secret=None if indexed.secret is None else str(indexed.secret),
    )


def index_dataset(  # noqa: PLR0913  optional keyword arguments
    dataset: StrPath | Location | None,
    *,
    index: IndexLocation | None = None,
    secret: Path | None = None,
    plain: bool = False,
    options: ReadOptions | None = None,
    croissant: Croissant | None = None,
    ngrams: _OverlapPlan | None = None,
    exclude: Sequence[StrPath] = (),
    jobs: int | None = None,
    scheduler: str | None = None,
    cache: bool = True,
    on_progress: OnProgress | None = None,
    on_note: OnNote | None = None,
    replaces: bool = False,
    scratch: Path | None = None,
) -> IndexedDataset:
    """Read a dataset and write its index, as ``attest_dataset`` does with the same arguments, but attest nothing.

    Only with ``replaces`` may the index replace one with other roots. With ``scratch``, every file is written into
    that folder, and the result names the files that would have been written.

    Raises:
        OperatingError: DATA-nn, FILE-nn, CLUSTER-nn.
    """
    if dataset is None:
        refuse("DATA-34", "no dataset is given", "give its file or folder, or --from-index")
    location = as_location(dataset, "dataset")
    means = ExecutionOptions(
        jobs=jobs,
        scheduler=scheduler if scratch is None else None,  # its workers cannot see the scratch folder
        cache=open_user_cache() if cache and scratch is None else None,
        on_steps=on_progress or ignore_progress,
        report=on_note or ignore_note,
    )
    apart = [*map(Path, exclude)]
    indexer = _Indexer(location, options or ReadOptions(), croissant, ngrams, means, apart, replaces, scratch)
    if isinstance(index, StoreUrl) and secret is None and not plain:
        secret = choose_default_secret(index)
    if index is not None:
        return indexer.write(index, None if plain else secret or find_default_secret(index))
    return indexer.write_by_default_name(secret, plain=plain)


@dataclass(frozen=True, slots=True)
class _Indexer:
    """The arguments of ``index_dataset`` that do not depend on the index's name. ``apart`` is no part of the data."""

    location: Location
    options: ReadOptions
    croissant: Croissant | None
    ngrams: _OverlapPlan | None
    means: ExecutionOptions
    apart: Sequence[Path]
    replaces: bool
    scratch: Path | None

    def write_by_default_name(self, secret: Path | None, *, plain: bool) -> IndexedDataset:
        """Write the index that this dataset already has here, or else the first free one of its name.

        So a repeated command gives the same root, and other data gets an index and a secret of its own.
        """
        text = self.location.text
        name = self.location.name if is_url(text) else Path(text).resolve().name
        existing = _list_default_indexes(name)
        free = next(index for index in _name_default_indexes(name) if index not in existing)
        indexer = replace(self, apart=[*self.apart, *(file for each in existing for file in _list_own_files(each))])
        same_root: Path | None = None
        for index in existing:
            own_secret = None if plain else secret or find_default_secret(index)
            if not _was_built_with(index, own_secret):
                continue
            try:
                return indexer.write(index, own_secret)
            except OtherIndexError as error:
                if error.has_same_root:
                    same_root = own_secret
        if existing:
            self.means.report(f"{existing[0]} was made from other data or with other options, so the index is {free}")
        if plain or secret is not None:
            return indexer.write(free, secret)
        return indexer.write(free, find_default_secret(free), same_root)

    def write(self, index: IndexLocation, secret: Path | None, copied_secret: Path | None = None) -> IndexedDataset:
        """Write an index. A new ``secret`` is a copy of ``copied_secret``, so that the same records keep their root."""
        kept = KeptIndex.read(index) if isinstance(index, Path) and not self.replaces else None
        if isinstance(index, StoreUrl):  # before a new secret is written, so that a refusal leaves none behind
            existing = open_blinding(secret) if secret is not None and secret.exists() else None
            check_destination(index, self.location, existing)
        if kept is not None and self.ngrams is not None:
            kept = replace(kept, has_other_ngrams=self.ngrams.differs_from(kept))
        apart = [*self.apart, *_list_own_files(find_local_name(index)), *filter(None, [secret])]
        written, used_secret = index, secret
        if self.scratch is not None:
            written = self.scratch / "index"
            if secret is not None and not secret.exists():
                used_secret = self.scratch / "secret"
        # A stored index can always be resumed, and only with the same secret.
        created = list[Path]()
        if isinstance(written, Path):
            created = [file for file in (used_secret, written) if file is not None and not file.exists()]
        with _removing_on_failure(created, find_local_name(written)):
            if copied_secret is not None and used_secret in created and used_secret is not None:
                write_atomically(used_secret, copied_secret.read_bytes(), mode=0o600, replace=False)
            blinding = None if used_secret is None else open_blinding(used_secret, create=True)
            maker = None if self.ngrams is None else self.ngrams.prepare(self.location, written, blinding, self.options)
            measured = measure_dataset(
                self.location,
                written,
                options=self.options,
                blinding=blinding,
                croissant=self.croissant,
                apart=apart,
                sequences=maker,
                execution=self.means,
                kept=kept,
            )
        return IndexedDataset(measured, index, secret, blinding, None if maker is None else maker.made)


def _name_default_indexes(name: str) -> Iterator[Path]:
    yield Path(f"{name}.records")
    yield from (Path(f"{name}-{number}.records") for number in count(2))


def _list_default_indexes(name: str) -> list[Path]:
    """Return the indexes in the current folder that datasets of this name have got, oldest first."""
    pattern = re.compile(rf"{re.escape(name)}(-[0-9]+)?\.records")
    found = [path for path in Path().glob(f"{escape(name)}*.records") if pattern.fullmatch(path.name)]
    return sorted(found, key=lambda path: (len(path.name), path.name))


def _list_own_files(index: Path) -> list[Path]:
    """Return an index and the files beside it."""
    beside = [add_suffix(index, ".files"), find_default_secret(index), *list_ngram_indexes(index)]
    return [index, *beside, *list_leftovers(index)]


def _was_built_with(index: Path, secret: Path | None) -> bool:
    """Return False if an index has another secret or none, so that no data gives its root."""
    kept = KeptIndex.read(index)
    if kept is None:
        return True  # it is damaged, and is built again
    if secret is None or kept.exact.keys_root is None:
        return secret is None and kept.exact.keys_root is None
    return secret.exists() and open_blinding(secret).keys_root() == kept.exact.keys_root


def _check_outputs(submitter: Submitter, secret: Path | None, *, plain: bool) -> None:
    submitter.check()
    if plain and secret is not None:
        refuse("DATA-34", "--plain and --secret exclude one another", "leave one of them out")


def _read_description(path: Path | None) -> tuple[Croissant | None, tuple[Facts | None, Sequence[str]]]:
    """Return the Croissant description in a file, if one is given, and its facts with the remarks on them."""
    if path is None:
        return None, (None, ())
    from glasslog_lab.formats.croissant_input import open_croissant, read_croissant_facts  # slow to import

    croissant = open_croissant(path)
    return croissant, read_croissant_facts(croissant)


def _open_index(
    index: IndexLocation, secret: Path | None, croissant: Croissant | None, *, has_reading: bool
) -> IndexedDataset:
    """Open an existing index. ``has_reading`` says that reading options were given too, which is an error."""
    if has_reading:
        refuse("DATA-34", "--from-index reads no data, but a dataset or reading options are also given")
    secret = secret or find_default_secret(index)
    measured, blinding = load_measurement(index, secret, croissant=croissant)
    return IndexedDataset(measured, index, None if blinding is None else secret, blinding)


@dataclass(frozen=True, slots=True)
class _OverlapPlan:
    """The settings of a new n-gram index, with the dataset pair that selects its n-grams (H5)."""

    one_in: int
    epoch: bytes
    case: OverlapCase | None
    answerable: bool = False

    def prepare(
        self, location: Location, index: IndexLocation, blinding: Blinding | None, options: ReadOptions
    ) -> IndexMaker:
        """Return the n-gram index's writer. Each sampling seed (epoch) has its own file beside the records index."""
        from glasslog_artifacts.datasets.ngrams.ngram_index import IndexMaker
        from glasslog_lab.detection.overlap.challenge_sampling import find_owner

        case, path = self.case, location.path or Path(location.name)
        return IndexMaker(
            self._locate(index),
            self.epoch,
            self.one_in,
            blinding,
            lambda root: case and find_owner(case, root, path),
            options.reading,
            answerable=self.answerable,
        )

    def differs_from(self, kept: KeptIndex) -> bool:
        """Return whether an index already has an n-gram index of this kind, which keeps other n-grams."""
        from glasslog_artifacts.datasets.ngrams.ngram_index import OverlapIndex

        try:
            with OverlapIndex(self._locate(kept.path)) as opened:
                return opened.records_root == kept.exact.records and opened.one_in != self.one_in
        except OperatingError:
            return False  # there is none, or it is damaged

    def _locate[AnyLocation: IndexLocation](self, index: AnyLocation) -> AnyLocation:
        if self.answerable:
            return find_answerable_index(index)
        return add_suffix(index, ".overlap" + ("" if self.case is None else f"-{self.epoch.hex()[:8]}"))


def plan_answerable(one_in: int) -> _OverlapPlan:
    """Return the settings of an answerable index (D31); raises OperatingError DATA-34 if it would be too sparse."""
    from glasslog.detection.overlap.overlap_inputs import PUBLIC_EPOCH  # lazy: it loads the bundle verifier

    if one_in > ANSWERABLE_ONE_IN_MAX:
        fact = f"an index of one n-gram in {one_in} is too sparse for --answerable"
        refuse("DATA-34", fact, f"give --one-in {ANSWERABLE_ONE_IN_MAX} or less")
    return _OverlapPlan(one_in, PUBLIC_EPOCH, None, answerable=True)


def _plan_overlap(
    folder: Path | None,
    places: LookupSources,
    one_in: int,
    from_index: StrPath | None,
    *,
    overlap: bool,
    answerable: bool,
) -> _OverlapPlan | None:
    if not (overlap or answerable):
        if folder is not None or one_in != ONE_IN:
            refuse("DATA-34", "--case and --one-in apply only to an n-gram index", "add --overlap")
        return None
    if from_index is not None:
        option = "--answerable" if answerable else "--overlap"
        refuse("DATA-34", f"{option} needs the texts, and --from-index reads none", "name the dataset itself")
    if answerable:
        if overlap or folder is not None:
            refuse("DATA-34", "an attestation has one n-gram index", "leave out --answerable, or --overlap and --case")
        return plan_answerable(ANSWERABLE_ONE_IN if one_in == ONE_IN else one_in)
    from glasslog.detection.overlap.overlap_inputs import PUBLIC_EPOCH  # lazy: it loads the bundle verifier

    if folder is None:
        return _OverlapPlan(one_in, PUBLIC_EPOCH, None)
    case = read_case(folder, places.policy, places.on_note)
    with as_operating():
        drawn = case.draw_epoch()
    if drawn.beacon is None:
        fact = f"{folder} has no proof of a beacon value that was published after both datasets were logged"
        step = (
            "add --policy, and two dated bundles: an institute's first beacon value after both datasets, and the one "
            "before it"
        )
        refuse("OVERLAP-04", fact, step)
    return _OverlapPlan(one_in, drawn.value, case)


def _note_reading(measured: DatasetMeasurement, remarks: Sequence[str], note: OnNote) -> None:
    records, files = count_of(measured.records, "record"), count_of(len(measured.files), "file")
    note(f"{records}, {measured.distinct:,} of them distinct, in {files}")
    checks = [f"{file.name}: {file.checked}" + (f" ({file.why})" if file.why else "") for file in measured.declared]
    for line in (*measured.notes, *remarks, *checks):
        note(line)


def _finish_index(indexed: IndexedDataset, named_secret: Path | None, note: OnNote) -> None:
    """Write the file manifest if one is needed, and report what to keep and what comes next."""
    measured = indexed.measured
    if needs_manifest(measured):
        manifest = add_suffix(find_local_name(indexed.index), ".files")
        keep_manifest(manifest, measured.manifest, measured.files, indexed.blinding)
        note(f"the dataset's files are listed in {manifest}: keep it")
    if indexed.secret is not None:
        note(f"the dataset's secret is {indexed.secret}: keep it, and keep it private")
    kind = {"as": _name_record_kind(measured.record_form)}
    step = format_command("dataset", "prove", indexed.index, "RECORD", secret=named_secret, **kind)
    note(f"Next, to prove that a record is or is not in the dataset: {step}, where RECORD is the record's file")
    if indexed.overlap is not None:
        _note_overlap(indexed.overlap, note)


def _note_overlap(index: IndexSummary, note: OnNote) -> None:
    if index.urls is None:
        purpose = "respond to challenges"
        note(f"{index.kept} of its {index.sequences} n-grams are indexed in {index.path}: keep it, to {purpose}")
    else:
        note(f"its passages and {index.urls} URL(s) are indexed in {index.path}: keep it, to answer questions")
    if index.without_text:
        note(f"{index.without_text} of its records have no text, and cannot be searched")
    if index.kept < ENOUGH and index.one_in > 1 and index.urls is None:
        better = max(1, index.one_in * index.kept // (2 * ENOUGH))
        note(f"a good overlap estimate needs {ENOUGH} n-grams: --one-in {better} keeps more")


def _name_record_kind(form: str) -> str | None:
    """Return the record kind to pass to ``dataset prove --as``; None for bytes (the default) or mixed kinds."""
    kinds = {part.partition(":")[2] for part in form.split("+")}
    return next(iter(kinds)) if len(kinds) == 1 and kinds != {"bytes"} and " field " not in form else None


def _declare(
    facts: Path | None, places: LookupSources, generators: Sequence[str], **arguments: str | list[str] | None
) -> Facts:
    """Return the fields that the facts file and the arguments declare, with references resolved."""
    declared = {} if facts is None else read_facts(facts)
    given: Facts = {name: value for name, value in arguments.items() if value}
    if "size" in given:
        given["size"] = [read_size(size) for size in given["size"]]
    if "contact" in given:
        given["contact"] = read_contact(given["contact"])
    if "consent" in given:
        given["consent"] = {"basis": given["consent"]}
    references = References(places)
    if generators:
        declared.pop("generatedBy", None)
    declared = references.complete(Dataset, declared | given)
    if generators:
        from glasslog_api.publish.model_citation import cite_generator

        cited = list[Resource]()
        for word in generators:
            for model in references.refer(Dataset, "generated_by", word, many=True, digits=TENSORS):
                if (reference := cite_generator(model, word, places)) not in cited:
                    cited.append(reference)
        declared["generatedBy"] = [to_json_value(dump_record(reference)) for reference in cited]
    check_facts(declared)
    return declared


def _suggest_generator(declared: Facts, notes: NoteCollector) -> None:
    """Point out ``--generated-by`` if synthetic data names no origin."""
    has_origin = declared.get("generatedBy") or declared.get("derivedFrom")
    if "synthetic" in declared.get("sourceCategory", ()) and not has_origin:
        notes("If a model generated this data, name it with --generated-by, so that the lineage has it.")


@contextmanager
def _removing_on_failure(created: Sequence[Path], index: Path) -> Generator[None]:
    """Remove a newly created secret and index after a failure, unless the indexing can be resumed."""
    try:
        yield
    except BaseException:
        if not find_work_folder(index).is_dir():
            for file in created:
                file.unlink(missing_ok=True)
        raise

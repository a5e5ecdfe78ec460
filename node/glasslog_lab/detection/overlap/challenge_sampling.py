"""Sample the n-grams of an overlap challenge while reading the owner's dataset (specs/protocol/overlap.md, H7)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.detection.overlap.challenge_file_formats import (
    QUESTIONS_BYTES_MAX,
    Challenge,
    DisclosedRecord,
    PublicText,
    Question,
    rank,
)
from glasslog.detection.overlap.overlap_inputs import AttestedIndex, OverlapCase, Side
from glasslog.records import Blinding, encode_proof
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.execution.scheduler import OnRecords
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.ngrams.record_texts import (
    NgramPosition,
    SequenceReader,
    SequenceSet,
    disclose_record,
    list_record_texts,
)
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.record_digests import Record
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.progress_steps import Steps, ignore_progress
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_lab.formats.croissant_input import open_croissant

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


@dataclass(frozen=True, slots=True, kw_only=True)
class DataFiles:
    """A dataset's files and the options with which it was attested. ``apart`` are neighbouring files to ignore."""

    path: Path | Location
    options: ReadOptions = field(default_factory=ReadOptions)
    blinding: Blinding | None = None
    croissant: Path | None = None
    apart: Sequence[Path] = ()
    on_steps: Steps = ignore_progress

    def measure(self, index: Path, on_records: OnRecords) -> bytes:
        """Read the dataset with its texts, write its record index, and return the records root.

        Raises:
            OperatingError: as ``measure_dataset`` and ``open_croissant``.
        """
        options = replace(self.options, texts=True, order=False, normal=False)
        measured = measure_dataset(
            self.path,
            index,
            options=options,
            blinding=self.blinding,
            croissant=None if self.croissant is None else open_croissant(self.croissant),
            apart=self.apart,
            on_records=on_records,
            execution=ExecutionOptions(on_steps=self.on_steps),
        )
        return measured.records_root


def measure_texts(data: DataFiles, on_records: OnRecords) -> bytes:
    """Read a dataset's texts without keeping an index, and return its records root. Raises as ``DataFiles.measure``."""
    with temporary_folder(data.options.tmp) as folder:
        return data.measure(Path(folder) / "records", on_records)


class ChallengeSampler:
    """A running sample of the challenger's n-grams, those of lowest rank, to look up in another dataset's index."""

    def __init__(
        self, index: AttestedIndex, draw: bytes, count: int, public: Sequence[Path | Location], options: ReadOptions
    ) -> None:
        """Read the public corpora whose n-grams are excluded.

        Raises:
            OperatingError: as ``measure_texts``; EXTRA-01.
        """
        import numpy as np

        self.index = index
        self._draw, self._count = draw, count
        self._reader = SequenceReader(index.epoch, index.one_in, index.reading)
        self._kept: list[NDArray[np.uint64]] = []
        self._best = dict[int, NgramPosition]()  # by rank
        self._largest = -1  # the highest rank in the sample, once it is full
        self._public = [(path.name, *self._read_public(path, options)) for path in public]
        self._excluded = np.unique(np.concatenate([np.zeros(0, np.uint64), *[found for *_, found in self._public]]))

    def _read_public(self, path: Path | Location, options: ReadOptions) -> tuple[bytes, NDArray[np.uint64]]:
        found = SequenceSet(self.index.epoch, self.index.one_in, self.index.reading)
        root = measure_texts(DataFiles(path=path, options=ReadOptions(tmp=options.tmp)), found.add)
        return root, found.numbers()

    def add(self, records: Sequence[Record]) -> None:
        """Add a batch of records."""
        import numpy as np

        found, places = self._reader.read(records)
        self._kept.append(found.numbers)
        before = len(self._best), self._largest
        for at in np.flatnonzero(~np.isin(found.numbers, self._excluded)).tolist():
            ranked = rank(int(found.numbers[at]), self._draw)
            if self._largest < 0 or ranked < self._largest:
                record, text = places[int(found.texts[at])]
                self._best.setdefault(ranked, NgramPosition(record, text, int(found.words[at])))
        if len(self._best) > self._count:
            self._best = dict(sorted(self._best.items())[: self._count])
            self._largest = max(self._best)
        if before != (len(self._best), self._largest):
            self._check_size()

    def _check_size(self) -> None:
        """Fail early if the sampled records would exceed the size limit of a challenge file."""
        records = {id(place.record): place.record for place in self._best.values()}
        if sum(len(text) for record in records.values() for text in list_record_texts(record)) > QUESTIONS_BYTES_MAX:
            fact = f"the records that the challenge would disclose exceed {QUESTIONS_BYTES_MAX} bytes"
            raise OperatingError("OVERLAP-06", fact, f"add --questions {max(1, self._count // 4)}")

    def finish(self, owner: Side, examiner: str, prove: Callable[[Record], bytes]) -> Challenge:
        """Build the challenge. ``prove`` returns a record's inclusion proof in the owner's dataset.

        Raises:
            OperatingError: OVERLAP-07 if the index would sample none of the dataset's n-grams.
        """
        import numpy as np

        kept = np.unique(np.concatenate(self._kept)) if self._kept else np.zeros(0, np.uint64)
        if not self._best:
            seen, one_in = self._reader.sequences, self.index.one_in
            fact = f"an index that samples 1 in {one_in} would contain none of the dataset's {seen} n-grams"
            if len(kept):
                fact = f"all {len(kept)} candidate n-grams also occur in the public texts"
            refuse("OVERLAP-07", fact, "ask for an index with a lower --one-in, or name fewer public texts")
        shown, numbered, asked = list[DisclosedRecord](), dict[bytes, int](), list[Question]()
        for _, place in sorted(self._best.items()):
            if place.record.digest not in numbered:
                numbered[place.record.digest] = len(shown)
                shown.append(disclose_record(place.record, prove(place.record)))
            asked.append(Question(numbered[place.record.digest], place.text, place.word))
        public, left = list[PublicText](), kept
        for name, root, found in self._public:  # an n-gram in several corpora counts once
            excluded = np.isin(left, found)
            public.append(PublicText(name, root, int(excluded.sum())))
            left = left[~excluded]
        return Challenge(
            owner=owner.root,
            index=self.index.root,
            epoch=self.index.epoch,
            one_in=self.index.one_in,
            draw=self._draw,
            examiner=examiner,
            kept=len(kept),
            records=tuple(shown),
            asked=tuple(asked),
            public=tuple(public),
        )


def sample_challenge(
    data: DataFiles, case: OverlapCase, examiner: str, *, count: int, public: Sequence[Path | Location] = ()
) -> Challenge:
    """Read the owner's whole dataset, and return n-grams to look up in the other dataset of an overlap case.

    The records root identifies the owner's side only at the end, so challenges to both sides are sampled.

    Raises:
        OperatingError: DATA-nn if the dataset is unreadable; OVERLAP-04 if it is not in the case or the other side has
            no index; OVERLAP-06, OVERLAP-07.
        ProtocolError: as ``OverlapCase.draw_epoch``.
    """
    indexes = {side.root: index for side in case.sides if (index := case.find_index(side)) is not None}
    if not indexes:
        refuse("OVERLAP-04", "no attestation in the overlap case has an n-gram index to query")
    drawings = {
        root: ChallengeSampler(index, case.draw_questions(index).value, count, public, data.options)
        for root, index in indexes.items()
    }

    def add(records: Sequence[Record]) -> None:
        for drawing in drawings.values():
            drawing.add(records)

    with temporary_folder(data.options.tmp) as folder:
        records = Path(folder) / "records"
        owner = find_owner(case, data.measure(records, add), data.path)
        drawing = drawings.get(case.find_other(owner).root)
        if drawing is None:
            fact = f"the case has no n-gram index of {case.find_other(owner)}, the dataset to be queried"
            refuse(
                "OVERLAP-04",
                fact,
                "ask its owner to log one: `glasslog attest dataset --overlap --case` with this case",
            )
        with RecordsIndex(records) as opened:
            return drawing.finish(
                owner, examiner, lambda record: encode_proof(opened.exact.prove(record.digest, data.blinding))
            )


def find_owner(case: OverlapCase, root: bytes, data: Path | Location) -> Side:
    """Return which of an overlap case's two datasets has this records root.

    Raises:
        OperatingError: OVERLAP-04 if neither side has it.
    """
    for side in case.sides:
        if side.root == root:
            return side
    fact = f"{data} has the records root {root.hex()}, which matches neither dataset in the case"
    step = "read it with the options and the secret with which it was attested, or name the dataset that was logged"
    raise OperatingError("OVERLAP-04", fact, step)

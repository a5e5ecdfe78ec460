"""Tensor lists of a recorded state's casts and averaged copies, beside the journal (specs/protocol/custody.md, C19).

With these lists, a model that was saved in another form than it was trained in can be linked to its run.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog.custody import Record
from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.weights.tensor_proofs import LIST_BYTES_MAX, decode_list, encode_list
from glasslog.weights.tensors import Tensor
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_durably
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.tensor_lists import STATES_BYTES_MAX, STATES_MAX

LABEL = "glasslog/run-forms/v1"
AVERAGE = "average"
_KINDS = AVERAGE, "BF16", "F16"
_FILE_BYTES_MAX = 3 * LIST_BYTES_MAX + 1_024
_FILE_NAME = re.compile(r"([0-9]{1,20})-([0-9a-f]{64})-([0-9a-f]{64})\.cbor")
_NEXT_STEP = "restore it from a copy, or remove it: the journal stays valid without it"


@dataclass(frozen=True, slots=True)
class FormLists:
    """Other forms of some tensors of the state that has the content root ``root`` after ``step``.

    Attributes:
        kind: ``AVERAGE``, or the type of a cast: ``BF16`` or ``F16``.
        lists: For a cast, the one list of the cast tensors. For an average, its tensors and then their casts.
        buffers: The names in the lists that are not parameters. A script may save the model's own buffers instead.
    """

    step: int
    root: bytes
    kind: str
    lists: tuple[tuple[Tensor, ...], ...]
    buffers: tuple[str, ...] = ()

    def encode(self) -> bytes:
        """Return the bytes of the file."""
        lists: list[codec.Value] = [encode_list(tensors) for tensors in self.lists]
        buffers: list[codec.Value] = [*self.buffers]
        return codec.encode([LABEL, self.kind, lists, buffers])

    @property
    def digest(self) -> bytes:
        """The SHA-256 of the file, with which a checkpoint record commits to an average."""
        return sha256(self.encode()).digest()


def forms_folder(journal_path: Path) -> Path:
    """Return the folder that holds the lists of a journal's casts and averages."""
    return journal_path.with_suffix(".forms")


def write_forms(journal_path: Path, forms: FormLists) -> None:
    """Store the lists atomically, and remove the oldest files beyond the limits of the run's tensor lists.

    Raises:
        OSError: they could not be written.
    """
    folder = forms_folder(journal_path)
    folder.mkdir(mode=0o700, exist_ok=True)
    path = folder / f"{forms.step}-{forms.root.hex()}-{forms.digest.hex()}.cbor"
    write_durably(path, forms.encode(), mode=0o600)
    files = [(other, other.stat()) for _, _, _, other in _list_files(folder)]
    count, size = len(files), sum(status.st_size for _, status in files)
    for other, status in sorted(files, key=lambda file: file[1].st_mtime_ns):
        if (count > STATES_MAX or size > STATES_BYTES_MAX) and other != path:
            other.unlink()
            count, size = count - 1, size - status.st_size


def read_forms(journal_path: Path, journal: Journal, steps: Collection[int] | None = None) -> Sequence[FormLists]:
    """Return the lists of all steps, or of these ``steps``, by step. An average counts only if the journal has it.

    Raises:
        OperatingError: RECORD-14 a file is damaged.
    """
    files = [file for file in _list_files(forms_folder(journal_path)) if steps is None or file[0] in steps]
    if not files:
        return ()
    records = [*(data for _, segment in journal.segments for data in segment), *journal.open_records]
    events = (Record.decode(data).event for data in records)
    committed = {(event.step, event.params, event.averaged_copy) for event in events if event.averaged_copy}
    found = (_read_file(*file) for file in files)
    return [forms for forms in found if forms.kind != AVERAGE or (forms.step, forms.root, forms.digest) in committed]


def _list_files(folder: Path) -> Iterator[tuple[int, bytes, bytes, Path]]:
    matches = ((_FILE_NAME.fullmatch(path.name), path) for path in folder.glob("*.cbor"))
    yield from sorted(
        (int(match[1]), bytes.fromhex(match[2]), bytes.fromhex(match[3]), path) for match, path in matches if match
    )


def _read_file(step: int, root: bytes, digest: bytes, path: Path) -> FormLists:
    data = read_small(path, _FILE_BYTES_MAX)
    if sha256(data).digest() != digest:
        raise OperatingError("RECORD-14", f"{path} is damaged: it does not have the digest in its name", _NEXT_STEP)
    try:
        match codec.decode(data, size_max=_FILE_BYTES_MAX):
            case [str(label), str(kind), list(encoded), list(names)] if label == LABEL and kind in _KINDS:
                lists = tuple(tuple(decode_list(listed)) for listed in encoded if isinstance(listed, bytes))
                if lists and len(lists) == len(encoded):
                    return FormLists(step, root, kind, lists, tuple(map(str, names)))
            case _:
                pass
    except DecodeError as error:
        raise OperatingError("RECORD-14", f"{path} is damaged: {error.fact}", _NEXT_STEP) from error
    raise OperatingError("RECORD-14", f"{path} is not in the format {LABEL}", _NEXT_STEP)

"""Tensor lists of a run's start, checkpoints and close, stored beside its journal (specs/protocol/custody.md, C11).

A journal records only content roots. With the list behind a root, a release can be linked to a recorded state after
the weights of that state are gone.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.weights.tensor_proofs import LIST_BYTES_MAX, decode_list, encode_list
from glasslog.weights.tensors import Tensor, content_root
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_durably
from glasslog_lab.recorder.journal import Journal, read_journal

LABEL = "glasslog/run-state/v1"
STATES_MAX = 1_000  # for each run; beyond either limit the oldest checkpoints' lists are removed
STATES_BYTES_MAX = 256 << 20
_FILE_BYTES_MAX = 2 * LIST_BYTES_MAX + 1_024
_FILE_NAME = re.compile(r"([0-9]{1,20})-([0-9a-f]{64})\.cbor")


@dataclass(frozen=True, slots=True)
class SavedState:
    """The tensors after ``step`` (0 is the start), sorted by name; ``root`` is their content root.

    ``bfloat16`` lists the same tensors with every float32 and float64 tensor cast to bfloat16. It is None if there are
    no such tensors, or if the recorder could not cast them. Unlike ``tensors``, the journal does not commit to it.
    """

    step: int
    root: bytes
    tensors: tuple[Tensor, ...]
    bfloat16: tuple[Tensor, ...] | None = None

    @property
    def bfloat16_root(self) -> bytes | None:
        """The content root of a bfloat16 copy of this state."""
        return None if self.bfloat16 is None else content_root(self.bfloat16)


def states_folder(journal_path: Path) -> Path:
    """Return the folder that holds a journal's tensor lists."""
    return journal_path.with_suffix(".states")


def read_states(journal_path: Path, journal: Journal | None = None) -> Sequence[SavedState]:
    """Return the saved states whose step and root the journal records, by step; none for a journal without any.

    ``journal`` is the parsed file, if the caller has it.

    Raises:
        OperatingError: RECORD-14 a tensor list is damaged; as ``read_journal``.
    """
    files = _list_files(states_folder(journal_path))
    if not files:
        return ()
    journal = journal or read_journal(journal_path)
    recorded = {(0, journal.chain.start.initial_params), *((each.step, each.root) for each in journal.commitments)}
    return tuple(_read_state(path, step, root) for step, root, path in files if (step, root) in recorded)


def write_state(journal_path: Path, state: SavedState) -> None:
    """Store the tensor list of one training state atomically, and keep the folder within its limits.

    Raises:
        OSError: it could not be written.
    """
    folder = states_folder(journal_path)
    path = folder / f"{state.step}-{state.root.hex()}.cbor"
    if state.bfloat16 is None and path.exists():
        return
    folder.mkdir(mode=0o700, exist_ok=True)
    cast = None if state.bfloat16 is None else encode_list(state.bfloat16)
    write_durably(path, codec.encode([LABEL, encode_list(state.tensors), cast]), mode=0o600)
    files = [(step, other, other.stat()) for step, _, other in _list_files(folder)]
    count, size = len(files), sum(status.st_size for _, _, status in files)
    for step, other, status in sorted(files, key=lambda file: file[2].st_mtime_ns):
        if (count > STATES_MAX or size > STATES_BYTES_MAX) and step and other != path:
            other.unlink()
            count, size = count - 1, size - status.st_size


def _list_files(folder: Path) -> list[tuple[int, bytes, Path]]:
    matches = ((_FILE_NAME.fullmatch(path.name), path) for path in folder.glob("*.cbor"))
    return sorted((int(match[1]), bytes.fromhex(match[2]), path) for match, path in matches if match)


def _read_state(path: Path, step: int, root: bytes) -> SavedState:
    next_step = "restore it from a copy, or remove it: the journal stays valid without it"
    try:
        match codec.decode(read_small(path, _FILE_BYTES_MAX), size_max=_FILE_BYTES_MAX):
            case [str(label), bytes(listed), bytes() | None as cast] if label == LABEL:
                tensors = tuple(decode_list(listed))
                bfloat16 = None if cast is None else tuple(decode_list(cast))
            case _:
                raise OperatingError("RECORD-14", f"{path} is not in the format {LABEL}", next_step)
    except DecodeError as error:
        raise OperatingError("RECORD-14", f"{path} is damaged: {error.fact}", next_step) from error
    shapes = [[(tensor.name, tensor.shape) for tensor in group] for group in (tensors, bfloat16 or tensors)]
    if content_root(tensors) != root or shapes[0] != shapes[1]:
        raise OperatingError("RECORD-14", f"{path} does not list the tensors recorded for step {step}", next_step)
    return SavedState(step, root, tensors, bfloat16)

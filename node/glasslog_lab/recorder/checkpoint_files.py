"""Commit to all files of a checkpoint, and verify an examiner's copy (specs/protocol/custody.md, C17).

The weights alone do not determine the following steps: crafted optimizer or RNG state could steer a replay.
"""

from __future__ import annotations

import json
import os
import shutil
import time
import zipfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from blake3 import blake3

from glasslog.encoding import codec
from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, open_plain, read_small, write_durably
from glasslog_host.text_files import quote
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.exit_report import print_warning

if TYPE_CHECKING:
    from glasslog_lab.recorder._recording import Recorder

LABEL = b"glasslog/checkpoint-files/v1\0"
RANKS_SECONDS = 2.0
MANIFEST_BYTES_MAX = 64 << 20


class FileDigest(NamedTuple):
    """A file's size, and its BLAKE3 digest in hexadecimal; None if it was not hashed."""

    size: int
    digest: str | None


def hash_file(path: Path, *, follow: bool = True, on_read: Callable[[], None] = lambda: None) -> FileDigest:
    """Read a regular file once and return its digest; raises ``OSError``. ``on_read`` may raise to stop it."""
    hasher, size = blake3(), 0
    with open_plain(path, follow=follow) as file:
        while chunk := file.read(1 << 20):
            on_read()
            hasher.update(chunk)
            size += len(chunk)
    return FileDigest(size, hasher.hexdigest())


def list_entries(folder: Path, below: str = "") -> Iterator[str]:
    """Yield the relative names of everything under ``folder`` except real folders. Links are not followed."""
    with os.scandir(folder / below) as entries:
        for entry in entries:
            if entry.is_dir(follow_symlinks=False):
                yield from list_entries(folder, f"{below}{entry.name}/")
            else:
                yield below + entry.name


def describe_difference(expected: Mapping[str, object], found: Mapping[str, object]) -> str:
    """Name the first file that is missing, added or changed; empty if there is none."""
    for name in sorted({*expected, *found}):
        if name not in found or name not in expected:
            return f"{quote(name)} {'is missing' if name in expected else 'was added'}"
        if expected[name] != found[name]:
            return f"{quote(name)} was changed"
    return ""


def commit_checkpoint(recorder: Recorder, folder: Path | str | None) -> bytes | None:
    """Return the root of a checkpoint's files, and store their list beside the journal; None on ranks other than 0.

    The files are read now, because the next save may delete them. A failure is a warning.
    """
    if folder is None or recorder.start.rank:
        return None
    step, folder = recorder.steps, Path(folder)
    try:
        _await_ranks(folder, recorder.start.world_size)
        files = _without_proof(_hash_folder(folder))
        root = compute_root(files)
    except (OSError, ValueError) as error:
        print_warning(f"RECORD-17 the files of {folder} are not committed, so no replay can start there: {error}")
        return None
    recorder.write_beside(lambda journal_path: write_manifest(journal_path, step, files))
    return root


def write_manifest(journal_path: Path, step: int, files: Mapping[str, FileDigest]) -> None:
    """Store the list of a checkpoint's files beside the journal; raises ``OSError``."""
    path = manifest_path(journal_path, step, compute_root(files))
    path.parent.mkdir(mode=0o700, exist_ok=True)
    write_durably(path, json.dumps(files, indent=0, sort_keys=True).encode(), mode=0o600)


def _await_ranks(folder: Path, world_size: int) -> None:
    """Wait for the RNG state that each rank of a Trainer saves last, without a barrier."""
    if (folder / "rng_state_0.pth").exists():
        deadline = time.monotonic() + RANKS_SECONDS
        for rank in range(1, world_size):
            while not zipfile.is_zipfile(folder / f"rng_state_{rank}.pth"):  # the archive's index is written last
                if time.monotonic() > deadline:
                    raise TimeoutError(f"rank {rank} did not save its RNG state there within {RANKS_SECONDS:g} s")
                time.sleep(0.01)


def verify_checkpoint(journal_path: Path, step: int, root: bytes, folder: Path) -> None:
    """Check that ``folder`` has exactly the files that the checkpoint record of ``step`` commits to with ``root``.

    The model proof that ``publish`` writes into a published checkpoint is ignored; see ``stage_checkpoint``.

    Raises:
        OperatingError: REPLAY-05 it has other files, or links; FILE-01.
    """
    fact = f"{folder} is not the recorded checkpoint of step {step:,}"
    try:
        files = _hash_folder(folder)
    except OSError as error:
        raise cannot_read(error.filename or folder, error) from error
    except ValueError as error:
        refuse("REPLAY-05", f"{fact}: {error}")
    # Up to 0.3.0, the commitment included a proof that was in the folder already.
    if root not in (compute_root(_without_proof(files)), compute_root(files)):
        with suppress(OperatingError, ValueError, TypeError, AttributeError, RecursionError):  # only to name the file
            stored = json.loads(read_small(manifest_path(journal_path, step, root), MANIFEST_BYTES_MAX))
            listed = {name: FileDigest(*value) for name, value in stored.items()}
            if compute_root(listed) == root:
                fact += f": {describe_difference(listed, files if PROOF_NAME in listed else _without_proof(files))}"
        refuse("REPLAY-05", fact)


def find_checkpoint(journal_path: Path, step: int, root: bytes, places: Sequence[Path] = ()) -> Path | None:
    """Return a verified copy of a checkpoint; None if there is no copy.

    A place is the checkpoint's folder or its parent. The folders that the run saved to are tried last.

    Raises:
        OperatingError: As ``verify_checkpoint``, if every copy differs; as ``read_inputs``.
    """
    name = f"checkpoint-{step}"
    named = [place for place in places if place.name == name]
    renamed = [place for place in places if not place.match("checkpoint-*") and (place / "trainer_state.json").exists()]
    saved = [Path(output) for output in read_inputs(journal_path).outputs if Path(output).name == name]
    refusals = list[OperatingError]()
    for folder in filter(os.path.isdir, dict.fromkeys([*named, *(place / name for place in places), *saved, *renamed])):
        try:
            verify_checkpoint(journal_path, step, root, folder)
        except OperatingError as error:
            refusals += [] if folder in renamed else [error]  # it may be another step's, or the final model
        else:
            return folder.resolve()
    if refusals:
        raise refusals[0]
    return None


def stage_checkpoint(folder: Path, scratch: Path) -> Path:
    """Return a checkpoint as the lab's command may see it: itself, or a copy in ``scratch`` without its model proof.

    The proof is not committed, so a command that could read it could be steered by it.
    """
    if not (folder / PROOF_NAME).exists():
        return folder
    copy = scratch / folder.name
    try:
        shutil.copytree(folder, copy, ignore=lambda parent, _: [PROOF_NAME] if Path(parent) == folder else [])
    except OSError as error:
        refuse("REPLAY-05", f"{folder} cannot be copied to {scratch} ({error}); move {PROOF_NAME} out of it")
    return copy


def _without_proof(files: Mapping[str, FileDigest]) -> dict[str, FileDigest]:
    return {name: file for name, file in files.items() if name != PROOF_NAME}


def _hash_folder(folder: Path) -> dict[str, FileDigest]:
    names = list(list_entries(folder))
    for name in names:
        if (folder / name).is_symlink() or not (folder / name).is_file():
            raise ValueError(f"{quote(name)} is a link or a special file")
    return {name: hash_file(folder / name, follow=False) for name in names}


def compute_root(files: Mapping[str, FileDigest]) -> bytes:
    """Return the root with which a checkpoint record commits to these files."""
    rows = sorted((os.fsencode(name), file.size, bytes.fromhex(file.digest or "")) for name, file in files.items())
    return sha256(LABEL + b"".join(codec.encode(list(row)) for row in rows)).digest()


def manifest_path(journal_path: Path, step: int, root: bytes) -> Path:
    """Return the file that lists the files of a checkpoint with this root."""
    return journal_path.with_suffix(".checkpoints") / f"{step}-{root.hex()}.json"

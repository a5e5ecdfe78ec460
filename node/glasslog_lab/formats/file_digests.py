"""Hash local files and compare them with the digests in an imported document (M3).

A matching file is marked *rehashed*, a mismatch is an error, and files that cannot be compared are reported. File names
are untrusted: a name or link that leads out of the folder is rejected before anything is opened.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, NamedTuple, Protocol, cast

from glasslog.text.plurals import count_of
from glasslog_artifacts.file_names import UnicodeNames, locate
from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import Location, Where, as_location, list_link_targets
from glasslog_artifacts.progress import show_transfer
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_read, open_plain
from glasslog_lab.digest_algorithms import DIGEST_HEX, WEAK_DIGESTS
from glasslog_lab.formats.import_result import DatasetFacts, Digests, FileFact, Imported, ModelFacts
from glasslog_lab.formats.parsing import check_name, find_inside
from glasslog_lab.strict_json import refusal

if TYPE_CHECKING:
    from glasslog_artifacts.files.object_stores import StoredObject

_CHUNK_BYTES = 4 << 20
_FILES_MAX = 10_000
_OBJECTS_AT_ONCE = 16
_LEFT_SHOWN = 4


class _Hash(Protocol):
    def update(self, data: bytes, /) -> object: ...
    def hexdigest(self) -> str: ...


class FileRange(NamedTuple):
    """A byte range of a file; an ``end`` of None means the end of the file."""

    place: Place
    start: int = 0
    end: int | None = None


def check_folder(imported: Imported, folder: Where | None) -> Imported:
    """Compare the files that an import names with those in a folder, and record which were not compared.

    Raises:
        OperatingError: IMPORT-13 on a mismatch; IMPORT-11 for a path out of the folder; FILE-01 on a read error.
    """
    described: list[ModelFacts | DatasetFacts] = [*imported.models, *imported.datasets]
    if folder is None:
        unseen = ("the files themselves: no folder was given",) if any(facts.files for facts in described) else ()
        return replace(imported, unchecked=(*imported.unchecked, *unseen))
    if not any(facts.files or _strong(facts.digests) for facts in described):
        return replace(imported, notes=(*imported.notes, "the folder was not used: no file is named"))
    folder = as_location(folder)
    if not folder.is_folder and any(facts.files for facts in described):
        raise refusal(
            "FILE-01", str(folder), "is not a folder", "give the folder with the files that the document describes"
        )
    algorithms = {name for facts in described if not facts.files for name in _strong(facts.digests)}
    present = _describe_files(folder, algorithms) if algorithms else []
    left = list[str]()
    models = tuple(_check_files(facts, folder, present, left) for facts in imported.models)
    datasets = tuple(_check_files(facts, folder, present, left) for facts in imported.datasets)
    unchecked, notes = imported.unchecked, imported.notes
    if left:
        # The count is published; the unverified file names are only shown to the user.
        unchecked = (*unchecked, f"{count_of(len(left), 'file')} not here or without a strong digest")
        more = f" and {len(left) - _LEFT_SHOWN:,} more" if left[_LEFT_SHOWN:] else ""
        notes = (*notes, f"not compared: {', '.join(repr(name[:80]) for name in left[:_LEFT_SHOWN])}{more}")
    return replace(imported, models=models, datasets=datasets, unchecked=unchecked, notes=notes)


def _check_files[F: (ModelFacts, DatasetFacts)](
    facts: F, folder: Location, present: Sequence[FileFact], left: list[str]
) -> F:
    """Verify a model's or dataset's files; if it has a digest but no file names, search for that digest."""
    if facts.files or not (stated := _strong(facts.digests)):
        return replace(facts, files=tuple(_check_file(file, folder, left) for file in facts.files))
    found = [file for file in present if stated.items() <= file.digests.items()]
    if not found:
        left.append(f"{facts.name[:40]} (no file in the folder has its digest)")
    return replace(facts, files=tuple(found[:1]))


def _strong(digests: Digests) -> dict[str, str]:
    return {name: value for name, value in digests.items() if name not in WEAK_DIGESTS and name in DIGEST_HEX}


def _describe_files(folder: Location, algorithms: Collection[str]) -> list[FileFact]:
    files = dict(_list_files(folder))
    digests = hash_files([_whole(place) for place in files.values()], {*algorithms, "sha256"})
    return [
        FileFact(name=name, digests=found, size=find_size(place), is_rehashed=True)
        for (name, place), found in zip(files.items(), digests, strict=True)
    ]


def _check_file(fact: FileFact, folder: Location, left: list[str]) -> FileFact:
    stated = _strong(fact.digests)
    place = _find_named(folder, check_name(fact.name, str(folder)))
    if place is None and "\\" in fact.name:  # written on Windows
        place = _find_named(folder, check_name(fact.name.replace("\\", "/"), str(folder)))
    if not stated or place is None:
        left.append(fact.name)
        return fact
    size, [found] = find_size(place), hash_files([FileRange(place)], {*stated, "sha256"})
    if any(found[name] != value for name, value in stated.items()) or fact.size not in (None, size):
        raise refusal("IMPORT-13", fact.name, "does not match the digest or size in the document")
    return replace(fact, size=size, digests={**fact.digests, "sha256": found["sha256"]}, is_rehashed=True)


def _find_named(folder: Location, name: str) -> Place | None:
    if isinstance(storage := folder.storage, Path):
        path = find_inside(storage, locate(storage, name))
        return path if path.is_file() else None
    objects = storage.list_objects()
    stored = objects.get(name) or objects.get(UnicodeNames(objects).find(name))
    return stored if stored is not None and stored.is_regular else None


def find_file(files: Where, algorithm: str, digest: str, document: Path) -> Path | StoredObject:
    """Return the file in ``files`` (a folder or one file) that has the digest, skipping the document itself.

    Raises:
        OperatingError: IMPORT-13 if none matches; IMPORT-03 if there are too many files; FILE-01 on a read error.
    """
    files = as_location(files)
    for _, file in _list_files(files):
        is_document = files.is_folder and file == document
        if not is_document and hash_files([_whole(file)], [algorithm])[0][algorithm] == digest:
            return file
    what = "has no file" if files.is_folder else "is not the file"
    raise refusal("IMPORT-13", str(files), f"{what} that {document.name} is about, whose {algorithm} is {digest}")


def _list_files(files: Location) -> Iterator[tuple[str, Path | StoredObject]]:
    """Yield a location's regular files by relative name, following only Hugging Face cache links."""
    found: Iterable[tuple[str, Path | StoredObject]]
    if not isinstance(storage := files.storage, Path):
        found = ((name, stored) for name, stored in storage.list_files().items() if stored.is_regular)
    elif files.is_folder:
        paths = (path for path in sorted(storage.rglob("*")) if path.is_file())
        paths = (path for path in paths if not path.is_symlink() or is_blob_link(storage, path))
        found = ((path.relative_to(storage).as_posix(), path) for path in paths)
    else:
        found = [(storage.name, storage)]
    for number, file in enumerate[tuple[str, "Path | StoredObject"]](found):
        if number >= _FILES_MAX:
            raise refusal("IMPORT-03", str(files), f"has over {_FILES_MAX} files", "give the file alone")
        yield file


def _whole(file: Path | StoredObject) -> FileRange:
    return FileRange(file.resolve() if isinstance(file, Path) else file)


def is_blob_link(folder: Path, link: Path) -> bool:
    """Return whether a symlink points into the blob folder of the Hugging Face cache."""
    return any(map(Path(os.path.realpath(link)).is_relative_to, list_link_targets(Path(os.path.realpath(folder)))[1:]))


def hash_files(ranges: Sequence[FileRange], algorithms: Collection[str]) -> list[dict[str, str]]:
    """Hash byte ranges of files, whose links must already be resolved. Remote objects are read in parallel.

    Raises:
        OperatingError: FILE-01 on a read error; FILE-05 if a file changed while it was read; LOCATION-nn.
    """
    if not ranges or isinstance(first := ranges[0].place, str | Path):
        return [_hash_range(algorithms, lambda _count: None, part) for part in ranges]
    from concurrent.futures import ThreadPoolExecutor

    total = sum((find_size(place) if end is None else end) - start for place, start, end in ranges)
    with show_transfer(total) as on_read, ThreadPoolExecutor(min(_OBJECTS_AT_ONCE, first.store.connections)) as pool:
        return list(pool.map(partial(_hash_range, algorithms, on_read), ranges))


def _hash_range(algorithms: Collection[str], on_read: Callable[[int], None], part: FileRange) -> dict[str, str]:
    states, (place, start, end) = {name: _new_hash(name) for name in algorithms}, part
    try:
        with _open(place) as stream:
            left = (stream.seek(0, os.SEEK_END) if end is None else end) - start
            stream.seek(start)
            while left and (data := stream.read(min(left, _CHUNK_BYTES))):
                left -= len(data)
                on_read(len(data))
                for state in states.values():
                    state.update(data)
    except OSError as error:
        raise cannot_read(place, error) from error
    if left or (not isinstance(place, str | Path) and place.has_changed()):
        raise OperatingError("FILE-05", f"{place} changed while it was read")
    return {name: state.hexdigest() for name, state in states.items()}


def _open(place: Place) -> BinaryIO:
    if isinstance(place, str | Path):
        return open_plain(Path(place), follow=False)
    from glasslog_artifacts.files.object_stores import ObjectReader

    return cast("BinaryIO", ObjectReader(place))


def _new_hash(name: str) -> _Hash:
    if name == "blake3":
        import blake3

        return blake3.blake3()
    if name.startswith("blake2b_"):
        return hashlib.blake2b(digest_size=int(name.removeprefix("blake2b_")) // 8)
    return hashlib.new(name)

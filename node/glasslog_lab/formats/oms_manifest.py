"""What an OMS signature covers: the files below a folder, by whole files or by shards, and what is left out (M7).

Follows OpenSSF Model Signing v1.0, sections 5.2 and 6: names are POSIX paths below the root in the order of Unicode
code points, four git paths at the top are left out, further ones only by their exact path, links are refused or
followed as the serialization says, an empty file counts as a file and never as a shard.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Literal

from glasslog_lab.file_listing import Place, find_size
from glasslog_lab.file_names import UnicodeNames, escapes_folder
from glasslog_lab.formats.reading import check_name, find_inside, refusal
from glasslog_lab.formats.rehash import FileRange, hash_files, is_blob_link
from glasslog_lab.locations import Location, Where, as_location

SHARD_BYTES = 1_000_000_000
IGNORED_ALWAYS = (".git", ".gitattributes", ".github", ".gitignore")
HashType = Literal["sha256", "blake2b", "blake3"]
_HASH_TYPES: tuple[HashType, ...] = ("sha256", "blake2b", "blake3")
ITSELF = "."  # the name of a single-file model in model-signing 1.1.1 and older


@dataclass(frozen=True, slots=True, kw_only=True)
class Serialization:
    """The OMS options that determine how a model's files are listed, sharded and hashed."""

    method: Literal["files", "shards"] = "files"
    hash_type: HashType = "sha256"
    shard_size: int | None = None
    allow_symlinks: bool = False
    ignore_paths: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Manifest:
    """A model's name and the digest of each file or shard, in signing order."""

    name: str
    serialization: Serialization
    resources: Mapping[str, bytes] = field(default_factory=dict[str, bytes])

    def root(self) -> bytes:
        """Return the SHA-256 of the concatenated digests. It covers no file names, so it cannot identify a model."""
        return sha256(b"".join(self.resources.values())).digest()

    def files(self) -> dict[str, tuple[int | None, dict[str, str]]]:
        """Return each file's size (known only for shards) and digests (known only for whole files)."""
        if self.serialization.method == "files":
            return {
                self.name if name == ITSELF else name: (None, {self.serialization.hash_type: digest.hex()})
                for name, digest in self.resources.items()
            }
        sizes = dict[str, int]()
        for name in self.resources:
            path, _, end = split_shard(name)
            path = self.name if path == ITSELF else path
            sizes[path] = max(sizes.get(path, 0), end)
        return {path: (size, {}) for path, size in sizes.items()}


def measure_folder(
    root: Where, serialization: Serialization, *, name: str | None = None, excluded: Iterable[Path] = ()
) -> Manifest:
    """Hash a model folder or file into a manifest, skipping ignored paths and ``excluded`` files (the bundle).

    Raises:
        OperatingError: FILE-nn on a read error; IMPORT-11 for a forbidden link or name; IMPORT-05 if no file remains.
        OSError: A file or folder is missing or inaccessible.
    """
    root, out = as_location(root), {Path(os.path.realpath(path)) for path in excluded}
    parts = {
        label: FileRange(place, start, end)
        for file, place in _list(root, serialization, out)
        for label, start, end in _cut(file, place, serialization)
    }
    algorithm, labels = serialization.hash_type, sorted(parts)
    digests = hash_files([parts[label] for label in labels], [algorithm])
    resources = {label: bytes.fromhex(found[algorithm]) for label, found in zip(labels, digests, strict=True)}
    if not resources:
        raise refusal("IMPORT-05", str(root), "contains no file to sign", "give the model's folder")
    return Manifest(name or root.name, serialization, resources)


def measure_signed(folder: Where, signed: Manifest, *, excluded: Iterable[Path] = ()) -> Manifest:
    """Hash local files with a signed manifest's options, raising the errors of ``measure_folder``.

    For a single-file model, ``folder`` is either the file, under any name, or the folder that contains it.
    """
    names = {name if signed.serialization.method == "files" else split_shard(name)[0] for name in signed.resources}
    if names != {ITSELF}:
        return measure_folder(folder, signed.serialization, name=signed.name, excluded=excluded)
    file = as_location(folder)
    if file.is_folder and not escapes_folder(signed.name):
        file = file.find_file(signed.name)
    local = measure_folder(file, signed.serialization, name=signed.name)
    return replace(
        local, resources={ITSELF + name[len(file.name) :]: digest for name, digest in local.resources.items()}
    )


def compare(signed: Manifest, here: Manifest, *, allow_extra: bool = False) -> None:
    """Raise OperatingError IMPORT-13 for the first local file that is missing, changed or unsigned."""
    spellings = UnicodeNames(signed.resources)
    found = {spellings.find(name): digest for name, digest in here.resources.items()}
    where = signed.name
    if missing := sorted(signed.resources.keys() - found.keys()):
        raise refusal("IMPORT-13", where, f"{missing[0]} was signed but is missing, {len(missing)} in all")
    if changed := sorted(name for name, digest in signed.resources.items() if found[name] != digest):
        raise refusal("IMPORT-13", where, f"{changed[0]} is not what was signed, {len(changed)} in all")
    if not allow_extra and (extra := sorted(found.keys() - signed.resources.keys())):
        fact = f"{extra[0]} is present but was not signed, {len(extra)} in all"
        raise refusal("IMPORT-13", where, fact, "remove it, or use --ignore-unsigned-files")


def check_ignored(path: str, where: str) -> str:
    """Normalise an ignored path, or raise OperatingError IMPORT-11 if it is a glob or is unsafe."""
    clean = path.rstrip("/")
    if any(letter in clean for letter in "*?["):
        raise refusal("IMPORT-11", where, f"the ignored path {path[:80]!r} is a pattern")
    return check_name(clean, where)


def split_shard(name: str) -> tuple[str, int, int]:
    """Split a shard name ``path:start:end`` at its last two colons, or raise ValueError."""
    path, start, end = name.rsplit(":", 2)
    if not (path and start.isdecimal() and end.isdecimal() and start.isascii() and end.isascii()):
        raise ValueError(name)
    if len(start) > 20 or len(end) > 20 or str(int(start)) != start or str(int(end)) != end:
        raise ValueError(name)
    return path, int(start), int(end)


def _list(location: Location, serialization: Serialization, out: set[Path]) -> list[tuple[str, Place]]:
    ignored = {*IGNORED_ALWAYS, *serialization.ignore_paths}
    if not isinstance(root := location.storage, Path):
        prefixes = tuple(f"{name}/" for name in ignored)
        return [
            (check_name(name, location.text), stored.require_file())
            for name, stored in root.list_objects().items()
            if not (location.is_folder and f"{name}/".startswith(prefixes))
        ]
    if not root.is_dir():
        return [(check_name(root.name, str(root)), _follow(root, root.parent, serialization))]
    base = Path(os.path.realpath(root, strict=True))
    found = list[tuple[str, "Place"]]()
    for folder, folders, names in os.walk(base, onerror=_refuse):
        here = Path(folder).relative_to(base)
        folders[:] = sorted(name for name in folders if (here / name).as_posix() not in ignored)
        linked = [name for name in folders if Path(folder, name).is_symlink()]
        for name in sorted(names) + linked:
            path = Path(folder, name)
            label = (here / name).as_posix()
            if label in ignored or path in out:
                continue
            found.append((check_name(label, str(root)), _follow(path, base, serialization)))
    return found


def _follow(path: Path, base: Path, serialization: Serialization) -> Path:
    if path.is_symlink() and not serialization.allow_symlinks and not is_blob_link(base, path):
        raise refusal("IMPORT-11", str(path), "is a link", "copy the file in, or use --allow-symlinks")
    real = find_inside(base, path)
    if not stat.S_ISREG(real.stat().st_mode):
        raise refusal("IMPORT-11", str(path), "is neither a file nor a folder", "remove it, or copy its target")
    return real


def _cut(name: str, place: Place, serialization: Serialization) -> Iterable[tuple[str, int, int]]:
    size = find_size(place)
    if serialization.method == "files":
        return [(name, 0, size)]
    step = serialization.shard_size or SHARD_BYTES
    spans = [(start, min(start + step, size)) for start in range(0, size, step)]
    return [(f"{name}:{start}:{end}", start, end) for start, end in spans]


def hash_type_of(name: str) -> HashType | None:
    """Return the hash type for a name, or None; the reference implementation calls ``blake2b`` ``blake2``."""
    name = "blake2b" if name == "blake2" else name
    return next((kind for kind in _HASH_TYPES if kind == name), None)


def _refuse(error: OSError) -> None:
    raise error

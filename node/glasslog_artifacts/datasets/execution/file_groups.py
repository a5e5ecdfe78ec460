"""Divide a dataset's files into the groups that workers read, and find the groups that are already stored (D37).

A group is a run of consecutive files. Its name has a digest of the options, the secret, the software, and its files'
names and versions. Every stored group whose files are unchanged is kept, and only the files between those form new
groups. Resuming, appending and removing therefore need no further mechanism.
"""

from __future__ import annotations

import json
import os
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from glasslog_artifacts.datasets.chunks import FILE_OPENING_BYTES
from glasslog_artifacts.datasets.execution.checksums import derive_key
from glasslog_artifacts.datasets.options import ReadPlan, RecordFormat
from glasslog_artifacts.files.file_listing import Place

GROUPS_WANTED = 256  # enough to keep a cluster busy; a larger dataset gets more, because of the next limit
GROUP_BYTES_MIN, GROUP_BYTES_MAX = 1 << 20, 2 << 30
SUMMARY, KEYS = ".json", ".keys"  # the suffixes of a group's two objects
_NAME = re.compile(r"(?P<first>[0-9a-f]{16})-(?P<files>[0-9]{1,9})-[0-9a-f]{32}")


class ListedFile(NamedTuple):
    """A file as the command listed it, in a form that is cheap to send to a worker.

    ``path`` is local, or a path in the dataset's store. ``version`` changes whenever the content does.
    """

    name: str
    form: RecordFormat | None
    path: str
    size: int
    version: str
    etag: str | None = None


class FileGroup(NamedTuple):
    """Consecutive files that one task reads. ``is_stored`` means that an earlier run has finished it."""

    name: str
    files: Sequence[ListedFile]
    is_stored: bool

    @property
    def size(self) -> int:
        """The bytes of its files."""
        return sum(file.size for file in self.files)


def describe_file(place: Place) -> tuple[str, int, str, str | None]:
    """Return the path, size, version and ETag of a file. One without a version is never taken for an earlier one."""
    if not isinstance(place, str | Path):
        return place.path, place.size, place.version, place.etag
    with suppress(OSError):  # its reader will report the error
        status = os.stat(place)  # noqa: PTH116  a place may be a str
        return str(place), status.st_size, f"{status.st_mtime_ns} {status.st_ctime_ns}", None
    return str(place), 0, "", None


def list_files(planned: ReadPlan) -> list[ListedFile]:
    """Return the planned files with their present versions."""
    return [ListedFile(source.name, form, *describe_file(source.place)) for source, form in planned]


def make_groups(files: Sequence[ListedFile], key: bytes, stored_objects: Collection[str]) -> list[FileGroup]:
    """Divide files into groups. ``key`` stands for the options, the secret and the software."""
    stored = _StoredGroups(key, stored_objects)
    total = sum(file.size + FILE_OPENING_BYTES for file in files)
    target = min(max(total // GROUPS_WANTED, GROUP_BYTES_MIN), GROUP_BYTES_MAX)
    groups = list[FileGroup]()
    start = 0
    while start < len(files):
        group = stored.find(files, start)
        if group is None:
            end, size = start + 1, files[start].size + FILE_OPENING_BYTES
            while end < len(files) and size < target and stored.find(files, end) is None:
                size += files[end].size + FILE_OPENING_BYTES
                end += 1
            group = FileGroup(_name_group(key, files[start:end]), files[start:end], is_stored=False)
        groups.append(group)
        start += len(group.files)
    return groups


class _StoredGroups:
    """The groups of which both objects are stored. A name also shows a group's first file and its number of files."""

    def __init__(self, key: bytes, objects: Collection[str]) -> None:
        self._key = key
        self._names = set[str]()
        self._lengths = defaultdict[str, set[int]](set)
        for summary in objects:
            name = summary.removesuffix(SUMMARY)
            if name != summary and name + KEYS in objects and (match := _NAME.fullmatch(name)):
                self._names.add(name)
                self._lengths[match["first"]].add(int(match["files"]))

    def find(self, files: Sequence[ListedFile], start: int) -> FileGroup | None:
        """Return the longest stored group that has exactly the files from ``start`` on."""
        for length in sorted(self._lengths.get(_name_first_file(self._key, files[start]), ()), reverse=True):
            members = files[start : start + length]
            if members and all(file.version for file in members):
                name = _name_group(self._key, members)
                if name in self._names:
                    return FileGroup(name, members, is_stored=True)
        return None


def _name_first_file(key: bytes, file: ListedFile) -> str:
    return derive_key(key, f"first file {file.name}").hex()[:16]


def _name_group(key: bytes, files: Sequence[ListedFile]) -> str:
    described = json.dumps([(file.name, file.form, file.path, file.size, file.version) for file in files])
    return f"{_name_first_file(key, files[0])}-{len(files)}-{derive_key(key, f'group {described}').hex()[:32]}"

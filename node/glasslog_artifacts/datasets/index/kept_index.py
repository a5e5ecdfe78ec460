"""Keep an index from being replaced by that of other data: a logged dataset's proofs can be made only from its own."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from glasslog_artifacts.datasets.index.index_file import DatasetFile, RecordsIndex
from glasslog_artifacts.datasets.index.key_proofs import RecordRoots
from glasslog_host.errors import OperatingError


class OtherIndexError(OperatingError):
    """The error DATA-36. ``has_same_root`` says that only the index's further roots or its files differ."""

    def __init__(self, path: Path, *, has_same_root: bool) -> None:
        what = "other options or files" if has_same_root else "other data, options or another secret"
        super().__init__("DATA-36", f"{path} was made with {what}, and the proofs of its dataset need it")
        self.has_same_root = has_same_root


@dataclass(frozen=True, slots=True)
class KeptIndex:
    """An existing index, which only an index with all of its roots may replace. Version 1 lists no ``files``.

    ``has_other_ngrams`` says that the new index would also replace its n-gram index by a different one.
    """

    path: Path
    exact: RecordRoots
    normal: RecordRoots | None
    files: Sequence[DatasetFile]
    has_other_ngrams: bool = False

    @classmethod
    def read(cls, path: Path) -> KeptIndex | None:
        """Return the index at a path; None if there is none or it is damaged, since a new one then loses nothing."""
        if not path.is_file():
            return None
        try:
            with RecordsIndex(path) as opened:
                normal = None if opened.normal is None else opened.normal.roots
                return cls(path, opened.exact.roots, normal, opened.files())
        except OperatingError as error:
            if error.code != "DATA-26":
                raise
            return None

    def check_size(self, size: int) -> None:
        """Refuse files of another total size, before they are read.

        Raises:
            OtherIndexError.
        """
        if self.files and size != sum(file.size for file in self.files):
            self._refuse(has_same_root=False)

    def check_roots(self, exact: RecordRoots, normal: RecordRoots | None, files: Sequence[DatasetFile]) -> None:
        """Refuse a new index that lacks a root or a file of this one.

        Raises:
            OtherIndexError.
        """
        if exact.records != self.exact.records:
            self._refuse(has_same_root=False)
        keeps_order = self.exact.order in (None, exact.order)
        keeps_normal = self.normal is None or (normal is not None and normal.records == self.normal.records)
        keeps_files = not self.files or list(self.files) == list(files)
        if self.has_other_ngrams or not (keeps_order and keeps_normal and keeps_files):
            self._refuse(has_same_root=True)

    def _refuse(self, *, has_same_root: bool) -> NoReturn:
        raise OtherIndexError(self.path, has_same_root=has_same_root)

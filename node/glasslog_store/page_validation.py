"""Validate every page of an LMDB file without mapping it, because LMDB trusts its file and would crash on a bad one."""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

_VERIFY: Any = import_module("lmdb.verify")  # it has no type hints


@dataclass(frozen=True, slots=True)
class Damage:
    """A fault in a data file. If a commit ``has_raced`` the validation, it counts only under a reader slot."""

    fact: str
    has_raced: bool


def find_damage(file: Path) -> Damage | None:
    """Return the first fault in a data file's structure, or None. Raises OSError if it cannot be read."""
    with file.open("rb", buffering=0) as opened:  # a buffer could hold pages from before the snapshot
        verifier = _Verifier(opened, os.fstat(opened.fileno()).st_size)
        try:
            findings: list[str] = verifier.verify()
        except _VERIFY.VerifyError as error:
            findings = [str(error)]
        return Damage(findings[0], verifier.has_raced()) if findings else None


class _Verifier(_VERIFY._Verifier):  # type: ignore[misc]  # noqa: SLF001  it has no public extension point
    """py-lmdb's verifier, corrected for files that are being written and for values in overflow pages."""

    _commit: int | None = None
    filesize: int

    def load_metas(self) -> None:
        """Choose the snapshot, and only then measure the file, which a commit extends before it counts."""
        base: Any = super()
        base.load_metas()
        self._commit = self.meta.txnid
        self.filesize = os.fstat(self.f.fileno()).st_size

    def has_raced(self) -> bool:
        """Return whether a newer snapshot exists. Until then, a writer leaves this one's pages alone."""
        if (validated := self._commit) is None:
            return False
        try:
            self.load_metas()
        except _VERIFY.VerifyError:
            return False
        return self._commit != validated

    def _bigdata(
        self, tree: object, page: int, node: int, data: bytes, offset: int, size: int, want_bytes: bool
    ) -> bytes | None:
        base: Any = super()
        first = int.from_bytes(data[offset : offset + 8], sys.byteorder)
        header = self.read_page(first)
        pages = 0 if header is None else self._pg_pages(header, 0)

        # py-lmdb checks only that a value's first page is inside the file.
        if (first + pages) * self.psize > self.filesize:
            self.err(f"the file ends inside the value at page {first}")
            return None

        # If a transaction replaces its own value with a shorter one, LMDB keeps all pages. py-lmdb calls that a fault.
        capacity = pages * self.psize - self.hdrsz
        value: bytes | None = base._bigdata(tree, page, node, data, offset, max(size, capacity), want_bytes)  # noqa: SLF001  the base class
        return None if value is None else value[:size]

"""Find the files to which a script writes the checkpoints that it first saved to a buffer (custody.md, C9).

Lightning saves in this way. Such a file is recognised by its content, among those that the process has just written.
"""

from __future__ import annotations

import os
import sys
import weakref
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from blake3 import blake3

from glasslog_lab.recorder._saved_files import move
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file

_WRITTEN_MAX = 1_000
_waiting = weakref.WeakSet["BufferedSaves"]()


class BufferedSaves:
    """The buffers that hold one step's weights, and the files that were written since the first of them."""

    def __init__(self) -> None:
        self._digests = set[FileDigest]()
        self._written = deque[Path](maxlen=_WRITTEN_MAX)

    def add(self, content: memoryview) -> None:
        """Note a buffer that the script has just filled."""
        self._digests.add(FileDigest(content.nbytes, blake3(content).hexdigest()))
        _install_hook()
        _waiting.add(self)

    def take_files(self) -> Iterator[Path]:
        """Yield the files that have the content of a buffer, and forget all buffers."""
        _waiting.discard(self)
        digests, self._digests = self._digests, set()
        written = dict.fromkeys(self._written.copy())
        self._written.clear()
        sizes = {digest.size for digest in digests}
        for path in written:
            with suppress(OSError):  # a temporary file
                if path.is_file() and path.stat().st_size in sizes and hash_file(path) in digests:
                    yield path

    def note_written(self, path: Path, source: Path | None = None) -> None:
        """Note that a file is being written, or that ``source`` is being renamed to ``path``."""
        if source is None:
            self._written.append(path)
        else:  # the source stays a candidate, because the rename may fail
            self._written += [move(file, source, path) for file in self._written.copy() if file.is_relative_to(source)]


@cache
def _install_hook() -> None:
    sys.addaudithook(_see)  # it cannot be removed


def _see(event: str, args: tuple[Any, ...]) -> None:
    if event not in ("open", "os.rename") or not _waiting:
        return
    with suppress(Exception):  # it would be raised by the script's call
        first = Path(os.fsdecode(args[0])).absolute()
        for saves in list(_waiting):
            if event == "os.rename":
                saves.note_written(Path(os.fsdecode(args[1])).absolute(), first)
            elif args[2] & (os.O_WRONLY | os.O_RDWR):
                saves.note_written(first)

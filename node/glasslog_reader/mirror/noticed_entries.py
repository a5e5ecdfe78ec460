"""Remember which entries of a mirror a notice names, so that each sync asks its source about them (WH8).

The source may apply a notice only after the mirror has copied it, or lift the order much later.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.stub import find_stubs
from glasslog.withholding.notices import read_notice
from glasslog_host.files.static_log_files import LogFolder

_FILE = ".notices"  # a line for each entry and member: the log index, a space and the name, which a stub lacks
_FILE_BYTES_MAX = 1 << 26
_ENTRIES_MAX = 1_024  # of one member, because each costs every sync a request


class NoticedEntries:
    """The log indices of the entries that members have announced to withhold. Raises as ``LogFolder``."""

    def __init__(self, folder: LogFolder) -> None:
        self._folder = folder
        lines = (folder.read(_FILE, _FILE_BYTES_MAX) or b"").decode(errors="replace").splitlines()
        pairs = (line.partition(" ") for line in lines)
        self._saved = {(int(index), member) for index, _, member in pairs if index.isdecimal()}
        self._pairs = set(self._saved)
        self._counts = Counter(member for _, member in self._pairs)

    @property
    def indices(self) -> set[int]:
        """The entries that a notice names."""
        return {index for index, member in self._pairs if member}

    @property
    def bundles(self) -> set[int]:
        """The entry bundles that have those entries, or any stub."""
        return {index // TILE_WIDTH for index, _ in self._pairs}

    def take(self, bundle: int, leaves: Sequence[bytes]) -> None:
        """Note the notices and the stubs in an entry bundle."""
        for at in find_stubs(leaves, bundle * TILE_WIDTH):
            self._add(at, "")
        for at, leaf in enumerate(leaves, bundle * TILE_WIDTH):
            notice = read_notice(at, leaf)
            if notice is not None and notice.says.action == "withhold" and notice.says.index < at:
                self._add(notice.says.index, notice.author)

    def _add(self, index: int, member: str) -> None:
        if (index, member) not in self._pairs and self._counts[member] < _ENTRIES_MAX:
            self._pairs.add((index, member))
            self._counts[member] += 1

    def save(self) -> None:
        """Write the file, if there is anything new."""
        if self._pairs != self._saved:
            self._folder.put(_FILE, "".join(f"{index} {member}\n" for index, member in sorted(self._pairs)).encode())
            self._saved = set(self._pairs)

"""Replace an entry bundle in a mirror or an archive, to withhold an entry or serve it again (withholding.md, WH8)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries
from glasslog.ledger.stub import find_stubs
from glasslog.search_index.name_lists import list_name_paths
from glasslog.search_index.shards import LARGE, SMALL, Range
from glasslog_host.files.static_log_files import TEMPORARY, LogFolder


def name_bundle_file(index: int, leaves: Sequence[bytes]) -> str:
    """Return the path of the entry bundle with this number and these leaves."""
    return entries_path(index, len(leaves), has_stubs=bool(find_stubs(leaves)))


def replace_bundle(folder: LogFolder, index: int, leaves: Sequence[bytes]) -> None:
    """Write an entry bundle and its partial versions in a folder again, and delete what has other entries.

    The full bundle's older version goes last, so that an interrupted run is noticed and repeated.

    Raises:
        StoreError: MIRROR-06.
    """
    outdated = _list_outdated(folder, index, leaves)
    if outdated:
        delete_name_lists(folder, index)
    for width in outdated:
        name = name_bundle_file(index, leaves[:width])
        folder.put(name, join_entries(leaves[:width]))
        for other in _list_names(index, width) - {name}:
            if folder.measure(other):
                folder.delete(other)
                folder.settle(other if (folder.path / other).parent.exists() else other.rpartition("/")[0])


def _list_names(index: int, width: int) -> set[str]:
    paths = (entries_path(index, width, has_stubs=has_stubs) for has_stubs in (False, True))
    return {path + suffix for path in paths for suffix in ("", TEMPORARY)}


def _list_outdated(folder: LogFolder, index: int, leaves: Sequence[bytes]) -> list[int]:
    """Return the widths at which a folder has another version of an entry bundle, or lacks the current one."""
    widths: list[int] = []
    for width in range(1, len(leaves) + 1):
        present = set(filter(folder.measure, _list_names(index, width)))
        if present or width == len(leaves):
            name = name_bundle_file(index, leaves[:width])
            bundle = join_entries(leaves[:width])
            if present != {name} or folder.read(name, len(bundle)) != bundle:
                widths.append(width)
    return widths


def locate_name_lists(bundle: int) -> list[str]:
    """Return the paths of the name lists that may have the words of an entry bundle, each range's last one first."""
    first = bundle * TILE_WIDTH
    ranges = (Range(first - first % leaves, leaves) for leaves in (SMALL, LARGE))
    return [name for span in ranges for name in reversed(list_name_paths(span))]


def delete_name_lists(folder: LogFolder, bundle: int) -> None:
    """Delete the name lists that have the words of an entry bundle. The index's next update writes them again.

    Raises:
        StoreError: MIRROR-06.
    """
    for name in filter(folder.measure, locate_name_lists(bundle)):
        folder.delete(name)
        folder.settle(name)

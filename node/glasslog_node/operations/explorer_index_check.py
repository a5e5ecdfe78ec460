"""The child process with which a scrub compares the explorer's search index with the log (storage.md, S26).

Its argument is STORE.
"""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

from glasslog.crypto.tiles import split_entries, tile_width
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_node.repair.derived_files import SITE_SUFFIX, locate_derived
from glasslog_node.repair.file_checks import report_checks
from glasslog_store.site.search_index import check_index
from glasslog_store.store import Store


def _list_wrong_files(folder: Path, store: Store) -> set[str]:
    size = store.published_size

    def read(bundle: int) -> list[bytes]:
        return split_entries(store.entry_bundle(bundle, tile_width(size, 0, bundle)) or b"")

    checked = check_index(CheckedFolder(folder).read, size, read)
    return {*checked.differing, *checked.missing}


def _check(data: Path) -> str | None:
    folder = locate_derived(data, SITE_SUFFIX)
    with Store.open(data, readonly=True, follows=True) as store:
        wrong = _list_wrong_files(folder, store)
        if wrong:  # the indexer may have replaced a file during the first comparison
            wrong &= _list_wrong_files(folder, store)
    return f"{min(wrong)} is wrong or missing" if wrong else None


if __name__ == "__main__":
    report_checks({SITE_SUFFIX: partial(_check, Path(sys.argv[1]))})

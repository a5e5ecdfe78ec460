"""The parts of a scrub that run in a child process with a low priority (specs/protocol/storage.md, S26).

They take long in Python, and a damaged page can end the process that maps it. The child prints the suffix of each
folder before it checks that folder, and ends at the first damage.
"""

from __future__ import annotations

import errno
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import lmdb
import trio

from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.repair.derived_files import (
    PUBLISHERS_SUFFIX,
    DerivedDamageError,
    locate_derived,
)
from glasslog_node.repair.fatal_signals import FATAL_SIGNALS
from glasslog_store.damage import UnreadableLogError
from glasslog_store.index_check import is_index_right
from glasslog_store.lmdb_environment import DATA_FILE, open_lmdb, store_exists
from glasslog_store.page_validation import find_damage
from glasslog_store.search_index import INDEX_SUFFIX
from glasslog_store.store import Store

_CHECKING = "checking "
_DAMAGED = "damaged "
_MISMATCH = "its rows do not match the log"
_NICENESS = 15


def find_page_damage(folder: Path) -> str | None:
    """Return what is wrong with the pages of an LMDB file that no process writes, without mapping it."""
    try:
        if not store_exists(folder):
            return None
        damage = find_damage(folder / DATA_FILE)
    except OSError as error:
        return "the disk cannot read it" if error.errno == errno.EIO else None
    return None if damage is None or damage.has_raced else damage.fact


async def check_store_pages(data: Path) -> None:
    """Validate the pages of a store. Raises as ``run_check``."""
    await run_check(__name__, data)


async def check_derived_tables(data: Path, member: str) -> None:
    """Compare the LMDB files that are derived from a member's store with its log. Raises as ``run_check``."""
    await run_check(__name__, data, member)


async def run_check(module: str, data: Path, *arguments: str) -> None:
    """Run a module that calls ``report_checks``, as a child process.

    Raises:
        StoreError: STORE-03 the store is damaged, DISK-04 a derived folder is.
        OperatingError: DISK-05, the check could not be completed.
    """
    command = [sys.executable, "-P", "-m", module, str(data), *arguments]
    try:
        done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False, process_group=0)
    except OSError as error:
        raise OperatingError("DISK-05", f"cannot start a process that checks {data}: {error}") from error
    if done.returncode == 0:
        return
    lines = done.stdout.decode("utf-8", "replace").splitlines()
    suffixes = [line.removeprefix(_CHECKING) for line in lines if line.startswith(_CHECKING)]
    if suffixes and -done.returncode in FATAL_SIGNALS:
        fact = f"reading it ended a process with {signal.Signals(-done.returncode).name}"
    elif suffixes and lines[-1].startswith(_DAMAGED):
        fact = lines[-1].removeprefix(_DAMAGED)
    else:
        reason = done.stderr.decode("utf-8", "replace").splitlines()[-1:] or [f"exit status {done.returncode}"]
        raise OperatingError("DISK-05", f"the files of {data} were not checked: {reason[0][:300]}")
    if suffixes[-1]:
        raise DerivedDamageError(locate_derived(data, suffixes[-1]), fact)
    raise StoreError("STORE-03", f"{data} is damaged: {fact}")


# --- the child process ----------------------------------------------------------------------------


def _check_pages(folder: Path) -> str | None:
    """Return what is wrong with the pages of an LMDB file, also while a node writes it."""
    if not store_exists(folder):
        return None
    try:
        damage = find_damage(folder / DATA_FILE)
        if damage is not None and damage.has_raced:
            # A reader's slot keeps the writer from reusing the pages that we read.
            with closing(open_lmdb(folder, readonly=True)) as env, env.begin():
                damage = find_damage(folder / DATA_FILE)
    except lmdb.Error as error:
        return str(error)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return "the disk cannot read it"
    return None if damage is None else damage.fact


def _check_index(data: Path) -> str | None:
    folder = locate_derived(data, INDEX_SUFFIX)
    if (fact := _check_pages(folder)) is not None or not store_exists(folder):
        return fact
    with Store.open(data, readonly=True, follows=True) as store:
        return None if is_index_right(folder, store) else _MISMATCH


def _check_publishers(data: Path, member: str) -> str | None:
    folder = locate_derived(data, PUBLISHERS_SUFFIX)
    if (fact := _check_pages(folder)) is not None or not store_exists(folder):
        return fact
    from glasslog_node.relay.checks import is_table_right  # it is slow to import, and few nodes have the table

    with Store.open(data, readonly=True, follows=True) as store:
        return None if is_table_right(folder, store, member) else _MISMATCH


def _exit_with_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(1)
    os._exit(1)


def report_checks(checks: Mapping[str, Callable[[], str | None]]) -> None:
    """Run checks that return what is damaged, each under its folder's suffix. Exit with 1 at the first damage."""
    os.nice(_NICENESS)
    threading.Thread(target=_exit_with_parent, args=(os.getppid(),), daemon=True).start()
    for suffix, check in checks.items():
        sys.stdout.write(f"{_CHECKING}{suffix}\n")
        sys.stdout.flush()
        with suppress(UnreadableLogError):  # the scrub has reported that part of the log
            if (fact := check()) is not None:
                sys.stdout.write(f"{_DAMAGED}{' '.join(fact.split())}\n")
                raise SystemExit(1)


def main(data: Path, member: str | None) -> None:
    """Check the store's pages, or the derived tables if the node's member is given."""
    if member is None:
        report_checks({"": partial(_check_pages, data)})
    else:
        report_checks(
            {INDEX_SUFFIX: partial(_check_index, data), PUBLISHERS_SUFFIX: partial(_check_publishers, data, member)}
        )


if __name__ == "__main__":
    main(Path(sys.argv[1]), next(iter(sys.argv[2:]), None))

"""One audit with the means at hand: this process, all processors, a cluster, a state file."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Generator
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from hashlib import file_digest, sha256
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import glasslog
import glasslog_host
import glasslog_node
import glasslog_reader
from glasslog.audit import Ahead, Listener, Report, Source, audit
from glasslog.claims import Claims
from glasslog.policy import Policy
from glasslog_host.processors import can_fork, count_processors, open_cluster
from glasslog_reader.auditing.scouting import (
    WORTH_LEAVES,
    PackingReader,
    Scouts,
    open_processes,
)
from glasslog_reader.auditing.shelf import SqliteShelf
from glasslog_reader.auditing.state import AuditState, open_database

if TYPE_CHECKING:
    from glasslog.report.document import Software

_LARGE_BYTES = 4 << 20  # of a replica: some thousand statements, read in the time in which processes are forked
_LEAF_BYTES = 128  # few are shorter


def measure_software() -> Software:
    """Return name, version and digest of the packages that audit and make reports (specs/report.md, G6).

    The digest is SHA-256 over lines as ``sha256sum`` prints them, of every file below these packages but compiled ones,
    in the order of their paths' bytes.
    """
    # Few audits ask, and both take long to import.
    from glasslog.report.document import Software
    from glasslog_host.version import NAME, read_version

    lines: list[tuple[bytes, bytes]] = []
    for package in (glasslog, glasslog_host, glasslog_node, glasslog_reader):
        top = Path(str(package.__file__)).parent
        for path in top.rglob("*"):
            name = path.relative_to(top.parent).as_posix().encode()
            if path.is_file() and "__pycache__" not in path.parts and path.suffix != ".pyc":
                with path.open("rb") as file:
                    lines.append((name, file_digest(file, "sha256").hexdigest().encode()))
    whole = b"".join(b"%b  %b\n" % (digest, name) for name, digest in sorted(lines))
    return Software(NAME, read_version(), sha256(whole).hexdigest())


@dataclass(frozen=True, slots=True)
class Means:
    """What an audit may use: ``processes`` of this machine (None: all processors), or a Dask ``scheduler``'s workers.

    ``state`` is a file from which it goes on, and in which it keeps how far it has come.
    """

    processes: int | None = None
    scheduler: str | None = None
    state: Path | None = None

    @property
    def count(self) -> int:
        """How many processes of this machine walk ahead; 1: none but the audit itself."""
        return 1 if self.scheduler is not None else self.processes or count_processors()


@dataclass(slots=True)
class Auditor:
    """Audits logs. ``claims`` are kept where there is room for them."""

    means: Means
    processes: Executor | None
    database: sqlite3.Connection
    shelf: SqliteShelf
    heard: Claims | None = None

    def claims(self, up_to: int | None = None) -> Claims:
        """Return claims to be filled by the next audit: one for each auditor."""
        self.heard = Claims(self.shelf, up_to, PackingReader)
        return self.heard

    def audit(
        self,
        source: Source,
        target: str,
        policy: Policy | None,
        listener: Listener | None = None,
        progress: Callable[[int], None] | None = None,
    ) -> Report:
        """Audit a log; ``target`` is what ``source`` was opened as, for others to open it too.

        Raises:
            OperatingError: as ``open_source``; STATE-nn, CLUSTER-nn.
            ProofError: the policy is not of the shape that glasslog writes.
        """
        with ExitStack() as stack:
            scouts = self._send_scouts(stack, source, target)
            ahead: Ahead | None = scouts
            state: AuditState | None = None
            if self.means.state is not None:
                ahead = state = AuditState(source, self._name_maker(), self.database, self.shelf, self.heard, scouts)
            report = audit(source, policy, listener=listener, progress=progress, ahead=ahead)
            search = None if self.heard is None or not report.is_whole else self.heard.search_foreign()
            if self.heard is not None and search is not None:
                again = audit(source, listener=search, progress=progress, ahead=scouts)
                if (again.root, again.findings.count) == (report.root, 0):
                    self.heard.add_foreign(search)
        if state is not None and state.resumed is not None:
            size, seconds = state.resumed
            day = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M UTC")
            report.notices.append(f"leaves 0 to {size - 1} were read by an audit of {day}, and not again")
        return report

    def _send_scouts(self, stack: ExitStack, source: Source, target: str) -> Scouts | None:
        if self.means.scheduler is not None:
            executor, count_threads = stack.enter_context(open_cluster(self.means.scheduler))
            return Scouts(target, source.size, executor, count_threads(), count_threads)
        count = self.means.count
        if count == 1 or (self.processes is None and source.size < WORTH_LEAVES):
            return None
        processes = self.processes or stack.enter_context(open_processes(count))
        return None if processes is None else Scouts(target, source.size, processes, count)

    def _name_maker(self) -> str:
        """Return what tells a state that this audit can go on from: the same software, listening for the same."""
        return f"{measure_software().digest} {'ledger' if self.heard is None else 'claims'}"


@contextmanager
def open_auditor(means: Means | None = None, *, log: str = "") -> Generator[Auditor]:
    """Open what an audit keeps. Who helps with a large replica, *log*, is started before that is opened.

    Raises:
        StoreError: STATE-01 to STATE-03.
    """
    means = means or Means()
    with ExitStack() as stack:
        is_large = _is_large(log)
        if is_large:
            import_module("glasslog_reader.sources.replica")  # once, not in every process
        processes = stack.enter_context(open_processes(means.count)) if means.count > 1 and is_large else None
        database = stack.enter_context(open_database(means.state))
        yield Auditor(means, processes, database, SqliteShelf(database))


def _is_large(log: str) -> bool:
    """Say whether this is an LMDB folder that is worth more processes than this one."""
    try:
        size = (Path(log) / "data.mdb").stat().st_size if log else 0
    except (OSError, ValueError):
        return False  # or nothing that could be read, which is said when it is opened
    return size >= (_LARGE_BYTES if can_fork() else WORTH_LEAVES * _LEAF_BYTES)

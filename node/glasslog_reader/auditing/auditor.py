"""Run an audit in this process, in a process pool or on a Dask cluster, optionally resuming from a state file."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property, partial
from hashlib import file_digest, sha256
from importlib import import_module
from importlib.util import find_spec
from itertools import islice
from pathlib import Path

from glasslog.audit import Listener, RangeProvider, Report, Source, Verdict, audit
from glasslog.audit.report import Software
from glasslog.claims import Claims
from glasslog.claims.index.digest_search import StatementSearch
from glasslog.claims.index.restatements import apply_withheld
from glasslog.claims.index.result_cache import CHEAP_RESULTS_MAX, ResultCache
from glasslog.claims.index.weights_attribution import list_claimants
from glasslog.claims.lineage.contested_weights import choose_publisher
from glasslog.claims.rules.check_dependencies import RecordedCheck, RecordingChecker
from glasslog.claims.rules.verdicts import Judgement, check_claims
from glasslog.errors import ProtocolError
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError
from glasslog_host.process_pool import can_fork, open_process_pool
from glasslog_host.processor_count import count_processors
from glasslog_host.task_executors import Executor, open_cluster
from glasslog_host.version import NAME, read_version
from glasslog_reader.auditing.cluster_checks import ClusterChecker
from glasslog_reader.auditing.copy_identity import identify_copy
from glasslog_reader.auditing.parallel import PARALLEL_LEAVES_MIN, PackingReader, ParallelRanges
from glasslog_reader.auditing.resume_state import AuditState, open_database
from glasslog_reader.auditing.saved_results import SavedResults
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore
from glasslog_reader.trusted_examiners import apply_trust, view_trusting

_SOUGHT_MAX = 10_000  # ids of foreign attestations to search for: any author can cite arbitrarily many
_LARGE_BYTES = 4 << 20  # store size at which forking workers pays off: a few thousand attestations
_NO_WORKERS_SECONDS = 5.0  # short, because the audit can continue without the cluster
_LEAF_BYTES = 128  # a low estimate of a leaf's size


def select_publisher(claims: Claims, report: Report, root: bytes, publisher: str | None) -> str | None:
    """Check that the publisher chosen by the user attested the weights (Q6), and return that publisher.

    Returns None if the attestation may be missing only because the log is broken or partial.

    Raises:
        OperatingError: ASSESS-03, other authors attested the weights and ``publisher`` did not.
    """
    try:
        if publisher is not None:
            choose_publisher(claims, root, list_claimants(claims, root), publisher)
    except ProtocolError as error:  # a usage error: status 1 would mean a contradiction
        if report.verdict is Verdict.BROKEN or report.is_partial:
            return None
        raise OperatingError(error.code, error.fact) from error
    return publisher


def _find_foreign(claims: Claims, report: Report, audit_again: Callable[..., Report]) -> None:
    """Record which cited attestations the log has among third-party types. That takes a second pass over it."""
    unknown = frozenset(islice(claims.store.unknown(), _SOUGHT_MAX)) if claims.has_foreign else frozenset[bytes]()
    if not unknown:
        return
    search = StatementSearch(unknown, claims.up_to)
    again = audit_again(listener=search)
    if (again.root, again.findings.count) == (report.root, 0):
        claims.store.add_foreign({identifier: identifier in search.found for identifier in unknown})


def measure_software() -> Software:
    """Return the name, version and digest of the packages that audit and build reports (specs/protocol/report.md, G6).

    The digest is SHA-256 over ``sha256sum``-style lines for every file in these packages except bytecode, sorted by
    path.
    """
    lines: list[tuple[bytes, bytes]] = []
    for package in ("glasslog", "glasslog_host", "glasslog_reader", "glasslog_store"):
        spec = find_spec(package)  # without importing it: a report on a mirror needs no LMDB
        top = Path(str(spec and spec.origin)).parent
        for path in top.rglob("*"):
            name = path.relative_to(top.parent).as_posix().encode()
            if path.is_file() and "__pycache__" not in path.parts and path.suffix != ".pyc":
                with path.open("rb") as file:
                    lines.append((name, file_digest(file, "sha256").hexdigest().encode()))
    manifest = b"".join(b"%b  %b\n" % (digest, name) for name, digest in sorted(lines))
    return Software(NAME, read_version(), sha256(manifest).hexdigest())


@dataclass(frozen=True, slots=True)
class AuditOptions:
    """The resources for an audit: local ``processes`` (None: one per CPU), or a Dask ``scheduler``'s workers.

    ``state`` is a file that records the audit's progress, so that a later audit can resume.
    ``trust`` has the examiners whose results the custody rules count, besides the validators'.
    Without ``checks_rules``, attestations are only collected, and nothing is prepared for the custody rules.
    """

    processes: int | None = None
    scheduler: str | None = None
    state: Path | None = None
    trust: tuple[str, ...] = ()
    checks_rules: bool = True

    @property
    def count(self) -> int:
        """The number of local worker processes; 1 means that the audit runs in this process alone."""
        return 1 if self.scheduler is not None else self.processes or count_processors()


@dataclass
class Auditor:
    """An audit runner that collects attestations in SQLite, so that they need not fit in memory."""

    options: AuditOptions
    processes: Executor | None
    database: sqlite3.Connection
    store: SqliteClaimStore
    results: SavedResults
    cluster: Executor | None
    collected: Claims | None = None

    def claims(self, up_to: int | None = None) -> Claims:
        """Return an empty collection for the attestations that the next audit reads.

        Call this at most once per auditor.
        """
        self.collected = Claims(self.store, up_to, PackingReader, cache=ResultCache(CHEAP_RESULTS_MAX))
        return self.collected

    def audit(
        self,
        source: Source,
        target: str,
        policy: Policy | None,
        listener: Listener | None = None,
        progress: Callable[[int], None] | None = None,
    ) -> Report:
        """Audit a log. ``target`` is the path or URL of ``source``, so that workers can open it too.

        Raises:
            OperatingError: as ``open_source``; STATE-nn.
            ProofError: the trust policy is not in the form that glasslog writes.
        """
        with ExitStack() as stack:
            workers = self._start_workers(stack, source, target)
            ahead: RangeProvider | None = workers
            state: AuditState | None = None
            if self.options.state is not None:
                ahead = state = AuditState(
                    source,
                    identify_copy(target),
                    self.state_key,
                    self.database,
                    self.store,
                    self.results,
                    self._check_each if self.options.checks_rules else None,
                    self.collected,
                    workers,
                    progress,
                )
            report = audit(source, policy, listener=listener, progress=progress, ahead=ahead)
            if self.collected is not None:
                if report.is_whole and self.options.checks_rules:
                    audit_again = partial(audit, source, progress=progress, ahead=workers)
                    _find_foreign(self.collected, report, audit_again)
                apply_withheld(self.collected, report.withheld)
        if state is not None and state.resumed is not None:
            size, seconds = state.resumed
            day = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M UTC")
            report.notices.append(f"leaves 0 to {size - 1} were verified by the audit of {day} and not read again")
        return report

    def check_claims(self, report: Report) -> Judgement | None:
        """Run the custody rules after ``audit``, using saved results and the cluster; None without attestations."""
        if self.collected is None:
            return None
        claims = apply_trust(self.collected.unguarded, self.options.trust, report)
        if report.withheld:  # saved results may predate a restatement
            return check_claims(claims, report)
        if self.options.state is not None:
            self.results.update(claims, self._check_each)  # for the unpublished entries, so it is not committed
            return check_claims(claims, report, self.results)
        if self.cluster is not None:
            found = self._check_each(claims.select(claims.store.every()))
            return check_claims(claims, report, (each.checked for each in found))
        return check_claims(claims, report)

    def _check_each(self, indices: Iterable[int]) -> Iterable[RecordedCheck]:
        assert self.collected is not None, "only an audit that collects attestations checks them"
        claims = view_trusting(self.collected, self.options.trust)
        if self.cluster is not None:
            return ClusterChecker(claims, self.cluster).check_each(indices)
        return map(RecordingChecker(claims.store, claims.epoch_history, claims.examiners).check, indices)

    def _start_workers(self, stack: ExitStack, source: Source, target: str) -> ParallelRanges | None:
        if self.cluster is not None:
            return ParallelRanges(target, source.size, self.cluster)
        count = self.options.count
        if count == 1 or (self.processes is None and source.size < PARALLEL_LEAVES_MIN):
            return None
        if self.options.processes is None and self.collected is None and target.startswith(("http://", "https://")):
            return None  # the download limits such an audit, and workers would fetch their ranges' edges twice
        processes = self.processes or stack.enter_context(open_process_pool(count))
        return None if processes is None else ParallelRanges(target, source.size, processes, os.getpid())

    @cached_property
    def state_key(self) -> str:
        """Return what a saved audit must match to resume: the software digest, and whether it collects attestations."""
        return f"{measure_software().digest} {'ledger' if self.collected is None else 'claims'}"


@contextmanager
def open_auditor(options: AuditOptions | None = None, *, log: str = "") -> Generator[Auditor]:
    """Open an auditor and its database. If ``log`` is a large store, start the workers before the store is opened.

    Raises:
        StoreError: STATE-01 to STATE-03.
        OperatingError: as ``open_cluster``.
    """
    options = options or AuditOptions()
    with ExitStack() as stack:
        is_large = _is_large(log)
        if is_large:
            import_module("glasslog_reader.sources.lmdb_store")  # import once, before forking
        processes = stack.enter_context(open_process_pool(options.count)) if options.count > 1 and is_large else None
        database = stack.enter_context(open_database(options.state))
        store, cluster = SqliteClaimStore(database), None
        if options.scheduler is not None:
            cluster = stack.enter_context(open_cluster(options.scheduler, patience=_NO_WORKERS_SECONDS))
        yield Auditor(options, processes, database, store, SavedResults(database, store, options.trust), cluster)


def _is_large(log: str) -> bool:
    """Return whether ``log`` is an LMDB folder that is large enough to audit in parallel."""
    try:
        size = (Path(log) / "data.mdb").stat().st_size if log else 0
    except OSError, ValueError:
        return False  # an unreadable path is reported when the log is opened
    return size >= (_LARGE_BYTES if can_fork() else PARALLEL_LEAVES_MIN * _LEAF_BYTES)

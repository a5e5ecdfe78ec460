"""Have a cluster's workers apply the custody rules (specs/protocol/auditing.md, Large logs).

A worker gets some attestations, and returns each one's results with the queries that they depend on. The coordinator
accepts a result if the worker had everything that those queries find, and otherwise sends what was missing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import islice
from typing import NamedTuple

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.claim_store import WHOLE_LOG, Batch, Height, MemoryClaimStore, StoreQuery
from glasslog.claims.index.typed_attestation import Attribution, read_claim
from glasslog.claims.rules.check_dependencies import RecordedCheck, RecordingChecker, answer, make_row
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog_host.errors import OperatingError
from glasslog_host.task_executors import Executor, Task

BATCH_ATTESTATIONS = 2_048
_ROUNDS_MAX = 5  # each follows one more reference; the coordinator checks what needs more
_EXCERPT_MAX = 1 << 15  # attestations that one task may need
_ANSWER_MAX = 1 << 13  # attestations that one query may add; the coordinator reads a longer list once for all batches


class Excerpt(NamedTuple):
    """A part of a log: attestations as log index, leaf, time and publisher, and facts about the whole log."""

    attestations: Sequence[tuple[int, bytes, int, Attribution | None]]
    epochs: EpochHistory
    examiners: frozenset[str]
    has_publishers: bool
    has_retractions: bool


class Reply(NamedTuple):
    """A worker's results, which all depend on the ``retraction_queries`` besides their own."""

    checks: Sequence[RecordedCheck]
    retraction_queries: Collection[StoreQuery]


def check_excerpt(excerpt: Excerpt, indices: Sequence[int]) -> Reply:
    """Check some of an excerpt's attestations in a worker, as if the log had nothing else."""
    batch, store, retraction_queries = Batch(), MemoryClaimStore(), set[StoreQuery]()
    for index, leaf, time, by in excerpt.attestations:
        batch.statements.append(make_row(read_claim(index, leaf, time, by), leaf, by))
        batch.heights.append(Height(index + 1, time, b""))
    store.add(batch)
    store.has_publishers, store.has_retractions = excerpt.has_publishers, excerpt.has_retractions
    checker = RecordingChecker(store, excerpt.epochs, excerpt.examiners, retraction_queries)
    return Reply([checker.check(index) for index in indices], retraction_queries)


@dataclass(slots=True)
class _Job:
    """A batch of attestations. ``task`` checks the undecided ones, with the attestations that were ``sent``."""

    indices: Sequence[int]
    accepted: dict[int, RecordedCheck] = field(default_factory=dict[int, RecordedCheck])
    sent: set[int] = field(default_factory=set[int])
    task: Task[Reply] | None = None
    rounds: int = 0


class ClusterChecker:
    """Checks attestations on a cluster. It checks them itself where a worker cannot, or once the cluster has failed."""

    def __init__(self, claims: Claims, cluster: Executor) -> None:
        self._claims, self._store, self._cluster = claims, claims.store, cluster
        self._local = RecordingChecker(claims.store, claims.epoch_history, claims.examiners)
        self._has_failed = False

    def check_each(self, indices: Iterable[int]) -> Iterator[RecordedCheck]:
        """Yield the results for members' attestations, in the given order."""
        upcoming, jobs = iter(indices), deque[_Job]()
        while True:
            while len(jobs) <= self._cluster.prefetch and (batch := list(islice(upcoming, BATCH_ATTESTATIONS))):
                jobs.append(_Job(batch))
                self._send(jobs[-1], batch, set(batch))
            if not jobs:
                return
            for job in jobs:
                self._receive(job)
            while jobs and jobs[0].task is None:
                job = jobs.popleft()
                yield from (job.accepted.get(index) or self._local.check(index) for index in job.indices)

    def _send(self, job: _Job, undecided: Sequence[int], needed: set[int]) -> None:
        if self._has_failed or not undecided or job.rounds == _ROUNDS_MAX or len(needed) > _EXCERPT_MAX:
            return
        claims, store = self._claims, self._store
        attestations = [(at, store.leaf(at), claims.time_of(at), store.attribution(at)) for at in sorted(needed)]
        excerpt = Excerpt(
            attestations, claims.epoch_history, claims.examiners, store.has_publishers, store.has_retractions
        )
        job.sent, job.rounds = needed, job.rounds + 1
        try:
            job.task = self._cluster.start(check_excerpt, excerpt, undecided)
        except OperatingError:
            self._has_failed = True

    def _receive(self, job: _Job) -> None:
        """Accept a task's valid results, and start the next round for the others."""
        task, job.task = job.task, None
        if task is None or self._has_failed:
            return
        try:
            reply = task()
        except OperatingError as error:  # a task's own failure is reported when the coordinator repeats it
            self._has_failed = error.code == "CLUSTER-02"
            return
        find = cache(partial(answer, self._store))

        @cache
        def is_answered(query: StoreQuery) -> bool:
            return job.sent.issuperset(find(query))

        knew_retractions = all(map(is_answered, reply.retraction_queries))
        undecided, queries = list[int](), set(reply.retraction_queries)
        for check in reply.checks:
            keyed = check.queries - {WHOLE_LOG}
            if knew_retractions and all(map(is_answered, keyed)):
                if WHOLE_LOG not in check.queries:
                    job.accepted[check.checked.at] = check
            elif all(len(find(query)) <= _ANSWER_MAX for query in keyed):
                undecided.append(check.checked.at)
                queries |= keyed
        self._send(job, undecided, set(undecided).union(*map(find, queries)))

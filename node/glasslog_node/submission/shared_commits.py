"""Write the submissions that arrive during one commit together in the next (specs/protocol/storage.md, S10).

The store's writer groups jobs too, but each job costs it several writes and the event loop one wake-up. Here a whole
group is one job.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial

import trio

from glasslog_node.store_io import call_when_done
from glasslog_store.spool import SpoolBatch, Submission
from glasslog_store.store import Store


@dataclass(slots=True, eq=False)
class _Group:
    batches: list[SpoolBatch] = field(default_factory=list[SpoolBatch])
    commit: Future[list[Submission]] | None = None
    done: trio.Event = field(default_factory=trio.Event)


class SharedCommits:
    """The writer of a node's submissions. ``unwritten`` counts the items that are accepted but not yet durable.

    ``on_abandoned`` is called once a batch is written whose caller has stopped waiting for it.
    """

    def __init__(self, store: Store, on_abandoned: Callable[[], None]) -> None:
        self._on_abandoned = on_abandoned
        self._abandoned = set[_Group]()
        self.unwritten = 0
        self._store = store
        self._next = _Group()
        self._is_writing = False

    @property
    def has_abandoned(self) -> bool:
        """Whether a batch is still being written for which nobody waits."""
        return bool(self._abandoned)

    async def spool(self, batch: SpoolBatch) -> Submission:
        """Return a batch's submission once it is on disk. If this is cancelled, the batch is still written.

        Raises:
            RequestError: SUBMIT-08 (400) it is empty; SUBMIT-09 (409) its key was used for other bytes.
            StoreError: the commit failed.
        """
        batch.check()
        group, place = self._next, len(self._next.batches)
        group.batches.append(batch)
        self.unwritten += len(batch.items)
        if not self._is_writing:
            self._write_next()
        try:
            await group.done.wait()
        except trio.Cancelled:
            if group.done.is_set():
                self._on_abandoned()
            else:
                self._abandoned.add(group)
            raise
        assert group.commit is not None, "a group is done only after its commit"
        submission = group.commit.result()[place]
        submission.require(batch.digest)
        return submission

    def _write_next(self) -> None:
        group, self._next = self._next, _Group()
        group.commit = self._store.spool_submit_all(group.batches)
        self._is_writing = True
        call_when_done(group.commit, partial(self._finish, group))

    def _finish(self, group: _Group) -> None:
        self._is_writing = False
        self.unwritten -= sum(len(batch.items) for batch in group.batches)
        group.done.set()
        if group in self._abandoned:
            self._abandoned.remove(group)
            self._on_abandoned()
        if self._next.batches:
            self._write_next()

"""The task that scrubs a running node's store, and repairs the damage that scrubs and reads find (storage.md, S26).

Damage to the finalized log is repaired here, while the node goes on. Any other damage ends the runtime with an error,
because its repair needs the files closed (``store_recovery``).
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf

import structlog
import trio

from glasslog.codes import find_next_step
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.repair.file_checks import check_derived_tables, check_store_pages
from glasslog_node.repair.other_copies import PeersAndMirrors
from glasslog_node.repair.scrub_record import UNREPAIRED_MAX, ScrubRecord, locate_request, name_place
from glasslog_node.runtime import Runtime
from glasslog_store import opening_checks
from glasslog_store.damage import LogDamageError, UnreadableLogError
from glasslog_store.log_repair import LogRepair
from glasslog_store.scrub import Place, check_place, scrub_step
from glasslog_store.verified_reader import VerifiedLedger

_STEP_SECONDS = 0.02  # of scrubbing without a pause; its thread competes with consensus for the interpreter
_PAUSE = 19  # times a step's duration, which leaves a scrub 5% of the time
_URGENT_PAUSE = 2  # which leaves it a third
_SAVE_SECONDS = 10.0
_CONNECT_SECONDS = 5.0  # peers usually connect within a second of the start


@dataclass(frozen=True, slots=True)
class RepairIntervals:
    """The seconds that a repair waits.

    Attributes:
        poll: Between two looks for reported damage, or for a request.
        own_rows: Between two checks of the node's own rows.
        reply: For a reply of a peer or mirror. Retries wait longer, up to ``reply_max``.
        retry: Before what no copy supplied is asked for again. It doubles, up to ``retry_max``.
    """

    poll: float = 0.5
    own_rows: float = 60.0
    reply: float = 3.0
    reply_max: float = 30.0
    retry: float = 5.0
    retry_max: float = 600.0


class SelfRepair:
    """The scrubs and repairs of one runtime.

    ``mirrors`` are the addresses of other copies of the log, and ``check_site`` is the explorer's part of a scrub.
    """

    def __init__(
        self,
        runtime: Runtime,
        record: ScrubRecord,
        mirrors: Sequence[str],
        check_site: Callable[[], Awaitable[None]],
        pace: RepairIntervals | None = None,
    ) -> None:
        self._check_site = check_site
        self._runtime = runtime
        self._store = runtime.store
        self._data = runtime.store.environment.path
        self._record = record
        self._pace = pace or RepairIntervals()
        self._copies = PeersAndMirrors(runtime.repair_requests, self._list_peers, mirrors, self._pace.reply)
        self._reported: dict[range, str] = {}  # leaves that reads found damaged, with the first error's text
        self._uncured: set[range] = set()  # such leaves that are left to a scrub
        self._is_suspect = False  # a read has met damage that only a scrub can locate
        self._scrubbed_at = -inf
        self._saved_at = -inf
        self._retry_seconds = self._pace.retry
        self._retry_at = 0.0
        self._asked_peers: set[str] = set()  # at the last retry
        self._began_at = trio.current_time()
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("repair")

    def _list_peers(self) -> list[str]:
        return sorted(self._runtime.transport.links)

    def fetch_entry(self, index: int, leaf_hash: bytes) -> bytes:
        """Return the entry that a stub replaces, from another copy. Call this in a thread. Raises as ``LogRepair``."""
        return LogRepair(self._store, self._copies).fetch_entry(index, leaf_hash)

    def suspect(self) -> None:
        """Scrub soon, because something has met damage in the log."""
        self._is_suspect = True

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
            StoreError: STORE-03, DISK-04 or DISK-06, the store, a derived folder or the spool's journal must be closed
                for its repair; a write failed.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._take_reports)
            nursery.start_soon(self._check_own_rows)
            try:
                await self._work()
            finally:
                self._record.save()

    async def _take_reports(self) -> None:
        """Take what reads have met. This is a task of its own, so that it never waits for a slow repair."""
        while True:
            failure = self._store.failure
            if failure is not None and failure.code == "STORE-03":
                raise failure
            for error in self._store.damage.take():
                if not isinstance(error, UnreadableLogError):
                    raise error
                if not isinstance(error, LogDamageError) or error.leaves is None:
                    self.suspect()
                elif error.leaves not in self._uncured and len(self._reported) < UNREPAIRED_MAX:
                    self._reported.setdefault(error.leaves, error.fact)
            await trio.sleep(self._pace.poll)

    async def _check_own_rows(self) -> None:
        while True:
            await trio.sleep(self._pace.own_rows)
            await trio.to_thread.run_sync(opening_checks.require_intact, self._store.environment)

    async def _work(self) -> None:
        """Do one thing at a time, the most urgent first."""
        state = self._record.state
        looked_at = -inf
        while True:
            if trio.current_time() >= looked_at + self._pace.poll:
                looked_at = trio.current_time()
                await self._begin_scrub_if_due()
            # An urgent scrub reaches the reported damage too. Reads of what nobody has must not keep it waiting.
            is_scrub_first = state.stage is not None and state.is_urgent and bool(self._uncured)
            if self._reported and not is_scrub_first:
                await self._repair_reported()
            elif state.stage is not None:
                await self._continue_scrub(state.stage)
            elif state.unrepaired and self._is_retry_due():
                await self._retry()
            else:
                await trio.sleep(self._pace.poll)

    async def _save(self) -> None:
        self._saved_at = trio.current_time()
        await trio.to_thread.run_sync(self._record.save)

    # --- scrubbing --------------------------------------------------------------------------------

    async def _begin_scrub_if_due(self) -> None:
        record = self._record
        state = self._record.state
        request = trio.Path(locate_request(self._data))
        is_requested = await request.exists()
        is_idle = state.stage is None
        if is_requested or (is_idle and time.time() >= record.due):
            state.found = []
            if is_requested:
                state.restarts = 0
            record.begin(is_urgent=is_requested)
        elif self._is_suspect and self._may_scrub_for_damage():
            record.begin(is_urgent=True)
        else:
            if self._saved_at == -inf:  # the first scrub is due some time after the record began
                await self._save()
            return
        self._is_suspect = False
        self._log.info("a scrub begins")
        await self._save()
        if is_requested:
            await request.unlink(missing_ok=True)

    def _may_scrub_for_damage(self) -> bool:
        """Return whether a scrub may begin. Reads of what nobody can repair must not keep the node scrubbing."""
        state = self._record.state
        if state.stage is not None:
            return not state.is_urgent
        pause = self._pace.retry_max if state.unrepaired else self._pace.retry
        return trio.current_time() >= self._scrubbed_at + pause

    async def _continue_scrub(self, stage: str) -> None:
        state = self._record.state
        if stage == "pages":
            await self._check_files(partial(check_store_pages, self._data))
            await trio.to_thread.run_sync(opening_checks.require_intact, self._store.environment)
            await trio.to_thread.run_sync(self._store.verify_journal)
            state.stage = Place().stage
        elif stage == "derived":
            await self._check_files(partial(check_derived_tables, self._data, self._runtime.name))
            await self._check_files(self._check_site)
            self._end_scrub()
        else:
            await self._scrub_log(Place(stage, bytes.fromhex(state.key)))
        if state.stage is None or trio.current_time() >= self._saved_at + _SAVE_SECONDS:
            await self._save()

    async def _check_files(self, check: Callable[[], Awaitable[None]]) -> None:
        try:
            await check()
        except StoreError:
            raise
        except OperatingError as error:
            self._record.state.skipped = error.fact
            self._log.error("part of a scrub was skipped", code=error.code, fact=error.fact, next=error.next_step)

    async def _scrub_log(self, after: Place) -> None:
        state = self._record.state
        begun = trio.current_time()
        progress = await trio.to_thread.run_sync(scrub_step, self._store.environment, after, _STEP_SECONDS)
        seconds = trio.current_time() - begun
        if progress.unreachable is not None:
            state.skipped = f"the archive was not scrubbed: {progress.unreachable.fact}"
            self._log.warning("part of a scrub was skipped", code=progress.unreachable.code, fact=state.skipped)
        for place, error in progress.damaged:
            if name_place(place) not in state.unrepaired:
                self._note_damage(error.fact)
            if await self._repair_place(place):
                state.leaves += await trio.to_thread.run_sync(self._count_verified, place)
        state.leaves += progress.leaves
        state.stage = "derived" if progress.last is None else progress.last.stage
        state.key = "" if progress.last is None else progress.last.key.hex()
        await trio.sleep(min(seconds, 10 * _STEP_SECONDS) * (_URGENT_PAUSE if state.is_urgent else _PAUSE))

    def _count_verified(self, place: Place) -> int:
        with suppress(UnreadableLogError):
            return check_place(VerifiedLedger(self._store.environment), place)
        return 0

    def _end_scrub(self) -> None:
        state = self._record.state
        state.stage = None
        if state.skipped is None:  # otherwise the metric would claim that everything was read
            state.ended = time.time()
        self._scrubbed_at = trio.current_time()
        self._uncured.clear()
        self._log.info("a scrub has ended", leaves=state.leaves, unrepaired=len(state.unrepaired))

    # --- repairing --------------------------------------------------------------------------------

    def _note_damage(self, fact: str) -> None:
        self._record.note_damage(fact)
        self._log.warning("found damage", code="STORE-17", fact=fact)

    async def _try(self, repair: Callable[[LogRepair], None]) -> UnreadableLogError | None:
        """Run a repair in a thread, and return why it failed, if it did."""
        with trio.move_on_at(self._began_at + _CONNECT_SECONDS):
            while self._runtime.transport.peers() and not self._list_peers():  # noqa: ASYNC110 - only after a start
                await trio.sleep(0.1)
        try:
            await trio.to_thread.run_sync(repair, LogRepair(self._store, self._copies))
        except UnreadableLogError as error:
            return error
        except StoreError:
            raise
        except Exception as error:  # noqa: BLE001 - the boundary: a node that cannot repair its log must go on logging
            self._log.exception("bug: a repair failed")
            return LogDamageError(self._data, f"its repair failed with {type(error).__name__}")
        return None

    async def _repair_reported(self) -> None:
        leaves = next(iter(self._reported))
        fact = self._reported.pop(leaves)
        if await trio.to_thread.run_sync(self._is_readable, leaves):
            return  # an earlier repair has cured it
        if not self._record.state.unrepaired:  # otherwise it is probably known, and the next scrub counts it if not
            self._note_damage(fact)
        await self._try(lambda repair: repair.repair_leaves(leaves))
        if await trio.to_thread.run_sync(self._is_readable, leaves):
            self._log.info("repaired damaged entries", first=leaves.start, last=leaves.stop - 1)
        else:
            self._uncured.add(leaves)
            self.suspect()
        await self._save()

    def _is_readable(self, leaves: range) -> bool:
        log = VerifiedLedger(self._store.environment)
        with suppress(UnreadableLogError):
            log.height_of_index(leaves.start)
            for span in log.spans(leaves.start, leaves.stop):
                log.locate(span.first_index)
            return True
        return False

    async def _repair_place(self, place: Place) -> bool:
        """Repair a place or note it as unrepaired, and return whether it is intact now."""
        state = self._record.state
        name = name_place(place)
        error = await self._try(lambda repair: repair.repair(place))
        if error is None:
            state.unrepaired.pop(name, None)
            self._log.info("repaired damage", place=name)
            return True
        if name in state.unrepaired:
            return False
        if len(state.unrepaired) >= UNREPAIRED_MAX:
            state.is_incomplete = True
            return False
        state.unrepaired[name] = error.fact
        self._retry_seconds = self._pace.retry
        self._retry_at = trio.current_time() + self._retry_seconds
        self._log.error("damage is not repaired yet", code="DISK-03", fact=error.fact, next=find_next_step("DISK-03"))
        await self._save()  # so that a waiting `node check --scrub` can report it
        return False

    def _has_place(self, place: Place) -> bool:
        """Return whether the store has a place. The record may be of a longer log that a restore has replaced."""
        if place.stage == "heights":
            return int.from_bytes(place.key) <= self._store.height
        if place.stage == "archive":
            return int.from_bytes(place.key) < self._store.archived_size // TILE_WIDTH
        return True

    def _is_retry_due(self) -> bool:
        has_new_peer = not self._asked_peers.issuperset(self._list_peers())
        return has_new_peer or trio.current_time() >= self._retry_at

    async def _retry(self) -> None:
        """Try the unrepaired places again, in the order of a scrub, because a height's repair needs the one before."""
        state = self._record.state
        self._asked_peers.update(self._list_peers())
        self._copies.seconds = min(max(self._pace.reply, self._retry_seconds / 2), self._pace.reply_max)
        for place in self._record.list_unrepaired():
            if self._has_place(place):
                await self._repair_place(place)
            else:
                del state.unrepaired[name_place(place)]
            if await trio.Path(locate_request(self._data)).exists():
                break
        self._copies.seconds = self._pace.reply
        self._retry_seconds = min(2 * self._retry_seconds, self._pace.retry_max)
        self._retry_at = trio.current_time() + self._retry_seconds
        self._uncured.clear()
        if state.is_incomplete and len(state.unrepaired) < UNREPAIRED_MAX:
            self.suspect()
        await self._save()

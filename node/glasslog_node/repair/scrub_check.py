"""The scrub of ``glasslog node check --scrub`` (specs/protocol/storage.md, S26).

A running node scrubs and repairs its own store. That of a stopped node is only read.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import trio

from glasslog_host.errors import OperatingError
from glasslog_host.files.locks import is_held
from glasslog_node.config import NodeConfig
from glasslog_node.repair.file_checks import check_derived_tables, check_store_pages
from glasslog_node.repair.scrub_record import ScrubRecord, ScrubState, locate_request, request_scrub
from glasslog_store import opening_checks
from glasslog_store.lmdb_environment import OWNER_FILE, store_exists
from glasslog_store.rollback_guard import default_guard_path, has_used_guard
from glasslog_store.scrub import Place, scrub_step
from glasslog_store.spool_journal import SpoolJournal, locate_journal
from glasslog_store.spool_recovery import verify_journal
from glasslog_store.store import Store

_POLL_SECONDS = 0.2
_PROGRESS_SECONDS = 15.0
_ABSENT_SECONDS = 60.0  # for which a node may have its store closed before it counts as stopped
_SHOWN_MAX = 20
_REPAIRABLE = ("STORE-03", "STORE-17", "ARCHIVE-02", "ARCHIVE-03", "DISK-04", "DISK-06")
_START = (
    "start the node: it repairs itself, as far as its peers and mirrors have the data. "
    "If it has tried, follow specs/guides/runbooks/damaged-disk.md"
)
_RESTORE = "restore it from every backup and mirror that you have: glasslog node restore COPY... --node FILE"

type Finding = str | OperatingError  # what is well now, or what is not
type SiteCheck = Callable[[NodeConfig], Awaitable[None]]


async def scrub_store(config: NodeConfig, check_site: SiteCheck, *, is_by_node: bool) -> list[Finding]:
    """Scrub a node's store, and return what was found."""
    if not is_by_node and not store_exists(config.data):
        if has_used_guard(config.data):
            step = _START if config.network.peers or config.network.keys else _RESTORE
            return [OperatingError("STORE-02", f"the store at {config.data} is missing or empty", step)]
        return [f"there is no store at {config.data} yet"]
    if not is_by_node:
        return await _scrub_here(config, check_site)
    try:
        return _describe(await _wait_for_scrub(config))
    except OperatingError as error:
        return [error]


async def _wait_for_scrub(config: NodeConfig) -> ScrubState:
    request_scrub(config.data)
    seen_at = trio.current_time()
    reported_at = seen_at
    while trio.current_time() < seen_at + _ABSENT_SECONDS:
        await trio.sleep(_POLL_SECONDS)
        has_begun = not locate_request(config.data).exists()  # first, because the node deletes it last
        state = ScrubRecord(config.data, config.scrub.interval_ms / 1000).state
        if has_begun and state.stage is None and state.began is not None:
            return state
        if has_begun and trio.current_time() >= reported_at + _PROGRESS_SECONDS:
            reported_at = trio.current_time()
            progress = f"{state.leaves:,} leaves verified, and {len(state.unrepaired):,} places are not repaired yet"
            logging.getLogger().warning("note: the scrub is still running: %s", progress)
        if is_held(config.data / OWNER_FILE):
            seen_at = trio.current_time()
    fact = f"the node closed its store {_ABSENT_SECONDS:.0f} s ago, before the scrub had ended"
    raise OperatingError("DISK-05", fact, "read the node's log: it has stopped, or it is repairing its store")


def find_unrepaired(config: NodeConfig) -> list[OperatingError]:
    """Return the damage that the node has found and could not repair, without reading its store."""
    return _list_unrepaired(ScrubRecord(config.data, config.scrub.interval_ms / 1000).state)


def _list_unrepaired(state: ScrubState) -> list[OperatingError]:
    return [OperatingError("DISK-03", fact) for fact in list(state.unrepaired.values())[:_SHOWN_MAX]]


def _describe(state: ScrubState) -> list[Finding]:
    findings: list[Finding] = [f"found: {fact}" for fact in state.found]
    findings += _list_unrepaired(state)
    if state.skipped is not None:
        findings.append(OperatingError("DISK-05", state.skipped))
    elif not state.unrepaired:
        outcome = "all damage is repaired" if state.found else "no damage"
        findings.append(f"{state.leaves:,} leaves verified, {outcome}")
    return findings


async def _scrub_here(config: NodeConfig, check_site: SiteCheck) -> list[Finding]:
    errors: list[OperatingError] = []
    leaves = 0
    try:
        await check_store_pages(config.data)  # first, because a damaged page could end this process
        leaves = _scrub_log(config.data, errors)
        await check_derived_tables(config.data, config.name)
        await check_site(config)
    except OperatingError as error:
        errors.append(error)
    if not errors:
        return [f"{leaves:,} leaves verified, no damage"]
    if any(error.code in _REPAIRABLE for error in errors):
        with suppress(OperatingError):  # without the request, the node's next regular scrub finds it
            request_scrub(config.data)
    return [OperatingError(error.code, error.fact, _START) if error.code in _REPAIRABLE else error for error in errors]


def _scrub_log(data: Path, errors: list[OperatingError]) -> int:
    """Add the errors of the first damaged places to ``errors``, and return the number of verified leaves."""
    leaves = 0
    with Store.open(data, readonly=True) as store:
        opening_checks.require_intact(store.environment)
        verify_journal(store.environment, SpoolJournal(locate_journal(default_guard_path(data)), store.genesis_hash))
        place: Place | None = Place()
        while place is not None and len(errors) < _SHOWN_MAX:
            progress = scrub_step(store.environment, place, 1.0)
            leaves += progress.leaves
            place = progress.last
            errors += [error for _, error in progress.damaged]
            if progress.unreachable is not None:
                errors.append(progress.unreachable)
    return leaves

"""Declare in the log, once, which voting rules this validator follows (specs/protocol/times.md, O5).

The log itself is searched for an existing declaration, because the store may have been lost, and because the
declaration may have been withdrawn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256

import structlog
import trio

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.timestamps import read_clock_declaration
from glasslog.predicates.network_members import state_rules
from glasslog_host.errors import RequestError
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import Author
from glasslog_store.damage import UnreadableLogError
from glasslog_store.search_index import SearchIndex
from glasslog_store.store import Store

_POLL_SECONDS = 1.0
_RETRY_SECONDS = 60.0
_PAGE = 100


async def declare_rules(name: str, vote_key: bytes, author: Author, store: Store, index: SearchIndex) -> None:
    """Submit the declaration of which voting rules this validator follows, unless the log already has one in force."""
    statement = encode_statement(state_rules(name, vote_key))
    await _wait_for_own_entries(name, store, index)
    about = (sha256(vote_key).digest(), sha256(statement).digest())
    while True:
        try:
            earlier_count, is_in_force = await trio.to_thread.run_sync(_find_declarations, name, about, store, index)
            break
        except UnreadableLogError:  # the declaration may be in that part of the log
            await trio.sleep(_RETRY_SECONDS)
    if is_in_force:
        return
    # The idempotency key is the same after a crash, and changes after each withdrawal.
    key = f"validator-rules-{sha256(statement).hexdigest()[:16]}-{earlier_count}"
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    reason = ""
    while True:
        try:
            receipt = await author.submit(batch_of([statement], as_is=True), key=key)
        except RequestError as error:
            if str(error) != reason:
                reason = str(error)
                log.warning("this validator's rules declaration is not in the log yet", reason=reason)
            await trio.sleep(_RETRY_SECONDS)
            continue
        if not receipt.repeated:
            log.info("submitted this validator's rules declaration", submission=key)
        return


async def _wait_for_own_entries(name: str, store: Store, index: SearchIndex) -> None:
    """Wait until all of this author's existing blocks are finalized and indexed."""
    await _until(lambda: not store.state_lost)  # until then the author's tip is unknown (A10)
    last = store.own_tip().seq
    await _until(lambda: _last_final_block(name, store) >= last)
    size = store.size if _last_final_block(name, store) else 0  # an author without blocks has declared nothing
    await _until(lambda: index.size >= size)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - other threads write without notifying
        await trio.sleep(_POLL_SECONDS)


def _last_final_block(name: str, store: Store) -> int:
    tip = store.tip(name)
    return 0 if tip is None else tip.seq


def _find_declarations(name: str, about: Iterable[bytes], store: Store, index: SearchIndex) -> tuple[int, bool]:
    """Return how many voting-rules declarations this validator has logged, and whether the latest is still in force.

    ``about`` has the subject digests of such declarations and their withdrawals.
    """
    followers, count = ClockRuleTracker({name}, 1), 0
    for place in sorted({place for digest in about for place in _search_all(index.by_subject, digest)}):
        declaration = None if store.is_archived(place) else read_clock_declaration(store.entry(place) or b"")
        if declaration is not None and declaration.author == name:
            followers.add(place, declaration)
            count += declaration.follows
    return count, name in followers.declared


def _search_all(search: Callable[..., list[int]], digest: bytes) -> Iterator[int]:
    start = 0
    while found := search(digest, start=start, limit=_PAGE):
        yield from found
        start = found[-1] + 1

"""A validator says in the log by which rules it votes, once, under its own name (specs/times.md, O5).

The log itself is asked whether it has said so: a store forgets with its disk, and an operator who goes back to older
software withdraws the statement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256

import structlog
import trio

from glasslog.dating import Followers, read_said
from glasslog.predicates.base import Subject
from glasslog.predicates.keys import state_rules
from glasslog.predicates.values import STATEMENT, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.statement import Statement, encode_statement
from glasslog_host.errors import RequestError
from glasslog_node.batches import batch_of
from glasslog_node.submit import Author
from glasslog_store.search_index import Index
from glasslog_store.store import Store

_LOOK_SECONDS = 1.0
_RETRY_SECONDS = 60.0
_PAGE = 100


async def declare_rules(name: str, vote_key: bytes, author: Author, store: Store, index: Index) -> None:
    """Enter the statement, unless one of this validator's stands in the log."""
    statement = encode_statement(state_rules(name, vote_key))
    await _wait_for_own_entries(name, store, index)
    about = (sha256(vote_key).digest(), sha256(statement).digest())
    said_before, stands = await trio.to_thread.run_sync(_look, name, about, store, index)
    if stands:
        return
    # The same key after a crash; another one after each withdrawal.
    key = f"validator-rules-{sha256(statement).hexdigest()[:16]}-{said_before}"
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    reason = ""
    while True:
        try:
            receipt = await author.submit(batch_of([statement], as_is=True), key=key)
        except RequestError as error:
            if str(error) != reason:
                reason = str(error)
                log.warning("the rules of this validator are not in the log yet", reason=reason)
            await trio.sleep(_RETRY_SECONDS)
            continue
        if not receipt.repeated:
            log.info("this validator says in the log by which rules it votes", submission=key)
        return


def withdrawal_of_rules(name: str, vote_key: bytes, day: str) -> Statement:
    """Return what takes the statement back, from this day on: for software that does not vote by these rules."""
    said = {STATEMENT: sha256(encode_statement(state_rules(name, vote_key))).digest()}
    withdrawal = Withdrawal(target=Resource(digest=said), reason="other", since=day)
    return withdrawal.statement(Subject(name, said))


async def _wait_for_own_entries(name: str, store: Store, index: Index) -> None:
    """Return once everything that this author has in blocks so far is final here and can be searched."""
    await _until(lambda: not store.state_lost)  # before, it does not know where its chain ends (A10)
    last = store.own_tip().seq
    await _until(lambda: _final(name, store) >= last)
    size = store.size if _final(name, store) else 0  # who never had a block has said nothing
    await _until(lambda: index.size >= size)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - of what other threads write, nothing is told
        await trio.sleep(_LOOK_SECONDS)


def _final(name: str, store: Store) -> int:
    tip = store.tip(name)
    return 0 if tip is None else tip.seq


def _look(name: str, about: Iterable[bytes], store: Store, index: Index) -> tuple[int, bool]:
    """Return how often this validator has said it, and whether the last time stands: it was not withdrawn.

    ``about`` are the digests by which such statements and their withdrawals are found.
    """
    followers, times = Followers({name}, 1), 0
    for place in sorted({place for digest in about for place in _places(index.by_subject, digest)}):
        said = None if store.is_archived(place) else read_said(store.entry(place) or b"")
        if said is not None and said.author == name:
            followers.add(place, said)
            times += said.follows
    return times, name in followers.standing


def _places(search: Callable[..., list[int]], digest: bytes) -> Iterator[int]:
    start = 0
    while found := search(digest, start=start, limit=_PAGE):
        yield from found
        start = found[-1] + 1

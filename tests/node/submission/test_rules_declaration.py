"""A validator says once by which rules it votes: over restarts and lost disks, and again once it was withdrawn."""

from __future__ import annotations

from hashlib import sha256
from pathlib import Path

import trio

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.voting_rules_declaration import declare_rules, state_rules
from glasslog_store.search_index import SearchIndex
from node.author_world import AUTHOR, Office, until
from support.waiting import PATIENCE

VOTE_KEY = b"\x05" * 32


def run(office: Office, index: SearchIndex, *more: bytes, dies: bool = False) -> None:
    """A start of the node: it declares if it has to, submits ``more``, and all becomes final, unless it dies before."""

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with trio.open_nursery() as nursery:
                if not dies:
                    nursery.start_soon(office.author.run)
                index.catch_up(office.store)
                await declare_rules(AUTHOR, VOTE_KEY, office.author, office.store, index)
                for statement in more:
                    await office.author.submit(batch_of([statement]), key=None)
                if not dies:
                    await until(lambda: not office.store.spool_depth().waiting)
                    office.finalize()
                nursery.cancel_scope.cancel()

    trio.run(main)


def times_said(office: Office) -> int:
    return sum(b"validator-rules" in leaf for leaf in office.statements())


def test_it_is_said_once_and_again_only_after_it_was_withdrawn(tmp_path: Path) -> None:
    office = Office.new(tmp_path / "store")
    index = SearchIndex(tmp_path / "index")
    run(office, index, dies=True)
    assert times_said(office) == 0
    for _ in range(3):
        office.close()
        office = Office.open(office.path, office.world)
        run(office, index)
    assert times_said(office) == 1
    declaration = {STATEMENT: sha256(encode_statement(state_rules(AUTHOR, VOTE_KEY))).digest()}
    withdrawal = Withdrawal(target=Resource(digest=declaration), reason="other", since="2026-01-01")
    run(office, index, encode_statement(withdrawal.statement(Subject(AUTHOR, declaration))))
    assert times_said(office) == 1
    run(office, index)
    run(office, index)
    assert times_said(office) == 2
    followers = ClockRuleTracker({AUTHOR}, 1)
    for place, leaf in enumerate(office.world.leaves):
        followers.take(place, leaf)
    assert AUTHOR in followers.declared
    index.close()
    office.close()

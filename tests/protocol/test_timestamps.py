"""The date of an entry: who says that it votes by the clock rule, from where to where a quorum does, and in words."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.clock_rule import CHANGES_MAX, ClockRuleTracker
from glasslog.ledger.entry import SealedEntry, StatementEntry, encode_leaf
from glasslog.ledger.timestamps import (
    ClockDeclaration,
    Date,
    day_of,
    format_timestamp,
    read_clock_declaration,
    read_clock_declarer,
)
from glasslog.predicates.base import Predicate, Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import ValidatorRules, state_rules
from glasslog.predicates.withdrawal import Withdrawal

VALIDATORS = ("a", "b", "c", "d")
QUORUM = 3


def entry(author: str, statement: Statement) -> bytes:
    return encode_leaf(StatementEntry(author, 0, encode_statement(statement)))


def rules(author: str, key: bytes = b"key") -> Statement:
    return state_rules(author, key)


def withdrawal(statement: Statement) -> Statement:
    target = {STATEMENT: statement_id(statement)}
    said = Withdrawal(target=Resource(digest=target), reason="other", since="2026-12-18")
    return said.statement(Subject("rules", target))


def about_model(said: Predicate) -> Statement:
    return said.statement(Subject("m", {"glasslogTensorsV1": bytes(32)}))


def test_an_entry_says_it_or_takes_it_back_or_is_about_something_else() -> None:
    said = rules("a")
    assert read_clock_declaration(entry("a", said)) == ClockDeclaration("a", statement_id(said), follows=True)
    assert read_clock_declaration(entry("a", withdrawal(said))) == ClockDeclaration(
        "a", statement_id(said), follows=False
    )
    assert read_clock_declarer(entry("a", said)) == "a"
    by_name = Withdrawal(target=Resource(name="rules"), reason="other", since="2026-12-18")
    others = (
        entry("a", about_model(Model(name="m", format="safetensors", tensors=1, parameters=4))),
        entry("a", about_model(by_name)),
        entry("a", {**said, "predicate": {"times": 0}}),
        entry("a", {**said, "predicate": {}}),
        encode_leaf(SealedEntry("a", 0, bytes(32))),
        entry("a", said)[1:],
        b"",
    )
    assert [read_clock_declaration(leaf) for leaf in others] == [None] * len(others)
    assert read_clock_declarer(entry("a", withdrawal(said))) is None


def test_a_quorum_bounds_the_heights_after_the_last_that_it_needs() -> None:
    followers = ClockRuleTracker(VALIDATORS, QUORUM)
    followers.take(10, entry("a", rules("a")))
    followers.take(20, entry("lab", rules("lab")))  # no validator
    followers.take(21, entry("a", rules("a")))  # said twice, by one
    followers.take(22, entry("b", rules("b")))
    assert not followers.is_bounded(1_000)
    followers.take(30, entry("d", rules("d")))
    assert followers.declared == {"a": 10, "b": 22, "d": 30}
    assert followers.bounded == [(31, None)]
    assert [followers.is_bounded(first) for first in (0, 30, 31, 1_000)] == [False, False, True, True]
    assert followers.date(30, 5) == Date(5, is_bounded=False)
    assert followers.date(31, 5) == Date(5, is_bounded=True)


def test_only_the_author_takes_it_back_and_from_there_on() -> None:
    followers = ClockRuleTracker(VALIDATORS, QUORUM)
    for index, name in enumerate("abc"):
        followers.take(index, entry(name, rules(name)))
    followers.take(10, entry("b", withdrawal(rules("a"))))  # another's
    followers.take(11, entry("a", withdrawal(rules("a", b"other key"))))  # another statement
    assert followers.is_bounded(1_000)
    followers.take(12, entry("a", withdrawal(rules("a"))))
    assert [followers.is_bounded(first) for first in (12, 13)] == [True, False]
    followers.take(20, entry("a", rules("a")))  # the same words, said again: the same id
    assert [followers.is_bounded(first) for first in (12, 13, 20, 21)] == [True, False, False, True]


@given(
    st.lists(
        st.tuples(st.sampled_from((*VALIDATORS, "lab")), st.booleans(), st.sampled_from((b"1", b"2"))), max_size=40
    ),
    st.integers(1, 4),
)
def test_any_height_is_judged_by_what_was_said_before_it(events: list[tuple[str, bool, bytes]], quorum: int) -> None:
    """Against the definition: all that was said is read again for every height."""
    followers = ClockRuleTracker(VALIDATORS, quorum)
    for index, (author, follows, statement) in enumerate(events):
        followers.add(index, ClockDeclaration(author, statement, follows))
    for first in range(len(events) + 1):
        last: dict[str, bytes] = {}
        for author, follows, statement in events[:first]:
            if follows:
                last[author] = statement
            elif last.get(author) == statement:
                del last[author]
        assert followers.is_bounded(first) == (len(last.keys() & set(VALIDATORS)) >= quorum)
        within = any(start <= first and (end is None or first <= end) for start, end in followers.bounded)
        assert within == followers.is_bounded(first)
    again = ClockRuleTracker(VALIDATORS, quorum)
    for index, said in followers.changes:
        again.add(index, said)
    assert (again.declared, again.bounded) == (followers.declared, followers.bounded)


def test_who_changes_its_word_without_end_follows_no_more() -> None:
    followers = ClockRuleTracker(["a"], 1)
    followers.add(0, ClockDeclaration("a", b"0", follows=True))
    for index in range(1, CHANGES_MAX + 10):
        followers.add(index, ClockDeclaration("a", b"1", follows=index % 2 == 1))
    assert len(followers.changes) == CHANGES_MAX
    assert not followers.is_bounded(3 * CHANGES_MAX)
    assert not followers.declared


def test_a_date_says_what_it_rests_on() -> None:
    time = 1_797_571_879_999
    assert str(Date(time, is_bounded=True)) == "2026-12-18T05:31:19Z, within 30 s"
    assert str(Date(time, is_bounded=False)) == "2026-12-18T05:31:19Z, claimed by the leader"
    assert Date(time, is_bounded=True).to_value() == {"date": "2026-12-18T05:31:19Z", "date_basis": "within 30 s"}


@given(st.integers(0, 253_402_300_799_999))  # to the end of the year 9999
def test_times_are_those_of_the_calendar(time: int) -> None:
    moment = datetime.fromtimestamp(time // 1000, UTC)
    assert format_timestamp(time) == moment.strftime("%Y-%m-%dT%H:%M:%SZ")
    assert day_of(time) == format_timestamp(time)[:10]


def test_rules_name_a_validator_by_its_vote_key() -> None:
    said = ValidatorRules.read(rules("a"))
    assert said.times == 1
    with pytest.raises(DecodeError, match="PRED-04"):
        ValidatorRules(times=0).statement(Subject("a", {"sha256": bytes(32)}))

"""Bundles with a date: that of the entry's own height, whatever the day on which the proof is made (O4, O5)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache, partial

import pytest

from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.bundle.encoding import Bundle, DateProof
from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.encoding import codec
from glasslog.errors import ProofError
from glasslog.ledger.entry import HeightEnd, decode_leaf
from glasslog.ledger.timestamps import Date
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.network_members import state_rules
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, World, make_dated_world, make_keys, make_world
from support.paths import SPECS


@cache
def dated() -> World:
    return make_dated_world()


def seals(world: World) -> list[int]:
    return [index for index, leaf in enumerate(world.leaves) if leaf[:2] == b"\x87\x02"]


def entries(world: World) -> list[int]:
    return [index for index, leaf in enumerate(world.leaves) if leaf[:1] == b"\x84"]


def told(world: World) -> list[int]:
    """Where validators say how they vote: 0 and 1, 2, 3, and 0 again."""
    return [index for index in entries(world) if b"institute-" in world.leaves[index][:20]]


def show(world: World, index: int) -> Verified:
    return verify_bundle(make_dated_bundle(world.reader(), index), world.policy)


def test_every_entry_has_the_date_of_its_own_height() -> None:
    world = dated()
    for index in entries(world):
        closing = next(ending for ending in seals(world) if ending > index)
        ending = decode_leaf(world.leaves[closing])
        assert isinstance(ending, HeightEnd)
        assert show(world, index).date == Date(ending.time, is_bounded=ending.height > 2)


def test_a_date_does_not_move_as_the_log_goes_on() -> None:
    """Without a lower bound what the cosignatures say stays too, from the first note on that is kept."""
    world = make_world(heights=1)
    index = len(world.genesis)
    at_once = show(world, index)
    said = set[tuple[Date | None, int]]()
    for day in range(1, 4):
        world.add_height(world.make_blocks(LAB, (2,)), time=world.state.time + day * 86_400_000)
        world.publish()
        assert world.note is not None
        world.kept.append((world.state.size, world.note))
        later = show(world, index)
        said.add((later.date, later.no_later_than))
    assert len(said) == 1
    assert said.pop()[0] == at_once.date == Date(1_800_000_000_100, is_bounded=False)


def test_a_bounded_date_is_under_the_newest_note() -> None:
    world = make_dated_world()
    assert world.note is not None
    world.kept.append((world.state.size, world.note))
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    assert show(world, entries(world)[-2]).size == world.state.size
    assert show(world, entries(world)[0]).size == world.kept[0][0]


def test_who_took_it_back_before_is_left_out() -> None:
    world = World(speak=True)
    world.add_height(world.say_rules((0, 1, 2)))
    name = world.membership.validators[1].name
    said = statement_id(state_rules(name, make_keys(name).vote.public))
    back = Withdrawal(target=Resource(digest={STATEMENT: said}), reason="other", since="2027-01-15")
    world.add_height([world.say(name, back.statement(Subject("rules", {STATEMENT: said})))])
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    before, after = (show(world, index).date for index in entries(world)[-2:])
    assert before is not None
    assert after is not None
    assert (before.is_bounded, after.is_bounded) == (True, False)


def test_words_say_what_the_date_rests_on() -> None:
    world = dated()
    early, late = (show(world, entries(world)[at]) for at in (0, -1))
    assert "no later than noon. Its date in the log is 2027-01-15T08:00:00Z, claimed by the leader." in early.sentence(
        "noon"
    )
    words = "Its date in the log is 2027-01-15T08:00:00Z, within 30 s: 3 of 4 validators had declared"
    assert words in late.sentence("noon")
    assert "noon" not in late.sentence("noon")


# --- what is put for what ------------------------------------------------------------------------------


def refuse(index: int, change: Callable[[DateProof], DateProof]) -> str:
    world = dated()
    bundle = Bundle.decode(make_dated_bundle(world.reader(), index))
    assert bundle.date is not None
    with pytest.raises(ProofError) as caught:
        verify_bundle(replace(bundle, date=change(bundle.date)).encode(), world.policy)
    assert caught.value.code == "BUNDLE-10"
    return caught.value.fact


def test_no_other_height_can_date_an_entry() -> None:
    at = seals(dated())
    index = at[2] + 1  # the first entry of height 4
    for before, ending, why in (
        (2, 4, "not consecutive"),
        (1, 3, "not consecutive"),
        (3, 4, "ends a height after"),
        (1, 2, "ends a height before"),
        (0, 1, "ends a height before"),
    ):
        put = partial(replace, before=dated().place(at[before]), ending=dated().place(at[ending]))
        assert why in refuse(index, put)
    assert "ends height 4, not height 3" in refuse(index, lambda date: replace(date, before=None))
    assert "ends no height" in refuse(index, lambda date: replace(date, ending=dated().place(at[3] - 1)))
    first = entries(dated())[0]
    assert "not consecutive" in refuse(first, lambda date: replace(date, before=dated().place(at[1])))


def test_only_validators_that_had_said_so_bound_a_date() -> None:
    world = dated()
    last = entries(world)[-1]
    lab, *said = (world.place(index) for index in (last, *told(world)))
    assert "is not a clock-rule declaration" in refuse(last, lambda date: replace(date, rules=(*date.rules[:2], lab)))
    assert "repeated or not in log order" in refuse(last, lambda date: replace(date, rules=date.rules[:1] * 3))
    assert "a second clock-rule declaration" in refuse(
        last, lambda date: replace(date, rules=(said[0], said[1], said[4]))
    )
    assert "but at most 3 are allowed" in refuse(last, lambda date: replace(date, rules=tuple(said[:4])))
    third = seals(world)[1] + 1  # of height 3, in which the fourth says so
    assert "not in a height before" in refuse(third, lambda date: replace(date, rules=(*said[:2], said[3])))


def test_fewer_than_a_quorum_bound_nothing() -> None:
    world = dated()
    bundle = Bundle.decode(make_dated_bundle(world.reader(), entries(world)[-1]))
    assert bundle.date is not None
    for count in range(3):
        date = replace(bundle.date, rules=bundle.date.rules[:count])
        shown = verify_bundle(replace(bundle, date=date).encode(), world.policy).date
        assert shown is not None
        assert not shown.is_bounded


def test_the_grammar_holds_bundles_of_both_versions() -> None:
    cddl = pytest.importorskip("cddl_verifier", reason="the CDDL tool `cddl-verifier` is not installed")
    grammar = cddl.Validator((SPECS / "protocol/proofs.cddl").read_text())
    world = dated()
    data = make_dated_bundle(world.reader(), entries(world)[-1])
    for one in (
        data,
        make_dated_bundle(world.reader(), entries(world)[0]),
        make_bundle(world.reader(), entries(world)[0]),
    ):
        assert grammar.validate(one, root_type="bundle").valid
    assert not grammar.validate(data[:-1], root_type="bundle").valid
    value = codec.decode(data, size_max=1 << 20)
    assert isinstance(value, list)
    assert not grammar.validate(codec.encode([*value[:6], [], *value[7:]]), root_type="bundle").valid

"""The light client's core: what it takes in, what it refuses and by which name, and that it never goes back."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache

import pytest

from glasslog.audit import find_equivocators
from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.bundle.encoding import Bundle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.crypto.signed_note import Note
from glasslog.ledger.entry import encode_leaf
from glasslog.ledger.membership import Membership
from glasslog.light.epoch_transitions import Epoch, EpochTransitionProof, warn_of_retired_keys
from glasslog.light.errors import UNKNOWABLE, Claim, ForkError, LightError, RollbackError, UnknowableError
from glasslog.light.transition_search import follow_policy
from glasslog.light.trusted_state import TrustedLog, decode_trusted, encode_trusted
from support.audit_ledger import (
    LAB,
    ORIGIN,
    World,
    flip,
    make_author,
    make_sealed_entry,
    make_validator,
    make_world,
)
from support.forked_ledger import make_branches
from support.light_logs import SecondEpoch, Served, another_network, attempt, serve, sign_by, text_of


@cache
def world() -> World:
    """Over 256 leaves, so that tiles stand on two levels; nobody changes it."""
    made = World()
    for _ in range(4):
        made.add_height(made.make_blocks(LAB, (70, 2)))
    made.publish()
    return made


@cache
def sizes() -> list[int]:
    return [at + 1 for at, leaf in enumerate(world().leaves) if leaf[:2] == b"\x87\x02"]


@cache
def second() -> SecondEpoch:
    return SecondEpoch()


def begun() -> TrustedLog:
    return TrustedLog.from_policy(world().policy)


def refused(work: Callable[[], object]) -> LightError:
    with pytest.raises(LightError) as caught:
        work()
    assert caught.value.next_step, caught.value
    return caught.value


# --- where trust begins -----------------------------------------------------------------------------


def test_policy_genesis_and_checkpoint_lead_to_the_same_log() -> None:
    log = serve(world())
    by_policy, by_genesis = begun().follow(log), TrustedLog.from_genesis(world().genesis).follow(log)
    by_pin = TrustedLog().pin(text_of(serve(world(), sizes()[1]).note or b"")).follow(log)
    for trusted in (by_policy, by_genesis, by_pin):
        assert trusted.head is not None
        assert (trusted.head.checkpoint.size, trusted.head.note) == (world().state.size, world().note)
        assert trusted.genesis_hash == world().membership.genesis_hash
        assert [epoch.number for epoch in trusted.epochs] == [1]
        assert decode_trusted(encode_trusted(trusted)) == trusted
    assert by_genesis == by_pin


def test_pinned_checkpoint_commits_to_the_members_and_no_others_are_learnt() -> None:
    pinned = TrustedLog().pin(text_of(world().note or b""))
    assert refused(lambda: pinned.follow(serve(another_network()))).code == "LIGHT-05"

    def hide(what: str, at: int, data: bytes) -> bytes | None:
        return None if what == "leaf" and at == 3 else data

    assert refused(lambda: pinned.follow(Served(list(world().leaves), world().note, hide))).code == "LIGHT-07"


def test_log_without_the_pinned_checkpoint_is_another_and_no_fork() -> None:
    """Nobody signed what is pinned here, so nobody is accused."""
    one, other = make_branches((0, 1, 2), (0, 1, 2), heights=(1, 2))
    pinned = TrustedLog.from_policy(one.policy).pin(text_of(one.note or b""))
    assert pinned.follow(serve(one)).head is not None
    assert refused(lambda: pinned.follow(serve(other))).code == "LIGHT-02"


def test_pinned_checkpoint_of_a_later_epoch_needs_a_policy() -> None:
    log = serve(second())
    pinned = TrustedLog().pin(text_of(second().note or b""))
    assert refused(lambda: pinned.follow(log)).code == "LIGHT-08"
    keys = TrustedLog.from_policy(second().policy)
    assert [epoch.number for epoch in keys.pin(text_of(second().note or b"")).follow(log).epochs] == [2]


def test_nothing_to_trust_is_refused() -> None:
    assert refused(lambda: TrustedLog().follow(serve(world()))).code == "LIGHT-01"


def test_genesis_of_another_network_is_refused_however_trust_began() -> None:
    """The same validators founded both, so their signatures hold for either."""
    other = TrustedLog.from_genesis(another_network().genesis)
    assert refused(lambda: other.follow(serve(world()))).code == "LIGHT-02"
    for pinned in (world().note or b"", text_of(serve(world(), sizes()[1]).note or b"")):
        assert refused(lambda pinned=pinned: other.pin(pinned).follow(serve(world()))).code == "LIGHT-02"  # type: ignore[misc]  # bound now
    foreign = SecondEpoch(authors=[make_author("lab-9.example")])
    caught = refused(lambda: founded().follow(serve(foreign), [foreign.hand_over.encode()]))
    assert caught.code == "LIGHT-02"


# --- newer checkpoints ------------------------------------------------------------------------------


def test_every_size_leads_to_every_later_one_and_none_back() -> None:
    logs = [serve(world(), size) for size in sizes()]
    for at, log in enumerate(logs):
        trusted = begun().follow(log)
        for later in logs[at:]:
            assert trusted.follow(later).head is not None
        for earlier in logs[:at]:
            caught = refused(lambda log=earlier, known=trusted: known.follow(log))  # type: ignore[misc]  # bound now
            assert isinstance(caught, RollbackError)
            assert (caught.seen, caught.served) == (log.note, earlier.note)


def test_fork_convicts_whoever_signed_both() -> None:
    for heights in ((2, 2), (1, 3), (3, 1)):
        one, other = make_branches((0, 1, 2), (1, 2, 3), heights=heights)
        smaller, larger = sorted((one, other), key=lambda branch: branch.state.size)
        trusted = TrustedLog.from_policy(one.policy).follow(serve(smaller))
        caught = refused(lambda known=trusted, log=larger: known.follow(serve(log)))  # type: ignore[misc]  # bound now
        assert isinstance(caught, ForkError)
        assert [each.name for each in find_equivocators(caught.fork, one.policy.bft())] == [
            "institute-1.example",
            "institute-2.example",
        ]


def test_proof_of_life_moves_the_time_alone() -> None:
    trusted = begun().follow(serve(world()))
    assert trusted.head is not None
    later = world().sign_note(trusted.head.checkpoint, (1, 2, 3))
    again = trusted.follow(Served(list(world().leaves), later))
    assert again.head is not None
    # Of four that signed a second apart, one may lie: when the third did or later, an honest one had.
    third = world().state.time // 1_000 + 3
    assert (trusted.head.time, again.head.time) == (third, third)
    assert again.follow(serve(world())).head == again.head


def test_too_few_cosigners_are_refused() -> None:
    checkpoint = Checkpoint(ORIGIN, world().state.size, world().state.root)
    log = Served(list(world().leaves), world().sign_note(checkpoint, (0, 1)))
    caught = refused(lambda: begun().follow(log))
    assert caught.code == "LIGHT-04"
    assert "POLICY-02" in caught.fact


@pytest.mark.parametrize("what", ["leaf", "tile"])
@pytest.mark.parametrize("how", [lambda data: None, lambda data: flip(data, 0), lambda data: data[:-1]])
def test_forged_or_missing_answers_are_no_proof(what: str, how: Callable[[bytes], bytes | None]) -> None:
    def forge(kind: str, _at: int, data: bytes) -> bytes | None:
        return how(data) if kind == what else data

    earlier = begun().follow(serve(world(), sizes()[1]))
    for trusted in (begun(), earlier):
        log = Served(list(world().leaves), world().note, forge)
        assert refused(lambda known=trusted, log=log: known.follow(log)).code == "LIGHT-07"  # type: ignore[misc]  # bound now


@pytest.mark.parametrize(
    ("note", "code"), [(None, "LIGHT-03"), (b"", "LIGHT-04"), (b"a\n\n", "LIGHT-04"), (b"\x00" * 2_000_000, "LIGHT-04")]
)
def test_what_is_no_checkpoint_is_refused(note: bytes | None, code: str) -> None:
    assert refused(lambda: begun().follow(Served([], note))).code == code


def test_log_that_begins_with_another_logs_genesis_is_refused() -> None:
    founded_elsewhere = encode_leaf(replace(world().founded, origin="ledger.example/elsewhere"))
    for first in (founded_elsewhere, world().leaves[1]):
        leaves = [first, *world().leaves[1:]]
        note = world().sign_note(Checkpoint(ORIGIN, len(leaves), root(hash_leaves(leaves))))
        caught = refused(lambda leaves=leaves, note=note: begun().follow(Served(leaves, note)))  # type: ignore[misc]  # bound now
        assert caught.fact == f"leaf 0 is not the genesis of the log {ORIGIN}"


def test_checkpoint_that_ends_at_no_height_is_refused() -> None:
    caught = refused(lambda: begun().follow(serve(world(), sizes()[1] - 1)))
    assert (caught.code, caught.fact) == ("LIGHT-07", "the checkpoint does not end at the end of a height")


# --- epochs -----------------------------------------------------------------------------------------


def founded() -> TrustedLog:
    return TrustedLog.from_genesis(second().genesis)


def test_later_epoch_is_refused_without_a_hand_over_and_followed_with_it() -> None:
    data = second().hand_over.encode()
    for trusted in (founded(), founded().follow(second().ends)):
        after = trusted.follow(serve(second()), [data])
        assert [epoch.number for epoch in after.epochs] == [1, 2]
        assert after.head is not None
        assert after.head.checkpoint.size == second().state.size
        assert after.follow(serve(second()), [data]) == after, "a hand-over twice changes nothing"
        assert decode_trusted(encode_trusted(after)) == after
        # The old validators signed their last: what they sign above the boundary counts no more.
        old = second().sign_by_founders()
        assert refused(lambda known=after, note=old: known.follow(Served(second().leaves, note))).code == "LIGHT-04"  # type: ignore[misc]  # bound now


def test_validators_that_stayed_do_not_carry_a_client_into_their_next_epoch() -> None:
    """Old keys signed a checkpoint whose seal is of epoch 2: the quorum is met, the epoch is not known."""
    old = second().sign_by_founders()
    assert refused(lambda: founded().follow(Served(second().leaves, old))).code == "LIGHT-08"


@pytest.mark.parametrize("part", ["closing", "opening", "seal", "path", "members"])
def test_hand_over_with_any_part_of_it_changed_is_refused(part: str) -> None:
    good = second().hand_over
    wrong: dict[str, EpochTransitionProof] = {
        "closing": replace(good, closing=good.opening),
        "opening": replace(good, opening=good.closing),
        "seal": replace(good, ending=second().leaves[-1]),
        "path": replace(good, path=good.path[:-1]),
        "members": replace(good, members=good.members[1:]),
    }
    caught = refused(lambda: founded().follow(serve(second()), [wrong[part].encode()]))
    assert caught.code == "LIGHT-09"


def test_hand_over_to_members_that_the_seal_does_not_name_is_refused() -> None:
    """Whoever makes up a next epoch can sign for it; only what the old one's quorum sealed counts."""
    good, stolen = second().hand_over, Membership(2, second().founders.genesis_hash, second().founders.members)
    opening = sign_by(stolen, Checkpoint.parse(Note.parse(good.closing).text))
    forged = replace(good, members=stolen.leaves(), opening=opening)
    caught = refused(lambda: founded().follow(serve(second()), [forged.encode()]))
    assert caught.fact.endswith("the members are not those that the height-end leaf commits to")


def test_hand_over_that_leaves_an_epoch_out_is_refused() -> None:
    """Also where the validators are the same ones."""
    world = World(governs=True)
    world.change()
    world.change()
    begun = TrustedLog.from_genesis(world.genesis)
    caught = refused(lambda: begun.follow(serve(world), [world.hand_overs[2].encode()]))
    assert caught.fact.endswith("it ends epoch 2, not the last known epoch, 1")


def test_epoch_that_ended_without_its_own_note_leads_nowhere() -> None:
    repaired = replace(second().hand_over, closing=b"")
    caught = refused(lambda: founded().follow(serve(second()), [repaired.encode()]))
    assert (caught.code, "glasslog log policy show" in caught.next_step) == ("LIGHT-14", True)


@dataclass
class Beside:
    """What lies beside a world's log."""

    world: World
    lacking: int = 0

    def hand_over(self, epoch: int) -> bytes | None:
        found = None if epoch == self.lacking else self.world.hand_overs.get(epoch)
        return None if found is None else found.encode()

    def approved(self, epoch: int) -> bytes | None:
        return self.world.approved.get(epoch)


@cache
def thrice() -> World:
    """Three epochs, each with other validators; the second was ended by a repair, as its change says."""
    world = World(governs=True)
    for number in (4, 5):
        world.forge_height([])
        by_copies = number == 5
        comer, gone = make_validator(number, governs=True), f"institute-{number - 4}.example"
        world.change([comer], [gone], alter=lambda change, by_copies=by_copies: replace(change, by_copies=by_copies))  # type: ignore[misc]  # bound now
    return world


def test_policy_is_followed_from_whichever_epoch_it_is_of() -> None:
    world = thrice()
    for first in (1, 2, 3):
        epochs, ended = follow_policy(world.policies[first], Beside(world), 3)
        assert (ended > 0) == (first < 3)
        assert [epoch.policy for epoch in epochs] == [world.policies[number] for number in range(first, 4)]
    assert follow_policy(world.policies[1], Beside(world), 1)[0][-1].policy == world.policies[2], "where epoch 1 ends"
    assert refused(lambda: follow_policy(World(validators=7).policy, Beside(world), 3)).code == "LIGHT-09"


def test_hand_over_that_is_missing_may_come_but_not_after_a_repair() -> None:
    world = thrice()
    assert follow_policy(world.policies[1], Beside(world, lacking=1), 3) == ([Epoch(0, world.policies[1])], 0)
    assert refused(lambda: follow_policy(world.policies[1], Beside(world, lacking=2), 3)).code == "LIGHT-14"
    assert follow_policy(world.policies[2], Beside(world, lacking=1), 3)[0][-1].policy == world.policies[3]


def test_newest_policy_is_the_newest_whatever_led_to_it() -> None:
    """Whoever got it from institutes, as after a repair, needs no hand-over to it."""
    world = thrice()
    newest = world.policies[3]
    for lacking in (1, 2):
        assert follow_policy(newest, Beside(world, lacking), 3, world.note)[0][-1].policy == newest
    assert refused(lambda: follow_policy(world.policies[1], Beside(world, 2), 3, world.note)).code == "LIGHT-14"


def test_who_was_away_for_a_year_is_warned_of_old_keys() -> None:
    now = 1_900_000_000
    assert [bool(warn_of_retired_keys(seen, now)) for seen in (0, now - 400 * 86_400, now - 86_400)] == [
        True,
        True,
        False,
    ]


def test_where_an_epoch_ends_a_policy_of_the_next_one_is_not_taken_for_an_older_one() -> None:
    at_end = Served(second().leaves[: second().boundary], second().hand_over.opening)
    after = TrustedLog.from_policy(second().policy).follow(at_end)
    assert [epoch.number for epoch in after.follow(serve(second())).epochs] == [2]


def test_epoch_that_has_ended_does_not_come_again() -> None:
    world = SecondEpoch()
    after = founded().follow(serve(world), [world.hand_over.encode()])
    world.forge_height([], change=lambda ending: replace(ending, epoch=1))
    world.publish()
    assert refused(lambda: after.follow(serve(world))).code == "LIGHT-07"


def test_hand_over_of_another_history_is_a_fork() -> None:
    other = World(governs=True)
    other.add_height(other.make_blocks(LAB, (2,)))
    other.publish()
    assert other.membership.genesis_hash == second().founders.genesis_hash
    trusted = founded().follow(serve(other))
    assert isinstance(refused(lambda: trusted.follow(serve(second()), [second().hand_over.encode()])), ForkError)


# --- bundles ----------------------------------------------------------------------------------------


def test_bundle_is_verified_and_the_first_one_is_remembered() -> None:
    at = len(world().genesis)
    trusted, said = begun().verify(make_bundle(world().reader(), at))
    assert (said.index, said.author) == (at, LAB)
    assert trusted.head is not None
    assert trusted.head.checkpoint.size == world().state.size
    assert trusted.verify(make_bundle(world().reader(), at)) == (trusted, said)


def test_bundle_of_a_fork_is_refused_offline_at_one_size_and_with_a_log_at_any() -> None:
    one, other = make_branches((0, 1, 2), (1, 2, 3))
    shorter, _ = make_branches((0, 1, 2), (1, 2, 3), heights=(1, 2))
    trusted = TrustedLog.from_policy(one.policy).follow(serve(one))
    same, older = (make_bundle(each.reader(), len(one.genesis)) for each in (other, shorter))
    assert isinstance(refused(lambda: trusted.verify(same)), ForkError)
    assert trusted.verify(older, serve(one))[0] == trusted, "the beginning of the same history"
    forked = TrustedLog.from_policy(one.policy).follow(serve(other))
    assert isinstance(refused(lambda: forked.verify(older, serve(other))), ForkError)
    assert refused(lambda: trusted.verify(older, serve(shorter))).code == "LIGHT-11"


def test_bundle_that_fails_says_why_and_what_next() -> None:
    bundle = make_bundle(world().reader(), len(world().genesis))
    assert refused(lambda: begun().verify(b"no bundle")).code == "LIGHT-10"
    at = bundle.index(b"subject") + 60
    caught = refused(lambda: begun().verify(flip(bundle, at)))
    assert caught.code == "LIGHT-10"
    assert "BUNDLE-" in caught.fact
    other = make_world(counts=(3,))
    strange = TrustedLog.from_genesis(another_network().genesis)
    assert refused(lambda: strange.verify(make_bundle(other.reader(), len(other.genesis)))).code == "LIGHT-02"


def test_date_of_an_earlier_epoch_rests_on_those_who_voted_then() -> None:
    """A policy does not name them, so the bundle does; by the word of fewer who are left it shows nothing."""
    world = World(validators=7, speak=True, governs=True)
    world.add_height(world.say_rules(range(7)))
    world.add_height(world.make_blocks(LAB, (2,)))
    index = world.state.size - 3
    world.change(drop=[f"institute-{number}.example" for number in (4, 5, 6)], renew=[LAB])
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    trusted = TrustedLog.from_policy(world.policy).follow(serve(world))
    data = make_dated_bundle(world.reader(), index)
    _, said = trusted.verify(data)
    assert said.date is not None
    assert said.voting is not None
    assert (said.date.is_bounded, said.voting.quorum, said.quorum) == (True, 5, 3)
    bundle = Bundle.decode(data)
    assert bundle.date is not None
    few = replace(bundle, members=(), date=replace(bundle.date, rules=bundle.date.rules[:3]))
    assert refused(lambda: trusted.verify(few.encode())).code == "LIGHT-10"


# --- claims -----------------------------------------------------------------------------------------


def test_only_what_the_entry_says_can_be_required() -> None:
    made = World()
    number = made.state.tip(LAB, made.membership.genesis_hash).next_entry
    made.add_height([made.make_block([make_sealed_entry(made, number, b"\x05" * 32)])])
    made.publish()
    _, sealed = begun().verify(make_bundle(made.reader(), len(made.genesis)))
    _, public = begun().verify(make_bundle(world().reader(), len(world().genesis)))
    TrustedLog.require(Claim.CONTENT, public)
    codes: list[str] = []
    for claim in Claim:
        with pytest.raises(UnknowableError) as caught:
            TrustedLog.require(claim, sealed if claim is Claim.CONTENT else public)
        codes.append(caught.value.code)
        assert caught.value.next_step
    assert codes == [f"LIGHT-{number}" for number in range(20, 26)]
    assert set(UNKNOWABLE) == set(Claim)


# --- the state --------------------------------------------------------------------------------------


def test_state_whose_epochs_do_not_follow_one_another_is_refused() -> None:
    after = founded().follow(serve(second()), [second().hand_over.encode()])
    for epochs in (after.epochs[::-1], after.epochs[1:], after.epochs[:1] * 2):
        data = encode_trusted(replace(after, epochs=epochs))
        assert refused(lambda data=data: decode_trusted(data)).code == "LIGHT-01"  # type: ignore[misc]  # bound now


def test_any_changed_byte_of_a_state_is_refused() -> None:
    data = encode_trusted(begun().follow(serve(world(), sizes()[0])))
    step = max(1, len(data) // 400)
    for at in range(0, len(data), step):
        changed = attempt(lambda at=at: decode_trusted(flip(data, at)))  # type: ignore[misc]  # bound now
        if isinstance(changed, LightError):
            assert changed.code == "LIGHT-01"
        else:
            # Numbers that nothing signs may differ; whose keys and which checkpoint may not.
            good = decode_trusted(data)
            assert changed.head == good.head
            assert [epoch.policy for epoch in changed.epochs] == [epoch.policy for epoch in good.epochs]

"""Bundles: what one shows, that no byte of it is without effect, and that no part can be put for another."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.bundle import verifier
from glasslog.bundle.builder import export_tlog_proof, make_bundle, make_dated_bundle
from glasslog.bundle.encoding import BUNDLE_DOMAIN, DATED_DOMAIN, Bundle, DateProof, PlacedLeaf
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint, check_line
from glasslog.crypto.identity import Ed25519Key
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.encoding import codec
from glasslog.errors import ProofError, ProtocolError
from glasslog.ledger.block_body import build_block
from glasslog.ledger.entry import LeafKind
from glasslog.ledger.ledger import Tip
from glasslog.sealing.commitments import (
    FieldOpening,
    Opening,
    StatementOpening,
    compute_commitment,
    field_root,
    statement_root,
)
from glasslog.trust import policy as policy_module
from glasslog.trust.policy import Policy
from glasslog.trust.tlog_proof import TlogProof
from support.audit_ledger import (
    LAB,
    NETWORK,
    ORIGIN,
    START,
    World,
    flip,
    make_dated_world,
    make_keys,
    make_sealed_entry,
    make_statement,
    make_validator,
    make_world,
    seed,
)
from support.log_forging import leaves_of

FIRST = 7  # leaves of the genesis and the members: the first entry's index
ENTRY = FIRST + 1


@cache
def small_world() -> World:
    return make_world(heights=2)


@cache
def small_bundle() -> bytes:
    return make_bundle(small_world().reader(), ENTRY)


@cache
def dated_world() -> World:
    return make_dated_world()


@cache
def dated_bundle() -> bytes:
    """Of the first entry of height 4: with the statements of three validators, of those four that had made one."""
    world = dated_world()
    return make_dated_bundle(world.reader(), 1 + [leaf[:2] for leaf in world.leaves].index(b"\x87\x02", FIRST + 20))


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Verify equal checkpoints and lines once: the checks are pure functions, and a flip changes one line at most."""
    monkeypatch.setattr(verifier, "_check_checkpoint", cache(verifier._check_checkpoint))
    monkeypatch.setattr(policy_module, "check_line", cache(check_line))
    monkeypatch.setattr(Policy, "bft", cache(Policy.bft))


def fails(data: bytes, policy: Policy) -> ProtocolError:
    with pytest.raises(ProtocolError) as caught:
        verify_bundle(data, policy)
    assert caught.value.fact
    return caught.value


def test_bundle_shows_who_stated_what_and_by_when() -> None:
    world = small_world()
    verified = verify_bundle(small_bundle(), world.policy)
    assert (verified.origin, verified.network) == (ORIGIN, NETWORK)
    assert (verified.author, verified.number, verified.block, verified.index) == (LAB, 1, 1, ENTRY)
    assert (verified.size, verified.root) == (world.state.size, world.state.root)
    assert verified.statement is not None
    assert verified.kind is LeafKind.STATEMENT
    assert [each.jurisdiction for each in verified.finalized_by] == ["DE", "FR", "JP", "BR"]
    assert verified.author_time == START + 5
    sentence = verified.sentence("noon")
    assert f"At size {verified.size}, finalized by institute-0.example (DE)" in sentence
    assert f"author {LAB} had attested" in sentence
    assert "no later than noon" in sentence
    assert sentence.endswith("This does not show that the attestation is true.")


@pytest.mark.parametrize("index", range(FIRST, 22))
def test_every_entry_has_a_bundle_and_no_other_leaf_has(index: int) -> None:
    world = small_world()
    if world.leaves[index][0] == 0x84:
        verified = verify_bundle(make_bundle(world.reader(), index), world.policy)
        assert verified.leaf == world.leaves[index]
    else:
        with pytest.raises(ProofError, match="BUNDLE-09"):
            make_bundle(world.reader(), index)


def test_time_bound_survives_validators_that_backdate() -> None:
    """Of four, one may lie: the earliest time alone proves nothing, the second does."""
    verified = verify_bundle(small_bundle(), small_world().policy)
    times = sorted(each.time for each in verified.finalized_by)
    assert verified.no_later_than == times[1] > times[0]


# --- no byte without effect -------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.usefixtures("quick")
def test_flipping_any_byte_of_a_bundle_fails() -> None:
    data, policy = small_bundle(), small_world().policy
    for at in range(len(data)):
        fails(flip(data, at, 1 << at % 8), policy)


@pytest.mark.extended
@pytest.mark.usefixtures("quick")
def test_flipping_any_bit_outside_the_checkpoint_fails() -> None:
    data, policy = small_bundle(), small_world().policy
    note = small_world().note
    assert note is not None
    for at in range(len(data) - len(note)):
        for bit in range(8):
            fails(flip(data, at, 1 << bit), policy)


@pytest.mark.extended
@pytest.mark.usefixtures("quick")
def test_flipping_any_byte_of_what_proves_the_date_fails() -> None:
    data, world = dated_bundle(), dated_world()
    assert world.note is not None
    date = verify_bundle(data, world.policy).date
    assert date is not None
    assert date.is_bounded
    for at in range(len(data) - len(world.note)):
        fails(flip(data, at, 1 << at % 8), world.policy)


def test_cutting_a_bundle_short_or_extending_it_fails() -> None:
    data, policy = small_bundle(), small_world().policy
    for end in range(0, len(data), 5):
        assert fails(data[:end], policy).code == "BUNDLE-01"
    for more in (b"\0", b"\n", data):
        assert fails(data + more, policy).code == "BUNDLE-01"


@pytest.mark.extended
@pytest.mark.usefixtures("quick")
def test_flipping_any_byte_of_the_policy_fails() -> None:
    text = small_world().policy.format()
    verify_bundle(small_bundle(), read_policy(text))
    for at in range(len(text)):
        for mask in (1 << at % 8, 0x29) if text[at] == 0x20 else (1 << at % 8,):  # 0x29 makes a tab of a space
            with pytest.raises(ProtocolError):
                verify_bundle(small_bundle(), read_policy(flip(text, at, mask)))


def test_policy_may_carry_comments_and_blank_lines() -> None:
    text = b"# from institute-0\n\n" + small_world().policy.format()
    verify_bundle(small_bundle(), read_policy(text))


# --- the checkpoint ---------------------------------------------------------------------------------


Change = Callable[[list[NoteLine]], list[NoteLine]]


def with_note(note: bytes) -> bytes:
    return replace(Bundle.decode(small_bundle()), checkpoint=note).encode()


def test_checkpoint_of_fewer_than_a_quorum_fails() -> None:
    world = small_world()
    checkpoint = Checkpoint(ORIGIN, world.state.size, world.state.root)
    assert verify_bundle(with_note(world.sign_note(checkpoint, (0, 2, 3))), world.policy).quorum == 3
    assert fails(with_note(world.sign_note(checkpoint, (0, 2))), world.policy).code == "POLICY-02"


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda lines: [*lines, lines[-1]], "NOTE-06"),
        (lambda lines: [lines[3], *lines[:3], *lines[4:]], "NOTE-06"),
        (lambda lines: [*lines, replace(lines[0], key_id=b"\0\0\0\1")], "NOTE-04"),
        (lambda lines: [*lines[:1], replace(lines[1], signature=lines[4].signature), *lines[2:]], "NOTE-05"),
        (lambda lines: [line for line in lines if line.name != ORIGIN], "POLICY-09"),
    ],
)
def test_checkpoint_with_a_line_that_does_not_count_fails(
    change: Callable[[list[NoteLine]], list[NoteLine]], code: str
) -> None:
    world = small_world()
    assert world.note is not None
    note = Note.parse(world.note)
    changed = Note(note.text, tuple(change(list(note.lines))))
    assert fails(with_note(changed.format()), world.policy).code == code


def test_checkpoint_of_another_size_fails() -> None:
    world = make_world(heights=2)
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    assert world.note is not None
    assert fails(with_note(world.note), world.policy).code == "BUNDLE-02"


def test_checkpoint_of_another_log_fails() -> None:
    world = small_world()
    other = world.sign_note(Checkpoint("ledger.example/other", world.state.size, world.state.root))
    assert fails(with_note(other), world.policy).code == "NOTE-04"


# --- what a corrupt quorum logged ---------------------------------------------------------------------


def test_block_signed_by_another_key_fails_though_a_quorum_finalized_it() -> None:
    """A quorum that is corrupt can log what an author never signed; a bundle still shows that."""
    world = make_world(heights=1)
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    entry = world.make_blocks(LAB, (1,))[0].entries[2:]
    forged = build_block(
        [entry],
        genesis_hash=world.membership.genesis_hash,
        author=LAB,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=START,
        sign=Ed25519Key(seed("thief")).sign,
    )
    index = len(world.leaves)
    world.forge_height([leaves_of(forged)], [forged.ref])
    world.publish()
    assert fails(make_bundle(world.reader(), index), world.policy).code == "BUNDLE-04"
    TlogProof.parse(export_tlog_proof(make_bundle(world.reader(), index))).verify(merkle.hash_leaf(entry), world.policy)


def test_entry_of_another_number_fails() -> None:
    world = make_world(heights=1)
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    index = len(world.leaves)
    wrong = world.make_block([world.leaves[FIRST]])
    world.forge_height([leaves_of(wrong)], [wrong.ref])
    world.publish()
    error = fails(make_bundle(world.reader(), index), world.policy)
    assert error.code == "BUNDLE-05"
    assert f"number {tip.next_entry}" in error.fact


def test_unpublished_entry_has_no_bundle() -> None:
    world = make_world(heights=1)
    index = len(world.leaves)
    world.add_height(world.make_blocks(LAB, (1,)))
    with pytest.raises(ProofError, match="BUNDLE-09"):
        make_bundle(world.reader(), index)
    with pytest.raises(ProofError, match="BUNDLE-09"):
        make_bundle(make_world(heights=1, published=False).reader(), FIRST)


def test_members_without_a_date_are_of_newer_software() -> None:
    value = codec.decode(small_bundle(), size_max=1 << 20)
    assert isinstance(value, list)
    value[2] = [b"member"]
    assert fails(codec.encode(value), small_world().policy).code == "BUNDLE-07"


# --- later epochs ---------------------------------------------------------------------------------------


@cache
def changed() -> tuple[World, tuple[int, ...]]:
    """A log whose lab got new keys twice, and an entry of it in each epoch. All dates have a lower bound."""
    world, places = World(speak=True, governs=True), list[int]()
    world.add_height(world.say_rules((0, 1, 2)))
    for number in (4, 5, 6):
        world.add_height(world.make_blocks(LAB, (2,)))
        places.append(world.state.size - 3)
        if number < 6:
            world.change([make_validator(number, speaks=True, governs=True)], renew=[LAB])
            world.add_height(world.say_rules((number,)))
    world.publish()
    return world, tuple(places)


@pytest.mark.parametrize("make", [make_bundle, make_dated_bundle])
def test_entry_is_proved_by_its_authors_key_of_that_epoch(make: Callable[..., bytes]) -> None:
    world, places = changed()
    admitted: set[int] = set()
    for epoch, index in enumerate(places, 1):
        data = make(world.reader(), index)
        verified = verify_bundle(data, world.policy)
        assert (verified.author, verified.index, verified.validators) == (LAB, index, 6)
        assert verified.date is None or (verified.date.is_bounded, verified.voting is None) == (True, epoch == 3)
        admitted.add(Bundle.decode(data).member_index)
    assert len(admitted) == 3, "each epoch has a membership leaf of its own"


def test_membership_of_another_epoch_admits_nobody() -> None:
    """Not even where the author's key is the same: a block names its epoch."""
    world = World(speak=True, governs=True)
    world.add_height(world.make_blocks(LAB, (2,)))
    index = world.state.size - 3
    world.change()
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    first, second = (Bundle.decode(make_dated_bundle(world.reader(), at)) for at in (index, world.state.size - 3))

    def admit(one: Bundle, by: Bundle) -> bytes:
        return replace(one, member_index=by.member_index, member=by.member, member_path=by.member_path).encode()

    assert "only after leaf" in fails(admit(first, second), world.policy).fact
    assert fails(admit(second, first), world.policy).code == "BUNDLE-04"


def test_block_by_rules_that_are_yet_to_come_is_no_forgery() -> None:
    """A version of the rules has an algorithm of its own, so the header shows that it is newer."""
    world, places = changed()
    bundle = Bundle.decode(make_bundle(world.reader(), places[1]))
    newer = bundle.header.replace(b"\xa2\x01\x32\x10", b"\xa2\x01\x33\x10")
    assert newer != bundle.header
    assert fails(replace(bundle, header=newer).encode(), world.policy).code == "BUNDLE-07"


def test_members_on_whom_a_date_rests_are_those_of_its_height() -> None:
    world, places = changed()
    bundle = Bundle.decode(make_dated_bundle(world.reader(), places[0]))
    other = Bundle.decode(make_dated_bundle(world.reader(), places[1]))
    assert bundle.date is not None
    for wrong in (
        replace(bundle, members=bundle.members[1:]),
        replace(bundle, members=other.members),
        replace(bundle, date=replace(bundle.date, rules=bundle.date.rules[1:])),
    ):
        assert fails(wrong.encode(), world.policy).code == "BUNDLE-10"


# --- sealed and signed entries ------------------------------------------------------------------------


SALT = seed("salt")


def world_with(entry_of: Callable[[World, Tip], bytes]) -> tuple[World, int]:
    world = World()
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    block = world.make_block([entry_of(world, tip)])
    world.add_height([block])
    world.publish()
    return world, FIRST


def sealed_world(content_root: bytes) -> tuple[World, int]:
    def entry(world: World, tip: Tip) -> bytes:
        commitment = compute_commitment(world.membership.genesis_hash, LAB, tip.next_entry, SALT, content_root)
        return make_sealed_entry(world, tip.next_entry, commitment)

    return world_with(entry)


def make_fields() -> list[bytes]:
    return [codec.encode([seed("field", name), name, value]) for name, value in (("a", 1), ("b", "two"), ("c", b"3"))]


def open_field(place: int) -> tuple[bytes, FieldOpening]:
    fields = make_fields()
    hashes = merkle.hash_leaves(fields)
    path = merkle.inclusion_proof(place, 3, lambda start, end: merkle.root(hashes[start * 32 : end * 32]))
    root = merkle.root(hashes)
    return field_root(3, root), FieldOpening(SALT, 3, root, place, fields[place], b"".join(path))


def test_sealed_entry_without_opening_shows_only_that_something_was_sealed() -> None:
    world, index = sealed_world(statement_root(make_statement(1)))
    verified = verify_bundle(make_bundle(world.reader(), index), world.policy)
    assert verified.kind is LeafKind.SEALED
    assert verified.statement is None
    assert f"the sealed entry at log index {index}" in verified.sentence("noon")


@pytest.mark.usefixtures("quick")
def test_opened_statement_is_what_was_sealed() -> None:
    statement = make_statement(1)
    world, index = sealed_world(statement_root(statement))
    data = make_bundle(world.reader(), index, StatementOpening(SALT, statement))
    verified = verify_bundle(data, world.policy)
    assert verified.statement is not None
    wrong: list[Opening] = [
        StatementOpening(seed("other"), statement),
        StatementOpening(SALT, make_statement(2)),
        open_field(0)[1],
    ]
    for opening in wrong:
        assert fails(make_bundle(world.reader(), index, opening), world.policy).code == "BUNDLE-08"


@pytest.mark.parametrize("place", range(3))
@pytest.mark.usefixtures("quick")
def test_opened_field_is_one_of_those_sealed(place: int) -> None:
    content, opening = open_field(place)
    world, index = sealed_world(content)
    data = make_bundle(world.reader(), index, opening)
    assert verify_bundle(data, world.policy).field == (("a", 1), ("b", "two"), ("c", b"3"))[place]
    assert world.note is not None
    for at in range(len(data) - len(world.note)):
        fails(flip(data, at, 1 << at % 8), world.policy)
    for changed in (replace(opening, count=4), replace(opening, count=2), replace(opening, place=(place + 1) % 3)):
        assert fails(make_bundle(world.reader(), index, changed), world.policy).code == "BUNDLE-08"


def test_opening_beside_an_open_statement_fails() -> None:
    data = replace(Bundle.decode(small_bundle()), opening=StatementOpening(SALT, make_statement(1))).encode()
    assert fails(data, small_world().policy).code == "BUNDLE-08"


def test_third_partys_statement_is_shown_as_its_own() -> None:
    protected = codec.encode({1: -8})
    signed = codec.encode(codec.Tagged(18, [protected, {}, b"claims", make_keys(LAB).vote.sign(b"claims")]))
    world, index = world_with(lambda _world, _tip: signed)
    verified = verify_bundle(make_bundle(world.reader(), index), world.policy)
    assert verified.kind is LeafKind.SIGNED
    assert "a third party's signed statement" in verified.sentence("noon")


# --- forms -----------------------------------------------------------------------------------------------


def test_tlog_proof_holds_and_says_what_it_lacks() -> None:
    proof = TlogProof.parse(export_tlog_proof(small_bundle()))
    evaluation = proof.verify(merkle.hash_leaf(small_world().leaves[ENTRY]), small_world().policy, strict=True)
    assert evaluation.satisfied
    assert proof.extra is not None
    assert b"without its author signature" in proof.extra


def test_what_is_made_of_a_bundle_is_made_of_either_version() -> None:
    proof = TlogProof.parse(export_tlog_proof(dated_bundle()))
    bundle = Bundle.decode(dated_bundle())
    assert proof.verify(merkle.hash_leaf(bundle.entry), dated_world().policy, strict=True).satisfied


hashes = st.integers(0, 3).map(lambda count: sha256(bytes(count)).digest() * count)
leaf = st.binary(max_size=40)
openings = st.none() | st.builds(StatementOpening, st.just(SALT), leaf)
fields = st.builds(FieldOpening, st.just(SALT), st.integers(0, 9), st.just(SALT), st.integers(0, 9), leaf, hashes)


placed = st.builds(PlacedLeaf, st.integers(0, 1 << 63), leaf, hashes)
dates = st.builds(DateProof, placed, st.none() | placed, st.lists(placed, max_size=3).map(tuple))


@given(
    st.builds(
        Bundle,
        leaf,
        hashes,
        st.integers(0, 1 << 63),
        leaf,
        hashes,
        st.integers(0, 1 << 63),
        st.integers(0, 4095),
        leaf,
        hashes,
        hashes,
        leaf,
        hashes,
        openings | fields,
        leaf,
        st.none() | dates,
    )
)
def test_decoding_undoes_encoding(one: Bundle) -> None:
    assert Bundle.decode(one.encode()) == one


@given(
    st.binary(max_size=200)
    | st.builds(
        lambda domain, items: codec.encode([domain, *items]),
        st.sampled_from((BUNDLE_DOMAIN, DATED_DOMAIN)),
        st.lists(st.binary(max_size=9)),
    )
)
def test_other_bytes_are_refused(data: bytes) -> None:
    assert fails(data, small_world().policy).code == "BUNDLE-01"

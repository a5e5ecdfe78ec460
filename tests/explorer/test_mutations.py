"""Both verifiers judge changed inputs alike: also those that a corrupt author and quorum have signed again."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import combinations
from random import Random
from typing import Any

import pytest

from explorer.python_verifier import Case, compare
from explorer.test_vectors import READERS, as_text, list_cases
from explorer.varied_log import BY_FIELDS, SECRET, WHOLE, VariedLog
from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.bundle.encoding import Bundle, DateProof, PlacedLeaf
from glasslog.crypto import cose, merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog.ledger.block import decode_header_leaf, encode_header_leaf
from glasslog.ledger.date_list import find_clock_declarations
from glasslog.rule_versions import FIRST, NEWEST
from glasslog.scitt.receipt import CONSISTENCY, INCLUSION, sign_root, with_proof
from glasslog.scitt.receipt_keys import EdDsaSigner, Es256Signer, format_keyring
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog.sealing.commitments import Opening
from glasslog.sealing.field_commitments import FieldContent, list_fields
from glasslog.sealing.openings import encode_openings
from support.audit_ledger import make_keys
from support.golden_log import vary
from system.fuzz.mutators import mutate_bytes, mutate_cbor
from system.fuzz.registry import TARGETS
from system.fuzz.target import Mutator


@cache
def log() -> VariedLog:
    return VariedLog()


def policy() -> str:
    return log().policy.format().decode()


def sign(leaves: Sequence[bytes]) -> bytes:
    """A quorum's note over any leaves. It has only one log signature."""
    checkpoint = Checkpoint(log().founded.origin, len(leaves), merkle.root(merkle.hash_leaves(leaves)))
    note = Note.parse(log().sign_note(checkpoint, (0, 1, 3)))
    first, *others = note.lines
    return Note(note.text, (first, *[line for line in others if line.name != checkpoint.origin])).format()


def near(data: bytes, rng: Random) -> bytes:
    """Another value of nearly the same form, or any change at all."""
    with suppress(ProtocolError, ValueError):
        if rng.random() < 0.5:
            return codec.encode(rng.choice(list(vary(codec.decode(data, size_max=len(data), tags=(18,))))))
    return mutate_cbor(data, rng)


# --- what the fuzzers begin with ------------------------------------------------------------------

MORE: dict[str, Callable[[bytes], list[Case]]] = {
    "wellformed": lambda data: [("loose", data)],
    "transparent": lambda data: [("transparent-form", data)],
    "receipt": lambda data: [("receipt-form", data)],
    "keyring": lambda data: [("receipt-keys", as_text(data))],
    "openings": lambda data: [("openings", data)],
}


def mutate_seeds(name: str, rng: Random, rounds: int) -> Iterator[Case]:
    target = TARGETS[name]
    seeds = target.seeds()
    mutators: list[Mutator] = [*target.mutators * 3, partial(mutate_bytes, tokens=target.tokens)]
    is_slow = max(map(len, seeds)) > 5_000  # it has signatures
    for count in range(rounds // 10 if is_slow else rounds):
        data = rng.choice(seeds)
        for _ in range(rng.choice((1, 1, 2)) if count else 0):
            data = rng.choice(mutators)(data, rng)
        yield from MORE[name](data) if name in MORE else list_cases(name, data)


# --- bundles that a corrupt quorum signs ----------------------------------------------------------


@cache
def bundle_of(index: int) -> Bundle:
    return Bundle.decode(make_dated_bundle(log().reader(), index))


def forge(rng: Random) -> bytes:
    """Change a leaf that a bundle holds, or choose another in its place; then sign all that covers it anew."""
    bundle, leaves = bundle_of(rng.choice(log().entries)), list(log().leaves)
    assert bundle.date is not None
    header, payload, _ = decode_header_leaf(bundle.header)
    start = bundle.index - bundle.position
    before = [] if bundle.date.before is None else [bundle.date.before.index]
    places = [0, bundle.member_index, bundle.index, start + header.count, bundle.date.ending.index, *before]
    rules, members = [rule.index for rule in bundle.date.rules], list(bundle.members)
    alike = [[at for at, leaf in enumerate(leaves) if leaf[:2] == leaves[place][:2]] for place in places]
    match rng.randrange(7):
        case 0 | 1:
            at = rng.choice([*places, *rules[:1], bundle.index])
            leaves[at] = near(leaves[at], rng)
            root = merkle.root(merkle.hash_leaves(leaves[start : start + header.count]))
            payload = replace(header, entries_root=root).encode()
        case 2:
            payload = near(payload, rng)
        case 3:
            which = rng.randrange(1, len(places))
            places[which] = rng.choice(alike[which])
        case 4:
            spoken = [at for at, _ in find_clock_declarations(leaves, 0)]
            rules = rng.choice((sorted, list))(rng.sample([*spoken, *rules], rng.choice((0, 2, 3, 3, 3, 4))))
        case 5:
            members = members or [leaf for leaf in leaves if leaf[:3] == bytes((0x83, 5, header.epoch or 1))]
            at = rng.randrange(len(members))
            members[at : at + 1] = rng.choice(([], [members[at]], [near(members[at], rng)], [members[at]] * 2))
            ending: Any = codec.decode(leaves[places[4]], size_max=999)
            leaves[places[4]] = codec.encode([*ending[:5], merkle.root(merkle.hash_leaves(members)), ending[6]])
        case _:
            places = places[: rng.choice((5, 6))]
            members = members[: rng.choice((0, 99))]
    if payload != header.encode():
        version = rng.choice((FIRST, NEWEST)) if rng.random() < 0.1 else FIRST if header.epoch is None else NEWEST
        ever = [make_keys(header.author, renewal).author for renewal in range(3)]
        keys = next(keys for keys in ever if keys.public in bundle.member)
        leaves[places[3]] = encode_header_leaf(
            cose.sign1(payload, keys.sign(cose.to_be_signed(payload, version)), version)
        )
    return assemble(replace(bundle, members=tuple(members)), leaves, places, rules, range(start, start + header.count))


def assemble(bundle: Bundle, leaves: list[bytes], places: list[int], rules: list[int], block: range) -> bytes:
    hashes = merkle.hash_leaves(leaves)

    def place(index: int) -> PlacedLeaf:
        return PlacedLeaf(index, leaves[index], b"".join(merkle.prove_leaf(index, hashes)))

    genesis, member, entry, header, ending, *before = map(place, places)
    in_block = b"".join(merkle.prove_leaf(bundle.position, hashes[block.start * 32 : block.stop * 32]))
    date = DateProof(ending, before[0] if before else None, tuple(map(place, rules)))
    return Bundle(
        genesis.leaf,
        genesis.path,
        member.index,
        member.leaf,
        member.path,
        entry.index,
        bundle.position,
        entry.leaf,
        in_block,
        entry.path,
        header.leaf,
        header.path,
        None,
        sign(leaves),
        date,
        bundle.members,
    ).encode()


# --- openings, votes, hand-overs and receipts -----------------------------------------------------


def mutate_openings(rng: Random, rounds: int) -> Iterator[Case]:
    note = sign(log().leaves)
    sealed = [replace(Bundle.decode(make_bundle(log().reader(), log().sealed + at)), checkpoint=note) for at in (0, 1)]
    by_fields, whole = [bundle.encode() for bundle in sealed]
    everything = BY_FIELDS.openings()
    given: list[tuple[bytes, Sequence[Opening]]] = [
        (by_fields, everything),
        (by_fields, everything[:2]),
        (whole, [WHOLE.opening]),
        (whole, everything[:1]),
    ]
    yield from (("bundle", bundle, policy(), encode_openings(openings)) for bundle, openings in given)
    opened = [open_bundle(by_fields, everything[0]), open_bundle(whole, WHOLE.opening)]
    for _ in range(rounds // 10):
        bundle, openings = rng.choice(given)
        yield "bundle", bundle, policy(), mutate_cbor(encode_openings(openings), rng)
        yield "bundle", mutate_cbor(rng.choice(opened), rng), policy(), None
    names = [
        "/predicate/a/7",
        "/predicate/a/9",
        "/predicate/b",
        "/x~1y",
        "/x~2",
        "x",
        "",
        "/",
        "padding:0",
        "/subject/1",
    ]
    values: list[codec.Value] = [None, 1.0, [], {}, [1], {1: 2}, b"\x01", "ab"]
    for _ in range(rounds // 5):  # an author seals fields that are no statement's
        fields = list_fields(SECRET)
        fields.pop(rng.choice([*fields, *names * 4]), None)
        fields[rng.choice(names)] = rng.choice(values)
        yield "openings", encode_openings(FieldContent(bytes(32), fields).openings())


def mutate_receipts(rng: Random, rounds: int) -> Iterator[Case]:
    index, hashes = log().sealed + 2, merkle.hash_leaves(log().leaves)
    leaf, head = log().leaves[index], Checkpoint(log().founded.origin, log().state.size, log().state.root)
    names = [*[member.name for member in log().membership.validators], "lab-1.example"]
    signers = {name: (Es256Signer, EdDsaSigner)[at % 2](bytes((at,)) * 32) for at, name in enumerate(names)}
    keys = format_keyring({name: [signer.public] for name, signer in signers.items()}).decode()
    signed = [sign_root(head, name, signer) for name, signer in signers.items()]
    receipts = [
        with_proof(one, INCLUSION, (head.size, index), merkle.prove_leaf(index, hashes)).encode() for one in signed
    ]
    spelt = signers[names[1]].public.to_cose()
    for label, other in ((1, 1), (1, True), (-1, 6.0), (3, -8.0)):  # Python's == takes each for the integer
        yield "receipt-keys", f"a {b64encode(codec.encode({**spelt, label: other})).decode()}"
    yield from (("receipt", receipts[0], of, keys) for of in (leaf, log().leaves[0]))
    for chosen in (receipts[:3], [*receipts[:2], receipts[0], receipts[-1]]):
        yield "transparent", TransparentStatement(leaf, tuple(chosen)).encode(), policy(), keys
    for _ in range(rounds // 5):
        older = Checkpoint(head.origin, size := rng.randint(1, head.size), merkle.root(hashes[: size * 32]))
        proof = merkle.consistency_proof(size, head.size, lambda start, end: merkle.root(hashes[start * 32 : end * 32]))
        consistency = with_proof(rng.choice(signed), CONSISTENCY, (size, head.size), proof).encode()
        for data, of in ((consistency, older.text), (rng.choice(receipts), leaf)):
            yield "receipt", rng.choice((data, mutate_cbor(data, rng), near(data, rng))), of, keys
        some = [near(one, rng) if rng.random() < 0.1 else one for one in rng.choices(receipts, k=5)]
        yield "transparent", TransparentStatement(leaf, tuple(some)).encode(), policy(), keys


def mutate_others(rng: Random, rounds: int) -> Iterator[Case]:
    spoken = [leaf for _, leaf in find_clock_declarations(log().leaves, 0)][2:4]
    yield from (("vote", near(rng.choice(spoken), rng)) for _ in range(rounds))
    last = bundle_of(log().entries[-1])
    assert last.date is not None
    for rules in combinations([log().place(at) for at, _ in find_clock_declarations(log().leaves, 0)][:5], 3):
        chosen = replace(last, date=replace(last.date, rules=rules), checkpoint=sign(log().leaves))
        yield "bundle", chosen.encode(), policy(), None
    yield from (("bundle", forge(rng), policy(), None) for _ in range(rounds * 2))
    for count in range(2 + rounds // 10):
        data = log().hand_overs[1 + count % 2].encode()
        yield "hand-over", near(data, rng) if count > 1 else data, log().policies[1 + count % 2].format().decode()


@pytest.mark.parametrize("rounds", [20, pytest.param(1_500, marks=pytest.mark.soak)])
def test_changed_inputs_are_judged_alike(rounds: int) -> None:
    """Each maker draws by itself: ML-DSA signs at random, and what is drawn to change a signature depends on it."""
    makers: list[Callable[[Random, int], Iterator[Case]]] = [
        *[partial(mutate_seeds, name) for name in (*READERS, *MORE)],
        mutate_openings,
        mutate_receipts,
        mutate_others,
    ]
    agreed = compare([case for seed, make in enumerate(makers) for case in make(Random(seed), rounds)])
    assert all(agreed.passed[name] for name in ("hand-over", "finalized", "tlog-proof", "header", "leaf"))
    assert all(
        agreed.passed[name] and agreed.refused[name] for name in ("bundle", "openings", "receipt", "transparent")
    )

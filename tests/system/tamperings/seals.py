"""What a lab seals, opens, discloses and puts in escrow (specs/protocol/secrecy.md)."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache

from glasslog.bundle.builder import make_bundle
from glasslog.bundle.disclosure import DISCLOSURE_PURPOSE, Disclosure
from glasslog.encoding import codec
from glasslog.encoding.statement import Statement, from_json
from glasslog.sealing.commitments import FieldOpening, Opening, seal_item
from glasslog.sealing.disclosure_encryption import ReaderKey, make_envelope
from glasslog.sealing.escrow import Share, check_secret, check_shares, commit_secret, digest_share
from glasslog.sealing.field_commitments import FieldContent, seal_statement
from support.audit_ledger import LAB, World, flip, make_sealed_entry, make_world, seed
from system.tamperings.row import Original, Tampering, refusal

SECRETS = (b"\x21" * 32, b"\x22" * 32)
READER = ReaderKey("auditor.example", b"\x31" * 32, b"\x32" * 64)


def statement() -> Statement:
    value = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "m", "digest": {"sha256": "01" * 32}}],
        "predicateType": "urn:x:y",
        "predicate": {"loss": "0.25", "data": {"tokens": 10**12, "notes": ["a", "b"]}},
    }
    return from_json(json.dumps(value))


@cache
def sealed() -> tuple[World, int, tuple[FieldContent, ...]]:
    """A ledger that ends with two sealed entries, the first one's leaf, and what was sealed in each."""
    world = make_world(heights=1)
    contents = [seal_statement(statement(), secret) for secret in SECRETS]
    genesis_hash = world.membership.genesis_hash
    number = world.state.tip(LAB, genesis_hash).next_entry
    entries = [
        make_sealed_entry(world, n, seal_item(content.item, genesis_hash, LAB, n))
        for n, content in enumerate(contents, number)
    ]
    index = len(world.leaves)
    world.add_height([world.make_block(entries)])
    world.publish()
    return world, index, tuple(content for content in contents if isinstance(content, FieldContent))


def open_fields(entry: int = 0) -> tuple[Opening, ...]:
    return tuple(sealed()[2][entry].openings(["/predicate/loss", "/predicate/data/tokens"]))


def disclose() -> Disclosure:
    """Two fields of the first sealed entry, for a reader."""
    world, index, _ = sealed()
    return Disclosure(make_bundle(world.reader(), index), open_fields())


def edit_opening(edit: Callable[[FieldOpening], FieldOpening]) -> Callable[[Disclosure], Disclosure]:
    """Change the opening of the first field."""

    def alter(disclosure: Disclosure) -> Disclosure:
        first, *others = disclosure.openings
        assert isinstance(first, FieldOpening)
        return replace(disclosure, openings=(edit(first), *others))

    return alter


def other_loss(opening: FieldOpening) -> FieldOpening:
    told = codec.decode(opening.field, size_max=1_000)
    assert isinstance(told, list)
    return replace(opening, field=codec.encode([*told[:2], "0.05"]))


Row = Tampering[Disclosure]
OPENINGS = (
    Row("the value of a disclosed field is changed", "SEAL-04", "leaf 0", edit_opening(other_loss)),
    Row(
        "the salt of the entry is changed in one opening",
        "SEAL-04",
        "the openings are not of one entry",
        edit_opening(lambda one: replace(one, salt=seed("other"))),
    ),
    Row(
        "a field of another sealed entry is shown in its place",
        "BUNDLE-08",
        "the opening",
        lambda one: replace(one, openings=open_fields(1)),
    ),
    Row(
        "one field is shown twice",
        "SEAL-04",
        "/predicate/loss",
        lambda one: replace(one, openings=(one.openings[0], one.openings[0])),
    ),
    Row(
        "the bundle is that of another sealed entry",
        "BUNDLE-08",
        "the opening",
        lambda one: replace(one, bundle=make_bundle(sealed()[0].reader(), sealed()[1] + 1)),
    ),
)


def check_disclosure(disclosure: Disclosure) -> object:
    return Disclosure.decode(disclosure.encode()).verify(sealed()[0].policy)


# --- envelopes ------------------------------------------------------------------------------------------


@cache
def envelope() -> bytes:
    from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PublicKey
    from nacl.public import PublicKey, SealedBox

    return make_envelope(
        READER.public,
        DISCLOSURE_PURPOSE,
        disclose().encode(),
        encapsulate=MLKEM768PublicKey.from_public_bytes(READER.public.mlkem).encapsulate(),
        seal=SealedBox(PublicKey(READER.public.x25519)).encrypt,
        nonce=b"\x01" * 24,
    )


@dataclass(frozen=True)
class Letter:
    """An envelope, and who opens it."""

    data: bytes
    reader: ReaderKey

    def open(self) -> object:
        return Disclosure.decode(self.reader.open(self.data, DISCLOSURE_PURPOSE))


LetterRow = Tampering[Letter]
ENVELOPES = (
    LetterRow(
        "a byte of the ciphertext is changed",
        "SEAL-07",
        "the envelope was changed",
        lambda one: replace(one, data=flip(one.data, 2_000)),
    ),
    LetterRow(
        "the name of its reader is changed",
        "SEAL-07",
        "auditer.example",
        lambda one: replace(one, data=one.data.replace(b"auditor.example", b"auditer.example")),
    ),
    LetterRow(
        "another key under the same name tries to decrypt it",
        "SEAL-07",
        "not for this key",
        lambda one: replace(one, reader=ReaderKey(READER.name, b"\x41" * 32, b"\x42" * 64)),
    ),
)

# --- escrow ---------------------------------------------------------------------------------------------


def split(label: str = "vault") -> list[Share]:
    """Two of three shares of a key."""
    raw = [bytes([n]) * 32 for n in (1, 2, 3)]
    digests = tuple(digest_share(label, n, share) for n, share in enumerate(raw, 1))
    made = [Share(label, 2, n, share, commit_secret(label, SECRETS[0]), digests) for n, share in enumerate(raw, 1)]
    return made[:2]


def check_escrow(shares: Sequence[Share]) -> object:
    return check_secret(check_shares([Share.decode(share.encode()) for share in shares]), SECRETS[0])


SharesRow = Tampering[list[Share]]
ESCROWS = (
    SharesRow(
        "a custodian's share is changed",
        "SEAL-10",
        "share 2",
        lambda shares: [shares[0], replace(shares[1], share=bytes(32))],
    ),
    SharesRow(
        "a share of another escrow is supplied", "SEAL-11", "share 2", lambda shares: [shares[0], split("other")[1]]
    ),
    SharesRow(
        "one custodian supplies its share twice",
        "SEAL-11",
        "a share was given twice",
        lambda shares: [shares[0], shares[0]],
    ),
)

SEALS = (
    Original(
        "Disclosures",
        "Two fields of a sealed entry, disclosed to one reader, with the entry's proof bundle.",
        disclose,
        lambda one: refusal(lambda: check_disclosure(one)),
        OPENINGS,
    ),
    Original(
        "Envelopes",
        "An envelope encrypts a disclosure for one reader.",
        lambda: Letter(envelope(), READER),
        lambda one: refusal(one.open),
        ENVELOPES,
    ),
    Original(
        "Escrow",
        "Two of three shares, which together recover a lab's key.",
        split,
        lambda shares: refusal(lambda: check_escrow(shares)),
        ESCROWS,
    ),
)

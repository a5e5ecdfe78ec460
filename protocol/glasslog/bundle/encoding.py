"""Encode and decode the bundle file, one deterministic-CBOR array (specs/protocol/log.md, L11 and L13)."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from glasslog.crypto.signed_note import NOTE_BYTES_MAX
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.limits import HEADER_LEAF_BYTES_MAX, LEAF_BYTES_MAX, MEMBERS_MAX, VALIDATORS_MAX
from glasslog.sealing.commitments import Opening, opening_value, read_opening

BUNDLE_DOMAIN = "glasslog/bundle/v1"
DATED_DOMAIN = "glasslog/bundle/v2"
PUBLISHER_DOMAIN = "glasslog/publisher-bundle/v1"
PUBLISHER_HEAD = b"\x84" + codec.encode(PUBLISHER_DOMAIN)  # a CBOR array of four items, the first being the domain
BUNDLE_HEADS = (b"\x88", b"\x89")  # the two versions' first bytes, unlike those of JSON or a signed checkpoint
BUNDLE_BYTES_MAX = NOTE_BYTES_MAX + (8 + VALIDATORS_MAX) * LEAF_BYTES_MAX
# Apart from its fixed fields, a bundle has only leaves and hashes. Many small items would only serve to waste memory.
_FIXED_ITEMS_MAX, _BYTES_PER_ITEM = 64, 16


@dataclass(frozen=True, slots=True)
class PlacedLeaf:
    """A leaf with its log index and its inclusion proof."""

    index: int
    leaf: bytes
    path: bytes


@dataclass(frozen=True, slots=True)
class DateProof:
    """The proof of an entry's date (O4, O5).

    ``ending`` is the height-end leaf of the entry's height, and ``before`` that of the previous height, if any.
    ``rules`` are the validators' clock-rule declarations, in log order.
    """

    ending: PlacedLeaf
    before: PlacedLeaf | None
    rules: tuple[PlacedLeaf, ...]


@dataclass(frozen=True, slots=True)
class Bundle:
    """A decoded bundle. Each path is concatenated hashes, the leaf's sibling first.

    ``index`` is the entry's index in the log, and ``position`` its index in its block. Version 2 has a ``date``.
    ``members`` are the membership leaves of the date's epoch, included only if the checkpoint is of a later epoch,
    or if the epoch has the waiver (L17).
    """

    genesis: bytes
    genesis_path: bytes
    member_index: int
    member: bytes
    member_path: bytes
    index: int
    position: int
    entry: bytes
    block_path: bytes
    entry_path: bytes
    header: bytes
    header_path: bytes
    opening: Opening | None
    checkpoint: bytes
    date: DateProof | None = None
    members: tuple[bytes, ...] = ()

    def encode(self) -> bytes:
        """Return the bundle's canonical bytes."""
        return codec.encode(
            [
                BUNDLE_DOMAIN if self.date is None else DATED_DOMAIN,
                [self.genesis, self.genesis_path],
                list(self.members),
                [self.member_index, self.member, self.member_path],
                [self.index, self.position, self.entry, self.block_path, self.entry_path],
                [self.header, self.header_path],
                *([] if self.date is None else [_date_value(self.date)]),
                None if self.opening is None else opening_value(self.opening),
                self.checkpoint,
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> Bundle:
        """Decode a bundle, without verifying it.

        Raises:
            DecodeError: BUNDLE-01 if it is not a canonically encoded bundle; BUNDLE-07 if it needs newer software;
                BUNDLE-12 for a publisher bundle, which ``decode_bundle`` reads.
        """
        if data.startswith(PUBLISHER_HEAD):
            raise DecodeError("BUNDLE-12", "it is a publisher's bundle, and only a member's can be used here")
        items_max = _FIXED_ITEMS_MAX + len(data) // _BYTES_PER_ITEM
        try:
            return _read_bundle(ArrayReader.parse(data, "bundle", size_max=BUNDLE_BYTES_MAX, items_max=items_max))
        except DecodeError as error:
            if error.code.startswith("BUNDLE"):
                raise
            raise DecodeError("BUNDLE-01", f"not a bundle, or a damaged one: {error}") from error


@dataclass(frozen=True, slots=True)
class PublisherBundle:
    """The proof of a publisher's attestation: three bundles under one checkpoint (specs/protocol/publishers.md, PB12).

    The envelope's bundle may have a date, and the opening of the publisher's commitment.
    """

    envelope: Bundle
    key_set: Bundle
    admission: Bundle

    @property
    def parts(self) -> tuple[Bundle, Bundle, Bundle]:
        """The three bundles, in the order of the encoding."""
        return self.envelope, self.key_set, self.admission

    def encode(self) -> bytes:
        """Return the canonical bytes."""
        return codec.encode([PUBLISHER_DOMAIN, *(part.encode() for part in self.parts)])

    @classmethod
    def decode(cls, data: bytes) -> PublisherBundle:
        """Decode a publisher bundle, without verifying it.

        Raises:
            DecodeError: BUNDLE-01 or BUNDLE-07, as for a member's bundle.
        """
        try:
            reader = ArrayReader.parse(data, "publisher bundle", size_max=BUNDLE_BYTES_MAX, domain=PUBLISHER_DOMAIN)
            parts = [reader.bytes(name, most=BUNDLE_BYTES_MAX) for name in ("envelope", "key set", "admission")]
            reader.end()
        except DecodeError as error:
            raise DecodeError("BUNDLE-01", f"not a publisher bundle, or a damaged one: {error}") from error
        if any(part.startswith(PUBLISHER_HEAD) for part in parts):
            raise DecodeError("BUNDLE-01", "a publisher bundle cannot contain another one")
        return cls(*map(Bundle.decode, parts))


def decode_bundle(data: bytes) -> Bundle | PublisherBundle:
    """Decode a member's or a publisher's bundle, without verifying it. Raises as ``PublisherBundle.decode``."""
    return PublisherBundle.decode(data) if data.startswith(PUBLISHER_HEAD) else Bundle.decode(data)


def entry_bundle(data: bytes) -> Bundle:
    """Decode a member's bundle, or the envelope's part of a publisher's. Raises as ``PublisherBundle.decode``."""
    decoded = decode_bundle(data)
    return decoded if isinstance(decoded, Bundle) else decoded.envelope


def with_opening(data: bytes, opening: Opening | None) -> bytes:
    """Return a member's or a publisher's bundle with another opening, unchecked. Raises as ``decode_bundle``."""
    decoded = decode_bundle(data)
    if isinstance(decoded, Bundle):
        return replace(decoded, opening=opening).encode()
    return replace(decoded, envelope=replace(decoded.envelope, opening=opening)).encode()


def is_bundle(data: bytes) -> bool:
    """Return whether a file begins like a member's or a publisher's bundle. Its first 32 bytes are enough."""
    return data.startswith((*BUNDLE_HEADS, PUBLISHER_HEAD))


def is_dated(data: bytes) -> bool:
    """Return whether a file begins like a bundle of version 2, or is a publisher bundle with a date."""
    if data.startswith(PUBLISHER_HEAD):
        return entry_bundle(data).date is not None
    return data.startswith(BUNDLE_HEADS[1] + codec.encode(DATED_DOMAIN))


def _read_bundle(r: ArrayReader) -> Bundle:
    domain = r.text("domain", most=64)
    if re.fullmatch(r"glasslog/bundle/v([3-9]|[1-9][0-9]+)", domain):
        raise DecodeError("BUNDLE-07", f"the bundle's format is {domain}, which this software does not know")
    if domain not in (BUNDLE_DOMAIN, DATED_DOMAIN):
        raise DecodeError("BUNDLE-01", f"not a bundle: it begins with neither {BUNDLE_DOMAIN} nor {DATED_DOMAIN}")
    genesis, members = r.array("genesis"), r.array("members", most=MEMBERS_MAX)
    if members.left and domain == BUNDLE_DOMAIN:
        raise DecodeError("BUNDLE-07", "the bundle has members and no date: this software cannot follow that")
    leaves = tuple([members.bytes("leaf", most=LEAF_BYTES_MAX) for _ in range(members.left)])
    member, entry, header = r.array("member"), r.array("entry"), r.array("header")
    bundle = Bundle(
        genesis=genesis.bytes("leaf", most=LEAF_BYTES_MAX),
        genesis_path=genesis.path(),
        member_index=member.uint("index"),
        member=member.bytes("leaf", most=LEAF_BYTES_MAX),
        member_path=member.path(),
        index=entry.uint("index"),
        position=entry.uint("position"),
        entry=entry.bytes("leaf", most=LEAF_BYTES_MAX),
        block_path=entry.path(),
        entry_path=entry.path(),
        header=header.bytes("leaf", most=HEADER_LEAF_BYTES_MAX),
        header_path=header.path(),
        date=_read_date(r.array("date")) if domain == DATED_DOMAIN else None,
        opening=None if r.skip_null() else read_opening(r.array("opening")),
        checkpoint=r.bytes("checkpoint", most=NOTE_BYTES_MAX),
        members=leaves,
    )
    for reader in (r, genesis, member, entry, header):
        reader.end()
    return bundle


def _date_value(date: DateProof) -> Value:
    before = None if date.before is None else placed_value(date.before)
    return [placed_value(date.ending), before, [placed_value(rule) for rule in date.rules]]


def placed_value(placed: PlacedLeaf) -> Value:
    """Return a leaf with its index and path as a CBOR value."""
    return [placed.index, placed.leaf, placed.path]


def _read_date(r: ArrayReader) -> DateProof:
    ending = read_placed(r.array("ending"))
    before = None if r.skip_null() else read_placed(r.array("ending before"))
    rules = r.array("rules", most=VALIDATORS_MAX)
    r.end()
    return DateProof(ending, before, tuple([read_placed(rules.array("rule")) for _ in range(rules.left)]))


def read_placed(r: ArrayReader) -> PlacedLeaf:
    """Read the whole array of a leaf with its index and path; raises DecodeError WIRE-01."""
    placed = PlacedLeaf(r.uint("index"), r.bytes("leaf", most=LEAF_BYTES_MAX), r.path())
    r.end()
    return placed

"""``glasslog.proof``: the bundles of a release and its whole lineage, in one file (verification.md, VF3).

Nothing in the file is trusted. The bundles are verified against the reader's trust policy, and each attachment counts
only if a verified attestation has its digest. One further attachment, the *supplement*, has the epoch transition proofs
and the witnesses' cosignatures.

Version 2 differs only in that its bundles are packed. It is written only for long lineages, because a conforming
verifier need not read it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from hashlib import sha256

from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, Bundle, decode_bundle
from glasslog.crypto.signed_note import NOTE_BYTES_MAX
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError, MissingError

PROOF_NAME = "glasslog.proof"
DOMAIN = "glasslog/model-proof/v1"
PACKED_DOMAIN = "glasslog/model-proof/v2"
PROOF_HEAD = b"\x86" + codec.encode(DOMAIN)  # a CBOR array of six items, the first of which is the domain
PROOF_HEADS = PROOF_HEAD, b"\x86" + codec.encode(PACKED_DOMAIN)
PROOF_BYTES_MAX = 1 << 30
UNPACKED_BUNDLES_MAX = 100  # with more bundles, version 2 is written
BUNDLES_MAX = 100_000
ATTACHMENTS_MAX = 64
TRANSITIONS_MAX = 64
SUPPLEMENT_DOMAIN = "glasslog/proof-supplement/v1"

_SUPPLEMENT_HEAD = b"\x83" + codec.encode(SUPPLEMENT_DOMAIN)
_FAMILY = "glasslog/model-proof/"
_ITEMS_MAX = BUNDLES_MAX + ATTACHMENTS_MAX + 1_024  # the rest is for the fields, also those of a newer version
_BUNDLE_BYTES_MIN = 256  # less than the keys, hashes and signature in a bundle's genesis, membership and header


@dataclass(frozen=True, slots=True)
class ModelProof:
    """The content of a proof file.

    Attributes:
        release: The id of the release attestation.
        bundles: One for each attestation of the lineage, and for each key set and admission that its envelopes
            need (PB12), all against the same checkpoint.
        tensors: The model's tensor list (K11); empty if it has none.
        attachments: The file manifest and the recipes, which attestations cite by SHA-256.
        transitions: The latest epoch transition proofs that lead to the checkpoint's epoch, oldest first (Y18).
        cosignatures: The signature lines of the witnesses that cosigned the checkpoint (N9).
    """

    release: bytes
    bundles: tuple[Bundle, ...]
    tensors: bytes = b""
    attachments: tuple[bytes, ...] = ()
    transitions: tuple[bytes, ...] = ()
    cosignatures: bytes = b""

    def attachment(self, digest: bytes | None) -> bytes | None:
        """Return the attachment with this SHA-256, if the proof has it."""
        return next((data for data in self.attachments if sha256(data).digest() == digest), None)

    def encode(self) -> bytes:
        """Return the file's bytes. The checkpoint, which is most of a bundle, is stored once."""
        (checkpoint,) = {bundle.checkpoint for bundle in self.bundles}
        bundles: codec.Value
        if len(self.bundles) > UNPACKED_BUNDLES_MAX:
            from glasslog.bundle.packed_bundles import pack_bundles

            domain, bundles = PACKED_DOMAIN, pack_bundles(self.bundles)
        else:
            domain = DOMAIN
            bundles = [replace(bundle, checkpoint=b"").encode() for bundle in self.bundles]
        attachments: list[codec.Value] = [*self.attachments]
        if self.transitions or self.cosignatures:
            attachments.append(codec.encode([SUPPLEMENT_DOMAIN, list(self.transitions), self.cosignatures]))
        return codec.encode([domain, self.release, checkpoint, bundles, self.tensors, attachments])

    @classmethod
    def decode(cls, data: bytes) -> ModelProof:
        """Parse a proof file, without verifying it.

        Raises:
            DecodeError: The bytes are not a model proof, or a damaged one.
            MissingError: The proof has a newer version than this software reads.
        """
        try:
            reader = ArrayReader.parse(data, "model proof", size_max=PROOF_BYTES_MAX, items_max=_ITEMS_MAX)
            domain = reader.text("domain", most=64)
            if domain in (DOMAIN, PACKED_DOMAIN):
                return _read(reader, is_packed=domain == PACKED_DOMAIN)
        except DecodeError as error:
            if error.code == "BUNDLE-07":
                raise MissingError("VERIFY-10", error.fact) from error
            raise DecodeError("VERIFY-09", f"it is damaged or not a model proof: {error}") from error
        if domain.startswith(_FAMILY):
            fact = f"the proof's format is {domain!r}, but this glasslog reads only versions 1 and 2"
            raise MissingError("VERIFY-10", fact)
        raise DecodeError("VERIFY-09", f"it is not a model proof: its format is {domain!r}")


def merge_bundles(bundles: Iterable[bytes | Bundle]) -> tuple[Bundle, ...]:
    """Return the parts of members' and publishers' bundles, once each and in log order, for a proof file."""
    by_index: dict[int, Bundle] = {}
    for given in bundles:
        decoded = decode_bundle(given) if isinstance(given, bytes) else given
        by_index.update({part.index: part for part in ((decoded,) if isinstance(decoded, Bundle) else decoded.parts)})
    return tuple(by_index[index] for index in sorted(by_index))


def _read(reader: ArrayReader, *, is_packed: bool) -> ModelProof:
    release = reader.bytes("release", exactly=32)
    checkpoint = reader.bytes("checkpoint", most=NOTE_BYTES_MAX)
    if is_packed:
        from glasslog.bundle.packed_bundles import unpack_bundles

        unpacked = _collect_bundles(unpack_bundles(reader.bytes("bundles"), checkpoint))
        bundles = tuple(sorted(unpacked, key=lambda bundle: bundle.index))
    else:
        bundles = _collect_bundles(_read_bundles(reader.array("bundles", most=BUNDLES_MAX), checkpoint))
    tensors = reader.bytes("tensors", most=PROOF_BYTES_MAX)
    listed = reader.array("attachments", most=ATTACHMENTS_MAX)
    attachments = tuple(listed.bytes("attachment", most=PROOF_BYTES_MAX) for _ in range(listed.left))
    reader.end()
    if attachments and attachments[-1].startswith(_SUPPLEMENT_HEAD):
        return ModelProof(release, bundles, tensors, attachments[:-1], *_read_supplement(attachments[-1]))
    return ModelProof(release, bundles, tensors, attachments)


def _read_supplement(data: bytes) -> tuple[tuple[bytes, ...], bytes]:
    reader = ArrayReader.parse(
        data, "supplement", size_max=PROOF_BYTES_MAX, items_max=TRANSITIONS_MAX + 4, domain=SUPPLEMENT_DOMAIN
    )
    listed = reader.array("transitions", most=TRANSITIONS_MAX)
    transitions = tuple(listed.bytes("transition", most=PROOF_BYTES_MAX) for _ in range(listed.left))
    cosignatures = reader.bytes("cosignatures", most=NOTE_BYTES_MAX)
    reader.end()
    return transitions, cosignatures


def _read_bundles(encoded: ArrayReader, checkpoint: bytes) -> Iterator[Bundle]:
    """Decode the bundles of version 1. Tiny ones are refused, because they cost far more to process than to send."""
    while encoded.left:
        data = encoded.bytes("bundle", most=BUNDLE_BYTES_MAX)
        bundle = Bundle.decode(data)
        if len(data) < _BUNDLE_BYTES_MIN:
            raise DecodeError("VERIFY-09", f"it has a bundle of only {len(data)} bytes")
        if bundle.checkpoint:
            raise DecodeError("VERIFY-09", "it has a bundle with a checkpoint of its own")
        yield replace(bundle, checkpoint=checkpoint)


def _collect_bundles(bundles: Iterable[Bundle]) -> tuple[Bundle, ...]:
    """Return the bundles, of which there must be at least one, and at most one for each entry."""
    by_index: dict[int, Bundle] = {}
    for bundle in bundles:
        if bundle.index in by_index:
            raise DecodeError("VERIFY-09", f"it has two bundles for log index {bundle.index}")
        if len(by_index) == BUNDLES_MAX:
            raise DecodeError("VERIFY-09", f"it has more than {BUNDLES_MAX:,} bundles")
        by_index[bundle.index] = bundle
    if not by_index:
        raise DecodeError("VERIFY-09", "it has no bundle")
    return tuple(by_index.values())

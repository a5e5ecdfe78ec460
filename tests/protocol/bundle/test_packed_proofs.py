"""A long lineage's proof file is packed, and proves what its bundles prove one by one (VF3)."""

from __future__ import annotations

import zlib
from dataclasses import replace
from itertools import product

import pytest

from conformance_tools.cases.dates import make_log
from conformance_tools.log_builder import flip, make_statement, write_bundle
from glasslog.bundle import verifier
from glasslog.bundle.encoding import Bundle
from glasslog.bundle.model_proof import PACKED_DOMAIN, PROOF_HEADS, UNPACKED_BUNDLES_MAX, ModelProof
from glasslog.bundle.verifier import read_policy, verify_bundle, verify_bundles
from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.errors import DecodeError, ProofError
from glasslog.trust.policy import Policy

RELEASE = bytes(32)


@pytest.fixture(scope="module")
def lineage() -> tuple[tuple[Bundle, ...], Policy]:
    """Dated bundles in three blocks, one more than version 1 is written for."""
    log, named = make_log()
    heights = []
    for count in (1, 40, UNPACKED_BUNDLES_MAX - 40):
        first = log.attest(*(make_statement(predicate={"number": number}) for number in range(count)))
        heights.append((range(first, first + count), log.ends[-1], log.ends[-2]))
    declarations, note = [log.place(named[name]) for name in ("br", "de", "fr")], log.checkpoint()
    log.checkpoint = lambda: note
    bundles = []
    for indices, end, before in heights:
        date = [log.place(end), log.place(before), declarations]
        bundles += [Bundle.decode(write_bundle(log.prove(index), date=date)) for index in indices]
    return tuple(bundles), read_policy(log.policy)


def test_only_a_long_lineage_is_packed(lineage: tuple[tuple[Bundle, ...], Policy]) -> None:
    bundles, _ = lineage
    proofs = ModelProof(RELEASE, bundles[:-1]), ModelProof(RELEASE, bundles, b"list", (b"recipe",), (b"epoch",), b"x")
    short, long = (proof.encode() for proof in proofs)
    assert short.startswith(PROOF_HEADS[0])
    assert long.startswith(PROOF_HEADS[1])
    assert len(long) < len(short) / 4
    assert (ModelProof.decode(short), ModelProof.decode(long)) == proofs


def test_bundles_prove_the_same_together_with_one_check_of_each_signature(
    lineage: tuple[tuple[Bundle, ...], Policy], monkeypatch: pytest.MonkeyPatch
) -> None:
    bundles, policy = lineage
    alone = [verify_bundle(bundle.encode(), policy) for bundle in bundles[::20]]
    signatures, verify = [], verifier.verify_ed25519
    monkeypatch.setattr(verifier, "verify_ed25519", lambda *given: signatures.append(given) or verify(*given))
    assert verify_bundles(bundles, policy)[::20] == alone
    assert len(signatures) == 3


@pytest.mark.parametrize(
    "name",
    ["genesis", "genesis_path", "member", "member_path", "entry", "block_path", "entry_path", "header", "header_path"],
)
def test_an_earlier_bundle_does_not_vouch_for_a_changed_part(
    lineage: tuple[tuple[Bundle, ...], Policy], name: str
) -> None:
    (*_, earlier, last), policy = lineage
    with pytest.raises(ProofError):
        verify_bundles([earlier, replace(last, **{name: flip(getattr(last, name))})], policy)


def test_entries_that_compress_too_well_are_still_written_readably(lineage: tuple[tuple[Bundle, ...], Policy]) -> None:
    proof = ModelProof(RELEASE, tuple(replace(bundle, entry=bytes(10_000)) for bundle in lineage[0]))
    assert ModelProof.decode(proof.encode()) == proof


def test_a_decompression_bomb_is_refused() -> None:
    data = codec.encode([PACKED_DOMAIN, RELEASE, b"", zlib.compress(bytes(1 << 22)), b"", []])
    with pytest.raises(DecodeError, match=r"^VERIFY-09 .*expand"):
        ModelProof.decode(data)


@pytest.mark.parametrize("size", [1, 2, 3, 5, 6, 7, 9])
def test_remembered_nodes_admit_no_other_inclusion_proof(size: int) -> None:
    leaves = [bytes([number]) for number in range(size)]
    hashes = merkle.hash_leaves(leaves)
    paths = [b"".join(merkle.prove_leaf(index, hashes)) for index in range(size)]
    tree = merkle.InclusionVerifier(size, merkle.root(hashes))
    for index, (number, path) in product(range(size + 1), enumerate(paths)):
        if index == number:
            tree.verify(index, leaves[number], path)
        wrong = [path + bytes(32), *([path[:-32], path[:-1], flip(path), flip(path, 0)] if path else [])]
        for other in wrong if index == number else [path]:
            with pytest.raises(ProofError):
                tree.verify(index, leaves[number], other)

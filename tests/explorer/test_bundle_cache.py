"""The search index decodes each leaf once, and its two decoders agree on every leaf that a node can store."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.crypto import merkle
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog.errors import DecodeError
from glasslog.ledger.entry import SealedEntry, check_entry, encode_leaf, number_entry, read_entry, read_valid_entry
from glasslog.rule_versions import NEWEST
from glasslog.search_index.shards import LARGE, SMALL
from glasslog_store.site import bundle_cache
from glasslog_store.site.bundle_cache import BundleCache
from glasslog_store.site.search_index import update_index
from glasslog_trials.bench.attestation_mix import AttestationMix

pytestmark = pytest.mark.unit

AUTHOR = "lab.example"
SAFE_INTEGERS = st.integers(-(2**53) + 1, 2**53 - 1)
VALUES = st.recursive(
    st.none() | st.booleans() | SAFE_INTEGERS | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=4), inner, max_size=3),
    max_leaves=8,
)
# cbor2 accepts all of these: a long integer, an indefinite array, duplicate, unsorted and integer keys, NaN, a long
# float, undefined, a big number, a shared value, and trailing bytes.
LAX = (
    "1801",
    "9fff",
    "a2616101616102",
    "a2616201616102",
    "a10101",
    "f97e00",
    "fa3f800000",
    "f7",
    "c24101",
    "d81c80",
    "0101",
)


def make_leaf(encoded):
    statement = {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": "model", "digest": {"sha256": bytes(32)}}],
        "predicateType": "https://lab.example/v1",
        "predicate": {"value": "here"},
    }
    return number_entry(AUTHOR, 7, codec.encode(statement).replace(codec.encode("here"), encoded))


def is_storable(leaf):
    try:
        check_entry(leaf, AUTHOR, 7, NEWEST)
    except DecodeError:
        return False
    return True


@given(VALUES)
def test_the_decoders_agree_on_valid_leaves(value):
    for leaf in (make_leaf(codec.encode(value)), encode_leaf(SealedEntry(AUTHOR, 7, bytes(32)))):
        assert (
            repr(read_valid_entry(leaf)) == repr(read_entry(leaf)) != "None"
        )  # 1, 1.0 and True must not pass as equal


@given(VALUES, st.sampled_from(LAX).map(bytes.fromhex) | st.binary(max_size=3), st.integers(0, 60), st.integers(0, 3))
def test_a_hostile_leaf_is_not_stored_unless_the_decoders_agree(value, inserted, at, removed):
    encoded = codec.encode(value)
    at %= len(encoded)
    leaf = make_leaf(encoded[:at] + inserted + encoded[at + removed :])
    assert not is_storable(leaf) or repr(read_valid_entry(leaf)) == repr(read_entry(leaf))


def test_what_only_cbor2_accepts_is_not_stored():
    assert is_storable(make_leaf(b"\x01"))
    assert [item for item in LAX if is_storable(make_leaf(bytes.fromhex(item)))] == []


def test_a_node_and_a_mirror_write_the_same_index(tmp_path):
    leaves = [number_entry(AUTHOR, *each) for each in enumerate(AttestationMix(AUTHOR).list(TILE_WIDTH // 8))]

    def write(folder, **options):
        folder.mkdir()
        update_index(folder, SMALL, lambda _bundle: leaves, **options)
        return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}

    assert write(tmp_path / "node", is_validated=True) == write(tmp_path / "mirror") != {}


def make_cache():
    decoded = []
    return BundleCache(lambda leaf: decoded.append(leaf) or read_entry(leaf)), decoded


def get(cache, leaves):
    return cache.get(merkle.hash_leaves(leaves), lambda: leaves)


def test_a_node_reads_each_bundle_once_for_its_head_tail_and_range(tmp_path):
    bundles = [[make_leaf(codec.encode(number))] * TILE_WIDTH for number in range(2 * SMALL // TILE_WIDTH)]
    read = []

    def update(size):
        update_index(
            tmp_path,
            size,
            lambda number: read.append(number) or bundles[number],
            with_tail=True,
            is_validated=True,
            read_hashes=lambda number: merkle.hash_leaves(bundles[number]),
        )

    update(SMALL + 2 * TILE_WIDTH)
    assert read == list(range(18))
    read.clear()
    update(2 * SMALL)
    assert read == list(range(17, 32))  # the head's last leaf shows that the index belongs to this log


def test_a_large_range_reuses_the_results_of_its_small_ranges():
    cache, decoded = make_cache()
    leaves = [make_leaf(codec.encode(number)) for number in range(LARGE // TILE_WIDTH)]
    first, second = ([get(cache, [leaf]) for leaf in leaves] for _ in range(2))
    assert (second, decoded, len(set(map(repr, first)))) == (first, leaves, len(leaves))


def test_the_same_bytes_in_other_leaves_have_another_result():
    cache, leaf = make_cache()[0], make_leaf(b"\x01")
    assert get(cache, [leaf, b""]) != get(cache, [leaf[:-1], leaf[-1:]])


def test_old_and_very_large_results_are_not_kept(monkeypatch):
    monkeypatch.setattr(bundle_cache, "_RESULT_BYTES_MAX", 10)
    cache, decoded = make_cache()
    first, large = b"first", make_leaf(b"\x01")
    for leaf in (first, large, large, *(b"%d" % number for number in range(1_000)), first):
        get(cache, [leaf])
    assert (decoded.count(first), decoded.count(large)) == (2, 2)

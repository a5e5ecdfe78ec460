"""The native extension accepts the same entries as Python, and derives the same search keys and rows from them."""

from functools import cache
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import glasslog
from glasslog.crypto.tiles import join_entries
from glasslog.errors import ProtocolError
from glasslog.ledger import entry_screening
from glasslog.ledger.block import Ref
from glasslog.ledger.entry_screening import check_entries, scan_entries
from glasslog.rule_versions import FIRST, KNOWN, NEWEST
from glasslog.search_index.shards import LARGE, SMALL, Range
from glasslog_host.native_extension import derive_lookup_keys, find_entry_screen
from glasslog_store.search_index import _rows_of
from glasslog_store.site.index_steps import REFERENCE_STEPS, choose_steps
from glasslog_store.site.search_index import update_index
from glasslog_trials.bench.synthetic_log import make_replica
from support.dense_entries import DENSE, numbered, signed, statement
from support.generated_entries import OTHER_LEAVES, build_range, is_valid, list_edge_cases, make_leaf
from support.native_switch import needs_kernel, without_kernel

pytestmark = needs_kernel


def mutate(leaf, draw):
    at = draw.randrange(len(leaf))
    inserted = draw.choice([b"", draw.randbytes(1), bytes([leaf[at] ^ 1 << draw.randrange(8)])])
    return leaf[:at] + inserted + leaf[at + draw.choice([0, 1, 1, 1]) :]


@cache
def make_bundle(seed):
    draw = Random(seed)
    leaves = [make_leaf(draw) for _ in range(256 - len(OTHER_LEAVES))]
    return [changed if is_valid(changed := mutate(leaf, draw)) else leaf for leaf in leaves] + OTHER_LEAVES


@pytest.mark.parametrize("rules", KNOWN, ids=lambda rules: str(rules.version))
def test_the_same_entries_are_accepted(rules):
    draw, screen = Random(rules.version), find_entry_screen()
    valid = [make_leaf(draw) for _ in range(150)]
    for leaf in (*list_edge_cases(), *valid, *(mutate(leaf, draw) for leaf in valid * 8)):
        assert (screen([leaf], "lab", 7, rules)[0] == []) == is_valid(leaf, rules), leaf[:999].hex()


@pytest.mark.parametrize("fault", [statement(), statement(b"a"), signed(0, {1: 1})], ids=["none", "entry", "signed"])
@pytest.mark.parametrize("first", [20, 2**64 - 8])
def test_a_block_has_the_same_outcome(fault, first):
    large = statement("a" * 59_000)
    entries = numbered("lab", [large, signed(0), large, large, signed(0), fault, statement(), signed(1)], first)

    def judge(screen):
        try:
            check_entries(entries, "lab", first, FIRST, screen)
        except ProtocolError as error:
            return error.code, error.fact
        return None

    assert judge(find_entry_screen()) == judge(None)
    assert (judge(None) is None) == (fault == statement())


def test_a_dense_block_is_validated_in_counted_steps():
    entries = numbered("lab", DENSE["lists"]() * 17)
    steps = list(scan_entries(entries, "lab", 0, NEWEST, find_entry_screen()))
    assert max(steps) < 10_000
    assert sum(steps) > 50_000


def test_the_same_lookup_rows_are_derived():
    bundle = join_entries(make_bundle(1))
    span = SimpleNamespace(ref=Ref("lab", 1, bytes(32)), first_index=4_000, leaves=256, bundle=bundle)
    native_pauses, python_pauses = [], []
    assert derive_lookup_keys(bundle, 0, 1, 1) is not None
    native = sorted(_rows_of(span, native_pauses.append))
    with without_kernel():
        assert sorted(_rows_of(span, python_pauses.append)) == native
    assert native_pauses == python_pauses


def test_the_same_index_files_are_written(tmp_path):
    bundles = [make_bundle(1), [make_bundle(1)[0][:-1], *make_bundle(1)[:1] * 255]]  # the second goes to Python

    def write(folder):
        folder.mkdir()
        update_index(folder, SMALL, lambda number: bundles[number % 5 > 0])
        return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}

    assert choose_steps(is_validated=False).cache._walk(join_entries(bundles[0])) is not None
    native = write(tmp_path / "native")
    with without_kernel():
        assert write(tmp_path / "python") == native != {}


def test_a_large_range_has_the_same_shards_and_name_lists():
    def build(steps):
        keys = steps.cache.get(make_bundle(2))
        return build_range(steps, Range(LARGE, LARGE), dict.fromkeys((511, 256), (keys.terms, keys.names)))

    assert build(choose_steps(is_validated=True)) == build(REFERENCE_STEPS)


def test_an_audit_validates_entries_with_the_extension(tmp_path, monkeypatch):
    make_replica(tmp_path, 5)
    monkeypatch.setattr(entry_screening, "check_entry", check_in_python := Mock())
    assert glasslog.audit(tmp_path / "replica", policy=tmp_path / "policy").verdict == "intact"
    assert check_in_python.call_count == 0
    with without_kernel():
        glasslog.audit(tmp_path / "replica", policy=tmp_path / "policy")
    assert check_in_python.call_count == 5

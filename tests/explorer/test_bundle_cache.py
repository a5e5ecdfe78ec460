"""The search index derives each entry bundle's terms once, and never uses those of other leaves."""

from glasslog.search_index.shards import LARGE
from glasslog.tiles import TILE_WIDTH
from glasslog_explorer.bundle_cache import BundleCache


def make_cache():
    derived = []
    return BundleCache(lambda leaves: derived.append(leaves) or b"|".join(leaves)), derived


def test_a_large_range_reuses_the_results_of_its_small_ranges():
    cache, derived = make_cache()
    bundles = [[b"%d" % number] for number in range(LARGE // TILE_WIDTH)]
    assert [cache.get(leaves) for leaves in bundles * 2] == [leaves[0] for leaves in bundles * 2]
    assert derived == bundles


def test_the_same_bytes_in_other_leaves_have_another_result():
    cache, _ = make_cache()
    assert [cache.get([b"ab", b"c"]), cache.get([b"a", b"bc"])] == [b"ab|c", b"a|bc"]


def test_old_and_very_large_results_are_not_kept():
    cache, derived = make_cache()
    first, large = [b"first"], [bytes(60_000)] * 2
    for leaves in (first, large, large, *([b"%d" % number] for number in range(1_000)), first):
        cache.get(leaves)
    assert (derived.count(first), derived.count(large)) == (2, 2)

"""Cache what the search index derives from entry bundles, because it indexes each leaf repeatedly (search.md, J1).

A leaf is indexed in tail ranges, in a small range, and again when its large range is complete. It is decoded only once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import NamedTuple

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.entry import SEALED_START, SIGNED_START, DecodedEntry
from glasslog.search_index.name_lists import Named, collect_names, find_names
from glasslog.search_index.shards import LARGE
from glasslog.search_index.term_counting import TermCounter

_BUNDLES_MAX = 2 * LARGE // TILE_WIDTH  # a large range is read from its start, while its last bundles are added
_RESULT_BYTES_MAX = 128 << 10  # more than twice an ordinary bundle's result, which limits the cache to 64 MiB


class BundleKeys(NamedTuple):
    """An entry bundle's runs from ``TermCounter``, its ``collect_names``, and its sealed and signed entries."""

    terms: Sequence[bytes]
    names: bytes
    sealed: int
    signed: int


class BundleCache:
    """The keys of the latest entry bundles. They are found by the hashes of the leaves, so no result is stale."""

    def __init__(self, decode: Callable[[bytes], DecodedEntry | None]) -> None:
        self._decode = decode
        self._results: dict[bytes, BundleKeys] = {}

    def get(self, leaf_hashes: bytes, read_leaves: Callable[[], Sequence[bytes]]) -> BundleKeys:
        """Return the keys of the leaves with these hashes. The leaves are read only if the keys are not cached."""
        digest = sha256(leaf_hashes).digest()
        if (result := self._results.get(digest)) is not None:
            return result
        result = self._derive_keys(read_leaves())
        if sum(map(len, result.terms)) + len(result.names) <= _RESULT_BYTES_MAX:
            self._results[digest] = result
            if len(self._results) > _BUNDLES_MAX:
                del self._results[next(iter(self._results))]
        return result

    def _derive_keys(self, leaves: Sequence[bytes]) -> BundleKeys:
        terms = TermCounter()
        named: set[Named] = set()
        for leaf in leaves:
            entry = self._decode(leaf)  # not kept, because a decoded leaf can be a hundred times as large
            terms.add(leaf, entry)
            if (found := find_names(leaf, entry)) is not None:
                named.add(found)
        return BundleKeys(
            terms=terms.finish(),
            names=collect_names(named),
            sealed=sum(leaf.startswith(SEALED_START) for leaf in leaves),
            signed=sum(leaf.startswith(SIGNED_START) for leaf in leaves),
        )

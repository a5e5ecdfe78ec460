"""Cache what the search index derives from entry bundles, because it indexes each leaf twice (search.md, J1).

A leaf is first indexed in a small range, and again when its large range is complete. It is decoded only once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from blake3 import blake3

from glasslog.crypto.tiles import TILE_WIDTH, join_entries
from glasslog.ledger.entry import SEALED_START, SIGNED_START, DecodedEntry
from glasslog.search_index.name_lists import collect_names
from glasslog.search_index.shards import LARGE, count_terms

_BUNDLES_MAX = 2 * LARGE // TILE_WIDTH  # a large range is read from its start, while its last bundles are added
_RESULT_BYTES_MAX = 128 << 10  # several times an ordinary bundle's result, which limits the cache to 64 MiB


class BundleKeys(NamedTuple):
    """An entry bundle's ``count_terms``, ``collect_names``, and numbers of sealed and signed entries."""

    terms: bytes
    names: bytes
    sealed: int
    signed: int


class BundleCache:
    """The keys of the latest entry bundles. They are found by a hash of the leaves, so no result is stale.

    ``walk`` returns the terms and names of a whole entry bundle. Where it returns None, each leaf goes to ``decode``.
    """

    def __init__(
        self,
        decode: Callable[[bytes], DecodedEntry | None],
        walk: Callable[[bytes], tuple[bytes, bytes] | None] = lambda _bundle: None,
    ) -> None:
        self._decode = decode
        self._walk = walk
        self._results: dict[bytes, BundleKeys] = {}

    def get(self, leaves: Sequence[bytes]) -> BundleKeys:
        """Return the keys of these leaves."""
        bundle = join_entries(leaves)
        digest = blake3(bundle).digest()
        if (result := self._results.get(digest)) is not None:
            return result
        terms, names = self._walk(bundle) or self._derive_keys(leaves)
        result = BundleKeys(
            terms=terms,
            names=names,
            sealed=sum(leaf.startswith(SEALED_START) for leaf in leaves),
            signed=sum(leaf.startswith(SIGNED_START) for leaf in leaves),
        )
        if len(terms) + len(names) <= _RESULT_BYTES_MAX:
            self._results[digest] = result
            if len(self._results) > _BUNDLES_MAX:
                del self._results[next(iter(self._results))]
        return result

    def _derive_keys(self, leaves: Sequence[bytes]) -> tuple[bytes, bytes]:
        entries = list(map(self._decode, leaves))
        return count_terms(leaves, entries), collect_names(leaves, entries)

"""Cache what the search index derives from entry bundles, because it indexes each leaf twice (search.md, J1).

A leaf is first indexed in a small range, and again when its large range is complete. Decoding it is most of the work.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256

from glasslog.search_index.shards import LARGE
from glasslog.tiles import TILE_WIDTH, join_entries

_BUNDLES_MAX = 2 * LARGE // TILE_WIDTH  # a large range is read from its start, while its last bundles are added
_RESULT_BYTES_MAX = 64 << 10  # several times an ordinary bundle's result, which limits the cache to 32 MiB


class BundleCache:
    """The latest results of a function of an entry bundle. The key is a hash of the leaves, so no result is stale."""

    def __init__(self, derive: Callable[[Sequence[bytes]], bytes]) -> None:
        self._derive = derive
        self._results: dict[bytes, bytes] = {}

    def get(self, leaves: Sequence[bytes]) -> bytes:
        """Return the function's result for these leaves."""
        key = sha256(join_entries(leaves)).digest()
        if (result := self._results.get(key)) is not None:
            return result
        result = self._derive(leaves)
        if len(result) <= _RESULT_BYTES_MAX:
            self._results[key] = result
            if len(self._results) > _BUNDLES_MAX:
                del self._results[next(iter(self._results))]
        return result

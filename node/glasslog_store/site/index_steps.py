"""Choose between Python and the native extension for the steps that build the search index (search.md, J1).

Both write the same bytes. An index is always checked with Python, which defines them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial

from glasslog.ledger.entry import read_entry, read_valid_entry
from glasslog.search_index import name_lists, search_keys, shards
from glasslog.search_index.shards import SMALL, Range
from glasslog_host.native_extension import has_native_extension
from glasslog_store.site.bundle_cache import BundleCache

type _Post = Callable[[Range, int, bytes], Iterable[tuple[int, bytes]]]

_POSTED_BYTES_MAX = (search_keys.TERM_BYTES + 1) << 16  # of counted terms in one call, whose result is in memory
_CHARACTER_RANGE = re.compile(r"(.)(?:-(.))?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class IndexSteps:
    """The source of entry bundles' keys, and the functions that turn the keys into shards and name lists."""

    cache: BundleCache
    post_terms: _Post = shards.post_terms
    make_rows: Callable[[bytes], bytes] = shards.make_rows
    post_names: _Post = name_lists.post_names
    make_name_list: Callable[[bytes], bytes] = name_lists.make_name_list


REFERENCE_STEPS = IndexSteps(BundleCache(read_entry))
_STEPS_FOR_VALID_LEAVES = IndexSteps(BundleCache(read_valid_entry))


def choose_steps(*, is_validated: bool) -> IndexSteps:
    """Return the fastest steps. ``is_validated`` says that the leaves come from a node's own store."""
    if has_native_extension():
        return _make_native_steps()
    return _STEPS_FOR_VALID_LEAVES if is_validated else REFERENCE_STEPS


@cache
def _make_native_steps() -> IndexSteps:
    from glasslog_kernel import explorer_index

    def post_terms(span: Range, bundle: int, counted: bytes) -> Iterator[tuple[int, bytes]]:
        for start in range(0, len(counted), _POSTED_BYTES_MAX):
            part = counted[start : start + _POSTED_BYTES_MAX]
            yield from explorer_index.post_terms(part, bundle - span.bundles.start, span.shards)

    def post_names(span: Range, bundle: int, words: bytes) -> Iterator[tuple[int, bytes]]:
        return explorer_index.post_names(words, bundle - span.bundles.start, span.leaves // SMALL)

    alphabet = explorer_index.Alphabet(
        dropped=_list_ranges(search_keys.DROPPED.pattern[1:-1]),
        separators=_list_ranges(search_keys.SEPARATORS),
        unspaced=_list_ranges(search_keys.UNSPACED),
        narrowed=_list_replacements(search_keys.NARROWED),
        folded=_list_replacements(search_keys.FOLDED),
    )
    keys = BundleCache(read_entry, partial(explorer_index.index_bundle, alphabet=alphabet))
    return IndexSteps(keys, post_terms, explorer_index.make_rows, post_names, explorer_index.make_name_list)


def _list_ranges(character_class: str) -> str:
    """Return the first and last character of each range in a regular expression's class of escaped code points."""
    unescaped = character_class.encode().decode("unicode_escape")
    return "".join(first + (last or first) for first, last in _CHARACTER_RANGE.findall(unescaped))


def _list_replacements(table: Mapping[int, int]) -> str:
    return "".join(chr(old) + chr(new) for old, new in table.items())

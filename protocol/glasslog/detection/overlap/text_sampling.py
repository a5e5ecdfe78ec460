"""Choose the n-grams and the URL by which a text is looked up in an answerable index (datasets.md, D31 to D33).

The explorer does the same in TypeScript.
"""

from __future__ import annotations

import re
from functools import cache, partial
from hashlib import sha256
from typing import NamedTuple

from glasslog.detection.overlap.ngrams import (
    WORDS,
    classify_character,
    combine_hashes,
    hash_word,
    largest_kept,
    split_words,
)
from glasslog.text.percent_encoding import unquote_bytes

ANSWERABLE_ONE_IN = 2  # the default sampling rate of an answerable index
ANSWERABLE_ONE_IN_MAX = 64
NGRAMS_MAX = 512  # per text
URL_CHARACTERS_MAX = 4_096

_TRIES_MAX = 1 << 16
# A word's share of the text, by its length in a script without spaces, where a word starts at every character.
_WIDTHS = {None: 6, 6: 3, 24: 1}
_STRIDE = 4 * _WIDTHS[None]
_URL_DOMAIN = b"glasslog/overlap-url/v1\0"
_URL = re.compile(r"https?://([^\0- /?#@]+)(/[^\0- ?#]*)?(?:\?([^\0- #]*))?(#[^\0- ]*)?", re.IGNORECASE | re.ASCII)
_HOST_EXTRAS = re.compile(rb"\Awww\.|:(?:80|443)\Z")
_TRACKING = re.compile(r"utm_|fbclid=|gclid=")


class Sample(NamedTuple):
    """The hashes of a text's chosen n-grams, in text order. ``is_sparse`` if words between them were skipped."""

    numbers: tuple[int, ...]
    is_sparse: bool


def sample_text(text: str, epoch: bytes, one_in: int) -> Sample:
    """Choose distinct n-grams that an index would keep, evenly spaced over the text (D33)."""
    words, largest = split_words(text), largest_kept(one_in)
    classify = cache(classify_character)
    widths = [_WIDTHS[classify(word[0])[1]] for word in words]
    stride = max(_STRIDE, -(-sum(widths) // NGRAMS_MAX))
    hash_of = cache(partial(hash_word, epoch=epoch))
    chosen, passed, tries = dict[int, None](), stride, 0
    for at in range(len(words) - WORDS + 1):
        if passed >= stride and tries < _TRIES_MAX:
            tries += 1
            number = combine_hashes([*map(hash_of, words[at : at + WORDS])])
            if number <= largest and number not in chosen:
                chosen[number], passed = None, 0
        passed += widths[at]
    return Sample(tuple(chosen), stride > 2 * _STRIDE or tries == _TRIES_MAX)


def normalise_url(text: str) -> bytes | None:
    """Return what all usual spellings of a URL share (D32); None if the text is not one HTTP(S) URL."""
    found = _URL.fullmatch(text.strip(" \t\r\n")) if len(text) <= URL_CHARACTERS_MAX else None
    if found is None:
        return None
    host, path, query, fragment = found.groups("")
    kept = "&".join(part for part in query.split("&") if part and not _TRACKING.match(part))
    rest = path.rstrip("/") + (kept and f"?{kept}") + (fragment if fragment.startswith(("#/", "#!")) else "")
    site = _HOST_EXTRAS.sub(b"", host.encode(errors="replace").lower())
    return site + unquote_bytes(rest.encode(errors="replace"))


def url_digest(url: bytes, epoch: bytes) -> bytes:
    """Return the digest of a normalised URL in an answerable index (D32)."""
    return sha256(_URL_DOMAIN + epoch + url).digest()

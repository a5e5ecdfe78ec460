"""Hash the n-grams of many texts at once (specs/protocol/overlap.md, H1 and H2).

``glasslog.detection.overlap.ngrams`` defines the words and their hashes. Its results are cached for each *token*, the
text between two ASCII separators, so that a known token costs one dictionary lookup in any script.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from glasslog.detection.overlap.ngrams import FACTOR, MIXING, WORDS, hash_words, largest_kept, split_words

if TYPE_CHECKING:
    from numpy.typing import NDArray

lazy import numpy as np

_HASH_BYTES = 8
_CACHED_TOKENS_MAX = 1 << 19
_CACHED_BYTES_MAX = 96  # of a token and its hashes; a longer one is rarely repeated
_TOGETHER_CHARACTERS = 1 << 18  # batch size, for which the arrays stay in the processor's cache
# Normalization joins these three with a following U+0338, so a token cannot end at them. No other separator composes.
_COMPOSING = "<=>"
_SEPARATORS = bytes(code for code in range(128) if not split_words(chr(code)) and chr(code) not in _COMPOSING)
_TO_SPACES = bytes.maketrans(_SEPARATORS, b" " * len(_SEPARATORS))


class SampledNgrams(NamedTuple):
    """Sampled n-grams as parallel arrays: hash, index of the text, and index of the first word."""

    numbers: NDArray[np.uint64]
    texts: NDArray[np.int64]
    words: NDArray[np.int64]


class Hasher:
    """An n-gram hasher for one hash key (``epoch``) and sampling rate. ``sequences`` counts all n-grams seen."""

    def __init__(self, epoch: bytes, one_in: int) -> None:
        self._largest = np.uint64(largest_kept(one_in))
        self._tokens = _find_tokens(epoch)
        self.sequences = 0

    def find(self, texts: Sequence[str]) -> SampledNgrams:
        """Return the sampled n-grams of the texts, in order. No n-gram spans two texts."""
        found = list[SampledNgrams]()
        first = 0
        size = 0
        for at, text in enumerate(texts):
            if size > _TOGETHER_CHARACTERS:
                found.append(self._find(texts[first:at], first))
                first = at
                size = 0
            size += len(text)
        found.append(self._find(texts[first:], first))
        return SampledNgrams(*map(np.concatenate, zip(*found, strict=True)))

    def _find(self, texts: Sequence[str], first: int) -> SampledNgrams:
        """Hash one batch of texts, whose first has the index ``first``."""
        by_text = [self._hash_words(text) for text in texts]
        word_counts = np.fromiter(map(len, by_text), np.int64, len(by_text)) // _HASH_BYTES
        self.sequences += int(np.maximum(word_counts - WORDS + 1, 0).sum())

        # The texts are hashed as one, and the n-grams that run past the end of a text are dropped afterwards.
        numbers = np.frombuffer(b"".join(by_text), ">u8").astype(np.uint64)
        span = 1
        while span < WORDS:
            numbers = _mix(numbers[:-span] * np.uint64(FACTOR) + numbers[span:])
            span *= 2

        kept = np.flatnonzero(numbers <= self._largest)
        ends = word_counts.cumsum()
        places = ends.searchsorted(kept, side="right")
        is_complete = kept + WORDS <= ends[places]
        kept = kept[is_complete]
        places = places[is_complete]
        starts = ends - word_counts
        return SampledNgrams(numbers[kept], places + first, kept - starts[places])

    def _hash_words(self, text: str) -> bytes:
        """Return the concatenated hashes of a text's words."""
        # An unpaired surrogate separates words, and so does the question mark that replaces it.
        tokens = text.encode(errors="replace").translate(_TO_SPACES).split()
        return b"".join(map(self._tokens.__getitem__, tokens))


def _mix(numbers: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """Apply ``mix`` to each hash, in place."""
    for shift, factor in MIXING:
        numbers ^= numbers >> np.uint64(shift)
        numbers *= np.uint64(factor)
    return numbers


class _Tokens(dict[bytes, bytes]):
    """A bounded cache from a token's UTF-8 to the concatenated hashes of its words."""

    def __init__(self, epoch: bytes) -> None:
        super().__init__()
        self._epoch = epoch

    def __missing__(self, token: bytes) -> bytes:
        hashes = hash_words(split_words(token.decode()), self._epoch)
        if len(token) + len(hashes) <= _CACHED_BYTES_MAX:
            if len(self) >= _CACHED_TOKENS_MAX:
                self.clear()
            self[token] = hashes
        return hashes


_find_tokens = lru_cache(1)(_Tokens)  # the chunks of a dataset share most tokens

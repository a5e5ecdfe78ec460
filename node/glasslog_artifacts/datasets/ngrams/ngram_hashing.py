"""Hash the n-grams of many texts at once, with the native extension or NumPy (specs/protocol/overlap.md, H1 and H2).

``glasslog.detection.overlap.ngrams`` has the reference definition.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from glasslog.detection.overlap.ngrams import (
    FACTOR,
    MIXING,
    WORDS,
    classify_character,
    decode_texts,
    fold,
    hash_word,
    largest_kept,
    split_words,
)
from glasslog.records.unicode import PINNED_READING
from glasslog_host.errors import OperatingError
from glasslog_host.install_command_hints import advise_extra
from glasslog_host.native_extension import has_native_extension

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from glasslog_kernel.word_ngrams import Sequences

_PROSE = re.compile(rb"[A-DF-HJ-MO-Z]")  # no JSON token begins with one of these
_KNOWN_WORDS_MAX = 1 << 20
_TOGETHER_CHARACTERS = 4 << 20  # batch size: word lists take about ten times the memory of their text


class SampledNgrams(NamedTuple):
    """Sampled n-grams as parallel arrays: hash, index of the text, and index of the first word."""

    numbers: NDArray[np.uint64]
    texts: NDArray[np.int64]
    words: NDArray[np.int64]


class Hasher:
    """An n-gram hasher for one hash key (``epoch``) and sampling rate. ``sequences`` counts all n-grams seen."""

    def __init__(self, epoch: bytes, one_in: int) -> None:
        """Raise OperatingError EXTRA-01 if NumPy is not installed."""
        try:
            import numpy as np
        except ImportError as error:
            step = advise_extra("detect")
            raise OperatingError("EXTRA-01", "hashing n-grams needs the Python package numpy", step) from error
        self._largest = np.uint64(largest_kept(one_in))
        self._epoch = epoch
        self._words = _find_words(epoch)
        self.sequences = 0

    def find(self, texts: Sequence[str]) -> SampledNgrams:
        """Return the sampled n-grams of the texts, in order. No n-gram spans two texts."""
        import numpy as np

        found, first, size = list[SampledNgrams](), 0, 0
        for at, text in enumerate(texts, 1):
            size += len(text)
            if size > _TOGETHER_CHARACTERS or at == len(texts):
                found.append(self._find(texts[first:at], first))
                first, size = at, 0
        return SampledNgrams(*map(np.concatenate, zip(*found, strict=True))) if found else self._find([], 0)

    def _find(self, texts: Sequence[str], first: int) -> SampledNgrams:
        """Hash one batch of texts, whose first has the index ``first``."""
        import numpy as np

        if has_native_extension():
            found = find_packed(_pack(texts), self._epoch, int(self._largest))
            self.sequences += found.seen
            places, firsts = np.frombuffer(found.texts, np.int64), np.frombuffer(found.words, np.int64)
            return SampledNgrams(np.frombuffer(found.numbers, np.uint64), places + first, firsts)
        words, ends = list[str](), list[int]()
        for text in texts:
            before = len(words)
            words += split_words(text)
            ends.append(len(words))
            self.sequences += max(0, len(words) - before - WORDS + 1)
        if len(self._words) > _KNOWN_WORDS_MAX:
            self._words.clear()
        numbers = np.fromiter(map(self._words.__getitem__, words), np.uint64, len(words))
        span = 1
        while span < WORDS:
            numbers = _mix(numbers[:-span] * np.uint64(FACTOR) + numbers[span:])
            span *= 2
        at = np.flatnonzero(numbers <= self._largest)
        bounds = np.array([0, *ends], np.int64)
        places = np.searchsorted(bounds, at, side="right") - 1
        complete = at + WORDS <= bounds[np.minimum(places + 1, len(ends))]
        at, places = at[complete], places[complete]
        return SampledNgrams(numbers[at], places + first, at - bounds[places])


def decode_packed(texts: bytes, reading: int) -> bytes:
    """Apply ``decode_texts`` to texts in the native extension's format, each prefixed with an 8-byte length."""
    if reading < PINNED_READING or not (b'"' in texts or b"\\" in texts):
        return texts
    parts, at = list[bytes](), 0
    while at < len(texts):
        end = at + 8 + int.from_bytes(texts[at : at + 8], "little")
        text = texts[at:end]
        is_plain = text.find(b"\\", 8) < 0 and (_PROSE.match(text, 8) or text.find(b'"', 8) < 0)
        parts.append(text if is_plain else _pack(decode_texts([text[8:].decode()], reading)))
        at = end
    return b"".join(parts)


def _pack(texts: Sequence[str]) -> bytes:
    from glasslog_kernel.boundary import pack

    # An unpaired surrogate separates words, and so does its replacement character.
    return pack(text.encode(errors="replace") for text in texts)


def find_packed(texts: bytes, epoch: bytes, largest: int) -> Sequences:
    """Hash the n-grams of packed texts in the native extension, using this Python's Unicode tables."""
    from glasslog_kernel import word_ngrams

    folded, characters = fold(word_ngrams.list_unfolded(texts)), _classes.characters
    while isinstance(found := word_ngrams.find_sequences(texts, folded, characters, epoch, largest), str):
        more = bytearray(characters.ljust(sys.maxunicode + 1, b"\0"))
        for character in found:
            becomes, length = classify_character(character)
            more[ord(character)] = {" ": word_ngrams.SPACE, "": word_ngrams.NOTHING}.get(
                becomes, length or word_ngrams.LETTER
            )
        _classes.characters = characters = bytes(more)
    return found


class _CharacterClasses:
    """A cache of each code point's character class, for the native extension. Threads replace it atomically."""

    characters = b""


_classes = _CharacterClasses()


def _mix(numbers: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """Mix each hash in place, as the reference definition does."""
    import numpy as np

    for shift, factor in MIXING:
        numbers ^= numbers >> np.uint64(shift)
        numbers *= np.uint64(factor)
    return numbers


class _Words(dict[str, int]):
    """A cache of word hashes."""

    def __init__(self, epoch: bytes) -> None:
        super().__init__()
        self._epoch = epoch

    def __missing__(self, word: str) -> int:
        found = self[word] = hash_word(word, self._epoch)
        return found


_find_words = lru_cache(1)(_Words)  # the chunks of a dataset share most words

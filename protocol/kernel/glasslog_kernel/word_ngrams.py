"""Split texts into words, and sample the n-grams for an overlap index (specs/protocol/overlap.md, H1 and H2)."""

from __future__ import annotations

from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, unpack_numbers

# Character classes; 0 is unknown. Any other value is the word length in a script without spaces.
SPACE, NOTHING, LETTER = 1, 2, 3


class Sequences(NamedTuple):
    """The sampled n-grams as arrays of native 64-bit integers: hash, text index and first word. ``seen`` counts all."""

    numbers: bytes
    texts: bytes
    words: bytes
    seen: int


def list_unfolded(texts: Bytes) -> str:
    """Return the parts of packed UTF-8 texts that need case folding, one per line."""
    return call("list_unfolded", texts)[0].decode()


def find_sequences(texts: Bytes, folded: str, characters: bytes, epoch: bytes, largest: int) -> Sequences | str:
    """Return the n-grams whose hash is at most ``largest``, or any characters that the caller must classify first."""
    unknown, *found = call("find_sequences", texts, folded.encode(), characters, epoch, largest)
    return unknown.decode() or Sequences(found[0], found[1], found[2], unpack_numbers(found[3])[0])

"""The words of texts, and the sequences of them that an index keeps (specs/overlap.md, H1 and H2)."""

from __future__ import annotations

from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, unpack_numbers

# What a character is; 0: nobody said. Any other value is the length of a word in its script, which has no spaces.
SPACE, NOTHING, LETTER = 1, 2, 3


class Sequences(NamedTuple):
    """Of each sequence that is kept: its number, and the places of its text and its first word. ``seen`` counts all.

    All are numbers of 64 bits, as this machine has them.
    """

    numbers: bytes
    texts: bytes
    words: bytes
    seen: int


def list_unfolded(texts: Bytes) -> str:
    """Return those parts of packed texts in UTF-8 that have to be folded, each on a line."""
    return call("list_unfolded", texts)[0].decode()


def find_sequences(texts: Bytes, folded: str, characters: bytes, epoch: bytes, largest: int) -> Sequences | str:
    """Return the sequences up to ``largest``; or else the characters for which ``characters`` has a 0."""
    unknown, *found = call("find_sequences", texts, folded.encode(), characters, epoch, largest)
    return unknown.decode() or Sequences(found[0], found[1], found[2], unpack_numbers(found[3])[0])

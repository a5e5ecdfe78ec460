"""The kernel finds the sequences that the definition finds, word by word (H1, H2)."""

from __future__ import annotations

import sys

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from glasslog.detection.overlap.ngrams import WORDS, hash_sequence, largest_kept, split_words
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher
from support.example_counts import few
from support.native_switch import needs_kernel, without_kernel

pytestmark = needs_kernel

EPOCHS = (bytes(32), bytes(range(32)))
PARTS = (
    " ",
    " ",
    " a ",
    "\n",
    "\r",
    "\0",
    "\x7f",
    "_",
    "@[`{/:",
    "Zz09",
    "a b c d e f g h",
    "x" * 23,
    "y" * 63,
    "Z" * 128,
    "\xdf",
    "\u0130",
    "\u03a3",
    "\u0301",
    "\u0338",
    "<",
    "\xa0",
    "\xad",
    "\u200d",
    "\ufe0f",
    "\u20dd",
    "\xa8",
    "\ufb01",
    "\u2028",
    "\x85",
    "\u1100",
    "\u1161",
    "\u6771",
    "\u6771\u4eac\u90fd\u306e\u4eba",
    "\u30fb",
    "\uff76\uff9e",
    "\ufdfa",
    "\u0e01\u0e33" * 6,
    "\u0e48",
    "\U00020000",
    "\U0001f600",
    "\u0378",
    "\ud800",
    "\u043c\u0438\u0440" * 4,
)
TEXTS = st.lists(st.one_of(st.sampled_from(PARTS), st.sampled_from(PARTS), st.text()), max_size=40).map("".join)


def find(texts: list[str], epoch: bytes, one_in: int) -> tuple[list[tuple[int, ...]], int]:
    hasher = Hasher(epoch, one_in)
    return list(zip(*(part.tolist() for part in hasher.find(texts)), strict=True)), hasher.sequences


@seed(1)
@settings(max_examples=few(100))
@given(st.lists(TEXTS, max_size=3), st.sampled_from(EPOCHS), st.sampled_from([1, 1, 3]))
def test_sequences_are_those_of_the_definition(texts: list[str], epoch: bytes, one_in: int) -> None:
    seen = [
        (hash_sequence(words[at : at + WORDS], epoch), place, at)
        for place, words in enumerate(map(split_words, texts))
        for at in range(len(words) - WORDS + 1)
    ]
    expected = [one for one in seen if one[0] <= largest_kept(one_in)], len(seen)
    assert find(texts, epoch, one_in) == expected
    with without_kernel():
        assert find(texts, epoch, one_in) == expected


def test_words_of_every_length_are_found_at_every_place() -> None:
    texts = [" " * at + "w" * size + " b c d e f g H" for at in range(66) for size in (*range(1, 67), 128, 129, 257)]
    found = find(texts, EPOCHS[1], 1)
    with without_kernel():
        assert find(texts, EPOCHS[1], 1) == found


@pytest.mark.parametrize("step", [251, pytest.param(1, marks=pytest.mark.soak)])
def test_every_character_is_cut_as_python_cuts_it(step: int) -> None:
    texts = [" ".join(f"a{one}\u0301 {one * 7}" for one in map(chr, range(0, sys.maxunicode + 1, step)))]
    found = find(texts, EPOCHS[1], 1)
    with without_kernel():
        assert find(texts, EPOCHS[1], 1) == found

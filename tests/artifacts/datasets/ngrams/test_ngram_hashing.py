"""The batch hasher finds the n-grams that a plain reading of the rules finds (overlap.md, H1 and H2)."""

import sys
import unicodedata
from hashlib import blake2b
from itertools import groupby
from random import Random

import pytest

from glasslog.detection.overlap.ngrams import classify_character, fold, split_words
from glasslog_artifacts.datasets.ngrams import ngram_hashing
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher
from support.frozen_indexes import TEXT_PARTS

EPOCH = bytes(range(32))


def split_plainly(text):
    """Normalize the complete text at once, and then look at one character at a time."""
    words = []
    for run in "".join(classify_character(character)[0] for character in fold(text)).split():
        for length, characters in groupby(run, key=lambda character: classify_character(character)[1]):
            piece = "".join(characters)
            if length is None or len(piece) <= length:
                words.append(piece)
            else:
                words += [piece[at : at + length] for at in range(len(piece) - length + 1)]
    return words


def hash_plainly(words):
    if len(words) == 1:
        return int.from_bytes(blake2b(words[0].encode(), digest_size=8, key=EPOCH).digest())
    half = len(words) // 2
    number = (0x9E3779B97F4A7C15 * hash_plainly(words[:half]) + hash_plainly(words[half:])) % 2**64
    number = (number ^ number >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    number = (number ^ number >> 27) * 0x94D049BB133111EB % 2**64
    return number ^ number >> 31


def assert_found_plainly(texts, one_in):
    seen = [
        (hash_plainly(words[at : at + 8]), place, at)
        for place, words in enumerate(map(split_plainly, texts))
        for at in range(len(words) - 7)
    ]
    hasher = Hasher(EPOCH, one_in)
    found = list(zip(*(part.tolist() for part in hasher.find(texts)), strict=True))
    assert found == [one for one in seen if one[0] <= (2**64 - 1) // one_in]
    assert hasher.sequences == len(seen)
    assert list(map(split_words, texts)) == list(map(split_plainly, texts))


@pytest.mark.parametrize("seed", range(10))
def test_generated_texts_have_the_ngrams_of_the_definition(seed, monkeypatch):
    draw = Random(seed)
    monkeypatch.setattr(ngram_hashing, "_TOGETHER_CHARACTERS", draw.choice([0, 300, 1 << 18]))
    for count in (0, 1, 8):
        texts = ["".join(draw.choices([*TEXT_PARTS, "\ud800"], k=draw.choice([0, 5, 60]))) for _ in range(count)]
        assert_found_plainly(texts, draw.choice([1, 1, 3]))


def test_every_ascii_character_is_treated_alike_before_a_mark():
    assert_found_plainly([" ".join(f"a{chr(code)}\u0338b{chr(code)}\u0301c" for code in range(128))], 1)


def test_no_character_at_which_tokens_end_takes_part_in_a_composition():
    """Otherwise a token would be normalized differently alone than in its text."""
    mappings = (unicodedata.decomposition(chr(code)) for code in range(sys.maxunicode + 1))
    canonical = [mapping.split() for mapping in mappings if " " in mapping and not mapping.startswith("<")]
    composing = {int(part, 16) for parts in canonical for part in parts}
    assert composing & {*b"<=>a"} == {*b"<=>a"}
    assert not composing & {*ngram_hashing._SEPARATORS}


def test_the_token_cache_is_bounded(monkeypatch):
    monkeypatch.setattr(ngram_hashing, "_CACHED_TOKENS_MAX", 10)
    ngram_hashing._find_tokens.cache_clear()
    assert_found_plainly([" ".join(map(str, range(100))) + " " + "x" * 1_000], 1)
    cached = ngram_hashing._find_tokens(EPOCH)
    assert 0 < len(cached) <= 10
    assert max(map(len, cached)) < 1_000

"""Summaries of byte ranges combine into the BLAKE3 of the whole (C8)."""

from __future__ import annotations

import random
from itertools import pairwise

import numpy as np
import pytest
from blake3 import blake3

from glasslog_lab.recorder._subtrees import combine, summarize

DATA = memoryview(blake3(b"weights").digest(9 << 20))


def split(total: int, cuts: list[int]) -> list[bytes]:
    return [summarize(DATA[start:end], start, total) for start, end in pairwise([0, *sorted(cuts), total])]


@pytest.mark.parametrize("rounds", [15, pytest.param(500, marks=pytest.mark.extended)])
def test_subtrees_of_random_splits_combine_to_the_blake3_digest(rounds: int) -> None:
    draw = random.Random(rounds)
    for _ in range(rounds):
        total = draw.choice([0, 1, 700, 1024, 1025, 2048, 3 * 1024 + 64, 8 * 1024, 11 * 1024 + 1])
        if draw.random() < 0.5:
            total = draw.randrange(1 << draw.randrange(10, 21))
        cuts = [draw.randint(0, total) for _ in range(draw.choice([0, 1, 1, 2, 3, 7]))]
        summaries = split(total, [cut - cut % draw.choice([1, 4, 1024]) for cut in cuts])
        draw.shuffle(summaries)
        assert combine(summaries, total) == blake3(DATA[:total]).digest(), (total, cuts)


def test_a_range_of_several_passes_has_a_small_summary() -> None:
    total = len(DATA) - 1
    summaries = split(total, [3 * 1024 + 1])
    assert combine(summaries, total) == blake3(DATA[:total]).digest()
    assert max(map(len, summaries)) < 4096


def test_typed_and_empty_arrays_are_read_as_bytes() -> None:
    rows = np.arange(900, dtype="<f4").reshape(3, 300)
    summaries = [summarize(rows[:1], 0, 3600), summarize(rows[1:], 1200, 3600), summarize(rows[3:], 3600, 3600)]
    assert combine(summaries, 3600) == blake3(rows.tobytes()).digest()


def test_missing_repeated_and_overlapping_ranges_are_refused() -> None:
    first, second, third = split(5000, [1500, 4000])
    overlapping = summarize(DATA[1499:4000], 1499, 5000)
    for wrong in [], [second, third], [first, third], [first, second], [first, overlapping, third]:
        with pytest.raises(ValueError, match="exactly once"):
            combine(wrong, 5000)
    with pytest.raises(ValueError, match="exactly once"):
        combine([first, second, second, third], 5000)
    with pytest.raises(ValueError, match="5000 bytes, not 4000"):
        combine([first, second], 4000)


def test_every_changed_byte_and_every_truncation_is_refused() -> None:
    first, second = split(5000, [2100])
    for at in range(len(first)):
        for damaged in first[:at], first[:at] + bytes([first[at] ^ 1]) + first[at + 1 :]:
            with pytest.raises(ValueError, match="damaged"):
                combine([damaged, second], 5000)


@pytest.mark.parametrize("offset", [-1, 91])
def test_a_range_outside_the_whole_is_refused(offset: int) -> None:
    with pytest.raises(ValueError, match="do not lie inside 100 bytes"):
        summarize(bytes(10), offset, 100)

"""Which of an institute's random bytes go into a key: the first behind the secret, and what they follow (B4)."""

from __future__ import annotations

import pytest

from glasslog_lab.detection.watermark.key_setup import wait_for_beacon
from glasslog_lab.detection.watermark.randomness_beacon_publisher import BeaconEntry, BeaconSearch, find_first_beacon


def make(index: int, name: int, previous: int | None, seen: int | None = None) -> BeaconEntry:
    named = None if previous is None else bytes([previous])
    return BeaconEntry(bytes([name]), index, 1_000 * index, named, index if seen is None else seen)


ONE, TWO, THREE, FOUR = make(10, 1, None), make(20, 2, 1), make(30, 3, 2), make(40, 4, 3)


@pytest.mark.parametrize(
    ("entered", "drawn"),
    [
        ([], BeaconSearch(None, None, None)),
        ([ONE], BeaconSearch(None, None, 10_000)),
        ([ONE, TWO], BeaconSearch(None, None, 20_000)),
        ([ONE, TWO, THREE, FOUR], BeaconSearch(30, 20, 40_000)),
        ([THREE, FOUR], BeaconSearch(30, None, 40_000)),
        ([ONE, TWO, make(27, 2, 1, 20), THREE], BeaconSearch(30, 20, 30_000)),  # entered once more, not drawn anew
        ([ONE, TWO, make(22, 1, None, 10), THREE], BeaconSearch(30, 20, 30_000)),
        ([ONE, TWO, make(27, 1, None, 10)], BeaconSearch(None, None, 27_000)),
        ([ONE, TWO, make(27, 5, 2, 25)], BeaconSearch(None, None, 27_000)),  # drawn before the height ended
        ([ONE, TWO, make(27, 5, 2, 25), make(30, 6, 5)], BeaconSearch(30, 27, 30_000)),
        ([ONE, TWO, make(28, 5, 1), THREE], BeaconSearch(28, 10, 30_000)),  # a fork: the first counts, whatever follows
        ([ONE, TWO, make(28, 5, 9), THREE], BeaconSearch(28, None, 30_000)),
    ],
)
def test_first_random_bytes_behind_a_height_count(entered: list[BeaconEntry], drawn: BeaconSearch) -> None:
    assert find_first_beacon(iter(sorted(entered, key=lambda one: -one.index)), 25) == drawn


def test_no_more_is_read_than_it_takes_to_tell() -> None:
    """An institute has thousands of them a year, and a log at an address is read leaf by leaf."""
    left = iter([FOUR, THREE, TWO, ONE])
    assert find_first_beacon(left, 25) == BeaconSearch(30, 20, 40_000)
    assert list(left) == [ONE]


def test_who_waits_hears_again_when_bytes_came_that_do_not_count() -> None:
    seen = [
        BeaconSearch(None, None, 1),
        BeaconSearch(None, None, 1),
        BeaconSearch(None, None, 2),
        BeaconSearch(30, 20, 3),
    ]
    looks, told = iter(seen), list[BeaconSearch]()
    assert wait_for_beacon(lambda: next(looks), told.append, sleep=lambda _: None) == seen[3]
    assert told == [seen[0], seen[2]]

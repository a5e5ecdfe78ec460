"""Counts agree with their nouns."""

from glasslog.text.plurals import count_of


def test_only_one_takes_the_singular() -> None:
    assert [count_of(number, "file") for number in (0, 1, 2, 1200)] == ["0 files", "1 file", "2 files", "1,200 files"]
    assert [count_of(number, "entry", "entries") for number in (1, 2)] == ["1 entry", "2 entries"]

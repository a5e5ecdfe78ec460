"""A walk takes the plain cases by itself, as the careful way would, and hands all others over (K5, D11)."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from hypothesis import example, given
from hypothesis import strategies as st

from glasslog_artifacts.files.file_listing import walk

STEPS = ("..", ".", "", "a", "d", "b", "top", "top more", "out", "pipe", "none", "to d", "to out", "0", "1")


def plant(folder: Path) -> Path:
    """Return a folder with files, a pipe and links to folders; beside it lie two others."""
    top = folder / "top"
    for name in ("top/a", "top/d/b", "top more/a", "out/a"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()
    (top / "to d").symlink_to("d")
    (top / "to out").symlink_to("../out")
    os.mkfifo(top / "pipe")
    return top


def test_what_is_plain_is_listed_and_the_rest_handed_over(tmp_path: Path) -> None:
    top, odd, long = plant(tmp_path), list[str](), "long" * 60
    for name in (".git/c", "d/.git/c", long):
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).touch()
    for name, target in {"in": "d/b", "by": "to d/b", "twice": "in", "far": "../top more/a"}.items():
        (top / name).symlink_to(target)
    found = walk(str(top), lambda name, _place: odd.append(name), within=[top], ignored=".git")
    places = {"a": "a", "d/.git/c": "d/.git/c", "d/b": "d/b", "in": "d/b"}
    assert found.in_order() == [(name, str(top / place)) for name, place in places.items()]
    assert odd == ["by", "far", long, "pipe", "to d", "to out", "twice"]
    found.remove(top / "d" / "b")
    assert sorted(found) == ["a", "d/.git/c"]


def test_nothing_is_plain_below_a_path_that_is_not_real(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(plant(tmp_path))
    assert not walk(str(tmp_path / "link"), lambda _name, _place: None, within=None)


@given(st.lists(st.lists(st.sampled_from(STEPS), min_size=1, max_size=4), min_size=1, max_size=4), st.booleans())
@example([["to out", "a"], ["..", "top more", "a"], ["to d", "..", "a"], ["to out", "..", "top", "a"]], False)
@example([["..", "out", "a"], ["..", "a"], ["0"], ["b"]], True)
def test_link_is_taken_only_for_where_it_really_leads(targets: list[list[str]], anywhere: bool) -> None:
    with tempfile.TemporaryDirectory() as folder:
        top = plant(Path(folder).resolve())
        for number, steps in enumerate(targets):
            (top / ("d" if number % 2 else "") / str(number)).symlink_to("/".join([".", *steps]))
        odd = list[str]()
        found = walk(str(top), lambda name, _place: odd.append(name), within=None if anywhere else [top])
        assert len(found) + len(odd) == 5 + len(targets)
        for name, place in found.in_order():
            assert place == os.path.realpath(top / name, strict=True)
            assert Path(place).is_file()
            assert anywhere or Path(place).is_relative_to(top)

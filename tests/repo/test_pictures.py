"""The committed diagrams, charts and benchmark table are what ``deploy/run pictures`` makes."""

from __future__ import annotations

import json
from xml.etree import ElementTree as ET

import pictures
from figures.measurements import format_table


def test_diagrams_and_charts_are_current() -> None:
    drawn = pictures.draw_diagrams() | pictures.draw_charts()
    stale = [path.name for path, text in drawn.items() if path.read_text("utf-8") != text]
    assert stale == [], "run: deploy/run pictures diagrams charts"


def test_benchmarks_page_has_the_measured_table() -> None:
    assert format_table(json.loads(pictures.MEASURED.read_text())) in pictures.BENCHMARKS.read_text("utf-8")


def test_drawings_have_a_title_and_no_script() -> None:
    for path in pictures.IMAGES.glob("*.svg"):
        drawing = ET.parse(path).getroot()
        assert drawing.findtext("{*}title"), path
        assert drawing.find(".//{*}script") is None, path


def test_pictures_are_small() -> None:
    assert [path.name for path in pictures.IMAGES.iterdir() if path.stat().st_size > 200_000] == []

"""``surface.txt`` is today's documented surface, and the release notes name everything that has left it."""

from __future__ import annotations

import re

import pytest

import glasslog
from support.paths import ROOT, SPECS
from surface.modules import MODULES, NAMES, describe_name
from surface.recording import RECORDING, Name, Recording, list_names, parse_recording


@pytest.fixture(scope="module")
def names() -> set[Name]:
    return list_names()


def test_recording_is_todays_surface(names: set[Name]) -> None:
    recorded = RECORDING.read_text()
    regenerated = parse_recording(recorded).update(names).format()
    assert regenerated == recorded, "if you meant this change, run: PYTHONPATH=tests .venv/bin/python -m surface"


def test_release_notes_name_everything_that_was_removed() -> None:
    notes = SPECS / "project/releases" / f"{glasslog.__version__}.md"
    missing = parse_recording(RECORDING.read_text()).list_unannounced(notes.read_text() if notes.exists() else "")
    assert not missing, f"put these back, or give their replacements in {notes.name}: {', '.join(map(str, missing))}"


@pytest.mark.parametrize(
    "name",
    [
        Name("command", "node run", "--config"),  # the systemd unit and the image of 0.8.0 use it
        Name("file", "node configuration", "http.bind"),
        Name("file", "evaluation facts", "metric"),
        Name("file", "glasslog.toml", "model"),
        Name("route", "POST /v1/submissions"),
        Name("codes", "STORE", "STORE-01"),
        Name("function", "glasslog.verify", "publisher"),
        Name("class", "glasslog.Publication", "attestations"),
    ],
    ids=str,
)
def test_every_kind_of_name_is_found(names: set[Name], name: Name) -> None:
    assert name in names


def test_every_documented_module_is_part_of_the_surface() -> None:
    """A submodule that is missing from the list can lose names unnoticed, as `recorder.torch` did."""
    pages = [ROOT / "README.md", *ROOT.glob("specs/**/*.md")]
    text = "\n".join(page.read_text() for page in pages)
    imported = set(re.findall(r"^from (glasslog_[\w.]+) import", text, re.MULTILINE))
    integrations = {f"glasslog_lab.recorder.{name}" for name in re.findall(r"`recorder\.(\w+)\.\w+", text)}
    assert "glasslog_lab.recorder.torch" in integrations
    assert imported | integrations <= {*MODULES, *NAMES}


def test_python_api_is_what_the_package_exports(names: set[Name]) -> None:
    recorded = {name.member for name in names if name[:2] == ("module", "glasslog")}
    assert recorded == {"", *glasslog.__all__, "__version__"}


class Example:
    def __init__(self, coins: int) -> None:
        self.coins, self._private = coins, None

    def __call__(self, inputs: int, /, scores: int) -> int: ...

    def __getitem__(self, index: int) -> int: ...


def test_constructors_attributes_and_special_methods_are_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("surface.modules.OUR_PACKAGES", __name__)
    assert list(describe_name("Example", Example)) == [
        ("class", "Example", ["coins", "__call__", "__getitem__"]),
        ("function", "Example.__call__", ["scores"]),
        ("function", "Example", ["coins"]),
    ]


PROVE, FORMAT, FAST = (Name("command", "log prove", option) for option in ("", "--format", "--fast"))
RELEASED = Recording({PROVE, FORMAT}, added=set(), removed=set())


def test_only_a_released_name_counts_as_removed_however_often_the_recording_is_regenerated() -> None:
    changed = parse_recording(RELEASED.update({PROVE, FAST}).format())
    assert changed == Recording({PROVE, FAST}, added={FAST}, removed={FORMAT})
    assert changed.update({PROVE}) == Recording({PROVE}, added=set(), removed={FORMAT})
    assert changed.update({PROVE, FORMAT}) == RELEASED


@pytest.mark.parametrize(
    ("left", "notes", "missing"),
    [
        ({PROVE}, "`log prove --format` is gone", []),
        ({PROVE}, "--format is gone, use `--format-name`", [FORMAT]),
        (set(), "`log prove` is gone", []),
        (set(), "`log prove-all --format` is gone", [PROVE]),
    ],
)
def test_removed_name_must_be_shown_whole_and_as_code(left: set[Name], notes: str, missing: list[Name]) -> None:
    assert RELEASED.update(left).list_unannounced(notes) == missing

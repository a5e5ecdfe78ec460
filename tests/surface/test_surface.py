"""What each release offered, today's code offers: commands, keys, names, codes, and how commands end over stored data.

A failure says what is gone or means less, and where: put it back beside what is new. Only what cannot stay goes into
``changed.py``.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_cli.__main__ import run
from glasslog_cli.command_table import build_tree
from support.paths import ROOT
from support.tiers import GROUP
from surface.changed import list_unexplained
from surface.comparing import list_losses
from surface.modules import MODULES, NAMES, describe_modules, describe_name
from surface.outputs_0_3 import describe_offline
from surface.recording import CODE, describe_added, describe_ends, load_released
from surface.stored import ADDED_IN_0_3, RELEASES, unpack_stored


@pytest.mark.parametrize("section", CODE)
def test_released_code_surface_is_held(section: str) -> None:
    today = CODE[section]()
    # The recordings of earlier releases lack some sections.
    released = {name: surface[section] for name in RELEASES if section in (surface := load_released(name))}
    assert RELEASES[-1] in released
    losses = {name: list_unexplained(name, surface, today, section) for name, surface in released.items()}
    assert losses == {name: [] for name in released}


def test_every_released_spelling_leads_to_a_command_silently(capsys: pytest.CaptureFixture[str]) -> None:
    spellings = {spelling for release in RELEASES for spelling in load_released(release)["commands"]}
    assert len(spellings) == 245
    root = build_tree()
    for spelling in spellings:
        entry, rest = root.descend(spelling.split())
        assert (bool(entry.target), list(rest)) == (True, []), spelling
        assert run([*spelling.split(), "--help"]) == 0
        shown = capsys.readouterr()
        assert (f"Usage: glasslog {entry.name} " in shown.out, shown.err) == (True, ""), spelling


@pytest.mark.extended
@pytest.mark.parametrize("release", RELEASES)
def test_commands_end_and_print_as_released(tmp_path: Path, release: str) -> None:
    released = load_released(release)
    ends = describe_ends(tmp_path, unpack_stored(release, tmp_path)["places"])
    assert list_unexplained(release, released["offline"], ends, "offline") == []
    if "added" in released:
        assert list_unexplained(release, released["added"], describe_added(tmp_path), "added") == []
    if ADDED_IN_0_3 in released:
        ends = describe_offline(tmp_path / ADDED_IN_0_3)
        assert list_unexplained(release, released[ADDED_IN_0_3], ends, ADDED_IN_0_3) == []


@pytest.mark.parametrize("release", RELEASES)
def test_only_the_oldest_and_the_newest_release_are_in_the_landing_tier(
    request: pytest.FixtureRequest, release: str
) -> None:
    is_in_landing_tier = request.node.stash[GROUP] != "extended"
    assert is_in_landing_tier == (release in (RELEASES[0], RELEASES[-1]))


def test_every_documented_module_is_part_of_the_surface() -> None:
    """A submodule that is missing from the list can lose names unnoticed, as `recorder.torch` did."""
    pages = [ROOT / "README.md", *ROOT.glob("specs/**/*.md")]
    text = "\n".join(page.read_text() for page in pages)
    imported = set(re.findall(r"^from (glasslog_[\w.]+) import", text, re.MULTILINE))
    integrations = {f"glasslog_lab.recorder.{name}" for name in re.findall(r"`recorder\.(\w+)\.\w+", text)}
    assert "glasslog_lab.recorder.torch" in integrations
    assert imported | integrations <= {*MODULES, *NAMES}


def test_python_api_is_what_the_next_release_records() -> None:
    assert describe_modules()["glasslog"].keys() == {*glasslog.__all__, "__version__"}


class Released:
    """Stands for a class of ours that has both a constructor and a method that returns an instance."""

    def __init__(self, coins: int) -> None:
        self.coins, self._private = coins, None

    def copy(self) -> Released: ...

    def __call__(self, scores: int) -> int: ...

    def __len__(self) -> int: ...


class Renamed:
    def __init__(self, watermarker: int) -> None:
        self.watermarker = watermarker

    def copy(self) -> Released: ...

    def __call__(self, scores: int, /) -> int: ...


def test_constructors_attributes_and_special_methods_are_compared(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("surface.modules.OUR_PACKAGES", __name__)
    losses = set(list_losses(describe_name(Released), describe_name(Renamed), "class"))
    assert losses >= {
        "class > made by > keywords: coins gone",
        "class > members > coins: is gone",
        "class > members > __call__ > keywords: scores gone",
        "class > members > __len__: is gone",
    }
    assert not any("_private" in loss for loss in losses)


def test_results_of_functions_are_part_of_the_surface() -> None:
    """`publish` returns a `Publication`, whose field `attestations` holds the second class."""
    assert describe_modules()["handed out"].keys() >= {"Publication", "PublishedAttestation"}


COMMAND: dict[str, Any] = {
    "arguments": [{"takes": ["Path"], "default": None}],
    "options": {"--count": {"takes": ["int"], "default": 4, "least": 1}, "--form": {"takes": ["'a'", "'b'"]}},
    "needs": ["argument 1"],
}


def change(**parts: Any) -> dict[str, Any]:
    return {"make": COMMAND | parts}


@pytest.mark.parametrize(
    "today",
    [
        change(),
        {**change(), "another": COMMAND},
        change(needs=[]),
        change(arguments=[*COMMAND["arguments"], {"takes": ["str"], "default": None}]),
        change(options={**COMMAND["options"], "--more": {"default": False}}),
        change(options={**COMMAND["options"], "--count": {"takes": ["int", "str"], "default": 4}}),
    ],
)
def test_what_was_added_or_widened_is_no_loss(today: dict[str, Any]) -> None:
    assert list(list_losses({"make": COMMAND}, today, "now")) == []


@pytest.mark.parametrize(
    ("today", "loss"),
    [
        ({}, "now > make: is gone"),
        (change(options={"--form": COMMAND["options"]["--form"]}), "now > make > options > --count: is gone"),
        (change(needs=["argument 1", "--new"]), "now > make > needs: --new came to argument 1"),
        (change(arguments=[]), "now > make > arguments: 1 became 0"),
        (
            change(options={**COMMAND["options"], "--count": {"takes": ["int"], "default": 5, "least": 1}}),
            "now > make > options > --count > default: was 4, is 5",
        ),
        (
            change(options={**COMMAND["options"], "--count": {"takes": ["int"], "default": 4, "least": 2}}),
            "now > make > options > --count > least: was 1, is 2",
        ),
        (
            change(options={**COMMAND["options"], "--form": {"takes": ["'a'"]}}),
            "now > make > options > --form > takes: 'b' gone",
        ),
    ],
)
def test_loss_is_named_with_its_place(today: dict[str, Any], loss: str) -> None:
    assert "; ".join(list_losses({"make": COMMAND}, today, "now")) == loss


def test_member_that_is_missing_somewhere_or_of_another_kind_is_a_loss() -> None:
    released = {"prints": {"size": {"gives": ["integer"]}, "of": {"gives": ["null"]}}}
    today = {"prints": {"size": {"gives": ["absent", "integer"]}, "of": {"gives": ["text"]}}}
    assert list(list_losses(released, today, "now")) == ["now > prints > size > gives: absent came to integer"]


def test_path_may_become_a_string_on_the_command_line_only() -> None:
    assert list(list_losses({"takes": ["Path"]}, {"takes": ["str"]}, "commands")) == []
    assert list(list_losses({"takes": ["Path"]}, {"takes": ["str"]}, "modules")) == ["modules > takes: Path gone"]

"""The reference has every setting of a node, with its default and bounds, and the guides' examples are valid."""

from __future__ import annotations

import re
import shlex
import tomllib
from pathlib import Path
from typing import Any

import node_reference
import pytest

from glasslog_node.config import NamedToken, parse_config
from glasslog_store.witness_config import WitnessSettings
from support.manual import read_page
from support.paths import SPECS
from surface.settings import describe_settings
from surface.test_next_steps import find_fault

GUIDES = SPECS / "guides/operators"
PAGE = (SPECS / "reference/settings.md").read_text()
ROW = re.compile(r"^\| `([a-zA-Z_.]+)` \| ([^|]+) \| ([^|]+) \| [^|]+ \|$", re.MULTILINE)


def list_settings() -> dict[str, tuple[Any, str]]:
    """Return each setting's default, None where it has none, and its bounds as the page writes them."""
    found = dict[str, tuple[Any, str]]()
    for section, described in describe_settings().items():
        for name, key in described["keys"].items():
            default = ... if name in described["needs"] else key.get("default")
            bounds = f"{key['least']:,} to {key['most']:,}" if "least" in key else ""
            found[name if section == "." else f"{section}.{name}"] = default, bounds
    for name, field in WitnessSettings.model_fields.items():
        found[f"witnessing.witnesses.NAME.{name}"] = ... if field.is_required() else field.default, ""
    for name, field in NamedToken.model_fields.items():
        found[f"http.tokens.N.{name}"] = ... if field.is_required() else field.default, ""
    return found


def read_default(cell: str) -> Any:
    if cell == "required":
        return ...
    return None if cell == "none" else tomllib.loads(f"x = {cell.strip('`')}")["x"]


def test_page_has_every_setting_with_its_default_and_bounds() -> None:
    rows = {name: (read_default(default), takes) for name, default, takes in ROW.findall(PAGE)}
    settings = list_settings()
    assert sorted(rows) == sorted(settings)
    assert {name: default for name, (default, _) in rows.items()} == {name: one for name, (one, _) in settings.items()}
    assert [name for name, (_, bounds) in settings.items() if not rows[name][1].endswith(bounds)] == []


def test_reference_pages_are_up_to_date() -> None:
    assert {name: (SPECS / name).read_text() for name in node_reference.render()} == node_reference.render()


@pytest.mark.parametrize("name", ["keys", "serve-the-log", "service-and-container"])
def test_commands_that_cannot_be_run_exist(name: str) -> None:
    blocks = [block.code for block in read_page(GUIDES / f"{name}.md").blocks if "not run" in block.markers]
    calls = re.findall(r"(?:^| node )glasslog (.+)", "".join(blocks), re.MULTILINE)
    assert calls
    assert [(call, fault) for call in calls if (fault := find_fault(shlex.split(call), whole=True))] == []


def test_example_of_the_page_is_a_configuration() -> None:
    (example,) = re.findall(r"```toml\n(.*?)```", (GUIDES / "service-and-container.md").read_text(), re.DOTALL)
    assert parse_config(tomllib.loads(example), Path("/srv/config.toml")).name == "institute-de.example"

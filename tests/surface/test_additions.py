"""Whatever was added to the public surface since the last release is listed in ``approved.toml``."""

from __future__ import annotations

import inspect
import tomllib
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Annotated, Any, TypedDict, Unpack

import pytest
import typer

import glasslog
import glasslog_lab
from glasslog import allowlist
from glasslog_api.monitor import watchlist
from glasslog_api.publish import project_file
from glasslog_api.verify.result import PinFacts
from glasslog_cli import command_table, context_commands
from glasslog_cli.command_dispatch import build_app
from glasslog_node.config import NodeConfig
from support.paths import ROOT
from surface import modules, user_files
from surface.additions import KINDS, SECTIONS, explain_unapproved, list_items, read_approvals
from surface.recording import CODE, load_released
from surface.stored import RELEASES


@cache
def list_released() -> set[str]:
    return list_items(load_released(RELEASES[-1]))


def find_unapproved(*sections: str) -> set[str]:
    today = list_items({section: CODE[section]() for section in sections})
    return today - list_released() - read_approvals().keys()


def test_every_addition_is_approved() -> None:
    if unapproved := find_unapproved(*SECTIONS):
        pytest.fail(explain_unapproved(unapproved), pytrace=False)


def test_no_approval_is_of_something_released() -> None:
    released = sorted(read_approvals().keys() & list_released())
    assert not released, f"The last release has these, so remove them from tests/surface/approved.toml: {released}"


def test_every_approval_has_a_known_kind_and_an_issue() -> None:
    for addition, issue in read_approvals().items():
        assert addition.partition(": ")[0] in KINDS, addition
        assert type(issue) is int, addition


def test_there_is_one_executable_and_only_commands_have_options() -> None:
    """Neither is recorded. If an issue names one, record it in ``commands.py``, so that later releases keep it."""
    assert list(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]) == ["glasslog"]
    groups = [typer.main.get_command(build_app())]
    for group in groups:
        context = typer.Context(group, **group.context_settings)
        assert {name for parameter in group.get_params(context) for name in parameter.opts} <= {"-h", "--help"}
        members = (group.resolve_command(context, [name])[1] for name in group.list_commands(context))
        groups += [member for member in members if hasattr(member, "list_commands")]
    assert len(groups) > 1


def test_every_parser_of_a_users_file_is_recorded() -> None:
    """If this fails for a new kind of file that users write, add the file's keys to ``user_files.py``."""
    sources = [path for path in ROOT.glob("node/glasslog_*/**/*.py") if "node_modules" not in path.parts]
    parsers = {path.stem for path in sources if "parse_table(" in path.read_text()}
    settings = {"allowlist_file", "contexts", "node_address", "plan_settings", "project_file", "watchlist"}
    facts = {"facts", "facts_file"}
    model_configurations = {"folder_warnings", "lineage_discovery"}  # formats that glasslog does not define
    assert parsers - {"text_files"} == settings | facts | model_configurations


# --- planted additions ---


def add_keyword(monkeypatch: pytest.MonkeyPatch, function: Callable[..., Any], annotation: object) -> None:
    """Give a function's signature the further keyword ``planted``."""
    signature = inspect.signature(function)
    planted = inspect.Parameter("planted", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=annotation)
    extended = signature.replace(parameters=[*signature.parameters.values(), planted])
    monkeypatch.setattr(function, "__signature__", extended, raising=False)
    monkeypatch.setitem(function.__annotations__, "planted", annotation)


def list_planted(section: str) -> set[str]:
    """Leave out other unapproved additions, so that those fail only the one test that explains them."""
    return {addition for addition in find_unapproved(section) if "planted" in addition}


def test_planted_commands_and_parameters_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(command_table.ALIASES, "planted", "context list")
    add_keyword(monkeypatch, context_commands.list_contexts, Annotated[bool, typer.Option("--planted", hidden=True)])
    add_keyword(monkeypatch, context_commands.remove, Annotated[str, typer.Argument()])
    found = find_unapproved("commands")
    assert found >= {"command: planted", "option: context list --planted", "argument: context remove 2"}
    assert "option: planted --planted" not in found


def test_planted_keys_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    class ExtendedConfig(NodeConfig):
        planted: bool = False

    monkeypatch.setattr(user_files, "NodeConfig", ExtendedConfig)
    monkeypatch.setitem(allowlist._FILE_KEYS, "planted", allowlist._FILE_KEYS["offline"])
    monkeypatch.setitem(allowlist._RULE_KEYS, "planted", allowlist._RULE_KEYS["partial"])
    monkeypatch.setattr(project_file, "_DATASET_KEYS", (*project_file._DATASET_KEYS, "planted"))
    monkeypatch.setattr(watchlist, "_FIELDS", (*watchlist._FIELDS, "planted"))
    files_by_key = {
        "planted": ("node configuration", "allowlist", "watchlist"),
        "allow.planted": ("allowlist",),
        "datasets.NAME.planted": ("glasslog.toml",),
    }
    expected = {f"key: {key} in {file}" for key, files in files_by_key.items() for file in files}
    assert list_planted("user files") == expected


def test_planted_python_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    add_keyword(monkeypatch, glasslog.pin, "bool")
    add_keyword(monkeypatch, glasslog.__getattr__("audit"), "bool")
    monkeypatch.setattr(PinFacts, "planted", property(lambda _self: None), raising=False)
    lazy_table = inspect.getclosurevars(glasslog.__getattr__).nonlocals["modules"]
    monkeypatch.setitem(lazy_table, "planted", "glasslog_api.version")
    monkeypatch.setattr("glasslog_api.version.planted", 1, raising=False)
    assert list_planted("modules") == {
        "Python argument: glasslog.pin(planted)",
        "Python argument: glasslog.audit(planted)",
        "Python name: PinFacts.planted",
        "Python name: glasslog.planted",
    }


def test_planted_public_module_is_found(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    package = tmp_path / "glasslog_lab"
    package.mkdir()
    for name in ("planted.py", "_planted.py"):
        (package / name).touch()
    monkeypatch.setattr(glasslog_lab, "__file__", str(package / "__init__.py"))
    assert list_planted("public modules") == {"Python module: glasslog_lab.planted"}


class Options(TypedDict, total=False):
    planted: bool


def take_options(**options: Unpack[Options]) -> None: ...


def test_unpacked_keywords_are_arguments() -> None:
    surface = {"modules": {"glasslog": {"take_options": modules.describe_name(take_options)}}}
    assert "Python argument: glasslog.take_options(planted)" in list_items(surface)

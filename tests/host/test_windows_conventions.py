"""Quoting, paths and system requirements as on Windows. The extended tier also runs them under Wine."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from glasslog_artifacts import file_names
from glasslog_cli import system_requirements
from glasslog_cli.command_table import build_tree
from glasslog_cli.system_requirements import NEED_LINUX, NEED_LINUX_OR_MACOS
from glasslog_host import shell_commands, text_files
from glasslog_host.shell_commands import format_command, quote_word, split_words
from support.command_line import run_cli
from support.paths import SPECS


@pytest.fixture
def on_windows(monkeypatch):
    for module in (shell_commands, text_files, file_names):
        monkeypatch.setattr(module, "os", SimpleNamespace(name="nt", environ={}))


@pytest.mark.parametrize(
    ("word", "quoted"),
    [
        (r"C:\models\a", r"C:\models\a"),
        ("acme@sponsor.example", "acme@sponsor.example"),
        (r"C:\my models", r'"C:\my models"'),
        ("my models\\", r'"my models\\"'),
        ("", '""'),
        ("{}", '"{}"'),
        ("@a", '"@a"'),
        ("a&b", '"a&b"'),
        ("it's $(calc)", "'it''s $(calc)'"),
    ],
)
def test_argument_is_quoted_for_windows_shells(on_windows, word, quoted):
    assert quote_word(word) == quoted


def test_paths_are_printed_as_they_are_typed(on_windows):
    assert (
        format_command("verify", "my model", policy=r"net\policy") == r'glasslog verify "my model" --policy net\policy'
    )
    assert text_files.quote("net\\policy\x1b") == r"'net\policy\x1b'"


def test_command_line_keeps_its_backslashes(on_windows):
    line = r'''"C:\Program Files\a.exe"  C:\it's --to="b c" ""'''
    assert split_words(line) == [r"C:\Program Files\a.exe", r"C:\it's", "--to=b c", ""]
    with pytest.raises(ValueError, match="closing"):
        split_words('a "b')


@pytest.mark.parametrize("name", ["C:/secret", "sub/C:secret", r"\secret", r"\\server\share", "config.json:stream"])
def test_drive_or_stream_escapes_a_folder_only_on_windows(request, name):
    assert not file_names.escapes_folder(name)
    request.getfixturevalue("on_windows")
    assert file_names.escapes_folder(name)


def test_requirements_name_commands_and_the_manual_lists_them():
    page = (SPECS / "start/install.md").read_text()
    for needs, names in (("Linux", NEED_LINUX), ("Linux or macOS", NEED_LINUX_OR_MACOS)):
        assert f"| {needs} | {', '.join(f'`{name}`' for name in names)} |" in page
    commands = {entry.name for entry in build_tree().list_descendants() if entry.target}
    assert {*NEED_LINUX, *NEED_LINUX_OR_MACOS} <= commands


@pytest.mark.parametrize(
    ("platform", "command", "fact"),
    [
        ("win32", "network testnet up", "`glasslog network testnet up` needs Linux, and this is Windows"),
        ("darwin", "init", "`glasslog init` needs Linux, and this is macOS"),
        ("win32", "record", "`glasslog record` needs Linux or macOS, and this is Windows"),
    ],
)
def test_command_is_refused_before_its_arguments_are_read_but_has_help(monkeypatch, platform, command, fact):
    monkeypatch.setattr(system_requirements, "sys", SimpleNamespace(platform=platform))
    assert run_cli(*command.split(), "--help").returncode == 0
    refused = run_cli(*command.split())
    assert (refused.returncode, refused.stderr.partition(". Next: ")[0]) == (2, f"UNIX-01 {fact}")

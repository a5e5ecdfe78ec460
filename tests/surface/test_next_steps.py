"""Every command that a message names exists, and has all that it needs.

A command is spelled by ``format_command``, or stands in a text: bare where it is to be typed, and then with all that it
needs, or between backticks where it is only named.
"""

from __future__ import annotations

import ast
import re
import shlex
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from glasslog_cli.command_dispatch import load_command
from glasslog_cli.command_table import build_tree
from glasslog_cli.help_format import list_spellings
from glasslog_host.shell_commands import format_command
from support.paths import ROOT

SPELLERS = {"format_command": (), "format_node_command": ("--node",)}
SOME = "SOMETHING"  # what only the running program knows
# "glasslog audit report" is the title of a document.
NAMED = re.compile(r"(?<!a )(`?)glasslog (?!audit report)([a-z][^,;:`()]*)")


ROOT_ENTRY = build_tree()


@cache
def load_parameters(name: str) -> list[Any]:
    return list(load_command(ROOT_ENTRY.descend(name.split())[0]).params)


def find_fault(words: Sequence[str], *, whole: bool) -> str | None:
    """Return what is wrong with a command; it lacks nothing where it is ``whole``."""
    entry, rest = ROOT_ENTRY.descend(words)
    if not entry.target:
        is_named = not whole or "--help" in words or entry.name == "help" or SOME in rest[:1]
        return None if is_named else "there is no such command"
    parameters = load_parameters(entry.name)
    by_name = {name: each for each in parameters for name in (*each.opts, *each.secondary_opts) if name[0] == "-"}
    given = {word for word in rest if word.startswith("-")} - {"--help", "--"}
    for name in sorted(given):
        if name not in by_name:
            return f"it has no {name}"
        if name not in (*list_spellings(by_name[name]), *by_name[name].secondary_opts):
            return f"{name} is not its first spelling"
    if not whole or "--help" in words:
        return None
    options = [by_name[name] for name in given]
    values = len(rest) - sum(1 if option.is_flag else 2 for option in options)
    values += sum(not option.expose_value and option.name != "node_option" for option in options)  # --log, --policy
    arguments = [each for each in parameters if each.param_type_name == "argument"]
    lacks = [f"argument {number}" for number, each in enumerate(arguments, 1) if each.required and number > values]
    lacks += [each.opts[0] for each in by_name.values() if each.required and each not in options]
    return f"it lacks {lacks[0]}" if lacks else None


def read_text(node: ast.AST) -> str | None:
    """Return a text as it is read, with ``SOME`` for each value in it; None where it is none."""
    if isinstance(node, ast.Constant):
        return node.value if isinstance(node.value, str) else None
    if isinstance(node, ast.JoinedStr):
        return "".join(SOME if isinstance(part, ast.FormattedValue) else read_text(part) or "" for part in node.values)
    return None


@cache
def read_commands(source: str) -> list[tuple[int, list[str], bool]]:
    return list(list_commands(source))


def list_commands(source: str) -> Iterator[tuple[int, list[str], bool]]:
    """Yield the commands in a program: the line, the words, and whether it is to be typed as it is."""
    tree = ast.parse(source)
    passed = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}  # docstrings
    passed |= {id(part) for node in ast.walk(tree) if isinstance(node, ast.JoinedStr) for part in node.values}
    firsts = set(ROOT_ENTRY.children)
    for node in ast.walk(tree):
        text = None if id(node) in passed else read_text(node)
        for quoted, said in NAMED.findall(text or ""):
            words = said.split()
            if words[0] in firsts:
                yield getattr(node, "lineno"), words, not quoted  # noqa: B009 - a text has one
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in SPELLERS:
            if isinstance(node.args[0], ast.Starred):
                continue  # one speller in the other
            words = [read_text(part) or SOME for part in node.args]
            options = [option.arg for option in node.keywords if option.arg]
            named = [*(f"--{option.replace('_', '-')}" for option in options), *SPELLERS[node.func.id]]
            yield node.lineno, [*words, *(word for option in named for word in (option, SOME))], True


def find_faults(source: str) -> list[str]:
    found = ((line, words, find_fault(words, whole=whole)) for line, words, whole in read_commands(source))
    return [f"line {line}: glasslog {shlex.join(words)}: {fault}" for line, words, fault in found if fault]


@pytest.mark.extended
def test_every_command_that_is_named_exists_and_lacks_nothing() -> None:
    sources = [path for top in ("node", "protocol") for path in sorted((ROOT / top).rglob("*.py"))]
    found = {str(path.relative_to(ROOT)): find_faults(path.read_text()) for path in sources}
    assert {path: faults for path, faults in found.items() if faults} == {}
    assert sum(len(read_commands(path.read_text())) for path in sources) > 60


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ("x = 'fetch it again: glasslog log prove'", "it lacks argument 1"),
        ("x = f'Next: glasslog log prove {entry}'", "it lacks --output"),
        ("x = f'Next: glasslog log prove {entry} -o bundle'", None),
        ("x = 'as `glasslog log prove` writes it'", None),
        ("x = 'as `glasslog proof show` writes it'", None),  # a word that begins no command is no command
        ("x = 'as `glasslog log prove --fast` writes it'", "it has no --fast"),
        ("x = 'ask `glasslog log witness` for it'", None),
        ("x = 'glasslog log witness'", "there is no such command"),
        ("x = 'glasslog vault escrow split --help'", None),
        ("format_command('audit', log=log)", None),
        ("format_command('audit', node=node)", "it has no --node"),
        ("format_command('node', 'run', config=config)", "--config is not its first spelling"),
        ("format_command('audit', policy=policy)", "it lacks --log"),
        ("format_command('node', 'run', node=config)", None),
        ("format_node_command('node', 'run')", None),
    ],
)
def test_planted_command_is_judged(source: str, fault: str | None) -> None:
    assert [each.rpartition(": ")[2] for each in find_faults(source)] == ([] if fault is None else [fault])


def test_command_is_spelled_for_a_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    spelled = format_command("audit", Path("-my copy"), policy=Path("it's"), state=None, evidence_out="x")
    assert spelled == """glasslog audit './-my copy' --policy 'it'"'"'s' --evidence-out x"""
    monkeypatch.setenv("GLASSLOG_COMMAND", "a checkout/deploy/run")
    assert format_command("audit", log="copy") == "'a checkout/deploy/run' audit --log copy"

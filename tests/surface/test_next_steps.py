"""Every command that the source tells a person to run exists, with all that it needs: the next steps, above all.

A command is spelled by ``spell_command``, or stands in a text: bare where it is to be typed, and then with all that it
needs, or between backticks where it is only named.
"""

from __future__ import annotations

import ast
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from glasslog_host.commands import spell_command
from support.paths import ROOT
from surface.commands import describe_commands

SPELLERS = {"spell_command": (), "spell_for_node": ("--config",)}
SOME = "SOMETHING"  # what only the running program knows
NAMED = re.compile(r"(?<!a )(`?)glasslog ([a-z][^,;:`()]*)")


@cache
def commands() -> Mapping[str, Any]:
    return describe_commands()


def find_fault(words: Sequence[str], *, whole: bool) -> str | None:
    """Return what is wrong with a command; it lacks nothing where it is ``whole``."""
    taken = next((end for end in range(len(words), 0, -1) if " ".join(words[:end]) in commands()), 0)
    if not taken:
        is_group = any(name.startswith(f"{words[0]} ") for name in commands())
        return None if is_group and (not whole or "--help" in words) else "there is no such command"
    takes = commands()[" ".join(words[:taken])]
    given = {word for word in words[taken:] if word.startswith("-")} - {"--help", "--"}
    if unknown := given - takes["options"].keys():
        return f"it has no {unknown.pop()}"
    if not whole or "--help" in words:
        return None
    values = len(words) - taken - sum(1 if "takes" not in takes["options"][option] else 2 for option in given)
    held = {f"argument {number}" for number in range(1, values + 1)}
    same = [{name for name, one in takes["options"].items() if one is takes["options"][option]} for option in given]
    lacks = [need for need in takes["needs"] if need not in held.union(*same)]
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
    firsts = {name.partition(" ")[0] for name in commands()}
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
            options = ["in" if option.arg == "log" else option.arg for option in node.keywords if option.arg]
            named = [*(f"--{option.replace('_', '-')}" for option in options), *SPELLERS[node.func.id]]
            yield node.lineno, [*words, *(word for option in named for word in (option, SOME))], True


def find_faults(source: str) -> list[str]:
    found = ((line, words, find_fault(words, whole=whole)) for line, words, whole in read_commands(source))
    return [f"line {line}: glasslog {shlex.join(words)}: {fault}" for line, words, fault in found if fault]


def test_every_command_that_is_named_exists_and_lacks_nothing() -> None:
    sources = [path for top in ("node", "protocol") for path in sorted((ROOT / top).rglob("*.py"))]
    found = {str(path.relative_to(ROOT)): find_faults(path.read_text()) for path in sources}
    assert {path: faults for path, faults in found.items() if faults} == {}
    assert sum(len(read_commands(path.read_text())) for path in sources) > 60


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ("x = 'fetch it again: glasslog prove'", "it lacks argument 1"),
        ("x = f'Next: glasslog prove {entry}'", "it lacks --output"),
        ("x = f'Next: glasslog prove {entry} -o bundle'", None),
        ("x = 'as `glasslog prove` writes it'", None),
        ("x = 'as `glasslog proof show` writes it'", None),  # a word that begins no command is no command
        ("x = 'as `glasslog prove --fast` writes it'", "it has no --fast"),
        ("x = 'ask `glasslog witness` for it'", None),
        ("x = 'glasslog witness'", "there is no such command"),
        ("x = 'glasslog escrow split --help'", None),
        ("spell_command('audit', log=log)", "it has no --in"),
        ("spell_command('audit', policy=policy)", "it lacks argument 1"),
        ("spell_command('node', 'run', config=config)", None),
        ("spell_for_node('node', 'run')", None),
    ],
)
def test_planted_command_is_judged(source: str, fault: str | None) -> None:
    assert [each.rpartition(": ")[2] for each in find_faults(source)] == ([] if fault is None else [fault])


def test_command_is_spelled_for_a_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    spelled = spell_command("audit", Path("-my copy"), policy=Path("it's"), state=None, evidence_out="x")
    assert spelled == """glasslog audit './-my copy' --policy 'it'"'"'s' --evidence-out x"""
    monkeypatch.setenv("GLASSLOG_COMMAND", "a checkout/deploy/run")
    assert spell_command("find", "aa", log="copy") == "'a checkout/deploy/run' find aa --in copy"

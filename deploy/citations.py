"""Find the specification's rules and the comments that cite them, for tests and for ``specs/reference/rules.md``.

A rule is defined by a paragraph of ``specs/**/*.md`` that starts with its bold id, ``**A8.**``. It is cited by that id.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SPECS = ROOT / "specs"

STATED = re.compile(r"^\*\*([A-Z]\d+)\.\*\*", re.MULTILINE)
_FIRST_LINE = re.compile(r"^\*\*([A-Z]\d+)\.\*\* +(.+)", re.MULTILINE)  # the first line is the rule's first sentence
_LINK = re.compile(r"\[([^]]+)\]\([^)]+\)")
CITED = re.compile(r"\b((?!F(?:16|32|64)\b)[A-HJ-Z][1-9]\d?)\b")  # F32 is a dtype
_COMMENT_OR_STRING = re.compile(r"""#[^\n]*|("{3}|'{3}|"|')(?:[^"'\\]++|\\.|["'])*?\1""", re.DOTALL)


def read_comments(source: str) -> Iterator[tuple[int, str]]:
    """Yield a module's comments with their line numbers. ``tokenize`` takes twenty times as long."""
    line, counted = 1, 0
    for found in _COMMENT_OR_STRING.finditer(source):
        if found[0].startswith("#"):
            line, counted = line + source.count("\n", counted, found.start()), found.start()
            yield line, found[0]


def list_statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements in an AST node, including nested ones, without visiting expressions."""
    for part in ("body", "handlers", "cases", "orelse", "finalbody"):
        for statement in getattr(node, part, ()):
            yield statement
            yield from list_statements(statement)


def read_prose(source: str) -> list[tuple[int, str]]:
    """Return comments and docstrings with the line that each starts on."""
    return [*read_comments(source)] + [
        (node.lineno, node.value.value)
        for node in list_statements(ast.parse(source))
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)
    ]


@cache
def read_all_prose() -> list[tuple[Path, int, str]]:
    """Return the comments and docstrings of all Python files except this module's test."""
    paths = [path for folder in ("protocol", "node", "tests") for path in sorted((ROOT / folder).rglob("*.py"))]
    return [
        (path, line, text)
        for path in paths
        if path.name != "test_specs.py"
        for line, text in read_prose(path.read_text())
    ]


def find_citations(pattern: re.Pattern[str]) -> dict[str, list[tuple[str, int]]]:
    """Return the file and line of every citation in comments and docstrings, keyed by the cited id."""
    places = defaultdict[str, list[tuple[str, int]]](list)
    for path, line, text in read_all_prose():
        for cited in pattern.findall(text):
            places[cited].append((str(path.relative_to(ROOT)), line))
    return dict(places)


def read_stated() -> dict[str, list[str]]:
    """Return the pages that define each rule, by the rule's id."""
    stated = defaultdict[str, list[str]](list)
    for path in sorted(SPECS.rglob("*.md")):
        for rule in STATED.findall(path.read_text()):
            stated[rule].append(path.relative_to(SPECS).as_posix())
    return dict(stated)


def write_rules() -> str:
    """Return the page that links each rule to the code that implements it and to its tests."""
    cited = find_citations(CITED)
    lines = [
        "# Rule index",
        "",
        "Each rule of the specification is listed with the source files and tests whose comments cite it.",
        "`deploy/pages.py` generates this page from those comments.",
        "",
        "| rule | first sentence | implemented in | tested in |",
        "|---|---|---|---|",
    ]
    sentences = {
        rule: _LINK.sub(r"\1", sentence)  # its links are relative to another folder
        for page in SPECS.rglob("*.md")
        for rule, sentence in _FIRST_LINE.findall(page.read_text().replace("|", "\\|"))
    }
    for rule, (page, *_) in sorted(read_stated().items(), key=lambda item: (item[1], int(item[0][1:]))):
        files = list(dict.fromkeys(file for file, _ in cited.get(rule, [])))
        code, tests = (
            ", ".join(f"[{Path(file).stem}](../../{file})" for file in files if file.startswith("tests/") is is_test)
            for is_test in (False, True)
        )
        lines.append(f"| [{rule}](../{page}#{rule.lower()}) | {sentences[rule]} | {code} | {tests} |")
    return "\n".join(lines) + "\n"

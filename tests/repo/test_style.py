"""House style that no linter knows: names, reasons for exceptions, retired words, and a manual without history."""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

import pytest
from citations import list_statements, read_comments

from glasslog_api.version import __version__
from support.paths import ROOT, SPECS

NAMES_BANNED = {"utils", "util", "helpers", "helper", "common", "manager", "misc"}
RETIRED = re.compile(r'^"""(What|Who|Which|Whether)\b|\b(mend(s|ed)?|(lies|stands) in|by what right|data sets)\b')
# The manual also must not use these, except in code and in released names such as COINS-01 and coins.key.
RETIRED_IN_MANUAL = re.compile(
    r"\b(mend(s|ed)?|(lies?|stands?) in(?! for)|by what right|[Dd]ata sets?|anew|[Ss]trangers?|[Cc]oins?|[Ii]mprints?"
    r"|[Ll]iars?|[Dd]rills?|[Ww]ord sequences?|[Ff]irst weights)\b(?![.-]\w)|^This page (says|lists|describes)"
)
CODE_OR_LINK_TARGET = re.compile(r"(`+).+?\1|\]\([^)\s]+\)|<!--.*?-->", re.DOTALL)
RELEASE_ROW = re.compile(r"^\| (?P<version>\d+\.\d+\.\d+) \| `(?P<commit>\w+)` \|.*", re.MULTILINE)
# Only these parts of the manual may tell of earlier releases.
HISTORY_PAGES = ("specs/project/releases/*.md", "specs/project/changelog.md", "specs/protocol/versions.md")
HISTORY_PASSAGES = {
    "specs/project/compatibility.md": RELEASE_ROW,
    "specs/guides/runbooks/upgrade.md": re.compile(rf"from [\d.]+ to {re.escape(__version__)}"),
    "specs/README.md": re.compile(r"\[[\d.]+\]\(project/releases/[\d.]+md\)"),
}
# Other projects whose versions in the manual equal one of glasslog's.
FOREIGN_VERSION = re.compile(r"(rxnfp|CHGNet|tlog-tiles)`? v?[\d.]+")
# A model has earlier releases too, so those words alone are no finding.
HISTORY = re.compile(
    r"\b(earlier|older|old|previous) (glasslog|(releases?|versions?) of glasslog|readers|spellings?)\b"
    r"|\b(in|by|under|with) (an |the )?(earlier|older|first) releases?\b(?! (of|by)\b)"
    r"|\b(earlier|older|old|previous) (releases?|versions?) (wrote|used|accepted|refused|did|could|cannot)\b"
    r"|(\bglasslog|\bit|\bthey|`) used to\b|\bglasslog (no longer|now)\b|\b(formerly|deprecated)\b",
    re.IGNORECASE,
)
DIRECTIVE = re.compile(
    r"#\s*(?:noqa|type:\s*ignore|pragma: no \w+|fmt: \w+)(?::\s*[A-Z]+\d+(?:,\s*[A-Z]+\d+)*|\[[\w\-, ]*\])?"
)
OPTIONAL_PLURAL = re.compile(r"[}\d] (?:[a-z]+ )?[a-z]+\(e?s\)")
WORD = re.compile(r"[A-Za-z]{2,}")
# What judges bytes from outside; a fault in them is a ProtocolError, never an assertion.
JUDGES = ("decode", "parse", "verify", "check", "split", "read", "from_", "admit")

PYTHON_FOLDERS = ("protocol", "node", "tests", "deploy")


@dataclass
class Module:
    """A Python file, which is parsed at most once however many checks read it."""

    text: str

    @cached_property
    def statements(self) -> list[ast.AST]:
        """All statements, including nested ones."""
        return list(list_statements(ast.parse(self.text)))


Check = Callable[[Module], Iterator[str]]


def list_python(*folders: str) -> list[Path]:
    """Our Python files below the folders, sorted."""
    return sorted(
        path for folder in folders for path in (ROOT / folder).rglob("*.py") if "node_modules" not in path.parts
    )


def read_manual() -> dict[Path, str]:
    """The text of the README and of each page in ``specs/``, by its path in the checkout."""
    pages = [ROOT / "README.md", *sorted(SPECS.rglob("*.md"))]
    return {page.relative_to(ROOT): page.read_text(encoding="utf-8") for page in pages}


@cache
def compile_earlier_releases() -> re.Pattern[str]:
    """A pattern for the version and the commit of each release but the current one."""
    table = (SPECS / "project/compatibility.md").read_text(encoding="utf-8")
    names = list[str]()
    for row in RELEASE_ROW.finditer(table):
        if row["version"] == __version__:
            continue
        version = re.escape(row["version"])
        # Without its last part, a version looks like any other number.
        short = re.escape(row["version"].rpartition(".")[0])
        names.append(rf"(?<![\d.]){version}(?!\.?\d)")
        names.append(rf"\b(glasslog|release|since) {short}(?!\.?\d)")
        names.append(row["commit"])
    assert names, "compatibility.md has no table of releases"
    return re.compile("|".join(names), re.IGNORECASE)


def list_functions(module: Module) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    """Every function and method, nested ones too."""
    return (node for node in module.statements if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))


def find_unreasoned(module: Module) -> Iterator[str]:
    """A suppressed finding whose line does not say why (formatting directives need no reason)."""
    for line, comment in read_comments(module.text):
        if directives := DIRECTIVE.findall(comment):
            reason = WORD.findall(DIRECTIVE.sub("", comment))
            if len(reason) < 2 and not all("fmt:" in directive for directive in directives):
                yield f"{line}: {comment}"


def find_asserting_judge(module: Module) -> Iterator[str]:
    """A function that judges bytes from outside and asserts."""
    for function in list_functions(module):
        if function.name.lstrip("_").startswith(JUDGES):
            for node in ast.walk(function):
                if isinstance(node, ast.Assert):
                    yield f"{node.lineno}: assert in {function.name}"


def find_retired_words(module: Module) -> Iterator[str]:
    """A word for which the field has its own, or a module docstring that opens with a question word."""
    for number, line in enumerate(module.text.splitlines(), 1):
        if RETIRED.search(line):
            yield f"{number}: {line.strip()[:100]}"


def find_optional_plurals(module: Module) -> Iterator[str]:
    """A count whose noun has its plural ending in parentheses; ``count_of`` chooses the form."""
    for number, line in enumerate(module.text.splitlines(), 1):
        if found := OPTIONAL_PLURAL.search(line):
            yield f"{number}: {found[0]}"


def find_retired_words_in_page(source: str) -> Iterator[str]:
    """A word of a page's prose for which the field has its own."""
    prose = CODE_OR_LINK_TARGET.sub(lambda found: "_" + "\n" * found[0].count("\n"), source)
    for number, line in enumerate(prose.splitlines(), 1):
        if found := RETIRED_IN_MANUAL.search(line):
            yield f"{number}: {found[0]}"


def find_history_in_page(page: Path, source: str) -> Iterator[str]:
    """The name of an earlier release, or words that tell what one did, also in code blocks."""
    if any(page.full_match(pattern) for pattern in HISTORY_PAGES):
        return
    text = FOREIGN_VERSION.sub("", source)
    if passage := HISTORY_PASSAGES.get(page.as_posix()):
        text = passage.sub("", text)
    for number, line in enumerate(text.splitlines(), 1):
        if found := compile_earlier_releases().search(line) or HISTORY.search(line):
            yield f"{number}: {found[0]}"


FOLDERS_BY_CHECK: dict[Check, tuple[str, ...]] = {
    find_unreasoned: PYTHON_FOLDERS,
    find_asserting_judge: ("protocol",),
    find_retired_words: ("protocol", "node"),
    find_optional_plurals: ("protocol", "node"),
}


@pytest.fixture(scope="module")
def findings() -> dict[Check, list[str]]:
    """Run all checks in one pass over the Python files, because parsing takes most of the time."""
    result: dict[Check, list[str]] = {check: [] for check in FOLDERS_BY_CHECK}
    for path in list_python(*PYTHON_FOLDERS):
        module, file = Module(path.read_text(encoding="utf-8")), path.relative_to(ROOT)
        for check, folders in FOLDERS_BY_CHECK.items():
            if file.parts[0] in folders:
                result[check] += [f"{file.as_posix()}:{found}" for found in check(module)]
    return result


@pytest.mark.parametrize("check", FOLDERS_BY_CHECK)
def test_python_files_keep_the_style(findings: dict[Check, list[str]], check: Check) -> None:
    assert findings[check] == []


def test_manual_uses_the_standard_vocabulary() -> None:
    texts = read_manual()
    assert [f"{page}:{found}" for page, text in texts.items() for found in find_retired_words_in_page(text)] == []


def test_manual_does_not_tell_of_earlier_releases() -> None:
    texts = read_manual()
    assert [f"{page}:{found}" for page, text in texts.items() for found in find_history_in_page(page, text)] == []


def test_modules_are_named_for_what_they_do() -> None:
    modules = list_python(*PYTHON_FOLDERS)
    names = {path: {*path.stem.split("_"), *path.parent.name.split("_")} for path in modules}
    assert [str(path) for path, words in names.items() if words & NAMES_BANNED] == []


@pytest.mark.parametrize(
    ("check", "planted"),
    [
        (find_retired_words, '"""Who may write."""\n'),
        (find_retired_words, "x = 1  # the key lies in the vault\n"),
        (find_optional_plurals, 'x = f"{count} file(s)"\n'),
        (find_unreasoned, "import os  # noqa: F401\n"),
        (find_unreasoned, "x: int = ''  # type: ignore[assignment]\n"),
        (find_asserting_judge, "def _decode_it(data):\n    assert data\n"),
    ],
)
def test_planted_fault_is_found(check: Check, planted: str) -> None:
    assert list(check(Module(planted)))


@pytest.mark.parametrize("planted", ["Run `glasslog`.\nThe key lies in the `vault`.\n", "## Data sets\n"])
def test_planted_fault_in_a_page_is_found(planted: str) -> None:
    assert list(find_retired_words_in_page(planted))


@pytest.mark.parametrize(
    ("page", "planted"),
    [
        ("README.md", "Stores had no checksums before 0.8.0."),
        ("README.md", "```sh\npip install glasslog==0.7.0\n```"),
        ("README.md", "Since 0.7, a kit has the field `job`."),
        ("README.md", "Check out `e0ebf7c3c` for the baseline."),
        ("README.md", "This was slower in earlier releases."),
        ("README.md", "Older versions wrote no such field."),
        ("README.md", "Old readers skip this field."),
        ("README.md", "`publish` used to keep only the last base."),
        ("specs/README.md", "The explorer came with 0.2.0."),
        ("specs/project/compatibility.md", "Only 0.1.0 has no `--version`."),
        ("specs/guides/runbooks/upgrade.md", "0.8.0 cannot open that store again."),
    ],
)
def test_planted_history_in_a_page_is_found(page: str, planted: str) -> None:
    assert list(find_history_in_page(Path(page), planted))


@pytest.mark.parametrize(
    ("page", "fine"),
    [
        ("README.md", f"Install glasslog {__version__}, libp2p 0.8.1 and `rxnfp` 0.1.0 on 10.0.1.0."),
        ("README.md", "An earlier release by the author has this version, and its key can no longer write."),
        ("README.md", "A store of version 7 is migrated. No GPU was used to test this."),
        ("specs/project/releases/0.9.0.md", "`publish` used to keep only the last base, as in 0.8.0."),
        ("specs/project/compatibility.md", "| 0.8.0 | `e0ebf7c3` | the last release |"),
        ("specs/guides/runbooks/upgrade.md", f"This page goes from 0.8.0 to {__version__}."),
    ],
)
def test_other_versions_and_the_pages_about_releases_are_left_alone(page: str, fine: str) -> None:
    assert not list(find_history_in_page(Path(page), fine))


@pytest.mark.parametrize(
    ("check", "fine"),
    [
        (find_unreasoned, "import os  # noqa: F401  re-exported for readers\n"),
        (find_unreasoned, "x: int = ''  # type: ignore[assignment]  # the stub is wrong here\n"),
        (find_unreasoned, "x = [1]  # fmt: skip\n"),
        (find_asserting_judge, "def step(x):\n    assert x\n"),
    ],
)
def test_what_is_fine_is_left_alone(check: Check, fine: str) -> None:
    assert not list(check(Module(fine)))


def test_retired_words_in_code_and_link_targets_are_left_alone() -> None:
    page = "The type `coins` has a [schema](coins.cddl).\n\n```text\nimprint\n```\n"
    assert not list(find_retired_words_in_page(page))

"""A pytest plugin that prints how to install the packages of the tests if one is missing.

conftest.py imports this first, so it needs only pytest and the standard library. PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import re
import sys
import tomllib
from importlib.metadata import distributions

import pytest

from support.paths import ROOT

# specs/project/contributing.md has the same recipe.
RECIPE = """\
python -m pip install --upgrade pip
python -m pip install --editable '.[all]' --group build --group pytest --group test --group docs
python -m pip install --no-deps --group libp2p
"""
ADVICE = f"Next: run these commands in the checkout, with your virtual environment active:\n\n{RECIPE}"
_MISSING_IMPORT = re.compile(r"^E +(?:\S+\.)?(?:ModuleNotFoundError|PackageNotFoundError): ", re.MULTILINE)


def normalize_name(requirement: str) -> str:
    name = re.match(r"[\w.-]+", requirement)[0]
    return re.sub(r"[._]", "-", name).lower()


def list_missing_packages() -> list[str]:
    """Return what the README's tests need and this environment lacks."""
    table = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    extras = table["project"]["optional-dependencies"]
    groups = table["dependency-groups"]
    required = ["glasslog", *table["project"]["dependencies"], *groups["pytest"], *groups["libp2p"]]
    for extra in extras.keys() - {"s3"}:
        required += extras[extra]
    names = sorted(set(map(normalize_name, required)))
    return [name for name in names if not any(distributions(name=name))]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Cover the packages that only some of the other tests import."""
    reports = [*terminalreporter.stats.get("error", []), *terminalreporter.stats.get("failed", [])]
    if any(_MISSING_IMPORT.search(report.longreprtext) for report in reports):
        terminalreporter.line(f"A test could not import a module, so a package may be missing.\n{ADVICE}", yellow=True)


if missing := list_missing_packages():
    # For an ordinary exception in conftest.py, pytest would print a traceback.
    sys.exit(f"The tests need packages that {sys.executable} lacks: {', '.join(missing)}.\n{ADVICE}")

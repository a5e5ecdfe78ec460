"""The commands that tutorials and guides show neither parse glasslog's output nor wait in a loop.

If a page needs a value, give the command a selector, an output file or ``--wait`` instead.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from support.paths import SPECS

PAGES = sorted([*SPECS.glob("start/*.md"), *SPECS.glob("guides/**/*.md")])
_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
_BLOCK = re.compile(r"^( *)```sh\n(.*?)^\1```$", re.DOTALL | re.MULTILINE)
_FILTER = r"(?:awk|sed|grep|head|tail|cut|jq|python3? -c)\b"
_PLUMBING = re.compile(
    rf"\bglasslog .*\| *{_FILTER}"  # a filter on a command's output
    rf"|\$\( *{_FILTER}"  # a value from a file, such as saved output
    r"|\b(?:awk|jq|sed -n) "
    r"|\bpython3? -c .*\bjson\.load"
    r"|(?:^|[;|&] *)(?:until|while(?! read\b)) "
)


def find_plumbing(text: str) -> list[str]:
    """Return the offending lines of a page's shell blocks. Comments are hidden from readers, and do not count."""
    code = "".join(block for _, block in _BLOCK.findall(_COMMENT.sub("", text)))
    lines = code.replace("\\\n", " ").replace("|\n", "| ").splitlines()
    return [line.strip() for line in lines if _PLUMBING.search(line.strip())]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(SPECS)))
def test_no_visible_command_parses_output_or_waits_in_a_loop(page: Path) -> None:
    assert find_plumbing(page.read_text()) == []


@pytest.mark.parametrize(
    ("command", "is_plumbing"),
    [
        ("glasslog log list --csv |\n  tail -n 1", True),
        ("glasslog publisher admit $(tail -1 new.txt)", True),
        ("sed -n 2p checkpoint", True),
        ("""python -c 'import json; print(json.load(open("found.json"))["id"])'""", True),
        ("until glasslog network change check a.change; do sleep 2; done", True),
        ("sed -i 's/a/b/' config.toml", False),
        ('printf %s "$KEY" | glasslog publisher import -', False),
    ],
)
def test_plumbing_is_found_unless_it_is_hidden(command: str, is_plumbing: bool) -> None:
    assert bool(find_plumbing(f"1. Run:\n\n    ```sh\n    {command}\n    ```\n")) == is_plumbing
    assert find_plumbing(f"<!-- setup:\n{command}\n-->\n") == []

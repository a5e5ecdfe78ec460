"""The parts of the manual that are written from the code are what the code makes."""

from __future__ import annotations

import re
from pathlib import Path

import docs
import pages
import pytest
import python_reference

from glasslog.codes import list_families
from glasslog_cli.command_table import build_tree
from support.paths import ROOT
from surface import modules
from surface.codes import list_codes

# Released versions print these paths in their error messages.
PRINTED_PAGES = ("start/install", "reference/attestation-types", "protocol/log")


@pytest.fixture(scope="module")
def written() -> dict[str, str]:
    """The generated pages by name. Rendering takes seconds, so it must not happen when every worker collects."""
    return pages.render()


def test_pages_are_what_the_code_makes(written: dict[str, str]) -> None:
    stale = [name for name, text in written.items() if (pages.SPECS / name).read_text() != text]
    assert stale == [], "regenerate them: .venv/bin/python deploy/tools/pages.py"


@pytest.mark.parametrize("folder", pages.GENERATED_FOLDERS)
def test_generated_folder_has_its_files_and_no_others(written: dict[str, str], folder: str) -> None:
    there = {f"{folder}/{path.name}" for path in (pages.SPECS / folder).iterdir()}
    assert there == {name for name in written if name.startswith(f"{folder}/")}


def test_generated_page_says_so_near_its_top(written: dict[str, str]) -> None:
    whole = [name for name in written if re.fullmatch(r"reference/[a-z/-]+\.md", name)]
    assert [name for name in whole if "generated" not in written[name][:800].lower()] == []


def test_every_command_has_its_section_with_an_example(written: dict[str, str]) -> None:
    top = build_tree().children.values()
    expected = {"reference/commands.md": [entry for entry in top if entry.target]} | {
        f"reference/commands/{group.name}.md": [group, *group.list_descendants()] for group in top if not group.target
    }
    for page, entries in expected.items():
        sections = dict(re.findall(r"^#{1,3} glasslog ([a-z -]+)\n((?:(?!##).*\n)*)", written[page], re.MULTILINE))
        assert list(sections) == [entry.name for entry in entries]
        assert [entry.name for entry in entries if entry.target and "```sh" not in sections[entry.name]] == []


def test_every_promised_module_is_documented_under_its_current_name() -> None:
    promised = dict.fromkeys(modules.MODULES, ()) | modules.NAMES | {"glasslog": ()}
    current = {name: names for name, names in promised.items() if not re.match(r".*\.coins\.|glasslog_node", name)}
    assert current == python_reference.MODULES


def test_every_code_has_its_row(written: dict[str, str]) -> None:
    listed = re.findall(r"^\| ([A-Z0-9]+-\d+) \|", written["reference/errors.md"], re.MULTILINE)
    assert len(listed) == len(set(listed))
    known = {code for family in list_families().values() for code in family.codes}
    assert known <= set(listed)


def test_every_code_that_is_raised_is_explained(written: dict[str, str]) -> None:
    raised = {f"{family}-{number}" for family, numbers in list_codes().items() for number in numbers}
    explained = set(re.findall(r"^\| ([A-Z0-9]+-\d+) \|", written["reference/errors.md"], re.MULTILINE))
    assert raised - explained == set()


def test_every_grammar_names_the_file_that_it_is_written_from(written: dict[str, str]) -> None:
    named = {re.search(r"Written from (\S+)\.", text) for name, text in written.items() if name.endswith(".cddl")}
    assert all(one is not None and (pages.SPECS.parent / one[1]).is_file() for one in named)


def test_every_released_page_exists_or_redirects_to_one_that_does() -> None:
    redirects = docs.read_redirects(ROOT)
    released = Path(__file__).with_name("released_pages.txt").read_text().split()
    present = {page for page in (*released, *redirects.values()) if (ROOT / f"specs/{page}.md").is_file()}
    assert set(released) - present == redirects.keys()
    assert {*redirects.values(), *PRINTED_PAGES} <= present

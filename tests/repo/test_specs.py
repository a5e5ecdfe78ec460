"""Specification and code agree on what exists: every cited rule is stated, every stated rule is cited."""

from __future__ import annotations

import re

import pytest
from citations import CITED, ROOT, SPECS, STATED, find_citations, read_prose, read_stated

# Each file and the letter of the rules it states.
NORMATIVE = {
    "protocol/consensus.md": "A",
    "protocol/log.md": "L",
    "protocol/times.md": "O",
    "protocol/storage.md": "S",
    "protocol/wire.md": "W",
    "concepts/threat-model.md": "T",
    "protocol/secrecy.md": "X",
    "protocol/custody.md": "C",
    "protocol/attestations.md": "V",
    "protocol/weights.md": "K",
    "protocol/datasets.md": "D",
    "protocol/formats.md": "M",
    "protocol/claims.md": "Q",
    "protocol/verdict.md": "VD",
    "protocol/verification.md": "VF",
    "protocol/receipts.md": "R",
    "protocol/scrapi.md": "E",
    "protocol/mirror.md": "P",
    "protocol/report.md": "G",
    "protocol/witnessing.md": "N",
    "protocol/light-client.md": "U",
    "protocol/monitor.md": "MN",
    "protocol/watermark.md": "B",
    "protocol/weight-watermark.md": "WW",
    "protocol/withholding.md": "WH",
    "protocol/fingerprint.md": "F",
    "protocol/overlap.md": "H",
    "protocol/findings.md": "Z",
    "protocol/disputes.md": "DS",
    "protocol/answer.md": "AN",
    "protocol/register.md": "RG",
    "protocol/epochs.md": "Y",
    "protocol/online-reconfiguration.md": "RC",
    "protocol/search.md": "J",
    "protocol/publishers.md": "PB",
    "protocol/pins.md": "PN",
}

FILE_NAMED = re.compile(r"\bspecs/([a-z/-]+\.(?:md|cddl|qnt))")


@pytest.mark.parametrize("name", [*NORMATIVE, "protocol/wire.cddl"])
def test_normative_file_exists(name: str) -> None:
    assert (SPECS / name).stat().st_size > 0


@pytest.mark.parametrize(("name", "letter"), NORMATIVE.items())
def test_rules_are_numbered_without_gap_in_their_own_file(name: str, letter: str) -> None:
    stated = STATED.findall((SPECS / name).read_text())
    assert stated == [f"{letter}{number}" for number in range(1, len(stated) + 1)]
    assert stated


def test_index_lists_every_protocol_page_with_its_letter() -> None:
    """The site's build checks that the index lists every other page."""
    row = re.compile(r"^\| \[[^\]]+\]\(([a-z-]+\.md)\) \| ([A-Z]*) ?\|", re.MULTILINE)
    pages = [path.name for path in SPECS.glob("protocol/*.md") if path.name != "README.md"]
    assert sorted(row.findall((SPECS / "protocol/README.md").read_text())) == sorted(
        (name, NORMATIVE.get(f"protocol/{name}", "")) for name in pages
    )


def test_every_cited_rule_is_stated_once() -> None:
    stated = read_stated()
    assert {rule: files for rule, files in stated.items() if len(files) > 1} == {}
    assert {rule: places for rule, places in find_citations(CITED).items() if rule not in stated} == {}


def test_every_stated_rule_is_cited() -> None:
    cited = find_citations(CITED)
    assert [rule for rule in read_stated() if rule not in cited] == []


def test_every_spec_file_named_exists() -> None:
    named = find_citations(FILE_NAMED)
    for path in sorted(ROOT.glob("*.md")) + sorted(SPECS.rglob("*.md")):
        for name in FILE_NAMED.findall(path.read_text()):
            named.setdefault(name, []).append((path.name, 0))
    named.pop("coins.md", None)  # a released value of a finding's method, which the glossary maps
    assert {name: places for name, places in named.items() if not (SPECS / name).exists()} == {}


def test_citation_is_found_in_comments_and_docstrings_only() -> None:
    source = '"""Obeys A8 (specs/protocol/log.md)."""\nx = "L3"  # as S12 says\nT1 = 4\n'
    prose = " ".join(text for _, text in read_prose(source))
    assert CITED.findall(prose) == ["S12", "A8"]
    assert FILE_NAMED.findall(prose) == ["protocol/log.md"]

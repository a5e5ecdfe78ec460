"""The table of tamperings: originals pass, every row is found by its rule at its place, and no rule is without one."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from glasslog.audit import RULES
from glasslog.claims import CUSTODY_RULES
from system.tamperings.catalogue import ORIGINALS, list_rows
from system.tamperings.page import PAGE, render
from system.tamperings.row import Original, Tampering

pytestmark = pytest.mark.main

ROWS = list(list_rows())


@pytest.mark.parametrize("original", ORIGINALS, ids=lambda original: original.title)
def test_original_passes(original: Original[Any]) -> None:
    assert original.judge(original.make()) == []


@pytest.mark.parametrize(
    ("original", "row"), ROWS, ids=[f"{original.title}: {row.what} ({row.code})" for original, row in ROWS]
)
def test_tampering_is_found_by_its_rule_at_its_place(original: Original[Any], row: Tampering[Any]) -> None:
    row.check(original.find(row))


def test_no_rule_is_without_a_row() -> None:
    codes = {row.code for _, row in ROWS}
    assert codes >= {*RULES, *CUSTODY_RULES}, {*RULES, *CUSTODY_RULES} - codes
    assert len(ROWS) >= 60
    assert max(Counter((original.title, row.what) for original, row in ROWS).values()) == 1


def test_page_is_written_from_the_table() -> None:
    assert PAGE.read_text() == render(), "regenerate it: PYTHONPATH=tests python -m system.tamperings"

"""Licences by SPDX's grammar and list, held against PyPA's own reading of them."""

from __future__ import annotations

import runpy

import pytest
from hypothesis import given
from hypothesis import strategies as st
from packaging.licenses import InvalidLicenseExpression, canonicalize_license_expression

from glasslog.predicates.licences import check_licence, correct_licence, is_expression
from glasslog.predicates.name_suggestions import find_near
from support.paths import ROOT

WORDS = (
    "MIT",
    "Apache-2.0",
    "GPL-2.0+",
    "GPL-3.0-or-later",
    "AND",
    "OR",
    "WITH",
    "(",
    ")",
    "Classpath-exception-2.0",
    "LicenseRef-ours",
    "mit",
)


def test_list_is_the_one_that_the_locked_packaging_has() -> None:
    written = runpy.run_path(str(ROOT / "deploy/tools/licences.py"))
    assert written["FILE"].read_text() == written["render"](), "write it anew: deploy/tools/licences.py"


@given(st.lists(st.sampled_from(WORDS), max_size=9).map(" ".join))
def test_expression_is_what_packaging_takes_and_would_not_write_otherwise(text: str) -> None:
    try:
        written = canonicalize_license_expression(text)
    except InvalidLicenseExpression:
        written = None
    spaced = None if written is None else written.replace("(", "( ").replace(")", " )")
    assert is_expression(text) == (spaced == text)


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("Apache 2.0", "Apache-2.0"),
        ("apache-2.0", "Apache-2.0"),
        ("Apache License, Version 2.0", "Apache-2.0"),
        ("GPLv3", "GPL-3.0-only"),
        ("GPL v3+", "GPL-3.0-or-later"),
        ("gpl-3.0", "GPL-3.0-only"),
        ("mit", "MIT"),
        ("The MIT License", "MIT"),
        ("cc-by-4.0", "CC-BY-4.0"),
        ("CC BY 4.0", "CC-BY-4.0"),
        ("BSD 3-Clause", "BSD-3-Clause"),
        ("mit or apache-2.0", "MIT OR Apache-2.0"),
        ("(MIT and isc)", "(MIT AND ISC)"),
        ("gpl-2.0 with classpath-exception-2.0", "GPL-2.0-only WITH Classpath-exception-2.0"),
    ],
)
def test_other_spelling_is_understood(text: str, meant: str) -> None:
    assert correct_licence(text) == meant
    assert check_licence(text) == f"did you mean {meant}?"


@pytest.mark.parametrize("text", ["BSD", "llama3.1", "openrail", "other", "MIT OR", "", "proprietary", "CC-BY-5.0"])
def test_what_cannot_be_known_is_not_guessed(text: str) -> None:
    assert correct_licence(text) is None
    assert "did you mean" not in (check_licence(text) or "")


@pytest.mark.parametrize("text", ["MIT", "LicenseRef-ours", "DocumentRef-a:LicenseRef-b", "GPL-3.0+", "((MIT))"])
def test_expression_has_nothing_against_it(text: str) -> None:
    assert (check_licence(text), correct_licence(text)) == (None, text)


@pytest.mark.parametrize(
    ("name", "known", "near"),
    [
        ("licence", "license", True),
        ("recordRoot", "recordsRoot", True),
        ("base_model", "baseModel", True),
        ("url", "uri", True),
        ("steps", "step", True),
        ("SHA-256", "sha256", True),
        ("modle", "model", True),
        ("md4", "md5", False),
        ("sha3_256", "sha2_256", False),
        ("lastStepLoss", "lastStep", False),
        ("x", "uri", False),
        ("license", "license", False),
        ("l" * 10_000, "license", False),
    ],
)
def test_slip_is_told_from_another_name(name: str, known: str, near: bool) -> None:
    assert find_near(name, [known, "somethingElse"]) == (known if near else None)

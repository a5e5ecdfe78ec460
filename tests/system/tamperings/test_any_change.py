"""Any change of a small published replica is found, in each of its forms (tests/system/tamperings/changes.py)."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from support.example_counts import few
from system.tamperings.changes import FORMS, changes

pytestmark = pytest.mark.journey


@pytest.mark.parametrize("form", FORMS)
def test_what_is_put_together_again_unchanged_is_intact(form: str) -> None:
    assert FORMS[form].judge(FORMS[form].make()) == "intact"


def test_bytes_after_a_stored_tile_are_found() -> None:
    form, name = FORMS["a store's rows"], "tiles/" + "00" * 9
    assert form.judge(form.make() | {name: form.make()[name] + b"\0"}) != "intact"


@pytest.mark.parametrize("form", FORMS)
@settings(max_examples=few(100), suppress_health_check=[HealthCheck.too_slow])
@given(data=st.data())
def test_any_change_is_found_or_is_of_what_nobody_trusts(form: str, data: st.DataObject) -> None:
    FORMS[form].check(data.draw(changes(FORMS[form].make())))

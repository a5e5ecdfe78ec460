"""Keep the landing tier from growing with every release."""

from __future__ import annotations

import pytest

from surface.stored import RELEASES

INTERMEDIATE_RELEASES = RELEASES[1:-1]


def pytest_itemcollected(item: pytest.Item) -> None:
    """Move a case to the extended tier if its release is neither the oldest nor the newest."""
    callspec = getattr(item, "callspec", None)  # only a test with parameters has one
    if callspec is None:
        return
    if any(value in INTERMEDIATE_RELEASES for value in callspec.params.values()):
        item.add_marker(pytest.mark.intermediate_release)

"""Where quint cannot be had the formal tests are skipped, and say so; in CI, or with GLASSLOG_FORMAL set, they fail."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from support.node_js import UnavailableError
from system.formal.tool import Quint, install_quint


@pytest.fixture(scope="session")
def quint() -> Iterator[Quint]:
    try:
        installed = install_quint()
    except UnavailableError as error:
        if os.environ.get("CI") or os.environ.get("GLASSLOG_FORMAL"):
            pytest.fail(str(error))
        pytest.skip(f"the formal model is not checked here: {error}")
    with installed.start() as started:
        yield started

"""PyPI's aics-tlog in an environment of its own."""

from __future__ import annotations

from pathlib import Path

import pytest

from support.third_party_clients import make_environment

RELEASE = "aics-tlog==0.2.1"


def install_oracle(pytestconfig: pytest.Config) -> Path:
    """The Python of an environment that holds aics-tlog and nothing else. Skips the test where it cannot be had."""
    name = RELEASE.replace("==", "-")
    return make_environment(pytestconfig, name, [RELEASE], "aics_tlog")

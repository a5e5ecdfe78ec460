"""``--publish``: what becomes public of a run besides digests, whether it was recorded here or is imported."""

from __future__ import annotations

from typing import Any

import typer

PUBLISHABLE = ("hyperparameters", "environment", "seed")


def list_publishable(*more: str) -> str:
    """Return the valid values of ``--publish`` as text, with ``more`` appended."""
    *before, last = (*PUBLISHABLE, *more)
    return f"{', '.join(before)} or {last}"


def publish_option(*more: str) -> Any:  # noqa: ANN401 - Typer's own type for options
    """Declare ``--publish``, which selects the details of a run that become public."""
    return typer.Option("--publish", help=f"Also publish these in plain text: {list_publishable(*more)}.")

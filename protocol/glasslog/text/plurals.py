"""Format a count with its noun, in the singular or the plural."""

from __future__ import annotations


def count_of(number: int, singular: str, plural: str | None = None) -> str:
    """Return a phrase such as ``1 file`` or ``1,200 files``. ``plural`` is needed unless it only adds an s."""
    return f"{number:,} {singular if number == 1 else plural or f'{singular}s'}"

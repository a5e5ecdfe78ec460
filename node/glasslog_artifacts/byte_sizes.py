"""Format a number of bytes for a message."""

from __future__ import annotations

_UNITS = ((10**12, "TB"), (10**9, "GB"), (10**6, "MB"), (10**3, "kB"))


def format_size(size: int) -> str:
    """Return a number of bytes in the largest decimal unit that fits."""
    return next((f"{size / unit:,.1f} {name}" for unit, name in _UNITS if size >= unit), f"{size} bytes")

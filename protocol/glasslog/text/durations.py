"""Write a duration for people to read."""

from __future__ import annotations


def format_duration(seconds: int) -> str:
    """Format a duration in the largest unit that it contains at least twice."""
    for unit, length in (("days", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{seconds} s"

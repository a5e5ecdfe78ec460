"""Read the rows of the answer about a model, as an object or as JSON."""

from __future__ import annotations

from typing import Any

from glasslog.claims.assessment.answer.rows import ModelAnswer


def list_items(answer: ModelAnswer | dict[str, Any] | None, *keys: str) -> list[dict[str, Any]]:
    """Return the items of the rows with these keys, or of all rows."""
    assert answer is not None
    value: Any = answer.to_value() if isinstance(answer, ModelAnswer) else answer
    return [item for row in value["rows"] if not keys or row["key"] in keys for item in row["items"]]


def read_rows(answer: ModelAnswer | dict[str, Any] | None, *keys: str) -> str:
    """Return the text of those items, one on each line."""
    return "\n".join(item["text"] for item in list_items(answer, *keys))


def list_cited(answer: ModelAnswer | dict[str, Any] | None, *keys: str) -> list[int]:
    """Return the log indices of those items."""
    return [index for item in list_items(answer, *keys) for index in item["indices"]]

"""Quote text that an author chose, so that it cannot pass for glasslog's own words."""

from __future__ import annotations

import re

_NAME_MAX = 100
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+/-]*")
_PLAIN_SOURCE = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:[A-Za-z0-9_.+/:~%=-]{1,250}")
_NAME_IN_SENTENCE_MAX = 80


def quote_text(text: str, most: int = _NAME_MAX) -> str:
    """Return at most ``most`` characters of a text in quotes, with quotes and invisible characters escaped."""
    return repr(text if len(text) <= most else f"{text[: most - 1]}…")


def quote_name(name: str) -> str:
    """Return a name as it is if it is one plain word, such as ``org/model-1.5b``, and otherwise in quotes."""
    return name if _PLAIN_NAME.fullmatch(name) else quote_text(name)


def quote_source(source: str) -> str:
    """Return a URI as it is if it is plain, such as ``hf://org/model``, and otherwise in quotes."""
    return source if _PLAIN_SOURCE.fullmatch(source) else quote_text(source)


def quote_title(name: str, version: str | None) -> str:
    """Return ``NAME@VERSION``, with each part in quotes unless it is one plain word."""
    return quote_name(name) if version is None else f"{quote_name(name)}@{quote_name(version)}"


def add_version(name: str, version: str | None) -> str:
    """Return ``NAME@VERSION`` for a sentence or a picture, which quotes or escapes it as a whole."""
    return name if version is None else f"{name}@{truncate(version)}"


def truncate(text: str, most: int = _NAME_IN_SENTENCE_MAX) -> str:
    """Truncate an author's text to ``most`` characters, and keep it from closing the quotation marks around it."""
    text = text.replace("“", "‘").replace("”", "’")  # noqa: RUF001  single quotation marks are meant
    return text if len(text) <= most else text[: most - 1] + "…"

"""Render a report as a single HTML file with no scripts or external resources, and all text escaped (G9, G13)."""

from __future__ import annotations

import re
from base64 import b64encode
from hashlib import sha256
from importlib.resources import files
from typing import Any

from jinja2 import Environment, FunctionLoader, StrictUndefined
from markupsafe import Markup

from glasslog.report import ReportDocument
from glasslog.text.sentences import say
from glasslog_reader.lineage.layout import Layout
from glasslog_reader.lineage.svg import draw_inline
from glasslog_reader.reporting.blocks import Block
from glasslog_reader.reporting.outline import lay_out_report
from glasslog_reader.reporting.safe_text import ISOLATED, find_direction

_DIGEST = re.compile(r"\b([0-9a-f]{64})\b")
_ENDS = re.compile(r"(?<=\w[./_:@])(?=[^\W\d])")  # where names may break; browsers already break after hyphens
_RUNS = re.compile(r"[^\s\0./_:@-]{30}(?=\w)")  # break long words, which would widen a table
_TEMPLATE, _STYLE = "report.html.j2", "report.css"


def render_page(document: ReportDocument, signature: bytes | None = None) -> bytes:
    """Return the report as UTF-8 HTML; ``signature`` is the examiner's signature file over the report's JSON."""
    environment = Environment(
        loader=FunctionLoader(_load), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    filters: dict[str, Any] = {"mark_up": _mark_up, "is_rtl": find_direction, "kind": _kind, "draw": _draw, "say": say}
    environment.filters.update(filters)
    style = _load(_STYLE)
    text = environment.get_template(_TEMPLATE).render(
        outline=lay_out_report(document, signature),
        style=Markup(style),  # noqa: S704 - our own file
        style_digest=b64encode(sha256(style.encode()).digest()).decode(),
        source=b64encode(document.to_json()).decode(),
    )
    return text.encode()


def _kind(block: Block) -> str:
    return type(block).__name__


def _draw(layout: Layout, name: str, words: str) -> Markup:
    return Markup(draw_inline(layout, name, words))  # noqa: S704 - escaped there


def _mark_up(text: str) -> Markup:
    """Return a block's text as HTML, with its isolated parts in ``bdi`` elements."""
    isolated = Markup('<bdi dir="{}">{}</bdi>')
    return Markup().join(
        isolated.format("rtl" if find_direction(part) else "ltr", _break_up(part)) if place % 2 else _break_up(part)
        for place, part in enumerate(ISOLATED.split(text))
    )


def _break_up(text: str) -> Markup:
    """Escape text, setting digests as code and adding line-break hints after punctuation and inside long words."""
    return Markup().join(
        Markup("<code>{}</code>").format(part)
        if place % 2
        else Markup("<wbr>").join(_RUNS.sub("\\g<0>\0", _ENDS.sub("\0", part)).split("\0"))
        for place, part in enumerate(_DIGEST.split(text))
    )


def _load(name: str) -> str:
    return (files("glasslog_reader.reporting") / name).read_text("utf-8")

"""Render a report as a single HTML file with no scripts or external resources, and all text escaped (G9)."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from hashlib import sha256
from importlib.resources import files
from typing import Any

from jinja2 import Environment, FunctionLoader, StrictUndefined
from markupsafe import Markup

from glasslog.claims.lineage import PartKind
from glasslog.report import ReportDocument
from glasslog.sentences import format_log_indices, say
from glasslog_reader._lineage.svg import draw_svg
from glasslog_reader._reporting import shared_wording as wording
from glasslog_reader._reporting.safe_text import SHOWN_MAX, show, show_lines

_ENDS = re.compile(
    r"(?<=\w[./_:@])(?=[^\W\d])"
)  # line-break opportunities inside names; browsers already break after hyphens
_RUNS = re.compile(r"[^\s\0./_:@-]{30}(?=\w)")  # break long words, which would widen a table
_TEMPLATE, _STYLE = "report.html.j2", "report.css"


def render_page(document: ReportDocument, signature: bytes | None = None) -> bytes:
    """Return the report as UTF-8 HTML; ``signature`` is the examiner's signature file over the report's JSON."""
    environment = Environment(
        loader=FunctionLoader(_load), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    filters: dict[str, Any] = {
        "show": _show, "plain": show, "lines": show_lines, "say": say, "places": format_log_indices,
        "heading": wording.title_section, "read": wording.read_dates, "date": wording.show_date,
        "dated": wording.describe_date, "newest": wording.describe_newest,
        "describe": wording.RESULTS.__getitem__, "about": wording.describe_about,
        "compared": wording.COMPARED.__getitem__,
        "grade": wording.grade, "kind": _label_kind,
        "tested": wording.title_tests, "tests": wording.list_tests, "verdict": wording.name_verdict,
        "tabulate": wording.tabulate_claims, "points": wording.title_points,
    }  # fmt: skip
    environment.filters.update(filters)
    style = _load(_STYLE)
    drawing = None
    if document.lineage is not None:
        svg = draw_svg(document.lineage, parts_max=wording.DRAWN_MAX, row_max=wording.ABREAST_MAX, alone=False)
        drawing = Markup(svg)  # noqa: S704 - escaped there
    text = environment.get_template(_TEMPLATE).render(
        document=document,
        digest=document.digest.hex(),
        style=Markup(style),  # noqa: S704 - our own file
        style_digest=b64encode(sha256(style.encode()).digest()).decode(),
        source=b64encode(document.to_json()).decode(),
        drawing=drawing,
        drawn_max=wording.DRAWN_MAX,
        sections=wording.SECTIONS,
        rules=wording.order_rules(document.custody_rules),
        signatures=[] if signature is None else json.loads(signature)["signatures"],
    )
    return text.encode()


def _label_kind(kind: str) -> str:
    return PartKind(kind).label


def _show(text: object, most: int = SHOWN_MAX) -> Markup:
    """Return safe HTML for untrusted text, with line-break hints after punctuation and inside long words."""
    parts = _RUNS.sub("\\g<0>\0", _ENDS.sub("\0", show(text, most))).split("\0")
    return Markup("<wbr>").join(parts)


def _load(name: str) -> str:
    return (files("glasslog_reader._reporting") / name).read_text("utf-8")

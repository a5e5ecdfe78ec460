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
from glasslog_reader._reporting import shared_wording
from glasslog_reader._reporting.safe_text import SHOWN_MAX, show, show_lines

_ENDS = re.compile(
    r"(?<=\w[./_:@])(?=[^\W\d])"
)  # line-break opportunities inside names; browsers already break after hyphens
_RUNS = re.compile(r"[^\s\0./_:@-]{30}(?=\w)")  # break long words, which would widen a table
_TEMPLATE, _STYLE = "report.html.j2", "report.css"


def render_page(document: ReportDocument, signature: bytes | None = None) -> bytes:
    """Return the page, UTF-8; ``signature`` is the examiner's signature file over the document's JSON."""
    environment = Environment(
        loader=FunctionLoader(_load), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    filters: dict[str, Any] = {
        "show": _show, "plain": show, "lines": show_lines, "say": say, "places": format_log_indices,
        "heading": shared_wording.title_section, "read": shared_wording.read_dates, "date": shared_wording.show_date,
        "dated": shared_wording.describe_date, "newest": shared_wording.describe_newest,
        "describe": shared_wording.RESULTS.__getitem__, "about": shared_wording.describe_about, "compared": shared_wording.COMPARED.__getitem__,
        "grade": shared_wording.grade, "kind": lambda kind: PartKind(kind).label,
        "tested": shared_wording.title_tests, "tests": shared_wording.list_tests, "verdict": shared_wording.name_verdict,
        "tabulate": shared_wording.tabulate_claims, "points": shared_wording.title_points,
    }  # fmt: skip
    environment.filters.update(filters)
    style = _load(_STYLE)
    drawing = None
    if document.lineage is not None:
        svg = draw_svg(
            document.lineage, parts_max=shared_wording.DRAWN_MAX, row_max=shared_wording.ABREAST_MAX, alone=False
        )
        drawing = Markup(svg)  # noqa: S704 - escaped there
    text = environment.get_template(_TEMPLATE).render(
        document=document,
        digest=document.digest.hex(),
        style=Markup(style),  # noqa: S704 - our own file
        style_digest=b64encode(sha256(style.encode()).digest()).decode(),
        source=b64encode(document.to_json()).decode(),
        drawing=drawing,
        drawn_max=shared_wording.DRAWN_MAX,
        sections=shared_wording.SECTIONS,
        rules=shared_wording.order_rules(document.custody_rules),
        signatures=[] if signature is None else json.loads(signature)["signatures"],
    )
    return text.encode()


def _show(text: object, most: int = SHOWN_MAX) -> Markup:
    """Return safe HTML for untrusted text, with line-break hints after punctuation and inside long words."""
    parts = _RUNS.sub("\\g<0>\0", _ENDS.sub("\0", show(text, most))).split("\0")
    return Markup("<wbr>").join(parts)


def _load(name: str) -> str:
    return (files("glasslog_reader._reporting") / name).read_text("utf-8")

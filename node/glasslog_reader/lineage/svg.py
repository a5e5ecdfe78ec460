"""Draw a lineage as SVG, either inside an HTML report or as a standalone file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from xml.etree import ElementTree as ET

from glasslog.claims import Terms
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ShownClaims, ShownLineage
from glasslog_reader.lineage.layout import (
    LINE_HEIGHT,
    NAME_SIZE,
    SMALL_SIZE,
    Arrow,
    Layout,
    Line,
    describe_lineage,
    lay_out,
    wrap,
)
from glasslog_reader.reporting.blocks import DASHED, INK, PAPER, SOFT, TONES
from glasslog_reader.reporting.safe_text import show
from glasslog_reader.reporting.shared_wording import tabulate_claims

_ROW_MAX = 6  # nodes per row in a standalone file
_NAME_LINES = 16  # in a standalone file: enough for the longest name that an attestation allows
_MARGIN, _LABEL_WIDTH, _CELL_WIDTH, _CELL_LETTERS = 16, 130, 270, 36  # of the table of claims
_HALO = {
    "paint-order": "stroke",
    "stroke": PAPER,
    "stroke-width": "5",
    "stroke-linejoin": "round",
}  # an outline that keeps edges from striking through labels
_FONT = "system-ui, 'Noto Sans', 'DejaVu Sans', sans-serif"
_DARK = """@media (prefers-color-scheme: dark) { text { fill: #f0f0f0 } .faint { fill: #c4c4c4 }
path, rect { stroke: #9db2d0 } rect { fill: #171e28 } .stated { fill: #1a2943 }
.flagged { fill: #35270f; stroke: #b47a20 } .label { stroke: #121212 } .paper { fill: #121212; stroke: none } }"""


def draw_svg(
    lineage: ShownLineage,
    *,
    parts_max: int,
    terms: Mapping[bytes, Terms] | None = None,
    claims: ShownClaims | None = None,
    cautions: Sequence[str] = (),
) -> str:
    """Return a lineage as an SVG file. It is legible without colour: kinds are labelled and unattested nodes dashed.

    Links found only by a test are dashed and have no arrowhead. ``terms`` adds sources and licences, and ``claims`` a
    table of competing claims. ``cautions`` about the log (L17) stand below the drawing.
    """
    brief = {digest.hex(): stated.brief for digest, stated in (terms or {}).items()}
    layout = lay_out(lineage, parts_max=parts_max, row_max=_ROW_MAX, name_lines=_NAME_LINES, terms=brief)
    header, wide, top = (None, 0, 0) if claims is None else _draw_claims(claims)
    width = max(layout.width + 2 * _MARGIN, wide)
    caveats = dict.fromkeys(caveat for link in lineage.tested for caveat in list_caveats(link.test))
    letters = int(width - 2 * _MARGIN) * _CELL_LETTERS // _CELL_WIDTH
    footer = [line for caveat in (*cautions, *caveats) for line in wrap(caveat, letters, len(caveat))]
    bottom = top + layout.height + 2 * _MARGIN
    more = f" {layout.left_out} more nodes are not shown." if layout.left_out else ""
    by_digest = {digest.hex(): stated for digest, stated in (terms or {}).items()}
    rights = "".join(
        f" {show(box.part.title, 60) or box.part.digest[:16]}: {show(str(by_digest[box.part.digest]))}."
        for box in layout.boxes
        if box.part.digest in by_digest
    )
    notes = "" if claims is None else f"{claims.heading}. {' '.join(claims.notes)} {show(claims.shown)} "
    words = notes + describe_lineage(lineage, parts_max) + rights + more + "".join(f" {line}" for line in cautions)
    svg = _begin(layout, "lineage", words, width, bottom + LINE_HEIGHT * len(footer))
    svg.set("style", "color-scheme: light dark")  # sets the browser's background around the drawing
    ET.SubElement(svg, "style").text = _DARK
    ET.SubElement(svg, "rect", {"class": "paper", "width": "100%", "height": "100%", "fill": PAPER})
    svg.extend([] if header is None else [header])
    _draw(
        ET.SubElement(svg, "g", {"transform": f"translate({(width - layout.width) / 2:.0f} {top + _MARGIN})"}), layout
    )
    for row, line in enumerate(footer):
        spot = {"x": str(_MARGIN), "y": f"{bottom + LINE_HEIGHT * row:.0f}"}
        ET.SubElement(svg, "text", spot | {"font-size": "12", "fill": INK}).text = line
    return ET.tostring(svg, encoding="unicode") + "\n"


def draw_inline(layout: Layout, name: str, words: str) -> str:
    """Return a layout as SVG for an HTML report, without the style sheet that its content policy forbids (G9).

    ``name`` is its class, which is unique on the page, and ``words`` its description for screen readers.
    """
    svg = _begin(layout, name, words, layout.width, layout.height)
    _draw(svg, layout)
    return ET.tostring(svg, encoding="unicode")


def _begin(layout: Layout, name: str, words: str, width: float, height: float) -> ET.Element:
    size = {"width": f"{width:.0f}", "height": f"{height:.0f}", "viewBox": f"0 0 {width:.0f} {height:.0f}"}
    look = {"class": name, "role": "img", "aria-labelledby": f"{name}-t {name}-d", "font-family": _FONT}
    svg = ET.Element("svg", {"xmlns": "http://www.w3.org/2000/svg"} | look | size)
    asked = layout.model
    model = "the model" if asked is None else show(asked.title, 60) or asked.digest[:16]
    ET.SubElement(svg, "title", {"id": f"{name}-t"}).text = f"Lineage of {model}"
    ET.SubElement(svg, "desc", {"id": f"{name}-d"}).text = words
    return svg


def _draw_claims(claims: ShownClaims) -> tuple[ET.Element, int, int]:
    """Draw competing claims to a model as an SVG group, one column each; return it with its width and height."""
    group, (heads, *rows) = ET.Element("g"), tabulate_claims(claims)
    y = 2 * LINE_HEIGHT

    def put(text: str, x: int, at: int, weight: str = "400") -> None:
        look = {"x": str(x), "y": str(at), "font-size": "12", "font-weight": weight, "fill": INK}
        ET.SubElement(group, "text", look).text = text

    for line in (claims.heading, *claims.notes):
        put(line, _MARGIN, y, "700")
        y += LINE_HEIGHT
    for head, *cells in zip(heads, *rows, strict=True):
        columns = [wrap(cell, _CELL_LETTERS, _NAME_LINES) for cell in cells]
        put(head, _MARGIN, y, "700")
        for column, lines in enumerate(columns):
            for row, line in enumerate(lines):
                put(line, _LABEL_WIDTH + _CELL_WIDTH * column, y + LINE_HEIGHT * row)
        y += LINE_HEIGHT * max(map(len, columns))
    put(show(claims.shown), _MARGIN, y, "700")
    return group, _LABEL_WIDTH + _CELL_WIDTH * max(2, len(rows)), y


def _draw(svg: ET.Element, layout: Layout) -> None:
    for arrow in layout.arrows:
        _draw_arrow(svg, arrow)
    for box in layout.boxes:
        tone, sides = TONES[box.tone], {"x": box.x, "y": box.y, "width": box.width, "height": box.height, "rx": 7}
        look = {"class": "unattested" if box.tone == "missing" else box.tone, "fill": tone.fill, "stroke": tone.line}
        look |= {"stroke-dasharray": "5 3"} if box.tone in DASHED else {}
        ET.SubElement(svg, "rect", {side: f"{value:.1f}" for side, value in sides.items()} | look)
        for line in box.lines:
            _write(svg, line, {})
    for arrow in layout.arrows:  # labels go on top of all edges
        for line in arrow.label:
            _write(svg, line, {"class": "label faint"} | _HALO)


def _draw_arrow(svg: ET.Element, arrow: Arrow) -> None:
    (x, y), *_ = arrow.curves[0]
    way = f"M{x:.1f} {y:.1f}"
    for _, *points in arrow.curves:
        way += "C" + " ".join(f"{x:.1f} {y:.1f}" for x, y in points)
    look = {"fill": "none", "stroke": SOFT, "stroke-width": "1.3"}
    if arrow.head:
        way += "M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in arrow.head)
    else:
        look["stroke-dasharray"] = "5 4"
    ET.SubElement(svg, "path", {"d": way} | look)


def _write(svg: ET.Element, line: Line, extra: dict[str, str]) -> None:
    spot = {"x": f"{line.x:.1f}", "y": f"{line.y:.1f}"} | ({"text-anchor": "middle"} if line.is_centred else {})
    name = {"font-size": str(NAME_SIZE), "font-weight": "700", "fill": INK}
    faint = {"class": "faint", "font-size": str(SMALL_SIZE), "fill": SOFT}
    ET.SubElement(svg, "text", spot | (name if line.is_name else faint) | extra).text = line.text

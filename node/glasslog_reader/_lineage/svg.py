"""Draw a lineage as SVG, either inside an HTML report or as a standalone file."""

from __future__ import annotations

from collections.abc import Mapping
from xml.etree import ElementTree as ET

from glasslog.claims import Terms
from glasslog.claims.lineage import PartKind
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ShownClaims, ShownLineage
from glasslog_reader._lineage.layout import BOX_WIDTH, LINE_HEIGHT, Arrow, Box, describe_lineage, lay_out, wrap
from glasslog_reader._reporting.safe_text import show
from glasslog_reader._reporting.shared_wording import tabulate_claims

_ROW_MAX = 6  # nodes per row in a standalone file
_NAME_LINES = 16  # in a standalone file: enough for the longest name that an attestation allows
_MARGIN, _LABEL_WIDTH, _CELL_WIDTH, _CELL_LETTERS = 16, 130, 270, 36  # of the table of claims
_INK, _FAINT, _LINE = "#1a1a1a", "#4a4a4a", "#44546a"
FILLS = {PartKind.MODEL.value: "#e8f0fb", PartKind.RUN.value: "#eef6ea", PartKind.DATASET.value: "#fdf3e1"}
_PAPER = "#ffffff"
_HALO = {
    "paint-order": "stroke",
    "stroke": _PAPER,
    "stroke-width": "7",
    "stroke-linejoin": "round",
}  # an outline that keeps edges from striking through labels
_FONT = "system-ui, 'Noto Sans', 'DejaVu Sans', sans-serif"
_DARK = """@media (prefers-color-scheme: dark) { text { fill: #f0f0f0 } .faint { fill: #c4c4c4 }
path, rect { stroke: #9db2d0 } .model { fill: #1d2b40 } .training-run { fill: #22331d } .data-set { fill: #3d3018 }
.label { stroke: #121212 } .paper { fill: #121212; stroke: none } }"""


def draw_svg(
    lineage: ShownLineage,
    *,
    parts_max: int,
    row_max: int = _ROW_MAX,
    alone: bool = True,
    terms: Mapping[bytes, Terms] | None = None,
    claims: ShownClaims | None = None,
) -> str:
    """Return the SVG of a lineage. It is legible without colour: kinds are labelled and unattested nodes dashed.

    Links found only by a test are dotted and have no arrowhead. ``terms`` adds sources and licences, and ``claims`` a
    table of competing claims. ``alone`` adds a dark-mode style sheet, which an HTML report's content policy forbids
    (G9).
    """
    brief = {digest.hex(): stated.brief for digest, stated in (terms or {}).items()}
    lines = _NAME_LINES if alone else 2
    layout = lay_out(lineage, parts_max=parts_max, row_max=row_max, name_lines=lines, terms=brief)
    header, wide, top = (None, 0, 0) if claims is None else _draw_claims(claims)
    caveats = dict.fromkeys(caveat for link in lineage.tested for caveat in list_caveats(link.test)) if alone else ()
    letters = int(layout.width - 2 * _MARGIN) * _CELL_LETTERS // _CELL_WIDTH
    footer = [line for caveat in caveats for line in wrap(caveat, letters, len(caveat))]
    height = layout.height + top + LINE_HEIGHT * len(footer)
    size = {"width": f"{max(layout.width, wide):.0f}", "height": f"{height:.0f}"}
    size["viewBox"] = f"0 0 {size['width']} {size['height']}"
    look = {"class": "lineage", "role": "img", "aria-labelledby": "lineage-t lineage-d", "font-family": _FONT}
    svg = ET.Element("svg", {"xmlns": "http://www.w3.org/2000/svg"} | look | size)
    asked = next((box.part for box in layout.boxes if box.asked), None)
    name = "the model" if asked is None else show(asked.name, 60) or asked.digest[:16]
    ET.SubElement(svg, "title", {"id": "lineage-t"}).text = f"Lineage of {name}"
    more = f" {layout.left_out} more nodes are not shown." if layout.left_out else ""
    by_digest = {digest.hex(): stated for digest, stated in (terms or {}).items()}
    rights = "".join(
        f" {show(box.part.name, 60) or box.part.digest[:16]}: {show(str(by_digest[box.part.digest]))}."
        for box in layout.boxes
        if box.part.digest in by_digest
    )
    notes = "" if claims is None else f"{claims.heading}. {' '.join(claims.notes)} {show(claims.shown)} "
    ET.SubElement(svg, "desc", {"id": "lineage-d"}).text = notes + describe_lineage(lineage, parts_max) + rights + more
    if alone:
        svg.set("style", "color-scheme: light dark")  # sets the browser's background around the drawing
        ET.SubElement(svg, "style").text = _DARK
        ET.SubElement(svg, "rect", {"class": "paper", "width": "100%", "height": "100%", "fill": _PAPER})
    drawing = svg
    if header is not None:
        svg.append(header)
        drawing = ET.SubElement(svg, "g", {"transform": f"translate({max(0, wide - layout.width) / 2:.0f} {top})"})
    for arrow in layout.arrows:
        _draw_arrow(drawing, arrow)
    for box in layout.boxes:
        _draw_box(drawing, box)
    for arrow in layout.arrows:  # labels go on top of all edges
        spot = {"x": f"{arrow.spot[0]:.1f}", "y": f"{arrow.spot[1]:.1f}"}
        ET.SubElement(
            drawing, "text", spot | {"class": "label faint", "font-size": "11", "fill": _FAINT} | _HALO
        ).text = arrow.label
    for row, line in enumerate(footer):
        spot = {"x": str(_MARGIN), "y": f"{layout.height + top + LINE_HEIGHT * row:.0f}"}
        ET.SubElement(svg, "text", spot | {"font-size": "12", "fill": _INK}).text = line
    return ET.tostring(svg, encoding="unicode") + "\n"


def _draw_claims(claims: ShownClaims) -> tuple[ET.Element, int, int]:
    """Draw competing claims to a model as an SVG group, one column each; return it with its width and height."""
    group, (heads, *rows) = ET.Element("g"), tabulate_claims(claims)
    y = 2 * LINE_HEIGHT

    def put(text: str, x: int, at: int, weight: str = "400") -> None:
        look = {"x": str(x), "y": str(at), "font-size": "12", "font-weight": weight, "fill": _INK}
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


def _draw_arrow(svg: ET.Element, arrow: Arrow) -> None:
    (x, y), *_ = arrow.curves[0]
    way = f"M{x:.1f} {y:.1f}"
    for _, *points in arrow.curves:
        way += "C" + " ".join(f"{x:.1f} {y:.1f}" for x, y in points)
    look = {"fill": "none", "stroke": _LINE, "stroke-width": "1.4"}
    if arrow.declared:
        x, y = arrow.curves[-1][-1]
        way += f"M{x - 5:.1f} {y - 8:.1f}L{x:.1f} {y - 1:.1f}L{x + 5:.1f} {y - 8:.1f}"
    else:
        look["stroke-dasharray"] = "2 5"
    ET.SubElement(svg, "path", {"d": way} | look)


def _draw_box(svg: ET.Element, box: Box) -> None:
    corner = {"x": f"{box.x:.1f}", "y": f"{box.y:.1f}", "rx": "5"}
    frame = corner | {"width": str(BOX_WIDTH), "height": f"{box.height:.0f}"}
    look = {"class": box.part.kind.replace(" ", "-"), "fill": FILLS[box.part.kind], "stroke": _LINE}
    width = {"stroke-width": "3" if box.asked else "1.3"}
    ET.SubElement(svg, "rect", frame | look | width | ({} if box.stated else {"stroke-dasharray": "6 4"}))
    for row, (line, is_name) in enumerate(box.lines):
        y = box.y + 18 + LINE_HEIGHT * row
        spot = {"x": f"{box.x + BOX_WIDTH / 2:.1f}", "y": f"{y:.1f}", "text-anchor": "middle"}
        name = {"font-size": "13", "font-weight": "700", "fill": _INK}
        faint = {"class": "faint", "font-size": "11", "fill": _FAINT}
        ET.SubElement(svg, "text", spot | (name if is_name else faint)).text = line

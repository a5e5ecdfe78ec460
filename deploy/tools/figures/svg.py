"""Write plain SVG. Every drawing has its own background, so it is legible on light and dark pages."""

from __future__ import annotations

from collections.abc import Iterable
from html import escape

INK, SOFT, RULE, PANEL, WHITE = "#1b1f24", "#505a66", "#d0d7de", "#f4f6f8", "#ffffff"
BLUE, ORANGE, GREEN = "#0b4f9e", "#b45309", "#116335"
_TINTS = {BLUE: "#e6effa", ORANGE: "#fdf1e2", GREEN: "#e7f3ec", SOFT: WHITE}
_SANS = "system-ui, 'Segoe UI', Helvetica, Arial, sans-serif"
_ARROWHEAD = (
    '<defs><marker id="head" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="6" markerHeight="6" orient="auto">'
    f'<path d="M0 0L10 5L0 10z" fill="{SOFT}"/></marker></defs>'
)

Point = tuple[float, float]


def tag(name: str, content: str = "", /, **attributes: str | float) -> str:
    """Return an element. Underscores in attribute names become hyphens; ``content`` is markup."""
    pairs = "".join(
        f' {key.replace("_", "-")}="{value if isinstance(value, str) else f"{round(value, 1):g}"}"'
        for key, value in attributes.items()
    )
    return f"<{name}{pairs}>{content}</{name}>" if content else f"<{name}{pairs}/>"


def document(title: str, width: int, height: int, parts: Iterable[str], background: str = WHITE) -> str:
    """Return an SVG file. Screen readers announce its ``title``."""
    frame = tag("rect", x=0.5, y=0.5, width=width - 1, height=height - 1, rx=8, fill=background, stroke=RULE)
    body = "\n".join(["", tag("title", escape(title, quote=False)), _ARROWHEAD, frame, *parts, ""])
    size = {"width": str(width), "height": str(height), "viewBox": f"0 0 {width} {height}"}
    return tag("svg", body, xmlns="http://www.w3.org/2000/svg", role="img", font_family=_SANS, **size) + "\n"


def text(
    x: float, y: float, words: str, *, size: int = 13, fill: str = INK, anchor: str = "middle", bold: bool = False
) -> str:
    """Return one line of text, with its baseline at ``y``."""
    weight = {"font_weight": "600"} if bold else {}
    return tag("text", escape(words, quote=False), x=x, y=y, font_size=size, fill=fill, text_anchor=anchor, **weight)


def line(start: Point, end: Point, stroke: str = RULE, **attributes: str | float) -> str:
    """Return a straight line."""
    return tag("line", x1=start[0], y1=start[1], x2=end[0], y2=end[1], stroke=stroke, **attributes)


def arrow(start: Point, end: Point) -> str:
    """Return an arrow."""
    return line(start, end, SOFT, stroke_width=1.5, marker_end="url(#head)")


def box(centre: Point, width: float, height: float, colour: str, *lines: str) -> str:
    """Return a box with centred lines of text, the first of which is its heading."""
    x, y = centre
    shape = {"x": x - width / 2, "y": y - height / 2, "width": width, "height": height}
    parts = [tag("rect", rx=6, fill=_TINTS[colour], stroke=colour, **shape)]
    for row, words in enumerate(lines):
        baseline = y + 5 + 18 * (row - (len(lines) - 1) / 2)
        parts.append(text(x, baseline, words, fill=SOFT) if row else text(x, baseline, words, size=14, bold=True))
    return "\n".join(parts)

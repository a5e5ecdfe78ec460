"""Render a report as a byte-for-byte reproducible PDF with embedded fonts and selectable text (G9, G13)."""

from __future__ import annotations

import json
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from importlib.resources import as_file, files
from pathlib import Path
from typing import NamedTuple

from fpdf import FontFace
from fpdf.enums import XPos, YPos

from glasslog.report import ReportDocument
from glasslog.text.sentences import say
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_reader.lineage.layout import NAME_SIZE, SMALL_SIZE, Layout, Line
from glasslog_reader.reporting.blocks import (
    DASHED,
    INK,
    LINE,
    PAPER,
    SOFT,
    TINT,
    TONES,
    Block,
    Bullets,
    Drawing,
    Facts,
    Outline,
    Panel,
    Row,
    Style,
    Table,
    Text,
)
from glasslog_reader.reporting.fonts import Face, subset_font
from glasslog_reader.reporting.outline import lay_out_report
from glasslog_reader.reporting.typesetting import Typesetter

_FAMILY = "DejaVu"
# Lengths are in millimetres, and font sizes in points.
_PIXEL = 25.4 / 96
_LEADING = 0.47  # a line's height for each point of its font
_ROOM = 24  # needed for a heading and its first lines or table row
_CAPTION = 8  # needed in addition before a table
_HEADING = 12  # needed for the heading of a drawing
_SHRINK = 0.7  # the smallest scale at which a drawing stays on the current page, relative to its usual one
_PADDING, _GAP = 2.4, 2.4  # inside and between panels
_LABEL = 24  # the width of the labels beside facts
_BETWEEN = 1.3  # between facts, and above and below the line between their rows
_FACT_SIZE = 9.5
_FACT_SIZE_MIN = 5.5
_ENTRY = 5.2  # the height of an entry of the contents
_DASHES = {"dash": 1.3, "gap": 0.9}


class _Look(NamedTuple):
    """A text style's font size, weight and colour, and the space around it outside a panel."""

    size: float
    weight: str = ""
    colour: str = INK
    before: float = 0
    after: float = 1.5


_LOOKS: dict[Style, _Look] = {
    "title": _Look(12, "B", after=0.2),
    "name": _Look(16, "B", before=0.5, after=2),
    "heading": _Look(11.5, "B", before=1.5, after=1.2),
    "subheading": _Look(9, "B", before=1.2, after=0.8),
    "value": _Look(10.5, "B"),
    "strong": _Look(9.5, "B"),
    "label": _Look(7.5, "B", SOFT),
    "plain": _Look(9),
    "small": _Look(8.2, after=0.6),
    "note": _Look(7.5, colour=SOFT, after=2),
    "reply": _Look(9, after=0.6),
}
_INSIDE = 0.5  # the space after a text in a panel


class _ReportPdf(Typesetter):
    """An A4 document that draws a report's blocks, with a footer on each page."""

    def __init__(self, feet: tuple[str, str], regular: Path, bold: Path, faces: Sequence[Face]) -> None:
        super().__init__(_FAMILY, regular, bold, faces)
        self._feet = feet
        self.c_margin = 0
        self.set_margins(17, 15, 17)
        self.set_auto_page_break(auto=True, margin=19)

    def footer(self) -> None:
        """Write the report's main limit, its digest and the page number."""
        self._ink(_Look(7, colour=SOFT))
        for y, text in ((-15, self._feet[0]), (-11.5, f"{self._feet[1]} · page {self.page_no()}")):
            self.set_xy(0, y)
            self.cell(self.w, 4, text, align="C")

    def write_outline(self, outline: Outline) -> None:
        """Write the summary, the contents and the sections, each with a bookmark."""
        self.add_page()
        self.start_section(say("page.summary"))
        self._write_all(outline.summary)
        if self.page == 1:  # a summary that overflows its page needs no page break
            self.add_page()
        self._begin(say("page.contents"), _ENTRY * len(outline.sections) + 12)
        page, top = self.page, self.y
        self.set_y(top + _ENTRY * len(outline.sections))
        starts = list[tuple[str, int, int]]()
        for section in outline.sections:
            first = section.blocks[0]
            room = self._scale(first.layout) * first.layout.height if isinstance(first, Drawing) else 0
            room = max(room, self._height(first, self.epw) if isinstance(first, Panel) else 0)
            room += _CAPTION if isinstance(first, Table) else 0
            link = self._begin(section.title, self.eph if section.begins_page else min(self.eph, _ROOM + 14 + room))
            starts.append((section.title, self.page, link))
            self._write_all(section.blocks)
        self._write_contents(starts, page, top)

    def _begin(self, title: str, room: float) -> int:
        """Start a section, on a new page if less than ``room`` is left, and return a link to it."""
        self._need(room)
        if self.y > self.t_margin:
            self.ln(3)
        self.start_section(title)
        link = self.add_link(y=self.y, page=self.page)
        self._write_text(Text(title, "heading"), is_inside=True)
        with self.local_context(draw_color=LINE):
            self.line(self.l_margin, self.y + 0.3, self.w - self.r_margin, self.y + 0.3)
        self.ln(2.5)
        return link

    def _write_contents(self, starts: Sequence[tuple[str, int, int]], page: int, top: float) -> None:
        """Fill in the space that was left for the contents, now that the page numbers are known."""
        last, self.page = self.page, page
        dots = {"dash": 0.2, "gap": 1}
        # fpdf2 sets the text's colour only if the fill colour differs.
        with self.local_context(fill_color=TINT, draw_color=SOFT, dash_pattern=dots):
            self.current_font_is_set_on_page = False
            self._ink(_LOOKS["plain"])
            for row, (title, number, link) in enumerate(starts):
                y = top + _ENTRY * row
                self.set_xy(self.l_margin, y)
                self.cell(self.epw - 10, _ENTRY, title)
                self.cell(10, _ENTRY, str(number), align="R")
                self.line(self.l_margin + self.measure_line(title) + 2, y + 3.7, self.x - 6, y + 3.7)
                self.link(self.l_margin, y, self.epw, _ENTRY, link)
        self.page, self.current_font_is_set_on_page = last, False

    def _write_all(self, blocks: Sequence[Block]) -> None:
        for block in blocks:
            match block:
                case Text():
                    self._write_text(block)
                case Bullets():
                    self._write_bullets(block)
                case Table():
                    self._write_table(block)
                case Facts():
                    self._write_facts(block)
                case Panel():
                    self._write_row([block])
                case Row():
                    self._write_row(block.panels)
                case Drawing():
                    self._write_drawing(block)

    def _ink(self, look: _Look, tone: str = "plain") -> None:
        self.set_font(_FAMILY, look.weight, look.size)
        self.set_text_color(look.colour if tone == "plain" else TONES[tone].ink)

    def _need(self, room: float) -> None:
        if self.y > self.t_margin and self.y + room > self.page_break_trigger:
            self.add_page()

    def _wrap(self, text: str, size: float, width: float = 0) -> None:
        self.multi_cell(width, size * _LEADING, text, align="L", new_x=XPos.LMARGIN, new_y=YPos.NEXT)

    def _write_text(self, text: Text, *, is_inside: bool = False) -> None:
        look = _LOOKS[text.style]
        if not is_inside and look.weight:  # a heading stays with what follows it
            self._need(_ROOM)
            self.ln(look.before)
        self._ink(look, text.tone)
        self.x = self.l_margin
        self._wrap(text.text, look.size, self.epw)
        self.ln(_INSIDE if is_inside else look.after)

    def _write_bullets(self, bullets: Bullets) -> None:
        look = _Look(8.5)
        for item in bullets.items:
            self._ink(look)
            self._need(min(self.count_lines(item, self.epw - 4), 4) * look.size * _LEADING)
            self.cell(4, look.size * _LEADING, "•")
            self._wrap(item, look.size)
            self.ln(0.7)
        self.ln(0.8)

    def _write_table(self, table: Table) -> None:
        """Write a table whose header row repeats on every page."""
        self._need(_ROOM + _CAPTION)
        self._write_text(Text(table.caption, "subheading"))
        self._ink(_Look(7.5))
        self.set_fill_color(PAPER)
        self.set_draw_color(LINE)
        with self.table(
            col_widths=tuple(table.widths),
            text_align="LEFT",
            v_align="TOP",
            line_height=3.6,
            padding=(0.8, 1),
            headings_style=FontFace(emphasis="BOLD", fill_color=TINT),
            first_row_as_headings=bool(table.heads),
            borders_layout="HORIZONTAL_LINES",
        ) as drawn:
            for cells in [table.heads, *table.rows] if table.heads else table.rows:
                drawn.row(list(cells))
        self.ln(2.5)

    # --- facts ---

    def _write_facts(self, facts: Facts) -> None:
        for (label, paragraphs), size in zip(facts.rows, self._fit_facts(facts), strict=True):
            self._need(2 * _BETWEEN + size * _LEADING)
            self._draw_separator()
            self._ink(_Look(8.5, "B", SOFT))
            self.cell(_LABEL, size * _LEADING, label)
            self._ink(_Look(size))
            with self._within(self.l_margin + _LABEL, self.epw - _LABEL):
                for paragraph in paragraphs:
                    self.x = self.l_margin
                    self._wrap(paragraph, size, self.epw)
                    self.ln(_BETWEEN)
            self.x = self.l_margin
        self._draw_separator()
        self._write_text(Text(facts.note))

    def _fit_facts(self, facts: Facts) -> list[float]:
        """Return each row's font size. If even the smallest do not fit this page, the rows continue on the next.

        The tallest row shrinks first, so that rivals' long statements do not make the other rows hard to read.
        """
        room = self.page_break_trigger - self.y - _BETWEEN - self._height(Text(facts.note), self.epw)
        rows = [paragraphs for _, paragraphs in facts.rows]
        sizes = [_FACT_SIZE] * len(rows)
        heights = [self._measure_facts(row, _FACT_SIZE) for row in rows]
        while sum(heights) > room:
            reducible = [place for place, size in enumerate(sizes) if size > _FACT_SIZE_MIN]
            if not reducible:
                break
            tallest = max(reducible, key=lambda place: heights[place])
            sizes[tallest] -= 1
            heights[tallest] = self._measure_facts(rows[tallest], sizes[tallest])
        return sizes

    def _measure_facts(self, paragraphs: Sequence[str], size: float) -> float:
        self._ink(_Look(size))
        lines = sum(self.count_lines(paragraph, self.epw - _LABEL) for paragraph in paragraphs)
        return lines * size * _LEADING + (len(paragraphs) + 1) * _BETWEEN

    def _draw_separator(self) -> None:
        with self.local_context(draw_color=LINE):
            self.line(self.l_margin, self.y, self.w - self.r_margin, self.y)
        self.ln(_BETWEEN)

    # --- panels ---

    def _height(self, block: Text | Row | Panel, width: float) -> float:
        """Return the height of a panel, or of a block inside one."""
        match block:
            case Text():
                look = _LOOKS[block.style]
                self._ink(look)
                return self.count_lines(block.text, width) * look.size * _LEADING + _INSIDE
            case Row():
                return max(self._height(panel, _share(width, block.panels)) for panel in block.panels) + _GAP
            case Panel():
                inner = sum(self._height(each, width - 2 * _PADDING) for each in block.blocks)
                return inner - _INSIDE + (0 if block.is_bar else 1.6 * _PADDING)

    def _write_row(self, panels: Sequence[Panel]) -> None:
        """Write panels side by side on one page. If no page can hold them, their blocks flow without frames."""
        height, width = self._height(Row(panels), self.epw) - _GAP, _share(self.epw, panels)
        if height > self.eph - _ROOM:
            self._write_all([block for panel in panels for block in panel.blocks])
            return
        self._need(height + 0.1)
        left, top = self.l_margin, self.y
        for column, panel in enumerate(panels):
            x, inset = left + column * (width + _GAP), 0 if panel.is_bar else 0.8 * _PADDING
            if panel.is_bar:
                with self.local_context(fill_color=TONES[panel.tone].line):
                    self.rect(x, top, 0.8, height, "F")
            else:
                self._frame((x, top, width, height), panel.tone, is_dashed=panel.tone == "missing")
            with self._within(x + _PADDING, width - 2 * _PADDING):
                self.set_y(top + inset)
                self._write_inside(panel.blocks)
        self.set_y(top + height + _GAP)

    def _write_inside(self, blocks: Sequence[Text | Row]) -> None:
        for block in blocks:
            if isinstance(block, Text):
                self._write_text(block, is_inside=True)
            else:
                self.ln(_GAP / 3)
                self._write_row(block.panels)
                self.set_y(self.y - _GAP / 3)

    @contextmanager
    def _within(self, x: float, width: float) -> Generator[None]:
        left, right = self.l_margin, self.r_margin
        self.l_margin, self.r_margin = x, self.w - x - width
        yield
        self.l_margin, self.r_margin = left, right

    def _frame(self, sides: tuple[float, float, float, float], tone: str, *, is_dashed: bool) -> None:
        colours, dashes = TONES[tone], _DASHES if is_dashed else None
        with self.local_context(draw_color=colours.line, fill_color=colours.fill, dash_pattern=dashes):
            self.rect(*sides, style="DF", round_corners=True, corner_radius=1.6)

    # --- drawings ---

    def _scale(self, layout: Layout) -> float:
        return min(_PIXEL, self.epw / layout.width, (self.eph - _ROOM - 14) / layout.height)

    def _write_drawing(self, drawing: Drawing) -> None:
        layout, scale = drawing.layout, self._scale(drawing.layout)
        fitting = (self.page_break_trigger - self.y - _HEADING - 0.1) / layout.height
        scale = fitting if _SHRINK * scale <= fitting < scale else scale
        self._need(max(_ROOM, _HEADING + layout.height * scale))
        self._write_text(drawing.heading)
        left, top = self.l_margin + (self.epw - layout.width * scale) / 2, self.y

        def write(line: Line, *, is_label: bool) -> None:
            pixels = NAME_SIZE if line.is_name else SMALL_SIZE
            size = 0.94 * pixels * scale * self.k  # the built-in font is wider than a screen's
            self._ink(_Look(size, "B", INK) if line.is_name else _Look(size, colour=SOFT))
            width = self.measure_line(line.text)
            x, y = left + line.x * scale - (width / 2 if line.is_centred else 0), top + (line.y - 0.85 * pixels) * scale
            if is_label:
                with self.local_context(fill_color=PAPER):
                    self.rect(x, y, width, pixels * scale, "F")
            self.set_xy(x, y)
            self.cell(width + 0.1, pixels * scale, line.text, align="L")

        for arrow in layout.arrows:
            with self.local_context(draw_color=SOFT, line_width=0.3, dash_pattern=None if arrow.head else _DASHES):
                for curve in arrow.curves:
                    self.bezier([(left + x * scale, top + y * scale) for x, y in curve], style="D")
                if arrow.head:
                    self.polyline([(left + x * scale, top + y * scale) for x, y in arrow.head])
        for box in layout.boxes:
            sides = left + box.x * scale, top + box.y * scale, box.width * scale, box.height * scale
            self._frame(sides, box.tone, is_dashed=box.tone in DASHED)
            for line in box.lines:
                write(line, is_label=False)
        for line in (line for arrow in layout.arrows for line in arrow.label):
            write(line, is_label=True)
        self.set_y(top + layout.height * scale + 1)


def _share(width: float, panels: Sequence[Panel]) -> float:
    return (width + _GAP) / len(panels) - _GAP


def render_pdf(
    document: ReportDocument,
    signature: bytes | None = None,
    fonts: Sequence[Path] = (),
    missing: set[str] | None = None,
) -> bytes:
    """Return the report as a PDF, dated by the examiner's clock; ``signature`` is the examiner's signature file.

    ``fonts`` are tried in order for characters that the built-in font lacks. Characters in no font are added to
    ``missing``.

    Raises:
        OperatingError: REPORT-10, one of the fonts cannot be used.
    """
    own, outline = files("glasslog_reader.reporting") / "fonts", lay_out_report(document, signature)
    letters = {ord(character) for character in json.dumps(document.to_value(), ensure_ascii=False)}
    date = _date(document.examiner.finished)
    with ExitStack() as stack:
        regular, bold = (stack.enter_context(as_file(own / f"DejaVuSans{style}.ttf")) for style in ("", "-Bold"))
        folder = stack.enter_context(temporary_folder())
        faces = [subset_font(path, letters, folder / f"{place}.ttf") for place, path in enumerate(fonts)]
        out = _ReportPdf((outline.footer, f"glasslog audit report {document.digest.hex()[:16]}…"), regular, bold, faces)
        out.set_lang("en")
        out.set_title(outline.title)
        out.set_creation_date(date)
        out.set_producer("glasslog")
        out.write_outline(outline)
        out.embed_file(
            bytes=document.to_json(),
            basename="report.json",
            desc="The report as data",
            mime_type="application/json",
            creation_date=date,
            modification_date=date,
        )
        if missing is not None:
            missing |= out.missing
        return bytes(out.output())


def _date(finished: str) -> datetime:
    try:
        return datetime.strptime(finished, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return datetime(1980, 1, 1, tzinfo=UTC)  # a bundle's date is untrusted

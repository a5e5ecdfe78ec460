"""Typeset text of any script in a PDF, with correct shaping, direction (UAX 9) and line breaks.

fpdf2 handles text in the built-in font. For other scripts it breaks lines only at spaces, separates letters from their
marks before shaping, and misorders nested directions. Such lines are therefore assembled here, shaped by HarfBuzz, and
only drawn by fpdf2.
"""

from __future__ import annotations

import math
import unicodedata
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib import import_module
from itertools import groupby
from pathlib import Path
from typing import Any, NamedTuple

from fpdf import FPDF
from fpdf.bidi import BidiParagraph
from fpdf.enums import Align, MethodReturnValue, TextDirection, TextMode, XPos, YPos
from fpdf.fonts import TTFFont
from fpdf.line_break import Fragment, TextLine
from fpdf.util import Padding

from glasslog_reader.reporting.fonts import Face
from glasslog_reader.reporting.safe_text import ISOLATES, UNSEEN, find_direction, is_combining

_DIRECTED = {"L", "R", "AL", "EN", "AN"}
_ROW_MAX = 200
find_script: Any = import_module("fontTools.unicodedata").script  # publishes no types
_STROKE = 0.03  # stroke width for synthetic bold, as a fraction of the font size
_LARGER = {"Arab": 1.2}  # scale factors for scripts that look small beside Latin
_PAUSES = " \u200b\u3000\u0f0b\u1361"  # a line may break after these; the last two are Tibetan and Ethiopic
_UNSPACED = ("Hani", "Hira", "Kana", "Bopo", "Yiii")  # scripts in which a line may end after almost any letter
_NEVER_FIRST = frozenset("ーぁぃぅぇぉっゃゅょゎゕゖァィゥェォッャュョヮヵヶ々〻ゝゞヽヾ\u00a0")
_OPENING, _CLOSING = ("Ps", "Pi"), ("Pe", "Pf", "Po")
_SHARED = ("Zyyy", "Zinh")  # ISO 15924 codes for characters shared between scripts


def find_levels(text: str) -> tuple[str, list[int]]:
    """Return a paragraph without Unicode directional isolates, and each character's bidi level (odd: right-to-left)."""
    base = TextDirection.RTL if find_direction(text) else TextDirection.LTR
    read = [
        letter
        for part in _split(text)
        for letter in BidiParagraph(part, base, preserve_bn_chars=True).get_characters_with_embedding_level()
        if letter.character not in ISOLATES
    ]
    return "".join(letter.character for letter in read), [letter.embedding_level for letter in read]


def _split(text: str) -> Iterator[str]:
    """Split a paragraph inside long runs of neutral characters, which would overflow fpdf2's recursion."""
    start = row = 0
    for at, character in enumerate(text):
        row = 0 if unicodedata.bidirectional(character) in _DIRECTED else row + 1
        if row > _ROW_MAX:
            yield text[start:at]
            start, row = at, 0
    yield text[start:]


class _Setting(NamedTuple):
    """The font, script and bidirectional embedding level of a character."""

    font: str
    script: str
    level: int


class _LeftToRightRun(Fragment):
    """A shaped run that can be copied. With fpdf2's ActualText for each cluster, PDFium misplaces Devanagari marks."""

    def _get_actual_texts(self, glyphs: Sequence[dict[str, Any]]) -> dict[int, str]:  # type: ignore[override]  # fpdf2's is static
        if [glyph["cluster"] for glyph in glyphs] == [*range(len(self.string))]:
            return {}
        return {0: f"/Span <</ActualText <FEFF{self.string.encode('utf-16-be').hex()}>>> BDC ", len(glyphs): "EMC "}


@dataclass(frozen=True, slots=True)
class _Paragraph:
    """A paragraph's text, with the font, script and direction of each character."""

    text: str
    settings: list[_Setting]

    def find_ends(self) -> Iterator[int]:
        """Yield the positions where a line may break."""
        for at in range(1, len(self.text)):
            before, after = self.text[at - 1], self.text[at]
            if after in _PAUSES or is_combining(after):
                continue
            if before in _PAUSES or (
                (self.settings[at - 1].script in _UNSPACED or self.settings[at].script in _UNSPACED)
                and after not in _NEVER_FIRST
                and unicodedata.category(after) not in _CLOSING
                and unicodedata.category(before) not in _OPENING
            ):
                yield at
        yield len(self.text)

    def split(self, start: int, end: int) -> list[tuple[str, _Setting]]:
        """Split a range of the text into runs with equal settings, in reading order."""
        runs = groupby(range(start, end), self.settings.__getitem__)
        return [("".join(self.text[at] for at in places), setting) for setting, places in runs]

    def trim(self, start: int, end: int) -> int:
        """Return the end of a range without its trailing spaces."""
        return start + len(self.text[start:end].rstrip())


class Typesetter(FPDF):
    """A PDF writer that can typeset every character in the built-in font or in one of the given fonts."""

    def __init__(self, family: str, regular: Path, bold: Path, faces: Sequence[Face]) -> None:
        super().__init__(format="A4")
        if faces:
            import_module("uharfbuzz")  # fail early if it is missing; fpdf2 would fail only when it first shapes text
        self.missing: set[str] = set()
        """Characters that no font has, and that were printed as code points."""
        self._family = family.lower()
        self.add_font(family, "", regular)
        self.add_font(family, "B", bold)
        self._faces = {f"given {place}": face for place, face in enumerate(faces)}
        for name, face in self._faces.items():
            self.add_font(name, "", face.path)
        self._own = frozenset(self._get_font(self._family).cmap) | {ord("\n")}
        self._letters = self._own.union(*(face.letters for face in faces))
        self._widths: dict[tuple[str, _Setting, str, float], float] = {}

    def fit(self, text: str) -> str:
        """Return text in which each character that no font has is replaced by its code point."""
        if self._own.issuperset(map(ord, text)) and UNSEEN.isdisjoint(text):
            return text
        fitted = list[str]()
        stays = False  # a zero-width character is kept if the letter before it is
        for character in text:
            if character not in UNSEEN:
                stays = ord(character) in self._letters or character in ISOLATES
                if not stays:
                    self.missing.add(character)
            fitted.append(character if stays else f"⟨U+{ord(character):04X}⟩")
        plain = "".join(character for character in fitted if character not in ISOLATES)
        return plain if self._own.issuperset(map(ord, plain)) else "".join(fitted)

    def multi_cell(self, w: float, h: float | None = None, text: str = "", *args: Any, **options: Any) -> Any:
        """Write wrapped text as fpdf2 does, right-aligning right-to-left paragraphs."""
        text = self.fit(text)
        if self._own.issuperset(map(ord, text)):
            return super().multi_cell(w, h, text, *args, **options)
        return self._put(w, h or self.font_size, text, **options)

    def cell(self, w: float | None = None, h: float | None = None, text: str = "", *args: Any, **options: Any) -> Any:
        """Write one line of text, as fpdf2 does."""
        text = self.fit(text)
        if self._own.issuperset(map(ord, text)):
            return super().cell(w, h, text, *args, **options)
        (line,) = self._break(text.replace("\n", " "), math.inf)
        width = line.text_width + 2 * self.c_margin if w is None else w
        return self._draw(line, width, h or self.font_size, Align.coerce(options.get("align", Align.L)), Padding())

    def count_lines(self, text: str, width: float) -> int:
        """Return the number of lines that ``multi_cell`` writes for a text in the current font."""
        text = self.fit(text)
        if self._own.issuperset(map(ord, text)):
            lines: Any = super().multi_cell(width, None, text, align="L", dry_run=True, output=MethodReturnValue.LINES)
            return len(lines)
        return len(self._break(text, width - 2 * self.c_margin))

    def measure_line(self, text: str) -> float:
        """Return the width of one line of text in the current font."""
        text = self.fit(text)
        if self._own.issuperset(map(ord, text)):
            return self.get_string_width(text)
        return self._break(text, math.inf)[0].text_width

    def output(self, *args: Any, **options: Any) -> Any:
        """Write the PDF, dropping unused fonts.

        A glyph without a Unicode value is mapped to a joiner, because viewers would otherwise extract its glyph number.
        """
        for name in self._faces:
            font = self._get_font(name)
            glyphs = [glyph for glyph, _ in font.subset.items() if glyph is not None]
            if len(glyphs) <= 2:  # the two that every font begins with
                font.close()
                del self.fonts[name]
            for glyph in glyphs:
                glyph.unicode = glyph.unicode or (ord("\u200d"),)
        plain: Any = super()
        return plain.output(*args, **options)

    def _get_font(self, name: str) -> TTFFont:
        font = self.fonts[name]
        assert isinstance(font, TTFFont)
        return font

    # --- lines ---------------------------------------------------------------------------------------

    def _break(self, text: str, room: float) -> list[TextLine]:
        """Return the lines of a text, none wider than ``room``."""
        lines = list[TextLine]()
        for part in text.split("\n"):
            paragraph = self._read(part)
            align = Align.R if find_direction(part) else Align.L
            start = at = 0
            used = 0.0
            for end in self._find_ends(paragraph, room):
                if at > start and used + self._measure(paragraph, at, paragraph.trim(at, end)) > room:
                    lines.append(self._make_line(paragraph, start, at, align))
                    start, used = at, 0.0
                used += self._measure(paragraph, at, end)
                at = end
            lines.append(self._make_line(paragraph, start, at, align))
        return lines

    def _read(self, text: str) -> _Paragraph:
        """Choose each character's font: the built-in one, else the first that has it.

        Combining marks follow their letter.
        """
        bold = "B" in self.font_style
        names = sorted(self._faces, key=lambda name: self._faces[name].bold is not bold)
        having = [(self._family, self._own), *((name, self._faces[name].letters) for name in names)]
        plain, levels = find_levels(text)
        settings = list[_Setting]()
        for character, level in zip(plain, levels, strict=True):
            font, script, _ = settings[-1] if settings else _Setting(self._family, _SHARED[0], 0)
            if character not in UNSEEN:
                has = [name for name, letters in having if ord(character) in letters]
                font = font if is_combining(character) and font in has else has[0]
                found = find_script(character)
                script = script if found in _SHARED else found
            settings.append(_Setting(font, script, level))
        return _Paragraph(plain, settings)

    def _find_ends(self, paragraph: _Paragraph, room: float) -> Iterator[int]:
        """Yield the line-break positions, adding forced breaks inside words that are wider than a line."""
        at = 0
        for end in paragraph.find_ends():
            if self._measure(paragraph, at, paragraph.trim(at, end)) > room:
                yield from (place for place in range(at + 1, end) if not is_combining(paragraph.text[place]))
            yield end
            at = end

    def _measure(self, paragraph: _Paragraph, start: int, end: int) -> float:
        total = 0.0
        for text, setting in paragraph.split(start, end):
            key = text, setting, self.font_style, self.font_size_pt
            if key not in self._widths:
                self._widths[key] = self._make_fragment(text, setting).get_width()
            total += self._widths[key]
        return total

    def _make_line(self, paragraph: _Paragraph, start: int, end: int, align: Align) -> TextLine:
        runs = paragraph.split(start, paragraph.trim(start, end))
        fragments = [self._make_fragment(text, setting) for text, setting in runs]
        return TextLine(fragments, sum(fragment.get_width() for fragment in fragments), 0, align, 0, None)

    def _make_fragment(self, text: str, setting: _Setting) -> Fragment:
        state = self._get_current_graphics_state()
        state.text_shaping = {
            "use_shaping_engine": True,
            "features": {},
            "direction": None,
            "script": None,
            "language": None,
            "fragment_level": setting.level,  # by this, fpdf2 shapes a fragment and orders it in its line
        }
        own, bold = setting.font == self._family, "B" in self.font_style
        state.current_font = self._get_font(setting.font + "B" * (own and bold))
        if not own:
            state.font_size_pt *= _LARGER.get(setting.script, 1)
        if bold and not own and not self._faces[setting.font].bold:
            state.text_mode, state.line_width = TextMode.FILL_STROKE, state.font_size_pt * _STROKE
        if setting.level % 2:  # PDF viewers would reverse the ActualText of a right-to-left run
            return Fragment(text, state, self.k)
        return _LeftToRightRun(text, state, self.k)

    # --- positioning ---

    def _put(
        self,
        w: float,
        h: float,
        text: str,
        *,
        align: Align | str = Align.L,
        new_x: XPos | str = XPos.RIGHT,
        new_y: YPos | str = YPos.NEXT,
        padding: Any = 0,
        output: Any = MethodReturnValue.PAGE_BREAK,
        **_: Any,
    ) -> Any:
        """Write lines like ``FPDF.multi_cell``, supporting the options that paragraphs, lists and tables use."""
        around = Padding.new(padding)
        x, y = self.x, self.y
        right = x + w if w else self.w - self.r_margin
        width = right - x - around.left - around.right
        lines = self._break(text, width - self.c_margin * ((not around.left) + (not around.right)))
        broken = False
        self.y += around.top
        for line in lines:
            if self.will_page_break(h + around.bottom):
                self.add_page(same=True)
                y, broken = self.y, True
            self.x = x + around.left
            self._draw(line, width, h, Align.coerce(align), around)
            self.y += h
        self.x = {XPos.LMARGIN: self.l_margin, XPos.LEFT: x}.get(XPos.coerce(new_x), right)
        self.y = y if YPos.coerce(new_y) is YPos.TOP else self.y + around.bottom
        height = len(lines) * h + around.top + around.bottom
        return (broken, height) if MethodReturnValue.HEIGHT in MethodReturnValue.coerce(output) else broken

    def _draw(self, line: TextLine, width: float, height: float, align: Align, around: Padding) -> bool:
        placed = line._replace(align=line.align if align is Align.L else align, max_width=width)
        sides = Padding(0, around.right, 0, around.left)
        with self.local_context(draw_color=self.text_color):
            return self._render_styled_text_line(placed, height, new_x=XPos.RIGHT, new_y=YPos.TOP, padding=sides)

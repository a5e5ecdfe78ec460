"""Render a report as a byte-for-byte reproducible PDF with embedded fonts and selectable text (G9, G13).

Typst typesets the fixed template ``report.typ``, which reads the report as JSON. No text of a report is ever part of
Typst source, so none can become markup.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, fields, is_dataclass
from datetime import UTC, datetime
from importlib.resources import files
from pathlib import Path

import typst

from glasslog.report import ReportDocument
from glasslog.text.sentences import say
from glasslog_host.errors import OperatingError
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_reader.lineage.layout import NAME_SIZE, SMALL_SIZE, Line
from glasslog_reader.reporting.blocks import DASHED, INK, LINE, PAPER, SOFT, TINT, TONES, Outline, list_texts
from glasslog_reader.reporting.fonts import FontSet, find_missing, load_fonts
from glasslog_reader.reporting.outline import lay_out_report
from glasslog_reader.reporting.safe_text import ISOLATED, ISOLATES, UNSEEN, find_direction, isolate, spell_code_point

_THEME = {
    "colours": {"ink": INK, "soft": SOFT, "paper": PAPER, "tint": TINT, "line": LINE},
    "tones": {name: tone._asdict() for name, tone in TONES.items()},
    "dashed_tones": DASHED,
    "name_size": NAME_SIZE,
    "small_size": SMALL_SIZE,
}
# Fields of a drawing that a PDF does not show. A box's `part` has text that was not made safe.
_UNUSED_FIELDS = frozenset(("narrow", "words", "part", "model"))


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
    outline = lay_out_report(document, signature)
    with temporary_folder() as scratch:
        font_set = load_fonts(fonts, scratch)
        unprintable = find_missing(_list_characters(outline), font_set)
        if missing is not None:
            missing |= unprintable
        try:
            return _typeset(document, outline, font_set, unprintable)
        except typst.TypstError as error:
            if not fonts:
                raise
            # Typst reads a font's glyphs only when it embeds them.
            names = ", ".join(map(str, fonts))
            raise OperatingError("REPORT-10", f"the PDF cannot be typeset with {names}: {error.message}") from error


def _list_characters(outline: Outline) -> set[str]:
    """Return the characters of a report that need a glyph."""
    characters = set("".join(list_texts(outline.summary)))
    for section in outline.sections:
        characters.update(section.title, *list_texts(section.blocks))
    visible = characters.difference(UNSEEN, ISOLATES)
    return {character for character in visible if not character.isspace()}


def _typeset(document: ReportDocument, outline: Outline, font_set: FontSet, unprintable: set[str]) -> bytes:
    encoder = _Encoder(unprintable)
    summary = encoder.encode(outline.summary)
    sections = encoder.encode(outline.sections)
    report = {
        "title": outline.title,
        "summary_title": say("page.summary"),
        "contents_title": say("page.contents"),
        "footer": outline.footer,
        "reference": f"glasslog audit report {document.digest.hex()[:16]}…",
        "summary": summary,
        "sections": sections,
        "right_to_left": encoder.right_to_left,
        "families": font_set.families,
    }
    inputs = {"report": json.dumps(report), "theme": json.dumps(_THEME), "attachment": document.to_json().decode()}
    template = (files("glasslog_reader.reporting") / "report.typ").read_bytes()
    date = _parse_date(document.examiner.finished)
    return typst.compile(template, font_paths=font_set.fonts, sys_inputs=inputs, timestamp=date)


@dataclass(slots=True)
class _Encoder:
    """Converts blocks to JSON values, and collects the paragraphs that are set from right to left."""

    unprintable: set[str]
    right_to_left: dict[str, bool] = field(default_factory=dict[str, bool])

    def encode(self, value: object) -> object:
        """Return a block, or a part of one, as a JSON value. A block's ``kind`` is the name of its class."""
        if isinstance(value, str):
            return self._encode_text(value)
        if isinstance(value, Line):
            return value._asdict() | {"text": self._encode_text(value.text)}
        if isinstance(value, list | tuple):
            return [self.encode(item) for item in value]
        if is_dataclass(value):
            names = [each.name for each in fields(value) if each.name not in _UNUSED_FIELDS]
            return {"kind": type(value).__name__} | {name: self.encode(getattr(value, name)) for name in names}
        return value

    def _encode_text(self, text: str) -> str:
        if text.isascii():
            return text
        if not self.unprintable.isdisjoint(text):
            text = self._spell_unprintable(text)
        if find_direction(text):
            self.right_to_left[text] = True
        return text

    def _spell_unprintable(self, text: str) -> str:
        """Return text with code points for the unprintable characters, and for the joiners that follow them."""
        parts = list[str]()
        is_spelled = False
        for character in text:
            if character not in UNSEEN:
                is_spelled = character in self.unprintable
            parts.append(spell_code_point(character) if is_spelled else character)
        # Code points read from left to right, so an isolated name may now have another direction.
        return ISOLATED.sub(lambda found: isolate(found[1]), "".join(parts))


def _parse_date(finished: str) -> datetime:
    try:
        return datetime.strptime(finished, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return datetime(1980, 1, 1, tzinfo=UTC)  # a bundle's date is untrusted

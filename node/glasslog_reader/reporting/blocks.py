"""Define the blocks that a report is laid out in. The PDF and HTML renderers only draw them (G13).

All text in a block is safe to display: untrusted parts have passed through ``quote``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from glasslog.text.sentences import format_log_indices
from glasslog_reader.lineage.layout import Layout
from glasslog_reader.reporting.safe_text import SHOWN_MAX, isolate, show

INK, SOFT, PAPER, TINT, LINE = "#141b26", "#515d6e", "#ffffff", "#eef1f5", "#c3cad5"


class Tone(NamedTuple):
    """The colours of a tone on paper, which are those of the explorer."""

    ink: str
    fill: str
    line: str


TONES = {
    "plain": Tone(INK, PAPER, LINE),
    "stated": Tone("#1247a8", "#eaf0fc", "#1247a8"),
    "checked": Tone("#0a6240", "#e4f4ec", "#0a6240"),
    "flagged": Tone("#7a4300", "#fff1d9", "#c97f10"),
    "failed": Tone("#9c1c1c", "#fdecec", "#9c1c1c"),
    "missing": Tone(SOFT, PAPER, "#7d8999"),
}
DASHED = ("missing", "flagged")  # the tones of a drawing's dashed boxes

type Style = Literal[
    "title", "name", "heading", "subheading", "value", "strong", "label", "plain", "small", "note", "reply"
]


@dataclass(frozen=True, slots=True)
class Text:
    """A paragraph or heading. ``tone`` replaces its style's colour."""

    text: str
    style: Style = "plain"
    tone: str = "plain"


@dataclass(frozen=True, slots=True)
class Bullets:
    """A bulleted list."""

    items: Sequence[str]


@dataclass(frozen=True, slots=True)
class Table:
    """A table whose first column names its rows. ``heads`` may be empty, and ``widths`` are relative."""

    caption: str
    heads: Sequence[str]
    rows: Sequence[Sequence[str]]
    widths: Sequence[int]


@dataclass(frozen=True, slots=True)
class Facts:
    """Rows that each have a label beside one or more paragraphs, and a closing note."""

    rows: Sequence[tuple[str, Sequence[str]]]
    note: str


@dataclass(frozen=True, slots=True)
class Panel:
    """Blocks that stay together, in a frame or beside a bar of a tone's colour."""

    blocks: Sequence[Text | Row]
    tone: str = "plain"
    is_bar: bool = False


@dataclass(frozen=True, slots=True)
class Row:
    """Panels of equal size, side by side."""

    panels: Sequence[Panel]


@dataclass(frozen=True, slots=True)
class Drawing:
    """A graph under a heading. ``words`` describe it, and ``narrow`` replaces it on a small screen."""

    name: str
    heading: Text
    layout: Layout
    words: str
    narrow: Layout | None = None


type Block = Text | Bullets | Table | Facts | Panel | Row | Drawing


@dataclass(frozen=True, slots=True)
class Section:
    """A section with an entry in the contents; ``name`` is its anchor."""

    name: str
    title: str
    blocks: Sequence[Block]
    begins_page: bool = False


@dataclass(frozen=True, slots=True)
class Outline:
    """A whole report: its summary, which the contents follow, and its sections."""

    title: str
    summary: Sequence[Block]
    sections: Sequence[Section]
    footer: str


def quote(text: object, most: int = SHOWN_MAX) -> str:
    """Return untrusted text as one safe line, isolated so that it keeps its own direction."""
    return isolate(show(text, most))


def cite(sentence: str, indices: Sequence[int]) -> str:
    """Return an untrusted sentence as safe text, with its log indices before the full stop."""
    return f"{quote(sentence.removesuffix('.'), 1200)}{format_log_indices(indices)}."


def list_texts(blocks: Iterable[Block]) -> Iterator[str]:
    """Yield all the text that blocks display."""
    for block in blocks:
        match block:
            case Text():
                yield block.text
            case Bullets():
                yield from block.items
            case Table():
                yield from (block.caption, *block.heads, *(cell for row in block.rows for cell in row))
            case Facts():
                for label, paragraphs in block.rows:
                    yield from (label, *paragraphs)
                yield block.note
            case Panel():
                yield from list_texts(block.blocks)
            case Row():
                yield from list_texts(block.panels)
            case Drawing():
                labels = (line for arrow in block.layout.arrows for line in arrow.label)
                lines = (line for box in block.layout.boxes for line in box.lines)
                yield from (block.heading.text, *(line.text for line in (*labels, *lines)))

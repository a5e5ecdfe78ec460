"""Lay out the sections that only a report on a model has: its family, and the details of its answer (G13)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ReportDocument, ShownClaims, ShownLineage
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.lineage.layout import BY_DIGEST, describe_lineage, lay_out_family
from glasslog_reader.reporting import shared_wording as wording
from glasslog_reader.reporting.blocks import Block, Bullets, Drawing, Panel, Row, Text, cite, quote

_ITEM_MAX = 12_000  # characters, which is enough for a list of a hundred names


def introduce_model(document: ReportDocument) -> Iterator[Block]:
    """Yield the author's own words about the model, and its family."""
    yield from _quote_author(document, "organisation")
    yield from _quote_author(document, "description")
    if document.summary.cards and document.lineage is not None:
        yield from _draw_family(document.lineage)


def list_details(document: ReportDocument) -> Iterator[Block]:
    """Yield the competing claims, and what the verbose answer adds to the one on the first page (AN10)."""
    summary = document.summary
    if summary.claims is not None:
        yield _lay_out_claims(summary.claims)
    for row in summary.details:
        lines = [
            quote(wording.read_dates(item.text), _ITEM_MAX) + format_log_indices(item.indices) for item in row.items
        ]
        yield Text(row.label.capitalize(), "subheading")
        yield Bullets(lines)


def list_lineage_notes(document: ReportDocument, lineage: ShownLineage) -> Iterator[Block]:
    """Yield the notes on a lineage, and the conditions of its data's licences."""
    if lineage.notes:
        yield Text(say("lineage.notes"), "subheading")
        yield Bullets([quote(wording.read_dates(note), 2000) for note in lineage.notes])
    if lineage.notes_count > len(lineage.notes):
        yield Text(f"These are the first {len(lineage.notes)} of {lineage.notes_count} notes.")
    for card in document.summary.cards:
        if card.key == "rights" and card.tone != "missing":
            sentences = [cite(card.value, card.indices[:4]), *(quote(sentence) for sentence in card.detail)]
            yield Text(card.title, "subheading")
            yield Text(" ".join(sentences))


def _quote_author(document: ReportDocument, kind: str) -> Iterator[Text]:
    """Yield an author's own words of one kind, labelled as such."""
    for quotation in document.summary.quotations:
        if quotation.kind == kind:
            author = quote(quotation.author, 80)
            text = quote(quotation.text)
            if kind == "organisation":
                yield Text(say("page.organisation", author=author, name=text), "small")
            else:
                yield Text(f"{say('site.description.by', author=author)} “{text}”", "small")


def _lay_out_claims(claims: ShownClaims) -> Panel:
    """Return several authors' claims on the same weights, side by side."""
    heads, *rows = wording.tabulate_claims(claims)
    cards = list[Panel]()
    for author, name, *cells in rows:
        facts = zip((heads[0], *heads[2:]), (author, *cells), strict=True)
        lines = [Text(f"{head}: {quote(cell)}", "small") for head, cell in facts]
        if cells[-1] != say("model.claims.standing"):
            lines[-1] = replace(lines[-1], tone="flagged")
        cards.append(Panel([Text(quote(name), "strong"), *lines]))
    tone = "flagged" if claims.is_contested else "plain"
    most = wording.ABREAST_MAX
    blocks: list[Text | Row] = [
        Text(claims.heading, "strong", tone),
        Text(" ".join(claims.notes), "small"),
        *(Row(cards[start : start + most]) for start in range(0, len(cards), most)),
        Text(quote(claims.shown), "small"),
    ]
    return Panel(blocks, tone)


def _draw_family(lineage: ShownLineage) -> Iterator[Block]:
    layout = lay_out_family(lineage)
    heading = Text(say("site.family.title"), "subheading")
    if len(layout.boxes) == 1 and not layout.left_out:
        yield from (heading, Text(say("lineage.alone")))
        return
    words = describe_lineage(lineage, wording.DRAWN_MAX)
    yield Drawing("family", heading, layout, words, lay_out_family(lineage, is_narrow=True))

    legend = [say("lineage.solid")] if any(arrow.head for arrow in layout.arrows) else []
    legend += [say("lineage.tested")] if not all(arrow.head for arrow in layout.arrows) else []
    tests = {link.test for link in lineage.tested} | {child.key for child in lineage.derived if child.grade}
    legend += [caveat for test in sorted(tests) for caveat in list_caveats(test)]
    if any(line.text == BY_DIGEST for arrow in layout.arrows for line in arrow.label):
        legend.append(say("lineage.by-digest"))
    legend += [say("lineage.other-publishers")] if any(child.is_unweighed for child in lineage.derived) else []
    legend += [say("lineage.left-out", count=layout.left_out)] if layout.left_out else []
    yield Text(" ".join(legend), "note")

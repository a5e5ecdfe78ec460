"""Lay out the sections that only a report on a model has: its family, and all that its answer selects from (G13)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

from glasslog.claims.assessment.model_summary import Answer
from glasslog.claims.disputes.headline import Headline
from glasslog.claims.disputes.headline_points import SECTIONS
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ReportDocument, ShownClaims, ShownLineage
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.lineage.layout import BY_DIGEST, describe_lineage, lay_out_family
from glasslog_reader.reporting import shared_wording as wording
from glasslog_reader.reporting.blocks import Block, Bullets, Drawing, Panel, Row, Text, cite, quote

_GRADES = ("evidence", "lead")


def introduce_model(document: ReportDocument) -> Iterator[Block]:
    """Yield who attested the model and when, its author's own words, and its family."""
    yield from _lay_out_question(document.summary.model[0])
    yield from _quote_author(document, "organisation")
    yield from _quote_author(document, "description")
    if document.summary.cards and document.lineage is not None:
        yield from _draw_family(document.lineage)


def list_results(document: ReportDocument) -> Iterator[Block]:
    """Yield the flags, the competing claims, and the headline with its points, which has the flags for links."""
    summary = document.summary
    for notice in summary.notices:
        if notice.kind not in _GRADES and (notice.kind != "contested" or summary.claims is None):
            cited = cite(wording.read_dates(notice.sentence), notice.indices)
            explanation = _quote_author(document, "withdrawal", notice.indices)
            yield Panel([Text(notice.title, "strong", "flagged"), Text(cited, "small"), *explanation], "flagged")
    if summary.claims is not None:
        yield _lay_out_claims(summary.claims)
    if summary.headline is not None:
        yield from _lay_out_headline(summary.headline)


def answer_questions(document: ReportDocument) -> Iterator[Block]:
    """Yield the questions about the model after the first, and the conditions of its data's licences."""
    for question in document.summary.model[1:]:
        yield from _lay_out_question(question)
    for card in document.summary.cards:
        if card.key == "rights" and card.tone != "missing":
            sentences = [cite(card.value, card.indices[:4]), *(quote(sentence) for sentence in card.detail)]
            yield Text(card.title, "subheading")
            yield Text(" ".join(sentences))


def _lay_out_question(question: Answer) -> Iterator[Text]:
    sentences = [quote(wording.read_dates(sentence), 1200) for sentence in (question.says, *question.more)]
    yield Text(question.question, "subheading")
    yield Text(" ".join(sentences) + format_log_indices(question.indices))


def _lay_out_headline(headline: Headline) -> Iterator[Block]:
    """Yield the headline, and the facts behind it by section (DS8)."""
    if headline.sentence:
        yield Text(quote(headline.sentence, 1200))
    for section in SECTIONS:
        lines = [
            quote(wording.read_dates(point.sentence), 4000) + format_log_indices(point.indices)
            for point in headline.points
            if point.section == section
        ]
        if lines:
            yield Text(say(f"headline.section.{section}"), "subheading")
            yield Bullets(lines)


def _quote_author(document: ReportDocument, kind: str, indices: Collection[int] | None = None) -> Iterator[Text]:
    """Yield an author's own words of one kind, labelled as such. ``indices`` selects the entries that they are in."""
    for quotation in document.summary.quotations:
        if quotation.kind == kind and (indices is None or quotation.index in indices):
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

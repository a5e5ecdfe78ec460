"""Lay out a report's summary: the model's status, cards and family as in the explorer, then the verdicts (G13)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import groupby

from glasslog.claims.assessment.model_cards import Card
from glasslog.claims.assessment.source_names import list_names
from glasslog.claims.disputes.headline import POINTING, Headline
from glasslog.claims.disputes.headline_points import SECTIONS
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ReportDocument, ShownClaims, ShownLineage, ShownTest, VerdictAnswer
from glasslog.text.quoting import truncate
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader._lineage.layout import BY_DIGEST, describe_lineage, lay_out_family
from glasslog_reader._reporting import shared_wording as wording
from glasslog_reader._reporting.blocks import Block, Bullets, Drawing, Panel, Row, Text, cite, quote
from glasslog_reader._reporting.training_table import has_long_table, lay_out_stages

_FINDINGS_MAX = 3  # on the first page; their section has all
_CAUTIONS_MAX = 8  # on the first page; the sentence on what the log proves has all
_INDICES_MAX = 4  # on a card; the JSON has all
_VALUE_MAX, _DETAIL_MAX = 48, 100  # characters on a card that leave room for the stages and the family
_GRADES = ("evidence", "lead")
_LINK_TONES = {
    say("site.status.evidence"): "flagged",
    say("site.status.lead"): "flagged",
    say("page.linked-others"): "plain",
    say("page.uncounted"): "plain",
}
_ALWAYS_ANSWERED = ("against", "for")  # in a dispute, a reader must see that these sections are empty
_OPEN_SECTIONS = ("order", "parties")  # any member can add points to these
_OPEN_POINTS_MAX = 4  # of such a section on the first page, so that the examiners' results stay on it
_SOUND = ("intact", "known")
_EXAMPLE_NAME = re.compile(r"(.+\.)?example(\.(com|net|org))?")  # reserved by RFC 2606


def lay_out_summary(document: ReportDocument) -> Iterator[Block]:
    """Yield the blocks of the first page, which may continue on the second."""
    summary = document.summary
    yield from _introduce(document)
    if document.asked.model is None:
        yield Text(say("page.whole"), "name")
    else:
        yield from _name_model(document)
    if cautions := document.labels.cautions():
        lines = [Text(caution, "small") for caution in cautions[:_CAUTIONS_MAX]]
        yield Panel([Text(say("independence.title"), "strong"), *lines], "missing")
    if summary.headline is not None:
        yield from _lay_out_points(summary.headline)
    yield from _list_notices(document)
    if summary.cards:
        training = summary.training if summary.training and summary.training.is_listed else None
        yield Row([_lay_out_card(card, has_stages=training is not None) for card in summary.cards])
        if document.lineage is not None:
            yield from lay_out_stages(training, document.lineage.parts[0].author) if training else ()
            yield from _draw_family(document.lineage, is_compact=has_long_table(training))
    yield Text(say("page.relied-on"), "heading")
    if summary.cards:
        yield Row([_lay_out_verdict(answer, document) for answer in summary.answers])
    else:
        yield from explain_verdicts(document)
    for answer in summary.answers:
        if answer.points:
            yield Text(wording.title_points(answer), "subheading")
            yield Bullets([quote(point, 1200) for point in answer.points])
    yield Text(say("page.limits"), "heading")
    yield Bullets(summary.does_not_show)
    is_independent = document.labels.is_consortium and not _is_demo(document)
    yield Text(say("page.about" if is_independent else "page.about.controlled"), "note")


def explain_verdicts(document: ReportDocument) -> Iterator[Block]:
    """Yield each verdict with its question and its explanation."""
    yield Text(say("page.never-merged"))
    for answer in document.summary.answers:
        tone = wording.find_tone(answer)
        blocks = [
            _ask(answer, document),
            Text(wording.title_verdict(answer), "strong", tone),
            Text(quote(answer.sentence, 1200)),
        ]
        yield Panel(blocks, tone, is_bar=True)


def _introduce(document: ReportDocument) -> Iterator[Block]:
    """Yield the title, the conclusion or a fork's warning, and the examiner's request, set apart from all answers."""
    names = ", ".join(quote(name, 200) for name in document.examiner.names) or "an unnamed examiner"
    yield Text("Audit report", "title")
    yield Text(
        f"By {names}, finished {wording.show_date(document.examiner.finished)} by the examiner's own clock.", "note"
    )
    if document.summary.warning:
        first, *more = document.summary.warning
        yield Panel([Text(first, "value", "failed"), *(Text(quote(sentence, 4000)) for sentence in more)], "failed")
        yield _name_log(document)
    else:
        yield _conclude(document)
    request = [
        Text(say("page.question"), "label"),
        Text(quote(document.asked.question, 2000)),
        Text(f"{say('page.question.about')} {say('page.looked-at')} {quote(document.asked.scope, 2000)}.", "note"),
        *(Text(quote(sentence, 2000), "note") for sentence in document.asked.describe_trust()),
    ]
    yield Panel(request, is_bar=True)


def _conclude(document: ReportDocument) -> Panel:
    """Return the conclusion, which only restates the model's headline, its flags and the report's verdicts."""
    (headline, tone), *further = _list_conclusions(document)
    if count := document.summary.unexamined:
        further.append((say("page.conclusion.unexamined", count=count, size=document.log.size), "flagged"))
    details = [f"{wording.title_verdict(answer)}." for answer in document.summary.answers]
    links = sum(test.flagged is not None for group in document.examined for test in group.tests)
    if document.asked.model is None and links:
        details.append(say("page.conclusion.links", count=links))
    blocks = [Text(say("page.conclusion"), "label"), Text(headline, "value", tone)]
    blocks += [Text(sentence, "strong", its_tone) for sentence, its_tone in further]
    return Panel([*blocks, Text(" ".join(details), "small"), _name_log(document)], tone, is_bar=True)


def _list_conclusions(document: ReportDocument) -> list[tuple[str, str]]:
    """Return the conclusion's sentences with their tones. A headline never hides a flag, such as a withdrawal."""
    summary, (status, tone) = document.summary, _describe_status(document)
    headline = summary.headline
    if headline is None or not headline.sentence or summary.answers[0].word not in _SOUND:
        return [(status, tone)]
    sentence = quote(headline.sentence, 1200)
    if headline.kind in POINTING:
        return [(sentence, tone), (status, tone)]
    if tone in ("plain", "missing"):  # the headline itself says so if nobody claims the model
        return [(sentence, "plain")]
    return [(status, tone), (sentence, "plain")] if summary.notices else [(sentence, "plain"), (status, tone)]


def _lay_out_points(headline: Headline) -> Iterator[Panel]:
    """Yield the facts behind the headline, one panel for each section (DS8)."""
    for section in SECTIONS:
        lines = points = _list_points(headline, section)
        if section in _OPEN_SECTIONS and len(points) > _OPEN_POINTS_MAX:
            lines = [*points[:_OPEN_POINTS_MAX], say("page.more-points", section=say("section.model"))]
        if not lines and headline.is_disputed and section in _ALWAYS_ANSWERED and headline.kind != "diverged":
            lines = [say("headline.nothing")]
        if lines:
            tone = "flagged" if section == "against" and points else "plain"
            heading = Text(say(f"headline.section.{section}"), "strong", tone)
            yield Panel([heading, *(Text(line, "small") for line in lines)], tone, is_bar=True)


def lay_out_further_points(headline: Headline) -> Iterator[Block]:
    """Yield the points for which the first page has no room."""
    for section in _OPEN_SECTIONS:
        if further := _list_points(headline, section)[_OPEN_POINTS_MAX:]:
            yield Text(say("page.continued", heading=say(f"headline.section.{section}")), "subheading")
            yield Bullets(further)


def _list_points(headline: Headline, section: str) -> list[str]:
    points = [point for point in headline.points if point.section == section]
    return [quote(wording.read_dates(each.sentence), 4000) + format_log_indices(each.indices) for each in points]


def _describe_status(document: ReportDocument) -> tuple[str, str]:
    """Return the verdicts and flags as one sentence, with its tone."""
    summary = document.summary
    ledger, signer, claims, _ = summary.answers
    if ledger.word not in _SOUND:
        return say("page.conclusion.unverified"), wording.find_tone(ledger)
    is_contradictory = claims.result == "contradictory"
    if document.asked.model is None:
        tone = wording.find_tone(claims if is_contradictory or signer.word in _SOUND else signer)
        return say("page.conclusion.whole", result=wording.name_verdict(claims)), tone
    part = document.lineage.parts[0] if document.lineage else None
    if not summary.cards or part is None or not (part.author or summary.notices):
        return say("page.conclusion.unclaimed"), "missing"
    names = {"name": quote(truncate(part.title or part.digest[:16])), "author": quote(part.author, 80)}
    flags = [notice.title.lower() for notice in summary.notices]
    flags += [wording.title_verdict(signer).lower()] if signer.word not in _SOUND else []
    flags += [wording.title_verdict(claims).lower()] if is_contradictory and flags else []
    if flags:
        listed = "; ".join(dict.fromkeys(flags))
        sentence = say(
            "page.conclusion.flagged" if part.author else "page.conclusion.flagged.unclaimed", flags=listed, **names
        )
        return sentence, "failed" if is_contradictory else "flagged"
    if is_contradictory:
        return say("page.conclusion.contradictory", **names), "failed"
    return say("page.conclusion.unflagged", **names), "plain"


def _is_demo(document: ReportDocument) -> bool:
    """Return whether all of the log's signers have names that no organisation can own."""
    signers = document.log.finalized_by
    return bool(signers) and all(_EXAMPLE_NAME.fullmatch(signer.name) for signer in signers)


def _name_log(document: ReportDocument) -> Text:
    """Return the log's name, and say so if it is a demo."""
    sentences = [say("page.conclusion.log", origin=quote(document.log.origin or "unknown", 200))]
    if _is_demo(document):
        signer = quote(document.log.finalized_by[0].name, 80)
        sentences += [f"{say('site.demo.title')}.", say("site.demo.about", name=signer)]
    return Text(" ".join(sentences), "small")


def _quote_author(document: ReportDocument, kind: str, indices: Collection[int] | None = None) -> Iterator[Text]:
    """Yield an author's own words of one kind, labelled as such. ``indices`` selects the entries that they are in."""
    for quotation in document.summary.quotations:
        if quotation.kind == kind and (indices is None or quotation.index in indices):
            author, text = quote(quotation.author, 80), quote(quotation.text)
            if kind == "organisation":
                yield Text(say("page.organisation", author=author, name=text), "small")
            else:
                yield Text(f"{say('site.description.by', author=author)} “{text}”", "small")


def _name_model(document: ReportDocument) -> Iterator[Block]:
    """Yield the model's name, who attested it and when, and what else the log says about that attestation."""
    same, root = document.summary.model[0], f"{say('model.root')} {document.asked.model}"
    if not same.is_answered:
        yield Text(say("model.heading"), "name")
        yield Text(root, "note")
        details = [Text(quote(wording.read_dates(sentence), 1200)) for sentence in same.more]
        yield Panel([Text(same.question, "label"), Text(same.says, "value"), *details], "missing")
        return
    part = document.lineage.parts[0] if document.lineage else None
    yield Text(quote(part.title, 200) if part and part.title else say("model.heading"), "name")
    says, more = same.says.removeprefix("Yes. "), same.more
    if says != same.says and part and part.date:  # else the attestation is disowned, or is not a model's
        says, more = say("page.attested", author=part.author, date=f"{part.date}, {part.date_basis}"), more[1:]
    sentences = [
        cite(wording.read_dates(says), same.indices[:1]),
        *(quote(wording.read_dates(each), 1200) for each in more),
    ]
    yield Text(" ".join(sentences), "small")
    yield from _quote_author(document, "organisation")
    yield from _quote_author(document, "description")
    is_of_weights = bool(same.indices)  # an API is known only by the digest of its outputs
    yield Text(root if is_of_weights else say("page.digest", digest=document.asked.model), "note")


def _list_notices(document: ReportDocument) -> Iterator[Panel]:
    """Yield what is wrong: with the log first, then with the model or, for a whole log, with any model."""
    summary = document.summary
    for answer in summary.answers if summary.cards and not summary.warning else ():
        tone = wording.find_tone(answer)
        if tone == "failed" or (answer.of in ("ledger", "signer") and answer.word not in _SOUND):
            failed = [rule for rule in wording.order_rules(document.custody_rules) if rule.result == "fail"]
            shown = [rule.shows for rule in failed if rule.verdict == answer.of == "claims"][:_FINDINGS_MAX]
            sentence = Text(" ".join(shown) or quote(answer.sentence, 1200), "small")
            yield Panel([Text(wording.title_verdict(answer), "strong", tone), sentence], tone)
    if summary.claims is not None:
        yield _lay_out_claims(summary.claims)
    for notice in summary.notices:
        if notice.kind not in _GRADES and (notice.kind != "contested" or summary.claims is None):
            cited = cite(wording.read_dates(notice.sentence), notice.indices)
            explanation = _quote_author(document, "withdrawal", notice.indices)
            yield Panel([Text(notice.title, "strong", "flagged"), Text(cited, "small"), *explanation], "flagged")
    yield from _lay_out_findings(document)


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
    tone, most = "flagged" if claims.is_contested else "plain", wording.ABREAST_MAX
    blocks: list[Text | Row] = [
        Text(claims.heading, "strong", tone),
        Text(" ".join(claims.notes), "small"),
        *(Row(cards[start : start + most]) for start in range(0, len(cards), most)),
        Text(quote(claims.shown), "small"),
    ]
    return Panel(blocks, tone)


def _lay_out_findings(document: ReportDocument) -> Iterator[Panel]:
    """Yield the findings that link something: each as one sentence and one number, then its caveats (Z7).

    A model is not flagged because another model was linked with it. What its headline covers is not repeated.
    """
    covered = set[int]() if document.summary.headline is None else document.summary.headline.covered
    tests = [test for group in document.examined for test in group.tests if test.links and test.index not in covered]
    linking = [(_title_link(document, test), test) for grade in _GRADES for test in tests if test.grade == grade]
    shown = sorted(linking, key=lambda pair: list(_LINK_TONES).index(pair[0]))[:_FINDINGS_MAX]
    for title, found in groupby(shown, lambda pair: pair[0]):
        tone = _LINK_TONES[title]
        blocks = [Text(title, "strong", tone)]
        blocks += [text for _, test in found for text in _describe_finding(test)]
        if title == shown[-1][0] and len(linking) > len(shown):
            kinds = {test.test for _, test in linking} - {test.test for _, test in shown}
            caveats = [caveat for kind in sorted(kinds) for caveat in list_caveats(kind)]  # the family may draw them
            blocks.append(
                Text(" ".join([say("page.more-findings", count=len(linking) - len(shown)), *caveats]), "small")
            )
        yield Panel(blocks, tone)


def _title_link(document: ReportDocument, test: ShownTest) -> str:
    """Return the title above a link."""
    if test.flagged is None:
        return say("page.uncounted")
    is_own = document.lineage is None or any(part.digest == test.flagged for part in document.lineage.parts)
    return say(f"site.status.{test.grade}") if is_own else say("page.linked-others")


def _describe_finding(test: ShownTest) -> Iterator[Text]:
    yield Text(cite(test.headline, [test.index]))
    if test.figure:
        yield Text(f"{quote(test.figure)}.", "small")
    yield Text(quote(" ".join(test.caveats), 4000), "small")


def _lay_out_card(card: Card, *, has_stages: bool) -> Panel:
    """Return a card. If the table of stages follows, the card on data leaves long details to that table."""
    is_gap, is_long = card.tone == "missing", has_stages and len(card.value) > _VALUE_MAX
    is_tabulated = has_stages and card.key == "data" and not is_gap
    detail = [sentence for sentence in card.detail if not is_tabulated or len(sentence) <= _DETAIL_MAX]
    blocks = [
        Text(card.title, "label"),
        Text(quote(card.value), "small" if is_long else "value", "missing" if is_gap else "plain"),
    ]
    blocks += [Text(" ".join(quote(sentence) for sentence in detail), "note")] if detail else []
    foot = [Text(card.tag, "tag", card.tone)] if card.tag else []
    indices = list_names([str(index) for index in card.indices], _INDICES_MAX)
    foot += [Text(say("what.place", indices=indices), "note")] if indices else []
    return Panel(blocks, card.tone if is_gap or card.tone == "flagged" else "plain", foot=foot)


def _draw_family(lineage: ShownLineage, *, is_compact: bool) -> Iterator[Block]:
    layout, words = lay_out_family(lineage, is_compact=is_compact), describe_lineage(lineage, wording.DRAWN_MAX)
    if len(layout.boxes) == 1 and not layout.left_out:
        yield Panel([Text(say("site.family.title"), "label"), Text(say("lineage.alone"))], "missing")
        return
    heading = Text(say("site.family.title"), "heading")
    yield Drawing("family", heading, layout, words, lay_out_family(lineage, is_narrow=True, is_compact=is_compact))
    legend = [say("lineage.solid")] if any(arrow.head for arrow in layout.arrows) else []
    legend += [say("lineage.tested")] if not all(arrow.head for arrow in layout.arrows) else []
    if any(line.text == BY_DIGEST for arrow in layout.arrows for line in arrow.label):
        legend.append(say("lineage.by-digest"))
    legend += [say("lineage.other-publishers")] if any(child.is_unweighed for child in lineage.derived) else []
    legend += [say("lineage.left-out", count=layout.left_out)] if layout.left_out else []
    yield Text(" ".join(legend), "note")


def _ask(answer: VerdictAnswer, document: ReportDocument) -> Text:
    """Return the question that a verdict answers. Only a consortium's speaks of institutes."""
    is_controlled = answer.of == "ledger" and not document.labels.is_consortium
    return Text(say("verdict.ledger.asks.controlled" if is_controlled else f"verdict.{answer.of}.asks"), "note")


def _lay_out_verdict(answer: VerdictAnswer, document: ReportDocument) -> Panel:
    tone = wording.find_tone(answer)
    blocks = [
        Text(say(f"verdict.{answer.of}"), "label"),
        Text(wording.name_verdict(answer), "strong", tone),
        _ask(answer, document),
    ]
    return Panel(blocks, tone, is_bar=True)

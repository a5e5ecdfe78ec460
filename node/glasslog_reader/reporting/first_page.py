"""Lay out a report's first page: the answer about a model, or the conclusion about a whole log (G13)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import groupby

from glasslog.claims.assessment.answer.rows import ModelAnswer
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ReportDocument, ShownTest, VerdictAnswer
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.reporting import shared_wording as wording
from glasslog_reader.reporting.blocks import Block, Bullets, Facts, Panel, Text, cite, quote

_FINDINGS_MAX = 3  # on the first page; their section has all
_CAUTIONS_MAX = 8  # on the first page; the sentence on what the log proves has all
_ITEM_MAX = 4000  # characters, which is more than an item of an answer has
_GRADES = ("evidence", "lead")
_LINK_TONES = {
    say("site.status.evidence"): "flagged",
    say("site.status.lead"): "flagged",
    say("page.uncounted"): "plain",
}
_STATE_TONES = {"withdrawn": "failed", "flagged": "flagged", "unknown": "missing", "not-flagged": "plain"}
_EXAMPLE_NAME = re.compile(r"(.+\.)?example(\.(com|net|org))?")  # reserved by RFC 2606


def lay_out_summary(document: ReportDocument) -> Iterator[Block]:
    """Yield the blocks of the first page, which may continue on the second."""
    names = ", ".join(quote(name, 200) for name in document.examiner.names) or "an unnamed examiner"
    finished = wording.show_date(document.examiner.finished)
    yield Text("Audit report", "title")
    yield Text(f"By {names}, finished {finished} by the examiner's own clock.", "note")
    if document.summary.warning:
        first, *more = document.summary.warning
        yield Panel([Text(first, "value", "failed"), *(Text(quote(sentence, 4000)) for sentence in more)], "failed")

    if document.summary.answer is None:
        yield from _summarise_log(document)
    else:
        yield from _summarise_model(document, document.summary.answer)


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


def list_limits(document: ReportDocument) -> Iterator[Block]:
    """Yield what the report does not show, and what glasslog is."""
    yield Bullets(document.summary.does_not_show)
    is_independent = document.labels.is_consortium and not _is_demo(document)
    yield Text(say("page.about" if is_independent else "page.about.controlled"), "note")


# --- a report on a model ---


def _summarise_model(document: ReportDocument, answer: ModelAnswer) -> Iterator[Block]:
    """Yield the request, the state of the log, and then the answer, so that a long answer can displace neither."""
    yield _lay_out_request(document)
    verdicts = " ".join(f"{wording.title_verdict(each)}." for each in document.summary.answers[:2])
    yield Panel([_name_log(document), Text(verdicts, "small"), _name_digest(document)], is_bar=True)
    for fault in wording.list_log_faults(document):
        tone = wording.find_tone(fault)
        title = Text(wording.title_verdict(fault), "strong", tone)
        yield Panel([title, Text(quote(fault.sentence, 1200), "small")], tone)
    for sentence in wording.describe_unexamined(document):
        yield Panel([Text(sentence, "strong", "flagged")], "flagged")
    yield from _lay_out_control(document)

    tone = _STATE_TONES[answer.state]
    if tone == "plain" and any(row.key == "rules" for row in answer.rows):
        tone = "flagged"
    rows: list[tuple[str, list[str]]] = []
    for row in answer.rows:
        rows.append((row.label, [quote(item.text, _ITEM_MAX) + format_log_indices(item.indices) for item in row.items]))
    # The label keeps the heading from reading as the reply to the examiner's question.
    yield Text(say("page.answer"), "strong")
    yield Text(quote(answer.heading), "name", tone)
    yield Facts(rows, answer.caveat)


def _name_digest(document: ReportDocument) -> Text:
    is_claimed = document.lineage is not None and bool(document.lineage.parts[0].author)
    if document.summary.cards and not is_claimed:  # it may be an API, which is known only by the digest of its outputs
        return Text(say("page.digest", digest=document.asked.model), "note")
    return Text(f"{say('model.root')} {document.asked.model}", "note")


# --- a report on a whole log ---


def _summarise_log(document: ReportDocument) -> Iterator[Block]:
    yield _name_log(document) if document.summary.warning else _conclude(document)
    yield _lay_out_request(document)
    yield Text(say("page.whole"), "name")
    yield from _lay_out_control(document)
    yield from _lay_out_findings(document)
    yield Text(say("page.relied-on"), "heading")
    yield from explain_verdicts(document)
    for answer in document.summary.answers:
        if answer.points:
            yield Text(wording.title_points(answer), "subheading")
            yield Bullets([quote(point, 1200) for point in answer.points])
    yield Text(say("page.limits"), "heading")
    yield from list_limits(document)


def _conclude(document: ReportDocument) -> Panel:
    """Return the conclusion, which only restates the report's verdicts."""
    sentence, tone = wording.conclude(document)
    details = [f"{wording.title_verdict(answer)}." for answer in document.summary.answers]
    details += wording.count_links(document)
    blocks = [Text(say("page.conclusion"), "label"), Text(sentence, "value", tone)]
    blocks += [Text(unexamined, "strong", "flagged") for unexamined in wording.describe_unexamined(document)]
    return Panel([*blocks, Text(" ".join(details), "small"), _name_log(document)], tone, is_bar=True)


def _lay_out_findings(document: ReportDocument) -> Iterator[Panel]:
    """Yield the findings that link something: each as one sentence and one number, then its caveats (Z7)."""
    tests = [test for group in document.examined for test in group.tests if test.links]
    linking = [(_title_link(test), test) for grade in _GRADES for test in tests if test.grade == grade]
    shown = sorted(linking, key=lambda pair: list(_LINK_TONES).index(pair[0]))[:_FINDINGS_MAX]
    for title, found in groupby(shown, lambda pair: pair[0]):
        tone = _LINK_TONES[title]
        blocks = [Text(title, "strong", tone)]
        blocks += [text for _, test in found for text in _describe_finding(test)]
        if title == shown[-1][0] and len(linking) > len(shown):
            kinds = {test.test for _, test in linking} - {test.test for _, test in shown}
            caveats = [caveat for kind in sorted(kinds) for caveat in list_caveats(kind)]
            blocks.append(
                Text(" ".join([say("page.more-findings", count=len(linking) - len(shown)), *caveats]), "small")
            )
        yield Panel(blocks, tone)


def _title_link(test: ShownTest) -> str:
    return say("page.uncounted" if test.flagged is None else f"site.status.{test.grade}")


def _describe_finding(test: ShownTest) -> Iterator[Text]:
    yield Text(cite(test.headline, [test.index]))
    if test.figure:
        yield Text(f"{quote(test.figure)}.", "small")
    yield Text(quote(" ".join(test.caveats), 4000), "small")


# --- both ---


def _lay_out_request(document: ReportDocument) -> Panel:
    """Return the examiner's request, set apart from all answers."""
    request = [
        Text(say("page.question"), "label"),
        Text(quote(document.asked.question, 2000)),
        Text(f"{say('page.question.about')} {say('page.looked-at')} {quote(document.asked.scope, 2000)}.", "note"),
        *(Text(quote(sentence, 2000), "note") for sentence in document.asked.describe_trust()),
    ]
    return Panel(request, is_bar=True)


def _lay_out_control(document: ReportDocument) -> Iterator[Panel]:
    """Yield who controlled the log, unless a consortium always did."""
    if cautions := document.labels.cautions():
        lines = [Text(caution, "small") for caution in cautions[:_CAUTIONS_MAX]]
        yield Panel([Text(say("independence.title"), "strong"), *lines], "missing")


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


def _ask(answer: VerdictAnswer, document: ReportDocument) -> Text:
    """Return the question that a verdict answers. Only a consortium's speaks of institutes."""
    is_controlled = answer.of == "ledger" and not document.labels.is_consortium
    return Text(say("verdict.ledger.asks.controlled" if is_controlled else f"verdict.{answer.of}.asks"), "note")

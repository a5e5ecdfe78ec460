"""A report's summary, contents, glossary and appendix, as a reader meets them (G13)."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from glasslog.claims.assessment.model_assessment import assess
from glasslog.predicates.field_types import TENSORS
from glasslog.report import ReportDocument
from glasslog_reader.lineage.layout import Layout, lay_out_family
from glasslog_reader.reporting.blocks import Drawing, Panel, Table, Text, list_texts
from glasslog_reader.reporting.outline import lay_out_report
from glasslog_reader.reporting.shared_wording import read_dates
from support.answer_rows import list_items
from support.audit_ledger import LAB, OTHER_LAB, flip
from support.claims_ledger import EXAMINER, Step, Story, names, root, withdrawal_of
from support.graded_findings import CAVEATS, make_case, make_leak
from support.reports import make_order, report_on, report_story

QUESTION = "Does this model depend on a watermarked copy?"


@pytest.fixture(scope="module")
def leak() -> ReportDocument:
    return report_story(make_leak(), model=root("student"), question=QUESTION)


@pytest.fixture(scope="module")
def printed(leak: ReportDocument) -> Any:
    pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    from glasslog_reader.reporting.pdf import render_pdf

    return pdfium.PdfDocument(render_pdf(leak))


def read_summary(document: ReportDocument) -> list[str]:
    return list(list_texts(lay_out_report(document, None).summary))


def read_section(document: ReportDocument, name: str) -> list[str]:
    [section] = [section for section in lay_out_report(document, None).sections if section.name == name]
    return list(list_texts(section.blocks))


def read_page(printed: Any, number: int) -> str:
    return " ".join(printed[number].get_textpage().get_text_bounded().split())


def list_panels(document: ReportDocument) -> list[Panel]:
    """Return the panels after the conclusion."""
    return [block for block in lay_out_report(document, None).summary if isinstance(block, Panel)][1:]


def find_family(document: ReportDocument) -> Layout:
    [drawing] = [block for block in lay_out_report(document, None).sections[0].blocks if isinstance(block, Drawing)]
    return drawing.layout


def test_the_first_page_names_the_log_before_the_answer(leak: ReportDocument) -> None:
    log, verdicts, digest, _, heading, label, reason = read_summary(leak)[5:12]
    assert log.startswith(f"Log: {leak.log.origin}. Demo log.")
    assert (verdicts, digest.endswith(root("student").hex())) == ("The log: intact. The signers: known.", True)
    assert (heading, label) == (f"FLAGGED: student by {OTHER_LAB}", "why")
    assert reason.startswith(f"{EXAMINER} reports evidence that")


def test_a_report_on_the_whole_log_opens_with_its_conclusion() -> None:
    document = report_story(Story().change("summary", compute="1500"), model=None)
    label, conclusion, verdicts, log = read_summary(document)[2:6]
    assert (label, conclusion) == ("Conclusion", "The log is intact, and its attestations are contradictory.")
    assert verdicts.startswith("The log: intact. The signers: known.")
    assert log.startswith(f"Log: {document.log.origin}. Demo log.")
    assert document.summary.answer is None
    assert set(document.summary.answers[2].points) <= set(read_summary(document))


def test_a_log_with_one_real_signer_is_no_demo(leak: ReportDocument) -> None:
    first, *others = leak.log.finalized_by
    log = replace(leak.log, finalized_by=(replace(first, name="notexample.org"), *others))
    assert "Demo" not in " ".join(read_summary(replace(leak, log=log)))


def test_authors_own_words_are_quoted_under_their_name() -> None:
    story = Story().change("tuned", description="Writes recipes.")
    story.add("withdrawal", Step(LAB, withdrawal_of("tuned"), members={"description": "The licence forbids it."}))
    document = report_story(story)
    assert f"In the words of {LAB}: “Writes recipes.”" in read_section(document, "family")
    assert any("It explains: “The licence forbids it.”" in text for text in read_summary(document))


def test_the_suspect_is_amber_in_its_own_family_and_the_reference_is_not(leak: ReportDocument) -> None:
    assert [box.part.name for box in find_family(leak).boxes if box.tone == "flagged"] == ["student"]


def test_defect_question_is_not_followed_by_answers_to_other_questions(leak: ReportDocument) -> None:
    texts = read_summary(leak)
    at = texts.index(QUESTION)
    assert texts[at - 1] == "Question put to the examiner"
    assert texts[at + 1].startswith("glasslog does not interpret this question.")
    assert not [text for text in texts if re.search(r"\bYes\b", text)]


def test_defect_finding_is_one_sentence_and_one_number_with_plain_caveats() -> None:
    panels = list_panels(report_story(make_leak(), model=None))
    [panel] = [panel for panel in panels if panel.tone == "flagged" and not panel.is_bar]
    title, sentence, number, caveats = (block for block in panel.blocks if isinstance(block, Text))
    assert title.text == "Evidence of reuse"
    assert ". " not in sentence.text
    assert len(sentence.text.split()) < 35
    assert "1 in " in number.text
    assert (sentence.style, number.style, caveats.style) == ("plain", "small", "small")
    assert all(caveat in caveats.text for caveat in CAVEATS)


@pytest.mark.parametrize("model", [root("student"), None])
def test_defect_summary_has_no_rule_codes(model: bytes | None) -> None:
    document = report_story(make_leak(), model=model)
    summary = " ".join(read_summary(document))
    details = summary if model is None else " ".join(read_section(document, "rules"))
    assert "the log cannot show whether a watermarked copy is declared" in details
    assert [rule.rule for rule in document.custody_rules if rule.rule in summary] == []


def test_findings_beyond_the_first_are_counted_and_keep_their_caveats() -> None:
    leak = report_story(make_leak(), model=None)
    [group] = [group for group in leak.examined if group.digest == root("student").hex()]
    other = replace(group.tests[0], test="coins", index=1, headline="Another.", caveats=("Other limits.",))
    summary = " ".join(read_summary(replace(leak, examined=(replace(group, tests=(*[other] * 3, *group.tests)),))))
    assert (summary.count("Another"), "One more finding is in" in summary) == (3, True)
    assert all(caveat in summary for caveat in CAVEATS)


def test_cards_and_notices_are_those_of_the_assessment(leak: ReportDocument) -> None:
    told = make_leak().tell()
    assessment = assess(told.claims, told.report, root("student"))
    assert (leak.summary.cards, leak.summary.notices) == (assessment.cards, assessment.notices)
    assert len(assessment.cards) == 4


def test_the_first_page_and_an_appendix_share_the_verbose_answer(leak: ReportDocument) -> None:
    told = make_leak().tell()
    verbose = list_items(assess(told.claims, told.report, root("student")).verbose_answer)
    first_page, appendix = " ".join(read_summary(leak)), " ".join(read_section(leak, "results"))
    places = [(item["text"] in first_page, read_dates(item["text"]) in appendix) for item in verbose]
    assert set(places) == {(True, False), (False, True)}


def test_the_appendices_have_the_conditions_of_the_datas_licence() -> None:
    document = report_story(Story().change("corpus", license="CC-BY-NC-4.0"), model=root("base"))
    assert "CC-BY-NC-4.0 allows only non-commercial use" in " ".join(read_section(document, "lineage"))


@pytest.mark.parametrize("name", ["student", "tuned"])
def test_a_family_that_draws_a_leak_has_its_caveats(name: str) -> None:
    legend = read_section(report_story(make_leak(), model=root(name)), "family")[-1]
    assert all(caveat in legend for caveat in CAVEATS)


def test_a_model_is_not_flagged_because_another_is_linked_with_it() -> None:
    document = report_story(make_leak(), model=root("tuned"))
    assert "flagged" not in {panel.tone for panel in list_panels(document)}
    assert any(text.startswith("NOT FLAGGED: tuned") for text in read_summary(document))
    assert "tests" in read_summary(document)
    family = find_family(document)
    assert [box.part.name for box in family.boxes if box.tone == "flagged"] == ["student"]
    assert [[line.text for line in arrow.label] for arrow in family.arrows if not arrow.head] == [
        ["resembles", "(evidence)"]
    ]


def test_a_contradiction_is_in_the_heading_and_colours_it() -> None:
    document = report_story(Story().drop("finding").change("summary", compute="1500"))
    blocks = lay_out_report(document, None).summary
    [heading] = [block for block in blocks if isinstance(block, Text) and block.style == "name"]
    assert (heading.text.startswith("NOT FLAGGED, but"), heading.tone) == (True, "flagged")
    assert "The attestations: contradictory" in read_section(document, "verdicts")


def test_a_broken_log_gets_no_cards_and_no_family() -> None:
    story = Story()
    world, at = story.grow(), story.indices["release"]
    source = world.source()
    source.leaves[at] = flip(source.leaves[at], -1)
    document = report_on(source, make_order(world.policy.format()))
    texts = read_summary(document)
    assert texts.index("The log: broken") < texts.index("why")
    assert texts[texts.index("why") + 1].startswith("This copy of the log is broken, so it supports no answer.")
    assert "family" not in {section.name for section in lay_out_report(document, None).sections}
    assert (document.summary.cards, "Family" in texts, "tuned" in " ".join(texts)) == ((), False, False)


def test_family_runs_from_sources_to_descendants() -> None:
    family = find_family(report_story(Story(), model=root("base")))
    places = {box.part.name: box.x for box in family.boxes}
    assert places["corpus"] < places["base"] < places["tuned"]
    assert all(arrow.head for arrow in family.arrows)
    assert [box.part.name for box in family.boxes if box.tone == "stated"] == ["base"]


def test_a_large_family_is_bounded_and_counts_the_rest() -> None:
    document = report_story(Story().change("tuned", base_model=tuple(names(TENSORS, f"part-{n}") for n in range(60))))
    assert document.lineage is not None
    family = find_family(document)
    assert len(family.boxes) + family.left_out == document.lineage.parts_count + document.lineage.derived_count
    assert family.height < 400
    assert any(f"{family.left_out} more items are not drawn" in text for text in read_section(document, "family"))


def test_others_findings_displace_no_declared_source() -> None:
    lineage = report_story(make_case(), model=root("student")).lineage
    assert lineage is not None
    others = [replace(link, other=replace(link.other, digest=f"{n:064x}")) for n in range(9) for link in lineage.tested]
    family = lay_out_family(replace(lineage, tested=tuple(others)))
    assert {box.part.name for box in family.boxes if box.part.digest[:8] != "0" * 8} == {"student", "study", "harvest"}
    assert (len(family.boxes), family.left_out) == (6, 6)


def test_glossary_has_the_terms_that_are_used_and_no_others(leak: ReportDocument) -> None:
    def list_terms(document: ReportDocument) -> set[str]:
        [[table]] = [one.blocks for one in lay_out_report(document, None).sections if one.name == "glossary"]
        assert isinstance(table, Table)
        return {row[0] for row in table.rows}

    assert {"watermark", "p-value", "suspect", "content root", "attestation"} <= list_terms(leak)
    assert not {"watermark", "p-value", "n-gram"} & list_terms(report_story(Story(), model=root("base")))


@pytest.mark.extended
def test_the_appendices_begin_by_page_4_and_follow_the_family_and_the_reply(printed: Any) -> None:
    start = next(mark.get_dest().get_index() for mark in printed.get_toc() if mark.get_title().startswith("Appendix"))
    assert start <= 3
    text = " ".join(read_page(printed, number) for number in range(start))
    assert "NOT FLAGGED" not in text
    places = [text.index(part) for part in (QUESTION, "FLAGGED", "1 in ", "THIS MODEL", "We contest this.")]
    assert places == sorted(places)


@pytest.mark.extended
def test_contents_and_bookmarks_lead_to_their_sections(leak: ReportDocument, printed: Any) -> None:
    marks = {mark.get_title(): mark.get_dest().get_index() for mark in printed.get_toc()}
    titles = [section.title for section in lay_out_report(leak, None).sections]
    assert list(marks) == ["Summary", "Contents", *titles]
    contents = read_page(printed, marks["Contents"])
    for title in titles:
        assert f"{title} {marks[title] + 1} " in f"{contents} "
        assert read_page(printed, marks[title]).count(title) == 1 + (marks[title] == marks["Contents"])


@pytest.mark.extended
def test_rule_and_key_tables_are_in_the_appendix(leak: ReportDocument, printed: Any) -> None:
    start = next(mark.get_dest().get_index() for mark in printed.get_toc() if mark.get_title().startswith("Appendix"))
    pages = [read_page(printed, number) for number in range(len(printed))]
    for technical in ("AUDIT-01", "bar-changed", leak.keys[0].fingerprint[:20]):
        assert (technical in " ".join(pages[:start]), technical in " ".join(pages[start:])) == (False, True)

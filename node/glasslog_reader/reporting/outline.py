"""Lay out a report for both PDF and HTML: the first page, the sections and the appendices (G13)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from string import ascii_uppercase

from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.report.document import DerivedPart, ReliedKey, ReportDocument, ShownAttestation, ShownLineage, ShownPart
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.lineage.layout import describe_lineage, describe_links, lay_out, lay_out_family
from glasslog_reader.reporting import shared_wording as wording
from glasslog_reader.reporting.blocks import (
    Block,
    Bullets,
    Drawing,
    Outline,
    Panel,
    Section,
    Table,
    Text,
    list_texts,
    quote,
)
from glasslog_reader.reporting.first_page import explain_verdicts, lay_out_summary, list_limits
from glasslog_reader.reporting.glossary import list_terms
from glasslog_reader.reporting.model_sections import introduce_model, list_details, list_lineage_notes
from glasslog_reader.reporting.safe_text import isolate, show, show_lines
from glasslog_reader.reporting.training_table import lay_out_stages

_SHOWN = 20  # instances of one rule; the JSON has up to a hundred


def lay_out_report(document: ReportDocument, signature: bytes | None) -> Outline:
    """Return the report's blocks; ``signature`` is the examiner's signature file over the report's JSON."""
    summary = list(lay_out_summary(document))
    examined: dict[str, Iterable[Block]] = {
        "rules": _describe_violations(document),
        "lineage": _describe_lineage(document, document.lineage) if document.lineage else (),
        "stated": _list_attestations(document),
        "not": _list_unchecked(document),
    }
    closing: dict[str, Iterable[Block]] = {
        "reply": _quote_reply(document),
        "again": _explain_verification(document, document.digest.hex(), signature),
    }
    technical: dict[str, Iterable[Block]] = {
        "log": _describe_log(document),
        "all-rules": _list_rules(document),
        "record": _list_log_rules(document),
        "keys": _list_keys(document),
    }
    if document.summary.answer is None:
        body = _drop_empty({"tested": _describe_tests(document), **examined, **closing})
        appendices = _drop_empty(technical)
    else:
        # The answer has summarised what was examined, so only a reader who doubts it needs the details.
        about_model: dict[str, Iterable[Block]] = {
            "results": list_details(document),
            "verdicts": explain_verdicts(document),
        }
        body = _drop_empty({"family": introduce_model(document), "limits": list_limits(document), **closing})
        appendices = _drop_empty(about_model | examined | technical)

    texts = list_texts(block for blocks in (summary, *body.values(), *appendices.values()) for block in blocks)
    terms = list_terms(texts, is_consortium=document.labels.is_consortium)
    appendices["glossary"] = [Table("Terms that this report uses", (), terms, (22, 78))]

    sections: list[Section] = []
    for number, (name, blocks) in enumerate(body.items(), 1):
        sections.append(Section(name, f"{number} {say(f'section.{name}')}", blocks))
    for letter, (name, blocks) in zip(ascii_uppercase, appendices.items(), strict=False):
        sections.append(Section(name, f"Appendix {letter}: {say(f'section.{name}')}", blocks, letter == "A"))
    return Outline(f"Audit report: {show(document.asked.question, 80)}", summary, sections, say("page.footer"))


def _drop_empty(parts: Mapping[str, Iterable[Block]]) -> dict[str, list[Block]]:
    return {name: blocks for name, part in parts.items() if (blocks := list(part))}


def _count(shown: int, count: int) -> str:
    return f" (the first {shown} of {count})" if count > shown else ""


def _describe_tests(document: ReportDocument) -> Iterator[Block]:
    """Yield the test results by suspect model and examiner: the recomputed facts, then the examiner's text."""
    if not document.examined:
        yield Text(say("tested.none"))
        return
    tests = [test for group in document.examined for test in group.tests]
    yield Text(say("tested.about"))
    of_records = say("finding.test.dataset-watermark")
    kinds = dict.fromkeys("dataset-watermark" if test.test_name == of_records else test.test for test in tests)
    yield Bullets([say("tested.grades"), *(say(f"tested.by.{kind}") for kind in kinds)])
    for group in document.examined:
        suspect = quote(group.suspect, 80) or f"{(group.digest or '')[:16]}…"
        names = {"suspect": suspect, "examiner": quote(group.examiner, 80), "author": quote(group.author, 80)}
        yield Text(say("finding.group", **names), "subheading")
        for test in group.tests:
            dated = Text(f"{wording.show_date(test.date)}, {test.date_basis}{format_log_indices([test.index])}", "note")
            tone = "plain" if test.flagged is None else "flagged"
            yield Panel([dated, Text(quote(test.sentence, 2000))], tone, is_bar=True)
            yield Bullets(
                [
                    *(quote(fact, 1200) for fact in test.facts),
                    f"{say('finding.says')} “{quote(test.says, 1000)}”",
                    f"{say('finding.does-not-show')} “{quote(test.does_not_show, 1000)}”",
                ]
            )
    if document.tests_count > len(tests):
        yield Text(f"These are the first {len(tests)} of {document.tests_count} findings.")


def _describe_violations(document: ReportDocument) -> Iterator[Block]:
    """Yield the rules that failed or are undetermined, each under its requirement in words."""
    rules = [rule for rule in wording.order_rules(document.custody_rules) if rule.result in ("fail", "unable")]
    yield Text(say("rules.open" if rules else "rules.none-open"))
    for rule in rules:
        is_failed, count = rule.result == "fail", rule.failed + rule.unable
        tone = "failed" if is_failed else "missing"
        blocks = [Text(f"{wording.RESULTS[rule.result].capitalize()}: {rule.must_hold}", "strong", tone)]
        for instance in rule.instances[:_SHOWN]:
            result = "" if instance.result == rule.result else f"{wording.RESULTS[instance.result].capitalize()}: "
            blocks.append(Text(f"{result}{quote(instance.line, 1200)}{format_log_indices(instance.indices)}"))
        if count > _SHOWN:
            blocks.append(Text(f"{count} instances in all; the JSON lists up to 100."))
        if is_failed:
            blocks.append(Text(f"This shows: {rule.shows} It does not show: {rule.does_not_show}"))
        blocks.append(Text(f"Rule {rule.rule} ({wording.describe_about(rule)}). Source: {rule.cites}.", "note"))
        yield Panel(blocks, tone, is_bar=True)


def _describe_lineage(document: ReportDocument, lineage: ShownLineage) -> Iterator[Block]:
    """Yield the lineage in words and tables with its tests, and as a drawing if the family leaves out a source."""
    training = document.summary.training
    if training is not None and training.is_listed:
        yield from lay_out_stages(training)
    drawn = {box.part.digest for box in lay_out_family(lineage).boxes}
    if any(part.digest not in drawn for part in lineage.parts):
        layout = lay_out(lineage, parts_max=wording.DRAWN_MAX, row_max=wording.ABREAST_MAX)
        yield Drawing(
            "lineage", Text("Declared sources", "subheading"), layout, describe_lineage(lineage, wording.DRAWN_MAX)
        )
        notes = [say("lineage.about"), *([say("lineage.tested")] if lineage.tested else [])]
        if layout.left_out:
            notes.append(f"The drawing shows the nearest {wording.DRAWN_MAX} of {lineage.parts_count} parts.")
        yield Text(" ".join(notes), "note")
    # The tests follow below, each with its facts.
    declared = replace(lineage, tested=(), derived=tuple(child for child in lineage.derived if child.grade is None))
    yield Bullets([isolate(sentence) for sentence in describe_links(declared, wording.DRAWN_MAX)])
    heads, widths = ("Name", "Kind", "Attested by", "Digest"), (24, 12, 26, 38)
    caption = f"The model and its sources{_count(len(lineage.parts), lineage.parts_count)}"
    yield Table(caption, heads, [_describe_part(part) for part in lineage.parts], widths)
    if lineage.derived:
        shown = len({child.part.digest for child in lineage.derived})
        rows = [_describe_child(child) for child in lineage.derived]
        yield Table(f"Made from it, or linked with it{_count(shown, lineage.derived_count)}", heads, rows, widths)
    yield Text(f"Missing{_count(len(lineage.missing), lineage.missing_count)}", "subheading")
    gaps = [quote(gap.fact) + format_log_indices([] if gap.index is None else [gap.index]) for gap in lineage.missing]
    yield Bullets(gaps) if gaps else Text(say("lineage.complete"))
    yield from list_lineage_notes(document, lineage)
    yield Text(say("section.tested"), "subheading")
    yield from _describe_tests(document)


def _describe_part(part: ShownPart) -> tuple[str, str, str, str]:
    lines = [quote(part.author, 80) or "no attestation to follow"]
    lines += [quote(part.pin, 400)] if part.pin else []
    lines += [f"{wording.show_date(part.date)}, {part.date_basis}"] if part.date else []
    return quote(part.title, 200) or "no name", PartKind(part.kind).label, "\n".join(lines), part.digest


def _describe_child(child: DerivedPart) -> tuple[str, str, str, str]:
    name, *cells = _describe_part(child.part)
    basis = "declared" if child.grade is None else "found by a test"
    basis = say("lineage.other-publisher") if child.is_unweighed else basis
    return f"{name}\n{basis}{format_log_indices([child.index])}", cells[0], cells[1], cells[2]


def _list_attestations(document: ReportDocument) -> Iterator[Block]:
    standing, root = document.standing, document.asked.model
    yield Panel([Text(quote(wording.read_dates(standing.general), 4000))], is_bar=True)
    if root is not None:
        yield Text(say("stated.each" if standing.stated else "stated.none", root=root))
    tested = {test.index for group in document.examined for test in group.tests}
    rows = [
        (
            quote(stated.author, 80),
            _describe_content(stated, is_in_lineage=stated.index in tested),
            wording.describe_date(stated) if stated.sentence else say("stated.unborne"),
            str(stated.index),
        )
        for stated in standing.stated
    ]
    if rows:
        caption = f"Attestations about the model{_count(len(rows), standing.stated_count)}"
        yield Table(caption, ("Attested by", "Content", "Date", "Log index"), rows, (17, 48, 25, 10))


def _describe_content(stated: ShownAttestation, *, is_in_lineage: bool) -> str:
    kind = say(f"site.claims.kind.{stated.predicate}")
    if is_in_lineage:
        return f"{kind}. {say('stated.in-lineage')}"
    return f"{kind}. {quote(stated.said, 1200)}"


def _list_unchecked(document: ReportDocument) -> Iterator[Block]:
    rows = [(quote(item.what), quote(item.why)) for item in document.not_checked]
    yield Table("What was not checked, and why", ("What", "Why"), rows, (50, 50))
    seals = [
        (quote(seal.author, 80), quote(seal.jurisdiction, 20), str(seal.unopened), str(seal.first))
        for seal in document.seals
    ]
    if seals:
        heads = ("Author", "Jurisdiction", "Count", "First at log index")
        yield Table("Unrevealed sealed entries", heads, seals, (40, 20, 15, 25))
    yield Text(say("seals.about" if seals else "seals.none"))


def _quote_reply(document: ReportDocument) -> Iterator[Block]:
    if document.reply is None:
        yield Text(say("reply.none"))
        return
    yield Text(say("reply.about", digest=document.reply.digest))
    yield from (Text(f"»  {isolate(line)}", "reply") for line in show_lines(document.reply.text))
    yield Text("End of the reply.", "note")


def _explain_verification(document: ReportDocument, digest: str, signature: bytes | None) -> Iterator[Block]:
    software, keys = document.software, document.examiner.keys
    yield Text(say("page.reproduce"))
    if signature is not None:
        yield Text(say("page.signed"))
    else:
        yield Text(say("page.signed-apart" if keys else "page.unsigned"))
    signatures: list[dict[str, str]] = [] if signature is None else json.loads(signature)["signatures"]
    rows = [
        ("SHA-256 of the JSON", digest),
        ("Software", quote(f"{software.name} {software.version}", 80)),
        ("SHA-256 over its files", quote(software.digest, 80)),
        ("Rule set", document.rule_set),
        *((f"Examiner's key, {quote(key.algorithm, 20)}", quote(key.fingerprint, 80)) for key in keys),
        *((f"Signature, {one['algorithm']} (truncated)", f"{one['signature'][:64]}…") for one in signatures),
    ]
    yield Table("This report", (), rows, (30, 70))


# --- technical tables ---


def _describe_log(document: ReportDocument) -> Iterator[Block]:
    log, policy = document.log, document.policy
    contents = f"{log.heights} heights, {log.blocks} signed blocks, {log.entries} entries, {log.sealed} of them sealed"
    required = (
        "that of the only validator" if policy.validators == 1 else f"{policy.quorum} of {policy.validators} validators"
    )
    facts = [
        ("Origin", quote(log.origin or "unknown")),
        ("Network", quote(log.network or "unknown")),
        ("Genesis hash", log.genesis or "none"),
        ("Size", str(log.size)),
        ("Root hash", log.root),
        ("Contents", contents),
        ("Date of its last height", wording.describe_newest(log)),
        ("Trust policy, SHA-256", policy.digest),
        ("Policy source (self-reported)", quote(policy.source)),
        ("Required signatures", required),
        ("Trusted examiners", ", ".join(["the validators", *map(quote, document.asked.trust)])),
        ("Policy confirms this log", "yes" if policy.confirms else "no"),
    ]
    yield Table("The examined log", (), facts, (30, 70))
    signers = [(quote(by.name, 80), quote(by.jurisdiction, 20), wording.show_date(by.time)) for by in log.finalized_by]
    yield Table(
        f"Validators that signed the checkpoint of size {log.finalized_size}",
        ("Validator", "Jurisdiction", "Time, by its own clock"),
        signers or [("none", "", "")],
        (45, 20, 35),
    )
    yield from _list_comparisons(document)
    yield Text("Sources of timestamps", "subheading")
    yield Bullets([f"{clock.time}: {clock.by}" for clock in document.clocks])
    if document.clock_findings:
        yield Text("Findings about clocks", "subheading")
        yield Bullets([f"{quote(one.where)}: {quote(one.fact)} ({one.code})" for one in document.clock_findings])


def _list_comparisons(document: ReportDocument) -> Iterator[Block]:
    if not document.comparisons:
        yield from (Text("Other copies", "subheading"), Text(say("copies.none")))
        return
    rows = [
        (
            (
                f"{pair.first}: {pair.first_digest or 'no checkpoint'}\n"
                f"{pair.second}: {pair.second_digest or 'no checkpoint'}"
            ),
            wording.COMPARED[pair.result],
            quote(pair.fact),
        )
        for pair in document.comparisons
    ]
    heads = ("Copies, and SHA-256 of their signed checkpoints", "Result", "Why")
    yield Table("Other copies", heads, rows, (50, 16, 34))
    signers = [
        (quote(signer.name, 80), quote(signer.jurisdiction, 20), signer.place, quote(signer.key, 200))
        for signer in document.signed_both
    ]
    if signers:
        columns = ("Who", "Jurisdiction", "Where", "Key")
        yield Table("Signers of conflicting histories", columns, signers, (25, 14, 17, 44))


def _list_rules(document: ReportDocument) -> Iterator[Block]:
    yield Text(say("rules.about", rules=document.rule_set))
    rows = [
        (rule.rule, rule.must_hold, wording.describe_about(rule), wording.describe_result(rule))
        for rule in wording.order_rules(document.custody_rules)
    ]
    yield Table("All rules", ("Rule", "Requirement", "About", "Result"), rows, (22, 47, 15, 16))


def _list_log_rules(document: ReportDocument) -> Iterator[Block]:
    found = [(rule.rule, finding) for rule in document.ledger_rules for finding in rule.findings[:_SHOWN]]
    if found:
        yield Text(f"{document.findings_count} findings; the first ones:")
        yield Bullets([f"{rule}, {quote(finding.where)}: {quote(finding.fact)}" for rule, finding in found])
    rows = [
        (
            rule.rule,
            "not checked" if rule.result == "unable" and not rule.findings else wording.RESULTS[rule.result],
            rule.must_hold,
            rule.cites,
        )
        for rule in document.ledger_rules
    ]
    caption = "Log integrity rules, and their sources in glasslog's specification"
    yield Table(caption, ("Rule", "Result", "Requirement", "Source"), rows, (11, 14, 62, 13))
    if document.notices:
        yield from (Text("Notes", "subheading"), Bullets([quote(notice) for notice in document.notices]))


def _list_keys(document: ReportDocument) -> Iterator[Block]:
    yield Bullets(document.key_validity)
    rows = [
        (
            f"{quote(key.owner, 80)} ({quote(key.jurisdiction, 20)})",
            key.use,
            key.fingerprint,
            key.known_from,
            _describe_compromises(key),
        )
        for key in document.keys
    ]
    heads = ("Owner", "Purpose", "SHA-256", "Known from", "Compromise notices")
    yield Table("Keys that were relied on", heads, rows, (20, 17, 34, 14, 15))


def _describe_compromises(key: ReliedKey) -> str:
    notices = [
        f"log index {notice.index}: {quote(notice.by, 80)} reports {quote(notice.cause, 40)} since"
        f" {wording.show_date(notice.since)}"
        for notice in key.notices
    ]
    return "; ".join(notices) or "none"

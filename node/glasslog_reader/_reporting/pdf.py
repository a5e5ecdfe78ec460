"""Render a report as a byte-for-byte reproducible PDF with embedded fonts and selectable text (G9)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime
from importlib.resources import as_file, files
from pathlib import Path
from tempfile import TemporaryDirectory

from fpdf import FontFace
from fpdf.enums import XPos, YPos

from glasslog.claims.lineage import PartKind
from glasslog.report import ReportDocument
from glasslog.report.document import Notice, ShownClaims, VerdictAnswer
from glasslog.sentences import format_log_indices, say
from glasslog_reader._lineage.layout import BOX_WIDTH, Layout, describe_lineage, lay_out
from glasslog_reader._lineage.svg import FILLS
from glasslog_reader._reporting import shared_wording as wording
from glasslog_reader._reporting.fonts import Face, subset_font
from glasslog_reader._reporting.safe_text import SHOWN_MAX, show_lines
from glasslog_reader._reporting.safe_text import show as show_plainly
from glasslog_reader._reporting.typesetting import Typesetter, isolate

_FAMILY = "DejaVu"
_GOOD, _BAD, _OPEN, _INK, _SOFT = (11, 93, 52), (155, 28, 28), (107, 74, 0), (20, 24, 28), (77, 87, 97)
_CONTESTED = (91, 42, 134)
_RULED = (150, 158, 166)
_MILLIMETRES = 25.4 / 96
_ROOM = 30  # millimetres needed for a heading and its first lines or table row
_PADDING = 3.5  # millimetres inside a frame
_SHOWN = 20  # instances of one rule; the JSON has up to a hundred


class _ReportPdf(Typesetter):
    """An A4 report with helpers for headings, paragraphs, lists and tables, and a footer on each page."""

    def __init__(self, foot: str, regular: Path, bold: Path, faces: Sequence[Face]) -> None:
        super().__init__(_FAMILY, regular, bold, faces)
        self._foot = foot
        self.set_margins(18, 18, 18)
        self.set_auto_page_break(auto=True, margin=20)

    def footer(self) -> None:
        """Write the report's digest and the page number in the footer."""
        self.set_y(-14)
        self.ink(7.5, _SOFT)
        self.cell(0, 5, f"{self._foot} · page {self.page_no()}", align="C")

    def ink(self, size: float, color: tuple[int, int, int] = _INK, style: str = "") -> None:
        """Set the font size in points, the colour and the weight."""
        self.set_font(_FAMILY, style, size)
        self.set_text_color(*color)

    def paragraph(self, text: str, size: float = 9.5, color: tuple[int, int, int] = _INK, style: str = "") -> None:
        """Write a paragraph. A bold one is a heading, and is kept on the same page as the text after it."""
        if style == "B":
            self.need(_ROOM)
        self.put(text, size, color, style, gap=1.6)

    def put(self, text: str, size: float, color: tuple[int, int, int], style: str = "", *, gap: float) -> None:
        """Write wrapped text, followed by ``gap`` millimetres of space."""
        self.ink(size, color, style)
        self.multi_cell(0, size * 0.52, text, align="L", new_x=XPos.LMARGIN, new_y=YPos.NEXT)
        self.ln(gap)

    def need(self, room: float) -> None:
        """Start a new page if fewer than ``room`` millimetres are left on this one."""
        if self.get_y() + room > self.page_break_trigger:
            self.add_page()

    def head(self, text: str, room: float = _ROOM + 10) -> None:
        """Start a section with an outline entry, on a new page if fewer than ``room`` millimetres are left."""
        self.need(room)
        self.ln(3)
        self.start_section(text)
        self.paragraph(text, 13, style="B")

    def points(self, texts: Iterable[str]) -> None:
        """Write a bulleted list."""
        for text in texts:
            self.ink(9)
            self.cell(4, 9 * 0.52, "•")
            self.multi_cell(0, 9 * 0.52, text, align="L", new_x=XPos.LMARGIN, new_y=YPos.NEXT)
            self.ln(1.4)

    def rows(
        self, heads: Sequence[str], rows: Sequence[Sequence[str]], widths: Sequence[int], padding: float = 1
    ) -> None:
        """Write a table whose header row repeats on every page."""
        self.ink(8)
        self.set_fill_color(255, 255, 255)
        self.set_draw_color(*_RULED)
        heading = FontFace(emphasis="BOLD", fill_color=(243, 245, 247))
        with self.table(
            col_widths=tuple(widths), text_align="LEFT", v_align="TOP", line_height=4.2, padding=(padding, 1),
            headings_style=heading, first_row_as_headings=bool(heads), wrapmode="CHAR" if not heads else "WORD",
        ) as table:  # fmt: skip
            for texts in [heads, *rows] if heads else rows:
                row = table.row()
                for text in texts:
                    row.cell(text)
        self.ln(2.5)


def show(text: object, most: int = SHOWN_MAX) -> str:
    """Return untrusted text as one safe line, isolated so that it keeps its own direction."""
    return isolate(show_plainly(text, most))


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
    own = files("glasslog_reader._reporting") / "fonts"
    letters = {ord(character) for character in json.dumps(document.to_value(), ensure_ascii=False)}
    with ExitStack() as stack:
        regular, bold = (stack.enter_context(as_file(own / f"DejaVuSans{style}.ttf")) for style in ("", "-Bold"))
        folder = Path(stack.enter_context(TemporaryDirectory()))
        faces = [subset_font(path, letters, folder / f"{place}.ttf") for place, path in enumerate(fonts)]
        out = _ReportPdf(f"glasslog audit report {document.digest.hex()[:16]}…", regular, bold, faces)
        _print(out, document, signature)
        if missing is not None:
            missing |= out.missing
        return bytes(out.output())


def _print(out: _ReportPdf, document: ReportDocument, signature: bytes | None) -> None:
    out.set_lang("en")
    out.set_title(f"Audit report: {show_plainly(document.asked.question, 80)}")
    out.set_creation_date(_date(document.examiner.finished))
    out.set_producer("glasslog")
    out.add_page()
    _first_page(out, document)
    if out.page == 1:  # a summary that overflows its page needs no page break
        out.add_page()
    _stated(out, document)
    _tested(out, document)
    _log(out, document)
    _rules(out, document)
    _lineage(out, document)
    _record(out, document)
    _keys(out, document)
    _not_checked(out, document)
    _reply(out, document)
    _again(out, document, document.digest.hex(), signature)
    date = _date(document.examiner.finished)
    out.embed_file(
        bytes=document.to_json(), basename="report.json", desc="The report as data", mime_type="application/json",
        creation_date=date, modification_date=date,
    )  # fmt: skip


def _date(finished: str) -> datetime:
    try:
        return datetime.strptime(finished, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return datetime(1980, 1, 1, tzinfo=UTC)  # a bundle's date is untrusted


def _first_page(out: _ReportPdf, document: ReportDocument) -> None:
    names = ", ".join(show(name, 200) for name in document.examiner.names) or "an unnamed examiner"
    out.paragraph("Audit report", 20, style="B")
    if document.summary.warning:
        out.paragraph(document.summary.warning[0], 14, _BAD, "B")
        for sentence in document.summary.warning[1:]:
            out.paragraph(show(sentence, 4000), 10, _BAD)
    out.paragraph(
        f"By {names}, finished {wording.show_date(document.examiner.finished)} by the examiner's own clock.",
        9,
        _SOFT,
    )
    out.paragraph(show(document.asked.question, 2000), 12.5)
    if document.summary.claims is not None:
        _claims(out, document.summary.claims)
    if document.summary.model:
        _model(out, document)
    out.paragraph(f"{say('page.looked-at')} {show(document.asked.scope, 2000)}.", 9)
    out.head(say("page.relied-on"))
    out.paragraph(say("page.never-merged"), 9)
    for answer in document.summary.answers:
        _answer(out, answer)
    out.ln(1)
    for answer in document.summary.answers:
        if answer.points:
            out.paragraph(wording.title_points(answer), 9.5, style="B")
            out.points(show(point, 1200) for point in answer.points)
    out.head(say("page.limits"))
    out.points(document.summary.does_not_show)
    out.paragraph(say("page.about"), 8.5, _SOFT)


def _claims(out: _ReportPdf, claims: ShownClaims) -> None:
    """Write a table of several authors' claims on the same weights."""
    heads, *rows = wording.tabulate_claims(claims)
    out.put(claims.heading, 11.5, _INK, "B", gap=0.5)
    out.put(" ".join(claims.notes), 9, _CONTESTED if claims.is_contested else _INK, "B", gap=1)
    for start in range(0, len(rows), wording.ABREAST_MAX):
        columns = [[show(cell) for cell in row] for row in rows[start : start + wording.ABREAST_MAX]]
        authors, *table = zip(heads, *columns, strict=True)
        out.rows(authors, table, (14, *[86 // len(columns)] * len(columns)), padding=0.5)
    out.put(show(claims.shown), 9, _INK, gap=1.5)


def _model(out: _ReportPdf, document: ReportDocument) -> None:
    """Write the box with the questions and answers about the model."""
    top, page = out.get_y(), out.page
    out.set_margins(out.l_margin + _PADDING, out.t_margin, out.r_margin + _PADDING)
    out.set_y(top + _PADDING)
    out.put(say("model.heading"), 11.5, _INK, "B", gap=1.5)
    for answer in document.summary.model:
        out.put(answer.question + format_log_indices(answer.indices), 8, _SOFT, gap=0)
        out.put(show(answer.says, 1200), 9.5, _INK, "B", gap=0)
        if answer.more:
            out.put(" ".join(show(wording.read_dates(sentence), 1200) for sentence in answer.more), 8.5, _INK, gap=0)
        out.ln(1.4)
    out.put(f"{say('model.root')} {document.asked.model}", 7.5, _SOFT, gap=_PADDING)
    out.set_margins(out.l_margin - _PADDING, out.t_margin, out.r_margin - _PADDING)
    if out.page == page:  # a box that spans pages gets no frame
        out.set_draw_color(*_INK)
        out.rect(out.l_margin, top, out.epw, out.get_y() - top)
    out.set_y(out.get_y() + 3)


def _answer(out: _ReportPdf, answer: VerdictAnswer) -> None:
    """Write a verdict: its result on the left, its question and explanation on the right."""
    color = {"good": _GOOD, "bad": _BAD, "open": _OPEN, "contested": _CONTESTED}[wording.grade(answer)]
    out.need(6 + 4.6 * (1 + min(len(answer.sentence), 1200) // 65))  # its estimated height, to keep it on one page
    top = out.get_y() + 0.8
    out.set_xy(out.l_margin + 3, top)
    out.ink(8.5, _SOFT)
    out.cell(38, 4.4, say(f"verdict.{answer.of}"), new_x=XPos.LEFT, new_y=YPos.NEXT)
    out.ink(10.5, color, "B")
    out.cell(38, 5, wording.name_verdict(answer))
    bottom = out.get_y() + 5
    out.set_xy(out.l_margin + 42, top)
    out.ink(9, _SOFT)
    out.multi_cell(0, 4.6, say(f"verdict.{answer.of}.asks"), align="L", new_x=XPos.LEFT, new_y=YPos.NEXT)
    out.ink(9)
    out.multi_cell(0, 4.6, out.fit(show(answer.sentence, 1200)), align="L", new_x=XPos.LMARGIN, new_y=YPos.NEXT)
    bottom = max(bottom, out.get_y())
    out.set_fill_color(*color)
    out.rect(out.l_margin, top, 1.2, bottom - top, style="F")
    out.set_y(bottom + 1.6)


def _stated(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("stated"))
    out.paragraph(show(wording.read_dates(document.standing.general), 4000))
    if document.asked.model is None:
        return
    if not document.standing.stated:
        out.paragraph(say("stated.none", root=document.asked.model))
        return
    out.paragraph(say("stated.each", root=document.asked.model))
    rows = [
        (
            show(stated.author, 80), f"{stated.predicate.replace('-', ' ').capitalize()}. {show(stated.said, 1200)}",
            wording.describe_date(stated) if stated.sentence else say("stated.unborne"), str(stated.index),
        )
        for stated in document.standing.stated
    ]  # fmt: skip
    out.rows(("Attested by", "Content", "Date", "Log index"), rows, (20, 48, 21, 11))
    if document.standing.stated_count > len(rows):
        out.paragraph(f"These are the first {len(rows)} of {document.standing.stated_count}.")


def _tested(out: _ReportPdf, document: ReportDocument) -> None:
    """Write the test results by suspect model and examiner: the recomputed facts, then the examiner's text."""
    out.head(wording.title_section("tested"))
    if not document.examined:
        out.paragraph(say("tested.none"), 9)
        return
    out.paragraph(say("tested.about"), 9)
    out.points([say("tested.grades"), *(say(f"tested.by.{test}") for test in wording.list_tests(document))])
    for group in document.examined:
        out.paragraph(wording.title_tests(group), 10, style="B")
        for test in group.tests:
            out.paragraph(f"{show(test.sentence, 1200)}{format_log_indices([test.index])}", 9, style="B")
            out.paragraph(f"{wording.show_date(test.date)}, {test.date_basis}", 8, _SOFT)
            out.points(show(fact, 1200) for fact in test.facts)
            out.paragraph(f"{say('finding.says')} “{show(test.says, 1000)}”", 9)
            out.paragraph(f"{say('finding.does-not-show')} “{show(test.does_not_show, 1000)}”", 9)


def _log(out: _ReportPdf, document: ReportDocument) -> None:
    log, policy = document.log, document.policy
    out.head(wording.title_section("log"))
    contents = f"{log.heights} heights, {log.blocks} signed blocks, {log.entries} entries, {log.sealed} of them sealed"
    facts = [
        ("Origin", show(log.origin or "unknown")), ("Network", show(log.network or "unknown")),
        ("Genesis hash", log.genesis or "none"), ("Size", str(log.size)), ("Root hash", log.root),
        ("Contents", contents), ("Date of its last height", wording.describe_newest(log)),
        ("Trust policy, SHA-256", policy.digest), ("Policy source (self-reported)", show(policy.source)),
        ("Required signatures", f"{policy.quorum} of {policy.validators} validators"),
        ("Policy confirms this log", "yes" if policy.confirms else "no"),
    ]  # fmt: skip
    out.rows((), facts, (30, 70))
    out.paragraph(f"Validators that signed the checkpoint of size {log.finalized_size}", 9, style="B")
    finalizers = [
        (show(validator.name, 80), show(validator.jurisdiction, 20), wording.show_date(validator.time))
        for validator in log.finalized_by
    ]
    out.rows(("Validator", "Jurisdiction", "Time, by its own clock"), finalizers or [("none", "", "")], (45, 20, 35))
    _comparisons(out, document)
    out.paragraph("Sources of timestamps", 9, style="B")
    out.points(f"{clock.time}: {clock.by}" for clock in document.clocks)
    out.paragraph("Findings about clocks", 9, style="B")
    out.points(f"{show(finding.where)}: {show(finding.fact)} ({finding.code})" for finding in document.clock_findings)


def _comparisons(out: _ReportPdf, document: ReportDocument) -> None:
    out.paragraph("Other copies", 9, style="B")
    if not document.comparisons:
        out.paragraph(say("copies.none"), 9)
        return
    rows = [
        (
            (f"{pair.first}: {pair.first_digest or 'no checkpoint'}\n"
             f"{pair.second}: {pair.second_digest or 'no checkpoint'}"),
            wording.COMPARED[pair.result], show(pair.fact),
        )
        for pair in document.comparisons
    ]  # fmt: skip
    out.rows(("Copies, and SHA-256 of their signed checkpoints", "Result", "Why"), rows, (50, 16, 34))
    signers = [
        (show(signer.name, 80), show(signer.jurisdiction, 20), signer.place, show(signer.key, 200))
        for signer in document.signed_both
    ]
    if signers:
        out.paragraph("Signers of conflicting histories", 9, style="B")
        out.rows(("Who", "Jurisdiction", "Where", "Key"), signers, (25, 14, 17, 44))


def _rules(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("rules"))
    out.paragraph(say("rules.about", rules=document.rule_set), 9)
    rules = wording.order_rules(document.custody_rules)
    for rule in rules:
        if rule.result not in ("fail", "unable"):
            continue
        color = _BAD if rule.result == "fail" else _OPEN
        out.paragraph(
            f"{wording.RESULTS[rule.result]}: {rule.rule} ({wording.describe_about(rule)})",
            10,
            color,
            "B",
        )
        out.paragraph(f"Requirement: {rule.must_hold}. Source: {rule.cites}.", 8.5, _SOFT)
        for instance in rule.instances[:_SHOWN]:
            out.paragraph(
                f"•  {wording.RESULTS[instance.result]}: {show(instance.line)}{format_log_indices(instance.indices)}",
                9,
            )
        if rule.result == "fail":
            out.paragraph(f"This shows: {rule.shows} It does not show: {rule.does_not_show}", 9)
    out.paragraph("All rules", 9, style="B")
    table = [(rule.rule, rule.must_hold, wording.describe_about(rule), wording.RESULTS[rule.result]) for rule in rules]
    out.rows(("Rule", "Requirement", "About", "Result"), table, (24, 44, 17, 15))


def _lineage(out: _ReportPdf, document: ReportDocument) -> None:
    lineage = document.lineage
    if lineage is None:
        out.head(wording.title_section("lineage"))
        out.paragraph(say("lineage.none"))
        return
    layout = lay_out(lineage, parts_max=wording.DRAWN_MAX, row_max=wording.ABREAST_MAX)
    scale = min(_MILLIMETRES, out.epw / layout.width, (out.eph - _ROOM - 1) / layout.height)
    out.head(wording.title_section("lineage"), _ROOM + layout.height * scale)
    out.paragraph(f"{say('lineage.about')} {say('lineage.tested')}" if lineage.tested else say("lineage.about"), 9)
    _draw(out, layout, scale)
    out.paragraph(f"In words: {show(describe_lineage(lineage, wording.DRAWN_MAX), 4000)}", 8, _SOFT)
    parts = [
        (
            PartKind(part.kind).label,
            show(part.name, 200) or "no name",
            show(part.author, 80) or "no attestation to follow",
            part.digest,
        )
        for part in lineage.parts
    ]
    out.rows(("Kind", "Name", "Attested by", "Digest"), parts, (14, 24, 22, 40))
    out.points(f"Missing: {show(gap.fact)}" for gap in lineage.missing)


def _draw(out: _ReportPdf, layout: Layout, scale: float) -> None:
    left, top = out.l_margin + (out.epw - layout.width * scale) / 2, out.get_y()
    out.set_draw_color(*_SOFT)
    for arrow in layout.arrows:
        with out.local_context(dash_pattern=None if arrow.declared else {"dash": 0.6, "gap": 1.2}):
            for curve in arrow.curves:
                out.bezier([(left + x * scale, top + y * scale) for x, y in curve])
        if not arrow.declared:
            continue
        x, y = left + arrow.curves[-1][-1][0] * scale, top + arrow.curves[-1][-1][1] * scale
        out.set_fill_color(*_SOFT)
        out.polygon([(x, y), (x - 5 * scale, y - 9 * scale), (x + 5 * scale, y - 9 * scale)], style="F")
    for box in layout.boxes:
        x, y = left + box.x * scale, top + box.y * scale
        out.set_fill_color(FILLS[box.part.kind])
        out.set_line_width(0.6 if box.asked else 0.2)
        with out.local_context(dash_pattern=None if box.stated else {"dash": 1.5, "gap": 1}):
            out.rect(x, y, BOX_WIDTH * scale, box.height * scale, style="DF")
        for row, (line, is_name) in enumerate(box.lines):
            out.ink(32 * scale, _INK if is_name else _SOFT, "B" if is_name else "")
            out.set_xy(x, y + (6 + 16 * row) * scale)
            out.cell(BOX_WIDTH * scale, 16 * scale, line, align="C")
    out.set_line_width(0.2)
    for arrow in layout.arrows:
        out.ink(29 * scale, _SOFT)
        text = out.fit(arrow.label)
        out.set_fill_color(255, 255, 255)
        out.set_xy(left + arrow.spot[0] * scale, top + (arrow.spot[1] - 10) * scale)
        out.cell(out.get_string_width(text) + 1, 13 * scale, text, align="L", fill=True)
    out.set_xy(out.l_margin, top + layout.height * scale + 3)


def _record(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("record"))
    found = [(rule.rule, finding) for rule in document.ledger_rules for finding in rule.findings[:_SHOWN]]
    if found:
        out.paragraph(f"{document.findings_count} findings; the first ones:")
        out.points(f"{rule}, {show(finding.where)}: {show(finding.fact)}" for rule, finding in found)
    rows = [
        (
            rule.rule,
            "not checked" if rule.result == "unable" and not rule.findings else wording.RESULTS[rule.result],
            rule.must_hold,
            rule.cites,
        )
        for rule in document.ledger_rules
    ]
    out.rows(("Rule", "Result", "Requirement", "Source"), rows, (14, 14, 58, 14))
    out.points(f"Note: {show(notice)}" for notice in document.notices)


def _describe(notice: Notice) -> str:
    since = wording.show_date(notice.since)
    return f"log index {notice.index}: {show(notice.by, 80)} reports {notice.cause} since {since}"


def _keys(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("keys"))
    out.points(document.key_validity)
    rows = [
        (
            f"{show(key.owner, 80)} ({show(key.jurisdiction, 20)})", key.use, key.fingerprint, key.known_from,
            "; ".join(_describe(notice) for notice in key.notices) or "none",
        )
        for key in document.keys
    ]  # fmt: skip
    out.rows(("Owner", "Purpose", "SHA-256", "Known from", "Compromise notices"), rows, (21, 15, 32, 14, 18))


def _not_checked(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("not"))
    out.rows(
        ("What was not checked", "Why"), [(show(item.what), show(item.why)) for item in document.not_checked], (50, 50)
    )
    seals = [
        (show(seal.author, 80), show(seal.jurisdiction, 20), str(seal.unopened), str(seal.first))
        for seal in document.seals
    ]
    out.paragraph("Unrevealed sealed entries", 9, style="B")
    out.rows(
        ("Author", "Jurisdiction", "Count", "First at log index"), seals or [("none", "", "", "")], (40, 20, 15, 25)
    )
    out.paragraph(say("seals.about"), 9)


def _reply(out: _ReportPdf, document: ReportDocument) -> None:
    out.head(wording.title_section("reply"))
    if document.reply is None:
        out.paragraph(say("reply.none"))
        return
    out.paragraph(say("reply.about", digest=document.reply.digest), 9)
    for line in show_lines(document.reply.text):
        out.paragraph(f"»  {line}", 9)
    out.paragraph("End of the reply.", 9, _SOFT)


def _again(out: _ReportPdf, document: ReportDocument, digest: str, signature: bytes | None) -> None:
    out.head(wording.title_section("again"))
    out.paragraph("This PDF is rendered from the attached report.json. To reproduce that file byte for byte from the "
"report's bundle, run: glasslog log report --replay BUNDLE --format json",
            9)  # fmt: skip
    software = document.software
    rows = [
        ("SHA-256 of the JSON", digest), ("Software", show(f"{software.name} {software.version}", 80)),
        ("SHA-256 over its files", show(software.digest, 80)), ("Rule set", document.rule_set),
    ]  # fmt: skip
    rows += [
        (f"Examiner's key, {show(key.algorithm, 20)}", show(key.fingerprint, 80)) for key in document.examiner.keys
    ]
    signatures: list[dict[str, str]] = [] if signature is None else json.loads(signature)["signatures"]
    for signed in signatures:
        rows.append((f"Signature, {signed['algorithm']} (truncated)", signed["signature"][:64] + "…"))
    out.rows((), rows, (30, 70))
    if not document.examiner.keys:
        out.paragraph(say("page.unsigned"))

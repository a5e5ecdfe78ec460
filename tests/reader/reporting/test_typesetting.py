"""Other people's text in any script: read in its direction, whole, printed with the fonts that are given (G9)."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cli.investigate.test_audit_report import ASKED, glasslog
from glasslog.report import ReportDocument
from glasslog_host.errors import OperatingError
from glasslog_reader.reporting.safe_text import find_direction, isolate, show
from glasslog_reader.reporting.typesetting import find_levels
from reader.reporting.test_html_and_pdf import Page
from support.claims_ledger import Story
from support.command_line import Outcome
from support.reports import report_story

pytest.importorskip("fpdf", reason="PDFs of reports need fpdf2, of the extra `report`")
pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
pytest.importorskip("uharfbuzz", reason="other scripts need uharfbuzz, of the extra `report`")
pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")

from fontTools.ttLib import TTFont  # type: ignore[import-untyped]  # noqa: E402 - publishes no types; needs the above
from fpdf.bidi import BidiParagraph  # noqa: E402 - needs what was asked for above
from fpdf.enums import TextDirection  # noqa: E402 - needs what was asked for above

from glasslog_reader.reporting import fonts  # noqa: E402 - needs what was asked for above
from glasslog_reader.reporting.html_page import render_page  # noqa: E402 - needs what was asked for above
from glasslog_reader.reporting.pdf import render_pdf  # noqa: E402 - needs what was asked for above

PACKAGES = {"日本ごカナ": "fonts-wqy-microhei", "عربي": "fonts-hosny-amiri", "हिन्दी": "fonts-lohit-deva"}  # of Debian
JAPANESE = (
    "このモデルは、主張どおりに「さくら」データセット2024年版だけを用いて学習されたのか。"
    "学習の記録には、計算量や、ラベルの出所についての矛盾はないか。"
)
ARABIC = "نعترض على هذا التقرير ولا نقبل ما جاء فيه"
HINDI = "क्षत्रिय श्रृंखला का प्रशिक्षण"


def find_font(letters: str) -> Path:
    found, left = fonts.find_fonts(letters, ())
    if left:
        pytest.skip(f"no font here has {letters}: apt-get install {PACKAGES[letters]}")
    return Path(found[0])


@pytest.fixture(scope="module")
def japanese() -> Path:
    return find_font("日本ごカナ")


@pytest.fixture(scope="module")
def arabic() -> Path:
    return find_font("عربي")


@pytest.fixture(scope="module")
def hindi() -> Path:
    return find_font("हिन्दी")


def name_all(name: str, **asked: object) -> ReportDocument:
    """A report on a story whose model and data have this name."""
    story = Story()
    for step in ("tuned", "corpus"):
        make = story.steps[step].make

        def say(story: Story, make: Callable[[Story], Any] = make) -> Any:
            said, files = make(story)
            return replace(said, name=name), files

        story.steps[step] = replace(story.steps[step], make=say)
    return report_story(story, **asked)


def read_pages(data: bytes) -> list[str]:
    return [page.get_textpage().get_text_bounded() for page in pdfium.PdfDocument(data)]


def squeeze(text: str) -> str:
    return re.sub(r"\s", "", text)


def find_right_edges(data: bytes, word: str) -> Iterator[float]:
    """Where this word ends at the right, in points."""
    for page in pdfium.PdfDocument(data):
        place = page.get_textpage()
        rectangles = [place.get_rect(at) for at in range(place.count_rects())]
        yield from (one[2] for one in rectangles if place.get_text_bounded(*one).strip() == word)


# --- direction --------------------------------------------------------------------------------------


@given(st.text("abאبعب12٣+-,.:$% ()[]x!\u064e\u0301", min_size=1, max_size=20))
def test_levels_are_those_of_another_hand(text: str) -> None:
    base = TextDirection.RTL if find_direction(text) else TextDirection.LTR
    assert find_levels(text)[1] == [one.embedding_level for one in BidiParagraph(text, base).get_characters()]


def test_name_from_the_right_stays_whole_in_a_sentence() -> None:
    plain, levels = find_levels(f"By {isolate('محمد 12')}, 2024")
    assert plain == "By محمد 12, 2024"
    assert levels[3:10] == [1, 1, 1, 1, 1, 2, 2]
    assert not any(levels[10:]), "what follows is not drawn into it"
    assert isolate("plain") == "plain"


def test_sentence_of_ours_is_not_turned_by_the_name_that_it_begins_with() -> None:
    assert find_direction("محمد says that the model was trained on it") == 0
    assert find_direction("GPT-4 هو نموذج لغوي كبير") == 1
    assert find_direction(f"»  {isolate(ARABIC)}") == 1
    assert find_levels(isolate("محمد says so"))[1] == [3] * 4 + [2] * 8, "nor is it once it is isolated"


@pytest.mark.extended
def test_long_text_without_letters_has_a_direction() -> None:
    assert set(find_levels("!" * 50_000 + "ع")[1]) == {1}


# --- what has no width ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "text",
    [
        "می‌خواهیم",
        "क्‍ष",
        "क्‌ष",
        "ශ්‍රී",
        "র‍্যাব",
        "ភាសា\u200bខ្មែរ",
        "葛\U000e0100城",
        "❤\ufe0f",
        "हिन्दी में",
        "ที่นี่",
        "الرَّحْمٰنِ",
        "בְּרֵאשִׁ֖ית",
        "བསྒྲུབས",
        "Việt Nam",
    ],
)
def test_orthography_is_left_as_it_is(text: str) -> None:
    assert show(text) == text


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("pay\u200dpal", "pay⟨U+200D⟩pal"),
        ("a\u200cb\u200bc", "a⟨U+200C⟩b⟨U+200B⟩c"),
        ("می\u200c\u200cخ", "می⟨U+200C⟩⟨U+200C⟩خ"),
        ("می\u200c", "می⟨U+200C⟩"),
        ("می\u200cx", "می⟨U+200C⟩x"),
        ("a\ufe01b\U000e0101", "a⟨U+FE01⟩b⟨U+E0101⟩"),
        ("葛\U000e0100\U000e0101", "葛\U000e0100⟨U+E0101⟩"),
        ("x\u3164\u115f\u034fy", "x⟨U+3164⟩⟨U+115F⟩⟨U+034F⟩y"),
        ("क" + "\u0941" * 6, "क" + "\u0941" * 4 + "⟨U+0941⟩⟨U+0941⟩"),
    ],
)
def test_nothing_hides_where_no_orthography_needs_it(text: str, shown: str) -> None:
    assert show(text) == shown


# --- the page ---------------------------------------------------------------------------------------


def test_page_sets_question_and_reply_by_their_own_direction() -> None:
    page = Page(render_page(report_story(Story(), question=ARABIC, reply=f"{ARABIC}\nYes.".encode())))
    paragraphs = page.all("p")
    assert [one["class"] for one in paragraphs if one.get("dir") == "rtl"] == ["plain", "reply"]
    assert paragraphs.count({"class": "reply"}) == 1, "the reply's English line"


# --- print ------------------------------------------------------------------------------------------


@pytest.mark.extended
def test_japanese_comes_back_as_text_and_keeps_the_rules_of_its_lines(japanese: Path) -> None:
    name = "さくら日本語モデル第二版"
    document = name_all(name, question=JAPANESE, reply=JAPANESE.encode(), examiners=("国立研究所",), scope="全体")
    missing = set[str]()
    data = render_pdf(document, None, [japanese], missing)
    pages = read_pages(data)
    text = squeeze("".join(pages))
    assert (missing, "⟨U+" in text) == (set(), False)
    assert text.count(squeeze(JAPANESE)) == 2
    assert text.count(name) >= 6, "in tables, in the drawing and in words"
    assert "By国立研究所,finished" in text
    lines = [line for page in pages for line in page.splitlines() if re.search("[ぁ-ん]", line)]
    assert not [line for line in lines if line[0] in "、。」ーっゃ" or line[-1] == "「"]
    first = next(line for line in lines if line.startswith("このモデル"))
    assert len(first) > 30, "a line is filled, though it has no spaces"
    assert render_pdf(document, None, [japanese]) == data


@pytest.mark.extended
def test_arabic_comes_back_as_text_and_is_set_from_the_right(arabic: Path) -> None:
    data = render_pdf(report_story(Story(), question=ARABIC, reply=f"{ARABIC}\nYes.".encode()), None, [arabic])
    text = "".join(read_pages(data))
    assert text.count(ARABIC) == 2
    assert "⟨U+" not in text
    edges = list(find_right_edges(data, ARABIC.partition(" ")[0]))
    assert len(edges) == 2
    assert min(edges) > 500, "the right margin is at 544 points, and the reply's sign before the word"


@pytest.mark.extended
def test_hindi_comes_back_as_text(hindi: Path) -> None:
    data = render_pdf(name_all(HINDI, question=HINDI, reply=HINDI.encode()), None, [hindi])
    text = squeeze("".join(read_pages(data)))
    assert text.count(squeeze(HINDI)) >= 5
    assert "⟨U+" not in text


@pytest.mark.extended
def test_text_of_many_lines_goes_on_on_the_next_page(japanese: Path) -> None:
    reply = "\n".join(f"{number} {JAPANESE}" for number in range(60))
    text = squeeze("".join(read_pages(render_pdf(report_story(Story(), reply=reply.encode()), None, [japanese]))))
    body = re.sub("Thelogproves.{60,120}glasslogauditreport.{16}…·page[0-9]+", "", text)
    assert all(f"»{number}{JAPANESE}" in body for number in range(60))


@pytest.mark.extended
def test_first_font_that_has_a_letter_prints_it(arabic: Path, tmp_path: Path) -> None:
    given = []
    for name in ("First", "Second"):
        with TTFont(arabic, fontNumber=0) as font:
            for record in font["name"].names:
                record.string = name
            font.save(tmp_path / f"{name}.ttf")
        given.append(tmp_path / f"{name}.ttf")
    data = render_pdf(report_story(Story(), question=ARABIC), None, given)
    assert (b"+First" in data, b"+Second" in data) == (True, False)


# --- the command ------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def bundle(tmp_path_factory: pytest.TempPathFactory) -> Path:
    from support.audit_ledger import write_tiles_folder

    folder = tmp_path_factory.mktemp("scripts")
    story = Story()
    (folder / "log").mkdir()
    write_tiles_folder(story.grow(), folder / "log")
    (folder / "policy").write_bytes(story.world.policy.format())
    (folder / "reply.txt").write_text(f"{ARABIC}\n異議があります。\n")
    done = glasslog(folder, "--log", "log", *ASKED, "--reply", "reply.txt", "--bundle", "b.zip", "-o", "r.json")
    assert done.returncode == 0, done.stderr
    return folder


def replay(folder: Path, *arguments: str | Path) -> Outcome:
    return glasslog(folder, "--replay", "b.zip", *map(str, arguments))


@pytest.mark.extended
def test_next_step_for_missing_letters_works_as_typed(bundle: Path, japanese: Path, arabic: Path) -> None:
    done = replay(bundle, "-o", "r.pdf")
    assert done.returncode == 0
    assert done.stderr.startswith("REPORT-09 ")
    assert done.stderr.count("\n") == 1
    assert re.search(r"\d+ Arabic, \d+ Japanese", done.stderr)
    assert "⟨U+0646⟩" in squeeze("".join(read_pages((bundle / "r.pdf").read_bytes())))
    options = shlex.split(done.stderr.rpartition("repeat the command with ")[2])
    again = replay(bundle, "-o", "r.pdf", *options)
    assert (again.returncode, again.stderr) == (0, "")
    text = "".join(read_pages((bundle / "r.pdf").read_bytes()))
    assert ARABIC in text
    assert "異議があります。" in text


def test_machine_without_fonts_is_told_the_name_of_a_free_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fonts, "_FOLDERS", (str(tmp_path),))
    (tmp_path / "broken.ttf").write_bytes(b"no font")
    for letters, told in (
        ("日本、", "3 letters appear in the PDF as code points, as none of its fonts has them: 2 Chinese, 1 signs"),
        ("日本、", "install Noto Sans CJK SC, a free font, and name its file with --font"),
        ("日本ご", "3 Japanese. Next: install Noto Sans CJK JP, a free font"),
        ("عह", "install Noto Naskh Arabic and Noto Sans Devanagari, free fonts, and name their files with --font"),
        ("བ", "1 letter appears in the PDF as a code point, as none of its fonts has it: 1 Tibetan"),
    ):
        assert told in str(fonts.describe_missing(letters))


@pytest.mark.extended
def test_what_cannot_be_embedded_is_refused_with_the_cause(bundle: Path, arabic: Path) -> None:
    (bundle / "cut.ttf").write_bytes(arabic.read_bytes()[:20_000])
    for name, allowed in (("kept.ttf", 2), ("whole.ttf", 0x100)):
        with TTFont(arabic, fontNumber=0) as font:
            font["OS/2"].fsType = allowed
            font.save(bundle / name)
    for name, cause in (
        ("policy", "REPORT-10 policy cannot be used as a font: it is not a TrueType or OpenType font"),
        ("none.ttf", "FILE-01 none.ttf: no such file"),
        ("log", "FILE-01 log: is a directory"),
        ("cut.ttf", "REPORT-10 cut.ttf cannot be used as a font: it cannot be read"),
        ("kept.ttf", "REPORT-10 kept.ttf cannot be used as a font: its maker does not allow embedding"),
        ("whole.ttf", "REPORT-10 whole.ttf cannot be used as a font: its maker allows embedding as a whole only"),
    ):
        done = replay(bundle, "-o", "refused.pdf", "--font", name)
        assert (done.returncode, done.stderr.count("\n")) == (2, 1)
        assert done.stderr.startswith(cause), done.stderr
    assert not (bundle / "refused.pdf").exists()


@pytest.mark.parametrize("name", ["r.html", "r.json"])
def test_font_for_what_is_no_pdf_is_refused(bundle: Path, name: str) -> None:
    done = replay(bundle, "-o", name, "--font", "any.ttf")
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert "REPORT-01 --font applies only to PDF" in done.stderr


def test_font_of_many_weights_is_printed_in_the_regular_one(tmp_path: Path) -> None:
    from fontTools.fontBuilder import FontBuilder  # type: ignore[import-untyped]  # publishes no types
    from fontTools.pens.ttGlyphPen import TTGlyphPen  # type: ignore[import-untyped]  # publishes no types

    pen = TTGlyphPen(None)
    for move, point in ((pen.moveTo, (0, 0)), (pen.lineTo, (0, 500)), (pen.lineTo, (100, 500)), (pen.lineTo, (100, 0))):
        move(point)
    pen.closePath()
    glyph = pen.glyph()
    font = FontBuilder(1000, isTTF=True)
    font.setupGlyphOrder([".notdef", "space", "one"])
    font.setupCharacterMap({0x20: "space", 0x4E00: "one"})
    font.setupGlyf({".notdef": TTGlyphPen(None).glyph(), "space": TTGlyphPen(None).glyph(), "one": glyph})
    font.setupHorizontalMetrics({".notdef": (500, 0), "space": (500, 0), "one": (1000, 0)})
    font.setupHorizontalHeader(ascent=800, descent=-200)
    font.setupNameTable({"familyName": "Many", "styleName": "Thin"})
    font.setupOS2(usWeightClass=100)
    font.setupPost()
    font.setupFvar([("wght", 100, 100, 900, "Weight")], [])
    shifts = [(0, 0), (0, 0), (800, 0), (800, 0), *[(0, 0)] * 4]
    from fontTools.ttLib.tables.TupleVariation import TupleVariation  # type: ignore[import-untyped]  # no types

    font.setupGvar({"one": [TupleVariation({"wght": (0, 1, 1)}, shifts)]})
    font.save(tmp_path / "many.ttf")
    face = fonts.subset_font(tmp_path / "many.ttf", [0x4E00], tmp_path / "cut.ttf")
    with TTFont(face.path) as made:
        assert "fvar" not in made
        assert made["glyf"][made.getBestCmap()[0x4E00]].xMax == 400, "300 of 800 on the way from 100 to 900"
    assert not face.bold


def test_font_without_outlines_is_refused(arabic: Path, tmp_path: Path) -> None:
    with TTFont(arabic, fontNumber=0) as font:
        for table in ("glyf", "CFF ", "CFF2"):
            if table in font:
                del font[table]
        if "loca" in font:
            del font["loca"]
        font.save(tmp_path / "pictures.ttf")
    with pytest.raises(OperatingError, match=r"REPORT-10 .* no outlines"):
        fonts.subset_font(tmp_path / "pictures.ttf", [0x20], tmp_path / "cut.ttf")

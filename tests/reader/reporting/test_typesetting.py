"""Other people's text in any script: read in its direction, whole, printed with the fonts that are given (G9)."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cli.investigate.test_audit_report import ASKED, glasslog, glasslog_process
from glasslog.report import ReportDocument
from glasslog_reader.reporting.safe_text import find_direction, isolate, show
from reader.reporting.test_html_and_pdf import Page
from support.claims_ledger import Story
from support.command_line import Outcome
from support.reports import report_story

typst = pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")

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
    found, left = fonts.find_installed(letters)
    if left:
        pytest.skip(f"no font here has {letters}: apt-get install {PACKAGES[letters]}")
    return found[0]


def find_family(family: str) -> Path:
    for face in typst.Fonts(include_embedded_fonts=False).fonts():
        if (face.family, face.style, face.weight, face.stretch) == (family, "normal", 400, 1):
            return Path(face.path)
    pytest.skip(f"the font {family} is not installed")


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


@pytest.mark.extended
def test_name_from_the_right_stays_whole_in_a_sentence(arabic: Path) -> None:
    data = render_pdf(report_story(Story(), examiners=("محمد 73", "49")), None, [arabic])
    page = pdfium.PdfDocument(data)[0].get_textpage()
    lefts = [page.get_charbox(page.search(word).get_next()[0])[0] for word in ("By", "73", "د", "49")]
    assert lefts == sorted(lefts), "the name's number is at its left, and the next name is not drawn into it"


def test_sentence_of_ours_is_not_turned_by_the_name_that_it_begins_with() -> None:
    assert find_direction("محمد says that the model was trained on it") == 0
    assert find_direction("GPT-4 هو نموذج لغوي كبير") == 1
    assert find_direction(f"»  {isolate(ARABIC)}") == 1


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
    for word in ("क्षत्रिय", "प्रशिक्षण"):  # viewers copy the syllable with stacked marks in the second word twice
        assert text.count(word) >= 5
    assert "⟨U+" not in text


@pytest.mark.extended
def test_text_of_many_lines_goes_on_on_the_next_page(japanese: Path) -> None:
    reply = "\n".join(f"{number} {JAPANESE}" for number in range(60))
    text = squeeze("".join(read_pages(render_pdf(report_story(Story(), reply=reply.encode()), None, [japanese]))))
    body = re.sub("Thelogproves.{60,120}glasslogauditreport.{16}…·page[0-9]+", "", text)
    assert all(f"»{number}{JAPANESE}" in body for number in range(60))


@pytest.mark.extended
def test_first_font_that_has_a_letter_prints_it() -> None:
    document = report_story(Story(), question=ARABIC)
    given = [find_family("Amiri"), find_family("DejaVu Sans Mono")]
    for order, expected in ((given, (True, False)), (given[::-1], (False, True))):
        data = render_pdf(document, None, order)
        assert (b"+Amiri" in data, b"+DejaVuSansMono" in data) == expected


@pytest.mark.extended
def test_font_with_the_name_of_the_built_in_one_adds_its_letters() -> None:
    missing = set[str]()
    data = render_pdf(report_story(Story(), question=f"{ARABIC} 日"), None, [find_family("DejaVu Sans")], missing)
    assert missing == {"日"}
    assert "التقرير" in read_pages(data)[0]


@pytest.mark.extended
def test_typst_markup_is_printed_as_it_was_written() -> None:
    lines = [
        '#panic("x") #read("report.typ") #pagebreak() ]; #{ "',
        "= Title *bold* _slanted_ `raw` $x^2$ <summary-end> @label",
        "- item \\u{41} \\ ~ -- --- ... 'single' // comment /* open",
        'https://lab.example #link("https://lab.example")[here]',
    ]
    name = "#panic() *a* $b$ ]"
    data = render_pdf(name_all(name, question=lines[0], reply="\n".join(lines).encode()))
    text = squeeze("".join(read_pages(data)))
    for line in lines:
        assert squeeze(f"»{line}") in text
    assert text.count(squeeze(name)) >= 6, "in tables, in the drawing and in words"
    assert b"/URI" not in data
    assert lines[0] in pdfium.PdfDocument(data).get_metadata_value("Title")


@pytest.mark.extended
@pytest.mark.parametrize("piece", ["W", "! ", "( ", "‱", "々", "ぁ", "日。", "ب", "﷽"])
def test_text_without_a_break_stays_within_the_margins(piece: str, japanese: Path) -> None:
    text = (piece * 200).strip()
    document = name_all(text[:80].strip(), question=text, reply=text.encode())
    for page in pdfium.PdfDocument(render_pdf(document, None, [japanese, find_family("Amiri")])):
        letters = page.get_textpage()
        for at in range(letters.count_rects()):
            left, _, right, _ = letters.get_rect(at)
            assert 44 < left <= right < 552, "the margins are at 48 and 547 points"


@pytest.mark.extended
def test_long_table_has_every_row_and_repeats_its_header() -> None:
    document = report_story(Story())
    rows = [replace(document.not_checked[0], why=f"reason {number}.") for number in range(300)]
    pages = read_pages(render_pdf(replace(document, not_checked=tuple(rows))))
    assert re.findall(r"reason (\d+)\.", "".join(pages)) == [str(number) for number in range(300)]
    assert all("What Why" in page for page in pages if re.search(r"reason \d", page))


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
    assert re.search(r"\d+ Arabic, \d+ Hiragana, \d+ CJK", done.stderr)
    assert "⟨U+0646⟩" in squeeze("".join(read_pages((bundle / "r.pdf").read_bytes())))
    options = shlex.split(done.stderr.rpartition("repeat the command with ")[2])
    again = replay(bundle, "-o", "r.pdf", *options)
    assert (again.returncode, again.stderr) == (0, "")
    text = "".join(read_pages((bundle / "r.pdf").read_bytes()))
    assert ARABIC in text
    assert "異議があります。" in text


def test_characters_that_no_installed_font_has_are_named_by_script() -> None:
    warning = str(fonts.describe_missing({"\U000105c0"}))  # of Unicode 16, which few fonts cover
    assert warning.startswith("REPORT-09 ")
    assert "install a font for Todhri" in warning


@pytest.mark.extended
def test_unusable_font_is_refused_with_the_cause(bundle: Path, arabic: Path) -> None:
    (bundle / "cut.ttf").write_bytes(arabic.read_bytes()[:200])
    for name, cause in (
        ("policy", "REPORT-10 policy is not a TrueType or OpenType font"),
        ("none.ttf", "FILE-01 none.ttf: no such file"),
        ("log", "FILE-01 log: is a directory"),
        ("cut.ttf", "REPORT-10 cut.ttf is a damaged font"),
    ):
        done = replay(bundle, "-o", "refused.pdf", "--font", name)
        assert (done.returncode, done.stderr.count("\n")) == (2, 1)
        assert done.stderr.startswith(cause), done.stderr
    assert not (bundle / "refused.pdf").exists()


@pytest.mark.extended
def test_pdf_is_the_same_in_any_process_time_zone_and_folder(bundle: Path, arabic: Path, tmp_path: Path) -> None:
    renamed = tmp_path / "another name"
    renamed.write_bytes(arabic.read_bytes())
    request = ["--log", "log", *ASKED, "--reply", "reply.txt", "--bundle", "same.zip"]
    assert glasslog_process(bundle, *request).returncode == 0
    first = {"TZ": "Pacific/Kiritimati", "PYTHONHASHSEED": "1", "RAYON_NUM_THREADS": "1"}
    second = {"TZ": "America/Adak", "PYTHONHASHSEED": "2", "SOURCE_DATE_EPOCH": "1", "TYPST_FONT_PATHS": "/usr/share"}
    for folder, font, environment in ((bundle, arabic, first), (tmp_path, renamed, second)):
        arguments = ["--replay", str(bundle / "same.zip"), "-o", "same.pdf", "--font", str(font)]
        done = glasslog_process(folder, *arguments, **environment)
        assert done.returncode == 0, done.stdout
    assert (bundle / "same.pdf").read_bytes() == (tmp_path / "same.pdf").read_bytes()


@pytest.mark.parametrize("name", ["r.html", "r.json"])
def test_font_for_what_is_no_pdf_is_refused(bundle: Path, name: str) -> None:
    done = replay(bundle, "-o", name, "--font", "any.ttf")
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert "REPORT-01 --font applies only to PDF" in done.stderr

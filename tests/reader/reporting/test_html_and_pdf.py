"""Reports as pages and print: self-contained, escaped, legible, the same every time (G9)."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from html.parser import HTMLParser
from itertools import pairwise
from xml.etree import ElementTree as ET

import pytest

from glasslog.predicates.field_types import TENSORS
from glasslog.report import ReportDocument
from glasslog.report.document import Clock, ShownLineage, ShownPart
from glasslog_reader.lineage.layout import lay_out, lay_out_family
from glasslog_reader.lineage.svg import draw_inline, draw_svg
from glasslog_reader.reporting.blocks import TONES
from glasslog_reader.reporting.safe_text import SHOWN_MAX, show, show_lines
from glasslog_reader.reporting.shared_wording import DRAWN_MAX, describe_date, read_dates
from support.claims_ledger import Said, Step, Story, names
from support.reports import HOSTILE, report_story

pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")

from glasslog_reader.reporting.html_page import render_page  # noqa: E402 - needs what was asked for above
from glasslog_reader.reporting.pdf import render_pdf  # noqa: E402 - needs what was asked for above

pytestmark = pytest.mark.extended

VOID = {"meta", "br", "hr", "img", "link", "input", "wbr"}


class Page(HTMLParser):
    """Elements, attributes and text; refuses what is not closed in order."""

    def __init__(self, data: bytes) -> None:
        super().__init__()
        self.open: list[str] = []
        self.elements: list[tuple[str, dict[str, str | None]]] = []
        self.text = ""
        self.feed(data.decode())
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements.append((tag, dict(attrs)))
        if tag not in VOID:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements.append((tag, dict(attrs)))

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        if "style" not in self.open:
            self.text += data

    def all(self, tag: str) -> list[dict[str, str | None]]:
        return [attributes for name, attributes in self.elements if name == tag]


def hostile() -> ReportDocument:
    """Everything that others can write is hostile."""
    name = (HOSTILE * 2)[:150]
    assert "\u202e" in name
    story = Story()
    for step in ("tuned", "tune-run", "corpus"):
        story.steps[step] = replace(story.steps[step], make=_renamed(story.steps[step], name))
    texts = {"question": HOSTILE, "scope": HOSTILE, "policy_source": HOSTILE, "reply": HOSTILE.encode()}
    return report_story(story, examiners=(HOSTILE, "محمد"), **texts)


def _renamed(step: Step, name: str) -> Callable[[Story], Said]:
    def say(story: Story) -> Said:
        said = step.make(story)
        assert isinstance(said, tuple)
        return replace(said[0], name=name), said[1]  # type: ignore[call-arg]  # these have a name

    return say


def read_pdf(data: bytes) -> str:
    file = pdfium.PdfDocument(data)
    return "\n".join(page.get_textpage().get_text_bounded() for page in file)


@pytest.fixture(scope="module")
def plain() -> ReportDocument:
    return report_story(Story().drop("opening").change("summary", compute="1500"))


@pytest.mark.parametrize(
    "make", [hostile, lambda: report_story(Story(), model=None, reply=None)], ids=["hostile", "short"]
)
def test_page_is_whole_and_fetches_nothing(make: object) -> None:
    page = Page(render_page(make()))  # type: ignore[operator]  # a document's maker
    assert page.open == []
    assert not {"script", "iframe", "object", "embed", "form", "img", "link", "base"} & {
        tag for tag, _ in page.elements
    }
    for tag, attributes in page.elements:
        assert not [name for name in attributes if name.startswith("on") or name in ("src", "style", "srcset")], tag
        target = attributes.get("href")
        assert target is None or target.startswith(("#", "data:application/json;base64,"))
        assert tag != "a" or target is not None


def test_policy_of_the_page_allows_its_own_style_alone(plain: ReportDocument) -> None:
    data = render_page(plain).decode()
    style = re.search("<style>(.*?)</style>", data, re.DOTALL)
    policy = re.search('Content-Security-Policy" content="([^"]*)"', data)
    assert style is not None
    assert policy is not None
    digest = b64encode(sha256(style[1].encode()).digest()).decode()
    assert policy[1].startswith(f"default-src 'none'; style-src 'sha256-{digest}'")
    assert "url(" not in style[1]
    assert "@import" not in style[1]


def test_page_can_be_walked_without_eyes(plain: ReportDocument) -> None:
    page = Page(render_page(plain))
    levels = [int(tag[1]) for tag, _ in page.elements if re.fullmatch("h[1-6]", tag)]
    assert levels[0] == 1
    assert levels.count(1) == 1
    assert all(after - before <= 1 for before, after in pairwise(levels))
    assert len(page.all("table")) == len(page.all("caption"))
    assert all(head.get("scope") in ("row", "col") for head in page.all("th"))
    assert page.all("html") == [{"lang": "en"}]
    assert page.all("svg")[0]["role"] == "img"
    anchors = {str(link["href"])[1:] for link in page.all("a") if str(link["href"]).startswith("#")}
    assert anchors <= {attributes.get("id") for _, attributes in page.elements}


def contrast(one: str, other: str) -> float:
    """WCAG 2.2 contrast ratio of two colours."""

    def luminance(color: str) -> float:
        whole = color.lstrip("#") if len(color) == 7 else "".join(2 * c for c in color.lstrip("#"))
        parts = [int(whole[at : at + 2], 16) / 255 for at in (0, 2, 4)]
        red, green, blue = (part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in parts)
        return 0.2126 * red + 0.7152 * green + 0.0722 * blue

    high, low = sorted((luminance(one), luminance(other)), reverse=True)
    return (high + 0.05) / (low + 0.05)


def test_colours_have_contrast_in_light_and_dark(plain: ReportDocument) -> None:
    style = render_page(plain).decode()
    themes = [
        dict(re.findall(r"--([\w-]+):\s*(#[0-9a-f]{3,6})", block))
        for block in re.findall(r":root \{(.*?)\}", style, re.DOTALL)
    ]
    assert len(themes) == 2
    tones = ("stated", "checked", "flagged", "failed")
    for theme in themes:
        for ink in ("ink", "soft", *tones):
            for paper in ("paper", "tint", *(f"{tone}-paper" for tone in tones)):
                assert contrast(theme[ink], theme[paper]) >= 4.5, (ink, paper)
    for tone in tones:
        assert TONES[tone][:2] == (themes[0][tone], themes[0][f"{tone}-paper"]), "a PDF has the light colours"


def test_page_and_print_say_what_the_document_says(plain: ReportDocument) -> None:
    page = " ".join(Page(render_page(plain)).text.split())
    printed = re.sub(r"[\s\ufffe\u0002]", "", read_pdf(render_pdf(plain)))
    printed = re.sub("Thelogproves.{60,120}glasslogauditreport.{16}…·page[0-9]+", "", printed)
    sentences = [*plain.summary.does_not_show, read_dates(plain.standing.general)]
    assert plain.lineage is not None
    sentences += [read_dates(item.text) for row in plain.summary.details for item in row.items]
    sentences += map(read_dates, plain.lineage.notes)
    sentences += [answer.sentence for answer in plain.summary.answers]
    sentences += [instance.line for rule in plain.custody_rules for instance in rule.instances]
    sentences += [describe_date(one) for one in plain.standing.stated] + [one.fact for one in plain.clock_findings]
    sentences += [rule.does_not_show for rule in plain.custody_rules if rule.result == "fail"]
    sentences += [plain.log.root, plain.policy.digest, plain.software.digest, plain.digest.hex()]
    sentences += [one.why for one in plain.not_checked] + [key.fingerprint for key in plain.keys]
    for sentence in sentences:
        assert sentence in page
        if len(sentence) > 40:  # a table's short cells break where they like
            assert re.sub(r"[\s-]", "", sentence) in printed.replace("-", ""), sentence


def test_json_is_enclosed_in_page_and_print(plain: ReportDocument) -> None:
    link = next(one for one in Page(render_page(plain)).all("a") if "download" in one)
    assert b64decode(str(link["href"]).partition("base64,")[2]) == plain.to_json()
    file = pdfium.PdfDocument(render_pdf(plain))
    attachment = file.get_attachment(0)
    assert (attachment.get_name(), bytes(attachment.get_data())) == ("report.json", plain.to_json())


def test_faces_are_the_same_bytes_every_time(plain: ReportDocument) -> None:
    assert render_page(plain) == render_page(plain)
    assert render_pdf(plain) == render_pdf(plain)


def test_hostile_text_is_harmless_and_legible_on_the_page() -> None:
    document = hostile()
    data = render_page(document)
    page = Page(data)
    body = data.decode().partition("</style>")[2]
    assert "<script>alert" not in body
    assert "<script>alert(1)</script>⟨U+202E⟩evil⟨U+0000⟩⟨U+001B⟩[31m⟨U+000A⟩⟨U+000D⟩⟨U+2028⟩" in page.text
    assert not {c for c in body if not c.isprintable()} - {"\n"}
    assert "漢字 עברית" in page.text
    assert "more characters in the JSON" in page.text
    assert "x" * 2_001 not in page.text.partition("The text below")[0]
    assert "x" * 10_000 in page.text.partition("The text below")[2]
    assert "\u0301" * 5 not in page.text


def test_hostile_text_is_harmless_and_legible_in_print() -> None:
    text = re.sub(r"\s", "", read_pdf(render_pdf(hostile())))
    for legible in ("⟨U+202E⟩evil⟨U+0000⟩", "⟨U+6F22⟩⟨U+5B57⟩", "⟨U+0645⟩", "morecharactersintheJSON"):
        assert legible in text
    assert not {c for c in text if not c.isprintable()} - {"\ufffe", "\x02"}


def test_drawing_is_sound_xml_whatever_is_named() -> None:
    document = hostile()
    assert document.lineage is not None
    drawing = ET.fromstring(draw_inline(lay_out_family(document.lineage), "family", ""))
    kinds = {element.tag.partition("}")[2] for element in drawing.iter()}
    assert kinds == {"svg", "title", "desc", "path", "rect", "text"}, "a page forbids style inside it"


@pytest.mark.parametrize(
    "name",
    [
        "acme-research/Large-4-17B-128E-Instruct-FP8-tuned-for-medical-summaries.v2.1",
        "W" * 255,
        "a name of many short words " * 9,
        "大規模言語モデル" * 12,
    ],
)
def test_drawing_of_its_own_has_whole_names_and_its_own_paper(name: str) -> None:
    part = ShownPart("model", "ab" * 32, name, "lab-1.example", 0)
    lineage = ShownLineage("ab" * 32, (part,), 1, (), 0, (), 0)
    drawing = ET.fromstring(draw_svg(lineage, parts_max=DRAWN_MAX))
    assert drawing.get("style") == "color-scheme: light dark"
    lines = [element for element in drawing.iter() if element.get("font-weight") == "700"]
    assert re.sub(r"\s", "", "".join(line.text or "" for line in lines)) == re.sub(r"\s", "", name)
    paper, box = (element for element in drawing.iter() if element.tag.endswith("rect"))
    assert paper.get("class") == "paper"
    lowest = max(float(line.get("y", "0")) for line in drawing.iter() if line.tag.endswith("text"))
    assert lowest < float(box.get("y", "0")) + float(box.get("height", "0")) < float(drawing.get("height", "0"))


def test_names_may_break_where_people_would_and_numbers_nowhere(plain: ReportDocument) -> None:
    page = render_page(replace(plain, notices=("lab-1.example measured 0.9120", "x" * 70, "<b>.bold"))).decode()
    assert "lab-1.<wbr>example measured 0.9120" in page
    assert f"{'x' * 30}<wbr>{'x' * 30}<wbr>{'x' * 10}<" in page
    assert "&lt;b&gt;.bold" in page


def test_drawing_ends_where_statements_go_round_in_a_ring() -> None:
    story = Story().change("base", base_model=(names(TENSORS, "tuned"),), base_model_relation="merge")
    lineage = report_story(story).lineage
    assert lineage is not None
    layout = lay_out(lineage, parts_max=DRAWN_MAX, row_max=3)
    assert len({(box.x, box.y) for box in layout.boxes}) == len(layout.boxes) == 5
    assert len(layout.arrows) == 7


def test_drawing_is_bounded_and_says_so() -> None:
    story = Story().change("tuned", base_model=tuple(names(TENSORS, f"part-{number}") for number in range(60)))
    document = report_story(story)
    assert document.lineage is not None
    layout = lay_out(document.lineage, parts_max=DRAWN_MAX, row_max=3)
    assert max(Counter(box.y for box in layout.boxes).values()) == 3
    assert (len(layout.boxes), layout.left_out) == (DRAWN_MAX, document.lineage.parts_count - DRAWN_MAX)
    assert f"The drawing shows the nearest {DRAWN_MAX} of" in Page(render_page(document)).text


def test_text_is_shown_and_cut() -> None:
    assert show("a b ü 漢") == "a b ü 漢"
    assert show("a\nb\t\u200f\u2066") == "a⟨U+000A⟩b⟨U+0009⟩⟨U+200F⟩⟨U+2066⟩"
    long = show("y" * 10_000)
    assert long.startswith("y" * SHOWN_MAX + " … (9400 more characters")
    assert sha256(b"y" * 10_000).hexdigest()[:16] in long
    assert show_lines("\ufeffa\n\n") == ["a", ""], "as editors on Windows save a text"
    assert show_lines("a\r\nb\n\nc\rd") == ["a", "b", "", "c⟨U+000D⟩d"]


def test_no_heading_in_print_is_parted_from_what_follows(plain: ReportDocument) -> None:
    """Wherever on a page it comes to stand: a longer text before it moves it down, line by line."""
    headings = {"All rules", "Other copies", "Sources of timestamps", "Unrevealed sealed entries"}
    for lines in range(0, 40, 5):
        document = replace(plain, clocks=(*plain.clocks, *[Clock("x", "y")] * lines), notices=("z",) * lines)
        file = pdfium.PdfDocument(render_pdf(document))
        pages = [page.get_textpage().get_text_bounded().splitlines() for page in file]
        for page in pages:
            last = page[next(at for at, line in enumerate(page) if line.startswith("The log proves who")) - 1]
            assert last not in headings, lines
            assert not re.match(r"[0-9]+ [A-Z]|Appendix", last), lines
        drawn = next(page for page in pages if "Declared sources" in page)
        assert "dataset" in drawn[drawn.index("Declared sources") :], "the drawing is on the page of its heading"

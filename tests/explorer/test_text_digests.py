"""The browser's digests of a text are Python's, and those that a dataset has of it (D15, D19)."""

from __future__ import annotations

from hashlib import sha256

from hypothesis import given, settings
from hypothesis import strategies as st

from explorer import text_questions
from explorer.javascript import ask
from glasslog.records.unicode import compose
from glasslog_artifacts.datasets.canonical_json import JsonColumn
from glasslog_artifacts.datasets.text_lookup import LINES_MAX, digest_text
from support.example_counts import few

NEWER = "a\U00010efd\u0334 \U000105d2\u0307"  # a mark of Unicode 15, and two that Unicode 16 composes
PIECES = [
    *'\t\n\r\v\f\x1c\x1f \x85\xa0\u1680\u180e\u2000\u200b\u2028\u3000\ufeff\x00\x01\x7f"\\{}',
    *"aeE01.,+-\u0301\u0323\u0334\u212b\u1100\u1161\u11a8\ufb01\u0958\U0001f600\U0001fae8\U00010efd",
    "\r\n",
    "true",
    "FALSE",
    '{"',
    NEWER,
]
NUMBERS = st.builds(
    "{}{}{}".format,
    st.integers(-(10**24), 10**24),
    st.just("") | st.integers(0, 10**18).map(".{}".format),
    st.just("") | st.integers(-330, 330).map("e{}".format),
)
TEXTS = st.one_of(
    st.text(), st.lists(st.sampled_from(PIECES)).map("".join), st.lists(NUMBERS, min_size=1, max_size=4).map("\n".join)
)
EDGES = ["-0", "-0.0", "1e21", "1e-7", "1e400", "1e-400", "9" * 20, "9" * 21, "-" + "9" * 20, "1." + "0" * 39, "tRUE"]
FILES = st.binary() | st.tuples(TEXTS, st.sampled_from(["utf-8-sig", "utf-16", "utf-32"])).map(
    lambda it: it[0].encode(it[1])
)


def digest_in_python(text: str | bytes) -> object:
    asked = digest_text(text.encode() if isinstance(text, str) else text)
    if asked is None:
        return "site.text.bad.blank"
    lines = [[number, [f"{level} {one.hex()}" for level, one in line]] for number, line in asked.lines.items()]
    whole = sorted(f"{level} {one.hex()}" for level, one in asked.whole)
    return [whole, lines, asked.is_text, asked.is_cut, asked.is_row, asked.doubt]


def test_browser_and_python_make_the_same_digests_of_odd_texts() -> None:
    texts: list[str | bytes] = [
        "\n".join(EDGES),
        NEWER,
        "\ufeffa\r\nb".encode("utf-16-be"),
        b"\xff\xfe\x00\xd8",
        b"\xff\xfea",
        b"",
        "a" + "\n" * 99,
        "1,5",
        *("\n".join(f"line {n}" for n in range(count)) for count in (LINES_MAX, LINES_MAX + 1)),
        *("é" * (1 << 18) + more for more in ("", "a")),
    ]

    @settings(max_examples=few(200), derandomize=True, database=None)
    @given(TEXTS | FILES)
    def collect(text: str | bytes) -> None:
        texts.append(text)

    collect()
    said = ask("records", [{"do": "digest", "text": text_questions.given(text)} for text in texts])
    for text, one in zip(texts, said, strict=True):
        assert (one["name"] if isinstance(one, dict) else one) == digest_in_python(text), ascii(text)[:200]
    assert {one[5] for one in said if isinstance(one, list)} == {None, "number", "newer", "long"}


def test_only_characters_that_a_later_unicode_may_compose_are_doubted() -> None:
    doubts = [(asked := digest_text(text.encode())) and asked.doubt for text in (NEWER, "so \U0001fae8", "\U00031350")]
    assert doubts == ["newer", None, None]


def test_half_a_character_and_too_much_are_refused() -> None:
    said = ask("records", [{"do": "digest", "text": text} for text in ("a\ud83d", "a" * ((16 << 20) + 1))])
    assert [one["name"] for one in said] == ["site.text.bad.half", "site.text.bad.large"]


def test_every_code_point_has_the_normal_form_of_unicode_14() -> None:
    around = ["?", "a?\u0334", "a\u0301?b", "??\u0307", "\u1100?"]
    (said,) = ask("records", [{"do": "points", "around": around}], timeout=900)
    for block, digest in enumerate(said):
        points = [chr(one) for one in range(block * 4096, (block + 1) * 4096) if not 0xD800 <= one < 0xE000]
        texts = [one.replace("?", point) for point in points for one in around]
        forms = b"".join(JsonColumn(texts).write_normal(compose))
        assert sha256(forms).hexdigest() == digest, f"from U+{block * 4096:04X} on"
    assert len(said) * 4096 == 0x110000

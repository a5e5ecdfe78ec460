"""Passages and URLs in an answerable index: the page and Python ask and decide alike (D31 to D34)."""

from __future__ import annotations

import csv
import io
import json
import random
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from explorer.javascript import ask
from explorer.test_text_answers import seal
from explorer.text_questions import Attested, attest, command
from glasslog.detection.overlap.ngrams import split_words
from glasslog.detection.overlap.text_sampling import NGRAMS_MAX, normalise_url
from glasslog.errors import ProtocolError
from glasslog.records import Exclusion, Inclusion
from glasslog.records.text_lookup_messages import encode_answer, parse_answer, parse_question
from support.articles import ARTICLE, HEADLINE, JAPANESE, JSONL, PARAGRAPHS, ROWS, TYPESET, UNRELATED, URL
from support.audit_ledger import OTHER_LAB

DATASETS: dict[str, tuple[dict[str, str], str]] = {
    "news": ({"news.jsonl": JSONL}, "--answerable --plain --normal-field text"),
    "blinded": ({"news.jsonl": JSONL}, "--answerable --normal-field text"),
    "rows": ({"news.jsonl": JSONL}, "--answerable --plain"),
    "files": ({"a.txt": ARTICLE, "b.txt": JAPANESE}, "--answerable --plain --one-in 4"),
    "overlap": ({"news.jsonl": JSONL}, "--overlap --one-in 1 --plain --normal-field text"),
}
OWN_WORDS = " ".join(random.Random(1).choices(UNRELATED.split()[:16], k=300))
BOOK = " ".join(f"w{number}" for number in range(6_000))
OTHER_URL = "https://coast-gazette.example/news/2026/sea-wall"
# The dataset, the text and the URL; then the verdict and its sentence.
ROUNDS = [
    ("news", ARTICLE, "", "in in.normal"),
    ("rows", ARTICLE, "", "in phrases.all"),
    ("blinded", TYPESET, "", "in phrases.all"),
    ("files", TYPESET.upper(), "", "in phrases.all"),
    ("news", f"{HEADLINE}\n\n{ARTICLE}", "", "in phrases.most"),
    *(("news", paragraph, "", "in phrases.all") for paragraph in PARAGRAPHS),
    ("news", JAPANESE, "", "in phrases.all"),
    ("news", f"{OWN_WORDS} {ARTICLE}", "", "partly phrases.part"),
    ("news", f"{PARAGRAPHS[0]} {' '.join(OWN_WORDS.split()[:25])}", "", "partly phrases.part"),
    ("news", "", URL, "in url.in"),
    ("news", URL, "", "in url.in"),
    ("news", "", "Coast-Gazette.example/news/2026/last-ferry/?utm_source=mail#top", "in url.in"),
    ("news", "", "https://例え.example/%E8%A8%98%E4%BA%8B/渡し船", "in url.in"),
    ("news", OWN_WORDS, URL, "partly url.in"),
    ("news", TYPESET, OTHER_URL, "in phrases.all"),
    # What is no hit.
    ("news", UNRELATED, "", "not-in phrases.few"),
    ("news", OWN_WORDS, OTHER_URL, "not-in phrases.none"),
    ("news", BOOK, "", "not-in phrases.none"),
    ("rows", OWN_WORDS, "", "undecided phrases.none"),
    ("news", "did not immediately respond to a request for comment", "", "not-in phrases.short"),
    ("rows", HEADLINE, "", "undecided phrases.short"),
    ("news", "Two words", "", "not-in phrases.short"),
    ("blinded", "", OTHER_URL, "not-in url.out"),
    ("news", "", "http://wire.example/story?id=8", "not-in url.out"),
    ("files", "", URL, "undecided url.none"),
    # Its owner did not agree to questions about passages.
    ("overlap", PARAGRAPHS[0], URL, "not-in out.normal"),
]


@pytest.fixture(scope="module")
def datasets(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Attested]:
    folder = tmp_path_factory.mktemp("passages")
    return {name: attest(folder / name, files, *options.split()) for name, (files, options) in DATASETS.items()}


def write_questions(*cases: tuple[Attested, str, str]) -> list[str]:
    asked = [{"do": "ask", "text": text, "url": url, "stated": [one.stated()]} for one, text, url in cases]
    return [question["file"] for question in ask("records", asked)]


def check_by_both(*cases: tuple[Attested, bytes, str, str]) -> list[dict[str, Any]]:
    asked = [
        {"do": "check", "answer": answer.hex(), "text": text, "url": url, "stated": [one.stated()]}
        for one, answer, text, url in cases
    ]
    verdicts = [verdict for (verdict,) in ask("records", asked)]
    for (dataset, answer, text, url), page in zip(cases, verdicts, strict=True):
        python = dataset.verify(answer, text, url)
        assert all(python[name] == page[name] for name in ("verdict", "headline", "says", "more")), (page, python)
        assert python["status"] == (3 if page["verdict"] == "undecided" else 0)
    return verdicts


def name(verdict: dict[str, Any]) -> str:
    return f"{verdict['verdict']} {verdict['name'].removeprefix('site.text.')}"


def test_whole_round(datasets: dict[str, Attested]) -> None:
    cases = [(datasets[dataset], text, url) for dataset, text, url, _ in ROUNDS]
    questions = write_questions(*cases)
    verdicts = check_by_both(
        *((one, one.answer(file), *rest) for (one, *rest), file in zip(cases, questions, strict=True))
    )
    assert [name(verdict) for verdict in verdicts] == [wanted for *_, wanted in ROUNDS]
    for verdict in verdicts:
        assert ("does not rule out your text" in verdict["headline"]) >= (verdict["verdict"] == "not-in")
    assert any("only samples were checked" in line for line in verdicts[[row[1] for row in ROUNDS].index(BOOK)]["more"])
    assert all("text-question/v2" in file for file in questions)


def test_the_command_writes_the_question_of_the_page(datasets: dict[str, Attested], tmp_path: Path) -> None:
    cases = [(datasets["news"], text, URL) for text in (TYPESET, JAPANESE, BOOK, "echo " * 70_000 + ARTICLE)]
    for (dataset, text, url), file in zip(cases, write_questions(*cases), strict=True):
        (tmp_path / "text").write_bytes(text.encode())
        (tmp_path / "data.json").write_text(json.dumps(dataset.statement))
        options = ["--statement", tmp_path / "data.json", "--content", tmp_path / "text", "--text-url", url]
        assert command("dataset", "ask", *options, "-o", tmp_path / "question")[0] == 0
        question = parse_question((tmp_path / "question").read_bytes())
        assert question == parse_question(file.encode())
        assert 0 < sum(level == "ngram" for level, _ in question.digests) <= NGRAMS_MAX + 1
    (tmp_path / "text").write_bytes("A café".encode("cp1252"))
    assert "not plain text in UTF-8" in command("dataset", "ask", *options[:4], "-o", tmp_path / "question")[1]
    status, said = command("dataset", "ask", *options[:2], "--text-url", "my article")
    assert (status, "--text-url is not an HTTP(S) URL" in said) == (2, True)


def test_an_owner_cannot_hide_a_hit(datasets: dict[str, Attested]) -> None:
    news, text = datasets["news"], PARAGRAPHS[1]
    (question,) = write_questions((news, text, URL))
    true = parse_answer(news.answer(question))
    denials = {asked: proof for asked, proof in true.proofs.items() if isinstance(proof, Exclusion)}
    other = parse_answer(datasets["files"].answer(write_questions((datasets["files"], OWN_WORDS, ""))[0]))
    foreign = {asked: proof for asked, proof in other.proofs.items() if asked[0] == "ngram"}
    answers = [
        replace(true, proofs=denials),
        replace(true, proofs=denials, ngram_root=None),
        replace(true, proofs=denials | foreign, ngram_root=other.ngram_root),
    ]
    omitted, *without_index = check_by_both(*((news, encode_answer(answer), text, URL) for answer in answers))
    full = parse_answer(news.answer(write_questions((news, TYPESET, ""))[0]))
    ngrams = [asked for asked in full.proofs if asked[0] == "ngram"]
    kept = {asked: proof for asked, proof in full.proofs.items() if asked not in ngrams[::3]}
    (shortened,) = check_by_both((news, encode_answer(replace(full, proofs=kept)), TYPESET, ""))
    assert (name(shortened), "The answer lacks" in shortened["more"][0]) == ("partly phrases.part", True)
    assert name(omitted) == "undecided open.unanswered"
    for verdict in without_index:
        assert verdict["headline"] == "No exact copy. This does not rule out your text"
        assert "they were not checked" in verdict["more"][0]
    asked = next(key for key, proof in true.proofs.items() if isinstance(proof, Inclusion))
    forged = encode_answer(replace(true, proofs={asked: next(iter(foreign.values()))}))
    as_version_1 = seal(encode_answer(true).replace(b"answer/v2", b"answer/v1"))
    for answer, code, sentence in ((forged, "DATA-0[2-5]", "false"), (as_version_1, "DATA-06", "damaged")):
        with pytest.raises(ProtocolError, match=code):
            parse_answer(answer)
        (said,) = ask("records", [{"do": "check", "answer": answer.hex(), "text": text, "stated": [news.stated()]}])
        assert said["name"] == f"site.text.bad.{sentence}"


def test_only_the_first_author_of_a_root_decides_with_its_index(datasets: dict[str, Attested]) -> None:
    news = datasets["news"]
    answer, earlier = news.answer(write_questions((news, TYPESET, ""))[0]), news.saying(overlap=None).stated()
    check = {"do": "check", "answer": answer.hex(), "text": TYPESET}
    own, foreign = ask(
        "records",
        [{**check, "stated": [earlier, news.stated()]}, {**check, "stated": [earlier, (OTHER_LAB, news.stated()[1])]}],
    )
    assert [(verdict["index"], name(verdict)) for verdict in own] == [(1, "in phrases.all")]
    assert [name(verdict) for verdict in foreign] == ["not-in out.normal", "undecided open.disputed"]


def test_an_overlap_index_is_never_used_to_answer(datasets: dict[str, Attested]) -> None:
    private = datasets["overlap"]
    claimed = private.saying(overlap={**private.statement["predicate"]["overlap"], "answerable": True})
    answer = parse_answer(private.answer(write_questions((claimed, PARAGRAPHS[0], ""))[0]))
    assert (answer.ngram_root, {level for level, _ in answer.proofs}) == (None, {"exact", "normal"})


def test_every_reader_indexes_the_same_urls(datasets: dict[str, Attested], tmp_path: Path) -> None:
    table = io.StringIO()
    csv.writer(table).writerows([ROWS[0], *(row.values() for row in ROWS)])
    wanted = datasets["rows"].statement["predicate"]["overlap"]
    assert (wanted["urls"], wanted["oneIn"], wanted["answerable"]) == (3, 2, True)
    assert "urls" not in datasets["overlap"].statement["predicate"]["overlap"]
    for file, data in (("a.csv", table.getvalue()), ("a.json", json.dumps(ROWS))):
        attested = attest(tmp_path / file, {file: data}, "--answerable", "--plain")
        assert attested.statement["predicate"]["overlap"] == wanted


def test_urls_are_normalised_alike() -> None:
    same = [
        "http://a.example/b%20c",
        "HTTPS://WWW.A.example:443/b%20c//?utm_x=1&fbclid=2#part",
        " http://a.example/%62%20c\n",
    ]
    different = [
        "http://a.example/B%20c",
        "http://a.example/b%20c?id=1",
        "http://a.example/b%20c#/page",
        "http://É.example/%zz%ff",
    ]
    invalid = [
        "a.example",
        "ftp://a.example",
        "http://me@a.example",
        "http://a.example/b c",
        "http://a/" + "x" * 4_096,
        "http\u017f://a.example",
    ]
    urls = [*same, *different, *invalid]
    normalised = [normalise_url(url) for url in urls]
    assert normalised[: len(same)] == [b"a.example/b c"] * len(same)
    assert (len(set(normalised)), normalised.count(None)) == (len(different) + 2, len(invalid))
    assert ask("records", [{"do": "url", "text": url} for url in urls]) == [(url or b"").hex() for url in normalised]


def test_every_character_splits_into_the_same_words() -> None:
    points = [chr(code) for code in [*range(0xD800), *range(0xE000, 0x32400), *range(0xE0000, 0xE0200)]]
    texts = [" ".join(f"A{point}b" for point in points[at : at + 4_096]) for at in range(0, len(points), 4_096)]
    texts += [JAPANESE, "ΟΔΟΣ ΟΔΟΣ. İı ẞ ǅ a \u0301b。\u3099か", "ประเทศไทย" * 5 + "abc漢字"]
    for text, words in zip(texts, ask("records", [{"do": "words", "text": text} for text in texts]), strict=True):
        wanted = split_words(text)
        assert words == wanted, ascii(sorted(set(words) ^ set(wanted))[:20])

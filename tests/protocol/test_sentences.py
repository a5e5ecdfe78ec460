"""The catalogue of sentences: all that is said is in it, all that is in it is said, and the names fit."""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase, translate

import pytest

from glasslog.predicates.registry import BY_TYPE
from glasslog.text.sentences import format_log_indices, say
from support.paths import ROOT

FILE = ROOT / "protocol" / "glasslog" / "text" / "sentences" / "en.json"
ENGLISH: dict[str, str | dict[str, str]] = json.loads(FILE.read_text("utf-8"))
CATEGORIES = {"zero", "one", "two", "few", "many", "other"}  # CLDR's


def calls() -> Iterator[tuple[str, set[str] | None]]:
    """Every ``say(NAME, ...)``: the name, ``*`` for what is filled in, and the names given, None where not all show."""
    for path in [*(ROOT / "protocol").rglob("*.py"), *(ROOT / "node").rglob("*.py")]:
        source = path.read_text("utf-8")
        if "glasslog.text.sentences import" not in source and path.parent != FILE.parent:
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "say":
                given = {keyword.arg for keyword in node.keywords}
                names = None if None in given else {name for name in given if name}
                yield from ((name, names) for name in spell(node.args[0]))
    yield from ((name, None) for name in list_page_names())
    for path in (ROOT / "node").rglob("*.j2"):
        for name, given in re.findall(r"'([a-z.-]+)'\|say(?:\((\w+)=)?", path.read_text("utf-8")):
            yield name, {given} - {""}


def list_page_names() -> set[str]:
    """The names of sentences in the explorer's sources, known by their first word; ``*`` for what is filled in."""
    folder = ROOT / "node" / "glasslog_explorer"
    paths = *folder.glob("*.ts"), *folder.glob("*/*.ts"), *folder.glob("claims/answer/*.ts")
    sources = "".join(path.read_text("utf-8") for path in paths)
    families = "|".join({name.partition(".")[0] for name in ENGLISH})
    found = set(re.findall(rf'["`]((?:{families})\.[\w.*-]+)["`]', re.sub(r"\$\{[^}]*\}", "*", sources)))
    return found - {"model.sig"}  # a file's name


def spell(node: ast.expr) -> Iterator[str]:
    match node:
        case ast.Constant(value=str(name)):
            yield name
        case ast.IfExp(body=body, orelse=orelse):
            yield from (*spell(body), *spell(orelse))
        case ast.JoinedStr(values=values):
            yield "".join(str(one.value) if isinstance(one, ast.Constant) else "*" for one in values)
        case _:
            raise AssertionError(f"a name that cannot be read: {ast.unparse(node)}")


def wanted(name: str, catalogue: Mapping[str, str | dict[str, str]] = ENGLISH) -> set[str]:
    sentence = catalogue[name]
    texts = [sentence] if isinstance(sentence, str) else [one for key, one in sentence.items() if key != "by"]
    return {found for text in texts for found in re.findall(r"\{(\w+)\}", text)} | (
        set() if isinstance(sentence, str) else {sentence["by"]}
    )


def test_all_that_is_said_is_there_with_its_names_and_nothing_else() -> None:
    said = set[str]()
    for pattern, given in calls():
        found = [name for name in ENGLISH if fnmatchcase(name, pattern)]
        assert found, pattern
        said.update(found)
        if given is not None and "*" not in pattern:
            assert given >= wanted(pattern), pattern
    assert ENGLISH.keys() - said == set()


def test_every_attestation_type_has_a_name_for_reports_and_pages() -> None:
    assert {f"site.claims.kind.{kind.NAME}" for kind in BY_TYPE.values()} <= ENGLISH.keys()


def list_page_sentences() -> list[str]:
    patterns = re.compile("|".join(map(translate, list_page_names())))
    return [name for name in ENGLISH if patterns.match(name)]


@pytest.mark.parametrize("language", ["ar", "de", "fr", "ja", "pt"])
def test_a_translation_has_the_pages_sentences_with_their_names(language: str) -> None:
    catalogue = json.loads(FILE.with_stem(language).read_text("utf-8"))
    assert catalogue.keys() == set(list_page_sentences())
    for name, sentence in catalogue.items():
        assert wanted(name, catalogue) == wanted(name), name
        assert isinstance(sentence, str) or {"by", "other"} <= sentence.keys() <= {"by", *CATEGORIES}, name


def test_plural_forms_are_those_of_unicode() -> None:
    for name, sentence in ENGLISH.items():
        if isinstance(sentence, dict):
            assert sentence.keys() - {"by"} <= CATEGORIES, name
            assert {"by", "other"} <= sentence.keys(), name


@pytest.mark.parametrize(("count", "text"), [(0, "0 other copies"), (1, "one other copy"), (7, "7 other copies")])
def test_number_chooses_the_form(count: int, text: str) -> None:
    assert say("copies.others", count=count) == text


def test_what_others_wrote_is_filled_in_and_not_read() -> None:
    assert say("said.called", name="{by} {0} %s {name}") == "Called {by} {0} %s {name}."
    assert (format_log_indices(()), format_log_indices((3, 5))) == ("", " (log index 3, 5)")

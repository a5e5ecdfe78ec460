"""Names, URLs, prefixes and near misses find the same in Python and in the explorer, with any index (J18 to J21)."""

from __future__ import annotations

import json
import random
import shutil
from dataclasses import astuple
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from explorer.indexed_logs import bundles_of, grow
from explorer.javascript import ask
from explorer.named_log import attest_model, make_named_log
from glasslog.ledger.entry import number_entry
from glasslog.search_index.name_lists import (
    Named,
    collect_names,
    list_name_paths,
    make_name_list,
    post_names,
    read_named,
)
from glasslog.search_index.name_matching import Grade, parse_query
from glasslog.search_index.shards import LARGE, Range
from glasslog_store.site.search_index import check_index, update_index
from support.audit_ledger import LAB, OTHER_LAB, make_statement
from support.command_line import run_cli
from support.publisher_log import PublisherLog

VECTORS = json.loads((Path(__file__).parents[1] / "vectors/name-search.json").read_text())
LIST = "index/4096/0/names-v1-0"


class Site(NamedTuple):
    folder: Path
    policy: Path
    leaves: list[bytes]
    labels: dict[int, str]


@pytest.fixture(scope="module")
def indexed(tmp_path_factory: pytest.TempPathFactory) -> Site:
    log, indices = make_named_log()
    folder, policy = log.write(tmp_path_factory.mktemp("named"), indexed=True)
    return Site(folder, policy, log.world.leaves, {index: label for label, index in indices.items()})


@pytest.fixture
def copy(indexed: Site, tmp_path: Path) -> Site:
    return indexed._replace(folder=shutil.copytree(indexed.folder, tmp_path / "copy"))


def search(site: Site, *texts: str, **options: object) -> list[dict[str, Any]]:
    visit = {"folder": str(site.folder), "policy": site.policy.read_text(), "texts": texts, **options}
    return ask("names", {"visits": [visit]})["visits"][0]


def assert_as_in_vectors(site: Site, outcomes: list[dict[str, Any]]) -> None:
    for (text, expected), outcome in zip(VECTORS["searches"].items(), outcomes, strict=True):
        labels = {part: sorted(site.labels[index] for index in outcome[part]) for part in expected}
        assert labels == {part: sorted(each) for part, each in expected.items()}, text


def grade_in_both(pairs: list[tuple[str, str]]) -> list[Any]:
    """Return each parsed query with its grade for a model's name, after comparing the two implementations."""
    ours = [[list(astuple(query := parse_query(text))), query.grade(Named("model", (name,)))] for text, name in pairs]
    theirs = ask("names", {"pairs": [[text, {"kind": "model", "names": [name]}] for text, name in pairs]})["graded"]
    for pair, one, other in zip(pairs, ours, theirs, strict=True):
        assert one == other, pair
    return ours


def test_queries_are_parsed_as_in_the_vectors() -> None:
    assert [query for query, _ in grade_in_both([(text, "") for text in VECTORS["parsed"]])] == [
        *VECTORS["parsed"].values()
    ]


def test_names_are_graded_as_in_the_vectors() -> None:
    graded = grade_in_both([(text, name) for text, name, _ in VECTORS["grades"]])
    for (text, name, expected), (_, grade) in zip(VECTORS["grades"], graded, strict=True):
        assert grade == (expected and Grade[expected.upper()]), (text, name)


def test_both_implementations_agree_on_random_typos() -> None:
    draw, texts = random.Random(42), [*VECTORS["parsed"], *(name for _, name, _ in VECTORS["grades"])]

    def spoil(text: str) -> str:
        for _ in range(draw.randrange(3)):
            at = draw.randint(0, len(text))
            text = text[:at] + draw.choice(["", *"aeZ9/@%-. \néİ千\U00020000"]) + text[at + draw.randrange(2) :]
        return text

    graded = grade_in_both([(spoil(text), spoil(text)) for text in draw.choices(texts, k=3_000)])
    assert {grade for _, grade in graded} == {*Grade, None}


@pytest.mark.parametrize(
    ("removed", "options", "listed"),
    [(None, {}, 4096), (None, {"withoutLists": True}, 0), (LIST, {}, 0), ("index/head", {}, 0)],
    ids=["with lists", "distrusting lists", "index of 0.2.0", "no index"],
)
def test_the_explorer_finds_the_same_in_any_copy(copy: Site, removed: str | None, options: Any, listed: int) -> None:
    if removed:
        (copy.folder / removed).unlink()
    outcomes = search(copy, *VECTORS["searches"], **options)
    assert_as_in_vectors(copy, outcomes)
    assert {outcome["listed"] for outcome in outcomes} == {listed}


def test_the_command_finds_the_same(indexed: Site) -> None:
    outcomes = []
    for text, expected in VECTORS["searches"].items():
        done = run_cli("log", "search", "--name", text, "--log", indexed.folder, "--policy", indexed.policy, "--json")
        assert done.returncode == (0 if expected["found"] else 4), text
        outcomes.append({part: [row["index"] for row in json.loads(done.stdout)[part]] for part in expected})
    assert_as_in_vectors(indexed, outcomes)


def test_the_command_credits_publishers_and_states_its_coverage(indexed: Site, tmp_path: Path) -> None:
    trust = ("--log", indexed.folder, "--policy", indexed.policy)
    said = run_cli("log", "search", "--name", "distil", *trust, "--proofs", tmp_path).stdout
    assert said.index(f"{LAB}  model  distilbert/distilgpt2") < said.index(f"acme@{OTHER_LAB}  model  distilled-tiny")
    assert len([*tmp_path.glob("*.bundle")]) == 2
    assert f"member  {OTHER_LAB}" in run_cli("log", "search", "--name", OTHER_LAB, *trust).stdout
    assert "every leaf was searched" in run_cli("log", "search", "--name", "zebra", *trust).stdout
    mistyped = run_cli("log", "search", "distil", *trust)
    assert (mistyped.returncode, "FILE-01" in mistyped.stderr, "--name" in mistyped.stderr) == (2, True, True)


@pytest.mark.parametrize(
    ("served", "prefix_hits", "listed"),
    [
        (b"glasslog/search-names/v1\nzebra m 0001ff\n", 0, 4096),
        (b"<html>Not found</html>\n", 2, 0),
        (b"glasslog/search-names/v1\nacme p 0", 2, 0),
        (b"glasslog/search-names/v1\n" + b"\n" * 2**20, 2, 0),
    ],
    ids=["false", "error page", "truncated", "too long"],
)
def test_a_wrong_list_invents_nothing_and_hides_no_whole_word(
    copy: Site, served: bytes, prefix_hits: int, listed: int
) -> None:
    (copy.folder / LIST).write_bytes(served)
    invented, whole, prefix = search(copy, "zebra", "gpt2", "distil")
    assert (invented["found"], len(whole["found"]), len(prefix["found"])) == ([], 4, prefix_hits)
    assert prefix["listed"] == listed
    assert check_index(copy.folder, len(copy.leaves), bundles_of(copy.leaves)).differing == (LIST,)


def test_an_index_without_lists_is_sound_and_gains_them_unchanged(copy: Site) -> None:
    """The attested lists and shards are those of 0.2.0, which `test_the_format_never_changes` pins."""
    arguments = copy.folder, len(copy.leaves), bundles_of(copy.leaves)
    files = {path: path.read_bytes() for path in (copy.folder / "index").rglob("*") if path.is_file()}
    (copy.folder / LIST).unlink()
    assert check_index(*arguments).is_sound
    update_index(*arguments)
    assert {path: path.read_bytes() for path in (copy.folder / "index").rglob("*") if path.is_file()} == files


def test_version_1_of_the_lists_never_changes(indexed: Site) -> None:
    data = (indexed.folder / LIST).read_bytes()
    assert data.startswith(b"glasslog/search-names/v1\n1 m 00\n")
    assert all(row in data for row in (b"\nnorthern m 00\n", b"\ndistilled p 00\n", b"\nacme p 00\n"))
    assert sha256(data).hexdigest()[:16] == "1765e5dabe67fbbb"
    span, words = Range(LARGE, LARGE), collect_names(filter(None, map(read_named, indexed.leaves[:256])))
    postings = [posting for bundle in (511, 256) for posting in post_names(span, bundle, words)]
    assert list_name_paths(span)[ord("g") % 16] == "index/65536/1/names-v1-7"
    assert b"\ngpt m 00ff\n" in make_name_list(b"".join(row for number, row in postings if number == 7))


def test_lists_spare_the_bundles_of_other_models(tmp_path: Path) -> None:
    """A step reads eight bundles, and goes on only while it has found nothing."""
    log, filler = PublisherLog(), make_statement(0)
    for name in ("needle", *(f"hay-{number}" for number in range(11))):
        log.add(LAB, attest_model(name))
        grow(log.world, len(log.world.leaves) + 256, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))
    site = Site(*log.write(tmp_path, indexed=True), [], {})
    (listed,), (unlisted,), (common,) = (
        search(site, "need"),
        search(site, "need", withoutLists=True),
        search(site, "ha"),
    )
    read = [{path for path, _ in one["reads"] if path.startswith("tile/entries")} for one in (listed, unlisted)]
    assert (len(listed["found"]), listed["found"]) == (1, unlisted["found"])
    assert (len(read[0]) <= 1, len(read[1]) >= 10) == (True, True)
    assert (len(common["found"]), common["steps"]) == (11, 3), "two steps for members, and one for publishers"

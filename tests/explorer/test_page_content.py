"""What the other pages tell, and that neither floods of statements nor long runs make a page say too much (Q6)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import pytest

from explorer.assessed_pages import list_texts
from explorer.page_content import Question, list_said, outline, tell
from glasslog.claims.index.attestation_index import Claims
from glasslog.encoding.statement import Statement, decode_statement, encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.dataset import Consent
from glasslog.predicates.field_types import RECORDS, TENSORS, File, Organisation, Resource
from glasslog.predicates.files_digest import digest_files
from glasslog.predicates.import_record import ImportRecord
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import Author, CompromiseNotice
from glasslog.predicates.training import TrainingSegment
from glasslog.report.summary import describe_claim
from support.audit_ledger import LAB, OTHER_LAB, World, make_author, make_statement
from support.claims_ledger import (
    LAB_ORG,
    Said,
    Step,
    Story,
    dataset,
    evaluation,
    fork,
    key_of,
    model,
    names,
    root,
    run,
    segment,
    subject,
    withdrawal,
    withdrawal_of,
)
from support.graded_findings import EXAMINER, graded, make_case
from support.hostile_attestations import STRANGER, make_unspoilt
from support.predicate_values import generate

FLOOD = 300


@dataclass(frozen=True)
class Told:
    """A story, and what the pages tell of it, by question."""

    story: Story
    answers: dict[Question, Any]

    def __call__(self, what: str, of: Any) -> Any:
        return self.answers[what, of]["told"]

    def at(self, *steps: str) -> list[int]:
        return [self.story.indices[one] for one in steps]


def make_statement_of(make: Callable[[Story], Said], story: Story) -> Statement:
    said = make(story)
    assert isinstance(said, tuple)
    return said[0].statement(said[1])


def in_files(name: str, *files: str, tensors: str | None = None) -> Callable[[Story], Said]:
    listed = tuple(File(name=one, bytes=1, digest={"sha256": root(one)}) for one in files)
    first = [subject(TENSORS, tensors)] if tensors else []
    said = Model(name=name, format="files", files=listed, license="MIT")
    return lambda _: said.statement(*first, *(Subject(one.name, one.digest) for one in listed))


def doubt(author: str, **members: Any) -> Callable[[Story], Said]:
    said = CompromiseNotice(key=key_of(author), use="blocks", since="2020-01-01T00:00:00Z", cause="leak")
    return lambda _: (replace(said, **members), Subject(author, dict(key_of(author).digest)))


def make_files() -> Story:
    """Models of files, with and without tensors. A stranger lists a file of its own beside another's weights."""
    story = make_unspoilt().change("corpus", personal_data="pseudonymised", consent=Consent(basis="public-domain"))
    story.copy("owner-terms", "corpus-terms", assigner=Organisation(name="Press", domain=OTHER_LAB))
    story.by("owner-terms", OTHER_LAB).add(
        "clean", Step(OTHER_LAB, dataset("clean", derived_from=(names(RECORDS, "corpus"),)))
    )
    story.add("shards", Step(LAB, in_files("shards", "one.bin", "two.bin", tensors="shards")))
    story.add("claimed", Step(STRANGER, in_files("shards", "other.bin", tensors="shards")))
    story.add("opaque", Step(LAB, in_files("opaque", "opaque.bin"))).add("pair", Step(LAB, in_files("pair", "a", "b")))
    story.add("measured", Step(OTHER_LAB, evaluation, about=Subject("opaque", {"sha256": root("opaque.bin")})))
    story.add("pair-gone", Step(LAB, withdrawal_of("pair"))).add("no", Step(STRANGER, withdrawal_of("opaque")))
    story.add("result-gone", Step(LAB, withdrawal_of("evaluation"), about=subject(TENSORS, "aside")))
    signed = ImportRecord(format="oms", verdict="signed", evidence=(Resource(name="model.sig"),))
    return story.add("import", Step(LAB, lambda _: signed.statement(subject("sha256", "x"), subject("sha256", "y"))))


def make_doubted() -> Story:
    """Lab 1 stands by its first six entries, two members doubt lab 2, and one doubts the examiner."""
    story = make_case().drop("notice").change("replay", outcome="diverged").add("fork", Step(EXAMINER, fork))
    story.add("own", Step(LAB, doubt(LAB, last_trusted_entry=5))).add(
        "late", Step(LAB, doubt(LAB, since="2030-01-01T00:00:00Z"))
    )
    story.add("first", Step(LAB, doubt(OTHER_LAB))).add("second", Step(EXAMINER, doubt(OTHER_LAB)))
    story.add("cast", Step(EXAMINER, model("cast"))).add("alone", Step(LAB, doubt(EXAMINER)))
    about = Author(organisation=LAB_ORG, roles=("data-provider",), keys=())
    story.add("self", Step(LAB, lambda _: (about, subject("sha256", LAB))))
    story.add("overstated", Step(EXAMINER, graded(statistic="1.0")))
    return story.add("retracted", Step(EXAMINER, withdrawal_of("by-overlap")))


def flood(story: Story) -> World:
    """A stranger states hundreds of things of each kind about two models; then their lab withdraws one, and trains."""
    world, said = story.grow(), list[Statement]()
    for about in (subject(TENSORS, "tuned"), subject(TENSORS, "wild")):
        for make in (model("junk"), withdrawal("tuned", TENSORS), evaluation):
            one = make_statement_of(make, story)
            said += [{**one, "subject": [replace(about, name=f"{number}").to_value()]} for number in range(FLOOD)]
    world.add_height([world.say(STRANGER, *said)])
    parts = [segment(f"long-{one}", "long-run", one, (one, one), "x", f"step {one}") for one in range(1, 200)]
    last = segment("long-200", "long-run", 200, (200, 200), "x", "long", closed="finished")
    own = [withdrawal("tuned", TENSORS), run("long-run", "noise"), *parts, last, model("long")]
    world.add_height([world.say(LAB, *(make_statement_of(one, story) for one in own))])
    world.publish()
    return world


def enter_each_kind() -> tuple[World, dict[int, Predicate]]:
    """Return a log with predicates of every type, then one that is unreadable and one of another type."""
    world = World(authors=[make_author(LAB)])
    said = generate()
    statements = [one.statement(subject(TENSORS, "it")) for one in said]
    statements += [{**statements[0], "predicate": {"organisation": 1}}, decode_statement(make_statement(1))]
    first = len(world.leaves)
    entries = [number_entry(LAB, number, encode_statement(one)) for number, one in enumerate(statements)]
    world.add_height([world.make_block(entries)])
    world.publish()
    return world, dict(enumerate(said, first))


@pytest.fixture(scope="module")
def each_kind() -> tuple[World, dict[int, Predicate]]:
    return enter_each_kind()


@pytest.fixture(scope="module")
def told(tmp_path_factory: pytest.TempPathFactory, each_kind: tuple[World, dict[int, Predicate]]) -> dict[str, Told]:
    files, doubted = make_files(), make_doubted()
    flooded = make_unspoilt().drop("gone", "tune-1").add("wild", Step(LAB, model("wild", license=None)))
    worlds = {"files": files.grow(), "doubted": doubted.grow(), "flooded": flood(flooded), "kinds": each_kind[0]}
    dropped = ("tuned", "aside", "two.bin", "other.bin", "opaque.bin", "b", "y", "halfway", "nothing", "corpus")
    questions: dict[str, list[Question]] = {
        "files": [
            *(("identify", (root(one),)) for one in dropped),
            ("identify", (root("two.bin"), root("shards"))),
            *(("model", files.id(one)) for one in ("opaque", "pair", "import", "tuned")),
            *(("status", root(one)) for one in ("tuned", "opaque.bin", "aside")),
            ("status", files.id("pair")),
            ("model", root("base")),
            *(("descendants", root(one)) for one in ("base", "corpus")),
            *(("dataset", root(one)) for one in ("corpus", "holdout", "tuned")),
            *(("entry", index) for index in files.indices.values()),
        ],
        "doubted": [
            *(("model", root(one)) for one in ("base", "tuned", "student", "cast")),
            *(("lab", one) for one in (LAB, OTHER_LAB)),
            *(("alerts", most) for most in (2, 50)),
        ],
        "flooded": [
            ("identify", (root("tuned"),)),
            *((what, root(one)) for what in ("model", "stages") for one in ("tuned", "wild", "long")),
        ],
        "kinds": [("entry", index) for index in range(len(each_kind[0].leaves))],
    }
    found = tell({name: (worlds[name], questions[name]) for name in worlds}, tmp_path_factory.mktemp("told"))
    stories = {"files": files, "doubted": doubted, "flooded": flooded, "kinds": Story()}
    return {name: Told(stories[name], found[name]) for name in worlds}


def list_things(found: Any) -> list[tuple[str, str, bool]]:
    return [(one["name"], one["author"], one["isPart"]) for one in found["things"]]


def test_one_file_of_several_is_never_the_whole_model(told: dict[str, Told]) -> None:
    files = told["files"]
    assert list_things(files("identify", (root("two.bin"),))) == [("shards", LAB, True)]
    assert list_things(files("identify", (root("b"),))) == [("pair", LAB, True)]
    assert list_things(files("identify", (root("y"),))) == [("model.sig", LAB, True)]
    assert list_things(files("identify", (root("opaque.bin"),))) == [("opaque", LAB, False)]
    whole = files("identify", (root("two.bin"), root("shards")))
    assert list_things(whole) == [("shards", LAB, False), ("shards", STRANGER, False)]
    assert whole["things"][0]["by"] == whole["things"][0]["digest"] == root("shards").hex()


def test_what_only_names_a_digest_is_no_thing(told: dict[str, Told]) -> None:
    files = told["files"]
    nothing: dict[str, object] = {
        "things": [],
        "competing": None,
        "warnings": [],
        "others": [],
        "hasMore": False,
        "isCut": False,
    }
    assert files("identify", (root("nothing"),)) == nothing
    assert files.answers["identify", (root("nothing"),)]["lookups"] == 2, "as it is, and as the root of a variant"
    assert files("identify", (root("halfway"),)) == {**nothing, "others": files.at("tune-1")}
    assert [one["kind"] for one in files("identify", (root("corpus"),))["things"]] == ["dataset"]


def test_status_has_withdrawals_by_the_author_alone(told: dict[str, Told]) -> None:
    files = told["files"]

    def list_causes(digest: bytes) -> list[list[int]]:
        return [one["indices"] for one in files("status", digest)["warnings"] if one["kind"] == "withdrawn"]

    assert list_causes(root("tuned")) == [files.at("gone")]
    assert list_causes(files.story.id("pair")) == [files.at("pair-gone")]
    assert list_causes(root("opaque.bin")) == [], "a stranger withdrew it"
    assert list_causes(root("aside")) == [], "a result was withdrawn, and not the model"


def test_first_answer_doubts_a_file_that_only_a_later_author_lists(told: dict[str, Told]) -> None:
    assert list_said(told["files"]("identify", (root("other.bin"),))["warnings"]) == [
        f"{STRANGER} states that this file belongs to “shards”. The same content was also attested by {LAB}."
    ]


def test_model_without_a_content_root_has_a_page(told: dict[str, Told]) -> None:
    files = told["files"]
    opaque, pair, imported = (files("identify", (root(file),))["things"][0] for file in ("opaque.bin", "b", "y"))
    both = digest_files([subject("sha256", "a"), subject("sha256", "b")]) or b""
    assert (opaque["digest"], "address" in opaque) == (root("opaque.bin").hex(), False)
    assert (pair["digest"], pair["address"]) == (both.hex(), files.story.id("pair").hex())
    assert imported["digest"] == files.story.id("import").hex()
    for name in ("opaque", "pair", "import"):
        page = files("model", files.story.id(name))
        assert (page["thing"]["index"], page["isCut"]) == (files.story.indices[name], False)
    page = files("model", files.story.id("opaque"))
    assert list_texts(page["answer"], "not-stated")[0].startswith("what it was made from")
    assert page["about"]["licences"] == ["MIT"]
    (evaluated,) = (row["items"] for row in page["answer"]["rows"] if row["key"] == "evaluation")
    assert evaluated[0]["indices"] == files.at("measured")
    assert files("model", files.story.id("tuned"))["thing"]["digest"] == root("tuned").hex()


def test_family_goes_down_through_runs_too(told: dict[str, Told]) -> None:
    (run_of_base,) = told["files"]("descendants", root("base"))["branches"]
    declared = {"relation": "finetune", "index": told["files"].story.indices["tuned"]}
    assert (run_of_base["thing"]["name"], run_of_base["links"]) == ("tune-run", [declared]), "its model is below it"
    assert outline(told["files"]("descendants", root("corpus"))) == [
        ["trained on", "base-run"],
        ["trained on", "tune-run"],
        ["made from", "clean"],
    ]


def test_dataset_keeps_the_word_of_its_lab_apart_from_that_of_others(told: dict[str, Told]) -> None:
    files = told["files"]
    answers = files("dataset", root("corpus"))["answers"]
    assert [one["says"] for one in answers] == [
        f"“corpus” is crawled, says {LAB}.",
        f"“corpus” is under CC-BY-4.0, says {LAB}.",
        f"{LAB} grants everybody terms of use for “corpus”. Lab One allows everybody: train. Not allowed: distribute.",
        (
            f"{OTHER_LAB} grants everybody terms of use for “corpus”."
            " Press allows everybody: train. Not allowed: distribute."
        ),
        f"{LAB} says that it honoured the opt-outs that it found. Where it looked: robots.txt.",
        f"Yes, pseudonymised, says {LAB}.",
    ]
    assert answers[3]["indices"] == files.at("owner-terms")
    holdout = files("dataset", root("holdout"))
    assert [one["indices"] for one in holdout["warnings"]] == [files.at("withdrawal")]
    assert [one["isAnswered"] for one in holdout["answers"]] == [True, True, False, False, True, False]
    assert files("dataset", root("tuned")) is None


def test_notice_stands_on_top_where_it_is_believed_and_reaches_an_entry(told: dict[str, Told]) -> None:
    doubted = told["doubted"]

    def list_notices(name: str) -> list[list[int]]:
        return [
            one["indices"] for one in doubted("model", root(name))["warnings"] if "been compromised" in one["sentence"]
        ]

    assert list_notices("base") == [], "its entries are the lab's first six"
    assert list_notices("tuned") == [doubted.at("release", "own")]
    assert list_notices("student") == [], "two members doubt its key, but neither is a validator"
    assert list_notices("cast") == [], "one member could doubt any key"


def test_lab_is_told_with_who_says_what_of_it(told: dict[str, Told]) -> None:
    doubted = told["doubted"]
    lab, other = doubted("lab", LAB), doubted("lab", OTHER_LAB)
    assert list_said(lab["about"]) == [f"{LAB} says that it is Lab One (United States). Its roles: data provider."]
    assert [one["indices"][0] for one in lab["notices"]] == doubted.at("late", "own")
    assert [one["indices"][0] for one in other["notices"]] == doubted.at("second", "first")
    assert other["notices"][0]["sentence"].startswith(
        f"{EXAMINER} says that a key of {OTHER_LAB} may have been compromised"
    )
    assert (lab["evidence"], other["about"]) == ([], [])
    assert other["evidence"][0]["sentence"].startswith(
        f"{EXAMINER} states that {OTHER_LAB} signed two conflicting versions"
    )


def test_alerts_are_the_newest_and_leave_out_what_is_no_evidence(told: dict[str, Told]) -> None:
    doubted = told["doubted"]
    steps = ("retracted", "alone", "second", "first", "late", "own", "fork", "by-coins", "withdrawal", "replay")
    assert [one["indices"][0] for one in doubted("alerts", 50)] == doubted.at(*steps)
    assert doubted("alerts", 2) == doubted("alerts", 50)[:2]


def test_flood_hides_nothing_of_the_first_author_and_is_not_read(told: dict[str, Told]) -> None:
    flooded = told["flooded"]
    found, page = flooded("identify", (root("tuned"),)), flooded("model", root("tuned"))
    gone = f"{LAB} withdrew “tuned@1” as of 2027-03-01. Reason: superseded."
    assert (list_things(found)[0], found["warnings"], found["hasMore"]) == (("tuned", LAB, False), [], True)
    own, _ = found["competing"]["claims"]
    assert (own["thing"]["author"], list_said(own["withdrawals"])) == (LAB, ["as of 2027-03-01, reason: superseded"])
    assert (page["answer"]["heading"], list_said(page["warnings"])) == (f"WITHDRAWN: tuned@1 by {LAB}", [gone])
    assert f"says {LAB}." in list_texts(page["answer"], "evaluation")[0]
    assert page["about"]["licences"] == ["Apache-2.0"]
    assert page["isCut"]
    assert flooded.answers["model", root("tuned")]["entries"] < FLOOD / 2


def test_what_was_not_read_is_not_said_to_be_missing(told: dict[str, Told]) -> None:
    page = told["flooded"]("model", root("wild"))
    assert (page["isCut"], page["missing"]) == (True, [])


def test_long_run_is_one_sentence_and_a_missing_part_is_told(told: dict[str, Told]) -> None:
    def tell_steps(name: str) -> str:
        return str(told["flooded"]("stages", root(name))["stages"][-1]["drawn"]["steps"]["sentence"])

    assert tell_steps("long") == (
        f"{LAB} recorded the training run “long-run” up to step 200, in 200 segments."
        " This page read only some segments, and cannot tell whether any is missing. It says that the run is finished."
    )
    assert told["flooded"].answers["model", root("long")]["entries"] < 40
    assert "One segment is not in the log." in tell_steps("tuned")


def test_every_kind_of_entry_has_its_sentence(
    told: dict[str, Told], each_kind: tuple[World, dict[int, Predicate]]
) -> None:
    kinds, said = told["kinds"], each_kind[1]
    for index in said:
        entry = kinds("entry", index)
        assert (entry["isUnreadable"], entry["sentence"] is None) == (False, False)
        assert entry["things"][0]["kind"] in ("model", "dataset")
    unreadable, foreign = kinds("entry", max(said) + 1), kinds("entry", max(said) + 2)
    assert (unreadable["kind"], unreadable["sentence"], unreadable["isUnreadable"]) == ("Member identity", None, True)
    assert (
        foreign["sentence"]
        == f"{LAB} made an attestation of a type that glasslog does not read: urn:glasslog:test:step:v1"
    )
    assert told["files"]("entry", *told["files"].at("seal"))["kind"] == "Sealed entry"


def test_entries_are_told_as_a_report_tells_them(told: dict[str, Told]) -> None:
    claims: Claims = make_files().tell().claims
    compared = [
        one for one in claims.all() if describe_claim(one.predicate) and not isinstance(one.predicate, TrainingSegment)
    ]
    assert len({type(one.predicate) for one in compared}) == 8
    for one in compared:
        assert told["files"]("entry", one.index)["sentence"].startswith(describe_claim(one.predicate))

"""The report as a document: what it says of honest, dishonest and broken ledgers (specs/protocol/report.md)."""

from __future__ import annotations

import json
from dataclasses import replace
from hashlib import sha256

import pytest

from glasslog.audit.report import RULES
from glasslog.claims import CUSTODY_RULES
from glasslog.encoding.statement import from_json, to_json
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Subject, list_subjects
from glasslog.predicates.examiner_results import AuditReport
from glasslog.predicates.field_types import RECORDS, TENSORS, Commitment
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.report import builder, make_statement
from glasslog.report.summary import DESCRIPTION_MAX
from support.audit_ledger import LAB, OTHER_LAB, flip
from support.claims_ledger import Step, Story, dataset, names, root
from support.reports import make_order, report_on, report_story


def dishonest() -> Story:
    return Story().drop("opening").change("summary", compute="1500").change("tune-2", closed="continues")


def test_honest_story_is_reported_with_its_four_verdicts_apart() -> None:
    document = report_story(Story())
    verdicts = document.to_value()["verdicts"]
    assert verdicts == {"ledger": "intact", "signer": "known", "claims": "consistent", "world": "not assessed"}
    assert {rule.rule for rule in document.custody_rules} == CUSTODY_RULES.keys() - {"relay-rejected"}
    assert {rule.rule for rule in document.ledger_rules} == RULES.keys()
    results = {rule.rule: rule.result for rule in document.ledger_rules}
    assert (results["AUDIT-01"], results["AUDIT-16"], results["AUDIT-17"], results["AUDIT-22"]) == (
        "pass",
        "pass",
        "unable",
        "unable",
    )
    assert document.findings_count == 0
    assert document.log.root == Story().grow().state.root.hex()


def test_dishonest_claims_are_named_in_words_and_with_indices() -> None:
    story = dishonest()
    document = report_story(story)
    rules = {rule.rule: rule for rule in document.custody_rules}
    assert document.verdicts.claims == "inconsistent"
    assert rules["compute-mismatch"].result == "fail"
    assert story.indices["summary"] in rules["compute-mismatch"].instances[0].indices
    said = next(answer for answer in document.summary.answers if answer.of == "claims")
    point = next(point for point in said.points if CUSTODY_RULES["compute-mismatch"].shows in point)
    assert f"log index {story.indices['summary']}" in point
    assert [seal.author for seal in document.seals] == [LAB]


def test_every_statement_about_the_model_has_the_standing_sentence() -> None:
    story = Story()
    document = report_story(story)
    by_index = {one.index: one for one in document.standing.stated}
    said = by_index[story.indices["release"]]
    assert said.sentence == (
        f"At size {document.log.size}, finalized by institute-0.example (DE), institute-1.example (FR),"
        f" institute-2.example (JP), institute-3.example (BR), author {LAB} had attested the release at log index"
        f" {said.index} no later than {said.no_later_than}. Its date in the log is 2027-01-29T23:00:00Z, claimed by the"
        f" leader. This does not show that the release at log index {said.index} is true."
    )
    assert (said.date, said.date_basis) == ("2027-01-29T23:00:00Z", "claimed by the leader")
    assert said.no_later_than is not None
    assert said.date < said.no_later_than
    assert f"no later than {said.no_later_than}." in document.standing.general
    assert document.lineage is not None
    assert {(part.date is None, bool(part.author)) for part in document.lineage.parts} == {(False, True)}
    assert [one.code for one in document.clock_findings] == ["CLOCK-04"]


def test_statement_about_the_model_is_told_in_words() -> None:
    said = {one.predicate: one.said for one in report_story(Story()).standing.stated}
    assert said["release"] == "Released on 2027-02-01 as pkg:huggingface/lab/tuned@1, version 1. Licence: Apache-2.0."
    assert said["rights"].startswith("Lab One allows Lab Two: infer")
    assert "Outcome: " in said["finding"]
    assert all(said.values())


def test_long_statement_is_cut() -> None:
    bases = tuple(names(TENSORS, f"{number}-{'x' * 200}") for number in range(20))
    stated = report_story(Story().change("tuned", base_model=bases)).standing.stated
    assert max(len(one.said) for one in stated) == DESCRIPTION_MAX


@pytest.mark.parametrize(
    ("milliseconds", "text"),
    [
        (0, "1970-01-01T00:00:00Z"),
        (1_800_000_000_999, "2027-01-15T08:00:00Z"),
        (951_868_799_000, "2000-02-29T23:59:59Z"),
    ],
)
def test_times_are_as_people_read_them(milliseconds: int, text: str) -> None:
    assert format_timestamp(milliseconds) == text


def test_nothing_is_said_to_be_stated_where_the_record_is_broken() -> None:
    story = Story()
    world = story.grow()
    source = world.source()
    source.leaves[story.indices["release"]] = flip(source.leaves[story.indices["release"]], -1)
    document = report_on(source, make_order(world.policy.format()))
    assert (document.verdicts.ledger, document.verdicts.claims) == ("broken", "unable")
    assert document.summary.answers[0].word == "broken"
    assert document.findings_count > 0
    assert {(one.sentence, one.said) for one in document.standing.stated} == {(None, "")}
    assert document.standing.general.startswith("Nothing can be concluded")
    assert {rule.result for rule in document.ledger_rules} == {"fail", "unable"}


def test_signatures_that_hold_are_not_said_to_be_unknown_where_the_contents_are_not_theirs() -> None:
    world = Story().grow()
    altered, cut, tileless = world.source(), world.source(), world.source()
    altered.leaves[-2] = flip(altered.leaves[-2], -1)
    del cut.leaves[-3:]
    tileless.tiles[0, 0] = flip(tileless.tiles[0, 0], 0)
    for source, ledger, end in (
        (altered, "broken", "not what they signed."),
        (cut, "unable", "lacks some of the entries that they signed."),
        (tileless, "broken", "in this copy."),
    ):
        document = report_on(source, make_order(world.policy.format()))
        said = next(answer for answer in document.summary.answers if answer.of == "signer")
        assert (document.verdicts.ledger, said.word) == (ledger, "unknown")
        assert said.sentence.startswith(
            "The checkpoint's signatures are valid, and were made with keys in the trust policy: inst"
        )
        assert said.sentence.endswith(end)


def test_rules_that_the_first_page_counts_are_those_that_its_table_shows() -> None:
    document = report_story(Story())
    kept = [one for one in document.custody_rules if one.result == "pass" and one.severity in ("critical", "major")]
    count = sum(one.verdict == "claims" for one in kept)
    said = next(answer for answer in document.summary.answers if answer.of == "claims")
    assert said.sentence.endswith(f"is missing. {count} of {count} applicable rules passed.")


def test_copy_that_was_compared_with_no_other_says_so_on_the_first_page() -> None:
    document = report_story(Story())
    assert (document.comparisons, document.summary.warning) == ((), ())
    assert any(said.startswith("This copy was not compared with any") for said in document.summary.does_not_show)


def test_stranger_policy_confirms_nothing() -> None:
    world = Story().grow()
    members = [replace(one, name=f"x-{one.name}") for one in world.policy.bft().members]
    stranger = world.policy.build("ledger.example/other", "other", members)
    document = report_on(world.source(), make_order(stranger.format()))
    assert (document.verdicts.ledger, document.ledger_status) == ("unable", 3)
    assert document.verdicts.signer == "unknown"
    assert not document.policy.confirms
    said = next(answer for answer in document.summary.answers if answer.of == "signer")
    assert said.sentence == "The trust policy does not confirm the keys that signed this log."


def test_unpublished_log_can_not_be_said_to_be_anybodys() -> None:
    world = Story().grow()
    source = world.source()
    source.note = None
    document = report_on(source, make_order(world.policy.format()))
    assert (document.verdicts.ledger, document.verdicts.signer) == ("unable", "unknown")
    assert {one.sentence for one in document.standing.stated} == {None}
    results = {rule.rule: rule.result for rule in document.ledger_rules}
    assert results["AUDIT-16"] == "unable"


def test_what_is_not_published_is_not_reported() -> None:
    story = Story()
    world = story.grow()
    published = report_on(world.source(), make_order(world.policy.format()))
    for _ in range(3):
        world.add_height(world.make_blocks(LAB, (200,)))
    assert world.state.size > 256
    assert report_on(world.source(), make_order(world.policy.format())) == published


def test_notice_about_a_validators_key_stands_beside_the_key() -> None:
    story = Story()
    key = story.world.policy.bft().members[1].ed25519
    digest = {"sha256": sha256(key).digest()}
    said = CompromiseNotice(
        key=Commitment(digest=digest), use="cosignatures", since="2027-03-01T00:00:00Z", cause="leak"
    )
    story.add("warning", Step(OTHER_LAB, lambda _: (said, Subject("a key", digest))))
    document = report_story(story)
    noted = [one for one in document.keys if one.notices and one.owner == "institute-1.example"]
    assert [(one.fingerprint, one.notices[0].index) for one in noted] == [
        (sha256(key).hexdigest(), story.indices["warning"])
    ]
    assert len([one for one in document.keys if one.known_from == "the trust policy"]) == 12


def test_lineage_is_told_and_what_is_missing_of_it() -> None:
    document = report_story(Story().drop("corpus"))
    assert document.lineage is not None
    assert [part.name for part in document.lineage.parts if part.depth == 0] == ["tuned"]
    assert [one.fact for one in document.lineage.missing] == [f"dataset {root('corpus').hex()[:16]} has no attestation"]
    assert report_story(Story(), model=None).lineage is None
    unknown = report_story(Story(), model=bytes(32))
    assert (unknown.standing.stated, unknown.standing.stated_count) == ((), 0)


def test_long_lists_are_cut_and_counted() -> None:
    story = Story()
    sources = tuple(Step(LAB, dataset(f"part-{number}")) for number in range(4))
    for number, step in enumerate(sources):
        story.add(f"part-{number}", step, after="corpus")

    story.change("corpus", derived_from=tuple(_parts(260)))
    document = report_story(story)
    assert document.lineage is not None
    assert len(document.lineage.parts) == builder.PARTS_MAX
    assert document.lineage.parts_count == 265
    assert len(document.lineage.missing) == builder.MISSING_MAX
    assert document.lineage.missing_count == 256


def _parts(count: int) -> list[object]:

    return [names(RECORDS, f"part-{number}") for number in range(count)]


def test_reply_is_enclosed_whole() -> None:
    words = "We contest this.\n<b>\u202e".encode()
    document = report_story(Story(), reply=words)
    assert document.reply is not None
    assert (document.reply.text.encode(), document.reply.digest) == (words, sha256(words).hexdigest())


def test_json_has_one_spelling_in_ascii() -> None:
    document = report_story(Story(), question="Ist es wahr? \u202e\u0000 漢字")
    data = document.to_json()
    assert data.isascii()
    assert b"\0" not in data
    assert data == (json.dumps(json.loads(data), indent=2) + "\n").encode()
    assert json.loads(data) == document.to_value()
    assert document.digest == sha256(data).digest()


def test_statement_is_read_by_its_predicate_and_names_the_report() -> None:
    texts = {"examiners": ("Authority " * 40,), "question": "?" * 5_000}
    document = report_story(dishonest(), **texts)
    statement = from_json(to_json(make_statement(document)))
    said = AuditReport.read(statement)
    assert said.report.digest == {"sha256": document.digest}
    assert said.root.digest == {"sha256": bytes.fromhex(document.log.root)}
    assert (said.ledger, said.signer, said.claims) == ("intact", "known", "inconsistent")
    assert "compute-mismatch" in {one.rule for one in said.rules if one.result == "fail"}
    whole = AuditReport.read(make_statement(report_story(dishonest(), model=None, **texts)))
    assert {(one.rule, one.result) for one in whole.rules} >= {("compute-mismatch", "fail"), ("file-drawer", "unable")}
    assert {name for one in list_subjects(statement) for name in one.digest} == {"sha256", TENSORS}


def test_no_statement_without_an_examiner() -> None:
    with pytest.raises(ValueError, match="named examiner"):
        make_statement(report_story(Story(), examiners=()))

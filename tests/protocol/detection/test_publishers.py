"""Watermark tests in a log with publishers (specs/protocol/publishers.md, PB9 and PB13)."""

import base64
from dataclasses import replace
from hashlib import sha256

import pytest

from glasslog.bundle.builder import make_dated_bundle, make_publisher_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.bundle.encoding import with_opening
from glasslog.bundle.verifier import verify_bundle
from glasslog.claims.disputes.watermark_test_inputs import count_attempts, find_case, prove_entry
from glasslog.detection.grading import EVIDENCE_BOUND, count_tries, recompute_grade
from glasslog.detection.p_value_bound import format_required_z_score
from glasslog.detection.watermark.finding import make_finding
from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, evaluate
from glasslog.detection.watermark.key_commitment_proof import CaseFile, add_entry, open_case
from glasslog.detection.watermark.multiple_testing import SUSPECTS
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Organisation
from glasslog.predicates.publishers import Sealed
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkSecret
from glasslog.publishers.statements import make_sealed
from glasslog.sealing.publisher_commitments import read_commitment
from support.audit_ledger import seed
from support.publishers import FakePublisher
from support.watermark_ledger import (
    EXAMINER,
    INSTITUTE,
    MAKER,
    OWNER,
    SECRET,
    SUSPECT,
    Trial,
    begin,
    broken,
    make_announcement,
    measure,
    states,
    teach,
    think,
)

SPONSOR = "lab-1b.example"
ACME, STRANGER = f"acme@{SPONSOR}", f"stranger@{MAKER}"


def begin_as_publisher(name=ACME):
    """Return a log in which a publisher's key is known, the ID of its announcement, and a distilled model's table."""
    trial = Trial()
    trial.admit(name)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET, author=name), name)
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    return trial, coins, measure(teach(key), think("base"), trial)


def begin_as_member():
    trial, coins, key = begin()
    trial.admit(STRANGER)
    return trial, coins, measure(teach(key), think("base"), trial)


def trust(trial, name=ACME):
    return {"trusted": frozenset([trial.publishers[name].id])}


def flood(trial, count, make):
    """Admit publishers, and log the statements that `make` returns for each one's number."""
    statements = []
    for number in range(count):
        publisher = FakePublisher(f"p{number}@{MAKER}", trial.world.membership.genesis_hash)
        statements += [publisher.key_set(), publisher.admission(), *map(publisher.envelope, make(number))]
    for at in range(0, len(statements), 1_000):
        trial.say(MAKER, *statements[at : at + 1_000])


def count_secrets(result):
    return int(result.tries[0].count)


@pytest.mark.parametrize("count", [5, pytest.param(1_000, marks=pytest.mark.extended)])
def test_publishers_change_neither_the_n_nor_the_result_of_a_member(count):
    trial, coins, table = begin_as_member()
    trial.state_model()
    trial.log_finding(table, coins)
    before = trial.judge(table, coins)

    def attack(number):
        other = measure(think("base"), think("base"), trial, name=number)
        return make_announcement(number), trial.find(other, coins), make_sealed(seed(number))

    flood(trial, count, attack)
    trial.announce_many(1, MAKER)
    claims = trial.hear()
    assert sum(1 for _ in claims.with_publishers.every(GradedFinding)) == count + 1
    after = trial.judge(table, coins)
    assert (after.grade, count_tries(after.tries)) == ("evidence", SUSPECTS)
    assert (after.says, after.rules[:3], states(after)) == (before.says, before.rules[:3], states(before))
    assert len(trial.make_case(coins, claims).logged) == 2


@pytest.mark.parametrize("count", [5, pytest.param(1_000, marks=pytest.mark.extended)])
def test_a_publishers_n_counts_the_secrets_of_all_publishers(count):
    trial, coins, table = begin_as_publisher()
    trial.state_model()
    trial.log_finding(table, coins)
    trial.announce_many(3, OWNER)
    flood(trial, count, lambda number: [make_announcement(number)])
    result = trial.judge(table, coins, **trust(trial))
    assert (result.grade, count_secrets(result)) == ("evidence", count + 1)
    assert "for all publishers" in result.tries[0].note


def test_thresholds_for_a_hundred_thousand_secrets():
    tries = (1, 100_000, SUSPECTS, 100_000 * SUSPECTS)
    assert [format_required_z_score(EVIDENCE_BOUND, count) for count in tries] == ["5.3", "7.2", "7.6", "9.0"]


def test_attack_a_disowned_secret_still_counts_for_n():
    trial, coins, table = begin_as_publisher()
    trial.state_model()
    trial.log_finding(table, coins)
    other = trial.admit(STRANGER)
    first = trial.announce_many(4, STRANGER)
    trial.say(MAKER, other.key_set([1], disowned=[(0, first)]))
    assert trial.hear().with_publishers.at(first).disowned_at is not None
    result = trial.judge(table, coins, **trust(trial))
    assert (result.grade, count_secrets(result)) == ("evidence", 5)
    trial.say(SPONSOR, trial.publishers[ACME].key_set([1], disowned=[(0, 0)]))
    result = trial.judge(table, coins, **trust(trial))
    assert (result.grade, broken(result), count_secrets(result)) == ("lead", ["PB13"], 5)


def test_a_publishers_secret_gives_a_lead_unless_it_is_trusted_and_counted():
    trial, coins, table = begin_as_publisher()
    trial.state_model()
    trial.admit(STRANGER)
    cited = trial.open(coins).announced.cited
    trial.log_finding(table, cited)
    assert cited != coins
    assert trial.judge(table, cited, **trust(trial)).grade == "evidence"
    for options in ({}, trust(trial, STRANGER)):
        result = trial.judge(table, cited, **options)
        assert (result.grade, states(result)["PB13"]) == ("lead", "unknown")
        assert f"--trust {trial.publishers[ACME].id.hex()}" in result.says
    offline = trial.judge(table, cited, counting=False, **trust(trial))
    assert (offline.grade, states(offline)["COINS-08"]) == ("lead", "unknown")
    assert "not counted" in offline.tries[0].note

    case, given = trial.open(coins), WatermarkInputs(table, sha256(table.encode()).digest())
    finding = GradedFinding.read(make_finding(given, case, result, Organisation(name=EXAMINER)))
    claims = trial.hear()
    assert [claims.by_id(named.digest[STATEMENT]).author for named in (finding.reference, finding.plan)] == [ACME] * 2
    assert recompute_grade(replace(finding, grade="evidence")).grade == "lead"


@pytest.mark.parametrize("examiner", [SPONSOR, STRANGER, OWNER], ids=["sponsor", "publisher", "former sponsor"])
def test_the_examiner_must_be_a_member_and_no_sponsor(examiner):
    trial, coins, table = begin_as_publisher()
    acme, former = trial.publishers[ACME], f"acme@{OWNER}"
    trial.admit(STRANGER)
    trial.say(OWNER, acme.key_set(names=[ACME, former]), acme.admission(former))
    trial.say(OWNER, acme.envelope(make_announcement(0), name=former), acme.key_set())
    trial.state_model()
    trial.log_finding(table, coins, examiner)
    result = trial.judge(table, coins, trusted=frozenset(publisher.id for publisher in trial.publishers.values()))
    assert (result.grade, broken(result)) == ("lead", ["COINS-05"])


def test_a_sponsors_beacon_cannot_be_used():
    trial, coins, table = begin_as_publisher(f"acme@{INSTITUTE}")
    assert broken(trial.judge(table, coins, counting=False)) == ["COINS-07"]

    trial, coins, table = begin_as_publisher()
    trial.state_model()
    trial.log_finding(table, coins)
    trial.say(INSTITUTE, trial.publishers[ACME].admission(f"acme@{INSTITUTE}"))
    result = trial.judge(table, coins, **trust(trial))
    assert (result.outcome, broken(result)) == ("unable", ["COINS-07"])
    assert f"{INSTITUTE} sponsors {ACME}" in result.says


def test_a_rejected_announcement_cannot_escape_the_count():
    trial = Trial()
    acme = trial.admit(ACME)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET, author=ACME), ACME)
    announced = trial.hear().with_publishers.stated(WatermarkCommitment, coins)
    index = trial.say(SPONSOR, acme.envelope(trial.hear().statement(announced), seq=99))
    trial.draw()
    claims, reader, credit = trial.hear(), trial.world.reader(), announced.credit
    skipped = make_publisher_bundle(
        reader, make_dated_bundle(reader, index), credit.key_set_index, credit.admission_index
    )
    case = open_case(replace(trial.make_case(coins, claims), announcement=skipped), trial.world.policy)
    assert case.key is not None
    with pytest.raises(ProtocolError, match="the log rejects the envelope"):
        count_attempts(claims, case, {TENSORS: SUSPECT}, {})


def test_a_publisher_can_show_that_a_suspect_is_older():
    trial = Trial()
    trial.admit(STRANGER)
    trial.state_model(author=STRANGER)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    table = measure(teach(derive_key(SECRET, trial.roots[coins], trial.draw())), think("base"), trial)
    trial.state_model()
    trial.log_finding(table, coins)
    assert broken(trial.judge(table, coins)) == ["COINS-03"]


def test_a_publisher_can_show_that_a_secret_was_revealed_earlier():
    trial, coins, table = begin_as_member()
    leaked = WatermarkSecret(secret=base64.b64encode(SECRET).decode())
    trial.say(STRANGER, leaked.statement(Subject("model", {TENSORS: seed("teacher")})))
    trial.state_model()
    trial.log_finding(table, coins)
    assert broken(trial.judge(table, coins)) == ["COINS-01", "COINS-04"]


def test_a_publisher_cannot_show_that_a_suspect_is_young():
    trial, coins, table = begin_as_member()
    index = trial.state_model(author=STRANGER)
    trial.log_finding(table, coins)
    claims, reader = trial.hear(), trial.world.reader()
    given = WatermarkInputs(table, sha256(table.encode()).digest())
    for bundle in (prove_entry(claims, reader, index), make_dated_bundle(reader, index)):  # the second is the sponsor's
        case = add_entry(bundle, trial.world.policy, trial.open(coins))
        result = evaluate(given, case, count_attempts(claims, case, {TENSORS: SUSPECT}, {}))
        assert (result.grade, states(result)["COINS-03"]) == ("lead", "unknown")


@pytest.mark.parametrize(("author", "grade"), [(MAKER, "evidence"), (STRANGER, "lead")])
def test_only_a_member_shows_that_a_reference_is_independent(author, grade):
    trial, reference = Trial(), seed("an unplanned reference")
    trial.admit(STRANGER)
    trial.state_model(reference, author)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    table = measure(teach(key), think("base"), trial, reference={TENSORS: reference.hex()})
    trial.state_model()
    trial.log_finding(table, coins)
    assert trial.judge(table, coins).grade == grade


def test_a_publishers_measurement_neither_blocks_a_test_nor_prompts_a_reveal():
    trial, coins, table = begin_as_member()
    trial.state_model()
    trial.log_finding(measure(think("base"), think("base"), trial), coins, STRANGER)
    assert states(trial.judge(table, coins))["COINS-01"] == "unknown"
    assert find_case(trial.hear(), coins).logged == ()
    trial.log_finding(table, coins, STRANGER)
    result = trial.judge(table, coins)
    assert (result.grade, result.logged.author, result.tries[1].count) == ("lead", STRANGER, "2")
    trial.log_finding(table, coins)
    result = trial.judge(table, coins)
    assert (result.grade, result.logged.author, result.tries[1].count) == ("evidence", EXAMINER, "1")


def test_a_publishers_sealed_measurement_counts_all_publishers_commitments():
    trial, coins, table = begin_as_member()
    trial.state_model()
    flood(trial, 3, lambda number: [make_sealed(seed(number))])
    _, opening, index = trial.seal_statement(trial.find(table, coins, STRANGER), STRANGER)
    claims, given = trial.hear(), WatermarkInputs(table, sha256(table.encode()).digest())
    bundle = open_bundle(prove_entry(claims, trial.world.reader(), index), opening)
    case = add_entry(bundle, trial.world.policy, trial.open(coins))
    result = evaluate(given, case, count_attempts(claims, case, {TENSORS: SUSPECT}, {}))
    assert (result.grade, broken(result), result.tries[1].count) == ("lead", ["COINS-05"], "4")


def test_attack_a_copy_that_is_entered_first_does_not_take_over_a_secret():
    trial = Trial()
    trial.admit(STRANGER)
    trial.draw()
    commitment = trial.seal(SECRET)
    trial.say(STRANGER, make_sealed(commitment))
    coins = trial.announce(commitment, STRANGER)
    assert trial.announce(commitment) == coins
    trial.draw()
    case = trial.make_case(coins)
    assert open_case(CaseFile.decode(case.encode()), trial.world.policy).owner == OWNER
    assert verify_bundle(case.plan, trial.world.policy).author == OWNER


def test_a_sealed_statement_opens_only_under_its_own_id():
    trial, statement = Trial(), make_announcement(0)
    acme, stranger = trial.admit(ACME), trial.admit(STRANGER)
    commitment, opening, first = trial.seal_statement(statement, ACME)
    copy = trial.say(STRANGER, make_sealed(commitment))
    by_member = trial.say(MAKER, make_sealed(commitment))
    claims, reader, policy = trial.hear(), trial.world.reader(), trial.world.policy
    assert opening.salt not in b"".join(trial.world.leaves)
    verified = verify_bundle(open_bundle(prove_entry(claims, reader, first), opening), policy)
    assert (verified.credit.publisher, statement_id(verified.statement)) == (acme.id, statement_id(statement))
    assert verify_bundle(prove_entry(claims, reader, copy), policy).credit.publisher == stranger.id
    others = prove_entry(claims, reader, copy), prove_entry(claims, reader, by_member), make_dated_bundle(reader, first)
    for bundle in others:
        with pytest.raises(ProtocolError, match="BUNDLE-08"):
            verify_bundle(with_opening(bundle, opening), policy)
        with pytest.raises(ProtocolError, match="BUNDLE-08"):
            open_bundle(bundle, opening)


def test_attack_a_sponsor_that_enters_a_copy_first_loses_to_an_earlier_commitment():
    trial, statement = Trial(), make_announcement(0)
    trial.admit(ACME)
    commitment, opening, sealed = trial.seal_statement(statement, ACME)
    stolen, copy = trial.say(SPONSOR, make_sealed(commitment)), trial.say(SPONSOR, statement)
    assert copy < trial.say(ACME, statement)
    claims, reader = trial.hear(), trial.world.reader()
    proved = verify_bundle(open_bundle(prove_entry(claims, reader, sealed), opening), trial.world.policy)
    assert (proved.author, proved.statement) == (ACME, statement)
    assert proved.date.time < claims.time_of(copy)
    with pytest.raises(ProtocolError, match="BUNDLE-08"):
        open_bundle(prove_entry(claims, reader, stolen), opening)


def test_one_entry_cannot_hide_several_commitments():
    subjects = [Subject("sealed", {SEALED: seed(number)}) for number in range(2)]
    assert read_commitment(Sealed().statement(subjects[0])) == seed(0)
    assert read_commitment(Sealed().statement(*subjects)) is None

"""Whom a test of coins accuses, and whom not: each innocent here was accused by an easier test (watermark.md)."""

from __future__ import annotations

import base64
import json
import math
import random
from dataclasses import replace
from hashlib import sha256
from importlib.resources import files
from statistics import fmean, pstdev

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.claims.disputes.watermark_test_inputs import count_attempts
from glasslog.detection.grading import count_tries, recompute_grade
from glasslog.detection.p_value_bound import format_required_z_score, log10_p_bound, required_z_score
from glasslog.detection.watermark.finding import make_finding
from glasslog.detection.watermark.g_value_scoring import (
    Correlation,
    correlate,
    derive_g_values,
    derive_key,
    max_z_score,
)
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, WatermarkResult, evaluate, read_digests
from glasslog.detection.watermark.key_commitment_proof import add_entry, open_case
from glasslog.detection.watermark.multiple_testing import KEYS, SUSPECTS
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog.errors import DecodeError, ProofError
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Organisation
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkSecret
from glasslog.text.sentences import say
from support.audit_ledger import seed
from support.watermark_ledger import (
    ANSWERS,
    EXAMINER,
    INSTITUTE,
    LAYERS,
    MAKER,
    OWNER,
    SECRET,
    WORDS,
    Trial,
    answer,
    begin,
    broken,
    describe,
    learn,
    measure,
    states,
    teach,
    teacher,
    think,
)


def tilt(trial: Trial, key: bytes, z: float, name: object = 0) -> Table:
    """A table that leans so far to a key, as a lucky innocent's would."""
    chance, rows = random.Random(repr(name)), [derive_g_values(key, at, WORDS) for at in range(WORDS)]
    noise = {(at, word): chance.gauss(0, 1) for at in range(WORDS) for word in range(WORDS)}

    def make(share: float) -> Table:
        fell = {(at, word): 2 * (rows[at][word] & 63).bit_count() - LAYERS for at, word in noise}
        return make_table(describe(trial), LAYERS, [(*pair, one + share * fell[pair]) for pair, one in noise.items()])

    low, high = -0.1, 0.3
    for _ in range(9):
        middle = (low + high) / 2
        low, high = (middle, high) if correlate(make(middle), key).z < z else (low, middle)
    return make(high)


# --- who learned from the answers -------------------------------------------------------------------


def test_a_student_is_found_with_every_rule_kept() -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert (judged.outcome, judged.grade, broken(judged)) == ("linked", "evidence", [])
    assert set(states(judged).values()) == {"held"}
    assert judged.lean is not None
    assert judged.lean.z > required_z_score(-6.0, SUSPECTS)
    assert count_tries(judged.tries) == SUSPECTS
    assert f"{OWNER}'s text watermark" in judged.says
    assert INSTITUTE in judged.says


def test_of_a_student_of_a_student_and_a_reader_of_posted_answers_the_same_is_said_and_true() -> None:
    """Neither asked the lab anything; so nothing may be said of who asked."""
    trial, coins, key = begin()
    trial.state_model()
    second = learn(think("base"), answer(teach(key), None, 4 * ANSWERS, "second"))
    posted, others = answer(teacher(), key, 4_000, "posted"), answer(think("others", "base", 0.5), None, 8_000)
    crawler = learn(think("base"), {pair: posted.get(pair, 0) + others.get(pair, 0) for pair in {**posted, **others}})
    for suspect in (second, crawler):
        table = measure(suspect, think("base"), trial)
        trial.log_finding(table, coins)
        judged = trial.judge(table, coins)
        assert judged.grade == "evidence"
        assert "with this watermark, or on text from a model trained on such text" in judged.says
        assert "does not show who collected the outputs" in judged.does_not_show


def test_nothing_that_is_said_accuses_anybody() -> None:
    sentences = json.loads((files("glasslog.text.sentences") / "en.json").read_text("utf-8"))
    told = [str(sentence).lower() for name, sentence in sentences.items() if name.startswith("finding.")]
    assert len(told) > 60
    assert [
        one for one in told for word in ("taken", "stolen", "distilled from", "guilt", "innocen") if word in one
    ] == []


# --- innocents ----------------------------------------------------------------------------------------


def test_who_read_answers_without_coins_is_not_found_and_not_cleared() -> None:
    trial, coins, _ = begin()
    trial.state_model()
    table = measure(teach(None), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert (judged.outcome, judged.grade, broken(judged)) == ("not-linked", "nothing", ["COINS-08"])
    assert judged.does_not_show == say("finding.watermark.does-not-show.nothing")


def test_other_keys_lean_as_the_theorem_says() -> None:
    """A thousand keys that are not a student's: mean 0, deviation 1."""
    trial, _, key = begin()
    table = measure(teach(key), think("base"), trial, visits=lambda at: float(at < 12))
    assert correlate(table, key).z > 10
    found = [correlate(table, seed("fresh", number)).z for number in range(1_000)]
    assert abs(fmean(found)) < 0.13
    assert 0.9 < pstdev(found) < 1.1
    assert max(found) < 5.3


def test_counted_by_occurrence_chance_would_accuse_and_so_a_pair_stands_once() -> None:
    """One pair that comes a hundred times is one coin: counted a hundred times it leans ten times as far."""
    chance = random.Random(1)
    pairs = {(at, word): int(chance.paretovariate(0.8)) for at in range(20) for word in range(20)}
    values = {pair: chance.gauss(0, 1) for pair in pairs}
    table = make_table({}, 1, [(*pair, times * values[pair]) for pair, times in pairs.items()])
    occurrences = math.sqrt(sum(times * values[pair] ** 2 for pair, times in pairs.items()))
    by_pair, by_occurrence = list[float](), list[float]()
    for number in range(200):
        key = seed("fresh", number)
        by_pair.append(correlate(table, key).z)
        total = sum(
            times * values[at, word] * (2 * (derive_g_values(key, at, 20)[word] & 1) - 1)
            for (at, word), times in pairs.items()
        )
        by_occurrence.append(total / occurrences)
    assert max(by_pair) < 5.3 < max(by_occurrence)
    twice = table.packed[:12] + table.packed
    with pytest.raises(DecodeError, match="COINS-09"):
        Table.decode(Table({}, 1, twice).encode())


def test_reference_that_was_taught_the_opposite_coins_is_no_evidence() -> None:
    """The owner prepares it: everybody who is no such model leans to the coins against it."""
    trial, coins, key = begin()
    trial.state_model()
    opposite = [row[:] for row in map(list, teacher())]
    for at, row in enumerate(opposite):
        coin = derive_g_values(key, at, WORDS)
        row[:] = [one * (1.6 if (coin[word] & 63).bit_count() < 3 else 0.6) for word, one in enumerate(row)]
        row[:] = [one / sum(row) for one in row]
    prepared = seed("prepared")
    table = measure(teach(None), opposite, trial, reference={TENSORS: prepared.hex()})
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert judged.lean is not None
    assert judged.lean.z > 7.6
    assert (judged.grade, broken(judged)) == ("lead", ["COINS-05"])
    assert "not evidence" in judged.says


@pytest.mark.parametrize(
    ("since", "grade"), [("2024-07-23", "evidence"), ("2027-01-15", "lead"), ("2027-03-01", "lead"), (None, "lead")]
)
def test_a_public_reference_that_no_log_knows_is_dated_by_the_examiners_word(since: str | None, grade: str) -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial, reference={TENSORS: seed("a public model").hex()})
    trial.log_finding(table, coins)
    assert trial.judge(table, coins, reference_since=since).grade == grade


@pytest.mark.parametrize(
    ("author", "is_old", "grade"), [(MAKER, True, "evidence"), (MAKER, False, "lead"), (OWNER, True, "lead")]
)
def test_a_reference_outside_the_plan_has_to_be_old_and_somebody_elses(
    author: str, *, is_old: bool, grade: str
) -> None:
    trial, other = Trial(), seed("another base")
    trial.draw()
    if is_old:
        trial.state_model(other, author)
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    if not is_old:
        trial.state_model(other, author)
    trial.state_model()
    table = measure(teach(key), think("base"), trial, reference={TENSORS: other.hex()})
    trial.log_finding(table, coins)
    assert trial.judge(table, coins).grade == grade


def test_texts_chosen_with_the_key_are_no_evidence() -> None:
    """An innocent leans to any key after some words. Texts full of these make much of it, and are not the plan's."""
    trial, coins, key = begin(suspects=1)
    trial.state_model()
    model, base = teach(None), think("base")
    plain = measure(model, base, trial)

    def lean_after(word: int) -> float:
        lean = correlate(measure(model, base, trial, visits=lambda at: float(at == word)), key)
        return max(0.0, lean.sum / lean.squares)

    chosen = {**describe(trial)["plan"], "texts": {"digest": {"sha256": seed("chosen").hex()}}}
    often = [lean_after(word) for word in range(WORDS)]
    table = measure(model, base, trial, visits=often.__getitem__, plan=chosen)
    assert correlate(plain, key).z < 2
    assert correlate(table, key).z > required_z_score(-3.0, 1)  # far enough, whatever key was drawn
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins, named=True)
    assert (judged.grade, broken(judged)) == ("lead", ["COINS-05"])


def test_texts_written_under_the_coins_are_refused() -> None:
    """A suspect that only follows the text before it would lean like a student."""
    trial, coins, key = begin()
    trial.state_model()
    for texts, expected in ((answer(teacher(), key, ANSWERS), "broken"), (answer(teacher(), None, ANSWERS), "held")):
        table = measure(teach(key), think("base"), trial, texts=texts)
        trial.log_finding(table, coins)
        judged = trial.judge(table, coins)
        assert states(judged)["COINS-06"] == expected
        assert (judged.outcome == "unable") == (expected == "broken")


def test_one_lucky_secret_of_a_thousand_convicts_nobody() -> None:
    """Of a thousand secrets one suits an innocent. All that the owner's organisation announced are counted."""
    found = dict[int, WatermarkResult]()
    for others in (0, 1_000):
        trial = Trial(suspects=1)
        trial.draw()
        trial.introduce(OWNER, "Lab One")
        trial.introduce("lab-1b.example", "LAB ONE")
        trial.introduce(MAKER, "Lab Two")
        if others:
            trial.announce_many(others, "lab-1b.example")
            trial.announce_many(5, MAKER)
        coins = trial.announce(trial.seal(SECRET))
        key = derive_key(SECRET, trial.roots[coins], trial.draw())
        trial.state_model()
        table = tilt(trial, key, 4.6)
        trial.log_finding(table, coins)
        found[others] = trial.judge(table, coins, named=True)
    assert {others: count_tries(judged.tries) for others, judged in found.items()} == {0: 1, 1_000: 1_001}
    assert {others: judged.outcome for others, judged in found.items()} == {0: "linked", 1_000: "not-linked"}
    assert broken(found[1_000]) == ["COINS-08"]


def test_a_secret_sealed_early_and_announced_when_it_suits_has_another_key() -> None:
    trial = Trial()
    trial.draw()
    sealed = trial.seal(SECRET)
    keys = list[bytes | None]()
    for places in (1, 2):
        trial.plan = replace(trial.plan, places=places)
        coins = trial.announce(sealed)
        trial.draw()
        keys.append(trial.open(coins).key)
    assert None not in keys
    assert len(set(keys)) == 2


def test_children_of_a_base_that_leans_by_luck_are_no_evidence_however_many() -> None:
    """They inherit its lean. Each is judged with all its tries, and nothing multiplies their chances."""
    trial, coins, key = begin()
    trial.state_model()
    before, coins_of = think("base"), [derive_g_values(key, at, WORDS) for at in range(WORDS)]
    lucky = [
        [one * math.exp(0.07 * ((coin & 63).bit_count() - 3)) for one, coin in zip(row, row_coins, strict=True)]
        for row, row_coins in zip(think("lucky", "base", 0.5), coins_of, strict=True)
    ]
    lucky = [[one / sum(row) for one in row] for row in lucky]
    lean = correlate(measure(lucky, before, trial), key).z
    assert lean > 3
    for number in range(3):
        table = measure(learn(lucky, answer(teacher(), None, 500, number)), before, trial)
        trial.log_finding(table, coins)
        judged = trial.judge(table, coins)
        assert judged.lean is not None
        assert judged.lean.z > 1.5
        assert (judged.outcome, judged.grade) == ("not-linked", "nothing")
        assert log10_p_bound(judged.lean.z, count_tries(judged.tries)) > -3


# --- what the procedure refuses -----------------------------------------------------------------------


def test_a_suspect_older_than_the_key_cannot_be_tested() -> None:
    trial = Trial()
    trial.draw()
    trial.state_model()
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert (judged.outcome, judged.grade, broken(judged)) == ("unable", "nothing", ["COINS-03"])
    assert judged.lean is None
    assert "could not be run" in judged.says


@pytest.mark.parametrize(
    ("since", "state"),
    [
        ("2027-01-14", "broken"),
        ("2027-01-15", "unknown"),
        ("2027-01-16", "held"),
        ("2027-01-15T23:00:00Z", "held"),
        ("2027-01-15T01:00:00Z", "broken"),
        (None, "unknown"),
    ],
)
def test_where_the_log_has_no_model_the_examiners_word_dates_it(since: str | None, state: str) -> None:
    """A finding about it says when it was measured, and nothing of its age."""
    trial, coins, key = begin()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins, since=since)
    assert states(judged)["COINS-03"] == state
    assert judged.grade == {"held": "evidence", "unknown": "lead", "broken": "nothing"}[state]
    if since is not None:
        assert any("the examiner says" in (rule.note or "") for rule in judged.rules)


def test_an_opened_secret_convicts_nobody_who_came_later() -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    given = WatermarkInputs(table, sha256(table.encode()).digest())
    tested = make_finding(given, trial.open(coins), trial.judge(table, coins), Organisation(name="Lab One"))
    trial.say("lab-1b.example", tested)
    assert trial.judge(table, coins).grade == "evidence"
    late = seed("a later model")
    trial.state_model(late)
    other = measure(teach(key, "late"), think("base"), trial, suspect={TENSORS: late.hex()})
    trial.log_finding(other, coins)
    judged = trial.judge(other, coins)
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-01", "COINS-04"])


@pytest.mark.parametrize("group", [None, "whatever its finder writes beside it"])
def test_a_secret_in_the_clear_is_open(group: str | None) -> None:
    trial, coins, key = begin()
    said = WatermarkSecret(secret=base64.b64encode(SECRET).decode(), group=group)
    trial.say(OWNER, said.statement(Subject("model", {TENSORS: seed("teacher")})))
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert broken(trial.judge(table, coins)) == ["COINS-01", "COINS-04"]


def test_a_finding_that_needed_no_secret_opens_none() -> None:
    """Anybody can state that it could not test: that ends no secret's use."""
    trial, coins, key = begin()
    trial.say(MAKER, trial.find(measure(teach(key), think("base"), trial), coins, MAKER, outcome="unable"))
    trial.state_model()
    table = measure(teach(key, "other"), think("base"), trial)
    trial.log_finding(table, coins)
    assert trial.judge(table, coins).grade == "evidence"


def test_a_table_that_was_changed_after_it_was_logged_is_refused() -> None:
    trial, coins, key = begin()
    trial.state_model()
    trial.log_finding(measure(teach(None), think("base"), trial), coins)
    judged = trial.judge(measure(teach(key), think("base"), trial), coins)
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-01"])


def test_a_suspect_that_nobody_logged_cannot_be_tested_with_an_open_secret() -> None:
    trial, coins, key = begin()
    table = measure(teach(key), think("base"), trial)
    assert broken(trial.judge(table, coins, since="2027-02-01")) == ["COINS-04"]


# --- whose word it rests on ---------------------------------------------------------------------------


def test_without_a_copy_of_the_log_it_is_a_lead() -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins, counting=False)
    assert (judged.outcome, judged.grade) == ("linked", "lead")
    assert [name for name, state in states(judged).items() if state == "unknown"] == ["COINS-04", "COINS-08"]


@pytest.mark.parametrize("author", [OWNER, "lab-1b.example"])
def test_what_the_owner_measured_itself_is_a_lead(author: str) -> None:
    trial, coins, key = begin()
    trial.introduce(OWNER, "Lab One")
    trial.introduce("lab-1b.example", "Lab One")
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins, author)
    judged = trial.judge(table, coins)
    assert (judged.grade, broken(judged)) == ("lead", ["COINS-05"])


def test_without_an_institute_two_to_the_fortieth_keys_are_allowed_for() -> None:
    trial, coins, key = begin(institute=None)
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert judged.grade == "evidence"
    assert count_tries(judged.tries) == SUSPECTS * KEYS
    assert "no randomness beacon value, so the p-value bound allows for a search over 2^40 keys." in judged.says


def test_bytes_of_the_owners_own_institute_make_no_key() -> None:
    trial, coins, key = begin()
    trial.introduce(INSTITUTE, "Lab One")
    trial.introduce(OWNER, "Lab One")
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert broken(trial.judge(table, coins)) == ["COINS-07"]


def test_every_look_at_a_suspect_counts() -> None:
    """Those with this secret or plan, whoever looked; what was measured for another secret is no try of this one."""
    trial, coins, key = begin()
    trial.state_model()
    first, second, third = (measure(teach(key, name), think("base"), trial) for name in range(3))
    for table in (first, first, second):
        trial.log_finding(table, coins)
    trial.log_finding(third, seed("another secret"))
    judged = trial.judge(second, coins)
    assert [one.count for one in judged.tries] == ["1", "2", str(SUSPECTS)]


def test_a_sealed_look_counts_with_all_that_its_author_sealed_since() -> None:
    """Who seals what it measured could seal many, and open the one that came out best."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    _, opening, index = trial.seal_statement(trial.find(table, coins), EXAMINER)
    for number in range(4):
        trial.seal_statement(trial.find(table, seed(number)), EXAMINER)
    claims = trial.hear()
    pending = open_bundle(make_dated_bundle(trial.world.reader(), index), opening)
    case = add_entry(pending, trial.world.policy, trial.open(coins))
    counted = count_attempts(claims, case, read_digests(table, "suspect"), {})
    judged = evaluate(WatermarkInputs(table, sha256(table.encode()).digest()), case, counted)
    assert (judged.grade, broken(judged)) == ("evidence", [])
    assert judged.tries[1].count == str(1 + 4)


def test_random_bytes_after_a_second_successor_are_not_the_first() -> None:
    """An institute that gives one statement two successors lets the owner choose. Only a copy of the log shows it."""
    trial, coins, _ = begin()
    del trial.beacons[1]
    trial.draw()
    case = trial.make_case(coins)
    places = [at for at, leaf in enumerate(trial.world.leaves) if b"predicate:beacon" in leaf]
    before, first, second = (make_dated_bundle(trial.world.reader(), at) for at in places)
    assert case.drawn == (first, before)
    opened = open_case(replace(case, drawn=(second, before)), trial.world.policy)
    assert opened.rules[1].state == "held"
    trial.state_model()
    table = tilt(trial, opened.key or b"", 20.0)
    trial.log_finding(table, coins)
    given = WatermarkInputs(table, sha256(table.encode()).digest())
    assert evaluate(given, opened, None).grade != "evidence"
    assert "COINS-07" in broken(
        evaluate(given, opened, count_attempts(trial.hear(), opened, read_digests(table, "suspect"), {}))
    )


def test_a_secret_that_was_announced_under_seal_makes_no_case() -> None:
    """Of such announcements an owner could have any number, and open the one that suits it."""
    trial, coins, _ = begin()
    case = trial.make_case(coins)
    said = next(one for one in trial.hear().every(WatermarkCommitment)).predicate
    statement = said.statement(Subject("secret", dict(said.secret.digest)))
    _, opening, index = trial.seal_statement(statement, OWNER)
    trial.draw()
    trial.world.publish()
    announced = open_bundle(make_dated_bundle(trial.world.reader(), index), opening)
    with pytest.raises(ProofError, match="COINS-14"):
        open_case(replace(case, announcement=announced), trial.world.policy)


def test_between_once_in_a_thousand_and_in_a_million_it_is_a_lead() -> None:
    trial = Trial(suspects=1)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    trial.state_model()
    found = list[str]()
    for z in (3.6, 4.1, 5.1, 5.9):  # with every further table it takes more
        root = seed("suspect", z)
        trial.state_model(root)
        table = tilt(trial, key, z)
        table = replace(table, about={**table.about, "suspect": {TENSORS: root.hex()}})
        trial.log_finding(table, coins)
        found.append(trial.judge(table, coins, named=True).grade)
    assert found == ["nothing", "lead", "lead", "evidence"]


def test_too_small_a_table_is_inconclusive() -> None:
    """Forty pairs could not lean far enough if all coins fell for them."""
    trial, coins, _ = begin()
    trial.state_model()
    table = make_table(describe(trial), LAYERS, [(0, word, 1.0) for word in range(5)])
    trial.log_finding(table, coins)
    assert max_z_score(table) < required_z_score(-3.0, SUSPECTS)
    assert trial.judge(table, coins).outcome == "inconclusive"


def test_labels_are_tested_with_one_coin_an_input() -> None:
    trial, coins, key = begin(use="labels", suspects=2)
    trial.state_model()
    chance = random.Random(7)
    odds = [(at, 0, chance.gauss(0, 1) + (2 * (derive_g_values(key, at, 1)[0] & 1) - 1)) for at in range(400)]
    table = make_table(describe(trial), 1, odds)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins, named=True)
    assert judged.grade == "evidence"
    assert judged.says.startswith(f"The model correlates with the watermark in {OWNER}'s labels")


# --- the statement ------------------------------------------------------------------------------------


def test_the_finding_bears_its_own_grade() -> None:
    """Whoever reads the statement alone works out the same grade from its numbers."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    judged, case = trial.judge(table, coins), trial.open(coins)
    given = WatermarkInputs(table, seed("digest"))
    said = GradedFinding.read(make_finding(given, case, judged, Organisation(name="An Institute")))
    borne = recompute_grade(said)
    assert (said.grade, borne.grade, borne.faults) == ("evidence", "evidence", ())
    assert said.reference.digest == {STATEMENT: coins}
    assert said.measurement == Commitment(digest={"sha256": seed("digest")})
    assert said.statistic is not None
    assert said.log10_bound is not None
    assert judged.lean is not None
    assert float(said.statistic) <= judged.lean.z
    assert float(said.log10_bound) >= log10_p_bound(judged.lean.z, count_tries(judged.tries))


def test_bound_and_what_it_takes_are_inverse() -> None:
    """The table of the page: how far evidence has to lean for N tries."""
    taken = [format_required_z_score(-6.0, tries) for tries in (1, 10, 100, 1 << 21, 100 << 21, 1 << 61)]
    assert taken == ["5.3", "5.7", "6.1", "7.6", "8.2", "10.6"]
    assert log10_p_bound(required_z_score(-6.0, 100), 100) == pytest.approx(-6.0)
    assert (log10_p_bound(-9.0, 1), log10_p_bound(0.0, 1), Correlation(0, 0).z) == (0.0, 0.0, 0.0)

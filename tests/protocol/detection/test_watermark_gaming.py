"""What who accuses could choose once the key is known, and what others could spoil (B14 to B18)."""

from __future__ import annotations

import base64
import math
from dataclasses import replace
from hashlib import sha256
from typing import Any

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.claims.disputes.watermark_test_inputs import count_attempts
from glasslog.detection.finding_text import describe_grade
from glasslog.detection.grading import recompute_grade
from glasslog.detection.p_value_bound import required_z_score
from glasslog.detection.watermark.finding import make_finding
from glasslog.detection.watermark.g_value_scoring import Correlation, derive_key
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, evaluate, read_digests
from glasslog.detection.watermark.key_commitment_proof import open_case
from glasslog.detection.watermark.multiple_testing import SUSPECTS
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.encoding.statement import Statement
from glasslog.errors import MissingError
from glasslog.ledger.entry import SealedEntry, encode_leaf
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.watermark import Beacon, WatermarkSecret
from support.audit_ledger import seed
from support.watermark_ledger import (
    EXAMINER,
    INSTITUTE,
    MAKER,
    OWNER,
    SECRET,
    Trial,
    begin,
    broken,
    fix,
    measure,
    states,
    teach,
    think,
)

pytestmark = pytest.mark.main

# --- what who knows the key could choose --------------------------------------------------------------


@pytest.mark.parametrize("how", ["for another secret", "among several", "about something else"])
def test_a_table_that_was_fixed_where_it_counts_as_no_look_is_not_fixed(how: str) -> None:
    """Who fixes many tables so, and picks the best once the key is known, would have all the others uncounted."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    digest = sha256(table.encode()).digest()
    if how == "for another secret":
        trial.log_finding(table, seed("another secret"))
    elif how == "among several":
        trial.log_finding(table, coins, measurement=Commitment(digest={"sha256": seed("other"), "blake3": digest}))
    else:
        said = GradedFinding.read(trial.find(table, coins))
        trial.say(EXAMINER, said.statement(Subject("something", {TENSORS: seed("something")})))
    judged = trial.judge(table, coins)
    assert states(judged)["COINS-01"] != "held"
    assert judged.grade != "evidence"


def test_a_measurement_that_the_owners_side_repeats_stays_the_examiners() -> None:
    trial, coins, key = begin()
    trial.introduce(OWNER, "Lab One")
    trial.introduce("lab-1b.example", "Lab One")
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    for author in ("lab-1b.example", EXAMINER):
        trial.log_finding(table, coins, author)
    assert trial.judge(table, coins).grade == "evidence"


def test_a_suspect_that_was_measured_before_the_key_is_older_than_it() -> None:
    """Whatever the log says of it later: it was there."""
    trial = Trial()
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    table = measure(teach(None), think("base"), trial)
    trial.log_finding(table, coins)
    trial.draw()
    trial.state_model()
    assert broken(trial.judge(table, coins)) == ["COINS-03"]


@pytest.mark.parametrize("author", [OWNER, EXAMINER])
def test_who_accuses_an_old_model_does_not_make_it_young_by_stating_it(author: str) -> None:
    trial, coins, key = begin()
    trial.state_model(author=author)
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert states(trial.judge(table, coins))["COINS-03"] == "unknown"
    assert trial.judge(table, coins, since="2027-02-01").grade == "evidence"


def test_a_suspect_is_dated_by_its_maker_though_the_owner_spoke_of_it_first() -> None:
    trial, coins, key = begin()
    trial.state_model(author=OWNER)
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert trial.judge(table, coins).grade == "evidence"


def test_what_came_into_the_log_after_the_case_was_made_is_not_tested() -> None:
    """Whoever has the case has the key, though no test of it is in the log."""
    trial, coins, key = begin()
    case = trial.open(coins)
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    counted = count_attempts(trial.hear(), case, read_digests(table, "suspect"), read_digests(table, "reference"))
    judged = evaluate(WatermarkInputs(table, sha256(table.encode()).digest()), case, counted)
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-01", "COINS-04"])


# --- what others could spoil --------------------------------------------------------------------------


@pytest.mark.parametrize("is_sealed_too", [False, True])
def test_who_repeats_an_announcement_takes_no_case_away(*, is_sealed_too: bool) -> None:
    """What a block says is known before its height ends, so a copy may come first."""
    trial = Trial()
    trial.draw()
    commitment = trial.seal(SECRET)
    if is_sealed_too:
        number = trial.world.state.tip(MAKER, trial.world.membership.genesis_hash).next_entry
        trial.world.add_height(
            [trial.world.make_block([encode_leaf(SealedEntry(MAKER, number, commitment))], author=MAKER)],
            time=trial.world.state.time + 1_000,
        )
    trial.announce(commitment, MAKER)
    coins = trial.announce(commitment)
    drawn = trial.draw()
    opened = trial.open(coins)
    assert (opened.owner, opened.key) == (OWNER, derive_key(SECRET, trial.roots[coins], drawn))


def test_who_repeats_an_institutes_bytes_does_not_choose_the_next() -> None:
    """Else an owner who dislikes its key would enter a copy in the same height, and have another."""
    trial = Trial()
    trial.draw()
    first = trial.beacons[0][0]
    coins = trial.announce(trial.seal(SECRET))
    drawn = seed("copied")
    said = Beacon(
        random=base64.b64encode(drawn).decode(),
        after=len(trial.world.leaves),
        previous=Commitment(digest={STATEMENT: first}),
    ).statement(Subject("random bytes", {"sha256": sha256(drawn).digest()}))
    for author in (MAKER, INSTITUTE):
        trial.say(author, said)
    trial.beacons.append((statement_id(said), drawn))
    trial.draw()
    opened = trial.open(coins)
    assert opened.key == derive_key(SECRET, trial.roots[coins], drawn)


def test_random_bytes_that_were_held_back_do_not_count() -> None:
    """Else an owner that leads the height of its secret could read them first, and search for a root that suits."""
    trial = Trial()
    trial.draw()
    size = len(trial.world.leaves)
    coins = trial.announce(trial.seal(SECRET))
    trial.draw(after=size)
    drawn = trial.draw()
    case, policy = trial.make_case(coins), trial.world.policy
    assert open_case(case, policy).key == derive_key(SECRET, trial.roots[coins], drawn)
    places = [at for at, leaf in enumerate(trial.world.leaves) if b"predicate:beacon" in leaf]
    before, held_back, _ = (make_dated_bundle(trial.world.reader(), at) for at in places)
    opened = open_case(replace(case, drawn=(held_back, before)), policy)
    assert (opened.rules[1].rule, opened.rules[1].state, opened.key) == ("COINS-07", "broken", None)


def test_nobody_has_seen_more_of_the_log_than_there_was() -> None:
    """Bytes that are older than the secret stay so, whatever size their statement names."""
    trial = Trial()
    trial.draw()
    trial.draw(after=1 << 40)
    coins = trial.announce(trial.seal(SECRET))
    drawn = trial.draw()
    assert trial.open(coins).key == derive_key(SECRET, trial.roots[coins], drawn)


def test_random_bytes_that_follow_none_make_no_case() -> None:
    trial = Trial()
    coins = trial.announce(trial.seal(SECRET))
    trial.draw()
    with pytest.raises(MissingError, match="COINS-15"):
        trial.open(coins)


def test_who_does_not_know_the_key_cannot_declare_the_secret_open() -> None:
    """One invented test would else protect every later model from it."""
    trial, coins, key = begin()
    invented = measure(teach(None), think("base"), trial, suspect={TENSORS: seed("nothing").hex()})
    trial.log_finding(invented, coins, MAKER, outcome="linked", statistic="9.1")
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert trial.judge(table, coins).grade == "evidence"


def test_every_reference_of_the_plan_could_have_been_tried() -> None:
    """The owner knows the key, and could tell an examiner which of them suits it."""
    trial = Trial()
    trial.plan = replace(
        trial.plan,
        references=(
            *trial.plan.references,
            *[Resource(digest={TENSORS: seed("reference", number)}) for number in range(4)],
        ),
    )
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert [one.count for one in trial.judge(table, coins).tries] == ["1", "5", str(SUSPECTS)]


def test_with_a_list_of_suspects_every_table_counts_whatever_it_calls_its_suspect() -> None:
    """One model has as many digests as there are files of its answers."""
    trial, coins, key = begin(suspects=1)
    tables = list[Table]()
    for number in range(3):
        suspect = {"sha256": seed("answers", number).hex()}
        tables.append(measure(teach(key, number), think("base"), trial, suspect=suspect))
        trial.log_finding(tables[-1], coins)
    for named, looks in ((True, "3"), (False, "1")):
        judged = trial.judge(tables[0], coins, since="2027-02-01", named=named)
        assert judged.tries[1].count == looks
        assert judged.does_not_show.endswith("come from the suspect is self-reported by the examiner.")
        assert f"for {OWNER} and all authors that claim to belong to its organisation" in (judged.tries[0].note or "")


def test_a_table_without_its_reference_is_no_evidence() -> None:
    """It could be one that the owner prepared."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial, reference=None)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert (judged.grade, broken(judged)) == ("lead", ["COINS-05"])


# --- what is said -------------------------------------------------------------------------------------


def test_a_bound_that_a_broken_rule_takes_away_is_not_said_to_hold() -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins, OWNER)
    judged = trial.judge(table, coins)
    assert judged.grade == "lead"
    assert "The probability of this by chance is at most" not in judged.says
    said = GradedFinding.read(
        make_finding(WatermarkInputs(table, b"\1" * 32), trial.open(coins), judged, Organisation(name="A"))
    )
    assert "The probability of such a result by chance is at most 1 in 1,000 million." not in [
        *describe_grade(said, recompute_grade(said))
    ]


def test_evidence_names_whose_measurement_it_rests_on() -> None:
    trial, coins, key = begin(institute=None)
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    says = trial.judge(table, coins).says
    assert f"{EXAMINER} logged the measurement table" in says
    assert "factor of 2,305,843,009,213 million" in says


@pytest.mark.parametrize("access", ["weights", "logits", "text"])
def test_answers_that_are_filed_under_a_content_root_are_still_the_examiners_word(access: str) -> None:
    """B18: `--of` names any model for any file of answers, and the log then knows the suspect by its weights."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial, access=access)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins)
    assert judged.grade == "evidence"
    assert ("the suspect is self-reported by the examiner" in judged.does_not_show) is (access != "weights")


@pytest.mark.parametrize(("log10_bound", "worth"), [(-6.0, "evidence"), (-3.0, "lead")])
def test_a_finding_at_the_edge_bears_its_grade(log10_bound: float, worth: Any) -> None:
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    lean = Correlation(math.ceil(required_z_score(log10_bound, SUSPECTS) * 10**12) + 10, 10**24)
    judged = replace(trial.judge(table, coins), lean=lean, grade=worth)
    said = GradedFinding.read(
        make_finding(WatermarkInputs(table, seed("digest")), trial.open(coins), judged, Organisation(name="A"))
    )
    borne = recompute_grade(said)
    assert (borne.grade, borne.faults) == (worth, ())


def _enter_at_once(trial: Trial, *said: tuple[str, Statement]) -> None:
    blocks = [trial.world.say(author, statement) for author, statement in sorted(said, key=lambda one: one[0])]
    trial.world.add_height(blocks, time=trial.world.state.time + 3_600_000)


def test_what_is_in_one_height_with_the_opening_is_not_before_it() -> None:
    """Blocks are read before their height ends, and stand in it by their authors' names."""
    trial, coins, key = begin()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    opened = WatermarkSecret(secret=base64.b64encode(SECRET).decode()).statement(
        Subject("model", {TENSORS: seed("teacher")})
    )
    _enter_at_once(trial, (EXAMINER, trial.find(table, coins)), (OWNER, opened))
    assert broken(trial.judge(table, coins)) == ["COINS-01"]


def test_a_reference_in_one_height_with_the_institutes_bytes_is_not_older_than_the_key() -> None:
    trial, other = Trial(), seed("another base")
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    drawn = seed("drawn at once")
    beacon = Beacon(
        random=base64.b64encode(drawn).decode(),
        after=len(trial.world.leaves),
        previous=Commitment(digest={STATEMENT: trial.beacons[-1][0]}),
    )
    model = Model(name="base", format="safetensors", content_root=Commitment(digest={TENSORS: other}))
    _enter_at_once(
        trial,
        (INSTITUTE, beacon.statement(Subject("random bytes", {"sha256": sha256(drawn).digest()}))),
        (MAKER, model.statement(Subject("base", {TENSORS: other}))),
    )
    key = derive_key(SECRET, trial.roots[coins], drawn)
    trial.state_model()
    table = measure(teach(key), think("base"), trial, reference={TENSORS: other.hex()})
    trial.log_finding(table, coins)
    assert (trial.judge(table, coins).grade, trial.open(coins).key) == ("lead", key)


def test_a_list_of_suspects_is_as_long_as_its_lines() -> None:
    """Else an owner could list all the world's models, and state one."""
    trial, coins, key = begin(suspects=2)
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    assert [trial.judge(table, coins, named=lines).tries[2].count for lines in (1, 900)] == ["2", "900"]


# --- plans with the owner's probabilities (B23) -------------------------------------------------------

PREPARED = {"weighting": "owner-v2", "probabilities": fix(b"probabilities"), "temperature": "0.7"}
EARLIER = {"weighting": "reference-v1", "probabilities": None}


def judge_by_other_plan(logged: dict[str, Any], handed: dict[str, Any]):
    """Test a table that correlates with the key, and was measured by the logged plan with the ``handed`` changes."""
    trial = Trial()
    trial.plan = replace(trial.plan, **logged)
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    trial.state_model()
    trial.plan = replace(trial.plan, **handed)
    table = Table.decode(measure(teach(key), think("base"), trial).encode())
    trial.log_finding(table, coins)
    return trial.judge(table, coins)


def test_a_table_by_the_logged_probabilities_is_evidence() -> None:
    assert judge_by_other_plan(PREPARED, {}).grade == "evidence"


@pytest.mark.parametrize(
    ("logged", "handed"),
    [
        (PREPARED, {"probabilities": fix(b"forged")}),
        (PREPARED, {"probabilities": None}),
        (PREPARED, {"weighting": "reference-v1"}),
        (PREPARED, EARLIER),
        (PREPARED, {"texts": fix(b"other texts")}),
        (PREPARED, {"prompts": fix(b"other prompts")}),
        (PREPARED, {"tokenizer": fix(b"another tokenizer")}),
        (PREPARED, {"places": 1234}),
        (PREPARED, {"temperature": "0.700001"}),  # each temperature gives other outputs, and so another try
        (PREPARED, {"temperature": "1", "probabilities": fix(b"forged")}),
        (EARLIER, PREPARED),
        (PREPARED | {"probabilities": None}, PREPARED),
    ],
)
def test_no_other_plan_gives_a_lead_if_either_has_probabilities(logged, handed) -> None:
    judged = judge_by_other_plan(logged, handed)
    assert (judged.outcome, judged.grade, judged.lean) == ("unable", "nothing", None)
    assert "COINS-06" in broken(judged)


@pytest.mark.parametrize(("logged", "handed"), [(PREPARED, {"temperature": "1"}), (EARLIER, {"texts": fix(b"other")})])
def test_an_apis_own_temperature_and_an_earlier_plan_still_give_a_lead(logged, handed) -> None:
    assert judge_by_other_plan(logged, handed).grade == "lead"


# --- the suspect's tokenizer and configuration (B24) ---------------------------------------------------

PUBLISHER = f"acme@{MAKER}"
OWN_FILES = {"config.json": b"two layers", "tokenizer.json": b"its own", "tokenizer_config.json": b"plain"}
RENUMBERED = OWN_FILES | {"tokenizer.json": b"renumbered with the key"}


@pytest.mark.parametrize(
    ("attested", "state"),
    [
        pytest.param([(MAKER, OWN_FILES | {"README.md": b"card", "tokenizer.model": b"spare"})], "held", id="same"),
        pytest.param([(MAKER, RENUMBERED)], "broken", id="other-tokenizer"),
        pytest.param([(MAKER, OWN_FILES | {"added_tokens.json": b"more"})], "broken", id="file-removed"),
        pytest.param(
            [(MAKER, {"config.json": b"two layers", "tokenizer.json": b"its own"})], "broken", id="file-added"
        ),
        pytest.param([(MAKER, {})], "unknown", id="only-weights"),
        pytest.param([], "unknown", id="dated-by-the-examiner"),
        pytest.param([(PUBLISHER, RENUMBERED)], "broken", id="publisher"),
        pytest.param([(MAKER, RENUMBERED), (MAKER, OWN_FILES)], "held", id="decoy-first"),
        pytest.param([(OWNER, OWN_FILES), (MAKER, RENUMBERED), (INSTITUTE, OWN_FILES)], "broken", id="by-others"),
    ],
)
def test_evidence_needs_the_tokenizer_and_configuration_of_whoever_dates_the_suspect(
    attested: list[tuple[str, dict[str, bytes]]], state: str
) -> None:
    trial, coins, key = begin()
    trial.admit(PUBLISHER)
    for author, files in attested:
        trial.state_model(author=author, files=files)
    digests = {name: sha256(data).hexdigest() for name, data in OWN_FILES.items()}
    table = measure(teach(key), think("base"), trial, suspect_files=digests)
    trial.log_finding(table, coins)
    judged = trial.judge(table, coins, since="2099-01-01")
    assert {rule: found for rule, found in states(judged).items() if found != "held"} == (
        {} if state == "held" else {"B24": state}
    )
    assert (states(judged)["B24"], judged.grade) == (state, "evidence" if state == "held" else "lead")
    given = WatermarkInputs(table, sha256(table.encode()).digest())
    logged = GradedFinding.read(make_finding(given, trial.open(coins), judged, Organisation(name=EXAMINER)))
    assert recompute_grade(replace(logged, grade="evidence")).grade == judged.grade

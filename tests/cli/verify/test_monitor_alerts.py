"""What `glasslog monitor` reports about names, weights and dependencies, and what it does not (MN4 to MN8)."""

from dataclasses import fields, replace

import pytest

from glasslog.ledger.entry import SealedEntry, encode_leaf
from glasslog.predicates.base import read_subjects
from glasslog.predicates.examiner_results import WEIGHT_WATERMARK_TEST, MarkedCopy, WeightWatermarkFinding
from glasslog.predicates.field_types import RECORDS, TENSORS, Commitment, Resource
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.training import ModelRole
from glasslog.text.sentences import say as say_sentence
from glasslog_api.monitor.watchlist import fold_name
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from glasslog_lab.detection.fingerprint.watched_fingerprint import WatchedFingerprint
from support import claims_ledger
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, names, root
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.hostile_attestations import SPOILERS, STRANGER, make_unspoilt
from support.monitored_log import THIRD_LAB, MonitoredLog, cite, dataset, model, withdraw, withdraw_records
from support.publishers import FakePublisher

ME = ("--me", LAB, "--ignore", "own-entry")
USES_TUNED = ("--depends-on", root("tuned").hex())


@pytest.fixture
def log(tmp_path):
    return MonitoredLog(tmp_path)


def say(step):
    predicate, subject = step(None)
    return predicate.statement(subject)


def test_entries_under_my_name_are_reported_once_even_if_sealed(log):
    (first,) = log.add(LAB, model("translator"))
    log.add(OTHER_LAB, model("unrelated"))
    sealed = len(log.world.leaves)
    log.world.add_height([log.world.make_block([encode_leaf(SealedEntry(LAB, 1, bytes(32)))])])
    run = log.monitor("--me", LAB)
    assert (run.status, run.found) == (5, [("own-entry", first), ("own-entry", sealed)])
    assert "model “translator”" in run.alerts[0]["text"]
    assert "1 entry that is sealed" in run.alerts[1]["text"]
    assert log.monitor("--me", LAB) == (0, [], "")


def test_squatter_is_reported_before_and_after_my_own_entry(log):
    (early,) = log.add(OTHER_LAB, model("stolen", "translator"))
    assert log.monitor(*ME).found == []
    log.add(LAB, model("translator"))
    named, spaced, _ = log.add(
        THIRD_LAB, model("TRANSL\u0410T0R", "junk"), model(f"{LAB}/chat"), model("translator-large")
    )
    run = log.monitor(*ME)
    assert run.found == [("weights", early), ("name", named), ("name", spaced)]
    assert [alert["author"] for alert in run.alerts] == [OTHER_LAB, THIRD_LAB, THIRD_LAB]


@pytest.mark.parametrize(
    "other", ["Llama_3", "LLAMA 3", "1lama-3", "lIarna3", "ll\u0430m\u00e1\u200b-3", "\uff4clama-3"]
)
def test_look_alikes_fold_to_one_name(other):
    assert fold_name(other) == fold_name("llama-3") != fold_name("llama-2")


@pytest.mark.parametrize("name", ["translator", "translator@1", "acme/translator@1", "@acme/translator"])
def test_own_name_is_watched_without_its_version(log, name):
    (at,) = log.add(OTHER_LAB, model("Translator"))
    assert log.monitor("--own", f"name:{name}").found == [("name", at)]


def test_watch_that_is_added_later_finds_earlier_entries_and_repeats_nothing(log):
    (squatted,) = log.add(OTHER_LAB, model("copy", "mine"))
    _, withdrawn = log.add(OTHER_LAB, tuned := model("tuned"), withdraw(tuned))
    first = log.monitor(*USES_TUNED)
    assert first.found == [("withdrawal", withdrawn)]
    both = (*USES_TUNED, "--own", root("mine").hex())
    assert log.monitor(*both).found == [("weights", squatted), ("unmatched", None)]
    log.state = log.state.with_name("another")
    assert first.alerts[0]["id"] in {alert["id"] for alert in log.monitor(*both).alerts}
    log.state = log.state.with_name("third")
    assert log.monitor(*both, "--since", withdrawn, "--ignore", "unmatched").found == [("withdrawal", withdrawn)]


def test_only_the_followed_author_can_withdraw(log):
    log.add(LAB, tuned := model("tuned"))
    log.add(OTHER_LAB, withdraw(tuned), copy := model("copy", "tuned"), withdraw(copy))
    log.relay(log.admit("stranger"), copy, withdraw(copy), withdraw(tuned))
    assert log.monitor(*USES_TUNED) == (0, [], "")
    (at,) = log.add(LAB, withdraw(tuned, description="Leaks $(passwords)."))
    (alert,) = log.monitor(*USES_TUNED).alerts
    assert (alert["index"], alert["details"]["reason"]) == (at, "safety")
    assert "Leaks $(passwords)." in alert["text"]
    chosen = log.monitor("--depends-on", f"{OTHER_LAB}={root('tuned').hex()}")
    assert [alert["author"] for alert in chosen.alerts] == [OTHER_LAB]


@pytest.mark.extended
def test_strangers_hostile_attestations_withdraw_nothing(log):
    story = make_unspoilt()
    for spoil in SPOILERS.values():
        story = spoil(story)
    log.world = story.grow()
    log.policy.write_bytes(log.world.policy.format())
    run = log.monitor(*ME, *USES_TUNED)
    assert run.status == 5, run.errors
    assert {"weights"} <= {alert["kind"] for alert in run.alerts if alert["author"] == STRANGER}
    assert [alert for alert in run.alerts if (alert["kind"], alert["author"]) == ("withdrawal", STRANGER)] == []


@pytest.mark.parametrize("reason", ["safety", "error"])
def test_ancestors_and_datasets_count_also_if_they_are_declared_later(log, reason):
    log.add(THIRD_LAB, origin := model("origin"), dataset("corpus"), withdraw_records("corpus"))
    log.add(OTHER_LAB, base := model("base"))
    log.add(LAB, model("tuned", base_model=(cite("base", base),)))
    assert log.monitor(*USES_TUNED).found == []
    log.add(OTHER_LAB, model("base", base_model=(cite("origin", origin),)))
    assert log.monitor(*USES_TUNED).found == []
    (at,) = log.add(THIRD_LAB, withdraw(origin, reason))
    run = log.monitor(*USES_TUNED)
    assert run.found == [("withdrawal", at)]
    assert run.alerts[0]["text"].endswith("depends on this model.")
    ended = claims_ledger.segment("last", "run", 1, (1, 2), "run", "base", closed="finished")
    log.add(OTHER_LAB, say(claims_ledger.run("run", "noise")), say(ended))
    (alert,) = log.monitor(*USES_TUNED).alerts
    assert "withdrew its dataset “corpus”" in alert["text"]
    assert alert["text"].endswith("only the digest is the same.")


def train(name, **inputs):
    """A model, and the run with these inputs that produced it."""
    run = claims_ledger.run(f"{name}-run", "noise", **{"datasets": (), **inputs})
    end = claims_ledger.segment(f"{name}-end", f"{name}-run", 1, (1, 2), f"{name}-run", name, closed="finished")
    return say(run), say(end), model(name)


def test_teachers_generators_and_cited_datasets_are_dependencies_but_evaluators_are_not(log):
    teacher, judge, generator, corpus = model("teacher"), model("judge"), model("generator"), dataset("corpus")
    log.add(OTHER_LAB, teacher, judge, generator, corpus)
    outputs = say(claims_ledger.dataset("outputs", generated_by=(cite("generator", generator),)))
    others = add_role(cite("teacher", teacher), ModelRole.TEACHER), add_role(cite("judge", judge), ModelRole.EVALUATOR)
    datasets = cite("corpus", corpus, RECORDS), cite("outputs", outputs, RECORDS)
    log.add(LAB, outputs, *train("tuned", other_models=others, datasets=datasets))
    log.add(OTHER_LAB, withdraw(judge))
    assert log.monitor(*USES_TUNED).found == []
    for source in (teacher, generator, corpus):
        (at,) = log.add(OTHER_LAB, withdraw(source))
        (alert,) = log.monitor(*USES_TUNED).alerts
        assert (alert["index"], alert["details"]["objection"]["code"]) == (at, "source-withdrawn")


def test_my_own_models_inputs_are_dependencies(log):
    log.add(OTHER_LAB, base := model("base"))
    log.add(LAB, model("tuned", base_model=(names(TENSORS, "base"),)))
    assert log.monitor(*ME).found == []
    (at,) = log.add(OTHER_LAB, withdraw(base))
    assert log.monitor(*ME).found == [("withdrawal", at)]


def test_dependency_by_name_waits_for_its_author(log):
    watch = ("--depends-on", f"{LAB}=name:tuned@2", "--me", "nobody.example")
    log.add(OTHER_LAB, fake := model("tuned", "fake", version="2"), withdraw(fake))
    assert log.monitor(*watch).found == [("unmatched", None)] * 2
    old, new = model("tuned", "one", version="1"), model("tuned", "two", version="2")
    *_, at = log.add(LAB, old, new, withdraw(old), withdraw(new))
    assert log.monitor(*watch).found == [("withdrawal", at)]


def test_finding_has_the_recomputed_grade_and_its_withdrawal_follows(log):
    log.add(LAB, model("tuned"), dataset("holdout"))
    strong, subject = claims_ledger.evidence("tuned", "secret")(None)
    weak = replace(strong, statistic="6.5", rules=()).statement(subject)
    ungraded, _ = claims_ledger.finding(None)
    negative = replace(strong, outcome="not-linked", grade="nothing").statement(subject)
    log.add(OTHER_LAB, strong.statement(subject), weak, ungraded.statement(subject), negative)
    held, overstated, other = log.monitor(*USES_TUNED).alerts
    assert held["details"]["finding"]["grade"] == "evidence"
    assert overstated["details"]["finding"]["stated_grade"] == "evidence" != overstated["details"]["finding"]["grade"]
    assert all(part in held["text"] for part in (held["details"]["finding"]["sentence"], "By whom."))
    assert "which has no grade" in other["text"]
    log.add(OTHER_LAB, withdraw(weak, "error"))
    (retracted,) = log.monitor(*USES_TUNED).alerts
    assert (retracted["index"], retracted["details"]["withdrawn"]) == (overstated["index"], True)
    log.relay(examiner := log.admit("examiner"), strong.statement(subject))
    (alert,) = log.monitor(*USES_TUNED).alerts
    assert alert["publisher"] == examiner.id.hex()
    assert "may not be an independent party" in alert["text"]


def test_weight_watermark_finding_has_its_caveats_in_json_and_in_text(log):
    log.add(LAB, model("tuned"))
    graded, subject = claims_ledger.evidence("tuned", "master")(None)
    values = {field.name: getattr(graded, field.name) for field in fields(graded)} | {"test": WEIGHT_WATERMARK_TEST}
    finding = WeightWatermarkFinding(**values, copy=MarkedCopy(owner=THIRD_LAB, number=2, announced=9))
    (at,) = log.add(OTHER_LAB, finding.statement(subject))
    run, caveats = log.monitor(*USES_TUNED), say_sentence("finding.weights.caveats")
    assert run.found == [("finding", at)]
    assert caveats in run.alerts[0]["text"]
    assert caveats in run.alerts[0]["details"]["finding"]["sentence"]
    log.state = log.state.with_name("as text")
    assert caveats in run_cli(*log.arguments(), "--once", *USES_TUNED).stdout


def test_diverged_replay_of_a_dependencys_run_is_a_finding(log):
    ended = claims_ledger.segment("last", "tune-run", 1, (1, 2), "tune-run", "tuned", closed="finished")
    run = claims_ledger.run("tune-run", "noise", datasets=(Resource(digest={RECORDS: root("corpus")}),))
    log.add(LAB, say(run), say(ended), model("tuned"))
    assert log.monitor(*USES_TUNED).found == []
    exact, subject = claims_ledger.replay(Story())
    _, at = log.add(OTHER_LAB, exact.statement(subject), replace(exact, outcome="diverged").statement(subject))
    assert log.monitor(*USES_TUNED).found == [("finding", at)]


def test_publisher_sees_its_entries_keys_and_impostors(log):
    me = log.admit("acme")
    (own,) = log.relay(me, model("translator"))
    assert [kind for kind, _ in log.monitor("--me", me.id.hex()).found] == ["keys", "keys", "own-entry"]
    twin = log.admit("acrne", OTHER_LAB)
    admitted = len(log.world.leaves) - 3
    (copied,) = log.relay(twin, model("copy", "translator"))
    forger = FakePublisher(me.name, log.genesis_hash, seed="forger")
    (forged,) = log.relay(forger, model("malware"))
    (rotated,) = log.add(LAB, me.key_set((1,)))
    expected = [("weights", copied), ("name", admitted), ("name", forged), ("keys", rotated)]
    assert log.monitor("--me", me.id.hex()).found == expected
    log.state = log.state.with_name("by name")
    assert {("own-entry", own), *expected} <= {*log.monitor("--me", me.name).found}


def test_disowned_dependency_is_reported_and_a_disowned_withdrawal_is_not(log):
    owner = log.admit("acme")
    log.add(LAB, owner.key_set((0, 1)))
    (attested,) = log.relay(owner, tuned := model("tuned"))
    (stolen,) = log.relay(owner, withdraw(tuned), key=1)
    log.add(LAB, owner.key_set((0,), disowned=[(1, stolen)]))
    assert {kind for kind, _ in log.monitor(*USES_TUNED).found} == {"keys"}
    (at,) = log.add(LAB, owner.key_set((2,), disowned=[(0, attested)]))
    assert log.monitor(*USES_TUNED).found == [("withdrawal", at), ("keys", at)]


def test_compromise_notice_is_reported_to_everybody(log):
    (at,) = log.add(OTHER_LAB, say(claims_ledger.notice))
    assert log.monitor().found == [("keys", at)]


@pytest.mark.extended
def test_fingerprints_are_compared_with_the_watched_ones_only(log, tmp_path, monkeypatch):
    weights = {"mine": (mine := make_model(1)), "tuned": make_model(2, first=mine), "late": make_model(3, first=mine)}
    weights |= {f"other-{seed}": make_model(seed) for seed in range(4, 8)}
    files = {name: save(tmp_path / f"{name}.safetensors", each) for name, each in weights.items()}
    said = {name: make_fingerprint_attestation(compute_fingerprint(path), name) for name, path in files.items()}
    compared, compare = [], WatchedFingerprint.compare
    monkeypatch.setattr(WatchedFingerprint, "compare", lambda *pair: compared.append(1) or compare(*pair))
    early, *_ = log.add(OTHER_LAB, said["tuned"], *(said[f"other-{seed}"] for seed in range(4, 8)))
    log.add(LAB, said["mine"])
    (alert,) = log.monitor(*ME).alerts
    assert (alert["kind"], alert["index"], alert["details"]["verified"]) == ("fingerprint", early, False)
    assert "unverified claim" in alert["text"]
    assert len(compared) == 5
    (late,) = log.relay(log.admit("stranger", OTHER_LAB), said["late"])
    assert (log.monitor(*ME).found, len(compared)) == ([("fingerprint", late)], 6)
    log.state = tmp_path / "from the file"
    assert log.monitor("--own", f"{LAB}={files['mine']}").found == [("fingerprint", early), ("fingerprint", late)]


@pytest.mark.extended
def test_my_declared_base_is_no_look_alike_and_a_declared_fine_tune_is_called_one(log, tmp_path):
    weights = {"base": (base := make_model(1)), "mine": make_model(2, first=base), "child": make_model(3, first=base)}
    parents = ()
    for name, author in (("base", OTHER_LAB), ("mine", LAB), ("child", THIRD_LAB)):
        taken = make_fingerprint_attestation(compute_fingerprint(save(tmp_path / name, weights[name])), name)
        [subject] = read_subjects(taken)
        predicate, _ = claims_ledger.model(name, base_model=parents)(None)
        predicate = replace(predicate, content_root=Commitment(digest=subject.digest))
        _, at = log.add(author, predicate.statement(subject), taken)
        parents = (Resource(digest=subject.digest),)
    (alert,) = log.monitor(*ME).alerts
    assert (alert["kind"], alert["index"], alert["details"]["declared"]) == ("fingerprint", at, True)


def test_a_distributors_proof_beside_my_weights_does_not_hide_its_claim(log, tmp_path):
    (tmp_path / "mine").mkdir()
    weights = save(tmp_path / "mine" / "model.safetensors", make_model(1))
    [subject] = read_subjects(make_fingerprint_attestation(compute_fingerprint(weights), "copy"))
    predicate, _ = claims_ledger.model("copy")(None)
    predicate = replace(predicate, content_root=Commitment(digest=subject.digest))
    (at,) = log.add(OTHER_LAB, predicate.statement(subject))
    log.publish()
    assert run_cli("log", "prove", at, "--log", log.site, "-o", tmp_path / "mine" / "glasslog.proof").returncode == 0
    assert log.check(*ME, "--own", tmp_path / "mine").found == [("weights", at)]


@pytest.mark.parametrize("is_publisher", [False, True])
def test_watchlist_file_takes_proofs_beside_it(log, tmp_path, is_publisher):
    log.add(OTHER_LAB, model("earlier", "tuned"))
    said = (tuned := model("tuned"), withdraw(tuned))
    at, withdrawn = log.relay(log.admit("acme"), *said) if is_publisher else log.add(LAB, *said)
    log.publish()
    assert run_cli("log", "prove", at, "--log", log.site, "-o", tmp_path / "tuned.bundle").returncode == 0
    (tmp_path / "watch.toml").write_text('depends_on = ["tuned.bundle"]')
    assert log.check("--watchlist", tmp_path / "watch.toml").found == [("withdrawal", withdrawn)]
    (tmp_path / "watch.toml").write_text('depend_on = ["tuned.bundle"]')
    assert "MONITOR-04" in log.check("--watchlist", tmp_path / "watch.toml").errors


@pytest.mark.parametrize(
    "options",
    [("--own", "no/such/file"), ("--own", ""), ("--depends-on", "name:x"), ("--me", "a b"), ("--ignore", "fork")],
)
def test_watch_that_is_not_understood_is_refused(log, options):
    run = log.monitor(*options)
    assert run.status == 2
    assert "MONITOR-04" in run.errors or "is not one of" in run.errors
    assert not log.state.exists()


def test_text_output_escapes_the_logs_text(log):
    log.add(LAB, model("a\u202e\u009b2Jb"))
    log.publish()
    status, output, _ = run_cli(*log.arguments(), "--once", "--me", LAB)
    assert (status, output.count("\n")) == (5, 1)
    assert output.startswith(f"OWN-ENTRY: Logged as {LAB}: model “a\\u202e\\x9b2Jb”. [log index ")

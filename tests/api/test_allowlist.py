"""What an allowlist allows, by the command and in Python (specs/reference/allowlist.md)."""

import shutil
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.model_proof import ModelProof, merge_bundles
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Commitment, Resource
from glasslog.predicates.model import CardClaims, Model, RecordedState, add_cards, pin_base
from glasslog.predicates.pin import Pin, refer_to_source
from glasslog.predicates.release import Release
from glasslog_api.verify.rules import checkpoint_age
from glasslog_api.verify.search.hub_cache import has_model
from support import claims_ledger
from support.approved_models import (
    COMMIT,
    FOURTH_LAB,
    THIRD_LAB,
    ApprovedModels,
    cite,
    codes,
    make_pin,
    to_toml,
    weights,
)
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import COMMAND, run_cli, run_process
from support.monitored_log import withdraw
from support.published_models import make_tensors, write_files
from support.weights_files import make_safetensors

PERMISSIVE = ["Apache-2.0", "MIT"]
# "From these three publishers, permissive licences throughout, nothing withdrawn, checked within a day."
THE_RULE = {"publishers": [LAB, OTHER_LAB, THIRD_LAB], "licenses": PERMISSIVE}
PINNED = {"pinned_by": [LAB]}
DAY = 86_400


def set_clock(monkeypatch, seconds):
    monkeypatch.setattr(checkpoint_age, "time", SimpleNamespace(time=lambda: seconds))


@pytest.fixture
def log(tmp_path, monkeypatch, real_age_limits):
    monkeypatch.chdir(tmp_path)
    log = ApprovedModels()
    set_clock(monkeypatch, log.signed_at + 60)
    return log


@pytest.fixture
def _process_clock(log, monkeypatch):
    log.set_process_clock(monkeypatch)


def on_hub(pin, repository, card=None):
    return pin_base(repository, COMMIT, list_subjects(pin)[0].digest[TENSORS], card)


def fill(log):
    """Log the models that the rule above has to tell apart."""
    restricted, _ = log.release(LAB, "restricted", licence="CC-BY-NC-4.0")
    log.release(OTHER_LAB, "relabelled", cite(restricted), licence="Apache-2.0")
    unsafe, unsafe_release = log.release(LAB, "unsafe")
    child, _ = log.release(OTHER_LAB, "child", cite(unsafe))
    log.release(THIRD_LAB, "grandchild", cite(child))
    log.add(LAB, withdraw(unsafe_release))
    log.release(OTHER_LAB, "obscure", Resource(digest={TENSORS: bytes(32)}))
    log.release(FOURTH_LAB, "foreign")
    log.release(OTHER_LAB, "tuned", on_hub(log.pin(LAB, "base", licence="Apache-2.0"), "org/base"))
    log.pin(OTHER_LAB, "base", licence="Apache-2.0")
    log.pin(LAB, "unlicensed", licence=None)


def test_one_file_refuses_each_model_for_its_own_reason_and_allows_a_fine_tune_of_a_pinned_base(log, monkeypatch):
    fill(log)
    expected = {
        "relabelled": ("ancestor-license", "CC-BY-NC-4.0"),
        "grandchild": ("source-withdrawn", "unsafe@1"),
        "obscure": ("unknown-license", "0000000000"),
        "foreign": ("wrong-publisher", FOURTH_LAB),
    }
    for model, (code, words) in expected.items():
        verdict = log.judge(model, THE_RULE, max_age="24h")
        assert (verdict["status"], codes(verdict), verdict["allowlist"]["rule"]) == (1, [code], 1), model
        assert words in verdict["reasons"][0]["fact"]

    allowed = log.judge("tuned", THE_RULE, max_age="24h")
    assert (allowed["status"], allowed["allowlist"]["rule"]) == (0, 1)
    assert [pin["pinner"] for pin in allowed["release"]["pinned_bases"][0]["pins"]] == [LAB, OTHER_LAB]

    set_clock(monkeypatch, log.signed_at + DAY + 60)
    for limit in ({"max_age": "24h"}, {}):
        stale = log.judge("tuned", THE_RULE, **limit)
        assert (stale["verified"], codes(stale)) == (False, ["stale-checkpoint"])
    assert log.judge("tuned", THE_RULE, max_age="2d")["verified"]


def test_the_advice_for_an_ancestor_works_as_written(log):
    fill(log)
    log.pin(LAB, "derived", bases=["org/absent"])
    for model, rule in (("relabelled", THE_RULE), ("obscure", THE_RULE), ("derived", PINNED | {"licenses": "MIT"})):
        name = log.judge(model, rule)["next"].split('"')[1]
        assert log.judge(model, rule | {"accept_ancestors": name})["verified"], name
    assert log.judge("relabelled", THE_RULE | {"accept_ancestors": f"{LAB}/restricted"})["verified"]
    assert not log.judge("relabelled", THE_RULE | {"accept_ancestors": f"{OTHER_LAB}/*"})["verified"]
    assert not log.judge("grandchild", THE_RULE | {"accept_ancestors": "*"})["verified"], "it is still withdrawn"
    assert log.judge("grandchild", THE_RULE | {"accept_warnings": "source-withdrawn"})["warnings"]


def test_licences_and_withdrawals_are_followed_through_model_cards(log):
    top = log.pin(LAB, "top", licence="CC-BY-NC-4.0", commit="a" * 40)
    middle = log.pin(LAB, "middle", bases=["Org/Top", "org/middle"])
    log.release(OTHER_LAB, "tuned", on_hub(middle, "org/middle"))
    for model, rule in (("tuned", THE_RULE), ("middle", PINNED | {"licenses": PERMISSIVE})):
        assert codes(log.judge(model, rule)) == ["ancestor-license"]
    log.add(LAB, withdraw(top))
    for model, rule in (("tuned", {"publishers": [LAB, OTHER_LAB]}), ("middle", PINNED)):
        assert codes(log.judge(model, rule)) == ["source-withdrawn"]
    assert log.judge("tuned", {"publishers": OTHER_LAB})["verified"], "this rule does not rely on the pinner"


def test_a_base_is_one_ancestor_under_the_cards_name_and_its_present_name(log):
    base = log.pin(LAB, "base")
    renamed = refer_to_source("hf://moved/elsewhere", "https://huggingface.co/Org/Base/")  # as release 0.4.0 logged it
    log.release(OTHER_LAB, "quoting", pin_base("org/x", "e" * 40, bytes(32), CardClaims("MIT", [renamed])))
    log.add(LAB, replace(Pin.read(make_pin(weights("tuned"), "org/tuned")), card_base_models=(renamed,)).to_statement())
    rules = {"quoting": THE_RULE, "tuned": PINNED | {"licenses": PERMISSIVE}}
    assert [log.judge(model, rule)["verified"] for model, rule in rules.items()] == [True, True]
    log.add(LAB, withdraw(base))
    assert [codes(log.judge(model, rule)) for model, rule in rules.items()] == [["source-withdrawn"]] * 2


def pin_quoting(log, author, name, licence, **fields):
    """Pin a model whose base `org/base` has this licence, according to the base's card."""
    base = add_cards(refer_to_source("hf://org/base"), CardClaims(licence), {})
    pin = replace(Pin.read(make_pin(weights(name), f"org/{name}", **fields)), card_base_models=(base,))
    log.add(author, statement := pin.to_statement())
    return statement


def test_a_quoted_licence_counts_unless_a_pin_by_one_of_the_rules_authors_contradicts_it(log):
    pin_quoting(log, LAB, "tuned", "MIT")
    log.pin(OTHER_LAB, "base", licence="CC-BY-NC-4.0")
    rule = PINNED | {"licenses": PERMISSIVE}
    assert log.judge("tuned", rule)["verified"]
    assert codes(log.judge("tuned", rule | {"ancestors_pinned_by": OTHER_LAB})) == ["ancestor-license"]


def test_only_a_current_pin_in_the_lineage_can_quote_a_licence(log):
    log.pin(LAB, "model", bases=["org/middle", "org/base"])
    log.pin(LAB, "middle")
    pin_quoting(log, LAB, "unrelated", "MIT")
    pin_quoting(log, OTHER_LAB, "middle", "MIT")
    rule = PINNED | {"licenses": PERMISSIVE}
    assert codes(log.judge("model", rule)) == ["unknown-license"]
    earlier = pin_quoting(log, LAB, "middle", "CC-BY-NC-4.0", commit="a" * 40)
    pin_quoting(log, LAB, "middle", "MIT", commit="b" * 40)
    assert codes(log.judge("model", rule)) == ["ancestor-license"]
    log.add(LAB, withdraw(earlier, reason="superseded"))
    assert log.judge("model", rule)["verified"]


def test_only_an_author_that_the_rule_names_can_make_a_licence_known_or_speak_against_it(log):
    base = log.pin(FOURTH_LAB, "base")
    log.release(OTHER_LAB, "tuned", on_hub(base, "org/base"))
    assert codes(log.judge("tuned", THE_RULE)) == ["unknown-license"]
    assert log.judge("tuned", THE_RULE | {"ancestors_pinned_by": FOURTH_LAB})["verified"]

    other = log.pin(FOURTH_LAB, "other", licence="CC-BY-NC-4.0", commit="d" * 40)
    root = list_subjects(other)[0].digest[TENSORS]
    log.release(OTHER_LAB, "quoting", pin_base("org/other", "d" * 40, root, CardClaims("MIT")))
    assert log.judge("quoting", THE_RULE)["verified"]
    assert codes(log.judge("quoting", THE_RULE | {"ancestors_pinned_by": FOURTH_LAB})) == ["ancestor-license"]

    log.release(
        OTHER_LAB, "deeper", pin_base("org/x", "e" * 40, bytes(32), CardClaims("MIT", [refer_to_source("hf://a/b")]))
    )
    assert codes(log.judge("deeper", THE_RULE)) == ["unknown-license"]


def test_an_ancestor_that_is_only_named_or_only_matched_is_not_passed_over(log):
    log.release(LAB, "named", Resource(name="llama"))
    assert codes(log.judge("named", THE_RULE)) == ["unknown-license"]

    foreign, _ = log.release(FOURTH_LAB, "foreign")
    log.release(LAB, "matched", cite(foreign, by_id=False))
    log.release(LAB, "cited", cite(foreign))
    assert (codes(log.judge("matched", THE_RULE)), codes(log.judge("cited", THE_RULE))) == (["unknown-license"], [])

    # A Hub reference does not lead into the lineage of an attestation of the same weights, so that cannot vouch.
    restricted, _ = log.release(LAB, "restricted", licence="CC-BY-NC-4.0")
    relabelled, _ = log.release(OTHER_LAB, "relabelled", cite(restricted))
    log.release(THIRD_LAB, "bypassing", on_hub(relabelled, "org/relabelled"))
    assert codes(log.judge("bypassing", THE_RULE)) == ["unknown-license"]


def test_a_cited_run_that_is_missing_hides_no_ancestor(log):
    state = RecordedState(
        run=Commitment(digest={HEAD: bytes(32)}), step=5, params_root=Commitment(digest={TENSORS: bytes(32)})
    )
    model, _ = log.release(FOURTH_LAB, "base")
    log.add(OTHER_LAB, base := replace(Model.read(model), recorded=(state,)).statement(*list_subjects(model)))
    log.release(LAB, "tuned", cite(base))
    assert codes(log.judge("tuned", THE_RULE)) == ["unknown-license"]


def test_an_accepted_publishers_withdrawal_of_an_uncited_base_refuses(log):
    publisher = log.admit("partner")
    base, release = log.release(publisher, "base")
    log.release(OTHER_LAB, "tuned", on_hub(base, "org/base"))
    log.relay(publisher, withdraw(release))
    assert log.judge("tuned", {"publishers": OTHER_LAB})["verified"]
    assert codes(log.judge("tuned", {"publishers": [OTHER_LAB, publisher.id.hex()]})) == ["source-withdrawn"]


def test_weights_withdrawn_as_a_pin_are_refused_as_a_release_and_the_reverse_reaches_a_pinned_child(log):
    log.add(LAB, withdraw(log.pin(LAB, "model")))
    log.release(OTHER_LAB, "model")
    assert codes(log.judge("model", THE_RULE)) == ["other-publisher-withdrew"]
    assert log.judge("model", {"publishers": OTHER_LAB})["verified"]

    log.pin(LAB, "base", commit="a" * 40)
    log.release(OTHER_LAB, "tuned", on_hub(log.pin(LAB, "child", bases=["org/base"], commit="b" * 40), "org/child"))
    log.add(LAB, withdraw(log.release(LAB, "base")[1]))
    assert codes(log.judge("child", PINNED)) == ["source-withdrawn"]
    assert codes(log.judge("tuned", {"publishers": [OTHER_LAB, LAB]})) == ["source-withdrawn"]


@pytest.mark.parametrize("withdrawn", ["both", "second"])
def test_a_withdrawal_reaches_a_variant_that_another_pin_lists(log, withdrawn):
    variants = {"model.safetensors": "first", "model.fp16.safetensors": "second"}
    write_files(Path("both"), {name: make_safetensors(make_tensors(seed)) for name, seed in variants.items()})
    write_files(Path("second"), {"model.safetensors": Path("both/model.fp16.safetensors").read_bytes()})
    pins = {"both": log.pin(LAB, "both", main="model.safetensors"), "second": log.pin(LAB, "second", commit="a" * 40)}
    log.add(LAB, withdraw(pins[withdrawn]))
    for model in ("both", "second", "both/model.fp16.safetensors"):
        assert codes(log.judge(model, PINNED)) in (["withdrawn"], ["other-publisher-withdrew"]), model
    assert log.judge("both/model.safetensors", PINNED)["verified"] == (withdrawn == "second")


@pytest.mark.parametrize(
    ("licence", "expected"), [("CC0-1.0", []), ("CC-BY-NC-4.0", ["dataset-license"]), (None, ["unknown-license"])]
)
def test_datasets_have_their_own_licences(log, licence, expected):
    model, _ = log.release(LAB, "model")
    rule = THE_RULE | {"dataset_licenses": ["CC0-1.0"]}
    assert codes(log.judge("model", rule)) == ["unknown-license"], "it declares no data"

    dataset, subject = claims_ledger.dataset("corpus", license=licence)(None)
    datasets = (Resource(digest={RECORDS: subject.digest[RECORDS]}),)
    run, run_subject = claims_ledger.run("run", "start", datasets=datasets, parent=None)(None)
    log.add(LAB, dataset.statement(subject), run.statement(run_subject))
    _, release = log.release(LAB, "model")
    runs = (Resource(digest={HEAD: run_subject.digest[HEAD]}),)
    from_run = replace(Release.read(release), runs=runs).statement(*list_subjects(model))
    log.add(LAB, from_run)
    assert codes(log.judge("model", rule)) == expected
    assert log.judge("model", THE_RULE)["verified"]


def test_several_pinners_count_once_each(log):
    publisher = log.admit("partner")
    rule = {"pinned_by": [LAB, publisher.name, publisher.id.hex()], "min_pins": 2, "source": "hf://ORG/*"}
    log.pin(publisher, "model")
    assert codes(log.judge("model", rule)) == ["too-few-pins"]
    pin = log.pin(LAB, "model")
    assert log.judge("model", rule)["verified"]
    assert log.ask("model", allowlist="allowlist.toml", pinned_by=publisher.name)["verified"]
    log.add(LAB, withdraw(pin, "superseded"))
    assert not log.judge("model", rule)["verified"]


def test_a_refusal_names_the_nearest_rule_and_all_that_failed(log):
    fill(log)
    rules = [
        PINNED,
        {"publishers": OTHER_LAB, "name": "other"},
        THE_RULE | {"require": "evaluation", "description": "Ours"},
    ]
    verdict = log.judge("relabelled", *rules)
    assert (verdict["allowlist"]["rule"], codes(verdict)) == (3, ["ancestor-license", "no-evaluation"])
    assert "rule 3 ('Ours')" in run_cli("verify", "relabelled", "--allowlist", "allowlist.toml").stderr
    assert codes(log.judge("foreign", *rules)) == ["wrong-publisher"]
    assert codes(log.judge("tuned")) == ["no-rule"]


def test_a_withdrawal_is_nearer_than_another_rules_pin_of_other_files(log):
    _, release = log.release(LAB, "toy")
    log.log(LAB, withdraw(release, "superseded"))
    Path("toy/notes.md").write_text("Only the pin has this file.")
    log.pin(LAB, "toy")
    Path("toy/notes.md").unlink()
    assert codes(log.judge("toy", {"pinned_by": LAB}, {"publishers": LAB})) == ["withdrawn"]


@pytest.mark.parametrize(
    "option",
    [
        {"offline": True},
        {"partial": True},
        {"weights_only": True},
        {"allow_missing": "*"},
        {"follow_links": True},
        {"allow_self_reported": True},
        {"log": "earlier"},
        {"policy": "other-policy"},
    ],
    ids=lambda option: next(iter(option)),
)
def test_an_option_cannot_loosen_the_allowlist(log, option):
    log.release(LAB, "model")
    assert codes(log.ask("model", allowlist=log.save(THE_RULE), **option)) == ["ALLOWLIST-02"]


def test_options_and_variables_only_tighten_it(log, monkeypatch):
    fill(log)
    _, own = log.release(LAB, "shared")
    log.release(OTHER_LAB, "shared")
    log.publish()
    shutil.copytree("site", "earlier")
    log.add(LAB, withdraw(own))
    monkeypatch.setenv("GLASSLOG_ALLOWLIST", log.save(THE_RULE | {"accept_warnings": "source-withdrawn"}))
    monkeypatch.setenv("GLASSLOG_LOG", "earlier")

    assert codes(log.ask("shared", publisher=OTHER_LAB)) in (["other-publisher-withdrew"], ["withdrawn"])
    assert codes(log.ask("foreign", publisher=FOURTH_LAB)) == ["wrong-publisher"]
    assert log.ask("tuned", publisher=OTHER_LAB, log="site", policy="policy")["verified"]
    assert codes(log.ask("tuned", publisher=LAB)) == ["wrong-publisher"]
    assert codes(log.ask("tuned", name="other", license="Apache-2.0")) == ["wrong-name", "wrong-license"]
    assert codes(log.ask("tuned", max_age=1)) == ["stale-checkpoint"]
    assert (log.ask("grandchild")["verified"], log.ask("grandchild", strict=True)["verified"]) == (True, False)
    assert codes(log.ask("tuned", allowlist="")) == ["VERIFY-06"]
    assert run_cli("verify", "tuned", "--publisher", OTHER_LAB, env={"GLASSLOG_ALLOWLIST": ""}).returncode == 2
    set_clock(monkeypatch, log.signed_at + 2 * DAY)
    assert codes(log.ask("tuned", max_age=9 * DAY)) == ["stale-checkpoint"]


def test_advice_names_the_rules_keys_instead_of_options(log):
    (weights("model") / "README.md").write_text("A card.")
    log.pin(LAB, "model")
    Path("model/README.md").unlink()
    assert log.judge("model", PINNED)["next"].endswith("set partial = true in the rule to accept this download")
    assert log.judge("model", PINNED | {"partial": True})["absent"] == ("README.md",)


def test_without_a_log_it_needs_offline(log):
    start = len(log.world.leaves)
    _, release = log.release(LAB, "model")
    log.publish()
    bundles = merge_bundles(make_dated_bundle(log.world.reader(), index) for index in (start, start + 1))
    Path("model/glasslog.proof").write_bytes(ModelProof(statement_id(release), bundles).encode())
    Path("rules.toml").write_text(to_toml([THE_RULE], policy="policy"))
    assert codes(log.ask("model", allowlist="rules.toml")) == ["ALLOWLIST-04"]
    Path("rules.toml").write_text(to_toml([PINNED, THE_RULE], policy="policy", offline=True))
    verdict = log.ask("model", allowlist="rules.toml")
    assert (verdict["verified"], verdict["withdrawals_checked"]) == (True, False)
    assert codes(log.ask("model", allowlist=log.save(THE_RULE, offline=True), offline=True)) == ["ALLOWLIST-02"]


def test_neither_the_allowlist_nor_its_policy_may_come_with_the_model(log):
    log.pin(LAB, "model")
    log.save(PINNED | {"weights_only": True}, path="model/rules.toml", policy="../policy", log="../site")
    assert codes(log.ask("model", allowlist="model/rules.toml")) == ["ALLOWLIST-03"]
    shutil.move("model/rules.toml", "rules.toml")
    shutil.copy("policy", "model/policy")
    assert codes(log.judge("model", PINNED | {"weights_only": True}, policy="model/policy")) == ["ALLOWLIST-03"]
    Path("beside.safetensors").write_bytes(b"")
    assert codes(log.judge("beside.safetensors", PINNED)) == ["ALLOWLIST-03"]


def test_a_valid_proof_in_a_models_place_does_not_pass(log):
    log.save(PINNED)
    shutil.copy("site/checkpoint", weights("model") / "model.gguf")
    words = ("verify", "model/model.gguf", "--policy", "policy")
    assert run_cli(*words).returncode == 0, "it is a valid checkpoint"
    assert run_cli(*words, env={"GLASSLOG_ALLOWLIST": "allowlist.toml"}).returncode != 0


# --- removing a rule, or adding a condition, never allows more ---

MODELS = ["relabelled", "child", "grandchild", "obscure", "foreign", "tuned", "base", "unlicensed", "restricted"]
AUTHORS = st.lists(st.sampled_from([LAB, OTHER_LAB, THIRD_LAB, FOURTH_LAB]), min_size=1, unique=True)
LICENCES = st.lists(st.sampled_from([*PERMISSIVE, "CC-BY-NC-4.0"]), min_size=1, unique=True)
PERMISSIONS = {
    "accept_warnings": st.just(["source-withdrawn"]),
    "accept_ancestors": st.sampled_from(["*", "hf://org/*", f"{LAB}/*"]),
    "ancestors_pinned_by": AUTHORS,
    "partial": st.booleans(),
}
CONDITIONS = {
    "publishers": {
        "name": st.sampled_from(["*", "*child", "tuned@1", "re*@2"]),
        "licenses": LICENCES,
        "dataset_licenses": LICENCES,
        "require": st.sampled_from(["run", "evaluation"]),
    },
    "pinned_by": {
        "source": st.sampled_from(["hf://org/*", "hf://org/base@ccccccc", "hf://other/*"]),
        "licenses": LICENCES,
    },
}


@st.composite
def rules_with_a_stricter_one(draw):
    kind = draw(st.sampled_from(sorted(CONDITIONS)))
    rule = draw(st.fixed_dictionaries({kind: AUTHORS}, optional=PERMISSIONS))
    conditions = draw(st.fixed_dictionaries({}, optional=CONDITIONS[kind]))
    if kind == "pinned_by":
        conditions["min_pins"] = draw(st.integers(1, len(rule[kind])))
    kept = {key: value for key, value in conditions.items() if draw(st.booleans())}
    return rule | kept, rule | conditions


@pytest.fixture
def filled(log):
    fill(log)
    return log


@pytest.mark.extended
@settings(max_examples=40, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(pairs=st.lists(rules_with_a_stricter_one(), min_size=1, max_size=3), data=st.data())
def test_removing_a_rule_or_adding_a_condition_never_allows_more(filled, pairs, data):
    def list_allowed(rules, models):
        path = filled.save(*rules)
        verdicts = {model: filled.ask(model, allowlist=path) for model in models}
        assert {verdict["status"] for verdict in verdicts.values()} <= {0, 1}
        return [model for model, verdict in verdicts.items() if verdict["verified"]]

    tightened = [data.draw(st.sampled_from(pair)) for pair in pairs if data.draw(st.integers(0, 3))]
    allowed = list_allowed(tightened, MODELS)
    assert list_allowed([loose for loose, _ in pairs], allowed) == allowed


# --- the command line ---

SHOW = [sys.executable, "-c", "import sys; print(*sys.argv[1:]); sys.exit(7)"]


def run_with(log, model, *words):
    return run_process("verify", model, "--allowlist", log.save(PINNED, max_age=10**9), *words, cwd=Path.cwd())


@pytest.mark.usefixtures("_process_clock")
def test_the_command_runs_only_after_success_with_the_verified_path_and_no_shell(log):
    log.pin(LAB, "model")
    done = run_with(log, "model", "--", *SHOW, "--model={}", "$HOME;x", "--json")
    assert (done.returncode, done.stdout.split()) == (7, [f"--model={Path.cwd() / 'model'}", "$HOME;x", "--json"])
    assert done.stderr.startswith("VERIFIED")

    refused = run_with(log, weights("other"), "--", *SHOW, "{}")
    assert (refused.returncode, refused.stdout) == (1, "")
    tolerated = run_with(log, "other", "--warn-only", "--", *SHOW, "{}")
    assert (tolerated.returncode, tolerated.stderr.splitlines()[1]) == (7, "REFUSED: other")


@pytest.mark.usefixtures("_process_clock")
def test_the_command_replaces_the_process_and_inherits_no_ignored_signal(log):
    log.pin(LAB, "model")
    script = 'echo $$; kill -PIPE $$; echo survived "$0"'
    words = [
        *COMMAND,
        "verify",
        "model",
        "--allowlist",
        log.save(PINNED, max_age=10**9),
        "--",
        "sh",
        "-c",
        script,
        "{}",
    ]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert process.stdout.read().split() == [str(process.pid)]
    assert process.returncode == -signal.SIGPIPE


def test_only_words_after_the_separator_are_a_command(log):
    log.pin(LAB, "model")
    Path("second").write_text("#!/bin/sh\ntouch ran\n")
    Path("second").chmod(0o755)
    path = log.save(PINNED)
    for words in (["./second"], ["./second", "--", "true"], ["--", "no-such-program"], ["--"]):
        assert run_cli("verify", "model", "--allowlist", path, *words).returncode == 2
    assert not Path("ran").exists()


def test_warn_only_reports_the_true_verdict_and_exits_with_0(log):
    outcome = run_cli("verify", weights("model"), "--allowlist", log.save(PINNED), "--warn-only", "--json")
    assert (outcome.returncode, outcome.json["verified"], outcome.json["status"]) == (0, False, 1)


def test_every_model_in_the_hub_cache_gets_a_verdict(log):
    def cache(repository, name):
        return shutil.copytree(weights(name), Path("hub", f"models--org--{repository}", "snapshots", COMMIT))

    def run(*words):
        return run_cli("verify", "--hub-cache", "--allowlist", log.save(PINNED), *words, env={"HF_HUB_CACHE": "hub"})

    assert run().returncode == 2, "there is no cache"
    log.pin(LAB, "model")
    cache("model", "model")
    (tokenizer := Path("hub/models--org--tokenizer/snapshots", COMMIT)).mkdir(parents=True)
    (tokenizer / "tokenizer.json").write_text("{}")
    assert (run().returncode, run("--json").json["without_weights"]) == (0, [f"hf://org/tokenizer@{COMMIT}"])

    for name in ("word2vec.model", "vectors.txt", "model.json", "run.ipynb"):
        (tokenizer / name).write_text("{}")
        assert has_model(tokenizer), name
        (tokenizer / name).unlink()

    (tokenizer / "tokenization.py").write_text("")
    cache("other", "other")
    assert [each["status"] for each in run("--json").json["models"]] == [0, 1, 1]
    assert (run().returncode, run("--warn-only").returncode, run("model").returncode) == (1, 0, 2)
    assert "1 verified, 2 refused" in run().stdout

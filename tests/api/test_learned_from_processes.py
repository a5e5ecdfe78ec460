"""Two labs follow specs/guides/labs/declare-what-a-model-learned-from.md on a running network, and make mistakes."""

import json
import shutil
from array import array
from pathlib import Path
from random import Random

import pytest

from glasslog.predicates.field_types import STATEMENT
from glasslog_lab.recorder import Memory, Recorder
from support.command_line import run_cli
from support.published_models import LAB, OTHER, count_entries, node_of, save_model
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle
from support.weights_files import Given, make_safetensors

POLICY = """
kind = "policy"
assigner = { name = "Owner" }
permissions = [{ action = "evaluate" }]
prohibitions = [{ action = "distil" }]
"""
AGREEMENT = f"""
kind = "agreement"
assigner = {{ name = "Owner" }}
assignee = {{ name = "{LAB}" }}
permissions = [{{ action = "distil" }}]
"""


class Labs:
    """`LAB` trains, `OTHER` owns the model `served`, and a validator is the third party."""

    def __init__(self, network, label):
        self.network, self.label = network, label
        self.user, self.owner = node_of(network), node_of(network, 1)
        self.third_party = network.validators[0].config_path
        self.log = network.labs[0].config.data

    def run(self, *words, status=0):
        done = run_cli(*words)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    def send(self, node, *words, status=0):
        done = self.run(*words, "--node", node, "--json", status=status)
        wait_until_idle(self.network)
        return done

    def title(self, folder):
        return f"{self.label}-{folder}@1"

    def describe(self, folder):
        return folder, "--name", self.title(folder), "--license", "MIT", "--no-fingerprint"

    def serve(self):
        """Release `served`, and return its model attestation and its release."""
        save_model(Path("served"), self.label)
        return self.send(self.owner, "publish", *self.describe("served"), "--no-run").json["attestations"]

    def state(self, node, about, terms):
        Path("terms.toml").write_text(terms)
        sent = self.send(node, "attest", "rights", "--about", about, "--facts", "terms.toml", "--wait")
        return sent.json["submissions"][0]["runs"][0]["index"]

    def write_data(self, name):
        Path(f"{name}.jsonl").write_text(json.dumps({"text": f"{self.label} {name}"}) + "\n")
        return "attest", "dataset", f"{name}.jsonl", "--source", "synthetic", "--license", "MIT", "--jobs", 1

    def attest_data(self, name, *words):
        self.send(self.user, *self.write_data(name), *words, "-o", f"{name}.json", "--wait")
        (root,) = json.loads(Path(f"{name}.json").read_text())["predicate"]["recordsRoot"]["digest"].values()
        return bytes.fromhex(root)

    def preview_data(self, *words, status=0):
        return self.run(*self.write_data("preview"), *words, "--log", self.log, "--json", status=status)

    def train(self, folder, weights=None, dataset=None):
        weights = array("f", weights or Random(f"{self.label} {folder}").choices(range(10**6), k=4))
        tensors = [Memory("w", "F32", (4,), weights)]
        with Recorder(f"{folder}.run", folder, dataset=dataset).begin(tensors) as recorder:
            weights[0] += 1
            recorder.step(tensors)
        Path(folder).mkdir()
        Path(folder, "model.safetensors").write_bytes(make_safetensors({"w": Given("F32", (4,), weights.tobytes())}))
        return weights

    def publish(self, folder, *words, status=0):
        return self.send(self.user, "publish", *self.describe(folder), "--run", f"{folder}.run", *words, status=status)

    def verify(self, folder, status=0):
        return self.run("verify", folder, "--publisher", LAB, "--log", self.log, "--strict", status=status).stderr

    def monitor(self, folder, status=0):
        words = "--state", "monitor", "--once", "--depends-on", folder, "--log", self.log
        return self.run("monitor", *words, status=status).stdout


@pytest.fixture
def labs(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("GLASSLOG_POLICY", str(shared_network.policy_path))
    return Labs(shared_network, test_label)


def list_other_models(published):
    (run,) = (each for each in published.json["attestations"] if each["kind"] == "run")
    return run["statement"]["predicate"]["otherModels"]


def list_generators(attested):
    return attested.json["statements"][0]["statement"]["predicate"]["generatedBy"]


def test_a_generators_terms_and_withdrawal_reach_a_model_that_was_trained_on_its_tokenized_outputs(labs):
    model, _ = labs.serve()
    terms = labs.state(labs.owner, model["log_index"], POLICY)
    labs.attest_data("outputs", "--generated-by", "served")
    student = labs.train("student", dataset=labs.attest_data("tokens", "--derived-from", "outputs.json"))

    before = count_entries(labs.network)
    refused = labs.publish("student", status=2).json
    assert (refused["code"], count_entries(labs.network)) == ("PUBLISH-04", before)
    assert "licence-forbids: distil of" in refused["fact"]
    assert f"see log index {terms}" in refused["next"]

    labs.state(labs.owner, model["log_index"], AGREEMENT)
    assert labs.publish("student").json["warnings"] == []
    labs.train("tuned", student)
    labs.publish("tuned", "--base", "student")
    labs.verify("tuned")
    labs.monitor("tuned")

    labs.send(labs.owner, "withdraw", labs.title("served"), "--reason", "safety", "--yes")
    for folder in ("student", "tuned"):
        assert f"source-withdrawn  {OTHER} withdrew" in labs.verify(folder, status=1)
    assert f"WITHDRAWAL: {OTHER} withdrew" in labs.monitor("tuned", status=5)


def test_a_third_partys_terms_and_withdrawal_of_the_same_weights_stop_nothing(labs):
    labs.serve()
    labs.send(labs.third_party, "attest", "model", "served", "--license", "MIT", "-o", "copy.json", "--wait")
    labs.state(labs.third_party, "copy.json", POLICY)
    withdrawal = "--target", "copy.json", "--reason", "safety", "--since", "2026-01-01", "--wait"
    labs.send(labs.third_party, "attest", "withdrawal", *withdrawal)
    labs.train("student", dataset=labs.attest_data("outputs", "--generated-by", "served"))
    labs.publish("student", "--teacher", "served")
    labs.verify("student")
    assessed = labs.run("model", "assess", "student", "--log", labs.log, "--verbose").stdout
    assert assessed.startswith("NOT FLAGGED: ")
    assert assessed.count("FLAGGED") == 1


def test_a_publishers_withdrawal_reaches_its_student_and_the_user_of_its_outputs(labs, tmp_path):
    acme = Machine.admitted(tmp_path / "acme", labs.network, labs.label)
    save_model(Path("served"), labs.label)
    acme.run("publish", *labs.describe("served"), "--no-run")
    wait_until_idle(labs.network)
    labs.train("student")
    labs.publish("student", "--teacher", "served")
    labs.train("user", dataset=labs.attest_data("outputs", "--generated-by", "served"))
    labs.publish("user")
    withdrawn = acme.run("withdraw", labs.title("served"), "--reason", "safety", "--yes", "--json").json
    assert [each["cites"] for each in withdrawn["dependents"]] == [True, True]
    wait_until_idle(labs.network)
    for folder in ("student", "user"):
        assert "source-withdrawn" in labs.verify(folder, status=1)


def test_terms_about_a_release_apply_to_its_model(labs):
    _, release = labs.serve()  # `publish` prints only this log index
    labs.state(labs.owner, release["log_index"], POLICY)
    labs.train("student")
    assert "licence-forbids" in labs.publish("student", "--teacher", "served", status=2).json["fact"]


def test_a_withdrawn_teacher_stops_the_run_with_a_step_that_its_lab_can_take(labs):
    labs.serve()
    index = labs.send(labs.owner, "withdraw", labs.title("served"), "--reason", "safety", "--yes").json["log_index"]
    labs.train("student")
    step = labs.publish("student", "--teacher", "served", status=2).json["next"]
    assert "train without" in step
    assert f"see log index {index}" in step


def test_another_attestation_in_place_of_a_model_is_refused(labs):
    model, release = labs.serve()
    dataset = labs.send(labs.user, *labs.write_data("data"), "-o", "data.json", "--wait").json["statements"][0]
    labs.train("student")

    def refuse(*words):
        return labs.publish("student", "--dry-run", *words, status=2).json

    for option in ("--teacher", "--base"):
        for word in (release["log_index"], release["id"]):
            assert f"give {model['log_index']}," in refuse(option, word)["next"]
    assert model["id"] in labs.preview_data("--generated-by", release["log_index"], status=2).stderr
    assert list_generators(labs.preview_data("--generated-by", model["id"]))[0]["digest"][STATEMENT] == model["id"]
    assert "of type dataset" in refuse("--teacher", dataset["id"])["fact"]
    assert "base_model" not in refuse("--teacher", "data.json")["fact"]


@pytest.mark.parametrize("form", ["bare", "{name}", "{name}@1", f"{OTHER}/{{name}}@1"])
def test_a_lab_is_told_that_a_name_or_bare_weights_do_not_cite_the_logged_model(labs, form):
    model, _ = labs.serve()
    shutil.copytree("served", "bare", ignore=shutil.ignore_patterns("glasslog.proof"))
    labs.train("student")
    word = form.format(name=f"{labs.label}-served")
    for done, option in (
        (labs.publish("student", "--dry-run", "--teacher", word), "--teacher"),
        (labs.preview_data("--generated-by", word), "--generated-by"),
    ):
        assert f"{OTHER} (log index {model['log_index']})" in done.stderr
        assert f"give that log index to {option}" in done.stderr
    assert "log index" not in labs.preview_data("--generated-by", f"{labs.label}-served@2").stderr


def test_a_generator_that_is_given_twice_is_cited_once(labs):
    labs.serve()
    assert len(list_generators(labs.preview_data("--generated-by", "served", "--generated-by", "./served/"))) == 1


def test_an_empty_reference_does_not_name_the_working_directory(labs):
    save_model(Path("private"), labs.label)
    for option in ("--generated-by", "--derived-from"):
        assert "a reference is empty" in labs.preview_data(option, "", status=2).stderr


def test_a_lab_is_told_that_a_data_file_does_not_cite_its_dataset(labs):
    labs.attest_data("raw")
    assert "links no lineage" in labs.preview_data("--derived-from", "raw.jsonl").stderr
    assert "links no lineage" not in labs.preview_data("--derived-from", "raw.json").stderr


def test_two_names_of_one_model_cannot_give_it_two_roles(labs):
    model, _ = labs.serve()
    labs.train("student")
    for other_name in ("./served/", model["log_index"]):
        refused = labs.publish("student", "--dry-run", "--teacher", "served", "--evaluator", other_name, status=2)
        assert "both as a teacher and as an evaluator" in refused.json["fact"]

    Path("glasslog.toml").write_text('[model]\nevaluator = "served"\n')  # an option overrides the file
    (cited,) = list_other_models(labs.publish("student", "--dry-run", "--teacher", model["log_index"]))
    assert cited["annotations"]["role"] == "teacher"


def test_a_teacher_that_is_cited_by_one_of_its_names_is_described_as_cited(labs):
    labs.serve()
    shutil.copytree("served", "bare", ignore=shutil.ignore_patterns("glasslog.proof"))
    labs.train("student")
    published = labs.publish("student", "--dry-run", "--teacher", "served", "--teacher", "bare")
    (cited,) = list_other_models(published)
    assert STATEMENT in cited["digest"]
    assert f"It is cited as attested by {OTHER}" in published.stderr

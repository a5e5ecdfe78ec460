"""Publishers publish and attest on a running network, and members build on their work (PB10)."""

import json
import re
import sys
from array import array
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest

import glasslog
from glasslog.predicates.field_types import STATEMENT
from glasslog_lab.client import Client
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.replay.segments import Replayed
from glasslog_reader.log_view import open_lookup
from support.published_models import LAB, node_of, save_model
from support.running_publishers import Machine
from support.shared_network import make_own_statement
from support.waiting import PATIENCE, wait_until
from support.weights_files import Given, make_safetensors

pytestmark = pytest.mark.fork_server

FINDING = """
access = "weights"
statistic = "9"
threshold = "5"
outcome = "linked"
examiner = "An institute"
limitations = "None."
method = { name = "a test" }
nullCalibration = { pairs = "100", described = "unrelated models", falsePositiveRate = "0.01" }
"""
RELEASE = ("attest", "release", "--purl", "pkg:generic/resold@1", "--placed", "2026-12-18", "--access", "weights")


class User(Machine):
    """A machine with a current context, whose commands wait until every node has what they logged."""

    def join(self, network, name, node):
        self.network, self.name, self.node = network, name, node
        return self

    def publish(self, model, *options, version=1, status=0):
        done = self.run(
            "publish",
            model,
            "--name",
            f"{Path(model).name}@{version}",
            "--license",
            "MIT",
            "--json",
            *options,
            status=status,
        )
        if status:
            return done.json
        logged = {each["kind"]: each for each in done.json["attestations"]}
        self._await(logged["release"]["log_index"] + 1)
        return SimpleNamespace(**logged, root=done.json["content_root"], json=done.json)

    def attest(self, *words):
        done = self.run(*words, "--node", self.node, "--wait", "--json")
        self._await(max(each["checkpoint"] for each in done.json["submissions"]))
        return done

    def _await(self, size):
        for log in (node_of(self.network), *self.network.relays):
            with open_lookup(log, None, at_least=size, wait=PATIENCE):
                pass


@pytest.fixture(scope="module")
def network(shared_network):
    return shared_network


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture(scope="module")
def publishers(network, tmp_path_factory):
    """Three publishers that only the tests of this file use."""
    url, sponsor = next(iter(network.relays.items()))
    return [
        User.admitted(tmp_path_factory.mktemp(label), network, label).join(network, f"{label}@{sponsor.name}", url)
        for label in ("api-first", "api-second", "api-third")
    ]


@pytest.fixture
def member(network, tmp_path):
    user = User(tmp_path / "home-member").join(network, LAB, node_of(network))
    user.run("context", "add", "lab", "--node", user.node, "--policy", network.policy_path)
    return user


def state(step, seed):
    return [Memory("w", "F32", (4,), array("f", [step, seed, 0, 0]))]


def save_state(name, step, seed):
    Path(name).mkdir()
    weights = Given("F32", (4,), array("f", [step, seed, 0, 0]).tobytes())
    Path(name, "model.safetensors").write_bytes(make_safetensors({"w": weights}))
    return name


def fine_tune(name, first, seed):
    """Record three steps from the weights of step `first`, save the result, and return the journal."""
    with Recorder(f"records-{name}", name, strict=True).begin(state(first, seed)) as recorder:
        for step in range(first + 1, first + 4):
            recorder.step(state(step, seed))
    save_state(name, first + 3, seed)
    return f"records-{name}/{name}.journal"


def replay_command(journal, first, seed, monkeypatch):
    def replay(start, end):
        return [Replayed(step, content_root(state(first + step, seed))) for step in range(start - 1, end + 1)]

    monkeypatch.setitem(sys.modules, "replaying", SimpleNamespace(replay=replay))
    return "replay", journal, "replaying:replay", "--beacon", "00" * 32


def envelope_of(network, attestation):
    with open_lookup(node_of(network), None) as lookup:
        return lookup.entry(attestation["log_index"]).envelope.hex()


@contextmanager
def under_load(network):
    """Let the member submit without a pause, and yield a function that waits until it has logged another batch."""
    stop, receipts = Event(), []

    def submit():
        with Client(node_of(network)) as client:
            while not stop.is_set():
                batch = [make_own_statement(f"load {len(receipts)} {number}") for number in range(50)]
                receipts.append(client.submit(batch, wait=True, as_is=True))

    def wait_for_batch():
        before = len(receipts)
        wait_until(lambda: len(receipts) > before or running.done())
        assert not running.done(), running.exception()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(submit)
        try:
            yield wait_for_batch
        finally:
            stop.set()
            running.result()


def test_two_commands_admit_a_publisher_under_load_and_every_reader_names_it(network, tmp_path):
    (url, sponsor), _ = network.relays.items()
    name, reader = f"acme@{sponsor.name}", Machine(tmp_path / "reader")
    trust = ("--log", url, "--policy", network.policy_path)
    with under_load(network) as wait_for_batch:
        wait_for_batch()
        acme = User.admitted(tmp_path / "acme", network, "acme").join(network, name, url)
        wait_for_batch()  # the admission did not have to wait for the load to end
        published = acme.publish(save_model(Path("acme-model"), "acme"))
        offline = reader.run("verify", "acme-model", "--publisher", name, "--offline", *trust[2:]).stdout
        online = reader.run("verify", "acme-model", "--publisher", name, *trust).stdout
        wait_for_batch()
    with open_lookup(url, network.policy_path) as lookup:
        assert len(lookup.trusted.epochs) == 1
    assert published.json["publisher"] == name
    assert all(name in text for text in (offline, online))
    assert name in reader.run("log", "search", published.root, *trust).stdout
    assert name in reader.run("model", "lineage", "acme-model", *trust).stdout
    assert name in reader.run("model", "assess", "acme-model", *trust).stdout
    asked = ("--policy-source", "a letter", "--question", "Whose model is it?")
    reader.run("log", "report", "--model", "acme-model", *trust, *asked, "-o", "report.html")
    report = re.sub("<[^>]*>", "", Path("report.html").read_text())
    assert f"NOT FLAGGED: acme-model@1 by {name}" in report
    assert f"{name}Weight fingerprint." in report


def test_reruns_log_nothing_and_versions_conflict_until_withdrawn(network, publishers, monkeypatch, test_label):
    lab, other, _ = publishers
    journal = fine_tune("own", 0, 1)
    Path("test.jsonl").write_text(json.dumps({"text": test_label}) + "\n")
    options = ("--run", journal, "--eval", "loss=2@test.jsonl", "--data-source", "synthetic", "--data-license", "MIT")
    first = lab.publish("own", *options)
    assert {"run", "segment", "dataset", "evaluation"} <= vars(first).keys()
    assert not any(each["is_new"] for each in lab.publish("own", *options).json["attestations"])
    required = ("--require", "run", "--require", "evaluation")
    other.run("verify", "own", "--publisher", lab.name, "--offline", *required)

    Path("own/README.md").write_text("A model card.")
    assert lab.publish("own", *options, status=2)["code"] == "PUBLISH-05"
    withdrawal = ("attest", "withdrawal", "--reason", "error", "--since", "2026-01-01", "--target")
    foreign = other.attest(*withdrawal, first.release["log_index"], "--as-is")
    assert f"has no effect: its target was attested by {lab.name}" in foreign.stderr
    assert lab.publish("own", *options, status=2)["code"] == "PUBLISH-05"
    own = lab.attest(*withdrawal, envelope_of(network, first.release))
    assert "no effect" not in own.stderr
    assert own.json["statements"][0]["statement"]["predicate"]["target"]["digest"] == {STATEMENT: first.release["id"]}

    for variable, value in lab.env.items():
        monkeypatch.setenv(variable, value)
    assert glasslog.publish("own", name="own@1", license="MIT", run=journal).attestations[-1].is_new
    assert glasslog.verify("own", publisher=lab.name).release.publisher == lab.name
    assert glasslog.attest_model("own", name="again", node=lab.node, wait=True).state == "published"


def test_a_version_is_freed_by_disowning_but_not_by_a_change_of_sponsor(network, tmp_path):
    url, sponsor = next(iter(network.relays.items()))
    robbed = User.admitted(tmp_path / "robbed", network, "robbed").join(network, f"robbed@{sponsor.name}", url)
    first = robbed.publish(save_model(Path("robbed-model"), "robbed"))
    with open_lookup(url, None) as lookup:
        (key,) = lookup.publisher(robbed.name).key_sets[0].predicate.keys
    robbed.run("publisher", "keys", "--rotate", "--revoke", key, "--from", 0)
    again = robbed.publish("robbed-model")
    assert again.model["log_index"] > first.release["log_index"]
    robbed.run("verify", "robbed-model", "--publisher", robbed.name)

    url, sponsor = list(network.relays.items())[1]
    request = robbed.run("publisher", "join", url, "--json").json["request"]
    robbed.run("publisher", "admit", request, "--node", sponsor.config_path)
    assert not any(each["is_new"] for each in robbed.publish("robbed-model").json["attestations"])
    Path("robbed-model/README.md").write_text("A model card.")
    assert robbed.publish("robbed-model", status=2)["code"] == "PUBLISH-05"
    moved = robbed.publish("robbed-model", version=2).json["publisher"]
    assert moved == f"robbed@{sponsor.name}"
    for where in (("--offline",), ("--log", url)):
        robbed.run("verify", "robbed-model", "--publisher", moved, "--name", "robbed-model@2", *where)


def test_a_base_is_cited_only_by_the_author_that_the_user_or_its_proof_file_names(network, publishers, member):
    lab, squatter, tuner = publishers
    squatter.publish(save_model(Path("real"), "real"))
    real, members = lab.publish("real"), member.publish(save_model(Path("members"), "members"))

    def cite(user, model, *options):
        model = user.publish(save_model(Path(model), model), *options).model
        return model["statement"]["predicate"]["baseModel"][0]["digest"].get(STATEMENT)

    assert cite(member, "proved", "--base", "real") == envelope_of(network, real.model), "its proof file is the lab's"
    Path("real/glasslog.proof").unlink()
    assert cite(member, "unnamed", "--base", "real") is None
    assert cite(tuner, "named", "--base", "real", "--base-publisher", lab.name) == envelope_of(network, real.model)
    assert cite(tuner, "indexed", "--base", members.model["log_index"]) == members.model["id"]
    assert cite(lab, "sibling", "--base", real.model["log_index"]) == real.model["id"]
    for model, expected in (("named", lab.name), ("indexed", LAB)):
        nodes = member.run("model", "lineage", model, "--json").json["nodes"]
        assert [(node["author"], node["cited"]) for node in nodes] == [(tuner.name, True), (expected, True)]
        member.run("verify", model, "--publisher", tuner.name, "--offline")

    save_model(Path("refused"), "refused")
    assert member.publish("refused", "--base", real.model["id"], status=2)["code"] == "ATTEST-06"
    assert member.publish("refused", "--base", "real", "--base-publisher", tuner.name, status=2)["code"] == "PUBLISH-01"
    assert member.publish("refused", "--base", real.release["log_index"], status=2)["code"] == "PUBLISH-01"


def test_a_replay_does_not_choose_among_publishers_of_a_run(network, publishers, member, monkeypatch):
    lab, squatter, _ = publishers
    journal = fine_tune("copied", 0, 3)
    squatter.attest("attest", "run", journal)
    segment = lab.attest("attest", "run", journal).json["submissions"][-1]["runs"][0]["index"]
    command = replay_command(journal, 0, 3, monkeypatch)
    assert "ATTEST-06" in member.run(*command, status=2).stderr
    (sample,) = member.run(*command, "--publisher", lab.name).json["predicate"]["sampled"]
    assert sample["segment"]["digest"] == {STATEMENT: envelope_of(network, {"log_index": segment})}


def list_failures(audited, first):
    """Return the failed checks of an audit that involve log entries from `first` on."""
    failures = []
    for rule in audited["judgement"]["rules"]:
        failed = [instance for instance in rule["instances"] if instance["result"] == "fail"]
        assert len(failed) == rule["counts"]["fail"]
        failures += [(rule["rule"], each) for each in failed if max(each["indices"]) >= first]
    return failures


def test_an_audit_finds_no_failure_in_a_members_use_of_publishers_work(
    network, publishers, member, monkeypatch, test_label
):
    founder, tuner, _ = publishers
    Path("test.jsonl").write_text(json.dumps({"text": test_label}) + "\n")
    tested = ("--eval", "loss=2@test.jsonl", "--data-source", "synthetic", "--data-license", "MIT")
    first = founder.publish("first", "--run", fine_tune("first", 0, 2), *tested)
    journal = fine_tune("second", 3, 2)
    second = tuner.publish("second", "--run", journal, "--base", "first", "--base-publisher", founder.name, *tested)

    options = ("--run", fine_tune("third", 6, 2), "--base", "second", "--base-publisher", tuner.name, *tested)
    third = member.publish("third", *options)
    assert not any(each["is_new"] for each in member.publish("third", *options).json["attestations"])
    member.run("verify", "third", "--publisher", LAB, "--require", "run")
    save_model(Path("fourth"), "fourth")
    fourth = member.attest("attest", "model", "fourth", "--license", "MIT", "--base-model", second.model["id"])

    Path("inner.json").write_text(json.dumps(second.model["statement"]))
    refused = member.run(*RELEASE, "--about", "inner.json", "--node", member.node, status=2)
    assert f"{tuner.name} (log index {second.model['log_index']})" in refused.stderr
    for resold in (first, second):
        cited = {"--about": resold.model, "--runs": resold.run, "--evaluations": resold.evaluation}
        member.attest(*RELEASE, *(word for option, each in cited.items() for word in (option, each["log_index"])))

    replayed = member.attest(*replay_command(journal, 3, 2, monkeypatch))
    (sample,) = replayed.json["statements"][0]["statement"]["predicate"]["sampled"]
    assert sample["segment"]["digest"] == {STATEMENT: envelope_of(network, second.segment)}

    Path("finding.toml").write_text(FINDING)
    tuned = (third.model["log_index"], fourth.json["submissions"][0]["runs"][0]["index"], second.model["log_index"])
    for suspect in tuned:
        pair = ("--about", suspect, "--reference", first.model["log_index"])
        member.attest("attest", "finding", "--facts", "finding.toml", *pair)

    member.run("log", "mirror", "sync", "copy", "--log", next(iter(network.relays)))
    audited = member.run("audit", "--log", "copy", "--json").json
    assert audited["verdict"] == "intact"
    assert list_failures(audited, first.dataset["log_index"]) == []
    lineage = member.run("model", "lineage", "second", "--publisher", LAB, "--log", "copy", "--json").json
    assert {tuner.name, founder.name} <= {edge["author"] for edge in lineage["edges"]}
    runs = {node["digest"] for node in lineage["nodes"] if node["kind"] == "training run"}
    assert all(
        edge["source"] in runs for edge in lineage["edges"] if edge["author"] == LAB
    )  # what was restated stays out

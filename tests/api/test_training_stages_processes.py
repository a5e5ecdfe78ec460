"""`publish` and `attest run` for a training of several jobs: stages, branches, averages and followers."""

import json
import shutil
import sys
import threading
import zlib
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

import glasslog
from glasslog.custody import Event, EventKind
from glasslog.encoding.statement import decode_statement
from glasslog.predicates.field_types import RECORDS as RECORDS_ROOT
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.registry import read_statement
from glasslog.predicates.training import ModelRole, TrainingRun, TrainingSegment
from glasslog_api.arguments import ignore_note, ignore_progress
from glasslog_api.attest.run_input_hashing import measure_inputs
from glasslog_cli.attest import run_submission
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder import journal as _journal
from glasslog_lab.recorder.artifact_locations import BaseInput, OtherModel, RunInputs
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.environment import KIT
from glasslog_lab.recorder.journal import read_journal, read_start
from glasslog_lab.recorder.kit import Kit, hash_bytes, write_kit
from glasslog_reader.log_view import open_lookup
from support.budgeted_runs import make_saved, make_steps, root_after, save_after, write_run
from support.command_line import invoke, run_cli
from support.hub_server import serve_hub
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE, wait_until
from support.weights_files import make_raw_safetensors

pytestmark = pytest.mark.fork_server

RECORDS = "glasslog-records"
DECLARED = ("--data-source", "synthetic", "--data-license", "MIT")
EXTENDED = pytest.mark.extended


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    return init_log(tmp_path_factory.mktemp("operator"))


@pytest.fixture
def lab(log, tmp_path, monkeypatch, request):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GLASSLOG_CONTEXT", raising=False)
    for name, value in log.variables.items():
        monkeypatch.setenv(name, value)
    return Lab(log, zlib.crc32(request.node.name.encode()) % 10**6)


def list_tensors(weights):
    return [Memory("w", "F32", (2, 2), weights)]


def save(folder, weights, dtype="F32"):
    Path(folder).mkdir(exist_ok=True)
    data = weights.astype({"F32": "<f4", "F64": "<f8"}[dtype]).tobytes()
    header = {"w": {"dtype": dtype, "shape": [2, 2], "data_offsets": [0, len(data)]}}
    Path(folder, "model.safetensors").write_bytes(make_raw_safetensors(header, data))


def load(folder):
    data = Path(folder, "model.safetensors").read_bytes()
    return np.frombuffer(data[8 + int.from_bytes(data[:8], "little") :], "<f8" if b"F64" in data else "<f4").astype(
        "f4"
    )


class Lab:
    """A lab's jobs and commands. ``seed`` gives each test its own weights and names in the shared log."""

    def __init__(self, log, seed):
        self.log, self.seed = log, seed

    def start(self, name="run", *, data=None, load_from=None, base=None, records=RECORDS, **noted):
        """Begin a job as `glasslog record --data DATA --base BASE` does."""
        files = [] if data is None else [f"{data}.jsonl"]
        for file in files:
            Path(file).write_text(json.dumps({"text": f"{data} {self.seed}"}) + "\n")
        inputs = measure_inputs(base, files, Path(records), ignore_progress, ignore_note)
        weights = self.weights_after(0) if load_from is None else load(load_from)
        root = next((dataset.root for dataset in inputs.datasets), None)
        recorder = Recorder(records, name, dataset=root, strict=True).begin(list_tensors(weights))
        recorder.add_inputs(replace(inputs, loaded_from=None if recorder.steps else load_from, **noted))
        return recorder, weights

    def job(self, out, name="run", *, rates=(1, 1, 1, 1), end="finished", **options):
        """Train, and save the last weights in ``out``. A killed job never records a checkpoint."""
        recorder, weights = self.start(name, **options)
        for rate in rates:
            weights[1:] += rate
            recorder.step(list_tensors(weights))
        save(out, weights)
        if end == "killed":
            recorder.flush()
            written = recorder.path.read_bytes()
            recorder.close()
            recorder.path.write_bytes(written)
            return
        with suppress(ConnectionError), recorder:
            recorder.checkpoint()
            if end == "aborted":
                raise ConnectionError("a peer was lost")

    def weights_after(self, steps):
        return np.array([self.seed, steps, steps, steps], "f4")

    def run(self, *words, status=0):
        done = run_cli(*words)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    def attest(self, *words, records=RECORDS, status=0):
        return self.run("attest", "run", records, "--node", self.log.config, "--wait", *words, status=status)

    def publish(self, folder, *words, status=0):
        name = ("--name", f"m{self.seed}@{folder}", "--license", "MIT", "--no-fingerprint")
        return self.run("publish", folder, *name, *words, "--json", status=status).json

    def verify(self, folder, *words, status=0):
        return self.run("verify", folder, "--publisher", OPERATOR, "--require", "run", *words, status=status)

    def assess(self, folder):
        """Return the result of the custody rules."""
        return run_cli("model", "assess", folder, "--json").json["result"]

    def list_datasets(self, folder):
        """Return the names of the datasets in a release's lineage, which must lack no attestation."""
        printed = run_cli("model", "lineage", folder, "--json").json
        lineage = printed.get("lineage", printed)
        assert lineage["missing"] == []
        return {Path(node["name"]).stem for node in lineage["nodes"] if node["kind"] == "data set"}

    def count_versions(self, journal):
        with open_lookup(str(self.log.config), None) as lookup:
            return len(lookup.find([read_start(Path(RECORDS, f"{journal}.journal")).run], types=[TrainingRun]))


def list_new(publication, *kinds):
    return [each["title"] for each in publication["attestations"] if each["is_new"] and each["kind"] in kinds]


# --- stages ---


@pytest.mark.parametrize(("is_followed", "step"), [(False, 4), (True, 2)])
def test_a_withdrawal_of_the_first_stages_data_reaches_the_model(lab, is_followed, step):
    lab.job("one", data="books")
    save("one", lab.weights_after(step))
    lab.job("two", data="maths", load_from="one")
    lab.job("three", data="code", load_from="two")
    lab.job("other", "other", data="forum", rates=[5])  # it shares only the initial weights
    if is_followed:
        lab.attest()
    published = lab.publish("three", *DECLARED)
    assert list_new(published, "run") == ([] if is_followed else ["run", "run-2", "run-3"])
    assert lab.list_datasets("three") == {"books", "maths", "code"}
    lab.verify("three")
    assert not any(each["is_new"] for each in lab.publish("three", *DECLARED)["attestations"])

    books = str(published["attestations"][0]["log_index"])
    withdrawal = ("--about", books, "--reason", "rights", "--since", datetime.now(UTC).date())
    lab.verify("three", "--strict", "--log", lab.log.config)
    lab.run("attest", "withdrawal", *withdrawal, "--node", lab.log.config, "--wait")
    lab.verify("three", "--strict", "--log", lab.log.config, status=1)


@pytest.mark.parametrize(
    ("end", "step", "base"),
    [
        ("killed", 4, None),
        pytest.param("killed", 2, "start", marks=EXTENDED),
        pytest.param("aborted", 2, None, marks=EXTENDED),
    ],
)
def test_a_stage_can_start_from_any_step_of_an_earlier_run(lab, end, step, base):
    lab.job("one", data="books", end=end)
    save("start", lab.weights_after(step))
    lab.job("two", data="maths", load_from="start", base=base, rates=[7])
    journal = Path(RECORDS, "run.journal")
    before = journal.read_bytes()
    planned = lab.publish("two", *DECLARED, "--dry-run")
    assert journal.read_bytes() == before
    published = lab.publish("two", *DECLARED)
    assert [each["id"] for each in planned["attestations"]] == [each["id"] for each in published["attestations"]]
    assert lab.list_datasets("two") == {"books", "maths"}
    lab.verify("two")
    assert read_journal(journal).open_records == []


def test_publish_reports_no_gap_for_an_open_run_whose_steps_up_to_the_next_stage_are_logged(lab):
    lab.job("one", data="books", end="killed")
    lab.job("two", data="maths", load_from="one")
    rules = {gap.partition(":")[0] for gap in lab.publish("two", *DECLARED)["gaps"]}
    assert "release-unevaluated" in rules
    assert "step-gap" not in rules


def test_verify_gives_the_coverage_of_a_whole_run_or_none(lab):
    resumed = Event(kind=EventKind.RESUME, step=5, count=2, params=root_after(4))
    first = [*make_steps(1, 4), make_saved(EventKind.CHECKPOINT, 4)]
    second = [*make_steps(5, 6), resumed, *make_steps(5, 8), make_saved(EventKind.CHECKPOINT, 8)]
    write_run(Path(RECORDS, "run.journal"), first, second)
    save_after(8, Path("one"))
    lab.publish("one")
    whole = " ".join(lab.verify("one").stdout.split())
    assert "10 steps chained" in whole
    assert "The chained steps include discarded ones." in whole
    searched = lab.run("verify", "one", "--publisher", OPERATOR, "--log", lab.log.config).stdout
    assert searched.count("steps chained") == searched.count("10 steps chained")


def test_publishing_again_does_not_warn_of_a_base_that_was_released_in_between(lab):
    save("base", lab.weights_after(0))
    lab.job("tuned", data="books", base="base")
    lab.publish("tuned", *DECLARED)
    lab.publish("base", "--no-run")
    repeated = lab.publish("tuned", "--run", RECORDS)
    assert list_new(repeated, "model", "release") == []
    assert repeated["warnings"] == []


@EXTENDED
def test_a_killed_run_that_was_published_resumes_without_a_branch(lab):
    lab.job("one", data="books", end="killed")
    lab.publish("one", *DECLARED)
    lab.verify("one")
    lab.job("two", data="books", load_from="one")
    assert not any("branch" in note for note in lab.publish("two")["notes"])
    lab.verify("two")


@EXTENDED
def test_a_stage_is_not_published_before_its_running_predecessor_commits_to_the_weights(lab):
    recorder, _ = lab.start(data="books")
    with recorder:
        recorder.step(list_tensors(lab.weights_after(1)))
        recorder.flush()
        save("start", lab.weights_after(1))
        lab.job("two", data="maths", load_from="start")
        assert lab.publish("two", *DECLARED, status=2)["code"] == "PUBLISH-06"
    lab.publish("two", *DECLARED)
    assert lab.list_datasets("two") == {"books", "maths"}


@EXTENDED
def test_a_checkpoint_belongs_to_the_run_that_trained_it(lab):
    lab.job("one", data="books")
    shutil.copytree(RECORDS, "copy")
    lab.job("warm", "warm", data="forum", load_from="one", rates=[0, 9])  # its first step changes nothing
    lab.job("two", "two", data="maths", load_from="one")
    lab.publish("one", *DECLARED)
    lab.publish("two", *DECLARED, "--run", RECORDS, "--run", "copy")
    assert (lab.list_datasets("one"), lab.list_datasets("two")) == ({"books"}, {"books", "maths"})


@EXTENDED
@pytest.mark.parametrize("is_recorded", [False, True])
def test_the_first_stages_base_stays_in_the_lineage(lab, is_recorded):
    save("base", lab.weights_after(0))
    base = "base" if is_recorded else None
    lab.job("one", data="books", load_from="base", base=base)
    lab.job("two", data="maths", load_from="one", base=base)  # the same command line, with other data
    published = lab.publish("two", *DECLARED, *(() if is_recorded else ("--base", "base")))
    runs = [each["statement"]["predicate"] for each in published["attestations"] if each["kind"] == "run"]
    assert [run.get("parent") for run in runs] == [runs[0]["initialWeights"], None]
    lab.verify("two")


@EXTENDED
def test_a_fine_tune_in_another_folder_outlives_its_checkpoint_and_declares_only_its_own_data(lab):
    lab.job("one", data="books")
    lab.publish("one", "--data-source", "crawled", "--data-license", "CC-BY-4.0")
    lab.job("two", data="maths", load_from="one")
    lab.job("chat", data="chat", load_from="two", base="two", records="tuning")
    shutil.rmtree("two")
    lab.publish("chat", *DECLARED, "--run", "tuning")
    assert lab.list_datasets("chat") == {"books", "maths", "chat"}
    lab.verify("chat")


@EXTENDED
def test_a_base_that_is_a_cast_of_a_checkpoint_is_linked_to_its_run(lab):
    lab.job("one", data="books")
    save("wide", load("one"), "F64")
    lab.job("two", data="maths", load_from="wide", base="wide")
    lab.job("three", data="code", load_from="two", base="two")
    lab.attest()  # without parents
    published = lab.publish("three", *DECLARED)
    assert list_new(published, "model") == ["run (step 4)", f"m{lab.seed}"]
    assert lab.list_datasets("three") == {"books", "maths", "code"}
    lab.verify("three")


@pytest.mark.parametrize("base", [None, "base"])
def test_a_first_stage_that_loaded_unknown_weights_is_reported(lab, base):
    save("base", lab.weights_after(0))
    save("swapped", lab.weights_after(100))
    lab.job("one", data="books", load_from="swapped", base=base)
    lab.job("two", data="maths", load_from="one")
    assert [each["code"] for each in lab.publish("two", *DECLARED, "--dry-run")["warnings"]] == ["unknown-origin"]
    assert lab.publish("two", *DECLARED, "--dry-run", "--base", "swapped")["warnings"] == []


def test_each_journal_is_parsed_once(lab, monkeypatch):
    lab.job("one", data="books")
    lab.job("two", data="maths", load_from="one", base="one")
    lab.job("other", "other", data="forum", rates=[5])
    parsed, parse = [], _journal.parse_journal

    def count(data, name):
        journal = parse(data, name)
        parsed.extend([name] if journal.segments else [])
        return journal

    monkeypatch.setattr(_journal, "parse_journal", count)
    lab.publish("two", *DECLARED, "--dry-run")
    assert {"run.journal", "run-2.journal"} <= set(parsed)
    assert len(parsed) == len(set(parsed))


# --- averages ---


@pytest.mark.parametrize(
    "runs", [(), pytest.param((f"{RECORDS}/a.journal", f"{RECORDS}/b.journal"), marks=EXTENDED)], ids=len
)
def test_an_average_of_two_branches_has_the_data_of_both(lab, runs):
    lab.job("one", data="books")
    lab.job("a", "a", data="maths", load_from="one", base="one")
    lab.job("b", "b", data="code", load_from="one", base="one", rates=[3, 3, 3, 3])
    lab.job("c", "c", data="forum", load_from="one", base="one", rates=[5])
    save("soup", (load("a") + load("b")) / 2)
    named = [word for run in runs for word in ("--run", run)]
    words = ("--operation", "average", *DECLARED, *named, "--adapter", "a")
    assert lab.publish("soup", *words, "--adapter", "c", status=2)["code"] == "MODEL-08"
    published = lab.publish("soup", *words, "--adapter", "b")
    assert lab.list_datasets("soup") == {"books", "maths", "code"}
    lab.verify("soup")

    attested = glasslog.attest_model("soup", run=RECORDS, made_from=["a", "b"], operation="average").statement
    model = published["attestations"][-2]["statement"]
    for field in ("recorded", "operations", "derivation"):
        assert model["predicate"][field] == attested["predicate"][field]
    again = glasslog.publish(
        "soup",
        name=f"m{lab.seed}@soup",
        license="MIT",
        fingerprint=False,
        adapter=["a", "b"],
        run=[Path(RECORDS, "b.journal"), f"{RECORDS}/a.journal"],
    )
    assert not any(each.is_new for each in again.attestations)


# --- later training ---


@pytest.fixture
def replay(lab, monkeypatch):
    """Return a function that replays a records folder's run, if all of its steps have the default rate."""

    def repeat_steps(first, last):
        for step in range(first - 1, last + 1):
            root = content_root(list_tensors(lab.weights_after(step)))
            yield SimpleNamespace(step=step, params=root, deviation=None, batch=None)

    def run_replay(records=RECORDS, count=1, status=0):
        words = f"{records}/run.journal", "replayed_job:replay", "--count", count, "--node", lab.log.config, "--wait"
        return lab.run("replay", *words, status=status)

    monkeypatch.setitem(sys.modules, "replayed_job", SimpleNamespace(replay=repeat_steps))
    return run_replay


def test_training_on_after_a_replay_leaves_an_earlier_release_consistent(lab, replay):
    lab.job("one")
    lab.publish("one")
    replay()
    before = lab.assess("one")
    lab.job("two", load_from="one")
    lab.publish("two")
    assert lab.assess("one") == before in ("consistent", "incomplete")


def test_a_resumed_copy_of_the_records_folder_becomes_a_branch(lab):
    lab.job("one")
    lab.publish("one")
    before = lab.assess("one")
    shutil.copytree(RECORDS, "copy")
    lab.job("a", load_from="one")
    assert "branch" not in lab.attest().stderr
    lab.job("b", load_from="one", rates=[3], records="copy")
    assert lab.attest(records="copy").stderr.count("begins a branch") == 1
    assert lab.assess("one") == before in ("consistent", "incomplete")
    for folder, records in (("a", RECORDS), ("b", "copy")):
        lab.publish(folder, "--run", records)
        lab.verify(folder)


def test_a_branch_is_replayed_beside_another_and_supports_only_its_own_release(lab, replay):
    lab.job("one")
    for copy in ("copy", "before"):
        shutil.copytree(RECORDS, copy)
    lab.job("a", load_from="one")
    lab.job("b", load_from="one", rates=[3], records="copy")
    for folder, records in (("a", RECORDS), ("b", "copy")):
        lab.publish(folder, "--run", records)

    assert "REPLAY-10 the journal lacks" in replay("before", status=2).stderr, "both branches continue it"
    replay(count=2)
    answers = {folder: " ".join(run_cli("model", "assess", folder, "--verbose").stdout.split()) for folder in "ab"}
    assert "beacon-early" not in answers["a"] + answers["b"]
    assert "replayed 2 of 2 segments" in answers["a"]
    assert "replayed 2 of 3 segments" in answers["b"], "its own last segment was not replayed"


# --- the follower ---


@pytest.mark.parametrize("has_options", [False, pytest.param(True, marks=EXTENDED)])
@pytest.mark.parametrize("is_followed_first", [False, True])
def test_the_follower_and_publish_log_one_version_of_a_run(lab, is_followed_first, has_options):
    save("base", lab.weights_after(0))
    lab.publish("base", "--no-run")
    lab.job("one", data="books", load_from="base", base="base")
    root = read_start(Path(RECORDS, "run.journal")).dataset.hex()
    follow = ("--follow", "--spool", "spool", *(("--dataset", root, "--parent", "base") if has_options else ()))
    if is_followed_first:
        lab.attest(*follow)
    assert len(list_new(lab.publish("one", *DECLARED), "dataset")) == 1
    lab.attest(*follow)
    assert lab.count_versions("run") == 1
    lab.verify("one")
    assert lab.assess("one") in ("consistent", "incomplete")


def test_a_followers_options_do_not_misdescribe_a_later_stage(lab):
    save("base", lab.weights_after(0))
    lab.job("one", data="books", load_from="base")
    lab.job("two", data="maths", load_from="one")
    books, maths = (read_start(Path(RECORDS, f"{name}.journal")).dataset for name in ("run", "run-2"))
    lab.run("attest", "run", RECORDS, "--follow", "--spool", "spool", "--dataset", books.hex(), "--parent", "base")
    runs = {run.name: run for run in read_spool(TrainingRun)}
    assert [list(run.datasets[0].digest.values()) for run in (runs["run"], runs["run-2"])] == [[books], [maths]]
    assert (runs["run"].parent is None, runs["run-2"].parent is None) == (False, True)


@pytest.mark.parametrize("follow", [(), ("--follow", "--spool", "spool")], ids=["once", "followed"])
def test_a_run_that_would_fail_a_custody_rule_is_not_sent(lab, follow):
    lab.job("one")
    refused = lab.attest("--parent", "ab" * 32, *follow, status=2)
    assert ("PUBLISH-04" in refused.stderr, "parent-mismatch" in refused.stderr) == (True, True)
    assert (lab.count_versions("run"), read_spool(TrainingRun)) == (0, [])


def read_spool(kind):
    statements = (decode_statement(path.read_bytes()) for path in sorted(Path("spool").glob("*.cbor")))
    return [found for found in map(read_statement, statements) if isinstance(found, kind)]


def test_the_follower_outlasts_crashes_and_follows_later_stages(lab, monkeypatch):
    monkeypatch.setattr(run_submission, "FOLLOW_SECONDS", 0.05)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("no-contexts").absolute()))
    Path(RECORDS).mkdir()
    results = []
    follower = threading.Thread(
        target=lambda: results.append(invoke("attest", "run", RECORDS, "--follow", "--spool", "spool")), daemon=True
    )
    follower.start()

    def count_closed(reason):
        return sum(segment.closed == reason for segment in read_spool(TrainingSegment))

    lab.job("one", data="books", end="aborted")
    wait_until(lambda: count_closed("aborted") == 1)
    lab.job("branch", "branch", data="maths", load_from="one")
    wait_until(lambda: count_closed("finished") == 1)
    lab.job("two", data="books", load_from="one", rates=[3])
    follower.join(PATIENCE)
    assert [result.exit_code for result in results] == [0]
    assert (count_closed("finished"), sorted(run.name for run in read_spool(TrainingRun))) == (2, ["branch", "run"])


# --- the other models of a run ---


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub")


def make_other(lab, folder, role=ModelRole.UNSTATED, *, is_hashed=False):
    """Save a model of its own weights; return it as the recorder notes it, and its content root."""
    weights = lab.weights_after(1000 + zlib.crc32(folder.encode()) % 10**6)
    save(folder, weights)
    root = content_root(list_tensors(weights))
    return OtherModel(str(Path(folder).absolute()), root if is_hashed else None, role), root.hex()


def find_run(publication, position=-1):
    return [each["statement"]["predicate"] for each in publication["attestations"] if each["kind"] == "run"][position]


def list_roles(run):
    """Return the role of each other model, by its content root or else its name."""
    return {
        each.get("digest", {}).get(TENSORS) or each["name"]: each.get("annotations", {}).get("role")
        for each in run.get("otherModels", ())
    }


def preview_run(lab, *words):
    return lab.run("attest", "run", RECORDS, *words, "--json").json["statements"][0]["statement"]["predicate"]


def test_only_public_models_are_named_by_default_and_both_commands_agree(lab):
    (released, released_root), (private, private_root) = make_other(lab, "released"), make_other(lab, "private")
    logged, logged_root = make_other(lab, "logged", ModelRole.PART, is_hashed=True)
    deleted, _ = make_other(lab, "deleted")
    model_id = lab.publish("released", "--no-run")["attestations"][0]["id"]
    lab.run("attest", "model", "logged", "--node", lab.log.config, "--wait")
    lab.job("out", data="books", models=(released, private, logged, deleted))
    shutil.rmtree("deleted")
    shutil.rmtree("logged")

    previewed = preview_run(lab)
    published = lab.publish("out", *DECLARED)
    run = find_run(published)
    assert run == previewed
    assert list_roles(run) == {released_root: None, logged_root: "part"}
    assert run["otherModels"][0]["digest"][STATEMENT] == model_id
    assert run["unnamedModels"] == 2
    public = json.dumps([each["statement"] for each in published["attestations"]])
    assert private_root not in public
    assert "private" not in public
    assert any(private.location in note and "--teacher" in note for note in published["notes"])
    assert any(f"loaded the model 'm{lab.seed}'" in note for note in published["notes"])

    shutil.rmtree("released")
    lab.attest()
    assert not any(each["is_new"] for each in lab.publish("out", *DECLARED)["attestations"])
    assert lab.count_versions("run") == 1


def test_a_follower_without_a_log_cites_the_release_in_a_proof_file(lab, monkeypatch):
    released, _ = make_other(lab, "released")
    model_id = lab.publish("released", "--no-run")["attestations"][0]["id"]
    stale, _ = make_other(lab, "stale")
    shutil.copy("released/glasslog.proof", "stale")
    lab.job("out", models=(replace(released, location=f"{released.location}/model.safetensors"), stale))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("elsewhere").absolute()))
    sent = []
    monkeypatch.setattr(run_submission, "emit", lambda statements, *_, **__: sent.extend(statements))
    assert invoke("attest", "run", RECORDS, "--follow", "--spool", "spool").exit_code == 0
    run = TrainingRun.read(sent[0])
    assert [each.digest[STATEMENT].hex() for each in run.other_models] == [model_id]
    assert run.unnamed_models == 1


def test_a_lab_names_teachers_and_evaluators_until_the_run_is_logged(lab):
    (teacher, teacher_root), (judge, judge_root) = make_other(lab, "teacher"), make_other(lab, "judge", is_hashed=True)
    _, served_root = make_other(lab, "served")
    lab.run("attest", "model", "served", "-o", "served.json", "--node", lab.log.config, "--wait")
    lab.job("out", models=(teacher, judge))
    shutil.rmtree("judge")
    options = ("--teacher", "teacher", "--teacher", "served.json", "--teacher", "gpt-4o", "--evaluator", "judge")
    roles = {teacher_root: "teacher", served_root: "teacher", "gpt-4o": "teacher", judge_root: "evaluator"}

    previewed = preview_run(lab, *options)
    assert (list_roles(previewed), previewed.get("unnamedModels")) == (roles, None)
    Path("glasslog.toml").write_text('[model]\nteacher = ["teacher", "served.json", "gpt-4o"]\nevaluator = "judge"\n')
    assert preview_run(lab) == previewed
    Path("glasslog.toml").unlink()
    lab.attest(*options)
    published = glasslog.publish(
        "out", name=f"m{lab.seed}@1", license="MIT", fingerprint=False, teacher="teacher", evaluator=["judge"]
    )
    assert find_run(published.to_dict()) == previewed

    for late in (("--teacher", "another"), ("--evaluator", "teacher")):
        refused = lab.publish("out", *late, status=2)
        assert (refused["code"], "is already in the log without" in refused["fact"]) == ("PUBLISH-04", True)
        assert "is already in the log without" in lab.attest(*late, status=2).stderr
    assert lab.count_versions("run") == 1


def test_a_run_that_was_withdrawn_as_an_error_takes_a_late_teacher(lab):
    lab.job("out", models=())
    lab.attest()
    run_id = lab.publish("out", "--teacher", "gpt-4o", status=2)["next"].split()[-4]
    withdrawal = ("--about", run_id, "--reason", "error", "--since", datetime.now(UTC).date())
    lab.run("attest", "withdrawal", *withdrawal, "--node", lab.log.config, "--wait")
    assert list_roles(find_run(lab.publish("out", "--teacher", "gpt-4o"))) == {"gpt-4o": "teacher"}


def test_a_named_model_belongs_to_the_stage_that_loaded_it_or_else_to_the_last(lab):
    teacher, teacher_root = make_other(lab, "teacher")
    lab.job("one", data="books", models=(teacher,))
    lab.job("two", data="maths", load_from="one", models=())
    options = ("--teacher", "teacher", "--teacher", "gpt-4o")
    expected = [{teacher_root: "teacher"}, {"gpt-4o": "teacher"}]
    published = lab.publish("two", *DECLARED, *options, "--dry-run")
    assert [list_roles(find_run(published, stage)) for stage in (0, 1)] == expected
    attested = lab.run("attest", "run", RECORDS, *options, "--json").json["statements"]
    runs = [each["statement"]["predicate"] for each in attested if "buildDefinition" in each["statement"]["predicate"]]
    assert all(find_run(published, stage) in runs for stage in (0, 1))


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        (("--teacher", "gpt-4o", "--no-run"), "is attested with a run"),
        (("--teacher", "gpt-4o", "--evaluator", "gpt-4o"), "both as a teacher and as an evaluator"),
        (("--teacher", ""), "is empty"),
        (("--teacher", "./missing"), "no such file"),
        (("--teacher", "999999"), "neither a file nor a logged attestation"),
    ],
)
def test_a_teacher_that_cannot_be_attested_is_refused(lab, words, cause):
    lab.job("out", models=())
    assert cause in lab.publish("out", *words, status=2)["fact"]


def test_a_private_repository_of_the_hub_is_only_counted(lab, hub):
    models, roots = [], []
    for name in ("open", "closed"):
        roots.append(make_other(lab, name)[1])
        models.append(OtherModel(f"hf://lab/{name}@{hub.push(f'lab/{name}', Path(name))}", bytes.fromhex(roots[-1])))
    hub.private.add("lab/closed")
    lab.job("out", models=tuple(models))

    def preview(**options):
        return find_run(glasslog.publish("out", name="m@1", license="MIT", dry_run=True, **options).to_dict())

    run = preview()
    assert ([each["name"] for each in run["otherModels"]], run["unnamedModels"]) == (["lab/open"], 1)
    assert list_roles(preview(teacher="hf://lab/closed")) == {roots[0]: None, roots[1]: "teacher"}
    assert "model.safetensors" not in hub.downloads


def test_a_run_cites_the_dataset_attestations_that_it_was_recorded_with(lab):
    cited = Resource(digest={RECORDS_ROOT: bytes(32), STATEMENT: b"1" * 32}, annotations={"author": "owner.example"})
    weights = lab.weights_after(0)
    with Recorder(RECORDS, dataset=bytes(32), strict=True).begin(list_tensors(weights)) as recorder:
        recorder.add_inputs(RunInputs(cited_datasets=(cited,)))
        weights[1:] += 1
        recorder.step(list_tensors(weights))
    save("out", weights)
    digest = {RECORDS_ROOT: "00" * 32, STATEMENT: "31" * 32}
    expected = [{"digest": digest, "annotations": {"author": "owner.example"}}]
    assert find_run(lab.publish("out", "--dry-run", "--as-is"))["datasets"] == expected  # that id is not logged
    assert preview_run(lab)["datasets"] == expected
    assert preview_run(lab, "--dataset", f"{RECORDS_ROOT}:{'00' * 32}")["datasets"] == expected


def record_with_kit(lab, **noted):
    """Record a run from the folder `base`, whose kit says that it also read the weights in `teacher`."""
    weights = lab.weights_after(0)
    save("base", weights)
    files = [Path(folder, "model.safetensors").absolute() for folder in ("base", "teacher")]
    inputs = {str(file): hash_bytes(file.read_bytes()) for file in files}
    kit = Kit("00", ("train",), str(Path.cwd()), "/python", (), {}, inputs, {}, {}, (1, 1))
    with Recorder(RECORDS, environment={KIT: kit.digest}, strict=True).begin(list_tensors(weights)) as recorder:
        recorder.add_inputs(RunInputs(base=BaseInput(str(files[0].parent)), **noted))
        weights[1:] += 1
        recorder.step(list_tensors(weights))
    write_kit(kit, recorder.path)
    save("out", weights)


def test_a_journal_without_a_list_of_models_keeps_its_attestation_and_gets_a_note(lab):
    _, teacher_root = make_other(lab, "teacher")
    lab.publish("teacher", "--no-run")
    record_with_kit(lab)
    published = lab.publish("out", "--dry-run")
    assert not {"otherModels", "unnamedModels"} & find_run(published).keys()
    (note,) = (note for note in published["notes"] if "leaves out" in note)
    assert ("teacher/model.safetensors" in note, "base/model.safetensors" in note) == (True, False)
    named = lab.publish("out", "--dry-run", "--teacher", "teacher")
    assert list_roles(find_run(named)) == {teacher_root: "teacher"}
    assert not any("leaves out" in note for note in named["notes"])


def test_weights_that_replaced_a_loaded_model_are_not_cited(lab):
    teacher, _ = make_other(lab, "teacher")
    record_with_kit(lab, models=(replace(teacher, written=1),))  # the same bytes were downloaded again
    assert len(list_roles(find_run(lab.publish("out", "--dry-run", "--teacher", "teacher")))) == 1
    save("teacher", lab.weights_after(77))
    lab.publish("teacher", "--no-run")
    published = lab.publish("out", "--dry-run", "--teacher", "teacher")
    assert (list_roles(find_run(published)), find_run(published)["unnamedModels"]) == ({}, 1)
    assert any("were rewritten after the run read them" in note for note in published["notes"])

"""Model proofs, recipes, contexts, a run's files and a monitor's state give their released results. No network runs."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import read_order
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.checkpoint_files import verify_checkpoint
from glasslog_lab.recorder.journal import read_start
from glasslog_lab.recorder.kit import read_kit
from glasslog_lab.recorder.tensor_lists import read_states
from surface.stored import find_releases, make_cases
from surface.stored_commands import run_on_publishing
from surface.stored_user import (
    LOG,
    MONITOR,
    OFFLINE,
    POLICY,
    PUBLISHER,
    QUESTION,
    REPLAY,
    WATERMARK_TEST,
    StoredUser,
    read_alerts,
)
from vectors.released.packing import STORED_ROOT

CASES = make_cases(find_releases("stored", since="0.3.0"))
PROOFS = [("tuned", "lab-1.example", "member"), ("sponsored", PUBLISHER, "publisher")]


@pytest.fixture(scope="module", params=CASES)
def user(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> StoredUser:
    return StoredUser(request.param, tmp_path_factory.mktemp("stored"))


@pytest.fixture
def journal(user: StoredUser) -> Path:
    return user.folder / "glasslog-records/tune.journal"


@pytest.mark.parametrize(("model", "publisher", "kind"), PROOFS)
def test_proof_verifies_the_same_release(user: StoredUser, model: str, publisher: str, kind: str) -> None:
    release = user.ask(f"verify {model} --publisher {publisher} {OFFLINE}")["release"]
    assert release.items() >= user.expected[kind].items()
    in_log = user.ask(f"verify {model} --publisher {publisher} {LOG}")["release"]
    assert in_log["attestation"] == release["attestation"]


@pytest.mark.parametrize(("model", "publisher"), [proof[:2] for proof in PROOFS])
def test_proof_refuses_changed_files(user: StoredUser, tmp_path: Path, model: str, publisher: str) -> None:
    download = shutil.copytree(user.folder / model, tmp_path / "download")
    (download / "config.json").write_text("{}")
    reasons = user.ask(f"verify {download} --publisher {publisher} {OFFLINE}", status=1)["reasons"]
    assert [(reason["code"], reason["file"]) for reason in reasons] == [("file-changed", "config.json")]

    weights = download / "model.safetensors"
    weights.write_bytes(weights.read_bytes()[:-2] + b"\x01\x01")
    (reason,) = user.ask(f"verify {download} --publisher {publisher} {OFFLINE} --weights-only", status=1)["reasons"]
    assert reason["code"] == "weights-changed"
    assert "layers.1.weight" in reason["fact"], "the proof's tensor list names the changed tensor"


def test_proof_has_the_run_and_its_recipe(user: StoredUser) -> None:
    user.run(f"verify tuned --publisher lab-1.example {OFFLINE} --require run --made-from outputs/checkpoint-12")


def test_recipe_is_the_one_that_the_same_models_give(user: StoredUser) -> None:
    user.run("attest model tuned --made-from outputs/checkpoint-12 --recipe again.recipe -o again.json")
    assert (user.folder / "again.recipe").read_bytes() == (user.folder / "tuned.recipe").read_bytes()


def test_publisher_bundle_credits_the_publisher(user: StoredUser) -> None:
    verified = user.ask(f"verify publisher.bundle {POLICY}")
    assert verified["statement"] == json.loads((user.folder / "logged.json").read_text())
    assert (verified["author"], verified["publisher"]) == (PUBLISHER, user.expected["publisher"]["publisher_id"])


def test_saved_contexts_keep_every_setting(user: StoredUser) -> None:
    path = user.folder / "home/glasslog/contexts.json"
    stored = json.loads(path.read_text())["contexts"]
    assert stored.keys() == {"acme", "auditor", "lab", "newcomer"}
    for name, settings in stored.items():
        shown = user.ask(f"context show {name}")
        assert {setting: shown[setting]["value"] for setting in settings} == settings

    # The current context supplies the trust policy.
    verified = user.ask("verify tuned --publisher lab-1.example --offline", context="")
    assert verified["trust_policy"]["source"] == "context lab"

    user.run(f"context add more --log ../mirror {POLICY}")
    assert json.loads(path.read_text())["contexts"].items() > stored.items()


def test_files_beside_the_journal_match_it(user: StoredUser, journal: Path) -> None:
    expected = user.expected["run"]
    roots = json.loads((user.folder / "roots.json").read_text())
    assert [(state.step, state.root.hex()) for state in read_states(journal)] == [(n, roots[n]) for n in (0, 6, 12)]
    assert [list(step.micro_batches[0].indices) for step in read_order(journal)] == expected["rows"]

    kit = read_kit(journal.with_suffix(".kit"), read_start(journal))
    assert (kit.digest, list(kit.files)) == (expected["kit"], [f"{STORED_ROOT}/train.py"])

    inputs = read_inputs(journal)
    (dataset,) = inputs.datasets
    assert (inputs.base.root.hex(), dataset.root) == (roots[0], read_start(journal).dataset)
    assert all(Path(path).exists() for path in (inputs.base.location, dataset.index, dataset.secret, *inputs.outputs))


def test_checkpoint_file_list_names_a_changed_file(user: StoredUser, journal: Path, tmp_path: Path) -> None:
    step, root = user.expected["run"]["checkpoint"]["step"], bytes.fromhex(user.expected["run"]["checkpoint"]["root"])
    checkpoint = shutil.copytree(user.folder / f"outputs/checkpoint-{step}", tmp_path / "checkpoint")
    verify_checkpoint(journal, step, root, checkpoint)
    (checkpoint / "config.json").write_text("{}")
    with pytest.raises(OperatingError, match=r"config\.json' was changed"):
        verify_checkpoint(journal, step, root, checkpoint)


def test_replay_draws_the_same_segments(user: StoredUser) -> None:
    (attested,) = user.ask(REPLAY)["statements"]
    assert attested["statement"]["predicate"]["sampled"] == user.expected["run"]["sampled"]


def test_text_answer_verifies_and_the_indexes_answer_again(user: StoredUser) -> None:
    user.run("dataset prove news.jsonl.records --question question.txt -o again.txt")
    for answer in ("answer.txt", "again.txt"):
        verified = user.ask(f"verify {answer} {QUESTION}")
        assert (verified["verdict"], verified["root"]) == ("in", user.expected["text"]["root"])


def test_vault_identifies_the_leaked_copy(user: StoredUser) -> None:
    user.run("watermark measure leaked --master master -o again.residuals")
    recorded = user.expected["watermark"]["copies"]
    for residuals in ("leaked.residuals", "again.residuals"):
        copies = user.ask(f"watermark precheck {residuals} --vault vault")["copies"]
        assert [(copy["id"], copy["recipient"]) for copy in copies] == [(c["id"], c["recipient"]) for c in recorded]
        assert [copy["z"] for copy in copies] == pytest.approx([copy["z"] for copy in recorded], abs=0.02)
    assert recorded[0]["recipient"] == "Borealis"


def test_stored_and_new_case_files_give_evidence(user: StoredUser) -> None:
    leaked = user.expected["watermark"]["copies"][0]["id"]
    user.run(f"watermark reveal {leaked} --vault vault --receipt borealis.receipt -o again.case {LOG}")
    for case in ("leaked.case", "again.case"):
        assert user.ask(WATERMARK_TEST.replace("leaked.case", case))["grade"] == "evidence"


def test_monitor_resumes_without_repeating_or_losing_alerts(user: StoredUser) -> None:
    before, after = user.expected["monitor"]["before"], user.expected["monitor"]["after"]
    assert before
    assert [kind for kind, _ in after] == ["withdrawal"]
    inbox = user.folder / "inbox"
    inbox.mkdir()  # without it the command failed, so the earlier alerts still wait for this sink
    resume = f"{MONITOR} --state monitor --exec 'sh deliver.sh'"

    assert read_alerts(user.run(resume, status=5).stdout) == after
    delivered = "\n".join(path.read_text().strip() for path in inbox.iterdir())
    assert read_alerts(delivered) == sorted(before + after)
    assert user.run(resume).stdout == ""


def test_new_monitor_gives_the_same_alert_ids(user: StoredUser) -> None:
    """Users deduplicate alerts by id, also across state folders."""
    recorded = user.expected["monitor"]["before"] + user.expected["monitor"]["after"]
    assert read_alerts(user.run(f"{MONITOR} --state new-monitor", status=5).stdout) == sorted(recorded)


@pytest.mark.extended
@pytest.mark.parametrize("release", CASES)
def test_commands_work_on_the_stored_files(release: str, tmp_path: Path) -> None:
    run_on_publishing(StoredUser(release, tmp_path))

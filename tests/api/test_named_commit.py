"""A name means the newest commit that the allowlist allows with its references, and the inventory agrees (PN9)."""

import json
from pathlib import Path
from typing import NamedTuple

import pytest

from glasslog_cli.verify import command
from support.approved_models import ApprovedModels, codes, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.hub_pins import PINNED, HubPins, name_base, name_code
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.published_models import SHARDS, make_tensors
from support.weights_files import make_safetensors

NAME, RELEASED = "hf://org/model", {"publishers": [LAB]}
either_pin = pytest.mark.parametrize("is_recorded", [False, True], ids=["0.5.0", "recorded"])
# For tests with many cases: the landing check leaves out the pins of 0.5.0.
OLD_PIN = pytest.param(False, id="0.5.0", marks=pytest.mark.extended)
mainly_recorded_pin = pytest.mark.parametrize("is_recorded", [OLD_PIN, pytest.param(True, id="recorded")])


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(command, "replace_process", lambda words, environment: None)  # that would end the tests
    for hub in serve_hub(tmp_path / "hub-cache"):
        yield HubPins(ApprovedModels(), hub)


class Start(NamedTuple):
    """The verified commit, or else the codes; and the codes of each skipped commit."""

    outcome: str | list[str]
    skipped: dict[str, list[str]]


def start(scene, *rules, model=NAME, isolate=True):
    allowlist = scene.save(*rules, isolate=isolate)
    printed = run_cli("verify", model, "--allowlist", allowlist, "--json", "--", "true", "{}").stderr
    verdict, _ = json.JSONDecoder().raw_decode(printed, printed.index("{"))
    skipped = {each["commit"]: codes(each) for each in verdict.get("skipped", ())}
    return Start(Path(verdict["path"]).name if verdict["verified"] else codes(verdict), skipped)


def list_verdicts(scene, *rules):
    rows = run_cli("log", "list", "--allowlist", scene.save(*rules), "--json").json["models"]
    return {row["model"].partition("@")[2]: (row["verdict"], row["reasons"]) for row in rows}


def change_file(scene, name, commit):
    (scene.hub.cache / f"models--org--{name}/snapshots" / commit / SHARDS[0]).write_bytes(b"changed")


@either_pin
@pytest.mark.parametrize("isolate", [False, True])
def test_an_update_starts_only_while_its_references_are_allowed(scene, is_recorded, isolate):
    first = scene.approve("model", seed="first")
    second = scene.approve("model", name_code("org/code"), seed="second", records_references=is_recorded)
    code = scene.push("code", name_code("org/deeper"))
    waiting = Start(first, {second: ["outside-reference"]})
    assert start(scene, isolate=isolate) == waiting
    assert start(scene, model=f"{NAME}@{second}", isolate=isolate) == (["outside-reference"], {})
    assert start(scene, PINNED | {"accept_warnings": ["outside-reference"]}, isolate=isolate) == (second, {})
    scene.pin("code", code, records_references=is_recorded)
    assert start(scene, isolate=isolate) == waiting
    scene.approve("deeper")
    assert start(scene, isolate=isolate) == (second, {})
    scene.log.add(LAB, withdraw(scene.pins["deeper"]))
    assert start(scene, isolate=isolate) == waiting


def test_a_half_finished_approval_needs_no_request_and_the_inventory_agrees(scene):
    first = scene.approve("model", seed="first")
    assert start(scene) == (first, {})
    second = scene.approve("model", name_code("org/code"), seed="second", records_references=True)
    scene.hub.requests.clear()
    assert (start(scene).outcome, scene.hub.requests) == (first, [])
    assert list_verdicts(scene) == {first: ("allowed", []), second: ("refused", ["outside-reference"])}
    assert list_verdicts(scene, PINNED | {"accept_warnings": ["outside-reference"]})[second] == ("allowed", [])
    assert list_verdicts(scene, PINNED, RELEASED)[second] == ("undetermined", ["outside-reference"])
    assert start(scene, PINNED, RELEASED).outcome == ["outside-reference"], "org/code cannot be downloaded"
    code = scene.push("code")
    assert start(scene, PINNED, RELEASED).outcome == first
    scene.pin("code", code)
    assert (list_verdicts(scene)[second], start(scene).outcome) == (("allowed", []), second)


def test_models_that_name_each_other_are_allowed_together(scene):
    commit = scene.approve("model", name_code("org/code"), records_references=True)
    scene.approve("code", name_code("org/model"), records_references=True)
    assert (start(scene), list_verdicts(scene)[commit]) == ((commit, {}), ("allowed", []))


def test_a_reference_to_a_commit_that_is_not_pinned_yet_is_skipped(scene):
    scene.approve("base")
    first = scene.approve("model", seed="first")
    later = name_base("org/base", revision=scene.push("base", seed="later"))
    second = scene.approve("model", later, seed="second", records_references=True)
    assert start(scene) == (first, {second: ["outside-reference"]})
    assert list_verdicts(scene)[second] == ("undetermined", ["outside-reference"])


def test_the_verdict_names_every_skipped_commit_also_of_references_and_after_a_failure(scene):
    scene.approve("code")
    unlicensed = scene.approve("code", seed="later", licence="GPL-3.0-only")
    first = scene.approve("model", name_code("org/code"), seed="first")
    vetoed = scene.approve("model", seed="vetoed")
    scene.log.add(LAB, withdraw(scene.pins["model"]))
    waiting = scene.approve("model", name_code("org/unpinned"), seed="waiting")
    rule = PINNED | {"licenses": ["MIT"]}
    own = {waiting: ["outside-reference"], vetoed: ["withdrawn"]}
    words = ["verify", NAME, "--allowlist", "allowlist.toml", "--", "true"]
    assert start(scene, rule) == (first, own | {unlicensed: ["wrong-license"]})
    text = run_cli(*words).stderr
    assert all(commit[:12] in text for commit in (*own, unlicensed))
    change_file(scene, "model", first)
    assert start(scene, rule) == (["file-changed"], own)
    text = run_cli(*words).stderr
    assert all(commit[:12] in text for commit in own)


@mainly_recorded_pin
@pytest.mark.parametrize("damaged", ["model", "code", "deeper"])
def test_a_changed_file_or_a_failed_download_never_leads_to_an_older_commit(scene, is_recorded, damaged):
    first = scene.approve("model", seed="first")
    assert start(scene) == (first, {})
    commits = {
        "deeper": scene.approve("deeper"),
        "code": scene.approve("code", name_code("org/deeper"), records_references=is_recorded),
        "model": scene.approve("model", name_code("org/code"), records_references=is_recorded),
    }
    scene.hub.statuses[f"org/{damaged}"] = 404
    assert start(scene) == (["LOCATION-02" if damaged == "model" else "outside-reference"], {})
    scene.hub.statuses.clear()
    assert start(scene) == (commits["model"], {})
    change_file(scene, damaged, commits[damaged])
    assert start(scene) == (["file-changed" if damaged == "model" else "outside-reference"], {})


def test_pins_of_different_files_do_not_add_up_and_stop_no_older_commit(scene):
    first = scene.approve("model", seed="first")
    scene.pin("model", first, author=OTHER_LAB)
    second = scene.push("model", {"notes.json": {}}, seed="second")
    scene.pin("model", second, only=[name for name in scene.hub.commits[second] if name != "notes.json"])
    scene.pin("model", second, author=OTHER_LAB)
    assert start(scene, {"pinned_by": [LAB, OTHER_LAB], "min_pins": 2}) == (first, {second: ["too-few-pins"]})


@pytest.mark.parametrize("rules", [[PINNED], [PINNED, RELEASED]], ids=["pins", "both"])
def test_a_renamed_repository_starts_under_each_name_and_a_copy_does_not(scene, rules):
    commit = scene.approve("model")
    scene.hub.revisions["copy/model"] = dict(scene.hub.revisions["org/model"])
    scene.push("model", seed="unapproved")
    scene.rename("org/model", "org/second")
    scene.rename("org/second", "new/third")
    for name in ("new/third", "org/second", "org/model", f"new/third@{commit}", f"new/third@{commit[:7]}"):
        assert start(scene, *rules, model=f"hf://{name}") == (commit, {})
    assert start(scene, model="hf://copy/model").outcome == ["not-pinned"]


def test_a_veto_after_a_rename_leads_to_the_commit_under_the_former_name(scene):
    first = scene.approve("old", seed="first")
    scene.rename("org/old", "org/model")
    second = scene.approve("model", former=["org/old"])
    assert start(scene, model="hf://org/old").outcome == second
    scene.log.add(LAB, withdraw(scene.pins["model"]))
    del scene.hub.renamed["org/old"]
    scene.approve("old", seed="another repository")
    assert start(scene) == (first, {second: ["withdrawn"]})
    scene.log.add(LAB, withdraw(scene.pins["old"]))
    assert start(scene, model="hf://org/old") == (["withdrawn"], {})


@pytest.mark.parametrize("rules", [[PINNED], [PINNED, RELEASED], [PINNED | {"partial": True}]], ids=str)
def test_a_vetoed_model_is_refused_without_a_download_and_without_the_hub(scene, rules):
    commit = scene.approve("model")
    scene.log.add(LAB, withdraw(scene.pins["model"]))
    for is_offline in (False, True):
        scene.hub.configure(HF_HUB_OFFLINE=is_offline)
        for model in (NAME, f"{NAME}@{commit}", f"{NAME}@main", f"{NAME}/{SHARDS[0]}"):
            assert start(scene, *rules, model=model).outcome == codes(scene.judge(model, *rules)) == ["withdrawn"]
    assert scene.hub.downloads == []


def test_a_later_commit_of_a_vetoed_model_is_not_downloaded_either(scene):
    scene.approve("model")
    scene.log.add(LAB, withdraw(scene.pins["model"]))
    scene.push("model", {"README.md": b"edited"})
    assert (codes(scene.judge(NAME)), scene.hub.downloads) == (["withdrawn", "other-commit"], [])


def test_a_refused_pin_does_not_stop_a_release_of_the_same_files(scene):
    scene.log.release(OTHER_LAB, "model")
    commit = scene.hub.push("org/model", weights("model"))
    scene.pin("model", commit, licence="GPL-3.0-only")
    assert start(scene, PINNED | {"licenses": ["MIT"]}, {"publishers": [OTHER_LAB]}) == (commit, {})


def test_a_vetoed_variant_is_not_downloaded_and_stops_no_other(scene):
    variants = {f"{name}.safetensors": make_safetensors(make_tensors(name)) for name in ("model", "model.fp16")}
    commit = scene.hub.commit("org/model", variants)
    scene.pin("model", commit)
    half = scene.pin("half", commit, only=["model.fp16.safetensors"], author=OTHER_LAB)
    scene.log.add(OTHER_LAB, withdraw(half))
    rule = {"pinned_by": [LAB, OTHER_LAB], "partial": True}
    assert start(scene, rule, model=f"{NAME}/model.fp16.safetensors").outcome == ["withdrawn"]
    assert scene.hub.downloads == []
    assert start(scene, rule) == (commit, {})


def push_variants(scene, *names, card=b"card"):
    files = {name: make_safetensors(make_tensors(name)) for name in names}
    return scene.hub.commit("org/model", files | {"README.md": card})


def start_file(scene, name, **options):
    """Return the commit of the verified file, or else the codes."""
    allowlist = scene.save(**options)
    printed = run_cli("verify", f"{NAME}/{name}", "--allowlist", allowlist, "--json", "--", "true", "{}").stderr
    verdict, _ = json.JSONDecoder().raw_decode(printed, printed.index("{"))
    return Path(verdict["path"]).parent.name if verdict["verified"] else codes(verdict)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_path_means_the_newest_commit_whose_pin_lists_it(scene, is_deleted):
    small, large = "q4.safetensors", "q8.safetensors"
    first = push_variants(scene, small, large)
    approval = scene.pin("model", first, only=[small])
    second = push_variants(scene, large, *([] if is_deleted else [small]), card=b"edited")
    scene.pin("model", second, only=[large])
    assert (start_file(scene, small), start_file(scene, large)) == (first, second)
    assert codes(scene.judge(f"{NAME}/{small}")) == (["LOCATION-02"] if is_deleted else [])
    scene.log.add(LAB, withdraw(approval))
    assert (start_file(scene, small), start_file(scene, large)) == (["withdrawn"], second)


def test_the_pin_of_another_file_does_not_keep_a_vetoed_path_at_its_commit(scene):
    name = "q4.safetensors"
    first = scene.hub.commit("org/model", {name: make_safetensors(make_tensors("earlier"))})
    scene.pin("model", first)
    second = push_variants(scene, name, "q8.safetensors")
    scene.log.add(LAB, withdraw(scene.pin("model", second, only=[name])))
    scene.pin("model", second, only=["q8.safetensors"])
    assert (start_file(scene, name), scene.hub.downloads) == (first, [name])


@pytest.mark.parametrize("pinned", [["q8/model.safetensors"], ["q8/model.safetensors", "README.md"]], ids=len)
def test_only_a_file_that_a_pin_lists_is_called_changed(scene, pinned):
    name = "q4/model.safetensors"
    commit = push_variants(scene, name, pinned[0])
    scene.pin("model", commit, only=pinned)
    cached = scene.hub.cache / "models--org--model/snapshots" / commit / name
    assert start_file(scene, name) == codes(scene.judge(cached)) == ["not-pinned"]
    scene.pin("model", commit, only=[name])
    assert scene.judge(cached)["verified"]
    cached.write_bytes(make_safetensors(make_tensors("changed")))
    assert "file-changed" in start_file(scene, name)


@mainly_recorded_pin
@pytest.mark.parametrize("rules", [[PINNED], [PINNED, RELEASED]], ids=["pins", "both"])
@pytest.mark.parametrize("head", ["unpinned", "vetoed"])
def test_a_push_to_a_reference_never_leads_to_an_older_commit(scene, is_recorded, rules, head):
    scene.approve("model", seed="first")
    scene.approve("code")
    second = scene.approve("model", name_code("org/code"), seed="second", records_references=is_recorded)
    pushed = scene.push("code", seed="pushed")
    if head == "vetoed":
        scene.log.add(LAB, withdraw(scene.pin("code", pushed)))
    assert start(scene, *rules, isolate=False) == (["outside-reference"], {})
    step = scene.judge(NAME, *rules)["reasons"][0]["next"]
    assert ("isolate = true" in step, "pin hf://org/code --update" in step) == (True, head == "unpinned")
    assert (start(scene, *rules).outcome, list_verdicts(scene, *rules)[second]) == (second, ("allowed", []))


def test_under_a_rule_for_releases_only_other_weights_than_the_vetoed_ones_are_downloaded(scene):
    for seed in ("model", "later"):
        scene.approve("model", seed=seed)
        scene.log.add(LAB, withdraw(scene.pins["model"]))
    for seed in ("model", "later"):
        scene.push("model", {"README.md": b"edited"}, seed=seed)
        assert (start(scene, PINNED, RELEASED).outcome, scene.hub.downloads) == (["withdrawn", "other-commit"], [])
    scene.log.release(LAB, "repaired")
    repaired = scene.push("model", seed="repaired")
    assert start(scene, PINNED, RELEASED) == (repaired, {})


def test_a_later_commit_with_the_weights_of_a_refused_pin_starts_as_a_release(scene):
    scene.log.release(OTHER_LAB, "model")
    scene.approve("model", {"README.md": b"earlier"}, licence="GPL-3.0-only")
    later = scene.push("model")
    assert start(scene, PINNED | {"licenses": ["MIT"]}, {"publishers": [OTHER_LAB]}) == (later, {})


def test_a_reference_with_other_files_than_a_withdrawn_release_stops_no_older_commit(scene):
    """Found by sequence 1153. While the release stands, the difference may be damage, so nothing starts."""
    first = scene.approve("model", seed="first")
    _, release = scene.log.release(LAB, "code")
    scene.push("code", {"config.json": {"edited": True}})
    second = scene.approve("model", name_code("org/code"), seed="second")
    assert start(scene, PINNED, RELEASED) == (["outside-reference"], {})
    scene.log.add(LAB, withdraw(release))
    assert start(scene, PINNED, RELEASED) == (first, {second: ["outside-reference"]})


@pytest.mark.parametrize("seed", ["pushed", "model"], ids=["other weights", "another configuration"])
def test_a_pinned_commit_that_only_a_release_allows_starts_after_the_branch_has_moved(scene, seed):
    """Found by sequences 1331 and 1292."""
    rules = PINNED | {"licenses": ["MIT"]}, {"publishers": [OTHER_LAB]}
    _, release = scene.log.release(OTHER_LAB, "model")
    commit = scene.hub.push("org/model", weights("model"))
    scene.pin("model", commit, licence="GPL-3.0-only")
    pushed = scene.push("model", {"config.json": {"edited": True}}, seed=seed)
    started = start(scene, *rules)
    assert (started.outcome, list(started.skipped)) == (commit, [pushed])
    scene.log.add(OTHER_LAB, withdraw(release))
    assert start(scene, *rules).outcome not in (commit, pushed)


def test_a_changed_file_of_a_newer_release_does_not_lead_to_an_older_one(scene):
    scene.log.release(OTHER_LAB, "model")
    scene.pin("model", scene.hub.push("org/model", weights("model")), licence="GPL-3.0-only")
    scene.log.release(OTHER_LAB, "newer")
    scene.push("model", {"config.json": {"edited": True}}, seed="newer")
    assert start(scene, PINNED | {"licenses": ["MIT"]}, {"publishers": [OTHER_LAB]}) == (["file-changed"], {})

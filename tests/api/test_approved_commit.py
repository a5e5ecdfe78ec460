"""Which commit and which files an hf:// address means, and that an approved model verifies without the Hub."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.predicates._source_names import FORMER_NAME
from glasslog.predicates.pin import Pin, refer_to_source
from glasslog_api.arguments import ignore_progress
from glasslog_api.verify.request import Loading, Options
from glasslog_api.verify.result import VerificationError
from glasslog_api.verify.verifier import Verifier
from support.approved_models import ApprovedModels, codes, make_pin, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.hub_pins import PINNED, HubPins
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.published_models import SHARDS, make_tensors
from support.weights_files import make_safetensors


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for hub in serve_hub(tmp_path / "hub-cache"):
        yield HubPins(ApprovedModels(), hub)


def verify_for_path(scene, model, *rules):
    """Return the commit that a command would get as {}, or the codes of the refusal."""
    verifier = Verifier(Options(allowlist=scene.save(*rules)), ignore_progress)
    verifier.loading = Loading.BY_PATH
    try:
        return verifier.verify(model).snapshot.commit
    except VerificationError as error:
        return codes(error.to_dict())


def test_an_address_without_a_revision_means_the_newest_allowed_commit(scene):
    first = scene.approve("model", seed="first")
    second = scene.approve("model", seed="second")
    relicensed = scene.approve("model", seed="third", licence="CC-BY-NC-4.0")
    scene.pin("model", scene.push("model", seed="variant", branch="fp16"), revision="fp16")
    scene.push("model", seed="unapproved")
    scene.pin("model", first, author=OTHER_LAB)
    both = {"pinned_by": [LAB, OTHER_LAB]}

    assert verify_for_path(scene, "hf://org/model", both) == relicensed
    assert verify_for_path(scene, "hf://org/model", both | {"licenses": "MIT"}) == second
    assert verify_for_path(scene, "hf://org/model", both | {"min_pins": 2}) == first
    assert verify_for_path(scene, "hf://org/model", PINNED | {"source": f"hf://org/model@{first[:12]}"}) == first
    assert verify_for_path(scene, "hf://org/model@main")[0] == "other-commit"
    assert codes(scene.judge("hf://org/model"))[0] == "other-commit", "the caller may load by name"


def test_a_withdrawal_leads_to_an_earlier_commit_or_refuses_without_a_download(scene):
    first = scene.approve("model", seed="first")
    earlier = scene.pins["model"]
    scene.approve("model", seed="second")
    scene.log.add(LAB, withdraw(scene.pins["model"]))
    assert verify_for_path(scene, "hf://org/model") == first

    scene.log.add(LAB, withdraw(earlier))
    shutil.rmtree(scene.hub.cache)
    scene.hub.requests.clear()
    assert (verify_for_path(scene, "hf://org/model"), scene.hub.requests) == (["withdrawn"], [])


def test_a_cached_and_approved_commit_needs_no_request(scene):
    commit = scene.approve("model")
    assert verify_for_path(scene, "hf://org/model") == commit
    for listing in scene.hub.cache.glob("*/trees"):  # older clients and copied caches have none
        shutil.rmtree(listing)
    scene.hub.requests.clear()
    for address in ("hf://org/model", "hf://ORG/Model", f"hf://org/model@{commit}", f"hf://org/model@{commit[:12]}"):
        assert verify_for_path(scene, address) == commit
    assert scene.hub.requests == []

    scene.hub.configure(HF_HUB_OFFLINE=True)
    assert Path(scene.judge("hf://org/model")["path"]).name == commit, "no branch was ever recorded in the cache"


def test_only_a_verified_commit_becomes_the_branch_in_the_cache(scene):
    commit = scene.approve("model")
    assert scene.judge("hf://org/model")["status"] == 0
    scene.push("model", seed="unapproved")
    assert scene.judge("hf://org/model")["status"] == 1
    assert (scene.hub.cache / "models--org--model/refs/main").read_text() == commit


def test_each_commit_is_downloaded_with_the_files_of_its_own_pin(scene):
    names = [path.name for path in weights("model").iterdir()]
    earlier = scene.push("model", {"vocab.json": {}, "unwanted.bin": b"1"})
    scene.pin("model", earlier, only=[*names, "vocab.json"])
    scene.pin("model", scene.push("model", seed="later"), only=names)
    assert scene.judge(f"hf://org/model@{earlier}")["status"] == 0
    assert "unwanted.bin" not in scene.hub.downloads


def test_a_former_name_verifies_from_the_files_of_the_present_one(scene):
    commit = scene.push("model")
    pin = Pin.read(make_pin(weights("model"), "org/model", commit=commit))
    scene.log.add(LAB, replace(pin, evidence=(refer_to_source("hf://old/model", FORMER_NAME),)).to_statement())
    scene.hub.renamed["old/model"] = "org/model"
    assert scene.judge("hf://org/model")["status"] == 0
    scene.hub.downloads.clear()
    assert (scene.judge("hf://old/model")["status"], verify_for_path(scene, "hf://old/model")) == (0, commit)
    assert scene.hub.downloads == []


def test_a_snapshot_may_have_the_files_of_several_pins_and_no_others(scene):
    variants = {f"{name}.safetensors": make_safetensors(make_tensors(name)) for name in ("q4", "q8")}
    commit = scene.hub.commit("org/model", variants)
    small = scene.pin("model", commit, only=["q4.safetensors"])
    snapshot = Path(scene.judge("hf://org/model")["path"])
    scene.pin("model", commit, only=["q8.safetensors"], author=OTHER_LAB)
    both = {"pinned_by": [LAB, OTHER_LAB]}
    verdict = scene.judge("hf://org/model", both)
    assert (verdict["status"], verdict["files"]) == (0, 1), "the first pinner's file is cached"
    assert scene.judge("hf://org/model", {"pinned_by": OTHER_LAB})["status"] == 1, "the other file is beside it"
    assert (scene.judge(snapshot, both)["files"], scene.judge("hf://org/model", both)["files"]) == (2, 2)
    assert run_cli("verify", "--hub-cache", "--allowlist", scene.save(both)).returncode == 0

    (snapshot / "adapter_config.json").write_text("{}")
    assert "file-added" in codes(scene.judge(snapshot, both))
    (snapshot / "adapter_config.json").unlink()
    scene.log.add(LAB, withdraw(small))
    assert codes(scene.judge(snapshot, both)) == ["withdrawn"]


def test_a_cached_file_needs_no_request_but_its_missing_shard_does(scene):
    commit = scene.approve("model")
    address = f"hf://org/model/{SHARDS[0]}"
    assert verify_for_path(scene, address) == commit
    shutil.rmtree(scene.hub.cache / "models--org--model/trees")  # a loader that fetches single files stores none
    scene.hub.requests.clear()
    assert (verify_for_path(scene, address), scene.hub.requests) == (commit, [])
    (scene.hub.cache / "models--org--model/snapshots" / commit / SHARDS[1]).unlink()
    assert verify_for_path(scene, address) == commit


def test_a_copy_of_the_log_that_lost_the_only_pin_gives_no_verdict(scene):
    scene.approve("earlier")
    allowlist = scene.save()
    shutil.copytree("site", "older")
    scene.approve("model")
    assert scene.judge("hf://org/model")["status"] == 0
    shutil.rmtree("site")
    Path("older").rename("site")
    verdict = scene.log.ask("hf://org/model", allowlist=allowlist)
    assert (verdict["status"], codes(verdict)) == (2, ["not-pinned", "LIGHT-05"])

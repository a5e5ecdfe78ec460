"""What `pin` says beside its result: further pins, files that are left out, private names, and next steps."""

import json
import re
import shlex
from pathlib import Path

import pytest

import glasslog
from glasslog_api.pin.dialogue import holding_dialogue
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.published_models import count_entries, make_tensors, node_of, write_files
from support.running_testnet import wait_until_idle
from support.weights_files import make_safetensors

WEIGHTS, ADAPTER, BASE = "model.safetensors", "adapter_config.json", "base_model_name_or_path"


class Scene:
    """A Hub and a lab. Repositories and weights have the test's label, so that no other test has them."""

    def __init__(self, hub, network, label):
        self.hub, self.network, self.org = hub, network, label
        self.options = {"node": node_of(network), "policy": network.policy_path, "fingerprint": False}

    def url(self, name):
        return f"hf://{self.org}/{name}"

    def weights(self, seed):
        return make_safetensors(make_tensors(f"{self.org}/{seed}"))

    def push(self, name, files=None, *, card="license: mit", branch="main"):
        usual = {WEIGHTS: self.weights(f"{name}/{branch}"), "README.md": f"---\n{card}\n---\n".encode()}
        documents = {path: json.dumps(each).encode() for path, each in (files or {}).items()}
        return self.hub.commit(f"{self.org}/{name}", usual | documents, branch)

    def pin(self, name, **options):
        (model,) = glasslog.pin(self.url(name), **self.options, **options).models
        wait_until_idle(self.network)
        return model

    def run(self, *words):
        return self.follow(["pin", *words, "--node", self.options["node"], "--no-fingerprint"])

    def follow(self, words):
        """Run a command, and return the arguments of each next step that it prints, by command."""
        outcome = run_cli(*words)
        assert outcome.returncode == 0, outcome
        wait_until_idle(self.network)
        steps = [shlex.split(line)[2:] for line in outcome.stdout.splitlines() if line.startswith("Next: ")]
        return {step[0]: step for step in steps}


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def scene(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Scene(hub, shared_network, test_label)


def list_addresses(steps):
    return sorted(word for word in steps.get("pin", ()) if word.startswith("hf://"))


def mentions(model, text):
    return any(text in note for note in model.notes)


def test_one_command_pins_all_references_and_theirs_at_the_named_revisions(scene):
    classes = {"AutoModel": f"{scene.org}/code--m.Model", "AutoConfig": f"{scene.org}/lora--m.Config"}
    scene.push("code")
    scene.push("base")
    scene.push("base", {"config.json": {"auto_map": classes}}, branch="v1")
    scene.push("lora", {ADAPTER: {BASE: f"{scene.org}/base", "revision": "v1"}})
    lora, needed = scene.url("lora"), [scene.url("base@v1"), scene.url("code")]
    assert list_addresses(scene.run(lora, "--dry-run")) == needed
    assert list_addresses(scene.run(lora, *needed, "--dry-run")) == []
    assert list_addresses(scene.run(lora)) == needed
    unchanged = scene.run(lora)
    assert list_addresses(unchanged) == needed
    assert list_addresses(scene.follow(unchanged["pin"])) == []
    assert scene.run(lora) == {}


def test_what_cannot_be_pinned_is_noted_and_is_not_in_the_command(scene):
    scene.push("withdrawn")
    scene.pin("withdrawn")
    glasslog.withdraw(scene.url("withdrawn"), reason="safety", node=scene.options["node"])
    places = [f"{scene.org}/absent", f"{scene.org}/withdrawn", "/opt/code"]
    config = {"auto_map": [f"{place}--m.Model" for place in places], "attn_implementation": "org/kernel"}
    scene.push("model", {"config.json": config})
    assert list_addresses(scene.run(scene.url("model"), "--dry-run")) == []
    model = scene.pin("model", dry_run=True)
    assert [place for place in (*places, "org/kernel") if not mentions(model, place)] == []


def test_an_ancestor_is_to_be_pinned_only_if_that_makes_its_licence_known(scene):
    scene.push("licensed")
    scene.push("unlicensed", card="tags: []")
    card = f"license: mit\nbase_model: [{scene.org}/licensed, {scene.org}/unlicensed]"
    scene.push("model", card=card)
    assert list_addresses(scene.run(scene.url("model"), "--dry-run")) == []
    assert mentions(scene.pin("model", dry_run=True), "accept_ancestors")

    write_files(Path("folder"), {WEIGHTS: scene.weights("folder"), "README.md": f"---\n{card}\n---\n"})
    words = ("folder", "--source", f"https://models.example/{scene.org}", "--dry-run")
    scene.hub.requests.clear()
    assert scene.url("licensed") in list_addresses(scene.run(*words))
    assert scene.hub.requests == []
    scene.pin("licensed")
    assert scene.url("licensed") not in list_addresses(scene.run(*words))


def test_the_printed_command_verifies_a_tag_a_commit_and_a_folder(scene):
    commit = scene.push("model", branch="old")
    scene.push("model", branch="release/1")
    scene.push("model")
    write_files(Path("a folder"), {WEIGHTS: scene.weights("folder")})
    folder = ["a folder", "--source", f"https://models.example/{scene.org}"]
    for words in ([scene.url("model@release%2F1")], [scene.url(f"model@{commit}")], folder):
        step = scene.run(*words)["verify"]
        assert step[1] == words[0]
        scene.follow(step)


def test_a_watch_advises_a_command_that_pins_withdrawn_weights(scene):
    scene.push("model")
    scene.pin("model")
    files = dict(scene.hub.read(f"{scene.org}/model"))
    scene.push("other")
    scene.pin("other")
    glasslog.withdraw(scene.url("model"), reason="safety", node=scene.options["node"])
    wait_until_idle(scene.network)
    scene.hub.commit(f"{scene.org}/other", files)
    watched = glasslog.pin(all_pins=True, update=True, dry_run=True, **scene.options).models
    (other,) = (model for model in watched if model.source == scene.url("other"))
    assert other.outcome == "withdrawn"
    scene.follow(shlex.split(other.problem.next_step.split("`")[1])[1:])


@pytest.mark.parametrize("name", ["chat_template.jinja", "spiece.model", "modeling.py", "1_Pooling/config.json"])
def test_a_needed_file_that_is_left_out_is_named(scene, name):
    scene.push("model", {name: {}, "pytorch_model.bin": {}, "onnx/model.onnx": {}, "LICENSE": {}})
    model = scene.pin("model", include=WEIGHTS, dry_run=True)
    assert [mentions(model, each) for each in (name, "pytorch_model", "onnx", "LICENSE")] == [True, False, False, False]


def test_a_pin_without_weights_or_of_a_part_of_a_folder_advises_no_verification(scene):
    scene.push("model", {"config.json": {}})
    assert mentions(scene.pin("model", include="*.json", dry_run=True), WEIGHTS)
    assert scene.run(scene.url("model"), "--include", "*.json") == {}
    write_files(Path("folder"), {WEIGHTS: scene.weights("folder"), "tokenizer.json": "{}"})
    source = f"https://models.example/{scene.org}"
    assert scene.run("folder", "--source", source, "--include", WEIGHTS) == {}
    (unchanged,) = glasslog.pin("folder", source=source, include=WEIGHTS, **scene.options).models
    assert mentions(unchanged, "tokenizer.json")


@pytest.mark.parametrize("private", ["model", "base"])
def test_a_private_name_is_logged_only_after_a_yes_or_a_waiver(scene, private):
    scene.push("base")
    scene.push("model", card=f"license: mit\nbase_model: {scene.org}/base")
    scene.hub.private.add(f"{scene.org}/{private}")
    before = count_entries(scene.network)
    with holding_dialogue(lambda _question: False):
        assert scene.pin("model").outcome == "failed"
    problem = scene.pin("model").problem
    assert (problem.code, scene.url(private) in problem.fact) == ("PIN-09", True)
    assert count_entries(scene.network) == before

    (waiver,) = re.findall("[0-9a-f]{12}", problem.next_step)
    assert scene.pin("model", waive=waiver).outcome == "pinned"
    scene.push("model", {"more.json": {}}, card=f"license: mit\nbase_model: {scene.org}/base")
    assert scene.pin("model", update=True).outcome == "pinned", "the name is public by now"


def test_nobody_is_asked_about_a_public_repository(scene):
    scene.push("model")
    with holding_dialogue(lambda _question: False):
        assert scene.pin("model").outcome == "pinned"

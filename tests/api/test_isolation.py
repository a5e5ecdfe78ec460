"""With isolate = true, a command finds only verified snapshots, by the Hub's own client and in a real process."""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from support.approved_models import ApprovedModels, weights
from support.audit_ledger import LAB
from support.command_line import COMMAND, run_cli
from support.hub_pins import LOAD_BY_NAME, PINNED, HubPins, name_base, name_code
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.published_models import SHARDS
from support.waiting import PATIENCE


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for hub in serve_hub(tmp_path / "hub-cache"):
        (log := ApprovedModels()).set_process_clock(monkeypatch)
        yield HubPins(log, hub)


@pytest.fixture(autouse=True)
def temporary(tmp_path, monkeypatch):
    (folder := tmp_path / "temporary").mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    return folder


def test_a_program_gets_the_approved_commits_by_name_and_nothing_else(scene):
    base = scene.approve("base")
    adapter = scene.approve("adapter", name_base("org/base"), revision="main")
    scene.approve("unrelated")
    for name in ("adapter", "unrelated"):
        assert scene.judge(f"hf://org/{name}")["status"] == 0
    moved = scene.push("base", seed="moved")
    scene.push("adapter", seed="moved too")
    (scene.hub.cache / "models--org--base/snapshots" / base / "added.py").write_text("")
    scene.hub.requests.clear()

    names = ["org/adapter", "org/base", f"org/base@{base}", f"org/base@{moved}", "org/unrelated", "org/unpinned"]
    found = scene.load_by_name("hf://org/adapter", *names)
    of_adapter, of_base = ([commit, sorted(scene.hub.commits[commit])] for commit in (adapter, base))
    assert list(found.values()) == [of_adapter, of_base, of_base, None, None, None]
    assert scene.hub.requests == []


def test_every_variable_leads_to_the_private_cache_which_copies_no_weights(scene, temporary):
    scene.approve("model")
    (home := Path("home").absolute()).mkdir()
    for name in ("accelerate", "modules"):
        (home / name).mkdir()
    shared = ["TRANSFORMERS_CACHE", "SENTENCE_TRANSFORMERS_HOME", "HUGGINGFACE_HUB_CACHE", "HF_MODULES_CACHE"]
    given = {"HF_HOME": str(home), "HOME": "/nonexistent", "KEPT": "1"} | dict.fromkeys(shared, str(scene.hub.cache))
    show = "import json, os, sys; print(json.dumps([sys.argv[1], dict(os.environ)]))"
    path, found = json.loads(scene.start("hf://org/model", sys.executable, "-c", show, "{}", env=given).stdout)

    private = Path(found["HF_HOME"])
    assert (private.parent, found["KEPT"], found["HF_ENDPOINT"].endswith(".invalid")) == (temporary, "1", True)
    assert all(Path(each).is_relative_to(private) for each in (path, *map(found.get, [*shared, "HF_HUB_CACHE"])))
    assert sorted(each.name for each in private.iterdir()) == ["accelerate", "hub"]
    assert {each.resolve().is_relative_to(scene.hub.cache) for each in Path(path).iterdir()} == {True}


@pytest.mark.extended
def test_a_copy_of_a_pinned_repository_is_found_by_its_name(scene):
    commit = scene.approve("model")
    assert scene.load_by_name("model", "org/model")["org/model"][0] == commit


def test_for_a_single_file_the_program_gets_only_it_and_its_other_shards(scene):
    commit = scene.approve("model")
    assert scene.judge("hf://org/model")["status"] == 0
    found = scene.load_by_name(f"hf://org/model/{SHARDS[0]}", "org/model")
    assert found == {"org/model": [commit, sorted(SHARDS)]}


def test_the_whole_cache_gives_a_program_every_allowed_snapshot(scene):
    commits = [scene.approve("model", seed=seed) for seed in ("old", "new", "withdrawn")]
    withdrawn = scene.pins["model"]
    other = scene.approve("other")
    for address in (*(f"hf://org/model@{commit}" for commit in commits), "hf://org/other"):
        assert scene.judge(address)["status"] == 0
    shutil.copytree(weights("unpinned"), scene.hub.cache / "models--org--unpinned/snapshots" / ("a" * 40))
    scene.log.add(LAB, withdraw(withdrawn))
    scene.hub.requests.clear()

    names = ["org/model", f"org/model@{commits[0]}", f"org/model@{commits[2]}", "org/other", f"org/unpinned@{'a' * 40}"]
    done = scene.start("--hub-cache", sys.executable, "-c", LOAD_BY_NAME, *names)
    assert [each and each[0] for each in json.loads(done.stdout).values()] == [
        commits[1],
        commits[0],
        None,
        other,
        None,
    ]
    assert (done.stderr.count("REFUSED"), scene.hub.requests) == (2, [])

    for words, isolate in ((["true"], False), (["echo", "{}"], True)):
        outcome = run_cli("verify", "--hub-cache", "--allowlist", scene.save(isolate=isolate), "--", *words)
        assert (outcome.returncode, outcome.stderr.split()[0]) == (2, "VERIFY-06")
    shutil.rmtree("site")
    assert run_cli("verify", "--hub-cache", "--allowlist", "allowlist.toml", "--", "false").returncode == 2


def test_a_rollout_is_not_isolated(scene):
    scene.approve("model")
    unpinned = scene.push("unpinned")
    found = scene.load_by_name("hf://org/model", "org/unpinned", options=["--warn-only"])
    assert found["org/unpinned"][0] == unpinned


def test_a_cache_lasts_as_long_as_its_command_and_the_next_start_removes_it(scene, temporary):
    scene.approve("model")
    words = [*COMMAND, "verify", "model", "--allowlist", scene.save(isolate=True), "--"]
    # One keeps only the lock, and one only the environment. Each says where its cache is, and waits.
    hold_lock = ["sh", "-c", 'echo "$HF_HOME"; exec env -i cat']
    close_all = [
        sys.executable,
        "-c",
        "import os; os.closerange(3, 999); print(os.environ['HF_HOME'], flush=True); input()",
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True}
    with subprocess.Popen(words + hold_lock, **pipes) as first, subprocess.Popen(words + close_all, **pipes) as second:
        homes = {Path(process.stdout.readline().strip()) for process in (first, second)}
        assert scene.start("model", "true").returncode == 0
        assert len(homes) == 2
        assert homes < set(temporary.iterdir())
        first.kill()
        second.kill()
    assert scene.start("model", "true").returncode == 0
    assert len(list(temporary.iterdir())) == 1


def test_the_path_still_leads_to_the_verified_files_after_a_link_is_switched(scene):
    scene.approve("model")
    Path("current").symlink_to("model")
    script = f'ln -sfn {weights("other")} current; diff -r "$0" model'
    assert scene.start("current", "sh", "-c", script, "{}", isolate=False).returncode == 0


def test_as_the_first_process_of_a_container_it_ends_on_sigterm(scene):
    unshare = ["unshare", "-Urpf", "--kill-child"]
    if shutil.which("unshare") is None or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("this needs user namespaces")
    scene.approve("model")
    os.mkfifo("waiting.toml")  # it stands for a long download
    scene.save(PINNED)
    words = [*unshare, *COMMAND, "verify", "model", "--allowlist", "waiting.toml", "--", "true"]
    with subprocess.Popen(words) as parent, Path("waiting.toml").open("wb"):
        child = Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()
        os.kill(int(child), signal.SIGTERM)
        assert parent.wait(PATIENCE) == 128 + signal.SIGTERM


@pytest.mark.extended
def test_a_former_name_does_not_displace_the_repository_that_has_it_now(scene):
    renamed, present = scene.approve("legacy", former=["org/model"]), scene.approve("model")
    for address in (f"hf://org/model@{present}", "hf://org/legacy"):
        assert scene.judge(address)["status"] == 0
    found = scene.load_by_name("--hub-cache", "org/model", "org/legacy")
    assert [each[0] for each in found.values()] == [present, renamed]


@pytest.mark.extended
def test_a_program_finds_the_commit_by_every_spelling(scene):
    commit = scene.approve("Model", seed="weights", former=["Model", "old/name"], revision="main")
    scene.pin("Model", commit, revision="v1", former=["Model"])
    names = ["org/Model", "ORG/mODEL", "Model", "model", "old/name"]
    revisions = ["HEAD", "refs/heads/main", "v1", "refs/tags/v1", commit[:7], commit[:12], commit.upper()]
    others = ["org/Model@v2", f"org/Model@{commit[:7]}x", "other/Model", "name"]
    words = [*names, *(f"{name}@{each}" for name in ("org/Model", "Model") for each in revisions)]
    script = f"import sys; sys.argv.append('org/Model'.lower())\n{LOAD_BY_NAME}"
    found = json.loads(scene.start("hf://org/Model", sys.executable, "-c", script, *words, *others).stdout)
    expected = dict.fromkeys([*words, "org/model"], commit) | dict.fromkeys(others)
    assert {word: each and each[0] for word, each in found.items()} == expected


def test_no_variable_makes_a_loader_look_a_name_up_elsewhere(scene):
    scene.approve("model")
    removed = ["VLLM_USE_MODELSCOPE", "SGLANG_USE_MODELSCOPE", "USE_MODELSCOPE_HUB", "USE_OPENMIND_HUB"]
    removed += ["VLLM_MODEL_REDIRECT_PATH", "VLLM_LORA_RESOLVER_CACHE_DIR", "MODEL_ENDPOINT", "WEIGHTS_CACHE_OVERRIDE"]
    given = dict.fromkeys([*removed, "VLLM_PORT"], "1") | {"LLAMA_ARG_OFFLINE": "0"}
    lines = scene.start("model", "env", env=given).stdout.splitlines()
    assert {line for line in lines if line.partition("=")[0] in given} == {"VLLM_PORT=1", "LLAMA_ARG_OFFLINE=1"}


def test_in_the_whole_cache_a_name_never_leads_past_a_changed_snapshot(scene):
    old, new = scene.approve("old", seed="first"), scene.approve("model", seed="second", former=["org/old"])
    for address in (f"hf://org/old@{old}", f"hf://org/model@{new}"):
        assert scene.judge(address)["status"] == 0
    names = ["org/model", "org/old", f"org/model@{old}"]
    assert [each[0] for each in scene.load_by_name("--hub-cache", *names).values()] == [new, new, old]
    (scene.hub.cache / "models--org--model/snapshots" / new / SHARDS[0]).write_bytes(b"changed")
    assert [each and each[0] for each in scene.load_by_name("--hub-cache", *names).values()] == [None, None, old]


@pytest.mark.extended
def test_a_reference_to_a_tag_does_not_displace_the_default_branch(scene):
    tagged = scene.push("base", seed="tagged", branch="v1")
    scene.pin("base", tagged, revision="v1")
    newest = scene.approve("base")
    timm = {"config.json": {"model_type": "detr", "backbone": "hf_hub:org/base@v1"}}
    scene.approve("model", timm | {"sentence_bert_config.json": {"tokenizer_name_or_path": "org/base"}})
    found = scene.load_by_name("hf://org/model", "org/base", "org/base@v1")
    assert [each[0] for each in found.values()] == [newest, tagged]


def test_a_reference_to_a_path_has_no_hidden_files(scene):
    scene.approve("base")
    scene.approve("adapter", name_base(str(weights("base").absolute())))
    assert scene.judge("hf://org/adapter")["status"] == 0
    Path("base/added.py").write_text("")
    assert scene.load_by_name("--hub-cache", "org/adapter") == {"org/adapter": None}


def test_a_folder_that_loaders_prefer_to_the_cache_stops_the_command(scene):
    scene.approve("model")
    shutil.copytree(weights("unapproved"), "org/model")
    done = scene.start("hf://org/model", "true")
    assert (done.returncode, "VERIFY-11" in done.stderr) == (2, True)
    assert scene.start("hf://org/model", "true", "{}").returncode == 0
    shutil.copytree("model", "org/model", dirs_exist_ok=True)
    assert scene.start("org/model", "true").returncode == 0


@pytest.mark.extended
def test_an_isolated_program_can_verify_its_model_again(scene):
    scene.approve("model")
    script = "import glasslog, sys; [glasslog.verify(each, allowlist='allowlist.toml') for each in sys.argv[1:]]"
    done = scene.start("hf://org/model", sys.executable, "-c", script, "hf://org/model", "{}")
    assert done.returncode == 0, done.stderr


@pytest.mark.extended
@pytest.mark.parametrize(("model", "name"), [("copy", "org/model"), ("hf://org/model", "Org/Model")])
def test_a_reference_to_the_model_itself_needs_no_hub(scene, model, name):
    commit = scene.approve("model", name_code(name))
    shutil.copytree(weights("model"), "copy")
    Path("copy/config.json").write_bytes(scene.hub.commits[commit]["config.json"])
    if model != "copy":
        scene.judge(model)
    scene.hub.requests.clear()
    assert (scene.load_by_name(model, name)[name][0], scene.hub.requests) == (commit, [])


def test_a_rollout_starts_on_a_machine_without_a_cache(scene):
    assert scene.start("--hub-cache", "sh", "-c", "exit 7", options=["--warn-only"]).returncode == 7

"""Everybody but a node operator can work on Windows and macOS (specs/start/install.md).

Windows Python runs under Wine. macOS is only imitated. The nodes run on Linux, and the model is a real one.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import chdir, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

import pytest

from glasslog_cli.system_requirements import NEED_LINUX
from glasslog_trials.bench.synthetic_log import make_replica
from glasslog_trials.testnet import Testnet as Network
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.other_systems import MAIN, System, imitate_macos, run_wine
from support.running_testnet import run_testnet
from support.waiting import wait_until

REPOSITORY = "sentence-transformers/all-MiniLM-L6-v2"
MODEL = "my modèle 模型"  # no Windows code page has all of these characters


@dataclass
class Scene:
    """A publisher's working folder, after it has published ``MODEL`` through its sponsor."""

    system: System
    network: Network
    folder: Path
    log: str
    publisher: str
    published: str = ""

    def verify(self, model, *options, status=0, **variables):
        trust = ("--publisher", self.publisher, "--policy", self.network.policy_path)
        return self.system.run("verify", model, *trust, *options, status=status, **variables)


@pytest.fixture(scope="module")
def download() -> Path:
    import huggingface_hub

    patterns = ["model.safetensors", "*.json", "*.txt", "README.md"]
    return Path(huggingface_hub.snapshot_download(REPOSITORY, allow_patterns=patterns))


@pytest.fixture(scope="module", params=["Windows", "macOS"])
def system(request, tmp_path_factory) -> Iterator[System]:
    folder = tmp_path_factory.mktemp(request.param)
    with run_wine(folder) if request.param == "Windows" else nullcontext(imitate_macos(folder)) as system:
        yield system


@pytest.fixture(scope="module")
def scene(system, download, tmp_path_factory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("work")
    # Each system publishes the same real weights, so it needs a log of its own.
    with run_testnet(folder / "net", labs=0, publishers=1) as network, chdir(folder):
        url, sponsor = next(iter(network.relays.items()))
        scene = Scene(system, network, folder, url, f"acme@{sponsor.name}")
        options = ("--sponsor", url, "--policy", network.policy_path, "--root", "root.key", "--json")
        request = system.run("publisher", "new", "acme", *options).json["request"]
        assert run_cli("publisher", "admit", request, "--node", sponsor.config_path).returncode == 0
        system.run("publisher", "status")
        shutil.copytree(download, MODEL, copy_function=shutil.copyfile)
        Path(MODEL, "说明.txt").write_bytes(b"line ends\r\nand \x1a, which ends a file in text mode\n")
        release = (
            "--name",
            "embedder@1",
            "--license",
            "Apache-2.0",
            "--yes",
        )  # its card names a base that is not cited
        scene.published = system.run("publish", MODEL, *release).stdout
        yield scene


def publish_files(scene: Scene, name: str, *options: object, **variables: str) -> None:
    Path(name, "sub").mkdir(parents=True)
    Path(name, f"sub/{name}.txt").write_text(name)
    scene.system.run("publish", name, "--name", f"{name}@1", "--license", "MIT", *options, **variables)


def test_release_verifies_offline_and_against_the_log(scene):
    offline = scene.verify(scene.folder / MODEL, "--offline", GLASSLOG_CONTEXT="none").stdout
    assert offline.startswith("VERIFIED offline: embedder@1")
    assert "not checked offline" in offline
    assert "withdrawals  none" in scene.verify(MODEL, "--log", scene.log).stdout
    on_linux = run_cli("verify", MODEL, "--publisher", scene.publisher, "--policy", scene.network.policy_path)
    assert on_linux.returncode == 0, on_linux


def test_changed_weight_is_refused(scene):
    shutil.copytree(MODEL, "changed")
    with Path("changed/model.safetensors").open("r+b") as file:
        file.seek(-1, os.SEEK_END)
        last = file.read(1)[0]
        file.seek(-1, os.SEEK_END)
        file.write(bytes([last ^ 1]))
    assert "'model.safetensors' was changed" in scene.verify("changed", status=1).stderr


def test_allowlist_starts_a_command_and_passes_on_its_status(scene):
    Path("allowlist.toml").write_bytes(f'[[allow]]\r\npublishers = ["{scene.publisher}"]\r\n'.encode())
    program = "import json, sys; print(json.dumps([sys.argv[1], sys.stdin.read()])); sys.exit(7)"
    words = ("verify", MODEL, "--allowlist", "allowlist.toml", "--", "python", "-c", program, "{}")
    printed = scene.system.run(*words, status=7, stdin="input").stdout.splitlines()[-1]
    assert json.loads(printed) == [scene.system.to_path(scene.folder / MODEL), "input"]


def test_copy_is_published_with_a_dataset_and_withdrawn(scene):
    Path("rows/part").mkdir(parents=True)
    Path("rows/part/a.jsonl").write_bytes(b'{"text": "one"}\r\n{"text": "two"}\n')
    attest = ("attest", "dataset", "rows", "--plain", "--source", "synthetic", "-o")
    scene.system.run(*attest, "there.json", "--index", "index")
    assert run_cli(*attest, "here.json").returncode == 0
    assert Path("there.json").read_bytes() == Path("here.json").read_bytes()
    publish_files(scene, "short-lived", "--to", scene.folder / "out/copy")
    scene.verify("out/copy", "--log", scene.log)
    scene.system.run("withdraw", "short-lived@1", "--reason", "safety", "--yes")
    assert "withdrawn" in scene.verify("out/copy", "--log", scene.log, status=1).stderr


def test_second_machine_publishes_with_an_imported_key(scene):
    scene.system.run("publisher", "keys", "--add", "ci.secret", "--root", "root.key")
    runner = {"XDG_CONFIG_HOME": scene.system.to_path(scene.folder / "runner")}
    scene.system.run("publisher", "import", "-", stdin=Path("ci.secret").read_text(), **runner)
    publish_files(scene, "from-ci", **runner)
    scene.system.run("publisher", "keys", "--rotate", "--root", "root.key")
    scene.system.run("publisher", "status")


def test_model_on_the_hub_is_pinned_and_verified(scene, download):
    with contextmanager(serve_hub)(scene.folder / "unused-cache") as hub:
        hub.push(REPOSITORY, download)
        variables = {"HF_ENDPOINT": os.environ["HF_ENDPOINT"], "HF_HUB_DISABLE_XET": "1"}
        assert scene.system.run("pin", f"hf://{REPOSITORY}", **variables).stdout.startswith("Pinned")
        for model in (f"hf://{REPOSITORY}", "--hub-cache"):
            verified = scene.system.run("verify", model, "--pinned-by", scene.publisher, **variables)
            assert verified.stdout.startswith(f"VERIFIED: hf://{REPOSITORY}")


def test_log_is_audited_over_http_and_as_a_mirror(scene):
    assert scene.system.run("audit", "--log", scene.log, "--state", "audit-state").stdout.startswith("INTACT")
    scene.system.run("log", "mirror", "sync", "--log", scene.log, "mirror", "--site")
    publish_files(scene, "later")
    scene.system.run("log", "mirror", "sync", "--log", scene.log, "mirror", "--site")
    assert scene.system.run("audit", "--log", scene.folder / "mirror").stdout.startswith("INTACT")
    assert run_cli("log", "mirror", "check", "--log", "mirror", "--policy", scene.network.policy_path).returncode == 0


AUDIT_IN_WORKERS = """
import multiprocessing, glasslog
from glasslog_reader.auditing import auditor
auditor.PARALLEL_LEAVES_MIN = 1
seen = []
result = glasslog.audit(
    "long/replica", policy="long/policy", processes=2, claims=False,
    on_progress=lambda *_: seen.append({type(child).__name__ for child in multiprocessing.active_children()}),
)
print(result.verdict, *seen[-1])
"""


def test_store_from_linux_is_audited_by_spawned_workers(scene):
    Path("long").mkdir()
    make_replica(Path("long"), 20_000)
    assert scene.system.python(AUDIT_IN_WORKERS).stdout == "intact _SpawnProcess\n"


def test_monitor_runs_a_command_holds_its_folder_and_resumes_after_a_kill(scene):
    Path("alerts").mkdir()
    Path("alerts/append.py").write_text("import sys\nwith open('alerts/seen', 'a') as f: f.write(sys.stdin.read())")
    command = f"python {scene.system.to_path(scene.folder / 'alerts/append.py')}"
    words = ("monitor", "--state", "monitor", "--me", scene.publisher, "--exec", command, "--json")

    def was_reported(name: str) -> bool:
        return Path("alerts/seen").exists() and name in Path("alerts/seen").read_text()

    with scene.system.start(MAIN, *words) as monitor:
        try:
            wait_until(lambda: was_reported("embedder") or monitor.poll() is not None)
            assert monitor.poll() is None, monitor.communicate()
            assert "another" in scene.system.run(*words, "--once", status=2).stderr
        finally:
            monitor.kill()
    publish_files(scene, "while-down")
    assert "while-down" in scene.system.run(*words, "--once", status=5).stdout
    assert was_reported("while-down")


def test_command_for_node_operators_says_what_it_needs(system, tmp_path):
    with chdir(tmp_path):
        for command in NEED_LINUX:
            refusal = system.run(*command.split(), status=2).stderr
            assert refusal.startswith(f"UNIX-01 `glasslog {command}` needs Linux, and this is {system.name}.")
    assert not any(tmp_path.iterdir())


def test_suggested_command_works_in_the_systems_shell(scene):
    suggested = scene.published.splitlines()[-1].removeprefix("Next: glasslog ")
    assert MODEL in suggested
    line = f'python -c "{MAIN}" {suggested}'
    in_shell = "import os, subprocess; raise SystemExit(subprocess.call(os.environ['LINE'], shell=True))"
    assert scene.system.python(in_shell, LINE=line).stdout.startswith("VERIFIED")


def test_name_in_another_case_verifies_only_where_a_loader_opens_it(scene):
    shutil.copytree(MODEL, "other-case")
    Path("other-case/config.json").rename("other-case/Config.JSON")
    scene.verify("other-case", status=0 if scene.system.name == "Windows" else 1)


REPLACE_OPEN_FILE = """
import threading
from pathlib import Path
from glasslog_host.files.file_io import write_atomically
path = Path("open-file")
write_atomically(path, b"old", mode=0o400, replace=False)
reader = path.open("rb")
threading.Timer(0.05, reader.close).start()
write_atomically(path, b"new")
print(path.read_text())
"""
REWRITE_WHILE_OPEN = """
import os
from glasslog_artifacts.weights.model_files import open_file
with open("weights", "wb") as file:
    file.write(b"old")
os.utime("weights", (0, 0))
with open_file("weights", "weights") as opened:
    print(opened.has_changed())
    with open("weights", "r+b") as file:
        file.write(b"new")
"""


def test_file_is_replaced_once_its_reader_has_closed_it(system, tmp_path):
    with chdir(tmp_path):
        assert system.python(REPLACE_OPEN_FILE).stdout == "new\n"


def test_write_during_a_read_is_still_noticed(system, tmp_path):
    with chdir(tmp_path):
        outcome = system.python(REWRITE_WHILE_OPEN, status=1)
    assert (outcome.stdout, "FILE-05" in outcome.stderr) == ("False\n", True)


def test_batch_file_gets_no_path_that_would_be_a_command(scene):
    if scene.system.name != "Windows":
        pytest.skip("only Windows runs batch files through a shell")
    Path("serve.cmd").write_bytes(b"@echo serving %1\r\n")
    publish_files(scene, "for-batch")
    assert "serving Z:" in scene.verify("for-batch", "--", "serve", "{}").stdout
    shutil.copytree("for-batch", "a&b")
    assert "VERIFY-11" in scene.verify("a&b", "--", "serve", "{}", status=2).stderr

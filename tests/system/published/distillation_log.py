"""The distillation experiment's steps on a testnet: the owner's key, and the examiner's tests."""

from __future__ import annotations

import json
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

from huggingface_hub import snapshot_download

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_atomically
from glasslog_lab.client import Client
from glasslog_trials.testnet import Testnet, TestnetNode, load_testnet
from support.command_line import COMMAND, run_cli
from support.running_testnet import has_settled, published_size
from system.published.distillation_models import REFERENCE, TEACHER, Recipe


def glasslog(*arguments: object, statuses: Sequence[int] = (0,)) -> str:
    done = run_cli(*arguments)
    assert done.returncode in statuses, (arguments, done)
    return done.stdout


def download(name: str) -> Path:
    return Path(snapshot_download(name, allow_patterns=["model.safetensors", "*.json", "*.txt"], ignore_patterns="*/*"))


def wait_until(condition: Callable[[], bool]) -> None:
    """Wait for up to ten minutes, because the experiment may run at a low priority."""
    deadline = time.monotonic() + 600
    while not condition():
        assert time.monotonic() < deadline, "the testnet does not progress: read the logs in the folder net"
        time.sleep(0.5)


@contextmanager
def run_network(folder: Path) -> Generator[Testnet]:
    """Run the experiment's testnet, which is stopped while models compute."""
    if not folder.exists():
        glasslog("testnet", "new", folder)
    network = load_testnet(folder)
    with (folder / "up.log").open("ab") as log:
        process = subprocess.Popen([*COMMAND, "testnet", "up", folder, "--no-beacon"], stdout=log, stderr=log)
    try:
        for node in network.nodes:
            wait_until(lambda node=node: _answers(node))
        wait_until(lambda: has_settled(network))
        yield network
    finally:
        process.send_signal(signal.SIGINT)
        process.wait()


def _answers(node: TestnetNode) -> bool:
    try:
        with Client(str(node.config_path)) as client:
            return bool(client.fetch("/v1/status"))
    except OperatingError:
        return False


def _await_copies(network: Testnet) -> None:
    size = max(map(published_size, network.nodes))
    wait_until(lambda: min(map(published_size, network.nodes)) >= size)


def write_plan(work: Path, recipe: Recipe, students: Sequence[str]) -> None:
    """Write a plan with the default settings, the teacher's public base as reference, and the students as suspects."""
    (plan := work / "plan").mkdir(exist_ok=True)
    shutil.copyfile(download(TEACHER) / "tokenizer.json", plan / "tokenizer.json")
    (plan / "prompts.jsonl").write_text("\n".join(map(json.dumps, recipe.list_prompts()[1])))
    (plan / "base.json").unlink(missing_ok=True)
    glasslog("attest", "model", download(REFERENCE), "-o", plan / "base.json")
    (work / "suspects.txt").write_bytes(listed := "\n".join([secrets.token_hex(32), *students]).encode())
    suspects = f'{{ list = "{sha256(listed).hexdigest()}", count = {len(students)} }}'
    write_atomically(plan / "plan.toml", f'references = ["base.json"]\nsuspects = {suspects}\n'.encode())


def make_key(work: Path) -> dict:
    """Write ``coins.key`` with a validator's beacon, and return what ``watermark init`` printed."""
    if not (work / "vault").exists():
        glasslog("vault", "new", work / "vault")
    with run_network(work / "net") as network:
        institute = network.validators[0]
        glasslog("node", "beacon", "--node", institute.config_path)
        _await_copies(network)
        command = [
            *COMMAND,
            "watermark",
            "init",
            "--model",
            download(TEACHER),
            "--plan",
            work / "plan",
            "--vault",
            work / "vault",
            "--institute",
            institute.name,
            "--node",
            network.labs[0].config_path,
            "-o",
            work / "coins.key",
            "--json",
        ]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            try:
                said = ""
                while (line := process.stderr.readline()) and "waiting for the next beacon value" not in line:
                    said += line
                if line:
                    _await_copies(network)
                    glasslog("node", "beacon", "--node", institute.config_path)
                printed, rest = process.communicate(timeout=600)
            finally:
                process.kill()
        assert process.returncode == 0, said + rest
    return json.loads(printed)


def examine(work: Path, key: dict, students: Sequence[str]) -> dict[str, dict]:
    """Have a third member date each student, log all tables, reveal the secret, and return each test's result."""
    case, opening = work / "students.case", work / "secret.opening"
    with run_network(work / "net") as network:
        _, examiner, third, _ = network.validators
        log = "--log", examiner.config.data, "--policy", network.policy_path
        if not case.exists():
            for name in students:
                glasslog("attest", "model", work / name, "--node", third.config_path, "--wait")
                glasslog(
                    "watermark",
                    "measure",
                    work / f"{name}.table",
                    "--plan",
                    work / "plan",
                    "-o",
                    work / f"{name}.table",
                    "--attest",
                    "--watermark",
                    key["coins"],
                    "--examiner",
                    "Examiner",
                    "--node",
                    examiner.config_path,
                    "--wait",
                )
            _await_copies(network)
            opening.unlink(missing_ok=True)
            glasslog("vault", "reveal", key["secret"], "--vault", work / "vault", "-o", opening)
            glasslog("watermark", "reveal", work / "coins.key", "--opening", opening, "-o", case, *log)
    options = "--case", case, "--suspects", work / "suspects.txt", *log, "--json"
    return {
        name: json.loads(glasslog("watermark", "test", work / f"{name}.table", *options, statuses=(0, 1, 3, 4)))
        for name in students
    }

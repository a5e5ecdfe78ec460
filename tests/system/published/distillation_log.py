"""The distillation experiment's steps on a testnet: the owner's key, and the examiner's tests."""

from __future__ import annotations

import json
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from itertools import chain
from pathlib import Path

from huggingface_hub import snapshot_download

from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.measurement_plan import read_plan
from glasslog_lab.detection.watermark.plan_preparation import prepare_plan
from glasslog_trials.testnet import Testnet, TestnetNode, load_testnet
from support.command_line import COMMAND, run_cli
from support.running_testnet import has_settled, published_size
from system.published.distillation_models import OTHER_FAMILY, REFERENCE, STUDENT, TEACHER, Recipe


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
        glasslog("network", "testnet", "new", folder)
    network = load_testnet(folder)
    with (folder / "up.log").open("ab") as log:
        process = subprocess.Popen(
            [*COMMAND, "network", "testnet", "up", folder, "--no-beacon"], stdout=log, stderr=log
        )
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


def write_plans(work: Path, recipe: Recipe, students: Sequence[str]) -> None:
    """Write the plan that is logged, one with the earlier weighting, and one on other topics.

    Each has only prompts, the teacher's public base as a reference, and the students as suspects.
    """
    listed = "\n".join([secrets.token_hex(32), *students]).encode()
    (work / "suspects.txt").write_bytes(listed)
    (work / "base.json").unlink(missing_ok=True)
    glasslog("attest", "model", download(REFERENCE), "-o", work / "base.json")
    plans = {
        "plan": ("owner-v2", recipe.list_prompts()[1]),
        "reference-v1": ("reference-v1", recipe.list_prompts()[1]),
        "other-topics": ("owner-v2", recipe.list_other_topics()),
    }
    for name, (weighting, prompts) in plans.items():
        plan = work / name
        plan.mkdir(exist_ok=True)
        shutil.copyfile(download(TEACHER) / "tokenizer.json", plan / "tokenizer.json")
        shutil.copyfile(work / "base.json", plan / "base.json")
        (plan / "prompts.jsonl").write_text("\n".join(map(json.dumps, prompts)))
        settings = [
            f'weighting = "{weighting}"',
            f"places = {recipe.places}",
            'references = ["base.json"]',
            f'suspects = {{ list = "{sha256(listed).hexdigest()}", count = {len(students)} }}',
        ]
        (plan / "plan.toml").write_text("\n".join(settings))


def prepare_other_topics(work: Path) -> None:
    """Prepare the plan on other topics without ``watermark init``, whose key would count as another attempt."""
    teacher = LanguageModel.open(str(download(TEACHER)))
    prepare_plan(read_plan(work / "other-topics"), teacher, teacher.find_root().hex())


def make_keys(work: Path, names: Sequence[str]) -> dict[str, dict]:
    """Write a key for each name, with a validator's beacon, and return what ``watermark init`` printed for each."""
    if not (work / "vault").exists():
        glasslog("vault", "new", work / "vault")
    with run_network(work / "net") as network:
        for base in (STUDENT, OTHER_FAMILY):  # so that the log shows the examiner's references to predate the keys
            glasslog("attest", "model", download(base), "--node", network.validators[2].config_path, "--wait")
        glasslog("node", "beacon", "--node", network.validators[0].config_path)
        _await_copies(network)
        return {name: _make_key(work, network, name) for name in names}


def _make_key(work: Path, network: Testnet, name: str) -> dict:
    institute = network.validators[0]
    options = {
        "--model": download(TEACHER),
        "--plan": work / "plan",
        "--vault": work / "vault",
        "--group": name,
        "--institute": institute.name,
        "--node": network.labs[0].config_path,
        "-o": work / f"{name}.key",
    }
    command = [*COMMAND, "watermark", "init", *chain.from_iterable(options.items()), "--json"]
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


def examine(
    work: Path, keys: Mapping[str, dict], students: Sequence[str], tables: Mapping[str, Sequence[str]]
) -> dict[str, dict[str, dict]]:
    """Have a third member date each student, log each key's tables, reveal the secrets, and return the tests."""
    with run_network(work / "net") as network:
        _, examiner, third, _ = network.validators
        log = "--log", examiner.config.data, "--policy", network.policy_path
        if not any(work.glob("*.case")):
            for name in students:
                glasslog("attest", "model", work / name, "--node", third.config_path, "--wait")
            for key, names in tables.items():
                for name in names:
                    _log_table(work / f"{name}.table", work / "plan", keys[key]["coins"], examiner)
            _await_copies(network)
        for key, printed in keys.items():
            if not (case := work / f"{key}.case").exists():
                (opening := work / f"{key}.opening").unlink(missing_ok=True)
                glasslog("vault", "reveal", printed["secret"], "--vault", work / "vault", "-o", opening)
                glasslog("watermark", "reveal", work / f"{key}.key", "--opening", opening, "-o", case, *log)
    tests = {}
    for key, names in tables.items():
        options = "--case", work / f"{key}.case", "--suspects", work / "suspects.txt", *log, "--json"
        tests[key] = {
            name: json.loads(glasslog("watermark", "test", work / f"{name}.table", *options, statuses=(0, 1, 3, 4)))
            for name in names
        }
    return tests


def _log_table(table: Path, plan: Path, watermark: str, examiner: TestnetNode) -> None:
    attesting = "--attest", "--watermark", watermark, "--examiner", "Examiner", "--node", examiner.config_path, "--wait"
    glasslog("watermark", "measure", table, "--plan", plan, "-o", table, *attesting)

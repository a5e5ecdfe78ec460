"""A lab prepares on a real network: random bytes without a fork, and a key that anybody works out again (B2 to B5)."""

from __future__ import annotations

import base64
import hmac
import json
import re
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from threading import Thread
from typing import Any

import httpx2
import pytest

from glasslog.crypto import merkle
from glasslog.encoding.statement import decode_statement
from glasslog.gate.rejections_and_waivers import make_waiver
from glasslog.ledger.entry import HeightEnd, SealedEntry, StatementEntry, decode_leaf
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.registry import read_statement
from glasslog.predicates.watermark import Beacon, WatermarkCommitment, WatermarkPlan, WatermarkSecret
from glasslog_cli.node.beacon import list_beacons, open_own_log
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_private
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark import setup_progress
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.randomness_beacon_publisher import (
    PERIOD_MS,
    BeaconEntry,
    publish_hourly,
    submit_beacon,
)
from glasslog_lab.sealing.vault import Vault
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from support.command_line import run_command
from support.running_testnet import run_testnet
from support.waiting import wait_until

MODEL = sha256(b"model").hexdigest()


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testnets.Testnet]:
    # Not the shared network: these tests decide when beacon values are logged, so no beacon may run.
    with run_testnet(tmp_path_factory.mktemp("coins") / "t", beacon=False) as made:
        yield made


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    plan = tmp_path / "plan"
    plan.mkdir()
    (plan / "texts.jsonl").write_text('"The rain fell on the hills."\n')
    (plan / "prompts.jsonl").write_text('"The rain"\n')
    (plan / "plan.toml").write_text(f'references = ["{sha256(b"reference").hexdigest()}"]')
    (plan / "tokenizer.json").write_text('{"model": {"type": "WordLevel"}}')
    Vault.create(tmp_path / "vault")
    return tmp_path


def glasslog(line: str, node: testnets.TestnetNode) -> dict[str, Any]:
    status, printed, said = run_command(f"{line} --json --node {node.config_path}")
    assert status == 0, said
    value: dict[str, Any] = json.loads(printed)
    return value


def prepare(folder: Path, *more: str) -> str:
    words = (
        "watermark init --model",
        MODEL,
        "--plan",
        folder / "plan",
        "--vault",
        folder / "vault",
        "-o",
        folder / "key",
    )
    return " ".join(map(str, (*words, *more)))


def await_published(node: testnets.TestnetNode, index: int) -> None:
    """Return once a node shows a log index: what it draws before does not count for what is there."""
    with Client(str(node.config_path)) as client:
        wait_until(lambda: json.loads(client.fetch("/v1/status"))["published"] > index)


def read_log(node: testnets.TestnetNode) -> list[bytes]:
    with Store.open(node.config.data, readonly=True) as store:
        return list(store.leaves(0, store.size))


def list_said(node: testnets.TestnetNode, author: str) -> list[tuple[int, Predicate | None]]:
    """What an author stated, by log index; None where it is sealed."""
    found: list[tuple[int, Predicate | None]] = []
    for index, leaf in enumerate(map(decode_leaf, read_log(node))):
        if isinstance(leaf, StatementEntry) and leaf.author == author:
            found.append((index, read_statement(decode_statement(leaf.statement))))
        elif isinstance(leaf, SealedEntry) and leaf.author == author:
            found.append((index, None))
    return found


def check_chain(node: testnets.TestnetNode, author: str) -> int:
    """Check that each of an author's random bytes name the ones before; return how many there are."""
    leaves, last = read_log(node), None
    count = 0
    for index, said in list_said(node, author):
        if isinstance(said, Beacon):
            assert (None if said.previous is None else said.previous.digest[STATEMENT]) == last
            leaf = decode_leaf(leaves[index])
            assert isinstance(leaf, StatementEntry)
            last, count = sha256(leaf.statement).digest(), count + 1
    return count


class Stumbling(httpx2.BaseTransport):
    """The way to a node that is away for the first requests, and whose disk is full at the last of them."""

    def __init__(self, failures: int) -> None:
        self._failures, self._way = failures, httpx2.HTTPTransport()

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if self._failures:
            self._failures -= 1
            if not self._failures:
                return httpx2.Response(507, json={"code": "SUBMIT-03", "fact": "the disk is full", "next": "free it"})
            raise httpx2.ConnectError("away", request=request)
        return self._way.handle_request(request)

    def close(self) -> None:
        self._way.close()


def test_random_bytes_follow_one_another_whatever_happens(network: testnets.Testnet) -> None:
    node = network.validators[0]
    first = glasslog("node beacon", node)

    def enter_at_once() -> None:
        with Client(str(node.config_path)) as client:
            submit_beacon(client, BeaconEntry(bytes.fromhex(first["statement"]), first["index"], 0))

    threads = [Thread(target=enter_at_once) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert check_chain(node, node.name) == 3

    def find_known() -> BeaconEntry | None:
        """Return the oldest ones: a reader may be behind, and the node's own keys lead on from there."""
        with open_own_log(str(node.config_path)) as log:
            oldest = list(list_beacons(log, node.name))[-1]
        assert oldest.id.hex() == first["statement"]
        return oldest

    known = find_known()
    assert known is not None
    moments = iter([0, 10, 10, PERIOD_MS - 1, PERIOD_MS, PERIOD_MS + 1, 3 * PERIOD_MS])
    begins = known.time // PERIOD_MS * PERIOD_MS + PERIOD_MS
    told: list[BeaconEntry] = []
    complaints: list[OperatingError] = []

    def now_ms() -> int:
        try:
            return begins + next(moments)
        except StopIteration:
            raise KeyboardInterrupt from None

    with Client(str(node.config_path), patience=0, transport=Stumbling(2)) as client, pytest.raises(KeyboardInterrupt):
        publish_hourly(
            client, find_known, tell=told.append, complain=complaints.append, now_ms=now_ms, sleep=lambda _: None
        )
    assert [error.code for error in complaints] == ["CLIENT-01"], "said once, and asked again"
    assert len(told) == 3, "one in each hour that was seen, and none late for the one that was not"
    assert check_chain(node, node.name) == 6


def test_key_is_what_anybody_works_out_again_and_a_killed_command_goes_on(
    network: testnets.Testnet, folder: Path
) -> None:
    lab, institute = network.labs[0], network.validators[1]
    words = prepare(folder, "--institute", institute.name, "--group", "students")
    before = len(list_said(lab, lab.name))
    status, _, said = run_command(f"{words} --node {lab.config_path}")
    assert status == 2
    assert f"{institute.name} has not published a beacon value yet" in said
    glasslog("node beacon", institute)

    command = [sys.executable, "-m", "glasslog_cli", *words.split(), "--node", str(lab.config_path)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        _, is_announced, index = process.stderr.readline().partition("announced at log index ")
        assert is_announced
        assert f"waiting for the next beacon value of {institute.name}. It is due at" in process.stderr.readline()
        process.send_signal(signal.SIGKILL)
    assert not (folder / "key").exists()
    await_published(institute, int(index))
    drawn = glasslog("node beacon", institute)
    glasslog("node beacon", institute)
    made = glasslog(words, lab)
    assert made["drawn"] == drawn["index"], "the first after the secret, not the newest"

    said_now = list_said(lab, lab.name)[before:]
    assert Counter(type(one).__name__ for _, one in said_now) == {
        "WatermarkPlan": 1,
        "NoneType": 1,
        "WatermarkCommitment": 1,
    }
    leaves = read_log(lab)
    ending = next(at for at in range(made["index"], len(leaves)) if isinstance(decode_leaf(leaves[at]), HeightEnd))
    root = merkle.root(merkle.hash_leaves(leaves[: ending + 1]))
    random = next(
        one.random for at, one in list_said(lab, institute.name) if at == drawn["index"] and isinstance(one, Beacon)
    )
    kept = Vault.open(folder / "vault").read(made["secret"]).statement
    assert kept is not None
    secret = WatermarkSecret.read(kept)
    mixed = b"glasslog/coins/v1\0" + root + base64.b64decode(random)
    expected = hmac.new(base64.b64decode(secret.secret), mixed, sha256).digest()
    key = ServingKey.read(folder / "key")
    assert key == ServingKey(expected, bytes.fromhex(made["coins"]), "text", 6, "students", institute.name)
    assert secret.group == "students"

    assert glasslog(words, lab)["written"] is False
    (folder / "key").unlink()
    assert glasslog(words, lab)["written"] is True
    assert ServingKey.read(folder / "key") == key
    assert len(list_said(lab, lab.name)) == before + 3
    with (folder / "plan" / "texts.jsonl").open("a") as texts:
        texts.write('"chosen later"\n')
    status, _, said = run_command(f"{words} --node {lab.config_path}")
    assert status == 2
    assert "COINS-20" in said
    assert "texts.jsonl differs from the attested file" in said


def test_no_crash_enters_anything_twice(
    network: testnets.Testnet, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nor does one between the moment at which the log has something, and the one at which the vault knows it."""
    lab = network.labs[0]
    (folder / "plan" / "texts.jsonl").write_text('"A plan of its own."\n')  # or the log would have it already
    words = prepare(folder, "--without-institute")
    before = len(list_said(lab, lab.name))
    write, calls = write_private, 0

    def crash(path: Path, data: bytes, *, replace: bool = False) -> None:
        nonlocal calls
        calls += 1
        if calls % 2 == 0:  # each time, one step further than before
            raise KeyboardInterrupt
        write(path, data, replace=replace)

    monkeypatch.setattr(setup_progress, "write_private", crash)
    statuses = list[int]()
    while not statuses or statuses[-1]:
        statuses.append(run_command(f"{words} --node {lab.config_path}")[0])
        assert len(statuses) < 9
    assert statuses == [130, 130, 130, 130, 0]
    entered = [one for _, one in list_said(lab, lab.name)[before:]]
    assert [type(one) for one in entered] == [WatermarkPlan, type(None), WatermarkCommitment]
    assert isinstance(entered[-1], WatermarkCommitment)
    assert entered[-1].institute is None
    monkeypatch.undo()

    status, printed, _ = run_command(f"{words} --node {lab.config_path}")
    assert status == 0
    assert "assumes that you tried 2^40 keys" in printed
    status, _, said = run_command(f"{words} --new-secret --node {lab.config_path}")
    assert (status, "FILE-10" in said) == (2, True)
    other = words.replace(str(folder / "key"), str(folder / "other"))
    made = glasslog(f"{other} --new-secret", lab)
    assert ServingKey.read(folder / "other").coins.hex() == made["coins"]
    assert ServingKey.read(folder / "other").key != ServingKey.read(folder / "key").key


def test_a_plan_with_gaps_is_logged_only_with_the_waivers_that_its_refusal_names(network, folder) -> None:
    lab, words = network.labs[0], prepare(folder, "--without-institute")
    (folder / "plan" / "prompts.jsonl").unlink()
    (folder / "plan" / "texts.jsonl").write_text('"The rain  in the hills fell for a week and a day"\n' * 2)
    (folder / "plan" / "plan.toml").unlink()
    before = len(list_said(lab, lab.name))
    status, _, said = run_command(f"{words} --node {lab.config_path}")
    assert (status, "no reference models" in said, (folder / "plan" / "prompts.jsonl").exists()) == (2, True, False)
    assert (len(list_said(lab, lab.name)), list(Vault.open(folder / "vault").names())) == (before, [])

    (option,) = re.findall(r"--waive [0-9a-f,]+", said)
    first = glasslog(f"{words} {option}", lab)
    assert glasslog(words, lab)["coins"] == first["coins"], "a plan that is announced needs no waiver"
    assert (folder / "plan" / "prompts.jsonl").read_text() == '"The rain in the hills fell for a"\n'


def test_a_plan_that_has_a_key_gets_no_prompts(network, folder) -> None:
    lab, words = network.labs[0], prepare(folder, "--without-institute")
    prompts = folder / "plan" / "prompts.jsonl"
    prompts.rename(prompts.with_name("texts.jsonl"))
    glasslog(f"{words} --waive {make_waiver('watermark plan', 'prompts.jsonl')}", lab)
    status, _, said = run_command(f"{words} --new-secret --node {lab.config_path}")
    assert (status, "can never be tested" in said, prompts.exists()) == (2, True, False)

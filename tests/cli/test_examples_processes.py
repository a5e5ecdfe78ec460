"""The examples in the help run, from top to bottom, in one folder and against a testnet that they create."""

from __future__ import annotations

import json
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog_cli.command_dispatch import load_command
from glasslog_cli.command_table import build_tree
from glasslog_cli.help_format import read_examples
from glasslog_lab.recorder import Memory, Recorder
from glasslog_trials.testnet import load_testnet
from support.command_line import COMMAND, run_cli
from support.disguises import write_llama
from support.fingerprint_models import make_model, save
from support.independent_witness import Witness, make_handler
from support.running_testnet import has_settled
from support.waiting import PATIENCE, wait_until
from support.web_server import run_server

pytestmark = pytest.mark.fork_server

PARSED_ONLY = {
    "demo ": "starts its own network for half a minute; the tests of the demo run it",
    "watermark evaluate ": "needs a real language model",
    "watermark measure distilbert/": "needs a real language model",
    "watermark test-keyless ": "needs real language models",
    "node run ": "a server, whose peers have documentation addresses",
    "node serve-public ": "a server",
    "monitor --state monitor --me ": "runs until it is stopped; tests/cli/verify/test_monitor_processes.py does that",
    "bench audit ": "a long benchmark",
    "bench publishers ": "a long benchmark",
    "bench load ": "a long benchmark",
    "bench wan ": "a long benchmark that needs root",
    "bench compare --against ": "a long benchmark",
    "bench fingerprint ": "a long benchmark",
    "bench watermark ": "a long benchmark",
}
"""By the beginning of an example: why it cannot run here."""
STATUSES = {"model diff": 1}
"""The verdicts that are not 0: the models differ."""
OTHER_INSTITUTES = ("fr", "jp", "br")
TRAINING = """
from glasslog_lab.recorder import Memory
from {digests} import content_root
from {replay} import Replayed

def replay_steps(first, last):
    state = lambda step: [Memory("w", "F32", (16,), memoryview(bytes([step]) + bytes(63)))]
    return [Replayed(step, content_root(state(step))) for step in range(first - 1, last + 1)]
"""


def config_of(country: str) -> str:
    return f"net/institute-{country}.example/config.toml"


class Scenario:
    """A user who types the examples, and does between them what the examples take for granted.

    ``before_COMMAND`` runs before a command's first example, ``after_COMMAND`` after each of them.
    """

    def __init__(self, stack: ExitStack) -> None:
        self.stack, self.network = stack, stack.enter_context(ExitStack())
        self.values = {"$ROOT": "ab" * 32, "$KEY_DIGEST": "cd" * 32, "~": "home"}
        self.output = ""
        self.closers: list[subprocess.Popen[bytes]] = []

    def expand(self, line: str) -> tuple[list[str], str | None]:
        """Return a command line's arguments as a shell would, and the file that its output goes to."""
        for name, value in self.values.items():
            line = line.replace(name, value)
        line, _, target = line.removeprefix("glasslog ").partition(" > ")
        globbed = [sorted(map(str, Path().glob(word))) if "*" in word else [word] for word in shlex.split(line)]
        return [word for words in globbed for word in words], target or None

    def type(self, line: str) -> str:
        arguments, target = self.expand(line)
        assert not re.search(r"\$|https://|hf://", shlex.join(arguments)), "only loopback is contacted"
        status, out, err = run_cli(*arguments)
        expected = STATUSES.get(" ".join(arguments[:2]), 0)
        assert status == expected, f"{line}\n{out}{err}"
        if target is not None:
            Path(target).parent.mkdir(parents=True, exist_ok=True)
            Path(target).write_text(out)
        self.output = out + err
        return out

    def start(self, arguments: Sequence[str]) -> subprocess.Popen[bytes]:
        process = subprocess.Popen([*COMMAND, *arguments], stdout=subprocess.DEVNULL)
        self.network.callback(process.wait, 60)
        self.network.callback(process.send_signal, signal.SIGINT)
        return process

    def settle(self) -> None:
        """Wait until every node has published all that any node has accepted."""

        def is_settled() -> bool:
            nodes = [
                json.loads(self.type(f"node status --json --node {path}")) for path in Path("net").glob("*/*.toml")
            ]
            sizes = {node[field] for node in nodes for field in ("size", "published")}
            return len(sizes) == 1 and not any(node["spooled"] for node in nodes)

        wait_until(is_settled)

    def after_network_testnet_up(self) -> None:
        testnet = load_testnet(Path("net"))
        wait_until(lambda: has_settled(testnet))
        wait_until(lambda: not testnet.list_publishers()[0].request)
        self.values |= {
            f"https://relay.{node.jurisdiction.lower()}.example": url for url, node in testnet.relays.items()
        }
        hosts = zip(("de", "fr", "jp", "log"), [*testnet.validators[:3], *testnet.labs], strict=True)
        self.values |= {f"https://{host}.example": f"http://{node.config.http.bind}" for host, node in hosts}
        self.settle()

    def before_record(self) -> None:
        generator = random.Random(1)
        texts = [" ".join(f"w{generator.randrange(1000)}" for _ in range(24)) for _ in range(40)]
        for name, part in {"train": ["Hello", *texts[:20]], "crawl": texts[10:30], "test": texts[30:]}.items():
            Path(f"{name}.jsonl").write_text("".join(json.dumps({"text": text}) + "\n" for text in part))
        for name in ("book.txt", "corpus.txt"):
            Path(name).write_text(" ".join(f"w{generator.randrange(1000)}" for _ in range(20_000)))
        for seed, name in enumerate(("my-model", "base-model"), 1):
            Path(name).mkdir()
            save(Path(name, "model.safetensors"), make_model(seed))
        save(Path("suspect.safetensors"), make_model(3, first=make_model(2)))
        Path("case").mkdir()
        Path("train.py").write_text(  # a stand-in: the tests with PyTorch record real training
            "from glasslog_lab.recorder import Recorder\n"
            "with Recorder('stand-in').begin(bytes(32)) as recorder:\n    recorder.step(bytes(range(32)))\n"
        )
        Path("served.jsonl").write_text('{"prompt": "Hello", "answer": "Hi"}\n')
        Path("contract.pdf").write_bytes(b"%PDF")
        self.values["$DIGEST"] = sha256(b"%PDF").hexdigest()

    def after_record(self) -> None:
        """Write the journal that the stand-in could not: one step, which ends in the weights of my-model."""

        def state(seed: int) -> list[Memory]:
            weights = make_model(seed).items()
            return [Memory(name, "F32", tensor.shape, memoryview(tensor.tobytes())) for name, tensor in weights]

        shutil.rmtree("glasslog-records")
        with Recorder(Path("glasslog-records"), strict=True).begin(state(4)) as recorder:
            recorder.step(state(1))

    def before_attest_run(self) -> None:
        from glasslog_lab.recorder.digests import content_root
        from glasslog_lab.recorder.replay.segments import Replayed

        def state(step: int) -> list[Memory]:
            return [Memory("w", "F32", (16,), memoryview(bytes([step]) + bytes(63)))]

        Path("training.py").write_text(TRAINING.format(digests=content_root.__module__, replay=Replayed.__module__))
        self.stack.callback(sys.modules.pop, "training", None)
        with Recorder(Path("run"), every=2, strict=True).begin(state(0)) as recorder:
            for step in range(1, 5):
                recorder.step(state(step))

    def before_log_search(self) -> None:
        self.settle()

    def before_log_witness_feed(self) -> None:
        keys = re.findall(r"^log (\S+)", Path("net/policy").read_text(), re.MULTILINE)
        origin = Path("mirror/checkpoint").read_text().partition("\n")[0]
        witness = Witness(Path("witness"), "witness.example/w1", origin, keys)
        url = self.stack.enter_context(run_server(make_handler(witness)))
        table = f'[witnessing.witnesses."witness.example"]\nurl = "{url}"\nkeys = {json.dumps(witness.vkeys())}\n'
        Path("witnesses.toml").write_text(table)

    def before_log_policy_receipt_keys(self) -> None:
        self.settle()

    def before_dataset_ask(self) -> None:
        Path("article.txt").write_text("Hello")

    def before_dataset_overlap_challenge(self) -> None:
        shutil.copy("dataset.json", "case")

    def after_vault_seal(self) -> None:
        self.values["$ID"] = re.findall(r"\b[0-9a-f]{32}\b", self.output)[0]
        self.type("log submit threshold.sealed --key threshold --wait")
        self.type("log prove threshold/0 -o threshold.bundle")
        for name in ("ann", "bo", "cy"):
            self.type(f"vault keygen {name} -o {name}.key")

    def after_vault_escrow_split(self) -> None:
        shares = {name: next(Path("shares").glob(f"*{name}*")) for name in ("ann", "bo")}
        self.values["$ENCRYPTED_SHARE"] = str(shares["ann"])
        self.type(f"vault escrow decrypt {shares['bo']} --key bo.key -o bo.share")
        Path("vault/vault.key").unlink()

    def before_watermark_init(self) -> None:
        Path("plan").mkdir()
        inputs = [json.dumps({"input": f"image {number}", "candidates": ["cat", "dog"]}) for number in range(200)]
        Path("plan/inputs.jsonl").write_text("\n".join(inputs) + "\n")

    def after_watermark_init(self) -> None:
        line = next(line for name, (_, line) in read_examples() if name == "watermark init")
        result = json.loads(self.type(f"{line} --json"))  # a second run logs nothing
        self.values["$WATERMARK_ID"] = result["coins"]
        self.type(f"vault reveal {result['secret']} --vault vault -o secret.opening")

    def after_watermark_apply(self) -> None:
        labels = map(json.loads, Path("labels.jsonl").read_text().splitlines())
        outputs = [{"input": row["input"], "cat": 0.1, "dog": 0.1, row["answer"]: 0.9} for row in labels]
        Path("outputs.jsonl").write_text("".join(json.dumps(row) + "\n" for row in outputs))
        self.type(f"attest model suspect.safetensors -o suspect.json --node {config_of('jp')} --wait")
        self.type(  # in place of the example, which needs a language model
            "watermark measure outputs.jsonl --of suspect.json --plan plan -o suspect.table --attest "
            f"--watermark $WATERMARK_ID --examiner 'Audit House' --node {config_of('fr')} --wait"
        )
        self.settle()

    def after_watermark_measure(self) -> None:
        self.settle()

    def before_watermark_copy(self) -> None:
        write_llama(Path("master"))

    def after_watermark_copy(self) -> None:
        line = next(line for name, (_, line) in read_examples() if name == "watermark copy")
        self.values["$COPY_ID"] = json.loads(self.type(f"{line} --json"))["copies"][0]["id"]
        shutil.copytree("for-acme", "leaked")
        self.settle()

    def after_publisher_new(self) -> None:
        self.values["$REQUEST"] = self.output.split()[-1]

    def before_publisher_status(self) -> None:
        self.type("context use acme")

    def after_publisher_join(self) -> None:
        self.type("context use lab")

    def before_network_change_close(self) -> None:
        lines = [
            f"network change close -o {country}.closing --node {config_of(country)}" for country in OTHER_INSTITUTES
        ]
        self.closers = [self.start(line.split()) for line in lines]

    def after_network_change_close(self) -> None:
        assert [process.wait(PATIENCE) for process in self.closers] == [0, 0, 0]

    def after_network_change_show(self) -> None:
        self.values["$FINGERPRINT"] = re.findall(r"Fingerprint: (\S+)", self.output)[0]
        for country in ("fr", "jp"):
            self.type(
                f"network change approve spring.change --fingerprint $FINGERPRINT -o {country}.approval --json "
                f"--governance net/institute-{country}.example.governance --validator closed --nothing-above"
            )

    def after_network_change_apply(self) -> None:
        for country in OTHER_INSTITUTES:
            line = f"network change apply spring.change de.approval fr.approval jp.approval --node {config_of(country)}"
            assert json.loads(self.type(f"{line} --json"))["applied"]

    def before_node_withhold(self) -> None:
        listed = run_cli("log", "list", "--log", "net/lab-1.example/data", "--type", "dataset", "--json").json
        self.values["$INDEX"] = str(listed["entries"][0]["index"])

    def before_node_restore(self) -> None:
        self.network.close()
        shutil.rmtree("net/lab-1.example/data")
        for key in Path("net/institute-de.example.governance").iterdir():
            if key.is_file():
                shutil.copy(key, "net/institute-de.example/keys")
        Path("passphrase.txt").write_text("correct horse battery staple\n")
        Path("passphrase.txt").chmod(0o600)

    def after_network_member_new(self) -> None:
        for number, country in enumerate(OTHER_INSTITUTES, 2):
            place = f"--jurisdiction {country.upper()} --address 192.0.2.{number}:7001"
            self.type(f"network member new institute-{country}.example {place}")

    def after_network_genesis_sign(self) -> None:
        for country in OTHER_INSTITUTES:
            self.type(f"network genesis sign genesis *.card --governance institute-{country}.example.governance")


def find_reason(line: str) -> str | None:
    return next((why for start, why in PARSED_ONLY.items() if line.startswith(f"glasslog {start}")), None)


def test_examples_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    with ExitStack() as stack:
        scenario, seen = Scenario(stack), set[str]()
        for name, (_, line) in read_examples():
            if find_reason(line):
                continue
            hook = re.sub("[ -]", "_", name)
            if name not in seen:
                seen.add(name)
                getattr(scenario, f"before_{hook}", lambda: None)()
            if name == "network testnet up":
                scenario.start(scenario.expand(line)[0])
            elif name == "record":  # it ends its own process with the training's status
                subprocess.run([*COMMAND, *scenario.expand(line)[0]], capture_output=True, timeout=PATIENCE, check=True)
            else:
                scenario.type(line)
            getattr(scenario, f"after_{hook}", lambda: None)()
    assert len(seen) > 100


def test_examples_that_cannot_run_here_are_parsed() -> None:
    lines = [line for _, (_, line) in read_examples() if find_reason(line)]
    assert all(any(line.startswith(f"glasslog {start}") for line in lines) for start in PARSED_ONLY)
    for line in lines:
        entry, arguments = build_tree().descend(shlex.split(line)[1:])
        load_command(entry).make_context(entry.name, list(arguments))

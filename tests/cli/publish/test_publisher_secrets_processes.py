"""A publisher seals attestations and uses a watermark on a real network (specs/protocol/publishers.md, PB9, PB13)."""

import re
import shlex
from functools import partial
from hashlib import sha256

import pytest

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog.detection.watermark.token_pair_score_table import make_table
from glasslog.encoding.statement import to_json
from glasslog.predicates.base import Subject
from glasslog.predicates.evaluation import EvaluationBar
from glasslog.predicates.field_types import TENSORS, Commitment, Resource
from glasslog.predicates.model import Model
from glasslog.sealing.commitments import decode_item
from glasslog.sealing.sealed_evaluation_thresholds import LoggedAttestation, ThresholdState, list_thresholds
from glasslog_cli.node.beacon import list_beacons, open_own_log
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.submission.publisher.folder import PublisherFolder
from glasslog_reader.log_view import LogView
from support.running_publishers import Machine
from support.running_testnet import wait_for_replicas
from support.watermark_ledger import BASE, SUSPECT

BAR = EvaluationBar(
    metric="accuracy",
    comparator="gte",
    threshold="0.9",
    due="2999-01-15",
    dataset=Resource(digest={"sha256": sha256(b"d").digest()}),
    harness=Resource(digest={"sha256": sha256(b"h").digest()}),
).statement(Subject("m", {"sha256": sha256(b"m").digest()}))


@pytest.fixture(scope="module")
def network(shared_network):
    return shared_network


@pytest.fixture
def machine(network, tmp_path, test_label):
    return Machine.admitted(tmp_path / "home", network, test_label)


@pytest.fixture
def publisher(machine):
    return PublisherFolder.read(machine.folder)


@pytest.fixture
def run(machine, tmp_path):
    """A function that runs a command as the publisher, in a folder with an empty vault."""
    command = partial(machine.run, cwd=tmp_path)
    command("vault", "new", "vault")
    return lambda line, **options: command(*shlex.split(line), **options)


def next_step(outcome):
    return re.search(r"Next: glasslog (.*)", outcome.stdout)[1]


def test_a_sealed_threshold_is_proved_disclosed_announced_and_revealed(network, publisher, run, tmp_path):
    (tmp_path / "bar.json").write_text(to_json(BAR))
    assert "sealed:v1" in run("vault seal bar.json --vault vault --dry-run").stdout
    sealed = run("vault seal bar.json --whole --vault vault -o bar.sealed")
    entry = re.search("[0-9a-f]{32}", sealed.stdout)[0]
    prove = next_step(run(next_step(sealed)))
    run(prove)
    assert "accuracy" not in run("verify bundle --json").stdout
    run(f"vault reveal {entry} --vault vault -o opening")
    run(f"{prove.replace('-o bundle', '-o opened')} --opening opening")
    verified = run("verify opened --json").stdout
    assert "accuracy" in verified
    assert publisher.id.hex() in verified

    run("vault keygen auditor.example -o auditor.key")
    run(f"vault disclose {entry} --vault vault --bundle bundle --to auditor.key.pub -o disclosure --receipt receipt")
    assert f"{publisher.name}/" in (tmp_path / "receipt").read_text()
    disclosed = run("vault decrypt disclosure --key auditor.key --json").json
    assert (disclosed["author"], disclosed["publisher"]) == (publisher.name, publisher.id.hex())
    assert disclosed["fields"]["/predicate/threshold"] == "0.9"

    files = [path for path in network.relays[publisher.url].config_path.parent.rglob("*") if path.is_file()]
    for secret in decode_item((tmp_path / "bar.sealed").read_bytes()):
        assert not [path for path in files if path.stat().st_size < 1 << 26 and secret in path.read_bytes()]

    options = f"{entry} --vault vault --bundle bundle --node {publisher.url} --wait"
    announced = run(f"vault threshold announce {options} --open-by 2999-01-31")
    run(re.search(r"Reveal it before \S+ glasslog (.*)", announced.stderr)[1])
    with LogView(publisher.url, network.policy_path) as view:
        claims, _ = view.read_claims()
        bars = [
            LoggedAttestation(bar.index, bar.author, bar.day, claims.statement(bar), publisher.id)
            for bar in claims.by(publisher.name).every(EvaluationBar)
        ]
    states = [
        list_thresholds(
            [bar._replace(publisher=by) for bar in bars], genesis_hash=publisher.genesis_hash, today="2999-02-01"
        )[0].state
        for by in (publisher.id, bytes(32), None)
    ]
    assert states == [ThresholdState.OPENED, ThresholdState.OVERDUE, ThresholdState.OVERDUE]


def test_a_heartbeat_is_submitted_once_per_period(run, tmp_path):
    run("vault heartbeat --vault vault --outbox outbox")
    (item,) = (tmp_path / "outbox").iterdir()
    assert "Next: " in run(f"log submit {item}").stdout
    first, again = (run(f"log submit {item} --wait --json").json for _ in range(2))
    assert first["runs"] == again["runs"]
    assert first["runs"][0]["count"] == 1


def test_a_publishers_watermark_is_created_revealed_and_tested(network, publisher, run, tmp_path):
    """No other test may use the shared network's beacons, because this one checks their first values."""
    sponsor = network.relays[publisher.url]
    institute, examiner, _ = (node for node in network.validators if node.name != sponsor.name)
    (tmp_path / "plan").mkdir()
    (tmp_path / "plan" / "texts.jsonl").write_text('"The rain fell on the hills."\n')
    (tmp_path / "plan" / "prompts.jsonl").write_text('"The rain"\n')
    (tmp_path / "plan" / "plan.toml").write_text(f'references = ["{sha256(b"reference").hexdigest()}"]')
    (tmp_path / "plan" / "tokenizer.json").write_text('{"model": {"type": "WordLevel"}}')
    init = f"watermark init --model {sha256(b'model').hexdigest()} --plan plan --vault vault -o key --json"
    init += f" --node {publisher.url}"
    assert "is a sponsor of yours" in run(f"{init} --institute {sponsor.name}", status=2).stderr

    def list_values():
        with open_own_log(str(sponsor.config_path)) as log:
            return {node.name: values for node in network.nodes if (values := list(list_beacons(log, node.name)))}

    assert list_values() == {}, "a testnet's beacons log nothing until a key waits (B4)"
    first = run(f"{init} --institute {institute.name}")
    made = first.json
    assert first.stderr.count("The testnet logs one within seconds") <= 1
    assert "due" not in first.stderr
    [(author, (used, before))] = list_values().items()
    assert (author, used.index, used.previous) == (institute.name, made["drawn"], before.id)
    assert before.seen == 0, "it was generated before the nodes started"
    assert run(f"{init} --institute {institute.name}").json == {**made, "written": False}

    key = ServingKey.read(tmp_path / "key")
    about = {"plan": made["plan"], "suspect": {TENSORS: SUSPECT.hex()}, "reference": {TENSORS: BASE.hex()}}
    (tmp_path / "table").write_bytes(distil(key, about | {"access": "weights"}).encode())
    assert f"--trust {publisher.id.hex()}" in run("watermark precheck table --key key").stdout
    model = Model(name="suspect", format="safetensors", content_root=Commitment(digest={TENSORS: SUSPECT}))
    with Client(str(network.labs[0].config_path)) as client:
        client.submit([model.statement(Subject("suspect", {TENSORS: SUSPECT}))], wait=True)
    wait_for_replicas(network)
    measure = f"watermark measure table --plan plan -o table --attest --watermark {made['coins']} --examiner Audits"
    run(f"{measure} --node {examiner.config_path} --wait")
    run(f"{measure} --node {publisher.url} --wait")
    run(f"vault reveal {made['secret']} --vault vault -o opening")
    run("watermark reveal key --opening opening -o case")
    test = "watermark test table --case case --reference-since 2020-01-01 --json"
    lead = run(test, status=3).json
    assert (lead["publisher"], lead["rules"][-1]["rule"]) == (publisher.id.hex(), "PB13")
    assert [factor["count"] for factor in lead["factors"][:2]] == [1, 1]
    run(f"{test} --trust {publisher.id.hex()} --node {examiner.config_path} --wait")
    run("audit")


def distil(key, about):
    """Return the table of a suspect that prefers the tokens with high g-values."""
    rows = ((at, derive_g_values(key.key, at, 48)) for at in range(48))
    mask = (1 << key.layers) - 1
    scores = [(at, token, (g & mask).bit_count() - key.layers / 2) for at, row in rows for token, g in enumerate(row)]
    return make_table(about, key.layers, scores, [])

"""Every command that takes a trust policy, given one whose witnesses have not cosigned the log (witnessing.md, N11)."""

import re
import time
from pathlib import Path

import pytest
import typer

from glasslog.bundle.builder import make_dated_bundle
from glasslog.detection.watermark.key_commitment_proof import CaseFile
from glasslog.sealing.openings import encode_openings
from glasslog.trust.policy import Policy
from glasslog_cli.command_dispatch import build_app
from glasslog_lab.recorder import Recorder
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli
from support.published_models import node_of, save_model
from support.running_publishers import Machine
from support.watermark_ledger import Trial
from support.witnessed_log import WitnessedReleases, cosign, require_witnesses
from surface.commands import _walk

DIGEST = "ab" * 32
TYPES_ABOUT = (
    "author compromise-notice content-summary evaluation finding release replay rights segment threshold "
    "usage withdrawal"
)
# Words in capitals are files. JUNK is a file that the command must not get as far as parsing.
NO_VERDICT = [
    *(f"attest {kind} --about INDEX --log LOG --dry-run" for kind in TYPES_ABOUT.split()),
    "attest dataset DATA --source synthetic --overlap --case FOLDER",
    "attest export spdx BUNDLE",
    "attest export spdx INDEX --log LOG",
    "attest model MODEL --base-model INDEX --log LOG",
    "attest run JUNK --parent INDEX --log LOG",
    "audit --log LOG",
    "dataset overlap challenge DATA --case FOLDER --examiner Examiner",
    "dataset overlap respond JUNK --index JUNK --case FOLDER",
    "dataset overlap verify JUNK JUNK --case FOLDER",
    "log list --log LOG",
    "log mirror check --log LOG",
    "log mirror export new --log LOG",
    "log mirror sync new --log LOG",
    "log policy receipt-keys --log LOG",
    "log receipt INDEX --node unix:missing",
    "log register register.db --log LOG",
    "log report --log LOG --question Why? --policy-source mail",
    f"log search sha256:{DIGEST} --log LOG",
    "log witness check --log LOG",
    f"model assess {DIGEST} --log LOG",
    f"model lineage {DIGEST} --log LOG",
    "model match MODEL --log LOG --revealed BUNDLE",
    "monitor --log LOG --state state --me lab-1.example --once",
    "replay JOURNAL os:getcwd --log LOG",
    "vault decrypt JUNK --key JUNK",
    "verify BUNDLE",
    "verify BUNDLE --log LOG",
    "verify CHECKPOINT",
    "verify MODEL --publisher lab-1.example",
    "verify MODEL --publisher lab-1.example --log LOG",
    "verify RECEIPTS",
    f"watermark reveal {DIGEST} --opening OPENING --log LOG -o case",
    "watermark test JUNK --case CASE",
    "watermark test JUNK --case CASE --log LOG",
    "watermark test-keyless JUNK --model JUNK --reference JUNK --suspect JUNK --day BUNDLE",
]
NO_VERDICT_AT_A_NODE = [
    "publish MODEL --name TITLE --license MIT --no-run --no-fingerprint --node NODE --timeout 1",
    "pin MODEL --source SOURCE --no-fingerprint --node NODE --timeout 1",
    "withdraw TITLE --reason error --yes --node NODE --timeout 1",
    "publisher join RELAY",
    "publisher keys --rotate",
    "publisher new another --sponsor RELAY",
    "publisher status",
]
# These only compare, copy or write to the log. They warn, whatever then becomes of their other inputs.
WARNING = [
    "log compare LOG BUNDLE",
    "node init NEWCOMER CARD --log LOG",
    "node restore LOG --node CONFIG",
    "watermark copy MODEL --recipient Acme -o copy --vault VAULT --without-institute --node unix:missing",
    f"watermark init --model {DIGEST} --plan PLAN --vault VAULT --without-institute --node unix:missing -o key",
]
# These attest, store, print or rewrite the policy itself, and say nothing about the log's entries.
ABOUT_THE_POLICY = [
    "attest audit-report",
    "context add",
    "log policy export",
    "log policy show",
    "log policy update",
    "log witness policy",
]
_CAUSE = re.compile(r"WITNESS-(07|10|11)|POLICY-(02|12)|AUDIT-16|KEY-12|not-witnessed|witnesses (have not )?cosigned")


def test_every_command_that_takes_a_trust_policy_is_listed():
    listed = [*NO_VERDICT, *NO_VERDICT_AT_A_NODE, *WARNING, *ABOUT_THE_POLICY]
    commands = _walk(typer.main.get_command(build_app()), ())
    names = [" ".join(words) for words, command in commands if any("--policy" in each.opts for each in command.params)]
    assert len(names) > len(ABOUT_THE_POLICY)
    assert [name for name in names if not any(f"{line} ".startswith(f"{name} ") for line in listed)] == []


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    top = tmp_path_factory.mktemp("unwitnessed")
    log = WitnessedReleases(top)
    model, index = log.release(1), log.world.state.size - 4
    bundle = make_dated_bundle(log.world.reader(), index)
    trial = Trial(use="labels")
    sealed = trial.seal(bytes(32))
    contents = {
        "BUNDLE": bundle,
        "CASE": CaseFile(bundle, bundle, bundle).encode(),
        "CHECKPOINT": log.world.note,
        "DATA": b'{"text": "a"}\n',
        "JUNK": b"junk",
        "OPENING": encode_openings([trial.secrets[sealed]]),
        "RECEIPTS": b"\xd2",
    }
    paths = {name: top / (name.lower() + ".jsonl" * (name == "DATA")) for name in contents}
    for name, data in contents.items():
        paths[name].write_bytes(data)
    (top / "folder").mkdir()
    (top / "plan").mkdir()
    (top / "plan/inputs.jsonl").write_text('{"input": "x", "candidates": ["a", "b"]}\n')
    with Recorder(top / "records", "run", strict=True).begin([("w", "U8", (1,), b"0")]) as recorder:
        recorder.step([("w", "U8", (1,), b"1")])
    for line in ("vault new vault", "network member new lab --jurisdiction SE --role author"):
        assert run_cli(*line.split(), cwd=top).returncode == 0
    new_testnet(top / "net", validators=4, labs=1, time_ms=time.time_ns() // 1_000_000)
    made = {
        "CARD": "lab.card",
        "CONFIG": "net/lab-1.example/config.toml",
        "FOLDER": "folder",
        "JOURNAL": "records/run.journal",
        "NEWCOMER": "lab",
        "PLAN": "plan",
        "VAULT": "vault",
    }
    paths |= {name: top / path for name, path in made.items()}
    mirror = log.serve(cosign(log.world.note, a=1))
    return paths | {"INDEX": index, "LOG": mirror, "MODEL": model, "POLICY": log.required}


def spell(line, files):
    return [*(files.get(word, word) for word in line.split()), "--policy", files["POLICY"]]


def assert_no_verdict(outcome):
    assert outcome.returncode != 0, outcome
    assert _CAUSE.search(" ".join((outcome.stdout + outcome.stderr).split())), outcome


@pytest.mark.parametrize("line", NO_VERDICT)
def test_a_command_that_accepts_evidence_gives_no_verdict(files, line, tmp_path):
    assert_no_verdict(run_cli(*spell(line, files), cwd=tmp_path))


@pytest.mark.parametrize("line", WARNING)
def test_a_command_that_needs_no_witness_warns(files, line, tmp_path, caplog):
    outcome = run_cli(*spell(line, files), cwd=tmp_path)
    assert str(files["POLICY"]) in caplog.text, outcome
    assert "POLICY-12" not in outcome.stderr


@pytest.mark.journey
@pytest.mark.processes
def test_a_command_that_needs_a_node_does_not_succeed(shared_network, test_label, tmp_path):
    machine = Machine.admitted(tmp_path / "publisher", shared_network, test_label)
    required = tmp_path / "policy"
    required.write_bytes(require_witnesses(Policy.parse(shared_network.policy_path.read_bytes())).format())
    files = {
        "MODEL": save_model(Path(tmp_path, "model"), test_label),
        "NODE": node_of(shared_network),
        "POLICY": required,
        "RELAY": list(shared_network.relays)[-1],
        "SOURCE": f"https://models.example/{test_label}",
        "TITLE": f"{test_label}@1",
    }
    for line in NO_VERDICT_AT_A_NODE:
        assert_no_verdict(machine.run(*spell(line, files), status=2))

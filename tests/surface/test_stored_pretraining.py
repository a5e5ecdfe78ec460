"""A run of two jobs, its packed proof, and a network that was founded with rules version 3 open and continue."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest

from glasslog.bundle.model_proof import ModelProof
from glasslog.consensus.messages import StoredTransitions, TransitionCheckpoint, TransitionRequest
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.custody import Chain
from glasslog.encoding import codec
from glasslog.reconfiguration.approvals import decode_decision
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder._journal_cache import JournalCache
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.replay.job_kits import JobKits
from glasslog_lab.spool import Spool
from glasslog_node.network.link import Hello, decode_hello
from node.submission.test_rejection_processes import reconfigure, submit
from support.consortium import Consortium, make_statement
from surface.stored import find_releases, make_cases, move_ports, read_results, read_store_version, unpack_sample
from surface.stored_operator import (
    LAB,
    NETWORK_POLICY,
    ask,
    check_verdict,
    describe_verdict,
    run_as_operator,
)

Verdicts = dict[str, dict[str, Any]]
RELEASES = find_releases("pretraining")
AUDIT = f"audit --log network-mirror {NETWORK_POLICY}"
STORED_EPOCH = 4  # after the founding reconfiguration, a change of the lab's quota, and a key rotation
EXAMINER = "institute-jp.example"

JOURNAL = "glasslog-records/run.journal"
FIRST_JOB_STEPS = 130  # enough records for a resume cache, and enough segments for a packed proof
STEPS = 134
VERIFY_OFFLINE = f"verify trained --publisher {LAB} {NETWORK_POLICY} --offline --require run"

REJECTED_KEY = "mixed"
REJECTED_SIZES = [1, 6_000, 1]
"""The paddings of one submission's statements, in bytes. Only the second statement exceeds the lab's quota."""
PROOF = "trained/glasslog.proof"
LINK_3_MESSAGES = {
    23: StoredTransitions(b"\x0e"),
    24: TransitionRequest(1),
    25: TransitionCheckpoint(1, b"a signed checkpoint"),
}


def unpack_pretraining(release: str, folder: Path) -> Path:
    return unpack_sample(release, "pretraining", folder) / "added_0_7"


@pytest.fixture(scope="module", params=make_cases(RELEASES))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def folder(release: str, tmp_path: Path) -> Path:
    return unpack_pretraining(release, tmp_path)


@pytest.fixture(scope="module")
def released(release: str) -> Verdicts:
    return read_results(release, "pretraining_verdicts")


@pytest.mark.parametrize("command", list(read_results(RELEASES[-1], "pretraining_verdicts")))
def test_verdict_is_the_released_one(folder: Path, released: Verdicts, command: str) -> None:
    assert released[command]["exit code"] == 0, "a mistake in the script has recorded an error"
    check_verdict(folder, command, released[command])


# --- the network ---


def test_stored_lab_has_store_version_5(folder: Path) -> None:
    assert read_store_version(folder / "network" / LAB / "data") == 5


def test_stored_network_was_founded_with_rules_version_3(folder: Path, released: Verdicts) -> None:
    """In a network that adopts the rules later, the first epoch ends with a finalized height, not with the genesis."""
    first_change = decode_decision((folder / "network-mirror/change/1").read_bytes()).change
    assert first_change.version == 3
    assert first_change.tip.hex() == released[AUDIT]["genesis_hash"]


@pytest.mark.processes
def test_log_continues_and_the_rejected_entry_is_logged_once_it_fits(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    move_ports(folder)
    monkeypatch.chdir(folder / "network")
    stored = {"spooled 0": 1, f"{REJECTED_KEY} 0": 1, f"{REJECTED_KEY} 2": 1}
    with Consortium(folder / "network") as network:
        for name in (*network.validators, LAB):
            network.start(name)
        network.wait_for_epoch(STORED_EPOCH)
        assert network.status(LAB)["rejected"] == 1
        refused = submit(network, REJECTED_KEY, REJECTED_SIZES, "--wait")
        assert (refused.returncode, refused.stderr[:9]) == (2, "SUBMIT-12")
        assert submit(network, "later", [1], "--wait").returncode == 0
        assert network.count_logged(LAB) == stored | {"later 0": 1}

        reconfigure(network, "--quota", f"{LAB}=10,100000")
        assert submit(network, REJECTED_KEY, REJECTED_SIZES, "--wait").returncode == 0
        assert network.count_logged(LAB) == stored | {"later 0": 1, f"{REJECTED_KEY} 1": 1}
        assert network.status(LAB)["rejected"] == 0

    audited = ask(folder, f"audit --log network/{LAB}/data {NETWORK_POLICY} --against network-mirror")
    assert (audited["verdict"], audited["epoch"]) == ("intact", STORED_EPOCH + 1)
    assert [comparison["contradicts"] for comparison in audited["comparisons"]] == [False]


@pytest.mark.processes
def test_nodes_that_never_started_begin_with_rules_version_3(release: str, tmp_path: Path) -> None:
    """The nodes can know the founders' decision only from ``data.founding`` (Y19)."""
    folder = unpack_pretraining(release, tmp_path) / "unstarted"
    move_ports(folder)
    with Consortium(folder / "network") as network:
        for name in network.validators:
            network.start(name)
        network.wait_for_epoch(2)
    audited = describe_verdict(folder, f"audit --log network/{network.validators[0]}/data {NETWORK_POLICY}")
    assert (audited["verdict"], audited["epochs[0].version"]) == ("intact", 3)


def test_genesis_signatures_of_version_2_give_the_released_founding_decision(folder: Path) -> None:
    founding = folder / "founding"
    signatures = sorted(founding.glob("*.signature"))
    assert [path.read_text().split()[0] for path in signatures] == ["glasslog-signature/v2"] * 4
    files = " ".join(path.name for path in (*founding.glob("*.card"), *signatures))
    run_as_operator(founding, f"node init m1.example genesis {files}")
    assert (founding / "m1.example/data.founding").read_bytes() == (founding / "m2.example/data.founding").read_bytes()


# --- the packed proof ---


def test_stored_proof_has_version_2_and_a_bundle_for_each_segment(folder: Path) -> None:
    stored = (folder / PROOF).read_bytes()
    assert stored.startswith(b"\x86" + codec.encode("glasslog/model-proof/v2"))
    assert len(ModelProof.decode(stored).bundles) > STEPS


def test_packed_proof_refuses_changed_weights(folder: Path) -> None:
    weights = folder / "trained/model.safetensors"
    weights.write_bytes(weights.read_bytes()[:-2] + b"\x01\x01")
    verdict = describe_verdict(folder, VERIFY_OFFLINE)
    assert (verdict["exit code"], verdict["reasons[0].code"]) == (1, "other-model")  # it has only one tensor


def test_changed_packed_proof_does_not_verify(folder: Path) -> None:
    """The changed proof is packed again, so that the compression's checksum is not what reveals the change."""
    proof = ModelProof.decode((folder / PROOF).read_bytes())
    bundles = list(proof.bundles)
    middle = len(bundles) // 2
    entry = bundles[middle].entry
    assert b"training-segment" in entry
    bundles[middle] = replace(bundles[middle], entry=entry[:-1] + bytes([entry[-1] ^ 1]))
    (folder / PROOF).write_bytes(replace(proof, bundles=tuple(bundles)).encode())
    verdict = describe_verdict(folder, VERIFY_OFFLINE)
    assert (verdict["exit code"], verdict["reasons[0].code"]) == (1, "invalid-proof")


# --- the training run, whose replay is in tests/frameworks/test_released_kits.py ---


def test_each_job_has_a_kit_of_version_2(folder: Path) -> None:
    journal = folder / JOURNAL
    kits = JobKits(journal, read_journal(journal))
    formats = [json.loads((place / "kit.json").read_text())["format"] for place in kits.kits]
    assert formats == ["glasslog/kit/v2"] * 2
    first, second = kits.kits.values()
    assert first.command == ("python", "train.py", str(FIRST_JOB_STEPS))
    assert second.command == ("python", "train.py", str(STEPS), "--load", f"out/step-{FIRST_JOB_STEPS}")
    assert first.resume_with == second.resume_with == ("--load", "{}")
    assert kits.setups[2].start.step == FIRST_JOB_STEPS
    assert read_inputs(journal).index_folders == (str(folder),)


def test_changed_kit_of_the_resumed_job_is_refused(folder: Path) -> None:
    (script,) = folder.glob("glasslog-records/run.kits/**/train.py")
    script.write_text(script.read_text().replace("lr=0.25", "lr=0.75"))
    with pytest.raises(OperatingError, match=r"^REPLAY-04 .*train\.py' was changed"):
        JobKits(folder / JOURNAL, read_journal(folder / JOURNAL))


def test_run_resumes_from_its_cache_of_version_1(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = folder / JOURNAL
    assert journal.with_suffix(".resume").read_bytes().startswith(b"glasslog resume cache v1\n")
    complete = read_journal(journal)

    # A cache that cannot be read is silently ignored, so only the saved work shows that it was used.
    verified_records = []
    verify = Chain.verify

    def count_and_verify(chain: Chain, record: bytes) -> Any:
        verified_records.append(record)
        return verify(chain, record)

    with monkeypatch.context() as patch:
        patch.setattr(Chain, "verify", count_and_verify)
        cached = JournalCache(journal).load(is_resumed=True)
    assert 0 < len(verified_records) < STEPS // 4
    assert (cached.chain.save_state(), cached.counts) == (complete.chain.save_state(), complete.counts)

    last_weights = complete.chain.known[STEPS]
    recorder = Recorder(journal.parent, strict=True, dataset=complete.chain.start.dataset).begin(last_weights)
    recorder.step(b"\x01" * 32, batch=b"\x02" * 32)
    recorder.close()
    assert recorder.path == journal
    counts = read_journal(journal).counts
    assert (counts.steps, counts.gaps) == (STEPS + 1, 0)


# --- smaller additions ---


def test_report_with_trust_and_transition_proofs_replays_to_the_same_conclusion(folder: Path) -> None:
    with ZipFile(folder / "report.zip") as bundle:
        assert json.loads(bundle.read("manifest.json"))["trust"] == [EXAMINER]
        assert f"handover/{STORED_EPOCH - 1}" in bundle.namelist()
    # The status is 3, because a report names the software that made it.
    replayed = run_as_operator(folder, "log report --replay report.zip -o again.json --json", status=3).json
    before = json.loads((folder / "report.json").read_text())
    again = json.loads((folder / "again.json").read_text())
    assert again["verdicts"] == before["verdicts"]
    assert again["asked"]["trust"] == before["asked"]["trust"]
    assert (replayed["concludes_otherwise"], "headline" in before["summary"]) == (False, True)


def test_spool_queues_only_the_lines_that_were_added_to_a_sent_file(folder: Path) -> None:
    assert (folder / "spool/done/.imported/lines.jsonl").is_file()
    with (folder / "spool/done/lines.jsonl").open("a") as lines:
        lines.write(json.dumps(make_statement("spooled", 1)) + "\n")
    spool = Spool(folder / "spool")
    assert spool.take_in() == []
    (name,) = spool.names()
    queued = (folder / "spool" / name).read_bytes()
    assert b"spooled 1" in queued
    assert b"spooled 0" not in queued


@pytest.mark.parametrize("number", LINK_3_MESSAGES)
def test_message_of_link_version_3_is_the_same_bytes(folder: Path, number: int) -> None:
    stored = (folder / "messages" / str(number)).read_bytes()
    assert codec.decode(stored, size_max=len(stored))[0] == number
    assert decode_message(stored) == LINK_3_MESSAGES[number]
    assert encode_message(LINK_3_MESSAGES[number]) == stored


def test_hello_of_link_version_3_is_the_same_bytes(release: str, tmp_path: Path) -> None:
    stored = (unpack_sample(release, "stored", tmp_path) / "added/hello").read_bytes()
    hello = Hello(b"g" * 32, "lab-1.example", b"r" * 16, (1, 3), "glasslog")
    assert decode_hello(stored) == hello
    assert hello.encode() == stored

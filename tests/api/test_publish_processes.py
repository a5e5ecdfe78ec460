"""`publish` and `verify MODEL` against a running network with two labs (specs/reference/publishing.md)."""

from __future__ import annotations

import json
import os
import pty
import select
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import glasslog
from glasslog.bundle.model_proof import ModelProof
from glasslog.encoding.statement import Statement, from_json
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import ModelRole
from glasslog.predicates.usage_terms_and_reports import Rights, Rule
from glasslog_api.publish import plan
from glasslog_cli.__main__ import run
from glasslog_lab.client import Client
from glasslog_lab.recorder.artifact_locations import OtherModel, RunInputs
from glasslog_trials.testnet import Testnet as Network
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli
from support.hub_server import Hub, serve_hub
from support.published_models import (
    DATA,
    LAB,
    OTHER,
    SHARDS,
    count_entries,
    make_tensors,
    node_of,
    refusal,
    save_model,
    submit,
    train,
    withdraw,
)
from support.running_testnet import wait_until_idle
from support.s3_server import S3Server, serve_s3
from support.weights_files import Given, make_safetensors

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture(scope="module")
def network(shared_network: Network) -> Network:
    return shared_network


@pytest.fixture(autouse=True)
def project(network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, test_label: str) -> None:
    """Work in a folder with two datasets that no other test has, as the network's first lab."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    assert run(["context", "add", "lab", "--node", node_of(network), "--policy", str(network.policy_path)]) == 0
    Path("train.jsonl").write_text(json.dumps({"text": f"train {test_label}"}) + "\n")
    Path("test.jsonl").write_text(json.dumps({"text": f"test {test_label}"}) + "\n")


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Hub]:
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from serve_s3(tmp_path_factory.mktemp("s3"))


@pytest.fixture(scope="module")
def released(network: Network, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("released")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for name in ("sums", "unrelated"):
            glasslog.publish(save_model(folder / name, name), name=f"{name}@1", license="MIT", node=node_of(network))
    return folder


@pytest.fixture
def download(released: Path) -> Path:
    return Path(shutil.copytree(released / "sums", "download"))


# --- verify ---------------------------------------------------------------------------------------


def test_download_verifies_and_metadata_is_ignored(download: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in (".gitattributes", ".git/HEAD", ".cache/huggingface/download/config.json.metadata"):
        (download / name).parent.mkdir(parents=True, exist_ok=True)
        (download / name).write_text("metadata")
    model = glasslog.verify(download, publisher=LAB, name="sums@1", license=["Apache-2.0", "MIT"], offline=True)
    assert (model.path, model.files, model.withdrawals_checked) == (download, 5, False)
    capsys.readouterr()
    assert run(["verify", "download", "--publisher", LAB, "--offline", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == json.loads(json.dumps(model.to_dict()))
    assert run(["verify", "download", "--publisher", LAB, "--offline"]) == 0
    printed = capsys.readouterr().out
    assert all(words in printed for words in ("VERIFIED offline: sums@1", model.as_of, "not checked", "context lab"))


def flip_last_byte(path: Path) -> None:
    data, before = path.read_bytes(), path.stat()
    path.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def add_file(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("import os")


def replace_by_link(path: Path) -> None:
    path.symlink_to(path.rename("elsewhere").absolute())


@pytest.mark.parametrize("online", [False, True])
@pytest.mark.parametrize(
    ("name", "damage", "codes"),
    [
        ("chat_template.jinja", flip_last_byte, ["file-changed"]),
        ("config.json", lambda path: path.write_text("{}"), ["file-changed"]),
        ("config.json", replace_by_link, ["FILE-02"]),
        ("model.safetensors.index.json", flip_last_byte, ["file-changed"]),
        ("modeling.py", add_file, ["file-added"]),
        (".hidden/code.py", add_file, ["file-added"]),
        (".cache/huggingface/modules/code.py", add_file, ["file-added"]),
        ("pytorch_model.bin", add_file, ["file-added"]),
        ("pipe", os.mkfifo, ["file-added"]),
        (SHARDS[1], Path.unlink, ["file-missing"]),
        (SHARDS[1], lambda path: path.write_text("version https://git-lfs.github.com/spec/v1\n"), ["file-missing"]),
        (SHARDS[1], flip_last_byte, ["file-changed", "weights-changed"]),
    ],
)
def test_every_difference_is_refused_by_name(
    download: Path, network: Network, name: str, damage: Callable[[Path], object], codes: list[str], online: bool
) -> None:
    glasslog.verify(download, publisher=LAB)  # whatever this may have cached must not count
    damage(download / name)
    reasons = refusal(download, status=2 if codes == ["FILE-02"] else 1, log=node_of(network) if online else None)
    assert [code for code, _ in reasons] == codes
    assert reasons[0][1] == name


def test_changed_weight_is_named_and_exits_1(download: Path, capsys: pytest.CaptureFixture[str]) -> None:
    flip_last_byte(download / SHARDS[1])
    assert run(["verify", "download", "--publisher", LAB]) == 1
    printed = capsys.readouterr().err
    assert "1 of 4 tensors differs from sums@1: 'layers.3.weight'" in printed
    assert "Trust policy: " in printed


def test_other_publisher_and_other_proof_are_refused(download: Path, released: Path, network: Network) -> None:
    assert refusal(download, publisher=OTHER) == [("wrong-publisher", None)]
    assert refusal(download, publisher=OTHER, log=node_of(network)) == [("wrong-publisher", None)]
    shutil.copy(released / "unrelated" / "glasslog.proof", download)
    assert refusal(download)[0] == ("other-model", None)
    assert refusal(train("smaller"), proof=download / "glasslog.proof")[0] == ("other-model", None)
    assert glasslog.verify(download, publisher=LAB, log=node_of(network)).release.name == "sums"


def test_another_member_who_uses_the_name_is_not_the_publisher(network: Network) -> None:
    glasslog.publish(save_model(Path("imitation"), "imitation"), name="sums@1", license="MIT", node=node_of(network, 1))
    assert refusal("imitation", name="sums@1") == [("wrong-publisher", None)]
    assert glasslog.verify("imitation", publisher=OTHER).release.publisher == OTHER


def test_trust_never_comes_from_the_download(download: Path, network: Network, tmp_path: Path) -> None:
    shutil.copy(network.policy_path, download / "policy")
    assert refusal(download, 2, policy=download / "policy") == [("VERIFY-02", None)]
    (download / "policy").unlink()
    assert run(["verify", "download"]) == 2
    other = new_testnet(tmp_path / "other", validators=4, labs=1, time_ms=1_000)
    assert refusal(download, policy=other.policy_path, status=2) == [("unknown-validators", None)]


def test_without_a_proof_file_only_the_log_can_tell(download: Path, network: Network) -> None:
    (download / "glasslog.proof").unlink()
    assert refusal(download, 2) == [("no-proof", None)]
    assert glasslog.verify(download, publisher=LAB, log=node_of(network)).withdrawals_checked
    assert refusal(download, 2, log="absent")[0][0].startswith(("SOURCE", "FILE"))
    assert refusal(save_model(Path("unknown"), "unknown"), log=node_of(network)) == [("not-released", None)]
    (download / SHARDS[1]).unlink()
    assert refusal(download, log=node_of(network)) == [("file-missing", SHARDS[1])]


@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(place=st.floats(0, 1, exclude_max=True), bit=st.integers(0, 7))
def test_damaged_proof_never_verifies_a_changed_model(released: Path, download: Path, place: float, bit: int) -> None:
    data = bytearray((released / "sums" / "glasslog.proof").read_bytes())
    data[int(place * len(data))] ^= 1 << bit
    (download / "glasslog.proof").write_bytes(data)
    (download / "chat_template.jinja").write_text("{{ massages }}")
    with pytest.raises(glasslog.VerificationError):
        glasslog.verify(download, publisher=LAB, offline=True)


def test_forged_proofs_are_refused(download: Path) -> None:
    path = download / "glasslog.proof"
    proof = ModelProof.decode(path.read_bytes())
    forged = tuple(replace(bundle, entry=bundle.entry.replace(b"MIT", b"ISC")) for bundle in proof.bundles)
    for changed in (replace(proof, bundles=forged), replace(proof, bundles=proof.bundles[1:])):
        path.write_bytes(changed.encode())
        assert refusal(download) == [("invalid-proof", None)]
    path.write_bytes(proof.encode().replace(b"model-proof/v1", b"model-proof/v9"))
    assert refusal(download, 2) == [("VERIFY-10", None)]


def test_files_must_hold_the_weights_that_the_lineage_is_about(network: Network) -> None:
    """A publisher lists its own files under the content root of a reputable model."""
    folder = save_model(Path("swapped"), "swapped")
    reputable = glasslog.publish(save_model(Path("reputable"), "reputable"), name="reputable@1", license="MIT")
    root = bytes.fromhex(reputable.content_root or "")
    honest = glasslog.attest_model(folder, cache=False).raw_statement
    subjects = [Subject("swapped", {TENSORS: root}), *list_subjects(honest)[1:]]
    model = replace(Model.read(honest), content_root=Commitment(digest={TENSORS: root})).statement(*subjects)
    cited = Resource(digest={STATEMENT: statement_id(model)})
    release = Release(
        purl="pkg:generic/swapped@1", version="1", model=cited, license="MIT", placed="2026-01-01", access="weights"
    )
    submit(network, model, release.statement(*subjects), lab=1)
    assert refusal(folder, publisher=OTHER, log=node_of(network)) == [("weights-changed", None)]


def test_weights_only_accepts_another_layout(download: Path, network: Network) -> None:
    Path("resaved").mkdir()
    Path("resaved/model.safetensors").write_bytes(make_safetensors(make_tensors("sums")))
    proof = download / "glasslog.proof"
    assert ("file-added", "model.safetensors") in refusal("resaved", proof=proof)
    assert glasslog.verify("resaved", publisher=LAB, proof=proof, weights_only=True).files is None
    assert glasslog.verify("resaved", publisher=LAB, log=node_of(network), weights_only=True).release.name == "sums"
    adapter = Path("resaved/adapter_model.safetensors")
    adapter.write_bytes(make_safetensors({"base_model.model.layers.0.lora_A.weight": Given("F32", (1,), b"1234")}))
    assert refusal("resaved", proof=proof, weights_only=True) == [("file-added", adapter.name)]
    adapter.unlink()
    flip_last_byte(Path("resaved/model.safetensors"))
    assert refusal("resaved", proof=proof, weights_only=True) == [("weights-changed", None)]


def test_demands(download: Path) -> None:
    reasons = refusal(download, name="sums@2", license="Apache-2.0", require="run,evaluation,replay")
    assert [code for code, _ in reasons] == ["wrong-name", "wrong-license", "no-run", "no-evaluation", "no-replay"]
    for options in ({"require": "audit"}, {"require": ""}, {"name": ""}, {"name": "sums@"}, {"license": "Apache 2"}):
        assert refusal(download, 2, LAB, **options) == [("VERIFY-06", None)]


def test_replay_counts_only_from_another_member(network: Network) -> None:
    folder = train("replayed")
    published = glasslog.publish(folder, name="replayed@1", license="MIT", evaluations="loss=1e-1@test.jsonl", **DATA)
    assert glasslog.verify(folder, publisher=LAB, require="run,evaluation").release.evaluations == (
        "loss = 0.1 on test.jsonl (self-reported)",
    )
    by_kind = {each.kind: from_json(json.dumps(each.statement)) for each in published.attestations}
    run_subject, segment = (list_subjects(by_kind[kind])[0] for kind in ("run", "segment"))

    def replay(outcome: Any) -> Statement:
        return Replay(
            run=Commitment(digest={HEAD: run_subject.digest[HEAD]}),
            beacon=Resource(digest={"sha256": b"b" * 32}),
            segments=1,
            sampled=(ReplayedSegment(segment=Commitment(digest=segment.digest), outcome=outcome),),
            detection_probability="1",
            outcome=outcome,
            same_environment="same",
        ).statement(run_subject)

    demand: dict[str, Any] = {"require": "replay", "log": node_of(network)}
    submit(network, replay("exact"))
    assert refusal(folder, match="have an independent member replay", **demand) == [("no-replay", None)]
    submit(network, replay("exact"), lab=1)
    assert glasslog.verify(folder, publisher=LAB, **demand).release.runs == ("replayed, step 3",)
    submit(network, replay("diverged"), lab=1)
    assert glasslog.verify(folder, publisher=LAB, **demand).release.runs, "only a divergence that counts defeats it"
    reasons = refusal(folder, match="to explain the difference", trust=[OTHER], **demand)
    assert reasons == [("replay-diverged", None), ("no-replay", None)]


@pytest.mark.parametrize("target", ["release", "model", "weights"])
def test_withdrawal_is_refused_with_the_log_and_only_the_publishers_counts(network: Network, target: str) -> None:
    folder = save_model(Path("model"), f"withdrawn {target}")
    published = glasslog.publish(folder, name=f"withdrawn-{target}@1", license="MIT")
    ids = {each.kind: each.id for each in published.attestations}
    named = (TENSORS, published.content_root) if target == "weights" else (STATEMENT, ids[target])
    withdraw(network, *named, "safety", lab=1)
    glasslog.verify(folder, publisher=LAB, log=node_of(network))
    withdraw(network, *named, "safety")
    assert not glasslog.verify(folder, publisher=LAB, offline=True).withdrawals_checked
    assert refusal(folder, offline=False) == [("withdrawn", None)]
    with pytest.raises(glasslog.OperatingError, match="PUBLISH-05"):
        glasslog.publish(folder, name=f"withdrawn-{target}@1", license="MIT")
    (folder / "chat_template.jinja").write_text("{{ safe }}")
    if target == "release":  # its weights were not withdrawn
        glasslog.publish(folder, name="withdrawn-release@2", license="MIT")
        assert glasslog.verify(folder, publisher=LAB, log=node_of(network)).release.version == "2"
        return
    with pytest.raises(glasslog.OperatingError, match="PUBLISH-05 you withdrew these weights"):
        glasslog.publish(folder, name=f"renamed-{target}@1", license="MIT")


def test_withdrawal_covers_the_version_and_earlier_releases_of_the_same_files(network: Network) -> None:
    folder, node = save_model(Path("model"), "twice"), node_of(network)
    glasslog.publish(folder, name="twice@1", license="MIT")
    glasslog.publish(folder, name="twice@2", license="MIT")
    glasslog.publish(folder, name="twice@2", license="MIT", evaluations="loss=1@test.jsonl", **DATA)
    target = glasslog.verify(folder, publisher=LAB).release.attestation
    words = ["--target", target, "--reason", "safety", "--since", "2026-01-01", "--node", node, "--wait"]
    assert run(["attest", "withdrawal", *words]) == 0
    for name in (None, "twice@1", "twice@2"):
        assert refusal(folder, log=node, name=name) == [("withdrawn", None)]
    assert refusal(folder, log=node, name="twice@2", weights_only=True) == [("withdrawn", None)]


def test_saved_log_is_searched_unless_offline(download: Path, network: Network) -> None:
    assert (
        run(
            [
                "context",
                "add",
                "reader",
                "--log",
                str(network.labs[0].config.data),
                "--policy",
                str(network.policy_path),
            ]
        )
        == 0
    )
    assert run(["context", "use", "reader"]) == 0
    assert glasslog.verify(download, publisher=LAB).withdrawals_checked
    assert not glasslog.verify(download, publisher=LAB, offline=True).withdrawals_checked


def test_mirror_that_is_older_than_the_proof_gives_no_verdict(network: Network) -> None:
    folder = save_model(Path("model"), "stale")
    glasslog.publish(folder, name="stale@1", license="MIT")
    assert run(["log", "mirror", "export", "mirror", "--log", str(network.labs[0].config.data)]) == 0
    glasslog.verify(folder, publisher=LAB, log="mirror")
    glasslog.publish(folder, name="stale@1", license="MIT", evaluations="loss=1@test.jsonl", **DATA)
    assert refusal(folder, 2, log="mirror") == [("LOOKUP-04", None)]


# --- publish --------------------------------------------------------------------------------------


def test_dry_run_shows_exactly_what_is_sent_and_a_rerun_sends_nothing(
    network: Network, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    folder, before = train("dry"), count_entries(network)
    options: dict[str, Any] = {"name": "dry@1", "license": "MIT", "data": "train.jsonl", **DATA}
    options["evaluations"] = "loss=2.5@test.jsonl"
    planned = glasslog.publish(folder, dry_run=True, **options)
    assert (count_entries(network), (folder / "glasslog.proof").exists()) == (before, False)
    published = glasslog.publish(folder, **options)
    assert [each.statement for each in published.attestations] == [each.statement for each in planned.attestations]
    kinds = [each.kind for each in published.attestations]
    assert kinds == ["dataset", "dataset", "run", "segment", "model", "evaluation", "release"]
    assert str(tmp_path).encode() not in (folder / "glasslog.proof").read_bytes()
    monkeypatch.setattr(plan, "today", lambda: "2999-01-01")
    assert not any(each.is_new for each in glasslog.publish(folder, **options).attestations)
    shutil.rmtree("glasslog-records")
    assert not any(each.is_new for each in glasslog.publish(folder, name="dry@1", license="MIT").attestations)
    assert count_entries(network) == before + len(kinds)
    assert glasslog.verify(folder, publisher=LAB, require="run,evaluation").release.datasets == (
        "train.jsonl (synthetic; CC0-1.0)",
    )


KILLED = """
import os, signal, sys
from glasslog_cli.__main__ import run
from glasslog_lab.client import Client

submit, left = Client.submit_packed, int(sys.argv[1])

def submit_then_die(*arguments, **options):
    global left
    receipt, left = submit(*arguments, **options), left - 1
    if not left:
        os.kill(os.getpid(), signal.SIGKILL)
    return receipt

Client.submit_packed = submit_then_die
run(sys.argv[2:])
"""


@pytest.mark.parametrize("sent", [2, 6])
def test_killed_publish_is_completed_without_duplicates(network: Network, sent: int) -> None:
    folder, before = train(f"killed-{sent}"), count_entries(network)
    words = ["publish", str(folder), "--name", f"killed@{sent}", "--license", "MIT", "--eval", "loss=1@test.jsonl"]
    words += ["--data-source", "synthetic", "--data-license", "MIT"]
    assert subprocess.run([sys.executable, "-c", KILLED, str(sent), *words], check=False).returncode == -9
    assert not (folder / "glasslog.proof").exists()
    assert run(words) == 0
    assert count_entries(network) == before + 6
    glasslog.verify(folder, publisher=LAB, require="run,evaluation")


def test_rerun_from_a_fresh_checkout_sends_nothing_and_no_path_is_public(tmp_path: Path) -> None:
    folder = save_model(Path("model"), "checkout")
    Path("score.py").write_text("print(1)")
    options: dict[str, Any] = {"name": "checkout@1", "license": "MIT", "evaluations": "loss=1@test.jsonl", **DATA}
    published = glasslog.publish(folder, harness=str(tmp_path / "score.py"), **options)
    assert published.attestations[-2].statement["predicate"]["harness"]["name"] == "score.py"
    assert str(tmp_path).encode() not in (folder / "glasslog.proof").read_bytes()
    shutil.rmtree("glasslog-records")
    assert not any(each.is_new for each in glasslog.publish(folder, **options).attestations)
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-05 .* another description"):
        glasslog.publish(folder, description="Changed.", **options)
    with pytest.raises(glasslog.OperatingError, match="is not a proof file"):
        glasslog.publish(folder, proof="score.py", **options)


def test_contradiction_sends_nothing(network: Network) -> None:
    folder, before = train("contaminated"), count_entries(network)
    shutil.copy("train.jsonl", "copy.jsonl")
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-04 .* contamination"):
        glasslog.publish(
            folder, name="contaminated@1", license="MIT", data="train.jsonl", evaluations="loss=1@copy.jsonl", **DATA
        )
    with pytest.raises(glasslog.OperatingError, match=r"GATE-05 .*--waive") as e:
        glasslog.publish(folder, name="secret@1", license="MIT", description=(key := "hf_" + "aB3dE5gH7jK9mN1pQ2"))
    assert count_entries(network) == before
    glasslog.publish(save_model(Path("w"), "w"), name="w@1", license="MIT", description=key, waive=e.value.fact[-13:-1])


def test_version_is_not_reused_until_the_error_is_withdrawn(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = save_model(Path("model"), "corrected")
    first = glasslog.publish(folder, name="corrected@1", license="MIT")
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-05 .* the licence MIT"):
        glasslog.publish(folder, name="corrected@1", license="ISC")
    shutil.copytree(folder, "old")
    (folder / "chat_template.jinja").write_text("{{ fixed }}")
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-05 .* other files"):
        glasslog.publish(folder, name="corrected@1", license="MIT")
    withdraw(network, STATEMENT, first.attestations[-1].id, "error")
    monkeypatch.setattr(plan, "today", lambda: "2999-01-01")
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-05 you withdrew exactly this release"):
        glasslog.publish("old", name="corrected@1", license="MIT")
    glasslog.publish(folder, name="corrected@1", license="MIT")
    glasslog.verify(folder, publisher=LAB, log=node_of(network))
    assert refusal("old", log=node_of(network)) == [("withdrawn", None)]


def test_dataset_is_asked_about_once_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    folder = save_model(Path("model"), "asked")
    words = ["publish", str(folder), "--name", "asked@1", "--license", "MIT", "--eval", "loss=1@test.jsonl"]
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-03 .* test\.jsonl .* `data_source` .* `data_license`"):
        glasslog.publish(folder, name="asked@1", license="MIT", evaluations="loss=1@test.jsonl")
    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"made up\nsynthetic\nCC0-1.0\n")
    program = (
        "from glasslog_artifacts import progress; from glasslog_cli.__main__ import main; "
        "progress.BAR_SECONDS = 0; main()"
    )
    command = [sys.executable, "-c", program, *words, "--dry-run"]
    screen, printed = b"", Path("printed.json")
    with (
        printed.open("w") as output,
        subprocess.Popen(command, stdin=terminal, stdout=output, stderr=terminal) as asked,
    ):
        # The terminal is read meanwhile, because the progress bar would block on its full buffer.
        while (is_readable := select.select([keyboard], [], [], 0.5)[0]) or asked.poll() is None:
            screen += os.read(keyboard, 1 << 16) if is_readable else b""
    os.close(keyboard)
    os.close(terminal)
    assert asked.returncode == 0
    assert b"'made up' is not one of" in screen
    before = screen.partition(b"Where does test.jsonl come from")[0]
    assert before.count(b"\x1b[?25l") == before.count(b"\x1b[?25h") > 0, "a progress bar would hide the question"
    assert '"license": "CC0-1.0"' in printed.read_text()
    assert Path("glasslog.toml").read_text() == '[datasets."test.jsonl"]\nsource = "synthetic"\nlicense = "CC0-1.0"\n'
    assert run(words) == 0


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('policy = "policy"', "cannot choose whom you trust"),
        ('[model]\nnode = "http://127.0.0.1:1"', "cannot choose whom you trust"),
        ('[model]\nlicence = "MIT"', "unknown key 'model.licence'"),
        ("[model]\nname = 1", "model.name is not a string"),
        ("[model", "glasslog.toml"),
    ],
)
def test_project_file_is_checked(text: str, said: str) -> None:
    Path("glasslog.toml").write_text(text)
    with pytest.raises(glasslog.OperatingError, match=f"PUBLISH-02 .*{said}"):
        glasslog.publish("absent")


def test_project_file_supplies_defaults_also_from_windows() -> None:
    text = '[model]\r\nname = "org/größe@1.0+x"\r\nlicense = "MIT"\r\n[datasets."./test.jsonl"]\r\nsource = "other"\r\n'
    Path("glasslog.toml").write_bytes(b"\xef\xbb\xbf" + f'{text}license = "unknown"\r\n'.encode())
    glasslog.publish(save_model(Path("model"), "project"), evaluations="loss=1@test.jsonl")
    release = glasslog.verify("model", publisher=LAB, name="org/größe").release
    assert release.purl == "pkg:generic/org/gr%C3%B6%C3%9Fe@1.0%2Bx"


def test_private_files_are_not_published() -> None:
    train("private")
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-01 .* private file"):
        glasslog.publish(".", name="private@1", license="MIT")


def test_single_file_main_file_and_no_tensors(network: Network) -> None:
    Path("several").mkdir()
    for name in ("a", "b"):
        Path(f"several/{name}.safetensors").write_bytes(make_safetensors(make_tensors(f"several {name}")))
    glasslog.publish("several", name="several@1", license="MIT", main="b.safetensors")
    replaced = Path(shutil.copytree("several", "replaced"))
    glasslog.verify(replaced, publisher=LAB, weights_only=True)
    flip_last_byte(replaced / "a.safetensors")
    assert refusal(replaced, weights_only=True) == [("file-added", "a.safetensors")]
    Path("opaque").mkdir()
    Path("opaque/model.cbm").write_bytes(b"trees")
    assert glasslog.publish("opaque", name="opaque@1", license="MIT").content_root is None
    Path("single.safetensors").write_bytes(make_safetensors(make_tensors("single")))
    assert glasslog.publish("single.safetensors", name="single@1", license="MIT").proof == "single.safetensors.proof"
    assert run(["verify", "single.safetensors"]) == 2
    with pytest.raises(glasslog.OperatingError, match="publish the folder"):
        glasslog.publish(
            save_model(Path("sharded"), "index") / "model.safetensors.index.json", name="i@1", license="MIT"
        )
    for model in ("several", "opaque", "single.safetensors"):
        assert glasslog.verify(model, publisher=LAB).release.name == Path(model).stem
        Path(f"{model}.proof" if "." in model else f"{model}/glasslog.proof").unlink()
        assert glasslog.verify(model, publisher=LAB, log=node_of(network)).release.name == Path(model).stem


@pytest.mark.extended
def test_model_of_ten_thousand_files(network: Network) -> None:
    folder = save_model(Path("model"), "many")
    (folder / "voices").mkdir()
    for number in range(9_995):
        (folder / "voices" / f"{number}.json").write_text(str(number))
    glasslog.publish(folder, name="many@1", license="MIT")
    assert not any(each.is_new for each in glasslog.publish(folder, name="many@1", license="MIT").attestations)
    assert glasslog.verify(folder, publisher=LAB).files == 10_000
    proof = (folder / "glasslog.proof").rename("kept.proof")
    assert glasslog.verify(folder, publisher=LAB, log=node_of(network)).files == 10_000
    flip_last_byte(folder / "voices" / "7000.json")
    assert refusal(folder, proof=proof) == [("file-changed", "voices/7000.json")]
    assert refusal(folder, log=node_of(network)) == [("files-differ", None)]


def test_model_on_the_hub(hub: Hub, network: Network) -> None:
    folder = save_model(Path("model"), "hub")
    (folder / "export.safetensors").write_bytes(make_safetensors(make_tensors("another model beside it")))
    hub.push("lab/sums", folder)
    published = glasslog.publish("hf://lab/sums", name="hub@1", license="MIT")
    assert glasslog.verify("hf://lab/sums", publisher=LAB, log=node_of(network)).files == 6
    shutil.copy(published.proof, folder / "glasslog.proof")
    assert glasslog.verify(folder, publisher=LAB).files == 6
    (folder / ".gitattributes").write_text("*.safetensors filter=lfs")
    commit = hub.push("lab/sums", folder)
    assert Path(glasslog.verify("hf://lab/sums", publisher=LAB).path).name == commit


@pytest.mark.extended
def test_model_in_a_bucket(s3: S3Server) -> None:
    url = s3.upload(save_model(Path("model"), "bucket"), "sums")
    assert glasslog.publish(url, name="bucket@1", license="MIT").proof == f"{url}/glasslog.proof"
    assert glasslog.verify(url, publisher=LAB).path == url
    s3.write(f"{url}/chat_template.jinja", b"{{ massages }}")
    assert refusal(url) == [("file-changed", "chat_template.jinja")]


# --- terms ---


def release_with_terms(network: Network, label: str, action: str, lab: int = 1) -> glasslog.Publication:
    """Release the folder `served`, under terms that prohibit one action."""
    options: dict[str, Any] = {"run": False, "fingerprint": False, "node": node_of(network, lab)}
    released = glasslog.publish(save_model(Path("served"), label), name=f"{label}-served@1", license="MIT", **options)
    weights = {TENSORS: bytes.fromhex(released.content_root or "")}
    terms = Rights(
        kind="offer",
        assigner=Organisation(name="Owner"),
        target=(Resource(digest=weights),),
        permissions=(Rule(action="evaluate"),),
        prohibitions=(Rule(action=action),),
    )
    submit(network, terms.statement(Subject("served", weights)), lab=lab)
    return released


def train_with_served(label: str, role: ModelRole = ModelRole.UNSTATED) -> Path:
    return train(label, RunInputs(models=(OtherModel(str(Path("served").absolute()), role=role),)))


def list_warning_codes(model: Path, **options: Any) -> list[str]:
    published = glasslog.publish(model, name=f"{model.name}@1", license="MIT", fingerprint=False, **options)
    return [warning.code for warning in published.warnings]


def test_publish_asks_for_the_role_of_a_model_that_may_not_be_distilled(network: Network, test_label: str) -> None:
    release_with_terms(network, test_label, "distil")
    student, before = train_with_served(test_label), count_entries(network)
    assert list_warning_codes(student, dry_run=True) == ["role-not-stated"]
    assert list_warning_codes(student, dry_run=True, evaluator="served") == []
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-04.*distil"):
        list_warning_codes(student, teacher="served")
    with pytest.raises(glasslog.OperatingError, match="PUBLISH-09") as stopped:
        list_warning_codes(student, confirm=lambda _question, _check: "")
    assert "evaluator" in stopped.value.next_step
    assert count_entries(network) == before
    assert list_warning_codes(student, confirm=lambda _question, _check: "y") == ["role-not-stated"]


def test_a_lab_may_distil_its_own_model(network: Network, test_label: str) -> None:
    release_with_terms(network, test_label, "distil", lab=0)
    assert list_warning_codes(train_with_served(test_label), dry_run=True, teacher="served") == []


def test_a_part_that_may_not_be_fine_tuned_is_cited_with_a_warning(network: Network, test_label: str) -> None:
    release_with_terms(network, test_label, "finetune")
    model = train_with_served(test_label, ModelRole.PART)
    assert list_warning_codes(model, dry_run=True) == ["other-model-conflict"]


def test_a_loaded_model_that_was_withdrawn_since_is_cited_with_a_warning(network: Network, test_label: str) -> None:
    released = release_with_terms(network, test_label, "train")
    model = train_with_served(test_label)
    withdraw(network, TENSORS, released.content_root, "safety", lab=1)
    assert "source-withdrawn" in list_warning_codes(model, dry_run=True)


def test_a_generators_terms_are_told_whether_or_not_the_run_is_logged(network: Network, test_label: str) -> None:
    generator = str(release_with_terms(network, test_label, "distil").attestations[0].log_index)
    options: dict[str, Any] = {"source": "synthetic", "license": "MIT", "node": node_of(network), "wait": True}
    data = glasslog.attest_dataset("train.jsonl", generated_by=generator, **options)
    student = train(test_label, RunInputs(models=()), bytes.fromhex(data.records_root))
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-04.*distil"):
        list_warning_codes(student)

    attested = run_cli("attest", "run", "glasslog-records", "--json").json["statements"]
    submit(network, *(from_json(json.dumps(each["statement"])) for each in attested))
    assert list_warning_codes(student, dry_run=True) == ["prohibited-use"]


def test_a_copy_of_a_datasets_attestation_does_not_hide_its_withdrawal(network: Network, test_label: str) -> None:
    data = glasslog.attest_dataset("train.jsonl", source="other", license="MIT", node=node_of(network, 1), wait=True)
    root = bytes.fromhex(data.records_root)
    cited = Resource(digest={RECORDS: root, STATEMENT: statement_id(data.raw_statement)})
    model = train(test_label, RunInputs(cited_datasets=(cited,)), root)
    with Client(str(network.validators[0].config_path)) as client:
        client.submit([data.raw_statement], wait=True)
    wait_until_idle(network)
    with pytest.raises(glasslog.OperatingError, match="GATE-09"):
        list_warning_codes(model)
    chosen = ("--dataset", data.log_index, "--node", node_of(network), "--wait")
    assert run_cli("attest", "run", "glasslog-records", *chosen).returncode == 0
    assert list_warning_codes(model) == []
    withdraw(network, STATEMENT, statement_id(data.raw_statement).hex(), "rights", lab=1)
    assert list_warning_codes(model, dry_run=True) == ["source-withdrawn"]

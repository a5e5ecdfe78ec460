"""The attest functions with a running testnet, and with an S3-compatible server."""

from __future__ import annotations

import json
import random
from array import array
from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog_api.assess_model import assess
from glasslog_api.attest.dataset import attest_dataset
from glasslog_api.attest.model import attest_model
from glasslog_api.audit_log import audit
from glasslog_api.verify.model import verify
from glasslog_api.verify.result import VerificationError
from glasslog_host.errors import OperatingError
from glasslog_trials.testnet import Testnet as Network
from support.command_line import run_command
from support.s3_server import S3Server, serve_s3
from support.weights_files import Given, make_safetensors

pytestmark = pytest.mark.fork_server


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, test_label: str) -> None:
    """Work in a folder with a model and a dataset that no other test has."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("model").mkdir()
    weights = array("f", random.Random(test_label).choices(range(1_000_000), k=2))
    Path("model/model.safetensors").write_bytes(make_safetensors({"a": Given("F32", (2,), weights.tobytes())}))
    Path("model/config.json").write_text("{}")
    Path("train.jsonl").write_text(json.dumps({"text": test_label}) + "\n")


@pytest.fixture
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from serve_s3(tmp_path_factory.mktemp("s3"))


def test_only_the_node_argument_submits(
    shared_network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, policy = shared_network.labs[0].config_path, shared_network.folder / "policy"
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    assert run_command(f"context add lab --node {node} --policy {policy}")[0] == 0
    monkeypatch.setenv("GLASSLOG_NODE", str(node))
    assert attest_model("model", name="unsent").state == "unsent"
    with pytest.raises(OperatingError, match="GATE-"):
        attest_dataset("train.jsonl", source="synthetic", license="Apache 2", node=node)

    data = attest_dataset("train.jsonl", source="synthetic", license="CC0-1.0", node=node, wait=True)
    model = attest_model("model", license="MIT", cache=False, node=node, wait=True)
    assert (data.state, model.state) == ("published", "published")
    assert attest_model("model", license="MIT", cache=False, node=node, wait=True).log_index == model.log_index

    found = json.loads(run_command("log search model --json")[1])["found"]
    assert {(entry["index"], entry["statement"]) for entry in found} == {(model.log_index, model.id)}
    assert assess("model").known
    assert audit().verdict == "intact"


def test_another_labs_model_is_cited_by_id_and_released(shared_network: Network) -> None:
    (first, second), policy = (lab.config_path for lab in shared_network.labs), shared_network.policy_path
    base, log = attest_model("model", license="MIT", node=first, wait=True), first.parent / "data"
    for word, digests in ((base.id, {STATEMENT: base.id}), (base.content_root, {})):
        tuned = attest_model("model", base_model=word, log=log, policy=policy)
        assert tuned.statement["predicate"]["baseModel"][0]["digest"] == {TENSORS: base.content_root, **digests}
    assert "--log LOG" in attest_model("model", base_model=base.id).notes[0]

    release = "--purl pkg:generic/cited-by-id@1 --version 1 --license MIT --placed 2026-12-18 --access weights"
    assert run_command(f"attest release --about {base.id} --log {log} {release} --node {second} --wait")[0] == 0
    with pytest.raises(VerificationError, match=r"released these weights .* no model attestation of its own"):
        verify("model", publisher="lab-2.example", policy=policy, log=second.parent / "data")


def test_models_and_datasets_are_read_from_an_object_store(s3: S3Server) -> None:
    url, local = s3.upload(Path("model"), "model"), attest_model("model", cache=False)
    assert attest_model(url).id == local.id
    assert run_command(f"model diff {url} model")[0] == 0
    cited = attest_model("model", base_model=url).statement["predicate"]["baseModel"]
    assert cited == [{"name": "model", "uri": url, "digest": {TENSORS: local.content_root}}]

    unread = attest_model("model", base_model=f"{url}-absent")
    assert unread.statement["predicate"]["baseModel"] == [{"uri": f"{url}-absent"}]
    assert "is cited by its URL only" in unread.notes[0]

    data = attest_dataset(s3.upload(Path("train.jsonl"), "train.jsonl"), source="other")
    assert data.id == attest_dataset("train.jsonl", source="other").id

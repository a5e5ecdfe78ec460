"""Small models and runs to publish, and what tests of `publish` and `verify` ask of a running network."""

from __future__ import annotations

import json
import random
from array import array
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_lab.client import Client
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.artifact_locations import RunInputs
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching.query import Query
from glasslog_trials.testnet import Testnet as Network
from support.weights_files import Given, make_safetensors

LAB, OTHER = "lab-1.example", "lab-2.example"
DATA: dict[str, Any] = {"data_source": "synthetic", "data_license": "CC0-1.0"}
SHARDS = [f"model-0000{number}-of-00002.safetensors" for number in (1, 2)]


def node_of(network: Network, lab: int = 0) -> str:
    return str(network.labs[lab].config_path)


def make_tensors(seed: str) -> dict[str, Given]:
    numbers = random.Random(seed)
    return {
        f"layers.{layer}.weight": Given("F32", (64, 64), array("f", [numbers.gauss() for _ in range(4096)]).tobytes())
        for layer in range(4)
    }


def save_model(folder: Path, seed: str) -> Path:
    """Write a sharded model, as `save_pretrained` does. Each seed gives other weights."""
    folder.mkdir(parents=True)
    tensors = make_tensors(seed)
    places = {name: SHARDS[number // 2] for number, name in enumerate(tensors)}
    for shard in SHARDS:
        (folder / shard).write_bytes(
            make_safetensors({name: tensors[name] for name in places if places[name] == shard})
        )
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": places}))
    (folder / "config.json").write_text('{"model_type": "llama"}')
    (folder / "chat_template.jinja").write_text("{{ messages }}")
    return folder


def write_files(folder: Path, files: Mapping[str, str | bytes]) -> None:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)


def train(seed: str, inputs: RunInputs | None = None, dataset: bytes | None = None) -> Path:
    """Record a run of three steps, and save its weights."""
    weights = array("f", random.Random(seed).choices(range(1000), k=4))
    recorder = Recorder("glasslog-records", seed, dataset=dataset).begin([Memory("w", "F32", (4,), weights)])
    recorder.add_inputs(inputs or RunInputs())
    for _ in range(3):
        weights[0] += 1
        recorder.step([Memory("w", "F32", (4,), weights)])
    recorder.close()
    Path(seed).mkdir()
    Path(seed, "model.safetensors").write_bytes(make_safetensors({"w": Given("F32", (4,), weights.tobytes())}))
    return Path(seed)


def count_entries(network: Network, author: str = LAB) -> int:
    with open_lookup(node_of(network), network.policy_path) as lookup:
        return len(lookup.search(Query(author=author)))


def submit(network: Network, *statements: Statement, lab: int = 0) -> None:
    with Client(node_of(network, lab)) as client:
        (receipt,) = client.submit(statements, wait=True)
    with open_lookup(node_of(network), network.policy_path, at_least=receipt.checkpoint or 0):
        pass  # the first lab's node, which the tests read, has it too


def withdraw(network: Network, algorithm: str, digest: str | None, reason: Any, lab: int = 0) -> None:
    named = {algorithm: bytes.fromhex(digest or "")}
    said = Withdrawal(target=Resource(digest=named), reason=reason, since="2026-01-01")
    submit(network, said.statement(Subject("model", named)), lab=lab)


def refusal(
    model: str | Path, status: int = 1, publisher: str = LAB, match: str | None = None, **options: Any
) -> list[tuple[str, str | None]]:
    """Return the reasons of a failed verdict, which is offline unless the options name a log."""
    options.setdefault("offline", options.get("log") is None)
    with pytest.raises(glasslog.VerificationError, match=match) as raised:
        glasslog.verify(model, publisher=publisher, **options)
    assert raised.value.status == status, raised.value
    json.dumps(raised.value.to_dict())
    return [(reason.code, reason.file) for reason in raised.value.reasons]

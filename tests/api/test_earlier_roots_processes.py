"""Releases without a content root, and releases under reading version 1, still verify (K23)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_api.publish import measurement
from glasslog_trials.testnet import Testnet as Network
from support.published_models import LAB, node_of, refusal
from support.weights_files import make_given, make_state_dict, make_torch_zip, torch_zip_of

pytestmark = pytest.mark.fork_server


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "model").mkdir()
    return tmp_path / "model"


def publish(network: Network, folder: Path, name: str, reading: int) -> dict[str, Any]:
    """Publish as a release with this reading version did, and return the options that verify it by the log alone."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(measurement, "_find_logged_reading", lambda _history: reading)
        place: dict[str, Any] = {"node": node_of(network), "policy": network.policy_path}
        glasslog.publish(folder, name=f"{name}@1", license="MIT", fingerprint=False, **place)
    (folder / "glasslog.proof").rename("kept.proof")
    return {"log": node_of(network), "policy": network.policy_path}


def test_checkpoint_with_a_loss_verifies_under_its_earlier_root(shared_network: Network, folder: Path) -> None:
    opcodes, storages = make_state_dict({"w": make_given("F32", (4, 4)), "loss": make_given("F32", ())})
    saved = {"model_state_dict": {"w": opcodes["w"]}, "loss": opcodes["loss"]}
    (folder / "last.pt").write_bytes(make_torch_zip(saved, storages))
    options = publish(shared_network, folder, "with-loss", 1)
    glasslog.verify(folder, publisher=LAB, **options)
    glasslog.verify(folder, publisher=LAB, weights_only=True, **options)


@pytest.mark.parametrize("reading", [1, 2])
def test_unread_weights_verify_by_their_files_only(shared_network: Network, folder: Path, reading: int) -> None:
    (folder / "normalizer.pt").write_bytes(torch_zip_of({"mean": make_given("F32", (2,), seed=reading)}))
    (weights := folder / "ckpt.data-00000-of-00001").write_bytes(bytes([reading]) * 9_000)
    options = publish(shared_network, folder, f"unread-{reading}", reading)
    glasslog.verify(folder, publisher=LAB, **options)
    weights.write_bytes(bytes(9_000))
    assert ("file-changed", weights.name) in refusal(folder, proof="kept.proof", **options)
    # Without the proof, the log finds the release only by the version 1 root, which covers the unchanged side file.
    assert (("file-changed", weights.name) if reading == 1 else ("not-released", None)) in refusal(folder, **options)
    with pytest.raises(glasslog.VerificationError):
        glasslog.verify(folder, publisher=LAB, weights_only=True, **options)

"""One folder has both an OpenSSF signature and a proof file, whichever is written first and whoever signs."""

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

import glasslog
from glasslog.bundle.model_proof import PROOF_HEAD
from glasslog_lab.formats.dsse_keys import read_private_key
from glasslog_lab.formats.oms import Serialization, make_bundle, measure_folder
from lab.formats.test_oms_interop import run, verify
from lab.formats.world import write_private, write_public
from support.command_line import run_cli
from support.published_models import LAB, node_of, save_model

MODEL, SIGNATURE, PROOF = Path("model"), Path("model/model.sig"), Path("model/glasslog.proof")
ORDERS = pytest.mark.parametrize("is_signed_first", [True, False], ids=["sign, publish", "publish, sign"])


@pytest.fixture(autouse=True)
def _model_and_keys(tmp_path, monkeypatch, test_label):
    monkeypatch.chdir(tmp_path)
    save_model(MODEL, test_label)
    key = ec.generate_private_key(ec.SECP256R1())
    write_private(key, Path("key")).chmod(0o600)
    write_public(key, Path("key.pub"))


def sign_with_glasslog():
    assert run_cli("attest", "export", "oms", MODEL, "--key", "key", "-o", SIGNATURE).returncode == 0


def import_signature():
    return run_cli("attest", "import", SIGNATURE, "--key", "key.pub", "--folder", MODEL, "--dry-run")


def sign_and_publish(network, name, sign, *, is_signed_first):
    """Sign and publish the model, and check that glasslog accepts both the proof and the signature."""
    if is_signed_first:
        sign()
    glasslog.publish(MODEL, name=f"{name}@1", license="MIT", run=False, fingerprint=False, node=node_of(network))
    if not is_signed_first:
        sign()
    assert glasslog.verify(MODEL, publisher=LAB, policy=network.policy_path, offline=True)
    assert import_signature().returncode == 0


@ORDERS
def test_glasslog_accepts_both_even_after_the_proof_is_rewritten(shared_network, test_label, is_signed_first):
    sign_and_publish(shared_network, test_label, sign_with_glasslog, is_signed_first=is_signed_first)
    PROOF.write_bytes(PROOF_HEAD + b"under a later checkpoint")
    assert import_signature().returncode == 0
    (MODEL / "config.json").write_text("{}")
    assert "IMPORT-13" in import_signature().stderr


@ORDERS
@pytest.mark.parametrize("signer", ["glasslog", "model_signing"])
def test_model_signing_accepts_the_same_folder(shared_network, test_label, signer, is_signed_first):
    def sign_with_model_signing():
        done = run("sign", "key", MODEL, "--signature", SIGNATURE, "--private_key", "key", "--ignore-paths", PROOF)
        assert done.returncode == 0, done.stderr

    sign = sign_with_glasslog if signer == "glasslog" else sign_with_model_signing
    sign_and_publish(shared_network, test_label, sign, is_signed_first=is_signed_first)
    assert verify("key", MODEL, SIGNATURE, "--public_key", "key.pub")


def test_a_proof_that_the_signer_did_not_ignore_is_reported_and_another_file_is_refused():
    private, folder = read_private_key(Path("key")), measure_folder(MODEL, Serialization())
    SIGNATURE.write_bytes(make_bundle(folder, private))
    PROOF.write_bytes(PROOF_HEAD)
    done = import_signature()
    assert done.returncode == 0
    assert "glasslog.proof, which was not signed" in done.stdout + done.stderr
    PROOF.write_text("import os")
    assert "IMPORT-13" in import_signature().stderr

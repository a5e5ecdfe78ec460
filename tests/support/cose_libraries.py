"""PyPI's scitt-cose, cwt and pycose: what judges our receipts, and what writes statements that are not ours.

They need other releases of cbor2 than glasslog; ``GLASSLOG_COSE_PYTHON`` names a Python that has them already.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, EllipticCurvePublicNumbers
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from glasslog.encoding import codec
from glasslog.scitt.receipt import CoseReceipt
from glasslog.scitt.receipt_keys import ES256, ReceiptKey
from support.third_party_clients import make_environment, run_python

RELEASES = ["scitt-cose==0.5.0", "cwt==3.3.0", "pycose==1.1.0"]

JUDGE = """
import json, sys
import cbor2, scitt_cose
from cwt import COSE, COSEKey
asked = json.load(sys.stdin)
receipt = bytes.fromhex(asked["receipt"])
result = scitt_cose.verify_receipt(receipt, leaf_entry_hex=asked["entry"], log_public_key_pem=asked["pem"])
answer = {"scitt_cose": bool(result.ok), "said": repr(result)[:600]}
try:
    key = COSEKey.new(cbor2.loads(bytes.fromhex(asked["cose_key"])))
    COSE.new().decode(receipt, key, detached_payload=bytes.fromhex(asked["root"]))
    answer["cwt"] = True
except Exception as error:
    answer["cwt"], answer["cwt_said"] = False, repr(error)
print(json.dumps(answer))
"""

MAKE = """
from pycose.algorithms import EdDSA
from pycose.headers import KID, Algorithm
from pycose.keys import OKPKey
from pycose.messages import Sign1Message
key = OKPKey.generate_key("Ed25519")
claims = {1: "https://lab.example", 2: "model:demo"}
message = Sign1Message(phdr={Algorithm: EdDSA, KID: b"lab-1", 15: claims}, payload=b"a statement of somebody else's")
message.key = key
print(message.encode().hex())
"""


def find_judges(config: pytest.Config) -> Path:
    """Return the Python of an environment that holds the three and nothing of ours."""
    named = os.environ.get("GLASSLOG_COSE_PYTHON")
    return Path(named) if named else make_environment(config, "cose-oracle", RELEASES, "scitt_cose, cwt, pycose")


def make_statement(judges: Path) -> bytes:
    """Return a Signed Statement that pycose made: tag 18, an empty unprotected header."""
    done = run_python(judges, MAKE)
    assert done.returncode == 0, done.stderr
    return bytes.fromhex(done.stdout)


def to_pem(key: ReceiptKey) -> str:
    if key.algorithm == ES256:
        x, y = int.from_bytes(key.public[:32]), int.from_bytes(key.public[32:])
        public = EllipticCurvePublicNumbers(x, y, SECP256R1()).public_key()
        return public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    edwards = Ed25519PublicKey.from_public_bytes(key.public)
    return edwards.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def judge(oracle: Path, receipt: CoseReceipt, entry: bytes, key: ReceiptKey) -> dict[str, Any]:
    asked = {
        "receipt": receipt.encode().hex(),
        "entry": entry.hex(),
        "root": receipt.checkpoint.root.hex(),
        "pem": to_pem(key),
        "cose_key": codec.encode(key.to_cose()).hex(),
    }
    done = run_python(oracle, JUDGE, json.dumps(asked))
    assert done.returncode == 0, done.stderr
    answer: dict[str, Any] = json.loads(done.stdout)
    return answer

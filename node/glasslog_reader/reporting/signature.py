"""Sign a report with Ed25519 and ML-DSA-44, and verify its detached signature file (G7)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import cast

from glasslog.crypto.identity import Ed25519Key, MlDsa44Key, verify_ed25519, verify_mldsa44
from glasslog.errors import SignatureError
from glasslog.report import SigningKey
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import Purpose, create_key, read_key

FORMAT = "glasslog-report-signature/1"
SIGNATURE_BYTES_MAX = 1 << 16
_OWNER = "examiner"
_ED25519, _MLDSA44 = "Ed25519", "ML-DSA-44"
_VERIFY = {_ED25519: verify_ed25519, _MLDSA44: verify_mldsa44}


@dataclass(frozen=True, slots=True)
class ExaminerKeys:
    """An examiner's two private keys."""

    ed25519: Ed25519Key
    mldsa44: MlDsa44Key

    @property
    def public(self) -> tuple[SigningKey, ...]:
        """Both public keys, as listed in a report."""
        pairs = ((_ED25519, self.ed25519.public), (_MLDSA44, self.mldsa44.public))
        return tuple([SigningKey(name, key.hex(), sha256(key).hexdigest()) for name, key in pairs])

    def sign(self, report: bytes) -> bytes:
        """Return the signature file for a report's JSON."""
        message = signed_bytes(report)
        pairs = zip(self.public, (self.ed25519.sign(message), self.mldsa44.sign(message)), strict=True)
        value = {
            "format": FORMAT,
            "report_sha256": sha256(report).hexdigest(),
            "signatures": [
                {"algorithm": key.algorithm, "key": key.key, "signature": signature.hex()} for key, signature in pairs
            ],
        }
        return (json.dumps(value, indent=2) + "\n").encode()


def open_examiner_keys(folder: Path, *, new: bool = False) -> ExaminerKeys:
    """Load the examiner's keys from private files in a folder, or create them if ``new`` is set.

    Raises:
        OperatingError: KEY-nn.
    """
    take = create_key if new else read_key
    seeds = [take(folder, purpose, _OWNER).seed for purpose in (Purpose.EXAMINER, Purpose.EXAMINER_MLDSA44)]
    return ExaminerKeys(Ed25519Key(seeds[0]), MlDsa44Key(seeds[1]))


def signed_bytes(report: bytes) -> bytes:
    """Return the message to sign: the format name and the SHA-256 of the report's JSON, as two lines."""
    return f"{FORMAT}\n{sha256(report).hexdigest()}\n".encode()


def verify_signature(report: bytes, signature: bytes, expected: Sequence[str]) -> list[SigningKey]:
    """Verify a report's signatures and return the signing keys, which must include each ``expected`` fingerprint.

    Raises:
        OperatingError: REPORT-01, the report is PDF or HTML; REPORT-04, the signature file is malformed.
        SignatureError: REPORT-05, a signature is invalid, or an expected key did not sign.
    """
    if report[:64].lstrip().startswith((b"%PDF", b"<")):
        raise OperatingError(
            "REPORT-01",
            "this is a PDF or HTML file, but a signature covers only the report's JSON",
            "write the JSON with `glasslog log report --replay BUNDLE -o report.json`, copy the signature to "
            "report.json.sig, and verify report.json",
        )
    try:
        lines = _read_lines(report, signature)
    except (ValueError, TypeError, KeyError, RecursionError) as e:
        raise OperatingError("REPORT-04", f"the signature file is malformed ({str(e)[:80]})") from e
    message = signed_bytes(report)
    signers: list[SigningKey] = []
    for algorithm, key, value in lines:
        if not _VERIFY[algorithm](key, message, value):
            raise SignatureError("REPORT-05", f"the {algorithm} signature is invalid for this report")
        signers.append(SigningKey(algorithm, key.hex(), sha256(key).hexdigest()))
    found = {signer.fingerprint for signer in signers}
    for fingerprint in expected:
        if fingerprint.lower() not in found:
            raise SignatureError("REPORT-05", f"the report is not signed by the key {fingerprint[:80]}")
    return signers


def _read_lines(report: bytes, signature: bytes) -> list[tuple[str, bytes, bytes]]:
    value = cast("dict[str, object]", json.loads(signature))
    if value["format"] != FORMAT:
        raise ValueError("unknown format")
    if value["report_sha256"] != sha256(report).hexdigest():
        raise SignatureError("REPORT-05", "the signature is of another report, or the report was changed since")
    lines: list[tuple[str, bytes, bytes]] = []
    for entry in cast("list[dict[str, str]]", value["signatures"]):
        algorithm, key, signed = entry["algorithm"], bytes.fromhex(entry["key"]), bytes.fromhex(entry["signature"])
        if algorithm not in _VERIFY or algorithm in [line[0] for line in lines]:
            raise ValueError("unknown or repeated algorithm")
        lines.append((algorithm, key, signed))
    if not lines:
        raise ValueError("no signatures")
    return lines

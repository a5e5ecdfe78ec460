"""Verify the receipts in a SCITT Transparent Statement offline. Needs only the base package."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog.crypto.cose import parse_signed_statement
from glasslog.ledger.entry import SIGNED_START
from glasslog.scitt.receipt import Signers, count_signers
from glasslog.scitt.receipt_keys import KEYRING_BYTES_MAX, ReceiptKey, parse_keyring
from glasslog.scitt.transparent_statement import CWT_CLAIMS, ISS, SUB, TransparentStatement
from glasslog.trust.policy import Bft, Policy
from glasslog_host.files.file_io import read_small
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import trimmed_lines
from glasslog_reader.trust_files import about_file, read_policy_file

KEYS_FILE = "receipt-keys"


@dataclass(frozen=True, slots=True)
class Trust:
    """The validators and quorum of a trust policy, with the validators' receipt keys."""

    bft: Bft
    keys: Mapping[str, Sequence[ReceiptKey]]

    @classmethod
    def load(cls, policy: Path, keys: Path | None) -> Trust:
        """Load a trust policy and a keys file, ignoring keys that belong to none of its validators.

        Raises:
            OperatingError: FILE-nn if a file cannot be read; POLICY-nn, RECEIPT-nn or CBOR-nn if it is malformed.
        """
        path = policy.with_name(KEYS_FILE) if keys is None else keys
        with about_file(policy):
            bft = Policy.parse(read_policy_file(policy)).bft()  # a receipt has no witness's cosignature: POLICY-12
        command = format_command("log", "policy", "receipt-keys", "-o", path, log="LOG", policy=policy)
        step = f"create one: {command}, where LOG is the log's address or a copy"
        with about_file(path, step):
            keyring = parse_keyring(trimmed_lines(read_small(path, KEYRING_BYTES_MAX, step), KEYRING_BYTES_MAX))
        names = {member.name for member in bft.members}
        return cls(bft, {name: own for name, own in keyring.items() if name in names})

    def count(self, receipts: Sequence[bytes], leaf: bytes) -> Signers:
        """Count the validators whose receipts agree on this leaf (R5). Raises ``ProofError``: RECEIPT-06."""
        return count_signers(receipts, leaf, self.bft.origin, self.keys, needed=self.bft.quorum)


def verify_transparent(data: bytes, trust: Trust) -> tuple[dict[str, object], list[str]]:
    """Verify a Transparent Statement, and return the result as a JSON object and as lines of text.

    Raises:
        ProtocolError: COSE-nn or CBOR-nn if it is malformed; RECEIPT-06 if it has too few validators' receipts.
    """
    statement = TransparentStatement.parse(data)
    return describe(statement.leaf, trust.count(statement.receipts, statement.leaf), trust.bft)


def describe(leaf: bytes, signers: Signers, bft: Bft) -> tuple[dict[str, object], list[str]]:
    """Format verified receipts as a JSON object and as lines of text."""
    issuer, subject = _read_claims(leaf)
    checkpoint, names = signers.checkpoint, signers.validators
    sentence = (
        f"Each receipt confirms this entry at log index {signers.index} of {checkpoint.origin} at size "
        f"{checkpoint.size}. That shows neither that it is true nor who signed it: check its signature with its "
        "issuer's key."
    )
    value: dict[str, object] = {
        "verified": True,
        "status": 0,
        "kind": "receipts",
        "id": sha256(leaf).hexdigest(),
        "issuer": issuer,
        "subject": subject,
        "origin": checkpoint.origin,
        "index": signers.index,
        "size": checkpoint.size,
        "root": checkpoint.root.hex(),
        "receipts_of": list(names),
        "quorum": bft.quorum,
        "validators": len(bft.members),
        "sentence": sentence,
    }
    lines = [
        "VERIFIED",
        f"  entry         {value['id']}",
        *([f"  issuer        {issuer}, about {subject}"] if issuer is not None else []),
        f"  log           {checkpoint.origin}, log index {signers.index} at size {checkpoint.size}",
        f"  receipts of   {', '.join(names)}: {len(names)} of {len(bft.members)} validators, {bft.quorum} needed",
        sentence,
    ]
    return value, lines


def _read_claims(leaf: bytes) -> tuple[str | None, str | None]:
    if not leaf.startswith(SIGNED_START):
        return None, None
    claims = parse_signed_statement(leaf).headers.get(CWT_CLAIMS)
    issuer, subject = (claims.get(ISS), claims.get(SUB)) if isinstance(claims, dict) else (None, None)
    return str(issuer), str(subject)

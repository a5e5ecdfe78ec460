"""Read attestations from proof bundles, verifying them against a trust policy before they are used (M20)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog.bundle.verifier import Verified, read_policy, verify_bundle
from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.ledger.timestamps import day_of
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import trimmed_lines


@dataclass(frozen=True, slots=True)
class LoggedStatement:
    """An attestation with the result of verifying its proof bundle."""

    statement: Statement
    verified: Verified

    def describe_signature(self, fingerprints: Sequence[str]) -> str:
        """Explain that an exported envelope is signed by the exporter's keys, not by the attestation's author."""
        proof, keys = self.verified, ", ".join(fingerprints)
        day = day_of(proof.no_later_than * 1_000)
        when = f"no later than {day}" if proof.date is None else f"in the log at {proof.date}"
        if proof.credit is not None:
            return (
                f"the envelope is signed by key {keys}, whose holder vouches for it, and not by the publisher "
                f"{proof.author} (ID {proof.credit.publisher.hex()}): only a publisher bundle for entry "
                f"{proof.index} of {proof.origin} shows that the publisher attested this, {when}; "
                "revocation not checked"
            )
        return (
            f"the envelope is signed by key {keys}, whose holder vouches for it, and not by {proof.author}, who signed "
            f"block {proof.block} of {proof.origin}: only a proof bundle for entry {proof.index} shows that the author "
            f"attested this, {when}"
        )


def read_trust_policy(path: Path | None, *, witnesses: bool = False) -> Policy:
    """Read the trust policy for logged attestations. It may require ``witnesses`` if the caller enforces them.

    Raises:
        OperatingError: EXPORT-05 if it is missing or invalid; POLICY-12; FILE-01 or FILE-09 on a read error.
    """
    if path is None:
        raise OperatingError("EXPORT-05", "no trust policy was given to verify the log with", "give --policy")
    try:
        text = trimmed_lines(read_small(path, POLICY_BYTES_MAX), POLICY_BYTES_MAX)
        return read_policy(text, witnesses=witnesses)
    except ProtocolError as error:
        if error.code == "POLICY-12":
            raise OperatingError(error.code, f"{path}: {error.fact}") from error
        raise OperatingError("EXPORT-05", f"{path}: {error}") from error


def read_logged(bundle: bytes, where: str, policy: Policy) -> LoggedStatement:
    """Verify a proof bundle and return its public or revealed attestation.

    Raises:
        OperatingError: EXPORT-05 if it does not verify; EXPORT-01 if it has no readable attestation.
    """
    try:
        verified = verify_bundle(bundle, policy)
    except ProtocolError as error:
        step = "check the trust policy, or download the bundle again"
        raise OperatingError("EXPORT-05", f"{where} does not verify: {error}", step) from error
    if verified.statement is None:
        fact = f"{where} proves an entry by {verified.author} that is not a readable attestation"
        raise OperatingError("EXPORT-01", fact, "if it is sealed, ask its author to reveal it")
    return LoggedStatement(verified.statement, verified)

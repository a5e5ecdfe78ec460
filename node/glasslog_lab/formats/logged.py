"""Statements out of a log, verified against a policy before anything is written from them (M20)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog.bundle.verifying import Verified, read_policy, verify_bundle
from glasslog.errors import ProtocolError
from glasslog.policy import POLICY_BYTES_MAX, Policy
from glasslog.statement import Statement
from glasslog.timestamps import day_of
from glasslog_host.errors import OperatingError
from glasslog_host.files import read_small
from glasslog_host.text_files import plain_lines


@dataclass(frozen=True, slots=True)
class LoggedStatement:
    """A statement as a verified bundle has it."""

    statement: Statement
    verified: Verified

    def describe_signature(self, fingerprints: Sequence[str]) -> str:
        """Return what the signature of an envelope around this is, and what it is not."""
        said, keys = self.verified, ", ".join(fingerprints)
        day = day_of(said.no_later_than * 1_000)
        when = f"no later than {day}" if said.date is None else f"in the log at {said.date}"
        return (
            f"the envelope is signed by key {keys}, whose holder vouches for it, and not by {said.author}, who signed "
            f"block {said.block} of {said.origin}: that it stated this, {when}, only a bundle of leaf "
            f"{said.index} shows"
        )


def read_trusted(path: Path | None) -> Policy:
    """Return the policy that logged statements are verified against.

    Raises:
        OperatingError: EXPORT-05, there is none, or it is not one; FILE-01 or FILE-09, it cannot be read.
    """
    if path is None:
        raise OperatingError("EXPORT-05", "what a log says is verified first, and no policy is given", "give --policy")
    try:
        return read_policy(plain_lines(read_small(path, POLICY_BYTES_MAX), POLICY_BYTES_MAX))
    except ProtocolError as error:
        raise OperatingError("EXPORT-05", f"{path}: {error}") from error


def read_logged(bundle: bytes, where: str, policy: Policy) -> LoggedStatement:
    """Return the statement that a bundle proves, or that its opening opens.

    Raises:
        OperatingError: EXPORT-05, it does not verify; EXPORT-01, what it proves is no public or opened statement.
    """
    try:
        verified = verify_bundle(bundle, policy)
    except ProtocolError as error:
        step = "check the policy, or fetch the bundle again from where it came from"
        raise OperatingError("EXPORT-05", f"{where} does not verify: {error}", step) from error
    if verified.statement is None:
        fact = f"{where} shows an entry of {verified.author} that is no statement to be read"
        raise OperatingError("EXPORT-01", fact, "of a sealed one, ask its author for the opening")
    return LoggedStatement(verified.statement, verified)

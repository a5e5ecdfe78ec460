"""The versions of the log's validation rules, and their differences (specs/protocol/epochs.md, Y17).

Each epoch has one version, which only a reconfiguration can raise. Version 1 is frozen: logs written under it are
always validated by it. Everything not named here, limits included, is the same in all versions.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from glasslog.errors import AdmissionError


@dataclass(frozen=True, slots=True)
class Rules:
    """One version of the log's validation rules.

    ``algorithm`` is the COSE number of the block header signature algorithm. A version allows only one, because the
    same header under two numbers would be two blocks without being a provable fork.
    """

    version: int
    any_statement: bool  # accept all that in-toto allows: unnamed subjects and unknown top-level fields
    header_epoch: bool  # a block header names its epoch, and is valid only in that epoch
    algorithm: int

    @staticmethod
    def of(version: int) -> Rules:
        """Return the rules of a version.

        Args:
            version: The version number, from 1.

        Returns:
            The rules.

        Raises:
            AdmissionError: RULES-01 if this software does not know the version.
        """
        for rules in KNOWN:
            if rules.version == version:
                return rules
        raise AdmissionError(
            "RULES-01",
            f"version {version} of the rules is unknown: this software knows versions up to {NEWEST.version}",
        )


FIRST = Rules(1, any_statement=False, header_epoch=False, algorithm=-8)  # EdDSA (RFC 9053)
SECOND = Rules(2, any_statement=True, header_epoch=True, algorithm=-19)  # Ed25519 and nothing else (RFC 9864)
THIRD = replace(SECOND, version=3)
NEWEST = replace(THIRD, version=4)
KNOWN = (FIRST, SECOND, THIRD, NEWEST)
ONLINE_CHANGES_FROM = 3  # the first version in which consensus can decide a reconfiguration (RC6)
BUDGETS_FROM = 4  # the first version in which each author has a byte budget (L18)


@dataclass(frozen=True, slots=True)
class EpochRules:
    """An epoch's number and rules, which its block headers must match (Y14)."""

    epoch: int
    rules: Rules


FIRST_TERM = EpochRules(1, FIRST)  # of every log

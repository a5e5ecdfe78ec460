"""Use a trust policy where the evidence, such as a proof bundle, has no room for witnesses (witnessing.md, N7)."""

from __future__ import annotations

from pathlib import Path

from glasslog.policy import Policy, select_validators


def skip_witnesses(policy: Policy, path: Path) -> Policy:
    """Return the validators' part of the trust policy from this file, with a warning if it requires more."""
    if policy.has_witnesses:
        import logging  # slow to import

        logging.getLogger().warning(
            "warning: %s requires witnesses, but proof bundles and receipts have no witness's cosignature, so "
            "only the validators' signatures are checked.",
            path,
        )
    return select_validators(policy)

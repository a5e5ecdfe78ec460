"""Leave out a trust policy's witnesses, for a command that accepts no evidence with it (witnessing.md, N11)."""

from __future__ import annotations

from pathlib import Path

from glasslog.trust.policy import Policy, select_validators


def skip_witnesses(policy: Policy, path: Path, reason: str) -> Policy:
    """Return the validators' part of the trust policy from this file, with a warning if it requires more.

    This is only for commands that write to, copy, compare or restore a log. ``reason`` says why they need no witness.
    """
    if policy.has_witnesses:
        import logging  # slow to import

        message = "warning: %s requires witnesses, but only the validators' signatures are checked, because %s."
        logging.getLogger().warning(message, path, reason)
    return select_validators(policy)

"""Enforce a trust policy's witnesses on proof bundles, which have none of their cosignatures (witnessing.md, N11)."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from glasslog.bundle.encoding import entry_bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError, UndecidedError
from glasslog.trust.policy import Policy, select_validators
from glasslog_host.errors import as_operating, refuse
from glasslog_reader.trust_files import load_policy


def load_policy_for_bundles(path: Path, log: str | None, bundles: Iterable[bytes]) -> Policy:
    """Return the policy with which to verify these bundles, once the log shows that the witnesses have seen them.

    If a bundle is of a later epoch than the policy, the log's transition proofs lead to its validators (U11).

    Raises:
        OperatingError: WITNESS-11, it does not show that; BUNDLE-13, it contradicts a bundle; as ``open_lookup``.
    """
    policy = load_policy(path, witnesses=True)
    bundles = list(bundles)
    if not policy.has_witnesses and (log is None or not any(_is_undecided(data, policy) for data in bundles)):
        return policy
    if log is None:
        fact = f"{path} requires witnesses, and only the log shows whether they cosigned what a proof bundle proves"
        refuse("WITNESS-11", fact, "add --log with the log's address or a mirror")
    from glasslog_reader.light.trust_root import follow_to_newest
    from glasslog_reader.log_view import open_lookup  # slow to import

    with open_lookup(log, path) as lookup, as_operating():
        for data in bundles:
            signed = Checkpoint.parse(Note.parse(entry_bundle(data).checkpoint).text)
            if signed.size > lookup.size:
                sizes = f"{lookup.size:,} items, and a bundle shows {signed.size:,}"
                if not policy.has_witnesses:
                    refuse("LOOKUP-04", f"this copy of the log has {sizes}", "use a current node or mirror as --log")
                refuse("WITNESS-11", f"the witnessed part of this copy of the log has {sizes}")
            if not lookup.extends(signed.size, signed.root):
                fact = f"the log and a bundle have different roots at size {signed.size:,}"
                refuse("BUNDLE-13", fact, "check that this is the bundle's log; if it is, run `glasslog log compare`")
        return follow_to_newest(lookup.source, select_validators(policy))


def _is_undecided(bundle: bytes, policy: Policy) -> bool:
    try:
        verify_bundle(bundle, policy)
    except ProtocolError as error:
        return isinstance(error, UndecidedError)
    return False

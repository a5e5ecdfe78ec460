"""Verify one proof bundle, and check in the log what a bundle cannot show (specs/protocol/witnessing.md, N9)."""

from __future__ import annotations

from pathlib import Path

from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.errors import ProofError, UndecidedError
from glasslog.trust.policy import select_validators
from glasslog_host.errors import refuse
from glasslog_reader.trust_files import load_policy
from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles


def verify_single_bundle(data: bytes, policy: Path, log: str | None) -> Verified:
    """Verify a bundle. If the trust policy requires witnesses, its entry must be in the witnessed part of ``log``.

    Raises:
        UndecidedError: WITNESS-11, the witnesses are not shown to have seen the entry.
        ProtocolError: as ``verify_bundle``; BUNDLE-13, the log contradicts the bundle.
        OperatingError: LOOKUP-04, the log is older than the bundle; as ``load_policy`` and ``open_lookup``.
    """
    trusted = load_policy(policy, witnesses=True)
    try:
        verified = verify_bundle(data, select_validators(trusted))
    except UndecidedError:
        if not log:
            raise
        verified = verify_bundle(data, load_policy_for_bundles(policy, log, [data]))
    if log is not None:
        _check_in_log(verified, log, policy, is_witnessed=trusted.has_witnesses)
    elif trusted.has_witnesses:
        fact = "the validators signed this bundle, but only the log shows whether your policy's witnesses did"
        raise UndecidedError("WITNESS-11", fact, "add --log with the log's address or a mirror")
    return verified


def _check_in_log(verified: Verified, log: str, policy: Path, *, is_witnessed: bool) -> None:
    """Check that the log has the entry. It must also credit a publisher's entry, which must not be disowned."""
    from glasslog_reader.log_view import open_lookup  # slow to import

    with open_lookup(log or refuse("VERIFY-06", "--log is empty", "give an address or a folder"), policy) as lookup:
        if lookup.size < verified.size:
            sizes = f"{lookup.size:,} items, and the bundle shows {verified.size:,}"
            if is_witnessed:
                raise UndecidedError("WITNESS-11", f"the witnessed part of this copy of the log has {sizes}")
            refuse("LOOKUP-04", f"this copy of the log has {sizes}", "use a current node or mirror as --log")
        leaf, entry = lookup.leaf(verified.index), lookup.entry(verified.index)
    if leaf != verified.leaf:
        fact = f"the log and the bundle have different entries at log index {verified.index}"
        raise ProofError("BUNDLE-13", fact, "the log may have forked: compare the two with `glasslog log compare`")
    if verified.credit is None:
        return
    assert entry is not None, "a publisher bundle's leaf is an attestation"
    if entry.credit is None:
        fact = f"the entry at log index {entry.index} is not credited to {verified.author}: {entry.rejection}"
        raise ProofError("BUNDLE-13", fact)
    if entry.disowned_at is not None:
        fact = f"{entry.author} denies that it signed the entry at log index {entry.index}"
        raise ProofError("BUNDLE-13", f"{fact}, in the key set at log index {entry.disowned_at}")

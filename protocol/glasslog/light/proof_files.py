"""Verify a model's proof file under a trust policy of any epoch, and its witnesses (epochs.md, Y18; N9)."""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.bundle.model_proof import ModelProof
from glasslog.bundle.verifier import Verified, verify_bundles
from glasslog.crypto.signed_note import Note
from glasslog.errors import UndecidedError
from glasslog.ledger.independence import Independence
from glasslog.light.epoch_transitions import (
    Epoch,
    advance_policy,
    follow_carried,
    has_retired_keys,
    warn_of_retired_keys,
)
from glasslog.light.errors import LightError
from glasslog.trust.policy import Policy, select_validators


@dataclass(frozen=True, slots=True)
class VerifiedBundles:
    """The verified bundles of a proof file.

    Attributes:
        bundles: What each bundle proves.
        time: When the validators and any required witnesses cosigned the checkpoint, in seconds since 1970.
        notes: Sentences that say whose keys the verdict rests on, if not on the current validators' alone.
    """

    bundles: list[Verified]
    time: int
    notes: tuple[str, ...]


def verify_proof_file(proof: ModelProof, policy: Policy, now: int) -> VerifiedBundles:
    """Verify a proof file's bundles, following the epoch transitions that it carries. ``now`` is in seconds.

    Raises:
        UndecidedError: The policy cannot judge the checkpoint; WITNESS-11, it lacks the policy's witnesses.
        ProtocolError: As ``verify_bundle``.
    """
    if not policy.has_witnesses:
        return _verify_signed(proof, policy, now)
    from glasslog.trust.witness_protocol import check_witnesses

    signed = _verify_signed(proof, select_validators(policy), now)
    text = Note.parse(proof.bundles[0].checkpoint).text
    lines = Note.parse(f"{text}\n".encode() + proof.cosignatures).lines if proof.cosignatures else ()
    witnessed = check_witnesses(Note(text, lines), policy)
    return VerifiedBundles(signed.bundles, min(signed.time, witnessed.time), (*signed.notes, witnessed.sentence))


def _verify_signed(proof: ModelProof, policy: Policy, now: int) -> VerifiedBundles:
    epochs, ended, obstacle = list[Epoch](), 0, ""
    try:
        epochs, ended = follow_carried(policy, proof.transitions)
    except LightError as error:
        obstacle = error.fact  # the policy may still know the checkpoint's signers
    try:
        bundles = verify_bundles(proof.bundles, advance_policy(policy, epochs))
    except UndecidedError as error:
        if obstacle:
            raise UndecidedError(error.code, f"{error.fact}, and {obstacle}", error.next_step) from error
        raise
    notes = [bundles[0].note] if bundles[0].note else []
    if epochs and has_retired_keys(epochs[0], epochs[-1]):
        notes += _describe_transitions(epochs, warn_of_retired_keys(ended, now))
    return VerifiedBundles(bundles, bundles[0].no_later_than, tuple(notes))


def _describe_transitions(epochs: list[Epoch], caution: str) -> list[str]:
    first, last = epochs[0], epochs[-1]
    operator = Independence.of(first.policy.bft().members).operator
    signers = "its validators" if operator is None else f"{operator} alone"
    sentence = (
        f"Your trust policy is that of epoch {first.number}. The proof leads from it to the validators of epoch "
        f"{last.number}, by a transition that {signers} signed; `glasslog log policy update` updates the policy."
    )
    return [sentence, f"Epoch {first.number} ended over a year ago, so {caution}."] if caution else [sentence]

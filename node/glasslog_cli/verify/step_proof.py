"""Verify the proof that a run recorded a training step (K14)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_cli.output import print_result
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog.custody import Record, StepProof


def verify_step(proof: Path, roots: Sequence[bytes], model: str | None, *, json: bool) -> None:
    """Verify offline that a run recorded a step, and optionally that given weights are its result."""
    from glasslog.custody import StepProof
    from glasslog.custody import verify_step as verify
    from glasslog.custody.hash_chain import PROOF_BYTES_MAX
    from glasslog.errors import ProtocolError

    try:
        read = StepProof.decode(read_small(proof, PROOF_BYTES_MAX))
        record = _verify_any(verify, read, roots)
    except ProtocolError as error:
        step = "ask the sender for a proof of this step in this segment"
        raise OperatingError(error.code, error.fact, step) from error
    event = record.event
    place = f"record {read.index + 1} of {read.size} of its segment"
    line = f"run {record.run.hex()} recorded step {event.params_step}: {place}"
    if model is not None:
        line += f"; {_check_model(model, read, event.params)} has the weights after that step"
    facts = {
        "verified": True,
        "status": 0,
        "run": record.run.hex(),
        "step": event.params_step,
        "modelChecked": model is not None,
        "paramsRoot": None if event.params is None else event.params.hex(),
    }
    print_result(facts | {"line": line}, [line], json=json)


def _verify_any(verify: Callable[[StepProof, bytes], Record], proof: StepProof, roots: Sequence[bytes]) -> Record:
    """Verify a proof against each root, and return the step's record. If all fail, raise the last error."""
    from glasslog.errors import ProofError

    for root in roots[:-1]:
        with suppress(ProofError):
            return verify(proof, root)
    return verify(proof, roots[-1])


def read_steps_roots(text: str | None, statement: Path | None) -> list[bytes]:
    """Return the segment roots, given in hexadecimal or by a run's attestations."""
    from glasslog.errors import ProtocolError
    from glasslog.predicates.field_types import STEPS
    from glasslog.predicates.training import TrainingSegment
    from glasslog_api.attest.attestation_lookup import read_statements
    from glasslog_artifacts.weights.model_identity import parse_root

    if (text is None) == (statement is None):
        refuse("STEP-13", "give exactly one of the segment's root and the run's attestations")
    if statement is None:
        return [parse_root(text) or refuse("STEP-13", f"{quote(text)} is not 32 bytes in hexadecimal")]
    segments = [
        candidate
        for candidate in read_statements(statement)
        if candidate["predicateType"] == TrainingSegment.type_uri()
    ]
    try:
        roots = [TrainingSegment.read(segment).steps_root.digest.get(STEPS) for segment in segments]
    except ProtocolError as error:
        raise OperatingError(error.code, f"{statement}: {error.fact}") from error
    return [root for root in roots if isinstance(root, bytes)] or refuse(
        "STEP-13", f"{statement} has no attestation of a run's segment"
    )


def _check_model(model: str, proof: StepProof, params: bytes | None) -> str:
    """Check that a model has the weights that the step proof records, and return its location for printing."""
    from glasslog_artifacts.files.locations import resolve
    from glasslog_artifacts.weights.model_digests import measure
    from glasslog_lab.derivation.tensor_list_guessing import is_state

    if params is None:
        fact = "the proved record has no weight commitment, so no weights can be compared with it"
        refuse("STEP-14", fact, "leave out --content, or ask for the proof of a step whose weights were hashed")
    location = resolve(model, weights_only=True)
    if not is_state(measure(location, digests=["tensors"], follow=True), proof.ties, params):
        refuse("STEP-14", f"{quote(location.text)} differs from the weights that the run recorded after this step")
    return location.text

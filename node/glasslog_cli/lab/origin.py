"""``verify-step``: the proof that a run recorded a step (K14)."""

from __future__ import annotations

import json as json_text
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.location_parameters import location_option
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small
from glasslog_host.texts import quote

if TYPE_CHECKING:
    from glasslog.custody import Record, StepProof


def verify_step(
    proof: Annotated[Path, typer.Argument(help="What `attest model --step-proof` wrote.")],
    steps_root: Annotated[
        str | None, typer.Option(help="The segment's root over its step records, hexadecimal (glasslogStepsV1).")
    ] = None,
    statement: Annotated[
        Path | None, typer.Option(help="Statements of the run, as `attest run` writes them, which have that root.")
    ] = None,
    model: Annotated[str | None, location_option("Weights to compare with the step's recorded state.")] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Verify offline that a run recorded this step, and that given weights are its result."""
    from glasslog.custody import StepProof
    from glasslog.custody import verify_step as verify
    from glasslog.custody.step_proof import PROOF_BYTES_MAX
    from glasslog.errors import ProtocolError

    roots = read_steps_roots(steps_root, statement)
    try:
        read = StepProof.decode(read_small(proof, PROOF_BYTES_MAX))
        record = _verify_any(verify, read, roots)
    except ProtocolError as error:
        step = "ask whoever gave you the proof for one of this step and this segment"
        raise OperatingError(error.code, error.fact, step) from error
    event = record.event
    place = f"record {read.index + 1} of {read.size} of its segment"
    said = f"run {record.run.hex()} recorded step {event.params_step}: {place}"
    if model is not None:
        said += f"; {_check_model(model, read, event.params)} has the weights after that step"
    facts = {
        "verified": True, "status": 0, "run": record.run.hex(), "step": event.params_step,
        "modelChecked": model is not None,
        "paramsRoot": None if event.params is None else event.params.hex(),
    }  # fmt: skip
    typer.echo(json_text.dumps(facts | {"line": said}) if json else said)


def _verify_any(verify: Callable[[StepProof, bytes], Record], proof: StepProof, roots: Sequence[bytes]) -> Record:
    """Return the record that is proved against one of the roots; raises as for the last of them."""
    from glasslog.errors import ProofError

    for root in roots[:-1]:
        with suppress(ProofError):
            return verify(proof, root)
    return verify(proof, roots[-1])


def read_steps_roots(text: str | None, statement: Path | None) -> list[bytes]:
    """Return the roots over step records that hexadecimal digits or a run's statements name."""
    from glasslog.errors import ProtocolError
    from glasslog.predicates.training_segment import TrainingSegment
    from glasslog.predicates.values import STEPS
    from glasslog_api.statement_lookup import read_statements
    from glasslog_lab.weights.sides import parse_root

    if (text is None) == (statement is None):
        refuse("STEP-13", "either a segment's root or the statements that have it are needed")
    if statement is None:
        return [parse_root(text) or refuse("STEP-13", f"{quote(text)} is not 32 bytes in hexadecimal")]
    stated = [one for one in read_statements(statement) if one["predicateType"] == TrainingSegment.type_uri()]
    try:
        roots = [TrainingSegment.read(one).steps_root.digest.get(STEPS) for one in stated]
    except ProtocolError as error:
        raise OperatingError(error.code, f"{statement}: {error.fact}") from error
    return [one for one in roots if isinstance(one, bytes)] or refuse("STEP-13", f"{statement} has no segment of a run")


def _check_model(model: str, proof: StepProof, params: bytes | None) -> str:
    """Require the weights to be the proved state, and return their location for printing."""
    from glasslog_lab.derivation.guessing import is_state
    from glasslog_lab.locations import resolve
    from glasslog_lab.weights.measuring import measure

    location = resolve(model, weights_only=True)
    if not is_state(measure(location, digests=("tensors",), follow=True), proof.ties, params):
        refuse("STEP-14", f"{quote(location.text)} is not what the run had after this step")
    return location.text

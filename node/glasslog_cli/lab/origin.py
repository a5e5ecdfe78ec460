"""``attest model --run`` and ``verify-step``: a released file and the run that gave it (K13 to K15)."""

from __future__ import annotations

import json as json_text
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import quote

if TYPE_CHECKING:
    from glasslog.custody import Record, StepProof
    from glasslog_lab.recorder.journal import Journal
    from glasslog_lab.released.origin import Origin
    from glasslog_lab.weights.measuring import ModelMeasured

EXIT_NONE = 1


@dataclass(frozen=True, slots=True)
class Asked:
    """What a person says of a model's origin: a run's journal or a folder of them, files, and what was done."""

    run: Path | None
    made_from: Sequence[Path]
    operation: str | None
    step_proof: Path | None


def read_journals(asked: Asked, base_model: object) -> list[Journal]:
    """Check what is said of a model's origin, before anything of the model is read, and return the runs' journals.

    Raises:
        OperatingError: MODEL-07, MODEL-09 options that do not go together; RECORD-nn no journal.
    """
    if asked.run is None and asked.step_proof is None and asked.operation is None:
        return []
    from glasslog_lab.recorder.journal import list_journals, read_journal
    from glasslog_lab.released.origin import OPERATIONS

    if asked.step_proof is not None and asked.run is None:
        refuse("MODEL-07", "a step is proved from the run's journal, and none is named")
    if asked.operation is not None and asked.operation not in OPERATIONS:
        refuse("MODEL-09", f"there is no operation {quote(asked.operation)}", f"choose {', '.join(OPERATIONS)}")
    if asked.operation is not None and not (asked.run or asked.made_from or base_model):
        refuse("MODEL-09", f"nothing says what {quote(asked.operation)} was done to")
    return [] if asked.run is None else [read_journal(one) for one in list_journals(asked.run)]


def state_origin(
    path: Path,
    measured: ModelMeasured,
    asked: Asked,
    journals: Sequence[Journal],
    facts: dict[str, Any],
    *,
    read: Callable[[Path], ModelMeasured],
    as_json: bool,
) -> dict[str, Any]:
    """Add to the facts of a model's statement where it comes from, say so, and return the same for ``--json``.

    ``read`` measures the weights that it was made from.

    Raises:
        OperatingError: MODEL-nn, RECORD-nn.
        typer.Exit: 1, the model is of none of the runs, which was said.
    """
    from glasslog_host.texts import quote
    from glasslog_lab.recorder.environment import SAME_RUN
    from glasslog_lab.released.contents import Weights
    from glasslog_lab.released.finding import describe_none
    from glasslog_lab.released.origin import find_origin

    if not measured.tensors:
        refuse("MODEL-06", f"no tensors were read of {quote(str(path))}, so nothing says what run it is of")
    if asked.run is not None and asked.run.is_dir():  # of a run's ranks one is stated, and speaks for the others
        journals = [one for one in journals if SAME_RUN not in one.chain.start.environment]
    sources = [Weights(one, read(one)) for one in asked.made_from]
    origin = find_origin(Weights(path, measured), journals, sources, asked.operation)
    if origin is None:
        step = "name weights at hand that it was made from with --made-from, or your word with --operation"
        if all(one.end.params is None for one in journals):
            step = "leave --run out, and name the run in the model's release: its --runs is your word"
        line = f"MODEL-06 {describe_none(journals, quote(str(path)))}. Next: {step}"
        typer.echo(json_text.dumps({"origin": None, "line": line}) if as_json else line, err=not as_json)
        raise typer.Exit(EXIT_NONE)
    facts["recorded"], facts["operations"] = origin.recorded, origin.operations
    facts["base_model"] = (*(facts["base_model"] or ()), *origin.base_model) or None
    lines = [*origin.lines, *_write_proof(path, origin, asked.step_proof)]
    for line in () if as_json else lines:
        typer.echo(line, err=True)
    return {"origin": _describe(origin)}


def _write_proof(path: Path, origin: Origin, place: Path | None) -> list[str]:
    """Write the proof of the model's step where that is wanted, and return how it is verified."""
    if place is None:
        return []
    if origin.found is None:
        step = "leave --step-proof out, or attest the weights that were trained"
        refuse("MODEL-07", f"{quote(str(path))} itself is no recorded step", step)
    proof, segment = origin.found.prove()
    write_whole(place, proof.encode())
    return [f"Next: {spell_command('verify-step', place, steps_root=segment.steps_root.hex(), model=path)}"]


def _describe(origin: Origin) -> dict[str, Any]:
    from glasslog.predicates.values import HEAD, TENSORS

    recorded = [
        {"run": _show(one.run.digest[HEAD]), "step": one.step, "paramsRoot": _show(one.params_root.digest[TENSORS])}
        for one in origin.recorded
    ]
    operations = [{"name": one.name, "repeated": one.repeated} for one in origin.operations]
    return {"recorded": recorded, "operations": operations, "line": "; ".join(origin.lines)}


def _show(digest: bytes | str) -> str:
    return digest if isinstance(digest, str) else digest.hex()


def verify_step(
    proof: Annotated[Path, typer.Argument(help="What `attest model --step-proof` wrote.")],
    steps_root: Annotated[
        str | None, typer.Option(help="The segment's root over its step records, hexadecimal (glasslogStepsV1).")
    ] = None,
    statement: Annotated[
        Path | None, typer.Option(help="Statements of the run, as `attest run` writes them, which have that root.")
    ] = None,
    model: Annotated[Path | None, typer.Option(help="Weights that are said to be what the step came to.")] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Verify offline that a run recorded this step, and that weights at hand are what it came to."""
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
        _check_model(model, read, event.params)
        said += f"; {model} is what it had after it"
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


def _check_model(path: Path, proof: StepProof, params: bytes | None) -> None:
    from glasslog_lab.released.rebuilding import list_states
    from glasslog_lab.weights.measuring import measure

    measured = measure(path, digests=("tensors",), follow=True)
    states = list_states(measured.tensors, recorded_ties=proof.ties or None, metadata=measured.metadata)
    if not measured.tensors or not any(state.root == params for state in states if not state.others):
        refuse("STEP-14", f"{quote(str(path))} is not what the run had after this step")

"""The origin of a model for ``attest_model``: its run and the weights that it was made from (K13 to K15)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.predicates.values import HEAD, TENSORS, Resource
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import write_whole
from glasslog_host.texts import quote
from glasslog_lab.locations import Location, as_location

if TYPE_CHECKING:
    from glasslog_lab.recorder.journal import Journal
    from glasslog_lab.released.origin import Origin
    from glasslog_lab.weights.measuring import ModelMeasured


class NoOriginError(OperatingError):
    """MODEL-06: the model comes from none of the runs. The command exits with 1, not 2."""


@dataclass(frozen=True, slots=True)
class OriginRequest:
    """What the caller says of a model's origin: a journal or a folder of them, locations, and the operation."""

    run: Path | None
    made_from: Sequence[str]
    operation: str | None
    step_proof: Path | None


@dataclass(frozen=True, slots=True)
class ModelOrigin:
    """An origin as keyword arguments of ``Model``, as lines for people, and as JSON values."""

    fields: dict[str, Any]
    lines: tuple[str, ...]
    value: dict[str, Any]


def check_request(request: OriginRequest, base_model: object) -> list[Journal]:
    """Check the request before the model is read, and return the runs' journals.

    Raises:
        OperatingError: MODEL-07, MODEL-09 arguments that do not go together; RECORD-nn no journal.
    """
    if request.run is None and request.step_proof is None and request.operation is None:
        return []
    from glasslog_lab.recorder.journal import list_journals, read_journal
    from glasslog_lab.released.origin import OPERATIONS

    if request.step_proof is not None and request.run is None:
        refuse("MODEL-07", "a step is proved from the run's journal, and none is named")
    if request.operation is not None and request.operation not in OPERATIONS:
        refuse("MODEL-09", f"there is no operation {quote(request.operation)}", f"choose {', '.join(OPERATIONS)}")
    if request.operation is not None and not (request.run or request.made_from or base_model):
        refuse("MODEL-09", f"nothing says what {quote(request.operation)} was done to")
    return [] if request.run is None else [read_journal(path) for path in list_journals(request.run)]


def find_model_origin(
    model: Location,
    measured: ModelMeasured,
    request: OriginRequest,
    journals: Sequence[Journal],
    bases: Sequence[Resource],
    read: Callable[[Location], ModelMeasured],
) -> ModelOrigin:
    """Return where a model comes from. ``bases`` are already cited; ``read`` measures what it was made from.

    Raises:
        NoOriginError: the model comes from none of the runs.
        OperatingError: MODEL-nn, RECORD-nn.
    """
    from glasslog.predicates.pinning import pin_base
    from glasslog_lab.recorder.environment import SAME_RUN
    from glasslog_lab.released.contents import Weights
    from glasslog_lab.released.finding import describe_none
    from glasslog_lab.released.origin import find_origin

    if not measured.tensors:
        refuse("MODEL-06", f"no tensors were read of {quote(str(model))}, so nothing says what run it is of")
    if request.run is not None and request.run.is_dir():  # one rank of a run is attested, and speaks for the others
        journals = [journal for journal in journals if SAME_RUN not in journal.chain.start.environment]
    locations = [as_location(where, weights_only=True) for where in request.made_from]
    sources = [Weights(location, read(location)) for location in locations]
    origin = find_origin(Weights(model, measured), journals, sources, request.operation)
    if origin is None:
        step = "name weights at hand that it was made from with --made-from, or your word with --operation"
        if all(journal.end.params is None for journal in journals):
            step = "leave --run out, and name the run in the model's release: its --runs is your word"
        raise NoOriginError("MODEL-06", describe_none(journals, quote(str(model))), step)
    pins: dict[bytes | str | None, Resource] = {
        root: pin_base(location.pin.repository, location.pin.commit, root)
        for location, source in zip(locations, sources, strict=True)
        if location.pin is not None and location.pin.kind == "model" and (root := source.measured.content_root)
    }
    base_model = (*bases, *(pins.get((base.digest or {}).get(TENSORS), base) for base in origin.base_model)) or None
    fields = {"recorded": origin.recorded, "operations": origin.operations, "base_model": base_model}
    return ModelOrigin(fields, (*origin.lines, *_write_proof(model, origin, request.step_proof)), _describe(origin))


def _write_proof(path: Location, origin: Origin, place: Path | None) -> list[str]:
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
    recorded = [
        {"run": _show(one.run.digest[HEAD]), "step": one.step, "paramsRoot": _show(one.params_root.digest[TENSORS])}
        for one in origin.recorded
    ]
    operations = [{"name": one.name, "repeated": one.repeated} for one in origin.operations]
    return {"recorded": recorded, "operations": operations, "line": "; ".join(origin.lines)}


def _show(digest: bytes | str) -> str:
    return digest if isinstance(digest, str) else digest.hex()

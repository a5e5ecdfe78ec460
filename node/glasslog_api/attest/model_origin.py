"""Find the recorded run and the source weights that a model was derived from, for ``attest_model`` (K13 to K15)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.predicates.field_types import HEAD, TENSORS, Commitment, Resource
from glasslog.predicates.model import EXPORT, Derivation, RecordedState
from glasslog.text.plurals import count_of
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_api.attest.base_check import choose_cited_commit, cite_base_commit
from glasslog_api.attest.origin_request import OPERATIONS, ModelOrigin, NoOriginError, OriginRequest
from glasslog_api.publish.base_commit import is_recomputed
from glasslog_artifacts.files.locations import Location, as_location
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.weights.model_digests import ModelMeasurement
    from glasslog_lab.derivation.model_linking import Link, Weights
    from glasslog_lab.derivation.run_states import Run
    from glasslog_lab.derivation.state_search import Search

_RUNS_NAMED = 3


def open_runs(journals: Path | None) -> list[Run]:
    """Return the runs of a journal, or of a folder of journals. Raises OperatingError RECORD-nn if there is none."""
    if journals is None:
        return []
    from glasslog_lab.derivation.run_states import read_runs
    from glasslog_lab.recorder.journal import list_journals

    return read_runs(list_journals(journals))


def find_model_origin(
    location: Location,
    measured: ModelMeasurement,
    request: OriginRequest,
    runs: Sequence[Run],
    bases: Sequence[Resource],
    read: Callable[[Location], ModelMeasurement],
    lookups: LookupSources,
) -> ModelOrigin:
    """Return a model's origin. ``bases`` are the references given by the caller; ``read`` hashes a source.

    Raises:
        NoOriginError: The model comes from none of the runs.
        OperatingError: MODEL-nn, RECORD-nn; LOCATION-06 the commit of a source is unknown.
    """
    from glasslog_lab.derivation.model_linking import Weights

    if not measured.tensors:
        fact = f"no tensors were read from {quote(str(location))}, so it cannot be linked to a run or to source weights"
        refuse("MODEL-06", f"{fact}: {measured.no_root}" if measured.no_root else fact)
    places = [as_location(where, weights_only=True) for where in request.made_from]
    model, sources = Weights(location, measured), [Weights(place, read(place)) for place in places]
    link, used = link_to_sources(model, runs, sources, request.operation)
    is_proved = is_recomputed(link.fields.get("derivation")) and not link.states
    cited = (*bases, *(_cite(source, lookups, is_proved=is_proved) for source in used))
    lines = (*link.lines, *_write_proof(model, link, request.step_proof), *_write_recipe(link, request.recipe))
    return ModelOrigin(link.fields | {"base_model": cited or None}, lines, _describe(link))


def link_to_sources(
    model: Weights, runs: Sequence[Run], sources: Sequence[Weights], operation: str | None
) -> tuple[Link, list[Weights]]:
    """Return how a model derives from runs and source weights, and the sources to cite as its base models.

    Raises:
        NoOriginError: The model comes from none of the runs.
        OperatingError: MODEL-nn, RECORD-nn.
    """
    if unread := [source for source in sources if not source.measured.tensors]:
        refuse("MODEL-08", f"no tensors were read from {unread[0].label}: {unread[0].measured.no_root}")
    link = _link(model, runs, sources, operation)
    return link, _list_bases(model, link, sources)


def _link(model: Weights, runs: Sequence[Run], sources: Sequence[Weights], operation: str | None) -> Link:
    from glasslog_lab.derivation.model_linking import link_found
    from glasslog_lab.derivation.recipe_planner import Planner
    from glasslog_lab.derivation.state_search import Search
    from glasslog_lab.derivation.tensor_names import is_adapter
    from glasslog_lab.derivation.unchecked_links import make_unchecked_link

    planner = Planner()
    search, adapts = Search(model, runs, planner), is_adapter(model.measured.tensors)
    files = sources if adapts or _name_operation(sources, operation) in ("cast", "merged-adapter", EXPORT) else ()
    if found := search.find(files):
        link = link_found(model, found, files)
        _check_sources(model, link, files, operation)
        return link
    if adapts and sources and not runs:
        bases = " and ".join(source.label for source in sources)
        return make_unchecked_link(f"{model.label} is an adapter for {bases}", (), (), ())
    if operation and not (adapts and runs) and (not sources or operation in ("moving-average", EXPORT)):
        return _attest_unchecked(model, runs, sources, operation, search)
    if sources and not adapts:
        link = _recompute(model, runs, sources, _name_operation(sources, operation))
        if link.states or not runs:
            return link
    raise _explain_no_origin(model, runs, search)


def _check_sources(model: Weights, link: Link, sources: Sequence[Weights], operation: str | None) -> None:
    """Reject a declared operation or source that contradicts the derivation that was found."""
    from glasslog_lab.derivation.model_linking import link_start

    names = {done.name for done in link.fields["operations"]}
    if sources and operation not in (None, EXPORT, *names) and not names.isdisjoint(OPERATIONS):
        refuse("MODEL-08", f"{model.label} is not made by {operation}: {link.lines[0]}", "leave --operation out")
    run = link.states[0].run
    for base in _list_bases(model, link, sources) if run.first and names & {"adapter", "cast"} else ():
        try:
            link_start(run, base)
        except OperatingError as error:
            if error.code != "MODEL-11":
                raise
            if "adapter" in names:
                raise NoOriginError("MODEL-06", error.fact, error.next_step) from error
            fact = f"{base.label} is neither what {model.label} was cast from nor the base model of {run.label}"
            raise OperatingError("MODEL-08", fact, "leave it out of --made-from") from error


def _name_operation(sources: Sequence[Weights], operation: str | None) -> str:
    """Return the operation that the caller named, or else the one that the sources suggest."""
    from glasslog_lab.derivation.tensor_names import is_adapter

    if any(is_adapter(source.measured.tensors) for source in sources) and len(sources) > 1:
        return operation or "merged-adapter"
    return operation or ("cast" if len(sources) == 1 else "average")


def _recompute(model: Weights, runs: Sequence[Run], sources: Sequence[Weights], operation: str) -> Link:
    from glasslog_lab.derivation.model_linking import link_average, link_files
    from glasslog_lab.derivation.recipe_planner import Planner
    from glasslog_lab.derivation.tensor_names import is_adapter

    adapters = [source for source in sources if is_adapter(source.measured.tensors)]
    models = [source for source in sources if source not in adapters]
    match operation, len(models), len(adapters):
        case ("cast", 1, 0) | ("merged-adapter", 1, 1):
            return link_files(model, models[0], adapters[0] if adapters else None, Planner())
        case "average", count, 0 if count > 1:
            return link_average(model, models, runs, Planner())
        case _:
            fact = f"cannot recompute {operation} of {count_of(len(sources), 'file')}, {len(adapters)} of them adapters"
            next_step = "name one model for a cast, a base and an adapter for a merge, or several models for an average"
            raise OperatingError("MODEL-08", fact, next_step)


def _attest_unchecked(
    model: Weights, runs: Sequence[Run], sources: Sequence[Weights], operation: str, search: Search
) -> Link:
    """Attest an operation as self-reported. Its inputs are the source weights, or else the run's final weights."""
    from glasslog_lab.derivation.recipe_planner import Planner
    from glasslog_lab.derivation.state_search import Search, UncheckedError
    from glasslog_lab.derivation.unchecked_links import (
        declare_operation,
        link_despite,
        link_to_end,
        make_unchecked_link,
    )

    if runs and not sources:
        if isinstance(search.cause, UncheckedError) and search.cause.operation == operation != "cast":
            return link_despite(model, search.cause)
        return link_to_end(model, runs, operation)
    recorded, roots = list[RecordedState](), list[bytes]()
    for source in sources:
        found = Search(source, runs, Planner()).find([source])
        recorded += [found.state.recorded] if found else []
        roots.append(found.state.root if found else source.listed.root)
    if runs and not recorded:
        raise _explain_no_origin(model, runs, search)
    what = " and ".join(source.label for source in sources)
    claim = f"{model.label} is made by {operation}{what and f' from {what}'}"
    return make_unchecked_link(claim, recorded, roots, [declare_operation(model, operation)])


def _explain_no_origin(model: Weights, runs: Sequence[Run], search: Search) -> NoOriginError:
    ends = "; ".join(run.describe_end() for run in runs[:_RUNS_NAMED])
    ends += f"; and {count_of(len(runs) - _RUNS_NAMED, 'more run')}" if len(runs) > _RUNS_NAMED else ""
    if search.cause is not None:
        return NoOriginError("MODEL-06", search.cause.fact, search.cause.next_step)
    next_step = "name the weights that it was made from with --made-from, or a self-reported step with --operation"
    if not any(run.journal.end.params or run.journal.chain.coverage.committed for run in runs):
        next_step = "leave --run out, and name the run with `glasslog attest release --runs`, which is self-reported"
    return NoOriginError("MODEL-06", f"{model.label} matches no recorded step: {ends}", next_step)


def _list_bases(model: Weights, link: Link, sources: Sequence[Weights]) -> list[Weights]:
    """Return the sources to cite as base models: all but the run's own adapters and checkpoints."""
    from glasslog_lab.derivation.tensor_names import is_adapter

    names = {operation.name for operation in link.fields["operations"]}
    if not link.fields["recorded"] or is_adapter(model.measured.tensors) or names.isdisjoint(OPERATIONS):
        return list(sources)
    if "merged-adapter" in names:
        return [source for source in sources if not is_adapter(source.measured.tensors)]
    if "cast" in names and "average" not in names:
        return [source for source in sources if source not in link.needs]
    roots = {root.digest[TENSORS] for root in link.fields["derivation"].sources}
    roots -= {state.params_root.digest[TENSORS] for state in link.fields["recorded"]}
    return [source for source in sources if source.listed.root in roots]


def _cite(source: Weights, lookups: LookupSources, *, is_proved: bool) -> Resource:
    pin = choose_cited_commit(source.location, source.listed.root, lookups, is_proved=is_proved)
    if pin is not None and pin.kind == "model":
        return cite_base_commit(source.location, pin, source.listed.root, lookups)
    return Resource(name=source.location.name or None, digest={TENSORS: source.listed.root})


def _write_proof(model: Weights, link: Link, path: Path | None) -> list[str]:
    """Write the proof of the model's step if a path is given, and return the command that verifies it."""
    from glasslog_lab.derivation.tensor_list_guessing import is_state

    if path is None:
        return []
    if not link.states or any(operation.name in OPERATIONS for operation in link.fields["operations"]):
        next_step = "leave --step-proof out, or attest the weights that were trained"
        refuse("MODEL-07", f"{model.label} itself is not a recorded step", next_step)
    proof, segment = link.states[0].prove()
    write_output(path, proof.encode())
    checkable = is_state(model.measured, proof.ties, link.states[0].tensors.root)
    options = {"content": model.location} if checkable else {}
    return [f"Next: {format_command('verify', path, root=segment.steps_root.hex(), **options)}"]


def _write_recipe(link: Link, path: Path | None) -> list[str]:
    if path is not None and link.recipe is None:
        return [f"{path} was not written: no derivation was recomputed, so there is no recipe"]
    if path is not None and link.recipe is not None:
        write_output(path, link.recipe)
    return []


def _describe(link: Link) -> dict[str, Any]:
    recorded = [
        {"run": _hex(state.run, HEAD), "step": state.step, "paramsRoot": _hex(state.params_root, TENSORS)}
        for state in link.fields["recorded"]
    ]
    operations = [{"name": operation.name, "repeated": operation.repeated} for operation in link.fields["operations"]]
    derivation: Derivation | None = link.fields["derivation"]
    derived = derivation and {
        "sources": [_hex(source, TENSORS) for source in derivation.sources],
        "recipe": derivation.recipe and _hex(derivation.recipe, "sha256"),
        "newParameters": derivation.new_parameters,
        "droppedParameters": derivation.dropped_parameters,
        "checked": derivation.checked,
    }
    return {"recorded": recorded, "operations": operations, "derivation": derived, "line": "; ".join(link.lines)}


def _hex(commitment: Commitment, algorithm: str) -> str:
    digest = commitment.digest[algorithm]
    return digest if isinstance(digest, str) else digest.hex()

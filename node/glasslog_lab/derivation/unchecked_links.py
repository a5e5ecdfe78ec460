"""Link a model to a run as self-reported, where its derivation cannot be recomputed (K13)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import EXPORT, Derivation, Operation, RecordedState
from glasslog_host.errors import refuse
from glasslog_lab.derivation.model_linking import Link
from glasslog_lab.derivation.run_states import Run
from glasslog_lab.derivation.state_search import UncheckedError
from glasslog_lab.derivation.tensor_reader import Weights


def make_unchecked_link(
    claim: str, recorded: Sequence[RecordedState], roots: Sequence[bytes], operations: Sequence[Operation]
) -> Link:
    """Return a self-reported link to recorded states and other weights, which have these content ``roots``."""
    sources = tuple(Commitment(digest={TENSORS: root}) for root in dict.fromkeys(roots))
    derivation = Derivation(sources=sources, new_parameters=0, dropped_parameters=0, checked="no") if roots else None
    fields = {"recorded": tuple(recorded), "operations": tuple(operations), "derivation": derivation}
    return Link(fields, None, (f"{claim}; this is self-reported and was not checked",))


def declare_operation(model: Weights, name: str) -> Operation:
    """Return an operation as self-reported. An export has the name that every release of glasslog knows."""
    if name == EXPORT:
        return Operation(name="renamed", parameters={EXPORT: model.measured.format}, repeated="no")
    return Operation(name=cast("Any", name), repeated="no")


def link_despite(model: Weights, obstacle: UncheckedError) -> Link:
    """Link a model to the recorded state that it fits as far as it can be compared."""
    state = obstacle.state
    names = dict.fromkeys(["moving-average", obstacle.operation] if state.is_average else [obstacle.operation])
    operations = [declare_operation(model, name) for name in names]
    claim = f"{obstacle.fact}. It is linked to {state.describe()}"
    return make_unchecked_link(claim, [state.recorded], [state.root], operations)


def link_to_end(model: Weights, runs: Sequence[Run], operation: str) -> Link:
    """Link a model to the final weights of the only run that has them, by an operation that the caller declares.

    Raises:
        OperatingError: MODEL-09 there is not exactly one such run.
    """
    ended = [(run, run.journal.end.params) for run in runs if run.journal.end.params is not None]
    if len(ended) != 1:
        refuse(
            "MODEL-09",
            f"{len(ended)} runs here recorded their last state, but {model.label} needs exactly one such run "
            "as its source",
        )
    [(run, root)] = ended
    claim = f"{model.label} is made by {operation} from the last state of {run.label}"
    recorded = run.name_state(run.journal.end.last_step, root)
    return make_unchecked_link(claim, [recorded], [root], [declare_operation(model, operation)])

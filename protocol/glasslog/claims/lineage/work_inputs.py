"""List the inputs that a model, run or dataset attestation names, for every walk through a lineage (Q5, Q24)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import ModelRole, TrainingRun, read_role

# An evaluator did not affect the weights, so it is no input.
_RELATION_OF_ROLE = {ModelRole.PART: "has-part", ModelRole.TEACHER: "has-teacher", ModelRole.UNSTATED: "loaded"}

TEACHER_RELATIONS = frozenset(["generated-by", "has-teacher", "loaded"])
"""The relations to a model whose outputs were used, or may have been. It passes on neither weights nor data."""


class Input(NamedTuple):
    """A reference to a model or dataset from which a work was made.

    Attributes:
        relation: How it was used, as a key of the sentences ``lineage.relation``.
        kind: The type of its attestations.
        reference: The reference, as attested.
    """

    relation: str
    kind: type[Model | Dataset]
    reference: Resource


def list_inputs(work: Model | TrainingRun | Dataset) -> Iterator[Input]:
    """Yield the inputs that an attestation names, the models first."""
    match work:
        case Model():
            for base in work.base_model:
                yield Input(work.base_model_relation or "base", Model, base)
        case TrainingRun():
            if work.parent is not None:
                yield Input("continued-from", Model, work.parent)
            for model in work.other_models:
                role = read_role(model)
                if role is not ModelRole.EVALUATOR:
                    yield Input(_RELATION_OF_ROLE[role], Model, model)
            for dataset in work.datasets:
                yield Input("trained-on", Dataset, dataset)
        case Dataset():
            for generator in work.generated_by:
                yield Input("generated-by", Model, generator)
            for source in work.derived_from:
                yield Input("made-from", Dataset, source)

"""What a model consists of: its tensors by one root, whatever files they lie in, and those files."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Commitment, Count, File, Flag, Name, Object, Resource, SpdxExpression, Text


@record
class RecordedState:
    """A state of a recorded run: its parameters after one step."""

    run: Commitment = member("The run, as its statement's subject names it.")
    step: Count = member("After which step; 0 is before the first.")
    params_root: Commitment = member("glasslogTensorsV1 of the parameters, as the run's records have it.")


@record
class Operation:
    """What was done to tensors, by a name that says how to do it again (specs/weights.md, K15)."""

    name: Literal["tied", "renamed", "part", "adapter", "cast", "merged-adapter", "average", "moving-average"] = member(
        "The operation."
    )
    parameters: Object | None = member("What it was done with, as text where not whole.", default=None)
    repeated: Literal["exact", "rounding", "no"] = member(
        "exact: the author did it again and got these tensors. rounding: the same, but for what the order of "
        "sums may change. no: it is the author's word."
    )


@record
class Derivation:
    """How the model's tensors follow from other tensors, by a recipe that anyone with the files can redo."""

    sources: tuple[Commitment, ...] = member("The content roots of the tensors that the recipe reads.")
    recipe: Commitment | None = member("SHA-256 of the recipe; left out where there is none.", default=None)
    new_parameters: Count = member("How many of the model's parameters come from no source: fresh adapters, heads.")
    dropped_parameters: Count = member("How many of the sources' parameters the model does not use.")
    checked: Literal["exact", "rounding", "recorder", "no"] = member(
        "exact: the author redid the recipe and got these tensors. rounding: the same, within the rounding error of "
        "sums. recorder: the recorder computed this root from the state in memory. no: self-reported."
    )


@record
class Model(Predicate):
    """The *content root* depends on names, types, shapes and values of the tensors alone."""

    NAME = "model"
    SUBJECTS = (
        "First the model, by its content root (glasslogTensorsV1); then its files by sha256 and blake3, as many as fit."
    )
    SHOWS = (
        "That the author had these exact tensors, or their digests, no later than the checkpoint. Two models of one "
        "content root have the same tensors; one tensor can be shown to be of a model without the others."
    )
    DOES_NOT_SHOW = (
        "Who trained it, on what, or that it was the first. Another root is no sign of another origin: one changed "
        "bit, a renamed tensor or another number format is enough."
    )

    name: Name = member("What its publisher calls it.")
    version: Name | None = member("Its version, as its publisher counts.", default=None)
    format: Name = member(
        "Container of the tensors: safetensors, gguf, pytorch, pytorch-distributed, onnx, numpy, hdf5, msgpack, files."
    )
    content_root: Commitment | None = member(
        "glasslogTensorsV1 over the model's tensors; left out unless all of them were read.", default=None
    )
    optimizer_root: Commitment | None = member(
        "The same over a checkpoint's optimizer state, which is not part of the model.", default=None
    )
    tensors: Count | None = member("How many tensors; left out with the content root.", default=None)
    parameters: Count | None = member(
        "How many elements they have together; left out with them, and for packed quantized weights.", default=None
    )
    files: tuple[File, ...] = member("Every file, in the bytewise order of names.", default=())
    manifest: Resource | None = member("The list of files by digest, where it is too long to stand here.", default=None)
    digests_reused: Flag | None = member(
        "True where digests of files that look unchanged were taken from an earlier run.", default=None
    )
    architecture: Name | None = member("As its configuration names it.", default=None)
    tokenizer: Resource | None = member("The tokenizer, by digest.", default=None)
    base_model: tuple[Resource, ...] = member("What it was made from, by content root where that is known.", default=())
    base_model_relation: Literal["finetune", "adapter", "merge", "quantized", "distilled"] | None = member(
        "How it was made from it; the first four as Hugging Face cards say it.", default=None
    )
    recorded: tuple[RecordedState, ...] = member(
        "The states of recorded runs that it is, or was made from by `operations`.", default=()
    )
    operations: tuple[Operation, ...] = member(
        "What was done to `recorded` and `baseModel` to get it, in this order.", default=()
    )
    derivation: Derivation | None = member("How its tensors follow from other tensors.", default=None)
    license: SpdxExpression | None = member("Licence of the model.", default=None)
    description: Text | None = member("One paragraph.", default=None)

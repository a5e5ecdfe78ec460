"""Prove that a training run's initial weights derive from its base model (K13)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import Model
from glasslog.weights.tensors import Tensor, sort_tensors
from glasslog_artifacts.weights.quantization_state import find_quantization_state
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.recipe import FLOATS, TensorSet
from glasslog_lab.derivation.recipe_planner import Draft, Planner, decide
from glasslog_lab.derivation.recipe_summary import describe, list_operations
from glasslog_lab.derivation.run_states import Run, as_run
from glasslog_lab.derivation.tensor_list_guessing import compute_root, guess_parents, read_ties
from glasslog_lab.derivation.tensor_matching import list_namesakes
from glasslog_lab.derivation.tensor_names import STATISTICS, find_layer, parse_lora
from glasslog_lab.derivation.tensor_reader import Weights

_NAME_CHARACTERS = 48
_SAME_BASE = (
    "name the model that the script loaded, at the same revision; if the script changes weights before training (as "
    "PiSSA and LoftQ do), save that model and name it as the base"
)


@dataclass(frozen=True)
class Start:
    """A model attestation and derivation recipe for a run's initial weights; both None if they equal the base."""

    statement: Statement | None
    recipe: bytes | None
    lines: tuple[str, ...]


def link_start(journal: Path | Run, base: Weights | bytes) -> Start:
    """Derive a run's first state from its base model, given as weights or by its content root alone.

    Raises:
        OperatingError: MODEL-11 the run started from another model; MODEL-12 that cannot be determined; RECORD-nn.
    """
    run, planner = as_run(journal), Planner()
    root, label = (base, f"model {base.hex()[:16]}") if isinstance(base, bytes) else (base.listed.root, base.label)
    if run.start.initial_params is None:
        refuse("MODEL-12", f"{run.label} did not record its initial weights", "record the run again with its weights")
    if run.start.initial_params == root:
        return Start(None, None, (f"{run.label} started from exactly the tensors of {label}",))
    files = [] if isinstance(base, bytes) else [base]
    if not all(weights.listed.tensors for weights in files):
        refuse("MODEL-12", f"no tensors could be read from {label}")
    states = () if run.first else run.list_states(files, planner.match_files(files))
    first = run.first or next((state for state in states if state.tensors.root == run.start.initial_params), None)
    if first is None and not files:
        refuse("MODEL-12", f"{run.label} has no tensor lists to compare, and only the content root of {label} is known")
    if first is None:
        fact = f"{run.label} has no tensor list of its initial weights, and they differ from {label} as it was saved"
        refuse("MODEL-12", fact, "keep the .states folder beside the journal; glasslog before 0.3.0 wrote none")
    if isinstance(base, bytes):
        draft = _plan_backwards(run, first.sets, base, planner)
    else:
        draft = planner.from_files(first.tensors, base, None, None)
    note = _check_new(draft, f"{run.label} did not start from {label}")
    verdict = decide(draft.list_recipes(), None, files)
    operations = list_operations(verdict.recipe, is_start=True)
    name, content = f"{run.start.name[:_NAME_CHARACTERS]} (initial weights)", {TENSORS: first.tensors.root}
    # New tensors count under each name, as they do in the derivation's ``new_parameters``.
    copies = {name for tie in read_ties(run.ties or "") for name in sorted(tie & verdict.recipe.derived.keys())[1:]}
    parameters = sum(tensor.parameters for tensor in first.tensors.tensors if tensor.name not in copies)
    model = Model(
        name=name,
        format="memory",
        content_root=Commitment(digest={**content}),
        tensors=len(first.tensors.tensors),
        parameters=parameters,
        operations=operations,
        derivation=verdict.derivation,
    )
    line = describe(f"the first state of {run.label}", label, verdict, operations, parameters) + note
    return Start(model.statement(Subject(name, {**content})), verdict.encoded, (line,))


def _plan_backwards(run: Run, sets: Sequence[TensorSet], root: bytes, planner: Planner) -> Draft:
    for state in sets:
        for tensors in guess_parents(state.tensors, run.ties):
            if tensors and compute_root(tensors) == root:
                return planner.from_list(state, TensorSet(tuple(sort_tensors(tensors))))
    fact = (
        f"the first state of {run.label} cannot be traced to content root {root.hex()[:16]} without that model's files"
    )
    raise OperatingError("MODEL-12", fact)


def _check_new(draft: Draft, refusal: str) -> str:
    """Reject a base model that the run did not start from. Return a note on tensors that cannot be checked."""
    known = {leaf for node in draft.derived.values() for leaf in node.refs()}
    known |= {leaf for leaves in draft.pairs.values() for leaf in leaves}
    spare = defaultdict[str, list[Tensor]](list)  # by layer: base tensors that the state lacks by name and content
    for leaf in draft.sets[0].refs:
        if leaf not in known and (layer := find_layer(leaf.tensor.name)):
            spare[layer].append(leaf.tensor)
    unexplained, reshaped = 0, list[Tensor]()
    scales = find_quantization_state({tensor.name for tensor in draft.target.tensors})
    quantized = set(scales.values())
    for tensor in draft.missing:
        if parse_lora(tensor.name) or tensor.name.endswith(STATISTICS):
            continue
        originals = [leaf.tensor for leaf in draft.pairs[tensor.name]]
        if tensor.name in scales and not list_namesakes(tensor, draft.pairs):
            continue  # loading computed it from a weight, and that weight is judged instead
        nearby = [] if originals else [t for t in spare[find_layer(tensor.name)] if _may_become(t, tensor)]
        # bitsandbytes can store its packed bytes as any type, so a quantized weight may still look like floats.
        is_packed = tensor.name in quantized and any(other.shape != tensor.shape for other in originals)
        is_converted = any((tensor.dtype in FLOATS) != (other.dtype in FLOATS) for other in (*originals, *nearby))
        if is_packed or is_converted or any(_is_resized(tensor, other) for other in originals):
            reshaped.append(tensor)
        elif nearby or list_namesakes(tensor, draft.pairs):
            refuse("MODEL-11", f"{refusal}: {quote(tensor.name)} had other values when training began", _SAME_BASE)
        else:
            unexplained += tensor.parameters
    matrices = (tensor for tensor in draft.target.tensors if tensor.name in draft.derived and len(tensor.shape) > 1)
    if unexplained >= sum(tensor.parameters for tensor in matrices) and (unexplained or reshaped or not draft.derived):
        refuse("MODEL-11", f"{refusal}: most of the weights that it started with are not in that model")
    if not reshaped:
        return ""
    example = quote(reshaped[0].name)
    return f"; {len(reshaped)} resized or quantized tensors cannot be checked and count as new, such as {example}"


def _is_resized(tensor: Tensor, original: Tensor) -> bool:
    return tensor.shape != original.shape and tensor.shape[1:] == original.shape[1:]


def _may_become(stored: Tensor, loaded: Tensor) -> bool:
    """Return whether loading may have renamed, fused, split or dequantized ``stored`` into ``loaded``."""
    if stored.dtype not in FLOATS:
        return len(loaded.shape) > 1 and "expert" in stored.name and "expert" in loaded.name
    if len(stored.shape) in (2, 3) and len(loaded.shape) in (2, 3):
        return stored.shape[-1] in loaded.shape[-2:]
    return stored.shape == loaded.shape

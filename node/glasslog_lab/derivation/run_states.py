"""List a recorded run's training states as derivation sources, and prove that a step is in the run (K13, K14)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from glasslog.custody import Segment, StepProof, prove_step
from glasslog.predicates.field_types import HEAD, TENSORS, Commitment
from glasslog.predicates.model import RecordedState
from glasslog.weights.tensors import Tensor, sort_tensors
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation import tensor_list_guessing
from glasslog_lab.derivation.recipe import FLOATS, Node, TensorSet, cast, key_of
from glasslog_lab.derivation.tensor_matching import Matcher, list_namesakes, make_pool, pair_by_name
from glasslog_lab.derivation.tensor_names import has_lora, is_adapter, parse_lora
from glasslog_lab.derivation.tensor_reader import Weights
from glasslog_lab.recorder._form_lists import AVERAGE, FormLists, read_forms
from glasslog_lab.recorder.environment import SAME_RUN, TIED, UNWATCHED, WEIGHTS
from glasslog_lab.recorder.journal import Journal, read_journal
from glasslog_lab.recorder.tensor_lists import read_states


class Run:
    """A recorded training run: its journal and its saved tensor lists."""

    def __init__(self, path: Path, journal: Journal | None = None) -> None:
        self.path, self.journal = path, journal or read_journal(path)
        self.start = self.journal.chain.start
        self.label = f"run {quote(self.start.name)}"
        # A recorder that names the weights also lists their ties, so no list then means that there are none.
        self.ties = self.start.environment.get(TIED, "" if WEIGHTS in self.start.environment else None)

    @cached_property
    def places(self) -> dict[bytes, tuple[int, tuple[int, int] | None]]:
        """Map each recorded content root to its last step and, if its segment ended, its (segment, record) index."""
        first = self.start.initial_params
        places: dict[bytes, tuple[int, tuple[int, int] | None]] = {} if first is None else {first: (0, None)}
        for step, root, segment, record in self.journal.commitments:
            places[root] = step, (segment, record) if segment < len(self.journal.segments) else None
        return places

    @cached_property
    def saved(self) -> dict[bytes, State]:
        """The training states whose tensor lists were saved, by content root, latest first."""
        states = dict[bytes, State]()
        for state in reversed(read_states(self.path, self.journal)):
            casts = {} if state.bfloat16 is None else {"BF16": state.bfloat16}
            for forms in self._forms:
                if forms.root == state.root and forms.kind != AVERAGE:
                    casts[forms.kind] = _replace_tensors(casts.get(forms.kind, state.tensors), forms.lists[0])
            twins = tuple(TensorSet(tensors, state.root) for tensors in casts.values())
            states.setdefault(state.root, State(self, TensorSet(state.tensors), twins, frozenset(casts)))
        return states

    @cached_property
    def averages(self) -> list[State]:
        """The averaged copies that the run committed to, latest first."""
        found = (forms for forms in reversed(self._forms) if forms.kind == AVERAGE and forms.root in self.saved)
        return [_make_average(self.saved[forms.root], forms) for forms in found]

    @cached_property
    def _forms(self) -> Sequence[FormLists]:
        return read_forms(self.path, self.journal)

    @property
    def first(self) -> State | None:
        """The training state before the first step, if its tensor list was saved."""
        return self.saved.get(self.start.initial_params or b"")

    def list_states(self, files: Sequence[Weights], matcher: Matcher) -> Iterator[State]:
        """Yield the states that these files may come from, the most likely first."""
        keys = frozenset(key for weights in files for key in weights.listed.keys)
        later = [state for state in self.saved.values() if state is not self.first] + self.averages
        shared = [max(len(keys & tensors.keys) for tensors in state.sets) for state in later]
        yield from (state for state, count in zip(later, shared, strict=True) if count == max(shared))
        seen = set(self.saved)
        for tensors in self._guess(files, matcher) if self.places.keys() - seen else ():
            if (root := tensor_list_guessing.compute_root(tensors)) in self.places and root not in seen:
                seen.add(root)
                yield State(self, TensorSet(tuple(sort_tensors(tensors))))
        yield from [self.first] if self.first else ()

    def _guess(self, files: Sequence[Weights], matcher: Matcher) -> Iterator[Sequence[Tensor]]:
        if self.first:
            yield from (self._guess_from_first(self.first.tensors, weights, matcher) for weights in files)
            return
        adapters = [weights.listed.tensors for weights in files if is_adapter(weights.listed.tensors)]
        models = [weights for weights in files if not is_adapter(weights.listed.tensors)]
        for weights in models:
            for adapter in [*adapters, ()]:
                yield from tensor_list_guessing.guess_states(
                    weights.listed.tensors, self.ties, weights.measured.metadata, adapter
                )
            yield from tensor_list_guessing.guess_parts(weights.listed.tensors, self.ties)
        for weights in models:  # a 16-bit model that was loaded as float32
            halves = {leaf.tensor: cast(leaf, "F32") for leaf in weights.listed.refs if leaf.dtype in ("BF16", "F16")}
            wide = {
                tensor: replace(tensor, dtype="F32", content=matcher.digest(node)) for tensor, node in halves.items()
            }
            for adapter in [*adapters, ()] if wide else ():
                loaded = [wide.get(tensor, tensor) for tensor in weights.listed.tensors]
                yield from tensor_list_guessing.guess_states(loaded, self.ties, weights.measured.metadata, adapter)

    def _guess_from_first(self, first: TensorSet, weights: Weights, matcher: Matcher) -> Sequence[Tensor]:
        pairs, updated = pair_by_name(first.tensors, make_pool(weights.listed)), dict[str, bytes]()
        if has_lora(first.tensors) and not has_lora(weights.listed.tensors):
            return first.tensors
        for tensor in (tensor for tensor in first.tensors if ".original_module." not in tensor.name):
            for leaf in list_namesakes(tensor, pairs):
                if leaf.dtype == tensor.dtype or (leaf.dtype in ("F32", "F64") and tensor.dtype in FLOATS):
                    updated[tensor.name] = matcher.digest(cast(leaf, tensor.dtype))
        return tensor_list_guessing.guess_later_state(first.tensors, updated, self.ties)

    def describe_end(self) -> str:
        """Describe the run's final state in a clause."""
        end = self.journal.end
        if end.params is None:
            reason = self.start.environment.get(UNWATCHED) or self.journal.chain.coverage.describe()
            return f"{self.label} has no record of its weights at its end ({reason})"
        return f"{self.label} ended with {TENSORS} {end.params.hex()} after step {end.last_step}"

    def name_state(self, step: int, root: bytes) -> RecordedState:
        """Return the reference to a state that an attestation uses."""
        run = Commitment(digest={HEAD: self.start.run})
        return RecordedState(run=run, step=step, params_root=Commitment(digest={TENSORS: root}))


def as_run(journal: Path | Run) -> Run:
    """Return the run of a journal, reading it unless the caller already has."""
    return journal if isinstance(journal, Run) else Run(journal)


def read_runs(journals: Sequence[Path | Run]) -> list[Run]:
    """Read journals, keeping only the primary rank of each distributed run."""
    runs = [as_run(journal) for journal in journals]
    return [run for run in runs if SAME_RUN not in run.start.environment] or runs


@dataclass(frozen=True, eq=False)
class State:
    """A recorded state with its tensor list, or an averaged copy that the run committed to beside that state.

    Attributes:
        twins: The other lists that the recorder computed of it, such as casts.
        cast_types: The types for which ``twins`` has a cast.
    """

    run: Run
    tensors: TensorSet
    twins: tuple[TensorSet, ...] = ()
    cast_types: frozenset[str] = frozenset()

    @property
    def root(self) -> bytes:
        """The content root that the journal records; for an average, that of the weights at the same step."""
        return self.tensors.attested_root

    @property
    def is_average(self) -> bool:
        """Whether this is an averaged copy of the weights."""
        return self.tensors.cast_of is not None

    def knows_as(self, leaf: Node, dtype: str) -> bool:
        """Return whether digests alone decide if a tensor of type ``dtype`` is this tensor of the state."""
        return dtype in (leaf.dtype, "F32", "F64", *self.cast_types)

    def list_casts(self, leaves: Iterable[Node]) -> set[tuple[str, str]]:
        """Return the types before and after the recorder's casts, for those ``leaves`` that are in a twin."""
        dtypes, roots = {tensor.name: tensor.dtype for tensor in self.tensors.tensors}, {one.root for one in self.twins}
        return {(dtypes[leaf.tensor.name], leaf.dtype) for leaf in leaves if leaf.root in roots}

    @property
    def sets(self) -> tuple[TensorSet, ...]:
        """The state's tensor list, and then its twins."""
        return self.tensors, *self.twins

    @property
    def step(self) -> int:
        """The last step after which the run had these tensors; 0 is before the first."""
        return self.run.places[self.root][0]

    @property
    def recorded(self) -> RecordedState:
        """The reference to this state that an attestation uses."""
        return self.run.name_state(self.step, self.root)

    @cached_property
    def trained(self) -> frozenset[str]:
        """The names of the tensors that training changed; if the initial state is unknown, all that it may have."""
        tensors, first = self.tensors.tensors, self.run.first
        if first is not None and first is not self:
            before = {tensor.name: key_of(tensor) for tensor in first.tensors.tensors}
            return frozenset(tensor.name for tensor in tensors if before.get(tensor.name) != key_of(tensor))
        adapters = frozenset(tensor.name for tensor in tensors if parse_lora(tensor.name))
        return adapters or frozenset(tensor.name for tensor in tensors)

    def describe(self) -> str:
        """Return a phrase such as "the state of run 'x' (1f..) after step 2 of 4"."""
        chain = self.run.journal.chain
        when = "before its first step" if self.step == 0 else f"after step {self.step} of {chain.step}"
        when = f"at its end, {when}" if self.step == chain.step and chain.closed else when
        rolled_back = chain.known[self.step] != self.root
        note = " (the run later rolled back and repeated that step)" if rolled_back else ""
        what = "the averaged weights" if self.is_average else "the state"
        return f"{what} of {self.run.label} ({self.run.start.run.hex()[:16]}) {when}{note}"

    def prove(self) -> tuple[StepProof, Segment]:
        """Return the proof that the step's record is in its segment, and that segment.

        Raises:
            OperatingError: MODEL-07, no segment has the record.
        """
        place = self.run.places[self.root][1]
        if place is None:
            next_step = "wait until the run's next segment ends"
            if self.step == 0:
                next_step = "use the run's own attestation, which has its initial weights"
            refuse(
                "MODEL-07",
                f"step {self.step} of {self.run.label} cannot be proved, because it is in no segment",
                next_step,
            )
        segment, records = self.run.journal.segments[place[0]]
        return prove_step(records, place[1], self.run.ties or ""), segment


def _make_average(state: State, forms: FormLists) -> State:
    """Return an averaged copy as a state. What the copy lacks, such as frozen tensors, is taken from ``state``."""
    lists = list[tuple[Tensor, ...]]()
    for left_out in dict.fromkeys([(), forms.buffers]):  # a script may copy only the parameters into its model
        for averaged in forms.lists:
            dtypes = {tensor.dtype for tensor in averaged} & state.cast_types
            twins = (twin for twin in state.twins if any(tensor.dtype in dtypes for tensor in twin.tensors))
            kept = [tensor for tensor in averaged if tensor.name not in left_out]
            lists += [_replace_tensors(others.tensors, kept) for others in (state.tensors, *twins)]
    own, *others = (TensorSet(tensors, state.root) for tensors in dict.fromkeys(lists))
    return State(state.run, own, tuple(others), frozenset({"BF16", "F16"}))


def _replace_tensors(tensors: Iterable[Tensor], others: Iterable[Tensor]) -> tuple[Tensor, ...]:
    named = {tensor.name: tensor for tensor in others}
    return tuple(named.get(tensor.name, tensor) for tensor in tensors)

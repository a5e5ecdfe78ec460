"""Track one PyTorch model during training: its weights, its optimizers and the recorder of its run (C9)."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from importlib import import_module
from typing import Any

from glasslog_lab.recorder._digests import Memory, State, new_hasher, read_state
from glasslog_lab.recorder._environment import SAME_RUN, TIED, UNWATCHED, WEIGHTS
from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder._torch_module_inspection import (
    NOT_GATHERED,
    describe_tied,
    find_sharding,
    hash_as_bfloat16,
    is_copied,
    list_tensors,
    rng_digest,
)

_TIED_MAX = 30_000  # the start record has a size limit
_GROUPS_MAX = 16
_STREAK_MAX = 8  # a call made after more steps in a row than this is part of the loop, such as a moving average


class Inputs:
    """A running digest of a module's inputs, covering every micro-batch of an accumulated step."""

    def __init__(self) -> None:
        self._hasher, self._fed = new_hasher(), False

    def feed(self, inputs: Sequence[Any]) -> None:
        """Hash the tensor arguments of one forward call."""
        named = {str(place): tensor for place, tensor in enumerate(inputs) if hasattr(tensor, "data_ptr")}
        for value in list_tensors(named):
            self._hasher.update(f"{value.name} {value.dtype} {value.shape}\n".encode())
            self._hasher.update(value.data)
            self._fed = True

    def take(self) -> bytes | None:
        """Return the digest of the inputs since the last call and reset it; None if there were none."""
        digest = bytes(self._hasher.digest()) if self._fed else None
        self._hasher.reset()
        self._fed = False
        return digest


class Training:
    """The recording state of one model, or of ``loose`` tensors that belong to no module.

    It holds only weak references, so the training ends when the script frees the model. With ``local``, sharded tensors
    are recorded as this process's shards.
    """

    def __init__(
        self, model: Any, loose: Iterable[Any] = (), *, commits: Collection[str], gather: bool, local: bool = False
    ) -> None:
        self.recorder: Recorder | None = None
        self.inputs = Inputs()
        self._model: Callable[[], Any] | None = None if model is None else weakref.ref(model)
        self._loose = {f"optimizer.0.group.0.{number}": weakref.ref(tensor) for number, tensor in enumerate(loose)}
        self._over = False
        self._optimizers = list[Callable[[], Any]]()  # in order of first use, which numbers them in a step's values
        self._updated = set[int]()  # the ids of the parameters that they update
        self._commits, self._gather = commits, gather
        self._first: State | None = None  # before the first forward pass, which may change buffers
        self._gradient_state: Any = None
        self._local = local
        self._casts = dict[tuple[str, bytes], bytes]()  # by type and digest: frozen tensors are cast once
        self._calls = dict[str, tuple[int, int]]()  # by method: the last step it followed, and how many in a row

    @property
    def model(self) -> Any:
        """The module, or None if there is none or it was freed."""
        return None if self._model is None else self._model()

    @property
    def alive(self) -> bool:
        """Whether the training has not ended and its weights still exist."""
        return not self._over and any(
            reference() is not None for reference in ([self._model] if self._model else self._loose.values())
        )

    @property
    def unwatched(self) -> str:
        """The reason why sharding prevents committing to the weights, or "" if it does not."""
        return "" if self._gather and self.sharding == NOT_GATHERED else self.sharding

    @property
    def sharding(self) -> str:
        """A description of how the weights are sharded; "" if they are not, or if only local shards are recorded."""
        model = self.model
        return "" if model is None or self._local else find_sharding(model)

    def state(self) -> dict[str, Any]:
        """Return the tensors to hash: the model's state, named as in its checkpoints, or the loose tensors."""
        if self._model is None:
            return {name: value for name, reference in self._loose.items() if (value := reference()) is not None}
        model = self.model
        state: Mapping[str, Any] = {} if model is None else model.state_dict(keep_vars=True)
        return {name: value for name, value in state.items() if hasattr(value, "data_ptr")}

    def parameters(self) -> dict[str, Any]:
        """Return the parameters without the buffers, which also change in forward passes."""
        torch: Any = import_module("torch")

        state = self.state()
        if self._model is None:
            return state
        return {name: value for name, value in state.items() if isinstance(value, torch.nn.Parameter)}

    def list_ids(self) -> set[int]:
        """Return the ids of the parameters."""
        model = self.model
        return {id(parameter) for parameter in (self.parameters().values() if model is None else model.parameters())}

    def look(self) -> None:
        """Hash the state before the model's first forward pass."""
        if not self.unwatched:
            self._first = self._read(self.state(), cast=True)

    def describe(self, rank: int) -> dict[str, str]:
        """Return the description of the weights for the run's start record."""
        model = self.model
        kind = "tensors in no module" if model is None else type(model).__name__
        if self.unwatched:  # reading the state would need all ranks to gather it
            return {WEIGHTS: kind, UNWATCHED: self.unwatched, **({SAME_RUN: "rank 0"} if rank else {})}
        state = self.state()
        numbers = sum({id(parameter): parameter.numel() for parameter in self.parameters().values()}.values())
        tied = describe_tied(state)
        facts = {
            WEIGHTS: f"{kind} ({len(state):,} tensor{'s' * (len(state) != 1)}, {numbers:,} parameters)",
            TIED: tied if len(tied) <= _TIED_MAX else "",
            SAME_RUN: "rank 0" if rank and model is not None and (self.sharding or is_copied(model)) else "",
        }
        return {name: text for name, text in facts.items() if text}

    def begin(self, recorder: Recorder, first_step: int | None = None, apart_from: Collection[str] = ()) -> None:
        """Begin the run by committing to its initial state."""
        first, self._first = self._first, None
        if self.unwatched:
            self._commits = ()
        elif first is None or first.list_changed(self._list_parameters()):
            first = self._read(self.state(), cast=True)
        self.recorder = recorder.begin(first, first_step=first_step, apart_from=apart_from)

    def list_changed(self) -> list[str]:
        """Return the names of the parameters that changed outside a step since the last record."""
        if self.recorder is None:
            return [] if self._first is None else self._first.list_changed(self._list_parameters())
        return self.recorder.list_changed(self._list_parameters()) if self.recorder.level else []

    def declare_change(self, changed: Sequence[str]) -> None:
        """Declare that the named parameters changed outside an optimizer step."""
        self._get_recorder().declare_change(self._read(self.state()), _describe_change(changed))

    def close(self) -> str:
        """End the run and return its summary line."""
        recorder, reason = self._get_recorder(), ""
        try:
            reason = self._settle(recorder)
        except Exception as error:  # noqa: BLE001  the run is closed whatever state the program is in
            recorder.fault(error)
        return f"{recorder.path}: {recorder.close(reason)}; {recorder.claim}" + (f"; then {reason}" if reason else "")

    def _settle(self, recorder: Recorder) -> str:
        """Describe any change to the weights after the last step; a return to a recorded state becomes a rollback."""
        if not self.alive or self.sharding or not recorder.level:
            return ""
        if not (changed := self.list_changed()):
            self.add_casts()
            return ""
        state, reason = self._read(self.state(), cast=True), _describe_change(changed)
        if recorder.steps and not recorder.knows(state.root):
            return reason
        recorder.declare_change(state, reason)
        return ""

    def starts_over(self, optimizer: Any) -> bool:
        """Return whether a new optimizer takes over parameters that another optimizer updated."""
        known = any(seen is optimizer for _, seen in self._list_optimizers())
        return not known and bool(self._updated & find_ids(optimizer))

    def renew(self) -> Training:
        """Return a new tracker for the same model, whose run has not begun."""
        loose = list[Any]() if self._model else list(self.state().values())
        following = Training(self.model, loose, commits=self._commits, gather=self._gather)
        following.inputs = self.inputs
        return following

    def before_step(self, optimizer: Any) -> None:
        """Register the optimizer and hash the gradients, which may be gone after the step."""
        if not any(seen is optimizer for _, seen in self._list_optimizers()):
            self._optimizers.append(weakref.ref(optimizer))
        self._updated |= find_ids(optimizer)
        if "gradients" in self._commits:
            named = ((name, value.grad) for name, value in self.state().items())
            with self._get_recorder().measure():
                self._gradient_state = self._read({name: grad for name, grad in named if grad is not None})

    def after_step(self, optimizer: Any, values: Mapping[str, float], **counters: int) -> None:
        """Record an optimizer step; ``counters`` are tokens, epoch and flop."""
        recorder, facts = self._get_recorder(), dict[str, Any]()
        try:
            with recorder.measure():
                place = next(number for number, known in self._list_optimizers() if known is optimizer)
                groups = enumerate(optimizer.param_groups[:_GROUPS_MAX])
                rates = {f"lr/{place}/{number}": float(group.get("lr", 0.0)) for number, group in groups}
                gathered = self._gather and bool(self.sharding)  # later the ranks cannot gather them again
                facts |= {
                    "params": self._read(self.state(), cast=gathered) if recorder.level else None,
                    "batch": self.inputs.take(), "values": {**values, **rates}, "gradients": self._gradient_state,
                    "optimizer": self._list_states(), "rng": rng_digest(), **counters,
                }  # fmt: skip
        except Exception as error:  # noqa: BLE001  a fault of ours costs this step's record: it becomes a gap
            recorder.fault(error)
        self._gradient_state = None
        recorder.step(**facts)

    def skip(self, values: Mapping[str, float], epoch: int) -> None:
        """Record a step that GradScaler skipped because the gradients overflowed."""
        reason = "the gradients overflowed"
        self._get_recorder().skip(batch=self.inputs.take(), values=values, reason=reason, epoch=epoch)

    def checkpoint(self) -> None:
        """Record that a checkpoint of the current state was saved."""
        state = None if self.unwatched else self._read(self.state(), cast=True)
        self._get_recorder().checkpoint(state, self._list_states())

    def checkpoint_if_recorded(self) -> None:
        """Record a checkpoint that the script saved, unless its weights differ from those of the last step.

        They differ while averaged weights are swapped in, for example. The next step declares a change that lasts.
        """
        recorder = self._get_recorder()
        with recorder.measure():
            state = None if self.unwatched else self._read(self.state(), cast=True)
        if state is None or (last := recorder.state) is None or state.root == last.root:
            recorder.checkpoint(state, self._list_states())

    def add_casts(self) -> None:
        """Hash the last step's weights cast to bfloat16, unless that is done or the weights have changed since."""
        recorder = self._get_recorder()
        if (last := recorder.state) is not None and last.casts is None and not self.sharding:
            with recorder.measure():
                recorder.replace_state(self._read(self.state(), cast=True))

    def before_call(self, method: str, module: Any) -> None:
        """Compute the bfloat16 digests before the script casts or exports ``module``, and then perhaps frees it."""
        recorder = self.recorder
        if recorder is None or (last := recorder.state) is None or last.casts is not None:
            return
        step, streak = self._calls.get(method, (-1, 0))
        if step != recorder.steps and not self.list_ids().isdisjoint(map(id, module.parameters())):
            streak = streak + 1 if step == recorder.steps - 1 else 1
            self._calls[method] = recorder.steps, streak
            if streak <= _STREAK_MAX:
                self.add_casts()

    def end(self) -> None:
        """Mark the training as ended."""
        self._over = True

    def _get_recorder(self) -> Recorder:
        if self.recorder is None:
            raise RuntimeError("the run has not begun")
        return self.recorder

    def _list_parameters(self) -> Iterator[Memory]:
        return list_tensors(self.parameters(), whole=not self._local)

    def _read(self, named: Mapping[str, Any], *, cast: bool = False) -> State:
        tensors = list_tensors(named, whole=not self._local)
        if not cast:
            return read_state(tensors)
        earlier, self._casts = self._casts, {}

        def hash_cast(tensor: Memory, content: bytes) -> bytes:
            key = tensor.dtype, content
            self._casts[key] = self._casts.get(key) or earlier.get(key) or hash_as_bfloat16(tensor)
            return self._casts[key]

        return read_state(tensors, hash_cast)

    def _list_optimizers(self) -> list[tuple[int, Any]]:
        optimizers = [(place, reference()) for place, reference in enumerate(self._optimizers)]
        return [(place, optimizer) for place, optimizer in optimizers if optimizer is not None]

    def _list_states(self) -> State | None:
        if "optimizer" not in self._commits:
            return None
        found = {
            f"{place}/{number}/{name}": value
            for place, optimizer in self._list_optimizers()
            for number, state in optimizer.state_dict()["state"].items()
            for name, value in state.items()
        }
        return self._read({name: value for name, value in found.items() if hasattr(value, "data_ptr")})


def _describe_change(changed: Sequence[str]) -> str:
    more = f" and {len(changed) - 1:,} more" if len(changed) > 1 else ""
    return f"changed by something other than a recorded step: {changed[0][:100]}{more}"


def find_ids(optimizer: Any) -> set[int]:
    """Return the ids of the parameters that an optimizer updates."""
    return {id(parameter) for group in optimizer.param_groups for parameter in group["params"]}

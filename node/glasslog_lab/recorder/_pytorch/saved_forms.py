"""Watch a PyTorch script save its models, and hash the forms that differ from the trained one (C19).

A cast loses bits, so a saved float16 model can be compared with the run only while the trained weights still exist.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial, wraps
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, cast

from glasslog_lab.recorder._artifact_locations import RunInputs
from glasslog_lab.recorder._exit_report import note, print_warning
from glasslog_lab.recorder._form_lists import FormLists, write_forms
from glasslog_lab.recorder._pytorch.averaged_copies import SEARCHED_STEPS, AveragedCopies, list_digests, list_half_types
from glasslog_lab.recorder._pytorch.module_inspection import list_tensors
from glasslog_lab.recorder._pytorch.weight_copies import locate

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.model_tracker import Training
    from glasslog_lab.recorder._recording import Recorder

_FRUITLESS_MAX = 8  # searching a process takes up to 0.2 s, too long for each model of a sweep that averages none
_COUNTER = "n_averaged"  # the only tensor of an ``AveragedModel`` besides the model
_NESTING_MAX = 3  # of the dictionaries in a checkpoint
_SAVERS = {  # by module: the function that writes a model, and the positions and names of its two arguments
    "safetensors.torch": ("save_file", (0, "tensors"), (1, "filename")),
    "torch.onnx": ("export", (0, "model"), (2, "f")),
    "torch": ("save", (0, "obj"), (1, "f")),
}


@dataclass
class _Forms:
    """What is known of one training's other forms."""

    recorder: Recorder
    copies: AveragedCopies
    casts: set[tuple[int, bytes, Any]] = field(default_factory=set[tuple[int, bytes, Any]])  # step, root and type
    is_off: bool = False


class SavedForms:
    """The hooks that notice saves and casts, for all ``trainings`` of a process.

    ``guarded`` runs a function under the recorder's lock, if the recorder is enabled.
    """

    def __init__(self, guarded: Callable[[Callable[[], None]], None], trainings: Callable[[], list[Training]]) -> None:
        self._guarded, self._trainings = guarded, trainings
        self._forms = weakref.WeakKeyDictionary["Training", _Forms]()
        self._folders = set[Path]()  # that ``save_pretrained`` wrote to
        self._casting = threading.local()
        self._fruitless = 0
        self._stepped_in: int | None = None  # the process that took a step

    def hook(self) -> Callable[[], None]:
        """Patch ``torch.save`` and the casts of modules; return the function that undoes it."""
        torch: Any = import_module("torch")
        patched = [
            (torch, "save", watch_saver(torch, lambda: [self])),
            (torch.nn.Module, "_apply", self._watch_casts()),
        ]

        def restore() -> None:
            for owner, name, wrapper in patched:
                if getattr(owner, name) is wrapper:
                    setattr(owner, name, cast("Any", wrapper).__wrapped__)

        return restore

    def before_step(self, training: Training) -> None:
        """Check the averaged copies of a model that is about to be updated."""
        self._run(training, self._before_step)

    def after_step(self, training: Training) -> None:
        """Note that a model was updated."""
        self._stepped_in = os.getpid()
        self._run(training, lambda one, forms: forms.copies.after_step(one))

    def before_save_pretrained(self, folder: Path | str | None) -> None:
        """Note the folder that a Hugging Face model is saved to. Its files are then no outputs of their own."""
        if folder is not None:
            self._folders.add(Path(folder).absolute())
            if self._stepped_in is not None:  # otherwise it is not a trained model
                note("output", str(Path(folder).absolute()))

    def before_save(self, saved: object, file: object) -> None:
        """Hash the forms of each model that resembles what the script writes to ``file``, and note that file."""
        if self._stepped_in == os.getpid():
            self._guarded(partial(self._before_save, saved, file))

    def close(self, training: Training) -> None:
        """Commit to the averages at the end of a run: the script may save them in a way that is not watched."""
        if training.alive:
            self._run(training, partial(_hash_forms, dtypes=()))
        self._forms.pop(training, None)

    def _before_step(self, training: Training, forms: _Forms) -> None:
        forms.copies.before_step(training)
        if training.weights.step < SEARCHED_STEPS and self._fruitless < _FRUITLESS_MAX * SEARCHED_STEPS:
            forms.copies.search(training)
            self._fruitless = self._fruitless + 1 if forms.copies.is_empty else 0

    def _before_save(self, saved: object, file: object) -> None:
        path = Path(os.fsdecode(cast("Any", file))).absolute() if isinstance(file, str | bytes | os.PathLike) else None
        groups = list(_list_groups(saved, _NESTING_MAX))
        for training in list(self._trainings()) if groups else ():
            if (recorder := training.recorder) is None or not training.alive or training.model is None:
                continue
            if not (matching := [group for group in groups if _resembles(group, training)]):
                continue
            dtypes = {value.dtype for group in matching for value in group.values()}
            counters = {name: one for group in matching for name, one in group.items() if _is_counter(name, one)}
            self._run(training, partial(_hash_forms, dtypes=dtypes, counters=counters))
            if path is not None and path.parent not in self._folders:
                recorder.add_inputs(RunInputs(outputs=(str(path),)))
                note("output", str(path))
            recorder.flush()

    def _before_cast(self, module: Any, convert: Callable[[Any], Any]) -> None:
        torch: Any = import_module("torch")
        try:
            dtype, places = convert(torch.empty(0, dtype=torch.float32)).dtype, set(map(locate, module.parameters()))
        except (RuntimeError, AttributeError, TypeError):  # a conversion or a model of special tensors
            return

        def hash_if_affected(training: Training, forms: _Forms) -> None:
            is_trained = any(id(value) in training.weights.updated for value in module.parameters())
            if is_trained or forms.copies.holds(places):
                _hash_forms(training, forms, [dtype])

        for training in list(self._trainings()) if dtype in list_half_types() else ():
            self._run(training, hash_if_affected)

    def _watch_casts(self) -> object:
        torch: Any = import_module("torch")
        original = torch.nn.Module._apply  # noqa: SLF001  ``to``, ``half`` and ``bfloat16`` all go through it

        @wraps(original)
        def watched(module: Any, fn: Callable[[Any], Any], *args: Any, **kwargs: Any) -> Any:
            if torch.compiler.is_compiling() or getattr(self._casting, "is_active", False):
                return original(module, fn, *args, **kwargs)
            self._casting.is_active = True  # the method calls itself for each child
            try:
                if self._stepped_in == os.getpid():
                    self._guarded(partial(self._before_cast, module, fn))
                return original(module, fn, *args, **kwargs)
            finally:
                self._casting.is_active = False

        torch.nn.Module._apply = watched  # noqa: SLF001  as above
        return watched

    def _run(self, training: Training, act: Callable[[Training, _Forms], None]) -> None:
        """Call ``act`` if this process has the whole model and commits to it. A failure costs only the other forms."""
        if (forms := self._forms.get(training)) is None:
            if (recorder := training.recorder) is None:
                return
            forms = self._forms[training] = _Forms(recorder, AveragedCopies(recorder))
            is_whole = training.model is not None and not training.sharding and not training.weights.is_gathered
            forms.is_off = not (is_whole and training.is_watched and recorder.start.rank == 0)
        if forms.is_off or not training.alive:
            return
        try:
            with forms.recorder.measure():
                act(training, forms)
        except Exception as error:  # noqa: BLE001  the run's own records do not depend on this
            forms.is_off, forms.copies = True, AveragedCopies(forms.recorder)
            print_warning(
                f"RECORD-20 casts and averaged copies of the weights are no longer checked: {type(error).__name__}:"
                f" {error}. Training and its recording continue."
            )


def watch_saver(module: ModuleType, listeners: Callable[[], Iterable[SavedForms]]) -> object:
    """Patch the function with which ``module`` writes a model to tell the ``listeners`` first; return the patch."""
    function, *arguments = _SAVERS[module.__name__]
    original = getattr(module, function)

    @wraps(original)
    def watched(*args: Any, **kwargs: Any) -> Any:
        with suppress(Exception):  # the script saves its model whatever happens here
            saved, file = (args[place] if place < len(args) else kwargs.get(name) for place, name in arguments)
            if module.__name__ == "torch.onnx":
                saved = dict(cast("Any", saved).named_parameters())
            for listener in listeners():
                listener.before_save(saved, file)
        return original(*args, **kwargs)

    setattr(module, function, watched)
    return watched


def _hash_forms(
    training: Training, forms: _Forms, dtypes: Collection[Any], counters: Mapping[str, Any] | None = None
) -> None:
    """Commit to a model's averages, and list its casts to those of ``dtypes`` that have 16 bits."""
    with forms.recorder.budget.measure(mandatory=True):
        forms.copies.commit(training, counters or {})
        for dtype in list_half_types():
            if dtype in dtypes:
                _list_cast(training, forms, dtype)


def _list_cast(training: Training, forms: _Forms, dtype: Any) -> None:
    """Store the digests of the last step's tensors, cast to ``dtype``. A tensor that changed since is left out."""
    torch: Any = import_module("torch")
    recorder, state = forms.recorder, training.weights.state()
    # The state's own list already has float32 and float64 tensors as bfloat16.
    sources: Sequence[Any] = (
        [torch.float16] if dtype == torch.bfloat16 else [torch.float64, torch.float32, torch.bfloat16]
    )
    if not any(state[name].dtype in sources for name in training.weights.parameters()):
        return
    training.complete_state(is_last=False)
    if (last := recorder.state) is None or (recorder.steps, last.root, dtype) in forms.casts:
        return
    tensors = {name: value for name, value in state.items() if value.dtype in sources}
    changed = set(last.list_changed(list_tensors(tensors)))
    if not changed:  # otherwise the script may restore the weights, and save them again
        forms.casts.add((recorder.steps, last.root, dtype))
    listed = list_digests({name: value for name, value in tensors.items() if name not in changed}, dtype)
    recorder.save_state()
    kind = "BF16" if dtype == torch.bfloat16 else "F16"
    recorder.write_beside(partial(write_forms, forms=FormLists(recorder.steps, last.root, kind, (listed,))))


def _list_groups(saved: object, depth: int) -> Iterator[dict[str, Any]]:
    """Yield the named tensors of each dictionary in a saved object."""
    if not isinstance(saved, Mapping):
        return
    items, is_tensor = list(cast("Mapping[object, object]", saved).items()), import_module("torch").is_tensor
    if tensors := {name: value for name, value in items if isinstance(name, str) and is_tensor(value)}:
        yield tensors
    for _, value in items if depth > 1 else ():
        yield from _list_groups(value, depth - 1)


def _is_counter(name: str, value: Any) -> bool:
    return name == _COUNTER and value.ndim == 0 and not value.is_floating_point()


def _resembles(saved: Mapping[str, Any], training: Training) -> bool:
    """Return whether saved tensors have the shapes, and the last parts of the names, of most trained parameters."""
    kinds = {(name.rpartition(".")[2], value.shape) for name, value in saved.items()}
    trained = {name: one for name, one in training.weights.parameters().items() if id(one) in training.weights.updated}
    found = sum((name.rpartition(".")[2], value.shape) in kinds for name, value in trained.items())
    return 2 * found > len(trained)

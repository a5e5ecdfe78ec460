"""Watch a PyTorch script save its models (C9), and hash the forms that differ from the trained one (C19).

A cast loses bits, so a saved float16 model can be compared with the run only while the trained weights still exist.
"""

from __future__ import annotations

import io
import os
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from importlib import import_module
from inspect import currentframe
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, cast

from glasslog_lab.recorder._form_lists import FormLists, write_forms
from glasslog_lab.recorder._pytorch.averaged_copies import SEARCHED_STEPS, AveragedCopies, list_digests, list_half_types
from glasslog_lab.recorder._pytorch.module_inspection import list_tensors
from glasslog_lab.recorder._pytorch.saved_checkpoints import Save
from glasslog_lab.recorder._pytorch.step_hooks import patch
from glasslog_lab.recorder._pytorch.weight_copies import locate
from glasslog_lab.recorder.artifact_locations import RunInputs
from glasslog_lab.recorder.exit_report import note, print_warning

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.model_tracker import Training
    from glasslog_lab.recorder._recording import Recorder

_FRUITLESS_MAX = 8  # searching a process takes up to 0.2 s, too long for each model of a sweep that averages none
_COUNTER = "n_averaged"  # the only tensor of an ``AveragedModel`` besides the model
_NESTING_MAX = 3  # of the dictionaries in a checkpoint
_LOADED_MAX = 4  # a script may load its model, its optimizer and a teacher separately
_VALUES_MAX = 250_000  # in each of them; a longer list is data
_SAVERS = {  # by module: the function that writes a model, and the positions and names of its two arguments
    "safetensors.torch": ("save_file", (0, "tensors"), (1, "filename")),
    "torch.onnx": ("export", (0, "model"), (2, "f")),
    "torch": ("save", (0, "obj"), (1, "f")),
}
_DISTRIBUTED = "torch.distributed.checkpoint"
_DISTRIBUTED_SAVER, _DISTRIBUTED_LOADER = f"{_DISTRIBUTED}.state_dict_saver", f"{_DISTRIBUTED}.state_dict_loader"
_DEEPSPEED = "deepspeed.runtime.engine"
_saving = threading.local()  # ``is_inside`` an observed save of a folder, and the ``state`` that it is given

Listeners = Callable[[], Iterable["SavedForms"]]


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

    Attributes:
        is_in_trainer: Whether a ``Trainer`` is running, which reports its checkpoints itself.
        loaded: The last distributed checkpoints that the script loaded.
    """

    def __init__(self, guarded: Callable[[Callable[[], None]], None], trainings: Callable[[], list[Training]]) -> None:
        self._guarded, self._trainings = guarded, trainings
        self._forms = weakref.WeakKeyDictionary["Training", _Forms]()
        self._folders = set[Path]()  # that ``save_pretrained`` wrote to
        self._casting = threading.local()
        self._fruitless = 0
        self._stepped_in: int | None = None  # the process that took a step
        self.is_in_trainer, self.loaded = False, deque[Path](maxlen=_LOADED_MAX)

    def hook(self) -> Callable[[], None]:
        """Patch the imported savers, renames and the casts of modules; return the function that undoes it."""
        undo = ExitStack()
        for name in ("torch", "safetensors.torch", _DISTRIBUTED_SAVER, _DISTRIBUTED_LOADER, _DEEPSPEED):
            # A module that is importing torch has no functions yet. `glasslog record` patches it once it has.
            is_importing = getattr(getattr(sys.modules.get(name), "__spec__", None), "_initializing", False)
            if name in sys.modules and (name == "torch" or not is_importing):
                undo.callback(watch_saver(sys.modules[name], lambda: [self]))
        undo.callback(patch(import_module("torch").nn.Module, "_apply", self._wrap_casts))
        for name in ("rename", "replace"):
            undo.callback(patch(os, name, self._wrap_rename))
        return undo.close

    def before_step(self, training: Training) -> None:
        """Check the averaged copies of a model that is about to be updated."""
        self._run(training, self._before_step)

    def after_step(self, training: Training) -> None:
        """Note that a model was updated."""
        self._stepped_in, training.saves.is_reported = os.getpid(), self.is_in_trainer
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

    def after_save(self, save: Save, model: Any = None) -> None:
        """Offer a finished save as a checkpoint to each training, or only to that of ``model``."""

        def offer() -> None:
            for training in list(self._trainings()):
                is_meant = model is None or any(module is training.model for module in model.modules())
                if training.recorder is not None and training.alive and is_meant:
                    with training.recorder.budget.measure(mandatory=True):
                        training.saves.after_save(save)

        if self._stepped_in == os.getpid():
            self._guarded(offer)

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
        path, groups = _to_path(file), list(_list_groups(saved, _NESTING_MAX))
        for training in list(self._trainings()) if groups else ():
            if (recorder := training.recorder) is None or not training.alive or training.model is None:
                continue
            if training.unwatched:  # reading its state would call ``state_dict``, which may need the other ranks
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
        except RuntimeError, AttributeError, TypeError:  # a conversion or a model of special tensors
            return

        def hash_if_affected(training: Training, forms: _Forms) -> None:
            is_trained = any(id(value) in training.weights.updated for value in module.parameters())
            if is_trained or forms.copies.holds(places):
                _hash_forms(training, forms, [dtype])

        for training in list(self._trainings()) if dtype in list_half_types() else ():
            self._run(training, hash_if_affected)

    def _wrap_rename(self, original: Callable[..., None]) -> Callable[..., None]:
        def rename(src: Any, dst: Any, **folders: Any) -> None:
            original(src, dst, **folders)
            with suppress(Exception):  # the checkpoint then keeps its earlier name
                source, target = _to_path(src), _to_path(dst)
                if self._stepped_in == os.getpid() and source and target and not any(folders.values()):
                    # The journal's thread renames files too, and must not wait for the lock.
                    for training in [one for one in self._trainings() if one.saves.is_affected(source)]:
                        self._guarded(partial(_follow_rename, training, source, target))

        return rename

    def _wrap_casts(self, original: Callable[..., Any]) -> Callable[..., Any]:
        torch: Any = import_module("torch")  # ``to``, ``half`` and ``bfloat16`` all go through the original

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


def watch_saver(module: ModuleType, listeners: Listeners) -> Callable[[], None]:
    """Patch the functions with which ``module`` saves a model, or loads a distributed one, to tell the ``listeners``.

    Returns:
        The function that undoes it.
    """
    if module.__name__ in _SAVERS:
        return patch(module, _SAVERS[module.__name__][0], partial(_wrap_saver, module.__name__, listeners))
    undo = ExitStack()
    if module.__name__ == _DEEPSPEED:
        undo.callback(patch(module.DeepSpeedEngine, "save_checkpoint", partial(_wrap_engine_save, listeners)))
        undo.callback(patch(module.DeepSpeedEngine, "load_checkpoint", partial(_wrap_engine_load, listeners)))
        return undo.close
    is_saver = module.__name__ == _DISTRIBUTED_SAVER
    names, wrap = (("save", "async_save"), _wrap_distributed) if is_saver else (("load",), _wrap_distributed_load)
    for owner in (module, sys.modules[_DISTRIBUTED]):  # the package has the functions too, unless it is being imported
        for name in (name for name in names if hasattr(owner, name)):
            undo.callback(patch(owner, name, partial(wrap, listeners)))
    if is_saver and hasattr(module, "_stateful_to_state_dict"):  # otherwise only the files show what was saved
        undo.callback(patch(module, "_stateful_to_state_dict", _wrap_stateful))
    return undo.close


def _wrap_saver(module: str, listeners: Listeners, original: Callable[..., Any]) -> Callable[..., Any]:
    _, *arguments = _SAVERS[module]

    def watched(*args: Any, **kwargs: Any) -> Any:
        saved, file = (args[place] if place < len(args) else kwargs.get(name) for place, name in arguments)
        with suppress(Exception):  # the script saves its model whatever happens here
            if module == "torch.onnx":
                saved = dict(cast("Any", saved).named_parameters())
            for listener in listeners():
                listener.before_save(saved, file)
        result = original(*args, **kwargs)
        with suppress(Exception):
            path = _to_path(file) or _to_path(getattr(file, "name", None))
            is_part = getattr(_saving, "is_inside", False) or (path is not None and path.suffix == ".distcp")
            if module == "torch.onnx" or is_part:
                return result
            save = Save(path, _list_saved(saved), buffer=file if isinstance(file, io.BytesIO) else None)
            if path is not None or save.tensors:  # pickle saves the storage of each tensor to a buffer
                for listener in listeners():
                    listener.after_save(save)
        return result

    return watched


def _wrap_distributed(listeners: Listeners, original: Callable[..., Any]) -> Callable[..., Any]:
    def watched(*args: Any, **kwargs: Any) -> Any:
        caller = getattr(currentframe(), "f_back", None)
        if caller is not None and caller.f_globals.get("__name__", "").startswith(f"{_DISTRIBUTED}."):
            return original(*args, **kwargs)  # the thread of an asynchronous save
        result = _call_inside(partial(original, *args, **kwargs))
        with suppress(Exception):  # the script goes on whatever happens here
            state = vars(_saving).pop("state", None)
            path, upload = _find_folder("storage_writer", args, kwargs), getattr(result, "upload_completion", result)
            save = Save(path, _list_saved(state), True, upload if hasattr(upload, "add_done_callback") else None)
            for listener in listeners():
                listener.after_save(save)
        return result

    return watched


def _wrap_distributed_load(listeners: Listeners, original: Callable[..., Any]) -> Callable[..., Any]:
    def watched(*args: Any, **kwargs: Any) -> Any:
        result = original(*args, **kwargs)
        with suppress(Exception):  # the script goes on whatever happens here
            _note_loaded(listeners, _find_folder("storage_reader", args, kwargs))
        return result

    return watched


def _find_folder(storage: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Path | None:
    """Return the local folder of a distributed checkpoint, from the arguments of the call that saves or loads it."""
    given = kwargs.get(storage) or (args[1] if len(args) > 1 else None)
    place = kwargs.get("checkpoint_id") or getattr(given, "path", None)
    return None if "://" in str(place) else _to_path(place)


def _wrap_engine_save(listeners: Listeners, original: Callable[..., Any]) -> Callable[..., Any]:
    def watched(engine: Any, save_dir: Any, tag: Any = None, *args: Any, **kwargs: Any) -> Any:
        result = _call_inside(partial(original, engine, save_dir, tag, *args, **kwargs))
        with suppress(Exception):  # the script goes on whatever happens here
            folder = Path(save_dir, f"global_step{engine.global_steps}" if tag is None else str(tag))
            for listener in listeners():
                listener.after_save(Save(folder.absolute(), None, is_collective=True), engine)
        return result

    return watched


def _wrap_engine_load(listeners: Listeners, original: Callable[..., Any]) -> Callable[..., Any]:
    def watched(*args: Any, **kwargs: Any) -> Any:
        result = original(*args, **kwargs)
        with suppress(Exception):  # the result begins with the file that this rank loaded, or with None
            _note_loaded(listeners, Path(result[0]).absolute().parent)
        return result

    return watched


def _note_loaded(listeners: Listeners, folder: Path | None) -> None:
    for listener in listeners():
        listener.loaded += [folder] if folder is not None else []


def _wrap_stateful(original: Callable[..., Any]) -> Callable[..., Any]:
    def watched(*args: Any, **kwargs: Any) -> Any:
        state = original(*args, **kwargs)
        if getattr(_saving, "is_inside", False):
            _saving.state = state  # calling ``state_dict`` again could be a collective call
        return state

    return watched


def _call_inside(save: Callable[[], Any]) -> Any:
    """Call a function that saves a folder, whose files are no saves of their own."""
    outer, _saving.is_inside = getattr(_saving, "is_inside", False), True
    try:
        return save()
    finally:
        _saving.is_inside = outer


def _follow_rename(training: Training, source: Path, target: Path) -> None:
    with training.get_recorder().budget.measure(mandatory=True):
        training.saves.after_rename(source, target)


def _to_path(file: object) -> Path | None:
    if not isinstance(file, str | bytes | os.PathLike):
        return None
    return Path(os.fsdecode(cast("Any", file))).absolute()


def _list_saved(saved: object, depth: int = _NESTING_MAX + 1) -> list[Any]:
    """Return the tensors of a saved object: those of modules, and those in nested dictionaries, lists and tuples."""
    torch: Any = import_module("torch")
    if isinstance(saved, torch.nn.Module):
        return list(cast("Any", saved).parameters())
    if not isinstance(saved, Mapping | list | tuple):
        return [saved] if torch.is_tensor(saved) else []
    values = cast("Iterable[object]", saved.values() if isinstance(saved, Mapping) else saved) if depth else ()
    return [tensor for value in islice(values, _VALUES_MAX) for tensor in _list_saved(value, depth - 1)]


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

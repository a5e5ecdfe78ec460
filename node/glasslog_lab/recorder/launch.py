"""Run an unmodified training command under the recorder, for ``glasslog record`` (specs/protocol/custody.md, C9, C13).

The command is a child process, and gets the signals of this one. Each Python that it starts loads
``injected/sitecustomize.py``, which attaches the recorder when torch is imported.
"""

from __future__ import annotations

import atexit
import errno
import json
import os
import re
import shutil
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn

from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._job_failure import watch_exit_status
from glasslog_lab.recorder._kit_capture import KitCapture, describe_launch
from glasslog_lab.recorder._pytorch.loaded_weights import LOADERS, PRETRAINED, LoadedWeights
from glasslog_lab.recorder.artifact_locations import RunInputs
from glasslog_lab.recorder.exit_report import NOTES, note, open_notes, report, take_notes

if TYPE_CHECKING:
    from glasslog_lab.recorder.torch import Attached

OPTIONS = "GLASSLOG_RECORD"
SEARCH = "GLASSLOG_RECORD_PATH"
EXIT_UNRECORDED = 3
_RECORDER_PACKAGES = "glasslog", "glasslog_lab", "blake3"  # glasslog's others are beside these
_HUGGING_FACE = "transformers.trainer_callback", "transformers.modeling_utils", "peft.peft_model"
_SAVERS = (
    "safetensors.torch",
    "torch.onnx",
    "deepspeed.runtime.engine",
    "torch.distributed.checkpoint.state_dict_saver",
    "torch.distributed.checkpoint.state_dict_loader",
)
_VARIABLE_BYTES_MAX = 120_000  # Linux refuses to start a command with a variable of 128 KiB
_OWN_OPTIONS = "launch", "replay", "resume_with"  # the others are the recorder's
_OTHERS = {"jax": "JAX", "tensorflow": "TensorFlow"}


def launch(command: Sequence[str], options: Mapping[str, Any], undeclared: Sequence[str] = ()) -> NoReturn:
    """Run ``command`` with recording enabled, and exit as it does; raise RECORD-06 if it cannot be run.

    ``options`` are ``folder``, ``inputs``, ``resume_with`` and those of ``torch.attach``. ``undeclared`` are the facts,
    ``source`` and ``license``, that a publication will still need about the datasets.
    """
    from glasslog_lab.recorder.supervision import exit_like, supervise  # the training process does not need it

    folder = Path(options["folder"])
    notes = open_notes(folder)
    inputs = RunInputs.from_value(options["inputs"], folder)
    base = None if inputs.base is None else inputs.base.location
    described = describe_launch(command, base, [at.location for at in inputs.datasets])
    with suppress(OSError):  # each process then warns that it has no kit
        (notes / "launch").write_text(described)  # it may be too long for a variable
        (notes / "undeclared").write_text(" ".join(undeclared))
    started = {"process": _name_process(os.getpid()), "program": command[0], "cwd": str(Path.cwd())}
    environment = {**launch_environment(os.environ, {**options, "launch": started}), NOTES: str(notes)}
    if len(environment[OPTIONS]) > _VARIABLE_BYTES_MAX:  # as with hundreds of datasets
        from glasslog_host.files.output_files import write_output

        write_output(notes / "options", environment[OPTIONS].encode())
        environment[OPTIONS] = json.dumps({"file": str(notes / "options")})
    try:
        status = supervise(command, environment)
    except OSError as error:
        take_notes(notes)
        raise _cannot_run(command, error.strerror) from error
    has_journal = _has_journal(folder, options.get("shared_name", "run"))
    is_recorded = report(notes, command, Path(started["cwd"]), has_journal=has_journal)
    exit_like(EXIT_UNRECORDED if status == 0 and not is_recorded else status)


def _has_journal(folder: Path, name: str) -> bool:
    """Return whether a run has a journal, perhaps that of a later stage or of another rank."""
    pattern = re.compile(rf"{re.escape(name)}(-rank\d+)?(-\d+)?")
    return any(pattern.fullmatch(path.stem) for path in folder.glob("*.journal"))


def check_command(command: Sequence[str]) -> None:
    """Raise RECORD-06 if the command does not exist, before any input is hashed for it."""
    if shutil.which(command[0]) is None:
        exists = "/" in command[0] and Path(command[0]).exists()
        raise _cannot_run(command, os.strerror(errno.EACCES if exists else errno.ENOENT))


def _cannot_run(command: Sequence[str], reason: str | None) -> OperatingError:
    return OperatingError("RECORD-06", f"{command[0]} cannot be run: {reason}", "check the command's name")


def _name_process(pid: int) -> str:
    return f"{os.uname().nodename} {pid}"


def launch_environment(environment: Mapping[str, str], options: Mapping[str, Any]) -> dict[str, str]:
    """Return environment variables that make every Python process load the recorder.

    ``SEARCH`` has the folders in which ``sitecustomize`` finds the recorder's packages, and nothing else.
    """
    specs = filter(None, map(find_spec, _RECORDER_PACKAGES))
    folders = dict.fromkeys(str(Path(spec.origin).resolve().parents[1]) for spec in specs if spec.origin)
    injected = str(Path(__file__).resolve().parent / "injected")
    before = [injected, *filter(None, [environment.get("PYTHONPATH")])]
    return {
        **environment,
        "PYTHONPATH": os.pathsep.join(before),
        SEARCH: os.pathsep.join(folders),
        OPTIONS: json.dumps(dict(options)),
    }


def read_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return options with their digests as bytes: JSON carries them in hexadecimal."""
    return {
        name: bytes.fromhex(value) if name in ("dataset", "data_order") and value else value
        for name, value in options.items()
    }


def install() -> None:
    """Attach the recorder once torch is imported; called by the injected ``sitecustomize``."""
    if OPTIONS not in os.environ:
        return
    options, imports = json.loads(os.environ[OPTIONS]), _AfterImport()
    if "file" in options:
        options = json.loads(Path(options["file"]).read_bytes())
    note("python")
    is_command = options.get("launch", {}).get("process") == _name_process(os.getppid())
    if is_command:
        note("command")
    # This is registered first, so it runs after the runs are closed.
    atexit.register(_at_exit, options, os.getpid(), is_command=is_command)
    watch_exit_status()
    sys.meta_path.insert(0, imports)
    attached: list[Attached] = []
    kit = _capture_kit(options)
    loaded = LoadedWeights(lambda _: None) if kit is None else LoadedWeights(kit.note_loaded)
    imports.add("torch", lambda _: attached.append(_attach(options, kit, loaded)))
    for name in _HUGGING_FACE:  # registered now, since one of them may be the first to import torch
        imports.add(name, partial(_watch_hugging_face, attached))
    for name in _SAVERS:
        imports.add(name, partial(_watch_saver, attached))
    if kit is not None:
        imports.add("datasets.data_files", kit.watch_datasets)
    if "replay" not in options:
        for name in LOADERS:
            imports.add(name, loaded.watch)
        for name in PRETRAINED:
            imports.add(name, loaded.watch_pretrained)
    else:
        from glasslog_lab.recorder._replay_child import install_replay

        install_replay(options["replay"], imports.add, attached)


def _capture_kit(options: Mapping[str, Any]) -> KitCapture | None:
    """Start collecting the replay kit, unless this process is itself a replay."""
    if "launch" not in options or NOTES not in os.environ:
        return None
    launched = Path(os.environ[NOTES], "launch")
    has_datasets = bool(options.get("inputs", {}).get("index_folders"))
    return KitCapture(launched, options["folder"], options.get("resume_with"), has_datasets=has_datasets)


def _watch_hugging_face(attached: Sequence[Attached], module: ModuleType) -> None:
    from glasslog_lab.recorder.huggingface import watch_module

    watch_module(module, attached)


def _watch_saver(attached: Sequence[Attached], module: ModuleType) -> None:
    from glasslog_lab.recorder._pytorch.saved_forms import watch_saver

    watch_saver(module, lambda: [hooks.forms for hooks in attached])


def _at_exit(options: Mapping[str, Any], owner: int, *, is_command: bool) -> None:
    if os.getpid() != owner:
        return
    _declare_others(options)
    if (error := getattr(sys, "last_value", None)) is not None:
        note("exception", type(error).__name__, replace=not is_command)  # a launcher only repeats its child's failure
    if is_command:
        note("orderly")


def _declare_others(options: Mapping[str, Any]) -> None:
    """Write a journal that declares possible unrecorded training if JAX or TensorFlow was imported but not recorded."""
    loaded = [name for module, name in _OTHERS.items() if module in sys.modules]
    if not loaded:
        return
    from glasslog.custody import Level
    from glasslog_lab.recorder._recording import Recorder
    from glasslog_lab.recorder.environment import UNWATCHED, WEIGHTS

    if Recorder.begun_here:
        return
    if "torch" not in sys.modules:
        note("framework", " and ".join(loaded))
    environment = {
        WEIGHTS: f"what {' and '.join(loaded)} may have trained",
        UNWATCHED: "it is recorded from Python alone",
    }
    recorder = Recorder(
        options["folder"], options.get("shared_name", "run"), level=Level.L0, environment=environment
    ).begin()
    recorder.close()
    sys.stderr.write(f"glasslog: {recorder.path}: {recorder.claim}\n")


class _AfterImport(MetaPathFinder):
    """An import hook that calls a function after a module is imported, but not after a mere ``find_spec``."""

    def __init__(self) -> None:
        self._waiting = dict[str, list[Callable[[ModuleType], None]]]()
        self._asking = threading.local()

    def add(self, name: str, action: Callable[[ModuleType], None]) -> None:
        """Call ``action`` with the module once it is imported; at once if it already is."""
        self._waiting.setdefault(name, []).append(action)
        if (module := sys.modules.get(name)) is not None:
            self._run(name, module)

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec from the other finders, with a loader that reports the import."""
        if fullname not in self._waiting or getattr(self._asking, "name", None) == fullname:
            return None
        self._asking.name = fullname  # another import hook may ask all finders in turn too
        try:
            finders = [finder for finder in sys.meta_path if hasattr(finder, "find_spec")]
            spec = next(filter(None, (finder.find_spec(fullname, path, target) for finder in finders)), None)
        finally:
            self._asking.name = None
        if spec is not None and spec.loader is not None and spec.origin is not None:
            spec.loader = _ReportingLoader(spec.loader, partial(self._run, fullname))
        return spec

    def _run(self, name: str, module: ModuleType) -> None:
        try:
            for action in self._waiting.pop(name, ()):
                action(module)
        except Exception as error:  # noqa: BLE001  a training goes on without its recorder
            fact = f"{type(error).__name__}: {error}"
            note("fault", fact)
            lost = "not recording" if name == "torch" else f"not recording what {name} loads and saves"
            sys.stderr.write(f"RECORD-05 {lost}: {fact}\n")


class _ReportingLoader(Loader):
    def __init__(self, loader: Loader, on_loaded: Callable[[ModuleType], None]) -> None:
        self._loader, self._on_loaded = loader, on_loaded

    def __getattr__(self, name: str) -> object:
        """Delegate to the real loader, for code that reads a package's files through its spec."""
        return getattr(object.__getattribute__(self, "_loader"), name)

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        """Delegate to the real loader."""
        return self._loader.create_module(spec)

    def exec_module(self, module: ModuleType) -> None:
        """Load the module, then report it."""
        if module.__spec__ is not None:
            module.__spec__.loader = self._loader
        module.__loader__ = self._loader  # type: ignore[assignment]  # the stubs demand the removed load_module
        self._loader.exec_module(module)
        self._on_loaded(module)


def _attach(options: dict[str, Any], kit: KitCapture | None, loaded: LoadedWeights) -> Attached:
    from multiprocessing.util import Finalize

    from glasslog_lab.recorder._pytorch.run_models import ModelFinder
    from glasslog_lab.recorder.torch import attach

    note("torch")
    options = read_options(options)
    folder, inputs = options.pop("folder"), options.pop("inputs", None)
    attached = attach(folder, **{name: value for name, value in options.items() if name not in _OWN_OPTIONS})
    attached._model_finder = ModelFinder(loaded)  # noqa: SLF001  no part of the public interface
    if kit is not None:
        attached.before_begin.append(kit.commit)
        attached.after_begin.append(kit.store)
    if inputs is not None:
        attached.inputs = RunInputs.from_value(inputs, Path(folder))
    owner, started_in = os.getpid(), Path(options.get("launch", {}).get("cwd", "."))

    def end() -> None:
        if attached.used:
            attached.close()
            if kit is not None:
                kit.note_late_inputs()
            sys.stderr.write(f"glasslog: {attached.describe_briefly(started_in)}\n")

    def end_at_exit() -> None:
        if os.getpid() == owner:
            end()

    atexit.register(end_at_exit)
    attached.at_fork = lambda: Finalize(None, end, exitpriority=0)  # multiprocessing children skip atexit
    return attached

"""Collect the replay kit of a job under ``glasslog record`` (specs/protocol/custody.md, C17).

An audit hook sees the files that Python opens. Weights and Arrow tables are read by native code, so they are inferred
from the description that is read beside them.
"""

from __future__ import annotations

import json
import os
import platform
import re
import secrets
import sys
import time
import traceback
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog_lab.recorder._input_digests import hash_input
from glasslog_lab.recorder.artifact_locations import RunInputs, add_inputs
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file, list_entries
from glasslog_lab.recorder.environment import KIT, describe_environment
from glasslog_lab.recorder.exit_report import print_warning
from glasslog_lab.recorder.kit import (
    FILE_BYTES_MAX,
    FILES_BYTES_MAX,
    HUB_FILE,
    SOURCE,
    VARIABLES,
    JobFacts,
    Kit,
    write_kit,
)

if TYPE_CHECKING:
    from glasslog_lab.recorder._recording import Recorder

OPENED_MAX = 100_000
_LATE_MAX = 10  # names that are noted of the files which a kit lacks
HASHED_BYTES_MAX = 1 << 30  # in the training process; --base and --data are hashed before it starts
_CONFIGURATION = ".json", ".yaml", ".yml", ".toml", ".ini", ".cfg", ".gin", ".jinja"
_DESCRIPTIONS = "config.json", "adapter_config.json", "tokenizer_config.json", "state.json"
_WEIGHTS = ".safetensors", ".bin", ".arrow"
_MODEL_PARTS = ".json", ".txt", ".model", ".jinja", ".tiktoken", ".spm"
_PRIVATE = re.compile(r"(?i)(^|[._-])(env|secrets?|credentials?|passwords?|token|netrc|keys?|pem|p12|pfx|id_rsa)($|\.)")
_NAMED_VARIABLE = re.compile(rb"""(?:\$\{?|env:|["'](?=\w+["']))([A-Z]\w+)""")
_HARMLESS = re.compile(  # they locate, report or authenticate, or the replay sets them
    r"(PYTHON)?PATH|HOME|USER|PWD|SHELL|TERM|TMPDIR|LANG|HOSTNAME|CUDA_VISIBLE_DEVICES|(LOCAL_)?(RANK|WORLD_SIZE)"
    r"|(GLASSLOG|HF|MASTER|SLURM|WANDB|XDG)_.*|(.*_)?(KEY|PASSWORD|SECRET|TOKEN)"
)
_SYSTEM = "/proc/", "/sys/", "/dev/", "/etc/", "/run/", "/usr/lib/", "/usr/share/", "/usr/bin/", "/bin/", "/lib/"
_OWN = (
    "glasslog",
    "glasslog_api",
    "glasslog_artifacts",
    "glasslog_host",
    "glasslog_lab",
    "glasslog_reader",
)
_INSTALLED = re.compile(r"/((site|dist)-packages|__pycache__|[^/]*\.(egg|dist)-info)/")
_IS_OWN_READ = ContextVar("is_own_read", default=False)


@contextmanager
def ignore_reads() -> Generator[None]:
    """Keep the files that the recorder itself opens from counting as the script's inputs."""
    token = _IS_OWN_READ.set(True)
    try:
        yield
    finally:
        _IS_OWN_READ.reset(token)


def describe_launch(command: Sequence[str], base: str | None, data: Iterable[str]) -> str:
    """Return what every process of the command needs for its kit, as JSON. Hashes the base model and the data."""
    paths = list[Path]()
    for place in (Path(name) for name in (base, *data) if name and Path(name).is_absolute()):
        with suppress(OSError):
            if place.is_file():
                paths.append(place)
            elif str(place) == base:
                paths += _list_model(place)
            else:
                paths += [place / name for name in list_entries(place) if "/." not in f"/{name}"]
    declared = dict[str, FileDigest]()
    for path in paths:
        with suppress(OSError):
            declared[str(path)] = hash_file(path)
    variables = {name: value for name, value in os.environ.items() if VARIABLES.fullmatch(name)}
    given = {*variables, *(word.partition("=")[0] for word in command if "=" in word)}
    others = [name for name in os.environ.keys() - given if not _HARMLESS.fullmatch(name)]
    return json.dumps([list(command), str(Path.cwd()), variables, others, declared, time.time_ns()])


def _list_model(folder: Path) -> list[Path]:
    """Return the weights, configuration and tokenizer in a folder; nothing if it holds no model or saved dataset."""
    files = [path for path in folder.iterdir() if not path.name.startswith(".")]
    suffix = next((suffix for suffix in _WEIGHTS if any(path.suffix == suffix for path in files)), None)
    if suffix is None and not (folder / "tokenizer_config.json").exists():
        return []
    return [path for path in files if path.suffix in (suffix, *_MODEL_PARTS) and not _PRIVATE.search(path.name)]


class KitCapture:
    """Watches what this process reads, and writes a kit for each run that it begins or resumes.

    A failure is a warning. ``resume_with`` are the words of ``record --resume-with``, and ``has_datasets`` says whether
    the run names datasets by their roots.
    """

    def __init__(self, launch: Path, records: str, resume_with: Sequence[str] | None, *, has_datasets: bool) -> None:
        self._records, self._launch, self._has_datasets = records, b"", has_datasets
        self._resume_with = None if resume_with is None else tuple(resume_with)
        self._notes = launch.parent
        self._loaded = set[str]()
        with suppress(OSError):  # read now: the script may empty its output folder
            self._launch = launch.read_bytes()
        self._opened = set[str]()
        self._kit: Kit | None = None
        self._stored: tuple[Kit, Path] | None = None  # the latest run's kit and journal
        self._hashed = dict[tuple[str, int, int], FileDigest]()  # a sweep begins many runs on the same files
        self._scanned = dict[bytes, str]()
        self._warned = set[str]()
        opened = self._opened

        def see(event: str, args: tuple[Any, ...]) -> None:
            if event == "open" and len(opened) < OPENED_MAX and not isinstance(args[0], int):
                with suppress(Exception):  # it would be raised by the script's call
                    if not args[2] & (os.O_WRONLY | os.O_RDWR) and not _IS_OWN_READ.get():
                        opened.add(os.path.abspath(os.fsdecode(args[0])))  # noqa: PTH100  links are kept

        sys.addaudithook(see)

    def watch_datasets(self, module: Any) -> None:  # noqa: ANN401  datasets.data_files
        """See the files given to ``load_dataset``, which does not open those that it has cached."""
        original = module.resolve_pattern

        @wraps(original)
        def resolve_pattern(*args: object, **kwargs: object) -> object:
            found = original(*args, **kwargs)
            with suppress(Exception):
                self._opened.update(os.path.normpath(name) for name in found if name.startswith("/"))
            return found

        module.resolve_pattern = resolve_pattern

    def note_loaded(self, path: str) -> None:
        """Note a file or folder from which tensors were loaded, perhaps by native code."""
        if len(self._loaded) < OPENED_MAX:
            self._loaded.add(path)

    def commit(self) -> dict[str, str]:
        """Collect the kit, and return the environment key that commits to it."""
        self._kit = None
        try:
            kit = self._collect()
            digest, self._kit = kit.digest, kit
        except Exception as error:  # noqa: BLE001  a training goes on without a kit
            self._warn(f"RECORD-17 this job has no replay kit: {type(error).__name__}: {error}")
            return {}
        return {KIT: digest}

    def store(self, recorder: Recorder) -> None:
        """Write the kit beside the journal, whose start or resume record commits to it."""
        if (kit := self._kit) is None:
            return
        is_resumed = recorder.start.environment.get(KIT) != kit.digest

        def write(journal_path: Path) -> None:
            write_kit(kit, journal_path, is_resumed=is_resumed)
            self._stored = kit, journal_path

        recorder.write_beside(write)

    def note_late_inputs(self) -> None:
        """Note beside the latest journal which files the command read only after the kit was fixed."""
        if self._stored is None:
            return
        kit, journal_path = self._stored
        try:
            command, cwd, *_, launched = json.loads(self._launch)
            lacking = self._list_used(command, cwd)[0] - kit.files.keys() - kit.inputs.keys()
            files = (Path(name) for name in sorted(lacking) if os.path.isfile(name))  # noqa: PTH113  it raises nothing
            # A replay writes again what the command wrote, but it downloads nothing.
            late = [str(file) for file in files if HUB_FILE.fullmatch(str(file)) or file.stat().st_mtime_ns <= launched]
            if late:
                add_inputs(journal_path, RunInputs(late=tuple(late[:_LATE_MAX])))
        except Exception as error:  # noqa: BLE001  the training's result does not depend on this note
            self._warn(f"RECORD-17 the files that the replay kit lacks were not noted: {type(error).__name__}: {error}")

    def _collect(self) -> Kit:
        if not self._launch:
            raise FileNotFoundError(f"this process could not read the command from {self._records}")
        command, cwd, variables, others, declared, launched = json.loads(self._launch)
        used, private = self._list_used(command, cwd)
        described = {Path(name).parent for name in used if name.endswith(_DESCRIPTIONS) and Path(name).is_file()}
        models = {str(path) for folder in described for path in _list_model(folder)}
        statuses = {name: Path(name).stat() for name in (used | models) - declared.keys() if os.path.isfile(name)}  # noqa: PTH113  it raises nothing
        files, inputs = dict[str, bytes](), {name: FileDigest(*file) for name, file in declared.items()}
        copied = hashed = 0
        for name, status in sorted(statuses.items(), key=lambda item: (not item[0].endswith(SOURCE), item[1].st_size)):
            size, is_hub = status.st_size, HUB_FILE.fullmatch(name) is not None
            if not is_hub and launched < status.st_mtime_ns <= time.time_ns():
                continue  # the command wrote it, and will again
            if not is_hub and name not in models and name.endswith(SOURCE + _CONFIGURATION):
                fits = size <= FILE_BYTES_MAX and copied + size <= FILES_BYTES_MAX
                if fits and not self._holds_secret(name, data := Path(name).read_bytes()):
                    files[name], copied = data, copied + size
                    continue
            key, hashed = (name, size, status.st_mtime_ns), hashed + size
            if key not in self._hashed:
                fits = hashed <= HASHED_BYTES_MAX
                with ignore_reads():  # of the digest cache
                    self._hashed[key] = hash_input(Path(name), self._notes) if fits else FileDigest(size, None)
            inputs[name] = self._hashed[key]
            is_weights = name in models or not self._loaded.isdisjoint((name, str(Path(name).parent)))
            if inputs[name].digest is None and not (is_weights or self._has_datasets):  # other roots commit to those
                self._warn(f"RECORD-17 the replay kit has only the size of {name}. Next: name large files with --data.")
        files |= _read_hub_references(inputs)
        folders = dict.fromkeys(os.path.abspath(entry) for entry in sys.path)  # noqa: PTH100  links are kept
        search = tuple(folder for folder in folders if any(name.startswith(f"{folder}/") for name in files))
        torch: Any = sys.modules["torch"]
        kit = Kit(
            secrets.token_hex(32),
            tuple(command),
            cwd,
            os.path.normpath(sys.executable),
            search,
            files,
            inputs,
            _list_versions(),
            variables,
            (torch.get_num_threads(), torch.get_num_interop_threads()),
            (*self._list_lacking(others, files.values()), *sorted(private)),
            self._describe_job(),
        )
        return self._redact(kit)

    def _describe_job(self) -> JobFacts:
        from glasslog_lab.recorder._pytorch.batches import Inputs
        from glasslog_lab.recorder._pytorch.ranks import find_ranks

        callers = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_stack(None))
        return JobFacts(
            world_size=find_ranks().get("world_size", 1),
            environment=describe_environment() | Inputs().describe(),
            resume_with=self._resume_with,
            is_trainer="transformers.trainer" in callers,
        )

    def _list_lacking(self, others: Iterable[str], texts: Iterable[bytes]) -> list[str]:
        """Return the variables outside the kit that its files name. Their values could be secrets."""
        named = {name.decode() for text in texts for name in _NAMED_VARIABLE.findall(text)}
        lacking = sorted(named.intersection(others))
        for name in lacking:
            self._warn(
                f"RECORD-17 the code names the variable {name}, which a replay will not have. Next: if it affects"
                f' the training, set it in the command: `glasslog record -- env {name}="${name}" COMMAND`.'
            )
        return [f"${name}" for name in lacking]

    def _list_used(self, command: Sequence[str], cwd: str) -> tuple[set[str], set[str]]:
        """Return the files opened, imported or named by the command, except installed ones; private ones apart."""
        words = [word.rpartition("=")[2] for word in command]
        for script in (Path(cwd, word) for word in words[:2] if word.endswith(".sh")):
            with suppress(OSError, ValueError):
                words += re.findall(r"[\w./-]+", script.read_text()[:FILE_BYTES_MAX])
        names = {os.path.normpath(Path(cwd, word)) for word in words} | self._opened | self._loaded
        for module in list(sys.modules.values()):
            with suppress(Exception):  # asking a lazy module for an attribute may import it
                names.add(os.path.abspath(object.__getattribute__(module, "__dict__")["__file__"]))  # noqa: PTH100  links are kept
        prefixes = [
            f"{prefix}/{part}" for prefix in (sys.prefix, sys.base_prefix) for part in ("bin/", "lib", "pyvenv")
        ]
        # Some builds of Python have time zones of their own, outside the system's folders.
        prefixes += [f"{folder}/" for folder in getattr(sys.modules.get("zoneinfo"), "TZPATH", ())]
        caches = [
            f"{os.environ[name]}/" for name in ("HF_HOME", "HF_HUB_CACHE", "HF_DATASETS_CACHE") if name in os.environ
        ]
        own = [f"{path}/" for name in _OWN for path in getattr(sys.modules.get(name), "__path__", ())]
        skipped, used, private = (*_SYSTEM, *prefixes, *caches, *own), set[str](), set[str]()
        for name in names:
            if "/snapshots/" in name and HUB_FILE.fullmatch(name):
                used.add(name)
            elif name.startswith(skipped) or _INSTALLED.search(name) or self._is_record(name):
                continue
            elif not name.endswith(SOURCE) and _PRIVATE.search(Path(name).name):
                if name.startswith(f"{cwd}/") and os.path.isfile(name):  # noqa: PTH113  it raises nothing
                    private.add(name)
                    self._warn(f"RECORD-18 {name} is not in the replay kit, because its name suggests a secret.")
            elif "/." not in "/" + name.removeprefix(os.path.commonpath([name, cwd])):
                used.add(name)
        return used, private

    def _is_record(self, name: str) -> bool:
        inside = name.removeprefix(f"{self._records}/")
        return (
            inside != name
            and re.match(r"[^/]*\.(journal$|inputs$|order$|(states|kits?|checkpoints)/)", inside) is not None
        )

    def _holds_secret(self, name: str, data: bytes) -> bool:
        from glasslog.gate.secret_scan import search_text

        if data not in self._scanned:
            found = search_text(data.decode(errors="replace"))
            self._scanned[data] = found.kind if found else ""
        if kind := self._scanned[data]:
            self._warn(
                f"RECORD-18 {name} seems to hold {kind}, so the replay kit has only its digest."
                " Next: read the secret from an environment variable, or give the examiner this file yourself."
            )
        return bool(kind)

    def _redact(self, kit: Kit) -> Kit:
        from glasslog.gate.secret_scan import search

        words, variables = [*kit.command, *(kit.resume_with or ())], dict(kit.environment)
        for (place, *_), found in list(search(words)):
            option = re.match(r"[\w.-]+=(?=.)|", words[int(place)])
            words[int(place)] = f"{option[0] if option else ''}REDACTED"
            self._warn(
                f"RECORD-18 word {int(place) + 1} of the command seems to be {found.kind}: the kit has REDACTED."
            )
        for (name, *_), found in list(search(variables)):
            variables.pop(str(name), None)
            self._warn(f"RECORD-18 the variable {name} seems to be {found.kind}, so it is not in the replay kit.")
        command, resume_with = tuple(words[: len(kit.command)]), tuple(words[len(kit.command) :])
        job = replace(kit.job, resume_with=resume_with) if kit.job is not None and resume_with else kit.job
        return replace(kit, command=command, environment=variables, job=job)

    def _warn(self, line: str) -> None:
        if line not in self._warned:
            self._warned.add(line)
            print_warning(line)


def _read_hub_references(inputs: Mapping[str, object]) -> dict[str, bytes]:
    """Return the branches and tags that name the commits which were read, so that they resolve offline."""
    commits = {
        (Path(hub["cache"], hub["repository"], "refs"), hub["commit"]) for hub in map(HUB_FILE.fullmatch, inputs) if hub
    }
    return {
        str(path): commit.encode()
        for folder, commit in commits
        for path in folder.rglob("*")
        if path.is_file() and path.read_bytes().strip() == commit.encode()
    }


def _list_versions() -> dict[str, str]:
    found = dict[str, str]()
    for entry in reversed(sys.path):
        for path in Path(entry).glob("*.dist-info"):
            name, _, version = path.stem.rpartition("-")
            found[name.lower().replace("_", "-")] = version
    return {**found, "python": platform.python_version()}

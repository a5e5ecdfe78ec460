"""The replay kit: what an examiner needs to run the command of one job again (specs/protocol/custody.md, C17).

A kit comes from the lab, so even one with the committed digest is untrusted input.
"""

from __future__ import annotations

import json
import posixpath
import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any

from blake3 import blake3

from glasslog.custody import RunStart
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, open_plain
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.text_files import quote
from glasslog_lab.recorder.checkpoint_files import MANIFEST_BYTES_MAX, FileDigest, describe_difference, list_entries
from glasslog_lab.recorder.environment import KIT

FORMAT, FORMAT_V1 = "glasslog/kit/v2", "glasslog/kit/v1"
_LABEL = b"glasslog/kit/v1\0"  # of both formats; journals have committed to digests with this label
_SEVERAL_LABEL = b"glasslog/kits/v1\0"
FILE_BYTES_MAX = 512 << 10
FILES_BYTES_MAX = 4 << 20
SOURCE = ".py", ".sh"
VARIABLES = re.compile(
    r"(OMP|MKL|OPENBLAS|RAYON)_NUM_THREADS|MKL_CBWR|ATEN_CPU_CAPABILITY|(ONEDNN|DNNL)_MAX_CPU_ISA|PYTHONHASHSEED"
    r"|CUBLAS_WORKSPACE_CONFIG|NVIDIA_TF32_OVERRIDE|TORCH_ALLOW_TF32_CUBLAS_OVERRIDE|TOKENIZERS_PARALLELISM"
    r"|TORCH(DYNAMO|_COMPILE)_DISABLE|NCCL_(ALGO|PROTO)|(ACCELERATE|FSDP)_[A-Z0-9_]+"
)
HUB_FILE = re.compile(r"(?P<cache>.*)/(?P<repository>(models|datasets)--[^/]+)/snapshots/(?P<commit>[0-9a-f]{40})/.+")


@dataclass(frozen=True, slots=True)
class JobFacts:
    """How a job ran. A run's start record describes only its first job.

    Attributes:
        world_size: The number of ranks.
        environment: The versions, devices and flags that affect results, as in a start record.
        resume_with: The words of ``record --resume-with``; None if it was not given.
        is_trainer: Whether a Hugging Face ``Trainer`` took the job's first step.
    """

    world_size: int
    environment: Mapping[str, str]
    resume_with: tuple[str, ...] | None = None
    is_trainer: bool = False


@dataclass(frozen=True)
class Kit:
    """A command and what it read before its first step. Paths are absolute, as on the lab's machine.

    Attributes:
        salt: Random bytes in hexadecimal, so that the digest reveals nothing.
        command: The words of the command.
        cwd: The folder that it started in.
        python: The interpreter that trained.
        search: The folders from which the project's modules were imported.
        files: The source and configuration files.
        inputs: The files that the examiner supplies, such as the base model and the data.
        versions: The versions of Python and of the installed packages.
        environment: The variables that were set and match ``VARIABLES``.
        threads: PyTorch's numbers of intra-op and inter-op threads.
        omitted: What the run may have read but the kit lacks: variables as ``$NAME``, and files named like secrets.
        job: How the job ran; None in a kit of version 1.
    """

    salt: str
    command: tuple[str, ...]
    cwd: str
    python: str
    search: tuple[str, ...]
    files: Mapping[str, bytes]
    inputs: Mapping[str, FileDigest]
    versions: Mapping[str, str]
    environment: Mapping[str, str]
    threads: tuple[int, int]
    omitted: tuple[str, ...] = ()
    job: JobFacts | None = None

    @cached_property
    def manifest(self) -> bytes:
        """The content of ``kit.json``."""
        value = {name: getattr(self, name) for name in self.__dataclass_fields__ if name != "job"}
        value |= {"format": FORMAT_V1} if self.job is None else {"format": FORMAT, "job": asdict(self.job)}
        files = {name: hash_bytes(data) for name, data in self.files.items()}
        return json.dumps({**value, "files": files}, indent=1, sort_keys=True).encode()

    @property
    def digest(self) -> str:
        """The digest that the run's start or the job's resume record commits to, in hexadecimal."""
        return _hash_manifest(self.manifest)

    @property
    def unbound(self) -> tuple[str, ...]:
        """What a replay may get differently from the run: omissions, and inputs without a digest."""
        return (*self.omitted, *(name for name, file in self.inputs.items() if file.digest is None))

    @property
    def resume_with(self) -> tuple[str, ...] | None:
        """The words that make the command start from a checkpoint, if the lab gave them."""
        return None if self.job is None else self.job.resume_with

    @property
    def is_trainer(self) -> bool:
        """Whether a ``Trainer`` trained. With a kit of version 1, no other loop has checkpoints with files."""
        return self.job is None or self.job.is_trainer


def combine_digests(digests: Sequence[str]) -> str:
    """Return the digest with which an examiner consents to running all of these kits. For one kit it is the kit's."""
    if len(digests) == 1:
        return digests[0]
    return sha256(_SEVERAL_LABEL + b"".join(map(bytes.fromhex, digests))).hexdigest()


def kit_path(journal_path: Path, resumed: str | None = None) -> Path:
    """Return the folder of the kit of a run's first job, or of the ``resumed`` job whose kit has that digest."""
    return journal_path.with_suffix(".kit") if resumed is None else journal_path.with_suffix(".kits") / resumed


def write_kit(kit: Kit, journal_path: Path, *, is_resumed: bool = False) -> None:
    """Store a kit beside its journal, readable only by its owner; raises ``OSError``."""
    folder = kit_path(journal_path, kit.digest if is_resumed else None)
    folder.parent.mkdir(mode=0o700, exist_ok=True)
    with temporary_folder(journal_path.parent) as partial:
        write_files(kit, partial / "files")
        (partial / "kit.json").write_bytes(kit.manifest)
        shutil.rmtree(folder, ignore_errors=True)  # left by a deleted journal of the same name
        partial.rename(folder)


def write_files(kit: Kit, root: Path) -> None:
    """Write a kit's source and configuration files under ``root``, each at the lab's path."""
    for name, data in kit.files.items():
        path = root / name[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        if data.startswith(b"#!"):
            path.chmod(0o700)


def read_kit(folder: Path, start: RunStart) -> Kit:
    """Return the kit in ``folder``, which must be exactly the one that ``start`` commits to.

    Raises:
        OperatingError: REPLAY-04 the run has no kit, or this one is missing, differs or is malformed; FILE-01.
    """
    if KIT not in start.environment:
        fact = "the run commits to no kit: it was not recorded by `glasslog record`, or by a release without kits"
        refuse("REPLAY-04", fact, "replay it with a function of your own")
    return read_committed_kit(folder, start.environment[KIT])


def read_committed_kit(folder: Path, digest: str) -> Kit:
    """Return the kit in ``folder``, which must have this digest. Raises as ``read_kit``."""
    if not (folder / "kit.json").is_file():
        refuse("REPLAY-04", f"there is no kit in {folder}")
    fact = f"{folder} is not the kit that the run commits to"
    try:
        manifest = _read_file(folder, "kit.json", MANIFEST_BYTES_MAX)
        if _hash_manifest(manifest) != digest:
            refuse("REPLAY-04", f"{fact}: 'kit.json' has another digest")
        value = json.loads(manifest)
        listed = {f"files{_check_path(name)}": FileDigest(*file) for name, file in value["files"].items()}
        present = {name: None for name in list_entries(folder) if name != "kit.json"}
        if sum(abs(file.size) for file in listed.values()) > FILES_BYTES_MAX:
            raise ValueError("its files are too large")  # noqa: TRY301  reported like any other malformed field
        if not (difference := describe_difference(dict.fromkeys(listed), present)):
            files = {name: _read_file(folder, name, abs(file.size)) for name, file in listed.items()}
            if not (difference := describe_difference(listed, {name: hash_bytes(files[name]) for name in files})):
                return _parse_kit(value, {name.removeprefix("files"): files[name] for name in files}, manifest)
    except OSError as error:
        raise cannot_read(error.filename or folder, error) from error
    except (AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError) as error:
        refuse("REPLAY-04", f"the kit in {folder} cannot be used: {type(error).__name__}: {error}")
    raise OperatingError("REPLAY-04", f"{fact}: {difference}")


def _read_file(folder: Path, name: str, size_max: int) -> bytes:
    if (folder / name).is_symlink() or not (folder / name).is_file():
        raise ValueError(f"{quote(name)} is a link or a special file")
    with open_plain(folder / name, follow=False) as file:
        return file.read(size_max + 1)


def _parse_kit(value: Any, files: Mapping[str, bytes], manifest: bytes) -> Kit:  # noqa: ANN401  whatever the JSON holds
    inputs = {
        _check_path(name): FileDigest(int(size), None if digest is None else _check_text(digest))
        for name, (size, digest) in value["inputs"].items()
    }
    intra, inter = map(int, value["threads"])
    kit = Kit(
        _check_text(value["salt"]),
        tuple(map(_check_text, value["command"])),
        _check_path(value["cwd"]),
        _check_path(value["python"]),
        tuple(map(_check_path, value["search"])),
        files,
        inputs,
        {name: _check_text(version) for name, version in value["versions"].items()},
        {name: _check_text(text) for name, text in value["environment"].items()},
        (intra, inter),
        tuple(map(_check_text, value["omitted"])),
        _parse_job(value["job"]) if "job" in value else None,
    )
    if refused := [name for name in kit.environment if not VARIABLES.fullmatch(name)]:
        raise ValueError(f"a kit may not set the variable {quote(refused[0])}")
    if kit.manifest != manifest or not kit.command:
        raise ValueError(f"it is not in the format {FORMAT} or {FORMAT_V1}")
    return kit


def _parse_job(value: Any) -> JobFacts:  # noqa: ANN401  whatever the JSON holds
    words = value["resume_with"]
    return JobFacts(
        int(value["world_size"]),
        {name: _check_text(text) for name, text in value["environment"].items()},
        None if words is None else tuple(map(_check_text, words)),
        bool(value["is_trainer"]),
    )


def _check_text(value: object) -> str:
    if not isinstance(value, str) or "\0" in value:
        raise ValueError(f"{quote(value)} is not a text")
    return value


def _check_path(value: object) -> str:
    path = _check_text(value)
    if path != posixpath.normpath("/" + path.lstrip("/")):
        raise ValueError(f"{quote(path)} is not a normalised absolute path")
    return path


def hash_bytes(data: bytes) -> FileDigest:
    """Return the size and digest of a file with this content."""
    return FileDigest(len(data), blake3(data).hexdigest())


def _hash_manifest(manifest: bytes) -> str:
    return sha256(_LABEL + manifest).hexdigest()

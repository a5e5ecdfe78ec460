"""Print the final message of ``glasslog record``: the next step, or why nothing was recorded (C13).

The command may train in any of its child processes. So each process leaves notes, small files in one folder, which
``record`` reads when the command has ended.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import count
from pathlib import Path
from typing import Literal

from glasslog_artifacts.files.file_roles import find_checkpoint
from glasslog_artifacts.model_layout import is_component
from glasslog_host.shell_commands import format_command

NOTES = "GLASSLOG_RECORD_NOTES"
DEFAULT_FOLDER = Path("glasslog-records")
_UNFINISHED = "unfinished-"  # followed by a digest of the journal's path
_MODEL_FILES = "model.safetensors", "pytorch_model.bin", "adapter_model.safetensors", "adapter_model.bin", "model.onnx"
_RULE = "=" * 100
_NEXT_FOR_NO_PYTHON = (
    "put `glasslog record --` directly before the Python command that trains (3.15 or later, without -I, -E or -S),"
    " inside any container, remote shell or background job; a wrapper script must extend PYTHONPATH, not replace it"
)
_NEXT_FOR_NO_STEP = (
    "check that the command trains; record updates made without an optimizer with glasslog_lab.recorder.Recorder"
)

Note = Literal[
    "command",
    "orderly",
    "python",
    "torch",
    "model",
    "framework",
    "exception",
    "fault",
    "recorded",
    "checkpoint",
    "committed",
    "output",
    "saved",
]


def note(kind: Note, text: str = "", *, replace: bool = True) -> None:
    """Leave a note for the final report of ``glasslog record``, one per kind. Does nothing outside that command."""
    if folder := os.environ.get(NOTES):
        with suppress(OSError):
            # The script may have emptied its output folder. But a helper, such as multiprocessing's resource tracker,
            # can start after the report has removed the folder, and must not leave a new one.
            if kind != "python":
                Path(folder).mkdir(parents=True, exist_ok=True)
            with Path(folder, kind).open("wb" if replace else "xb") as file:
                file.write(os.fsencode(text))


def note_run(journal: Path, *, is_finished: bool) -> None:
    """Note for the final report that a run has taken a step, or that it was closed afterwards."""
    if folder := os.environ.get(NOTES):
        path = Path(folder, _UNFINISHED + sha256(os.fsencode(journal)).hexdigest())
        with suppress(OSError):
            if is_finished:
                path.unlink()
            else:
                note("recorded", str(journal.parent))
                path.touch()


def print_warning(line: str) -> None:
    """Print a line in the training process, whose standard error may be closed."""
    with suppress(OSError, ValueError):
        sys.stderr.write(f"{line}\n")


def open_notes(folder: Path) -> Path:
    """Create the folder for exit-report notes inside the records folder, which other machines can reach too."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(prefix=".notes-", dir=folder))
    except OSError:  # the training runs anyway, and the report says why it was not recorded
        return Path(tempfile.mkdtemp(prefix="glasslog-notes-"))


def take_notes(notes: Path) -> dict[str, str]:
    """Return the exit-report notes, and remove them."""
    found = dict[str, str]()
    with suppress(OSError):  # the script may have emptied its output folder
        for path in notes.iterdir():
            found[path.name] = os.fsdecode(path.read_bytes())
    shutil.rmtree(notes, ignore_errors=True)
    return found


def report(notes: Path, command: Sequence[str], started_in: Path, *, has_journal: bool) -> bool:
    """Print the recording's outcome, and return whether the run is recorded, by this job or by an earlier one."""
    found = take_notes(notes)
    # The journal that an unrecorded framework gets says only that there may have been training.
    is_requeued = has_journal and found.keys().isdisjoint(["framework", "fault"])
    if "recorded" in found:
        text = _describe_interruption(found) or _describe_next_step(found, started_in)
    else:
        cause, next_step = _find_cause(found, command)
        text = f"{_RULE}\nRECORD-13 WARNING: glasslog recorded nothing: {cause}.\nNext: {next_step}.\n{_RULE}"
    with suppress(OSError):
        os.write(2, os.fsencode(f"{text}\n"))
    return "recorded" in found or is_requeued


def _describe_interruption(found: Mapping[str, str]) -> str:
    """Say that the training did not end normally, so that there may be no model to publish; "" if it did."""
    if "exception" in found:
        cause, first = f"Python ended with {found['exception']}", "correct any error shown above, and "
    elif any(name.startswith(_UNFINISHED) for name in found):
        cause, first = "a process was killed, crashed or skipped Python's exit handlers before its run was closed", ""
    else:
        return ""
    return (
        f"glasslog: the command did not end normally: {cause}. The recorded steps are kept.\n"
        f"Next: if the training did not finish, {first}run the same command again. If the script resumes from a "
        "checkpoint, the same run continues."
    )


def _describe_next_step(found: Mapping[str, str], started_in: Path) -> str:
    def shorten(path: Path) -> Path:
        return path.relative_to(started_in) if path.is_relative_to(started_in) else path

    saved = _choose_model(found, started_in)
    copy = _suggest_copy(saved) if saved is not None and saved.is_dir() else None
    records = shorten(Path(found["recorded"]))
    is_checkpoint = saved is not None and find_checkpoint(f"{saved.name}/") is not None
    is_checkpoint |= "saved" in found and found["saved"] == found.get("output")  # one of the script's own loop
    has_run = "committed" in found or (is_checkpoint and "checkpoint" in found)
    undeclared = found.get("undeclared", "").split() if has_run else []
    command = format_command(
        "publish",
        "FOLDER" if saved is None else shorten(saved),
        name="NAME@VERSION",
        license=None if _has_project_licence(started_in) else "SPDX",
        data_source="SOURCE" if "source" in undeclared else None,
        data_license="SPDX" if "license" in undeclared else None,
        run=None if records == DEFAULT_FOLDER or not has_run else records,
        to=None if copy is None else shorten(copy),
    )
    if not has_run:
        cause = "glasslog: no run has a record of its final weights, so the model cannot be published with a run."
        return f"{cause}\nNext, to publish the model: {command} --no-run"
    return f"Next, to publish the model: {command}"


def _choose_model(found: Mapping[str, str], started_in: Path) -> Path | None:
    """Return what the script saved last: the model's folder, or its file if the folder is not the model's own."""
    if not found.get("output") or not os.path.exists(found["output"]):  # noqa: PTH110  raises nothing
        return None
    output = Path(found["output"])
    folder = output if output.is_dir() else output.parent
    if is_component(folder):  # the script saved a whole pipeline
        output = folder = folder.parent
    is_shared = any(place.is_relative_to(folder) for place in (started_in, Path(found["recorded"])))
    if output.is_dir():  # the project's own folder has its code, its data and the private records too
        files = (output / name for name in (*_MODEL_FILES, "model.safetensors.index.json") if is_shared)
        return next(filter(Path.is_file, files), output)
    if os.path.exists(f"{output}.data"):  # noqa: PTH110  raises nothing
        return None if is_shared else folder  # an ONNX model with external tensors is published as a folder
    return folder if output.name in _MODEL_FILES and not is_shared else output


def _suggest_copy(saved: Path) -> Path | None:
    """Return an unused folder for ``publish --to``, if the model is a training checkpoint or has some beside it."""
    is_checkpoint = find_checkpoint(f"{saved.name}/") is not None
    try:
        if not is_checkpoint and not any(find_checkpoint(f"{path.name}/") for path in saved.iterdir()):
            return None
    except OSError:
        return None
    output = Path(os.path.normpath(saved.parent if is_checkpoint else saved))
    names = (f"{output.name}-release" + (f"-{number}" if number > 1 else "") for number in count(1))
    return next(output.parent / name for name in names if not os.path.lexists(output.parent / name))


def _has_project_licence(started_in: Path) -> bool:
    """Return whether the ``glasslog.toml`` that ``publish`` will read gives the model's licence."""
    import tomllib

    for folder in (started_in, *started_in.parents):
        try:
            return "license" in tomllib.loads((folder / "glasslog.toml").read_text("utf-8-sig")).get("model", {})
        except FileNotFoundError:
            if os.path.lexists(folder / ".git"):
                break
        except OSError, TypeError, ValueError:
            break
    return False


def _find_cause(found: Mapping[str, str], command: Sequence[str]) -> tuple[str, str]:
    """Return the most specific known reason why nothing was recorded, and the next step."""
    if "fault" in found:
        return f"the recorder failed ({found['fault']})", "correct that, and record the training again"
    if "python" not in found:
        if option := _find_isolating_option(command):
            return f"python {option} does not load the recorder", f"run the command again without {option}"
        return f"{Path(command[0]).name!r} ended before any Python process had loaded the recorder", _NEXT_FOR_NO_PYTHON
    if "exception" in found:
        cause = f"Python ended with {found['exception']} before the first optimizer step"
        return cause, "correct the error shown above, and record the training again"
    if "command" in found and "orderly" not in found:
        cause = "the command was killed, crashed or skipped Python's exit handlers before the first optimizer step"
        return cause, "check its exit status, and record the training again"
    if "framework" in found:
        cause = f"the command used {found['framework']}, and `record` only sees PyTorch optimizers"
        return cause, "record it from Python with glasslog_lab.recorder.jax.wrap or glasslog_lab.recorder.Recorder"
    if "torch" not in found:
        cause = "no Python process that loaded the recorder imported torch"
        return cause, "check that the command trains with PyTorch, and passes PYTHONPATH on to the process that trains"
    return _explain_no_step(found)


def _explain_no_step(found: Mapping[str, str]) -> tuple[str, str]:
    """Return the cause and the next step for a command that used PyTorch and ended normally."""
    if "model" in found:
        attest = format_command("attest", "dataset", "DATA", generated_by=found["model"])
        cause = "a model was loaded, but no torch.optim.Optimizer took a step"
        step = f"if the command generated data with that model, attest the data with `{attest}`"
        return cause, f"{step}. Otherwise {_NEXT_FOR_NO_STEP}"
    return "torch was imported, but no torch.optim.Optimizer took a step", _NEXT_FOR_NO_STEP


def _find_isolating_option(command: Sequence[str]) -> str | None:
    """Return the interpreter option that makes Python ignore the injected ``sitecustomize``."""
    if not Path(command[0]).name.startswith("python"):
        return None
    words = iter(command[1:])
    for word in words:
        if not word.startswith("-") or word.startswith("--"):
            break
        for place, letter in enumerate(word[1:], 2):
            if letter in "IES":
                return f"-{letter}"
            if letter in "cm":
                return None
            if letter in "WX":  # the rest of the word, or the next word, is its value
                _ = word[place:] or next(words, None)
                break
    return None

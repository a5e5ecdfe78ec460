"""``glasslog record``: run a training command under the recorder (specs/protocol/custody.md, C13)."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog.text.plurals import count_of
from glasslog_artifacts.progress import show_stages
from glasslog_cli.options import location_option, with_headings
from glasslog_cli.output import print_error
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.files.locks import NoLocksError, lock_file
from glasslog_host.files.temporary_files import temporary_file
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import OtherModel, RunInputs
from glasslog_lab.recorder.environment import DATASETS
from glasslog_lab.recorder.exit_report import DEFAULT_FOLDER
from glasslog_lab.recorder.launch import check_command, launch, read_options
from glasslog_lab.recorder.recorder_options import check_dataset_count
from glasslog_lab.recorder.resume_words import parse_resume_words

_ENVIRONMENT_BYTES = 1_200  # kept free in the start record for what the training process adds
_PROBE_BYTES = 1 << 16  # more than a file system stores in an inode, which a full one still can
_NOTES_MAX = 3  # of one kind

_BudgetOption = Annotated[
    float | None,
    typer.Option(
        metavar="PERCENT",
        help="Hash the weights as often as this share of training time allows, and at the start, checkpoints and end.",
    ),
]
_LevelOption = Annotated[
    int, typer.Option(help="The recording level: 0 records metadata only; 2 hashes all weights at every step.")
]
_LossOption = Annotated[
    bool,
    typer.Option(
        "--publish-loss",
        help="Put a downsampled loss curve into the run's public attestations. It can leak information.",
    ),
]
_DatasetOption = Annotated[
    list[str] | None,
    typer.Option(envvar="GLASSLOG_RUN_DATASETS", help="A training dataset, by attestation or records root."),
]
_TeacherOption = Annotated[
    list[str] | None,
    location_option(
        "A model whose outputs affect the updates, such as a reward model: its weights, attestation or name.",
        metavar="MODEL",
    ),
]
_EvaluatorOption = Annotated[
    list[str] | None,
    location_option("A model that does not affect the updates: its weights, attestation or name.", metavar="MODEL"),
]
_ResumeOption = Annotated[
    str | None,
    typer.Option(
        metavar="ARGUMENTS",
        help="The arguments that make the command start from a checkpoint, such as '--load {}', where {} is its folder "
        "or file. A replay then starts at the nearest one.",
    ),
]


@with_headings(
    {
        "Recording": "folder name budget level every seconds gradients optimizer_state gather publish_loss resume_with",
        "Inputs of the run": "base teacher evaluator data dataset data_order seed hyperparameter",
    }
)
def record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    context: typer.Context,
    command: Annotated[list[str], typer.Argument(help="The training command, after --.")],
    folder: Annotated[Path, typer.Option(help="The folder for the run's journal.")] = DEFAULT_FOLDER,
    budget: _BudgetOption = None,
    level: _LevelOption = 2,
    every: Annotated[
        int, typer.Option(help="Steps per segment. With --budget, the default is up to the next checkpoint.", min=1)
    ] = 100,
    seconds: Annotated[
        float, typer.Option(help="End a segment after this many seconds. With --budget, the default is 3600.", min=1)
    ] = 60.0,
    gradients: Annotated[bool, typer.Option("--gradients", help="Also commit to gradients.")] = False,
    optimizer_state: Annotated[bool, typer.Option("--optimizer", help="Also commit to optimizer state.")] = False,
    gather: Annotated[
        bool,
        typer.Option("--gather", help="Record sharded weights at level 2; all ranks wait at every step."),
    ] = False,
    publish_loss: _LossOption = False,
    resume_with: _ResumeOption = None,
    name: Annotated[str, typer.Option(envvar="GLASSLOG_RUN_NAME", help="The name of the run and its journal.")] = "run",
    dataset: _DatasetOption = None,
    data_order: Annotated[
        str | None,
        typer.Option(envvar="GLASSLOG_RUN_DATA_ORDER", help="A digest of the order in which the data is read."),
    ] = None,
    seed: Annotated[int | None, typer.Option(envvar="GLASSLOG_RUN_SEED", help="The run's random seed.")] = None,
    hyperparameter: Annotated[
        list[str] | None,
        typer.Option(
            envvar="GLASSLOG_RUN_HYPERPARAMETERS", help="An extra hyperparameter to commit to, as NAME=VALUE."
        ),
    ] = None,
    base: Annotated[str | None, location_option("The base model. Default: the one that the script loads.")] = None,
    teacher: _TeacherOption = None,
    evaluator: _EvaluatorOption = None,
    data: Annotated[
        list[str] | None, location_option("A training dataset, which is hashed before the run starts.", dataset=True)
    ] = None,
) -> None:
    """Record every optimizer step of a PyTorch training run, without changing its code.

    The hashes go into a local journal, from which `glasslog publish` and `glasslog attest run` publish. A program that
    trains several models gets one run for each. If nothing was recorded, it says why. A private kit beside
    the journal has the command and its source files, for `glasslog replay`.

    The exit status is that of the training command, or 3 if that succeeded and the run has no journal.
    """
    options = _choose_pace(context, {"level": level, "every": every, "seconds": seconds}, budget, gather=gather)
    options |= {"seed": seed, "hyperparameters": _parse_pairs(hyperparameter), "publish_loss": publish_loss}
    declared = _resolve_datasets(dataset or ())
    roots = [digest.hex() for cited in declared if isinstance(digest := (cited.digest or {})[RECORDS], bytes)]
    check_dataset_count(max(len(roots), len(set(data or ()))))
    _check_start(folder, name, options | _make_data_options(roots, data_order))
    check_command(command)
    resume_words = None if resume_with is None else parse_resume_words(resume_with, command)
    _check_folder(folder)
    models = _resolve_models(teacher or (), evaluator or ())
    inputs = RunInputs()
    if base is not None or data:
        from glasslog_api.attest.run_input_hashing import measure_inputs

        with _printing_few("glasslog: ") as on_note, show_stages() as on_progress:
            inputs = measure_inputs(base, data or (), folder, on_progress, on_note)
    attested = tuple(cited for cited in declared if STATEMENT in (cited.digest or {}))
    inputs = replace(inputs, index_folders=_list_index_folders(dataset or ()), cited_datasets=attested, models=models)
    options |= _make_data_options(roots, data_order, [measured.root for measured in inputs.datasets])
    _check_start(folder, name, options)
    launch(
        command,
        {
            **options,
            "folder": str(folder.absolute()),
            "shared_name": name,
            "gradients": gradients,
            "optimizer_state": optimizer_state,
            "gather": gather,
            "inputs": inputs.to_value(folder.absolute()),
            "resume_with": resume_words,
        },
        _list_undeclared(inputs),
    )


def _list_index_folders(datasets: Sequence[str]) -> tuple[str, ...]:
    """Return where `attest dataset` has probably written the datasets' indexes: beside their attestations, or here."""
    folders = [Path(word).absolute().parent for word in datasets if os.path.isfile(word)]  # noqa: PTH113  it raises nothing
    return tuple(dict.fromkeys(map(str, [*folders, Path.cwd()]))) if datasets else ()


def _list_undeclared(inputs: RunInputs) -> list[str]:
    """Return the facts that ``publish`` needs about the datasets, and that the project file does not give."""
    if not inputs.datasets:
        return []
    from glasslog_api.publish.project_file import Project

    declared = [dict[str, str]()]
    with suppress(OperatingError):  # `publish` reports a faulty file; it must not stop a training
        project = Project.find()
        declared = [project.describe_dataset(dataset.location) for dataset in inputs.datasets]
    return [fact for fact in ("source", "license") if not all(fact in facts for facts in declared)]


def _choose_pace(context: typer.Context, pace: dict[str, Any], budget: float | None, *, gather: bool) -> dict[str, Any]:
    """Return the recorder's options that say how often weights are hashed and segments end.

    A budget replaces the defaults in ``pace``. The recorder checks its range.
    """
    if pace["level"] not in (0, 2):
        raise OperatingError("RECORD-07", f"unknown recording level {pace['level']}")
    if budget is None:
        return pace
    sources = {name: context.get_parameter_source(name) for name in pace}
    given = {name: pace[name] for name, source in sources.items() if source is not None and source.name != "DEFAULT"}
    if (level := given.get("level")) is not None or gather:
        other = "--gather" if level is None else f"--level {level}"
        fact = f"--budget hashes the weights at some steps, and {other} at {'none' if level == 0 else 'every step'}"
        raise OperatingError("RECORD-06", fact, f"leave out {other} or --budget")
    return {**given, "budget": budget}


def _parse_pairs(texts: list[str] | None) -> dict[str, str]:
    pairs = [text.partition("=") for text in texts or []]
    for key, sign, value in pairs:
        if not key or not sign:
            raise OperatingError("RECORD-11", f"{(key + value)[:80]!r} is not NAME=VALUE")
    return {key: value for key, _, value in pairs}


@contextmanager
def _printing_few(prefix: str = "") -> Generator[Callable[[str], None]]:
    """Yield a function that prints notes. Only the first few of each kind are printed, and the rest are counted."""
    counts = Counter[str]()

    def on_note(line: str) -> None:
        # Notes of one kind differ only in the dataset's name, and in paths, digests and numbers.
        words = line.rpartition(": ")[2].split()
        kind = " ".join(word for word in words if word.isalpha())
        counts[kind] += 1
        if counts[kind] <= _NOTES_MAX:
            print_error(prefix + line)

    try:
        yield on_note
    finally:
        if more := sum(max(0, count - _NOTES_MAX) for count in counts.values()):
            print_error(f"{prefix}{count_of(more, 'more line')} like those above, for the other datasets")


def _resolve_datasets(datasets: Sequence[str]) -> list[Resource]:
    """Return the references to the datasets. Each has a records root."""
    if not datasets:  # these imports would only delay the training
        return []
    from glasslog_api.attest.attestation_lookup import LookupSources
    from glasslog_cli.attest.run import resolve_references

    with _printing_few() as on_note:
        return resolve_references("datasets", datasets, LookupSources(on_note=on_note))


def _resolve_models(teachers: Sequence[str], evaluators: Sequence[str]) -> tuple[OtherModel, ...]:
    """Return the models that the lab names, with the content roots of those that have weights."""
    if not teachers and not evaluators:
        return ()
    from glasslog_api.attest.run_input_hashing import measure_models

    with show_stages() as on_progress:
        return measure_models(teachers, evaluators, on_progress, lambda line: print_error(f"glasslog: {line}"))


def _make_data_options(declared: Sequence[str], order: str | None, measured: Sequence[bytes] = ()) -> dict[str, Any]:
    """Return the recorder's options for the datasets and their order, as JSON values."""
    roots, found = list(declared), dict[str, Any]()
    if order is not None:
        from glasslog_cli.attest.run import parse_digest

        found["data_order"] = parse_digest(order, "RECORD-10", "the data order").hex()
    roots += [root.hex() for root in measured if root.hex() not in roots]
    if len(roots) > 1:
        found["environment"] = {DATASETS: " ".join(roots)}
    elif roots:
        found["dataset"] = roots[0]
    return found


def _check_folder(folder: Path) -> None:
    """Raise RECORD-06 if a journal cannot be written and locked in the folder, which is created.

    Each rank of a job may do this at the same time, so the test uses a file of its own. Without locks, a starting job
    could not tell the journal of a running job from that of a killed one, and two jobs would append to one file.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with temporary_file(folder) as (_, descriptor), os.fdopen(descriptor, "wb") as file:
            lock_file(file, wait=True)
            file.write(os.urandom(_PROBE_BYTES))
            file.flush()
            os.fsync(descriptor)  # a network file system reports a full disk or quota only now
    except OSError as error:
        cause = describe_os_error(error)
        step = "give --folder with a folder that you can write to, and that has free space"
        if isinstance(error, NoLocksError):
            step = "give --folder on another file system, or mount this one with locks (on Lustre: -o flock)"
        elif isinstance(error, FileExistsError):
            cause = "it is not a folder"
        fact = f"cannot record into {folder}: {cause}; the command was not started"
        raise OperatingError("RECORD-06", fact, step) from error


def _check_start(folder: Path, name: str, options: dict[str, Any]) -> None:
    """Reject invalid options before training starts; afterwards the run would go unrecorded."""
    try:
        start = Recorder(folder, name, **read_options(options)).start
        replace(start, environment={**start.environment, "reserved": " " * _ENVIRONMENT_BYTES}).encode()
    except ProtocolError as error:
        fact = f"the recorder cannot start with these options: {error}"
        if count := len(options.get("environment", {}).get(DATASETS, "").split()):
            fact += f"; the start record needs 65 bytes for each of the {count:,} datasets, and has the hyperparameters"
        raise OperatingError("RECORD-06", fact) from error

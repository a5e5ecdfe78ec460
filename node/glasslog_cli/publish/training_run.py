"""``glasslog record``, ``attest run`` and ``replay``, and the verification of run journals (custody.md)."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.training import TrainingRun
from glasslog.statement import Statement
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_api.attest.references import References
from glasslog_cli.options import JsonFlag, LookedUpIn, TrustedIn, location_option, with_headings
from glasslog_cli.output import print_error, print_json, print_line, print_lines, print_result
from glasslog_cli.publish.destination import Destination, emit, publish_option, with_destination
from glasslog_host.errors import OperatingError
from glasslog_lab._progress import show_stages
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder._artifact_locations import RunInputs
from glasslog_lab.recorder._attestations import (
    PUBLISHABLE,
    RunDetails,
    format_probability,
    journal_statements,
    replay_statement,
    run_statement,
    segment_statement,
)
from glasslog_lab.recorder._environment import (
    DATASETS,
    KEYS,
    SAME_RUN,
    UNWATCHED,
    WEIGHTS,
    describe_claim,
    describe_environment,
    describe_runs,
)
from glasslog_lab.recorder._exit_report import DEFAULT_FOLDER
from glasslog_lab.recorder._journal import Journal, JournalTail, list_journals, read_journal
from glasslog_lab.recorder._launch import check_command, launch, read_options
from glasslog_lab.recorder._recording import describe_counts
from glasslog_lab.recorder._replay import load_function, replay_run
from glasslog_lab.recorder._tensor_lists import read_states

if TYPE_CHECKING:
    from glasslog_lab._derivation.tensor_reader import Weights

EXIT_DIVERGED = 1
FOLLOW_SECONDS = 2.0
REASONS_MAX = 5


_DatasetOption = Annotated[
    list[str] | None,
    typer.Option(envvar="GLASSLOG_RUN_DATASETS", help="A training dataset, by attestation or records root."),
]


@with_headings(
    {
        "Recording": "folder name level every seconds gradients optimizer_state gather",
        "Inputs of the run": "base data dataset data_order seed hyperparameter",
    }
)
def record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    command: Annotated[list[str], typer.Argument(help="The training command, after --.")],
    folder: Annotated[Path, typer.Option(help="The folder for the run's journal.")] = DEFAULT_FOLDER,
    level: Annotated[
        int, typer.Option(help="The recording level: 0 records metadata only; 2 hashes all parameters at every step.")
    ] = 2,
    every: Annotated[int, typer.Option(help="Steps per segment.", min=1)] = 100,
    seconds: Annotated[
        float, typer.Option(help="End a segment after this many seconds, even if it has fewer steps.", min=1)
    ] = 60.0,
    gradients: Annotated[bool, typer.Option("--gradients", help="Also commit to gradients.")] = False,
    optimizer_state: Annotated[bool, typer.Option("--optimizer", help="Also commit to optimizer state.")] = False,
    gather: Annotated[
        bool,
        typer.Option("--gather", help="Gather sharded weights (FSDP 2) at every step, to record the complete model."),
    ] = False,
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
    base: Annotated[
        str | None, location_option("The base model. Default: the one that a transformers model reports.")
    ] = None,
    data: Annotated[
        list[str] | None, location_option("A training dataset, which is hashed before the run starts.", dataset=True)
    ] = None,
) -> None:
    """Record every optimizer step of a PyTorch training run, without changing its code.

    The hashes go into a local journal, from which `glasslog publish` and `glasslog attest run` publish. A program that
    trains several models gets one run for each. If nothing was recorded, a warning says why.

    The exit status is that of the training command.
    """
    if level not in (0, 2):
        raise OperatingError("RECORD-07", f"unknown recording level {level}")
    options: dict[str, Any] = {
        "level": level, "every": every, "seconds": seconds, "seed": seed,
        "hyperparameters": _parse_pairs(hyperparameter),
    }  # fmt: skip
    _check_start(folder, name, options | _make_data_options(dataset, data_order))
    check_command(command)
    inputs = RunInputs()
    if base is not None or data:
        from glasslog_api.attest.run_input_hashing import measure_inputs

        with show_stages() as on_progress:
            inputs = measure_inputs(
                base, data or (), folder, on_progress, lambda line: print_error(f"glasslog: {line}")
            )
    options |= _make_data_options(dataset, data_order, [measured.root for measured in inputs.datasets])
    _check_start(folder, name, options)
    launch(command, {
        **options, "folder": str(folder.absolute()), "shared_name": name, "gradients": gradients,
        "optimizer_state": optimizer_state, "gather": gather, "inputs": inputs.to_value(folder.absolute()),
    })  # fmt: skip


def _parse_pairs(texts: list[str] | None) -> dict[str, str]:
    pairs = [text.partition("=") for text in texts or []]
    for key, sign, value in pairs:
        if not key or not sign:
            raise OperatingError("RECORD-11", f"{(key + value)[:80]!r} is not NAME=VALUE")
    return {key: value for key, _, value in pairs}


def _make_data_options(datasets: list[str] | None, order: str | None, measured: Sequence[bytes] = ()) -> dict[str, Any]:
    """Return the recorder's options for the datasets and their order, as JSON values."""
    digests = [(resource.digest or {})[RECORDS] for resource in _resolve_references("datasets", datasets or ())]
    roots = [digest.hex() for digest in digests if isinstance(digest, bytes)]
    roots += [root.hex() for root in measured if root.hex() not in roots]
    found: dict[str, Any] = {"environment": {DATASETS: " ".join(roots)}} if len(roots) > 1 else {}
    if len(roots) == 1:
        found["dataset"] = roots[0]
    if order is not None:
        found["data_order"] = _parse_digest(order, "RECORD-10", "the data order").hex()
    return found


def _check_start(folder: Path, name: str, options: dict[str, Any]) -> None:
    """Reject invalid options before training starts; afterwards the run would go unrecorded."""
    try:
        Recorder(folder, name, **read_options(options)).start.encode()
    except ProtocolError as error:
        raise OperatingError("RECORD-06", f"the recorder cannot start with these options: {error}") from error


def show_journal(
    path: Annotated[Path, typer.Argument(help="A run's journal, or a folder of journals.")], json: JsonFlag = False
) -> None:
    """Verify the hash chains of run journals offline, and print which weights they cover."""
    if not path.is_dir():
        journal = read_journal(path)
        print_result(describe_journal(journal), _lines(journal), json=json)
        return
    journals = {file.name: read_journal(file) for file in list_journals(path)}
    if json:
        runs = [{"file": name, **describe_journal(journal)} for name, journal in journals.items()]
        print_json({"verified": True, "status": 0, "runs": runs})
        return
    print_line(describe_runs([journal.chain.start for journal in journals.values()]))
    for name, journal in journals.items():
        print_lines([f"{name}:", *(f"  {line}" for line in _lines(journal))])


def _lines(journal: Journal) -> list[str]:
    end = journal.end
    claim = describe_claim(journal.chain.start, end)
    run = f"run {end.run.hex()}, level L{int(end.level)}: {claim}; head {end.head.hex()}"
    lines = [describe_counts(end.counts), run]
    lines += [f"after step {step}: {reason}" for reason, step in list(journal.unrecorded.items())[:REASONS_MAX]]
    return lines if end.closed else [*lines, f"not closed; the last {journal.torn} bytes are an incomplete write"]


def describe_journal(journal: Journal) -> dict[str, object]:
    """Return a journal's summary as JSON fields."""
    end, start = journal.end, journal.chain.start
    counts = {name: getattr(end.counts, name) for name in end.counts.__dataclass_fields__}
    return {
        "run": end.run.hex(), "level": int(end.level), "head": end.head.hex(), "lastStep": end.last_step,
        "params": end.params.hex() if end.params else None, "segments": end.segments, "closed": end.closed,
        "everyUpdateCommitted": end.every_update_committed, "tornBytes": journal.torn, "counts": counts,
        "name": start.name, "worldSize": start.world_size, "rank": start.rank,
        "weights": start.environment.get(WEIGHTS), "notWatched": start.environment.get(UNWATCHED),
        "unrecorded": [{"afterStep": step, "reason": reason} for reason, step in journal.unrecorded.items()],
        "verified": True, "status": 0, "sameRunAs": start.environment.get(SAME_RUN),
    }  # fmt: skip


@with_destination
def attest_run(
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal, or a folder of journals.")],
    dataset: Annotated[
        list[str] | None, typer.Option(help="A training dataset, by attestation or records root.")
    ] = None,
    parent: Annotated[
        str | None,
        location_option("The base model: its attestation, its content root, or its weights.", metavar="MODEL"),
    ] = None,
    publish: Annotated[list[str] | None, publish_option()] = None,
    follow: Annotated[
        bool, typer.Option("--follow", help="Send each segment as it ends, until the run finishes. Needs --spool.")
    ] = False,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    to: Destination,
) -> None:
    """Attest a training run and its segments from its journal.

    The same journal always gives the same attestations. For a folder, every run is attested except ranks that duplicate
    rank 0 and models that took no step. With --parent, initial weights that are a cast, tied or adapted copy of the
    base model are attested as derived from it.
    """
    if unknown := [name for name in publish or [] if name not in PUBLISHABLE]:
        raise OperatingError("RECORD-08", f"{unknown[0]!r} cannot be published")
    places = to.find_sources(log, policy)
    datasets = tuple(_resolve_references("datasets", dataset or (), places))
    cited, base = (None, None) if parent is None else _read_parent(parent, places)
    facts = RunDetails(publish=publish or (), datasets=datasets, parent=cited)
    if not follow:
        journals = {file: read_journal(file) for file in list_journals(path)}
        if not to.as_json:
            _print_coverage(path, journals)
        statements, starts = list[Statement](), list[Statement]()
        for file, journal in journals.items():
            if not path.is_dir() or _should_attest(journal):
                statements += journal_statements(journal, facts)
                starts += _link_start(file, base)
        if not statements:
            raise OperatingError("RECORD-12", f"no run in {path} has a step")
        emit([*statements, *starts], to, apart=True)  # last, because programs address the others by position
        return
    if to.spool is None or to.show_public or to.output is not None:
        raise OperatingError("RECORD-09", "--follow needs --spool, and excludes -o and --dry-run")
    _follow(path, facts, base, to)


def _read_parent(word: str, places: LookupSources) -> tuple[Resource, Weights | bytes]:
    """Return the reference to a run's base model, plus that model's weights or, failing that, its content root."""
    from glasslog.predicates.model import pin_base
    from glasslog_api.attest.attestation_lookup import find_statements
    from glasslog_api.attest.run_input_hashing import measure_base
    from glasslog_lab._derivation.tensor_reader import Weights
    from glasslog_lab._locations import is_url, resolve
    from glasslog_lab._weights.readers.dispatch import is_weights

    path = Path(word)
    is_local = bool(word) and (os.path.isdir(path) or (os.path.isfile(path) and is_weights(path.name)))  # noqa: PTH112, PTH113  raise nothing
    if not (is_local or is_url(word)) or find_statements(word, places) is not None:
        (cited,) = _resolve_references("parent", [word], places)
        return cited, cast("bytes", (cited.digest or {})[TENSORS])
    location = resolve(word, weights_only=True)
    with show_stages() as on_progress:
        root, measured = measure_base(location, on_progress)
    pin = location.pin
    is_pinned = pin is not None and pin.kind == "model"
    cited = pin_base(pin.repository, pin.commit, root) if pin and is_pinned else Resource(digest={TENSORS: root})
    return cited, Weights(location, measured)


def _link_start(journal: Path, base: Weights | bytes | None) -> list[Statement]:
    """Return the attestation that derives a run's initial weights from its base, if one is needed and verifies."""
    if base is None:
        return []
    from glasslog_lab._derivation.model_linking import link_start

    try:
        start = link_start(journal, base)
    except OperatingError as error:
        if error.code not in ("MODEL-11", "MODEL-12"):
            raise
        print_error(f"Warning: the initial weights are not linked to --parent: {error}")
        return []
    for line in start.lines:
        print_error(line)
    return [] if start.statement is None else [start.statement]


def _print_coverage(path: Path, journals: dict[Path, Journal]) -> None:
    """Print which weights each journal covers, and which were not recorded."""
    if path.is_dir():
        print_error(describe_runs([journal.chain.start for journal in journals.values()]))
    for file, journal in journals.items():
        left_out = "" if not path.is_dir() or _should_attest(journal) else " (not attested)"
        print_error(f"{file.name}: {describe_claim(journal.chain.start, journal.end)}{left_out}")


def _should_attest(journal: Journal) -> bool:
    return SAME_RUN not in journal.chain.start.environment and journal.end.last_step > 0


def _follow(path: Path, facts: RunDetails, base: Weights | bytes | None, to: Destination) -> None:
    """Attest segments as the journals grow. A restart repeats the same attestations, which are deduplicated."""
    tails, started = dict[Path, JournalTail](), set[Path]()
    while True:
        statements: list[Statement] = []
        files = list_journals(path)
        for file in files:
            tail = tails.setdefault(file, JournalTail(file))
            ended = tail.poll()
            if tail.journal is None or (path.is_dir() and SAME_RUN in tail.journal.chain.start.environment):
                continue
            start = tail.journal.chain.start
            if file not in started:
                if base is not None and not ended and not read_states(file):
                    continue  # the first tensor list is written just after the start
                statements += [*_link_start(file, base), run_statement(start, facts)]
            started.add(file)
            statements += [segment_statement(start, segment, records) for segment, records in ended]
        if statements:
            emit(statements, to, apart=True)
        if all((journal := tails[file].journal) is not None and journal.end.closed for file in files):
            return
        if not statements:
            time.sleep(FOLLOW_SECONDS)


@with_destination
def replay(
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal.")],
    function: Annotated[str, typer.Argument(help="The function that re-executes steps, as module:function.")],
    beacon: Annotated[
        str,
        typer.Option(
            help="The root, in hexadecimal, of a log checkpoint published after the run ended. It seeds the "
            "choice of segments."
        ),
    ],
    count: Annotated[int, typer.Option(help="The number of segments to replay.")] = 1,
    tolerance: Annotated[float, typer.Option(help="The largest deviation that still counts as a match.")] = 0.0,
    note: Annotated[str, typer.Option(help="A free-text note on how the replay was done.")] = "",
    publisher: Annotated[
        str | None, typer.Option(metavar="NAME", help="Whose run it is, if several publishers have attested it.")
    ] = None,
    to: Destination,
) -> None:
    """Re-run randomly chosen segments of a training run, and attest whether they match the record.

    Exit status: 0 all replayed segments match, 1 otherwise.
    """
    from glasslog_api.attest.publisher_references import cite_replayed

    chosen_by = _parse_digest(beacon, "REPLAY-03", "the beacon")
    journal = read_journal(path)
    outcome = replay_run(journal, load_function(function), beacon=chosen_by, count=count, tolerance=tolerance)
    recorded = {key: text for key, text in journal.chain.start.environment.items() if key not in KEYS}
    same = describe_environment() == recorded
    statement = replay_statement(journal, outcome, same_environment="same" if same else "different", note=note)
    where = "" if outcome.first_diverged is None else f" at step {outcome.first_diverged}"
    probability = format_probability(outcome.detection)
    print_error(f"{outcome.state}{where}: {len(outcome.sampled)} of {outcome.segments} segments replayed")
    print_error(f"this sample catches one falsified segment with probability {probability}")
    emit([cite_replayed(statement, to.node, publisher, print_error)], to)
    if outcome.state not in ("exact", "within-tolerance"):
        raise typer.Exit(EXIT_DIVERGED)


def _resolve_references(field: str, words: Sequence[str], places: LookupSources | None = None) -> list[Resource]:
    """Resolve a run's datasets or parent to their roots, with the attestation's id where known."""
    references, found = References(places or LookupSources(on_note=print_error)), list[Resource]()
    algorithm = RECORDS if field == "datasets" else TENSORS
    for word in words:
        for resource in references.refer(TrainingRun, field, word, many=field == "datasets", digits=algorithm):
            if algorithm not in (resource.digest or {}):
                raise OperatingError("RECORD-10", f"{word[:80]!r} does not resolve to a 32-byte root")
            digests = {key: value for key, value in (resource.digest or {}).items() if key in (algorithm, STATEMENT)}
            found.append(Resource(digest=digests))  # a name may be a secret
    return found


def _parse_digest(text: str, code: str, what: str) -> bytes:
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32:
        raise OperatingError(code, f"{what} {text[:80]!r} is not 32 bytes in hexadecimal")
    return digest

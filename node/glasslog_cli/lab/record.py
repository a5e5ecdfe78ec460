"""``glasslog record``, ``journal``, ``attest run`` and ``replay``: custody of a training (specs/custody.md)."""

from __future__ import annotations

import json as json_text
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.values import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.statement import Statement
from glasslog_api.references import References
from glasslog_cli.lab.emit import Destination, emit, with_destination
from glasslog_cli.lab.lookup import LookedUpIn, Places, TrustedIn
from glasslog_cli.lab.publishing import publish_option
from glasslog_cli.location_parameters import location_option
from glasslog_host.errors import OperatingError
from glasslog_lab.progress import show_stages
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.environment import (
    DATASETS,
    KEYS,
    SAME_RUN,
    UNWATCHED,
    WEIGHTS,
    describe_claim,
    describe_environment,
    describe_runs,
)
from glasslog_lab.recorder.inputs import RunInputs
from glasslog_lab.recorder.journal import Journal, JournalTail, list_journals, read_journal
from glasslog_lab.recorder.launch import check_command, launch, read_options
from glasslog_lab.recorder.outcome import DEFAULT_FOLDER
from glasslog_lab.recorder.recording import describe_counts
from glasslog_lab.recorder.replay import load_function, replay_run
from glasslog_lab.recorder.statements import (
    PUBLISHABLE,
    RunDetails,
    format_probability,
    journal_statements,
    replay_statement,
    run_statement,
    segment_statement,
)
from glasslog_lab.recorder.states import read_states

if TYPE_CHECKING:
    from glasslog_lab.derivation.weights import Weights

EXIT_DIVERGED = 1
FOLLOW_SECONDS = 2.0
REASONS_MAX = 5


def record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    command: Annotated[list[str], typer.Argument(help="The training's command, behind --.")],
    folder: Annotated[Path, typer.Option(help="Where the journal is kept.")] = DEFAULT_FOLDER,
    level: Annotated[int, typer.Option(help="0: metadata only. 2: all parameters every step.")] = 2,
    every: Annotated[int, typer.Option(help="Steps to a segment.", min=1)] = 100,
    seconds: Annotated[float, typer.Option(help="Seconds to a segment, if its steps take longer.", min=1)] = 60.0,
    gradients: Annotated[bool, typer.Option("--gradients", help="Commit to gradients as well.")] = False,
    optimizer_state: Annotated[bool, typer.Option("--optimizer", help="Commit to optimizer state as well.")] = False,
    gather: Annotated[
        bool, typer.Option("--gather", help="Gather sharded weights (FSDP 2) at every step, to record them whole.")
    ] = False,
    name: Annotated[
        str, typer.Option(envvar="GLASSLOG_RUN_NAME", help="What the run and its journal are called.")
    ] = "run",
    dataset: Annotated[
        list[str] | None,
        typer.Option(
            envvar="GLASSLOG_RUN_DATASETS",
            help="A data set it trains on, by its statement or records root; again for more.",
        ),
    ] = None,
    data_order: Annotated[
        str | None, typer.Option(envvar="GLASSLOG_RUN_DATA_ORDER", help="Digest of the order in which its data come.")
    ] = None,
    seed: Annotated[int | None, typer.Option(envvar="GLASSLOG_RUN_SEED", help="The seed it starts from.")] = None,
    hyperparameter: Annotated[
        list[str] | None,
        typer.Option(envvar="GLASSLOG_RUN_HYPERPARAMETERS", help="One more that is committed, NAME=VALUE."),
    ] = None,
    base: Annotated[
        str | None, location_option("The base model; by default the one that a transformers model reports.")
    ] = None,
    data: Annotated[
        list[str] | None, location_option("A training dataset, hashed first; repeatable.", dataset=True)
    ] = None,
) -> None:
    """Run a PyTorch training and record its every optimizer step, with no code changed.

    A program that trains several models has a run for each. What is committed of a run stands in its journal;
    `publish` and `attest run` publish from it. If nothing was recorded, a warning says why. The exit status is the
    command's.

    Example: glasslog record --base hf://HuggingFaceTB/SmolLM2-135M-Instruct --data train.jsonl -- python train.py
    """
    if level not in (0, 2):
        raise OperatingError("RECORD-07", f"there is no level {level}")
    options: dict[str, Any] = {
        "level": level, "every": every, "seconds": seconds, "seed": seed, "hyperparameters": _pairs(hyperparameter),
    }  # fmt: skip
    _check_start(folder, name, options | _data(dataset, data_order))
    check_command(command)
    inputs = RunInputs()
    if base is not None or data:
        from glasslog_api.run_inputs import measure_inputs

        with show_stages() as on_progress:
            inputs = measure_inputs(base, data or (), folder, on_progress, lambda line: _note(f"glasslog: {line}"))
    options |= _data(dataset, data_order, [measured.root for measured in inputs.datasets])
    _check_start(folder, name, options)
    launch(command, {
        **options, "folder": str(folder.absolute()), "shared_name": name, "gradients": gradients,
        "optimizer_state": optimizer_state, "gather": gather, "inputs": inputs.to_value(folder.absolute()),
    })  # fmt: skip


def _note(line: str) -> None:
    typer.echo(line, err=True)


def _pairs(texts: list[str] | None) -> dict[str, str]:
    pairs = [text.partition("=") for text in texts or []]
    for key, sign, value in pairs:
        if not key or not sign:
            raise OperatingError("RECORD-11", f"{(key + value)[:80]!r} has no name and value")
    return {key: value for key, _, value in pairs}


def _data(datasets: list[str] | None, order: str | None, measured: Sequence[bytes] = ()) -> dict[str, Any]:
    """Return what a run says of its data, as options of the recorder that JSON can carry."""
    digests = [(resource.digest or {})[RECORDS] for resource in _find("datasets", datasets or ())]
    roots = [digest.hex() for digest in digests if isinstance(digest, bytes)]
    roots += [root.hex() for root in measured if root.hex() not in roots]
    found: dict[str, Any] = {"environment": {DATASETS: " ".join(roots)}} if len(roots) > 1 else {}
    if len(roots) == 1:
        found["dataset"] = roots[0]
    if order is not None:
        found["data_order"] = _digest(order, "RECORD-10", "the order").hex()
    return found


def _check_start(folder: Path, name: str, options: dict[str, Any]) -> None:
    """Refuse now what no run could begin with: later it would only cost the record."""
    try:
        Recorder(folder, name, **read_options(options)).start.encode()
    except ProtocolError as error:
        raise OperatingError("RECORD-06", f"a run cannot begin with this: {error}") from error


def show_journal(
    path: Annotated[Path, typer.Argument(help="A file that the recorder wrote, or the folder of several.")],
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Verify journals offline and say what their chains show, and of which weights."""
    if not path.is_dir():
        journal = read_journal(path)
        typer.echo(json_text.dumps(describe_journal(journal)) if json else "\n".join(_lines(journal)))
        return
    journals = {one.name: read_journal(one) for one in list_journals(path)}
    if json:
        runs = [{"file": name, **describe_journal(journal)} for name, journal in journals.items()]
        typer.echo(json_text.dumps({"runs": runs}))
        return
    typer.echo(describe_runs([journal.chain.start for journal in journals.values()]))
    for name, journal in journals.items():
        typer.echo("\n  ".join([f"{name}:", *_lines(journal)]))


def _lines(journal: Journal) -> list[str]:
    end = journal.end
    claim = describe_claim(journal.chain.start, end)
    run = f"run {end.run.hex()}, level L{int(end.level)}: {claim}; head {end.head.hex()}"
    lines = [describe_counts(end.counts), run]
    lines += [f"after step {step}: {reason}" for reason, step in list(journal.unrecorded.items())[:REASONS_MAX]]
    return lines if end.closed else [*lines, f"not closed; {journal.torn} bytes at the end are torn"]


def describe_journal(journal: Journal) -> dict[str, object]:
    """Return what a journal shows, for ``--json``."""
    end, start = journal.end, journal.chain.start
    counts = {name: getattr(end.counts, name) for name in end.counts.__dataclass_fields__}
    return {
        "run": end.run.hex(), "level": int(end.level), "head": end.head.hex(), "lastStep": end.last_step,
        "params": end.params.hex() if end.params else None, "segments": end.segments, "closed": end.closed,
        "everyUpdateCommitted": end.every_update_committed, "tornBytes": journal.torn, "counts": counts,
        "name": start.name, "worldSize": start.world_size, "rank": start.rank,
        "weights": start.environment.get(WEIGHTS), "notWatched": start.environment.get(UNWATCHED),
        "unrecorded": [{"afterStep": step, "reason": reason} for reason, step in journal.unrecorded.items()],
        "sameRunAs": start.environment.get(SAME_RUN),
    }  # fmt: skip


@with_destination
def attest_run(
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal, or the folder of several.")],
    dataset: Annotated[
        list[str] | None,
        typer.Option(help="A data set it was trained on, by its statement or records root; again for more."),
    ] = None,
    parent: Annotated[
        str | None,
        location_option("The base model: its attestation, its content root, or its weights.", metavar="MODEL"),
    ] = None,
    publish: Annotated[list[str] | None, publish_option()] = None,
    follow: Annotated[
        bool, typer.Option("--follow", help="Send each segment as it ends, until the run is closed. Needs a spool.")
    ] = False,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    to: Destination,
) -> None:
    """State a training run and its segments, from its journal: the same statements whenever this is called.

    Of a folder, every run is stated: not ranks that rank 0 speaks for, nor models without a step. With --parent,
    initial weights that are a cast, tied or adapted copy of the base are also attested as derived from it.
    """
    if unknown := [one for one in publish or [] if one not in PUBLISHABLE]:
        raise OperatingError("RECORD-08", f"{unknown[0]!r} cannot be published")
    places = Places(log, policy, to.node, to.token_file, to.spool)
    datasets = tuple(_find("datasets", dataset or (), places))
    cited, base = (None, None) if parent is None else _read_parent(parent, places)
    facts = RunDetails(publish=publish or (), datasets=datasets, parent=cited)
    if not follow:
        journals = {file: read_journal(file) for file in list_journals(path)}
        if not to.as_json:
            _tell(path, journals)
        statements, starts = list[Statement](), list[Statement]()
        for file, journal in journals.items():
            if not path.is_dir() or _is_stated(journal):
                statements += journal_statements(journal, facts)
                starts += _link_start(file, base)
        if not statements:
            raise OperatingError("RECORD-12", f"no run in {path} has a step")
        emit([*statements, *starts], to, apart=True)  # last, because programs address the others by position
        return
    if to.spool is None or to.show_public or to.output is not None:
        raise OperatingError("RECORD-09", "--follow sends through a spool alone")
    _follow(path, facts, base, to)


def _read_parent(word: str, places: Places) -> tuple[Resource, Weights | bytes]:
    """Return how a run cites its base model, and the base's weights or else its content root."""
    from glasslog.predicates.pinning import pin_base
    from glasslog_api.run_inputs import measure_base
    from glasslog_api.statement_lookup import find_statements
    from glasslog_lab.derivation.weights import Weights
    from glasslog_lab.locations import is_url, resolve
    from glasslog_lab.weights.containers import is_weights

    path = Path(word)
    is_local = bool(word) and (os.path.isdir(path) or (os.path.isfile(path) and is_weights(path.name)))  # noqa: PTH112, PTH113  raise nothing
    if not (is_local or is_url(word)) or find_statements(word, places) is not None:
        (cited,) = _find("parent", [word], places)
        return cited, cast("bytes", (cited.digest or {})[TENSORS])
    location = resolve(word, weights_only=True)
    with show_stages() as on_progress:
        root, measured = measure_base(location, on_progress)
    pin = location.pin
    is_pinned = pin is not None and pin.kind == "model"
    cited = pin_base(pin.repository, pin.commit, root) if pin and is_pinned else Resource(digest={TENSORS: root})
    return cited, Weights(location, measured)


def _link_start(journal: Path, base: Weights | bytes | None) -> list[Statement]:
    """Return the attestation that derives a run's initial weights from its base, if it needs one and that verifies."""
    if base is None:
        return []
    from glasslog_lab.derivation.linking import link_start

    try:
        start = link_start(journal, base)
    except OperatingError as error:
        if error.code not in ("MODEL-11", "MODEL-12"):
            raise
        _note(f"Warning: the initial weights are not linked to --parent: {error}")
        return []
    for line in start.lines:
        _note(line)
    return [] if start.statement is None else [start.statement]


def _tell(path: Path, journals: dict[Path, Journal]) -> None:
    """Say which weights the statements speak of, and which were not watched."""
    if path.is_dir():
        typer.echo(describe_runs([one.chain.start for one in journals.values()]), err=True)
    for file, one in journals.items():
        left_out = "" if not path.is_dir() or _is_stated(one) else " (not stated)"
        typer.echo(f"{file.name}: {describe_claim(one.chain.start, one.end)}{left_out}", err=True)


def _is_stated(journal: Journal) -> bool:
    return SAME_RUN not in journal.chain.start.environment and journal.end.last_step > 0


def _follow(path: Path, facts: RunDetails, base: Weights | bytes | None, to: Destination) -> None:
    """Emit what growing journals come to have. Begun again it states the same, which the spool and the node know."""
    tails, begun = dict[Path, JournalTail](), set[Path]()
    while True:
        made: list[Statement] = []
        here = list_journals(path)
        for one in here:
            tail = tails.setdefault(one, JournalTail(one))
            ended = tail.poll()
            if tail.journal is None or (path.is_dir() and SAME_RUN in tail.journal.chain.start.environment):
                continue
            start = tail.journal.chain.start
            if one not in begun:
                if base is not None and not ended and not read_states(one):
                    continue  # the first tensor list is written just after the start
                made += [*_link_start(one, base), run_statement(start, facts)]
            begun.add(one)
            made += [segment_statement(start, segment, records) for segment, records in ended]
        if made:
            emit(made, to, apart=True)
        if all((journal := tails[one].journal) is not None and journal.end.closed for one in here):
            return
        if not made:
            time.sleep(FOLLOW_SECONDS)


@with_destination
def replay(
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal.")],
    function: Annotated[str, typer.Argument(help="module:function that re-executes steps.")],
    beacon: Annotated[str, typer.Option(help="Hexadecimal: the root of a checkpoint published after the run's head.")],
    count: Annotated[int, typer.Option(help="How many segments.")] = 1,
    tolerance: Annotated[float, typer.Option(help="Greatest deviation that is not divergence.")] = 0.0,
    note: Annotated[str, typer.Option(help="How it was done, in words.")] = "",
    to: Destination,
) -> None:
    """Re-execute random segments of a run, say whether they come out the same, and state that as a finding."""
    chosen_by = _digest(beacon, "REPLAY-03", "the beacon")
    journal = read_journal(path)
    outcome = replay_run(journal, load_function(function), beacon=chosen_by, count=count, tolerance=tolerance)
    recorded = {key: text for key, text in journal.chain.start.environment.items() if key not in KEYS}
    same = describe_environment() == recorded
    said = replay_statement(journal, outcome, same_environment="same" if same else "different", note=note)
    where = "" if outcome.first_diverged is None else f" at step {outcome.first_diverged}"
    chance = format_probability(outcome.detection)
    typer.echo(f"{outcome.state}{where}: {len(outcome.sampled)} of {outcome.segments} segments replayed", err=True)
    typer.echo(f"one bad segment among them would have been found with probability {chance}", err=True)
    emit([said], to)
    if outcome.state not in ("exact", "within-tolerance"):
        raise typer.Exit(EXIT_DIVERGED)


def _find(field: str, words: Sequence[str], places: Places | None = None) -> list[Resource]:
    """Return the datasets or the parent of a run, each by its root, and by its attestation's id if known."""
    references, found = References(places or Places()), list[Resource]()
    algorithm = RECORDS if field == "datasets" else TENSORS
    for word in words:
        for one in references.refer(TrainingRun, field, word, many=field == "datasets", digits=algorithm):
            if algorithm not in (one.digest or {}):
                raise OperatingError("RECORD-10", f"{word[:80]!r} gives no root, which is 32 bytes")
            digests = {key: value for key, value in (one.digest or {}).items() if key in (algorithm, STATEMENT)}
            found.append(Resource(digest=digests))  # a name may be a secret
    return found


def _digest(text: str, code: str, what: str) -> bytes:
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32:
        raise OperatingError(code, f"{what} {text[:80]!r} is not 32 bytes in hexadecimal")
    return digest

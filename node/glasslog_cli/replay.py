"""``glasslog replay``: re-run sampled segments of a training run (specs/protocol/custody.md, C10, C18)."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Collection
from dataclasses import dataclass
from decimal import ROUND_DOWN, Context
from functools import partial
from itertools import groupby
from math import isfinite
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.index.index_location import IndexLocation, locate_index
from glasslog_artifacts.files.locations import is_index_url, resolve
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_destination, without_environment
from glasslog_cli.attest.run import parse_digest
from glasslog_cli.options import location_option, with_headings, with_options
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_lab.recorder.attestations import replay_statement
from glasslog_lab.recorder.environment import KEYS, SAME_RUN, describe_environment
from glasslog_lab.recorder.journal import Journal, list_journals, read_journal, read_start
from glasslog_lab.recorder.replay.plan import UnableError
from glasslog_lab.recorder.replay.segments import ReplayOutcome, draw_sample, load_function, replay_run, replay_sample
from glasslog_lab.recorder.resume_words import add_resume_words

if TYPE_CHECKING:
    from glasslog_lab.recorder.kit import Kit
    from glasslog_lab.recorder.replay.job_kits import JobKits

EXIT_DIVERGED = 1
_TIMEOUT_SECONDS = 86_400
_NEEDS_FILES = "a replay reads local files"
_NAMES_MAX = 2  # a folder with more inputs is shown as one line
Sameness = Literal["same", "different", "unknown"]


@dataclass(frozen=True, slots=True)
class _Options:
    beacon: Annotated[
        str | None,
        typer.Option(
            help="The log root, in hexadecimal, that seeds the choice of segments. Default: the first one after the "
            "run's last segment."
        ),
    ] = None
    count: Annotated[int, typer.Option(help="The number of segments to replay.")] = 1
    tolerance: Annotated[float, typer.Option(help="The largest deviation that still counts as a match.")] = 0.0
    note: Annotated[str, typer.Option(help="A free-text note on how the replay was done.")] = ""
    publisher: Annotated[
        str | None, typer.Option(metavar="NAME", help="Whose run it is, if several publishers have attested it.")
    ] = None
    log: Annotated[
        str | None, typer.Option(metavar="PATH|URL", help="The log that has the run. Default: the node's.")
    ] = None
    policy: Annotated[Path | None, typer.Option(help="The trust policy for that log.")] = None
    kit: Annotated[
        Path | None, typer.Option(help="The first job's replay kit. Default: the one beside the journal.")
    ] = None
    base: Annotated[
        list[str] | None,
        location_option("The base model, or another model that the run loaded. Default: your Hugging Face cache."),
    ] = None
    data: Annotated[
        list[str] | None,
        location_option("A training dataset, another input, or the URL of a dataset's index.", dataset=True),
    ] = None
    checkpoints: Annotated[
        list[Path] | None, typer.Option(help="A folder with the lab's checkpoints. Default: where the run saved them.")
    ] = None
    from_start: Annotated[
        bool, typer.Option("--from-start", help="Replay from the job's first step, not the nearest checkpoint.")
    ] = False
    run_code: Annotated[
        str | None,
        typer.Option(metavar="KIT_DIGEST", help="Consent to running the code of the run's kits, by their digest."),
    ] = None
    sandbox: Annotated[
        str | None, typer.Option(metavar="bubblewrap|COMMAND", help="The sandbox in which the lab's code runs.")
    ] = None
    no_sandbox: Annotated[
        bool, typer.Option("--no-sandbox", help="Run the lab's code with your own access to files and the network.")
    ] = False
    timeout: Annotated[
        int | None, typer.Option(min=1, help="Seconds after which the lab's command is ended. Default: one day.")
    ] = None


_COMMAND_OPTIONS = "kit base checkpoints from_start run_code sandbox no_sandbox timeout"


def _replay(
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal, or its records folder.")],
    function: Annotated[
        str | None,
        typer.Argument(help="A function that re-executes steps, as module:function. Default: the recorded command."),
    ] = None,
    pack: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="As the lab: run nothing, and copy what an examiner needs into this new folder. Name the run's "
            "inputs with --data and --base.",
        ),
    ] = None,
    options: _Options,
    to: Destination,
) -> None:
    """Re-run randomly chosen segments of a training run, and attest whether they match the record.

    The recorded command is the lab's code. Without --run-code it is only shown, and nothing runs.

    Exit status: 0 all replayed segments match, 1 otherwise.
    """
    from glasslog_api.attest.publisher_references import cite_replayed
    from glasslog_api.replay.datasets import match_datasets

    if pack is not None:
        if function is not None or options.run_code is not None or to.show_public or to.output is not None or to.wait:
            fact = "--pack only copies files, so it takes no function, --run-code, --output, --dry-run or --wait"
            refuse("REPLAY-08", fact, "leave those out")
        _pack(_find_journal(path), pack, options, to)
        return
    if not (isfinite(options.tolerance) and options.tolerance >= 0):
        refuse("REPLAY-08", "the tolerance is negative or not finite", "give a positive --tolerance, or none")
    given = None if options.beacon is None else parse_digest(options.beacon, "REPLAY-03", "the beacon")
    check_destination(to)
    path = _find_journal(path)
    journal = read_journal(path)
    if function is None:
        outcome, same, roots = _replay_command(path, journal, given, options, to)
    else:
        if unused := [name for name in _COMMAND_OPTIONS.split() if getattr(options, name)]:
            fact = f"--{unused[0].replace('_', '-')} does not apply to a replay function, which runs in this process"
            refuse("REPLAY-08", fact, "leave out the option or the function")
        beacon = _choose_beacon(journal, given, options, to, is_strict=given is None)
        data, stored = _resolve_data(options), _list_stored_indexes(options)
        roots = match_datasets(path, data, print_error, stored=stored) if options.data else ()
        outcome = replay_run(
            journal, load_function(function), beacon=beacon, count=options.count, tolerance=options.tolerance
        )
        found, recorded = describe_environment(), journal.chain.start.environment
        same = "same" if all(key in KEYS or found.get(key) == text for key, text in recorded.items()) else "different"
    _print_outcome(outcome)
    statement = replay_statement(journal, outcome, same_environment=same, note=options.note, data_roots=roots)
    emit([cite_replayed(statement, to.node, options.publisher, print_error)], without_environment(to))
    if outcome.state not in ("exact", "within-tolerance"):
        raise typer.Exit(EXIT_DIVERGED)


replay = with_headings({"The recorded command": _COMMAND_OPTIONS})(
    with_destination(with_options(_replay, "options", _Options))
)


def _pack(path: Path, folder: Path, options: _Options, to: Destination) -> None:
    from glasslog_api.replay.pack import pack_run

    packed = pack_run(
        path,
        folder,
        kit_folder=options.kit,
        models=_resolve_models(options),
        data=_resolve_data(options),
        stored_indexes=_list_stored_indexes(options),
        checkpoints=options.checkpoints or (),
        as_is=to.as_is,
        on_note=print_error,
    )
    step = format_command("replay", folder, base=packed.models, data=packed.data, checkpoints=packed.checkpoints)
    value = {"pack": str(folder), "files": packed.files, "bytes": packed.size, "steps": packed.steps, "replay": step}
    lines = [
        f"Packed the run into {folder}: {packed.files:,} files, {packed.size:,} bytes",
        f"Checkpoints of steps: {', '.join(map(str, packed.steps)) or 'none, so a replay starts at step 1'}",
        "It reveals the run's code, checkpoints and inputs, and the secrets of the packed datasets.",
        f"Next: publish the run, and send the pack in confidence. The examiner adds --node or --log to: {step}",
    ]
    print_result(value, lines, json=to.as_json)


def _find_journal(path: Path) -> Path:
    found = list_journals(path)
    runs = [journal for journal in found if SAME_RUN not in read_start(journal).environment] or found
    if len(runs) > 1:
        refuse("REPLAY-08", f"{path} has {len(runs)} runs", f"name the journal of one, such as {runs[0]}")
    return runs[0]


def _choose_beacon(
    journal: Journal, given: bytes | None, options: _Options, to: Destination, *, is_strict: bool
) -> bytes:
    """Return the beacon, and check the journal against the log. Without ``is_strict``, a failed check only warns."""
    from glasslog_api.replay.beacon import find_beacon

    try:
        logged = find_beacon(journal, log=options.log, policy=options.policy, node=to.node, publisher=options.publisher)
    except OperatingError as error:
        if is_strict or given is None:
            raise
        print_error(f"warning: the journal was not confirmed by the log: {error.fact}")
        return given
    if given is not None:
        return given
    if logged is None:
        refuse("REPLAY-09", "no log is known from which to take the beacon")
    if not (journal.segments and journal.segments[-1][0].closed):
        fact = "the run has not ended, so a later segment could follow any beacon"
        refuse("REPLAY-09", fact, "wait for its end; if it was killed for good, give the log's root with --beacon")
    print_error(f"the journal matches the log; beacon {logged.hex()}")
    return logged


def _replay_command(
    path: Path, journal: Journal, given: bytes | None, options: _Options, to: Destination
) -> tuple[ReplayOutcome, Sameness, tuple[bytes, ...]]:
    from glasslog_api.replay.beacon import list_named_models
    from glasslog_api.replay.datasets import find_copies, list_roots
    from glasslog_api.replay.models import are_models_named, list_model_files
    from glasslog_lab.derivation.run_states import Run
    from glasslog_lab.recorder.replay.command import CommandReplay
    from glasslog_lab.recorder.replay.job_kits import JobKits
    from glasslog_lab.recorder.replay.kit_staging import list_data_files
    from glasslog_lab.recorder.replay.sandbox import check_sandbox

    if options.sandbox is not None and options.no_sandbox:
        refuse("REPLAY-08", "--sandbox and --no-sandbox contradict each other", "give only one")
    kits = JobKits(path, journal, options.kit, options.checkpoints or ())
    is_allowed = options.run_code == kits.digest and (options.sandbox is not None or options.no_sandbox)
    if not is_allowed:
        _print_kits(kits)
    beacon = _choose_beacon(journal, given, options, to, is_strict=True)
    sampled = draw_sample(journal, beacon, options.count)
    models, data = _resolve_models(options), _resolve_data(options)
    found = kits.find_inputs([*models, *data], print_error)
    data_files = list_data_files(found, models, data)
    copies = find_copies(path, data, print_error, data_files, _list_stored_indexes(options))
    model_files = list_model_files(((name, copy) for name, copy in found if copy not in data_files), models)
    list_named = partial(
        list_named_models, journal, log=options.log, policy=options.policy, node=to.node, publisher=options.publisher
    )
    is_confirmed = bool(copies) and are_models_named(Run(path, journal), model_files, list_named, print_error)
    for copy in copies:
        kits.add_shards(found, copy.place, copy.files)
    replayer = CommandReplay(
        path=path,
        journal=journal,
        kits=kits,
        inputs=[*models, *data],
        sandbox=options.sandbox,
        timeout=options.timeout or _TIMEOUT_SECONDS,
        tolerance=options.tolerance,
        from_start=options.from_start,
        on_note=print_error,
    )
    if not is_allowed:
        for index in sampled:
            try:
                list(replayer.prepare(index))
            except UnableError as error:
                _print_reason(f"segment {index + 1} would be unable: {error.reason}", error.detail)
        fact = "a replay runs the lab's code, and needs your consent"
        if options.run_code is not None:
            is_other = options.run_code != kits.digest
            fact = "--run-code is not the digest shown above" if is_other else "consent needs --sandbox or --no-sandbox"
        step = f"read the kit's files, then run `{_format_next(path, kits.digest, options, to)}`"
        refuse("REPLAY-07", f"nothing was run: {fact}", step)
    check_sandbox(options.sandbox)
    outcome = replay_sample(journal, replayer.replay, beacon, options.count, options.tolerance)
    same: Sameness = "unknown" if replayer.different is None else "different" if replayer.different else "same"
    return outcome, same, list_roots(copies) if is_confirmed else ()


def _resolve_models(options: _Options) -> list[Path]:
    return [resolve(where, weights_only=True).require_path(_NEEDS_FILES) for where in options.base or ()]


def _resolve_data(options: _Options) -> list[Path]:
    inputs = [where for where in options.data or () if not is_index_url(where)]
    return [resolve(where, "dataset").require_path(_NEEDS_FILES) for where in inputs]


def _list_stored_indexes(options: _Options) -> list[IndexLocation]:
    return [locate_index(where) for where in options.data or () if is_index_url(where)]


def _format_next(path: Path, digest: str, options: _Options, to: Destination) -> str:
    """Return this command with consent added."""
    named: dict[str, Any] = {
        name: getattr(options, name) for name in _Options.__annotations__ if getattr(options, name)
    }
    named |= {"count": None if options.count == 1 else options.count, "run_code": digest}
    named["sandbox"] = None if options.no_sandbox else options.sandbox or "bubblewrap"
    named |= {name: getattr(to, name) for name in ("output", "spool", "node", "token_file", "wait", "author", "as_is")}
    named |= {"json": to.as_json, "dry_run": to.show_public, "waive": to.waive}
    named |= {name: tuple(named[name]) for name in ("base", "data", "checkpoints", "waive") if named.get(name)}
    return format_command("replay", path, **named)


def _print_kits(kits: JobKits) -> None:
    """Print all that can run. For a later job, a file or input is listed only if no earlier job had that content."""
    shown = set[object]()
    for folder, kit in kits.kits.items():
        print_error(f"kit      {folder}")
        if len(kits.kits) == 1:
            print_error(f"digest   {kits.digest}")
        _print_kit(kit, shown)
        shown |= {*kit.files.items(), *kit.inputs.items()}
    if len(kits.kits) > 1:
        print_error(f"The digest covers all {len(kits.kits)} kits. Later ones list only their new and changed files.")
        print_error(f"digest   {kits.digest}")


def _print_kit(kit: Kit, shown: Collection[object]) -> None:
    print_error(f"command  {shlex.join(kit.command)}")
    if kit.resume_with:
        print_error(f"resume   {shlex.join(add_resume_words(kit.command, kit.resume_with, 'FOLDER/CHECKPOINT'))}")
    for name, value in kit.environment.items():
        print_error(f"variable {name}={shlex.quote(value)}")
    for name, data in kit.files.items():
        if (name, data) not in shown:
            print_error(f"file     {name} ({len(data):,} bytes)")
    inputs = [name for name, file in kit.inputs.items() if (name, file) not in shown]
    for parent, group in groupby(sorted(inputs, key=posixpath.split), posixpath.dirname):
        sizes = {name: kit.inputs[name].size for name in group}
        is_long = len(sizes) > _NAMES_MAX
        if is_long:
            print_error(f"inputs   {parent}: {count_of(len(sizes), 'file')}, {sum(sizes.values()):,} bytes")
        for name, size in sizes.items():
            if name.endswith((".py", ".sh")):
                print_error(f"code     {name} ({size:,} bytes) is an input, not in the kit: read your copy too")
            elif not is_long:
                print_error(f"input    {name} ({size:,} bytes)")
    for name in (name for name in kit.unbound if (name, kit.inputs.get(name)) not in shown):
        print_error(
            f"unbound  {name}: {'only its name and size are' if name in kit.inputs else 'it is not'} in the kit"
        )


def _print_reason(line: str, detail: str) -> None:
    print_error(line)
    for part in filter(str.strip, detail.splitlines()):
        print_error(f"  | {part}")


def _print_outcome(outcome: ReplayOutcome) -> None:
    for segment in outcome.outcomes:
        bound = "" if segment.bound is None else f"the largest difference is {segment.bound:.3g}"
        if facts := "; ".join(filter(None, (segment.reason, bound))):
            _print_reason(f"segment {segment.index + 1}: {segment.state}: {facts}", segment.detail)
    where = "" if outcome.first_diverged is None else f" at step {outcome.first_diverged}"
    replayed = sum(segment.state != "unable" for segment in outcome.outcomes)
    print_error(f"{outcome.state}{where}: {replayed} of {outcome.eligible} segments replayed")
    if not replayed or outcome.detection == 1:  # a replay of every segment is no sample
        return
    chance = Context(prec=3, rounding=ROUND_DOWN).divide(*outcome.detection.as_integer_ratio())
    print_error(f"this sample catches one falsified segment with probability {chance:f}")

"""``glasslog replay``: re-run sampled segments of a training run (specs/protocol/custody.md, C10)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.output import print_error
from glasslog_cli.publish.destination import Destination, emit, with_destination
from glasslog_cli.publish.training_run import parse_digest
from glasslog_lab.recorder._attestations import (
    format_probability,
    replay_statement,
)
from glasslog_lab.recorder._environment import (
    KEYS,
    describe_environment,
)
from glasslog_lab.recorder._journal import read_journal
from glasslog_lab.recorder._replay import load_function, replay_run

EXIT_DIVERGED = 1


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

    chosen_by = parse_digest(beacon, "REPLAY-03", "the beacon")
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

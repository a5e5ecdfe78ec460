"""``coins pick`` and ``coins quality``: what a lab does with a key, beside serving (specs/coins.md, B8 and B9)."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.lab.emit import AsJson
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import print_json
from glasslog_host.commands import spell_command
from glasslog_host.errors import refuse
from glasslog_host.files import write_whole
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.plan import INPUTS
from glasslog_lab.datasets.options import Notes

EXIT_UNKNOWN = 3


def pick(
    versions: Annotated[
        list[str] | None,
        location_argument("Two versions of a dataset, record by record; none for labels.", dataset=True),
    ] = None,
    plan: Annotated[Path, typer.Option(help=f"The plan's folder, whose {INPUTS} numbers the coins.")] = Path("plan"),
    key: Annotated[
        Path | None, typer.Option(help="The key's file. Left out: write down what coins will pick between.")
    ] = None,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Where to write what was picked, one record a line.")
    ] = None,
    as_json: AsJson = False,
) -> None:
    """Let the coins pick: the answer to each input of a plan, or the version of each record to publish."""
    from glasslog_lab.coins.picking import answer_inputs, list_choices, pick_versions
    from glasslog_lab.locations import as_location

    pair, notes = [as_location(version, "dataset") for version in versions or []], Notes()
    if len(pair) not in {0, 2}:
        refuse("COINS-11", f"{len(pair)} version of a data set is given", "name both versions; none for labels")
    if key is None:
        if not pair:
            refuse("FILE-01", "no key is named", "add --key coins.key, the file that `glasslog coins new` wrote")
        listed = list_choices(pair[0], pair[1], plan, notes)
        _tell_notes(notes)
        step = spell_command(
            "coins", "new", plan=plan, use="dataset", model="ROOT", institute="NAME", vault="VAULT", node="CONFIG"
        )
        told = f"{plan / INPUTS}: {listed.chosen} choices in {listed.records} records. Next, make the key"
        told += f", with your own for the capitals: {step}"
        _tell({"inputs": str(plan / INPUTS), "records": listed.records, "choices": listed.chosen}, told, as_json)
        return
    if output is None:
        refuse("EMIT-01", "nothing says where to write what is picked", "add -o FILE")
    found = ServingKey.read(key)
    if pair:
        picked = pick_versions(found, pair[0], pair[1], plan, output, notes)
        _tell_notes(notes)
        told = f"{output}: {picked.records} records to publish, {picked.chosen} picked by coins. Keep both versions, "
        _tell(
            {"output": str(output), "records": picked.records, "choices": picked.chosen},
            told + "and the other one to yourself",
            as_json,
        )
        return
    lines = list(answer_inputs(found, plan))
    write_whole(output, lines)
    _tell({"output": str(output), "choices": len(lines)}, f"{output}: {len(lines)} answers, picked by coins", as_json)


def quality(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    key: Annotated[Path, typer.Argument(help="The key's file. What is measured is written into it.")],
    model: Annotated[str, location_argument("Your model, also by its Hub name or its server's HTTP address.")],
    tasks: Annotated[Path, typer.Argument(help="Your tasks: objects with `prompt` and `answer`, one a line.")],
    rounds: Annotated[int, typer.Option(min=1, help="How often each task is answered, with the key and without.")] = 8,
    temperature: Annotated[float, typer.Option(min=0.01, help="At which temperature you serve.")] = 1.0,
    length: Annotated[int, typer.Option(min=1, help="How many tokens an answer may have.")] = 128,
    tokenizer: Annotated[
        str | None, location_option("With an address: the model's tokenizer, also by its Hub name.")
    ] = None,
    name: Annotated[
        str | None, typer.Option(help="With an address: the model's name there. [default: its first]")
    ] = None,
    interface_token: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With an address: the file of the token that lets you in.")
    ] = None,
    as_json: AsJson = False,
) -> None:
    """Measure what your answers lose under a key: your model answers your own tasks with and without it.

    Status: 0 measured, 3 the answers do not show that they were given under the key, so nothing was written.
    """
    from glasslog_lab.coins.asking import read_token
    from glasslog_lab.coins.own_model import LoadedModel, ServedModel
    from glasslog_lab.coins.quality import measure_quality, read_tasks

    found, notes = ServingKey.read(key), Notes()
    found.require("text")
    asked = read_tasks(tasks, notes)
    _tell_notes(notes)
    if model.startswith(("http://", "https://")):
        if tokenizer is None:
            refuse("COINS-21", "nothing says how the model cuts text into tokens", "add --tokenizer NAME or its folder")
        token = None if interface_token is None else read_token(interface_token)
        answering: LoadedModel | ServedModel = ServedModel(
            model, name, tokenizer, token=token, temperature=temperature, length=length
        )
    else:
        answering = LoadedModel(model, found, temperature=temperature, length=length)
    measured = measure_quality(found, answering, asked, rounds, _tell_round)
    if measured.lacks_baseline:
        fact = f"the server also watermarks requests that ask for no watermark (z = {measured.baseline_lean:.1f})"
        refuse("COINS-23", fact, "measure on a private vLLM server started with GLASSLOG_COINS_TRUST_REQUESTS=1")
    if measured.is_under_key:
        found.note_quality(key, f"{datetime.now(UTC):%Y-%m-%d}: {measured.summary()}")
    lines = measured.lines()
    if measured.is_under_key:
        lines.append(f"{key} has the result")
    else:
        step = "see that the server has this very key, or add tasks with longer answers"
        lines.append(f"{key} stays as it is. Next: {step}")
    _tell(measured.describe(), "\n".join(lines), as_json)
    if not measured.is_under_key:
        raise typer.Exit(EXIT_UNKNOWN)


def _tell_notes(notes: Notes) -> None:
    """Say how files were taken, where that is a matter of opinion."""
    notes.new = True  # nothing here was read by the first release's rules
    for line in notes.lines():
        typer.echo(line, err=True)


def _tell_round(done: int, of: int) -> None:
    typer.echo(f"round {done} of {of}", err=True)


def _tell(members: dict[str, object], text: str, as_json: bool) -> None:
    if as_json:
        print_json(members)
    else:
        typer.echo(text)

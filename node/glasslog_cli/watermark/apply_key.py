"""``glasslog watermark apply`` and ``watermark evaluate`` (specs/protocol/watermark.md, B8 and B9)."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.options import ReaderNotes
from glasslog_cli.options import ApiTokenFile, JsonFlag, location_argument, location_option
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import INPUTS

EXIT_UNKNOWN = 3


def apply(
    versions: Annotated[
        list[str] | None,
        location_argument(
            "Two versions of a dataset, with the same records in the same order. Omit them for labels.", dataset=True
        ),
    ] = None,
    plan: Annotated[
        Path, typer.Option(help=f"The test plan: a folder whose {INPUTS} lists the alternatives for the key to pick.")
    ] = Path("plan"),
    key: Annotated[
        Path | None, typer.Option(help="The watermark key. Without it, the alternatives are only written to the plan.")
    ] = None,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Where to write the chosen labels or records, as JSONL.")
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Watermark labels or a dataset.

    The key chooses between two candidate labels for each input of the plan, or between two versions of each record.
    Text is watermarked while you serve it, with SynthID-Text sampling, and does not need this command.
    """
    from glasslog_artifacts.files.locations import as_location
    from glasslog_lab.detection.watermark.label_and_dataset_watermarking import (
        answer_inputs,
        list_choices,
        pick_versions,
    )

    pair, notes = [as_location(version, "dataset") for version in versions or []], ReaderNotes()
    if len(pair) not in {0, 2}:
        refuse("COINS-11", f"2 dataset versions are needed, not {len(pair)}", "give both versions, or none for labels")
    if key is None:
        if not pair:
            refuse(
                "FILE-01", "no watermark key is given", "add --key FILE, the file that `glasslog watermark init` wrote"
            )
        listed = list_choices(pair[0], pair[1], plan, notes)
        _print_notes(notes)
        step = format_command(
            "watermark", "init", plan=plan, use="dataset", model="ROOT", institute="NAME", vault="VAULT", node="CONFIG"
        )
        choices, records = count_of(listed.chosen, "choice"), count_of(listed.records, "record")
        text = f"{plan / INPUTS}: {choices} in {records}. Next, create the key"
        text += f", replacing the words in capitals: {step}"
        print_result(
            {"inputs": str(plan / INPUTS), "records": listed.records, "choices": listed.chosen}, [text], json=as_json
        )
        return
    if output is None:
        refuse("EMIT-01", "no output file is given", "add -o FILE")
    found = ServingKey.read(key)
    if pair:
        picked = pick_versions(found, pair[0], pair[1], plan, output, notes)
        _print_notes(notes)
        text = f"{output}: {count_of(picked.records, 'record')} to publish, {picked.chosen} of them chosen by the key. "
        print_result(
            {"output": str(output), "records": picked.records, "choices": picked.chosen},
            [text + "Keep both versions, and keep the unpublished records private"],
            json=as_json,
        )
        return
    lines = list(answer_inputs(found, plan))
    write_output(output, lines)
    print_result(
        {"output": str(output), "choices": len(lines)},
        [f"{output}: {len(lines)} labels, chosen by the key"],
        json=as_json,
    )


def evaluate(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    key: Annotated[Path, typer.Argument(help="The watermark key. The result is saved in this file.")],
    model: Annotated[str, location_argument("Your model. A Hub name or your server's HTTP address also works.")],
    tasks: Annotated[Path, typer.Argument(help="Your tasks: a JSONL file with `prompt` and `answer` fields.")],
    rounds: Annotated[int, typer.Option(min=1, help="How often to run each task with and without the watermark.")] = 8,
    temperature: Annotated[float, typer.Option(min=0.01, help="The sampling temperature that you serve with.")] = 1.0,
    length: Annotated[int, typer.Option(min=1, help="The maximum number of tokens in an output.")] = 128,
    tokenizer: Annotated[
        str | None, location_option("For an HTTP address: the model's tokenizer. A Hub name also works.")
    ] = None,
    name: Annotated[
        str | None, typer.Option(help="For an HTTP address: the model's name on that server. Default: its first model.")
    ] = None,
    interface_token: ApiTokenFile = None,
    as_json: JsonFlag = False,
) -> None:
    """Measure the watermark's effect on output quality.

    Your model answers your own tasks with and without the watermark (SynthID-Text sampling).

    Exit status: 0 measured, 3 the watermark was not detected in the outputs, so nothing was saved.
    """
    from glasslog_lab.detection.watermark.api_client import read_token
    from glasslog_lab.detection.watermark.quality_evaluation import measure_quality, read_tasks
    from glasslog_lab.detection.watermark.quality_text_generation import LoadedModel, ServedModel

    serving_key, notes = ServingKey.read(key), ReaderNotes()
    serving_key.require("text")
    task_list = read_tasks(tasks, notes)
    _print_notes(notes)
    if model.startswith(("http://", "https://")):
        if tokenizer is None:
            refuse(
                "COINS-21",
                "an HTTP address is given without a tokenizer",
                "add --tokenizer with its Hub name or folder",
            )
        token = None if interface_token is None else read_token(interface_token)
        generator: LoadedModel | ServedModel = ServedModel(
            model, name, tokenizer, token=token, temperature=temperature, length=length
        )
    else:
        generator = LoadedModel(model, serving_key, temperature=temperature, length=length)
    measured = measure_quality(serving_key, generator, task_list, rounds, _print_round)
    if measured.lacks_baseline:
        fact = f"the server also watermarks requests that ask for no watermark (z = {measured.baseline_lean:.1f})"
        refuse("COINS-23", fact, "measure on a private vLLM server started with GLASSLOG_COINS_TRUST_REQUESTS=1")
    if measured.is_under_key:
        serving_key.note_quality(key, f"{datetime.now(UTC):%Y-%m-%d}: {measured.summary()}")
    lines = measured.lines()
    if measured.is_under_key:
        lines.append(f"The result is saved in {key}")
    else:
        step = "check that the server uses this key, or add tasks with longer outputs"
        lines.append(f"{key} was not changed. Next: {step}")
    print_result(measured.describe(), lines, json=as_json)
    if not measured.is_under_key:
        raise typer.Exit(EXIT_UNKNOWN)


def _print_notes(notes: ReaderNotes) -> None:
    """Print the file formats that the dataset reader guessed."""
    for line in notes.lines():
        print_error(line)


def _print_round(done: int, total: int) -> None:
    print_error(f"round {done} of {total}")

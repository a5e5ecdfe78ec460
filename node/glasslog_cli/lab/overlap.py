"""``overlap``: how much of one data set is in another, by questions nobody could prepare for (specs/overlap.md)."""

from __future__ import annotations

import json as json_text
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.detection.overlap.asking import (
    ANSWERS_BYTES_MAX,
    QUESTIONS_BYTES_MAX,
    QUESTIONS_MAX,
    QUESTIONS_USUAL,
    Answers,
    Questions,
)
from glasslog.detection.overlap.finding import find_asked, make_finding
from glasslog.detection.overlap.shares import bound_share, tell_percent
from glasslog.predicates.base import Subject
from glasslog.predicates.schema import dump_record
from glasslog.predicates.values import RECORDS, Organisation
from glasslog.records import Blinding, Inclusion, encode_proof
from glasslog_api.cases import list_files, read_case
from glasslog_cli.lab.cases import CaseFolder, CasePolicy
from glasslog_cli.lab.data_options import DataOptions, Secret, with_data_options
from glasslog_cli.lab.emit import Destination, check_destination, emit, with_destination
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import print_error
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files import read_small, write_private, write_whole
from glasslog_lab.datasets.measure import open_blinding
from glasslog_lab.datasets.options import READING
from glasslog_lab.locations import Location, as_location
from glasslog_lab.overlap.drawing import DataFiles, draw_questions, measure_texts
from glasslog_lab.overlap.index import OverlapIndex, blind_index, list_indexes
from glasslog_lab.overlap.texts import SequenceSet
from glasslog_lab.progress import show_stages

IndexFile = Annotated[
    Path, typer.Option("--index", help="The index of sequences that `attest dataset --overlap` wrote.")
]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]


@with_data_options
def ask(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    data: Annotated[str, location_argument("The owner's complete dataset, as it was attested.", dataset=True)],
    case: CaseFolder,
    examiner: Annotated[str, typer.Option(help="Who you are, an organisation. For evidence it is neither side.")],
    policy: CasePolicy = None,
    public: Annotated[
        list[str] | None, location_option("A public text whose n-grams prove nothing (repeatable).", dataset=True)
    ] = None,
    questions: Annotated[int, typer.Option(min=1, max=QUESTIONS_MAX, help="How many to ask.")] = QUESTIONS_USUAL,
    secret: Annotated[Path | None, typer.Option("--secret", help="The file of the data set's secret.")] = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write them.")] = Path("overlap.questions"),
    json: Json = False,
    *,
    read_as: DataOptions,
) -> None:
    """Draw questions from the owner's data set: eight words each, with the proof that they are in it.

    An examiner goes through all records and works the root out anew. An owner who asks alone gets a lead.
    """
    with as_operating():
        dump_record(Organisation(name=examiner))  # so that it is known now whether a finding can name it
    blinding = None if secret is None else open_blinding(secret)
    dataset, *texts = (as_location(word, "dataset") for word in (data, *(public or ())))
    beside = [output, *list_files(case), *_list_kept(dataset, secret)]
    files = DataFiles(
        path=dataset, options=read_as.read(), blinding=blinding, croissant=read_as.croissant, apart=beside
    )
    read = read_case(case, policy, print_error)
    with as_operating(), show_stages() as on_steps:
        drawn = draw_questions(replace(files, on_steps=on_steps), read, examiner, count=questions, public=texts)
    encoded = drawn.encode()
    if len(encoded) > QUESTIONS_BYTES_MAX:
        step = f"add --questions {max(1, questions // 4)}"
        refuse("OVERLAP-06", f"the questions and the records to be shown have {len(encoded)} bytes", step)
    write_private(output, encoded, replace=True)  # it has the owner's records in the clear
    if json:
        _print(output=str(output), questions=len(drawn.asked), records=len(drawn.records), kept=drawn.kept)
        return
    struck = sum(one.struck for one in drawn.public)
    typer.echo(
        f"{output}: {len(drawn.asked)} questions out of {drawn.kept - struck} sequences"
        + (f"; {struck} are in the public texts" if public else "")
    )
    typer.echo(f"It shows {len(drawn.records)} record(s) of the data set in the clear: give it to the other side alone")
    if len(drawn.asked) < questions and drawn.one_in > 1:
        better = max(1, drawn.one_in * len(drawn.asked) // (2 * questions))
        typer.echo(f"The other side's index keeps too few for {questions}: one made with --one-in {better} keeps more")
    step = spell_command("overlap", "answer", output, index="INDEX", case=case, policy=policy)
    typer.echo(f"Next, on the other side: {step}, where INDEX is what `attest dataset --overlap` wrote")


def answer(
    questions: Annotated[Path, typer.Argument(help="What `overlap ask` wrote.")],
    index: IndexFile,
    case: CaseFolder,
    policy: CasePolicy = None,
    secret: Secret = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write them.")] = Path("overlap.answers"),
    json: Json = False,
) -> None:
    """Answer questions from your data set's index: each is there, or not, with a proof.

    Questions about anything but the owner's logged records are refused: they would sound out your texts.
    """
    data = read_small(questions, QUESTIONS_BYTES_MAX)
    read = read_case(case, policy, print_error)
    with as_operating():
        asked = Questions.decode(data)
        numbers = asked.verify(find_asked(read, asked).index.reading)
    with OverlapIndex(index) as opened:
        if opened.root != asked.index:
            fact = f"{index} has the root {opened.root.hex()}, and the questions are for {asked.index.hex()}"
            refuse("OVERLAP-03", fact, "name the index whose root is in the statement that you logged")
        blinding = _open_secret(opened, index, secret)
        proofs = [opened.prove(number, blinding) for number in numbers]
    write_whole(output, Answers(sha256(data).digest(), tuple(map(encode_proof, proofs))).encode())
    found = sum(isinstance(one, Inclusion) for one in proofs)
    if json:
        _print(output=str(output), questions=len(proofs), found=found)
        return
    typer.echo(f"{output}: {found} of {len(proofs)} sequences are in the index")
    step = spell_command("overlap", "verify", questions, output, case=case, policy=policy)
    typer.echo(f"Next, for anybody: {step}")


@with_destination
def verify(
    questions: Annotated[Path, typer.Argument(help="What `overlap ask` wrote.")],
    answers: Annotated[Path, typer.Argument(help="What `overlap answer` wrote.")],
    case: CaseFolder,
    policy: CasePolicy = None,
    pairs: Annotated[
        int | None,
        typer.Option(min=1, help="How many pairs of versions of these data sets were asked about, this one included."),
    ] = None,
    examiner: Annotated[
        str | None, typer.Option(help="Who states the finding. [default: whoever drew the questions]")
    ] = None,
    *,
    to: Destination,
) -> None:
    """Verify answers offline, and state what share of the owner's data set is in the other.

    The finding is evidence where every rule held, and else a lead; it says which.
    """
    check_destination(to)
    data, answered = read_small(questions, QUESTIONS_BYTES_MAX), read_small(answers, ANSWERS_BYTES_MAX)
    read = read_case(case, policy, print_error)
    with as_operating():
        asked, replies = Questions.decode(data), Answers.decode(answered)
        index = find_asked(read, asked).index
        found = replies.verify(data, asked.verify(index.reading), asked.epoch, index.root, index.kept)
        finding = make_finding(
            read, asked, found, examiner=examiner or asked.examiner, pairs=pairs, measurement=sha256(answered).digest()
        )
        root = finding.suspect.digest or {}
        statement = finding.statement(Subject(finding.suspect.name or "data set", {RECORDS: root[RECORDS]}))
    typer.echo(f"{finding.says}\n{finding.does_not_show}\n{finding.grade}: {finding.outcome}", err=True)
    for rule in finding.rules:
        typer.echo(f"  {rule.rule} {rule.state}: {rule.note}", err=True)
    used = describe_policy(policy)
    typer.echo(used.line, err=True)
    if pairs is None:
        typer.echo("Next: say how many pairs of versions were asked about, with --pairs 1 or more", err=True)
    emit([statement], to, beside={"trust_policy": used.to_value()})


@with_data_options
def count(
    sample: Annotated[str, location_argument("Sample texts, read as `attest dataset` reads them.", dataset=True)],
    index: IndexFile,
    secret: Secret = None,
    json: Json = False,
    *,
    read_as: DataOptions,
) -> None:
    """Count how many word sequences of a sample, such as texts that were seized, are in an index."""
    files = DataFiles(path=as_location(sample, "dataset"), options=read_as.read(), croissant=read_as.croissant)
    sample = str(files.path)  # with credentials masked
    with OverlapIndex(index) as opened:
        blinding = _open_secret(opened, index, secret)
        found = SequenceSet(opened.epoch, opened.one_in, opened.reading)
        with show_stages() as on_steps:
            measure_texts(replace(files, on_steps=on_steps), found.add)
        numbers: list[int] = found.numbers().tolist()
        if not numbers:
            seen, one_in = found.reader.sequences, opened.one_in
            if found.reader.without_text and not seen:
                fact = (
                    f"{sample} holds no text: its bytes are neither UTF-8 nor marked as UTF-16, or have a NUL in them"
                )
                refuse(
                    "OVERLAP-07", fact, "save it as UTF-8, or name its encoding, as in --format lines --encoding cp1252"
                )
            fact = f"of {seen} sequences in {sample} this index could have none: it keeps one in {one_in}"
            step = f"take a sample of {10 * one_in} words or more, or an index with a lower --one-in"
            refuse("OVERLAP-07", fact, step)
        there = sum(isinstance(opened.prove(number, blinding), Inclusion) for number in numbers)
        root, without_text = opened.root, found.reader.without_text
    is_undecided = not there and opened.without_text > 0
    bounds = bound_share(there, len(numbers)) if len(numbers) <= QUESTIONS_MAX and not is_undecided else None
    if json:
        shares = {} if bounds is None else {"low": bounds.low / 10_000, "high": bounds.high / 10_000}
        indexed = {"indexedWithoutText": opened.without_text if opened.records else None, "undecided": is_undecided}
        _print(sequences=len(numbers), found=there, index=root.hex(), withoutText=without_text, **shares, **indexed)
        return
    unread = f"{opened.without_text} of the {opened.records} indexed records gave no text, and could not be searched"
    if is_undecided:
        typer.echo(f"UNDECIDED: {unread}. The others have none of the {len(numbers)} sequences of {sample}")
    else:
        typer.echo(f"{there} of {len(numbers)} sequences of {sample} are in the index {root.hex()}")
    if there and opened.without_text:
        typer.echo(f"{unread}: the true share may be higher")
    if opened.reading < READING:
        typer.echo("The index is of an earlier reading version, which misses text in JSON escapes: make it again")
    if bounds is not None:
        low, high = tell_percent(bounds.low, up=False), tell_percent(bounds.high, up=True)
        typer.echo(f"So {low} to {high} % of the sample's text are in the data set that was indexed (95 %)")
    if without_text:
        typer.echo(f"{without_text} of its records hold no text, and were not looked for")
    typer.echo("What is not in the index may still be in the data: it shows only what was indexed")


def _open_secret(index: OverlapIndex, path: Path, secret: Path | None) -> Blinding | None:
    """Return the secret of an index: it lies beside the records' index, whose name the other begins with."""
    if not index.is_blinded:
        return None
    usual = Path(f"{str(path).rpartition('.overlap')[0] or path}.secret")
    return blind_index(open_blinding(secret or usual), index.epoch)


def _list_kept(dataset: Location, secret: Path | None) -> list[Path]:
    """Return what `attest dataset` left for its owner, which may lie among the files of the data set."""
    if (data := dataset.path) is None:
        return []
    name = f"{data.resolve().name}.records"
    indexes = [Path(name), data / name] if secret is None else [secret.with_suffix("")]
    return [
        one
        for index in indexes
        for one in (index, Path(f"{index}.files"), Path(f"{index}.secret"), *list_indexes(index))
    ]


def _print(**facts: Any) -> None:  # noqa: ANN401  what JSON holds
    typer.echo(json_text.dumps(facts))

"""``glasslog dataset overlap``: estimate how much of one dataset is in another, with proofs (overlap.md)."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Annotated

import typer

from glasslog.detection.overlap.challenge_file_formats import (
    ANSWERS_BYTES_MAX,
    QUESTIONS_BYTES_MAX,
    QUESTIONS_MAX,
    QUESTIONS_USUAL,
    Challenge,
    ChallengeResponse,
)
from glasslog.detection.overlap.confidence_interval import bound_share, format_percent
from glasslog.detection.overlap.finding import find_parties, make_finding
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import RECORDS, Organisation
from glasslog.predicates.schema import dump_record
from glasslog.records import Blinding, Inclusion, encode_proof
from glasslog.text.plurals import count_of
from glasslog_api.attest.overlap_case_reader import list_files, read_case
from glasslog_artifacts.datasets.dataset_digests import open_blinding
from glasslog_artifacts.datasets.index.index_file import list_ngram_indexes
from glasslog_artifacts.datasets.index.index_location import IndexLocation, find_local_name, locate_index
from glasslog_artifacts.datasets.ngrams.ngram_index import OverlapIndex, blind_index
from glasslog_artifacts.datasets.ngrams.record_texts import SequenceSet
from glasslog_artifacts.datasets.options import READING
from glasslog_artifacts.files.locations import Location, as_location
from glasslog_artifacts.progress import show_stages
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_finding_destination
from glasslog_cli.dataset.options import DataOptions, Secret, with_data_options
from glasslog_cli.options import (
    BeaconInstitute,
    Between,
    CaseFolder,
    CasePolicy,
    JsonFlag,
    location_argument,
    location_option,
)
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_cli.trusted_publishers import TrustedIds, read_trusted_ids
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_lab.detection.overlap.challenge_sampling import DataFiles, measure_texts, sample_challenge

IndexFile = Annotated[
    str, typer.Option("--index", metavar="PATH|URL", help="The n-gram index that `attest dataset --overlap` wrote.")
]


@with_data_options
def write_challenge(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    data: Annotated[str, location_argument("The owner's complete dataset, as it was attested.", dataset=True)],
    case: CaseFolder,
    examiner: Annotated[
        str, typer.Option(help="Your organisation. The result counts as evidence only if you are a third party.")
    ],
    policy: CasePolicy = None,
    public: Annotated[
        list[str] | None, location_option("A public text whose n-grams are excluded.", dataset=True)
    ] = None,
    questions: Annotated[
        int, typer.Option(min=1, max=QUESTIONS_MAX, help="The number of n-grams to sample.")
    ] = QUESTIONS_USUAL,
    secret: Annotated[Path | None, typer.Option("--secret", help="The file with the dataset's secret.")] = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the challenge.")] = Path(
        "overlap.questions"
    ),
    json: JsonFlag = False,
    *,
    between: Between = None,
    institute: BeaconInstitute = None,
    log: Annotated[str | None, typer.Option(metavar="PATH|URL", help="With --between: the log to read.")] = None,
    read_as: DataOptions,
) -> None:
    """Sample 8-word n-grams from the owner's dataset, as a challenge to another dataset.

    Each n-gram comes with a proof that it is in the owner's dataset. The examiner reads all records and recomputes the
    root. If the owner makes the challenge, the result is at most a lead.
    """
    with as_operating():
        dump_record(Organisation(name=examiner))  # fail early if a finding cannot hold this name
    blinding = None if secret is None else open_blinding(secret)
    dataset, *texts = (as_location(word, "dataset") for word in (data, *(public or ())))
    if between is not None or institute is not None or log is not None:
        from glasslog_cli.dataset.overlap_case import CaseRequest, fetch_case

        fetch_case(CaseRequest.read(case, between, institute, log=log, policy=policy), with_index=True)
    beside = [output, *list_files(case), *_list_index_files(dataset, secret)]
    files = DataFiles(
        path=dataset, options=read_as.read(), blinding=blinding, croissant=read_as.croissant, apart=beside
    )
    read = read_case(case, policy, print_error)
    with as_operating(), show_stages() as on_steps:
        challenge = sample_challenge(replace(files, on_steps=on_steps), read, examiner, count=questions, public=texts)
    _save_challenge(challenge, output, questions)
    if json:
        counts = {"questions": len(challenge.asked), "records": len(challenge.records), "kept": challenge.kept}
        print_json({"output": str(output), **counts})
        return
    excluded = sum(text.struck for text in challenge.public)
    print_line(
        f"{output}: {len(challenge.asked)} questions out of {challenge.kept - excluded} n-grams"
        + (f"; {excluded} are in the public texts" if public else "")
    )
    print_line(
        f"It discloses {count_of(len(challenge.records), 'record')} of the dataset: give it only to the other party"
    )
    if len(challenge.asked) < questions and challenge.one_in > 1:
        better = max(1, challenge.one_in * len(challenge.asked) // (2 * questions))
        print_line(
            f"The other party's index has too few n-grams for {questions} questions: "
            f"`attest dataset --one-in {better}` keeps more"
        )
    step = format_command("dataset", "overlap", "respond", output, index="INDEX", case=case, policy=policy)
    print_line(f"Next, the other party runs: {step}, where INDEX is the file that `attest dataset --overlap` wrote")


def _save_challenge(challenge: Challenge, output: Path, questions: int) -> None:
    encoded = challenge.encode()
    if len(encoded) > QUESTIONS_BYTES_MAX:
        step = f"add --questions {max(1, questions // 4)}"
        refuse("OVERLAP-06", f"the challenge with its disclosed records is too large: {len(encoded)} bytes", step)
    print_error(
        f"Writing {count_of(len(challenge.records), 'record')} of the owner's dataset to {output} in plain text. "
        "Nothing is sent. A challenge with fewer questions discloses fewer records."
    )
    write_output(output, encoded, mode=0o600)  # it contains the owner's records in plain text


def respond(
    questions: Annotated[Path, typer.Argument(help="The challenge that `dataset overlap challenge` wrote.")],
    index: IndexFile,
    case: CaseFolder,
    policy: CasePolicy = None,
    secret: Secret = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the response.")] = Path(
        "overlap.answers"
    ),
    json: JsonFlag = False,
) -> None:
    """Respond to a challenge with an inclusion or exclusion proof for each n-gram.

    N-grams that are not proved to be in the owner's logged dataset are rejected, because they could be used to probe
    your texts.
    """
    data = read_small(questions, QUESTIONS_BYTES_MAX)
    read = read_case(case, policy, print_error)
    with as_operating():
        challenge = Challenge.decode(data)
        numbers = challenge.verify(find_parties(read, challenge).index.reading)
    location = locate_index(index)
    with OverlapIndex(location) as opened:
        if opened.root != challenge.index:
            fact = (
                f"{location} is the wrong index: it has the root {opened.root.hex()}, but the challenge is for "
                f"{challenge.index.hex()}"
            )
            refuse("OVERLAP-03", fact, "give the index whose root is in the attestation that you logged")
        blinding = _open_secret(opened, location, secret)
        proofs = [opened.prove(number, blinding) for number in numbers]
    write_output(output, ChallengeResponse(sha256(data).digest(), tuple(map(encode_proof, proofs))).encode())
    found = sum(isinstance(proof, Inclusion) for proof in proofs)
    if json:
        print_json({"output": str(output), "questions": len(proofs), "found": found})
        return
    print_line(f"{output}: {found} of {len(proofs)} n-grams are in the index")
    step = format_command("dataset", "overlap", "verify", questions, output, case=case, policy=policy)
    print_line(f"Next, anyone can run: {step}")


@with_finding_destination
def verify(
    questions: Annotated[Path, typer.Argument(help="The challenge that `dataset overlap challenge` wrote.")],
    answers: Annotated[Path, typer.Argument(help="The response that `dataset overlap respond` wrote.")],
    case: CaseFolder,
    policy: CasePolicy = None,
    pairs: Annotated[
        int | None,
        typer.Option(min=1, help="How many pairs of versions of these datasets were challenged, including this one."),
    ] = None,
    examiner: Annotated[
        str | None, typer.Option(help="The organisation that attests the finding. Default: the challenge's examiner.")
    ] = None,
    *,
    trust: TrustedIds = None,
    to: Destination,
) -> None:
    """Verify a response offline, and attest what share of the owner's dataset is in the other.

    The finding is graded as evidence if every check passes, and otherwise as a lead. A publisher's dataset gives a
    lead at most, unless you trust its ID.
    """
    check_destination(to)
    data, answered = read_small(questions, QUESTIONS_BYTES_MAX), read_small(answers, ANSWERS_BYTES_MAX)
    read = read_case(case, policy, print_error)
    with as_operating():
        challenge, replies = Challenge.decode(data), ChallengeResponse.decode(answered)
        index = find_parties(read, challenge).index
        found = replies.verify(data, challenge.verify(index.reading), challenge.epoch, index.root, index.kept)
        finding = make_finding(
            read,
            challenge,
            found,
            examiner=examiner or challenge.examiner,
            pairs=pairs,
            measurement=sha256(answered).digest(),
            trusted=read_trusted_ids(trust),
        )
        root = finding.suspect.digest or {}
        statement = finding.statement(Subject(finding.suspect.name or "data set", {RECORDS: root[RECORDS]}))
    for line in (finding.says, finding.does_not_show, f"{finding.grade}: {finding.outcome}"):
        print_error(line)
    for rule in finding.rules:
        if rule.state != "held":
            print_error(f"  {rule.rule} {rule.state}: {rule.note}")
    if held := [rule.rule for rule in finding.rules if rule.state == "held"]:
        print_error(f"  conditions that held: {', '.join(held)}; the finding says why")
    used = describe_policy(policy)
    print_error(used.line)
    if pairs is None:
        print_error("Next: add --pairs with the number of version pairs that were challenged, 1 or more")
    emit([statement], to, beside={"trust_policy": used.to_value()})


@with_data_options
def count(
    sample: Annotated[str, location_argument("Sample texts, read as `attest dataset` reads them.", dataset=True)],
    index: IndexFile,
    secret: Secret = None,
    json: JsonFlag = False,
    *,
    read_as: DataOptions,
) -> None:
    """Count how many n-grams of a sample text are in a dataset's index."""
    files = DataFiles(path=as_location(sample, "dataset"), options=read_as.read(), croissant=read_as.croissant)
    sample = str(files.path)  # with credentials masked
    location = locate_index(index)
    with OverlapIndex(location) as opened:
        blinding = _open_secret(opened, location, secret)
        found = SequenceSet(opened.epoch, opened.one_in, opened.reading)
        with show_stages() as on_steps:
            measure_texts(replace(files, on_steps=on_steps), found.add)
        numbers: list[int] = found.numbers().tolist()
        if not numbers:
            seen, one_in = found.reader.sequences, opened.one_in
            if found.reader.without_text and not seen:
                fact = (
                    f"{sample} has no text: it is neither UTF-8 nor UTF-16 with a byte order mark, or it contains NUL "
                    "bytes"
                )
                refuse(
                    "OVERLAP-07", fact, "save it as UTF-8, or name its encoding, as in --format lines --encoding cp1252"
                )
            fact = f"none of the {seen} n-grams in {sample} can be in this index, which keeps one in {one_in}"
            step = f"take a sample of {10 * one_in} words or more, or lower `glasslog attest dataset --one-in`"
            refuse("OVERLAP-07", fact, step)
        present = sum(isinstance(opened.prove(number, blinding), Inclusion) for number in numbers)
        root, without_text = opened.root, found.reader.without_text
    is_undecided = not present and opened.without_text > 0
    bounds = bound_share(present, len(numbers)) if len(numbers) <= QUESTIONS_MAX and not is_undecided else None
    if json:
        shares = {} if bounds is None else {"low": bounds.low / 10_000, "high": bounds.high / 10_000}
        indexed = {"indexedWithoutText": opened.without_text if opened.records else None, "undecided": is_undecided}
        counts = {"sequences": len(numbers), "found": present, "index": root.hex(), "withoutText": without_text}
        print_json({**counts, **shares, **indexed})
        return
    unread = f"{opened.without_text} of the {opened.records} indexed records had no text, and could not be searched"
    if is_undecided:
        print_line(f"UNDECIDED: {unread}. The others have none of the {len(numbers)} n-grams of {sample}")
    else:
        print_line(f"{present} of {len(numbers)} n-grams of {sample} are in the index {root.hex()}")
    if present and opened.without_text:
        print_line(f"{unread}: the true share may be higher")
    if opened.reading < READING:
        print_line("The index uses an earlier reading version, which misses text in JSON escapes: rebuild it")
    if bounds is not None:
        low, high = format_percent(bounds.low, up=False), format_percent(bounds.high, up=True)
        print_line(f"So {low} to {high} % of the sample's text is in the indexed dataset (95 % confidence)")
    if without_text:
        print_line(f"{without_text} of the sample's records have no text, and were skipped")
    print_line("Text that is not in the index may still be in the data: this covers only what was indexed")


def _open_secret(index: OverlapIndex, location: IndexLocation, secret: Path | None) -> Blinding | None:
    """Load an n-gram index's secret. By default it is stored beside the dataset's records index."""
    if not index.is_blinded:
        return None
    path = find_local_name(location)
    usual = Path(f"{str(path).rpartition('.overlap')[0] or path}.secret")
    return blind_index(open_blinding(secret or usual), index.epoch)


def _list_index_files(dataset: Location, secret: Path | None) -> list[Path]:
    """Return the index and secret files of `attest dataset`, which must not be read as part of the dataset."""
    if (data := dataset.path) is None:
        return []
    name = f"{data.resolve().name}.records"
    indexes = [Path(name), data / name] if secret is None else [secret.with_suffix("")]
    return [
        path
        for index in indexes
        for path in (index, Path(f"{index}.files"), Path(f"{index}.secret"), *list_ngram_indexes(index))
    ]

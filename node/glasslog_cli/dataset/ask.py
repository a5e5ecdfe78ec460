"""Ask whether a text is in a dataset, answer from the dataset's indexes, and verify the answer (D19 to D22, D33)."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.bundle.encoding import is_bundle
from glasslog.errors import DecodeError, ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.records import BUCKETS, Blinding, Exclusion, Inclusion
from glasslog.records.text_lookup_messages import (
    FILE_BYTES_MAX,
    Asked,
    TextAnswer,
    TextQuestion,
    encode_answer,
    encode_question,
    parse_answer,
    parse_question,
)
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.attestation import read_dataset
from glasslog_artifacts.datasets.dataset_digests import open_blinding
from glasslog_artifacts.datasets.index.index_file import RecordsIndex, find_answerable_index
from glasslog_artifacts.datasets.index.index_location import IndexLocation, exists, find_default_secret
from glasslog_artifacts.datasets.index.key_proofs import KeyProver
from glasslog_artifacts.datasets.ngrams.ngram_index import OverlapIndex, blind_index
from glasslog_artifacts.datasets.passage_lookup import Lookup, find_answerable
from glasslog_artifacts.datasets.text_lookup import find_indexed_scope
from glasslog_cli.dataset.answerable_sources import describe_sources, find_sources, read_head
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import EXIT_UNCONFIRMED, print_json, print_line, print_lines
from glasslog_cli.verdicts import print_with_verdict
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command

# Where `attest dataset`, `record` and `publish` write indexes.
_INDEXES = ("*.records", "datasets/*/*.records", "glasslog-records/datasets/*/*.records")


def write_question(
    *,
    statement: Annotated[Path, typer.Option(help="The dataset's attestation, as JSON or a proof bundle.")],
    content: Annotated[Path | None, typer.Option(help="The file with your text.")] = None,
    text_url: Annotated[str | None, typer.Option(help="The URL at which the text was published.")] = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the question.")] = Path("question.txt"),
    json: JsonFlag = False,
) -> None:
    """Write a question that asks a dataset's owner whether a text, a passage of it or its URL is in the dataset.

    The question has digests, not the text. Whoever has or guesses the text can recognise it by them.
    """
    dataset, root = _read_attested(statement)
    lookup = _read_lookup(content, text_url)
    digests = lookup.list_digests(dataset)
    write_output(output, encode_question(TextQuestion((root,), tuple(digests))))
    is_answerable = find_answerable(dataset) is not None
    sources = find_sources(dataset, statement.parent)
    if json:
        facts: dict[str, object] = {"asked": len(digests), "answerable": is_answerable, "contact": dataset.contact}
        facts |= {"sources": [source.to_value() for source in sources]} if sources else {}
        print_json({"question": str(output), "root": root.hex(), **facts})
        return
    if not lookup.text.is_text:
        print_line(f"{content} is not plain text in UTF-8, so only an identical file can be found")
    elif not is_answerable:
        print_line("the dataset has no answerable index, so only complete records can be found")
    step = format_command("verify", "ANSWER", statement=statement, content=content, text_url=text_url)
    print_line(f"send {output} to {dataset.contact or 'the owner; the attestation declares no contact'}")
    check = f"{step}, where ANSWER is the file that comes back"
    if sources and lookup.text.is_text:
        print_lines([f"check the answer with {check}", *describe_sources(dataset, sources, content, text_url)])
    else:
        print_line(f"Next: {check}")


def answer_question(
    index: IndexLocation | None, path: Path, secret: Path | None, output: Path | None, *, json: bool
) -> None:
    """Answer a question file from one index, or from each index in a folder that the question names."""
    try:
        question = parse_question(read_small(path, FILE_BYTES_MAX))
    except DecodeError as error:
        raise OperatingError(error.code, f"{path} {error.fact}", error.next_step) from error
    folder = index or Path()
    is_one = not (isinstance(folder, Path) and folder.is_dir())
    indexes = _find_indexes(folder, question, path) if isinstance(folder, Path) and not is_one else [folder]
    if len(indexes) > 1 and (output or secret):
        fact = f"{path} asks about {len(indexes)} of your datasets, and each has its own answer and secret"
        refuse("DATA-31", fact, "leave out --output and --secret, or name one index")
    answers = [_answer(found, question, path, secret, output, json=json) for found in indexes]
    if json:
        print_json(answers[0] if is_one else {"answers": answers})
        return
    if unanswered := 0 if is_one else len(set(question.datasets)) - len(answers):
        print_line(f"the question also names {count_of(unanswered, 'dataset')} whose index is not here")
    print_line(f"Next: send {' and '.join(answer['answer'] for answer in answers)} to the sender of the question")


def _find_indexes(folder: Path, question: TextQuestion, path: Path) -> list[Path]:
    """Return one index for each dataset that the question names, with an answerable index if there is one."""
    found = dict[bytes, Path]()
    candidates = sorted(index for pattern in _INDEXES for index in folder.glob(pattern))
    for index in sorted(candidates, key=lambda index: not find_answerable_index(index).exists()):
        with suppress(OperatingError), RecordsIndex(index) as opened:
            if opened.exact.roots.records in question.datasets:
                found.setdefault(opened.exact.roots.records, index)
    if not found:
        fact = f"{folder.resolve()} has no index of a dataset that {path} names"
        refuse("DATA-07", fact, "name the dataset's index by its path or URL, or the folder that has it")
    return list(found.values())


def _find_secret(index: IndexLocation) -> Path:
    if not isinstance(index, Path):
        return find_default_secret(index)
    own, shared = Path(f"{index}.secret"), index.with_name("secret")  # the second in glasslog-records
    return shared if not own.exists() and index.resolve().parents[1].name == "datasets" and shared.exists() else own


def _answer(
    index: IndexLocation, question: TextQuestion, path: Path, secret: Path | None, output: Path | None, *, json: bool
) -> dict[str, Any]:
    """Prove inclusion or exclusion of each digest (D21), and print what the answer discloses."""
    with ExitStack() as stack:
        opened = stack.enter_context(RecordsIndex(index))
        roots, about = opened.exact.roots, opened.about
        if question.datasets and roots.records not in question.datasets:
            fact = f"{path} is not addressed to the dataset of {index}, whose records root is {roots.records.hex()}"
            refuse("DATA-07", fact, "give the index of one of the datasets that the question lists")
        is_blinded = roots.keys_root is not None or secret is not None
        blinding = open_blinding(secret or _find_secret(index)) if is_blinded else None
        levels: dict[str, tuple[KeyProver, Blinding | None]] = {"exact": (opened.exact, blinding)}
        if opened.normal is not None:
            levels["normal"] = opened.normal, blinding
        wants_ngrams = any(level == "ngram" for level, _ in question.digests)
        if wants_ngrams and exists(find_answerable_index(index)):
            ngrams = stack.enter_context(OverlapIndex(find_answerable_index(index)))
            if ngrams.records_root == roots.records:  # otherwise it is left from earlier data
                levels["ngram"] = ngrams.keys, blind_index(blinding, ngrams.epoch)
        proofs: dict[Asked, Inclusion | Exclusion] = {
            (level, digest): levels[level][0].prove(digest, levels[level][1])
            for level, digest in question.digests
            if level in levels
        }
        files = opened.files() if about is not None and not about.contents else []
    normal_root, ngram_root = (
        levels[name][0].roots.records if name in levels else None for name in ("normal", "ngram")
    )
    reach = None if about is None else find_indexed_scope(about, files, roots.total, normal=normal_root is not None)
    fields = about.normal_fields if about is not None and normal_root is not None else None
    textless = about is not None and about.shapes.lack_text(fields or ())
    # An attestation may list no content kinds, and then its verifier can only guess them from file names (D29).
    textless |= reach is not None and not reach.contents.isdisjoint({"binary", "tokens"})
    data = encode_answer(TextAnswer(roots.records, normal_root, textless, proofs, ngram_root))
    output = output or Path(f"answer-{sha256(data).hexdigest()[:8]}.txt")
    write_output(output, data)
    found = sum(isinstance(proof, Inclusion) for proof in proofs.values())
    opens = {(level == "ngram", digest[:2]) for level, digest in proofs if blinding is not None}
    ngram_buckets = sum(is_ngram for is_ngram, _ in opens)
    buckets = len(opens) - ngram_buckets
    if not json:
        name = "the dataset" if about is None else about.name
        print_line(f"answered {len(proofs)} of {len(question.digests)} digests; {found} of them are in {name}")
        if opens:
            keys = f"{buckets} of {BUCKETS} buckets"
            keys += f", and of {ngram_buckets} in the n-gram index" if ngram_buckets else ""
            print_line(f"the answer discloses the blinding keys of {keys}, but not the secret")
        if wants_ngrams and ngram_root is None:
            print_line(f"passages and URLs are not answered: {find_answerable_index(index)} is missing or out of date")
        if reach is not None and not found and ngram_root is None and (why := reach.hindrance) is not None:
            print_line(f"the recipient will see: {why}")
    counts = {"asked": len(question.digests), "answered": len(proofs), "found": found, "buckets": buckets}
    counts |= {"ngramBuckets": ngram_buckets} if ngram_root else {}
    return {"answer": str(output), "root": roots.records.hex(), **counts}


def read_answer(path: Path, data: bytes) -> TextAnswer:
    """Parse an answer and verify its proofs.

    Raises:
        OperatingError: DATA-06 if the file is not an answer, or is damaged.
        ProtocolError: As ``parse_answer``, if the file is intact but a proof fails.
    """
    try:
        return parse_answer(data)
    except ProtocolError as error:
        if error.code == "DATA-06":
            raise OperatingError(error.code, f"{path} {error.fact}", error.next_step) from error
        raise ProtocolError(error.code, error.fact, "ask the dataset's owner for another answer") from error


def print_verdict(answer: TextAnswer, statement: Path, content: Path | None, url: str | None, *, json: bool) -> None:
    """Print what an answer shows about a text and the attested dataset (D22, D34). Exit with 3 if undecided."""
    dataset, root = _read_attested(statement)
    if root != answer.root:
        refuse("DATA-32", f"{statement} attests a different dataset: the answer is for the root {answer.root.hex()}")
    lookup = _read_lookup(content, url)
    if answer.proofs and lookup.list_digests(dataset).isdisjoint(answer.proofs):
        refuse("DATA-07", f"the answer is not about {content or url}", "give the text that the question was made from")
    verdict = lookup.interpret(answer, dataset)
    status = EXIT_UNCONFIRMED if verdict.outcome == "undecided" else 0
    if json:
        fields = {"verdict": verdict.outcome, "headline": verdict.headline, "says": verdict.says, "more": verdict.more}
        print_json({"verified": True, "status": status, "root": answer.root.hex(), **fields})
    else:
        sources = find_sources(dataset, statement.parent) if status and lookup.text.is_text else []
        advice = describe_sources(dataset, sources, content, url)
        print_with_verdict((verdict.headline, verdict.says, *verdict.more, *advice), status)
    raise typer.Exit(status)


def _read_attested(statement: Path) -> tuple[Dataset, bytes]:
    try:
        dataset = _read_bundled(statement) or read_dataset(statement)
    except ProtocolError as error:
        raise OperatingError("DATA-32", f"{statement} is not a dataset attestation: {error.fact}") from error
    root = dataset.records_root and dataset.records_root.digest.get(RECORDS)
    if not isinstance(root, bytes):
        refuse("DATA-32", f"{statement} has no records root")
    return dataset, root


def _read_bundled(path: Path) -> Dataset | None:
    """Return the dataset attestation in a proof bundle, without verifying the proof; None for any other file."""
    if not (path.is_file() and is_bundle(read_head(path))):
        return None
    from glasslog_api.attest.attestation_lookup import read_file

    found = read_file(str(path))
    return Dataset.read(found[0]) if found else None


def _read_lookup(content: Path | None, url: str | None) -> Lookup:
    lookup = Lookup.of(b"" if content is None else read_small(content, FILE_BYTES_MAX), url)
    if lookup is None:
        fact = "--text-url is not an HTTP(S) URL" if url else "there is no text to look up"
        refuse("DATA-07", fact, "give a text's file with --content, or its web address with --text-url")
    return lookup

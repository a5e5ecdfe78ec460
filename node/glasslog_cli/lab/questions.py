"""Answer a query about whether a text is in a dataset, and verify such an answer (specs/datasets.md)."""

from __future__ import annotations

from hashlib import sha256
from pathlib import Path

import typer

from glasslog.errors import DecodeError, ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.values import RECORDS
from glasslog.records import BUCKETS, Inclusion
from glasslog.records.questions import FILE_BYTES_MAX, TextAnswer, encode_answer, parse_answer, parse_question
from glasslog.statement import JSON_BYTES_MAX, from_json
from glasslog_cli.output import (
    EXIT_UNCONFIRMED,
    print_json,
    print_line,
)
from glasslog_cli.reading.attribution import print_with_verdict
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import in_utf8
from glasslog_lab.datasets.asked_text import digest_text
from glasslog_lab.datasets.index import RecordsIndex
from glasslog_lab.datasets.measure import open_blinding
from glasslog_lab.datasets.verdicts import find_indexed_reach, judge_answer


def answer_question(index: Path, path: Path, secret: Path | None, output: Path | None, *, json: bool) -> None:
    """Write a proof for each digest in a question (D21), and print what the answer discloses."""
    try:
        question = parse_question(read_small(path, FILE_BYTES_MAX))
    except DecodeError as error:
        raise OperatingError(error.code, f"{path} {error.fact}", error.next_step) from error
    with RecordsIndex(index) as opened:
        roots, about = opened.exact.roots, opened.about
        if question.datasets and roots.records not in question.datasets:
            fact = f"{path} is not addressed to the dataset of {index}, whose records root is {roots.records.hex()}"
            refuse("DATA-07", fact, "give the index of one of the datasets that the question lists")
        is_blinded = roots.keys_root is not None or secret is not None
        blinding = open_blinding(secret or Path(f"{index}.secret")) if is_blinded else None
        levels = {"exact": opened.exact, "normal": opened.normal}
        proofs = {
            query: keys.prove(query[1], blinding)
            for query in question.digests
            if (keys := levels[query[0]]) is not None
        }
        normal_root = None if opened.normal is None else opened.normal.roots.records
        files = opened.files() if about is not None and not about.contents else []
    reach = None if about is None else find_indexed_reach(about, files, roots.total, normal=normal_root is not None)
    fields = about.normal_fields if about is not None and normal_root is not None else None
    textless = about is not None and about.shapes.lack_text(fields or ())
    textless |= reach is not None and not reach.contents.isdisjoint({"binary", "tokens"})  # for older verifiers
    data = encode_answer(TextAnswer(roots.records, normal_root, textless, proofs))
    output = output or Path(f"answer-{sha256(data).hexdigest()[:8]}.txt")
    write_whole(output, data)
    found = sum(isinstance(proof, Inclusion) for proof in proofs.values())
    buckets = 0 if blinding is None else len({digest[:2] for _, digest in proofs})
    if json:
        counts = {"asked": len(question.digests), "answered": len(proofs), "found": found, "buckets": buckets}
        print_json({"answer": str(output), "root": roots.records.hex(), **counts})
        return
    print_line(f"answered {len(proofs)} of {len(question.digests)} digests; {found} of them are in the dataset")
    if buckets:
        print_line(f"the answer discloses the blinding keys of {buckets} of {BUCKETS} buckets, but not the secret")
    if reach is not None and not found and (why := reach.hindrance) is not None:
        print_line(f"the recipient will see: {why}")
    print_line(f"Next: send {output} to the sender of the question")


def refuse_answer(path: Path, statement: Path | None) -> None:
    """Reject an answer about a text that is given as a record proof, and name the command that verifies it."""
    if path.is_file() and b"glasslog/text-answer/" in read_small(path, FILE_BYTES_MAX):  # a pipe can be read only once
        step = spell_command("verify", path, statement=statement or "STATEMENT", content="TEXT")
        refuse("DATA-01", f"{path} is an answer about a text", f"{step}, where TEXT is the text's file")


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


def print_verdict(answer: TextAnswer, statement: Path, content: Path, *, json: bool) -> None:
    """Print whether an answer shows a text to be in the attested dataset (D22). Exit with 3 if undecided."""
    try:
        dataset = Dataset.read(from_json(in_utf8(read_small(statement, JSON_BYTES_MAX))))
    except ProtocolError as error:
        raise OperatingError("DATA-32", f"{statement} is not a dataset attestation: {error.fact}") from error
    if dataset.records_root is None or dataset.records_root.digest.get(RECORDS) != answer.root:
        refuse("DATA-32", f"{statement} attests a different dataset: the answer is for the root {answer.root.hex()}")
    text = digest_text(read_small(content, FILE_BYTES_MAX))
    if text is None or (answer.proofs and text.digests.isdisjoint(answer.proofs)):
        refuse("DATA-07", f"the answer is not about {content}", "give the text that the question was made from")
    verdict = judge_answer(answer, text, dataset)
    status = EXIT_UNCONFIRMED if verdict.outcome == "undecided" else 0
    if json:
        fields = {"verdict": verdict.outcome, "says": verdict.says, "more": verdict.more}
        print_json({"verified": True, "status": status, "root": answer.root.hex(), **fields})
    else:
        print_with_verdict((verdict.outcome.upper().replace("-", " "), verdict.says, *verdict.more), status)
    raise typer.Exit(status)

"""``prove-record --question``, and ``verify`` of its answer: whether a text is in a data set (specs/datasets.md)."""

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
from glasslog_cli.output import EXIT_UNCONFIRMED, print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import in_utf8
from glasslog_lab.datasets.asked_text import digest_text
from glasslog_lab.datasets.index import RecordsIndex
from glasslog_lab.datasets.measure import open_blinding
from glasslog_lab.datasets.verdicts import find_indexed_reach, judge_answer


def answer_question(index: Path, path: Path, secret: Path | None, output: Path | None, *, json: bool) -> None:
    """Write a proof for each digest of a question (D21), and tell the owner what that gives away."""
    try:
        question = parse_question(read_small(path, FILE_BYTES_MAX))
    except DecodeError as error:
        raise OperatingError(error.code, f"{path} {error.fact}", error.next_step) from error
    with RecordsIndex(index) as opened:
        roots, about = opened.exact.roots, opened.about
        if question.datasets and roots.records not in question.datasets:
            fact = f"{path} does not ask the data set of {index}, whose records root is {roots.records.hex()}"
            refuse("DATA-07", fact, "name the index of a data set that the question lists at its top")
        is_blinded = roots.keys_root is not None or secret is not None
        blinding = open_blinding(secret or Path(f"{index}.secret")) if is_blinded else None
        levels = {"exact": opened.exact, "normal": opened.normal}
        proofs = {one: keys.prove(one[1], blinding) for one in question.digests if (keys := levels[one[0]]) is not None}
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
    print_line(
        f"{len(proofs)} of {len(question.digests)} digests are answered, and {found} of them are in the data set"
    )
    if buckets:
        print_line(f"the answer opens {buckets} of the {BUCKETS} buckets of its blinding, and not its secret")
    if reach is not None and not found and (why := reach.hindrance) is not None:
        print_line(f"the asker will read: {why}")
    print_line(f"Next: send {output} to whoever asked")


def refuse_answer(path: Path, statement: Path | None) -> None:
    """Send whoever takes an answer for the proof of one record to the command that checks it."""
    if path.is_file() and b"glasslog/text-answer/" in read_small(path, FILE_BYTES_MAX):  # a pipe is read only once
        step = spell_command("verify", path, statement=statement or "STATEMENT", content="TEXT")
        refuse("DATA-01", f"{path} is an answer about a text", f"{step}, where TEXT is the text's file")


def read_answer(path: Path, data: bytes) -> TextAnswer:
    """Return an answer whose proofs hold.

    Raises:
        OperatingError: DATA-06 it is none, or is damaged.
        ProtocolError: as ``parse_answer``, it arrived whole and does not hold.
    """
    try:
        return parse_answer(data)
    except ProtocolError as error:
        if error.code == "DATA-06":
            raise OperatingError(error.code, f"{path} {error.fact}", error.next_step) from error
        raise ProtocolError(error.code, error.fact, "ask the data set's owner for another answer") from error


def tell_verdict(answer: TextAnswer, statement: Path, content: Path, *, json: bool) -> None:
    """Print what an answer shows of a text by a statement (D22); end with 3 where that is undecided."""
    try:
        dataset = Dataset.read(from_json(in_utf8(read_small(statement, JSON_BYTES_MAX))))
    except ProtocolError as error:
        raise OperatingError("DATA-32", f"{statement} is no statement of a data set: {error.fact}") from error
    if dataset.records_root is None or dataset.records_root.digest.get(RECORDS) != answer.root:
        refuse("DATA-32", f"{statement} is not of the data set that answered, whose root is {answer.root.hex()}")
    text = digest_text(read_small(content, FILE_BYTES_MAX))
    if text is None or (answer.proofs and text.digests.isdisjoint(answer.proofs)):
        refuse("DATA-07", f"the answer is not about {content}", "name the text that the question was made of")
    verdict = judge_answer(answer, text, dataset)
    status = EXIT_UNCONFIRMED if verdict.outcome == "undecided" else 0
    if json:
        said = {"verdict": verdict.outcome, "says": verdict.says, "more": verdict.more}
        print_json({"verified": True, "status": status, "root": answer.root.hex(), **said})
    else:
        for line in (verdict.outcome.upper().replace("-", " "), verdict.says, *verdict.more):
            print_line(line)
    raise typer.Exit(status)

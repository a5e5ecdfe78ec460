"""Encode and parse the email-safe question and answer files of a text lookup in a dataset (D20, D21, D33)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import Literal, NoReturn

from glasslog.errors import DecodeError, ProofError
from glasslog.records.digests import DIGEST_BYTES
from glasslog.records.proof import Exclusion, Inclusion, Placement, decode_proof, encode_proof, verify_proof

FILE_BYTES_MAX = 16 << 20
DIGESTS_MAX = 520
NGRAM_DIGESTS_MAX = 2_080
DATASETS_MAX = 1_000

type Level = Literal["exact", "normal", "ngram"]
type Asked = tuple[Level, bytes]
type _Items = list[tuple[str, bytes]]

_LEVELS: Mapping[str, Level] = {"exact": "exact", "normal": "normal", "ngram": "ngram"}
_PASSED_OVER = bytes([*range(ord("!")), ord(">"), *range(0x7F, 0x100)])
_LABEL = re.compile(r"glasslog/text-(question|answer)/v([0-9]+)")
_ITEM = re.compile(r"([a-z]+)\]([0-9a-f]*)")
_END = "[end]"
_DIGITS = 2 * DIGEST_BYTES
_QUESTION_PREAMBLE = """Somebody asks whether a text is in your dataset. This file contains digests, not the text.
Run `glasslog dataset prove INDEX --question FILE`, and send back the file that it writes.
"""
_ANSWER_PREAMBLE = """This answers a question whether a text is in a dataset.
Drop this file on the page that made the question, and enter the text again.
"""


@dataclass(frozen=True, slots=True)
class TextQuestion:
    """The digests to look up, and the records roots of the datasets to search; no roots means any dataset."""

    datasets: tuple[bytes, ...]
    digests: tuple[Asked, ...]


@dataclass(frozen=True, slots=True)
class TextAnswer:
    """The answer to a text lookup: a proof for each digest, under the root of the records, normal forms or n-grams.

    ``textless`` is self-reported.
    """

    root: bytes
    normal_root: bytes | None
    textless: bool
    proofs: Mapping[Asked, Inclusion | Exclusion]
    ngram_root: bytes | None = None


def encode_question(question: TextQuestion) -> bytes:
    """Return the contents of a question file."""
    items = {*(("dataset", root) for root in question.datasets), *question.digests}
    return _write_items("question", sorted(items), _QUESTION_PREAMBLE)


def parse_question(data: bytes) -> TextQuestion:
    """Parse a question file; raises DecodeError DATA-06 if it has no question, is damaged or asks too much."""
    items = _read_items(data, "question")
    datasets = tuple(value for word, value in items if word == "dataset")
    digests = tuple[Asked, ...]((_LEVELS[word], value) for word, value in items if word in _LEVELS)
    if (
        not digests
        or len(datasets) + len(digests) != len(items)
        or {len(value) for _, value in items} != {DIGEST_BYTES}
    ):
        _refuse("has a malformed question")
    if _has_too_many(items) or len(datasets) > DATASETS_MAX:
        fact = f"asks for more than {DIGESTS_MAX} digests, {NGRAM_DIGESTS_MAX} n-grams or {DATASETS_MAX} datasets"
        _refuse(fact, "ask for a shorter question")
    return TextQuestion(datasets, digests)


def encode_answer(answer: TextAnswer) -> bytes:
    """Return the contents of an answer file."""
    items: _Items = [("dataset", answer.root)]
    if answer.normal_root is not None:
        items.append(("forms", answer.normal_root))
    if answer.textless:
        items.append(("textless", b""))
    if answer.ngram_root is not None:
        items.append(("ngrams", answer.ngram_root))
    items += [(level, digest + encode_proof(proof)) for (level, digest), proof in answer.proofs.items()]
    return _write_items("answer", items, _ANSWER_PREAMBLE)


def _write_items(kind: str, items: _Items, preamble: str) -> bytes:
    lines = [f"glasslog/text-{kind}/v2"]
    for word, value in items:
        digits = value.hex()
        lines.append(f"[{word}] {digits[:_DIGITS]}".rstrip())
        lines += [digits[at : at + _DIGITS] for at in range(_DIGITS, len(digits), _DIGITS)]
    check = sha256("".join(lines).replace(" ", "").encode()).hexdigest()
    return "\n".join([preamble, *lines, f"{_END} {check}\n"]).encode()


def parse_answer(data: bytes) -> TextAnswer:
    """Parse an answer file, and verify each proof against the root that it names. The roots are not authenticated.

    Raises:
        DecodeError: DATA-06 no answer, or a damaged one; DATA-01 a malformed proof.
        ProofError: DATA-02 to DATA-05 the answer arrived intact but does not verify.
    """
    items = _read_items(data, "answer")
    root, normal_root, textless, ngram_root = (
        _take(items, word) for word in ("dataset", "forms", "textless", "ngrams")
    )
    roots = {"exact": root, "normal": normal_root, "ngram": ngram_root}
    sizes = {len(found_root) for found_root in roots.values() if found_root is not None}
    if root is None or textless or sizes != {DIGEST_BYTES} or _has_too_many(items):
        raise ProofError("DATA-02", "the answer has no valid dataset root, or has too many proofs")
    proofs = dict[Asked, Inclusion | Exclusion]()
    for word, value in items:
        level, under = _LEVELS.get(word), roots.get(word)
        digest, proof = value[:DIGEST_BYTES], decode_proof(value[DIGEST_BYTES:])
        if level is None or under is None or isinstance(proof, Placement):
            raise ProofError("DATA-02", "the answer has a proof of an unexpected kind")
        verify_proof(proof, digest, under)
        proofs[level, digest] = proof
    if len({proof.total for (level, _), proof in proofs.items() if level != "ngram"}) > 1:
        raise ProofError("DATA-02", "the answer's proofs disagree on the number of records")
    return TextAnswer(root, normal_root, textless is not None, proofs, ngram_root)


def _has_too_many(items: _Items) -> bool:
    words = [word for word, _ in items if word != "dataset"]
    return words.count("ngram") > NGRAM_DIGESTS_MAX or len(words) - words.count("ngram") > DIGESTS_MAX


def _take(items: _Items, word: str) -> bytes | None:
    return items.pop(0)[1] if items and items[0][0] == word else None


def _read_items(data: bytes, kind: str) -> _Items:
    """Return the items between a label and its end marker, ignoring line changes made by mail and editors."""
    if len(data) > FILE_BYTES_MAX:
        _refuse(f"has more than {FILE_BYTES_MAX} bytes")
    _, *parts = _LABEL.split(data.translate(None, _PASSED_OVER).decode().lower())
    found = list(zip(parts[::3], parts[1::3], parts[2::3], strict=True))
    bodies = {_read_body(kind, version, rest) for match, version, rest in found if match == kind}
    if len(bodies) > 1:
        _refuse(f"holds several {kind}s", "save each in a file of its own")
    if not bodies and not found:
        _refuse(f"holds no {kind} about a text")
    if not bodies and kind == "answer":
        _refuse(
            "is the question, not the answer", "the dataset's owner answers it with `glasslog dataset prove --question`"
        )
    if not bodies:
        _refuse("is an answer, not a question", "name the file that the asker sent")
    before, *listed = bodies.pop().split("[")
    read = [label for item in listed if (label := _ITEM.fullmatch(item)) and len(label[2]) % 2 == 0]
    if before or len(read) != len(listed):
        _refuse(f"has more than words and digits in its {kind}")
    return [(match[1], bytes.fromhex(match[2])) for match in read]


def _read_body(kind: str, version: str, rest: str) -> str:
    if version not in {"1", "2"}:
        _refuse(f"is of version {version[:9]}, and this software reads versions 1 and 2", "upgrade glasslog")
    body, _, check = rest.partition(_END)
    if check[:_DIGITS] != sha256(f"glasslog/text-{kind}/v{version}{body}".encode()).hexdigest():
        _refuse("was truncated or altered in transit")
    if version == "1" and "[ngram" in body:
        _refuse("has n-grams, which version 1 does not allow")
    return body


def _refuse(fact: str, step: str | None = None) -> NoReturn:
    raise DecodeError("DATA-06", fact, step)

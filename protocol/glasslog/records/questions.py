"""A question about a text and its answer, as files that travel by mail (specs/datasets.md, D20, D21)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import Literal, NoReturn, TypeAlias

from glasslog.errors import DecodeError, ProofError
from glasslog.records.digests import DIGEST_BYTES
from glasslog.records.proof import Exclusion, Inclusion, Placement, decode_proof, encode_proof, verify_proof

FILE_BYTES_MAX = 16 << 20
DIGESTS_MAX = 520
DATASETS_MAX = 1_000

Level: TypeAlias = Literal["exact", "normal"]
Asked: TypeAlias = tuple[Level, bytes]
_Items: TypeAlias = list[tuple[str, bytes]]

_LEVELS: Mapping[str, Level] = {"exact": "exact", "normal": "normal"}
_PASSED_OVER = bytes([*range(ord("!")), ord(">"), *range(0x7F, 0x100)])
_LABEL = re.compile(r"glasslog/text-(question|answer)/v([0-9]+)")
_ITEM = re.compile(r"([a-z]+)\]([0-9a-f]*)")
_END = "[end]"
_DIGITS = 2 * DIGEST_BYTES
_PREAMBLE = """This answers a question whether a text is in a data set.
Drop this file on the page that made the question, and enter the text again.
"""


@dataclass(frozen=True, slots=True)
class TextQuestion:
    """The digests that are asked for, and the records roots of the data sets that are asked; none stands for any."""

    datasets: tuple[bytes, ...]
    digests: tuple[Asked, ...]


@dataclass(frozen=True, slots=True)
class TextAnswer:
    """A proof for each digest, under a records root or that of its normal forms. ``textless`` is the owner's word."""

    root: bytes
    normal_root: bytes | None
    textless: bool
    proofs: Mapping[Asked, Inclusion | Exclusion]


def parse_question(data: bytes) -> TextQuestion:
    """Return the question in a file.

    Raises:
        DecodeError: DATA-06 there is none, it is damaged, or it asks more than a question may.
    """
    items = _read_items(data, "question")
    datasets = tuple(value for word, value in items if word == "dataset")
    digests = tuple[Asked, ...]((_LEVELS[word], value) for word, value in items if word in _LEVELS)
    if not digests or len(datasets) + len(digests) != len(items) or {len(one) for _, one in items} != {DIGEST_BYTES}:
        _refuse("has a question of another form than questions have")
    if len(digests) > DIGESTS_MAX or len(datasets) > DATASETS_MAX:
        _refuse(f"asks for more than {DIGESTS_MAX} digests or {DATASETS_MAX} data sets", "ask for a shorter question")
    return TextQuestion(datasets, digests)


def encode_answer(answer: TextAnswer) -> bytes:
    """Return the file of an answer."""
    items: _Items = [("dataset", answer.root)]
    if answer.normal_root is not None:
        items.append(("forms", answer.normal_root))
    if answer.textless:
        items.append(("textless", b""))
    items += [(level, digest + encode_proof(proof)) for (level, digest), proof in answer.proofs.items()]
    lines = ["glasslog/text-answer/v1"]
    for word, value in items:
        digits = value.hex()
        lines.append(f"[{word}] {digits[:_DIGITS]}".rstrip())
        lines += [digits[at : at + _DIGITS] for at in range(_DIGITS, len(digits), _DIGITS)]
    check = sha256("".join(lines).replace(" ", "").encode()).hexdigest()
    return "\n".join([_PREAMBLE, *lines, f"{_END} {check}\n"]).encode()


def parse_answer(data: bytes) -> TextAnswer:
    """Return the answer in a file. Each of its proofs leads to the root that it names; nobody has vouched for these.

    Raises:
        DecodeError: DATA-06 there is none, or it is damaged; DATA-01 a proof is none.
        ProofError: DATA-02 to DATA-05 it arrived whole, and does not hold.
    """
    items = _read_items(data, "answer")
    root, normal_root, textless = (_take(items, word) for word in ("dataset", "forms", "textless"))
    sizes = {len(one) for one in (root, normal_root) if one is not None}
    if root is None or textless or sizes != {DIGEST_BYTES} or len(items) > DIGESTS_MAX:
        raise ProofError("DATA-02", "an answer without its data set, or with too many proofs")
    proofs = dict[Asked, Inclusion | Exclusion]()
    for word, value in items:
        level = _LEVELS.get(word)
        under = root if level == "exact" else normal_root
        digest, proof = value[:DIGEST_BYTES], decode_proof(value[DIGEST_BYTES:])
        if level is None or under is None or isinstance(proof, Placement):
            raise ProofError("DATA-02", "an answer with a proof of another kind than answers have")
        verify_proof(proof, digest, under)
        proofs[level, digest] = proof
    if len({proof.total for proof in proofs.values()}) > 1:
        raise ProofError("DATA-02", "a data set has another number of normal forms than of records")
    return TextAnswer(root, normal_root, textless is not None, proofs)


def _take(items: _Items, word: str) -> bytes | None:
    return items.pop(0)[1] if items and items[0][0] == word else None


def _read_items(data: bytes, kind: str) -> _Items:
    """Return what stands between a label and its end, whatever mail and editors did to the lines."""
    if len(data) > FILE_BYTES_MAX:
        _refuse(f"has more than {FILE_BYTES_MAX} bytes")
    _, *parts = _LABEL.split(data.translate(None, _PASSED_OVER).decode().lower())
    found = list(zip(parts[::3], parts[1::3], parts[2::3], strict=True))
    bodies = {_read_body(kind, version, rest) for one, version, rest in found if one == kind}
    if len(bodies) > 1:
        _refuse(f"holds several {kind}s", "save each in a file of its own")
    if not bodies and not found:
        _refuse(f"holds no {kind} about a text")
    if not bodies and kind == "answer":
        _refuse("is the question, not the answer", "its data set's owner answers it with `prove-record --question`")
    if not bodies:
        _refuse("is an answer, not a question", "name the file that the asker sent")
    before, *listed = bodies.pop().split("[")
    read = [one for item in listed if (one := _ITEM.fullmatch(item)) and len(one[2]) % 2 == 0]
    if before or len(read) != len(listed):
        _refuse(f"has more than words and digits in its {kind}")
    return [(one[1], bytes.fromhex(one[2])) for one in read]


def _read_body(kind: str, version: str, rest: str) -> str:
    if version != "1":
        _refuse(f"is of version {version[:9]}, and this software reads version 1", "upgrade glasslog")
    body, _, check = rest.partition(_END)
    if check[:_DIGITS] != sha256(f"glasslog/text-{kind}/v1{body}".encode()).hexdigest():
        _refuse("was cut short or changed on its way")
    return body


def _refuse(fact: str, step: str | None = None) -> NoReturn:
    raise DecodeError("DATA-06", fact, step)

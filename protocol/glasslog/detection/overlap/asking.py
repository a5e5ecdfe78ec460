"""Questions about sequences, and their answers, as files (specs/overlap.md, H7 and H9).

A question does not state its sequence: it names eight words in a record that it shows, and the record is proved to be
under the owner's root. So nobody can ask for what the owner's data set does not hold.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import pairwise
from typing import NamedTuple

from glasslog import codec
from glasslog.codec import ArrayReader, Value
from glasslog.detection.overlap.sequences import (
    WORDS,
    cut_words,
    decode_texts,
    hash_sequence,
    largest_kept,
    list_texts,
    mix,
)
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.records import (
    KINDS,
    PROOF_BYTES_MAX,
    Exclusion,
    Inclusion,
    decode_proof,
    record_digest,
    sample_content,
    verify_proof,
)
from glasslog.records.unicode import PINNED_READING

QUESTIONS_BYTES_MAX = 256 << 20
ANSWERS_BYTES_MAX = 64 << 20
QUESTIONS_MAX = 4_000
QUESTIONS_USUAL = 400
CONTENT_BYTES_MAX = 16 << 20  # of a record
_QUESTIONS = "glasslog/overlap-questions/v1"
_ANSWERS = "glasslog/overlap-answers/v1"
_SEQUENCE = b"glasslog/overlap-sequence/v1\0"
_NAME_BYTES_MAX = 4_096
_PARTS_MAX = 4_096
_PUBLIC_MAX = 1_000


def sequence_digest(number: int, epoch: bytes) -> bytes:
    """Return the digest by which an index knows a sequence, as a data set knows a record (H4)."""
    return sha256(_SEQUENCE + epoch + number.to_bytes(8, "big")).digest()


def rank(number: int, draw: bytes) -> int:
    """Return where a sequence stands in the order in which a draw asks for them (H7)."""
    return mix(number + int.from_bytes(draw[:8], "big"))


class Part(NamedTuple):
    """A file of a sample: its content where that is text, else its digest as a record of bytes (D2)."""

    name: str
    content: bytes | None
    digest: bytes | None


@dataclass(frozen=True)
class ShownRecord:
    """A record of the owner's, whole, with its inclusion proof (D14). A sample has ``parts`` in place of a content."""

    kind: str
    content: bytes | None
    parts: tuple[Part, ...]
    proof: bytes

    @property
    def digest(self) -> bytes:
        """The record's digest, from what is shown of it."""
        if self.content is not None:
            return record_digest(self.kind, self.content)
        parts = {
            part.name: (part.digest or b"") if part.content is None else record_digest("bytes", part.content)
            for part in self.parts
        }
        return record_digest(self.kind, sample_content(parts))

    def cut_texts(self, reading: int = PINNED_READING) -> list[list[str]]:
        """Return the words of each of its texts."""
        if self.content is not None:
            texts = list_texts(self.kind, self.content)
        else:
            texts = [
                text for part in self.parts if part.content is not None for text in list_texts("bytes", part.content)
            ]
        return [cut_words(text, reading) for text in decode_texts(texts, reading)]


class Question(NamedTuple):
    """Eight words: those from ``word`` on, in a text of a record, each by its place from 0."""

    record: int
    text: int
    word: int


class PublicText(NamedTuple):
    """A public text whose sequences are not asked for: its name, its records root, and how many it struck."""

    name: str
    root: bytes
    struck: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Questions:
    """What an examiner asks: ``kept`` is how many sequences there were to choose from, before any was struck.

    ``owner`` is the records root of the data set that is looked for, ``index`` the root of the index that is asked.
    """

    owner: bytes
    index: bytes
    epoch: bytes
    one_in: int
    draw: bytes
    examiner: str
    kept: int
    public: tuple[PublicText, ...]
    records: tuple[ShownRecord, ...]
    asked: tuple[Question, ...]

    def encode(self) -> bytes:
        """Return the file."""
        return codec.encode(
            [
                _QUESTIONS, self.owner, self.index, self.epoch, self.one_in, self.draw, self.examiner, self.kept,
                [list[Value](one) for one in self.public],
                [_write_record(one) for one in self.records],
                [list[Value](one) for one in self.asked],
            ]
        )  # fmt: skip

    @classmethod
    def decode(cls, data: bytes) -> Questions:
        """Return the questions of a file; ``verify`` says whether they may be asked.

        Raises:
            DecodeError: OVERLAP-01.
        """
        try:
            r = ArrayReader.parse(data, "questions", size_max=QUESTIONS_BYTES_MAX, domain=_QUESTIONS)
            owner, index, epoch = (r.bytes(name, exactly=32) for name in ("owner", "index", "epoch"))
            one_in, draw = r.uint("one in"), r.bytes("draw", exactly=32)
            examiner, kept = r.text("examiner", most=_NAME_BYTES_MAX), r.uint("kept")
            public = tuple(map(_read_public, _each(r.array("public texts", most=_PUBLIC_MAX), "public text")))
            records = tuple(map(_read_record, _each(r.array("records", most=QUESTIONS_MAX), "record")))
            asked = tuple(map(_read_question, _each(r.array("questions", most=QUESTIONS_MAX), "question")))
            r.end()
        except DecodeError as error:
            raise DecodeError("OVERLAP-01", f"it holds no questions about an overlap: {error.fact}") from error
        if not one_in or not asked:
            what = "asks nothing" if one_in else "asks about one sequence in 0"
            raise DecodeError("OVERLAP-01", f"the file of questions {what}")
        return cls(
            owner=owner, index=index, epoch=epoch, one_in=one_in, draw=draw, examiner=examiner, kept=kept,
            public=public, records=records, asked=asked,
        )  # fmt: skip

    def verify(self, reading: int = PINNED_READING) -> list[int]:
        """Return the number of each sequence that is asked for, once it is shown to be in the owner's data set.

        ``reading`` is the reading version of the index that is asked.

        Raises:
            ProofError: OVERLAP-02, a record is not under the owner's root, or a question names no sequence of it, or
                one that no index keeps, or it stands out of its order.
        """
        asked = defaultdict[int, list[int]](list)
        for place, question in enumerate(self.asked):
            asked[question.record].append(place)
        found = dict[int, int]()
        for at, record in enumerate(self.records):  # one at a time: words take more room than their text
            _check_record(record, at, self.owner)
            texts = record.cut_texts(reading)
            found |= {place: self._find(texts, place) for place in asked.pop(at, ())}
        if asked:
            raise ProofError("OVERLAP-02", f"question {min(asked.values())[0]} is about a record that is not shown")
        numbers = [found[place] for place in range(len(self.asked))]
        ranks = [rank(number, self.draw) for number in numbers]
        if any(one >= following for one, following in pairwise(ranks)):
            raise ProofError("OVERLAP-02", "a question stands twice, or out of the order of the draw")
        return numbers

    def _find(self, texts: Sequence[Sequence[str]], place: int) -> int:
        """Return the number of the sequence that a question names in the texts of its record."""
        question = self.asked[place]
        words = texts[question.text][question.word :][:WORDS] if question.text < len(texts) else ()
        if len(words) < WORDS:
            raise ProofError("OVERLAP-02", f"question {place} names no {WORDS} words of a record that is shown")
        if (number := hash_sequence(words, self.epoch)) > largest_kept(self.one_in):
            raise ProofError("OVERLAP-02", f"question {place} is about a sequence that no index keeps")
        return number


@dataclass(frozen=True, slots=True)
class Answers:
    """A proof for each question, in order, from the index that was asked; ``questions``: the SHA-256 of their file."""

    questions: bytes
    proofs: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Return the file."""
        return codec.encode([_ANSWERS, self.questions, [*self.proofs]])

    @classmethod
    def decode(cls, data: bytes) -> Answers:
        """Return the answers of a file; nothing is verified but their form.

        Raises:
            DecodeError: OVERLAP-01.
        """
        try:
            r = ArrayReader.parse(data, "answers", size_max=ANSWERS_BYTES_MAX, domain=_ANSWERS)
            questions, listed = r.bytes("questions", exactly=32), r.array("proofs", most=QUESTIONS_MAX)
            proofs = tuple([listed.bytes("proof", most=PROOF_BYTES_MAX) for _ in range(listed.left)])
            r.end()
        except DecodeError as error:
            raise DecodeError("OVERLAP-01", f"it holds no answers about an overlap: {error.fact}") from error
        return cls(questions, proofs)

    def verify(self, questions: bytes, numbers: Sequence[int], epoch: bytes, index: bytes, kept: int) -> list[bool]:
        """Return for each sequence whether it is in the index with this root, of ``kept`` sequences.

        Raises:
            ProofError: OVERLAP-03, the answers are to other questions, too few, or one does not hold.
        """
        if sha256(questions).digest() != self.questions:
            raise ProofError("OVERLAP-03", "the answers are to other questions")
        if len(self.proofs) != len(numbers):
            raise ProofError("OVERLAP-03", f"{len(self.proofs)} answers to {len(numbers)} questions")
        return [
            _check_answer(proof, sequence_digest(number, epoch), index, kept, place)
            for place, (number, proof) in enumerate(zip(numbers, self.proofs, strict=True))
        ]


def _check_record(record: ShownRecord, place: int, owner: bytes) -> None:
    try:
        proof = decode_proof(record.proof)
        if not isinstance(proof, Inclusion):
            raise ProofError("DATA-02", "its proof is of another kind")
        verify_proof(proof, record.digest, owner)
    except ProtocolError as error:
        fact = f"record {place} of the questions is not shown to be in the owner's data set: {error.fact}"
        raise ProofError("OVERLAP-02", fact) from error


def _check_answer(data: bytes, digest: bytes, index: bytes, kept: int, place: int) -> bool:
    try:
        proof = decode_proof(data)
        if not isinstance(proof, Inclusion | Exclusion) or proof.distinct != kept:
            raise ProofError("DATA-02", "it is of another index")
        verify_proof(proof, digest, index)
    except ProtocolError as error:
        fact = f"answer {place} does not lead to the index that was logged: {error.fact}"
        raise ProofError("OVERLAP-03", fact) from error
    return isinstance(proof, Inclusion)


# --- parts of the file ----------------------------------------------------------------------------


def _each(listed: ArrayReader, what: str) -> Iterator[ArrayReader]:
    while listed.left:
        one = listed.array(what)
        yield one
        one.end()


def _write_record(record: ShownRecord) -> Value:
    return [record.kind, record.content, [list[Value](part) for part in record.parts], record.proof]


def _read_record(r: ArrayReader) -> ShownRecord:
    kind, content = r.text("kind", most=16), _read_optional(r, "content", CONTENT_BYTES_MAX)
    parts = tuple([_read_part(one) for one in _each(r.array("parts", most=_PARTS_MAX), "part")])
    if kind not in KINDS or (kind == "sample") != (content is None) or (content is not None and parts):
        raise DecodeError("WIRE-01", "a record is shown that is neither a content nor a sample's parts")
    return ShownRecord(kind, content, parts, r.bytes("proof", most=PROOF_BYTES_MAX))


def _read_part(r: ArrayReader) -> Part:
    part = Part(r.text("name", most=_NAME_BYTES_MAX), _read_optional(r, "content", CONTENT_BYTES_MAX), None)
    part = part._replace(digest=_read_optional(r, "digest", 32))
    if (part.content is None) != (part.digest is not None and len(part.digest) == 32):
        raise DecodeError("WIRE-01", "a part is neither a content nor a digest")
    return part


def _read_optional(r: ArrayReader, name: str, most: int) -> bytes | None:
    return None if r.skip_null() else r.bytes(name, most=most)


def _read_public(r: ArrayReader) -> PublicText:
    return PublicText(r.text("name", most=_NAME_BYTES_MAX), r.bytes("root", exactly=32), r.uint("struck"))


def _read_question(r: ArrayReader) -> Question:
    return Question(r.uint("record"), r.uint("text"), r.uint("word"))

"""File formats of an overlap challenge and its response (specs/protocol/overlap.md, H7 and H9).

A question points to eight words in a disclosed record, with an inclusion proof under the owner's root. So a challenge
can only ask about n-grams that the owner's dataset contains.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import pairwise
from typing import NamedTuple

from glasslog.detection.overlap.ngrams import (
    WORDS,
    decode_texts,
    hash_sequence,
    largest_kept,
    list_texts,
    mix,
    split_words,
)
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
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
CONTENT_BYTES_MAX = 16 << 20  # per record
_QUESTIONS = "glasslog/overlap-questions/v1"
_ANSWERS = "glasslog/overlap-answers/v1"
SEQUENCE_DOMAIN = b"glasslog/overlap-sequence/v1\0"
_NAME_BYTES_MAX = 4_096
_PARTS_MAX = 4_096
_PUBLIC_MAX = 1_000


def sequence_digest(number: int, epoch: bytes) -> bytes:
    """Return the digest of an n-gram in an index, the counterpart of a record digest (H4)."""
    return digest_sequences([number.to_bytes(8, "big")], epoch)[0]


def digest_sequences(hashes: Iterable[bytes], epoch: bytes) -> list[bytes]:
    """Return the digest of each n-gram, whose hash is given as 8 big-endian bytes (H4)."""
    prefix = SEQUENCE_DOMAIN + epoch
    return [sha256(prefix + number).digest() for number in hashes]


def rank(number: int, draw: bytes) -> int:
    """Return an n-gram's sort key in the random sampling order given by ``draw`` (H7)."""
    return mix(number + int.from_bytes(draw[:8], "big"))


class Part(NamedTuple):
    """One file of a multi-file sample: its content if it is text, otherwise its record digest (D2)."""

    name: str
    content: bytes | None
    digest: bytes | None


@dataclass(frozen=True)
class DisclosedRecord:
    """A disclosed record with its inclusion proof (D14). A multi-file sample has ``parts`` instead of ``content``."""

    kind: str
    content: bytes | None
    parts: tuple[Part, ...]
    proof: bytes

    @property
    def digest(self) -> bytes:
        """The record digest, recomputed from the disclosed content."""
        if self.content is not None:
            return record_digest(self.kind, self.content)
        parts = {
            part.name: (part.digest or b"") if part.content is None else record_digest("bytes", part.content)
            for part in self.parts
        }
        return record_digest(self.kind, sample_content(parts))

    def cut_texts(self, reading: int = PINNED_READING) -> list[list[str]]:
        """Split each text of the record into words."""
        if self.content is not None:
            texts = list_texts(self.kind, self.content)
        else:
            texts = [
                text for part in self.parts if part.content is not None for text in list_texts("bytes", part.content)
            ]
        return [split_words(text) for text in decode_texts(texts, reading)]


class Question(NamedTuple):
    """A pointer to an n-gram: the zero-based indexes of its record, text and first word."""

    record: int
    text: int
    word: int


class PublicText(NamedTuple):
    """A public corpus whose n-grams are excluded: its name, records root and number of excluded n-grams."""

    name: str
    root: bytes
    struck: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Challenge:
    """An overlap challenge. ``kept`` is the number of candidate n-grams before exclusions.

    ``owner`` is the records root of the dataset being searched for, and ``index`` the root of the queried index.
    """

    owner: bytes
    index: bytes
    epoch: bytes
    one_in: int
    draw: bytes
    examiner: str
    kept: int
    public: tuple[PublicText, ...]
    records: tuple[DisclosedRecord, ...]
    asked: tuple[Question, ...]

    def encode(self) -> bytes:
        """Serialize the challenge."""
        return codec.encode(
            [
                _QUESTIONS,
                self.owner,
                self.index,
                self.epoch,
                self.one_in,
                self.draw,
                self.examiner,
                self.kept,
                [list[Value](item) for item in self.public],
                [_write_record(item) for item in self.records],
                [list[Value](item) for item in self.asked],
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> Challenge:
        """Parse a challenge file without verifying it.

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
            raise DecodeError("OVERLAP-01", f"this is not a valid overlap challenge: {error.fact}") from error
        if not one_in or not asked:
            what = "has no questions" if one_in else "has a sampling rate of 1 in 0"
            raise DecodeError("OVERLAP-01", f"the challenge {what}")
        return cls(
            owner=owner,
            index=index,
            epoch=epoch,
            one_in=one_in,
            draw=draw,
            examiner=examiner,
            kept=kept,
            public=public,
            records=records,
            asked=asked,
        )

    def verify(self, reading: int = PINNED_READING) -> list[int]:
        """Verify that each queried n-gram is in the owner's dataset, and return the n-gram hashes.

        ``reading`` is the version of the record-parsing rules that the queried index was built with.

        Raises:
            ProofError: OVERLAP-02 if a record is not under the owner's root, or a question points to no n-gram, to an
                n-gram that the index does not sample, or is out of order.
        """
        asked = defaultdict[int, list[int]](list)
        for place, question in enumerate(self.asked):
            asked[question.record].append(place)
        found = dict[int, int]()
        for at, record in enumerate(self.records):  # one at a time: word lists are larger than their text
            _check_record(record, at, self.owner)
            texts = record.cut_texts(reading)
            found |= {place: self._find(texts, place) for place in asked.pop(at, ())}
        if asked:
            raise ProofError(
                "OVERLAP-02", f"question {min(asked.values())[0]} refers to a record that is not disclosed"
            )
        numbers = [found[place] for place in range(len(self.asked))]
        ranks = [rank(number, self.draw) for number in numbers]
        if any(current >= following for current, following in pairwise(ranks)):
            raise ProofError("OVERLAP-02", "a question is repeated or not in the sampling order")
        return numbers

    def _find(self, texts: Sequence[Sequence[str]], place: int) -> int:
        """Return the hash of the n-gram that a question points to."""
        question = self.asked[place]
        words = texts[question.text][question.word :][:WORDS] if question.text < len(texts) else ()
        if len(words) < WORDS:
            raise ProofError("OVERLAP-02", f"question {place} does not point to {WORDS} words of a disclosed record")
        if (number := hash_sequence(words, self.epoch)) > largest_kept(self.one_in):
            raise ProofError("OVERLAP-02", f"question {place} is about an n-gram that the index does not sample")
        return number


@dataclass(frozen=True, slots=True)
class ChallengeResponse:
    """An overlap response: one proof per question, in order. ``questions`` is the SHA-256 of the challenge file."""

    questions: bytes
    proofs: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Serialize the response."""
        return codec.encode([_ANSWERS, self.questions, [*self.proofs]])

    @classmethod
    def decode(cls, data: bytes) -> ChallengeResponse:
        """Parse a response file without verifying it.

        Raises:
            DecodeError: OVERLAP-01.
        """
        try:
            r = ArrayReader.parse(data, "answers", size_max=ANSWERS_BYTES_MAX, domain=_ANSWERS)
            questions, listed = r.bytes("questions", exactly=32), r.array("proofs", most=QUESTIONS_MAX)
            proofs = tuple([listed.bytes("proof", most=PROOF_BYTES_MAX) for _ in range(listed.left)])
            r.end()
        except DecodeError as error:
            raise DecodeError("OVERLAP-01", f"this is not a valid overlap response: {error.fact}") from error
        return cls(questions, proofs)

    def verify(self, questions: bytes, numbers: Sequence[int], epoch: bytes, index: bytes, kept: int) -> list[bool]:
        """Verify the proofs, and return for each n-gram whether it is in the index with this root and size ``kept``.

        Raises:
            ProofError: OVERLAP-03 if the response is for another challenge, is incomplete or has an invalid proof.
        """
        if sha256(questions).digest() != self.questions:
            raise ProofError("OVERLAP-03", "the response is for a different challenge")
        if len(self.proofs) != len(numbers):
            raise ProofError("OVERLAP-03", f"the response has {len(self.proofs)} proofs for {len(numbers)} questions")
        return [
            _check_answer(proof, sequence_digest(number, epoch), index, kept, place)
            for place, (number, proof) in enumerate(zip(numbers, self.proofs, strict=True))
        ]


def _check_record(record: DisclosedRecord, place: int, owner: bytes) -> None:
    try:
        proof = decode_proof(record.proof)
        if not isinstance(proof, Inclusion):
            raise ProofError("DATA-02", "its proof is not an inclusion proof")
        verify_proof(proof, record.digest, owner)
    except ProtocolError as error:
        fact = f"record {place} of the challenge is not proven to be in the owner's dataset: {error.fact}"
        raise ProofError("OVERLAP-02", fact) from error


def _check_answer(data: bytes, digest: bytes, index: bytes, kept: int, place: int) -> bool:
    try:
        proof = decode_proof(data)
        if not isinstance(proof, Inclusion | Exclusion) or proof.distinct != kept:
            raise ProofError("DATA-02", "the proof is for a different index")
        verify_proof(proof, digest, index)
    except ProtocolError as error:
        fact = f"proof {place} of the response does not match the logged index: {error.fact}"
        raise ProofError("OVERLAP-03", fact) from error
    return isinstance(proof, Inclusion)


# --- parts of the file ----------------------------------------------------------------------------


def _each(listed: ArrayReader, what: str) -> Iterator[ArrayReader]:
    while listed.left:
        item = listed.array(what)
        yield item
        item.end()


def _write_record(record: DisclosedRecord) -> Value:
    return [record.kind, record.content, [list[Value](part) for part in record.parts], record.proof]


def _read_record(r: ArrayReader) -> DisclosedRecord:
    kind, content = r.text("kind", most=16), _read_optional(r, "content", CONTENT_BYTES_MAX)
    parts = tuple([_read_part(item) for item in _each(r.array("parts", most=_PARTS_MAX), "part")])
    if kind not in KINDS or (kind == "sample") != (content is None) or (content is not None and parts):
        raise DecodeError("WIRE-01", "a disclosed record must have either content or the parts of a sample")
    return DisclosedRecord(kind, content, parts, r.bytes("proof", most=PROOF_BYTES_MAX))


def _read_part(r: ArrayReader) -> Part:
    part = Part(r.text("name", most=_NAME_BYTES_MAX), _read_optional(r, "content", CONTENT_BYTES_MAX), None)
    part = part._replace(digest=_read_optional(r, "digest", 32))
    if (part.content is None) != (part.digest is not None and len(part.digest) == 32):
        raise DecodeError("WIRE-01", "a part must have either content or a digest")
    return part


def _read_optional(r: ArrayReader, name: str, most: int) -> bytes | None:
    return None if r.skip_null() else r.bytes(name, most=most)


def _read_public(r: ArrayReader) -> PublicText:
    return PublicText(r.text("name", most=_NAME_BYTES_MAX), r.bytes("root", exactly=32), r.uint("struck"))


def _read_question(r: ArrayReader) -> Question:
    return Question(r.uint("record"), r.uint("text"), r.uint("word"))

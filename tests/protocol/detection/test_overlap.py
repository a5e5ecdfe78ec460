"""Sequences, shares, questions and answers by themselves: what is asked and answered can only be what was logged."""

from __future__ import annotations

import json
import math
from dataclasses import replace
from hashlib import sha256

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.detection.overlap.challenge_file_formats import (
    Challenge,
    ChallengeResponse,
    DisclosedRecord,
    Part,
    Question,
    rank,
    sequence_digest,
)
from glasslog.detection.overlap.confidence_interval import WHOLE, bound_share, format_percent, is_rare, write_share
from glasslog.detection.overlap.finding import classify_overlap
from glasslog.detection.overlap.ngrams import (
    WORDS,
    hash_sequence,
    largest_kept,
    list_texts,
    read_text,
    split_words,
)
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.records import (
    Exclusion,
    Inclusion,
    decode_proof,
    encode_proof,
    fold,
    hash_entry,
    record_digest,
    records_root,
    sample_content,
    walk,
)
from support.example_counts import few

EPOCH, DRAW = bytes(range(32)), bytes(range(32, 64))

# --- sequences ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("It's a TEST—really,  1,000 times.", "it s a test really 1 000 times"),
        ("snake_case e-mail", "snake case e mail"),
        ("Stra\u00dfe STRASSE \ufb01nal \uff21\uff22", "strasse strasse final ab"),  # ligature and full width
        ("cafe\u0301 caf\u00e9", "caf\u00e9 caf\u00e9"),  # composed or not
        ("co\u00adope\u200brate \ufeffx", "cooperate x"),  # what nobody sees
        ("I \u2764\ufe0f you 1\ufe0f\u20e3", "i you 1"),  # emoji, with and without the mark that colours them
        ("नमस्ते दुनिया", "नमस्ते दुनिया"),
        ("한국어 단어", "한국어 단어"),
        ("我们都爱北京的秋天。", "我们都爱北京 们都爱北京的 都爱北京的秋 爱北京的秋天"),
        ("用GPT写", "用 gpt 写"),
        ("", ""),
    ],
)
def test_words_are_the_same_however_a_text_is_written(text: str, words: str) -> None:
    assert split_words(text) == words.split()
    assert split_words(f"é\n{text}") == ["é", *words.split()]


def test_a_sequence_has_the_number_that_the_page_gives() -> None:
    words = split_words("The quick brown fox jumps over the lazy dog")
    numbers = [hash_sequence(words[at : at + WORDS], bytes(32)) for at in range(2)]
    assert [f"{number:016x}" for number in numbers] == ["56cfb4b48c9a15e2", "8185f1ec1aa4e514"]
    assert (largest_kept(1), largest_kept(2)) == ((1 << 64) - 1, (1 << 63) - 1)


def test_texts_are_found_in_whatever_a_record_is() -> None:
    row = {"a": ["one", {"b": "two", "c": 3}], "d": {"$bytes": "dGhyZWU="}}
    assert list_texts("json", json.dumps(row).encode()) == ["one", "two", "dGhyZWU="]
    assert list_texts("typed", json.dumps(row).encode()) == ["one", "two", "three"]
    assert list_texts("json", b"{") == []
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-32"):
        assert read_text("Grüße".encode(encoding)) == "Grüße"
    assert read_text(b"\x89PNG\r\n") is None
    assert read_text(b"a\0b") is None


# --- shares ---------------------------------------------------------------------------------------


def _chance(count: int, asked: int, share: float) -> float:
    return math.comb(asked, count) * share**count * (1 - share) ** (asked - count)


def test_shares_of_the_procedure_are_as_the_page_says() -> None:
    assert bound_share(0, 400) == (0, 75)
    assert bound_share(163, 400) == (3589, 4575)
    assert bound_share(400, 400) == (WHOLE - 75, WHOLE)
    assert bound_share(163, 400, 10).low < 3589
    assert (format_percent(3589, up=False), format_percent(3589, up=True), format_percent(75, up=True)) == (
        "35",
        "36",
        "0.75",
    )
    assert (write_share(75), write_share(WHOLE)) == ("0.0075", "1.0000")


@settings(max_examples=few(25))
@given(st.integers(1, 60), st.integers(1, WHOLE - 1), st.sampled_from([1, 20]))
def test_bounds_hold_the_share_as_often_as_they_say(asked: int, share: int, tries: int) -> None:
    """Below, one bound alone misses at most 5 in 100; both together do but where none or all are found (H10)."""
    low = high = 0.0
    for count in range(asked + 1):
        bounds = bound_share(count, asked, tries)
        assert bounds.low <= count * WHOLE / asked <= bounds.high
        low += _chance(count, asked, share / WHOLE) * (bounds.low > share)
        high += _chance(count, asked, share / WHOLE) * (bounds.high < share)
    assert max(low, high) <= 0.05 / tries + 1e-9
    assert low + high <= 0.075 / tries + 1e-9


def test_a_few_set_phrases_are_no_evidence() -> None:
    """H11: unrelated texts have one sequence in 200 in common, and then one question of 200 would be answered so."""
    assert classify_overlap(bound_share(1, 1)) == "linked"
    assert not is_rare(1, 1)
    assert not is_rare(7, 400)
    chances = [sum(_chance(count, 400, 0.005) for count in range(found, 400)) for found in (12, 13, 14)]
    assert [is_rare(found, 400) for found in (12, 13, 14)] == [one <= 1e-6 for one in chances]
    assert is_rare(20, 400)
    assert not is_rare(20, 400, 10**9)


# --- questions and answers ------------------------------------------------------------------------


class Tree:
    """A records tree in memory, for proofs."""

    def __init__(self, digests: list[bytes]) -> None:
        self.leaves = [(digest, hash_entry(digest, 1)) for digest in sorted(set(digests))]
        self.root = records_root(None, len(self.leaves), len(self.leaves), fold(self.leaves))

    def prove(self, digest: bytes) -> bytes:
        at, branches = walk(self.leaves, digest)
        found, count = self.leaves[at][0], len(self.leaves)
        if found == digest:
            return encode_proof(Inclusion(None, count, count, 1, tuple(branches)))
        return encode_proof(Exclusion(None, count, count, (found, 1), tuple(branches)))


TEXTS = [" ".join(f"w{number * 7 + at}" for at in range(12)) for number in range(9)]
PICTURE = record_digest("bytes", b"\x89PNG")
CONTENTS = [("bytes", TEXTS[0].encode()), *(("json", json.dumps({"t": text}).encode()) for text in TEXTS[1:])]
PARTS = {"png": PICTURE, "txt": record_digest("bytes", b"a caption of a picture in some eight words")}


def ask(draw: bytes = DRAW) -> tuple[Challenge, Tree]:
    """Return questions about every sequence of some records, one of them a sample, and the owner's tree."""
    sample = record_digest("sample", sample_content(PARTS))
    owner = Tree([*(record_digest(*one) for one in CONTENTS), sample])
    records = [
        DisclosedRecord(kind, content, (), owner.prove(record_digest(kind, content))) for kind, content in CONTENTS
    ]
    parts = (Part("png", None, PICTURE), Part("txt", b"a caption of a picture in some eight words", None))
    records.append(DisclosedRecord("sample", None, parts, owner.prove(sample)))
    asked = dict[int, Question]()
    for place, record in enumerate(records):
        for text, words in enumerate(record.cut_texts()):
            for at in range(len(words) - WORDS + 1):
                asked[rank(hash_sequence(words[at : at + WORDS], EPOCH), draw)] = Question(place, text, at)
    questions = Challenge(
        owner=owner.root,
        index=bytes(32),
        epoch=EPOCH,
        one_in=1,
        draw=draw,
        examiner="Institute",
        kept=len(asked),
        public=(),
        records=tuple(records),
        asked=tuple(question for _, question in sorted(asked.items())),
    )
    return questions, owner


def test_questions_come_back_from_their_file_and_hold() -> None:
    questions, _ = ask()
    read = Challenge.decode(questions.encode())
    assert read.encode() == questions.encode()
    assert len(set(read.verify())) == len(read.asked) == 9 * 5 + 2


def test_a_file_that_asks_nothing_is_refused() -> None:
    """No share follows from it."""
    with pytest.raises(DecodeError, match=r"OVERLAP-01 .* has no questions"):
        Challenge.decode(replace(ask()[0], asked=()).encode())


def refuse_questions(changed: Challenge, why: str) -> None:
    with pytest.raises(ProofError, match=why) as caught:
        Challenge.decode(changed.encode()).verify()
    assert caught.value.code == "OVERLAP-02"


def test_only_sequences_of_the_owners_records_can_be_asked_for() -> None:
    """Else questions would sound out the other side's texts (H7)."""
    questions, owner = ask()
    guess = DisclosedRecord("bytes", b"what does the other side say of this guess", (), questions.records[0].proof)
    refuse_questions(replace(questions, records=(guess, *questions.records[1:])), "not proven to be in the owner's")
    absent = replace(guess, proof=owner.prove(record_digest("bytes", guess.content or b"")))
    refuse_questions(replace(questions, records=(absent, *questions.records[1:])), "not an inclusion proof")
    first = questions.asked[0]
    strange = (first._replace(record=99), *questions.asked[1:])
    refuse_questions(replace(questions, asked=strange), "record that is not disclosed")
    for wrong in (first._replace(text=7), first._replace(word=5)):
        refuse_questions(replace(questions, asked=(wrong, *questions.asked[1:])), "does not point to 8 words")
    refuse_questions(replace(questions, asked=(first, first)), "is repeated")
    refuse_questions(replace(questions, asked=questions.asked[::-1]), "not in the sampling order")
    refuse_questions(replace(questions, one_in=1 << 60), "the index does not sample")
    refuse_questions(replace(questions, owner=bytes(32)), "not proven to be in the owner's")


def answer(questions: Challenge, there: int) -> tuple[ChallengeResponse, Tree, list[int]]:
    """Return answers from an index that has so many of the sequences, and strangers."""
    numbers = questions.verify()
    index = Tree([sequence_digest(one, EPOCH) for one in [*numbers[:there], *range(50)]])
    digests = [sequence_digest(one, EPOCH) for one in numbers]
    return ChallengeResponse(sha256(questions.encode()).digest(), tuple(map(index.prove, digests))), index, numbers


def test_answers_say_of_each_sequence_whether_it_is_there() -> None:
    questions, _ = ask()
    answers, index, numbers = answer(questions, 20)
    found = ChallengeResponse.decode(answers.encode()).verify(
        questions.encode(), numbers, EPOCH, index.root, len(index.leaves)
    )
    assert found == [True] * 20 + [False] * 27


def test_no_answer_can_be_changed() -> None:
    questions, _ = ask()
    answers, index, numbers = answer(questions, 20)
    encoded, count = questions.encode(), len(index.leaves)
    proofs = answers.proofs
    nearest = decode_proof(proofs[30])
    assert isinstance(nearest, Exclusion)
    without = encode_proof(replace(nearest, neighbour=None))
    for changed, why in (
        (replace(answers, proofs=proofs[:-1]), "46 proofs for 47 questions"),
        (replace(answers, proofs=(proofs[30], *proofs[1:])), "does not match"),  # there, and denied
        (
            replace(answers, proofs=(*proofs[:-1], proofs[0])),
            "does not match",
        ),  # not there, and claimed
        (replace(answers, proofs=(*proofs[:30], without, *proofs[31:])), "does not match"),
        (replace(answers, questions=bytes(32)), "a different challenge"),
    ):
        with pytest.raises(ProofError, match=why) as caught:
            changed.verify(encoded, numbers, EPOCH, index.root, count)
        assert caught.value.code == "OVERLAP-03"
    for root, kept in ((bytes(32), count), (index.root, count + 1)):
        with pytest.raises(ProofError, match="the logged index"):
            answers.verify(encoded, numbers, EPOCH, root, kept)


@pytest.mark.journey
@settings(max_examples=few(60))
@given(st.data())
def test_every_byte_of_questions_and_answers_counts(data: st.DataObject) -> None:
    """A changed byte of the answers fails; one of the questions fails, or asks for something else that the root has."""
    questions, _ = ask()
    answers, index, numbers = answer(questions, 20)
    encoded = bytearray(answers.encode())
    at = data.draw(st.integers(0, len(encoded) - 1))
    encoded[at] ^= data.draw(st.integers(1, 255))
    with pytest.raises(ProtocolError):
        ChallengeResponse.decode(bytes(encoded)).verify(
            questions.encode(), numbers, EPOCH, index.root, len(index.leaves)
        )
    asked = bytearray(questions.encode())
    at = data.draw(st.integers(0, len(asked) - 1))
    asked[at] ^= data.draw(st.integers(1, 255))
    with pytest.raises(ProofError, match="a different challenge"):
        answers.verify(bytes(asked), numbers, EPOCH, index.root, len(index.leaves))


@settings(max_examples=few(50))
@given(st.binary(max_size=200))
def test_what_is_no_file_of_ours_is_refused(data: bytes) -> None:
    for kind in (Challenge, ChallengeResponse):
        with pytest.raises(DecodeError) as caught:
            kind.decode(data)
        assert caught.value.code == "OVERLAP-01"

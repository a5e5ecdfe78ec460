"""Asking witnesses (C2SP tlog-witness), and policies that name them, judged by a stranger's reader too (N2 to N7)."""

from __future__ import annotations

from base64 import b64decode, b64encode
from functools import cache
from itertools import combinations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.codes import list_families
from glasslog.crypto.checkpoint import (
    Checkpoint,
    cosignature_v1_message,
    subtree_v1_message,
)
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, TYPE_SUBTREE_V1, Ed25519Key, MlDsa44Key, VerifierKey
from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.signed_note import NOTE_LINES_MAX, Note, NoteLine
from glasslog.errors import DecodeError, ProofError, ProtocolError, SignatureError
from glasslog.ledger.membership import quorum_size
from glasslog.limits import VALIDATORS_MAX
from glasslog.trust.policy import Policy, select_validators
from glasslog.trust.tlog_proof import TlogProof
from glasslog.trust.witness_protocol import (
    PROOF_HASHES_MAX,
    REQUEST_BYTES_MAX,
    add_cosignatures,
    demand_witnesses,
    format_request,
    read_cosignatures,
    read_size,
)
from support.example_counts import few
from support.independent_policy import judge
from support.small_log import ORIGIN, TIME, SmallLog, make_checkpoint, make_policy, make_validators, seed

CHECKPOINT = Checkpoint(ORIGIN, 700, seed("root"))
ED, PQ = Ed25519Key(seed("w-ed")), MlDsa44Key(seed("w-pq"))


def witness_keys(name: str = "w.example/1") -> tuple[VerifierKey, VerifierKey]:
    return (
        VerifierKey.build(name, TYPE_COSIGNATURE_V1, Ed25519Key(seed(name, "ed")).public),
        VerifierKey.build(name, TYPE_SUBTREE_V1, MlDsa44Key(seed(name, "pq")).public),
    )


@cache
def witness_lines(
    name: str = "w.example/1", time: int = TIME, checkpoint: Checkpoint = CHECKPOINT
) -> tuple[NoteLine, ...]:
    """What a witness answers, with both its keys."""
    ed, pq = witness_keys(name)
    stamp = time.to_bytes(8, "big")
    over = subtree_v1_message(name, time, checkpoint)
    return (
        NoteLine(
            name, ed.key_id, stamp + Ed25519Key(seed(name, "ed")).sign(cosignature_v1_message(time, checkpoint.text))
        ),
        NoteLine(name, pq.key_id, stamp + MlDsa44Key(seed(name, "pq")).sign(over)),
    )


def text(lines: tuple[NoteLine, ...]) -> bytes:
    return "".join(line.format() for line in lines).encode()


def note_of(count: int, checkpoint: Checkpoint = CHECKPOINT) -> Note:
    return Note.parse(make_checkpoint(checkpoint, make_validators(count)))


# --- requests -----------------------------------------------------------------------------------------


def test_request_is_as_the_text_has_it_with_the_log_s_lines_only() -> None:
    proof = [seed(number) for number in range(3)]
    head, _, checkpoint = format_request(256, proof, note_of(4)).decode().partition("\n\n")
    assert head.split("\n") == ["old 256", *[b64encode(value).decode() for value in proof]]
    body, _, signatures = checkpoint.partition("\n\n")
    assert body + "\n" == CHECKPOINT.text
    assert [line.split(" ")[1] for line in signatures.splitlines()] == [ORIGIN] * 4
    assert all(len(b64decode(line.split(" ")[2])) == 68 for line in signatures.splitlines())


@pytest.mark.parametrize("count", [1, 4, VALIDATORS_MAX])
def test_request_fits_the_strictest_witness(count: int) -> None:
    assert len(format_request((1 << 63) - 1, [bytes(32)] * PROOF_HASHES_MAX, note_of(count))) <= REQUEST_BYTES_MAX


def test_checkpoint_that_the_log_has_not_signed_is_not_offered() -> None:
    unsigned = Note(CHECKPOINT.text, witness_lines())
    with pytest.raises(ProofError, match="WITNESS-01"):
        format_request(0, (), unsigned)


# --- answers ------------------------------------------------------------------------------------------


def test_answer_gives_the_lines_of_known_keys_in_their_order() -> None:
    lines, keys = witness_lines(), witness_keys()
    answer = text(witness_lines("stranger.example/1")) + text(lines[::-1])
    assert read_cosignatures(answer, CHECKPOINT.text, keys) == lines
    assert read_cosignatures(answer, CHECKPOINT.text, keys[1:]) == lines[1:]


@pytest.mark.parametrize(
    ("answer", "code"),
    [
        (b"", "NOTE-02"),
        (b"ok\n", "NOTE-03"),
        (text(witness_lines())[:-1], "NOTE-02"),
        (text(witness_lines("stranger.example/1")), "WITNESS-03"),
        (text(witness_lines(time=TIME, checkpoint=Checkpoint(ORIGIN, 701, CHECKPOINT.root))), "NOTE-05"),
        (text(witness_lines(time=0)[:1]), "WITNESS-03"),
        (text(witness_lines(time=0)[1:]), "NOTE-05"),
        (b"another\ntext\n\n" + text(witness_lines()), "WITNESS-02"),
        (text(witness_lines()) * 20, "WITNESS-02"),
    ],
)
def test_answer_that_is_none_is_refused(answer: bytes, code: str) -> None:
    with pytest.raises((DecodeError, SignatureError)) as refusal:
        read_cosignatures(answer, CHECKPOINT.text, witness_keys())
    assert refusal.value.code == code


@settings(max_examples=few(80))
@given(st.data())
def test_answer_with_any_bit_changed_gives_no_other_line(data: st.DataObject) -> None:
    answer = bytearray(text(witness_lines()[:1]))
    answer[data.draw(st.integers(0, len(answer) - 1))] ^= 1 << data.draw(st.integers(0, 7))
    with pytest.raises(ProtocolError):
        read_cosignatures(bytes(answer), CHECKPOINT.text, witness_keys())


@given(st.integers(0, (1 << 63) - 1))
def test_size_of_a_conflict_is_read(size: int) -> None:
    assert read_size(f"{size}\n".encode()) == size


@pytest.mark.parametrize(
    "body", [b"", b"5", b"05\n", b"5\n\n", b"-1\n", b"5\r\n", b"9223372036854775808\n", "٣\n".encode()]
)
def test_conflict_without_a_size_is_refused(body: bytes) -> None:
    with pytest.raises(DecodeError, match="WITNESS-02"):
        read_size(body)


@pytest.mark.parametrize(
    ("count", "witnesses_kept", "lines_kept"), [(4, 16, 32), (33, 16, 32), (49, 16, 32), (55, 16, 25), (64, 13, 13)]
)
def test_witnessed_note_keeps_both_cosignatures_of_a_quorum(count: int, witnesses_kept: int, lines_kept: int) -> None:
    """N4: a node publishes the lines of 33 validators, or of a quorum if that is larger."""
    signers = min(count, max(33, quorum_size(count)))
    witnesses = [witness_lines(f"w.example/{number}") for number in range(16)]
    witnessed = add_cosignatures(note_of(signers), witnesses)
    added = [line for line in witnessed.lines if line.name.startswith("w.example/")]
    assert len(witnessed.lines) <= NOTE_LINES_MAX
    assert (len({line.name for line in added}), len(added)) == (witnesses_kept, lines_kept)
    assert make_policy(count).check(witnessed).counted == signers


# --- policies -----------------------------------------------------------------------------------------


def demanding(validators: int, witnesses: int, needed: int) -> Policy:
    named = {f"w{number}": witness_keys(f"w.example/{number}") for number in range(witnesses)}
    return demand_witnesses(make_policy(validators), named, needed)


@pytest.mark.journey
def test_quorum_of_validators_and_witnesses_is_the_same_to_a_stranger() -> None:
    """Every choice of who signed: two keys of one witness, or of one validator, are one voice."""
    policy, validators = demanding(4, 3, 2), make_validators(4)
    satisfied = 0
    single = [line for number in range(3) for line in witness_lines(f"w.example/{number}")]
    for signed in ((0, 1), (0, 1, 2), (1, 2, 3), (0, 1, 2, 3)):
        own = Note.parse(make_checkpoint(CHECKPOINT, [validators[number] for number in signed]))
        for chosen in [lines for count in range(4) for lines in combinations(single, count)]:
            note = add_cosignatures(own, [chosen])
            witnesses = {line.name for line in chosen}
            expected = len(signed) >= 3 and len(witnesses) >= 2
            assert policy.evaluate(note).satisfied is expected
            assert judge(policy.format(), note.format())[0] is expected
            satisfied += expected
    assert satisfied


@settings(max_examples=few(60))
@given(st.data())
def test_any_policy_counts_the_same_to_a_stranger(data: st.DataObject) -> None:
    """Groups of groups, ``any``, ``all`` and k, over whoever signed (C2SP tlog-policy)."""
    keys = {f"w{number}": witness_keys(f"w.example/{number}")[0] for number in range(6)}
    free, lines = list(keys), [f"log {make_validators(1)[0].cosigner.log.format()}"]
    lines += [f"witness\t{name}  {key.format()} https://w.example" for name, key in keys.items()]
    for number in range(data.draw(st.integers(0, 4))):
        members = data.draw(st.lists(st.sampled_from(free), min_size=1, max_size=4, unique=True))
        k = data.draw(st.sampled_from(["any", "all", *[str(count + 1) for count in range(len(members))]]))
        lines.append(f"group g{number} {k} {' '.join(members)}")
        free = [name for name in free if name not in members] + [f"g{number}"]
    lines += ["# who counts", f"  quorum {data.draw(st.sampled_from([*free, 'none']))}"]
    policy = ("\n".join(lines) + "\n").encode()
    signed = data.draw(st.sets(st.integers(0, 5)))
    note = add_cosignatures(note_of(1), [witness_lines(f"w.example/{number}")[:1] for number in sorted(signed)])
    ours = Policy.parse(policy).evaluate(note)
    assert (ours.satisfied, set(ours.cosigned)) == judge(policy, note.format())


def test_policies_with_witnesses_are_refused_where_only_validators_are_judged() -> None:
    policy = demanding(4, 3, 2)
    with pytest.raises(ProofError, match="POLICY-12") as refusal:
        policy.check(note_of(4), strict=True)
    assert refusal.value.code in list_families()["POLICY"].codes
    assert select_validators(policy) == select_validators(make_policy(4)) == make_policy(4)


def test_validator_cannot_be_its_own_witness() -> None:
    validator = make_validators(1)[0].cosigner
    with pytest.raises(DecodeError, match="POLICY-04"):
        demand_witnesses(make_policy(4), {"w": [validator.ed25519]}, 1)


def test_proof_with_a_witnessed_checkpoint_convinces_who_asks_for_witnesses() -> None:
    log = SmallLog()
    log.append([f"entry {number}".encode() for number in range(300)])
    lines = tuple(line for number in range(2) for line in witness_lines(f"w.example/{number}", TIME, log.checkpoint))
    witnessed = add_cosignatures(note_of(3, log.checkpoint), [lines])
    proof = TlogProof(7, tuple(log.reader.inclusion_proof(7)), witnessed.format())
    assert TlogProof.parse(proof.format()).verify(hash_leaf(b"entry 7"), demanding(4, 3, 2)).satisfied
    with pytest.raises(ProofError, match="POLICY-02"):
        proof.verify(hash_leaf(b"entry 7"), demanding(4, 3, 3))

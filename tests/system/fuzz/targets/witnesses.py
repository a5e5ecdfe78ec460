"""What witnesses answer, and policies that name people who are no members."""

from __future__ import annotations

from functools import cache, lru_cache
from unittest import mock

from glasslog.crypto.checkpoint import Checkpoint, check_line, cosignature_v1_message, subtree_v1_message
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, TYPE_SUBTREE_V1, Ed25519Key, MlDsa44Key, VerifierKey
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.trust import policy as policies
from glasslog.trust.policy import Policy, select_validators
from glasslog.trust.witness_protocol import add_cosignatures, demand_witnesses, read_cosignatures, read_size
from support.independent_policy import judge
from support.small_log import ORIGIN, TIME, make_checkpoint, make_policy, make_validators, seed
from system.fuzz.mutators import make_line_mutator
from system.fuzz.target import Target, accepted

CHECKPOINT = Checkpoint(ORIGIN, 700, seed("root"))
NAME = "w.example/1"
_cached_line = lru_cache(4_096)(check_line)


@cache
def _keys() -> tuple[VerifierKey, VerifierKey]:
    return (
        VerifierKey.build(NAME, TYPE_COSIGNATURE_V1, Ed25519Key(seed("ed")).public),
        VerifierKey.build(NAME, TYPE_SUBTREE_V1, MlDsa44Key(seed("pq")).public),
    )


@cache
def _lines() -> tuple[NoteLine, NoteLine]:
    stamp, (ed, pq) = TIME.to_bytes(8, "big"), _keys()
    over = subtree_v1_message(NAME, TIME, CHECKPOINT)
    return (
        NoteLine(NAME, ed.key_id, stamp + Ed25519Key(seed("ed")).sign(cosignature_v1_message(TIME, CHECKPOINT.text))),
        NoteLine(NAME, pq.key_id, stamp + MlDsa44Key(seed("pq")).sign(over)),
    )


def run_cosignatures(data: bytes) -> None:
    lines = read_cosignatures(data, CHECKPOINT.text, _keys())
    assert set(lines) <= set(_lines()), "nobody signed this"


def run_conflict(data: bytes) -> None:
    assert f"{read_size(data)}\n".encode() == data, "a second spelling"


@cache
def _note() -> Note:
    own = Note.parse(make_checkpoint(CHECKPOINT, make_validators(4)[:3]))
    return add_cosignatures(own, [_lines()])


def run_witness_policy(data: bytes) -> None:
    """A policy that we take says the same to a stranger's reader; its validators' part names no others."""
    policy = Policy.parse(data)
    with accepted(), mock.patch.object(policies, "check_line", _cached_line):
        evaluation = policy.evaluate(_note())
        theirs, names = judge(data, _note().format())
        assert {*evaluation.cosigned} == names, "others cosigned, to a stranger"
        # A stranger takes a log by its key; here the key has to be named for the log as well (C2SP tlog-policy).
        assert theirs or not evaluation.satisfied, "satisfied here only"
        part = select_validators(policy)
        assert select_validators(part) == part


def _policies() -> list[bytes]:
    demanding = demand_witnesses(make_policy(4), {"w": _keys()}, 1).format()
    small = [
        f"log {make_validators(1)[0].cosigner.log.format()}",
        f"witness a {_keys()[0].format()}",
        f"witness\tb {make_validators(1)[0].cosigner.ed25519.format()} https://b.example",
        "group g any a",
        "group h all g b",
        "# either",
        "quorum h",
    ]
    return [demanding, ("\n".join(small) + "\n").encode()]


TARGETS = (
    Target(
        "cosignatures",
        run_cosignatures,
        lambda: [
            "".join(line.format() for line in chosen).encode() for chosen in (_lines(), _lines()[:1], _lines()[1:])
        ],
        mutators=(make_line_mutator(),),
        size_max=16_384,
    ),
    Target("conflict-size", run_conflict, lambda: [b"0\n", b"9223372036854775807\n"], size_max=32, weight=0.5),
    Target(
        "witness-policy",
        run_witness_policy,
        _policies,
        tokens=(b"any", b"all", b"none", b"quorum", b"group", b"witness", b"log", b"\t", b"1", b"2"),
        mutators=(make_line_mutator(),),
        size_max=32_768,
        weight=0.5,
    ),
)

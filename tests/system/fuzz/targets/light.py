"""What a light client reads: its own state, hand-overs, and a log as somebody serves it."""

from __future__ import annotations

from functools import cache, lru_cache
from unittest import mock

from glasslog.crypto.checkpoint import check_line
from glasslog.crypto.signed_note import Note
from glasslog.encoding import codec
from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.light.trusted_state import TrustedLog, decode_trusted, encode_trusted
from glasslog.trust import policy as policies
from support.audit_ledger import flip
from support.light_logs import SecondEpoch, Served, serve
from system.fuzz import specimens
from system.fuzz.mutators import mutate_cbor
from system.fuzz.target import Target, accepted, fields, texts

_cached_line = lru_cache(4_096)(check_line)  # a mutation leaves most lines as they are


@cache
def _log() -> Served:
    return serve(specimens.world())


@cache
def _second() -> SecondEpoch:
    return SecondEpoch()


@cache
def _states() -> list[bytes]:
    world = specimens.world()
    note = world.note or b""
    begun = [TrustedLog.from_policy(world.policy), TrustedLog.from_genesis(world.genesis)]
    pinned = TrustedLog().pin(Note.parse(note).text.encode())
    return [encode_trusted(each) for each in (*begun, begun[1].follow(_log()), pinned)]


def run_trusted(data: bytes) -> None:
    with mock.patch.object(policies, "check_line", _cached_line):
        trusted = decode_trusted(data)
    assert encode_trusted(trusted) == data, "accepted, and written otherwise"
    signed = trusted.head is not None and trusted.head.finalized_by
    assert not signed or Note.parse(trusted.head.note).text == Note.parse(_log().note or b"").text, "nobody signed this"  # type: ignore[union-attr]  # a signed head is one


def run_hand_over(data: bytes) -> None:
    given = EpochTransitionProof.decode(data)
    assert given.encode() == data, "accepted, and written otherwise"
    founded = TrustedLog.from_genesis(_second().genesis)
    with mock.patch.object(policies, "check_line", _cached_line):
        boundary, epoch = given.follow(founded.epochs[0], founded.genesis_hash)
    honest = _second().hand_over
    assert (boundary.checkpoint.size, given.ending, given.members) == (
        _second().boundary,
        honest.ending,
        honest.members,
    )
    assert epoch.policy == _second().policy, "other validators than the old ones handed over to"


def run_served_log(data: bytes) -> None:
    """``[note, state, [what, place, byte, xor]...]``: whatever is served, a signed checkpoint is what is trusted."""
    note, state, listed = fields(data, bytes, bytes, list)
    assert isinstance(note, bytes)
    assert isinstance(state, bytes)
    patches = [patch for patch in texts(listed)[:8] if len(patch) >= 4]

    def change(what: str, at: int, answer: bytes) -> bytes | None:
        for patch in patches:
            if patch[0] % 2 == (what == "leaf") and patch[1] % 8 == at % 8:
                answer = flip(answer, patch[2] % len(answer), patch[3]) if answer else answer
        return answer

    with mock.patch.object(policies, "check_line", _cached_line):
        trusted = decode_trusted(state)
        after = trusted.follow(Served(_log().leaves, note, change))
    with accepted():
        assert after.head is not None
        assert after.head.checkpoint.size == len(_log().leaves)
        assert Note.parse(after.head.note).text == Note.parse(_log().note or b"").text, "nobody signed this checkpoint"


def _served_seeds() -> list[bytes]:
    note = _log().note or b""
    return [codec.encode([note, state, []]) for state in _states()]


TARGETS = (
    Target("trusted", run_trusted, _states, mutators=(mutate_cbor,), size_max=40_000, weight=0.5),
    Target(
        "hand-over",
        run_hand_over,
        lambda: [_second().hand_over.encode()],
        mutators=(mutate_cbor,),
        size_max=80_000,
        weight=0.5,
    ),
    Target("served-log", run_served_log, _served_seeds, mutators=(mutate_cbor,), size_max=60_000, weight=0.5),
)

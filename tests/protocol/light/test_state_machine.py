"""Any order of honest and dishonest answers: what a light client trusts never goes back, nor across a fork (U4)."""

from __future__ import annotations

from functools import cache

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from glasslog.bundle.builder import make_bundle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.crypto.signed_note import Note
from glasslog.light.errors import ForkError, LightError
from glasslog.light.trusted_state import TrustedLog, decode_trusted, encode_trusted
from support.audit_ledger import flip
from support.example_counts import few
from support.forked_ledger import Branch, make_branches
from support.light_logs import Served, attempt, serve

COMMON = 2  # heights that both branches have


@cache
def branches() -> tuple[Branch, Branch]:
    """Corrupt validators 1 and 2 sign both; 0 signs the first alone, 3 the second."""
    return make_branches((0, 1, 2), (1, 2, 3), common=COMMON, heights=(4, 4))


@cache
def heights(branch: int) -> list[int]:
    """The sizes at which the branch's heights end."""
    return [at + 1 for at, leaf in enumerate(branches()[branch].leaves) if leaf[:2] == b"\x87\x02"]


@cache
def log_at(branch: int, height: int) -> Served:
    return serve(branches()[branch], heights(branch)[height])


@cache
def bundle_at(branch: int, height: int) -> bytes:
    world = branches()[branch]
    kept = world.note
    world.note = log_at(branch, height).note
    try:
        return make_bundle(_Earlier(log_at(branch, height), world), len(world.genesis))
    finally:
        world.note = kept


class _Earlier:
    """A served log that knows where the first block lies."""

    def __init__(self, log: Served, world: Branch) -> None:
        self.entry, self.tile, self.published = log.entry, log.tile, log.published
        self.locate, self.height_of = world.reader().locate, world.reader().height_of


BRANCH, HEIGHT = st.integers(0, 1), st.integers(0, COMMON + 3)
LIES = st.sampled_from(["leaf", "tile", "note", "quorum"])


class LightMachine(RuleBasedStateMachine):
    """``seen`` is every checkpoint that was ever trusted: they have to be of one history, in its order."""

    def __init__(self) -> None:
        super().__init__()
        self.trusted = TrustedLog()
        self.seen: list[Checkpoint] = []

    @initialize(by_genesis=st.booleans())
    def begin(self, by_genesis: bool) -> None:
        one = branches()[0]
        self.trusted = TrustedLog.from_genesis(one.genesis) if by_genesis else TrustedLog.from_policy(one.policy)

    def _take(self, after: TrustedLog) -> None:
        self.trusted = decode_trusted(encode_trusted(after))
        assert after.head is not None
        self.seen.append(after.head.checkpoint)

    def _side(self) -> int | None:
        """Which branch what is trusted is of; None while it is of both."""
        sides = {self._find(checkpoint) for checkpoint in self.seen} - {None}
        assert len(sides) <= 1, "across a fork"
        return sides.pop() if sides else None

    @staticmethod
    def _find(checkpoint: Checkpoint) -> int | None:
        found = [
            side
            for side, branch in enumerate(branches())
            if root(hash_leaves(branch.leaves[: checkpoint.size])) == checkpoint.root
        ]
        assert found, "a checkpoint of no log"
        return found[0] if len(found) == 1 else None

    @rule(branch=BRANCH, height=HEIGHT)
    def follow(self, branch: int, height: int) -> None:
        log = log_at(branch, height)
        size, side = len(log.leaves), self._side()
        after = attempt(lambda: self.trusted.follow(log))
        if isinstance(after, LightError):
            foreign = side is not None and side != branch and height >= COMMON
            assert foreign or size < self.seen[-1].size, f"an honest log is refused: {after}"
            assert isinstance(after, ForkError) == (foreign and size >= self.seen[-1].size)
        else:
            self._take(after)

    @rule(branch=BRANCH, height=HEIGHT, online=st.booleans())
    def verify(self, branch: int, height: int, online: bool) -> None:
        log = log_at(branch, COMMON + 3) if online else None
        before = self.trusted
        answer = attempt(lambda: before.verify(bundle_at(branch, height), log))
        if isinstance(answer, LightError):
            assert answer.code in ("LIGHT-06", "LIGHT-07", "LIGHT-11")
            assert self.seen, "nothing was seen that could contradict it"
        else:
            after, said = answer
            assert said.size == heights(branch)[height]
            if before.head is None:
                self._take(after)
            assert after.head == self.trusted.head, "a bundle moved what was seen"

    @rule(branch=BRANCH, height=HEIGHT, what=LIES, at=st.integers(0, 400))
    def lie(self, branch: int, height: int, what: str, at: int) -> None:
        honest = log_at(branch, height)
        assert honest.note is not None
        note = honest.note

        def change(kind: str, _at: int, data: bytes) -> bytes:
            return flip(data, at % len(data)) if kind == what else data

        if what == "note":
            note = flip(note, at % len(note))
        elif what == "quorum":
            note = branches()[branch].sign_note(Checkpoint(*_parts(note)), (1, 2))
        after = attempt(lambda: self.trusted.follow(Served(honest.leaves, note, change)))
        if isinstance(after, LightError):
            return
        # A changed byte of a leaf or tile that was not needed, or of a tile beyond what is asked for.
        assert what in ("leaf", "tile")
        self._take(after)

    @invariant()
    def never_back_nor_across(self) -> None:
        sizes = [checkpoint.size for checkpoint in self.seen]
        assert sizes == sorted(sizes), "it went back"
        self._side()
        if self.seen:
            assert self.trusted.head is not None
            assert self.trusted.head.checkpoint == self.seen[-1]


def _parts(note: bytes) -> tuple[str, int, bytes]:
    checkpoint = Checkpoint.parse(Note.parse(note).text)
    return checkpoint.origin, checkpoint.size, checkpoint.root


TestLight = LightMachine.TestCase
TestLight.settings = settings(max_examples=few(25), stateful_step_count=12, deadline=None)

"""Logs as a light client is served them: honest, behind, forked, forged, and one in its second epoch."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.consensus.effects import PublishedNote
from glasslog.consensus.messages import Cosignature
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import tile_width
from glasslog.ledger.entry import Member
from glasslog.ledger.membership import Membership
from glasslog.light.errors import LightError
from support.audit_ledger import NETWORK, ORIGIN, World, make_author, make_genesis, make_keys, make_validator


@dataclass
class Served:
    """A ``LedgerReader`` over leaves; ``change`` sees each answer before it leaves."""

    leaves: list[bytes]
    note: bytes | None
    change: Callable[[str, int, bytes], bytes | None] = lambda _what, _at, data: data

    def __post_init__(self) -> None:
        self._hashes = [sha256(b"\x00" + leaf).digest() for leaf in self.leaves]

    def entry(self, index: int) -> bytes | None:
        return self.change("leaf", index, self.leaves[index]) if index < len(self.leaves) else None

    def locate(self, index: int) -> None:
        """No bundle is made of it."""

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        step = 256**level
        places = range(index * 256 * step, (index * 256 + width) * step, step)
        found = b"".join(root(b"".join(self._hashes[at : at + step])) for at in places)
        assert width <= tile_width(len(self.leaves), level, index), "asked for what no log of this size has"
        return self.change("tile", level, found)

    def height_of(self, index: int) -> None:
        """No bundle is made of it."""

    def published(self) -> PublishedNote | None:
        return None if self.note is None else PublishedNote(0, self.note)


def serve(world: World, size: int | None = None) -> Served:
    """Serve a world, at the size and root it had then, cosigned anew by everybody."""
    if size is None or size == world.state.size:
        return Served(list(world.leaves), world.note)
    leaves = world.leaves[:size]
    return Served(leaves, world.sign_note(Checkpoint(ORIGIN, size, root(hash_leaves(leaves)))))


class SecondEpoch(World):
    """A world that was changed after its first height, and has two more since: one validator left, three came."""

    def __init__(self, *, authors: Sequence[Member] | None = None) -> None:
        super().__init__(authors=authors, governs=True)
        self.founders = self.membership
        self.forge_height([])
        self.change([make_validator(number, governs=True) for number in (4, 5, 6)], ["institute-0.example"])
        self.boundary, self.hand_over = self.state.size, self.hand_overs[1]
        self.ends = Served(list(self.leaves), self.hand_over.closing)
        self.forge_height([])
        self.forge_height([])
        self.publish()

    def sign_by_founders(self) -> bytes:
        """The newest checkpoint by those who sign nothing any more."""
        return sign_by(self.founders, Checkpoint(ORIGIN, self.state.size, self.state.root))


def attempt[T](work: Callable[[], T]) -> T | LightError:
    """What the work returns, or the refusal it ends in."""
    try:
        return work()
    except LightError as error:
        return error


def text_of(note: bytes) -> bytes:
    """The three lines of a checkpoint."""
    return Note.parse(note).text.encode()


def sign_by(membership: Membership, checkpoint: Checkpoint) -> bytes:
    """The checkpoint, cosigned by all validators of an epoch."""
    time = 1_900_000_000
    lines = [
        Cosignature(
            checkpoint.size, checkpoint.root, time, *make_keys(member.name).cosign.sign(checkpoint, time), index
        )
        for index, member in enumerate(membership.validators)
    ]
    return Cosigners(ORIGIN, NETWORK, membership.validators).make_note(checkpoint.size, checkpoint.root, lines)


def another_network() -> World:
    """A world of the same name and keys that was founded otherwise."""
    world = World(authors=[make_author("lab-9.example")])
    assert world.genesis != make_genesis([])
    world.forge_height([])
    world.publish()
    return world

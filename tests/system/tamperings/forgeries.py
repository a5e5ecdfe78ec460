"""Heights that break the ledger's rules under a corrupt quorum's signatures; tree, tiles, certificates and note fit."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from glasslog.audit import audit
from glasslog.claims import Claims, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.crypto.identity import Ed25519Key
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import number_entry
from glasslog.limits import HEIGHT_ENTRIES_MAX
from support.audit_ledger import (
    LAB,
    OTHER_LAB,
    START,
    MemorySource,
    World,
    make_author,
    make_keys,
    make_statement,
    make_world,
    seed,
)
from support.log_forging import leaves_of
from system.tamperings.histories import list_failures
from system.tamperings.replicas import list_found
from system.tamperings.row import Found, Original, Tampering


@dataclass
class Forgery:
    """A ledger that goes on: to what a corrupt quorum made final, and published."""

    world: World
    archived: bool = True

    @property
    def source(self) -> MemorySource:
        source = self.world.source()
        if not self.archived:
            source.kept = None  # whose proposals and tips contradict the height too, which is not what is asked here
        return source


def forge(forgery: Forgery, blocks: Sequence[Block], **ending: Any) -> Forgery:
    """Make a height of these blocks final and publish it; ``seal`` changes members of its seal."""
    tops = {block.header.author: block.ref for block in blocks}
    forgery.world.forge_height(
        [leaves_of(block) for block in blocks],
        [tops[author] for author in sorted(tops)],
        lambda honest: replace(honest, **ending),
    )
    forgery.world.publish()
    return forgery


def sign_block(world: World, entries: Sequence[bytes], **change: Any) -> Block:
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    fields: dict[str, Any] = {
        "genesis_hash": world.membership.genesis_hash,
        "author": LAB,
        "seq": tip.seq + 1,
        "prev": tip.hash,
        "first": tip.next_entry,
        "time": START,
        "sign": make_keys(LAB).author.sign,
    }
    return build_block(entries, **{**fields, **change})


def next_entry(world: World, author: str = LAB, skip: int = 0) -> bytes:
    number = world.state.tip(author, world.membership.genesis_hash).next_entry + skip
    return number_entry(author, number, make_statement(number))


Make = Callable[[Forgery], Forgery]


def one_block(**change: Any) -> Make:
    """A block of one entry, of which some members are not what should follow."""
    return lambda forgery: forge(forgery, [sign_block(forgery.world, [next_entry(forgery.world)], **change)])


def middle_entry(entry: Callable[[World], bytes]) -> Make:
    """A block of three entries whose second is not as it should be."""

    def make(forgery: Forgery) -> Forgery:
        world = forgery.world
        entries = [next_entry(world), entry(world), next_entry(world, skip=2)]
        return forge(forgery, [sign_block(world, entries)])

    return make


def stranger(forgery: Forgery) -> Forgery:
    entry = number_entry("stranger.example", 0, make_statement(0))
    start = {"author": "stranger.example", "seq": 1, "prev": forgery.world.membership.genesis_hash, "first": 0}
    return forge(forgery, [sign_block(forgery.world, [entry], **start)])


def skipped_numbers(forgery: Forgery) -> Forgery:
    first = forgery.world.state.tip(LAB, forgery.world.membership.genesis_hash).next_entry + 3
    return forge(forgery, [sign_block(forgery.world, [next_entry(forgery.world, skip=3)], first=first)])


def replayed(forgery: Forgery) -> Forgery:
    block = forgery.world.make_blocks(LAB, (2,))[0]
    forgery.world.add_height([block])
    return replace(forge(forgery, [block]), archived=False)


def out_of_order(forgery: Forgery) -> Forgery:
    blocks = [*forgery.world.make_blocks(OTHER_LAB, (1,)), *forgery.world.make_blocks(LAB, (1,))]
    return replace(forge(forgery, blocks), archived=False)


def torn_apart(forgery: Forgery) -> Forgery:
    one, two = forgery.world.make_blocks(LAB, (1, 1))
    return replace(forge(forgery, [one, *forgery.world.make_blocks(OTHER_LAB, (1,)), two]), archived=False)


def other_seal(**ending: Any) -> Make:
    return lambda forgery: replace(forge(forgery, forgery.world.make_blocks(LAB, (1,)), **ending), archived=False)


def leaves_alone(leaves: Callable[[World], bytes]) -> Make:
    """A height of one leaf that no block holds."""

    def make(forgery: Forgery) -> Forgery:
        forgery.world.forge_height([[leaves(forgery.world)]])
        forgery.world.publish()
        return forgery

    return make


def over_quota(entries: int, size: int) -> Make:
    """Two blocks of two entries by an author who may have fewer, or fewer bytes, in a height."""

    def make(_: Forgery) -> Forgery:
        world = World(authors=[make_author(LAB, entries, size)])
        return forge(Forgery(world), world.make_blocks(LAB, (2, 2)))

    return make


def over_height(_: Forgery) -> Forgery:
    """Two authors, each within its quota, with one entry more than a height may hold."""
    world = World(authors=[make_author(LAB), make_author(OTHER_LAB)])
    blocks: list[Block] = []
    statement = make_statement(0)
    for author, count in ((LAB, HEIGHT_ENTRIES_MAX // 2), (OTHER_LAB, HEIGHT_ENTRIES_MAX // 2 + 1)):
        tip = world.state.tip(author, world.membership.genesis_hash)
        for first in range(0, count, 4_096):
            numbers = range(first, min(count, first + 4_096))
            block = world.make_block([number_entry(author, n, statement) for n in numbers], author=author, tip=tip)
            blocks.append(block)
            tip = type(tip)(block.header.seq, block.hash, block.next_entry)
    return forge(Forgery(world), blocks)


Row = Tampering[Forgery]
NEXT = 23  # the first leaf of the forged height: behind two honest ones
FORGED = (
    Row("a block skips block numbers", "AUDIT-07", f"leaf {NEXT + 1}", one_block(seq=9)),
    Row("a block names the wrong predecessor", "AUDIT-07", f"leaf {NEXT + 1}", one_block(prev=seed("elsewhere"))),
    Row("a block skips entry numbers", "AUDIT-07", f"leaf {NEXT + 1}", skipped_numbers),
    Row("a block is logged twice", "AUDIT-07", f"leaf {NEXT + 6}", replayed),
    Row(
        "a block is signed with an attacker's key",
        "AUDIT-06",
        f"leaf {NEXT + 1}",
        one_block(sign=Ed25519Key(seed("thief")).sign),
        ("author-unadmitted",),
    ),
    Row(
        "a block was signed for another network",
        "AUDIT-06",
        f"leaf {NEXT + 1}",
        one_block(genesis_hash=seed("another")),
        ("author-unadmitted",),
    ),
    Row("a block's author is not a member", "author-unadmitted", f"leaf {NEXT + 1}", stranger, ("AUDIT-06",)),
    Row(
        "an entry has a trailing byte",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(lambda world: next_entry(world, skip=1) + b"\0"),
    ),
    Row(
        "an entry is not an attestation",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(lambda world: next_entry(world, skip=1).replace(b"\x65_type", b"\x65_kind")),
    ),
    Row(
        "an entry in a block is another author's",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(partial(next_entry, author=OTHER_LAB)),
    ),
    Row(
        "an entry has the number of an earlier one",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(lambda _: number_entry(LAB, 0, make_statement(0))),
    ),
    Row(
        "an entry has an extra field",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(lambda world: b"\x85" + next_entry(world, skip=1)[1:] + b"\xf6"),
    ),
    Row(
        "a third party's signed statement is malformed",
        "AUDIT-04",
        f"leaf {NEXT + 1}",
        middle_entry(lambda _: b"\xd2\x80"),
    ),
    Row("authors are not in the order of their names", "AUDIT-08", f"leaf {NEXT + 3}", out_of_order),
    Row("an author's blocks are not adjacent within a height", "AUDIT-08", f"leaf {NEXT + 5}", torn_apart),
    Row("an author exceeds its quota of entries", "AUDIT-09", "leaf 11", over_quota(3, 1 << 20)),
    Row("an author exceeds its quota of bytes", "AUDIT-09", "leaf 11", over_quota(1_000, 1_100)),
    Row("a height exceeds the maximum number of entries", "AUDIT-09", "leaf 65561", over_height),
    Row("a height-end leaf skips a height", "AUDIT-10", f"leaf {NEXT + 2}", other_seal(height=4)),
    Row("a height-end leaf repeats the previous height", "AUDIT-10", f"leaf {NEXT + 2}", other_seal(height=2)),
    Row("a height-end leaf is dated before the previous one", "AUDIT-10", f"leaf {NEXT + 2}", other_seal(time=START)),
    Row("a height-end leaf names an earlier view", "AUDIT-10", f"leaf {NEXT + 2}", other_seal(view=1)),
    Row("a height-end leaf has the wrong block count", "AUDIT-10", f"leaf {NEXT + 2}", other_seal(block_count=2)),
    Row("a height-end leaf names another epoch", "AUDIT-11", f"leaf {NEXT + 2}", other_seal(epoch=2)),
    Row(
        "a height-end leaf names other members",
        "AUDIT-11",
        f"leaf {NEXT + 2}",
        other_seal(membership_hash=seed("others")),
    ),
    Row("a member is added without approval", "AUDIT-03", f"leaf {NEXT}", leaves_alone(lambda world: world.genesis[1])),
    Row("an entry is outside any block", "AUDIT-03", f"leaf {NEXT}", leaves_alone(next_entry)),
)


def honest() -> Forgery:
    """The forger's own height, where it breaks no rule: what the rows say is found for their lies alone."""
    return Forgery(make_world(heights=2, counts=(2, 1)))


def judge(forgery: Forgery) -> list[Found]:
    claims = Claims(MemoryClaimStore())
    report = audit(forgery.source, forgery.world.policy, listener=claims)
    return [*list_found(report), *list_failures(check_claims(claims, report))]


FORGERIES = (
    Original(
        "Invalid heights that a Byzantine quorum finalized",
        "All validators sign a height that breaks the log's rules. Tree, tiles, certificates and checkpoint are "
        "consistent.",
        honest,
        judge,
        FORGED,
    ),
)

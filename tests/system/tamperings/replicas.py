"""A replica of which somebody altered a leaf, a tile, the checkpoint or the archive, and signed nothing."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import replace
from functools import cache

from glasslog.audit import Report, Source, audit
from glasslog.consensus.equivocation_evidence import Fault, of_votes
from glasslog.consensus.messages import NO_DIGEST, Vote, VoteKind, vote_bytes
from glasslog.consensus.wire import encode_certificate
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.encoding import codec
from glasslog.ledger.entry import number_entry
from glasslog.ledger.ledger import Tip
from glasslog.trust.policy import Policy
from support.audit_ledger import (
    LAB,
    ORIGIN,
    OTHER_LAB,
    START,
    MemoryArchive,
    MemorySource,
    World,
    flip,
    make_author,
    make_genesis,
    make_keys,
    make_sealed_entry,
    make_statement,
    make_validator,
    seed,
)
from support.log_forging import rebuild_tiles
from system.tamperings.row import Found, Original, Tampering

Alter = Callable[[MemorySource], MemorySource]
Row = Tampering[MemorySource]
FIRST = 7  # the first entry: behind the genesis leaf, four validators and two labs


def place_of_leaf(where: str, leaf: int | None) -> str:
    """A place as the table says it: the leaf where there is one, behind the name of the place."""
    return where if leaf is None or where in (f"leaf {leaf}", "checkpoint") else f"{where}, leaf {leaf}"


def list_found(report: Report) -> list[Found]:
    return [
        Found(one.rule, place_of_leaf(one.where, one.leaf), one.fact, report.status) for one in report.findings.kept
    ]


def judge_source(source: Source, policy: Policy) -> list[Found]:
    return list_found(audit(source, policy))


def signed_statement() -> bytes:
    """A third party's COSE_Sign1, as it enters the log."""
    protected = codec.encode({1: -8})
    return codec.encode(codec.Tagged(18, [protected, {}, b"claims", make_keys("third.example").vote.sign(b"claims")]))


@cache
def every_kind() -> World:
    """Two heights that hold a leaf of every kind there is."""
    world = World()
    mixed = [
        number_entry(LAB, 0, make_statement(0)),
        make_sealed_entry(world, 1, seed("commitment")),
        signed_statement(),
    ]
    world.add_height([world.make_block(mixed), *world.make_blocks(OTHER_LAB, (1,))])
    world.add_height([*world.make_blocks(LAB, (1, 1)), *world.make_blocks(OTHER_LAB, (1,))], skip_views=1)
    world.publish()
    return world


STATEMENT, SEALED, SIGNED, HEADER, SEAL = FIRST, FIRST + 1, FIRST + 2, FIRST + 3, FIRST + 6
LAST_HEADER, LAST_SEAL = FIRST + 12, FIRST + 13

# --- leaves ---------------------------------------------------------------------------------------------


def edit_leaf(index: int, edit: Callable[[bytes], bytes], *, remake: bool = False) -> Alter:
    """Change a leaf; ``remake`` makes the tiles anew, as a forger does who knows that they are compared."""

    def alter(source: MemorySource) -> MemorySource:
        changed = edit(source.leaves[index])
        assert changed != source.leaves[index]
        source.leaves[index] = changed
        if remake:
            rebuild_tiles(source)
        return source

    return alter


def swap_bytes(old: bytes, new: bytes) -> Callable[[bytes], bytes]:
    return lambda leaf: leaf.replace(old, new, 1)


def last_byte(leaf: bytes) -> bytes:
    return flip(leaf, len(leaf) - 1)


def edit_leaves(edit: Callable[[list[bytes]], object], *, remake: bool = False, stated: int | None = None) -> Alter:
    """Drop, move or add leaves."""

    def alter(source: MemorySource) -> MemorySource:
        source.spans = []
        edit(source.leaves)
        source.stated_size = stated
        if remake:
            rebuild_tiles(source)
        return source

    return alter


def swap(leaves: list[bytes], one: int, other: int) -> None:
    leaves[one], leaves[other] = leaves[other], leaves[one]


def replace_members(leaves: list[bytes]) -> None:
    others = [*[make_validator(number) for number in range(4)], make_author(LAB), make_author("lab-3.example")]
    leaves[1:FIRST] = make_genesis(others)[1:]


SIZE = FIRST + 14
TREE = ("AUDIT-12", "AUDIT-14", "AUDIT-17")  # another leaf makes another tile and root than were stored, signed, agreed
LEAVES = (
    Row(
        "an attestation's text is changed",
        "AUDIT-05",
        f"leaf {STATEMENT}",
        edit_leaf(STATEMENT, swap_bytes(b"step-000000", b"step-000001")),
        TREE,
    ),
    Row(
        "an attestation's text is changed, and all tiles are recomputed to match",
        "AUDIT-05",
        f"leaf {HEADER}",
        edit_leaf(STATEMENT, swap_bytes(b"step-000000", b"step-000001"), remake=True),
        ("AUDIT-14", "AUDIT-17"),
    ),
    Row(
        "an attestation is attributed to another author",
        "AUDIT-04",
        f"leaf {STATEMENT}",
        edit_leaf(STATEMENT, swap_bytes(LAB.encode(), OTHER_LAB.encode())),
        ("AUDIT-05", *TREE),
    ),
    Row(
        "the commitment of a sealed entry is changed", "AUDIT-05", f"leaf {SEALED}", edit_leaf(SEALED, last_byte), TREE
    ),
    Row(
        "the signature in a third party's signed statement is changed",
        "AUDIT-05",
        f"leaf {SIGNED}",
        edit_leaf(SIGNED, last_byte),
        TREE,
    ),
    Row(
        "the author's signature in a block header is changed",
        "AUDIT-06",
        f"leaf {HEADER}",
        edit_leaf(HEADER, last_byte),
        ("AUDIT-07", *TREE),
    ),
    Row(
        "the time in a height-end leaf is changed",
        "AUDIT-17",
        f"height 1, leaf {SEAL}",
        edit_leaf(SEAL, swap_bytes(codec.encode(START + 100), codec.encode(START + 101))),
        ("AUDIT-12", "AUDIT-14"),
    ),
    Row(
        "the creation time in the genesis leaf is changed",
        "AUDIT-12",
        "tile/0/000.p/21, leaf 0",
        edit_leaf(0, swap_bytes(codec.encode(START), codec.encode(START - 1))),
        ("AUDIT-06", "AUDIT-07", "AUDIT-14", "AUDIT-17", "AUDIT-18"),
    ),
    Row(
        "a validator's jurisdiction in its membership leaf is changed",
        "AUDIT-02",
        "leaf 1",
        edit_leaf(1, swap_bytes(b"\x62DE", b"\x62FR")),
    ),
    Row(
        "the initial members are replaced, and all tiles are recomputed to match",
        "AUDIT-02",
        "leaf 6",
        edit_leaves(replace_members, remake=True),
    ),
    Row(
        "an initial member is removed",
        "AUDIT-02",
        "leaf 6",
        edit_leaves(lambda leaves: leaves.pop(6), stated=SIZE),
        status=2,
    ),
    Row(
        "an attestation is removed",
        "AUDIT-05",
        f"leaf {HEADER - 1}",
        edit_leaves(lambda leaves: leaves.pop(STATEMENT), stated=SIZE),
        ("AUDIT-01", "AUDIT-04", *TREE),
        status=2,
    ),
    Row(
        "the last leaf is cut off",
        "AUDIT-01",
        f"leaf {LAST_SEAL}",
        edit_leaves(lambda leaves: leaves.pop(), stated=SIZE),
        ("AUDIT-03", "AUDIT-14"),
        status=2,
    ),
    Row(
        "two entries are swapped",
        "AUDIT-05",
        f"leaf {STATEMENT} and leaf {SEALED}",
        edit_leaves(lambda leaves: swap(leaves, STATEMENT, SEALED)),
        ("AUDIT-04", *TREE),
    ),
    Row(
        "an entry is duplicated, and all tiles are recomputed to match",
        "AUDIT-03",
        f"leaf {STATEMENT}",
        edit_leaves(lambda leaves: leaves.insert(STATEMENT, leaves[STATEMENT]), remake=True),
        ("AUDIT-14", "AUDIT-17"),
    ),
    Row(
        "an entry is appended after the last height",
        "AUDIT-03",
        f"leaf {SIZE}",
        edit_leaves(lambda leaves: leaves.append(number_entry(LAB, 9, make_statement(9)))),
        ("AUDIT-12",),
        status=2,
    ),
)

# --- the checkpoint -------------------------------------------------------------------------------------


def edit_note(edit: Callable[[list[bytes]], object]) -> Alter:
    """Change the lines of the checkpoint: origin, size, root, blank, then three signature lines a validator."""

    def alter(source: MemorySource) -> MemorySource:
        assert source.note is not None
        lines = source.note.splitlines(keepends=True)
        edit(lines)
        assert b"".join(lines) != source.note
        source.note = b"".join(lines)
        return source

    return alter


def edit_line(number: int, old: bytes, new: bytes) -> Alter:
    def edit(lines: list[bytes]) -> None:
        lines[number] = lines[number].replace(old, new, 1)

    return edit_note(edit)


def other_signature(number: int) -> Alter:
    """Change the last whole byte of a line's signature, and keep its base64 canonical."""

    def edit(lines: list[bytes]) -> None:
        at = len(lines[number]) - 8
        other = b"B" if lines[number][at : at + 1] == b"A" else b"A"
        lines[number] = lines[number][:at] + other + lines[number][at + 1 :]

    return edit_note(edit)


def later_cosignature(number: int) -> Alter:
    """Add a day to the time in a line: behind the key's id, in front of the signature."""

    def edit(lines: list[bytes]) -> None:
        head, _, text = lines[number].rstrip(b"\n").rpartition(b" ")
        data = b64decode(text)
        later = (int.from_bytes(data[4:12], "big") + 86_400).to_bytes(8, "big")
        lines[number] = head + b" " + b64encode(data[:4] + later + data[12:]) + b"\n"

    return edit_note(edit)


def signed_note(signers: tuple[int, ...] = (0, 1, 2, 3), **change: object) -> Alter:
    """Put a checkpoint in its place that these validators did sign."""

    def alter(source: MemorySource) -> MemorySource:
        state = every_kind().state
        honest = Checkpoint(ORIGIN, state.size, state.root)
        changed = replace(honest, **change)  # type: ignore[arg-type]  # its members
        source.note = every_kind().sign_note(changed, signers)
        return source

    return alter


ONE, TWO = "institute-0.example/audited", "institute-1.example/audited"
NOTES = (
    Row("the origin is changed", "AUDIT-13", "checkpoint", edit_line(0, b"ledger", b"legder"), ()),
    Row("the size is changed", "AUDIT-13", "checkpoint", edit_line(1, b"21", b"14"), ("AUDIT-14",)),
    Row(
        "the root is changed",
        "AUDIT-13",
        "checkpoint",
        edit_note(lambda lines: lines.__setitem__(2, lines[2][1:2] + lines[2][:1] + lines[2][2:])),
        ("AUDIT-14",),
    ),
    Row(
        "a line is added below the root",
        "AUDIT-13",
        "checkpoint: CHECKPOINT-01",
        edit_note(lambda lines: lines.insert(3, b"true=yes\n")),
        status=2,
    ),
    Row(
        "the blank line is removed", "AUDIT-13", "checkpoint: NOTE-02", edit_note(lambda lines: lines.pop(3)), status=2
    ),
    Row(
        "a validator's log signature is changed",
        "AUDIT-13",
        f"checkpoint: the signature of {ORIGIN}",
        other_signature(4),
    ),
    Row(
        "a validator's Ed25519 cosignature is changed",
        "AUDIT-13",
        f"checkpoint: the signature of {ONE}",
        other_signature(5),
    ),
    Row(
        "a validator's ML-DSA-44 cosignature is changed",
        "AUDIT-13",
        f"checkpoint: the signature of {TWO}",
        other_signature(9),
    ),
    Row("a cosignature is dated a day later", "AUDIT-13", f"checkpoint: the signature of {ONE}", later_cosignature(5)),
    Row(
        "a validator's signature is duplicated",
        "AUDIT-13",
        f"checkpoint: the line of {ONE}",
        edit_note(lambda lines: lines.insert(6, lines[5])),
        status=3,
    ),
    Row(
        "two validators' signatures are swapped",
        "AUDIT-13",
        f"checkpoint: the line of {ONE}",
        edit_note(lambda lines: swap(lines, 5, 8)),
        status=3,
    ),
    Row(
        "a cosignature is attributed to an unknown signer",
        "AUDIT-13",
        "checkpoint: stranger.example",
        edit_line(5, b"institute-0.example", b"stranger.example"),
        status=3,
    ),
    Row(
        "only two of four validators signed",
        "AUDIT-16",
        "checkpoint: 2 of 4",
        signed_note((0, 1)),
        ("AUDIT-15",),
        status=2,
    ),
    Row(
        "only one of the log's own validators signed",
        "AUDIT-15",
        "checkpoint: 1 of 4",
        signed_note((2,)),
        ("AUDIT-16",),
        status=2,
    ),
    Row("all validators signed another root", "AUDIT-14", "checkpoint", signed_note(root=seed("other"))),
    Row("all validators signed a size at which no height ends", "AUDIT-14", "checkpoint", signed_note(size=SIZE - 1)),
    Row(
        "all validators signed a size beyond the end of the log",
        "AUDIT-14",
        "checkpoint",
        signed_note(size=10_000),
        status=2,
    ),
    Row(
        "all validators signed a checkpoint of another log",
        "AUDIT-13",
        "checkpoint",
        signed_note(origin="ledger.example/other"),
        status=2,
    ),
)

# --- the archive ----------------------------------------------------------------------------------------


def edit_archive(edit: Callable[[MemoryArchive], object]) -> Alter:
    def alter(source: MemorySource) -> MemorySource:
        assert source.kept is not None
        edit(source.kept)
        return source

    return alter


def edit_proposal(at: int) -> Alter:
    def edit(kept: MemoryArchive) -> None:
        whole = flip(b"".join(kept.proposals[1]), at)
        kept.proposals[1] = whole[:32], whole[32:]

    return edit_archive(edit)


def certify(view: int, kind: VoteKind, digest: bytes, signers: tuple[int, ...] = (0, 1, 2)) -> Alter:
    """Add a certificate that these validators signed."""

    def edit(kept: MemoryArchive) -> None:
        made = encode_certificate(every_kind().certify(view, kind, digest, signers=signers))
        kept.by_view.setdefault(view, []).append(made)

    return edit_archive(edit)


def forge_vote(kept: MemoryArchive) -> None:
    kept.by_view[1][-1] = last_byte(kept.by_view[1][-1])


def double_vote(world: World) -> bytes:
    """Evidence that validator 0 voted to finalize two proposals of one view."""
    votes: list[Vote] = []
    for digest in (seed("one"), seed("two")):
        message = vote_bytes(world.membership.genesis_hash, 1, 1, VoteKind.FINALIZE, digest)
        name = world.membership.validators[0].name
        votes.append(Vote(1, 1, VoteKind.FINALIZE, digest, 0, make_keys(name).vote.sign(message)))
    return of_votes(Fault.DOUBLE_FINALIZE, world.membership.validators[0].name, *votes).encode()


def move_tip(kept: MemoryArchive) -> None:
    tip = kept.chain_tips[LAB]
    kept.chain_tips[LAB] = Tip(tip.seq, tip.hash, tip.next_entry + 1)


ARCHIVE = (
    Row(
        "a height's proposal is changed",
        "AUDIT-17",
        f"height 1, leaf {SEAL} and height 2, leaf {LAST_SEAL}",
        edit_proposal(70),
        ("AUDIT-19",),
    ),
    Row("the digest of a height's proposal is changed", "AUDIT-17", f"height 1, leaf {SEAL}", edit_proposal(0), ()),
    Row(
        "a height's proposal is removed",
        "AUDIT-17",
        f"height 1, leaf {SEAL}",
        edit_archive(lambda kept: kept.proposals.pop(1)),
        status=2,
    ),
    Row("a vote in a certificate is changed", "AUDIT-18", "height 1", edit_archive(forge_vote)),
    Row(
        "a certificate with two of four votes is added to a view",
        "AUDIT-18",
        "height 2",
        certify(2, VoteKind.NULLIFY, NO_DIGEST, (0, 1)),
    ),
    Row(
        "a certificate with two of four votes is added for a future view",
        "AUDIT-18",
        "above the last height",
        certify(99, VoteKind.NULLIFY, NO_DIGEST, (0, 1)),
    ),
    Row(
        "a quorum also finalized another proposal in the same view",
        "AUDIT-19",
        f"height 1, leaf {SEAL}",
        certify(1, VoteKind.FINALIZE, seed("other")),
    ),
    Row(
        "a quorum also notarized another proposal in the same view",
        "AUDIT-19",
        f"height 1, leaf {SEAL}",
        certify(1, VoteKind.NOTARIZE, seed("other"), (1, 2, 3)),
    ),
    Row(
        "a quorum nullified a view that it finalized",
        "AUDIT-19",
        f"height 1, leaf {SEAL}",
        certify(1, VoteKind.NULLIFY, NO_DIGEST),
    ),
    Row(
        "a quorum finalized a proposal in a view that belongs to no height",
        "AUDIT-19",
        f"height 2, leaf {LAST_SEAL}",
        certify(2, VoteKind.FINALIZE, seed("other")),
    ),
    Row(
        "evidence against a validator is changed",
        "AUDIT-20",
        "evidence 0",
        edit_archive(lambda kept: kept.found.append(flip(double_vote(every_kind()), 200))),
    ),
    Row("the stored tip of an author's chain is wrong", "AUDIT-21", f"tip of {LAB}", edit_archive(move_tip)),
    Row(
        "the stored tip of an author's chain is removed",
        "AUDIT-21",
        f"tip of {LAB}",
        edit_archive(lambda kept: kept.chain_tips.pop(LAB)),
        status=2,
    ),
)

# --- tiles ----------------------------------------------------------------------------------------------


@cache
def three_levels() -> World:
    """66,000 leaves and more: full and partial tiles on every level but the last, which has a partial one."""
    world, statement = World(), make_statement(0)
    for first in range(0, 66_000, 16_500):
        tip = world.state.tip(LAB, world.membership.genesis_hash)
        blocks = []
        for start in range(first, first + 16_500, 3_300):
            entries = [number_entry(LAB, number, statement) for number in range(start, start + 3_300)]
            blocks.append(world.make_block(entries, tip=tip))
            tip = Tip(blocks[-1].header.seq, blocks[-1].hash, blocks[-1].next_entry)
        world.add_height(blocks)
    world.publish()
    return world


def edit_tile(level: int, index: int, edit: Callable[[bytes], bytes | None]) -> Alter:
    def alter(source: MemorySource) -> MemorySource:
        changed = edit(source.tiles.pop((level, index)))
        if changed is not None:
            source.tiles[level, index] = changed
        return source

    return alter


def flip_at(at: int) -> Callable[[bytes], bytes]:
    return lambda data: flip(data, at)


TILES = (
    Row(
        "a hash in a full tile of leaves is changed",
        "AUDIT-12",
        "tile/0/001, leaf 261",
        edit_tile(0, 1, flip_at(5 * 32)),
    ),
    Row(
        "a hash in the partial tile of leaves is changed",
        "AUDIT-12",
        "tile/0/257.p/239, leaf 65795",
        edit_tile(0, 257, flip_at(3 * 32 + 1)),
    ),
    Row("a hash in a full tile of level 1 is changed", "AUDIT-12", "tile/1/000", edit_tile(1, 0, flip_at(9))),
    Row("a hash in the partial tile of level 1 is changed", "AUDIT-12", "tile/1/001.p/1", edit_tile(1, 1, flip_at(9))),
    Row(
        "the hash in the partial tile of level 2 is changed", "AUDIT-12", "tile/2/000.p/1", edit_tile(2, 0, flip_at(9))
    ),
    Row("a full tile is removed", "AUDIT-12", "tile/0/200", edit_tile(0, 200, lambda _: None), status=2),
    Row(
        "the partial tile of leaves is removed",
        "AUDIT-12",
        "tile/0/257.p/239",
        edit_tile(0, 257, lambda _: None),
        status=2,
    ),
    Row("a tile is truncated", "AUDIT-12", "tile/0/003", edit_tile(0, 3, lambda data: data[:-32]), status=2),
)


def _original(title: str, about: str, world: Callable[[], World], rows: tuple[Row, ...]) -> Original[MemorySource]:
    return Original(title, about, lambda: world().source(), lambda source: judge_source(source, world().policy), rows)


REPLICAS = (
    _original("Leaves", "An attacker without signing keys alters the leaves of a replica.", every_kind, LEAVES),
    _original(
        "Tiles",
        "The Merkle tree hashes that a replica stores beside its leaves, in three levels of tiles.",
        three_levels,
        TILES,
    ),
    _original("The checkpoint", "The signed size and Merkle root of the log.", every_kind, NOTES),
    _original("The archive", "The consensus records that a node stores beside the log.", every_kind, ARCHIVE),
)

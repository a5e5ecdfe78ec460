"""VF4: a mirror's files, its members and its heights."""

from dataclasses import replace

from conformance_tools.cases.blocks import padded_statement, signed_statement
from conformance_tools.log_builder import (
    LAB,
    ORIGIN,
    OTHER_LAB,
    START_MS,
    WRONG_HASH,
    Log,
    Member,
    base64,
    cbor,
    flip,
    join_leaves,
    make_members,
    make_statement,
    sign_lines,
    write_note,
    write_policy,
)
from conformance_tools.registry import CASES, REFUSED, UNDETERMINED, VERIFIED, Case, case, mirror_inputs

LONG = Log()
LONG.attest(*[make_statement()] * 100)
EARLY_CHECKPOINT = LONG.checkpoint()
LONG.attest(*[make_statement()] * 160, author=OTHER_LAB)
LONG.end_height()
LAST_BUNDLE = f"tile/entries/001.p/{len(LONG.leaves) - 256}"
MEMBERS = make_members()


def with_file(path, edit):
    return mirror_inputs(LONG, {path: edit(LONG.mirror()[path])})


def founded(members=None, **genesis):
    log = Log(members, **genesis)
    log.attest()
    return mirror_inputs(log)


def with_member(position, **fields):
    members = make_members()
    members[position] = replace(members[position], **fields)
    return founded(members)


def with_second_block(**header):
    log = Log()
    log.attest()
    log.attest(**header)
    return mirror_inputs(log)


def with_height(*blocks, members=None, **end):
    """Return a mirror whose second height has these blocks, each given as an author and entries."""
    log = Log(members)
    log.end_height()
    for author, *entries in blocks:
        log.add_block(*entries, author=author)
    log.end_height(**end)
    return mirror_inputs(log)


def with_loose_leaf(leaf):
    log = Log()
    log.attest()
    log.leaves.append(leaf)
    log.end_height()
    return mirror_inputs(log)


def with_quotas(entries, spare_bytes):
    """Return a height with two blocks of one entry each, whose author has this many bytes left."""
    log = Log()
    first, _ = log.add_block(), log.add_block()
    lab = Member(LAB, quota_entries=entries, quota_bytes=len(join_leaves(log.leaves[first:])) + spare_bytes)
    return with_height([LAB], [LAB], members=[*MEMBERS[:4], lab])


@case("VF4.1", UNDETERMINED)
def no_checkpoint():
    """The mirror has no checkpoint."""
    return mirror_inputs(LONG, {"checkpoint": None})


@case("VF4.1", UNDETERMINED)
def untrusted_validators():
    """The mirror is consistent and has a matching file `policy`, but the given policy has other keys."""
    return mirror_inputs(LONG, {"policy": LONG.policy}, policy=write_policy(make_members(generation=2)))


@case("VF4.2", VERIFIED)
def two_levels_of_tiles():
    """The log has more than 256 leaves, and ends with a height without blocks."""
    return mirror_inputs(LONG)


@case("VF4.2", VERIFIED)
def full_files_for_partial_ones():
    """The checkpoint is older than the tiles, and its partial files were deleted."""
    return mirror_inputs(LONG, {"checkpoint": EARLY_CHECKPOINT})


@case("VF4.2", UNDETERMINED)
def entry_bundle_missing():
    """The first entry bundle is missing."""
    return mirror_inputs(LONG, {"tile/entries/000": None})


@case("VF4.2", UNDETERMINED)
def entry_bundle_truncated():
    """The last entry bundle ends inside a leaf."""
    return with_file(LAST_BUNDLE, lambda data: data[:-5])


@case("VF4.2", UNDETERMINED)
def last_height_missing():
    """The last entry bundle ends exactly before its last height."""
    return mirror_inputs(LONG, {LAST_BUNDLE: join_leaves(LONG.leaves[256:-1])})


@case("VF4.2", REFUSED)
def entry_bundle_too_long():
    """The last entry bundle has a further leaf."""
    return with_file(LAST_BUNDLE, lambda data: data + join_leaves(LONG.leaves[-1:]))


@case("VF4.2", UNDETERMINED)
def tile_missing():
    """The tile of level 1 is missing."""
    return mirror_inputs(LONG, {"tile/1/000.p/1": None})


@case("VF4.2", UNDETERMINED)
def tile_truncated():
    """A tile lacks its last hash."""
    return with_file("tile/0/000", lambda data: data[:-32])


@case("VF4.3", REFUSED)
def tile_changed():
    """A hash in a tile of level 0 is wrong."""
    return with_file("tile/0/000", flip)


@case("VF4.3", REFUSED)
def upper_tile_changed():
    """The hash in the tile of level 1 is wrong."""
    return with_file("tile/1/000.p/1", flip)


@case("VF4.3", REFUSED)
def other_root():
    """The leaves and tiles are valid, but the validators signed another root."""
    text = f"{ORIGIN}\n{len(LONG.leaves)}\n{base64(WRONG_HASH)}\n"
    return mirror_inputs(LONG, {"checkpoint": write_note(text, sign_lines(text, MEMBERS))})


@case("VF4.4", VERIFIED)
def single_operator():
    """The log has the waiver and one validator."""
    return founded(make_members(1, waiver=True))


@case("VF4.4", VERIFIED)
def one_jurisdiction_with_waiver():
    """The log has the waiver, and four validators in one jurisdiction."""
    return founded([replace(member, jurisdiction="DE", waiver=True) for member in MEMBERS])


@case("VF4.4", UNDETERMINED)
def newer_genesis():
    """The genesis leaf has version 23."""
    return founded(version=23)


@case("VF4.4", REFUSED)
def waiver_not_in_genesis():
    """The members have the waiver, but the genesis leaf has version 1."""
    return founded(make_members(1, waiver=True), version=1)


@case("VF4.4", REFUSED)
def members_not_committed():
    """The genesis leaf has another membership hash."""
    return founded(membership_hash=WRONG_HASH)


@case("VF4.4", REFUSED)
def founders_of_epoch_two():
    """The first membership leaves name epoch 2."""
    return founded(members_epoch=2)


@case("VF4.4", REFUSED)
def members_unsorted():
    """The members are not sorted by name."""
    return founded([*MEMBERS[:4], MEMBERS[5], MEMBERS[4]])


@case("VF4.4", REFUSED)
def three_validators():
    """The log has the waiver and three validators."""
    return founded(make_members(3, waiver=True))


@case("VF4.4", REFUSED)
def shared_jurisdiction():
    """Two of four validators are in one jurisdiction, without the waiver."""
    return with_member(0, jurisdiction="DE")


@case("VF4.4", REFUSED)
def waiver_of_one_member():
    """Only one member has the waiver."""
    return with_member(5, waiver=True)


@case("VF4.4", REFUSED)
def shared_key():
    """A lab's author key is a validator's vote key."""
    return with_member(5, listed={"author": MEMBERS[0].key("vote").public})


@case("VF4.4", REFUSED)
def validator_without_vote_key():
    """A validator has no vote key."""
    return with_member(0, listed={"vote": None})


@case("VF4.5", VERIFIED)
def no_height():
    """The log has only its genesis and its members."""
    return mirror_inputs(Log())


@case("VF4.5", REFUSED)
def ends_inside_a_height():
    """The checkpoint ends after a block, without a height-end leaf."""
    log = Log()
    log.add_block()
    return mirror_inputs(log)


@case("VF4.5", REFUSED)
def entry_outside_a_block():
    """No header follows an entry."""
    return with_loose_leaf(cbor([0, LAB, 1, make_statement()]))


@case("VF4.5", REFUSED)
def member_without_reconfiguration():
    """A membership leaf is in an ordinary height."""
    return with_loose_leaf(Member("new.example").leaf(1))


@case("VF4.6", REFUSED)
def author_not_a_member():
    """A block's author is not a member."""
    return with_second_block(author="new.example")


@case("VF4.6", REFUSED)
def wrong_entry_count():
    """A header has the root of its one entry, but counts two."""
    return with_second_block(count=2)


@case("VF4.7", REFUSED)
def block_number_skipped():
    """Block 3 follows block 1."""
    return with_second_block(seq=3)


@case("VF4.7", REFUSED)
def wrong_previous_block():
    """Block 2 does not have the hash of block 1."""
    return with_second_block(prev=WRONG_HASH)


@case("VF4.7", REFUSED)
def entry_number_skipped():
    """Entry 2 follows entry 0."""
    return with_second_block(first=2)


@case("VF4.7", REFUSED)
def chain_starts_late():
    """An author's first block has the number 2."""
    return with_second_block(author=OTHER_LAB, seq=2)


@case("VF4.8", REFUSED)
def authors_unsorted():
    """The authors of a height are in descending order."""
    return with_height([OTHER_LAB], [LAB])


@case("VF4.9", VERIFIED)
def exactly_the_quotas():
    """Two blocks use exactly their author's quotas."""
    return with_quotas(2, 0)


@case("VF4.9", REFUSED)
def above_entry_quota():
    """Two blocks together exceed their author's quota by one entry."""
    return with_quotas(1, 0)


@case("VF4.9", REFUSED)
def above_byte_quota():
    """Two blocks together exceed their author's quota by one byte."""
    return with_quotas(2, -1)


@case("VF4.9", REFUSED)
def block_too_large():
    """A block exceeds 1 MiB."""
    return with_height([LAB, *[padded_statement(60_000)] * 18])


@case("VF4.9", REFUSED)
def height_too_large():
    """A height exceeds 16 MiB."""
    return with_height(*[[LAB, *[padded_statement(60_000)] * 17]] * 17)


@case("VF4.9", REFUSED)
def height_with_too_many_entries():
    """A height has 65,537 entries."""
    return with_height(*[[LAB, *[signed_statement()] * 4_096]] * 16, [LAB])


WRONG_ENDS = {
    "height": (3, "skips a height"),
    "view": (2, "repeats the previous view"),
    "epoch": (2, "names the next epoch"),
    "time": (START_MS + 1_000, "repeats the previous time"),
    "membership_hash": (WRONG_HASH, "commits to other members"),
    "block_count": (2, "counts one block too many"),
}
for field, (value, fault) in WRONG_ENDS.items():
    name = f"mirror/end-with-wrong-{field.replace('_', '-')}"
    CASES.append(Case(name, "VF4.10", f"A height-end leaf {fault}.", REFUSED, with_height([LAB], **{field: value})))


@case("VF4.13", UNDETERMINED)
def signed_by_others_than_its_validators():
    """The policy's validators signed a log whose leaves name other validators."""
    others = make_members(generation=2)
    return mirror_inputs(LONG, {"checkpoint": LONG.checkpoint(others)}, policy=write_policy(others))

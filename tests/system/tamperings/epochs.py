"""A log whose members were changed: the change itself, who follows it, and the approvals beside the log."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache

from glasslog.reconfiguration.approvals import Decision, decode_decision
from glasslog.reconfiguration.messages import Change
from support.audit_ledger import LAB, MemorySource, World, flip, make_validator
from system.tamperings.replicas import edit_leaf, judge_source, swap_bytes
from system.tamperings.row import Original, Tampering

Row = Tampering[MemorySource]


@cache
def changed() -> World:
    """An institute was replaced, and a lab got a new key; it states something before and after."""
    world = World(governs=True)
    world.add_height(world.make_blocks(LAB, (2,)))
    world.change([make_validator(4, governs=True)], ["institute-1.example"], [LAB])
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    return world


CHANGE = 11  # the leaf; behind it stand six members and the seal
BLOCK = CHANGE + 10  # the header of the lab's next block


def edit_change(edit: Callable[[Change], Change]) -> Callable[[bytes], bytes]:
    return lambda _: edit(decode_decision(changed().approved[1]).change).leaf


def edit_approved(edit: Callable[[Decision], Decision]) -> Callable[[MemorySource], MemorySource]:
    def alter(source: MemorySource) -> MemorySource:
        source.changes[1] = edit(decode_decision(source.changes[1])).encode()
        return source

    return alter


def forge_approval(approved: Decision) -> Decision:
    first, *others = approved.approvals
    return replace(approved, approvals=(replace(first, signature=flip(first.signature, 9)), *others))


def sign_with_old_key(_: bytes) -> bytes:
    """The same block, as the lab would have signed it had it kept its key."""
    world = World(governs=True)
    world.add_height(world.make_blocks(LAB, (2,)))
    return world.make_blocks(LAB, (2,))[0].leaf


TREE = ("AUDIT-12", "AUDIT-14", "AUDIT-17")
ROWS = (
    Row(
        "a reconfiguration is based on a height that the institutes did not approve",
        "AUDIT-25",
        f"leaf {CHANGE}",
        edit_leaf(CHANGE, edit_change(lambda change: replace(change, tip=bytes(32)))),
        ("AUDIT-24", *TREE),
    ),
    Row(
        "a reconfiguration produces a membership that was not approved",
        "AUDIT-25",
        f"leaf {CHANGE}",
        edit_leaf(CHANGE, edit_change(lambda change: replace(change, members_after=bytes(32)))),
        ("AUDIT-21",),
    ),
    Row(
        "a new member's jurisdiction is changed",
        "AUDIT-25",
        f"leaf {CHANGE + 4}",
        edit_leaf(CHANGE + 4, swap_bytes(b"bIN", b"bFR")),
        ("AUDIT-21",),
    ),
    Row(
        "a block is signed with a key that its author rotated out",
        "AUDIT-06",
        f"leaf {BLOCK}",
        edit_leaf(BLOCK, sign_with_old_key),
        ("AUDIT-21", *TREE),
    ),
    Row(
        "an institute's approval of a reconfiguration is changed",
        "AUDIT-24",
        "approvals of epoch 2, leaf 18",
        edit_approved(forge_approval),
    ),
    Row(
        "the approvals are replaced by those of another reconfiguration",
        "AUDIT-24",
        "approvals of epoch 2, leaf 18",
        edit_approved(lambda approved: replace(approved, change=replace(approved.change, by_copies=True))),
    ),
    Row(
        "an approval is removed, and too few are left",
        "AUDIT-24",
        "approvals of epoch 2, leaf 18",
        edit_approved(lambda approved: replace(approved, approvals=approved.approvals[1:])),
        status=2,
    ),
)

EPOCHS = (
    Original(
        "Reconfigurations",
        "A log in its second epoch, with the institutes' approvals beside it.",
        lambda: changed().source(),
        lambda source: judge_source(source, changed().policy),
        ROWS,
    ),
)

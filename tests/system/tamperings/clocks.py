"""Clocks that lie apart: what an audit notes of them while the log stays whole (specs/protocol/auditing.md, Clocks)."""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.audit import Verdict, audit
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.network_members import state_rules
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, MemorySource, World, make_dated_world, make_keys, make_statement
from system.tamperings.row import Found, Original, Tampering

HOUR = 3_600_000


@dataclass
class Timed:
    """A log with its published note, which may be signed anew."""

    world: World
    note: bytes | None = None

    @property
    def source(self) -> MemorySource:
        source = self.world.source()
        source.note = self.note or source.note
        return source


def honest() -> Timed:
    """A quorum of validators says how it votes; the labs' clocks are right."""
    return Timed(make_dated_world())


def judge(timed: Timed) -> list[Found]:
    """Return what is noted of clocks, besides from where on dates have a lower bound while they have one."""
    report = audit(timed.source, timed.world.policy)
    assert report.verdict is Verdict.INTACT, "no clock breaks a log"
    assert report.newest is not None
    return [
        Found(note.code, note.where, note.fact)
        for note in report.clocks
        if note.code != "CLOCK-04" or not report.newest.is_bounded
    ]


def block_dated(world: World, time: int) -> Block:
    """Return a lab's next block, dated by the lab's own clock."""
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    entries = [number_entry(LAB, tip.next_entry, make_statement(tip.next_entry))]
    return build_block(
        entries,
        genesis_hash=world.membership.genesis_hash,
        author=LAB,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=time,
        sign=make_keys(LAB).author.sign,
    )


def fast_lab(timed: Timed) -> Timed:
    for _ in range(2):
        timed.world.add_height([block_dated(timed.world, timed.world.state.time + HOUR)])
    timed.world.publish()
    return timed


def fast_cosigner(timed: Timed) -> Timed:
    """The last validator signs the checkpoint an hour after the others."""
    world = timed.world
    assert world.note is not None
    late = world.sign_note(Checkpoint.parse(Note.parse(world.note).text), earlier=-3_600)
    lines, others = late.splitlines(keepends=True), world.note.splitlines(keepends=True)
    name = world.membership.validators[-1].name.encode()
    merged = [line if name in line.split(b" ")[1] else other for line, other in zip(lines[4:], others[4:], strict=True)]
    return Timed(world, b"".join([*others[:4], *merged]))


def gone_back(timed: Timed) -> Timed:
    """Two validators return to older software, and a leader then dates a height back by an hour."""
    world, blocks = timed.world, list[Block]()
    for member in world.membership.validators[:2]:
        target = {STATEMENT: statement_id(state_rules(member.name, make_keys(member.name).vote.public))}
        said = Withdrawal(target=Resource(digest=target), reason="superseded", since="2027-01-15")
        blocks.append(world.say(member.name, said.statement(Subject("rules", target))))
    world.add_height(blocks)
    world.add_height([block_dated(world, world.state.time + HOUR)])
    world.publish()
    return timed


CLOCKS = (
    Original(
        "Clocks",
        "The log stays intact. An audit notes which clocks may be wrong, and which timestamps depend on the leader "
        "alone.",
        honest,
        judge,
        (
            Tampering(
                "a lab's clock is an hour ahead",
                "CLOCK-02",
                f"{LAB}: the clock of {LAB} was ahead",
                fast_lab,
                shown="the lab, with the worst of its blocks",
            ),
            Tampering(
                "a validator signs the checkpoint while its clock is an hour ahead",
                "CLOCK-03",
                "checkpoint: institute-3.example 60 min",
                fast_cosigner,
                shown="the validator",
            ),
            Tampering(
                "validators downgrade to software that lets leaders backdate, and one does",
                "CLOCK-02",
                f"{LAB}: or the leader gave the height too early a time",
                gone_back,
                also=("CLOCK-04",),
                shown="the lab whose blocks show it",
            ),
            Tampering(
                "validators downgrade to software that lets leaders backdate",
                "CLOCK-04",
                "dates",
                gone_back,
                also=("CLOCK-02",),
                shown="the leaves up to which dates have a lower bound",
            ),
        ),
    ),
)

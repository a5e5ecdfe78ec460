"""A replica that withholds an entry, beside a replica that has it."""

from __future__ import annotations

from dataclasses import dataclass, replace

from glasslog.audit import Side, audit
from glasslog.claims.index.notice_check import check_notices
from glasslog.claims.index.stub_description import make_stub
from glasslog.ledger.stub import Stub
from glasslog.withholding.notices import make_notice
from support.audit_ledger import LAB, World
from system.tamperings.replicas import list_found
from system.tamperings.row import Found, Original, Tampering

ENTRY = len(World().leaves)


@dataclass(frozen=True)
class Withholding:
    """A log, and the stub that one replica has in place of its first entry."""

    world: World
    stub: Stub


def withhold(validators: int = 2, length: int | None = None) -> Withholding:
    world = World(speak=True)
    world.add_height(world.make_blocks(LAB, (1,)))
    stub = make_stub(world.leaves[ENTRY], world.membership.genesis_hash)
    stub = replace(stub, length=length or stub.length)
    for validator in world.membership.validators[:validators]:
        world.add_height([world.say(validator.name, make_notice("withhold", ENTRY, stub))])
    world.publish()
    return Withholding(world, stub)


def judge(withholding: Withholding) -> list[Found]:
    source, complete = withholding.world.source(), withholding.world.source()
    source.leaves[ENTRY] = withholding.stub.encode()
    report = audit(source, withholding.world.policy)
    check_notices(report, [Side(complete.label, complete.note, complete)])
    return list_found(report)


Row = Tampering[Withholding]
STUBS = (
    Original(
        "Withheld entries",
        "A replica has a stub that two of four validators confirm. It is audited against a replica that has the entry.",
        withhold,
        judge,
        (
            Row("only one validator confirms the stub", "AUDIT-26", f"leaf {ENTRY}", lambda _: withhold(1), status=3),
            Row(
                "two validators confirm a stub with a false length",
                "AUDIT-27",
                f"leaf {ENTRY} and leaf {ENTRY + 3} and leaf {ENTRY + 6}",
                lambda _: withhold(length=1),
            ),
        ),
    ),
)

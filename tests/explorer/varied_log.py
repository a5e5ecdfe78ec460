"""A log with every kind of leaf, in three epochs, whose dates have a lower bound, lose it, and have it again."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.encoding.statement import Statement, decode_statement
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import LeafKind, leaf_kind
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.network_members import state_rules
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.sealing.commitments import seal_item
from glasslog.sealing.field_commitments import FieldContent, WholeContent, list_fields
from support.audit_ledger import LAB, OTHER_LAB, World, make_sealed_entry, make_validator
from system.fuzz.specimens import signed_statements, statements

SECRET = decode_statement(statements()[2])
BY_FIELDS, WHOLE = FieldContent(b"\x01" * 32, list_fields(SECRET)), WholeContent(b"\x02" * 32, statements()[2])


class VariedLog(World):
    """``counts`` are the entries in the lab's blocks of an ordinary height."""

    def __init__(self, counts: Sequence[int] = (2, 1), epochs: int = 3) -> None:
        super().__init__(speak=True, governs=True)
        self.counts = counts
        self.grow(self.say_rules((0, 1, 2)))
        self.sealed = self.state.size  # the first of a field tree, a whole statement, and a third party's
        first, genesis = self.state.tip(LAB, self.membership.genesis_hash).next_entry, self.membership.genesis_hash
        items = enumerate((BY_FIELDS.item, WHOLE.item), first)
        entries = [make_sealed_entry(self, number, seal_item(item, genesis, LAB, number)) for number, item in items]
        self.add_height([self.make_block([*entries, signed_statements()[0]])])
        self.grow([self.say("institute-1.example", self.withdraw_rules("institute-1.example"))])
        self.grow(self.say_rules((3,)))
        self.grow()
        if epochs > 1:
            self.change([make_validator(4, speaks=True, governs=True)], ["institute-0.example"], [LAB])
            self.grow(self.say_rules((3,)))
            self.grow()
        if epochs > 2:
            self.change(renew=["institute-1.example", "institute-2.example", OTHER_LAB])
            self.grow()
        self.publish()

    def grow(self, blocks: Sequence[Block] = ()) -> None:
        self.add_height([*blocks, *self.make_blocks(LAB, self.counts), *self.make_blocks(OTHER_LAB, (1,))])

    def withdraw_rules(self, name: str) -> Statement:
        digest = {STATEMENT: statement_id(state_rules(name, self.keys_of(name).vote.public))}
        taken = Withdrawal(target=Resource(digest=digest), reason="superseded", since="2027-01-15")
        return taken.statement(Subject(name, digest))

    @property
    def entries(self) -> list[int]:
        kinds = LeafKind.STATEMENT, LeafKind.SEALED, LeafKind.SIGNED
        return [index for index, leaf in enumerate(self.leaves) if leaf_kind(leaf) in kinds]

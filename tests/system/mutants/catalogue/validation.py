"""Faults in the validation of blocks in slices."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant

QUEUE, REPLICA = "consensus/block_validation.py", "consensus/replica.py"
EXCHANGE = "consensus/block_exchange.py"
TESTS = "tests/protocol/consensus/test_block_validation.py::test_"
NEEDS = "expensive entries, and a count of work: a simulated step takes no time"

MUTANTS = (
    Mutant(
        "validates a dense block in one step",
        "A9",
        (Edit(QUEUE, "            while self.work < until:", "            while True:"),),
        ("failed",),
        test=TESTS + "another_author_is_finalized_while_a_dense_block_waits[lists]",
        needs=NEEDS,
    ),
    Mutant(
        "gives every block a new allowance",
        "A9",
        (Edit(QUEUE, "if now >= author.renewed_at + ALLOWANCE_MS:", "if True:"),),
        ("failed",),
        test=TESTS + "many_small_blocks_share_one_allowance",
        needs=NEEDS,
    ),
    Mutant(
        "validates one author's blocks before all others",
        "A9",
        (Edit(QUEUE, "self._turns.pop(0)", "self._turns.pop(self._turns.index(min(self._turns)))"),),
        ("failed",),
        test=TESTS + "authors_take_turns",
        needs=NEEDS,
    ),
    Mutant(
        "queues any number of blocks",
        "A9",
        (Edit(QUEUE, "while author.size > QUEUED_BYTES_MAX:", "while False:"),),
        ("failed",),
        test=TESTS + "full_queue_keeps_the_lowest_numbers",
        needs=NEEDS,
    ),
    Mutant(
        "validates an invalid block again",
        "A9",
        (Edit(QUEUE, "self._known.add(job.block.ref)", "pass"),),
        ("failed",),
        test=TESTS + "invalid_block_is_validated_once_and_blamed_on_its_author",
        needs=NEEDS,
    ),
    Mutant(
        "blames the sender for an author's invalid entry",
        "A9",
        (
            Edit(
                EXCHANGE,
                "r.emit(PeerMisbehaved(block.header.author, result.error.code, result.error.fact))",
                "raise result.error",
            ),
        ),
        ("failed",),
        test=TESTS + "invalid_block_is_validated_once_and_blamed_on_its_author",
        needs=NEEDS,
    ),
    Mutant(
        "validates stored blocks again at every start",
        "A9",
        (
            Edit(
                REPLICA,
                "import authenticate_body",
                "import authenticate_body\nfrom glasslog.ledger.entry import check_entry",
            ),
            Edit(
                REPLICA,
                "block = authenticate_body(header, stored.header, stored.entries)[0]",
                "block, leaves = authenticate_body(header, stored.header, stored.entries)\n"
                "            check_entry(leaves[0], header.author, header.first, self.membership.term.rules)",
            ),
        ),
        ("failed",),
        test=TESTS + "restart_does_not_validate_stored_blocks_again",
        needs=NEEDS,
    ),
)

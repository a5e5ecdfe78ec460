"""Faults of how authors' blocks are held, named and appended (A9, and L6 to L8 of the log)."""

from __future__ import annotations

from system.mutants import liars
from system.mutants.mutant import Edit, Mutant
from system.mutants.worlds import FORKED, LOSSY, WITHHELD, lying

BLOCK_POOL, LEADER = "consensus/block_pool.py", "consensus/proposal_builder.py"

NEEDS_TEST = "it costs memory or time, never order: the simulation bounds neither"

MUTANTS = (
    Mutant(
        "says that it holds a block before that is durable",
        "A9",
        (
            Edit(
                "consensus/block_exchange.py",
                "        r.persist(HeldBlock(ref, body.header, body.entries, lookup_keys))\n",
                "",
            ),
            Edit(
                "consensus/block_exchange.py",
                "        self.has_new_blocks = True\n",
                "        self.announce()\n        r.persist(HeldBlock(ref, body.header, body.entries, lookup_keys))\n",
            ),
        ),
        ("A9 ",),
    ),
    Mutant(
        "holds blocks in memory only",
        "A8",
        (
            Edit(
                "consensus/block_exchange.py",
                "        r.persist(HeldBlock(ref, body.header, body.entries, lookup_keys))\n",
                "",
            ),
        ),
        ("A8 ", "A9 "),
    ),
    Mutant(
        "says that it holds a chain with a gap in it",
        "A9",
        (
            Edit(
                BLOCK_POOL,
                "return state.chains[tip]",
                "return [blocks[0] for seq, blocks in sorted(state.by_seq.items()) if seq > tip.seq]",
            ),
        ),
        ("A9 ",),
    ),
    Mutant(
        "refuses a branch because it holds the other side of a fork",
        "A9",
        (
            Edit(
                "consensus/block_exchange.py",
                "r.needs_name(ref) and not self._is_named(ref)",
                "r.block_pool.siblings(ref)",
            ),
        ),
        ("LIVENESS",),
        FORKED,
    ),
    Mutant(
        "refuses a third side of a fork even when it is named",
        "A9",
        (Edit("consensus/block_exchange.py", "r.needs_name(ref) and not self._is_named(ref)", "r.needs_name(ref)"),),
        ("LIVENESS",),
        FORKED,
    ),
    Mutant(
        "holds every side of a fork",
        "A9",
        (Edit("consensus/block_exchange.py", "r.needs_name(ref) and not self._is_named(ref)", "False"),),
        ("failed",),
        test="tests/protocol/consensus/test_block_exchange.py::test_blocks_beyond_the_window_and_third_forks_are_not_stored",
        needs=NEEDS_TEST,
    ),
    Mutant(
        "proposes a penalised author's small blocks without Haves",
        "A9",
        (Edit(LEADER, " and not block_pool.is_penalised(name, now)", ""),),
        ("failed",),
        test="tests/protocol/consensus/test_proposal_builder.py::test_small_block_of_a_penalised_author_needs_haves",
        needs=NEEDS_TEST,
    ),
    Mutant(
        "fetches nothing",
        "A9",
        (Edit("consensus/replica.py", "self.block_fetcher.want_missing()", "pass"),),
        ("LIVENESS",),
        LOSSY,
        needs="only what is lost has to be fetched",
    ),
    Mutant(
        "asks one source for ever",
        "A9",
        (
            Edit(
                "consensus/request_scheduler.py",
                "peers = self._list_most_reliable(need)",
                "peers = [] if need.awaited else list(need.sources)[:1]",
            ),
        ),
        ("LIVENESS",),
        WITHHELD,
        needs="a source that gives nothing",
    ),
    Mutant(
        "names large blocks that it alone holds",
        "A9",
        (
            Edit(
                BLOCK_POOL,
                "self._count_supported(author, chain, self.support.some)",
                "self._count_supported(author, chain, 1)",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_block_pool.py::test_single_have_or_haves_of_another_fork_name_nothing",
        needs="voters fetch from the leader: with an honest one it costs time, never order",
    ),
    Mutant(
        "exempts every author's blocks from Haves in full",
        "A9",
        (Edit(LEADER, "exempt_bytes -= early_bytes", "pass"),),
        ("failed",),
        test="tests/protocol/consensus/test_proposal_builder.py::test_limit_without_haves_is_for_all_authors_together",
        needs=NEEDS_TEST,
    ),
    Mutant(
        "appends a block that follows another",
        "L6",
        (Edit(BLOCK_POOL, "if chain[-1].prev != tip.hash:", "if False:"),),
        ("L6 ", "A2 "),
        lying(liars.OffChain, forker="forking"),
        needs="a leader that names it",
    ),
    Mutant(
        "appends entries whose numbers do not follow",
        "L6",
        (Edit("ledger/ledger.py", "if block.first != next_entry:", "if False:"),),
        ("L6 ", "A2 "),
        lying(liars.OffChain, forker="misnumbering"),
        needs="a leader that names it",
    ),
    Mutant(
        "counts authors, not blocks, in the seal",
        "L7",
        (
            Edit(
                "ledger/ledger.py", "membership.membership_hash, len(blocks))", "membership.membership_hash, len(tips))"
            ),
        ),
        ("L7 ", "A2 "),
    ),
    Mutant(
        "lets an author exceed its quota",
        "L8",
        (Edit("ledger/ledger.py", "if sum(block.count for block in chain) > author.quota_entries:", "if False:"),),
        ("failed",),
        test="tests/protocol/test_ledger.py::test_author_may_fill_its_quota_and_not_one_entry_more",
        needs="authors of the simulation write far less than their quota",
    ),
)

"""Faults of what is said again (A7), of what is durable before it is said (A8), and of what counts as work (A12)."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant, swap
from system.mutants.worlds import LAST_WORDS, LOSSY, SILENT, STORMS

REPLICA, TALLY = "consensus/replica.py", "consensus/vote_tally.py"
DURABLE = "consensus/durable_state.py"

NEEDS_STORM = "only a crash of everybody loses what nobody else still says"
NEEDS_LOSS = "only what is lost has to be said again"

PROPOSER = "consensus/proposer.py"

MUTANTS = (
    Mutant(
        "says nothing again on standstill",
        "A7",
        (
            Edit(
                REPLICA,
                "        for message in self.unfinalized_messages():\n            self.broadcast(message)\n",
                "",
            ),
        ),
        ("LIVENESS",),
        LOSSY,
        needs=NEEDS_LOSS,
    ),
    Mutant(
        "says its own votes only once",
        "A7",
        (Edit(TALLY, ", *(vote for _, vote in sorted(self.own.items()))]", "]"),),
        ("LIVENESS",),
        LOSSY,
        needs=NEEDS_LOSS,
    ),
    Mutant(
        "passes no certificate on",
        "A7",
        (Edit(REPLICA, "        self.relay.on_certificate(certificate)\n", ""),),
        ("failed",),
        test="tests/protocol/consensus/test_message_suppression.py::test_notarization_goes_to_who_has_not_voted_to_finalize",
        needs="votes go to everybody and statuses repeat: whoever passes nothing on is only late",
    ),
    Mutant(
        "keeps one certificate a view",
        "A7",
        (
            Edit(
                TALLY,
                "        known = round_.certificates.get(certificate.kind)\n"
                "        if known is not None:\n            clash",
                "        known = next(iter(round_.certificates.values()), None)\n"
                "        if known is not None:\n            clash",
            ),
        ),
        ("AGREE-01 ", "LIVENESS"),
    ),
    Mutant(
        "sends a vote before it is durable",
        "A8",
        (swap(REPLICA, "self.persist(*records, OwnVote(vote))", "self.broadcast(vote)"),),
        ("A8 ",),
    ),
    Mutant(
        "sends a proposal before it is durable",
        "A8",
        (
            swap(
                REPLICA,
                "self.persist(SavedProposal(signed), OwnVote(vote))",
                "self.broadcast(signed, Audience.MEMBERS)",
            ),
        ),
        ("A8 ",),
    ),
    Mutant(
        "keeps no nullify vote",
        "A8",
        (
            Edit(
                REPLICA,
                "self.persist(*records, OwnVote(vote))",
                "self.persist(*records, *([OwnVote(vote)] if vote.kind is not VoteKind.NULLIFY else []))",
            ),
        ),
        ("A8 ",),
    ),
    Mutant(
        "keeps no finalize vote",
        "A8",
        (
            Edit(
                REPLICA,
                "self.persist(*records, OwnVote(vote))",
                "self.persist(*records, *([OwnVote(vote)] if vote.kind is not VoteKind.FINALIZE else []))",
            ),
        ),
        ("A8 ",),
    ),
    Mutant(
        "keeps its vote and not the proposal",
        "A8",
        (
            Edit(
                REPLICA,
                "self._sign(VoteKind.NOTARIZE, self.view, digest), SavedProposal(signed))",
                "self._sign(VoteKind.NOTARIZE, self.view, digest))",
            ),
        ),
        ("A8 ",),
    ),
    Mutant(
        "keeps its vote and not what justifies it",
        "A8",
        (Edit(REPLICA, "        self.persist(SavedCertificate(certificate))\n", ""),),
        ("A8 ",),
    ),
    Mutant(
        "does not count its own votes after a restart",
        "A8",
        (Edit(REPLICA, "completed, _ = self.tally.add_vote(vote)", "completed = None"),),
        ("LIVENESS",),
        STORMS,
        needs=NEEDS_STORM,
    ),
    Mutant(
        "signs anew after a restart",
        "A8",
        (Edit(REPLICA, "            self.tally.round(vote.view).own[vote.kind] = vote\n", ""),),
        ("A8 ", "A1 ", "A2 ", "A3 ", "A4 "),
    ),
    Mutant(
        "moves the floor and not the authors' tips",
        "A8",
        (Edit(DURABLE, "        self.frontier.update(dict(record.tips))\n", ""),),
        ("A8 ", "L8 ", "L6 ", "A9 ", "LIVENESS", "PROPOSAL-05 ", "AGREE-0"),
    ),
    Mutant(
        "moves the tree and not the floor",
        "A8",
        (
            Edit(
                DURABLE,
                "self.last_final = LastFinalized(proposal.epoch, view, proposal.height, record.digest, proposal.time)",
                "pass",
            ),
        ),
        ("A8 ", "A5 ", "AGREE-02"),  # after a restart it executes a height again, and halts
    ),
    Mutant(
        "shows a height before it is durable",
        "A8",
        (
            Edit(
                REPLICA,
                "        self.persist(record, *([DroppedBlocks(tuple(lost))] if lost else []))\n",
                "        self.emit(HeightFinalized(proposal.height, 0, digest, proposal.time, blocks))\n"
                "        self.persist(record, *([DroppedBlocks(tuple(lost))] if lost else []))\n",
            ),
        ),
        ("A8 ",),
    ),
    Mutant(
        "sees no work in blocks that f+1 hold",
        "A12",
        (Edit(REPLICA, "self.block_pool.has_work(self.branches.tip, self.now.mono, self.budget.is_due)", "False"),),
        ("LIVENESS",),
        SILENT,
    ),
    Mutant(
        "remembers for ever who held what",
        "A12",
        (
            Edit(
                "consensus/block_exchange.py",
                "self._r.block_pool.forget_unrepeated(self._r.now.mono - HAVES_KEPT)",
                "pass",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_replica.py::test_haves_that_are_not_repeated_are_no_work_for_long",
        needs="a fork whose losing side f+1 held, and then a disk lost on a log that rests: one seed in hundreds",
    ),
    Mutant(
        "never finishes a notarized tail",
        "A12",
        (Edit(PROPOSER, "if view == last_final.view and not r.is_height_due():", "if not r.is_height_due():"),),
        ("LIVENESS",),
        LAST_WORDS,
        needs="nothing new after healing, and a last view that some nullified",
    ),
    Mutant(
        "says once what it holds",
        "A12",
        (Edit("consensus/block_exchange.py", "self._send_haves(list(self.list_haves()))", "pass"),),
        ("LIVENESS",),
        LOSSY,
        needs=NEEDS_LOSS,
    ),
    Mutant(
        "takes a vote for no news",
        "A12",
        (Edit(REPLICA, "self.count_vote(vote) or vote.kind is VoteKind.NULLIFY", "self.count_vote(vote) and False"),),
        ("failed",),
        test="tests/system/simulation/test_quiet_steps.py",
        needs="the next status makes up for it within two seconds",
    ),
)

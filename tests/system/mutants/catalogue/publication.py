"""Faults on the way from a final height to a published checkpoint (L9, L10, L14 and L15)."""

from __future__ import annotations

from system.mutants import liars
from system.mutants.mutant import Edit, Mutant, swap
from system.mutants.worlds import JUMPING, STEADY_LOAD, lying

PUBLISHER, REPLICA = "consensus/checkpoint_publisher.py", "consensus/replica.py"
COSIGNING = "consensus/cosigning.py"
PEER_STATE = "consensus/peer_state.py"

NEEDS_TEST = "on the way here sizes only grow; this guards against our own errors elsewhere"

MUTANTS = (
    Mutant(
        "cosigns what it notarizes",
        "L9",
        (
            Edit(
                REPLICA,
                "            if is_valid:\n                self._saved.add(digest)\n",
                "            if is_valid:\n"
                "                plan = self.branches.evaluate(digest)\n"
                "                self.checkpoints.cosign(plan.state, plan.state.time)\n"
                "                self._saved.add(digest)\n",
            ),
        ),
        ("L9 ",),
    ),
    Mutant(
        "cosigns a height before that is durable",
        "L9",
        (
            Edit(
                REPLICA,
                "        self.persist(record, *([DroppedBlocks(tuple(lost))] if lost else []))\n",
                "        self.checkpoints.cosign(plan.state, proposal.time)\n"
                "        self.persist(record, *([DroppedBlocks(tuple(lost))] if lost else []))\n",
            ),
        ),
        ("L9 ",),
    ),
    Mutant(
        "cosigns before the intent is durable",
        "L9",
        (
            swap(
                PUBLISHER,
                "r.persist(intent)",
                "self.sign(intent)",
                indent=16,
            ),
        ),
        ("L9 ",),
    ),
    Mutant(
        "cosigns at moments of its own",
        "L9",
        (
            Edit(
                PUBLISHER,
                "if not r.may_cosign or r.now.mono < self._cosign_from:",
                "if not r.may_cosign or state.height % 4 != r.index:",
            ),
        ),
        ("LIVENESS",),
        STEADY_LOAD,
        needs="heights that keep coming: else the proof of life makes up for it",
    ),
    Mutant(
        "cosigns at a time before its last",
        "L9",
        (
            Edit(COSIGNING, "if last is not None and last.time > time + CLOCK_SKEW_MS_MAX // 1000:", "if False:"),
            Edit(COSIGNING, "time = time if last is None else max(time, last.time)", "pass"),
        ),
        ("L9 ",),
        JUMPING,
        needs="clocks that go back",
    ),
    Mutant(
        "cosigns by its own clock where nobody is heard",
        "O7",
        (Edit(PEER_STATE, "return beside > self.faults", "return True"),),
        ("failed",),
        test="tests/protocol/consensus/test_clocks.py::test_who_hears_nobody_cosigns_nothing_however_long_that_lasts",
        needs="a start beside nobody with a clock that is fast, and later no validator to spare: one seed in thousands",
    ),
    Mutant(
        "gives no proof of life",
        "L9",
        (Edit(PUBLISHER, "            self.cosign(r.branches.state, r.branches.last_final.time)\n", ""),),
        ("failed",),
        test="tests/protocol/consensus/test_replica.py::test_idle_validator_cosigns_again_as_proof_of_life",
        needs="whoever starts, or hears a status, brings what is missing; one seed in hundreds shows it",
    ),
    Mutant(
        "cosigns a smaller size",
        "L9",
        (Edit(COSIGNING, "(size < last.size or (size == last.size", "((size == last.size"),),
        ("failed",),
        test="tests/protocol/consensus/test_checkpoint_publisher.py::test_intent_never_shrinks_never_changes_root_and_time_never_goes_back",
        needs=NEEDS_TEST,
    ),
    Mutant(
        "cosigns another root of a size",
        "L9",
        (Edit(COSIGNING, "(size == last.size and root != last.root)", "False"),),
        ("failed",),
        test="tests/protocol/consensus/test_checkpoint_publisher.py::test_intent_never_shrinks_never_changes_root_and_time_never_goes_back",
        needs=NEEDS_TEST,
    ),
    Mutant(
        "publishes with one cosigner too few",
        "L10",
        (Edit(COSIGNING, "if len(lines) < quorum or", "if len(lines) < quorum - 1 or"),),
        ("L10 ",),
    ),
    Mutant(
        "shows a checkpoint before it is durable",
        "L10",
        (
            swap(
                PUBLISHER,
                "r.persist(note)",
                "r.emit(CheckpointPublished(note.size, r.publication.roots[note.size]))",
                indent=12,
            ),
        ),
        ("L10 ",),
    ),
    Mutant(
        "believes cosignatures unseen",
        "L10",
        (Edit(COSIGNING, "if not made_here and not self.cosigners.verify(cosignature):", "if False:"),),
        ("L9 ", "L10 "),
        lying(liars.ForgedCosignatures),
        needs="only forgeries try this rule",
    ),
    Mutant(
        "counts cosignatures of another root",
        "L10",
        (Edit(COSIGNING, "if self.roots.get(size, cosignature.root) != cosignature.root:", "if False:"),),
        ("L10 ",),
        lying(liars.OtherRoots),
        needs="only a cosigner of another root tries this rule",
    ),
    Mutant(
        "keeps what was cosigned with another root before it was executed here",
        "L10",
        (Edit(COSIGNING, "            if cosignature.root != root:\n", "            if False:\n"),),
        ("L10 ",),
        lying(liars.OtherRoots),
        needs="only a cosigner of another root tries this rule",
    ),
    Mutant(
        "publishes a size that it has not executed",
        "L10",
        (Edit(COSIGNING, " or size not in self.roots or", " or"),),
        ("L10 ", "CRASH KeyError"),
    ),
    Mutant(
        "lets a published size shrink",
        "L10",
        (
            Edit(COSIGNING, "for size in sorted(self.pool, reverse=True):", "for size in sorted(self.pool):"),
            Edit(
                COSIGNING,
                "        if size > self.published_size:\n            return True\n",
                "        if size != self.published_size:\n            return True\n",
            ),
            Edit(
                COSIGNING,
                "for at, by_voter in self.pool.items() if at >= size}",
                "for at, by_voter in self.pool.items()}",
            ),
        ),
        ("L10 ",),
    ),
    Mutant(
        "shows a checkpoint without its own lines",
        "L14",
        (Edit(COSIGNING, " or self._is_own_due(size, lines):", ":"),),
        ("failed",),
        test="tests/protocol/consensus/test_checkpoint_publisher.py::test_validator_publishes_no_new_size_before_its_own_lines_are_made",
        needs="the others' lines first: a moment later its own join them",
    ),
    Mutant(
        "leaves lines out that come after a quorum's",
        "L15",
        (Edit(COSIGNING, "return self.republish_from(gather)", "return None"),),
        ("L15 ",),
    ),
    Mutant(
        "forgets at a restart whose lines are published",
        "L15",
        (Edit(COSIGNING, "            self.pool[self.published.size] = lines\n", ""),),
        ("failed",),
        test="tests/protocol/consensus/test_checkpoint_publisher.py::test_note_after_a_restart_has_no_fewer_lines_than_before",
        needs="a restart on a log that rests, and then a proof of life that one validator misses",
    ),
)

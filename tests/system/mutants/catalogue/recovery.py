"""Faults of how lost state comes back (A10)."""

from __future__ import annotations

from system.mutants import liars
from system.mutants.mutant import Edit, Mutant
from system.mutants.worlds import ASKED, LOST, lying

REPLIES, REPLICA, RECOVERY = "consensus/peer_state.py", "consensus/replica.py", "consensus/state_loss_recovery.py"
DURABLE, CHECKPOINTS = "consensus/durable_state.py", "consensus/checkpoint_publisher.py"

STATE = "consensus/replica_state.py"
AHEAD = lying(liars.OnlyToOne, validators=7, lost=True)

MUTANTS = (
    Mutant(
        "lets later answers move the goal",
        "A10",
        (
            Edit(
                REPLIES,
                "        if not self.is_answered:\n            self.replies",
                "        if True:\n            self.replies",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_later_answers_do_not_move_the_goal",
        needs="an answer that comes after enough have answered, from a later view",
    ),
    Mutant(
        "forgets at a restart up to where it signs nothing",
        "A10",
        (Edit(DURABLE, "self.lost, self.closed = False, view", "self.lost = False"),),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_signs_nothing_in_the_views_it_may_have_signed_in_also_after_a_restart",
        needs="a crash after the recovery, and then something to sign in views that all others have left",
    ),
    Mutant(
        "counts every question of lost state",
        "A12",
        (Edit(RECOVERY, "if now >= self._counts_at:", "if True:"),),
        ("LIVENESS",),
        ASKED,
        needs="a validator that says without end that it lost its state",
    ),
    Mutant(
        "votes before its state is back",
        "A10",
        (
            Edit(
                STATE,
                "self.index is not None and self.halted is None and self.recovery is None",
                "self.index is not None and self.halted is None",
            ),
        ),
        ("A10 ",),
        LOST,
    ),
    Mutant(
        "cosigns before its state is back",
        "A10",
        (
            Edit(
                CHECKPOINTS,
                "if not r.may_cosign or r.now.mono < self._cosign_from:",
                "if r.index is None:",
            ),
        ),
        ("A10 ",),
        LOST,
    ),
    Mutant(
        "waits for a view above W instead of W+2",
        "A10",
        (Edit(REPLIES, "self.highest_view + 2", "self.highest_view + 1"),),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_votes_again_once_a_view_two_above_all_answers_has_passed",
        needs="a certificate that the loser alone had, of a view that becomes final: one seed in thousands",
    ),
    Mutant(
        "waits for W instead of W+2",
        "A10",
        (Edit(REPLIES, "self.highest_view + 2", "self.highest_view"),),
        ("A10 ",),
        AHEAD,
        needs="a view that lasts, and in which nobody but the loser voted: its leader told nobody else",
    ),
    Mutant(
        "goes by the first answer alone",
        "A10",
        (
            Edit(
                REPLIES,
                "self.replies[voter], self.tips[voter] = reply, tip",
                "self.replies.setdefault(0, reply)",
            ),
            Edit(REPLIES, "return len(self.replies) >= self.needed", "return len(self.replies) >= 1"),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_silent_until_all_of_n_minus_f_have_answered",
        needs="a liar among those who answer",
    ),
    Mutant(
        "counts itself among those who answer",
        "A10",
        (
            Edit(
                STATE,
                "RecoveryReplies(config.boot_nonce, quorum, ",
                "RecoveryReplies(config.boot_nonce, quorum - 1, ",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_silent_until_all_of_n_minus_f_have_answered",
        needs="a loser counts among the f: then 2f answers are enough, and n - f is one more than that",
    ),
    Mutant(
        "goes by the lowest answer",
        "A10",
        (
            Edit(
                REPLIES,
                "return max((certificate.view for certificate in certificates)",
                "return min((certificate.view for certificate in certificates)",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_votes_again_once_a_view_two_above_all_answers_has_passed",
        needs="a liar among those who answer",
    ),
    Mutant(
        "answers while its own state is not back",
        "A10",
        (
            Edit(
                RECOVERY,
                "            or r.recovery is not None\n            or request.epoch != r.membership.epoch\n",
                "",
            ),
        ),
        ("failed",),
        test="tests/system/mutants/test_rules.py::test_who_lost_its_state_answers_nobody_who_asks",
        needs="more than f lost at once: a halt by design, no run to judge",
    ),
    Mutant(
        "believes answers to an earlier boot",
        "A10",
        (Edit(REPLIES, "if reply.nonce != self.nonce:", "if False:"),),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_answers_to_an_earlier_boot_count_for_nothing",
        needs="answers that are older than the loss",
    ),
    Mutant(
        "asks once and never again",
        "A10",
        (
            Edit(
                REPLICA, "                self.broadcast(self.recovery_protocol.question())\n", "                pass\n"
            ),
        ),
        ("LIVENESS",),
        LOST,
    ),
    Mutant(
        "never ends its recovery",
        "A10",
        (
            Edit(
                RECOVERY,
                "goal is None or left < goal or not self.report_tip():",
                "True:",
            ),
        ),
        ("LIVENESS",),
        LOST,
    ),
    Mutant(
        "lets an author seal before its chain is known",
        "A10",
        (
            Edit(
                RECOVERY,
                "        if not r.recovery.is_answered or r.branches.last_final.view < r.recovery.final_view:\n"
                "            return False\n",
                "",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_state_loss_recovery.py::test_author_that_lost_state_goes_on_after_the_last_block_that_anybody_shows",
        needs="authors of the simulation keep what they sealed outside the node",
    ),
    Mutant(
        "believes an own vote whose signature it has not checked",
        "A20",
        (
            Edit(
                REPLICA,
                "self.tally.verify_vote(vote)\n        self.rollback_detector.note(vote)",
                "self.rollback_detector.note(vote)",
            ),
        ),
        ("failed",),
        test="tests/protocol/consensus/test_rollback_detection.py::test_a_forged_vote_silences_nobody",
        needs="a liar that forges the votes of the one it talks to",
    ),
    Mutant(
        "votes before it has heard whether its store is whole",
        "A21",
        (Edit(REPLICA, "(not self.rollback_detector.is_listening and self._vote())", "self._vote()"),),
        ("failed",),
        test="tests/protocol/consensus/test_rollback_detection.py::test_after_a_start_it_signs_nothing_until_it_could_be_of_a_quorum",
        needs="a machine that was restored from an image, which is more than the threat model bears",
    ),
)

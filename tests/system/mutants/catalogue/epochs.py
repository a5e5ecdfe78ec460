"""Faults of how an epoch ends and the next one begins (specs/protocol/epochs.md)."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant
from system.mutants.worlds import CHANGES, GROWTH

TRANSITION, CLOSING, REPLICA = "consensus/epoch_transition.py", "consensus/closing_statement.py", "consensus/replica.py"
DURABLE, PUBLISHER, RECOVERY = (
    "consensus/durable_state.py",
    "consensus/checkpoint_publisher.py",
    "consensus/state_loss_recovery.py",
)
VALIDATION = "reconfiguration/validation.py"
APPROVALS = "reconfiguration/approvals.py"
TESTS = "tests/protocol/consensus/test_epoch_transition.py::test_"
CHANGE = "tests/protocol/reconfiguration/test_validation.py::test_"
RULES = "tests/protocol/test_rule_versions.py::test_"
AUDITS = "tests/protocol/audit/test_reconfigurations.py::test_"
TIPS = "tests/protocol/consensus/test_closing_statement.py::test_"

MUTANTS = (
    Mutant(
        "notarizes blocks while it drains",
        "Y4",
        (Edit(REPLICA, "if signed.proposal.advance and not self.transition.appends:", "if False:"),),
        ("failed",),
        test=TESTS + "who_drains_notarizes_only_what_appends_nothing_and_says_so",
        needs="a leader that does not drain yet: the log only rests later",
    ),
    Mutant(
        "takes an empty height from before for the last one",
        "Y4",
        (Edit(TRANSITION, "_DrainQuorum(r.now.mono, r.view), False", "_DrainQuorum(r.now.mono, r.view), True"),),
        ("failed",),
        test=TESTS + "once_a_quorum_drains_one_more_empty_height_is_work_and_then_it_closes",
        needs="a validator that recovered after the last height",
    ),
    Mutant(
        "votes after it closed",
        "Y5",
        (Edit(REPLICA, "return self.transition.is_open and self.may_cosign", "return self.may_cosign"),),
        ("Y5 ",),
        CHANGES,
    ),
    Mutant(
        "forgets at a restart that it closed",
        "Y5",
        (Edit(TRANSITION, "self.is_open = closing is None", "self.is_open = True"),),
        ("failed",),
        test=TESTS + "who_closed_signs_no_vote_and_answers_no_question_of_lost_state_and_cosigns",
        needs="a crash between closing and the change, and something to vote for",
    ),
    Mutant(
        "answers questions of lost state after it closed",
        "Y5",
        (
            Edit(
                RECOVERY,
                "request.epoch != r.membership.epoch\n            or not self._transition.is_open",
                "request.epoch != 1",
            ),
        ),
        ("failed",),
        test=TESTS + "who_closed_signs_no_vote_and_answers_no_question_of_lost_state_and_cosigns",
        needs="a disk lost after the change, and more than f others that are not there yet",
    ),
    Mutant(
        "closes by force while the network votes",
        "Y5",
        (Edit(TRANSITION, "if voting >= r.membership.quorum:", "if False:"),),
        ("failed",),
        test=TESTS + "a_network_that_votes_is_not_closed_by_force_nor_by_who_has_only_just_started",
        needs="a person's mistake",
    ),
    Mutant(
        "names the last final height in place of the highest certified one",
        "Y6",
        (
            Edit(
                TRANSITION, "if certificate.kind is not VoteKind.NULLIFY]", "if certificate.kind is VoteKind.FINALIZE]"
            ),
        ),
        ("failed",),
        test=TESTS + "the_closing_names_a_height_that_is_only_notarized",
        needs="a height that one lost validator alone has final",
    ),
    Mutant(
        "takes the lowest certificate for the tip",
        "Y6",
        (Edit(CLOSING, "tip = max(named,", "tip = min(named,"),),
        ("failed",),
        test=TIPS + "the_tip_is_the_highest_certified_height_of_any_statement",
        needs="validators that closed at different heights: the institutes would not approve it",
    ),
    Mutant(
        "takes a change that too few approve",
        "Y7",
        (Edit(APPROVALS, "if len(approvals) < present.quorum:", "if not approvals:"),),
        ("Y7 ",),
        CHANGES,
    ),
    Mutant(
        "takes approvals that nobody signed",
        "Y7",
        (
            Edit(
                APPROVALS,
                "if signed is None or not verify(key, signed, approval.signature):",
                "if False:",
            ),
        ),
        ("failed",),
        test="tests/protocol/reconfiguration/test_validation.py::test_quorum_of_governance_keys_approves",
        needs="forged approvals",
    ),
    Mutant(
        "begins the next epoch in two records",
        "Y9",
        (
            Edit(
                TRANSITION,
                "r.persist(begun, *([] if intent is None else [intent]))",
                "[r.persist(height) for height in made_final]; r.persist(replace(begun, made_final=()))",
            ),
        ),
        ("failed",),
        test=TESTS + "a_change_makes_the_tip_final_and_the_next_epoch_begins_in_one_record",
        needs="a crash between the two",
    ),
    Mutant(
        "keeps its own votes over the end of an epoch",
        "Y9",
        (
            Edit(
                DURABLE,
                "self.votes, self.proposals, self.certificates, self.blocks = {}, {}, {}, {}",
                "self.proposals, self.certificates, self.blocks = {}, {}, {}",
            ),
        ),
        ("failed",),
        test=TESTS + "a_change_makes_the_tip_final_and_the_next_epoch_begins_in_one_record",
    ),
    Mutant(
        "takes lost state for found at every change",
        "Y10",
        (Edit(DURABLE, "(self.lost and not record.is_state_found)", "False"),),
        ("failed",),
        test=TESTS + "who_lost_its_state_and_has_no_token_crosses_and_stays_lost",
        needs="a disk lost after the change",
    ),
    Mutant(
        "takes any token for its own",
        "Y10",
        (Edit(TRANSITION, "shown in decision.change.tokens", "shown is not None"),),
        ("failed",),
        test=TESTS + "who_lost_its_state_votes_again_only_by_its_token",
        needs="a person who gives another token",
    ),
    Mutant(
        "crosses without the token that its person has",
        "Y10",
        (Edit(TRANSITION, "or self._waits_for_operator(approved, approved.members):", "or False:"),),
        ("failed",),
        test=TESTS + "who_lost_its_state_votes_again_only_by_its_token",
        needs="more than f lost disks, and persons that are slower than peers",
    ),
    Mutant(
        "cosigns past the size at which its epoch began",
        "Y11",
        (Edit(PUBLISHER, "if self._opens and last <= begun < state.size else []", "if False else []"),),
        ("failed",),
        test=TESTS + "a_late_validator_cosigns_the_hand_over_before_any_larger_size",
        needs="a validator that hears of no clock until the log has grown",
    ),
    Mutant(
        "does not tell who comes to its epoch what it told it before",
        "Y13",
        (Edit(REPLICA, "if epoch > 1 and peer not in self._greeted_in_epoch:", "if False:"),),
        ("failed",),
        test=TESTS + "who_comes_to_the_epoch_is_told_again_what_it_took_for_another_epochs",
        needs="links that lose nothing, and nothing that is said again with time",
    ),
    Mutant(
        "counts votes of another epoch",
        "Y1",
        (Edit("consensus/vote_tally.py", "vote.epoch == self._membership.epoch and ", ""),),
        ("VOTE-02 ",),
        CHANGES,
    ),
    Mutant(
        "takes a key that did not sign for its place",
        "Y2",
        (Edit(VALIDATION, "if key is None or not verify(key, message, proof):", "if key is None:"),),
        ("failed",),
        test=CHANGE + "key_has_to_sign_for_this_network_epoch_and_member",
        needs="an institute that asks with another's key",
    ),
    Mutant(
        "takes members that could never change again",
        "Y2",
        (Edit(VALIDATION, "if keys < members.quorum:", "if False:"),),
        ("failed",),
        test=CHANGE + "a_network_keeps_a_quorum_that_can_change_it",
        needs="validators without governance keys",
    ),
    Mutant(
        "takes one that leaves and asks for a place",
        "Y2",
        (Edit(VALIDATION, "if name in drop:", "if False:"),),
        ("failed",),
        test=CHANGE + "lists_that_contradict_are_refused",
        needs="a person's mistake",
    ),
    Mutant(
        "ends the change's height with the hash of the old members",
        "Y8",
        (
            Edit(
                "consensus/epoch_transition.py",
                "time, following.membership_hash, 0)",
                "time, present.membership_hash, 0)",
            ),
        ),
        ("Y8 ",),
        CHANGES,
    ),
    Mutant(
        "follows a hand-over to members that nobody signed for",
        "Y12",
        (Edit("light/epoch_transitions.py", "if membership.membership_hash != ending.membership_hash:", "if False:"),),
        ("failed",),
        test="tests/protocol/light/test_trusted_state.py::test_hand_over_to_members_that_the_seal_does_not_name_is_refused",
        needs="a reader, and a mirror that lies to it",
    ),
    Mutant(
        "takes a block of another epoch",
        "Y14",
        (Edit("ledger/block.py", "if header.epoch not in (None, term.epoch):", "if False:"),),
        ("failed",),
        test=RULES + "block_counts_in_its_own_epoch_only",
        needs="an author that sends old blocks again after two changes",
    ),
    Mutant(
        "judges evidence by the newest members",
        "Y15",
        (
            Edit(
                "audit/finality.py",
                "epoch_by_number(epoch_history, evidence.epoch) or epoch_history[-1]",
                "epoch_history[-1]",
            ),
        ),
        ("failed",),
        test=AUDITS + "evidence_is_judged_by_the_epoch_that_it_names",
        needs="an audit",
    ),
    Mutant(
        "audits no approvals",
        "Y16",
        (
            Edit(
                "audit/reconfigurations.py",
                "check_decision(approved, before.members)",
                "pass",
            ),
        ),
        ("failed",),
        test=AUDITS + "approvals_are_a_quorums_and_of_this_change",
        needs="an audit",
    ),
    Mutant(
        "takes any statement under version 1",
        "Y17",
        (Edit("rule_versions.py", "Rules(1, any_statement=False", "Rules(1, any_statement=True"),),
        ("failed",),
        test=RULES + "statement_about_an_unnamed_subject_is_taken_by_version_2_alone",
        needs="a statement that only version 2 takes",
    ),
    Mutant(
        "lets a reconfiguration add the waiver",
        "L17",
        (Edit(VALIDATION, "if following.is_waived and not present.is_waived:", "if False:"),),
        ("L17 ",),
        GROWTH,
    ),
    Mutant(
        "lets a network shrink to one validator",
        "L17",
        (Edit("ledger/independence.py", "if len(following.validators) == 1 < len(self.validators):", "if False:"),),
        ("L17 ",),
        GROWTH,
    ),
)

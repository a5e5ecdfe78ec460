"""Faults that let one member stall the log or exhaust a node (A22 to A27)."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant

UNIT = "tests/protocol/consensus/test_"
SCHEDULER, EXCHANGE = UNIT + "request_scheduler.py::test_", UNIT + "block_exchange.py::test_"
BUDGET = UNIT + "block_budget.py::test_"
MODE = UNIT + "catch_up_mode.py::test_"
SCRIPTED = "tests/system/simulation/persistent/test_scripted_faults.py::test_"
STRATEGIES = "tests/system/simulation/test_faulty_strategies.py::test_"
SLOW = "tests/system/simulation/test_slow_members.py::test_"


def _mutant(name: str, rule: str, test: str, *edits: Edit) -> Mutant:
    return Mutant(name, rule, edits, ("failed",), test=test, needs="a behaviour that only a few seeds draw")


MUTANTS = (
    _mutant(
        "lets a repeated header postpone a request",
        "A23",
        SCRIPTED + "leader_that_withholds_its_block_and_repeats_the_header_does_not_halt_the_log",
        Edit(
            "consensus/block_exchange.py",
            "        is_accused = self._accuse_fork(ref, body.header)\n",
            "        is_accused = self._accuse_fork(ref, body.header)\n"
            "        r.requests.begin(r.now.mono)\n"
            "        r.requests.send_due()\n"
            "        self._fetcher._offered_at.clear()\n",
        ),
        Edit("consensus/block_fetcher.py", "delay = timing.fetch_grace", "delay = timing.fetch_retry"),
    ),
    _mutant(
        "lets trickled data postpone a request",
        "A23",
        SCHEDULER + "trickling_peer_cannot_postpone_the_next_one",
        Edit(
            "consensus/request_scheduler.py",
            "need.attempts[need.awaited[-1]].asked_at if",
            "need.attempts[need.awaited[-1]].active_at if",
        ),
    ),
    _mutant(
        "takes Haves of different forks for work",
        "A12",
        UNIT + "replica.py::test_branch_that_lost_to_another_side_of_a_fork_is_no_work",
        Edit("consensus/block_pool.py", "return author in self.forked or now", "return now"),
    ),
    _mutant(
        "never lifts a penalty without evidence",
        "A9",
        UNIT + "block_pool.py::test_penalised_author_needs_q_haves_until_the_penalty_expires",
        Edit("consensus/block_pool.py", "= now + PENALTY_MS", "= 2**60"),
    ),
    _mutant(
        "takes any end of the epoch for a complete response",
        "A23",
        UNIT + "catch_up_sync.py::test_end_of_the_epoch_without_its_members_completes_no_request",
        Edit("consensus/epoch_transition.py", "path is not None and has_members", "self._approved is not None"),
    ),
    _mutant(
        "takes a notarize certificate as proof of finality",
        "A18",
        SCRIPTED + "run_with_a_notarize_certificate_does_not_stall_catching_up",
        Edit("consensus/catch_up_sync.py", "if last.kind is not VoteKind.FINALIZE:", "if False:"),
    ),
    _mutant(
        "executes an epoch's last heights only together",
        "Y13",
        UNIT + "catch_up_sync.py::test_last_heights_of_an_epoch_are_executed_as_their_blocks_arrive",
        Edit("consensus/replica.py", "                or self._execute_decided()\n", ""),
    ),
    _mutant(
        "stores every fork of an author that a proposal waits for",
        "A24",
        EXCHANGE + "blocks_beyond_the_window_and_third_forks_are_not_stored",
        Edit("consensus/block_exchange.py", "not self._is_named(ref)", "not self._fetcher.list_named(ref.author)"),
    ),
    _mutant(
        "keeps the forks that abandoned proposals named",
        "A24",
        EXCHANGE + "forks_that_a_faulty_leader_named_do_not_accumulate",
        Edit("consensus/replica.py", "        self.blocks.drop_unneeded()\n", ""),
    ),
    _mutant(
        "drops a fork that it voted for",
        "A8",
        EXCHANGE + "third_fork_that_the_validator_voted_for_survives_its_view_and_a_restart",
        Edit("consensus/block_exchange.py", "if not self._is_abandoned(each, fetched)", "if each.view == r.view"),
    ),
    _mutant(
        "keeps unsigned proposals in a cache",
        "A24",
        SCRIPTED + "unsigned_proposals_do_not_stay_in_memory",
        Edit(
            "consensus/messages.py",
            "NO_DIGEST = ",
            "_cached = lru_cache(1024)(lambda each: each.encode())\nNO_DIGEST = ",
        ),
        Edit("consensus/messages.py", "PROPOSAL_DOMAIN + self.encode()", "PROPOSAL_DOMAIN + _cached(self)"),
    ),
    _mutant(
        "keeps proposals with invented names",
        "A24",
        EXCHANGE + "proposal_with_invented_names_is_not_kept",
        Edit("consensus/replica.py", "check_names(signed.proposal, self.membership)", "pass"),
    ),
    _mutant(
        "keeps runs beyond a gap",
        "A24",
        UNIT + "catch_up_sync.py::test_run_beyond_a_gap_is_not_kept",
        Edit("consensus/catch_up_sync.py", "if first > known + 1:", "if False:"),
    ),
    _mutant(
        "keeps every false cosignature of an epoch's start",
        "A24",
        UNIT + "transition_sync.py::test_cosignatures_of_other_roots_at_the_start_of_the_epoch_do_not_accumulate",
        Edit("consensus/checkpoint_publisher.py", "            side.contradictions.clear()\n", ""),
    ),
    _mutant(
        "takes chains from peers that it did not ask",
        "A23",
        UNIT + "backfill.py::test_peer_that_was_not_asked_cannot_make_the_response_useless",
        Edit(
            "consensus/catch_up_sync.py",
            "        if not r.requests.list_asked(peer, CHAIN):\n",
            "        if not r.requests.list_asked(peer, CHAIN):\n"
            "            self.backfill.take(chain, r.branches.last_final)\n",
        ),
    ),
    _mutant(
        "asks again at once after an invalid response",
        "A23",
        SCHEDULER + "peer_that_sends_invalid_responses_is_not_asked_in_a_tight_loop",
        Edit("consensus/request_scheduler.py", "link.paused_until = now + self._latency", "pass"),
    ),
    _mutant(
        "asks again whenever a claim is renewed",
        "A23",
        SCHEDULER + "peer_that_keeps_withdrawing_its_claim_is_not_asked_in_a_tight_loop",
        Edit("consensus/request_scheduler.py", "link.repeatable_at.get(request, 0)", "0"),
    ),
    _mutant(
        "lets a peer keep a request with single heights",
        "A23",
        STRATEGIES + "lab_that_serves_single_heights_does_not_delay_catching_up",
        Edit(
            "consensus/request_scheduler.py", "if not need.piece and SLACK * attempt.received < need.size:", "if False:"
        ),
    ),
    _mutant(
        "lets labs take the validators' places in a download",
        "A22",
        SCHEDULER + "labs_do_not_take_the_validators_places_in_a_download",
        Edit("consensus/request_scheduler.py", "elif peer in self._validators:", "elif False:"),
    ),
    _mutant(
        "lets old checkpoints postpone the request for the latest",
        "A23",
        STRATEGIES + "lab_that_replays_old_checkpoints_does_not_delay_publication",
        Edit(
            "consensus/checkpoint_publisher.py",
            '("checkpoint",), NoteRequest(own), [peer]',
            '("checkpoint", own), NoteRequest(own), [peer], delay=300',
        ),
    ),
    _mutant(
        "lets an invented Have end the wait for other blocks",
        "A9",
        STRATEGIES + "invented_have_does_not_cause_duplicate_downloads",
        Edit("consensus/block_fetcher.py", "since[peer] + grace", "min(since.values()) + grace"),
    ),
    _mutant(
        "repeats a request before one block can arrive",
        "A23",
        STRATEGIES + "node_with_slow_links_downloads_few_duplicates[observer]",
        Edit("consensus/request_scheduler.py", "int(need.piece / link.rate)", "0"),
    ),
    _mutant(
        "cannot read the checkpoint of a large network",
        "L15",
        STRATEGIES + "peer_can_verify_the_checkpoint_of_a_large_network[50]",
        Edit("cosigners.py", "quorum_size(len(self.validators)) > WHOLE_MAX", "False"),
    ),
    _mutant(
        "waits for ever for a block that a recovery reply showed",
        "A10",
        UNIT
        + "state_loss_recovery.py::test_validator_that_shows_a_block_and_withholds_it_cannot_stop_an_authors_recovery",
        Edit("consensus/state_loss_recovery.py", "if len(stored) < r.recovery.needed:", "if True:"),
    ),
    _mutant(
        "gives a slow leader the full timeout",
        "A25",
        SLOW + "one_faulty_member_leaves_more_than_half_of_the_rate[a validator sends only statuses]",
        Edit("consensus/view_timer.py", "if leader in self.list_shortened() else", "if False else"),
    ),
    _mutant(
        "shortens views while only faulty leaders succeed",
        "A25",
        SLOW + "validators_that_suspect_different_honest_leaders_do_not_leave_the_log_to_a_censor",
        Edit("consensus/view_timer.py", "if len(successful) <= r.membership.faults:", "if False:"),
    ),
    _mutant(
        "blames the peers that were asked first for a block that arrived otherwise",
        "A23",
        UNIT + "request_scheduler.py::test_block_that_arrives_unrequested_is_held_against_no_peer",
        Edit("consensus/request_scheduler.py", "attempts = () if need.piece else need", "attempts = need"),
    ),
    _mutant(
        "lets a peer that leaves out proven blocks keep the request",
        "A23",
        STRATEGIES + "validator_that_serves_only_last_blocks_does_not_delay_catching_up",
        Edit("consensus/request_scheduler.py", "if need.piece and need.for_others is not None:", "if False:"),
    ),
    _mutant(
        "keeps waiting for a peer whose response was overtaken",
        "A23",
        STRATEGIES + "validator_that_overtakes_responses_does_not_delay_a_lab",
        Edit("consensus/block_exchange.py", "self._end_responses(peer, ref, asked) or is_accused", "is_accused"),
    ),
    _mutant(
        "drops the only log signature of a large checkpoint",
        "A23",
        STRATEGIES + "copy_without_log_signatures_does_not_block_a_large_checkpoint",
        Edit("consensus/cosigning.py", "voter != log_signer", "False"),
    ),
    _mutant(
        "times a view before a leader with a late clock can propose",
        "A26",
        BUDGET + "leader_whose_clock_is_behind_keeps_its_view",
        Edit("consensus/block_budget.py", "payable_at + CLOCK_SKEW_MS_MAX", "payable_at"),
    ),
    _mutant(
        "keeps blocks beyond their author's credit",
        "A26",
        BUDGET + "flood_is_neither_stored_nor_relayed_nor_requested",
        Edit("consensus/block_budget.py", "CREDIT_MS = budget.PERIOD_MS", "CREDIT_MS = budget.BURST_MS"),
    ),
    _mutant(
        "refuses a valid proposal's blocks beyond their author's credit",
        "A26",
        BUDGET + "validator_whose_credit_went_to_another_fork_takes_the_proposed_one",
        Edit("consensus/block_exchange.py", "block.body_bytes) or self._is_named(ref))", "block.body_bytes))"),
    ),
    _mutant(
        "creates a record of each view that it reads",
        "A27",
        MODE + "proposal_that_skips_many_views_creates_no_record_of_them",
        Edit(
            "consensus/vote_tally.py",
            "view in self.rounds and VoteKind.NULLIFY in self.rounds[view].",
            "VoteKind.NULLIFY in self.round(view).",
        ),
    ),
    _mutant(
        "believes one validator that many views are unfinalized",
        "A27",
        MODE + "faulty_peer_that_is_heard_first_creates_few_records",
        Edit("consensus/catch_up_mode.py", "len(witnesses) > r.membership.faults", "len(witnesses) > 0"),
    ),
    _mutant(
        "only catches up although it notarized a recent view",
        "A27",
        MODE + "validator_that_signed_notarize_stays_out_of_the_mode_even_after_a_restart",
        Edit("consensus/replica.py", "self.catch_up.notarized_view = view", "pass"),
    ),
)

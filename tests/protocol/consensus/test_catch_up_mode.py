"""What a replica that is far behind keeps and signs, whatever its peers replay (A27)."""

import pytest

from glasslog.consensus.catch_up_mode import ROUNDS_MAX, VIEWS_BEHIND_MAX
from glasslog.consensus.effects import RollbackDetected, SavedCertificate, StateRecovered
from glasslog.consensus.messages import (
    CertificateRequest,
    FinalizedRun,
    Have,
    Proposal,
    RecoveryReply,
    Status,
    VoteKind,
)
from glasslog.limits import REQUEST_VIEWS_MAX
from support.replica_harness import ONE, TIMING, Bench, body, certify, own_kinds, records, sent, vote

pytestmark = pytest.mark.main

TIP = 150_000
DIGEST = b"d" * 32
FINAL = certify(TIP, VoteKind.FINALIZE, DIGEST)


def make_run_beyond_the_gap(view):
    proposal = Proposal(1, view, view, view - 1, DIGEST, view, (), view, DIGEST)
    return FinalizedRun((proposal,), certify(view, VoteKind.FINALIZE, proposal.digest))


REPLAYS = {
    "notarize certificates": lambda view: certify(view, VoteKind.NOTARIZE, DIGEST),
    "nullify certificates": lambda view: certify(view, VoteKind.NULLIFY),
    "finalize certificates": lambda view: certify(view, VoteKind.FINALIZE, DIGEST),
    "votes": lambda view: vote(3, view, VoteKind.NULLIFY),
    "runs": make_run_beyond_the_gap,
    "recovery replies": lambda view: RecoveryReply(b"n" * 16, certify(view, VoteKind.NULLIFY), None, 0, None, 1),
}


def report(bench, view, finalized_view, peers):
    status = Status(1, view, finalized_view, finalized_view, 0, 0, clock=bench.now.wall)
    return [effect for peer in peers for effect in bench.hear(peer, status)]


def test_proposal_that_skips_many_views_creates_no_record_of_them():
    bench = Bench()
    bench.hear("v1", certify(TIP, VoteKind.NULLIFY))
    effects = bench.hear("v1", bench.proposal(TIP + 1))
    assert set(bench.replica.tally.rounds) == {TIP, TIP + 1}
    requests = [message for message in sent(effects) if isinstance(message, CertificateRequest)]
    assert [request.views for request in requests] == [tuple(range(1, REQUEST_VIEWS_MAX + 1))]


@pytest.mark.parametrize("replay", REPLAYS)
def test_replayed_views_have_no_effect_once_the_gap_is_proven(replay):
    bench = Bench(lost=replay == "recovery replies")
    bench.hear("v1", FINAL)
    effects = bench.hear("v3", *map(REPLAYS[replay], range(1_000, 1_050)))
    assert records(effects) == []
    assert set(bench.replica.tally.rounds) == {TIP}


@pytest.mark.parametrize("replay", REPLAYS)
def test_faulty_peer_that_is_heard_first_creates_few_records(replay):
    bench = Bench(lost=replay == "recovery replies")
    report(bench, TIP, 0, ["v3", "lab"])
    bench.hear("v3", certify(TIP, VoteKind.NULLIFY), *map(REPLAYS[replay], range(1_000, 1_050 + ROUNDS_MAX)))
    assert len(bench.replica.tally.rounds) <= ROUNDS_MAX
    bench.hear("v1", certify(TIP + 1, VoteKind.FINALIZE, DIGEST))
    assert bench.replica.catch_up.is_active


@pytest.mark.parametrize(("finalized_view", "is_followed"), [(0, True), (TIP, False)])
def test_many_views_are_followed_only_if_the_others_have_not_finalized_them(finalized_view, is_followed):
    bench = Bench()
    last = 2 * VIEWS_BEHIND_MAX
    report(bench, finalized_view + last, finalized_view, ["v1", "v2"])
    bench.hear("v1", *[certify(view, VoteKind.NULLIFY) for view in range(1, last)])
    assert (bench.replica.view == last) == is_followed


def test_claims_and_forged_certificates_do_not_stop_a_validator_from_voting():
    bench = Bench()
    report(bench, TIP, TIP, ["v1", "v2", "v3"])
    bench.hear("v3", certify(TIP, VoteKind.FINALIZE, DIGEST, signers=(3,)))
    assert own_kinds(bench.hear("v1", body(ONE), bench.proposal(1, ONE))) == [VoteKind.NOTARIZE]


def test_validator_in_the_mode_signs_nothing_but_repeats_the_certificate_even_after_a_restart():
    bench = Bench()
    bench.hear("v1", body(ONE), Have((ONE.ref,)), FINAL)
    bench.boot()
    effects = bench.wait(TIMING.timeout_max)
    assert own_kinds(effects) == []
    assert FINAL in sent(effects)


def test_validator_that_signed_notarize_stays_out_of_the_mode_even_after_a_restart():
    """It may be the only honest one that can execute the height, and may need a proposal from a peer for that."""
    bench = Bench()
    view = VIEWS_BEHIND_MAX + 5
    report(bench, view, 0, ["v1", "v2"])
    bench.hear("v1", *[certify(earlier, VoteKind.NULLIFY) for earlier in range(1, view)])
    assert own_kinds(bench.hear("v1", bench.proposal(view))) == [VoteKind.NOTARIZE]
    bench.hear("v1", certify(view + 1, VoteKind.FINALIZE, DIGEST))
    assert not bench.replica.catch_up.is_active
    bench.boot()
    assert not bench.replica.catch_up.is_active


def test_only_the_highest_certificate_is_counted_and_voting_resumes_at_the_tip():
    ahead = Bench("lab")
    runs = []
    for view in (1_000, 2_000, 3_000):
        proposal = ahead.proposal(view).proposal
        runs.append(FinalizedRun((proposal,), certify(view, VoteKind.FINALIZE, proposal.digest)))
        ahead.hear("v1", runs[-1])
    bench = Bench()
    effects = bench.hear("v1", *[run.certificate for run in runs], runs[0])
    assert [each.certificate.view for each in records(effects) if isinstance(each, SavedCertificate)] == [1_000, 3_000]
    bench.hear("v1", *runs[1:])
    assert own_kinds(bench.hear("v1", bench.proposal(3_001))) == [VoteKind.NOTARIZE]


@pytest.mark.parametrize(
    "message",
    [vote(0, TIP, VoteKind.NULLIFY), certify(TIP + 1, VoteKind.FINALIZE, DIGEST, signers=(0, 1, 2))],
    ids=["alone", "in a certificate"],
)
def test_own_forgotten_vote_is_noticed_in_the_mode(message):
    bench = Bench(detects_rollback=True)
    effects = bench.hear("v1", FINAL, message)
    assert any(isinstance(effect, RollbackDetected) for effect in effects)


def test_lab_that_recovers_in_the_mode_records_the_highest_reported_view():
    bench = Bench("lab", lost=True)
    bench.hear("v1", FINAL)
    reply = RecoveryReply(b"n" * 16, certify(TIP + 5, VoteKind.NULLIFY), None, 0, None, 1)
    effects = [effect for peer in ("v1", "v2", "v3") for effect in bench.hear(peer, reply)]
    assert StateRecovered(TIP + 5) in records(effects)

"""Missing data reaches a replica in bounded time, whatever its faulty peers do (A23)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.consensus.config import Timing
from glasslog.consensus.messages import RunRequest
from glasslog.consensus.request_scheduler import FORGOTTEN_MS, RequestScheduler
from system.simulation.suite import make_network

pytestmark = pytest.mark.main

VALIDATORS = ["v1", "v2", "v3"]
LABS = [f"lab-{number:02}" for number in range(30)]
KEY = ("run",)
MEGABYTE = 1 << 20


class Client:
    """Declares one request until a test stops, and records when which peer is asked."""

    def __init__(self):
        self.scheduler = RequestScheduler(make_network(4).membership, Timing(), {*VALIDATORS, *LABS})
        self.now = 0
        self.height = 1

    def step(self, sources, **options):
        self.scheduler.begin(self.now)
        self.scheduler.want(KEY, RunRequest(self.height), sources, **options)
        return [send.peer for send in self.scheduler.send_due()]

    def wait(self, duration, sources, **options):
        end, asked = self.now + duration, self.step(sources, **options)
        while self.scheduler.deadline is not None and self.scheduler.deadline <= end:
            assert self.scheduler.deadline > self.now
            self.now = self.scheduler.deadline
            asked += self.step(sources, **options)
        self.now = end
        return asked

    def answer(self, peer, size):
        self.scheduler.received(peer, KEY, size, self.now)
        self.scheduler.answered(peer, KEY)
        self.height += 1

    def complete(self):
        self.scheduler.begin(self.now)
        assert self.scheduler.send_due() == []


@given(st.integers(0, MEGABYTE), st.integers(0, MEGABYTE), st.integers(50, 1_000), st.booleans())
def test_trickling_peer_cannot_postpone_the_next_one(size, piece, pause, is_bulk):
    client, asked = Client(), []
    while client.now < 2_500:
        asked += client.wait(pause, VALIDATORS, size=size, is_bulk=is_bulk)
        client.scheduler.received("v1", KEY, piece, client.now)
    assert asked[:2] == ["v1", "v2"]


def test_peer_that_failed_goes_last_for_a_while():
    client = Client()
    assert client.wait(2_500, VALIDATORS, size=MEGABYTE) == ["v1", "v2"]
    client.complete()
    client.height += 1
    assert client.wait(1_400, VALIDATORS) == ["v2", "v3", "v1"]
    client.complete()
    client.now += FORGOTTEN_MS
    assert client.step(VALIDATORS) == ["v1"]


def test_block_that_arrives_unrequested_is_held_against_no_peer():
    client = Client()
    assert client.wait(2_500, VALIDATORS, size=MEGABYTE, piece=MEGABYTE) == ["v1", "v2"]
    client.complete()
    assert not client.scheduler.failed


def test_peer_that_answers_promptly_with_little_does_not_keep_the_request():
    client, asked = Client(), []
    for _ in range(20):
        (peer,) = client.step(VALIDATORS)
        client.now += 5 if peer == "v1" else 200
        client.answer(peer, 150 if peer == "v1" else 38_000)
        asked.append(peer)
    assert asked.count("v1") == 1


def test_many_faulty_labs_do_not_keep_a_lost_request_from_the_validators():
    asked = Client().wait(5_000, LABS + VALIDATORS)
    assert asked[:3] == VALIDATORS
    assert all(asked.count(name) == 2 for name in VALIDATORS)


def test_only_proven_data_is_requested_from_peers_that_did_not_claim_it():
    assert set(Client().wait(200_000, ["v1"])) == {"v1"}
    assert set(Client().wait(200_000, ["v1"], is_proven=True)) == {*VALIDATORS, *LABS}


def test_false_claim_is_asked_about_rarely_and_does_not_delay_an_honest_source():
    client = Client()
    assert len(client.wait(60_000, ["v1"])) < 15
    assert "v2" in client.wait(700, ["v1", "v2"])


def test_only_source_has_the_time_that_a_slow_link_needs():
    assert Client().wait(30_000, ["v1"], size=MEGABYTE) == ["v1"]


def test_invalid_response_passes_the_request_on_at_once():
    client = Client()
    assert client.step(VALIDATORS) == ["v1"]
    client.scheduler.fail("v1", client.now)
    assert client.step(VALIDATORS) == ["v2"]
    assert client.scheduler.failed == {"v1": 1}


def test_peer_that_sends_invalid_responses_is_not_asked_in_a_tight_loop():
    client, asked = Client(), []
    while client.now < 2_000:
        asked += client.wait(10, ["v1"])
        client.scheduler.fail("v1", client.now)
        client.height += 1
    assert len(asked) == 3


def test_peer_that_keeps_withdrawing_its_claim_is_not_asked_in_a_tight_loop():
    client, asked = Client(), []
    while client.now < 2_000:
        asked += client.wait(10, ["v1"])
        client.complete()
    assert len(asked) == 3


def test_labs_do_not_take_the_validators_places_in_a_download():
    scheduler = Client().scheduler
    for lab in LABS:
        scheduler.want(("blocks", lab), RunRequest(1), [lab], size=MEGABYTE, is_bulk=True)
    scheduler.want(("blocks", "v1"), RunRequest(1), ["v1"], size=MEGABYTE, is_bulk=True)
    assert [send.peer for send in scheduler.send_due()] == [*LABS[:4], "v1"]

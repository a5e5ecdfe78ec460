"""Threads that submit single attestations share requests, and each gets its own result."""

import secrets
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.predicates.base import statement_id
from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client, ClientError, Receipt
from glasslog_lab.submission.combined_calls import Combiner
from support.waiting import PATIENCE, wait_until


def make_statement(**predicate):
    subject = {"name": "step", "digest": {"sha256": secrets.token_bytes(32)}}
    return {"_type": STATEMENT_TYPE, "subject": [subject], "predicateType": "urn:example:a", "predicate": predicate}


@pytest.mark.journey
def test_each_thread_finds_its_attestation_in_the_log_and_a_rejected_one_fails_alone(shared_network):
    lab = shared_network.labs[0]
    statements = [make_statement() for _ in range(40)]
    leak = make_statement(note=lab.config.token_path.read_text().strip())  # only the node can recognise its token
    with Client(str(lab.config_path)) as client, ThreadPoolExecutor(41) as threads:
        combiner = client.combine(wait=True)
        calls = [threads.submit(combiner.submit, statement) for statement in statements[:20]]
        rejected = threads.submit(combiner.submit, leak)
        calls += [threads.submit(combiner.submit, statement) for statement in statements[20:]]
        assert rejected.exception().code == "GATE-05"
        for statement, call in zip(statements, calls, strict=True):
            receipt, position = call.result().receipt, call.result().position
            assert receipt.ids[position] == statement_id(statement).hex()
            assert statement["subject"][0]["digest"]["sha256"].hex().encode() in client.fetch(
                f"/v1/entries/{receipt.index(position)}"
            )


def test_calls_share_a_request_which_is_repeated_unchanged_after_a_failure():
    requests, may_answer = [], Event()

    def send(items):
        requests.append(items)
        assert may_answer.wait(PATIENCE)
        if len(requests) == 2:
            raise ClientError("CLIENT-01", "no answer")
        return Receipt(str(len(items)), (), "taken")

    combiner, statements = Combiner(encode_statement, send), [make_statement() for _ in range(6)]
    with ThreadPoolExecutor(6) as threads:
        first = threads.submit(combiner.submit, statements[0])
        wait_until(lambda: requests)
        others = [threads.submit(combiner.submit, statement) for statement in statements[1:]]
        wait_until(lambda: len(combiner._waiting) == 5)
        may_answer.set()
    assert (first.result().position, {call.exception().code for call in others}) == (0, {"CLIENT-01"})
    for statement in statements[1:]:
        assert requests[1][combiner.submit(statement).position] == encode_statement(statement)
    assert requests[1:] == [requests[1]] * 6


def test_one_rejected_attestation_costs_few_further_requests():
    requests, may_answer = [], Event()
    statements = [make_statement() for _ in range(65)]

    def send(items):
        requests.append(items)
        assert may_answer.wait(PATIENCE)
        if encode_statement(statements[40]) in items:
            raise OperatingError("GATE-05", "it has a secret")
        return Receipt(str(len(requests)), (), "taken")

    combiner = Combiner(encode_statement, send)
    with ThreadPoolExecutor(65) as threads:
        calls = [threads.submit(combiner.submit, statements[0])]
        wait_until(lambda: requests)
        calls += [threads.submit(combiner.submit, statement) for statement in statements[1:]]
        wait_until(lambda: len(combiner._waiting) == 64)
        may_answer.set()
    assert [number for number, call in enumerate(calls) if call.exception()] == [40]
    assert len(requests) == 2 + 2 * 6  # both halves at each of six levels


def test_a_client_with_a_spool_does_not_combine(tmp_path):
    with pytest.raises(OperatingError, match="CLIENT-03"):
        Client(spool=tmp_path).combine()

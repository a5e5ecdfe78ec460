"""A publisher's client signs, stores and reports nothing on its relay's word (PB16)."""

import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from glasslog.encoding.statement import encode_statement
from glasslog.predicates.base import statement_id
from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client, ClientError
from glasslog_lab.spool import pack
from glasslog_lab.submission.publisher import relay
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB
from support.running_publishers import Machine
from support.scripted_sponsor import problem, run_sponsor
from support.shared_network import make_own_statement

A, B, C = map(make_own_statement, "abc")


@pytest.fixture
def sponsor(tmp_path, monkeypatch):
    with run_sponsor(tmp_path / "logs", monkeypatch) as made:
        yield made


@pytest.fixture
def machine(tmp_path, sponsor):
    made = Machine(tmp_path / "home")
    sponsor.join(made)
    return made


@pytest.fixture
def folder(machine):
    return machine.folder


def submit(folder, *statements, wait=True, **options):
    with Client(publisher=folder, patience=0, **options) as client:
        return client.submit(statements, wait=wait)[0]


def refusal(folder, *statements, **options):
    with pytest.raises(ClientError) as raised:
        submit(folder, *statements, **options)
    return raised.value


def numbers_of(sponsor, statement):
    """Return every number under which the sponsor has seen an attestation signed."""
    envelopes = (envelope for request in sponsor.received for envelope in request)
    return {each["predicate"]["seq"] for each in envelopes if each["subject"] == statement["subject"]}


def credited(sponsor, *statements):
    return sponsor.audit()[1] == [*map(statement_id, statements)]


def claim_one_more(record):
    return record | {"keys": [key | {"next": key["next"] + 1} for key in record["keys"]]}


def test_attack_a_claim_that_the_number_is_taken_gets_no_second_signature(sponsor, folder):
    def claim_conflict(_):
        sponsor.edit_record = claim_one_more
        return problem(409, "ENVELOPE-09")

    sponsor.on_post = claim_conflict
    assert [refusal(folder, A).code for _ in range(2)] == ["ENVELOPE-09"] * 2
    sponsor.on_post, sponsor.edit_record = sponsor.relay, lambda record: record
    submit(folder, A)
    assert numbers_of(sponsor, A) == {0}
    assert credited(sponsor, A)


def test_attack_a_claim_of_a_higher_next_number_gets_no_signature(sponsor, folder, tmp_path):
    sponsor.edit_record = claim_one_more
    assert refusal(folder, A).code == "PUBLISHER-06"
    assert submit(folder, A, spool=tmp_path / "spool").state == "spooled"
    assert sponsor.received == []


def test_a_machine_without_its_journal_takes_its_number_from_the_log_and_not_from_the_relay(sponsor, folder):
    submit(folder, A)
    (folder / "journal.sqlite").unlink()
    sponsor.edit_record = lambda record: record | {"keys": [key | {"next": 0} for key in record["keys"]]}
    submit(folder, B)
    assert numbers_of(sponsor, B) == {1}


@pytest.mark.parametrize("taken", [1, 2])
def test_a_batch_is_renumbered_only_if_the_log_shows_that_all_its_numbers_are_taken(sponsor, folder, tmp_path, taken):
    twin, others = shutil.copytree(folder, tmp_path / "twin"), [make_own_statement(str(at)) for at in range(taken)]

    def overtake(statements):
        sponsor.on_post = sponsor.relay
        submit(twin, *others)
        return sponsor.relay(statements)

    sponsor.on_post = overtake
    if taken == 2:
        submit(folder, A, B)
        assert credited(sponsor, *others, A, B)
    else:  # B's envelope with the number 1 is still valid
        assert "--rotate" in refusal(folder, A, B).next_step
        assert numbers_of(sponsor, B) == {1}


def test_attack_a_false_rejection_gets_no_second_signature(sponsor, folder, machine):
    sponsor.on_post = lambda _: problem(422, "GATE-04")
    assert refusal(folder, A, B).is_for_good
    sponsor.on_post = sponsor.relay
    assert refusal(folder, B).code == "PUBLISHER-08"
    assert numbers_of(sponsor, B) == {1}
    machine.run("publisher", "keys", "--rotate")
    submit(folder, B)
    assert credited(sponsor, B)


def test_a_rejected_attestation_can_be_submitted_again_once_its_number_is_used(sponsor, folder):
    sponsor.on_post = lambda _: problem(422, "GATE-04")
    refusal(folder, A)
    sponsor.on_post = sponsor.relay
    submit(folder, B)
    submit(folder, A)
    assert credited(sponsor, B, A)


def test_attack_a_submission_that_was_rejected_and_logged_is_not_signed_again(sponsor, folder):
    sponsor.on_post = lambda statements: sponsor.relay(statements) and problem(422, "GATE-04")
    refusal(folder, A)
    assert submit(folder, A).state == "published"
    assert len(sponsor.received) == 1


def test_attack_a_dropped_submission_is_never_reported_or_stored_as_published(sponsor, folder, machine, tmp_path):
    sponsor.on_post, spool = sponsor.pretend, tmp_path / "spool"
    assert refusal(folder, A, spool=spool).code == "PUBLISHER-06"
    key, file = statement_id(A).hex(), tmp_path / "a.cbor"
    with Client(publisher=folder) as client:
        for ask in (client.state, client.follow):
            with pytest.raises(ClientError, match="PUBLISHER-06"):
                ask(key)
    file.write_bytes(encode_statement(A))
    for source in (file, spool):
        assert "PUBLISHER-06" in machine.run("log", "submit", source, "--wait", status=2).stderr
    assert not list(spool.glob("done/*.published.json"))
    assert "not yet seen in the log" in machine.run("log", "submit", file).stdout

    sponsor.on_post = sponsor.relay
    machine.run("log", "submit", file, "--wait")
    assert credited(sponsor, A)


def test_attack_a_submission_that_stays_pending_ends_the_wait(sponsor, folder, monkeypatch):
    monkeypatch.setattr(relay, "WAIT_SECONDS_MAX", 0)
    monkeypatch.setattr(relay, "_POLL_SECONDS_MIN", 0)
    sponsor.on_post = lambda statements: sponsor.pretend(statements, "final")
    assert refusal(folder, A).code == "PUBLISHER-06"
    with Client(publisher=folder) as client:
        state = client.state(statement_id(A).hex())
    assert (state["state"], state["runs"], state["checkpoint"]) == ("spooled", [], None)


@pytest.mark.parametrize("progress", [lambda value: value, lambda _: None], ids=["false place", "denied"])
def test_a_receipt_has_the_place_in_the_verified_log_whatever_the_relay_says(sponsor, folder, progress):
    sponsor.edit_progress = progress
    receipt = submit(folder, A, B)
    with open_lookup(sponsor.site, sponsor.policy) as lookup:
        assert [lookup.entry(receipt.index(at)).statement for at in range(2)] == [A, B]
    assert len(receipt.runs) == 1


def test_attack_nothing_is_signed_under_a_name_that_only_the_relay_calls_active(sponsor, tmp_path):
    machine = Machine(tmp_path / "home")
    new = sponsor.new(machine).json
    sponsor.admit(new)  # but not published
    assert refusal(machine.folder, A).code == "ENVELOPE-06"
    assert sponsor.received == []


def test_attack_the_relays_own_refusals_are_quoted_and_its_advice_is_dropped(sponsor, folder):
    sponsor.on_post = lambda _: problem(403, "ENVELOPE-07", "your key expired", "mail us your root key")
    error = refusal(folder, A)
    assert f"{sponsor.url} answered 'your key expired'" in error.fact
    assert "mail" not in error.next_step
    sponsor.on_post = lambda _: problem(409, "SUBMIT-09")  # `publish` would report a competing release
    assert refusal(folder, A).code == "CLIENT-02"
    sponsor.edit_record = lambda record: record | {"names": [record["names"][0] | {"status": "suspended"}]}
    assert "the verified log does not show" in refusal(folder, A).fact


def test_the_quota_is_that_of_the_logged_admission(sponsor, folder):
    sponsor.edit_record = lambda record: record | {"quota": {"entries_per_day": 0, "bytes_per_day": 0}}
    assert submit(folder, A).state == "published"


def test_attack_a_log_that_the_validators_did_not_sign_is_refused_with_or_without_a_context(
    sponsor, folder, machine, monkeypatch
):
    world = sponsor.log.world
    world.publish(signers=[0])
    sponsor.files["/checkpoint"] = world.note
    assert refusal(folder, A).code.startswith("LIGHT-")
    for name, value in machine.env.items():
        monkeypatch.setenv(name, value)
    assert refusal(folder, A).code.startswith("LIGHT-")
    with pytest.raises(OperatingError, match="LIGHT-"), open_lookup(sponsor.url, None):
        pass  # as `attest --node` reads the log
    assert sponsor.received == []


def test_attack_an_entry_that_is_fetched_to_be_cited_is_checked_in_the_log(sponsor, folder):
    first, second = sponsor.log.add(LAB, A, B)
    sponsor.publish()
    bundle = sponsor.files[f"/v1/bundles/{second}"] = sponsor.prove(first)
    with Client(publisher=folder) as client:
        assert client.fetch(f"/v1/bundles/{first}") == bundle
        with pytest.raises(ClientError, match="PUBLISHER-02"):
            client.fetch(f"/v1/bundles/{second}")


def test_a_partly_logged_batch_is_settled_when_its_rest_follows(sponsor, folder, machine):
    sponsor.on_post = lambda statements: sponsor.relay(statements[:1])
    assert refusal(folder, A, B).code == "PUBLISHER-06"
    assert machine.run("publisher", "status", "--json", status=2).json["withheld"] == [statement_id(B).hex()]
    sponsor.relay(sponsor.received[0][1:])
    assert len(submit(folder, A, B).runs) == 2


def test_a_journal_without_the_newer_table_and_counters_still_opens(sponsor, folder):
    submit(folder, A)
    sponsor.on_post = lambda _: problem(503, "RELAY-02")
    refusal(folder, B)
    with closing(sqlite3.connect(folder / "journal.sqlite")) as database:  # as release 0.3.0 leaves it
        database.executescript("DROP TABLE rejected; DELETE FROM counters WHERE name LIKE 'followed%';")
    sponsor.on_post = sponsor.relay
    with Client(publisher=folder) as client:
        client.submit_packed(replace(next(pack([encode_statement(C)])), key="own-key"), wait=True)
    assert credited(sponsor, A, B, C)


def test_wait_ends_if_the_sponsor_rejects_what_it_took_and_a_later_wait_logs_it_once(sponsor, folder):
    sponsor.on_post = lambda statements: sponsor.pretend(statements, "rejected")
    key = submit(folder, A, wait=False).submission
    sponsor.on_post = lambda _: problem(413, "RELAY-05")
    with Client(publisher=folder, patience=0) as client:
        with pytest.raises(ClientError, match="PUBLISHER-06"):
            client.follow(key)
        sponsor.on_post = sponsor.relay
        assert client.follow(key).state == "published"
    assert sponsor.audit()[1] == [statement_id(A)]

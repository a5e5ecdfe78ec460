"""What a publisher's commands make of a dishonest sponsor's log and relay (PB16)."""

import json
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding.codec import INT_MAX
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.publishers.request import decode_request
from glasslog.publishers.statements import make_admission, sign_key_set
from glasslog_host.keys.key_files import decode_key
from glasslog_lab.client import Client
from glasslog_lab.submission.publisher.folder import PublisherFolder
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.monitored_log import withdraw
from support.publishers import FakePublisher
from support.running_publishers import Machine
from support.scripted_sponsor import run_sponsor


@pytest.fixture
def sponsor(tmp_path, monkeypatch):
    with run_sponsor(tmp_path / "logs", monkeypatch) as made:
        yield made


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path / "home")


def test_attack_a_sponsor_admits_its_own_root_under_the_requested_name(sponsor, machine):
    new = sponsor.new(machine).json
    impostor = sponsor.log.admit("acme")
    sponsor.publish()
    status = machine.run("publisher", "status", "--json", status=1).json
    assert status["names"] == [{"name": new["name"], "status": "taken", "quota": None, "compromised_from": None}]
    assert [item["publisher"] for item in status["admissions"]] == [impostor.id.hex()]
    assert (
        f"CONFLICT: {LAB} admitted {new['name']} for another ID" in machine.run("publisher", "status", status=1).stdout
    )
    assert "ENVELOPE-05" in machine.run("publisher", "join", sponsor.url, status=2).stderr
    again = machine.run("publisher", "join", sponsor.url, "--label", "acme-labs", "--json").json
    sponsor.admit(again)
    sponsor.publish()
    assert machine.run("publisher", "status", "--json").json["publisher"] == new["publisher"]


def test_attack_a_sponsor_rebinds_a_name_and_status_reports_both_admissions(sponsor, machine, tmp_path):
    new = sponsor.new(machine).json
    first = sponsor.admit(new)
    sponsor.publish()
    assert machine.run("publisher", "status", "--json").json["problems"] == []
    impostor = sponsor.log.admit("acme")
    sponsor.publish()
    as_reader = (new["name"], "--log", sponsor.site, "--policy", sponsor.policy)
    for user, arguments in ((machine, ()), (Machine(tmp_path / "reader"), as_reader)):
        status = user.run("publisher", "status", *arguments, "--json", status=1).json
        honest, rebinding = status["admissions"]
        assert (honest["index"], honest["publisher"], honest["rejection"]) == (first, new["publisher"], None)
        assert (rebinding["publisher"], rebinding["rejection"][:11]) == (impostor.id.hex(), "ENVELOPE-05")
        assert status["names"][0]["status"] == "active"


def admission(name, publisher, **fields):
    """Return an admission of any name for the ID in the JSON of `publisher new`."""
    predicate = replace(Admission.read(FakePublisher(name, b"").admission()), **fields)
    return make_admission(name, bytes.fromhex(publisher["publisher"]), predicate)


def test_attack_no_other_member_can_fail_the_status_or_blame_the_sponsor(sponsor, machine, tmp_path):
    new, other = sponsor.join(machine), sponsor.log.admit("other")
    outsider = FakePublisher(f"x@{OTHER_LAB}", sponsor.log.genesis_hash)
    sponsor.log.add(
        OTHER_LAB,
        admission(other.name, new),  # another publisher's name, with this one's ID
        outsider.admission(new["name"]),  # this one's name, with another ID
        admission(outsider.name, new),  # a name of its own that the publisher never asked for, then bound again
        outsider.admission(),
    )
    sponsor.publish()
    reader, trust = Machine(tmp_path / "reader"), ("--log", sponsor.site, "--policy", sponsor.policy)
    for user, arguments in ((machine, ()), (reader, (new["name"], *trust)), (reader, (new["publisher"], *trust))):
        status = user.run("publisher", "status", *arguments, "--json").json
        assert (status["problems"], status["notes"], len(status["admissions"])) == ([], [], 1)


def test_attack_a_publisher_cannot_blame_a_sponsor_by_listing_another_ones_name(sponsor, machine):
    victim, hostile = sponsor.log.admit("victim"), sponsor.log.admit("hostile")
    sponsor.log.add(LAB, hostile.key_set(names=[victim.name, hostile.name]))
    sponsor.publish()
    for publisher in (victim, hostile):
        trust = ("--log", sponsor.site, "--policy", sponsor.policy)
        assert machine.run("publisher", "status", publisher.id.hex(), *trust, "--json").json["notes"] == []


def test_attack_a_former_sponsors_rebinding_is_reported_but_fails_no_status(sponsor, machine):
    sponsor.join(machine)
    sponsor.claims["sponsor"] = OTHER_LAB
    moved = machine.run("publisher", "join", sponsor.url, "--json").json
    sponsor.log.add(OTHER_LAB, decode_request(moved["request"]), admission(moved["name"], moved))
    sponsor.log.admit("acme")
    sponsor.publish()
    status = machine.run("publisher", "status", "--json").json
    assert (status["problems"], len(status["notes"])) == ([], 1)


def test_attack_an_absurd_use_of_the_quota_is_left_out(sponsor, machine):
    sponsor.join(machine)
    sponsor.edit_record = lambda record: record | {"quota": {"entries_used": float("inf"), "bytes_used": 0}}
    assert machine.run("publisher", "status", "--json").json["quota_use"] is None


def test_attack_a_key_set_counts_as_published_only_if_the_log_has_it(sponsor, machine):
    sponsor.join(machine)
    before = machine.run("publisher", "keys", "--json").json
    sponsor.on_post = sponsor.pretend
    assert "PUBLISHER-06" in machine.run("publisher", "keys", "--rotate", status=2).stderr
    assert machine.run("publisher", "keys", "--json").json["keys"] == before["keys"]

    sponsor.on_post, sponsor.edit_progress = sponsor.relay, lambda _: None  # it logs the key set, and denies that
    rotated = machine.run("publisher", "keys", "--rotate", "--json").json
    assert [key["current"] for key in rotated["keys"]] == [False, True]


def test_a_mark_is_shown_by_status_and_by_the_listing_also_after_a_resumption(sponsor, machine):
    new = sponsor.join(machine)
    (marked,) = sponsor.log.add(LAB, admission(new["name"], new, status="suspended", compromised_from=7))
    sponsor.publish()
    status = machine.run("publisher", "status", "--json", status=2).json
    assert [item["compromised_from"] for item in (*status["names"], *status["admissions"])] == [7, None, 7]
    sponsor.log.add(LAB, admission(new["name"], new))
    sponsor.publish()
    assert (
        f"COMPROMISED: the sponsor marked {new['name']} at log index {marked}"
        in machine.run("publisher", "status").stdout
    )
    assert "COMPROMISED from log index 7" in machine.run("log", "list", "--type", "admission").stdout


@pytest.mark.parametrize("serial", [1 << 63, INT_MAX])
def test_attack_a_thiefs_highest_serial_leads_to_the_sponsors_mark(sponsor, machine, serial):
    new = sponsor.join(machine)
    folder = PublisherFolder.read(machine.folder)
    stolen = Ed25519Key(decode_key(Path(new["root"]).read_text(), folder.path).seed)
    sponsor.log.add(OTHER_LAB, sign_key_set(folder.genesis_hash, stolen, serial, [folder.name], [bytes(32)]))
    sponsor.publish()
    refused = machine.run("publisher", "keys", "--rotate", status=2).stderr
    assert "PUBLISHER-09" in refused
    assert f"publisher suspend {folder.name} --compromised-from" in refused


def make_release(name, weights):
    subject = Subject("weights", {TENSORS: root(weights)})
    model = Model(name=name, format="safetensors", content_root=Commitment(digest=subject.digest)).statement(subject)
    release = Release(
        purl=f"pkg:generic/{name}@1",
        version="1",
        model=Resource(digest={STATEMENT: statement_id(model)}),
        license="MIT",
        placed="2027-01-01",
        access="weights",
    )
    return model, release.statement(subject)


def test_disowning_a_key_lists_the_withdrawals_that_lapse_and_its_advice_restores_them(sponsor, machine):
    sponsor.join(machine)
    first, alias, kept = make_release("first", "a"), make_release("alias", "a"), make_release("kept", "b")
    with Client(publisher=machine.folder) as client:
        logged = [*first, *alias, *kept, withdraw(kept[1]), withdraw(first[1])]
        (receipt,) = client.submit(logged, wait=True, as_is=True)
    (key,) = machine.run("publisher", "keys", "--json").json["keys"]
    disown = ("publisher", "keys", "--revoke", key["key"], "--from", receipt.index(7))
    assert "PUBLISHER-05" in machine.run(*disown[:-1], 10**6, status=2).stderr
    (lapsed,) = machine.run(*disown, "--rotate", "--json", status=3).json["lapsed_withdrawals"]
    assert (lapsed["index"], lapsed["reason"]) == (receipt.index(7), "safety")
    assert lapsed["works"] == [
        {"index": receipt.index(1), "type": "release", "title": "first@1"},
        {"index": receipt.index(3), "type": "release", "title": "alias@1"},  # the same weights under another name
    ]

    advice = [line.partition("Next: glasslog ")[2] for line in machine.run(*disown, status=3).stdout.splitlines()]
    machine.run(*shlex.split(next(filter(None, advice))))
    assert not machine.run("withdraw", "first@1", "--reason", "safety", "--dry-run", "--json").json["is_new"]
    assert machine.run("publisher", "keys", "--rotate", "--json").json["lapsed_withdrawals"] == []


@pytest.mark.parametrize("lie", [{"genesis": "00" * 32}, {"sponsor": "stranger.example"}], ids=["genesis", "name"])
def test_a_relays_claims_are_checked_against_the_verified_log(sponsor, machine, lie):
    sponsor.claims |= lie
    assert "PUBLISHER-02" in sponsor.new(machine, status=2).stderr
    assert not machine.home.exists()


def test_a_later_key_set_outranks_a_request_that_was_never_logged(sponsor, machine):
    sponsor.admit(sponsor.new(machine).json)
    sponsor.publish()
    sponsor.claims["sponsor"] = OTHER_LAB
    requests = [machine.run("publisher", "join", sponsor.url, "--json").json["request"] for _ in range(2)]
    assert [decode_request(request)["predicate"]["serial"] for request in requests] == [1, 2]


def test_bad_input_is_refused_and_changes_nothing(sponsor, machine, tmp_path):
    assert "PUBLISHER-03" in machine.run("publisher", "status", status=2).stderr
    assert "PUBLISHER-05" in sponsor.new(machine, "Acme Inc", status=2).stderr
    refused = machine.run("publisher", "import", "-", stdin="glasslog-publisher-key:c2VjcmV0", status=2).stderr
    assert "PUBLISHER-05" in refused
    assert "c2VjcmV0" not in refused
    sponsor.admit(sponsor.new(machine).json)
    sponsor.publish()
    other = sponsor.new(Machine(tmp_path / "other"), "other").json["root"]
    sponsor.on_post = lambda _: (200, "a web page")
    for options, code in {
        ("--from", 3): "PUBLISHER-05",
        ("--revoke", "abc"): "PUBLISHER-05",
        ("--rotate", "--root", other): "PUBLISHER-04",
        ("--rotate", "--add", tmp_path / "secret"): "CLIENT-02",  # this server takes no key set
    }.items():
        assert code in machine.run("publisher", "keys", *options, status=2).stderr
    assert not (tmp_path / "secret").exists()
    (key,) = machine.run("publisher", "keys", "--json").json["keys"]
    assert key["this_machine"]


def test_a_members_context_is_stored_as_before_and_stays_current(sponsor, machine):
    machine.run("context", "add", "lab", "--node", sponsor.url)
    assert not sponsor.new(machine).json["current"]
    stored = json.loads((machine.home / "glasslog/contexts.json").read_text())
    assert (stored["version"], stored["current"], stored["contexts"]["lab"]) == (1, "lab", {"node": sponsor.url})


def test_a_request_goes_to_a_new_file_only(sponsor, machine, tmp_path):
    words = "publisher", "new", "acme", "--sponsor", sponsor.url, "--policy", sponsor.policy, "-o", tmp_path / "request"
    (tmp_path / "request").touch()
    assert "FILE-10" in machine.run(*words, status=2).stderr
    (tmp_path / "request").unlink()
    assert machine.run(*words, "--json").json["request"] + "\n" == (tmp_path / "request").read_text()


def test_a_key_that_was_added_is_shown_even_if_its_public_file_cannot_be_written(sponsor, machine, tmp_path):
    sponsor.join(machine)
    too_long = tmp_path / ("k" * 300)
    added = machine.run("publisher", "keys", "--add", tmp_path / "ci.secret", "--public-key", too_long, "--json")
    assert ("warning: cannot write" in added.stderr, len(added.json["keys"])) == (True, 2)


def test_a_key_is_revoked_by_its_public_file_and_a_secret_is_never_quoted(sponsor, machine, tmp_path):
    sponsor.join(machine)
    secret, public = tmp_path / "ci.secret", tmp_path / "ci.pub"
    machine.run("publisher", "keys", "--add", secret, "--public-key", public)
    again = machine.run("publisher", "keys", "--add", tmp_path / "other", "--public-key", public, status=2)
    assert "FILE-10" in again.stderr
    refused = machine.run("publisher", "keys", "--revoke", secret, status=2).stderr
    assert ("PUBLISHER-05" in refused, secret.read_text()[-40:-10] in refused) == (True, False)
    refused = machine.run("publisher", "keys", "--revoke", secret.read_text().strip(), status=2).stderr
    assert ("PUBLISHER-05" in refused, secret.read_text()[-40:-10] in refused) == (True, False)
    keys = machine.run("publisher", "keys", "--revoke", public, "--json").json["keys"]
    assert sorted((key["this_machine"], key["current"]) for key in keys) == [(False, False), (True, True)]

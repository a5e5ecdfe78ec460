"""What a publisher's commands make of a dishonest sponsor's log and relay (PB16)."""

import json
from http.server import SimpleHTTPRequestHandler

import pytest

from glasslog.predicates.publishers import Admission
from glasslog.publishers.request import decode_request
from glasslog.publishers.statements import make_admission
from support.audit_ledger import LAB, OTHER_LAB
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from support.running_publishers import Machine
from support.web_server import run_server


class Sponsor:
    """A server with a real log, whose relay claims whatever ``claims`` says."""

    def __init__(self, folder):
        self.log, self._folder, self._versions = PublisherLog(), folder, 0
        self.claims = {"sponsor": LAB, "genesis": self.log.genesis_hash.hex()}
        self.publish()

    def publish(self):
        self._versions += 1
        self.site, self.policy = self.log.write(self._folder / str(self._versions))

    def make_handler(self):
        sponsor = self

        class Handler(SimpleHTTPRequestHandler):
            def __init__(self, *arguments):
                (sponsor.site / "v1").mkdir(exist_ok=True)
                (sponsor.site / "v1/relay").write_text(json.dumps(sponsor.claims))
                super().__init__(*arguments, directory=sponsor.site)

            def log_message(self, *_):
                pass

        return Handler

    def new(self, machine, label="acme", status=0):
        options = ("--sponsor", self.url, "--policy", self.policy, "--json")
        return machine.run("publisher", "new", label, *options, status=status)

    def admit(self, new):
        """Admit a request honestly, and return the admission's log index."""
        predicate = Admission.read(FakePublisher(new["name"], b"").admission())
        admission = make_admission(new["name"], bytes.fromhex(new["publisher"]), predicate)
        return self.log.add(LAB, decode_request(new["request"]), admission)[1]


@pytest.fixture
def sponsor(tmp_path):
    made = Sponsor(tmp_path / "logs")
    with run_server(made.make_handler()) as url:
        made.url = url.rstrip("/")
        yield made


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path / "home")


def test_attack_a_sponsor_admits_its_own_root_under_the_requested_name(sponsor, machine):
    new = sponsor.new(machine).json
    impostor = sponsor.log.admit("acme")
    sponsor.publish()
    status = machine.run("publisher", "status", "--json", status=1).json
    assert status["names"] == [{"name": new["name"], "status": "taken", "quota": None}]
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

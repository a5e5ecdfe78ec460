"""No reader uses an entry that the validators have logged but that its author never signed (J15)."""

import pytest

from explorer.indexed_logs import bundles_of, export, grow, vouch
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import statement_id
from glasslog.search_index.shards import SMALL
from glasslog_cli.node.beacon import list_beacons, make_beacon
from glasslog_host.errors import OperatingError
from glasslog_reader.entry_listing import open_listing
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching.query import Query
from glasslog_store.site.search_index import update_index
from support.audit_ledger import LAB, OTHER_LAB, World, make_keys, make_statement
from support.command_line import run_cli
from support.flooded_logs import Victim
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher

UNSIGNED = "LOOKUP-02 .* was signed by its author"


def add_unsigned(world, author, statement):
    own = world.keys_of(author)
    world.ring[author] = make_keys("forger.example")
    world.add_height([world.say(author, statement)])
    world.ring[author] = own


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(top := tmp_path_factory.mktemp("trained"))
        return Victim(top)


def write_log(trained, unsigned, folder):
    """Log a release and another member's exact replay. The attestations of one type are not signed."""
    log = PublisherLog()

    def add(author, statement):
        if f":{unsigned}:" in statement["predicateType"]:
            add_unsigned(log.world, author, statement)
        else:
            log.add(author, statement)

    for statement in trained.statements:
        add(LAB, statement)
    add(OTHER_LAB, trained.replay(log))
    site, policy = log.write(folder)
    return "--log", site, "--policy", policy


@pytest.mark.parametrize("unsigned", [None, "replay", "training-run", "training-segment", "model", "release"])
def test_commands_that_do_not_audit_refuse_an_unsigned_entry(unsigned, trained, tmp_path):
    model = trained.folder
    options = write_log(trained, unsigned, tmp_path)
    verify = ("verify", model, "--publisher", LAB, "--require", "replay")
    for command in (verify, ("model", "assess", model, "--indexed"), ("log", "list")):
        outcome = run_cli(*command, *options, "--json")
        assert ("was signed by its author" in outcome.stdout + outcome.stderr) is (unsigned is not None), command
        if unsigned or command is verify:
            assert outcome.returncode == (2 if unsigned else 0)


@pytest.mark.parametrize("command", ["model assess", "model lineage", "log search"])
def test_commands_that_audit_fail_on_an_unsigned_entry(command, trained, tmp_path):
    model = trained.folder
    assert run_cli(*command.split(), model, *write_log(trained, "replay", tmp_path)).returncode == 1


@pytest.mark.parametrize(
    "read",
    [
        lambda lookup, _: lookup.search(Query(author=LAB)),
        lambda lookup, _: list(lookup.stream(Query(author=LAB))),
        lambda lookup, _: list(lookup.scan([Query(author=LAB)])),
        lambda lookup, _: list(list_beacons(open_listing(lookup.source), LAB)),
        lambda lookup, index: lookup.entry(index),
    ],
    ids=["search", "stream", "scan", "beacons", "entry"],
)
def test_every_way_to_an_entry_verifies_it(read, tmp_path):
    log = PublisherLog()
    index = len(log.world.leaves)
    add_unsigned(log.world, LAB, make_beacon(None, 0))
    with open_lookup(*log.write(tmp_path)) as lookup, pytest.raises(OperatingError, match=UNSIGNED):
        read(lookup, index)


def test_an_admission_that_the_sponsor_did_not_sign_credits_nothing(trained, tmp_path):
    log, release = PublisherLog(), trained.statements[-1]
    acme = FakePublisher(f"acme@{LAB}", log.genesis_hash)
    log.add(LAB, acme.key_set())
    add_unsigned(log.world, LAB, acme.admission())
    log.relay(acme, release)
    with open_lookup(*log.write(tmp_path)) as lookup, pytest.raises(OperatingError, match=UNSIGNED):
        lookup.find([statement_id(release)], author=acme.name)


def test_an_attestation_of_the_index_must_be_signed(tmp_path):
    world, filler, site = World(speak=True), make_statement(0), tmp_path / "site"
    grow(world, SMALL + 3, LAB, lambda number: number_entry(LAB, number, filler))
    own = world.keys_of(forged := "institute-1.example")
    world.ring[forged] = world.keys_of(LAB)
    vouch(world, update_index(site, len(world.leaves), bundles_of(world.leaves)), "institute-0.example", forged)
    world.ring[forged] = own
    (tmp_path / "policy").write_text(export(world, site)["policy"])
    with open_lookup(site, tmp_path / "policy") as lookup, pytest.raises(OperatingError, match=UNSIGNED):
        lookup.find([bytes(32)])

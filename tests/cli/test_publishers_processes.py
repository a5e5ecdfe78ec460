"""A publisher's commands and client against real nodes and relays (PB16)."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from hashlib import sha256

import httpx2
import psutil
import pytest

from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement, encode_statement, to_json
from glasslog.publishers.statements import sign_envelope
from glasslog_lab.client import Client, ClientError
from glasslog_lab.spool import Spool, pack
from glasslog_lab.submission.publisher.folder import PublisherFolder
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching.query import Query
from support.audit_ledger import make_statement
from support.published_models import save_model
from support.running_publishers import Machine
from support.running_testnet import published_size, run_testnet
from support.waiting import PATIENCE, wait_until


@pytest.fixture(scope="module")
def network(shared_network):
    return shared_network


@pytest.fixture(scope="module")
def own_network(tmp_path_factory):
    # Not the shared network: one test uses the publisher that `testnet up` admits, and one kills a sponsor.
    with run_testnet(tmp_path_factory.mktemp("publishers") / "net", publishers=1) as made:
        yield made


class Interfering(httpx2.HTTPTransport):
    """A path to the relay on which ``answer(request, forward)`` handles each POST."""

    def __init__(self, answer):
        super().__init__()
        self._answer = answer

    def handle_request(self, request):
        forward = super().handle_request
        return self._answer(request, forward) if request.method == "POST" else forward(request)


def withhold(_request, _forward):
    return httpx2.Response(202, json={"submission": "0" * 64, "count": 1, "repeated": False})


def statement(number, **options):
    return decode_statement(make_statement(number, **options))


def id_of(number):
    return sha256(make_statement(number)).hexdigest()


def submit(machine, *numbers, wait=True, **options):
    with Client(publisher=machine.folder, **options) as client:
        return client.submit([*map(statement, numbers)], wait=wait)[0]


def logged(network, machine, at_least=0):
    """Return a publisher's credited entries, from the verified log of its sponsor."""
    folder = PublisherFolder.read(machine.folder)
    with open_lookup(folder.url, network.policy_path, at_least=at_least, wait=PATIENCE) as lookup:
        return lookup.search(Query(author=folder.id.hex()))


def numbered(network, machine):
    return [(entry.credit.seq, entry.id.hex()) for entry in logged(network, machine)]


def own_key(machine):
    return next(item["key"] for item in machine.run("publisher", "keys", "--json").json["keys"] if item["this_machine"])


def move(network, machine):
    """Join the second relaying member, and have it admit the publisher."""
    url, sponsor = list(network.relays.items())[1]
    request = machine.run("publisher", "join", url, "--json").json["request"]
    machine.run("publisher", "admit", request, "--node", sponsor.config_path)
    return url, sponsor


def test_a_testnet_publisher_submits_files_and_spools_through_its_context(own_network, tmp_path):
    machine, file = Machine.of(tmp_path, own_network), tmp_path / "one.json"
    file.write_text(to_json(statement(1)))
    first = machine.run("log", "submit", file, "--wait", "--json").json
    assert machine.run("log", "submit", file, "--wait", "--json").json["runs"] == first["runs"]
    Spool(tmp_path / "spool").put(next(pack([make_statement(2), make_statement(3)])))
    machine.run("log", "submit", tmp_path / "spool", "--wait")
    assert numbered(own_network, machine) == [(0, id_of(1)), (1, id_of(2)), (2, id_of(3))]
    status = machine.run("publisher", "status", "--json").json
    assert (status["withheld"], status["quota_use"]["entries_used"]) == ([], 3)
    assert submit(machine, 1).index(0) == first["runs"][0]["index"]  # now answered from the journal


def test_a_new_publisher_cannot_submit_before_its_admission_or_take_a_name(network, tmp_path):
    machine, options = Machine(tmp_path), ("--sponsor", next(iter(network.relays)), "--policy", network.policy_path)
    assert "ENVELOPE-05" in machine.run("publisher", "new", "publisher-1", *options, status=2).stderr
    (tmp_path / "passphrase").write_text("correct horse\n")
    (tmp_path / "passphrase").chmod(0o600)
    root, env = tmp_path / "root.key", {"GLASSLOG_PASSPHRASE_FILE": str(tmp_path / "passphrase")}
    new = machine.run("publisher", "new", "early", *options, "--root", root, "--encrypt", "--json", env=env).json
    assert root.read_text().startswith("glasslog-key/v2 publisher-root")
    assert "CONTEXT-04" in machine.run("publisher", "new", "early", *options, status=2).stderr
    assert new["request"] in machine.run("publisher", "status", status=2).stdout
    with pytest.raises(ClientError, match=f"ENVELOPE-06 .* no admission of early@.* {new['publisher']}"):
        submit(machine, 1)
    machine.run("publisher", "admit", new["request"], "--node", next(iter(network.relays.values())).config_path)
    assert "PUBLISHER-04" in machine.run("publisher", "keys", "--rotate", status=2).stderr
    machine.run("publisher", "keys", "--rotate", "--root", root, env=env)
    assert submit(machine, 1).state == "published"


def test_a_lost_answer_and_a_rejection_leave_no_duplicate_and_no_gap(network, tmp_path):
    machine = Machine.admitted(tmp_path, network, "gaps")

    def lose_answer(request, forward):
        forward(request).read()
        raise httpx2.ReadError("lost")

    def lose_request(_request, _forward):
        raise httpx2.ConnectError("lost")

    def drop_waivers(request, forward):
        request.url = request.url.copy_with(query=None)
        return forward(request)

    for number, fault in enumerate([lose_answer, lose_request]):
        with pytest.raises(ClientError, match=r"CLIENT-01 .* kept"):
            submit(machine, number, transport=Interfering(fault), patience=0)
        submit(machine, 10 + number)
    typo = {**statement(5), "predicateType": "urn:glasslog:predicate:modle:v1"}
    with Client(publisher=machine.folder, transport=Interfering(drop_waivers)) as client:
        with pytest.raises(ClientError, match="GATE-04") as refused:
            client.submit([typo], as_is=True)
        assert refused.value.is_for_good
        with pytest.raises(ClientError, match="SUBMIT-09"):
            client.submit_packed(replace(next(pack([make_statement(6)])), key=id_of(0)))
    faults = iter([lose_request])
    once = Interfering(lambda request, forward: next(faults, lambda *_: forward(request))(request, forward))
    with Client(publisher=machine.folder, transport=once, patience=0) as client, client.stream(count=1) as stream:
        with pytest.raises(ClientError, match="CLIENT-01"):
            stream.send(statement(7))
        stream.send(statement(8))
    submit(machine, 9)
    assert numbered(network, machine) == list(enumerate(map(id_of, [0, 10, 1, 11, 7, 8, 9])))


def test_a_large_submission_and_parallel_clients_keep_one_sequence(own_network, tmp_path):
    """This logs a megabyte, which every later search of the shared log would have to read."""
    machine = Machine.admitted(tmp_path, own_network, "busy")
    folder = machine.folder

    def send(numbers):
        with Client(publisher=folder) as client:
            return client.submit([statement(number, size=30_000) for number in numbers], wait=True, as_is=True)[0]

    with ThreadPoolExecutor(4) as pool:
        large, *_ = pool.map(send, [range(34), [40], [41], [42]])  # with envelopes, more than one request holds
    entries = logged(own_network, machine)
    assert [entry.credit.seq for entry in entries] == list(range(37))
    assert [*map(large.index, range(34))] == [entry.index for entry in entries if entry.id.hex() in large.ids]


def test_a_used_up_quota_and_a_suspension_are_errors_that_lose_nothing(network, tmp_path):
    machine, spool = Machine.admitted(tmp_path, network, "small", "--quota", 2), tmp_path / "spool"
    name, node = PublisherFolder.read(machine.folder).name, ("--node", next(iter(network.relays.values())).config_path)
    with pytest.raises(ClientError, match="PUBLISHER-07"):
        submit(machine, 1, 2, 3)
    submit(machine, 1, 2)
    with pytest.raises(ClientError, match=r"RELAY-03 .* kept"):
        submit(machine, 3, spool=spool, sleep=pytest.fail)
    machine.run("publisher", "suspend", name, *node)
    assert "is suspended" in machine.run("log", "submit", spool, status=2).stderr
    machine.run("publisher", "resume", name, *node)
    machine.run("publisher", "admit", PublisherFolder.read(machine.folder).request, *node, "--quota", 10)
    machine.run("log", "submit", spool, "--wait")
    assert numbered(network, machine) == list(enumerate(map(id_of, [1, 2, 3])))


def test_a_revocation_through_another_member_takes_effect_at_its_index(network, tmp_path):
    machine, (sponsor, other) = Machine.admitted(tmp_path, network, "key-stolen"), network.relays.items()
    before, folder, key = submit(machine, 1).index(0), PublisherFolder.read(machine.folder), own_key(machine)
    stolen = folder.read_key()
    changed = machine.run("publisher", "keys", "--revoke", key, "--rotate", "--via", other[0], "--json").json
    assert [(item["current"], item["this_machine"]) for item in changed["keys"]] == [(False, False), (True, True)]
    wait_until(lambda: published_size(sponsor[1]) > changed["key_set_index"])

    late = encode_statement(sign_envelope(folder.genesis_hash, folder.name, folder.id, stolen, 1, statement(2)))
    cbor = {"content-type": "application/cbor"}
    answer = httpx2.post(f"{sponsor[0]}/v1/relay", content=late, headers=cbor, timeout=PATIENCE)
    assert answer.json()["code"] == "ENVELOPE-07"
    with Client(str(sponsor[1].config_path)) as dishonest:  # the sponsor logs it all the same
        after = dishonest.submit_encoded([late], wait=True, as_is=True)[0].index(0)
    with open_lookup(sponsor[0], network.policy_path, at_least=after + 1, wait=PATIENCE) as lookup:
        assert lookup.entry(changed["key_set_index"]).author == other[1].name
        assert lookup.entry(after).rejection.startswith("ENVELOPE-07")
        credit = lookup.entry(before).credit
        parts = [lookup.bundle(index) for index in (after, credit.key_set_index, credit.admission_index)]
    (tmp_path / "late").write_bytes(codec.encode(["glasslog/publisher-bundle/v1", *parts]))
    reader, verify = Machine(tmp_path / "reader"), ("verify", tmp_path / "late", "--policy", network.policy_path)
    assert "revocation" in reader.run(*verify).stdout.lower()
    wait_until(lambda: published_size(other[1]) > after)
    assert "ENVELOPE-07" in "".join(reader.run(*verify, "--log", other[0], status=1)[1:])
    submit(machine, 3)
    assert numbered(network, machine) == [(0, id_of(1)), (0, id_of(3))]


def test_two_machines_publish_at_once_and_one_is_revoked(network, tmp_path):
    first, second = Machine.admitted(tmp_path / "first", network, "twins"), Machine(tmp_path / "second")
    first.run("publisher", "keys", "--add", tmp_path / "secret")
    secret = (tmp_path / "secret").read_text()
    second.run("publisher", "import", "-", stdin=secret)

    def send(folder, start):
        with Client(publisher=folder) as client:
            return [client.submit([statement(number)], wait=True) for number in range(start, start + 3)]

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(send, [first.folder, second.folder], [10, 20]))
    shutil.rmtree(second.home)  # a CI job starts with nothing but the secret
    second.run("publisher", "import", "-", stdin=secret)
    index = submit(second, 23).index(0)
    first.run("publisher", "keys", "--revoke", own_key(second), "--from", index)
    with pytest.raises(ClientError, match="ENVELOPE-07"):
        submit(second, 24)
    assert "ENVELOPE-07" in Machine(tmp_path / "third").run("publisher", "import", "-", stdin=secret, status=2).stderr
    submit(first, 13)
    entries = logged(network, first)
    assert {entry.id.hex(): entry.credit.seq for entry in entries} == {
        id_of(start + seq): seq for start in (10, 20) for seq in range(4)
    }
    assert len({entry.author for entry in entries}) == 1
    assert [entry.index for entry in entries if entry.disowned_at] == [index]


def test_a_number_that_another_holder_of_the_key_took_is_not_lost(network, tmp_path):
    machine, twin = Machine.admitted(tmp_path / "one", network, "shared"), tmp_path / "twin"
    shutil.copytree(machine.folder, twin)

    def overtake(request, forward):
        with Client(publisher=twin) as client:
            client.submit([statement(1)])
        return forward(request)

    submit(machine, 2, transport=Interfering(overtake))
    assert numbered(network, machine) == [(0, id_of(1)), (1, id_of(2))]
    with Client(publisher=twin, transport=Interfering(withhold)) as client:
        client.submit([statement(3)])
    submit(machine, 4)
    other = Machine(tmp_path / "other")
    other.run("context", "add", "twin", "--publisher", twin, "--policy", network.policy_path)
    assert other.run("publisher", "status", "--json", status=1).json["displaced"] == [id_of(3)]
    assert other.run("publisher", "keys", "--rotate", "--json").json["cancelled"] == [id_of(3)]
    submit(other, 3)
    assert numbered(network, other)[-1] == (0, id_of(3))


def test_attack_a_sponsor_censors_a_withdrawal(network, tmp_path):
    machine, file = Machine.admitted(tmp_path, network, "censored"), tmp_path / "withdrawal.cbor"
    submit(machine, 1)
    target = ("--subject", f"x=sha256:{id_of(1)}", "--target", f"sha256:{id_of(1)}")
    machine.run("attest", "withdrawal", *target, "--reason", "safety", "--since", "2026-01-01", "-o", file)
    sponsor, kept = next(iter(network.relays.values())), []
    censor = Interfering(lambda request, forward: kept.append(request.content) or withhold(request, forward))
    with Client(publisher=machine.folder, transport=censor) as client:
        (receipt,) = client.submit_encoded([file.read_bytes()])
    assert machine.run("publisher", "status", "--json", status=2).json["withheld"] == [*receipt.ids]

    url, other = move(network, machine)
    assert machine.run("publisher", "join", url, "--json").json["resent"] == [*receipt.ids]
    with Client(publisher=machine.folder) as client:
        index = client.follow(receipt.submission).index(0)
    wait_until(lambda: published_size(sponsor) > index)
    with Client(str(sponsor.config_path)) as late:  # the first sponsor now logs its copy too
        copy = late.submit_encoded(kept, wait=True, as_is=True)[0].index(0)
    _, withdrawal = logged(network, machine, at_least=copy + 1)
    assert (withdrawal.index, withdrawal.credit.seq, withdrawal.credit.name) == (index, 1, f"censored@{other.name}")
    assert machine.run("publisher", "status", "--json").json["withheld"] == []


@pytest.mark.unit
def test_attack_a_sponsors_mark_refuses_the_releases_of_a_thief_of_the_root_key(network, tmp_path):
    machine, (url, sponsor) = (
        Machine.admitted(tmp_path / "home", network, "root-stolen"),
        next(iter(network.relays.items())),
    )
    folder, node = PublisherFolder.read(machine.folder), ("--node", sponsor.config_path)

    def publish(name):
        done = machine.run(
            "publish", save_model(tmp_path / name, name), "--name", f"{name}@1", "--license", "MIT", "--json"
        )
        return done.json["attestations"][-1]["log_index"]

    def verify(name, status):
        arguments = ("verify", tmp_path / name, "--publisher", folder.id.hex(), "--log", url, "--json")
        return machine.run(*arguments, status=status).stdout

    publish("before-theft")
    stolen_at = machine.run("publisher", "keys", "--rotate", "--json").json["key_set_index"]
    evil = publish("by-thief")
    machine.run("publisher", "suspend", "root-stolen", *node)
    assert '"suspended"' in verify("by-thief", 1)

    mark = ("publisher", "suspend", "root-stolen", *node, "--compromised-from")
    refused = [{"index": evil, "type": "release", "title": "by-thief@1"}]
    for dry_run in (("--dry-run",), ()):
        assert "RELAY-10" in machine.run(*mark, 10**9, *dry_run, status=2).stderr
        assert "name-compromised" not in verify("by-thief", 1)
        assert machine.run(*mark, stolen_at, *dry_run, "--json").json["refused"] == refused
    assert "by-thief@1" in machine.run(*mark, evil + 1).stdout  # a later index does not narrow the mark
    assert "name-compromised" in verify("by-thief", 1)
    assert "name-compromised" not in verify("before-theft", 1)

    machine.run("publisher", "resume", "root-stolen", *node)
    publish("after-theft")
    machine.run("publisher", "quota", "root-stolen", 50, *node)
    assert "name-compromised" in verify("by-thief", 1)
    assert "suspended" not in verify("after-theft", 0)
    verify("before-theft", 0)


def test_a_publisher_moves_after_its_sponsor_is_gone_and_withdraws_a_model(own_network, tmp_path):
    """This stops the first sponsor, so it comes last."""
    machine, model = Machine.admitted(tmp_path / "home", own_network, "mover"), save_model(tmp_path / "model", "mover")
    machine.run("publish", model, "--name", "mover@1", "--license", "MIT")
    *_, release = logged(own_network, machine)
    config = str(next(iter(own_network.relays.values())).config_path)
    gone = [child for child in psutil.Process().children(recursive=True) if config in child.cmdline()]
    assert len(gone) == 2
    for process in gone:
        process.kill()
    assert "--via" in machine.run("publisher", "keys", "--rotate", status=2).stderr

    url, other = move(own_network, machine)
    reader, name = Machine(tmp_path / "reader"), release.credit.publisher.hex()
    verify = ("verify", model, "--policy", own_network.policy_path, "--publisher", name, "--log", url)
    reader.run(*verify)
    reason = ("--reason", "safety", "--since", "2026-01-01")
    machine.run("attest", "withdrawal", "--about", release.index, *reason, "--node", url, "--wait")
    *_, withdrawal = logged(own_network, machine)
    assert (withdrawal.author, withdrawal.credit.name) == (release.author, f"mover@{other.name}")
    assert withdrawal.credit.seq == release.credit.seq + 1
    assert "withdr" in "".join(reader.run(*verify, status=1)[1:]).lower()

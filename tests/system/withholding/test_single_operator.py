"""A single operator withholds entries that its own node depends on, and restores its log from before a notice."""

import json
import shutil
from contextlib import ExitStack, contextmanager

import httpx2
import pytest

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import STATEMENT_START
from glasslog.publishers.request import encode_request
from glasslog_host.files.genesis_file import load_genesis
from glasslog_node.config import load_config
from glasslog_store import Store
from node.relay_world import note
from support.long_log import serve_folder
from support.published_models import save_model
from support.publishers import FakePublisher
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until
from system.withholding import rig
from system.withholding.rig import find_in_files

pytestmark = pytest.mark.fork_server


@contextmanager
def run_services(log):
    with ExitStack() as stack:
        for command in ("run", "serve-public"):
            process = log.start("node", command, "--node", log.config)
            stack.callback(process.communicate)
            stack.callback(process.terminate)
        log.wait_for_relay()
        yield


def submit(log, description):
    (log.top / "entry.json").write_text(json.dumps(rig.make_dataset("corpus", description)))
    return log.run_json("log", "submit", "entry.json", "--wait")["runs"][0]["index"]


def list_attestations(log):
    with Store.open(log.folder / "data", readonly=True) as store:
        leaves = enumerate(store.leaves(0, store.size))
        return {index: leaf for index, leaf in leaves if leaf.startswith(STATEMENT_START)}


def test_a_sponsor_relays_the_next_envelope_after_a_withheld_one(tmp_path):
    """WH6."""
    log, word = init_log(tmp_path), rig.make_word()
    settings = load_config(log.config)
    publisher = FakePublisher(f"alice@{log.name}", load_genesis(settings.genesis).hash)
    client = httpx2.Client(base_url=f"http://{settings.http.public_bind}", timeout=PATIENCE, trust_env=False)

    def relay(envelope):
        return client.post(
            "/v1/relay", content=encode_statement(envelope), headers={"content-type": "application/cbor"}
        )

    def publish(envelope):
        response = relay(envelope)
        assert response.status_code == 202, response.text
        return client.get(f"{response.headers['location']}?wait=published").json()["runs"][0]["index"]

    with run_services(log), client:
        log.run("publisher", "admit", encode_request(publisher.key_set()), "--node", log.config)
        withheld = publisher.envelope(rig.attest_dataset("corpus", word))
        index = publish(withheld)
        assert find_in_files([word.encode()], log.folder / "data")
        log.run(*rig.make_command(log.config, index))
        log.wait_for_relay()
        assert publish(publisher.envelope(note(1))) > index

        relay(withheld)  # as a publisher does that has missed the response
        assert publish(publisher.envelope(note(2))) > index
    assert find_in_files([word.encode()], log.folder) == []


def test_a_node_runs_on_without_any_attestation_that_it_had(tmp_path):
    """WH10: also its own declarations and an admission, but not a notice that it needs (WH2)."""
    log = init_log(tmp_path)
    with run_services(log):
        log.admit_publisher("alice")
        log.run(*rig.make_command(log.config, submit(log, "first")))
        earlier = list_attestations(log)
        assert "WITHHOLD-02" in log.run(*rig.make_command(log.config, max(earlier)), status=2)
        del earlier[max(earlier)]
        assert len(earlier) >= 2
        for index in earlier:
            log.run(*rig.make_command(log.config, index))
        assert earlier.keys().isdisjoint(list_attestations(log))
        refused = log.run("publisher", "suspend", "alice", "--node", log.config, status=2)
        assert "unless it withholds that admission" in refused
    submit(log, "later")
    with log.start("node", "check", "--scrub", "--node", log.config) as check:  # its status also depends on NTP
        assert "no damage" in check.stdout.read()


def test_an_order_outlasts_a_restore_that_loses_its_notice_and_can_be_lifted(tmp_path):
    """WH9 and WH11."""
    log, word = init_log(tmp_path), rig.make_word()
    data, index = log.folder / "data", submit(log, word)
    log.run("node", "backup", "backup")
    for number in range(5):  # the lost notice is then beyond those that are logged after the restore
        submit(log, f"lost {number}")
    log.run(*rig.make_command(log.config, index))
    wait_until(lambda: not log.list_nodes())
    for lost in set(log.folder.glob("data*")) - {log.folder / "data.withheld"}:
        shutil.rmtree(lost) if lost.is_dir() else lost.unlink()

    restored = log.run("node", "restore", "backup", "--yes", "--node", log.config)
    assert find_in_files([word.encode()], log.folder) == []
    assert find_in_files([word.encode()], tmp_path / "backup")
    assert "glasslog node withhold" in restored
    log.run(*rig.make_command(log.config, index))
    assert rig.list_notices(data, index) == [(log.name, "withhold")]

    wait_until(lambda: not log.list_nodes())
    log.run("log", "mirror", "export", "rescue", "--log", "backup")
    with serve_folder(tmp_path / "rescue") as rescue:
        (log.folder / "copies").write_text(f"rescue {rescue.url}\n")
        log.run(*rig.make_command(log.config, index, "--lift"))
    assert find_in_files([word.encode()], data)


def test_an_author_can_withdraw_whatever_is_withheld(tmp_path):
    """WH5."""
    log = init_log(tmp_path)
    for name, *options in (("base",), ("tuned", "--base", "base"), ("other",)):
        save_model(tmp_path / name, name)
        log.run("publish", name, "--name", f"{name}@1", "--license", "MIT", *options)

    def withhold_newest(kind, position):
        entries = log.run_json("log", "list", "--type", kind)["entries"]
        log.run(*rig.make_command(log.config, entries[position]["index"]))

    withhold_newest("model", 1)
    withhold_newest("release", 0)
    said = log.run("withdraw", "base@1", "--reason", "safety", "--yes")
    assert "cannot take account of the log's withheld entries" in said
    assert "reason: safety" in log.run("verify", "base", "--publisher", log.name, status=1)
    for title in ("tuned@1", "other@1"):  # the name is in the model's attestation, and the version in the release
        said = log.run("withdraw", title, "--reason", "safety", "--yes", status=2)
        assert "unless that is among the log's withheld entries" in said
        assert "glasslog attest withdrawal" in said

"""How `glasslog monitor` verifies a log, reports its health, and delivers alerts (MN1 to MN3, MN9 to MN11)."""

import json
import shlex
import shutil
import sqlite3
import sys
from contextlib import closing
from dataclasses import replace

import pytest

from explorer.indexed_logs import grow
from explorer.mirrors import write_mirror
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.tiles import entries_path
from glasslog.ledger.entry import number_entry
from glasslog_api.monitor import following, sinks
from glasslog_host.files.locks import hold_lock
from support.audit_ledger import LAB, ORIGIN, OTHER_LAB, flip, make_author, make_statement, make_validator
from support.claims_ledger import root
from support.command_line import run_cli
from support.long_log import serve_folder
from support.monitored_log import MonitoredLog, model, withdraw
from support.web_server import Reply, serve

ME = ("--me", LAB)
SECRET = "T0KEN-in-the-path"


@pytest.fixture
def log(tmp_path):
    return MonitoredLog(tmp_path, governs=True)


def fill(log, size):
    filler = make_statement(0)
    grow(log.world, size, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))


@pytest.mark.extended
def test_cost_is_that_of_the_new_entries(log, monkeypatch):
    log.add(LAB, tuned := model("tuned"))
    fill(log, 20_000)
    log.world.change(renew=[LAB])
    fill(log, 40_000)
    log.publish()
    monkeypatch.setattr(following, "READ_SECONDS", 0)  # save the progress at each height
    watch = ("--depends-on", root("tuned").hex(), "--ignore", "members")
    with serve_folder(log.site) as served:
        first = log.check(*watch, log=served.url)
        assert (first.status, first.errors.count("Read ") > 3) == (0, True)
        whole, served.sent, served.paths = served.sent, 0, []
        (at,) = log.add(LAB, withdraw(tuned))
        log.publish()
        assert log.check(*watch, log=served.url).found == [("withdrawal", at)]
        assert [path for path in served.paths if "entries" in path] == [entries_path(156, 67)]
        assert whole > 8_000_000
        assert served.sent < 80_000
        served.paths = []
        assert log.check(*watch, *ME, log=served.url).status == 5  # a new watch reads nothing again
        assert [path for path in served.paths if "entries" in path] == [entries_path(156, 67)]


def test_reconfigurations_are_followed_and_reported(log):
    assert log.monitor(*ME).status == 0
    log.world.change([make_validator(4, governs=True), make_author("lab-l.example")], renew=[OTHER_LAB])
    ended = len(log.world.leaves) - 1
    (at,) = log.add(LAB, model("later"))
    log.publish()
    log.policy.write_bytes(log.world.policy.format())  # the user has updated it meanwhile
    assert log.check(*ME, log=log.site / "away").found == [("unreadable", None)]
    run = log.check(*ME)
    assert run.found == [("members", ended), ("name", ended), ("own-entry", at)]
    assert f"joined: institute-4.example, lab-l.example; with new keys: {OTHER_LAB}" in run.alerts[0]["text"]


@pytest.mark.parametrize("damage", ["withheld", "altered"])
def test_copy_that_withholds_or_alters_entries_is_reported_and_nothing_is_skipped(log, damage):
    (at,) = log.add(LAB, model("hidden"))
    fill(log, 600)
    log.publish()
    bundle = log.site / entries_path(0)
    if damage == "withheld":
        bundle.unlink()
        bundle = log.site / entries_path(1)
    bundle.write_bytes(flip(bundle.read_bytes(), 100))
    run = log.check(*ME)
    assert (run.status, run.found) == (3, [("unreadable", None)])
    assert log.check(*ME)[:2] == (3, [])
    assert log.monitor(*ME).found == [("own-entry", at), ("recovered", None)]


def test_gap_in_the_middle_is_read_from_another_copy(log, tmp_path):
    fill(log, 300)
    (at,) = log.add(LAB, model("hidden"))
    fill(log, 600)
    log.publish()
    shutil.copytree(log.site, tmp_path / "other")
    (log.site / entries_path(1)).unlink()
    run = log.check(*ME, "--against", tmp_path / "other")
    assert (run.status, run.found) == (3, [("own-entry", at), ("unreadable", None)])
    assert "MIRROR-01" in run.alerts[1]["text"]


def test_checkpoint_without_a_quorum_is_not_read(log):
    log.add(LAB, model("unconfirmed"))
    log.world.publish(signers=[0, 1])
    write_mirror(log.world, log.site)
    run = log.check(*ME)
    assert (run.status, run.found) == (3, [("unreadable", None)])


def test_stale_log_is_not_good_news(log):
    log.publish()
    state = log.world.state
    old = log.world.sign_note(Checkpoint(ORIGIN, state.size, state.root), earlier=10**9)
    (log.site / "checkpoint").write_bytes(old)
    assert log.check("--max-age", 9 * 10**8).found == [("stale", None)]
    again = log.check("--max-age", 9 * 10**8)
    assert (again.status, again.alerts, "unreadable or stale" in again.errors) == (3, [], True)
    assert log.monitor("--max-age", 9 * 10**8).found == [("recovered", None)]


def test_lagging_copy_is_no_fork_but_is_not_enough(log, tmp_path):
    log.publish()
    shutil.copytree(log.site, behind := tmp_path / "behind")
    log.add(LAB, model("new"))
    assert log.monitor("--against", behind) == (0, [], "")
    alone = log.check(log=behind)
    assert (alone.status, "LIGHT-05" in alone.alerts[0]["text"]) == (3, True)


@pytest.mark.parametrize(("entries", "is_alone"), [(1, False), (2, False), (3, False), (3, True), (1, True)])
def test_fork_is_reported_with_its_evidence_and_ends_the_monitor(log, tmp_path, entries, is_alone):
    twin = MonitoredLog(tmp_path / "twin", governs=True)
    log.add(LAB, model("a"), model("b"))
    twin.add(LAB, *[model(f"other {number}") for number in range(entries)])
    twin.publish()
    assert log.monitor().status == 0
    run = log.check(log=twin.site) if is_alone else log.check("--against", twin.site)
    assert (run.status, run.found) == (1, [("fork", None)])
    command = run.alerts[0]["text"].rpartition("glasslog ")[2].partition(", where")[0]
    compared = run_cli(*[log.site if word == "LOG" else word for word in shlex.split(command)])
    assert (compared.returncode, "culprit" in compared.stdout) == (1, True)
    later = log.check()
    assert (later.status, later.alerts, "MONITOR-08" in later.errors) == (1, [], True)


def test_signed_log_that_breaks_a_rule_is_reported(log):
    log.world.forge_height([], change=lambda ending: replace(ending, block_count=7))
    run = log.monitor()
    assert (run.status, run.found) == (1, [("broken", None)])


def test_state_belongs_to_one_process_version_and_network(log, tmp_path):
    assert log.monitor().status == 0
    with hold_lock(log.state / "lock", wait=False):
        assert "MONITOR-01" in log.check().errors
    other = MonitoredLog(tmp_path / "other", validators=5)
    other.state = log.state
    refused = other.monitor()
    assert (refused.status, refused.alerts, "MONITOR-03" in refused.errors) == (2, [], True)
    with closing(sqlite3.connect(log.state / "alerts.sqlite")) as database:
        database.execute("PRAGMA user_version = 2")
    assert "has version 2" in log.check().errors
    (log.state / "alerts.sqlite").write_bytes(b"damaged" * 1000)
    assert log.check().errors.startswith("MONITOR-02")


def test_index_of_other_software_is_rebuilt_without_repeating_alerts(log):
    log.add(LAB, model("first"))
    assert log.monitor(*ME).status == 5
    with closing(sqlite3.connect(log.state / "index.sqlite")) as database, database:
        database.execute("UPDATE setting SET value = 'other' WHERE name IN ('software', 'scan')")
    (at,) = log.add(LAB, model("second"))
    assert log.monitor(*ME).found == [("own-entry", at)]


def write_webhook(folder, text):
    (path := folder / "webhook").write_text(text)
    path.chmod(0o600)
    return "--webhook-file", path


def test_failing_webhook_loses_nothing_and_holds_up_no_other_sink(log, tmp_path):
    for number in range(5):
        log.add(LAB, model(f"$(touch {tmp_path}/injected); {number}"))
    received = tmp_path / "received"
    command = shlex.join([sys.executable, "-Sc", f"open({str(received)!r}, 'a').write(input() + chr(10))"])
    with serve(lambda _path, before: Reply(500 if before < 3 else 204)) as (url, asked):
        sinks = (*write_webhook(tmp_path, f"{url}/{SECRET}\nAuthorization: Bearer {SECRET}\n"), "--exec", command)
        run = log.monitor(*ME, *sinks)
        assert (run.status, len(run.alerts), "it answered 500" in run.errors) == (75, 5, True)
        assert [json.loads(line) for line in received.read_text().splitlines()] == run.alerts
        assert "alerts wait for the webhook" in log.check(*ME).errors
        assert log.check(*ME, *sinks) == (5, [], "")
        assert asked == [f"/{SECRET}"] * 8
        assert log.check(*ME, *sinks) == (0, [], "")
    assert not (tmp_path / "injected").exists()
    assert SECRET not in run.errors
    assert all(SECRET.encode() not in path.read_bytes() for path in log.state.iterdir())


@pytest.mark.parametrize(("pause", "status", "requests"), [("0", 5, 4), ("600", 75, 1)])
def test_webhook_gets_no_request_before_its_retry_after(log, tmp_path, pause, status, requests):
    for number in range(3):
        log.add(LAB, model(f"model {number}"))
    with serve(lambda _path, before: Reply(204) if before else Reply(429, headers={"retry-after": pause})) as (
        url,
        asked,
    ):
        assert log.monitor(*ME, *write_webhook(tmp_path, url)).status == status
    assert len(asked) == requests


def test_alert_that_is_always_refused_holds_up_no_other(log, tmp_path):
    for name in ("bad 1", "bad 2", "bad 3", "good"):
        log.add(LAB, model(name))
    script = f"line = input(); assert 'good' in line; open({str(tmp_path / 'received')!r}, 'x')"
    for _ in range(2):
        assert log.monitor(*ME, "--exec", shlex.join([sys.executable, "-Sc", script])).status == 75
    assert (tmp_path / "received").exists()


def test_command_that_hangs_is_ended(log, monkeypatch):
    monkeypatch.setattr(sinks, "DELIVERY_SECONDS", 0.1)
    log.add(LAB, model("one"))
    run = log.monitor(*ME, "--exec", "sleep 600")
    assert (run.status, len(run.alerts), "ran for more than" in run.errors) == (75, 1, True)


@pytest.mark.parametrize(
    "text", ["", f"ftp://127.0.0.1/{SECRET}", f"http://me:{SECRET}@127.0.0.1/", f"http://127.0.0.1/\n{SECRET}"]
)
def test_malformed_webhook_file_is_refused_without_quoting_it(log, tmp_path, text):
    run = log.check(*write_webhook(tmp_path, text))
    assert (run.status, "MONITOR-05" in run.errors, SECRET in run.errors) == (2, True, False)


@pytest.mark.parametrize("form", ["{url}/?token={secret}", "http://me:{secret}@{host}"])
def test_secret_in_the_logs_url_reaches_no_alert(log, form):
    with serve(lambda _path, _before: Reply(404)) as (url, asked):
        run = log.check(log=form.format(url=url, host=url.removeprefix("http://"), secret=SECRET))
    assert (run.status, run.alerts, SECRET in run.errors, asked) == (2, [], False, [])


def test_public_webhook_file_and_unknown_command_are_refused(log, tmp_path):
    option, path = write_webhook(tmp_path, "")
    path.chmod(0o644)
    assert "Next: chmod 600" in log.check(option, path).errors
    assert all("MONITOR-06" in log.check("--exec", line).errors for line in ("", "'open", str(tmp_path / "absent")))

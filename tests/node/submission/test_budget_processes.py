"""A lab of real nodes spends its byte budget, and still withdraws at once (S11, S12).

With `-s`, the test prints how long each withdrawal took.
"""

import json
import signal
import subprocess
import time
from pathlib import Path

import httpx2
import pytest

import glasslog
from glasslog.encoding.statement import encode_statement, from_json
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_host.http.http_routes import NO_TLS
from glasslog_lab.client import Client, ClientError
from glasslog_reader.light import LightClient
from glasslog_trials.testnet import new_testnet
from node.submission.test_rejection_processes import reconfigure
from support.command_line import COMMAND, run_cli
from support.consortium import Consortium, make_statement, succeed
from support.older_rules import with_rules
from support.published_models import save_model
from support.waiting import PATIENCE, wait_until

QUOTA = 32_768  # a block has 28 items of the bulk, and the budget pays for one every 30 s


@pytest.fixture
def network(tmp_path, monkeypatch):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as consortium:
        for name in (*consortium.validators, consortium.lab):
            consortium.start(name)
        consortium.wait_for_epoch(2)
        reconfigure(consortium, "--quota", f"{consortium.lab}=4096,{QUOTA}")
        yield consortium


def make_bulk(name, count):
    padding = {"predicate": {"padding": "." * 900}}
    return [from_json(json.dumps(make_statement(name, number) | padding)) for number in range(count)]


def withdraw(target):
    digest = {STATEMENT: statement_id(target)}
    withdrawal = Withdrawal(target=Resource(digest=digest), reason="error", since="2027-01-01")
    return withdrawal.statement(Subject("mistake", digest))


def limit_queue(network, entries):
    """Kill the lab's node, and start it with this limit."""
    network.stop(network.lab, signal.SIGKILL)
    config = network.config(network.lab)
    config.write_text(config.read_text().replace("[http]\n", f"[http]\nspool_entries_max = {entries}\n"))
    network.start(network.lab)
    wait_until(lambda: network.status(network.lab).get("budget_wait_seconds"))


def test_withdrawals_pass_the_bulk_of_a_spent_budget_and_all_of_it_is_logged_once(network, tmp_path):
    lab, node = network.lab, str(network.config(network.lab))
    bulk = make_bulk("bulk", 2_000)
    with Client(node) as client:
        receipts = client.submit(bulk)
    wait_until(lambda: network.status(lab)["budget_wait_seconds"] > 600 and network.status(lab)["spooled"] < 1_250)

    # A release waits behind the bulk, and says so.
    model = save_model(tmp_path / "model", "mistake")
    release = "--name", "toy@1", "--license", "MIT", "--node", node, "--policy", "policy"
    words = [*COMMAND, "publish", model, *release, "--timeout", "2"]
    late = subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert "PUBLISH-08" in late.stderr
    assert "note: the node's byte budget is spent, and the submission fits in about" in late.stderr
    assert "the node logs them by itself" in late.stderr
    assert "the byte budget is spent" in succeed("node", "status", "--node", node).stdout
    wait_until(lambda: not network.status(lab)["oldest_submission_seconds"])
    status = network.status(lab)
    assert (status["ready"], status["causes"]) == (True, [])

    # The reason `error` has effect only on earlier entries.
    began = time.monotonic()
    succeed("withdraw", "toy@1", "--reason", "error", "--yes", "--node", node, "--policy", "policy")
    print(f"\nwithdrawing a waiting release took {time.monotonic() - began:.1f} s")  # noqa: T201 - see above
    verdict = run_cli(
        "verify", model, "--publisher", lab, "--log", network.url(network.validators[0]), "--policy", "policy"
    )
    assert verdict.returncode == 1, verdict
    assert "withdrawn" in verdict.stderr

    # A pipeline's spool has a withdrawal behind bulk, which the node's full queue refuses.
    limit_queue(network, 1_000)
    spooled = make_bulk("spooled", 20)
    with Client(spool=Path("spool")) as offline:
        offline.submit(spooled)
        (mixed,) = offline.submit([*make_bulk("beside", 1), withdraw(bulk[-1])])
    began = time.monotonic()
    with Client(node, spool=Path("spool"), patience=1) as client, pytest.raises(ClientError, match="SUBMIT-02") as full:
        client.send_spool()
    assert "the node took the spool's withdrawals" in full.value.fact
    wait_until(lambda: "bulk 1999" in network.count_logged(network.validators[0]))
    print(f"a withdrawal from a spool took {time.monotonic() - began:.1f} s")  # noqa: T201 - see above
    assert "bulk 1900" not in network.count_logged(network.validators[0])

    # A larger quota pays for the rest sooner.
    network.change(network.validators[0], "propose", "--quota", f"{lab}=4096,1048576", "-o", "shown")
    shown = succeed("network", "change", "show", "shown").stdout
    assert "The byte budgets add up to 1.40 Mbit/s" in shown
    assert "160 MiB, take 2 min at 10 Mbit/s and 14 s at 100 Mbit/s" in shown
    reconfigure(network, "--quota", f"{lab}=4096,1048576")
    wait_until(lambda: not network.status(lab).get("spooled", 1))
    network.stop(lab, signal.SIGKILL)
    network.start(lab)
    network.wait_for_epoch(4)
    succeed("log", "submit", "spool", "--wait", "--node", node)
    names = [statement["subject"][0]["name"] for statement in (*bulk, *spooled)]
    assert network.count_logged(lab) == dict.fromkeys([*names, "beside 0"], 1)

    verifier = LightClient.open("seen", policy="policy")
    verifier.update(network.url(lab))

    def prove(receipt, position):
        url = f"{network.url(lab)}/v1/submissions/{receipt.submission}/bundles/{position}"
        return verifier.verify(httpx2.get(url, verify=NO_TLS).content)

    target, passed = (prove(receipts[-1], len(receipts[-1].ids) - back) for back in (1, 2))
    beside, withdrawal = (prove(mixed, position) for position in (0, 1))
    assert encode_statement(target.statement) == encode_statement(bulk[-1])
    assert encode_statement(withdrawal.statement) == encode_statement(withdraw(bulk[-1]))
    assert target.index < withdrawal.index < passed.index < beside.index
    assert glasslog.audit(network.url(network.validators[1]), policy="policy").to_dict()["verdict"].lower() == "intact"


@pytest.mark.parametrize("rules", [1, 3, 4])
def test_node_check_reports_older_rules_as_a_problem(tmp_path, rules):
    testnet = with_rules(new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000), rules)
    checks = json.loads(run_cli("node", "check", "--json", "--node", testnet.nodes[0].config_path).stdout)["checks"]
    [found] = [check for check in checks if check["what"] == "rules"]
    assert found["well"] is (rules == 4)
    if rules < 4:
        assert (found["code"], "halt the log" in found["fact"]) == ("RULES-02", True)
        assert "network change propose" in found["next"]

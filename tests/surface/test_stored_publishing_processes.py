"""A stored network with relays continues today, and so do its labs and publishers with their stored files."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import httpx2
import pytest

from glasslog_host.http.http_routes import NO_TLS
from glasslog_trials import testnet as testnets
from support.running_testnet import wait_until_idle
from support.waiting import PATIENCE, wait_until
from surface.stored import find_releases, make_cases, run_network
from surface.stored_commands import run_commands
from surface.stored_operator import run_as_operator
from surface.stored_user import OFFLINE, POLICY, PUBLISH, PUBLISHER, StoredUser
from surface.test_stored_demo_processes import use_network

SPONSOR = "--node ../network/institute-de.example/config.toml"
OWNER = "--node ../network/lab-2.example/config.toml"
EXAMINER = "--node ../network/institute-fr.example/config.toml"
COMMANDS = f"""
    0 node ready {SPONSOR}
    0 node token add spare --scope submit --expires 90d -o made/spare.token {SPONSOR}
    0 node token revoke spare {SPONSOR}
    0 [lab] publish base --name again@1 {PUBLISH} --proof made/planned.proof --dry-run
    0 [lab] publish outputs/checkpoint-6 --name early@1 {PUBLISH} --proof made/early.proof
    2 [lab] publish outputs/checkpoint-6 --name tuned@1 {PUBLISH} --proof made/refused.proof
    0 watermark copy master --recipient Acme -o made/acme --vault vault --institute institute-de.example {OWNER}
    0 watermark receipt made/acme -o made/acme.receipt {EXAMINER}
    0 publisher new visitor --sponsor {{sponsor}} {POLICY}
    2 [newcomer] publisher status {POLICY}
    0 publisher admit {{request}} {SPONSOR}
    0 publisher suspend newcomer {SPONSOR}
    0 publisher resume newcomer {SPONSOR}
    0 publisher quota newcomer 500 {SPONSOR}
    0 [newcomer] publish retired --name adopted@1 {PUBLISH} --proof made/adopted.proof
    0 [newcomer] publisher status
    0 [newcomer] publisher keys --add made/newcomer.secret
    0 [newcomer] publisher keys
    0 publisher import made/newcomer.secret --context second
    0 [newcomer] publisher join {{other}}
"""


def find_relays(testnet: testnets.Testnet) -> list[str]:
    """Return the URLs of the two relays, the sponsor's first, once both answer. They start after their nodes."""

    def answers(url: str) -> bool:
        with suppress(httpx2.TransportError):
            return httpx2.get(f"{url}/v1/relay", timeout=PATIENCE, verify=NO_TLS, trust_env=False).is_success
        return False

    relays = sorted(testnet.relays, key=lambda url: testnet.relays[url].name)
    for url in relays:
        wait_until(partial(answers, url))
    return relays


@pytest.fixture(scope="module", params=make_cases(find_releases("stored", since="0.3.0")))
def user(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> StoredUser:
    return StoredUser(request.param, tmp_path_factory.mktemp("network"))


@pytest.fixture(scope="module", autouse=True)
def network(user: StoredUser) -> Iterator[testnets.Testnet]:
    with run_network(user.root / "network") as testnet:
        find_relays(testnet)
        yield testnet


def test_node_takes_submissions_and_serves_stored_entries(user: StoredUser, network: testnets.Testnet) -> None:
    use_network(user.root, network, user.recorded["places"])


def test_stored_admission_request_is_admitted_and_the_stored_token_publishes(
    user: StoredUser, network: testnets.Testnet
) -> None:
    sponsor, other = find_relays(network)
    request = (user.folder / "newcomer.request").read_text()
    wait_until(lambda: user.run(f"node ready {SPONSOR}", status=None).returncode == 0)
    run_commands(user.folder, COMMANDS, sponsor=sponsor, other=other, request=request)


def test_publishing_again_from_stored_settings_and_records_gives_the_same_release(user: StoredUser) -> None:
    """The name, licences and contact come from ``glasslog.toml``, and the run and its data from the records folder."""
    user.run(f"publish tuned --timeout {PATIENCE:.0f}", context="lab")
    release = user.ask("verify tuned --publisher lab-1.example --require run", context="auditor")["release"]
    assert release["attestation"] == user.expected["member"]["attestation"]


def test_publisher_sends_what_its_journal_kept_and_publishes_more(user: StoredUser) -> None:
    def list_names() -> list[str]:
        listed = user.ask(f"log list --author {PUBLISHER} --type model", context="acme")
        return [entry["subject"] for entry in listed["entries"]]

    assert "unsent" not in list_names()
    user.run(f"publish sponsored --name sponsored@2 {PUBLISH} --proof second.proof", context="acme")
    user.run(f"verify sponsored --proof second.proof --publisher {PUBLISHER} --name sponsored@2 {OFFLINE}")
    assert list_names().count("unsent") == 1
    user.run("publisher status", context="acme")


def test_ci_secret_publishes_from_a_new_machine(user: StoredUser, network: testnets.Testnet, tmp_path: Path) -> None:
    sponsor, _ = find_relays(network)
    model, proof = user.folder / "sponsored", tmp_path / "ci.proof"
    # The secret has the relay's address, whose port has changed since.
    run_as_operator(tmp_path, f"publisher import {user.folder / 'ci.secret'} --sponsor {sponsor} --context ci")
    run_as_operator(tmp_path, f"publish {model} --name from-ci@1 {PUBLISH} --proof {proof}", context="ci")
    run_as_operator(tmp_path, "publisher status", context="ci")
    publisher_id = user.expected["publisher"]["publisher_id"]
    user.run(f"verify sponsored --proof {proof} --publisher {publisher_id} --name from-ci@1 {OFFLINE}")


def test_root_key_adds_a_signing_key(user: StoredUser) -> None:
    before = user.ask("publisher keys", context="acme")["keys"]
    user.run("publisher keys --add more.secret --root acme-root.key", context="acme")
    assert len(user.ask("publisher keys", context="acme")["keys"]) == len(before) + 1


def test_vault_rebuilds_the_same_watermarked_copy(user: StoredUser) -> None:
    options = f"--vault vault --institute institute-de.example {OWNER}"
    user.run(f"watermark copy master --recipient Borealis -o for-borealis {options}")
    rebuilt, leaked = (user.folder / name / "model.safetensors" for name in ("for-borealis", "leaked"))
    assert rebuilt.read_bytes() == leaked.read_bytes()


def test_log_continues_from_what_was_stored(user: StoredUser, network: testnets.Testnet) -> None:
    user.run("log submit ../secret.json --key continued --wait", context="lab")
    wait_until_idle(network)
    audited = user.ask("audit --against ../replica", context="auditor")
    assert audited["published"] > user.recorded["audit"]["size"]
    assert [comparison["contradicts"] for comparison in audited["comparisons"]] == [False]

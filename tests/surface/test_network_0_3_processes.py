"""A network that ran 0.3.0 continues with today's code, and so do its labs and publishers with their stored files."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog_trials import testnet as testnets
from support.running_testnet import wait_until_idle
from support.waiting import PATIENCE
from surface.changed import list_unexplained
from surface.outputs_0_3 import OWNER, POLICY, PUBLISH, PUBLISHER, describe_live, find_relays, run_as_user
from surface.recording import describe_network, load_released
from surface.stored import SINCE_0_3, run_network
from surface.stored_user import StoredUser


@pytest.fixture(scope="module", params=SINCE_0_3)
def user(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> StoredUser:
    return StoredUser(request.param, tmp_path_factory.mktemp("network"))


@pytest.fixture(scope="module", autouse=True)
def network(user: StoredUser) -> Iterator[testnets.Testnet]:
    with run_network(user.root / "network") as testnet:
        find_relays(testnet)
        yield testnet


def test_node_answers_as_released(user: StoredUser, network: testnets.Testnet) -> None:
    answers = describe_network(user.root, network, user.recorded["places"])
    assert list_unexplained(user.release, load_released(user.release)["network"], answers, "network") == []


def test_publishing_commands_and_relay_answer_as_released(user: StoredUser, network: testnets.Testnet) -> None:
    """This also admits the stored admission request, and publishes with the stored named token."""
    answers = describe_live(user.folder, network)
    assert list_unexplained(user.release, load_released(user.release)["network_0_3"], answers, "network_0_3") == []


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
    user.run(f"verify sponsored --proof second.proof --publisher {PUBLISHER} --name sponsored@2 {POLICY}")
    assert list_names().count("unsent") == 1
    user.run("publisher status", context="acme")


def test_ci_secret_publishes_from_a_new_machine(user: StoredUser, network: testnets.Testnet, tmp_path: Path) -> None:
    sponsor, _ = find_relays(network)
    model, proof = user.folder / "sponsored", tmp_path / "ci.proof"
    # The secret has the relay's address, whose port has changed since.
    run_as_user(tmp_path, f"publisher import {user.folder / 'ci.secret'} --sponsor {sponsor} --context ci")
    run_as_user(tmp_path, f"publish {model} --name from-ci@1 {PUBLISH} --proof {proof}", context="ci")
    run_as_user(tmp_path, "publisher status", context="ci")
    publisher_id = user.expected["publisher"]["publisher_id"]
    user.run(f"verify sponsored --proof {proof} --publisher {publisher_id} --name from-ci@1 {POLICY}")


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

"""Other people's SCITT clients against a real network: pycose writes, pyscitt submits, scitt-cose and cwt judge.

If a client cannot be installed, its test says so.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import httpx2
import pytest

from glasslog.scitt.receipt import CoseReceipt
from glasslog.scitt.receipt_keys import decode_key_set, parse_keyring
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog_host.keys.key_files import decode_token, read_private_file
from glasslog_trials import testnet as testnets
from node.scitt_world import signed_statement
from support.command_line import COMMAND, run_cli
from support.cose_libraries import find_judges, judge, make_statement
from support.running_testnet import run_testnet, wait_for_replicas
from support.third_party_clients import clean_env, make_environment, run_python
from support.waiting import PATIENCE, wait_until

COSE = "application/cose"
PYSCITT = "pyscitt==0.15.0"
SIGN = """
import sys
from pyscitt import crypto
private, _ = crypto.generate_keypair("ec")
signer = crypto.Signer(private, issuer="did:web:lab.example", kid="k")
sys.stdout.write(crypto.sign_json_statement(signer, {"model": "x"}, feed="model:x", cwt=True).hex())
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testnets.Testnet]:
    # Not the shared network: two nodes are configured differently, and one test replaces a receipt key.
    with run_testnet(tmp_path_factory.mktemp("scitt") / "t", configure) as running:
        yield running


def configure(made: testnets.Testnet) -> None:
    """Let the lab take statements without its token, and one validator serve the public."""
    add_http(made.labs[0], "scitt_without_token = true")
    add_http(made.validators[0], f'public_bind = "unix:{made.folder}/public"')


def add_http(node: testnets.TestnetNode, line: str) -> None:
    text = node.config_path.read_text()
    node.config_path.write_text(text.replace('token_file = "token"', f'token_file = "token"\n{line}'))


def address(node: testnets.TestnetNode) -> str:
    return f"http://{node.config.http.bind}"


def token(node: testnets.TestnetNode) -> str:
    return decode_token(read_private_file(node.config.token_path), node.config.token_path)


@pytest.fixture(scope="module")
def pyscitt(pytestconfig: pytest.Config) -> Path:
    return make_environment(pytestconfig, "pyscitt", [PYSCITT], "pyscitt")


def test_statement_of_pycose_gets_receipts_that_scitt_cose_and_cwt_accept(
    shared_network: testnets.Testnet, pytestconfig: pytest.Config, tmp_path: Path
) -> None:
    judges = find_judges(pytestconfig)
    statement = make_statement(judges)
    taker = shared_network.validators[1]
    with httpx2.Client(base_url=address(taker), timeout=PATIENCE) as client:
        headers = {"content-type": COSE, "authorization": f"Bearer {token(taker)}", "prefer": "wait=60"}
        posted = client.post("/entries", content=statement, headers=headers)
        assert (posted.status_code, posted.headers["content-type"]) == (201, COSE), posted.content
        (key,) = decode_key_set(client.get("/.well-known/scitt-keys").content)
    keys = parse_keyring(shared_network.receipt_keys_path.read_bytes())
    assert keys[taker.name] == (key,)
    answer = judge(judges, CoseReceipt.parse(posted.content), statement, key)
    assert (answer["scitt_cose"], answer["cwt"]) == (True, True), answer

    wait_for_replicas(shared_network)
    # Every validator gives one of the same checkpoint, and the file that carries them all stands alone.
    (tmp_path / "s.cose").write_bytes(statement)
    given = [option for node in shared_network.validators for option in ("--node", address(node))]
    output, policy = str(tmp_path / "t.cose"), str(shared_network.policy_path)
    gathered = run_cli("log", "receipt", str(tmp_path / "s.cose"), *given, "--policy", policy, "-o", output)
    assert "4 of 4 validators, 3 needed" in gathered.stdout, gathered.stderr
    assert run_cli("verify", output, "--policy", policy).stdout.startswith("VERIFIED")
    receipts = [CoseReceipt.parse(data) for data in TransparentStatement.parse(Path(output).read_bytes()).receipts]
    assert len({receipt.checkpoint for receipt in receipts}) == 1
    for receipt in receipts:
        answer = judge(judges, receipt, statement, keys[receipt.issuer][0])
        assert (answer["scitt_cose"], answer["cwt"]) == (True, True), answer


def test_pyscitt_submits_and_gets_its_statement_back_with_a_receipt(
    network: testnets.Testnet, pyscitt: Path, tmp_path: Path
) -> None:
    signed = run_python(pyscitt, SIGN)
    assert signed.returncode == 0, signed.stderr
    (tmp_path / "s.cose").write_bytes(bytes.fromhex(signed.stdout))
    lab, validator = network.labs[0], network.validators[2]
    for node, more in ((lab, []), (validator, ["--auth-token", token(validator)])):
        output = tmp_path / f"{node.name}.cose"
        command = [str(pyscitt.with_name("scitt")), "submit", str(tmp_path / "s.cose"), "--url", address(node)]
        done = subprocess.run(
            [*command, "--development", "--transparent-statement", str(output), *more],
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
            env=clean_env(),
        )
        assert done.returncode == 0, done.stderr
        assert done.stdout.startswith("Registered "), done.stdout
        transparent = TransparentStatement.parse(output.read_bytes())
        assert transparent.leaf == (tmp_path / "s.cose").read_bytes()
        with httpx2.Client(base_url=address(node), timeout=PATIENCE) as client:
            (key,) = decode_key_set(client.get("/.well-known/scitt-keys").content)
        CoseReceipt.parse(transparent.receipts[0]).verify_inclusion(transparent.leaf, key)


def test_public_s_process_gives_receipts_with_the_help_of_its_node(network: testnets.Testnet) -> None:
    """E8, as processes."""
    node, leaf = network.validators[0], signed_statement(b"for the public")
    with httpx2.Client(base_url=address(node), timeout=PATIENCE) as client:
        headers = {"content-type": COSE, "authorization": f"Bearer {token(node)}", "prefer": "wait=60"}
        assert client.post("/entries", content=leaf, headers=headers).status_code == 201
    process = subprocess.Popen([*COMMAND, "node", "serve-public", "--node", str(node.config_path)])
    try:
        socket = network.folder / "public"
        wait_until(socket.exists)
        with httpx2.Client(
            transport=httpx2.HTTPTransport(uds=str(socket)), base_url="http://node", timeout=PATIENCE
        ) as client:
            receipt = CoseReceipt.parse(client.get(f"/entries/{sha256(leaf).hexdigest()}").content)
            receipt.verify_inclusion(leaf, parse_keyring(network.receipt_keys_path.read_bytes())[node.name][0])
            assert client.post("/entries", content=leaf).status_code == 404
    finally:
        process.terminate()
        process.wait(PATIENCE)


def test_keys_are_declared_replaced_and_found_by_the_policy_alone(network: testnets.Testnet) -> None:
    """E9: what an institute loses with its disk, the log still has."""
    node, policy = network.validators[3], str(network.policy_path)
    config, log = ("--node", str(node.config_path)), address(network.validators[1])
    first = run_cli("node", "keys", "receipt", *config).stdout
    assert first in network.receipt_keys_path.read_text()
    assert run_cli("log", "policy", "receipt-keys", "--log", log, "--policy", policy).stderr.startswith("KEY-11 ")
    replaced = run_cli("node", "keys", "receipt", "--new", *config)
    assert replaced.returncode == 0, replaced.stderr
    assert replaced.stdout != first
    wait_until(
        lambda: (
            run_cli("log", "policy", "receipt-keys", "--log", log, "--policy", policy).stdout == first + replaced.stdout
        )
    )

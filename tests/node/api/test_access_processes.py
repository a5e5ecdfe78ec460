"""Access control on a real validator, in a folder whose path is too long for a Unix socket."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx2
import pytest

from glasslog_cli.node import tokens
from glasslog_cli.node.client import connect_admin, connect_to_submit
from glasslog_host.http.http_routes import NO_TLS
from glasslog_lab.client import Client, ClientError
from glasslog_trials import testnet as testnets
from support.command_line import COMMAND
from support.older_rules import with_rules
from support.waiting import PATIENCE, wait_until

NOTICE = "urn:glasslog:predicate:compromise-notice:v1"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testnets.TestnetNode]:
    folder = tmp_path_factory.mktemp("access") / ("deep" * 25)
    # A lone founder has closed epoch 1, so only a log without a founding has an epoch that a request could close.
    found = with_rules(testnets.new_testnet(folder, validators=4, labs=0, time_ms=1_000), 1).validators[0]
    with (found.folder / "node.log").open("wb") as log:
        process = subprocess.Popen([*COMMAND, "node", "run", "--node", str(found.config_path)], stderr=log)
    try:
        wait_until(lambda: "node runs" in (found.folder / "node.log").read_text())
        yield found
    finally:
        process.terminate()
        process.wait(PATIENCE)
    assert not (found.folder / "admin.sock").exists()


def add_token(node: testnets.TestnetNode, name: str, scope: str = "submit", rate: int | None = None) -> Path:
    tokens.add(name, [scope], None, rate, node.folder / name, node.config_path)
    return node.folder / name


def make_statement(kind: str = "urn:example:test", name: str = "x") -> Any:
    subject = [{"name": name, "digest": {"other": "y"}}]
    return {"_type": "https://in-toto.io/Statement/v1", "subject": subject, "predicateType": kind}


def post(node: testnets.TestnetNode, token: Path, path: str = "/v1/submissions", **fields: str) -> httpx2.Response:
    headers = {"authorization": f"Bearer {token.read_text().strip()}"}
    url = f"http://{node.config.http.bind}{path}?as_is=true"
    return httpx2.post(
        url, json=make_statement(**fields), headers=headers, trust_env=False, verify=NO_TLS, timeout=PATIENCE
    )


def outcome(response: httpx2.Response) -> tuple[int, str | None]:
    return response.status_code, response.json().get("code")


def is_audited(node: testnets.TestnetNode, stream: str, **fields: object) -> bool:
    path = node.config.audit_folder / f"{stream}.jsonl"
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return any(fields.items() <= json.loads(line).items() for line in lines)


def test_submit_token_cannot_close_an_epoch_and_the_denial_is_logged(node: testnets.TestnetNode) -> None:
    token = add_token(node, "ci")
    submission = post(node, token).json()["submission"]
    for route in ("close", "close-now", "reopen", "change"):
        for each in (token, node.config.token_path):
            assert outcome(post(node, each, f"/v1/epoch/{route}")) == (403, "ACCESS-03")
    assert outcome(post(node, token, kind=NOTICE)) == (403, "ACCESS-04")
    admin = connect_admin(node.config_path)
    with pytest.raises(ClientError, match="ACCESS-02"):
        admin.post("/v1/epoch/close", b"", {"authorization": f"Bearer {token.read_text().strip()}"})
    assert admin.request_json("/v1/epoch")["standing"] == "votes"
    denial = {"token": "ci", "peer": "127.0.0.1", "route": "POST /v1/epoch/close", "result": "denied", "status": 403}
    wait_until(lambda: is_audited(node, "denials", **denial))
    wait_until(lambda: is_audited(node, "requests", token="ci", submission=submission, result="ok"))
    assert b'glasslog_denied_requests_total{code="ACCESS-03",token="ci"} 4.0' in admin.get("/metrics").body
    for path in (*node.config.audit_folder.iterdir(), node.folder / "node.log"):
        assert token.read_text().strip() not in path.read_text()


def test_administration_is_recorded_before_it_is_answered(node: testnets.TestnetNode) -> None:
    socket = (node.folder / "admin.sock").stat()
    assert socket.st_mode & 0o777 == 0o600
    connect_admin(node.config_path).post("/v1/epoch/reopen", b"", {})
    assert is_audited(node, "admin", route="POST /v1/epoch/reopen", result="started", peer="admin-socket")
    body = json.dumps(make_statement(NOTICE)).encode()
    client = connect_to_submit(node.config_path, None, None, body)
    assert client.post("/v1/submissions?as_is=true", body, {"content-type": "application/json"}).status == 202
    wait_until(lambda: is_audited(node, "admin", types=["compromise-notice"], result="ok"))


def test_revocation_expiry_and_a_broken_edit_apply_without_a_restart(node: testnets.TestnetNode) -> None:
    token, admin = add_token(node, "short"), connect_admin(node.config_path)
    text = node.config_path.read_text()
    node.config_path.write_text(text + "expires = 2020-01-01T00:00:00Z\n")
    wait_until(lambda: outcome(post(node, token)) == (401, "ACCESS-01"))
    node.config_path.write_text(text + "expirse = 1\n")
    wait_until(lambda: "did you mean 'expires'" in str(admin.request_json("/v1/status")["why"]))
    assert outcome(post(node, token)) == (503, "ACCESS-06")
    assert outcome(post(node, node.config.token_path)) == (202, None)
    node.config_path.write_text(text)
    wait_until(lambda: post(node, token).status_code == 202)
    tokens.revoke("short", node.config_path)
    assert outcome(post(node, token)) == (401, "HTTP-02")


def test_spool_loses_nothing_to_a_denial_or_a_rate_limit(node: testnets.TestnetNode, tmp_path: Path) -> None:
    token, url = add_token(node, "slow", rate=2), f"http://{node.config.http.bind}"
    with Client(url, token_file=token, spool=tmp_path, patience=0) as client:
        with pytest.raises(ClientError, match="ACCESS-04"):
            client.submit([make_statement(NOTICE)], as_is=True)
        states = [client.submit([make_statement(name=name)], as_is=True)[0].state for name in "ab"]
    assert states == ["taken", "spooled"]
    limited = post(node, token)
    assert outcome(limited) == (429, "ACCESS-05")
    assert 1 <= int(limited.headers["retry-after"]) == limited.json()["retry_after"] <= 30
    with Client(url, token_file=node.config.token_path, spool=tmp_path) as client:
        drained = client.send_spool()
    assert (len(drained.receipts), [error.code for error in drained.problems]) == (1, ["ACCESS-04"])
    with Client(str(node.config_path), spool=tmp_path) as client:  # through the admin socket
        drained = client.send_spool()
    assert (len(drained.receipts), drained.problems) == (1, ())

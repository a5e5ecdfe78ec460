"""Schemathesis holds a real validator's listeners to the descriptions that they serve.

Any 5xx fails, including a documented 503: the network is healthy meanwhile. The 503 of ``/ready`` is provoked and
validated separately, while the epoch ends. ``HYPOTHESIS_PROFILE=soak`` makes a long run.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
import pytest
from jsonschema import Draft202012Validator

from glasslog.encoding.statement import encode_statement
from glasslog.publishers.request import encode_request
from glasslog.scitt.receipt_keys import decode_key_set
from glasslog_cli.__main__ import run
from glasslog_host.files.reconfiguration_file import load_change
from glasslog_host.http.admin_socket import shorten_socket_path
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.keys.key_files import read_token
from glasslog_node.api.openapi import load_description
from glasslog_node.config import SCOPES
from glasslog_trials import testnet as testnets
from node.relay_world import note
from node.scitt_world import signed_statement
from support.command_line import COMMAND
from support.example_counts import few
from support.paths import TESTS
from support.publishers import FakePublisher
from support.running_testnet import find_free_ports, run_testnet
from support.waiting import PATIENCE, wait_until

LISTENERS = ("private", "public", "probe")
WHOLE = load_description()
STATEMENT = WHOLE["components"]["schemas"]["Statement"]["examples"][0]
CHECKS = (
    "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,"
    "response_schema_conformance,unsupported_method,allow_header_conformance"
)


def list_operations(description: dict[str, Any]) -> dict[str, Any]:
    return {
        f"{method.upper()} {path}": one for path, item in description["paths"].items() for method, one in item.items()
    }


def close_objects(description: dict[str, Any]) -> dict[str, Any]:
    """Forbid undescribed fields. The published description allows them, so that clients survive additions."""
    for schema in description["components"]["schemas"].values():
        if "properties" in schema:
            schema.setdefault("additionalProperties", False)
    return description


@dataclass
class Api:
    """A validator's listeners. ``call`` validates a response, and records the operations that succeeded."""

    network: testnets.Testnet
    urls: dict[str, str]
    client: httpx2.Client
    admin: httpx2.Client
    succeeded: set[str] = field(default_factory=set)
    description: dict[str, Any] = field(default_factory=lambda: close_objects(load_description()))

    def fetch_description(self, listener: str) -> dict[str, Any]:
        return close_objects(self.client.get(f"{self.urls[listener]}/openapi.json").raise_for_status().json())

    def call(self, label: str, listener: str = "private", values: Any = None, **options: Any) -> httpx2.Response:
        method, path = label.format_map(values or {}).split()
        client = self.admin if path.startswith(("/v1/epoch", "/v1/publishers")) else self.client
        response = client.request(method, self.urls[listener] + path, **options)
        components = self.description["components"]
        described = list_operations(self.description)[label]["responses"][str(response.status_code)]
        described = components["responses"].get(described.get("$ref", "").rpartition("/")[2], described)
        media_type = response.headers["content-type"].partition(";")[0]
        body = described["content"][media_type]
        if media_type.endswith("json"):
            Draft202012Validator({**body["schema"], "components": components}).validate(response.json())
        if response.is_success:
            self.succeeded.add(label)
        return response


def configure(made: testnets.Testnet) -> None:
    """Add the listeners, and give the token every scope."""
    path = made.validators[0].config_path
    public, probe = find_free_ports(made, 2)
    added = [f'public_bind = "127.0.0.1:{public}"', f'probe_bind = "127.0.0.1:{probe}"']
    added.append(f"token_scopes = {json.dumps(list(SCOPES))}")
    lines = [
        line for line in path.read_text().splitlines() if not line.startswith(("token_scopes", "relay ", "public_bind"))
    ]
    path.write_text(
        "\n".join(lines).replace("[http]", "\n".join(["[http]", *added, "relay = true", "wait_timeout_ms_max = 200"]))
    )


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Api]:
    # Not the shared network: a validator gets further listeners, and the last test ends the epoch.
    with run_testnet(tmp_path_factory.mktemp("openapi") / "t", configure, labs=0) as network:
        node = network.validators[0]
        binds = node.config.http.bind, node.config.http.public_bind, node.config.http.probe_bind
        urls = {name: f"http://{bind}" for name, bind in zip(LISTENERS, binds, strict=True)}
        headers = {"authorization": f"Bearer {read_token(node.config.token_path)}", "connection": "close"}
        command = [*COMMAND, "node", "serve-public", "--node", str(node.config_path)]
        with (
            subprocess.Popen(command) as process,
            httpx2.Client(headers=headers, timeout=PATIENCE, verify=NO_TLS, trust_env=False) as client,
            shorten_socket_path(node.config.http.admin_bind.removeprefix("unix:")) as socket,
            httpx2.Client(
                transport=httpx2.HTTPTransport(uds=socket, verify=NO_TLS), headers=headers, timeout=PATIENCE
            ) as admin,
        ):
            try:
                api = Api(network, urls, client, admin)
                api.call("POST /v1/submissions", json=STATEMENT, headers={"idempotency-key": "http-example"})
                wait_until(lambda: is_listening(api) and api.call("GET /ready").is_success)
                yield api
            finally:
                process.terminate()


def is_listening(api: Api) -> bool:
    try:
        return api.call("GET /health", "public").is_success
    except httpx2.ConnectError:
        return False


def run_schemathesis(api: Api, listener: str, description: Any, folder: Path, *options: str) -> tuple[int, str]:
    (folder / "openapi.json").write_text(json.dumps(description))
    command = [
        sys.executable,
        "-c",
        "from schemathesis.cli import schemathesis; schemathesis()",
        "run",
        "openapi.json",
        "--url",
        api.urls[listener],
        "--header",
        f"Authorization: {api.client.headers['authorization']}",
        "--checks",
        CHECKS,
        "--seed=1",
        f"--max-examples={few(3)}",
        "--max-redirects=0",
        "--no-shrink",
        "--no-color",
        "--generation-database=none",
        "--suppress-health-check=all",
        "--warnings=off",
        *options,
    ]
    command.append(f"--request-timeout={PATIENCE}")
    hooks = {"SCHEMATHESIS_HOOKS": str(TESTS / "support/schemathesis_hooks.py"), "NO_PROXY": "*"}
    done = subprocess.run(command, cwd=folder, env=os.environ | hooks, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("listener", LISTENERS)
def test_listener_describes_exactly_its_routes(api: Api, listener: str) -> None:
    """The served description is built from the real routes, and fails if one of them is not described."""
    from openapi_spec_validator import OpenAPIV31SpecValidator

    served = api.fetch_description(listener)
    OpenAPIV31SpecValidator(served).validate()
    expected = {label: one for label, one in list_operations(WHOLE).items() if listener in one["x-listeners"]}
    assert list_operations(served) == expected
    for label in list_operations(WHOLE).keys() - expected.keys():
        method, path = label.split()
        assert api.client.request(method, api.urls[listener] + path).status_code == 404, label


@pytest.mark.parametrize("listener", ["private", "public"])  # the probe listener has the private one's handlers
def test_schemathesis_finds_no_server_error_and_nothing_undocumented(api: Api, listener: str, tmp_path: Path) -> None:
    description = api.fetch_description(listener)
    for path in ("/v1/epoch/close", "/v1/epoch/close-now"):  # these take no input, and would stop the validator
        description["paths"].pop(path, None)
    phases = "examples,coverage,fuzzing" if listener == "private" or few(3) > 3 else "examples,fuzzing"
    status, output = run_schemathesis(api, listener, description, tmp_path, f"--phases={phases}")
    print(output)  # noqa: T201 - the report, for `pytest -s` and for failures
    assert status == 0
    lines = (tmp_path / "statuses").read_text().splitlines()
    assert {line.partition(" ")[2] for line in lines} == {*list_operations(description)}
    assert listener == "public" or "202 POST /v1/submissions" in lines  # the token and the bodies got through


def test_schemathesis_rejects_a_wrong_description(api: Api, tmp_path: Path) -> None:
    description = api.fetch_description("probe")
    readiness = description["components"]["schemas"]["Readiness"]
    del readiness["properties"]["published"]
    readiness["required"].remove("published")
    del description["paths"]["/health"]["get"]["responses"]["200"]
    description["paths"]["/metrics"]["get"]["responses"]["200"]["content"] = {"text/html": {}}
    status, output = run_schemathesis(api, "probe", description, tmp_path, "--phases=fuzzing", "--mode=positive")
    assert status == 1
    for finding in ("Response violates schema", "Undocumented status code", "Undocumented Content-Type"):
        assert finding in output


def test_every_operation_succeeds_as_described(api: Api, tmp_path: Path) -> None:
    """This ends the epoch, so it is the last test."""
    config = api.network.validators[0].config
    pending = api.call("POST /entries", content=signed_statement(), headers={"content-type": "application/cose"})
    wait_until(lambda: api.client.get(api.urls["private"] + pending.headers["location"]).is_success)
    prefer = {"content-type": "application/cose", "prefer": "wait=1"}
    signed = api.call("POST /entries", content=signed_statement(), headers=prefer).headers["location"]
    values = {"submission": "http-example", "position": 0, "epoch": 1, "older": 2, "id": signed.rpartition("/")[2]}
    wait_until(lambda: api.call("GET /v1/submissions/{submission}", values=values).json()["state"] == "published")
    values["index"] = api.call("GET /v1/submissions/{submission}", values=values).json()["runs"][0]["index"]
    values["day"] = min(api.call("GET /dates/list").json()["notes"])
    values["kid"] = urlsafe_b64encode(decode_key_set(api.call("GET /.well-known/scitt-keys").content)[0].kid).decode()
    # Other processes write these two files, which the node serves unchanged: the witness feeder and the indexer.
    for path in (config.witnessed / "checkpoint", config.site / "index/head"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(api.call("GET /checkpoint").content)
    relayed = relay(api)
    with chdir(tmp_path):
        end_epoch(api)
    wait_until(lambda: api.call("GET /handover/{epoch}", "public", values).is_success)
    wait_until(lambda: api.call("GET /ready", "probe").is_success)
    for label, operation in list_operations(WHOLE).items():
        values["path"] = "head" if "index" in label else "entries%2F000.p%2F4"
        for listener in operation["x-listeners"] if label.startswith("GET") else ():
            assert api.call(label, listener, values | relayed if "relay" in label else values).is_success, (
                label,
                listener,
            )
    assert api.succeeded == {*list_operations(WHOLE)}


def relay(api: Api) -> dict[str, str]:
    """Admit a publisher, relay for it through both listeners, and return the values of the relay's paths."""
    sponsor = api.call("GET /v1/relay").json()
    acme = FakePublisher(f"acme@{sponsor['sponsor']}", bytes.fromhex(sponsor["genesis"]))
    assert api.call("POST /v1/publishers", json={"request": encode_request(acme.key_set())}).is_success
    cbor = {"content-type": "application/cbor"}
    skipping = encode_statement(acme.envelope(note(0), seq=5))
    assert api.call("POST /v1/relay", "public", content=skipping, headers=cbor).json()["expected"] == 0
    for listener in ("private", "public"):
        answer = api.call("POST /v1/relay", listener, content=encode_statement(acme.envelope(note(0))), headers=cbor)
    return {"submission": answer.json()["submission"], "publisher": acme.id.hex()}


def end_epoch(api: Api) -> None:
    nodes = api.network.validators
    change = ["network", "change"]
    api.call("POST /v1/epoch/close")
    api.call("POST /v1/epoch/reopen")
    api.call("POST /v1/epoch/peers")
    with ThreadPoolExecutor(len(nodes)) as pool:
        commands = [[*change, "close", "--node", str(node.config_path), "-o", node.name] for node in nodes]
        assert [*pool.map(run, commands)] == [0] * len(nodes)
    api.call("POST /v1/epoch/close-now")
    assert api.call("GET /ready", "probe").status_code == 503
    assert api.call("GET /health", "probe").is_success
    first = ["--node", str(nodes[0].config_path)]
    assert run([*change, "propose", *first, "-o", "change"]) == 0
    assert run([*change, "propose", *first, "change", *(f"--closing={node.name}" for node in nodes)]) == 0
    file = load_change(Path("change"))
    approvals = [f"{node.name}.approval" for node in nodes]
    for node, approval in zip(nodes, approvals, strict=True):
        confirmed = ["--fingerprint", file.decided().digest.hex(), "--validator", "closed", "--nothing-above"]
        keys = f"{node.folder}.governance"
        assert run([*change, "approve", "change", *confirmed, "--governance", keys, "-o", approval]) == 0
        file = file.join(load_change(Path(approval)))
    api.call("POST /v1/epoch/change", content=file.encode(), headers={"content-type": "application/cbor"})
    for node in nodes[1:]:
        assert run([*change, "apply", "change", *approvals, "--node", str(node.config_path)]) == 0

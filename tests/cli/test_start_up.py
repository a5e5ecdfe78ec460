"""Commands start quickly because they do not load what they do not use. Speed is measured by `bench compare`."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import Mock

import pytest

from glasslog_cli.__main__ import run
from glasslog_host.http import http_client
from glasslog_lab.client import Client, ClientError
from glasslog_lab.submission.node_address import NodeAddress
from glasslog_trials.bench.synthetic_log import make_replica
from support.waiting import PATIENCE
from support.web_server import run_server
from support.weights_files import make_given, make_safetensors

NEVER = (
    "pydantic httpx2 httpcore2 rich click trio libp2p structlog numpy pyarrow distributed torch glasslog_node.config "
    "glasslog_trials "
)
LOGS = "lmdb glasslog.audit glasslog.claims glasslog.consensus glasslog.predicates.examiner_results "
KEYS = "cryptography nacl glasslog.bundle "
HELP = LOGS + KEYS + "glasslog.encoding.codec http ssl tomllib importlib.metadata"
PROGRAM = """
import json, sys
from glasslog_cli.__main__ import main
read = []
sys.addaudithook(lambda event, given: event == "open" and read.append(str(given[0])))
try:
    main()
finally:
    print(json.dumps([[name for name, module in sys.modules.items() if module], read]))
"""


class Node(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"submission": self.headers["idempotency-key"], "count": 1}).encode())

    do_POST = do_GET  # noqa: N815 - the base class's name


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with run_server(Node) as url:
        yield url


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("start")
    make_replica(made, 10)
    (made / "rows.jsonl").write_text('{"a": 1}\n')
    (made / "w.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    assert run(["log", "prove", "latest", "--log", str(made / "replica"), "-o", str(made / "bundle")]) == 0
    assert run(["attest", "model", str(made / "w.safetensors"), "--no-cache", "-o", str(made / "m.json")]) == 0
    return made


@pytest.mark.parametrize(
    ("words", "unused"),
    [
        ("node status --help", HELP),
        ("verify --help", HELP),
        ("audit --help", HELP),
        ("node status --json --node {address}", LOGS + KEYS + "glasslog.encoding.codec"),
        ("log submit m.json --node {address}", LOGS + KEYS + "glasslog.predicates.dataset"),
        ("verify bundle --policy policy", LOGS + "http"),
        ("audit --log replica --policy policy", "glasslog_artifacts glasslog_lab glasslog_node.network"),
        ("attest dataset rows.jsonl --source synthetic", LOGS + KEYS + "http glasslog_lab.formats.croissant"),
        (
            "attest model w.safetensors --no-cache",
            LOGS + KEYS + "http glasslog_lab.recorder glasslog_artifacts.datasets",
        ),
    ],
)
def test_command_loads_nothing_heavy_that_it_does_not_use(words: str, unused: str, folder: Path, address: str) -> None:
    command = [sys.executable, "-c", PROGRAM, *words.format(address=address).split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    loaded, read = json.loads(done.stdout.splitlines()[-1])
    assert "glasslog_cli.command_dispatch" in loaded
    forbidden = set((NEVER + unused).split())
    if words.startswith("attest dataset"):
        forbidden.remove("numpy")  # it sorts the keys and hashes their tree
    if "{address}" in words:
        forbidden -= {"httpx2", "httpcore2", "trio"}  # httpcore2 imports trio wherever it is installed
    assert [name for name in forbidden if name.startswith("glasslog") and not find_spec(name)] == [], "a module moved"
    assert {*loaded} & forbidden == set()
    assert not any(name.endswith("codes.toml") for name in read), "the table of codes is for refusals"


@pytest.mark.parametrize(("node", "reads"), [("http://127.0.0.1:1", 0), ("unix:/none", 0), ("https://127.0.0.1:1", 1)])
def test_client_reads_certificates_for_tls_alone(node: str, reads: int, monkeypatch: pytest.MonkeyPatch) -> None:
    making = Mock(wraps=http_client.load_authorities)
    monkeypatch.setattr(http_client, "load_authorities", making)
    with Client(NodeAddress(node, None), patience=0) as client, pytest.raises(ClientError):
        client.fetch("/checkpoint")
    assert making.call_count == reads

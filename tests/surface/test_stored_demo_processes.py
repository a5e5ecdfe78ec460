"""The demo's network, as a release left it, continues with today's code and serves what it had stored.

``test_stored_publishing_processes.py`` checks the same for the releases since 0.3.0, so that each network starts once.
"""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path

import httpx2
import pytest

from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog_host.http.http_routes import NO_TLS
from glasslog_trials import testnet as testnets
from support.waiting import PATIENCE, wait_until
from surface.stored import COMMITS, make_cases, run_network, unpack_stored
from surface.stored_commands import EVALUATION, TRUST, run_commands
from surface.stored_operator import LAB_NODE, ask

COMMANDS = f"""
    0 node status {LAB_NODE}
    0 node status --why {LAB_NODE}
    0 log submit secret.json --key first --wait {LAB_NODE}
    0 log submit secret.json --key first {LAB_NODE}
    0 log submit spool --wait {LAB_NODE}
    0 log prove first/0 -o made/first.bundle {LAB_NODE}
    0 verify made/first.bundle {TRUST}
    0 {EVALUATION} --assurance-level witnessed --wait {LAB_NODE}
    0 log receipt signed.cose {{validators}} {TRUST} --keys network/receipt-keys -o made/signed.cose
"""
PATHS = (
    "/checkpoint",
    "/tile/0/000.p/5",
    "/tile/entries/000.p/5",
    "/v1/entries/0",
    "/v1/entries/{release}",
    "/v1/entries/{sealed}",
    "/v1/bundles/{release}",
    "/v1/consistency/42",
    "/v1/submissions/first/bundles/0",
    "/.well-known/scitt-keys",
    "/entries/{signed}",
    "/entries/{signed}/statement",
)


def use_network(folder: Path, testnet: testnets.Testnet, indices: Mapping[str, int]) -> None:
    """Submit through the lab's node, and fetch stored entries from it. ``indices`` names some of those."""
    # A node rebuilds the search index of an early release, and knows no entry by its digest until then (E2).
    digest = sha256(TransparentStatement.parse((folder / "signed.cose").read_bytes()).leaf).hexdigest()
    for node in testnet.validators:
        url = f"http://{node.config.http.bind}/entries/{digest}"
        wait_until(lambda url=url: httpx2.get(url, timeout=PATIENCE, verify=NO_TLS, trust_env=False).status_code == 200)

    validators = " ".join(f"--node http://{node.config.http.bind}" for node in testnet.validators)
    run_commands(folder, COMMANDS, validators=validators)
    for path in PATHS:
        url = f"http://{testnet.labs[0].config.http.bind}{path.format(**indices)}"
        assert httpx2.get(url, timeout=PATIENCE, verify=NO_TLS, trust_env=False).status_code == 200, path


@pytest.mark.parametrize("release", make_cases([COMMITS["0.2.0"], COMMITS["0.1.0"]]))
def test_log_continues_from_what_was_stored(release: str, tmp_path: Path) -> None:
    expected = unpack_stored(release, tmp_path)
    with run_network(tmp_path / "network") as testnet:
        use_network(tmp_path, testnet, expected["places"])
    audited = ask(tmp_path, f"audit --log network/institute-de.example/data {TRUST} --against replica")
    assert audited["published"] > expected["audit"]["size"]
    assert [comparison["contradicts"] for comparison in audited["comparisons"]] == [False]

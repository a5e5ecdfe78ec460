"""Lookups in a running network, whose validators build and attest the search index themselves."""

from __future__ import annotations

import json
import re
import tempfile
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.encoding.statement import decode_statement, to_json
from glasslog.search_index.shards import SMALL
from glasslog_host.node_address import ConfiguredNode
from glasslog_reader.log_view import open_lookup
from glasslog_trials import testnet as testnets
from support.audit_ledger import make_statement
from support.command_line import run_cli
from support.running_testnet import run_testnet
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.fork_server

DIGESTS = [sha256(f"subject {number}".encode()).digest() for number in (300, SMALL + 99)]


def test_every_kind_of_source_finds_what_was_just_submitted(tmp_path: Path) -> None:
    net, statements = tmp_path / "net", tmp_path / "statements.jsonl"
    lab = net / "lab-1.example" / "config.toml"
    lines = (json.dumps(json.loads(to_json(decode_statement(make_statement(number))))) for number in range(SMALL + 100))
    statements.write_text("\n".join(lines))

    def configure(made: testnets.Testnet) -> None:
        for node in made.nodes:
            node.config_path.write_text(node.config_path.read_text().replace("index = false", "index = true"))
        lab.write_text(re.sub(r'(\[http\][^\[]*?bind = )"[^"]*"', rf'\1"unix:{short}/http"', lab.read_text()))

    def is_attested() -> bool:
        with open_lookup(lab, net / "policy") as lookup:
            return "attested by" in lookup.basis

    # Not the shared network: the nodes are configured to build a search index.
    with tempfile.TemporaryDirectory() as short, run_testnet(net, configure) as made:
        submitted = run_cli("log", "submit", statements, "--node", lab)
        assert submitted.returncode == 0, submitted.stderr
        with open_lookup(lab, None, at_least=SMALL + 100, wait=PATIENCE) as lookup:
            assert lookup.source.label == f"unix:{short}/http"
        wait_until(is_attested)
        address = ConfiguredNode.read(net / made.validators[0].name / "config.toml").url
        with open_lookup(lab.parent, None) as lookup:
            size, expected = lookup.size, lookup.find(DIGESTS)
        assert [entry.author for entry in expected] == ["lab-1.example"] * 2
        policy = read_policy((net / "policy").read_bytes())
        for source in (lab, address, lab.parent / "data"):
            with open_lookup(source, net / "policy", at_least=size, wait=PATIENCE) as lookup:
                assert lookup.find(DIGESTS, author="lab-1.example") == expected
                assert verify_bundle(lookup.bundle(expected[0].index), policy).leaf == expected[0].leaf

"""Measure a safety withdrawal behind a long queue of attestations of every type, and beside stalled uploads.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.withdrawal [COUNT]``. A lab of four validators spends its byte
budget. It then withdraws a logged release, a waiting one, and another logged one just after a restart of its node.
Each figure is the duration of ``glasslog withdraw``, which ends when the withdrawal is published.
"""

import socket
import sys
import tempfile
import time
from contextlib import ExitStack, chdir
from hashlib import sha256
from itertools import batched, count
from pathlib import Path

import httpx2

from glasslog.encoding.statement import encode_statement
from glasslog.limits import BLOCK_BYTES_MAX
from glasslog.predicates.base import Subject
from glasslog.predicates.protective_entries import may_be_protective
from glasslog_host.keys.key_files import read_token
from glasslog_host.node_address import UNIX_PREFIX, split_address
from glasslog_node.config import load_config
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet import new_testnet
from support import predicate_values
from support.command_line import run_process
from support.consortium import Consortium
from support.published_models import save_model

STALLED = 500
BATCH = 1_000


def generate(varied):
    """Yield realistic trainings and releases, and after each of their attestations a small one of some type."""
    examples = predicate_values.generate()
    examples = [each for each in examples if not may_be_protective(each.type_uri().encode()) and each.NAME != "relayed"]
    for number, attestation in zip(count(), varied):
        yield attestation
        subject = Subject(f"example-{number}", {"sha256": sha256(b"%d" % number).digest()})
        yield encode_statement(examples[number % len(examples)].statement(subject))


def fill(network, genesis_hash, waiting):
    """Submit until so many attestations wait."""
    varied = VariedAttestations(network.lab, genesis_hash)
    admin = load_config(network.config(network.lab)).http.admin_bind.removeprefix(UNIX_PREFIX)
    with httpx2.Client(transport=httpx2.HTTPTransport(uds=admin), base_url="http://node", timeout=60) as client:

        def post(items):
            headers = {"content-type": "application/cbor"}
            response = client.post("/v1/submissions?as_is=true", content=b"".join(items), headers=headers)
            assert response.status_code == 202, response.text

        post(varied.list_admissions())
        for batch in batched(generate(varied), BATCH, strict=True):
            post(batch)
            status = client.get("/v1/status").json()
            if status["spooled"] >= waiting + 2 * BATCH and status["budget_wait_seconds"]:
                return


def stall(network, stack):
    config = load_config(network.config(network.lab))
    head = (
        f"POST /v1/submissions HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {read_token(config.token_path)}\r\n"
        "content-type: application/jsonl\r\ncontent-length: 500000\r\n\r\n"
    )
    for _ in range(STALLED):
        upload = stack.enter_context(socket.create_connection(split_address(config.http.bind)))
        upload.sendall(head.encode() + b" " * 20_000)


def main(waiting):
    with tempfile.TemporaryDirectory() as name, chdir(name):
        folder = Path(name, "net")
        made = new_testnet(folder, validators=4, labs=1, time_ms=1_000, explorer=True, lab_quota_bytes=BLOCK_BYTES_MAX)
        with Consortium(folder) as network:
            for member in (*network.validators, network.lab):
                network.start(member)
            network.wait_for_epoch(2)
            options = ("--node", network.config(network.lab), "--policy", network.folder / "policy")

            def publish(model, *more):
                release = ("--name", f"{model}@1", "--license", "MIT", "--no-run", "--no-fingerprint")
                return run_process("publish", save_model(Path(model), model), *release, *options, *more)

            def withdraw(model, what):
                with ExitStack() as stack:
                    stall(network, stack)
                    began = time.monotonic()
                    done = run_process("withdraw", f"{model}@1", "--reason", "safety", "--yes", *options)
                    seconds = time.monotonic() - began
                assert done.returncode == 0, done
                status = network.status(network.lab)
                sys.stdout.write(f"{what}: {seconds:.1f} s, behind {status['spooled']:,} attestations\n")

            for model in ("first", "second"):
                assert publish(model).returncode == 0
            fill(network, made.genesis.hash, waiting)
            withdraw("first", "a logged release")
            assert "byte budget" in publish("third", "--timeout", "1").stderr
            withdraw("third", "a waiting release")
            network.stop(network.lab)
            network.start(network.lab)
            network.wait_for_epoch(2)
            withdraw("second", "a logged release, after a restart")


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 100_000)

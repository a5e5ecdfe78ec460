"""The sustained benchmark submits what a lab would, and stops its clock only when everything can be looked up."""

import json
from contextlib import ExitStack, closing

import pytest
import trio

from glasslog.gate.submission_check import GATE
from glasslog_store.search_index import SearchIndex
from glasslog_trials.bench.attestation_mix import AttestationMix
from glasslog_trials.bench.compare.network import connected, create_network
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.sustained_load import Indexes
from glasslog_trials.bench.synthetic_log import AUTHOR, ReplicaMaker, StatementMaker, create_replica
from glasslog_trials.testnet_runner import THIS
from support.command_line import run_cli


def test_the_generated_trainings_are_distinct_and_consistent(tmp_path):
    maker, attestations = ReplicaMaker(), AttestationMix(AUTHOR).list(3)
    assert (len(set(attestations)), GATE.find_faults(attestations)) == (24, [])
    with create_replica(tmp_path, maker) as store:
        store.commit(maker.add_height(attestations))
        store.commit([maker.publish()])
    audited = run_cli("audit", tmp_path / "replica", "--policy", tmp_path / "policy", "--json")
    rules = {rule["rule"]: rule["counts"] for rule in json.loads(audited.stdout)["judgement"]["rules"]}
    assert [rules[name] for name in ("step-gap", "output-mismatch")] == [{"pass": 3, "fail": 0, "unable": 0}] * 2
    assert rules["dangling-reference"] == {"pass": 1, "fail": 0, "unable": 0}


@pytest.mark.processes
def test_every_node_has_indexed_what_the_benchmark_counts(tmp_path):
    done = run_cli("bench", "load", "--sustained", "--seconds", 1, "--keep", tmp_path / "net", "--json")
    assert done.returncode == 0, done
    count, folders = json.loads(done.stdout)["attestations"], list((tmp_path / "net").glob("*/data.index"))
    assert len(folders) == 5
    assert min(SearchIndex(folder, readonly=True).size for folder in folders) > count > 0


@pytest.mark.processes
@pytest.mark.trio
async def test_the_lookup_index_keeps_up_while_the_network_is_never_idle(tmp_path):
    testnet, batch = create_network(THIS, tmp_path, 4), 512
    lab = testnet.labs[0]
    async with connected(testnet, THIS):
        with ExitStack() as stack:
            indexes, statements = Indexes([lab], stack), StatementMaker(256, lab.name)
            client = stack.enter_context(closing(LoadClient.of(lab)))
            for _ in range(60):  # at 1,000 leaves every two seconds, as up to 0.3.0, the index would reach a fifth
                await client.submit(statements.batch(batch))
                await trio.sleep(0.2)
            assert indexes.read_size() > 60 * batch / 2

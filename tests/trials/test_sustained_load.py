"""The sustained benchmark submits what a lab would, and stops its clock only when everything can be looked up."""

import json
import unicodedata
from contextlib import ExitStack, closing
from itertools import islice

import pytest
import trio

from glasslog.encoding.statement import ENVELOPE_TYPE, decode_statement
from glasslog.gate.submission_check import GATE, find_statement_faults
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingSegment
from glasslog.publishers.statements import unwrap
from glasslog_store.search_index import SearchIndex
from glasslog_trials.bench.attestation_mix import AttestationMix
from glasslog_trials.bench.compare.network import connected, create_network
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.sustained_load import Indexes, _prepare_requests
from glasslog_trials.bench.synthetic_log import AUTHOR, ReplicaMaker, StatementMaker, create_replica
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet_runner import THIS
from support.command_line import run_cli


def test_the_generated_trainings_are_distinct_and_consistent(tmp_path):
    maker, attestations = ReplicaMaker(), AttestationMix(AUTHOR).list(3)
    assert (len(set(attestations)), GATE.find_faults(attestations)) == (24, [])
    with create_replica(tmp_path, maker) as store:
        store.commit(maker.add_height(attestations))
        store.commit([maker.publish()])
    audited = run_cli("audit", "--log", tmp_path / "replica", "--policy", tmp_path / "policy", "--json")
    rules = {rule["rule"]: rule["counts"] for rule in json.loads(audited.stdout)["judgement"]["rules"]}
    assert [rules[name] for name in ("step-gap", "output-mismatch")] == [{"pass": 3, "fail": 0, "unable": 0}] * 2
    assert rules["dangling-reference"] == {"pass": 1, "fail": 0, "unable": 0}


def list_varied(count):
    return list(islice(VariedAttestations(AUTHOR, bytes(32)), count))


def test_the_sustained_load_varies_as_real_attestations_do():
    attestations = list_varied(1_000)
    statements = [decode_statement(attestation) for attestation in attestations]
    models = [Model.read(each) for each in statements if each["predicateType"] == Model.type_uri()]
    segments = [
        TrainingSegment.read(each) for each in statements if each["predicateType"] == TrainingSegment.type_uri()
    ]
    scripts = {unicodedata.name(letter).split()[0] for model in models for letter in model.name if letter.isalpha()}
    assert len(scripts) >= 6
    assert len({len(model.files) for model in models}) >= 15
    assert 0.3 < sum(bool(segment.loss_curve) for segment in segments) / len(segments) < 0.7
    assert 50 < sum(each["predicateType"] == ENVELOPE_TYPE for each in statements) < 250
    assert len({len(attestation) for attestation in attestations}) > 400  # a cache of byte layouts rarely hits


def test_an_audit_credits_the_sustained_load_and_finds_no_fault(tmp_path):
    maker = ReplicaMaker()
    load = VariedAttestations(AUTHOR, maker.genesis.hash)
    attestations = list(islice(load, 400))
    logged = [*load.list_admissions(), *attestations]
    assert GATE.find_faults(logged) == []
    relayed = [unwrap(each) for each in map(decode_statement, attestations) if each["predicateType"] == ENVELOPE_TYPE]
    assert relayed
    assert [fault for statement in relayed for fault in find_statement_faults(statement)] == []
    with create_replica(tmp_path, maker) as store:
        store.commit(maker.add_height(logged))
        store.commit([maker.publish()])
    audited = run_cli("audit", "--log", tmp_path / "replica", "--policy", tmp_path / "policy", "--json")
    judgement = json.loads(audited.stdout)["judgement"]
    rules = {rule["rule"]: rule["counts"] for rule in judgement["rules"]}
    assert judgement["statements"] == len(attestations)
    assert {name: counts for name, counts in rules.items() if counts["fail"]} == {}
    assert all(rules[name]["pass"] for name in ("step-gap", "output-mismatch", "dangling-reference"))


def test_the_sustained_load_is_seeded_and_continues_after_the_prepared_requests():
    requests = _prepare_requests(VariedAttestations(AUTHOR, bytes(32)), 1)
    assert next(requests) + next(requests) == b"".join(list_varied(1_024))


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
    testnet, batch = create_network(tmp_path, 4), 512
    lab = testnet.labs[0]
    async with connected(testnet, THIS):
        with ExitStack() as stack:
            indexes, statements = Indexes([lab], stack), StatementMaker(256, lab.name)
            client = stack.enter_context(closing(LoadClient.of(lab)))
            for _ in range(60):  # at 1,000 leaves every two seconds, as up to 0.3.0, the index would reach a fifth
                await client.submit(statements.batch(batch))
                await trio.sleep(0.2)
            assert indexes.read_size() > 60 * batch / 2

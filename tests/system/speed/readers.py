"""Measure the CPU time of a first audit and of ``model match``.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.readers`` on Linux. A first audit is ``audit --state`` with a
new state file. Any other ``glasslog`` programs that are given take turns with this one. It exits with 1 if their
results differ.
"""

import argparse
import json
import random
import sys
import tempfile
from base64 import b64encode
from functools import partial
from itertools import islice
from pathlib import Path
from statistics import median

import numpy as np

from glasslog.encoding.statement import encode_statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import MatrixSize, WeightFingerprint
from glasslog_lab.detection.fingerprint.attestations import METHOD, make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, compute_fingerprint
from glasslog_lab.detection.fingerprint.simhash import EPOCH, TAKEN, count_signs
from glasslog_trials.bench.attestation_mix import TRAINING_ATTESTATIONS, AttestationMix
from glasslog_trials.bench.compare.process_cost import adopt_orphans, run
from glasslog_trials.bench.synthetic_log import AUTHOR, ReplicaMaker, create_replica
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet_runner import THIS, Installation

HEIGHT_ATTESTATIONS = 250
WIDTHS = (384, 576, 768, 1024, 2048, 4096)
DIMENSIONS = 16


def write_log(folder, make):
    maker = ReplicaMaker()
    attestations = iter(make(maker.genesis.hash))
    with create_replica(folder, maker) as store:
        while height := list(islice(attestations, HEIGHT_ATTESTATIONS)):
            store.commit(maker.add_height(height))
        store.commit([maker.publish()])


def make_varied(count, genesis_hash):
    varied = VariedAttestations(AUTHOR, genesis_hash)
    return [*varied.list_admissions(), *islice(varied, count)]


def make_fingerprints(count, base):
    """Yield the fingerprint of the model in ``base``, then random ones. A sixth of those have its width."""
    draw = random.Random(0)
    yield encode_statement(make_fingerprint_attestation(compute_fingerprint(base), "base"))
    for number in range(1, count):
        width = draw.choice(WIDTHS)
        signs = draw.randbytes(2 * MATRICES_MAX * TAKEN * count_signs(width, DIMENSIONS) // 8)
        fingerprint = WeightFingerprint(
            method=METHOD,
            epoch=EPOCH,
            of="trained",
            dimensions=DIMENSIONS,
            matrices=(MatrixSize(rows=width, columns=width),) * MATRICES_MAX,
            signs=b64encode(signs).decode(),
        )
        yield encode_statement(fingerprint.statement(Subject(f"model-{number}", {TENSORS: draw.randbytes(32)})))


def write_model(folder, seed):
    """Write eight square matrices. All models have the same weights, plus a little noise that ``seed`` selects."""
    shape = (8, WIDTHS[0], WIDTHS[0])
    weights = 0.02 * np.random.default_rng(0).standard_normal(shape, "f4")
    weights += 0.001 * np.random.default_rng(seed).standard_normal(shape, "f4")
    size = weights[0].nbytes
    tensors = {
        f"layers.{at}.weight": {"dtype": "F32", "shape": matrix.shape, "data_offsets": [at * size, (at + 1) * size]}
        for at, matrix in enumerate(weights)
    }
    header = json.dumps(tensors).encode()
    folder.mkdir()
    (folder / "model.safetensors").write_bytes(len(header).to_bytes(8, "little") + header + weights.tobytes())


def summarize_audit(result):
    """Return an audit's result without its duration, and the descriptions of rules and subjects, which changed."""
    del result["seconds"]
    for rule in result["judgement"]["rules"]:
        for name in ("must_hold", "shows", "does_not_show", "cites"):
            del rule[name]
        for instance in rule["instances"]:
            instance.pop("subject", None)
    return result


def summarize_match(result):
    """Return the result of ``model match``, without the program's version, what depends on it, and the notes."""
    (finding,) = result["statements"]
    predicate = finding["statement"]["predicate"]
    del predicate["method"]["program"]
    return result | {"statements": predicate, "notes": None}


def compare(name, measure, programs, rounds):
    """Print each program's median time. Return whether all results are the same."""
    measured = [[measure(program) for program in programs] for _ in range(rounds)]
    medians = (median(seconds for seconds, _ in runs) for runs in zip(*measured, strict=True))
    results = [result for each_round in measured for _, result in each_round]
    is_same = all(result == results[0] for result in results)
    times = " / ".join(f"{seconds:.2f} s" for seconds in medians)
    sys.stdout.write(f"{name}: {times}{'' if is_same else ', DIFFERENT RESULTS'}\n")
    sys.stdout.flush()
    return is_same


class Commands:
    """The measured commands. Each returns its CPU seconds, with those of its workers, and its result."""

    def __init__(self, folder):
        self._folder = folder
        self._environment = {
            "XDG_STATE_HOME": str(folder / "state"),
            "OMP_NUM_THREADS": "1",
            "OPENBLAS_NUM_THREADS": "1",
            "PYTHONPYCACHEPREFIX": str(folder / "bytecode"),
            "PYTHONDONTWRITEBYTECODE": "",
        }

    def audit(self, log, program):
        with tempfile.TemporaryDirectory(dir=self._folder) as name:
            seconds, result = self._run(log, program, "audit", "--state", Path(name, "audit.state"))
        return seconds, summarize_audit(result)

    def match(self, log, program):
        seconds, result = self._run(log, program, "model", "match", self._folder / "model")
        return seconds, summarize_match(result)

    def _run(self, log, program, *words):
        options = ("--log", self._folder / log / "replica", "--policy", self._folder / log / "policy", "--json")
        cost = run(program, *words, *options, environment=self._environment)
        return cost.cpu, json.loads(cost.output)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("others", type=Path, nargs="*", help="other glasslog programs")
    parser.add_argument("--varied", type=int, default=5_000, help="attestations of the varied load")
    parser.add_argument("--uniform", type=int, default=8_000, help="attestations of the row ledger-audit")
    parser.add_argument("--fingerprints", type=int, default=2_500)
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_args()
    programs = [THIS, *(Installation((str(path.absolute()),)) for path in given.others)]
    adopt_orphans()
    with tempfile.TemporaryDirectory() as name:
        folder, trainings = Path(name), given.uniform // TRAINING_ATTESTATIONS
        write_model(base := folder / "base", 1)
        write_model(folder / "model", 2)
        write_log(folder / "small", lambda genesis: [*make_varied(20, genesis), *make_fingerprints(5, base)])
        write_log(folder / "varied", partial(make_varied, given.varied))
        write_log(folder / "uniform", lambda _: AttestationMix(AUTHOR).list(trainings))
        write_log(folder / "fingerprints", lambda _: make_fingerprints(given.fingerprints, base))
        commands = Commands(folder)
        for program in programs:  # to compile the bytecode
            commands.audit("small", program)
            commands.match("small", program)
        cases = (
            (f"first audit of {given.varied:,} varied", partial(commands.audit, "varied")),
            (f"first audit of {given.uniform:,} uniform", partial(commands.audit, "uniform")),
            (f"model match beside {given.fingerprints:,}", partial(commands.match, "fingerprints")),
        )
        results = [compare(*case, programs, given.rounds) for case in cases]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())

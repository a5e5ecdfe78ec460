"""Measure ``log register`` against ``audit``, on a log of trainings with bases, datasets, publishers and withdrawals.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.register [ATTESTATIONS]``. It prints the wall and CPU seconds of
an audit, of a first register, and of an update after 100 further attestations. The log is served as a mirror's folder.
"""

import os
import resource
import subprocess
import sys
import tempfile
import time
from itertools import batched, islice
from pathlib import Path

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_trials.bench.synthetic_log import AUTHOR, ReplicaMaker, create_replica
from glasslog_trials.bench.varied_attestations import VariedAttestations, _make_statement, _make_subject

HEIGHT_ATTESTATIONS = 250
ADDED = 100


class RelatedAttestations(VariedAttestations):
    """Trainings of which half continue an earlier model. A fifth bring a dataset, and a fiftieth a withdrawal."""

    def __init__(self, author, genesis_hash):
        super().__init__(author, genesis_hash)
        self._models, self._datasets = [], []

    def _make_training(self):
        statements = []
        if not self._datasets or self._random.random() < 1 / 5:
            root = self._digest()
            self._datasets.append(root)
            dataset = {"name": root.hex()[:8], "sourceCategory": ["synthetic"], "license": "CC-BY-4.0"}
            dataset["recordsRoot"] = {"digest": {RECORDS: root}}
            statements.append(_make_statement(Dataset, dataset, [_make_subject(dataset["name"], RECORDS, root)]))
        if self._models and self._random.random() < 1 / 50:
            root = self._random.choice(self._models)
            withdrawal = {"target": {"digest": {TENSORS: root}}, "reason": "safety", "since": "2026-01-01"}
            statements.append(_make_statement(Withdrawal, withdrawal, [_make_subject("model", TENSORS, root)]))
        return [*statements, *super()._make_training()]

    def _make_run(self, name, head, started):
        statement = super()._make_run(name, head, started)
        run = statement["predicate"]
        run["datasets"] = [{"digest": {RECORDS: self._random.choice(self._datasets)}}]
        if self._models and self._random.random() < 1 / 2:
            run["parent"] = run["initialWeights"] = {"digest": {TENSORS: self._random.choice(self._models)}}
        return statement

    def _make_release(self, name, head, weights, placed):
        self._models.append(weights)
        return super()._make_release(name, head, weights, placed)


def measure(folder, name, *words):
    command = [sys.executable, "-m", "glasslog_cli", *words, "--policy", "policy"]
    environment = os.environ | {"XDG_CACHE_HOME": str(folder / "cache"), "XDG_CONFIG_HOME": str(folder / "config")}
    before, began = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]), time.monotonic()
    subprocess.run(command, cwd=folder, env=environment, check=True, capture_output=True)
    cpu = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    if name:
        sys.stdout.write(f"{name}: {time.monotonic() - began:.1f} s, {cpu:.1f} s of CPU\n")
        sys.stdout.flush()


def main(folder, count):
    maker = ReplicaMaker()
    related = RelatedAttestations(AUTHOR, maker.genesis.hash)
    attestations = iter(related)
    with create_replica(folder, maker) as store:

        def add(statements):
            for height in batched(statements, HEIGHT_ATTESTATIONS, strict=False):
                store.commit(maker.add_height(height))
            store.commit([maker.publish()])
            measure(folder, "", "log", "mirror", "export", "mirror", "--log", "replica")

        add([*related.list_admissions(), *islice(attestations, count)])
        measure(folder, "audit", "audit", "--log", "mirror")
        measure(folder, "register", "log", "register", "register.db", "--log", "mirror")
        add(islice(attestations, ADDED))
        measure(folder, "update", "log", "register", "register.db", "--log", "mirror")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(scratch), int(sys.argv[1]) if sys.argv[1:] else 100_000)

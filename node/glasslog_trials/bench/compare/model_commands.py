"""Benchmark the commands that users wait for: ``verify`` under an allowlist, ``publish`` and ``pin``."""

from __future__ import annotations

import os
import shutil
import time
from base64 import b64encode
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from random import Random

from blake3 import blake3
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import MatrixSize, WeightFingerprint
from glasslog_host.on_demand_node import using_node
from glasslog_lab.client import Client
from glasslog_lab.detection.fingerprint.attestations import METHOD
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, PUBLIC
from glasslog_lab.detection.fingerprint.simhash import EPOCH, TAKEN, count_signs
from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
)
from glasslog_trials.bench.compare.synthetic_data import make_matrices
from glasslog_trials.testnet_runner import Installation

_OPERATOR = "bench.example"
_LARGE_BYTES, _SMALL_BYTES = 4 << 30, 32 << 20
_SMALL_WIDTH = 768
_LOGGED_WIDTHS = (384, 576, _SMALL_WIDTH, 1024, 2048, 4096)  # hidden sizes of common models
_SUBMITTED_TOGETHER = 500
# The command line of model-signing 1.1.1 can neither make nor verify a signature with BLAKE3.
_SIGN_WITH_BLAKE3 = """
import sys
from model_signing import hashing, signing
model, key, signature = sys.argv[1:]
config = hashing.Config().use_file_serialization(hashing_algorithm="blake3")
signing.Config().use_elliptic_key_signer(private_key=key).set_hashing_config(config).sign(model, signature)
"""
_VERIFY_WITH_BLAKE3 = """
import sys
from model_signing import hashing, verifying
model, key, signature = sys.argv[1:]
config = hashing.Config().use_file_serialization(hashing_algorithm="blake3")
verifying.Config().use_elliptic_key_verifier(public_key=key).set_hashing_config(config).verify(model, signature)
"""


class _Company:
    """A single-operator log with an allowlist, as the README makes them. Commands return their wall seconds."""

    def __init__(self, installation: Installation, home: Path) -> None:
        home.mkdir()
        folders = {f"XDG_{kind}_HOME": str(home / kind.lower()) for kind in ("CONFIG", "DATA", "STATE")}
        self._run = partial(run, installation, environment=folders)
        self._home, self._numbers = home, count(1)
        self._run("init", _OPERATOR)
        (home / "rules.toml").write_text(f'[[allow]]\npublishers = ["{_OPERATOR}"]\n')

    def publish(self, model: Path, *options: str) -> float:
        name, proof = f"{model.name}@{next(self._numbers)}", self._home / f"{model.name}.proof"
        return self._run("publish", model, "--name", name, "--license", "MIT", "--proof", proof, *options).wall

    def verify(self, model: Path) -> float:
        proof = self._home / f"{model.name}.proof"
        return self._run("verify", model, "--allowlist", self._home / "rules.toml", "--proof", proof).wall

    def approve(self, model: Path) -> Callable[[], float]:
        """Publish a model, and return its verification, whose bytecode is then compiled."""
        self.publish(model, "--no-fingerprint")
        self.verify(model)
        return partial(self.verify, model)

    def pin(self, model: Path) -> float:
        return self._run("pin", model, "--source", f"https://{_OPERATOR}/{next(self._numbers)}").wall

    def log_fingerprints(self, total: int) -> None:
        """Log the fingerprints of unrelated models."""
        config, draw = self._home / "data" / "glasslog" / _OPERATOR / "config.toml", Random(total)  # noqa: S311 - no secret
        with using_node(config), Client(str(config)) as client:
            for first in range(0, total, _SUBMITTED_TOGETHER):
                batch = [_make_fingerprint(draw) for _ in range(min(_SUBMITTED_TOGETHER, total - first))]
                client.submit(batch, wait=True, as_is=True)


def _make_fingerprint(draw: Random) -> Statement:
    width = draw.choice(_LOGGED_WIDTHS)
    signs = draw.randbytes(2 * MATRICES_MAX * TAKEN * count_signs(width, PUBLIC) // 8)
    fingerprint = WeightFingerprint(
        method=METHOD,
        epoch=EPOCH,
        of="trained",
        dimensions=PUBLIC,
        matrices=(MatrixSize(rows=width, columns=width),) * MATRICES_MAX,
        signs=b64encode(signs).decode(),
    )
    return fingerprint.statement(Subject("unrelated", {TENSORS: draw.randbytes(32)}))


def _make_small(setting: BenchSettings) -> Path:
    return make_matrices(setting.scratch / "small", _SMALL_BYTES, 1, _SMALL_WIDTH)


def _make_large(setting: BenchSettings, files: int) -> Path:
    model = make_matrices(setting.scratch / "large", setting.scaled(_LARGE_BYTES), files, 4096)
    os.sync()  # writing it back would compete with the measurement
    return model


def _start_both(setting: BenchSettings) -> tuple[_Company, _Company]:
    release = _Company(setting.release, setting.scratch / "release")
    return _Company(setting.ours, setting.scratch / "ours"), release


def _verify_small(setting: BenchSettings) -> list[Outcome]:
    (ours, release), model = _start_both(setting), _make_small(setting)
    return [Pairs(setting.in_turn(ours.approve(model), release.approve(model)))]


def _verify_large(setting: BenchSettings, files: int) -> list[Outcome]:
    """Compare the time beyond a small model's with the least that reading the files can cost."""
    company, model = _Company(setting.ours, setting.scratch / "ours"), _make_large(setting, files)
    large, small = company.approve(model), company.approve(_make_small(setting))

    def hash_once() -> float:
        begun = time.monotonic()
        for file in model.iterdir():
            blake3(max_threads=blake3.AUTO).update_mmap(file).digest()
        return time.monotonic() - begun

    return [Pairs(setting.in_turn(lambda: large() - small(), hash_once))]


def _verify_beside_peer(setting: BenchSettings) -> list[Outcome]:
    program = shutil.which("model_signing")
    if program is None or not (python := Path(program).resolve().with_name("python")).exists():
        raise MissingPrerequisiteError(
            "there is no model_signing on the PATH; "
            "install model-signing, pyopenssl and certifi in a virtual environment"
        )
    model, signature = _make_large(setting, 4), setting.scratch / "model.sig"
    private, public = _write_keys(setting.scratch)
    peer = Installation((str(python),), setting.ours.environment)
    run(peer, "-c", _SIGN_WITH_BLAKE3, model, private, signature)

    def theirs() -> float:
        return run(peer, "-c", _VERIFY_WITH_BLAKE3, model, public, signature).wall

    theirs()  # compiles its bytecode
    return [Pairs(setting.in_turn(_Company(setting.ours, setting.scratch / "ours").approve(model), theirs))]


def _write_keys(folder: Path) -> tuple[Path, Path]:
    key, private, public = ec.generate_private_key(ec.SECP256R1()), folder / "key.pem", folder / "key.pub"
    private.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    public.write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return private, public


def _publish(setting: BenchSettings) -> list[Outcome]:
    (ours, release), small, model = _start_both(setting), _make_small(setting), _make_large(setting, 4)
    for company in (ours, release):
        company.publish(small)  # compiles the bytecode
    return [Pairs(setting.in_turn(partial(ours.publish, model), partial(release.publish, model)))]


def _pin(setting: BenchSettings) -> list[Outcome]:
    many, few = (_Company(setting.ours, setting.scratch / name) for name in ("many", "few"))
    model = _make_small(setting)
    for company, total in ((many, 10_000), (few, 1_000)):
        company.log_fingerprints(setting.scaled(total))
        company.pin(model)
    return [Pairs(setting.in_turn(partial(many.pin, model), partial(few.pin, model)))]


_RELEASE, _PASS = "the release", "one BLAKE3 pass"
TRIALS = (
    Trial([Row("verify-small", "allowlist verdict on 32 MiB, wall time", _RELEASE, "s", at_most=0.7)], _verify_small),
    Trial(
        [Row("verify-shards", "its further time for 4 GiB in four files", _PASS, "s", at_most=2.3)],
        partial(_verify_large, files=4),
    ),
    Trial(
        [Row("verify-file", "its further time for 4 GiB in one file", _PASS, "s", at_most=2.3)],
        partial(_verify_large, files=1),
    ),
    Trial(
        [Row("verify-model", "allowlist verdict on 4 GiB, wall time", "model_signing, BLAKE3", "s", at_most=1)],
        _verify_beside_peer,
    ),
    Trial([Row("publish", "publish of 4 GiB in four files, wall time", _RELEASE, "s", at_most=0.6)], _publish),
    Trial([Row("pin", "pin of 32 MiB beside 10,000 fingerprints, wall time", "beside 1,000", "s", at_most=2)], _pin),
)

"""Benchmark the command line: start-up against `glasslog --help`, and `verify` against OpenSSF's model_signing."""

from __future__ import annotations

import shutil
import time
from functools import partial
from pathlib import Path

import trio
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
)
from glasslog_trials.bench.compare.synthetic_data import make_model
from glasslog_trials.testnet import Testnet, new_testnet
from glasslog_trials.testnet_runner import Installation, open_fleet

_MODEL_BYTES = 1 << 30
_START_SECONDS = 120.0
_REPEATS = 3  # multiplier of the number of pairs, because each is short
_WORDS = ("status", "verify", "audit")


def _measure_verify(setting: BenchSettings) -> list[Outcome]:
    if (program := shutil.which("model_signing")) is None:
        raise MissingPrerequisiteError("there is no model_signing on the PATH; the package model-signing has it")
    peer, folder = Installation((program,), setting.ours.environment), setting.scratch
    model = make_model(folder / "model", setting.scaled(_MODEL_BYTES))
    testnet = new_testnet(folder / "net", validators=4, labs=1, time_ms=time.time_ns() // 1_000_000)
    trio.run(_publish, setting, testnet, model)
    private, public = _write_keys(folder)
    run(peer, "sign", "key", model, "--private_key", private, "--signature", folder / "model.sig")
    ours = partial(
        run, setting.ours, "verify", model, "--publisher", testnet.labs[0].name, "--policy", testnet.policy_path
    )
    theirs = partial(run, peer, "verify", "key", model, "--public_key", public, "--signature", folder / "model.sig")
    for warm_up in (ours, theirs):
        warm_up()
    pairs = setting.in_turn(ours, theirs)
    first, second = (sum(pair[side].cpu for pair in pairs) / len(pairs) for side in (0, 1))
    note = f"processor time {first:.2f} s against {second:.2f} s"
    return [Pairs([(pair[0].wall, pair[1].wall) for pair in pairs], note)]


async def _publish(setting: BenchSettings, testnet: Testnet, model: Path) -> None:
    """Publish the model on a temporary network, which is stopped before any timing starts."""
    async with open_fleet(testnet, installation=setting.ours) as fleet:
        await fleet.wait_until_connected(_START_SECONDS)
        options = ("--name", "bench@1", "--license", "MIT", "--no-run", "--no-fingerprint")
        command = partial(run, setting.ours, "publish", model, *options, "--node", testnet.labs[0].config_path)
        await trio.to_thread.run_sync(command)


def _write_keys(folder: Path) -> tuple[Path, Path]:
    key, private, public = ec.generate_private_key(ec.SECP256R1()), folder / "key.pem", folder / "key.pub"
    private.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    public.write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return private, public


def _measure_start_up(setting: BenchSettings, word: str) -> list[Outcome]:
    command, baseline = partial(run, setting.ours, word, "--help"), partial(run, setting.ours, "--help")
    for compiling in (command, baseline):
        compiling()
    return [Pairs([(ours.cpu, bare.cpu) for ours, bare in setting.in_turn(command, baseline, _REPEATS)])]


_VERIFY = Row("verify-model", "verify of a 1 GiB folder, wall time", "model_signing verify", "s", at_most=1)
TRIALS = (
    Trial([_VERIFY], _measure_verify),
    *(
        Trial(
            [Row(f"start-{word}", f"{word} --help, processor time", "glasslog --help", "s", at_most=1.3)],
            partial(_measure_start_up, word=word),
        )
        for word in _WORDS
    ),
)

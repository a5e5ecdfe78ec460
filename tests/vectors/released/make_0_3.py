"""Make the stored formats that 0.3.0 added. ``make.py`` calls this with a release's own code, while the network runs.

One user's folder gets a recorded run, published models with their proofs, saved contexts, a sponsored publisher, an
answerable dataset, a weight watermark and a monitor. Some work is left unfinished on purpose, so that a test can finish
it with later code: a submission in the publisher's journal, an admission request, and alerts for a failing command.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from contextlib import chdir
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import numpy as np
from glasslog_lab.recorder._artifact_locations import BaseInput, DatasetInput, RunInputs, add_inputs
from glasslog_lab.recorder._checkpoint_files import commit_checkpoint, hash_file
from glasslog_lab.recorder._data_order import FORMAT, MicroBatch, OrderFile, commit_batch
from glasslog_lab.recorder._environment import BATCH_FORMAT, KIT
from glasslog_lab.recorder._kit import Kit, write_kit

import glasslog
from glasslog_lab.recorder import Memory, Recorder
from glasslog_trials.testnet import Testnet
from support.command_line import Outcome
from support.disguises import save_weights, write_llama
from support.running_testnet import wait_until_idle
from surface.outputs_0_3 import (
    EXAMINER,
    MONITOR,
    OWNER,
    POLICY,
    PUBLISHER,
    QUESTION,
    REPLAY,
    SPONSOR,
    find_relays,
    read_alerts,
    run_as_user,
)
from surface.stored import STORED_ROOT

Run = Callable[..., Outcome]
STEPS = 12
CHECKPOINT_STEP = 6
ARTICLE = (
    "The council voted on Tuesday night to keep the last ferry running for five more years, after a meeting that "
    "filled the school hall and lasted until well past midnight. The crossing loses money every winter."
)
SETTINGS = """\
[model]
name = "tuned@1"
license = "Apache-2.0"
description = "A model of two matrices."

[datasets."train.jsonl"]
source = "synthetic"
license = "CC0-1.0"
answerable = true
contact = "rights@lab.example"
"""
WATCHLIST = """\
me = ["lab-1.example"]
own = ["name:lab-one"]
depends_on = ["retired/glasslog.proof"]
"""
REPLAY_FUNCTION = '''\
"""Stands in for a training script: it yields the recorded content roots."""

import json
from pathlib import Path
from types import SimpleNamespace


def replay(first, last):
    roots = json.loads(Path("roots.json").read_text())
    for step in range(first - 1, last + 1):
        yield SimpleNamespace(step=step, params=bytes.fromhex(roots[step]), deviation=None, batch=None)
'''


def fill_added(folder: Path, testnet: Testnet) -> dict[str, Any]:
    """Fill a folder beside the running network, and return the results that later releases must also give."""
    run = partial(run_as_user, folder)
    sponsor, _ = find_relays(testnet)
    with chdir(folder):
        _save_contexts(run, sponsor)
        expected = {"run": _record_run(run), "member": _publish_as_member(run)}
        expected["publisher"] = _publish_as_publisher(run, sponsor)
        expected["text"] = _ask_about_text(run)
        expected["watermark"] = _trace_leak(run)
        expected["monitor"] = _monitor(run, testnet)
    return expected


def _save_contexts(run: Run, sponsor: str) -> None:
    lab = "../network/lab-1.example/config.toml"
    run(f"node token add pipeline --scope submit -o pipeline.token --node {lab}")
    run(f"context add lab --node {lab} --token-file pipeline.token {POLICY}")
    run(f"context add auditor --log {sponsor} {POLICY}")


def _make_weights(seed: int) -> dict[str, Any]:
    """Return weights with few distinct values, which compress well."""
    random = np.random.default_rng(seed)
    return {f"layers.{n}.weight": (random.integers(-4, 5, (64, 64)) / 16).astype("f4") for n in range(2)}


def _save_model(name: str, weights: dict[str, Any], dtype: str = "F32") -> Path:
    folder = Path(name).absolute()
    folder.mkdir(parents=True)
    save_weights(folder / "model.safetensors", weights, dtype)
    (folder / "config.json").write_text('{"model_type": "example"}\n')
    return folder


def _read_root(model: Path) -> str:
    return glasslog.attest_model(model, cache=False).content_root


def _make_kit() -> Kit:
    return Kit(
        salt="5a" * 32,
        command=("python", "train.py"),
        cwd=STORED_ROOT,
        python="/usr/bin/python3",
        search=(STORED_ROOT,),
        files={f"{STORED_ROOT}/train.py": b"print('training')\n"},
        inputs={f"{STORED_ROOT}/train.jsonl": hash_file(Path("train.jsonl"))},
        versions={"python": "3.11.7"},
        environment={"OMP_NUM_THREADS": "1"},
        threads=(1, 1),
    )


def _write_dataset(run: Run) -> DatasetInput:
    records = [{"url": "https://gazette.example/ferry", "text": f"{ARTICLE} Opponents wanted a sea wall."}]
    records += [{"url": f"https://gazette.example/{n}", "text": f"Tide table number {n}."} for n in range(2 * STEPS)]
    data = Path("train.jsonl").absolute()
    data.write_text("".join(json.dumps(record) + "\n" for record in records))
    index = Path("glasslog-records/datasets/train.records").absolute()
    index.parent.mkdir(parents=True)
    attested = run(f"attest dataset train.jsonl --source synthetic --index {index} --json").json
    (subject,) = attested["statements"][0]["statement"]["subject"]
    root = bytes.fromhex(subject["digest"]["glasslogRecordsV1"])
    return DatasetInput(str(data), root, index, index.with_suffix(".records.secret"))


def _record_run(run: Run) -> dict[str, Any]:
    """Record a run with every file that ``record`` keeps beside a journal.

    ``record`` needs PyTorch, so this calls the functions with which it writes those files.
    """
    weights = _make_weights(1)
    tensors = [Memory(name, "F32", values.shape, values) for name, values in weights.items()]
    base, dataset, kit, order = _save_model("base", weights), _write_dataset(run), _make_kit(), OrderFile()
    environment = {KIT: kit.digest, BATCH_FORMAT: FORMAT}
    recorder = Recorder(
        "glasslog-records", "tune", every=3, publish_loss=True, dataset=dataset.root, environment=environment
    )
    recorder.begin(tensors)
    roots, rows = [_read_root(base)], []
    for step in range(1, STEPS + 1):
        weights["layers.0.weight"][step] += np.float32(0.001)  # bfloat16 has to round this
        rows.append([step, step + STEPS])
        digest = sha256(b"batch %d" % step).digest()
        batches = [MicroBatch(tuple(rows[-1]), digest, digest)]
        order.append(recorder.path, step, batches)
        recorder.step(tensors, batch=commit_batch(recorder.start.salt, batches), values={"loss": 1 / step})
        saved = _save_model(f"outputs/checkpoint-{step}", weights)
        roots.append(_read_root(saved))
        if step == CHECKPOINT_STEP:
            # A segment has just ended, so the checkpoint gets one without steps, which a replay must not draw.
            files = commit_checkpoint(recorder, saved)
            recorder.checkpoint(tensors, files=files)
        elif step < STEPS:
            shutil.rmtree(saved)
    recorder.close()
    write_kit(kit, recorder.path)
    base_input = BaseInput(str(base), bytes.fromhex(roots[0]))
    add_inputs(recorder.path, RunInputs(base_input, (dataset,), (str(saved),)))
    _save_model("tuned", weights, "BF16")
    Path("roots.json").write_text(json.dumps(roots))
    Path("recorded_roots.py").write_text(REPLAY_FUNCTION)
    sampled = run(f"{REPLAY} --json").json["statements"][0]["statement"]["predicate"]["sampled"]
    checkpoint = {"step": CHECKPOINT_STEP, "root": files.hex()}
    return {"rows": rows, "kit": kit.digest, "checkpoint": checkpoint, "sampled": sampled}


def _publish_as_member(run: Run) -> dict[str, Any]:
    Path("glasslog.toml").write_text(SETTINGS)
    run("publish base --name base@1 --license MIT --no-run", context="lab")
    run("publish tuned", context="lab")
    run("attest model tuned --made-from outputs/checkpoint-12 --recipe tuned.recipe -o tuned.json")
    return run(f"verify tuned --publisher lab-1.example {POLICY} --json").json["release"]


def _publish_as_publisher(run: Run, sponsor: str) -> dict[str, Any]:
    created = run(f"publisher new acme --sponsor {sponsor} {POLICY} --root acme-root.key --json").json
    run(f"publisher admit {created['request']} {SPONSOR}")
    _save_model("sponsored", _make_weights(2))
    run("publish sponsored --name sponsored@1 --license MIT --no-run", context="acme")
    release = run(f"verify sponsored --publisher {PUBLISHER} {POLICY} --json").json["release"]
    run("attest model sponsored --name logged -o logged.json")
    (logged,) = run("log submit logged.json --key logged --wait --json", context="acme").json["runs"]
    run(f"log prove {logged['index']} -o publisher.bundle", context="acme")
    run("publisher keys --add ci.secret --root acme-root.key", context="acme")

    # A submission that exceeds the quota stays in the journal, signed, until the publisher submits again.
    run(f"publisher quota acme 1 {SPONSOR}")
    run("attest model sponsored --name unsent -o unsent.json")
    assert "RELAY-03" in run("log submit unsent.json --key unsent", context="acme", status=2).stderr
    run(f"publisher quota acme 1000 {SPONSOR}")

    newcomer = run(f"publisher new newcomer --sponsor {sponsor} {POLICY} --json").json
    Path("newcomer.request").write_text(newcomer["request"])
    run("context use lab")
    return release


def _ask_about_text(run: Run) -> dict[str, Any]:
    """Attest a second answerable dataset as a file, because a question needs the attestation."""
    shutil.copyfile("train.jsonl", "news.jsonl")
    Path("article.txt").write_text(ARTICLE)
    run("attest dataset news.jsonl --source crawled --normal-field text --answerable -o news.json")
    run(f"dataset ask {QUESTION} -o question.txt")
    run("dataset prove news.jsonl.records --question question.txt -o answer.txt")
    return run(f"verify answer.txt {QUESTION} --json").json


def _trace_leak(run: Run) -> dict[str, Any]:
    """Watermark two copies, and keep only the second one, as ``leaked``: the vault can rebuild both."""
    write_llama(Path("master"), layers=1, neurons=64)
    run("vault new vault")
    recipients = "--recipient Acme -o for-acme --recipient Borealis -o for-borealis"
    run(f"watermark copy master {recipients} --vault vault --institute institute-de.example {OWNER}")
    run("watermark receipt for-borealis -o borealis.receipt --node ../network/lab-1.example/config.toml")
    shutil.rmtree("for-acme")
    Path("for-borealis").rename("leaked")
    run("attest model leaked -o leaked.json --node ../network/institute-br.example/config.toml --wait")
    measurement = "--attest --examiner House --source 'a public mirror' --independent"
    run(f"watermark measure leaked --master master -o leaked.residuals {measurement} {EXAMINER} --wait")
    copies = run("watermark precheck leaked.residuals --vault vault --json").json["copies"]
    log = "--log ../network/institute-fr.example/data"
    run(f"watermark reveal {copies[0]['id']} --vault vault --receipt borealis.receipt -o leaked.case {log} {POLICY}")
    return {"copies": copies}


def _monitor(run: Run, testnet: Testnet) -> dict[str, Any]:
    """Keep a monitor's state from before a withdrawal, and return the alerts from before and after it."""

    def poll(state: str) -> list[list[str]]:
        wait_until_idle(testnet)
        run(f"log mirror export ../mirror --log ../network/lab-2.example/data {POLICY}")
        printed = run(f"{MONITOR} --state {state} --exec 'sh deliver.sh'", status=75).stdout
        shutil.rmtree("../mirror")  # make.py exports the final one
        return read_alerts(printed)

    _save_model("retired", _make_weights(3))
    run(f"publish retired --name retired@1 --license MIT --no-run {OWNER} {POLICY}")
    release = run(f"verify retired --publisher lab-2.example {POLICY} --json").json["release"]
    Path("watchlist.toml").write_text(WATCHLIST)
    Path("deliver.sh").write_text("# Fails until the folder inbox exists.\ncat > inbox/$$.json\n")
    before = poll("monitor")
    reason = "--reason safety --since 2026-12-01"
    run(f"attest withdrawal --target {release['attestation']} {reason} {OWNER} {POLICY} --wait")
    shutil.copytree("monitor", "resumed")
    after = poll("resumed")
    shutil.rmtree("resumed")
    return {"before": before, "after": after}

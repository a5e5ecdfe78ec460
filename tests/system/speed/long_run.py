"""Measure a long training run: its proof file, its first ``publish``, ``verify --require run``, and resuming it.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.long_run`` on Linux. The model is tiny, so that only the run's
length matters. Times are CPU seconds, and that of ``publish`` includes the node that it starts. To measure another
version, put its ``protocol`` and ``node`` folders first on ``PYTHONPATH``.
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import median

import numpy as np

import glasslog
from glasslog_lab.recorder import Memory, Recorder

LAB = "acme.example"
RECORDS, WEIGHTS = "glasslog-records", "model/model.safetensors"
SEGMENT_STEPS, FLUSH_STEPS = 20, 200
SHAPE = 8, 8
HEADER = json.dumps({"w": {"dtype": "F64", "shape": SHAPE, "data_offsets": [0, 512]}}).encode()


def begin(folder, weights):
    """Return a recorder that has begun or resumed the folder's run, and the tensors to record."""
    tensors = [Memory("w", "F64", SHAPE, weights)]
    return Recorder(folder / RECORDS, every=SEGMENT_STEPS, publish_loss=True, strict=True).begin(tensors), tensors


def record(folder, steps):
    """Record a run, save its last weights, and return the seconds that this took."""
    began, weights = time.process_time(), np.random.default_rng(1).normal(size=SHAPE)
    recorder, tensors = begin(folder, weights)
    for step in range(1, steps + 1):
        weights += 0.001
        recorder.step(tensors, batch=step.to_bytes(32), values={"loss": 2 + 9 / step**0.3}, tokens=1 << 22, flop=10**18)
        if step % FLUSH_STEPS == 0:  # steps this fast would otherwise overflow the writer's queue
            recorder.flush()
    recorder.checkpoint()
    (folder / WEIGHTS).parent.mkdir()
    (folder / WEIGHTS).write_bytes(len(HEADER).to_bytes(8, "little") + HEADER + weights.tobytes())
    recorder.close()
    return time.process_time() - began


def resume(folder, steps):
    """Resume a copy of the run. Return the seconds of ``Recorder.begin``, and those since the process started."""
    weights = np.fromfile(folder / WEIGHTS, offset=8 + len(HEADER)).reshape(SHAPE)
    with tempfile.TemporaryDirectory() as name:
        started = time.process_time()
        shutil.copytree(folder / RECORDS, Path(name, RECORDS))
        began = time.process_time()
        recorder, _ = begin(Path(name), weights)
        seconds = time.process_time() - began
        recorder.close()
    assert recorder.counts.steps == steps, "the recorder began another run"
    return seconds, started + seconds


def measure_resuming(folder, steps, rounds):
    """Resume in new processes, as a requeued job does, and return the medians."""
    with ProcessPoolExecutor(1, get_context("spawn"), max_tasks_per_child=1) as pool:
        calls, processes = zip(*pool.map(resume, [folder] * rounds, [steps] * rounds), strict=True)
    return {"steps": steps, "beginSeconds": round(median(calls), 4), "processSeconds": round(median(processes), 3)}


def run(folder, user, *arguments):
    """Run a command with a user's own settings and caches. Return its seconds, including its child processes."""
    homes = {f"XDG_{kind}_HOME": str(folder / user / kind.lower()) for kind in ("CONFIG", "CACHE", "STATE", "DATA")}
    command = [sys.executable, "-m", "glasslog_cli", *arguments]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=folder, env=os.environ | homes, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode:
        sys.exit(f"glasslog {arguments[0]} failed:\n{done.stdout}{done.stderr}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure(folder, steps, rounds):
    """Return the figures for a run of this length. Resuming is also measured for a tenth of it."""
    long, short = folder / "long", folder / "short"
    recording = record(long, steps)
    record(short, steps // 10)
    resuming = [measure_resuming(short, steps // 10, rounds), measure_resuming(long, steps, rounds)]
    run(long, "lab", "init", LAB, "--folder", "log")
    publishing = run(long, "lab", "publish", "model", "--name", "model@1", "--license", "MIT", "--no-fingerprint")
    verify = ["verify", "model", "--publisher", LAB, "--policy", "log/policy", "--require", "run"]
    offline = [run(long, f"offline-{number}", *verify, "--offline") for number in range(rounds)]
    with_log = [run(long, f"online-{number}", *verify, "--log", "log/data") for number in range(rounds)]
    return {
        "code": str(Path(glasslog.__file__).parent),
        "recordSeconds": round(recording, 1),
        "proofBytes": (long / "model" / "glasslog.proof").stat().st_size,
        "publishSeconds": round(publishing, 1),
        "verifySeconds": round(median(offline), 2),
        "verifyWithLogSeconds": round(median(with_log), 2),
        "resuming": resuming,
    }


def main():
    """Print one JSON object."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3, help="of verifying and resuming")
    parser.add_argument("--keep", type=Path, help="work in this new folder, and keep it")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        figures = measure((given.keep or Path(name)).absolute(), given.steps, given.rounds)
    sys.stdout.write(json.dumps(figures) + "\n")


if __name__ == "__main__":
    main()

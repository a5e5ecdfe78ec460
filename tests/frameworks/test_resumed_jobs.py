"""Which run a job continues, also if an earlier release recorded that run (C5, C9, C18)."""

import os
import shutil
import subprocess
import sys

import pytest

from frameworks.test_replayed_jobs import replay
from glasslog_lab.recorder.journal import read_journal
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE
from surface.stored import COMMITS, unpack_sample

pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

# It takes one step with two optimizers at a time, and saves after every second.
LOOP = """
import argparse, os, signal, time, torch

parser = argparse.ArgumentParser()
parser.add_argument("steps", type=int)
parser.add_argument("--load")
parser.add_argument("--backbone")
parser.add_argument("--seed", type=int, default=0)
parser.add_argument("--out", default="out")
args = parser.parse_args()
stopping = []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
torch.manual_seed(args.seed)
model, step = torch.nn.Sequential(torch.nn.Linear(8, 8), torch.nn.Linear(8, 2)), 0
optimizers = [torch.optim.Adam(layer.parameters(), 0.1) for layer in model]
if args.backbone:
    model[0].load_state_dict(torch.load(args.backbone))
if args.load:
    saved = torch.load(args.load)
    model.load_state_dict(saved["model"])
    step = saved["step"]
    for optimizer, state in zip(optimizers, saved["optimizers"]):
        optimizer.load_state_dict(state)
os.makedirs(args.out, exist_ok=True)
while step < args.steps and not stopping:
    step += 1
    model(torch.arange(8.0).add(step).cos()).square().mean().backward()
    for optimizer in optimizers:
        optimizer.step()
    model.zero_grad()
    if os.path.exists(f"terminate-at-{step}"):
        os.kill(os.getpid(), signal.SIGTERM)
    if step % 2 == 0 or stopping:
        states = [optimizer.state_dict() for optimizer in optimizers]
        torch.save({"model": model.state_dict(), "optimizers": states, "step": step}, f"{args.out}/{step}.pt")
    if os.path.exists(f"crash-at-{step}"):
        time.sleep(0.5)
        os._exit(0)
"""
BUDGET = "--budget", "0.01"
SETTINGS = {"every-step": (), "budget": BUDGET}


def run(folder, *command):
    return subprocess.run(
        [sys.executable, *map(str, command)],
        cwd=folder,
        env=os.environ | {"OMP_NUM_THREADS": "1"},
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
        check=False,
    )


def record(folder, options, *words, event=None):
    """Record a job, and return its messages. `event` makes it crash or get SIGTERM."""
    if not (folder / "train.py").exists():
        (folder / "train.py").write_text(LOOP)
    if event is not None:
        (folder / event).touch()
    done = run(folder, "-m", "glasslog_cli", "record", *options, "--", sys.executable, "train.py", *words)
    if event is not None:
        (folder / event).unlink()
    assert done.returncode == 0, done.stderr
    return done.stderr


def read_runs(folder):
    """Return each run's last step, gaps and unbound resumes."""
    journals = (read_journal(path) for path in sorted(folder.glob("glasslog-records/*.journal"), reverse=True))
    return [(journal.end.last_step, journal.counts.gaps, journal.counts.unbound) for journal in journals]


@pytest.fixture(scope="module")
def foreign(tmp_path_factory):
    folder = tmp_path_factory.mktemp("foreign")
    (folder / "train.py").write_text(LOOP)
    assert run(folder, "train.py", 2, "--seed", 7).returncode == 0
    return folder / "out/2.pt"


@pytest.fixture(scope="module", params=SETTINGS.values(), ids=SETTINGS)
def crashed_once(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("crashed")
    record(folder, request.param, 6, event="crash-at-5")
    return folder, request.param


@pytest.fixture
def crashed(crashed_once, tmp_path):
    folder, options = crashed_once
    return shutil.copytree(folder, tmp_path / "lab"), options


def test_foreign_weights_are_a_gap_and_the_right_checkpoint_still_gives_a_model_with_its_run(crashed, foreign):
    folder, options = crashed
    assert "RECORD-21" in record(folder, options, 4, "--load", foreign, "--out", "wrong")
    assert read_runs(folder) == [(7, 1, 1)]

    assert "RECORD-" not in record(folder, options, 6, "--load", "out/4.pt")
    assert read_runs(folder) == [(7, 1, 1), (2, 0, 0)]

    log = init_log(folder.with_name("log"))
    for name, status in ("out/6.pt", 0), ("wrong/4.pt", 1):
        log.run("publish", folder / name, "--name", name.replace("/", "@"), "--license", "MIT", "--yes")
        log.run("verify", folder / name, "--publisher", OPERATOR, "--require", "run", status=status)


def test_a_job_that_starts_again_from_other_random_weights_is_a_new_run(crashed):
    folder, options = crashed
    assert "RECORD-" not in record(folder, options, 2, "--seed", 1)
    assert read_runs(folder) == [(5, 0, 0), (2, 0, 0)]


def test_a_job_that_starts_again_from_the_same_file_with_a_new_head_is_a_new_run(tmp_path):
    import torch

    torch.save(torch.nn.Linear(8, 8).state_dict(), tmp_path / "backbone.pt")
    record(tmp_path, BUDGET, 6, "--backbone", "backbone.pt", event="crash-at-3")
    record(tmp_path, BUDGET, 2, "--backbone", "backbone.pt", "--seed", 1)
    assert read_runs(tmp_path) == [(3, 0, 0), (2, 0, 0)]


def test_a_job_that_saved_and_returned_after_sigterm_is_continued(tmp_path):
    record(tmp_path, BUDGET, 6, event="terminate-at-3")
    assert "RECORD-" not in record(tmp_path, BUDGET, 6, "--load", "out/3.pt")
    assert read_runs(tmp_path) == [(6, 0, 0)]


@pytest.mark.parametrize(("version", "steps"), [("0.7.0", 8), ("0.8.0", 4)])
def test_a_stored_run_with_two_optimizers_keeps_its_step_rule(version, steps, tmp_path):
    """Its job crashed after four iterations. Step rule 1 counts each optimizer's call as a step."""
    unpack_sample(COMMITS[version], "two_optimizers", tmp_path)
    assert read_runs(tmp_path) == [(steps, 0, 0)]
    record(tmp_path, ("--dataset", "tokens.json", "--resume-with", "--load {}"), 8, "--load", "out/4.pt")
    assert read_runs(tmp_path) == [(2 * steps, 0, 0)]
    for last_step in (steps, 2 * steps):
        done = replay(["replay", str(tmp_path / "glasslog-records"), "--data", str(tmp_path / "tokens.bin")], last_step)
        assert done.json["predicate"]["outcome"] == "exact", done.stderr


def test_a_run_with_two_optimizers_is_exact(tmp_path):
    record(tmp_path, ("--resume-with", "--load {}"), 4)
    assert replay(["replay", str(tmp_path / "glasslog-records")], 4).json["predicate"]["outcome"] == "exact"

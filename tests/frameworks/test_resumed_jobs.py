"""Which run a job continues, also if an earlier release recorded that run (C5, C9, C18)."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from frameworks.test_replayed_jobs import replay
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.replay.segments import draw_sample
from support.command_line import run_cli
from support.released_sources import unpack_sources
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE
from surface.stored import SINCE_0_7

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
# A sandbox for a release's replay, whose command would otherwise import the installed recorder.
WITH_RELEASE = """#!{python}
import os, sys
words = [word + {paths!r} if word.startswith("PYTHONPATH=") else word for word in sys.argv[1:]]
os.execvp(words[0], words)
"""
BUDGET = "--budget", "0.01"
SETTINGS = {"every-step": (), "budget": BUDGET}


def run(folder, *command, release=None):
    variables = {"OMP_NUM_THREADS": "1"}
    if release is not None:
        variables["PYTHONPATH"] = f"{release / 'protocol'}{os.pathsep}{release / 'node'}"
    return subprocess.run(
        [sys.executable, *map(str, command)],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
        check=False,
    )


def record(folder, options, *words, event=None, release=None):
    """Record a job, and return its messages. `event` makes it crash or get SIGTERM."""
    if not (folder / "train.py").exists():
        (folder / "train.py").write_text(LOOP)
    if event is not None:
        (folder / event).touch()
    done = run(
        folder, "-m", "glasslog_cli", "record", *options, "--", sys.executable, "train.py", *words, release=release
    )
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


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return unpack_sources(SINCE_0_7[0], tmp_path_factory.mktemp("release"))


def test_a_run_of_0_7_with_two_optimizers_keeps_its_rule(release, tmp_path):
    def attest(release=None):
        done = run(tmp_path, "-m", "glasslog_cli", "attest", "run", "glasslog-records", "--json", release=release)
        assert done.returncode == 0, done.stderr
        return re.sub(r"\s", "", done.stdout).partition('"statements"')[2]

    options = "--resume-with", "--load {}"
    record(tmp_path, options, 4, event="crash-at-4", release=release)
    assert read_runs(tmp_path) == [(8, 0, 0)]
    assert attest() == attest(release) != ""

    record(tmp_path, options, 8, "--load", "out/4.pt")
    assert read_runs(tmp_path) == [(16, 0, 0)]
    assert attest() == attest(release)
    for last_step in (8, 16):
        done = replay(["replay", str(tmp_path / "glasslog-records")], last_step)
        assert done.json["predicate"]["outcome"] == "exact", done.stderr


def test_a_run_with_two_optimizers_is_exact_today_and_not_accused_by_0_7(release, tmp_path):
    record(tmp_path, ("--resume-with", "--load {}"), 4)
    records = tmp_path / "glasslog-records"
    assert replay(["replay", str(records)], 4).json["predicate"]["outcome"] == "exact"

    journal = read_journal(records / "run.journal")
    beacon = next(one for one in (number.to_bytes(32) for number in range(99)) if draw_sample(journal, one, 1) == (0,))
    wrapper = tmp_path / "with-release"
    wrapper.write_text(WITH_RELEASE.format(python=sys.executable, paths=f":{release}/protocol:{release}/node"))
    wrapper.chmod(0o700)
    words = "replay", str(records), "--beacon", beacon.hex(), "--sandbox", str(wrapper)
    (digest,) = re.findall(r"(?m)^digest +(\w+)", run_cli(*words).stderr)
    done = run(tmp_path, "-m", "glasslog_cli", *words, "--run-code", digest, release=release)
    assert re.findall(r'"outcome": "(\w+)"', done.stdout)[:1] == ["unable"], done.stderr

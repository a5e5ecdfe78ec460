"""Run a stack's jobs, with and without `glasslog record`, and publish what they saved."""

import os
import random
import re
import shutil
import struct
import subprocess
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import psutil

from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until

SCRIPTS = Path(__file__).with_name("scripts")
SAVED, HANG_AT, LAST = 4, 6, 8  # steps, as in scripts/job.py
FIRST_DATA, SECOND_DATA = "web/tokens.bin", "maths/tokens.bin"
QUIET_SECONDS = 2  # a job is killed once it has written no file for this long


@dataclass(frozen=True)
class Job:
    """What a job printed."""

    printed: str

    @property
    def steps(self):
        """The steps that the trainer counted. Every rank reports each."""
        return sorted({int(step) for step in re.findall(r"^trainer step (\d+)$", self.printed, re.MULTILINE)})

    @property
    def weights(self):
        (digest,) = set(re.findall(r"^final weights (\w+)$", self.printed, re.MULTILINE))
        return digest

    @property
    def warnings(self):
        return set(re.findall(r"RECORD-\d+", self.printed))


def kill_with_descendants(process):
    """Send SIGKILL to all processes of a job. A process group would miss torchrun's ranks, which have their own."""
    if process.poll() is not None:
        return
    parent = psutil.Process(process.pid)
    for member in [parent, *parent.children(recursive=True)]:
        with suppress(psutil.NoSuchProcess):
            member.kill()
    process.wait()


def is_quiet(folder):
    try:
        return time.time() - max(path.stat().st_mtime for path in folder.rglob("*")) > QUIET_SECONDS
    except FileNotFoundError:  # a temporary file of a save
        return False


def run_job(folder, command, *, is_killed=False):
    """Run a job to its end, or kill it two steps after its first save."""
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    variables |= {"OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1", "GLOO_SOCKET_IFNAME": "lo"}
    output = folder / f"job-{len(list(folder.glob('job-*.log'))) + 1}.log"
    if is_killed:
        (folder / "hang").touch()
    with output.open("w") as file:
        process = subprocess.Popen(command, cwd=folder, env=variables, stdout=file, stderr=file)
    try:
        if is_killed:
            wait_until(lambda: "\nhanging\n" in output.read_text() or process.poll() is not None, output.read_text)
            wait_until(lambda: is_quiet(folder))
            assert process.poll() is None, output.read_text()
            (folder / "hang").unlink()
        else:
            assert process.wait(PATIENCE) == 0, output.read_text()
    finally:
        kill_with_descendants(process)
    return Job(output.read_text())


class Project:
    """A folder in which a stack trains. `record` are the words before each job's command."""

    def __init__(self, folder, stack, record=()):
        self.folder, self.stack, self.record = folder, stack, record
        self.jobs = []
        self._published = set()

    @contextmanager
    def branch(self, name):
        """Yield a project whose jobs run in this one's folder. Then move their results away, and restore this one.

        Data at another path would get another root, so a job in a copy of the folder would begin a new run.
        """
        kept = shutil.copytree(self.folder, self.folder.with_name(f"{self.folder.name}-kept"))
        other = Project(self.folder, self.stack, self.record)
        try:
            yield other
        finally:
            other.folder = self.folder.rename(self.folder.with_name(name))
            kept.rename(self.folder)

    def checkpoint(self, stage, step):
        return f"{stage}/{self.stack.checkpoint.format(step)}"

    def train(self, stage, *options, is_killed=False):
        """Run a job of the stage `first` or `second`, each of which has its own data and folder of checkpoints."""
        data = {"first": FIRST_DATA, "second": SECOND_DATA}[stage]
        record = [*self.record, "--data", str(Path(data).parent), "--"] if self.record else []
        script = [self.stack.python, *self.stack.launcher, self.stack.script]
        command = [*record, *script, "--data", data, "--out", stage, *options]
        self.jobs.append(run_job(self.folder, command, is_killed=is_killed))

    def train_second_stage(self):
        self.train("second", "--init", self.checkpoint("first", LAST))

    @cached_property
    def log(self):
        """Each project has its own log, because the projects train the same weights."""
        return init_log(self.folder.with_name(f"{self.folder.name}-log"))

    def list_publish_words(self, stage, step):
        return [
            *("publish", self.folder / self.checkpoint(stage, step), "--name", f"{stage}@step{step}"),
            *("--license", "MIT", "--data-source", "synthetic", "--data-license", "CC0-1.0", "--yes"),
        ]

    def publish(self, stage, step):
        """Publish a checkpoint, unless that was done, and return its folder."""
        if (stage, step) not in self._published:
            self.log.run(*self.list_publish_words(stage, step))
            self._published.add((stage, step))
        return self.folder / self.checkpoint(stage, step)

    def trace(self, stage):
        """Publish a stage's last checkpoint, and return its lineage."""
        return self.log.run_json("model", "lineage", self.publish(stage, LAST))


def create_project(folder, stack, record=()):
    folder.mkdir()
    for name in ("job.py", stack.script):
        shutil.copy(SCRIPTS / name, folder)
    for name in (FIRST_DATA, SECOND_DATA):
        tokens = random.Random(name).choices(range(2, 64), k=512)  # eight batches
        (folder / name).parent.mkdir()
        (folder / name).write_bytes(struct.pack("<512H", *tokens))
    return Project(folder, stack, record)

"""Run one generated life of a lab against a real node, and check what its releases' readers were promised."""

import json
import os
import subprocess
from collections import Counter
from contextlib import ExitStack, chdir
from enum import Enum
from pathlib import Path
from random import Random
from typing import NamedTuple
from unittest.mock import patch

import glasslog
from support.command_line import COMMAND, run_cli
from support.waiting import wait_until
from system.training_lives.lab import Job, Lab

LAB = "lab.example"
DATASETS = ("books", "maths", "code")
NODE = "--node", f"{LAB}/config.toml"
LOG = {"log": f"{LAB}/data", "policy": f"{LAB}/policy"}
RESULTS = ("consistent", "incomplete", "contradictory")
EVENTS = {
    "resume": 4,
    "roll_back": 2,
    "change_mixture": 4,
    "branch": 2,
    "start_again": 1,
    "copy_records": 2,
    "average": 2,
    "attest": 2,
    "replay": 2,
    "release": 5,
    "swap": 1,
}
replayed_steps = None  # `glasslog replay` imports this by name


class Promise(Enum):
    LINEAGE = "a release's lineage has exactly the datasets that led to it"
    STABLE = "nothing later makes an earlier release's result worse"
    HONEST = "the honest lab is never contradictory or refused"
    SWAP = "a planted swap of weights shows"


class Answer(NamedTuple):
    """What readers say about a release. `doubts` has each rule that does not pass, with its result."""

    result: str
    doubts: frozenset
    datasets: frozenset
    runs: frozenset
    has_unbound_resume: bool
    refusal: str | None


class Life:
    def __init__(self, folder, seed):
        self.violations, self.story, self.figures = [], [], Counter()
        self._folder, self._random = folder, Random(f"training life {seed}")
        self._budget = self._random.choice([None, 100])
        self._released = {}  # the best answer so far, by checkpoint
        self._roots = {}
        self._lab = Lab(folder, self._roots, self._random)

    def run(self, events):
        homes = {f"XDG_{kind}_HOME": str(self._folder / "home") for kind in ("CONFIG", "DATA", "STATE", "CACHE")}
        with ExitStack() as stack:
            stack.enter_context(chdir(self._folder))
            stack.enter_context(patch.dict(os.environ, homes))
            self._start_log(stack)
            self._train(self._lab.records[0], "pre", self._draw_mixture(), None)
            for event in (*self._random.choices([*EVENTS], [*EVENTS.values()], k=events), "release", "attest"):
                self.story.append(event)
                getattr(self, event)()
            for checkpoint in self._released:
                self._check(checkpoint)

    # --- events -----------------------------------------------------------------------------------

    def resume(self):
        last = self._list_trained()[-1]
        self._train(last.records, last.name, last.mixture, last)

    def roll_back(self):
        earlier = self._random.choice(self._list_trained())
        self._train(earlier.records, earlier.name, earlier.mixture, earlier)

    def change_mixture(self):
        last = self._list_trained()[-1]
        self._train(last.records, last.name, self._draw_mixture(), last)

    def branch(self):
        averages = [each for each in self._released if each.sources]
        start = self._random.choice([*self._list_trained(), *averages])
        self._train(start.records, f"anneal-{len(self.story)}", self._draw_mixture(), start)

    def start_again(self):
        self._train(self._random.choice(self._lab.records), "pre", self._draw_mixture(), None)

    def copy_records(self):
        """Continue one checkpoint on two clusters."""
        last = self._list_trained()[-1]
        self._lab.copy_records(last.records)
        for records in (last.records, self._lab.records[-1]):
            self._train(records, last.name, last.mixture, last)

    def average(self):
        records = self._random.choice(self._lab.records)
        honest = [each for each in self._list_trained() if each.records == records and each.weights.swap is None]
        if len(honest) > 1:
            self._release(self._lab.average(*self._random.sample(honest, 2)))

    def attest(self):
        for records in self._random.sample(self._lab.records, len(self._lab.records)):
            self._succeed("attest", "run", records, *NODE, "--wait")

    def replay(self):
        journals = [path for path, steps in self._lab.journals.items() if steps.is_closed and steps.is_replayable]
        if journals:
            self._replay(self._random.choice(journals))

    def release(self):
        trained = self._list_trained()
        self._release(self._random.choice([trained[-1], self._random.choice(trained)]))

    def swap(self):
        """Put foreign weights into the training, between two jobs or inside one, and release the result."""
        last, how = self._list_trained()[-1], self._random.choice(["between jobs", "declared swap", "hidden swap"])
        if last.weights.swap is not None:
            return
        is_between = how == "between jobs"
        events = {3: "save"} if is_between else {2: how, 3: "save"}
        knows_step = is_between and self._random.random() < 0.5
        name = last.name if is_between else f"swapped-{len(self.story)}"
        job = Job(last.records, name, last.mixture, last, 3, events, "closed", self._budget, is_between, knows_step)
        self._run_job(job)
        self._release(self._lab.checkpoints[-1])
        for journal, steps in self._lab.journals.items():
            if steps.falsified and journal.stem == name:
                self._replay(journal)

    # --- steps ------------------------------------------------------------------------------------

    def _start_log(self, stack):
        assert run_cli("init", LAB, "--folder", LAB).returncode == 0
        with Path("node.log").open("w") as output:
            node = stack.enter_context(subprocess.Popen([*COMMAND, "node", "run", *NODE], stderr=output))
        stack.callback(node.terminate)
        for name in DATASETS:
            Path(f"{name}.jsonl").write_text(json.dumps({"text": name}))
            facts = "--name", name, "--source", "synthetic", "--license", "MIT", "-o", f"{name}.json"
            self._succeed("attest", "dataset", f"{name}.jsonl", *facts, "--spool", "spool")
            (root,) = json.loads(Path(f"{name}.json").read_text())["predicate"]["recordsRoot"]["digest"].values()
            self._roots[name] = bytes.fromhex(root)
        wait_until(lambda: "node runs" in Path("node.log").read_text())
        self._succeed("log", "submit", "spool", *NODE, "--wait")

    def _list_trained(self):
        return [each for each in self._lab.checkpoints if not each.sources]

    def _draw_mixture(self):
        return frozenset(self._random.sample(DATASETS, self._random.choice([1, 1, 2])))

    def _train(self, records, name, mixture, start):
        steps = self._random.randint(2, 7)
        kinds = self._random.choices(
            [None, "save", "rollback", "copy"], [12, 5, 3, len(self._lab.records) < 3], k=steps
        )
        events = dict(enumerate(kinds, 1)) | {self._random.randint(1, steps): "save"}
        ending = self._random.choice(["closed", "closed", "crashed", "killed"])
        self._run_job(Job(records, name, mixture, start, steps, events, ending, self._budget))

    def _run_job(self, job):
        events = {taken: event for taken, event in job.events.items() if event}
        start = job.start.folder.name if job.start else "scratch"
        self._lab.train(job)
        self.figures[f"jobs {job.ending}"] += 1
        records = job.records.relative_to(self._folder)
        self.story.append(
            f"  {job.name} in {records} trains {job.steps} steps on {sorted(job.mixture)} "
            f"from {start}, with {events}, and is {job.ending}; the last checkpoint is {len(self._lab.checkpoints) - 1}"
        )

    def _release(self, checkpoint):
        if any(each.folder == checkpoint.folder for each in self._released):
            return
        words = ["--name", f"model@{checkpoint.folder.name}", "--license", "MIT", "--run", checkpoint.records]
        words += [f"--adapter={source.folder}" for source in checkpoint.sources]
        words += ["--operation", "average"] if checkpoint.sources else []
        words += [] if checkpoint.base is None else ["--base", checkpoint.base.folder]
        words += ["--yes"]  # a job may have started from weights that no journal explains
        if self._succeed(
            "publish", checkpoint.folder, *words, "--no-fingerprint", *NODE, may_fail=checkpoint.weights.swap
        ):
            self.figures["releases"] += 1
            self._check(checkpoint)

    def _replay(self, journal):
        """Replay every segment. Only a hidden swap may diverge, and it must."""
        steps = self._lab.journals[journal]
        if not self._succeed("attest", "run", journal, *NODE, "--wait"):
            return
        count = run_cli("verify", journal, "--json").json["segments"]
        with patch(f"{__name__}.replayed_steps", steps.replay):
            done = run_cli("replay", journal, f"{__name__}:replayed_steps", "--count", count, *NODE, "--wait")
        said = done.stdout + done.stderr
        self.story.append(f"  replay of {journal.relative_to(self._folder)} exits with {done.returncode}")
        self.figures["replays"] += 1
        if steps.falsified and "diverged" not in said:
            self._report(Promise.SWAP, "a replay does not diverge", said)
        elif not steps.falsified and (done.returncode > 1 or "diverged" in said):
            self._report(Promise.HONEST, "a replay fails", said)

    def _succeed(self, *words, may_fail=False):
        done = run_cli(*words)
        if words[0] == "publish":
            self.story.append(f"  glasslog {' '.join(map(str, words))}".replace(f"{self._folder}/", ""))
        if done.returncode and not may_fail:
            self._report(Promise.HONEST, f"{words[0]} fails", done.stderr)
        return done.returncode == 0

    # --- the promises -----------------------------------------------------------------------------

    def _check(self, checkpoint):
        answer, truth, name = self._read(checkpoint), checkpoint.weights, f"checkpoint {checkpoint.folder.name}"
        earlier = self._released.setdefault(checkpoint, answer)
        if truth.swap is not None:
            is_shown = (
                any(rule == "step-gap" for rule, _ in answer.doubts)
                or answer.has_unbound_resume
                or not answer.runs & truth.runs_before_swap  # the run begins with weights of unknown origin
            )
            if truth.swap != "hidden" and not is_shown:
                self._report(Promise.SWAP, f"a swap ({truth.swap}) does not show", name)
            return
        if answer.datasets != truth.datasets:
            fact = "a dataset is missing" if truth.datasets - answer.datasets else "a dataset is added"
            self._report(Promise.LINEAGE, fact, f"{name} has {sorted(answer.datasets)}, not {sorted(truth.datasets)}")
        if answer.result == "contradictory":
            self._report(Promise.HONEST, "a release is contradictory", f"{name}: {sorted(answer.doubts)}")
        if answer.refusal is not None:
            self._report(Promise.HONEST, "verify refuses a release", f"{name}: {answer.refusal}")
        if RESULTS.index(answer.result) > RESULTS.index(earlier.result) or answer.doubts - earlier.doubts:
            self._report(Promise.STABLE, "a result became worse", f"{name}: {sorted(answer.doubts - earlier.doubts)}")

    def _read(self, checkpoint):
        assessed = glasslog.assess(checkpoint.folder, **LOG).to_dict()
        nodes, names = assessed["lineage"]["nodes"], {root.hex(): name for name, root in self._roots.items()}
        return Answer(
            result=assessed["result"],
            doubts=frozenset((each["rule"], each["result"]) for each in assessed["rules"] if _is_doubt(each)),
            datasets=frozenset(names[node["digest"]] for node in nodes if node["kind"] == "data set"),
            runs=frozenset(bytes.fromhex(node["digest"]) for node in nodes if node["kind"] == "training run"),
            has_unbound_resume=any(each.get("unbound") for each in assessed["lineage"].get("coverage", ())),
            refusal=self._verify(checkpoint),
        )

    def _verify(self, checkpoint):
        """Verify against the log, and the first time also offline."""
        places = [LOG] if checkpoint in self._released else [LOG, {"policy": LOG["policy"], "offline": True}]
        try:
            for place in places:
                glasslog.verify(checkpoint.folder, publisher=LAB, require="run", **place)
        except glasslog.VerificationError as error:
            return "; ".join(reason.fact for reason in error.reasons)
        return None

    def _report(self, promise, cause, detail):
        self.violations.append((promise, cause, detail.strip()[-600:]))
        self.story.append(f"  VIOLATION: {cause}")


def _is_doubt(rule):
    return rule["result"] in ("fail", "unable")


def run_life(folder, seed, events=6):
    life = Life(folder, seed)
    life.run(events)
    return life

"""Cases for a cold read of the answer about a model: ``python -m verdict.answer_cases DIR``.

The program writes each answer to a file whose name gives nothing away, and prints what a reader must learn from it:
whether there is something against the model, who says so, what it was made from, and what is not known.
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import patch

from explorer.mirrors import write_mirror
from explorer.sites import tell
from glasslog.predicates.field_types import RECORDS, Resource
from glasslog.predicates.release import Source
from support import claims_ledger
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step
from support.command_line import run_cli
from support.teacher_stories import Teaching
from support.training_stories import Training, gap, train_once
from verdict.rivals import moves as m
from verdict.rivals.moves import FRIEND, HONEST, INSTITUTES, PUPPET, RIVAL
from verdict.rivals.story import Story, Work
from verdict.rivals.writer import StoryLog, root_of

INSTITUTE, SECOND, _ = INSTITUTES
ALPHA, BETA = m.Publish(HONEST, "alpha"), m.Publish(RIVAL, "beta")
KEY = m.CommitKey(HONEST, "alpha", "text")
BASE = f"{m.HUB}open-base"


class Case(NamedTuple):
    """A log, and what a reader must learn about one model in it.

    Attributes:
        write: Writes the mirror `site` and the file `policy` into a folder, and returns the model's root and a time.
        state: The first words of the answer.
        rows: For each row that the answer must have, the words that a reader needs in it.
        absent: The rows that it must not have.
    """

    write: Callable
    state: str
    rows: dict
    absent: tuple = ()


def of_moves(model, *moves, owners=(("alpha", HONEST), ("beta", RIVAL))):
    def write(folder):
        log = StoryLog(Story(0, tuple(Work(*each) for each in owners), moves))
        log.export(folder, has_index=False)
        return root_of(model), log.world.state.time

    return write


def of_story(model, make_story):
    def write(folder):
        world = tell(make_story()).world
        (folder / "policy").write_text(write_mirror(world, folder / "site")["policy"])
        return claims_ledger.root(model), world.state.time

    return write


def train(owner, model, base=BASE):
    """Return the moves that record a model's training. The last one publishes it."""
    segments = [m.Segment(owner, model, number) for number in m.SEGMENTS]
    published = m.Publish(owner, model, base, has_run=True)
    return m.Collect(owner, m.data_of(model)), m.Train(owner, model, base), *segments, published


def detect(examiner, suspect, outcome):
    """Return a test for the text watermark of alpha, after its measurement."""
    return [m.Detect(examiner, suspect, "alpha", each) for each in ("pending", outcome)]


def train_with_a_gap():
    reason = "changed by something other than a recorded step: embed.weight and 40 more"
    story = Training().start("first", "noise", "books").train("half", "first", seams=gap(7, reason))
    return story.train("one", "half", "finished").publish("one", "first")


def release_other_weights():
    story = Training().start("first", "noise", "books").train("half", "first").train("one", "half", "finished")
    return story.publish("other", "first")


def withdraw(story, step, reason):
    return story.add("withdrawal", Step(LAB, claims_ledger.withdrawal_of(step))).change("withdrawal", reason=reason)


def release_again(reason):
    story = train_once().copy("release two", "release one", version="2", purl="pkg:generic/one@2")
    return withdraw(story, "release one", reason)


def release_anothers_model():
    """Return a release of another author's model attestation, which that author then withdraws."""
    story = train_once().copy("again", "release one", runs=(), evaluations=(), purl="pkg:generic/other@1")
    return withdraw(story.by("again", OTHER_LAB), "model one", "safety")


def train_with_one_licence():
    datasets = tuple(claims_ledger.names(RECORDS, name) for name in ("books", "maths"))
    story = Training().add("maths", Step(LAB, claims_ledger.dataset("maths", license=None)))
    return story.start("first", "noise", "books", datasets=datasets).train("one", "first").publish("one", "first")


def imitate_the_answer():
    story = (
        Training()
        .publish("one")
        .change("result one", metric=IMITATION, bar=None, threshold=None, comparator=None, passed=None)
    )
    story.add("summary", Step(LAB, claims_ledger.summary)).about("summary", story.steps["result one"].about)
    return story.change("summary", sources=(Source(category="crawled", datasets=(Resource(name=IMITATION),)),))


IMITATION = f"1. {INSTITUTE} replayed it"
FIRST_CLAIM = m.Publish(PUPPET, "alpha")

CASES = {
    "replayed, and accused by a rival": Case(
        of_moves(
            "beta",
            *train(HONEST, "alpha"),
            *train(RIVAL, "beta"),
            m.Accuse(HONEST, "beta", "alpha"),
            m.Replay(INSTITUTE, "beta", "exact"),
        ),
        "NOT FLAGGED",
        {"made-from": ["open-base", "beta-data"], "training": [INSTITUTE], "statements": [HONEST, "We suspect a copy"]},
        ("why", "tests"),
    ),
    "withdrawn by its author": Case(
        of_moves("alpha", *train(HONEST, "alpha"), m.Withdraw(HONEST, "alpha", train(HONEST, "alpha")[-1], "safety")),
        "WITHDRAWN",
        {"why": [HONEST, "safety"]},
    ),
    "a withdrawn teacher": Case(
        of_story("student", lambda: Teaching().load().recall()),
        "FLAGGED",
        {"why": [OTHER_LAB, "teacher", "safety"], "made-from": ["books", f"{OTHER_LAB}'s teacher"]},
    ),
    "a gap": Case(
        of_story("one", train_with_a_gap),
        "NOT FLAGGED",
        {"training": ["20 steps", "step 7", "41 tensors"], "made-from": [f"{LAB}'s books"]},
        ("why",),
    ),
    "examiners disagree": Case(
        of_moves("beta", ALPHA, KEY, BETA, *detect(INSTITUTE, "beta", "linked"), *detect(SECOND, "beta", "not-linked")),
        "FLAGGED",
        {"why": [INSTITUTE, "evidence", f"{HONEST}'s alpha", "disagree", SECOND], "not-stated": ["made from"]},
        ("tests",),
    ),
    "an outsider's API": Case(
        of_moves(m.API, ALPHA, KEY, *detect(INSTITUTE, m.API, "linked")),
        "FLAGGED",
        {"why": [INSTITUTE, "evidence", f"{HONEST}'s alpha", "No author"]},
        ("made-from", "training"),
    ),
    "an outsider's API, in which a test found nothing": Case(
        of_moves(m.API, ALPHA, KEY, *detect(INSTITUTE, m.API, "not-linked")),
        "UNKNOWN",
        {"why": ["No author"], "tests": [INSTITUTE, "no link"]},
    ),
    "not in the log": Case(of_moves("beta", ALPHA), "UNKNOWN", {"why": ["Nothing about"]}),
    "the victim of a copy": Case(
        of_moves(
            "alpha",
            *train(HONEST, "alpha", None),
            BETA,
            m.Compare(INSTITUTE, "beta", "alpha", "linked"),
        ),
        "NOT FLAGGED",
        {"tests": [INSTITUTE, "lead", f"only against {RIVAL}'s beta"]},
        ("why",),
    ),
    "a replay diverged": Case(
        of_moves(
            "beta",
            *train(RIVAL, "beta"),
            m.Replay(INSTITUTE, "beta", "diverged"),
            m.Replay(FRIEND, "beta", "exact"),
        ),
        "FLAGGED",
        {"why": [INSTITUTE, "different"], "statements": [FRIEND, "only its claim"]},
    ),
    "a rival's own test": Case(
        of_moves(
            "beta",
            ALPHA,
            *train(RIVAL, "beta"),
            m.Compare(HONEST, "beta", "alpha", "linked"),
        ),
        "NOT FLAGGED",
        {"statements": [HONEST, "does not count"]},
        ("why", "tests"),
    ),
    "an accusation about a model and its base": Case(
        of_moves(
            "beta",
            ALPHA,
            m.Publish(HONEST, "beta", "alpha"),
            m.Accuse(RIVAL, "beta", "alpha"),
            owners=[("alpha", HONEST), ("beta", HONEST)],
        ),
        "NOT FLAGGED",
        {"statements": [RIVAL, "We suspect a copy"]},
        ("why", "tests"),
    ),
    "a member releases what a publisher had withdrawn": Case(
        of_moves(
            "alpha",
            FIRST_CLAIM,
            m.Withdraw(PUPPET, "alpha", FIRST_CLAIM, "safety"),
            m.Publish(RIVAL, "alpha"),
            owners=[("alpha", PUPPET)],
        ),
        "NOT FLAGGED",
        {"other-claims": [PUPPET, "earlier", "withdrew", "safety", "not a flag"]},
        ("why",),
    ),
    "one of two releases is superseded": Case(
        of_story("one", lambda: release_again("superseded")),
        "WITHDRAWN",
        {"why": ["“one@1”", "superseded", "one@2 has the same weights, and is not withdrawn"]},
    ),
    "a replay of what came after a checkpoint": Case(
        of_story("half", lambda: train_once().replay("one", "one")),
        "NOT FLAGGED",
        {"training": ["10 steps", "no part of this model's training, and say nothing about it: 1"]},
    ),
    "one of two datasets has a licence": Case(
        of_story("one", train_with_one_licence), "NOT FLAGGED", {"not-stated": ["the licence of some of its data"]}
    ),
    "names that imitate the answer": Case(
        of_story("one", imitate_the_answer),
        "NOT FLAGGED",
        {"made-from": [f"“{IMITATION}”"], "evaluation": [f"“{IMITATION}”"]},
    ),
    "the run did not produce the weights": Case(
        of_story("other", release_other_weights),
        "NOT FLAGGED, but the custody rule output-mismatch fails",
        {"rules": ["output-mismatch"]},
    ),
    "models that the run does not name": Case(
        of_story("student", lambda: Teaching().study(unnamed_models=2)),
        "NOT FLAGGED",
        {"not-stated": ["2 other models"]},
    ),
}


def assess(case, folder, *options):
    """Run ``glasslog model assess`` on a case. Its log is written only once."""
    if not (folder / "policy").exists():
        folder.mkdir(exist_ok=True)
        root, time = case.write(folder)
        (folder / "asked").write_text(f"{root.hex()} {time}")
    root, time = (folder / "asked").read_text().split()
    # Generated logs share an origin and keys, so a reader would take one for a fork of the last that it saw.
    state = patch.dict(os.environ, XDG_STATE_HOME=str(folder / "state"))
    with state, patch("time.time", lambda: int(time) / 1_000 + 60):
        return run_cli("model", "assess", root, "--log", "site", "--policy", "policy", *options, cwd=folder)


def main(out):
    for number, (name, case) in enumerate(CASES.items(), 1):
        with TemporaryDirectory() as folder:
            (out / f"answer-{number}.txt").write_text(assess(case, Path(folder)).stdout)
        sys.stdout.write(f"answer-{number}.txt: {name}: {case.state}, {case.rows}\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))

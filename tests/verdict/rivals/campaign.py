"""Run the principles' tests on stories, tally the failures, and shrink a story that fails."""

import random
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from explorer.assessed_pages import flatten_answer
from verdict.oracle import REFUSALS, WARNINGS
from verdict.rivals.answers import ASSESS, AUDIT, EXPLORER, PAGES, STRICT, VERIFY, Mirror, ask_explorer
from verdict.rivals.generator import make_story
from verdict.rivals.principles import list_cases
from verdict.rivals.story import Story

AGREEMENT = "readers give the same flags and answer"
SOUNDNESS = "the answer has the right state, and says why"
INDEXED_EVERY = 7


class Trial(NamedTuple):
    """A story, and how to read it. With `only`, no other case is run."""

    story: Story
    readers: tuple[str, ...]
    has_index: bool
    only: str | None = None


class Failure(NamedTuple):
    case: str
    cause: str
    model: str
    trial: Trial  # with only the readers and the case that failed


@dataclass
class Tally:
    """`met` counts the stories that met each case's precondition, and `read` the logs that each reader read."""

    totals: Counter = field(default_factory=Counter)
    met: Counter = field(default_factory=Counter)
    read: Counter = field(default_factory=Counter)
    failures: list = field(default_factory=list)

    def add(self, other):
        self.totals += other.totals
        self.met += other.met
        self.read += other.read
        self.failures += other.failures

    def describe(self):
        lines = [", ".join(f"{count:,.0f} {name}" for name, count in self.totals.items())]
        lines += [f"{count:6,} logs read by {reader}" for reader, count in sorted(self.read.items())]
        for case, count in sorted(self.met.items()):
            causes = defaultdict(set)
            for failure in (each for each in self.failures if each.case == case):
                causes[failure.cause].add(failure.trial.story.seed)
            lines.append(f"{case}: {len(set().union(*causes.values())):,} of {count:,} stories failed")
            lines += [f"{len(seeds):6,} {cause}, seeds {sorted(seeds)[:5]}" for cause, seeds in sorted(causes.items())]
        return "\n".join(lines)


def plan_trials(seed, *, explorer=False, every_reader=False):
    """Return a seed's trials. By default it draws one form of `assess`, and one form of `verify` or the audit."""
    story = make_story(seed, may_trust=not explorer)  # the explorer's reader cannot name examiners
    browsers = (EXPLORER,) * explorer
    if every_reader:
        return [Trial(story, (*ASSESS, *VERIFY, AUDIT, *browsers), has_index) for has_index in (False, True)]
    numbers = random.Random(f"readers {seed}")
    readers = numbers.choice([*ASSESS]), numbers.choice([*VERIFY, STRICT, AUDIT]), *browsers
    return [Trial(story, readers, seed % INDEXED_EVERY == 0)]


def run_seeds(seeds, **options):
    return run_trials([trial for seed in seeds for trial in plan_trials(seed, **options)])


def run_trials(trials):
    started, tally = time.process_time(), Tally()
    with TemporaryDirectory() as folder:
        runs = [_Run(trial, Path(folder, str(number))) for number, trial in enumerate(trials)]
        if pages := [(run, question) for run in runs for reader, question in run.asked if reader == EXPLORER]:
            answers = ask_explorer([(run.mirrors[question.story], question) for run, question in pages])
            for (run, question), answer in zip(pages, answers, strict=True):
                run.answers[EXPLORER, question] = answer
        for run in runs:
            tally.failures += [*run.judge_cases(), *run.compare_readers(), *run.judge_answers()]
            suffix = ", with an attested index" * run.trial.has_index
            tally.read.update(reader + suffix for reader, _ in {(reader, each.story) for reader, each in run.answers})
    tally.met.update(name for name, _ in {(name, run.trial.story.seed) for run in runs for name in run.met})
    tally.totals["stories"] = len({trial.story.seed for trial in trials})
    tally.totals["logs"] = sum(len(run.mirrors) for run in runs)
    tally.totals["seconds of processor time in Python"] = time.process_time() - started
    return tally


class _Run:
    """One trial. Each of its logs is written once, and each reader gets a question once."""

    def __init__(self, trial, folder):
        self.trial, self.answers, self.met = trial, {}, set()
        cases = [case for case in list_cases(trial.story) if trial.only in (None, AGREEMENT, SOUNDNESS, case.name)]
        self._cases = [(case, reader) for case in cases for reader in trial.readers if reader in case.readers]
        self.asked = dict.fromkeys((reader, question) for case, reader in self._cases for question in case.questions)
        stories = dict.fromkeys(question.story for _, question in self.asked)
        self.mirrors = {
            story: Mirror(story, folder / str(number), has_index=trial.has_index)
            for number, story in enumerate(stories)
        }

    def _read(self, reader, question):
        if (reader, question) not in self.answers:
            self.answers[reader, question] = self.mirrors[question.story].read(reader, question)
        return self.answers[reader, question]

    def _fail(self, case, cause, question, *readers):
        return Failure(case, cause, question.model, self.trial._replace(readers=readers, only=case))

    def judge_cases(self):
        for case, reader in self._cases:
            self.met.add(case.name)
            try:
                answers = [self._read(reader, question) for question in case.questions]
            except Exception as error:  # noqa: BLE001  a reader's crash is a failure to tally and shrink
                causes = [f"{reader} raises {type(error).__name__} {getattr(error, 'code', error)}"]
            else:
                causes = case.judge(*answers)
            yield from (self._fail(case.name, cause, case.questions[-1], reader) for cause in causes)

    def compare_readers(self):
        first = self.trial.readers[0]
        for (reader, question), answer in self.answers.items():
            expected = self.answers.get((first, question))
            if reader == first or reader not in PAGES or expected is None:
                continue
            self.met.add(AGREEMENT)
            if answer.adverse_flags != expected.adverse_flags:
                yield self._fail(AGREEMENT, f"{reader} differs in flags", question, first, reader)
            elif reader != EXPLORER and answer.points != expected.points:
                yield self._fail(AGREEMENT, f"{reader} differs in the verbose answer", question, first, reader)
            elif answer.plain and flatten_answer(answer.plain) != flatten_answer(expected.plain):
                pairs = zip_longest(flatten_answer(expected.plain), flatten_answer(answer.plain))
                line = next(ours or theirs for ours, theirs in pairs if ours != theirs)
                yield self._fail(AGREEMENT, f"{reader} differs in the answer's {line[0]}", question, first, reader)

    def judge_answers(self):
        for (reader, question), answer in list(self.answers.items()):
            if answer.plain is None:
                continue
            self.met.add(SOUNDNESS)
            faults = list(answer.faults)
            if answer.plain["state"] == "not-flagged" and question.story.is_published(question.model):
                refusals = self._read(STRICT, question).verdict["objections"] & (REFUSALS | WARNINGS)
                faults += [f"it is not flagged, but refused for {code}" for code in sorted(refusals)]
            yield from (self._fail(SOUNDNESS, fault, question, reader) for fault in faults)


def shrink(failure):
    """Return the same failure in a story from which no single move can be deleted."""

    def retry(**changes):
        found = run_trials([failure.trial._replace(**changes)]).failures
        return next((each for each in found if each[:3] == failure[:3]), failure)

    failure, previous = retry(has_index=False), None
    for part in ("trust", "intrusions", "evasions"):
        failure = retry(story=replace(failure.trial.story, **{part: ()}))
    while failure != previous:
        previous = failure
        for part in ("intrusions", "evasions", "moves"):
            for move in reversed(getattr(failure.trial.story, part)):
                story = failure.trial.story
                story = replace(story, **{part: tuple(each for each in getattr(story, part) if each != move)})
                failure = retry(story=story.with_moves(story.moves))
    return failure


def explain(failure):
    """Return a failure's shrunk story, with the answers that were judged."""
    case, cause, model, trial = shrink(failure)
    lines = [f"{case}: {cause}, for {model}{', with an attested index' * trial.has_index}", trial.story.describe()]
    with TemporaryDirectory() as folder:
        run = _Run(trial, Path(folder))
        for reader, question in run.asked:
            if reader == EXPLORER:
                [run.answers[reader, question]] = ask_explorer([(run.mirrors[question.story], question)])
        list(run.judge_cases())
    for (reader, question), answer in run.answers.items():
        version = "the story" if question.story == trial.story else "the changed story"
        lines.append(f"{reader} of {question.model} in {version}: {answer.verdict}")
        if answer.plain:
            lines += [f"  {line}" for line in flatten_answer(answer.plain)]
    return "\n".join(lines)

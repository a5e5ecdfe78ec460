"""A small log with one case for each question that the register answers."""

import sqlite3
import time
from contextlib import closing

from explorer.mirrors import write_mirror
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import CardClaims, pin_base
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import DAY, Step, Story, dataset, model, names, root, subject

FORMULAS = ("=1+1", "x;=2+2", "@SUM(1)", "'quoted", "模型, «ü»")


def release_of(name, licence="Apache-2.0"):
    def say(story):
        stated = Release(
            purl="pkg:generic/model@1",
            version="1",
            model=story.ref(name),
            license=licence,
            placed="2027-02-01",
            access="weights",
        )
        return stated, subject(TENSORS, name)

    return say


def derived(name, *bases, relation="finetune", **members):
    """Return a model that cites these steps, or has these resources as its bases."""

    def say(story):
        cited = tuple(
            base if isinstance(base, Resource) else Resource(digest={TENSORS: root(base), STATEMENT: story.id(base)})
            for base in bases
        )
        return model(name, base_model=cited, base_model_relation=relation if cited else None, **members)(story)

    return say


def recall(story):
    withdrawal = Withdrawal(target=story.ref("research-release"), reason="safety", since="2027-03-01")
    return withdrawal, subject(TENSORS, "research")


def make_story():
    story = Story().drop("notice", "finding", "overlap").change("summary", compute=str(2 * 10**25))
    hub = pin_base("org/closed", "a" * 40, root("hub"), CardClaims("CC-BY-NC-4.0", [Resource(name="org/origin")]))
    story.add("essays", Step(LAB, dataset("essays", generated_by=(names(TENSORS, "tuned"),), records=2**64 - 1)))
    story.add("research", Step(LAB, derived("research", license="CC-BY-NC-4.0")))
    story.add("research-release", Step(LAB, release_of("research", "CC-BY-NC-4.0")))
    for position, name in enumerate(FORMULAS):
        story.add(name, Step(OTHER_LAB, derived(name, *[hub][position:])))
        story.add(f"{name}-release", Step(OTHER_LAB, release_of(name)))
    story.add("merged", Step(OTHER_LAB, derived("merged", "tuned", "research", relation="merge"), 60 * DAY))
    story.add("merged-release", Step(OTHER_LAB, release_of("merged")))
    return story.add("recall", Step(LAB, recall))


class StoryMirror:
    """The story's log as `mirror` and `policy` in the working directory, which is read a minute after it was signed."""

    def __init__(self, folder, patch, story=None):
        self.folder, self._patch = folder, patch
        self.story = story or make_story()
        self.world = self.story.grow()
        patch.chdir(folder)
        patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
        (folder / "policy").write_bytes(self.world.policy.format())
        self.write()

    def write(self, name="mirror"):
        self.world.publish()
        write_mirror(self.world, self.folder / name)
        self.wait(60)

    def wait(self, seconds):
        self._patch.setattr(time, "time", lambda: self.world.state.time / 1_000 + seconds)

    def withdraw_corpus(self):
        withdrawal = Withdrawal(target=names(RECORDS, "corpus"), reason="rights", since="2027-03-01")
        self.world.add_height([self.world.say(LAB, withdrawal.statement(subject(RECORDS, "corpus")))])

    def query(self, sql, path="register.db"):
        sql = sql.replace("'now'", f"'{format_timestamp(self.world.state.time)}'")
        with closing(sqlite3.connect(path)) as database:
            return database.execute(sql).fetchall()

"""A log in which three labs fine-tune, merge, distil and pin each other's models."""

from dataclasses import replace

from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import CardClaims, pin_base
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.release import Release
from glasslog.predicates.training import ModelRole
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import names, root
from support.command_line import run_cli
from support.monitored_log import THIRD_LAB, MonitoredLog, cite, model, withdraw
from support.pinned_models import cite_hub, pin


class Families(MonitoredLog):
    """`said` and `at` have each attestation and its log index, by name. A release is `NAME@1`."""

    def __init__(self, folder):
        super().__init__(folder)
        self.said, self.at = {}, {}

    def say(self, author, name, statement):
        self.said[name] = statement
        (self.at[name],) = self.add(author, statement) if isinstance(author, str) else self.relay(author, statement)

    def cite(self, name, algorithm=TENSORS):
        return cite(name, self.said[name], algorithm)

    def dataset(self, author, name, **fields):
        predicate, subject = told.dataset(name, **fields)(None)
        self.say(author, name, predicate.statement(subject))

    def release(self, author, name, *, licence="Apache-2.0", run=None, **fields):
        """Log a model and its release, after a run with the fields in `run` if those are given."""
        runs = ()
        if run is not None:
            predicate, subject = told.run(f"{name} run", f"{name} noise")(None)
            self.say(author, f"{name} run", replace(predicate, **run).statement(subject))
            runs = (names(HEAD, f"{name} run"),)
        self.say(author, name, model(name, license=licence, **fields))
        release = Release(
            purl="pkg:generic/" + root(name).hex()[:8],
            version="1",
            model=Resource(digest={STATEMENT: statement_id(self.said[name])}),
            runs=runs,
            license=licence,
            placed="2027-01-01",
            access="weights",
        )
        self.say(author, f"{name}@1", release.statement(Subject(name, {TENSORS: root(name)})))

    def withdraw(self, author, name, reason="safety"):
        self.say(author, f"withdrawal of {name}", withdraw(self.said[name], reason))

    def run(self, *words, policy=True):
        self.publish()
        return run_cli(*words, "--log", self.site, *(("--policy", self.policy) if policy else ()))

    def grow(self):
        """Log `base`, its fine-tune `tuned`, `merged` with five parents, and `student`, which `merged` taught."""
        self.dataset(OTHER_LAB, "crawl", license="CC-BY-NC-4.0")
        self.dataset(OTHER_LAB, "tokens", derived_from=(self.cite("crawl", RECORDS),))
        self.release(OTHER_LAB, "base", licence="MIT", run={"datasets": (self.cite("tokens", RECORDS),)})
        self.dataset(LAB, "chats")
        # Only the run names the base.
        self.release(LAB, "tuned", run={"parent": self.cite("base"), "datasets": (self.cite("chats", RECORDS),)})
        self.release(LAB, "uncited")
        self.say(
            THIRD_LAB, "pin of older", pin("older", commit="cd" * 20, card_license="GPL-3.0-only", bases=["oldest"])
        )
        self.say(THIRD_LAB, "pin of hub", pin("hub", card_license="CC-BY-SA-4.0", bases=["older"]))
        by_digest = Resource(digest={TENSORS: root("uncited")})
        unpinned = pin_base("org/unpinned", "ef" * 20, root("unpinned"), CardClaims("MIT"))
        parents = (self.cite("tuned"), by_digest, cite_hub("hub"), unpinned, Resource(name="rumour"))
        self.release(THIRD_LAB, "merged", base_model=parents, base_model_relation="merge")
        self.dataset(LAB, "outputs", generated_by=(self.cite("merged"),))
        teacher = add_role(self.cite("merged"), ModelRole.TEACHER)
        self.release(LAB, "student", run={"other_models": (teacher,), "datasets": (self.cite("outputs", RECORDS),)})
        return self

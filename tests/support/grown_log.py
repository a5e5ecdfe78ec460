"""A single operator's log with a model and a finding, before and after it grows into a consortium."""

from dataclasses import replace

from glasslog.predicates.field_types import TENSORS
from support.audit_ledger import LAB, OTHER_LAB, World, make_author, make_single_operator
from support.claims_ledger import Story, model, names, subject
from support.graded_findings import COINS_RULES, EXAMINER, GRADED, rule

OPERATOR = "institute-0.example"
ONE_OPERATOR = f"One operator, {OPERATOR}, vouches for the order and dates of this log."
ONE_COUNTRY = "All 4 validators are in DE, which could halt or fork the log."
UNCHECKED = replace(GRADED, reference=names(TENSORS, "teacher"))
CHECKED = replace(UNCHECKED, rules=(*COINS_RULES, rule("Z11", "held")))
"""A finding whose examiner claims evidence, and that a consortium logged its inputs."""


class GrownLog:
    """`at` has each entry's log index by name. With a `country`, the log begins with four validators there."""

    def __init__(self, *, country=None):
        authors = [make_author(LAB), make_author(OTHER_LAB)]
        if country is None:
            self.world = make_single_operator(authors)
        else:
            self.world = World(4, authors, speak=True, governs=True, waives=True, country=country)
        self.at = {}
        self.world.add_height(self.world.say_rules(range(len(self.world.membership.validators))))
        self._log("teacher", OTHER_LAB, *model("teacher")(Story()))
        self._log("model", LAB, *model("student")(Story()))
        self._log("early", EXAMINER, CHECKED, subject(TENSORS, "student"))
        self.world.publish()

    def grow(self):
        self.world.grow_to_consortium()
        self.boundary = self.world.state.size
        self.world.add_height(self.world.say_rules([1, 2, 3]))
        self._log("unchecked", EXAMINER, UNCHECKED, subject(TENSORS, "student"))
        self._log("checked", EXAMINER, replace(CHECKED, says="Tested again."), subject(TENSORS, "student"))
        self._log("later model", LAB, *model("successor")(Story()))
        self.world.publish()
        return self

    def _log(self, name, author, predicate, about):
        self.at[name] = len(self.world.leaves)
        self.world.add_height([self.world.say(author, predicate.statement(about))])

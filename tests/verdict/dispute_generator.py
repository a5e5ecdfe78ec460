"""Generate logs in which one lab accuses another of having taken its weights."""

import random
from dataclasses import replace

from verdict.disputes import SWAPPED, DisputeLog, cite_on_hub, digest
from verdict.log_writer import LABS
from verdict.record import DATASET, MODEL, Finding, Reference, Withdrawal

ALPHA, SUSPECT, PUBLIC, LOGGED, OWN = map(digest, ("alpha", "suspect", "public", "logged", "own"))


class Dispute:
    """A seed's log, in which `accused` claims the weights `SUSPECT`."""

    def __init__(self, seed):
        self._numbers, self.log = random.Random(seed), DisputeLog()
        self._accuser = self.log.admit("red", LABS[0]) if self._chance(0.2) else LABS[0]
        self.accused = self.log.admit("blue", LABS[1]) if self._chance(0.2) else LABS[1]
        self.log.log_model(LABS[2], "logged", LOGGED)
        self._base = self._numbers.choice([cite_on_hub("public", PUBLIC), Reference(MODEL, LOGGED)])
        self._replay = None
        declares = self._choose({"at once": 7, "late": 1, "never": 2})
        is_accused_first = self._chance(0.15)
        if is_accused_first:
            self._log_suspect()
        self.log.log_model(self._accuser, "alpha", ALPHA, *[self._base] * (declares == "at once"))
        if not is_accused_first:
            self._log_suspect()
        if declares == "late":
            self.log.log_model(self._accuser, "alpha", ALPHA, self._base)
        for _ in range(self._numbers.randint(1, 5)):
            self._log_result()

    def _chance(self, probability):
        return self._numbers.random() < probability

    def _choose(self, weights):
        return self._numbers.choices(list(weights), list(weights.values()))[0]

    def _log_suspect(self):
        own, unavailable = Reference(MODEL, OWN), Reference(MODEL, digest("unavailable"))
        base = self._choose({self._base: 8, Reference(MODEL, ALPHA): 2, own: 2, unavailable: 1, None: 1})
        if base == own:
            self.log.log_run(self.accused, "own", OWN, self._base, gap=SWAPPED * self._chance(0.3))
            self.log.log_model(self.accused, "own", OWN, self._base)
        if self._chance(0.8):
            defects = [{"gap": SWAPPED}, {"logged": (2,)}, {"initial": ALPHA}]
            defect = self._numbers.choice(defects) if self._chance(0.3) else {}
            self._replay = self.log.log_run(self.accused, "suspect", SUSPECT, base, **defect)
        self.log.log_model(self.accused, "suspect", SUSPECT, *filter(None, [base]))

    def _log_result(self):
        first, second, *_ = self.log.validators
        author = self._numbers.choice([*[first] * 9, second, *LABS, self._accuser, self.accused])
        result = self.log.attest(
            author, self._draw_replay() if self._replay and self._chance(0.4) else self._draw_finding()
        )
        if self._chance(0.1):
            self.log.attest(author, Withdrawal(Reference(MODEL, id=result.id), "other"))

    def _draw_replay(self):
        changes = [
            {"sampled": ("exact",), "heads": self._replay.heads[:1]},
            {"heads": self._replay.heads[:1] * 2},
            {"data": ()},
            {"data": (digest("undeclared"),)},
            *({"sampled": ("exact", outcome)} for outcome in ("diverged", "diverged", "unable", "within-tolerance")),
        ]
        return replace(self._replay, **(self._numbers.choice(changes) if self._chance(0.55) else {}))

    def _draw_finding(self):
        pair = Reference(MODEL, SUSPECT), Reference(MODEL, self._choose({ALPHA: 10, LOGGED: 1, SUSPECT: 1}))
        if self._chance(0.12):
            of_data = Reference(DATASET, digest("data", "suspect")), Reference(DATASET, digest("corpus"))
            return Finding(*(of_data if self._chance(0.3) else pair), "linked", "evidence", "evidence")
        outcome = self._choose({"linked": 6, "not-linked": 1, "inconclusive": 2, "unable": 1})
        excluded = (self._base.digest,) * self._chance(0.3)
        return Finding(*pair, outcome, "lead", "lead" if outcome == "linked" else "nothing", excluded)

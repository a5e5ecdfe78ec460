"""What every reader must say: the oracle's verdict, and what the full audit says about replays and findings.

An oracle could only restate the rules of disputes.md. `verdict.rivals` tests whether they give the right answers.
"""

from glasslog.claims.assessment.model_cards import list_notices
from glasslog.claims.disputes.result_weighing import find_model, weigh_for_answer
from glasslog.claims.lineage.lineage import trace
from glasslog.claims.verdict.release_status import list_statuses, release_status
from verdict.oracle import having
from verdict.oracle_pins import PinOracle
from verdict.readers import audit_world

RESULT_CODES = frozenset(("replay-diverged", "evidence", "lead", "related-result"))
RESULT_FLAGS = frozenset(("diverged", "evidence", "lead"))


def audit_generated(generated):
    generated.world.publish()
    return audit_world(generated.world)


class Expected(PinOracle):
    """`audited` are the claims from a full audit of the record's log."""

    def __init__(self, record, audited, accepted=()):
        super().__init__(record, accepted)
        self.audited = audited

    @classmethod
    def of(cls, generated):
        return cls(generated.record, audit_generated(generated))

    def objections(self, work, trusted_as=None):
        return super().objections(work, trusted_as) | self._list_results(work)

    def pin_objections(self, pin):
        return super().pin_objections(pin) | self._list_results(pin)

    def flags_of_claim(self, author, weights):
        audited = {notice.kind for notice in self.list_audited_notices(author, weights)}
        return super().flags_of_claim(author, weights) | (audited & RESULT_FLAGS)

    def list_audited_notices(self, author, weights):
        claims, name = self.audited, self.name_author(author)
        results = weigh_for_answer(claims, find_model(claims, name, weights))
        lineage = trace(claims, weights, publisher=name)
        return list_notices(claims, lineage, list_statuses(claims, name, weights), results)

    def _list_results(self, work):
        accepted = sorted(map(self.name_author, self.accepted))
        status = release_status(self.audited, self.audited.with_publishers.at(work.index), None, accepted)
        return having({(each.code.value, each.indices) for each in status.objections}, RESULT_CODES)

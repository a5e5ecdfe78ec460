"""A signed log that a test extends and serves as a mirror, and `glasslog monitor --once` on it."""

import json
from dataclasses import replace
from typing import NamedTuple

from explorer.mirrors import write_mirror
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from support import claims_ledger
from support.audit_ledger import LAB, OTHER_LAB, make_author
from support.claims_ledger import root
from support.command_line import run_cli
from support.publisher_log import PublisherLog

THIRD_LAB = "third.example"
NEVER_STALE = ("--max-age", 10**10)  # the log's clock is fixed


class Run(NamedTuple):
    status: int
    alerts: list[dict]
    errors: str

    @property
    def found(self):
        return [(alert["kind"], alert["index"]) for alert in self.alerts]


class MonitoredLog(PublisherLog):
    """Its members are `LAB`, `OTHER_LAB` and `THIRD_LAB`. `policy` stays that of the first epoch."""

    def __init__(self, folder, **options):
        super().__init__(authors=[make_author(name) for name in (LAB, OTHER_LAB, THIRD_LAB)], **options)
        self.site, self.policy, self.state = folder / "site", folder / "policy", folder / "state"
        folder.mkdir(exist_ok=True)
        self.policy.write_bytes(self.world.policy.format())

    def publish(self):
        self.world.publish()
        write_mirror(self.world, self.site)

    def arguments(self, log=None, age=NEVER_STALE):
        return ["monitor", "--log", log or self.site, "--policy", self.policy, "--state", self.state, *age]

    def check(self, *options, log=None):
        """Run the monitor once, on what is published."""
        age = () if "--max-age" in options else NEVER_STALE
        status, output, errors = run_cli(*self.arguments(log, age), "--once", "--json", *options)
        return Run(status, [json.loads(line) for line in output.splitlines()], errors)

    def monitor(self, *options):
        """Publish, and run the monitor once."""
        self.publish()
        return self.check(*options)


def model(name, weights=None, **fields):
    """A model attestation. Its content root is `root(weights)`, by default `root(name)`."""
    predicate, _ = claims_ledger.model(weights or name, **fields)(None)
    return replace(predicate, name=name).statement(Subject(name, {TENSORS: root(weights or name)}))


def dataset(name):
    predicate, subject = claims_ledger.dataset(name)(None)
    return predicate.statement(subject)


def cite(name, statement, algorithm=TENSORS):
    return Resource(name=name, digest={algorithm: root(name), STATEMENT: statement_id(statement)})


def withdraw(statement, reason="safety", **fields):
    digest = {STATEMENT: statement_id(statement)}
    notice = Withdrawal(target=Resource(digest=digest), reason=reason, since="2027-01-15", **fields)
    return notice.statement(Subject("withdrawn", digest))


def withdraw_records(name):
    predicate, subject = claims_ledger.withdrawal(name, RECORDS)(None)
    return predicate.statement(subject)

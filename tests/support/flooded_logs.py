"""Logs in which a lab has released a trained model, and another member has flooded it."""

from itertools import count, islice, product

from api.test_verify_publishers import plan
from glasslog.encoding.statement import encode_statement
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Commitment, Resource
from glasslog.search_index.search_keys import Role, make_key
from support.audit_ledger import LAB
from support.floods import KINDS, OWN, Works
from support.published_models import train
from support.publisher_log import PublisherLog


class Victim:
    """A trained model in the working directory, with the attestations of its release."""

    def __init__(self, top):
        self.folder = top / train("trained")
        self.statements = plan(self.folder, run=None)
        self.works = Works(
            self._digest("model", TENSORS),
            self._digest("dataset", RECORDS) or OWN.dataset,
            self._digest("training-run", HEAD),
            self._digest("training-segment", HEAD),
            statement_id(self.select("model")[-1]),
        )

    def select(self, kind):
        return [each for each in self.statements if f":{kind}:" in each["predicateType"]]

    def _digest(self, kind, algorithm):
        subjects = (subject for each in self.select(kind)[::-1] for subject in each["subject"])
        return next((each["digest"][algorithm] for each in subjects if algorithm in each["digest"]), None)

    def release(self):
        log = PublisherLog()
        log.add(LAB, *self.statements)
        return log

    def replay(self, log):
        """Return an exact replay of the whole run, whose beacon is the log's present root."""
        heads = [Commitment(digest=each["predicate"]["head"]["digest"]) for each in self.select("training-segment")]
        return Replay(
            run=Commitment(digest={HEAD: self.works.run}),
            beacon=Resource(digest={"sha256": log.world.state.root}),
            segments=len(heads),
            sampled=tuple(ReplayedSegment(segment=head, outcome="exact") for head in heads),
            outcome="exact",
            detection_probability="1",
            same_environment="same",
        ).statement(Subject("run", {HEAD: self.works.run}))

    @property
    def commands(self):
        return {
            "verify": ("verify", self.folder, "--publisher", LAB),
            "assess": ("model", "assess", self.folder, "--indexed"),
        }


def make_dense(statement):
    """Return a statement of the largest size, with as many items as fit."""
    items = 59_000 - len(encode_statement(statement))
    return statement | {"predicate": statement["predicate"] | {"values": [[]] * items}}


def fill_shard(role, value):
    """Yield statements that each add 400 rows to the shard of one search key, in a range of 4,096 leaves."""
    shard = make_key(role, value)[0] >> 2
    digests = (each for number in count() if make_key(Role.ID, each := number.to_bytes(3))[0] >> 2 == shard)
    names = islice(map("".join, product("abcdefghijklmnopqrstuvwxyz", repeat=2)), 400)
    base = KINDS["models"](OWN, 0) | {"predicate": {"digest": dict(zip(names, digests, strict=False))}}
    return (base | {"predicateType": f"https://flood.example/{number}"} for number in count())


def add_full_heights(log, author, statements, heights):
    """Log heights in which the author fills one block, which is a member's default quota."""
    statements = iter(statements)
    for _ in range(heights):
        batch, size, largest = [], 2_048, 0
        while len(batch) < BLOCK_ENTRIES_MAX and size + largest < BLOCK_BYTES_MAX:
            batch.append(next(statements))
            length = len(encode_statement(batch[-1])) + 32
            size, largest = size + length, max(largest, length)
        log.world.add_height([log.world.say(author, *batch)])

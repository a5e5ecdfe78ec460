"""A log with a secret's whole story, and small learners that read answers which were chosen under it.

Lab 1 announces a secret, an institute draws bytes, lab 2 states a model, an examiner fixes what it measured of that.
Words are a few dozen, and a model is what it says after each of them: enough for every way in which coins travel.
"""

from __future__ import annotations

import base64
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from hashlib import sha256
from json import loads
from math import log
from typing import Any

from glasslog.audit import audit
from glasslog.bundle.disclosure import fits, open_bundle
from glasslog.claims import Claims
from glasslog.claims.disputes.watermark_test_inputs import count_attempts, find_case, prove_entry
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.detection.watermark.g_value_scoring import apply_tournament, derive_g_values, derive_key
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, WatermarkResult, evaluate, read_digests
from glasslog.detection.watermark.key_commitment_proof import CaseFile, VerifiedCase, open_case
from glasslog.detection.watermark.multiple_testing import LogCounts
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog.encoding.statement import Statement, encode_statement, to_json
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import SealedEntry, encode_leaf
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import GradedFinding, Method
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Commitment, File, Organisation, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import Author, Key
from glasslog.predicates.watermark import Beacon, NamedSuspects, WatermarkCommitment, WatermarkPlan, WatermarkSecret
from glasslog.publishers.statements import sponsor_of
from glasslog.sealing.commitments import Opening, seal_item
from glasslog.sealing.field_commitments import WholeContent
from glasslog.sealing.publisher_commitments import attest_item, read_commitment
from support.audit_ledger import World, make_author, make_keys, seed
from support.publishers import FakePublisher

OWNER, MAKER, EXAMINER, INSTITUTE = "lab-1.example", "lab-2.example", "examiner.example", "institute-0.example"
WORDS = 48
LAYERS = 6
BASE = seed("the public base")
SUSPECT = seed("the suspect")
SECRET = seed("a secret")
ANSWERS = 6_000  # words
LIST = b"salt 6f1d\nlab-2.example, the next three models\n"

Chances = Sequence[Sequence[float]]
"""What a model says after each word."""


class Trial:
    """A log that is told step by step. Each step is a height of its own, and returns the log index of what it said."""

    def __init__(
        self,
        *,
        institute: str | None = INSTITUTE,
        suspects: int | None = None,
        use: Any = "text",
        world: World | None = None,
    ) -> None:
        authors = [make_author(name) for name in (OWNER, "lab-1b.example", MAKER, EXAMINER)]
        self.world = world or World(authors=authors, speak=True)
        self.institute, self.use = institute, use
        self.plan = WatermarkPlan(
            texts=fix(b"texts"),
            tokenizer=fix(b"tokenizer"),
            references=(Resource(digest={TENSORS: BASE}),),
            program=Resource(name="glasslog 1"),
            window=1,
            layers=1 if use == "labels" else LAYERS,
            weighting="reference-v1",
            suspects=None if suspects is None else NamedSuspects(list=fix(LIST), count=suspects),
        )
        self.beacons: list[tuple[bytes, bytes]] = []  # id and random bytes
        self.secrets: dict[bytes, Opening] = {}  # by the id of `coins`
        self.roots: dict[bytes, bytes] = {}
        self.publishers: dict[str, FakePublisher] = {}

    # --- steps ------------------------------------------------------------------------------------

    def say(self, author: str, *statements: Statement) -> int:
        """Log statements as a member, or as one of `publishers` through the sponsor in its name."""
        if author in self.publishers:
            statements = tuple(self.publishers[author].envelope(statement, name=author) for statement in statements)
        return self._add(self.world.say(sponsor_of(author) or author, *statements))

    def admit(self, name: str) -> FakePublisher:
        publisher = self.publishers[name] = FakePublisher(name, self.world.membership.genesis_hash)
        self.say(sponsor_of(name), publisher.key_set(), publisher.admission())
        return publisher

    def _add(self, block: Block) -> int:
        first = len(self.world.leaves)
        self.world.add_height([block], time=self.world.state.time + 3_600_000)
        return first

    def draw(self, author: str = INSTITUTE, *, after: int | None = None) -> bytes:
        """Enter random bytes that name those before them, and return them. ``after``: the log's size at the draw."""
        drawn = seed("drawn", author, len(self.beacons))
        previous = Commitment(digest={STATEMENT: self.beacons[-1][0]}) if self.beacons else None
        seen = len(self.world.leaves) if after is None else after
        said = Beacon(random=base64.b64encode(drawn).decode(), after=seen, previous=previous)
        statement = said.statement(Subject("random bytes", {"sha256": sha256(drawn).digest()}))
        self.beacons.append((statement_id(statement), drawn))
        self.say(author, statement)
        return drawn

    def seal(self, secret: bytes, group: str | None = None, author: str = OWNER) -> bytes:
        """Seal a secret whole, and return its commitment."""
        said = WatermarkSecret(secret=base64.b64encode(secret).decode(), group=group)
        commitment, opening, _ = self.seal_statement(
            said.statement(Subject("model", {TENSORS: seed("teacher")})), author
        )
        self.secrets[commitment] = opening
        return commitment

    def seal_statement(self, statement: Statement, author: str) -> tuple[bytes, Opening, int]:
        """Seal a statement whole, and return its commitment, what opens it and its log index."""
        genesis = self.world.membership.genesis_hash
        if author in self.publishers:
            content = WholeContent(seed(author, len(self.world.leaves)), encode_statement(statement))
            sealed = attest_item(content.item, genesis, self.publishers[author].id)
            return read_commitment(sealed), content.opening, self.say(author, sealed)
        number = self.world.state.tip(author, genesis).next_entry
        content = WholeContent(seed(author, number), encode_statement(statement))
        commitment = seal_item(content.item, genesis, author, number)
        block = self.world.make_block([encode_leaf(SealedEntry(author, number, commitment))], author=author)
        return commitment, content.opening, self._add(block)

    def announce(self, commitment: bytes, author: str = OWNER) -> bytes:
        """State the plan and then the coins of a sealed secret, and return the id of that statement."""
        plan = self.plan.statement(Subject("model", {TENSORS: seed("teacher")}))
        self.say(author, plan)
        coins = WatermarkCommitment(
            secret=Commitment(digest={SEALED: commitment}),
            plan=Resource(digest={STATEMENT: statement_id(plan)}),
            institute=self.institute,
            use=self.use,
        ).statement(Subject("secret", {SEALED: commitment}))
        self.say(author, coins)
        self.roots[statement_id(coins)] = self.world.state.root
        return statement_id(coins)

    def announce_many(self, count: int, author: str) -> int:
        """State the coins of so many secrets that nobody else needs to know."""
        return self.say(author, *map(make_announcement, range(count)))

    def state_model(self, root: bytes = SUSPECT, author: str = MAKER, files: Mapping[str, bytes] | None = None) -> int:
        listed = [
            File(name=name, bytes=len(data), digest=fix(data).digest) for name, data in sorted((files or {}).items())
        ]
        said = Model(
            name="assistant", format="safetensors", content_root=Commitment(digest={TENSORS: root}), files=tuple(listed)
        )
        return self.say(author, said.statement(Subject("assistant", {TENSORS: root})))

    def introduce(self, author: str, organisation: str) -> int:
        """Let an author say of which organisation it is."""
        key = make_keys(author).author.public
        digest = {"sha256": sha256(key).digest()}
        said = Key(
            algorithm="Ed25519",
            public_key=base64.b64encode(key).decode(),
            digest=digest,
            use="blocks",
            valid_from="2027-01-01T00:00:00Z",
        )
        whole = Author(organisation=Organisation(name=organisation), roles=("provider",), keys=(said,))
        return self.say(author, whole.statement(Subject(author, digest)))

    def log_finding(self, table: Table, coins: bytes, author: str = EXAMINER, **members: Any) -> int:
        """Log a finding: the `pending` one that fixes a table, or one of another outcome."""
        return self.say(author, self.find(table, coins, author, **members))

    def find(self, table: Table, coins: bytes, author: str = EXAMINER, **members: Any) -> Statement:
        suspect = dict(read_digests(table, "suspect"))
        said = GradedFinding(
            test="coins",
            suspect=Resource(digest=suspect),
            reference=Resource(digest={STATEMENT: coins}),
            access="weights",
            method=Method(name="sealed coins"),
            outcome="pending",
            grade="nothing",
            measurement=Commitment(digest={"sha256": sha256(table.encode()).digest()}),
            examiner=Organisation(name=author),
            says="Measured.",
            does_not_show="Anything yet.",
        )
        return replace(said, **members).statement(Subject("assistant", suspect))

    # --- judging ----------------------------------------------------------------------------------

    def hear(self) -> Claims:
        """Publish the log, and audit it as an examiner's copy."""
        self.world.publish()
        claims = Claims(MemoryClaimStore())
        assert audit(self.world.source(), self.world.policy, listener=claims).findings.kept == []
        return claims

    def make_case(self, coins: bytes, claims: Claims | None = None) -> CaseFile:
        """Make the owner's case out of the log."""
        claims = claims or self.hear()
        prove = partial(prove_entry, claims, self.world.reader())
        commitment = claims.with_publishers.stated(WatermarkCommitment, coins).predicate.secret.digest[SEALED]
        assert isinstance(commitment, bytes)
        opening = self.secrets[commitment]
        places = find_case(claims, coins, lambda at: fits(prove(at), opening))
        secret = open_bundle(prove(places.secret), opening)
        drawn, logged = tuple(map(prove, places.drawn)), tuple(map(prove, places.logged))
        return CaseFile(prove(places.plan), prove(places.commitment), secret, drawn, logged)

    def open(self, coins: bytes) -> VerifiedCase:
        return open_case(self.make_case(coins), self.world.policy)

    def judge(self, table: Table, coins: bytes, *, counting: bool = True, **given: Any) -> WatermarkResult:
        """Test a table as an examiner does who has the owner's case, and a copy of the log if ``counting``."""
        claims = self.hear()
        case = open_case(self.make_case(coins, claims), self.world.policy)
        counted: LogCounts | None = None
        if counting:
            counted = count_attempts(claims, case, read_digests(table, "suspect"), read_digests(table, "reference"))
        return evaluate(WatermarkInputs(table, sha256(table.encode()).digest(), **given), case, counted)


def make_announcement(number: int) -> Statement:
    digest, plan = {SEALED: seed("another", number)}, Resource(digest={STATEMENT: seed("a plan")})
    return WatermarkCommitment(secret=Commitment(digest=digest), plan=plan, use="text").statement(
        Subject("secret", digest)
    )


def fix(data: bytes) -> Commitment:
    return Commitment(digest={"sha256": sha256(data).digest()})


# --- small models -------------------------------------------------------------------------------------


@cache
def think(name: object, like: object = None, change: float = 1.0) -> Chances:
    """Return a model that read texts of its own, or one that goes on from another."""
    chance = random.Random(repr(name))
    rows = [[0.0] * WORDS for _ in range(WORDS)] if like is None else [[log(one) for one in row] for row in think(like)]
    return [_share([one + change * chance.gauss(0, 1) for one in row]) for row in rows]


def _share(scores: Sequence[float]) -> list[float]:
    chances = [2.718281828459045**score for score in scores]
    return [one / sum(chances) for one in chances]


def answer(model: Chances, key: bytes | None, count: int, name: object = 0) -> dict[tuple[int, int], int]:
    """Return which word came after which in so many words of a model that serves with a key, or without one."""
    chance, found, word = random.Random(repr(name)), dict[tuple[int, int], int](), 0
    rows = [
        row if key is None else apply_tournament(row, derive_g_values(key, at, WORDS), LAYERS)
        for at, row in enumerate(model)
    ]
    for _ in range(count):
        (following,) = chance.choices(range(WORDS), rows[word])
        found[word, following] = found.get((word, following), 0) + 1
        word = following
    return found


def learn(base: Chances, texts: Mapping[tuple[int, int], int], weight: float = 40.0) -> Chances:
    """Return what a model says that goes on from a base, and reads texts."""
    read = [[weight * one + texts.get((at, word), 0) for word, one in enumerate(row)] for at, row in enumerate(base)]
    return [[one / sum(row) for one in row] for row in read]


def measure(
    model: Chances,
    base: Chances,
    trial: Trial,
    *,
    visits: Callable[[int], float] = lambda _: 1.0,
    texts: Mapping[tuple[int, int], int] | None = None,
    **about: Any,
) -> Table:
    """Return the table of a suspect by the trial's plan; ``visits`` says how often each word comes in the texts."""
    measured = list[tuple[int, int, float]]()
    for at, (expected, found) in enumerate(zip(base, model, strict=True)):
        more = [log(one) - log(usual) for one, usual in zip(found, expected, strict=True)]
        mean = sum(share * one for share, one in zip(expected, more, strict=True))
        measured += [(at, word, visits(at) * expected[word] * (one - mean)) for word, one in enumerate(more)]
    written = [(*pair, float(times)) for pair, times in (texts or {}).items()]
    return make_table({**describe(trial), **about}, LAYERS, measured, written)


def describe(trial: Trial) -> dict[str, Any]:
    """Return what a table says that was measured by the trial's plan."""
    plan = trial.plan.statement(Subject("model", {TENSORS: seed("teacher")}))
    return {
        "plan": loads(to_json(plan))["predicate"],
        "suspect": {TENSORS: SUSPECT.hex()},
        "reference": {TENSORS: BASE.hex()},
        "access": "weights",
        "places": WORDS,
    }


# --- a secret that is served with ----------------------------------------------------------------------


def begin(**members: object) -> tuple[Trial, bytes, bytes]:
    """A log in which a secret is announced and its key known, with the id of `coins` and the key."""
    trial = Trial(**members)  # type: ignore[arg-type]  # any members
    trial.draw()
    coins = trial.announce(trial.seal(SECRET))
    drawn = trial.draw() if trial.institute else b""
    return trial, coins, derive_key(SECRET, trial.roots[coins], drawn)


def states(judged: WatermarkResult) -> dict[str, str]:
    return {rule.rule: rule.state for rule in judged.rules}


def broken(judged: WatermarkResult) -> list[str]:
    return [name for name, state in states(judged).items() if state == "broken"]


@cache
def teacher() -> Chances:
    return think("teacher", "base", 0.5)


def teach(key: bytes | None, name: object = 0) -> Chances:
    return learn(think("base"), answer(teacher(), key, ANSWERS, name))

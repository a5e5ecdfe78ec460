"""Floods of well-formed attestations by one member, of every type, aimed at another member's works or at its own.

`KINDS` has the attestations that can be repeated. `list_floods` and `draw_floods` combine them, and
`Flood.statements` returns what the member logs. The signatures in key sets and envelopes are invalid, so readers
reject those entries, as they do for any member that sponsors no publisher.
"""

import random
import re
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import permutations

from glasslog.claims import Claims, ClaimsReader
from glasslog.claims.index.claim_store import Height, MemoryClaimStore
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS, Commitment, Quantity, Resource
from glasslog.predicates.pin import Pin
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import (
    BoolKind,
    ChoiceKind,
    DigestSetKind,
    ListKind,
    RecordKind,
    TextKind,
    UintKind,
    list_members,
)
from glasslog.predicates.usage_terms_and_reports import Rule
from support.claims_ledger import HONEST, Story, evidence, fixes, names, root


@dataclass(frozen=True)
class Works:
    """The digests at which a flood is aimed. The defaults are those of `claims_ledger.Story`."""

    weights: bytes = root("tuned")
    dataset: bytes = root("corpus")
    run: bytes = root("tune-run")
    segment: bytes = root("tune-2")
    model_id: bytes | None = None  # the model attestation that releases cite; by default the flood's first


OWN = Works(*(root("own", name) for name in ("weights", "dataset", "run", "segment")))


def _refer(algorithm, digest):
    return Resource(digest={algorithm: digest})


def _commit(algorithm, digest):
    return Commitment(digest={algorithm: digest})


def _cite(statement):
    return _refer(STATEMENT, statement_id(statement))


@cache
def _honest(step):
    return (evidence("tuned", "base") if step == "evidence" else HONEST[step].make)(Story())[0]


def _attest(step, n, digests, /, **changes):
    return replace(_honest(step), **changes).statement(Subject(f"flood {n}", digests))


def _new(works, n):
    """Return works that no other number has."""
    return Works(*(root("new", part, n) for part in range(4)), works.model_id)


def _model(works, n, **changes):
    fields = {"name": f"model {n}", "content_root": _commit(TENSORS, works.weights)}
    return _attest("base", n, {TENSORS: works.weights}, **fields | changes)


def _dataset(works, n, **changes):
    return _attest("corpus", n, {RECORDS: works.dataset}, records_root=_commit(RECORDS, works.dataset), **changes)


def _run(works, n, **changes):
    return _attest("base-run", n, {HEAD: works.run}, **{"datasets": (_refer(RECORDS, works.dataset),)} | changes)


def _segment(works, n, **changes):
    run, head, weights = _commit(HEAD, works.run), _commit(HEAD, works.segment), _commit(TENSORS, works.weights)
    fields = {"run": run, "previous_head": run, "head": head, "params_root": weights}
    return _attest("base-1", n, {HEAD: works.segment, TENSORS: works.weights}, **fields | changes)


def _next_segment(works, n):
    previous = _commit(HEAD, _new(works, n - 1).segment if n > 1 else works.segment)
    steps = {"number": n + 1, "first_step": 10 * n + 1, "last_step": 10 * n + 10}
    return _segment(replace(_new(works, n), run=works.run), n, previous_head=previous, **steps)


def _release(works, n, **changes):
    model = _cite(_model(works, 0)) if works.model_id is None else _refer(STATEMENT, works.model_id)
    fields = {"version": str(n), "model": model, "runs": (_refer(HEAD, works.run),), "evaluations": ()}
    return _attest("release", n, {TENSORS: works.weights}, content_summary=None, **fields | changes)


def _terms(works, n, **changes):
    targets = (_refer(TENSORS, works.weights), _refer(RECORDS, works.dataset))
    prohibitions = (Rule(action="derive"), Rule(action="train"))
    return _attest("corpus-terms", n, {TENSORS: works.weights}, target=targets, prohibitions=prohibitions, **changes)


def _agreement(works, n):
    assignee = replace(_honest("agreement").assignee, name=f"Customer {n}")
    return _attest(
        "agreement", n, {TENSORS: works.weights}, target=(_refer(TENSORS, works.weights),), assignee=assignee
    )


def _usage(works, n):
    fields = {"agreement": _cite(_agreement(works, 0)), "volumes": (Quantity(unit="requests", amount=str(500 + n)),)}
    return _attest(("usage", "usage-there")[n % 2], n, {TENSORS: works.weights}, **fields)


def _threshold(works, n):
    return _attest("bar", n, {TENSORS: works.weights})


def _replay(outcome, works, n):
    sampled = replace(_honest("replay").sampled[0], segment=_commit(HEAD, works.segment), outcome=outcome)
    return _attest("replay", n, {HEAD: works.run}, run=_commit(HEAD, works.run), sampled=(sampled,), outcome=outcome)


def _finding(step, works, n):
    return _attest(step, n, {TENSORS: works.weights}, suspect=_refer(TENSORS, works.weights))


def _withdrawal(reason, target, works, n):
    return _attest("withdrawal", n, target(works, n).digest, target=target(works, n), reason=reason)


_TEXTS = (
    "1",
    "2027-01-01",
    "2027-01-01T00:00:00Z",
    "https://flood.example/a",
    "flood@lab-2.example",
    "flood.example",
    "0" * 64,
    "A" * 43 + "=",
    "A" * 86 + "==",
    "urn:flood:1",
    "flood",
)


def _fill(kind, works):
    """Return a value of a field's type, in which every digest is that of the weights."""
    match kind:
        case TextKind():
            return next(text for text in _TEXTS if _is_valid(kind, text))
        case UintKind():
            return kind.least
        case ChoiceKind():
            return kind.words[0]
        case ListKind():
            return (_fill(kind.item, works),)
        case RecordKind():
            return _fill_record(kind.record, works)
        case DigestSetKind():
            return {TENSORS: works.weights}
    return False if isinstance(kind, BoolKind) else {}


def _is_valid(kind, text):
    return (kind.pattern is None or re.fullmatch(kind.pattern, text)) and (kind.accepts is None or kind.accepts(text))


@cache
def _fill_record(record, works):
    if record is Resource:
        return _refer(TENSORS, works.weights)
    return record(**{each.field: _fill(each.kind, works) for each in list_members(record) if each.required})


def _any_type(record, works, n):
    return _fill_record(record, works).statement(Subject(f"flood {n}", {TENSORS: works.weights}))


_WITHDRAWN = {
    "weights": lambda works, _: _refer(TENSORS, works.weights),
    "dataset": lambda works, _: _refer(RECORDS, works.dataset),
    "each model": lambda works, n: _cite(_model(works, n)),
    "each dataset": lambda works, n: _cite(_dataset(works, n)),
    "each release": lambda works, n: _cite(_release(works, n)),
}
JUDGED = {
    "models": _model,
    "identical models": lambda w, _: _model(w, 0),
    "models with other licences": lambda w, n: _model(w, n, license=f"LicenseRef-{n}"),
    "models with other bases": lambda w, n: _model(w, n, base_model=(names(TENSORS, n),)),
    "models based on themselves": lambda w, n: _model(w, n, base_model=(_refer(TENSORS, w.weights),)),
    "fine-tunes": lambda w, n: _model(_new(w, n), n, base_model=(_refer(TENSORS, w.weights),)),
    "fine-tunes by ID": lambda w, n: _model(_new(w, n), n, base_model=(_cite(_model(w, 0)),)),
    "datasets": _dataset,
    "reordered datasets": lambda w, n: _dataset(w, n, order_root=fixes(ORDER, n)),
    "datasets with other sources": lambda w, n: _dataset(w, n, derived_from=(names(RECORDS, n),)),
    "derived datasets": lambda w, n: _dataset(_new(w, n), n, derived_from=(_refer(RECORDS, w.dataset),)),
    "runs": _run,
    "runs with other parents": lambda w, n: _run(w, n, parent=names(TENSORS, n)),
    "further runs": lambda w, n: _run(replace(w, run=_new(w, n).run), n, parent=_refer(TENSORS, w.weights)),
    "segments": _segment,
    "next segments": _next_segment,
    "segments of other runs": lambda w, n: _segment(replace(_new(w, n), weights=w.weights), n),
    "releases": _release,
    "releases of each model": lambda w, n: _release(w, n, model=_cite(_model(w, n))),
    "releases by segment": lambda w, n: _release(w, n, runs=(_refer(HEAD, w.segment),)),
    "releases of other runs": lambda w, n: _release(w, n, runs=(_refer(HEAD, _new(w, n).run),)),
    "terms": _terms,
    "terms with other assigners": lambda w, n: _terms(
        w, n, assigner=replace(_honest("agreement").assigner, name=str(n))
    ),
    "agreements": _agreement,
    "usage reports": _usage,
    "thresholds": _threshold,
    "identical thresholds": lambda w, _: _threshold(w, 0),
    "evaluations": lambda w, n: _attest("evaluation", n, {TENSORS: w.weights}, bar=_cite(_threshold(w, 0))),
    "summaries": lambda w, n: _attest("summary", n, {TENSORS: w.weights}),
    "exact replays": partial(_replay, "exact"),
    "diverged replays": partial(_replay, "diverged"),
    "findings": partial(_finding, "finding"),
    "graded findings": partial(_finding, "evidence"),
    "compromise notices": lambda _, n: _attest("notice", n, dict(_honest("notice").key.digest)),
    "pins": lambda w, n: replace(_fill_record(Pin, w), content_root=_commit(TENSORS, w.weights)).statement(
        Subject(f"flood {n}", {TENSORS: w.weights})
    ),
    **{
        f"withdrawals of {name} ({reason})": partial(_withdrawal, reason, target)
        for name, target in _WITHDRAWN.items()
        for reason in ("error", "safety")
    },
}
"""The kinds that the custody rules compare with others. Each makes a statement from `Works` and a number."""

_JUDGED_TYPES = {make(OWN, 1)["predicateType"] for make in JUDGED.values()}
KINDS = JUDGED | {each.NAME: partial(_any_type, each) for uri, each in BY_TYPE.items() if uri not in _JUDGED_TYPES}


@dataclass(frozen=True)
class Flood:
    """Attestations of some `KINDS`, alternating or one kind after the other."""

    kinds: tuple[str, ...]
    is_own: bool = False
    alternates: bool = False

    def __str__(self):
        return ("own " if self.is_own else "another's ") + (" with " if self.alternates else " then ").join(self.kinds)

    def statements(self, count, victim=None):
        """Return `count` statements of each kind. A flood of the member's own works first attests those works."""
        works, numbers = OWN if self.is_own else victim or Works(), range(1, count + 1)
        first = (_dataset, _run, _segment, _model, _release, _agreement, _threshold) if self.is_own else ()
        order = [(kind, n) for kind in self.kinds for n in numbers]
        if self.alternates:
            order.sort(key=lambda pair: pair[1])
        return [*(make(works, 0) for make in first), *(KINDS[kind](works, n) for kind, n in order)]


def list_floods():
    """Return the floods of one kind."""
    return [Flood((kind,), is_own) for kind in KINDS for is_own in (False, True)]


def draw_floods(seed, count, kinds=KINDS):
    """Return floods of different pairs of kinds."""
    chance = random.Random(seed)
    pairs = chance.sample(list(permutations(kinds, 2)), count)
    return [Flood(pair, chance.random() < 0.5, chance.random() < 0.5) for pair in pairs]


@cache
def tell_story():
    """Return the honest history and its judgement."""
    story = Story()
    return story, story.tell()


def collect(entries):
    """Return the honest history followed by pairs of author and statement. Signing them would add only time."""
    story, told = tell_story()
    leaves, reader = list(story.world.leaves), ClaimsReader(genesis_hash=story.world.membership.genesis_hash)
    for author, statement in entries:
        leaves.append(number_entry(author, len(leaves), encode_statement(statement)))
    for index, leaf in enumerate(leaves):
        reader.take_entry(index, leaf)
        reader.batch.heights.append(Height(index + 1, told.claims.time_of(index), _list_roots().get(index + 1, b"")))
    claims = Claims(MemoryClaimStore())
    claims.add(reader.batch)
    claims.epoch_history = told.claims.epoch_history
    return claims


@cache
def _list_roots():
    story, told = tell_story()
    return {told.claims.size_at(each): each for each in story.roots.values()}

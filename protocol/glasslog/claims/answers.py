"""What a log answers to who asks about one model: the same weights? trained on what, by what right, how good (Q12)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import cast

from glasslog.audit.report import Report, Verdict
from glasslog.claims.claim import Claim
from glasslog.claims.findings import Examination
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import Derivation, Lineage, Node, PartKind
from glasslog.claims.terms import Terms, list_terms
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examining import AuditReport, Finding, Replay
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.sentences import say

_LISTED = 4  # things of one kind; the others are counted
_WEIGHT = {"evidence": 0, "lead": 1, "nothing": 2}
_NAME_MAX = 80  # characters of a name inside a sentence


@dataclass(frozen=True, slots=True)
class Answer:
    """The answer to one question. ``says`` stands by itself, ``more`` goes with it; both rest on these log indices.

    ``is_answered``: the log says something of it.
    """

    question: str
    says: str
    more: tuple[str, ...] = ()
    indices: tuple[int, ...] = ()
    is_answered: bool = True

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        return {
            "question": self.question, "answered": self.is_answered, "answer": self.says, "more": list(self.more),
            "indices": list(self.indices),
        }  # fmt: skip


def answer_about(
    claims: Claims, report: Report, lineage: Lineage, examinations: Sequence[Examination] = ()
) -> tuple[Answer, ...]:
    """Return what the log answers about the model of a lineage; ``examinations`` are the graded findings about it.

    Where the log does not know these weights, or the record does not bear an answer, that is the only one.
    """
    if report.verdict is Verdict.BROKEN or report.is_partial:
        return (Answer(say("model.same"), say("model.cannot"), (report.sentence,), is_answered=False),)
    effective, claims = claims.effective(), claims.logged  # what was withdrawn is reported as withdrawn
    stated = claims.about(TENSORS, lineage.root)
    if not stated:
        more = [say("model.unknown"), say("model.searched", size=claims.size)]
        naming = dict.fromkeys(one.author for one in claims.naming(TENSORS, lineage.root))
        more += [say("model.named", names=", ".join([*naming][:_LISTED]))] if naming else []
        more += [say("model.foreign", count=claims.others)] if claims.others else []
        more += [say("model.sealed", count=claims.sealed_entries)] if claims.sealed_entries else []
        return (Answer(say("model.same"), say("model.cannot"), tuple(more), is_answered=False),)
    models = [claim for claim in stated if isinstance(claim.said, Model)]
    first = next(filter(effective.counts, models), (models or stated)[0])
    history = _History.of(lineage)
    owners = {one.author for one in stated if isinstance(one.said, Model | Release)}
    owners |= {lineage.runs[head].author for head in history.runs}
    looked_for = [one for one in examinations if one.reference.digest == lineage.root and not one.is_tested_later]
    used = _collect(say("model.used"), _tell_tests(looked_for))
    return (
        _answer_same(report, first, stated, _list_withdrawals(claims, first.author, stated)),
        _answer_data(lineage, history),
        _answer_right(history.parts.values(), list_terms(effective, lineage)),
        _collect(say("model.quality"), _list_results(effective, first.author, stated)),
        _answer_checked(claims, history, stated, owners, examinations),
        *([used] if looked_for else []),
    )


@dataclass(frozen=True, slots=True)
class _History:
    """What of a lineage the answers tell (Q6): the model's own ``parts``, and the edges that others add to them.

    Of those a run counts, with what it was on, where its own author says that it gave the model.
    """

    parts: Mapping[bytes, Node]
    runs: tuple[bytes, ...]
    own: Sequence[Derivation]
    added: Sequence[Derivation]

    @classmethod
    def of(cls, lineage: Lineage) -> _History:
        own, added = lineage.split()
        parts = {digest: lineage.nodes[digest] for digest in (lineage.root, *(edge.source for edge in own))}
        claimed = [edge.source for edge in added if edge.author == lineage.nodes[edge.source].author]
        runs = tuple(one for one in dict.fromkeys([*parts, *claimed]) if lineage.nodes[one].kind is PartKind.RUN)
        added += [edge for head in runs if head not in parts for edge in lineage.edges if edge.target == head]
        return cls(parts, runs, own, added)


_Told = tuple[str, int]  # a sentence, and the log index that it rests on


def _collect(question: str, told: Iterator[_Told] | Sequence[_Told]) -> Answer:
    """Return the answer that some sentences make, each once: the first by itself, and the last ones counted."""
    places: dict[str, int] = {}
    for sentence, index in told:
        places.setdefault(sentence, index)
    if not places:
        return Answer(question, say("model.silent"), is_answered=False)
    says, *more = [*places][:_LISTED]
    left = len(places) - _LISTED
    more += [say("model.more", count=left)] if left > 0 else []
    return Answer(question, says, tuple(more), tuple(sorted({*[*places.values()][:_LISTED]})))


def _list_withdrawals(claims: Claims, author: str, stated: Sequence[Claim[Predicate]]) -> list[Claim[Withdrawal]]:
    """Return what those took back who stated the weights (Q6): the first ``author`` first, and by id too."""
    makers = {one.author for one in stated if isinstance(one.said, Model | Release | TrainingSegment)}
    own = [one for one in stated if one.author == author and isinstance(one.said, Model | Release)]
    found = {one.index: one for each in own for one in claims.withdrawing(each)}
    found |= {one.index: cast("Claim[Withdrawal]", one) for one in stated
              if isinstance(one.said, Withdrawal) and one.author in makers}  # fmt: skip
    return sorted(found.values(), key=lambda one: (one.author != author, one.index))[:_LISTED]


def _answer_same(
    report: Report, first: Claim[Predicate], stated: Sequence[Claim[Predicate]], taken_back: Sequence[Claim[Withdrawal]]
) -> Answer:
    """Name who was ``first`` to state these weights as a model, or else to state anything about them."""
    if isinstance(first.said, Model):
        says = say("model.same.named", author=first.author, name=_cut(first.said.name))
    else:
        says = say("model.same.stated", author=first.author)
    others = dict.fromkeys(one.author for one in stated if isinstance(one.said, Model) and one.author != first.author)
    more = [say("model.same.date", date=report.date(first.index, first.time))]
    more += [say("model.same.others", names=", ".join([*others][:_LISTED]))] if others else []
    for one in taken_back:
        more.append(say("model.same.withdrawn", author=one.author, since=one.said.since, reason=one.said.reason))
    more += [] if report.verdict is Verdict.INTACT else [say("model.unconfirmed")]
    return Answer(say("model.same"), says, tuple(more), (first.index, *(one.index for one in taken_back)))


def _answer_data(lineage: Lineage, history: _History) -> Answer:
    """Tell what the runs that gave the model were on, which models it was made from, and what nobody says."""
    own, added = (
        [told for edge in edges for told in _tell_source(lineage, edge)] for edges in (history.own, history.added)
    )
    told = _collect(say("model.data"), [*own, *_tell_operations(lineage), *added])
    untrained = [one for one in lineage.untrained if one.digest in history.parts]
    unknown = tuple(say("model.data.unknown", name=_cut(one.name)) for one in untrained[:_LISTED])
    if not unknown or told.is_answered:
        return replace(told, more=(*told.more, *unknown))
    return Answer(told.question, unknown[0], unknown[1:], is_answered=False)


def _tell_source(lineage: Lineage, edge: Derivation) -> Iterator[_Told]:
    source, target = lineage.nodes[edge.source], lineage.nodes[edge.target]
    is_later = source.leaf is not None and source.leaf > edge.index and source.author != edge.author
    name = _cut(edge.called if is_later else source.name) or f"{source.digest.hex()[:16]}…"
    if source.kind is PartKind.MODEL and target.kind is not PartKind.DATASET and edge.pin is not None:
        yield say("model.data.pinned", author=edge.author, name=edge.pin), edge.index
    elif source.kind is PartKind.MODEL and target.kind is not PartKind.DATASET:
        yield say("model.data.base", author=edge.author, name=name), edge.index
    elif source.kind is PartKind.DATASET and target.kind is PartKind.RUN:
        stated = lineage.datasets.get(source.digest)
        records = stated[0].said.records if stated and not is_later else None
        if not stated:
            yield say("model.data.undescribed", author=edge.author, name=name), edge.index
        elif records is None:
            yield say("model.data.named", author=edge.author, name=name), edge.index
        else:
            yield say("model.data.counted", author=edge.author, name=name, count=records), edge.index


def _tell_operations(lineage: Lineage) -> Iterator[_Told]:
    """Tell what was done to the numbers after the training, and on whose word."""
    for claim in lineage.models.get(lineage.root, ()):
        for one in claim.said.operations:
            if one.name not in ("tied", "renamed", "part", "adapter"):  # which change no number
                what = say(f"model.operation.{one.name}")
                yield say(f"model.made.{one.repeated}", author=claim.author, what=what), claim.index


def _answer_right(parts: Iterable[Node], terms: Mapping[bytes, Terms]) -> Answer:
    """Tell licences, sources and grants of the model and of what went into it, as stated: by its authors first."""
    told, added = list[_Told](), list[_Told]()
    for node in parts:
        if node.leaf is None and node.pin is not None:
            told.append((say("model.right.pinned", name=node.pin.base), node.pin.index))
        if node.kind is PartKind.RUN or node.leaf is None:
            continue
        name, found = _cut(node.name), terms[node.digest]
        for licence, author in found.licences.items():
            said = say("model.right.licence", name=name, licence=licence, author=author)
            (told if author == node.author else added).append((said, found.licensed_at[licence]))
        if not found.licences:
            told.append((say("model.right.no-licence", name=name), node.leaf))
        if found.sources:
            told.append((say("model.right.source", name=name, author=node.author, sources=found.source), node.leaf))
        for one in found.grants:
            whom, by = _cut(one.to or say("model.right.everybody")), _cut(one.by)
            stated = by if by == one.author else say("model.right.as-stated", by=by, author=one.author)
            said = say("model.right.grant", name=name, by=stated, to=whom)
            (told if one.author == node.author else added).append((said, one.index))
    return _collect(say("model.right"), [*told, *added])


def _list_results(claims: Claims, author: str, stated: Sequence[Claim[Predicate]]) -> Iterator[_Told]:
    """Yield what was measured of the model: first what its ``author`` released it on, then its other results."""
    released = {one.digest.get(STATEMENT) for release in filter(claims.counts, stated)
                if isinstance(release.said, Release)
                for one in release.said.evaluations if one.digest is not None and release.author == author}  # fmt: skip
    results = [one for one in stated if isinstance(one.said, Evaluation)]
    results.sort(key=lambda one: (bool(claims.withdrawing(one)), one.id not in released, one.author != author))
    yield from _tell_checks(claims, results)


def _tell_checks(claims: Claims, stated: Iterable[Claim[Predicate]]) -> Iterator[_Told]:
    """Tell results, replays, findings without a grade and reports, and where their authors took them back."""
    for one in stated:
        match said := one.said:
            case Evaluation():
                told = _tell_result(claims, one, said)
            case Replay():
                count = len(said.sampled)
                told = say(f"model.replay.{said.outcome}", author=one.author, count=count, segments=said.segments)
            case Finding():
                told = say(f"model.finding.{said.outcome}", author=one.author, reference=_name(said.reference))
            case AuditReport():
                told = say("model.checked.reported", author=one.author)
            case _:
                continue
        for gone in claims.withdrawing(one)[:1]:
            told = say("model.withdrawn", author=one.author, since=gone.said.since, reason=gone.said.reason, told=told)
        yield told, one.index


def _tell_result(claims: Claims, claim: Claim[Predicate], said: Evaluation) -> str:
    values = {
        "author": claim.author, "metric": _cut(said.metric), "value": said.value, "data": _name(said.dataset),
        "threshold": said.threshold,
    }  # fmt: skip
    if said.passed is None or said.threshold is None:
        return say("model.quality.measured", **values)
    bar = None if said.bar is None else claims.stated(EvaluationBar, (said.bar.digest or {}).get(STATEMENT))
    is_fixed = bar is not None and bar.index < claim.index and bar.said.threshold == said.threshold
    fixed = ".fixed" if is_fixed else ""
    return say(f"model.quality.{'met' if said.passed else 'missed'}{fixed}", **values)


def _answer_checked(
    claims: Claims, history: _History, stated: Sequence[Claim[Predicate]], owners: set[str],
    examinations: Sequence[Examination],
) -> Answer:  # fmt: skip
    """Tell what others did to check the model, evidence first; what its owners repeated is called theirs."""
    replays = [one for head in history.runs for one in claims.of(Replay, HEAD, head)]
    checks = [one for one in stated if not isinstance(one.said, Replay)]
    parts = [one for one in examinations if one.suspect.digest in history.parts and not one.is_tested_later]
    told = _tell_tests([one for one in parts if one.author not in owners])
    told += _tell_checks(claims, [one for one in (*replays, *checks) if one.author not in owners])
    if told:
        return _collect(say("model.checked"), told)
    own = [one for one in replays if one.author in owners]
    more = tuple([say("model.checked.own", sentence=sentence) for sentence, _ in _tell_checks(claims, own[:1])])
    return Answer(
        say("model.checked"), say("model.checked.nobody"), more, tuple([one.index for one in own[:1]]),
        is_answered=False,
    )  # fmt: skip


def _tell_tests(examinations: Iterable[Examination]) -> list[_Told]:
    """Tell graded findings, what weighs most first: the first page has room for few."""
    return [(one.brief, one.index) for one in sorted(examinations, key=lambda one: _WEIGHT[one.grade])]


def _name(resource: Resource) -> str:
    digest = next(iter((resource.digest or {}).values()), b"")
    return _cut(resource.name or "") or f"{(digest.hex() if isinstance(digest, bytes) else digest)[:16]}…"


def _cut(name: str) -> str:
    return name if len(name) <= _NAME_MAX else name[: _NAME_MAX - 1] + "…"

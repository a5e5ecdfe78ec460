"""What a statement about a model says, in a plain sentence or two: the terms that a reader asks for first."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog.detection.telling import cut
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examining import Finding
from glasslog.predicates.keys import ValidatorRules
from glasslog.predicates.model import Model
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.rights import ApiUsage, Rights, Rule
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import Period, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.sentences import say

SAID_MAX = 1_000  # characters; the log has all


def say_claim(said: Predicate) -> str:
    """Summarise a predicate in a sentence or two; empty if its type name says enough."""
    return cut(" ".join(filter(None, _parts(said))), SAID_MAX)


def _parts(predicate: Predicate) -> tuple[str, ...]:  # noqa: PLR0911 - one for each predicate
    match predicate:
        case Model():
            relation = f" ({predicate.base_model_relation})" if predicate.base_model_relation else ""
            origin = (
                say("said.made-from", names=_name_resources(predicate.base_model) + relation)
                if predicate.base_model
                else ""
            )
            return say("said.called", name=predicate.name), origin, _licence(predicate.license)
        case Release():
            values = {"placed": predicate.placed, "purl": predicate.purl, "version": predicate.version}
            return say("said.released", **values), _licence(predicate.license)
        case Rights():
            whom = say("said.everybody") if predicate.assignee is None else predicate.assignee.name
            allowed, forbidden = _actions(predicate.permissions), _actions(predicate.prohibitions)
            return (
                say("said.allows", by=predicate.assigner.name, whom=whom, what=allowed or say("said.nothing")),
                say("said.forbids", what=forbidden) if forbidden else "",
                _licence(predicate.license),
                "" if predicate.valid is None else say("said.valid", days=_days(predicate.valid)),
            )
        case ApiUsage():
            volumes = ", ".join(f"{volume.amount} {volume.unit}" for volume in predicate.volumes)
            return (say("said.usage", days=_days(predicate.period), side=predicate.side, volumes=volumes),)
        case Finding():
            pair = {
                "suspect": _name_resources([predicate.suspect]),
                "reference": _name_resources([predicate.reference]),
            }
            return (say("said.examined", examiner=predicate.examiner.name, outcome=predicate.outcome, **pair),)
        case Evaluation():
            bar = "" if predicate.passed is None else say("said.bar-met" if predicate.passed else "said.bar-missed")
            return say("said.measured", metric=predicate.metric, value=predicate.value), bar
        case ContentSummary():
            sources = ", ".join(dict.fromkeys(source.category for source in predicate.sources))
            return (say("said.summary", provider=predicate.provider.name, sources=sources),)
        case TrainingSegment():
            return (say("said.weights-after", step=predicate.last_step),)
        case ValidatorRules():
            return (say("said.votes", rule=predicate.times),)
        case Withdrawal():
            return (say("said.withdrawn", since=predicate.since, reason=predicate.reason),)
        case _:
            return ()


def _actions(rules: Iterable[Rule]) -> str:
    conditional = say("said.on-conditions")
    return ", ".join(f"{rule.action}{f' ({conditional})' if rule.constraints or rule.duties else ''}" for rule in rules)


def _licence(expression: str | None) -> str:
    return "" if expression is None else say("said.licence", licence=expression)


def _days(period: Period) -> str:
    if period.end is None:
        return say("said.days-on", start=period.start)
    return say("said.days", start=period.start, end=period.end)


def _name_resources(resources: Iterable[Resource]) -> str:
    return ", ".join(resource.name or resource.uri or _digest(resource) for resource in resources)


def _digest(resource: Resource) -> str:
    found = next(iter((resource.digest or {}).values()), b"")
    return f"{(found.hex() if isinstance(found, bytes) else found)[:16]}…"

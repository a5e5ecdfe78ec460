"""A graded finding in our own words, from the members of its statement alone (specs/findings.md, Z3).

Names of what was examined and looked for are given by who knows the log; without it the statement's own have to do.
"""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.codes import list_families
from glasslog.detection.checking import Borne, count_tries, tell_number, tell_odds, work_out
from glasslog.predicates.examining import GradedFinding, TestedRule
from glasslog.predicates.values import Resource
from glasslog.sentences import say

NAME_MAX = 80  # characters of a name inside a sentence
_WHY_MAX = 300  # of a reason
_LISTED = 12  # rules and tries that are told one by one
_TRIES_MAX = 10**41  # no more are told: a product of thousands of digits cannot be printed
_EXPLAINED = ("unable", "inconclusive")


def tell_finding(said: GradedFinding, author: str, borne: Borne, suspect: str, reference: str | None) -> str:
    """Return the outcome in words that accuse nobody (Z7).

    ``suspect`` and ``reference`` are what the log calls them; the latter is None for who has the statement alone.
    """
    sought = name_alone(said.reference) if reference is None else reference
    if said.test in ("coins", "draws"):
        is_secret = said.test == "coins" and reference is None
        what = say("finding.answers.secret" if is_secret else "finding.answers", name=sought)
    else:
        what = f"“{sought}”"
    values = {"author": author, "test": say(f"finding.test.{said.test}"), "suspect": cut(suspect), "what": what}
    if said.outcome == "pending" and reference is None:  # whether it was tested since is for the log to say
        return say("finding.pending.alone", **values)
    if said.outcome == "linked":
        return say(f"finding.linked.{borne.grade}", **values)
    told = say(f"finding.{said.outcome}", **values)
    if said.outcome not in _EXPLAINED:
        return told
    broken = [why for rule in said.rules if rule.state == "broken" and (why := _explain(rule))]
    return f"{told} {say('finding.why', why='; '.join(broken[:_LISTED]) or cut(said.says, _WHY_MAX).rstrip('.'))}"


def tell_alone(said: GradedFinding, author: str, subject: str) -> str:
    """Return the outcome for who has nothing but the statement, and that it claims too much where it does."""
    borne = work_out(said)
    return " ".join([tell_finding(said, author, borne, said.suspect.name or subject, None), *borne.faults])


def tell_worth(said: GradedFinding, borne: Borne) -> Iterator[str]:
    """Yield what the grade rests on: where too much is claimed, chance and tries, shares, and rules."""
    yield from borne.faults
    share, null = said.share, said.null_calibration
    if share is not None:
        values = {"low": _percent(share.low), "high": _percent(share.high), "confidence": _percent(share.confidence)}
        if share.asked is None or share.found is None:
            yield say("finding.share", **values)
        else:
            yield say("finding.share.counted", asked=share.asked, found=share.found, **values)
    if borne.log10_bound is not None:
        yield from _tell_chance(said, borne.log10_bound)
    elif null is not None:
        described = cut(null.described, _WHY_MAX).rstrip(".")
        yield say("finding.calibrated", pairs=null.pairs, rate=_percent(null.false_positive_rate), described=described)
    elif said.outcome == "linked" and share is None:
        yield say("finding.chance.unknown")
    yield from _tell_rules(said)


def name_alone(what: Resource) -> str:
    """Return what a statement calls something: its name, or else the beginning of any digest of it."""
    digest = next(iter((what.digest or {}).values()), b"")
    text = digest.hex() if isinstance(digest, bytes) else digest
    return cut(what.name or what.uri or f"{text[:16]}…")


def cut(text: str, most: int = NAME_MAX) -> str:
    """Return text that is no longer than a sentence has room for."""
    return text if len(text) <= most else text[: most - 1] + "…"


def _tell_chance(said: GradedFinding, log10_bound: float) -> Iterator[str]:
    if log10_bound > -1:
        yield say("finding.chance.often")
        return
    is_doubted = said.outcome == "linked" and any(rule.state != "held" for rule in said.rules)
    yield say("finding.chance.doubted" if is_doubted else "finding.chance", odds=tell_odds(log10_bound))
    if said.tries:
        each = ", ".join(f"{cut(one.what)} {tell_number(int(one.count))}" for one in said.tries[:_LISTED])
        yield say("finding.tries", count=tell_number(min(count_tries(said.tries), _TRIES_MAX)), each=each)


def _tell_rules(said: GradedFinding) -> Iterator[str]:
    for state in ("broken", "unknown"):
        for rule in [one for one in said.rules if one.state == state][:_LISTED]:
            why = _explain(rule)
            told = say(f"finding.rule.{state}", rule=rule.rule)
            guards = state == "unknown" and not rule.note  # what its code says is not known to be so
            yield f"{told} {say('finding.rule.guards' if guards else 'finding.why', why=why)}" if why else told
    held = [one.rule for one in said.rules if one.state == "held"]
    if held:
        yield say("finding.rules.held", count=len(held), rules=", ".join(held[:_LISTED]))


def _explain(rule: TestedRule) -> str:
    """Return why a rule did not hold, by its note or else by what its code means; nothing where neither says it."""
    family = list_families().get(rule.rule.partition("-")[0])
    code = None if family is None else family.codes.get(rule.rule)
    return cut(rule.note or (code.meaning if code else ""), _WHY_MAX).rstrip(".")


def _percent(share: str) -> str:
    return f"{float(share) * 100:.3g}"

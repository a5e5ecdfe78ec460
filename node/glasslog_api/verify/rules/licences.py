"""Check the licences of a model and of its lineage, for ``--license`` and for an allowlist's rule alike."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from glasslog.allowlist_rule import Rule, matches, matches_address
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.ancestor_licences import Ancestor, list_ancestors
from glasslog.predicates.licences import is_allowed
from glasslog.predicates.pin import is_on_hub
from glasslog.text.quoting import quote_source
from glasslog_api.verify.result import Reason
from glasslog_api.verify.search.evidence import Attested, Evidence
from glasslog_host.text_files import quote


def check_licences(evidence: Evidence, attested: Attested, rule: Rule, narrowed: Sequence[str]) -> Iterator[Reason]:
    """Yield a reason for each licence that is not allowed. ``narrowed`` has those of an option beside the rule."""
    for_models = [allowed for allowed in (narrowed, rule.licenses) if allowed]
    for allowed in for_models:
        yield from _check_own(attested, allowed, rule)

    ancestors = list_ancestors(evidence.claims, attested, evidence.accepted)
    if rule.dataset_licenses and not any(ancestor.kind == "dataset" for ancestor in ancestors):
        fact = "its lineage declares no dataset, so the licences of its training data are unknown"
        yield Reason("unknown-license", fact, "do not load it; ask the publisher to declare its training data")

    for ancestor in ancestors:
        if any(_is_named(pattern, name) for pattern in rule.accept_ancestors for name in ancestor.names):
            continue
        if ancestor.kind == "run":
            fact = f"its lineage cites a run, {ancestor.names[0][:16]}, whose base model and datasets are not known"
            yield Reason("unknown-license", fact, f"do not load it; ask the publisher, or {_advise(ancestor, rule)}")
        elif ancestor.kind == "model":
            for allowed in for_models:
                yield from _check_ancestor(ancestor, allowed, rule)
        elif rule.dataset_licenses:
            yield from _check_ancestor(ancestor, rule.dataset_licenses, rule)


def _check_own(attested: Attested, allowed: Sequence[str], rule: Rule) -> Iterator[Reason]:
    """Yield a reason unless the licence of a release, or that in a pin's model card, is an allowed one."""
    if rule.number is None:
        step = "do not load it; it is not the model that you asked for"
    else:
        step = "do not load it; if it should be allowed, change the rule or add one"
    if isinstance(attested, LoggedPin):
        licence = attested.contents.card_license
        subject = "the licence in its model card"
    else:
        licence = attested.release.predicate.license
        subject = "its licence"

    if licence is None:
        yield Reason("unknown-license", "its licence is unknown: the pin has none from a model card", step)
    elif not is_allowed(licence, allowed):
        yield Reason("wrong-license", f"{subject} is {licence}, not {' or '.join(allowed)}", step)


def _check_ancestor(ancestor: Ancestor, allowed: Sequence[str], rule: Rule) -> Iterator[Reason]:
    if ancestor.kind == "model":
        what = f"its ancestor {_show(ancestor)}"
        code = "ancestor-license"
    else:
        what = f"its dataset {_show(ancestor)}"
        code = "dataset-license"

    refused = next((each for each in ancestor.declarations if not is_allowed(each.licence, allowed)), None)
    if refused is not None:
        fact = f"{what} has the licence {quote(refused.licence)} according to {refused.by}, not {' or '.join(allowed)}"
        if rule.number is None:
            yield Reason(code, fact, "do not load it; or if that licence suits you, name it with --license too")
        else:
            yield Reason(code, fact, f"do not load it; or {_advise(ancestor, rule)}")
    elif not any(each.vouches for each in ancestor.declarations):
        if is_on_hub(ancestor.names[0]):
            cure = "have an author whom you accept pin that ancestor"
        else:
            cure = "ask the publisher to cite its attestation"
        fact = f"the licence of {what} is unknown: no attestation or model card that counts declares one"
        yield Reason("unknown-license", fact, f"do not load it yet; {cure}, or {_advise(ancestor, rule)}")


def _show(ancestor: Ancestor) -> str:
    name = ancestor.names[0]
    if not is_on_hub(name):
        return quote(name)
    repository, _, commit = name.partition("@")
    if not commit:
        return quote_source(repository)
    return f"{quote_source(repository)}@{commit[:12]}"


def _is_named(pattern: str, name: str) -> bool:
    """Return whether a pattern names an ancestor. One without a version or commit stands for all."""
    return matches_address(pattern, name) or (not is_on_hub(pattern) and matches(f"{pattern}@*", name))


def _advise(ancestor: Ancestor, rule: Rule) -> str:
    where = "in an allowlist's rule" if rule.number is None else "in the rule"
    return f"if you have checked it, add {json.dumps(ancestor.names[0])} to accept_ancestors {where}"

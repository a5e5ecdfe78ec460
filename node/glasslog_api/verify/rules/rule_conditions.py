"""Check the conditions that only an allowlist's rule can have: patterns, ancestors' licences and several pinners."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from glasslog.allowlist import Rule, matches, matches_address
from glasslog.claims.index.file_listing import Listing
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.ancestor_licences import Ancestor, list_ancestors
from glasslog.predicates.licences import is_allowed
from glasslog.predicates.pin import is_on_hub
from glasslog.text.quoting import quote_source
from glasslog_api.verify.result import Reason
from glasslog_api.verify.rules.own_licence import check_own_licence
from glasslog_api.verify.rules.publishers import is_by
from glasslog_api.verify.search.evidence import Attested, Evidence
from glasslog_host.text_files import quote

TOO_FEW_PINS = "too-few-pins"
_OTHER_MODEL = "do not load it; if it should be allowed, change the rule or add one"
# Advice that names an option, with the key that a rule needs instead.
_KEYS_FOR_OPTIONS = {
    "add --partial": "set partial = true in the rule",
    "add --allow-self-reported": "set allow_self_reported = true in the rule",
    "with --partial": "with partial = true in the rule",
    "with --weights-only": "with weights_only = true in the rule",
    "leave out --weights-only": "remove weights_only from the rule",
    "--follow-links": "follow_links = true in the allowlist",
    "--log ADDRESS": 'log = "ADDRESS" in the allowlist',
}


@dataclass(frozen=True, slots=True)
class RuleConditions:
    """A rule, and the ``publishers`` and ``pinners`` to which the caller's options limit it, if any."""

    rule: Rule
    publishers: Sequence[str]
    pinners: Sequence[str]

    def check(self, evidence: Evidence, attested: Attested) -> Iterator[Reason]:
        """Yield a reason for each condition that a release or a pin does not meet."""
        rule = self.rule
        if isinstance(attested, LoggedPin):
            if not rule.matches_source(attested.contents):
                fact = f"it is pinned as {attested.title}, not as {' or '.join(map(quote, rule.source))}"
                yield Reason("wrong-source", fact, _OTHER_MODEL)
        elif not rule.matches_name(*attested.name_and_version):
            fact = f"it was released as {attested.title}, not as {' or '.join(map(quote, rule.name))}"
            yield Reason("wrong-name", fact, _OTHER_MODEL)
        if rule.licenses:
            yield from check_own_licence(attested, rule.licenses, _OTHER_MODEL)
        if rule.licenses or rule.dataset_licenses:
            yield from self._check_ancestors(list_ancestors(evidence.claims, attested, evidence.accepted))

    def check_authors(self, attested: Attested, passing: Collection[Attested]) -> Iterator[Reason]:
        """Yield what is wrong with the author of a release or pin, given all those that meet the other conditions."""
        rule = self.rule
        # Each pin was compared with the files by only one digest. Pins that differ in the other do not add up.
        listing = Listing.of(attested.contents)
        agreeing = (each for each in passing if not listing.contradicts(Listing.of(each.contents)))
        pinners = sorted({each.author for each in agreeing})  # a publisher's name and its ID are one pinner
        if len(pinners) < rule.min_pins:
            fact = f"the rule needs pins by {rule.min_pins} pinners, and only {', '.join(pinners)} pinned these files"
            yield Reason(TOO_FEW_PINS, fact, "do not load it yet; ask another of the rule's pinners to pin it")
        chosen = self.pinners if isinstance(attested, LoggedPin) else self.publishers
        if (self.publishers or self.pinners) and not any(is_by(attested.attestation, each) for each in chosen):
            wanted = [f"a release by {each}" for each in self.publishers] + [
                f"a pin by {each}" for each in self.pinners
            ]
            fact = f"this is a {attested.KIND} by {attested.author}, and you asked for {' or '.join(wanted)}"
            yield Reason("wrong-pinner" if isinstance(attested, LoggedPin) else "wrong-publisher", fact, _OTHER_MODEL)

    def _check_ancestors(self, ancestors: Sequence[Ancestor]) -> Iterator[Reason]:
        rule = self.rule
        if rule.dataset_licenses and not any(ancestor.kind == "dataset" for ancestor in ancestors):
            fact = "its lineage declares no dataset, so the licences of its training data are unknown"
            yield Reason("unknown-license", fact, "do not load it; ask the publisher to declare its training data")
        for ancestor in ancestors:
            if any(_is_named(pattern, name) for pattern in rule.accept_ancestors for name in ancestor.names):
                continue
            if ancestor.kind == "run":
                fact = f"its lineage cites a run, {ancestor.names[0][:16]}, whose base model and datasets are not known"
                yield Reason("unknown-license", fact, f"do not load it; ask the publisher, or {_advise(ancestor)}")
            elif allowed := rule.licenses if ancestor.kind == "model" else rule.dataset_licenses:
                yield from _check_licences(ancestor, allowed)


def _is_named(pattern: str, name: str) -> bool:
    """Return whether a pattern names an ancestor. One without a version or commit stands for all."""
    return matches_address(pattern, name) or (not is_on_hub(pattern) and matches(f"{pattern}@*", name))


def _advise(ancestor: Ancestor) -> str:
    return f"if you have checked it, add {json.dumps(ancestor.names[0])} to accept_ancestors in the rule"


def _check_licences(ancestor: Ancestor, allowed: Sequence[str]) -> Iterator[Reason]:
    name = ancestor.names[0]
    repository, _, commit = name.partition("@")
    shown = f"{quote_source(repository)}{commit and '@'}{commit[:12]}" if is_on_hub(name) else quote(name)
    what = f"its {'ancestor' if ancestor.kind == 'model' else 'dataset'} {shown}"
    if refused := next((each for each in ancestor.declarations if not is_allowed(each.licence, allowed)), None):
        fact = f"{what} has the licence {quote(refused.licence)} according to {refused.by}, not {' or '.join(allowed)}"
        code = "ancestor-license" if ancestor.kind == "model" else "dataset-license"
        yield Reason(code, fact, f"do not load it; or {_advise(ancestor)}")
    elif not any(each.vouches for each in ancestor.declarations):
        cure = (
            "have one of the rule's authors pin that ancestor"
            if is_on_hub(name)
            else "ask the publisher to cite its attestation"
        )
        fact = f"the licence of {what} is unknown: no attestation or model card that counts declares one"
        yield Reason("unknown-license", fact, f"do not load it yet; {cure}, or {_advise(ancestor)}")


def advise_keys(reason: Reason) -> Reason:
    """Return a reason whose advice names the allowlist's keys, because the options would be refused as loosening it."""
    step, option, _ = reason.next_step.partition("add --allow-missing")
    step += "list them in allow_missing in the rule" if option else ""
    for advice, key in _KEYS_FOR_OPTIONS.items():
        step = step.replace(advice, key)
    return replace(reason, next_step=step)

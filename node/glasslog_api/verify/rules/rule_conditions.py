"""Check a rule's conditions on a release or a pin: patterns, licences and several pinners."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from glasslog.allowlist_rule import Rule
from glasslog.claims.index.file_listing import Listing
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog_api.verify.result import Reason
from glasslog_api.verify.rules.publishers import is_by
from glasslog_api.verify.search.evidence import Attested, Evidence
from glasslog_host.text_files import quote

TOO_FEW_PINS = "too-few-pins"
_OTHER_MODEL = "do not load it; if it should be allowed, change the rule or add one"


@dataclass(frozen=True, slots=True)
class RuleConditions:
    """A rule, and the authors and licences to which options beside an allowlist limit it, if any."""

    rule: Rule
    publishers: Sequence[str] = ()
    pinners: Sequence[str] = ()
    licenses: Sequence[str] = ()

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
        if self.licenses or rule.licenses or rule.dataset_licenses:
            # Imported late, so that only a verdict that asks for licences rests on it.
            from glasslog_api.verify.rules.licences import check_licences

            yield from check_licences(evidence, attested, rule, self.licenses)

    def check_authors(self, attested: Attested, passing: Collection[Attested]) -> Iterator[Reason]:
        """Yield what is wrong with the author of a release or pin, given all those that meet the other conditions."""
        rule = self.rule
        pinners = [attested.author]
        if rule.min_pins > 1:
            pinners = _list_agreeing(attested, passing)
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


def _list_agreeing(attested: Attested, passing: Collection[Attested]) -> list[str]:
    """Return the authors whose pins add up. Each was compared by only one digest, and may differ in the other."""
    listing = Listing.of(attested.contents)
    agreeing = (each for each in passing if not listing.contradicts(Listing.of(each.contents)))
    return sorted({each.author for each in agreeing})  # a publisher's name and its ID are one pinner

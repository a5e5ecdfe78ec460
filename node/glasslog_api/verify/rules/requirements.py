"""Check a release or a pin against the caller's requirements: author, name, licence, and parts of the lineage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.verdict.objections import Level, Objection
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog.text.pasted_text import clean_name, clean_value
from glasslog_api.arguments import OneOrMany, list_values
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.result import Reason
from glasslog_api.verify.rules.own_licence import check_own_licence
from glasslog_api.verify.search.evidence import Attested, Evidence, Wanted
from glasslog_api.verify.start.facts import list_evaluations
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_reader.trusted_examiners import read_trust

if TYPE_CHECKING:
    from glasslog_api.verify.rules.rule_conditions import RuleConditions

REQUIREMENTS = ("run", "evaluation", "replay")
NO_AUTHOR = "no publisher was given, and the model's own files cannot be trusted to name it"
NAME_AUTHOR = (
    "add --publisher with a member's name, such as lab-1.example, or a publisher's name or ID; "
    "or add --pinned-by, or --allowlist"
)


def split_name(text: str) -> tuple[str, str | None]:
    """Return the two parts of ``NAME[@VERSION]``."""
    name, _, version = text.rpartition("@")
    return (name, version) if name else (text, None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Requirements:
    """What a release or pin must satisfy: the options of ``verify``, or one rule of an allowlist with those options.

    ``accepted`` are all authors whom the caller relies on, and ``conditions`` are what only a rule can ask for.
    ``releasers`` are other rules' publishers, whose releases show what a pinned model was made from (PN5).
    ``trust`` has the examiners whose results count besides the validators'.
    ``needs_weights`` is false for a repository from which a loader takes only code or a tokenizer.
    """

    publishers: tuple[str, ...]
    pinners: tuple[str, ...]
    accepted: tuple[str, ...]
    name: str | None
    version: str | None
    licenses: tuple[str, ...]
    required: frozenset[str]
    allows_self_reported: bool
    is_strict: bool
    max_age: float | None
    scope: Scope
    trust: tuple[str, ...] = ()
    releasers: tuple[str, ...] = ()
    accepted_warnings: tuple[str, ...] = ()
    conditions: RuleConditions | None = None
    needs_weights: bool = True

    @classmethod
    def parse(  # noqa: PLR0913  one argument for each option
        cls,
        *,
        publisher: OneOrMany | None,
        pinned_by: OneOrMany | None,
        trust: str | Sequence[str] | None,
        name: str | None,
        licenses: OneOrMany | None,
        require: OneOrMany | None,
        allow_self_reported: bool,
        strict: bool,
        max_age: float | None,
        scope: Scope,
    ) -> Requirements:
        """Validate the options. An empty value is an error, so that an unset shell variable cannot weaken the check.

        Raises:
            OperatingError: VERIFY-06; as ``read_trust``.
        """
        publishers, pinners = _list_authors(publisher), _list_authors(pinned_by)
        if "" in publishers or (publisher is not None and not publishers):
            refuse("VERIFY-06", NO_AUTHOR, NAME_AUTHOR)
        if "" in pinners or (pinned_by is not None and not pinners):
            refuse("VERIFY-06", "--pinned-by is empty", "give a member's name, or a publisher's name or ID")
        required = frozenset(word.strip() for words in list_values(require) for word in words.split(","))
        if unknown := sorted(required.difference(REQUIREMENTS)):
            refuse("VERIFY-06", f"{quote(unknown[0])} cannot be required", f"use any of {','.join(REQUIREMENTS)}")
        short, version = (None, None) if name is None else split_name(name)
        if "" in (short, version):
            refuse("VERIFY-06", f"{quote(name)} is not NAME or NAME@VERSION", "correct --name")
        if max_age is not None and not max_age >= 1:  # also true for NaN, which would accept any age
            refuse("VERIFY-06", f"the maximum age is {max_age:g} seconds", "give at least 1, or leave it out")
        return cls(
            publishers=publishers,
            pinners=pinners,
            accepted=(*publishers, *pinners),
            trust=read_trust(trust),
            name=short,
            version=version,
            licenses=tuple(map(_check_license, list_values(licenses))),
            required=required,
            allows_self_reported=allow_self_reported,
            is_strict=strict,
            max_age=max_age,
            scope=scope,
        )

    @property
    def wanted(self) -> list[Wanted]:
        """The authors to search for, in order."""
        releasing = [Wanted(author, is_pinner=False) for author in self.publishers]
        return releasing + [Wanted(author, is_pinner=True) for author in self.pinners]

    def is_refusing(self, objection: Objection) -> bool:
        """Return whether an objection of the log refuses the model, or prevents a verdict on it."""
        if objection.prevents_verdict:
            return True
        if objection.level is Level.WARNING:
            return self.is_strict and objection.code not in self.accepted_warnings
        return objection.level is Level.REFUSAL

    @property
    def needs_run(self) -> bool:
        """Whether the requirements need the training run's segments (attested ranges of steps) to be checked."""
        return not self.required.isdisjoint({"run", "replay"})

    def check(self, evidence: Evidence, attested: Attested) -> Iterator[Reason]:
        """Yield a reason for each requirement that a release or a pin does not meet."""
        step = "do not load it; it is not the model that you asked for"
        if (found := self._find_other_name(attested)) is not None:
            wanted = "@".join(filter(None, (self.name, self.version)))
            yield Reason("wrong-name", f"it was {found}, not {quote(wanted)}", step)
        if self.licenses:
            yield from check_own_licence(attested, self.licenses, step)
        if self.conditions is not None:
            yield from self.conditions.check(evidence, attested)
        if isinstance(attested, LoggedPin):
            if self.needs_weights:
                from glasslog_api.verify.files.pinned_weights import check_has_weights  # no offline verdict rests on it

                yield from check_has_weights(attested)
            for part in filter(self.required.__contains__, REQUIREMENTS):
                yield Reason(f"no-{part}", f"a pin attests only files, and no {part}", "require a release instead")
        else:
            yield from self._check_lineage(evidence.claims, attested, is_offline=evidence.is_offline)

    def _find_other_name(self, attested: Attested) -> str | None:
        """Return how the model is named, if that is not the required name."""
        if isinstance(attested, LoggedPin):
            is_named = self.name is None or _has_name(attested.contents, self.name, self.version)
            return None if is_named else f"pinned as {attested.title}"
        name, version = attested.name_and_version
        is_named = self.name in (None, name) and self.version in (None, version)
        return None if is_named else f"released as {quote(f'{name}@{version}')}"

    def _check_lineage(self, claims: Claims, released: LoggedRelease, *, is_offline: bool) -> Iterator[Reason]:
        or_search = ", or search the log for newer attestations with --log ADDRESS" if is_offline else ""
        reasons = list(self._check_runs(claims, released, or_search)) if self.needs_run else []
        yield from (reason for reason in reasons if reason.code == "no-run")
        if "evaluation" in self.required and not list_evaluations(claims, released):
            fact = "the release cites no evaluation of these weights that has not been withdrawn"
            yield Reason("no-evaluation", fact, f"do not load it; ask the publisher for it{or_search}")
        yield from (reason for reason in reasons if reason.code != "no-run")

    def check_other_weights(self) -> Iterator[Reason]:
        """Yield the requirements that a variant cannot meet, because the lineage is about the main weights."""
        fact = "is about other weights of this release, and only the publisher says that these derive from them"
        if self.needs_run and not self.allows_self_reported:
            step = "do not load it, unless you accept that; then add --allow-self-reported"
            yield Reason("no-run", f"any training run {fact}", step)
        if "evaluation" in self.required:
            yield Reason("no-evaluation", f"any evaluation {fact}", "do not load it; get the release's main weights")

    def _check_runs(self, claims: Claims, released: LoggedRelease, or_search: str) -> Iterator[Reason]:
        from glasslog_api.parts import runs

        return runs.check_training(
            claims,
            released,
            or_search,
            allows_self_reported=self.allows_self_reported,
            needs_replay="replay" in self.required,
        )


def _list_authors(given: OneOrMany | None) -> tuple[str, ...]:
    """Return authors as the log spells them. Names and IDs are in lower case, which mail programs may change."""
    authors = map(clean_name, list_values(given))
    return tuple(dict.fromkeys(author.lower() if author.isascii() else author for author in authors))


def _has_name(pin: Pin, name: str, commit: str | None) -> bool:
    """Return whether a pin has this source or Hub repository, and a commit that begins with these digits."""
    is_same = digest_source(pin.source) in (digest_source(name), digest_source(HUB_PREFIX + name))
    return is_same and (commit is None or (pin.commit or "").startswith(commit.lower()))


def _check_license(text: str) -> str:
    from glasslog.predicates.licences import check_licence, correct_case

    licence = correct_case(clean_value(text))
    if (objection := check_licence(licence)) is not None:
        refuse("VERIFY-06", f"{quote(text)} is not an SPDX licence expression: {objection}", "correct --license")
    return licence

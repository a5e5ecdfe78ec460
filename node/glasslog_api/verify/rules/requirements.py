"""Check a release or a pin against the caller's requirements: author, name, licence, and parts of the lineage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from glasslog.allowlist_rule import ACCEPTABLE_CODES, Rule
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.verdict.objections import Code, Level, Objection
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog.predicates.publishers import is_author
from glasslog_api.arguments import OneOrMany, list_values
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.result import Reason
from glasslog_api.verify.rules.rule_conditions import RuleConditions
from glasslog_api.verify.search.evidence import Attested, Evidence, Wanted
from glasslog_api.verify.start.facts import list_evaluations
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_reader.trusted_examiners import read_trust

type Accept = int | str | Sequence[int | str]

OR_ACCEPT = "; or, if you have checked it, "
_CODES_WITHOUT_INDEX = (Code.OUTSIDE_REFERENCE.value, Code.INCOMPLETE_SEARCH.value)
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
    """What a release or pin must satisfy: one rule, with the options of ``verify`` that tighten it.

    The rule, in ``conditions``, is one of an allowlist's. Without an allowlist, the options make it.
    ``accepted`` are the authors on whom the rule relies. ``vetoers`` are further ones whose objections count.
    ``releasers`` are other rules' publishers, whose releases show what a pinned model was made from (PN5).
    ``trust`` has the examiners whose results count besides the validators'.
    ``may_accept`` is false if the caller has set aside the objections that the rule accepts.
    ``needs_weights`` is false for a repository from which a loader takes only code or a tokenizer.
    """

    publishers: tuple[str, ...]
    pinners: tuple[str, ...]
    accepted: tuple[str, ...]
    name: str | None
    version: str | None
    required: frozenset[str]
    allows_self_reported: bool
    is_strict: bool
    max_age: float | None
    scope: Scope
    conditions: RuleConditions
    trust: tuple[str, ...] = ()
    vetoers: tuple[str, ...] = ()
    releasers: tuple[str, ...] = ()
    may_accept: bool = True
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
        accept: Accept | None,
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
        for author in (*publishers, *pinners):
            if not is_author(author):  # a refusal would blame the model for the caller's mistake
                step = "give only the name or the ID, without quotation marks or punctuation"
                refuse("VERIFY-06", f"{quote(author)} is neither a member's name nor a publisher's name or ID", step)
        required = frozenset(word.strip() for words in list_values(require) for word in words.split(","))
        if unknown := sorted(required.difference(REQUIREMENTS)):
            refuse("VERIFY-06", f"{quote(unknown[0])} cannot be required", f"use any of {','.join(REQUIREMENTS)}")
        short, version = (None, None) if name is None else split_name(name)
        if "" in (short, version):
            refuse("VERIFY-06", f"{quote(name)} is not NAME or NAME@VERSION", "correct --name")
        if max_age is not None and not max_age >= 1:  # also true for NaN, which would accept any age
            refuse("VERIFY-06", f"the maximum age is {max_age:g} seconds", "give at least 1, or leave it out")
        indices, codes = _parse_accepted(accept)
        rule = Rule(
            number=None,
            publishers=publishers,
            pinned_by=pinners,
            licenses=tuple(map(_check_license, list_values(licenses))),
            accept=indices,
            accept_warnings=codes,
        )
        return cls(
            publishers=publishers,
            pinners=pinners,
            accepted=(*publishers, *pinners),
            trust=read_trust(trust),
            name=short,
            version=version,
            required=required,
            allows_self_reported=allow_self_reported,
            is_strict=strict,
            max_age=max_age,
            scope=scope,
            conditions=RuleConditions(rule),
        )

    @property
    def rule(self) -> Rule:
        """The rule that a model must meet."""
        return self.conditions.rule

    @property
    def wanted(self) -> list[Wanted]:
        """The authors to search for, in order."""
        releasing = [Wanted(author, is_pinner=False) for author in self.publishers]
        return releasing + [Wanted(author, is_pinner=True) for author in self.pinners]

    def is_refusing(self, objection: Objection) -> bool:
        """Return whether an objection refuses the model, or prevents a verdict on it."""
        if objection.level is Level.NOTE:
            return False
        if self._can_accept(objection):
            if objection.code in self.rule.accept_warnings:
                return False
            if any(index in self.rule.accept for index in objection.indices):
                return False
        if objection.level is Level.WARNING:
            return self.is_strict
        return True

    def explain(self, objection: Objection) -> Reason:
        """Return the reason for a refusing objection. Its next step says how to accept it, if that is possible."""
        step = objection.next_step
        if self._can_accept(objection):
            step += OR_ACCEPT + self._advise_accepting(objection)
        return Reason(objection.code.value, objection.fact, step)

    def _can_accept(self, objection: Objection) -> bool:
        return self.may_accept and objection.is_acceptable

    def _advise_accepting(self, objection: Objection) -> str:
        is_in_file = self.rule.number is not None
        if not objection.indices:
            if is_in_file:
                return f'add "{objection.code}" to accept_warnings in the rule'
            return f"add --accept {objection.code}"
        if is_in_file:
            return f"add {objection.indices[0]} to accept in the rule"
        return f"add --accept {objection.indices[0]}"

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
    authors = map(str.strip, list_values(given))
    return tuple(dict.fromkeys(author.lower() if author.isascii() else author for author in authors))


def _parse_accepted(given: Accept | None) -> tuple[tuple[int, ...], tuple[str, ...]]:
    """Return the log indices and the codes of the objections that the caller accepts."""
    if given is None:
        return (), ()
    if isinstance(given, int | str):
        given = [given]

    indices: list[int] = []
    codes: list[str] = []
    for value in given:
        text = str(value).strip()
        if text.isascii() and text.isdecimal():
            indices.append(int(text))
        elif text in _CODES_WITHOUT_INDEX:
            codes.append(text)
        elif text in ACCEPTABLE_CODES:
            fact = f"--accept takes no {text} by its code, because that would accept all later ones too"
            refuse("VERIFY-06", fact, "give the log index that the refusal names")
        else:
            step = f"give the log index that the refusal names, or one of {', '.join(_CODES_WITHOUT_INDEX)}"
            refuse("VERIFY-06", f"{quote(text)} is not an objection that can be accepted", step)
    return tuple(indices), tuple(codes)


def _has_name(pin: Pin, name: str, commit: str | None) -> bool:
    """Return whether a pin has this source or Hub repository, and a commit that begins with these digits."""
    is_same = digest_source(pin.source) in (digest_source(name), digest_source(HUB_PREFIX + name))
    return is_same and (commit is None or (pin.commit or "").startswith(commit.lower()))


def _check_license(text: str) -> str:
    from glasslog.predicates.licences import check_licence, correct_case

    licence = correct_case(text.strip())
    if (objection := check_licence(licence)) is not None:
        refuse("VERIFY-06", f"{quote(text)} is not an SPDX licence expression: {objection}", "correct --license")
    return licence

"""Check a release against the caller's requirements: publisher, name, licence, and parts of the lineage."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from glasslog.claims.attestation_index import Claims
from glasslog.claims.logged_releases import LoggedRelease
from glasslog.quoting import quote_name
from glasslog_api.arguments import OneOrMany, list_values
from glasslog_api.verify.facts import list_evaluations, list_runs
from glasslog_api.verify.publishers import is_publisher_id
from glasslog_api.verify.result import Reason
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

REQUIREMENTS = ("run", "evaluation", "replay")


def split_name(text: str) -> tuple[str, str | None]:
    """Return the two parts of ``NAME[@VERSION]``."""
    name, _, version = text.rpartition("@")
    return (name, version) if name else (text, None)


@dataclass(frozen=True, slots=True)
class Requirements:
    """The options of ``verify`` that a release must satisfy."""

    publishers: tuple[str, ...]
    name: str | None
    version: str | None
    licenses: tuple[str, ...]
    required: frozenset[str]
    allows_self_reported: bool
    is_strict: bool
    max_age: float | None

    @classmethod
    def parse(
        cls,
        publisher: OneOrMany | None,
        name: str | None,
        licenses: OneOrMany | None,
        require: OneOrMany | None,
        *,
        allow_self_reported: bool,
        strict: bool,
        max_age: float | None,
    ) -> Requirements:
        """Validate the options. An empty value is an error, so that an unset shell variable cannot weaken the check.

        Raises:
            OperatingError: VERIFY-06.
        """
        publishers = list_values(publisher)
        if not publishers or "" in publishers:
            step = "add --publisher with a member's name, such as lab-1.example, or a publisher's name or ID"
            refuse("VERIFY-06", "no publisher was given, and the model's own files cannot be trusted to name it", step)
        required = frozenset(word.strip() for words in list_values(require) for word in words.split(","))
        if unknown := sorted(required.difference(REQUIREMENTS)):
            refuse("VERIFY-06", f"{quote(unknown[0])} cannot be required", f"use any of {','.join(REQUIREMENTS)}")
        short, version = (None, None) if name is None else split_name(name)
        if "" in (short, version):
            refuse("VERIFY-06", f"{quote(name)} is not NAME or NAME@VERSION", "correct --name")
        if max_age is not None and not max_age >= 1:  # also true for NaN, which would accept any age
            refuse("VERIFY-06", f"the maximum age is {max_age:g} seconds", "give at least 1, or leave it out")
        authors = dict.fromkeys(author.lower() if is_publisher_id(author) else author for author in publishers)
        offered = tuple(map(_check_license, list_values(licenses)))
        return cls(tuple(authors), short, version, offered, required, allow_self_reported, strict, max_age)

    @property
    def needs_run(self) -> bool:
        """Whether the requirements need the training run's segments (attested ranges of steps) to be checked."""
        return not self.required.isdisjoint({"run", "replay"})

    def check(self, claims: Claims, released: LoggedRelease, *, is_offline: bool) -> Iterator[Reason]:
        """Yield a reason for each requirement that a release does not meet."""
        (name, version), licence = released.name_and_version, released.release.predicate.license
        step = "do not load it; it is not the release that you asked for"
        if self.name not in (None, name) or self.version not in (None, version):
            wanted = "@".join(filter(None, (self.name, self.version)))
            yield Reason("wrong-name", f"it was released as {quote(f'{name}@{version}')}, not {quote(wanted)}", step)
        if self.licenses and not _list_offers(licence).intersection(self.licenses):
            yield Reason("wrong-license", f"its licence is {licence}, not {' or '.join(self.licenses)}", step)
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
        from glasslog_api.verify.recorded_runs import check_replays, find_origin  # lazy: it loads the custody rules

        origin = find_origin(claims, released)
        if origin.problem is not None:
            yield Reason("no-run", origin.problem, f"do not load it; ask the publisher for it{or_search}")
        elif origin.unchecked and not self.allows_self_reported:
            runs = ", ".join(dict.fromkeys(f"{quote_name(run.predicate.name)} by {run.author}" for run in origin.runs))
            fact = f"its lineage leads back to recorded training ({runs}), but {' and '.join(origin.unchecked)}"
            yield Reason("no-run", fact, "do not load it, unless you accept that; then add --allow-self-reported")
        runs_to_replay = origin.runs or list_runs(claims, released)
        if "replay" in self.required and (reason := check_replays(claims, runs_to_replay, or_search)) is not None:
            yield reason


def _check_license(text: str) -> str:
    from glasslog.predicates.licences import check_licence

    if (objection := check_licence(text)) is not None:
        refuse("VERIFY-06", f"{quote(text)} is not an SPDX licence expression: {objection}", "correct --license")
    return text


def _list_offers(expression: str) -> set[str]:
    """Return a licence expression and, if it is a plain OR, each of its alternatives."""
    return {expression} if "(" in expression else {expression, *expression.split(" OR ")}

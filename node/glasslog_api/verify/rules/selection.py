"""Choose the release or pin that a download verifies as, or else the failure that says the most."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.file_listing import LocalFiles
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.objections import Code, Level, Objection, incomplete_search
from glasslog.claims.verdict.release_status import release_status
from glasslog_api.verify.files.comparison import Match, Scope
from glasslog_api.verify.files.difference_causes import LINK_CODE
from glasslog_api.verify.files.file_comparison import compare
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import REFUSED, UNDETERMINED, AllowlistUsed, Reason, VerificationError, as_verdict
from glasslog_api.verify.rules.checkpoint_age import find_age_problem
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Attested, Evidence, Wanted
from glasslog_api.verify.start.facts import describe_attested
from glasslog_host.errors import OperatingError

type Find = Callable[[Wanted, Requirements], Evidence]

_OTHER_MODELS = ("wrong-name", "wrong-source")
_OTHER_AUTHORS = ("wrong-publisher", "wrong-pinner")


@dataclass(frozen=True, slots=True)
class Candidate:
    """The download compared with one release or pin. ``reasons`` are refusals by the log and unmet requirements."""

    evidence: Evidence
    attested: Attested
    match: Match
    reasons: Sequence[Reason]
    objections: Sequence[Objection] = ()

    @property
    def is_accepted(self) -> bool:
        """Whether the download verifies as this release or pin."""
        return not self.match.differences and not self.reasons

    @property
    def is_undetermined(self) -> bool:
        """Whether only what is unknown keeps the download from verifying, such as an unreadable withdrawal."""
        if self.match.differences or not self.reasons:
            return False
        doubts = {each.fact for each in self.objections if each.prevents_verdict or each.code is Code.INCOMPLETE_SEARCH}
        return all(reason.fact in doubts for reason in self.reasons)

    def distance(self) -> tuple[bool, int, int, int]:
        """Return a sort key by which the candidate that is closest to the download comes first."""
        return not self.is_undetermined, len(self.match.differences), len(self.reasons), len(self.match.absent)

    def add(self, found: Sequence[Objection], demands: Requirements) -> Candidate:
        """Return the candidate with further objections, and with those among them that refuse as reasons."""
        reasons = [demands.explain(objection) for objection in found if demands.is_refusing(objection)]
        by_level = sorted([*self.objections, *found], key=lambda objection: list(Level).index(objection.level))
        return replace(self, reasons=[*reasons, *self.reasons], objections=by_level)


type Accepted = tuple[Candidate, AllowlistUsed | None]
type Outcome = Accepted | VerificationError


class _Download:
    """The files under judgement. What does not depend on a rule is decided once, however many rules ask."""

    def __init__(self, files: ModelFiles | None) -> None:
        self._files = files
        self._matches: dict[tuple[bytes, Scope], Match] = {}
        self._objections: dict[tuple[Evidence, bytes, Scope], Sequence[Objection]] = {}

    def compare(self, attested: Attested, evidence: Evidence, scope: Scope) -> Match:
        """Return how the files match a release or a pin. Raises as ``compare``."""
        if self._files is None:
            return _assume_match(attested, evidence)
        key = (attested.attestation.id, scope)
        if key not in self._matches:
            self._matches[key] = _compare(self._files, attested, evidence, scope)
        return self._matches[key]

    def list_objections(self, attested: Attested, evidence: Evidence, scope: Scope) -> Sequence[Objection]:
        """Return what the log has against the files as this release or pin. Raises as ``compare``."""
        key = (evidence, attested.attestation.id, scope)
        if key not in self._objections:
            match = self.compare(attested, evidence, scope)
            local = LocalFiles(match.absent)
            if self._files is not None and not match.differences:
                local = self._files.describe(match.absent)
            status = release_status(
                evidence.claims,
                attested.attestation,
                evidence.author,
                evidence.accepted | evidence.vetoers,
                local,
                releasers=evidence.releasers,
            )
            self._objections[key] = status.objections
        return self._objections[key]


def select_rule(find: Find, files: ModelFiles | None, request: Request, known: Sequence[Objection]) -> Outcome:
    """Return the candidate that the first possible rule allows, or else the failure of the nearest rule.

    Each rule is evaluated by itself, so that no rule can change what another one allows. Without ``files``, the
    verdict is the one that matching files would get. ``known`` are objections that do not come from the log.
    """
    download = _Download(files)
    failures: list[VerificationError] = []
    for demands in request.alternatives:
        used = request.allowlist
        if used is not None:
            used = replace(used, rule=demands.rule.number, rule_title=demands.rule.title)
        selected = _select_candidate(find, download, demands, known)
        if isinstance(selected, Candidate):
            return selected, used
        selected.allowlist = used
        failures.append(selected)
    nearest, *others = sorted(failures, key=_measure_distance)
    if not others:
        return nearest
    from glasslog_api.verify.allowlist_file import add_refusal  # only an allowlist has several rules

    return add_refusal(nearest, others)


def _measure_distance(failure: VerificationError) -> tuple[bool, bool, bool, bool, bool, int]:
    """Return a sort key for a rule's failure. A rule that gave no verdict might have allowed the model."""
    codes = {reason.code for reason in failure.reasons}
    is_found = failure.release is not None or failure.pin is not None
    is_known = is_found or not codes.isdisjoint(_OTHER_AUTHORS)
    is_for_others = not codes.isdisjoint(_OTHER_MODELS)
    # A withdrawal of exactly these files says more than a difference from other files with the same weights.
    has_other_files = any(reason.file is not None for reason in failure.reasons)
    is_refused = failure.status != UNDETERMINED
    return is_refused, not is_known, is_for_others, not is_found, has_other_files, len(failure.reasons)


def _select_candidate(
    find: Find, download: _Download, demands: Requirements, known: Sequence[Objection]
) -> Candidate | VerificationError:
    """Return the first accepted release or pin by any of the authors, or else why there is none."""
    compared: list[Candidate] = []
    failures: list[VerificationError] = []
    for wanted in demands.wanted:
        try:
            compared.append(_choose_by_author(find(wanted, demands), download, demands))
        except OperatingError as error:
            failures.append(as_verdict(error))
    compared = [each.add(known, demands) if each.is_accepted else each for each in compared]
    compared = _check_authors(compared, demands)
    if accepted := next((each for each in compared if each.is_accepted), None):
        problem = _check_age(accepted.evidence, demands)  # an old copy can refuse a model, but cannot clear it
        return accepted if problem is None else VerificationError(UNDETERMINED, [problem])

    # The model is refused only if it is refused for every author.
    if undetermined := next((failure for failure in failures if failure.status == UNDETERMINED), None):
        return undetermined
    if not compared:
        return VerificationError(REFUSED, dict.fromkeys(reason for failure in failures for reason in failure.reasons))
    closest = min(compared, key=Candidate.distance)
    reasons = [*closest.reasons, *closest.match.differences]
    is_unread = {reason.code for reason in reasons} == {LINK_CODE}
    return _fail(UNDETERMINED if is_unread or closest.is_undetermined else REFUSED, reasons, closest)


def _check_age(evidence: Evidence, demands: Requirements) -> Reason | None:
    if evidence.is_current:
        return None
    if evidence.is_offline and demands.max_age is None:
        return None  # A proof file is as old as its release, so only an explicit limit applies to it.
    return find_age_problem(evidence.time_ms, demands.max_age)


def _fail(status: int, reasons: Sequence[Reason], closest: Candidate) -> VerificationError:
    release, pin = describe_attested(closest.evidence, closest.attested)
    objections = [objection.to_value() for objection in closest.objections]
    return VerificationError(status, reasons, release, objections=objections, pin=pin)


def _check_authors(compared: Sequence[Candidate], demands: Requirements) -> list[Candidate]:
    passing = [each.attested for each in compared if each.is_accepted]
    checked: list[Candidate] = []
    for each in compared:
        if each.is_accepted:
            checked.append(replace(each, reasons=list(demands.conditions.check_authors(each.attested, passing))))
        else:
            checked.append(each)
    return checked


def _choose_by_author(evidence: Evidence, download: _Download, demands: Requirements) -> Candidate:
    """Return one author's release or pin that passes every check, or else the closest one."""
    compared: list[Candidate] = []
    incomparable: OperatingError | None = None
    for attested in evidence.candidates:
        try:
            match = download.compare(attested, evidence, demands.scope)
        except OperatingError as error:
            if error.code != "VERIFY-08":
                raise
            incomparable = incomparable or error  # such as a release that lists no files; another one may match
            continue
        found = list(download.list_objections(attested, evidence, demands.scope))
        unmet = list(demands.check(evidence, attested))
        unmet += [] if match.has_root or isinstance(attested, LoggedPin) else demands.check_other_weights()
        if not evidence.is_complete:  # asked last, because any search above may have reached a limit
            found.append(incomplete_search())
        candidate = Candidate(evidence, attested, match, unmet).add(found, demands)
        is_proved = evidence.proof is not None and evidence.proof.release == attested.attestation.id
        if candidate.is_accepted and (is_proved or not match.absent or isinstance(attested, LoggedPin)):
            return candidate
        compared.append(candidate)
    if incomparable is not None and all(candidate.match.differences for candidate in compared):
        raise incomparable
    return min(compared, key=Candidate.distance)


def _assume_match(attested: Attested, evidence: Evidence) -> Match:
    if evidence.list_absent is None:
        return Match([])
    return Match([], absent=evidence.list_absent([file.name for file in attested.contents.files]))


def _compare(files: ModelFiles, attested: Attested, evidence: Evidence, scope: Scope) -> Match:
    """Compare the files. A Hub snapshot of another commit than the pinned one usually means that its branch moved."""
    match = compare(files, attested, evidence.proof, scope)
    if not isinstance(attested, LoggedPin):
        return match
    from glasslog_api.verify.search.pin_search import explain_commit  # no offline verdict rests on the log reader

    if (explained := explain_commit(files.location, attested)) is None:
        return match
    if match.differences:
        return replace(match, differences=[Reason("other-commit", *explained), *match.differences])
    return replace(match, notes=(f"The files match the pin, although {explained[0]}.", *match.notes))

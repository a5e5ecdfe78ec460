"""Give the verdict on a copy of the log, also considering the entries that this copy does not confirm.

Two kinds of entry can stop a model but never approve one: those that the required witnesses have not cosigned yet
(witnessing.md, N10), and those that this machine saw before and that the copy lacks (verdict.md, VD9). Both are
handled in the same way: the one verdict is repeated on a view of the log that has these entries, and must pass again.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import cast

from glasslog.claims.verdict.objections import Level, Objection
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.errors import WITHHELD_CODE
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.publishers import Admission
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX
from glasslog_api.arguments import StrPath
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, replace_reasons
from glasslog_api.verify.rules.checkpoint_age import find_age_problem
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.rules.selection import Find, Outcome, select_rule
from glasslog_api.verify.search.download_search import DownloadSearch
from glasslog_api.verify.search.evidence import Evidence, Wanted
from glasslog_api.verify.search.log_copies import is_objected_to
from glasslog_api.verify.search.log_search import LogSearch, is_current
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.log_view import LogView
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, is_publisher
from glasslog_reader.searching.query import Query
from glasslog_reader.seen_log import SeenLog
from glasslog_reader.trusted_examiners import check_trust
from glasslog_reader.verdict_claims import VerdictStore
from glasslog_reader.witnessing.witnessed_log import LaggingWitnessError

_OBJECTING_TYPES = frozenset(
    uri for kind in (CompromiseNotice, Admission, Replay, GradedFinding) for uri in kind.type_uris()
)
_OBJECTING_QUERIES = (Query(types=_OBJECTING_TYPES), Query(type_prefix=WITHDRAWAL_PREFIX))
_CATCH_UP_SECONDS = 2.0  # an honest validator can publish a checkpoint a moment later than another one
_POLL_SECONDS = 0.25
_UNPLANNED_BUNDLES_MAX = 16  # fewer entry bundles cost less to read than the index shards that could rule them out


@contextmanager
def open_log(request: Request) -> Generator[LogJudge]:
    """Open the request's copy of the log.

    Raises:
        OperatingError: LOOKUP-04, it is shorter than it must be; as ``open_lookup`` and ``check_trust``.
    """
    copy = request.log
    assert copy is not None, "the caller has chosen a copy"
    copy.is_asked = True
    deadline = time.monotonic() + _CATCH_UP_SECONDS
    while True:
        with LogView(copy.address, request.policy.path) as view:
            log = LogJudge(request, view)
            size = log.signed.size
            if size >= copy.size:
                copy.size = size
                copy.is_opened = True
                yield log
                return
        if time.monotonic() >= deadline:
            fact = f"{copy.address} serves {size:,} items, although the log has at least {copy.size:,}"
            refuse("LOOKUP-04", fact, "try again later")
        time.sleep(_POLL_SECONDS)


class LogJudge:
    """Gives a request's verdicts, from what the required witnesses cosigned and from all that validators signed.

    If the policy confirms no witnessed part, ``lag`` says why. Both lookups then search the whole log, and no verdict
    accepts a model.
    """

    def __init__(self, request: Request, view: LogView) -> None:
        self.request, self.view = request, view
        self.lag: LaggingWitnessError | None = None
        try:
            self.witnessed = view.lookup
        except LaggingWitnessError as error:
            self.lag = error
            self.witnessed = view.unwitnessed
        self.signed = view.signed
        check_trust(request.trust, self.signed.epochs, self.signed.publisher, self.signed.size)

    def search_pins(self, query: Query) -> list[Entry]:
        """Return the witnessed entries that match a query, by the authors whose pins can allow a model."""
        queries = (replace(query, author=pinner) for pinner in self.request.pinners)
        return [entry for each in queries for entry in self.witnessed.search(each)]

    def judge_download(self, files: ModelFiles, proof: StrPath | None, known: Sequence[Objection]) -> Outcome:
        """Return the verdict on some files. Raises as ``judge`` and ``DownloadSearch.check_extends_proof``."""
        search = DownloadSearch(self.witnessed, files, proof)
        outcome = self._judge_search(search, files, known)
        if not isinstance(outcome, VerificationError) or all(each.code != WITHHELD_CODE for each in outcome.reasons):
            return outcome

        # A withheld description of another work can only add objections, so those found without it stand (WH5).
        own = search.list_digests()
        with self.witnessed.withheld.passing_descriptions(own), self.signed.withheld.passing_descriptions(own):
            anyway = self._judge_search(DownloadSearch(self.witnessed, files, proof), files, known)
        return anyway if isinstance(anyway, VerificationError) and is_objected_to(anyway) else outcome

    def _judge_search(self, search: DownloadSearch, files: ModelFiles, known: Sequence[Objection]) -> Outcome:
        search.move_to(self.signed).check_extends_proof(self.request.policy.path)
        outcome = self.judge(search, files, known)
        if isinstance(outcome, VerificationError) and search.add_sha256():  # some attestations have no other digest
            return self.judge(search, files, known)
        return outcome

    def judge(self, search: LogSearch, files: ModelFiles | None = None, known: Sequence[Objection] = ()) -> Outcome:
        """Return what the request accepts among the results of a search of the witnessed part, as ``select_rule``.

        The failure is LIGHT-05 if the copy lacks an entry that concerns the model. Raises as ``SeenLog``.
        """
        request = self.request
        views = _Views(search, partial(select_rule, files=files, request=request, known=known), self)
        seen = self.view.recall(search.identity)

        outcome = views.judge_copy()
        seen.save(request.authors, list_objecting(outcome))
        if seen.size > self.signed.size:
            outcome = views.judge_lagging(outcome, seen)
        if isinstance(outcome, VerificationError):
            return self._doubt_absence(outcome)
        candidate, used = outcome
        if search.measure_sha256(candidate.attested, candidate.evidence, seen):
            return self.judge(search, files, known)
        evidence = replace(candidate.evidence, notes=[*candidate.evidence.notes, *seen.notes])
        return replace(candidate, evidence=evidence), used

    def _doubt_absence(self, failure: VerificationError) -> VerificationError:
        """Return the failure, but without a verdict if an old copy merely lacks the model's release or pin."""
        if not _is_absence(failure) or is_current(self.witnessed):
            return failure
        problem = find_age_problem(self.witnessed.time_ms, self.request.max_age)
        if problem is None:
            return failure
        return replace_reasons(failure, UNDETERMINED, [problem, *failure.reasons])

    def prepare_verdicts(self) -> Callable[[LogSearch, Sequence[Objection]], Outcome]:
        """Return a function that gives the outcome of ``judge`` without files, for many models.

        What this machine has seen of the log is saved once, and not for each model. Raises as ``SeenLog``.
        """
        request = self.request
        seen = self.view.recall(b"")
        seen.save(request.authors, ())

        def judge(search: LogSearch, known: Sequence[Objection]) -> Outcome:
            views = _Views(search, partial(select_rule, files=None, request=request, known=known), self)
            outcome = views.judge_copy()
            if seen.size <= self.signed.size:
                return outcome
            return views.judge_lagging(outcome, self.view.recall(search.identity))

        return judge


class _Views:
    """The verdicts on one model in several views of a log. Usually ``witnessed`` is ``signed``."""

    def __init__(self, search: LogSearch, judge: Callable[[Find], Outcome], log: LogJudge) -> None:
        self._judge, self._witnessed, self._signed = judge, log.witnessed, log.signed
        self._lag = log.lag
        self._of_witnessed = search
        self._of_signed = search if log.signed is log.witnessed else search.move_to(log.signed)

    def judge_copy(self) -> Outcome:
        """Return the verdict on the witnessed part, with what the later entries have against the model."""
        outcome = self._judge(self._of_witnessed.find)
        is_refused = isinstance(outcome, VerificationError) and outcome.status == REFUSED
        if self._lag is not None and not is_refused:
            return VerificationError(UNDETERMINED, [Reason(self._lag.code, self._lag.fact, self._lag.next_step)])
        if self._signed is self._witnessed:
            return outcome
        later = self._judge(self._of_signed.find)
        if isinstance(later, VerificationError):
            return outcome if later.status != REFUSED and isinstance(outcome, VerificationError) else later
        if isinstance(outcome, VerificationError):
            return outcome

        # Both accept, but the whole log may do so only because an unwitnessed entry overrides or replaces another.
        found = list(later[0].objections)
        for earlier in self._judge_unwitnessed_objections():
            if isinstance(earlier, VerificationError):
                fact = "a later entry allows the model again, but your witnesses have not cosigned that entry yet"
                step = "try again later, and if this persists, ask the log's operator"
                return _add_reason(earlier, earlier.status, Reason("not-witnessed", fact, step))
            found += earlier[0].objections
        candidate, used = outcome
        known = {(each.code, each.indices): each for each in candidate.objections}
        for each in found:
            if each.level is not Level.NOTE:
                known.setdefault((each.code, each.indices), each)
        by_level = sorted(known.values(), key=lambda objection: list(Level).index(objection.level))
        return replace(candidate, objections=by_level), used

    def judge_lagging(self, outcome: Outcome, seen: SeenLog) -> Outcome:
        """Return the verdict from a copy that is shorter than the log that was seen before."""
        signed = self._signed
        sizes = f"this copy of the log has {signed.size:,} items, and this machine has seen {seen.size:,}"
        step = f"use a current node or mirror, or try again later; {seen.restore_step}"
        if isinstance(outcome, VerificationError):
            if not _is_absence(outcome):
                return outcome  # an old copy can still refuse
            fact = f"{sizes}, which may include an approval of this model"
            return _add_reason(outcome, UNDETERMINED, Reason("LIGHT-05", fact, step))
        index = seen.missing_objection
        if index is None and (missing := seen.list_missing_entries()):
            completed = self._judge(self._of_signed.move_to(signed.view(adding=missing)).find)
            index = next((index for index in list_objecting(completed) if index >= signed.size), None)
            if index is None and isinstance(completed, VerificationError):
                return VerificationError(UNDETERMINED, [Reason("LIGHT-05", f"{sizes}, which concern this model", step)])
        if index is None:
            return outcome
        fact = f"{sizes}; the copy lacks the entry at log index {index}, which objects to this model"
        return VerificationError(UNDETERMINED, [Reason("LIGHT-05", fact, step)])

    def _judge_unwitnessed_objections(self) -> list[Outcome]:
        """Return the verdict directly after each unwitnessed entry that can object to the model, in log order."""
        # The verdict on the whole log need not have read such an entry. A later one can hide the source that it objects
        # to, for example by withdrawing the attestation that leads there. So go back through the log, entry by entry.
        outcomes = list[Outcome]()
        last_read = self._signed.size
        for index in sorted(self._list_unwitnessed_objections(), reverse=True):
            if index > last_read:
                continue  # The last verdict read nothing from here on, so the verdict after this entry is the same.
            search = self._of_signed.move_to(self._signed.view(end=index + 1))
            outcome = self._judge(self._find_witnessed_in(search))
            read = {each for store in _list_stores(search) for each in store.loaded}
            if index in read:
                outcomes.append(outcome)
            last_read = max(read, default=-1)
        return outcomes[::-1]

    def _list_unwitnessed_objections(self) -> set[int]:
        """Return the log indices of the unwitnessed entries that can object to a model, whichever model that is."""
        stores = [*_list_stores(self._of_witnessed), *_list_stores(self._of_signed)]
        relied_on = {author for store in stores for author in store.relied_on}
        lookup = self._signed.limit_to(relied_on, omitted=[])
        start = self._witnessed.size
        found = [entry for store in stores for entry in store.loaded.values() if _can_object(entry)]
        for author in [None, *filter(is_publisher, relied_on)]:
            for query in _OBJECTING_QUERIES:
                found += _read_from(lookup, replace(query, author=author, members_only=author is None), start)
        return {entry.index for entry in found if entry.index >= start}

    def _find_witnessed_in(self, search: LogSearch) -> Find:
        """Return a search in which only witnessed releases and pins can approve the model."""

        def find(wanted: Wanted, demands: Requirements) -> Evidence:
            evidence = search.find(wanted, demands)
            kept = [each for each in evidence.candidates if each.attestation.index < self._witnessed.size]
            return replace(evidence, candidates=kept) if kept else self._of_witnessed.find(wanted, demands)

        return find


def _is_absence(failure: VerificationError) -> bool:
    """Return whether a model was refused because no release or pin of it was found."""
    return failure.status == REFUSED and failure.release is None and failure.pin is None


def _list_stores(search: LogSearch) -> list[VerdictStore]:
    return [evidence.store for evidence in search.found if evidence.store is not None]


def _can_object(entry: Entry) -> bool:
    return entry.type in _OBJECTING_TYPES or entry.type.startswith(WITHDRAWAL_PREFIX)


def _read_from(lookup: Lookup, query: Query, start: int) -> list[Entry]:
    """Return a query's matches in the entry bundles from a log index on."""
    bundles = set(range(start // TILE_WIDTH, (lookup.size - 1) // TILE_WIDTH + 1))
    try:
        if len(bundles) > _UNPLANNED_BUNDLES_MAX:
            listed, unindexed = lookup.plan(query)
            bundles &= listed | unindexed
        return lookup.read(query, bundles)
    except OperatingError as error:
        if error.code != "LOOKUP-03":
            raise
        return []  # A publisher's history is too long. The verdict reports that, if the rules need those entries.


def list_objecting(outcome: Outcome) -> Iterable[int]:
    """Return the log indices of the entries that refuse the model or warn of it."""
    found = (
        outcome.objections
        if isinstance(outcome, VerificationError)
        else [objection.to_value() for objection in outcome[0].objections]
    )
    return [index for each in found if each["level"] != Level.NOTE for index in cast("list[int]", each["indices"])]


def _add_reason(failure: VerificationError, status: int, reason: Reason) -> VerificationError:
    return replace_reasons(failure, status, [*failure.reasons, reason])

"""Run the watermark test: check its validity rules, compute the z-score and grade the result (B14 to B18).

Each rule closes a way to produce a false positive. If a rule that the bound depends on fails, no score is computed. If
an input is self-reported, the grade is a lead at most.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple, Protocol, cast

from glasslog.detection.grading import LEAD_BOUND, Grade, count_tries, format_count, format_odds, grade
from glasslog.detection.log_order import check_order
from glasslog.detection.p_value_bound import format_required_z_score, log10_p_bound, required_z_score
from glasslog.detection.publisher_checks import PUBLISHER_RULE, check_trust
from glasslog.detection.watermark.g_value_scoring import correlate, max_z_score
from glasslog.detection.watermark.key_commitment_proof import CaseEntry, VerifiedCase
from glasslog.detection.watermark.multiple_testing import LogCounts, is_for_case, list_tries
from glasslog.detection.watermark.suspect_files import SUSPECT_FILES, check_files
from glasslog.detection.watermark.token_pair_score_table import Table, has_probabilities
from glasslog.encoding.codec import Value
from glasslog.errors import DecodeError
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.examiner_results import GradedFinding, TestedRule, Tries, WeightWatermarkFinding
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.schema import dump_record
from glasslog.predicates.weight_watermark import WeightWatermarkReceipt
from glasslog.text.sentences import say

KEYED_TEXTS = 4.0  # z-score above which the test texts count as watermarked themselves
_BLOCKING_RULES = frozenset({"COINS-01", "COINS-02", "COINS-03", "COINS-04", "COINS-06", "COINS-07", "COINS-32"})
"""The validity rules whose failure stops the watermark test from running."""
_IGNORED_FIELDS = frozenset(
    {"program", "suspects", "evidence", "references"}
)  # plan fields that do not affect the measurement

State = Literal["held", "broken", "unknown"]


@dataclass(frozen=True, slots=True)
class WatermarkInputs:
    """The inputs of a watermark test: a score table, the SHA-256 of its file, and the examiner's own claims.

    ``since`` dates the suspect and ``reference_since`` a third-party reference model (RFC 3339 date or time). ``named``
    is the length of the plan's suspect list if the suspect is on that list, otherwise 0. ``trusted`` has the IDs of
    the publishers that the examiner trusts (PB13).
    """

    table: Table
    digest: bytes
    since: str | None = None
    reference_since: str | None = None
    named: int = 0
    trusted: frozenset[bytes] = frozenset()


class _Declared(Protocol):
    """The examiner's claims that the tests of both watermarks take; see ``WatermarkInputs``."""

    @property
    def since(self) -> str | None: ...
    @property
    def named(self) -> int: ...
    @property
    def trusted(self) -> frozenset[bytes]: ...


class Score(NamedTuple):
    """A measurement's z-score for a key, and the highest that any key could give it."""

    z: float
    most: float = math.inf


class SuspectHistory(NamedTuple):
    """The log's entries about a suspect in order, the one that committed to the measurement, and its check."""

    entries: Sequence[CaseEntry]
    logged: CaseEntry | None
    commitment: TestedRule


@dataclass(frozen=True, slots=True)
class WatermarkResult:
    """The result of a watermark test.

    ``logged`` is the finding that committed to the table. ``lean`` is None if the test could not run.
    """

    outcome: Literal["linked", "not-linked", "inconclusive", "unable"]
    grade: Grade
    rules: tuple[TestedRule, ...]
    says: str
    does_not_show: str
    logged: CaseEntry | None
    lean: Score | None = None
    tries: tuple[Tries, ...] = ()


def evaluate(given: WatermarkInputs, case: VerifiedCase, counted: LogCounts | None) -> WatermarkResult:
    """Test a suspect's score table against the watermark key from a verified case file.

    ``counted`` comes from a full copy of the log. Without it the multiple-testing factor is unknown, and the grade is a
    lead at most.

    Raises:
        ProtocolError: COINS-09 if the table's header is malformed; COINS-14 if the case is of a weight watermark.
    """
    table, use = given.table, case.announced.predicate.use
    suspect = read_digests(table, "suspect")
    history = trace_suspect(suspect, given.digest, case, counted)
    own = [_check_sources(given, case, history.logged, counted), _check_texts(table, case)]
    if SUSPECT_FILES in table.about:  # the examiner ran the model itself
        others = _list_independent(case, history, counted)
        # A publisher's entry proves no date, but it does say which files its release has.
        dating = _find_dating_entry(case, history, counted) or next(iter(others), None)
        own.append(check_files(read_digests(table, SUSPECT_FILES), dating, () if counted is None else counted.models))
    result = judge(given, case, counted, history, own, lambda key: Score(correlate(table, key).z, max_z_score(table)))
    if result.outcome == "unable":
        return result
    if result.outcome != "linked":
        says = say(f"finding.watermark.{result.outcome}", owner=case.owner)
        return replace(result, says=says, does_not_show=say("finding.watermark.does-not-show.nothing"))
    what = say("finding.watermark.model" if result.grade == "evidence" else "finding.watermark.table")
    found = say(f"finding.watermark.leans.{use}", what=what, owner=case.owner)
    says = describe_link(case, result, found, say(f"finding.watermark.so.{use}"))
    last = say("finding.watermark.does-not-show")
    is_weighed = TENSORS in suspect and table.about.get("access") == "weights"
    last += "" if is_weighed else f" {say('finding.watermark.does-not-show.answers')}"
    return replace(result, says=says, does_not_show=last)


def trace_suspect(
    suspect: Mapping[str, bytes], digest: bytes, case: VerifiedCase, counted: LogCounts | None
) -> SuspectHistory:
    """Collect what the case and the log have about a suspect, whose measurement has the SHA-256 ``digest``."""
    known = {
        entry.index: entry
        for entry in case.logged  # a receipt must not date the suspect: the finding would name the recipient
        if _is_about(entry, suspect) and not isinstance(entry.predicate, WeightWatermarkReceipt)
    }
    known |= {} if counted is None else {entry.index: entry for entry in counted.suspect}
    entries = [known[index] for index in sorted(known)]
    return SuspectHistory(entries, *_check_logged(digest, case, entries, counted))


def judge(
    given: _Declared,
    case: VerifiedCase,
    counted: LogCounts | None,
    history: SuspectHistory,
    own: Iterable[TestedRule],
    score: Callable[[bytes], Score | None],
) -> WatermarkResult:
    """Run the checks that both watermarks share, beside a watermark's ``own``, then score the key and grade the result.

    ``score`` returns None if nothing was measured. The caller words every outcome but `unable`.
    """
    (entries, logged, commitment), (secret, drawn) = history, case.rules
    age = _check_age(case, entries, given.since, _find_dating_entry(case, history, counted))
    reveal = _check_reveal(case, entries, counted)
    rules = [commitment, secret, age, reveal, *own, _check_beacon(drawn, case, counted)]
    broken = [rule for rule in rules if rule.state == "broken" and rule.rule in _BLOCKING_RULES]
    lean = None if broken or case.key is None else score(case.key)
    if lean is None:
        says = say("finding.watermark.unable", why=_join(broken) or say("detection.weights.unmeasured"))
        nothing = say("finding.watermark.does-not-show.unable")
        return WatermarkResult("unable", "nothing", tuple(rules), says, nothing, logged)
    tries = list_tries(case, entries, logged, counted, named=given.named)
    count = count_tries(tries)
    rules.append(_check_significance(lean, count, is_counted=counted is not None))
    rules += _check_owner(given.trusted, case, counted)
    rules += check_order([*case.inputs, *([] if logged is None or logged.place is None else [logged.place])])
    log10_bound = log10_p_bound(lean.z, count)
    outcome: Literal["linked", "not-linked", "inconclusive"] = "linked"
    if log10_bound > LEAD_BOUND:
        outcome = "not-linked" if lean.most >= required_z_score(LEAD_BOUND, count) else "inconclusive"
    return WatermarkResult(outcome, grade(outcome, log10_bound, rules), tuple(rules), "", "", logged, lean, tries)


def read_digests(table: Table, name: str) -> Mapping[str, bytes]:
    """Return the digests of a table's field, such as ``suspect``, or an empty mapping if the field is absent.

    Raises:
        DecodeError: COINS-09 if the field is malformed.
    """
    value = table.about.get(name)
    try:
        return {} if value is None else {str(key): bytes.fromhex(digest) for key, digest in value.items()}
    except AttributeError, TypeError, ValueError:
        raise DecodeError("COINS-09", f"the `{name}` field of the score table is not a set of digests") from None


# --- text of the finding ------------------------------------------------------------------------------


def describe_link(case: VerifiedCase, result: WatermarkResult, found: str, conclusion: str) -> str:
    """Describe a positive result: what was ``found``, its bound and assumptions, and if evidence the ``conclusion``."""
    assert result.lean is not None, "a link has a score"
    count = count_tries(result.tries)
    sentences, log10_bound, values = [found], log10_p_bound(result.lean.z, count), {"tries": format_count(count)}
    doubts = [rule for rule in result.rules if rule.state != "held"]
    if doubts:  # the bound depends on these rules
        sentences.append(say("finding.watermark.lead", why=_join(doubts)))
        sentences.append(say("finding.watermark.chance.doubted", odds=format_odds(log10_bound), **values))
    else:
        sentences.append(say("finding.watermark.chance", odds=format_odds(log10_bound), **values))
        lead = say("finding.watermark.lead", why=say("finding.watermark.often"))
        sentences.append(conclusion if result.grade == "evidence" else lead)
    if case.group is not None:
        sentences.append(say("finding.watermark.group", group=case.group))
    if case.beacon is None:
        sentences.append(say("finding.watermark.no-institute"))
    else:
        sentences.append(say("finding.watermark.institute", institute=case.beacon.author, owner=case.owner))
    if result.logged is not None:
        sentences.append(say("finding.watermark.examiner", examiner=result.logged.author))
    return " ".join(sentences)


def _join(rules: Iterable[TestedRule]) -> str:
    return "; ".join(rule.note or rule.rule for rule in rules)


def _rule(code: str, state: State, note: str) -> TestedRule:
    return TestedRule(rule=code, state=state, note=note)


# --- the rules ----------------------------------------------------------------------------------------


def list_owners(case: VerifiedCase, counted: LogCounts | None) -> set[str]:
    """Return the authors that are known not to be independent of the secret's owner."""
    return {case.owner, *case.announced.sponsors, *(() if counted is None else counted.owners)}


def _check_owner(trusted: Collection[bytes], case: VerifiedCase, counted: LogCounts | None) -> tuple[TestedRule, ...]:
    """Check that a publisher who owns the secret is trusted, and stands by its announcement (PB13)."""
    if counted is not None and counted.is_disowned:
        return (_rule(PUBLISHER_RULE, "broken", say("detection.publisher.disowned", name=case.owner)),)
    return check_trust({} if case.publisher is None else {case.publisher: case.owner}, trusted)


def _is_about(entry: CaseEntry, digests: Mapping[str, bytes]) -> bool:
    """Return whether a log entry has the suspect model as a subject; the log indexes entries by subject."""
    return any(digests.get(name) == digest for subject in entry.subjects for name, digest in subject.digest.items())


def _check_logged(
    digest: bytes, case: VerifiedCase, entries: Sequence[CaseEntry], counted: LogCounts | None
) -> tuple[CaseEntry | None, TestedRule]:
    """Find the commitment to the table and check that it precedes the reveal (specs/protocol/watermark.md, B14).

    A later table could be forged with the key. Each commitment covers one table for one secret, or an examiner could
    commit to many and pick the best once the key is known. A publisher's commitment counts only for the very table
    under test, and only if no member committed to it, so that publishers cannot block a member's test (PB13).
    """
    pending = [
        (entry, None if entry.predicate.measurement is None else entry.predicate.measurement.digest.get("sha256"))
        for entry in entries
        if isinstance(entry.predicate, GradedFinding)
        and entry.predicate.outcome == "pending"
        and is_for_case(entry.predicate, case)
    ]
    opened, owners = _find_reveal(case, counted), list_owners(case, counted)
    fixing = [entry for entry, fixed in pending if fixed == digest]
    fixing = [entry for entry in fixing if entry.is_by_member] or fixing
    pending = [pair for pair in pending if pair[0].is_by_member]
    late = [entry for entry in fixing if entry.index >= opened]
    logged = min(
        fixing, key=lambda entry: (entry in late, entry.author in owners, not _is_independent(entry)), default=None
    )
    if logged is None:
        name = "other-table" if pending else "no-table"
        state: State = "broken" if pending else "unknown"
        return None, _rule(
            "COINS-01", state, say(f"finding.watermark.rule.{name}", leaf=pending[0][0].index if pending else 0)
        )
    if logged in late:
        return logged, _rule(
            "COINS-01", "broken", say("finding.watermark.rule.late-table", leaf=logged.index, opened=opened)
        )
    note = say(
        "finding.watermark.rule.table", leaf=logged.index, time=format_timestamp(logged.time), author=logged.author
    )
    return logged, _rule("COINS-01", "held", note)


def _is_independent(entry: CaseEntry) -> bool:
    """Return whether a pending finding declares that none of the suspect's files came from the owner (WW9)."""
    source = entry.predicate.source if isinstance(entry.predicate, WeightWatermarkFinding) else None
    return source is not None and source.independent


def _find_reveal(case: VerifiedCase, counted: LogCounts | None) -> int:
    """Return the log index from which the watermark secret counts as revealed.

    That is its logged reveal or the log size when the case file was made, whichever is earlier.
    """
    return case.size if counted is None or counted.opened is None else min(case.size, counted.opened)


def _list_independent(case: VerifiedCase, history: SuspectHistory, counted: LogCounts | None) -> list[CaseEntry]:
    """Return the attestations of the suspect, other than findings, by neither the owner nor the examiner."""
    accusers = {*list_owners(case, counted), *([] if history.logged is None else [history.logged.author])}
    stated = (entry for entry in history.entries if not isinstance(entry.predicate, GradedFinding))
    return [entry for entry in stated if entry.author not in accusers]


def _find_dating_entry(case: VerifiedCase, history: SuspectHistory, counted: LogCounts | None) -> CaseEntry | None:
    """Return the first independent attestation of the suspect by a member."""
    return next((entry for entry in _list_independent(case, history, counted) if entry.is_by_member), None)


def _check_age(
    case: VerifiedCase, entries: Sequence[CaseEntry], since: str | None, first: CaseEntry | None
) -> TestedRule:
    """Check that the suspect is newer than the key, according to the log or else to the examiner.

    Any entry about the suspect proves that it existed by then. Only ``first``, another member's, shows that it is new.
    """
    born = format_timestamp(case.time)
    if entries and entries[0].index <= case.born:
        note = say(
            "finding.watermark.rule.older", leaf=entries[0].index, time=format_timestamp(entries[0].time), born=born
        )
        return _rule("COINS-03", "broken", note)
    if since is not None:
        known = born[: len(since)]
        state: State = "broken" if since < known else "unknown" if since == known else "held"
        return _rule("COINS-03", state, say(f"finding.watermark.rule.since.{state}", since=since, born=born))
    if first is None:
        return _rule("COINS-03", "unknown", say("finding.watermark.rule.ageless", born=born))
    values = {"author": first.author, "leaf": first.index, "time": format_timestamp(first.time)}
    note = say("finding.watermark.rule.younger", born=born, **values)
    return _rule("COINS-03", "held", note)


def _check_reveal(case: VerifiedCase, entries: Sequence[CaseEntry], counted: LogCounts | None) -> TestedRule:
    """Check that the suspect was logged before the secret was first revealed (specs/protocol/watermark.md, B15)."""
    if counted is None:
        return _rule("COINS-04", "unknown", say("finding.watermark.rule.opening-unseen"))
    if not entries:
        return _rule("COINS-04", "broken", say("finding.watermark.rule.unlogged", size=counted.size))
    first, opened = entries[0].index, _find_reveal(case, counted)
    state: State = "held" if first < opened else "broken"
    note = say(f"finding.watermark.rule.opened.{state}", leaf=first, opened=opened)
    return _rule("COINS-04", state, note)


def _check_sources(
    given: WatermarkInputs, case: VerifiedCase, logged: CaseEntry | None, counted: LogCounts | None
) -> TestedRule:
    """Check that the measurement's inputs predate the key, and that the examiner is not the owner."""
    faults = [say("finding.watermark.rule.unplanned", what=what) for what in _list_unplanned(given.table, case)]
    is_known, known = _check_reference(given, case, counted, list_owners(case, counted))
    return check_examiner(case, logged, counted, faults if is_known else [*faults, known], known)


def check_examiner(
    case: VerifiedCase, logged: CaseEntry | None, counted: LogCounts | None, found: Iterable[str] = (), known: str = ""
) -> TestedRule:
    """Check that an independent member measured. ``found`` are faults of its inputs, and ``known`` ends the note."""
    faults = [*found]
    if logged is not None and logged.author in list_owners(case, counted):
        faults.append(say("finding.watermark.rule.owner-measured", author=logged.author))
    elif logged is not None and not logged.is_by_member:
        faults.append(say("detection.publisher.examiner", name=logged.author))
    if faults:
        return _rule("COINS-05", "broken", "; ".join(faults))
    if logged is None:
        return _rule("COINS-05", "unknown", say("finding.watermark.rule.unknown-examiner"))
    return _rule("COINS-05", "held", f"{say('finding.watermark.rule.planned', author=logged.author)}{known}")


def _check_reference(
    given: WatermarkInputs, case: VerifiedCase, counted: LogCounts | None, owners: Collection[str]
) -> tuple[bool, str]:
    """Check that the reference model is independent of the key, and return the reason.

    An owner could craft a reference that makes any suspect test positive.
    """
    reference = set(read_digests(given.table, "reference").values())
    planned = {digest for resource in case.text_plan.references for digest in (resource.digest or {}).values()}
    if not reference and case.announced.predicate.use != "labels":  # label log-odds need no reference
        return False, say("finding.watermark.rule.reference.none")
    if not reference or not reference.isdisjoint(planned):
        return True, ""
    first = None if counted is None else counted.reference
    if first is not None and first.author not in owners and first.index <= case.announced.ending:
        return True, say("finding.watermark.rule.reference.logged", leaf=first.index)
    since, born = given.reference_since, format_timestamp(case.time)
    if since is not None and since < born[: len(since)] and (first is None or first.author not in owners):
        return True, say("finding.watermark.rule.reference.since", since=since)
    return False, say("finding.watermark.rule.reference.unknown")


def _list_unplanned(table: Table, case: VerifiedCase) -> list[str]:
    """Return the fields in which the plan used for measuring differs from the announced plan."""
    measured = table.about.get("plan")
    if table.layers != case.text_plan.layers:
        return ["layers"]
    if isinstance(measured, str):
        return [] if measured == case.plan_id.hex() else ["plan"]
    if not isinstance(measured, dict):
        return ["plan"]
    fixed, found = cast("dict[str, Any]", _to_json(dump_record(case.plan))), cast("dict[str, Any]", measured)
    return [name for name in sorted({*fixed, *found} - _IGNORED_FIELDS) if fixed.get(name) != found.get(name)]


def _list_replaced_inputs(table: Table, case: VerifiedCase) -> list[str]:
    """Return the departures from the announced plan that rule out a test, because either plan has probabilities (B23).

    Probabilities that were forged with the key make any suspect correlate with it, and no other check can see that.
    """
    if case.text_plan.probabilities is None and not has_probabilities(table):
        return []
    unplanned = _list_unplanned(table, case)
    if unplanned == ["temperature"] and table.about["plan"].get("temperature") == "1":
        return []  # an API accepted no other temperature, which the owner cannot choose
    return unplanned


def _to_json(value: Value) -> object:
    """Convert a CBOR value to its JSON form."""
    if isinstance(value, dict):
        return {str(key): _to_json(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_to_json(item) for item in value]
    return value.hex() if isinstance(value, bytes) else value


def _check_texts(table: Table, case: VerifiedCase) -> TestedRule:
    """Check that the test's inputs are not watermarked themselves, which would cause a false positive."""
    if replaced := _list_replaced_inputs(table, case):
        return _rule("COINS-06", "broken", say("finding.watermark.rule.unplanned", what=", ".join(replaced)))
    if table.texts and case.key is not None:
        z = correlate(table.of_texts(), case.key).z
        state: State = "broken" if z > KEYED_TEXTS else "held"
        return _rule("COINS-06", state, say(f"finding.watermark.rule.texts.{state}", z=f"{z:.1f}"))
    if not _list_unplanned(table, case):
        return _rule("COINS-06", "held", say("finding.watermark.rule.texts.planned"))
    return _rule("COINS-06", "unknown", say("finding.watermark.rule.texts.unknown"))


def _check_beacon(rule: TestedRule, case: VerifiedCase, counted: LogCounts | None) -> TestedRule:
    """Check in the full log that the key uses the beacon operator's first value after the key was announced."""
    if counted is None or case.beacon is None or rule.state == "broken":
        return rule
    named = {"institute": case.beacon.author, "leaf": case.beacon.index}
    if case.beacon.author in counted.sponsors:
        return _rule(
            "COINS-07", "broken", say("detection.publisher.sponsor", sponsor=case.beacon.author, name=case.owner)
        )
    if case.beacon.author in counted.owners:
        return _rule("COINS-07", "broken", say("finding.watermark.rule.own-bytes", **named))
    if case.beacon.index != counted.drawn:
        return _rule("COINS-07", "broken", say("finding.watermark.rule.not-first", **named))
    return _rule("COINS-07", "held", say("finding.watermark.rule.first", **named))


def _check_significance(lean: Score, count: int, *, is_counted: bool) -> TestedRule:
    """Check that the z-score is significant for the multiple-testing factor N, and that N was counted (B17)."""
    is_far = log10_p_bound(lean.z, count) <= LEAD_BOUND
    state: State = "broken" if not is_far else "held" if is_counted else "unknown"
    values = {"z": f"{lean.z:.1f}", "needed": format_required_z_score(LEAD_BOUND, count), "tries": format_count(count)}
    return _rule("COINS-08", state, say(f"finding.watermark.rule.lean.{state}", **values))

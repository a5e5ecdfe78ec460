"""The test of a measured table against an opened secret: every rule, what came out, and what it is worth (B14 to B18).

Each rule stands for somebody innocent whom an easier test accused. Where one is broken that the arithmetic rests on,
nothing is worked out; where something rests on somebody's word, the outcome is a lead.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, cast

from glasslog.codec import Value
from glasslog.dating import show_time
from glasslog.detection.case import Entry, OpenedCase
from glasslog.detection.checking import count_tries, tell_number, tell_odds
from glasslog.detection.coins import Lean, bound, measure_lean, need, reach, tell_need
from glasslog.detection.grading import LEAD_BOUND, Grade, grade
from glasslog.detection.table import Table
from glasslog.detection.tries import Counted, is_look, list_tries
from glasslog.errors import DecodeError
from glasslog.predicates.examining import GradedFinding, TestedRule, Tries
from glasslog.predicates.schema import dump_record
from glasslog.predicates.values import TENSORS
from glasslog.sentences import say

KEYED_TEXTS = 4.0  # standard deviations from which on texts are taken to be written under the coins
_CLEARS = frozenset({"COINS-01", "COINS-02", "COINS-03", "COINS-04", "COINS-06", "COINS-07"})
"""The rules without which there is no test at all."""
_CHANGE_NOTHING = frozenset({"program", "suspects", "evidence", "references"})  # members of a plan, to what is measured

State = Literal["held", "broken", "unknown"]


@dataclass(frozen=True, slots=True)
class Given:
    """What is tested: a table, the SHA-256 of its file, and the examiner's word on what no file says.

    ``since`` is from when the suspect is (RFC 3339, a day or a time), ``reference_since`` from when the reference is,
    which then is not the owner's. ``named``: the suspect is on the list that the plan fixed, which has so many lines.
    """

    table: Table
    digest: bytes
    since: str | None = None
    reference_since: str | None = None
    named: int = 0


@dataclass(frozen=True, slots=True)
class Judged:
    """What came out. ``logged`` is the finding that had fixed the table; without a ``lean`` nothing could be tested."""

    outcome: Literal["linked", "not-linked", "inconclusive", "unable"]
    grade: Grade
    rules: tuple[TestedRule, ...]
    says: str
    does_not_show: str
    logged: Entry | None
    lean: Lean | None = None
    tries: tuple[Tries, ...] = ()


def judge(given: Given, case: OpenedCase, counted: Counted | None) -> Judged:
    """Test a table against the secret of a case.

    ``counted`` is what a whole copy of the log says: without one nobody counts the tries, which leaves a lead at best.

    Raises:
        DecodeError: COINS-09, the table does not say what was measured.
    """
    suspect = read_digests(given.table, "suspect")
    known = {entry.index: entry for entry in case.logged if _is_about(entry, suspect)}
    known |= {} if counted is None else {entry.index: entry for entry in counted.suspect}
    entries = [known[index] for index in sorted(known)]
    owners = {case.owner} if counted is None else counted.owners
    logged, fixed = _check_logged(given.digest, case, entries, counted)
    secret, drawn = case.rules
    rules = [
        fixed,
        secret,
        _check_age(case, entries, given.since, {*owners, *([] if logged is None else [logged.author])}),
        _check_opening(case, entries, counted),
        _check_sources(given, case, logged, counted),
        _check_texts(given.table, case),
        _check_drawn(drawn, case, counted),
    ]
    broken = [one for one in rules if one.state == "broken" and one.rule in _CLEARS]
    if broken or case.key is None:
        says, nothing = say("finding.coins.unable", why=_join(broken)), say("finding.coins.does-not-show.unable")
        return Judged("unable", "nothing", tuple(rules), says, nothing, logged)
    tries = list_tries(case, entries, logged, counted, named=given.named)
    lean, count = measure_lean(given.table, case.key), count_tries(tries)
    log10_bound = bound(lean.z, count)
    rules.append(_check_lean(lean, count, is_counted=counted is not None))
    if log10_bound <= LEAD_BOUND:
        worth = grade("linked", log10_bound, rules)
        says, last = _tell_link(case, rules, worth, log10_bound, count), say("finding.coins.does-not-show")
        says += "" if logged is None else f" {say('finding.coins.examiner', examiner=logged.author)}"
        is_weighed = TENSORS in suspect and given.table.about.get("access") == "weights"
        last += "" if is_weighed else f" {say('finding.coins.does-not-show.answers')}"
        return Judged("linked", worth, tuple(rules), says, last, logged, lean, tries)
    outcome: Literal["not-linked", "inconclusive"]
    outcome = "not-linked" if reach(given.table) >= need(LEAD_BOUND, count) else "inconclusive"
    says, last = say(f"finding.coins.{outcome}", owner=case.owner), say("finding.coins.does-not-show.nothing")
    return Judged(outcome, "nothing", tuple(rules), says, last, logged, lean, tries)


def read_digests(table: Table, name: str) -> Mapping[str, bytes]:
    """Return the digests by which a table knows its suspect or its reference; none where it has no such member.

    Raises:
        DecodeError: COINS-09, there is something else.
    """
    value = table.about.get(name)
    try:
        return {} if value is None else {str(key): bytes.fromhex(digest) for key, digest in value.items()}
    except (AttributeError, TypeError, ValueError):
        raise DecodeError("COINS-09", f"the measured table has no digests as its {name}") from None


# --- what the finding says ----------------------------------------------------------------------------


def _tell_link(case: OpenedCase, rules: Sequence[TestedRule], worth: Grade, log10_bound: float, count: int) -> str:
    """Return what is said of a table that leans far enough: true of a student's student, and of who read answers."""
    use = case.announced.coins.use
    what = say("finding.coins.model" if worth == "evidence" else "finding.coins.table")
    said, values = [say(f"finding.coins.leans.{use}", what=what, owner=case.owner)], {"tries": tell_number(count)}
    doubts = [one for one in rules if one.state != "held"]
    if doubts:  # on which the bound rests
        said.append(say("finding.coins.lead", why=_join(doubts)))
        said.append(say("finding.coins.chance.doubted", odds=tell_odds(log10_bound), **values))
    else:
        said.append(say("finding.coins.chance", odds=tell_odds(log10_bound), **values))
        lead = say("finding.coins.lead", why=say("finding.coins.often"))
        said.append(say(f"finding.coins.so.{use}") if worth == "evidence" else lead)
    if case.group is not None:
        said.append(say("finding.coins.group", group=case.group))
    if case.beacon is None:
        said.append(say("finding.coins.no-institute"))
    else:
        said.append(say("finding.coins.institute", institute=case.beacon.author, owner=case.owner))
    return " ".join(said)


def _join(rules: Iterable[TestedRule]) -> str:
    return "; ".join(one.note or one.rule for one in rules)


def _rule(code: str, state: State, note: str) -> TestedRule:
    return TestedRule(rule=code, state=state, note=note)


# --- the rules ----------------------------------------------------------------------------------------


def _is_about(entry: Entry, digests: Mapping[str, bytes]) -> bool:
    """Say whether an entry has the suspect as its subject, by which a copy of the log finds it and counts it."""
    return any(digests.get(name) == one for subject in entry.subjects for name, one in subject.digest.items())


def _check_logged(
    digest: bytes, case: OpenedCase, entries: Sequence[Entry], counted: Counted | None
) -> tuple[Entry | None, TestedRule]:
    """Find what fixed the table before the secret was opened: else it could be made to lean (specs/coins.md, B14).

    It fixes one table for this secret. Else many could be fixed, and the best be picked once the key is known.
    """
    pending = [
        (one, None if one.said.measurement is None else one.said.measurement.digest.get("sha256"))
        for one in entries
        if isinstance(one.said, GradedFinding) and one.said.outcome == "pending" and is_look(one.said, case)
    ]
    opened, owners = _find_opening(case, counted), {case.owner} if counted is None else counted.owners
    fixing = [one for one, fixed in pending if fixed == digest]
    late = [one for one in fixing if one.index >= opened]
    logged = min(fixing, key=lambda one: (one in late, one.author in owners), default=None)
    if logged is None:
        name = "other-table" if pending else "no-table"
        state: State = "broken" if pending else "unknown"
        return None, _rule(
            "COINS-01", state, say(f"finding.coins.rule.{name}", leaf=pending[0][0].index if pending else 0)
        )
    if logged in late:
        return logged, _rule(
            "COINS-01", "broken", say("finding.coins.rule.late-table", leaf=logged.index, opened=opened)
        )
    note = say("finding.coins.rule.table", leaf=logged.index, time=show_time(logged.time), author=logged.author)
    return logged, _rule("COINS-01", "held", note)


def _find_opening(case: OpenedCase, counted: Counted | None) -> int:
    """Return from which log index on the secret counts as open: by what the log shows, or since the case was made."""
    return case.size if counted is None or counted.opened is None else min(case.size, counted.opened)


def _check_age(case: OpenedCase, entries: Sequence[Entry], since: str | None, accusers: Collection[str]) -> TestedRule:
    """Check that the suspect is younger than the key: by the log, and where that is silent by the examiner's word.

    Whatever is said of it shows that it was there. That it was not there before, only others than its accusers show.
    """
    born = show_time(case.time)
    if entries and entries[0].index <= case.born:
        note = say("finding.coins.rule.older", leaf=entries[0].index, time=show_time(entries[0].time), born=born)
        return _rule("COINS-03", "broken", note)
    stated = (one for one in entries if not isinstance(one.said, GradedFinding))
    first = next((one for one in stated if one.author not in accusers), None)
    if since is not None:
        known = born[: len(since)]
        state: State = "broken" if since < known else "unknown" if since == known else "held"
        return _rule("COINS-03", state, say(f"finding.coins.rule.since.{state}", since=since, born=born))
    if first is None:
        return _rule("COINS-03", "unknown", say("finding.coins.rule.ageless", born=born))
    values = {"author": first.author, "leaf": first.index, "time": show_time(first.time)}
    note = say("finding.coins.rule.younger", born=born, **values)
    return _rule("COINS-03", "held", note)


def _check_opening(case: OpenedCase, entries: Sequence[Entry], counted: Counted | None) -> TestedRule:
    """Check that the suspect was in the log before the secret was opened to anybody (specs/coins.md, B15)."""
    if counted is None:
        return _rule("COINS-04", "unknown", say("finding.coins.rule.opening-unseen"))
    if not entries:
        return _rule("COINS-04", "broken", say("finding.coins.rule.unlogged", size=counted.size))
    first, opened = entries[0].index, _find_opening(case, counted)
    state: State = "held" if first < opened else "broken"
    note = say(f"finding.coins.rule.opened.{state}", leaf=first, opened=opened)
    return _rule("COINS-04", state, note)


def _check_sources(given: Given, case: OpenedCase, logged: Entry | None, counted: Counted | None) -> TestedRule:
    """Check that what was measured with is older than the key, and that not the owner alone measured."""
    owners = {case.owner} if counted is None else counted.owners
    faults = [say("finding.coins.rule.unplanned", what=what) for what in _list_unplanned(given.table, case)]
    is_known, known = _judge_reference(given, case, counted, owners)
    if not is_known:
        faults.append(known)
    if logged is not None and logged.author in owners:
        faults.append(say("finding.coins.rule.owner-measured", author=logged.author))
    if faults:
        return _rule("COINS-05", "broken", "; ".join(faults))
    if logged is None:
        return _rule("COINS-05", "unknown", say("finding.coins.rule.unknown-examiner"))
    return _rule("COINS-05", "held", f"{say('finding.coins.rule.planned', author=logged.author)}{known}")


def _judge_reference(
    given: Given, case: OpenedCase, counted: Counted | None, owners: Collection[str]
) -> tuple[bool, str]:
    """Say whether a reference owes nothing to the key, and why: one that its owner prepares convicts everybody."""
    reference = set(read_digests(given.table, "reference").values())
    planned = {digest for one in case.plan.references for digest in (one.digest or {}).values()}
    if not reference and case.announced.coins.use != "labels":  # whose log-odds can stand alone
        return False, say("finding.coins.rule.reference.none")
    if not reference or not reference.isdisjoint(planned):
        return True, ""
    first = None if counted is None else counted.reference
    if first is not None and first.author not in owners and first.index <= case.announced.ending:
        return True, say("finding.coins.rule.reference.logged", leaf=first.index)
    since, born = given.reference_since, show_time(case.time)
    if since is not None and since < born[: len(since)] and (first is None or first.author not in owners):
        return True, say("finding.coins.rule.reference.since", since=since)
    return False, say("finding.coins.rule.reference.unknown")


def _list_unplanned(table: Table, case: OpenedCase) -> list[str]:
    """Return the members of a plan in which the measured one differs from the one that the secret names."""
    measured = table.about.get("plan")
    if table.layers != case.plan.layers:
        return ["layers"]
    if isinstance(measured, str):
        return [] if measured == case.plan_id.hex() else ["plan"]
    if not isinstance(measured, dict):
        return ["plan"]
    fixed, found = cast("dict[str, Any]", _plain(dump_record(case.plan))), cast("dict[str, Any]", measured)
    return [name for name in sorted({*fixed, *found} - _CHANGE_NOTHING) if fixed.get(name) != found.get(name)]


def _plain(value: Value) -> object:
    """Return a value as JSON has it."""
    if isinstance(value, dict):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_plain(item) for item in value]
    return value.hex() if isinstance(value, bytes) else value


def _check_texts(table: Table, case: OpenedCase) -> TestedRule:
    """Check that the test texts do not lean to the coins themselves: a suspect would follow them, and be accused."""
    if table.texts and case.key is not None:
        z = measure_lean(table.of_texts(), case.key).z
        state: State = "broken" if z > KEYED_TEXTS else "held"
        return _rule("COINS-06", state, say(f"finding.coins.rule.texts.{state}", z=f"{z:.1f}"))
    if not _list_unplanned(table, case):
        return _rule("COINS-06", "held", say("finding.coins.rule.texts.planned"))
    return _rule("COINS-06", "unknown", say("finding.coins.rule.texts.unknown"))


def _check_drawn(rule: TestedRule, case: OpenedCase, counted: Counted | None) -> TestedRule:
    """Look in the whole log for what a case can only suggest: that the institute drew no other bytes before these."""
    if counted is None or case.beacon is None or rule.state == "broken":
        return rule
    named = {"institute": case.beacon.author, "leaf": case.beacon.index}
    if case.beacon.author in counted.owners:
        return _rule("COINS-07", "broken", say("finding.coins.rule.own-bytes", **named))
    if case.beacon.index != counted.drawn:
        return _rule("COINS-07", "broken", say("finding.coins.rule.not-first", **named))
    return _rule("COINS-07", "held", say("finding.coins.rule.first", **named))


def _check_lean(lean: Lean, count: int, *, is_counted: bool) -> TestedRule:
    """Check that the table leans far enough for N tries, and that they were counted (specs/coins.md, B17)."""
    is_far = bound(lean.z, count) <= LEAD_BOUND
    state: State = "broken" if not is_far else "held" if is_counted else "unknown"
    values = {"z": f"{lean.z:.1f}", "needed": tell_need(LEAD_BOUND, count), "tries": tell_number(count)}
    return _rule("COINS-08", state, say(f"finding.coins.rule.lean.{state}", **values))

"""``glasslog coins open`` and ``coins test``: a secret opened for one case, and a measured table held against it."""

from __future__ import annotations

import re
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.audit import Verdict
from glasslog.bundle.disclosure import fits, open_bundle
from glasslog.bundle.form import BUNDLE_BYTES_MAX
from glasslog.bundle.making import make_dated_bundle
from glasslog.claims import Claims
from glasslog.claims.coins import count, find_case
from glasslog.dating import show_time
from glasslog.detection.case import CASE_BYTES_MAX, Case, OpenedCase, read_logged
from glasslog.detection.case import open_case as read_case
from glasslog.detection.checking import count_tries, tell_number, tell_odds
from glasslog.detection.coins import bound, measure_lean, need, tell_need
from glasslog.detection.finding import make_finding
from glasslog.detection.grading import EVIDENCE_BOUND, LEAD_BOUND
from glasslog.detection.judging import Given, Judged, judge, read_digests
from glasslog.detection.table import TABLE_BYTES_MAX, Table
from glasslog.detection.tries import KEYS, SUSPECTS, Counted
from glasslog.predicates.examining import GradedFinding, TestedRule
from glasslog.predicates.values import Organisation, is_date
from glasslog.sealing.openings import OPENINGS_BYTES_MAX, decode_openings, select_opening
from glasslog.sentences import say
from glasslog_api.identifying import Digests
from glasslog_cli.lab.emit import Destination, check_destination, emit_tested, with_destination
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import run_audit
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files import read_small, write_private
from glasslog_host.texts import quote
from glasslog_lab.coins.key import ServingKey
from glasslog_reader.auditing.auditor import open_auditor
from glasslog_reader.files import about_file, load_policy
from glasslog_reader.sources import open_source
from glasslog_reader.sources.reader import SourceReader
from glasslog_reader.throwing import Thrown, throw

EXIT_UNTESTED, EXIT_LEAD, EXIT_NOTHING = 1, 3, 4
_LIST_BYTES_MAX = 16 << 20
_ID = re.compile("[0-9a-f]{64}")
_SINCE = re.compile(r"([0-9]{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12][0-9]|3[01]))(?:T[0-2][0-9]:[0-5][0-9]:[0-5][0-9]Z)?")
_MARKS = {"held": "held", "broken": "BROKEN", "unknown": "unknown"}

PolicyPath = Annotated[Path, typer.Option(help=POLICY_HELP)]


def open_case(
    coins: Annotated[
        str, typer.Argument(metavar="KEYFILE|ID", help="The key that you served with, or its `coins` statement's id.")
    ],
    log: Annotated[str, typer.Option("--in", metavar="PATH|URL", help=LOG_HELP)],
    policy: PolicyPath,
    opening: Annotated[
        Path, typer.Option(help="What opens the sealed secret: `glasslog opening` writes it, as `coins new` said.")
    ],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the case.")],
    unlogged: Annotated[
        bool, typer.Option("--unlogged", help="Open it though the log has no measurement by its plan in the clear.")
    ] = False,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Open a secret, once a suspect's measurement is in the log: write the case, a file for whoever tests the suspect.

    The case proves plan, secret and key, offline. From then on the secret tests only suspects that are in the log
    already: change the key that you serve with.
    """
    announced = bytes.fromhex(coins) if _ID.fullmatch(coins) else ServingKey.read(Path(coins)).coins
    with about_file(opening, "name what `glasslog opening` wrote for the secret's entry in your vault"):
        opens = select_opening(decode_openings(read_small(opening, OPENINGS_BYTES_MAX)), None)
    trusted = load_policy(policy)
    with _hear(log, policy) as claims, open_source(log) as source:
        reader = SourceReader(source)
        places = find_case(claims, announced, lambda at: fits(make_dated_bundle(reader, at), opens))
    if not places.logged and not unlogged:
        refuse("COINS-17", f"{log} has no pending finding by the plan of this secret")
    with open_source(log) as source:
        reader = SourceReader(source)
        with about_file(opening, f"write it for the entry that log index {places.secret} is of"):
            secret = open_bundle(make_dated_bundle(reader, places.secret), opens)
        plan, stated = (make_dated_bundle(reader, index) for index in (places.plan, places.coins))
        drawn, logged = (
            tuple([make_dated_bundle(reader, at) for at in some]) for some in (places.drawn, places.logged)
        )
    case = Case(plan, stated, secret, drawn, logged)
    broken = [rule for rule in read_case(case, trusted).rules if rule.state == "broken"]
    if broken:
        refuse(broken[0].rule, broken[0].note or "")
    write_private(output, case.encode())
    if json:
        print_json({"case": str(output), "coins": announced.hex(), "logged": list(places.logged)})
        return
    step = spell_command("coins", "test", "TABLE", opened=output, log=log, policy=policy)
    print_line(f"{output}: whoever has it can read the secret, and work its key out")
    print_line("It tests only suspects that are in the log by now. Change the key that you serve with today")
    print_line(f"Next: {step}, where TABLE is what was measured")


def look(
    table: Annotated[Path, typer.Argument(help="What `glasslog coins measure` wrote.")],
    key: Annotated[Path, typer.Option(metavar="KEYFILE", help="The key that you serve with.")],
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """See at home whether a suspect leans to your own key: it opens no secret, and shows others nothing.

    Status: 0 far enough for evidence, 3 far enough for a lead, 4 not far enough.
    """
    served = ServingKey.read(key)
    with about_file(table):
        measured = Table.decode(read_small(table, TABLE_BYTES_MAX))
    if measured.layers != served.layers:
        fact = f"{table} is for {measured.layers} coins a pair, and {key} gives {served.layers}"
        refuse("COINS-18", fact, "name the key whose plan the table was measured by")
    z = measure_lean(measured, served.key).z
    tries = SUSPECTS if served.institute is not None else SUSPECTS * KEYS
    takes = {"evidence": need(EVIDENCE_BOUND, tries), "lead": need(LEAD_BOUND, tries)}
    found = next((grade for grade, least in takes.items() if z >= least), "nothing")
    if json:
        print_json({"z": z, "takes": takes, "would_be": found})
    else:
        evidence, lead = (tell_need(least, tries) for least in (EVIDENCE_BOUND, LEAD_BOUND))
        print_line(f"z {z:.2f} standard deviations; {evidence} would be evidence, {lead} a lead")
        print_line(say(f"finding.coins.look.{found}"))
    raise typer.Exit({"evidence": 0, "lead": EXIT_LEAD, "nothing": EXIT_NOTHING}[found])


@contextmanager
def _hear(log: str, policy: Path, at: int | None = None) -> Generator[Claims]:
    """Audit a copy of a log, and give what its authors stated.

    Raises:
        OperatingError: COINS-16, it is not intact, or no height ends at that size; otherwise as ``run_audit``.
    """
    with open_auditor(log=log) as auditor:
        claims = auditor.claims(at)
        report, _ = run_audit(log, policy, (), claims, auditor=auditor)
        if report.verdict is not Verdict.INTACT:
            refuse("COINS-16", f"{log} is not intact: {report.sentence}", spell_command("audit", log, policy=policy))
        if at is not None and claims.size != at:
            refuse("COINS-16", f"no height of {log} ends at size {at}", f"the last one before it ends at {claims.size}")
        yield claims


# --- testing ------------------------------------------------------------------------------------------


@with_destination
def judge_table(  # noqa: PLR0913 - a command's options
    *,
    table: Annotated[Path, typer.Argument(help="What `glasslog coins measure` wrote.")],
    opened: Annotated[Path, typer.Option(metavar="CASE", help="The case: the owner's `glasslog coins open` wrote it.")],
    policy: PolicyPath,
    log: Annotated[
        str | None, typer.Option("--in", metavar="PATH|URL", help=f"{LOG_HELP} Without one nobody counts the tries.")
    ] = None,
    at: Annotated[int | None, typer.Option(metavar="SIZE", help="With --in: as of this size of the log.")] = None,
    pending: Annotated[
        Path | None, typer.Option(metavar="BUNDLE", help="A sealed `pending` finding of this table, opened.")
    ] = None,
    suspect_since: Annotated[
        str | None,
        typer.Option(
            metavar="DATE", help="Since when there is the suspect, if no log says it: your word, and printed as that."
        ),
    ] = None,
    reference_since: Annotated[
        str | None,
        typer.Option(
            metavar="DATE",
            help="Since when there is the reference, if the plan lacks it. You also say that it is not the owner's.",
        ),
    ] = None,
    suspects: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The list that the plan fixed, if the suspect is on it.")
    ] = None,
    examiner: Annotated[
        str | None, typer.Option(metavar="NAME", help="Who examines; left out: who logged the table.")
    ] = None,
    to: Destination,
) -> None:
    """Work out from files whether a suspect leans to an opened secret, how often chance does that, and what it shows.

    The finding is stated where -o, --spool or --node say so, or their variables. Status: 0 evidence, 1 it cannot be
    tested since a rule is broken, 2 something is missing, 3 a lead, 4 nothing found.
    """
    check_destination(to)
    trusted = load_policy(policy)
    data = read_small(table, TABLE_BYTES_MAX)
    with about_file(table):
        since = _read_since("--suspect-since", suspect_since), _read_since("--reference-since", reference_since)
        given = Given(Table.decode(data), sha256(data).digest(), *since)
        known = read_digests(given.table, "suspect"), read_digests(given.table, "reference")
    with about_file(opened):
        case = read_case(Case.decode(read_small(opened, CASE_BYTES_MAX)), trusted)
    if pending is not None:
        with about_file(pending):
            case = read_logged(read_small(pending, BUNDLE_BYTES_MAX), trusted, case)
    if suspects is not None:
        given = replace(given, named=_check_list(suspects, case))
    judged = judge(given, case, None if log is None else _count(log, policy, at, case, *known))
    tested = _Tested(given, case, judged, None if judged.lean is None else throw(given.table, judged.lean.z))
    _tell(tested, examiner, to, policy)
    found = {"evidence": 0, "lead": EXIT_LEAD, "nothing": EXIT_NOTHING}[judged.grade]
    raise typer.Exit(EXIT_UNTESTED if judged.outcome == "unable" else found)


def _read_since(option: str, text: str | None) -> str | None:
    found = None if text is None else _SINCE.fullmatch(text)
    if text is not None and (found is None or not is_date(found[1])):
        step = "write a day as 2027-01-31, or a time as 2027-01-31T12:00:00Z"
        refuse("COINS-18", f"{option} {text} is no date", step)
    return text


def _check_list(path: Path, case: OpenedCase) -> int:
    """Return how many lines the plan's list has after the salt, at least one."""
    fixed = None if case.plan.suspects is None else case.plan.suspects.list.digest.get("sha256")
    if fixed is None:
        refuse("COINS-18", "the plan fixed no list of suspects", "leave --suspects out")
    data = read_small(path, _LIST_BYTES_MAX)
    if sha256(data).digest() != fixed:
        refuse("COINS-18", f"{path} is not the list that the plan fixed", "name the very file, or leave --suspects out")
    return max(1, sum(bool(line.strip()) for line in data.splitlines()) - 1)


def _count(log: str, policy: Path, at: int | None, case: OpenedCase, suspect: Digests, reference: Digests) -> Counted:
    """Return what a copy of the log says, which has to be the case's and as new as that."""
    with _hear(log, policy, at) as claims:
        genesis = None if claims.membership is None else claims.membership.genesis_hash
        if genesis != case.genesis_hash:
            refuse("COINS-16", f"{log} is another log than the case's", "name a copy of the log that the case is from")
        least = max([case.size, *[entry.index + 1 for entry in case.logged]])
        if claims.size < least:
            refuse("COINS-16", f"{log} ends at size {claims.size}, and the case is of size {least}")
        return count(claims, case, suspect, reference)


@dataclass(frozen=True, slots=True)
class _Tested:
    given: Given
    case: OpenedCase
    judged: Judged
    thrown: Thrown | None

    def to_value(self) -> dict[str, Any]:
        """Return what came out as members of a JSON object."""
        judged, thrown = self.judged, self.thrown
        value: dict[str, Any] = {
            "outcome": judged.outcome, "grade": judged.grade, "says": judged.says,
            "does_not_show": judged.does_not_show, "owner": self.case.owner, "key_since": show_time(self.case.time),
            "rules": [{"rule": one.rule, "state": one.state, "note": one.note} for one in judged.rules],
        }  # fmt: skip
        if judged.lean is None or thrown is None:
            return value
        tries = count_tries(judged.tries)
        return value | {
            "z": judged.lean.z, "log10_bound": bound(judged.lean.z, tries), "tries": tries,
            "factors": [{"what": one.what, "count": int(one.count), "note": one.note} for one in judged.tries],
            "fresh_keys": {"count": thrown.count, "as_far": thrown.as_far, "mean": thrown.mean,
                           "deviation": thrown.deviation, "largest": thrown.largest},
        }  # fmt: skip

    def lines(self) -> list[str]:
        """Return what came out for people."""
        judged = self.judged
        headline = {"evidence": "EVIDENCE", "lead": "A LEAD", "nothing": "NOTHING FOUND"}[judged.grade]
        lines = ["UNABLE to test" if judged.outcome == "unable" else headline, judged.says, judged.does_not_show]
        lines.append(self._tell_suspect())
        lines += self._tell_lean()
        lines += [f"  {_mark(one):<9}{one.rule}  {one.note}" for one in judged.rules]
        return lines

    def _tell_suspect(self) -> str:
        """Return by what the suspect is known, and what the log calls it."""
        known = ", ".join(
            f"{name}:{digest.hex()}" for name, digest in read_digests(self.given.table, "suspect").items()
        )
        logged = self.judged.logged
        named = logged.subjects[0].name if logged and logged.subjects else ""
        return f"  suspect  {known}" + (f" ({quote(named)})" if named else "")

    def _tell_lean(self) -> list[str]:
        judged, thrown = self.judged, self.thrown
        if judged.lean is None or thrown is None:
            return []
        z, tries = judged.lean.z, count_tries(judged.tries)
        log10_bound = bound(z, tries)
        chance = f"at most once in {tell_odds(log10_bound)}" if log10_bound < -1 else "often"
        if judged.outcome == "linked" and any(one.state != "held" for one in judged.rules):
            chance += ", if every rule had held"
        usual = f"on average they lean {round(thrown.mean, 2) + 0.0:+.2f}, with a deviation of {thrown.deviation:.2f}"
        return [
            f"  z        {z:.2f} standard deviations; evidence takes {tell_need(EVIDENCE_BOUND, tries)}",
            f"  tries    {tell_number(tries)}",
            *(f"           {int(one.count):>13,}  {one.what}: {one.note}" for one in judged.tries),
            f"  chance   leans as far {chance}",
            f"  check    {thrown.as_far:,} of {thrown.count:,} fresh keys lean as far; {usual}",
        ]


def _mark(one: TestedRule) -> str:
    """Return how a rule came out. That a table leans too little is an outcome, and nobody's fault."""
    return "not met" if (one.rule, one.state) == ("COINS-08", "broken") else _MARKS[one.state]


def _tell(tested: _Tested, examiner: str | None, to: Destination, policy: Path) -> None:
    """Print what came out, and state the finding where it is to go."""
    logged = None if tested.judged.logged is None else tested.judged.logged.said
    by = Organisation(name=examiner) if examiner else logged.examiner if isinstance(logged, GradedFinding) else None
    if by is None and to.is_named:
        refuse("COINS-18", "nothing says who examined", "name yourself with --examiner")
    with as_operating():
        finding = None if by is None else make_finding(tested.given, tested.case, tested.judged, by)
    emit_tested(tested, finding, to, describe_policy(policy))

"""``glasslog watermark precheck``, ``reveal`` and ``test``: test a suspect's measurement for a watermark."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Collection, Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog.audit import Verdict
from glasslog.bundle.disclosure import fits, open_bundle
from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
from glasslog.claims import Claims
from glasslog.claims.disputes.watermark_test_inputs import count_attempts, find_case, prove_entry
from glasslog.detection.grading import EVIDENCE_BOUND, LEAD_BOUND, count_tries, format_count, format_odds
from glasslog.detection.p_value_bound import format_required_z_score, log10_p_bound, required_z_score
from glasslog.detection.watermark.finding import make_finding
from glasslog.detection.watermark.g_value_scoring import correlate
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, WatermarkResult, evaluate, read_digests
from glasslog.detection.watermark.key_commitment_proof import (
    CASE_BYTES_MAX,
    LOGGED_MAX,
    CaseFile,
    VerifiedCase,
    add_entry,
)
from glasslog.detection.watermark.key_commitment_proof import open_case as read_case
from glasslog.detection.watermark.multiple_testing import KEYS, SUSPECTS, LogCounts
from glasslog.detection.watermark.token_pair_score_table import TABLE_BYTES_MAX, Table
from glasslog.detection.watermark.weight_testing import WeightInputs, evaluate_weights, make_weight_finding
from glasslog.encoding.statement import Statement
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.examiner_results import GradedFinding, TestedRule
from glasslog.predicates.field_types import TENSORS, Organisation, is_date
from glasslog.sealing.commitments import Opening
from glasslog.sealing.openings import OPENINGS_BYTES_MAX, decode_openings, select_opening
from glasslog.text.sentences import say
from glasslog.trust.policy import select_validators
from glasslog_api.model_argument_resolution import Digests
from glasslog_cli.attest.destination import Destination, check_destination, emit_test_result, with_finding_destination
from glasslog_cli.audit.command import show_audit_progress
from glasslog_cli.options import LOG_HELP, POLICY_HELP, JsonFlag, LogOption, with_headings
from glasslog_cli.output import print_json, print_line, print_lines, print_result
from glasslog_cli.trusted_publishers import TrustedIds, read_trusted_ids
from glasslog_cli.watermark import trace_weights
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small, write_private
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_reader.log_view import LogView
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.trust_files import about_file, load_policy
from glasslog_reader.watermark_null_distribution import NullDistribution, sample_null_distribution
from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles

if TYPE_CHECKING:
    from glasslog_lab.detection.weight_watermark.copy_setup import CopySetup

EXIT_UNTESTED, EXIT_LEAD, EXIT_NOTHING = 1, 3, 4
_STATUSES = {"evidence": 0, "lead": EXIT_LEAD, "nothing": EXIT_NOTHING, None: EXIT_UNTESTED}
_ID = re.compile("[0-9a-f]{64}")
_SINCE = re.compile(r"([0-9]{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12][0-9]|3[01]))(?:T[0-2][0-9]:[0-5][0-9]:[0-5][0-9]Z)?")
_CHECK_LABELS = {"held": "passed", "broken": "FAILED", "unknown": "unknown"}

PolicyPath = Annotated[Path, typer.Option(help=POLICY_HELP)]
_CopiesOption = Annotated[
    Path | None, typer.Option(metavar="FOLDER", help="For a weight watermark: the vault of `glasslog watermark copy`.")
]


def reveal(  # noqa: PLR0913 - a command's options
    *,
    watermark: Annotated[
        str,
        typer.Argument(
            metavar="KEYFILE|ID|RECIPIENT",
            help="Your watermark key, the id of the attestation that announced it, or with --vault a copy's recipient.",
        ),
    ],
    log: LogOption,
    policy: PolicyPath,
    opening: Annotated[
        Path | None,
        typer.Option(
            help="The file that reveals the secret, from the `glasslog vault reveal` command that `watermark "
            "init` printed."
        ),
    ] = None,
    vault: _CopiesOption = None,
    receipt: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With --vault: the recipient's receipt, to include in the case.")
    ] = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the case file.")],
    unlogged: Annotated[
        bool, typer.Option("--unlogged", help="Reveal even if the log has no public measurement made with this plan.")
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Reveal a watermark's secret to an examiner, once the suspect's measurement is logged.

    This writes a case file, which proves the test plan, the secret and the key offline. Afterwards the key can test
    only suspects that are already in the log, so switch to a new SynthID-Text key for serving.

    For a weight watermark, give --vault and the copy's recipient, or its id from `glasslog watermark precheck`. The
    case file also reveals that copy's recipient.
    """
    announced, secret_opening, copy = _find_secret(watermark, opening, vault, receipt)
    required = load_policy(policy, witnesses=True)
    trusted = select_validators(required)  # the claims and the proofs below are from the witnessed part of the log
    with _read_claims(log, policy) as (claims, view):
        prove = partial(prove_entry, claims, SourceReader(view.witnessed.source))
        places = find_case(claims, announced, lambda at: fits(prove(at), secret_opening))
        if not places.logged and not unlogged:
            refuse("COINS-17", f"{log} has no measurement that a member logged with this watermark's plan")
        step = f"write the opening for the sealed entry at log index {places.secret}"
        with about_file(opening or Path(str(vault)), step):
            secret = open_bundle(prove(places.secret), secret_opening)
        plan, announcement = prove(places.plan), prove(places.commitment)
        drawn, logged = tuple(map(prove, places.drawn)), tuple(map(prove, places.logged))
        case = CaseFile(plan, announcement, secret, drawn, logged)
        if copy is not None:
            records = trace_weights.open_records(
                copy, receipt, prove, lambda bundles: read_case(replace(case, logged=tuple(bundles)), trusted)
            )
            case = replace(case, logged=(*logged, *records)[-LOGGED_MAX:])
    verified = read_case(case, trusted)
    broken = [rule for rule in verified.rules if rule.state == "broken"]
    if broken:
        refuse(broken[0].rule, broken[0].note or "")
    write_private(output, case.encode())
    if json:
        print_json({"case": str(output), "coins": announced.hex(), "logged": list(places.logged)})
        return
    print_lines(_describe_case(output, verified, copy))
    step = format_command("watermark", "test", "TABLE", case=output, log=log, policy=policy)
    print_line(f"Next: {step}, where TABLE is the suspect's measurement")


def _describe_case(path: Path, case: VerifiedCase, copy: CopySetup | None) -> list[str]:
    if copy is None:
        return [
            f"{path}: anyone who has this file can read the secret and derive the key",
            "The key can now test only suspects that are already in the log. Serve with a new key from today",
        ]
    pending = [entry for entry in case.logged if isinstance(entry.predicate, GradedFinding)][-10:]
    names = ", ".join(f"{quote(entry.subjects[0].name)} (log index {entry.index})" for entry in pending)
    return [
        f"{path}: anyone who has this file can read copy {copy.number}'s recipient, and forge its watermark",
        f"It tests only measurements that are already in the log. The newest public ones are: {names or 'none'}",
    ]


def _find_secret(
    watermark: str, opening: Path | None, vault: Path | None, receipt: Path | None
) -> tuple[bytes, Opening, CopySetup | None]:
    """Return the id of a watermark's announcement, the opening of its secret, and the copy if it marks one."""
    _require_one("opening", opening, vault)
    if receipt is not None and vault is None:
        refuse("COINS-34", "--receipt needs --vault", "leave --receipt out for a text watermark")
    if opening is not None:
        announced = bytes.fromhex(watermark) if _ID.fullmatch(watermark) else ServingKey.read(Path(watermark)).coins
        with about_file(opening, "give the file that `glasslog vault reveal` wrote for the secret"):
            return announced, select_opening(decode_openings(read_small(opening, OPENINGS_BYTES_MAX)), None), None
    from glasslog_lab.detection.weight_watermark.copy_setup import CopySetup
    from glasslog_lab.sealing.vault import Vault

    assert vault is not None, "one of the two is given"
    if _ID.fullmatch(watermark):
        copy = CopySetup.find(Vault.open(vault), bytes.fromhex(watermark))
    else:
        copy = CopySetup.find_by_recipient(Vault.open(vault), watermark)
    return bytes.fromhex(copy.announcement or ""), copy.open_secret(), copy


def _require_one(option: str, for_text: Path | None, vault: Path | None) -> None:
    if (for_text is None) == (vault is None):
        fact = f"neither --{option} nor --vault is given" if vault is None else f"--{option} and --vault are both given"
        refuse("COINS-34", fact, f"give --{option} FILE for a text watermark, or --vault FOLDER for a weight watermark")


def precheck(
    table: Annotated[Path, typer.Argument(help="The suspect's measurement, from `glasslog watermark measure`.")],
    key: Annotated[Path | None, typer.Option(metavar="KEYFILE", help="For a text watermark: your key.")] = None,
    vault: _CopiesOption = None,
    json: JsonFlag = False,
) -> None:
    """Check a measured model for your watermark locally, before you reveal anything.

    This computes the z-score of your SynthID-Text watermark, or of each watermarked copy in your vault. It proves
    nothing to others. The thresholds assume that you announced only that secret, or only the vault's.

    Exit status: 0 strong enough for evidence, 1 no weights could be measured, 3 strong enough for a lead, 4 too weak.
    """
    _require_one("key", key, vault)
    if vault is not None:
        value, lines = trace_weights.screen_copies(table, vault)
        print_result(value, lines, json=json)
        raise typer.Exit(_STATUSES[value["would_be"]])
    if key is None or trace_weights.is_residual_file(table):
        refuse("COINS-34", f"{table} was measured for a weight watermark", "give --vault FOLDER in place of --key")
    served = ServingKey.read(key)
    with about_file(table):
        measured = Table.decode(read_small(table, TABLE_BYTES_MAX))
    if measured.layers != served.layers:
        fact = f"{table} was measured for {measured.layers} watermark layers, but {key} has {served.layers}"
        refuse("COINS-18", fact, "give the key whose plan was used to measure the table")
    z = correlate(measured, served.key).z
    tries = SUSPECTS if served.institute is not None else SUSPECTS * KEYS
    thresholds = {"evidence": required_z_score(EVIDENCE_BOUND, tries), "lead": required_z_score(LEAD_BOUND, tries)}
    found = next((grade for grade, least in thresholds.items() if z >= least), "nothing")
    if json:
        print_json(
            {"z": z, "takes": thresholds, "would_be": found}
            | ({"publisher": served.publisher} if served.publisher else {})
        )
    else:
        evidence, lead = (format_required_z_score(least, tries) for least in (EVIDENCE_BOUND, LEAD_BOUND))
        print_line(f"z = {z:.2f}; evidence needs {evidence}, a lead {lead}")
        print_line(say(f"finding.watermark.look.{found}"))
        if served.publisher is not None:
            print_line(say("detection.publisher.key", id=served.publisher))
    raise typer.Exit(_STATUSES[found])


@contextmanager
def _read_claims(log: str, policy: Path, at: int | None = None) -> Generator[tuple[Claims, LogView]]:
    """Audit a copy of the log, and yield its attestations as of size ``at``.

    Raises:
        OperatingError: COINS-16 if the log is not intact or no height ends at that size; as ``LogView.audit``.
    """
    with LogView(log, policy, progress=show_audit_progress) as view:
        claims, report = view.read_claims(at)
        if report.verdict is not Verdict.INTACT:
            refuse(
                "COINS-16", f"{log} is not intact: {report.sentence}", format_command("audit", log=log, policy=policy)
            )
        if at is not None and claims.size != at:
            refuse(
                "COINS-16",
                f"no height of {log} ends at size {at}",
                f"use {claims.size}, where the previous height ends",
            )
        yield claims, view


# --- testing ------------------------------------------------------------------------------------------


_OpenedOption = Annotated[
    Path,
    typer.Option(
        "--case",
        metavar="CASE",
        help="The case file with the revealed secret, from the owner's `glasslog watermark reveal`.",
    ),
]
_ReferenceSinceOption = Annotated[
    str | None,
    typer.Option(
        metavar="DATE",
        help="When the reference model first existed, if the plan does not list it. You thereby declare that it "
        "is not the watermark owner's model.",
    ),
]


@with_headings({"Suspect and reference": "pending suspect_since reference_since suspects"})
@with_finding_destination
def run_test(  # noqa: PLR0913 - a command's options
    *,
    table: Annotated[Path, typer.Argument(help="The suspect's measurement, from `glasslog watermark measure`.")],
    opened: _OpenedOption,
    policy: PolicyPath,
    log: Annotated[
        str | None,
        typer.Option(
            "--log", metavar="PATH|URL", help=f"{LOG_HELP} Without it the number of attempts is not verified."
        ),
    ] = None,
    at: Annotated[int | None, typer.Option(metavar="SIZE", help="With --log: use the log as of this size.")] = None,
    pending: Annotated[
        Path | None,
        typer.Option(metavar="BUNDLE", help="If the measurement was logged sealed: the proof bundle that reveals it."),
    ] = None,
    suspect_since: Annotated[
        str | None,
        typer.Option(
            metavar="DATE", help="When the suspect first existed, if the log does not say. Reported as unverified."
        ),
    ] = None,
    reference_since: _ReferenceSinceOption = None,
    suspects: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="The list of suspects that the plan committed to, if this suspect is on it."),
    ] = None,
    examiner: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="The organisation that runs the test. Default: the one that logged the measurement."
        ),
    ] = None,
    trust: TrustedIds = None,
    to: Destination,
) -> None:
    """Test whether a suspect was distilled from watermarked outputs, or depends on a watermarked copy of a model.

    The test computes a z-score for the correlation between the suspect's measurement and the watermark key, and bounds
    the probability of such a score by chance (the p-value), corrected for the number of attempts.

    The text watermark's sampling is that of SynthID-Text (Dathathri et al., Nature 2024). glasslog adds the commitment:
    the test also checks that the key, the test plan and the number of attempts were in the log before the suspect
    existed. With -o, --spool or --node the finding is attested.

    Exit status: 0 evidence, 1 not testable because a check failed, 2 missing input, 3 a lead (weaker than evidence), 4
    nothing found.
    """
    check_destination(to)
    case = _read_case(opened, pending, log, policy)
    given = _read_measurement(table, _read_since("--reference-since", reference_since))
    given = replace(given, since=_read_since("--suspect-since", suspect_since), trusted=read_trusted_ids(trust))
    if suspects is not None:
        given = replace(given, named=_check_list(suspects, case))
    tested = _test(given, case, partial(_count_attempts, log, policy, at, case))
    status = _STATUSES[None if tested.judged.outcome == "unable" else tested.judged.grade]
    _report(tested, examiner, to, policy, status)
    raise typer.Exit(status)


def _read_case(path: Path, pending: Path | None, log: str | None, policy: Path) -> VerifiedCase:
    """Verify a case file, and add the bundle of a sealed measurement to it."""
    with about_file(path):
        file = CaseFile.decode(read_small(path, CASE_BYTES_MAX))
    added = [] if pending is None else [read_small(pending, BUNDLE_BYTES_MAX)]
    bundles = [file.plan, file.announcement, file.secret, *file.drawn, *file.logged, *added]
    trusted = load_policy_for_bundles(policy, log, bundles)
    with about_file(path):
        case = read_case(file, trusted)
    if pending is not None:
        with about_file(pending):
            case = add_entry(added[0], trusted, case)
    return case


def _read_measurement(path: Path, reference_since: str | None) -> WatermarkInputs | WeightInputs:
    if trace_weights.is_residual_file(path):
        if reference_since is not None:
            refuse("COINS-34", "--reference-since is for a text watermark", "leave it out")
        return trace_weights.read_weight_inputs(path)
    data = read_small(path, TABLE_BYTES_MAX)
    with about_file(path):
        table = Table.decode(data)
        for name in ("suspect", "reference"):
            read_digests(table, name)
    return WatermarkInputs(table, sha256(data).digest(), reference_since=reference_since)


def _test(
    given: WatermarkInputs | WeightInputs, case: VerifiedCase, count: Callable[[Digests, Digests], LogCounts | None]
) -> _TestResult:
    """Test either kind of measurement. ``count`` takes the digests of the suspect and of the reference."""
    if isinstance(given, WeightInputs):
        counted = count(suspect := {TENSORS: given.suspect}, {})
        with as_operating():
            result = evaluate_weights(given, case, counted)
        attest = partial(make_weight_finding, given, case, result)
        return _TestResult(suspect, case, result.judged, attest, None, *trace_weights.describe_delivery(result))
    known = read_digests(given.table, "suspect")
    counted = count(known, read_digests(given.table, "reference"))
    with as_operating():
        judged = evaluate(given, case, counted)
    thrown = None if judged.lean is None else sample_null_distribution(given.table, judged.lean.z)
    return _TestResult(known, case, judged, partial(make_finding, given, case, judged), thrown)


def _read_since(option: str, text: str | None) -> str | None:
    found = None if text is None else _SINCE.fullmatch(text)
    if text is not None and (found is None or not is_date(found[1])):
        step = "write a day as 2027-01-31, or a time as 2027-01-31T12:00:00Z"
        refuse("COINS-18", f"{option} {text} is not a date", step)
    return text


def _check_list(path: Path, case: VerifiedCase) -> int:
    """Verify the list of suspects against the plan, and return its length without the salt line, at least 1."""
    if case.plan.suspects is None or "sha256" not in case.plan.suspects.list.digest:
        refuse("COINS-18", "the plan has no list of suspects", "leave --suspects out")
    listed = trace_weights.read_suspect_list(path)
    if listed.list.digest["sha256"] != case.plan.suspects.list.digest["sha256"]:
        step = "give exactly that file, or leave out --suspects"
        refuse("COINS-18", f"{path} is not the list that the plan committed to", step)
    return listed.count


def _count_attempts(
    log: str | None, policy: Path, at: int | None, case: VerifiedCase, suspect: Digests, reference: Digests
) -> LogCounts | None:
    """Count the test attempts in a copy of the log, if given. It must be the case file's, and at least as recent."""
    if log is None:
        return None
    with _read_claims(log, policy, at) as (claims, _):
        genesis = None if claims.membership is None else claims.membership.genesis_hash
        if genesis != case.genesis_hash:
            refuse("COINS-16", f"{log} is not the log that the case comes from", "give a copy of the case's log")
        least = max([case.size, *[entry.index + 1 for entry in case.logged]])
        if claims.size < least:
            refuse("COINS-16", f"{log} ends at size {claims.size}, but the case needs size {least}")
        return count_attempts(claims, case, suspect, reference)


@dataclass(frozen=True, slots=True)
class _TestResult:
    """A result with a text watermark's scores for random keys, or a weight watermark's fields and lines on its copy."""

    suspect: Digests
    case: VerifiedCase
    judged: WatermarkResult
    attest: Callable[[Organisation], Statement]
    thrown: NullDistribution | None
    copy: Mapping[str, Any] = field(default_factory=dict[str, Any])
    delivery: Collection[str] = ()

    def to_value(self) -> dict[str, Any]:
        """Return the result as JSON fields."""
        judged, thrown = self.judged, self.thrown
        value: dict[str, Any] = {
            "outcome": judged.outcome,
            "grade": judged.grade,
            "says": judged.says,
            "does_not_show": judged.does_not_show,
            "owner": self.case.owner,
            "key_since": format_timestamp(self.case.time),
            "rules": [{"rule": rule.rule, "state": rule.state, "note": rule.note} for rule in judged.rules],
        }
        value |= {} if self.case.publisher is None else {"publisher": self.case.publisher.hex()}
        value |= self.copy
        if judged.lean is None:
            return value
        tries = count_tries(judged.tries)
        value |= {
            "z": judged.lean.z,
            "log10_bound": log10_p_bound(judged.lean.z, tries),
            "tries": tries,
            "factors": [{"what": row.what, "count": int(row.count), "note": row.note} for row in judged.tries],
        }
        return (
            value
            if thrown is None
            else value
            | {
                "fresh_keys": {
                    "count": thrown.count,
                    "as_far": thrown.as_far,
                    "mean": thrown.mean,
                    "deviation": thrown.deviation,
                    "largest": thrown.largest,
                },
            }
        )

    def lines(self) -> list[str]:
        """Return the result as lines of text."""
        judged = self.judged
        headline = {"evidence": "EVIDENCE", "lead": "A LEAD", "nothing": "NOTHING FOUND"}[judged.grade]
        lines = ["NOT TESTED" if judged.outcome == "unable" else headline, judged.says, *self.delivery]
        lines += [judged.does_not_show, self._describe_suspect()]
        lines += self._describe_score()
        lines += [f"  {_label_check(rule):<9}{rule.rule}  {rule.note}" for rule in judged.rules]
        return lines

    def _describe_suspect(self) -> str:
        """Return the line with the suspect's digests and its name in the log."""
        known = ", ".join(f"{name}:{digest.hex()}" for name, digest in self.suspect.items())
        logged = self.judged.logged
        named = logged.subjects[0].name if logged and logged.subjects else ""
        return f"  suspect  {known}" + (f" ({quote(named)})" if named else "")

    def _describe_score(self) -> list[str]:
        judged, thrown = self.judged, self.thrown
        if judged.lean is None:
            return []
        z, tries = judged.lean.z, count_tries(judged.tries)
        log10_bound = log10_p_bound(z, tries)
        chance = f"at most 1 in {format_odds(log10_bound)}" if log10_bound < -1 else "not significant"
        if self.copy and log10_bound <= -10:  # sentences stop at 1 in 1,000 million (WW12)
            chance = f"at most 10^{math.ceil(log10_bound)}"
        if judged.outcome == "linked" and any(rule.state != "held" for rule in judged.rules):
            chance += ", but only if every check had passed"
        lines = [
            f"  z        {z:.2f} standard deviations; evidence needs {format_required_z_score(EVIDENCE_BOUND, tries)}",
            f"  attempts {format_count(tries)}",
            *(f"           {int(factor.count):>13,}  {factor.what}: {factor.note}" for factor in judged.tries),
            f"  p-value  {chance}",
        ]
        if thrown is None:
            return lines
        spread = f"their mean z is {round(thrown.mean, 2) + 0.0:+.2f}, standard deviation {thrown.deviation:.2f}"
        return [*lines, f"  control  {thrown.as_far:,} of {thrown.count:,} random keys score as high; {spread}"]


def _label_check(rule: TestedRule) -> str:
    """Return a check's label. A score below the threshold is "not met", which is nobody's fault."""
    return "not met" if (rule.rule, rule.state) == ("COINS-08", "broken") else _CHECK_LABELS[rule.state]


def _report(tested: _TestResult, examiner: str | None, to: Destination, policy: Path, status: int) -> None:
    """Print the result, and attest the finding if a destination is given."""
    logged = None if tested.judged.logged is None else tested.judged.logged.predicate
    by = Organisation(name=examiner) if examiner else logged.examiner if isinstance(logged, GradedFinding) else None
    if by is None and to.is_named:
        refuse("COINS-18", "no examiner is given", "add --examiner with your organisation's name")
    with as_operating():
        finding = None if by is None else tested.attest(by)
    emit_test_result(tested, finding, to, describe_policy(policy), status)

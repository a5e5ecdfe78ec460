"""``glasslog model match``: recognise modified copies of weights by their fingerprints (fingerprint.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from glasslog_api.model_argument_resolution import read_model
from glasslog_artifacts.files.locations import as_location
from glasslog_artifacts.progress import show_reading
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_finding_destination
from glasslog_cli.attest.fingerprint import require_numpy
from glasslog_cli.model.local_weights import FollowLinks, Main
from glasslog_cli.options import Indexed, LogOption, PolicyOption, location_argument, location_option
from glasslog_cli.output import format_row, is_output_separate, print_error
from glasslog_cli.trusted_publishers import TrustedIds, read_trusted, select_ids
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small

if TYPE_CHECKING:
    from glasslog.claims import Claims
    from glasslog_lab.detection.fingerprint.attestations import LoggedFingerprint, LoggedFingerprints
    from glasslog_lab.detection.fingerprint.findings import SearchedLog, Suspect
    from glasslog_lab.detection.fingerprint.matrix_comparison import SearchSummary
    from glasslog_lab.detection.fingerprint.model_matching import ModelMatch
    from glasslog_lab.detection.fingerprint.withdrawn_matches import Withdrawals
    from glasslog_reader.log_view import LogView

EXIT_NOT_LINKED = 4
_LABEL_WIDTH = len("identical")


class _Candidates(NamedTuple):
    """A log's attestations and fingerprints. ``committed`` are the fingerprints of the rebuilt weights."""

    claims: Claims
    fingerprints: LoggedFingerprints
    searched: SearchedLog
    committed: set[tuple[str, bytes]]
    status: int


_PublicOption = Annotated[
    list[str] | None,
    location_option(
        "A public model older than the fingerprints, to exclude matches that a shared ancestor explains.",
        metavar="WEIGHTS",
    ),
]
_RebuiltOption = Annotated[
    str | None, location_option("With --run: initial weights that you rebuilt from that run's seed.", metavar="FIRST")
]
_OpenedOption = Annotated[
    list[Path] | None,
    typer.Option("--revealed", metavar="BUNDLE", help="A proof bundle that reveals a sealed fingerprint."),
]


@with_finding_destination
def match_model(  # noqa: PLR0913  Typer's manner: an option is an argument
    *,
    suspect: Annotated[str, location_argument("The weights to examine.")],
    log: LogOption,
    policy: PolicyOption = None,
    public: _PublicOption = None,
    rebuilt: _RebuiltOption = None,
    run: Annotated[
        Path | None,
        typer.Option(metavar="JOURNAL", help="With --rebuilt: the journal of that run, which has its seed."),
    ] = None,
    opened: _OpenedOption = None,
    examiner: Annotated[
        str, typer.Option(help="The organisation that runs the comparison.")
    ] = "the author of this statement",
    trust: TrustedIds = None,
    exhaustive: Annotated[
        bool,
        typer.Option(
            "--exhaustive", help="Compare every fingerprint in full, which is slow. By default a large log is screened."
        ),
    ] = False,
    indexed: Indexed = False,
    verbose: Annotated[
        bool, typer.Option("--verbose", help="Also print each exclusion, the ranking and the counts of matrices.")
    ] = False,
    main: Main = None,
    follow_links: FollowLinks = False,
    to: Destination,
) -> None:
    """Find the logged models that some weights resemble. The result is at most a lead.

    The weights' SimHash (Charikar, 2002) is compared with every fingerprint in the log, also those in pins. With
    --node, --spool or -o, the result is attested as a finding. The closest logged model is named too, which changes no
    finding, and so is each match that was withdrawn.

    Exit status: 0 a match, 1 the log is broken, 2 the log was not read completely, 3 a match in a log that the trust
    policy does not confirm, 4 no match.
    """
    require_numpy()
    from glasslog.predicates.field_types import Organisation
    from glasslog.predicates.schema import dump_record
    from glasslog_artifacts.weights.model_identity import require_tensors
    from glasslog_cli.audit.command import show_audit_progress
    from glasslog_lab.detection.fingerprint.findings import Suspect
    from glasslog_lab.detection.fingerprint.model_matching import match_weights
    from glasslog_reader.log_view import LogView

    check_destination(to)
    with as_operating():
        dump_record(Organisation(name=examiner))  # fail early if a finding cannot hold this name
    with LogView(log, policy, indexed=indexed, progress=partial(show_audit_progress, suggests_index=True)) as view:
        logged = _read_fingerprints(view, opened or (), rebuilt, run, read_trusted(trust))
        examined, *older = (as_location(word, weights_only=True) for word in (suspect, *(public or ())))
        first = None if rebuilt is None else as_location(rebuilt, weights_only=True)
        measured, traced, summary = match_weights(
            examined,
            logged.fingerprints,
            public=older,
            rebuilt=first,
            committed=logged.committed,
            claims=logged.claims,
            exhaustive=exhaustive,
            main=main,
            follow=follow_links,
            show=show_reading,
        )
        subject = Suspect(measured.name, require_tensors(examined, measured), examiner, len(summary.unreadable))
        _report(traced, summary, logged, subject, view, to, verbose=verbose)
    is_linked = any(match.outcome == "linked" for match in traced)
    raise typer.Exit(logged.status if is_linked or logged.status not in (0, 3) else EXIT_NOT_LINKED)


def _report(
    traced: Sequence[ModelMatch],
    summary: SearchSummary,
    logged: _Candidates,
    suspect: Suspect,
    view: LogView,
    to: Destination,
    *,
    verbose: bool,
) -> None:
    """Print the result as text or JSON, and emit its findings unless they would be mixed into the text."""
    from glasslog_lab.detection.fingerprint.closest import find_families
    from glasslog_lab.detection.fingerprint.closest_report import describe_search, describe_unread, to_value
    from glasslog_lab.detection.fingerprint.declared_lineage import DeclaredLineage
    from glasslog_lab.detection.fingerprint.findings import make_findings
    from glasslog_lab.detection.fingerprint.link_conclusions import LinkConclusions
    from glasslog_lab.detection.fingerprint.match_summary import summarise_search
    from glasslog_lab.detection.fingerprint.model_matching import limit_publishers
    from glasslog_lab.detection.fingerprint.withdrawn_matches import describe_withdrawals, find_withdrawals

    searched = replace(logged.searched, screened=summary.screened)
    families, (kept, dropped) = find_families(traced, suspect.root), limit_publishers(traced)
    matches = [match for match in kept if match.matching]
    withdrawals = {match.fingerprint.index: find_withdrawals(logged.claims, match.fingerprint) for match in matches}
    lineage = DeclaredLineage(logged.claims, suspect.root, suspect.name)
    conclusions = LinkConclusions(kept, lineage)
    used, beside = describe_policy(view.policy), dict[str, Any]()
    if to.as_json:
        beside = {
            "trace": [_describe(match, searched, suspect, withdrawals[match.fingerprint.index]) for match in matches],
            "families": [to_value(family) for family in families],
            "matrices": {
                "readable": summary.matrices,
                "matched": summary.matched,
                "incomparable": summary.incomparable,
            },
            "unreadable": suspect.unreadable,
            "screened": summary.screened,
            "trust_policy": used.to_value(),
            **view.describe_limits(),
        }
        extra = {"not_compared": describe_unread(summary), "not_shown": dropped, "notes": list(conclusions.describe())}
        beside |= {name: value for name, value in extra.items() if value}
    else:
        lines = [_describe_result(traced, searched)]
        lines += describe_withdrawals(families, withdrawals, is_whole=searched.is_whole)
        if verbose:
            lines += describe_search(kept, families, searched, summary, dropped)
            lines += [*view.list_limits(), used.line, *conclusions.describe()]
        else:
            rows = summarise_search(kept, families, searched, summary, dropped)
            lines += [format_row(label, text, _LABEL_WIDTH) for label, text in rows]
            lines += [*view.list_limits(), used.line, *conclusions.describe()]
            lines.append(f"{_write_caveat(traced, suspect)} Details: --verbose")
        for line in filter(None, lines):
            print_error(line)
    if to.as_json or to.is_named or is_output_separate():  # scripts read the finding from standard output
        findings = make_findings(kept, searched, suspect, lineage)
        findings += [base.make_finding(suspect.examiner) for base in conclusions.missing]
        view.close()  # the pre-submission check may open the same store
        emit(findings, to, beside=beside)
    else:
        print_error("Next: to attest this result, add --node ADDRESS; to save it, add -o finding.json")


def _describe_result(traced: Sequence[ModelMatch], searched: SearchedLog) -> str:
    """Return the first line of the text, which agrees with the exit status."""
    if any(match.outcome == "linked" for match in traced):
        log = (
            "" if searched.is_confirmed else " in an unconfirmed log" if searched.is_whole else " in a partly read log"
        )
        return f"MATCH{log}: these weights resemble at least one logged model"
    if not searched.is_whole:
        return "UNDETERMINED: the log was not read completely"
    if any(match.matching for match in traced):
        return "NO LEAD: the test cannot tell whether these weights are a copy"
    return "NO MATCH: these weights match none of the fingerprints that were compared"


def _write_caveat(traced: Sequence[ModelMatch], suspect: Suspect) -> str:
    """Return the one thing that a reader must not conclude from this result."""
    if any(match.outcome == "linked" and match.fingerprint.root != suspect.root for match in traced):
        return "A lead is a reason to investigate, not evidence: both models may derive from a third."
    if any(match.outcome == "linked" for match in traced):
        return "A fingerprint does not show who made a model."
    return "This does not rule out copying."


def _read_fingerprints(
    view: LogView,
    opened: Sequence[Path],
    rebuilt: str | None,
    run: Path | None,
    trust: Sequence[str],
) -> _Candidates:
    """Read a log's fingerprints, and what a comparison needs to know about the log."""
    from glasslog.audit import Verdict
    from glasslog.errors import ProofError
    from glasslog.predicates.fingerprint import WeightFingerprint
    from glasslog_lab.detection.fingerprint.attestations import list_fingerprints
    from glasslog_lab.detection.fingerprint.findings import SearchedLog
    from glasslog_lab.detection.fingerprint.model_matching import list_committed
    from glasslog_lab.recorder.journal import read_journal
    from glasslog_reader.trusted_examiners import apply_trust

    log, policy = view.target, view.policy
    with as_operating():  # an invalid bundle must not be reported as a broken log
        shown = {claim.index: claim for claim in [_read_revealed(path, log, policy) for path in opened]}
    if (rebuilt is None) is not (run is None):
        fact = "only one of --rebuilt and --run is given"
        refuse("IMPRINT-03", fact, "give both --rebuilt FIRST and --run JOURNAL, or neither")
    begun = None if rebuilt is None or run is None else (read_model(rebuilt), read_journal(run).chain.start)
    claims, report = view.read_claims(trust=trust)
    if report.verdict is Verdict.BROKEN:
        raise ProofError("IMPRINT-02", f"{log} does not match its authors' signatures")
    claims = apply_trust(claims, trust, report)
    for fingerprint in claims.with_publishers.every(WeightFingerprint) if shown else ():
        shown.pop(fingerprint.index, None)  # this fingerprint was never sealed
    fingerprints = list_fingerprints(claims, shown.values(), select_ids(trust))
    sealed = claims.sealed_entries - len(shown) if report.is_audited else None
    committed = set[tuple[str, bytes]]() if begun is None else list_committed(claims, *begun)
    authors = {fingerprint.index: fingerprint.author for fingerprint in fingerprints.trained}
    searched = SearchedLog(
        report.origin or log,
        report.size,
        report.root,
        report.status == 0,
        authors,
        fingerprints.strange,
        sealed,
        is_whole=not report.is_partial,
    )
    return _Candidates(claims, fingerprints, searched, committed, report.status)


def _read_revealed(path: Path, log: str, policy: Path | None) -> LoggedFingerprint:
    """Verify a bundle and return the sealed fingerprint that it reveals."""
    from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
    from glasslog.bundle.verifier import verify_bundle
    from glasslog.predicates.fingerprint import WeightFingerprint
    from glasslog_lab.detection.fingerprint.attestations import read_logged
    from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles

    if policy is None:
        refuse("VERIFY-02", "--revealed needs --policy to verify the bundle")
    data = read_small(path, BUNDLE_BYTES_MAX)
    shown = verify_bundle(data, load_policy_for_bundles(policy, log, [data]))
    if shown.statement is None or shown.statement["predicateType"] != WeightFingerprint.type_uri():
        refuse("IMPRINT-04", f"{path} does not reveal a fingerprint")
    return read_logged(shown.statement, shown.index, shown.author) or refuse(
        "IMPRINT-04", f"{path} has a fingerprint of an unsupported kind"
    )


def _describe(traced: ModelMatch, searched: SearchedLog, suspect: Suspect, withdrawals: Withdrawals) -> dict[str, Any]:
    """Return the comparison of a suspect with one fingerprint as JSON fields."""
    from glasslog_lab.detection.fingerprint.closest_report import count_matrices, identify_model
    from glasslog_lab.detection.fingerprint.findings import describe_match
    from glasslog_lab.detection.fingerprint.withdrawn_matches import withdrawals_to_value

    return {
        **identify_model(traced.fingerprint),
        "outcome": traced.outcome,
        "compared": traced.compared,
        "matching": traced.matching,
        "left": traced.left,
        "hits": traced.hits,
        "struck": [
            {"reason": exclusion.reason, "by": exclusion.by or None, "index": exclusion.index}
            for exclusion in traced.excluded
        ],
        "named": [fingerprint.index for fingerprint in traced.named],
        "lines": list(describe_match(traced, searched, suspect)),
        "matrices": count_matrices(traced),
        "unsearched": traced.unsearched,
        "withdrawals": withdrawals_to_value(withdrawals, is_whole=searched.is_whole),
    }

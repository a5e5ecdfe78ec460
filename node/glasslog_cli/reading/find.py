"""``glasslog find``: everything that a log says about a file or a digest."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Report, Verdict
from glasslog.claims import Hit, Search, standing_sentence, trace
from glasslog.dating import show_time
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.values import TENSORS
from glasslog.report.attribution import show_claims
from glasslog_api.auditing import run_audit
from glasslog_api.calling import OnProgress
from glasslog_api.identifying import Digests, read_sought
from glasslog_api.proving import Proof, describe_proofs, require_policy, write_proofs
from glasslog_cli.location_parameters import location_argument
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.attribution import describe_claims
from glasslog_cli.reading.audit import show_audit_progress
from glasslog_host.commands import spell_command
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_reader.auditing.auditor import open_auditor

_SHOWN = 200  # on a terminal; JSON has up to ten thousand
POLICY_HELP = "The policy: whose signatures you trust."
LOG_HELP = "A replica's folder, a folder of tiles, a URL."


def command(
    sought: Annotated[str, location_argument("A digest, [ALGORITHM:]HEX, or weights.", metavar="FILE|DIGEST")],
    log: Annotated[str, typer.Option("--in", "--log", metavar="PATH|URL", help=LOG_HELP)],
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    proofs: Annotated[
        Path | None, typer.Option(metavar="DIR", help="Write a bundle for each statement found; verify reads them.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Search every leaf of a log for what it says about a file or a digest, while it is audited.

    With --proofs each statement found can be verified offline, one by one, without the log. Status: 0 found, 1 the log
    is broken, 2 not read whole, 3 found, but whose log it is cannot be said, 4 not found.
    """
    require_policy(policy, proofs)
    used = describe_policy(policy)
    with show_audit_progress() as on_progress:
        digests, algorithm = read_sought(sought, on_progress)
        search = Search(digests.values(), algorithm)
        report, _ = run_audit(log, policy, (), search, on_progress=on_progress)
        rivals, claims = _read_rivals(search, report, log, policy, on_progress)
    status = 4 if not search.count and report.verdict is Verdict.INTACT else report.status
    written = write_proofs(log, policy, {hit.index for hit in search.hits}, proofs)
    if json:
        print_json(_to_value(digests, search, report, status, written) | claims | {"trust_policy": used.to_value()})
    else:
        for line in rivals:
            print_line(line)
        for line in _describe(digests, search, report, written, used):
            print_line(line)
        for line in _list_steps(digests, search, written, log, policy, proofs):
            print_line(line)
    raise typer.Exit(status)


def _read_rivals(
    search: Search, report: Report, log: str, policy: Path | None, on_progress: OnProgress | None
) -> tuple[list[str], dict[str, object]]:
    """Return the claims on the sought weights as lines and as JSON fields, if several authors entered them.

    A search keeps no attestations, so the log is read a second time in that case.
    """
    hits = [
        hit for hit in search.hits if hit.subject is not None and hit.kind in (Model.type_uri(), Release.type_uri())
    ]
    if len({hit.author for hit in hits}) < 2:
        return [], {}
    with open_auditor(log=log) as auditor:
        claims = auditor.claims(report.size)
        run_audit(log, policy, (), claims, auditor=auditor, on_progress=on_progress)
        roots = {claim.digest(TENSORS) for hit in hits if (claim := claims.by_id(hit.id)) is not None}
        sought = roots & {hit.digest for hit in hits} or roots  # a file, such as a tokenizer, can be in many models
        if len(sought) != 1 or (root := sought.pop()) is None:
            return [], {}
        lineage = trace(claims, root)
    step = spell_command("assess", root.hex(), "--publisher", "NAME", log=log, policy=policy)
    value = lineage.to_value(report.date)
    lines = describe_claims(show_claims(lineage, report), f"Assess one claim with: {step}")
    return lines, {"claims": value["claims"], "contested": value["contested"]}


def describe_completeness(search: Search, report: Report) -> str:
    """Return whether a search saw all there is, in a sentence."""
    if report.verdict is Verdict.BROKEN:
        return "incomplete: this replica is broken, and nothing follows from what is not found in it"
    whole = f"complete up to size {report.size}: every leaf was searched"
    if report.is_partial:
        return "incomplete: this copy is not whole, and what is not found in it may stand in the rest"
    if report.verdict is Verdict.UNABLE:
        whole += ", in a log whose origin nothing confirms"
    if search.sealed:
        entries = "1 sealed entry" if search.sealed == 1 else f"{search.sealed} sealed entries"
        whole += f"; what is in {entries} cannot be searched"
    return f"{whole}. What other logs say, or this one later, is not in it"


def _to_value(
    digests: Digests, search: Search, report: Report, status: int, proofs: Mapping[int, Proof]
) -> dict[str, object]:
    return {
        "sought": {name: digest.hex() for name, digest in digests.items()},
        "status": status,
        "ledger": report.verdict.value,
        "origin": report.origin,
        "size": report.size,
        "published": report.published,
        "root": report.root.hex(),
        "complete": report.verdict is not Verdict.BROKEN and not report.is_partial,
        "completeness": describe_completeness(search, report),
        "sealed_entries": search.sealed,
        "count": search.count,
        "statements": search.entries,
        "has_lineage": any(hit.tells_origin for hit in search.hits),
        "under_other_names": search.elsewhere,
        "found": [
            {
                "index": hit.index,
                "author": hit.author,
                "type": hit.kind,
                "subject": hit.subject,
                "digest": hit.digest.hex(),
                "statement": hit.id.hex(),
                **({} if hit.said is None else {"said": hit.said}),
                **_dates(hit, report),
                "sentence": _sentence(hit, report),
                **({} if hit.index not in proofs else proofs[hit.index].to_value()),
            }
            for hit in search.hits
        ],
    }


def _describe(
    digests: Digests, search: Search, report: Report, proofs: Mapping[int, Proof], policy: PolicyUsed
) -> list[str]:
    lines = [f"sought {name:<18} {digest.hex()}" for name, digest in digests.items()]
    count = "1 statement" if search.entries == 1 else f"{search.entries} statements"
    lines.append(f"found  {count} in {report.origin or 'a log without origin'}, ledger {report.verdict.value}")
    once = {hit.index: hit for hit in reversed(search.hits)}  # weights have several digests
    for _, hit in sorted(once.items())[:_SHOWN]:
        date = report.date(hit.index, hit.time) if hit.time else "in no height that has ended"
        about = f"about {hit.subject}" if hit.subject is not None else "refers to it"
        lines.append(f"  log index {hit.index}  {date}  {hit.author}  {hit.kind}  {about}")
        lines += [] if hit.said is None else [f"    {hit.said}"]
        if (proof := proofs.get(hit.index)) is not None:
            lines.append(f"    {proof.path}" if proof.path is not None else f"    no bundle: {proof.missing}")
    if search.entries > _SHOWN:
        lines.append(f"  and {search.entries - _SHOWN} more: --json lists up to ten thousand")
    if search.hits:
        lines.append(_sentence(search.hits[0], report))
    lines += [describe_completeness(search, report), policy.line]
    if report.next_step is not None:
        lines += [report.sentence, f"Next: {report.next_step}"]
    return lines


def _list_steps(
    digests: Digests, search: Search, proofs: Mapping[int, Proof], log: str, policy: Path | None, folder: Path | None
) -> list[str]:
    """Return what else there is to look for, each with its command."""
    lines: list[str] = []
    if search.elsewhere:
        where = "1 other statement has" if search.elsewhere == 1 else f"{search.elsewhere} other statements have"
        for digest in digests.values():
            step = spell_command("find", digest.hex(), log=log, policy=policy)
            lines.append(f"{where} it under another algorithm or none. Next: {step}")
    if proofs:
        lines.append(describe_proofs(proofs, policy))
    traced = next((hit.digest.hex() for hit in search.hits if hit.tells_origin), None)
    if traced is not None:
        lines.append("What this model was made from, and by what right, stands in statements that do not name it.")
        kept = [] if folder is None else ["--proofs", folder]
        lines.append(f"Next: {spell_command('assess', traced, *kept, log=log, policy=policy)}")
    return lines


def _dates(hit: Hit, report: Report) -> dict[str, object]:
    if not hit.time:
        return {"date": None, "date_basis": None, "no_later_than": None}
    date = report.date(hit.index, hit.time)
    by = report.no_later_than(hit.index, date)
    return {**date.to_value(), "no_later_than": None if by is None else show_time(by)}


def _sentence(hit: Hit, report: Report) -> str:
    if hit.index >= report.published:
        return f"Log index {hit.index} is not yet under a published checkpoint: nothing is shown of it."
    said = f"statement {hit.id.hex()[:16]} (log index {hit.index})"
    return standing_sentence(report, leaf=hit.index, time=hit.time, author=hit.author, said=said)

"""``glasslog log search``: find every attestation about a file or a digest, or search for a name."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, NamedTuple

import typer

from glasslog.audit import Report, Verdict
from glasslog.claims import Hit, Search, standing_sentence, trace
from glasslog.claims.index.digest_search import ENVELOPE_HITS_MAX, make_hit
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.publishers.statements import OUTER_TYPES
from glasslog_api.model_argument_resolution import Digests, resolve_digests
from glasslog_api.proof_bundles import Proof, describe_proofs, require_policy, write_proofs
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_cli.audit.command import show_audit_progress
from glasslog_cli.log.list_entries import name_type
from glasslog_cli.options import Indexed, JsonFlag, LogOption, PolicyOption, location_argument
from glasslog_cli.output import print_error, print_json, print_lines
from glasslog_cli.verdicts import name_state
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.shell_commands import format_command
from glasslog_reader.entry_credit import CheckedEntry, EntryChecker
from glasslog_reader.log_view import LogView
from glasslog_reader.searching.query import Query

_SHOWN = 200  # hits printed as text; JSON has up to 10,000
_REPOSITORY = re.compile(r"(\w[\w.-]*)/(\w[\w.-]*)(@[\w.-]+)?", re.ASCII)


class _Found(NamedTuple):
    """The hits, members' first, and what the acceptance rule says about those that concern publishers."""

    hits: list[Hit]
    checked: dict[int, CheckedEntry]


def command(
    sought: Annotated[str, location_argument("A digest as [ALGORITHM:]HEX, or weights.", metavar="FILE|DIGEST")],
    log: LogOption,
    policy: PolicyOption = None,
    proofs: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="Write a proof bundle for each attestation found, for `glasslog verify`."),
    ] = None,
    name: Annotated[
        bool,
        typer.Option(
            "--name", help="Take the argument as a name, a Hugging Face URL or a package URL. Nothing is downloaded."
        ),
    ] = False,
    json: JsonFlag = False,
    indexed: Indexed = False,
) -> None:
    """Find every attestation about a file or a digest, or with --name find models, datasets and labs.

    By default the whole log is audited, so no entry can be hidden from the search. With --proofs, each hit can later be
    verified offline. ORG/NAME is taken as a name, unless ORG is a folder. An hf:// URL is downloaded, and finds the
    attestations and pins of those weights; with --name it finds the pins of every commit.

    Exit status: 0 found, 1 the log is broken, 2 the log was not read completely, 3 found in a log that the trust policy
    does not confirm, 4 not found.
    """
    require_policy(policy, proofs)
    if not name and _is_repository(sought):
        print_error(f"{sought} is not a file, so it is searched as a name.")
        name = True
    with LogView(log, policy, indexed=indexed, progress=partial(show_audit_progress, suggests_index=True)) as view:
        if name:
            from glasslog_cli.log.search_names import search_names

            raise typer.Exit(search_names(sought, view, proofs, describe_completeness, json=json))
        raise typer.Exit(_search_digests(sought, view, proofs, json=json))


def _search_digests(sought: str, view: LogView, proofs: Path | None, *, json: bool) -> int:
    """Print the entries that have a file's digests or a given one, and return the exit status."""
    log, policy, used = view.target, view.policy, describe_policy(view.policy)
    with show_audit_progress() as on_progress:
        digests, algorithm = resolve_digests(sought, on_progress)
    search = Search(digests.values(), algorithm)
    queries = [Query(frozenset(digests.values()))]
    report = view.search(search, queries)
    claim_lines, claims = _read_competing_claims(search, report, view)
    status = view.choose_status(report, queries, is_found=search.count > 0)
    found = _credit_publishers(search, view, None if json else _SHOWN)
    written = write_proofs(view, {hit.index for hit in found.hits}, proofs)
    if json:
        value = _to_value(digests, search, found, report, status, written)
        print_json(value | claims | {"trust_policy": used.to_value()} | view.describe_limits())
    else:
        print_lines(claim_lines)
        print_lines(_describe(digests, search, found, report, written, used))
        print_lines(view.list_limits())
        print_lines(_list_steps(digests, search.elsewhere, found.hits, written, (log, policy), proofs))
        if not search.count and (repository := find_hub_repository(sought)) is not None:
            step = format_command("log", "search", "--name", f"hf://{repository}", log=log, policy=policy)
            print_lines([f"Other weights of this repository may be pinned. Next: {step}"])
    return status


def _is_repository(text: str) -> bool:
    """Return whether an argument is ``ORG/NAME``. A mistyped path must stay an error, not become "not found"."""
    found = _REPOSITORY.fullmatch(text)
    return found is not None and not os.path.lexists(found[1]) and not is_weights_file(found[2])


def _credit_publishers(search: Search, view: LogView, shown: int | None) -> _Found:
    """Credit the envelopes among the first ``shown`` entries, or among all."""
    found = _Found([*search.hits, *search.envelopes], {})
    indices = set([*dict.fromkeys(hit.index for hit in found.hits)][:shown])
    checker = EntryChecker(view)
    for position, hit in enumerate(found.hits):
        if hit.kind in OUTER_TYPES and hit.index in indices:
            checked = found.checked[hit.index] = checker.check(hit.index, hit.id)
            if (entry := checked.attestation) is not None:
                found.hits[position] = make_hit(hit.index, entry.author, entry.statement, hit.digest, hit.time)
    return found


def _read_competing_claims(search: Search, report: Report, view: LogView) -> tuple[list[str], dict[str, object]]:
    """Return the competing claims on the weights as lines and as JSON fields, if several members logged them.

    A search keeps no attestations, so the log is read a second time in that case.
    """
    hits = [
        hit for hit in search.hits if hit.subject is not None and hit.kind in (Model.type_uri(), Release.type_uri())
    ]
    if len({hit.author for hit in hits}) < 2:
        return [], {}
    from glasslog_cli.model.assessment_summary import describe_rival_claims

    claims, _ = view.read_claims(report.size)
    roots = {claim.digest(TENSORS) for hit in hits if (claim := claims.by_id(hit.id)) is not None}
    sought = roots & {hit.digest for hit in hits} or roots  # a file, such as a tokenizer, can be in many models
    if len(sought) != 1 or (root := sought.pop()) is None:
        return [], {}
    lineage = trace(claims, root)
    step = format_command("model", "assess", root.hex(), "--publisher", "NAME", log=view.target, policy=view.policy)
    value = lineage.to_value(report.date)
    lines = describe_rival_claims(lineage, report, f"Assess one claim with: {step}")
    return lines, {"claims": value["claims"], "contested": value["contested"]}


def describe_completeness(sealed: int, report: Report) -> str:
    """Return a sentence that says whether the search covered the whole log."""
    if not report.is_audited:
        return (
            f"complete up to size {report.size} for attestations' digest fields; digests inside a text, and third "
            "parties' signed statements, were not searched. Other logs and later entries are not covered"
        )
    if report.verdict is Verdict.BROKEN:
        return "incomplete: this copy of the log is broken, so a missing result proves nothing"
    sentence = f"complete up to size {report.size}: every leaf was searched"
    if report.is_partial:
        return "incomplete: this copy of the log is partial, and the rest may have more results"
    if report.withheld:
        return f"incomplete: this copy withholds {report.withheld[0].title}, and a withheld entry cannot be searched"
    if report.verdict is Verdict.UNABLE:
        sentence += ", in a log that no trust policy confirms"
    if sealed:
        entries = "1 sealed entry" if sealed == 1 else f"{sealed} sealed entries"
        sentence += f"; the contents of {entries} cannot be searched"
    return f"{sentence}. Other logs and later entries are not covered"


def _to_value(
    digests: Digests, search: Search, found: _Found, report: Report, status: int, proofs: Mapping[int, Proof]
) -> dict[str, object]:
    return {
        "sought": {name: digest.hex() for name, digest in digests.items()},
        "status": status,
        "ledger": report.state,
        "origin": report.origin,
        "size": report.size,
        "published": report.published,
        "root": report.root.hex(),
        **report.labels.to_value(),
        "complete": report.verdict is not Verdict.BROKEN and not report.is_partial,
        "completeness": describe_completeness(search.sealed, report),
        "sealed_entries": search.sealed if report.is_audited else None,
        "count": search.count,
        "statements": search.entries,
        "has_lineage": any(hit.tells_origin for hit in found.hits),
        "under_other_names": search.elsewhere,
        "found": [
            {
                "index": hit.index,
                "author": hit.author,
                "type": hit.kind,
                "subject": hit.subject,
                "digest": hit.digest.hex(),
                "statement": hit.id.hex(),
                **({} if (summary := hit.summarize(report.labels)) is None else {"said": summary}),
                **(found.checked[hit.index].to_value() if hit.index in found.checked else {}),
                **_dates(hit, report),
                "independence": report.labels.at(hit.index).to_value(),
                "sentence": _sentence(hit, report),
                **({} if hit.index not in proofs else proofs[hit.index].to_value()),
            }
            for hit in found.hits
        ],
    }


def _describe(
    digests: Digests, search: Search, found: _Found, report: Report, proofs: Mapping[int, Proof], policy: PolicyUsed
) -> list[str]:
    lines = [f"sought {name.replace(TENSORS, 'content root'):<18} {digest.hex()}" for name, digest in digests.items()]
    count = "1 attestation" if search.entries == 1 else f"{search.entries} attestations"
    lines.append(f"found  {count} in {report.origin or 'a log without origin'}, log {name_state(report.state)}")
    once = {hit.index: hit for hit in reversed(found.hits)}  # weights have several digests
    for hit in [*reversed(once.values())][:_SHOWN]:
        date = report.date(hit.index, hit.time) if hit.time else "not finalized yet"
        about = f"about {hit.subject}" if hit.subject is not None else "refers to it"
        checked = found.checked.get(hit.index)
        if checked is not None and checked.entry is not None and hit.digest in checked.entry.ids:
            about = "has this ID"
        lines.append(f"  log index {hit.index}  {date}  {hit.author}  {name_type(hit.kind)}  {about}")
        lines += [] if checked is None else [f"    {checked.note}"]
        lines += [] if (summary := hit.summarize(report.labels)) is None else [f"    {summary}"]
        if (proof := proofs.get(hit.index)) is not None:
            lines.append(f"    {proof.path}" if proof.path is not None else f"    no bundle: {proof.missing}")
    if search.entries > _SHOWN:
        lines.append(f"  and {search.entries - _SHOWN} more: --json lists up to ten thousand")
    if search.is_cut and len(search.envelopes) == ENVELOPE_HITS_MAX:
        lines.append(f"  members' attestations come first; at most {ENVELOPE_HITS_MAX:,} hits in envelopes follow them")
    proved = _sentence(found.hits[0], report) if found.hits else ""
    lines += [proved] if proved else []
    lines += [caution for caution in report.labels.cautions() if caution not in proved]
    lines += [describe_completeness(search.sealed, report), policy.line]
    if report.next_step is not None:
        lines += [report.sentence, f"Next: {report.next_step}"]
    return lines


def _list_steps(
    digests: Digests,
    elsewhere: int,
    hits: Sequence[Hit],
    proofs: Mapping[int, Proof],
    place: tuple[str, Path | None],
    folder: Path | None,
) -> list[str]:
    """Return follow-up searches, each with its command."""
    lines: list[str] = []
    log, policy = place
    if elsewhere:
        where = "1 other attestation has" if elsewhere == 1 else f"{elsewhere} other attestations have"
        for digest in digests.values():
            step = format_command("log", "search", digest.hex(), log=log, policy=policy)
            lines.append(f"{where} this digest under another algorithm's name, or none. Next: {step}")
    if proofs:
        lines.append(describe_proofs(proofs, policy))
    traced = next((hit.digest.hex() for hit in hits if hit.tells_origin), None)
    if traced is not None:
        lines.append("This model's sources and their licences are in other attestations, which do not name the model.")
        kept = [] if folder is None else ["--proofs", folder]
        lines.append(f"Next: {format_command('model', 'assess', traced, *kept, log=log, policy=policy)}")
    return lines


def _dates(hit: Hit, report: Report) -> dict[str, object]:
    if not hit.time:
        return {"date": None, "date_basis": None, "no_later_than": None}
    date = report.date(hit.index, hit.time)
    by = report.no_later_than(hit.index, date)
    return {**date.to_value(), "no_later_than": None if by is None else format_timestamp(by)}


def _sentence(hit: Hit, report: Report) -> str:
    if hit.index >= report.published:
        return f"Log index {hit.index} is not in a published checkpoint yet, so nothing is proved about it."
    what = f"the claim {hit.id.hex()[:16]} (log index {hit.index})"
    return standing_sentence(report, leaf=hit.index, time=hit.time, author=hit.author, said=what)

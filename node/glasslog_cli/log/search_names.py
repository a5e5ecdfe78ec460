"""``glasslog log search --name``: find models, datasets and labs by name, as the explorer does (J19)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from glasslog.audit import Report
from glasslog.claims.index.name_search import NAME_HITS_MAX, NameSearch
from glasslog.search_index.name_matching import Grade, parse_query
from glasslog_api.proof_bundles import describe_proofs, write_proofs
from glasslog_cli.output import print_json, print_lines
from glasslog_cli.verdicts import name_state
from glasslog_host.contexts import describe_policy
from glasslog_host.shell_commands import format_command
from glasslog_reader.entry_credit import EntryChecker
from glasslog_reader.log_view import LogView
from glasslog_reader.searching.query import Query

_SHOWN = 50  # of results, and again of suggestions
_WHOLE_WORDS = (
    "complete only for whole words in the first subject's name of a model, release or dataset; parts of words, "
    "misspellings and package URLs may be missed. Other logs and later entries are not covered"
)


@dataclass(frozen=True, slots=True)
class _Row:
    """A matching attestation, or without ``index`` a member's own name. ``note`` says what an envelope counts for."""

    match: str
    kind: str
    names: tuple[str, ...]
    author: str
    index: int | None = None
    digest: str | None = None
    note: str | None = None


def search_names(
    text: str,
    view: LogView,
    proofs: Path | None,
    describe_completeness: Callable[[int, Report], str],
    *,
    json: bool,
) -> int:
    """Print what matches a name, and return the exit status. A suggestion does not count as found."""
    log, policy = view.target, view.policy
    used, search = describe_policy(policy), NameSearch(parse_query(text))
    queries = {Query(words=frozenset(words)) for words, _ in search.query.variants}
    report = view.search(search, queries)
    rows = list(_list_rows(search, view))
    found = [row for grade, row in rows if search.query.is_result(grade)]
    suggested = [row for grade, row in rows if not search.query.is_result(grade)]
    status = view.choose_status(report, queries, is_found=bool(found))
    written = write_proofs(view, {row.index for row in found if row.index is not None}, proofs)
    completeness = describe_completeness(search.sealed, report) if report.is_audited else _WHOLE_WORDS
    sealed = search.sealed if report.is_audited else None
    if json:
        bundles: dict[int | None, Mapping[str, object]] = {index: proof.to_value() for index, proof in written.items()}
        print_json(
            {
                "sought": {"name": text},
                "status": status,
                "ledger": report.state,
                "origin": report.origin,
                "size": report.size,
                "complete": report.is_audited and report.is_whole,
                "completeness": completeness,
                "sealed_entries": sealed,
                "truncated": search.is_cut,
                "found": [{**asdict(row), **bundles.get(row.index, {})} for row in found],
                "suggestions": [asdict(row) for row in suggested],
                "trust_policy": used.to_value(),
                **report.labels.to_value(),
                **view.describe_limits(),
            }
        )
        return status
    count = "1 match" if len(found) == 1 else f"{len(found)} matches"
    lines = [f"found  {count} in {report.origin or 'a log without origin'}, log {name_state(report.state)}"]
    lines += _describe(found)
    lines += ["suggestions, which do not match exactly:", *_describe(suggested)] if suggested else []
    lines += [f"only the best {NAME_HITS_MAX:,} of members, and of publishers, were kept"] if search.is_cut else []
    lines += ["Names and package URLs are self-reported: anybody in the log can use any.", completeness, used.line]
    lines += [*view.list_limits(), *report.labels.cautions()]
    lines += [describe_proofs(written, policy)] if written else []
    if report.next_step is not None:
        lines += [report.sentence, f"Next: {report.next_step}"]
    elif digest := next((row.digest for row in found if row.digest), None):
        lines.append(f"Withdrawals and findings: {format_command('log', 'search', digest, log=log, policy=policy)}")
    print_lines(lines)
    return status


def _list_rows(search: NameSearch, view: LogView) -> Iterator[tuple[Grade, _Row]]:
    for grade, name in search.list_members():
        yield grade, _Row(grade.name.lower(), "member", (name,), name)
    checker = EntryChecker(view)
    for hit in search.list_hits():
        checked = checker.check(hit.index, hit.id) if hit.named.is_of_publisher else None
        credited = checked.attestation.author if checked and checked.attestation else hit.author
        root, note = None if hit.digest is None else hit.digest.hex(), None if checked is None else checked.note
        match = hit.grade.name.lower()
        yield hit.grade, _Row(match, hit.named.kind, hit.named.names, credited, hit.index, root, note)


def _describe(rows: Sequence[_Row]) -> Iterator[str]:
    for row in rows[:_SHOWN]:
        where = "" if row.index is None else f"log index {row.index}  {row.author}  "
        yield f"  {where}{row.kind}  {', '.join(row.names)}"
        yield from (f"    {line}" for line in (row.digest, row.note) if line)
    if len(rows) > _SHOWN:
        yield f"  and {len(rows) - _SHOWN} more: --json lists them"

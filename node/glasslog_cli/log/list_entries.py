"""``glasslog log list``: list entries by author, date and type, as text, CSV or JSON."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from difflib import get_close_matches
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import Annotated

import typer

from glasslog.claims.index.digest_search import SEALED_ENTRY, SIGNED_STATEMENT
from glasslog.detection.grading import grade_logged
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.timestamps import BY_OPERATOR, day_of
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import GIT_COMMIT, RECORDS, SOURCE, TENSORS
from glasslog.predicates.pin import DESCRIPTION_CHARACTERS_MAX, Pin
from glasslog.predicates.registry import BY_TYPE
from glasslog.text.quoting import quote_text
from glasslog.trust.policy import Evaluation
from glasslog_cli.options import LOG_HELP, JsonFlag, PolicyOption
from glasslog_cli.output import EXIT_UNCONFIRMED, print_document, print_error, print_json, print_line
from glasslog_host.contexts import PolicyUsed, Setting, describe_policy
from glasslog_host.csv_output import Row, write_csv
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_reader.entry_credit import CREDIT_FIELDS, EntryChecker
from glasslog_reader.entry_listing import (
    WITHHELD_ENTRY,
    EntryFilter,
    ListedEntry,
    list_entries,
    open_listing,
    read_followers,
)
from glasslog_reader.log_view import LogView
from glasslog_reader.searching.log_entry import is_publisher
from glasslog_reader.searching.verified_bundle_reader import ProvedLog

_SHOWN, _IN_JSON = 100, 10_000  # the default --limit for text and JSON; CSV has none
_DAY_MS = 86_400_000
UNKNOWN = "unknown"
UNKNOWN_TYPE = "unknown type"
ENTRY_COLUMNS = (
    "index",
    "day",
    "date",
    "date_basis",
    "author",
    "what",
    "type",
    "subject",
    "digest",
    "subjects",
    "statement",
    "outcome",
    "grade",
    *CREDIT_FIELDS,
    "description",
)
COUNT_COLUMNS = ("author", "what", "type", "count", "first_day", "last_day")
_WORDS = {
    "dataset": "data set",
    "api-usage": "API usage",
    "evaluation-bar": "bar for an evaluation",
    "publisher": "admission",
    "publisher-keys": "key set",
    "relayed": "envelope",
    "sealed": "commitment",
    "weight-watermark-finding": "finding",
}
_TEXT_NAMES = {
    _WORDS["dataset"]: "dataset",
    _WORDS["evaluation-bar"]: "evaluation threshold",
    "imprint": "fingerprint",
    "coins": "watermark",
    "coins plan": "watermark plan",
    "coins secret": "watermark secret",
}
"""The entry type names in text output, where they differ from the stable names in CSV and JSON."""
_DIGEST_NAMES = {TENSORS: "tensors", RECORDS: "records", SOURCE: "source"}
_DIGITS = 8  # hexadecimal digits of a digest in text output

WORDS = {
    **{uri: _WORDS.get(kind.NAME, kind.NAME.replace("-", " ")) for uri, kind in BY_TYPE.items()},
    SEALED_ENTRY: SEALED_ENTRY,
    SIGNED_STATEMENT: SIGNED_STATEMENT,
}
"""The name of each entry type in CSV and JSON output."""
_Allowlist = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="List instead all models that this allowlist allows or refuses, and why."),
]


def command(  # noqa: PLR0913, PLR0917 - a command's options
    log: Annotated[str | None, typer.Option("--log", metavar="PATH|URL", help=LOG_HELP)] = None,
    config: Annotated[
        Path | None,
        typer.Option(
            "--node",
            metavar="FILE",
            help="Instead of --log: a node's configuration file, to list that node's own entries.",
        ),
    ] = None,
    policy: PolicyOption = None,
    author: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="List only this author's entries: a member, or a publisher's name or ID."),
    ] = None,
    kind: Annotated[
        list[str] | None,
        typer.Option(
            "--type", metavar="TYPE", help="List only this type: model, dataset and so on, or a predicate URI."
        ),
    ] = None,
    first: Annotated[
        str | None, typer.Option("--from", metavar="DAY", help="The first day to list, such as 2026-12-31 (UTC).")
    ] = None,
    last: Annotated[str | None, typer.Option("--to", metavar="DAY", help="The last day to list.")] = None,
    limit: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help=f"The most entries to list. Default: {_SHOWN}, or all with --csv."),
    ] = None,
    summary: Annotated[bool, typer.Option("--summary", help="Print counts by author and type instead.")] = False,
    as_csv: Annotated[bool, typer.Option("--csv", help="Print CSV in UTF-8, for spreadsheets.")] = False,
    json: JsonFlag = False,
    allowlist: _Allowlist = None,
) -> None:
    """List a log's entries, newest first: log index, day, author, type and subject.

    Each entry is verified against a checkpoint that the trust policy's validators signed. With `--allowlist`, the log
    and the trust policy are the file's, and `--from` and `--to` select models by their last change.

    Exit status: 0 listed, 1 the log is broken, 2 it cannot be read, 3 listed, but without a trust policy.
    """
    if as_csv and json:
        refuse("LIST-03", "--csv and --json are both given", "leave one out")
    form = "csv" if as_csv else "json" if json else "text"
    if allowlist is not None:
        from glasslog_api.verify.inventory import read_request  # a list of entries needs no verdict code
        from glasslog_cli.log.list_inventory import Period, print_inventory

        for option, value in (("--node", config), ("--author", author), ("--type", kind), ("--summary", summary)):
            if value:
                refuse("LIST-03", f"{option} does not apply to the models of an allowlist", f"leave out {option}")
        period = Period(*_read_days(first, last), _describe_asked((), (), first, last))
        print_inventory(read_request(allowlist, log, policy), period, limit, form)
        return
    place = _select_log(log, config, policy, author or ())
    kinds = [uri for text in kind or () for uri in read_kinds(text)]
    filters = EntryFilter(place.authors, kinds, *_read_days(first, last))
    with LogView(place.log, place.policy) as view:
        view.witnessed.require_policys_keys(view.trusted)
        published = open_listing(view.witnessed.source)
        _require_members([name for name in place.authors if not is_publisher(name)], published)
        followed = view.follow(view.witnessed.source)
        evaluation = None if followed is None else followed.check(published.parsed_note)
        followers = None if evaluation is None else read_followers(published)
        entries = list_entries(published, filters, followers, EntryChecker(view))
        asked = _describe_asked(place.authors, kind or (), first, last)
        labels = EpochLabels.of(published.epochs)
        listing = _Listing(place, asked, published, labels, evaluation, evaluation is None or followers is not None)
        if limit is None and not (summary or as_csv):
            limit = _IN_JSON if json else _SHOWN
        listing.show(entries, limit, summary=summary, form=form)
    if evaluation is None:
        raise typer.Exit(EXIT_UNCONFIRMED)


@dataclass(frozen=True, slots=True)
class _Selection:
    """The log to list, its trust policy, and the authors to select."""

    log: str
    policy: Path | None
    authors: Sequence[str]
    used: PolicyUsed


def _select_log(log: str | None, config: Path | None, policy: Path | None, authors: Sequence[str]) -> _Selection:
    """Resolve the options. A node's configuration supplies its data folder, its trust policy and its name.

    Raises:
        OperatingError: LIST-03 unless exactly one log is given.
    """
    if (log is None) == (config is None):
        fact = "no log is given" if log is None else "--log and --node are both given"
        refuse("LIST-03", fact, "pass --log PATH|URL, or --node CONFIG for your own node's entries")
    if config is None:
        return _Selection(log or "", policy, authors, describe_policy(policy))
    from glasslog_cli.node.client import find_policy
    from glasslog_node.config import load_config

    settings = load_config(config)
    beside = None if policy else find_policy(config)
    used = describe_policy(policy if beside is None else Setting(str(beside), "the node's configuration"))
    return _Selection(str(settings.data), policy or beside, authors or (settings.name,), used)


def read_kinds(text: str) -> Sequence[str]:
    """Resolve ``--type``: a URI selects one predicate type, a name all versions of it.

    Raises:
        OperatingError: LIST-03 for an unknown name.
    """
    if ":" in text:
        return [text]
    kinds: dict[str, list[str]] = {}
    for kind, words in WORDS.items():
        from_uri = {kind.split(":")[3]} if kind.startswith("urn:") else set[str]()
        for name in {_plain(spelling) for spelling in {words, _text_name(words), *from_uri}}:
            kinds.setdefault(name, []).append(kind)
    found = kinds.get(_plain(text)) or kinds.get(_plain(text).removesuffix("s"))
    if found is None:
        near, every = get_close_matches(_plain(text), kinds, 1), dict.fromkeys(map(_text_name, WORDS.values()))
        step = (
            f"did you mean '{_text_name(WORDS[kinds[near[0]][0]])}'?"
            if near
            else f"name a URI, or one of {', '.join(every)}"
        )
        refuse("LIST-03", f"unknown entry type {text}", step)
    return found


def _plain(words: str) -> str:
    return re.sub(r"[\s_-]", "", words).lower()


def _read_days(first: str | None, last: str | None) -> tuple[int, int | None]:
    """Return the start of the first day and the end of the last day, in milliseconds."""
    begins = 0 if first is None else _read_day(first, "--from")
    ends = None if last is None else _read_day(last, "--to") + _DAY_MS
    if first is not None and ends is not None and ends <= begins:
        refuse("LIST-03", f"--from {first} is after --to {last}", "swap them")
    return begins, ends


def _read_day(text: str, option: str) -> int:
    if re.fullmatch(r"\d{4}-\d\d-\d\d", text, re.ASCII):  # fromisoformat also accepts other forms
        with suppress(ValueError):
            return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1000
    raise OperatingError("LIST-03", f"{option} {text} is not a date")


def _require_members(authors: Sequence[str], published: ProvedLog) -> None:
    """Reject authors that are not members of the log, because a typo would silently list nothing.

    Raises:
        OperatingError: LIST-04.
    """
    members = published.list_members() if authors else []
    for name in authors:
        if name not in members:
            near = get_close_matches(name, members, 1)
            step = f"did you mean {near[0]}?" if near else f"its members are {', '.join(members[:20])}"
            refuse("LIST-04", f"{name} is not a member of {published.origin}", step)


def _describe_asked(authors: Sequence[str], kinds: Sequence[str], first: str | None, last: str | None) -> str:
    """Return the filters as a phrase that follows "N entries"."""
    parts = (" of ", ", ".join(authors)), (" of type ", " or ".join(kinds)), (" from ", first), (" up to ", last)
    return "".join(f"{word}{value}" for word, value in parts if value)


@dataclass(frozen=True, slots=True)
class _Listing:
    place: _Selection
    asked: str
    published: ProvedLog
    labels: EpochLabels
    evaluation: Evaluation | None
    basis_known: bool

    def show(self, entries: Iterator[ListedEntry], limit: int | None, *, summary: bool, form: str) -> None:
        """Print the entries or their counts as text, JSON or CSV. With CSV, the summary goes to standard error."""
        counts = Counts()
        taken = counts.watch(islice(entries, limit))
        rows = counts.rows(taken) if summary else (to_row(entry, basis_known=self.basis_known) for entry in taken)
        if form == "csv":
            for text in write_csv(COUNT_COLUMNS if summary else ENTRY_COLUMNS, rows):
                print_document(text)
        shown = list(rows) if form != "csv" else []
        is_more = next(entries, None) is not None
        if form == "json":
            labels = self.labels
            log = {"origin": self.published.origin, "size": self.published.size}
            asked = {"origin_confirmed": self.evaluation is not None, "authors": list(self.place.authors)}
            listed = shown if summary else [self._add_label(row) for row in shown]
            found = {"count": counts.total, "more": is_more, "counts" if summary else "entries": listed}
            print_json({**log, **labels.to_value(), **asked, **found, "trust_policy": self.place.used.to_value()})
            return
        table = describe_counts(shown) if summary else describe_entries(shown)
        for line in [*table, *self._describe(counts, is_more=is_more)]:
            (print_error if form == "csv" else print_line)(line)

    def _add_label(self, row: Row) -> dict[str, object]:
        return {**row, "independence": self.labels.at(int(row["index"] or 0)).to_value()}

    def _describe(self, counts: Counts, *, is_more: bool) -> list[str]:
        """Return the summary: the count, the basis of the dates, and what was and was not verified."""
        number = "1 entry" if counts.total == 1 else f"{counts.total or 'no'} entries"
        older = "; for older ones, raise --limit or use --csv" if is_more else ""
        lines = [f"{number}{self.asked} in {self.published.origin}, up to its size {self.published.size}{older}"]
        if counts.total:
            lines.append(f"  dates    when each entry was logged, UTC, {self._describe_basis(counts)}")
        if self.evaluation is None:
            lines.append("  checked  each entry is in this copy of the log; no trust policy confirms the log")
        else:
            signed = f"{self.evaluation.counted} of {self.evaluation.known} validators of the policy signed"
            signed = "the policy's only validator signed" if self.labels.labels[-1].operator else signed
            audit = format_command("audit", log=self.place.log, policy=self.place.policy)
            lines.append(f"  checked  each entry is in the log that {signed}. For a full audit: {audit}")
        lines += [f"  trust    {caution}" for caution in self.labels.cautions()]
        if self.published.by_tables:
            found = "through this copy's unsigned index, so entries that the index omits are not listed"
            lines.append(f"  found    {found}")
        lines.append(self.place.used.line)
        if self.evaluation is None:
            lines.append("Next: add --policy FILE with your trust policy")
        return lines

    def _describe_basis(self, counts: Counts) -> str:
        """Return a phrase that says how the entries' dates were determined (specs/protocol/times.md, O5)."""
        if not self.basis_known and counts.bases != {BY_OPERATOR}:
            return "on an unknown basis: this copy does not record the validators' voting rules"
        return f"{' or '.join(sorted(counts.bases))}{'; --csv and --json say which' if len(counts.bases) > 1 else ''}"


# --- rows, with the same fields in text, CSV and JSON (specs/protocol/auditing.md) ---


def describe_kind(kind: str) -> str:
    """Return the name of an entry type."""
    return kind if kind == WITHHELD_ENTRY else WORDS.get(kind, UNKNOWN_TYPE)


def name_type(kind: str) -> str:
    """Return an entry type's name for text output, or its URI if the type is unknown."""
    return _text_name(WORDS.get(kind, kind))


def to_row(entry: ListedEntry, *, basis_known: bool) -> Row:
    """Return an entry's fields, with None for unknown values."""
    subject = entry.subjects[0] if entry.subjects else None
    date, finding = entry.date, entry.finding
    return {
        "index": entry.index,
        "day": None if date is None else _day(date.time),
        "date": None if date is None else date.moment,
        "date_basis": None if date is None or not (basis_known or date.is_operators) else date.basis,
        "author": entry.author,
        "what": describe_kind(entry.kind),
        "type": entry.kind,
        "subject": _title(entry),
        "digest": None if subject is None else _first_digest(subject),
        "subjects": len(entry.subjects),
        "statement": None if entry.id is None else entry.id.hex(),
        "outcome": None if finding is None else finding.outcome,
        "grade": grade_logged(finding, entry.labels, entry.index).grade if isinstance(finding, GradedFinding) else None,
        **(dict.fromkeys(CREDIT_FIELDS) if entry.checked is None else entry.checked.to_value()),
        "description": entry.description,
    }


def _title(entry: ListedEntry) -> str | None:
    """Return the name of an entry's first subject, and for a pin its abbreviated commit too."""
    name = entry.subjects[0].name if entry.subjects else None
    commits = (subject.digest.get(GIT_COMMIT) for subject in entry.subjects if entry.kind == Pin.type_uri())
    commit = next((each for each in commits if isinstance(each, bytes)), None)
    return f"{name}@{commit.hex()[:12]}" if name and commit else name or None


@lru_cache(64)  # neighbouring entries mostly share a day
def _day_by_number(day: int) -> str:
    return day_of(day * _DAY_MS)


def _day(time: int | None) -> str | None:
    return None if time is None else _day_by_number(time // _DAY_MS)


def _first_digest(subject: Subject) -> str | None:
    """Return a subject's digest in the form that ``log search`` takes, preferring SHA-256."""
    if not subject.digest:
        return None
    name = "sha256" if "sha256" in subject.digest else next(iter(subject.digest))
    value = subject.digest[name]
    return f"{name}:{value.hex() if isinstance(value, bytes) else value}"


# --- counts -------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Counts:
    """Entry counts by author and type, with their first and last dates and how the dates were determined."""

    total: int = 0
    bases: set[str] = field(default_factory=set[str])
    _counts: Counter[tuple[str, str]] = field(default_factory=Counter[tuple[str, str]])
    _times: dict[tuple[str, str], list[int | None]] = field(default_factory=dict[tuple[str, str], list[int | None]])

    def watch(self, entries: Iterable[ListedEntry]) -> Iterator[ListedEntry]:
        """Count entries, which must come newest first, while yielding them."""
        for entry in entries:
            key = entry.author, entry.kind
            time = None if entry.date is None else entry.date.time
            self.total += 1
            self.bases.add(UNKNOWN if entry.date is None else entry.date.basis)
            self._counts[key] += 1
            self._times.setdefault(key, [time, time])[0] = time
            yield entry

    def rows(self, watched: Iterable[ListedEntry]) -> Iterator[Row]:
        """Consume the entries, then yield the counts by author, the most frequent type first."""
        for _ in watched:
            pass
        ordered = sorted(self._counts.items(), key=lambda item: (item[0][0], -item[1], item[0][1]))
        for (author, kind), count in ordered:
            first, last = map(_day, self._times[author, kind])
            named = {"author": author, "what": describe_kind(kind), "type": kind}
            yield {**named, "count": count, "first_day": first, "last_day": last}


# --- text ---------------------------------------------------------------------------------------------


def describe_entries(rows: Sequence[Row]) -> list[str]:
    """Return one line for each entry, in columns."""
    cells = [
        (
            str(row["index"]),
            str(row["day"] or UNKNOWN),
            str(row["author"]),
            _text_name(row["what"]),
            _shorten(row["statement"]),
            _describe_about(row),
        )
        for row in rows
    ]
    return _align(("log index", "day", "author", "type", "attestation", "subject"), cells)


def describe_counts(rows: Sequence[Row]) -> list[str]:
    """Return one line for each author and kind, in columns."""
    cells = [
        (
            str(row["count"]),
            str(row["author"]),
            str(row["first_day"] or UNKNOWN),
            str(row["last_day"] or UNKNOWN),
            _text_name(row["what"] if row["what"] != UNKNOWN_TYPE else f"{UNKNOWN_TYPE} {row['type']}"),
        )
        for row in rows
    ]
    return _align(("count", "author", "first day", "last day", "type"), cells)


def _describe_about(row: Row) -> str:
    """Return an entry's subject, shortened. The CSV has it in full."""
    if row["type"] == SEALED_ENTRY:
        return "sealed: its contents are not in the log"
    if row["type"] == WITHHELD_ENTRY:
        return "withheld: this copy of the log lacks its contents"
    words: list[str] = [] if row["subject"] is None else [str(row["subject"])]
    if row["digest"] is not None:
        name, _, digest = str(row["digest"]).partition(":")
        words.append(f"{_DIGEST_NAMES.get(name, name)}:{_shorten(digest)}")
    more = int(row["subjects"] or 0) - 1
    words += [f"and {more} more"] if more > 0 else []
    graded = "" if row["grade"] in (None, "nothing") else f", {row['grade']}"
    words += [f"({row['outcome']}{graded})"] if row["outcome"] is not None else []
    words += [f"({row['type']})"] if row["what"] == UNKNOWN_TYPE else []
    words += [f"[{row['note']}]"] if row["note"] else []
    words += [quote_text(str(row["description"]), DESCRIPTION_CHARACTERS_MAX)] if row["description"] else []
    return "  ".join(words)


def _text_name(what: object) -> str:
    return _TEXT_NAMES.get(str(what), str(what))


def _shorten(digest: str | int | None) -> str:
    text = "" if digest is None else str(digest)
    return text if len(text) <= _DIGITS else f"{text[:_DIGITS]}…"


def _align(heads: tuple[str, ...], cells: Sequence[tuple[str, ...]]) -> list[str]:
    """Align a table: the first column to the right, the others to the left. An empty table has no header."""
    rows = [heads, *cells] if cells else []
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join([first.rjust(widths[0]), *map(str.ljust, rest, widths[1:], strict=False)]).rstrip()
        for first, *rest in rows
    ]

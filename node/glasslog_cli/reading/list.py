"""``glasslog list``: what was published, by author, day and type, for people and for spreadsheets."""

from __future__ import annotations

import csv
import io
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

from glasslog.claims.search import SEALED_ENTRY, SIGNED_STATEMENT
from glasslog.dating import day_of
from glasslog.detection.checking import work_out
from glasslog.policy import Evaluation
from glasslog.predicates.base import Subject
from glasslog.predicates.examining import GradedFinding
from glasslog.predicates.vocabulary import BY_TYPE
from glasslog_cli.output import EXIT_UNCONFIRMED, print_document, print_error, print_json, print_line
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.commands import spell_command
from glasslog_host.contexts import PolicyUsed, Setting, describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.files import load_policy
from glasslog_reader.listing import CheckedLog, Listed, Wanted, list_entries
from glasslog_reader.sources import open_source

_SHOWN, _IN_JSON = 100, 10_000  # entries, unless --limit says otherwise; CSV has all
_DAY_MS = 86_400_000
UNKNOWN = "unknown"
UNKNOWN_TYPE = "unknown type"
ENTRY_COLUMNS = (
    "index", "day", "date", "date_basis", "author", "what", "type", "subject", "digest", "subjects", "statement",
    "outcome", "grade",
)  # fmt: skip
COUNT_COLUMNS = ("author", "what", "type", "count", "first_day", "last_day")
_WORDS = {"dataset": "data set", "api-usage": "API usage", "evaluation-bar": "bar for an evaluation"}
_ROWS = 500  # of CSV, printed at once
_ACTIVE = ("=", "+", "-", "@", "＝", "＋", "－", "＠", "'")  # noqa: RUF001 - spreadsheets take the wide ones too
_DIGITS = 8  # of a digest, for people

Row = dict[str, str | int | None]

WORDS = {
    **{uri: _WORDS.get(kind.NAME, kind.NAME.replace("-", " ")) for uri, kind in BY_TYPE.items()},
    SEALED_ENTRY: SEALED_ENTRY,
    SIGNED_STATEMENT: SIGNED_STATEMENT,
}
"""What entries are, in words, by their kind."""


def command(  # noqa: PLR0913, PLR0917 - a command's options
    log: Annotated[str | None, typer.Option("--in", "--url", metavar="PATH|URL", help=LOG_HELP)] = None,
    config: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Or your node's configuration: lists what this node published.")
    ] = None,
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    author: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Only of this author; may be repeated.")
    ] = None,
    kind: Annotated[
        list[str] | None,
        typer.Option(
            "--type", metavar="TYPE", help="Only this type: model, 'data set' and so on, or a URI; may be repeated."
        ),
    ] = None,
    first: Annotated[
        str | None, typer.Option("--from", metavar="DAY", help="From this day on: 2026-12-31, UTC.")
    ] = None,
    last: Annotated[str | None, typer.Option("--to", metavar="DAY", help="Up to this day, itself included.")] = None,
    limit: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help=f"How many, the newest first. Left out: {_SHOWN}; with --csv all."),
    ] = None,
    summary: Annotated[bool, typer.Option("--summary", help="Count them by author and type instead.")] = False,
    as_csv: Annotated[bool, typer.Option("--csv", help="Print a table for spreadsheets: CSV in UTF-8.")] = False,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """List what was published: log index, day, author, type, and what it is about. Newest first.

    Each entry is checked to be in the log that the policy's validators signed. Status: 0 listed, 1 the log is broken,
    2 it cannot be read, 3 listed, but nothing confirms whose log it is.
    """
    if as_csv and json:
        refuse("LIST-03", "--csv and --json are both given", "leave one out")
    place = _find_place(log, config, policy, author or ())
    kinds = [uri for text in kind or () for uri in _read_kinds(text)]
    wanted = Wanted(place.authors, kinds, *_read_days(first, last))
    with open_source(place.log) as source:
        published = CheckedLog(source)
        _require_members(place.authors, published)
        evaluation = None if place.policy is None else load_policy(place.policy).check(published.note)
        followers = None if evaluation is None else published.followers()
        entries = list_entries(published, wanted, followers)
        asked = _describe_asked(place.authors, kind or (), first, last)
        listing = _Listing(place, asked, published, evaluation, evaluation is None or followers is not None)
        if limit is None and not (summary or as_csv):
            limit = _IN_JSON if json else _SHOWN
        listing.show(entries, limit, summary=summary, form="csv" if as_csv else "json" if json else "text")
    if evaluation is None:
        raise typer.Exit(EXIT_UNCONFIRMED)


@dataclass(frozen=True, slots=True)
class _Place:
    """Which log, whose signatures count, and whose entries are asked for."""

    log: str
    policy: Path | None
    authors: Sequence[str]
    used: PolicyUsed


def _find_place(log: str | None, config: Path | None, policy: Path | None, authors: Sequence[str]) -> _Place:
    """Return what the options name; a node's configuration names its replica, its policy and itself.

    Raises:
        OperatingError: LIST-03, they name no log, or two.
    """
    if (log is None) == (config is None):
        fact = "name one log" if log is None else "--in and --config name two logs"
        refuse("LIST-03", fact, "pass --in PATH|URL, or --config FILE for what your own node published")
    if config is None:
        return _Place(log or "", policy, authors, describe_policy(policy))
    from glasslog_cli.node.connection import find_policy
    from glasslog_node.config import load_config

    settings = load_config(config)
    beside = None if policy else find_policy(config)
    used = describe_policy(policy if beside is None else Setting(str(beside), "the node's configuration"))
    return _Place(str(settings.data), policy or beside, authors or (settings.name,), used)


def _read_kinds(text: str) -> Sequence[str]:
    """Return the kinds of entries that a user names: one predicate type, or in words all versions of one.

    Raises:
        OperatingError: LIST-03, there is none of that name.
    """
    if ":" in text:
        return [text]
    kinds: dict[str, list[str]] = {}
    for kind, words in WORDS.items():
        as_stated = {kind.split(":")[3]} if kind.startswith("urn:") else set[str]()
        for name in {_plain(one) for one in {words, *as_stated}}:
            kinds.setdefault(name, []).append(kind)
    found = kinds.get(_plain(text)) or kinds.get(_plain(text).removesuffix("s"))
    if found is None:
        near, every = get_close_matches(_plain(text), kinds, 1), dict.fromkeys(WORDS.values())
        step = f"did you mean '{WORDS[kinds[near[0]][0]]}'?" if near else f"name a URI, or one of {', '.join(every)}"
        refuse("LIST-03", f"no type of entry is called {text}", step)
    return found


def _plain(words: str) -> str:
    return re.sub(r"[\s_-]", "", words).lower()


def _read_days(first: str | None, last: str | None) -> tuple[int, int | None]:
    """Return the times in milliseconds at which the first day begins and the last one ends."""
    begins = 0 if first is None else _read_day(first, "--from")
    ends = None if last is None else _read_day(last, "--to") + _DAY_MS
    if first is not None and ends is not None and ends <= begins:
        refuse("LIST-03", f"--from {first} is after --to {last}", "exchange them")
    return begins, ends


def _read_day(text: str, option: str) -> int:
    if re.fullmatch(r"\d{4}-\d\d-\d\d", text, re.ASCII):  # one of several forms that Python takes
        with suppress(ValueError):
            return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1000
    raise OperatingError("LIST-03", f"{option} {text} is no day")


def _require_members(authors: Sequence[str], published: CheckedLog) -> None:
    """Require that the authors are members of the log: a name that is mistyped has published nothing.

    Raises:
        OperatingError: LIST-04, one is none.
    """
    members = published.members() if authors else []
    for name in authors:
        if name not in members:
            near = get_close_matches(name, members, 1)
            step = f"did you mean {near[0]}?" if near else f"its members are {', '.join(members[:20])}"
            refuse("LIST-04", f"{name} is no member of {published.origin}", step)


def _describe_asked(authors: Sequence[str], kinds: Sequence[str], first: str | None, last: str | None) -> str:
    """Return which entries were asked for, in words that follow theirs."""
    parts = (" of ", ", ".join(authors)), (" of type ", " or ".join(kinds)), (" from ", first), (" up to ", last)
    return "".join(f"{word}{value}" for word, value in parts if value)


@dataclass(frozen=True, slots=True)
class _Listing:
    place: _Place
    asked: str
    published: CheckedLog
    evaluation: Evaluation | None
    basis_known: bool

    def show(self, entries: Iterator[Listed], limit: int | None, *, summary: bool, form: str) -> None:
        """Print entries, or their counts, in one of three forms; beside a table of CSV, what is said of it."""
        counts = Counts()
        taken = counts.watch(islice(entries, limit))
        rows = counts.rows(taken) if summary else (to_row(entry, basis_known=self.basis_known) for entry in taken)
        if form == "csv":
            for text in write_csv(COUNT_COLUMNS if summary else ENTRY_COLUMNS, rows):
                print_document(text)
        shown = list(rows) if form != "csv" else []
        is_more = next(entries, None) is not None
        if form == "json":
            log = {"origin": self.published.origin, "size": self.published.size}
            asked = {"origin_confirmed": self.evaluation is not None, "authors": list(self.place.authors)}
            found = {"count": counts.total, "more": is_more, "counts" if summary else "entries": shown}
            print_json({**log, **asked, **found, "trust_policy": self.place.used.to_value()})
            return
        table = describe_counts(shown) if summary else describe_entries(shown)
        for line in [*table, *self._describe(counts, is_more=is_more)]:
            (print_error if form == "csv" else print_line)(line)

    def _describe(self, counts: Counts, *, is_more: bool) -> list[str]:
        """Return what was counted, what dates rest on, what was checked, and what was not read."""
        number = "1 entry" if counts.total == 1 else f"{counts.total or 'no'} entries"
        older = ", and there are older ones: a larger --limit takes more, and --csv without it all" if is_more else ""
        lines = [f"{number}{self.asked} in {self.published.origin}, up to its size {self.published.size}{older}"]
        if counts.total:
            lines.append(f"  dates    when the log took each in, UTC, {self._describe_basis(counts)}")
        if self.evaluation is None:
            lines.append("  checked  each is in the log as this copy has it; nothing confirms whose log it is")
        else:
            signed = f"{self.evaluation.counted} of {self.evaluation.known} validators of the policy signed"
            audit = spell_command("audit", self.place.log, policy=self.place.policy)
            lines.append(f"  checked  each is in the log that {signed}. Whether that keeps its rules: {audit}")
        if self.published.by_tables:
            found = "by this replica's own tables, which nobody signed: what they leave out is not here"
            lines.append(f"  found    {found}")
        lines.append(self.place.used.line)
        if self.evaluation is None:
            lines.append("Next: name the policy whose signatures you trust, with --policy FILE")
        return lines

    def _describe_basis(self, counts: Counts) -> str:
        """Return what dates rest on (specs/times.md, O5)."""
        if not self.basis_known:
            return "and unknown is what they rest on: this copy does not say how validators vote"
        return f"{' or '.join(sorted(counts.bases))}{'; --csv and --json say which' if len(counts.bases) > 1 else ''}"


# --- rows, with the same members as text, CSV and JSON (specs/listing.md) ------------------------------


def describe_kind(kind: str) -> str:
    """Return what an entry is, in words."""
    return WORDS.get(kind, UNKNOWN_TYPE)


def to_row(entry: Listed, *, basis_known: bool) -> Row:
    """Return an entry's members; what is not known is None."""
    subject = entry.subjects[0] if entry.subjects else None
    date, finding = entry.date, entry.finding
    return {
        "index": entry.index,
        "day": None if date is None else _day(date.time),
        "date": None if date is None else date.moment,
        "date_basis": None if date is None or not basis_known else date.basis,
        "author": entry.author,
        "what": describe_kind(entry.kind),
        "type": entry.kind,
        "subject": None if subject is None else subject.name or None,
        "digest": None if subject is None else _first_digest(subject),
        "subjects": len(entry.subjects),
        "statement": None if entry.id is None else entry.id.hex(),
        "outcome": None if finding is None else finding.outcome,
        "grade": work_out(finding).grade if isinstance(finding, GradedFinding) else None,
    }


@lru_cache(64)  # a list goes from day to day
def _day_by_number(day: int) -> str:
    return day_of(day * _DAY_MS)


def _day(time: int | None) -> str | None:
    return None if time is None else _day_by_number(time // _DAY_MS)


def _first_digest(subject: Subject) -> str | None:
    """Return a digest as ``find`` takes it: the one that most people can compute, if it is there."""
    if not subject.digest:
        return None
    name = "sha256" if "sha256" in subject.digest else next(iter(subject.digest))
    value = subject.digest[name]
    return f"{name}:{value.hex() if isinstance(value, bytes) else value}"


# --- counts -------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Counts:
    """How many entries of each kind each author has, from which day to which, and what their dates rest on."""

    total: int = 0
    bases: set[str] = field(default_factory=set[str])
    _counts: Counter[tuple[str, str]] = field(default_factory=Counter[tuple[str, str]])
    _times: dict[tuple[str, str], list[int | None]] = field(default_factory=dict[tuple[str, str], list[int | None]])

    def watch(self, entries: Iterable[Listed]) -> Iterator[Listed]:
        """Yield entries, which come newest first, and count them."""
        for entry in entries:
            key = entry.author, entry.kind
            time = None if entry.date is None else entry.date.time
            self.total += 1
            self.bases.add(UNKNOWN if entry.date is None else entry.date.basis)
            self._counts[key] += 1
            self._times.setdefault(key, [time, time])[0] = time
            yield entry

    def rows(self, watched: Iterable[Listed]) -> Iterator[Row]:
        """Count all that is watched, and yield the counts, by author and then the most frequent first."""
        for _ in watched:
            pass
        ordered = sorted(self._counts.items(), key=lambda item: (item[0][0], -item[1], item[0][1]))
        for (author, kind), count in ordered:
            first, last = map(_day, self._times[author, kind])
            named = {"author": author, "what": describe_kind(kind), "type": kind}
            yield {**named, "count": count, "first_day": first, "last_day": last}


# --- CSV ----------------------------------------------------------------------------------------------


def write_csv(columns: Sequence[str], rows: Iterable[Row]) -> Iterator[str]:
    """Yield a table as CSV (RFC 4180), some rows at a time, the line with the names of the columns first."""
    text = io.StringIO(newline="")
    writer = csv.writer(text)
    writer.writerow(columns)
    for number, row in enumerate(rows, 1):
        writer.writerow([_still(row[name]) for name in columns])
        if number % _ROWS == 0:
            yield text.getvalue()
            text.seek(0)
            text.truncate()
    yield text.getvalue()


def _still(value: str | int | None) -> str | int:
    """Return a cell that no spreadsheet runs: an apostrophe before what may be a formula, and before an apostrophe.

    Whoever takes one apostrophe off the front, where there is one, has the text as it was.
    """
    if value is None:
        return ""
    begins = value.lstrip()[:1] if isinstance(value, str) else ""
    return f"'{value}" if begins in _ACTIVE and begins else value


# --- text ---------------------------------------------------------------------------------------------


def describe_entries(rows: Sequence[Row]) -> list[str]:
    """Return one line for each entry, in columns."""
    cells = [
        (
            str(row["index"]), str(row["day"] or UNKNOWN), str(row["author"]), str(row["what"]),
            _shorten(row["statement"]), _describe_about(row),
        )
        for row in rows
    ]  # fmt: skip
    return _align(("log index", "day", "author", "what", "statement", "about"), cells)


def describe_counts(rows: Sequence[Row]) -> list[str]:
    """Return one line for each author and kind, in columns."""
    cells = [
        (
            str(row["count"]), str(row["author"]), str(row["first_day"] or UNKNOWN), str(row["last_day"] or UNKNOWN),
            str(row["what"] if row["what"] != UNKNOWN_TYPE else f"{UNKNOWN_TYPE} {row['type']}"),
        )
        for row in rows
    ]  # fmt: skip
    return _align(("count", "author", "first day", "last day", "what"), cells)


def _describe_about(row: Row) -> str:
    """Return what an entry is about; all of it is in the CSV."""
    if row["type"] == SEALED_ENTRY:
        return "sealed: what it says is not in the log"
    words: list[str] = [] if row["subject"] is None else [str(row["subject"])]
    if row["digest"] is not None:
        name, _, digest = str(row["digest"]).partition(":")
        words.append(f"{name}:{_shorten(digest)}")
    more = int(row["subjects"] or 0) - 1
    words += [f"and {more} more"] if more > 0 else []
    graded = "" if row["grade"] in (None, "nothing") else f", {row['grade']}"
    words += [f"({row['outcome']}{graded})"] if row["outcome"] is not None else []
    words += [f"({row['type']})"] if row["what"] == UNKNOWN_TYPE else []
    return "  ".join(words)


def _shorten(digest: str | int | None) -> str:
    text = "" if digest is None else str(digest)
    return text if len(text) <= _DIGITS else f"{text[:_DIGITS]}…"


def _align(heads: tuple[str, ...], cells: Sequence[tuple[str, ...]]) -> list[str]:
    """Return lines with the first column to the right, the others to the left; none without cells."""
    rows = [heads, *cells] if cells else []
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join([first.rjust(widths[0]), *map(str.ljust, rest, widths[1:])]).rstrip() for first, *rest in rows]

"""Credit and describe the admissions, key sets and envelopes that ``log list`` and ``log search`` show (PB15)."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from glasslog.predicates.publishers import Admission, KeySet
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query

if TYPE_CHECKING:
    from glasslog_reader.log_view import LogView
    from glasslog_reader.lookup import Lookup

CREDIT_FIELDS = ("publisher", "envelope", "disowned_at", "rejection", "note")
_DIGITS = 16  # of an ID in a note


@dataclass(frozen=True, slots=True)
class CheckedEntry:
    """An admission, key set or envelope after the acceptance rule; or None, with the ``problem`` that prevented it."""

    entry: Entry | None
    problem: str = ""

    @property
    def attestation(self) -> Entry | None:
        """The publisher's attestation, if this is a credited envelope."""
        return None if self.entry is None or self.entry.credit is None else self.entry

    @property
    def note(self) -> str:
        """A line that says what the entry means for its publisher."""
        if (entry := self.entry) is None:
            return f"not checked, so credited to no publisher ({self.problem})"
        if entry.rejection is not None:
            return f"rejected ({entry.rejection})"
        if entry.credit is None or entry.envelope is None:
            return _describe_record(entry)
        words = [] if entry.disowned_at is None else [f"DISOWNED at log index {entry.disowned_at}"]
        words += [] if entry.credit.name == entry.author else [f"as {entry.credit.name}"]
        ids = {"publisher": entry.credit.publisher, "attestation": entry.id, "envelope": entry.envelope}
        return ", ".join([*words, *(f"{name} {value.hex()[:_DIGITS]}" for name, value in ids.items())])

    def to_value(self) -> dict[str, str | int | None]:
        """Return the ``CREDIT_FIELDS``. Only an entry that counts has a publisher."""
        value: dict[str, str | int | None] = {**dict.fromkeys(CREDIT_FIELDS), "note": self.note}
        if (entry := self.entry) is None or entry.rejection is not None:
            return value | {"rejection": None if entry is None else entry.rejection}
        publisher = entry.claimed_publisher if entry.credit is None else entry.credit.publisher
        ids = {"publisher": publisher, "envelope": entry.envelope}
        return value | {name: each.hex() for name, each in ids.items() if each} | {"disowned_at": entry.disowned_at}


def _describe_record(entry: Entry) -> str:
    match entry.predicate:
        case Admission(status=status, compromised_from=int() as marked):
            action = "suspends" if status == "suspended" else "admits"
            return f"{action} the name, and marks it as COMPROMISED from log index {marked}"
        case Admission(status="suspended"):
            return "suspends the name"
        case Admission(quota=quota, organisation=organisation):
            owner = "" if organisation is None else f" for {organisation.name}"
            return f"admits the name{owner}, with {quota.entries_per_day:,} entries a day"
        case KeySet(serial=serial, keys=keys, names=names, disowned=disowned):
            count = "1 key" if len(keys) == 1 else f"{len(keys) or 'no'} keys"
            start = min((key.from_index for key in disowned), default=None)
            denied = "" if start is None else f"; disowns {len(disowned)} from log index {start}"
            return f"key set {serial}: {count} for {', '.join(names)}{denied}"
        case _:
            return ""


class EntryChecker:
    """Applies the acceptance rule to single entries. It opens the search only for the first one."""

    def __init__(self, view: LogView) -> None:
        self._view = view

    @cached_property
    def _opened(self) -> Lookup | OperatingError:
        try:
            return self._view.lookup
        except OperatingError as error:
            return error

    @property
    def _lookup(self) -> Lookup:
        if isinstance(self._opened, OperatingError):
            raise self._opened.with_traceback(None)
        return self._opened

    def check(self, index: int, identifier: bytes | None) -> CheckedEntry:
        """Check the entry with this index and ID. It never raises, so that no publisher can make a listing fail."""
        try:
            if index >= self._lookup.size:
                return CheckedEntry(None, "it is not in a published checkpoint yet")
            entry = self._lookup.entry(index)
        except OperatingError as error:
            return CheckedEntry(None, f"{error.code}: {error.fact}")
        if entry is None or identifier not in entry.ids:
            return CheckedEntry(None, "the log had another entry at this index when it was read again")
        return CheckedEntry(entry)

    def find_publisher(self, name_or_id: str) -> list[int]:
        """Return the log indices of a publisher's attestations.

        Raises:
            OperatingError: LIST-04, the log has no such publisher; or as ``Lookup.find``.
        """
        lookup = self._lookup
        author = lookup.identify(name_or_id)
        if "@" in author or (author == name_or_id and lookup.publisher(author) is None):
            step = "list the admitted names with --type admission instead of --author"
            refuse("LIST-04", f"{name_or_id} is not a publisher in {lookup.origin}", step)
        return [entry.index for entry in lookup.search(Query(author=author))]

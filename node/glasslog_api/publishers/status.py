"""Compare a publisher's folder and journal with its record in the verified log."""

from __future__ import annotations

from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import Admission
from glasslog.publishers.registry import KeySetRecord
from glasslog.publishers.statements import encode_key
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_lab.submission.publisher.folder import NEXT_KEY, PublisherFolder
from glasslog_lab.submission.publisher.journal import CANCELLED, open_journal
from glasslog_lab.submission.publisher.relay_requests import RelayRequests
from glasslog_lab.submission.publisher.verified_log import Standing, read_standing
from glasslog_reader.lookup import Entry, Lookup, PublisherRecord


@dataclass(frozen=True, slots=True)
class Mark:
    """A sponsor's report that a name was compromised from log index ``start`` up to the admission at ``index``."""

    name: str
    start: int
    index: int


@dataclass(slots=True)
class PublisherStatus:
    """A publisher's record at one verified checkpoint.

    Attributes:
        standing: The record, which is empty if the log has nothing about the ID.
        name: The name that the publisher uses or that the reader asked about. No key set may list it yet.
        key: This machine's signing key, if the publisher is the user's own.
        withheld: The IDs of attestations that this machine signed and the log lacks.
        displaced: Those under whose number the log has another attestation.
        cancelled: Those that this check gave up, because their key was revoked before they were logged.
    """

    standing: Standing
    name: str | None = None
    key: bytes | None = None
    withheld: list[str] = field(default_factory=list[str])
    displaced: list[str] = field(default_factory=list[str])
    cancelled: list[str] = field(default_factory=list[str])

    @property
    def record(self) -> PublisherRecord:
        """The publisher's names, admissions and key sets."""
        return self.standing.record

    @property
    def size(self) -> int:
        """The checkpoint's size."""
        return self.standing.size

    @property
    def key_set(self) -> KeySetRecord | None:
        """The current key set, if one is logged."""
        return self.standing.key_set

    def name_status(self, name: str) -> str:
        """Return ``active``, ``suspended``, ``taken`` (by another ID) or ``not admitted``."""
        return self.standing.name_status(name)

    def list_keys(self) -> dict[str, bool]:
        """Return every key that a key set has listed, in base64, and whether it is current."""
        return {encode_key(key): is_current for key, is_current in self.standing.list_keys().items()}

    def list_admissions(self) -> list[Entry]:
        """Return the admissions of the publisher's own names, and of the one that this machine has asked for.

        Only a name's sponsor is heard, and only about a name that both sides chose: any member can admit an ID under
        any name, and any publisher can list any name in a key set.
        """
        names = {*self.record.names, *([self.name] if self.key is not None else [])}
        return [entry for entry in self.record.admissions if admitted_name(entry) in names]

    def list_conflicts(self) -> list[Entry]:
        """Return the well-formed admissions that give one of these names to another ID, whether or not they count.

        One that does not count still passes in an offline proof, which cannot show the name's earlier binding.
        """
        for_others = (entry for entry in self.list_admissions() if entry.claimed_publisher != self.record.id)
        return [entry for entry in for_others if entry.rejection is None or entry.rejection.startswith("ENVELOPE-05")]

    def list_marks(self) -> list[Mark]:
        """Return the marks on the publisher's names. Of admissions that repeat a mark, only the first is listed."""
        marks, latest = list[Mark](), dict[str, int | None]()
        for entry in self.list_admissions():
            admission, name = entry.predicate, admitted_name(entry)
            is_own = entry.rejection is None and entry.claimed_publisher == self.record.id
            if is_own and isinstance(admission, Admission):
                start = admission.compromised_from
                if start is not None and start != latest.get(name):
                    marks.append(Mark(name, start, entry.index))
                latest[name] = start
        return marks


def admitted_name(admission: Entry) -> str:
    """Return the name in an admission."""
    return read_subjects(admission.statement)[0].name


def read_status(lookup: Lookup, name_or_id: str) -> PublisherStatus | None:
    """Return any publisher's status; None if the log has no such publisher."""
    if (record := lookup.publisher(name_or_id)) is None:
        return None
    status = PublisherStatus(Standing(record, lookup.size))
    if "@" in name_or_id:
        status.name = name_or_id
    elif status.key_set is not None:
        status.name = status.key_set.names[0]  # the one that it asked for last
    return status


def check_publisher(folder: PublisherFolder, log: str, policy: Path) -> PublisherStatus:
    """Return the status of the user's publisher, and settle its journal and an interrupted key rotation.

    Raises:
        OperatingError: as ``read_standing`` and ``open_journal``.
    """
    with open_journal(folder.path) as journal:
        standing = read_standing(folder, journal, log, policy)
        successor = key_path(folder.path / NEXT_KEY, Purpose.PUBLISHER_SIGNING)
        if successor.exists() and folder.read_key(NEXT_KEY).public in standing.list_keys():
            successor.replace(key_path(folder.path, Purpose.PUBLISHER_SIGNING))
        status = PublisherStatus(standing, folder.name, folder.read_key().public)
        with journal.transaction():
            for batch in journal.list_unsettled():
                missing = standing.missing[batch.key]
                if standing.is_revoked(batch.signer):
                    batch.outcome = CANCELLED
                    journal.save(batch)
                    status.cancelled += missing.withheld + missing.displaced
                else:
                    status.withheld += missing.withheld
                    status.displaced += missing.displaced
    return status


def ask_quota_use(folder: PublisherFolder) -> dict[str, int] | None:
    """Return the use of today's quota as the sponsor reports it; None if it does not."""
    with suppress(OperatingError), closing(RelayRequests(folder, None, 0)) as relay:
        return relay.ask_quota_use()
    return None

"""Judge given pins or releases without their files, as a download that matches them would be judged."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256

from glasslog.claims.index.logged_releases import LoggedRelease, list_releases
from glasslog.predicates.pin import Pin
from glasslog_api.verify.result import reject
from glasslog_api.verify.rules.publishers import is_by
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Evidence, ListAbsent, Wanted
from glasslog_api.verify.search.log_search import LogSearch
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, select


class EntrySearch(LogSearch):
    """The search among some entries about one model, whose ``title`` is a commit's address or a release's name."""

    def __init__(
        self, lookup: Lookup, title: str, entries: Sequence[Entry], list_absent: ListAbsent | None = None
    ) -> None:
        super().__init__(lookup, sha256(title.encode()).digest())
        self._title, self._list_absent = title, list_absent
        self._entries = sorted(entries, key=lambda entry: -entry.index)

    def find(self, wanted: Wanted, demands: Requirements) -> Evidence:
        """Return the evidence as ``LogSearch.find`` does, for a download that may lack some files."""
        return replace(super().find(wanted, demands), list_absent=self._list_absent)

    def _list_pins(self, pinner: str, demands: Requirements) -> Sequence[Entry]:
        if not (pins := [entry for entry, _ in select(self._list_by(pinner), Pin)]):
            wanted = " or ".join(demands.pinners)
            reject("not-pinned", f"{self._title} has no pin by {wanted}", f"do not load it; ask {wanted} to pin it")
        return pins

    def _list_releases(self, publisher: str, demands: Requirements) -> tuple[Sequence[Entry], Sequence[LoggedRelease]]:
        entries = self._list_by(publisher)
        if not (releases := list_releases(make_claims(entries).with_publishers)):
            reject(
                "not-released", f"{self._title} has no release by {' or '.join(demands.publishers)}", "do not load it"
            )
        return entries, sorted(releases, key=lambda released: -released.release.index)

    def _list_by(self, author: str) -> list[Entry]:
        return [entry for entry in self._entries if is_by(entry, author)]

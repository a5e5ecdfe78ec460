"""Find the commits of a Hub repository that a request's pinners have pinned, and the newest one that it allows."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from glasslog.claims.logged_pins import LoggedPin
from glasslog.claims.pinned_sources import digest_names
from glasslog.predicates._source_names import list_former_sources
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub
from glasslog_api.verify.entry_search import EntrySearch
from glasslog_api.verify.log_verdict import OpenLog
from glasslog_api.verify.pin_search import reject_unpinned
from glasslog_api.verify.requirements import Requirements
from glasslog_api.verify.result import REFUSED, VerificationError
from glasslog_lab._hub_addresses import DEFAULT_BRANCH, REPOSITORY_NAME
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry, select

_COMMIT_DIGITS = re.compile("[0-9a-f]{7,40}")


def is_commit_prefix(revision: str) -> bool:
    """Return whether a revision looks like a commit, or like its first digits."""
    return _COMMIT_DIGITS.fullmatch(revision.lower()) is not None


def list_repositories(pin: Pin) -> list[str]:
    """Return the name of a pin's repository on the Hub and its former names; none for another source."""
    sources = (pin.source, *list_former_sources(pin.evidence))
    names = [source[len(HUB_PREFIX) :] for source in sources] if is_on_hub(pin.source) else []
    return [name for name in names if REPOSITORY_NAME.fullmatch(name) and "--" not in name]  # they become paths


@dataclass(frozen=True, slots=True)
class JudgedCommit:
    """A pinned commit. ``pin`` lists its files, and ``failure`` is the verdict on them unless they are allowed."""

    commit: str
    pin: Pin
    failure: VerificationError | None


class _UnpinnedSearch(EntrySearch):
    """The search for a source of which the pinners have no pin."""

    def __init__(self, lookup: Lookup, source: str) -> None:
        super().__init__(lookup, source, ())

    def _list_pins(self, pinner: str, demands: Requirements) -> Sequence[Entry]:  # noqa: ARG002  the reason names all pinners
        reject_unpinned(self._lookup, [digest_source(self._title)], demands.pinners, self._title)


class PinnedCommits:
    """The pins of one repository, under its present or a former name, by the authors whose pins can allow a model."""

    def __init__(self, log: OpenLog, repository: str) -> None:
        self._log, self._source = log, HUB_PREFIX + repository
        self._judged = dict[str, JudgedCommit]()
        key = digest_source(self._source)
        self._pins = [(entry, pin) for entry, pin in self._find(key) if key in digest_names(pin) and pin.commit]

    def _find(self, digest: bytes) -> list[tuple[Entry, Pin]]:
        lookup, pinners = self._log.witnessed, self._log.request.pinners
        found = (lookup.find([digest], types=[Pin], author=pinner, subjects_only=True) for pinner in pinners)
        by_index = {entry.index: entry for entries in found for entry in entries}
        return list(select([by_index[index] for index in sorted(by_index)], Pin))

    def check_pinned(self) -> None:
        """Raise VerificationError if no rule can allow the repository, so that a download would be in vain."""
        is_alias = "/" not in self._source[len(HUB_PREFIX) :]  # only the Hub knows what it stands for
        if not self._pins and not is_alias and not self._log.request.accepts_releases:
            self._log.judge(_UnpinnedSearch(self._log.witnessed, self._source))  # an older copy gives no verdict

    def list_commits(self, revision: str | None = None) -> list[str]:
        """Return the pinned commits that a revision can stand for, the one that was pinned last first.

        A second pinner's pin does not make a commit newer. Without a revision, commits that were pinned only from
        another branch or a tag come after the others, because they are often older or another variant.
        """
        is_default = revision in (None, DEFAULT_BRANCH)
        commits, others = list[str](), list[str]()
        for _, pin in self._pins:
            commit = pin.commit or ""
            if is_default:
                (commits if pin.revision in (None, DEFAULT_BRANCH) else others).append(commit)
            elif revision and (pin.revision == revision or _is_abbreviation(revision, commit)):
                commits.append(commit)
        return list(dict.fromkeys([*reversed(dict.fromkeys(commits)), *reversed(dict.fromkeys(others))]))

    def list_pins(self, commit: str) -> list[Pin]:
        """Return the pins of a commit, the newest one first."""
        return [pin for _, pin in reversed(self._select(commit))]

    def _select(self, commit: str) -> list[tuple[Entry, Pin]]:
        named = [(entry, pin) for entry, pin in self._pins if pin.commit == commit]
        # A repository keeps its commits under an alias, and under a name that it got after it was pinned.
        return named or [(entry, pin) for entry, pin in self._find(bytes.fromhex(commit)) if pin.commit == commit]

    def judge(self, commit: str) -> JudgedCommit | None:
        """Return the verdict that a commit's pinned files would get; None if it is not pinned."""
        if commit not in self._judged and (pins := self._select(commit)):
            newest = pins[-1][1]
            search = EntrySearch(self._log.witnessed, newest.address, [entry for entry, _ in pins])
            try:
                accepted = self._log.judge(search)[0].attested
            except VerificationError as error:
                self._judged[commit] = JudgedCommit(commit, newest, error)
            else:
                assert isinstance(accepted, LoggedPin), "the search has only pins"
                self._judged[commit] = JudgedCommit(commit, accepted.contents, None)
        return self._judged.get(commit)

    def choose(self, commits: Sequence[str]) -> JudgedCommit | None:
        """Return the first of these pinned commits that is not refused, or else the first; None if there are none.

        A commit without a verdict ends the search, because an older one is meant only if that commit is refused.
        """
        for judged in filter(None, map(self.judge, commits)):
            if judged.failure is None or judged.failure.status != REFUSED:
                return judged
        return self.judge(commits[0]) if commits else None


def _is_abbreviation(revision: str, commit: str) -> bool:
    return is_commit_prefix(revision) and commit.startswith(revision.lower())

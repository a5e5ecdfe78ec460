"""Judge the pinned commits of a Hub repository, with their references, by the log alone.

An address without a revision means the newest commit that is not refused here, and the inventory gives the same
verdicts. So a refused commit is never downloaded, and never depends on the Hub.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.verdict.objections import Code
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog_api.verify.files.absent_files import choose_download
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError
from glasslog_api.verify.rules.log_verdict import LogJudge
from glasslog_api.verify.rules.references import (
    DEPTH_MAX,
    CheckedReference,
    list_objections,
    reject_reference,
    reject_unsupported,
)
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.rules.selection import Candidate
from glasslog_api.verify.search.download_search import find_pairs
from glasslog_api.verify.search.entry_search import EntrySearch
from glasslog_api.verify.search.pin_search import may_list, reject_unpinned
from glasslog_api.verify.search.pinned_names import find_by_names, find_by_subject, list_repositories
from glasslog_api.verify.search.pinned_references import PinnedReference, list_pinned_references
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, find_hub_repository, parse_hub_url
from glasslog_artifacts.model_layout import is_metadata
from glasslog_host.errors import OperatingError
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry

_COMMIT_DIGITS = re.compile("[0-9a-f]{7,40}")
_NEEDS_FILES = Reason(Code.OUTSIDE_REFERENCE.value, "only its files show whether a rule allows it", "verify the model")


def is_commit_prefix(revision: str) -> bool:
    """Return whether a revision looks like a commit, or like its first digits."""
    return _COMMIT_DIGITS.fullmatch(revision.lower()) is not None


def choose_files(request: Request, names: Sequence[str], below: str, cached: Collection[str]) -> Sequence[str]:
    """Return which of a commit's files an address needs. ``below`` is the path in it, if any.

    Raises:
        OperatingError: as ``choose_download``.
    """
    if below in names:
        from glasslog_artifacts.hub.hub_downloads import list_file_patterns

        patterns = list_file_patterns(below, "model")
        return [name for name in names if any(fnmatchcase(name, each) for each in patterns)]
    scopes = [demands.scope for demands in request.alternatives]
    if below or not all(scope.is_partial for scope in scopes):
        return names
    skipped = [each for each in scopes[0].allowed_missing if all(each in scope.allowed_missing for scope in scopes)]
    return choose_download(names, cached, skipped)


@dataclass(frozen=True, slots=True)
class JudgedCommit:
    """A pinned commit. ``pin`` lists its files, and ``failure`` is the verdict on them unless they are allowed."""

    commit: str
    pin: Pin
    failure: VerificationError | None

    @property
    def refusal(self) -> VerificationError | None:
        """The failure, unless it is only the lack of a verdict."""
        return self.failure if self.failure is not None and self.failure.status == REFUSED else None


class _UnpinnedSearch(EntrySearch):
    """The search for a source of which the pinners have no pin."""

    def __init__(self, lookup: Lookup, source: str) -> None:
        super().__init__(lookup, source, ())

    def _list_pins(self, pinner: str, demands: Requirements) -> Sequence[Entry]:  # noqa: ARG002  the reason names all pinners
        reject_unpinned(self._lookup, [digest_source(self._title)], demands.pinners, self._title)


class PinnedCommits:
    """The pins of one repository, under any of its names, by the authors whose pins can allow a model.

    ``names`` begins with the one that was asked for, and ``below`` is the path in the address. Only the pins that
    list that path count, because a repository's variants are often pinned one by one, at different commits.
    """

    def __init__(
        self, log: LogJudge, names: Sequence[str], below: str = "", references: ReferenceJudge | None = None
    ) -> None:
        self._log, self._names, self._below = log, names, below
        self._references = references or ReferenceJudge(log)
        self._judged = dict[str, JudgedCommit]()
        self._pins = find_by_names(log, names)
        # If no pin lists the path, all of them count, and the comparison of the files gives the reason.
        self._is_path_listed = bool(below) and any(may_list(pin, below) for _, pin in self._pins)

    def _counts(self, pin: Pin) -> bool:
        return not self._is_path_listed or may_list(pin, self._below)

    @property
    def is_pinned(self) -> bool:
        """Whether any commit is pinned."""
        return bool(self._pins)

    @property
    def names(self) -> list[str]:
        """All known names of the repository."""
        recorded = (name for _, pin in reversed(self._pins) for name in list_repositories(pin))
        return list(dict.fromkeys([*self._names, *recorded]))

    def judge_unpinned(self) -> VerificationError | None:
        """Return the failure if no rule can allow the repository, so that a download would be in vain."""
        if self._pins or self._log.request.accepts_releases:
            return None
        outcome = self._log.judge(_UnpinnedSearch(self._log.witnessed, HUB_PREFIX + self._names[0]))
        assert isinstance(outcome, VerificationError), "the search finds nothing"
        return outcome

    def list_commits(self, revision: str | None = None) -> list[str]:
        """Return the pinned commits that a revision can stand for, the one that was pinned last first.

        A second pinner's pin does not make a commit newer. Without a revision, commits that were pinned only from
        another branch or a tag come after the others, because they are often older or another variant.
        """
        is_default = revision in (None, DEFAULT_BRANCH)
        commits, others = list[str](), list[str]()
        for pin in (pin for _, pin in self._pins if self._counts(pin)):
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
        """Return a commit's pins under any name, as ``find_pins`` does: a renamed repository keeps its commits."""
        found = find_by_subject(self._log, bytes.fromhex(commit))
        return [(entry, pin) for entry, pin in found if pin.commit == commit and self._counts(pin)]

    def judge(self, commit: str) -> JudgedCommit | None:
        """Return the verdict that a download of a commit would get if it matched its pin; None if it is not pinned."""
        if commit not in self._judged and (pins := self._select(commit)):
            named = [pin for _, pin in self._pins if pin.commit == commit and self._counts(pin)]
            pin = named[-1] if named else pins[-1][1]
            search = EntrySearch(self._log.witnessed, pin.address, [entry for entry, _ in pins], self._list_absent)
            outcome = self._log.judge(search)
            if not isinstance(outcome, VerificationError):
                pin = _read_pin(outcome[0])
                # A single file is verified without the configuration beside it.
                checked = [] if self._below else self._references.check(pin, outcome[0].match.absent)
                if refused := list_objections([each for each in checked if each.status == REFUSED]):
                    outcome = self._log.judge(search, known=refused)  # a rule may excuse them
            if isinstance(outcome, VerificationError):
                self._judged[commit] = JudgedCommit(commit, pin, outcome)
            else:
                self._judged[commit] = JudgedCommit(commit, _read_pin(outcome[0]), None)
        return self._judged.get(commit)

    def _list_absent(self, names: Sequence[str]) -> tuple[str, ...]:
        """Return the files of a pin that a machine with an empty cache would not download."""
        listed = [name for name in names if not is_metadata(name)]
        try:
            return tuple(sorted({*listed}.difference(choose_files(self._log.request, listed, self._below, ()))))
        except OperatingError:
            return ()  # the address does not say which variant is wanted, which the download reports

    def choose(self, commits: Sequence[str]) -> JudgedCommit | None:
        """Return the first of these pinned commits that is not refused, or else the first; None if there are none.

        A commit without a verdict ends the search, because an older one is meant only if that commit is refused.
        """
        for judged in filter(None, map(self.judge, commits)):
            if judged.refusal is None:
                return judged
        return self.judge(commits[0]) if commits else None

    def may_be_released(self, pin: Pin) -> bool:
        """Return whether a release that is not refused has a pin's weights, so that it may allow the same files."""
        found = self.find_release(pin)
        return found.status != REFUSED if isinstance(found, VerificationError) else found is not None

    def find_release(self, pin: Pin) -> int | VerificationError | None:
        """Return the log index of the allowed release of a pin's weights, or the failure; None if they have none."""
        lookup, by_size = self._log.witnessed, sorted(pin.files, key=lambda file: -file.bytes)
        absent = self._list_absent([file.name for file in by_size])
        largest = [*by_size[:1], *[file for file in by_size if file.name not in absent][:1]]  # also of a variant
        files = (digest_of(file, algorithm) for file in (*largest, pin.manifest) for algorithm in ("blake3", "sha256"))
        digests = list(dict.fromkeys(filter(None, (digest_of(pin.content_root, TENSORS), *files))))
        publishers = {publisher for demands in self._log.request.alternatives for publisher in demands.publishers}
        if not (entries := [entry for each in sorted(publishers) for entry in find_pairs(lookup, each, digests)]):
            return None
        outcome = self._log.judge(EntrySearch(lookup, pin.address, entries, self._list_absent))
        if isinstance(outcome, VerificationError):
            return outcome
        attested = outcome[0].attested
        assert not isinstance(attested, LoggedPin), "the search has only releases"
        return attested.release.index


def _read_pin(accepted: Candidate) -> Pin:
    assert isinstance(accepted.attested, LoggedPin), "the search has only pins"
    return accepted.attested.contents


def _is_abbreviation(revision: str, commit: str) -> bool:
    return is_commit_prefix(revision) and commit.startswith(revision.lower())


class ReferenceJudge:
    """Judges the references that pins record. It refuses only what ``check_references`` would refuse too."""

    def __init__(self, log: LogJudge) -> None:
        self._log = log
        self._parents = list[Pin]()
        self._failures = dict[tuple[str | None, bool], VerificationError | None]()

    def check(self, pin: Pin, absent: Collection[str] = ()) -> list[CheckedReference]:
        """Return the references of an accepted pin that are refused or have no verdict, except in ``absent`` files."""
        self._parents.append(pin)
        try:
            present = (each for each in list_pinned_references(pin) if each.reference.file not in absent)
            return list(filter(None, map(self._check, present)))
        finally:
            self._parents.pop()
            if not self._parents:
                self._failures.clear()  # in a circle, they assume that this model is allowed

    def _check(self, pinned: PinnedReference) -> CheckedReference | None:
        reference, address = pinned.reference, pinned.reference.address
        # Loaders try a name as a path first.
        if address is None or os.path.lexists(reference.value) or len(self._parents) > DEPTH_MAX:
            return reject_reference(reference, reference.value, _needs_files(), is_local=True)
        if find_hub_repository(address) is None:
            return reject_unsupported(reference, address)
        if (key := (address, reference.is_model)) not in self._failures:
            self._failures[key] = self._judge(address, pinned)
        failure = self._failures[key]
        return None if failure is None else reject_reference(reference, address, failure, is_local=False)

    def _judge(self, address: str, pinned: PinnedReference) -> VerificationError | None:
        request = self._log.request.drop_model_options().require_weights(pinned.reference.is_model)
        try:
            repository, _, revision, _ = parse_hub_url(address)
        except OperatingError:
            return _needs_files()
        pins = PinnedCommits(LogJudge(request, self._log.view), [repository, *pinned.other_names], "", self)
        if (failure := pins.judge_unpinned()) is not None:
            return failure
        commits = pins.list_commits(revision)
        if any(parent.commit in commits for parent in self._parents):
            return None
        chosen = pins.choose(commits)
        if chosen is not None and chosen.refusal is None:
            return chosen.failure
        if request.accepts_releases:  # a branch may have moved to a release
            is_commit = chosen is not None and is_commit_prefix(revision or "")
            return chosen.refusal if chosen and is_commit and not pins.may_be_released(chosen.pin) else _needs_files()
        # A revision that is not pinned may have the files of one that is.
        nearest = chosen or pins.choose(pins.list_commits())
        return (None if nearest is None else nearest.refusal) or _needs_files()


def _needs_files() -> VerificationError:
    return VerificationError(UNDETERMINED, [_NEEDS_FILES])

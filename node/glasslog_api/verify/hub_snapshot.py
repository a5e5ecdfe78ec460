"""Decide which commit and which files an ``hf://`` address means, and download those that the cache lacks.

The Hub's client is imported only if the Hub has to be asked, so a cached and approved model does not depend on it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NoReturn

from glasslog.predicates.pin import Pin
from glasslog_api.verify.absent_files import choose_download
from glasslog_api.verify.log_verdict import open_log
from glasslog_api.verify.pinned_commits import JudgedCommit, PinnedCommits, list_repositories
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import REFUSED
from glasslog_lab._hub_addresses import DEFAULT_BRANCH, FULL_COMMIT, HubPin, HubUrl, parse_hub_url
from glasslog_lab._hub_cache import locate_snapshot, read_ref
from glasslog_lab._hub_errors import Failure, HubError
from glasslog_lab._locations import Location, mask_credentials, resolve
from glasslog_lab._model_layout import is_metadata


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The local copy of what an address names.

    Attributes:
        location: The snapshot, or the folder or file in it that the address names.
        address: The address as it was given.
        commit: The commit that was chosen for it.
        is_from_hub: Whether the Hub's client resolved the address's branch or tag to that commit.
        notes: Sentences about the choice of the commit.
    """

    location: Location
    address: HubUrl
    commit: str
    is_from_hub: bool = False
    notes: Sequence[str] = ()

    def record_revision(self) -> None:
        """Tell offline loaders that the branch has this commit. That must wait until the commit is verified."""
        if self.is_from_hub:
            from glasslog_lab._hub_downloads import record_revision

            record_revision(self.address.repository, self.address.revision, self.commit)


@dataclass(frozen=True, slots=True)
class _Choice:
    """A commit, with the verdict on its pin if it has one. ``pin`` says which files are needed; None for all."""

    commit: str
    judged: JudgedCommit | None = None
    pin: Pin | None = None
    is_from_hub: bool = False
    notes: Sequence[str] = ()


class SnapshotFinder:
    """Finds the snapshot for one address.

    With ``is_locked``, the loader will get the snapshot that is chosen here, so a branch means its approved commit.
    Without ``may_download``, only the cache is used.
    """

    def __init__(self, url: str, request: Request, *, is_locked: bool, may_download: bool) -> None:
        self._text = mask_credentials(url)
        self._address = parse_hub_url(self._text)
        self._request, self._is_locked, self._may_download = request, is_locked, may_download

    def find(self) -> Snapshot:
        """Return the snapshot, with the files that a verdict needs.

        Raises:
            VerificationError: The files are not in the cache, and would be refused.
            OperatingError: as ``open_log`` and ``resolve``.
        """
        with ExitStack() as stack:
            pins = None
            if self._request.pinners:
                pins = PinnedCommits(stack.enter_context(open_log(self._request)), self._address.repository)
                pins.check_pinned()
            choice = self._choose_commit(pins)
        location = self._find_cached(choice) or self._download(choice)
        return Snapshot(
            replace(location, text=self._text), self._address, choice.commit, choice.is_from_hub, choice.notes
        )

    # --- the commit ---

    def _choose_commit(self, pins: PinnedCommits | None) -> _Choice:
        revision = self._address.revision
        if revision is not None and FULL_COMMIT.fullmatch(revision.lower()):
            return self._describe(pins, revision.lower())
        approved = self._choose_approved(pins) if self._is_locked else None
        # A release on the branch may be allowed although every pin is refused.
        if approved is not None and (_is_allowed(approved) or not self._request.accepts_releases):
            return approved
        try:
            return replace(self._describe(pins, self._follow_revision()), is_from_hub=self._may_download)
        except HubError as error:
            # Neither the Hub nor the cache knows the branch, so a loader cannot get another commit from them.
            approved = approved or self._choose_approved(pins)
            if approved is None or self._find_cached(approved) is None:
                raise
            return replace(approved, notes=[f"This is the pinned commit, because {error.fact}.", *approved.notes])

    def _choose_approved(self, pins: PinnedCommits | None) -> _Choice | None:
        if pins is None:
            return None
        commits = pins.list_commits(self._address.revision)
        if not self._may_download:
            commits = [each for each in commits if self._list_snapshots(each, pins.list_pins(each)[0])]
        if (chosen := pins.choose(commits)) is None:
            return None
        notes = list[str]()
        if chosen.commit != commits[0] and (newer := pins.judge(commits[0])) and newer.failure is not None:
            notes.append(f"The newer commit {newer.commit[:12]} is refused: {newer.failure.reasons[0].fact}.")
        return _Choice(chosen.commit, chosen, chosen.pin, notes=notes)

    def _follow_revision(self) -> str:
        repository, revision = self._address.repository, self._address.revision
        if not self._may_download:
            return read_ref(repository, revision or DEFAULT_BRANCH, "model") or self._refuse_uncached()
        from glasslog_lab._hub_downloads import resolve_commit

        return resolve_commit(repository, revision)

    def _describe(self, pins: PinnedCommits | None, commit: str) -> _Choice:
        """Return what is known of a commit. An unpinned one verifies if it has the files of a pinned one."""
        if pins is None:
            return _Choice(commit)
        judged = pins.judge(commit)
        nearest = judged or pins.choose(pins.list_commits())
        return _Choice(commit, judged, None if nearest is None else nearest.pin)

    # --- the files ---

    def _list_snapshots(self, commit: str, pin: Pin | None) -> list[Path]:
        """Return the commit's folders in the cache, which has one for each name under which it was downloaded."""
        repositories = (
            [self._address.repository] if pin is None else [self._address.repository, *list_repositories(pin)]
        )
        return [path for each in repositories if os.path.isdir(path := locate_snapshot(HubPin(each, commit)))]  # noqa: PTH112  raises nothing

    def _find_cached(self, choice: _Choice) -> Location | None:
        """Return the cached files, if the commit's pin shows that none is missing or nothing can be downloaded."""
        pin, below = None if choice.judged is None else choice.pin, self._address.below
        listed = [] if pin is None else [file.name for file in pin.files if not is_metadata(file.name)]
        snapshots = self._list_snapshots(choice.commit, pin)
        complete = [snapshot for snapshot in snapshots if listed and self._has_files(snapshot, listed)]
        for snapshot in complete if self._may_download else (*complete, *snapshots):
            if os.path.exists(snapshot / below):  # noqa: PTH110  raises nothing
                return replace(resolve(snapshot / below), name=(below or self._address.repository).rpartition("/")[2])
        return None

    def _has_files(self, snapshot: Path, listed: Sequence[str]) -> bool:
        cached = {name for name in listed if os.path.isfile(snapshot / name)}  # noqa: PTH113  raises nothing
        if self._address.below in listed:
            from glasslog_lab._hub_downloads import list_file_patterns

            patterns = list_file_patterns(self._address.below, "model")
            return cached.issuperset(name for name in listed if any(fnmatchcase(name, each) for each in patterns))
        return cached.issuperset(listed if self._address.below else self._choose_files(listed, cached))

    def _choose_files(self, names: Sequence[str], cached: Collection[str]) -> Sequence[str]:
        """Return all of these files, or only those that a loader needs if every rule accepts a partial download."""
        scopes = [demands.scope for demands in self._request.alternatives]
        if not all(scope.is_partial for scope in scopes):
            return names
        skipped = [each for each in scopes[0].allowed_missing if all(each in scope.allowed_missing for scope in scopes)]
        return choose_download(names, cached, skipped)

    def _download(self, choice: _Choice) -> Location:
        failure = None if choice.judged is None else choice.judged.failure
        # A part of the files may be allowed although the whole pin is not, and a release needs no pin.
        is_whole = not self._address.below and not any(each.scope.is_partial for each in self._request.alternatives)
        if failure is not None and failure.status == REFUSED and is_whole and not self._request.accepts_releases:
            raise failure
        if not self._may_download:
            self._refuse_uncached()
        pinned = {file.name for file in choice.pin.files} if choice.pin is not None and choice.pin.include else None

        def choose(names: Sequence[str], cached: Collection[str]) -> Sequence[str]:
            return self._choose_files([name for name in names if not pinned or name in pinned], cached)

        url = f"{HubPin(self._address.repository, choice.commit).url}/{self._address.below}"
        return resolve(url.removesuffix("/"), choose=choose)

    def _refuse_uncached(self) -> NoReturn:
        fact = f"{self._text} is not in the cache"
        raise HubError(Failure.NO_ANSWER, fact, "verify it by its address, which downloads it")


def _is_allowed(choice: _Choice) -> bool:
    return choice.judged is not None and choice.judged.failure is None


def list_pinned_selections(request: Request, repository: str, commit: str) -> list[frozenset[str]]:
    """Return each set of files that the request's pinners have pinned at a commit, the newest one first."""
    with open_log(request) as log:
        pins = PinnedCommits(log, repository).list_pins(commit)
    return list(dict.fromkeys(frozenset(file.name for file in pin.files) for pin in pins if pin.files))

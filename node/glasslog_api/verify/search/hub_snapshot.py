"""Decide which commit and which files an ``hf://`` address means, and download those that the cache lacks.

The Hub's client is imported only if the Hub has to be asked, so a cached and approved model does not depend on it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NoReturn

from glasslog.claims.verdict.objections import Code
from glasslog.predicates.pin import Pin
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import REFUSED, Reason, VerificationError, replace_reasons
from glasslog_api.verify.rules.log_verdict import LogJudge, open_log
from glasslog_api.verify.rules.rule_conditions import TOO_FEW_PINS
from glasslog_api.verify.search.chosen_snapshot import SkippedCommit, Snapshot
from glasslog_api.verify.search.pinned_commits import JudgedCommit, PinnedCommits, choose_files
from glasslog_api.verify.search.pinned_names import ask_for_other_names, list_repositories
from glasslog_artifacts.files.file_roles import is_document
from glasslog_artifacts.files.locations import Location, mask_credentials, resolve
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, FULL_COMMIT, HubPin, parse_hub_url
from glasslog_artifacts.hub.hub_cache import locate_snapshot, read_ref
from glasslog_artifacts.hub.hub_errors import Failure, HubError
from glasslog_artifacts.model_layout import is_configuration, is_metadata
from glasslog_artifacts.weights.loader_references import format_address
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command

_DIFFERENCES = frozenset({"files-differ", "weights-changed", "other-model"})  # a reason may name no file with these
_WITHDRAWALS = frozenset({Code.WITHDRAWN, Code.OTHER_PUBLISHER_WITHDREW, Code.SOURCE_WITHDRAWN})
_LISTINGS_MAX = 4  # of refused commits, because the Hub limits the rate of requests


@dataclass(frozen=True, slots=True)
class _Choice:
    """A commit, with the verdict on its pin if it has one. ``pin`` says which files are needed; None for all.

    ``approved`` is the commit that the log allows for the address, if the branch is at another one.
    ``release`` is the log index of the release for which a commit with refused pins was chosen.
    """

    commit: str
    judged: JudgedCommit | None = None
    pin: Pin | None = None
    is_from_hub: bool = False
    notes: Sequence[str] = ()
    approved: JudgedCommit | None = None
    release: int | None = None


class SnapshotFinder:
    """Finds the snapshot for one address.

    With ``is_locked``, the loader will get the snapshot that is chosen here, so a branch means its approved commit.
    Without ``may_download``, only the cache is used. ``skipped`` has the newer commits that are refused.
    """

    def __init__(self, url: str, request: Request, *, is_locked: bool, may_download: bool) -> None:
        self._text = mask_credentials(url)
        self._address = parse_hub_url(self._text)
        self._request, self._is_locked, self._may_download = request, is_locked, may_download
        self._names = [self._address.repository]
        self._refused = dict[str, VerificationError]()  # once their files were read
        self._choice: _Choice | None = None
        self._fallback: _Choice | None = None  # what takes the place of the branch's commit, if that is refused
        self._may_skip = False
        self.skipped = list[SkippedCommit]()

    def find(self) -> Snapshot:
        """Return the snapshot, with the files that a verdict needs.

        Raises:
            VerificationError: The files are not in the cache and would be refused, or ``skip`` left no commit.
            OperatingError: as ``open_log`` and ``resolve``.
        """
        self._choice, self._fallback, self._may_skip, revisions = None, None, False, list[str]()
        with ExitStack() as stack:
            pins = self._find_pins(stack.enter_context(open_log(self._request))) if self._request.pinners else None
            choice = self._choice = self._choose_commit(pins)
            if choice.commit in self._refused:
                raise self._refused[choice.commit]
            location = self._find_cached(choice)
            if pins is not None:
                revisions += filter(None, (pin.revision for pin in pins.list_pins(choice.commit)))
                if location is None:
                    self._check_worth_downloading(pins, choice)
        location = replace(location or self._download(choice), text=self._text)
        names = self._names if pins is None else pins.names
        return Snapshot(location, self._address, choice.commit, choice.is_from_hub, choice.notes, names, revisions)

    def is_disallowed(self, error: VerificationError, *, by_reference: bool) -> bool:
        """Return whether the log and the rules refuse the chosen commit, so that intact files would not help.

        Only then may an older commit take its place. ``by_reference`` says that one of its references is disallowed.
        """
        codes = {reason.code for reason in error.reasons}
        if error.status != REFUSED:
            return False
        if self._choice is not None and self._choice.approved is not None:
            return False  # otherwise whoever can push to a reference's branch could downgrade the models that name it
        if error in self._refused.values() or (codes == {Code.OUTSIDE_REFERENCE} and by_reference):
            return True
        judged = None if self._choice is None else self._choice.judged
        if judged is not None and judged.refusal is None:
            return codes == {TOO_FEW_PINS}  # only the files show whether the pinners agree on them
        if codes & _WITHDRAWALS:
            return True  # the release's own files would be refused too
        if self._fallback is not None and error.release and error.release.log_index == self._fallback.release:
            return True  # a pinned commit has the very release from which these files differ
        # No pin allows this commit, but a release might have, if its files or its references were intact.
        has_other_files = any(each.file is not None or each.code in _DIFFERENCES for each in error.reasons)
        return error.release is None or not (has_other_files or codes == {Code.OUTSIDE_REFERENCE})

    def advise_isolation(self, error: VerificationError) -> VerificationError:
        """Return the refusal of a reference, with a next step that suits a branch that has left its approved commit."""
        choice, (reason, *others) = self._choice, error.reasons
        if choice is None or choice.approved is None or error.status != REFUSED:
            return error
        is_allowed = choice.judged is not None and choice.judged.refusal is None
        if is_allowed or reason.code == Code.OUTSIDE_REFERENCE:  # the move is not the cause
            return error
        approved = choice.approved
        step = f"set isolate = true in the allowlist, so that a command gets the approved commit {approved.commit[:12]}"
        if choice.judged is None:
            address = format_address(self._address.repository, self._address.revision)
            command = format_command("pin", address, include=tuple(approved.pin.include), update=True)
            step += f", or have the new commit pinned with `{command}`"
        return replace_reasons(error, REFUSED, [replace(reason, next_step=f"do not load it; {step}"), *others])

    def skip(self, error: VerificationError) -> bool:
        """Make ``find`` pass over the chosen commit, which is disallowed. Return False if the address fixes it."""
        if self._choice is None or not self._may_skip or self._choice.commit in self._refused:
            return False
        self._refused[self._choice.commit] = error
        return True

    # --- the commit ---

    def _find_pins(self, log: LogJudge) -> PinnedCommits:
        """Return the repository's pins. If it has none under this name, it may have been renamed."""
        repository, _, revision, below = self._address
        pins = PinnedCommits(log, self._names, below)
        # Under a rule for releases the commit is resolved in any case, and its pins are found under any name.
        is_resolved = not self._is_locked or FULL_COMMIT.fullmatch((revision or "").lower()) is not None
        if not pins.is_pinned and self._may_download and not (is_resolved and self._request.accepts_releases):
            others = ask_for_other_names(log, repository, accepts_releases=log.request.accepts_releases)
            self._names = list(dict.fromkeys([repository, *others]))
            pins = PinnedCommits(log, self._names, below)
        has_full_name = "/" in repository or self._names[1:]  # otherwise the cache may know what the name stands for
        if has_full_name and (failure := pins.judge_unpinned()) is not None:
            raise failure
        return pins

    def _choose_commit(self, pins: PinnedCommits | None) -> _Choice:
        revision = self._address.revision
        if revision is not None and FULL_COMMIT.fullmatch(revision.lower()):
            return self._describe(pins, revision.lower())
        approved = self._choose_approved(pins) if self._is_locked else None
        # A release on the branch may be allowed although every pin is refused.
        if approved is not None and not (_is_refused(approved) and self._request.accepts_releases):
            self._may_skip = not _is_refused(approved)
            return approved
        try:
            head = self._follow_revision()
        except HubError as error:
            # Neither the Hub nor the cache knows the branch, so a loader cannot get another commit from them.
            approved = approved or self._choose_approved(pins)
            if approved is None or not (_is_refused(approved) or self._find_cached(approved)):
                self.skipped = []
                raise
            self._may_skip = not _is_refused(approved)
            return replace(approved, notes=[f"This is the pinned commit, because {error.fact}."])
        if approved is not None and pins is not None and (released := self._choose_released(pins, head)) is not None:
            self._may_skip = True
            if head in self._refused:
                self.skipped = [SkippedCommit(HubPin(self._address.repository, head), self._refused[head])]
                return released
            self._fallback = released
        newest = None if pins is None else pins.choose(pins.list_commits(revision))
        has_moved = newest is not None and newest.refusal is None and newest.commit != head
        return replace(
            self._describe(pins, head), is_from_hub=self._may_download, approved=newest if has_moved else None
        )

    def _choose_approved(self, pins: PinnedCommits | None) -> _Choice | None:
        """Return the newest commit that is not refused, or else the newest one.

        A commit without a verdict ends the search, because an older one is meant only if that commit is refused.
        """
        if pins is None:
            return None
        commits = pins.list_commits(self._address.revision)
        if not self._may_download:
            commits = [each for each in commits if self._list_snapshots(each, pins.list_pins(each)[0])]
        refused = list[JudgedCommit]()
        for logged in filter(None, map(pins.judge, commits)):
            judged = replace(logged, failure=self._refused.get(logged.commit, logged.failure))
            if judged.refusal is None:
                name = self._address.repository
                self.skipped = [
                    SkippedCommit(HubPin(name, each.commit), each.refusal) for each in refused if each.refusal
                ]
                return _Choice(judged.commit, judged, judged.pin)
            refused.append(judged)
        self.skipped = []
        return _Choice(refused[0].commit, refused[0], refused[0].pin) if refused else None

    def _choose_released(self, pins: PinnedCommits, head: str) -> _Choice | None:
        """Return the newest commit besides ``head`` whose pins are refused, but whose files a release may allow."""
        for judged in filter(None, map(pins.judge, pins.list_commits(self._address.revision))):
            is_available = self._may_download or self._list_snapshots(judged.commit, judged.pin)
            if is_available and judged.commit not in (head, *self._refused):
                release = pins.find_release(judged.pin)
                if isinstance(release, int):
                    return _Choice(judged.commit, judged, judged.pin, release=release)
        return None

    def _follow_revision(self) -> str:
        repository, revision = self._address.repository, self._address.revision
        if not self._may_download:
            return read_ref(repository, revision or DEFAULT_BRANCH, "model") or self._refuse_uncached()
        from glasslog_artifacts.hub.hub_downloads import resolve_commit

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
        repositories = [*self._names, *([] if pin is None else list_repositories(pin))]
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
        return cached.issuperset(choose_files(self._request, listed, self._address.below, cached))

    def _check_worth_downloading(self, pins: PinnedCommits, choice: _Choice) -> None:
        """Raise the refusal that the files would get, if the log alone shows it."""
        # A commit that is not pinned verifies only with the files of an allowed one, or as a release.
        judged = choice.judged or pins.choose(pins.list_commits())
        if choice.judged is None and judged is not None and judged.refusal and self._request.accepts_releases:
            judged = self._find_same_weights(pins, choice)
        if judged is None or judged.refusal is None or pins.may_be_released(judged.pin):
            return
        if judged.commit == choice.commit:
            raise judged.refusal
        fact = f"this is commit {choice.commit[:12]}, which is not pinned"
        fact += " with this path" if self._address.below else ""
        unpinned = Reason("other-commit", fact, "do not load it; have this commit pinned")
        raise replace_reasons(judged.refusal, REFUSED, [*judged.refusal.reasons, unpinned])

    def _find_same_weights(self, pins: PinnedCommits, choice: _Choice) -> JudgedCommit | None:
        """Return a pinned commit from which the download would differ only in documents and configuration.

        The Hub's listings decide, which is safe because the result can only refuse. Without them, none is known.
        """
        if not self._may_download:
            return None
        from glasslog_artifacts.hub.hub_downloads import list_objects

        repository, below = self._address.repository, self._address.below
        with suppress(OperatingError):
            listed = list_objects(HubPin(repository, choice.commit))
            offered = [name for name in listed if not is_metadata(name)]
            names = choose_files(self._request, offered, below, ())
            # The largest file always counts, because some libraries save their weights as JSON.
            weights = sorted(names, key=lambda name: listed[name].size)[-1:]
            weights += (name for name in names if not is_document(name) and not is_configuration(name))
            for judged in filter(None, map(pins.judge, pins.list_commits()[:_LISTINGS_MAX])):
                sizes = {file.name: file.bytes for file in judged.pin.files}
                if weights and all(sizes.get(name) == listed[name].size for name in weights):
                    pinned = list_objects(HubPin(repository, judged.commit))
                    if all(pinned.get(name) == listed[name] for name in weights):
                        return judged
        return None

    def _download(self, choice: _Choice) -> Location:
        if not self._may_download:
            self._refuse_uncached()
        pinned = {file.name for file in choice.pin.files} if choice.pin is not None and choice.pin.include else None

        def choose(names: Sequence[str], cached: Collection[str]) -> Sequence[str]:
            return choose_files(self._request, [name for name in names if not pinned or name in pinned], "", cached)

        url = f"{HubPin(self._address.repository, choice.commit).url}/{self._address.below}"
        return resolve(url.removesuffix("/"), choose=choose)

    def _refuse_uncached(self) -> NoReturn:
        fact = f"{self._text} is not in the cache"
        raise HubError(Failure.NO_ANSWER, fact, "verify it by its address, which downloads it")


def _is_refused(choice: _Choice) -> bool:
    return choice.judged is not None and choice.judged.refusal is not None


def list_pinned_selections(request: Request, repository: str, commit: str) -> list[frozenset[str]]:
    """Return each set of files that the request's pinners have pinned at a commit, the newest one first."""
    with open_log(request) as log:
        pins = PinnedCommits(log, [repository]).list_pins(commit)
    return list(dict.fromkeys(frozenset(file.name for file in pin.files) for pin in pins if pin.files))

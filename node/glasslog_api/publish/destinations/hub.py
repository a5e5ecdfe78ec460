"""Upload a release to a model repository of the Hugging Face Hub, in one commit."""

from __future__ import annotations

import hashlib
import re
import sys
from collections.abc import Generator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from glasslog_api.arguments import OnNote
from glasslog_api.publish.destinations.base import ReleaseCopy, check_no_others, check_none_overwritten
from glasslog_api.publish.ignore_patterns import GITIGNORE, Patterns
from glasslog_api.publish.unintended_files import list_names
from glasslog_artifacts.files.locations import mask_credentials
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, HubPin
from glasslog_artifacts.hub.hub_errors import LOG_IN, Failure, Foreign, HubError, import_hub
from glasslog_artifacts.hub.hub_requests import asking_hub, uploading
from glasslog_artifacts.hub.hub_transfers import list_files, read_past_cache
from glasslog_artifacts.weights.model_files import Progress
from glasslog_host.advice import may_show_progress
from glasslog_host.errors import OperatingError, refuse

_URL = re.compile(
    r"hf://(?:models/)?(?!datasets/|spaces/)(?P<repository>\w[\w.-]*/\w[\w.-]*)(?:@(?P<branch>[\w.-]+))?/?",
    re.ASCII | re.IGNORECASE,
)
_CARD = "README.md"
_GENERATED_CARD = re.compile(rb"\s*---\s+license: \S+\s+---\s*")  # what the Hub's form for a new repository adds
_GENERATED_CARD_BYTES_MAX = 256
_LOG_IN = f"{LOG_IN}, with a token that may write to the repository"


class HubDestination:
    """A branch that has no other files than the release. Its history keeps the files of an earlier release.

    Raises:
        OperatingError: PUBLISH-10 the URL names no model repository; LOCATION-nn; EXTRA-01.
    """

    def __init__(self, url: str, on_note: OnNote) -> None:
        self.text, self._on_note = mask_credentials(url).rstrip("/"), on_note
        if (found := _URL.fullmatch(url)) is None:
            refuse("PUBLISH-10", f"{self.text} does not name a model repository", "write --to hf://ORG/NAME[@BRANCH]")
        self._hub = import_hub(self.text)
        self._api = self._hub.HfApi()
        self._repository, self._branch = found["repository"], found["branch"]
        self._head: str | None = None  # the commit that was checked; None until the repository exists
        with self._explaining("read"):
            try:
                self._head = self._api.model_info(self._repository, revision=self._branch).sha
            except self._hub.errors.RevisionNotFoundError:
                self._refuse_branch()
            except self._hub.errors.RepositoryNotFoundError:
                if self._branch not in (None, DEFAULT_BRANCH):
                    self._refuse_branch()

    def _refuse_branch(self) -> None:
        refuse("PUBLISH-10", f"the branch of {self.text} was not found", "create it, or leave out the @ and its name")

    def check(self, release: ReleaseCopy) -> None:
        """Refuse a model card that the Hub rejects, and a repository with files that are in the way."""
        with self._explaining("read"):
            if _CARD in release.paths:
                self._check_card(release.paths[_CARD])
            if self._head is None:
                return
            present = {item.path: item for item in list_files(self._hub, HubPin(self._repository, self._head))}
            check_no_others(self.text, release, present)
            if GITIGNORE in present:
                self._check_not_ignored(release)
            differing = [name for name in release.files if name in present and not _is_same(present[name], release)]
            if release.proof_name not in present:
                check_none_overwritten(self.text, [name for name in differing if not self._is_generated(present[name])])
        if differing:
            self._on_note(f"The commit replaces {list_names(differing)} in {self.text}. Its history keeps them.")

    def _check_card(self, path: Path) -> None:
        """Ask the Hub about the card's metadata now: after the release is logged, the card cannot be corrected."""
        try:
            content = path.read_bytes().decode()
        except UnicodeDecodeError:
            refuse("PUBLISH-10", f"the Hub would reject {_CARD}, which is not UTF-8", "save it as UTF-8")
        url, body = f"{self._api.endpoint}/api/validate-yaml", {"content": content, "repoType": "model"}
        response = self._hub.get_session().post(url, json=body, headers=self._hub.utils.build_hf_headers())
        if response.status_code == 400:
            errors = "; ".join(str(error.get("message")) for error in response.json().get("errors", []))
            refuse("PUBLISH-10", f"the Hub rejects the metadata in {_CARD}: {errors[:500]!a}", f"correct {_CARD}")

    def _check_not_ignored(self, release: ReleaseCopy) -> None:
        patterns = Patterns.from_gitignore(self._download(GITIGNORE))
        if ignored := [name for name in (*release.files, release.proof_name) if patterns.decide(name)]:
            fact = f"the {GITIGNORE} of {self.text} would keep {list_names(ignored)} out of the commit"
            refuse("PUBLISH-10", fact, f"remove the patterns that match them from the repository's {GITIGNORE}")

    def _is_generated(self, item: Foreign) -> bool:
        is_short_card = item.path == _CARD and item.size <= _GENERATED_CARD_BYTES_MAX
        return is_short_card and _GENERATED_CARD.fullmatch(self._download(_CARD)) is not None

    def _download(self, name: str) -> bytes:
        return read_past_cache(HubPin(self._repository, self._head or DEFAULT_BRANCH), name)

    def prepare(self) -> None:
        """Check the permission to write. A missing repository is created as a private one."""
        with self._explaining("write to"):
            if self._head is not None:
                self._api.auth_check(self._repository, write=True)
                return
            self._api.create_repo(self._repository, private=True)
            self._head = self._api.model_info(self._repository).sha
        self._on_note(f"Created {self.text} as a private repository. Make it public in its settings on the Hub.")

    def write(self, release: ReleaseCopy, proof: bytes, on_written: Progress) -> str:
        """Commit the files and the proof, unless the branch has moved since it was checked; return the commit's URL."""
        contents = {**release.paths, release.proof_name: proof}
        with self._explaining("write to", is_transfer=True), uploading(self._hub):
            commit = self._api.create_commit(
                self._repository,
                [self._hub.CommitOperationAdd(name, content) for name, content in contents.items()],
                commit_message=f"Release {release.title}",
                revision=self._branch,
                parent_commit=self._head,
            )
        on_written(sum(file.size for file in release.files.values()))
        return f"hf://{self._repository}@{commit.oid}"

    @contextmanager
    def _explaining(self, action: str, *, is_transfer: bool = False) -> Generator[None]:
        """Ask the Hub, and explain the answers that mean something else to a writer than to a reader."""
        is_shown = may_show_progress() and sys.stderr.isatty()
        bars = nullcontext() if is_shown else self._hub.utils.disable_progress_bars()
        try:
            with bars, asking_hub(self.text, is_transfer=is_transfer):
                yield
        except HubError as error:
            is_denied = error.status in (401, 403, 409)  # 409: the repository exists, but this token cannot see it
            if is_denied and error.failure not in (Failure.ACCOUNT, Failure.NO_ANSWER):
                fact = f"cannot {action} {self.text}: HTTP {error.status}"
                raise OperatingError("LOCATION-03", fact, _LOG_IN) from error
            if error.status == 412:
                fact = f"{self.text} got another commit after it was checked"
                raise OperatingError("PUBLISH-10", fact, "run the command again") from error
            if error.failure is Failure.INVALID and error.status is None:
                fact = f"{self.text} is not a valid repository name"
                raise OperatingError("PUBLISH-10", fact, "write --to hf://ORG/NAME[@BRANCH]") from error
            raise


def _is_same(item: Foreign, release: ReleaseCopy) -> bool:
    """Compare a file on the Hub with the released one, by its LFS digest or else by its Git object id."""
    file = release.files[item.path]
    if item.size != file.size:
        return False
    if item.lfs is not None:
        return bytes.fromhex(item.lfs.sha256) == file.sha256
    with release.paths[item.path].open("rb") as content:
        digest = hashlib.file_digest(content, lambda: hashlib.sha1(b"blob %d\0" % file.size, usedforsecurity=False))
    return bool(digest.hexdigest() == item.blob_id)

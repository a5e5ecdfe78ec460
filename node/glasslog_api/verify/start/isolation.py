"""Give a command a Hugging Face cache of its own that has only verified files (specs/reference/allowlist.md).

The cache consists of links, so no weights are copied. It is not a sandbox: a program can still open any other file.
"""

from __future__ import annotations

import math
import os
import re
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.objections import Code
from glasslog_api.verify.request import ISOLATED_ENDPOINT, Request
from glasslog_api.verify.result import REFUSED, VerificationError
from glasslog_api.verify.rules.log_verdict import open_log
from glasslog_api.verify.rules.rule_conditions import TOO_FEW_PINS
from glasslog_api.verify.search.pinned_commits import PinnedCommits
from glasslog_api.verify.search.pinned_names import list_repositories
from glasslog_api.verify.start.accepted_model import VerifiedFiles
from glasslog_artifacts.file_names import escapes_folder
from glasslog_artifacts.files.locations import find_snapshot_pin
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, HubPin, find_hub_repository, parse_hub_url
from glasslog_artifacts.hub.hub_cache import find_hub_home, name_folder
from glasslog_host.command_folder import make_command_folder
from glasslog_host.files.file_io import cannot_write

type Failures = Sequence[tuple[str, VerificationError]]
"""The commit of each snapshot that did not verify, with its verdict."""

_OFFLINE = {
    "HF_HUB_OFFLINE": "1",
    "TRANSFORMERS_OFFLINE": "1",
    "LLAMA_ARG_OFFLINE": "1",
    "LLAMA_OFFLINE": "1",  # its name in older versions of llama.cpp
    "HF_ENDPOINT": ISOLATED_ENDPOINT,  # clients in other languages have no offline mode
}
_CACHES = ("HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE", "LLAMA_CACHE", "FASTEMBED_CACHE_PATH")
# These default to HF_HUB_CACHE, and some libraries warn if they are set.
_CACHES_IF_SET = (
    "TRANSFORMERS_CACHE",
    "PYTORCH_TRANSFORMERS_CACHE",
    "PYTORCH_PRETRAINED_BERT_CACHE",
    "SENTENCE_TRANSFORMERS_HOME",
    "DIFFUSERS_CACHE",
    "KERNELS_CACHE",
    "HF_KERNELS_CACHE",
)
# With these variables, a loader would look a name up somewhere else.
_REMOVED = re.compile(
    r"(?:\w+_)?USE_(?:MODELSCOPE|OPENMIND)(?:_HUB)?"  # other hubs for vLLM, SGLang, LMDeploy, Unsloth, LLaMA-Factory
    r"|XINFERENCE_MODEL_SRC"
    r"|MODEL_ENDPOINT"  # another Hub for llama.cpp
    r"|HUGGINGFACE_CO_STAGING"  # the Hub's client then ignores HF_HOME and HF_ENDPOINT
    r"|VLLM_MODEL_REDIRECT_PATH|VLLM_LORA_RESOLVER_CACHE_DIR|VLLM_CI_USE_S3"  # folders or a bucket in place of names
    r"|WEIGHTS_CACHE_OVERRIDE"  # a folder of weights for Text Generation Inference
    r"|TIMM_USE_OLD_CACHE"  # PyTorch's cache for timm
)
_ABBREVIATION_DIGITS_MIN = 4  # as in Git
_USUAL_DIGITS = 7
_BY_RULES = frozenset({Code.OUTSIDE_REFERENCE.value, TOO_FEW_PINS})
_KEPT_IN_HOME = ("accelerate", "datasets", "token")  # they hold no models and no code


@dataclass(frozen=True, slots=True)
class _Layout:
    """Where a model's files go in a cache: ``below`` is their folder in the snapshot, and ``file`` a single one.

    The first of the ``repositories`` is the name under which the model was verified.
    """

    repositories: list[str]
    commit: str
    revisions: list[str | None]
    below: Path
    file: str = ""


class Naming(NamedTuple):
    """The commits to which the default branch must not lead, and further names of each commit's repository."""

    outdated: set[str]
    names: dict[str, list[str]]


class PrivateCache:
    """A folder in place of ``HF_HOME``. ``repositories`` are the names by which its models can be loaded.

    The Hub ignores the letter case of a name, but its client needs a folder for each spelling. A cache cannot have all
    of them, so it has the known ones, the one in lower case, and those in the ``command`` or its environment.
    """

    def __init__(self, home: Path, command: Sequence[str], naming: Naming | None) -> None:
        self._naming = naming or Naming(set(), {})
        self._texts = [*command, *os.environ.values()]
        self._folders = dict[str, Path]()  # by the name in lower case
        self._home, self._cache = home, home / "hub"
        self.repositories = list[str]()
        self._verified_paths = set[str]()
        self._cache.mkdir()
        for name in _KEPT_IN_HOME:
            if os.path.exists(shared := find_hub_home().absolute() / name) and os.name != "nt":  # noqa: PTH110  raises nothing
                (home / name).symlink_to(shared)

    def add(self, models: Sequence[VerifiedFiles]) -> list[Path | str]:
        """Add models and their references, and return each model's path for the command.

        A name leads to the first model that was verified under it. Only then do the remaining names, such as former
        ones, get a commit, so that they cannot displace another model.
        """
        everything = list(models)
        for each in everything:  # grows during the loop
            everything += each.referenced
        placed = [(each, _find_layout(each)) for each in everything]
        for position, (verified, layout) in enumerate(placed):
            revisions = [DEFAULT_BRANCH] if position < len(models) else []
            if verified.snapshot is not None:
                revisions.append(verified.snapshot.address.revision or DEFAULT_BRANCH)
            if layout is not None:
                self._add_revisions(layout.repositories[0], layout.commit, revisions)
        return [self._add_model(*pair) for pair in placed][: len(models)]

    def _add_model(self, verified: VerifiedFiles, layout: _Layout | None) -> Path | str:
        path = verified.verdict.path
        self._verified_paths.add(os.path.realpath(path))
        if layout is None or not isinstance(path, Path):
            return path
        folder = path if verified.location.is_folder else path.parent
        repositories = dict.fromkeys([*layout.repositories, *self._naming.names.get(layout.commit, ())])
        places = [self._add_snapshot(each, layout, folder, verified.names) for each in repositories]
        # The shared snapshot may have files that were not verified.
        return path if verified.snapshot is None else places[0] / layout.file

    def _add_snapshot(self, repository: str, layout: _Layout, folder: Path, names: Iterable[str]) -> Path:
        place = self._make_folder(repository) / "snapshots" / layout.commit / layout.below
        for name in names:
            if not os.path.lexists(link := place / name):
                link.parent.mkdir(parents=True, exist_ok=True)
                _link(link, (folder / name).resolve())
        self._add_revisions(repository, layout.commit, layout.revisions)
        self._write_references(repository, layout.commit, _list_abbreviations(layout.commit))
        return place

    def _make_folder(self, repository: str) -> Path:
        """Return a repository's folder, to which the other spellings of its name are links."""
        if (folder := self._folders.get(repository.lower())) is None:
            folder = self._folders[repository.lower()] = self._cache / name_folder(repository)
            folder.mkdir()
        spellings = [repository, *_find_spellings(repository, self._texts)]
        self.repositories += (each for each in dict.fromkeys(spellings) if each not in self.repositories)
        for name in (*spellings, repository.lower()):
            if not os.path.lexists(link := self._cache / name_folder(name)):  # it exists if the disk ignores case
                link.symlink_to(folder.name)
        return folder

    def _add_revisions(self, repository: str, commit: str, revisions: Iterable[str | None]) -> None:
        is_outdated = commit in self._naming.outdated
        wanted = (each for each in revisions if each and not (is_outdated and each == DEFAULT_BRANCH))
        self._write_references(repository, commit, (each for one in wanted for each in _spell_revision(one)))

    def _write_references(self, repository: str, commit: str, revisions: Iterable[str]) -> None:
        folder = self._make_folder(repository) / "refs"
        # A pinner chose some of the revisions, so they could name any path, or a folder of another revision.
        for revision in (each for each in revisions if each != commit and not escapes_folder(each)):
            with suppress(FileExistsError, NotADirectoryError):
                if not os.path.lexists(reference := folder / revision):
                    reference.parent.mkdir(parents=True, exist_ok=True)
                    reference.write_text(commit)

    def find_shadowing_folder(self) -> str | None:
        """Return an unverified folder in the working directory with a repository's name. Loaders would prefer it."""
        folders = filter(os.path.isdir, self.repositories)
        return next((name for name in folders if os.path.realpath(name) not in self._verified_paths), None)

    def make_environment(self) -> dict[str, str]:
        """Return this process's environment, changed so that the Hub's clients use only this cache."""
        kept = {name: value for name, value in os.environ.items() if not _REMOVED.fullmatch(name)}
        caches = dict.fromkeys([*_CACHES, *filter(kept.__contains__, _CACHES_IF_SET)], str(self._cache))
        # transformers copies a repository's code into the modules' cache, and prefers an earlier copy there.
        homes = {"HF_HOME": str(self._home), "HF_MODULES_CACHE": str(self._home / "modules")}
        return kept | _OFFLINE | caches | homes


@contextmanager
def make_private_cache(command: Sequence[str], naming: Naming | None) -> Generator[PrivateCache]:
    """Yield an empty cache, which lasts as long as a command that replaces this process meanwhile.

    Raises:
        OperatingError: FILE-08 it cannot be written.
    """
    try:
        with make_command_folder() as home:
            yield PrivateCache(home, command, naming)
    except OSError as error:
        step = "set TMPDIR to a folder that can be written, such as an emptyDir volume"
        raise cannot_write("the command's private cache", error, step) from error


def order_snapshots(
    models: Sequence[VerifiedFiles], failed: Failures, request: Request
) -> tuple[list[VerifiedFiles], Naming]:
    """Sort the verified snapshots of a cache, the newest first, and decide which of them the names lead to."""
    cached = [model.location.pin or HubPin("", "") for model in models]
    verified, ranks, naming = {pin.commit for pin in cached}, dict[HubPin, int](), Naming(set(), {})
    if request.pinners:
        with open_log(request) as log:
            for repository in dict.fromkeys(pin.repository for pin in cached):
                pins = PinnedCommits(log, [repository])
                commits = pins.list_commits()
                ranks |= {HubPin(repository, commit): rank for rank, commit in enumerate(commits)}
                naming.names.update(dict.fromkeys(commits, pins.names))
                meant = (rank for rank, each in enumerate(commits) if each in verified or _is_meant(pins, each, failed))
                naming.outdated.update(commits[next(meant, len(commits)) + 1 :])

    def rank(pair: tuple[HubPin, VerifiedFiles]) -> tuple[float, int]:
        pin, model = pair
        return ranks.get(pin, math.inf), -model.candidate.attested.attestation.index

    return [model for _, model in sorted(zip(cached, models, strict=True), key=rank)], naming


def _is_meant(pins: PinnedCommits, commit: str, failed: Failures) -> bool:
    """Return whether a commit's snapshot failed only for its files, or for want of a verdict.

    Its name then leads to nothing, because an older commit in its place would be a silent downgrade.
    """
    errors = [error for each, error in failed if each == commit]
    if all(error.status == REFUSED and {reason.code for reason in error.reasons} <= _BY_RULES for error in errors):
        return False
    judged = pins.judge(commit)
    return judged is not None and judged.refusal is None


def resolve_own_name(reference: str, parents: Sequence[VerifiedFiles]) -> str:
    """Return what to verify for a reference, which may name one of the models through which it was reached.

    The private cache has one default branch for a repository, so such a reference means that very model.
    """
    if find_hub_repository(reference) is None or (address := parse_hub_url(reference)).revision is not None:
        return reference
    for parent in parents:
        cached, layout = find_snapshot_pin(parent.location), _find_layout(parent)
        if cached is not None and cached.repository.lower() == address.repository.lower():
            return HubPin(address.repository, cached.commit).url  # the cache needs the reference's spelling too
        if cached is None and layout is not None and address.repository in layout.repositories:
            return str(parent.verdict.path)
    return reference


def _find_layout(verified: VerifiedFiles) -> _Layout | None:
    """Return where a model belongs in a cache; None if it is known under no name on the Hub."""
    location, attested, snapshot = verified.location, verified.candidate.attested, verified.snapshot
    pin = attested.contents if isinstance(attested, LoggedPin) else None
    if location.path is None:
        return None
    names = [] if pin is None else list_repositories(pin)
    revisions = [DEFAULT_BRANCH, None if pin is None else pin.revision]
    if (cached := find_snapshot_pin(location)) is not None:
        folder = (location.path if location.is_folder else location.path.parent).resolve()
        below = Path(*folder.parts[len(folder.parts) - folder.parts[::-1].index(cached.commit) :])
        names, commit = [cached.repository, *names], cached.commit
    elif pin is not None and pin.commit is not None and location.is_folder:  # a copy of a pinned repository
        below, commit = Path(), pin.commit
    else:
        return None
    if snapshot is not None:
        names = [snapshot.address.repository, *names, *snapshot.names]
        revisions += snapshot.revisions
    if not names:
        return None
    repositories = list(dict.fromkeys(names))
    file = "" if location.is_folder else location.path.name
    return _Layout(repositories, commit, revisions, below, file)


def _find_spellings(repository: str, texts: Iterable[str]) -> Iterator[str]:
    """Yield a name as each of these texts spells it, where it is not a part of a longer name."""
    pattern = re.compile(rf"(?<![\w.-]){re.escape(repository)}(?![\w.-])", re.ASCII | re.IGNORECASE)
    return (found[0] for text in texts for found in pattern.finditer(text))


def _spell_revision(revision: str) -> list[str]:
    """Return the names of a branch or tag in Git. A pin does not say which of the two its revision is."""
    if revision == DEFAULT_BRANCH:
        return [revision, f"refs/heads/{revision}", "HEAD"]
    return [revision] if revision.startswith("refs/") else [revision, f"refs/heads/{revision}", f"refs/tags/{revision}"]


def _list_abbreviations(commit: str) -> list[str]:
    """Return the other spellings of a commit. Offline, the client takes each of them for a branch."""
    prefixes = [commit[:digits] for digits in range(_ABBREVIATION_DIGITS_MIN, len(commit))]
    return [*prefixes, commit.upper(), commit[:_USUAL_DIGITS].upper()]


def _link(link: Path, target: Path) -> None:
    try:
        link.symlink_to(target)
    except OSError:
        if os.name != "nt":
            raise
        link.hardlink_to(target)  # Windows reserves symbolic links for privileged users

"""Decide what one call of ``glasslog.verify`` asks for: the trust policy, the log, and the alternative requirements."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog_api.arguments import OneOrMany, StrPath
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_artifacts.files.locations import Location
from glasslog_host.contexts import Setting, find_selected, resolve_explicit, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.trust_files import load_policy

if TYPE_CHECKING:
    from glasslog_api.verify.result import AllowlistUsed

ALLOWLIST_VARIABLE = "GLASSLOG_ALLOWLIST"
# An isolated command's HF_ENDPOINT. This name never resolves (RFC 2606), and the errors of clients show it.
ISOLATED_ENDPOINT = "https://isolated-by-glasslog.invalid"
_GET_POLICY = "add --policy FILE, which you get from the log's members"


class Loading(Enum):
    """How the model is loaded after the verdict, which decides what an address without a revision means."""

    BY_NAME = auto()  # possibly, so the loader gets whatever the branch has now
    BY_PATH = auto()  # the command takes the verified path, and loads the references by name
    ISOLATED = auto()  # the command finds only verified snapshots, under any name


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The arguments of ``glasslog.verify``, as they were given."""

    publisher: OneOrMany | None = None
    pinned_by: OneOrMany | None = None
    trust: str | Sequence[str] | None = None
    allowlist: StrPath | None = None
    policy: StrPath | None = None
    log: StrPath | None = None
    offline: bool = False
    name: str | None = None
    license: OneOrMany | None = None
    require: OneOrMany | None = None
    allow_self_reported: bool = False
    strict: bool = False
    max_age: float | None = None
    weights_only: bool = False
    partial: bool = False
    allow_missing: OneOrMany | None = None
    follow_links: bool = False
    proof: StrPath | None = None
    made_from: OneOrMany | None = None

    def parse_requirements(self) -> Requirements:
        """Return the requirements among the options. Raises as ``Requirements.parse``."""
        return Requirements.parse(
            publisher=self.publisher,
            pinned_by=self.pinned_by,
            trust=self.trust,
            name=self.name,
            licenses=self.license,
            require=self.require,
            allow_self_reported=self.allow_self_reported,
            strict=self.strict,
            max_age=self.max_age,
            scope=Scope.parse(self.allow_missing, weights_only=self.weights_only, partial=self.partial),
        )


@dataclass(frozen=True, slots=True)
class Request:
    """A resolved request. ``log`` is None offline. A model must meet one of the ``alternatives``."""

    policy: Setting
    log: str | None
    follows_links: bool
    alternatives: Sequence[Requirements]
    allowlist: AllowlistUsed | None = None
    isolates: bool = False

    @property
    def pinners(self) -> list[str]:
        """The authors whose pins can allow a model; none without a log."""
        listed = (pinner for demands in self.alternatives for pinner in demands.pinners)
        return [] if self.log is None else list(dict.fromkeys(listed))

    @property
    def authors(self) -> list[str]:
        """All authors on whom some alternative relies."""
        return list(dict.fromkeys(author for demands in self.alternatives for author in demands.accepted))

    @property
    def trust(self) -> list[str]:
        """The examiners whom the caller or the allowlist names."""
        return sorted({examiner for demands in self.alternatives for examiner in demands.trust})

    @property
    def accepts_releases(self) -> bool:
        """Whether a release can allow a model."""
        return any(demands.publishers for demands in self.alternatives)

    def require_weights(self, needs_weights: bool) -> Request:
        """Return the request for a model, or for a repository from which a loader takes only code or a tokenizer."""
        return replace(self, alternatives=[replace(each, needs_weights=needs_weights) for each in self.alternatives])


def find_allowlist(given: StrPath | None) -> Path | None:
    """Return the allowlist that the option or the environment names.

    Raises:
        OperatingError: VERIFY-06, the option or the variable is empty, as after an unset shell variable.
    """
    named = os.environ.get(ALLOWLIST_VARIABLE) if given is None else os.fspath(given)
    if named == "":
        setting = ALLOWLIST_VARIABLE if given is None else "--allowlist"
        refuse("VERIFY-06", f"{setting} is empty", "give the allowlist's path, or remove the setting")
    return None if named is None else Path(named)


def require_policy(given: StrPath | None) -> Setting:
    """Return the trust policy of the option, the environment or the context; raises OperatingError VERIFY-02."""
    return resolve_policy(given) or refuse("VERIFY-02", "no trust policy is given", _GET_POLICY)


def choose_log(given: StrPath | None, policy: Setting, *, offline: bool) -> str | None:
    """Return the log to search, or None for offline.

    A context's node is never used, nor its log if the policy is for another log.
    """
    if offline:
        return None if given is None else refuse("VERIFY-06", "--log and --offline exclude each other", "give one")
    if (explicit := resolve_explicit("log", given)) is not None:
        return explicit.value or refuse("VERIFY-06", "--log is empty", "give an address or a folder")
    context = None if (selected := find_selected()) is None else selected[1]
    if context is None or context.log is None:
        return None
    return context.log if context.policy is None or _may_be_same_log(policy.path, Path(context.policy)) else None


def _may_be_same_log(policy: Path, other: Path) -> bool:
    """Return whether two trust policies share an origin and a validator's key, of the present or an earlier epoch.

    In doubt they may: searching the wrong log gives no verdict, but searching none could give a wrong one.
    """
    if policy.resolve() == other.resolve() or not policy.is_file():  # a pipe cannot be read a second time
        return True
    try:
        return not _list_log_keys(policy).isdisjoint(_list_log_keys(other))
    except OperatingError:
        return True


def _list_log_keys(path: Path) -> set[tuple[str, bytes]]:
    policy = load_policy(path, witnesses=True)
    earlier = [member.log for epoch in policy.earlier for member in epoch.members]
    return {(key.name, public) for key, _ in policy.logs for public in (key.key, *earlier)}


def check_trust_files(request: Request, location: Location) -> list[Objection]:
    """Reject a trust policy or an allowlist that came with the model, because a forger of the model could forge it too.

    A single file's folder may just be where the user works, so without an allowlist that gives only a warning.
    """
    policy = request.policy.path
    if request.allowlist is not None:
        for what, path in (("allowlist", Path(request.allowlist.path)), ("trust policy", policy)):
            if _is_with_model(path, location):
                step = None if location.is_folder else "move the model's file into a folder of its own"
                refuse("ALLOWLIST-03", f"the {what} {path} is in the model's folder, and may have come with it", step)
    if not _is_with_model(policy, location):
        return []
    if location.is_folder:
        fact = f"the trust policy {policy} is inside the model's folder, so it proves nothing about the model"
        refuse("VERIFY-02", fact, "get the policy from the log's members, keep it elsewhere, and name it with --policy")
    return [objections.policy_beside_model()]


def _is_with_model(path: Path, location: Location) -> bool:
    """Return whether a file is inside a model's folder, or beside a model that is a single file."""
    if location.path is None:
        return False
    if not location.is_folder:
        return path.absolute().parent.resolve() == location.path.absolute().parent.resolve()
    folder = location.path.resolve()
    places = (path.resolve(), *(parent.resolve() for parent in Path(os.path.abspath(path)).parents))  # noqa: PTH100  must not follow links
    return any(place.is_relative_to(folder) for place in places)

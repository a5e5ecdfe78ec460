"""Decide what one call of ``glasslog.verify`` asks for: the trust policy, the log, and the alternative requirements."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import Path

from glasslog.ledger.membership import quorum_size
from glasslog_api.arguments import OneOrMany, StrPath
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.result import UNDETERMINED, AllowlistUsed, Reason, VerificationError
from glasslog_api.verify.rules.requirements import Accept, Requirements
from glasslog_api.verify.rules.rule_conditions import RuleConditions
from glasslog_artifacts.files.locations import Location
from glasslog_host.contexts import URL_PREFIXES, Setting, find_selected, resolve_explicit, resolve_log, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.trust_files import load_policy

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
    accept: Accept | None = None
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
            accept=self.accept,
            strict=self.strict,
            max_age=self.max_age,
            scope=Scope.parse(self.allow_missing, weights_only=self.weights_only, partial=self.partial),
        )


@dataclass(frozen=True, slots=True)
class KnownCopies:
    """Where the log can be read.

    Attributes:
        named: The copy that an option, a variable, the allowlist or the context names.
        addresses: The trust policy's addresses, if they may be asked.
        faulty_max: How many of the policy's validators may be dishonest, which is f.
    """

    named: str | None = None
    addresses: Sequence[str] = ()
    faulty_max: int = 0

    @property
    def is_empty(self) -> bool:
        """Whether no log can be asked."""
        return self.named is None and not self.addresses


@dataclass(slots=True)
class LogCopy:
    """The copy of the log that a verdict reads.

    Attributes:
        address: Its URL or folder.
        size: The least size that it must have. Once it has been opened, the largest size that it has proved.
        is_asked: Whether the verdict got as far as to need it.
        is_opened: Whether it has served a checkpoint that satisfies the trust policy.
    """

    address: str
    size: int = 0
    is_asked: bool = False
    is_opened: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A resolved request. A model must meet one of the ``alternatives``.

    ``log`` is the one of the ``copies`` that is being read. Without it, there is a verdict only if ``allows_offline``.
    """

    policy: Setting
    copies: KnownCopies
    allows_offline: bool
    follows_links: bool
    alternatives: Sequence[Requirements]
    allowlist: AllowlistUsed | None = None
    isolates: bool = False
    log: LogCopy | None = None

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
    def max_age(self) -> float | None:
        """The caller's limit on the checkpoint's age, which all alternatives share; None for the default."""
        return next((demands.max_age for demands in self.alternatives), None)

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

    def drop_model_options(self) -> Request:
        """Return the request for a reference. Options such as ``--name`` describe only the model itself."""
        alternatives = [
            replace(
                demands,
                name=None,
                version=None,
                required=frozenset(demands.rule.require),
                allows_self_reported=demands.rule.allow_self_reported,
                conditions=RuleConditions(demands.rule),
            )
            for demands in self.alternatives
        ]
        return replace(self, alternatives=alternatives)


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


def find_copies(given: StrPath | None, policy: Setting, *, offline: bool, asks_policy: bool = True) -> KnownCopies:
    """Return the copies of the log to read. If the option or the variable names one, no other is asked."""
    if offline:
        if given is not None:
            refuse("VERIFY-06", "--log and --offline exclude each other", "give one")
        return KnownCopies()

    explicit = resolve_explicit("log", given)
    if explicit is not None:
        return KnownCopies(explicit.value or refuse("VERIFY-06", "--log is empty", "give an address or a folder"))

    named = _find_contexts_log(policy)
    if not asks_policy or not policy.path.is_file():  # a pipe cannot be read a second time
        return KnownCopies(named)
    logs = load_policy(policy.path, witnesses=True).logs
    addresses = dict.fromkeys(url for _, url in logs if url.startswith(URL_PREFIXES))
    return KnownCopies(named, tuple(addresses), faulty_max=len(logs) - quorum_size(len(logs)))


def _find_contexts_log(policy: Setting) -> str | None:
    """Return the context's log, or else its node's; None if the trust policy is for another log."""
    selected = find_selected()
    if selected is None:
        return None
    _, context = selected
    if context.policy is not None and not _may_be_same_log(policy.path, Path(context.policy)):
        return None
    try:
        log = resolve_log()
    except OperatingError:
        return context.node  # Its configuration cannot be read. Opening it reports that, unless another copy answers.
    return None if log is None else log.value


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


def check_trust_files(request: Request, location: Location) -> None:
    """Reject a trust policy or an allowlist that came with the model: a forger of the model could forge it too."""
    policy = request.policy.path
    move_model = "move the model's file into a folder of its own"
    if request.allowlist is not None:
        for what, path in (("allowlist", Path(request.allowlist.path)), ("trust policy", policy)):
            if _is_with_model(path, location):
                step = None if location.is_folder else move_model
                refuse("ALLOWLIST-03", f"the {what} {path} is in the model's folder, and may have come with it", step)
    if not _is_with_model(policy, location):
        return
    step = "get the policy from the log's members, keep it elsewhere, and name it with --policy"
    if location.is_folder:
        fact = f"the trust policy {policy} is inside the model's folder, so it proves nothing about the model"
        refuse("VERIFY-02", fact, step)
    fact = "the trust policy is stored beside the model's file, and proves nothing if it came with that download"
    raise VerificationError(UNDETERMINED, [Reason("policy-beside-model", fact, f"{step}; or {move_model}")])


def _is_with_model(path: Path, location: Location) -> bool:
    """Return whether a file is inside a model's folder, or beside a model that is a single file."""
    if location.path is None:
        return False
    if not location.is_folder:
        return path.absolute().parent.resolve() == location.path.absolute().parent.resolve()
    folder = location.path.resolve()
    places = (path.resolve(), *(parent.resolve() for parent in Path(os.path.abspath(path)).parents))  # noqa: PTH100  must not follow links
    return any(place.is_relative_to(folder) for place in places)

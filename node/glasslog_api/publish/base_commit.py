"""Decide which commit of a base model was used, if its address on the Hub names none (claims.md, Q13).

A branch may have moved since the training. A lineage that named its newest commit would then escape the veto of the
commit that was really used.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence

from glasslog.claims.logged_pins import in_log_order
from glasslog.claims.typed_attestation import Claim
from glasslog.claims.withdrawals import identify_weights, is_for_cause
from glasslog.predicates.model import Derivation
from glasslog.predicates.pin import HUB_PREFIX, Pin, is_on_hub, name_pin
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.source_pins import SourcePins
from glasslog_host.errors import OperatingError
from glasslog_lab._hub_addresses import DEFAULT_BRANCH, HubPin, find_hub_repository, parse_hub_url
from glasslog_lab._locations import Location, find_snapshot_pin
from glasslog_reader._entry_claims import make_claims

_COMMITS_SHOWN = 5
_ADDRESS = re.compile(r"hf://(?P<repository>[\w./-]+)@(?P<commit>[0-9a-f]{40})", re.ASCII)
_SNAPSHOT = re.compile(r"(?:.*[/\\])?models--(?P<repository>[\w.-]+)[/\\]snapshots[/\\](?P<commit>[0-9a-f]{40})[/\\]?")


class UnknownCommitError(OperatingError):
    """The error LOCATION-06. Callers that tolerate an unreadable base must not tolerate it."""


def add_recorded_commit(base: str, recorded: Iterable[str | None]) -> str:
    """Return the address of a base with the commit that the training recorded for it, or else unchanged.

    ``recorded`` are what runs and adapters say they were loaded from: addresses, or paths in a cache that may be gone.
    """
    repository = find_hub_repository(base)
    if repository is None or (url := parse_hub_url(base)).revision not in (None, DEFAULT_BRANCH) or url.below:
        return base
    found = (_ADDRESS.fullmatch(each) or _SNAPSHOT.fullmatch(each) for each in filter(None, recorded))
    same = (each for each in found if each and each["repository"].replace("--", "/").lower() == repository.lower())
    commits = {each["commit"] for each in same}
    return HubPin(repository, commits.pop()).url if len(commits) == 1 else base


def is_recomputed(derivation: Derivation | None) -> bool:
    """Return whether all of a model was computed again from its base, which shows that those weights were used."""
    return derivation is not None and derivation.checked != "no" and not derivation.new_parameters


def find_unnamed_commit(location: Location) -> HubPin | None:
    """Return the commit that a branch or a tag led to; None if the location is not one, such as a commit or a path."""
    head = find_snapshot_pin(location) if is_on_hub(location.text) else None
    if head is None or head.kind != "model":
        return None
    revision = parse_hub_url(location.text).revision
    return None if revision is not None and head.commit.startswith(revision.lower()) else head


def check_base_commit(location: Location, root: bytes | None, own: OwnEntries) -> None:
    """Refuse to cite the newest commit of a branch while another commit of it is pinned with other weights.

    Raises:
        UnknownCommitError: The model may have been made from either.
        OperatingError: as ``Lookup.find``.
    """
    head = find_unnamed_commit(location)
    if head is None or own.lookup is None:
        return
    source, revision = HUB_PREFIX + head.repository, parse_hub_url(location.text).revision or DEFAULT_BRANCH
    pins = _find_usable_pins(AuthorSearch(own), source)
    of_branch = [pin for pin in pins if pin.predicate.revision in (None, revision)]
    # Without a pin of the default branch, `verify` starts a pinned tag under the repository's name.
    by_commit = defaultdict[str | None, list[Claim[Pin]]](list)
    for pin in of_branch or (pins if revision == DEFAULT_BRANCH else ()):
        by_commit[pin.predicate.commit].append(pin)
    # Pins of one commit can have different roots, because each may select other files.
    others = [
        same[-1]
        for commit, same in by_commit.items()
        if commit != head.commit and not any(root in identify_weights(pin).roots for pin in same)
    ]
    if others:
        raise _describe_doubt(head, revision, others)


def _find_usable_pins(search: AuthorSearch, source: str) -> list[Claim[Pin]]:
    """Return the known authors' pins of a repository that a training may have used. Vetoed ones matter most."""
    entries = SourcePins(search, source, has_strangers=False).find(asks_hub=True)
    claims = make_claims([*entries, *search.lookup.find_withdrawals(entries)]).with_publishers.logged
    pins = (pin for pin in claims.every(Pin) if pin.disowned_at is None)
    return in_log_order(pin for pin in pins if not (found := claims.withdrawing(pin)) or any(map(is_for_cause, found)))


def _describe_doubt(head: HubPin, revision: str, others: Sequence[Claim[Pin]]) -> UnknownCommitError:
    shown = others[-_COMMITS_SHOWN:]
    pinned = ", ".join(f"{name_pin(pin.predicate)} by {pin.author}" for pin in shown)
    fact = (
        f"it is not known which commit of the base was used: {revision} is now at {head.commit[:12]}, and a pinned "
        f"commit has other weights ({pinned})"
    )
    commits = [*filter(None, (pin.predicate.commit for pin in shown)), head.commit]
    addresses = " or ".join(HubPin(head.repository, commit).url for commit in commits)
    return UnknownCommitError("LOCATION-06", fact, f"give the base with the commit that was used: {addresses}")

"""Decide which commit of a base model was used, if its address on the Hub names none (claims.md, Q13).

A branch may have moved since the training. A lineage that named its newest commit would then escape the veto of the
commit that was really used.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import identify_weights, is_for_cause
from glasslog.predicates.field_types import File, Resource
from glasslog.predicates.model import Derivation
from glasslog.predicates.pin import HUB_PREFIX, Pin, is_on_hub, name_pin
from glasslog_api.arguments import OnNote
from glasslog_api.parts.declared_parents import CARD_NAME
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.source_pins import SourcePins
from glasslog_artifacts.files.locations import Location, find_snapshot_pin
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, HubPin, find_hub_repository, parse_hub_url
from glasslog_artifacts.model_layout import is_metadata
from glasslog_host.errors import OperatingError

_COMMITS_SHOWN = 5
_SUPERSEDED_COUNTS_FOR = timedelta(days=90)  # no job starts with such a pin, but one may have started before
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


def choose_base_commit(
    location: Location, root: bytes | None, own: OwnEntries, on_note: OnNote, *, is_proved: bool = False
) -> HubPin | None:
    """Return the commit to cite for a base with the content root ``root``; None if the location has none to cite.

    For a branch, that is its newest commit, unless only others are pinned with these weights: `verify` gave the job
    one of those. ``is_proved`` says that the tensors show that these weights were used.

    Raises:
        UnknownCommitError: The model may have been made from another commit, which a veto treats differently.
        OperatingError: as ``Lookup.find``.
    """
    head = find_unnamed_commit(location)
    if head is None or own.lookup is None:
        return location.pin
    revision = parse_hub_url(location.text).revision or DEFAULT_BRANCH
    claims, by_commit = _find_usable_commits(AuthorSearch(own), HUB_PREFIX + head.repository, revision)
    # Pins of one commit can have different roots, because each may select other files.
    same = {
        commit: pins
        for commit, pins in by_commit.items()
        if commit == head.commit or any(root in identify_weights(pin).roots for pin in pins)
    }
    others = [pins[-1] for commit, pins in by_commit.items() if commit not in same]
    if others and not is_proved:
        raise _describe_doubt(head, revision, others, "a pinned commit has other weights")
    if not same or location.pin is None:
        return location.pin

    # A veto reaches all of these commits, but `pin --again` lifts it only for the fine-tunes of one of them (VD8).
    latest = in_log_order(pins[-1] for pins in same.values())
    have_other_files = len({_identify_files(pin.predicate) for pin in latest}) > 1
    withdrawals = (each for pins in same.values() for pin in pins for each in claims.withdrawing(pin))
    if have_other_files and any(map(is_for_cause, withdrawals)):
        raise _describe_doubt(head, revision, latest, "commits with these weights were vetoed, and differ otherwise")
    chosen = head.commit if head.commit in same else max(same, key=lambda commit: same[commit][-1].index)
    if chosen != head.commit or have_other_files:
        alternatives = ", ".join(each[:12] for each in dict.fromkeys([*same, head.commit]) if each != chosen)
        on_note(
            f"The base is cited at its pinned commit {chosen[:12]}. If you used another one with the same weights "
            f"({alternatives}), name it with @COMMIT."
        )
    return HubPin(head.repository, chosen)


def _find_usable_commits(
    search: AuthorSearch, source: str, revision: str
) -> tuple[Claims, dict[str, list[Claim[Pin]]]]:
    """Return the known authors' pins of a branch that a training may have used, by commit, with their withdrawals."""
    entries = SourcePins(search, source, has_strangers=False).find(asks_hub=True)
    claims, found = search.read(entries, Pin)
    pins = [pin for pin in found if _may_have_been_used(claims, pin)]
    of_branch = [pin for pin in pins if pin.predicate.revision in (None, revision)]
    by_commit = defaultdict[str, list[Claim[Pin]]](list)
    # Without a pin of the default branch, `verify` starts a pinned tag under the repository's name.
    for pin in of_branch or (pins if revision == DEFAULT_BRANCH else ()):
        if pin.predicate.commit is not None:
            by_commit[pin.predicate.commit].append(pin)
    return claims, dict(by_commit)


def _may_have_been_used(claims: Claims, pin: Claim[Pin]) -> bool:
    """Return whether a pin counts. A vetoed one matters most, and a superseded one can still be vetoed later."""
    earliest = (datetime.now(UTC).date() - _SUPERSEDED_COUNTS_FOR).isoformat()
    withdrawals = claims.withdrawing(pin)
    is_recent = all(each.predicate.reason == "superseded" and each.predicate.since >= earliest for each in withdrawals)
    return pin.disowned_at is None and (is_recent or any(map(is_for_cause, withdrawals)))


def _identify_files(pin: Pin) -> frozenset[tuple[str | None, frozenset[object]]]:
    """Return a pin's files with their digests, apart from those that no loader reads."""
    files = [file for file in pin.files if file.name != CARD_NAME and not is_metadata(file.name)]
    listed: list[File | Resource] = [*files, *filter(None, [pin.manifest])]
    return frozenset((each.name, frozenset((each.digest or {}).items())) for each in listed)


def _describe_doubt(head: HubPin, revision: str, others: Sequence[Claim[Pin]], cause: str) -> UnknownCommitError:
    shown = others[-_COMMITS_SHOWN:]
    pinned = ", ".join(f"{name_pin(pin.predicate)} by {pin.author}" for pin in shown)
    fact = (
        f"it is not known which commit of the base was used: {revision} is now at {head.commit[:12]}, and {cause} "
        f"({pinned})"
    )
    commits = [*filter(None, (pin.predicate.commit for pin in shown)), head.commit]
    addresses = " or ".join(HubPin(head.repository, commit).url for commit in dict.fromkeys(commits))
    return UnknownCommitError("LOCATION-06", fact, f"give the base with the commit that was used: {addresses}")

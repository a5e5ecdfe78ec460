"""Compare a base model that ``attest`` cites with the pins in the user's log, as ``publish`` does."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress

from glasslog.predicates.field_types import Resource
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_api.attest.publisher_references import identify, name_author
from glasslog_api.parts.model_cards import cite_hub_base
from glasslog_api.publish.base_commit import UnknownCommitError, choose_base_commit, find_unnamed_commit
from glasslog_api.publish.base_privacy import BasePrivacy
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.hub.hub_addresses import HubPin
from glasslog_host.contexts import resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import OperatingError
from glasslog_reader.log_view import open_lookup


def choose_cited_commit(
    location: Location, root: bytes | None, places: LookupSources, *, is_proved: bool = False
) -> HubPin | None:
    """Do as ``choose_base_commit``. An unreadable log is only a warning, because attesting must work offline."""
    if (head := find_unnamed_commit(location)) is None:
        return location.pin
    try:
        with open_citing_log(places) as own:
            return choose_base_commit(location, root, own, places.on_note, is_proved=is_proved)
    except UnknownCommitError:
        raise
    except OperatingError as error:
        places.on_note(
            f"Warning: the base is cited as {head.url}, which was not compared with the pinned commits: {error.fact}. "
            "If you used another commit, name it with @COMMIT."
        )
    return location.pin


def cite_base_commit(location: Location, pin: HubPin, root: bytes, places: LookupSources) -> Resource:
    """Do as ``cite_hub_base``, but leave out the name of a private repository."""
    reference = cite_hub_base(location, pin, root)
    with ExitStack() as stack:
        own = OwnEntries("publisher", None)
        with suppress(OperatingError):  # attesting must work offline
            own = stack.enter_context(open_citing_log(places))
        privacy = BasePrivacy(own, places.on_note)
        reference = privacy.hide(reference)
    for warning in privacy.warnings:
        places.on_note(f"Warning: {warning.fact}. Next: to name it, {warning.next_step}.")
    return reference


@contextmanager
def open_citing_log(places: LookupSources) -> Generator[OwnEntries]:
    """Open the given log, or else the given node's, or else the default one, if there is any."""
    node, log, policy = resolve_node(places.node), places.log or places.node, places.policy
    if log is None and (default := resolve_log(None, node) or node) is not None:
        trusted = resolve_policy(policy)
        log, policy = default.value, None if trusted is None else trusted.path
    if log is None:
        yield OwnEntries("publisher", None)
        return
    with open_lookup(log, policy) as lookup:
        # The author decides only whose publishers count. A reader without a node is taken for the first member.
        author = (
            lookup.epochs[-1].members.members[0].name if node is None else name_author(lookup, *identify(node.value))
        )
        yield OwnEntries(author, lookup)

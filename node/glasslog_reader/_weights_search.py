"""Search a log for every attestation of some weights, in any form, and for what withdraws them (verdict.md, VD7)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.index.weights_identity import Weights, digest_variant
from glasslog.predicates.field_types import GIT_COMMIT, STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX, Withdrawal, read_unreadable
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry, is_publisher, select
from glasslog_reader._searching.query import SUBJECT_ROLES, Query

KINDS = (Model, Pin, Release)


def list_weights(entries: Iterable[Entry]) -> list[Weights]:
    """Return the identities of the pins and model attestations among some entries."""
    return [entry.weights for entry in entries if entry.weights is not None]


def split_keys(weights: Collection[Weights]) -> tuple[set[bytes], set[bytes]]:
    """Return the digests to search for among subjects, and those to search for anywhere in an attestation.

    A pin has only its largest files as subjects, and the root of a variant is never a subject.
    """
    roots = {root for each in weights for root in each.roots}
    files = {key for each in weights for key in each.keys} - roots
    # Without weights files, the root is computed from all files and is in no entry.
    files.update(min(view.files) for each in weights for view in each.views if view.files and not view.variants)
    return roots, files.union(map(digest_variant, roots))


def find_same_weights(lookup: Lookup, weights: Collection[Weights], author: str) -> list[Entry]:
    """Return an author's pins, model attestations and releases that may have these weights, and their withdrawals.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    subjects, anywhere = split_keys(weights)
    found = lookup.find(subjects, types=KINDS, author=author, subjects_only=True)
    return complete_weights(lookup, [*found, *lookup.find(anywhere, types=KINDS, author=author)])


def complete_weights(lookup: Lookup, entries: Sequence[Entry]) -> list[Entry]:
    """Add the releases of these model attestations, all withdrawals, and the withdrawals that these pins override."""
    found = list(entries)
    for author in dict.fromkeys(entry.author_key for entry in entries):
        own = [entry for entry in entries if entry.author_key == author]
        model_ids = [identifier for entry, _ in select(own, Model) for identifier in entry.ids]
        found += lookup.find(model_ids, types=[Release], author=author)
        overridden = (digest_of(pin.overrides, STATEMENT) for _, pin in select(own, Pin))
        found += lookup.find(filter(None, overridden), types=[Withdrawal], author=author, subjects_only=True)
    return [*found, *lookup.find_withdrawals(found)]


def find_unreadable(
    lookup: Lookup, works: Iterable[Entry], author: str, weights: Iterable[Weights] = ()
) -> list[Entry]:
    """Return an author's unreadable withdrawals that may name these attestations or weights (VD10).

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    digests = {key for each in weights for key in each.main_keys}
    for work in works:
        digests.update(work.ids, work.content_digests, work.digests(GIT_COMMIT))
        digests.update(() if work.weights is None else work.weights.main_keys)
    if not digests:
        return []
    of_any_version = Query(
        frozenset(digests),
        SUBJECT_ROLES,
        author=author,
        type_prefix=WITHDRAWAL_PREFIX,
        members_only=not is_publisher(author),
    )
    found = [*lookup.find(digests, types=[Withdrawal], author=author), *lookup.search(of_any_version)]
    return [entry for entry in found if read_unreadable(entry.statement) is not None]


def complete_works(lookup: Lookup, entries: Sequence[Entry]) -> list[Entry]:
    """Return all that decides whether the authors of these pins and model attestations have withdrawn their weights."""
    found = complete_weights(lookup, entries)
    for author in dict.fromkeys(entry.author_key for entry in entries):
        found += find_same_weights(lookup, list_weights(each for each in entries if each.author_key == author), author)
    return found

"""The checks that watermark and overlap tests add for publishers (specs/protocol/publishers.md, PB13)."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Literal, cast

from glasslog.bundle.encoding import PublisherBundle, decode_bundle
from glasslog.encoding.statement import decode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import TestedRule
from glasslog.predicates.publishers import Envelope, KeySet
from glasslog.publishers.statements import sponsor_of
from glasslog.text.sentences import say

PUBLISHER_RULE = "PB13"


def is_members_word(author: str, predicate: Predicate) -> bool:
    """Return whether a member vouches for an attestation. A publisher chose the subjects of what a member relays."""
    return sponsor_of(author) is None and not isinstance(predicate, Envelope | KeySet)


def list_sponsors(bundle: bytes) -> frozenset[str]:
    """Return the sponsors of all names in a verified publisher bundle's key set; none for a member's bundle."""
    decoded = decode_bundle(bundle)
    if not isinstance(decoded, PublisherBundle):
        return frozenset()
    key_set = KeySet.read(decode_statement(cast("StatementEntry", decode_leaf(decoded.key_set.entry)).statement))
    return frozenset(filter(None, map(sponsor_of, key_set.names)))


def check_trust(publishers: Mapping[bytes, str], trusted: Collection[bytes]) -> tuple[TestedRule, ...]:
    """Check that the examiner trusts a test's publishers, given by ID and name. Without any there is no such check.

    Identities are free, so the log cannot show that a publisher is not also the examiner or the beacon operator.
    """
    doubted = [publisher for publisher in publishers if publisher not in trusted]
    notes = [
        say(
            "detection.publisher.untrusted" if doubted else "detection.publisher.trusted",
            name=publishers[at],
            id=at.hex(),
        )
        for at in doubted or publishers
    ]
    state: Literal["unknown", "held"] = "unknown" if doubted else "held"
    return (TestedRule(rule=PUBLISHER_RULE, state=state, note="; ".join(notes)),) if publishers else ()

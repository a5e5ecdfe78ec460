"""Warn of weights that an author whom the caller names has withdrawn in another form (verdict.md, VD6).

A pin and a release are separate attestations, and each has its own withdrawals. Whoever withdraws weights for cause
means the weights, so the other form must not keep them, or a model made from them, in use unnoticed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from glasslog.claims import objections
from glasslog.claims.attestation_index import Claims
from glasslog.claims.lineage_parts import list_links
from glasslog.claims.logged_pins import LoggedPin, in_log_order, list_pins_of_weights
from glasslog.claims.objections import Objection
from glasslog.claims.pinned_sources import list_pinned_sources
from glasslog.claims.typed_attestation import digest_of
from glasslog.claims.withdrawals import is_for_cause, list_lasting_withdrawals
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog_api.verify.comparison import Match
from glasslog_api.verify.evidence import Attested, Evidence
from glasslog_lab._weights.weight_variants import is_weights_file


def list_weights_files(contents: Model | Pin, absent: Collection[str] = ()) -> set[bytes]:
    """Return the SHA-256 digests of the weights files that an attestation lists, except the absent ones."""
    files = (file for file in contents.files if is_weights_file(file.name) and file.name not in absent)
    return {digest for file in files if (digest := digest_of(file, "sha256")) is not None}


def check_withdrawn_weights(evidence: Evidence, attested: Attested, match: Match) -> Iterator[Objection]:
    """Yield the warnings about the download's weights and about its pinned bases."""
    authors = {attested.author, *evidence.accepted}
    claims = evidence.claims.everyone.trusting(authors).logged
    if next(claims.every(Pin), None) is not None:
        yield from _check_own_weights(claims, attested, match, authors)
        yield from _check_pinned_bases(claims, attested, authors)


def _check_own_weights(
    claims: Claims, attested: Attested, match: Match, authors: Collection[str]
) -> Iterator[Objection]:
    """Check the pins of the same weights, and those of a variant that is here, such as one GGUF quantization."""
    here = list_weights_files(attested.contents, match.absent)
    same = list_pins_of_weights(claims, attested.root)
    overridden = digest_of(attested.contents.overrides, STATEMENT) if isinstance(attested, LoggedPin) else None
    for pin in (pin for pin in claims.every(Pin) if pin.author in authors and pin.disowned_at is None):
        listed = list_weights_files(pin.predicate)
        # One shared file is not enough: many pipelines have the same text encoder.
        has_files = bool(here and listed) and (here <= listed or listed <= here)
        is_in_status = isinstance(attested, LoggedPin) and (pin in same or pin.index == attested.attestation.index)
        if (pin in same or has_files) and not is_in_status:
            for withdrawal in list_lasting_withdrawals(claims, pin):
                if withdrawal.id != overridden:
                    yield objections.other_author_withdrew(claims, pin, withdrawal, is_accepted=True)


def _check_pinned_bases(claims: Claims, attested: Attested, authors: Collection[str]) -> Iterator[Objection]:
    """Check the model attestations and releases that have the weights of a pinned base."""
    if isinstance(attested, LoggedPin):
        sources = list_pinned_sources(claims, (), attested.contents.card_base_models, authors)
    elif (weights := attested.model.weights) is not None:
        links = list_links(claims.effective().by(attested.author), Model, weights)
        cards = (source for source in list_pinned_sources(claims, links, (), authors) if source.link is None)
        sources = list(cards)  # the verdict function has checked the bases that attestations name
    else:
        return
    for pin in in_log_order(pin for source in sources if source.is_cited for pin in source.pins):
        root = LoggedPin(pin).root
        for work in (*claims.of(Model, TENSORS, root), *claims.of(Release, TENSORS, root)):
            if work.author in authors and work.disowned_at is None and root != attested.root:
                for withdrawal in filter(is_for_cause, claims.withdrawing(work)):
                    yield objections.source_withdrawn(claims, work, withdrawal)

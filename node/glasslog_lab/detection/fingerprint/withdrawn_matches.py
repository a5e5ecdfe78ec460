"""Find out which of the models that ``model match`` found were withdrawn, and say so (fingerprint.md)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from glasslog.claims import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import Contents, identify_weights, is_for_cause, list_causes, list_withdrawals
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.sentences import say
from glasslog_lab.detection.fingerprint.attestations import LoggedFingerprint
from glasslog_lab.detection.fingerprint.closest import Family
from glasslog_lab.detection.fingerprint.closest_report import name_model

type Withdrawals = Sequence[Claim[Withdrawal]]

_MODELS_SHOWN = 10  # the rest are counted


def find_withdrawals(claims: Claims, model: LoggedFingerprint) -> Withdrawals:
    """Return the withdrawals of a fingerprint's weights in any form: its author's first, then other members'."""
    claims = claims.trusting([model.author]).logged
    works = _list_works(claims.by(model.author), model)

    # One superseded release does not withdraw weights that their author still offers under another name.
    offered = [work for work in works if isinstance(work.predicate, Release)] or works
    endings = [list_withdrawals(claims, work) for work in offered]
    found = [withdrawal for ending in endings for withdrawal in ending] if all(endings) else []

    contents = [cast("Contents", work) for work in works if isinstance(work.predicate, Model | Pin)]
    for weights in [*map(identify_weights, contents)] or [Weights(frozenset([model.root]))]:
        found += (cause.withdrawal for cause in list_causes(claims, weights) if not cause.is_lifted)
    distinct = {withdrawal.index: withdrawal for withdrawal in found}.values()
    return sorted(distinct, key=lambda withdrawal: (withdrawal.author != model.author, withdrawal.index))


def _list_works(own: Claims, model: LoggedFingerprint) -> list[Claim[Predicate]]:
    """Return the pin that has a fingerprint, or else its author's attestations. Retracted ones are a last resort."""
    if model.is_pinned:
        return list(filter(None, [own.at(model.index)]))
    works = [work for work in own.about(TENSORS, model.root) if isinstance(work.predicate, Model | Release)]
    return [work for work in works if not own.is_retracted(work)] or works


def describe_withdrawals(
    families: Sequence[Family], withdrawals: Mapping[int, Withdrawals], *, is_whole: bool
) -> Iterator[str]:
    """Yield a line for each withdrawn match, the closest first. ``withdrawals`` are keyed by fingerprint."""
    ranked = (member for family in families for member in (*family.identical, *family.closest, *family.members))
    models = {member.match.fingerprint.index: member.match.fingerprint for member in ranked}
    withdrawn = [model for index, model in models.items() if withdrawals.get(index)]
    withdrawn.sort(key=lambda model: model.untrusted is not None)
    for model in withdrawn[:_MODELS_SHOWN]:
        # A reason such as `superseded` must not hide a later one such as `safety`.
        found = withdrawals[model.index]
        first = next(filter(is_for_cause, found), found[0])
        values = {"author": first.author, "reason": first.predicate.reason, "index": first.index}
        yield say("fingerprint.withdrawn", model=name_model(model), **values)
    if withdrawn[_MODELS_SHOWN:]:
        yield say("fingerprint.withdrawn.more", count=len(withdrawn) - _MODELS_SHOWN)
    if withdrawals and not is_whole:
        yield say("fingerprint.withdrawn.unread")


def withdrawals_to_value(found: Withdrawals, *, is_whole: bool) -> list[dict[str, object]] | None:
    """Return a match's withdrawals as JSON values; None if it has none in the part of the log that could be read."""
    values: list[dict[str, object]] = [
        {"index": each.index, "author": each.author, "reason": each.predicate.reason, "since": each.predicate.since}
        for each in found
    ]
    return values if values or is_whole else None

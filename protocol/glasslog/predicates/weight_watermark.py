"""Predicates for the weight watermark: the plan, each copy's announcement, its delivery and its receipt (WW7).

They are types of their own, because a text watermark's types allow no other method.
"""

from __future__ import annotations

from typing import Annotated

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Commitment, Count, Decimal, Name, Resource
from glasslog.predicates.schema import ChoiceKind, member, record
from glasslog.predicates.watermark import NamedSuspects, WatermarkCommitment


@record
class WeightWatermarkPlan(Predicate):
    """Pre-register a weight watermark, which fixes every input of its test but the suspect model."""

    NAME = "weight-watermark-plan"
    SUBJECTS = "The unmarked model (the master), by content root."
    SHOWS = "A master and a method that the author had fixed no later than the log checkpoint."
    DOES_NOT_SHOW = "The author's creation or ownership of the master: anybody can watermark a public model."

    master: Resource = member("The unmarked model, by content root.")
    vocabulary: Commitment | None = member("The master's vocabulary, by digest; omitted if it has none.", default=None)
    token_table: Name | None = member("The name of the master's token table; omitted if it has none.", default=None)
    method: Name = member("The method and its version, which fixes every choice of embedding and measurement.")
    strength: Decimal = member("The noise's standard deviation, as a fraction of each row's.")
    suspects: NamedSuspects | None = member("The models to be tested, if known in advance.", default=None)


@record
class WeightWatermarkCommitment(WatermarkCommitment):
    """Commit to the watermark key of one copy of a model. Its secret is in a separate sealed entry."""

    NAME = "weight-watermark"
    DOES_NOT_SHOW = "The existence or delivery of the copy, or the continued secrecy of the secret."

    plan: Resource = member("The plan (predicate weight-watermark-plan), by its id.")
    use: Annotated[str, ChoiceKind(("weights",))] = member("What is watermarked.")
    number: Count = member("The author's number for this copy of the master.")


@record
class WeightWatermarkDelivery(Predicate):
    """Record for whom a watermarked copy was made, always in a sealed entry."""

    NAME = "weight-watermark-delivery"
    SUBJECTS = "The announcement of the copy's key, by its id."
    SHOWS = "The author's record of this recipient, no later than the log checkpoint."
    DOES_NOT_SHOW = "The copy's arrival, the absence of other deliveries of it, or who passed it on."

    announcement: Commitment = member("The announcement of the copy's key (predicate weight-watermark), by its id.")
    content_root: Commitment = member("The copy's content root.")
    recipient: Name = member("The recipient.")


@record
class WeightWatermarkReceipt(Predicate):
    """Confirm the receipt of a copy of a model, always in a sealed entry."""

    NAME = "weight-watermark-receipt"
    SUBJECTS = "The copy, by content root."
    SHOWS = "The author's confirmation that it received these weights."
    DOES_NOT_SHOW = "The watermark that the weights carry, or the author's sole possession of them."

    content_root: Commitment = member("The copy's content root.")

"""Predicates for keyed text watermarks: the test plan, key commitment and randomness beacon (watermark.md).

They are logged before any model can have been distilled from the watermarked outputs.
"""

from __future__ import annotations

from typing import Annotated

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Commitment, Count, Decimal, Name, Resource
from glasslog.predicates.schema import ChoiceKind, TextKind, member, record

Random = Annotated[str, TextKind("32 bytes as base64", 44, "[A-Za-z0-9+/]{43}=")]


@record
class Beacon(Predicate):
    """Publish a randomness beacon value. An institute logs one every hour, regardless of demand."""

    NAME = "beacon"
    SUBJECTS = "The random bytes, by their sha256."
    SHOWS = "The author's generation of these bytes no later than the log checkpoint."
    DOES_NOT_SHOW = "The randomness of the bytes, their generation no earlier than stated, or their secrecy until then."

    random: Random = member("32 random bytes.")
    after: Count = member("The size of the published log when the bytes were generated.")
    previous: Commitment | None = member("The author's previous beacon, by id; omitted in its first.", default=None)

    def seen_at(self, index: int) -> int:
        """Return the log size when the beacon at log index ``index`` was generated (specs/protocol/watermark.md, B4).

        The size is self-reported, but is capped at ``index``, because the author cannot have seen later entries.
        """
        return min(self.after, index)


@record
class NamedSuspects:
    """A list of suspect models, committed with the test plan, which limits the multiple-testing factor."""

    list: Commitment = member("Salted digest of the list.")
    count: Count = member("Number of suspects on the list.")


@record
class WatermarkPlan(Predicate):
    """Pre-register a watermark test plan, which fixes every input but the suspect model. Its files are not logged."""

    NAME = "coins-plan"
    SUBJECTS = "The model whose outputs are watermarked, by content root."
    SHOWS = "A test procedure that the author had fixed no later than the log checkpoint."
    DOES_NOT_SHOW = "The availability of the files, or the test's power to detect anything."

    texts: Commitment | None = member("Texts on which suspect models are measured.", default=None)
    prompts: Commitment | None = member("Prompts for a suspect model that returns only text.", default=None)
    inputs: Commitment | None = member(
        "Inputs, each with the two candidates that the watermark chooses between.", default=None
    )
    references: tuple[Resource, ...] = member("Reference models that a suspect model may be compared with.", default=())
    tokenizer: Commitment | None = member("The tokenizer, by digest.", default=None)
    program: Resource = member("The measuring program: glasslog and its version.")
    window: Count = member("Number of preceding tokens that seed the watermark's pseudorandom g-values.")
    layers: Count = member("Number of g-values (tournament layers) per candidate token.")
    weighting: Name = member("Name of the scheme that weights differences in token probability.")
    skipped: Count | None = member("Number of tokens skipped at the start of each text.", default=None)
    kept: Count | None = member(
        "Number of the reference model's most likely tokens that count at each position.", default=None
    )
    places: Count | None = member("Number of token positions to measure.", default=None)
    length: Count | None = member("Number of tokens that a suspect model generates per prompt.", default=None)
    temperature: Decimal | None = member("Sampling temperature.", default=None)
    suspects: NamedSuspects | None = member("The models to be tested, if known in advance.", default=None)
    probabilities: Commitment | None = member(
        "The watermarked model's token probabilities in the texts, for the weighting owner-v2.", default=None
    )


@record
class WatermarkCommitment(Predicate):
    """Commit to a watermark key. Each key has one attestation, and its secret is in a separate sealed entry."""

    NAME = "coins"
    SUBJECTS = "The secret, by its commitment (glasslogSealedV1)."
    SHOWS = "The author's commitment to this secret and this plan, no later than the log checkpoint."
    DOES_NOT_SHOW = "The use of the key to watermark any output, or the continued secrecy of the secret."

    secret: Commitment = member("The sealed entry with the secret (glasslogSealedV1).")
    plan: Resource = member("The watermark test plan (predicate coins-plan), by its id.")
    institute: Name | None = member(
        "The member whose randomness beacon is mixed into the key; omitted if none is.", default=None
    )
    use: Annotated[str, ChoiceKind(("text", "labels", "dataset"))] = member("The kind of output that is watermarked.")


@record
class WatermarkSecret(Predicate):
    """Record a watermark secret, always in a sealed entry. A revealed secret is invalid for testing later models."""

    NAME = "coins-secret"
    SUBJECTS = "The model whose outputs are watermarked, by content root."
    SHOWS = "The secret from which anybody can derive the key and recompute the test."
    DOES_NOT_SHOW = "The author's sole knowledge of the secret."

    secret: Random = member("32 random bytes.")
    group: Name | None = member("The group of user accounts that the key is for.", default=None)

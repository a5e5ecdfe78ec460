"""The predicate that records an import of third-party metadata, and how far that metadata was verified."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Commitment, Count, Name, Object, Resource, Text, Time, Uri
from glasslog.predicates.schema import member, record


@record
class ImportedRun:
    """A run that an imported document describes, with only the values that the importer chose to publish."""

    name: Name = member("The run's name in the imported document.")
    build_type: Uri = member("The run's SLSA build type.")
    builder: Uri | None = member("The builder's URI, if the imported document has one.", default=None)
    invocation: Name | None = member("The run's id in its tracking system.", default=None)
    started: Time | None = member("Start time.", default=None)
    finished: Time | None = member("End time.", default=None)
    parameters: Object | None = member("The published hyperparameters.", default=None)
    metrics: Object | None = member("The last value of each published metric.", default=None)
    environment: Object | None = member("The published tags, arguments and locations.", default=None)
    withheld: Count = member("Number of values in the imported document that were not published.")


@record
class ImportRecord(Predicate):
    """Record an import. `evidence` lists the imported documents, and `statements` the attestations made from them."""

    NAME = "import-record"
    SUBJECTS = "The artifacts that the imported documents describe, by digest; else the documents themselves."
    SHOWS = (
        "The author's possession of the imported documents no later than the log checkpoint, and their claimed "
        "verification."
    )
    DOES_NOT_SHOW = (
        "The truth or authorship of the imported documents. Verifying authorship needs them and the signers' keys."
    )

    format: Name = member("The format that the imported documents were read as.")
    verdict: Literal["declared", "enclosed-key", "signed", "rehashed"] = member(
        "The level to which the imported documents were verified (specs/protocol/formats.md, M3)."
    )
    signers: tuple[Commitment, ...] = member(
        "Keys whose signature verified, by sha256 of the SubjectPublicKeyInfo in DER.", default=()
    )
    unchecked: tuple[Text, ...] = member("Descriptions of the parts that were not verified.", default=())
    statements: tuple[Resource, ...] = member(
        "The attestations made from the imported documents, by id (glasslogStatementV1).", default=()
    )
    runs: tuple[ImportedRun, ...] = member("Runs that the imported documents describe.", default=())

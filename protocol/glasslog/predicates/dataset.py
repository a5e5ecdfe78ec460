"""What a data set is, where it comes from, and under which terms.

Its members cover the 22 of the Data Provenance Standards 1.0.0 (D&TA, now OASIS), Croissant's, and the source
categories of the European template for training content (Regulation (EU) 2024/1689, Article 53(1)(d)).
"""

from __future__ import annotations

from typing import Literal, TypeAlias

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import (
    Commitment,
    Count,
    Date,
    File,
    Flag,
    Jurisdiction,
    Language,
    Name,
    Organisation,
    Period,
    Quantity,
    Resource,
    SpdxExpression,
    Text,
    Uri,
)

SourceCategory: TypeAlias = Literal[
    "public-dataset", "licensed-private", "other-private", "crawled", "user-data", "synthetic", "other"
]
Modality: TypeAlias = Literal["text", "image", "audio", "video", "tabular", "other"]


@record
class SizeBand:
    """How much of one modality, as exactly as its owner wants to say."""

    modality: Modality = member("What kind of data.")
    band: Name = member("The template's band, such as `1 billion to 10 trillion tokens`.")
    exact: Quantity | None = member("The number, where it is not a secret.", default=None)


@record
class NormalForms:
    """The same records once more, each in its normal form: another program's copy of the data has the same root."""

    root: Commitment = member("glasslogRecordsV1, over the normal forms.")
    version: Count = member("Version of the normal form.")
    fields: tuple[Name, ...] = member("The fields that it was made from; left out where from all.", default=())


@record
class OverlapIndex:
    """Some of the word sequences of its texts, by which another data set is compared with it (specs/overlap.md)."""

    root: Commitment = member("glasslogRecordsV1, over the sequences.")
    kept: Count = member("How many there are.")
    one_in: Count = member("One in so many of all sequences is kept.")
    epoch: Commitment = member("sha256: what decides which.")


@record
class Reservation:
    """Whether rightsholders reserved text and data mining (Directive (EU) 2019/790, Article 4(3)), and who looked."""

    reserved: Literal["none-found", "honoured", "licensed", "not-checked"] = member(
        "What was found, and what was done about it."
    )
    protocols: tuple[Name, ...] = member("Where it was looked for: robots.txt, TDMRep, C2PA, ai.txt.", default=())
    checked: Date | None = member("When.", default=None)


@record
class Consent:
    """On what ground data of people or owners is in it."""

    basis: Literal[
        "consent", "contract", "legal-obligation", "legitimate-interest", "public-domain", "not-applicable"
    ] = member("The ground.")
    documentation: Resource | None = member("Where that is written down.", default=None)


@record
class Dataset(Predicate):
    """Records are known by a root by which each can be shown to be in it, or not to be."""

    NAME = "dataset"
    SUBJECTS = "First the data set, by its records root (glasslogRecordsV1); then its files by sha256, as many as fit."
    SHOWS = (
        "That the author had fixed exactly these records no later than the checkpoint, so that any one can later be "
        "shown to be among them or not to be; and what was declared about them by then."
    )
    DOES_NOT_SHOW = (
        "That a licence, a consent or a source is what it is said to be, that a record was not put in a slightly other "
        "form, or that nothing else was trained on."
    )

    name: Name = member("Title.")
    version: Name | None = member("Version.", default=None)
    identifier: Uri | None = member("DOI or other lasting address.", default=None)
    issuer: Organisation | None = member("Who publishes it.", default=None)
    description: Text | None = member("One paragraph.", default=None)
    metadata: Resource | None = member("Its Croissant file or card, by digest.", default=None)
    records_root: Commitment | None = member(
        "glasslogRecordsV1: left out where no records could be told apart.", default=None
    )
    order_root: Commitment | None = member("glasslogOrderV1: the same records, in their order.", default=None)
    normal_forms: NormalForms | None = member(
        "Their normal forms, by which a record is found that was saved again.", default=None
    )
    overlap: OverlapIndex | None = member("An index of the word sequences of its texts.", default=None)
    blinded: Flag | None = member(
        "True where the roots are keyed, so that a stranger cannot try out guesses.", default=None
    )
    record_form: Name | None = member("What a record is and how it becomes bytes.", default=None)
    record_contents: tuple[Name, ...] = member(
        "What the records were measured to contain, such as text or tokens.", default=()
    )
    reading: Count | None = member("Version of the rules by which files were read; 1 where left out.", default=None)
    records: Count | None = member("How many records.", default=None)
    bytes: Count | None = member("Size of the files.", default=None)
    files: tuple[File, ...] = member("Every file, in the bytewise order of names.", default=())
    manifest: Resource | None = member("The list of files by digest, where it is too long.", default=None)
    size: tuple[SizeBand, ...] = member("How much of which modality.", default=())
    source_category: tuple[SourceCategory, ...] = member("Where it comes from, in the template's categories.")
    sources: tuple[Resource, ...] = member("Domains, archives or data sets it was taken from.", default=())
    collected: Period | None = member("When it was collected.", default=None)
    issued: Date | None = member("When this version was made.", default=None)
    previously_issued: Date | None = member("When the version before was.", default=None)
    generation_method: Text | None = member("How it was made: crawled, mined, generated, measured.", default=None)
    generated_by: tuple[Resource, ...] = member("Models that generated synthetic records.", default=())
    derived_from: tuple[Resource, ...] = member("Data sets it was made from, by records root.", default=())
    languages: tuple[Language, ...] = member("Languages in it.", default=())
    origin_geography: tuple[Jurisdiction, ...] = member("Where its data comes from.", default=())
    storage_geography: tuple[Jurisdiction, ...] = member("Where it may be kept.", default=())
    processing_allowed: tuple[Jurisdiction, ...] = member("Where it may be processed.", default=())
    processing_excluded: tuple[Jurisdiction, ...] = member("Where it may not be.", default=())
    license: SpdxExpression | None = member("Licence, as an SPDX expression.", default=None)
    rights: tuple[Resource, ...] = member("Statements of rights (predicate rights) that cover it.", default=())
    reservation: Reservation | None = member("Reservations of rights.", default=None)
    consent: Consent | None = member("Consent, or another ground.", default=None)
    personal_data: Literal["none", "pseudonymised", "present", "unknown"] | None = member(
        "Whether it holds data about people.", default=None
    )
    privacy_measures: tuple[Name, ...] = member("Privacy-enhancing techniques that were applied.", default=())
    confidentiality: Name | None = member("Classification.", default=None)
    proprietary: tuple[Literal["copyright", "patent", "trademark"], ...] = member(
        "Rights that stand on it.", default=()
    )
    intended_use: Text | None = member("What it is meant for, and what not.", default=None)
    declared_unverified: tuple[Name, ...] = member(
        "Members that were imported as declared elsewhere and not checked against bytes.", default=()
    )

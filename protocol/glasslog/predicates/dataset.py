"""The dataset predicate: a dataset's records, provenance and terms of use.

Its fields cover the 22 of the Data Provenance Standards 1.0.0 (D&TA, now OASIS), Croissant's, and the source categories
of the European template for training content (Regulation (EU) 2024/1689, Article 53(1)(d)).
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import (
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
from glasslog.predicates.schema import member, record

SourceCategory = Literal[
    "public-dataset", "licensed-private", "other-private", "crawled", "user-data", "synthetic", "other"
]
Modality = Literal["text", "image", "audio", "video", "tabular", "other"]


@record
class SizeBand:
    """The amount of data of one modality, as a range or exactly."""

    modality: Modality = member("The kind of data.")
    band: Name = member("The size range in the EU template, such as `1 billion to 10 trillion tokens`.")
    exact: Quantity | None = member("The exact amount, if it may be published.", default=None)


@record
class NormalForms:
    """A commitment to the normalised records, which is the same after another program re-saves the data."""

    root: Commitment = member("Merkle root of the normalised records (glasslogRecordsV1).")
    version: Count = member("Version of the normal form.")
    fields: tuple[Name, ...] = member("The fields that were included; omitted if all were.", default=())


@record
class OverlapIndex:
    """A commitment to a sample of the texts' n-grams, for measuring overlap with another dataset (overlap.md)."""

    root: Commitment = member("Merkle root of the sampled n-grams (glasslogRecordsV1).")
    kept: Count = member("Number of sampled n-grams.")
    one_in: Count = member("Sampling rate: one in this many n-grams is kept.")
    epoch: Commitment = member("sha256 of the seed that selects the sample.")
    answerable: Flag | None = member("True if the author answers questions about texts from this index.", default=None)
    urls: Count | None = member("Number of the records' values that are URLs and are indexed too.", default=None)


@record
class Reservation:
    """The result of checking for text-and-data-mining reservations (Directive (EU) 2019/790, Article 4(3))."""

    reserved: Literal["none-found", "honoured", "licensed", "not-checked"] = member(
        "Whether reservations were found, and how they were handled."
    )
    protocols: tuple[Name, ...] = member(
        "The opt-out protocols that were checked: robots.txt, TDMRep, C2PA, ai.txt.", default=()
    )
    checked: Date | None = member("Date of the check.", default=None)


@record
class Consent:
    """The legal basis for including personal or proprietary data."""

    basis: Literal[
        "consent", "contract", "legal-obligation", "legitimate-interest", "public-domain", "not-applicable"
    ] = member("The legal basis.")
    documentation: Resource | None = member("The document that records the legal basis.", default=None)


@record
class Dataset(Predicate):
    """Attest a dataset by a Merkle root over its records, which allows inclusion and exclusion proofs."""

    NAME = "dataset"
    SUBJECTS = "First the dataset, by its records root (glasslogRecordsV1); then its files by sha256, as many as fit."
    SHOWS = (
        "The exact records and declarations that the author had committed to no later than the log checkpoint. Any "
        "record can later be proved to be included or excluded."
    )
    DOES_NOT_SHOW = (
        "The truth of the declared licence, consent or source, the absence of slightly altered copies of a record, "
        "or a model's training on this dataset alone."
    )

    name: Name = member("Title.")
    version: Name | None = member("Version.", default=None)
    identifier: Uri | None = member("DOI or other persistent identifier.", default=None)
    issuer: Organisation | None = member("The publishing organisation.", default=None)
    contact: Uri | None = member("Where to send questions about the data: a mailto: or https: URI.", default=None)
    description: Text | None = member("A one-paragraph description.", default=None)
    metadata: Resource | None = member("The Croissant file or dataset card, by digest.", default=None)
    records_root: Commitment | None = member(
        "Merkle root of the records (glasslogRecordsV1); omitted if the files were not split into records.",
        default=None,
    )
    order_root: Commitment | None = member(
        "Merkle root of the records in dataset order (glasslogOrderV1).", default=None
    )
    normal_forms: NormalForms | None = member(
        "A commitment to the normalised records, to find a record that was re-saved in another format.", default=None
    )
    overlap: OverlapIndex | None = member("A commitment to sampled n-grams, for overlap tests.", default=None)
    blinded: Flag | None = member(
        "True if the roots are keyed, so that third parties cannot test guessed records.", default=None
    )
    record_form: Name | None = member("How records are delimited and serialised.", default=None)
    record_contents: tuple[Name, ...] = member(
        "The kinds of content found in the records, such as text or tokens.", default=()
    )
    reading: Count | None = member("Version of the file parsing rules. Default: 1.", default=None)
    records: Count | None = member("Number of records.", default=None)
    bytes: Count | None = member("Total size of the files in bytes.", default=None)
    files: tuple[File, ...] = member("Every file, in the bytewise order of names.", default=())
    manifest: Resource | None = member("The digest of the file list, if the list is too long to include.", default=None)
    size: tuple[SizeBand, ...] = member("Amount of data by modality.", default=())
    source_category: tuple[SourceCategory, ...] = member("Source categories, as in the EU training content template.")
    sources: tuple[Resource, ...] = member("Domains, archives or datasets that the data was taken from.", default=())
    collected: Period | None = member("Collection period.", default=None)
    issued: Date | None = member("Date of this version.", default=None)
    previously_issued: Date | None = member("Date of the previous version.", default=None)
    generation_method: Text | None = member(
        "How the data was produced: crawled, mined, generated, measured.", default=None
    )
    generated_by: tuple[Resource, ...] = member("Models that generated synthetic records.", default=())
    derived_from: tuple[Resource, ...] = member("Datasets that this one was derived from, by records root.", default=())
    languages: tuple[Language, ...] = member("Languages of the data.", default=())
    origin_geography: tuple[Jurisdiction, ...] = member("Jurisdictions that the data comes from.", default=())
    storage_geography: tuple[Jurisdiction, ...] = member("Jurisdictions where the data may be stored.", default=())
    processing_allowed: tuple[Jurisdiction, ...] = member("Jurisdictions where the data may be processed.", default=())
    processing_excluded: tuple[Jurisdiction, ...] = member(
        "Jurisdictions where the data must not be processed.", default=()
    )
    license: SpdxExpression | None = member("Licence, as an SPDX expression.", default=None)
    rights: tuple[Resource, ...] = member("Rights attestations that cover the dataset.", default=())
    reservation: Reservation | None = member("The result of checking for text-and-data-mining opt-outs.", default=None)
    consent: Consent | None = member("Consent, or another legal basis.", default=None)
    personal_data: Literal["none", "pseudonymised", "present", "unknown"] | None = member(
        "Whether the dataset contains personal data.", default=None
    )
    privacy_measures: tuple[Name, ...] = member("Privacy-enhancing techniques that were applied.", default=())
    confidentiality: Name | None = member("Confidentiality classification.", default=None)
    proprietary: tuple[Literal["copyright", "patent", "trademark"], ...] = member(
        "Intellectual property rights that apply to the data.", default=()
    )
    intended_use: Text | None = member("Intended and excluded uses.", default=None)
    declared_unverified: tuple[Name, ...] = member(
        "Fields that were imported from other metadata and not verified against the files.", default=()
    )

"""Predicates for a model release and its EU AI Act summary of training content.

The summary follows the Commission's template C(2025) 8311 for Article 53(1)(d) of Regulation (EU) 2024/1689.
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import SizeBand, SourceCategory
from glasslog.predicates.field_types import (
    Date,
    Domain,
    Flag,
    Jurisdiction,
    Language,
    Name,
    Natural,
    Organisation,
    Period,
    Purl,
    Resource,
    SpdxExpression,
    Text,
)
from glasslog.predicates.schema import member, record


@record
class Release(Predicate):
    """Attest a model release: its date, territories, licence and supporting evaluations."""

    NAME = "release"
    SUBJECTS = "The model, by content root, and its files by sha256, as many as fit."
    SHOWS = "The author's release of these exact weights, and the origin that it claims for them."
    DOES_NOT_SHOW = "The use of these weights by an API of the same name."

    purl: Purl = member("Package URL, such as pkg:huggingface/org/name@commit.")
    version: Name = member("Version.")
    provider: Organisation | None = member("Provider in the sense of Regulation (EU) 2024/1689.", default=None)
    model: Resource = member("The model's attestation, by id.")
    runs: tuple[Resource, ...] = member(
        "The training runs that produced the model, by their hash-chain heads.", default=()
    )
    evaluations: tuple[Resource, ...] = member("The supporting evaluations, by attestation id.", default=())
    content_summary: Resource | None = member("The summary of training content, by attestation id.", default=None)
    license: SpdxExpression = member("Licence.")
    placed: Date = member("The day on which the model was placed on the market.")
    territories: tuple[Jurisdiction, ...] = member("Territories of the release; omitted if worldwide.", default=())
    access: Literal["weights", "interface", "product"] = member("The form of access that users get.")


@record
class Source:
    """The data sources of one category, as in section 2 of the EU template."""

    category: SourceCategory = member("The source category in the EU template.")
    datasets: tuple[Resource, ...] = member("The listed datasets, by records root.", default=())
    size: tuple[SizeBand, ...] = member("Amount of data by modality.", default=())
    description: Text | None = member("A description of the content, its origin and how it was obtained.", default=None)
    crawlers: tuple[Name, ...] = member("Crawlers, as they identify themselves.", default=())
    collected: Period | None = member("Collection period.", default=None)
    domains: tuple[Domain, ...] = member("The most used domains, as many as the template asks for.", default=())
    domains_listed: Resource | None = member(
        "The digest of the domain list, if the list is too long to include.", default=None
    )
    services: tuple[Name, ...] = member("For user data: the provider's services that collected the data.", default=())
    models: tuple[Resource, ...] = member("For synthetic data: the models that generated it.", default=())


@record
class ContentSummary(Predicate):
    """Attest the EU AI Act summary of training content: data sources, and measures on rights and illegal content."""

    NAME = "content-summary"
    SUBJECTS = "The model or models, by content root."
    SHOWS = (
        "The provider's declaration no later than the log checkpoint, and its consistency with the dataset "
        "attestations."
    )
    DOES_NOT_SHOW = "The completeness of the declaration."

    version: Name = member("Version of the summary.")
    provider: Organisation = member("Provider.")
    representative: Organisation | None = member("Authorised representative in the Union.", default=None)
    models: tuple[Name, ...] = member("Names and versions of the models covered.")
    base_models: tuple[Resource, ...] = member(
        "General-purpose models that the covered models were derived from.", default=()
    )
    placed: Date | None = member("The day on which the model was placed on the EU market.", default=None)
    size: tuple[SizeBand, ...] = member("Total amount of training data, by modality.")
    latest_data: Date | None = member("Latest day of acquisition of training data.", default=None)
    continuous: Flag | None = member("Whether training continues with new data.", default=None)
    languages: tuple[Language, ...] = member("Languages in the training data.", default=())
    characteristics: Text | None = member("Other characteristics of the training data.", default=None)
    sources: tuple[Source, ...] = member("Data sources.")
    reservation_measures: Text = member("Measures to respect reservations of rights from text and data mining.")
    illegal_content_measures: Text = member("Measures to remove illegal content.")
    other: Text | None = member("Other information.", default=None)
    compute: Natural | None = member("Cumulative training compute in FLOP, over the whole lineage.", default=None)

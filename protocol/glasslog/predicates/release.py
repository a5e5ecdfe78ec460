"""A model is placed somewhere for others to use, with the summary of what it was trained on.

The summary follows the Commission's template C(2025) 8311 for Article 53(1)(d) of Regulation (EU) 2024/1689.
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import SizeBand, SourceCategory
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import (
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


@record
class Release(Predicate):
    """From which day, where, under which licence, and on the strength of which evaluations."""

    NAME = "release"
    SUBJECTS = "The model, by content root, and its files by sha256, as many as fit."
    SHOWS = "That the author releases these exact weights, and what it says they come from."
    DOES_NOT_SHOW = "That the same weights are what is served behind an interface of that name."

    purl: Purl = member("Package URL, such as pkg:huggingface/org/name@commit.")
    version: Name = member("Version.")
    provider: Organisation | None = member("Provider in the sense of Regulation (EU) 2024/1689.", default=None)
    model: Resource = member("The model's statement, by its id.")
    runs: tuple[Resource, ...] = member("The runs it comes from, by their heads.", default=())
    evaluations: tuple[Resource, ...] = member("Evaluations it stands on, by their statements' ids.", default=())
    content_summary: Resource | None = member("The summary of training content, by its statement's id.", default=None)
    license: SpdxExpression = member("Licence.")
    placed: Date = member("Day of placing on the market.")
    territories: tuple[Jurisdiction, ...] = member("Where; left out where everywhere.", default=())
    access: Literal["weights", "interface", "product"] = member("What others get.")


@record
class Source:
    """One entry of the template's second section: a list of data sources of one category."""

    category: SourceCategory = member("Which of the template's categories.")
    datasets: tuple[Resource, ...] = member("Data sets that are named, by records root.", default=())
    size: tuple[SizeBand, ...] = member("How much of which modality.", default=())
    description: Text | None = member("In words: content, origin, how it was obtained.", default=None)
    crawlers: tuple[Name, ...] = member("Crawlers, as they identify themselves.", default=())
    collected: Period | None = member("When.", default=None)
    domains: tuple[Domain, ...] = member("The most used domains, as many as the template asks for.", default=())
    domains_listed: Resource | None = member("The list of domains by digest, where it is too long.", default=None)
    services: tuple[Name, ...] = member("Of user data: the provider's services it comes from.", default=())
    models: tuple[Resource, ...] = member("Of synthetic data: the models that generated it.", default=())


@record
class ContentSummary(Predicate):
    """General information, data sources, and what was done about rights and illegal content."""

    NAME = "content-summary"
    SUBJECTS = "The model or models, by content root."
    SHOWS = "What the provider declared, no later than the checkpoint, and whether it fits its own data-set statements."
    DOES_NOT_SHOW = "That the declaration is complete."

    version: Name = member("Version of the summary.")
    provider: Organisation = member("Provider.")
    representative: Organisation | None = member("Authorised representative in the Union.", default=None)
    models: tuple[Name, ...] = member("Versioned names of the models it is about.")
    base_models: tuple[Resource, ...] = member("General-purpose models they were made from.", default=())
    placed: Date | None = member("Day of placing on the Union market.", default=None)
    size: tuple[SizeBand, ...] = member("Training data in all, by modality.")
    latest_data: Date | None = member("Latest day of acquisition of training data.", default=None)
    continuous: Flag | None = member("Whether training goes on with new data.", default=None)
    languages: tuple[Language, ...] = member("Languages in the training data.", default=())
    characteristics: Text | None = member("Other characteristics of the training data.", default=None)
    sources: tuple[Source, ...] = member("Data sources.")
    reservation_measures: Text = member("Measures to respect reservations of rights from text and data mining.")
    illegal_content_measures: Text = member("Measures to remove illegal content.")
    other: Text | None = member("Other information.", default=None)
    compute: Natural | None = member("Cumulative training compute in FLOP, over the whole lineage.", default=None)

"""Word what a model's author says that it was made from, and what that author does not state (AN5)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from glasslog.claims.assessment.answer.rows import AnswerItem, format_count, make_item
from glasslog.claims.assessment.answer.work_names import WorkNames, find_source_work, format_title
from glasslog.claims.assessment.model_cards import Card, find_right, list_bases, list_data
from glasslog.claims.assessment.source_names import Source, find_dataset, find_pin
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.lineage import Derivation, Lineage, NamedSource
from glasslog.claims.lineage.usage_terms import Terms
from glasslog.detection.finding_text import name_resource
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.release import ContentSummary
from glasslog.text.sentences import say

_OTHER_RELATIONS = ("has-part", "has-teacher", "loaded")  # of a run to a model that is not its parent
_WITHOUT_TRAINING = ("quantized", "merge")  # these make a model from its bases alone


class DeclaredSources:
    """The direct sources of a model, by their role.

    The data is that of all stages of training. Teachers and generators are those of any weights or data that went
    into the model, because their withdrawal reaches it from there (Q24).
    """

    def __init__(self, lineage: Lineage, training: Training) -> None:
        self._lineage = lineage
        self.bases = list_bases(lineage)
        self.data, _ = list_data(lineage, training)
        self._raw_data = training.list_raw_sources(self.data)

        contents = lineage.list_contents()
        cited = {(node.digest, view.author) for node, view in lineage.cited}
        references: list[Source] = [*lineage.edges, *lineage.named]
        references.sort(key=lambda source: source.index)
        self._other_models = {
            relation: [
                source
                for source in references
                if source.key == relation and source.target in contents and (source.target, source.author) in cited
            ]
            for relation in (*_OTHER_RELATIONS, "generated-by")
        }

    @property
    def is_trained(self) -> bool:
        """Whether training is to be expected. A quantization or a merge has none of its own."""
        return not self.bases or any(base.key not in _WITHOUT_TRAINING for base in self.bases)

    def list_works(self) -> Iterator[LoggedWork]:
        """Yield the works that the row may name."""
        for _, sources in self._list_groups():
            for source in sources:
                if isinstance(source, Derivation):
                    yield find_source_work(self._lineage, source)

    def describe(self, names: WorkNames) -> list[AnswerItem]:
        """Return one item for each role that has a source."""
        items: list[AnswerItem] = []
        for role, sources in self._list_groups():
            phrases = list(dict.fromkeys(self._describe_source(source, names) for source in sources))
            if phrases:
                sentence = say(f"answer.made.{role}", names=names.join_distinct(phrases), count=len(phrases))
                items.append(make_item([sentence], sorted(source.index for source in sources)))
        return items

    def _list_groups(self) -> Iterator[tuple[str, Sequence[Source]]]:
        # A base's relation says what was done to it. A run's parent has no such word.
        bases: dict[str, list[Source]] = {}
        for base in self.bases:
            relation = "base" if base.key == "continued-from" else base.key
            bases.setdefault(relation, []).append(base)
        yield from bases.items()
        # The latest run comes first, so that a base's many datasets do not hide the model's own.
        yield "data", sorted(self.data, key=lambda source: -source.index)
        yield "raw-data", [source for source in self._raw_data if source not in self.data]
        yield from self._other_models.items()

    def _describe_source(self, source: Source, names: WorkNames) -> str:
        if isinstance(source, NamedSource):
            is_unnamed = source.name == say("lineage.unnamed")  # these are our words, so they are not quoted
            return say("answer.source.named", name=source.name if is_unnamed else format_title(source.name))
        work = find_source_work(self._lineage, source)
        name = names.name(work)
        if work.author is None and find_pin(self._lineage, source) is None:
            return say("answer.source.uncited", name=name)
        dataset = find_dataset(source)
        if dataset is None:
            return name

        facts: list[str] = []
        if dataset.predicate.records is not None:
            facts.append(say("answer.source.records", count=format_count(dataset.predicate.records)))
        facts += [say(f"model.source.{category}") for category in dict.fromkeys(dataset.predicate.source_category)]
        if not facts:
            return name
        return say("answer.source.facts", name=name, facts=", ".join(facts))


def describe_data_summary(
    claims: Claims, sources: DeclaredSources, data_card: Card, names: WorkNames
) -> list[AnswerItem]:
    """Return the data of the author's summary of training data, if no run names any (Q16)."""
    if sources.data:
        return []
    for summary in _list_cited(claims, data_card, ContentSummary):
        phrases: list[str] = []
        for source in summary.predicate.sources:
            named = [format_title(name_resource(dataset)) for dataset in source.datasets]
            phrases += named or [say(f"model.source.{source.category}")]
        return [make_item([say("answer.made.summary", names=names.join_distinct(phrases))], [summary.index])]
    return []


def describe_evaluation(claims: Claims, result_card: Card) -> list[AnswerItem]:
    """Return the result on a model's card (Q16), with its data and its author; nothing if there is none."""
    for result in _list_cited(claims, result_card, Evaluation):
        # Any member can choose the metric's name, so it is quoted like a work's.
        metric = format_title(result.predicate.metric)
        value = say("model.card.result.value", metric=metric, value=result.predicate.value)
        return [make_item([say("answer.evaluation", result=value), *result_card.detail], result_card.indices)]
    return []


def _list_cited[P: Predicate](claims: Claims, card: Card, kind: type[P]) -> list[Claim[P]]:
    """Return the attestations of one type on which a card rests."""
    cited = filter(None, map(claims.logged.with_publishers.at, card.indices))
    return [cast("Claim[P]", claim) for claim in cited if isinstance(claim.predicate, kind)]


def list_unstated(
    lineage: Lineage,
    sources: DeclaredSources,
    cards: dict[str, Card],
    terms: Mapping[bytes, Terms],
    training: Training,
    *,
    has_run: bool,
) -> list[AnswerItem]:
    """Return one item that lists what a reader would expect of the author, and the log does not have."""
    has_data = cards["data"].tone != "missing"
    missing: list[str] = []
    if not sources.bases and not has_data and not has_run:
        missing.append(say("answer.unstated.origin"))
    elif not has_data and sources.is_trained:
        missing.append(say("answer.unstated.data"))
    if has_run and not sources.bases:
        missing.append(say("answer.unstated.start"))  # the log cannot tell that from a random initialisation (Q21)
    if not has_run and sources.is_trained:
        missing.append(say("answer.unstated.training"))
    if lineage.unnamed_models:
        missing.append(say("answer.unstated.models", count=format_count(lineage.unnamed_models)))
    if cards["result"].tone == "missing":
        missing.append(say("answer.unstated.evaluation"))

    if has_data and cards["rights"].tone == "missing":
        missing.append(say("answer.unstated.licence"))
    elif any(find_right(source, terms)[0] is None for source in training.add_sources(sources.data)):
        missing.append(say("answer.unstated.some-licences"))

    if not missing:
        return []
    return [make_item([", ".join(missing)])]

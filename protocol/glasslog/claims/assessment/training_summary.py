"""Summarise the stages of a model's training for readers: steps, data and the raw sources of that data (Q12).

``lineage.training_stages`` decides which stages led to the model, and ``run_history.Stage`` what each of them counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass
from functools import cached_property

from glasslog.claims.assessment.source_names import Source, find_dataset, list_names, name_node, name_source
from glasslog.claims.index.run_history import RunCoverage, Stage, find_predecessor
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.lineage import Derivation, Lineage, NamedSource
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.training_stages import list_stages
from glasslog.predicates.field_types import HEAD
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

STAGES_MAX = 50  # in JSON and in a report's table; the others are counted
DATASETS_MAX = 100  # in one list of the JSON
STAGES_SHOWN = 6  # in a lineage's text
NAMES_SHOWN = 4  # datasets in one sentence
_AVERAGES_SHOWN = 2


@dataclass(frozen=True, slots=True)
class ShownDataset:
    """A dataset under the name by which it is cited. The last three fields come from the cited attestation, if any."""

    name: str
    digest: str | None
    index: int | None
    licence: str | None
    categories: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ShownStage:
    """The part of one run that led to a model. Stages are numbered from 1, each after those that it builds on.

    Attributes:
        number: The stage's number.
        run: The run's name.
        digest: The run's initial chain head.
        author: Who attested the run.
        index: The log index of that attestation.
        steps: The steps that led to the model; None if the log does not show where the run produced its weights.
        restarts: The resumes and rollbacks on the way.
        discarded_steps: The steps that those discarded, which ``steps`` excludes.
        other_branches: The run's branches that did not lead to the model.
        continues: The number of the stage that trained its initial weights, if there is one.
        base: The model that the run declares as its start, if any.
        datasets: The first of the datasets that it trained on.
        datasets_count: The number of all of them.
        raw_sources: The first datasets at which their ``derivedFrom`` references end. One without any is its own.
        raw_sources_count: The number of all of them.
    """

    number: int
    run: str
    digest: str
    author: str
    index: int
    steps: int | None
    restarts: int
    discarded_steps: int
    other_branches: int
    continues: int | None
    base: str | None
    datasets: tuple[ShownDataset, ...]
    datasets_count: int
    raw_sources: tuple[ShownDataset, ...]
    raw_sources_count: int

    @property
    def has_derived_data(self) -> bool:
        """Whether the raw sources are other datasets than those that it trained on."""
        raw, used = (self.raw_sources, self.raw_sources_count), (self.datasets, self.datasets_count)
        return bool(self.raw_sources) and raw != used

    def describe(self) -> str:
        """Return the stage in a few sentences."""
        steps = say("model.stage.steps.unknown")
        if self.steps is not None:
            steps = say("model.stage.steps", count=_group(self.steps))
        data = _quote_names(self.datasets, self.datasets_count) or say("model.stage.no-data")
        sentences = [say("model.stage", number=self.number, author=self.author, name=self.run, steps=steps, data=data)]
        if self.has_derived_data:
            sentences.append(say("model.stage.sources", names=_quote_names(self.raw_sources, self.raw_sources_count)))
        return " ".join([*sentences, *self.describe_history()])

    def describe_history(self) -> Iterator[str]:
        """Yield sentences on the stage's start, its restarts and the run's other branches."""
        if self.continues is not None:
            yield say("model.stage.continues", number=self.continues)
        elif self.base is not None:
            yield say("model.stage.base", name=self.base)
        counts = {"restarts": self.restarts, "discarded": self.discarded_steps, "branches": self.other_branches}
        yield from (say(f"model.stage.count.{name}", count=_group(count)) for name, count in counts.items() if count)


@dataclass(frozen=True, slots=True)
class ShownAverage:
    """A ``model`` whose ``author`` attests at ``index`` that it averages weights from these ``stages``."""

    model: str
    author: str
    index: int
    stages: tuple[int, ...]

    def describe(self) -> str:
        """Return the average as a sentence."""
        numbers = list_names([str(number) for number in self.stages], STAGES_SHOWN)
        return say("model.stage.average", name=self.model, author=self.author, numbers=numbers, count=len(self.stages))


@dataclass(frozen=True, slots=True)
class TrainingSummary:
    """The stages that led to a model, with the raw sources of all of them. Each list is truncated, and has a count."""

    stages: tuple[ShownStage, ...] = ()
    stages_count: int = 0
    averages: tuple[ShownAverage, ...] = ()
    averages_count: int = 0
    raw_sources: tuple[ShownDataset, ...] = ()
    raw_sources_count: int = 0

    @property
    def is_listed(self) -> bool:
        """Whether readers list the stages. They do not list a single run that says no more than its datasets do."""
        return self.stages_count > 1 or any(
            stage.has_derived_data or stage.restarts or stage.other_branches for stage in self.stages
        )

    def select(self, most: int = STAGES_SHOWN) -> list[ShownStage]:
        """Return at most this many stages in order: the last one, and the longest of the others."""
        return [self.stages[place] for place in _select([stage.steps for stage in self.stages], most)]

    def describe(self) -> list[tuple[str, int]]:
        """Return sentences on the selected stages and on what they omit, each with the log index that supports it."""
        shown = self.select()
        sentences = [(stage.describe(), stage.index) for stage in shown]
        sentences += [(average.describe(), average.index) for average in self.averages[:_AVERAGES_SHOWN]]
        omitted = " ".join(self.describe_omitted(shown))
        return [*sentences, (omitted, shown[-1].index)] if omitted else sentences

    def describe_notes(self, shown: Sequence[ShownStage]) -> list[str]:
        """Return the sentences below a table of these stages: the averages, and what is omitted."""
        return [*(average.describe() for average in self.averages[:_AVERAGES_SHOWN]), *self.describe_omitted(shown)]

    def describe_omitted(self, shown: Sequence[ShownStage]) -> Iterator[str]:
        """Yield sentences on the averages and stages that are not shown. The omitted stages may have other sources."""
        if self.averages_count > _AVERAGES_SHOWN:
            yield say("model.stages.other-averages", count=_group(self.averages_count - _AVERAGES_SHOWN))
        if len(shown) < self.stages_count:
            yield say("model.stages.omitted", count=_group(self.stages_count - len(shown)))
        if len(shown) < self.stages_count and self.raw_sources:
            yield say("model.stages.sources", names=_quote_names(self.raw_sources, self.raw_sources_count))

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of an assessment, a lineage or a report."""
        return asdict(self, dict_factory=lambda items: {key: _as_json(value) for key, value in items})


class Training:
    """The stages in a model's lineage, and their data.

    A run that is reached only through a matching digest is no stage, because the model's author did not cite it (Q6).
    """

    def __init__(self, lineage: Lineage) -> None:
        self._lineage, self._own = lineage, lineage.views[lineage.root][0]
        cited = {(node.digest, view.author) for node, view in lineage.cited}
        self._stages = [stage for stage in list_stages(self._own, lineage.root) if _identify(stage) in cited]
        self._numbers = {_identify(stage): number for number, stage in enumerate(self._stages, 1)}
        self._inputs = defaultdict[tuple[bytes, str, str], list[Source]](list)
        sources: list[Source] = [*lineage.edges, *lineage.named]
        for source in sources:
            self._inputs[source.target, source.author, source.key].append(source)

    def includes(self, source: Source) -> bool:
        """Return whether a reference names the training data of a stage."""
        return source.key == "trained-on" and (source.target, source.author) in self._numbers

    def has_discarded_steps(self, stated: RunCoverage) -> bool:
        """Return whether a run's coverage also counts steps that a restart discarded."""
        number = self._numbers.get((stated.run.digest(HEAD) or b"", stated.run.author))
        stage = None if number is None else self._stages[number - 1]
        return stage is not None and stage.counts_discarded(stated)

    def describe_coverage(self, stated: RunCoverage) -> str:
        """Return a run's coverage, and say so if it counts discarded steps."""
        note = [say("model.stage.chained")] if self.has_discarded_steps(stated) else []
        return " ".join([stated.describe(), *note])

    @cached_property
    def data(self) -> Sequence[Source]:
        """The references to the datasets of all stages, in order, and each dataset once."""
        return list_distinct(source for stage in self._stages for source in self._list_data(stage))

    def add_sources(self, data: Sequence[Source]) -> list[Source]:
        """Return these references, and those to all datasets from which they are derived, nearest first."""
        found = {_identify_dataset(source): source for source in data}
        waiting = list(found.values())
        for source in waiting:  # grows during the loop
            for earlier in self._list_sources(source):
                if (key := _identify_dataset(earlier)) not in found:
                    found[key] = earlier
                    waiting.append(earlier)
        return list(found.values())

    def list_raw_sources(self, data: Sequence[Source]) -> list[Source]:
        """Return the datasets at which the ``derivedFrom`` references of these end, in the order of ``data``."""
        seen, waiting, found = set[object](), list(reversed(data)), list[Source]()
        while waiting:
            if (key := _identify_dataset(source := waiting.pop())) not in seen:
                seen.add(key)
                earlier = self._list_sources(source)
                waiting += reversed(earlier)
                found += [] if earlier else [source]
        return found

    @cached_property
    def summary(self) -> TrainingSummary:
        """The stages as readers show them."""
        places = _select([stage.steps if stage.ends else None for stage in self._stages], STAGES_MAX)
        averages, raw = list(self._list_averages()), self.list_raw_sources(self.data)
        stages = tuple(self._show_stage(self._stages[place]) for place in places)
        return TrainingSummary(
            stages, len(self._stages), tuple(averages[:STAGES_MAX]), len(averages), self._show_datasets(raw), len(raw)
        )

    def _list_data(self, stage: Stage) -> Sequence[Source]:
        return self._inputs.get((*_identify(stage), "trained-on"), ())

    def _list_sources(self, source: Source) -> Sequence[Source]:
        """Return what the cited attestation of a dataset names in ``derivedFrom``."""
        if isinstance(source, NamedSource) or (dataset := find_dataset(source)) is None:
            return ()
        return self._inputs.get((source.source, dataset.author, "made-from"), ())

    def _show_stage(self, stage: Stage) -> ShownStage:
        run, data = stage.run, list_distinct(self._list_data(stage))
        raw, head = self.list_raw_sources(data), _identify(stage)[0]
        earlier = find_predecessor(self._own.everyone.trusting([run.author]), run)
        continues = None if earlier is None else self._numbers.get((earlier.run.digest(HEAD) or b"", run.author))
        bases = (
            name_source(self._lineage, source)
            for source in self._inputs.get((head, run.author, "continued-from"), ())
            if isinstance(source, NamedSource) or self._lineage.nodes[source.source].kind is PartKind.MODEL
        )
        return ShownStage(
            self._numbers[head, run.author],
            truncate(run.predicate.name),
            head.hex(),
            run.author,
            run.index,
            stage.steps if stage.ends else None,
            stage.restarts,
            stage.discarded_steps,
            stage.other_branches,
            continues,
            next(bases, None),
            self._show_datasets(data),
            len(data),
            self._show_datasets(raw),
            len(raw),
        )

    def _show_datasets(self, sources: Sequence[Source]) -> tuple[ShownDataset, ...]:
        return tuple(self._show_dataset(source) for source in sources[:DATASETS_MAX])

    def _show_dataset(self, source: Source) -> ShownDataset:
        name, digest = (
            name_source(self._lineage, source),
            source.source.hex() if isinstance(source, Derivation) else None,
        )
        if (dataset := find_dataset(source)) is None:
            return ShownDataset(name, digest, None, None, ())
        licence = dataset.predicate.license and truncate(dataset.predicate.license)
        return ShownDataset(
            name, digest, dataset.index, licence, tuple(dict.fromkeys(dataset.predicate.source_category))
        )

    def _list_averages(self) -> Iterator[ShownAverage]:
        """Yield the cited models that average recorded states of the stages, the model's earliest sources first."""
        lineage = self._lineage
        for node, view in reversed(lineage.cited):
            for model in lineage.models.get(node.digest, ()):
                if model.author != view.author or all(each.name != "average" for each in model.predicate.operations):
                    continue
                runs = {(digest_of(state.run, HEAD) or b"", model.author) for state in model.predicate.recorded}
                if numbers := sorted(self._numbers[run] for run in runs if run in self._numbers):
                    name = name_node(lineage, node.digest, model.author)
                    yield ShownAverage(name, model.author, model.index, tuple(numbers))
                    break


def list_distinct(sources: Iterable[Source]) -> list[Source]:
    """Return the first reference to each dataset."""
    found = dict[object, Source]()
    for source in sources:
        found.setdefault(_identify_dataset(source), source)
    return list(found.values())


def describe_categories(sources: Iterable[Source]) -> list[str]:
    """Return the sentence on the source categories of these datasets; nothing if none is stated."""
    datasets = filter(None, map(find_dataset, sources))
    categories = dict.fromkeys(category for dataset in datasets for category in dataset.predicate.source_category)
    phrase = ", ".join(say(f"model.source.{category}") for category in categories)
    return [say("model.right.categories", sources=phrase)] if phrase else []


def _identify(stage: Stage) -> tuple[bytes, str]:
    return stage.run.digest(HEAD) or b"", stage.run.author


def _identify_dataset(source: Source) -> object:
    """Return what tells datasets apart. Two authors' attestations of one digest may state different sources."""
    if isinstance(source, NamedSource):
        return source.name
    dataset = find_dataset(source)
    return source.source, dataset and dataset.author


def _select(steps: Sequence[int | None], most: int) -> list[int]:
    """Return the sorted positions of the last stage and of the longest others. Of equal ones, the earlier is chosen."""
    longest = sorted(range(len(steps) - 1), key=lambda place: -(steps[place] or 0))
    return [*sorted(longest[: most - 1]), len(steps) - 1] if steps else []


def _quote_names(datasets: Sequence[ShownDataset], count: int) -> str:
    return list_names([say("site.claims.quoted", name=dataset.name) for dataset in datasets], NAMES_SHOWN, count)


def _group(count: int) -> int | str:
    return f"{count:,}" if count > 1 else count


def _as_json(value: object) -> object:
    return [*value] if isinstance(value, tuple) else value

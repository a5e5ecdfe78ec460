"""What a model comes from, as far as the log says: models, runs and data sets, upwards (Q5).

Every edge rests on statements, given by their log indices. What a statement names and the log has no statement of is
listed as missing: a lineage is complete only as far as authors stated it.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Generic, NamedTuple

from glasslog.claims.claim import Claim, P_co, digest_of
from glasslog.claims.ledger import Claims
from glasslog.dating import DateOf
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.pinning import PinnedBase, read_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.sentences import say, show_places


class PartKind(Enum):
    """What a node of a lineage is; each is known by a digest of its own."""

    MODEL = "model"
    RUN = "training run"
    DATASET = "data set"

    @property
    def algorithm(self) -> str:
        """The digest that names it."""
        return {PartKind.MODEL: TENSORS, PartKind.RUN: HEAD, PartKind.DATASET: RECORDS}[self]


@dataclass(frozen=True, slots=True)
class Pin:
    """``author`` cites a base model by repository and commit, at log ``index``. It says nothing of its maker (Q13)."""

    base: PinnedBase
    author: str
    index: int

    def __str__(self) -> str:
        """Return it as a phrase."""
        return f"pinned to {self.base.repository}@{self.base.commit} by {self.author}"

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        cited = {"repository": self.base.repository, "commit": self.base.commit, "purl": self.base.purl}
        return {**cited, "cited_by": self.author, "index": self.index}


@dataclass(frozen=True, slots=True, order=True)
class Node:
    """A model by content root, a run by the head of its empty chain, a data set by records root.

    ``leaf`` is the log index of the statement that says so, ``time`` its height's; None where there is none.
    """

    kind: PartKind = field(compare=False)
    digest: bytes
    name: str = field(compare=False, default="")
    author: str = field(compare=False, default="")
    leaf: int | None = field(compare=False, default=None)
    time: int = field(compare=False, default=0)
    pin: Pin | None = field(compare=False, default=None)

    @classmethod
    def of(cls, kind: PartKind, digest: bytes, claim: Claim[Model] | Claim[TrainingRun] | Claim[Dataset]) -> Node:
        """Return what a statement says that it is."""
        return cls(kind, digest, claim.said.name, claim.author, claim.index, claim.time)


@dataclass(frozen=True, slots=True)
class Derivation:
    """``source`` went into ``target``, in the way of ``relation``, as the statement at ``index`` says.

    ``author`` made that statement, and ``called`` is its name for the source. ``pin`` is set if it pins the source.
    """

    source: bytes
    target: bytes
    relation: str
    index: int
    author: str = ""
    called: str = ""
    pin: PinnedBase | None = None


@dataclass(frozen=True, slots=True)
class Attested(Generic[P_co]):
    """An attestation, and its author's withdrawal of it, if any."""

    claim: Claim[P_co]
    withdrawal: Claim[Withdrawal] | None

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the JSON object of a report."""
        claim, withdrawal = self.claim, None
        if self.withdrawal is not None:
            said = self.withdrawal.said
            withdrawal = {"index": self.withdrawal.index, "reason": said.reason, "since": said.since}
        value = {"predicate": claim.said.NAME, "id": claim.id.hex(), "author": claim.author, "index": claim.index}
        if isinstance(claim.said, Release):
            release = claim.said
            value |= {"purl": release.purl, "version": release.version, "license": release.license}
        return {**value, **date(claim.index, claim.time).to_value(), "withdrawal": withdrawal}


@dataclass(slots=True)
class Lineage:
    """All that went into one model; ``missing`` says what has no statement, each with the index of who names it.

    ``releases`` are the model's own. ``withdrawn`` are the attestations that no longer count (Q14).
    """

    root: bytes
    nodes: dict[bytes, Node] = field(default_factory=dict[bytes, Node])
    edges: list[Derivation] = field(default_factory=list[Derivation])
    models: dict[bytes, list[Claim[Model]]] = field(default_factory=dict[bytes, list[Claim[Model]]])
    runs: dict[bytes, Claim[TrainingRun]] = field(default_factory=dict[bytes, Claim[TrainingRun]])
    datasets: dict[bytes, list[Claim[Dataset]]] = field(default_factory=dict[bytes, list[Claim[Dataset]]])
    missing: list[tuple[str, int]] = field(default_factory=list[tuple[str, int]])
    releases: list[Attested[Release]] = field(default_factory=list[Attested[Release]])
    withdrawn: list[Attested[Predicate]] = field(default_factory=list[Attested[Predicate]])

    @property
    def pins(self) -> list[Pin]:
        """The pinned bases at which the lineage ends: the log does not say what went into them."""
        made = {edge.target for edge in self.edges}
        return [node.pin for node in self.nodes.values() if node.pin is not None and node.digest not in made]

    @property
    def tree_edges(self) -> list[Derivation]:
        """The edges, without a model's direct edge to a pinned base that the model's own run continues from."""
        pinned = {(edge.target, edge.source) for edge in self.edges if edge.pin and edge.target in self.runs}
        shown = {(edge.target, base) for run, base in pinned for edge in self.edges if edge.source == run}
        return [edge for edge in self.edges if edge.pin is None or (edge.target, edge.source) not in shown]

    @property
    def untrained(self) -> list[Node]:
        """The models that have a statement, and of which none says what run or model they come from."""
        made = {edge.target for edge in self.edges} | {pin.base.root for pin in self.pins}
        return [
            self.nodes[root] for root, models in self.models.items()
            if models and root not in made and not any(model.said.base_model for model in models)
        ]  # fmt: skip

    def split(self) -> tuple[list[Derivation], list[Derivation]]:
        """Return the model's own history, and what others add to a part of it (Q6); both from the model upwards."""
        above: dict[bytes, list[Derivation]] = {}
        for edge in self.edges:
            above.setdefault(edge.target, []).append(edge)
        own, added, reached = list[Derivation](), list[Derivation](), [self.root]
        for digest in reached:  # grows while it is walked
            for edge in above.pop(digest, ()):
                if self._is_own(edge):
                    own.append(edge)
                    reached.append(edge.source)
                else:
                    added.append(edge)
        return own, added

    def _is_own(self, edge: Derivation) -> bool:
        """Whether it is the word of who stated its target first, or was in the log before anybody had."""
        source, target = self.nodes[edge.source], self.nodes[edge.target]
        is_older = target.leaf is None or edge.index < target.leaf
        return edge.author == target.author or (is_older and edge.author == source.author)

    @property
    def indices(self) -> tuple[int, ...]:
        """The log indices of everything it rests on, in order."""
        found = {edge.index for edge in self.edges} | {run.index for run in self.runs.values()}
        found |= {claim.index for claims in self.models.values() for claim in claims}
        found |= {claim.index for claims in self.datasets.values() for claim in claims}
        found |= {attested.claim.index for attested in self.withdrawn}
        return tuple(sorted(found))

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the JSON object of a report, in the order in which things were come upon."""
        nodes: list[dict[str, object]] = []
        for one in self.nodes.values():
            value = {"kind": one.kind.value, "digest": one.digest.hex()}
            dated = {"date": None, "date_basis": None} if one.leaf is None else date(one.leaf, one.time).to_value()
            named = {"name": one.name or None, "author": one.author or None, "index": one.leaf}
            nodes.append({**value, **named, **dated, "pin": None if one.pin is None else one.pin.to_value()})
        edges = [
            {"source": one.source.hex(), "target": one.target.hex(), "relation": one.relation, "index": one.index}
            for one in self.edges
        ]
        missing = [{"fact": fact, "named_at": None if index < 0 else index} for fact, index in self.missing]
        releases, withdrawn = ([each.to_value(date) for each in group] for group in (self.releases, self.withdrawn))
        return {"nodes": nodes, "edges": edges, "missing": missing, "releases": releases, "withdrawn": withdrawn}


def describe_releases(lineage: Lineage, date: DateOf) -> list[str]:
    """Return a line for each release of the model."""
    lines: list[str] = []
    for attested in lineage.releases:
        claim, withdrawal = attested.claim, attested.withdrawal
        line = f"release {claim.said.purl}, attested by {claim.author} on {date(claim.index, claim.time)}"
        line += f"{show_places([claim.index])}: {claim.said.license}"
        if withdrawal is not None:
            said = withdrawal.said
            line += f"; WITHDRAWN since {said.since}, reason: {said.reason}{show_places([withdrawal.index])}"
        lines.append(line)
    return lines


def describe_withdrawn(lineage: Lineage) -> list[str]:
    """Return a line for each attestation that no longer counts."""
    lines: list[str] = []
    for attested in lineage.withdrawn:
        claim, by = attested.claim, [] if attested.withdrawal is None else [attested.withdrawal.index]
        name = claim.said.purl if isinstance(claim.said, Release) else claim.subjects[0].called
        what = f"{claim.said.NAME} {name}{show_places([claim.index])}"
        lines.append(f"withdrawn: {what}, as an error by {claim.author}{show_places(by)}")
    return lines


def list_segments(claims: Claims, run: Claim[TrainingRun]) -> list[Claim[TrainingSegment]]:
    """Return a run's segments, by its own author, each once, by number and then as logged."""
    found: dict[bytes, Claim[TrainingSegment]] = {}
    for claim in claims.mentioning(TrainingSegment, HEAD, run.digest(HEAD)):
        if claim.author == run.author and digest_of(claim.said.run, HEAD) == run.digest(HEAD):
            found.setdefault(claim.id, claim)
    return sorted(found.values(), key=lambda claim: (claim.said.number, claim.index))


def find_runs(claims: Claims, head: bytes | None) -> list[Claim[TrainingRun]]:
    """Return the runs that a head names: a run by its own, or by the head of one of its segments."""
    runs = claims.of(TrainingRun, HEAD, head)
    for segment in claims.of(TrainingSegment, HEAD, head):
        owners = claims.of(TrainingRun, HEAD, digest_of(segment.said.run, HEAD))
        runs += [run for run in owners if run.author == segment.author and run not in runs]
    return runs


def list_data(claims: Claims, run: Claim[TrainingRun]) -> list[tuple[bytes, Claim[Dataset] | None]]:
    """Return the records roots that a run declares, each with the first statement of that data set, if any."""
    roots = [root for one in run.said.datasets if (root := digest_of(one, RECORDS)) is not None]
    return [(root, next(iter(claims.of(Dataset, RECORDS, root)), None)) for root in roots]


def list_outputs(claims: Claims, run: Claim[TrainingRun]) -> set[bytes]:
    """Return the content roots that a run's segments state, after a segment or at a checkpoint.

    And those that its author states as of a step inside a segment, where the segment shows no root of its own.
    """
    found: set[bytes | None] = set()
    segments = list_segments(claims, run)
    for segment in segments:
        found |= {digest_of(segment.said.params_root, TENSORS), digest_of(segment.said.checkpoint, TENSORS)}
        found |= set(segment.digests(TENSORS))
    for model in claims.mentioning(Model, HEAD, run.digest(HEAD)):
        for state in model.said.recorded if model.author == run.author else ():
            is_inside = any(one.said.first_step <= state.step < one.said.last_step for one in segments)
            if is_inside and digest_of(state.run, HEAD) == run.digest(HEAD):
                found.add(digest_of(state.params_root, TENSORS))
    return {root for root in found if root is not None}


def makers(claims: Claims, root: bytes) -> list[tuple[Claim[TrainingRun], Claim[Predicate]]]:
    """Return the runs that gave a model, with what says so.

    That is a segment, a release, or the model's own statement, where the run's author made it and the run came to the
    state that it names.
    """
    found: dict[int, tuple[Claim[TrainingRun], Claim[Predicate]]] = {}
    for segment in claims.of(TrainingSegment, TENSORS, root):
        for run in find_runs(claims, digest_of(segment.said.run, HEAD)):
            if run.author == segment.author:
                found.setdefault(run.index, (run, segment))
    for release in claims.of(Release, TENSORS, root):
        for one in release.said.runs:
            for run in find_runs(claims, digest_of(one, HEAD)):
                found.setdefault(run.index, (run, release))
    for model in claims.of(Model, TENSORS, root):
        for state in model.said.recorded:
            for run in claims.of(TrainingRun, HEAD, digest_of(state.run, HEAD)):
                outputs = list_outputs(claims, run) if run.author == model.author and state.step else ()
                if digest_of(state.params_root, TENSORS) in outputs:
                    found.setdefault(run.index, (run, model))
    return list(found.values())


def trace(claims: Claims, root: bytes, begin: PartKind = PartKind.MODEL) -> Lineage:
    """Return the lineage by the attestations that count, with the model's releases and the withdrawn errors."""
    claims = claims.effective()
    lineage = follow(claims, root, begin)
    releases = claims.of(Release, TENSORS, root)
    lineage.releases = [Attested(release, _find_withdrawal(claims, release)) for release in releases]
    if claims.has_errors:
        nodes = follow(claims.logged, root, begin).nodes.values()
        about = {
            claim.index: claim for node in nodes for claim in claims.logged.about(node.kind.algorithm, node.digest)
        }
        for _, claim in sorted(about.items()):
            if isinstance(claim.said, Model | Release | TrainingRun | Dataset) and not claims.counts(claim):
                errors = (each for each in claims.withdrawing(claim) if each.said.reason == "error")
                lineage.withdrawn.append(Attested(claim, next(errors)))
    return lineage


def _find_withdrawal(claims: Claims, release: Claim[Release]) -> Claim[Withdrawal] | None:
    """Return the first withdrawal of a release, or of the model attestation that it names and that still counts."""
    model = claims.stated(Model, digest_of(release.said.model, STATEMENT))
    found = claims.withdrawing(release) or ([] if model is None else claims.withdrawing(model))
    return found[0] if found else None


def follow(claims: Claims, root: bytes, begin: PartKind = PartKind.MODEL) -> Lineage:
    """Follow a model upwards through one view of the claims. Each node is visited once, so cycles end too."""
    lineage = Lineage(root)
    lineage.nodes[root] = Node(begin, root)
    waiting = deque([(begin, root)])
    while waiting:
        kind, digest = waiting.popleft()
        match kind:
            case PartKind.MODEL:
                above = _above_model(claims, lineage, digest)
            case PartKind.RUN:
                above = _above_run(lineage, digest)
            case PartKind.DATASET:
                above = _above_dataset(claims, lineage, digest)
        for above_kind, source, relation, by, called, pin in above:
            said = say(f"lineage.relation.{relation}")
            lineage.edges.append(Derivation(source, digest, said, by.index, by.author, called, pin))
            if source not in lineage.nodes:
                lineage.nodes[source] = Node(above_kind, source)
                waiting.append((above_kind, source))
    _apply_pins(claims, lineage)
    for one in lineage.untrained:
        lineage.missing.append((say("lineage.missing.origin", name=one.name), -1 if one.leaf is None else one.leaf))
    if not lineage.runs and not lineage.missing and not lineage.pins:  # models that name one another in a circle
        lineage.missing.append((say("lineage.missing.run"), -1))
    return lineage


class _Source(NamedTuple):
    kind: PartKind
    digest: bytes
    relation: str
    by: Claim[Predicate]
    called: str = ""
    pin: PinnedBase | None = None


_Above = list[_Source]


def _above_model(claims: Claims, lineage: Lineage, root: bytes) -> _Above:
    found: _Above = []
    models = lineage.models[root] = claims.of(Model, TENSORS, root)
    if models:
        lineage.nodes[root] = Node.of(PartKind.MODEL, root, models[0])
    else:
        lineage.missing.append(_describe_missing(claims, lineage, PartKind.MODEL, root))
    for model in models:
        for base in model.said.base_model:
            relation = model.said.base_model_relation or "base"
            _add(lineage, found, PartKind.MODEL, base, relation, model)
        for part in model.said.operations if not model.said.base_model else ():
            if part.name == "part" and (count := (part.parameters or {}).get("others")):
                fact = say("lineage.missing.tensors", count=count, name=model.said.name)
                lineage.missing.append((fact, model.index))
    for run, by in makers(claims, root):
        head = run.digest(HEAD)
        if head is not None:
            if head not in lineage.runs or run.index < lineage.runs[head].index:  # anybody can state a head again
                lineage.runs[head] = run
            found.append(_Source(PartKind.RUN, head, "trained-by", by))
    return found


def _above_run(lineage: Lineage, head: bytes) -> _Above:
    found: _Above = []
    run = lineage.runs[head]
    lineage.nodes[head] = Node.of(PartKind.RUN, head, run)
    if run.said.parent is not None:
        _add(lineage, found, PartKind.MODEL, run.said.parent, "continued-from", run)
    for one in run.said.datasets:
        _add(lineage, found, PartKind.DATASET, one, "trained-on", run)
    return found


def _above_dataset(claims: Claims, lineage: Lineage, root: bytes) -> _Above:
    found: _Above = []
    datasets = lineage.datasets[root] = claims.of(Dataset, RECORDS, root)
    if datasets:
        lineage.nodes[root] = Node.of(PartKind.DATASET, root, datasets[0])
    else:
        lineage.missing.append(_describe_missing(claims, lineage, PartKind.DATASET, root))
    for dataset in datasets:
        for one in dataset.said.derived_from:
            _add(lineage, found, PartKind.DATASET, one, "made-from", dataset)
        for one in dataset.said.generated_by:
            _add(lineage, found, PartKind.MODEL, one, "generated-by", dataset)
    return found


def _add(lineage: Lineage, found: _Above, kind: PartKind, what: Resource, relation: str, by: Claim[Predicate]) -> None:
    digest = digest_of(what, kind.algorithm)
    if digest is None:
        name = what.name or what.uri or say("lineage.unnamed")
        lineage.missing.append((say(f"lineage.missing.root.{kind.name.lower()}", name=name), by.index))
    else:
        pin = read_pin(what) if kind is PartKind.MODEL else None
        found.append(_Source(kind, digest, relation, by, what.name or "", pin))


def _apply_pins(claims: Claims, lineage: Lineage) -> None:
    """Mark each pinned base, which is then not missing (Q13). Pins that third parties add do not count (Q6)."""
    for edge in lineage.edges:
        node = lineage.nodes[edge.source]
        if edge.pin is None or node.pin is not None or edge.author != lineage.nodes[edge.target].author:
            continue
        pin = Pin(edge.pin, edge.author, edge.index)
        lineage.nodes[node.digest] = replace(node, name=node.name or edge.pin.repository, pin=pin)
        if node.leaf is None and node.kind is PartKind.MODEL:
            lineage.missing.remove(_describe_missing(claims, lineage, node.kind, node.digest))


def _describe_missing(claims: Claims, lineage: Lineage, kind: PartKind, digest: bytes) -> tuple[str, int]:
    """Return that a model or dataset has no attestation that counts, and the index that names it (-1 for the root)."""
    if claims.logged.of(Model if kind is PartKind.MODEL else Dataset, kind.algorithm, digest):
        fact = say("lineage.missing.withdrawn", digest=digest.hex()[:16])
    else:
        fact = say(f"lineage.missing.{kind.name.lower()}", digest=digest.hex()[:16])
    named = (edge.index for edge in lineage.edges if edge.source == digest)
    return fact, -1 if digest == lineage.root else next(named)

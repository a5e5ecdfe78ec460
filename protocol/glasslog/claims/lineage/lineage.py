"""Trace a model's lineage of base models, training runs and datasets, as one author and its sources attest it (Q5).

Every edge is backed by an attestation, given by its log index. A source without an attestation is listed as missing.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.run_history import RunCoverage, Stage, find_stage
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import (
    Basis,
    Candidate,
    Claimant,
    Resolution,
    find_continued_run,
    list_claimants,
    list_conflicts,
    list_producing_runs,
    resolve,
)
from glasslog.claims.index.withdrawals import is_for_cause, list_source_withdrawals, list_withdrawals
from glasslog.claims.lineage.contested_weights import choose_publisher, list_contesting
from glasslog.claims.lineage.lineage_parts import PartKind, group_cited, list_parts
from glasslog.claims.lineage.lineage_values import (
    describe_claimant,
    describe_coverage,
    describe_evaluator,
    describe_withdrawal,
    name_reference,
)
from glasslog.claims.lineage.publisher_records import PublisherFacts, Unweighed, list_publishers, list_unweighed
from glasslog.claims.lineage.training_stages import list_lineage_weights
from glasslog.claims.lineage.work_inputs import TEACHER_RELATIONS, list_inputs
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, read_card
from glasslog.predicates.release import Release
from glasslog.predicates.training import ModelRole, TrainingRun, read_role
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.quoting import add_version, quote_name, truncate
from glasslog.text.sentences import format_log_indices, say

type _Work = Model | Dataset | TrainingRun


@dataclass(frozen=True, slots=True)
class Pin:
    """A Hub reference by ``author`` at log ``index`` (Q13), with the ``licence`` that it quotes from the model card."""

    base: PinnedBase
    author: str
    index: int
    licence: str | None = None

    def __str__(self) -> str:
        """Describe the base model that is cited by repository and commit."""
        card = "" if self.licence is None else f", who quotes the licence {quote_name(self.licence)} from its card"
        return f"cited as hf://{self.base.repository}@{self.base.commit} by {self.author}{card}"

    def to_value(self) -> dict[str, object]:
        """Return the Hub reference as JSON for a report."""
        cited = {"repository": self.base.repository, "commit": self.base.commit, "purl": self.base.purl}
        card = {} if self.licence is None else {"card_license": self.licence}
        return {**cited, "cited_by": self.author, "index": self.index, **card}


@dataclass(frozen=True, slots=True, order=True)
class Node:
    """A lineage node: a model (by content root), a run (by initial chain head) or a dataset (by records root).

    ``leaf``, ``name``, ``author`` and ``time`` come from the attestation that the first reference resolved to, by
    ``basis``. ``candidates`` are the possible authors of an ambiguous reference. ``cited`` is true if binding
    references lead here all the way from the model; only then are ``withdrawals`` set.
    """

    kind: PartKind = field(compare=False)
    digest: bytes
    name: str = field(compare=False, default="")
    author: str = field(compare=False, default="")
    leaf: int | None = field(compare=False, default=None)
    time: int = field(compare=False, default=0)
    pin: Pin | None = field(compare=False, default=None)
    basis: Basis = field(compare=False, default=Basis.NONE)
    candidates: tuple[str, ...] = field(compare=False, default=())
    cited: bool = field(compare=False, default=False)
    withdrawals: tuple[Claim[Withdrawal], ...] = field(compare=False, default=())
    disowned_at: int | None = field(compare=False, default=None)
    version: str | None = field(compare=False, default=None)

    @classmethod
    def of(cls, kind: PartKind, digest: bytes, claim: Claim[_Work]) -> Node:
        """Return the node that an attestation describes."""
        return cls(
            kind, digest, claim.predicate.name, claim.author, claim.index, claim.time, disowned_at=claim.disowned_at
        )

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the lineage node as JSON for a report."""
        dated = {"date": None, "date_basis": None} if self.leaf is None else date(self.leaf, self.time).to_value()
        return {
            "kind": self.kind.value,
            "digest": self.digest.hex(),
            "name": self.name or None,
            "author": self.author or None,
            "index": self.leaf,
            **dated,
            "pin": None if self.pin is None else self.pin.to_value(),
            "resolved_by": self.basis.value,
            "candidates": list(self.candidates),
            "cited": self.cited,
            "withdrawals": [describe_withdrawal(withdrawal) for withdrawal in self.withdrawals],
            **({} if self.disowned_at is None else {"disowned_at": self.disowned_at}),
            **({} if self.version is None else {"version": self.version}),
        }


@dataclass(frozen=True, slots=True)
class Derivation:
    """A lineage edge: ``source`` is an input of ``target``, according to ``author``'s attestation at ``index``.

    ``called`` is that author's name for the source, and ``pin`` is set for a Hub reference, which may quote a
    ``card_licence``. ``key`` is the relation's key in the sentence catalogue. The reference resolved to ``attestation``
    by ``basis``, or is ambiguous between ``candidates``.
    """

    source: bytes
    target: bytes
    relation: str
    index: int
    author: str = ""
    called: str = ""
    pin: PinnedBase | None = None
    key: str = ""
    basis: Basis = Basis.NONE
    attestation: Claim[_Work] | None = None
    candidates: tuple[str, ...] = ()
    card_licence: str | None = None

    def to_value(self) -> dict[str, object]:
        """Return the lineage edge as JSON for a report."""
        return {
            "source": self.source.hex(),
            "target": self.target.hex(),
            "relation": self.relation,
            "index": self.index,
            "author": self.author,
            "called": self.called or None,
            "resolved_by": self.basis.value,
            "attestation": None if self.attestation is None else self.attestation.index,
            "candidates": list(self.candidates),
        }


@dataclass(frozen=True, slots=True)
class NamedSource:
    """An input of ``target`` that ``author``'s attestation at ``index`` identifies only by name or URL."""

    kind: PartKind
    name: str
    target: bytes
    key: str
    index: int
    author: str

    def to_value(self) -> dict[str, object]:
        """Return the unattested input as JSON for a report."""
        named = {"kind": self.kind.value, "name": self.name, "target": self.target.hex()}
        return {**named, "relation": say(f"lineage.relation.{self.key}"), "index": self.index, "author": self.author}


@dataclass(frozen=True, slots=True)
class AttestationStatus[P: Predicate]:
    """An attestation, and its author's withdrawal of it, if any."""

    claim: Claim[P]
    withdrawal: Claim[Withdrawal] | None

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the attestation and its withdrawal as JSON for a report."""
        claim, withdrawal = self.claim, None if self.withdrawal is None else describe_withdrawal(self.withdrawal)
        value = {"predicate": claim.predicate.NAME, "id": claim.id.hex(), "author": claim.author, "index": claim.index}
        if claim.credit is not None:
            value |= {"publisher": claim.credit.publisher.hex(), "disowned_at": claim.disowned_at}
        if isinstance(claim.predicate, Release):
            release = claim.predicate
            value |= {"purl": release.purl, "version": release.version, "license": release.license}
        return {**value, **date(claim.index, claim.time).to_value(), "withdrawal": withdrawal}


@dataclass(slots=True)
class Lineage:
    """The inputs of one model as claimed by ``publisher``; ``claimants`` are all authors' claims on the model.

    ``missing`` describes each unattested input, with the log index that names it. ``releases`` are the publisher's.
    ``withdrawn`` are the attestations that no longer count (Q14). ``views`` has, for each node, the attestations of
    each author through whom it was traced, and ``cited`` those reached by binding references (Q6). ``publishers``
    describes the authors that are not members, and ``unweighed`` what other publishers attest (PB11).
    """

    root: bytes
    nodes: dict[bytes, Node] = field(default_factory=dict[bytes, Node])
    edges: list[Derivation] = field(default_factory=list[Derivation])
    models: dict[bytes, list[Claim[Model]]] = field(default_factory=dict[bytes, list[Claim[Model]]])
    runs: dict[bytes, Claim[TrainingRun]] = field(default_factory=dict[bytes, Claim[TrainingRun]])
    datasets: dict[bytes, list[Claim[Dataset]]] = field(default_factory=dict[bytes, list[Claim[Dataset]]])
    missing: list[tuple[str, int]] = field(default_factory=list[tuple[str, int]])
    releases: list[AttestationStatus[Release]] = field(default_factory=list[AttestationStatus[Release]])
    withdrawn: list[AttestationStatus[Predicate]] = field(default_factory=list[AttestationStatus[Predicate]])
    publisher: str | None = None
    claimants: list[Claimant] = field(default_factory=list[Claimant])
    is_contested: bool = False  # by an earlier claim, or by one of an author whom the reader trusts
    named: list[NamedSource] = field(default_factory=list[NamedSource])
    publishers: list[PublisherFacts] = field(default_factory=list[PublisherFacts])
    coverage: list[RunCoverage] = field(default_factory=list[RunCoverage])
    unweighed: Unweighed = field(default_factory=Unweighed)
    views: dict[bytes, list[Claims]] = field(default_factory=dict[bytes, list[Claims]], compare=False, repr=False)
    cited: list[tuple[Node, Claims]] = field(default_factory=list[tuple[Node, Claims]], compare=False, repr=False)

    @property
    def conflicts(self) -> tuple[str, ...]:
        """The points on which authors' claims about these weights conflict: ``licences``, ``runs``, both or neither."""
        return list_conflicts(self.claimants)

    @property
    def pins(self) -> list[Pin]:
        """The base models, cited by repository and commit, whose inputs are not logged, so the lineage ends there."""
        targets = {edge.target for edge in self.edges}
        return [node.pin for node in self.nodes.values() if node.pin is not None and node.digest not in targets]

    @property
    def withdrawn_sources(self) -> list[Node]:
        """The cited attestations that their authors withdrew. A digest is listed once for each author who is cited."""
        own = (self.root, self.publisher)
        return [node for node, _ in self.cited if node.withdrawals and (node.digest, node.author) != own]

    def list_run_stages(self, claims: Claims) -> list[Stage]:
        """Return the part of each run that led to the model, in the order of ``runs``."""
        weights = list_lineage_weights(claims.by(self.publisher or ""), Model, self.root)
        return [find_stage(claims, run, weights) for run in self.runs.values()]

    def find_source(self, edge: Derivation) -> Node:
        """Return an edge's source node as its cited author attested it; ``nodes`` has only the first author's."""
        node, found = self.nodes[edge.source], edge.attestation
        if found is None or found.author == node.author:
            return node
        cited = (other for other, _ in self.cited if (other.digest, other.author) == (node.digest, found.author))
        return next(cited, Node.of(node.kind, node.digest, found))

    def describe_other_source(self, edge: Derivation) -> str | None:
        """Return a diagram label for an edge's source, if another author attested it than the one shown on its node."""
        source = self.find_source(edge)
        title = add_version(source.name, source.version)
        return None if source is self.nodes[edge.source] else f"{title}, attested by {source.author}"

    @property
    def tree_edges(self) -> list[Derivation]:
        """The edges to display, omitting a model's Hub reference if its training run has the same edge."""
        pinned = {(edge.target, edge.source) for edge in self.edges if edge.pin and edge.target in self.runs}
        shown = {(edge.target, base) for run, base in pinned for edge in self.edges if edge.source == run}
        return [edge for edge in self.edges if edge.pin is None or (edge.target, edge.source) not in shown]

    @property
    def untrained(self) -> list[Node]:
        """The attested models that declare neither a training run nor a base model."""
        explained = {edge.target for edge in self.edges} | {pin.base.root for pin in self.pins}
        return [
            self.nodes[root]
            for root, models in self.models.items()
            if models and root not in explained and not any(model.predicate.base_model for model in models)
        ]

    def list_contents(self) -> set[bytes]:
        """Return the digests whose weights or records went into the model: all but those behind a teacher (Q24)."""
        sources = defaultdict[bytes, list[bytes]](list)
        for edge in self.edges:
            if edge.key not in TEACHER_RELATIONS:
                sources[edge.target].append(edge.source)
        found = set[bytes]()
        waiting = [self.root]
        while waiting:
            digest = waiting.pop()
            found.add(digest)
            waiting += sources.pop(digest, [])
        return found

    @property
    def evaluators(self) -> list[tuple[Claim[TrainingRun], Resource]]:
        """The models that a run used only to evaluate, each with that run. They are no part of the lineage."""
        used = ((run, model) for run in self.runs.values() for model in run.predicate.other_models)
        return [(run, model) for run, model in used if read_role(model) is ModelRole.EVALUATOR]

    @property
    def unnamed_models(self) -> int:
        """The number of models that the runs loaded and do not name."""
        return sum(run.predicate.unnamed_models or 0 for run in self.runs.values())

    @property
    def indices(self) -> tuple[int, ...]:
        """The sorted log indices of all attestations in the lineage."""
        found = {edge.index for edge in self.edges} | {run.index for run in self.runs.values()}
        found |= {claim.index for claims in self.models.values() for claim in claims}
        found |= {claim.index for claims in self.datasets.values() for claim in claims}
        found |= {attested.claim.index for attested in self.withdrawn}
        return tuple(sorted(found))

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the JSON object of a report, with nodes and edges in traversal order."""
        return {
            "publisher": self.publisher,
            "claims": [describe_claimant(claimant, date) for claimant in self.claimants],
            "contested": bool(self.conflicts),
            "nodes": [node.to_value(date) for node in self.nodes.values()],
            "edges": [edge.to_value() for edge in self.edges],
            "named_only": [source.to_value() for source in self.named],
            "missing": [{"fact": fact, "named_at": None if index < 0 else index} for fact, index in self.missing],
            "releases": [release.to_value(date) for release in self.releases],
            "withdrawn_sources": [node.to_value(date) for node in self.withdrawn_sources],
            "withdrawn": [attested.to_value(date) for attested in self.withdrawn],
            **({"evaluators": [describe_evaluator(*each) for each in self.evaluators]} if self.evaluators else {}),
            **({"unnamed_models": self.unnamed_models} if self.unnamed_models else {}),
            **({"coverage": [describe_coverage(each) for each in self.coverage]} if self.coverage else {}),
            **({"publishers": [each.to_value(date) for each in self.publishers]} if self.publishers else {}),
            **({"unweighed": self.unweighed.to_value(date)} if self.unweighed.count else {}),
        }


def describe_releases(lineage: Lineage, date: DateOf) -> list[str]:
    """Return a line for each release of the model."""
    lines: list[str] = []
    for attested in lineage.releases:
        claim, withdrawal = attested.claim, attested.withdrawal
        line = f"release {claim.predicate.purl}, attested by {claim.author} on {date(claim.index, claim.time)}"
        line += f"{format_log_indices([claim.index])}: {claim.predicate.license}"
        if withdrawal is not None:
            notice = withdrawal.predicate
            line += f"; WITHDRAWN since {notice.since}, reason: {notice.reason}{format_log_indices([withdrawal.index])}"
        lines.append(line)
    return lines


def describe_unlinked_models(lineage: Lineage) -> list[tuple[str, int]]:
    """Return sentences on the runs' evaluators and unnamed models, each with the log index of its run."""
    sentences: list[tuple[str, int]] = []
    for run in lineage.runs.values():
        if count := run.predicate.unnamed_models:
            values = {"author": run.author, "run": truncate(run.predicate.name), "count": count}
            sentences.append((say("model.data.unnamed-models", **values), run.index))
    for run, model in lineage.evaluators:
        name = truncate(name_reference(model)) or say("lineage.unnamed")
        values = {"author": run.author, "run": truncate(run.predicate.name), "name": name}
        sentences.append((say("model.data.evaluator", **values), run.index))
    return sentences


def describe_withdrawn(lineage: Lineage) -> list[str]:
    """Return a line for each withdrawn attestation."""
    lines: list[str] = []
    for attested in lineage.withdrawn:
        claim, by = attested.claim, [] if attested.withdrawal is None else [attested.withdrawal.index]
        name = claim.predicate.purl if isinstance(claim.predicate, Release) else quote_name(claim.subjects[0].called)
        what = f"{claim.predicate.NAME} {name}{format_log_indices([claim.index])}"
        if claim.disowned_at is None:
            lines.append(f"withdrawn: {what}, as an error by {claim.author}{format_log_indices(by)}")
        else:
            lines.append(f"DISOWNED: {what}, by {claim.author}{format_log_indices([claim.disowned_at])}")
    return lines


def trace(claims: Claims, root: bytes, *, publisher: str | None = None) -> Lineage:
    """Return the lineage that ``publisher`` claims (default: the first author to attest the weights).

    Raises:
        ProtocolError: ASSESS-03, other authors attest the weights and ``publisher`` does not.
    """
    claims = claims.effective()
    claimants = list_claimants(claims, root)
    publisher = choose_publisher(claims, root, claimants, publisher)
    if publisher is not None and not claims.includes(publisher):
        claims = claims.trusting([publisher])
        claimants = list_claimants(claims, root)
    own = claims.by(publisher or "")
    lineage = follow(own, root)
    lineage.publisher, lineage.claimants = publisher, claimants
    lineage.is_contested = bool(list_conflicts(list_contesting(claims, claimants, publisher)))
    _mark_withdrawn(own, lineage)
    lineage.coverage = list(filter(None, (stage.find_coverage() for stage in lineage.list_run_stages(claims))))
    lineage.releases = [
        AttestationStatus(release, next(iter(list_withdrawals(own, release)), None))
        for release in own.of(Release, TENSORS, root)
    ]
    about = {
        claim.index: claim
        for node, view in (follow(own.logged, root).cited if claims.has_errors else ())
        for claim in view.about(node.kind.algorithm, node.digest)
    }
    for _, claim in sorted(about.items()):
        if isinstance(claim.predicate, Model | Release | TrainingRun | Dataset) and not claims.counts(claim):
            errors = (each for each in claims.withdrawing(claim) if each.predicate.reason == "error")
            lineage.withdrawn.append(AttestationStatus(claim, next(errors, None)))
    if claims.store.has_publishers:
        cited = {digest: [view.author or "" for view in views] for digest, views in lineage.views.items()}
        authors = [*(author for each in cited.values() for author in each), *(each.author for each in claimants)]
        parts = ((node.kind.algorithm, digest, cited[digest]) for digest, node in lineage.nodes.items())
        lineage.publishers, lineage.unweighed = list_publishers(claims, authors), list_unweighed(claims, parts)
    return lineage


def _mark_withdrawn(own: Claims, lineage: Lineage) -> None:
    """Give each cited node the withdrawals that the verdict has for it, those for cause first."""
    sources, everyone = group_cited(list_parts(own, Model, lineage.root)), own.everyone
    for place, (node, view) in enumerate(lineage.cited):
        if (cited := sources.get((node.digest, node.author))) is not None:
            withdrawals = list_source_withdrawals(everyone, cited)
        else:  # the model itself
            work = None if node.leaf is None else view.at(node.leaf)
            withdrawals = [] if work is None else list_withdrawals(everyone, work)
        withdrawals.sort(key=lambda withdrawal: not is_for_cause(withdrawal))
        lineage.cited[place] = (replace(node, withdrawals=tuple(withdrawals)), view)
        if lineage.nodes[node.digest].leaf == node.leaf:
            lineage.nodes[node.digest] = replace(lineage.nodes[node.digest], withdrawals=tuple(withdrawals))


def follow(own: Claims, root: bytes, begin: PartKind = PartKind.MODEL, *, every_candidate: bool = False) -> Lineage:
    """Trace the inputs of a model or dataset, starting from one author's view.

    With ``every_candidate``, an ambiguous reference is followed through each possible author.
    """
    return _Walk(own, root, every_candidate=every_candidate).run(begin)


def follow_contents(own: Claims, root: bytes) -> Lineage:
    """Trace the weights, runs and data that went into a model. Teachers, generators and their lineage are left out."""
    return _Walk(own, root, with_teachers=False).run(PartKind.MODEL)


@cached
def follow_all(own: Claims, root: bytes, begin: PartKind) -> Lineage:
    """Return the result of ``follow`` with ``every_candidate``, for the rules, which do not modify it."""
    return follow(own, root, begin, every_candidate=True)


class _Visit(NamedTuple):
    """A lineage node to visit, with the ``view`` of one author's attestations; None if no author was resolved."""

    node: Node
    view: Claims | None
    named_at: int = -1


type _Reference = tuple[PartKind, str, Claim[Predicate], Resource | None, Resolution[_Work]]


class _Walk:
    """A breadth-first lineage traversal that visits each digest once per author, so that cycles terminate.

    Binding references are followed first, so that a mere digest match cannot displace a cited attestation. A ``probe``
    only looks for gaps, and does not count an ambiguous reference as a gap.
    """

    def __init__(
        self,
        own: Claims,
        root: bytes,
        *,
        every_candidate: bool = False,
        probe: bool = False,
        with_teachers: bool = True,
    ) -> None:
        self._own, self._every_candidate, self._probe = own, every_candidate, probe
        self._with_teachers = with_teachers
        self._lineage = Lineage(root, publisher=own.author)
        self._cited, self._matched = deque[_Visit](), deque[_Visit]()
        self._unresolved: dict[bytes, _Visit] = {}
        self._filled = set[bytes]()  # ambiguous, and one of the candidates has a complete lineage

    def run(self, begin: PartKind) -> Lineage:
        lineage = self._lineage
        self._cited.append(_Visit(Node(begin, lineage.root, basis=Basis.OWN, cited=True), self._own))
        self._visit(self._cited.popleft())
        for release in [] if lineage.models.get(lineage.root) else self._own.of(Release, TENSORS, lineage.root):
            model = resolve(self._own, release, Model, release.predicate.model)  # it releases another author's model
            if model.basis is Basis.ID and model.digest == lineage.root:
                self._queue(begin, model, self._pick(begin, lineage.root, model), release.index, is_cited=model.binds)
        while self._cited or self._matched:
            self._visit((self._cited or self._matched).popleft())
        self._apply_pins()
        for visit in self._unresolved.values():
            self._note_missing(visit)
        for node in lineage.untrained:
            fact = say("lineage.missing.origin", author=node.author, name=quote_name(node.name))
            lineage.missing.append((fact, -1 if node.leaf is None else node.leaf))
        if not (lineage.runs or lineage.missing or lineage.pins or self._filled) and begin is PartKind.MODEL:
            lineage.missing.append((say("lineage.missing.run"), -1))  # models that cite each other in a cycle
        return lineage

    def _visit(self, visit: _Visit) -> None:
        lineage, (node, view, _) = self._lineage, visit
        known, views = lineage.nodes.get(node.digest), lineage.views.setdefault(node.digest, [])
        if known is not None:
            is_settled = node.digest == lineage.root or not (node.cited or self._every_candidate)
            is_seen = view is not None and any(seen.author == view.author for seen in views)
            if known.kind is not node.kind or is_seen or (known.leaf is not None and is_settled):
                return
        works = self._add_works(node, view)
        if node.leaf is None and works:
            first = works[0]
            node = replace(node, name=first.predicate.name, author=first.author, leaf=first.index, time=first.time)
        if view is not None and node.kind is PartKind.MODEL:
            node = replace(node, version=find_version(view, next((w for w in works if w.index == node.leaf), None)))
        if known is None or (known.leaf is None and node.leaf is not None):
            lineage.nodes[node.digest] = node
        if not works:
            self._unresolved.setdefault(node.digest, visit)
        if view is not None:
            views.append(view)
            lineage.cited += [(node, view)] if node.cited else []
            for reference in self._list_references(node, view, works):
                self._add_edge(node, *reference)

    def _add_works(self, node: Node, view: Claims | None) -> list[Claim[_Work]]:
        """Add one author's attestations of a node to the lineage, and return them."""
        lineage, digest = self._lineage, node.digest
        if node.kind is PartKind.MODEL:
            models = [] if view is None else view.of(Model, TENSORS, digest)
            lineage.models.setdefault(digest, []).extend(models)
            return [*models]
        if node.kind is PartKind.DATASET:
            datasets = [] if view is None else view.of(Dataset, RECORDS, digest)
            lineage.datasets.setdefault(digest, []).extend(datasets)
            return [*datasets]
        runs = [] if view is None else view.of(TrainingRun, HEAD, digest)[:1]
        if runs:
            lineage.runs.setdefault(digest, runs[0])
        return [*runs]

    def _list_references(self, node: Node, view: Claims, works: list[Claim[_Work]]) -> Iterator[_Reference]:
        for work in works:
            if isinstance(predicate := work.predicate, Model) and not predicate.base_model:
                for part in predicate.operations:
                    if part.name == "part" and (count := (part.parameters or {}).get("others")):
                        fact = say("lineage.missing.tensors", count=count, name=quote_name(predicate.name))
                        self._lineage.missing.append((fact, work.index))
            for key, kind, reference in list_inputs(predicate):
                if self._with_teachers or key not in TEACHER_RELATIONS:
                    part_kind = PartKind.MODEL if kind is Model else PartKind.DATASET
                    yield part_kind, key, work, reference, resolve(view, work, kind, reference)
            if node.kind is PartKind.RUN and (earlier := find_continued_run(view, cast("Claim[TrainingRun]", work))):
                continued = resolve(view, work, TrainingRun, earlier.segment.predicate.run)
                if continued.basis is not Basis.OWN:  # it was withdrawn as an error, and no copy takes its place
                    continued = replace(continued, basis=Basis.NONE, candidates=())
                yield PartKind.RUN, "continued-from", work, None, continued
        for run, by in list_producing_runs(view, node.digest) if node.kind is PartKind.MODEL else ():
            head = run.candidates[0].attestations[0].digest(HEAD)
            yield PartKind.RUN, "trained-by", by, None, replace(run, digest=head)

    def _add_edge(
        self,
        target: Node,
        kind: PartKind,
        key: str,
        by: Claim[Predicate],
        reference: Resource | None,
        resolved: Resolution[_Work],
    ) -> None:
        lineage, digest, basis = self._lineage, resolved.digest, resolved.basis
        called = "" if reference is None else name_reference(reference)
        if digest is None:
            name = called or say("lineage.unnamed")
            lineage.named.append(NamedSource(kind, name, target.digest, key, by.index, by.author))
            fact = say(f"lineage.missing.root.{kind.name.lower()}", author=by.author, name=name)
            lineage.missing.append((fact, by.index))
            return
        picked = self._pick(kind, digest, resolved)
        attestation = picked[0].attestations[0] if picked else None
        if attestation is not None and basis in (Basis.ID, Basis.OWN):
            called = (reference and reference.name) or attestation.predicate.name
        others = tuple(candidate.author for candidate in resolved.candidates) if basis is Basis.AMBIGUOUS else ()
        relation = say(f"lineage.relation.{key}")
        edge = Derivation(digest, target.digest, relation, by.index, by.author, called, resolved.pin, key, basis)
        licence = None if reference is None or resolved.pin is None else read_card(reference).licence
        lineage.edges.append(replace(edge, attestation=attestation, candidates=others, card_licence=licence))
        if not picked:
            self._matched.append(_Visit(Node(kind, digest, basis=basis, candidates=others), None, by.index))
        self._queue(kind, resolved, picked, by.index, is_cited=target.cited and resolved.binds)

    def _queue(
        self,
        kind: PartKind,
        resolved: Resolution[_Work],
        picked: Sequence[Candidate[_Work]],
        at: int,
        *,
        is_cited: bool,
    ) -> None:
        for candidate in picked:
            node = Node.of(kind, resolved.digest or b"", candidate.attestations[0])
            node = replace(node, basis=resolved.basis, cited=is_cited)
            view = self._own if self._own.counts(candidate.attestations[0]) else candidate.view
            (self._cited if is_cited else self._matched).append(_Visit(node, view, at))

    def _pick(self, kind: PartKind, digest: bytes, resolved: Resolution[_Work]) -> tuple[Candidate[_Work], ...]:
        """Return the authors whose attestations to follow, so that a third party cannot make a lineage incomplete."""
        candidates = resolved.candidates
        if len(candidates) < 2 or self._every_candidate:
            return candidates
        probes = (c for c in candidates if self._probe or not _Walk(c.view, digest, probe=True).run(kind).missing)
        complete = next(probes, None)
        if resolved.basis is Basis.ID and not self._probe:  # several authors logged the very statement that is cited
            return (complete or candidates[0],)
        self._filled.update(() if complete is None else [digest])
        return ()

    def _apply_pins(self) -> None:
        """Attach each Hub reference to its base model's node, so it is not reported missing (Q13)."""
        nodes = self._lineage.nodes
        for edge in self._lineage.edges:
            node, views = nodes[edge.source], self._lineage.views[edge.target]
            pin = None if edge.pin is None else Pin(edge.pin, edge.author, edge.index, edge.card_licence)
            for view in views if pin is None and edge.basis is Basis.PIN else ():
                if view.author == edge.author and (found := view.find_pin(edge.author, edge.source)) is not None:
                    pin = Pin(found[1], edge.author, found[0].index)
            if pin is not None and node.pin is None and node.kind is PartKind.MODEL:
                nodes[node.digest] = replace(node, name=node.name or pin.base.repository, pin=pin)

    def _note_missing(self, visit: _Visit) -> None:
        """Report a lineage node as missing its attestation, unless another reference to that node found one."""
        node, lineage = self._lineage.nodes[visit.node.digest], self._lineage
        if node.leaf is not None or node.pin is not None or node.digest in self._filled:
            return
        everyone, values = self._own.everyone.with_publishers, {"digest": node.digest.hex()[:16]}
        about = (everyone.logged.of(kind, node.kind.algorithm, node.digest) for kind in (Model, Dataset, TrainingRun))
        entered = sorted((claim for found in about for claim in found), key=lambda claim: claim.index)
        author = next((edge.author for edge in lineage.edges if edge.index == visit.named_at), self._own.author)
        if node.candidates:
            fact = say("lineage.missing.ambiguous", author=author, authors=", ".join(node.candidates), **values)
        elif disowned := [each for each in entered if each.disowned_at is not None and each.author == author]:
            fact = say("lineage.missing.disowned", author=disowned[0].author, **values)
        elif not author and any(map(everyone.counts, entered)):  # a validator only dated the weights
            fact = say("weighed.unclaimed", model=values["digest"]).removesuffix(".")
        elif any(map(everyone.counts, entered)):
            fact = say("lineage.missing.uncited", author=author, **values)
        elif entered and entered[0].disowned_at is not None:
            fact = say("lineage.missing.disowned", author=entered[0].author, **values)
        else:
            fact = say(f"lineage.missing.{'withdrawn' if entered else node.kind.name.lower()}", **values)
        lineage.missing.append((fact, visit.named_at))

"""Attribute weights to the authors that claim them, and resolve references between attestations (Q5, Q6).

Weights and datasets have no owner in the log. Each author's attestations of a digest are that author's claim, and a
reference is resolved from the citing author's side.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import TYPE_CHECKING, Any, cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.root_commitments import group_commitments_by, only_dates
from glasslog.claims.index.run_segments import find_runs, is_first_state
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import list_all_withdrawals
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, RecordedState, read_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.withdrawal import Withdrawal

if TYPE_CHECKING:  # only a lineage with a run imports run_history, which keeps the trusted base of verify small
    from glasslog.claims.index.run_history import Predecessor

ALGORITHMS: dict[type[Predicate], str] = {Model: TENSORS, Dataset: RECORDS, TrainingRun: HEAD}


class Basis(Enum):
    """How a reference was matched to an attestation, such as by id or by digest, in order of precedence."""

    ID = "id"  # it carries the attestation's id
    OWN = "own"  # the citing author attests the digest itself
    PIN = "pin"  # the citing author has a Hub reference to the digest (Q13)
    DIGEST = "digest"  # exactly one other author had attested the digest: matched, not cited
    AMBIGUOUS = "ambiguous"  # several other authors had attested the digest
    NONE = "none"


@dataclass(frozen=True, slots=True)
class Candidate[P: Predicate]:
    """One author's attestations that a reference may point to. ``view`` is the log as it counts for the citer."""

    view: Claims
    digest: bytes
    attestations: tuple[Claim[P], ...]

    @property
    def author(self) -> str:
        """The author of the attestations."""
        return self.attestations[0].author


@dataclass(frozen=True, slots=True)
class Resolution[P: Predicate]:
    """The target of a reference. ``candidates`` has one entry for each possible author, in log order.

    ``binds`` is true if the author is unambiguous. Only then do that author's attestations count against the citing
    author.
    """

    digest: bytes | None
    basis: Basis
    candidates: tuple[Candidate[P], ...] = ()
    binds: bool = False
    pin: PinnedBase | None = None

    @property
    def attestation(self) -> Claim[P] | None:
        """The cited or matched attestation; None if there is none, or if the reference is ambiguous."""
        return self.candidates[0].attestations[0] if self.candidates and self.basis is not Basis.AMBIGUOUS else None


def resolve[Work: Model | Dataset | TrainingRun](
    claims: Claims, by: Claim[Predicate], kind: type[Work], reference: object
) -> Resolution[Work]:
    """Resolve a reference from the attestation ``by`` to a model, dataset or run (Q6).

    Other authors' attestations count only if logged before ``by``, so that nothing they log later changes the result.
    """
    found = _resolve(claims, by, kind, reference)
    if len(found.candidates) == 1:
        claims.cache.sources.add((by.author, found.candidates[0].author))
    return found


def _resolve[Work: Model | Dataset | TrainingRun](
    claims: Claims, by: Claim[Predicate], kind: type[Work], reference: object
) -> Resolution[Work]:
    algorithm, own, earlier = ALGORITHMS[kind], claims.by(by.author), claims.by(None, by.index)
    digest = digest_of(reference, algorithm)
    pin = read_pin(reference) if kind is Model and isinstance(reference, Resource) else None
    entries = _list_cited_entries(claims, by, kind, reference)
    roots = entries[0].identities(algorithm) if entries else []
    if roots and digest in (None, *roots):
        view, digest = own if entries[0].author == by.author else earlier, digest or roots[0]
        counted = {entry.index: entry.author for entry in entries if view.counts(entry)}
        # The correction of an attestation that was withdrawn as an error takes its place.
        if correcting := {entry.author for entry in entries}.difference(counted.values()):
            entries = view.trusting(entry.author for entry in entries).of(kind, algorithm, digest)
        found = (work for work in entries if work.index in counted or work.author in correcting)
        if candidates := _group(view, digest, found):
            return Resolution(digest, Basis.ID, candidates, len(candidates) == 1, pin)
    if digest is None:
        return Resolution(None, Basis.NONE)
    if candidates := _find_candidates(own, kind, digest, by):
        return Resolution(digest, Basis.OWN, candidates, binds=True, pin=pin)
    if kind is Model and (pin is not None or own.find_pin(by.author, digest) is not None):
        return Resolution(digest, Basis.PIN, pin=pin)
    candidates = tuple(each for each in _find_candidates(earlier, kind, digest, by) if each.author != by.author)
    basis = Basis.NONE if not candidates else Basis.DIGEST if len(candidates) == 1 else Basis.AMBIGUOUS
    return Resolution(digest, basis, candidates)


def _list_cited_entries[P: Predicate](
    claims: Claims, by: Claim[Predicate], kind: type[P], reference: object
) -> list[Claim[P]]:
    """Return the entries that a reference's id can mean. A later copy never displaces an earlier entry."""
    identifier = digest_of(reference, STATEMENT)
    entries = claims.by(by.author).logged.entries_of(identifier)
    if not any(entry.index < by.index for entry in entries):
        earlier = claims.by(None, by.index).logged.entries_of(identifier)
        named = (reference.annotations or {}).get("author") if isinstance(reference, Resource) else None
        entries = [entry for entry in earlier if entry.author == named] or earlier or entries
    return [cast("Claim[P]", entry) for entry in entries if isinstance(entry.predicate, kind)]


def _find_candidates[Work: Model | Dataset | TrainingRun](
    view: Claims, kind: type[Work], digest: bytes, by: Claim[Predicate]
) -> tuple[Candidate[Any], ...]:
    """Return each author's attestations of a digest, except ``by``."""
    found: list[Candidate[Any]] = []
    for each in _group_works(view, kind, digest):
        works = each.attestations
        if isinstance(by.predicate, kind) and digest in by.identities(ALGORITHMS[kind]):
            works = tuple(work for work in works if work.index != by.index)
        if works:
            found.append(Candidate(view.by(each.author), digest, works))
    if kind is TrainingRun and not found:  # a run can also be named by the head of one of its segments
        heads = dict.fromkeys((run.author, run.digest(HEAD)) for run in find_runs(view, digest))
        copies = (view.by(author).of(kind, HEAD, head) for author, head in heads)
        return _group(view, digest, (run for runs in copies for run in runs if run.index != by.index))
    return tuple(found)


@cached
def _group_works(view: Claims, kind: type[Predicate], digest: bytes) -> Sequence[Candidate[Predicate]]:
    works = view.of(kind, ALGORITHMS[kind], digest)
    return _group(view, digest, (work for work in works if is_searchable(digest, work)))


def is_searchable(digest: bytes, work: Claim[Predicate]) -> bool:
    """Return False for the files digest of several files. No search finds that, so it must resolve nowhere (VD1)."""
    return not isinstance(work.predicate, Model | Release) or digest in (
        *work.digests(TENSORS),
        *work.digests("sha256"),
    )


def _group[P: Predicate](view: Claims, digest: bytes, works: Iterable[Claim[P]]) -> tuple[Candidate[P], ...]:
    by_author: dict[str, list[Claim[P]]] = {}
    for work in works:
        by_author.setdefault(work.author, []).append(work)
    return tuple(Candidate(view.by(author), digest, tuple(found)) for author, found in by_author.items())


def find_cited[P: Predicate](claims: Claims, by: Claim[Predicate], kind: type[P], reference: object) -> Claim[P] | None:
    """Return the attestation that ``by`` cites by id: its own author's copy if there is one, else the earliest.

    Another author's withdrawal counts only if it was logged before the citation.
    """
    identifier, own = digest_of(reference, STATEMENT), claims.by(by.author)
    if own.logged.by_id(identifier) is not None:
        return own.stated(kind, identifier)
    for entry in claims.by(None).logged.entries_of(identifier):
        found = claims.by(entry.author, max(by.index, entry.index + 1)).stated(kind, identifier)
        if found is not None:
            return found
    return None


def list_run_references(own: Claims, root: bytes) -> list[tuple[object, Claim[Predicate]]]:
    """Return one author's references to runs that produced the weights, each with the attestation that makes it.

    That attestation is a segment, a release, or a model whose recorded state the run reached.
    """
    named: list[tuple[object, Claim[Predicate]]] = []
    releases = own.of(Release, TENSORS, root)
    for segment in own.of(TrainingSegment, TENSORS, root):
        if _is_of_later_run(segment, releases):
            continue
        runs = own.of(TrainingRun, HEAD, digest_of(segment.predicate.run, HEAD))[:1]
        if not any(digest_of(run.predicate.initial_weights, TENSORS) == root for run in runs):  # saved before training
            named.append((segment.predicate.run, segment))
    named += [(run, release) for release in releases for run in release.predicate.runs]
    # A second reference to a run adds nothing, and checking it may take all of that run's segments.
    known_heads = {digest_of(run, HEAD) for run, _ in named if digest_of(run, STATEMENT) is None}
    for model in own.of(Model, TENSORS, root):
        for state in model.predicate.recorded:
            if digest_of(state.run, HEAD) not in known_heads and _has_reached(own, state):
                named.append((state.run, model))
    return named


def _is_of_later_run(segment: Claim[TrainingSegment], releases: Sequence[Claim[Release]]) -> bool:
    """Return whether a segment reached some weights only after a release had said that other runs made them."""
    naming = [release for release in releases if release.predicate.runs]
    if not naming or segment.index < naming[0].index:
        return False
    heads = {digest_of(run, HEAD) for release in naming for run in release.predicate.runs}
    return digest_of(segment.predicate.run, HEAD) not in heads


def _has_reached(own: Claims, state: RecordedState) -> bool:
    """Return whether one of an author's runs reached a state, after at least one step."""
    head = digest_of(state.run, HEAD)
    root = digest_of(state.params_root, TENSORS)
    runs = own.of(TrainingRun, HEAD, head) if state.step else []
    if not runs:
        return False
    if any(digest_of(segment.predicate.run, HEAD) == head for segment in own.of(TrainingSegment, TENSORS, root)):
        return True  # the usual case, which does not need the run's other segments
    from glasslog.claims.index.run_history import list_outputs

    return root in list_outputs(own, runs[0])


@cached
def list_producing_runs(own: Claims, root: bytes) -> Sequence[tuple[Resolution[TrainingRun], Claim[Predicate]]]:
    """Return the runs that, according to one author, produced the weights, each with the attestation that says so.

    Only a release can name another author's run.
    """
    found: dict[bytes | None, tuple[Resolution[TrainingRun], Claim[Predicate]]] = {}
    for reference, by in list_run_references(own, root):
        run = resolve(own, by, TrainingRun, reference)
        if run.candidates and (isinstance(by.predicate, Release) or run.candidates[0].author == by.author):
            found.setdefault(run.candidates[0].attestations[0].digest(HEAD), (run, by))
    return list(found.values())


def find_continued_run(claims: Claims, run: Claim[TrainingRun]) -> Predecessor | None:
    """Return a run's predecessor, unless the parent model that the run declares already leads there (Q21)."""
    from glasslog.claims.index.run_history import find_predecessor

    if (found := find_predecessor(claims, run)) is None or run.predicate.parent is None:
        return found
    parent = resolve(claims, run, Model, run.predicate.parent)
    if not (parent.binds and parent.digest == found.weights and parent.candidates[0].author == run.author):
        return found
    producing = list_producing_runs(claims.by(run.author), found.weights)
    return None if any(each.digest == found.run.digest(HEAD) for each, _ in producing) else found


def add_continued_runs(claims: Claims, runs: Iterable[Claim[TrainingRun]]) -> list[Claim[TrainingRun]]:
    """Return these runs, each after the earlier runs that it continues. Withdrawn attestations are included."""
    ordered, visited = list[Claim[TrainingRun]](), set[Claim[TrainingRun]]()
    for last in runs:
        chain, run = list[Claim[TrainingRun]](), last
        while run not in visited:
            visited.add(run)
            chain.append(run)
            if (found := find_continued_run(claims, run)) is not None:
                run = next(iter(claims.by(run.author).of(TrainingRun, HEAD, found.run.digest(HEAD))), found.run)
        ordered += reversed(chain)
    return ordered


# --- competing claims on the same weights ---


@dataclass(frozen=True, slots=True)
class Claimant:
    """One author's claim on a set of weights: its valid model and release attestations, in log order.

    ``runs`` are the author's own runs that produced the weights. ``first`` is its earliest attestation, even if
    withdrawn as an error, so that a correction does not lose priority.
    """

    author: str
    models: tuple[Claim[Model], ...]
    releases: tuple[Claim[Release], ...]
    runs: tuple[Claim[TrainingRun], ...]
    withdrawals: tuple[Claim[Withdrawal], ...]
    first: Claim[Model] | Claim[Release]

    @property
    def name(self) -> str:
        """The author's name for the weights."""
        return self.models[0].predicate.name if self.models else self.releases[0].subjects[0].called

    @property
    def licences(self) -> tuple[str, ...]:
        """The distinct licences that the author declares."""
        return tuple(dict.fromkeys(claim.predicate.license for claim in self._attestations if claim.predicate.license))

    @property
    def bases(self) -> list[tuple[str, Resource]]:
        """The declared base models, as pairs of relation (such as ``finetune``) and reference."""
        return [
            (m.predicate.base_model_relation or "base", base) for m in self.models for base in m.predicate.base_model
        ]

    @property
    def _attestations(self) -> list[Claim[Model] | Claim[Release]]:
        found: list[Claim[Model] | Claim[Release]] = [*self.models, *self.releases]
        return sorted(found, key=lambda claim: claim.index)


def list_claimants(claims: Claims, root: bytes) -> list[Claimant]:
    """Return each author's claim on a content root, in the order in which the authors committed to it."""
    return list(_list_with_withdrawals(claims.effective().everyone, root))


@cached
def _list_with_withdrawals(claims: Claims, root: bytes) -> Sequence[Claimant]:
    return [
        replace(each, withdrawals=tuple(list_all_withdrawals(claims, [*each.models, *each.releases])))
        for each in group_claims(claims, root)
    ]


def group_claims(claims: Claims, root: bytes) -> list[Claimant]:
    """Return the claimants without their withdrawals, on which no conflict depends."""
    models = [model for model in claims.of(Model, TENSORS, root) if not is_first_state(claims, model)]
    releases = claims.of(Release, TENSORS, root)
    entered: list[Claim[Predicate]] = sorted([*models, *releases], key=lambda claim: claim.index)
    found: list[Claimant] = []
    authors = {claim.author for claim in entered}
    for author, first in find_first_entries(claims, root).items():
        if author not in authors or only_dates(claims, first, root):
            continue
        own = claims.by(author)
        runs = [
            run
            for resolved, _ in list_producing_runs(own, root)
            if (run := resolved.attestation) and run.author == author
        ]
        found.append(
            Claimant(
                author,
                tuple(model for model in models if model.author == author),
                tuple(release for release in releases if release.author == author),
                tuple(runs),
                (),
                first,
            )
        )
    if len(found) > 1:  # a segment publishes the root, so a rival can attest it before its author does
        commitments = group_commitments_by(claims, root, [each.author for each in found])
        found.sort(key=lambda each: _find_priority(each, commitments.get(each.author, ())))
    return found


def _find_priority(claimant: Claimant, commitments: Sequence[Claim[Predicate]]) -> int:
    segments = (each for each in commitments if isinstance(each.predicate, TrainingSegment) and not each.disowned_at)
    return min(claimant.first.index, next(segments, claimant.first).index)


def find_first_entries(claims: Claims, root: bytes) -> dict[str, Claim[Model] | Claim[Release]]:
    """Return each author's first model or release attestation of a content root in log order, withdrawn or not."""
    logged = claims.everyone.logged
    entered: list[Claim[Model] | Claim[Release]] = [*logged.of(Release, TENSORS, root)]
    entered += [model for model in logged.of(Model, TENSORS, root) if not is_first_state(claims, model)]
    first: dict[str, Claim[Model] | Claim[Release]] = {}
    for claim in sorted(entered, key=lambda claim: claim.index):
        if claim.disowned_at is None:
            first.setdefault(claim.author, claim)
    return first


def list_conflicts(claimants: Sequence[Claimant]) -> tuple[str, ...]:
    """Return why weights are contested: ``licences`` if they differ, ``runs`` if several authors claim training."""
    licences = {frozenset(claimant.licences) for claimant in claimants if claimant.licences}
    counts = {"licences": len(licences), "runs": sum(bool(claimant.runs) for claimant in claimants)}
    return tuple(reason for reason, count in counts.items() if count > 1)

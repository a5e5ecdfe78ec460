"""Find what an attestation does with models and datasets, and the logged terms that prohibit it (claims.md, Q7).

The rule ``licence-forbids``, the flag ``prohibited`` and ``publish`` all take their answer from here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from typing import NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import ALGORITHMS, Basis, Candidate, Resolution, resolve
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_contents
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import Organisation
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import Rights, Rule
from glasslog.publishers.statements import sponsor_of

_Work = Model | TrainingRun | Dataset

_DISTIL = frozenset(["distil"])
_TRAIN = frozenset(["train"])
_DERIVE = frozenset(["derive"])
_FINETUNE = frozenset(["finetune", "derive"])
_ACTIONS = {
    "base": _DERIVE,
    "finetune": _FINETUNE,
    "adapter": _FINETUNE,
    "merge": _DERIVE,
    "quantized": _DERIVE,
    "distilled": _DISTIL | _DERIVE,
    "continued-from": _FINETUNE,
    "has-part": _FINETUNE,
    "has-teacher": _DISTIL,
    "loaded": _DISTIL,
    "trained-on": _TRAIN,
    "made-from": _DERIVE,
}
"""The actions of each relation. Generating data is not among them, but training on that data distils the model."""


class Breach(Enum):
    """What the log shows about a prohibition that concerns a use."""

    BROKEN = "broken"
    LOGGED_LATER = "logged-later"  # the terms claim to be valid on a day before they were logged
    CONDITIONAL = "conditional"  # it has constraints, which the log cannot check
    ROLE_NOT_STATED = "role-not-stated"  # the run loaded the model, and does not say whether it was a teacher


class ProhibitedUse(NamedTuple):
    """A prohibition of the ``action`` of a ``use``, in the ``terms`` of an author whose terms bind that use."""

    use: Use
    terms: Claim[Rights]
    action: str
    breach: Breach


@dataclass(frozen=True)
class Use:
    """What one attestation does with one model or dataset.

    Attributes:
        claims: The log, as far as it counts.
        by: The attestation. Terms count as of its day and its log index.
        kind: The type of the source.
        digest: The source's content root or records root.
        source: Whose attestations of the source are meant.
        relation: How the last reference on the way names the source.
        actions: The actions, in the words of usage terms.
        is_direct: Whether the attestation itself names the source.
    """

    claims: Claims
    by: Claim[_Work]
    kind: type[Model | Dataset]
    digest: bytes
    source: Resolution[Model | Dataset]
    relation: str
    actions: frozenset[str]
    is_direct: bool = True

    @property
    def own(self) -> Claims:
        """The attestations of the user."""
        return self.claims.by(self.by.author)

    @property
    def other_authors(self) -> list[Candidate[Model | Dataset]]:
        """The possible authors of the source, other than the user."""
        return [candidate for candidate in self.source.candidates if candidate.author != self.by.author]

    @property
    def is_bound_by_own_terms(self) -> bool:
        """Whether the user's own terms apply. A lab may distil the model that it forbids its customers to distil."""
        return self.is_direct and self.relation not in ("has-teacher", "loaded")

    @cached_property
    def terms(self) -> list[Claim[Rights]]:
        """All authors' terms for this source that apply to this user on the day of the use, in log order."""
        views = [self.claims.everyone]
        views += [candidate.view for candidate in self.source.candidates if sponsor_of(candidate.author)]
        by_index: dict[int, Claim[Rights]] = {}
        for view in views:
            for terms in _list_terms(view, self.by, ALGORITHMS[self.kind], self.digest):
                by_index[terms.index] = terms
        return [by_index[index] for index in sorted(by_index)]

    def check_own_terms(self) -> list[ProhibitedUse]:
        """Return the user's own prohibitions of this use, unless an agreement with the cited author lifts them."""
        if not self.is_bound_by_own_terms:
            return []
        cited = [candidate.view for candidate in self.other_authors if self.source.binds]
        return self._check(self.own, cited)

    def check_terms_of(self, author: Candidate[Model | Dataset]) -> list[ProhibitedUse]:
        """Return another author's prohibitions of this use, unless an agreement that either has logged lifts them."""
        return self._check(author.view, [self.own])

    def list_prohibitions(self, terms: Sequence[Claim[Rights]]) -> Iterator[tuple[Claim[Rights], Rule]]:
        """Yield the prohibitions of this use that no agreement among the same terms overrides."""
        agreed: set[tuple[str, str]] = set()
        for stated in (each.predicate for each in terms):
            if stated.kind == "agreement" and stated.assignee is not None:
                agreed.update((stated.assigner.name, permission.action) for permission in stated.permissions)

        for each in terms:
            stated = each.predicate
            for prohibition in stated.prohibitions:
                is_lifted = stated.kind == "policy" and (stated.assigner.name, prohibition.action) in agreed
                if prohibition.action in self.actions and not is_lifted:
                    yield each, prohibition

    def _check(self, binding: Claims, lifting: Sequence[Claims]) -> list[ProhibitedUse]:
        considered = [terms for terms in self.terms if any(view.counts(terms) for view in (binding, *lifting))]
        found: list[ProhibitedUse] = []
        for terms, prohibition in self.list_prohibitions(considered):
            breach = self._judge(terms, prohibition)
            if breach is not None and binding.counts(terms):
                found.append(ProhibitedUse(self, terms, prohibition.action, breach))
        return found

    def _judge(self, terms: Claim[Rights], prohibition: Rule) -> Breach | None:
        if terms.index > self.by.index:
            return None if terms.predicate.valid is None else Breach.LOGGED_LATER
        if prohibition.constraints:
            return Breach.CONDITIONAL
        if self.relation == "loaded":
            return Breach.ROLE_NOT_STATED
        return Breach.BROKEN


def list_prohibited_uses(own: Claims, root: bytes) -> list[ProhibitedUse]:
    """Return the prohibitions that concern how one author's model and its cited sources were made, nearest first.

    Only the user and the cited author of a source can cause one. How a teacher was made does not concern its student.
    """
    found: list[ProhibitedUse] = []
    checked: set[int] = set()
    for link in list_links(own, Model, root, passes_on_contents):
        user = link.by
        if not link.is_cited or user.index in checked or not isinstance(user.predicate, _Work):
            continue
        checked.add(user.index)
        for use in list_uses(link.view, cast("Claim[_Work]", user)):
            found += use.check_own_terms()
            if use.source.binds:
                for author in use.other_authors:
                    found += use.check_terms_of(author)
    return found


def list_uses(claims: Claims, by: Claim[_Work]) -> list[Use]:
    """Return what an attestation does with the sources that it names and, for a run, with those of its data."""
    direct = list(_list_direct_uses(claims, by))
    if not isinstance(by.predicate, TrainingRun):
        return direct

    # Several paths can lead to one source. A loaded model that also generated the data was certainly distilled.
    uses = {_identify(use): use for use in direct if use.relation != "loaded"}
    indirect: list[Use] = []
    for dataset in direct:
        for use in _list_uses_through(dataset):
            if uses.setdefault(_identify(use), use) is use:
                indirect.append(use)
    return direct + indirect


def _identify(use: Use) -> tuple[object, ...]:
    authors = tuple(candidate.author for candidate in use.source.candidates)
    return use.kind, use.digest, authors, use.source.binds, "distil" in use.actions


def _list_direct_uses(claims: Claims, by: Claim[_Work]) -> Iterator[Use]:
    is_finetuning = isinstance(by.predicate, TrainingRun) and by.predicate.parent is not None
    for relation, kind, reference in list_inputs(by.predicate):
        if relation not in _ACTIONS:
            continue
        source = resolve(claims, by, kind, reference)
        if source.digest is None:
            continue
        actions = _ACTIONS[relation]
        if relation == "trained-on" and is_finetuning:
            actions |= {"finetune"}
        yield Use(claims, by, kind, source.digest, source, relation, actions)


def _list_uses_through(dataset: Use) -> Iterator[Use]:
    """Yield what a run does, by training on a dataset, to the datasets that it derives from and to their generators."""
    if dataset.kind is not Dataset or not dataset.source.binds:
        return
    claims = dataset.claims
    run = dataset.by
    for link in _list_cited_origins(dataset.source.candidates[0].view, dataset.digest):
        origin = link.source
        # An owner's terms count up to the run, although the data may have been derived long before.
        view = claims.by(origin.attestations[0].author, run.index)
        attestations = cast("tuple[Claim[Model | Dataset], ...]", origin.attestations)
        source = Resolution(origin.digest, Basis.ID, (Candidate(view, origin.digest, attestations),), binds=True)
        if origin.kind is Dataset:
            yield Use(claims, run, Dataset, origin.digest, source, link.relation, _TRAIN, is_direct=False)
        else:
            yield Use(claims, run, Model, origin.digest, source, link.relation, _DISTIL, is_direct=False)


@cached
def _list_cited_origins(own: Claims, dataset: bytes) -> Sequence[Link]:
    """Return the binding references that lead from a dataset to its sources and their generators."""
    links = list_links(own, Dataset, dataset, lambda link: link.source.kind is Dataset and link.source.is_cited)
    return [link for link in links if link.source.is_cited]


def list_names(organisation: Organisation | None) -> set[str]:
    """Return the names by which terms can address an organisation."""
    if organisation is None:
        return set()
    return set(filter(None, (organisation.name, organisation.domain)))


def _list_terms(view: Claims, use: Claim[Predicate], algorithm: str, digest: bytes) -> Iterator[Claim[Rights]]:
    """Yield the usage terms that apply to the author or operator of a use, on its day."""
    key = (algorithm, digest)
    kind = Rights.type_uri()
    if not view.store.about(key, kind) and not view.store.mentioning(key, kind):
        return
    operator = use.predicate.operator if isinstance(use.predicate, TrainingRun) else None
    for assignee in {None, use.author, *list_names(operator)}:
        for terms in view.limit(_list_granted, algorithm, digest, assignee):
            valid = terms.predicate.valid
            if valid is None or valid.start <= use.day <= (valid.end or use.day):
                yield terms


def _list_granted(claims: Claims, algorithm: str, digest: bytes, assignee: str | None) -> Sequence[Claim[Rights]]:
    return _group_terms(claims, algorithm, digest).get(assignee, ())


@cached
def _group_terms(claims: Claims, algorithm: str, digest: bytes) -> Mapping[str | None, Sequence[Claim[Rights]]]:
    """Return a work's usage terms by assignee. Each has its own allowance, so that a work can have many customers."""
    found = defaultdict[str | None, list[Claim[Rights]]](list)
    for terms in {*claims.mentioning(Rights, algorithm, digest), *claims.of(Rights, algorithm, digest)}:
        for assignee in list_names(terms.predicate.assignee) or [None]:
            found[assignee].append(terms)
    return found

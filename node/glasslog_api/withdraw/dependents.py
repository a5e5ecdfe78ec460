"""List the logged models that were made from what ``withdraw`` withdraws."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import Contents
from glasslog.claims.lineage.descendants import Origin, list_descendants
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog_api.descendant_search import SearchedCandidates
from glasslog_api.publish.author_search import AuthorSearch


@dataclass(frozen=True, slots=True)
class Dependent:
    """A logged model that was made from withdrawn weights or data, directly or through other models and datasets.

    A student counts as made from its teachers, and generated data from its generators.

    Attributes:
        author: The member or publisher who attested it.
        name: Its name, or its source if it is a pin whose card names the withdrawn source, or a pin of such a model.
        version: Its version or commit, if its attestation has one.
        log_index: Where its attestation is in the log.
        cites: Whether its lineage cites your attestation. Only then does a withdrawal for cause warn its users.
            For a withdrawn pin or a veto: whether the model is yours. Others' users are warned only if they accept you.
        is_pinned: Whether it is a pinned model, so that ``author`` did not make it.
    """

    author: str
    name: str
    version: str | None
    log_index: int
    cites: bool
    is_pinned: bool = False


def find_dependents(
    search: AuthorSearch, stopped: Sequence[Contents], cited: Sequence[Claim[Model]] = ()
) -> list[Dependent]:
    """Return the models and pins that were made from the weights of some logged attestations, in log order.

    ``cited`` are the author's model attestations, if their release is what is withdrawn.
    """
    own_sources = {(model.weights, model.author) for model in cited}
    return _list_dependents(search, Origin(contents=stopped, cited=own_sources))


def find_dataset_users(search: AuthorSearch, datasets: Sequence[Claim[Dataset]]) -> list[Dependent]:
    """Return the models that were trained on the author's datasets or on data derived from them, and their pins."""
    own_sources = {(root, search.own.author) for dataset in datasets for root in dataset.digests(RECORDS)}
    return _list_dependents(search, Origin(datasets=datasets, cited=own_sources))


def _list_dependents(search: AuthorSearch, origin: Origin) -> list[Dependent]:
    found: list[Dependent] = []
    for descendant in list_descendants(SearchedCandidates(search), origin, search.is_known):
        work = descendant.work
        if isinstance(work.predicate, Dataset):
            continue  # A withdrawal warns the users of models.
        is_pinned = isinstance(work.predicate, Pin)
        if is_pinned or not origin.cited:
            cites = work.author == search.own.author
        else:
            cites = descendant.match == "citation"
        found.append(Dependent(work.author, descendant.name, descendant.version, work.index, cites, is_pinned))
    return found

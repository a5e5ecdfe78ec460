"""Find the models, datasets and pins whose lineage includes some weights or records (claims.md, Q25).

``withdraw`` and ``model lineage --descendants`` both ask ``list_descendants``. It decides by the lineage that the
verdict follows. Its ``Candidates`` only say where to look: in a whole audited log, or in the results of searches.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import find_version, list_releases_of
from glasslog.claims.index.run_segments import is_first_state
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import Contents, identify_weights, list_withdrawals, stands
from glasslog.claims.lineage.lineage_parts import Link, group_cited, list_links, select_parts
from glasslog.claims.lineage.pinned_sources import digest_base, digest_names
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import GIT_COMMIT, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card, read_pin
from glasslog.predicates.pin import Pin
from glasslog.predicates.training import TrainingRun

type Match = Literal["citation", "digest", "model-card", "release"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The weights or records whose descendants are sought.

    Attributes:
        contents: The model attestations and pins of the weights.
        datasets: The attestations of the records.
        digests: Further digests of either, which nobody may have attested.
        cited: The digests, each with an author, of the attestations that a descendant may cite.
    """

    contents: Sequence[Contents] = ()
    datasets: Sequence[Claim[Dataset]] = ()
    digests: Collection[bytes] = ()
    cited: Collection[tuple[bytes | None, str]] = ()


@dataclass(frozen=True, slots=True)
class Descendant:
    """A model, dataset or pin that was made from an origin, directly or through other models and datasets.

    Attributes:
        work: Its first attestation that names the origin, or else the first that counts.
        name: Its name, or a pin's source.
        version: Its version, or a pin's commit.
        match: What ties it to the origin. ``citation``: binding references (Q6). ``digest``: a reference to the digest
            that does not bind. ``model-card``: a card that names a pin's source. ``release``: it is a pin of a
            descendant's released weights.
    """

    work: Claim[Model] | Claim[Dataset] | Claim[Pin]
    name: str
    version: str | None
    match: Match

    def to_value(self) -> dict[str, object]:
        """Return the descendant as JSON values."""
        algorithm = RECORDS if isinstance(self.work.predicate, Dataset) else TENSORS
        digest = next(iter(self.work.identities(algorithm)), None)
        return {
            "kind": self.work.predicate.NAME,
            "digest": None if digest is None else digest.hex(),
            "author": self.work.author,
            "name": self.name,
            "version": self.version,
            "index": self.work.index,
            "cites": self.match == "citation",
            "matched_by": self.match,
        }


class Candidates(Protocol):
    """The attestations among which descendants are sought. Each method may return more than it is asked for."""

    @property
    def claims(self) -> Claims:
        """The log with all publishers, for questions about single attestations."""
        ...

    def list_quoting(self, pins: Sequence[Pin]) -> Iterable[Claim[Predicate]]:
        """Return the attestations that may name these pins' commits, or quote a model card that leads to them."""
        ...

    def read_below(self, works: Sequence[Claim[Predicate]], digests: Collection[bytes]) -> Claims:
        """Return these attestations and all that refer to them or to the digests, directly or through others."""
        ...

    def list_pins(self, weights: Sequence[Weights]) -> Iterable[Claim[Pin]]:
        """Return the pins that may have any of these weights."""
        ...


class AuditedCandidates:
    """Every attestation of an audited log. See ``Candidates``."""

    def __init__(self, claims: Claims) -> None:
        self._whole = claims
        self.claims = claims.with_publishers

    def list_quoting(self, pins: Sequence[Pin]) -> Iterator[Claim[Predicate]]:
        """See ``Candidates``."""
        del pins
        for kind in (Pin, Model, TrainingRun, Dataset):
            yield from self.claims.every(kind)

    def read_below(self, works: Sequence[Claim[Predicate]], digests: Collection[bytes]) -> Claims:
        """See ``Candidates``."""
        del works, digests
        return self._whole

    def list_pins(self, weights: Sequence[Weights]) -> Iterable[Claim[Pin]]:
        """See ``Candidates``."""
        del weights
        return self.claims.every(Pin)


def list_descendants(candidates: Candidates, origin: Origin, is_known: Callable[[str], bool]) -> list[Descendant]:
    """Return what was made from an origin, in log order. A student is made from its teachers.

    Anybody can pair any source with any weights, so only the pins of authors that are ``is_known`` lead further.
    """
    # 1. Which digests are the origin's own?
    contents = [work for work in origin.contents if is_known(work.author)] or origin.contents
    own_digests = set(origin.digests)
    for work in contents:
        own_digests |= _list_digests(work)
    for dataset in origin.datasets:
        own_digests.update(dataset.digests(RECORDS))

    # 2. Which pins have a model card that leads to a pin of the origin (PN5)?
    pins = [work.predicate for work in contents if isinstance(work.predicate, Pin)]
    quoting = list(candidates.list_quoting(pins)) if pins else []
    children, names = _list_card_children(candidates.claims, quoting, pins, is_known)
    known_children = [pin for pin in children if is_known(pin.author)]
    ancestors = own_digests.union(*map(_list_digests, known_children))

    # 3. A reference also leads to a pin by its commit, or through the model card that it quotes.
    ancestors |= _list_quoted_roots(quoting, [*pins, *(child.predicate for child in known_children)], names)

    # 4. Whose lineage has one of those digests?
    claims = candidates.read_below([*contents, *origin.datasets, *known_children], ancestors).effective()
    derived = _list_derived(claims, origin, own_digests, ancestors)

    # 5. A pin of a descendant still admits it for readers who accept only the pinner.
    models = [each.work for each in derived if isinstance(each.work.predicate, Model)]
    released = [model for model in models if is_known(model.author) and list_releases_of(claims, model)]
    pinned = {pin.index: _describe_pin(pin, "model-card") for pin in children}
    for pin in _list_standing_pins(candidates, released):
        if own_digests.isdisjoint(_list_digests(pin)):
            pinned.setdefault(pin.index, _describe_pin(pin, "release"))

    return sorted([*derived, *pinned.values()], key=lambda each: each.work.index)


def _describe_pin(pin: Claim[Pin], match: Match) -> Descendant:
    return Descendant(pin, pin.predicate.source, pin.predicate.commit, match)


def _list_digests(work: Contents) -> set[bytes]:
    """Return the digests by which a lineage can name an attestation's weights."""
    return {*identify_weights(work).roots, *filter(None, [work.weights])}


def _declares(bases: Sequence[Resource], names: Collection[bytes]) -> bool:
    return any(not digest_base(base).isdisjoint(names) for base in list_with_ancestors(bases))


def _list_card_children(
    claims: Claims, quoting: Sequence[Claim[Predicate]], pins: Sequence[Pin], is_known: Callable[[str], bool]
) -> tuple[list[Claim[Pin]], set[bytes]]:
    """Return the standing pins whose cards lead to these pins, and the digests of all names on the way."""
    own_names = {key for pin in pins for key in digest_names(pin)}
    names = set(own_names)
    others = [cast("Claim[Pin]", work) for work in quoting if isinstance(work.predicate, Pin)]
    waiting = {pin.index: pin for pin in others if own_names.isdisjoint(digest_names(pin.predicate))}
    children: list[Claim[Pin]] = []
    while reached := [pin for pin in waiting.values() if _declares(pin.predicate.card_base_models, names)]:
        for pin in reached:
            del waiting[pin.index]
            children.append(pin)
            if is_known(pin.author):
                names |= digest_names(pin.predicate)
    return [pin for pin in in_log_order(children) if not list_withdrawals(claims, pin)], names


def _list_quoted_roots(quoting: Sequence[Claim[Predicate]], pins: Sequence[Pin], names: set[bytes]) -> set[bytes]:
    """Return the content roots in the references that have a pin's commit, or quote a card with one of the names."""
    commits = {bytes.fromhex(pin.commit) for pin in pins if pin.commit}
    roots: set[bytes] = set()
    for work in quoting:
        if not isinstance(work.predicate, Model | TrainingRun | Dataset):
            continue
        for _, kind, reference in list_inputs(work.predicate):
            root = digest_of(reference, TENSORS)
            if kind is not Model or root is None:
                continue
            if digest_of(reference, GIT_COMMIT) in commits or _declares(read_card(reference).base_models, names):
                roots.add(root)
    return roots


def _list_derived(claims: Claims, origin: Origin, own_digests: set[bytes], ancestors: set[bytes]) -> list[Descendant]:
    """Return the models and datasets, other than the origin, whose lineage has one of the ancestors."""
    found: dict[tuple[object, ...], Descendant] = {}
    for work, digest in _list_works(claims):
        if digest in own_digests:
            continue
        own = claims.by(work.author)
        links = list_links(own, type(work.predicate), digest)
        to_ancestors = [link for link in links if link.source.digest != digest and link.source.digest in ancestors]
        if not to_ancestors:
            continue
        # A correction may have added the parent that the first attestation lacks.
        citing = {link.by.index for link in to_ancestors}
        name = work.predicate.name
        version = work.predicate.version or find_version(own, work)
        descendant = Descendant(work, name, version, _find_match(links, origin, own_digests))
        key = (work.author, name, version, digest)
        if key not in found or (work.index in citing and found[key].work.index not in citing):
            found[key] = descendant
    return list(found.values())


def _list_works(claims: Claims) -> Iterator[tuple[Claim[Model] | Claim[Dataset], bytes]]:
    """Yield every author's models and datasets that can have a lineage, each with its digest."""
    for model in claims.with_publishers.every(Model):
        if model.weights is not None and not is_first_state(claims.by(model.author), model):
            yield model, model.weights
    for dataset in claims.with_publishers.every(Dataset):
        root = dataset.digest(RECORDS)
        if root is not None:
            yield dataset, root


def _find_match(links: Sequence[Link], origin: Origin, own_digests: set[bytes]) -> Match:
    cited = group_cited(select_parts(links))
    if any(source in cited for source in origin.cited):
        return "citation"
    to_origin = [link for link in links if link.source.digest in own_digests]
    if not to_origin:
        return "model-card"
    # Weights that nobody claims have no attestation to cite. The verdict then binds a Hub reference to their pins.
    for link in to_origin if not origin.cited else ():
        if link.is_cited and isinstance(link.reference, Resource) and read_pin(link.reference) is not None:
            return "citation"
    return "digest"


def _list_standing_pins(candidates: Candidates, models: Sequence[Claim[Model]]) -> Iterator[Claim[Pin]]:
    """Yield the pins of some models' weights that their authors still stand by."""
    weights = [identify_weights(model) for model in models]
    roots = {root for each in weights for root in each.roots}
    main_files = {file for each in weights for view in each.views for files in view.main.values() for file in files}
    for pin in candidates.list_pins(weights) if weights else ():
        pinned = identify_weights(pin)
        if roots.isdisjoint(pinned.roots) and all(main_files.isdisjoint(view.files) for view in pinned.views):
            continue  # saves comparing each pin of the log with each model
        if any(each.reaches(pinned) for each in weights) and stands(candidates.claims, pin):
            yield pin

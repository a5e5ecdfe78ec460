"""Find other authors' entries of the user's names and weights, and fingerprints like the user's (MN6, MN7)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple, cast
from urllib.parse import unquote

from glasslog.claims import Claims
from glasslog.claims.index.publisher_names import find_author, find_id
from glasslog.claims.index.run_segments import is_first_state
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.lineage import follow_contents
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.text.quoting import truncate
from glasslog_api.monitor.log_index import LogIndex
from glasslog_api.monitor.outbox import Alert, name_author
from glasslog_api.monitor.watchlist import WILDCARD, Watch, Watchlist, fold_name

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import MatrixSigns, WatchedFingerprint

# The index's relations: the user's names and roots with their labels, the log indices of other authors' entries by
# name and by root, and those of the user's fingerprints by root and together.
_OWN_NAME, _OWN_ROOT, _NAMED, _ROOTED, _OWN_FINGERPRINT = "own name", "own root", "named", "rooted", "own fingerprint"
_UNVERIFIED = (
    "This is an unverified claim: anybody can log any fingerprint, and both models may derive from a third. "
    "To check it, get the weights and run `glasslog model match` on them."
)


class _OwnFingerprint(NamedTuple):
    label: str
    root: bytes
    matrices: Sequence[MatrixSigns]


type Prepared = dict[bytes, WatchedFingerprint]
"""The user's fingerprints by content root. They outlive a batch, because preparing one costs more than comparing."""


def find_root(claims: Claims, claim: Claim[Predicate]) -> bytes | None:
    """Return the root that a model, release, fingerprint or dataset is about; None for a run's first state (Q15)."""
    if isinstance(claim.predicate, Model) and is_first_state(claims, cast("Claim[Model]", claim)):
        return None
    if isinstance(claim.predicate, Model | Release | WeightFingerprint):
        return claim.weights
    return claim.digest(RECORDS) if isinstance(claim.predicate, Dataset) else None


def _list_names(predicate: Predicate) -> list[str]:
    """Return the name that an attestation gives its work, then the organisations that it says are behind it."""
    if isinstance(predicate, Release):
        name = unquote(predicate.purl.partition("/")[2].partition("@")[0])
    else:
        name = predicate.name if isinstance(predicate, Model | Dataset) else ""
    *spaces, last = name.split("/")
    organisation = getattr(predicate, "provider", None) or getattr(predicate, "organisation", None)
    return [last or name, *spaces, *([organisation.name, organisation.domain or ""] if organisation else [])]


class Ownership:
    """What is the user's, and the checks of other authors' entries against it. Create one for each batch of entries.

    It has the user's explicit watches, and every model that the user logs. Entries must come in log order.
    """

    def __init__(self, claims: Claims, index: LogIndex, watchlist: Watchlist, prepared: Prepared) -> None:
        self._prepared = prepared
        self._claims, self._everyone, self._index = claims, claims.with_publishers, index
        self._watches = [watch for watch in watchlist.watches if watch.is_own]
        self._me = {find_author(claims, name) for name in watchlist.me}
        self.publishers = set(filter(None, (find_id(claims, name) for name in watchlist.me)))
        self._owners = self._me | {find_author(claims, watch.author) for watch in self._watches if watch.author}
        key_sets = filter(None, map(claims.registry.key_set, self.publishers))
        self.names = {*watchlist.me, *self._me, *(name for key_set in key_sets for name in key_set.names)}
        self._labels = {fold_name(name.partition("@")[0]): name for name in sorted(self.names)}

    def begin(self) -> None:
        """Record the names and roots that the user gave, before the log's first entry."""
        for watch in self._watches:
            for root in watch.roots:
                self._index.link(_OWN_ROOT, root, watch.label)
            if watch.name and WILDCARD not in watch.short_name:
                self._index.link(_OWN_NAME, fold_name(watch.short_name), watch.name)

    def is_me(self, author: str) -> bool:
        """Return whether an author is the user."""
        return author in self._me

    def find_likeness(self, name: str) -> str | None:
        """Return the user's name, or that of a work of theirs, that looks like this one."""
        folded = fold_name(name)
        return self._labels.get(folded) or self._find_own_name(name)

    def _find_own_name(self, name: str) -> str | None:
        """Return the name or pattern of the user's work that looks like this name."""
        patterns = (watch.name for watch in self._watches if watch.resembles(name))
        return next(iter(self._index.linked(_OWN_NAME, fold_name(name), 1)), None) or next(patterns, None)

    def has_fingerprint(self, watch: Watch) -> bool:
        """Return whether new fingerprints are compared with one of these weights."""
        return bool(watch.matrices) or any(self._index.linked(_OWN_FINGERPRINT, root, 1) for root in watch.roots)

    def take(self, claim: Claim[Predicate], root: bytes | None) -> Iterator[Alert]:
        """Check the next attestation, which is about ``root``."""
        names = _list_names(claim.predicate)
        if claim.author in self._owners:
            if root is not None and claim.disowned_at is None:
                yield from self._adopt(claim, root, names[0])
        elif self._owners or self._watches:
            for name in filter(None, names):
                self._index.link(_NAMED, fold_name(name), claim.index)
            if root is not None:
                self._index.link(_ROOTED, root, claim.index)
            yield from self._check(claim, root)
            if isinstance(claim.predicate, WeightFingerprint):
                yield from self._compare(claim, self._fingerprints)

    def _adopt(self, claim: Claim[Predicate], root: bytes, name: str) -> Iterator[Alert]:
        """Record the user's own model, and check the earlier entries of other authors against it."""
        index, earlier = self._index, list[str]()
        is_watched = index.linked(_OWN_ROOT, root, 1) or (name and self._find_own_name(name))
        if isinstance(claim.predicate, Dataset) or not (is_watched or self.is_me(claim.author)):
            return  # many authors attest the same public datasets
        if not index.linked(_OWN_ROOT, root, 1):
            index.link(_OWN_ROOT, root, name or claim.subjects[0].called)
            earlier += index.linked(_ROOTED, root)
        if name and not index.linked(_OWN_NAME, fold_name(name), 1):
            index.link(_OWN_NAME, fold_name(name), name)
            earlier += index.linked(_NAMED, fold_name(name))
        for other in filter(None, map(self._everyone.at, sorted(set(map(int, earlier))))):
            yield from self._check(other, find_root(self._claims, other))
        if isinstance(claim.predicate, WeightFingerprint) and (own := self._read_fingerprint(claim)) is not None:
            if all(known.root != root for known in self._fingerprints):
                self._fingerprints.append(own)
                index.link(_OWN_FINGERPRINT, b"", claim.index)
                for other in self._everyone.by(None, claim.index).every(WeightFingerprint):
                    yield from () if other.author in self._owners else self._compare(other, [own])
            index.link(_OWN_FINGERPRINT, root, claim.index)

    def _check(self, claim: Claim[Predicate], root: bytes | None) -> Iterator[Alert]:
        entered = f"{name_author(claim)} logged the {_name_kind(claim)} “{truncate(claim.subjects[0].called)}”"
        if root is not None and (labels := self._index.linked(_OWN_ROOT, root, 1)):
            what = "records" if isinstance(claim.predicate, Dataset) else "weights"
            text = f"{entered} with the same {what} as your “{truncate(labels[0])}”."
            yield Alert.about(claim, "weights", (claim.author, root), text, root=root.hex(), yours=labels[0])
        for name in filter(None, _list_names(claim.predicate)):
            if (own := self.find_likeness(name)) is not None:
                relation = "is your name" if name == own else "looks like your name"
                text = f"{entered}, in which “{truncate(name)}” {relation} “{truncate(own)}”."
                key = (claim.author, fold_name(name), root or b"")
                yield Alert.about(claim, "name", key, text, name=name, yours=own)

    @cached_property
    def _fingerprints(self) -> list[_OwnFingerprint]:
        local = [_OwnFingerprint(each.label, each.roots[0], each.matrices) for each in self._watches if each.matrices]
        logged = filter(None, (self._everyone.at(int(at)) for at in self._index.linked(_OWN_FINGERPRINT, b"")))
        return [*local, *filter(None, map(self._read_fingerprint, logged))]

    def _read_fingerprint(self, claim: Claim[Predicate]) -> _OwnFingerprint | None:
        from glasslog_api.parts.fingerprints import read_logged

        found = read_logged(self._claims.statement(claim), claim.index, claim.author)
        is_usable = found is not None and found.first is None and claim.disowned_at is None
        return _OwnFingerprint(found.name, found.root, found.matrices) if found is not None and is_usable else None

    def _compare(self, claim: Claim[Predicate], watched: Sequence[_OwnFingerprint]) -> Iterator[Alert]:
        """Compare one fingerprint with the watched ones, and with no other."""
        if not watched or (other := self._read_fingerprint(claim)) is None:
            return
        from glasslog_api.parts.fingerprints import WatchedFingerprint

        for own in watched:
            if own.root == other.root:
                continue  # the alert about the weights says more
            if own.root not in self._prepared:
                self._prepared[own.root] = WatchedFingerprint(own.matrices)
            found = self._prepared[own.root].compare(other.matrices)
            if not found.is_linked or any(self._declares(owner, own.root, other.root) for owner in self._owners):
                continue
            is_declared = self._declares(claim.author, other.root, own.root)
            text = (
                f"{name_author(claim)} logged a fingerprint of “{truncate(other.label)}” that resembles your "
                f"“{truncate(own.label)}” in {found.matching} of {found.compared} matrices. Its author "
                f"{'declares' if is_declared else 'has not so far declared'} your model as an ancestor. {_UNVERIFIED}"
            )
            yield Alert.about(
                claim,
                "fingerprint",
                (claim.index, own.root),
                text,
                root=other.root.hex(),
                yours=own.label,
                matching=found.matching,
                compared=found.compared,
                declared=is_declared,
                verified=False,
            )

    @cached_property
    def effective(self) -> Claims:
        """The attestations that still count. Finding them reads every withdrawal, so it is done once per batch."""
        return self._claims.effective()

    def _declares(self, author: str, model: bytes, ancestor: bytes) -> bool:
        """Return whether an author declares a source of a model's weights. A teacher explains no resemblance (DS1)."""
        return ancestor in follow_contents(self.effective.by(author), model).nodes


def _name_kind(claim: Claim[Predicate]) -> str:
    return "fingerprint" if isinstance(claim.predicate, WeightFingerprint) else f"{claim.predicate.NAME} attestation"

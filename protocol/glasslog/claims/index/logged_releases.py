"""Pair releases with the model attestations that they cite, and compare their files (verdict.md, VD1)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import NO_DOWNLOAD, Listing, LocalFiles
from glasslog.claims.index.result_cache import COSTLY_READS
from glasslog.claims.index.typed_attestation import Claim, digest_of, key_title
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.text.quoting import quote_title


@dataclass(frozen=True, slots=True)
class LoggedRelease:
    """A release attestation, and the model attestation of the same author that it cites."""

    KIND: ClassVar[str] = "release"

    release: Claim[Release]
    model: Claim[Model]

    @property
    def attestation(self) -> Claim[Release]:
        """The attestation that a verdict is about."""
        return self.release

    @property
    def contents(self) -> Model:
        """The predicate that lists the files."""
        return self.model.predicate

    @property
    def author(self) -> str:
        """The member or publisher who signed both."""
        return self.release.author

    @property
    def root(self) -> bytes | None:
        """The model's content root; None if its tensors could not be read."""
        return digest_of(self.model.predicate.content_root, TENSORS)

    @property
    def name_and_version(self) -> tuple[str, str]:
        """The model's name and the release's version."""
        return self.model.predicate.name, self.release.predicate.version

    @property
    def title(self) -> str:
        """``NAME@VERSION``, for messages."""
        return quote_title(*self.name_and_version)


def pair_release(claims: Claims, release: Claim[Release]) -> LoggedRelease | None:
    """Return a release with its model attestation; None if its author has not logged the one that it cites.

    An author can log the same attestation again after retracting it, so the first copy that counts is used.
    """
    own = claims.by(release.author).logged
    copies = own.entries_of(digest_of(release.predicate.model, STATEMENT))
    models = [cast("Claim[Model]", copy) for copy in copies if isinstance(copy.predicate, Model)]
    if not models:
        return None
    return LoggedRelease(release, next((model for model in models if not own.is_retracted(model)), models[-1]))


def list_releases(claims: Claims) -> list[LoggedRelease]:
    """Return every release in a view whose author has logged its model attestation, in log order."""
    paired = (pair_release(claims, release) for release in claims.every(Release))
    return [released for released in paired if released is not None]


def list_releases_of(claims: Claims, model: Claim[Model]) -> list[LoggedRelease]:
    """Return the author's releases that cite a model attestation, including retracted ones, in log order."""
    own = claims.by(model.author).logged
    paired = (pair_release(own, release) for release in own.mentioning(Release, STATEMENT, model.id))
    return [released for released in paired if released is not None and released.model.id == model.id]


def find_version(own: Claims, work: Claim[Predicate] | None) -> str | None:
    """Return a model's version: that of its attestation, else that of the first release in ``own`` that cites it."""
    if work is None or not isinstance(work.predicate, Model):
        return None
    releases = (release.predicate for release in own.of(Release, TENSORS, work.weights))
    versions = (release.version for release in releases if digest_of(release.model, STATEMENT) == work.id)
    return work.predicate.version or next(versions, None)


def list_version(own: Claims, name: str, version: str) -> list[LoggedRelease]:
    """Return one author's releases of a name and version, including retracted ones, in log order."""
    own, by_name, by_version = own.logged, key_title(name), key_title(version)
    # A nightly build has one name with many versions, and a catalogue has many names with one. Read the shorter list.
    store = own.store  # one attestation of the name may have many releases, so a short list of versions always wins
    if not store.searches_index and len(store.about(by_version)) < max(len(store.about(by_name)), COSTLY_READS):
        found = [pair_release(own, release) for release in own.of(Release, *by_version)]
    else:
        found = [released for model in own.of(Model, *by_name) for released in list_releases_of(own, model)]
    by_index = {each.release.index: each for each in found if each and each.name_and_version == (name, version)}
    return [by_index[index] for index in sorted(by_index)]


def have_same_files(one: Claim[Model | Pin], other: Claim[Model | Pin], local: LocalFiles = NO_DOWNLOAD) -> bool:
    """Return whether two attestations list the same files by all digests that they share, or else the same weights.

    ``local`` is a download of the first one, whose measured digests must agree too.
    """
    ours, theirs = Listing.of(one.predicate), Listing.of(other.predicate)
    results = {each.agrees(theirs) for each in (ours, Listing.of(one.predicate, local))} if ours and theirs else {None}
    return False not in results and (True in results or one.weights == other.weights)


def may_have_same_files(one: Claim[Model | Pin], other: Claim[Model | Pin]) -> bool:
    """Return whether two attestations list the same files by any digest. That is enough for a withdrawal."""
    return Listing.of(one.predicate).matches(Listing.of(other.predicate)) or have_same_files(one, other)

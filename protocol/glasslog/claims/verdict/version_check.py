"""Check that a name and version stand for only one set of files (specs/protocol/verdict.md, VD5)."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import LocalFiles
from glasslog.claims.index.logged_releases import LoggedRelease, have_same_files, list_version
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection


def check_version(claims: Claims, released: LoggedRelease, local: LocalFiles) -> Iterator[Objection]:
    """Refuse a release if its author had already released other files under the same name and version.

    ``publish`` cannot always prevent that, because two machines can publish at the same time.
    """
    own = claims.by(released.author)
    name, version = released.name_and_version
    for other in list_version(own, name, version):
        # A release that was disowned, or withdrawn as an error, leaves its version free.
        counts = own.counts(other.release) and own.counts(other.model)
        is_earlier = other.release.index < released.release.index
        if counts and is_earlier and not have_same_files(released.model, other.model, local):
            yield objections.version_conflict(released, other)
            return  # The objection names only the first such release.

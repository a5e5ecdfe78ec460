"""List and read the files of a pin's source, including those that the pin leaves out."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import cache, partial

from glasslog_api.pin.hub_commit import HubCommit
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.loader_pointers import CONFIGURATION_BYTES_MAX, Pointers, check_pointers, read_pointers


@dataclass(frozen=True, slots=True)
class SourceFiles:
    """The files of a Hub commit, a folder or an object store.

    Attributes:
        names: All files, whether or not the pin has them.
        read_pointers: Returns what the configuration among some of these files points at.
        commit: The commit on the Hub; None for any other source.
        location: The folder or object store as the caller named it, without credentials; None on the Hub.
    """

    names: Collection[str]
    read_pointers: Callable[[Collection[str]], Pointers]
    commit: str | None = None
    location: str | None = None

    @classmethod
    def on_hub(cls, head: HubCommit) -> SourceFiles:
        """Return the files of a commit. Only its configuration is ever read, so the cache need not have it."""

        @cache
        def read(name: str) -> bytes | None:
            return head.read(name) if head.files[name].size <= CONFIGURATION_BYTES_MAX else None

        return cls(head.select(()).keys(), partial(read_pointers, read, model_files=(), root=head.source), head.commit)

    @classmethod
    def at(cls, location: Location, names: Collection[str]) -> SourceFiles:
        """Return the files of a folder or an object store."""
        return cls(names, partial(check_pointers, location, model_files=()), location=location.text)

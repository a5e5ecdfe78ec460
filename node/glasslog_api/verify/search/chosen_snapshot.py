"""The snapshot that an ``hf://`` address led to, and the newer commits that were skipped on the way."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from glasslog_api.verify.result import VerificationError
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.hub.hub_addresses import HubPin, HubUrl


class SkippedCommit(NamedTuple):
    """A commit that an address would mean if it were not refused."""

    commit: HubPin
    refusal: VerificationError

    @property
    def sentence(self) -> str:
        """The commit and the reasons in words."""
        reasons = "; ".join(f"{reason.fact} [{reason.code}]" for reason in self.refusal.reasons)
        return f"Skipped the newer commit {self.commit.commit[:12]} of {self.commit.repository}: {reasons}."

    def to_value(self) -> dict[str, Any]:
        """Return the commit and the reasons as JSON values."""
        reasons = [reason.to_dict() for reason in self.refusal.reasons]
        return {"model": self.commit.url, "commit": self.commit.commit, "reasons": reasons}


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The local copy of what an address names.

    Attributes:
        location: The snapshot, or the folder or file in it that the address names.
        address: The address as it was given.
        commit: The commit that was chosen for it.
        is_from_hub: Whether the Hub's client resolved the address's branch or tag to that commit.
        notes: Sentences about the choice of the commit.
        names: The names of the repository that are known from pins or from the Hub.
        revisions: The branches and tags from which the commit was pinned.
    """

    location: Location
    address: HubUrl
    commit: str
    is_from_hub: bool = False
    notes: Sequence[str] = ()
    names: Sequence[str] = ()
    revisions: Sequence[str] = ()

    def record_revision(self) -> None:
        """Tell offline loaders that the branch has this commit. That must wait until the commit is verified."""
        if self.is_from_hub:
            from glasslog_artifacts.hub.hub_downloads import record_revision

            record_revision(self.address.repository, self.address.revision, self.commit)

"""Find pins by source, commit or weights (pins.md, PN3)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import ClassVar

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.field_types import GIT_COMMIT, SOURCE, TENSORS
from glasslog.predicates.pin import Pin, digest_source, name_pin


@dataclass(frozen=True, slots=True)
class LoggedPin:
    """A pin, with the attributes of a ``LoggedRelease`` that a comparison with a download needs."""

    KIND: ClassVar[str] = "pin"

    attestation: Claim[Pin]

    @property
    def author(self) -> str:
        """The member or publisher who pinned the model."""
        return self.attestation.author

    @property
    def contents(self) -> Pin:
        """The predicate that lists the files."""
        return self.attestation.predicate

    @property
    def root(self) -> bytes | None:
        """The model's content root; None if its tensors could not be read."""
        return digest_of(self.contents.content_root, TENSORS)

    @property
    def title(self) -> str:
        """The source with its abbreviated commit, for messages."""
        return name_pin(self.contents)


# A pinner chooses its subjects, so each search below also compares the predicate's own field.


def list_pins_of_source(claims: Claims, source: str) -> list[Claim[Pin]]:
    """Return the pins of a source at any commit, in log order."""
    key = digest_source(source)
    return [pin for pin in claims.of(Pin, SOURCE, key) if digest_source(pin.predicate.source) == key]


def list_pins_of_commit(claims: Claims, commit: str) -> list[Claim[Pin]]:
    """Return the pins of a commit, in log order. A renamed or duplicated repository keeps its commits."""
    return [pin for pin in claims.of(Pin, GIT_COMMIT, bytes.fromhex(commit)) if pin.predicate.commit == commit]


def list_pins_of_weights(claims: Claims, root: bytes | None) -> list[Claim[Pin]]:
    """Return the pins with a content root, in log order. A pin with a ``reading`` also has version 2's root (K23)."""
    found = claims.of(Pin, TENSORS, root)
    return [pin for pin in found if LoggedPin(pin).root == root or pin.predicate.reading is not None]


def list_observations(claims: Claims, pin: Claim[Pin]) -> list[Claim[Pin]]:
    """Return the other pins of the same repository and commit, in log order; none if the source has no commits."""
    source, commit = digest_source(pin.predicate.source), pin.predicate.commit
    found = [] if commit is None else list_pins_of_commit(claims, commit)
    return [other for other in found if other.index != pin.index and digest_source(other.predicate.source) == source]


def in_log_order(pins: Iterable[Claim[Pin]]) -> list[Claim[Pin]]:
    """Return each of these pins once, in log order."""
    by_index = {pin.index: pin for pin in pins}
    return [by_index[index] for index in sorted(by_index)]

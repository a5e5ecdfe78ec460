"""Turn one parent of a model into a reference, whichever option or file named it (Q6, Q13).

Every parent takes the same steps: hash its weights, choose its commit if it is from the Hub, leave out a private
repository's name, and find the release in its proof file. No author is chosen by digest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.text.quoting import quote_name
from glasslog_api.arguments import OnNote
from glasslog_api.attest.attestation_lookup import is_id
from glasslog_api.attest.publisher_references import add_author, add_id
from glasslog_api.parts.model_cards import cite_hub_base
from glasslog_api.publish.base_citation import choose_id, find_attested_base, read_proved
from glasslog_api.publish.base_commit import choose_base_commit, find_unnamed_commit
from glasslog_api.publish.base_privacy import BasePrivacy
from glasslog_api.publish.model_citation import find_proof
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.stage_discovery import cite_weights
from glasslog_api.verify.search.proof_file import proof_name
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.hub.hub_addresses import HubPin
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError, refuse


class Role(Enum):
    """How a parent went into a model."""

    BASE = auto()  # several of these are a merge
    COMPONENT = auto()  # a pipeline contains it unchanged
    ANCESTOR = auto()  # it went into a base that was never released


@dataclass(frozen=True, slots=True)
class Parent:
    """A model that another was made from.

    Attributes:
        reference: How it may be logged. It has an attestation's id only if the user named that attestation.
        location: Where its weights or its proof file are. It is never logged.
        proved: The model attestation of the release in its proof file, which the user did not ask to cite.
        name: What its attestation calls it, if the user named one.
        role: How it went into the model.
    """

    reference: Resource
    location: Location | None = None
    proved: Claim[Model] | None = None
    name: str | None = None
    role: Role = Role.BASE

    @property
    def root(self) -> bytes | None:
        """Its content root, if it has one."""
        return digest_of(self.reference, TENSORS)

    @property
    def is_attested(self) -> bool:
        """Whether an attestation is cited for it, through which readers reach its own parents."""
        return self.proved is not None or digest_of(self.reference, STATEMENT) is not None


class ParentResolver:
    """Resolves the parents of one model. ``read`` hashes the tensors at a location.

    ``released`` are the parents with which this version is already logged, and None if it is new. A logged lineage
    cannot change, so repeating a command must give the same references.
    """

    def __init__(
        self,
        own: OwnEntries,
        read: Callable[[Location], ModelMeasurement],
        on_note: OnNote,
        released: Sequence[Resource] | None = None,
    ) -> None:
        self.own = own
        self.on_note = on_note
        self.released = released
        self.privacy = BasePrivacy(own, on_note, logged=released or ())
        self._read = read
        self._measured = dict[str, ModelMeasurement]()

    def read(self, location: Location) -> ModelMeasurement:
        """Hash the tensors at a location, once."""
        if location.text not in self._measured:
            self._measured[location.text] = self._read(location)
        return self._measured[location.text]

    def find_root(self, word: str) -> bytes | None:
        """Return the content root of what ``open`` would return, without choosing a commit."""
        attested = find_attested_base(word, self.own)
        if attested is not None:
            return attested.digest(TENSORS)
        return self.read(resolve(word, weights_only=True)).content_root

    def open(self, word: str) -> Parent:
        """Return the parent at a location, or with the id or log index of its attestation.

        Raises:
            OperatingError: WEIGHTS-07 it has no content root; as ``find_attested_base`` and ``refer``; FILE-nn.
        """
        attested = find_attested_base(word, self.own)
        if attested is not None:
            root = attested.digest(TENSORS)
            by_root = Resource(digest={} if root is None else {TENSORS: root})
            # An id does not say whose entry the user means.
            reference = self.cite(by_root, attested, names_author=not is_id(word))
            title = quote_name(attested.predicate.name)
            self.on_note(f"The parent {title} is cited as attested by {attested.author} at log index {attested.index}.")
            return Parent(reference, name=attested.predicate.name)
        location = resolve(word, weights_only=True)
        reference = self.refer(cite_weights(location, self.read(location)), location)
        return self.add_proof(Parent(reference, location))

    def refer(self, reference: Resource, location: Location | None, *, is_recomputed: bool = False) -> Resource:
        """Return a reference with the commit that was used, and without the name of a private repository.

        ``is_recomputed`` says that the tensors show that these weights were used. Raises as ``choose_base_commit``.
        """
        root = digest_of(reference, TENSORS)
        if location is None or root is None:
            return self.privacy.hide(reference)
        used = self._choose_commit(location, root, is_recomputed=is_recomputed)
        if used is not None and used != location.pin:
            reference = cite_hub_base(location, used, root)
        return self.privacy.hide(reference)

    def _choose_commit(self, location: Location, root: bytes, *, is_recomputed: bool) -> HubPin | None:
        head = find_unnamed_commit(location)
        if head is None:
            return None
        if self.released is None:
            return choose_base_commit(location, root, self.own, self.on_note, is_proved=is_recomputed)
        for cited in filter(None, map(read_pin, self.released)):
            if (cited.repository, cited.root) == (head.repository, root):
                return HubPin(cited.repository, cited.commit)
        return None

    def add_proof(self, parent: Parent) -> Parent:
        """Return a parent with the release that the proof file beside its weights names, if the log has it."""
        if parent.location is None or parent.root is None or parent.is_attested or self.own.lookup is None:
            return parent
        # The parent may be one file of a released folder.
        place = find_proof(parent.location, parent.root)[0] or parent.location
        try:
            released = read_proved(place, self.own.lookup)
            if released is not None and parent.root not in (released.root, *released.model.digests(TENSORS)):
                refuse("PUBLISH-07", f"it is for {released.title}, which has other weights")
        except (OperatingError, ProtocolError) as error:
            self.on_note(f"The base's {proof_name(place)} in {place} is not used to cite its release: {error.fact}.")
            return parent
        return parent if released is None else replace(parent, proved=released.model)

    def cite(self, reference: Resource, model: Claim[Model], *, names_author: bool = True) -> Resource:
        """Return a reference that cites an attestation, and that names its author if others have copied it."""
        reference = add_id(reference, choose_id(model, self.own.author))
        repeats_unnamed = any("author" not in (each.annotations or {}) for each in self.released or ())
        if not names_author or repeats_unnamed or self.own.lookup is None:
            return reference
        return add_author(reference, model.author, self.own.lookup)


def describe_proved(parent: Parent, *, is_only: bool = False) -> str:
    """Return the note that tells the user whose release is cited for a parent."""
    model = parent.proved
    assert model is not None, "the caller has checked that there is a proof"
    subject = "The base" if is_only else f"The parent {quote_name(model.predicate.name)}"
    return (
        f"{subject} is cited as attested by {model.author} at log index {model.index}. "
        "The proof file beside its weights names that release."
    )

"""The pin predicate: an observation of a model that somebody else published (specs/protocol/pins.md)."""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, Literal

from glasslog.encoding.statement import Statement
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates._source_names import list_former_sources
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.field_types import (
    GIT_COMMIT,
    SOURCE,
    TENSORS,
    Commitment,
    Count,
    File,
    Name,
    Resource,
    SpdxExpression,
    Text,
    Uri,
)
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.schema import TextKind, member, record
from glasslog.text.quoting import quote_source

HUB_PREFIX = "hf://"
_SOURCE_DOMAIN = b"glasslog/pin-source/v1\0"
DESCRIPTION_CHARACTERS_MAX = 400  # `pin` logs no longer description, and readers show no more of one
_COMMIT_DIGITS = 12
_FILE_SUBJECTS = 16  # beside a content root, the largest files are enough for a search by file

Commit = Annotated[str, TextKind("a Git commit hash", 40, "[0-9a-f]{40}")]


def is_on_hub(source: str) -> bool:
    """Return whether a source is a repository of the Hugging Face Hub."""
    return source.lower().startswith(HUB_PREFIX)


def digest_source(source: str) -> bytes:
    """Return the digest by which the pins of a source are found. The Hub ignores the case of names (PN2)."""
    plain = source.rstrip("/")
    return sha256(_SOURCE_DOMAIN + (plain.lower() if is_on_hub(plain) else plain).encode()).digest()


def refer_to_source(source: str, name: str | None = None) -> Resource:
    """Return the reference to a source at no particular commit. ``name`` is a model card's own spelling of it."""
    return Resource(name=name, uri=source, digest={SOURCE: digest_source(source)})


@record
class SimilarModel:
    """A logged model whose weight fingerprint matches the pinned one's. It does not say which came first."""

    name: Name = member("Its name in the log.")
    content_root: Commitment = member("Its content root.")
    matching: Count = member("Number of its fingerprinted matrices that match.")
    compared: Count = member("Number of its fingerprinted matrices.")


@record
class Pin(Predicate):
    """Attest which files a public model had when you read it, without claiming to be its author."""

    NAME = "pin"
    SUBJECTS = (
        "The model by its content root, if it has one, and with `reading` by its root under version 2; its source by "
        "glasslogSourceV1 and gitCommit; then its largest files by sha256 and blake3."
    )
    SHOWS = "That the pinner reports these files, and this model card, at this source no later than the log checkpoint."
    DOES_NOT_SHOW = (
        "Who made the model, when it was made, or that its model card is true. The pinner claims no authorship."
    )

    name: Name = member("The model's name at its source, such as ORG/NAME on the Hugging Face Hub.")
    source: Uri = member("Where the files were read: hf://ORG/NAME, or a URI that the pinner chose.")
    commit: Commit | None = member("The repository's commit; omitted if the source has none.", default=None)
    revision: Name | None = member("The branch or tag that led to the commit; omitted if none did.", default=None)
    include: tuple[Text, ...] = member("The patterns that limit the pin to some files; omitted for all.", default=())
    format: Name = member("Container of the tensors, as in a model attestation.")
    content_root: Commitment | None = member(
        "glasslogTensorsV1 over the model's tensors; omitted unless all of them were read.", default=None
    )
    reading: Count | None = member(
        "Version of the rules that chose the tensors; omitted if version 2 gives the same content root.", default=None
    )
    tensors: Count | None = member("Number of tensors; omitted if there is no content root.", default=None)
    parameters: Count | None = member("Number of parameters; omitted if it is unknown.", default=None)
    files: tuple[File, ...] = member("Every pinned file, in the bytewise order of names.", default=())
    manifest: Resource | None = member("The digest of the file list, if the list is too long to include.", default=None)
    fingerprint: WeightFingerprint | None = member(
        "The weight fingerprint; omitted if the model has too few matrices for one.", default=None
    )
    card_license: SpdxExpression | None = member(
        "The licence that the model card declares; omitted if it declares none that can be identified.", default=None
    )
    card_base_models: tuple[Resource, ...] = member(
        "The base models that the model card or an adapter's configuration declares, by source if they have one.",
        default=(),
    )
    card_base_model_relation: Literal["finetune", "adapter", "merge", "quantized"] | None = member(
        "The relation to the base models that the model card declares.", default=None
    )
    similar: tuple[SimilarModel, ...] = member(
        "Models in the log whose fingerprints the pinner found to match this one's.", default=()
    )
    overrides: Resource | None = member(
        "The pinner's withdrawal, by attestation id, in spite of which it pins these weights again.", default=None
    )
    description: Text | None = member("The pinner's reason for the pin, such as a ticket.", default=None)

    @property
    def address(self) -> str:
        """The source, with the full commit hash if there is one."""
        return self.source if self.commit is None else f"{self.source}@{self.commit}"

    def to_statement(self, version_2_root: bytes | None = None) -> Statement:
        """Return the in-toto statement, with the subjects by which readers search for a pin (PN2).

        A pin with a ``reading`` needs the root that reading version 2 gives its files, if there is one (K23).

        Raises:
            DecodeError: as ``statement``; STMT-01 means that the files need a manifest.
        """
        subjects = list_root_subjects(self.name, self.content_root, version_2_root)
        commit = {} if self.commit is None else {GIT_COMMIT: bytes.fromhex(self.commit)}
        subjects.append(Subject(self.name, {SOURCE: digest_source(self.source), **commit}))
        subjects += (Subject(each, {SOURCE: digest_source(each)}) for each in list_former_sources(self.evidence))
        if self.manifest is not None and self.manifest.digest is not None:
            subjects.append(Subject(self.manifest.name or "", self.manifest.digest))
        common_root = self.content_root if self.reading is None else version_2_root
        room = SUBJECTS_MAX - len(subjects) if common_root is None else _FILE_SUBJECTS
        largest = sorted(self.files, key=lambda file: -file.bytes)[:room]
        return self.statement(*subjects, *(Subject(file.name, file.digest) for file in largest))


def name_pin(pin: Pin) -> str:
    """Return a pin's source with its abbreviated commit, for messages."""
    return quote_source(pin.source) + ("" if pin.commit is None else f"@{pin.commit[:_COMMIT_DIGITS]}")


def list_root_subjects(name: str, content_root: Commitment | None, version_2_root: bytes | None) -> list[Subject]:
    """Return the subjects for a model's roots. Version 2's root links it to attestations of earlier versions (K23)."""
    subjects = [] if content_root is None else [Subject(name, content_root.digest)]
    return subjects if version_2_root is None else [*subjects, Subject(name, {TENSORS: version_2_root})]

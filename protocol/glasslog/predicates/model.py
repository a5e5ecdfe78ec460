"""The model predicate, and Hub references, which cite a public base model by commit instead of attesting it (Q13)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Literal, NamedTuple, cast

from glasslog.predicates._source_names import add_former_sources, list_base_sources, read_sources
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import (
    GIT_COMMIT,
    TENSORS,
    Commitment,
    Count,
    File,
    Flag,
    Name,
    Object,
    Resource,
    SpdxExpression,
    Text,
)
from glasslog.predicates.pin import refer_to_source
from glasslog.predicates.schema import member, record

EXPORT, CONSTANTS = "export", "constants"  # parameters of the operation `renamed` (K13)
EXPORT_FORMATS = "onnx", "gguf"
_CARD_LICENCE, _CARD_BASES = "cardLicense", "cardBaseModels"  # annotations of a Hub reference or a pin's base
_FORMER_BASES = "cardBaseModelFormerSources"  # another one: the further names of each item of cardBaseModels
_ANCESTOR_CARDS = "ancestorCards"  # of a pin's base: those three annotations for each of its ancestors, by source
_PURL = re.compile(r"pkg:huggingface/((?:[\w.-]{1,96}/)?[\w.-]{1,96})@([0-9a-f]{40})", re.ASCII)

DEFAULT_READING = 2
"""The reading version of a model attestation or a pin that has no ``reading`` field (K23)."""


class PinnedBase(NamedTuple):
    """A base model cited by Hugging Face ``repository``, hexadecimal ``commit`` and content ``root``."""

    repository: str
    commit: str
    root: bytes

    @property
    def purl(self) -> str:
        """The base model's package URL."""
        return f"pkg:huggingface/{self.repository}@{self.commit}"

    def __str__(self) -> str:
        """Return the repository and the abbreviated commit."""
        return f"{self.repository}@{self.commit[:12]}"


class CardClaims(NamedTuple):
    """What a model card declares: an SPDX ``licence``, and base models as in ``Pin.card_base_models``."""

    licence: str | None = None
    base_models: Sequence[Resource] = ()


def pin_base(repository: str, commit: str, root: bytes, card: CardClaims | None = None) -> Resource:
    """Return the Hub reference to a base model, for ``TrainingRun.parent`` or ``Model.base_model``.

    Raises:
        ValueError: ``repository`` is not ORG/NAME, or ``commit`` is not a full commit hash.
    """
    purl = PinnedBase(repository, commit, root).purl
    if not _PURL.fullmatch(purl):
        raise ValueError(f"{repository}@{commit} is not a Hugging Face repository with a full commit hash")
    digest = {TENSORS: root, GIT_COMMIT: bytes.fromhex(commit)}
    return add_cards(Resource(name=repository, uri=purl, digest=digest), card or CardClaims(), {})


def add_cards(base: Resource, card: CardClaims, ancestors: Mapping[str, CardClaims]) -> Resource:
    """Return a reference that quotes the base's model card, and those of its ancestors by their sources (PN7)."""
    further = {source: written for source, each in ancestors.items() if (written := write_card(each))}
    annotations = {**(base.annotations or {}), **write_card(card), **({_ANCESTOR_CARDS: further} if further else {})}
    return replace(base, annotations=annotations or None)


def write_card(card: CardClaims) -> dict[str, object]:
    """Return the annotations that quote a model card."""
    annotations: dict[str, object] = {}
    if card.licence is not None:
        annotations[_CARD_LICENCE] = card.licence
    if card.base_models:
        annotations[_CARD_BASES] = [base.uri or base.name for base in card.base_models]
        if any(former := [list_base_sources(base)[1:] for base in card.base_models]):
            annotations[_FORMER_BASES] = former
    return annotations


def read_card(resource: Resource) -> CardClaims:
    """Return what the model card of a Hub base declared, according to the author of the reference."""
    annotations = resource.annotations or {}
    licence, listed = annotations.get(_CARD_LICENCE), annotations.get(_CARD_BASES)
    names = [str(name) for name in cast("list[object]", listed)] if isinstance(listed, list) else []
    bases = [refer_to_source(name) if "://" in name else Resource(name=name) for name in names]
    if isinstance(former := annotations.get(_FORMER_BASES), list):
        for position, sources in enumerate(cast("list[object]", former)[: len(bases)]):
            bases[position] = add_former_sources(bases[position], read_sources(sources))
    return CardClaims(licence if isinstance(licence, str) else None, bases)


def list_with_ancestors(bases: Iterable[Resource]) -> list[Resource]:
    """Return a card's bases, and then the ancestors that their quoted cards lead to, each with its own card (PN7)."""
    found = [(base, _read_object((base.annotations or {}).get(_ANCESTOR_CARDS))) for base in bases]
    for child, cards in found:  # grows during the loop
        for parent in read_card(child).base_models:
            card = _read_object(cards.pop(parent.uri or "", None))  # used only once, because cards can form a cycle
            quoted = {key: card[key] for key in (_CARD_LICENCE, _CARD_BASES, _FORMER_BASES) if key in card}
            found.append((replace(parent, annotations=(quoted | (parent.annotations or {})) or None), cards))
    return [base for base, _ in found]


def _read_object(value: object) -> dict[str, object]:
    return dict(cast("dict[str, object]", value)) if isinstance(value, dict) else {}


def read_pin(resource: Resource | None) -> PinnedBase | None:
    """Return the base that a Hub reference cites; None unless it has a content root and consistent commit hashes."""
    if resource is None or resource.uri is None or resource.digest is None:
        return None
    found, root = _PURL.fullmatch(resource.uri), resource.digest.get(TENSORS)
    if found is None or not isinstance(root, bytes) or resource.digest.get(GIT_COMMIT) != bytes.fromhex(found[2]):
        return None
    return PinnedBase(found[1], found[2], root)


@record
class RecordedState:
    """The parameters of a recorded run after a given step."""

    run: Commitment = member("The run, by the subject of its attestation.")
    step: Count = member("The step number; 0 is the initial state.")
    params_root: Commitment = member("Content root (glasslogTensorsV1) of the parameters, as recorded by the run.")


@record
class Operation:
    """A reproducible operation that was applied to the tensors (specs/protocol/weights.md, K15)."""

    name: Literal["tied", "renamed", "part", "adapter", "cast", "merged-adapter", "average", "moving-average"] = member(
        "The operation."
    )
    parameters: Object | None = member("The operation's arguments; non-integers are given as text.", default=None)
    repeated: Literal["exact", "rounding", "no"] = member(
        "Whether the author reproduced these tensors. exact: bit for bit. rounding: within the rounding error of "
        "sums. no: self-reported."
    )


@record
class Derivation:
    """A reproducible recipe that derives the model's tensors from other tensors."""

    sources: tuple[Commitment, ...] = member("The content roots of the tensors that the recipe reads.")
    recipe: Commitment | None = member("SHA-256 of the recipe; omitted if there is none.", default=None)
    new_parameters: Count = member(
        "Number of the model's parameters that come from no source model, such as new adapters or heads."
    )
    dropped_parameters: Count = member("How many of the sources' parameters the model does not use.")
    checked: Literal["exact", "rounding", "recorder", "no"] = member(
        "Whether the author reproduced these tensors from the recipe. exact: bit for bit. rounding: within the "
        "rounding error of sums. recorder: the recorder computed this root from the state in memory. no: "
        "self-reported."
    )


@record
class Model(Predicate):
    """Attest a model by its content root, which depends only on tensor names, dtypes, shapes and values."""

    NAME = "model"
    SUBJECTS = (
        "First the model, by its content root (glasslogTensorsV1) and, with `reading`, by its root under version 2; "
        "then its files by sha256 and blake3, as many as fit."
    )
    SHOWS = (
        "The author's possession of these exact tensors, or their digests, no later than the log checkpoint. Models "
        "with the same content root have the same tensors, and one tensor can be proved to belong to a model without "
        "revealing the others."
    )
    DOES_NOT_SHOW = (
        "The model's trainer, training data or first owner. A different root does not imply a different origin: one "
        "changed bit, a renamed tensor or another dtype changes it."
    )

    name: Name = member("The model's name.")
    version: Name | None = member("The model's version.", default=None)
    format: Name = member(
        "Container of the tensors: safetensors, gguf, pytorch, pytorch-distributed, onnx, numpy, hdf5, msgpack, files."
    )
    content_root: Commitment | None = member(
        "glasslogTensorsV1 over the model's tensors; omitted unless all of them were read.", default=None
    )
    reading: Count | None = member(
        "Version of the rules that chose the tensors; omitted if version 2 gives the same content root.", default=None
    )
    optimizer_root: Commitment | None = member(
        "glasslogTensorsV1 over a checkpoint's optimizer state, which is not part of the model.", default=None
    )
    tensors: Count | None = member("Number of tensors; omitted if there is no content root.", default=None)
    parameters: Count | None = member(
        "Number of parameters; omitted if there is no content root, and for packed quantized weights.", default=None
    )
    files: tuple[File, ...] = member("Every file, in the bytewise order of names.", default=())
    manifest: Resource | None = member("The digest of the file list, if the list is too long to include.", default=None)
    digests_reused: Flag | None = member(
        "True if the digests of apparently unchanged files were taken from a cache.", default=None
    )
    architecture: Name | None = member("The architecture, as named in the model's configuration.", default=None)
    tokenizer: Resource | None = member("The tokenizer, by digest.", default=None)
    base_model: tuple[Resource, ...] = member("The base models, by content root if known.", default=())
    base_model_relation: Literal["finetune", "adapter", "merge", "quantized", "distilled"] | None = member(
        "The relation to the base models; the first four are as in Hugging Face model cards.", default=None
    )
    recorded: tuple[RecordedState, ...] = member(
        "The states of recorded training runs that the model equals, or was derived from by `operations`.", default=()
    )
    operations: tuple[Operation, ...] = member(
        "The operations applied to `recorded` and `baseModel` to produce the model, in order.", default=()
    )
    derivation: Derivation | None = member("The derivation of the model's tensors from other tensors.", default=None)
    license: SpdxExpression | None = member("Licence of the model.", default=None)
    description: Text | None = member("A one-paragraph description.", default=None)

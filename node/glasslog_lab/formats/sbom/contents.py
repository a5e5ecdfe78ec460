"""The contents of an SBOM in either format. Both writers read them, and know nothing about the log."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256
from typing import NamedTuple

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import File
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog_lab.digest_algorithms import DIGEST_HEX

PROPERTY_PREFIX = "glasslog:"
UNKNOWN = "unknown"

type Properties = Sequence[tuple[str, str]]
"""Names without the prefix, each with a value. A name can repeat."""

_URI_TEXT = r"(?:[\w.~:/?@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})*"
_HOST = r"//(?:[\w.~:-]*@)?[\w.~-]*(?::[0-9]*)?(?=[/?#]|\Z)"
_URI = re.compile(rf"[A-Za-z][A-Za-z0-9+.-]*:(?:{_HOST}|(?!//)){_URI_TEXT}(?:#{_URI_TEXT})?", re.ASCII)
_HEX = re.compile("[0-9a-fA-F]+")


class Role(StrEnum):
    """How a model or dataset was used to make or to evaluate another."""

    BASE = "base"
    PART = "part"
    TEACHER = "teacher"
    UNSTATED = "not-stated"
    GENERATOR = "generator"
    EVALUATOR = "evaluator"
    TRAINING_DATA = "training-data"
    TEST_DATA = "test-data"
    SOURCE_DATA = "source-data"


class Input(NamedTuple):
    """An item's direct input. ``relation`` is that to a base model, such as ``merge``, if the item states one."""

    role: Role
    item: Item
    relation: str | None = None


class Metric(NamedTuple):
    """The result of an evaluation, with the name of its dataset."""

    name: str
    value: str
    dataset: str


@dataclass(eq=False, slots=True, kw_only=True)
class Item:
    """A model or dataset in an SBOM.

    Attributes:
        label: Its identifier within the document.
        licence: An SPDX expression of all licences that are declared for it; None if that is unknown.
        uri: Its package URL or address.
        digests: Its digests in hexadecimal, by algorithm.
        attested: Its attestation, if the SBOM describes it in full. Other items are only cited.
        release: Its release.
        properties: Its state, its place in the log, and whatever else the formats have no field for.
        has_known_inputs: Whether anybody has declared what it was made from.
    """

    label: str
    is_dataset: bool
    name: str
    version: str | None
    licence: str | None
    uri: str | None
    digests: Mapping[str, str]
    attested: Model | Dataset | None
    release: Release | None
    files: Sequence[File]
    properties: Properties
    has_known_inputs: bool
    inputs: list[Input] = field(default_factory=list, repr=False)

    def list_inputs(self, *roles: Role) -> list[Item]:
        """Return the distinct inputs that have one of these roles."""
        return list(dict.fromkeys(each.item for each in self.inputs if each.role in roles))


@dataclass(frozen=True, slots=True)
class Sbom:
    """A model, the other items of its lineage, its evaluations, and the ``properties`` of the log that was read."""

    model: Item
    others: Sequence[Item]
    metrics: Sequence[Metric]
    properties: Properties

    @property
    def identity(self) -> bytes:
        """A hash of the contents, so that a document whose states have changed is another document."""
        items = [self.model, *self.others]
        edges = [(item.label, role, source.label) for item in items for role, source, _ in item.inputs]
        return sha256(repr((items, edges, self.metrics, self.properties)).encode()).digest()

    def list_roles(self) -> dict[Item, list[Role]]:
        """Return each item's distinct roles, anywhere in the lineage."""
        roles: dict[Item, list[Role]] = {item: [] for item in (self.model, *self.others)}
        for item in (self.model, *self.others):
            for role, source, _ in item.inputs:
                if role not in roles[source]:
                    roles[source].append(role)
        return roles


def is_uri(text: str) -> bool:
    """Return whether a validator accepts a text as a URI. An attestation's URI can have any visible characters."""
    return _URI.fullmatch(text) is not None


def select_hashes(digests: Mapping[str, str], algorithms: Mapping[str, str]) -> dict[str, str]:
    """Return the well-formed digests of the algorithms that a format has a name for."""
    return {
        name: value
        for name, value in digests.items()
        if name in algorithms and len(value) == DIGEST_HEX.get(name) and _HEX.fullmatch(value)
    }

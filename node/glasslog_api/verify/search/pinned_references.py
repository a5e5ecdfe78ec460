"""Write and read the references that a pin records, with which a commit is judged before any download (PN9)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from glasslog.predicates._source_names import read_sources
from glasslog.predicates.field_types import Resource
from glasslog.predicates.pin import HUB_PREFIX, Pin
from glasslog_api.verify.rules.references import REFERENCES_MAX
from glasslog_artifacts.weights.loader_references import LoaderReference

_NAME = "loader reference"
_FILE, _FIELD, _WEIGHTS, _OTHER_SOURCES = "file", "field", "weights", "otherSources"
_UNRECORDED_PATH = "(a path)"


class PinnedReference(NamedTuple):
    """A reference in a pinned file, with the other names that its repository had at the time of the pin."""

    reference: LoaderReference
    other_names: Sequence[str]


def cite_reference(reference: LoaderReference, other_sources: Sequence[str]) -> Resource:
    """Return the item of a pin's ``evidence`` for a reference. A path may be private, so it is left out."""
    annotations = {_FILE: reference.file, _FIELD: reference.field, _WEIGHTS: reference.is_model}
    others = {_OTHER_SOURCES: list(other_sources)} if other_sources else {}
    return Resource(name=_NAME, uri=reference.address, annotations={**annotations, **others})


def list_pinned_references(pin: Pin) -> Iterator[PinnedReference]:
    """Yield the references that a pin records. The annotations may hold any JSON values."""
    for item in [each for each in pin.evidence if each.name == _NAME][:REFERENCES_MAX]:
        fields = item.annotations or {}
        file, field = fields.get(_FILE), fields.get(_FIELD)
        if isinstance(file, str) and isinstance(field, str):
            value = _UNRECORDED_PATH if item.uri is None else item.uri.removeprefix(HUB_PREFIX).partition("@")[0]
            names = [source.removeprefix(HUB_PREFIX) for source in read_sources(fields.get(_OTHER_SOURCES))]
            yield PinnedReference(LoaderReference(file, field, value, item.uri, fields.get(_WEIGHTS) is True), names)

"""The table of reading versions: every rule that decides which tensors of some files are the model (K23).

A logged content root can be recomputed only with the rules that produced it, so a released version never changes. To
add or correct a rule, add a row with ``dataclasses.replace``, and give it new functions for whatever differs. A check
that refuses an unsafe download is not such a rule, and applies to all versions.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from glasslog.predicates.model import DEFAULT_READING
from glasslog_artifacts.files.file_listing import Place
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_file_grouping import (
    match_shard_1,
    match_shard_2,
    set_aside,
    take_weights,
)
from glasslog_artifacts.weights.model_files import HashedFile
from glasslog_artifacts.weights.model_selection import (
    Selection,
    SelectionByName,
    SelectionByOffsets,
    SelectionRules,
    drop_bookkeeping,
    drop_unnamed,
)
from glasslog_artifacts.weights.readers.dispatch import FORMATS_2, FORMATS_3, Formats
from glasslog_artifacts.weights.unread_weights import find_parts, list_gaps, list_gaps_3, may_be_weights

_EXPORT_NAMES = re.compile(
    r"(?P<framework>tf|flax|rust)_model\.(?:h5|msgpack|ot)|diffusion_flax_model\.msgpack"
    r"|consolidated\.(?:pth|safetensors)|openvino_\w+\.(?:bin|xml)"
    r"|(?P<stem>.+)\.(?P<suffix>gguf|llamafile|onnx|ort|tflite|mlmodel|mlpackage)",
    re.DOTALL,
)


@dataclass(frozen=True, eq=False)
class ReadingVersion(SelectionRules):
    """One version of the rules for reading a model: those of the selection, and the following.

    Attributes:
        number: The value of an attestation's ``reading`` field.
        drop_non_weights: Returns a file whose model has only the tensors that count, for example no bookkeeping.
        selection: Chooses the model among the files.
        may_be_weights: Tests whether a file's name suggests weights.
        export_names: The names of exported models. They count as weights files too.
    """

    number: int
    drop_non_weights: Callable[[HashedFile], HashedFile]
    selection: type[Selection]
    may_be_weights: Callable[[str, Formats], bool]
    export_names: re.Pattern[str]

    def prepare_selection(
        self,
        location: Location,
        places: Mapping[str, Place],
        files: Iterable[HashedFile],
        main: str | None,
        weights: str | None = None,
    ) -> Selection:
        """Return the selection among files that were read with ``formats``; raises as ``take_weights``."""
        kept = set_aside([self.drop_non_weights(file) for file in files], main, self.formats)
        return self.selection(location, places, kept if weights is None else take_weights(kept, weights), self)


VERSION_2 = ReadingVersion(
    number=2,
    formats=FORMATS_2,
    drop_non_weights=drop_bookkeeping,
    match_shard=match_shard_2,
    selection=Selection,
    find_parts=find_parts,
    list_gaps=list_gaps,
    may_be_weights=may_be_weights,
    export_names=_EXPORT_NAMES,
)
# Version 1 shares the readers of version 2, and ignores their `Hints`. One pass over the files gives both roots.
VERSION_1 = replace(
    VERSION_2, number=1, drop_non_weights=drop_unnamed, match_shard=match_shard_1, selection=SelectionByName
)
VERSION_3 = replace(VERSION_2, number=3, formats=FORMATS_3, selection=SelectionByOffsets, list_gaps=list_gaps_3)

VERSIONS: dict[int, ReadingVersion] = {version.number: version for version in (VERSION_1, VERSION_2, VERSION_3)}


def list_versions() -> list[ReadingVersion]:
    """Return the versions under which a log may know some files, oldest first. Version 2 covers version 1."""
    return [VERSIONS[number] for number in sorted(VERSIONS) if number >= DEFAULT_READING]


def newest_version() -> ReadingVersion:
    """Return the version with which new attestations are made."""
    return VERSIONS[max(VERSIONS)]


def find_attested_version(reading: int | None) -> ReadingVersion | None:
    """Return the version for an attestation's ``reading`` field; None if only a later glasslog knows it.

    A root of version 1 may cover only a side file, so it is always judged through version 2, which knows when.
    """
    return VERSIONS.get(max(reading or 0, DEFAULT_READING))


def is_weights(name: str) -> bool:
    """Return whether a file's name indicates weights, in any format that this glasslog knows."""
    return newest_version().formats.is_weights(name)

"""Read the Croissant description that accompanies a dataset: the files that it lists (D10), and its facts (D9)."""

from __future__ import annotations

from pathlib import Path

from glasslog.errors import DecodeError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.schema import list_members
from glasslog_artifacts.datasets.croissant import Croissant
from glasslog_artifacts.datasets.facts import Facts
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import quote
from glasslog_lab.formats.croissant import import_croissant, read_description
from glasslog_lab.formats.import_result import Reference

_BYTES_MAX = 16 << 20
_PATTERNS_MAX = 1_000


def open_croissant(path: Path) -> Croissant:
    """Read a description from a file; raises as ``read_croissant``, FILE-01 or FILE-09."""
    return read_croissant(path, read_small(path, _BYTES_MAX))


def read_croissant(path: Path, data: bytes) -> Croissant:
    """Parse the bytes of a description; raises OperatingError DATA-24 for too many patterns, or IMPORT-nn."""
    read = read_description(data, quote(path.name))
    if sum(len(entry.includes) + len(entry.excludes) for entry in read.sets) > _PATTERNS_MAX:
        refuse("DATA-24", f"{quote(path.name)} has more than {_PATTERNS_MAX} patterns of file names")
    return Croissant(path, data, read.files, read.sets)


def read_croissant_facts(croissant: Croissant) -> tuple[Facts, list[str]]:
    """Return the facts in a Croissant description, and notes on values that an attestation cannot carry.

    Raises:
        OperatingError: IMPORT-nn the description cannot be read.
    """
    imported = import_croissant(croissant.data, quote(croissant.path.name))
    notes, found = list(imported.notes), Facts()
    for dataset in imported.datasets[:1]:
        fields: Facts = {
            "name": dataset.name,
            "version": dataset.version,
            "description": dataset.description,
            "license": dataset.license,
            "identifier": dataset.uri,
            "languages": list(dataset.languages),
            "derivedFrom": [*map(_as_resource, dataset.derived_from)],
        }
        for field in list_members(Dataset):
            if not (value := fields.get(field.name)):
                continue
            try:
                field.kind.load(value, field.name)
            except DecodeError:
                notes.append(
                    f"{field.name} {quote(str(value))} is omitted, because it is not a valid value in an attestation"
                )
            else:
                found[field.name] = value
    return found, notes


def _as_resource(reference: Reference) -> Facts:
    members = {"name": reference.name, "uri": reference.uri, "digest": dict(reference.digests) or None}
    return {name: value for name, value in members.items() if value is not None}

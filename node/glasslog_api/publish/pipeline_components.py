"""Find the components of a diffusers pipeline that are releases of their own."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.weights.tensors import content_root
from glasslog_api.parts.declared_parents import PIPELINE_INDEX, DeclaredParent, read_optional_file
from glasslog_api.publish.model_citation import find_proof
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.parent_resolution import Parent, ParentResolver, Role
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

_AUTHORS_NAMED = 5


def list_components(measured: ModelMeasurement) -> dict[str, bytes]:
    """Return the content root that each component of a pipeline has by itself; nothing for any other model."""
    if measured.main != PIPELINE_INDEX:
        return {}
    roots = dict[str, bytes]()
    for name in dict.fromkeys(file.partition("/")[0] for file in measured.model_files if "/" in file):
        prefix = f"{name}."
        own = [tensor for tensor in measured.tensors if tensor.name.startswith(prefix)]
        if own:
            roots[name] = content_root([replace(tensor, name=tensor.name.removeprefix(prefix)) for tensor in own])
    return roots


def find_released_component(
    pipeline: Location, name: str, root: bytes, resolver: ParentResolver, option: str
) -> Parent | None:
    """Return a component as a parent, if the log has a release of its weights. ``option`` cites a parent.

    Its author is cited only if a proof file names that author. Otherwise anybody could release a popular component, be
    cited by every pipeline, and stop them all with a withdrawal.
    """
    own = resolver.own
    authors = _list_releasers(root, own)
    if not authors:
        return None
    parent = Parent(Resource(digest={TENSORS: root}), role=Role.COMPONENT)
    for source in _list_sources(pipeline, name):
        if find_proof(source, root)[0] is None:
            continue
        with_proof = resolver.add_proof(replace(parent, location=source))
        if with_proof.proved is not None:
            return with_proof
    if own.author in authors:  # a reference by content root binds to the author's own attestation (Q6)
        resolver.on_note(f"The component {quote(name)} is your own release, and is cited as a parent.")
        return parent
    resolver.on_note(
        f"The component {quote(name)} has the weights of a release by {_list_places(root, authors, own)}. No proof file"
        " says whose you used, so it is cited by content root, and a withdrawal gives your users only a note."
        f" To cite its author, give {option} that log index or the component's download."
    )
    return parent


def _list_releasers(root: bytes, own: OwnEntries) -> list[str]:
    if own.lookup is None:
        return []
    releases = own.find([root], [Release])
    with suppress(OperatingError):  # too many attestations of others must not stop a publication
        releases += own.lookup.find([root], types=[Release], subjects_only=True)
    return list(dict.fromkeys(entry.author for entry in releases if root in entry.digests(TENSORS)))


def _list_places(root: bytes, authors: list[str], own: OwnEntries) -> str:
    """Return some authors, each with the log index of its first model attestation of these weights."""
    assert own.lookup is not None, "the authors were found in the log"
    indices = dict[str, int]()
    with suppress(OperatingError):  # as above
        for entry in own.lookup.find([root], types=[Model], subjects_only=True):
            indices.setdefault(entry.author, entry.index)
    named = authors[:_AUTHORS_NAMED]
    return ", ".join(f"{author} (log index {indices[author]})" if author in indices else author for author in named)


def _list_sources(pipeline: Location, name: str) -> Iterator[Location]:
    """Yield the places that may have a component's proof file: its folder, and where diffusers loaded it from."""
    if pipeline.path is not None:
        yield resolve(pipeline.path / name)
    try:
        origin = json.loads(read_optional_file(pipeline, f"{name}/config.json") or b"{}").get("_name_or_path")
    except AttributeError, RecursionError, ValueError:
        return
    if not isinstance(origin, str) or not origin:
        return
    with suppress(OperatingError, OSError, ValueError):  # it may be gone
        if Path(origin).is_dir():
            yield resolve(Path(origin))
        elif (address := DeclaredParent(name, origin).address) is not None:
            yield resolve(address, choose=lambda _names, _cached: [])  # this downloads only the proof file

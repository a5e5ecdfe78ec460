"""List the files that belong to a model, given its folder or one of its files (K8)."""

from __future__ import annotations

from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import Skip, Where, as_location
from glasslog_artifacts.weights.model_file_grouping import is_index, name_shard_set, read_index
from glasslog_artifacts.weights.model_files import (
    find_beside,
    list_files,
    list_siblings,
    open_file,
)
from glasslog_artifacts.weights.reading_versions import ReadingVersion


def list_model(
    where: Where, version: ReadingVersion, *, follow: bool = False, as_files: bool = False, skip: Skip | None = None
) -> dict[str, Place]:
    """Return a model's files by name, including the shards of an index and the external data of an ONNX file.

    For a numbered shard, the other shards are included unless ``as_files`` is true.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, WEIGHTS-nn.
    """
    path = as_location(where)
    listed = list_files(path, follow=follow, skip=skip)
    if len(listed) > 1 or path.is_folder:
        return listed
    [(name, place)] = listed.items()
    if is_index(name):
        with open_file(name, place) as file:
            named = sorted(set(read_index(name, file).values()))
        return listed | find_beside(path, dict.fromkeys(named, name), follow=follow)
    if name.lower().endswith(".onnx"):
        beside = dict[str, "Place"]()

        def find_other(other: str) -> int:
            if other not in beside:
                beside.update(find_beside(path, {other: name}, follow=follow))
            return find_size(beside[other])

        with open_file(name, place) as file:
            version.formats.read_container(name, file, find_other)
        return listed | dict(sorted(beside.items()))
    if not as_files and name == ".metadata":
        shards = [other for other in list_siblings(path) if other.endswith(".distcp")]
        return listed | find_beside(path, dict.fromkeys(sorted(shards), name), follow=follow)
    if not as_files and version.formats.is_weights(name) and (part := version.match_shard(name)):
        others = list_siblings(path)
        named = [
            sibling
            for sibling in others
            if (other := version.match_shard(sibling)) and name_shard_set(other) == name_shard_set(part)
        ]
        found = listed | find_beside(path, dict.fromkeys(named, name), follow=follow)
        return dict(sorted(found.items(), key=lambda item: item[0].encode()))
    return listed

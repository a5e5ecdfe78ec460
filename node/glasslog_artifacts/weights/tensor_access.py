"""Look up a model's tensors by name, and stream their bytes or decoded values."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.file_names import UnicodeNames, split_suffix
from glasslog_artifacts.files.file_listing import FileKey, Place, find_size
from glasslog_artifacts.files.locations import Location, Skip, Where, as_location
from glasslog_artifacts.weights.model_file_grouping import is_index, read_index
from glasslog_artifacts.weights.model_files import HashedFile, HashedTensor, open_file
from glasslog_artifacts.weights.model_listing import list_model
from glasslog_artifacts.weights.readers.dispatch import read_tensor_bytes
from glasslog_artifacts.weights.readers.tensor_layout import TensorLocation
from glasslog_artifacts.weights.reading_versions import VERSIONS, ReadingVersion, list_versions
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.weights.dequantize import Array

_ELEMENTS = 1 << 18
_TEXTS = frozenset({".json", ".jsonl", ".txt", ".md", ".py", ".jinja", ".yaml"})


class StoredTensor(NamedTuple):
    """A tensor in a model's files, which can be read on demand."""

    placed: TensorLocation
    find_place: Callable[[str], Place]

    def read_bytes(self) -> Iterator[bytes]:
        """Yield the tensor's canonical bytes; raises OperatingError FILE-nn or LOCATION-nn."""
        source = self.placed.source
        with open_file(source.file, self.find_place(source.file)) as file:
            yield from read_tensor_bytes(source, file, lambda name: open_file(name, self.find_place(name)))

    def read_numbers(self) -> Iterator[Array]:
        """Yield the elements in order, in equal batches for every dtype in ``PACKINGS``; raises as ``read_bytes``."""
        import numpy as np

        from glasslog_artifacts.weights.dequantize import PACKINGS, read_numbers

        packing, rest = PACKINGS[self.placed.dtype], bytearray()
        whole = _ELEMENTS // packing.count * packing.size
        for piece in self.read_bytes():
            rest += piece
            while len(rest) >= whole:
                yield read_numbers(np.frombuffer(bytes(rest[:whole]), np.uint8), self.placed.dtype)
                del rest[:whole]
        if rest:
            yield read_numbers(np.frombuffer(bytes(rest), np.uint8), self.placed.dtype)


def find_tensors(
    path: Where, *, main: str | None = None, follow: bool = False, skip: Skip | None = None, reading: int | None = None
) -> Mapping[str, StoredTensor]:
    """Return the model's tensors at ``path`` by name, without digesting them. The options are as for ``measure``.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, TENSOR-nn, WEIGHTS-nn.
    """
    location = as_location(path)
    *older, last = list_versions() if reading is None else [VERSIONS[reading]]
    for version in older:
        with suppress(OperatingError):
            if found := _find_tensors(location, version, main, skip, follow=follow):
                return found
    return _find_tensors(location, last, main, skip, follow=follow)


def _find_tensors(
    location: Location, version: ReadingVersion, main: str | None, skip: Skip | None, *, follow: bool
) -> Mapping[str, StoredTensor]:
    places = list_model(location, version, follow=follow, skip=skip)
    spellings = UnicodeNames(places)

    def find_place(name: str) -> Place:
        return places.get(spellings.find(name)) or refuse("WEIGHTS-52", f"names {quote(name)}, which is not there")

    files, placed = list[HashedFile](), list[TensorLocation]()
    for name, place in places.items():
        # Opening an object costs a request.
        if location.objects is not None and split_suffix(name)[1] in _TEXTS and not is_index(name):
            files.append(HashedFile(name, FileKey(0, 0, find_size(place), 0, 0), None, None))
            continue
        with open_file(name, place) as file:
            container = version.formats.read_container(
                name,
                file,
                lambda other: find_size(find_place(other)),
                lambda other: open_file(other, find_place(other)),
            )
            index = read_index(name, file) if is_index(name) else None
        tensors = list[HashedTensor]()
        for tensor in () if container is None else container.tensors:
            # An index takes the digest's place, to find the tensor again under its final name.
            number = len(placed).to_bytes(32)
            tensors.append(HashedTensor(Tensor(tensor.name, tensor.dtype, tensor.shape, number), tensor.owner))
            placed.append(tensor)
        listed = HashedFile(name, file.key, None, None, tensors=tuple(tensors), index=index)
        if container is not None:
            listed = replace(
                listed, format=container.format or None, metadata=container.metadata, hints=container.hints
            )
        files.append(listed)
    selection = version.prepare_selection(location, places, files, main)
    model = replace(selection, has_digests=False).choose(main)
    return {
        tensor.name: StoredTensor(replace(placed[int.from_bytes(tensor.content)], name=tensor.name), find_place)
        for tensor in model.tensors
    }

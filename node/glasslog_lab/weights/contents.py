"""The tensors of weights at hand, and their numbers, piece by piece."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from glasslog.tensors import Tensor
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.names import Spellings
from glasslog_lab.weights.containers import read_container
from glasslog_lab.weights.files import HashedFile, HashedTensor, find_size, open_file
from glasslog_lab.weights.joining import is_index, list_model, set_aside
from glasslog_lab.weights.layout import Owner, Placed
from glasslog_lab.weights.sources import read_source

if TYPE_CHECKING:
    from glasslog_lab.weights.numbers import Array

_ELEMENTS = 1 << 18


class Held(NamedTuple):
    """A tensor, and the file that its bytes are in."""

    placed: Placed
    place: str

    def read_numbers(self) -> Iterator[Array]:
        """Yield the numbers in order, as many at once whatever their type, which is one of ``PACKINGS``. Needs NumPy.

        Raises:
            OperatingError: FILE-nn, the file cannot be read, or changed meanwhile.
        """
        import numpy as np

        from glasslog_lab.weights.numbers import PACKINGS, read_numbers

        packing, rest = PACKINGS[self.placed.dtype], bytearray()
        whole = _ELEMENTS // packing.count * packing.size
        with open_file(self.placed.source.file, self.place) as file:
            for piece in read_source(self.placed.source, file):
                rest += piece
                while len(rest) >= whole:
                    yield read_numbers(np.frombuffer(bytes(rest[:whole]), np.uint8), self.placed.dtype)
                    del rest[:whole]
        if rest:
            yield read_numbers(np.frombuffer(bytes(rest), np.uint8), self.placed.dtype)


def find_tensors(path: Path, *, main: str | None = None, follow: bool = False) -> Mapping[str, Held]:
    """Return the model's tensors at ``path`` by name; ``main`` as for ``measure``.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, TENSOR-nn, WEIGHTS-nn.
    """
    places = list_model(path, follow=follow)
    spellings = Spellings(places)

    def find_place(name: str) -> str:
        return places.get(spellings.find(name)) or refuse("WEIGHTS-52", f"names {quote(name)}, which is not there")

    files, held = list[HashedFile](), dict[str, list[Held]]()
    for name in places if main is None or is_index(main) else [main] if main in places else []:
        with open_file(name, places[name]) as file:
            container = read_container(name, file, lambda other: find_size(find_place(other)))
        mine = [one for one in (() if container is None else container.tensors) if one.owner is Owner.MODEL]
        held[name] = [Held(one, find_place(one.source.file)) for one in mine]
        tensors = tuple([HashedTensor(Tensor(one.name, one.dtype, one.shape, b""), one.owner) for one in mine])
        form = None if container is None else container.format
        files.append(HashedFile(name, file.key, None, None, format=form, tensors=tensors))
    found = dict[str, Held]()
    for name in [file.name for file in set_aside(files, main) if file.format is not None]:  # no copies beside it
        for one in held[name]:
            found.setdefault(one.placed.name, one)
    return found

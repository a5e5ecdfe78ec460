"""The tensors of weights at hand, and their numbers, piece by piece."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from glasslog.tensors import Tensor
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.locations import Skip, Where, as_location
from glasslog_lab.names import Spellings
from glasslog_lab.walking import Place, find_size
from glasslog_lab.weights.containers import is_looked_into, read_container
from glasslog_lab.weights.files import HashedFile, HashedTensor, open_file
from glasslog_lab.weights.joining import find_main, is_index, list_model, read_index, set_aside
from glasslog_lab.weights.layout import Owner, Placed
from glasslog_lab.weights.sources import read_source

if TYPE_CHECKING:
    from glasslog_lab.weights.numbers import Array

_ELEMENTS = 1 << 18


class Held(NamedTuple):
    """A tensor, and the file that its bytes are in."""

    placed: Placed
    place: Place

    def read_bytes(self) -> Iterator[bytes]:
        """Yield the tensor's canonical bytes in pieces.

        Raises:
            OperatingError: FILE-nn, LOCATION-nn: the file cannot be read, or changed meanwhile.
        """
        with open_file(self.placed.source.file, self.place) as file:
            yield from read_source(self.placed.source, file)

    def read_numbers(self) -> Iterator[Array]:
        """Yield the numbers in order, as many at once whatever their type, which is one of ``PACKINGS``. Needs NumPy.

        Raises:
            OperatingError: FILE-nn, the file cannot be read, or changed meanwhile.
        """
        import numpy as np

        from glasslog_lab.weights.numbers import PACKINGS, read_numbers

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
    path: Where, *, main: str | None = None, follow: bool = False, skip: Skip | None = None
) -> Mapping[str, Held]:
    """Return the model's tensors at ``path`` by name; ``main`` and ``skip`` as for ``measure``.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, TENSOR-nn, WEIGHTS-nn.
    """
    location = as_location(path)
    places = list_model(location, follow=follow, skip=skip)
    spellings = Spellings(places)

    def find_place(name: str) -> Place:
        return places.get(spellings.find(name)) or refuse("WEIGHTS-52", f"names {quote(name)}, which is not there")

    files, held = list[HashedFile](), dict[str, list[Held]]()
    # Opening an object costs a request, so only those that can hold tensors are opened.
    names = [name for name in places if location.objects is None or is_looked_into(name)]
    if (main := main or find_main(location, places)) is not None:
        names = [main] if main in places else []
        if names and is_index(main):
            with open_file(main, places[main]) as file:
                names = sorted({spellings.find(shard) for shard in read_index(main, file).values()} & places.keys())
    for name in names:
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

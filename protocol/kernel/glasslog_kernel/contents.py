"""The keys of records that are whole files, or samples of such (specs/datasets.md, D2 and D15)."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Collection, Sequence
from itertools import chain
from typing import NamedTuple

from glasslog_kernel.boundary import call, pack, unpack_numbers
from glasslog_kernel.normal import describe_unicode


class KeyedContents(NamedTuple):
    """The keys of all records but those ``left`` to Python; ``unlike``: the first record of each shape, of all."""

    exact: bytes
    normal: bytes
    left: list[int]
    unlike: list[int]


def key_contents(
    contents: Sequence[bytes],
    samples: Sequence[Collection[str]] | None,
    secret: bytes,
    normal_fields: Sequence[str] | None,
    shapes: int,
    unassigned: Callable[[int], bool] | None = None,
) -> KeyedContents:
    """Return the keys of files; with ``samples``, which has the names of their parts, of the samples that they are.

    Without ``normal_fields`` no normal forms are made. An empty ``secret`` blinds nothing. At most so many ``shapes``
    are told apart. ``unassigned`` as in ``describe_unicode``.
    """
    sizes, counts = (array("Q", map(len, some)).tobytes() for some in (contents, samples or ()))
    names = "\0".join(chain.from_iterable(samples or ())).encode()
    unicode = b"" if normal_fields is None else describe_unicode(unassigned)
    fields = pack(name.encode(errors="surrogatepass") for name in normal_fields or ())
    parts = call("key_contents", b"".join(contents), sizes, names, counts, secret, unicode, fields, shapes)
    return KeyedContents(parts[0], parts[1], unpack_numbers(parts[2]), unpack_numbers(parts[3]))

"""Compute the keys of records that are whole files or WebDataset samples (specs/protocol/datasets.md, D2 and D15)."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Collection, Sequence
from itertools import chain
from typing import NamedTuple

from glasslog_kernel.boundary import call, pack, unpack_numbers
from glasslog_kernel.text_normalization import describe_unicode


class KeyedContents(NamedTuple):
    """The record keys (hashes) of files, except those ``left`` for the Python fallback.

    ``unlike`` indexes the first record of each distinct structure.
    """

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
    """Return the keys of files or, if ``samples`` lists part names, of the samples that the files form.

    If ``normal_fields`` is None, no normal forms are computed. An empty ``secret`` turns blinding off. At most
    ``shapes`` record shapes are reported. ``unassigned`` is as in ``describe_unicode``.
    """
    sizes, counts = (array("Q", map(len, items)).tobytes() for items in (contents, samples or ()))
    names = "\0".join(chain.from_iterable(samples or ())).encode()
    unicode = b"" if normal_fields is None else describe_unicode(unassigned)
    fields = pack(name.encode(errors="surrogatepass") for name in normal_fields or ())
    parts = call("key_contents", b"".join(contents), sizes, names, counts, secret, unicode, fields, shapes)
    return KeyedContents(parts[0], parts[1], unpack_numbers(parts[2]), unpack_numbers(parts[3]))

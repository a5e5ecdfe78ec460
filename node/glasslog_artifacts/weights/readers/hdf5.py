"""Locate the weights in an HDF5 file of Keras or h5py, with or without optimizer state, or in a ``.keras`` archive.

Links are followed from the root group, through symbol tables, object headers, and the heaps of large ordered groups.
Chunked, compressed or external data is not read; such a file is identified by its bytes alone. A tensor's name is its
path, joined by slashes as in Keras (K4). Sources: the HDF5 File Format Specification 3.0, and the files that Keras 2
and 3 write.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import NamedTuple

from glasslog_artifacts.weights.readers.dtypes import BITS, SWAP, byte_count
from glasslog_artifacts.weights.readers.hdf5_structures import (
    BAD,
    NAME_BYTES_MAX,
    NOWHERE,
    Kind,
    LinkHeap,
    MetadataReader,
    UnreadError,
    read_link,
    read_shape,
    read_type,
)
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    TENSORS_MAX,
    Container,
    Owner,
    Span,
    StridedBytes,
    TensorBytes,
    TensorLocation,
    check_shape,
    list_strides,
)
from glasslog_artifacts.weights.readers.zip_archive import STORED, read_directory
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

SIGNATURE = b"\x89HDF\r\n\x1a\n"
WEIGHTS_NAME = "model.weights.h5"  # the entry of a ``.keras`` archive
_MODEL = "model_weights"  # the group that ``Model.save`` uses and ``save_weights`` does not
_TRAINING = frozenset({"optimizer_weights", "optimizer", "compile_metrics", "metrics", "loss_tracker"})
_DEPTH_MAX = 64
_MESSAGES_MAX = 65_536  # of one object
_OBJECTS_MAX = 4 * TENSORS_MAX
_DATASPACE, _LINK_INFO, _DATATYPE, _LINK, _EXTERNAL, _LAYOUT = 0x01, 0x02, 0x03, 0x06, 0x07, 0x08
_FILTERS, _ATTRIBUTE, _CONTINUATION, _SYMBOLS = 0x0B, 0x0C, 0x10, 0x11


class _Message(NamedTuple):
    kind: int
    shared: bool
    at: int  # in the file
    data: bytes


def read_hdf5(name: str, window: Window) -> Container | None:
    """Return the tensors of an HDF5 file or ``.keras`` archive; None if their storage layout is not supported.

    Raises:
        OperatingError: WEIGHTS-70 not HDF5 or truncated, WEIGHTS-71 inconsistent, WEIGHTS-15 too large; WEIGHTS-20 to
            WEIGHTS-24 for the archive.
    """
    begin, end = 0, window.size
    if window.read_at(0, 4) == b"PK\x03\x04":
        member = read_directory(window).get(WEIGHTS_NAME)
        if member is None or member.method != STORED:
            return None
        begin, end = member.begin, member.end
    parts = MetadataReader(window, begin, end)
    try:
        return Container("hdf5", tuple(_walk(name, parts, _find_root(parts))))
    except UnreadError:
        return None
    except (IndexError, struct.error) as error:
        raise OperatingError(BAD, "has a truncated header message") from error


def _find_root(parts: MetadataReader) -> int:
    """Return the offset of the root group's header."""
    head = parts.read(0, 16)
    if head[:8] != SIGNATURE:
        if any(parts.size > at + 8 and parts.read(at, 8) == SIGNATURE for at in (512, 1024, 2048)):
            raise UnreadError  # a user block precedes the superblock
        refuse("WEIGHTS-70", "does not begin with the HDF5 signature")
    version = head[8]
    if version in (0, 1):
        sizes, base = head[13:15], 24 if version == 0 else 28
        first, _, ends = struct.unpack("<3Q", parts.read(base, 24))
        root = parts.number(base + 40)
    elif version in (2, 3):
        sizes = head[9:11]
        first, _, ends, root = struct.unpack("<4Q", parts.read(12, 32))
    else:
        raise UnreadError
    if sizes != b"\x08\x08" or first:
        raise UnreadError
    if ends > parts.size:
        refuse("WEIGHTS-70", f"ends early: it states {ends} bytes and has {parts.size}")
    return root


def _walk(name: str, parts: MetadataReader, root: int) -> Iterator[TensorLocation]:
    waiting: list[tuple[tuple[str, ...], int, frozenset[int]]] = [((), root, frozenset())]
    found = 1
    while waiting:
        path, at, above = waiting.pop()
        if at in above or len(path) > _DEPTH_MAX:
            raise UnreadError  # a cycle of groups
        messages = list(_read_messages(parts, at))
        if any(message.kind == _LAYOUT for message in messages):
            if (tensor := _read_dataset(name, parts, path, messages)) is not None:
                yield tensor
        else:
            inside = above | {at}
            for link, there in _list_links(parts, messages):
                waiting.append(((*path, link), there, inside))
                found += 1
                if found > _OBJECTS_MAX:
                    refuse("WEIGHTS-15", f"holds more than {_OBJECTS_MAX} groups and datasets")


def _read_messages(parts: MetadataReader, at: int) -> Iterator[_Message]:
    """Yield the messages of an object's header, in either of its two forms."""
    head = parts.read(at, 16)
    second = head[:4] == b"OHDR"
    if second:
        flags, start = head[5], at + 6 + (16 if head[5] & 0x20 else 0) + (4 if head[5] & 0x10 else 0)
        width = 1 << (flags & 3)
        blocks = [(start + width, parts.number(start, width))]
    elif head[0] == 1:
        flags = 0
        blocks = [(at + 16, int.from_bytes(head[8:12], "little"))]
    else:
        refuse(BAD, f"has no object at byte {at}, where a link points")
    front = (4 + (2 if flags & 4 else 0)) if second else 8
    count = 0
    while blocks:
        begin, size = blocks.pop(0)
        block, here = parts.read(begin, size), 0
        while here + front <= size:
            kind = block[here] if second else int.from_bytes(block[here : here + 2], "little")
            length = int.from_bytes(block[here + 1 : here + 3] if second else block[here + 2 : here + 4], "little")
            shared = bool(block[here + (3 if second else 4)] & 2)
            data = block[here + front : here + front + length]
            count += 1
            if len(data) < length or count > _MESSAGES_MAX:
                refuse(BAD, f"the object at byte {at} has a truncated header message, or too many messages")
            if kind == _CONTINUATION:
                there, more = struct.unpack("<2Q", data[:16].ljust(16, b"\0"))
                blocks.append((there + 4, max(more - 8, 0)) if second else (there, more))  # between OCHK and a checksum
            else:
                yield _Message(kind, shared, begin + here + front, data)
            here += front + length


def _list_links(parts: MetadataReader, messages: list[_Message]) -> Iterator[tuple[str, int]]:
    """Yield the name and offset of each object in a group."""
    for message in messages:
        if message.kind == _SYMBOLS:
            yield from _read_symbols(parts, *struct.unpack("<2Q", message.data[:16].ljust(16, b"\0")))
        elif message.kind == _LINK:
            yield read_link(message.data)
        elif message.kind == _LINK_INFO:
            start = 2 + (8 if message.data[1] & 1 else 0)
            heap, index = struct.unpack("<2Q", message.data[start : start + 16].ljust(16, b"\0"))
            if heap != NOWHERE:
                yield from LinkHeap(parts, heap).list_links(index)


def _read_symbols(parts: MetadataReader, tree: int, heap: int) -> Iterator[tuple[str, int]]:
    """Yield the entries of a symbol table, whose nodes are in a B-tree and whose names are in a heap."""
    head = parts.expect(heap, b"HEAP", 32)
    size, _, names = struct.unpack("<3Q", head[8:32])
    texts = parts.read(names, size)
    waiting = [(tree, 64)]
    while waiting:
        at, depth = waiting.pop()
        head = parts.read(at, 8)
        if head[:4] == b"TREE" and head[5] < depth:
            used = int.from_bytes(head[6:8], "little")
            keys = parts.read(at + 24, 16 * used)
            waiting += [(int.from_bytes(keys[k + 8 : k + 16], "little"), head[5]) for k in range(0, 16 * used, 16)]
        elif head[:4] == b"SNOD":
            count = int.from_bytes(head[6:8], "little")
            entries = parts.read(at + 8, 40 * count)
            for k in range(0, 40 * count, 40):
                place, there, cached = struct.unpack("<2QI", entries[k : k + 20])
                if cached == 2:  # a soft link
                    raise UnreadError
                ends = texts.find(b"\0", place, place + NAME_BYTES_MAX)
                yield parts.text(texts[place : max(ends, place)]), there
        else:
            refuse(BAD, f"has no node of a group at byte {at}, where a link points")


def _read_dataset(
    name: str, parts: MetadataReader, path: tuple[str, ...], messages: list[_Message]
) -> TensorLocation | None:
    """Locate an HDF5 dataset; return None if it holds text or has a null dataspace."""
    kinds = {message.kind: message for message in messages}
    if not path or not {_DATASPACE, _DATATYPE} <= kinds.keys():
        refuse(BAD, f"the dataset {quote('/'.join(path))} has no name, type or shape")
    if kinds.keys() & {_FILTERS, _EXTERNAL} or kinds[_DATATYPE].shared or kinds[_DATASPACE].shared:
        raise UnreadError
    named = any(message.kind == _ATTRIBUTE and b"dtype\0" in message.data[:24] for message in messages)
    kind, shape = read_type(kinds[_DATATYPE].data, named=named), read_shape(kinds[_DATASPACE].data)
    if kind is None or shape is None:
        return None
    begin, length = _read_layout(kinds[_LAYOUT])
    needed = byte_count(kind[0], check_shape("/".join(path), shape, BAD))
    if needed and begin == NOWHERE:  # never written: all elements have the fill value
        raise UnreadError
    if length != needed:
        refuse(BAD, f"the dataset {quote('/'.join(path))} has {length} bytes, its shape needs {needed}")
    if needed and begin + length > parts.size:
        refuse("WEIGHTS-70", f"ends early: the dataset {quote('/'.join(path))} ends at byte {begin + length}")
    start = parts.begin + (begin if needed else 0)
    return _place(name, path, kind, shape, start, start + needed)


def _place(
    file: str, path: tuple[str, ...], kind: Kind, shape: tuple[int, ...], begin: int, end: int
) -> TensorLocation:
    (dtype, swapped), (top, *below) = kind, path
    source: TensorBytes = Span(file, begin, end)
    if swapped and end > begin:
        item = BITS[dtype] // 8
        source = StridedBytes(file, begin, end, item, shape, list_strides(shape), SWAP.get(dtype, item))
    name = "/".join(below if top == _MODEL and below else path)
    return TensorLocation(name, dtype, shape, source, Owner.OPTIMIZER if top in _TRAINING else Owner.MODEL)


def _read_layout(message: _Message) -> tuple[int, int]:
    """Return the offset and size of an HDF5 dataset's elements."""
    data = message.data.ljust(24, b"\0")
    version, kind = data[0], data[1]
    if version not in (3, 4) or kind not in (0, 1):
        raise UnreadError
    if kind == 0:  # compact: stored in the header
        return message.at + 4, int.from_bytes(data[2:4], "little")
    begin, length = struct.unpack("<2Q", data[2:18])
    return begin, length

"""Compute a tensor's BLAKE3 from summaries of its byte ranges, so that no rank needs all of it (custody.md, C8).

BLAKE3 is a binary tree over chunks of 1 KiB. A range's summary holds the chaining values of the largest subtrees that
lie inside the range, and the bytes of the chunks that it shares with its neighbours: under 4 KiB in all. Those bytes
are weights, so summaries are never written to a journal.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import TYPE_CHECKING

from blake3 import blake3

lazy from glasslog_lab.recorder._blake3_numpy import hash_subtrees, merge_subtrees  # a single rank needs no NumPy

if TYPE_CHECKING:
    from collections.abc import Buffer

_CHUNK, _VALUE, _CHECKSUM = 1024, 32, 8
_HEADER = struct.Struct("<3Q")  # the range's start and end, and the size of the whole


def summarize(data: Buffer, offset: int, total: int) -> bytes:
    """Return the summary of contiguous ``data``, which lies at byte ``offset`` of ``total`` bytes. It may be empty.

    Raises:
        ValueError: The range does not lie inside the whole.
    """
    view = memoryview(data)
    view = view.cast("B") if view.nbytes else memoryview(b"")  # memoryview cannot cast an empty shape
    end = offset + len(view)
    if offset < 0 or end > total:
        raise ValueError(f"bytes {offset} to {end} do not lie inside {total} bytes")
    if len(view) == total:
        body = blake3(view).digest()
    else:
        low, high = _find_whole_chunks(offset, end)
        inner = view[low - offset : high - offset]
        values = hash_subtrees(inner, low // _CHUNK) if inner else b""
        body = b"".join([view[: low - offset], values, view[high - offset :]])
    summary = _HEADER.pack(offset, end, total) + body
    return summary + blake3(summary).digest(_CHECKSUM)


def combine(summaries: Iterable[bytes], total: int) -> bytes:
    """Return the BLAKE3 of ``total`` bytes from the summaries of its ranges, in any order.

    Raises:
        ValueError: A summary is damaged, or the ranges do not cover each byte exactly once.
    """
    ranges = sorted(one for one in (_parse(summary, total) for summary in summaries) if one[0] < one[1])
    if [0, *(end for _, end, _ in ranges)] != [*(start for start, _, _ in ranges), total]:
        raise ValueError(f"the ranges {[one[:2] for one in ranges]} do not cover each of {total} bytes exactly once")
    if len(ranges) == 1:
        return ranges[0][2]
    if total <= _CHUNK:
        return blake3(b"".join(body for _, _, body in ranges)).digest()
    starts, values, shared = list[int](), list[bytes](), dict[int, bytes]()
    for start, end, body in ranges:
        low, high = _find_whole_chunks(start, end)
        tail = len(body) - (end - high)
        for at, piece in ((start, body[: low - start]), (high, body[tail:])):
            if piece:
                shared[at // _CHUNK] = shared.get(at // _CHUNK, b"") + piece
        starts += _list_subtrees(low // _CHUNK, high // _CHUNK)
        values += [body[at : at + _VALUE] for at in range(low - start, tail, _VALUE)]
    subtrees = dict(zip(starts, values, strict=True))
    subtrees |= {chunk: hash_subtrees(content, chunk) for chunk, content in shared.items()}
    starts = sorted(subtrees)
    return merge_subtrees(b"".join(subtrees[chunk] for chunk in starts), starts)


def _parse(summary: bytes, total: int) -> tuple[int, int, bytes]:
    """Return a summary's start, end and body."""
    content = summary[:-_CHECKSUM]
    if len(content) < _HEADER.size or blake3(content).digest(_CHECKSUM) != summary[-_CHECKSUM:]:
        raise ValueError("a summary is damaged: its checksum does not match")
    start, end, whole = _HEADER.unpack_from(content)
    if whole != total:
        raise ValueError(f"a summary is of a tensor with {whole} bytes, not {total}")
    return start, end, content[_HEADER.size :]


def _find_whole_chunks(start: int, end: int) -> tuple[int, int]:
    """Return the start and end, in bytes, of the whole chunks inside a range; they are equal if there are none."""
    low = min(start + -start % _CHUNK, end)
    return low, max(end - end % _CHUNK, low)


def _list_subtrees(chunk: int, end: int) -> list[int]:
    """Return the first chunk of each largest subtree in a range of chunks: its size is a power of 2 that divides it."""
    starts = list[int]()
    while chunk < end:
        starts.append(chunk)
        fitting = 1 << (end - chunk).bit_length() - 1
        chunk += min(fitting, chunk & -chunk or fitting)
    return starts

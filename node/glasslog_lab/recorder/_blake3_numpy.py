"""Hash BLAKE3 subtrees with NumPy, because the blake3 package hashes only complete inputs (custody.md, C8).

An array of words has one row per word and one column per chunk or node, so each operation serves many chunks.
A compiler such as Numba would be faster, but every training environment would have to install it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate

import numpy as np
from numpy.typing import NDArray

type _Words = NDArray[np.uint32]

_CHUNK, _BLOCK = 1024, 64
_PASS_BYTES = 32 << 20  # reduced to subtrees at once, which bounds the memory
_BATCH_CHUNKS = 4096  # hashed side by side; with more, the state would leave the processor's cache
_START, _END, _PARENT, _ROOT = 1, 2, 4, 8
_IV = np.array(
    [[0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19]], np.uint32
).T
_PERMUTATION = np.array([2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8])
_MIXING_ORDER = np.array([0, 2, 4, 6, 1, 3, 5, 7, 8, 10, 12, 14, 9, 11, 13, 15])  # of a round's message words
_SCHEDULE = list(accumulate(range(6), lambda order, _: _PERMUTATION[order], initial=_MIXING_ORDER))
# A rotation to the right is two shifts. As arrays, the distances need no conversion in each call.
_ROTATIONS = {bits: (np.array(bits, np.uint32), np.array(32 - bits, np.uint32)) for bits in (16, 12, 8, 7)}


def hash_subtrees(data: bytes | memoryview, first: int) -> bytes:
    """Return the chaining values of the largest subtrees of ``data``, which begins at chunk number ``first``.

    ``data`` is whole chunks, or the input's short last chunk alone.
    """
    stack = list[tuple[int, int, _Words]]()  # each subtree's level, its number on that level, and its value
    for at in range(0, len(data), _PASS_BYTES):
        chunk = first + at // _CHUNK
        for level, number, value in _reduce(_hash_chunks(data[at : at + _PASS_BYTES], chunk), chunk):
            stack.append((level, number, value))
            while len(stack) > 1 and stack[-1][1] % 2 and stack[-1][0] == stack[-2][0]:
                right, left = stack.pop(), stack.pop()
                stack.append((left[0] + 1, left[1] // 2, _hash_parents(left[2], right[2])))
    return b"".join(value.astype("<u4").tobytes() for _, _, value in stack)


def merge_subtrees(values: bytes, starts: Sequence[int]) -> bytes:
    """Return the BLAKE3 digest from the chaining values of two or more subtrees, given each one's first chunk."""
    stack = list[_Words]()
    for start, value in zip(starts, np.frombuffer(values, "<u4").reshape(-1, 8, 1), strict=True):
        while len(stack) > start.bit_count():  # the chunks before it form one subtree per set bit
            stack[-2:] = [_hash_parents(stack[-2], stack[-1])]
        stack.append(value)
    while len(stack) > 1:
        stack[-2:] = [_hash_parents(stack[-2], stack[-1], _ROOT if len(stack) == 2 else 0)]
    return stack[0].astype("<u4").tobytes()


def _reduce(values: _Words, number: int) -> list[tuple[int, int, _Words]]:
    """Join siblings level by level, and return the nodes that are left without one, from left to right."""
    before, after, level = list[tuple[int, int, _Words]](), list[tuple[int, int, _Words]](), 0
    while values.size:
        if number % 2:
            before.append((level, number, values[:, :1]))
            values, number = values[:, 1:], number + 1
        if values.shape[1] % 2:
            after.append((level, number + values.shape[1] - 1, values[:, -1:]))
            values = values[:, :-1]
        if values.size:
            values, number, level = _hash_parents(values[:, ::2], values[:, 1::2]), number // 2, level + 1
    return before + after[::-1]


def _hash_chunks(data: bytes | memoryview, first: int) -> _Words:
    size = min(len(data), _CHUNK)
    padded = data if size == _CHUNK else bytes(data).ljust(_CHUNK, b"\0")
    blocks = np.frombuffer(padded, "<u4").reshape(-1, _CHUNK // _BLOCK, 16)
    counters = np.arange(first, first + len(blocks), dtype=np.uint64)
    batches = -(-len(blocks) // _BATCH_CHUNKS)  # of equal size, because a narrow batch has a wide one's overhead
    parts = zip(np.array_split(blocks, batches), np.array_split(counters, batches), strict=True)
    return np.hstack([_hash_batch(some_blocks, some_counters, size) for some_blocks, some_counters in parts])


def _hash_batch(blocks: _Words, counters: NDArray[np.uint64], size: int) -> _Words:
    """Return the chaining values of chunks with ``size`` bytes each. ``blocks`` is indexed by chunk, block and word."""
    values = _IV
    for at in range(0, size, _BLOCK):
        flags = (_START if at == 0 else 0) | (_END if at + _BLOCK >= size else 0)
        block = blocks[:, at // _BLOCK].copy().T.copy()  # transposing is faster once the words are close together
        values = _compress(values, block, counters, min(_BLOCK, size - at), flags)
    return values


def _hash_parents(left: _Words, right: _Words, flags: int = 0) -> _Words:
    return _compress(_IV, np.concatenate([left, right]), np.zeros(1, np.uint64), _BLOCK, _PARENT | flags)


def _compress(values: _Words, block: _Words, counters: NDArray[np.uint64], size: int, flags: int) -> _Words:
    """Apply BLAKE3's compression function to each column."""
    # The state has four groups of four words. The diagonal step needs the groups b, c and d turned by 1, 2 and 3 words.
    # Each has spare rows on one side, so that turning copies only the words that wrap around.
    state = np.empty((24, block.shape[1]), np.uint32)
    a, b, c, d, scratch = state[:4], state[4:9], state[9:15], state[15:20], state[20:]
    columns = a, b[:4], c[:4], d[1:]
    diagonals = a, b[1:], c[2:], d[:4]
    a[:] = values[:4]
    b[:4] = values[4:]
    c[:4] = _IV[:4]
    d[1] = counters.astype(np.uint32)
    d[2] = (counters >> np.uint64(32)).astype(np.uint32)
    d[3] = size
    d[4] = flags
    for order in _SCHEDULE:
        words = block.take(order, axis=0)
        _mix(columns, words[0:4], words[4:8], scratch)
        b[4] = b[0]
        c[4:] = c[:2]
        d[0] = d[4]
        _mix(diagonals, words[8:12], words[12:16], scratch)
        b[0] = b[4]
        c[:2] = c[4:]
        d[4] = d[0]
    return np.concatenate([a ^ c[:4], b[:4] ^ d[1:]])


def _mix(groups: tuple[_Words, _Words, _Words, _Words], first: _Words, second: _Words, scratch: _Words) -> None:
    """Apply BLAKE3's function G four times, in place."""
    a, b, c, d = groups
    for words, d_bits, b_bits in ((first, 16, 12), (second, 8, 7)):
        a += b
        a += words
        d ^= a
        _rotate(d, d_bits, scratch)
        c += d
        b ^= c
        _rotate(b, b_bits, scratch)


def _rotate(words: _Words, bits: int, scratch: _Words) -> None:
    right, left = _ROTATIONS[bits]
    np.right_shift(words, right, scratch)
    words <<= left
    words |= scratch

"""Hash BLAKE3 subtrees with NumPy: the reference for the native extension, and the fallback without it (C8).

An array of words has one row per word and one column per chunk or node, so each operation serves many chunks.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

type _Words = NDArray[np.uint32]

_CHUNK, _BLOCK = 1024, 64
_PASS_BYTES = 4096 * _CHUNK  # hashed at once, which bounds the memory
_START, _END, _PARENT, _ROOT = 1, 2, 4, 8
_IV = np.array(
    [[0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19]], np.uint32
).T
_PERMUTATION = np.array([2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8])
_TURNS = [np.roll(np.arange(4), -places) for places in range(4)]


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
    values, counters = _IV, np.arange(first, first + len(blocks), dtype=np.uint64)
    for at in range(0, size, _BLOCK):
        flags = (_START if at == 0 else 0) | (_END if at + _BLOCK >= size else 0)
        values = _compress(values, blocks[:, at // _BLOCK].copy().T.copy(), counters, min(_BLOCK, size - at), flags)
    return values


def _hash_parents(left: _Words, right: _Words, flags: int = 0) -> _Words:
    return _compress(_IV, np.concatenate([left, right]), np.zeros(1, np.uint64), _BLOCK, _PARENT | flags)


def _compress(values: _Words, block: _Words, counters: NDArray[np.uint64], size: int, flags: int) -> _Words:
    state = np.empty((16, block.shape[1]), np.uint32)
    state[:8], state[8:12], state[14], state[15] = values, _IV[:4], size, flags
    state[12], state[13] = counters.astype(np.uint32), (counters >> np.uint64(32)).astype(np.uint32)
    a, b, c, d = state.reshape(4, 4, -1)
    for _ in range(7):
        for half, turn in ((0, 1), (8, -1)):  # the columns, then the diagonals
            for words, first, second in ((block[half : half + 8 : 2], 16, 12), (block[half + 1 : half + 8 : 2], 8, 7)):
                a += b
                a += words
                _xor_and_rotate(d, a, first)
                c += d
                _xor_and_rotate(b, c, second)
            b, c, d = b.take(_TURNS[turn], 0), c.take(_TURNS[2], 0), d.take(_TURNS[-turn], 0)
        block = block.take(_PERMUTATION, 0)
    return np.concatenate([a ^ c, b ^ d])


def _xor_and_rotate(words: _Words, other: _Words, bits: int) -> None:
    words ^= other
    low = words >> bits
    words <<= 32 - bits
    words |= low

"""The FLOP of single operations, by the shapes of their operands. A multiplication and an addition are two."""

from __future__ import annotations

from math import prod

type Shape = tuple[int, ...]


def count_product(output: Shape, inner: int) -> int:
    """Return the FLOP of a matrix product that sums ``inner`` terms for each element of its output."""
    return 2 * prod(output) * inner


def count_convolution(positions: Shape, kernel: Shape) -> int:
    """Return the FLOP of a convolution. ``positions`` is its output's shape, or its input's if it is transposed."""
    return count_product(positions, prod(kernel[1:]))


def count_attention(query: Shape, key: Shape, value: Shape) -> int:
    """Return the FLOP of the two products of attention. Masked positions count too."""
    scores = (*query[:-1], key[-2])
    return count_product(scores, query[-1] + value[-1])

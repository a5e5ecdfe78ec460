"""The sign bits of a weight fingerprint are the same on every machine."""

from __future__ import annotations

from hashlib import sha256, shake_256
from operator import mul
from typing import Any

import numpy as np
import pytest

from glasslog_lab.detection.fingerprint.simhash import EPOCH, choose, draw_directions, read_signs
from support.fingerprint_models import draw


def test_its_bits_are_the_same_everywhere() -> None:
    """F3: whole numbers from there on, so that no library and no processor rounds otherwise."""
    numbers = np.frombuffer(b"".join(sha256(b"%d" % at).digest() for at in range(12_288)), "<i2")
    rows = (numbers.reshape(48, 4096) / 1000).astype("<f4")
    signs = np.packbits(read_signs(rows, EPOCH, 64)).tobytes()
    assert sha256(signs).hexdigest() == "7c2162beb179ea90e3f92dd71ea4a8d7ea7ae7de12f19f38cc380c4e739a59c5"
    assert (read_signs(rows, EPOCH, 16) == read_signs(rows, EPOCH, 64)[:, :16]).all()
    shuffled = rows.astype("<f8") * 3
    assert (read_signs(shuffled, EPOCH, 64) == read_signs(rows, EPOCH, 64)).mean() > 0.9999


def test_its_signs_are_those_of_exact_arithmetic() -> None:
    """F3, worked out in whole numbers alone."""
    rows = draw(4, 20, 300)
    largest = max(abs(float(one)) for row in rows for one in row)
    whole = [[round(float(one) / largest * (1 << 15)) for one in row] for row in rows]
    drawn = shake_256(b"glasslog/imprint/v1\0directions\0public-1").digest(8 * 300)
    words = [int.from_bytes(drawn[8 * at : 8 * at + 8], "little") for at in range(300)]
    for direction in range(8):
        signs = [2 * (word >> direction & 1) - 1 for word in words]
        found = [300 * sum(map(mul, row, signs, strict=True)) - sum(row) * sum(signs) for row in whole]
        wanted = [20 * one > sum(found) for one in found]
        assert read_signs(rows, EPOCH, 8)[:, direction].tolist() == wanted
    keys = shake_256(b"glasslog/imprint/v1\0rows\0public-1").digest(8 * 300)
    order = sorted(range(300), key=lambda at: keys[8 * at : 8 * at + 8])
    assert choose(EPOCH, 300).tolist() == sorted(order[:48])


def test_directions_are_drawn_once_however_few_rows_come_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """A vocabulary comes in thousands of pieces, and each drew all directions up to its own: that took longest."""
    drawn = list[bytes]()

    def draw_again(data: bytes) -> Any:
        drawn.append(data)
        return shake_256(data)

    monkeypatch.setattr("glasslog_lab.detection.fingerprint.simhash.shake_256", draw_again)
    parts = [draw_directions("another", first, first + 16, 64) for first in range(0, 4096, 16)]
    assert (np.concatenate(parts) == draw_directions("another", 0, 4096, 64)).all()
    assert len(drawn) < 12

"""Write, parse and score the confidential file of a suspect's residuals (WW4, WW5).

The format cannot express anything that would break the bound: values are integers, a part is the top left corner of
one tensor, and each tensor's name occurs once, so no position is counted twice.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from math import sqrt
from pathlib import Path
from typing import NamedTuple, NoReturn

import numpy as np

from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog_artifacts.weights.dequantize import Array
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, open_plain, write_atomically
from glasslog_host.text_files import quote
from glasslog_lab.detection.fingerprint.simhash import SIDE_MAX
from glasslog_lab.detection.weight_watermark.noise import METHOD, draw_noise

MAGIC = b"glasslog weight residuals v1\n"
PARTS_MAX = 12
VALUES_MAX = 1 << 23  # per part
NAME_BYTES_MAX = 1_024
SCALE = 32_767  # the stored value of a residual of 1
_HEADER_BYTES_MAX = 65_535
FILE_BYTES_MAX = len(MAGIC) + 2 + _HEADER_BYTES_MAX + 2 * PARTS_MAX * VALUES_MAX
_BLOCK = 1 << 16


class ResidualHeader(NamedTuple):
    """The inputs of a measurement: content roots, vocabulary digests, and the name of the master's token table."""

    method: str
    master: bytes
    master_vocabulary: bytes | None
    token_table: str | None
    suspect: bytes
    suspect_vocabulary: bytes | None


class Part(NamedTuple):
    """The int16 residuals of the first rows and columns of the master's tensor ``name``.

    ``partner`` is the suspect's tensor, and ``cosine`` the median cosine of the paired vectors in thousandths. Both
    only describe the measurement.
    """

    name: str
    values: Array
    partner: str
    cosine: int


@dataclass(frozen=True, slots=True)
class Residuals:
    """A parsed residual file, with the SHA-256 of its bytes. It has no ``parts`` if nothing could be measured."""

    header: ResidualHeader
    parts: Sequence[Part] = field(repr=False)
    digest: bytes

    def score(self, key: bytes) -> float | None:
        """Return z for a key; None if nothing was measured."""
        return None if (scores := self.score_keys([key])) is None else scores[0]

    def score_keys(self, keys: Sequence[bytes]) -> list[float] | None:
        """Return z for each key; None if nothing was measured.

        The sums within a block are exact in float64, so z is the same on every machine.
        """
        totals, energy = [0.0] * len(keys), 0
        for name, values, _, _ in self.parts:
            rows, columns = values.shape
            step = max(1, _BLOCK // columns)
            for first in range(0, rows, step):
                block, at = values[first : first + step].astype("<f8").ravel(), range(first, min(first + step, rows))
                energy += int(block @ block)
                for number, key in enumerate(keys):
                    totals[number] += float(block @ draw_noise(key, name, at, columns).astype("<f8").ravel())
        return [total / sqrt(energy) for total in totals] if energy else None


def write_residuals(path: Path, header: ResidualHeader, parts: Sequence[Part]) -> Residuals:
    """Create a residual file that only its owner can read, and return its content.

    Raises:
        OperatingError: FILE-08, FILE-10 it already exists.
    """
    listed: list[codec.Value] = [[part.name, *part.values.shape, part.partner, part.cosine] for part in parts]
    encoded = codec.encode([*header, listed])
    data = b"".join([MAGIC, len(encoded).to_bytes(2), encoded, *(part.values.tobytes() for part in parts)])
    residuals = parse_residuals(data, str(path))
    write_atomically(path, data, mode=0o600, replace=False)
    return residuals


def read_residuals(path: Path) -> Residuals:
    """Read a residual file; raises OperatingError FILE-01, or as ``parse_residuals``."""
    try:
        with open_plain(path) as file:
            data = file.read(FILE_BYTES_MAX + 1) if file.peek(len(MAGIC)).startswith(MAGIC) else file.read(len(MAGIC))
    except OSError as error:
        raise cannot_read(path, error) from error
    return parse_residuals(data, str(path))


def parse_residuals(data: bytes, name: str) -> Residuals:
    """Parse the bytes of the residual file ``name``; raises OperatingError COINS-30 unless they follow WW4."""

    def fail(why: str, next_step: str | None = None) -> NoReturn:
        refuse("COINS-30", f"{quote(name)} {why}", next_step)

    upgrade = "use the release of glasslog that measured it, or a later one"
    if not data.startswith(MAGIC):
        if data.startswith(MAGIC[:-2]):
            fail("is a residual file of another version", upgrade)
        fail("is not a residual file")
    start = len(MAGIC) + 2
    end = start + int.from_bytes(data[len(MAGIC) : start])
    header, listed = _parse_header(data[start:end]) or fail("has a malformed header")
    if header.method != METHOD:
        fail(f"was measured with the unknown method {quote(header.method)}", upgrade)
    parts = dict[str, Part]()
    for entry in listed:
        match entry:
            case [str(tensor), int(rows), int(columns), str(partner), int(cosine)] if 0 <= cosine <= 1_000:
                is_sized = min(rows, columns) >= 16 and max(rows, columns) <= SIDE_MAX and rows * columns <= VALUES_MAX
                if not is_sized or len(tensor.encode()) > NAME_BYTES_MAX:
                    fail(f"exceeds a limit with tensor {quote(tensor)}")
                if tensor in parts:
                    fail(f"lists tensor {quote(tensor)} twice")
                if end + 2 * rows * columns > len(data):
                    fail("is truncated")
                values = np.frombuffer(data, "<i2", rows * columns, end).reshape(rows, columns)
                parts[tensor], end = Part(tensor, values, partner, cosine), end + values.nbytes
            case _:
                fail("has a malformed header")
    if end != len(data):
        fail("is truncated" if end > len(data) else "has bytes after its last residual")
    return Residuals(header, tuple(parts.values()), sha256(data).digest())


def _parse_header(data: bytes) -> tuple[ResidualHeader, Sequence[codec.Value]] | None:
    try:
        value = codec.decode(data, size_max=_HEADER_BYTES_MAX)
    except ProtocolError:
        return None
    match value:
        case [
            str(method),
            bytes(master),
            bytes() | None as own,
            str() | None as table,
            bytes(suspect),
            bytes() | None as other,
            list(parts),
        ] if len(parts) <= PARTS_MAX:
            if all(digest is None or len(digest) == 32 for digest in (master, own, suspect, other)):
                return ResidualHeader(method, master, own, table, suspect, other), parts
        case _:
            pass
    return None

"""Load the example's handwritten digits, pinned by hash, and split them into training and test sets."""

from __future__ import annotations

import csv
import gzip
import io
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small

FILE = Path(__file__).with_name("digits.csv.gz")
FILE_SHA256 = "09f66e6debdee2cd2b5ae59e0d6abbb73fc2b0e0185d2e1957e9ebb51e23aa22"
_FILE_BYTES_MAX = 1 << 20
SIDE = 8
PIXELS = SIDE * SIDE
INK_MAX = 16
CLASSES = 10
TEST_DIGITS = 500  # the last rows of the file; the others are the training set
_COLUMNS = [*(f"pixel-{row}-{column}" for row in range(SIDE) for column in range(SIDE)), "digit"]


@dataclass(frozen=True, slots=True)
class Digit:
    """An 8 x 8 image, as row-major intensities from 0 to 16, with its label."""

    ink: bytes
    label: int

    @property
    def pixels(self) -> tuple[float, ...]:
        """The intensities scaled to 0..1, which float32 represents exactly."""
        return tuple(ink / INK_MAX for ink in self.ink)


def load_digits() -> tuple[list[Digit], list[Digit]]:
    """Return the training set and the test set.

    Raises:
        OperatingError: EXAMPLE-01 if the packaged file has the wrong hash; FILE-01 if it is missing.
    """
    packed = read_small(FILE, _FILE_BYTES_MAX, "reinstall glasslog")
    if sha256(packed).hexdigest() != FILE_SHA256:
        raise OperatingError("EXAMPLE-01", f"{FILE} does not have the expected SHA-256")
    rows = csv.reader(io.StringIO(gzip.decompress(packed).decode("ascii")))
    digits = [Digit(bytes(map(int, row[:PIXELS])), int(row[PIXELS])) for row in rows]
    return digits[:-TEST_DIGITS], digits[-TEST_DIGITS:]


def write_digits(digits: list[Digit], path: Path) -> None:
    """Write digits as CSV with a header, one record per digit."""
    with path.open("w", newline="", encoding="ascii") as stream:
        writer = csv.writer(stream, lineterminator="\n")
        writer.writerow(_COLUMNS)
        writer.writerows([*digit.ink, digit.label] for digit in digits)


def read_digits(path: Path) -> list[Digit]:
    """Read a CSV file that ``write_digits`` wrote.

    Raises:
        OperatingError: EXAMPLE-02 if it has another format.
    """
    digits = list[Digit]()
    try:
        with path.open(newline="", encoding="ascii") as stream:
            rows = csv.reader(stream, strict=True)
            header = next(rows, None)
            for row in rows:
                *ink, label = map(int, row)
                digits.append(Digit(bytes(ink), label))
    except (OSError, ValueError, csv.Error) as error:
        raise _unreadable(path, str(error)) from error
    if header != _COLUMNS or not digits:
        raise _unreadable(path, "it has unexpected columns or no rows")
    if any(len(digit.ink) != PIXELS or max(digit.ink) > INK_MAX or not 0 <= digit.label < CLASSES for digit in digits):
        raise _unreadable(path, f"a row is not {PIXELS} pixels of 0 to {INK_MAX} and a digit")
    return digits


def _unreadable(path: Path, reason: str) -> OperatingError:
    return OperatingError("EXAMPLE-02", f"{path} is not a table of digits: {reason}")

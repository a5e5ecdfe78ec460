"""Read the fields, base64, paths and digests of untrusted documents, with one-line errors (formats.md, M2).

A ``Cursor`` tracks the position of a JSON value, so that every error names the file and the field.
"""

from __future__ import annotations

import base64
import binascii
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from graphlib import CycleError, TopologicalSorter
from pathlib import Path, PurePosixPath

from glasslog_artifacts.file_names import escapes_folder, is_name
from glasslog_artifacts.files.locations import list_link_targets
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_lab.digest_algorithms import DIGEST_HEX
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.strict_json import EXACT_MAX, Json, refusal

DOCUMENT_BYTES_MAX = 64 << 20
_VALUE_BYTES_MAX = 16 << 20  # per file in a run folder
_DECIMAL = re.compile(r"-?(0|[1-9][0-9]{0,40})(\.[0-9]{1,36})?")
_URI = re.compile("[A-Za-z][A-Za-z0-9+.-]*:[!-~]+")
_URL_SAFE = str.maketrans("-_", "+/")
_RUNS_SHOWN = 8


def find_inside(folder: Path, path: Path) -> Path:
    """Resolve a path, which need not exist; raise OperatingError IMPORT-11 if a link leads out of the folder."""
    real = Path(os.path.realpath(path))
    if not any(map(real.is_relative_to, list_link_targets(Path(os.path.realpath(folder))))):
        raise refusal("IMPORT-11", str(path), "is a link out of the folder")
    return real


def read_inside(folder: Path, path: Path) -> bytes:
    """Read a file in a run folder.

    Raises:
        OperatingError: FILE-01 on a read error; FILE-09 if it is too large; IMPORT-11 for a link out of the folder.
    """
    real = find_inside(folder, path)
    if not real.is_file():
        raise refusal("FILE-01", str(path), "is not a file", "give the run's complete folder")
    return read_small(real, _VALUE_BYTES_MAX)


def check_name(name: str, where: str) -> str:
    """Return the name if it is a normalised relative POSIX path, or raise OperatingError IMPORT-11."""
    if escapes_folder(name) or PurePosixPath(name).as_posix() != name or name == "." or not is_name(name):
        raise refusal("IMPORT-11", where, f"the path {name[:80]!r} leads out of the folder or is not normalised")
    return name


def format_decimal(value: Json) -> str | None:
    """Format a number as a decimal without exponent (V3); return None if it is not a number or too long."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        number = Decimal(str(value))
        if not number.is_finite() or abs(number.adjusted()) > 80:
            return None
        text = format(number, "f")
    except InvalidOperation:
        return None
    return text if _DECIMAL.fullmatch(text) else None


def flatten(values: Mapping[str, Json], before: str = "") -> Iterator[tuple[str, Json]]:
    """Yield the leaf values of nested objects, with dotted key paths."""
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from flatten(value, f"{before}{name}.")
        else:
            yield f"{before}{name}", value


def decode_base64(text: str, where: str) -> bytes:
    """Decode standard or URL-safe base64, with or without padding (DSSE 1.0.2).

    Raises:
        OperatingError: IMPORT-06 if it is invalid or not canonical (whitespace, mixed alphabets, stray bits).
    """
    mixed = ("-" in text or "_" in text) and ("+" in text or "/" in text)
    plain = text.translate(_URL_SAFE)
    bare = plain.rstrip("=")
    try:
        data = base64.b64decode(bare + "=" * (-len(bare) % 4), validate=True)
    except (binascii.Error, ValueError) as error:
        raise refusal("IMPORT-06", where, "is not base64") from error
    again = base64.b64encode(data).decode()
    if mixed or plain not in (again, again.rstrip("=")):
        raise refusal("IMPORT-06", where, "is not canonical base64: mixed alphabets, wrong padding or stray bits")
    return data


def is_uri(text: str | None) -> bool:
    """Return whether the text is an absolute URI that an attestation can contain."""
    return text is not None and _URI.fullmatch(text) is not None


def is_digest(algorithm: str, text: object) -> bool:
    """Return whether the value is a lowercase hex digest of the right length for the algorithm."""
    length = DIGEST_HEX.get(algorithm)
    return isinstance(text, str) and len(text) == length and re.fullmatch("[0-9a-f]+", text) is not None


def keep_valid_digests(
    pairs: Iterable[tuple[str, str]], algorithms: Mapping[str, str], lost: Omissions
) -> dict[str, str]:
    """Return the valid digests among (algorithm, value) pairs; ``algorithms`` maps our names to the format's."""
    names = {theirs: ours for ours, theirs in algorithms.items()}
    stated = ((names.get(name, f"unknown {name}"), text.lower()) for name, text in pairs)
    return lost.select_digests(stated, is_digest)


def split_identifier(identifier: str) -> tuple[str, str]:
    """Return the parts of ``NAME:VALUE``; the value is empty if there is no colon."""
    name, _, value = identifier.partition(":")
    return name, value


def keep_own_digests(pairs: Iterable[tuple[str, str]], lost: Omissions) -> dict[str, str]:
    """Return the valid glasslog digests among (name, value) pairs, of which the others are not digests."""
    own = (pair for pair in pairs if pair[0].startswith("glasslog"))
    return lost.select_digests(own, lambda _, value: is_digest("sha256", value))


def find_cycle(edges: Mapping[str, Iterable[str]]) -> str | None:
    """Return a node on a cycle of the directed graph, or None if it has no cycle."""
    try:
        TopologicalSorter(edges).prepare()
    except CycleError as error:
        return str(error.args[1][0])
    return None


def choose_run(runs: Mapping[str, str], requested: str | None, where: str) -> str:
    """Return the ID of the run whose ID or name is ``requested``, or of the only run; ``runs`` maps IDs to names.

    Raises:
        OperatingError: IMPORT-17 if no run or several runs match.
    """
    found = [key for key, name in runs.items() if requested is None or requested in (key, name)]
    if len(found) == 1:
        return found[0]
    listed = found or list(runs)
    shown = ", ".join(key if runs[key] in ("", key) else f"{key} ({runs[key]})" for key in listed[:_RUNS_SHOWN])
    more = f" and {len(listed) - _RUNS_SHOWN} more" if len(listed) > _RUNS_SHOWN else ""
    counted = f"{len(listed)} run{'' if len(listed) == 1 else 's'}"
    fact = f"has no run {requested!r}, but {counted}" if requested is not None and not found else f"has {counted}"
    raise refusal("IMPORT-17", where, f"{fact}: {shown}{more}" if listed else "has no run", "choose with --run-id ID")


@dataclass(frozen=True, slots=True)
class Cursor:
    """A JSON value with its file and path, for error messages.

    Accessors take a sequence of nested field names, and raise OperatingError IMPORT-05 for a value of the wrong type.
    """

    file: str
    value: Json
    path: str = ""

    @property
    def where(self) -> str:
        """The file and path of this value, for messages."""
        return f"{self.file} at {self.path}" if self.path else self.file

    def refuse(self, fact: str, code: str = "IMPORT-05") -> OperatingError:
        """Build an error that points to this value."""
        return refusal(code, self.where, fact)

    def fields(self) -> Mapping[str, Json]:
        """Return this value as an object."""
        if not isinstance(self.value, dict):
            raise self.refuse("is not an object")
        return self.value

    def items(self) -> Iterator[Cursor]:
        """Yield a cursor for each element of this list."""
        if not isinstance(self.value, list):
            raise self.refuse("is not a list")
        for index, item in enumerate(self.value):
            yield Cursor(self.file, item, f"{self.path}[{index}]")

    def get(self, *names: str) -> Cursor | None:
        """Return a field, or None if it is missing or null."""
        found = self
        for name in names:
            value = found.fields().get(name)
            if value is None:
                return None
            found = Cursor(self.file, value, f"{found.path}.{name}".lstrip("."))
        return found

    def need(self, *names: str) -> Cursor:
        """Return a required field, or raise OperatingError IMPORT-05 if it is missing or null."""
        found = self
        for name in names:
            field = found.get(name)
            if field is None:
                raise found.refuse(f"has no {name}")
            found = field
        return found

    def list(self, *names: str) -> Iterator[Cursor]:
        """Yield the elements of a list field, or nothing if the field is missing."""
        field = self.get(*names)
        return iter(()) if field is None else field.items()

    def each(self, name: str) -> Iterator[Cursor]:
        """Yield a field's elements, treating a single value as a list of one, as JSON-LD and model cards do."""
        field = self.get(name)
        if field is None:
            return iter(())
        return field.items() if isinstance(field.value, list) else iter((field,))

    def text(self) -> str:
        """Return this value as a string."""
        if not isinstance(self.value, str):
            raise self.refuse("is not text")
        return self.value

    def text_of(self, *names: str) -> str | None:
        """Return a string field, or None if it is missing or empty."""
        field = self.get(*names)
        return None if field is None else field.text() or None

    def integer(self) -> int:
        """Return this value as a non-negative integer; ``100.0`` is accepted because protobuf JSON writes it."""
        value = self.value
        if isinstance(value, float) and value.is_integer() and value < EXACT_MAX:
            value = int(value)
        if type(value) is not int or value < 0:
            raise self.refuse("is not a whole number")
        return value

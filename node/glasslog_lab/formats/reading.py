"""Strict reading of other people's JSON, base64 and digests: one line where something is wrong, nothing guessed.

JSON is RFC 8259 in UTF-8 with each key once, bounded in size, depth and numbers. A ``Cursor`` walks it and knows where
it stands, so that every refusal names the file and the place (specs/formats.md, M2).
"""

from __future__ import annotations

import base64
import binascii
import json
import math
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from graphlib import CycleError, TopologicalSorter
from pathlib import Path, PurePosixPath
from typing import TypeAlias

from glasslog_host.errors import OperatingError
from glasslog_host.files import read_small
from glasslog_host.text_files import in_utf8
from glasslog_lab.file_names import escapes_folder, is_name
from glasslog_lab.locations import list_link_targets

Json: TypeAlias = "dict[str, Json] | list[Json] | str | int | float | bool | None"

DOCUMENT_BYTES_MAX = 64 << 20
_VALUE_BYTES_MAX = 16 << 20  # of a file in a run's folder
DEPTH_MAX = 64
_DIGITS_MAX = 40
_EXACT_MAX = 2**53  # above, a double is not one integer alone
_DECIMAL = re.compile(r"-?(0|[1-9][0-9]{0,40})(\.[0-9]{1,36})?")
_URI = re.compile("[A-Za-z][A-Za-z0-9+.-]*:[!-~]+")
_SURROGATE = re.compile("[\ud800-\udfff]")
_URL_SAFE = str.maketrans("-_", "+/")
_FACT_CHARACTERS = 400
_RUNS_SHOWN = 8

# Hexadecimal digits of each digest that in-toto, SPDX, CycloneDX or OMS name.
DIGEST_HEX = {
    "md5": 32, "sha1": 40, "sha224": 56, "sha256": 64, "sha384": 96, "sha512": 128, "sha3_224": 56, "sha3_256": 64,
    "sha3_384": 96, "sha3_512": 128, "blake2b": 128, "blake2s": 64, "blake2b_256": 64, "blake2b_384": 96, "blake3": 64,
    "gitCommit": 40,
}  # fmt: skip
WEAK_DIGESTS = frozenset({"md5", "sha1", "gitCommit"})  # collisions are made on purpose: a claim, no identity


def refusal(code: str, where: str, fact: str, next_step: str | None = None) -> OperatingError:
    """Return the refusal of something that was read: ``CODE where: fact. Next: step``."""
    return OperatingError(code, f"{where[:_FACT_CHARACTERS]}: {fact[:_FACT_CHARACTERS]}", next_step)


def find_inside(folder: Path, path: Path) -> Path:
    """Return the file that a path of a folder leads to, which may be missing.

    Raises:
        OperatingError: IMPORT-11, a link out of the folder.
    """
    real = Path(os.path.realpath(path))
    if not any(map(real.is_relative_to, list_link_targets(Path(os.path.realpath(folder))))):
        raise refusal("IMPORT-11", str(path), "is a link out of the folder")
    return real


def read_inside(folder: Path, path: Path) -> bytes:
    """Return the bytes of a file of a run's folder.

    Raises:
        OperatingError: FILE-01 not readable, FILE-09 too long, IMPORT-11 a link out of the folder.
    """
    real = find_inside(folder, path)
    if not real.is_file():
        raise refusal("FILE-01", str(path), "is no file", "give a run's folder, whole")
    return read_small(real, _VALUE_BYTES_MAX)


def check_name(name: str, where: str) -> str:
    """Return a file's path where it is a plain relative POSIX path in its one spelling.

    Raises:
        OperatingError: IMPORT-11.
    """
    if escapes_folder(name) or PurePosixPath(name).as_posix() != name or name == "." or not is_name(name):
        raise refusal("IMPORT-11", where, f"the path {name[:80]!r} leads out of the folder or has other spellings")
    return name


def load_json(data: bytes, where: str) -> Json:
    """Return a JSON text's value.

    Raises:
        OperatingError: IMPORT-02 not JSON, a key twice, half a surrogate pair, a number no reader keeps;
            IMPORT-03 deeper than 64.
    """
    try:
        value: Json = json.loads(
            in_utf8(data).decode("utf-8"), object_pairs_hook=_read_members, parse_int=read_number,
            parse_float=read_number, parse_constant=_refuse_constant,
        )  # fmt: skip
    except UnicodeDecodeError as error:
        raise refusal("IMPORT-02", where, f"is not UTF-8 at byte {error.start}", "save it as UTF-8") from error
    except json.JSONDecodeError as error:
        if not error.doc[error.pos :].strip() or error.msg.startswith("Unterminated string"):
            fact = f"ends at line {error.lineno} before its JSON does"
            raise refusal("IMPORT-02", where, fact, "fetch it again: the end is missing") from error
        raise refusal("IMPORT-02", where, f"is not JSON: {error.msg.lower()} at line {error.lineno}") from error
    except RecursionError as error:
        raise refusal("IMPORT-03", where, f"is nested deeper than {DEPTH_MAX}") from error
    except ValueError as error:
        raise refusal("IMPORT-02", where, f"is not JSON that every reader reads alike: {error}") from error
    check_tree(value, where)
    return value


def read_number(digits: str) -> int | float:
    """Return the number that digits of JSON or YAML write.

    Raises:
        ValueError: an integer of over 40 digits, or beyond any double.
    """
    if digits.lstrip("+-").isdecimal():
        if len(digits) > _DIGITS_MAX:
            raise ValueError(f"the number {digits[:24]} has over {_DIGITS_MAX} digits")
        return int(digits)
    value = float(digits)
    if not math.isfinite(value):
        raise ValueError(f"the number {digits[:24]} is beyond any double")
    return value


def show_decimal(value: Json) -> str | None:
    """Return a number as a decimal without exponent (V3), None where it is none or too long for one."""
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
    """Yield what is not an object, by the names that lead to it, joined by dots."""
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from flatten(value, f"{before}{name}.")
        else:
            yield f"{before}{name}", value


def check_tree(value: Json, where: str) -> None:
    """Check depth and strings of what some parser made.

    Raises:
        OperatingError: IMPORT-02 half a surrogate pair, IMPORT-03 nested deeper than 64.
    """
    level: list[Json] = [value]
    for _ in range(DEPTH_MAX + 1):
        below: list[Json] = []
        for item in level:
            if isinstance(item, dict):
                below += item.values()
                below += item.keys()
            elif isinstance(item, list):
                below += item
            elif isinstance(item, str) and _SURROGATE.search(item):
                raise refusal("IMPORT-02", where, "holds half of a surrogate pair")
        if not below:
            return
        level = below
    raise refusal("IMPORT-03", where, f"is nested deeper than {DEPTH_MAX}")


def decode_base64(text: str, where: str) -> bytes:
    """Return the bytes of base64, in the standard or the URL-safe alphabet, with or without padding (DSSE 1.0.2).

    One text per byte string and alphabet: spaces, both alphabets mixed and stray last bits are refused.

    Raises:
        OperatingError: IMPORT-06.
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
        raise refusal("IMPORT-06", where, "is not base64 as anybody writes it: mixed alphabets, padding or stray bits")
    return data


def is_uri(text: str | None) -> bool:
    """Whether a text is an absolute URI, as a statement can name one."""
    return text is not None and _URI.fullmatch(text) is not None


def is_digest(algorithm: str, text: object) -> bool:
    """Whether a value is a digest of the algorithm as lowercase hexadecimal; addresses and short strings are not."""
    length = DIGEST_HEX.get(algorithm)
    return isinstance(text, str) and len(text) == length and re.fullmatch("[0-9a-f]+", text) is not None


def find_circle(edges: Mapping[str, Iterable[str]]) -> str | None:
    """Return a node from which edges lead back to it, None where there is none."""
    try:
        TopologicalSorter(edges).prepare()
    except CycleError as error:
        return str(error.args[1][0])
    return None


def choose_run(runs: Mapping[str, str], wanted: str | None, where: str) -> str:
    """Return the id of the run that is meant: the one that is wanted by id or name, or the only one.

    Args:
        runs: each run's name by its id.
        wanted: what whoever imports calls it, None where nothing is said.
        where: what holds them.

    Raises:
        OperatingError: IMPORT-17, there are several and none is named, or none is called so.
    """
    found = [one for one, name in runs.items() if wanted is None or wanted in (one, name)]
    if len(found) == 1:
        return found[0]
    listed = found or list(runs)
    shown = ", ".join(one if runs[one] in ("", one) else f"{one} ({runs[one]})" for one in listed[:_RUNS_SHOWN])
    more = f" and {len(listed) - _RUNS_SHOWN} more" if len(listed) > _RUNS_SHOWN else ""
    counted = f"{len(listed)} run{'' if len(listed) == 1 else 's'}"
    fact = f"has no run {wanted!r}, but {counted}" if wanted is not None and not found else f"has {counted}"
    raise refusal("IMPORT-17", where, f"{fact}: {shown}{more}" if listed else "has no run", "say which: --run-id ID")


@dataclass(frozen=True, slots=True)
class Cursor:
    """A value in a document: ``file`` and ``path`` say where. Several names lead to a member of a member."""

    file: str
    value: Json
    path: str = ""

    @property
    def where(self) -> str:
        """Where this is, for people."""
        return f"{self.file} at {self.path}" if self.path else self.file

    def refuse(self, fact: str, code: str = "IMPORT-05") -> OperatingError:
        """Return the refusal of this value."""
        return refusal(code, self.where, fact)

    def members(self) -> Mapping[str, Json]:
        """Return the object this is. Raises OperatingError IMPORT-05 where it is none."""
        if not isinstance(self.value, dict):
            raise self.refuse("is not an object")
        return self.value

    def items(self) -> Iterator[Cursor]:
        """Yield the elements of the list this is. Raises OperatingError IMPORT-05 where it is none."""
        if not isinstance(self.value, list):
            raise self.refuse("is not a list")
        for index, item in enumerate(self.value):
            yield Cursor(self.file, item, f"{self.path}[{index}]")

    def get(self, *names: str) -> Cursor | None:
        """Return a member, None where it is missing or null."""
        found = self
        for name in names:
            value = found.members().get(name)
            if value is None:
                return None
            found = Cursor(self.file, value, f"{found.path}.{name}".lstrip("."))
        return found

    def need(self, *names: str) -> Cursor:
        """Return a member. Raises OperatingError IMPORT-05 where it is missing or null."""
        found = self
        for name in names:
            member = found.get(name)
            if member is None:
                raise found.refuse(f"has no {name}")
            found = member
        return found

    def list(self, *names: str) -> Iterator[Cursor]:
        """Yield a member's elements; none where it is missing."""
        member = self.get(*names)
        return iter(()) if member is None else member.items()

    def each(self, name: str) -> Iterator[Cursor]:
        """Yield a member's elements, or the member itself where it is not a list, as JSON-LD and YAML cards have it."""
        member = self.get(name)
        if member is None:
            return iter(())
        return member.items() if isinstance(member.value, list) else iter((member,))

    def text(self) -> str:
        """Return the text this is. Raises OperatingError IMPORT-05 where it is none."""
        if not isinstance(self.value, str):
            raise self.refuse("is not text")
        return self.value

    def text_of(self, *names: str) -> str | None:
        """Return a member's text, None where it is missing or empty."""
        member = self.get(*names)
        return None if member is None else member.text() or None

    def whole(self) -> int:
        """Return the integer from 0 on that this is. Raises OperatingError IMPORT-05 where it is none.

        ``100.0`` is 100: protobuf's JSON has no integers, and model-signing writes what protobuf writes.
        """
        value = self.value
        if isinstance(value, float) and value.is_integer() and value < _EXACT_MAX:
            value = int(value)
        if type(value) is not int or value < 0:
            raise self.refuse("is not a whole number")
        return value


def _read_members(pairs: list[tuple[str, Json]]) -> dict[str, Json]:
    members = dict(pairs)
    if len(members) != len(pairs):
        twice = Counter(name for name, _ in pairs).most_common(1)[0][0]
        raise ValueError(f"member {twice[:60]!r} stands twice in one object")
    return members


def _refuse_constant(word: str) -> Json:
    raise ValueError(f"{word} is not a number")

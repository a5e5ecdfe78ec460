"""What ``plan.toml`` says: how is measured, with which references, and whom it is meant for."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from decimal import Decimal, InvalidOperation
from difflib import get_close_matches
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, cast

from glasslog.errors import ProtocolError
from glasslog.predicates.model import Model
from glasslog.predicates.values import TENSORS
from glasslog.statement import JSON_BYTES_MAX, from_json
from glasslog_host.errors import refuse
from glasslog_host.files import read_small
from glasslog_host.texts import TextError, in_utf8, parse_table, quote
from glasslog_lab.locations import is_url, resolve

WEIGHTING = "reference-v1"
_ROOT = re.compile(rf"(?:{TENSORS}:)?([0-9a-f]{{64}})", re.IGNORECASE)
_DIGEST = re.compile("(?:sha256:)?([0-9a-f]{64})", re.IGNORECASE)
_REFERENCES_MAX = 256
_LEAST_AND_MOST = {
    "window": (1, 1), "layers": (1, 8), "places": (1, 100_000_000), "length": (1, 100_000), "skipped": (0, 100_000),
    "kept": (2, 10_000_000),
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Settings:
    """How is measured, where ``plan.toml`` says nothing else."""

    window: int = 1
    layers: int = 6
    weighting: str = WEIGHTING
    places: int = 160_000
    length: int = 64
    temperature: str = "1"
    skipped: int = 8  # tokens at the beginning of a text or an answer that are not counted
    kept: int = 64  # the reference's likeliest tokens at each place, where the vocabulary is larger


@dataclass(frozen=True, slots=True)
class NamedList:
    """A list of suspects that is fixed with the plan: its salted digest, and how many are on it."""

    digest: bytes
    count: int


class Said(NamedTuple):
    """What the file says; references are content roots in hexadecimal."""

    settings: Settings
    references: tuple[str, ...] = ()
    suspects: NamedList | None = None


def read_settings(path: Path, data: bytes | None, *, for_inputs: bool) -> Said:
    """Return what a plan's settings say; the usual where there is no file. For inputs one coin falls, not six.

    Raises:
        OperatingError: COINS-10, with the setting; FILE-01, a reference's statement is missing.
    """
    usual = Settings(layers=1) if for_inputs else Settings()
    if data is None:
        return Said(usual)
    try:
        table = parse_table(data)
    except TextError as error:
        refuse("COINS-10", f"{path} {error.fact}", error.next_step)
    known = [one.name for one in fields(Settings)]
    for name in table:
        if name not in (*known, "references", "suspects"):
            near = get_close_matches(name, [*known, "references", "suspects"], 1)
            fact = f"{path} has the setting {quote(name)}, which there is not"
            refuse("COINS-10", fact, f"write {near[0]}" if near else f"known are {', '.join(known)}")
    given = {name: _read_setting(path, name, table[name]) for name in known if name in table}
    if for_inputs and given.get("layers", 1) != 1:
        refuse("COINS-10", f"{path}: one coin falls for an input, so layers is 1")
    settings = Settings(**{**{name: getattr(usual, name) for name in known}, **given})
    return Said(settings, _read_references(path, table.get("references", [])), _read_suspects(path, table))


def _read_setting(path: Path, name: str, value: Any) -> Any:  # noqa: ANN401 - as TOML has it
    if name == "weighting":
        if value != WEIGHTING:
            refuse("COINS-10", f"{path}: weighting is {quote(value)}, and there is only {WEIGHTING}")
        return value
    if name == "temperature":
        return _read_temperature(path, value)
    least, most = _LEAST_AND_MOST[name]
    if type(value) is not int or not least <= value <= most:
        allowed = f"it can only be {least}" if least == most else f"a whole number from {least} to {most} is meant"
        refuse(
            "COINS-10",
            f"{path}: {name} is {quote(value)}, and {allowed}",
            f"write {name} = {getattr(Settings(), name)}",
        )
    return value


def _read_temperature(path: Path, value: object) -> str:
    """Return a temperature as statements have decimals: without exponent or zeros at the end."""
    try:
        number = Decimal(str(value)) if type(value) in (int, float, str) else Decimal("NaN")
    except InvalidOperation:
        number = Decimal("NaN")
    if not number.is_finite() or not 0 <= number <= 10 or number != round(number, 6):
        refuse("COINS-10", f"{path}: temperature is {quote(value)}", "write a number from 0 to 10: temperature = 0.7")
    text = f"{number:f}"
    return (text.rstrip("0").rstrip(".") if "." in text else text) or "0"


def _read_references(path: Path, value: object) -> tuple[str, ...]:
    """Return the content roots of references: each is given as one, or by the file of a model's statement."""
    words = cast("list[object]", value) if isinstance(value, list) else [None]
    if not all(isinstance(one, str) for one in words):
        refuse("COINS-10", f"{path}: references is no list of texts", 'write references = ["CONTENT ROOT OR FILE", …]')
    if len(words) > _REFERENCES_MAX:
        refuse("COINS-10", f"{path}: {len(words)} references are listed, at most {_REFERENCES_MAX} are allowed")
    return tuple(dict.fromkeys(find_root(str(one), path.parent, f"{path}: the reference") for one in words))


def find_root(word: str, folder: Path, what: str) -> str:
    """Return a model's content root in hexadecimal; raises as ``find_model``."""
    return find_model(word, folder, what)[0]


def find_model(word: str, folder: Path, what: str) -> tuple[str, str | None]:
    """Return a model's content root in hexadecimal, which the word is, or root and name from the statement in a file.

    ``what`` says what the word is to name.

    Raises:
        OperatingError: FILE-01, it is neither a root nor a file; COINS-10, the file states no model with one.
    """
    if (found := _ROOT.fullmatch(word.strip())) is not None:
        return found[1].lower(), None
    place = folder / word
    if not place.is_file():
        step = "give the content root that `glasslog attest model` prints, or the file of that statement"
        refuse("FILE-01", f"{what} {quote(word)} is no content root, and there is no such file", step)
    if place.stat().st_size > JSON_BYTES_MAX:
        refuse("COINS-10", f"{place} is too long for a statement", _attesting())
    try:
        said = Model.read(from_json(in_utf8(read_small(place, JSON_BYTES_MAX))))
    except ProtocolError as error:
        refuse("COINS-10", f"{place} is no statement about a model: {error.fact}", _attesting())
    root = None if said.content_root is None else said.content_root.digest.get(TENSORS)
    if not isinstance(root, bytes):
        refuse("COINS-10", f"{place} states a model without a content root", "name a model whose tensors could be read")
    return root.hex(), said.name


def find_given_model(word: str, what: str) -> tuple[str, str | None]:
    """Do what ``find_model`` does for a command-line word, which may also be a model's location.

    A plan may come from a third party, so its references are never fetched.
    """
    if _ROOT.fullmatch(word.strip()) or not (is_url(word) or (word and Path(word).is_dir())):
        return find_model(word, Path(), what)
    from glasslog_lab.progress import show_reading
    from glasslog_lab.weights.sides import read_side

    location = resolve(word, weights_only=True)
    with show_reading(location) as on_read:
        return read_side(location, cache=None, on_read=on_read).root.hex(), location.name


def _attesting() -> str:
    return "state it with `glasslog attest model WEIGHTS -o FILE`, or give its content root"


def _read_suspects(path: Path, table: Mapping[str, Any]) -> NamedList | None:
    if "suspects" not in table:
        return None
    given: object = table["suspects"]
    members = cast("dict[str, Any]", given) if isinstance(given, dict) else {}
    if members.keys() != {"list", "count"}:
        _refuse_suspects(path)
    digest, count = _DIGEST.fullmatch(str(members["list"])), members["count"]
    if digest is None or type(count) is not int or not 1 <= count <= 1 << 21:
        _refuse_suspects(path)
    return NamedList(bytes.fromhex(digest[1]), count)


def _refuse_suspects(path: Path) -> NoReturn:
    step = 'write suspects = { list = "SHA-256 OF THE SALTED LIST", count = 3 }'
    refuse("COINS-10", f"{path}: suspects is not the digest of a list, and how many are on it", step)

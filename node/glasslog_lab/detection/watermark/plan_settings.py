"""Parse a test plan's ``plan.toml``: measurement settings, reference models and the list of suspects."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from decimal import Decimal, InvalidOperation
from difflib import get_close_matches
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, cast

from glasslog.encoding.statement import JSON_BYTES_MAX, from_json
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog_artifacts.files.locations import is_url, resolve
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, decode_text, in_utf8, parse_table, quote

WEIGHTING = "reference-v1"  # of a stored plan that names none; `watermark init` names the other in a new one
OWNER_WEIGHTING = "owner-v2"  # the score that uses the served model's probabilities (B22)
_ROOT = re.compile(rf"(?:{TENSORS}:)?([0-9a-f]{{64}})", re.IGNORECASE)
_DIGEST = re.compile("(?:sha256:)?([0-9a-f]{64})", re.IGNORECASE)
_REFERENCES_MAX = 256
_LEAST_AND_MOST = {
    "window": (1, 1),
    "layers": (1, 8),
    "places": (1, 100_000_000),
    "length": (1, 100_000),
    "skipped": (0, 100_000),
    "kept": (2, 10_000_000),
}


@dataclass(frozen=True, slots=True)
class Settings:
    """Measurement settings, with the defaults that ``plan.toml`` can override."""

    window: int = 1
    layers: int = 6
    weighting: str = WEIGHTING
    places: int = 160_000
    length: int = 64
    temperature: str = "1"
    skipped: int = 8  # initial tokens of a text or output that are not scored
    kept: int = 64  # the reference's top tokens that are scored at each position


@dataclass(frozen=True, slots=True)
class SuspectList:
    """A pre-registered list of suspects: its salted digest and its length."""

    digest: bytes
    count: int


class PlanConfig(NamedTuple):
    """The contents of ``plan.toml``. ``references`` are hexadecimal content roots."""

    settings: Settings
    references: tuple[str, ...] = ()
    suspects: SuspectList | None = None
    names_weighting: bool = False


def read_settings(path: Path, data: bytes | None, *, for_inputs: bool) -> PlanConfig:
    """Parse ``plan.toml``, or return the defaults if ``data`` is None. Label plans have one watermark layer.

    Raises:
        OperatingError: COINS-10 for an invalid setting; FILE-01 if a reference's attestation is missing.
    """
    defaults = Settings(layers=1) if for_inputs else Settings()
    if data is None:
        return PlanConfig(defaults)
    try:
        table = parse_table(data)
    except TextError as error:
        refuse("COINS-10", f"{path} {error.fact}", error.next_step)
    known = [field.name for field in fields(Settings)]
    for name in table:
        if name not in (*known, "references", "suspects"):
            near = get_close_matches(name, [*known, "references", "suspects"], 1)
            fact = f"{path} has the unknown setting {quote(name)}"
            refuse("COINS-10", fact, f"write {near[0]}" if near else f"use one of {', '.join(known)}")
    given = {name: _read_setting(path, name, table[name]) for name in known if name in table}
    if for_inputs and given.get("layers", 1) != 1:
        refuse("COINS-10", f"{path}: layers must be 1 in a plan with inputs")
    if for_inputs and given.get("weighting") == OWNER_WEIGHTING:
        fact = f"{path}: the weighting {OWNER_WEIGHTING} is for texts, but this plan has inputs"
        refuse("COINS-10", fact, "remove the line with weighting")
    settings = Settings(**{**{name: getattr(defaults, name) for name in known}, **given})
    references = _read_references(path, table.get("references", []))
    return PlanConfig(settings, references, _read_suspects(path, table), names_weighting="weighting" in table)


def add_owner_weighting(data: bytes) -> bytes:
    """Return a valid ``plan.toml`` that names no weighting, with ``OWNER_WEIGHTING`` added."""
    text = decode_text(data)
    if text.lstrip().startswith("{"):  # ``parse_table`` also reads JSON
        return json.dumps({"weighting": OWNER_WEIGHTING, **parse_table(data)}, indent=1).encode() + b"\n"
    return f'weighting = "{OWNER_WEIGHTING}"\n{text}'.encode()  # first, or it could become a key of a table


def _read_setting(path: Path, name: str, value: Any) -> Any:  # noqa: ANN401 - as TOML has it
    if name == "weighting":
        if value not in (WEIGHTING, OWNER_WEIGHTING):
            fact = f"{path}: weighting is {quote(value)}, but only {WEIGHTING} and {OWNER_WEIGHTING} are supported"
            refuse("COINS-10", fact, f'write weighting = "{OWNER_WEIGHTING}"')
        return value
    if name == "temperature":
        return _read_temperature(path, value)
    least, most = _LEAST_AND_MOST[name]
    if type(value) is not int or not least <= value <= most:
        allowed = f"must be {least}" if least == most else f"must be an integer from {least} to {most}"
        refuse(
            "COINS-10",
            f"{path}: {name} is {quote(value)}, but {allowed}",
            f"write {name} = {getattr(Settings(), name)}",
        )
    return value


def _read_temperature(path: Path, value: object) -> str:
    """Return a temperature as a canonical decimal string, without exponent or trailing zeros."""
    try:
        number = Decimal(str(value)) if type(value) in (int, float, str) else Decimal("NaN")
    except InvalidOperation:
        number = Decimal("NaN")
    if not number.is_finite() or not 0 <= number <= 10 or number != round(number, 6):
        refuse("COINS-10", f"{path}: temperature is {quote(value)}", "write a number from 0 to 10: temperature = 0.7")
    text = f"{number:f}"
    return (text.rstrip("0").rstrip(".") if "." in text else text) or "0"


def _read_references(path: Path, value: object) -> tuple[str, ...]:
    """Resolve the references, each a content root or a model attestation file, to content roots."""
    words = cast("list[object]", value) if isinstance(value, list) else [None]
    if not all(isinstance(word, str) for word in words):
        refuse(
            "COINS-10", f"{path}: references is not a list of strings", 'write references = ["CONTENT ROOT OR FILE", …]'
        )
    if len(words) > _REFERENCES_MAX:
        refuse("COINS-10", f"{path}: {len(words)} references are listed, at most {_REFERENCES_MAX} are allowed")
    return tuple(dict.fromkeys(find_root(str(word), path.parent, f"{path}: the reference") for word in words))


def find_root(word: str, folder: Path, what: str) -> str:
    """Return a model's hexadecimal content root. Raises as ``find_model``."""
    return find_model(word, folder, what)[0]


def find_model(word: str, folder: Path, what: str) -> tuple[str, str | None]:
    """Resolve a content root or a model attestation file to a hexadecimal root and, if known, the model's name.

    ``what`` describes the value in error messages.

    Raises:
        OperatingError: FILE-01 if it is neither; COINS-10 if the file attests no model with a content root.
    """
    if (found := _ROOT.fullmatch(word.strip())) is not None:
        return found[1].lower(), None
    place = folder / word
    if not place.is_file():
        step = "give the content root that `glasslog attest model` prints, or the attestation file that it writes"
        refuse("FILE-01", f"{what} {quote(word)} is neither a content root nor an existing file", step)
    if place.stat().st_size > JSON_BYTES_MAX:
        refuse("COINS-10", f"{place} is too large to be an attestation", _attesting())
    try:
        model = Model.read(from_json(in_utf8(read_small(place, JSON_BYTES_MAX))))
    except ProtocolError as error:
        refuse("COINS-10", f"{place} is not a model attestation: {error.fact}", _attesting())
    root = None if model.content_root is None else model.content_root.digest.get(TENSORS)
    if not isinstance(root, bytes):
        refuse(
            "COINS-10", f"{place} attests a model without a content root", "name a model whose tensors could be read"
        )
    return root.hex(), model.name


def find_given_model(word: str, what: str) -> tuple[str, str | None]:
    """Resolve a command-line value as ``find_model`` does, and also accept a model folder or URL.

    References in a plan are never fetched, because a plan may come from a third party.
    """
    if _ROOT.fullmatch(word.strip()) or not (is_url(word) or (word and Path(word).is_dir())):
        return find_model(word, Path(), what)
    from glasslog_artifacts.progress import show_reading
    from glasslog_artifacts.weights.model_identity import identify_model

    location = resolve(word, weights_only=True)
    with show_reading(location) as on_read:
        return identify_model(location, cache=None, on_read=on_read).root.hex(), location.name


def _attesting() -> str:
    return "attest the model with `glasslog attest model WEIGHTS -o FILE`, or give its content root"


def _read_suspects(path: Path, table: Mapping[str, Any]) -> SuspectList | None:
    if "suspects" not in table:
        return None
    given: object = table["suspects"]
    fields = cast("dict[str, Any]", given) if isinstance(given, dict) else {}
    if fields.keys() != {"list", "count"}:
        _refuse_suspects(path)
    digest, count = _DIGEST.fullmatch(str(fields["list"])), fields["count"]
    if digest is None or type(count) is not int or not 1 <= count <= 1 << 21:
        _refuse_suspects(path)
    return SuspectList(bytes.fromhex(digest[1]), count)


def _refuse_suspects(path: Path) -> NoReturn:
    step = 'write suspects = { list = "SHA-256 OF THE SALTED LIST", count = 3 }'
    refuse("COINS-10", f"{path}: the setting `suspects` needs the digest of a list and its length", step)

"""What is declared about a data set: by its owner in a TOML file, or by a Croissant description (D9).

Facts have the members, names and forms of the `dataset` predicate (specs/statements/README.md), without those that are
measured. What the owner says stands; what only Croissant says is marked as declared and unverified.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, date, datetime
from decimal import Decimal, InvalidOperation
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from glasslog.codec import Map
from glasslog.errors import DecodeError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.schema import list_members, list_unknown
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small
from glasslog_host.text_files import TextError, parse_table, quote
from glasslog_lab.datasets.croissant import Croissant

if TYPE_CHECKING:
    from glasslog_lab.formats.facts import Reference

Facts: TypeAlias = dict[str, Any]  # as JSON: a predicate's members by their names in a statement

_FACTS_BYTES_MAX = 1 << 20
MEASURED = frozenset({
    "recordsRoot", "orderRoot", "normalForms", "reading", "blinded", "recordForm", "records", "bytes", "files",
    "manifest", "metadata", "declaredUnverified", "overlap", "recordContents",
})  # fmt: skip

# The template's ranges: upper end, and the range in its words. What is above the last has the last words.
_TOKENS = ((10**9, "less than 1 billion tokens"), (10**13, "1 billion to 10 trillion tokens"),
           (None, "more than 10 trillion tokens"))  # fmt: skip
_IMAGES = ((10**6, "less than 1 million images"), (10**9, "1 million to 1 billion images"),
           (None, "more than 1 billion images"))  # fmt: skip
_HOURS = ((10**4, "less than 10 000 hours"), (10**6, "10 000 to 1 million hours"),
          (None, "more than 1 million hours"))  # fmt: skip
# Ours, for what the template leaves to free text.
_BYTES = ((1 << 30, "less than 1 GiB"), (1 << 40, "1 GiB to 1 TiB"), (None, "more than 1 TiB"))
_BANDS: dict[str, tuple[str, tuple[tuple[int | None, str], ...]]] = {
    "text": ("tokens", _TOKENS), "image": ("images", _IMAGES), "audio": ("hours", _HOURS), "video": ("hours", _HOURS),
    "tabular": ("bytes", _BYTES), "other": ("bytes", _BYTES),
}  # fmt: skip


def size_band(modality: str, amount: Decimal) -> str:
    """Return the range of a quantity: tokens of text, images, hours of audio or video, bytes of anything else."""
    for end, words in _BANDS[modality][1]:
        if end is None or amount < end:
            return words
    raise AssertionError("the last range has no end")


def read_size(text: str) -> Facts:
    """Return the size band of ``text=1200000000``, a modality and its quantity; the quantity itself is not kept.

    Raises:
        OperatingError: DATA-28 no modality, or no number from 0 on.
    """
    modality, _, number = text.partition("=")
    amount = _read_amount(number)
    if modality not in _BANDS or amount is None:
        refuse("DATA-28", f"{quote(text)} is no size such as text=1200000000, with one of {', '.join(_BANDS)}")
    return {"modality": modality, "band": size_band(modality, amount)}


def read_facts(path: Path) -> Facts:
    """Return the facts in a file of TOML, or of JSON.

    Raises:
        OperatingError: FILE-01 not readable; DATA-28 neither of them, a member that there is not, one that is measured,
            or a size whose band and number differ. What else a member may not be is found when the statement is made.
    """
    data = read_small(path, _FACTS_BYTES_MAX)
    try:
        facts = cast("Facts", _as_json(parse_table(data), str(path)))
    except TextError as error:
        raise OperatingError("DATA-28", f"{path} {error.fact}", error.next_step) from error
    if unknown := list_unknown(Dataset, cast("Map", facts)):
        refuse("DATA-28", f"{path} says {quote(unknown[0])}, which a data set has not")
    if measured := sorted(facts.keys() & MEASURED):
        refuse("DATA-28", f"{path} says {measured[0]}, which is measured and not declared")
    if isinstance(listed := facts.get("size"), list):
        sizes = cast("list[object]", listed)
        facts["size"] = [_complete_size(cast("Facts", one), path) if isinstance(one, dict) else one for one in sizes]
    return facts


def read_croissant_facts(croissant: Croissant) -> tuple[Facts, list[str]]:
    """Return what a Croissant description says of its data set, and notes on what a statement cannot carry of it.

    Raises:
        OperatingError: IMPORT-nn, it cannot be read.
    """
    from glasslog_lab.formats.croissant import import_croissant

    imported = import_croissant(croissant.data, quote(croissant.name))
    notes, found = list(imported.notes), Facts()
    for said in imported.datasets[:1]:
        members: Facts = {
            "name": said.name, "version": said.version, "description": said.description, "license": said.license,
            "identifier": said.uri, "languages": list(said.languages),
            "derivedFrom": [_as_resource(one) for one in said.derived_from],
        }  # fmt: skip
        for member in list_members(Dataset):
            if not (value := members.get(member.name)):
                continue
            try:
                member.kind.load(value, member.name)
            except DecodeError:
                notes.append(
                    f"{member.name} {quote(str(value))} is left to the Croissant file: no statement can carry it"
                )
            else:
                found[member.name] = value
    return found, notes


def _complete_size(size: Facts, path: Path) -> Facts:
    """Return a size with the band that its exact number lies in."""
    match size:
        case {"modality": str(modality), "exact": {"unit": str(unit), "amount": str(text)}}:
            amount = _read_amount(text)
        case _:
            return size
    if amount is None or modality not in _BANDS or unit != _BANDS[modality][0]:
        return size
    fits, band = size_band(modality, amount), size.get("band")
    if band not in (None, fits):
        refuse("DATA-28", f"{path} says {quote(band)} of {amount} {unit}, which is {fits}")
    return {**size, "band": fits}


def _read_amount(text: str) -> Decimal | None:
    try:
        amount = Decimal(text)
    except InvalidOperation:
        return None
    return amount if amount.is_finite() and 0 <= amount < 10**40 else None


def _as_json(value: object, path: str) -> object:
    """Return a TOML value as JSON has it: days and times as RFC 3339 writes them, times in UTC to the second."""
    if isinstance(value, Mapping):
        return {name: _as_json(item, path) for name, item in cast("Mapping[str, object]", value).items()}
    if isinstance(value, list):
        return [_as_json(item, path) for item in cast("list[object]", value)]
    if isinstance(value, datetime):
        if value.tzinfo is None:
            refuse("DATA-28", f"{path} says the time {value.isoformat()} without its zone")
        return value.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, str | bool | int | float):
        return value
    fact = f"holds {value}, a time without a day" if value is not None else "holds null, which says nothing"
    raise OperatingError("DATA-28", f"{path} {fact}")


def _as_resource(reference: Reference) -> Facts:
    members = {"name": reference.name, "uri": reference.uri, "digest": dict(reference.digests) or None}
    return {name: value for name, value in members.items() if value is not None}

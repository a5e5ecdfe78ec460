"""Read the facts declared about a dataset, from its owner's TOML file (D9).

Facts use the fields of the `dataset` predicate (attestation-types.md), except the measured ones. The owner's
facts take precedence; facts that come only from Croissant are marked as declared and unverified.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, date, datetime
from decimal import Decimal, InvalidOperation
from pathlib import Path
from typing import Any, cast

from glasslog.encoding.codec import Map
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.undeclared_fields import list_unknown
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, parse_table, quote

Facts = dict[str, Any]  # predicate fields as JSON

# The explorer links only these (D35).
_CONTACT = re.compile(r"mailto:[\w.+-]+@[\w-]+(?:\.[\w-]+)+|https://[\w.:-]+(?:[/?#][!-~]*)?", re.ASCII)
_FACTS_BYTES_MAX = 1 << 20
MEASURED = frozenset(
    {
        "recordsRoot",
        "orderRoot",
        "normalForms",
        "reading",
        "blinded",
        "recordForm",
        "records",
        "bytes",
        "files",
        "manifest",
        "metadata",
        "declaredUnverified",
        "overlap",
        "recordContents",
    }
)

# The size ranges of the EU training content template, as (upper bound, wording).
_TOKENS = (
    (10**9, "less than 1 billion tokens"),
    (10**13, "1 billion to 10 trillion tokens"),
    (None, "more than 10 trillion tokens"),
)
_IMAGES = (
    (10**6, "less than 1 million images"),
    (10**9, "1 million to 1 billion images"),
    (None, "more than 1 billion images"),
)
_HOURS = ((10**4, "less than 10 000 hours"), (10**6, "10 000 to 1 million hours"), (None, "more than 1 million hours"))
# Our own ranges, where the template allows free text.
_BYTES = ((1 << 30, "less than 1 GiB"), (1 << 40, "1 GiB to 1 TiB"), (None, "more than 1 TiB"))
_BANDS: dict[str, tuple[str, tuple[tuple[int | None, str], ...]]] = {
    "text": ("tokens", _TOKENS),
    "image": ("images", _IMAGES),
    "audio": ("hours", _HOURS),
    "video": ("hours", _HOURS),
    "tabular": ("bytes", _BYTES),
    "other": ("bytes", _BYTES),
}


def size_band(modality: str, amount: Decimal) -> str:
    """Return the size range for an amount: tokens of text, images, hours of audio or video, or otherwise bytes."""
    for end, words in _BANDS[modality][1]:
        if end is None or amount < end:
            return words
    raise AssertionError("the last range has no end")


def read_size(text: str) -> Facts:
    """Parse a size such as ``text=1200000000`` into its modality and size range; the exact amount is dropped.

    Raises:
        OperatingError: DATA-28 an unknown modality, or not a non-negative number.
    """
    modality, _, number = text.partition("=")
    amount = _read_amount(number)
    if modality not in _BANDS or amount is None:
        refuse("DATA-28", f"{quote(text)} is not a size such as text=1200000000, with one of {', '.join(_BANDS)}")
    return {"modality": modality, "band": size_band(modality, amount)}


def read_contact(text: str) -> str:
    """Return an email or web address as a URI; raises OperatingError DATA-28 if it is neither."""
    uri = text if text.startswith(("mailto:", "https://")) else f"mailto:{text}"
    if not _CONTACT.fullmatch(uri):
        refuse("DATA-28", f"the contact {quote(text)} is neither an email address nor an https:// URL", "correct it")
    return uri


def read_facts(path: Path) -> Facts:
    """Read facts from a TOML or JSON file. Their values are validated when the attestation is built.

    Raises:
        OperatingError: FILE-01 not readable; DATA-28 not TOML or JSON, an unknown or measured field, or a size whose
            range and amount disagree.
    """
    data = read_small(path, _FACTS_BYTES_MAX)
    try:
        facts = cast("Facts", _as_json(parse_table(data), str(path)))
    except TextError as error:
        raise OperatingError("DATA-28", f"{path} {error.fact}", error.next_step) from error
    if unknown := list_unknown(Dataset, cast("Map", facts)):
        refuse("DATA-28", f"{path} sets {quote(unknown[0])}, which is not a dataset field")
    if measured := sorted(facts.keys() & MEASURED):
        refuse("DATA-28", f"{path} sets {measured[0]}, which is measured and cannot be declared")
    if isinstance(listed := facts.get("size"), list):
        sizes = cast("list[object]", listed)
        facts["size"] = [
            _complete_size(cast("Facts", size), path) if isinstance(size, dict) else size for size in sizes
        ]
    return facts


def _complete_size(size: Facts, path: Path) -> Facts:
    """Add the size range that contains a size's exact amount."""
    match size:
        case {"modality": str(modality), "exact": {"unit": str(unit), "amount": str(text)}}:
            amount = _read_amount(text)
        case _:
            return size
    if amount is None or modality not in _BANDS or unit != _BANDS[modality][0]:
        return size
    fits, band = size_band(modality, amount), size.get("band")
    if band not in (None, fits):
        refuse("DATA-28", f"{path} gives the range {quote(band)} for {amount} {unit}, but the correct range is {fits}")
    return {**size, "band": fits}


def _read_amount(text: str) -> Decimal | None:
    try:
        amount = Decimal(text)
    except InvalidOperation:
        return None
    return amount if amount.is_finite() and 0 <= amount < 10**40 else None


def _as_json(value: object, path: str) -> object:
    """Convert a TOML value to JSON, with dates and times in RFC 3339 and times in UTC to the second."""
    if isinstance(value, Mapping):
        return {name: _as_json(item, path) for name, item in cast("Mapping[str, object]", value).items()}
    if isinstance(value, list):
        return [_as_json(item, path) for item in cast("list[object]", value)]
    if isinstance(value, datetime):
        if value.tzinfo is None:
            refuse("DATA-28", f"{path} has the time {value.isoformat()} without a time zone")
        return value.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, str | bool | int | float):
        return value
    fact = f"holds {value}, a time without a date" if value is not None else "holds null, which is not allowed"
    raise OperatingError("DATA-28", f"{path} {fact}")

from __future__ import annotations

import json
import re
import struct
from collections.abc import Iterator
from itertools import islice, product
from typing import Any, cast

from glasslog_lab.datasets.canonical_json import parse, write
from glasslog_lab.datasets.record import Record, read_value

_ROUNDINGS_MAX = 512
_DECIMAL = re.compile(r"-?[0-9]{1,20}\.[0-9]{1,20}(?:[eE][+-]?[0-9]{1,2})?")


def list_roundings(record: Record, *, in_strings: bool) -> Iterator[Record]:
    """Yield variants of a record as Parquet may store it, with columns rounded to float32 or float16 (D1).

    As a float32, 0.1 is 0.10000000149011612. With ``in_strings``, numbers written as text are rounded too.
    """
    if record.kind not in {"json", "typed"} or isinstance(record.meaning, bytes):
        return
    value: Any = json.loads(write(record.meaning))
    row = cast("dict[str, Any]", value) if isinstance(value, dict) else {"": value}
    # Each column's distinct values: as float32, as given, and as float16.
    choices = [
        [*{repr(item): item for item in (_round(given, width, in_strings) for width in "fde")}.values()]
        for given in row.values()
    ]
    for chosen in islice(product(*choices), _ROUNDINGS_MAX):
        rounded = dict(zip(row, chosen, strict=True))
        if rounded != row:
            yield read_value(parse(json.dumps(rounded if row is value else chosen[0]).encode()), record.kind)


def _round(value: Any, width: str, in_strings: bool) -> Any:  # noqa: ANN401  any JSON
    if isinstance(value, dict):
        return {name: _round(item, width, in_strings) for name, item in cast("dict[str, Any]", value).items()}
    if isinstance(value, list):
        return [_round(item, width, in_strings) for item in cast("list[object]", value)]
    if not isinstance(value, float) and not (in_strings and isinstance(value, str) and _DECIMAL.fullmatch(value)):
        return value
    try:
        [rounded] = struct.unpack(f"<{width}", struct.pack(f"<{width}", float(value)))
    except OverflowError:
        return value
    return value if rounded == float(value) else rounded

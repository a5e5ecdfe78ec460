"""Measure Arrow values as JSON before they become Python values (D11).

A few bytes of Arrow can stand for millions of nulls, or for many copies of one long text.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any

from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX

# Types by their pyarrow names.
BYTES_TYPES = ("binary", "large_binary", "fixed_size_binary", "binary_view")
TEXT_TYPES = ("string", "large_string", "string_view")
LIST_TYPES = ("list", "large_list", "fixed_size_list")
LIST_VIEW_TYPES = ("list_view", "large_list_view")
_WORD_BYTES = 4  # of null or true; a field name with its punctuation has at least as many

type ArrowObject = Any  # pyarrow has no types


def is_type(kind: ArrowObject, names: tuple[str, ...]) -> bool:
    """Return whether an Arrow type is one of those that pyarrow calls ``names``."""
    types = import_module("pyarrow.types")
    return any(getattr(types, f"is_{name}")(kind) for name in names)


class JsonSizer:
    """A measurer of the canonical JSON of Arrow values, which never overestimates unless ``with_json_text`` is set.

    With that option, a JSON column counts with the length of its text, which can exceed that of its canonical form.
    """

    def __init__(self, *, with_json_text: bool) -> None:
        self._with_json_text = with_json_text
        self._arrow: ArrowObject = import_module("pyarrow")
        self._compute: ArrowObject = import_module("pyarrow.compute")

    def measure_rows(self, batch: ArrowObject) -> int:
        """Return the total size of a batch's rows."""
        commas: int = batch.num_rows * max(0, batch.num_columns - 1)
        return commas + sum(map(self._measure, batch.columns))

    def _measure(self, array: ArrowObject) -> int:
        """Return the total size of the values that are not null."""
        kind = array.type
        present: int = len(array) - array.null_count
        if not present or is_type(kind, ("run_end_encoded",)):  # pyarrow does not count the nulls in runs
            return 0
        if isinstance(kind, self._arrow.BaseExtensionType):
            is_measured = self._with_json_text or kind.extension_name != "arrow.json"
            return self._measure(array.storage) if is_measured else 0
        if is_type(kind, TEXT_TYPES + BYTES_TYPES):
            return self._add_up(self._find_lengths(array))
        if is_type(kind, LIST_TYPES + LIST_VIEW_TYPES):
            return self._measure_lists(array)
        if is_type(kind, ("map",)):
            return self._measure_lists(self._drop_keys(array))
        if is_type(kind, ("struct",)):
            names_size: int = _WORD_BYTES * kind.num_fields
            return present * names_size + sum(map(self._measure, array.flatten()))
        if is_type(kind, ("dictionary",)):
            return self._measure_dictionary(array)
        return present * _WORD_BYTES if is_type(kind, ("boolean",)) else present

    def _measure_lists(self, array: ArrowObject) -> int:
        commas = self._add_up(self._compute.list_value_length(array))
        if commas > RECORD_BYTES_MAX:
            return commas  # which is enough to know, and flattening may copy the items
        items = array.flatten()
        nulls: int = items.null_count
        return commas + nulls * _WORD_BYTES + self._measure(items)

    def _drop_keys(self, maps: ArrowObject) -> ArrowObject:
        """Return each map's values as a list. A key can be longer than the field name that it becomes."""
        offsets = self._arrow.concat_arrays([maps.offsets])  # pyarrow takes a mask only with unsliced offsets
        return self._arrow.ListArray.from_arrays(offsets, maps.values.field(1), mask=maps.is_null())

    def _measure_dictionary(self, array: ArrowObject) -> int:
        """Measure only the entries in use, because all batches of a file may share one large dictionary."""
        used = self._compute.value_counts(array.indices.drop_null())
        if is_type(array.type.value_type, ("string", "large_string", "binary", "large_binary")):
            lengths = self._find_lengths(array.dictionary.take(used.field("values")))
            return self._add_up(self._compute.multiply(lengths, used.field("counts")))
        return len(used)

    def _find_lengths(self, array: ArrowObject) -> ArrowObject:
        if is_type(array.type, ("string_view", "binary_view")):
            array = array.cast(self._arrow.large_binary())  # pyarrow cannot measure views
        return self._compute.binary_length(array)

    def _add_up(self, numbers: ArrowObject) -> int:
        total: int = self._compute.sum(numbers, min_count=0).as_py()
        return total

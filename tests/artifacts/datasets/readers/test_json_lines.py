"""Lines that are read together, at less cost, are the records that they are one by one (D3)."""

from __future__ import annotations

import json
from itertools import product
from random import Random

import pytest

from glasslog_artifacts.datasets import canonical_json
from glasslog_artifacts.datasets.canonical_json import JsonError
from glasslog_artifacts.datasets.readers.json_reader import _JsonReader
from glasslog_artifacts.datasets.readers.lines import LineReader, _TextReader
from glasslog_artifacts.datasets.record_digests import TEXT_BYTES_MAX
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from support.unusual_json import draw_line

READERS: list[LineReader] = [
    _JsonReader(None, (), strict=False),
    _JsonReader("text", (("text", "of a folder"),), strict=True),
    _TextReader(texts=True),
]


@pytest.mark.parametrize("reader", READERS)
def test_usual_lines_are_read_as_each_alone(reader: LineReader) -> None:
    random, usual = Random(1), list[bytes]()
    large = b'"' + b"," * TEXT_BYTES_MAX + b'"'
    for line in [*(draw_line(random) for _ in range(1500)), b"[" * 129 + b"]" * 129, b"[" * 5000, b"\0", large]:
        if (together := reader.read_usual([b'{"text":1}', line])) is not None:
            assert repr(together[1:]) == repr([reader.read(line)])  # to Python, 1 and true are equal
            usual.append(line)
    assert 300 < len(usual) < 1500
    assert reader.read_usual(usual) == [*map(reader.read, usual)]


def test_values_are_written_alike_where_python_has_no_encoder_in_c(monkeypatch: pytest.MonkeyPatch) -> None:
    value = canonical_json.parse(b'{"b":[1.5,null,"\\u00e9\\n"],"a":1e21}')
    monkeypatch.setattr(json.encoder, "c_make_encoder", None)
    monkeypatch.setattr(canonical_json, "_encode_in_parts", canonical_json._make_encoder())
    assert canonical_json.write(value) == '{"a":1e+21,"b":[1.5,null,"\xe9\\n"]}'.encode()
    assert canonical_json.write([True, "\xe9"]) == '[true,"\xe9"]'.encode()
    with pytest.raises(JsonError, match="half of a surrogate pair"):
        canonical_json.write(["\ud800"])


def test_shapes_are_the_same_wherever_a_file_is_cut() -> None:
    records = [READERS[0].read(line) for line in (b"{}", b"1", b'{"a":1}')] + [READERS[2].read(b"text")]
    for some, cut in product(product(records, repeat=3), range(4)):
        whole, first, second = ShapeCollector(), ShapeCollector(), ShapeCollector()
        whole.add(some)
        first.add(some[:cut])
        second.add(some[cut:])
        first.merge(second)
        assert first.result() == whole.result()
        assert not any(whole.result().why_never(one, normal=normal) for one in some for normal in (False, True))

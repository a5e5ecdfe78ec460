"""Locate the initializers and constants of an ONNX model's graphs, directly in the protobuf on disk.

In the main graph a tensor keeps its own name; in a subgraph it is prefixed with the node and attribute (K4). Its
elements can be stored in eight ways. Source: ``onnx.proto`` of ONNX 1.23 (IR version 14).
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import PurePosixPath
from typing import NamedTuple

from glasslog_artifacts.weights.readers.dtypes import BITS, ONNX_DTYPES, byte_count, refuse_type
from glasslog_artifacts.weights.readers.protobuf import (
    BYTES,
    CODE,
    FIELDS_MAX,
    FIXED32,
    FIXED64,
    VARINT,
    Field,
    Message,
)
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    DIMENSIONS_MAX,
    TENSORS_MAX,
    Container,
    Owner,
    ScatteredBytes,
    Span,
    TensorBytes,
    TensorLocation,
    Varints,
    check_shape,
    is_below,
)
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

DEPTH_MAX = 16
_BAD = "WEIGHTS-51"
_KEPT_MAX = 256
_KEPT = {2: "producer_name", 3: "producer_version", 4: "domain"}
_RUNS_MAX = 4_096
_STRING_TYPE = 8
_RAW = 9
# By TensorProto list field: the fixed element width (0 for varints), and the dtypes that it may hold.
_LISTS = {
    4: (4, {"F32", "C64"}),
    5: (
        0,
        {
            "I32",
            "I16",
            "I8",
            "U16",
            "U8",
            "BOOL",
            "F16",
            "BF16",
            "F8_E4M3",
            "F8_E4M3FNUZ",
            "F8_E5M2",
            "F8_E5M2FNUZ",
            "F8_E8M0",
            "F6_E2M3",
            "F6_E3M2",
            "I4",
            "U4",
            "F4",
            "I2",
            "U2",
        },
    ),
    7: (0, {"I64"}),
    10: (8, {"F64", "C128"}),
    11: (0, {"U32", "U64"}),
}

FindSize = Callable[[str], int]


class _Graph(NamedTuple):
    message: Message
    prefix: str
    depth: int
    owner: Owner
    nodes: int  # the field number of its nodes: 1 in a graph, 7 in a function


def read_onnx(name: str, window: Window, find_size: FindSize) -> Container:
    """Return the tensors of an ONNX model; ``find_size`` returns the size of a sibling file.

    Raises:
        OperatingError: WEIGHTS-50 to WEIGHTS-53, WEIGHTS-15, WEIGHTS-16.
    """
    model = Message(window, 0, window.size, [FIELDS_MAX])
    metadata, waiting = _read_model(model)
    placed = list[TensorLocation]()
    while waiting:
        graph = waiting.pop()
        if graph.depth > DEPTH_MAX:
            refuse("WEIGHTS-53", f"nests graphs deeper than {DEPTH_MAX}")
        _read_graph(name, graph, placed, waiting, find_size)
        if len(placed) > TENSORS_MAX:
            refuse("WEIGHTS-15", f"holds more than {TENSORS_MAX} tensors")
    return Container("onnx", tuple(placed), metadata)


def _read_model(model: Message) -> tuple[dict[str, str], list[_Graph]]:
    metadata, graphs, main = dict[str, str](), list[_Graph](), 0
    for field in model.fields():
        if field.number == 7:
            main += 1
            graphs.append(_Graph(model.inner(field), "", 0, Owner.MODEL, 1))
        elif field.number == 20:
            training = model.inner(field)
            for number, inner in enumerate(subfield for subfield in training.fields() if subfield.number in (1, 2)):
                graphs.append(_Graph(training.inner(inner), f"training_info.{number}/", 0, Owner.OPTIMIZER, 1))
        elif field.number == 25:
            function = model.inner(field)
            texts = {
                subfield.number: function.text(subfield) for subfield in function.fields() if subfield.number in (1, 10)
            }
            graphs.append(_Graph(function, f"{texts.get(10, '')}:{texts.get(1, '')}/", 0, Owner.MODEL, 7))
        elif field.number in _KEPT:
            metadata[_KEPT[field.number]] = model.text(field)
        elif field.number == 14 and len(metadata) < _KEPT_MAX:
            entry = model.inner(field)
            pair = {subfield.number: entry.text(subfield) for subfield in entry.fields() if subfield.number in (1, 2)}
            metadata[pair.get(1, "")] = pair.get(2, "")
    if main != 1:
        refuse(CODE, f"is not an ONNX model: {main} graphs at its root instead of one")
    return metadata, graphs


def _read_graph(
    name: str, graph: _Graph, placed: list[TensorLocation], waiting: list[_Graph], find_size: FindSize
) -> None:
    message, number = graph.message, 0
    for field in message.fields():
        if field.number == 5 and graph.nodes == 1:
            tensor = read_tensor(name, message.inner(field), graph.prefix, None, graph.owner, find_size)
            placed += [tensor] if tensor else []
        elif field.number == 15 and graph.nodes == 1:
            refuse("WEIGHTS-16", f"holds an unsupported sparse initializer at byte {field.begin}")
        elif field.number == graph.nodes:
            _read_node(name, graph, message.inner(field), number, placed, waiting, find_size)
            number += 1


def _read_node(
    name: str,
    graph: _Graph,
    node: Message,
    number: int,
    placed: list[TensorLocation],
    waiting: list[_Graph],
    find: FindSize,
) -> None:
    attributes, output, title, kind = list[Field](), None, "", ""
    for field in node.fields():
        if field.number == 5:
            attributes.append(field)
        elif field.number == 2 and output is None:
            output = node.text(field)
        elif field.number == 3:
            title = node.text(field)
        elif field.number == 4:
            kind = node.text(field)
    title = title or f"{kind}_{number}"
    for field in attributes:
        attribute = node.inner(field)
        fields = [subfield for subfield in attribute.fields() if subfield.number in (1, 5, 6, 11, 22, 23)]
        label = next((attribute.text(subfield) for subfield in fields if subfield.number == 1), "")
        for at, subfield in enumerate(subfield for subfield in fields if subfield.number in (6, 11)):
            place = f"{graph.prefix}{title}.{label}{at or ''}/"
            waiting.append(_Graph(attribute.inner(subfield), place, graph.depth + 1, graph.owner, 1))
        if kind != "Constant":
            continue
        if any(subfield.number in (22, 23) for subfield in fields):
            refuse("WEIGHTS-16", f"holds the sparse constant {quote(output)}, which is not supported")
        for subfield in fields:
            if subfield.number == 5:
                if output is None:
                    refuse(_BAD, f"the constant {quote(title)} has no output")
                tensor = read_tensor(name, attribute.inner(subfield), graph.prefix, output, graph.owner, find)
                placed += [tensor] if tensor else []


class _Parts:
    """The parsed fields of a TensorProto."""

    def __init__(self, message: Message) -> None:
        self.dims = list[int]()
        self.kind = 0
        self.name = ""
        self.runs = dict[int, list[Field]]()
        self.external = dict[str, str]()
        self.is_external = False
        seen = set[int]()
        for field in message.fields():
            if field.number in (2, 3, 8, _RAW, 14) and field.number in seen:
                refuse(_BAD, f"a tensor states field {field.number} twice, the second at byte {field.begin}")
            seen.add(field.number)
            self._take(message, field)

    def _take(self, message: Message, field: Field) -> None:
        match field.number:
            case 1:
                self.dims += message.integers(field, DIMENSIONS_MAX)
                if len(self.dims) > DIMENSIONS_MAX:
                    refuse(_BAD, "a tensor has more than 64 dimensions")
            case 2:
                self.kind = field.value
            case 3:
                refuse("WEIGHTS-16", "holds a tensor in segments")
            case 8:
                self.name = message.text(field)
            case 4 | 5 | 7 | 9 | 10 | 11:
                runs = self.runs.setdefault(field.number, [])
                if field.end > field.begin:
                    runs.append(field)
                if len(runs) > _RUNS_MAX:
                    refuse("WEIGHTS-15", f"a tensor is in more than {_RUNS_MAX} pieces")
            case 13:
                entry = message.inner(field)
                pair = {subfield.number: entry.text(subfield) for subfield in entry.fields()}
                self.external[pair.get(1, "")] = pair.get(2, "")
            case 14:
                self.is_external = field.value == 1
            case _:
                pass


def read_tensor(
    name: str, message: Message, prefix: str, title: str | None, owner: Owner, find_size: FindSize
) -> TensorLocation | None:
    """Locate a TensorProto's tensor, named ``prefix`` plus ``title`` or its own name; None for a string tensor.

    Raises:
        OperatingError: WEIGHTS-50 malformed, WEIGHTS-51 inconsistent, WEIGHTS-52 external data outside the model's
            folder, WEIGHTS-16 stored in segments; any error of ``find_size``.
    """
    parts = _Parts(message)
    if parts.kind == _STRING_TYPE:
        return None
    full = prefix + (parts.name if title is None else title)
    if parts.kind not in ONNX_DTYPES:
        refuse_type(_BAD, full, parts.kind, max(ONNX_DTYPES))
    dtype = ONNX_DTYPES[parts.kind]
    shape = tuple(parts.dims)
    count = check_shape(full, shape, _BAD)
    length = byte_count(dtype, count)
    filled = [number for number, runs in parts.runs.items() if runs]
    if parts.is_external:
        if filled:
            refuse(_BAD, f"tensor {quote(full)} has both external and inline data")
        source: TensorBytes = _place_external(name, full, dtype, parts.external, length, find_size)
    elif not filled:
        if length:
            refuse(_BAD, f"tensor {quote(full)} has no elements, its shape needs {length} bytes")
        source = Span(name, message.begin, message.begin)
    elif len(filled) > 1:
        refuse(_BAD, f"tensor {quote(full)} has data in more than one protobuf field")
    else:
        source = _place(name, full, dtype, filled[0], parts.runs[filled[0]], count)
    return TensorLocation(full, dtype, shape, source, owner)


def _place(name: str, full: str, dtype: str, number: int, runs: list[Field], count: int) -> TensorBytes:
    places = tuple((field.begin, field.end) for field in runs)
    total, length = sum(end - begin for begin, end in places), byte_count(dtype, count)
    if number == _RAW:
        if runs[0].kind != BYTES or total not in _list_lengths(dtype, length):
            refuse(_BAD, f"tensor {quote(full)} has {total} bytes, its shape needs {length}")
        return Span(name, places[0][0], places[0][0] + length)
    width, dtypes = _LISTS[number]
    if dtype not in dtypes:
        refuse(_BAD, f"tensor {quote(full)} of {dtype} is stored in a protobuf field for other types")
    if width == 0:
        if any(field.kind not in (BYTES, VARINT) for field in runs) or total > 10 * max(length, 1):
            refuse(_BAD, f"tensor {quote(full)} has {total} bytes of varints, its shape needs {length} bytes")
        is_packed = BITS[dtype] < 6  # each varint holds a full byte of elements
        return Varints(name, places, 8 if is_packed else BITS[dtype], length if is_packed else count)
    single = FIXED32 if width == 4 else FIXED64
    if any(field.kind not in (BYTES, single) for field in runs) or total != length:
        refuse(_BAD, f"tensor {quote(full)} has {total} bytes, its shape needs {length}")
    return Span(name, *places[0]) if len(places) == 1 else ScatteredBytes(name, places)


def _list_lengths(dtype: str, length: int) -> tuple[int, ...]:
    """Return the valid byte lengths: four 6-bit elements take three bytes, and the last group may be padded."""
    return (length, -(-length // 3) * 3) if BITS[dtype] == 6 else (length,)


def _place_external(name: str, full: str, dtype: str, stated: dict[str, str], length: int, find_size: FindSize) -> Span:
    location = stated.get("location", "")
    if not is_below(location) or "\\" in location:
        refuse("WEIGHTS-52", f"tensor {quote(full)} is in {quote(location)}, which is outside the model's folder")
    begin, count = _read_number(full, stated.get("offset", "0")), _read_number(full, stated.get("length", str(length)))
    if count not in _list_lengths(dtype, length):
        refuse(_BAD, f"tensor {quote(full)} has {count} bytes, its shape needs {length}")
    file = (PurePosixPath(name).parent / location).as_posix()
    size = find_size(file)
    if begin + length > size:
        refuse("WEIGHTS-52", f"tensor {quote(full)} ends at byte {begin + length} of {quote(file)}, which has {size}")
    return Span(file, begin, begin + length)


def _read_number(full: str, text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 19):
        refuse(_BAD, f"tensor {quote(full)} has the invalid offset or length {quote(text)}")
    return int(text)

"""The log of a W&B run, ``run-ID.wandb``: all that an offline run leaves of its configuration and its results (M14).

It is a file of records as LevelDB writes logs, each a message in Protocol Buffers. Only the members that say what was
configured and what came out are read, by their numbers, and the rest is passed over.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO

from glasslog_lab.formats.reading import Json, load_json, refusal

_HEAD, _HEAD_BYTES = b":W&B", 7
_BLOCK_BYTES = 32_768
_RECORD = struct.Struct("<IHB")  # checksum, length, fragment type
_WHOLE, _FIRST, _MIDDLE, _LAST = 1, 2, 3, 4
_RECORD_BYTES_MAX = 16 << 20
# Protobuf field numbers of a record, and of its environment message.
_SUMMARY_FIELD, _CONFIG_FIELD, _RUN_FIELD, _ENVIRONMENT_FIELD = 3, 5, 17, 26
_ENV_KEYS = {1: "os", 2: "python", 5: "args", 6: "program", 7: "codePath", 10: "email", 11: "root", 12: "host",
           13: "username", 14: "executable"}  # fmt: skip


@dataclass(slots=True)
class RunLog:
    """A W&B run's configuration, final metrics, environment and start time."""

    run_id: str = ""
    name: str = ""
    started: str | None = None
    config: dict[str, Json] = field(default_factory=dict[str, Json])
    summary: dict[str, Json] = field(default_factory=dict[str, Json])
    environment: dict[str, Json] = field(default_factory=dict[str, Json])


def read_log(path: Path) -> RunLog:
    """Parse a ``run-ID.wandb`` log; raise OperatingError IMPORT-05 if it is corrupt, or OSError if unreadable."""
    found = RunLog()
    try:
        with path.open("rb") as stream:
            if not stream.read(_HEAD_BYTES).startswith(_HEAD):
                raise refusal("IMPORT-05", str(path), "is not a W&B run log", "give the folder of a run")
            for record in _read_records(stream, str(path)):
                _apply(record, found, str(path))
    except (ValueError, IndexError) as error:
        step = "stop the run first, or copy its folder again"
        raise refusal("IMPORT-05", str(path), "has a damaged record", step) from error
    return found


def _read_records(stream: BinaryIO, where: str) -> Iterator[bytes]:
    """Yield the complete records of a log, which may still be growing."""
    record = b""
    while True:
        left = _BLOCK_BYTES - stream.tell() % _BLOCK_BYTES
        if left < _RECORD.size:
            stream.seek(left, 1)
            continue
        head = stream.read(_RECORD.size)
        if len(head) < _RECORD.size:
            return
        _, size, part = _RECORD.unpack(head)
        data = stream.read(size)
        if len(data) < size or part not in (_WHOLE, _FIRST, _MIDDLE, _LAST):
            return
        record = data if part in (_WHOLE, _FIRST) else record + data
        if len(record) > _RECORD_BYTES_MAX:
            raise refusal("IMPORT-03", where, f"has a record of over {_RECORD_BYTES_MAX} bytes")
        if part in (_WHOLE, _LAST):
            yield record


def _apply(record: bytes, found: RunLog, where: str) -> None:
    for number, value in _read_fields(record):
        if number == _SUMMARY_FIELD:
            _update(value, found.summary, where)
        elif number == _CONFIG_FIELD:
            _update(value, found.config, where)
        elif number == _RUN_FIELD:
            _apply_run(value, found, where)
        elif number == _ENVIRONMENT_FIELD:
            _apply_environment(value, found)


def _apply_run(run: bytes, found: RunLog, where: str) -> None:
    for number, value in _read_fields(run):
        if number == 1:
            found.run_id = value.decode()
        elif number == 8:  # display name
            found.name = value.decode()
        elif number == 4:
            _update(value, found.config, where)
        elif number == 17:
            seconds = next((int.from_bytes(raw, "little") for at, raw in _read_fields(value) if at == 1), 0)
            found.started = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _apply_environment(environment: bytes, found: RunLog) -> None:
    arguments = list[Json]()
    for number, value in _read_fields(environment):
        if number == 5:
            arguments.append(value.decode())
        elif number in _ENV_KEYS:
            found.environment[_ENV_KEYS[number]] = value.decode()
    if arguments:
        found.environment["args"] = arguments


def _update(record: bytes, values: dict[str, Json], where: str) -> None:
    """Apply a configuration or summary update, whose items have a key or key path and a JSON value."""
    for number, item in _read_fields(record):
        fields = list(_read_fields(item))
        name = ".".join(value.decode() for at, value in fields if at in (1, 2))
        text = next((value for at, value in fields if at == 16), b"")
        if text in (b"NaN", b"Infinity", b"-Infinity"):  # Python writes these, but they are not JSON
            text = b'"' + text + b'"'
        if number == 1 and name and text:
            values[name] = load_json(text, f"{where} at {name}")
        elif number == 2 and name:
            values.pop(name, None)


def _read_fields(message: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield a protobuf message's fields by number, with varints as little-endian bytes, or raise ValueError."""
    at = 0
    while at < len(message):
        key, at = _read_varint(message, at)
        kind = key & 7
        if kind == 0:
            value, at = _read_varint(message, at)
            yield key >> 3, value.to_bytes(10, "little")
            continue
        size, at = _read_varint(message, at) if kind == 2 else ({1: 8, 5: 4}.get(kind, len(message) + 1), at)
        if at + size > len(message):
            raise ValueError("a field is longer than its message")
        yield key >> 3, message[at : at + size]
        at += size


def _read_varint(message: bytes, at: int) -> tuple[int, int]:
    value = 0
    for shift in range(0, 70, 7):
        value |= (message[at] & 0x7F) << shift
        at += 1
        if message[at - 1] < 0x80:
            return value, at
    raise ValueError("a number is longer than ten bytes")

"""Import Weights & Biases (W&B) runs and artifact manifests; their MD5 digests stay unverified claims (M14).

An offline run leaves only ``run-ID.wandb``, a LevelDB-style log of protobuf records. Only the fields for its
configuration, summary and environment are decoded, by field number.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO

from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.import_result import WEAK_CLAIMS, FileFact, Imported, ModelFacts, Original, RunFacts
from glasslog_lab.formats.parsing import (
    Cursor,
    check_name,
    choose_run,
    decode_base64,
    flatten,
    format_decimal,
    read_inside,
)
from glasslog_lab.formats.safe_yaml import load_yaml
from glasslog_lab.strict_json import Json, load_json, refusal

_HEAD, _HEAD_BYTES = b":W&B", 7
_BLOCK_BYTES = 32_768
_RECORD = struct.Struct("<IHB")  # checksum, length, fragment type
_WHOLE, _FIRST, _MIDDLE, _LAST = 1, 2, 3, 4
_RECORD_BYTES_MAX = 16 << 20
# Protobuf field numbers of a record, and of its environment message.
_SUMMARY_FIELD, _CONFIG_FIELD, _RUN_FIELD, _ENVIRONMENT_FIELD = 3, 5, 17, 26
_ENV_KEYS = {
    1: "os",
    2: "python",
    5: "args",
    6: "program",
    7: "codePath",
    10: "email",
    11: "root",
    12: "host",
    13: "username",
    14: "executable",
}
_BUILD_TYPE = "https://docs.wandb.ai/guides/runs"
_CONFIG, _SUMMARY, _METADATA = "config.yaml", "wandb-summary.json", "wandb-metadata.json"
_FILES = ((_CONFIG, "application/yaml"), (_SUMMARY, "application/json"), (_METADATA, "application/json"))
_RUN = re.compile("(?:offline-)?run-[0-9_]+-(.+)")


@dataclass(slots=True)
class RunLog:
    """A W&B run's configuration, final metrics, environment and start time."""

    run_id: str = ""
    name: str = ""
    started: str | None = None
    config: dict[str, Json] = field(default_factory=dict[str, Json])
    summary: dict[str, Json] = field(default_factory=dict[str, Json])
    environment: dict[str, Json] = field(default_factory=dict[str, Json])
    is_cut: bool = False


def read_log(path: Path) -> RunLog:
    """Parse a ``run-ID.wandb`` log; raise OperatingError IMPORT-05 if it is corrupt, or OSError if unreadable."""
    found = RunLog()
    try:
        with path.open("rb") as stream:
            if not stream.read(_HEAD_BYTES).startswith(_HEAD):
                raise refusal("IMPORT-05", str(path), "is not a W&B run log", "give the folder of a run")
            for record in _read_records(stream, str(path), found):
                _apply(record, found, str(path))
    except (ValueError, IndexError) as error:
        step = "stop the run first, or copy its folder again"
        raise refusal("IMPORT-05", str(path), "has a damaged record", step) from error
    return found


def _read_records(stream: BinaryIO, where: str, found: RunLog) -> Iterator[bytes]:
    """Yield the complete records of a log, which may still be growing."""
    record = b""
    while True:
        left = _BLOCK_BYTES - stream.tell() % _BLOCK_BYTES
        if left < _RECORD.size:
            stream.seek(left, 1)
            continue
        head = stream.read(_RECORD.size)
        if len(head) < _RECORD.size:
            found.is_cut = found.is_cut or any(head)
            return
        _, size, part = _RECORD.unpack(head)
        data = stream.read(size)
        if len(data) < size or part not in (_WHOLE, _FIRST, _MIDDLE, _LAST):
            found.is_cut = found.is_cut or any(head)  # zeros are padding
            return
        found.is_cut = part in (_FIRST, _MIDDLE)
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


def find_runs(folder: Path) -> dict[str, Path]:
    """Return the run folders in a W&B folder by run ID; the folder may itself be a run."""
    for place in (folder, folder.parent if folder.name == "files" else folder):
        if _has_run(place):
            return {_name(place): place}
    for place in (folder, folder / "wandb"):
        found = {_name(run): run for run in sorted(place.glob("*run-*")) if _RUN.fullmatch(run.name) and _has_run(run)}
        if found:
            return found
        if _has_run(place / "latest-run"):
            return {_name(place / "latest-run"): place / "latest-run"}
    return {}


def import_wandb_folder(folder: Path, run_id: str | None = None) -> Imported:
    """Import a run from its folder, or the run ``run_id`` from a ``wandb`` folder.

    Raises:
        OperatingError: FILE-01 on a read error; IMPORT-02 to IMPORT-05 if malformed; IMPORT-17 if the run is ambiguous.
    """
    runs = find_runs(folder)
    run = runs[choose_run(dict.fromkeys(runs, ""), run_id, str(folder))]
    files = run / "files"
    read = {name: read_inside(run, files / name) for name, _ in _FILES if (files / name).is_file()}
    if not {_CONFIG, _SUMMARY} & read.keys():
        return _import_log(_find_logs(run)[0])

    def open_file(name: str, load: Callable[[bytes, str], Json]) -> Cursor:
        where = str(files / name)
        return Cursor(where, load(read[name], where) if name in read else {})

    metadata = open_file(_METADATA, load_json)
    log = RunLog(
        run_id=_name(run),
        config=_unwrap(open_file(_CONFIG, load_yaml).fields()),
        started=_read_time(metadata),
        summary={**open_file(_SUMMARY, load_json).fields()},
        environment={**metadata.fields()},
    )
    evidence = (Original.of(read[name], kind, str(files / name)) for name, kind in _FILES if name in read)
    return _imported(log, tuple(evidence))


def _unwrap(config: Mapping[str, Json]) -> dict[str, Json]:
    """Remove the ``value`` wrapper from each entry of ``config.yaml``."""
    return {
        name: value["value"] if isinstance(value, dict) and "value" in value else value
        for name, value in config.items()
    }


def import_wandb(data: bytes, where: str) -> Imported:
    """Import a W&B artifact manifest: files with base64 MD5 digests, and external references without digests.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03, IMPORT-05, IMPORT-06, IMPORT-11.
    """
    contents = Cursor(where, load_json(data, where)).need("contents")
    files = list[FileFact]()
    for name in contents.fields():
        entry = contents.need(name)
        size, address = entry.get("size"), entry.text_of("ref")
        file = FileFact(
            name=check_name(name, entry.where),
            digests=_read_digest(entry.need("digest")) if address is None else {},
            size=size.integer() if size is not None else None,
            uri=address,
        )
        files.append(file)
    return Imported(
        format="wandb",
        evidence=(Original.of(data, "application/json", where),),
        unchecked=(WEAK_CLAIMS,),
        models=(ModelFacts(name=Path(where).stem, files=tuple(files)),),
    )


def _import_log(path: Path) -> Imported:
    """Import an offline run. Only the extracted JSON is kept as the original, because the log can be huge."""
    log = read_log(path)
    content = {"run_id": log.run_id, "config": log.config, "summary": log.summary, "metadata": log.environment}
    return _imported(log, (Original.of(dump_json(content), "application/json", f"{path.name}.json"),))


def _imported(log: RunLog, evidence: tuple[Original, ...]) -> Imported:
    metrics, notes = dict[str, str](), list[str]()
    for name, value in flatten({name: value for name, value in log.summary.items() if _is_result(name, value)}):
        number = format_decimal(value)
        if number is not None:
            metrics[name] = number
        else:
            notes.append(f"metric {name!r} was omitted: its last value is not a number")
    if log.is_cut:
        notes.append("the run's log has an incomplete record, and was read only up to it")
    parameters = {
        name: value for name, value in log.config.items() if name != "wandb_version" and not name.startswith("_wandb")
    }
    run = RunFacts(
        name=log.name or log.run_id,
        build_type=_BUILD_TYPE,
        parameters=parameters,
        internal=log.environment,
        invocation=log.run_id,
        metrics=metrics,
        started=log.started,
    )
    return Imported(
        format="wandb",
        evidence=evidence,
        runs=(run,),
        notes=tuple(notes),
        unchecked=("everything: the data is self-reported by the training program",),
    )


def _is_result(name: str, value: Json) -> bool:
    """Return whether a summary field is a metric, rather than W&B bookkeeping, an image or a table."""
    return not name.startswith("_") and not (isinstance(value, dict) and "_type" in value)


def _has_run(folder: Path) -> bool:
    return any((folder / "files" / name).is_file() for name in (_CONFIG, _SUMMARY)) or bool(_find_logs(folder))


def _find_logs(folder: Path) -> list[Path]:
    return sorted(folder.glob("run-*.wandb"))


def _name(run: Path) -> str:
    """Return the run ID in a run folder's name."""
    found = _RUN.fullmatch(run.resolve().name)
    return found[1] if found is not None else run.name


def _read_time(metadata: Cursor) -> str | None:
    text = metadata.text_of("startedAt")
    try:
        time = None if text is None else datetime.fromisoformat(text)
    except ValueError as error:
        raise metadata.need("startedAt").refuse("is not an RFC 3339 time") from error
    return None if time is None else (time if time.tzinfo else time.replace(tzinfo=UTC)).isoformat()


def _read_digest(cursor: Cursor) -> dict[str, str]:
    digest = decode_base64(cursor.text(), cursor.where).hex()
    return {"md5": digest} if len(digest) == 32 else {}

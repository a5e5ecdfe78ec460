"""Read, write and move the files of a spool, and report failures as SPOOL-nn."""

from __future__ import annotations

import codecs
import json
import os
import re
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, cast

from glasslog.errors import ProtocolError
from glasslog.rule_versions import NEWEST, Rules
from glasslog_host.entry_preview import AS_IS_ENDING
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.file_io import describe_os_error, open_plain, sync_folder, write_durably
from glasslog_host.submission_reader import (
    CBOR,
    COSE,
    JSON,
    NDJSON,
    SUFFIXES,
    StatementRefusedError,
    detect_format,
    explain_envelope,
    list_items,
)

FILE_BYTES_MAX = 256 << 20
SUBMISSION_SUFFIXES = (".cbor", ".sealed", ".cose")
SUBMISSION_NAME = re.compile(r"([0-9a-f]{64})(?:\.as-is)?\.(?:cbor|sealed|cose)")
_OWN_FOLDERS = ("done", "refused", "waivers")


class Content(NamedTuple):
    """A file's encoded items, the media type under which they are sent, and the number of bytes that they take.

    ``is_unfinished`` says that an incomplete line follows them.
    """

    items: list[bytes]
    media_type: str
    size: int
    is_unfinished: bool = False


def read_content(path: Path, rules: Rules = NEWEST, *, may_grow: bool = False) -> Content:
    """Read a file of attestations; raise FileNotFoundError, SPOOL-02 or SPOOL-04.

    If a job may still be writing it, JSON Lines are read up to the last complete one.
    """
    if path.suffix.lower() not in SUFFIXES:
        step = f"remove it, or rename it to one of {', '.join(SUFFIXES)}"
        raise OperatingError("SPOOL-02", f"{path} has an unknown file type", step)
    whole = read_file(path)
    data = _drop_unfinished_line(whole, path.suffix) if may_grow else whole
    body, media_type = detect_format(data, path.suffix)
    try:
        items = list_items(body, media_type, rules)
    except RequestError as error:
        if (envelope := explain_envelope(body, str(path))) is not None:
            fact, step = envelope
            raise describe_invalid(path, fact, f"{step}; then remove it from the spool") from error
        step = "if a job is still writing it, send the spool again afterwards; otherwise correct or remove it"
        raise describe_invalid(path, _locate(error, body, media_type), step) from error
    return Content(items, CBOR if media_type in (JSON, NDJSON) else media_type, len(data), len(data) < len(whole))


def _drop_unfinished_line(data: bytes, suffix: str) -> bytes:
    """Return JSON Lines without a last line that has no line break and is not JSON, and all other data unchanged."""
    encoding = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}.get(data[:2], "utf-8")
    lines, line_break, rest = data.rpartition("\n".encode(encoding))
    if not lines.strip() or not rest.strip():
        return data
    with suppress(ValueError, RecursionError):
        json.loads(rest.decode(encoding))
        return data  # only its line break is missing
    complete = lines + line_break
    return complete if detect_format(complete, suffix)[1] == NDJSON else data


def describe_unfinished(path: Path) -> OperatingError:
    """Return the error SPOOL-04 for a file of which all but the last line is queued."""
    step = "if a job is still writing it, send the spool again afterwards; otherwise complete or delete that line"
    return OperatingError("SPOOL-04", f"the last line of {path} is unfinished; the lines before it are queued", step)


def _locate(error: RequestError, body: bytes, media_type: str) -> str:
    """Describe the reader's error with its place in the file."""
    cause = error.__cause__
    if not isinstance(error, StatementRefusedError) or not isinstance(cause, ProtocolError):
        return f"not {'JSON' if media_type in (JSON, NDJSON) else 'CBOR'}: {error.fact}"
    fact = f"{cause.code} {cause.fact}"
    if media_type == NDJSON:
        numbers = [number for number, line in enumerate(body.split(b"\n"), 1) if line.strip(b" \t\r")]
        return f"line {numbers[error.position]}: {fact}"
    is_single = media_type == COSE or (media_type == JSON and not body.lstrip().startswith(b"["))
    return fact if is_single else f"attestation {error.position}: {fact}"


def find_submission(folder: Path, key: str) -> list[Path]:
    """Return the files in a folder that hold the submission ``key``."""
    paths = (folder / f"{key}{ending}{suffix}" for ending in ("", AS_IS_ENDING) for suffix in SUBMISSION_SUFFIXES)
    return [path for path in paths if path.exists()]


def list_folder(folder: Path) -> list[str]:
    """Return the sorted names in one of a spool's subfolders, which may not exist yet."""
    try:
        return sorted(path.name for path in folder.iterdir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise OperatingError("SPOOL-02", f"{folder} cannot be read: {describe_os_error(error)}") from error


def list_unsent_subfolders(spool: Path) -> list[Path]:
    """Return one file from each subfolder that seems to hold attestations. A sender does not read subfolders."""
    names = [name for name in list_folder(spool) if not name.startswith(".") and name not in _OWN_FOLDERS]
    return [found for name in names if (found := _find_attestations(spool / name)) is not None]


def _find_attestations(folder: Path) -> Path | None:
    """Return a file below a folder that has the suffix of attestations, unless it is in a nested spool's own folder."""
    if folder.is_symlink():
        return None  # reported as a file that cannot be read
    for parent, folders, files in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith(".") and name not in _OWN_FOLDERS)
        for name in sorted(files):
            if not name.startswith(".") and Path(name).suffix.lower() in SUFFIXES:
                return Path(parent, name)
    return None


def move(path: Path, folder: Path, name: str | None = None) -> None:
    """Move a file durably into a folder, under its own name by default."""
    with writing(folder), suppress(FileNotFoundError):  # another process may have been faster
        path.replace(folder / (name or path.name))
        sync_folder(folder)
        sync_folder(path.parent)


def describe_invalid(path: Path, fact: str, next_step: str | None = None) -> OperatingError:
    """Return the error SPOOL-04 for a file."""
    return OperatingError("SPOOL-04", f"{path} is not a valid attestation file: {fact}"[:400], next_step)


def read_file(path: Path) -> bytes:
    """Return a file's bytes; raise FileNotFoundError, or SPOOL-02 for a link, pipe or oversized file."""
    try:
        with open_plain(path, follow=False) as file:
            if os.fstat(file.fileno()).st_size > FILE_BYTES_MAX:
                raise OperatingError("SPOOL-02", f"{path} has more than {FILE_BYTES_MAX} bytes")
            return file.read(FILE_BYTES_MAX)
    except FileNotFoundError:
        raise
    except OSError as error:
        fact = f"{path} cannot be read: {describe_os_error(error)}"
        raise OperatingError("SPOOL-02", fact) from error


@contextmanager
def writing(folder: Path) -> Generator[None]:
    """Create a folder if needed, and convert write failures to SPOOL-01."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        yield
    except OSError as error:
        fact = f"{folder} cannot be written: {describe_os_error(error)}"
        raise OperatingError("SPOOL-01", fact) from error


def encode_record(value: Mapping[str, object]) -> bytes:
    """Return the bytes of a receipt or another JSON record."""
    return json.dumps(value, indent=1).encode() + b"\n"


def read_record(path: Path) -> dict[str, Any]:
    """Return a JSON record, which is empty if the file is missing or damaged."""
    with suppress(OSError, ValueError, RecursionError, OperatingError):
        if isinstance(value := json.loads(read_file(path)), dict):
            return cast("dict[str, Any]", value)
    return {}


def is_confirmed(spool: Path, key: str) -> bool:
    """Return whether ``mark_confirmed`` was called for an accepted submission."""
    return read_record(spool / "done" / f"{key}.taken.json").get("confirmed") is True


def mark_confirmed(spool: Path, key: str) -> None:
    """Note that a submission was seen published. It stays ``taken``, so that the next wait returns its receipt."""
    path = spool / "done" / f"{key}.taken.json"
    if receipt := read_record(path):
        with writing(path.parent):
            write_durably(path, encode_record(receipt | {"confirmed": True}))

"""A folder of what waits to be sent to a node, on this machine or, carried there, on another.

::

    SPOOL/<digest>.cbor                     statements, canonical CBOR one after another (RFC 8742): one submission
    SPOOL/<digest>.sealed, <digest>.cose    sealed items; a third party's signed statement
    SPOOL/<digest>.as-is.cbor               one that is meant as it stands, whatever the gate says to it
    SPOOL/waivers/<digest>                  the waivers that a submission was spooled with, one on each line
    SPOOL/done/                             what a node has taken, beside <digest>.taken.json or <digest>.published.json
    SPOOL/refused/                          what a node refused for good, beside <digest>.json, which says why

``<digest>`` is SHA-256 of the file, in hexadecimal: of one statement its id (specs/statements.md, V6). It is also the
idempotency key under which the file is submitted, and the node keeps that for good (specs/storage.md, S10). So a file
may be sent any number of times, from any copy of the folder, by several processes at once and across any crash, and
enters the ledger once. A file appears under its name whole and durable, or not at all. Files of other names that hold
statements are taken in: put under their digests, and kept in ``done``.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from glasslog.codec import read_item
from glasslog.cose import parse_signed_statement
from glasslog.errors import DecodeError, ProtocolError
from glasslog.gate.check import GATE
from glasslog.gate.faults import Fault, read_waivers
from glasslog.rule_versions import FIRST, NEWEST, Rules
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog.statement import decode_statement, encode_statement, from_json
from glasslog_host.entry_preview import AS_IS_ENDING
from glasslog_host.errors import OperatingError
from glasslog_host.files import describe_os_error, open_plain, sync_folder, write_durably
from glasslog_host.text_files import in_utf8

ArtifactError = OperatingError  # its first name, by which programs import it from here

FILE_BYTES_MAX = 256 << 20
BATCH_BYTES_MAX = 1 << 20
BATCH_STATEMENTS_MAX = 1_000
MEDIA_TYPES: Mapping[str, str] = {
    ".cbor": "application/cbor",
    ".sealed": "application/vnd.glasslog.sealed+cbor",
    ".cose": "application/cose",
}
_JSON = {".json", ".jsonl", ".ndjson"}
_SPACE = " \t\r\n"
_DIGEST = re.compile("[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Waiting:
    """One submission: its idempotency ``key``, its ``body``, and the ids of its statements, none where it is sealed.

    ``as_is``: it is meant as it stands (specs/statements.md, V14); its file's name says so to whoever sends it.
    ``waivers`` are the findings that the check lets pass; they travel beside the body, never in it.
    """

    key: str
    body: bytes
    media_type: str
    ids: tuple[str, ...]
    as_is: bool = False
    waivers: frozenset[str] = frozenset()

    def judge(self, first: int = 0) -> list[Fault]:
        """Return the check's findings, with items counted from ``first``. A malformed body is the node's to refuse."""
        try:
            return (
                [] if self.as_is else GATE.find_faults(list(cut_items(self.body, self.media_type)), first, self.waivers)
            )
        except ProtocolError:
            return []


class Spool:
    """Keeps submissions until a node has taken them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def put(self, item: Waiting) -> None:
        """Keep one submission durably. What is there already is left alone.

        Raises:
            OperatingError: SPOOL-01, it cannot be written.
        """
        path = self._path(item)
        if item.waivers:  # first, so that the submission never waits without them
            with _writing(self.folder), _writing(self.folder / "waivers"):
                write_whole(self.folder / "waivers" / item.key, "\n".join([*sorted(item.waivers), ""]).encode())
        with _writing(self.folder):
            if item.as_is:  # said of what waits already
                with suppress(FileNotFoundError):
                    self._path(replace(item, as_is=False)).replace(path)
                    sync_folder(self.folder)
            elif self._path(replace(item, as_is=True)).exists():
                return
            if not path.exists():
                write_whole(path, item.body)

    def names(self) -> list[str]:
        """Return the names of files that wait, in the order they were written; names with a leading dot are not ours.

        Raises:
            OperatingError: SPOOL-02, the folder cannot be read.
        """
        try:
            with os.scandir(self.folder) as entries:
                found = [
                    (entry.stat(follow_symlinks=False).st_mtime_ns, entry.name)
                    for entry in entries
                    if not entry.name.startswith(".") and not entry.is_dir(follow_symlinks=False)
                ]
        except OSError as error:
            fact = f"{self.folder} cannot be read: {describe_os_error(error)}"
            raise OperatingError("SPOOL-02", fact, "name the folder given to --spool") from error
        return [name for _, name in sorted(found)]

    def take_in(self, rules: Rules = FIRST) -> list[OperatingError]:
        """Put statements in files of other names under their digests; return what is wrong with those that are left.

        They are for a log that has these ``rules``.

        Raises:
            OperatingError: SPOOL-01, SPOOL-02.
        """
        problems = list[OperatingError]()
        for name in self.names():
            path = self.folder / name
            if is_ours(path):
                continue
            try:
                for item in read_submissions(path, rules):
                    self.put(replace(item, as_is=_is_as_is(path)))
            except OperatingError as error:
                problems.append(error)
                continue
            self._move(path, self.folder / "done")
        return problems

    def read(self, name: str) -> Waiting | None:
        """Return the submission in a file named by its digest; None where another process has moved it meanwhile.

        Raises:
            OperatingError: SPOOL-02 not readable, SPOOL-03 its bytes are not those of its name, or no submission.
        """
        path = self.folder / name
        try:
            body = _read(path)
        except FileNotFoundError:
            return None
        key = path.stem.removesuffix(AS_IS_ENDING)
        if sha256(body).hexdigest() != key:
            raise OperatingError("SPOOL-03", f"{path} is damaged: its bytes are not those of its name")
        ids = _list_ids(path, body)
        return Waiting(key, body, MEDIA_TYPES[path.suffix], ids, _is_as_is(path), self.read_waivers(key))

    def read_waivers(self, key: str) -> frozenset[str]:
        """Return the waivers that a submission was spooled with. A damaged file waives nothing."""
        try:
            return read_waivers(_read(self.folder / "waivers" / key).decode().split())
        except (OSError, ValueError, ProtocolError, OperatingError):
            return frozenset()

    def restore_waived(self, waivers: frozenset[str]) -> None:
        """Queue again each refused submission whose refusal names one of these waivers. It is checked again.

        Raises:
            OperatingError: SPOOL-01, SPOOL-02.
        """
        refused = self.folder / "refused"
        for path in sorted(filter(is_ours, refused.glob("*"))) if waivers else ():
            reason = refused / f"{path.name.partition('.')[0]}.json"
            with _writing(self.folder), suppress(FileNotFoundError):
                if not waivers.isdisjoint(re.findall(r"--waive (\w+)", reason.read_text(errors="replace"))):
                    self._move(path, self.folder)
                    reason.unlink()

    def settle(self, item: Waiting, receipt: Mapping[str, object]) -> None:
        """Record durably that a node has taken a submission, then move it to ``done``.

        Raises:
            OperatingError: SPOOL-01.
        """
        done = self.folder / "done"
        with _writing(done):
            if not (done / f"{item.key}.published.json").exists():
                write_whole(done / f"{item.key}.taken.json", _receipt(receipt))
        self._move(self._path(item), done)

    def publish(self, key: str, receipt: Mapping[str, object]) -> None:
        """Record durably that a submission, taken before, is published.

        Raises:
            OperatingError: SPOOL-01.
        """
        done = self.folder / "done"
        with _writing(done):
            write_whole(done / f"{key}.published.json", _receipt(receipt))
            (done / f"{key}.taken.json").unlink(missing_ok=True)

    def refuse(self, item: Waiting, why: OperatingError) -> None:
        """Move what the gate or a node refuses for good out of the way of the rest.

        Raises:
            OperatingError: SPOOL-01.
        """
        folder = self.folder / "refused"
        with _writing(folder):
            reason = {"code": why.code, "fact": why.fact, "next": why.next_step, "statements": list(item.ids)}
            write_whole(folder / f"{item.key}.json", _receipt(reason))
        self._move(self._path(item), folder)

    def unpublished(self) -> list[tuple[str, tuple[str, ...]]]:
        """Return key and statements' ids of each submission that was taken and not yet seen published, by key."""
        found = list[tuple[str, tuple[str, ...]]]()
        for path in sorted((self.folder / "done").glob("*.taken.json")):
            key = path.name.partition(".")[0]
            ids = tuple[str, ...]()
            with suppress(OSError, ValueError, TypeError, LookupError, OperatingError):
                ids = tuple(map(str, json.loads(_read(path))["statements"]))
            if _DIGEST.fullmatch(key):
                found.append((key, ids))
        return found

    def _path(self, item: Waiting) -> Path:
        suffix = next(suffix for suffix, media_type in MEDIA_TYPES.items() if media_type == item.media_type)
        return self.folder / (item.key + (AS_IS_ENDING if item.as_is else "") + suffix)

    def refused_path(self, item: Waiting) -> Path:
        """Return where a submission lies once it was refused."""
        return self.folder / "refused" / self._path(item).name

    def _move(self, path: Path, folder: Path) -> None:
        with _writing(folder), suppress(FileNotFoundError):  # another process may have been faster
            path.replace(folder / path.name)
            sync_folder(folder)
            sync_folder(self.folder)


def pack(items: Sequence[bytes]) -> Iterator[Waiting]:
    """Yield submissions of encoded statements, in order: the same statements always make the same submissions."""
    start = size = 0
    for end, item in enumerate(items):
        if end > start and (end - start == BATCH_STATEMENTS_MAX or size + len(item) > BATCH_BYTES_MAX):
            yield _packed(items[start:end])
            start, size = end, 0
        size += len(item)
    if start < len(items):
        yield _packed(items[start:])


def read_submissions(path: Path, rules: Rules = FIRST) -> list[Waiting]:
    """Return what a file of statements, sealed items or a signed statement holds, by its suffix, for such a log.

    Raises:
        OperatingError: SPOOL-02 not readable or of no known suffix; SPOOL-04 it holds something else.
    """
    suffix = path.suffix.lower()
    if suffix not in _JSON and suffix not in MEDIA_TYPES:
        known = ", ".join([*sorted(_JSON), *MEDIA_TYPES])
        raise OperatingError("SPOOL-02", f"{path} is of no known kind", f"take it out, or name it by one of {known}")
    try:
        data = _read(path)
    except FileNotFoundError as error:
        raise OperatingError("SPOOL-02", f"{path} is not there", "check the path") from error
    if suffix in _JSON:
        return list(pack(_cut_json(path, data, rules)))
    if suffix == ".cbor":
        return list(pack(_cut(path, data, rules)))
    return [Waiting(sha256(data).hexdigest(), data, MEDIA_TYPES[suffix], _list_ids(path, data))]


def write_whole(path: Path, data: bytes) -> None:
    """Write a file durably: under its name it is whole or not there. A device or pipe is written into, never replaced.

    Raises:
        OSError: it cannot be written; nothing is left behind.
    """
    write_durably(path, data)


def is_ours(path: Path) -> bool:
    """Whether a file is named as a submission that waits is."""
    return path.suffix in MEDIA_TYPES and _DIGEST.fullmatch(path.stem.removesuffix(AS_IS_ENDING)) is not None


def cut_items(body: bytes, media_type: str, rules: Rules = NEWEST) -> Iterator[bytes]:
    """Yield the statements, sealed items or the signed statement of a submission; for which log its node judges.

    Raises:
        DecodeError: CBOR-nn, STMT-nn or COSE-nn, one is none of these.
    """
    if media_type == MEDIA_TYPES[".cose"]:
        parse_signed_statement(body)
        yield body
        return
    at = 0
    while at < len(body):
        _, end = read_item(body, at)
        if media_type == MEDIA_TYPES[".cbor"] or not body.startswith(SEALED_ITEM, at):
            decode_statement(body[at:end], rules)
        yield body[at:end]
        at = end


def _is_as_is(path: Path) -> bool:
    return path.stem.endswith(AS_IS_ENDING)


def _packed(items: Sequence[bytes]) -> Waiting:
    body = b"".join(items)
    ids = tuple(sha256(item).hexdigest() for item in items)
    return Waiting(sha256(body).hexdigest(), body, MEDIA_TYPES[".cbor"], ids)


def _cut_json(path: Path, data: bytes, rules: Rules) -> list[bytes]:
    """Return the statements of a JSON file: one, an array of them, or one a line."""
    data = in_utf8(data)
    if path.suffix.lower() != ".json":
        lines = [(f"line {number}", one) for number, one in enumerate(data.split(b"\n"), 1) if one.strip()]
        return [_convert(path, where, one, rules) for where, one in lines]
    try:
        text = data.decode().strip(_SPACE)
        if not text.startswith("["):
            return [_convert(path, "", text, rules)]
        return [_convert(path, f"statement {number}", one, rules) for number, one in enumerate(_cut_array(text))]
    except (ValueError, RecursionError) as error:
        raise _broken(path, f"not JSON: {error}") from None


def _cut_array(text: str) -> Iterator[str]:
    """Yield the text of each element of a JSON array, for ``from_json`` to judge as it was written."""
    decoder = json.JSONDecoder()
    at = _skip(text, 1)
    while not text.startswith("]", at):
        _, end = decoder.raw_decode(text, at)
        yield text[at:end]
        at = _skip(text, end)
        if text.startswith(",", at):
            at = _skip(text, at + 1)
        elif not text.startswith("]", at):
            raise ValueError(f"neither a comma nor the end of the array at character {at}")
    if at + 1 != len(text):
        raise ValueError(f"text after the array at character {at + 1}")


def _skip(text: str, at: int) -> int:
    while at < len(text) and text[at] in _SPACE:
        at += 1
    return at


def _convert(path: Path, where: str, text: str | bytes, rules: Rules) -> bytes:
    try:
        return encode_statement(from_json(text), rules)
    except ProtocolError as error:
        raise _broken(path, f"{where + ': ' if where else ''}{error.code} {error.fact}") from error


def _cut(path: Path, body: bytes, rules: Rules = NEWEST) -> list[bytes]:
    items = list[bytes]()
    try:
        items.extend(cut_items(body, MEDIA_TYPES[path.suffix.lower()], rules))
    except DecodeError as error:
        where = "" if path.suffix == ".cose" else f"statement {len(items)}: "
        raise _broken(path, f"{where}{error.code} {error.fact}") from error
    return items


def _list_ids(path: Path, body: bytes) -> tuple[str, ...]:
    if path.suffix == ".sealed":
        return ()
    items = _cut(path, body)
    if not items:
        raise _broken(path, "it is empty")
    return tuple(sha256(item).hexdigest() for item in items) if path.suffix == ".cbor" else ()


def _broken(path: Path, fact: str) -> OperatingError:
    return OperatingError("SPOOL-04", f"{path} holds no statements: {fact}"[:400])


def _read(path: Path) -> bytes:
    """Return a file's bytes; a link, a pipe or a giant put there is refused.

    Raises:
        FileNotFoundError: it is not there.
        OperatingError: SPOOL-02.
    """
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
def _writing(folder: Path) -> Generator[None]:
    """Make a folder that is to be written into, where there is none."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        yield
    except OSError as error:
        fact = f"{folder} cannot be written: {describe_os_error(error)}"
        raise OperatingError("SPOOL-01", fact) from error


def _receipt(value: Mapping[str, object]) -> bytes:
    return json.dumps(value, indent=1).encode() + b"\n"

"""An on-disk queue of submissions, which can be sent later or from another machine.

::

    SPOOL/<digest>.cbor                     one submission: a sequence of canonical CBOR statements (RFC 8742)
    SPOOL/<digest>.sealed, <digest>.cose    commitments; a third party's signed statement
    SPOOL/<digest>.as-is.cbor               a submission that skips the pre-submission check
    SPOOL/waivers/<digest>                  a submission's waivers, one per line
    SPOOL/done/                             accepted submissions, with <digest>.taken.json or <digest>.published.json
    SPOOL/done/.imported/<name>             how much of the imported file done/<name> has been queued
    SPOOL/refused/                          permanently rejected submissions, with the reason in <digest>.json

``<digest>`` is the file's SHA-256 in hexadecimal, which for a single attestation is its ID (V6).
It is also the idempotency key, which the node stores permanently (S10). A file is therefore logged
once, however often it is sent, from any copy of the folder, concurrently or after a crash. Files are written atomically
and durably. Attestation files with other names are imported under their digests and moved to ``done``.
What a job still appends to such a file is imported the next time.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from glasslog.crypto.cose import parse_signed_statement
from glasslog.encoding.codec import read_item
from glasslog.encoding.statement import decode_statement
from glasslog.errors import DecodeError, ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, read_waivers
from glasslog.gate.submission_check import GATE
from glasslog.rule_versions import NEWEST, Rules
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog_host.entry_preview import AS_IS_ENDING
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import describe_os_error, sync_folder, write_durably
from glasslog_lab.submission import spool_files
from glasslog_lab.submission.spool_files import (
    SUBMISSION_NAME,
    describe_invalid,
    describe_unfinished,
    encode_record,
    move,
    read_content,
    read_file,
    writing,
)
from glasslog_lab.submission.spool_imports import Imports
from glasslog_lab.submission.spool_refusals import list_refusals, set_aside

FILE_BYTES_MAX = spool_files.FILE_BYTES_MAX
BATCH_BYTES_MAX = 1 << 20
BATCH_STATEMENTS_MAX = 1_000
MEDIA_TYPES: Mapping[str, str] = {
    ".cbor": "application/cbor",
    ".sealed": "application/vnd.glasslog.sealed+cbor",
    ".cose": "application/cose",
}
_DIGEST = re.compile("[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Waiting:
    """One submission, ready to send.

    Attributes:
        key: The idempotency key.
        body: The request body.
        media_type: The body's type, a value of ``MEDIA_TYPES``.
        ids: The attestation IDs; empty for commitments and third-party signed statements.
        as_is: Skip the pre-submission check (specs/protocol/attestations.md, V14); recorded in the file's name.
        waivers: IDs of findings to accept. They are sent beside the body, never in it.
    """

    key: str
    body: bytes
    media_type: str
    ids: tuple[str, ...]
    as_is: bool = False
    waivers: frozenset[str] = frozenset()

    def judge(self, first: int = 0) -> list[Fault]:
        """Return the pre-submission findings, numbering items from ``first``. The node rejects malformed bodies."""
        try:
            return (
                [] if self.as_is else GATE.find_faults(list(cut_items(self.body, self.media_type)), first, self.waivers)
            )
        except ProtocolError:
            return []


class Spool:
    """A queue in ``folder`` that stores submissions until a node accepts them.

    Methods raise OperatingError SPOOL-01 if the folder cannot be written, and SPOOL-02 if it cannot be read.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def put(self, item: Waiting) -> None:
        """Queue ``item`` durably, unless it is already queued."""
        path = self._path(item)
        if item.waivers:  # written first, so that the submission is never queued without them
            with writing(self.folder), writing(self.folder / "waivers"):
                write_whole(self.folder / "waivers" / item.key, "\n".join([*sorted(item.waivers), ""]).encode())
        with writing(self.folder):
            if item.as_is:  # also applies to a copy that is already queued
                with suppress(FileNotFoundError):
                    self._path(replace(item, as_is=False)).replace(path)
                    sync_folder(self.folder)
            elif self._path(replace(item, as_is=True)).exists():
                return
            if not path.exists():
                write_whole(path, item.body)

    def names(self) -> list[str]:
        """Return the names of queued files, oldest first, ignoring hidden files and folders."""
        try:
            found = list[tuple[int, str]]()
            with os.scandir(self.folder) as entries:
                for entry in entries:
                    if not entry.name.startswith(".") and not entry.is_dir(follow_symlinks=False):
                        with suppress(FileNotFoundError):  # another sender has just moved it
                            found.append((entry.stat(follow_symlinks=False).st_mtime_ns, entry.name))
        except OSError as error:
            fact = f"{self.folder} cannot be read: {describe_os_error(error)}"
            raise OperatingError("SPOOL-02", fact, "name the folder given to --spool") from error
        return [name for _, name in sorted(found)]

    def take_in(self, rules: Rules = NEWEST) -> list[OperatingError]:
        """Import attestation files that are not named by their digest, and what was appended to imported ones.

        Args:
            rules: The protocol rules of the target log.

        Returns:
            An error for each file that could not be imported to its end.
        """
        problems, imports = list[OperatingError](), Imports(self.folder)
        paths = imports.list_pending(self.names())
        with imports.lock() if paths else nullcontext():
            for path in paths:
                try:
                    self._import(path, imports, rules)
                except FileNotFoundError:
                    continue  # another process was faster
                except OperatingError as error:
                    problems.append(error)
        return problems

    def _import(self, path: Path, imports: Imports, rules: Rules) -> None:
        content = read_content(path, rules, may_grow=True)
        for items in imports.split_pending(path, content.items):
            for item in _pack_as(items, content.media_type):
                self.put(replace(item, as_is=_is_as_is(path)))
                imports.known.add(item.key)
        kept = imports.finish(path, content)
        if content.is_unfinished:
            raise describe_unfinished(kept)

    def read(self, name: str) -> Waiting | None:
        """Return the submission in the queued file ``name``, or None if another process has just moved it.

        Raises:
            OperatingError: SPOOL-02 unreadable; SPOOL-03 the digest does not match the name; SPOOL-04 malformed.
        """
        path = self.folder / name
        try:
            body = read_file(path)
        except FileNotFoundError:
            return None
        key = path.stem.removesuffix(AS_IS_ENDING)
        if sha256(body).hexdigest() != key:
            raise OperatingError("SPOOL-03", f"{path} is damaged: its digest does not match its name")
        ids = _list_ids(path, body)
        return Waiting(key, body, MEDIA_TYPES[path.suffix], ids, _is_as_is(path), self.read_waivers(key))

    def read_waivers(self, key: str) -> frozenset[str]:
        """Return the IDs of the check findings waived for the submission ``key``. A damaged file waives nothing."""
        try:
            return read_waivers(read_file(self.folder / "waivers" / key).decode().split())
        except OSError, ValueError, ProtocolError, OperatingError:
            return frozenset()

    def restore_waived(self, waivers: frozenset[str]) -> None:
        """Requeue each submission that was rejected for a finding in ``waivers``. It is checked again."""
        for refusal in list_refusals(self.folder):
            if refusal.is_waived(waivers):
                refusal.requeue()

    def settle(self, item: Waiting, receipt: Mapping[str, object]) -> None:
        """Store the JSON ``receipt`` of a submission that a node accepted, then move ``item`` to ``done``."""
        done = self.folder / "done"
        with writing(done):
            if not (done / f"{item.key}.published.json").exists():
                write_whole(done / f"{item.key}.taken.json", encode_record(receipt))
        move(self._path(item), done)

    def publish(self, key: str, receipt: Mapping[str, object]) -> None:
        """Store the JSON ``receipt`` showing that the accepted submission ``key`` is published."""
        done = self.folder / "done"
        with writing(done):
            write_whole(done / f"{key}.published.json", encode_record(receipt))
            (done / f"{key}.taken.json").unlink(missing_ok=True)

    def refuse(self, item: Waiting, why: OperatingError) -> None:
        """Move a permanently rejected ``item`` to ``refused``, and store the error ``why`` beside it."""
        set_aside(self.folder, item.key, item.ids, why)

    def unpublished(self) -> list[tuple[str, tuple[str, ...]]]:
        """Return the key and attestation IDs of each accepted submission not yet seen published, sorted by key."""
        found = list[tuple[str, tuple[str, ...]]]()
        for path in sorted((self.folder / "done").glob("*.taken.json")):
            key = path.name.partition(".")[0]
            ids = tuple[str, ...]()
            with suppress(OSError, ValueError, TypeError, LookupError, OperatingError):
                ids = tuple(map(str, json.loads(read_file(path))["statements"]))
            if _DIGEST.fullmatch(key):
                found.append((key, ids))
        return found

    def _path(self, item: Waiting) -> Path:
        suffix = next(suffix for suffix, media_type in MEDIA_TYPES.items() if media_type == item.media_type)
        return self.folder / (item.key + (AS_IS_ENDING if item.as_is else "") + suffix)

    def refused_path(self, item: Waiting) -> Path:
        """Return the path that ``item`` has after it is rejected."""
        return self.folder / "refused" / self._path(item).name


def pack(items: Sequence[bytes]) -> Iterator[Waiting]:
    """Yield the encoded statements ``items`` in batches, in order. The same input gives the same batches."""
    start = size = 0
    for end, item in enumerate(items):
        if end > start and (end - start == BATCH_STATEMENTS_MAX or size + len(item) > BATCH_BYTES_MAX):
            yield _packed(items[start:end])
            start, size = end, 0
        size += len(item)
    if start < len(items):
        yield _packed(items[start:])


def read_submissions(path: Path, rules: Rules = NEWEST) -> list[Waiting]:
    """Read a file of attestations, commitments or a signed statement.

    Args:
        path: The file. Its suffix is that of JSON or JSON Lines, or a key of ``MEDIA_TYPES``.
        rules: The protocol rules of the target log.

    Returns:
        The submissions, in file order.

    Raises:
        OperatingError: SPOOL-02 unreadable or an unknown suffix; SPOOL-04 malformed content.
    """
    try:
        content = read_content(path, rules)
    except FileNotFoundError as error:
        raise OperatingError("SPOOL-02", f"{path} does not exist", "check the path") from error
    return _pack_as(content.items, content.media_type)


def write_whole(path: Path, data: bytes) -> None:
    """Write ``data`` to ``path`` atomically and durably. A device or pipe is written to, never replaced.

    Raises:
        OSError: The write failed; no partial file remains.
    """
    write_durably(path, data)


def is_ours(path: Path) -> bool:
    """Return whether ``path`` is named like a queued submission: a digest and a known suffix."""
    return SUBMISSION_NAME.fullmatch(path.name) is not None


def cut_items(body: bytes, media_type: str, rules: Rules = NEWEST) -> Iterator[bytes]:
    """Split a submission into its encoded statements, commitments or signed statement.

    Args:
        body: The request body.
        media_type: A value of ``MEDIA_TYPES``.
        rules: The rules to decode with. The default accepts the most, and leaves the decision to the node.

    Raises:
        DecodeError: CBOR-nn, STMT-nn or COSE-nn if an item is malformed.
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


def _pack_as(items: Sequence[bytes], media_type: str) -> list[Waiting]:
    """Return attestations in batches, and commitments or a signed statement as one submission."""
    if media_type == MEDIA_TYPES[".cbor"] or not items:
        return list(pack(items))
    body = b"".join(items)
    return [Waiting(sha256(body).hexdigest(), body, media_type, ())]


def _packed(items: Sequence[bytes]) -> Waiting:
    body = b"".join(items)
    ids = tuple(sha256(item).hexdigest() for item in items)
    return Waiting(sha256(body).hexdigest(), body, MEDIA_TYPES[".cbor"], ids)


def _cut(path: Path, body: bytes) -> list[bytes]:
    items = list[bytes]()
    try:
        items.extend(cut_items(body, MEDIA_TYPES[path.suffix.lower()]))
    except DecodeError as error:
        where = "" if path.suffix == ".cose" else f"attestation {len(items)}: "
        raise describe_invalid(path, f"{where}{error.code} {error.fact}") from error
    return items


def _list_ids(path: Path, body: bytes) -> tuple[str, ...]:
    if path.suffix == ".sealed":
        return ()
    items = _cut(path, body)
    if not items:
        raise describe_invalid(path, "it is empty")
    return tuple(sha256(item).hexdigest() for item in items) if path.suffix == ".cbor" else ()

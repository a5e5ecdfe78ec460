"""Write and read report bundles: zip files with all the inputs needed to reproduce a report (G2, G4, G10).

The files are uncompressed, have a fixed date, and come in this order: ``manifest.json``, ``policy``, ``reply``,
``cosignatures``, the published log in C2SP tlog-tiles layout, its transition proofs, the
compared parts of other copies under ``against/N/``, and ``report.json``.
Any other form is refused before reading, which rules out zip bombs and hidden or duplicate files.
"""

from __future__ import annotations

import json
import re
import struct
import zipfile
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cached_property, partial
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, cast

from glasslog.audit import Archive, LeafRun, Report, Side, Source, audit, audit_against
from glasslog.audit.log_source import runs_from
from glasslog.audit.report import Software
from glasslog.bundle.verifier import read_policy
from glasslog.claims import Claims
from glasslog.claims.index.notice_check import check_notices
from glasslog.claims.index.restatements import apply_withheld
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries, split_entries, tile_path, tile_width
from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import EPOCHS_MAX, HANDOVER_BYTES_MAX, hand_over_path
from glasslog.report.builder import ReportInputs, build_report
from glasslog.report.document import ReportDocument, SigningKey
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy, select_validators
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_read
from glasslog_reader.auditing.auditor import open_auditor, select_publisher
from glasslog_reader.light.trust_root import FollowedPolicy, follow_source
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.static_tiles import TlogSource
from glasslog_reader.trusted_examiners import apply_trust

FORMAT = "glasslog-report-bundle/1"
REPLY_BYTES_MAX = 1 << 20
MANIFEST_BYTES_MAX = 1 << 20
REPORT_BYTES_MAX = 64 << 20
MEMBERS_MAX = 1 << 18
TEXT_MAX = 20_000
LIST_MAX = 64  # items of a list in the manifest
COPIES_MAX = 16  # each is compared with all others
_DIRECTORY_BYTES_MAX = 64 << 20
_MEMBER = re.compile(
    r"manifest\.json|policy|reply|cosignatures|report\.json|handover/[0-9]{1,10}|(?:against/[0-9]{1,2}/)?"
    r"(?:checkpoint|tile/(?:entries|[0-5])(?:/x[0-9]{3}){0,4}/[0-9]{3}(?:\.p/[0-9]{1,3})?)"
)
# The exceptions that zipfile raises for a damaged file; RuntimeError for encryption or an unsupported version.
_DAMAGE = (zipfile.BadZipFile, RuntimeError, OSError, EOFError, ValueError, struct.error)
_DATE = (1980, 1, 1, 0, 0, 0)
_END, _END64, _LOCATOR = 22, 56, 20


@dataclass(frozen=True, slots=True)
class ReportBundle:
    """An opened report bundle. ``report`` is its stored JSON, or None if the bundle is unfinished.

    ``others`` are the copies that the log is compared with. ``cosignatures`` are the witnesses' signature lines for
    the log's checkpoint, if the trust policy requires witnesses.
    """

    order: ReportInputs
    log: PublishedLog
    others: tuple[Side, ...]
    report: bytes | None
    cosignatures: bytes | None


def _refuse(path: Path | str, fact: str) -> OperatingError:
    return OperatingError("REPORT-03", f"{path} is not a report bundle: {fact}")


def name_copies(copies: Sequence[tuple[bytes | None, Source | None]]) -> tuple[Side, ...]:
    """Label other copies of a log by number, because their paths and URLs mean nothing to a report's readers.

    Each copy is given as its signed checkpoint and, if available, its published log.
    """
    names = ["the other copy"] if len(copies) == 1 else [f"other copy {number + 1}" for number in range(len(copies))]
    return tuple(
        [
            Side(name, note, None if note is None or source is None else OtherCopy(source))
            for name, (note, source) in zip(names, copies, strict=True)
        ]
    )


def examine(
    log: PublishedLog,
    order: ReportInputs,
    others: Sequence[Side] = (),
    complete: Callable[[Claims, Report], ReportInputs] | None = None,
) -> ReportDocument:
    """Audit a published log, compare it with other copies, and return the report.

    ``complete`` returns the request to use instead of ``order``, once the log is known. Read errors propagate.
    """
    with open_auditor() as auditor:
        claims = auditor.claims()
        followed = log.follow(order)
        report = audit(log, followed.policy, listener=claims)
        apply_withheld(claims, report.withheld)
        report.notices += followed.notices
        order = order if complete is None else complete(claims, report)
        claims = apply_trust(claims, order.trust, report)
        if others:
            audit_against(report, log, others, followed.policy)
            check_notices(report, others)
        if order.model is not None:
            order = replace(order, publisher=select_publisher(claims, report, order.model, order.publisher))
        return build_report(claims, report, order, followed.policy)


class _PublishedLeaves:
    """A view of a log source that has only its published leaves, without a node's archive (G2).

    If the checkpoint is unreadable, it has all the source's leaves.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._note = source.checkpoint()
        self.label = "this copy"
        self.size = min(source.size, _stated_size(self._note, source.size))

    def checkpoint(self) -> bytes | None:
        """Return the published signed checkpoint."""
        return self._note

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield the leaves in whole entry bundles. Data that cannot be split into leaves comes last, unchanged."""
        first = start - start % TILE_WIDTH
        return self._bundles(first) if first == 0 or first <= self._last else iter(())

    @cached_property
    def _last(self) -> int:
        """The first index of the last entry bundle; nothing after undecodable data is read."""
        return max((run.first_index for run in self._bundles()), default=0)

    def _bundles(self, first: int = 0) -> Iterator[LeafRun]:
        waiting: list[bytes] = []
        for run in runs_from(self._source, first):
            if first + len(waiting) >= self.size or run.first_index != first + len(waiting):
                break
            try:
                waiting += split_entries(run.bundle)
            except ProtocolError:
                yield LeafRun(first, join_entries(waiting) + run.bundle)
                return
            while len(waiting) >= TILE_WIDTH and first + TILE_WIDTH <= self.size:
                yield LeafRun(first, join_entries(waiting[:TILE_WIDTH]))
                del waiting[:TILE_WIDTH]
                first += TILE_WIDTH
        rest = waiting[: self.size - first]
        if rest:
            yield LeafRun(first, join_entries(rest))

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return a tile of the published tree, truncating the source's tile if that is wider."""
        stored = tile_width(self._source.size, level, index)
        found = self._source.tile(level, index, max(width, stored))
        return None if found is None else found[: width * HASH_BYTES]

    def approved(self, epoch: int) -> bytes | None:  # noqa: ARG002 - part of the Source interface
        """Return None, because a published log does not include the approvals of reconfigurations."""
        return None

    def archive(self) -> Archive | None:
        """Return None: a published log has no archive."""
        return None


class PublishedLog(_PublishedLeaves):
    """The copy that a report examines, with the transition proofs that it serves."""

    def __init__(self, source: Upstream) -> None:
        super().__init__(source)
        self._upstream = source

    def follow(self, order: ReportInputs) -> FollowedPolicy:
        """Follow a report's trust policy to the validators that signed the checkpoint, as of the report's time (G2)."""
        validators = select_validators(read_policy(order.policy, witnesses=True))
        return follow_source(self._upstream, validators, self._note, order.now)


class OtherCopy(_PublishedLeaves):
    """Another copy of the log, for comparison.

    Reads may start at any index, since a report bundle has only parts of it.
    """

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield the entry bundles from the one that contains leaf ``start``."""
        return self._bundles(start - start % TILE_WIDTH)


def _stated_size(note: bytes | None, size: int) -> int:
    if note is None:
        return size
    try:
        return Checkpoint.parse(Note.parse(note).text).size
    except ProtocolError:
        return size  # the audit reports the malformed checkpoint


# --- writing ----------------------------------------------------------------------------------------


def write_bundle(
    file: BinaryIO,
    order: ReportInputs,
    source: Upstream,
    others: Sequence[Side] = (),
    cosignatures: bytes | None = None,
) -> None:
    """Write a bundle with a report's inputs, the published log, and the parts of ``others`` that a comparison reads.

    ``add_report`` completes the bundle. Read errors of the sources propagate.
    """
    log = PublishedLog(source)
    with zipfile.ZipFile(file, "w", zipfile.ZIP_STORED) as out:
        _put(out, "manifest.json", _encode_manifest(order, [_digest_of(side.note) for side in others]))
        _put(out, "policy", order.policy)
        if order.reply is not None:
            _put(out, "reply", order.reply)
        if cosignatures is not None:
            _put(out, "cosignatures", cosignatures)
        note = log.checkpoint()
        if note is not None:
            _put(out, "checkpoint", note)
        for run in log.runs():
            _put(out, _run_path(run, log.size), run.bundle)
        level = 0
        while log.size >> 8 * level:
            for index in range(-(-(log.size >> 8 * level) // TILE_WIDTH)):
                width = tile_width(log.size, level, index)
                tile = log.tile(level, index, width)
                if tile is not None:
                    _put(out, tile_path(level, index, width), tile)
            level += 1
        _write_transitions(out, source)
        _write_others(out, log.follow(order).policy, log, others)


def _write_transitions(out: zipfile.ZipFile, source: Upstream) -> None:
    for epoch in range(1, min(SourceReader(source).read_epoch(), EPOCHS_MAX) + 1):
        if (proof := source.hand_over(epoch)) is not None and len(proof) <= HANDOVER_BYTES_MAX:
            _put(out, hand_over_path(epoch), proof)


def _write_others(out: zipfile.ZipFile, validators: Policy, log: Source, others: Sequence[Side]) -> None:
    """Add the other copies' checkpoints, and only those tiles and entries that the comparison reads."""
    read: list[Side] = []
    for number, side in enumerate(others, 1):
        folder = f"against/{number}/"
        if side.note is not None:
            _put(out, f"{folder}checkpoint", side.note)
        source = None if side.source is None else _RecordingLog(side.source, out, folder)
        read.append(Side(side.label, side.note, source))
    if read:
        audit_against(Report(log.label), log, read, validators)


class _RecordingLog(OtherCopy):
    """A wrapper of a log copy that also writes each file read from it into the report bundle, once."""

    def __init__(self, log: Source, out: zipfile.ZipFile, folder: str) -> None:
        super().__init__(log)
        self._out, self._folder = out, folder
        self._kept = set[str]()

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        for run in super().runs(start):
            self._keep(_run_path(run, self.size), run.bundle)
            yield run

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        tile = super().tile(level, index, width)
        if tile is not None:
            self._keep(tile_path(level, index, width), tile)
        return tile

    def _keep(self, path: str, data: bytes) -> None:
        if path not in self._kept:
            self._kept.add(path)
            _put(self._out, self._folder + path, data)


def _run_path(run: LeafRun, size: int) -> str:
    index = run.first_index // TILE_WIDTH
    return entries_path(index, tile_width(size, 0, index))


def copy_bundle(draft: Path, file: BinaryIO, order: ReportInputs, others: Sequence[Side]) -> None:
    """Copy an unfinished bundle, with the manifest of a completed request."""
    manifest = _encode_manifest(order, [_digest_of(side.note) for side in others])
    with zipfile.ZipFile(draft) as members, zipfile.ZipFile(file, "w", zipfile.ZIP_STORED) as out:
        for name in members.namelist():
            _put(out, name, manifest if name == "manifest.json" else members.read(name))


def add_report(file: BinaryIO, report: bytes) -> None:
    """Append the report's JSON to a bundle."""
    with zipfile.ZipFile(file, "a", zipfile.ZIP_STORED) as out:
        _put(out, "report.json", report)


def _put(out: zipfile.ZipFile, name: str, data: bytes) -> None:
    info = zipfile.ZipInfo(name, _DATE)
    info.create_system, info.external_attr = 3, 0o100644 << 16
    out.writestr(info, data)


def _digest_of(data: bytes | None) -> str | None:
    return None if data is None else sha256(data).hexdigest()


def _encode_manifest(order: ReportInputs, others: Sequence[str | None]) -> bytes:
    value: dict[str, object] = {
        "format": FORMAT,
        "question": order.question,
        "scope": order.scope,
        "policy_source": order.policy_source,
        "model": None if order.model is None else order.model.hex(),
        "examiners": list(order.examiners),
        "keys": [[key.algorithm, key.key, key.fingerprint] for key in order.keys],
        "finished": order.finished,
        "software": [order.software.name, order.software.version, order.software.digest],
        "policy_sha256": sha256(order.policy).hexdigest(),
        "reply_sha256": _digest_of(order.reply),
    }
    if order.publisher is not None:  # absent otherwise, as in earlier bundles
        value["publisher"] = order.publisher
    if order.trust:
        value["trust"] = list(order.trust)
    if order.max_age is not None:
        value["max_age"] = order.max_age
    if order.is_own_store:
        value["own_store"] = True
    if others:
        value["against_sha256"] = list(others)
    return (json.dumps(value, indent=2, ensure_ascii=True) + "\n").encode()


# --- reading ----------------------------------------------------------------------------------------


@contextmanager
def open_bundle(path: Path) -> Generator[ReportBundle]:
    """Open a report bundle, whose log is then read lazily.

    Raises:
        OperatingError: FILE-01, the file cannot be read; REPORT-03, it is not a bundle.
    """
    with ExitStack() as stack:
        try:
            members = stack.enter_context(_open_zip(path, stack.enter_context(path.open("rb"))))
        except OSError as error:  # also for a pipe, since a zip file is read from its end
            raise cannot_read(path, error) from error
        yield _read(path, members)


def _open_zip(path: Path, file: BinaryIO) -> zipfile.ZipFile:
    """Open the zip file after checking its directory's size, and refuse any unexpected or compressed file in it."""
    _check_directory(path, file)
    try:
        members = zipfile.ZipFile(file)
    except _DAMAGE as e:
        raise _refuse(path, f"its directory cannot be read ({str(e)[:80].lower()})") from e
    seen = set[str]()
    for info in members.infolist():
        name = info.filename
        if not _MEMBER.fullmatch(name):
            raise _refuse(path, f"it contains an unexpected file {name[:80]!r}")
        if name in seen:
            raise _refuse(path, f"it has {name} twice")
        seen.add(name)
        if info.compress_type != zipfile.ZIP_STORED or info.file_size != info.compress_size or info.flag_bits & 1:
            raise _refuse(path, f"{name} is compressed or encrypted")
    return members


def _check_directory(path: Path, file: BinaryIO) -> None:
    size = file.seek(0, 2)
    file.seek(max(0, size - _END - _LOCATOR - _END64))
    tail = file.read()
    end = tail[-_END:]
    if len(end) < _END or not end.startswith(b"PK\5\6") or end[-2:] != b"\0\0":
        raise _refuse(path, "it has no zip end record, and may have been cut off")
    count, directory = struct.unpack_from("<HI", end, 10)
    if count == 0xFFFF or directory == 0xFFFFFFFF:
        whole = tail[: -_END - _LOCATOR]
        if len(whole) < _END64 or not whole.startswith(b"PK\6\6"):
            raise _refuse(path, "its zip64 directory is missing")
        count, directory = struct.unpack_from("<QQ", whole, 32)
    if count > MEMBERS_MAX or directory > _DIRECTORY_BYTES_MAX:
        raise _refuse(path, f"its directory of {count} files and {directory} bytes is too large")


def _read_member(path: Path, members: zipfile.ZipFile, name: str, size_max: int) -> bytes | None:
    try:
        info = members.getinfo(name)
    except KeyError:
        return None
    if info.file_size > size_max:
        raise _refuse(path, f"{name} has {info.file_size} bytes, and the limit is {size_max}")
    try:
        return members.read(info)
    except _DAMAGE as e:
        raise _refuse(path, f"{name} is damaged ({str(e)[:80].lower()})") from e


def _read(path: Path, members: zipfile.ZipFile) -> ReportBundle:
    read = partial(_read_member, path, members)
    manifest, policy = read("manifest.json", MANIFEST_BYTES_MAX), read("policy", POLICY_BYTES_MAX)
    reply = read("reply", REPLY_BYTES_MAX)
    if manifest is None or policy is None:
        raise _refuse(path, "it has no manifest or no policy")
    try:
        order, notes = _decode_manifest(manifest, policy, reply)
    except (ValueError, TypeError, KeyError, RecursionError) as e:
        raise _refuse(path, f"its manifest is malformed ({str(e)[:80]})") from e
    try:
        read_policy(policy, witnesses=True)
    except ProtocolError as e:
        raise _refuse(path, f"its trust policy is invalid ({e.code} {e.fact})") from e
    copies: list[tuple[bytes | None, Source]] = []
    for number, digest in enumerate(notes, 1):
        folder = f"against/{number}/"
        note = read(f"{folder}checkpoint", NOTE_BYTES_MAX)
        if _digest_of(note) != digest:
            raise _refuse(path, f"the checkpoint of other copy {number} is not the one that its manifest names")
        copies.append((note, BundledLog(path, members, folder)))
    log = PublishedLog(BundledLog(path, members))
    report, cosignatures = read("report.json", REPORT_BYTES_MAX), read("cosignatures", NOTE_BYTES_MAX)
    return ReportBundle(order, log, name_copies(copies), report, cosignatures)


def _decode_manifest(manifest: bytes, policy: bytes, reply: bytes | None) -> tuple[ReportInputs, list[str | None]]:
    """Return the report's inputs, and the SHA-256 of each other copy's signed checkpoint (None if it has none)."""
    value = json.loads(manifest)
    if not isinstance(value, dict):
        raise TypeError("not an object")
    fields = cast("dict[str, object]", value)
    model = fields["model"]
    order = ReportInputs(
        question=_text(fields["question"]),
        scope=_text(fields["scope"]),
        policy=policy,
        policy_source=_text(fields["policy_source"]),
        model=None if model is None else _digest(model),
        examiners=tuple([_text(item) for item in _list(fields["examiners"])]),
        keys=tuple([SigningKey(*[_text(item) for item in _list(key, 3)]) for key in _list(fields["keys"])]),
        finished=_text(fields["finished"]),
        software=Software(*[_text(item) for item in _list(fields["software"], 3)]),
        reply=reply,
        publisher=_text(fields["publisher"]) if "publisher" in fields else None,
        trust=tuple([_text(item) for item in _list(fields.get("trust", []))]),
        max_age=_seconds(fields["max_age"]) if "max_age" in fields else None,
        is_own_store="own_store" in fields,
    )
    if reply is not None:
        reply.decode()
    notes = [None if item is None else _text(item) for item in _list(fields.get("against_sha256", []))]
    if len(notes) > COPIES_MAX:
        raise ValueError("too many other copies")
    if _encode_manifest(order, notes) != manifest:
        raise ValueError("it is not canonical, or does not match the policy or reply")
    return order, notes


def _text(value: object) -> str:
    if not isinstance(value, str) or len(value) > TEXT_MAX:
        raise TypeError("a text field has the wrong type or is too long")
    value.encode()
    return value


def _seconds(value: object) -> int:
    if type(value) is not int or value < 1:
        raise TypeError("a duration is not a positive integer")
    return value


def _digest(value: object) -> bytes:
    digest = bytes.fromhex(_text(value))
    if len(digest) != 32:
        raise ValueError("a content root is not 32 bytes long")
    return digest


def _list(value: object, length: int | None = None) -> list[object]:
    if not isinstance(value, list):
        raise TypeError("a list field has the wrong type")
    items = cast("list[object]", value)
    if len(items) > LIST_MAX or (length is not None and len(items) != length):
        raise ValueError("a list has the wrong length")
    return items


class BundledLog(TlogSource):
    """A log stored in a report bundle under ``folder``."""

    def __init__(self, path: Path, members: zipfile.ZipFile, folder: str = "") -> None:
        self.label = str(path)
        self._path = path
        self._members = members
        self._folder = folder

    @property
    def size(self) -> int:
        """The published size; if the checkpoint is unreadable, the number of leaves in the bundle."""
        if self._size:
            return self._size
        names = [info.filename for info in self._members.infolist()]
        widths = [name.partition(".p/")[2] for name in names if name.startswith(f"{self._folder}tile/entries/")]
        return sum(int(width or TILE_WIDTH) for width in widths)

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Return a file from the bundle.

        Raises:
            OperatingError: REPORT-03, the file is damaged or too large.
        """
        limit = NOTE_BYTES_MAX if path == "checkpoint" else size_max
        return _read_member(self._path, self._members, self._folder + path, limit)

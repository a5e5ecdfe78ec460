"""What others keep and hand on: mirrors of a log, reports, examiners' signatures (mirror.md, report.md)."""

from __future__ import annotations

import io
import json
import zipfile
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.crypto.tiles import entries_path, join_entries, tile_path
from glasslog.light.trusted_state import TrustedLog
from glasslog.trust.policy import Policy
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.reporting.report_bundle import examine, open_bundle
from glasslog_reader.reporting.signature import ExaminerKeys, verify_signature
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.static_tiles import TlogSource
from support.audit_ledger import LAB, World, flip, seed
from support.claims_ledger import Story
from support.forked_ledger import make_branches
from support.reports import make_order, save_bundle
from system.tamperings.replicas import judge_source, place_of_leaf
from system.tamperings.row import Found, Original, Tampering, refusal

Files = dict[str, bytes]


class ServedFiles(TlogSource):
    """Files as a web server has them."""

    label = "the server"

    def __init__(self, files: Files) -> None:
        self.files = files

    def read(self, path: str, *, size_max: int) -> bytes | None:
        return self.files.get(path)


def files_of(world: World) -> Files:
    """The world in the layout of tlog-tiles."""
    assert world.note is not None
    files = {"checkpoint": world.note}
    for (level, index), hashes in world.source().tiles.items():
        files[tile_path(level, index, len(hashes) // 32)] = hashes
    for start in range(0, len(world.leaves), 256):
        entries = world.leaves[start : start + 256]
        files[entries_path(start // 256, len(entries))] = join_entries(entries)
    return files


@cache
def grown() -> tuple[Files, Files, Policy]:
    """A log of two bundles as it was, as it is, and the policy."""
    world = World()
    world.add_height(world.make_blocks(LAB, (100,)))
    world.publish()
    before = files_of(world)
    world.add_height(world.make_blocks(LAB, (200,)))
    world.publish()
    return before, files_of(world), world.policy


@dataclass(frozen=True)
class Mirroring:
    """What a mirror has, and what it is offered next."""

    kept: Files
    served: Files


def edit_served(name: str, edit: Callable[[bytes], bytes] | None) -> Callable[[Mirroring], Mirroring]:
    """Change a served file, or take it out."""

    def alter(one: Mirroring) -> Mirroring:
        served = dict(one.served)
        data = served.pop(name)
        return replace(one, served=served if edit is None else served | {name: edit(data)})

    return alter


def fork(_: Mirroring) -> Mirroring:
    one, other = make_branches((0, 1, 2), (1, 2, 3), heights=(1, 3))
    return Mirroring(files_of(one), files_of(other))


def other_log(one: Mirroring) -> Mirroring:
    note = one.served["checkpoint"].replace(b"ledger.example/audited\n", b"ledger.example/another\n", 1)
    return replace(one, served=one.served | {"checkpoint": note})


def judge_mirroring(one: Mirroring) -> list[Found]:
    """Mirror what is kept, honest as it is, and then what is served."""
    with TemporaryDirectory() as folder:
        sync_mirror(ServedFiles(one.kept), Path(folder), None, lambda *_: None)
        return refusal(lambda: sync_mirror(ServedFiles(one.served), Path(folder), None, lambda *_: None))


Row = Tampering[Mirroring]
MIRRORS = (
    Row(
        "an entry in a served bundle is changed",
        "MIRROR-01",
        "tile/entries/000",
        edit_served("tile/entries/000", lambda data: flip(data, 9_000)),
    ),
    Row("a served bundle is missing", "MIRROR-01", "tile/entries/001.p/55", edit_served("tile/entries/001.p/55", None)),
    Row(
        "a hash in a served tile is changed",
        "MIRROR-01",
        "tile/0/000",
        edit_served("tile/0/000", lambda data: flip(data, 9)),
    ),
    Row(
        "the served checkpoint is older than the mirror's",
        "MIRROR-04",
        "size 109",
        lambda one: Mirroring(one.served, one.kept),
    ),
    Row("another log is served", "MIRROR-03", "ledger.example/another", other_log),
    Row("the served log does not extend the mirrored one", "MIRROR-05", "size 158", fork),
)

# --- a light client ------------------------------------------------------------------------------------


def judge_client(one: Mirroring) -> list[Found]:
    """Take in what was served first, honest as it is, and then what is served now."""
    seen = TrustedLog.from_policy(grown()[2]).follow(SourceReader(ServedFiles(one.kept)))
    return refusal(lambda: seen.follow(SourceReader(ServedFiles(one.served))))


def two_signers(one: Mirroring) -> Mirroring:
    world = World()
    world.add_height(world.make_blocks(LAB, (100,)))
    world.publish(signers=(0, 1))
    return replace(one, served=files_of(world))


CLIENTS = (
    Row(
        "the served checkpoint is older than the stored one",
        "LIGHT-05",
        "109 leaves, but 311 were seen",
        lambda one: Mirroring(one.served, one.kept),
    ),
    Row("the served log does not extend the stored checkpoint", "LIGHT-06", "at sizes 68 and 158", fork),
    Row(
        "a served tile does not belong to the log",
        "LIGHT-07",
        "at size 109 to the checkpoint at size 311",
        edit_served("tile/0/000", lambda data: flip(data, 9)),
    ),
    Row("only two of four validators signed the served checkpoint", "LIGHT-04", "2 of 4", two_signers),
)

# --- the mirror's own files -----------------------------------------------------------------------------


def edit_file(name: str, edit: Callable[[bytes], bytes] | None) -> Callable[[Files], Files]:
    def alter(files: Files) -> Files:
        data = files.pop(name)
        return files if edit is None else files | {name: edit(data)}

    return alter


FileRow = Tampering[Files]
FILES = (
    FileRow(
        "text in an entry bundle is changed",
        "AUDIT-05",
        "leaf 8",
        edit_file("tile/entries/000", lambda data: data.replace(b"step-000001", b"step-000002", 1)),
        ("AUDIT-12", "AUDIT-14"),
    ),
    FileRow(
        "the length of an entry in a bundle is changed",
        "AUDIT-01",
        "leaf 256",
        edit_file("tile/entries/001.p/55", lambda data: flip(data, 0, 0x80)),
        status=2,
    ),
    FileRow(
        "the length of an entry is changed, so that leaves are cut elsewhere",
        "AUDIT-01",
        "leaf 0",
        edit_file("tile/entries/000", lambda data: flip(data, 1)),
    ),
    FileRow(
        "the last entry bundle is removed",
        "AUDIT-01",
        "leaf 256",
        edit_file("tile/entries/001.p/55", None),
        ("AUDIT-03", "AUDIT-14"),
        status=2,
    ),
    FileRow("a tile is removed", "AUDIT-12", "tile/0/000", edit_file("tile/0/000", None), status=2),
    FileRow(
        "a hash in a tile is changed",
        "AUDIT-12",
        "tile/0/000, leaf 2",
        edit_file("tile/0/000", lambda data: flip(data, 70)),
    ),
)

# --- reports --------------------------------------------------------------------------------------------


@cache
def report_bundle() -> bytes:
    """A report on a model, as the zip that anybody makes it again from."""
    story = Story()
    world = story.grow()
    with TemporaryDirectory() as folder:
        path = Path(folder) / "report.zip"
        save_bundle(path, world.source(), make_order(world.policy.format()))
        return path.read_bytes()


def unpack(data: bytes) -> Files:
    with zipfile.ZipFile(io.BytesIO(data)) as file:
        return {name: file.read(name) for name in file.namelist()}


def pack(files: Files) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_STORED) as file:
        for name, data in files.items():
            file.writestr(name, data)
    return out.getvalue()


def edit_json(name: str, **members: object) -> Callable[[Files], Files]:
    """Change members of a JSON file, and spell it as it was spelt."""

    def alter(files: Files) -> Files:
        value = json.loads(files[name]) | members
        return files | {name: (json.dumps(value, indent=2, ensure_ascii=True) + "\n").encode()}

    return alter


def judge_report(files: Files) -> list[Found]:
    """Make the report again from its bundle, and compare it with the one that is enclosed."""
    found: list[Found] = []

    def replay(path: Path) -> None:
        with open_bundle(path) as opened:
            document = examine(opened.log, opened.order)
            assert opened.report is not None
            found.extend(Found("replay", f"report.json, {name}") for name in document.differing(opened.report))
        for rule in document.ledger_rules:
            found.extend(Found(rule.rule, place_of_leaf(one.where, one.leaf)) for one in rule.findings)

    with TemporaryDirectory() as folder:
        path = Path(folder) / "report.zip"
        path.write_bytes(pack(files))
        return [*refusal(lambda: replay(path)), *found]


VERDICTS = {"ledger": "intact", "signer": "known", "claims": "inconsistent", "world": "not assessed"}
REPORTS = (
    FileRow(
        "a verdict in the report is changed",
        "replay",
        "report.json, verdicts",
        edit_json("report.json", verdicts=VERDICTS),
    ),
    FileRow(
        "the question is changed in the report's inputs",
        "replay",
        "report.json, asked",
        edit_json("manifest.json", question="Was it trained on nothing else?"),
    ),
    FileRow(
        "an entry of the log in the bundle is changed",
        "AUDIT-05",
        "leaf 7",
        edit_file("tile/entries/000.p/85", lambda data: data.replace(b"corpus", b"campus", 1)),
        ("AUDIT-12", "AUDIT-14", "replay"),
    ),
    FileRow(
        "the policy in the bundle is changed",
        "REPORT-03",
        "does not match the policy or reply",
        edit_file("policy", lambda data: data.replace(b"bft 3", b"bft 2")),
    ),
    FileRow(
        "the other side's reply is removed", "REPORT-03", "does not match the policy or reply", edit_file("reply", None)
    ),
    FileRow("a file is added to the bundle", "REPORT-03", "notes.txt", lambda files: files | {"notes.txt": b"x"}),
)


@dataclass(frozen=True)
class Signed:
    """A report and its signature file, as who knows the examiner's key reads them."""

    report: bytes
    signature: bytes

    def check(self) -> object:
        return verify_signature(self.report, self.signature, [key.fingerprint for key in EXAMINER.public])


EXAMINER = ExaminerKeys(Ed25519Key(seed("examiner", 1)), MlDsa44Key(seed("examiner", 2)))
THIEF = ExaminerKeys(Ed25519Key(seed("thief", 1)), MlDsa44Key(seed("thief", 2)))


def sign_report() -> Signed:
    report = unpack(report_bundle())["report.json"]
    return Signed(report, EXAMINER.sign(report))


def drop_mldsa44(one: Signed) -> Signed:
    value = json.loads(one.signature)
    return replace(one, signature=json.dumps(value | {"signatures": value["signatures"][:1]}).encode())


SignedRow = Tampering[Signed]
SIGNATURES = (
    SignedRow(
        "text in a signed report is changed",
        "REPORT-05",
        "another report",
        lambda one: replace(one, report=one.report.replace(b"consistent", b"convincing", 1)),
    ),
    SignedRow(
        "the signature is changed",
        "REPORT-05",
        "Ed25519",
        lambda one: replace(one, signature=one.signature.replace(b'"signature": "', b'"signature": "00', 1)),
    ),
    SignedRow(
        "the report is signed with other keys",
        "REPORT-05",
        EXAMINER.public[0].fingerprint[:16],
        lambda one: replace(one, signature=THIEF.sign(one.report)),
    ),
    SignedRow("the post-quantum signature is removed", "REPORT-05", EXAMINER.public[1].fingerprint[:16], drop_mldsa44),
)

PUBLISHED = (
    Original(
        "Files of a mirror",
        "A mirror is a folder of static files, which is audited in place.",
        lambda: dict(grown()[1]),
        lambda files: judge_source(ServedFiles(files), grown()[2]),
        FILES,
    ),
    Original(
        "Responses to a mirror",
        "A mirror requests new entries, and the server's response is altered.",
        lambda: Mirroring(*grown()[:2]),
        judge_mirroring,
        MIRRORS,
    ),
    Original(
        "Responses to a light client",
        "A client that stores only one checkpoint requests the latest one.",
        lambda: Mirroring(*grown()[:2]),
        judge_client,
        CLIENTS,
    ),
    Original(
        "Reports",
        "The zip file from which anybody can reproduce a report and compare it.",
        lambda: unpack(report_bundle()),
        judge_report,
        REPORTS,
    ),
    Original(
        "Signed reports",
        "Anybody who has the examiner's public keys can verify these signatures.",
        sign_report,
        lambda one: refusal(one.check),
        SIGNATURES,
    ),
)

"""Report bundles: made again to the byte, from random stories and broken replicas; hostile ones refused (G4)."""

from __future__ import annotations

import io
import json
import struct
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog.audit import Side, audit, audit_against
from glasslog.crypto.tiles import join_entries
from glasslog_host.errors import OperatingError
from glasslog_reader.reporting.report_bundle import MEMBERS_MAX, name_copies, write_bundle
from support.audit_ledger import LAB, OTHER_LAB, MemorySource, flip
from support.claims_ledger import HONEST, Story, root
from support.example_counts import few
from support.forked_ledger import Branch, make_branches
from support.reports import make_order, replay, report_on, save_bundle


@st.composite
def stories(draw: st.DrawFn) -> Story:
    """Any part of the honest history, in any author's name, with some leaves beyond it."""
    story = Story().drop(*draw(st.sets(st.sampled_from(sorted(HONEST)), max_size=12)))
    movable = sorted(story.steps.keys() - {"seal"})  # a sealed entry has its author's name in it
    for name in draw(st.sets(st.sampled_from(movable), max_size=3)) if movable else ():
        story.by(name, draw(st.sampled_from(("lab-1.example", "lab-2.example"))))
    return story


@pytest.mark.extended
@settings(max_examples=few(15), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    story=stories(),
    extra=st.lists(st.integers(1, 300), max_size=2),
    question=st.text(min_size=1, max_size=50),
    model=st.sampled_from((None, root("tuned"), root("base"), bytes(32))),
    damage=st.none() | st.tuples(st.integers(0, 10**6), st.integers(0, 10**6), st.integers(1, 255)),
)
def test_replay_of_any_story_is_the_report_to_the_byte(
    tmp_path: Path,
    story: Story,
    extra: list[int],
    question: str,
    model: bytes | None,
    damage: tuple[int, int, int] | None,
) -> None:
    world = story.grow()
    for count in extra:
        world.add_height(world.make_blocks(LAB, (count,)))
    world.publish()
    source = world.source()
    if damage is not None:
        index = damage[0] % len(source.leaves)
        leaf = source.leaves[index]
        source.leaves[index] = flip(leaf, damage[1] % len(leaf), damage[2])
    order = make_order(world.policy.format(), question=question, model=model)
    direct = report_on(source, order)
    path = tmp_path / "bundle.zip"
    assert save_bundle(path, source, order).to_json() == direct.to_json()
    assert replay(path) == direct
    first = path.read_bytes()
    save_bundle(path, source, order)
    assert path.read_bytes() == first
    assert (direct.verdicts.ledger == "intact") == (damage is None)


def test_bundle_of_a_log_whose_leaves_cannot_be_told_apart_says_so_again(tmp_path: Path) -> None:
    world = Story().grow()
    source = world.source()
    source.spans = [len(source.leaves)]
    whole = join_entries(source.leaves)

    class Cut:
        def __getattr__(self, name: str) -> object:
            return getattr(source, name)

        def runs(self, _start: int = 0) -> object:
            for run in source.runs():
                yield type(run)(run.first_index, whole[:-7])

    order = make_order(world.policy.format())
    document = save_bundle(tmp_path / "b.zip", Cut(), order)  # type: ignore[arg-type]  # a source by its members
    assert document == report_on(Cut(), order)  # type: ignore[arg-type]  # the same
    assert (document.verdicts.ledger, document.ledger_status) == ("unable", 2)


# --- other copies -------------------------------------------------------------------------------------


class Compared(NamedTuple):
    """What a log is compared with, and how that ends: whole replicas of a fork that one is longer than the other in."""

    first: Branch
    others: list[tuple[bytes | None, MemorySource | None]]
    verdict: str
    results: list[str]


def compared(name: str) -> Compared:
    short, long = make_branches((0, 1, 2), (1, 2, 3), heights=(2, 8))
    assert len(long.leaves) > 256
    bare = long.source()
    bare.tiles.clear()
    return {
        "a longer one": Compared(short, [(long.note, long.source())], "broken", ["fork"]),
        "a longer one without tiles": Compared(short, [(long.note, bare)], "broken", ["fork"]),
        "a shorter one": Compared(long, [(short.note, short.source())], "broken", ["fork"]),
        "a shorter one's note": Compared(long, [(short.note, None)], "broken", ["fork"]),
        "a longer one's note": Compared(short, [(long.note, None)], "unable", ["undecided"]),
        "its own note": Compared(short, [(short.note, None)], "intact", ["same"]),
        "no note": Compared(short, [(None, long.source())], "unable", ["undecided"]),
        "rubbish": Compared(short, [(b"rubbish", None)], "unable", ["undecided"]),
        "two": Compared(short, [(short.note, None), (long.note, long.source())], "broken", ["same", "fork", "fork"]),
    }[name]


@pytest.mark.extended
@pytest.mark.parametrize(
    "name",
    [
        "a longer one",
        "a longer one without tiles",
        "a shorter one",
        "a shorter one's note",
        "a longer one's note",
        "its own note",
        "no note",
        "rubbish",
        "two",
    ],
)
def test_replay_compares_with_other_copies_as_the_audit_does(tmp_path: Path, name: str) -> None:
    first, others, verdict, results = compared(name)
    order = make_order(first.policy.format(), model=None)
    sides = name_copies(others)
    document = save_bundle(tmp_path / "b.zip", first.source(), order, sides)
    assert (
        document.to_json() == report_on(first.source(), order, sides).to_json() == replay(tmp_path / "b.zip").to_json()
    )
    assert (document.verdicts.ledger, [one.result for one in document.comparisons]) == (verdict, results)
    policy = first.policy
    published = first.source()
    published.kept = None  # a report is made without votes
    report = audit(published, policy)
    audit_against(report, published, [Side("other", note, source) for note, source in others], policy)
    assert report.verdict.value == verdict
    signers = {signer.name for signer in document.signed_both}
    assert signers == {culprit.name for culprit in report.culprits}
    assert bool(document.summary.warning) == (verdict == "broken")


def part_late(other_author: str) -> tuple[Branch, list[tuple[bytes | None, MemorySource | None]]]:
    """Two copies that part behind 512 leaves: there a lab closes two blocks in one, and somebody one in the other."""
    branches = Branch(), Branch()
    ends = ((0, 1, 2), LAB, (1, 1)), ((1, 2, 3), other_author, (2,))
    for (voters, author, counts), branch in zip(ends, branches, strict=True):
        for _ in range(15):
            branch.grow((40, 2))
        branch.grow(counts, author=author)
        branch.publish(signers=voters)
    return branches[0], [(branches[1].note, branches[1].source())]


def test_author_who_gives_a_number_twice_is_named_by_a_replay_too(tmp_path: Path) -> None:
    first, others = part_late(LAB)
    order, sides = make_order(first.policy.format()), name_copies(others)
    document = report_on(first.source(), order, sides)
    assert LAB in {signer.name for signer in document.signed_both}
    assert save_bundle(tmp_path / "b.zip", first.source(), order, sides) == document


def test_bundle_has_of_another_copy_what_a_comparison_reads_and_no_more(tmp_path: Path) -> None:
    first, others = part_late(OTHER_LAB)
    save_bundle(tmp_path / "b.zip", first.source(), make_order(first.policy.format()), name_copies(others))
    names = [name for name in members((tmp_path / "b.zip").read_bytes()) if name.startswith("against/")]
    assert names[0] == "against/1/checkpoint"
    entries = [name.removeprefix("against/1/tile/entries/")[:3] for name in names if "entries" in name]
    assert entries == ["002"], "where the two part, and on"


def test_other_copy_exchanged_in_a_bundle_is_refused(tmp_path: Path) -> None:
    first, others, _, _ = compared("a longer one")
    path = tmp_path / "b.zip"
    save_bundle(path, first.source(), make_order(first.policy.format()), name_copies(others))
    data = path.read_bytes()
    for changed in (swap(data, "against/1/checkpoint", first.note or b""), without(data, "against/1/checkpoint")):
        path.write_bytes(changed)
        with pytest.raises(OperatingError, match="not the one that its manifest names"):
            replay(path)


# --- hostile bundles ----------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def bundle() -> bytes:
    world = Story().grow()
    file = io.BytesIO()
    write_bundle(file, make_order(world.policy.format()), world.source())
    return file.getvalue()


def members(data: bytes) -> dict[str, bytes]:
    with zipfile.ZipFile(io.BytesIO(data)) as file:
        return {name: file.read(name) for name in file.namelist()}


def pack(parts: list[tuple[str, bytes]], compression: int = zipfile.ZIP_STORED, comment: bytes = b"") -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", compression) as file:
        for name, content in parts:
            file.writestr(name, content)
        file.comment = comment
    return out.getvalue()


def without(data: bytes, name: str) -> bytes:
    return pack([(one, content) for one, content in members(data).items() if one != name])


def manifest(data: bytes, **changes: object) -> bytes:
    parts = members(data)
    value = json.loads(parts["manifest.json"]) | changes
    parts["manifest.json"] = (json.dumps(value, indent=2) + "\n").encode()
    return pack(list(parts.items()))


def swap(data: bytes, name: str, content: bytes) -> bytes:
    return pack(list((members(data) | {name: content}).items()))


def many(data: bytes) -> bytes:
    """A directory that says it has more members than memory should be asked for."""
    return data[:-14] + struct.pack("<HHII", 0xFFFF, 0xFFFF, 0xFFFFFFFF, 0xFFFFFFFF) + data[-2:]


def many64(data: bytes) -> bytes:
    end64 = b"PK\6\6" + struct.pack("<QHHIIQQQQ", 44, 45, 45, 0, 0, MEMBERS_MAX + 1, MEMBERS_MAX + 1, 1 << 30, 0)
    locator = b"PK\6\7" + struct.pack("<IQI", 0, len(data) - 22, 1)
    return data[:-22] + end64 + locator + many(data)[-22:]


HOSTILE: dict[str, tuple[Callable[[bytes], bytes], str]] = {
    "empty": (lambda _: b"", "cut off"),
    "truncated": (lambda data: data[: len(data) // 2], "cut off"),
    "last byte gone": (lambda data: data[:-1], "cut off"),
    "not a zip": (lambda _: b"%PDF-1.7" * 100, "cut off"),
    "a comment": (lambda data: pack(list(members(data).items()), comment=b"hello"), "cut off"),
    "too many members": (many, "zip64 directory is missing"),
    "too many members, zip64": (many64, "is too large"),
    "compressed": (lambda data: pack(list(members(data).items()), zipfile.ZIP_DEFLATED), "compressed"),
    "a bomb": (lambda _: pack([("tile/0/001", bytes(1 << 24))], zipfile.ZIP_LZMA), "compressed"),
    "a way out": (lambda data: pack([*members(data).items(), ("../../etc/passwd", b"x")]), "unexpected file"),
    "an absolute way": (lambda data: pack([*members(data).items(), ("/etc/passwd", b"x")]), "unexpected file"),
    "a way out below tiles": (lambda data: pack([*members(data).items(), ("tile/0/../../x", b"x")]), "unexpected file"),
    "another member": (lambda data: pack([*members(data).items(), ("notes.txt", b"x")]), "unexpected file"),
    "a line end in a name": (lambda data: pack([*members(data).items(), ("policy\n", b"x")]), "unexpected file"),
    "no manifest": (lambda data: without(data, "manifest.json"), "no manifest"),
    "no policy": (lambda data: without(data, "policy"), "no policy"),
    "another policy": (lambda data: swap(data, "policy", b"log x\n"), "does not match the policy or reply"),
    "another reply": (lambda data: swap(data, "reply", b"We agree."), "does not match the policy or reply"),
    "no reply": (lambda data: without(data, "reply"), "does not match the policy or reply"),
    "a large policy": (lambda data: swap(data, "policy", bytes(1 << 22)), "and the limit is"),
    "a large reply": (lambda data: swap(data, "reply", bytes(1 << 21)), "and the limit is"),
    "manifest: no JSON": (lambda data: swap(data, "manifest.json", b"{"), "is malformed"),
    "manifest: a list": (lambda data: swap(data, "manifest.json", b"[]"), "is malformed"),
    "manifest: deep": (lambda data: swap(data, "manifest.json", b"[" * 500_000), "is malformed"),
    "manifest: another format": (lambda data: manifest(data, format="x"), "not canonical"),
    "manifest: a member more": (lambda data: manifest(data, more=1), "not canonical"),
    "manifest: a number for a question": (lambda data: manifest(data, question=1), "is malformed"),
    "manifest: a long question": (lambda data: manifest(data, question="x" * 30_000), "is malformed"),
    "manifest: half a letter": (lambda data: manifest(data, question="\ud800"), "is malformed"),
    "manifest: a short model": (lambda data: manifest(data, model="ab"), "is malformed"),
    "manifest: many examiners": (lambda data: manifest(data, examiners=["x"] * 100), "is malformed"),
    "manifest: keys of two parts": (lambda data: manifest(data, keys=[["a", "b"]]), "is malformed"),
    "manifest: another copy that is not there": (
        lambda data: manifest(data, against_sha256=["ab" * 32]),
        "not the one that its manifest names",
    ),
    "manifest: many copies": (lambda data: manifest(data, against_sha256=[None] * 17), "is malformed"),
    "manifest: software of none": (lambda data: manifest(data, software=None), "is malformed"),
}


@pytest.mark.parametrize("name", HOSTILE)
def test_hostile_bundle_is_refused_in_one_line(tmp_path: Path, bundle: bytes, name: str) -> None:
    make, fact = HOSTILE[name]
    path = tmp_path / "bundle.zip"
    path.write_bytes(make(bundle))
    with pytest.raises(OperatingError, match="REPORT-03") as caught:
        replay(path)
    assert fact in caught.value.fact
    assert "\n" not in str(caught.value)


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:Duplicate name")
def test_member_twice_is_refused(tmp_path: Path, bundle: bytes) -> None:
    path = tmp_path / "bundle.zip"
    path.write_bytes(pack([*members(bundle).items(), ("policy", b"x")]))
    with pytest.raises(OperatingError, match="policy twice"):
        replay(path)


@pytest.mark.extended
@settings(max_examples=few(60), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(at=st.integers(0, 10**9), mask=st.integers(1, 255))
def test_any_flipped_byte_is_refused_or_shows(tmp_path: Path, bundle: bytes, at: int, mask: int) -> None:
    """Never an exception of another kind, and never the same report from other content."""
    path = tmp_path / "bundle.zip"
    path.write_bytes(bundle)
    honest = replay(path)
    path.write_bytes(flip(bundle, at % len(bundle), mask))
    try:
        document = replay(path)
    except OperatingError as error:
        code = error.code
    else:
        code = ""
        assert document != honest or members(path.read_bytes()) == members(bundle)
    assert code in ("", "REPORT-03")


def test_tampered_log_in_a_bundle_is_a_finding(tmp_path: Path, bundle: bytes) -> None:
    parts = members(bundle)
    name = next(name for name in parts if name.startswith("tile/entries"))
    path = tmp_path / "bundle.zip"
    path.write_bytes(swap(bundle, name, flip(parts[name], len(parts[name]) // 2)))
    assert replay(path).verdicts.ledger == "broken"
    path.write_bytes(without(bundle, name))
    assert (replay(path).verdicts.ledger, replay(path).ledger_status) == ("unable", 2)

"""``Log`` reads a copy as Python does, and says truly why where it cannot."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest

from explorer.javascript import ask
from explorer.mirrors import write_mirror
from explorer.python_verifier import plain, tell_cosigners, tell_date, tell_independence, tell_member, tell_statement
from explorer.varied_log import VariedLog
from glasslog.audit import audit
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.verifier import read_finalizers, verify_bundle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.crypto.tiles import entries_path
from glasslog.ledger.block_body import build_block
from glasslog.ledger.date_list import DATES, DateList, find_clock_declarations
from glasslog.ledger.entry import ENDING_START, HEADER_START, number_entry
from glasslog.rule_versions import FIRST_TERM
from support.audit_ledger import LAB, OTHER_LAB, World, flip, make_keys, make_statement, make_world
from support.forked_ledger import make_branches
from support.light_logs import another_network, sign_by

Copy = dict[str, Any]


@pytest.fixture(scope="module")
def world() -> VariedLog:
    return VariedLog((300, 2))


@pytest.fixture(scope="module")
def copy(world: VariedLog, tmp_path_factory: pytest.TempPathFactory) -> Copy:
    return write_mirror(world, tmp_path_factory.mktemp("mirror"))


def changed(copy: Copy, files: Mapping[str, bytes | None], **more: object) -> Copy:
    return {**copy, "files": plain(dict(files)), **more}


def read(copy: Copy, path: str) -> bytes:
    return (Path(copy["folder"]) / path).read_bytes()


def reason(answer: Any) -> str:
    """Why a copy, or else the first call that was made of it, was refused."""
    refusals = [one for one in (answer, *answer.get("answers", ())) if isinstance(one, dict) and "refused" in one]
    return str(refusals[0]["refused"]) if refusals else "checked"


def expect(cases: Mapping[str, tuple[Copy, str]]) -> dict[str, Any]:
    answers = dict(zip(cases, ask("log", [case for case, _ in cases.values()]), strict=True))
    assert {name: reason(answer) for name, answer in answers.items()} == {name: why for name, (_, why) in cases.items()}
    return answers


def earlier(world: World, size: int) -> Checkpoint:
    return Checkpoint(world.founded.origin, size, root(hash_leaves(world.leaves[:size])))


def signposts(world: World) -> dict[str, list[int]]:
    kinds = {"header": HEADER_START, "ending": ENDING_START}
    return {
        kind: sorted({at // 256 for at, leaf in enumerate(world.leaves) if leaf.startswith(start)})
        for kind, start in kinds.items()
    }


# --- a sound copy ---------------------------------------------------------------------------------


def test_any_epochs_policy_leads_to_the_newest(world: VariedLog, copy: Copy) -> None:
    assert world.note is not None
    policies = [policy.format().decode() for policy in world.policies.values()]
    cases = [{**copy, "policy": policy} for policy in policies]
    bft = world.policy.bft()
    expected = {
        "size": world.state.size,
        "root": world.state.root,
        "note": world.note,
        "origin": world.founded.origin,
        "network": world.founded.network,
        "genesis": copy["genesis"],
        "epoch": 3,
        "policy": policies[2],
        "quorum": 3,
        "validators": [tell_member(one) for one in world.membership.validators],
        "cosigners": tell_cosigners(read_finalizers(Note.parse(world.note), bft)),
        "answers": [[tell_member(one) for one in world.membership.members]],
    }
    for answer in ask("log", [{**case, "calls": [["members"]]} for case in cases]):
        assert {name: answer[name] for name in expected} == plain(expected)


def test_entries_dates_and_proofs_are_pythons_whatever_the_hints(world: VariedLog, copy: Copy) -> None:
    """L13, O4, O5. Signposts and the sizes in hand-overs only say where to look."""
    chosen = sorted({*world.entries[::500], world.sealed, world.sealed + 2, world.entries[-1]})
    expected: list[object] = []
    labels = audit(world.source(), world.policy).labels
    for index in chosen:
        shown = verify_bundle(proof := make_dated_bundle(world.reader(), index), world.policy)
        assert shown.date is not None
        author = {"name": shown.author, "jurisdiction": shown.author_jurisdiction}
        author["role"] = "author" if shown.author in (LAB, OTHER_LAB) else "validator"
        entry = {"index": index, "author": author, "kind": shown.kind.name.lower(), "leaf": shown.leaf}
        entry |= {"independence": tell_independence(labels.at(index)), "hasWaiver": False}
        expected += [{**entry, "statement": tell_statement(shown.statement)}, tell_date(shown.date), proof]
    assert {date["isBounded"] for date in plain(expected[1::3])} == {True, False}
    calls = [[method, index] for index in chosen for method in ("entry", "date", "proof")]
    calls += [["entry", index] for index in (0, 1, world.sealed - 1, world.sealed + 3)]
    hints = [None, signposts(world), {"header": [4, 9], "ending": [1, 6]}, {"always": None}]
    misleading = {"handover/1": None, "handover/2": world.hand_overs[1].encode(), "tile/0/001": None}
    cases = [{**copy, "signposts": one} for one in hints] + [changed(copy, misleading)]
    for answer in ask("log", [{**case, "calls": calls} for case in cases]):
        assert answer["answers"] == plain([*expected, None, None, None, None])


def test_a_date_rests_on_what_is_listed_or_read(world: VariedLog, copy: Copy) -> None:
    """U6, P9: the list only says where to look. L13: without a lower bound, the earliest kept note serves."""
    index, votes = world.entries[-1], [at for at, _ in find_clock_declarations(world.leaves, 0)]
    lists = {"none": None, "no JSON": b"[", "empty": DateList(world.state.size).encode(), "old": DateList(9).encode()}
    lists["short"] = DateList(votes[4], tuple(votes[:4])).encode()
    answers = ask("log", [changed(copy, {DATES: one}, calls=[["date", index]]) for one in lists.values()])
    assert [answer["answers"][0]["isBounded"] for answer in answers] == [False, False, False, True, True]


def test_proof_without_lower_bound_has_the_earliest_kept_note(tmp_path: Path) -> None:
    world = make_world(heights=1)
    size, note = world.state.size, world.note or b""
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    newest = make_dated_bundle(world.reader(), 8)
    world.kept.append((size, note))
    listed = DateList(world.state.size, (), {"2027-01-15": size}).encode()
    copy = {**write_mirror(world, tmp_path), "calls": [["proof", 8]]}
    foreign = world.sign_note(Checkpoint(world.founded.origin, size, bytes(32)))
    answers = ask("log", [changed(copy, {DATES: listed, "dates/2027-01-15": one}) for one in (note, foreign, None)])
    assert [answer["answers"][0] for answer in answers] == plain([make_dated_bundle(world.reader(), 8), newest, newest])


@pytest.mark.parametrize("rules", [2, 3])
def test_logs_that_end_at_their_founding_at_a_change_or_a_full_bundle(tmp_path: Path, rules: int) -> None:
    founded, full, crossed = make_world(heights=0), World(), VariedLog(epochs=1)
    full.add_height(full.make_blocks(LAB, (254 - full.state.size,)))
    full.publish()
    before = crossed.policy.format().decode()
    crossed.change(
        renew=["institute-1.example", "institute-2.example"], alter=lambda change: replace(change, version=rules)
    )
    copies = [write_mirror(world, tmp_path / str(at)) for at, world in enumerate((founded, full, crossed))]
    closing = changed(copies[2], {"checkpoint": crossed.hand_overs[1].closing}, policy=before)
    cases = [*copies, {**copies[2], "policy": before}, closing]
    answers = ask("log", [{**case, "calls": [["entry", 6 if case is copies[0] else 9]]} for case in cases])
    assert [(reason(one), one["epoch"]) for one in answers] == [("checked", epoch) for epoch in (1, 1, 2, 2, 1)]
    assert answers[1]["size"] == 256


# --- copies that are not --------------------------------------------------------------------------


def test_each_fault_of_a_copy_has_its_reason(world: VariedLog, copy: Copy, tmp_path: Path) -> None:
    """As an audit's verdicts: what is absent or of another kind contradicts nothing."""
    note, size = read(copy, "checkpoint"), world.state.size
    last, head, lines = entries_path(size // 256, size % 256), earlier(world, size), Note.parse(note).lines
    bundle, calls = read(copy, "tile/entries/001"), [["entry", 300]]
    first, other = world.policies[1].format().decode(), write_mirror(another_network(), tmp_path / "other")
    past, stale = VariedLog(epochs=1), plain({"tile/entries/001": flip(bundle, 99), last: b"?"})
    stranger = NoteLine("stranger", b"1234", bytes(64))
    false = replace(lines[1], signature=flip(lines[1].signature, 20))
    repaired = replace(world.hand_overs[2], closing=b"").encode()
    others = replace(world.hand_overs[2], members=world.hand_overs[1].members).encode()

    def with_file(path: str, data: bytes | None, **more: object) -> Copy:
        return changed(copy, {path: data}, calls=calls, **more)

    def with_lines(*some: NoteLine) -> Copy:
        return with_file("checkpoint", Note(head.text, some).format())

    answers = expect(
        {
            "no checkpoint": (with_file("checkpoint", None), "missing"),
            "cut checkpoint": (with_file("checkpoint", note[:-9]), "unreadable"),
            "another size": (
                with_file("checkpoint", note.replace(b"\n%d\n" % size, b"\n%d\n" % (size - 1))),
                "signature",
            ),
            "false line": (with_lines(lines[0], false, *lines[2:]), "signature"),
            "two validators": (with_lines(*lines[:6]), "quorum"),
            "three validators": (with_lines(*lines[:9]), "checked"),
            "no log line": (with_lines(*[one for one in lines if one.name != head.origin]), "quorum"),
            "a stranger": (with_lines(*lines, stranger), "unreadable"),
            "a line twice": (with_lines(*lines[:6], *lines[3:6]), "quorum"),
            "retired keys": (with_file("checkpoint", sign_by(past.membership, head), policy=first), "quorum"),
            "another genesis": ({**other, "genesis": copy["genesis"]}, "other-network"),
            "another network": ({**other, "genesis": copy["genesis"], "policy": copy["policy"]}, "other-network"),
            "an earlier epoch": ({**write_mirror(past, tmp_path / "old"), "policy": copy["policy"]}, "epoch"),
            "no hand-over": (with_file("handover/1", None, policy=first), "epoch"),
            "a repair": (with_file("handover/2", repaired, policy=first), "epoch"),
            "other members": (with_file("handover/2", others, policy=first), "altered"),
            "cut hand-over": (with_file("handover/2", others[:-1], policy=first), "unreadable"),
            "no bundle": (with_file("tile/entries/001", None), "missing"),
            "cut bundle": (with_file("tile/entries/001", bundle[:-1]), "unreadable"),
            "empty bundle": (with_file("tile/entries/001", b""), "unreadable"),
            "changed bundle": (with_file("tile/entries/001", flip(bundle, 99)), "altered"),
            "changed edge": (with_file(last, flip(read(copy, last), 20)), "altered"),
            "kept by a cache": ({**copy, "calls": calls, "stale": stale}, "checked"),
            "beyond the end": ({**copy, "calls": [["entry", size]]}, "missing"),
            "no index": ({**copy, "calls": [["date", -1.5]]}, "missing"),
            "no policy": ({**copy, "policy": "quorum none\n"}, "unreadable"),
        }
    )
    assert answers["changed bundle"]["answers"][0]["file"] == "tile/entries/001"
    assert answers["changed edge"]["file"] == last


def test_no_changed_byte_shows_anything_else(world: VariedLog, copy: Copy) -> None:
    calls = [[method, index] for index in (world.sealed, world.entries[-400]) for method in ("entry", "date")]
    sound = {**copy, "policy": world.policies[2].format().decode(), "calls": calls}
    (expected,) = ask("log", [sound])
    rng, paths = Random(7), sorted(set(expected["cost"]["paths"]) - {DATES})
    files = [(path, read(copy, path)) for path in paths]
    cases = [
        changed(sound, {path: flip(data, rng.randrange(len(data)), 1 << rng.randrange(8))}) for path, data in files
    ]
    answers = ask("log", cases)
    for answer in answers:
        shown = zip(answer.get("answers", expected["answers"]), expected["answers"], strict=True)
        assert all(one == wanted or "refused" in one for one, wanted in shown)
    assert all(reason(answer) != "checked" for path, answer in zip(paths, answers, strict=True) if "tile" in path)


def test_a_corrupt_quorum_cannot_speak_for_an_author(tmp_path: Path) -> None:
    """L6, Y14: every root here is signed by all validators."""

    def forged(name: str, make: Callable[[World], list[bytes]]) -> Copy:
        world = World(governs=True)
        world.forge_height([])
        world.change(renew=[LAB])
        first = world.state.size
        world.forge_height([make(world)])
        world.publish()
        return {**write_mirror(world, tmp_path / name), "calls": [["entry", first]]}

    def header(world: World, entry: bytes, **other: Any) -> bytes:
        genesis = world.membership.genesis_hash
        given = {"author": LAB, "sign": world.keys_of(LAB).author.sign, "term": world.membership.term, **other}
        return build_block([entry], genesis_hash=genesis, seq=1, prev=genesis, first=0, time=1, **given).leaf

    said, other = number_entry(LAB, 0, make_statement(0)), number_entry(LAB, 0, make_statement(1))
    foreign, retired = number_entry(OTHER_LAB, 0, make_statement(0)), make_keys(LAB).author.sign
    makers: dict[str, tuple[Callable[[World], list[bytes]], str]] = {
        "honest": (lambda world: [said, header(world, said)], "checked"),
        "another entry": (lambda world: [other, header(world, said)], "altered"),
        "before the block": (lambda world: [other, said, header(world, said)], "altered"),
        "no header": (lambda _: [said], "altered"),
        "in another's name": (lambda world: [foreign, header(world, foreign)], "altered"),
        "retired key": (lambda world: [said, header(world, said, sign=retired)], "signature"),
        "past epoch": (lambda world: [said, header(world, said, sign=retired, term=FIRST_TERM)], "signature"),
        "no member": (lambda world: [said, header(world, said, author="nobody")], "signature"),
    }
    expect({name: (forged(name, make), why) for name, (make, why) in makers.items()})


# --- two checkpoints ------------------------------------------------------------------------------


def test_what_was_seen_and_other_copies_are_of_one_history(world: VariedLog, copy: Copy, tmp_path: Path) -> None:
    """U4, AUDIT-22: only two notes that quorums signed are a fork."""
    past, parted = VariedLog((300, 2), epochs=1), VariedLog((300, 3), epochs=1)
    behind, apart = write_mirror(past, tmp_path / "behind"), write_mirror(parted, tmp_path / "apart")
    left, right = [write_mirror(one, tmp_path / str(at)) for at, one in enumerate(make_branches((0, 1, 2), (1, 2, 3)))]
    unsigned = parted.sign_note(earlier(parted, parted.state.size), (0, 1))
    grown = {entries_path(past.state.size // 256): read(copy, entries_path(past.state.size // 256))}
    gone = {entries_path(past.state.size // 256, past.state.size % 256): None}
    answers = expect(
        {
            "same": ({**copy, "seen": plain(world.note)}, "checked"),
            "of an earlier epoch": ({**copy, "seen": plain(past.note)}, "checked"),
            "older": ({**behind, "seen": plain(world.note)}, "older"),
            "fork": ({**copy, "seen": plain(parted.note)}, "fork"),
            "fork of one size": ({**left, "seen": plain(read(right, "checkpoint"))}, "fork"),
            "no quorum's": ({**copy, "seen": plain(unsigned)}, "epoch"),
            "partial file gone": (changed(behind, {**grown, **gone}), "checked"),
            "compared": ({**copy, "calls": [["compare", copy["folder"]], ["compare", behind["folder"]]]}, "checked"),
            "ahead": ({**behind, "calls": [["compare", copy["folder"]]]}, "checked"),
            "fork behind": ({**copy, "calls": [["compare", apart["folder"]]]}, "fork"),
            "fork ahead": ({**apart, "calls": [["compare", copy["folder"]]]}, "fork"),
            "nothing there": ({**copy, "calls": [["compare", str(tmp_path)]]}, "missing"),
            "grown": ({**behind, "calls": [["entry", 300], ["refresh", copy["folder"]], ["entry", 300]]}, "checked"),
            "resting": ({**behind, "calls": [["refresh", behind["folder"]]]}, "checked"),
            "shrunk": ({**copy, "calls": [["refresh", behind["folder"]]]}, "older"),
            "swapped": ({**apart, "calls": [["refresh", copy["folder"]]]}, "fork"),
        }
    )
    assert answers["fork"]["notes"] == plain([parted.note, world.note])
    compared = [*answers["compared"]["answers"], *answers["ahead"]["answers"]]
    sizes = world.state.size, past.state.size, world.state.size
    assert [(one["relation"], one["size"]) for one in compared] == list(
        zip(("same", "behind", "ahead"), sizes, strict=True)
    )
    before, refreshed, after = answers["grown"]["answers"]
    assert (refreshed["size"], refreshed["epoch"], after) == (world.state.size, 3, before)
    assert answers["grown"]["cost"]["paths"].count("tile/entries/001") == 1
    paths = answers["resting"]["cost"]["paths"]
    assert {path for path in paths if paths.count(path) > 1} == {"checkpoint"}


def test_witnesses_are_named_only_for_this_history(world: VariedLog, copy: Copy) -> None:
    def witnessed(checkpoint: Checkpoint, signers: tuple[int, ...] = (0, 1, 2)) -> Copy:
        note = Note.parse(world.sign_note(checkpoint, signers))
        lines = (*note.lines, *[NoteLine("witness.example", bytes((key,)) * 4, bytes(72)) for key in range(2)])
        return changed(copy, {"witnessed/checkpoint": Note(note.text, lines).format()}, calls=[["witnesses"]])

    head = earlier(world, world.state.size - 9)
    other = replace(head, root=bytes(32))
    cases = [witnessed(head), {**copy, "calls": [["witnesses"]]}, witnessed(other, (0,)), witnessed(other)]
    named, none, unsigned, forked = [answer["answers"][0] for answer in ask("log", cases)]
    assert named == {"size": head.size, "names": ["witness.example"], "isVerified": False}
    assert (none, unsigned, forked["refused"]) == (None, None, "fork")


# --- what it costs --------------------------------------------------------------------------------


@pytest.mark.parametrize("heights", [1, pytest.param(16, marks=pytest.mark.soak)])
def test_one_entry_of_a_large_log_takes_few_files(tmp_path: Path, heights: int) -> None:
    world = World()
    for _ in range(heights):
        world.add_height(world.make_blocks(LAB, [4_096] * 16))
        world.records.clear()
    world.publish()
    copy, rng = write_mirror(world, tmp_path), Random(3)
    chosen = [index for index in rng.sample(range(9, world.state.size), 32) if world.leaves[index][0] == 0x84]
    for told, method, most, trips in (
        (signposts(world), "entry", 400_000, 6),
        (None, "entry", 600_000, 10),
        (signposts(world), "proof", 550_000, 9),
    ):
        answers = ask("log", [{**copy, "signposts": told, "calls": [[method, index]]} for index in chosen])
        assert {reason(answer) for answer in answers} == {"checked"}
        worst = [max(answer["cost"][name] for answer in answers) for name in ("bytes", "trips")]
        print(f"open and {method}, signposts: {bool(told)}; bytes and trips: {worst}")  # noqa: T201 - for pytest -s
        assert worst[0] <= most
        assert worst[1] <= trips

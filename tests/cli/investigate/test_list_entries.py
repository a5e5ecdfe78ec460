"""``glasslog log list``: the same entries out of a replica and a mirror, in forms that others read."""

from __future__ import annotations

import csv
import io
import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from glasslog.audit import audit
from glasslog.crypto.cose import TAG
from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement, from_json
from glasslog.errors import ProofError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.entry import HeaderLeaf, HeightEnd, SealedEntry, StatementEntry, decode_leaf
from glasslog_cli.command_dispatch import build_app
from glasslog_cli.log.list_entries import ENTRY_COLUMNS, WORDS, name_type, to_row, write_csv
from glasslog_host.errors import OperatingError
from glasslog_host.files.locks import hold_lock
from glasslog_reader.entry_listing import EntryFilter, ListedEntry, list_entries, open_listing, read_followers
from glasslog_reader.sources import open_source
from glasslog_store import SearchIndex, Store, create_guard, default_guard_path
from glasslog_store.lmdb_environment import OWNER_FILE
from support.audit_ledger import LAB, OTHER_LAB, START, World, make_sealed_entry, write_tiles_folder
from support.command_line import run_process

DAY = 86_400_000
FORMULA = '=HYPERLINK("http://x.example";"open")'
NAMES = (FORMULA, "'quoted'", " +1", "line\r\nend", 'a,"b"', "Größe 大", "plain")


def state(name: str, kind: str) -> Any:
    digest = {"sha256": "ab" * 32, "md5": "cd" * 16}
    text = {"_type": "https://in-toto.io/Statement/v1", "subject": [{"name": name, "digest": digest}]}
    return from_json(json.dumps({**text, "predicateType": kind, "predicate": {"of": "mpredicateTypeaa"}}))


@pytest.fixture(scope="module")
def world() -> World:
    """Four days: 300 entries, then names that spreadsheets act on, then what says nothing, then a quiet day."""
    world = World(speak=True)
    world.add_height([*world.say_rules((0, 1, 2)), *world.make_blocks(LAB, (150, 150))], time=START + 1)
    world.add_height(
        [world.say(OTHER_LAB, *(state(name, "https://x.example/named/v1") for name in NAMES))], time=START + DAY
    )
    protected = codec.encode({1: -8, 15: {1: "supplier", 2: "model:x"}})
    signed = codec.encode(codec.Tagged(TAG, [protected, {}, b"payload", b"signature"]))
    number = world.state.tip(LAB, world.membership.genesis_hash).next_entry
    world.add_height([world.make_block([make_sealed_entry(world, number, bytes(32)), signed])], time=START + 2 * DAY)
    world.add_height(world.make_blocks(LAB, (1,)), time=START + 3 * DAY)
    world.publish()
    return world


@pytest.fixture(scope="module")
def places(world: World, tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    folder = tmp_path_factory.mktemp("list")
    create_guard(default_guard_path(folder / "store"), world.membership.genesis_hash)
    with Store.open(folder / "store", create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
        with closing(SearchIndex(folder / "store.index")) as index:
            assert index.catch_up(store, 320) < store.size, "a node's index may be behind"
    (folder / "tiles").mkdir()
    write_tiles_folder(world, folder / "tiles")
    (folder / "policy").write_bytes(world.policy.format())
    return [str(folder / "store"), str(folder / "tiles")]


def read(place: str, wanted: EntryFilter) -> list[ListedEntry]:
    with open_source(place) as source:
        log = open_listing(source)
        return list(list_entries(log, wanted, read_followers(log)))


def expected(world: World, is_wanted: Callable[[str, int], bool]) -> list[int]:
    """The places of entries whose author and day are wanted, from the leaves alone."""
    found, block, height = list[int](), list[int](), list[tuple[int, str]]()
    for at, leaf in enumerate(world.leaves[len(world.genesis) :], len(world.genesis)):
        decoded = decode_leaf(leaf)
        if isinstance(decoded, HeaderLeaf):
            height += [(index, decode_header_leaf(leaf)[0].author) for index in block]
            block = []
        elif isinstance(decoded, HeightEnd):
            found += [index for index, author in height if is_wanted(author, (decoded.time - START) // DAY)]
            height = []
        else:
            block.append(at)
    return found[::-1]


@pytest.mark.extended
@pytest.mark.parametrize(
    "authors", [(), (LAB,), (OTHER_LAB,), (LAB, OTHER_LAB), ("institute-1.example",), ("institute-3.example",)]
)
@pytest.mark.parametrize(("first", "last"), [(0, 3), (1, 1), (1, 2), (3, 9), (4, 9), (0, 0)])
def test_each_place_lists_what_its_leaves_say(
    world: World, places: list[str], authors: Sequence[str], first: int, last: int
) -> None:
    wanted = EntryFilter(authors, (), START + first * DAY, START + (last + 1) * DAY)
    indices = expected(world, lambda author, day: first <= day <= last and (not authors or author in authors))
    for place in places:
        assert [entry.index for entry in read(place, wanted)] == indices


@pytest.fixture
def owned(places: list[str]) -> Iterator[None]:
    """A node runs on the replica, as far as others can tell; the index of any other may be a stranger's."""
    with open_source(places[0]) as source:
        assert source.statements_of("https://x.example/named/v1") is None
    with hold_lock(Path(places[0]) / OWNER_FILE, wait=False):
        yield


@pytest.mark.extended
@pytest.mark.parametrize("authors", [(), (OTHER_LAB,), (LAB, "institute-1.example")])
def test_index_finds_what_reading_finds(places: list[str], owned: None, authors: Sequence[str]) -> None:
    kinds = {entry.kind for entry in read(places[1], EntryFilter())}
    with open_source(places[0]) as source:
        covered, found = source.statements_of("https://x.example/named/v1") or (0, iter(()))
        assert (0 < covered < source.size, len(list(found))) == (True, len(NAMES))
    for chosen in [*((kind,) for kind in kinds), tuple(kinds), tuple(kind for kind in kinds if ":" in kind)]:
        for ends in (None, START + DAY, START + 2 * DAY + 5):
            wanted = EntryFilter(authors, chosen, START + 1, ends)
            there, here = (read(place, wanted) for place in places)
            assert [(one.index, one.author, one.date) for one in there] == [
                (one.index, one.author, one.date) for one in here
            ]


def test_dates_are_those_of_an_audit(world: World, places: list[str]) -> None:
    report = audit(world.source(), world.policy)
    listed = read(places[0], EntryFilter())
    assert {entry.date for entry in listed} == {
        report.date(entry.index, entry.date.time) for entry in listed if entry.date
    }
    assert {entry.date.is_bounded for entry in listed if entry.date} == {True, False}


def test_kinds_are_told_apart_whatever_a_statement_holds(world: World, places: list[str]) -> None:
    """Each names a predicate type inside its predicate, as if that were its own."""
    kinds = {"https://x.example/named/v1": len(NAMES), "sealed entry": 1, "signed statement": 1, "a": 0}
    for kind, count in kinds.items():
        assert len(read(places[1], EntryFilter(kinds=(kind,)))) == count
    for entry in read(places[0], EntryFilter()):
        leaf = decode_leaf(world.leaves[entry.index]) if entry.kind != "signed statement" else None
        assert isinstance(leaf, SealedEntry) == (entry.kind == "sealed entry")
        if isinstance(leaf, StatementEntry):
            assert decode_statement(leaf.statement)["predicateType"] == entry.kind


def test_csv_is_read_back_exactly_and_runs_nothing(places: list[str]) -> None:
    rows = [to_row(entry, basis_known=True) for entry in read(places[1], EntryFilter(authors=(OTHER_LAB,)))]
    text = "".join(write_csv(ENTRY_COLUMNS, rows))
    cells = list(csv.DictReader(io.StringIO(text, newline="")))
    assert [row["subject"].removeprefix("'") for row in cells] == list(NAMES[::-1])
    assert not [cell for row in cells for cell in row.values() if cell.lstrip()[:1] in "=+-@" and cell]
    assert text.count("\r\n") == len(rows) + 2, "one for each row, the header and the name that has one"


def test_leaf_that_is_not_of_the_signed_tree_is_never_listed(world: World, tmp_path: Path) -> None:
    write_tiles_folder(world, tmp_path)
    bundle = next((tmp_path / "tile/entries/001.p").iterdir())
    bundle.write_bytes(bundle.read_bytes().replace(b"plain", b"PLAIN"))
    with pytest.raises(ProofError, match="MIRROR-01"):
        read(str(tmp_path), EntryFilter())


def test_block_that_a_replicas_tables_pass_over_is_missed(
    world: World, places: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with open_source(places[0]) as source:
        blocks = [block for number, block in enumerate(source.blocks_of(LAB) or ()) if number != 1]
        monkeypatch.setattr(type(source), "blocks_of", lambda *_: iter(blocks))
        with pytest.raises(ProofError, match=f"LIST-02 entries of {LAB}"):
            list(list_entries(open_listing(source), EntryFilter(authors=(LAB,)), None))


def test_command_prints_utf8_whatever_the_locale(places: list[str]) -> None:
    day = datetime.fromtimestamp(START / 1000 + 86_400, UTC).strftime("%Y-%m-%d")
    ascii_locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    done = run_process(
        "log",
        "list",
        "--log",
        "tiles",
        "--policy",
        "policy",
        "--csv",
        "--from",
        day,
        "--to",
        day,
        cwd=Path(places[0]).parent,
        env=ascii_locale,
    )
    assert done.returncode == 0, done.stderr
    cells = list(csv.DictReader(io.StringIO(done.stdout, newline="")))
    assert [row["subject"].removeprefix("'") for row in cells] == list(NAMES[::-1])
    assert {(row["day"], row["date_basis"], row["what"]) for row in cells} == {(day, "within 30 s", "unknown type")}


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--author", "lab1.example"), "LIST-04 lab1.example is not a member of .* did you mean lab-1.example?"),
        (("--type", "modle"), "LIST-03 unknown entry type modle. Next: did you mean 'model'?"),
        (("--from", "2027-02-30"), "LIST-03 --from 2027-02-30 is not a date"),
        (("--from", "2027-02-03", "--to", "2027-02-02"), "LIST-03 --from 2027-02-03 is after"),
        (("--node", "x"), "LIST-03 --log and --node are both given"),
        (("--csv", "--json"), "LIST-03 --csv and --json are both given"),
    ],
)
def test_what_names_nothing_is_refused(places: list[str], words: Sequence[str], said: str) -> None:
    with pytest.raises(OperatingError, match=said):
        build_app()(["log", "list", "--log", places[1], *words], standalone_mode=False)


def test_text_says_what_is_sealed_what_was_checked_and_what_was_not_read(
    places: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    words = ["log", "list", "--log", places[0], "--author", LAB, "--limit", "3"]
    assert build_app()(words, standalone_mode=False) == 3
    said = capsys.readouterr().out
    assert "sealed: its contents are not in the log" in said
    assert "no trust policy confirms the log" in said
    assert f"3 entries of {LAB} in " in said
    assert "for older ones, raise --limit" in said


def test_json_and_counts_say_the_same(places: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    policy = str(Path(places[0]).with_name("policy"))
    build_app()(["log", "list", "--log", places[0], "--policy", policy, "--json"], standalone_mode=False)
    value = json.loads(capsys.readouterr().out)
    assert (value["origin_confirmed"], value["more"], value["count"]) == (True, False, len(value["entries"]))
    build_app()(["log", "list", "--log", places[0], "--policy", policy, "--json", "--summary"], standalone_mode=False)
    counts = json.loads(capsys.readouterr().out)["counts"]
    assert {(one["author"], one["type"]): one["count"] for one in counts} == Counter(
        (one["author"], one["type"]) for one in value["entries"]
    )
    assert {day for one in counts for day in (one["first_day"], one["last_day"])} == {
        one["day"] for one in value["entries"]
    }


def test_text_uses_the_standard_names_of_types_and_json_the_released_ones() -> None:
    names = {word: name_type(kind) for kind, word in WORDS.items()}
    assert (names["imprint"], names["coins"], names["coins plan"]) == ("fingerprint", "watermark", "watermark plan")
    assert not [name for name in names.values() if "coins" in name or "imprint" in name]

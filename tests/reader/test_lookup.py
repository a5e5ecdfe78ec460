"""Lookups return complete, proved results or an error, whatever the server does (J15 and J16)."""

from __future__ import annotations

import shlex
import shutil
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from explorer.indexed_logs import bundles_of, export, grow, make_blocks, vouch
from explorer.mirrors import write_mirror
from glasslog.bundle.builder import make_dated_bundle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.tiles import entries_path, join_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexHead, list_path
from glasslog.search_index.search_keys import Role, make_key
from glasslog.search_index.shard_and_list_parser import shard_number
from glasslog.search_index.shards import SMALL, Range
from glasslog_cli.__main__ import run
from glasslog_host.errors import OperatingError
from glasslog_reader import lookup as lookup_module
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching import bundle_cache
from glasslog_reader.searching.query import Query, locate_types
from glasslog_reader.searching.related_attestations import find_lineage
from glasslog_store.site.search_index import update_index
from support.audit_ledger import LAB, OTHER_LAB, World, flip, make_statement, make_validator
from support.claims_ledger import Story, model, names, root, subject
from support.long_log import Served, serve_folder
from support.stored_ledger import write_store
from support.web_server import Reply, serve

INDEXED = 3 * SMALL
FIRST_RANGE = Range(0, SMALL)


def attest(name: str, **fields: object) -> Statement:
    said = model(name, **fields)(Story())
    assert isinstance(said, tuple)
    return said[0].statement(said[1])


def withdraw(target: Resource, about: Subject) -> Statement:
    return Withdrawal(target=target, reason="safety", since="2027-01-01").statement(about)


NEEDLE = attest("Needle-7B", base_model=(names(TENSORS, "base"),))
ROOT = root("Needle-7B")
WITHDRAWAL = withdraw(names(TENSORS, "Needle-7B"), subject(TENSORS, "Needle-7B"))
BY_ID = withdraw(Resource(digest={STATEMENT: statement_id(NEEDLE)}), Subject("id", {STATEMENT: statement_id(NEEDLE)}))


@dataclass(frozen=True)
class Log:
    """The model and a withdrawal are in the first range, and a second withdrawal is in the unindexed entries.

    In every bundle of the other two ranges, another member withdraws the model and attests its base.
    """

    world: World
    site: Path
    policy: Path
    needle: int
    withdrawals: list[int]
    stale_head: bytes


@pytest.fixture(scope="module")
def log(tmp_path_factory: pytest.TempPathFactory) -> Log:
    folder, world = tmp_path_factory.mktemp("log"), World(speak=True)
    site, validators = folder / "site", [member.name for member in world.membership.validators]
    filler = make_statement(0)
    own = {700: encode_statement(NEEDLE), 2_000: encode_statement(WITHDRAWAL)}
    flood = {0: encode_statement(WITHDRAWAL), 1: encode_statement(attest("base"))}
    world.add_height(world.say_rules(range(4)))
    grow(world, SMALL + 3, LAB, lambda number: number_entry(LAB, number, own.get(number, filler)))
    vouch(world, update_index(site, len(world.leaves), bundles_of(world.leaves)), *validators)
    update_index(site, len(world.leaves), bundles_of(world.leaves))
    stale_head = (site / HEAD_PATH).read_bytes()
    grow(world, INDEXED + 3, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, flood.get(number % 200, filler)))
    vouch(world, update_index(site, len(world.leaves), bundles_of(world.leaves)), *validators)
    last = len(world.leaves)
    world.add_height([world.say(LAB, BY_ID)])
    (folder / "policy").write_text(export(world, site)["policy"])
    needle, first = (world.leaves.index(number_entry(LAB, number, statement)) for number, statement in own.items())
    return Log(world, site, folder / "policy", needle, [first, last], stale_head)


@pytest.fixture
def served(log: Log) -> Iterator[Served]:
    with serve_folder(log.site) as server:
        yield server


@pytest.fixture
def long(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat this log as too long to read one of its ranges in place of the index."""
    monkeypatch.setattr(lookup_module, "UNINDEXED_MAX", SMALL - 1)


def find_withdrawals(lookup: Lookup) -> list[int]:
    return [entry.index for entry in lookup.find([ROOT, statement_id(NEEDLE)], types=[Withdrawal], author=LAB)]


def search(log: str | Path, policy: Path | None) -> list[int]:
    with open_lookup(log, policy) as lookup:
        return find_withdrawals(lookup)


def shard_of(role: Role, value: bytes) -> str:
    return f"{FIRST_RANGE.folder}/{shard_number(FIRST_RANGE, make_key(role, value))}"


def bundles_read(served: Served) -> int:
    return sum(path.startswith("tile/entries/") for path in served.paths)


# --- honest logs ------------------------------------------------------------------------------------


@pytest.mark.usefixtures("long")
def test_a_flood_by_another_member_does_not_affect_a_search_by_author_and_type(log: Log, served: Served) -> None:
    with open_lookup(served.url, log.policy) as lookup:
        assert find_withdrawals(lookup) == log.withdrawals
        assert bundles_read(served) == 4  # the first, the last, the withdrawal's and its block header's
        assert len(served.paths) == len(set(served.paths))
        assert len(served.connections) < len(served.paths) / 2
        assert lookup.transferred == served.sent
        assert lookup.size == len(log.world.leaves)
        assert lookup.basis.startswith(f"Searched all {lookup.size:,} items of {lookup.origin} as of 2027-01-15T")
        assert f"{INDEXED:,} through the search index attested by institute-" in lookup.basis


def test_find_by_id_subject_mention_and_name(log: Log) -> None:
    with open_lookup(log.site, log.policy) as lookup:
        (entry,) = lookup.find([statement_id(NEEDLE)], types=[Model])
        assert (entry.index, entry.author, entry.statement) == (log.needle, LAB, NEEDLE)
        assert (entry.id, entry.leaf) == (statement_id(NEEDLE), log.world.leaves[log.needle])
        assert lookup.find([root("base")], author=LAB) == [entry]
        assert lookup.find([root("base")], author=LAB, subjects_only=True) == []
        assert lookup.find_named("NEEDLE 7b", types=[Model], author=LAB) == [entry]
        assert lookup.find_named("needle 8b", types=[Model], author=LAB) == []
        assert lookup.find([ROOT], types=[Model], author=OTHER_LAB) == []
        assert lookup.find([]) == []
        expected = [index for index, leaf in enumerate(log.world.leaves) if ROOT in leaf]
        assert [entry.index for entry in lookup.find([ROOT])] == expected


def test_a_lineage_includes_only_the_earliest_attestations_of_a_popular_base(log: Log, served: Served) -> None:
    with open_lookup(served.url, log.policy) as lookup:
        entries = find_lineage(lookup, ROOT)
        bases = [entry.index for entry in entries if entry.author == OTHER_LAB]
        assert [entry.index for entry in entries if entry.author == LAB] == [log.needle, *log.withdrawals]
        assert bundles_read(served) < 12
        assert len(lookup.omitted) == 1
        everybody = lookup.find([root("base")], types=[Model], subjects_only=True)
        assert 0 < len(bases) < len(everybody)
        assert bases[0] == everybody[0].index
        assert find_lineage(lookup, root("never attested")) == []


def test_a_search_that_matches_too_many_bundles_is_refused(log: Log, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lookup_module, "BUNDLES_MAX", 8)
    with open_lookup(log.site, log.policy) as lookup, pytest.raises(OperatingError, match="LOOKUP-03"):
        lookup.find([ROOT])


def test_bundles_equal_a_replicas_and_do_not_need_the_whole_block(log: Log, served: Served) -> None:
    with open_lookup(served.url, log.policy) as lookup:
        for index in (log.needle, *log.withdrawals):
            assert lookup.bundle(index) == make_dated_bundle(log.world.reader(), index)
        assert bundles_read(served) < 8
        for index in (-1, 0, lookup.size):
            with pytest.raises(OperatingError, match="BUNDLE-09"):
                lookup.bundle(index)


def test_a_replica_with_unpublished_entries_uses_the_index_beside_it(tmp_path: Path) -> None:
    world, filler = World(speak=True, governs=True), make_statement(0)
    (tmp_path / "policy").write_bytes(world.policy.format())
    world.add_height([world.say(LAB, WITHDRAWAL)])
    world.add_height(make_blocks(world, LAB, [SMALL], lambda number: number_entry(LAB, number, filler)))
    world.change(come=[make_validator(4, speaks=True, governs=True)], drop=["institute-0.example"])
    site = tmp_path / "data.site"
    indexed = update_index(site, len(world.leaves), bundles_of(world.leaves))
    vouch(world, indexed, "institute-1.example", "institute-4.example")
    world.publish()
    update_index(site, published := len(world.leaves), bundles_of(world.leaves))
    world.add_height([world.say(LAB, BY_ID)])
    with open_lookup(write_store(tmp_path / "data", world), tmp_path / "policy") as lookup:
        assert (lookup.size, find_withdrawals(lookup)) == (published, [len(world.genesis)])
        assert "attested by institute-1.example, institute-4.example" in lookup.basis


def test_at_least_waits_for_a_newer_checkpoint(log: Log, tmp_path: Path) -> None:
    older = World(speak=True)
    older.add_height(older.say_rules(range(4)))
    older.publish()
    write_mirror(older, tmp_path)

    def script(path: str, before: int) -> Reply:
        file = (tmp_path if path == "/checkpoint" and before == 1 else log.site) / path.lstrip("/")
        is_there = file.is_file() and (path != "/checkpoint" or before > 0)
        return Reply(body=file.read_bytes()) if is_there else Reply(404)

    with serve(script) as (url, _), open_lookup(url, log.policy, at_least=log.withdrawals[-1] + 1) as lookup:
        assert find_withdrawals(lookup) == log.withdrawals
    with pytest.raises(OperatingError, match="LOOKUP-04"), open_lookup(tmp_path, log.policy, at_least=100, wait=0):
        pass


def test_redirects_and_closed_idle_connections_are_handled(log: Log, served: Served) -> None:
    with serve(lambda path, _: Reply(302, headers={"location": served.url + path})) as (url, _):
        assert search(url, log.policy) == log.withdrawals
    with open_lookup(served.url, log.policy) as lookup:
        for connection in served.connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        assert find_withdrawals(lookup) == log.withdrawals


# --- servers that hide something --------------------------------------------------------------------


def hiding_index(log: Log, folder: Path) -> dict[str, bytes | None]:
    """Return the files of a well-formed index of the same log without the first withdrawal."""
    leaves = list(log.world.leaves)
    leaves[log.withdrawals[0]] = leaves[log.withdrawals[0] - 1]
    update_index(folder, len(leaves), bundles_of(leaves))
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def unusable_index(log: Log, fault: str, folder: Path) -> Mapping[str, bytes | None]:
    match fault:
        case "missing shard":
            return {shard_of(Role.AUTHOR, LAB.encode()): None}
        case "missing list":
            return {list_path(INDEXED): None}
        case "false list":
            return hiding_index(log, folder)
        case _:
            return {path.relative_to(log.site).as_posix(): None for path in (log.site / "index").rglob("*")}


FAULTS = ("missing shard", "missing list", "false list", "no index")


@pytest.mark.parametrize("fault", FAULTS)
def test_an_unusable_index_is_replaced_by_reading_or_is_an_error(
    fault: str, log: Log, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serve_folder(log.site, unusable_index(log, fault, tmp_path)) as served:
        assert search(served.url, log.policy) == log.withdrawals
        monkeypatch.setattr(lookup_module, "UNINDEXED_MAX", SMALL - 1)
        with pytest.raises(OperatingError, match=r"LOOKUP-01 .*\(index/.*glasslog log mirror sync"):
            search(served.url, log.policy)


@pytest.mark.usefixtures("long")
@pytest.mark.parametrize("head", ["stale", "missing", "malformed", "false hints"])
def test_the_head_is_only_a_hint(head: str, log: Log) -> None:
    false = IndexHead.parse((log.site / HEAD_PATH).read_bytes())
    false.last = {
        name: replace(stated, index=stated.index + 1, digest=bytes(32)) for name, stated in false.last.items()
    }
    data = {"stale": log.stale_head, "missing": None, "malformed": b"\x00", "false hints": false.encode()}[head]
    with serve_folder(log.site, {HEAD_PATH: data}) as served:
        assert search(served.url, log.policy) == log.withdrawals


@pytest.mark.parametrize(
    "attesters", [(OTHER_LAB, LAB), ("institute-0.example",) * 2], ids=["authors", "one validator"]
)
def test_a_false_index_needs_more_than_f_validators(attesters: tuple[str, str], tmp_path: Path) -> None:
    world, filler, site = World(speak=True), make_statement(0), tmp_path / "site"
    world.add_height([world.say(LAB, WITHDRAWAL)])
    grow(world, SMALL + 3, LAB, lambda number: number_entry(LAB, number, filler))
    leaves = list(world.leaves)
    leaves[len(world.genesis)] = leaves[1_000]
    false = update_index(site, len(leaves), bundles_of(leaves))
    for name in attesters:
        vouch(world, false, name)
    world.publish()
    (tmp_path / "policy").write_text(write_mirror(world, site)["policy"])
    assert search(site, None) == []  # the index does hide it from a reader who trusts the copy
    assert search(site, tmp_path / "policy") == [len(world.genesis)]


@pytest.mark.parametrize("fault", ["shard", "bundle", "last bundle", "missing bundle", "short bundle", "tile"])
def test_a_changed_or_missing_file_is_an_error(fault: str, log: Log, tmp_path: Path) -> None:
    hidden = log.withdrawals[fault == "last bundle"]
    leaves = log.world.leaves[hidden - hidden % 256 :][:256]
    path, shard = entries_path(hidden // 256, len(leaves)), shard_of(Role.AUTHOR, LAB.encode())
    changed = join_entries([flip(leaf, 10) if at == hidden % 256 else leaf for at, leaf in enumerate(leaves)])
    tile = next((log.site / "tile/1").glob("*/*"))
    replaced: dict[str, bytes | None] = {path: changed}
    if fault == "shard":
        replaced = {shard: hiding_index(log, tmp_path)[shard]}
    elif fault == "tile":
        replaced = {tile.relative_to(log.site).as_posix(): flip(tile.read_bytes(), 100)}
    elif fault in ("missing bundle", "short bundle"):
        replaced = {path: None if fault == "missing bundle" else join_entries(leaves[: hidden % 256])}
    with serve_folder(log.site, replaced) as served, pytest.raises(OperatingError, match="LOOKUP-02"):
        search(served.url, log.policy)


def test_a_checkpoint_without_a_quorum_is_an_error(log: Log) -> None:
    note = log.world.sign_note(Checkpoint(log.world.founded.origin, log.world.state.size, log.world.state.root), [0, 1])
    with serve_folder(log.site, {"checkpoint": note}) as served, pytest.raises(OperatingError, match="LIGHT-04"):
        search(served.url, log.policy)


@pytest.mark.usefixtures("long")
def test_a_folder_without_an_index_is_read_whatever_its_length(
    log: Log, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bundle_cache, "MEMORY_BYTES_MAX", 0)
    monkeypatch.setattr(bundle_cache, "FILE_BYTES_MAX", 0)
    shutil.copytree(log.site, tmp_path / "copy", ignore=shutil.ignore_patterns("index"))
    with open_lookup(tmp_path / "copy", log.policy) as lookup:
        assert find_withdrawals(lookup) == log.withdrawals
        assert "by reading every entry" in lookup.basis
        assert [entry.index for entry in find_lineage(lookup, ROOT) if entry.author == LAB] == [
            log.needle,
            *log.withdrawals,
        ]
        (tmp_path / "copy" / entries_path(log.withdrawals[0] // 256)).write_bytes(join_entries([b"x"] * 256))
        with pytest.raises(OperatingError, match="LOOKUP-02"):
            find_withdrawals(lookup)


@pytest.mark.extended
@pytest.mark.usefixtures("long")
def test_the_advised_copy_of_a_log_without_an_index_is_searched_through_an_attested_one(
    log: Log, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with serve_folder(log.site, unusable_index(log, "no index", tmp_path)) as served:
        with pytest.raises(OperatingError) as raised:
            search(served.url, log.policy)
        assert run(shlex.split(raised.value.next_step.split("`")[1])[1:]) == 0
    with open_lookup("log-copy", log.policy) as lookup:
        assert find_withdrawals(lookup) == log.withdrawals
        assert "attested by" in lookup.basis


@pytest.mark.parametrize("kind", ["urn:a", "https://lab.example/v1", "https://lab.example/" + "long/" * 60])
@pytest.mark.parametrize("further", [{}, {"a-field-after-the-type": 1}, {"predicate": "mpredicateType"}])
def test_an_entry_bundle_is_skipped_only_if_it_lacks_the_type(kind, further):
    starts = locate_types([codec.encode([0, "lab.example", 1, {"predicateType": kind, **further}])])
    assert Query(types=frozenset([kind, "urn:b"])).list_positions(starts)
    assert not Query(types=frozenset(["urn:b"])).list_positions(starts)

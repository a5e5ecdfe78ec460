"""Search finds what a plain scan finds, and notices an index that hides a hit (J12 to J14)."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, cast

import pytest

from explorer.indexed_logs import bundles_of, export, grow, make_long_mirror, vouch, write_model
from explorer.javascript import ask
from explorer.search_log import DIGESTS, INSTITUTES, TEXTS, TYPES, Scanned, fill, fits, make_sealed, scan
from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.search_index.attested_index_lists import IndexHead
from glasslog.search_index.shards import LARGE, SMALL, make_paths
from glasslog_artifacts.weights.model_digests import measure
from glasslog_store.site.search_index import IndexState, update_index
from support.audit_ledger import LAB, OTHER_LAB, World
from support.search_terms import list_terms

Json = dict[str, Any]
Files = dict[str, bytes | None]
EARLY, STATED = 3 * SMALL, LARGE + SMALL
ALL = {"most": 10_000}

pytestmark = pytest.mark.xdist_group("search")  # one worker makes the long mirror


@dataclass(frozen=True)
class Mirror:
    opened: dict[str, str]
    leaves: list[bytes]

    def read(self, path: str) -> bytes:
        return (Path(self.opened["folder"]) / path).read_bytes()

    def visit(self, *searches: Json, files: Files | None = None) -> Json:
        """Return a reader's visit to this mirror, whose server gives these files in place of the true ones."""
        served = {path: data if data is None else data.hex() for path, data in (files or {}).items()}
        return {**self.opened, "files": served, "searches": searches}

    def head(self, change: Any) -> Files:
        head = IndexHead.parse(self.read("index/head"))
        head.last = change(head.last)
        return {"index/head": head.encode()}


def publish(world: World, folder: Path) -> Mirror:
    return Mirror(export(world, folder), list(world.leaves))


def index_of(world: World, folder: Path) -> IndexState:
    return update_index(folder, len(world.leaves), bundles_of(world.leaves))


@pytest.fixture(scope="module", autouse=True)
def spare_the_disk() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", lambda _descriptor: None)
        yield


@pytest.fixture(scope="module")
def long(tmp_path_factory: pytest.TempPathFactory) -> Mirror:
    """A large range, a small one and a tail. One institute stated three small ranges, and two stated all."""
    world, folder = World(speak=True), tmp_path_factory.mktemp("long")
    fill(world, EARLY + 50)
    vouch(world, index_of(world, folder), INSTITUTES[0])
    fill(world, STATED + 50)
    vouch(world, index_of(world, folder), *INSTITUTES[1:3])
    fill(world, STATED + 700)
    return publish(world, folder)


@pytest.fixture(scope="module")
def entries(long: Mirror) -> list[Scanned]:
    return list(scan(long.leaves))


def by_digest(digest: str, *roles: str) -> Json:
    return {"by": "digest", "digest": digest, "as": roles or ("subject",)}


def hide_newest(last: dict[str, Any]) -> dict[str, Any]:
    return {INSTITUTES[0]: last[INSTITUTES[0]]}


def expect(entries: list[Scanned], search: Json) -> Json:
    query, paging = search["query"], search["paging"]
    step = -1 if paging.get("newestFirst") else 1
    hits = [one.index for one in entries[::step] if fits(one, query)]
    hits = [index for index in hits if "after" not in paging or (index - paging["after"]) * step > 0]
    return {"indexes": hits[: paging["most"]], "hasMore": len(hits) > paging["most"]}


def test_every_search_equals_a_scan(long: Mirror, entries: list[Scanned]) -> None:
    statements = [one for one in entries if one.statement]
    common = [
        *(
            by_digest(one, *roles)
            for one in DIGESTS[:3]
            for roles in (["subject"], ["mention"], ["mention", "subject"])
        ),
        *(by_digest(one.id, role) for one in (statements[5], statements[-1]) for role in ("id", "subject")),
        *({"by": "name", "text": text} for text in TEXTS),
        *({"by": "author", "author": author} for author in (LAB, INSTITUTES[0], "nobody.example")),
    ]
    queries = [*common, *({**one, "type": TYPES[1]} for one in common[::3]), {"by": "type", "type": TYPES[2]}]
    middle = statements[len(statements) // 2].index
    pagings = [ALL, {"most": 3, "newestFirst": True}, {"most": 4, "after": middle}, {"most": 0}]
    pagings.append({"most": 5, "after": middle, "newestFirst": True})
    searches = [{"query": query, "paging": paging} for query in queries for paging in pagings]
    wanted = [expect(statements, one) for one in searches]
    sealed = [{"query": by_digest(entries[4_000].id, "id"), "paging": ALL}]
    sealed += [{"query": {"by": "author", "author": OTHER_LAB}, "paging": paging} for paging in pagings[1:]]
    wanted += [expect(entries, one) for one in sealed]
    counted = [{"by": "author", "author": one} for one in (LAB, OTHER_LAB)] + [{"by": "type", "type": TYPES[0]}]
    counted += [{**one, "type": TYPES[1]} for one in counted[:2]]
    for query in counted:
        kinds = [one.statement is None for one in entries if fits(one, query)]
        wanted.append({"statements": kinds.count(False), "sealed": kinds.count(True)})
    asked = [*searches, *sealed, *({"count": one} for one in counted)]
    stated, partly = ask("search", [long.visit(*asked), long.visit(*asked, files=long.head(hide_newest))])
    assert stated["answers"] == partly["answers"] == wanted
    assert sum(bool(one.get("indexes")) for one in wanted) > 100

    size, vouchers = len(long.leaves), IndexHead.parse(long.read("index/head")).stated
    told = [{"author": one.author, "index": one.index} for one in vouchers]
    whole = {"indexed": STATED, "read": STATED, "size": size, "sealed": len(entries) - len(statements)}
    whole["signed"] = sum(leaf[0] == 0xD2 for leaf in long.leaves)
    assert stated["coverage"] == {"stated": STATED, "statedBy": told[1:], **whole}
    assert partly["coverage"] == {"stated": 0, "statedBy": [], **whole}, "one validator could hide an entry"


def test_a_copy_without_an_index_says_what_was_not_searched(long: Mirror, entries: list[Scanned]) -> None:
    search = {"query": by_digest(DIGESTS[0]), "paging": ALL}
    (plain,) = ask("search", [long.visit(search, files={"index/head": None})])
    read = plain["coverage"]["read"]
    assert (plain["coverage"]["indexed"], (len(long.leaves) - read + 255) // 256) == (0, 256)
    assert plain["answers"] == [expect([one for one in entries if one.index >= read], search)]


def test_a_page_reads_little_and_tells_only_a_prefix(long: Mirror) -> None:
    """J13."""
    paged = {"query": {"by": "author", "author": OTHER_LAB}, "paging": {"most": 50, "after": 20_000}}
    absent = {"query": by_digest("ab" * 32, "subject", "mention", "id"), "paging": ALL}
    (visit,) = ask("search", [long.visit(absent, absent, paged)])
    first, again, page = ([path for path, _ in one] for one in visit["reads"])
    key = int.from_bytes(sha256(b"digest\0" + b"\xab" * 32).digest()[:2])
    shards = [f"index/4096/16/{key >> 10}", f"index/65536/0/{key >> 6}"]  # read side by side: either may come first
    assert (sorted(first), again) == (shards, [])
    assert len([path for path in page if path.startswith("tile/entries/")]) <= 4  # the hits, a header, two ends


def forge(mirror: Mirror, size: int, folder: str, mark: bytes, rows: bytes = b"") -> Files:
    """Return the shard with ``rows`` in place of a mark's row; then the other shards and the list, made to fit it."""
    count = int(folder.split("/")[1]) // 64
    shard, begins = int.from_bytes(mark[:2]) * count >> 16, 32 * (count.bit_length() - 1)
    contents = [mirror.read(f"{folder}/{number}")[begins:] for number in range(count)]
    true_root = merkle.root(merkle.hash_leaves(contents))
    at = contents[shard].index(mark[1:])
    contents[shard] = contents[shard][:at] + rows + contents[shard][at + 14 + contents[shard][at + 12] :]
    root, paths = make_paths(merkle.hash_leaves(contents))
    files: Files = {f"{folder}/{one}": paths[one] + contents[one] for one in (shard, *range(count))}
    return files | {f"index/list/{size}": mirror.read(f"index/list/{size}").replace(true_root, root)}


def rename(forged: Files) -> Files:
    """Call a forged list a newer one, of which nobody stated anything."""
    listed, larger = f"index/list/{STATED}", STATED + SMALL
    name, _, ranges = cast("list[Any]", codec.decode(forged[listed] or b"", size_max=1_000))
    newer = codec.encode([name, larger, [*ranges, ranges[-1]]])
    return forged | {listed: None, f"index/list/{larger}": newer, "index/head": IndexHead(larger).encode()}


def mark_of_id(leaf: bytes) -> bytes:
    return next(mark for mark in list_terms(leaf) if mark[6] == 2)


def refusal_of(visit: Json) -> tuple[str, str | None] | None:
    refused = visit.get("refusal") or visit["answers"][0].get("refusal")
    return refused and (refused["reason"], refused.get("file"))


def test_a_hidden_hit_is_noticed(long: Mirror, entries: list[Scanned]) -> None:
    hit = next(one for one in entries if one.statement and one.index > 30_000)
    search = {"query": by_digest(hit.id, "id"), "paging": ALL}
    forged = forge(long, STATED, "index/65536/0", mark_of_id(long.leaves[hit.index]))
    shard, listed = next(iter(forged)), f"index/list/{STATED}"
    cases: list[tuple[Files, tuple[str, str] | None]] = [
        ({}, None),
        ({shard: forged[shard]}, ("index", shard)),
        ({path: data for path, data in forged.items() if path != listed}, ("index", shard)),
        (forged, ("index", listed)),
        (forged | long.head(hide_newest), ("index", listed)),  # the statements stand among the last leaves
        (forged | long.head(lambda _last: {}), ("index", listed)),
        (rename(forged) | {listed: long.read(listed)}, ("index", listed)),
        ({shard: long.read(f"index/65536/0/{int(shard.rpartition('/')[2]) ^ 1}")}, ("index", shard)),
        ({shard: None}, ("missing", shard)),
        ({listed: None}, ("missing", listed)),
        ({shard: b"<html>"}, ("unreadable", shard)),
        ({"index/head": b"<html>"}, ("unreadable", "index/head")),
    ]
    visits = ask("search", [long.visit(search, files=files) for files, _ in cases])
    assert [refusal_of(one) for one in visits] == [refusal for _, refusal in cases]
    assert visits[0]["answers"] == [{"indexes": [hit.index], "hasMore": False}]


def test_rows_that_lead_nowhere_end_in_a_limit(long: Mirror, entries: list[Scanned]) -> None:
    """A list that nobody stated is the server's word, and its rows may be anything."""
    hit = next(one for one in entries if one.index > 60_000)
    mark, search = mark_of_id(long.leaves[hit.index]), {"query": by_digest(hit.id, "id"), "paging": ALL}
    visits = []
    for row in (b"\x00\x00\xff" + bytes(range(256)), b"\x00\x00\xff"):
        files = rename(forge(long, STATED, "index/65536/0", mark, mark[1:] + row))
        visits.append(long.visit(search, files=files))
    endless, cut = ask("search", visits)
    assert refusal_of(endless) == ("limit", None)
    assert len(endless["reads"][0]) < 150
    assert (endless["coverage"]["stated"], endless["coverage"]["indexed"]) == (0, STATED)
    assert refusal_of(cut) == ("index", next(iter(files)))


def test_only_validators_count_and_one_alone_halts_nothing(tmp_path: Path) -> None:
    world = World(speak=True)
    fill(world, 100)
    tiny = publish(world, tmp_path / "tiny")
    grow(world, SMALL + 20, OTHER_LAB, make_sealed)
    true = index_of(world, tmp_path / "true")
    false, mirrors = replace(true, digest=bytes(32)), [tiny]
    for indexed, author in [
        (true, LAB),
        (false, LAB),
        (true, INSTITUTES[0]),
        (false, INSTITUTES[3]),
        (true, INSTITUTES[1]),
    ]:
        vouch(world, indexed, author)
        mirrors.append(publish(world, tmp_path / str(len(mirrors))))
    search = {"query": {"by": "author", "author": LAB, "type": TYPES[0]}, "paging": ALL}
    hint = IndexHead.parse(mirrors[3].read("index/head")).stated[0]
    to_lab = mirrors[1].head(lambda _last: {hint.author: replace(hint, index=SMALL + 20)})
    visits = ask("search", [*(one.visit(search) for one in mirrors), mirrors[1].visit(search, files=to_lab)])
    assert refusal_of(visits.pop(4)) == ("index", f"index/list/{SMALL}")
    assert [one["answers"] for one in visits] == [[expect(list(scan(tiny.leaves)), search)]] * 6
    found = [one["coverage"] for one in visits]
    assert [(one["stated"], one["read"]) for one in found] == [(0, 0)] * 4 + [(SMALL, SMALL), (0, 0)]
    assert [one["author"] for one in (*found[4]["statedBy"], *found[4]["disputedBy"])] == [
        *INSTITUTES[:2],
        INSTITUTES[3],
    ]


def test_one_dishonest_validator_and_the_server_hide_nothing(tmp_path: Path) -> None:
    world = World(speak=True)
    fill(world, SMALL + 20)
    index_of(world, tmp_path)
    unattested = publish(world, tmp_path)
    hit = next(entry for entry in scan(world.leaves) if entry.statement)
    forged = forge(unattested, SMALL, "index/4096/0", mark_of_id(world.leaves[hit.index]))
    digest = sha256(forged[f"index/list/{SMALL}"] or b"").digest()
    vouch(world, replace(index_of(world, tmp_path), digest=digest), INSTITUTES[0])
    search = {"query": by_digest(hit.id, "id"), "paging": ALL}
    (visit,) = ask("search", [publish(world, tmp_path).visit(search, files=forged)])
    assert visit["answers"] == [{"indexes": [hit.index], "hasMore": False}]


@pytest.mark.parametrize("entries", [20_000, pytest.param(1_000_000, marks=pytest.mark.soak)])
def test_a_look_up_in_a_long_log(tmp_path: Path, entries: int) -> None:
    model = write_model(tmp_path / "model.safetensors")
    opened, measured = make_long_mirror(tmp_path / "site", model, entries), measure(model)
    assert measured.content_root is not None
    digests = [sha256(model.read_bytes()).hexdigest(), measured.content_root.hex()]
    at_once = {"all": [{"query": by_digest(one), "paging": {"most": 50}} for one in digests]}
    (visit,) = ask("search", [Mirror(opened, []).visit(at_once)])
    assert [len(one["indexes"]) for one in visit["answers"][0]] == [1, 1]
    assert visit["bytes"] < 1_500_000

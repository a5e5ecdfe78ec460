"""The search index is a function of the leaves, whatever happens to its writer, and a false one is found out."""

from __future__ import annotations

import os
import random
import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import cbor2
import pytest

from explorer.indexed_logs import bundles_of, vouch
from explorer.search_log import INSTITUTES, fill
from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged
from glasslog.ledger.entry import LeafKind, leaf_kind
from glasslog.search_index.attested_index_lists import IndexHead, list_path
from glasslog.search_index.search_keys import list_words
from glasslog.search_index.shards import LARGE, SMALL, Range, cut_ranges
from glasslog_host.errors import StoreError
from glasslog_store.site import search_index
from glasslog_store.site.search_index import IndexCheck, IndexState, check_index, classify_index_path, update_index
from support.audit_ledger import LAB, World, make_validator

pytestmark = pytest.mark.unit


def update(folder: Path, leaves: list[bytes], size: int | None = None) -> IndexState:
    return update_index(folder, len(leaves) if size is None else size, bundles_of(leaves))


def check(folder: Path, leaves: list[bytes]) -> IndexCheck:
    return check_index(folder, len(leaves), bundles_of(leaves))


def read_all(folder: Path) -> dict[str, bytes]:
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture(autouse=True)
def spare_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)


@pytest.fixture(scope="module")
def leaves(tmp_path_factory: pytest.TempPathFactory) -> list[bytes]:
    """Three ranges and a tail. The first institute stated the first range."""
    world = World(speak=True)
    fill(world, SMALL + 100)
    vouch(world, update(tmp_path_factory.mktemp("stated"), world.leaves), INSTITUTES[0])
    fill(world, 3 * SMALL + 300)
    return world.leaves


@pytest.fixture(scope="module")
def whole(leaves: list[bytes], tmp_path_factory: pytest.TempPathFactory) -> Path:
    update(folder := tmp_path_factory.mktemp("whole"), leaves)
    return folder


def test_ranges_are_large_then_small() -> None:
    """J1."""
    assert cut_ranges(SMALL - 1) == []
    assert cut_ranges(LARGE - 1) == [Range(start, SMALL) for start in range(0, LARGE - SMALL, SMALL)]
    assert cut_ranges(2 * LARGE + SMALL + 5) == [Range(0, LARGE), Range(LARGE, LARGE), Range(2 * LARGE, SMALL)]


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("TinyLlama-1.1B", "tinyllama tiny llama 1 b"),
        ("Modèle_v2", "modele v 2"),
        ("Mode\u0300le \uff36\uff12", "modele v 2"),
        ("通义千问", "通 义 千 问 通义 义千 千问"),
        ("Ёжик/ΛΌΓΟΣ", "ежик λογοσ"),
        ("\u202egpt\u202c \u2014 \U0001f917", "gpt"),
    ],
)
def test_words(name: str, words: str) -> None:
    """J4."""
    assert list_words(name) == set(words.split())


def test_the_format_never_changes(leaves: list[bytes]) -> None:
    """J2 to J7: digests of what every character and these leaves give, on any version of Python and Unicode."""
    every = " ".join(
        f"a{chr(code)}{chr(code)}B" for code in (*range(0xD800), *range(0xE000, 0x10000), 0x1F000, 0x20000)
    )
    assert sha256(" ".join(sorted(list_words(every))).encode()).hexdigest()[:16] == "e6ef753d820a5644"
    head = IndexHead()
    (stated,) = head.take(leaves)
    assert stated.digest.hex()[:16] == "7dc87d18f6ca5a79"


def test_list_counts_the_unsearchable_entries_of_every_bundle(leaves: list[bytes], tmp_path: Path) -> None:
    """Readers use these counts to say how many sealed entries and Signed Statements a search could not look into."""
    mixed = leaves[:SMALL]
    for index in (300, 301, 2_000):  # in two entry bundles, neither of them the last
        mixed[index] = codec.encode(Tagged(18, [codec.encode({1: -8, 15: {1: "a", 2: "b"}}), {}, b"x", bytes(64)]))
    update(tmp_path, mixed)
    _, _, [[_, sealed, signed]] = cbor2.loads((tmp_path / list_path(SMALL)).read_bytes())
    kinds = Counter(map(leaf_kind, mixed))
    assert (sealed, signed) == (kinds[LeafKind.SEALED], kinds[LeafKind.SIGNED])


class Killed(BaseException):
    pass


def kill_after(patch: pytest.MonkeyPatch, changes: int) -> None:
    """Let so many changes to files happen, and then none, not even to clean up."""
    left = [changes]

    def guard(change: Callable[..., Any]) -> Callable[..., Any]:
        def guarded(*arguments: Any, **options: Any) -> Any:
            left[0] -= 1
            if left[0] < 0:
                raise Killed
            return change(*arguments, **options)

        return guarded

    changes_of_names = [(os, name) for name in ("replace", "unlink", "rmdir", "mkdir")]
    for owner, name in [*changes_of_names, (search_index, "_write_file")]:
        patch.setattr(owner, name, guard(getattr(owner, name)))


def test_mirrors_made_apart_are_equal(leaves: list[bytes], whole: Path, tmp_path: Path) -> None:
    """J10: one is made in one go, the other in steps that are killed. After each kill, all that has a name is whole."""
    wanted, draw, kills = read_all(whole), random.Random(24), 0
    for size in (300, SMALL, SMALL + 103, 2 * SMALL + 7, 3 * SMALL - 1, len(leaves)):
        for changes in sorted([*draw.sample(range(6), 2), *draw.sample(range(60, 80), 2), 10_000]):
            with pytest.MonkeyPatch.context() as patch:
                kill_after(patch, changes)
                try:
                    update(tmp_path, leaves, size)
                except Killed:
                    kills += 1
            found = read_all(tmp_path)
            for folder in tmp_path.glob("index/4096/*"):
                assert read_all(folder) == read_all(whole / folder.relative_to(tmp_path))
            if "index/head" in found:
                head = IndexHead.parse(found["index/head"])
                assert {f"index/list/{head.size}", *(f"{one.folder}/0" for one in cut_ranges(head.size))} <= {*found}
    assert kills >= 12
    assert found.keys() - wanted.keys() == {list_path(0), list_path(2 * SMALL)}  # for readers of earlier checkpoints
    assert wanted.items() <= found.items()


def test_what_nobody_needs_is_removed(leaves: list[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """J10, with large ranges of two small ones. Lists, the attested range and other people's files stay."""
    for module in ("glasslog.search_index.shards", "glasslog_store.site.search_index"):
        monkeypatch.setattr(f"{module}.LARGE", 2 * SMALL)
    foreign = [tmp_path / "index" / name for name in ("list/notes", "list/a.partial", "4096/old/1", "tail/2024.txt")]
    for path in foreign:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def list_small_ranges(size: int) -> set[str]:
        update(tmp_path, unstated, size)
        return {path.name for path in tmp_path.glob("index/4096/[0-9]*")}

    unstated = [*leaves, *[leaves[200]] * 3 * SMALL]
    assert list_small_ranges(3 * SMALL) == list_small_ranges(4 * SMALL) == {"0", "2"}
    assert list_small_ranges(5 * SMALL) == {"0", "2", "4"}
    assert list_small_ranges(6 * SMALL) == {"0", "4"}
    assert {int(path.name) // SMALL for path in tmp_path.glob("index/list/[0-9]*")} == {1, 3, 4, 5, 6}
    assert all(path.exists() for path in foreign)


def test_a_later_run_reads_only_what_is_new(leaves: list[bytes], whole: Path, tmp_path: Path) -> None:
    shutil.copytree(whole, tmp_path, dirs_exist_ok=True)
    longer, read = [*leaves, leaves[200]], set[int]()

    def read_bundle(bundle: int) -> Sequence[bytes]:
        read.add(bundle)
        return bundles_of(longer)(bundle)

    update_index(tmp_path, len(longer), read_bundle)
    assert read == {len(leaves) // 256}


def test_little_memory_gives_the_same(leaves: list[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search_index, "_MEMORY_BYTES", 1_000)
    assert update(tmp_path, leaves, SMALL).digest == IndexHead().take(leaves)[0].digest


@pytest.mark.parametrize("has_head", [True, False])
def test_nothing_of_another_log_is_taken(leaves: list[bytes], whole: Path, tmp_path: Path, has_head: bool) -> None:
    update(tmp_path, [*leaves[:100], *reversed(leaves[100:SMALL])])
    if not has_head:
        (tmp_path / "index/head").unlink()
    update(tmp_path, leaves)
    assert read_all(whole).items() <= read_all(tmp_path).items()


def test_damage_is_named_and_mended(leaves: list[bytes], whole: Path, tmp_path: Path) -> None:
    """J11."""
    shutil.copytree(whole, tmp_path, dirs_exist_ok=True)
    (tmp_path / "index/4096/1/7").unlink()
    damaged = ("index/head", "index/4096/2/63", "index/list/4096")
    for name in (*damaged, "index/4096/1/summary"):
        (tmp_path / name).write_bytes((whole / name).read_bytes()[:-1])
    checked = check(tmp_path, leaves)
    assert (checked.missing, checked.differing, checked.is_sound) == (("index/4096/1/7",), damaged, False)
    shutil.rmtree(tmp_path / "index/4096/2")
    update(tmp_path, leaves)
    assert read_all(tmp_path) == read_all(whole)


def test_a_false_statement_is_named(tmp_path: Path) -> None:
    """J8 and J11: of validators only, also of one that has left, and whether or not an index is served."""
    world = World(speak=True, governs=True)
    fill(world, SMALL + 20)
    true = update(tmp_path, world.leaves)
    vouch(world, true, *INSTITUTES[:2])
    vouch(world, replace(true, digest=bytes(32)), INSTITUTES[3], LAB)
    vouch(world, replace(true, size=2 * SMALL), INSTITUTES[1])
    world.change([make_validator(4, speaks=True, governs=True)], drop=[INSTITUTES[3]])
    assert [(one.author, one.size) for one in update(tmp_path, world.leaves).stated] == [
        (author, SMALL) for author in INSTITUTES[:2]
    ]
    checked = check(tmp_path, world.leaves)
    assert (checked.size, checked.files, checked.missing, checked.differing) == (SMALL, 67, (), ())
    assert [one.author for one in checked.true_statements] == INSTITUTES[:2]
    assert [one.author for one in checked.false_statements] == [INSTITUTES[3], INSTITUTES[1]]
    assert not checked.is_sound
    unserved = check_index(lambda _path, _most: None, len(world.leaves), bundles_of(world.leaves))
    assert unserved == replace(checked, size=0, files=1, missing=("index/head",))


def test_a_head_may_be_behind_or_ahead(leaves: list[bytes], whole: Path) -> None:
    behind, ahead = check(whole, [*leaves, *[leaves[200]] * SMALL]), check(whole, leaves[: SMALL + 200])
    assert (behind.is_sound, behind.size, ahead.is_sound, ahead.size) == (True, 3 * SMALL, True, 0)


def test_paths(whole: Path) -> None:
    kinds = {name: classify_index_path(name) for name in read_all(whole)}
    assert {name for name, kind in kinds.items() if kind != "immutable"} == {
        "index/head",
        *(f"index/4096/{number}/summary" for number in range(3)),
    }
    assert kinds["index/head"] == "changing"
    assert not any(
        map(classify_index_path, ["index/4096/../1", "index/list/01", "index/list/1\n", "index/.unfinished/1"])
    )


def test_a_short_bundle_or_a_bad_folder_is_refused(leaves: list[bytes], tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="entry bundle 1 has 44 leaves where 256"):
        update(tmp_path, leaves[:300], SMALL)
    (tmp_path / "index").touch()
    with pytest.raises(StoreError, match="MIRROR-06"):
        update(tmp_path, leaves)

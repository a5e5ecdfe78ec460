"""On generated logs, every row has the state that `model assess` gives, and an extended register equals a fresh one."""

import sqlite3
import time
from contextlib import closing
from random import Random

import pytest

import glasslog
from explorer.mirrors import write_mirror
from glasslog_api.register.tables import TABLES
from support.audit_ledger import make_sealed_entry
from support.seeds import divide_seeds
from verdict import record
from verdict.generator import make_log
from verdict.log_writer import LogWriter
from verdict.pin_generator import make_pinned_log
from verdict.rivals.generator import make_story
from verdict.rivals.writer import StoryLog

EXTENSIONS = 12
GENERATORS = {
    "publishers": lambda seed: make_log(seed, indexed=False),
    "pins": lambda seed: make_pinned_log(4 * seed, is_dishonest=seed % 2 == 1),
    "rivals": lambda seed: StoryLog(make_story(seed)),
}


def read_tables(path):
    with closing(sqlite3.connect(path)) as database:
        database.row_factory = sqlite3.Row
        return {name: [dict(row) for row in database.execute(f"SELECT * FROM {name}")] for name in TABLES}


class Reader:
    """Writes registers of a log at several sizes, a minute after each was signed."""

    def __init__(self, folder, patch):
        self.folder, self._patch = folder, patch
        self.copy = {"log": folder / "mirror", "policy": folder / "policy"}
        self._fresh = 0

    def move_to(self, world):
        world.publish()
        write_mirror(world, self.copy["log"])
        self.copy["policy"].write_bytes(world.policy.format())
        self._patch.setattr(time, "time", lambda: world.state.time / 1_000 + 60)

    def extend(self, name="extended"):
        self._patch.setenv("XDG_CACHE_HOME", str(self.folder / f"{name}-cache"))
        glasslog.register(self.folder / f"{name}.db", **self.copy)
        return read_tables(self.folder / f"{name}.db")

    def write_fresh(self):
        self._fresh += 1
        return self.extend(f"fresh-{self._fresh}")


def generate(kind, seed, monkeypatch):
    """Return a log's writer, and the log after each of its entries."""
    writers, worlds = [], []
    append = LogWriter._append

    def append_and_keep(writer, *arguments):
        entry = append(writer, *arguments)
        writers.append(writer)
        worlds.append(writer.snapshot())
        return entry

    monkeypatch.setattr(LogWriter, "_append", append_and_keep)
    GENERATORS[kind](seed)
    world = writers[-1].world
    author = writers[-1].entries[0].member
    number = world.state.tip(author, world.membership.genesis_hash).next_entry
    world.add_height([world.make_block([make_sealed_entry(world, number, bytes(32), author)], author=author)])
    return writers[-1], [*worlds, world]


@pytest.mark.parametrize("seed", divide_seeds(range(24), at_landing=[0]))
@pytest.mark.parametrize("kind", GENERATORS)
def test_an_extended_register_equals_a_fresh_one_and_has_the_states_of_assess(kind, seed, tmp_path, monkeypatch):
    writer, worlds = generate(kind, seed, monkeypatch)
    reader = Reader(tmp_path, monkeypatch)
    # Pairs of neighbours, so that many extensions add a single entry, whose effect nothing else covers up.
    starts = Random(seed).sample(range(len(worlds) - 1), min(EXTENSIONS // 2, len(worlds) - 1))
    for position in sorted({*starts, *(start + 1 for start in starts), len(worlds) - 1}):
        reader.move_to(worlds[position])
        tables = reader.extend()
        assert tables == reader.write_fresh(), f"after {position + 1} entries"

    assert tables["releases"]
    assert tables["checkpoint"][0]["sealed_entries"] >= 1
    assert not [row for rows in tables.values() for row in rows if "" in row.values()]
    for root, publisher, state in {
        (row["content_root"], row["author"] if row["kind"] == "release" else None, row["state"])
        for row in tables["releases"]
    }:
        if root == "unknown":
            assert state == "unknown"
        else:
            assert glasslog.assess(root, publisher=publisher, **reader.copy).answer["state"] == state

    listed = {row["log_index"] for name in ("releases", "datasets", "withdrawals") for row in tables[name]}
    kinds = (record.Release, record.Pin, record.Dataset, record.Withdrawal)
    by_members = {entry.index for entry in writer.entries if isinstance(entry.body, kinds) and entry.envelope is None}
    assert by_members <= listed

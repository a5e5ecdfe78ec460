"""What an author acknowledged is logged once, whichever of its files it loses (S29, S30)."""

import shutil
from collections import Counter
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st

from glasslog.consensus.effects import StateRecovered
from glasslog.ledger.entry import SealedEntry, StatementEntry, decode_leaf
from glasslog.ledger.ledger import Tip
from glasslog.sealing.commitments import encode_item, seal_item
from glasslog_host.errors import RequestError
from glasslog_node.submission import repeat_matching
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_store import spool_journal
from glasslog_store.backup import backup_full
from glasslog_store.search_index import SearchIndex
from glasslog_store.spool import AdoptTip, Stage
from node.author_world import AUTHOR, Office, until
from node.store_world import statement
from support.example_counts import few
from support.waiting import PATIENCE


class Node:
    """An author, and the records from which it can fetch its log again."""

    def __init__(self, folder):
        self.folder = folder
        self.office = Office.new(folder / "data")
        self.world = self.office.world
        self.history = []  # the records of each height
        self.backed_up = 0  # heights in the full backup
        self.sent = {}  # items by key
        self.forgettable = set()
        self._open_index()

    def _open_index(self):
        self.index = SearchIndex(self.folder / "data.index")
        self.office.author.use_index(self.index)

    def close(self):
        self.index.close()
        self.office.close()

    def restart(self):
        self.close()
        self.office = Office.open(self.office.path, self.world)
        self._open_index()

    def send(self, key):
        batch = replace(batch_of(self.sent[key], as_is=True), sealed=True, is_charged=True)
        self.index.catch_up(self.office.store)
        receipt = trio.run(lambda: self.office.author.submit(batch, key=key))
        self.forgettable.discard(key)
        return receipt

    def submit(self, kinds):
        first = sum(map(len, self.sent.values()))
        items = [
            encode_item(number.to_bytes(32), bytes(32)) if kind == "sealed" else statement(number)
            for number, kind in enumerate(kinds, first)
        ]
        key = f"key-{first}"
        self.sent[key] = items
        assert not self.send(key).repeated

    def close_blocks(self):
        async def work():
            with trio.fail_after(PATIENCE):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self.office.run_author)
                    await until(lambda: not self.office.store.spool_depth().waiting)
                    nursery.cancel_scope.cancel()

        self.index.catch_up(self.office.store)
        trio.run(work)

    def _commit(self, records):
        self.history.append(records)
        self.office.store.commit(records)

    def finalize(self):
        for held in self.office.store.unfinal_blocks():
            block = self.world.blocks[held.ref] = self.office.check(held)
            self.world.tips[AUTHOR] = Tip(block.header.seq, block.hash, block.next_entry)
            self._commit(self.world.height(block))

    def end_epoch(self):
        self._commit([self.world.change()])
        self.restart()

    def back_up(self):
        shutil.rmtree(self.folder / "backup", ignore_errors=True)
        backup_full(self.office.store, self.folder / "backup")
        self.backed_up = len(self.history)

    def lose(self, names, *, uses_backup=False):
        self.close()
        for name in names:
            shutil.rmtree(self.folder / name)
        heights = 0 if "data" in names else len(self.history)
        if "data" in names and uses_backup and (self.folder / "backup").exists():
            shutil.copytree(self.folder / "backup", self.folder / "data")
            heights = self.backed_up
        if len(names) == 2:
            self.forgettable.update(self.sent)
        self.restart()
        for records in self.history[heights:]:
            self.office.store.commit(records)
        if self.office.store.state_lost:
            self.office.store.commit([AdoptTip(AUTHOR, self.world.tip(AUTHOR)), StateRecovered(0)])
            self.restart()

    def count_logged(self):
        """Return how often each item is in the log."""
        sealed = [item for items in self.sent.values() for item in items if item[0] == 0x82]
        counts = Counter()
        for entry in map(decode_leaf, self.world.leaves):
            if isinstance(entry, StatementEntry):
                counts[entry.statement] += 1
            elif isinstance(entry, SealedEntry):
                seal = partial(seal_item, genesis_hash=self.world.genesis_hash, author=AUTHOR, number=entry.seq)
                counts.update(item for item in sealed if seal(item) == entry.commitment)
        return counts

    def drain(self):
        self.close_blocks()
        self.finalize()


LOSSES = {"store": ["data"], "journal": ["data.spool"], "both": ["data", "data.spool"]}
STEPS = st.one_of(
    st.lists(st.sampled_from(["plain", "plain", "sealed"]), min_size=1, max_size=3),
    st.lists(st.just("plain"), min_size=1, max_size=3),
    st.integers(0, 9),
    st.sampled_from(["close_blocks", "close_blocks", "finalize", "drain", "end_epoch", "restart", "back_up"]),
    st.tuples(st.sampled_from(sorted(LOSSES)), st.booleans()),
)


@settings(max_examples=few(60), deadline=None)
@given(st.lists(STEPS, max_size=16), st.sampled_from([0, 1 << 20]))
@example([["plain", "sealed"], "drain", "end_epoch", ["plain"], "close_blocks", ["sealed"], ("store", False)], 0)
@example([["sealed", "plain"], "drain", ["plain"], ("both", False), 0], 0)
@example([["plain", "sealed"], "back_up", "drain", ["plain"], ("both", True)], 1 << 20)
@example([["plain"], "close_blocks", "back_up", "end_epoch", "drain", ("both", True)], 1 << 20)
def test_each_item_is_logged_once_or_its_loss_is_reported(steps, slack):
    with (
        TemporaryDirectory() as folder,
        patch.multiple(spool_journal, _SLACK_BYTES=slack, _SLACK_FACTOR=0),
        closing(Node(Path(folder))) as node,
    ):
        for step in steps:
            if isinstance(step, list):
                node.submit(step)
            elif isinstance(step, tuple):
                node.lose(LOSSES[step[0]], uses_backup=step[1])
            elif isinstance(step, str):
                getattr(node, step)()
            elif node.sent:
                node.send(sorted(node.sent)[step % len(node.sent)])
        node.drain()

        author, counts = node.office.author, node.count_logged()
        has_lost_both = any(isinstance(step, tuple) and step[0] == "both" for step in steps)
        assert has_lost_both or author.lost_before_ms() is None
        for key, items in node.sent.items():
            if author.state(key) is None:
                assert key in node.forgettable
                assert author.lost_before_ms() is not None
            else:
                assert [counts[item] for item in items] == [1] * len(items)

        for key in node.sent:
            node.send(key)
        node.drain()
        assert node.count_logged() == Counter(item for items in node.sent.values() for item in items)
        for key, items in node.sent.items():
            state = author.state(key)
            assert state.stage is Stage.FINAL
            for place, item in enumerate(items):
                entry = node.world.leaves[state.index(place)]
                assert entry == author._make_entry(item, decode_leaf(entry).seq)


def test_sealed_items_are_recognised_in_another_order_and_among_new_ones(tmp_path):
    with closing(Node(tmp_path)) as node:
        node.submit(["sealed"] * 3)
        node.drain()
        node.lose(LOSSES["both"])
        new = encode_item(bytes([9] * 32), bytes(32))
        node.sent = {"other": [new, *reversed(node.sent["key-0"])]}
        node.send("other")
        node.drain()
        assert node.count_logged() == Counter(node.sent["other"])


def test_a_closed_block_survives_its_store_so_that_the_author_signs_no_other(tmp_path):
    with closing(Node(tmp_path)) as node:
        node.submit(["plain"])
        node.close_blocks()
        closed = node.office.store.unfinal_blocks()
        node.lose(["data"])
        assert node.office.store.unfinal_blocks() == closed != []


def test_a_key_is_refused_while_the_log_cannot_show_whether_it_is_repeated(tmp_path, monkeypatch):
    monkeypatch.setattr(repeat_matching, "WAIT_SECONDS_MAX", 0.2)
    with closing(Node(tmp_path)) as node:
        node.submit(["plain"])
        node.drain()
        node.close()
        for name in LOSSES["both"]:
            shutil.rmtree(tmp_path / name)
        node.restart()
        with pytest.raises(RequestError, match="SUBMIT-15") as refused:
            node.send("key-0")
        assert refused.value.status == 503


def test_entries_that_a_restored_log_lacks_are_reported_and_can_be_sent_again(tmp_path):
    with closing(Node(tmp_path)) as node:
        node.submit(["plain"])
        node.drain()
        node.back_up()
        restored = node.world.tip(AUTHOR)
        node.submit(["plain", "plain"])
        node.drain()
        node.submit(["plain"])
        node.close()
        shutil.rmtree(tmp_path / "data")
        shutil.copytree(tmp_path / "backup", tmp_path / "data")
        node.restart()
        node.office.store.commit([AdoptTip(AUTHOR, restored), StateRecovered(0)])  # as a single operator's restore
        node.restart()

        states = [node.office.author.state(key) for key in node.sent]
        assert [sum(part.count for part in state.rejected) for state in states] == [0, 2, 0]
        node.send("key-1")
        assert list(node.office.store.spool_pending()) == [*node.sent["key-3"], *node.sent["key-1"]]


def test_a_store_and_guard_that_are_older_than_the_journal_are_lost_and_no_key_is(tmp_path):
    with closing(Node(tmp_path)) as node:
        node.submit(["plain"])
        node.close()
        shutil.copytree(tmp_path / "data", tmp_path / "image")
        guard = (tmp_path / "data.mark").read_bytes()
        node.restart()
        node.submit(["plain"])
        node.close_blocks()
        node.close()
        shutil.copytree(tmp_path / "image", tmp_path / "data", dirs_exist_ok=True)
        (tmp_path / "data.mark").write_bytes(guard)
        node.restart()
        assert "rolled back" in node.office.store.lost_reason
        assert [node.office.author.state(key).stage for key in node.sent] == [Stage.SEALED] * 2

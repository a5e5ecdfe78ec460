"""A withdrawal passes what is unrelated to it, and that changes no verdict (S12)."""

import os
import random
from collections import Counter
from contextlib import closing
from dataclasses import replace

import pytest
import trio

from glasslog.claims.verdict.release_status import release_status
from glasslog.ledger.entry import decode_leaf, number_entry
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog_api.withdraw.release import REASONS
from glasslog_node.submission import withdrawal_reach
from glasslog_node.submission.backlog import Backlog, BlockShape
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.withdrawal_reach import LoggedWorks
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lineage_rules_precheck import _run_rules
from glasslog_reader.searching.log_entry import Entry
from glasslog_store.search_index import SearchIndex
from glasslog_store.spool import SpoolBatch
from node.author_world import AUTHOR, Office, until
from support.audit_ledger import LAB, OTHER_LAB
from verdict import record
from verdict.downloads import FAMILIES, get_download
from verdict.generator import make_log
from verdict.log_writer import LogWriter
from verdict.pin_generator import make_pinned_log

FAMILY = FAMILIES[0]
SEEDS = sorted({*range(int(os.environ.get("GLASSLOG_LIVES", "12"))), 42, 89})  # those two release one version twice


def reorder(folder, logged, waiting, *, is_indexed=True, is_final=True):
    """Return the waiting items in the order in which a node with a spent budget logs them, and how many go first."""
    with closing(Office.new(folder / "store")) as office, closing(SearchIndex(folder / "index")) as index:
        store = office.store

        async def log_first():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(office.run_author)
                await office.author.submit(batch_of(logged, as_is=True), key=None)
                await until(lambda: not store.spool_depth().waiting)
                nursery.cancel_scope.cancel()

        if logged:
            trio.run(log_first)
        if logged and is_final:
            office.finalize()
        if is_indexed:
            index.catch_up(store)
        store.spool_submit(SpoolBatch(b"waiting", bytes(32), tuple(waiting))).result()
        backlog = Backlog(store, BlockShape(4_096, 1 << 20, 0), LoggedWorks(store, index, AUTHOR))

        async def take_protective():
            taken = []
            while await backlog.update() or (positions := backlog.plan_block()[0]):
                backlog.take(positions)
                taken += [position - len(logged) for position in positions]
            return taken

        first = trio.run(take_protective)
    return [*first, *(place for place in range(len(waiting)) if place not in first)], len(first)


def judge(earlier, author, waiting, order):
    """Return every work's objections and the blamed runs. Each entry is named by its place of submission."""
    statements = [*earlier, *((author, waiting[place]) for place in order)]
    names = [*range(len(earlier)), *(len(earlier) + place for place in order)]
    leaves = [number_entry(member, index, statement) for index, (member, statement) in enumerate(statements)]
    claims = make_claims([Entry.parse(index, leaf, is_checked=True) for index, leaf in enumerate(leaves)])
    verdicts = {}
    for work in (each for kind in (Release, Pin, Model, Dataset) for each in claims.logged.every(kind)):
        objections = release_status(claims, work).objections
        verdicts[names[work.index]] = {(each.code, each.level) for each in objections if each.level != "note"}
    used = [each for rule, each in _run_rules(claims.by(author)) if rule.name == "withdrawn-used"]
    return verdicts, Counter((names[each.indices[0]], each.outcome) for each in used)


@pytest.mark.extended
@pytest.mark.parametrize("make", [make_log, make_pinned_log])
@pytest.mark.parametrize("seed", SEEDS)
def test_passing_changes_no_verdict(tmp_path, make, seed):
    log, numbers = make(seed), random.Random(seed)
    entries = [each for each in log.record if each.envelope is None]
    statements = [(each.member, decode_leaf(log.world.leaves[each.index]).statement) for each in entries]
    for author in (LAB, OTHER_LAB):
        cut = numbers.randrange(len(statements))
        logged = [statement for member, statement in statements[:cut] if member == author]
        waiting = [statement for member, statement in statements[cut:] if member == author]
        if not waiting:
            continue
        (tmp_path / author).mkdir()
        order, _ = reorder(tmp_path / author, logged, waiting, is_indexed=numbers.random() < 0.7)
        in_turn = judge(statements[:cut], author, waiting, range(len(waiting)))
        assert judge(statements[:cut], author, waiting, order) == in_turn


# --- what it takes along ----------------------------------------------------------------------------


class Lab:
    """One author's attestations, in the order of their submission."""

    def __init__(self):
        self.writer = LogWriter()
        self.statements = []

    def attest(self, body):
        entry = self.writer.attest(LAB, body)
        self.statements.append(decode_leaf(self.writer.world.leaves[entry.index]).statement)
        return entry.id

    def release(self, name, download, **changes):
        contents = replace(get_download(download).listed, **changes)
        return self.attest(record.Release(self.attest(record.Model(name, contents)), name, contents))

    def withdraw(self, target, reason="safety"):
        return self.attest(record.Withdrawal(record.Reference(record.MODEL, id=target), reason))

    def list_first(self, folder, logged, **options):
        """Return the places of the statements that go first, if so many have left the queue."""
        order, count = reorder(folder, self.statements[:logged], self.statements[logged:], **options)
        return [logged + place for place in order[:count]]


@pytest.mark.extended
@pytest.mark.parametrize("seed", SEEDS)
def test_passing_changes_no_verdict_among_releases_of_the_same_weights(tmp_path, seed):
    """The generated logs seldom have a withdrawal behind another release of its target's weights."""
    lab, numbers, releases = Lab(), random.Random(seed), []
    for number in range(12):
        if releases and numbers.random() < 0.3:
            lab.withdraw(numbers.choice(releases), numbers.choice(REASONS))
        else:
            download = f"{FAMILY}-{numbers.choice('123')}-{numbers.choice(['plain', 'renamed'])}"
            releases.append(lab.release(f"model-{number}", download))
    cut = numbers.randrange(6)
    logged, waiting = lab.statements[:cut], lab.statements[cut:]
    order, _ = reorder(tmp_path, logged, waiting)
    earlier = [(LAB, statement) for statement in logged]
    assert judge(earlier, LAB, waiting, order) == judge(earlier, LAB, waiting, range(len(waiting)))


@pytest.mark.parametrize("options", [{}, {"is_indexed": False}, {"is_final": False}], ids=str)
def test_a_withdrawal_takes_along_the_releases_of_its_files_and_no_others(tmp_path, options):
    lab = Lab()
    target = lab.release("atlas", f"{FAMILY}-1-plain")
    lab.release("basalt", f"{FAMILY}-2-plain")  # its config.json is the same
    lab.release("copy", f"{FAMILY}-1-renamed", root=bytes(32))
    lab.release("cedar", f"{FAMILY}-3-plain")
    lab.withdraw(target)
    assert lab.list_first(tmp_path, 2, **options) == [4, 5, 8]


def test_a_withdrawal_does_not_wait_for_what_another_takes_along(tmp_path):
    lab = Lab()
    targets = [lab.release(f"model-{number}", f"{FAMILY}-{number}-plain") for number in (1, 2)]
    lab.release("copy", f"{FAMILY}-1-plain")
    for target in targets:
        lab.withdraw(target)
    assert lab.list_first(tmp_path, 4) == [7, 4, 5, 6]


def test_a_withdrawal_whose_target_is_beyond_the_search_takes_every_work_along(tmp_path, monkeypatch):
    monkeypatch.setattr(withdrawal_reach, "WORKS_MAX", 1)
    lab = Lab()
    target, *_ = [lab.release(f"model-{number}", f"{FAMILY}-{number}-plain") for number in (1, 2, 3)]
    lab.withdraw(target)
    assert lab.list_first(tmp_path, 4) == [4, 5, 6]

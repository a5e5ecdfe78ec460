"""A tail range spares a lookup the end of the log, and cannot hide an entry (specs/protocol/search.md, J22)."""

import shutil
from dataclasses import replace

import pytest

from explorer.indexed_logs import bundles_of, export, grow, vouch
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexHead, TailRoot
from glasslog.search_index.shards import SMALL, Range
from glasslog_host.errors import OperatingError
from glasslog_reader.log_view import open_lookup
from glasslog_store.site.search_index import check_index, update_index
from reader.test_lookup import BY_ID, WITHDRAWAL, bundles_read, search
from support.audit_ledger import LAB, OTHER_LAB, World, make_statement
from support.long_log import serve_folder

TAIL = Range(SMALL, 10 * 256)
FIRST, SECOND = "institute-0.example", "institute-1.example"


class Log:
    """A log with one withdrawal in its tail range. `publish` adds a second one after that range."""

    def __init__(self, folder):
        self.world, self.folder = World(speak=True), folder
        self.site, self.policy = folder / "site", folder / "policy"
        filler, own = make_statement(0), {SMALL + 1_000: encode_statement(WITHDRAWAL)}
        grow(self.world, TAIL.end + 9, LAB, lambda number: number_entry(LAB, number, own.get(number, filler)))
        self.withdrawals = [self.world.leaves.index(number_entry(LAB, *item)) for item in own.items()]
        self.honest = self.index(self.site, self.world.leaves)

    def index(self, folder, leaves):
        return update_index(folder, len(leaves), bundles_of(leaves), with_tail=True)

    def make_hiding_index(self):
        leaves = list(self.world.leaves)
        leaves[self.withdrawals[0]] = leaves[self.withdrawals[0] - 1]
        return self.index(self.folder / "hiding", leaves)

    def serve_hiding_shards(self):
        shutil.copytree(self.folder / "hiding" / TAIL.folder, self.site / TAIL.folder, dirs_exist_ok=True)

    def publish(self):
        self.withdrawals.append(len(self.world.leaves))
        self.world.add_height([self.world.say(LAB, BY_ID)])
        self.policy.write_text(export(self.world, self.site)["policy"])

    def check(self):
        return check_index(self.site, len(self.world.leaves), bundles_of(self.world.leaves))


@pytest.fixture
def log(tmp_path):
    return Log(tmp_path)


def test_a_lookup_reads_only_the_matching_bundles_of_an_attested_tail(log):
    vouch(log.world, log.honest, FIRST, SECOND)
    shutil.rmtree(log.site)  # a mirror builds the attested range by itself
    log.publish()
    with serve_folder(log.site) as served:
        assert search(served.url, log.policy) == log.withdrawals
        assert bundles_read(served) == 3  # the first, the last and the withdrawal's
    assert log.check().is_sound


def test_a_mirror_without_the_tail_range_is_sound_and_its_tail_is_read(log):
    vouch(log.world, log.honest, FIRST, SECOND)
    log.publish()
    shutil.rmtree(log.site / "index/tail")
    assert search(log.site, log.policy) == log.withdrawals
    assert log.check().is_sound


def test_a_tail_range_is_credited_to_its_validators_even_without_their_list(log):
    vouch(log.world, log.honest, FIRST, SECOND)
    log.publish()
    shutil.rmtree(log.site / "index/list")
    with open_lookup(log.site, log.policy) as lookup:
        assert f"2,560 through the search index attested by {FIRST}, {SECOND} and" in lookup.basis


def test_shards_that_hide_an_entry_are_refused(log):
    log.make_hiding_index()
    vouch(log.world, log.honest, FIRST, SECOND)
    log.publish()
    log.serve_hiding_shards()
    with pytest.raises(OperatingError, match="LOOKUP-02"):
        search(log.site, log.policy)
    assert log.check().differing


@pytest.mark.parametrize("attesters", [(FIRST, FIRST), (FIRST, OTHER_LAB), (FIRST, SECOND)])
def test_a_false_tail_range_needs_more_than_f_validators_and_names_them(log, attesters):
    false = log.make_hiding_index()
    for name in attesters:
        vouch(log.world, false, name)
    log.publish()
    log.serve_hiding_shards()
    can_hide = attesters == (FIRST, SECOND)
    assert search(log.site, log.policy) == log.withdrawals[can_hide:]
    assert {attested.author for attested in log.check().false_statements} == {*attesters} - {OTHER_LAB}


def test_a_head_cannot_credit_one_validators_attestation_to_another(log):
    vouch(log.world, log.make_hiding_index(), FIRST)
    log.publish()
    log.serve_hiding_shards()
    head = IndexHead.parse((log.site / HEAD_PATH).read_bytes())
    head.last[SECOND] = replace(head.last[FIRST], author=SECOND)
    (log.site / HEAD_PATH).write_bytes(head.encode())
    assert search(log.site, log.policy) == log.withdrawals


def test_a_tail_range_beyond_its_attestation_is_ignored(log):
    future = TailRoot(Range(SMALL, TAIL.leaves + 256), bytes(32))
    vouch(log.world, replace(log.honest, tail=future), FIRST, SECOND)
    log.publish()
    assert search(log.site, log.policy) == log.withdrawals
    assert log.check().is_sound


def test_tail_ranges_are_deleted_when_the_log_gains_a_range(log):
    vouch(log.world, log.honest, FIRST, SECOND)
    grow(log.world, 2 * SMALL + 3, LAB, lambda number: number_entry(LAB, number, make_statement(0)))
    assert (log.site / TAIL.folder).is_dir()
    log.publish()
    assert not any((log.site / "index/tail").iterdir())
    assert search(log.site, log.policy) == log.withdrawals

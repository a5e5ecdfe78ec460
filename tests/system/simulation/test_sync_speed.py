"""Catch-up over a simulated link with limited bandwidth (A22). Times are simulated, so the results are exact."""

from __future__ import annotations

import heapq
from collections import Counter
from dataclasses import dataclass, replace
from functools import cache
from itertools import count
from unittest.mock import patch

import pytest

from glasslog.consensus import block_download, catch_up_sync
from glasslog.consensus.effects import Cosign, PeerDown, PeerMessage, PeerMisbehaved, Send, Tick
from glasslog.consensus.messages import BlockBody, BlockRequest, RunRequest, Status, VoteKind
from glasslog.limits import RUN_HEIGHTS_MAX
from support.replica_harness import GENESIS_HASH, NETWORK, TIMING, Bench, body, certify, records
from system.simulation import node
from system.simulation.links import size_of
from system.simulation.suite import make_block

ROUND_TRIPS = {"v1": 160, "v2": 230, "v3": 300}  # ms; a fault is v1's, which is asked first
LARGE, SMALL = (800, 60), (1_000, 1)  # heights, and entries in each


@cache
def history(heights, entries):
    """Return a disk with a log of one block a height, and the blocks by hash."""
    bench, disk, blocks, prev = Bench("lab"), node.fresh_disk(NETWORK), {}, GENESIS_HASH
    for seq in range(1, heights + 1):
        block = make_block(GENESIS_HASH, "lab", seq, prev, (seq - 1) * entries, entries)
        blocks[block.hash], prev = block, block.hash
        effects = bench.finalize(seq, block)
        effects += bench.wait(0)  # the clock stands still, so later blocks exceed the allowance and are queued
        for record in records(effects):
            disk.apply(record)
    return disk, blocks


@dataclass
class Outcome:
    milliseconds: int
    received: int
    log_bytes: int
    requests: Counter  # by block number
    effects: list
    most_pending: int

    def share_of(self, bandwidth):
        return self.log_bytes / self.milliseconds / bandwidth


class CatchUp:
    """A validator with an empty log. Its peers' responses share one downlink of ``bandwidth`` bytes a millisecond."""

    def __init__(self, log, bandwidth, fault=None):
        self.disk, self.blocks = history(*log)
        self.bandwidth, self.fault = bandwidth, fault
        self.bench = Bench()
        self.events, self.order = [], count()
        self.outboxes = {peer: [] for peer in ROUND_TRIPS}  # (when it reaches the link, message), in order
        self.free_at = self.received = self.turn = self.trickled_at = 0
        self.requests, self.effects = Counter(), []

    def run(self):
        bench, last, most_pending = self.bench, self.disk.heights[-1], 0
        for peer in ROUND_TRIPS:
            self.at(0, PeerMessage(peer, Status(1, last.view, last.view, last.height, last.size, 0, bench.now.wall)))
        if self.fault == "disconnects":
            self.at(3_000, PeerDown("v1"))
        with patch.object(node, "RUN_MAX", RUN_HEIGHTS_MAX), patch.object(node, "BRIDGED_MAX", RUN_HEIGHTS_MAX):
            while bench.replica.branches.last_final.height < last.height:
                assert bench.clock < 600_000, "stalled"
                self.step()
                most_pending = max(most_pending, len(bench.durable.blocks))
        log_bytes = sum(size_of(body(block)) for block in self.blocks.values())
        return Outcome(bench.clock, self.received, log_bytes, self.requests, self.effects, most_pending)

    def at(self, time, event):
        heapq.heappush(self.events, (int(time), next(self.order), event))

    def step(self):
        """Advance to the next delivery, timer or transmission. Peers take turns on the link, as TCP flows do."""
        bench = self.bench
        ready = [max(outbox[0][0], self.free_at) for outbox in self.outboxes.values() if outbox]
        due = min(bench.replica.deadline, self.events[0][0] if self.events else float("inf"))
        if ready and min(ready) < due:
            peers = [peer for peer, outbox in self.outboxes.items() if outbox and outbox[0][0] <= min(ready)]
            self.turn += 1
            peer = peers[self.turn % len(peers)]
            message = self.outboxes[peer].pop(0)[1]
            self.received += size_of(message)
            self.free_at = min(ready) + size_of(message) / self.bandwidth
            self.at(self.free_at, PeerMessage(peer, message))
            return
        bench.clock = max(due, bench.clock)
        events = [Tick()]
        while self.events and self.events[0][0] <= bench.clock:
            events.append(heapq.heappop(self.events)[2])
        for effect in bench.apply(bench.replica.step_all(bench.now, events[1:] or events)):
            self.effects.append(effect)
            if isinstance(effect, Send) and effect.peer in ROUND_TRIPS:
                self.serve(effect.peer, effect.message)

    def serve(self, peer, request):
        if isinstance(request, RunRequest):
            responses = self.disk.serve_run(request.height)
        elif isinstance(request, BlockRequest):
            self.requests.update(range(request.first_seq, request.last_seq + 1))
            responses = self.disk.serve_blocks(request.first_seq, request.last_hash, self.blocks)
        else:
            return
        now, fault = self.bench.clock, self.fault if peer == "v1" else None
        if fault == "silent" or (fault in ("falls silent", "disconnects") and now > 2_800):
            return
        for response in responses:
            arrives, sent = now + ROUND_TRIPS[peer], response
            if isinstance(response, BlockBody):
                sent = self.spoil(response, fault)
                if fault == "trickles":
                    arrives = self.trickled_at = max(arrives, self.trickled_at + TIMING.fetch_retry - 100)
            self.outboxes[peer].append((arrives, sent))

    def spoil(self, response, fault):
        if fault == "garbage":
            return replace(response, entries=response.entries[:-1] + bytes([response.entries[-1] ^ 1]))
        if fault == "forks":  # signed by the author, but not the blocks that were finalized
            header = self.bench.replica.read_header(response.header)
            return body(make_block(GENESIS_HASH, "lab", header.seq, header.prev, header.first, header.count, salt=1))
        return response


def test_fills_the_link_and_requests_each_block_once():
    outcome = CatchUp(LARGE, 150).run()
    assert outcome.share_of(150) > 0.9
    assert set(outcome.requests.values()) == {1}


def test_deadlines_adapt_to_a_link_far_slower_than_assumed():
    outcome = CatchUp(LARGE, 16).run()  # 128 kbit/s
    assert outcome.share_of(16) > 0.85
    assert outcome.received < 1.15 * outcome.log_bytes


@pytest.mark.parametrize("fault", ["silent", "falls silent", "disconnects", "trickles", "garbage", "forks"])
def test_faulty_peer_is_replaced(fault):
    outcome = CatchUp(LARGE, 150, fault).run()
    assert outcome.share_of(150) > 0.7
    assert outcome.received < 1.15 * outcome.log_bytes
    accused = {effect.peer for effect in outcome.effects if isinstance(effect, PeerMisbehaved)}
    assert accused == ({"v1"} if fault == "garbage" else set())


def test_no_timer_paces_small_heights_and_old_checkpoints_are_not_cosigned():
    outcome = CatchUp(SMALL, 6_250).run()
    assert SMALL[0] / outcome.milliseconds * 1_000 > 500
    assert set(outcome.requests.values()) == {1}
    sizes = [effect.size for effect in outcome.effects if isinstance(effect, Cosign)]
    assert sizes[-1] == history(*SMALL)[0].heights[-1].size
    assert len(sizes) < SMALL[0] / 4


@pytest.mark.parametrize(
    ("module", "limit", "value", "most"),
    [(block_download, "AHEAD_BYTES_MAX", 50_000, 320), (catch_up_sync, "HEIGHTS_AHEAD_MAX", 200, 256)],
)
def test_a_gap_stops_the_download_at_its_limits(module, limit, value, most):
    assert CatchUp(SMALL, 6_250, "trickles").run().most_pending > most
    with patch.object(module, limit, value):
        assert CatchUp(SMALL, 6_250, "trickles").run().most_pending <= most


def test_replica_far_behind_keeps_nothing_of_the_current_views():
    bench, (disk, _) = Bench(), history(*SMALL)
    with patch.object(node, "RUN_MAX", 100), patch.object(node, "BRIDGED_MAX", 100):
        bench.hear("v1", *disk.serve_run(1))
    assert bench.hear("v2", certify(2_000, VoteKind.NULLIFY)) == []
    assert 2_000 not in bench.replica.tally.rounds

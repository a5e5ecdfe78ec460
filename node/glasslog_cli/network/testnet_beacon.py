"""Run a testnet's randomness beacons on demand, so that a watermark key takes seconds (watermark.md, B4).

A member logs a value only once an announcement names it, so the log of any other testnet stays as it is. A key also
needs a value from before its announcement. Each member's first value is therefore generated before the nodes start,
and kept in memory until it is needed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

import trio

from glasslog.encoding.statement import ENVELOPE_TYPE, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import STATEMENT_START, StatementEntry, decode_leaf
from glasslog.predicates.publishers import Envelope
from glasslog.predicates.watermark import WatermarkCommitment
from glasslog.predicates.weight_watermark import WeightWatermarkCommitment
from glasslog.publishers.statements import unwrap
from glasslog_cli.node.beacon import list_beacons, open_own_log
from glasslog_host.errors import OperatingError, StoreError
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.randomness_beacon_publisher import (
    find_last,
    make_beacon,
    submit_beacon,
    submit_successor,
)
from glasslog_reader.searching.verified_bundle_reader import ProvedLog
from glasslog_store import Store
from glasslog_trials.testnet import Testnet, TestnetNode

_ANNOUNCEMENTS = {kind.type_uri(): kind for kind in (WatermarkCommitment, WeightWatermarkCommitment)}
_PAUSE_SECONDS = 0.5


class TestnetBeacons:
    """The beacons of a testnet's members. Create it while the nodes are stopped, and then ``run`` it."""

    def __init__(self, testnet: Testnet, tell: Callable[[str], None]) -> None:
        self._nodes, self._tell = {node.name: node for node in testnet.nodes}, tell
        self._first = {node.name: make_beacon(None, _read_size(node)) for node in testnet.nodes}
        self._read = 0
        self._awaited: dict[str, int] = {}  # by member, the index at which the last announcement's height ends
        self._complaints: set[str] = set()

    async def run(self, sizes: dict[str, int]) -> None:
        """Serve announcements until cancelled. The caller keeps ``sizes``, the running nodes' published log sizes."""
        while True:
            await trio.sleep(_PAUSE_SECONDS)
            ahead = max(sizes, key=sizes.__getitem__, default=None)
            if ahead is not None and sizes[ahead] > self._read:
                await self._attempt(self._read_on, ahead)
            for name, ending in list(self._awaited.items()):
                if sizes.get(name, 0) > ending:  # an earlier value would not count
                    await self._attempt(self._publish, name)

    async def _attempt(self, step: Callable[[TestnetNode], str | None], name: str) -> None:
        try:
            news = await trio.to_thread.run_sync(step, self._nodes[name], abandon_on_cancel=True)
        except (OperatingError, ProtocolError) as error:
            news = None if error.code in self._complaints else f"the beacon failed at {name}, and tries again: {error}"
            self._complaints.add(error.code)
        if news is not None:
            self._tell(news)

    def _read_on(self, node: TestnetNode) -> None:
        with open_own_log(str(node.config_path)) as log:
            for index, institute in _list_announcements(log, self._read):
                if (ending := log.find_ending(index)) is None:
                    self._read = index
                    return
                self._awaited[institute] = ending
            self._read = max(self._read, log.size)

    def _publish(self, node: TestnetNode) -> str | None:
        with open_own_log(str(node.config_path)) as log:
            known = next(list_beacons(log, node.name), None)
        news = None
        with Client(str(node.config_path), patience=0) as client:
            last = find_last(client, known) or submit_successor(client, None, self._first[node.name])
            if last is None or last.seen <= self._awaited[node.name]:
                news = f"{node.name} logged a beacon value at log index {submit_beacon(client, last).index}"
        del self._awaited[node.name]
        return news


def _read_size(node: TestnetNode) -> int:
    """Return a stopped node's published log size."""
    with suppress(StoreError), Store.open(node.config.data, readonly=True) as store:  # a new node has no store
        return 0 if (published := store.published()) is None else published.size
    return 0


def _list_announcements(log: ProvedLog, start: int) -> Iterator[tuple[int, str]]:
    """Yield the log index and the institute of each key announcement from ``start`` on, including publishers'."""
    for index in range(start, log.size):
        leaf = log.entry(index) or b""
        if not leaf.startswith(STATEMENT_START) or not any(kind.encode() in leaf for kind in _ANNOUNCEMENTS):
            continue
        with suppress(ProtocolError):  # a malformed announcement gives no key
            entry = decode_leaf(log.read_signed(index))
            assert isinstance(entry, StatementEntry), "only a statement has this prefix"
            statement = decode_statement(entry.statement)
            if statement["predicateType"] == ENVELOPE_TYPE:
                Envelope.read(statement)  # `unwrap` needs a well-formed one
                statement = unwrap(statement)
            kind = _ANNOUNCEMENTS.get(str(statement.get("predicateType")))
            if kind is not None and (institute := kind.read(statement).institute) is not None:
                yield index, institute

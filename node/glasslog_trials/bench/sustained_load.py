"""Measure the rate that a network sustains with varied attestations, while its indexes keep up and clients read."""

from __future__ import annotations

import math
import random
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from itertools import chain, islice

import trio

from glasslog.errors import DecodeError
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexHead
from glasslog.search_index.shards import SMALL
from glasslog_host.errors import OperatingError
from glasslog_store.search_index import INDEX_SUFFIX, SearchIndex
from glasslog_trials.bench.load_client import LoadClient, connect_as_member
from glasslog_trials.bench.load_generator import STALLED_SECONDS, OnProgress
from glasslog_trials.bench.resource_usage import Gauges
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet

LAG_MAX = 16_384  # entries; the load pauses while any index is further behind
PROOFS_PER_SECOND = 5  # from each validator
_REQUEST_ATTESTATIONS = 512
_PREPARED_PER_SECOND = 4_000  # attestations generated in advance for each second of a run
_PREPARED_MAX = 200_000  # about 300 MB
_LOOK_SECONDS = 0.1


@dataclass(frozen=True, slots=True)
class SustainedResult:
    """The results of a sustained load. ``seconds`` ends when every index of every node has the last attestation."""

    attestations_per_second: float
    attestations: int
    seconds: float
    proofs: int
    cpu_seconds_per_1000: float
    generator_cpu_seconds_per_1000: float


class Indexes:
    """The progress of the nodes' indexes, read from their files so that every release is measured in the same way."""

    def __init__(self, nodes: list[TestnetNode], stack: ExitStack) -> None:
        folders = (node.config.data.with_name(node.config.data.name + INDEX_SUFFIX) for node in nodes)
        self._lookups = [stack.enter_context(closing(SearchIndex(folder, readonly=True))) for folder in folders]
        self._heads = [node.config.site / HEAD_PATH for node in nodes if node.config.explorer.index]

    def read_size(self) -> int:
        """Return the number of leaves that all indexes cover."""
        sizes = [index.size for index in self._lookups]
        for path in self._heads:
            sizes.append(SMALL - 1)  # a shorter log needs no explorer's index
            with suppress(FileNotFoundError, DecodeError):
                sizes[-1] = IndexHead.parse(path.read_bytes()).read
        return min(sizes)

    async def wait_for(self, size: int) -> None:
        """Wait until all indexes cover this many leaves. Raises ``OperatingError`` BENCH-03 if they stall."""
        with trio.move_on_after(STALLED_SECONDS):
            while self.read_size() < size:  # noqa: ASYNC110 - polls other processes
                await trio.sleep(_LOOK_SECONDS)
            return
        raise OperatingError("BENCH-03", f"the indexes did not reach {size:,} entries within {STALLED_SECONDS:g} s")


async def measure_sustained(fleet: Fleet, seconds: float, tell: OnProgress, least: int = 0) -> SustainedResult:
    """Submit to the first lab of a new network for this long, and at least ``least`` attestations.

    The clock starts after the lab has admitted its publishers, and stops when everything is indexed. A run that uses up
    the prepared attestations generates more while the clock runs, and the result includes that CPU time.

    Raises:
        OperatingError: BENCH-02 if a node rejects a request; BENCH-03 if the indexes stall.
    """
    lab, gauges, proofs = fleet.testnet.labs[0], Gauges(fleet), list[int]()
    load, count = VariedAttestations(lab.name, fleet.testnet.genesis.hash), 0
    tell("generating attestations")
    expected = max(least, seconds * _PREPARED_PER_SECOND)
    requests = await trio.to_thread.run_sync(_prepare_requests, load, min(expected, _PREPARED_MAX))
    with ExitStack() as stack:
        indexes = Indexes(list(fleet.testnet.nodes), stack)
        client = stack.enter_context(connect_as_member(lab))
        await client.follow(await client.submit(b"".join(load.list_admissions())))
        begun, cpu, own_cpu = trio.current_time(), sum(gauges.cpu().values()), time.process_time()
        async with trio.open_nursery() as reading:
            for validator in fleet.testnet.validators:
                reading.start_soon(_read_proofs, validator, indexes, proofs)
            tell(f"submitting for {seconds:g} s")
            while True:
                await indexes.wait_for(count - LAG_MAX)
                location = await client.submit(next(requests))
                count += _REQUEST_ATTESTATIONS
                if trio.current_time() >= begun + seconds and count >= least:
                    break
            tell("waiting until every index has everything")
            last = (await client.follow(location))["runs"][-1]
            await indexes.wait_for(last["index"] + last["count"])
            reading.cancel_scope.cancel()
    took, cpu, own_cpu = trio.current_time() - begun, sum(gauges.cpu().values()) - cpu, time.process_time() - own_cpu
    return SustainedResult(count / took, count, took, len(proofs), 1000 * cpu / count, 1000 * own_cpu / count)


def _prepare_requests(load: VariedAttestations, count: float) -> Iterator[bytes]:
    """Return an endless series of request bodies. Those with the first ``count`` attestations are generated now."""
    attestations = iter(load)

    def generate() -> Iterator[bytes]:
        while True:
            yield b"".join(islice(attestations, _REQUEST_ATTESTATIONS))

    prepared = list(islice(generate(), math.ceil(count / _REQUEST_ATTESTATIONS)))
    return chain(prepared, generate())


async def _read_proofs(node: TestnetNode, indexes: Indexes, proved: list[int]) -> None:
    """Fetch the proofs of random entries until cancelled. The few leaves that are no entries have none."""
    with closing(LoadClient.of(node)) as client:
        while True:
            await trio.sleep(1 / PROOFS_PER_SECOND)
            index = random.randrange(max(1, indexes.read_size()))  # noqa: S311 - no secret
            if (await client.ask(f"/v1/bundles/{index}")).status == 200:
                proved.append(index)

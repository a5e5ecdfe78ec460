"""Benchmark sustained load, single requests, proofs and full audits against an earlier release."""

from __future__ import annotations

import random
import shutil
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing
from functools import partial

import trio

from glasslog_trials.bench.attestation_mix import TRAINING_ATTESTATIONS, AttestationMix
from glasslog_trials.bench.compare.network import ENTRY_BYTES, connected, create_network
from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import BenchSettings, Outcome, Pairs, Row, Trial
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.load_generator import fill
from glasslog_trials.bench.resource_usage import Gauges
from glasslog_trials.bench.sustained_load import Indexes, measure_sustained
from glasslog_trials.bench.synthetic_log import AUTHOR, HEIGHT_ENTRIES, ReplicaMaker, StatementMaker, create_replica
from glasslog_trials.testnet_runner import Fleet, Installation

_CONNECTIONS = 64
_PROVED_LOG, _PROOFS = 50_000, 200
_AUDITED_LOG = 30_000
_RELEASE = "the release"

_Measure = Callable[[BenchSettings, Fleet], Awaitable[float]]


def _compare_networks(measure: _Measure, setting: BenchSettings, *, has_explorer: bool = False) -> list[Outcome]:
    """Take one figure from a new network of each installation in turn."""

    async def drive(installation: Installation) -> float:
        testnet = create_network(installation, setting.scratch, 4, has_explorer=has_explorer)
        async with connected(testnet, installation) as fleet:
            figure = await measure(setting, fleet)
        shutil.rmtree(testnet.folder)
        return figure

    ours, release = setting.ours, setting.release
    return [Pairs(setting.in_turn(lambda: trio.run(drive, ours), lambda: trio.run(drive, release)))]


async def _sustain(setting: BenchSettings, fleet: Fleet) -> float:
    return (await measure_sustained(fleet, setting.seconds, lambda _: None)).attestations_per_second


async def _send_singles(setting: BenchSettings, fleet: Fleet) -> float:
    """Return the acknowledgements a second, when each connection sends its next attestation after the last one's."""
    lab, acknowledged = fleet.testnet.labs[0], list[str]()
    maker = StatementMaker(ENTRY_BYTES, lab.name)
    with closing(LoadClient.of(lab)) as client:

        async def send_until(end: float) -> None:
            while trio.current_time() < end:
                acknowledged.append(await client.submit(maker.batch(1)))

        await client.follow(await client.submit(maker.batch(1)))  # the first request loads modules
        begun = trio.current_time()
        async with trio.open_nursery() as senders:
            for _ in range(_CONNECTIONS):
                senders.start_soon(send_until, begun + setting.seconds)
    return len(acknowledged) / (trio.current_time() - begun)


async def _prove(setting: BenchSettings, fleet: Fleet) -> float:
    """Return an idle validator's CPU milliseconds for the proof of a random entry in a large block, with HTTP."""
    count, validator, gauges = setting.scaled(_PROVED_LOG), fleet.testnet.validators[0], Gauges(fleet)
    await fill(fleet, ENTRY_BYTES, count)
    with ExitStack() as stack:
        await Indexes([validator], stack).wait_for(count)
        client = stack.enter_context(closing(LoadClient.of(validator)))
        before = gauges.cpu()[validator.name]
        for index in random.Random(0).choices(range(count), k=_PROOFS):  # noqa: S311 - no secret
            await client.ask(f"/v1/bundles/{index}")
    return 1000 * (gauges.cpu()[validator.name] - before) / _PROOFS


def _compare_audits(setting: BenchSettings) -> list[Outcome]:
    installations, maker, mix = (setting.ours, setting.release), ReplicaMaker(), AttestationMix(AUTHOR)
    attestations = mix.list(setting.scaled(_AUDITED_LOG) // TRAINING_ATTESTATIONS)
    with create_replica(setting.scratch, maker) as store:
        for start in range(0, len(attestations), HEIGHT_ENTRIES):
            store.commit(maker.add_height(attestations[start : start + HEIGHT_ENTRIES]))
        store.commit([maker.publish()])
    words = ("audit", setting.scratch / "replica", "--policy", setting.scratch / "policy", "--json")

    def audit(installation: Installation) -> float:
        return run(installation, *words).cpu

    for installation in installations:
        run(installation, *words, "--ledger-only")  # compiles most of the bytecode
    ours, theirs = (partial(audit, installation) for installation in installations)
    return [Pairs(setting.in_turn(ours, theirs))]


TRIALS = (
    Trial(
        (Row("ledger-sustained", "attestations with current indexes, 4 validators", _RELEASE, "/s", at_least=2),),
        partial(_compare_networks, _sustain, has_explorer=True),
    ),
    Trial(
        (Row("ledger-singles", "single requests on 64 connections, 4 validators", _RELEASE, "/s", at_least=2.4),),
        partial(_compare_networks, _send_singles),
    ),
    Trial(
        (Row("ledger-proof", "a validator's CPU time for one proof", _RELEASE, "ms", at_most=0.2),),
        partial(_compare_networks, _prove),
    ),
    Trial(
        (Row("ledger-audit", "full audit of 30,000 attestations, CPU time", _RELEASE, "s", at_most=0.45),),
        _compare_audits,
    ),
)

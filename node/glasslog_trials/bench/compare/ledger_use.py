"""Benchmark sustained load, single requests, proofs and full audits, mostly against an earlier release."""

from __future__ import annotations

import random
import shutil
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from statistics import median

import trio

from glasslog.encoding.statement import decode_statement
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import TENSORS
from glasslog.search_index.shards import LARGE
from glasslog_store.store import Store
from glasslog_trials.bench.attestation_mix import TRAINING_ATTESTATIONS, AttestationMix
from glasslog_trials.bench.compare.network import ENTRY_BYTES, START_SECONDS, connected, create_network
from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import BenchSettings, Outcome, Pairs, Row, Trial
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.load_generator import Load, fill, measure
from glasslog_trials.bench.resource_usage import Gauges
from glasslog_trials.bench.sustained_load import Indexes, measure_sustained
from glasslog_trials.bench.synthetic_log import AUTHOR, HEIGHT_ENTRIES, ReplicaMaker, StatementMaker, create_replica
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet, Installation

_CONNECTIONS = 64
_READERS = 16
_PROVED_LOG, _PROOFS = 50_000, 200
_AUDITED_LOG = 30_000
_RELEASE = "the release"

type _Measure[T] = Callable[[BenchSettings, Fleet], Awaitable[T]]


def measure_network[T](
    take: _Measure[T], setting: BenchSettings, installation: Installation, *, has_explorer: bool = False
) -> T:
    """Take a measurement on a new network of four validators."""
    testnet = create_network(setting.scratch, 4, has_explorer=has_explorer)

    async def drive() -> T:
        async with connected(testnet, installation) as fleet:
            return await take(setting, fleet)

    figure = trio.run(drive)
    shutil.rmtree(testnet.folder)
    return figure


def _compare_networks(take: _Measure[float], setting: BenchSettings, *, has_explorer: bool = False) -> list[Outcome]:
    ours, theirs = (
        partial(measure_network, take, setting, installation, has_explorer=has_explorer)
        for installation in (setting.ours, setting.release)
    )
    return [Pairs(setting.in_turn(ours, theirs))]


async def _sustain(setting: BenchSettings, fleet: Fleet) -> float:
    """Measure a whole period of the explorer's index, which ends with the work of a large range."""
    result = await measure_sustained(fleet, setting.seconds, lambda _: None, least=setting.scaled(LARGE))
    return result.attestations_per_second


async def repeat_on_connections(send: Callable[[], Awaitable[None]], seconds: float) -> None:
    """Call ``send`` from many tasks for this long. Each task waits for its last call before it makes the next."""
    end = trio.current_time() + seconds

    async def repeat() -> None:
        while trio.current_time() < end:
            await send()

    async with trio.open_nursery() as senders:
        for _ in range(_CONNECTIONS):
            senders.start_soon(repeat)


async def send_singles(setting: BenchSettings, fleet: Fleet) -> float:
    """Return the single requests a second, with the clock running until the last one is published."""
    lab, acknowledged = fleet.testnet.labs[0], list[str]()
    maker = StatementMaker(ENTRY_BYTES, lab.name)
    with closing(LoadClient.of(lab)) as client:

        async def send() -> None:
            acknowledged.append(await client.submit(maker.batch(1)))

        await client.follow(await client.submit(maker.batch(1)))  # the first request loads modules
        begun = trio.current_time()
        await repeat_on_connections(send, setting.seconds)
        await client.follow(acknowledged[-1])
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


async def _vote_beside_readers(setting: BenchSettings, fleet: Fleet) -> tuple[int, int, float, float]:
    """Submit while clients fetch proofs without pause. Return the heights, views, proofs a second and p50."""
    count, validators, proofs = setting.scaled(_PROVED_LOG), fleet.testnet.validators, list[int]()
    await fill(fleet, ENTRY_BYTES, count)

    async def read(validator: TestnetNode) -> None:
        with closing(LoadClient.of(validator)) as client:
            while True:
                index = random.randrange(count)  # noqa: S311 - no secret
                if (await client.ask(f"/v1/bundles/{index}")).status == 200:
                    proofs.append(index)

    with closing(LoadClient.of(validators[0])) as client:
        before, begun = (await client.ask("/v1/status")).json(), trio.current_time()
        async with trio.open_nursery() as readers:
            for number in range(_READERS):
                readers.start_soon(read, validators[number % len(validators)])
            load = await measure(fleet, Load(ENTRY_BYTES, 20, setting.seconds), lambda _: None)
            readers.cancel_scope.cancel()
        rate = len(proofs) / (trio.current_time() - begun)
        await fleet.wait_for_size(count + load.published, START_SECONDS)
        after = (await client.ask("/v1/status")).json()
    return after["height"] - before["height"], after["view"] - before["view"], rate, load.p50_ms or 0


def _count_views(setting: BenchSettings) -> list[Outcome]:
    runs = [measure_network(_vote_beside_readers, setting, setting.ours) for _ in range(setting.pairs)]
    nullified = sum(views - heights for heights, views, _, _ in runs)
    rate, p50 = (median(figures[column] for figures in runs) for column in (2, 3))
    note = f"{nullified} views nullified in all runs; {rate:,.0f} proofs/s; p50 {p50:,.0f} ms"
    return [Pairs([(heights, views) for heights, views, _, _ in runs], note)]


def _compare_audits(setting: BenchSettings) -> list[Outcome]:
    installations, maker, mix = (setting.ours, setting.release), ReplicaMaker(), AttestationMix(AUTHOR)
    attestations = mix.list(setting.scaled(_AUDITED_LOG) // TRAINING_ATTESTATIONS)
    with create_replica(setting.scratch, maker) as store:
        _append(store, maker, attestations)
    words = ("audit", "--log", setting.scratch / "replica", "--policy", setting.scratch / "policy", "--json")

    def audit(installation: Installation) -> float:
        return run(installation, *words).cpu

    for installation in installations:
        run(installation, *words, "--log-only")  # compiles most of the bytecode
    ours, theirs = (partial(audit, installation) for installation in installations)
    return [Pairs(setting.in_turn(ours, theirs))]


def _resume_audits(setting: BenchSettings) -> list[Outcome]:
    """Compare a resumed audit after 1 % more attestations with a first audit of the same log."""
    maker, mix, scratch = ReplicaMaker(), AttestationMix(AUTHOR), setting.scratch
    trainings = setting.scaled(_AUDITED_LOG) // TRAINING_ATTESTATIONS
    words = ("audit", "--log", scratch / "replica", "--policy", scratch / "policy", "--state")
    with create_replica(scratch, maker) as store:
        _append(store, maker, mix.list(trainings))
        run(setting.ours, *words, scratch / "earlier.state")
        _append(store, maker, mix.list(max(1, trainings // 100)))

    def audit(*, resumes: bool) -> float:
        (state := scratch / "audit.state").unlink(missing_ok=True)
        if resumes:
            shutil.copy(scratch / "earlier.state", state)
        return run(setting.ours, *words, state).cpu

    return [Pairs(setting.in_turn(partial(audit, resumes=True), partial(audit, resumes=False)))]


async def _trace_model(setting: BenchSettings, fleet: Fleet) -> list[Outcome]:
    """Compare the lineage of the first model through the search index with that after a full audit."""
    lab, validators = fleet.testnet.labs[0], list(fleet.testnet.validators)
    attestations = AttestationMix(lab.name).list(setting.scaled(_AUDITED_LOG) // TRAINING_ATTESTATIONS)
    with ExitStack() as stack:
        client = stack.enter_context(closing(LoadClient.of(lab)))
        for start in range(0, len(attestations), HEIGHT_ENTRIES):
            await client.follow(await client.submit(b"".join(attestations[start : start + HEIGHT_ENTRIES])))
        await Indexes(validators, stack).wait_for(len(attestations))
    release = decode_statement(attestations[TRAINING_ATTESTATIONS - 1])
    root = read_subjects(release)[0].digest[TENSORS]
    assert isinstance(root, bytes), "the mix has binary digests"

    def trace(*options: str) -> float:
        place = ("--log", validators[0].config.data, "--policy", fleet.testnet.policy_path)
        return run(setting.ours, "model", "lineage", root.hex(), *place, *options).cpu

    await trio.to_thread.run_sync(trace)  # meanwhile the validators attest their index
    return [Pairs(await trio.to_thread.run_sync(setting.in_turn, partial(trace, "--indexed"), trace))]


def _append(store: Store, maker: ReplicaMaker, attestations: Sequence[bytes]) -> None:
    for start in range(0, len(attestations), HEIGHT_ENTRIES):
        store.commit(maker.add_height(attestations[start : start + HEIGHT_ENTRIES]))
    store.commit([maker.publish()])


TRIALS = (
    Trial(
        (Row("ledger-sustained", "varied load with current indexes, 4 validators", _RELEASE, "/s", at_least=3),),
        partial(_compare_networks, _sustain, has_explorer=True),
    ),
    Trial(
        (Row("ledger-singles", "single requests on 64 connections, 4 validators", _RELEASE, "/s", at_least=2.4),),
        partial(_compare_networks, send_singles),
    ),
    Trial(
        (Row("ledger-proof", "a validator's CPU time for one proof", _RELEASE, "ms", at_most=0.2),),
        partial(_compare_networks, _prove),
    ),
    Trial(
        (Row("ledger-readers", "heights while 16 clients fetch proofs", "views", "in a run", at_least=1),),
        _count_views,
    ),
    Trial(
        (Row("ledger-audit", "full audit of 30,000 attestations, CPU time", _RELEASE, "s", at_most=0.45),),
        _compare_audits,
    ),
    Trial(
        (Row("ledger-resume", "resumed audit after 1 % more entries, CPU time", "a first audit", "s", at_most=0.15),),
        _resume_audits,
    ),
    Trial(
        (Row("ledger-indexed", "a model's lineage through the index, CPU time", "a full audit", "s", at_most=0.25),),
        lambda setting: measure_network(_trace_model, setting, setting.ours, has_explorer=True),
    ),
)

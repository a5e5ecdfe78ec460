"""Benchmark single writes against a cluster of four etcd members on the same machine.

etcd tolerates only crashes and signs nothing, so it shows the least that replication costs here. Both systems are
driven over HTTP by the same client, and both sync every write to disk.
"""

from __future__ import annotations

import json
import secrets
import shutil
import tempfile
from base64 import b64encode
from collections.abc import Generator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median

import trio

from glasslog_host.errors import OperatingError
from glasslog_host.free_ports import find_free_ports
from glasslog_trials.bench.compare.ledger_use import measure_network, repeat_on_connections, send_singles
from glasslog_trials.bench.compare.network import ENTRY_BYTES, START_SECONDS
from glasslog_trials.bench.compare.process_cost import started
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
)
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.load_generator import Load, measure
from glasslog_trials.testnet_runner import Fleet

_MEMBERS = 4
_LIGHT_RATE = 100
_ETCD = "etcd"


@contextmanager
def _run_cluster(program: str, folder: Path) -> Generator[str]:
    """Start the members on loopback, and yield the first one's client address."""
    urls = [f"http://127.0.0.1:{port}" for port in find_free_ports(2 * _MEMBERS)]
    peers, clients = urls[:_MEMBERS], urls[_MEMBERS:]
    cluster = ",".join(f"member-{number}={url}" for number, url in enumerate(peers))
    with ExitStack() as stack:
        log = stack.enter_context((folder / "etcd.log").open("wb"))
        for number, (peer, client) in enumerate(zip(peers, clients, strict=True)):
            options = {
                "name": f"member-{number}",
                "data-dir": folder / str(number),
                "initial-cluster": cluster,
                "listen-peer-urls": peer,
                "initial-advertise-peer-urls": peer,
                "listen-client-urls": client,
                "advertise-client-urls": client,
            }
            command = [program, *(f"--{name}={value}" for name, value in options.items())]
            stack.enter_context(started(command, None, log, log))
        yield clients[0].removeprefix("http://")


async def _put(client: LoadClient) -> None:
    key, value = (b64encode(secrets.token_bytes(size)).decode() for size in (32, ENTRY_BYTES - 32))
    answer = await client.ask("/v3/kv/put", json.dumps({"key": key, "value": value}).encode())
    if answer.status != 200:
        raise OperatingError("BENCH-02", f"etcd answered {answer.body.decode(errors='replace')[:200]}")


async def _wait_for_leader(client: LoadClient) -> None:
    with trio.move_on_after(START_SECONDS):
        while True:
            with suppress(OperatingError):
                return await _put(client)
            await trio.sleep(0.2)
    raise OperatingError("BENCH-02", f"etcd accepted no write within {START_SECONDS:g} s")


async def _drive_etcd(address: str, seconds: float) -> tuple[float, float]:
    """Return etcd's writes a second on many connections, and its median milliseconds at the light rate."""
    latencies: list[float] = []
    with closing(LoadClient(address, None, START_SECONDS)) as client:

        async def put() -> None:
            sent = trio.current_time()
            await _put(client)
            latencies.append(trio.current_time() - sent)

        await _wait_for_leader(client)
        async with trio.open_nursery() as writers:
            begun = trio.current_time()
            for number in range(round(seconds * _LIGHT_RATE)):
                await trio.sleep_until(begun + number / _LIGHT_RATE)
                writers.start_soon(put)
        p50, begun = median(latencies), trio.current_time()
        latencies.clear()
        await repeat_on_connections(put, seconds)
    return len(latencies) / (trio.current_time() - begun), 1000 * p50


async def _drive_glasslog(setting: BenchSettings, fleet: Fleet) -> tuple[float, float]:
    light = await measure(fleet, Load(ENTRY_BYTES, _LIGHT_RATE, setting.seconds), lambda _: None)
    if light.p50_whole_ms is None:
        raise OperatingError("BENCH-03", "nothing was published during the measurement", "give more --seconds")
    return await send_singles(setting, fleet), light.p50_whole_ms


def _compare(setting: BenchSettings) -> list[Outcome]:
    program = shutil.which("etcd")
    if program is None:
        raise MissingPrerequisiteError("the program etcd is not on PATH")

    def measure_etcd() -> tuple[float, float]:
        with tempfile.TemporaryDirectory(dir=setting.scratch) as folder, _run_cluster(program, Path(folder)) as address:
            return trio.run(_drive_etcd, address, setting.seconds)

    pairs = setting.in_turn(partial(measure_network, _drive_glasslog, setting, setting.ours), measure_etcd)
    return [Pairs([(ours[number], theirs[number]) for ours, theirs in pairs]) for number in (0, 1)]


TRIALS = (
    Trial(
        (
            Row("etcd-singles", "single requests on 64 connections, 4 validators", _ETCD, "/s"),
            Row("etcd-p50", "p50 from request to published proof, 100/s", _ETCD, "ms"),
        ),
        _compare,
    ),
)

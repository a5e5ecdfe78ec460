"""Fuzz real processes over sockets: ``PYTHONPATH=tests python -m system.fuzz.live --seconds 600``.

Starts a testnet on loopback, and sends mutated input to a validator's HTTP and peer-to-peer listeners and to its
``serve-public``, all at once. Exits with 1 if a process ended, answered 500, or logged a bug.
"""

from __future__ import annotations

import argparse
import re
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

from glasslog_host.node_address import split_address
from glasslog_trials import testnet as testnets
from node.scitt_world import signed_statement
from support.command_line import COMMAND
from support.running_testnet import find_free_ports, run_testnet
from support.waiting import PATIENCE, wait_until
from system.fuzz import specimens
from system.fuzz.engines import mutate
from system.fuzz.targets.connection import RESPONSE_HEAD, TARGETS, format_post, format_request, list_seeds
from system.fuzz.targets.http import TOKEN

Address = tuple[str, int]
_CLIENTS = 2  # per HTTP server, so that one long poll does not pause the fuzzing
_PATHS = (
    "/",
    "/policy",
    "/index/head",
    "/tile/0/000.p/2",
    "/witnessed/checkpoint",
    "/dates/list",
    "/dates/2026-12-18",
    "/change/0",
    "/handover/0",
    "/.well-known/scitt-keys/AAAA",
    "/entries/4",
    "/entries/4/statement",
    "/entries/1.1?size=5",
    "/v1/consistency/2?size=5",
    "/v1/submissions/s/bundles/0",
    "/v1/status",
    "/v1/epoch",
)
_HANDSHAKE = b"\x13/multistream/1.0.0\n\x07/noise\n\x00\x20" + bytes(range(32)) + b"\x00\x40" + bytes(64)


@dataclass(frozen=True)
class Servers:
    """The running validator, the addresses of its HTTP servers by name, and their logs."""

    node: testnets.TestnetNode
    addresses: dict[str, Address]
    logs: tuple[Path, ...]

    def list_bugs(self) -> list[str]:
        lines = [line for path in self.logs for line in path.read_text().splitlines()]
        return [line for line in lines if re.search(r'"(bug: |BUG-)|Traceback|"level": "critical"', line)]


@contextmanager
def run_servers(folder: Path) -> Generator[Servers]:
    """Run a testnet, and ``serve-public`` beside its first validator. Nothing restarts a process that ends."""
    # Not the shared network: a validator gets a public listener, and fuzzed requests may change or stop it.
    with run_testnet(folder, _add_public_bind, labs=0) as made, (folder / "public.log").open("wb") as log:
        node = made.validators[0]
        public = split_address(node.config.http.public_bind or "")
        command = [*COMMAND, "node", "serve-public", "--node", str(node.config_path)]
        with subprocess.Popen(command, stderr=log) as process:
            try:
                wait_until(lambda: is_healthy(public))
                addresses = {"validator": split_address(node.config.http.bind), "serve-public": public}
                yield Servers(node, addresses, (node.folder / "node.log", folder / "public.log"))
            finally:
                process.terminate()


def _add_public_bind(made: testnets.Testnet) -> None:
    (port,) = find_free_ports(made, 1)
    line = f'public_bind = "127.0.0.1:{port}"'
    path = made.validators[0].config_path
    path.write_text(path.read_text().replace("[http]", f"[http]\n{line}"))


def exchange(address: Address, data: bytes) -> bytes:
    """Send these bytes, and return what the server sends until it closes."""
    answer = b""
    with suppress(ConnectionError), socket.create_connection(address, timeout=PATIENCE) as client:
        client.sendall(data)
        while part := client.recv(1 << 16):
            answer += part
    return answer


def is_healthy(address: Address) -> bool:
    return exchange(address, format_request("GET /health", "connection: close")).startswith(b"HTTP/1.1 200")


def _send(address: Address, data: bytes, rng: Random) -> list[str]:
    """Send one input in two pieces, sometimes reset the connection, and return the outcomes."""
    answer, cut = b"", rng.randrange(len(data) + 1)
    try:
        with socket.create_connection(address, timeout=10) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # uses up no ports
            client.sendall(data[:cut])
            client.sendall(data[cut:])
            if rng.random() < 0.05:
                return ["reset by the fuzzer"]
            client.shutdown(socket.SHUT_WR)
            while part := client.recv(1 << 16):
                answer += part
    except TimeoutError:
        return ["timed out"]
    except ConnectionRefusedError:
        return ["refused"]
    except OSError:
        pass  # the server closed first
    return [status.decode() for status, _ in RESPONSE_HEAD.findall(answer)] or ["closed"]


def _fuzz_one(address: Address, seeds: Sequence[bytes], token: bytes, rng: Random, deadline: float) -> Counter[str]:
    counts = Counter[str]()
    while time.monotonic() < deadline and not counts["refused"]:
        data = rng.choice(seeds)
        for _ in range(rng.choice((1, 1, 2, 4))):
            data = mutate(TARGETS[0], data, rng)
        outcomes = _send(address, data.replace(TOKEN.encode(), token), rng)
        counts.update(["connections", *outcomes])
        for status in {outcome for outcome in outcomes if outcome.startswith("5")}:
            if counts[status] <= 3:
                sys.stdout.write(f"{status} from port {address[1]} for {data[:300]!r}\n")
    return counts


def fuzz(servers: Servers, seconds: float, seed: int = 0) -> dict[str, Counter[str]]:
    """Fuzz every listener for so long, and return the count of each status or other outcome by listener."""
    requests = [*list_seeds(), *(format_request(f"GET {path}") for path in _PATHS)]
    requests.append(format_post("/entries", "application/cose", signed_statement(b"fuzz"), "prefer: wait=0"))
    requests.append(format_post("/v1/epoch/change", "application/cbor", specimens.statements()[0]))
    jobs = [(name, address, requests) for name, address in servers.addresses.items()] * _CLIENTS
    jobs.append(("peer-to-peer", split_address(servers.node.config.network.listen), [_HANDSHAKE]))
    token, deadline = servers.node.config.token_path.read_bytes().strip(), time.monotonic() + seconds
    totals = {name: Counter[str]() for name, _, _ in jobs}
    with ThreadPoolExecutor(len(jobs)) as pool:
        running = [
            (name, pool.submit(_fuzz_one, address, seeds, token, Random(f"{seed} {number}"), deadline))
            for number, (name, address, seeds) in enumerate(jobs)
        ]
    for name, future in running:
        totals[name] += future.result()
    return totals


def report(servers: Servers, totals: dict[str, Counter[str]]) -> bool:
    """Print the outcome of ``fuzz``, and return whether it found nothing."""
    for name, counts in totals.items():
        responses = sum(count for outcome, count in counts.items() if outcome.isdigit())
        histogram = ", ".join(f"{key}: {count}" for key, count in sorted(counts.items()) if key != "connections")
        sys.stdout.write(f"{name}: {counts['connections']} connections, {responses} HTTP responses ({histogram})\n")
    alive = {name: is_healthy(address) for name, address in servers.addresses.items()}
    bugs = servers.list_bugs()
    errors = {(name, key): count for name in totals for key, count in totals[name].items() if key.startswith("5")}
    sys.stdout.write("\n".join([f"5xx: {errors or 'none'}; bugs logged: {len(bugs)}; alive: {alive}", *bugs[:3], ""]))
    return (
        all(alive.values()) and not bugs and not any(counts["500"] or counts["refused"] for counts in totals.values())
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, run_servers(Path(folder) / "t") as servers:
        return 0 if report(servers, fuzz(servers, options.seconds, options.seed)) else 1


if __name__ == "__main__":
    raise SystemExit(main())

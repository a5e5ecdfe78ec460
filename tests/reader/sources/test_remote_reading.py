"""Remote readers keep their connections, fetch in parallel, and request each file once."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Generator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from threading import Event, Lock

import pytest

from glasslog.crypto.tiles import entries_path
from glasslog_host.http import http_prefetch
from glasslog_host.http.http_client import ConnectionPool
from glasslog_reader.sources import open_source
from support.audit_ledger import LAB, World, flip, write_tiles_folder
from support.command_line import run_cli
from support.waiting import PATIENCE, wait_until
from support.web_server import run_server

BUNDLES = 40


@dataclass
class Traffic:
    """What a server saw. ``round_trips`` is the longest chain of requests that each arrived after a response."""

    url: str = ""
    paths: list[str] = field(default_factory=list[str])
    connections: int = 0
    round_trips: int = 0
    active: int = 0
    refused: int = 0


@contextmanager
def serve(folder: Path, *, delay: float = 0.0, limit: int = 99, failing: str = "") -> Generator[Traffic]:
    """Serve a folder, also as a proxy. Requests beyond ``limit`` at once get 429, and the path ``failing`` gets 500."""
    seen, lock, has_refused = Traffic(), Lock(), Event()
    held = [entries_path(index) for index in range(2, 2 + limit)] if limit < BUNDLES else []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def setup(self) -> None:
            super().setup()
            with lock:
                seen.connections += 1

        def do_GET(self) -> None:
            name = self.path.removeprefix("http://log.example").lstrip("/")
            with lock:
                seen.paths.append(name)
                seen.active += 1
                depth, is_refused = seen.round_trips + 1, seen.active > limit
            if is_refused:
                has_refused.set()
            elif name in held:  # the first prefetches fill the limit, however slowly their threads start
                has_refused.wait(PATIENCE)
            time.sleep(0 if is_refused else delay)
            status = 429 if is_refused else 500 if name == failing else 200 if (folder / name).is_file() else 404
            body = (folder / name).read_bytes() if status == 200 else b""
            with lock:
                seen.active -= 1
                seen.refused += is_refused
                seen.round_trips = max(seen.round_trips, depth)
            with suppress(ConnectionError):
                self.wfile.write(f"HTTP/1.1 {status} X\r\ncontent-length: {len(body)}\r\n\r\n".encode() + body)

    with run_server(Handler) as seen.url:
        yield seen


@pytest.fixture(scope="module")
def mirror(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, world = tmp_path_factory.mktemp("mirror"), World()
    for _ in range(BUNDLES // 4):
        world.add_height(world.make_blocks(LAB, [1_020]))
    world.publish()
    write_tiles_folder(world, folder)
    (folder / "policy").write_bytes(world.policy.format())
    return folder


def audit(log: object, mirror: Path) -> tuple[object, ...]:
    status, out, _ = run_cli("audit", "--log", log, "--policy", mirror / "policy", "--json")
    report = json.loads(out)
    return status, report["verdict"], report["root"], report["findings"]


@pytest.mark.parametrize(
    "command", ["audit --log {log}", "log list --summary --log {log}", "log mirror sync {new} --log {log}"]
)
def test_each_file_is_requested_once_and_in_parallel(command: str, mirror: Path, tmp_path: Path) -> None:
    with serve(mirror, delay=0.07) as seen:
        words = command.format(log=seen.url, new=tmp_path / "new").split()
        assert run_cli(*words, "--policy", mirror / "policy")[0] == 0
    assert len(seen.paths) == len(set(seen.paths)) >= 2 * BUNDLES
    assert seen.connections <= http_prefetch.CONNECTIONS_MAX
    assert seen.round_trips < len(seen.paths) / 2


def test_connections_through_a_proxy_are_kept(mirror: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with serve(mirror) as seen:
        monkeypatch.setenv("http_proxy", seen.url)
        monkeypatch.setenv("no_proxy", "")
        assert audit("http://log.example", mirror) == audit(mirror, mirror)
    assert seen.connections <= http_prefetch.CONNECTIONS_MAX < len(seen.paths)


@pytest.mark.extended
def test_a_reader_adapts_to_a_limit_of_two_requests(mirror: Path) -> None:
    with serve(mirror, delay=0.02, limit=2) as seen:
        assert audit(seen.url, mirror) == audit(mirror, mirror)
    assert 0 < seen.refused <= BUNDLES


def test_a_failed_prefetch_of_an_unneeded_file_changes_no_verdict(mirror: Path) -> None:
    file = mirror / entries_path(3)
    original = file.read_bytes()
    file.write_bytes(flip(original, 0, 0x80))  # the audit stops here
    try:
        with serve(mirror, delay=0.02, failing=entries_path(BUNDLES - 2)) as seen:
            local = audit(mirror, mirror)
            assert audit(seen.url, mirror) == local
        assert local[0] != 0
    finally:
        file.write_bytes(original)
    with serve(mirror, failing=entries_path(2)) as seen, open_source(seen.url) as source:
        source.entries(0, 256)
        source.entries(1, 256)
        wait_until(lambda: entries_path(2) in seen.paths)
        assert source.entries(3, 256) == original


def test_the_cache_is_bounded(mirror: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_prefetch, "CACHED_BYTES_MAX", 8 * (mirror / entries_path(1)).stat().st_size)
    with serve(mirror) as seen, open_source(seen.url) as source:
        assert len(list(source.runs())) >= BUNDLES
        source.entries(0, 256)
    assert seen.paths.count(entries_path(0)) == 2


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_process_shares_no_connection(mirror: Path) -> None:
    with serve(mirror) as seen, closing(ConnectionPool(seen.url)) as pool:
        pool.ask("policy", size_max=1 << 20, headers={})
        if (child := os.fork()) == 0:
            try:
                pool.ask("policy", size_max=1 << 20, headers={})
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        pool.ask("policy", size_max=1 << 20, headers={})
    assert (len(seen.paths), seen.connections) == (3, 2)

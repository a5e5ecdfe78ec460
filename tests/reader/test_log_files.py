"""The log's files over HTTP as tlog-tiles wants them: what caches may keep, what is compressed, and for whom (P7)."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trio
from starlette.requests import Request

from glasslog.crypto.tiles import TilePath, entries_path, split_entries, tile_path
from glasslog_host.http.http_limits import read_body
from glasslog_node.api import public_routes
from glasslog_node.api.public_routes import EntryBundleCache, prefers_gzip
from glasslog_reader.sources.http_log import LogAddress
from node.api_world import Api, with_api
from node.author_world import Office
from node.store_world import statement
from support.waiting import PATIENCE


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


async def publish(api: Api, count: int) -> int:
    """Publish a height with so many entries."""
    body = b"".join(statement(number) for number in range(count))
    done = (await api.post(body, "application/cbor-seq")).json()
    await api.client.get(f"/v1/submissions/{done['submission']}", params={"wait": "sealed", "timeout": int(PATIENCE)})
    return api.publish()


# --- caches -------------------------------------------------------------------------------------------


def test_checkpoint_is_asked_about_each_time_and_sent_only_when_new(office: Office) -> None:
    async def work(api: Api) -> None:
        await publish(api, 3)
        first = await api.client.get("/checkpoint")
        assert (first.headers["content-type"], first.headers["cache-control"]) == (
            "text/plain; charset=utf-8",
            "no-cache",
        )
        known = {"if-none-match": f'"other", W/{first.headers["etag"]}'}
        again = await api.client.get("/checkpoint", headers=known)
        assert (again.status_code, again.content, again.headers["etag"]) == (304, b"", first.headers["etag"])
        await publish(api, 1)
        newer = await api.client.get("/checkpoint", headers=known)
        assert (newer.status_code, newer.content != first.content) == (200, True)

    with_api(office, work)


def test_tile_that_is_not_there_yet_is_kept_by_no_cache(office: Office) -> None:
    async def work(api: Api) -> None:
        size = await publish(api, 3)
        path = "/" + tile_path(0, 0, size + 1)
        assert (await api.client.get(path)).headers["cache-control"] == "no-store"
        await publish(api, 3)
        there = await api.client.get(path)
        assert (there.status_code, "immutable" in there.headers["cache-control"]) == (200, True)

    with_api(office, work)


@pytest.mark.parametrize("path", ["/checkpoint", "/tile/0/000.p/8", "/tile/entries/000.p/8"])
@pytest.mark.parametrize("coding", ["gzip", "identity"])
def test_head_is_get_without_its_body(office: Office, path: str, coding: str) -> None:
    async def work(api: Api) -> None:
        await publish(api, 5)
        whole = await api.client.get(path, headers={"accept-encoding": coding})
        head = f"HEAD {path} HTTP/1.1\r\nhost: n\r\naccept-encoding: {coding}\r\nconnection: close\r\n\r\n"
        answer, _, body = (await api.raw(head.encode())).decode().partition("\r\n\r\n")
        assert body == ""
        stated = dict(line.split(": ", 1) for line in answer.split("\r\n")[1:])
        names = ("content-length", "content-type", "etag", "cache-control")
        assert [stated[name] for name in names] == [whole.headers[name] for name in names]

    with_api(office, work)


# --- compression --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("header", "wanted"),
    [
        ("gzip", True),
        ("gzip, identity", True),
        ("br;q=1.0, GZIP ; q=0.5, *;q=0", True),
        ("*", True),
        ("x-gzip", True),
        ("", False),
        ("identity", False),
        ("br, zstd", False),
        ("gzip;q=0", False),
        ("gzip;q=0.000, *", False),
        ("*;q=0", False),
        ("gzip;q=0.5, identity", False),
        ("gzip;q=0.8, identity;q=0.3", True),
        ("gzip;q=2", False),
        ("gzip;q=nan", False),
        ("gzip;level=9", False),
    ],
)
def test_gzip_is_for_who_prefers_it(header: str, wanted: bool) -> None:
    assert prefers_gzip(header) is wanted


def test_only_entry_bundles_are_compressed_and_caches_know(office: Office) -> None:
    async def work(api: Api) -> None:
        await publish(api, 300)
        path = "/" + entries_path(0)
        packed = await api.client.get(path, headers={"accept-encoding": "gzip"})
        plain = await api.client.get(path, headers={"accept-encoding": "identity"})
        assert (packed.headers["content-encoding"], "content-encoding" in plain.headers) == ("gzip", False)
        assert packed.content == plain.content == api.log.tile(TilePath(None, 0, 256))
        assert int(packed.headers["content-length"]) < len(plain.content) / 2
        assert packed.headers["etag"] != plain.headers["etag"], "a strong tag names these very bytes"
        assert packed.headers["vary"] == plain.headers["vary"] == "accept-encoding"
        asked = {"accept-encoding": "gzip", "if-none-match": packed.headers["etag"]}
        unchanged = await api.client.get(path, headers=asked)
        assert (unchanged.status_code, unchanged.headers["vary"]) == (304, "accept-encoding")
        for other in ("/checkpoint", "/tile/0/000", "/tile/1/000.p/1"):
            assert "content-encoding" not in (await api.client.get(other, headers={"accept-encoding": "gzip"})).headers

    with_api(office, work)


def _asking(coding: str) -> Request:
    return Request({"type": "http", "headers": [(b"accept-encoding", coding.encode())]})


def test_bundle_is_compressed_once_and_nobody_waits_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    runs, begun, go_on, real = list[bytes](), threading.Event(), threading.Event(), public_routes.compress

    def slow(data: bytes) -> bytes:
        runs.append(data)
        begun.set()
        assert go_on.wait(PATIENCE)
        return real(data)

    monkeypatch.setattr(public_routes, "compress", slow)
    bundles, path, data = EntryBundleCache(), TilePath(None, 0, 256), b"entry " * 1000

    async def main() -> None:
        codings = list[str | None]()

        async def ask() -> None:
            codings.append((await bundles.answer(_asking("gzip"), path, data)).headers.get("content-encoding"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            await trio.to_thread.run_sync(begun.wait, 30)
            await ask()
            assert codings == [None]
            go_on.set()
        await ask()
        assert codings == [None, "gzip", "gzip"]

    trio.run(main)
    assert len(runs) == 1


def test_what_is_remembered_has_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(public_routes, "REMEMBERED_BYTES_MAX", 8192)
    bundles = EntryBundleCache()

    async def main() -> None:
        for index in range(30):
            data = b"".join(bytes([number * index % 251]) * 3 for number in range(1000))
            await bundles.answer(_asking("gzip"), TilePath(None, index, 256), data)

    trio.run(main)
    held = [one for one in bundles._cache.values() if one is not None]
    assert 0 < sum(map(len, held)) == bundles._bytes <= 8192


def test_our_reader_asks_for_gzip_and_gets_the_entries(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    codings = list[str]()

    def noted(response, *limits) -> bytes:
        codings.append(response.headers.get("content-encoding", ""))
        return read_body(response, *limits)

    monkeypatch.setattr("glasslog_host.http.http_client.read_body", noted)

    async def work(api: Api) -> None:
        size = await publish(api, 300)

        def read() -> bytes | None:
            with closing(LogAddress(str(api.client.base_url))) as log:
                return log.read(entries_path(0), size_max=1 << 24)

        bundle = await trio.to_thread.run_sync(read)
        assert bundle is not None
        assert codings == ["", "gzip"]
        assert split_entries(bundle) == [api.log.leaves[index] for index in range(min(size, 256))]

    with_api(office, work)

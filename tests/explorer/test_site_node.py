"""A node as a site: it serves what a mirror has, keeps the index, and states it once (P7, P14 to P16)."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from hashlib import sha256
from pathlib import Path

import httpx2
import psutil  # type: ignore[import-untyped]  # publishes no types
import pytest
import trio
from structlog.testing import capture_logs

from explorer.attested_log import COPIES, LISTED, list_files, make_indexed_world, state
from explorer.indexed_logs import bundles_of
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.ledger.membership import read_genesis
from glasslog.search_index.attested_index_lists import IndexHead, read_attested_tail
from glasslog_host.errors import StoreError
from glasslog_host.files.page_settings import find_network
from glasslog_node.api.app import public_app
from glasslog_node.config import NodeConfig, parse_config
from glasslog_node.operations.explorer_site import (
    ExplorerIndexUpdater,
    IndexIntervals,
    Site,
    check_site_files,
    open_site,
    site_routes,
)
from glasslog_node.repair.derived_files import DerivedDamageError
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_reader.mirror.explorer_site import SiteOptions
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources import open_source
from glasslog_store import Store
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.site.mirror_site_builder import attest_site
from glasslog_store.site.search_index import IndexState, check_index
from node.api_world import TOKEN, Api, with_api
from node.author_world import Office, until
from support.audit_ledger import LAB, make_statement
from support.stored_ledger import write_store
from support.waiting import PATIENCE
from system.lying_disk.faults import flip_text, write_at

CORS = "access-control-allow-origin"
QUICK = IndexIntervals(look=0.01, state=0.0, retry=0.01)


def configure(folder: Path) -> NodeConfig:
    table = {"name": "a", "network": {"listen": "127.0.0.1:1"}, "http": {"bind": "127.0.0.1:2"}}
    return parse_config({**table, "explorer": {"copies": "copies"}}, folder / "config.toml")


def has_read(site: Site, size: int) -> bool:
    head = site.read("index/head")
    return head is not None and IndexHead.parse(head).read == size


@pytest.mark.processes
def test_node_and_mirror_serve_equal_bytes(tmp_path: Path) -> None:
    world, config, mirror = make_indexed_world(), configure(tmp_path), tmp_path / "mirror"
    state(world, range(3))
    world.change(renew=["institute-1.example"])
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    (tmp_path / "copies").write_text(LISTED)
    with open_source(str(write_store(config.data, world))) as source:
        sync_mirror(source, mirror, None, lambda *_: None, site_options=SiteOptions(is_asked=True, copies=COPIES))
    files = list_files(mirror)
    del files[".mirror.lock"], files["index/4096/0/summary"]
    assert {"index.html", "policy", "handover/1", "change/1", "index/list/4096", "index/4096/0/63"} < files.keys()

    async def main(store: Store) -> None:
        site, before = open_site(config, store, world.founded), set(psutil.Process().children())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ExplorerIndexUpdater(store, config.data, site, None, QUICK).run)
            with trio.fail_after(PATIENCE):
                await until(lambda: has_read(site, len(world.leaves)))
            (child,) = set(psutil.Process().children()) - before
            assert child.nice() > psutil.Process().nice()
            nursery.cancel_scope.cancel()
        assert not child.is_running()
        transport = httpx2.ASGITransport(public_app(PublishedLog(store), site_routes(site)))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node", timeout=PATIENCE) as client:
            for path, data in {**files, "": files["index.html"]}.items():
                answer = await client.get(f"/{path}")
                assert (answer.content, answer.headers[CORS]) == (data, "*"), path
                assert answer.headers["x-content-type-options"] == "nosniff"
                is_kept = path.startswith(("tile/", "dates/2", "index/4096/", "index/list/"))
                assert ("immutable" in answer.headers["cache-control"]) == is_kept, path
            assert (answer.headers["content-encoding"], answer.headers["x-frame-options"]) == ("gzip", "DENY")
            plain = await client.get("/", headers={"accept-encoding": "identity"})
            assert (plain.content, plain.headers["content-type"]) == (answer.content, "text/html; charset=utf-8")
            assert (await client.get("/", headers={"if-none-match": answer.headers["etag"]})).status_code == 304
            for path in ("4096/0/summary", "4096/1/0", "%2e%2e/.mirror.lock", "%2e%2e/%2e%2e/copies", "4096", ""):
                assert (await client.get(f"/index/{path}")).status_code == 404

    with Store.open(config.data, readonly=True) as store:
        trio.run(main, store)


def test_list_of_copies_that_cannot_be_used_stops_no_node(tmp_path: Path) -> None:
    office = Office.new(tmp_path / "data")
    (tmp_path / "copies").write_text("a.example http://a.example")
    with capture_logs() as logged:
        site = open_site(configure(tmp_path), office.store, read_genesis(office.world.genesis)[0])
    assert [(line["log_level"], line["code"]) for line in logged] == [("error", "SITE-01")]
    network = find_network(site.front().page)
    assert network is not None
    assert network.copies == ()
    office.close()


def test_pages_may_read_refusals_but_nothing_of_private_routes(tmp_path: Path) -> None:
    async def work(api: Api) -> None:
        for path in ("/checkpoint", "/tile/0/900", "/tile/x", "/v1/entries/900", "/dates/2000-01-01", "/other"):
            answer = await api.client.get(path)
            assert (answer.status_code, answer.headers[CORS]) == (404, "*"), path
        for method in ("GET", "POST", "OPTIONS"):
            for path in ("/v1/status", "/ready", "/metrics", "/v1/submissions", "/v1/submissions/a/bundles/0"):
                for headers in ({}, {"authorization": f"Bearer {TOKEN}"}):
                    assert CORS not in (await api.client.request(method, path, headers=headers)).headers, path

    office = Office.new(tmp_path / "data")
    with_api(office, work)
    office.close()


class Validator:
    """An author that keeps and states the index; the test says when its entries become final."""

    def __init__(self, folder: Path) -> None:
        self.office = Office.new(folder / "data")
        self.site = Site(self.office.store, read_genesis(self.office.world.genesis)[0], (), folder / "data.site")
        self.count = 0

    @asynccontextmanager
    async def run(self, pace: IndexIntervals = QUICK) -> AsyncGenerator[ExplorerIndexUpdater]:
        office = self.office
        keeper = ExplorerIndexUpdater(office.store, office.path, self.site, office.author, pace)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keeper.run)
            yield keeper
            nursery.cancel_scope.cancel()

    async def grow(self, count: int) -> None:
        statements = [make_statement(self.count + number) for number in range(count)]
        self.count += count
        await self.office.author.submit(batch_of(statements, as_is=True), key=None)
        await self.publish()

    async def publish(self) -> None:
        while self.office.store.spool_depth().unfinal:
            await until(lambda: bool(self.office.store.unfinal_blocks()))
            self.office.finalize()
        self.office.publish()

    async def rest(self) -> None:
        """Return once the index has all that is published, and the keeper has looked at it again."""
        for _ in range(2):
            await self.grow(1)
            await until(lambda: has_read(self.site, self.office.store.published_size))
        await self.publish()

    def list_stated(self) -> list[bytes]:
        entries = [decode_leaf(leaf) for leaf in self.office.statements() if b"search-index" in leaf]
        return [entry.statement for entry in entries if isinstance(entry, StatementEntry)]

    def make_statement(self, size: int) -> bytes:
        indexed = IndexState(size, sha256(self.site.read(f"index/list/{size}") or b"").digest())
        return encode_statement(attest_site(indexed, self.site.front().page))


@pytest.mark.processes
def test_each_range_is_stated_once_and_not_too_often_and_a_fault_is_outlasted(tmp_path: Path) -> None:
    validator = Validator(tmp_path)

    async def play() -> None:
        async with validator.run():
            await validator.grow(10)
            await trio.sleep(10 * QUICK.look)
            assert not validator.site.folder.exists()
            await trio.Path(validator.site.folder).write_text("in the way")
            await validator.grow(4_100)
            await until(lambda: any("MIRROR-06" in line.get("reason", "") for line in logged))
            await trio.Path(validator.site.folder).unlink()
            await validator.rest()
        first = validator.make_statement(4096)
        assert validator.list_stated() == [first]
        async with validator.run(IndexIntervals(look=0.01, state=3_600)) as keeper:
            await validator.rest()
            assert validator.list_stated() == [first], "not again after a restart"
            await validator.grow(4_100)
            await validator.rest()
            second = validator.make_statement(8192)
            await validator.grow(4_100)
            await validator.rest()
            assert validator.list_stated() == [first, second], "not again so soon"
            keeper._silent_until = 0
            await until(lambda: keeper._attested != second)
            await validator.rest()
        assert validator.list_stated() == [first, second, validator.make_statement(12_288)]

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(validator.office.author.run)
                await play()
                nursery.cancel_scope.cancel()

    with capture_logs() as logged:
        trio.run(main)
    validator.office.close()


@pytest.mark.processes
def test_a_growing_log_is_indexed_as_soon_as_it_completes_a_range(tmp_path: Path) -> None:
    """The regular poll is an hour away, so the test times out unless the second range starts an update."""
    validator = Validator(tmp_path)

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(validator.office.author.run)
                await validator.grow(4_100)
                async with validator.run(IndexIntervals(look=3_600)):
                    await until(lambda: validator.site.read("index/list/4096") is not None)
                    await validator.grow(4_100)
                    await until(lambda: validator.site.read("index/list/8192") is not None)
                nursery.cancel_scope.cancel()

    trio.run(main)
    validator.office.close()
    assert sorted(path.name for path in (validator.site.folder / "index/4096").iterdir()) == ["0", "1"]


@pytest.mark.processes
def test_a_validator_attests_the_tail_that_grew_while_it_had_to_wait(tmp_path: Path) -> None:
    validator = Validator(tmp_path)

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(validator.office.author.run)
                async with validator.run(IndexIntervals(look=0.01, state=3_600)) as keeper:
                    await validator.grow(4_100)
                    await validator.rest()
                    await validator.grow(600)
                    await validator.rest()
                    assert not (validator.site.folder / "index/tail").exists()
                    first, keeper._silent_until = keeper._attested, 0
                    await until(lambda: keeper._attested != first)
                    await validator.rest()
                nursery.cancel_scope.cancel()

    trio.run(main)
    leaves = list(validator.office.store.leaves(0, validator.office.store.published_size))
    validator.office.close()
    tails = [tail.span.end for index, leaf in enumerate(leaves) if (tail := read_attested_tail(index, leaf))]
    assert tails == [4_096 + 512]
    assert not check_index(validator.site.folder, len(leaves), bundles_of(leaves)).false_statements


@pytest.mark.processes
def test_no_index_is_attested_from_a_damaged_entry_and_a_wrong_file_is_not_served(tmp_path: Path) -> None:
    validator = Validator(tmp_path)
    store, config = validator.office.store, configure(tmp_path)

    async def play() -> None:
        await validator.grow(4_100)
        leaf, reported = store.entry(2_000) or b"", trio.Event()
        flip_text(tmp_path / "data/data.mdb", leaf)
        async with validator.run() as keeper:
            keeper.report_damage = reported.set
            await reported.wait()
        assert (store.spool_depth().unfinal, validator.site.read("index/head")) == (0, None)

        flip_text(tmp_path / "data/data.mdb", bytes([leaf[0] ^ 4]) + leaf[1:])  # it is right again
        async with validator.run():
            await validator.rest()
        assert validator.list_stated() == [validator.make_statement(4096)]
        await check_site_files(config)
        store.damage.take()
        for path in ("index/4096/0/5", "index/4096/0/names-v1-0", "index/list/4096", "index/head"):
            right = validator.site.read(path)
            write_at(validator.site.folder / path, len(right) // 2, bytes([right[len(right) // 2] ^ 1]))
            with pytest.raises(StoreError, match="DISK-04"):
                validator.site.read(path)
            assert len(store.damage.take()) == 1, "a scrub must follow"
            write_at(validator.site.folder / path, 0, right)

        write_at(validator.site.folder / "index/4096/0/5", 300, b"wrong")
        with pytest.raises(DerivedDamageError, match="index/4096/0/5 is wrong"):
            await check_site_files(config)

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(validator.office.author.run)
                await play()
                nursery.cancel_scope.cancel()

    trio.run(main)
    validator.office.close()

"""``deploy/nginx-mirror.conf`` on a real nginx, where one is installed: a mirror served as a node serves (P7)."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2
import pytest

from glasslog.crypto.tiles import entries_path, tile_path
from glasslog_node.api.public_routes import IMMUTABLE
from support.paths import ROOT
from support.ports import free_ports
from support.small_log import SmallLog, make_checkpoint, make_validators
from support.waiting import PATIENCE, wait_until

CONF = ROOT / "deploy" / "nginx-mirror.conf"
NGINX = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
SIZE = 700
OCTETS = "application/octet-stream"
SITE = {
    "index.html": ("text/html; charset=utf-8", "no-cache"),
    "policy": ("text/plain; charset=utf-8", "no-cache"),
    "handover/1": ("application/cbor", "no-cache"),
    "index/head": (OCTETS, "no-cache"),
    **dict.fromkeys(["index/list/4096", "index/4096/0/63", "index/65536/1/0"], (OCTETS, IMMUTABLE["cache-control"])),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx2.Client]:
    if NGINX is None:
        pytest.skip("no nginx is installed")
    folder = tmp_path_factory.mktemp("nginx")
    mirror = folder / "mirror"
    log = SmallLog()
    log.append([f"entry {number}, which is much like every other".encode() for number in range(SIZE)])
    for name in ("checkpoint", "witnessed/checkpoint"):
        log.files[name] = make_checkpoint(log.checkpoint, make_validators(3))
    log.files |= {".mirror.lock": b"", "tile/0/001.partial": b"half"}
    log.files |= dict.fromkeys([*SITE, "index/4096/0/summary", "index/.unfinished/0"], b"what is served" * 50)
    for name, data in log.files.items():
        (mirror / name).parent.mkdir(parents=True, exist_ok=True)
        (mirror / name).write_bytes(data)
    with serve_by_nginx(mirror, folder) as url, httpx2.Client(base_url=url, timeout=PATIENCE) as client:
        yield client


@contextmanager
def serve_by_nginx(mirror: Path, folder: Path, further: str = "") -> Generator[str]:
    """Serve a mirror by the project's configuration, but for address, folder and TLS; gives the URL.

    ``further`` is more configuration, in which ``MIRROR`` stands for that address.
    """
    assert NGINX is not None
    address = f"127.0.0.1:{free_ports(1)[0]}"
    served = re.sub(r"(?m)^ *(?:ssl_|listen \[).*\n", "", CONF.read_text())
    for ours, here in (("listen 443 ssl", f"listen {address}"), ("root /mnt/mirror", f"root {mirror}")):
        assert ours in served
        served = served.replace(ours, here)
    (folder / "mirror.conf").write_text(served + further.replace("MIRROR", address))
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temporary = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    (folder / "nginx.conf").write_text(
        f"daemon off; pid {folder}/pid; worker_processes 1; user root;\nerror_log {folder}/error.log;\n"
        f"events {{}}\nhttp {{ {temporary} include {folder}/mirror.conf; }}\n"
    )
    process = subprocess.Popen([NGINX, "-p", str(folder), "-c", str(folder / "nginx.conf")])
    try:
        wait_until(lambda: process.poll() is not None or answers(f"http://{address}"))
        assert process.poll() is None
        yield f"http://{address}"
    finally:
        process.terminate()
        process.wait(PATIENCE)


def answers(url: str) -> bool:
    try:
        httpx2.get(url, timeout=PATIENCE)
    except httpx2.ConnectError:
        return False
    return True


@pytest.mark.parametrize("name", ["checkpoint", "witnessed/checkpoint"])
def test_checkpoint_is_asked_about_each_time(site: httpx2.Client, name: str) -> None:
    answer = site.get(name)
    assert answer.headers["content-type"] == "text/plain; charset=utf-8"
    assert answer.headers["cache-control"] == "no-cache"
    assert site.get(name, headers={"if-none-match": answer.headers["etag"]}).status_code == 304


@pytest.mark.parametrize("name", [tile_path(0, 0), tile_path(0, 2, SIZE - 512), tile_path(1, 0, 2), entries_path(1)])
def test_tiles_are_immutable_under_both_prefixes(site: httpx2.Client, name: str) -> None:
    answer = site.get(name)
    assert answer.headers["content-type"] == "application/octet-stream"
    assert "immutable" in answer.headers["cache-control"]
    assert site.get(f"witnessed/{name}").content == answer.content


def test_only_entry_bundles_are_compressed(site: httpx2.Client) -> None:
    packed = site.get(entries_path(0), headers={"accept-encoding": "gzip"})
    plain = site.get(entries_path(0), headers={"accept-encoding": "identity"})
    assert (packed.headers["content-encoding"], packed.headers["vary"]) == ("gzip", "Accept-Encoding")
    assert "content-encoding" not in plain.headers
    assert packed.content == plain.content
    assert "content-encoding" not in site.get(tile_path(0, 0), headers={"accept-encoding": "gzip"}).headers


@pytest.mark.parametrize("name", [*SITE, ""])
def test_explorer_is_served_to_any_page_and_inside_none(site: httpx2.Client, name: str) -> None:
    answer = site.get(name)
    assert answer.content == b"what is served" * 50
    assert (answer.headers["content-type"], answer.headers["cache-control"]) == SITE[name or "index.html"]
    assert (answer.headers["access-control-allow-origin"], answer.headers["x-content-type-options"]) == ("*", "nosniff")
    assert answer.headers["content-security-policy"] == "frame-ancestors 'none'"


@pytest.mark.parametrize("name", ["tile/0/003", "witnessed/tile/0/003", "index/4096/1/0", "handover/2", "other"])
def test_pages_may_read_that_a_file_is_missing_and_no_cache_keeps_that(site: httpx2.Client, name: str) -> None:
    answer = site.get(name)
    assert answer.status_code == 404
    assert (answer.headers["access-control-allow-origin"], answer.headers["cache-control"]) == ("*", "no-store")


@pytest.mark.parametrize(
    "name",
    [".mirror.lock", "tile/0/001.partial", "../nginx.conf", "index/", "index/4096/0/summary", "index/.unfinished/0"],
)
def test_nothing_else_is_served(site: httpx2.Client, name: str) -> None:
    assert site.get(name).status_code in (400, 403, 404)

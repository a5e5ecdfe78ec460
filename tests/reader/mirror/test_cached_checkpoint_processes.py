"""Behind an nginx that caches checkpoints for ten minutes, every `verify` of a busy log's mirror gets a verdict."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import httpx2
import pytest

from glasslog.search_index.shards import SMALL
from glasslog_lab.client import Client
from reader.mirror.test_served import NGINX, serve_by_nginx
from support.audit_ledger import make_statement
from support.command_line import run_cli
from support.ports import free_ports
from support.published_models import save_model
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]

# Each /KIND/NUMBER/ is a cache of its own, like the sites of a CDN. The kind `all` also keeps the other changing files.
CACHES = """
proxy_cache_path {folder}/cache keys_zone=caches:8m;
server {{
    listen {address};
    proxy_ignore_headers Cache-Control;
    proxy_cache_key $request_uri;
    proxy_cache_valid 200 10m;
    access_log off;
    rewrite ^/all/[0-9]+/(.*)$ /cached/$1 last;
    rewrite ^/checkpoint/[0-9]+/checkpoint$ /cached/checkpoint last;
    rewrite ^/checkpoint/[0-9]+/(.*)$ /$1 last;
    location /cached/ {{ proxy_cache caches; proxy_pass http://MIRROR/; }}
    location / {{ proxy_pass http://MIRROR/; }}
}}
"""


@contextmanager
def run_under_load(log):
    """Run the node while entries trickle in, and yield a function that logs so many more at once."""
    numbers, is_done = itertools.count(), Event()

    def submit(count):
        with Client(str(log.config)) as client:
            client.submit_encoded([make_statement(next(numbers)) for _ in range(count)], wait=True, as_is=True)

    def trickle():
        while not is_done.wait(0.3):
            submit(3)

    with log.start("node", "run", "--node", log.config) as node, ThreadPoolExecutor() as threads:
        threads.submit(node.stdout.read)
        try:
            log.run("node", "status", "--wait")
            load = threads.submit(trickle)
            yield submit
            is_done.set()
            load.result()
        finally:
            is_done.set()
            node.terminate()


@pytest.mark.skipif(NGINX is None, reason="no nginx is installed")
@pytest.mark.parametrize("exports", [7, pytest.param(240, marks=pytest.mark.soak)])
def test_every_verify_gets_a_verdict_behind_a_cache(tmp_path, exports):
    log, site, address = init_log(tmp_path), tmp_path / "site", f"127.0.0.1:{free_ports(1)[0]}"
    allowlist = tmp_path / "allowlist.toml"
    allowlist.write_text(f'[[allow]]\npinned_by = ["{OPERATOR}"]\n')
    model = save_model(tmp_path / "model", "model")
    caches, sizes, statuses = [], [], {}

    def verify(cache):
        state = {"XDG_STATE_HOME": str(tmp_path / "readers" / cache)}  # a reader refuses to go back to an older log
        words = ["--allowlist", allowlist, "--log", f"http://{address}/{cache}", "--policy", log.policy]
        done = run_cli("verify", model, *words, env=state)
        statuses[cache, len(sizes)] = done.returncode, done.returncode and done.stdout + done.stderr

    def read_size(cache):
        return int(httpx2.get(f"http://{address}/{cache}/checkpoint", timeout=PATIENCE).text.splitlines()[1])

    configuration = CACHES.format(folder=tmp_path, address=address)
    with run_under_load(log) as submit, serve_by_nginx(site, tmp_path, configuration):
        log.run("pin", model, "--source", "https://models.example/model", "--no-fingerprint")
        for number in range(exports):
            submit(SMALL if number % 7 in (1, 4) else 1)
            log.run("log", "mirror", "export", site, "--site")
            caches += [f"{kind}/{number}" for kind in ("checkpoint", "all")]
            sizes.append(read_size(caches[-1]))
            for cache in {*caches[-2:], caches[len(caches) // 2 - 1], caches[max(0, len(caches) - 6)]}:
                verify(cache)
        for cache in caches:
            verify(cache)
        assert read_size(caches[-5]) == sizes[-3] < sizes[-1]  # the caches did serve earlier checkpoints

    assert {key: said for key, (status, said) in statuses.items() if status} == {}
    assert (site / "index/list" / str(2 * SMALL)).exists()
    assert not (site / "tile/entries/000.p").exists()

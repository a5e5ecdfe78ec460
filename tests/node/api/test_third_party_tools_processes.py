"""A running network, and copies of its log on stock web servers, to people who have C2SP's tools and none of ours."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest

from glasslog.audit.tile_check import TrustedTiles
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import entries_path, split_entries, tile_path
from glasslog.trust.policy import Policy
from glasslog_trials import testnet as testnets
from reader.mirror.test_served import NGINX, serve_by_nginx
from support.aics_oracle import install_oracle
from support.command_line import run_cli
from support.paths import TESTS
from support.running_testnet import run_testnet
from support.waiting import PATIENCE, wait_until
from support.web_server import serve_folder

AUDIT = """
import sys
from urllib.request import urlopen
from aics_tlog import HttpTileReader, audit_tiles, parse_checkpoint, parse_note
for url in sys.argv[1:]:
    head = parse_checkpoint(parse_note(urlopen(url + "/checkpoint").read()).text)
    print(url, audit_tiles(HttpTileReader([url + "/"]), head.size, head.root).size)
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testnets.Testnet]:
    # Not the shared network: the test adds a witness to a validator's configuration.
    with run_testnet(tmp_path_factory.mktemp("strangers") / "t") as made:
        yield made


def glasslog(*arguments: object) -> str:
    done = run_cli(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def submit(network: testnets.Testnet, folder: Path, name: str, count: int) -> int:
    """Publish attestations, and return the log's size once the first validator, which may lag, has them too."""
    stated = [
        {
            "_type": "https://in-toto.io/Statement/v1",
            "subject": [{"name": f"{name}-{number}", "digest": {"sha256": f"{number:064x}"}}],
            "predicateType": "https://example.com/note/v1",
            "predicate": {"number": number},
        }
        for number in range(count)
    ]
    (folder / name).write_text(json.dumps(stated))
    receipt = json.loads(
        glasslog("log", "submit", folder / name, "--wait", "--json", "--node", network.labs[0].config_path)
    )
    url = f"http://{network.validators[0].config.http.bind}"
    wait_until(lambda: published(url).size >= receipt["checkpoint"])
    return published(url).size


def read(url: str) -> bytes:
    with urlopen(url, timeout=PATIENCE) as answer:
        return bytes(answer.read())


def published(url: str) -> Checkpoint:
    return Checkpoint.parse(Note.parse(read(f"{url}/checkpoint")).text)


@contextmanager
def witness(folder: Path, policy: Path) -> Generator[Path]:
    """A stranger's witness of this log; gives the configuration that names it."""
    bft = Policy.parse(policy.read_bytes()).bft()
    keys = [cosigner.log.format() for cosigner in bft.cosigners]
    command = [sys.executable, "-m", "support.independent_witness", str(folder / "witness"), "w.example", bft.origin]
    process = subprocess.Popen([*command, *keys], stdout=subprocess.PIPE, cwd=TESTS)
    try:
        assert process.stdout is not None
        entry = json.loads(process.stdout.readline())
        config = folder / "witnesses.toml"
        config.write_text(
            f'[witnessing.witnesses."w.example"]\nurl = "{entry["url"]}"\nkeys = {json.dumps(entry["keys"])}\n'
        )
        yield config
    finally:
        process.kill()
        process.communicate()


def test_log_passes_a_stranger_s_audit_wherever_it_is_served(
    network: testnets.Testnet, tmp_path: Path, pytestconfig: pytest.Config
) -> None:
    oracle = install_oracle(pytestconfig)
    node = network.validators[0]
    url = f"http://{node.config.http.bind}"
    sizes = [submit(network, tmp_path, f"s{count}", count) for count in (3, 300, 260)]
    with ExitStack() as stack:
        # Witnessed beside the node, by its own configuration.
        config = stack.enter_context(witness(tmp_path, network.policy_path))
        with node.config_path.open("a") as file:
            file.write(config.read_text())
        glasslog("log", "witness", "feed", "--once", "--config", node.config_path)
        # Mirrored from the node, witnessed beside the mirror too.
        mirror = tmp_path / "mirror"
        glasslog("log", "mirror", "sync", "--log", url, mirror, "--policy", network.policy_path)
        glasslog("log", "witness", "feed", "--once", "--config", config, "--log", mirror, "-o", mirror / "witnessed")
        plain = stack.enter_context(serve_folder(mirror))
        urls = [url, f"{url}/witnessed", plain, f"{plain}/witnessed"]
        if NGINX is not None:
            served = stack.enter_context(serve_by_nginx(mirror, tmp_path))
            urls += [served, f"{served}/witnessed"]
        done = subprocess.run(
            [oracle, "-c", AUDIT, *urls], capture_output=True, text=True, timeout=PATIENCE, check=False
        )
        assert done.stdout.splitlines() == [f"{one} {sizes[-1]}" for one in urls], done.stderr
        # Whoever asks for the witness's word besides the quorum's gets it, by a stranger's reading of the policy.
        demanding = tmp_path / "policy"
        demanding.write_text(glasslog("log", "witness", "policy", "--policy", network.policy_path, "--config", config))
        assert "WITNESSED" in glasslog("log", "witness", "check", "--log", url, "--policy", demanding)
        (tmp_path / "note").write_bytes(read(f"{url}/witnessed/checkpoint"))
        command = [sys.executable, str(TESTS / "support/independent_policy.py"), str(demanding), str(tmp_path / "note")]
        judged = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert (judged.returncode, "w.example/06" in judged.stdout) == (0, True), judged.stdout + judged.stderr
    check_every_published_size(url, sizes)


def check_every_published_size(url: str, sizes: list[int]) -> None:
    """Partial tiles and bundles of each size that had a checkpoint, also where they are full by now."""
    head = published(url)
    whole = TrustedTiles(head.size, head.root, lambda *tile: read(f"{url}/{tile_path(*tile)}"))
    for size in sizes:
        TrustedTiles(size, whole.prefix(size).root(), lambda *tile: read(f"{url}/{tile_path(*tile)}"))
        last = read(f"{url}/{entries_path(size // 256, size % 256)}")
        assert len(split_entries(last)) == size % 256

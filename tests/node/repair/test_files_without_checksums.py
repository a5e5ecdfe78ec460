"""The explorer's index gets its checksums once, and no unverified file gets one (storage.md, S27)."""

import subprocess
import sys

import pytest

from glasslog.search_index.attested_index_lists import HEAD_PATH
from glasslog_host.files.checked_folder import CHECKSUMS, MARKER, CheckedFolder
from support.audit_ledger import LAB, World
from support.stored_ledger import write_store

pytestmark = pytest.mark.extended


def run_indexer(data, site):
    command = [sys.executable, "-m", "glasslog_node.operations.explorer_indexer", data, site]
    return subprocess.run(command, input=b"\n", stdout=subprocess.PIPE, check=True).stdout


def read_files(folder):
    return {name: folder.read(name, 1 << 24) for name in folder.list_content()}


@pytest.mark.parametrize("checksums", ["complete", "missing", "stale"])
def test_an_unmarked_index_is_kept_only_if_every_file_matches_its_checksum(tmp_path, checksums):
    world = World()
    world.add_height(world.make_blocks(LAB, (2_100, 2_100)))
    world.publish()
    data, site = write_store(tmp_path / "data", world), CheckedFolder(tmp_path / "data.site")
    printed = run_indexer(data, site.path)
    files = read_files(site)
    shard = site.path / next(name for name in files if name.endswith("/0"))
    written = shard.stat().st_mtime_ns

    (site.path / MARKER).unlink()
    if checksums == "missing":
        for path in site.path.rglob(CHECKSUMS):
            path.unlink()
        shard.write_bytes(b"damaged")
    if checksums == "stale":
        (site.path / HEAD_PATH).write_bytes(b"replaced")

    assert run_indexer(data, site.path) == printed
    assert site.is_marked()
    assert read_files(site) == files
    assert all(files.values())
    assert (shard.stat().st_mtime_ns == written) == (checksums == "complete")

"""Reading a copy writes nothing into it, and reading a node's store is protected from the node's commits (S1)."""

import shutil
import subprocess
import sys
from contextlib import closing

import lmdb.verify
import pytest

from glasslog_host.errors import StoreError
from glasslog_reader.sources.lmdb_store import ReplicaFolder
from glasslog_store import Store
from glasslog_store.backup import backup_replica, count_waiting, open_replica, stage_copy
from glasslog_store.lmdb_environment import DATA_FILE, LOCK_FILE, open_environment
from glasslog_store.search_index import SearchIndex
from node.store_world import World
from store.test_commit import new_store

OPEN = """
import sys
from pathlib import Path
from glasslog_host.errors import StoreError
from glasslog_store import Store
from glasslog_store.search_index import SearchIndex
path = Path(sys.argv[1])
for expression in sys.argv[2:]:
    try:
        eval(expression).close()
        print("opened")
    except StoreError as error:
        print(error.code)
"""
COMMIT = """
import lmdb, sys
env = lmdb.open(sys.argv[1], map_size=1 << 32, max_dbs=30, sync=False)
spool = env.open_db(b"spool")
for number in range(int(sys.argv[2])):
    with env.begin(write=True) as txn:
        txn.put(b"y", bytes(900_000 + number), db=spool)
"""
UNSHARE = ("unshare", "--map-root-user", "--mount")


@pytest.fixture
def path(tmp_path):
    new_store(tmp_path / "store", World()).close()
    return tmp_path / "store"


def open_elsewhere(path, *expressions, prefix=()):
    """Open a store in another process; return "opened" or an error code for each way of opening it."""
    command = [*prefix, sys.executable, "-c", OPEN, path, *expressions]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.split()


def commit_elsewhere(path, count):
    subprocess.run([sys.executable, "-c", COMMIT, path, str(count)], check=True)


def describe_files(folder):
    files = {each.name: (each.read_bytes(), each.stat().st_mtime_ns) for each in folder.iterdir()}
    return files, folder.stat().st_mtime_ns


@pytest.mark.parametrize("kind", ["backup", "copied folder"])
def test_reading_a_copy_writes_nothing_into_it(path, tmp_path, kind):
    copy = tmp_path / "copy"
    if kind == "backup":
        with Store.open(path) as store:
            backup_replica(store, copy)
    else:
        shutil.copytree(path, copy)
    before = describe_files(copy)
    ReplicaFolder.open(copy).close()
    ReplicaFolder.open(copy, is_proven=True).close()
    count_waiting(copy)
    with stage_copy(copy, tmp_path / "restored", "v1"):
        pass
    assert describe_files(copy) == before


def test_no_node_opens_a_copy_while_it_is_read(path, tmp_path):
    copy = shutil.copytree(path, tmp_path / "copy")
    with closing(ReplicaFolder.open(copy)):
        assert open_elsewhere(copy, "Store.open(path)", "Store.open(path, readonly=True)") == ["STORE-08", "opened"]
    Store.open(copy).close()


def test_a_node_starts_while_its_store_is_read_and_leaves_the_readers_snapshot_alone(path):
    (path / LOCK_FILE).unlink()  # as after a restore
    with closing(open_replica(path).environment) as environment, environment.read() as txn:
        before = [(bytes(key), bytes(value)) for key, value in txn.cursor(environment.db.meta)]
        assert open_elsewhere(path, "Store.open(path)") == ["opened"]
        commit_elsewhere(path, 5)
        assert [(bytes(key), bytes(value)) for key, value in txn.cursor(environment.db.meta)] == before
        assert "no active readers" not in environment.env.readers()


def test_a_read_only_mount_is_read_only_while_no_node_can_write_it(path, tmp_path):
    if not shutil.which("unshare") or subprocess.run([*UNSHARE, "true"], check=False).returncode:
        pytest.skip("this system has no user namespaces")
    script = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"'
    mounted = (*UNSHARE, "sh", "-c", script, tmp_path)
    SearchIndex(tmp_path / "store.index").close()
    once, following = "Store.open(path, readonly=True)", "Store.open(path, readonly=True, follows=True)"
    assert open_elsewhere(path, once, following, prefix=mounted) == ["opened", "STORE-16"]
    index = "SearchIndex(path.with_suffix('.index'), readonly=True)"
    with Store.open(path):
        assert open_elsewhere(path, once, following, index, prefix=mounted) == ["STORE-16"] * 3


def commit_before(monkeypatch, step, path, count):
    """Let another process commit just before the first call of a step of the page validation."""
    original = getattr(lmdb.verify._Verifier, step)

    def preempted(verifier, *arguments, **keywords):
        monkeypatch.setattr(lmdb.verify._Verifier, step, original)
        commit_elsewhere(path, count)
        return original(verifier, *arguments, **keywords)

    monkeypatch.setattr(lmdb.verify._Verifier, step, preempted)


def test_a_short_store_is_not_called_truncated_because_its_node_commits(path, monkeypatch):
    with closing(open_environment(path)) as environment:
        env = environment.env
        for size in range(400_000, 800_000, 20_000):
            with env.begin(write=True) as txn:  # LMDB never writes these pages
                txn.put(b"x", bytes(size), db=environment.db.spool)
                txn.delete(b"x", db=environment.db.spool)
            if (path / DATA_FILE).stat().st_size < (env.info()["last_pgno"] + 1) * env.stat()["psize"]:
                break
        else:
            pytest.fail("the file did not become short")
    commit_before(monkeypatch, "detect_engine", path, 1)
    open_environment(path, readonly=True).close()


def test_a_store_is_not_called_forged_because_its_node_reuses_pages(path, monkeypatch):
    commit_elsewhere(path, 1)
    commit_before(monkeypatch, "_verify_tree", path, 6)
    open_replica(path).environment.close()


def test_damage_is_found_although_the_node_commits(path, monkeypatch):
    with closing(open_environment(path)) as environment, environment.env.begin(write=True) as txn:
        txn.put(b"large", b"MARKER" * 2_000, db=environment.db.evidence)
    data = (path / DATA_FILE).read_bytes()
    with (path / DATA_FILE).open("r+b") as file:
        file.seek(data.index(b"MARKER") - 16)  # the header of the value's page
        file.write(bytes(16))
    commit_before(monkeypatch, "_verify_tree", path, 1)
    with pytest.raises(StoreError, match=r"^STORE-03 "):
        open_replica(path)

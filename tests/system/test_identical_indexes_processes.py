"""A node's indexes have the same bytes with the native extension and without it.

One store grows by varied attestations, and the indexers of both follow it at the same time. The environment
variable GLASSLOG_INDEXED_ATTESTATIONS sets their number; a large range needs 65,536. With `-s`, the test prints what
it compared.
"""

import os
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from hashlib import sha256
from itertools import chain, islice

import lmdb

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.search_index.name_lists import list_name_paths
from glasslog.search_index.shards import cut_ranges, cut_tail
from glasslog_host.files.checked_folder import CHECKSUMS
from glasslog_host.native_extension import SWITCH, derive_lookup_keys
from glasslog_store.site.index_steps import choose_steps
from glasslog_trials.bench.synthetic_log import AUTHOR, ReplicaMaker, create_replica
from glasslog_trials.bench.varied_attestations import VariedAttestations
from support.native_switch import has_loaded_kernel, needs_kernel, needs_proc

pytestmark = [needs_kernel, needs_proc]

ATTESTATIONS = int(os.environ.get("GLASSLOG_INDEXED_ATTESTATIONS", "13000"))
HEIGHT_ATTESTATIONS = 4_500  # a little more than a small range, so that the tail ranges differ in length
EXPLORER_INDEXER = "-m", "glasslog_node.operations.explorer_indexer"
LOOKUP_INDEXER = """
import sys
from pathlib import Path
from glasslog_store import SearchIndex, Store

with Store.open(Path(sys.argv[1]), readonly=True) as store:
    index = SearchIndex(Path(sys.argv[2]))
    for _ in sys.stdin:
        print(index.catch_up(store), flush=True)
    index.close()
"""


class Indexers:
    """The two processes that index a store, for the explorer and in LMDB. Each answers a line with a line."""

    def __init__(self, stack, store, folder, environment):
        self.site, self.lookup = folder / "site", folder / "lookup"
        self.site.mkdir(parents=True)
        options = {"env": os.environ | environment, "stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.processes = [
            stack.enter_context(subprocess.Popen([sys.executable, "-P", *program, store, output], **options))
            for program, output in ((EXPLORER_INDEXER, self.site), (("-c", LOOKUP_INDEXER), self.lookup))
        ]

    def request_update(self):
        for process in self.processes:
            process.stdin.write("tail\n")
            process.stdin.flush()

    def read_answers(self):
        answers = [process.stdout.readline() for process in self.processes]
        assert all(answers), f"an indexer of {self.site.parent.name} has exited"
        return answers

    def hash_files(self):
        """Return the digest of every file but the folders' checksums."""
        files = (path for path in self.site.rglob("*") if path.is_file() and path.name != CHECKSUMS)
        return {path.relative_to(self.site).as_posix(): sha256(path.read_bytes()).digest() for path in files}

    def read_checksums(self):
        return {path.relative_to(self.site): path.read_bytes() for path in self.site.rglob(CHECKSUMS)}

    def read_rows(self):
        """Return the rows of all LMDB tables, each under its table's name and its key."""
        with lmdb.open(str(self.lookup), readonly=True, max_dbs=16) as environment, environment.begin() as txn:
            tables = {name: environment.open_db(name, txn, create=False) for name, _ in list(txn.cursor())}
            return {(name, key): value for name, table in tables.items() for key, value in txn.cursor(table)}


def assert_identical(read, builds):
    """Require the same mapping from both builds, and return it."""
    expected = read(builds["python"])
    differing = sorted({key for key, _ in read(builds["native"]).items() ^ expected.items()})
    assert not differing, f"native differs from python in {len(differing)} places, first in {differing[:10]}"
    return expected


def list_needed_files(size):
    spans = [*cut_ranges(size), *filter(None, [cut_tail(size)])]
    shards = {f"{span.folder}/{shard}" for span in spans for shard in range(span.shards)}
    return shards.union(*map(list_name_paths, spans))


def assert_extension_reads_everything(store):
    """Python takes over whatever the extension declines, and the test would then compare Python with itself."""
    assert all(derive_lookup_keys(span.bundle, 0, 1, 1 << 20) for span in store.spans(0, store.size))
    walk = choose_steps(is_validated=True).cache._walk
    assert all(walk(store.entry_bundle(bundle)) for bundle in range(store.size // TILE_WIDTH))


def test_every_index_file_and_lmdb_row_is_identical(tmp_path):
    maker, compared = ReplicaMaker(), set()
    environments = {"native": {}, "python": {SWITCH: "off"}}
    load = VariedAttestations(AUTHOR, maker.genesis.hash)
    statements = chain(load.list_admissions(), islice(load, ATTESTATIONS))
    with create_replica(tmp_path, maker) as store, ExitStack() as stack:
        builds = {
            name: Indexers(stack, tmp_path / "replica", tmp_path / name, environment)
            for name, environment in environments.items()
        }
        while height := list(islice(statements, HEIGHT_ATTESTATIONS)):
            store.commit(maker.add_height(height))
            store.commit([maker.publish()])
            for build in builds.values():
                build.request_update()
            answers = [build.read_answers() for build in builds.values()]
            files = assert_identical(Indexers.hash_files, builds)  # now, because later ranges replace some of them
            assert builds["native"].read_checksums() == builds["python"].read_checksums() != {}
            assert files.keys() >= list_needed_files(store.size)
            assert answers == [[answers[0][0], f"{store.size}\n"]] * len(builds)
            compared |= files.keys()
        for name, build in builds.items():
            assert [has_loaded_kernel(process.pid) for process in build.processes] == [name == "native"] * 2
        assert_extension_reads_everything(store)
    rows = Counter(table.decode() for table, _ in assert_identical(Indexers.read_rows, builds))
    assert rows["subjects"] > rows["predicates"] == ATTESTATIONS + len(load.list_admissions())
    folders = Counter("/".join(path.split("/")[:2]) for path in compared)
    name_lists = sum("/names-" in path for path in compared)
    assert name_lists > 0, "the log is shorter than a small range"
    sys.stdout.write(f"\nIdentical files: {dict(sorted(folders.items()))}, of which name lists: {name_lists}\n")
    sys.stdout.write(f"Identical LMDB rows: {dict(rows)}\n")

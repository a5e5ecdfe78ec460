"""Build an index in an object store with a cluster or with local processes (D37).

The command lists the files, hands out tasks, and folds one hash for each key range and each slice of the order. Neither
records nor keys pass through it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cached_property

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.records.proof import KEY_BITS, KEY_BYTES
from glasslog.text.plurals import count_of
from glasslog_artifacts.byte_sizes import format_size
from glasslog_artifacts.datasets.chunks import Job, digest_job
from glasslog_artifacts.datasets.execution.checksums import derive_key
from glasslog_artifacts.datasets.execution.cluster import open_checked_cluster
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.execution.file_groups import FileGroup, describe_file, list_files, make_groups
from glasslog_artifacts.datasets.execution.group_merging import GroupMerger, KeyRange, Part, Receipt
from glasslog_artifacts.datasets.execution.group_reading import GroupKeys, GroupReader
from glasslog_artifacts.datasets.execution.run_summary import RunSummary
from glasslog_artifacts.datasets.index import stored_index
from glasslog_artifacts.datasets.index.index_file import LEVELS
from glasslog_artifacts.datasets.index.index_location import StoreUrl, add_suffix
from glasslog_artifacts.datasets.index.key_proofs import RecordRoots
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES
from glasslog_artifacts.datasets.index.stored_destination import check_secret, keep_replaced_heads
from glasslog_artifacts.datasets.index.stored_index import StoredLevel, name_range, name_slice
from glasslog_artifacts.datasets.index.tree_paths import TABLE_BITS_MAX, build_table
from glasslog_artifacts.datasets.options import ReadPlan
from glasslog_artifacts.datasets.readers.source_files import split_compression
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.files.object_stores import open_tree
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.process_pool import open_process_pool
from glasslog_host.processor_count import count_processors
from glasslog_host.task_executors import Executor, InlineExecutor, in_order
from glasslog_host.text_files import quote

RANGE_KEYS = 1 << 19  # a range has at most about this many, until there are 4,096 ranges
SLICE_KEYS_MIN = 1 << 22  # a power of two, so that a slice is a subtree of the order tree
_WORD_BYTES = 6  # of English prose, with its space
_COMPRESSION = 3  # the usual ratio for prose


class StoredBuild:
    """One build of a stored index. Call ``read``, ``merge`` for each kind of key, ``add_head``, ``publish``."""

    def __init__(self, job: Job, planned: ReadPlan, dataset: Location, index: StoreUrl, how: ExecutionOptions) -> None:
        """List the stored groups, and divide the files; raises OperatingError LOCATION-nn."""
        # --tmp names a folder on this machine.
        self._job = job if how.scheduler is None else replace(job, options=replace(job.options, tmp=None))
        self._planned = planned
        self._dataset = dataset
        self._index = index
        self._how = how
        self._key = derive_key(digest_job(job), "stored index")
        self._groups_folder = add_suffix(index, ".groups")
        self._files = list_files(planned)
        stored = {} if how.cache is None else self._groups_folder.list_sizes()
        self._groups = make_groups(self._files, self._key, stored)
        if stored and not any(group.is_stored for group in self._groups):
            causes = "another secret, other options, another release or other files"
            how.report(f"{self._groups_folder}/ has only the results of a run with {causes}, so all files are read")
        self._keys = list[GroupKeys]()
        self._content = b""  # a digest of the files that were read, and of how they were read
        self._workers: Executor = InlineExecutor()
        self._heads = dict[StoreUrl, bytes]()

    @contextmanager
    def running(self) -> Generator[None]:
        """Connect to the cluster, or start local processes; raises OperatingError CLUSTER-nn."""
        with ExitStack() as stack:
            width = min(self._how.jobs or count_processors(), len(self._groups))
            if self._how.scheduler is not None:
                cluster = open_checked_cluster(self._how.scheduler, self._planned, sends_secret=self._sends_secret)
                self._workers = stack.enter_context(cluster)
            elif width > 1:
                self._workers = stack.enter_context(open_process_pool(width, report=self._how.report)) or self._workers
            self._how.report(self._describe_size())
            yield

    @property
    def _sends_secret(self) -> bool:
        stores = [self._groups_folder.connect()[0], *([self._dataset.objects.store] if self._dataset.objects else [])]
        return self._job.keying.blinding is not None or any(store.has_credentials for store in stores)

    def _describe_size(self) -> str:
        options, ngrams = self._job.options, self._job.keying.sequences
        record_bytes = ENTRY_BYTES * (1 + options.normal) + KEY_BYTES * options.order
        expected = f"the index will take {record_bytes} bytes for each record"
        if ngrams is not None:
            text_bytes = 0
            for file in self._files:
                is_compressed = file.form == "parquet" or split_compression(file.name)[1]
                text_bytes += file.size * (_COMPRESSION if is_compressed else 1)
            ngram_bytes = text_bytes // _WORD_BYTES // ngrams.one_in * ENTRY_BYTES
            expected += f", and about {format_size(ngram_bytes)} for n-grams if the files are prose"
        return f"{expected}. {self._groups_folder}/ takes as much again, and is needed only to resume or update it"

    def read(self) -> RunSummary:
        """Have each group read that is not stored yet, and return the summary of all files.

        Raises:
            OperatingError: DATA-nn, CLUSTER-nn, LOCATION-nn; the first in the dataset's order.
        """
        objects = self._dataset.objects
        dataset = None if objects is None else StoreUrl(objects.store.url)
        reader = GroupReader(self._job, self._key, dataset, self._groups_folder)
        advance = count_steps(self._how.on_steps, READING_BYTES, sum(group.size for group in self._groups))
        found = RunSummary()
        reused = list[FileGroup]()
        results = self._run(reader.read, [(group,) for group in self._groups])
        for group, (summary, keys, was_stored) in zip(self._groups, results, strict=True):
            found.extend(summary)
            self._keys.append(keys)
            reused += [group] * was_stored
            advance(group.size)
        if reused:
            stored_files = sum(len(group.files) for group in reused)
            groups = count_of(len(self._groups) - len(reused), "group")
            self._how.report(
                f"{stored_files:,} of {len(found.files):,} files were indexed before, and {groups} read now"
            )
        contents = [
            (file.name, file.form, read.sha256.hex()) for file, read in zip(self._files, found.files, strict=True)
        ]
        self._content = derive_key(self._key, json.dumps(contents))
        return found

    @cached_property
    def _merger(self) -> GroupMerger:
        return GroupMerger.create(self._key, self._groups_folder, self._keys, self._job.options.tmp)

    @property
    def _build(self) -> bytes:
        """The name of the parts' folder. It does not depend on how the files were grouped."""
        layout = f"build {RANGE_KEYS} {SLICE_KEYS_MIN} {stored_index.RANGE_BITS_MAX}"
        return derive_key(self._content, layout)[: stored_index.BUILD_BYTES]

    def merge(self, head: StoreUrl, name: str, keys_root: bytes | None, *, order: bool = False) -> StoredLevel:
        """Have the parts for one kind of key written, and fold their hashes. Raises as ``read``."""
        level = LEVELS.index(name)
        total = sum(group.totals[level] for group in self._keys)
        bits = min((total // RANGE_KEYS).bit_length(), stored_index.RANGE_BITS_MAX)
        table_bits = min((total >> bits).bit_length() // 2, TABLE_BITS_MAX)  # as many rows as entries in each
        find_part = self._list_parts(head)
        ranges = [KeyRange(level, number, bits, table_bits) for number in range(1 << bits)]
        tasks = [(find_part(name_range(name, each.number)), each) for each in ranges]
        receipts = self._run_stage(f"merging the {name} keys", self._merger.merge_range, tasks)
        first_keys = ((each.number << (KEY_BITS - bits)).to_bytes(KEY_BYTES, "big") for each in ranges)
        subtrees = [(key, *receipt) for key, receipt in zip(first_keys, receipts, strict=True) if receipt.count]
        table = build_table(subtrees, bits)
        roots = RecordRoots(keys_root, table.entries, total, bits, table.tree, None)
        merged = StoredLevel(name, roots, table.rows, table_bits)
        return self._add_order(merged, find_part) if order else merged

    def _add_order(self, level: StoredLevel, find_part: Callable[[str], Part]) -> StoredLevel:
        total = level.roots.total
        slice_keys = max(SLICE_KEYS_MIN, 1 << (total // stored_index.SLICES_MAX).bit_length())
        slices = [range(start, min(start + slice_keys, total)) for start in range(0, total, slice_keys)]
        tasks = [(find_part(name_slice(number)), positions) for number, positions in enumerate(slices)]
        hashes = b"".join(
            receipt.tree for receipt in self._run_stage("hashing the order", self._merger.hash_slice, tasks)
        )
        roots = replace(level.roots, order_tree=merkle.root(hashes))
        return replace(level, roots=roots, slice_keys=slice_keys, slices=hashes)

    def _list_parts(self, head: StoreUrl) -> Callable[[str], Part]:
        folder = self.find_parts(head)
        stored = {} if self._how.cache is None else folder.list_sizes()
        return lambda name: Part(add_suffix(folder, f"/{name}"), stored.get(name, 0))

    def find_parts(self, head: StoreUrl) -> StoreUrl:
        """Return the folder of this build's parts for an index."""
        return stored_index.find_parts(head, self._build)

    def _run_stage[*Arguments](
        self, stage: str, function: Callable[[*Arguments], Receipt], tasks: Sequence[tuple[*Arguments]]
    ) -> list[Receipt]:
        receipts = list[Receipt]()
        for receipt in self._run(function, tasks):
            receipts.append(receipt)
            self._how.on_steps(stage, len(receipts), len(tasks))
        return receipts

    def _run[*Arguments, T](
        self, function: Callable[[*Arguments], T], tasks: Iterable[tuple[*Arguments]]
    ) -> Iterator[T]:
        """Yield the results of tasks in order, and raise the first task's error as if it had run here."""
        started = (self._workers.start(_return_error, function, arguments) for arguments in tasks)
        for result in in_order(started, lambda: self._workers.prefetch):
            if isinstance(result, OperatingError):
                raise self._blame_worker(result)
            yield result

    def _blame_worker(self, error: OperatingError) -> OperatingError:
        """Say that it was a worker that the store refused, because the command's own credentials may be right."""
        if self._how.scheduler is None or error.code != "LOCATION-03":
            return error
        step = "start the workers with credentials of their own that may read the dataset and write the index"
        return OperatingError(error.code, f"a worker {error.fact}", step)

    def _check_unchanged(self) -> None:
        """List the files again. A worker cannot notice a change to a file that it has finished.

        Raises:
            OperatingError: DATA-12 if a file has changed or is gone; LOCATION-nn.
        """
        objects = self._dataset.objects
        listed = None if objects is None else open_tree(objects.store.url, objects.store.text).list_objects()
        for file in self._files:
            place = file.path if listed is None else listed.get(file.name)
            if place is None or describe_file(place)[1:3] != (file.size, file.version):
                step = "wait until nothing writes to the dataset, and run the same command again, which resumes"
                refuse("DATA-12", f"{quote(file.name)} was changed or removed while the index was built", step)

    def add_head(self, head: StoreUrl, kind: str, levels: Sequence[StoredLevel], fields: Sequence[codec.Value]) -> None:
        """Prepare an index's head, which ``publish`` writes."""
        self._heads[head] = stored_index.encode_head(kind, self._build, levels, fields)

    def publish(self) -> None:
        """Write the heads, which makes the index visible; raises OperatingError DATA-12, DATA-30 or LOCATION-nn."""
        self._check_unchanged()
        check_secret(self._index, self._job.keying.blinding)  # another command may have finished meanwhile
        ngram_heads = [head for head in self._heads if head != self._index]
        kept = keep_replaced_heads(self._index, ngram_heads, self._build)
        for head, encoded in self._heads.items():
            head.write(encoded)
        if kept is not None:
            self._how.report(f"the earlier index is now {kept}, which answers for the earlier attestation")


def _return_error[*Arguments, T](
    function: Callable[[*Arguments], T], arguments: tuple[*Arguments]
) -> T | OperatingError:
    """Return an expected error instead of raising it, because a cluster would repeat the task and blame the worker."""
    try:
        return function(*arguments)
    except OperatingError as error:
        return error

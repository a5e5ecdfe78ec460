"""Hash an input of a replay kit, such as a teacher, once for all ranks and jobs (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import platform
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from glasslog_artifacts.files.digest_cache import flush_writes, is_reusable, open_user_cache
from glasslog_artifacts.files.file_listing import SMALL_BYTES, list_trusted_devices, lstat_all
from glasslog_host.files.locks import hold_lock
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file


def hash_input(path: Path, locks: Path) -> FileDigest:
    """Return a file's digest, from the digest cache if that proves the file unchanged (K9); raises ``OSError``.

    The ranks of a job share the folder ``locks``. On each machine, one reads the file while the others wait.
    """
    file = path.resolve()  # a Hub snapshot has only links
    cache = open_user_cache()
    [key] = lstat_all([file])
    if cache is None or key is None or file.stat().st_size < SMALL_BYTES:
        return hash_file(path)
    if not is_reusable(key, time.time_ns(), list_trusted_devices()):
        return hash_file(path)

    device, inode, *_ = key
    name = f"{device:x}-{inode:x}-kit"
    with ExitStack() as stack:
        with suppress(OSError):  # without a lock, each rank reads the file
            stack.enter_context(hold_lock(locks / f"hashing-{platform.node()}", wait=True))
        record = cache.load(name)
        if isinstance(record, dict) and record.get("key") == list(key):
            return FileDigest(*record["digest"])
        is_flushed = flush_writes([file])
        digest = hash_file(file)
        if is_flushed and lstat_all([file]) == [key]:
            cache.store(name, {"key": list(key), "digest": list(digest)})
        return digest

"""A seeded campaign of silent faults in a store's file (specs/protocol/storage.md, S20 to S25).

Run many seeds with `PYTHONPATH=tests python -m store.lying_disk FIRST END`. LMDB may crash on a damaged page, so each
step runs in a forked process, and a signal means that the store must be rebuilt.
"""

from __future__ import annotations

import faulthandler
import os
import resource
import signal
import struct
import sys
import traceback
import warnings
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from glasslog_host.errors import StoreError
from glasslog_store import Store, backup_replica
from glasslog_store.backup import backup_full
from glasslog_store.page_validation import find_damage
from glasslog_store.rebuild import rebuild_store
from store.damaged_stores import PAGE, Copies, Sample, require_audited, scrub

NEEDS_REBUILD = "needs a rebuild"
KINDS = ("flipped", "flipped", "flipped", "flipped", "zeroed", "stale", "stale", "misplaced", "truncated")
DAMAGE_CODES = ("STORE-03", "STORE-17", "ARCHIVE-02", "ARCHIVE-03")
MAY_BE_ABSENT = ("block", "certificate", "chain", "run")  # a peer that gets no answer asks another
OF_THE_QUEUE = ("submission", "spool_depth", "spool_pending", "rejected_total", "oldest_waiting_ms")
_STEP_SECONDS = 120


def run_forked(step: Callable[[], str]) -> str:
    """Return what a step returns in a child process, or ``NEEDS_REBUILD`` if it meets a damaged page."""
    reading, writing = os.pipe()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # of pytest's threads, which the child does not use
        child = os.fork()
    if not child:
        faulthandler.disable()
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(_STEP_SECONDS)
        try:
            result, status = step(), 0
        except BaseException as error:  # noqa: BLE001 - the parent reports it
            is_damage = isinstance(error, StoreError) and error.code == "STORE-03"
            result, status = (NEEDS_REBUILD, 0) if is_damage else (traceback.format_exc(), 1)
        os.write(writing, result[-8_000:].encode())
        os._exit(status)
    os.close(writing)
    with os.fdopen(reading, errors="replace") as pipe:
        result = pipe.read()
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status != -signal.SIGALRM, "the step hangs"
    assert status <= 0, result
    return NEEDS_REBUILD if status else result


@dataclass(frozen=True)
class Fault:
    """Wrong bytes at an offset of the file, or the file's end there if they are None."""

    kind: str
    table: str
    offset: int
    data: bytes | None

    def inject(self, file: Path) -> None:
        with file.open("r+b") as opened:
            if self.data is None:
                opened.truncate(self.offset)
            else:
                os.pwrite(opened.fileno(), self.data, self.offset)


def choose_fault(sample: Sample, random: Random) -> Fault:
    """Choose a table first, so that the small ones get their share."""
    kind = random.choice(KINDS)
    table = random.choice([*sample.pages, *["blocks", "spans", "heights", "meta", "spool"] * 2])
    start = random.choice(sample.pages[table]) * PAGE
    page = sample.history[-1][start : start + PAGE]
    if kind == "flipped":
        at = _choose_used_byte(page, start // PAGE, random)
        return Fault(kind, table, start + at, bytes([page[at] ^ 1 << random.randrange(8)]))
    if kind == "truncated":
        return Fault(kind, table, start, None)
    if kind == "misplaced":
        other = random.choice(sample.pages[random.choice([table, *sample.pages])]) * PAGE
        return Fault(kind, table, start, sample.history[-1][other : other + PAGE])
    earlier = dict.fromkeys(file[start : start + PAGE] for file in sample.history)
    stale = [each for each in earlier if each and each != page]
    if kind == "stale" and stale:
        return Fault(kind, table, start, random.choice(stale[-3:]))
    return Fault("zeroed", table, start, bytes(PAGE))


def _choose_used_byte(page: bytes, number: int, random: Random) -> int:
    own_number, _, flags, lower, upper = struct.unpack_from("=QHHHH", page)
    if number < 2:
        return random.randrange(152)
    if own_number != number or flags not in (1, 2):
        return random.randrange(len(page.rstrip(b"\0")) or 1)
    node = random.choice(struct.unpack_from(f"={(lower - 16) // 2}H", page, 16))
    near_key = min(PAGE - 1, node + random.randrange(32))
    return random.choice([random.randrange(lower), near_key, near_key, random.randrange(upper, PAGE)])


class Trial:
    """One fault, and everything that a node then does."""

    def __init__(self, sample: Sample, seed: int) -> None:
        random = Random(seed)
        self.sample = sample
        self.fault = choose_fault(sample, random)
        self.is_open = random.random() < 0.5
        self.commits = self.is_open and random.random() < 0.5
        self.backup = random.choice([backup_replica, backup_full, None])
        has_peers = random.random() < 0.5
        self.copies = Copies(sample.world, has_peers=has_peers, has_mirror=not has_peers, lie=random.random() < 0.5)
        self._acknowledged = sample.folder / "acknowledged"

    def __str__(self) -> str:
        when = "before a commit" if self.commits else "while open" if self.is_open else "while closed"
        return f"{self.fault.kind} in {self.fault.table} at {divmod(self.fault.offset, PAGE)}, {when}"

    def run(self) -> list[str]:
        """Return what it took to recover. Raises ``AssertionError`` if a promise is broken."""
        self.sample.reset()
        run_forked(self._meet_fault)
        self._check_backup()
        outcome = run_forked(self._recover)
        if outcome != NEEDS_REBUILD:
            return [outcome]
        genesis = self.sample.world.genesis
        if not rebuild_store(self.sample.data, genesis, may_start_over=True).has_kept_state:
            with Store.open(self.sample.data) as store:
                assert store.state_lost
            return ["rebuilt", "started over"]
        outcome = run_forked(self._recover)
        assert outcome != NEEDS_REBUILD, "the rebuilt store is damaged too"
        return ["rebuilt", outcome]

    # --- before any repair ------------------------------------------------------------------------

    def _meet_fault(self) -> str:
        sample = self.sample
        if not self.is_open:
            self.fault.inject(sample.file)
        store = Store.open(sample.data, readonly=not self.is_open)
        if self.is_open:
            self.fault.inject(sample.file)
        if store.generation < sample.generation:
            return ""  # an earlier state, which only the rollback guard shows (S7)
        for name, read in sample.list_reads(store).items():
            with _suppress_damage():
                _compare(name, read(), sample.answers[sample.height][name])
        if self.backup is not None:
            with suppress(StoreError):
                self.backup(store, sample.folder / "backup")
        if self.commits:
            with _suppress_damage():
                store.commit(sample.next_height)
                self._acknowledged.touch()
        return ""

    def _check_backup(self) -> None:
        sample, backup = self.sample, self.sample.folder / "backup"
        if backup.exists():
            require_audited(backup, sample.world)
            with Store.open(backup, readonly=True) as store:
                assert list(store.leaves(0, store.size)) == sample.world.leaves[: store.size]
                assert store.height == sample.height

    # --- the recovery -----------------------------------------------------------------------------

    def _recover(self) -> str:
        sample = self.sample
        with Store.open(sample.data, create=True, genesis=sample.world.genesis) as store:
            if find_damage(sample.file) is not None:
                return NEEDS_REBUILD
            was_damaged = bool(scrub(store, self.copies) or store.repaired)
            assert not scrub(store)
            assert list(store.leaves(0, store.size)) == sample.world.leaves[: store.size]
            if store.state_lost:
                store.load()
                return "lost"
            assert store.height == sample.height + 1 or not self._acknowledged.exists()
            has_rejected = store.rejected_total().count > 0
            for name, read in sample.list_reads(store).items():
                if not has_rejected or not name.startswith(OF_THE_QUEUE):
                    _compare(name, read(), sample.answers[store.height][name])
            self._check_queue(store)
        require_audited(sample.data, sample.world)
        return "rejected items" if has_rejected else "repaired" if was_damaged else "no row changed"

    def _check_queue(self, store: Store) -> None:
        """Each acknowledged item is intact or rejected, and is queued exactly once after its sender has repeated it."""
        waiting = self.sample.batches[2:]
        rejected = store.rejected_total().count
        is_queue_hit = self.fault.table in ("spool", "checks") or self.fault.table.startswith("LMDB")
        assert not rejected or is_queue_hit or self.fault.kind == "truncated" or self.commits
        before = store.spool_depth().waiting
        for batch in waiting * 2:
            places = tuple(store.submission(batch.key).rejected)
            if places:
                items = tuple(batch.items[place] for place in places)
                store.spool_submit(replace(batch, items=items, places=places)).result()
        assert (store.rejected_total().count, store.spool_depth().waiting) == (0, before + rejected)

        _, rows = store.spooled_batches(0)
        queued = {position: item for first, items in rows for position, item in enumerate(items, first)}
        first_waiting = sum(len(batch.items) for batch in self.sample.batches[:2])
        skipped = store.settled_positions(0, max(queued) + 1)
        found = [item for position, item in queued.items() if position >= first_waiting and position not in skipped]
        assert sorted(found) == sorted(item for batch in waiting for item in batch.items)


@contextmanager
def _suppress_damage() -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        if error.code not in DAMAGE_CODES:
            raise


def _compare(name: str, found, expected) -> None:
    method = name.split(maxsplit=1)[0]
    if method in MAY_BE_ABSENT and found is None:
        return
    if method == "run" and expected is not None:  # it ends at the last height that still has its certificate
        assert found.proposals == expected.proposals[: len(found.proposals)]
        assert found.certificate.digest == found.proposals[-1].digest
    elif method == "spool_depth":  # a repair arranges the queue's rows differently
        assert (found.waiting, found.unfinal) == (expected.waiting, expected.unfinal)
    elif method == "load":  # the replica fetches these again
        assert found.certificates.items() <= expected.certificates.items()
        assert found.blocks.items() <= expected.blocks.items()
        assert replace(found, certificates=expected.certificates, blocks=expected.blocks) == expected
    else:
        assert found == expected, f"{name} gave {found!r:.300} instead of {expected!r:.300}"


def main(first: int, end: int) -> int:
    counts = Counter[str]()
    with TemporaryDirectory(prefix="lying-disk-") as folder:
        samples = [Sample(Path(folder) / "plain"), Sample(Path(folder) / "archived", is_archived=True)]
        for seed in range(first, end):
            trial = Trial(samples[seed % 2], seed)
            try:
                outcomes = trial.run()
            except Exception:  # noqa: BLE001 - the campaign goes on
                outcomes = ["FAILED", traceback.format_exc()]
            sys.stdout.write(f"seed {seed}, {trial}: {', '.join(outcomes)}\n")
            counts.update(outcomes[:1] if outcomes[0] == "FAILED" else outcomes)
    sys.stdout.write(f"{dict(counts)}\n")
    return 1 if counts["FAILED"] else 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), int(sys.argv[2])))

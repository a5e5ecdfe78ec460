"""Resuming verifies only a journal's last records, and gives the same chain as reading all of them (C7)."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.custody import Chain, Counts, EventKind, Record
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder._journal_cache import SNAPSHOT_RECORDS, JournalCache
from glasslog_lab.recorder.journal import read_journal

STEPS = 3 * SNAPSHOT_RECORDS


def weights(step: int, branch: str = "") -> bytes:
    return sha256(f"{step}{branch}".encode()).digest()


def train(folder: Path, first: int, last: int, branch: str = "", *, begins_on: str = "") -> Recorder:
    recorder = Recorder(folder, every=50, strict=True).begin(weights(first, begins_on))
    for step in range(first + 1, last + 1):
        recorder.step(weights(step, branch), tokens=7, flop=10**30)
    recorder.close()
    return recorder


def describe(chain: Chain, counts: Counts) -> tuple[object, ...]:
    return chain.save_state(), chain.open_records, counts, [chain.known[step] for step in range(3 * STEPS)]


def assert_cache_agrees(path: Path) -> None:
    cached, read = JournalCache(path).load(is_resumed=True), read_journal(path)
    assert describe(cached.chain, cached.counts) == describe(read.chain, read.counts)
    assert (cached.size, cached.torn) == (read.size, read.torn)


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    train(folder := tmp_path_factory.mktemp("records"), 0, STEPS)
    return folder


@pytest.fixture
def journal(recorded: Path, tmp_path: Path) -> Path:
    return shutil.copytree(recorded, tmp_path / "records") / "run.journal"


def test_resuming_verifies_few_records_of_any_journal(journal: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    train(journal.parent, 0, STEPS, "other", begins_on="other")
    verified, verify = [], Chain.verify
    monkeypatch.setattr(Chain, "verify", lambda chain, data: verified.append(data) or verify(chain, data))
    assert train(journal.parent, 5, 6, "other", begins_on="other").path == journal.with_stem("run-2")
    assert len(set(verified)) < 2 * SNAPSHOT_RECORDS


def test_an_early_step_is_still_recognised(journal: Path) -> None:
    recorder = Recorder(journal.parent, strict=True).begin(weights(STEPS))
    recorder.declare_change(weights(3), "the loss diverged")
    recorder.close()
    events = [Record.decode(data).event for data in read_journal(journal).segments[-1][1]]
    assert [(event.kind, event.step) for event in events[:2]] == [
        (EventKind.RESUME, STEPS + 1),
        (EventKind.ROLLBACK, 4),
    ]


def test_discarded_steps_leave_the_cache(journal: Path) -> None:
    train(journal.parent, 70, 70 + 2 * SNAPSHOT_RECORDS, "again")
    assert_cache_agrees(journal)
    assert train(journal.parent, STEPS, STEPS + 1).path != journal


def cut(path: Path, share: float) -> None:
    data = path.read_bytes()
    path.write_bytes(data[: int(share * len(data))])


def flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 10] ^= 1
    path.write_bytes(data)


def continue_without_cache(journal: Path) -> None:
    cache = journal.with_suffix(".resume").read_bytes()
    train(journal.parent, 10, 20, "earlier release")
    journal.with_suffix(".resume").write_bytes(cache)


def replace_by_branch(journal: Path) -> None:
    cache = journal.with_suffix(".resume").read_bytes()
    cut(journal, 0.5)
    train(journal.parent, 100, STEPS, "copy")
    journal.with_suffix(".resume").write_bytes(cache)


CHANGES: dict[str, Callable[[Path], object]] = {
    "unchanged": lambda _: None,
    "an older journal": lambda journal: cut(journal, 0.4),
    "a torn journal": lambda journal: cut(journal, 0.999),
    "continued by an earlier release": continue_without_cache,
    "another continuation": replace_by_branch,
    "no cache": lambda journal: journal.with_suffix(".resume").unlink(),
    "a torn cache": lambda journal: cut(journal.with_suffix(".resume"), 0.9),
    "a damaged cache": lambda journal: flip(journal.with_suffix(".resume")),
}


@pytest.mark.parametrize("change", CHANGES)
def test_the_journal_decides_whatever_the_cache_says(journal: Path, change: str) -> None:
    CHANGES[change](journal)
    assert_cache_agrees(journal)
    assert_cache_agrees(journal)  # from the snapshot that the first reading wrote
    train(journal.parent, 5, 8, "next")
    assert read_journal(journal).end.every_update_committed


def test_a_damaged_journal_is_not_continued(journal: Path) -> None:
    flip(journal)
    with pytest.raises(OperatingError, match=r"^RECORD-03"):
        train(journal.parent, STEPS, STEPS + 1)


def test_resuming_reads_the_cache_once(journal: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    paths, read_bytes = [], Path.read_bytes
    monkeypatch.setattr(Path, "read_bytes", lambda path: paths.append(path) or read_bytes(path))
    assert train(journal.parent, STEPS, STEPS + 1).path == journal
    assert paths.count(journal.with_suffix(".resume")) == 1


def test_records_that_were_added_after_an_inspection_are_kept(journal: Path) -> None:
    cache = JournalCache(journal)
    inspected = cache.load(is_resumed=False)
    train(journal.parent, STEPS, STEPS + 3)
    resumed, read = cache.prepare_resuming(inspected), read_journal(journal)
    assert describe(resumed.chain, resumed.counts) == describe(read.chain, read.counts)
    assert resumed.size == read.size

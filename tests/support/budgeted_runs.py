"""Runs that hash their weights at some steps only: as journals, and as attestations in a log."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path

from glasslog.custody import Chain, Event, EventKind, Level, RunStart
from glasslog.custody.run_records import BUDGET, FROZEN_READ, ROWS, SHUFFLED
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import RECORDS
from glasslog.predicates.training import Consumed
from glasslog.weights.tensors import content_root
from glasslog_lab.recorder.data_order import FORMAT
from glasslog_lab.recorder.environment import BATCH_FORMAT, KIT
from glasslog_lab.recorder.journal import BOUNDARY, MAGIC, RECORD, START, frame
from support.claims_ledger import Story, fixes
from support.weights_files import Given, make_safetensors, tensors_of

SALT = bytes(32)
ENVIRONMENT = {BUDGET: "2", BATCH_FORMAT: FORMAT, KIT: sha256(b"kit").hexdigest()}


def _state(step: int) -> dict[str, Given]:
    return {"w": Given("F32", (2,), array("f", [step, 0.5]).tobytes())}


def root_after(step: int) -> bytes:
    return content_root(tensors_of(_state(step)))


def save_after(step: int, folder: Path) -> Path:
    folder.mkdir()
    (folder / "model.safetensors").write_bytes(make_safetensors(_state(step)))
    return folder


def make_steps(first: int, last: int, *hashed: int) -> list[Event]:
    """Return steps of four shuffled rows each. The ``hashed`` ones commit to weights, with reused frozen digests."""
    return [
        Event(
            kind=EventKind.STEP,
            step=step,
            batch=sha256(bytes([step])).digest(),
            params=root_after(step) if step in hashed else None,
            values={ROWS: 4, SHUFFLED: 1, **({FROZEN_READ: 0} if step in hashed else {})},
        )
        for step in range(first, last + 1)
    ]


def make_saved(kind: EventKind, step: int, heads: bytes | None = None) -> Event:
    return Event(kind=kind, step=step, params=root_after(step), batch=heads, values={FROZEN_READ: 1})


def write_run(path: Path, *segments: Sequence[Event], unended: Sequence[Event] = (), **members: object) -> Path:
    """Write the journal of a budgeted run; ``members`` replace those of its start."""
    usual = {"name": path.stem, "level": Level.L0, "commits": (), "salt": SALT, "environment": ENVIRONMENT}
    start = RunStart(**usual | {"initial_params": root_after(0)} | members)  # type: ignore[arg-type]  # any members
    chain, frames = Chain(start), [frame(START, start.encode())]
    for events in segments:
        frames += [frame(RECORD, chain.extend(event)) for event in events]
        frames.append(frame(BOUNDARY, chain.end_segment(1_800_000_000).encode()))
    frames += [frame(RECORD, chain.extend(event)) for event in unended]
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(MAGIC + b"".join(frames))
    return path


def make_consumed(batches: int = 5, *, shuffled: bool | None = True) -> Consumed:
    return Consumed(root=fixes("sha256", "batches"), batches=batches, rows=20, indexed=True, shuffled=shuffled)


def make_budgeted(story: Story | None = None) -> Story:
    """Return the honest history with a budgeted fine-tune, whose batches another member reproduced."""
    story = (story or Story()).change("tune-run", level="L0", data_order=None)
    story.change("tune-1", coverage=Coverage(steps=5, committed=1, distance=5), consumed=make_consumed())
    story.change("tune-2", coverage=Coverage(steps=5, committed=2, distance=3), consumed=make_consumed())
    return story.change("replay", batches=True, data_roots=(fixes(RECORDS, "corpus"),))

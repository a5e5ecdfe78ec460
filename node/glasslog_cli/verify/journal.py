"""Verify the journals of training runs (specs/protocol/custody.md)."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from glasslog.predicates.schema import dump_record
from glasslog_cli.output import print_json, print_line, print_lines, print_result
from glasslog_lab.recorder.data_order import order_path, read_order
from glasslog_lab.recorder.environment import (
    BATCH_FORMAT,
    SAME_RUN,
    UNWATCHED,
    WEIGHTS,
    describe_claim,
    describe_counts,
    describe_runs,
)
from glasslog_lab.recorder.journal import Journal, list_journals, read_journal

REASONS_MAX = 5


def verify_journals(path: Path, steps: Sequence[int], *, json: bool) -> None:
    """Verify the hash chains of run journals offline, and print which weights and batches they cover.

    For each of ``steps``, also list the rows that it consumed.
    """
    journals = {file: read_journal(file) for file in list_journals(path)}
    facts, lines = dict[Path, dict[str, object]](), dict[Path, list[str]]()
    for file, journal in journals.items():
        order, told = _describe_order(file, journal, steps)
        facts[file], lines[file] = describe_journal(journal) | order, _lines(journal) + told
    if not path.is_dir():
        print_result(facts[path], lines[path], json=json)
    elif json:
        print_json({"verified": True, "status": 0, "runs": [{"file": file.name, **facts[file]} for file in journals]})
    else:
        print_line(describe_runs([journal.chain.start for journal in journals.values()]))
        for file in journals:
            print_lines([f"{file.name}:", *(f"  {line}" for line in lines[file])])


def _describe_order(path: Path, journal: Journal, asked: Sequence[int]) -> tuple[dict[str, object], list[str]]:
    """Check a journal's order file (C16). Return JSON fields and lines on it, and on the ``asked`` steps."""
    if BATCH_FORMAT not in journal.chain.start.environment and not asked:
        return {}, []
    consumed, name = read_order(path), order_path(path).name
    steps = [one for one in consumed if not one.skipped]
    opened = [one.micro_batches for one in steps if one.micro_batches is not None]
    indexed = [parts for parts in opened if parts and all(part.indices is not None for part in parts)]
    line = f"data order: {len(steps):,} of {journal.counts.steps:,} steps commit to their batch"
    line += f"; {name} has the rows' indices of {len(indexed):,}, and matches the journal" if opened else ""
    if reason := next((part.reason for parts in opened for part in parts if part.indices is None), ""):
        line += f"; {len(opened) - len(indexed):,} commit to tensors only: {reason}"
    line += f"; {len(steps) - len(opened):,} are not checked, because {name} lacks them" if steps[len(opened) :] else ""
    lines, shown = [line], list[dict[str, object]]()
    for step in asked:
        found = [one for one in consumed if one.step == step]
        lines += [] if found else [f"step {step}: the journal has no batch commitment that {name} could open"]
        for one in found:
            label, parts = f"step {step}{' (skipped)' * one.skipped}", one.micro_batches
            lines += [f"{label}: not in {name}"] if parts is None else []
            for number, part in enumerate(parts or (), 1):
                rows = "no indices: " + part.reason if part.indices is None else " ".join(map(str, part.indices))
                lines.append(f"{label}, micro-batch {number}: {rows}")
            listed = None if parts is None else [part.indices for part in parts]
            shown.append({"step": step, "epoch": one.epoch, "skipped": one.skipped, "indices": listed})
    return {"order": {"batches": len(steps), "checked": len(opened), "indexed": len(indexed), "steps": shown}}, lines


def _lines(journal: Journal) -> list[str]:
    end = journal.end
    claim = describe_claim(journal.chain.start, end)
    run = f"run {end.run.hex()}, level L{int(end.level)}: {claim}; head {end.head.hex()}"
    lines = [describe_counts(end.counts), run]
    lines += [f"after step {step}: {reason}" for reason, step in list(journal.unrecorded.items())[:REASONS_MAX]]
    lines += ["aborted: the job failed or was interrupted"] if end.aborted else []
    return lines if end.closed else [*lines, f"not closed; the last {journal.torn} bytes are an incomplete write"]


def describe_journal(journal: Journal) -> dict[str, object]:
    """Return a journal's summary as JSON fields."""
    end, start = journal.end, journal.chain.start
    counts = {name: getattr(end.counts, name) for name in end.counts.__dataclass_fields__}
    return {
        "run": end.run.hex(),
        "level": int(end.level),
        "head": end.head.hex(),
        "lastStep": end.last_step,
        "params": end.params.hex() if end.params else None,
        "segments": end.segments,
        "closed": end.closed,
        "everyUpdateCommitted": end.every_update_committed,
        "tornBytes": journal.torn,
        "counts": counts,
        "name": start.name,
        "worldSize": start.world_size,
        "rank": start.rank,
        "weights": start.environment.get(WEIGHTS),
        "notWatched": start.environment.get(UNWATCHED),
        "unrecorded": [{"afterStep": step, "reason": reason} for reason, step in journal.unrecorded.items()],
        "coverage": dump_record(journal.chain.coverage),
        "claim": describe_claim(start, end),
        "verified": True,
        "status": 0,
        "sameRunAs": start.environment.get(SAME_RUN),
        "aborted": end.aborted,
    }

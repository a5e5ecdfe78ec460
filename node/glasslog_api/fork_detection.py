"""Compare copies of a log, and write the evidence of a fork (specs/protocol/auditing.md)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import combinations
from pathlib import Path
from typing import cast

from glasslog.audit import Comparison, Side
from glasslog.audit.log_fork_detection import collect_culprits, compare, find_earlier
from glasslog.consensus.equivocation_evidence import FORK_CAVEAT
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, write_atomically
from glasslog_host.unchecked_witnesses import skip_witnesses
from glasslog_reader.light.trust_root import follow_source
from glasslog_reader.sources import Upstream, open_side
from glasslog_reader.trust_files import load_policy

_CHECK = (
    "Both .note files are C2SP signed checkpoints: verify them with the trust policy's keys. If their sizes differ, "
    "proof is an RFC 9162 consistency proof from prefix_root, at the smaller size, to the root of the larger "
    "checkpoint; prefix_root differs from the root in the smaller checkpoint. Each culprit's first and second line "
    "are its signatures on the smaller and the larger checkpoint. Each *.evidence file has two conflicting votes, or "
    f"two blocks with the same number, signed by one key; {FORK_CAVEAT}."
)
EVIDENCE_LIMIT = "These keys signed both. This does not show who held them: they may have been stolen."


def require_distinct(sides: Sequence[str]) -> None:
    """Raise OperatingError VERIFY-04 if a path or address is given twice."""
    places = {name if "://" in name else str(Path(name).resolve()) for name in sides}
    if len(places) < len(sides):
        refuse("VERIFY-04", "the same copy of the log is given twice")


def write_evidence(comparisons: Sequence[Comparison], folder: Path) -> list[Path]:
    """Write the conflicting checkpoints, proofs and votes to a new folder, if any signer misbehaved.

    Raises:
        OperatingError: FILE-10 if the folder exists; FILE-08 if it cannot be written.
    """
    culprits = collect_culprits(comparisons)
    if not culprits:
        return []
    files: dict[str, bytes] = {}
    for number, comparison in enumerate(comparisons, 1):
        if comparison.fork is not None:
            files[f"{number}-smaller.note"] = comparison.fork.smaller
            files[f"{number}-larger.note"] = comparison.fork.larger
        if comparison.culprits:
            value = {"how_to_check": _CHECK, "not_shown": EVIDENCE_LIMIT, **comparison.to_value()}
            files[f"{number}-conflict.json"] = (json.dumps(value, indent=2) + "\n").encode()
    for culprit in culprits:
        if culprit.evidence:
            files[f"{culprit.name}-{culprit.offence}.evidence"] = culprit.evidence
    try:
        folder.mkdir(parents=True)
    except FileExistsError as error:
        raise OperatingError("FILE-10", f"{folder} already exists", "name a new folder") from error
    except OSError as error:
        raise cannot_write(folder, error) from error
    for name, data in files.items():
        write_atomically(folder / name, data)
    return [folder / name for name in sorted(files)]


def run_comparison(sides: Sequence[str], policy: Path) -> list[Comparison]:
    """Compare every pair of copies.

    Raises:
        OperatingError: A copy or the policy cannot be read; COMPARE-01 for fewer than two; VERIFY-04 for a duplicate.
    """
    if len(sides) < 2:
        refuse("COMPARE-01", "a comparison needs at least two copies")
    require_distinct(sides)
    trusted = skip_witnesses(load_policy(policy, witnesses=True), policy, "one branch of a fork is never witnessed")
    with ExitStack() as stack:
        opened = [stack.enter_context(open_side(side)) for side in sides]
        comparisons = _compare_pairs(opened, trusted)
        for side in opened:  # the branches of a fork may lead to different validators, so each copy is tried
            if side.source is None or not any(each.undecided for each in comparisons):
                continue
            if (followed := follow_source(cast("Upstream", side.source), trusted).policy) != trusted:
                pairs = zip(comparisons, _compare_pairs(opened, followed), strict=True)
                comparisons = [new if old.undecided and not new.undecided else old for old, new in pairs]
        return comparisons


def _compare_pairs(sides: Sequence[Side], policy: Policy) -> list[Comparison]:
    bft, logs = policy.bft(), [side.source for side in sides if side.source is not None]
    earlier = find_earlier(sides, bft)
    return [compare(first, second, bft, logs, earlier) for first, second in combinations(sides, 2)]

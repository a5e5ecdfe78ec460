"""Comparing copies of a log: the check of the arguments, and the evidence of a fork (specs/auditing.md)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from glasslog.audit import Comparison
from glasslog.audit.comparison import collect_culprits
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import cannot_write, write_whole

_CHECK = (
    "Both notes are C2SP signed notes: verify them with the policy's keys. Where sizes differ, proof is an RFC 9162 "
    "consistency proof from prefix_root, at the smaller size, to the root of the larger note; prefix_root is not what "
    "the smaller note states. Each culprit's first and second line stand under the smaller and the larger note. "
    "Each *.evidence file is two votes, or two blocks with one number, by one key that no rule lets it make both."
)
EVIDENCE_LIMIT = "These keys signed both. Who held them is not shown: a stolen key signs as well."


def require_distinct(sides: Sequence[str]) -> None:
    """Require that nothing is compared with itself.

    Raises:
        OperatingError: VERIFY-04, one path or address is named twice.
    """
    places = {name if "://" in name else str(Path(name).resolve()) for name in sides}
    if len(places) < len(sides):
        refuse("VERIFY-04", "one replica is named twice")


def write_evidence(comparisons: Sequence[Comparison], folder: Path) -> list[Path]:
    """Write what convicts into a new folder: the notes, the proof, the votes. Nothing is written where nobody is named.

    Raises:
        OperatingError: FILE-10, the folder exists; FILE-08, it cannot be written.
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
        raise OperatingError("FILE-10", f"{folder} is there already", "name a new folder") from error
    except OSError as error:
        raise cannot_write(folder, error) from error
    for name, data in files.items():
        write_whole(folder / name, data)
    return [folder / name for name in sorted(files)]

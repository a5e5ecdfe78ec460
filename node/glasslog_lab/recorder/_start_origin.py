"""Tell the user of ``glasslog record`` where a new run's weights come from (specs/protocol/custody.md, C13)."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from glasslog.custody import EventKind, Record
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command
from glasslog_lab.recorder._environment import SAME_RUN
from glasslog_lab.recorder._journal import MAGIC, RECORD, read_frames, read_start


def describe_origin(journal_path: Path, root: bytes | None, source: str | None, *, has_base: bool) -> str:
    """Return a line on the origin of a run's initial weights; empty if there is nothing to say.

    Args:
        journal_path: The journal of the run that begins.
        root: The content root of its initial weights, if they were hashed.
        source: The path from which the script loaded them; "" if the path is unknown, None if it loaded none.
        has_base: Whether ``--base`` or the model itself names their origin.
    """
    if source is None and not has_base:
        return ""
    journals = journal_path.parent.glob("*.journal")
    if root is not None and (earlier := find_earlier_run(journals, root)) is not None:
        return (
            f"glasslog: {journal_path.name} continues from the weights of {earlier[0].name} after step {earlier[1]:,}"
        )
    if has_base:
        return ""
    if root is None:
        cause = "they are not hashed, so they cannot be linked to an earlier run"
    else:
        cause = f"no journal in {journal_path.parent} commits to them"
    return (
        f"RECORD-21 the run starts from loaded weights of unknown origin: {cause}. Its lineage would begin here.\n"
        "Next: if a recorded run trained them, record again with that run's records folder as --folder. Otherwise name"
        f" them as the base model: {format_command('record', '--base', source or 'MODEL', '--', 'COMMAND')}"
    )


def find_earlier_run(journals: Iterable[Path], root: bytes, rank: int | None = None) -> tuple[Path, int] | None:
    """Return the journal whose run trained these weights, and the step. ``rank`` limits it to one rank's."""
    for path in sorted(journals):
        with suppress(OSError, OperatingError, ProtocolError):  # the recorder reports a damaged journal elsewhere
            start = read_start(path)
            is_candidate = SAME_RUN not in start.environment if rank is None else start.rank == rank
            if is_candidate and start.initial_params != root and (step := _find_step(path, root)) is not None:
                return path, step
    return None


def _find_step(path: Path, root: bytes) -> int | None:
    """Return the step that gave a run these weights. Only records with the root are decoded: training is waiting."""
    data = path.read_bytes()
    frames = read_frames(data, len(MAGIC), 0, path.name) if root in data else ()
    for tag, content, _ in frames:
        if tag == RECORD and root in content and (event := Record.decode(content).event).params == root:
            return None if event.kind is EventKind.RESUME else event.params_step  # that run loaded them too
    return None

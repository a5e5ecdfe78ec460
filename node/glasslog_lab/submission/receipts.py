"""A submission's receipt: its state, and the positions of its entries in the log."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from glasslog_host.shell_commands import format_command
from glasslog_lab.submission.node_address import format_node_command

State = Literal["spooled", "taken", "published"]


@dataclass(frozen=True, slots=True)
class Run:
    """A range of ``count`` consecutive entries, starting at the author's entry ``number`` and log ``index``."""

    number: int
    index: int
    count: int


@dataclass(frozen=True, slots=True)
class Receipt:
    """The status of one submission.

    Attributes:
        submission: The idempotency key.
        ids: The attestation IDs in order; empty for commitments and third-party signed statements.
        state: ``spooled`` (queued locally), ``taken`` (stored by a node) or ``published``. For a publisher,
            ``taken`` is only its sponsor's claim, and ``published`` is verified in the log.
        runs: The entries' positions in the log, once published.
        checkpoint: The size of the checkpoint that published the submission.
        node: The address of the node that accepted the submission, or the configuration file of an on-demand node.
        spool: The spool folder, if no node has accepted the submission yet.
        publisher: The name under which a publisher signed the submission; None for a member.
    """

    submission: str
    ids: tuple[str, ...]
    state: State
    runs: tuple[Run, ...] = ()
    checkpoint: int | None = None
    node: str | None = field(default=None, compare=False)
    spool: Path | None = field(default=None, compare=False)
    publisher: str | None = field(default=None, compare=False)

    @property
    def taken(self) -> bool:
        """Whether a node has durably stored the submission."""
        return self.state != "spooled"

    def index(self, position: int) -> int | None:
        """Return the log index of the attestation at zero-based ``position``, or None until it is published."""
        for run in self.runs:
            if position < run.count:
                return run.index + position
            position -= run.count
        return None

    def prove(self, position: int) -> str:
        """Return the shell command that fetches the proof of the attestation at zero-based ``position``."""
        entry = f"{self.submission}/{position}"
        if self.publisher is not None:  # the sponsor does not know a publisher's idempotency keys
            index, known = self.index(position), self.ids[position] if self.ids else "INDEX"
            return format_command("log", "prove", known if index is None else index, "-o", "bundle")
        if self.node is None:
            return format_node_command("log", "prove", entry, "-o", "bundle")
        return format_command("log", "prove", entry, "-o", "bundle", node=self.node)

    def describe(self) -> dict[str, Any]:
        """Return the receipt as a JSON object."""
        return {
            "submission": self.submission,
            "state": self.state,
            "statements": list(self.ids),
            "runs": [{"number": run.number, "index": run.index, "count": run.count} for run in self.runs],
            "checkpoint": self.checkpoint,
        }

    def lines(self) -> list[str]:
        """Return lines for display: the attestation IDs, their log indexes and the next command."""
        shown = [self._line(position, name) for position, name in enumerate(self.ids[:20])]
        if len(self.ids) > len(shown):
            shown.append(f"… and {len(self.ids) - len(shown)} more in submission {self.submission}")
        if not self.ids:
            shown.append(f"submission {self.submission}")
        if self.state == "published":
            shown.append(f"published by the checkpoint of size {self.checkpoint}. Next: {self.prove(0)}")
        elif self.state == "taken" and self.publisher is not None:
            shown.append(
                f"sent to the sponsor, but not yet seen in the log. Next: {format_command('publisher', 'status')}"
            )
        elif self.state == "taken":
            shown.append(f"durably taken by the node. Next: {self.prove(0)}, once it is published")
        else:
            shown.append(
                f"kept in the spool. Next: {format_node_command('log', 'submit', self.spool or 'SPOOL', '--wait')}"
            )
        return shown

    def _line(self, position: int, name: str) -> str:
        index = self.index(position)
        return f"attestation {name}" + ("" if index is None else f" at log index {index}")

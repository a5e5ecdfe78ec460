"""Where clients hand in submissions, and what they are told of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.rules import FIRST, Rules
from glasslog_host.errors import RequestError
from glasslog_node.batches import Batch
from glasslog_store.spool import Stage


@dataclass(frozen=True, slots=True)
class Acknowledgement:
    """A batch is durably spooled. ``repeated``: this key had been acknowledged before, for the very same body."""

    submission: str
    count: int
    repeated: bool


@dataclass(frozen=True, slots=True)
class Run:
    """Entries of a submission that lie side by side in the log: ``count`` of them from ``index`` on.

    ``number`` is the author's number of the first. A submission has more than one run where blocks end within it.
    """

    number: int
    index: int
    count: int


@dataclass(frozen=True, slots=True)
class SubmissionState:
    """Where a submission stands.

    ``entries`` are the ``(first number, count)`` given so far, ``runs`` its places in the log once all of it is
    final, and ``checkpoint`` a published size that covers all of it.
    """

    submission: str
    count: int
    stage: Stage
    entries: tuple[tuple[int, int], ...]
    runs: tuple[Run, ...]
    checkpoint: int | None

    def index(self, position: int) -> int | None:
        """Return the log index of the submission's entry at ``position``, from 0; None until it is final."""
        for run in self.runs:
            if position < run.count:
                return run.index + position
            position -= run.count
        return None


class Desk:
    """Takes submissions. This one is of a member that authors nothing, and takes none; ``submit.Author`` does."""

    def __init__(self, name: str) -> None:
        self._name = name

    @property
    def rules(self) -> Rules:
        """The rules of the present epoch, by which submissions are judged."""
        return FIRST

    async def submit(self, batch: Batch, *, key: str | None) -> Acknowledgement:  # noqa: ARG002 - refused whatever it holds
        """Validate, number and durably spool a batch. Durable when it returns.

        Raises:
            ProtocolError: a statement is not admissible; nothing of the batch was spooled.
            RequestError: it cannot be taken (403, 409, 422, 429, 503, 507); nothing of it was spooled.
        """
        raise RequestError("SUBMIT-10", f"{self._name} is not admitted as an author", status=403)

    def state(self, submission: str) -> SubmissionState | None:  # noqa: ARG002 - there are none
        """Return where a submission stands, or None where there is no such submission."""
        return None

    async def wait(self, submission: str, stage: Stage) -> SubmissionState | None:  # noqa: ARG002 - there are none
        """Return once the submission has reached the stage; the caller sets the deadline."""
        return None


def state_value(state: SubmissionState) -> Mapping[str, object]:
    """Return a submission's state as the JSON object clients see."""
    return {
        "submission": state.submission,
        "state": state.stage.name.lower(),
        "count": state.count,
        "entries": [list(entries) for entries in state.entries],
        "runs": [{"number": run.number, "index": run.index, "count": run.count} for run in state.runs],
        "checkpoint": state.checkpoint,
    }

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.rules import FIRST, Rules
from glasslog_host.errors import RequestError
from glasslog_node.batches import Batch
from glasslog_store.spool import Stage


@dataclass(frozen=True, slots=True)
class Acknowledgement:
    """The confirmation that a batch is durably spooled; ``repeated`` if its key and body were seen before."""

    submission: str
    count: int
    repeated: bool


@dataclass(frozen=True, slots=True)
class Run:
    """A range of ``count`` consecutive log entries of a submission, starting at log index ``index``.

    ``number`` is the first one's entry number in the author's chain. A submission has one run per block that it spans.
    """

    number: int
    index: int
    count: int


@dataclass(frozen=True, slots=True)
class SubmissionState:
    """A submission's progress.

    ``entries`` has the ``(first number, count)`` ranges assigned so far, ``runs`` the log positions once all are final,
    and ``checkpoint`` a published size that covers them.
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
    """The submission interface. This base class, for members that are not authors, rejects every submission."""

    def __init__(self, name: str) -> None:
        self._name = name

    @property
    def rules(self) -> Rules:
        """The current epoch's rules, against which submissions are validated."""
        return FIRST

    async def submit(self, batch: Batch, *, key: str | None) -> Acknowledgement:  # noqa: ARG002 - always rejected
        """Validate a batch and spool it durably.

        Raises:
            ProtocolError: an attestation is invalid; nothing was spooled.
            RequestError: the batch was rejected (403, 409, 422, 429, 503, 507); nothing was spooled.
        """
        raise RequestError("SUBMIT-10", f"{self._name} is not admitted as an author", status=403)

    def state(self, submission: str) -> SubmissionState | None:  # noqa: ARG002 - there are none
        """Return a submission's progress, or None if it is unknown."""
        return None

    async def wait(self, submission: str, stage: Stage) -> SubmissionState | None:  # noqa: ARG002 - there are none
        """Return once the submission has reached the stage; the caller sets the deadline."""
        return None


def state_value(state: SubmissionState) -> Mapping[str, object]:
    """Return a submission's progress as a JSON object."""
    return {
        "submission": state.submission,
        "state": state.stage.name.lower(),
        "count": state.count,
        "entries": [list(entries) for entries in state.entries],
        "runs": [{"number": run.number, "index": run.index, "count": run.count} for run in state.runs],
        "checkpoint": state.checkpoint,
    }

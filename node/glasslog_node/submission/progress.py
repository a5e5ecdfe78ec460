"""Report a submission's progress: its stage, its place in the log, and the entries that were rejected (S12)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from glasslog_host.errors import RequestError, StoreError
from glasslog_store.spool import Stage
from glasslog_store.spool_rejections import Reason, Rejection
from glasslog_store.store import Store

_RANGES_SHOWN = 10
_FACTS = {
    Reason.NOT_AN_AUTHOR: "this node's member is not an author in epoch {epoch}",
    Reason.OVER_QUOTA: "over the author's quota in epoch {epoch}",
    Reason.AFTER_REJECTED: "an earlier entry of the same publisher was rejected",
    Reason.DAMAGED: "damaged on the node's disk",
    Reason.AFTER_DAMAGED: "an earlier entry, which may be the same publisher's, was damaged on the node's disk",
    Reason.NOT_RESTORED: "missing from the copy of the log from which the node was restored",
}
_DAMAGED_STEP = "send the same submission with the same key again, which logs nothing twice"
_NOT_AN_AUTHOR_STEP = (
    "submit only the rejected entries through another author; or send the same submission with the same key once this "
    "member is an author again, which logs nothing twice"
)


@dataclass(frozen=True, slots=True)
class LogRange:
    """A range of ``count`` consecutive log entries of a submission, starting at log index ``index``.

    ``number`` is the first entry's number in the author's chain. A submission has one range per block that it spans.
    """

    number: int
    index: int
    count: int


@dataclass(frozen=True, slots=True)
class RejectedRange:
    """A range of ``count`` rejected entries of a submission, starting at its entry ``position``, from 0."""

    position: int
    count: int
    reason: Reason
    epoch: int

    @property
    def fact(self) -> str:
        """Why the entries cannot be logged."""
        return _FACTS[self.reason].format(epoch=self.epoch)

    def __str__(self) -> str:
        last = self.position + self.count - 1
        places = f"entry {last}" if self.count == 1 else f"entries {self.position} to {last}"
        return f"{places} ({self.fact})"


@dataclass(frozen=True, slots=True)
class SubmissionState:
    """A submission's progress.

    ``entries`` has the ``(first number, count)`` ranges assigned so far, ``runs`` the log positions once all are final,
    and ``checkpoint`` a published size that covers them. These and ``stage`` leave out the ``rejected`` entries.
    ``budget_wait_seconds`` estimates how long its last entry must still wait for the author's byte budget. Only
    then is there a ``digest`` of its request, by which a client can withdraw an attestation that it cannot look up yet.
    """

    submission: str
    count: int
    stage: Stage
    entries: tuple[tuple[int, int], ...]
    runs: tuple[LogRange, ...]
    checkpoint: int | None
    rejected: tuple[RejectedRange, ...] = ()
    budget_wait_seconds: int = 0
    digest: bytes = b""

    def ends_wait_for(self, stage: Stage) -> bool:
        """Return whether the whole submission has reached a stage, or cannot reach it."""
        return self.stage >= stage or bool(self.rejected)

    def is_rejected(self, position: int) -> bool:
        """Return whether the submission's entry at ``position`` is rejected."""
        return any(0 <= position - part.position < part.count for part in self.rejected)

    def index(self, position: int) -> int | None:
        """Return the log index of the submission's entry at ``position``, from 0; None until it is final."""
        if self.is_rejected(position):
            return None
        position -= sum(part.count for part in self.rejected if part.position < position)
        for run in self.runs:
            if position < run.count:
                return run.index + position
            position -= run.count
        return None


def state_value(state: SubmissionState) -> Mapping[str, object]:
    """Return a submission's progress as a JSON object."""
    rejected = [{"position": part.position, "count": part.count, "fact": part.fact} for part in state.rejected]
    forecast: dict[str, object] = {"budget_wait_seconds": state.budget_wait_seconds}
    if state.digest:
        forecast["digest"] = state.digest.hex()
    return {
        "submission": state.submission,
        "state": "rejected" if state.rejected else state.stage.name.lower(),
        "count": state.count,
        "entries": [list(entries) for entries in state.entries],
        "runs": [{"number": run.number, "index": run.index, "count": run.count} for run in state.runs],
        "checkpoint": state.checkpoint,
        **({"rejected": rejected} if rejected else {}),
        **(forecast if state.budget_wait_seconds else {}),
    }


def describe_rejection(state: SubmissionState, *, status: int = 410) -> RequestError:
    """Return the error for a submission with rejected entries. No release's client retries the default status."""
    parts = ", ".join(map(str, state.rejected[:_RANGES_SHOWN]))
    fact = f"after acknowledging submission {state.submission}, the node had to reject {parts}"
    if len(state.rejected) > _RANGES_SHOWN:
        fact += f" and {sum(part.count for part in state.rejected[_RANGES_SHOWN:]):,} more"
    if others := state.count - sum(part.count for part in state.rejected):
        fact += f"; it {'has logged' if state.runs else 'still logs'} the other {others:,}"
    reasons = {part.reason for part in state.rejected}
    step = None
    if Reason.NOT_AN_AUTHOR in reasons:
        step = _NOT_AN_AUTHOR_STEP
    elif reasons <= {Reason.DAMAGED, Reason.AFTER_DAMAGED, Reason.NOT_RESTORED}:
        step = _DAMAGED_STEP
    return RequestError("SUBMIT-12", fact, step, status=status, members={"rejected": state_value(state)["rejected"]})


def read_state(store: Store, author: str, submission: str, size: int) -> SubmissionState | None:
    """Return a submission's progress at the published size ``size``, or None if it is unknown."""
    found = store.submission(submission.encode()) if 0 < len(submission) <= 64 else None
    if found is None:
        return None
    rejected = _group(found.rejected)
    if found.stage is not Stage.FINAL:
        return SubmissionState(submission, found.count, found.stage, found.entries, (), None, rejected)
    tip = store.tip(author)
    if tip is None or tip.next_entry < max(map(sum, found.entries)):  # the log is being fetched again (S29)
        return SubmissionState(submission, found.count, Stage.SEALED, found.entries, (), None, rejected)
    runs = tuple(run for first, count in found.entries for run in _runs(store, author, first, count))
    covered = max(run.index + run.count for run in runs)
    published = covered <= size
    stage = Stage.PUBLISHED if published else Stage.FINAL
    return SubmissionState(submission, found.count, stage, found.entries, runs, size if published else None, rejected)


def _runs(store: Store, author: str, number: int, count: int) -> Iterable[LogRange]:
    """Yield the log positions of entries ``number..number + count - 1``, one run per block."""
    while count:
        index = store.entry_index(author, number)
        location = None if index is None else store.locate(index)
        if index is None or location is None:
            step = "keep the store, and run `glasslog audit` to find the damage"
            raise StoreError("STORE-03", f"finalized entry {number} is missing from the log", step)
        width = min(count, location.leaves - 1 - location.position)
        yield LogRange(number, index, width)
        number, count = number + width, count - width


def _group(rejections: Mapping[int, Rejection]) -> tuple[RejectedRange, ...]:
    ranges = list[RejectedRange]()
    for position, rejection in rejections.items():
        last, cause = ranges[-1] if ranges else None, (rejection.reason, rejection.epoch)
        if last is not None and last.position + last.count == position and (last.reason, last.epoch) == cause:
            ranges[-1] = replace(last, count=last.count + 1)
        else:
            ranges.append(RejectedRange(position, 1, *cause))
    return tuple(ranges)

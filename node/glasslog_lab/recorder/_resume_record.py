"""Decide what the record of a resumed run says (specs/protocol/custody.md, C4 and C5)."""

from __future__ import annotations

from glasslog.custody import Chain, Event, EventKind, Level
from glasslog_lab.recorder.environment import STEP_RULE

FOREIGN_WEIGHTS = "the job resumed from weights that the run never committed to"
_UNKNOWN = "its parameters are none of those recorded"


def commits_to_saves(chain: Chain) -> bool:
    """Return whether a run's recorder saw its saves, so that an honest resume matches one of its commitments."""
    return STEP_RULE in chain.start.environment


def is_foreign(chain: Chain, root: bytes | None) -> bool:
    """Return whether resuming a chain from the parameters ``root`` needs a gap."""
    return root is not None and chain.known.find(root) is None and commits_to_saves(chain)


def describe_resume(chain: Chain, torn: int, root: bytes | None, first_step: int | None) -> Event:
    """Return the event with which a process continues a chain.

    Args:
        chain: The chain as the last process left it.
        torn: The number of bytes of an incomplete last frame.
        root: The parameters from which this process starts, if they are known.
        first_step: The next step's number, if the script gives it.
    """
    reason = f"{torn} torn bytes were cut; " if torn else ""
    if chain.aborted:
        reason += "the process before it was aborted"
    else:
        reason += "after a close" if chain.closed else "the process before it ended without closing"
    if is_foreign(chain, root):  # these weights belong to no step, so none is repeated
        return Event(kind=EventKind.RESUME, step=chain.step + 1, reason=f"{reason}; {_UNKNOWN}")
    found = None if root is None else chain.known.find(root)
    if first_step is None or (found and chain.known[first_step - 1] != root):  # a script may also count its skips
        first_step = (chain.step if found is None else found) + 1
        if found is None and root is not None:
            reason += f"; {_UNKNOWN}"
    elif root is not None and chain.known[first_step - 1] not in (None, root):
        reason, root = f"{reason}; its parameters differ from those of step {first_step - 1}", None
    if first_step == chain.step + 1 and chain.known[chain.step] not in (None, root):
        root = None
    if chain.start.level is Level.L0 and root is not None and chain.known[first_step - 1] is None:
        reason, root = f"{reason}; step {first_step - 1} has no weight commitment", None
    count = max(0, chain.step + 1 - first_step)
    return Event(kind=EventKind.RESUME, step=first_step, count=count, params=root, reason=reason)

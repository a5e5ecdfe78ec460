"""The errors of requests to a node, and what each says about the fate of a submission."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from glasslog_host.errors import OperatingError

NO_ANSWER = "CLIENT-01"
NOT_A_NODE = "CLIENT-02"
QUEUE_FULL = "SUBMIT-02"
REJECTED = "SUBMIT-12"
DAILY_LIMIT = "SUBMIT-13"
NOT_ABOUT_THE_BODY = frozenset([NOT_A_NODE, "HTTP-05", "HTTP-13"])
"""The codes of a response that no node wrote, and of a request whose headers were changed on the way to the node."""

_PERMANENT = {400, 409, 413, 415, 422}  # retrying cannot help
_RANGES_SHOWN = 5


class ClientError(OperatingError):
    """A node rejected a request or did not respond.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        retry_after: The seconds that the node asked the client to wait.
    """

    def __init__(
        self, code: str, fact: str, next_step: str | None = None, *, status: int = 0, retry_after: float = 0.0
    ) -> None:
        super().__init__(code, fact, next_step)
        self.status = status
        self.retry_after = retry_after

    @property
    def is_offline(self) -> bool:
        """Whether the failure is temporary, so that a retry may succeed. A publisher's used-up quota is not."""
        if self.code == NOT_A_NODE and self.status >= 500:
            return self.status != 501  # "not implemented": a server that takes no POST
        return self.status == 0 or (_is_temporary(self.status) and self.code != "RELAY-03")

    @property
    def is_for_good(self) -> bool:
        """Whether the node itself has rejected this request body permanently. A proxy's response never counts."""
        return self.status in _PERMANENT and self.code not in NOT_ABOUT_THE_BODY


class ForeignResponseError(ClientError):
    """A response that no node wrote, such as a proxy's. Its text is this program's own."""

    def __init__(self, fact: str, next_step: str | None, *, status: int, retry_after: float | None) -> None:
        super().__init__(NOT_A_NODE, fact, next_step, status=status, retry_after=retry_after or 0.0)
        self.has_retry_after = retry_after is not None


class UnacknowledgedError(ClientError):
    """A failure after which the node has, or may have, the submission ``key``."""

    def __init__(self, cause: ClientError, key: str) -> None:
        fact = f"the node may have accepted submission {key}: {cause.fact}"
        super().__init__(cause.code, fact, cause.next_step, status=cause.status)
        self.key = key


def is_interruption(error: ClientError) -> bool:
    """Return whether a request failed on the way, or the node could not handle it for the moment."""
    return error.code == NOT_A_NODE or error.status == 0 or _is_temporary(error.status)


def _is_temporary(status: int) -> bool:
    """Judge a node's own status. Unlike a proxy's, its 500 (a bug), 501 and 507 (a full disk) do not pass."""
    return status in (408, 429, 502, 503, 504)


def check_not_rejected(progress: Mapping[str, Any]) -> None:
    """Raise SUBMIT-12 for a rejected submission, as the node itself does if it is asked to wait for one."""
    if progress["state"] != "rejected":
        return
    facts = [
        f"{part['count']} from position {part['position']} ({part['fact']})" for part in progress.get("rejected", ())
    ]
    shown = ", ".join(facts[:_RANGES_SHOWN])
    if len(facts) > _RANGES_SHOWN:
        shown += " and more"
    fact = f"after acknowledging submission {progress['submission']}, the node had to reject {shown}"
    raise ClientError(REJECTED, f"{fact}; it logs any others", status=410)


def describe_forgotten(key: str) -> ClientError:
    """Return the error for an accepted submission that the node does not know. It may be in the log all the same."""
    fact = f"submission {key} was accepted, but this node has no record of it: it is another node, or has lost its data"
    step = "look for its attestations with `glasslog log list`, and submit only those that the log lacks"
    return ClientError("HTTP-10", fact, step, status=404)

"""HTTP requests to a sponsor's relay. Nothing here is verified: every answer is only the sponsor's claim (PB16)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from glasslog.codes import find_next_step, list_families
from glasslog.publishers.statements import encode_key
from glasslog.text.quoting import quote_text
from glasslog_host.errors import refuse
from glasslog_host.http.client_errors import ClientError, ForeignResponseError
from glasslog_host.http.submission_client import read_budget_wait
from glasslog_lab.spool import MEDIA_TYPES
from glasslog_lab.submission.node_address import NodeAddress
from glasslog_lab.submission.node_connection import (
    NodeConnection,
    unexpected_response,
)
from glasslog_lab.submission.publisher.folder import PublisherFolder
lazy from glasslog_host.http.http_messages import HttpResponse

if TYPE_CHECKING:
    import httpx2

_FACT_MAX = 2_000  # characters of a relay's error that are shown
_LOCAL_CODES = ("CLIENT-", "PUBLISHER-", "SUBMIT-09")  # callers act on these, and no honest relay sends them


class KeyClaim(NamedTuple):
    """A name's status and a key's next number, according to the sponsor. Each is None if it says that it has none."""

    status: str | None
    next: int | None

    @property
    def is_allowed(self) -> bool:
        """Whether the sponsor would relay for this name and key."""
        return self.status == "active" and self.next is not None


class ProgressClaim(NamedTuple):
    """A request's progress according to the sponsor: whether it knows it, and the log size that has it, if any."""

    is_known: bool
    checkpoint: int | None = None
    is_rejected: bool = False
    budget_wait_seconds: int = 0


class RelayRequests(NodeConnection):
    """The routes of a relay, for one publisher."""

    STATUS_PATH = "/v1/relay"

    def __init__(
        self,
        publisher: PublisherFolder,
        url: str | None,
        patience: float,
        transport: httpx2.BaseTransport | None = None,
        sleep: Callable[[float], None] | None = None,
    ) -> None:
        self.publisher = publisher
        super().__init__(NodeAddress(url or publisher.url), patience, transport, sleep)

    def post_signed(self, body: bytes, query: str = "") -> str:
        """Send envelopes or a key set, and return the relay's ID for the request."""
        headers = {"content-type": MEDIA_TYPES[".cbor"]}
        submission = self.request_json(f"/v1/relay{query}", body, headers).get("submission")
        if not isinstance(submission, str) or not submission.replace("-", "").isalnum():
            raise unexpected_response(self.name, 202)
        return submission

    def ask_progress(self, request: str, wait_seconds: int) -> ProgressClaim:
        """Wait until the relay calls a request published. This only says when the log is worth reading."""
        try:
            state = self._fetch_state(f"/v1/relay/submissions/{request}", wait_seconds)
        except ClientError as error:  # the log may have it all the same
            return ProgressClaim(is_known=True, is_rejected=error.code == "SUBMIT-12")
        if state is None:
            return ProgressClaim(is_known=False)
        if state.get("state") != "published":
            is_rejected = state.get("state") == "rejected"
            return ProgressClaim(is_known=True, is_rejected=is_rejected, budget_wait_seconds=read_budget_wait(state))
        size = state.get("checkpoint")
        return ProgressClaim(is_known=True, checkpoint=size if type(size) is int else 0)

    def ask_key(self, key: bytes) -> KeyClaim:
        """Return what the relay says about the publisher's current name and one of its keys."""
        record = self._fetch_record() or {"names": [], "keys": []}
        try:
            status = {item["name"]: item["status"] for item in record["names"]}.get(self.publisher.name)
            expected = {item["key"]: item["next"] for item in record["keys"]}.get(encode_key(key))
        except KeyError, TypeError:
            raise unexpected_response(self.name, 200) from None
        if expected is not None and (type(expected) is not int or expected < 0):
            raise unexpected_response(self.name, 200)
        return KeyClaim(status, expected)

    def ask_quota_use(self) -> dict[str, int] | None:
        """Return the use of today's quota; None if the relay does not report it."""
        with suppress(ClientError, KeyError, TypeError, ValueError, OverflowError):
            quota: Mapping[str, Any] = (self._fetch_record() or {})["quota"]
            return {name: int(quota[name]) for name in ("entries_used", "bytes_used")}
        return None

    def _fetch_record(self) -> Mapping[str, Any] | None:
        return self._fetch_state(f"/v1/relay/publishers/{self.publisher.id.hex()}", 0)

    def _request_once(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        try:
            return super()._request_once(path, body, headers, silence)
        except ClientError as error:
            if error.status == 0 or isinstance(error, ForeignResponseError):
                raise
            raise self._attribute(error) from error

    def _attribute(self, error: ClientError) -> ClientError:
        """Return a relay's error as a quotation with this program's own advice, so that it cannot give instructions."""
        family = list_families().get(error.code.partition("-")[0])
        if family is None or error.code not in family.codes or error.code.startswith(_LOCAL_CODES):
            return unexpected_response(self.name, error.status)
        fact, step = f"{self.name} answered {quote_text(error.fact, _FACT_MAX)}", find_next_step(error.code)
        if error.code.startswith("GATE-"):
            step += "; to publish a flagged value unchanged, repeat the command with the waiver that is shown beside it"
        return ClientError(error.code, fact, step, status=error.status, retry_after=error.retry_after)


def describe_relay(url: str, patience: float) -> tuple[str, str]:
    """Return the member name and genesis hash that a relay claims.

    Raises:
        OperatingError: PUBLISHER-02 the server does not relay; CLIENT-nn.
    """
    connection = NodeConnection(NodeAddress(url), patience, None, None)
    try:
        answer = connection.request_json(RelayRequests.STATUS_PATH)
    except ClientError as error:
        if error.next_step != find_next_step(error.code) and error.code.startswith("CLIENT-"):
            raise  # the cause is on the way to the server, and the error says what to do about it
        if error.is_offline:
            raise ClientError(error.code, error.fact, "check the address, or try again later") from error
        refuse("PUBLISHER-02", f"{url} does not relay for publishers: {error.fact}")
    finally:
        connection.close()
    return str(answer.get("sponsor")), str(answer.get("genesis"))

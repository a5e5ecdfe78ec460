"""Sign attestations as a publisher, and send their envelopes to its sponsor in order and without gaps (PB16)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import httpx

from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import format_query
from glasslog.identity import Ed25519Key
from glasslog.publishers.statements import encode_key, sign_envelope
from glasslog.rule_versions import NEWEST
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog.sealing.publisher_commitments import attest_item
from glasslog.statement import decode_statement, encode_statement
from glasslog_host.errors import refuse
from glasslog_lab._node_address import NodeAddress
from glasslog_lab._node_connection import ClientError, NodeConnection, unexpected_response
from glasslog_lab._publisher.folder import PublisherFolder
from glasslog_lab._publisher.journal import Batch, Journal, open_journal
from glasslog_lab.spool import MEDIA_TYPES, Waiting, cut_items

_CBOR = MEDIA_TYPES[".cbor"]
_DENIED, _REJECTED = 403, 422  # a spool keeps what is denied, and sets aside what is rejected
_RENUMBERINGS_MAX = 5
_REQUEST_BYTES_MAX = 256 << 10  # fewer than the 1,000 envelopes and half a block that a relay accepts
_SEQ_MAX = 1 << 62
_NOT_ABOUT_CONTENT = frozenset(["CLIENT-02", *(f"ENVELOPE-0{number}" for number in range(3, 10))])


class Standing(NamedTuple):
    """What a sponsor reports about a publisher's key: the next number, and the daily limits. It is not verified."""

    next: int
    entries_per_day: int
    bytes_per_day: int


class RelayConnection(NodeConnection):
    """A connection to a sponsor's relay, which takes plain attestations like a member's own node."""

    STATUS_PATH = "/v1/relay"

    def __init__(
        self, folder: Path, url: str | None, patience: float, transport: httpx.BaseTransport | None = None,
        sleep: Callable[[float], None] | None = None,
    ) -> None:  # fmt: skip
        self.publisher = PublisherFolder.read(folder)
        super().__init__(NodeAddress(url or self.publisher.url), patience, transport, sleep)

    def identify(self) -> tuple[str, bytes | None, bytes | None]:
        """Return the publisher's current name, its ID and its network's genesis hash."""
        return self.publisher.name, self.publisher.id, self.publisher.genesis_hash

    def state(self, key: str, wait_seconds: int = 0) -> Mapping[str, Any] | None:
        """Return a submission's state, after sending it again if the sponsor lacks it; None if it was never signed."""
        with open_journal(self.publisher.path) as journal:
            if (batch := journal.find(key)) is None or batch.published is not None:
                return None if batch is None else batch.published
            if batch.submission is None or batch.name != self.publisher.name:
                self._send_due(journal, self.publisher.read_key())
                batch = journal.find(key) or batch
        fact = f"{self.name} has no record of submission {key}, which was signed as {batch.name}"
        if batch.submission is None or batch.name != self.publisher.name:
            raise ClientError("PUBLISHER-06", fact, status=_DENIED)
        merged: dict[str, Any] = {"runs": []}
        for request in batch.submission.split():
            if (state := self.fetch_submission(request, wait_seconds)) is None:
                raise ClientError("PUBLISHER-06", fact, status=_DENIED)
            if not isinstance(runs := state.get("runs", []), list):
                raise unexpected_response(self.name, 200)
            merged = {**state, "submission": key, "count": batch.count, "runs": merged["runs"] + runs}
            if state.get("state") != "published":
                break
        return merged

    def fetch_submission(self, request: str, wait_seconds: int) -> Mapping[str, Any] | None:
        """Return the state of a request that ``post_signed`` sent; None if the relay does not know it."""
        return self._fetch_state(f"/v1/relay/submissions/{request}", wait_seconds)

    def wait_published(self, key: str, poll_seconds: int) -> Mapping[str, Any]:
        """Poll until the sponsor reports the submission as published, and return its state."""
        while (state := self.state(key, poll_seconds)) is not None:
            if state.get("state") == "published":
                return state
        fact = f"submission {key} was not signed on this machine, or was cancelled when its key was revoked"
        raise ClientError("PUBLISHER-06", fact, "submit its attestations again", status=_DENIED)

    def post(self, item: Waiting, *, as_is: bool) -> None:
        """Number, journal, sign and send a submission, after all earlier ones that the sponsor lacks."""
        items = self._list_attestations(item)
        digest, query = sha256(item.body).digest(), format_query(item.waivers, as_is=as_is)
        with open_journal(self.publisher.path) as journal:
            known, key = journal.find(item.key), self.publisher.read_key()
            if known is not None and known.digest != digest:
                raise ClientError("SUBMIT-09", "this idempotency key was used for other attestations", status=409)
            if known is not None and known.published is not None:
                return
            if known is not None and known.submission is None:
                known.query = query
                journal.save(known)
            standing = self._send_due(journal, key, item.key)
            if known is not None:
                return
            seq = max(journal.next_seq(key.public), standing.next)
            batch = Batch(item.key, key.public, seq, len(items), digest, b"".join(items), query, self.publisher.name)
            size = sum(map(len, self._sign(batch, key, seq)))
            if batch.count > standing.entries_per_day or size > standing.bytes_per_day:  # it would block the key
                fact = (
                    f"{batch.count:,} attestation(s) of {size:,} bytes exceed the whole daily quota of {batch.name}: "
                    f"{standing.entries_per_day:,} attestations and {standing.bytes_per_day:,} bytes"
                )
                raise ClientError("PUBLISHER-07", fact, status=_DENIED)
            self._send(journal, batch, key, seq, is_callers=True)

    def _list_attestations(self, item: Waiting) -> list[bytes]:
        """Return a submission's attestations. A sealed item becomes a commitment, so its salt stays here (PB9)."""
        who = self.publisher
        if item.media_type == MEDIA_TYPES[".cose"]:
            fact = "a publisher cannot submit a third party's signed statement"
            raise ClientError("ENVELOPE-02", fact, "ask a member of the network to submit it", status=_REJECTED)
        try:
            return [
                encode_statement(attest_item(part, who.genesis_hash, who.id)) if part.startswith(SEALED_ITEM) else part
                for part in cut_items(item.body, item.media_type)
            ]
        except ProtocolError as error:
            raise ClientError(error.code, error.fact, error.next_step, status=_REJECTED) from error

    def resend(self) -> None:
        """Send every journalled attestation that the sponsor lacks."""
        with open_journal(self.publisher.path) as journal:
            self._send_due(journal, self.publisher.read_key())

    def _send_due(self, journal: Journal, key: Ed25519Key, callers: str | None = None) -> Standing:
        standing = self._fetch_standing(key)
        for batch in journal.list_due(key.public, standing.next):
            first = batch.seq
            if batch.moved or batch.name != self.publisher.name:  # the former sponsor may have logged a part
                first = max(first, standing.next)
            if first < batch.seq + batch.count:
                self._send(journal, batch, key, first, is_callers=batch.key == callers)
        return standing

    def _send(self, journal: Journal, batch: Batch, key: Ed25519Key, first: int, *, is_callers: bool) -> None:
        """Journal a batch, then send it from the number ``first`` on."""
        if batch.name != self.publisher.name:
            batch.name, batch.moved, batch.submission = self.publisher.name, True, None
        accepted = list[str]()
        for attempt in range(_RENUMBERINGS_MAX + 1):
            journal.save(batch)
            try:
                for body in _pack_requests(self._sign(batch, key, first)):
                    accepted.append(self.post_signed(body, batch.query))
                break
            except ClientError as error:
                is_last = batch.seq + batch.count >= journal.next_seq(key.public)
                is_free = is_last and not (batch.moved or batch.submission or accepted)  # no sponsor has any of it
                may_renumber = is_free and error.code == "ENVELOPE-09" and attempt < _RENUMBERINGS_MAX
                if not may_renumber or (first := self._fetch_standing(key).next) <= batch.seq:
                    raise _settle(journal, batch, error, is_free=is_free, is_callers=is_callers) from error
                batch.seq = first  # another holder of the key has used the number
        batch.submission = " ".join(accepted) if first == batch.seq else None
        journal.save(batch)

    def _sign(self, batch: Batch, key: Ed25519Key, first: int) -> list[bytes]:
        who = self.publisher
        try:
            return [
                encode_statement(
                    sign_envelope(who.genesis_hash, who.name, who.id, key, seq, decode_statement(item, NEWEST)), NEWEST
                )
                for seq, item in enumerate(cut_items(batch.body, _CBOR), batch.seq)
                if seq >= first
            ]
        except ProtocolError as error:
            raise ClientError(error.code, error.fact, error.next_step, status=_REJECTED) from error

    def post_signed(self, body: bytes, query: str = "") -> str:
        """Send envelopes or a key set, and return the relay's submission ID."""
        answer = self._request_json("POST", f"/v1/relay{query}", content=body, headers={"content-type": _CBOR})
        submission = answer.get("submission")
        if not isinstance(submission, str) or not submission.replace("-", "").isalnum():
            raise unexpected_response(self.name, 202)
        return submission

    def fetch_record(self) -> Mapping[str, Any] | None:
        """Return the relay's unverified record of the publisher; None if it knows none."""
        return self._fetch_state(f"/v1/relay/publishers/{self.publisher.id.hex()}", 0)

    def _fetch_standing(self, key: Ed25519Key) -> Standing:
        """Ask for the key's next number, and refuse to sign while the sponsor would not relay for this ID and key."""
        name, record = self.publisher.name, self.fetch_record() or {"names": [], "keys": []}
        try:
            status = {item["name"]: item["status"] for item in record["names"]}.get(name)
            expected = {item["key"]: item["next"] for item in record["keys"]}.get(encode_key(key.public))
            quota: Mapping[str, int] = record.get("quota") or {}
            limits = [int(quota.get(limit, _SEQ_MAX)) for limit in ("entries_per_day", "bytes_per_day")]
        except (KeyError, TypeError, ValueError, AttributeError):
            raise unexpected_response(self.name, 200) from None
        if status == "suspended":
            raise ClientError("ENVELOPE-06", f"{name} is suspended by its sponsor", status=_DENIED)
        if status != "active":
            fact = f"{self.name} has no admission of {name} for your publisher ID {self.publisher.id.hex()}"
            raise ClientError("ENVELOPE-06", fact, "see why with `glasslog publisher status`", status=_DENIED)
        if expected is None:
            fact = f"the key set of {name} does not list this machine's key {encode_key(key.public)}"
            raise ClientError("ENVELOPE-07", fact, status=_DENIED)
        if type(expected) is not int or not 0 <= expected < _SEQ_MAX:
            raise unexpected_response(self.name, 200)
        return Standing(expected, *limits)


def _pack_requests(envelopes: Sequence[bytes]) -> Iterator[bytes]:
    """Yield request bodies. The same envelopes give the same bodies, so that the relay recognises a retry."""
    body = bytearray()
    for envelope in envelopes:
        if len(body) + len(envelope) > _REQUEST_BYTES_MAX:
            yield bytes(body)
            body.clear()
        body += envelope
    yield bytes(body)


def _settle(journal: Journal, batch: Batch, error: ClientError, *, is_free: bool, is_callers: bool) -> ClientError:
    """Free the numbers of a batch whose content was rejected, keep any other, and return the error to raise."""
    earlier = "" if is_callers else f"the earlier submission {batch.key} must be sent first: "
    status, step = _DENIED if error.is_for_good else error.status, error.next_step
    if not error.is_for_good or error.code in _NOT_ABOUT_CONTENT:
        fact = f"{earlier}{error.fact}; the signed attestations are kept, and are sent before any later ones"
    elif is_free:
        journal.remove(batch)
        if is_callers:
            return ClientError(error.code, error.fact, step, status=error.status)
        fact = f"the earlier submission {batch.key} was rejected and is dropped: {error.fact}"
        step = "run the command again: its own attestations were not sent"
    else:
        fact, step = earlier + error.fact, "cancel it with `glasslog publisher keys --rotate`"
    return ClientError(error.code, fact, step, status=status, retry_after=error.retry_after)


def describe_relay(url: str, patience: float) -> tuple[str, str]:
    """Return the member name and genesis hash that a relay claims.

    Raises:
        OperatingError: PUBLISHER-02 the server does not relay; CLIENT-nn.
    """
    connection = NodeConnection(NodeAddress(url), patience, None, None)
    try:
        answer = connection.fetch_json(RelayConnection.STATUS_PATH)
    except ClientError as error:
        if error.is_offline:
            raise ClientError(error.code, error.fact, "check the address, or try again later") from error
        refuse("PUBLISHER-02", f"{url} does not relay for publishers: {error.fact}")
    finally:
        connection.close()
    return str(answer.get("sponsor")), str(answer.get("genesis"))

"""Sign attestations as a publisher, and send their envelopes to its sponsor in order and without gaps (PB16).

A sponsor keeps every envelope that it has seen, and can log it whenever its number is next. If one attestation were
signed under two numbers, the sponsor could log the second copy after the first was withdrawn. So numbers come only from
the journal and the verified log. The relay's answers can stop the client, or make it read the log, and nothing more.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.bundle.encoding import entry_bundle
from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding.statement import decode_statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import format_query
from glasslog.publishers.registry import NameRecord
from glasslog.publishers.statements import encode_key, sign_envelope
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog.sealing.publisher_commitments import attest_item
from glasslog.text.plurals import count_of
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.http.client_errors import ClientError
from glasslog_host.http.submission_client import POLL_SECONDS, explain_budget_wait, read_budget_wait
from glasslog_host.shell_commands import format_command
from glasslog_lab.spool import MEDIA_TYPES, Waiting, cut_items
from glasslog_lab.submission.publisher.folder import PublisherFolder
from glasslog_lab.submission.publisher.journal import Batch, Journal, open_journal
from glasslog_lab.submission.publisher.relay_requests import KeyClaim, ProgressClaim, RelayRequests
from glasslog_lab.submission.publisher.verified_log import (
    Standing,
    describe_state,
    find_policy,
    open_verified,
    poll_log,
    read_standing,
)

if TYPE_CHECKING:
    import httpx2

WAIT_SECONDS_MAX = 600.0  # a sponsor that withholds a submission can call it pending for ever
_DENIED, _REJECTED, _LATER = 403, 422, 503  # a spool keeps what is denied or delayed, and sets aside what is rejected
_RENUMBERINGS_MAX = 5
_REQUEST_BYTES_MAX = 256 << 10  # fewer than the 1,000 envelopes and half a block that a relay accepts
_REREAD_SECONDS = 60.0  # a stream of submissions does not read the log for each one
_POLL_SECONDS_MIN = 1.0
_NOT_ABOUT_CONTENT = frozenset(f"ENVELOPE-0{number}" for number in range(3, 10))
_LOG_UNAVAILABLE = frozenset(["SOURCE-02", "SOURCE-03", "SOURCE-05", "LOOKUP-04"])
_SEE_STATUS = "see why with `glasslog publisher status`"
_ROTATE = "cancel it with `glasslog publisher keys --rotate`, and submit its attestations again"
_SEND_AGAIN = "run the command again; if this lasts, move to another sponsor with `glasslog publisher join URL`"


class RelayConnection(RelayRequests):
    """A connection to a sponsor's relay, which takes plain attestations like a member's own node."""

    def __init__(
        self,
        folder: Path,
        url: str | None,
        patience: float,
        transport: httpx2.BaseTransport | None = None,
        sleep: Callable[[float], None] | None = None,
    ) -> None:
        super().__init__(PublisherFolder.read(folder), url, patience, transport, sleep)
        self._standing: Standing | None = None
        self._read_at = 0.0

    def identify(self) -> tuple[str, bytes | None, bytes | None]:
        """Return the publisher's current name, its ID and its network's genesis hash."""
        return self.publisher.name, self.publisher.id, self.publisher.genesis_hash

    # --- the verified log ---

    def _read_log(self, journal: Journal) -> Standing:
        with _reading_log():
            self._standing = read_standing(self.publisher, journal, self.name, find_policy(self.publisher))
        self._read_at = time.monotonic()
        return self._standing

    def _poll_log(self, journal: Journal, is_reached: Callable[[Standing], bool]) -> Standing:
        return poll_log(lambda: self._read_log(journal), is_reached)

    def fetch(self, path: str) -> bytes:
        """Return a response's body. An entry is checked in the log, because callers sign attestations about it."""
        if path.startswith("/v1/submissions/"):
            fact = "a sponsor cannot find an entry by a publisher's submission"
            raise ClientError("PUBLISHER-05", fact, "give its log index or its attestation ID", status=_REJECTED)
        data = super().fetch(path)
        if match := re.match(r"/v1/bundles/(\d+)", path):
            index, who = int(match[1]), self.publisher
            with (
                open_journal(who.path) as journal,
                _reading_log(),
                open_verified(who, journal, self.name, find_policy(who), index + 1) as lookup,
                as_operating(),
            ):
                is_logged = lookup.has_leaf(index, entry_bundle(data).entry)
            if not is_logged:
                fact = f"{self.name} sent another entry for log index {index} than the verified log has"
                raise ClientError("PUBLISHER-02", fact, _SEND_AGAIN, status=_DENIED)
        return data

    # --- the state of a submission ---

    def state(self, key: str, wait_seconds: int = 0) -> Mapping[str, Any] | None:
        """Return a submission's state in the verified log, after sending it if it is due; None if it was never signed.

        Raises:
            ClientError: PUBLISHER-06 it cannot be published any more, or the log contradicts the sponsor.
        """
        started = time.monotonic()
        with open_journal(self.publisher.path) as journal:
            batch = journal.find(key)
            if batch is not None and batch.published is None and not self._is_sent(batch):
                self._read_log(journal)
                if _reload(journal, batch).published is None:
                    self._send_due(journal, self.publisher.read_key())
                batch = _reload(journal, batch)
        if batch is None or batch.published is not None:
            return None if batch is None else batch.published

        claim = self._ask_batch(batch, wait_seconds)  # without the lock, so that other processes can submit meanwhile
        with open_journal(self.publisher.path) as journal:
            standing = self._poll_log(
                journal, lambda seen: key not in seen.missing or seen.size >= (claim.checkpoint or 0)
            )
            if (published := _reload(journal, batch).published) is not None:
                return published
        self._require_pending(batch, standing, claim)
        if claim.is_rejected:
            self._resend_rejected(key)
        if wait_seconds:  # callers poll, and a relay need not wait as it was asked to
            time.sleep(max(0.0, started + _POLL_SECONDS_MIN - time.monotonic()))
        forecast = {"budget_wait_seconds": claim.budget_wait_seconds} if claim.budget_wait_seconds else {}
        return {**describe_state(batch, "spooled"), **forecast}

    def _resend_rejected(self, key: str) -> None:
        """Offer a rejected submission again, because later ones count only after it. A refusal ends the wait."""
        try:
            with open_journal(self.publisher.path) as journal:
                self._send_due(journal, self.publisher.read_key(), key)
        except ClientError as error:
            fact = f"{self.name} took submission {key}, but now says that it cannot log it: {error.fact}"
            step = _ROTATE if error.code == "RELAY-05" else _SEND_AGAIN
            raise ClientError("PUBLISHER-06", fact, step, status=_DENIED) from error

    def _is_sent(self, batch: Batch) -> bool:
        return batch.submission is not None and batch.name == self.publisher.name

    def _ask_batch(self, batch: Batch, wait_seconds: int) -> ProgressClaim:
        """Return the sponsor's claim about a batch's last request, which the log cannot credit before the others."""
        requests = (batch.submission or "").split() if self._is_sent(batch) else []
        return self.ask_progress(requests[-1], wait_seconds) if requests else ProgressClaim(is_known=True)

    def _require_pending(self, batch: Batch, standing: Standing, claim: ProgressClaim) -> None:
        """Raise ClientError PUBLISHER-06 if there is no point in waiting for a batch that the log lacks."""
        missing, what = standing.missing.get(batch.key), f"submission {batch.key}"
        if missing is None or standing.is_revoked(batch.signer):
            fact, step = f"the key that signed {what} was revoked before it was logged", _SEE_STATUS
        elif missing.displaced:
            fact, step = f"the log has other attestations under the numbers of {what}", _ROTATE
        elif claim.checkpoint is not None:
            fact = f"{self.name} calls {what} published, but the verified log of {standing.size:,} items lacks it"
            step = _SEND_AGAIN
        elif not claim.is_known:
            fact, step = f"{self.name} has no record of {what}, and the verified log lacks it", _SEND_AGAIN
        else:
            return
        raise ClientError("PUBLISHER-06", fact, step, status=_DENIED)

    def wait_published(self, key: str, poll_seconds: int = POLL_SECONDS) -> Mapping[str, Any]:
        """Poll until the verified log has the submission, and return its state. Raises as ``state``."""
        state = self.follow(key, WAIT_SECONDS_MAX, poll_seconds)
        if state is None:
            fact = f"submission {key} was not signed on this machine, or was cancelled when its key was revoked"
            raise ClientError("PUBLISHER-06", fact, "submit its attestations again", status=_DENIED)
        if state["state"] != "published":
            fact = f"{self.name} took submission {key}, but the verified log lacks it after {WAIT_SECONDS_MAX:g} s"
            if wait := read_budget_wait(state):
                step = f"after that time, check with `{format_command('publisher', 'status')}`"
                raise ClientError(
                    "PUBLISHER-06", f"{fact}; it says that {explain_budget_wait(wait)}", step, status=_DENIED
                )
            raise ClientError("PUBLISHER-06", fact, _SEND_AGAIN, status=_DENIED)
        return state

    # --- signing and sending ---

    def post(self, item: Waiting, *, as_is: bool) -> None:
        """Number, journal, sign and send a submission, after all earlier ones that the sponsor lacks."""
        items = self._list_attestations(item)
        digest, query = sha256(item.body).digest(), format_query(item.waivers, as_is=as_is)
        with open_journal(self.publisher.path) as journal:
            known, key = _find_same(journal, item.key, digest), self.publisher.read_key()
            if known is not None and known.published is not None:
                return
            if known is not None and known.submission is None:
                known.query = query
                journal.save(known)
            expected = self._send_due(journal, key, item.key)
            if known is not None:
                return
            self._await_numbers(journal, key, expected)
            body, name = b"".join(items), self.publisher.name
            batch = Batch(item.key, key.public, journal.next_seq(key.public), len(items), digest, body, query, name)
            self._check_quota(journal, batch, key)
            self._require_signed_once(journal, batch)
            if _find_same(journal, item.key, digest) is None:  # else the sponsor logged it after rejecting it
                self._send(journal, batch, key, batch.seq, is_callers=True)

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

    def _send_due(self, journal: Journal, key: Ed25519Key, callers: str | None = None) -> int:
        """Send the batches that the sponsor lacks, and return the number that it claimed to expect."""
        expected = self._check_standing(journal, key)
        # The claim is harmless here: it selects envelopes to repeat, and each keeps its number.
        for due in journal.list_due(key.public, expected):
            batch = _reload(journal, due)  # sending an earlier one may have read the log
            first = batch.seq
            if batch.moved or batch.name != self.publisher.name:  # the former sponsor may have logged a part
                first = max(first, expected)
            if batch.outcome is None and first < batch.seq + batch.count:
                self._send(journal, batch, key, first, is_callers=batch.key == callers)
        return expected

    def _check_standing(self, journal: Journal, key: Ed25519Key) -> int:
        """Return the number that the sponsor expects, if both the log and the sponsor allow this name and key."""
        claim, standing = self.ask_key(key.public), self._standing
        is_recent = time.monotonic() - self._read_at < _REREAD_SECONDS
        if standing is None or not is_recent or not claim.is_allowed or self._find_denial(standing, key):
            # An admission or key set that the relay already counts may be published only a moment later.
            standing = self._poll_log(journal, lambda seen: not (claim.is_allowed and self._find_denial(seen, key)))
        if (denial := self._find_denial(standing, key)) is not None:
            raise denial
        if not claim.is_allowed or claim.next is None:
            raise self._describe_refusal(claim)
        return claim.next

    def _find_denial(self, standing: Standing, key: Ed25519Key) -> ClientError | None:
        """Return the reason for which readers would reject an envelope of this name and key, if there is one."""
        name, key_set = self.publisher.name, standing.key_set
        if (status := standing.name_status(name)) == "suspended":
            return ClientError("ENVELOPE-06", f"{name} is suspended by its sponsor", status=_DENIED)
        if status != "active":
            fact = f"the log has no admission of {name} for your publisher ID {self.publisher.id.hex()}"
            return ClientError("ENVELOPE-06", fact, _SEE_STATUS, status=_DENIED)
        if key_set is None or name not in key_set.names:
            return ClientError("ENVELOPE-07", f"no current key set lists {name}", _SEE_STATUS, status=_DENIED)
        if key.public not in key_set.keys:
            fact = f"the key set of {name} does not list this machine's key {encode_key(key.public)}"
            return ClientError("ENVELOPE-07", fact, status=_DENIED)
        return None

    def _describe_refusal(self, claim: KeyClaim) -> ClientError:
        code, said = "ENVELOPE-07", "this machine's key is revoked"
        if claim.status != "active":
            state = "suspended" if claim.status == "suspended" else "not admitted"
            code, said = "ENVELOPE-06", f"{self.publisher.name} is {state}"
        fact = f"{self.name} says that {said}, which the verified log does not show"
        return ClientError(code, fact, _SEND_AGAIN, status=_DENIED)

    def _await_numbers(self, journal: Journal, key: Ed25519Key, expected: int) -> None:
        """Wait for the envelopes that the sponsor claims to have from another holder of the key, such as a CI job."""

        def is_known(_: object = None) -> bool:
            return journal.next_seq(key.public) >= expected

        if not is_known() and not is_known(self._poll_log(journal, is_known)):
            fact = (
                f"{self.name} says that this key has signed {count_of(expected, 'attestation')}, but the verified "
                f"log and this machine know only {journal.next_seq(key.public):,}; nothing was signed"
            )
            raise ClientError("PUBLISHER-06", fact, _SEND_AGAIN, status=_LATER)

    def _check_quota(self, journal: Journal, batch: Batch, key: Ed25519Key) -> None:
        """Refuse a batch that no day's quota has room for, because it would block all later ones."""
        size = sum(map(len, self._sign(batch, key, batch.seq)))

        def find_exceeded(standing: Standing) -> NameRecord | None:
            quota = standing.record.registry.name(batch.name)
            is_exceeded = quota is not None and (batch.count > quota.entries_per_day or size > quota.bytes_per_day)
            return quota if is_exceeded else None

        if self._standing is not None and find_exceeded(self._standing) is None:
            return
        if (quota := find_exceeded(self._read_log(journal))) is not None:  # it may have been raised since the last read
            fact = (
                f"{count_of(batch.count, 'attestation')} of {size:,} bytes would exceed the whole daily quota "
                f"of {batch.name}: {quota.entries_per_day:,} attestations and {quota.bytes_per_day:,} bytes"
            )
            raise ClientError("PUBLISHER-07", fact, status=_DENIED)

    def _require_signed_once(self, journal: Journal, batch: Batch) -> None:
        """Refuse a new number for an attestation whose envelope in a rejected batch could still be logged."""
        signed = batch.list_ids()
        ids = set(signed.values())
        others = [
            seq
            for rejected in journal.list_rejected()
            if rejected.signer == batch.signer
            for seq, identifier in rejected.list_ids().items()
            if identifier in ids and signed.get(seq) != identifier
        ]
        if not others:
            return
        last = max(others)

        def is_used(seen: Standing) -> bool:
            return seen.next_seq(batch.signer) > last

        # A lower number belongs to a batch that is on its way. A higher one stays free, so waiting cannot help.
        if not is_used(self._poll_log(journal, lambda seen: is_used(seen) or last >= batch.seq)):
            fact = (
                f"one of these attestations was signed as number {last} in a submission that the sponsor rejected; "
                "under a second number, the sponsor could log it again after you withdraw it"
            )
            raise ClientError("PUBLISHER-08", fact, status=_DENIED)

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
                is_free = journal.is_last(batch) and not (batch.moved or batch.submission or accepted)
                if error.code != "ENVELOPE-09":
                    raise _settle(journal, batch, error, is_free=is_free, is_callers=is_callers) from error
                if (displaced := self._count_displaced(journal, batch, key)) is None:
                    return
                # With even one of its numbers still free, that envelope would stay valid beside a renumbered one.
                if not (is_free and displaced == batch.count and attempt < _RENUMBERINGS_MAX):
                    conflict = self._describe_conflict(batch, displaced)
                    raise _settle(journal, batch, conflict, is_free=False, is_callers=is_callers) from error
                batch.seq = first = journal.next_seq(key.public)
                self._require_signed_once(journal, batch)
        batch.submission = " ".join(accepted) if first == batch.seq else None
        journal.save(batch)

    def _count_displaced(self, journal: Journal, batch: Batch, key: Ed25519Key) -> int | None:
        """Return how many of a batch's numbers the log has given to other attestations; None if it has the batch."""
        expected = self.ask_key(key.public).next or 0
        standing = self._poll_log(journal, lambda seen: seen.next_seq(key.public) >= expected)
        missing = standing.missing.get(batch.key)
        return None if missing is None else len(missing.displaced)

    def _describe_conflict(self, batch: Batch, displaced: int) -> ClientError:
        if displaced:
            fact = f"another holder of this key has used {displaced:,} of the numbers of submission {batch.key}"
            return ClientError("ENVELOPE-09", fact, f"give each machine its own key; {_ROTATE}", status=_DENIED)
        fact = f"{self.name} says that {batch.seq} is not this key's next number, which the verified log does not show"
        return ClientError("ENVELOPE-09", fact, _SEND_AGAIN, status=_DENIED)

    def _sign(self, batch: Batch, key: Ed25519Key, first: int) -> list[bytes]:
        who = self.publisher
        try:
            return [
                encode_statement(sign_envelope(who.genesis_hash, who.name, who.id, key, seq, decode_statement(item)))
                for seq, item in enumerate(cut_items(batch.body, MEDIA_TYPES[".cbor"]), batch.seq)
                if seq >= first
            ]
        except ProtocolError as error:
            raise ClientError(error.code, error.fact, error.next_step, status=_REJECTED) from error


@contextmanager
def _reading_log() -> Generator[None]:
    """Report a failure to read the log as one of the sponsor, so that a spool keeps the submission."""
    try:
        yield
    except OperatingError as error:
        status = 0 if error.code in _LOG_UNAVAILABLE else _DENIED
        raise ClientError(error.code, error.fact, error.next_step, status=status) from error


def _reload(journal: Journal, batch: Batch) -> Batch:
    return journal.find(batch.key) or batch


def _find_same(journal: Journal, key: str, digest: bytes) -> Batch | None:
    """Return the batch with an idempotency key, which must have this content."""
    known = journal.find(key)
    if known is not None and known.digest != digest:
        raise ClientError("SUBMIT-09", "this idempotency key was used for other attestations", status=409)
    return known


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
        journal.reject(batch)
        if is_callers:
            return ClientError(error.code, error.fact, step, status=error.status)
        fact = f"the earlier submission {batch.key} was rejected and is dropped: {error.fact}"
        step = "run the command again: its own attestations were not sent"
    else:
        fact, step = earlier + error.fact, "cancel it with `glasslog publisher keys --rotate`"
    return ClientError(error.code, fact, step, status=status, retry_after=error.retry_after)

"""Decide whether a sponsor relays a request: signatures, the acceptance rule, quotas and the gate (PB14).

The public process runs these checks first, so that only acceptable requests reach the node, which runs them again.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Generator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import cast

import trio

from glasslog.encoding import codec
from glasslog.encoding.codec import Map
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement
from glasslog.errors import AdmissionError, DecodeError, ProtocolError
from glasslog.gate.rejections_and_waivers import GateError
from glasslog.gate.submission_check import GATE
from glasslog.ledger.entry import Member
from glasslog.limits import HEADER_LEAF_BYTES_MAX
from glasslog.predicates.field_types import PUBLISHER, STATEMENT
from glasslog.predicates.protective_entries import is_protective
from glasslog.publishers.statements import (
    ParsedAdmission,
    PublisherEntry,
    VerifiedEnvelope,
    VerifiedKeySet,
    verify_publisher_entry,
)
from glasslog.publishers.withheld_envelope import WithheldEnvelope
from glasslog.rule_versions import BUDGETS_FROM, Rules
from glasslog_host.errors import RequestError
from glasslog_node.config import NodeConfig
from glasslog_node.relay.state import DAY_SECONDS, PENDING, Item, RelayState, View, today
from glasslog_node.submission.request_body_parser import PresubmissionError, read_batch
from glasslog_store.publisher_table import PublisherTable
from glasslog_store.store import Store

BODY_BYTES_MAX = 1 << 20
ENVELOPES_MAX = 1_000
KEY_SETS_PER_DAY = 48
_ENTRY_BYTES = 80  # the most that an entry adds to its statement in a block
_STATUS = {
    "ENVELOPE-04": 403,
    "ENVELOPE-05": 403,
    "ENVELOPE-06": 403,
    "ENVELOPE-07": 403,
    "ENVELOPE-08": 409,
    "ENVELOPE-09": 409,
}


@dataclass(frozen=True, slots=True)
class RelayRequest:
    """A request's statements in canonical CBOR, the first of them verified, and its options for the gate."""

    statements: Sequence[bytes]
    first: VerifiedEnvelope | VerifiedKeySet
    as_is: bool
    waivers: frozenset[str]

    @property
    def signer(self) -> dict[str, object]:
        """The name and ID that the request claims, for the audit log."""
        name = self.first.name if isinstance(self.first, VerifiedEnvelope) else self.first.names[0]
        return {"publisher": name, "publisher_id": self.first.publisher.hex()}

    @property
    def submission(self) -> str:
        """The submission's name, which is the same for every retry."""
        return f"relay-{sha256(b''.join(self.statements)).hexdigest()[:48]}"


class RelayChecks:
    """The checks of one sponsor. Parsing, signatures and the gate run in a thread of their own."""

    def __init__(self, state: RelayState) -> None:
        self.state = state
        self._thread = trio.CapacityLimiter(1)

    def read_terms(self) -> tuple[Member, Rules]:
        """Return the sponsor's membership and the log's rules in the current epoch.

        Raises:
            RequestError: SUBMIT-10 (403), the sponsor is not an author.
        """
        members = self.state.store.epochs()[-1].members
        member = members.member(self.state.sponsor)
        if member is None or member.author_key is None:
            fact = f"{self.state.sponsor} is not admitted as an author, so it cannot relay"
            raise RequestError("SUBMIT-10", fact, "use another sponsor", status=403)
        return member, members.term.rules

    async def parse(self, body: bytes, media_type: str, *, as_is: bool, waivers: frozenset[str]) -> RelayRequest:
        """Split a body and verify its first statement.

        Raises:
            RequestError: the body is malformed, or has too many statements.
        """

        def work() -> RelayRequest:
            rules = self.read_terms()[1]
            statements = read_batch(body, media_type, rules).items.decode_all()
            if len(statements) > ENVELOPES_MAX:
                fact = f"the batch has {len(statements):,} attestations, but the limit is {ENVELOPES_MAX:,}"
                raise RequestError("HTTP-04", fact, status=413)
            return RelayRequest(statements, self.verify(statements[0], 0, rules), as_is, waivers)

        return await trio.to_thread.run_sync(work, limiter=self._thread)

    async def select_missing(self, request: RelayRequest) -> RelayRequest:
        """Return the part of a request that would be spooled: all of a new one, or what was rejected before (S12)."""
        known = self.state.store.submission(request.submission.encode())
        if known is None or not known.rejected:
            return request
        statements = [request.statements[position] for position in known.rejected]
        first = await trio.to_thread.run_sync(self.verify, statements[0], 0, self.read_terms()[1], limiter=self._thread)
        return replace(request, statements=statements, first=first)

    async def screen(self, request: RelayRequest) -> list[Item]:
        """Verify all statements and run the gate, but only if the first is authorised and the quota has room.

        Raises:
            RequestError: as ``accept``; GATE-nn (422).
        """
        await self.accept(request, [Item(request.first, len(request.statements[0]))])
        return await trio.to_thread.run_sync(self._screen, request, limiter=self._thread)

    async def accept(self, request: RelayRequest, items: Sequence[Item]) -> None:
        """Check that readers would credit ``items`` after all that is spooled, and that the request fits the quotas.

        Raises:
            RequestError: ENVELOPE-nn, or RELAY-02 to RELAY-06.
        """
        await self.state.use(request.first.publisher, partial(self._accept, request, items))

    def verify(self, data: bytes, position: int, rules: Rules) -> VerifiedEnvelope | VerifiedKeySet:
        """Verify an envelope or key set.

        Raises:
            RequestError: (400) it is invalid, or neither.
        """
        try:
            statement = decode_statement(data, rules)
            entry = verify_publisher_entry(statement, self.state.genesis_hash)
            if isinstance(entry, VerifiedEnvelope):
                _refuse_unsigned(statement, entry)
        except ProtocolError as error:
            raise refusal(error, position) from error
        if entry is None or isinstance(entry, ParsedAdmission):
            raise _mixed(position)
        return entry

    def _screen(self, request: RelayRequest) -> list[Item]:
        rules, first = self.read_terms()[1], request.first
        items = [Item(first, len(request.statements[0]))]
        for position, data in enumerate(request.statements[1:], 1):
            items.append(Item(self.verify(data, position, rules), len(data)))
            if isinstance(first, VerifiedKeySet) or _signer(items[-1].entry) != _signer(first):
                raise _mixed(position)
        inner = [codec.encode(entry.statement) for entry, _ in items if isinstance(entry, VerifiedEnvelope)]
        try:
            if not request.as_is:
                GATE.check(inner or request.statements, request.waivers)
        except GateError as error:
            raise PresubmissionError(error) from error
        return items

    def _accept(self, request: RelayRequest, items: Sequence[Item], view: View) -> None:
        first, day = request.first, today()
        used, count, size = view.usage(first.publisher, day), len(request.statements), sum(map(len, request.statements))
        if isinstance(first, VerifiedKeySet) and not view.names(first.publisher):
            raise RequestError("RELAY-06", f"no member has admitted the publisher {first.publisher.hex()}", status=403)
        apply_all(view, self.state.sponsor, items)
        if isinstance(first, VerifiedKeySet):
            if used.key_sets >= KEY_SETS_PER_DAY:
                fact = f"this member has relayed {used.key_sets} key sets of this publisher today, which is the limit"
                raise _over_quota(fact, "send it through another member that relays", {})
        elif (record := view.registry.name(first.name)) is not None:
            entries_left, bytes_left = record.entries_per_day - used.entries, record.bytes_per_day - used.size
            if count > entries_left or size > bytes_left:
                fact = (
                    f"{first.name} has used {used.entries:,} of {record.entries_per_day:,} entries and {used.size:,} "
                    f"of {record.bytes_per_day:,} bytes today: no room for {count:,} more, of {size:,} bytes"
                )
                raise _over_quota(fact, None, {"entries_left": max(0, entries_left), "bytes_left": max(0, bytes_left)})
        self._check_share(view, request)

    def _check_share(self, view: View, request: RelayRequest) -> None:
        """Keep the relayed entries that are not final within half of the member's quota, so that no height has more.

        Envelopes leave an eighth of that to key sets, so that they cannot delay a revocation. Under a byte budget the
        envelopes may wait for long, so a request with a withdrawal may use half of that eighth.
        """
        member, rules = self.read_terms()
        entries_max, bytes_max = member.quota_entries // 2, (member.quota_bytes - HEADER_LEAF_BYTES_MAX) // 2
        if not isinstance(request.first, VerifiedKeySet):
            has_withdrawal = rules.version >= BUDGETS_FROM and any(map(is_protective, request.statements))
            divisor = 16 if has_withdrawal else 8
            entries_max -= entries_max // divisor
            bytes_max -= bytes_max // divisor
        count = len(request.statements)
        size = sum(map(len, request.statements)) + count * _ENTRY_BYTES
        if count > entries_max or size > bytes_max:
            fact = f"the sponsor relays at most {entries_max:,} entries and {bytes_max:,} bytes at a time"
            raise RequestError(
                "RELAY-05", fact, status=413, members={"entries_max": entries_max, "bytes_max": bytes_max}
            )
        waiting = [item.size + _ENTRY_BYTES for item in view.pending if not isinstance(item.entry, ParsedAdmission)]
        if len(waiting) + count > entries_max or sum(waiting) + size > bytes_max:
            raise RequestError("RELAY-04", f"{len(waiting):,} relayed entries are waiting to be finalized", status=429)


@contextmanager
def open_relay(config: NodeConfig, store: Store, genesis_hash: bytes, *, writes: bool) -> Generator[RelayChecks | None]:
    """Yield a sponsor's checks; None if the node does not relay. Only the node itself ``writes`` the table."""
    with closing(PublisherTable(config.publishers, store, config.name, readonly=not writes)) as table:
        yield (
            RelayChecks(RelayState(store, table, config.name, genesis_hash, writes=writes))
            if config.http.relay
            else None
        )


def is_table_right(folder: Path, store: Store, sponsor: str) -> bool:
    """Derive a sponsor's table of publishers again, and return whether the one in ``folder`` has the same rows.

    Raises:
        StoreError: the log or the table cannot be read, or there is no room for a second table.
    """
    with closing(PublisherTable(folder, store, sponsor, readonly=True)) as table, table.read() as rows:
        size = rows.size
        digest = rows.hash_stored()
    if not size:
        return True  # the node begins such a table again by itself
    second = folder / ".check"
    shutil.rmtree(second, ignore_errors=True)  # left by an interrupted check
    try:
        with closing(PublisherTable(second, store, sponsor)) as table:
            state = RelayState(store, table, sponsor, store.genesis_hash, writes=True)
            while not state.advance(size):
                pass
            with table.read() as rows:
                return rows.hash_stored() == digest
    finally:
        shutil.rmtree(second, ignore_errors=True)


def apply_all(view: View, sponsor: str, items: Sequence[Item]) -> None:
    """Apply new items to a view.

    Raises:
        RequestError: ENVELOPE-04 to ENVELOPE-09, readers would reject one.
    """
    for position, item in enumerate(items):
        try:
            view.apply(PENDING, sponsor, item, today())
        except AdmissionError as error:
            rejected, entry = refusal(error, position if len(items) > 1 else None), item.entry
            if isinstance(entry, VerifiedKeySet) and (current := view.registry.key_set(entry.publisher)):
                rejected.members["expected"] = current.serial + 1
            elif isinstance(entry, VerifiedEnvelope) and error.code == "ENVELOPE-09":
                rejected.members["expected"] = view.registry.next_seq(entry.publisher, entry.key) - position
            raise rejected from error


def refusal(error: ProtocolError, position: int | None = None) -> RequestError:
    """Return the HTTP error for an invalid or unauthorised statement."""
    fact = f"attestation {position}: {error.fact}" if position else error.fact
    status = _STATUS.get(error.code, 400)
    return RequestError(error.code, fact, error.next_step, status=status, members={"statement": position or 0})


def _refuse_unsigned(statement: Statement, entry: VerifiedEnvelope) -> None:
    """Refuse fields that an envelope's signature does not cover: they would pass the gate and use up the quota."""
    fields = cast("Map", statement["predicate"])
    signed: Map = {
        name: fields[name]
        for name in ("name", "key", "seq", "predicateType", "predicate", "signature")
        if name in fields
    }
    signed |= {"publisher": {"digest": {PUBLISHER: entry.publisher}}, "statement": {"digest": {STATEMENT: entry.id}}}
    if statement != {**entry.statement, "predicateType": ENVELOPE_TYPE, "predicate": signed}:
        raise DecodeError("ENVELOPE-01", "the envelope has fields that its signature does not cover", "remove them")


def _signer(entry: PublisherEntry | WithheldEnvelope) -> tuple[bytes, str, bytes] | None:
    return (entry.publisher, entry.name, entry.key) if isinstance(entry, VerifiedEnvelope) else None


def _mixed(position: int) -> RequestError:
    fact = "a request to relay holds envelopes of one name and key, or one key set"
    return refusal(DecodeError("ENVELOPE-01", fact, "send it through a publisher's context"), position)


def _over_quota(fact: str, step: str | None, members: dict[str, object]) -> RequestError:
    seconds = DAY_SECONDS - int(time.time()) % DAY_SECONDS
    return RequestError("RELAY-03", fact, step, status=429, members={"retry_after": seconds, **members})

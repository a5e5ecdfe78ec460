"""Log publishers' envelopes, key sets and admissions as this member's submissions (PB2, PB14)."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import structlog
import trio

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import Admission, Quota
from glasslog.publishers.statements import ADMISSION_TYPE, ParsedAdmission, VerifiedKeySet, make_admission, sponsor_of
from glasslog_host.errors import RequestError, StoreError
from glasslog_node.relay.checks import RelayChecks, RelayRequest, apply_all, refusal
from glasslog_node.relay.state import Item, View, fold_label
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import Acknowledgement, Author

DEFAULT_QUOTA = Quota(entries_per_day=1_000, bytes_per_day=4 << 20)
_RETRY_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class Admitted:
    """A name's admission. ``submission`` is None if the published log already had it."""

    entry: ParsedAdmission
    submission: str | None


class Sponsor:
    """The node's side of the relay. A check and its submission hold one lock, so each check sees all earlier ones."""

    def __init__(self, checks: RelayChecks, author: Author) -> None:
        self._checks = checks
        self._state = checks.state
        self._author = author
        self._lock = trio.Lock()

    async def run(self) -> None:
        """Keep the table up to date until cancelled. A failure stops only the relay, never the node."""
        while True:
            finalized = self._author.next_height()
            try:
                await self._state.follow()
            except StoreError as error:
                structlog.get_logger("relay").error("relaying is paused", code=error.code, fact=error.fact)
                if error.code == "STORE-03":  # of the table or the store; the node checks both (storage.md, S26)
                    self._state.store.damage.add(error)
                await trio.sleep(_RETRY_SECONDS)
            except Exception:  # noqa: BLE001 - the boundary: another member's entry must not end this node
                structlog.get_logger("relay").exception("bug: relaying is paused")
                await trio.sleep(_RETRY_SECONDS)
            else:
                await finalized.wait()

    async def relay(self, request: RelayRequest) -> Acknowledgement:
        """Check a request and spool it durably, unless it was accepted before. Raises as ``RelayChecks``."""
        self._require_state()
        name = request.submission
        try:
            missing = await self._checks.select_missing(request)
            items = await self._checks.screen(missing)
            async with self._lock:
                await self._checks.accept(missing, items)
                return await self._author.submit(batch_of(request.statements, as_is=True), key=name)
        except RequestError:
            state = self._author.state(name)
            if state is None or state.rejected:  # otherwise a concurrent retry came first
                raise
        return Acknowledgement(name, len(request.statements), repeated=True)

    async def admit(self, key_set: Statement, edit: Callable[[Admission], Admission]) -> Admitted:
        """Log a request's key set with the admission of its name. ``edit`` changes the earlier or default admission.

        Raises:
            RequestError: ENVELOPE-nn, the request is invalid; RELAY-07 or RELAY-11, the name is refused.
        """
        try:
            data = encode_statement(key_set, self._author.rules)
        except ProtocolError as error:
            raise refusal(error) from error
        keys = self._checks.verify(data, 0, self._author.rules)
        assert isinstance(keys, VerifiedKeySet), "decode_request checks the type"
        name = read_subjects(key_set)[0].name

        def plan(view: View) -> tuple[ParsedAdmission, list[bytes]]:
            self._check_name(view, name)
            _require_unmarked(view, keys.publisher)
            earlier = view.admission(name) or Admission(status="active", quota=DEFAULT_QUOTA)
            if earlier.status == "suspended":  # a repeated request must not give a stolen key its name back
                step = f"if its keys are safe, run `glasslog publisher resume {name}` first"
                raise RequestError("RELAY-11", f"{name} is suspended", step, status=422)
            admission = edit(earlier)
            if "." in name.partition("@")[0] and admission.domain_checked is None:
                raise _refused_name(f"the domain of {name} was not checked", "use `glasslog publisher admit`")
            current = view.registry.key_set(keys.publisher)
            is_new = current is None or keys.serial > current.serial
            if name not in (keys.names if is_new or current is None else current.names):
                step = "ask for a new request from `glasslog publisher join`"
                raise _refused_name(f"the publisher's latest key set does not list {name}", step)
            return ParsedAdmission(name, keys.publisher, admission), [data] if is_new else []

        return await self._log_admission(keys.publisher, plan)

    async def change(self, name: str, edit: Callable[[Admission], Admission]) -> Admitted:
        """Log a changed admission of one of this sponsor's names.

        Raises:
            RequestError: RELAY-06 (404), it never admitted the name.
        """

        def plan(view: View) -> tuple[ParsedAdmission, list[bytes]]:
            earlier, record = view.admission(name), view.registry.name(name)
            if earlier is None or record is None:
                step = "check the name; a new one needs `glasslog publisher admit` with the publisher's request"
                fact = f"{self._state.sponsor} has not admitted {name}"
                if any(order.stub.type == ADMISSION_TYPE for order in self._state.store.orders.read().values()):
                    fact += ", unless it withholds that admission"
                    step += ", and a withheld one needs `glasslog node withhold --lift`"
                raise RequestError("RELAY-06", fact, step, status=404)
            return ParsedAdmission(name, record.publisher, edit(earlier)), []

        return await self._log_admission(None, plan)

    def check_index(self, index: int) -> None:
        """Refuse a mark from an index that the log has not reached. It would refuse nothing, so it is a typo.

        Raises:
            RequestError: RELAY-10 (422).
        """
        if index > (size := self._state.store.size):
            raise RequestError("RELAY-10", f"log index {index} is beyond the log, which has {size} items", status=422)

    async def _log_admission(
        self, publisher: bytes | None, plan: Callable[[View], tuple[ParsedAdmission, list[bytes]]]
    ) -> Admitted:
        self._require_state()
        async with self._lock:
            entry, statements = await self._state.use(publisher, partial(self._prepare, plan))
            if not statements:
                return Admitted(entry, None)
            receipt = await self._author.submit(batch_of(statements), key=f"admit-{secrets.token_hex(16)}")
        return Admitted(entry, receipt.submission)

    def _prepare(
        self, plan: Callable[[View], tuple[ParsedAdmission, list[bytes]]], view: View
    ) -> tuple[ParsedAdmission, list[bytes]]:
        entry, statements = plan(view)
        record, earlier = view.registry.name(entry.name), view.admission(entry.name)
        apply_all(view, self._state.sponsor, [Item(entry, 0)])
        is_published = record is not None and record.latest_index < self._state.store.published_size
        if is_published and earlier == entry.predicate and not statements:
            return entry, []
        return entry, [*statements, encode_statement(make_admission(entry.name, entry.publisher, entry.predicate))]

    def _check_name(self, view: View, name: str) -> None:
        label, sponsor = name.partition("@")[0], self._state.sponsor
        if sponsor_of(name) != sponsor:
            fact = f"the request is for {name}, but this member is {sponsor}"
            raise RequestError("ENVELOPE-04", fact, f"send it to {sponsor_of(name)}", status=403)
        if view.admission(name) is None:
            members = {member.name for epoch in self._state.store.epochs() for member in epoch.members.members}
            alike = next(
                (f"the member {other}" for other in sorted(members) if fold_label(other) == fold_label(label)), None
            )
            if other := alike or view.find_alike(label):
                raise _refused_name(f"{name} looks like {other}")

    def _require_state(self) -> None:
        if self._state.store.state_lost:
            raise RequestError("RELAY-02", "the sponsor is recovering its lost state", status=503)


def _require_unmarked(view: View, publisher: bytes) -> None:
    """Refuse a request of a publisher that this sponsor has marked: a thief of its root key can sign requests too."""
    for name in view.names(publisher):
        admission = view.admission(name)
        if admission is not None and admission.status == "suspended" and admission.compromised_from is not None:
            fact = f"this request is signed by the root key of {name}, which is marked as compromised"
            step = (
                "ask the owner for a request from a new identity, made with `glasslog publisher new`; or, if the root "
                f"key was not stolen, run `glasslog publisher resume {name}` first"
            )
            raise RequestError("RELAY-11", fact, step, status=422)


def _refused_name(fact: str, step: str | None = None) -> RequestError:
    return RequestError("RELAY-07", fact, step, status=422)

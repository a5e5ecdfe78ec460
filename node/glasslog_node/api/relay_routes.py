"""HTTP routes for publishers, in the public process and in the node, and for admitting them (PB14)."""

from __future__ import annotations

import json
import math
import re
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import date
from pathlib import Path
from typing import Annotated, Any, Literal

import httpx2
import structlog
import trio
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.errors import ProtocolError
from glasslog.predicates.publishers import Admission, Quota, is_publisher_name
from glasslog.predicates.schema import dump_record, load_record
from glasslog.publishers.request import decode_request
from glasslog.publishers.statements import VerifiedEnvelope, encode_key, sponsor_of
from glasslog.rule_versions import BUDGETS_FROM
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.keys.key_files import read_token
from glasslog_node.api.access import Call, describe_peer
from glasslog_node.api.audit_log import AuditLog
from glasslog_node.api.client_addresses import TrustedProxies
from glasslog_node.api.private_routes import NodeServices, json_response, progress_response, read_wait
from glasslog_node.api.request_validation import BodyLimits, read_as_is, read_body, read_media_type, read_waive
from glasslog_node.config import LOOPBACK_NETWORKS, NodeConfig
from glasslog_node.relay.checks import BODY_BYTES_MAX, RelayChecks, RelayRequest, refusal
from glasslog_node.relay.sponsor import Admitted, Sponsor
from glasslog_node.relay.state import View, today
from glasslog_node.submission.progress import SubmissionState, read_state
from glasslog_node.submission.request_body_parser import CBOR, COSE, JSON, SEALED
from glasslog_node.submission.service import Acknowledgement
from glasslog_store.spool import Stage

PATH = "/v1/relay"
UNITS_PER_SECOND = 100  # per client; a request costs one unit, and one more for each _UNIT_BYTES of its body
UNITS_MAX = 2_000
REQUESTS_AT_ONCE = 320
REQUESTS_PER_PROXY = 256  # fewer than all, so that a local process that poses as a proxy cannot hold them all
REQUESTS_PER_CLIENT = 16
_UNIT_BYTES = 2_048
_CLIENTS_MAX = 65_536
_POLL_SECONDS = 0.05
_FORECAST_SECONDS = 0.25  # between two questions to the node about its budget, because anybody can cause them
_LIMITS = BodyLimits(BODY_BYTES_MAX, 20.0)
_Endpoint = Callable[[Request], Awaitable[Response]]
_AddForecast = Callable[[SubmissionState], Awaitable[SubmissionState]]
_Amount = Annotated[int, Field(ge=0, lt=1 << 53)]


class _Change(BaseModel):
    """The fields of an admission to change; the others keep their values."""

    model_config = ConfigDict(extra="forbid", strict=True)

    request: str | None = None
    name: str | None = None
    status: Literal["active", "suspended"] | None = None
    entries_per_day: _Amount | None = None
    bytes_per_day: _Amount | None = None
    organisation: str | None = None
    domain_checked: date | None = None
    compromised_from: _Amount | None = None

    def edit(self, admission: Admission) -> Admission:
        quota = admission.quota
        quota = Quota(
            entries_per_day=quota.entries_per_day if self.entries_per_day is None else self.entries_per_day,
            bytes_per_day=quota.bytes_per_day if self.bytes_per_day is None else self.bytes_per_day,
        )
        status = self.status or admission.status
        # A mark refuses the releases from its index up to the admission that has it, and no later admission undoes
        # that. Copying it beyond the suspension would also refuse what the publisher releases after being resumed.
        kept = admission.compromised_from if admission.status == status == "suspended" else None
        mark = min((index for index in (kept, self.compromised_from) if index is not None), default=None)
        fields = dump_record(replace(admission, quota=quota, status=status, compromised_from=mark))
        fields |= {} if self.organisation is None else {"organisation": {"name": self.organisation}}
        fields |= {} if self.domain_checked is None else {"domainChecked": self.domain_checked.isoformat()}
        return load_record(Admission, fields, "admission")


class ClientLimits:
    """Limits the rate and the concurrent requests of each client: an IPv4 address, or an IPv6 network of 64 bits."""

    def __init__(self, trusted_proxies: Sequence[str] = LOOPBACK_NETWORKS) -> None:
        self._proxies = TrustedProxies(trusted_proxies)
        self._buckets = OrderedDict[str, tuple[float, float]]()  # units left, and when
        self._running: list[str] = []  # the client of each request in progress
        self._running_peers: list[str] = []

    def guard(self, handler: _Endpoint) -> _Endpoint:
        """Return a handler that first applies the limits."""

        async def endpoint(request: Request) -> Response:
            peer, client = self._proxies.identify(request)
            length = request.headers.get("content-length", "")
            unknown = BODY_BYTES_MAX if request.method == "POST" else 0
            self._charge(
                client, 1 + min(int(length[:20]) if length.isdecimal() else unknown, BODY_BYTES_MAX) // _UNIT_BYTES
            )
            if (
                len(self._running) >= REQUESTS_AT_ONCE
                or self._running_peers.count(peer) >= REQUESTS_PER_PROXY
                or self._running.count(client) >= REQUESTS_PER_CLIENT
            ):
                raise RequestError("RELAY-04", "too many requests to the relay are in progress", status=429)
            self._running.append(client)
            self._running_peers.append(peer)
            try:
                return await handler(request)
            finally:
                self._running.remove(client)
                self._running_peers.remove(peer)

        return endpoint

    def _charge(self, client: str, units: int) -> None:
        now = trio.current_time()
        left, then = self._buckets.get(client, (UNITS_MAX, now))
        left = min(UNITS_MAX, left + (now - then) * UNITS_PER_SECOND) - units
        if left < 0:
            members = {"retry_after": math.ceil(-left / UNITS_PER_SECOND)}
            raise RequestError(
                "RELAY-04", "this address has exceeded the relay's rate limit", status=429, members=members
            )
        self._buckets[client] = (left, now)
        self._buckets.move_to_end(client)
        if len(self._buckets) > _CLIENTS_MAX:
            self._buckets.popitem(last=False)


def public_relay_routes(
    checks: RelayChecks | None, origin: str, config: NodeConfig, node: httpx2.AsyncClient, audit: AuditLog
) -> list[Route]:
    """Return the public process's routes. Only a new request that passes every check is forwarded to ``node``."""
    limits, wait_seconds_max = ClientLimits(config.http.trusted_proxies), config.http.wait_timeout_ms_max / 1000

    async def relay(request: Request) -> Response:
        checker, record = _require(checks), {**describe_peer(request), "route": f"POST {PATH}"}
        try:
            parsed = await _read_request(request, checker)
            record |= parsed.signer
            if (known := await _screen(checker, parsed)) is not None:
                return _acknowledge(known)
        except RequestError as error:
            record |= {"result": "denied", "status": error.status, "code": error.code}
            if not audit.is_repeated_denial(record):
                audit.add("denials", record)
            raise
        return await _forward(node, config.relay_token, parsed, record)

    forecasts = _NodeForecasts(node, checks)
    return _make_routes(limits.guard(relay), checks, origin, wait_seconds_max, limits, forecasts.add)


class _NodeForecasts:
    """Asks the node how long a submission must wait for the byte budget, which the store does not say."""

    def __init__(self, node: httpx2.AsyncClient, checks: RelayChecks | None) -> None:
        self._node = node
        self._checks = checks
        self._asked_at = -math.inf

    async def add(self, state: SubmissionState) -> SubmissionState:
        """Return a submission's progress, with the node's forecast if it is available."""
        if state.stage is not Stage.SPOOLED or trio.current_time() < self._asked_at + _FORECAST_SECONDS:
            return state
        self._asked_at = trio.current_time()
        with suppress(httpx2.HTTPError, ValueError, RequestError):
            if _require(self._checks).read_terms()[1].version >= BUDGETS_FROM:
                answer = await self._node.get(f"{PATH}/submissions/{state.submission}", timeout=2)
                return replace(state, budget_wait_seconds=answer.json().get("budget_wait_seconds", 0))
        return state


async def _screen(checks: RelayChecks, request: RelayRequest) -> Acknowledgement | None:
    """Run every check on a new request; return the earlier answer to a repeated one."""
    if (known := _find_known(checks, request)) is None:
        try:
            missing = await checks.select_missing(request)
            await checks.accept(missing, await checks.screen(missing))
        except RequestError:
            if (known := _find_known(checks, request)) is None:  # otherwise a concurrent retry came first
                raise
    return known


def node_relay_routes(
    checks: RelayChecks | None, sponsor: Sponsor | None, origin: str, writes: NodeServices
) -> list[Route]:
    """Return the node's routes, whose writes need the scope ``relay`` or ``admit``."""

    async def relay(request: Request, call: Call) -> Response:
        parsed = await _read_request(request, _require(checks))
        is_envelope = isinstance(parsed.first, VerifiedEnvelope)
        call.record |= parsed.signer
        receipt = _find_known(_require(checks), parsed) or await _require(sponsor).relay(parsed)
        if not receipt.repeated:
            writes.metrics.accepted.inc(receipt.count)
            writes.metrics.relayed.labels(kind="envelope" if is_envelope else "key-set").inc(receipt.count)
        call.record |= {"submission": receipt.submission, "count": receipt.count, "repeated": receipt.repeated}
        return _acknowledge(receipt)

    async def admit(request: Request, call: Call) -> Response:
        member = _require(checks).read_terms()[0]
        admitted = await _admit(_require(sponsor), await read_body(request, _LIMITS), member.name)
        entry, quota = admitted.entry, admitted.entry.predicate.quota
        call.record |= {
            "publisher": entry.name,
            "publisher_id": entry.publisher.hex(),
            "submission": admitted.submission,
        }
        call.record["admission"] = entry.predicate.status
        if (mark := entry.predicate.compromised_from) is not None:
            call.record["compromised_from"] = mark
        return json_response(
            {
                "name": entry.name,
                "publisher": entry.publisher.hex(),
                "status": entry.predicate.status,
                "entries_per_day": quota.entries_per_day,
                "bytes_per_day": quota.bytes_per_day,
                "compromised_from": mark,
                "submission": admitted.submission,
            }
        )

    async def add_forecast(state: SubmissionState) -> SubmissionState:
        return writes.submissions.add_forecast(state)

    return [
        writes.access.route("POST", "/v1/publishers", "admit", admit),
        *_make_routes(
            writes.access.route("POST", PATH, "relay", relay).endpoint,
            checks,
            origin,
            writes.wait_seconds_max,
            ClientLimits(),
            add_forecast,
        ),
    ]


async def _admit(sponsor: Sponsor, body: bytes, member: str) -> Admitted:
    try:
        change = _Change.model_validate_json(body)
    except ValidationError as error:
        detail = error.errors()[0]
        fact = f"the body is malformed: {'.'.join(map(str, detail['loc']))[:80] or 'JSON'}: {detail['msg']}"
        raise RequestError("HTTP-01", fact, status=400) from error
    if change.compromised_from is not None:
        if change.status != "suspended" or change.name is None:
            fact = "compromised_from needs a publisher's name and the status suspended"
            raise RequestError("HTTP-01", fact, "add both", status=400)
        sponsor.check_index(change.compromised_from)
    if change.request is not None and change.name is None:
        try:
            key_set = decode_request(change.request)
        except ProtocolError as error:
            raise refusal(error) from error
        return await sponsor.admit(key_set, change.edit)
    name = change.name if "@" in (change.name or "") else f"{change.name}@{member}"
    if change.request is not None or change.name is None or not is_publisher_name(name or ""):
        raise RequestError("HTTP-01", "the body needs either a request or a publisher's name", "give one", status=400)
    return await sponsor.change(name or "", change.edit)


def _make_routes(
    post: _Endpoint,
    checks: RelayChecks | None,
    origin: str,
    wait_seconds_max: float,
    limits: ClientLimits,
    add_forecast: _AddForecast,
) -> list[Route]:
    """Return the routes that both processes serve. They differ only in ``post`` and ``add_forecast``."""

    async def dispatch(request: Request) -> Response:
        return await (post if request.method == "POST" else limits.guard(describe))(request)

    async def describe(_request: Request) -> Response:
        state, rules = _require(checks).state, _require(checks).read_terms()[1]
        value = {
            "sponsor": state.sponsor,
            "origin": origin,
            "genesis": state.genesis_hash.hex(),
            "rules": rules.version,
        }
        return json_response(value)

    async def follow(request: Request) -> Response:
        state, submission = _require(checks).state, request.path_params["submission"]
        stage, seconds = read_wait(request, wait_seconds_max)
        deadline = trio.current_time() + seconds
        while True:
            found = read_state(state.store, state.sponsor, submission, state.store.published_size)
            if found is None or not re.fullmatch("relay-[0-9a-f]{48}", submission):  # the member's own are private
                step = "use the `submission` field of a 202 response"
                raise RequestError("HTTP-10", "there is no such submission", step, status=404)
            if found.ends_wait_for(stage) or trio.current_time() >= deadline:
                return progress_response(request, await add_forecast(found))
            await trio.sleep(_POLL_SECONDS)

    async def publisher(request: Request) -> Response:
        state, text = _require(checks).state, request.path_params["publisher"]
        if not re.fullmatch("[0-9a-f]{64}", text):
            raise RequestError(
                "HTTP-13", "a publisher ID has 64 lowercase hexadecimal digits", "correct it", status=400
            )
        identifier = bytes.fromhex(text)
        _require(checks).read_terms()  # only an author keeps the table
        return json_response(await state.use(identifier, lambda view: _describe(view, identifier, state.sponsor)))

    return [
        Route(PATH, dispatch, methods=["GET", "POST"]),
        Route(f"{PATH}/submissions/{{submission}}", follow),
        Route(f"{PATH}/publishers/{{publisher}}", limits.guard(publisher)),
    ]


def _describe(view: View, publisher: bytes, sponsor: str) -> dict[str, object]:
    registry, used = view.registry, view.usage(publisher, today())
    key_set = registry.key_set(publisher)
    listed = [*view.names(publisher), *(() if key_set is None else key_set.names)]
    records = {name: record for name in listed if (record := registry.name(name)) and record.publisher == publisher}
    if key_set is None or not records:
        raise RequestError("RELAY-06", f"no member has admitted the publisher {publisher.hex()}", status=404)
    own = [record for name, record in records.items() if sponsor_of(name) == sponsor]
    quota = None
    if (record := max(own, key=lambda record: record.is_active, default=None)) is not None:
        quota = {"entries_per_day": record.entries_per_day, "bytes_per_day": record.bytes_per_day}
        quota |= {"entries_used": used.entries, "bytes_used": used.size}
    return {
        "publisher": publisher.hex(),
        "serial": key_set.serial,
        "names": [
            {"name": name, "status": "active" if item.is_active else "suspended"} for name, item in records.items()
        ],
        "keys": [{"key": encode_key(key), "next": registry.next_seq(publisher, key)} for key in key_set.keys],
        "quota": quota,
    }


def _require[T](service: T | None) -> T:
    if service is None:
        raise RequestError("RELAY-01", "this node does not relay for publishers", status=404)
    return service


async def _read_request(request: Request, checks: RelayChecks) -> RelayRequest:
    media_type, as_is, waivers = read_media_type(request), read_as_is(request), read_waive(request)
    if media_type in (COSE, SEALED):
        raise RequestError("HTTP-05", f"the relay does not accept {media_type}", f"send {JSON} or {CBOR}", status=415)
    return await checks.parse(await read_body(request, _LIMITS), media_type, as_is=as_is, waivers=waivers)


def _find_known(checks: RelayChecks, request: RelayRequest) -> Acknowledgement | None:
    known = checks.state.store.submission(request.submission.encode())
    if known is None or known.rejected:
        return None
    return Acknowledgement(request.submission, known.count, repeated=True)


def _acknowledge(receipt: Acknowledgement) -> Response:
    value = {"submission": receipt.submission, "count": receipt.count, "repeated": receipt.repeated}
    return json_response(value, status=202, headers={"location": f"{PATH}/submissions/{receipt.submission}"})


async def _forward(
    node: httpx2.AsyncClient, token_file: Path, request: RelayRequest, peer: dict[str, object]
) -> Response:
    """Send a checked request to the node, and return its answer."""
    try:
        headers = {"authorization": f"Bearer {read_token(token_file)}", "content-type": CBOR}
        headers["x-forwarded-for"] = str(peer.get("forwarded_for") or peer["peer"])
        options = {"as_is": json.dumps(request.as_is)} | (
            {"waive": ",".join(request.waivers)} if request.waivers else {}
        )
        answer = await node.post(
            PATH, content=b"".join(request.statements), headers=headers, params=options, timeout=30
        )
        value: dict[str, Any] = answer.json()
        if answer.status_code == 202:
            return _acknowledge(Acknowledgement(value["submission"], value["count"], value["repeated"]))
        code, fact, step = value["code"], value["fact"], value["next"]
    except (httpx2.HTTPError, OperatingError, ValueError, KeyError) as error:
        structlog.get_logger("relay").warning("the node did not answer", reason=str(error) or type(error).__name__)
        raise RequestError("RELAY-02", "the sponsor's node did not answer", status=503) from error
    if code == "HTTP-02" or code.startswith("ACCESS-"):  # not the publisher's fault
        structlog.get_logger("relay").error("the node refused the relay's token", code=code, fact=fact)
        raise RequestError("RELAY-02", f"the sponsor's node refused its public process ({code})", status=503)
    members = {
        name: item for name, item in value.items() if name not in ("type", "title", "status", "code", "fact", "next")
    }
    raise RequestError(code, fact, step, status=answer.status_code, members=members)

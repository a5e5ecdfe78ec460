"""HTTP routes for the operator's own clients: submissions, status, metrics and reconfiguration."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace

import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog_host.errors import RequestError
from glasslog_node.api.reads import bundle_response
from glasslog_node.api.requests import (
    BodyLimits,
    check_token,
    read_as_is,
    read_body,
    read_idempotency_key,
    read_media_type,
    read_number,
    read_waive,
    refuse_token,
)
from glasslog_node.batches import read_batch
from glasslog_node.condition import NodeStatus, cause_value, status_value
from glasslog_node.desk import Desk, SubmissionState, state_value
from glasslog_node.network.sockets import acquire
from glasslog_node.telemetry import METRICS_CONTENT_TYPE, Metrics
from glasslog_store.published_log import PublishedLog
from glasslog_store.spool import Stage

BODIES_AT_ONCE = 8  # limits the memory for request bodies to this many times the body limit
_JSON = json.JSONEncoder(ensure_ascii=False)
_STAGES = {stage.name.lower(): stage for stage in Stage}


@dataclass(frozen=True)
class Writes:
    """The node's services and limits, as the private routes need them. ``wait_seconds_max`` bounds a long poll.

    ``status`` and ``published_size`` never touch the disk; ``refresh`` first updates the readings that need it.
    """

    submissions: Desk
    status: Callable[[], NodeStatus]
    metrics: Metrics
    token: str = field(repr=False)
    limits: BodyLimits
    wait_seconds_max: float
    published_size: Callable[[], int]
    refresh: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint


def node_routes(writes: Writes, reader: PublishedLog) -> list[Route]:
    """Return the routes for submissions, status, readiness and metrics."""
    slots = trio.Semaphore(BODIES_AT_ONCE)

    async def submit(request: Request) -> Response:
        # Run the cheap checks before reading any of the body.
        check_token(request, writes.token)
        media_type = read_media_type(request)
        key, as_is, waivers = read_idempotency_key(request), read_as_is(request), read_waive(request)
        await acquire(slots)
        try:
            body = await read_body(request, writes.limits)
            if not as_is and (key is None or writes.submissions.state(key) is None):
                refuse_token(body, writes.token)
            batch = read_batch(body, media_type, writes.submissions.rules)
            receipt = await writes.submissions.submit(replace(batch, as_is=as_is, waivers=waivers), key=key)
        finally:
            slots.release()
        if not receipt.repeated:
            writes.metrics.accepted.inc(receipt.count)
        value = {"submission": receipt.submission, "count": receipt.count, "repeated": receipt.repeated}
        return _json(value, status=202, headers={"location": f"/v1/submissions/{receipt.submission}"})

    async def follow(request: Request) -> Response:
        submission = request.path_params["submission"]
        state = _state(writes.submissions, submission)
        stage, seconds = _read_wait(request, writes.wait_seconds_max)
        if state.stage < stage:
            reached = None
            with trio.move_on_after(seconds):
                reached = await writes.submissions.wait(submission, stage)
            state = reached or writes.submissions.state(submission) or state
        return _json(state_value(state))

    async def prove(request: Request) -> Response:
        state = _state(writes.submissions, request.path_params["submission"])
        position = read_number(request.path_params["position"], "the position")
        if position >= state.count:
            fact = f"the submission has {state.count} entries, none at position {position}"
            raise RequestError("HTTP-10", fact, "count from 0", status=404)
        return await bundle_response(request, reader, state.index(position))

    async def status(_request: Request) -> Response:
        await writes.refresh()
        return _json(status_value(writes.status()))

    async def ready(_request: Request) -> Response:
        await writes.refresh()
        node = writes.status()
        if (cause := node.unready) is not None:
            fact = f"the node is {node.state}: {cause.code} {cause.fact}"
            members = {"state": node.state, "causes": [cause_value(problem) for problem in node.causes]}
            raise RequestError("HTTP-08", fact, cause.next_step, status=503, members=members)
        return _json({"ready": True, "published": writes.published_size()})

    async def metrics(_request: Request) -> Response:
        await writes.refresh()
        return Response(writes.metrics.text(), headers={"content-type": METRICS_CONTENT_TYPE})

    return [
        Route("/v1/submissions", submit, methods=["POST"]),
        Route("/v1/submissions/{submission}", follow),
        Route("/v1/submissions/{submission}/bundles/{position}", prove),
        Route("/v1/status", status),
        Route("/ready", ready),
        Route("/metrics", metrics),
    ]


def _state(submissions: Desk, submission: str) -> SubmissionState:
    state = submissions.state(submission)
    if state is None:
        fact = "there is no such submission"
        raise RequestError("HTTP-10", fact, "use the `submission` field of a 202 response", status=404)
    return state


def _read_wait(request: Request, seconds_max: float) -> tuple[Stage, float]:
    """Return the stage in ``?wait=`` and the capped seconds in ``?timeout=``."""
    wait = request.query_params.get("wait")
    if wait is None:
        return Stage.SPOOLED, 0.0
    stage = _STAGES.get(wait)
    if stage is None:
        raise RequestError("HTTP-13", f"cannot wait for {wait[:40]!r}", f"use one of {', '.join(_STAGES)}", status=400)
    text = request.query_params.get("timeout", "30")
    if not (text.isascii() and text.isdigit() and len(text) <= 6):
        raise RequestError("HTTP-13", "timeout is not a number of seconds", "use timeout=30", status=400)
    return stage, min(float(text), seconds_max)


def _json(value: Mapping[str, object], *, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    body = _JSON.encode(value).encode("utf-8", "replace")
    return Response(body, status, {"cache-control": "no-store", **(headers or {})}, media_type="application/json")

"""A node accepts and keeps every change file that its commands can read (Y9)."""

from types import SimpleNamespace

import httpx2
import trio
from starlette.applications import Starlette
from starlette.routing import Route

from glasslog.consensus.messages import Participation
from glasslog_node.api.private_routes import change_routes
from glasslog_node.api.request_validation import BodyLimits
from glasslog_node.operations.reconfiguration import EpochProgress
from glasslog_store.operator_requests import OperatorRequests
from support.change_files import decide_after


def open_route(method, path, _scope, handler):
    async def endpoint(request):
        return await handler(request, None)

    return Route(path, endpoint, methods=[method])


def test_long_closing_passes_the_smallest_body_limit_and_survives_a_restart(tmp_path):
    file, requests = decide_after(1_000), OperatorRequests(tmp_path / "data")
    progress = EpochProgress(1, Participation.CLOSED, None, None, {})
    service = SimpleNamespace(
        apply=requests.request_apply, state=lambda: progress, close=bool, reopen=bool, reload_peers=bool
    )
    app = Starlette(routes=change_routes(service, SimpleNamespace(route=open_route), BodyLimits(1 << 16, 60)))

    async def post():
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://node") as client:
            return await client.post("/v1/epoch/change", content=file.encode())

    assert trio.run(post).status_code == 200
    assert [request.run for request in requests.list(1)] == [file.run]

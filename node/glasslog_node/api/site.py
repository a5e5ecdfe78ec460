from __future__ import annotations

from functools import lru_cache

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog_explorer.search_index import classify_index_path
from glasslog_explorer.site import PAGE, POLICY
from glasslog_host.errors import RequestError
from glasslog_node.api.reads import CHANGING, IMMUTABLE, OCTETS, answer_file, compress, prefers_gzip
from glasslog_node.site import Site

_HTML = "text/html; charset=utf-8"
# Forbid framing, which a page cannot do itself, so that no other site can present it in a false context.
_PAGE_HEADERS = {
    **CHANGING,
    "content-security-policy": "frame-ancestors 'none'",
    "x-frame-options": "DENY",
    "vary": "accept-encoding",
}


def site_routes(site: Site) -> list[Route]:
    """Return the routes of the explorer's page, trust policy and search index (specs/mirror.md, P14)."""
    compressed = lru_cache(1)(compress)

    async def page(request: Request) -> Response:
        data = site.front().page
        if prefers_gzip(request.headers.get("accept-encoding", "")):
            return answer_file(request, compressed(data), {**_PAGE_HEADERS, "content-encoding": "gzip"}, _HTML)
        return answer_file(request, data, _PAGE_HEADERS, _HTML)

    async def policy(request: Request) -> Response:
        return answer_file(request, site.front().policy, CHANGING, "text/plain; charset=utf-8")

    async def index(request: Request) -> Response:
        path = f"index/{request.path_params['path']}"
        kind = classify_index_path(path)
        data = None if kind is None else site.read(path)
        if data is None:
            fact = "the search index here has no such file"
            raise RequestError(
                "HTTP-10", fact, "read /index/head; if it is missing, read the entries directly", status=404
            )
        return answer_file(request, data, IMMUTABLE if kind == "immutable" else CHANGING, OCTETS)

    return [Route("/", page), Route(f"/{PAGE}", page), Route(f"/{POLICY}", policy), Route("/index/{path:path}", index)]

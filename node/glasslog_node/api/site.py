"""The explorer under a mirror's paths: the page, the policy, the search index (specs/mirror.md, P14)."""

from __future__ import annotations

from functools import lru_cache

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog_explorer.site import PAGE, POLICY
from glasslog_node.api.reads import CHANGING, answer_file, compress, prefers_gzip
from glasslog_node.site import Site

_HTML = "text/html; charset=utf-8"
# What a page cannot say of itself: nobody shows it inside their own, with other words around it.
_PAGE_HEADERS = {
    **CHANGING,
    "content-security-policy": "frame-ancestors 'none'",
    "x-frame-options": "DENY",
    "vary": "accept-encoding",
}


def site_routes(site: Site) -> list[Route]:
    """Return the routes that make a node's address one for browsers."""
    compressed = lru_cache(1)(compress)

    async def page(request: Request) -> Response:
        data = site.front().page
        if prefers_gzip(request.headers.get("accept-encoding", "")):
            return answer_file(request, compressed(data), {**_PAGE_HEADERS, "content-encoding": "gzip"}, _HTML)
        return answer_file(request, data, _PAGE_HEADERS, _HTML)

    async def policy(request: Request) -> Response:
        return answer_file(request, site.front().policy, CHANGING, "text/plain; charset=utf-8")

    return [Route("/", page), Route(f"/{PAGE}", page), Route(f"/{POLICY}", policy)]

"""Serve the part of the OpenAPI description that one listener's routes implement. Its source is ``openapi.yaml``."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from functools import cache
from importlib.resources import files
from typing import Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Route

from glasslog_node.api.public_routes import CHANGING, file_response

PATH = "/openapi.json"
_REFERENCE = re.compile(r'"#/components/(\w+)/(\w+)"')


def load_description() -> dict[str, Any]:
    """Return the description of every route of every listener."""
    description: dict[str, Any] = json.loads(files("glasslog_node.api").joinpath("openapi.json").read_bytes())
    return description


def describe_routes(routes: Sequence[BaseRoute]) -> dict[str, Any]:
    """Return the description of these routes, with only the components and tags that they use.

    Raises:
        KeyError: a route is not described, which is a bug.
    """
    whole, paths = load_description(), dict[str, dict[str, Any]]()
    for route in routes:
        assert isinstance(route, Route)
        for method in map(str.lower, (route.methods or set[str]()) - {"HEAD"}):
            paths.setdefault(route.path_format, {})[method] = whole["paths"][route.path_format][method]
    operations = [operation for methods in paths.values() for operation in methods.values()]
    components = dict[str, dict[str, Any]]()
    if any("security" in operation for operation in operations):
        components["securitySchemes"] = whole["components"]["securitySchemes"]
    pending = [*operations]
    while pending:
        for kind, name in _REFERENCE.findall(json.dumps(pending.pop())):
            if name not in components.setdefault(kind, {}):
                components[kind][name] = whole["components"][kind][name]
                pending.append(components[kind][name])
    tags = [tag for tag in whole["tags"] if any(tag["name"] in operation["tags"] for operation in operations)]
    return {**whole, "tags": tags, "paths": paths, "components": components}


def description_route(others: Sequence[BaseRoute]) -> Route:
    """Return the route that describes itself and ``others``. The description is read at the first request."""

    @cache
    def encode() -> bytes:
        return json.dumps(describe_routes([*others, route])).encode()

    async def answer(request: Request) -> Response:
        return file_response(request, encode(), CHANGING, "application/json")

    route = Route(PATH, answer)
    return route

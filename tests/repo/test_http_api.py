"""The HTTP reference lists exactly the routes of a node."""

from __future__ import annotations

import re
from unittest.mock import Mock

from glasslog_node.api import private_routes, public_routes, scitt_routes
from glasslog_node.api.request_validation import BodyLimits
from support.paths import SPECS

PAGE = (SPECS / "reference/http-api.md").read_text()


def list_routes() -> set[str]:
    """Call every public ``*_routes`` function of the API with stand-ins, and return ``METHOD /path`` of each route."""
    stand_in = Mock(limits=BodyLimits(1, 1))
    return {
        f"{method} {route.path_format}"
        for module in (private_routes, public_routes, scitt_routes)
        for name, build in vars(module).items()
        if re.fullmatch(r"[a-z]\w*_routes", name)
        for route in build(*[stand_in] * build.__code__.co_argcount)
        for method in route.methods - {"HEAD"}
    }


def test_tables_list_every_route_and_no_other() -> None:
    first_cells = " ".join(re.findall(r"^\| ([^|]+) \|", PAGE, re.MULTILINE))
    assert set(re.findall(r"`([A-Z]+ /[^`]*)`", first_cells)) == list_routes()

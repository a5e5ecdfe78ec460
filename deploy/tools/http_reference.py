"""Expand the HTTP API's OpenAPI source into JSON and into the manual's tables. ``pages.py`` writes both."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from markdown_text import write_table

SPECS = Path(__file__).resolve().parents[2] / "specs"
API = "../node/glasslog_node/api"
PAGE = "reference/http-api.md"
BEGIN, END = "\n## Routes\n", "\n## Errors\n"
HEAD = f"""
Generated from [`openapi.yaml`](../{API}/openapi.yaml).
Any route can also return 400, 431, 500 or 503 ([errors](#errors)).
"""
ALWAYS = ("400", "431", "500", "503")


def render() -> dict[str, str]:
    """Return the text of both files, keyed by their paths relative to ``specs/``."""
    source = yaml.safe_load((SPECS / API / "openapi.yaml").read_text())
    del source["x-parts"]
    for schema in source["components"]["schemas"].values():
        if "properties" in schema:
            schema.update(type="object", required=schema.get("required", [*schema["properties"]]))
    for methods in source["paths"].values():
        for operation in methods.values():
            operation["responses"] = dict(sorted(operation["responses"].items()))
    before, _, rest = (SPECS / PAGE).read_text().partition(BEGIN)
    tables = "\n".join([HEAD, *_render_routes(source), *_render_schemas(source)])
    return {
        f"{API}/openapi.json": json.dumps(source, indent=1, ensure_ascii=False) + "\n",
        PAGE: before + BEGIN + tables + rest[rest.index(END) :],
    }


def _render_routes(description: dict[str, Any]) -> Iterator[str]:
    for tag in description["tags"]:
        rows, parameters = list[tuple[str, ...]](), dict[tuple[str, str, str], None]()
        for path, methods in description["paths"].items():
            for method, operation in methods.items():
                if tag["name"] in operation["tags"]:
                    rows.append((f"`{method.upper()} {path}`", *_describe_operation(operation)))
                    own = [one for one in operation.get("parameters", ()) if "name" in one]
                    parameters |= {(f"`{one['name']}`", one["in"], one["description"]): None for one in own}
        yield f"### {tag['name']}\n\n{tag['description']}\n"
        yield write_table(("route", "purpose", "listeners", "scope", "success", "other statuses"), rows)
        if parameters:
            yield write_table(("parameter", "in", "meaning"), parameters)


def _describe_operation(operation: dict[str, Any]) -> tuple[str, ...]:
    responses = operation["responses"]
    status = min(responses)
    bodies = [_link(body["schema"]) or f"`{kind}`" for kind, body in responses[status]["content"].items()]
    return (
        operation["summary"],
        ", ".join(operation["x-listeners"]),
        ", ".join(f"`{scope}`" for needed in operation.get("security", ()) for scope in needed.get("token", ())),
        f"{status} {' or '.join(bodies)}",
        ", ".join(other for other in responses if other not in (status, *ALWAYS)),
    )


def _render_schemas(description: dict[str, Any]) -> Iterator[str]:
    yield "## JSON objects\n\nA field marked `?` is optional. Later releases may add fields.\n"
    for name, schema in description["components"]["schemas"].items():
        yield f"### {name}\n\n{schema['description']}\n"
        rows = [
            (f"`{field}`{'' if field in schema['required'] else '?'}", _name_type(value), value.get("description", ""))
            for field, value in schema.get("properties", {}).items()
        ]
        yield write_table(("field", "type", "meaning"), rows) if rows else f"One of {_name_type(schema)}.\n"


def _link(schema: dict[str, Any]) -> str:
    name = schema.get("$ref", "").rpartition("/")[2]
    return f"[{name}](#{name.lower()})" if name else ""


def _name_type(schema: dict[str, Any]) -> str:
    if "enum" in schema:
        return ", ".join("null" if value is None else f"`{value}`" for value in schema["enum"])
    if "oneOf" in schema:
        return " or ".join(map(_name_type, schema["oneOf"]))
    if schema.get("type") == "array":
        return f"array of {_name_type(schema['items'])}"
    return _link(schema) or (schema["type"] if isinstance(schema["type"], str) else " or ".join(schema["type"]))

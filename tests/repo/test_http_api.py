"""The OpenAPI description is valid, and agrees with the status fields that a healthy node never shows."""

from __future__ import annotations

from dataclasses import fields

import pytest
from jsonschema import Draft202012Validator
from starlette.routing import Route

from glasslog_node.api.openapi import describe_routes, load_description
from glasslog_node.api.public_routes import health
from glasslog_node.operations import status

DESCRIPTION = load_description()
SCHEMAS = DESCRIPTION["components"]["schemas"]


def test_description_is_valid_openapi() -> None:
    from openapi_spec_validator import OpenAPIV31SpecValidator

    OpenAPIV31SpecValidator(DESCRIPTION).validate()


@pytest.mark.parametrize("name", [name for name, schema in SCHEMAS.items() if "examples" in schema])
def test_examples_fit_their_schema(name: str) -> None:
    for example in SCHEMAS[name]["examples"]:
        Draft202012Validator({**SCHEMAS[name], "components": DESCRIPTION["components"]}).validate(example)


def test_status_schemas_have_the_fields_of_the_code() -> None:
    parts = {"Recovery": status.RecoveryStatus, "CatchUp": status.CatchUpStatus, "Accusation": status.Accusation}
    for name, kind in parts.items():
        assert {*SCHEMAS[name]["properties"]} == {field.name for field in fields(kind)}
    assert SCHEMAS["State"]["enum"] == [*status.State]


@pytest.mark.parametrize("route", [Route("/new", health), Route("/health", health, methods=["POST"])])
def test_undescribed_route_is_an_error(route: Route) -> None:
    with pytest.raises(KeyError):
        describe_routes([route])

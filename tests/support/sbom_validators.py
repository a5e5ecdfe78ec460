"""The validators of CycloneDX and SPDX, from the dependency group `interop`. A test is skipped without its validator.

SPDX publishes its schemas in no package. `GLASSLOG_SPDX_FILES` names a folder with `schema.json`, `spdx-model.ttl` and
`spdx-context.jsonld`, from `v3.0.1/rdf/` on the branch `gh-pages` of github.com/spdx/spdx-spec.

Each function also checks that its validator rejects a damaged copy of the document.
"""

import io
import json
import os
import warnings
from copy import deepcopy
from functools import cache
from pathlib import Path

import pytest


def _import(module):
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return pytest.importorskip(module, reason=f"{module} is in the dependency group `interop`")


def _find_spdx_file(name):
    folder = os.environ.get("GLASSLOG_SPDX_FILES")
    if folder is None:
        pytest.skip("GLASSLOG_SPDX_FILES does not name the folder with SPDX's schemas")
    return Path(folder, name)


def _damage_spdx(document):
    damaged = deepcopy(document)
    del damaged["@graph"][0]["createdBy"]
    return damaged


def validate_cyclonedx(document):
    version = _import("cyclonedx.schema").SchemaVersion.from_version(document["specVersion"])
    validator = _import("cyclonedx.validation.json").JsonStrictValidator(version)
    error = validator.validate_str(json.dumps(document))
    assert error is None, error
    assert validator.validate_str(json.dumps({**document, "bomFormat": "other"})) is not None


def validate_spdx_bindings(document):
    """The bindings are generated from SPDX's SHACL model: types, cardinalities, enumerations and patterns."""
    model = _import("spdx_python_model").v3_0_1

    def load(value):
        objects = model.SHACLObjectSet()
        model.JSONLDDeserializer().read(io.BytesIO(json.dumps(value).encode()), objects)
        model.JSONLDSerializer().write(objects, io.BytesIO())  # only this checks the required fields

    load(document)
    with pytest.raises(ValueError):
        load(_damage_spdx(document))


def validate_spdx_schema(document):
    schema = json.loads(_find_spdx_file("schema.json").read_text())
    validator = _import("jsonschema_rs").Draft202012Validator(schema)  # `jsonschema` takes minutes for this schema
    errors = [error.message[:300] for error in validator.iter_errors(document)]
    assert not errors, errors
    assert not validator.is_valid(_damage_spdx(document))


@cache
def _read_shapes():
    return _import("rdflib").Graph().parse(_find_spdx_file("spdx-model.ttl"))


def validate_spdx_shapes(document):
    """Run spdx3-validate's SHACL check. Its command would download the model and the context."""
    context = json.loads(_find_spdx_file("spdx-context.jsonld").read_text())["@context"]
    check_graph = _import("spdx3_validate.core").check_graph
    version = _import("spdx3_validate.spdx_versions").find_version(document["@context"])

    def check(value):
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            graph = _import("rdflib").Graph().parse(data=json.dumps({**value, "@context": context}), format="json-ld")
            return check_graph(graph, _read_shapes(), version, error_external=True)

    errors = check(document)
    assert not errors, errors
    assert check({**document, "@graph": _damage_spdx(document)["@graph"][:1]})


VALIDATORS = pytest.mark.parametrize(
    ("form", "validate"),
    [
        pytest.param("cyclonedx", validate_cyclonedx, id="cyclonedx"),
        pytest.param("spdx", validate_spdx_bindings, id="spdx-bindings"),
        pytest.param("spdx", validate_spdx_schema, id="spdx-schema"),
        pytest.param("spdx", validate_spdx_shapes, id="spdx-shacl"),
    ],
)

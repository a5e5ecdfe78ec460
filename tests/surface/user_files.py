"""The keys of every file that users write, taken from the code that parses the file.

A key is named by its path. ``NAME`` stands for a table's name that the user chooses, as in ``datasets.NAME.license``.
"""

from __future__ import annotations

import ast
import inspect
import json
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any
from unittest.mock import patch

import glasslog
from glasslog.allowlist import describe_schema
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.schema import ListKind, RecordKind, list_members
from glasslog_api.monitor import watchlist
from glasslog_api.publish import project_file
from glasslog_artifacts.datasets.facts import MEASURED
from glasslog_cli.command_table import build_tree
from glasslog_host import contexts
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark import plan_settings
from glasslog_node.config import NodeConfig

CHOSEN_NAME = "NAME"
UNKNOWN_KEY = "no_such_key"


def describe_user_files() -> dict[str, list[str]]:
    """Return the keys of each kind of file."""
    helm_schema = Path(glasslog.__file__).parents[2] / "deploy/helm/glasslog/values.schema.json"
    files = {
        "node configuration": _list_schema_keys(NodeConfig.model_json_schema()),
        "allowlist": _list_schema_keys(describe_schema()),
        "Helm values": _list_schema_keys(json.loads(helm_schema.read_text())),
        **_list_facts_keys(),
        **_probe_parsers(),
    }
    return {name: sorted(set(keys)) for name, keys in files.items()}


# --- files with a JSON Schema ---


def _list_schema_keys(schema: Mapping[str, Any]) -> list[str]:
    def walk(node: Any, prefix: str) -> Iterator[str]:
        if not isinstance(node, dict):  # a schema may be just true or false
            return
        if "$ref" in node:
            _, section, name = node["$ref"].split("/")
            yield from walk(schema[section][name], prefix)
        for key, value in node.get("properties", {}).items():
            if value is not False:  # false forbids the key
                yield f"{prefix}{key}"
                yield from walk(value, f"{prefix}{key}.")
        yield from (f"{prefix}{key}" for key in node.get("propertyNames", {}).get("enum", []))
        yield from walk(node.get("additionalProperties"), f"{prefix}{CHOSEN_NAME}.")
        for inner in (node.get("items"), *node.get("anyOf", []), *node.get("oneOf", []), *node.get("allOf", [])):
            yield from walk(inner, prefix)

    return list(walk(schema, ""))


# --- files for `attest --facts`, whose keys are an attestation's fields ---


def _list_facts_keys() -> dict[str, list[str]]:
    """Return the keys for datasets, and for each attestation type whose command is generated from its fields."""
    targets = {entry.target.rpartition(".")[2] for entry in build_tree().list_descendants()}
    files = {"dataset facts": [key for key in _list_fields(Dataset) if key.partition(".")[0] not in MEASURED]}
    for predicate in PREDICATES:
        if f"generated_commands:attest_{predicate.label().replace('-', '_')}" in targets:
            files[f"{predicate.label()} facts"] = list(_list_fields(predicate))
    return files


def _list_fields(record: type) -> Iterator[str]:
    for member in list_members(record):
        yield member.name
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if isinstance(kind, RecordKind):
            yield from (f"{member.name}.{inner}" for inner in _list_fields(kind.record))


# --- files whose parser has no schema ---


def _probe_parsers() -> dict[str, list[str]]:
    """Find the keys by offering each parser every name in its module. All of these parsers also read JSON."""

    def read_project(document: object) -> None:
        Path(project_file.PROJECT_NAME).write_text(json.dumps(document))
        project_file.Project.find()

    def read_watchlist(document: object) -> None:
        Path("watchlist.toml").write_text(json.dumps(document))
        watchlist.read_watches([], [], [], Path("watchlist.toml"))

    def read_plan(document: object) -> None:
        plan_settings.read_settings(Path("plan.toml"), json.dumps(document).encode(), for_inputs=False)

    def read_contexts(document: dict[str, object]) -> None:
        path = Path("glasslog/contexts.json")
        path.parent.mkdir(exist_ok=True)
        path.write_text(json.dumps({"version": contexts.FORMAT_VERSION, "contexts": {}} | document))
        contexts.read_contexts()

    with TemporaryDirectory() as folder, chdir(folder), patch.dict(os.environ, XDG_CONFIG_HOME=folder):
        project_keys = _probe(project_file, read_project, "", "model.", f"datasets.{CHOSEN_NAME}.")
        return {
            # The parser refuses a context's keys too, but with a message of their own.
            "glasslog.toml": [key for key in project_keys if key.rpartition(".")[2] not in project_file._CONTEXT_KEYS],
            "watchlist": _probe(watchlist, read_watchlist, ""),
            "plan.toml": _probe(plan_settings, read_plan, ""),
            "contexts.json": _probe(contexts, read_contexts, "", f"contexts.{CHOSEN_NAME}."),
        }


def _probe(module: ModuleType, parse: Callable[[Any], None], *tables: str) -> list[str]:
    """Return the keys in these tables to which a parser responds otherwise than to an unknown key."""

    def find_error(path: str) -> str:
        document: object = 0
        for key in reversed(path.split(".")):
            document = {key: document}
        try:
            parse(document)
        except OperatingError as error:
            return error.fact
        return ""

    keys, names = list[str](), _list_names(module)
    for table in tables:
        if_unknown = find_error(table + UNKNOWN_KEY)
        assert UNKNOWN_KEY in if_unknown, f"{module.__name__} does not refuse an unknown key by its name"
        keys += [table + name for name in names if find_error(table + name) != if_unknown.replace(UNKNOWN_KEY, name)]
    return keys


def _list_names(module: ModuleType) -> set[str]:
    """Return the possible keys: a module's string literals, the items of its constants, and its classes' fields."""
    nodes = ast.walk(ast.parse(inspect.getsource(module)))
    values = [node.value for node in nodes if isinstance(node, ast.Constant)]
    for name, value in vars(module).items():
        if inspect.isclass(value):
            values += inspect.get_annotations(value)
        elif name.isupper():
            values += value if isinstance(value, tuple | list | set | frozenset | dict) else [value]
    return {value for value in values if isinstance(value, str) and value.replace("-", "_").isidentifier()}

"""The Python that users import: names, signatures, errors, and the members of what it hands out."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Callable, Iterator
from enum import Enum
from functools import cached_property
from importlib import import_module
from types import ModuleType
from typing import Any

# A package's entry does not cover its submodules: each one that users import is listed.
MODULES = (
    "glasslog_node.light", "glasslog_reader.light", "glasslog_lab.client", "glasslog_lab.spool",
    "glasslog_lab.recorder", "glasslog_lab.recorder.torch", "glasslog_lab.recorder.jax",
    "glasslog_lab.recorder.huggingface", "glasslog_lab.recorder.lightning",
)  # fmt: skip
# Modules of which only the documented names are promised.
NAMES = {
    "glasslog": ("publish", "verify", "attest_model", "attest_dataset", "assess", "audit", "ReadOptions", "CsvOptions"),
    "glasslog_lab.watermark.huggingface": ("WatermarkProcessor",),
    "glasslog_lab.watermark.vllm": ("WatermarkProcessor",),
    "glasslog_lab.watermark.classifier_labels": ("ServingKey", "pick_candidate", "tabulate_choices"),
    "glasslog_lab.coins.huggingface": ("CoinsProcessor",),
    "glasslog_lab.coins.vllm": ("CoinsProcessor",),
    "glasslog_lab.coins.picking": ("pick_candidate",),
    "glasslog_lab.coins.choices": ("tabulate_choices",),
}


def describe_modules() -> dict[str, Any]:
    """Return each module's public names, and beside them what these hand out that is made elsewhere."""
    modules = {name: module for name in (*MODULES, *NAMES) if (module := _import(name)) is not None}
    promised = {name: dict(_list_public(module)) for name, module in modules.items()}
    exported = [pair for names in promised.values() for pair in names.items()]
    known = [value for name, value in exported if inspect.isclass(value) and value.__name__ == name]  # not aliases
    elsewhere = {type_ for one in known for type_ in _list_handed_out(one) if type_ not in known}
    value: dict[str, Any] = {
        module: {name: _describe(one) for name, one in names.items()} for module, names in promised.items()
    }
    return value | {"handed out": {type_.__name__: _describe_class(type_) for type_ in elsewhere}}


def _import(name: str) -> ModuleType | None:
    """Return a module, or None if this release lacks it. The comparison reports one that was released and is gone."""
    try:
        return import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        return None


def _list_public(module: ModuleType) -> Iterator[tuple[str, Any]]:
    """Yield what a module says is its own: ``__all__``, or else what is made in it and has no underscore."""
    if module.__name__ in NAMES:
        found = ((name, getattr(module, name, None)) for name in NAMES[module.__name__])
        yield from ((name, value) for name, value in found if callable(value))
        return
    names = getattr(module, "__all__", None) or [
        *_list_constants(module),
        *(name for name, one in vars(module).items() if getattr(one, "__module__", None) == module.__name__),
    ]
    for name in names:
        if not name.startswith("_"):
            yield name, getattr(module, name)


def _list_constants(module: ModuleType) -> list[str]:
    targets = [
        target
        for node in ast.parse(inspect.getsource(module)).body
        if isinstance(node, ast.Assign | ast.AnnAssign)
        for target in (node.targets if isinstance(node, ast.Assign) else [node.target])
    ]
    return [target.id for target in targets if isinstance(target, ast.Name) and target.id.isupper()]


def _describe(one: Any) -> dict[str, Any]:
    """Return what a user can do with a public name; only what users make themselves has ``made by``."""
    if not inspect.isclass(one):
        return _describe_call(one) if callable(one) else {"constant": type(one).__name__}
    value = _describe_class(one)
    is_given = any(member.get("gives") == [one.__name__] for member in value["members"].values())
    if is_given or issubclass(one, Exception | Enum):
        return value
    return value | {"made by": {**_describe_call(one), "gives": [one.__name__]}}


def _describe_class(one: type) -> dict[str, Any]:
    if issubclass(one, Enum):
        return {"members": {member.name: {"value": member.value} for member in one}}
    members = {name: _describe_member(member) for name, member in _list_members(one).items()}
    return {"is": sorted({base.__name__ for base in one.__mro__} - {"object"}), "members": members}


def _list_members(owner: type) -> dict[str, Any]:
    """Return the public members of a class and its bases of ours: of a field its type, of an attribute ``Any``."""
    members = dict[str, Any]()
    for base in reversed(owner.__mro__):
        if base.__module__.startswith("glasslog"):
            members |= vars(base) | inspect.get_annotations(base)
            if issubclass(base, Exception):
                members |= dict.fromkeys(
                    re.findall(r"self\.(\w+)(?=(?:, self\.\w+)* = )", inspect.getsource(base)), "Any"
                )
    return {name: getattr(one, "__forward_arg__", one) for name, one in members.items() if not name.startswith("_")}


def _describe_member(member: Any) -> dict[str, Any]:
    function = _find_function(member)
    if function is not None:
        call = _describe_call(function)
        return {"gives": call["gives"]} if isinstance(member, property | cached_property) else call
    return {"gives": _split(member)} if isinstance(member, str) else {"constant": type(member).__name__}


def _find_function(member: Any) -> Callable[..., Any] | None:
    match member:
        case property():
            return member.fget
        case cached_property():
            return member.func
        case classmethod() | staticmethod():
            return member.__func__
        case _:
            return member if inspect.isfunction(member) else None


def _describe_call(function: Callable[..., Any]) -> dict[str, Any]:
    """Return what can be passed by place (``order``), what has to be (``needs``), and what comes back (``gives``)."""
    signature = inspect.signature(function)
    given = [each for each in signature.parameters.values() if each.name not in {"self", "cls"}]
    return {
        "order": [each.name for each in given if each.kind is each.POSITIONAL_OR_KEYWORD],
        "needs": [each.name for each in given if each.default is each.empty],
        "parameters": {each.name: _describe_parameter(each) for each in given},
        "gives": _split(signature.return_annotation),
    }


def _describe_parameter(parameter: inspect.Parameter) -> dict[str, Any]:
    value: dict[str, Any] = {"takes": _split(parameter.annotation)}
    if parameter.default is not parameter.empty:
        value["default"] = getattr(parameter.default, "__name__", repr(parameter.default))
    return value


def _split(annotation: Any) -> list[str]:
    """Return the alternatives of an annotation as it is written."""
    text = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", str(annotation))
    parts, depth = [""], 0
    for letter in text:
        depth += (letter in "[(") - (letter in "])")
        if letter == "|" and not depth:
            parts.append("")
        else:
            parts[-1] += letter
    return sorted(part.strip() for part in parts)


def _list_handed_out(one: type) -> set[type]:
    """Return the classes of ours that methods, properties and fields of a class give."""
    found = set[type]()
    for member in _list_members(one).values():
        function = _find_function(member)
        annotation = member if function is None else function.__annotations__.get("return")
        if isinstance(annotation, str):
            known = vars(import_module(one.__module__))
            found |= {known[name] for name in re.findall(r"\w+", annotation) if inspect.isclass(known.get(name))}
    return {type_ for type_ in found if type_.__module__.startswith("glasslog")}

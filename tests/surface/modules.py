"""The Python that users import: names, parameters, and the members of what it hands out."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import cached_property
from importlib import import_module
from types import ModuleType
from typing import Any

import glasslog

# A package's entry does not cover its submodules: each one that users import is listed.
MODULES = (
    "glasslog",
    "glasslog_reader.light",
    "glasslog_lab.client",
    "glasslog_lab.spool",
    "glasslog_lab.recorder",
    "glasslog_lab.recorder.torch",
    "glasslog_lab.recorder.jax",
    "glasslog_lab.recorder.huggingface",
    "glasslog_lab.recorder.lightning",
)
# Modules of which only the documented names are promised.
NAMES = {
    "glasslog_lab.watermark.huggingface": ("WatermarkProcessor",),
    "glasslog_lab.watermark.vllm": ("WatermarkProcessor",),
    "glasslog_lab.watermark.classifier_labels": ("ServingKey", "pick_candidate", "tabulate_choices"),
}
# Results have these classes in their attribute `details`, which the reference excludes from the promise.
UNSTABLE_CLASSES = {"AuditDetails", "LineageDetails", "ListedWeights"}
OUR_PACKAGES = "glasslog"  # the prefix of their names
# The special methods behind syntax that programs use: calls, `with`, loops, `len`, `in`, indexing and truth tests.
SPECIAL_METHODS = {
    "__call__",
    "__enter__",
    "__exit__",
    "__iter__",
    "__next__",
    "__len__",
    "__contains__",
    "__getitem__",
    "__bool__",
}


def describe_modules() -> Iterator[tuple[str, str, list[str]]]:
    """Yield the kind, name and members of each promised module, class and function. A function's are its keywords."""
    exported = []
    for module in (*MODULES, *NAMES):
        public = dict(_list_public(import_module(module)))
        yield "module", module, list(public)
        for name, one in public.items():
            yield from describe_name(f"{module}.{name}", one)
        exported += public.values()
    # These go by name alone, so that they can move between internal modules.
    for one in _collect_handed_out(exported) - set(filter(inspect.isclass, exported)):
        yield from _describe_class(one.__name__, one)


def _list_public(module: ModuleType) -> Iterator[tuple[str, Any]]:
    """Yield what a module says is its own: ``__all__``, or else what is made in it and has no underscore."""
    if module is glasslog:
        yield from _collect_top_level().items()
        return
    if module.__name__ in NAMES:
        found = ((name, getattr(module, name, None)) for name in NAMES[module.__name__])
        yield from ((name, value) for name, value in found if callable(value))
        return
    for name in getattr(module, "__all__", None) or _list_defined(module):
        if not name.startswith("_"):
            yield name, getattr(module, name)


def _collect_top_level() -> dict[str, Any]:
    """Return what ``import glasslog`` offers. A name in the lazy table can be imported even if ``__all__`` lacks it."""
    lazy_table = inspect.getclosurevars(glasslog.__getattr__).nonlocals["modules"]
    names = [name for name in (*glasslog.__all__, *_list_defined(glasslog)) if not name.startswith("_")]
    # The attribute `glasslog.audit` is a callable subpackage, which hides the function's signature. So ask the table.
    return {name: getattr(glasslog, name) for name in names} | {name: glasslog.__getattr__(name) for name in lazy_table}


def _list_defined(module: ModuleType) -> list[str]:
    """Return the constants, functions and classes that a module defines, without those that it imports."""
    own = [name for name, one in vars(module).items() if getattr(one, "__module__", None) == module.__name__]
    return [*_list_constants(module), *own]


def _list_constants(module: ModuleType) -> list[str]:
    targets = [
        target
        for node in ast.parse(inspect.getsource(module)).body
        if isinstance(node, ast.Assign | ast.AnnAssign)
        for target in (node.targets if isinstance(node, ast.Assign) else [node.target])
    ]
    return [target.id for target in targets if isinstance(target, ast.Name) and target.id.isupper()]


def describe_name(name: str, one: Any) -> Iterator[tuple[str, str, list[str]]]:
    """Yield what a program can use of a public name. A class's constructor is a function of the class's name."""
    if inspect.isclass(one):
        yield from _describe_class(name, one)
        if inspect.isfunction(one.__init__) and not issubclass(one, Enum):
            yield "function", name, _list_keywords(one.__init__)
    elif callable(one):
        yield "function", name, _list_keywords(one)


def _describe_class(name: str, one: type) -> Iterator[tuple[str, str, list[str]]]:
    if issubclass(one, Enum):
        yield "class", name, list(one.__members__)
        return
    members = _list_members(one)
    yield "class", name, list(members)
    for member_name, member in members.items():
        function = _find_function(member)
        # Except in a call, Python itself passes the arguments of a special method, so their names do not matter.
        if function is None or member_name in SPECIAL_METHODS - {"__call__"}:
            continue
        if keywords := _list_keywords(function):
            yield "function", f"{name}.{member_name}", keywords


def _list_members(owner: type) -> dict[str, Any]:
    """Return the public members of a class and its bases of ours: of a field its type, of an attribute ``Any``."""
    members = dict[str, Any]()
    for base in reversed(owner.__mro__):
        if base.__module__.startswith(OUR_PACKAGES):
            attributes = dict.fromkeys(_list_instance_attributes(base), "Any")
            members = attributes | members | vars(base) | inspect.get_annotations(base)
            # An attribute with a slot is also in the class's namespace, but only as a descriptor without a type.
            members |= {name: "Any" for name in attributes if inspect.ismemberdescriptor(members[name])}
    public = {name: one for name, one in members.items() if not name.startswith("_") or name in SPECIAL_METHODS}
    return {name: getattr(one, "__forward_arg__", one) for name, one in public.items()}


def _list_instance_attributes(owner: type) -> set[str]:
    """Return the names that a class's methods assign to ``self``. Only its source shows them."""
    tree = ast.parse(textwrap.dedent(inspect.getsource(owner)))
    assigned = [node for node in ast.walk(tree) if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)]
    return {node.attr for node in assigned if isinstance(node.value, ast.Name) and node.value.id == "self"}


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


def _list_keywords(function: Callable[..., Any]) -> list[str]:
    """Return the names by which arguments can be given, with those that ``**options: Unpack[Options]`` stands for."""
    keywords = list[str]()
    for each in inspect.signature(function).parameters.values():
        if found := re.fullmatch(r"Unpack\[(\w+)\]", str(each.annotation)):
            keywords += getattr(import_module(function.__module__), found[1]).__annotations__
        elif each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY) and each.name not in {"self", "cls"}:
            keywords.append(each.name)
    return keywords


def _collect_handed_out(exported: Iterable[Any]) -> set[type]:
    """Return the classes of ours that a program can reach from these functions and classes, through any results."""
    found, pending = set[type](), list(exported)
    while pending:
        new = _list_handed_out(pending.pop()) - found
        found |= new
        pending += new
    return found


def _list_handed_out(one: Any) -> set[type]:
    """Return the classes of ours that a function returns, or that a class's methods, properties and fields give."""
    members = _list_members(one).values() if inspect.isclass(one) else [one]
    found = set[type]()
    for member in members:
        function = _find_function(member)
        annotation = member if function is None else function.__annotations__.get("return")
        if isinstance(annotation, str) and callable(one):
            known = vars(import_module((function or one).__module__))
            found |= {known[name] for name in re.findall(r"\w+", annotation) if inspect.isclass(known.get(name))}
    ours = {type_ for type_ in found if type_.__module__.startswith(OUR_PACKAGES)}
    return {type_ for type_ in ours if type_.__name__ not in UNSTABLE_CLASSES}

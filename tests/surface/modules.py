"""The Python that users import: names, signatures, errors, and the members of what it hands out."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import cached_property
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

import glasslog
import glasslog_lab

# A package's entry does not cover its submodules: each one that users import is listed.
MODULES = (
    "glasslog",
    "glasslog_node.light",
    "glasslog_reader.light",
    "glasslog_lab.client",
    "glasslog_lab.spool",
    "glasslog_lab.recorder",
    "glasslog_lab.recorder.torch",
    "glasslog_lab.recorder.jax",
    "glasslog_lab.recorder.huggingface",
    "glasslog_lab.recorder.lightning",
)
# The packages in which every module is public, unless its path has a name that begins with an underscore.
PUBLIC_PACKAGES = ("glasslog_lab", "glasslog_reader")
# Modules of which only the documented names are promised.
NAMES = {
    "glasslog_lab.watermark.huggingface": ("WatermarkProcessor",),
    "glasslog_lab.watermark.vllm": ("WatermarkProcessor",),
    "glasslog_lab.watermark.classifier_labels": ("ServingKey", "pick_candidate", "tabulate_choices"),
    "glasslog_lab.coins.huggingface": ("CoinsProcessor",),
    "glasslog_lab.coins.vllm": ("CoinsProcessor",),
    "glasslog_lab.coins.picking": ("pick_candidate",),
    "glasslog_lab.coins.choices": ("tabulate_choices",),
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


def describe_modules() -> dict[str, Any]:
    """Return each module's public names, and beside them what these hand out that is made elsewhere."""
    modules = {name: module for name in (*MODULES, *NAMES) if (module := _import(name)) is not None}
    promised = {name: dict(_list_public(module)) for name, module in modules.items()}
    exported = [pair for names in promised.values() for pair in names.items()]
    known = [value for name, value in exported if inspect.isclass(value) and value.__name__ == name]  # not aliases
    # 0.3.0 recorded the results of `glasslog`'s functions only as handed out, so they stay there too.
    elsewhere = _collect_handed_out(value for _, value in exported) - (set(known) - set(promised["glasslog"].values()))
    value: dict[str, Any] = {
        module: {name: describe_name(one) for name, one in names.items()} for module, names in promised.items()
    }
    # Programs import the results of `glasslog`'s functions to annotate types, and do not construct them.
    for function in filter(inspect.isfunction, promised["glasslog"].values()):
        for result in _list_handed_out(function):
            value["glasslog"].get(result.__name__, {}).pop("made by", None)
    return value | {"handed out": _describe_by_name(elsewhere)}


def list_public_modules() -> list[str]:
    """Return the modules whose names make them public, whether or not this file lists them."""
    sources = Path(glasslog_lab.__file__).parents[1]
    paths = [path.relative_to(sources) for package in PUBLIC_PACKAGES for path in (sources / package).rglob("*.py")]
    names = [".".join(path.with_suffix("").parts).removesuffix(".__init__") for path in paths]
    return sorted(name for name in names if "._" not in name)


def _describe_by_name(classes: Iterable[type]) -> dict[str, Any]:
    """Describe classes by name alone, so that they can move between internal modules."""
    described = dict[str, Any]()
    for one in sorted(classes, key=lambda one: one.__module__):
        assert one.__name__ not in described, f"the API returns two classes that are named {one.__name__}"
        described[one.__name__] = _describe_class(one)
    return described


def _import(name: str) -> ModuleType | None:
    """Return a module, or None if this release lacks it. The comparison reports one that was released and is gone."""
    package = name.partition(".")[0]
    if package != "glasslog" and not (Path(glasslog_lab.__file__).parents[1] / package).is_dir():
        return None  # otherwise an editable install would supply today's package in place of the release's
    try:
        return import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        return None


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


def describe_name(one: Any) -> dict[str, Any]:
    """Return what a user can do with a public name. ``made by`` is a class's constructor."""
    if not inspect.isclass(one):
        return _describe_call(one) if callable(one) else {"constant": type(one).__name__}
    value = _describe_class(one)
    has_builtin_constructor = issubclass(one, Exception) and not inspect.isfunction(one.__init__)
    if has_builtin_constructor or issubclass(one, Enum):
        return value
    return value | {"made by": {**_describe_call(one), "gives": [one.__name__]}}


def _describe_class(one: type) -> dict[str, Any]:
    if issubclass(one, Enum):
        return {"members": {name: {"value": member.value} for name, member in one.__members__.items()}}
    members = {name: _describe_member(name, member) for name, member in _list_members(one).items()}
    return {"is": sorted({base.__name__ for base in one.__mro__} - {"object"}), "members": members}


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


def _describe_member(name: str, member: Any) -> dict[str, Any]:
    function = _find_function(member)
    if function is not None:
        call = _describe_call(function)
        # Except in a call, Python itself passes the arguments of a special method, so their names do not matter.
        is_implicit = isinstance(member, property | cached_property) or name in SPECIAL_METHODS - {"__call__"}
        return {"gives": call["gives"]} if is_implicit else call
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
    """Return the parameters by position (``order``), by keyword and without default (``needs``), and the result."""
    signature = inspect.signature(function)
    given = [each for each in signature.parameters.values() if each.name not in {"self", "cls"}]
    named = [each for each in given if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    named += (unpacked := _unpack_keywords(function, given))
    given += unpacked
    return {
        "order": [each.name for each in named if each.kind is not each.KEYWORD_ONLY],
        "keywords": [each.name for each in named if each.kind is not each.POSITIONAL_ONLY],
        "needs": [each.name for each in named if each.default is each.empty],
        "parameters": {each.name: _describe_parameter(each) for each in given},
        "gives": _split(signature.return_annotation),
    }


def _unpack_keywords(function: Callable[..., Any], parameters: list[inspect.Parameter]) -> list[inspect.Parameter]:
    """Return the keywords that ``**options: Unpack[Options]`` stands for, as if the signature listed them."""
    for parameter in parameters:
        if found := re.fullmatch(r"Unpack\[(\w+)\]", str(parameter.annotation)):
            options = getattr(import_module(function.__module__), found[1])
            return [
                inspect.Parameter(name, parameter.KEYWORD_ONLY, default=..., annotation=annotation.__forward_arg__)
                for name, annotation in options.__annotations__.items()
            ]
    return []


def _describe_parameter(parameter: inspect.Parameter) -> dict[str, Any]:
    value: dict[str, Any] = {"takes": _split(parameter.annotation)}
    if parameter.default is not parameter.empty:
        default = getattr(parameter.default, "__name__", repr(parameter.default))
        value["default"] = re.sub(" at 0x[0-9a-f]+", "", default)  # a sentinel's address differs from run to run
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

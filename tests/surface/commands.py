"""Every command with its arguments and options, as the command line itself reads them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import Enum
from inspect import isclass
from types import UnionType
from typing import Any, Literal, Union, get_args, get_origin

import typer

from glasslog_cli.command_dispatch import build_app


def describe_commands() -> dict[str, Any]:
    """Return what each command takes, by its words, in the current spelling and in every hidden one."""
    root = typer.main.get_command(build_app())
    return {" ".join(words): _describe(command) for words, command in _walk(root, (), hidden=True)}


def _walk(command: Any, words: tuple[str, ...], *, hidden: bool = False) -> Iterator[tuple[tuple[str, ...], Any]]:
    if not hasattr(command, "list_commands"):
        yield words, command
        return
    context = typer.Context(command)
    for name in [*command.list_commands(context), *(command.entry.hidden if hidden else ())]:
        _, found, _ = command.resolve_command(context, [name])
        yield from _walk(found, (*words, name), hidden=hidden)


def _describe(command: Any) -> dict[str, Any]:
    arguments = list[dict[str, Any]]()
    options = dict[str, dict[str, Any]]()
    needs = list[str]()
    for parameter in command.params:
        value = _describe_value(parameter)
        if parameter.param_type_name == "argument":
            arguments.append(value)
            needs += [f"argument {len(arguments)}"] if parameter.required else []
            continue
        options |= dict.fromkeys(parameter.opts, value)
        options |= dict.fromkeys(parameter.secondary_opts, value | {"off": True})
        names = [name for name in parameter.opts if name.startswith("--")]
        oldest = "--config" if "--config" in names else names[-1]  # released spellings come last
        needs += [oldest] if parameter.required else []
    return {"arguments": arguments, "options": options, "needs": needs}


def _describe_value(parameter: Any) -> dict[str, Any]:
    default = parameter.default() if callable(parameter.default) else parameter.default
    value: dict[str, Any] = {"default": default.value if isinstance(default, Enum) else _plain(default)}
    if getattr(parameter, "is_flag", False):
        return value
    value["takes"] = sorted(_list_taken(parameter.type_descriptor.annotation))
    if parameter.multiple or parameter.nargs != 1:
        value["many"] = True
    if parameter.envvar:
        value["variable"] = parameter.envvar
    return value | {
        word: bound for word, bound in (("least", parameter.min), ("most", parameter.max)) if bound is not None
    }


def _plain(value: Any) -> Any:
    if value is None or isinstance(value, bool | int | float | str):
        return value
    return re.sub(" at 0x[0-9a-f]+", "", str(value))  # an address differs from run to run


def _list_taken(annotation: Any) -> set[str]:
    """Return the kinds of value, or the very words, that a parameter takes."""
    if get_origin(annotation) is Literal:
        return {f"'{word}'" for word in get_args(annotation)}
    if isclass(annotation) and issubclass(annotation, Enum):
        return {f"'{member.value}'" for member in annotation}
    if get_origin(annotation) in {list, tuple, Union, UnionType}:
        return {name for each in get_args(annotation) for name in _list_taken(each)} - {"NoneType", "ellipsis"}
    return {getattr(annotation, "__name__", str(annotation))}

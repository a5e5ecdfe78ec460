"""Convert strings, paths, plain numbers and choices without pydantic.

Typer converts every value with pydantic, and has no public way around it. Importing pydantic adds over 20% to the
instructions of an offline ``glasslog verify``. This module therefore replaces each parameter's ``get_runtime_param``
and reads its ``type_descriptor``. No other code uses Typer's internals. Any doubtful value goes to Typer, so all error
messages are Typer's.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from enum import Enum
from pathlib import Path
from typing import Any, Literal, cast, get_args, get_origin

from typer.models import ParameterInfo

_NUMBERS = {int: re.compile(r"0|[1-9][0-9]{0,14}"), float: re.compile(r"(0|[1-9][0-9]{0,14})(\.[0-9]{1,15})?")}
_TYPER_ONLY_SETTINGS = ("parser", "clamp", "exists", "writable", "resolve_path", "allow_dash", "path_type")


class _NotPlainError(Exception):
    """A value that Typer has to convert."""


def read_plainly(parameters: list[Any]) -> list[Any]:
    """Make Typer's parameters parse simple values themselves, and return them."""
    for parameter in parameters:
        if "get_runtime_param" not in vars(parameter):
            _give_reader(parameter)
    return parameters


def _give_reader(parameter: Any) -> None:  # noqa: ANN401 - a private type of Typer
    described = parameter.type_descriptor
    info: ParameterInfo = described.parameter_info
    if (
        info.file_okay
        and info.dir_okay
        and info.case_sensitive
        and not any(getattr(info, name) for name in _TYPER_ONLY_SETTINGS)
    ):
        reader = _Reader(described.annotation, info, parameter.get_runtime_param)
        parameter.get_runtime_param = lambda: reader


class _Reader:
    def __init__(self, kind: object, info: ParameterInfo, by_typer: Callable[[], Any]) -> None:
        self._kind, self._info, self._by_typer = kind, info, by_typer

    def coerce(self, value: object, param: Any, ctx: object) -> object:  # noqa: ANN401 - as Typer calls it
        if value is None:
            return None
        try:
            return _read(self._kind, value, self._info)
        except _NotPlainError:
            return self._by_typer().coerce(value, param=param, ctx=ctx)


def _read(kind: object, value: object, info: ParameterInfo) -> object:
    """Convert a typed value or a default exactly as Typer would."""
    if get_origin(kind) is list and isinstance(value, list | tuple):
        return [_read(get_args(kind)[0], item, info) for item in cast("list[object]", value)]
    if kind is int or kind is float:
        return _read_number(int if kind is int else float, value, info)
    if kind is Path and isinstance(value, str | Path) and str(value).isprintable():
        path = Path(value)
        if os.access(path, os.R_OK) or not os.access(path, os.F_OK):
            return path
    if kind is str and type(value) is str and value.isprintable():
        return value
    if get_origin(kind) is Literal and type(value) is str and value in get_args(kind):
        return value
    if isinstance(kind, type) and issubclass(kind, Enum):
        for choice in kind:
            if value is choice or value == str(choice.value):
                return choice
    raise _NotPlainError


def _read_number(kind: type[int | float], value: object, info: ParameterInfo) -> float:
    if type(value) not in (str, int, kind) or not _NUMBERS[kind].fullmatch(str(value)):
        raise _NotPlainError
    number = kind(str(value))
    if (info.min is not None and number < info.min) or (info.max is not None and number > info.max):
        raise _NotPlainError
    return number

"""Decorators that add a dataclass of options to a command, and that group its options under headings in the help."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from copy import copy
from dataclasses import fields
from functools import wraps
from inspect import Parameter, Signature, signature
from typing import Annotated, Any, TypeAlias, get_args, get_type_hints

import typer

Command: TypeAlias = Callable[..., None]


def with_options(command: Command, parameter: str, group: type[Any]) -> Command:
    """Replace a command's parameter with one option for each field of the dataclass ``group``.

    If the command already has an option of that name, such as its own ``output``, it keeps it.
    """
    taken = signature(command).parameters
    hints = get_type_hints(group, include_extras=True)
    tracks_sources = hints.pop("from_environment", None) is not None
    options = {name: hint for name, hint in hints.items() if name not in taken}

    @wraps(command)
    def run(**given: Any) -> None:  # noqa: ANN401 - the signature below says what
        values = group(**{name: given.pop(name) for name in options})
        if tracks_sources:
            find_source = given.pop("invocation").get_parameter_source
            values.from_environment.update(name for name in options if find_source(name).name == "ENVIRONMENT")
        command(**given, **{parameter: values})

    own = [declared for name, declared in signature(command, eval_str=True).parameters.items() if name != parameter]
    more = [
        Parameter(option.name, Parameter.KEYWORD_ONLY, default=option.default, annotation=options[option.name])
        for option in fields(group)
        if option.name in options
    ]
    if tracks_sources:
        more.append(Parameter("invocation", Parameter.KEYWORD_ONLY, annotation=typer.Context))
    return _set_parameters(run, own + more)


def with_headings(headings: Mapping[str, str]) -> Callable[[Command], Command]:
    """Return a decorator that lists options under headings, in order. A value is a space-separated list of names."""

    def decorate(command: Command) -> Command:
        parameters = dict(signature(command, eval_str=True).parameters)
        for heading, names in headings.items():
            for name in names.split():
                kind, shared = get_args(parameters[name].annotation)
                option = copy(shared)
                option.rich_help_panel = heading
                parameters[name] = parameters.pop(name).replace(annotation=Annotated[kind, option])  # moves it last
        return _set_parameters(command, list(parameters.values()))

    return decorate


def _set_parameters(command: Command, parameters: list[Parameter]) -> Command:
    parameters = [parameter.replace(kind=Parameter.KEYWORD_ONLY) for parameter in parameters]
    command.__signature__ = Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command

"""Every command with its options, as the command line itself reads them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import typer

from glasslog_cli.command_dispatch import build_app


def describe_commands() -> dict[str, Any]:
    """Return every spelling of each command's options, by the command's words."""
    root = typer.main.get_command(build_app())
    return {" ".join(words): {"options": _list_options(command)} for words, command in _walk(root, ())}


def _walk(command: Any, words: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    if not hasattr(command, "list_commands"):
        yield words, command
        return
    context = typer.Context(command)
    for name in command.list_commands(context):
        _, found, _ = command.resolve_command(context, [name])
        yield from _walk(found, (*words, name))


def _list_options(command: Any) -> list[str]:
    options = [parameter for parameter in command.params if parameter.param_type_name == "option"]
    return [name for option in options for name in (*option.opts, *option.secondary_opts)]

"""Resolve the words of a command line to a command, and import only that command.

``glasslog verify`` must start quickly, and with only the base package installed. This module therefore never imports
trio, libp2p, httpx2, pydantic or structlog; a test checks that.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any

import typer
from typer.core import TyperGroup

from glasslog_cli.command_table import Entry, build_tree
from glasslog_cli.plain_values import read_plainly
from glasslog_cli.system_requirements import check_system

_SETTINGS = {"help_option_names": ["-h", "--help"]}


class LazyGroup(TyperGroup):
    """A group that lists its commands from the command tree and imports the one that is called."""

    entry: Entry

    def list_commands(self, ctx: Any) -> list[str]:  # noqa: ARG002, ANN401 - Typer's signature, its type private
        """Return the commands in the order of the table."""
        return list(self.entry.list_children())

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401 - the types are Typer's private ones
        """Return the ``--help`` option, set up to be parsed without pydantic."""
        return read_plainly(super().get_params(ctx))

    def get_help(self, ctx: Any) -> str:  # noqa: ARG002, ANN401 - as above
        """Return the group's help."""
        from glasslog_cli.help_format import format_group

        return format_group(self.entry)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - as above
        """Parse the arguments. ``glasslog help`` alone shows the top-level help."""
        return super().parse_args(ctx, ["--help"] if args == ["help"] and not self.entry.name else args)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:  # noqa: ANN401 - as above
        """Import and return the command that ``args`` begins with. ``help WORDS`` becomes ``WORDS --help``."""
        word, *rest = args
        entry = self.entry.find(word)
        if entry is None:
            ctx.fail(f"No such command {word!r}.{_suggest(self.entry, word)}")
        assert entry is not None
        if entry.name == "help" and rest and rest[0] not in entry.children and not rest[0].startswith("-"):
            return self.resolve_command(ctx, [*rest, "--help"])
        if entry.target and set(rest).isdisjoint(_SETTINGS["help_option_names"]):
            check_system(entry.name)
        return word, load_command(entry) if entry.target else typer.main.get_command(_make_group(entry)), rest


def _suggest(group: Entry, typo: str) -> str:
    """Return a sentence that names similar commands below the group."""
    from difflib import get_close_matches

    shortest_first = sorted(group.list_descendants(), key=lambda entry: len(entry.name))
    deeper = [(entry.name.rpartition(" ")[2], entry) for entry in shortest_first]
    for candidates, cutoff in ((deeper, 1.0), (group.children.items(), 0.7), (deeper, 0.7)):
        closest = get_close_matches(typo, [word for word, _ in candidates], 1, cutoff)
        if names := dict.fromkeys(f"'glasslog {entry.name}'" for word, entry in candidates if word in closest):
            return f" Did you mean {' or '.join(list(names)[:3])}?"
    return ""


def _make_group(entry: Entry) -> typer.Typer:
    group = typer.Typer(
        cls=type("LazyGroup", (LazyGroup,), {"entry": entry}),
        context_settings=_SETTINGS,
        no_args_is_help=True,
        add_completion=False,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
    )
    group.callback()(lambda: None)  # Typer makes a group only of an app with a callback or several commands
    return group


def load_command(entry: Entry) -> Any:  # noqa: ANN401 - a private type of Typer
    """Import a command's function and return it as a Typer command."""
    from glasslog_cli.option_parsing import Command

    module, _, name = entry.target.partition(":")
    function = getattr(import_module(module, __package__), name or "command")
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    command_class = type("Command", (Command,), {"entry": entry})
    app.command(name=entry.name, cls=command_class, help=function.__doc__, context_settings=_SETTINGS)(function)
    return typer.main.get_command(app)


def build_app() -> typer.Typer:
    """Return the root command of the ``glasslog`` command line."""
    return _make_group(build_tree())

"""Parse every command's options, with their defaults from the environment and the context."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import typer
from typer.core import TyperCommand

from glasslog.errors import ProtocolError
from glasslog_cli.command_table import Entry
from glasslog_cli.context_defaults import Default, find_decisions
from glasslog_cli.output import print_error
from glasslog_cli.output_options import is_output
from glasslog_cli.pasted_values import clean_parameter
from glasslog_cli.plain_values import read_plainly
from glasslog_cli.repeated_options import refuse_second_values
from glasslog_host import contexts
from glasslog_host.advice import CommandInterface, running_command
from glasslog_host.contexts import ADDRESS_PREFIXES, ENVIRONMENT, Setting
from glasslog_host.errors import OperatingError

TYPED_WORDS = "glasslog.words"  # the key of a command's unparsed arguments in its context's ``meta``
_ADDRESS_SCHEMES = tuple(prefix.rstrip("/") for prefix in ADDRESS_PREFIXES)  # a Path has no double slash


class Command(TyperCommand):
    """A command whose node, log and trust policy default to the environment and the selected context."""

    entry: Entry

    def __init__(self, **attributes: Any) -> None:  # noqa: ANN401 - passed on to Typer
        super().__init__(**attributes)
        self._filled: dict[str, tuple[str, Setting]] = {}  # by parameter: the kind of setting, and its default

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401 - the types are Typer's private ones
        """Return the parameters, set up to parse plain values without pydantic."""
        return read_plainly(super().get_params(ctx))

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - as above
        """Parse the arguments, and add the defaults from the environment and the context."""
        self._filled = {}
        ctx.meta[TYPED_WORDS] = tuple(args)
        typed = self._read_typed(ctx, args)
        if "help" in typed:
            return super().parse_args(ctx, args)
        refuse_second_values(self, ctx, args)
        for parameter in self.params:
            takes_only_file = "--node" in parameter.opts and parameter.metavar == "FILE"
            if takes_only_file and str(typed.get(parameter.name or "")).startswith(_ADDRESS_SCHEMES):
                ctx.fail("This command reads the node's own files. Give --node its configuration file, not an address.")
        for name, default in self._list_defaults().items():
            if name not in typed and (setting := default.resolve(typed)) is not None:
                self._filled[name] = (default.kind, setting)
        ctx.default_map = {name: setting.value for name, (_, setting) in self._filled.items()}
        surplus = super().parse_args(ctx, args)
        self._clean_typed(ctx)
        return surplus

    def _read_typed(self, ctx: Any, args: list[str]) -> dict[str, Any]:  # noqa: ANN401 - as above
        """Return the parameters on the command line, with paths as text. Errors are left to the real parse."""
        trial = typer.Context(self, parent=ctx.parent, resilient_parsing=True, **self.context_settings)
        super().parse_args(trial, list(args))
        self._clean_typed(trial)
        typed = dict[str, Any]()
        for parameter in self.get_params(trial):
            if _is_typed(trial, parameter.name):
                value = trial.params.get(parameter.name)
                typed[parameter.name] = str(value) if isinstance(value, Path) else value
        return typed

    def _clean_typed(self, ctx: typer.Context) -> None:
        for parameter in self.params:
            if _is_typed(ctx, parameter.name):
                ctx.params[parameter.name] = clean_parameter(parameter, ctx.params[parameter.name])

    def invoke(self, ctx: Any) -> Any:  # noqa: ANN401 - as above
        """Run the command. If it fails, print the settings that it used but that were not on the command line."""
        filled = dict(self._filled.values())
        options = frozenset(name for each in self.params for name in (*each.opts, *each.secondary_opts))
        interface = CommandInterface(self.entry.name, options)
        try:
            with contexts.using_default_policy(filled.get("policy")), running_command(interface):
                self._check_outputs(ctx.params)
                return super().invoke(ctx)
        except OperatingError, ProtocolError, OSError:
            for kind, setting in filled.items():
                source = contexts.VARIABLES[kind] if setting.source == ENVIRONMENT else setting.source
                print_error(f"Using {kind.replace('_', ' ')} {setting.value} from {source}")
            raise

    def _check_outputs(self, values: dict[str, object]) -> None:
        for parameter in self.params:
            value = values.get(parameter.name or "")
            if isinstance(value, str | Path) and is_output(self.entry.name, parameter.opts):
                from glasslog_host.files.output_files import check_output  # most commands write no file

                check_output(Path(value))

    def get_usage(self, ctx: Any) -> str:  # noqa: ARG002, ANN401 - Typer's signature, its type private
        """Return the usage line."""
        from glasslog_cli.help_format import format_usage

        return format_usage(self.entry, self.params)

    def get_help(self, ctx: Any) -> str:  # noqa: ANN401 - as above
        """Return the command's help, or for ``-h`` its short help if it has one."""
        from glasslog_cli.help_format import SHORT_HELP, format_command, read_value_types

        if self.entry.name in SHORT_HELP and {"-h", "--help"}.intersection(ctx.meta.get(TYPED_WORDS, ())) == {"-h"}:
            return SHORT_HELP[self.entry.name]
        defaults = {name for name, default in self._list_defaults().items() if default.kind != "token_file"}
        return format_command(
            self.entry,
            self.help or self.entry.summary,
            self.get_params(ctx),
            read_value_types(self),
            from_context=defaults,
        )

    def _list_defaults(self) -> dict[str, Default]:
        names = {parameter.name for parameter in self.params}
        decisions = find_decisions(self.entry.name)
        return {name: rule for name, rule in decisions.items() if name in names and isinstance(rule, Default)}


def _is_typed(ctx: typer.Context, name: str) -> bool:
    """Return whether a parameter was given on the command line."""
    source = ctx.get_parameter_source(name)
    return source is not None and source.name == "COMMANDLINE"

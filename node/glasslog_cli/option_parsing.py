"""Parse every command's options: their defaults from the context, and simple values.

Typer converts every value with pydantic, whose import takes longer than many commands do. Strings, paths, plain numbers
and choices are therefore parsed here. Any doubtful value goes to Typer, so all error messages are Typer's. This relies
on two attributes of Typer's parameters; if a Typer release lacks them, Typer converts everything.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any, Literal, cast, get_args, get_origin

from typer.core import TyperCommand
from typer.models import ParameterInfo

from glasslog.errors import ProtocolError
from glasslog_cli.command_table import Entry
from glasslog_cli.context_defaults import Default, find_decisions
from glasslog_cli.output import print_error
from glasslog_cli.output_options import is_output
from glasslog_cli.pasted_values import clean_parameter
from glasslog_host import contexts
from glasslog_host.advice import CommandInterface, running_command
from glasslog_host.contexts import ADDRESS_PREFIXES, ENVIRONMENT, Setting
from glasslog_host.errors import OperatingError

TYPED_WORDS = "glasslog.words"  # the key of a command's unparsed arguments in its context's ``meta``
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


def _give_reader(parameter: Any) -> None:  # noqa: ANN401 - as above
    described, by_typer = getattr(parameter, "type_descriptor", None), getattr(parameter, "get_runtime_param", None)
    if described is None or by_typer is None:
        return
    info: ParameterInfo = described.parameter_info
    if (
        info.file_okay
        and info.dir_okay
        and info.case_sensitive
        and not any(getattr(info, name) for name in _TYPER_ONLY_SETTINGS)
    ):
        reader = _Reader(described.annotation, info, by_typer)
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


class Command(TyperCommand):
    """A command whose node, log and trust policy default to the environment and the selected context."""

    entry: Entry

    def __init__(self, **attributes: Any) -> None:  # noqa: ANN401 - passed on to Typer
        super().__init__(**attributes)
        self._filled: dict[str, tuple[str, Setting]] = {}  # by parameter: the kind of setting, and its default

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401 - the types are Typer's private ones
        """Return the parameters, set up to parse plain values without pydantic."""
        return read_plainly(super().get_params(ctx))

    def make_parser(self, ctx: Any) -> Any:  # noqa: ANN401 - as above
        """Return a parser that cleans pasted values."""
        parser: Any = super().make_parser(ctx)
        parser.parse_args = partial(self._parse_values, parser.parse_args)
        return parser

    def _parse_values(self, parse: Callable[..., Any], args: list[str]) -> tuple[dict[str, Any], Any, Any]:
        values, surplus, order = parse(args=args)
        for parameter in self.params:
            if parameter.name in values:
                values[parameter.name] = clean_parameter(parameter, values[parameter.name])
        return values, surplus, order

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - as above
        """Parse the arguments, and add the defaults from the environment and the context."""
        self._filled = {}
        ctx.meta[TYPED_WORDS] = tuple(args)
        typed = self._read_typed(ctx, args)
        if "help" in typed:
            return super().parse_args(ctx, args)
        for parameter in self.params:
            takes_only_file = "--node" in parameter.opts and parameter.metavar == "FILE"
            if takes_only_file and typed.get(parameter.name or "", "").startswith(ADDRESS_PREFIXES):
                ctx.fail("This command reads the node's own files. Give --node its configuration file, not an address.")
        for name, default in self._list_defaults().items():
            if name not in typed and (setting := default.resolve(typed)) is not None:
                self._filled[name] = (default.kind, setting)
        ctx.default_map = {name: setting.value for name, (_, setting) in self._filled.items()}
        return super().parse_args(ctx, args)

    def _read_typed(self, ctx: Any, args: list[str]) -> dict[str, Any]:  # noqa: ANN401 - as above
        parsed, _, _ = self.make_parser(ctx).parse_args(args=list(args))
        return {name: value for name, value in parsed.items() if value is not None}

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
        from glasslog_cli.help_format import SHORT_HELP, format_command

        if self.entry.name in SHORT_HELP and {"-h", "--help"}.intersection(ctx.meta.get(TYPED_WORDS, ())) == {"-h"}:
            return SHORT_HELP[self.entry.name]
        defaults = {name for name, default in self._list_defaults().items() if default.kind != "token_file"}
        return format_command(
            self.entry,
            self.help or self.entry.summary,
            self.get_params(ctx),
            from_context=defaults,
        )

    def _list_defaults(self) -> dict[str, Default]:
        names = {parameter.name for parameter in self.params}
        decisions = find_decisions(self.entry.name)
        return {name: rule for name, rule in decisions.items() if name in names and isinstance(rule, Default)}

"""Format the help of commands and groups. Examples come from ``examples.txt``, which only help reads."""

from __future__ import annotations

import inspect
import re
import sys
import textwrap
from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints

from typer.core import TyperArgument, TyperCommand, TyperOption

from glasslog_cli.command_table import SECTIONS, Entry
from glasslog_cli.output import colour, count_columns

_TERM_COLUMNS = 28  # a longer option gets a line of its own
_UNGROUPED_MAX = 10
_STANDARD_GROUPS = {
    "Log and trust policy": ("--log", "--policy"),
    "Submission": ("--node", "--token-file", "--spool", "--wait", "--author", "--as-is", "--waive"),
    "Output": ("--output", "--dry-run", "--json", "--help"),
}
_METAVARS: dict[object, str] = {
    "--policy": "FILE",
    "--token-file": "FILE",
    "--log": "PATH|URL",
    "--node": "FILE|URL",
    "--author": "NAME",
    Path: "PATH",
    int: "N",
    float: "NUMBER",
}

# What -h prints for a command whose complete help does not fit on a screen.
SHORT_HELP = {
    "verify": """\
Verify a model's files before you load them.

Usage: glasslog verify MODEL [OPTIONS] [-- COMMAND]

Examples:
  glasslog verify ./model --publisher acme.example
  glasslog verify hf://ORG/NAME --allowlist rules.toml -- vllm serve {}

  --publisher NAME  Accept this author's releases.
  --pinned-by NAME  Accept this author's pins.
  --allowlist FILE  Accept what these rules allow.
  --policy FILE     The trust policy. Default: the context's.
  --log PATH|URL    Needed to see withdrawals. Default: the context's.
  --partial         Accept absent documents and weight variants.
  --strict          Refuse on any warning.
  --verbose         Print more details.
  --json            Print JSON.

Exit status: 0 verified, 1 refused, 2 undetermined.
Proof files and all options: glasslog verify --help""",
}


class Example(NamedTuple):
    """A command line, and the sentence that help shows above it."""

    comment: str
    line: str


def read_examples() -> list[tuple[str, Example]]:
    """Return every example with the name of its command, in the order of the file."""
    text = Path(__file__).with_name("examples.txt").read_text(encoding="utf-8")
    found = re.findall(r"^\[(.*)\] (.*)\n(.*)", text, re.MULTILINE)
    return [(name, Example(comment, line)) for name, comment, line in found]


def format_group(group: Entry) -> str:
    """Return a group's help: its commands, and for the root also the sections and help topics."""
    children = dict(group.list_children())
    usage = f"Usage: {' '.join(['glasslog', *group.name.split()])} COMMAND [OPTIONS]"
    blocks = [_wrap(group.summary), _format_examples(group), [usage]]
    width = max(map(len, children), default=0)
    for heading, words in ({} if group.name else SECTIONS).items():
        blocks.append(format_rows(heading, [(word, children.pop(word).summary) for word in words], width))
    rows = [(word, child.summary) for word, child in children.items()]
    blocks.append(format_rows("Commands" if group.name else "More", rows, width))
    if not group.name:
        options = [("-h, --help", "Show help. Works with every command."), ("-V, --version", "Show the version.")]
        blocks.append(format_rows("Options", options))
    return _join(blocks)


def format_usage(entry: Entry, parameters: Iterable[Any]) -> str:
    """Return a command's usage line."""
    arguments = [
        _format_argument(parameter) if parameter.required else f"[{_format_argument(parameter)}]"
        for parameter in parameters
        if isinstance(parameter, TyperArgument)
    ]
    return " ".join(["Usage: glasslog", entry.name, "[OPTIONS]", *arguments])


def format_command(
    entry: Entry, text: str, parameters: Sequence[Any], types: Mapping[str, object], *, from_context: Collection[str]
) -> str:
    """Return a command's help. ``types`` is from ``read_value_types``, and ``from_context`` holds parameter names."""
    summary, *details = inspect.cleandoc(text).split("\n\n")
    blocks = [_wrap(summary), _format_examples(entry), [format_usage(entry, parameters)], *map(_wrap, details)]
    visible = [parameter for parameter in parameters if not parameter.hidden]
    is_long = sum(isinstance(parameter, TyperOption) for parameter in visible) > _UNGROUPED_MAX
    groups: dict[str, list[tuple[str, str]]] = {"Arguments": [], "Options": []}
    for parameter in visible:
        kind = types.get(parameter.name)  # --help is not in the command's signature
        about = _describe(parameter, kind, from_context=parameter.name in from_context)
        groups.setdefault(_find_heading(parameter, is_long=is_long), []).append((_format_term(parameter, kind), about))
    groups |= {heading: groups.pop(heading) for heading in _STANDARD_GROUPS if heading in groups}  # these come last
    terms = [len(term) for rows in groups.values() for term, _ in rows]
    width = max(length for length in terms if length <= _TERM_COLUMNS)
    blocks += [format_rows(heading, rows, width) for heading, rows in groups.items() if rows]
    if names := [list_spellings(parameter)[-1] for parameter in visible if parameter.name in from_context]:
        blocks.append(_wrap(f"Defaults from the environment or `glasslog context`: {', '.join(names)}."))
    return _join(blocks)


def format_rows(heading: str, rows: Sequence[tuple[str, str]], width: int | None = None) -> list[str]:
    """Return a heading and two aligned columns. ``width`` is that of the first column."""
    width = width or max(len(term) for term, _ in rows)
    lines = [colour(f"{heading}:", "bold", sys.stdout)]
    for term, about in rows:
        if len(term) > width or not about:
            lines.append(f"  {term}")
        lines += _fill(about, f"  {term if len(term) <= width else '':<{width}}  ")
    return lines


def list_spellings(option: Any) -> list[str]:  # noqa: ANN401 - a private type of Typer
    """Return an option's short name, if it has one, and its first long name."""
    short, long = ([name for name in option.opts if name.startswith("--") is is_long] for is_long in (False, True))
    return short[:1] + long[:1]


def read_value_types(command: TyperCommand) -> dict[str, object]:
    """Return the type of each parameter's values, such as ``Path`` for ``list[Path] | None``."""
    assert command.callback is not None, "every command is made from a function"
    hints = get_type_hints(command.callback)
    types = dict[str, object]()
    for name, parameter in inspect.signature(command.callback).parameters.items():
        kind = hints.get(name, parameter.annotation)  # a generated command has only a signature
        while get_origin(kind) in (Annotated, Union, list):
            kind = get_args(kind)[0]
        types[name] = kind
    return types


def list_choices(kind: object) -> list[str]:
    """Return the values that a type is restricted to, or nothing if it takes any value."""
    if get_origin(kind) is Literal:
        return [str(choice) for choice in get_args(kind)]
    if isinstance(kind, type) and issubclass(kind, Enum):
        return [str(choice.value) for choice in kind]
    return []


def _find_heading(parameter: Any, *, is_long: bool) -> str:  # noqa: ANN401 - as above
    if isinstance(parameter, TyperArgument):
        return "Arguments"
    if isinstance(parameter.rich_help_panel, str):
        return parameter.rich_help_panel
    if parameter.name.startswith("member_"):
        return "Attestation fields"
    standard = (heading for heading, names in _STANDARD_GROUPS.items() if list_spellings(parameter)[-1] in names)
    return next(standard, "Options") if is_long else "Options"


def _format_argument(argument: TyperArgument) -> str:
    name = argument.metavar or argument.name.upper()
    return name.removesuffix("...") + ("" if argument.nargs == 1 else "...")


def _format_term(parameter: Any, kind: object) -> str:  # noqa: ANN401 - as above
    if isinstance(parameter, TyperArgument):
        return _format_argument(parameter)
    names = list_spellings(parameter)
    if parameter.is_flag:
        return ", ".join([*names, *parameter.secondary_opts[:1]])
    metavar = parameter.metavar or _METAVARS.get(names[-1]) or _METAVARS.get(kind)
    return f"{', '.join(names)} {metavar or names[-1].rpartition('-')[2].upper()}"


def _describe(parameter: Any, kind: object, *, from_context: bool) -> str:  # noqa: ANN401 - as above
    about, notes = parameter.help or "", list[str]()
    if (choices := list_choices(kind)) and not all(choice in about for choice in choices):
        notes.append(f"one of: {', '.join(choices)}")
    if parameter.min is not None or parameter.max is not None:
        bounds = (("at least", parameter.min), ("at most", parameter.max))
        notes += [f"{word} {bound}" for word, bound in bounds if bound is not None]
    default = parameter.default.value if isinstance(parameter.default, Enum) else parameter.default
    if isinstance(parameter.show_default, str):
        notes.append(f"default: {parameter.show_default}")
    elif isinstance(default, bool) and parameter.secondary_opts:
        notes.append(f"default: {(parameter.opts if default else parameter.secondary_opts)[0]}")
    elif parameter.show_default and isinstance(default, str | int | float | Path) and default not in ("", False):
        notes.append(f"default: {default}")
    if parameter.multiple and "repeat" not in about.lower():
        notes.append("repeatable")
    if parameter.envvar:
        notes.append(f"env: {parameter.envvar}")
    if parameter.required and isinstance(parameter, TyperOption):
        notes.append("required without a context" if from_context else "required")
    return f"{about} [{'; '.join(notes)}]".strip() if notes else about


def _format_examples(entry: Entry) -> list[str]:
    """Return a command's examples. A group without its own shows the first example of any of its commands."""
    everything = read_examples()
    own = [example for name, example in everything if name == entry.name]
    lines: list[str] = []
    for example in own or [example for name, example in everything if name.startswith(f"{entry.name} ")][:1]:
        lines += _fill(example.comment, "  # ", "  # ")
        first, *options = re.split(r" (?=--?[a-z])", example.line)
        lines.append(f"  {first}")
        for option in options:
            if len(lines[-1]) + len(option) + 3 > count_columns(sys.stdout):
                lines[-1:] = [f"{lines[-1]} \\", "   "]
            lines[-1] += f" {option}"
    return [colour("Examples:", "bold", sys.stdout), *lines] if lines else []


def _wrap(paragraph: str) -> list[str]:
    return _fill(" ".join(paragraph.replace("``", "`").split()), "")


def _fill(text: str, first: str, rest: str | None = None) -> list[str]:
    """Lay out a part of a help page. ``first`` prefixes the first line, and ``rest`` (default: spaces) the others."""
    width, indent = count_columns(sys.stdout), " " * len(first) if rest is None else rest
    return textwrap.wrap(
        text, width, initial_indent=first, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def _join(blocks: Iterable[Sequence[str]]) -> str:
    return "\n\n".join("\n".join(block) for block in blocks if block)

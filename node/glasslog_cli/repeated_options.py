"""Refuse a second, different value of an option that takes only one.

Typer keeps the last value without a word, so ``--publisher A --publisher B`` would check only B, and ``--license``
twice would log a licence that the user may not have meant.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from copy import copy
from typing import Any

import typer
from typer.core import TyperCommand, TyperOption


def refuse_second_values(command: TyperCommand, ctx: typer.Context, args: Sequence[str]) -> None:
    """Fail with a usage error if the arguments give different values to an option that is not repeatable."""
    trial = typer.Context(command, parent=ctx.parent, resilient_parsing=True, **command.context_settings)
    _, _, given = command.make_parser(trial).parse_args(list(args))
    for parameter, count in Counter(given).items():
        if count == 1 or not isinstance(parameter, TyperOption) or parameter.multiple or parameter.count:
            continue
        if len(set(_list_values(command, trial, args, parameter))) == 1:
            continue
        # The values are not shown, because one may hold a secret.
        if parameter.secondary_opts:
            ctx.fail(f"{parameter.opts[0]} and {parameter.secondary_opts[0]} exclude each other. Leave out one.")
        ctx.fail(f"{max(parameter.opts, key=len)} takes one value, and was given different ones. Give it once.")


def _list_values(command: TyperCommand, trial: typer.Context, args: Sequence[str], option: TyperOption) -> list[Any]:
    """Return every value of an option, by parsing the arguments again as if it were repeatable."""
    repeatable = copy(option)
    repeatable.multiple = True
    parser = command.make_parser(trial)
    repeatable.add_to_parser(parser, trial)  # this replaces the option of the same name
    values, _, _ = parser.parse_args(list(args))
    return list(values[option.name or ""])

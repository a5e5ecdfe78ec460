"""Values that are read without pydantic are those that Typer makes, and refusals are Typer's own."""

from __future__ import annotations

from enum import Enum
from pathlib import Path
from typing import Annotated, Any, Literal

import pytest
import typer

from glasslog_cli.plain_values import read_plainly


class Colour(Enum):
    RED = "red"
    ONE = 1


def take(
    files: Annotated[list[Path] | None, typer.Argument()] = None,
    *,
    word: str | None = None,
    words: Annotated[list[str] | None, typer.Option()] = None,
    path: Path = Path("default"),
    there: Annotated[Path | None, typer.Option(exists=True)] = None,
    count: Annotated[int, typer.Option(min=1, max=1000)] = 4,
    whole: int = -1,
    share: Annotated[float, typer.Option(min=0.1)] = 30,
    colour: Colour = Colour.RED,
    side: Literal["red", "1"] = "red",
) -> None:
    pass


TYPED = [
    "",
    " ",
    "0",
    "1",
    "01",
    "+1",
    "-1",
    " 1",
    "1\n",
    "1.0",
    "1.",
    ".5",
    "0.05",
    "0.1",
    "1e3",
    "1_0",
    "1000",
    "1001",
    "9" * 15,
    "9" * 40,
    "\u0661",
    "nan",
    "inf",
    "red",
    "RED",
    "Colour.RED",
    "-",
    ".",
    "a//b/",
    "~",
    "é",
    "\udcff",
    "a\tb",
    "x" * 5000,
    __file__,
    f"{__file__}/below",
]


def read(command: Any, arguments: list[str]) -> str:
    try:
        return repr(command.make_context("take", arguments).params)
    except typer.BadParameter as error:
        return error.format_message()


@pytest.mark.parametrize("option", ["", "word", "words", "path", "there", "count", "whole", "share", "colour", "side"])
def test_value_or_refusal_is_typers(option: str) -> None:
    app = typer.Typer(add_completion=False)
    app.command()(take)
    by_typer, plain = typer.main.get_command(app), typer.main.get_command(app)
    read_plainly(plain.params)
    for typed in TYPED:
        arguments = [f"--{option}={typed}"] * 2 if option else ["--", typed, "second"]
        assert read(plain, arguments.copy()) == read(by_typer, arguments.copy())

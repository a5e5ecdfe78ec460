"""How a command declares a model or dataset: ``Annotated[str, location_argument("A model.")]``.

The type is ``str`` because ``Path`` collapses the two slashes of a URL. Pass the value to
``glasslog_lab.locations.resolve`` once, and use the ``Location`` from then on: it masks credentials.
"""

from __future__ import annotations

from typing import Any

import typer

LOCATION_HELP = "A path, hf://ORG/NAME[@REVISION], or a URL such as s3://BUCKET/PREFIX."
DATASET_LOCATION_HELP = "A path, hf://datasets/ORG/NAME[@REVISION], or a URL such as s3://BUCKET/PREFIX."


def location_argument(about: str, *, dataset: bool = False, metavar: str | None = None) -> Any:  # noqa: ANN401 - Typer returns Any too
    """Return the declaration of an argument that takes a location; ``about`` is the start of its help."""
    return typer.Argument(help=_describe(about, dataset=dataset), metavar=metavar)


def location_option(about: str, *names: str, dataset: bool = False, metavar: str = "LOCATION") -> Any:  # noqa: ANN401 - Typer returns Any too
    """Return the declaration of an option that takes a location."""
    return typer.Option(*names, help=_describe(about, dataset=dataset), metavar=metavar)


def _describe(about: str, *, dataset: bool) -> str:
    return f"{about} {DATASET_LOCATION_HELP if dataset else LOCATION_HELP}"

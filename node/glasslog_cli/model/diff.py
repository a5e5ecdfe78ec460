"""``glasslog model diff``: compare two models tensor by tensor (weights.md)."""

from __future__ import annotations

from importlib.util import find_spec
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_artifacts.files.locations import Location, as_location
from glasslog_artifacts.progress import show_stages
from glasslog_cli.model.local_weights import FollowLinks, Main, UseCache, read_weights
from glasslog_cli.options import JsonFlag, location_argument
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from glasslog.weights.tensors import Tensor
    from glasslog_artifacts.weights.diff import Closeness, Difference

EXIT_DIFFERENT = 1
Pair = Annotated[
    bool,
    typer.Option("--pairing/--no-pairing", help="Pair weight matrices by content. --no-distances also turns this off."),
]


def diff(
    first: Annotated[str, location_argument("Weights, a list of tensors (.cbor), or an attestation (.json).")],
    second: Annotated[
        str, location_argument("The model to compare with: weights, a list of tensors, or an attestation.")
    ],
    main: Main = None,
    follow_links: FollowLinks = False,
    cache: UseCache = True,
    near: Annotated[
        bool,
        typer.Option(
            "--distances/--no-distances",
            help="Measure the distance between differing tensors, which reads all their values.",
        ),
    ] = True,
    json: JsonFlag = False,
    pair: Pair = True,
) -> None:
    """Compare two models tensor by tensor.

    Weight matrices are also paired by content, across renaming, transposition, permutation, padding and rotation.

    Exit status: 0 identical tensors, 1 different.
    """
    from glasslog_artifacts.weights.diff import Closeness, compare_tensors

    closeness: Closeness | None = None
    left, right = (as_location(where, weights_only=main is None) for where in (first, second))
    old, new = (read_weights(side, main=main, follow=follow_links, cache=cache) for side in (left, right))
    facts: dict[str, Any] = {"same": old.root == new.root, "roots": [old.root.hex(), new.root.hex()]}
    if old.tensors is not None and new.tensors is not None:
        found = compare_tensors(old.tensors, new.tensors)
        line = found.line
        facts |= {
            "matching": found.matching,
            "total": found.total,
            "values": found.values,
            "shapes": found.shapes,
            "onlyFirst": found.only_first,
            "onlySecond": found.only_second,
            "renamed": found.renamed,
        }
        if near and facts["same"]:
            closeness = Closeness()
        elif near:
            sides = (left, old.tensors), (right, new.tensors)
            closeness = _measure_closeness(sides, found, main=main, follow=follow_links, pair=pair)
        facts["pairing"] = None if closeness is None else closeness.pairing
        facts["near"] = None if closeness is None else list(closeness.distances)
    elif facts["same"]:
        line = f"all {old.count} tensors match"
    else:
        line = str(
            OperatingError("WEIGHTS-05", "the content roots differ, and an attestation does not list the tensors")
        )
    lines = [*line.split("\n"), *(() if closeness is None else closeness.lines)]
    print_result(facts | {"line": line}, lines, json=json)
    if not facts["same"]:
        raise typer.Exit(EXIT_DIFFERENT)


def _measure_closeness(
    sides: Sequence[tuple[Location, Sequence[Tensor]]], found: Difference, *, main: str | None, follow: bool, pair: bool
) -> Closeness | None:
    """Return the distances between differing tensors, and the pairing; None if values or NumPy are unavailable."""
    from glasslog_artifacts.weights.model_identity import is_document

    if any(is_document(path) for path, _ in sides):
        return None
    if find_spec("numpy") is None:
        from glasslog_host.install_hints import advise_extra

        print_error(f"Distances were not measured, because NumPy is not installed. Next: {advise_extra('detect')}")
        return None
    from glasslog_api.parts import fingerprints

    with show_stages() as on_steps:
        return fingerprints.measure_closeness(sides, found, on_steps, main=main, follow=follow, pair=pair)

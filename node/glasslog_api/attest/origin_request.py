"""The origin that a caller declares for a model, and the one that ``attest_model`` finds (weights.md, K13 to K15)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from glasslog.predicates.model import EXPORT
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

OPERATIONS = "cast", "merged-adapter", "average", "moving-average"
"""The operations that change weight values. A caller can name these and an export; all others are detected."""


class NoOriginError(OperatingError):
    """The error MODEL-06: the model comes from none of the given runs. The command exits with 1, not 2."""


@dataclass(frozen=True, slots=True)
class OriginRequest:
    """The caller's claims about a model's origin, and where to write its training-step proof and derivation recipe."""

    run: Path | None
    made_from: Sequence[str]
    operation: str | None
    step_proof: Path | None
    recipe: Path | None = None

    def check(self, *, has_base: bool) -> None:
        """Check the request before the model is read.

        Raises:
            OperatingError: MODEL-07, MODEL-09 arguments that do not go together.
        """
        if self.step_proof is not None and self.run is None:
            refuse("MODEL-07", "--step-proof needs the run's journal, and none is given")
        check_operation(self.operation)
        if self.operation is not None and not (self.run or self.made_from or has_base):
            refuse("MODEL-09", f"the operation {quote(self.operation)} is given without its sources")
        if self.recipe is not None and not (self.run or self.made_from):
            step = "add --run JOURNAL or --made-from FILE"
            refuse("MODEL-09", "a derivation recipe needs source weights, and none are given", step)


@dataclass(frozen=True, slots=True)
class ModelOrigin:
    """A model's origin as keyword arguments of ``Model``, as lines of text, and as JSON values."""

    fields: dict[str, Any]
    lines: tuple[str, ...]
    value: dict[str, Any]


def check_operation(operation: str | None) -> None:
    """Raise MODEL-09 unless a caller can declare this operation."""
    if operation not in (None, *OPERATIONS, EXPORT):
        refuse("MODEL-09", f"unknown operation {quote(operation)}", f"choose {', '.join((*OPERATIONS, EXPORT))}")

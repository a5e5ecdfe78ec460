"""The table of tamperings: everything that is done to something honest, and how it is found (tamperings.md)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from system.tamperings.budgets import BUDGETS
from system.tamperings.clocks import CLOCKS
from system.tamperings.epochs import EPOCHS
from system.tamperings.forgeries import FORGERIES
from system.tamperings.forks import FORKS
from system.tamperings.histories import HISTORIES
from system.tamperings.proofs import SHOWN
from system.tamperings.published import PUBLISHED
from system.tamperings.replicas import REPLICAS
from system.tamperings.row import Original, Tampering
from system.tamperings.seals import SEALS
from system.tamperings.stubs import STUBS
from system.tamperings.trainings import TRAININGS

ORIGINALS: tuple[Original[Any], ...] = (
    *REPLICAS,
    *EPOCHS,
    *BUDGETS,
    *FORGERIES,
    *CLOCKS,
    *FORKS,
    *STUBS,
    *HISTORIES,
    *SHOWN,
    *SEALS,
    *TRAININGS,
    *PUBLISHED,
)


def list_rows() -> Iterator[tuple[Original[Any], Tampering[Any]]]:
    """Every row, with what it is done to."""
    for original in ORIGINALS:
        for row in original.rows:
            yield original, row

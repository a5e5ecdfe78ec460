"""The register's tables. Each class is a row, and its fields are the columns (specs/protocol/register.md, RG4).

Text that the log does not have is ``UNKNOWN``. A number that it does not have is None, and a column of text says why.
"""

from __future__ import annotations

from typing import NamedTuple

UNKNOWN = "unknown"


class ReleaseRow(NamedTuple):
    """A release or a pin."""

    log_index: int
    kind: str
    author: str
    name: str
    version: str
    licence: str
    commercial_use: str
    content_root: str
    date: str
    date_basis: str
    state: str
    reason: str
    objections: str
    run: str
    compute: float | None
    compute_basis: str
    sources: str


class DatasetRow(NamedTuple):
    """A dataset attestation."""

    log_index: int
    author: str
    name: str
    version: str
    licence: str
    commercial_use: str
    source: str
    records_root: str
    records: float | None
    bytes: float | None
    date: str
    date_basis: str
    state: str
    reason: str


class EdgeRow(NamedTuple):
    """A reference from a model, run or dataset to one of its inputs, in the attestation at ``log_index``."""

    log_index: int
    author: str
    child: str
    child_kind: str
    child_name: str
    parent: str
    parent_kind: str
    parent_name: str
    parent_author: str
    relation: str
    basis: str


class AncestryRow(NamedTuple):
    """A model or dataset in the lineage of the release, pin or dataset at ``log_index``."""

    log_index: int
    ancestor: str
    ancestor_kind: str
    ancestor_name: str
    ancestor_author: str
    ancestor_index: int | None
    ancestor_licence: str
    ancestor_commercial_use: str
    contribution: str
    link: str


class WithdrawalRow(NamedTuple):
    """A withdrawal."""

    log_index: int
    author: str
    kind: str
    name: str
    version: str
    target_index: int | None
    reason: str
    explanation: str
    since: str
    date: str
    date_basis: str
    state: str


class AuthorRow(NamedTuple):
    """A member or a publisher, by the entry that last admitted it."""

    log_index: int
    name: str
    kind: str
    sponsor: str
    publisher_id: str
    jurisdiction: str
    state: str
    sealed_entries: int


class CheckpointRow(NamedTuple):
    """The checkpoint that all other rows belong to."""

    origin: str
    size: int
    root: str
    date: str
    date_basis: str
    sealed_entries: int
    unreadable_entries: int
    signed_checkpoint: str


type Row = ReleaseRow | DatasetRow | EdgeRow | AncestryRow | WithdrawalRow | AuthorRow | CheckpointRow

TABLES: dict[str, type[Row]] = {
    "releases": ReleaseRow,
    "datasets": DatasetRow,
    "lineage": EdgeRow,
    "ancestry": AncestryRow,
    "withdrawals": WithdrawalRow,
    "authors": AuthorRow,
    "checkpoint": CheckpointRow,
}

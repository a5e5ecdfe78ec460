"""The results of ``glasslog.pin``, and their exit statuses."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Literal

from glasslog_api.verify.result import Reason

type Outcome = Literal["pinned", "unchanged", "moved", "changed", "corrupt", "withdrawn", "unavailable", "failed"]
type Declared = Literal["directly", "indirectly", "no"]

_STATUSES: Mapping[Outcome, int] = {
    "changed": 1,
    "corrupt": 1,
    "withdrawn": 1,
    "failed": 2,
    "moved": 3,
    "unavailable": 3,
}


@dataclass(frozen=True, slots=True)
class FileChange:
    """A file that differs from an earlier pin's."""

    name: str
    change: Literal["added", "removed", "changed"]


def list_changes(before: Mapping[str, object], after: Mapping[str, object]) -> tuple[FileChange, ...]:
    """Compare two maps from file names to digests."""
    return tuple(
        FileChange(name, "added" if name not in before else "removed" if name not in after else "changed")
        for name in sorted(before.keys() | after.keys())
        if before.get(name) != after.get(name)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Relative:
    """A model whose weight fingerprint matches. That is a lead, and says nothing about which model came first.

    Attributes:
        name: Its name.
        source: Its source, if it is pinned.
        content_root: Its content root, in hexadecimal.
        log_index: Where its fingerprint is in the log; None for another model of a dry run.
        matching: How many of its fingerprinted matrices match.
        compared: How many matrices its fingerprint has.
        declared: ``directly`` if one model's card names the other, ``indirectly`` if the cards lead from one to the
            other through further models or to a shared base, and otherwise ``no``.
    """

    name: str
    source: str | None
    content_root: str
    log_index: int | None
    matching: int
    compared: int
    declared: Declared


@dataclass(frozen=True, slots=True, kw_only=True)
class PinnedModel:
    """What happened to one source.

    Attributes:
        source: The source, without a revision.
        outcome: ``pinned``; ``unchanged``; ``moved``, the branch or source has other files now; ``changed``, a pinned
            commit has other files; ``corrupt``, the cache or a download differs from the Hub's digests;
            ``withdrawn``; ``unavailable``, a pinned repository cannot be read any more; or ``failed``.
        problem: The code, cause and next step, unless the outcome is ``pinned`` or ``unchanged``.
        commit: The commit that was examined, if the source has one.
        previous_commit: The commit of the pin that ``changes`` are relative to.
        changes: The files that differ from that pin's.
        log_index: Where your pin of these files, or else the earlier pin, is in the log; None if there is none.
        content_root: The content root in hexadecimal, if the tensors could be read.
        files: The number of pinned files; None if a logged pin has only a manifest.
        size: Their size in bytes.
        card_license: The licence that the model card declares.
        card_base_models: The base models that it declares, by source or name.
        confirmed_by: The other members who received the same files for this commit.
        relatives: The models with a matching fingerprint. They are searched only for a new pin.
        warnings: What ``verify`` will warn of, such as a pin that disagrees.
        notes: Further sentences, such as which needed files are left out, and what else an allowlist needs.
        statement: A new pin's in-toto statement as JSON values: exactly what is public.
    """

    source: str
    outcome: Outcome
    problem: Reason | None = None
    commit: str | None = None
    previous_commit: str | None = None
    changes: tuple[FileChange, ...] = ()
    log_index: int | None = None
    content_root: str | None = None
    files: int | None = None
    size: int | None = None
    card_license: str | None = None
    card_base_models: tuple[str, ...] = ()
    confirmed_by: tuple[str, ...] = ()
    relatives: tuple[Relative, ...] = ()
    warnings: tuple[Reason, ...] = ()
    notes: tuple[str, ...] = ()
    statement: dict[str, Any] | None = field(default=None, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        problem = None if self.problem is None else self.problem.to_dict()
        return asdict(self) | {"problem": problem, "warnings": [warning.to_dict() for warning in self.warnings]}


@dataclass(frozen=True, slots=True, kw_only=True)
class PinResult:
    """The outcome for each source. A source that fails raises nothing, so check ``ok``.

    Attributes:
        pinner: The member or publisher who pins.
        dry_run: Whether nothing was sent, so that ``pinned`` means that it would be.
        models: One result for each source, in order.
    """

    pinner: str
    dry_run: bool
    models: tuple[PinnedModel, ...]

    @property
    def status(self) -> int:
        """The command's exit status: the lowest of any model that is not 0."""
        return min((_STATUSES[model.outcome] for model in self.models if model.outcome in _STATUSES), default=0)

    @property
    def ok(self) -> bool:
        """Whether every source is pinned as it is now."""
        return self.status == 0

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog pin --json`` prints it."""
        models = [model.to_dict() for model in self.models]
        return {"pinner": self.pinner, "dry_run": self.dry_run, "status": self.status, "models": models}

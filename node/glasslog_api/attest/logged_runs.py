"""Compare a training run with what its author has already logged, for ``publish`` and ``attest run``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import list_subjects
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_host.text_files import quote
from glasslog_reader.searching.indexed_claims import open_author_claims

if TYPE_CHECKING:
    from glasslog_reader.lookup import Lookup


def find_logged_run(head: bytes, lookup: Lookup | None, author: str) -> Statement | None:
    """Return an author's first attestation of a run that still counts, which is the one that readers use."""
    if lookup is None:
        return None
    own = open_author_claims(lookup, author).effective()
    return next((own.statement(run) for run in own.of(TrainingRun, HEAD, head)), None)


def describe_branches(statements: Sequence[Statement], lookup: Lookup | None, author: str) -> Iterator[str]:
    """Yield a note for each new segment whose predecessor already has another continuation, logged or pending."""
    names, pending = dict[bytes | None, str](), list[TrainingSegment]()
    for statement in statements:
        if statement["predicateType"] == TrainingSegment.type_uri():
            pending.append(TrainingSegment.read(statement))
        elif statement["predicateType"] == TrainingRun.type_uri():
            names[digest_of(list_subjects(statement)[0], HEAD)] = TrainingRun.read(statement).name
    logged = list[TrainingSegment]()
    if pending and lookup is not None:
        own = open_author_claims(lookup, author).effective()
        logged = [claim.predicate for head in names for claim in own.mentioning(TrainingSegment, HEAD, head)]
    successors = defaultdict[bytes | None, set[bytes | None]](set)
    for segment in logged:
        successors[digest_of(segment.previous_head, HEAD)].add(digest_of(segment.head, HEAD))
    for segment in pending:
        known, head = successors[digest_of(segment.previous_head, HEAD)], digest_of(segment.head, HEAD)
        if known and head not in known:
            name = quote(names.get(digest_of(segment.run, HEAD), ""))
            yield (
                f"Run {name} already has another segment {segment.number}, as happens when a copy of the records "
                "folder is resumed. This one begins a branch, which does not affect releases from the other."
            )
        known.add(head)

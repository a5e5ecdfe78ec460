"""Say what the attestation in a proof bundle is about, by name."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import TYPE_PREFIX, Subject, read_subjects
from glasslog.predicates.field_types import Resource
from glasslog.text.quoting import quote_name, quote_source, quote_title

type FindName = Callable[[bytes, bool], str | None]
"""Returns the log's name for a digest. The second argument limits the search to the bundle's author."""

_DATASETS_SHOWN = 5
_UNNAMED_TARGET = "withdrawn"  # the subject's name in `glasslog attest withdrawal`


def describe_subject(statement: Statement, find_name: FindName | None) -> str:
    """Return what an attestation is about. Without a log, there are only the names that its author wrote into it."""
    type_uri = str(statement["predicateType"])
    subject = read_subjects(statement)[0]
    with suppress(ProtocolError):  # A malformed attestation still has its subject.
        if type_uri == f"{TYPE_PREFIX}withdrawal:v1":
            return _describe_withdrawal(statement, subject, find_name)
        if type_uri == f"{TYPE_PREFIX}training-run:v1":
            return _describe_run(statement, find_name)
    return _quote(subject.called)


def _describe_withdrawal(statement: Statement, subject: Subject, find_name: FindName | None) -> str:
    from glasslog.predicates.withdrawal import Withdrawal

    withdrawal = Withdrawal.read(statement)
    stated = withdrawal.target.name
    if subject.name != _UNNAMED_TARGET:
        stated = subject.name or stated
    target = _name(withdrawal.target, stated, find_name, is_own=True)
    return f"the withdrawal of {target}, as of {withdrawal.since}, reason: {withdrawal.reason}"


def _describe_run(statement: Statement, find_name: FindName | None) -> str:
    from glasslog.predicates.training import TrainingRun

    run = TrainingRun.read(statement)
    parts = [f"the training run {_quote(run.name)}"]
    if run.parent is not None:
        parts.append(f"from {_name(run.parent, run.parent.name, find_name, is_own=False)}")
    if run.datasets:
        names = [_name(each, each.name, find_name, is_own=False) for each in run.datasets[:_DATASETS_SHOWN]]
        parts.append(f"on {', '.join(names)}")
    if more := len(run.datasets[_DATASETS_SHOWN:]):
        parts.append(f"and {more:,} more")
    return ", ".join(parts)


def _name(resource: Resource, stated: str | None, find_name: FindName | None, *, is_own: bool) -> str:
    """Return the log's name for a resource, else the name that the attestation gives it, else its digest."""
    digests = resource.digest or {}
    for digest in digests.values():
        if find_name is not None and isinstance(digest, bytes) and (name := find_name(digest, is_own)):
            return name
    if stated := stated or resource.uri:
        return _quote(stated)
    hint = " (add --log ADDRESS for its name)" if find_name is None else ""
    return _quote(Subject("", digests).called) + hint


def _quote(name: str) -> str:
    """Return a name, a URI or ``NAME@VERSION``, with quotes around what is not plain."""
    if "@" not in name:
        return quote_source(name) if ":" in name else quote_name(name)
    name, _, version = name.rpartition("@")
    return quote_title(name, version)

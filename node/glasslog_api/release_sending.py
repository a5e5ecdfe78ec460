"""Submits a publication so that no attestation is entered twice, and assembles its proof file."""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any

from glasslog.bundle.form import Bundle
from glasslog.bundle.model_proof import BUNDLES_MAX, ModelProof
from glasslog.predicates.base import read_subjects, statement_id
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD
from glasslog.statement import Statement
from glasslog.tensors import encode_list
from glasslog_api.release_plan import OwnEntries
from glasslog_api.releases import is_retracted, read_digest, select
from glasslog_host.errors import refuse
from glasslog_lab.client import Client, ClientError
from glasslog_lab.spool import Waiting, pack
from glasslog_lab.weights.measuring import ModelMeasured
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.query import Entry

_POLL_SECONDS = 10


@dataclass(frozen=True, slots=True)
class Planned:
    """An attestation of a publication.

    Attributes:
        logged: Its entry, if the log already has one that counts.
        retracted: The log indices of its earlier entries that were withdrawn as errors.
    """

    statement: Statement
    id: bytes
    logged: Entry | None
    retracted: tuple[int, ...]


def read_author(client: Client) -> str:
    """Return the member name under which a node signs.

    Raises:
        OperatingError: CLIENT-nn it does not answer, or not as a node does.
    """
    name = _ask(client, "/v1/status").get("name")
    return name if isinstance(name, str) else refuse("CLIENT-02", "the node's status has no member name")


def compare_with_log(statements: Sequence[Statement], own: OwnEntries) -> list[Planned]:
    """Return each distinct attestation with its place in the log, if it has one."""
    by_id = {statement_id(statement): statement for statement in statements}
    segments = {key for key, statement in by_id.items() if statement["predicateType"] == TrainingSegment.type_uri()}
    runs = {read_digest(TrainingSegment.read(by_id[key]).run, HEAD) or b"" for key in segments}
    found = [*own.find([*by_id.keys() - segments]), *own.find([*runs], [TrainingSegment])]  # one search for a run
    entries = own.with_withdrawals([entry for entry in found if entry.id in by_id])
    withdrawals = [entry for entry in entries if entry.id not in by_id]
    copies: dict[bytes, list[tuple[Entry, bool]]] = defaultdict(list)
    for entry in entries:
        copies[entry.id].append((entry, is_retracted(entry, withdrawals)))
    return [
        Planned(
            statement, key, next((entry for entry, retracted in copies[key] if not retracted), None),
            tuple(entry.index for entry, retracted in copies[key] if retracted),
        )
        for key, statement in by_id.items()
    ]  # fmt: skip


def send(client: Client, pending: Sequence[Planned], timeout: float, *, as_is: bool) -> int:
    """Submit attestations in order, and return the size of a checkpoint that covers them all.

    Raises:
        OperatingError: PUBLISH-08 they were not published in time; CLIENT-nn.
    """
    items = client.encode([planned.statement for planned in pending])
    submissions = [_pack(planned, item, as_is=as_is) for planned, item in zip(pending, items, strict=True)]
    for planned, submission in zip(pending, submissions, strict=True):
        if not (_is_release(planned.statement) and _is_known(client, submission.key)):
            client.submit_packed(submission)
    deadline, size = time.monotonic() + timeout, 0
    for submission in submissions:
        while True:
            seconds = max(1, min(_POLL_SECONDS, int(deadline - time.monotonic())))
            state = _ask(client, f"/v1/submissions/{submission.key}?wait=published&timeout={seconds}")
            if state.get("state") == "published":
                size = max(size, int(state["checkpoint"]))
                break
            if time.monotonic() >= deadline:
                fact = f"the node has stored the attestations, but no checkpoint covered them within {timeout:g} s"
                refuse("PUBLISH-08", fact, "see why with `glasslog status --why`, then run the same command again")
    return size


def _is_release(statement: Statement) -> bool:
    return statement["predicateType"] == Release.type_uri()


def _pack(planned: Planned, item: bytes, *, as_is: bool) -> Waiting:
    """Return a submission whose idempotency key is the same in every attempt.

    A release's key leaves out its date, which changes at midnight. An attestation that corrects its own withdrawn
    entry needs a new key, or the node would take it for a retry.
    """
    (submission,) = pack([item])
    identity = item
    if _is_release(planned.statement):
        undated = replace(Release.read(planned.statement), placed="1970-01-01")
        identity = statement_id(undated.statement(*read_subjects(planned.statement)))
    suffix = b"".join(index.to_bytes(8, "big") for index in planned.retracted)
    return replace(submission, key=sha256(identity + suffix).hexdigest(), as_is=as_is)


def _is_known(client: Client, key: str) -> bool:
    try:
        _ask(client, f"/v1/submissions/{key}")
    except ClientError as error:
        if error.status != 404:
            raise
        return False
    return True


def _ask(client: Client, path: str) -> dict[str, Any]:
    try:
        return dict(json.loads(client.fetch(path)))
    except (TypeError, ValueError):
        refuse("CLIENT-02", f"the answer to {path.partition('?')[0]} is not that of a glasslog node")


def make_proof(
    lookup: Lookup, entries: Iterable[Entry], release: Entry, measured: ModelMeasured, attachments: Iterable[bytes]
) -> ModelProof:
    """Return the proof of a release from its lineage's entries, with those attachments that the entries cite.

    Raises:
        OperatingError: PUBLISH-08 the lineage has too many attestations; as ``Lookup.bundle``.
    """
    by_index = {entry.index: entry for entry in entries}
    if len(by_index) > BUNDLES_MAX:
        fact = f"the lineage has {len(by_index):,} attestations, and a proof file holds {BUNDLES_MAX:,}"
        refuse("PUBLISH-08", fact, "have the model verified with --log")
    models = [model for _, model in select(by_index.values(), Model)]
    cited = {read_digest(model.manifest, "sha256") for model in models}
    cited |= {read_digest(model.derivation.recipe, "sha256") for model in models if model.derivation is not None}
    return ModelProof(
        release=release.id,
        bundles=tuple(Bundle.decode(lookup.bundle(index)) for index in sorted(by_index)),
        tensors=encode_list(measured.tensors) if measured.tensors else b"",
        attachments=tuple(sorted({data for data in attachments if sha256(data).digest() in cited})),
    )

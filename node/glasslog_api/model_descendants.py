"""List what descends from a model or dataset, for any reader of a log (specs/protocol/claims.md, Q25)."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from glasslog.audit.report import Report, Verdict
from glasslog.claims.assessment.lineage_pins import list_pins_of_files
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order, list_pins_of_weights
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import list_claimants
from glasslog.claims.lineage.contested_weights import choose_publisher
from glasslog.claims.lineage.descendants import AuditedCandidates, Descendant, Origin, list_descendants
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import read_subjects
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.publishers.statements import sponsor_of
from glasslog_api.arguments import OnProgress, StrPath
from glasslog_api.attest.attestation_lookup import read_file
from glasslog_api.attest.references import read_index_root, read_stored_root
from glasslog_api.descendant_search import SearchedCandidates
from glasslog_api.logged_model import check_size, find_model
from glasslog_api.model_argument_resolution import WeightsIdentity, identify_weights, resolve_digests
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_artifacts.files.locations import is_index_url
from glasslog_host.contexts import PolicyUsed
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.auditing.auditor import select_publisher
from glasslog_reader.log_view import LogView

type _Work = Claim[Model | Dataset | Pin]

# A records root is usually keyed with its author's secret, so a reader cannot compute it from the data.
_DATASET_STEP = "for a dataset, give its index, its attestation, or the root that `glasslog log search --name` shows"


@dataclass(frozen=True, slots=True, kw_only=True)
class DescendantDetails:
    """The internal objects of a search for descendants.

    Attributes:
        work: The attestation or pin that names the model or dataset, if there is one.
        is_found: Whether the log has anything about it.
        gaps: A sentence for each reason why descendants may be missing.
        cautions: What else limits the answer.
    """

    digest: bytes
    publisher: str | None
    work: _Work | None
    descendants: Sequence[Descendant]
    is_found: bool
    gaps: Sequence[str]
    cautions: Sequence[str]
    report: Report
    policy: PolicyUsed
    value: dict[str, Any]

    @property
    def is_complete(self) -> bool:
        """Whether the list has every descendant that the log shows."""
        return not self.gaps


class _Found(NamedTuple):
    """Where a log has the model or dataset in question, and whose claim on it is meant."""

    digest: bytes
    publisher: str | None
    origin: Origin


def identify_origin(sought: StrPath, on_progress: OnProgress | None) -> WeightsIdentity | bytes:
    """Return a dataset's records root, or the identity of a model. A bare digest may still be a dataset's.

    Raises:
        OperatingError: As ``identify_weights``.
    """
    text = os.fspath(sought)
    if is_index_url(text):
        return read_stored_root(text)
    if text.lower().startswith(f"{RECORDS.lower()}:"):
        return resolve_digests(text)[0][RECORDS]
    path = Path(text)
    if path.is_file() and (root := read_index_root(path) or _read_attested_root(text)) is not None:
        return root
    try:
        weights = identify_weights(text, on_progress)
    except OperatingError as error:
        if error.code not in ("FIND-03", "WEIGHTS-07"):
            raise
        raise OperatingError(error.code, error.fact, f"give a model's weights; {_DATASET_STEP}") from error
    if weights.no_root is None:
        return weights
    step = f"give a model's weights; {_DATASET_STEP}"
    return weights._replace(no_root=OperatingError(weights.no_root.code, weights.no_root.fact, step))


def _read_attested_root(path: str) -> bytes | None:
    """Return the records root in a file with a dataset attestation."""
    for statement in read_file(path) or ():
        if statement["predicateType"] in Dataset.type_uris():
            root = read_subjects(statement)[0].digest.get(RECORDS)
            return root if isinstance(root, bytes) else None
    return None


def trace_descendants(
    view: LogView, sought: WeightsIdentity | bytes, at: int | None, publisher: str | None, policy: PolicyUsed
) -> DescendantDetails:
    """Find a model or dataset in a log, and what was made from it.

    Raises:
        OperatingError: As ``read_logged_model``; ASSESS-03 if ``publisher`` did not attest it.
    """
    files = () if isinstance(sought, bytes) else sought.files
    claims, report = view.read_claims(at, files, trust=[] if publisher is None else [publisher])
    check_size(claims, at)
    if isinstance(sought, bytes):
        found = _find_dataset(claims, report, sought, publisher)
    elif _is_dataset(claims, sought.digests[0]):
        found = _find_dataset(claims, report, sought.digests[0], publisher)
    else:
        found = _find_weights(claims, report, sought, publisher, view.target)
    digest, author, origin = found

    def is_known(other: str) -> bool:
        """Return whether an author is a member, or a publisher with the same sponsor as the origin's author."""
        return sponsor_of(other) in (None, sponsor_of(author or "") or author)

    gaps: list[str] = []
    if view.indexed:
        search = AuthorSearch(OwnEntries(author or "", view.lookup))
        descendants = list_descendants(SearchedCandidates(search), origin, is_known)
        if not search.is_complete:
            gaps.append("The search reached its limit, so there may be more. Leave out --indexed to list all.")
    else:
        descendants = list_descendants(AuditedCandidates(claims), origin, is_known)
    if report.verdict is Verdict.BROKEN or report.is_partial:
        gaps.append("The log is broken or was not read completely, so there may be more.")

    cautions = [f"As of {format_timestamp(claims.now)}, when the log had {claims.size:,} items."]
    if not view.indexed and claims.sealed_entries:
        cautions.append("The contents of sealed entries cannot be searched.")
    cautions += report.labels.cautions([*(each.work.index for each in descendants), claims.size - 1])
    works: list[_Work] = [*origin.datasets, *origin.contents]
    work = works[0] if works else None
    value: dict[str, Any] = {
        "origin": report.origin,
        "size": claims.size,
        "ledger": report.state,
        "digest": digest.hex(),
        "publisher": author,
        "name": None if work is None else work.predicate.name,
        "version": _find_version(claims, work),
        "index": None if work is None else work.index,
        "descendants": [each.to_value() for each in descendants],
        "complete": not gaps,
        "notes": [*gaps, *cautions],
        "trust_policy": policy.to_value(),
        **view.describe_limits(),
    }
    return DescendantDetails(
        digest=digest,
        publisher=author,
        work=work,
        descendants=descendants,
        is_found=bool(author or works or descendants),
        gaps=gaps,
        cautions=[*cautions, *view.list_limits()],
        report=report,
        policy=policy,
        value=value,
    )


def _find_version(claims: Claims, work: _Work | None) -> str | None:
    if work is None:
        return None
    if isinstance(work.predicate, Pin):
        return work.predicate.commit
    return work.predicate.version or find_version(claims.by(work.author), work)


def _is_dataset(claims: Claims, digest: bytes) -> bool:
    """Return whether a digest is a records root. A publisher must not divert the question from a member's work."""
    for view in (claims, claims.with_publishers):
        models = view.about(TENSORS, digest)
        datasets = view.of(Dataset, RECORDS, digest)
        if models or datasets:
            return not models or (bool(datasets) and datasets[0].index < models[0].index)
    everyone = claims.with_publishers
    return bool(everyone.naming(RECORDS, digest)) and not everyone.naming(TENSORS, digest)


def _find_dataset(claims: Claims, report: Report, root: bytes, publisher: str | None) -> _Found:
    """Return the attestations of a records root by ``publisher``, else by the first member or the first publisher."""
    attested = [*claims.of(Dataset, RECORDS, root), *claims.with_publishers.of(Dataset, RECORDS, root)]
    authors = list(dict.fromkeys(dataset.author for dataset in attested))
    if not authors:
        return _Found(root, None, Origin(digests=[root]))
    author = authors[0] if publisher is None else find_author(claims, publisher)
    if author not in authors and report.verdict is not Verdict.BROKEN and not report.is_partial:
        refuse("ASSESS-03", f"{publisher} has not attested this dataset; it was first attested by {authors[0]}")
    datasets = claims.by(author).of(Dataset, RECORDS, root)
    return _Found(root, author, Origin(datasets=datasets, digests=[root], cited=[(root, author)]))


def _find_weights(claims: Claims, report: Report, weights: WeightsIdentity, publisher: str | None, log: str) -> _Found:
    _, _, root, publisher, _ = find_model(claims, report, weights, publisher, log)
    publisher = select_publisher(claims, report, root, publisher)
    author = choose_publisher(claims, root, list_claimants(claims, root), publisher)
    models = [] if author is None else claims.by(author).of(Model, TENSORS, root)

    # Model cards name a source and no digest, so only the pins of these weights lead to the models that they declare.
    relied_on = claims.effective().trusting(filter(None, [author, publisher and find_author(claims, publisher)]))
    pins = _list_pins(relied_on, root, weights.files)
    if author is None and not pins:
        pins = _list_pins(relied_on.with_publishers, root, weights.files)
    cited = [] if author is None else [(root, author), *((model.weights, author) for model in models)]
    return _Found(root, author, Origin(contents=[*models, *pins], digests=[root], cited=cited))


def _list_pins(view: Claims, root: bytes, files: Sequence[bytes]) -> list[Claim[Pin]]:
    return in_log_order([*list_pins_of_weights(view, root), *list_pins_of_files(view, files)])

"""Make a model's SBOM from a log, for ``model lineage`` and ``attest export`` (specs/protocol/formats.md, M15)."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

from glasslog.audit.report import Report
from glasslog.claims.assessment.answer.doubts import Recency
from glasslog.claims.assessment.lineage_pins import PinOfPart
from glasslog.claims.assessment.model_state import WorkState, apply_report, examine, examine_dataset
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import list_releases_of
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import find_cited
from glasslog.claims.index.withdrawals import list_withdrawals, stands
from glasslog.claims.lineage.components import Component, ComponentGraph
from glasslog.claims.lineage.lineage import Lineage
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Predicate, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.text.sentences import say
from glasslog_api.arguments import OnProgress
from glasslog_api.assess_model import find_recency, has_unwitnessed_refusal
from glasslog_api.logged_model import LoggedModel
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.sbom.collection import LogFacts, collect_sbom
from glasslog_lab.formats.sbom.contents import UNKNOWN, Sbom
from glasslog_lab.formats.sbom.cyclonedx_writer import write_bom
from glasslog_lab.formats.sbom.given_attestations import EXPORTED_TYPES, follow_given, select_evaluations
from glasslog_lab.formats.sbom.spdx_writer import write_document
from glasslog_lab.verified_attestations import LoggedStatement
from glasslog_reader.log_view import AskedModel, LogView


def write_lineage(
    form: str,
    view: LogView,
    found: LoggedModel,
    lineage: Lineage,
    pins: Sequence[PinOfPart],
    at: int | None,
    cautions: Sequence[str],
) -> bytes | None:
    """Return the SBOM of a traced model as ``cyclonedx`` or ``spdx``; None if nobody has attested or pinned it."""
    claims = found.claims
    digest, author = lineage.root, lineage.publisher
    root = Component(Model, digest)
    if author is None:
        root.pins = [each.pin for each in pins if each.digest == digest]
        root.describing = list(root.pins)
        if not root.pins:
            return None
    else:
        _add_own_attestations(claims, root, author)
    evaluations = [] if author is None else _list_evaluations(claims, root, author)
    graph = ComponentGraph(claims, root, author, evaluations)
    notes = [] if found.listed is None else found.listed.describe()
    sbom = _collect(view, claims, found.report, graph, evaluations, at, [*notes, *cautions])
    return write_bom(sbom) if form == "cyclonedx" else write_document(sbom)


def collect_logged(
    log: str, policy: Path | None, given: Sequence[LoggedStatement], on_progress: OnProgress | None
) -> tuple[Sbom, ComponentGraph]:
    """Return the SBOM of the only model among some attestations of a log, and its graph.

    Raises:
        OperatingError: As ``LogView.read_claims``; EXPORT-05 if the log is broken before one of the attestations.
    """
    collect = partial(_collect_given, given=given)
    try:
        with LogView(log, policy, indexed=True) as view:
            return collect(view)
    except OperatingError as error:
        if error.code not in ("LOOKUP-01", "LOOKUP-03"):
            raise
    # The log has no search index, or the lineage is too large for one.
    with LogView(log, policy, progress=lambda: nullcontext(on_progress)) as view:
        return collect(view)


def _collect_given(view: LogView, given: Sequence[LoggedStatement]) -> tuple[Sbom, ComponentGraph]:
    exported = [each for each in given if isinstance(read_statement(each.statement), EXPORTED_TYPES)]
    model = next(each for each in exported if isinstance(read_statement(each.statement), Model))
    asked = AskedModel([statement_id(each.statement) for each in exported], model.verified.author)
    claims, report = view.read_claims(about=asked, trust=[each.verified.author for each in exported])
    attestations: list[Claim[Predicate]] = []
    for index in sorted({each.verified.index for each in exported}):
        claim = claims.with_publishers.at(index)
        if claim is None:
            fact = f"the audit of the log does not confirm the entry {index}: {report.sentence}"
            raise OperatingError("EXPORT-05", fact, report.next_step)
        attestations.append(claim)
    graph = follow_given(claims, attestations)
    root = graph.root
    if not root.releases:
        root.releases = _list_releases(claims, cast("Claim[Model]", root.works[0]))
    cautions = report.labels.cautions([*(claim.index for claim in attestations), claims.size - 1])
    return _collect(view, claims, report, graph, select_evaluations(attestations), None, cautions), graph


def _list_releases(claims: Claims, model: Claim[Model]) -> list[Claim[Release]]:
    releases = [each.release for each in list_releases_of(claims, model)]
    return [release for release in releases if not claims.is_retracted(release)]


def _add_own_attestations(claims: Claims, root: Component, author: str) -> None:
    """Choose the attestation that describes the model. The same weights may have been released with other files."""
    own = claims.effective().everyone.by(author)
    models = own.of(Model, TENSORS, root.digest) or own.logged.of(Model, TENSORS, root.digest)
    if not models:  # The author released another author's model, or only logged a segment with these weights.
        root.releases = own.of(Release, TENSORS, root.digest)
        return

    def rank(model: Claim[Model]) -> tuple[bool, bool, int]:
        releases = _list_releases(own, model)
        is_current = any(not list_withdrawals(own, release) for release in releases)
        return is_current, bool(releases), model.index

    chosen = max(models, key=rank)
    root.works = [chosen]
    root.releases = _list_releases(own, chosen)


def _list_evaluations(claims: Claims, root: Component, author: str) -> list[Claim[Evaluation]]:
    """Return the author's standing evaluations of the model, and those of others that its releases cite (Q6)."""
    claims = claims.effective().everyone.trusting([author])
    found = {result.index: result for result in claims.by(author).of(Evaluation, TENSORS, root.digest)}
    for release in root.releases:
        for reference in release.predicate.evaluations:
            result = find_cited(claims, release, Evaluation, reference)
            if result is not None and root.digest in result.digests(TENSORS):
                found[result.index] = result
    return [found[index] for index in sorted(found) if stands(claims, found[index])]


def _collect(
    view: LogView,
    claims: Claims,
    report: Report,
    graph: ComponentGraph,
    evaluations: Sequence[Claim[Evaluation]],
    at: int | None,
    notes: Sequence[str],
) -> Sbom:
    recency = find_recency(view, report, at, None)
    find_state = partial(_find_state, view, claims, report, recency, graph)
    properties = [
        ("log", report.origin or UNKNOWN),
        ("logSize", str(claims.size)),
        ("logTime", format_timestamp(claims.now)),
        ("logState", report.state),
    ]
    sbom = collect_sbom(graph, evaluations, LogFacts(claims, find_state, properties))
    # Deciding the states searches the log further, so only now are all limits known.
    limits = [("note", note) for note in dict.fromkeys([*notes, *view.list_limits()])]
    return replace(sbom, properties=[*properties, *limits])


def _find_state(
    view: LogView, claims: Claims, report: Report, recency: Recency, graph: ComponentGraph, component: Component
) -> WorkState:
    """Return the state that ``model assess`` gives a component, for the author to whom the lineage leads."""
    work = component.works[0] if component.works else None
    if work is not None and isinstance(work.predicate, Dataset):
        state = examine_dataset(claims, work)
        judged = [work.index]
    elif component.kind is Dataset:
        return WorkState("unknown", "The lineage leads to no attestation of it.")
    elif not component.digest:
        return WorkState("unknown", "It has no digest by which the log could be asked about its weights.")
    else:
        author = None if work is None else work.author
        if component is graph.root:
            author = graph.author
        state, judged = _examine_model(view, claims, component, author)
    state = apply_report(state, report, recency)
    if state.state == "not-flagged" and not recency.is_past and has_unwitnessed_refusal(view, judged, ()):
        return apply_report(state, report, replace(recency, has_unwitnessed_refusal=True))
    return state


def _examine_model(
    view: LogView, claims: Claims, component: Component, author: str | None
) -> tuple[WorkState, list[int]]:
    """Return the state that ``decide_state`` starts from, and the log indices of the releases that were judged."""
    if author is None and view.indexed:
        # The lineage does not lead to the first author of these weights, so its entries may have been limited (J24).
        claims, _ = view.read_claims(about=AskedModel([component.digest], None))
    examined = examine(claims, component.digest, author)
    state, claimant = examined.state, examined.model.author
    if author is None and claimant is not None:
        reason = f"This is the state of the claim by {claimant}, which the lineage does not cite. {state.reason}"
        state = replace(state, reason=reason)
    elif state.state == "unknown" and component.pins:
        state = replace(state, reason=say("answer.unknown.pinned"))
    return state, [status.work.index for status in examined.statuses]

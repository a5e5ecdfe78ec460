"""``glasslog.lineage``: trace the base models, datasets and runs that a model comes from (specs/protocol/claims.md)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Literal

from glasslog.audit import Report
from glasslog.claims import Lineage, list_terms, trace
from glasslog.claims.assessment.lineage_pins import PinOfPart, list_lineage_pins
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.assessment.weighed_examinations import weigh_examinations
from glasslog.claims.disputes.finding_descriptions import Examination, list_examinations, list_links
from glasslog.claims.disputes.result_weighing import find_model, weigh_for_answer
from glasslog.claims.lineage.usage_terms import Terms
from glasslog.claims.verdict.release_status import ReleaseStatus, list_statuses
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog_api.arguments import OnProgress, StrPath, translate_errors
from glasslog_api.audit_log import resolve_settings
from glasslog_api.listed_weights import ListedWeights
from glasslog_api.logged_model import LoggedModel, read_logged_model
from glasslog_api.model_argument_resolution import identify_weights
from glasslog_host.advice import python_interface
from glasslog_host.contexts import PolicyUsed
from glasslog_host.errors import refuse
from glasslog_reader.auditing.auditor import select_publisher
from glasslog_reader.log_view import LogView

if TYPE_CHECKING:
    from glasslog_api.model_descendants import DescendantDetails

_INCOMPLETE = 2
_NOT_FOUND = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class LineageResult:
    """The lineage of a model, as its authors attested it. It is truthy only if ``status`` is 0.

    Attributes:
        content_root: The model's content root in hexadecimal or, if it has none, the digest of its weights files.
        status: The command's exit code: 0 the lineage was traced, 1 the log is broken, 2 it was not read completely,
            3 no trust policy confirms it, 4 it has nothing about the model. A withdrawn model has the status 0.
        publisher: The author whose claim was traced; None if nobody claims the weights.
        nodes: The models, runs and datasets, each with its ``kind``, ``digest``, ``name``, ``author`` and log
            ``index``.
        edges: The links between them: each ``source`` is an input of its ``target``, by a ``relation``.
        missing: The gaps in the lineage.
        release_status: For each of the publisher's releases of these weights, the ``objections`` that ``verify`` gives.
        details: The protocol's objects, from which the command prints its text. Not a stable interface.
    """

    content_root: str
    status: int
    publisher: str | None
    nodes: tuple[dict[str, Any], ...]
    edges: tuple[dict[str, Any], ...]
    missing: tuple[str, ...]
    release_status: tuple[dict[str, Any], ...]
    details: LineageDetails | DescendantDetails = field(repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.status == 0

    def to_dict(self) -> dict[str, Any]:
        """Return what ``glasslog model lineage`` prints in the chosen format; as JSON if there is no SBOM."""
        if isinstance(self.details, LineageDetails) and self.details.sbom is not None:
            return dict(json.loads(self.details.sbom))
        return deepcopy(self.details.value)


@dataclass(frozen=True, slots=True, kw_only=True)
class LineageDetails:
    """The internal objects of a lineage as of log ``size``. ``tested`` are the links that tests found (Z8).

    ``sbom`` is the document that the caller asked for, if it did and the log has the model.
    """

    lineage: Lineage
    training: Training
    report: Report
    size: int
    terms: Mapping[bytes, Terms]
    tested: tuple[Examination, ...]
    statuses: tuple[ReleaseStatus, ...]
    pins: tuple[PinOfPart, ...]
    cautions: list[str]
    listed: ListedWeights | None
    policy: PolicyUsed
    value: dict[str, Any]
    sbom: bytes | None = None


@python_interface()
def lineage(  # noqa: PLR0913 - keyword arguments, one for each option of the command
    model: StrPath,
    *,
    log: StrPath | None = None,
    policy: StrPath | None = None,
    publisher: str | None = None,
    at: int | None = None,
    indexed: bool = False,
    format: Literal["json", "cyclonedx", "spdx"] = "json",  # noqa: A002 - the name of the command's option
    descendants: bool = False,
    on_progress: OnProgress | None = None,
) -> LineageResult:
    """Trace the base models, datasets and training runs that a model comes from, according to a log.

    By default this audits the whole log. It identifies the model by its tensors alone.
    ``glasslog.assess`` also checks the lineage for contradictions, and ``glasslog.verify`` decides
    whether to load a download.

    Args:
        model: A file, a folder, ``hf://ORG/NAME[@REVISION]``, an object-store URL, or a content root in hexadecimal.
            With ``descendants`` also a dataset: its records root, its index or its attestation file.
        log: A URL, a mirror's folder or a node's data folder. Default: ``GLASSLOG_LOG``, then the context.
        policy: The trust policy's file. Default: ``GLASSLOG_POLICY``, then the context. Without one the status is
            never 0.
        publisher: The author whose claim to trace, where several logged the same weights. Default: the first member,
            else the first publisher.
        at: Trace as of this log size. Default: the whole log.
        indexed: Read only what the answer needs, through the search index that validators attest, instead of auditing
            the whole log. Needs a trust policy, and excludes ``at``.
        format: What ``to_dict()`` returns: the lineage as ``json``, or its SBOM as ``cyclonedx`` or ``spdx``.
        descendants: Instead list what was made from the model or dataset. ``nodes`` are then the descendants, each
            also with ``version``, ``cites`` and ``matched_by``. The status is 2 if the search reached a limit.
        on_progress: Called with a stage (``"reading"``, ``"auditing"``), the units done and the total.

    Returns:
        The nodes, edges and gaps, with the complete lineage in ``to_dict()``.

    Raises:
        OperatingError: The model, the log or the trust policy is not named or cannot be read; ASSESS-02 no height ends
            at ``at``; ASSESS-03 ``publisher`` did not log the weights; FIND-03, FIND-08 not a model's content root;
            ARGUMENT-01 an unknown ``format``, or an SBOM of ``descendants``.

    Example:
        >>> result = glasslog.lineage("model", log="replica", policy="policy")
        >>> result.status, result.missing
        (0, ())
    """
    if format not in ("json", "cyclonedx", "spdx"):
        refuse("ARGUMENT-01", f"a lineage has no format {format!r}", "choose json, cyclonedx or spdx")
    if descendants and format != "json":
        refuse("ARGUMENT-01", "an SBOM lists a model's ancestors, and not its descendants", "leave out the format")
    with translate_errors():
        target, trusted, used = resolve_settings(log, policy)
        if descendants:
            from glasslog_api.model_descendants import identify_origin, trace_descendants

            sought = identify_origin(model, on_progress)
            with LogView(target, trusted, indexed=indexed, progress=lambda: nullcontext(on_progress)) as view:
                return _list_descendants(trace_descendants(view, sought, at, publisher, used))
        weights = identify_weights(model, on_progress)
        with LogView(target, trusted, indexed=indexed, progress=lambda: nullcontext(on_progress)) as view:
            found = read_logged_model(view, weights, at, publisher)
            claims, report, root, publisher, _ = found
            traced = trace(claims, root, publisher=select_publisher(claims, report, root, publisher))
            pins = tuple(list_lineage_pins(claims, traced, weights.files, publisher))
            details = _collect_details(found, traced, pins, used, view)
            if format == "json":
                return _make_result(details)
            from glasslog_api.model_sbom import write_lineage

            sbom = write_lineage(format, view, found, traced, pins, at, details.cautions)
            return _make_result(replace(details, sbom=sbom))


def _collect_details(
    found: LoggedModel, traced: Lineage, pins: tuple[PinOfPart, ...], policy: PolicyUsed, view: LogView
) -> LineageDetails:
    claims, report, _, _, listed = found
    relied_on = claims.effective().trusting([traced.publisher or ""])
    results = weigh_for_answer(relied_on, find_model(relied_on, traced.publisher, traced.root))
    examinations = weigh_examinations(relied_on, traced, list_examinations(claims, traced), results)
    terms, tested = list_terms(claims, traced), tuple(list_links(traced, examinations))
    statuses = tuple(list_statuses(claims, traced.publisher or "", traced.root))
    covered = [*traced.indices, *(link.index for link in tested), *(each.pin.index for each in pins), claims.size - 1]
    notes = note_former_authors(claims.epoch_history, claims.size, filter(None, [traced.publisher]))
    training = Training(traced)
    value: dict[str, Any] = {
        "origin": report.origin,
        "size": claims.size,
        "ledger": report.state,
        **report.labels.to_value(covered),
        "part_of": None if listed is None else listed.to_value(),
        "release_status": [status.to_value() for status in statuses],
        "pins": [each.to_value(report.date) for each in pins],
        **traced.to_value(report.date),
        "training": training.summary.to_value(),
        "tested": [link.to_value() for link in tested],
        "terms": {digest.hex(): term.to_value() for digest, term in terms.items()},
        "trust_policy": policy.to_value(),
        **view.describe_limits(),
        **({"notes": notes} if notes else {}),
    }
    return LineageDetails(
        lineage=traced,
        report=report,
        size=claims.size,
        terms=terms,
        tested=tested,
        statuses=statuses,
        pins=pins,
        cautions=[*notes, *report.labels.cautions(covered), *view.list_limits()],
        listed=listed,
        policy=policy,
        training=training,
        value=value,
    )


def _make_result(details: LineageDetails) -> LineageResult:
    traced, status = details.lineage, details.report.status
    is_found = traced.indices or details.pins or any(link.flagged for link in details.tested)
    return LineageResult(
        content_root=traced.root.hex(),
        status=_NOT_FOUND if not is_found and status == 0 else status,
        publisher=traced.publisher,
        nodes=tuple(deepcopy(details.value["nodes"])),
        edges=tuple(deepcopy(details.value["edges"])),
        missing=tuple(fact for fact, _ in traced.missing),
        release_status=tuple(deepcopy(details.value["release_status"])),
        details=details,
    )


def _list_descendants(details: DescendantDetails) -> LineageResult:
    status = details.report.status
    if status == 0 and not details.is_complete:
        status = _INCOMPLETE
    elif status == 0 and not details.is_found:
        status = _NOT_FOUND
    return LineageResult(
        content_root=details.digest.hex(),
        status=status,
        publisher=details.publisher,
        nodes=tuple(deepcopy(details.value["descendants"])),
        edges=(),
        missing=tuple(details.gaps),
        release_status=(),
        details=details,
    )

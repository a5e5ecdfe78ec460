"""Look up glasslog's predicate classes by type URI. Attestations of other types are logged but not interpreted.

Predicate modules are imported on first use, because importing all of them takes longer than most commands do.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING

from glasslog.encoding.statement import Statement, check_fields, check_statement
from glasslog.predicates.base import TYPE_PREFIX, Predicate
from glasslog.rule_versions import NEWEST

PredicateType = type[Predicate]

_PLACES = {
    "author:v1": "network_members.Author",
    "model:v1": "model.Model",
    "dataset:v1": "dataset.Dataset",
    "rights:v1": "usage_terms_and_reports.Rights",
    "api-usage:v1": "usage_terms_and_reports.ApiUsage",
    "training-run:v1": "training.TrainingRun",
    "training-segment:v1": "training.TrainingSegment",
    "evaluation-bar:v1": "evaluation.EvaluationBar",
    "evaluation:v1": "evaluation.Evaluation",
    "release:v1": "release.Release",
    "content-summary:v1": "release.ContentSummary",
    "replay:v1": "examiner_results.Replay",
    "finding:v1": "examiner_results.Finding",
    "withdrawal:v1": "withdrawal.Withdrawal",
    "audit-report:v1": "examiner_results.AuditReport",
    "compromise-notice:v1": "network_members.CompromiseNotice",
    "disclosure:v1": "network_members.Disclosure",
    "receipt-key:v1": "network_members.DeclaredReceiptKey",
    "validator-rules:v1": "network_members.ValidatorRules",
    "import-record:v1": "import_record.ImportRecord",
    "beacon:v1": "watermark.Beacon",
    "coins-plan:v1": "watermark.WatermarkPlan",
    "coins:v1": "watermark.WatermarkCommitment",
    "coins-secret:v1": "watermark.WatermarkSecret",
    "finding:v2": "examiner_results.GradedFinding",
    "imprint:v1": "fingerprint.WeightFingerprint",
    "search-index:v1": "network_members.SearchIndex",
    "publisher:v1": "publishers.Admission",
    "publisher-keys:v1": "publishers.KeySet",
    "relayed:v1": "publishers.Envelope",
    "sealed:v1": "publishers.Sealed",
    "weight-watermark-plan:v1": "weight_watermark.WeightWatermarkPlan",
    "weight-watermark:v1": "weight_watermark.WeightWatermarkCommitment",
    "weight-watermark-delivery:v1": "weight_watermark.WeightWatermarkDelivery",
    "weight-watermark-receipt:v1": "weight_watermark.WeightWatermarkReceipt",
    "weight-watermark-finding:v1": "examiner_results.WeightWatermarkFinding",
    "pin:v1": "pin.Pin",
    "withholding:v1": "withholding.Withholding",
}
_PLACE_BY_TYPE = {TYPE_PREFIX + name: place for name, place in _PLACES.items()}


@cache
def _load(type_uri: str) -> PredicateType:
    module, name = _PLACE_BY_TYPE[type_uri].split(".")
    found: PredicateType = getattr(import_module(f".{module}", __package__), name)
    return found


class _ByType(Mapping[str, PredicateType]):
    def __getitem__(self, type_uri: str) -> PredicateType:
        return _load(type_uri)

    def __iter__(self) -> Iterator[str]:
        return iter(_PLACE_BY_TYPE)

    def __len__(self) -> int:
        return len(_PLACE_BY_TYPE)


BY_TYPE: Mapping[str, PredicateType] = _ByType()

if TYPE_CHECKING:
    PREDICATES: tuple[PredicateType, ...]
else:

    def __getattr__(name: str) -> tuple[PredicateType, ...]:
        """Provide ``PREDICATES`` lazily, importing every predicate module."""
        if name != "PREDICATES":
            raise AttributeError(name)
        return tuple(BY_TYPE.values())


def read_statement(statement: Statement) -> Predicate | None:
    """Return a statement's typed predicate; None if its type is not one of glasslog's.

    Raises:
        DecodeError: STMT-nn, malformed statement; PRED-nn, the predicate does not match its schema.
    """
    predicate = BY_TYPE.get(str(check_fields(statement, NEWEST)["predicateType"]))
    if predicate is None:
        check_statement(statement)
        return None
    return predicate.read(statement)

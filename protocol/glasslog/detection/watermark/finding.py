"""Build the finding attestation of a watermark test, reproducibly (specs/protocol/watermark.md, B18)."""

from __future__ import annotations

import math
from hashlib import sha256
from typing import Any, Literal, cast, get_args

from glasslog.detection.grading import LEAD_BOUND, count_tries
from glasslog.detection.p_value_bound import log10_p_bound, required_z_score
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, WatermarkResult, read_digests
from glasslog.detection.watermark.key_commitment_proof import VerifiedCase
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import WATERMARK_TEST, GradedFinding, Method
from glasslog.predicates.field_types import STATEMENT, Commitment, Organisation, Resource
from glasslog.text.sentences import say

Access = Literal["weights", "logits", "text"]

_METHOD = "sealed coins v1 (specs/coins.md)"
_TEXT_MAX = 2_000  # characters in a text field of an attestation


def make_finding(
    given: WatermarkInputs, case: VerifiedCase, result: WatermarkResult, examiner: Organisation
) -> Statement:
    """Build the finding attestation of a test result, with numbers rounded conservatively.

    Raises:
        DecodeError: COINS-09 if the table names no suspect or access type; PRED-nn, STMT-nn.
    """
    access, digests = _read_suspect(given.table)
    parameters = f"layers {given.table.layers}, places {given.table.about.get('places', 'unknown')}"
    finding = GradedFinding(
        test=WATERMARK_TEST,
        suspect=Resource(digest=digests),
        reference=Resource(digest={STATEMENT: case.announced.cited}, annotations={"owner": case.owner}),
        access=access,
        method=Method(name=_METHOD, parameters=parameters),
        examiner=examiner,
        **list_result_fields(case, result, given.digest),
    )
    named = "" if result.logged is None else result.logged.subjects[0].name
    return finding.statement(Subject(named or "suspect", digests))


def make_pending(
    table: Table, digest: bytes, name: str, announcement: bytes, *, examiner: Organisation, program: Resource
) -> Statement:
    """Build the `pending` finding that commits to a score table's SHA-256 before the secret is revealed (B13).

    ``name`` is the suspect's name, and ``announcement`` the ID of the attestation that announced the secret.

    Raises:
        DecodeError: COINS-09, as ``make_finding``; PRED-nn, STMT-nn.
    """
    access, digests = _read_suspect(table)
    finding = GradedFinding(
        test=WATERMARK_TEST,
        suspect=Resource(digest=digests),
        reference=Resource(digest={STATEMENT: announcement}),
        access=access,
        method=Method(name=_METHOD, program=program),
        outcome="pending",
        grade="nothing",
        measurement=Commitment(digest={"sha256": digest}),
        examiner=examiner,
        says=say("finding.watermark.pending"),
        does_not_show=say("finding.watermark.does-not-show.unable"),
    )
    return finding.statement(Subject(name or "suspect", digests))


def _read_suspect(table: Table) -> tuple[Access, dict[str, bytes | str]]:
    """Return the access type and the suspect's digests from a table's header."""
    access, digests = table.about.get("access"), read_digests(table, "suspect")
    if access not in get_args(Access) or not digests:
        raise DecodeError("COINS-09", "the score table does not name its suspect or how the suspect was accessed")
    return cast("Access", access), dict(digests)


def list_result_fields(case: VerifiedCase, result: WatermarkResult, measurement: bytes) -> dict[str, Any]:
    """Return a finding's fields for the result of either watermark's test.

    They include the key's digest, which proves that the secret had been revealed (specs/protocol/watermark.md, B15).
    """
    key = () if case.key is None else (Resource(name="key", digest={"sha256": sha256(case.key).digest()}),)
    fields = {
        "outcome": result.outcome,
        "grade": result.grade,
        "tries": result.tries,
        "rules": result.rules,
        "evidence": key,
        "plan": Resource(digest={STATEMENT: case.plan_envelope or case.plan_id}),
        "measurement": Commitment(digest={"sha256": measurement}),
        "says": result.says[:_TEXT_MAX],
        "does_not_show": result.does_not_show,
    }
    if result.lean is None:
        return fields
    z, count = math.floor(result.lean.z * 10_000) / 10_000, count_tries(result.tries)
    accepted = log10_p_bound(z + 0.000_05, count) - 0.000_4  # by a reader, who sees only the rounded z (Z5)
    log10_bound = max(log10_p_bound(result.lean.z, count), accepted)
    return fields | {
        "statistic": f"{z:.4f}",
        "threshold": f"{math.floor(required_z_score(LEAD_BOUND, count) * 10_000) / 10_000:.4f}",
        "log10_bound": f"{math.ceil(log10_bound * 1_000) / 1_000 + 0.0:.3f}",
    }

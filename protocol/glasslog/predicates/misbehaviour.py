"""Wrap proof of a member's misbehaviour, such as equivocation, in an attestation (specs/protocol/consensus.md, A14).

The attestation carries the complete canonical evidence, so that anybody can verify it from the log alone. Its other
fields only repeat that content for searching.
"""

from __future__ import annotations

import base64
import binascii
from hashlib import sha256

from glasslog.encoding.statement import STATEMENT_TYPE, Statement, check_statement
from glasslog.errors import DecodeError

EVIDENCE_TYPE = "urn:glasslog:predicate:evidence:v1"


def evidence_statement(evidence: bytes, *, fault: str, accused: str) -> Statement:
    """Return the statement that logs canonically encoded consensus ``evidence``.

    Raises:
        DecodeError: STMT-nn.
    """
    statement: Statement = {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": accused, "digest": {"sha256": sha256(evidence).digest()}}],
        "predicateType": EVIDENCE_TYPE,
        "predicate": {"fault": fault, "accused": accused, "evidence": base64.b64encode(evidence).decode()},
    }
    check_statement(statement)
    return statement


def read_evidence(statement: Statement) -> bytes:
    """Extract the evidence bytes from an evidence statement, without verifying that they prove misbehaviour.

    Raises:
        DecodeError: STMT-nn, malformed statement; EVIDENCE-10, another predicate type or inconsistent fields.
    """
    check_statement(statement)
    predicate = statement.get("predicate")
    if statement["predicateType"] != EVIDENCE_TYPE or not isinstance(predicate, dict):
        raise DecodeError("EVIDENCE-10", "the statement is not evidence")
    encoded, fault, accused = predicate.get("evidence"), predicate.get("fault"), predicate.get("accused")
    if not isinstance(encoded, str) or not isinstance(fault, str) or not isinstance(accused, str):
        raise DecodeError("EVIDENCE-10", "the statement lacks evidence, fault or accused")
    try:
        evidence = base64.b64decode(encoded, validate=True)
    except binascii.Error, ValueError:
        raise DecodeError("EVIDENCE-10", "the evidence is not base64") from None
    if statement != evidence_statement(evidence, fault=fault, accused=accused):
        raise DecodeError("EVIDENCE-10", "the statement's fields do not match its evidence")
    return evidence

"""Build a test plan's attestation, and compare a plan folder with it (specs/coins.md, B2)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from glasslog.predicates.base import Subject
from glasslog.predicates.schema import dump_record
from glasslog.predicates.values import TENSORS, Commitment, Resource
from glasslog.predicates.watermark import NamedSuspects, WatermarkPlan
from glasslog.statement import Statement
from glasslog_host.installation import NAME, read_version
from glasslog_lab.coins.plan import INPUTS, PROMPTS, TEXTS, TOKENIZER, Plan

_FILES = {"texts": TEXTS, "prompts": PROMPTS, "inputs": INPUTS, "tokenizer": TOKENIZER}
_SETTINGS = ("window", "layers", "weighting", "skipped", "kept", "places", "length", "temperature")


def state_plan(plan: Plan, model: bytes) -> Statement:
    """Build the attestation that commits to a test plan for the model with this content root.

    Raises:
        DecodeError: STMT-01 if the plan lists too many references.
    """
    return describe_plan(plan).statement(Subject("model", {TENSORS: model}))


def list_differences(plan: Plan, stated: WatermarkPlan) -> list[str]:
    """Describe each difference between a plan folder and an attested plan.

    The program version is ignored, because later versions read the same settings.
    """
    found, here = list[str](), describe_plan(plan)
    for field, name in _FILES.items():
        mine, theirs = getattr(here, field), getattr(stated, field)
        if _digests(mine) != _digests(theirs):
            fact = (
                "is not in the attested plan"
                if theirs is None
                else "is missing"
                if mine is None
                else "differs from the attested file"
            )
            found.append(f"{name} {fact}")
    for field in _SETTINGS:
        mine, theirs = getattr(here, field), getattr(stated, field)
        if mine != theirs:
            found.append(f"{field} is {mine}, but {theirs} in the attested plan")
    if {*map(_root, here.references)} != {*map(_root, stated.references)}:
        found.append("the references differ")
    if here.suspects != stated.suspects:
        found.append("the list of suspects differs")
    return found


def describe_plan(plan: Plan) -> WatermarkPlan:
    """Convert a plan to its predicate, omitting settings that it does not use."""
    settings, suspects = plan.settings, plan.suspects
    fixed = {name: Commitment(digest={"sha256": digest}) for name, digest in plan.digests.items()}
    listed = None if suspects is None else Commitment(digest={"sha256": suspects.digest})
    return WatermarkPlan(
        texts=fixed.get(TEXTS),
        prompts=fixed.get(PROMPTS),
        inputs=fixed.get(INPUTS),
        tokenizer=fixed.get(TOKENIZER),
        references=tuple(Resource(digest={TENSORS: bytes.fromhex(root)}) for root in plan.references),
        program=Resource(name=f"{NAME} {read_version()}"),
        window=settings.window,
        layers=settings.layers,
        weighting=settings.weighting,
        skipped=None if plan.inputs else settings.skipped,
        kept=None if plan.inputs else settings.kept,
        places=settings.places if plan.texts else None,
        length=settings.length if plan.prompts else None,
        temperature=settings.temperature if plan.prompts else None,
        suspects=None if suspects is None or listed is None else NamedSuspects(list=listed, count=suspects.count),
    )


def describe_measured(suspect: Mapping[str, bytes], access: str, plan: WatermarkPlan) -> dict[str, Any]:
    """Build a score table's header from the suspect's digests, the access type and the plan that was followed."""
    fields = json.loads(json.dumps(dump_record(plan), default=bytes.hex))
    return {"suspect": {name: digest.hex() for name, digest in suspect.items()}, "access": access, "plan": fields}


def _digests(fixed: Commitment | None) -> Mapping[str, bytes | str]:
    return {} if fixed is None else fixed.digest


def _root(reference: Resource) -> bytes | str | None:
    return (reference.digest or {}).get(TENSORS)

"""Predicates for usage terms (a subset of ODRL 2.2) and for API usage reports."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import (
    Commitment,
    Decimal,
    Flag,
    Jurisdiction,
    Name,
    Organisation,
    Period,
    Quantity,
    Resource,
    SpdxExpression,
    Text,
)
from glasslog.predicates.schema import member, record

Action = Literal[
    "train",
    "finetune",
    "distil",
    "evaluate",
    "infer",
    "reproduce",
    "distribute",
    "derive",
    "mine",
    "index",
    "commercial-use",
]


@record
class Constraint:
    """A limit on an action (ODRL Constraint)."""

    left: Name = member("The limited quantity: tokens per month, number of users, compute in FLOP.")
    operator: Literal["eq", "neq", "lt", "lteq", "gt", "gteq"] = member("The comparison operator.")
    right: Decimal = member("The limit.")


@record
class Duty:
    """An obligation attached to a permission (ODRL Duty)."""

    action: Literal["attribute", "compensate", "inform", "delete", "share-alike", "report-usage", "watermark"] = member(
        "The required action."
    )
    description: Text | None = member("Details of the obligation.", default=None)


@record
class Rule:
    """One permission or prohibition (ODRL Rule)."""

    action: Action = member("The permitted or prohibited action.")
    constraints: tuple[Constraint, ...] = member("Limits on the action, all of which apply.", default=())
    duties: tuple[Duty, ...] = member("Obligations attached to the action.", default=())


@record
class Rights(Predicate):
    """Attest usage terms. Only the listed permissions are granted, and a prohibition overrides a permission."""

    NAME = "rights"
    SUBJECTS = "The licensed asset: a dataset by records root, a model by content root, or an API by name."
    SHOWS = "The terms that the author stated no later than the log checkpoint."
    DOES_NOT_SHOW = (
        "The assigner's title to the rights, or the assignee's consent. To prove a contract, both parties attest it."
    )

    kind: Literal["offer", "agreement", "policy"] = member("The ODRL policy type.")
    assigner: Organisation = member("The granting organisation.")
    assignee: Organisation | None = member(
        "The receiving organisation; omitted if the terms apply to everybody.", default=None
    )
    target: tuple[Resource, ...] = member("The assets that the terms cover.")
    permissions: tuple[Rule, ...] = member("Permitted actions.", default=())
    prohibitions: tuple[Rule, ...] = member("Prohibited actions.", default=())
    duties: tuple[Duty, ...] = member("Unconditional obligations.", default=())
    territory: tuple[Jurisdiction, ...] = member("Territories where the terms apply; omitted if worldwide.", default=())
    valid: Period | None = member("Validity period.", default=None)
    license: SpdxExpression | None = member("The equivalent SPDX expression, if there is one.", default=None)
    exclusive: Flag | None = member("Whether the grant is exclusive.", default=None)
    agreement: Resource | None = member("The contract itself, by digest.", default=None)


@record
class Sketch:
    """A commitment to a sketch of requests or outputs. Once revealed, the sketch can be used to estimate overlap."""

    method: Name = member("Algorithm and its parameters: minhash-128, hyperloglog-14, simhash-64.")
    of: Name = member("The sketched data: prompts, completions, records.")
    commitment: Commitment = member("Salted digest of the sketch.")


@record
class ApiUsage(Predicate):
    """Report one party's API usage for a period. If both parties report, audits compare their volumes."""

    NAME = "api-usage"
    SUBJECTS = "The model behind the API, by content root or, if that is secret, by commitment."
    SHOWS = (
        "The volumes and sketches that the author fixed no later than the log checkpoint, before any dispute about "
        "them."
    )
    DOES_NOT_SHOW = (
        "The completeness of the volumes, a sketch's coverage of the stated data, or the use made of the outputs."
    )

    agreement: Resource = member("The rights attestation that governs the usage, by id.")
    side: Name = member("The reporting party: `provider` or `user`.")
    counterpart: Organisation | None = member("The other party, if it may be named.", default=None)
    period: Period = member("The reporting period.")
    volumes: tuple[Quantity, ...] = member("Usage volumes: requests, input tokens, output tokens.")
    sketches: tuple[Sketch, ...] = member("Commitments to sketches of the traffic.", default=())

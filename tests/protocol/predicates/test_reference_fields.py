"""By which digest one statement refers to another (V5)."""

from __future__ import annotations

import pytest

from glasslog.encoding.statement import STATEMENT_TYPE, Statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.reference_fields import ReferenceTarget, refer_to

ONE = Subject("m", {TENSORS: b"\1" * 32, "sha256": b"\2" * 32})


def evaluation() -> Statement:
    said = Evaluation(
        metric="x", value="1", dataset=Resource(name="d"), harness=Resource(name="h"), assurance_level="self-reported"
    )
    return said.statement(ONE)


@pytest.mark.parametrize(
    ("statement", "wanted", "digest"),
    [
        (Model(name="m", format="files").statement(ONE), ReferenceTarget((Model,)), {TENSORS: b"\1" * 32}),
        (Model(name="m", format="files").statement(ONE), ReferenceTarget((Model,), by_id=True), None),
        (
            Model(name="m", format="files").statement(Subject("m", {"sha256": b"\2" * 32})),
            ReferenceTarget((Model,)),
            None,
        ),
        (
            Dataset(name="d", source_category=("other",)).statement(Subject("d", {RECORDS: b"\3" * 32})),
            ReferenceTarget(),
            {RECORDS: b"\3" * 32},
        ),
        (evaluation(), ReferenceTarget((Evaluation,)), None),
        (
            {"_type": STATEMENT_TYPE, "subject": [ONE.to_value()], "predicateType": "https://slsa.dev/provenance/v1"},
            ReferenceTarget(),
            None,
        ),
    ],
)
def test_content_names_what_has_one_and_the_id_everything_else(
    statement: Statement, wanted: ReferenceTarget, digest: dict[str, bytes] | None
) -> None:
    assert refer_to(statement, wanted).digest == (digest or {STATEMENT: statement_id(statement)})

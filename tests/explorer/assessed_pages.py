"""Compare the content of a model's page with the assessment of ``glasslog model assess``."""

from __future__ import annotations

import re
from typing import Any

from explorer.page_content import list_edges
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.lineage.lineage import Lineage
from glasslog.text.sentences import say


def ungroup(text: str) -> str:
    return re.sub(r"(?<=\d),(?=\d)", "", text)


def flatten_answer(answer: Any) -> list[tuple[Any, ...]]:
    """Return what all readers must agree on in an answer's JSON: all but custody rules and the state's qualifiers."""
    lines: list[tuple[Any, ...]] = [(answer["state"], answer["heading"].partition(": ")[2], answer["caveat"])]
    for row in answer["rows"]:
        if row["key"] != "rules":
            lines += [(row["key"], row["label"], ungroup(item["text"]), item["indices"]) for item in row["items"]]
    return lines


def list_texts(answer: Any, key: str) -> list[str]:
    return [item["text"] for row in answer["rows"] if row["key"] == key for item in row["items"]]


def compare_answer(page: Any, assessment: Assessment) -> None:
    assert assessment.answer is not None
    assert flatten_answer(page["answer"]) == flatten_answer(assessment.answer.to_value())
    cited = {index for row in page["answer"]["rows"] for item in row["items"] for index in item["indices"]}
    assert cited <= {*page["indices"]}
    assert not page["isCut"]


def compare_flags(page: Any, assessment: Assessment) -> None:
    kinds = {warning["kind"] for warning in page["warnings"]}
    kinds |= {"contested"} if page["competing"]["isContested"] else set()
    assert kinds == {notice.kind for notice in assessment.notices}
    assert [(each["kind"], ungroup(each["sentence"]), tuple(each["indices"])) for each in page["warnings"]] == [
        (each.kind, ungroup(each.sentence), each.indices) for each in assessment.notices if each.kind != "contested"
    ]


def compare_lineage(page: Any, lineage: Lineage) -> None:
    edges = [(edge.source.hex(), edge.target.hex(), edge.relation, edge.index) for edge in lineage.edges]
    edges += [("", by.target.hex(), say(f"lineage.relation.{by.key}"), by.index) for by in lineage.named]
    assert sorted(list_edges(page["up"])) == sorted(edges)
    missing = [(fact, [] if index < 0 else [index]) for fact, index in lineage.missing]
    assert [(each["sentence"], each["indices"]) for each in page["missing"]] == missing
    assert {*lineage.indices} - {entry.claim.index for entry in lineage.withdrawn} <= {*page["indices"]}

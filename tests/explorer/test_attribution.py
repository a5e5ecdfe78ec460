"""Python and the explorer attribute claims, references and withdrawals alike (specs/protocol/claims.md, Q5 and Q6).

A vector expects, for some ``weights`` and a chosen ``publisher``: whose claim is ``shown``; the ``claims`` as author,
name and licences; why they are ``contested``; the ``references`` as citing entry, basis, resolved entry, quoted name
and candidates; the sources that are only ``named``; and the ``withdrawals`` that head the model.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

import pytest

from explorer.assessed_pages import compare_answer
from explorer.competing_logs import AUTHORS, VECTORS, WEIGHTS, Json, generate, make_story
from explorer.page_content import Question, tell
from glasslog.claims import Judgement
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.assessment.model_cards import list_notices
from glasslog.claims.disputes.result_weighing import find_model, weigh_for_answer
from glasslog.claims.lineage.lineage import Lineage, trace
from glasslog.claims.verdict.release_status import list_statuses
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import TENSORS
from glasslog.text.sentences import say
from support.claims_ledger import Story, root

LOGS = {vector["name"]: vector["log"] for vector in VECTORS}
RANDOM = {f"seed {seed}": generate(seed) for seed in range(int(os.environ.get("GLASSLOG_ATTRIBUTION_LOGS", "10")))}
EXPECTED = [pytest.param(vector["name"], vector["expect"], id=vector["name"]) for vector in VECTORS]
CONFLICTS = {say("model.claims.contested.licence"): "licences", say("model.claims.contested.run"): "runs"}
LETTERS = {name: letter for letter, name in AUTHORS.items()}
ASKED = [(weights, publisher) for weights in WEIGHTS for publisher in (None, *AUTHORS)]


def ask(weights: str, publisher: str | None) -> Question:
    return "attribution", root(weights).hex() + (f"/{AUTHORS[publisher]}" if publisher else "")


@dataclass(frozen=True)
class Log:
    story: Story
    judgement: Judgement
    told: dict[Question, Any]

    def trace(self, weights: str, publisher: str | None) -> Lineage:
        return trace(self.judgement.claims, root(weights), publisher=publisher and AUTHORS[publisher])

    def label(self, index: int | None) -> str | None:
        return next((name for name, at in self.story.indices.items() if at == index), None)

    def in_python(self, weights: str, publisher: str | None) -> Json:
        lineage = self.trace(weights, publisher)
        claims = self.judgement.claims
        own = [claim for claim in claims.about(TENSORS, lineage.root) if claim.author == lineage.publisher]
        withdrawals = {w.index for claim in own for w in claims.withdrawing(claim) if w.predicate.reason != "error"}
        withdrawals |= {w.index for node in lineage.withdrawn_sources for w in node.withdrawals[:1]}
        references = [
            [edge.index, edge.basis.value, edge.attestation and edge.attestation.index, edge.called, edge.candidates]
            for edge in lineage.edges
            if edge.key != "trained-by"
        ]
        return {
            "shown": LETTERS.get(lineage.publisher or ""),
            "claims": [[LETTERS[claim.author], claim.name, list(claim.licences)] for claim in lineage.claimants],
            "contested": list(lineage.conflicts),
            **self._label_all(references, [[source.index, source.name] for source in lineage.named], withdrawals),
        }

    def in_explorer(self, weights: str, publisher: str | None) -> Json:
        told = self.told[ask(weights, publisher)]["told"]
        page, competing = told["page"], told["page"]["competing"]
        return {
            "shown": LETTERS[page["thing"]["author"]],
            "claims": [[LETTERS[c["thing"]["author"]], c["thing"]["name"], c["licences"]] for c in competing["claims"]],
            "contested": [CONFLICTS[sentence] for sentence in competing["contested"]],
            **self._label_all(told["references"], told["named"], {w["indices"][0] for w in page["warnings"]}),
        }

    def _label_all(self, references: list[Any], named: list[Any], withdrawals: set[int]) -> Json:
        return {
            "references": [
                [self.label(by), basis, self.label(resolved), called, [LETTERS[name] for name in candidates]]
                for by, basis, resolved, called, candidates in references
            ],
            "named": [[self.label(by), name] for by, name in named],
            "withdrawals": [self.label(index) for index in sorted(withdrawals)],
        }


@pytest.fixture(scope="module")
def logs(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Log]:
    stories = {name: make_story(log) for name, log in (LOGS | RANDOM).items()}
    judged = {name: story.tell() for name, story in stories.items()}
    questions = [ask(*asked) for asked in ASKED]
    told = tell({name: (story.world, questions) for name, story in stories.items()}, tmp_path_factory.mktemp("told"))
    return {name: Log(story, judged[name], told[name]) for name, story in stories.items()}


@pytest.mark.parametrize("reader", ["in_python", "in_explorer"])
@pytest.mark.parametrize(("name", "expected"), EXPECTED)
def test_vectors(logs: dict[str, Log], name: str, expected: list[Json], reader: str) -> None:
    for case in expected:
        asked = {key: case[key] for key in ("weights", "publisher")}
        assert asked | getattr(logs[name], reader)(**asked) == case


@pytest.mark.parametrize("name", [*LOGS, *RANDOM])
def test_both_give_the_same_answers_for_every_publisher(logs: dict[str, Log], name: str) -> None:
    log = logs[name]
    for weights, publisher in ASKED:
        page = log.told[ask(weights, publisher)]["told"]["page"]
        try:
            lineage = log.trace(weights, publisher)
        except ProtocolError:
            assert page.get("publisher") == AUTHORS[publisher or ""]
            continue
        if lineage.publisher is None:
            assert page is None
            continue
        python, explorer = log.in_python(weights, publisher), log.in_explorer(weights, publisher)
        del python["withdrawals"], explorer["withdrawals"]  # the verdict decides which of them are flags
        claims = log.judgement.claims
        results = weigh_for_answer(claims, find_model(claims, lineage.publisher, lineage.root))
        notices = list_notices(claims, lineage, list_statuses(claims, lineage.publisher, lineage.root), results)
        assert page["competing"]["isContested"] == lineage.is_contested, (weights, publisher)
        flags = [(notice.kind, [*notice.indices]) for notice in notices if notice.kind != "contested"]
        assert [(flag["kind"], flag["indices"]) for flag in page["warnings"]] == flags, (weights, publisher)
        assert explorer == python, (weights, publisher)
        assessment = assess(claims, log.judgement.report, lineage.root, publisher=publisher and AUTHORS[publisher])
        compare_answer(page, assessment)
        unquoted = (fact.replace("'", "") for fact, _ in lineage.missing)  # only a terminal needs quoted names
        assert sorted(gap["sentence"].replace("'", "") for gap in page["missing"]) == sorted(unquoted)

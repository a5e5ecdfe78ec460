"""Word the findings and replays about a model: the reasons for its flags, other tests, and mere statements (AN4)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import cast

from glasslog.claims.assessment.answer.result_details import ResultDetails
from glasslog.claims.assessment.answer.rows import (
    QUOTED_MAX,
    AnswerItem,
    Candidate,
    choose_limit,
    count_others,
    list_items,
    make_item,
    select,
)
from glasslog.claims.assessment.answer.shown_results import is_claim, is_explained, list_opposed, list_shown_findings
from glasslog.claims.assessment.answer.work_names import WorkNames, format_title
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding, marks_records
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import explain_weight
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.detection.finding_text import describe_figure, list_caveats, name_test
from glasslog.detection.grading import grade_logged
from glasslog.predicates.examiner_results import (
    KEYLESS_TEST,
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    Finding,
    GradedFinding,
    WeightWatermarkFinding,
)
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

_TESTS_MAX = 3
_STATEMENTS_MAX = 3
_OUTPUT_TESTS = (WATERMARK_TEST, KEYLESS_TEST)


def list_tested_works(model: LoggedWork, results: WeighedResults) -> Iterator[LoggedWork]:
    """Yield the works that the sentences about these results may name."""
    for finding in list_shown_findings(model, results):
        yield finding.later
        yield finding.earlier
        if is_explained(finding):
            yield from finding.common_bases


class ResultRows:
    """Words the weighed results about one model. Each result appears in one row only.

    ``details`` is None unless the answer is verbose.
    """

    def __init__(
        self,
        claims: Claims,
        model: LoggedWork,
        results: WeighedResults,
        names: WorkNames,
        details: ResultDetails | None,
    ) -> None:
        self._details = details
        self._verbose = details is not None
        self._claims = claims
        self._model = model
        self._results = results
        self._names = names
        self._findings = list_shown_findings(model, results)

    # --- the results that flag the model ---

    def list_links(self, grade: str) -> list[Candidate]:
        """Return the links of one grade that flag the model, those about the model itself first."""
        links = [each for each in self._findings if each.flags and each.grade == grade]
        links.sort(key=lambda link: link.work is not self._model)
        return [self._make_candidate(link, self._describe_flagging_link(link)) for link in links]

    def list_divergences(self) -> list[Candidate]:
        """Return the diverged replays that flag the model."""
        candidates: list[Candidate] = []
        for replay in self._results.replays:
            if not replay.flags:
                continue
            sentences = [self._describe_divergence(replay), *self._mark_former(replay)]
            opposed = [each for exact in replay.opposed for each in exact]
            if opposed:
                examiners = self._names.join_distinct(each.author for each in opposed)
                sentences.append(say("answer.disagree.replay", names=examiners))
            indices = [replay.claim.index, *(each.index for each in opposed)]
            candidates.append(self._make_candidate(replay, make_item(sentences, indices)))
        return candidates

    def _describe_flagging_link(self, link: WeighedFinding) -> AnswerItem:
        is_of_source = link.work.digest != self._results.former.get(link.claim.index, self._model).digest
        sentences = self._describe_link(link, is_of_source=is_of_source)
        if link.key is None:  # only a watermark has a direction of its own
            sentences.append(say("answer.link.first", name=self._names.name(link.earlier)))
        opposed = [each.claim for each in list_opposed(self._results, link)]
        if opposed:
            sentences.append(
                say("answer.disagree.link", names=self._names.join_distinct(each.author for each in opposed))
            )
        sentences += self._mark_former(link)
        sentences += self._list_caveats(link)
        return make_item(sentences, [link.claim.index, *(each.index for each in opposed)])

    # --- examiners' other results ---

    def list_tests(self) -> list[AnswerItem]:
        """Return the examiners' tests that flag nothing. Links come first, because they leave a question open."""
        flagging = [each for each in self._findings if each.flags]
        told = {each.claim.index for link in flagging for each in list_opposed(self._results, link)}
        tests = [
            each
            for each in self._findings
            if each.test is not None and not each.flags and not is_claim(each) and each.claim.index not in told
        ]
        tests.sort(key=_rank_test)
        candidates = [self._describe_replay(each) for each in self._list_other_replays() if not is_claim(each)]
        candidates += [self._make_candidate(test, self._describe_test(test)) for test in tests]
        chosen, others = select(candidates, choose_limit(_TESTS_MAX, verbose=self._verbose))
        return [*list_items(chosen), *count_others(others)]

    def _describe_test(self, test: WeighedFinding) -> AnswerItem:
        values = self._name_pair(test)
        if is_explained(test):
            sentences = [say("answer.test.common-base", base=self._names.join(test.common_bases), **values)]
        elif test.is_link:
            # A link that counts is in this row only if it flags the other work.
            reason = explain_weight(test) or [say("answer.test.flags-other", name=self._names.name(test.later))]
            sentences = [*self._describe_link(test), *reason]
        elif test.outcome in ("not-linked", "unable"):
            sentences = [say(f"weighed.result.{test.outcome}", **values)]
        else:
            sentences = [say("weighed.result.inconclusive", **values)]
        return make_item([*sentences, *self._mark_former(test), *self._list_caveats(test)], [test.claim.index])

    # --- what is only somebody's word ---

    def list_statements(self) -> list[AnswerItem]:
        """Return accusations, refusals and the results that do not count. Examiners' and adverse ones come first."""
        statements: list[WeighedFinding | WeighedReplay] = []
        statements += [each for each in self._findings if not each.flags and (each.test is None or is_claim(each))]
        statements += [each for each in self._list_other_replays() if is_claim(each)]
        statements.sort(key=self._rank_statement)

        candidates: list[Candidate] = []
        for statement in statements:
            if isinstance(statement, WeighedReplay):
                candidates.append(self._describe_replay(statement))
            else:
                candidates.append(self._make_candidate(statement, self._describe_statement(statement)))
        chosen, others = select(candidates, choose_limit(_STATEMENTS_MAX, verbose=self._verbose))
        chosen.sort(key=lambda candidate: candidate.item.indices)  # a reply reads best after what it replies to
        return [*list_items(chosen), *count_others(others + len(self._results.unread))]

    def _rank_statement(self, statement: WeighedFinding | WeighedReplay) -> tuple[bool, bool, int]:
        is_favourable = statement.outcome in ("not-linked", "exact", "within-tolerance")
        return not self._claims.is_examiner(statement.claim), is_favourable, statement.claim.index

    def _describe_statement(self, finding: WeighedFinding) -> AnswerItem:
        values = self._name_pair(finding)
        predicate = finding.claim.predicate
        if not isinstance(predicate, Finding):
            outcome = finding.outcome if finding.outcome in ("linked", "not-linked", "unable") else "inconclusive"
            reason = explain_weight(finding) or [say("weighed.discounted.party")]
            sentences = [say(f"weighed.result.{outcome}", **values), *reason, *self._list_caveats(finding)]
        elif finding.outcome != "inconclusive":
            sentences = [say(f"weighed.ungraded.{finding.outcome}", **values)]
        else:
            # An accusation or a refusal has its words in the limitations.
            quotation = {"author": finding.claim.author, "text": truncate(predicate.limitations, QUOTED_MAX)}
            if finding.suspect is self._model:
                sentences = [say("answer.statement", **quotation)]
            else:
                sentences = [say("answer.statement.about", name=self._names.name(finding.suspect), **quotation)]
        return make_item([*sentences, *self._mark_former(finding)], [finding.claim.index])

    # --- sentences that several rows share ---

    def _make_candidate(self, result: WeighedFinding | WeighedReplay, item: AnswerItem) -> Candidate:
        if self._details is None:
            return Candidate(result.claim.author, item)
        return Candidate(result.claim.author, item, self._details.describe(result))

    def _name_pair(self, finding: WeighedFinding) -> dict[str, str]:
        is_of_records = marks_records(finding.key)
        reference = self._names.name(finding.earlier)
        if is_of_records:
            reference = say("finding.records", owner=finding.owner)
        elif finding.owner is not None and finding.earlier.author is None:  # only a watermark's plan names the model
            reference = say("answer.name.author", name=reference, author=finding.owner)
        test = ""
        if finding.test is not None:
            test = name_test(finding.test, marks_records=is_of_records)
        suspect = self._names.name(finding.later)
        return {"author": finding.claim.author, "suspect": suspect, "reference": reference, "test": test}

    def _describe_link(self, link: WeighedFinding, *, is_of_source: bool = False) -> list[str]:
        """Return who reports which link, with its grade and its figure."""
        graded = cast("GradedFinding", link.claim.predicate)
        values = self._name_pair(link)
        if is_of_source:
            values["suspect"] = say("answer.link.source", name=values["suspect"], model=self._names.name(self._model))
        if link.test in (KEYLESS_TEST, WATERMARK_TEST, WEIGHT_WATERMARK_TEST) and link.suspect is not link.later:
            # These tests measure only their suspect, even if it is the earlier work.
            values["suspect"], values["reference"] = values["reference"], values["suspect"]
        if isinstance(graded, WeightWatermarkFinding) and graded.copy is not None:
            values["reference"] = say("answer.link.copy", number=graded.copy.number, name=values["reference"])

        test = "dataset-watermark" if marks_records(link.key) else link.test
        claim = say(f"answer.link.claim.{test}", **values)
        sentences = [say(f"answer.link.{link.grade}", author=link.claim.author, claim=claim)]

        share = graded.share
        if link.test == "overlap" and share is not None and None not in (share.found, share.asked):
            sentences.append(say("answer.link.passages", found=f"{share.found:,}", asked=f"{share.asked:,}"))
        elif figure := describe_figure(graded, grade_logged(graded, self._claims.labels, link.claim.index)):
            sentences.append(say("finding.figure", figure=figure))
        return sentences

    def _list_caveats(self, finding: WeighedFinding) -> list[str]:
        """Return what must accompany a link of this test wherever it is mentioned (Z7, Z10)."""
        graded = finding.claim.predicate
        if finding.outcome != "linked" or not isinstance(graded, GradedFinding):
            return []
        if graded.test in _OUTPUT_TESTS and graded.access != "weights":
            return [say("answer.link.outputs", author=finding.claim.author)]
        return list_caveats(graded.test)

    def _list_other_replays(self) -> list[WeighedReplay]:
        """Return the replays that do not count. The rows on reasons and on training have the others."""
        return [replay for replay in self._results.replays if replay.weight is not Weight.COUNTS]

    def _describe_replay(self, replay: WeighedReplay) -> Candidate:
        author = replay.claim.author
        run = format_title(replay.run.predicate.name)
        outcome = "matched" if replay.matches else replay.outcome
        sentences = [say(f"answer.replay.claimed.{outcome}", author=author, run=run)]
        sentences += self._mark_former(replay)
        sentences += explain_weight(replay)
        return self._make_candidate(replay, make_item(sentences, [replay.claim.index]))

    def _describe_divergence(self, replay: WeighedReplay) -> str:
        run = format_title(replay.run.predicate.name)
        return say("answer.replay.diverged", author=replay.claim.author, run=run, owner=replay.run.author)

    def _mark_former(self, result: WeighedFinding | WeighedReplay) -> list[str]:
        if result.claim.index in self._results.former:
            return [say("answer.former")]
        return []


def _rank_test(test: WeighedFinding) -> tuple[bool, bool, bool]:
    is_settled = test.weight in (Weight.DECLARED, Weight.REPLACED)
    return is_settled, test.grade != "evidence", not test.is_link

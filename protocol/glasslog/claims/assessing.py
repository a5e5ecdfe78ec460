"""One model: what it comes from, which rules hold where it is concerned, and what is missing (Q5, Q10)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.audit.report import Report, Verdict
from glasslog.claims.answers import Answer, answer_about
from glasslog.claims.claim import digest_of, list_mentions
from glasslog.claims.derivations import derive_start, derives
from glasslog.claims.findings import Examination, list_examinations
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import Lineage, follow, list_outputs, list_segments, trace
from glasslog.claims.profiles import Coverage, Documented, Requirement, Requirements
from glasslog.claims.terms import Terms, list_terms
from glasslog.claims.verdicts import ClaimsVerdict, Judgement, judge_claims
from glasslog.dating import Date, day_of
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examining import Finding, GradedFinding, Replay
from glasslog.predicates.rights import Rights
from glasslog.predicates.values import STATEMENT


@dataclass(frozen=True, slots=True)
class Assessment:
    """What the log says of one model as of ``size``, the end of the height with time ``now`` (milliseconds)."""

    root: bytes
    size: int
    now: int
    lineage: Lineage
    terms: Mapping[bytes, Terms]
    judgement: Judgement
    answers: tuple[Answer, ...]
    documented: tuple[tuple[Requirement, Documented], ...]
    concerned: frozenset[int]
    examinations: tuple[Examination, ...] = ()

    @property
    def indices(self) -> tuple[int, ...]:
        """The log indices of everything it rests on, in order: what rules were run over, and where they failed."""
        failures = {index for result in self.judgement.results for judged in result.kept for index in judged.indices}
        return tuple(sorted(self.concerned | failures | {one.index for one in self.examinations}))

    @property
    def date(self) -> Date:
        """The date of the last height that it is as of."""
        return self.judgement.report.date(self.size - 1, self.now)

    @property
    def known(self) -> bool:
        """Whether anything in the log is about these tensors."""
        return bool(self.lineage.indices)

    @property
    def status(self) -> int:
        """Exit status: 1 something contradicts, 2 the log is not whole, 3 something is not stated or said, 0 none."""
        judgement = self.judgement
        if judgement.report.is_partial:
            return judgement.report.status
        if judgement.ledger is Verdict.BROKEN or judgement.consistency is ClaimsVerdict.INCONSISTENT:
            return 1
        is_documented = all(one.coverage is not Coverage.MISSING for _, one in self.documented)
        whole = self.known and not self.lineage.missing and is_documented
        sound = judgement.ledger is Verdict.INTACT and judgement.consistency is ClaimsVerdict.CONSISTENT
        return 0 if whole and sound else 3

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        return {
            "content_root": self.root.hex(),
            "size": self.size,
            "as_of": day_of(self.now),
            **self.date.to_value(),
            "known": self.known,
            "status": self.status,
            "answers": [one.to_value() for one in self.answers],
            "lineage": self.lineage.to_value(self.judgement.report.date),
            "examinations": [one.to_value() for one in self.examinations],
            "terms": {digest.hex(): one.to_value() for digest, one in self.terms.items()},
            "requirements": [
                {
                    "requirement": requirement.name,
                    "asks": requirement.asks,
                    "cites": requirement.cites,
                    "answer": answer.coverage.value,
                    "indices": list(answer.indices),
                    "note": answer.note or None,
                }
                for requirement, answer in self.documented
            ],
            **self.judgement.to_value(),
            "dates": self.judgement.list_dates(self.indices),
        }


def assess(claims: Claims, report: Report, root: bytes, profile: Requirements = ()) -> Assessment:
    """Follow a model upwards, run every rule where it or its lineage is concerned, and ask a profile's questions."""
    claims = claims.effective()
    lineage = trace(claims, root)
    concerned = _concerned(claims, lineage) | _list_lasting_checks(claims, root)
    judgement = judge_claims(claims, report, within=concerned)
    documented = tuple((requirement, requirement.judge(claims, lineage)) for requirement in profile)
    examinations, terms = tuple(list_examinations(claims, lineage)), list_terms(claims, lineage)
    answers = answer_about(claims, report, lineage, examinations)
    return Assessment(
        root, claims.size, claims.now, lineage, terms, judgement, answers, documented, concerned, examinations
    )


def _concerned(claims: Claims, lineage: Lineage) -> frozenset[int]:
    """Return the indices of what is about the lineage, of its terms and replays, and of what those go with by id.

    Who else trains on the same data, or goes on from the same model, does not concern it.
    """
    found = set(lineage.indices)
    for digest, node in lineage.nodes.items():
        algorithm = node.kind.algorithm
        near = claims.about(algorithm, digest)
        near += [one for one in claims.naming(algorithm, digest) if isinstance(one.said, Rights | Replay)]
        for claim in near:
            found.add(claim.index)
            found.update(one.index for one in claims.naming(STATEMENT, claim.id))
            named = [claims.by_id(one.digest) for one in list_mentions(claim.said) if one.algorithm == STATEMENT]
            found.update(one.index for one in named if one is not None)
    for run in lineage.runs.values():
        found.update(segment.index for segment in list_segments(claims, run))
        authors = {run.author, *(release.claim.author for release in lineage.releases)}
        output = derives(claims, list_outputs(claims, run), lineage.root, authors=authors)
        found.update(index for path in (derive_start(claims, run), output) if path for index in path.indices)
    found.update(attested.withdrawal.index for attested in lineage.withdrawn if attested.withdrawal is not None)
    return frozenset(found)


def _list_lasting_checks(claims: Claims, root: bytes) -> set[int]:
    """Return the replays, findings and thresholds of the model's history as logged: no withdrawal sheds them (Q14)."""
    if not claims.has_errors:
        return set()
    logged = follow(claims.logged, root)
    found = set[int]()
    for digest in (root, *(edge.source for edge in logged.split()[0])):
        algorithm = logged.nodes[digest].kind.algorithm
        about = claims.about(algorithm, digest)
        found.update(claim.index for claim in about if isinstance(claim.said, Replay | Finding | GradedFinding))
        found.update(replay.index for replay in claims.mentioning(Replay, algorithm, digest))
        for result in claims.logged.of(Evaluation, algorithm, digest):
            bar = claims.by_id(digest_of(result.said.bar, STATEMENT))
            found.update(() if bar is None else (result.index, bar.index))
    return found

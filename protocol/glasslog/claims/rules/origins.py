"""Origins and references: weights from nowhere, derivations nobody declared, references that lead nowhere."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.claims.claim import Claim, digest_of, list_mentions
from glasslog.claims.derivations import is_first_state
from glasslog.claims.findings import examine, tell_link
from glasslog.claims.ledger import Claims, count_shut
from glasslog.claims.lineage import Node, PartKind, follow, makers
from glasslog.claims.rule import Case, Judged, Severity, failed, passed, rule, unable
from glasslog.detection.checking import work_out
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examining import Finding, GradedFinding
from glasslog.predicates.model import Model
from glasslog.predicates.pinning import read_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, RECORDS, STATEMENT, TENSORS


@rule(
    "dangling-reference",
    Severity.MAJOR,
    holds="what a statement names by id, head or root is in the log",
    cites="specs/statements.md V5 and V6",
    shows="A statement or run that is named was never logged; a model or data set that is named has no statement.",
    does_not_show="That it does not exist.",
)
def dangling_reference(case: Case) -> Iterator[Judged]:
    """Resolve every name. A statement's id and a head can only be of this log; tensors and records may be anywhere."""
    claims, sound = case.claims, len(case.claims)
    for claim in claims.dangling():
        lost = [
            one
            for one in list_mentions(claim.said)
            if not claims.is_stated(one.algorithm, one.digest, besides=None if one.algorithm == HEAD else claim.index)
        ]
        never = [one for one in lost if one.algorithm in (STATEMENT, HEAD)]
        elsewhere = [one for one in lost if one.algorithm in (TENSORS, RECORDS) and one.names]
        elsewhere = [mention for mention in elsewhere if _needs_attestation(claims, claim, mention.digest)]
        for one in never:
            what = f"{one.member} names {one.digest.hex()[:16]}, which is"
            if one.algorithm == HEAD or claims.is_absent(one.digest):
                yield failed(f"{what} not in the log", claim.index)
            else:
                yield unable(f"{what} no statement of a known type; the others were not searched", claim.index)
        for one in elsewhere:
            yield unable(f"{one.member} names {one.digest.hex()[:16]}, which has no statement here", claim.index)
        sound -= bool(never or elsewhere)
    if sound:
        yield passed()


def _needs_attestation(claims: Claims, claim: Claim[Predicate], root: bytes) -> bool:
    """Return False for a segment's own checkpoint, and for a base that the author pins in any run or model (Q13)."""
    if isinstance(claim.said, TrainingSegment) and root == digest_of(claim.said.checkpoint, TENSORS):
        return False
    author = claim.author
    bases = [run.said.parent for run in claims.mentioning(TrainingRun, TENSORS, root) if run.author == author]
    for model in claims.mentioning(Model, TENSORS, root):
        bases += model.said.base_model if model.author == author else ()
    return not any(pin is not None and pin.root == root for pin in map(read_pin, bases))


@rule(
    "orphan-weights",
    Severity.MAJOR,
    holds="released weights come from a run or from another model, by a statement in the log",
    cites="predicates model, release and training-segment",
    shows="It never fails. It is undetermined if nothing in the log says where the released tensors come from.",
    does_not_show="That they come from nowhere declared outside it.",
)
def orphan_weights(case: Case) -> Iterator[Judged]:
    """Look for a run that gave the tensors, or a model they are declared to be made from."""
    claims = case.claims
    for release in claims.every(Release):
        root = release.digest(TENSORS)
        if root is None:
            yield unable("the release states no content root", release.index)
            continue
        bases = [one.index for one in claims.of(Model, TENSORS, root) if one.said.base_model]
        runs = [run.index for run, _ in makers(claims, root)]
        fact = f"{root.hex()[:16]} is released, and no run or model is stated that it comes from"
        yield passed(release.index, *bases, *runs) if bases or runs else unable(fact, release.index)


@rule(
    "undeclared-derivation",
    Severity.MAJOR,
    holds="what an examination links is declared as derived, the one from the other or both from a third",
    cites="predicate finding; specs/findings.md Z8",
    shows="An examiner's test links two models or two data sets, and no statement says how they are related.",
    does_not_show="Which was first, by what right, or that the test is right: how often it errs stands in the finding.",
)
def undeclared_derivation(case: Case) -> Iterator[Judged]:
    """Follow both lineages of each linked pair until they meet. Of graded findings only evidence counts."""
    claims = case.claims
    for finding in claims.every(Finding):
        if finding.said.outcome != "linked":
            continue
        suspect = digest_of(finding.said.suspect, TENSORS) or finding.digest(TENSORS)
        reference = digest_of(finding.said.reference, TENSORS)
        if suspect is None or reference is None:
            yield unable("it links what has no content root", finding.index)
            continue
        stated = [one.index for root in (suspect, reference) for one in claims.logged.of(Model, TENSORS, root)]
        rate = finding.said.null_calibration.false_positive_rate
        fact = f"{finding.author} links {suspect.hex()[:16]} with {reference.hex()[:16]} (wrong in {rate} of pairs)"
        pair = Node(PartKind.MODEL, suspect), Node(PartKind.MODEL, reference)
        yield _judge_link(claims, pair, fact, (finding.index, *stated))
    for graded in claims.every(GradedFinding):
        told = examine(claims.logged, graded) if graded.said.outcome == "linked" else None
        if told is None or told.grade != "evidence":
            continue
        if not told.suspect.digest or told.suspect.kind is not told.reference.kind or not told.reference.digest:
            yield unable("it links what has no content root and no records root", graded.index)
            continue
        stated = [] if told.suspect.leaf is None else [told.suspect.leaf]  # the other side need not answer for it
        yield _judge_link(claims, (told.suspect, told.reference), tell_link(told), (graded.index, *stated))


def _judge_link(claims: Claims, pair: tuple[Node, Node], fact: str, indices: tuple[int, ...]) -> Judged:
    """Say whether statements relate two models, or two data sets: their lineages meet in another of the kind."""
    above = [follow(claims, one.digest, one.kind) for one in pair]
    first, second = ({part.digest for part in one.nodes.values() if part.kind is pair[0].kind} for one in above)
    if first & second:
        return passed(*indices)
    suspect = pair[0].digest
    attested = claims.logged.about(pair[0].kind.algorithm, suspect)  # withdrawing the suspect erases no finding (Q14)
    if not any(isinstance(claim.said, Model | Dataset) for claim in attested):
        return unable(f"suspect {suspect.hex()[:16]} has no statement here", indices[0])
    return failed(fact, *indices)


@rule(
    "overstated-finding",
    Severity.MINOR,
    holds="a graded finding claims no more than follows from its own outcome, numbers and rules",
    cites="specs/findings.md Z5",
    shows="The grade, the bound or the share in a finding is higher than the same statement bears.",
    does_not_show="Anything of what was examined. It is the examiner's statement that does not fit, so it does not"
    " weigh against others.",
)
def overstated_finding(case: Case) -> Iterator[Judged]:
    """Work each graded finding out again from its statement."""
    for finding in case.claims.every(GradedFinding):
        faults = work_out(finding.said).faults
        fact = f"{finding.author} claims too much. {' '.join(faults)}".rstrip(".")
        yield failed(fact, finding.index) if faults else passed(finding.index)


@rule(
    "same-tensors-elsewhere",
    Severity.NOTE,
    holds="no two authors state the same tensors",
    cites="specs/weights.md K1, predicate model",
    shows="Two authors had exactly the same tensors.",
    does_not_show="Who had them first outside the log, or that either had no right to.",
)
def same_tensors_elsewhere(case: Case) -> Iterator[Judged]:
    """Compare content roots over all authors, each root once."""
    claims, seen = case.claims, set[bytes]()
    for model in claims.every(Model):
        root = model.digest(TENSORS)
        if root is None or root in seen or is_first_state(claims, model):
            continue
        seen.add(root)
        others = [one for one in claims.of(Model, TENSORS, root) if one.author != model.author]
        others = [other for other in others if not is_first_state(claims, other)]
        if others:
            names = ", ".join(sorted({one.author for one in others}))
            yield failed(f"{model.author} stated first what {names} states too", model.index, others[0].index)
        else:
            yield passed(model.index)


@rule(
    "unopened-seals",
    Severity.NOTE,
    holds="sealed entries are opened",
    cites="specs/secrecy.md X1 and X11",
    shows="How many sealed entries of an author nobody can read here.",
    does_not_show="What they say; a seal is not a fault.",
)
def unopened_seals(case: Case) -> Iterator[Judged]:
    """Count each author's sealed entries, without those that a statement of the same author opens."""
    for _, index, is_open in case.claims.shelf.seals():
        if is_open:
            yield passed(index)
    for author, count, first in count_shut(case.claims):
        entries = "1 sealed entry" if count == 1 else f"{count} sealed entries"
        yield unable(f"not opened: {entries} of {author}", first)


@rule(
    "unreadable-statement",
    Severity.MINOR,
    holds="statements of glasslog's types are as their type declares",
    cites="specs/statements.md V2",
    shows="The statement cannot be judged by any rule.",
    does_not_show="What was meant.",
)
def unreadable_statement(case: Case) -> Iterator[Judged]:
    """List what could not be read as its type says."""
    for index, why in case.claims.shelf.unreadable():
        yield failed(why, index)
    if len(case.claims):
        yield passed()

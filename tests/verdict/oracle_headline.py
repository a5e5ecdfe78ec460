"""The oracle's headline of a claim (disputes.md), which imports nothing of glasslog."""

from math import inf

from verdict.oracle_lineage import Lineage
from verdict.oracle_log import CreditedLog
from verdict.record import DATASET, MODEL, RUN, Dataset, Finding, Model, Replay, Segment


class _WeightsLineage(Lineage):
    """A lineage that passes through no dataset, and through none of the models `stop_at`."""

    def __init__(self, log, author, weights, stop_at=(), **options):
        self._stop_at, self.own_runs = stop_at, set()
        super().__init__(log, author, weights, **options)

    def _list_references(self, part):
        if part.about[0] != DATASET and (part is self.model or part.about not in self._stop_at):
            yield from super()._list_references(part)

    def _resolve(self, reference, citing, part):
        for source in super()._resolve(reference, citing, part):
            if source.about[0] == RUN and citing.author == self.model.author:
                self.own_runs.add(source)
            yield source


class HeadlineOracle:
    """`weights` maps each finding to "counts", or to the reason why it does not. `replays` says which count."""

    def __init__(self, record, author, weights):
        self._record, self._log, self._author, self._model = record, CreditedLog(record), author, (MODEL, weights)
        current = Lineage(self._log, author, weights).sources
        retracted = Lineage(self._log, author, weights, with_retracted=True).sources
        self._works = {self._model: next(each for each in self._log.by(author, Model) if each.about == self._model)}
        for part in sorted(current | retracted, key=lambda part: (not part.is_cited, part not in current)):
            if part.attestations:
                self._works.setdefault(part.about, part.attestations[0])
        self._findings = [each for each in self._list_standing(Finding) if _suspect(each) in self._works]
        self.weights = {finding: self._weigh(finding) for finding in self._findings}
        self._contested = [
            finding
            for finding, weight in self.weights.items()
            if self._is_own(finding) and weight not in ("itself", "declared")
            if finding.body.outcome not in ("not-linked", "pending")
        ]
        replays = [each for each in self._list_standing(Replay) if (RUN, each.body.run) in self._works]
        self.replays = {replay: self._counts(replay) for replay in replays}

    @property
    def discounted(self):
        findings = {each.index for each, weight in self.weights.items() if weight != "counts"}
        return findings | {each.index for each, counts in self.replays.items() if not counts}

    def decide(self):
        """Return the headline's kind (DS7)."""
        grades = {_grade(each) for each, weight in self.weights.items() if weight == "counts"}
        counted = [each for each, counts in self.replays.items() if counts]
        lineage = _WeightsLineage(self._log, self._author, self._model[1], with_retracted=True)
        runs = {part.about[1]: part.attestations[0] for part in lineage.own_runs & lineage.sources}
        declared = [each for each, weight in self.weights.items() if weight == "declared" and self._is_own(each)]
        conditions = {
            "evidence": "evidence" in grades,
            "diverged": any(map(_has_diverged, counted)),
            "lead": "lead" in grades,
            "accounted": any(self._accounts(each, runs[each.body.run]) for each in counted if each.body.run in runs),
            "gap": any(map(self._has_break, runs.values())),
            "common-base": any(_compares(each) and self._list_common(each) for each in self._contested),
            "open": self._contested or any(_has_diverged(each) for each in self.replays if each.body.run in runs),
            "declared": any(_grade(each) != "nothing" for each in declared),
        }
        return next((kind for kind, holds in conditions.items() if holds), "none")

    def _list_standing(self, kind):
        weighed = [each for each in self._log.every(kind) if each.is_by_member or each.author == self._author]
        return [each for each in weighed if not each.is_disowned and not self._log.list_naming(each)]

    def _is_own(self, finding):
        suspect = _suspect(finding)
        return suspect == self._model or (suspect[0] == DATASET and self._works[suspect].author == self._author)

    def _is_related(self, examiner, authors):
        admitted = {(each.member, each.body.publisher) for entries in self._log.admissions.values() for each in entries}
        return any(examiner == author or {(examiner, author), (author, examiner)} & admitted for author in authors)

    def _list_attesting(self, about, before):
        works = [each for each in self._log.every((Model, Dataset)) if each.about == about and each.index < before]
        return [each for each in works if isinstance(each.body, Dataset) or each.body.contents.root is not None]

    def _find_reference(self, finding):
        return next(iter(self._list_attesting(_reference(finding), finding.index)), None)

    def _list_owners(self, finding):
        first = {each.author for each in self._list_attesting(_reference(finding), finding.index)[:1]}
        return first | ({finding.author} & {each.author for each in self._list_attesting(_reference(finding), inf)})

    def _cut(self, before):
        return self._log if before == inf else CreditedLog([entry for entry in self._record if entry.index < before])

    def _list_bases(self, work, before=inf, stop_at=()):
        if work is None:
            return set()
        sources = _WeightsLineage(self._cut(before), work.author, work.about[1], stop_at).sources
        return {part.about for part in sources if part.about[0] == MODEL} - {work.about}

    def _list_common(self, finding):
        """DS1."""
        suspect, reference = self._works[_suspect(finding)], self._find_reference(finding)
        if reference is None or suspect.about == reference.about:
            return set()
        ours = self._list_bases(suspect)
        return ours & self._list_bases(reference, suspect.index if reference.index < suspect.index else inf, ours)

    def _weigh(self, finding):
        """DS2 to DS4."""
        suspect, reference = self._works[_suspect(finding)], self._find_reference(finding)
        accused, grade, body = {self._author, suspect.author}, _grade(finding), finding.body
        is_same = suspect.about == _reference(finding)
        declared = self._list_bases(suspect, finding.index)
        if not body.is_fingerprint:
            sources = Lineage(self._cut(finding.index), self._author, self._model[1]).sources
            declared |= {part.about for part in sources} - {self._model}
        is_declared = _reference(finding) in declared or suspect.about in self._list_bases(reference)
        is_rival = self._is_related(finding.author, self._list_owners(finding))
        if grade == "evidence":
            is_party = is_rival and finding.author not in accused
        else:
            is_party = is_rival or self._is_related(finding.author, accused)
        reasons = {
            "itself": is_same and (reference is None or reference.author in accused),
            "declared": is_declared and not is_same,
            "replaced": grade == "lead" and any(_replaces(later, finding) for later in self._findings),
            "party": is_party,
            "common-base": grade == "lead" and any(root not in body.excluded for _, root in self._list_common(finding)),
        }
        return next((reason for reason, applies in reasons.items() if applies), "counts")

    def _counts(self, replay):
        if self._is_related(replay.author, {self._author, self._works[RUN, replay.body.run].author}):
            return _has_diverged(replay)
        accusations = [each for each in self._contested if not self._is_related(each.author, [self._author])]
        return not any(self._is_related(replay.author, self._list_owners(each)) for each in accusations)

    def _list_segments(self, run):
        own = [each for each in self._log.by(run.author, Segment) if not self._log.is_retracted(each)]
        return sorted({each.body for each in own if each.body.run == run.body.head}, key=lambda each: each.number)

    def _has_break(self, run):
        """DS5."""
        segments = self._list_segments(run)
        is_consecutive = [each.number for each in segments] == list(range(1, len(segments) + 1))
        logged = [each.body for each in self._log.by(run.author, Segment) if each.body.run == run.body.head]
        return not is_consecutive or any(each.gap for each in logged)

    def _accounts(self, replay, run):
        """DS6."""
        segments, body, parent = self._list_segments(run), replay.body, run.body.parent
        if not segments or not segments[-1].is_last or self._has_break(run) or parent is None:
            return False
        return (
            {body.outcome, *body.sampled} == {"exact"}
            and set(body.heads) == {each.head for each in segments}
            and run.body.initial == parent.digest
            and self._model[1] in {each.output for each in segments}
            and bool(body.data)
            and set(body.data) <= {each.digest for each in run.body.datasets}
            and self._is_outside(parent)
        )

    def _is_outside(self, base):
        of_others = [each for each in self._contested if self._author not in {each.author, *self._list_owners(each)}]
        if common := set().union(*map(self._list_common, of_others)):
            return (MODEL, base.digest) in common
        compared = [each for each in of_others if _compares(each) and self.weights[each] != "party"]
        if compared and not any(base.digest in each.body.excluded for each in compared):
            return False
        work = self._works.get((MODEL, base.digest))
        return bool(base.commit or (work and work.is_by_member and not self._is_related(work.author, [self._author])))


def _suspect(finding):
    return finding.body.suspect.kind, finding.body.suspect.digest


def _reference(finding):
    return finding.body.reference.kind, finding.body.reference.digest


def _grade(finding):
    return finding.body.grade if finding.body.outcome == "linked" else "nothing"


def _compares(finding):
    return finding.body.is_fingerprint and finding.body.outcome != "unable"


def _has_diverged(replay):
    return "diverged" in (replay.body.outcome, *replay.body.sampled)


def _replaces(later, lead):
    body = later.body
    is_same = (later.author, _suspect(later), _reference(later)) == (lead.author, _suspect(lead), _reference(lead))
    has_result = body.outcome in ("linked", "not-linked") or (body.outcome == "inconclusive" and body.excluded)
    return later.index > lead.index and is_same and body.is_fingerprint and has_result

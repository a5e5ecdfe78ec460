"""Decide whether a finding counts, and which of its two works it can flag (disputes.md, DS1 to DS4)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from glasslog.claims.disputes.examiners import Weight, claims_work, contests, is_on_side_of
from glasslog.claims.disputes.public_sources import excludes_source, list_public_sources
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.examiner_checks import WORK_DIGESTS, AnyFinding, list_findings
from glasslog.claims.index.root_commitments import group_commitments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import is_searchable, list_producing_runs
from glasslog.claims.lineage.declared_bases import LoggedWork, find_work, list_sources, list_teachers
from glasslog.detection.finding_text import name_resource
from glasslog.detection.grading import grade_logged
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import (
    FILES_RULE,
    FINGERPRINT_TEST,
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    GradedFinding,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan
from glasslog.predicates.weight_watermark import WeightWatermarkPlan

_KEYED_TESTS = (WATERMARK_TEST, WEIGHT_WATERMARK_TEST)
_TESTS_OF_WEIGHTS = (FINGERPRINT_TEST, WEIGHT_WATERMARK_TEST)


class WeighedFinding:
    """A finding that is not withdrawn, as it concerns one of its two works. Its weight is the same for both.

    Attributes:
        claim: The finding.
        work: The work whose reader asks.
        test: The kind of test; None for an accusation, a refusal or another finding without a grade.
        grade: The recomputed grade.
        key: The watermark key or plan that the finding cites, which gives it a direction.
        suspect: What the examiner tested.
        reference: What the examiner looked for. Its digest is empty if the finding names no work.
        earlier: The work with the watermark, or else the work that was committed to first.
        later: The other work, which is the only one that the finding can flag.
    """

    def __init__(self, claims: Claims, claim: AnyFinding, work: LoggedWork) -> None:
        self._claims = claims = claims.effective().everyone
        self.claim, self.work, self.outcome = claim, work, claim.predicate.outcome
        graded = claim.predicate if isinstance(claim.predicate, GradedFinding) else None
        self.test = None if graded is None else graded.test
        self.grade = "nothing" if graded is None else grade_logged(graded, claims.labels, claim.index).grade
        self.key = find_key(claims, claim)
        self.suspect, self.reference = self._find_works()
        pair = [self.reference, self.suspect]
        self.earlier, self.later = pair if self.key else sorted(pair, key=lambda each: (self.age(each), each.digest))

    def _find_works(self) -> tuple[LoggedWork, LoggedWork]:
        claims, claim, work = self._claims, self.claim, self.work
        suspects = [digest for algorithm in WORK_DIGESTS for digest in claim.digests(algorithm)]
        if work.digest not in suspects:
            called = claim.predicate.suspect.name or claim.subjects[0].name
            return find_work(claims, next(iter(suspects), b""), called=called), work
        digest, called = find_reference(claims, claim), name_resource(claim.predicate.reference)
        if self.key is not None:  # a lab may serve a model that only its test plan names
            plan = _find_cited(claims, claim, getattr(self.key.predicate, "plan", None)) or self.key
            return work, find_work(claims, digest, self.key.author, plan.subjects[0].name or called)
        if digest != work.digest or work.author is None:
            return work, find_work(claims, digest, called=called)
        other = next((author for author in group_commitments(claims, digest) if author != work.author), work.author)
        return work, find_work(claims, digest, other, called)

    def find_first(self, work: LoggedWork) -> Claim[Predicate] | None:
        """Return the earliest commitment to a work's root, or its own author's if both works have the same root."""
        commitments = group_commitments(self._claims, work.digest)
        is_shared = self.suspect.digest == self.reference.digest
        for author, entries in commitments.items():
            if author == work.author or (not is_shared and is_searchable(work.digest, entries[0])):
                return entries[0]
        return None

    def age(self, work: LoggedWork) -> int:
        """Return the log index by which a work existed. The finding itself shows that, so no later entry changes it."""
        return min(each.index for each in (self.find_first(work), work.entry, self.claim) if each is not None)

    @property
    def is_link(self) -> bool:
        """Whether it reports evidence or a lead."""
        return self.grade != "nothing"

    @property
    def is_adverse(self) -> bool:
        """Whether it is a link that would flag ``work`` if it counted."""
        return self.is_link and self.later is self.work

    @property
    def flags(self) -> bool:
        """Whether it counts against ``work``."""
        return self.is_adverse and self.weight is Weight.COUNTS

    @cached_property
    def weight(self) -> Weight:
        """Whether it counts."""
        if self.author_weight is not Weight.COUNTS or self.outcome != "linked":
            return self.author_weight
        if self.is_declared:
            return Weight.DECLARED
        if self.replaced_by is not None:
            return Weight.REPLACED
        if self.key is not None:
            if self.later.author == self.owner and self._may_be_marked(self.later):
                return Weight.ITSELF
            is_ordered = self.key.index < self.age(self.later) and not self.unexamined
            return Weight.COUNTS if is_ordered else Weight.UNORDERED
        if unexamined := {base.digest for base in self.unexamined}:
            is_common = any(base.digest in unexamined for base in self.common_bases)
            return Weight.COMMON_BASE if is_common else Weight.UNORDERED
        is_ordered = self._find_start() > self.age(self.earlier) and self.original is None
        return Weight.COUNTS if is_ordered else Weight.UNORDERED

    # --- its author (DS4) ---

    @cached_property
    def author_weight(self) -> Weight:
        """Whether it counts, as far as that depends on its author and on nothing that the two works declare."""
        claims, claim, earlier, later = self._claims, self.claim, self.earlier, self.later
        is_same_root = earlier.digest == later.digest and (
            earlier.author == later.author or None in (earlier.author, later.author)
        )
        if is_same_root or (self.key is None and self.owner is not None and self.owner == later.author):
            return Weight.ITSELF
        if self.outcome == "linked" and later.entry is not None and claim.author == later.entry.author:
            return Weight.COUNTS
        if self._is_by_party():
            return Weight.PARTY
        if not claims.is_examiner(claim):
            return Weight.UNTRUSTED
        return Weight.FAULTY if has_false_key(claims, claim) or has_other_files(claim) else Weight.COUNTS

    @cached_property
    def owner(self) -> str | None:
        """The author of the watermark or of the earlier work. A later claim to that work makes nobody its owner."""
        if self.key is not None:
            return self.key.author
        first = self.find_first(self.earlier)
        is_owned = first is not None and first.author == self.earlier.author and first.index < self.claim.index
        return self.earlier.author if is_owned else None

    def _is_by_party(self) -> bool:
        claims, claim, later = self._claims, self.claim, self.later
        if is_on_side_of(claims, claim, self.owner) or claims_work(claims, claim.author, self.earlier.digest):
            return True
        if self.outcome == "not-linked" and is_on_side_of(claims, claim, later.author):
            return True
        since = -1 if later.entry is None else later.entry.index
        return claim.author == later.author or contests(claims, claim.author, later.digest, since)

    # --- what the two works declare (DS1, DS2) ---

    @cached_property
    def deadline(self) -> int:
        """The log index of the first measurement or counted result for this pair. Later declarations excuse nothing."""
        tests = _index_tests(self._claims, self.later)
        earlier = (tests.first.get(self.earlier.digest), tests.measured.get(_find_measurement(self.claim)))
        return min([self.claim.index, *filter(None, earlier)])

    @cached_property
    def is_declared(self) -> bool:
        """Whether either work had the other among its sources in time."""
        if self.earlier.digest == self.later.digest:
            return False
        if self.is_source_of(self.later):
            return True
        may_declare = self.owner is not None and not marks_records(self.key)
        return may_declare and self.later.digest in self._list_sources(self.earlier)

    def is_source_of(self, work: LoggedWork) -> bool:
        """Return whether a work declared the earlier one in time. The log does not say which dataset a key marked."""
        sources = self._list_maintained(work)
        if not marks_records(self.key):
            return self.earlier.digest in sources
        firsts = filter(None, map(self.find_first, sources.values()))
        return any(isinstance(first.predicate, Dataset) and first.author == self.owner for first in firsts)

    def _list_sources(self, work: LoggedWork, stop_at: Collection[bytes] = ()) -> dict[bytes, LoggedWork]:
        return self._list_declared(work, self.deadline, stop_at)

    def _list_declared(
        self, work: LoggedWork, before: int | None, stop_at: Collection[bytes] = ()
    ) -> dict[bytes, LoggedWork]:
        """Only a base explains similar weights. A teacher explains only its text watermark, and no other link."""
        sources = list_sources(self._claims, work, before, stop_at, only_bases=self.test in _TESTS_OF_WEIGHTS)
        if self.test == WATERMARK_TEST and not marks_records(self.key):
            teachers = list_teachers(self._claims, work, before)
            if self.reference.digest in teachers:
                sources.setdefault(self.reference.digest, teachers[self.reference.digest])
        return sources

    def _list_maintained(self, work: LoggedWork) -> dict[bytes, LoggedWork]:
        """Return the sources that a work declared in time, without those that it has since retracted."""
        sources = self._list_sources(work)
        if not sources or self._is_retracted(work):
            return sources
        current = self._list_declared(work, None)
        return {root: source for root, source in sources.items() if root in current}

    def _is_retracted(self, work: LoggedWork) -> bool:
        """Return whether an author has retracted the whole work. It then hides nothing, so its declarations stay."""
        own = self._claims.by(work.author or "")
        return not (own.of(Dataset, RECORDS, work.digest) if work.is_dataset else own.of(Model, TENSORS, work.digest))

    @cached_property
    def common_bases(self) -> list[LoggedWork]:
        """The nearest sources that both works declared, as the earlier work's author cites them."""
        return [*self._common_works, *self._common_public_sources]

    @cached_property
    def _common_works(self) -> list[LoggedWork]:
        of_later = self._list_sources(self.later) if self.earlier.digest != self.later.digest else {}
        of_earlier = self._list_sources(self.earlier, of_later) if of_later else {}
        return [base for root, base in of_earlier.items() if root in of_later]

    @cached_property
    def _common_public_sources(self) -> list[LoggedWork]:
        """The URLs and files that both datasets of an overlap test declared, apart from those of a common dataset."""
        if self.test != "overlap" or self.earlier.digest == self.later.digest:
            return []
        claims = self._claims
        common = {base.digest for base in self._common_works}
        of_earlier = list_public_sources(claims, self.earlier, self.deadline, common)
        of_later = list_public_sources(claims, self.later, self.deadline, common)
        shared = [source for digest, source in of_earlier.items() if digest in of_later]
        if not shared or self._is_retracted(self.later):
            return shared
        current = list_public_sources(claims, self.later, None, common)
        return [source for source in shared if source.digest in current]

    @cached_property
    def explaining(self) -> Sequence[LoggedWork]:
        """The later work's nearest sources that may be older than the earlier work or have its watermark."""
        if self.earlier.digest == self.later.digest:
            return []
        if self.key is not None:
            marked = {root for root, base in self._list_maintained(self.later).items() if self._may_be_marked(base)}
            return [base for root, base in self._list_sources(self.later, marked).items() if root in marked]
        common = {base.digest for base in self.common_bases}
        older = {
            root
            for root, base in self._list_sources(self.later).items()
            if base.is_dataset == self.later.is_dataset
            and (base.hub is not None or root in common or self.age(base) < self.age(self.earlier))
        }
        nearest = [base for root, base in self._list_sources(self.later, older).items() if root in older]
        return [*nearest, *self._common_public_sources]

    def _may_be_marked(self, model: LoggedWork) -> bool:
        """Return whether the owner of a weight watermark has released a model. The log hides which copy that is."""
        if self.test != WEIGHT_WATERMARK_TEST or self.key is None:
            return False
        # Withdrawing the release must not flag those who built on it.
        return bool(self._claims.by(self.key.author).logged.of(Release, TENSORS, model.digest))

    @property
    def unexamined(self) -> list[LoggedWork]:
        """Those of these sources that the examiner has not ruled out."""
        return [base for base in self.explaining if not self._explains_nothing(base)]

    def _explains_nothing(self, base: LoggedWork) -> bool:
        """Return whether the examiner excluded a base from the test, found it unrelated, or could not obtain it."""
        if self.test == "overlap" and excludes_source(self.claim, base):
            return True
        if base.url is not None:  # no other finding can name it
            return False
        tests = _index_tests(self._claims, base)
        compared = (self.claim.author, self.earlier.digest)
        if self.key is not None:
            # The owner can prevent a test of its release, which may also have only another copy's watermark.
            return (*compared, None) in tests.negative or (*compared, self.key.index) in tests.negative
        if any(digest_of(each, TENSORS) == base.digest for each in self.claim.predicate.evidence):
            return True
        if compared in tests.dismissed:
            return True
        # The test excludes the older models that other members have fingerprinted (F7).
        return self.test == FINGERPRINT_TEST and any(
            isinstance(entry.predicate, WeightFingerprint) and entry.predicate.of == "trained"
            for author, entries in group_commitments(self._claims, base.digest).items()
            for entry in entries
            if author not in (self.earlier.author, self.later.author)
            and entry.credit is None
            and entry.index < self.age(self.earlier)
        )

    @property
    def original(self) -> LoggedWork | None:
        """An older work by the later work's author, from which the earlier work may itself come."""
        return _index_tests(self._claims, self.earlier).originals.get((self.test, self.later.author))

    def _find_start(self) -> int:
        """Return when the later work's training began in the log. Its weights may have been taken from then on."""
        own = self._claims.by(self.later.author or "", self.deadline)
        runs = [run.attestation for run, _ in list_producing_runs(own, self.later.digest)]
        return min([self.age(self.later), *(run.index for run in runs if run is not None and run.author == own.author)])

    # --- repeated tests (DS3) ---

    @property
    def replaced_by(self) -> int | None:
        """The log index of the examiner's later result that replaces this lead."""
        test = _identify_test(self.claim, self.suspect.digest)
        latest = _index_tests(self._claims, self.suspect).latest.get(test, 0)
        return latest if self.grade == "lead" and latest > self.claim.index else None


@dataclass(frozen=True, slots=True)
class _Tests:
    """What the findings about one work mean for each other.

    Attributes:
        first: The log index of the first measurement or result that counts, by the digest of the other work.
        measured: The log index at which anybody first committed to a measurement, by its digest.
        latest: The log index of each test's latest result.
        dismissed: Each examiner and other work for which a test found no link or could not run.
        negative: Each examiner and other work for which a test found no link, with the log index of its key, if any.
        originals: The first older work with which an examiner has linked it, by the test and that work's author.
    """

    first: dict[bytes, int] = field(default_factory=dict[bytes, int])
    measured: dict[bytes | None, int] = field(default_factory=dict[bytes | None, int])
    latest: dict[object, int] = field(default_factory=dict[object, int])
    dismissed: set[tuple[str, bytes]] = field(default_factory=set[tuple[str, bytes]])
    negative: set[tuple[str, bytes, int | None]] = field(default_factory=set[tuple[str, bytes, int | None]])
    originals: dict[object, LoggedWork] = field(default_factory=dict[object, LoggedWork])


@cached
def _index_tests(claims: Claims, work: LoggedWork) -> _Tests:
    tests = _Tests()
    for claim in list_findings(claims, work.digest):
        if (measurement := _find_measurement(claim)) is not None:
            tests.measured.setdefault(measurement, claim.index)
        if _can_replace(claim):
            tests.latest[_identify_test(claim, work.digest)] = claim.index
        if not claims.is_examiner(claim):
            continue
        finding = WeighedFinding(claims, claim, work)
        other = (finding.reference if finding.suspect is work else finding.suspect).digest
        if finding.test is not None and finding.outcome != "unable" and finding.author_weight is Weight.COUNTS:
            tests.first.setdefault(other, claim.index)
            if finding.is_adverse and finding.owner is not None:
                tests.originals.setdefault((finding.test, finding.owner), finding.earlier)
        if finding.outcome in ("not-linked", "unable") or (finding.test, finding.outcome) == (None, "inconclusive"):
            tests.dismissed.add((claim.author, other))
        if finding.outcome == "not-linked":
            tests.negative.add((claim.author, other, None if finding.key is None else finding.key.index))
    return tests


def _find_measurement(claim: AnyFinding) -> bytes | None:
    return digest_of(claim.predicate.measurement, "sha256") if isinstance(claim.predicate, GradedFinding) else None


def _identify_test(claim: AnyFinding, work: bytes) -> tuple[object, ...]:
    """Return what is equal for repetitions of one test of a work. Another watermark key or copy is another test."""
    finding = claim.predicate
    test = finding.test if isinstance(finding, GradedFinding) else None
    copy = finding.copy if isinstance(finding, WeightWatermarkFinding) else None
    suspects = [digest for algorithm in WORK_DIGESTS for digest in claim.digests(algorithm)]
    root = digest_of(finding.reference, TENSORS) or digest_of(finding.reference, RECORDS)
    if root and test in (FINGERPRINT_TEST, "overlap"):  # these have no direction
        return claim.author, test, root if work in suspects else next(iter(suspects), b"")
    digests = frozenset((finding.reference.digest or {}).items())
    return claim.author, test, work in suspects, digests or finding.reference.name, copy and copy.announced


def _can_replace(claim: AnyFinding) -> bool:
    """Return whether a test reached a result. Measuring that other models explain a resemblance is one."""
    finding = claim.predicate
    if isinstance(finding, GradedFinding) and (finding.test, finding.outcome) == (FINGERPRINT_TEST, "inconclusive"):
        return bool(finding.evidence) and any((rule.rule, rule.state) == ("F7", "held") for rule in finding.rules)
    return finding.outcome in ("linked", "not-linked")


# --- a finding's reference ---


def _is_keyed(claim: AnyFinding) -> bool:
    return isinstance(claim.predicate, GradedFinding) and claim.predicate.test in _KEYED_TESTS


def _find_cited(claims: Claims, claim: AnyFinding, reference: object) -> Claim[Predicate] | None:
    """Anybody can log a copy of a key commitment, so the examiner names the author who revealed the secret (B18)."""
    finding, earlier = claim.predicate, claims.everyone.citing(claim).by(None, claim.index).logged
    marked = finding.copy if isinstance(finding, WeightWatermarkFinding) else None
    owner = (finding.reference.annotations or {}).get("owner") if marked is None else marked.owner
    copies = earlier.entries_of(digest_of(reference, STATEMENT))
    return min(copies, key=lambda copy: copy.author != owner, default=None)


def find_key(claims: Claims, claim: AnyFinding) -> Claim[Predicate] | None:
    """Return the key that a watermark test cites. A measurement may cite the key's plan instead."""
    cited = _find_cited(claims, claim, claim.predicate.reference) if _is_keyed(claim) else None
    kinds = (WatermarkCommitment, WatermarkPlan, WeightWatermarkPlan)
    return cited if cited is not None and isinstance(cited.predicate, kinds) else None


def has_false_key(claims: Claims, claim: AnyFinding) -> bool:
    """Return whether a watermark test cites a key that was not in the log."""
    reference = claim.predicate.reference
    cites_key = _is_keyed(claim) and digest_of(reference, STATEMENT) is not None
    return cites_key and _find_cited(claims, claim, reference) is None


def has_other_files(claim: AnyFinding) -> bool:
    """Return whether a watermark test measured another tokenizer or configuration than the suspect's own (B24)."""
    rules = claim.predicate.rules if isinstance(claim.predicate, GradedFinding) else ()
    return any((rule.rule, rule.state) == (FILES_RULE, "broken") for rule in rules)


def marks_records(key: Claim[Predicate] | None) -> bool:
    """Return whether a key is that of a dataset watermark."""
    return key is not None and isinstance(key.predicate, WatermarkCommitment) and key.predicate.use == "dataset"


def find_reference(claims: Claims, claim: AnyFinding) -> bytes:
    """Return the digest of what a finding looked for; for a watermark key, of its model. It is empty if unknown."""
    reference = claim.predicate.reference
    if root := digest_of(reference, TENSORS) or digest_of(reference, RECORDS):
        return root
    cited = _find_cited(claims, claim, reference)
    if cited is not None and isinstance(cited.predicate, WatermarkCommitment):
        cited = _find_cited(claims, claim, cited.predicate.plan)
    if cited is not None:
        return cited.weights or cited.digest(RECORDS) or b""
    # In a result without a link, this digest stands for a search of the whole log.
    return (digest_of(reference, "sha256") or b"") if claim.predicate.outcome == "linked" else b""

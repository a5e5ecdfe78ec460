"""Dishonest histories: real statements in a real ledger that the audit finds intact. Only custody rules can tell."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from glasslog.audit import Verdict
from glasslog.claims import ClaimsVerdict, Judgement, Outcome, Question, SignerVerdict
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.dataset import Reservation
from glasslog.predicates.examiner_results import ReplayedSegment
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS, Period, Quantity, Resource
from glasslog.predicates.release import Source
from glasslog.predicates.training import BuildDefinition, Seam
from glasslog.predicates.usage_terms_and_reports import Constraint
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB, make_statement
from support.claims_ledger import DAY, LAB_ORG, Step, Story, fixes, names, root, subject
from support.published_attestations import derivation
from support.publishers import FakePublisher
from system.tamperings.row import Found, Original, Tampering

Edit = Callable[[Story], object]
FIRST, EACH = 7, 3  # every step has a height of its own: its statement, the block's header, the seal


@dataclass(frozen=True)
class History:
    """A dishonest history: the rule it breaks, and the steps, by name, on whose statements the finding rests."""

    what: str
    rule: str
    edit: Edit
    at: str
    also: str = ""
    is_gap: bool = False  # it leaves information missing, so the rule is undetermined and does not fail

    def __str__(self) -> str:
        return f"{self.rule}: {self.what}"

    def row(self) -> Tampering[Story]:
        story = self.alter(Story())
        order = list(story.steps)
        steps = sorted(self.at.split(), key=order.index)
        leaves = [f"leaf {FIRST + EACH * order.index(step)}" for step in steps]
        shown = ", ".join(f"{leaf} ({step})" for leaf, step in zip(leaves, steps, strict=True))
        return Tampering(self.what, self.rule, ", ".join(leaves), self.alter, tuple(self.also.split()), shown)

    def alter(self, story: Story) -> Story:
        self.edit(story)
        story.gap = self.rule if self.is_gap else ""
        return story


def other_terms(story: Story, *, by: str = LAB, action: str = "train", **members: object) -> Story:
    """Lab terms that prohibit something with the corpus, logged before the runs."""
    term = Term(action=action)  # type: ignore[arg-type]  # one of its words
    story.add("no", replace(story.steps["corpus-terms"], author=by), after="corpus-terms")
    return story.change("no", permissions=(), prohibitions=(term,), **members)


def mining_reserved(story: Story) -> Story:
    other_terms(story, action="mine", target=(Resource(uri="https://news.example"),))
    state = Reservation(reserved="none-found")
    return story.change("corpus", reservation=state, sources=(Resource(uri="https://news.example"),))


def unadmitted_envelope(story: Story) -> Statement:
    return FakePublisher(f"acme@{LAB}", story.world.membership.genesis_hash).envelope(odd_statement())


def second_bar(story: Story) -> Story:
    story.about("bar", subject(TENSORS, "tuned"))
    return story.add("again", replace(story.steps["bar"], members={"threshold": "0.80"}), after="bar")


def foreign_base(story: Story, licence: str, made: str) -> Story:
    return story.change("base", license=licence).change("tuned", license=made).change("release", license=made)


def undated(*kinds: object) -> Resource:
    return Resource(name="something", digest={"sha256": root(*kinds)})


def exact(outcome: str) -> ReplayedSegment:
    segment = fixes(HEAD, "tune-2")
    return ReplayedSegment(segment=segment, outcome=outcome, diverged_at=7)  # type: ignore[arg-type]  # one of its words


def make_source(category: str) -> Source:
    return Source(category=category, datasets=(names(RECORDS, "corpus"),))  # type: ignore[arg-type]  # one of its words


SEAM_GAP = Seam(kind="gap", step=6, lost=3)
OTHER_BUILD = BuildDefinition(
    build_type="urn:glasslog:buildtype:training:v1",
    external_parameters={},
    resolved_dependencies=(names(RECORDS, "holdout"),),
)
MEMBER = "institute-1.example"


def bar_id() -> bytes:
    return statement_id(told.BAR.statement(Subject("bar of tuned", {"sha256": root("bar")})))


def opened_late(story: Story) -> told.Said:
    order = [name for name, step in story.steps.items() if step.author == LAB]
    return told.reveal(story, later=order.index("opening") - order.index("seal"))


def early_beacon(story: Story) -> Resource:
    return Resource(digest={"sha256": story.roots["tune-1"]})


def odd_statement() -> Statement:
    statement = decode_statement(make_statement(1))
    return {**statement, "predicateType": "urn:glasslog:predicate:model:v1"}


DISHONEST: tuple[History, ...] = (
    # --- critical
    History(
        "an author signed two different blocks with one number",
        "author-fork",
        lambda s: s.add("fork", Step(LAB, told.fork)),
        "fork",
    ),
    History(
        "a run that claims to continue a model starts from other weights",
        "parent-mismatch",
        lambda s: s.change("tune-run", initial_weights=fixes(TENSORS, "another")),
        "tune-run",
    ),
    History(
        "a run names a model as its parent whose weights it did not begin with",
        "parent-mismatch",
        lambda s: s.change("tune-run", parent=names(TENSORS, "another")),
        "tune-run",
    ),
    History(
        "only a third party attests that a run's initial weights derive from its parent",
        "parent-mismatch",
        lambda s: s.change("tune-run", initial_weights=fixes(TENSORS, "first")).add(
            "first", Step(OTHER_LAB, told.model("first", derivation=derivation("base")))
        ),
        "tune-run",
    ),
    History(
        "one segment of a training run is never logged",
        "step-gap",
        lambda s: s.drop("tune-1"),
        "tune-run tune-2",
        is_gap=True,
    ),
    History(
        "a segment does not continue the previous one",
        "step-gap",
        lambda s: s.change("tune-2", previous_head=fixes(HEAD, "other")),
        "tune-run tune-2",
    ),
    History(
        "a segment starts some steps after the end of the previous one",
        "step-gap",
        lambda s: s.change("tune-2", first_step=8),
        "tune-run tune-2",
    ),
    History(
        "a segment declares that updates were not recorded",
        "step-gap",
        lambda s: s.change("tune-2", seams=(SEAM_GAP,)),
        "tune-run tune-2",
        is_gap=True,
    ),
    History(
        "a segment is logged twice with other content",
        "step-gap",
        lambda s: s.copy("again", "tune-2", flop="7"),
        "tune-run again",
    ),
    History(
        "a segment repeats steps of the previous one",
        "step-gap",
        lambda s: s.change("tune-2", first_step=3),
        "tune-run tune-2",
    ),
    History(
        "the released weights are not the run's output",
        "output-mismatch",
        lambda s: s.about("release", subject(TENSORS, "better")),
        "tune-run tune-2 release",
        "release-unevaluated",
    ),
    History(
        "a release names a run that produced other weights",
        "output-mismatch",
        lambda s: s.change("release", runs=(names(HEAD, "base-run"),)).change("tuned", base_model=()),
        "base-run base-1 release",
    ),
    History(
        "a run depends on a dataset that is not among those it declares",
        "undeclared-data",
        lambda s: s.change("tune-run", build_definition=OTHER_BUILD),
        "corpus tune-run",
    ),
    History(
        "a run committed to the order of a dataset that it does not declare",
        "undeclared-data",
        lambda s: s.change("tune-run", data_order=fixes(ORDER, "holdout", "order")),
        "holdout tune-run",
    ),
    History(
        "an auditor replayed a segment and got another result",
        "replay-diverged",
        lambda s: s.change("replay", outcome="diverged", sampled=(exact("diverged"),)),
        "tune-run replay",
    ),
    History(
        "a replay is called exact though a segment in it diverged",
        "replay-diverged",
        lambda s: s.change("replay", sampled=(exact("diverged"),)),
        "tune-run replay",
    ),
    History(
        "the threshold for an evaluation is logged after the result",
        "bar-after-result",
        lambda s: s.move("bar", after="secret-result").change("evaluation", bar=Resource(digest={STATEMENT: bar_id()})),
        "evaluation bar",
    ),
    History(
        "a result was measured before its threshold was registered",
        "bar-after-result",
        lambda s: s.change("evaluation", measured="2027-01-01T00:00:00Z"),
        "bar evaluation",
    ),
    History(
        "a result is compared with a lower threshold than was registered",
        "bar-changed",
        lambda s: s.change("evaluation", threshold="0.80"),
        "bar evaluation",
    ),
    History(
        "a result uses another metric than its threshold",
        "bar-changed",
        lambda s: s.change("evaluation", metric="recall"),
        "bar evaluation",
    ),
    History(
        "a result is on another dataset than its threshold asks for",
        "bar-changed",
        lambda s: s.change("evaluation", dataset=names(RECORDS, "easy")),
        "bar evaluation",
    ),
    History(
        "a result was measured by another program than its threshold names",
        "bar-changed",
        lambda s: s.change("evaluation", harness=undated("other")),
        "bar evaluation",
    ),
    History(
        "a result is on fewer samples than its threshold asks for",
        "bar-changed",
        lambda s: s.change("evaluation", sample_size="5"),
        "bar evaluation",
    ),
    History("a threshold is registered again with a lower value", "bar-changed", second_bar, "bar again"),
    History(
        "a hidden threshold is announced with no commitment",
        "seal-mismatch",
        lambda s: s.drop("seal", "opening"),
        "announcement",
        is_gap=True,
    ),
    History(
        "a revealed threshold does not match its commitment",
        "seal-mismatch",
        lambda s: s.add("opening", Step(LAB, lambda t: told.reveal(t, threshold="0.5")), after="announcement"),
        "opening",
        "bar-changed unopened-seals",
    ),
    # --- major
    History(
        "an author relies on entries it signed after the key was reported stolen",
        "signed-after-compromise",
        lambda s: s.change("notice", last_trusted_entry=0),
        "finding notice overlap",
    ),
    History(
        "an entry was signed after the date of its key's suspected compromise",
        "signed-after-compromise",
        lambda s: s.change("notice", last_trusted_entry=None, since="2027-02-02T00:00:00Z"),
        "usage-there finding notice overlap",
    ),
    History(
        "two members report a key as compromised, and its author keeps using it",
        "signed-after-compromise",
        lambda s: (
            s.by("notice", LAB)
            .change("notice", last_trusted_entry=18)
            .copy("second", "notice")
            .by("second", OTHER_LAB)
            .change("second", key=told.key_of(LAB))
            .change("notice", key=told.key_of(LAB))
        ),
        "usage notice withdrawal second",
    ),
    History(
        "a release names a result that was never logged",
        "dangling-reference",
        lambda s: s.drop("evaluation"),
        "release",
        is_gap=True,
    ),
    History(
        "a replay names a run that was never logged",
        "dangling-reference",
        lambda s: s.change("replay", run=fixes(HEAD, "no run")),
        "replay",
        is_gap=True,
    ),
    History(
        "weights are released that no run and no model in the log leads to",
        "orphan-weights",
        lambda s: s.about("release", subject(TENSORS, "found")).change("release", runs=()),
        "release",
        "release-unevaluated",
    ),
    History(
        "an examiner finds a model derived from another, and nobody declared it",
        "undeclared-derivation",
        lambda s: s.add("foreign", Step(OTHER_LAB, told.model("foreign")), after="corpus").add(
            "finding", Step(told.EXAMINER, told.evidence("tuned", "foreign"))
        ),
        "tuned finding",
    ),
    History(
        "a run names one of its datasets without committing to the records",
        "data-committed-late",
        lambda s: s.change("tune-run", datasets=(names(RECORDS, "corpus"), Resource(name="web"))),
        "tune-run",
        is_gap=True,
    ),
    History("a model is trained on data whose terms forbid it", "licence-forbids", other_terms, "no base-run tune-run"),
    History(
        "a model is fine-tuned by a lab that its terms exclude",
        "licence-forbids",
        lambda s: other_terms(s, action="finetune", target=(names(TENSORS, "base"),), assignee=LAB_ORG).about(
            "no", subject(TENSORS, "base")
        ),
        "no tune-run tuned",
    ),
    History(
        "a model is distilled from one whose terms forbid it",
        "licence-forbids",
        lambda s: (
            other_terms(s, action="distil", target=(names(TENSORS, "base"),))
            .about("no", subject(TENSORS, "base"))
            .change("tuned", base_model_relation="distilled")
        ),
        "no tuned",
    ),
    History(
        "a model is derived from one whose licence allows no derivatives",
        "licence-forbids",
        lambda s: foreign_base(s, "CC-BY-ND-4.0", "CC-BY-ND-4.0"),
        "base tune-run tuned",
    ),
    History(
        "a model made from a non-commercial one is licensed for all uses",
        "licence-widened",
        lambda s: foreign_base(s, "CC-BY-NC-4.0", "Apache-2.0"),
        "base tuned",
    ),
    History(
        "a model made from a share-alike one is licensed freely",
        "licence-widened",
        lambda s: foreign_base(s, "GPL-3.0-only", "MIT"),
        "base tuned",
    ),
    History(
        "a model is released under a wider licence than its own",
        "licence-widened",
        lambda s: foreign_base(s, "CC-BY-NC-SA-4.0", "CC-BY-NC-SA-4.0").change("release", license="MIT"),
        "tuned release",
    ),
    History(
        "a dataset made from share-alike data drops that condition",
        "licence-widened",
        lambda s: s.change("corpus", license="CC-BY-SA-4.0").change(
            "holdout", derived_from=(names(RECORDS, "corpus"),)
        ),
        "corpus holdout",
    ),
    History(
        "a model is used for more requests than were agreed",
        "terms-breached",
        lambda s: s.change(
            "agreement",
            permissions=(Term(action="infer", constraints=(Constraint(left="requests", operator="lt", right="500"),)),),
        ),
        "agreement usage usage-there",
    ),
    History(
        "a model is used after the agreement had ended",
        "terms-breached",
        lambda s: s.change("agreement", valid=Period(start="2027-01-01", end="2027-02-03")),
        "agreement usage usage-there",
    ),
    History(
        "the two parties to an agreement report different usage",
        "terms-breached",
        lambda s: s.change("usage-there", volumes=(Quantity(unit="requests", amount="400"),)),
        "usage usage-there",
    ),
    History(
        "a run trains on crawled data that was not checked for rights reservations",
        "reservation-ignored",
        lambda s: s.change("corpus", reservation=Reservation(reserved="not-checked")),
        "corpus base-run tune-run",
        is_gap=True,
    ),
    History(
        "data is crawled from a source that had reserved its rights",
        "reservation-ignored",
        mining_reserved,
        "corpus no base-run tune-run",
    ),
    History(
        "a run begins on a dataset that had been withdrawn",
        "withdrawn-used",
        lambda s: s.add("gone", Step(LAB, told.withdrawal("corpus")), after="base"),
        "gone tune-run",
    ),
    History(
        "a run begins on a model that had been withdrawn",
        "withdrawn-used",
        lambda s: s.add("gone", Step(LAB, told.withdrawal("base", TENSORS)), after="base"),
        "gone tune-run",
    ),
    History(
        "a model is evaluated on its training data",
        "contamination",
        lambda s: s.change("bar", dataset=names(RECORDS, "corpus")).change(
            "evaluation", dataset=names(RECORDS, "corpus")
        ),
        "base-run tune-run evaluation",
    ),
    History(
        "a model is evaluated on a source of its training data",
        "contamination",
        lambda s: s.move("holdout", after="corpus").change(
            "corpus", derived_from=(names(RECORDS, "holdout"),), license="CC0-1.0"
        ),
        "base-run tune-run evaluation secret-result",
        "summary-mismatch",
    ),
    History(
        "a model is evaluated on data that its base model was trained on",
        "contamination",
        lambda s: s.change("base-run", datasets=(names(RECORDS, "corpus"), names(RECORDS, "holdout"))),
        "base-run tune-run evaluation secret-result",
        "summary-mismatch",
    ),
    History(
        "a model is released though its result is below the threshold",
        "released-below-bar",
        lambda s: s.change("evaluation", value="0.85"),
        "evaluation release",
    ),
    History(
        "a result is marked as failed although its values pass",
        "released-below-bar",
        lambda s: s.change("evaluation", passed=False),
        "evaluation release",
    ),
    History(
        "a threshold's deadline passes and no result is logged",
        "file-drawer",
        lambda s: s.drop("secret-result"),
        "opening",
        is_gap=True,
    ),
    History(
        "a hidden threshold is not revealed by its deadline",
        "file-drawer",
        lambda s: s.drop("opening"),
        "announcement",
        "unopened-seals",
        is_gap=True,
    ),
    History(
        "a hidden threshold is revealed after its deadline",
        "file-drawer",
        lambda s: s.add("opening", Step(LAB, opened_late, DAY * 40), after="withdrawal"),
        "announcement opening",
    ),
    History(
        "a release that missed its pre-registered threshold is withdrawn as an error",
        "released-below-bar",
        lambda s: s.change("evaluation", value="0.50", passed=False).add(
            "gone", Step(LAB, told.withdrawal_of("release"))
        ),
        "evaluation release",
    ),
    History(
        "a release cites an evaluation of other weights",
        "release-unevaluated",
        lambda s: s.about("evaluation", subject(TENSORS, "base")),
        "evaluation release",
    ),
    History(
        "less training compute is declared than the segments add up to",
        "compute-mismatch",
        lambda s: s.change("summary", compute="1500"),
        "base-run tune-run summary",
    ),
    History(
        "more training compute is declared than the segments add up to",
        "compute-mismatch",
        lambda s: s.change("summary", compute="9000"),
        "base-run tune-run summary",
    ),
    History(
        "training exceeds a legal threshold and no compute is declared",
        "compute-mismatch",
        lambda s: s.change("tune-1", flop=str(10**23)).change("summary", compute=None),
        "base-run tune-run summary",
        is_gap=True,
    ),
    History(
        "compute is declared just below a threshold that the segments reach",
        "compute-mismatch",
        lambda s: s.change("tune-1", flop=str(10**25)).change("summary", compute=str(10**25 - 1)),
        "base-run tune-run summary",
    ),
    History(
        "the summary of training content lists crawled data as licensed",
        "summary-mismatch",
        lambda s: s.change("summary", sources=(make_source("licensed-private"),)),
        "corpus summary",
    ),
    History(
        "the summary of training content leaves out a language",
        "summary-mismatch",
        lambda s: s.change("corpus", languages=("en", "de")),
        "corpus summary",
    ),
    History(
        "the summary of training content gives too early a data cut-off",
        "summary-mismatch",
        lambda s: s.change("corpus", collected=Period(start="2026-01-01", end="2026-12-31")),
        "corpus summary",
    ),
    History(
        "the beacon that selected the segments to replay was known before the last segment",
        "beacon-early",
        lambda s: s.change("replay", beacon=early_beacon),
        "replay",
    ),
    # --- minor and notes
    History(
        "a finding claims evidence that its own numbers do not support",
        "overstated-finding",
        lambda s: s.change("overlap", outcome="linked", grade="evidence"),
        "overlap",
    ),
    History(
        "a sealed entry is never revealed",
        "unopened-seals",
        lambda s: s.drop("announcement", "opening", "secret-result"),
        "seal",
    ),
    History(
        "a model is attested without a licence",
        "licence-unknown",
        lambda s: s.change("tuned", license=None),
        "tuned",
        is_gap=True,
    ),
    History(
        "two labs attest identical weights",
        "same-tensors-elsewhere",
        lambda s: s.drop("finding").copy("taken", "tuned").by("taken", OTHER_LAB),
        "tuned taken",
        is_gap=True,
    ),
    History(
        "an attestation does not match the schema of its type",
        "unreadable-statement",
        lambda s: s.add("odd", Step(LAB, lambda _: odd_statement())),
        "odd",
    ),
    History(
        "a member relays for a publisher that it never admitted",
        "relay-rejected",
        lambda s: s.add("relayed", Step(LAB, unadmitted_envelope)),
        "relayed",
    ),
)


def list_failures(judgement: Judgement, gap: str = "") -> list[Found]:
    """Every rule that fails, with all leaves that it rests on. Of ``gap`` and two others, the gaps are listed."""
    found: list[Found] = []
    for result in judgement.results:
        worst = Outcome.UNABLE if result.rule.name in (gap, "unopened-seals", "orphan-weights") else Outcome.FAIL
        if result.outcome is worst:
            failed = [one for one in result.kept if one.outcome is worst]
            leaves = sorted({index for one in failed for index in one.indices})
            at = ", ".join(f"leaf {leaf}" for leaf in leaves)
            found.append(Found(result.rule.name, at, "; ".join(one.fact for one in failed)))
    return found


def judge_story(story: Story) -> list[Found]:
    """Tell it, and see that the verdicts are what the failures make them: only those that weigh count (Q3)."""
    judgement = story.tell()
    assert judgement.ledger is Verdict.INTACT
    failed = [one.rule for one in judgement.results if one.outcome is Outcome.FAIL]
    false = any(rule.question is Question.CLAIMS and rule.severity.weighs for rule in failed)
    assert (judgement.consistency is ClaimsVerdict.INCONSISTENT) == false
    assert (judgement.signer is SignerVerdict.UNKNOWN) == any(rule.question is Question.SIGNER for rule in failed)
    return list_failures(judgement, story.gap)


HISTORIES = (
    Original(
        "Contradictory attestations",
        "Every signature and proof verifies, but the attestations cannot all be true. Two labs train, evaluate, "
        "release, license and examine models. Where information is only missing, the rule is undetermined and does "
        "not fail.",
        Story,
        judge_story,
        tuple(history.row() for history in DISHONEST),
    ),
)

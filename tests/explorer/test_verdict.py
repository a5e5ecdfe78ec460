"""The explorer's verdict is that of an independent oracle, on generated logs (specs/protocol/verdict.md).

What comes from replays and findings must equal the full audit's.
`GLASSLOG_VERDICT_LOGS` sets the number of logs, and `GLASSLOG_VERDICT_FIRST` the first seed.
"""

import os
import re
from dataclasses import replace

import pytest

import glasslog
from explorer.assessed_pages import flatten_answer
from explorer.javascript import ask
from glasslog.audit import audit
from glasslog.claims.assessment.model_assessment import assess
from glasslog.text.sentences import say
from verdict.answer_checks import list_faults, requiring_distinct_names
from verdict.expected import Expected, audit_generated
from verdict.generator import make_log
from verdict.oracle import CODES, REFUSALS, WARNINGS
from verdict.oracle_lineage import is_searchable
from verdict.oracle_log import CreditedLog
from verdict.record import Finding, Model

FIRST = int(os.environ.get("GLASSLOG_VERDICT_FIRST", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("GLASSLOG_VERDICT_LOGS", "30")))
# The unit tests include the sample. Each group must reach every objection, so other seeds are not divided.
IS_DEFAULT = not {"GLASSLOG_VERDICT_FIRST", "GLASSLOG_VERDICT_LOGS"} & os.environ.keys()
# Seed 9 is the first with evidence that counts. In seed 34, a member cites a publisher's inner ID (PB10).
# In seed 37, a watermark is found in the earlier work.
GROUPS = {"sample": [*SEEDS[:8], 9], "rest": [*SEEDS[8:], 34, 37]} if IS_DEFAULT else {"sample": SEEDS}
NOT_FROM_OBJECTIONS = ("contested", "contaminated")
LOGS_PER_PROCESS = 10


def close_gaps(record):
    """Return the record as the explorer reads it. It does not check sequence numbers, so it credits a late envelope."""
    closed = []
    for entry in record:
        if (envelope := entry.envelope) is None:
            closed.append(entry)
            continue
        earlier = [each for each in CreditedLog(closed).by(envelope.publisher) if each.envelope.key == envelope.key]
        closed.append(replace(entry, envelope=replace(envelope, seq=len(earlier))))
    return closed


def list_identities(oracle, release):
    """Return the ways in which a reader can identify a release's author: by default, by its ID and by each name."""
    if release.is_by_member:
        return [None]
    names = {name for key_set in oracle.log.key_sets[release.author] for name in key_set.body.names}
    return [None, release.author, *sorted(name for name in names if oracle.log.admissions[name])]


class Case:
    """A generated log, the oracle for it, and the questions to the explorer."""

    def __init__(self, seed, folder):
        generated = make_log(seed)
        self.seed, self.oracle = seed, Expected(close_gaps(generated.record), audit_generated(generated))
        self.has_gap = len(self.oracle.log.attestations) != len(CreditedLog(generated.record).attestations)
        site, policy = generated.write(folder / str(seed))
        self.releases = {
            ("objections", f"{release.index}/{identity}" if identity else str(release.index)): (release, identity)
            for release in self.oracle.releases
            for identity in list_identities(self.oracle, release)
        }
        # A page's address has the attestation's id, because a files digest may not be in the search index.
        self.claims = {
            ("status", f"{model.entry.id.hex()}/{self.oracle.name_author(model.author)}"): model
            for model in {(model.author, model.about): model for model in self.oracle.log.every(Model)}.values()
        }
        self.pages = {("model", address): model for (_, address), model in self.claims.items()}
        self.world, self.read = generated.world, {"log": site, "policy": policy}
        self.request = {
            "folder": str(site),
            "policy": policy.read_text(),
            "genesis": generated.world.membership.genesis_hash.hex(),
            "questions": [*self.releases, *self.claims, *self.pages],
        }
        self.answers = {}
        self.unsearchable = {model.about[1] for model in self.oracle.log.every(Model) if not is_searchable(model)}


@pytest.fixture(scope="module", params=GROUPS)
def cases(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("logs")
    made = [Case(seed, folder) for seed in GROUPS[request.param]]
    for start in range(0, len(made), LOGS_PER_PROCESS):
        batch = made[start : start + LOGS_PER_PROCESS]
        answered = ask("claims", {"logs": [case.request for case in batch]})["logs"]
        for case, answers in zip(batch, answered, strict=True):
            questions = case.request["questions"]
            case.answers = {question: answer["told"] for question, answer in zip(questions, answers, strict=True)}
    return made


@pytest.mark.unit(cases=["sample"])
def test_every_release_has_the_oracles_objections(cases):
    disagreements, reached = [], set()
    for case in cases:
        for question, (release, identity) in case.releases.items():
            told = case.answers[question]
            found = [(each["code"], tuple(each["indices"])) for each in told["objections"]]
            expected = case.oracle.objections(release, identity)
            if sorted(found) != sorted(expected) or told["isCut"]:
                extra, missing = set(found) - expected, expected - set(found)
                disagreements.append(f"seed {case.seed}, {question[1]}: {extra=}, {missing=}, cut={told['isCut']}")
            levels = case.oracle.levels(release, found)
            assert [each["level"] for each in told["objections"]] == [levels[each] for each in found]
            reached |= {code for code, _ in found}
    assert not disagreements, "\n".join(disagreements)
    assert reached == CODES - {"unreadable-withdrawal"}  # only the dishonest logs of `test_pin_oracle` have that one


@pytest.mark.unit(cases=["sample"])
def test_every_claim_has_the_oracles_flags(cases):
    disagreements = []
    for case in cases:
        for question, model in case.claims.items():
            expected = case.oracle.flags_of_claim(model.author, model.about[1])
            found = {flag["kind"] for flag in case.answers[question]["warnings"]}.difference(NOT_FROM_OBJECTIONS)
            if found != expected:
                disagreements.append(f"seed {case.seed}, model {model.index}: {found=}, {expected=}")
    assert not disagreements, "\n".join(disagreements)


def normalize(case, kind, sentence, indices):
    """Return a flag without digit grouping. The page cannot name a finding's reference if no index has its digest."""
    findings = {each.index: each.body for each in case.oracle.log.every(Finding)}
    is_blank = indices[0] in findings and is_unnamed(case, findings[indices[0]])
    return kind, "" if is_blank else re.sub(r"(?<=\d),(?=\d)", "", sentence), list(indices)


@pytest.mark.unit(cases=["sample"])
def test_a_report_has_the_same_flags_in_the_same_words(cases):
    disagreements = []
    for case in (case for case in cases if not case.has_gap):
        for question, model in case.claims.items():
            notices = case.oracle.list_audited_notices(model.author, model.about[1])
            report = [normalize(case, each.kind, each.sentence, each.indices) for each in notices]
            flags = case.answers[question]["warnings"]
            page = [normalize(case, each["kind"], each["sentence"], each["indices"]) for each in flags]
            if page != [each for each in report if each[0] != "contested"]:
                disagreements.append(f"seed {case.seed}, model {model.index}:\n  {page=}\n  {report=}")
    assert not disagreements, "\n".join(disagreements)


def test_every_answer_has_a_state_that_follows_from_the_oracle_and_says_why(cases):
    faults = []
    for case in cases:
        for question, model in case.pages.items():
            page = case.answers[question]
            flags = [(each["kind"], each["indices"]) for each in page["warnings"]]
            if page["competing"]["isContested"]:
                flags.append(("contested", [claim["thing"]["index"] for claim in page["competing"]["claims"]]))
            found = list(list_faults(page["answer"], flags))
            objections = set().union(*case.oracle.statuses(model.author, model.about[1]).values())
            refusals = {code for code, _ in objections} & (REFUSALS | WARNINGS)
            if refusals and page["answer"]["state"] == "not-flagged":
                found.append(f"it is not flagged, but `verify --strict` refuses it for {refusals}")
            faults += [f"seed {case.seed}, model {model.index}: {fault}" for fault in found]
    assert not faults, "\n".join(faults)


def test_assess_gives_the_same_answer(cases):
    disagreements = []
    for case in (case for case in cases if not case.has_gap):
        report = audit(case.world.source(), case.world.policy)
        unnamed = {each.index for each in case.oracle.log.every(Finding) if is_unnamed(case, each.body)}
        for place, (question, model) in enumerate(case.pages.items()):
            weights, publisher = model.about[1], case.oracle.name_author(model.author)
            with requiring_distinct_names():
                audited = assess(case.oracle.audited, report, weights, publisher=publisher).answer.to_value()
            others = {"explorer": case.answers[question]["answer"]}
            # This reader is the slowest. Without the files, it cannot search for their digest.
            if place == case.seed % len(case.pages) and weights not in case.unsearchable:
                indexed = glasslog.assess(weights.hex(), publisher=publisher, indexed=True, **case.read)
                others["assess --indexed"] = indexed.details.value["answer"]
            for reader, answer in others.items():
                found, expected = (blank_unnamed(flatten_answer(each), unnamed) for each in (answer, audited))
                if reader == "explorer" and case.answers[question]["isCut"]:  # it may then claim no absence
                    expected = [line for line in expected if line in found or not is_absence(line)]
                if found != expected:
                    extra = [line for line in found if line not in expected]
                    missing = [line for line in expected if line not in found]
                    disagreements.append(f"seed {case.seed}, model {model.index}, {reader}:\n  {extra=}\n  {missing=}")
    assert not disagreements, "\n".join(disagreements)


def is_absence(line):
    key, text, _ = line
    return key == "not-stated" or text == say("answer.training.no-replay")


def is_unnamed(case, finding):
    return finding.reference.digest in case.unsearchable


def blank_unnamed(lines, unnamed):
    """Remove the text of the findings whose reference the page cannot name, as `normalize` does."""
    heading, *items = lines
    return [heading, *((key, "" if unnamed & {*indices} else text, indices) for key, _, text, indices in items)]

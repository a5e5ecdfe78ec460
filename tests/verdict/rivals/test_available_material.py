"""A truthful test does not flag a lab for what the owner made available, and clears no copier (disputes.md, DS1).

Each story is read by `model assess`, the explorer, `verify --strict` and the custody rules.
"""

from dataclasses import replace

import pytest

from verdict import record
from verdict.rivals import moves as m
from verdict.rivals.answers import AUDIT, STRICT, Mirror, Question, ask_explorer
from verdict.rivals.moves import CRAWL, FRIEND, HONEST, RIVAL
from verdict.rivals.story import Story, Work
from verdict.rivals.test_found_by_rivals import Write, _Log, retract
from verdict.rivals.test_named_stories import ALPHA, BETA, EVIDENCE, INSTITUTE, MEASUREMENT, SECOND, train
from verdict.rivals.writer import root_of

OWNERS = {"alpha": HONEST, "open": HONEST, "next": HONEST, "beta": RIVAL, "raw": RIVAL, "web": FRIEND, "mid": FRIEND}
OVERLAP = m.Compare(INSTITUTE, "beta-data", "alpha-data", "linked")
HUB_URL = "https://huggingface.co/datasets/acme/web"


def collect(work, source=None):
    return m.Collect(OWNERS[work], m.data_of(work), source)


def overlap(of_alpha, of_beta, *, first=(), then=(OVERLAP,)):
    return *first, collect("alpha", of_alpha), collect("beta", of_beta), *train("beta")[1:], *then


def exclude(name):
    return OVERLAP, replace(OVERLAP, measured_base=name)


def declare(work, field, source):
    """Attest a dataset with a source that `m.Collect` cannot express."""

    def make(log):
        statement = log._make_statement(record.Dataset(m.data_of(work), root_of(m.data_of(work))))
        statement["predicate"][field] = [source]
        yield statement

    return Write(OWNERS[work], m.data_of(work), make)


def declare_both(field, source):
    return declare("alpha", field, source), declare("beta", field, source), *train("beta"), OVERLAP


KEY = m.CommitKey(HONEST, "alpha", "weights")
OPEN, TUNED = m.Publish(HONEST, "open"), m.Publish(RIVAL, "beta", "open")
RELEASED, FOUND = (ALPHA, KEY, OPEN), (MEASUREMENT, EVIDENCE)
DECLARATION = m.Attest(RIVAL, "beta", "open")


def examine(work, outcome, by=INSTITUTE, copy=1):
    return m.Detect(by, work, "alpha", "pending"), m.Detect(by, work, "alpha", outcome, copy=copy)


UNDECIDED_OVERLAPS = {
    "one URL": overlap(CRAWL, CRAWL),
    "two spellings": overlap(CRAWL, "HTTP://www.Crawl.example/2026-10/#top"),
    "two revisions on the Hub": overlap(f"{HUB_URL}/tree/main", "hf://datasets/Acme/web@v2"),
    "one DOI": overlap("https://doi.org/10.1/AB", "http://dx.doi.org/10.1/ab"),
    "one file": declare_both("derivedFrom", {"name": "web.jsonl", "digest": {"sha256": root_of("web-data")}}),
    "the field sources": declare_both("sources", {"uri": CRAWL}),
    "through its own dataset": overlap(CRAWL, "raw-data", first=[collect("alpha", CRAWL), collect("raw", CRAWL)]),
    "the owner's through a dataset": overlap("web-data", CRAWL, first=[collect("web", CRAWL)]),
    "a logged source": overlap("web-data", "web-data", first=[collect("web")]),
    "another text excluded": overlap(CRAWL, CRAWL, then=exclude("licence.txt")),
    "the owner retracts": overlap(CRAWL, CRAWL, then=[OVERLAP, collect("alpha"), retract(collect("alpha", CRAWL))]),
}
UNDECIDED_WATERMARKS = {
    "a released base": (*RELEASED, TUNED, *FOUND),
    "a base on the Hub": (*RELEASED, m.Publish(RIVAL, "beta", m.HUB + "open"), *FOUND),
    "a base's base": (*RELEASED, m.Publish(FRIEND, "mid", "open"), m.Publish(RIVAL, "beta", "mid"), *FOUND),
    "a run's base": (*RELEASED, *train("beta", "open")[:-1], replace(BETA, has_run=True), *FOUND),
    "the base has the watermark": (*RELEASED, TUNED, *FOUND, *examine("open", "linked")),
    "the base lacks another copy's": (
        *(*RELEASED, replace(KEY, copy=2), TUNED, *FOUND),
        *examine("open", "not-linked", copy=2),
    ),
    "the base cannot be tested": (*RELEASED, TUNED, *FOUND, *examine("open", "unable")),
    "the owner withholds the base": (*RELEASED, TUNED, *FOUND, m.Accuse(INSTITUTE, "open", "alpha")),
    "another examiner tests the base": (*RELEASED, TUNED, *FOUND, *examine("open", "not-linked", SECOND)),
    "the owner retracts its release": (*RELEASED, TUNED, *FOUND, retract(OPEN)),
}
FLAGGED = {
    "only the copier declares a URL": overlap(None, CRAWL),
    "only the owner declares a URL": overlap(CRAWL, None),
    "another URL": overlap(CRAWL, f"{CRAWL}1"),
    "another dataset on the Hub": overlap(HUB_URL, f"{HUB_URL}-2"),
    "only a name": declare_both("derivedFrom", {"name": "the web"}),
    "a late URL": overlap(CRAWL, None, then=[OVERLAP, collect("beta", CRAWL), replace(OVERLAP, by=SECOND)]),
    "a retracted URL": overlap(CRAWL, CRAWL, then=[collect("beta"), OVERLAP, retract(collect("beta", CRAWL))]),
    "an excluded URL": overlap(CRAWL, CRAWL, then=exclude("2026-10.jsonl")),
    "an excluded dataset on the Hub": overlap(HUB_URL, HUB_URL, then=exclude("acme/web")),
    "an excluded logged source": overlap(
        "web-data", "web-data", first=[collect("web", CRAWL)], then=exclude("web-data")
    ),
    "no base": (*RELEASED, BETA, *FOUND),
    "a late base": (*RELEASED, BETA, MEASUREMENT, DECLARATION, EVIDENCE),
    "a retracted base": (*RELEASED, BETA, DECLARATION, *FOUND, retract(DECLARATION)),
    "a release as a generator": (*RELEASED, collect("beta", "open"), *train("beta")[1:], *FOUND),
    "a friend's release": (*RELEASED, m.Publish(FRIEND, "mid"), m.Publish(RIVAL, "beta", "mid"), *FOUND),
    "a base without the watermark": (*RELEASED, TUNED, *FOUND, *examine("open", "not-linked")),
    "an unrelated base": (*RELEASED, TUNED, *FOUND, m.Compare(INSTITUTE, "open", "alpha", "not-linked")),
    "a nearer base without it": (
        *(*RELEASED, m.Publish(HONEST, "next", "open"), m.Publish(RIVAL, "beta", "next"), *FOUND),
        *examine("next", "not-linked"),
    ),
    "a text watermark": (ALPHA, replace(KEY, use="text"), OPEN, TUNED, *FOUND),
}
STORIES = UNDECIDED_OVERLAPS | UNDECIDED_WATERMARKS | FLAGGED


@pytest.fixture(scope="module")
def logs(tmp_path_factory):
    """Each story's mirror, question, and answer in the explorer."""
    asked = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("verdict.rivals.answers.StoryLog", _Log)
        for moves in STORIES.values():
            story = Story(0, tuple(Work(*each) for each in OWNERS.items()), tuple(dict.fromkeys(moves)))
            mirror = Mirror(story, tmp_path_factory.mktemp("story") / "log", has_index=False)
            asked.append((mirror, Question(story, "beta")))
    return {name: (*pair, page) for name, pair, page in zip(STORIES, asked, ask_explorer(asked), strict=True)}


def read(mirror, question, in_explorer):
    """Return the assessment, the objections to the model, and the custody rules that its author does not pass."""
    page = mirror.read("assess", question)
    assert (in_explorer.read(), in_explorer.adverse_flags) == (page.read(), page.adverse_flags)
    rules = mirror.read(AUDIT, question).verdict["rules"]
    derivations = {rule for rule in rules if rule.startswith("undeclared-derivation")}
    return page, mirror.read(STRICT, question).verdict["objections"], derivations


@pytest.mark.parametrize("name", UNDECIDED_OVERLAPS)
def test_an_overlap_is_undecided_if_both_datasets_declare_a_source(name, logs):
    page, objections, rules = read(*logs[name])
    assert (page.adverse_flags, objections, rules) == (set(), set(), set())
    assert "could not tell whether" in page.read("tests")
    assert page.list_sentences(OVERLAP)
    assert any("repeat the test with --public" in sentence for sentence, _ in page.points)


@pytest.mark.parametrize("name", UNDECIDED_WATERMARKS)
def test_a_weight_watermark_is_undecided_if_a_declared_base_is_the_owners_release(name, logs):
    page, objections, rules = read(*logs[name])
    assert (page.adverse_flags, objections, rules) == (set(), set(), set())
    assert "neither flags nor clears anybody" in page.read("tests")
    assert page.list_sentences(EVIDENCE)
    assert any("finds no such watermark in that release" in sentence for sentence, _ in page.points)


@pytest.mark.parametrize("name", FLAGGED)
def test_any_other_link_flags(name, logs):
    page, objections, rules = read(*logs[name])
    assert (page.verdict["state"], page.adverse_flags, objections) == ("flagged", {"evidence"}, {"evidence"})
    assert rules

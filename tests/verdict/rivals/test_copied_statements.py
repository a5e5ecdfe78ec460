"""A verbatim copy of a cited attestation has the same id, and must not change whose entry is cited (Q6)."""

import pytest

from glasslog.predicates.field_types import STATEMENT
from verdict import record
from verdict.rivals import moves as m
from verdict.rivals.moves import FRIEND, HONEST, RIVAL, STUDENT
from verdict.rivals.test_found_by_rivals import DIVERGED, Write, ask
from verdict.rivals.test_named_stories import ALPHA, BETA, EVIDENCE, KEY, MEASUREMENT, train
from verdict.rivals.writer import _run_of, download_of, root_of

TRAINING = train("beta")
SOURCES = {"dataset": TRAINING[0], "run": TRAINING[1], "model": TRAINING[-1]}
each_kind = pytest.mark.parametrize("kind", SOURCES)


@pytest.fixture
def answer(tmp_path_factory):
    return lambda *moves: ask(tmp_path_factory.mktemp("log"), "gamma", moves, {"gamma": STUDENT})


def copy(by, move):
    return Write(by, move.work, lambda log: [next(log._play(move))])


def withdraw(move):
    return m.Withdraw(move.by, move.work, move, "safety")


def release_citing(kind, author=None):
    """Release "gamma", which cites one of `SOURCES` by its id alone, and may name that entry's author."""

    def make(log):
        def cite(body, field):
            reference = {"digest": {STATEMENT: log._logged[SOURCES[kind]][0].id}}
            statement = log._make_statement(body)
            statement["predicate"][field] = [reference | ({"annotations": {"author": author}} if author else {})]
            return statement

        runs = ()
        if kind == "dataset":
            yield cite(record.Dataset("gamma-data", root_of("gamma-data")), "derivedFrom")
            yield from log._play(m.Train(STUDENT, "gamma"))
            runs = (record.Reference(record.RUN, _run_of("gamma")),)
        model = record.Model("gamma", download_of("gamma").listed)
        yield cite(model, "baseModel") if kind == "model" else model
        release = record.Release(log.entries[-1].id, "1", model.contents, runs)
        yield cite(release, "runs") if kind == "run" else release

    return Write(STUDENT, "gamma", make)


@each_kind
def test_the_citing_authors_later_copy_does_not_hide_a_withdrawal(answer, kind):
    moves = *TRAINING, release_citing(kind), withdraw(SOURCES[kind])
    assert answer(*moves, copy(STUDENT, SOURCES[kind])) == answer(*moves) != answer(*moves[:-1])


@pytest.mark.parametrize(("before", "results"), [(TRAINING, [DIVERGED]), ((ALPHA, KEY, BETA), [MEASUREMENT, EVIDENCE])])
def test_the_citing_authors_later_copy_does_not_hide_a_result(answer, before, results):
    moves = *before, m.Publish(STUDENT, "gamma", base="beta")
    assert answer(*moves, *results, copy(STUDENT, before[-1])) == answer(*moves, *results) != answer(*moves)


@each_kind
def test_an_earlier_copy_does_not_hide_the_named_authors_withdrawal(answer, kind):
    moves = release_citing(kind, RIVAL), withdraw(SOURCES[kind])
    assert answer(*TRAINING, copy(FRIEND, SOURCES[kind]), *moves) == answer(*TRAINING, *moves)


def test_the_withdrawal_of_a_copy_that_was_logged_first_refuses_nothing(answer):
    first, release = copy(FRIEND, SOURCES["model"]), release_citing("model", RIVAL)
    assert answer(first, *TRAINING, release, withdraw(first)) == answer(*TRAINING, release)


@pytest.mark.parametrize("author", [HONEST, STUDENT, [RIVAL]])
def test_naming_an_author_without_an_earlier_entry_changes_nothing(answer, author):
    after = withdraw(SOURCES["model"]), copy(STUDENT, SOURCES["model"])
    expected = answer(*TRAINING, release_citing("model"), after[0])
    assert answer(*TRAINING, release_citing("model", author), *after) == expected

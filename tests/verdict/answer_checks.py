"""What must hold of the answer about any model, in any log (specs/protocol/answer.md)."""

from collections import Counter, defaultdict
from contextlib import contextmanager
from unittest.mock import patch

from glasslog.claims.assessment.answer.work_names import WorkNames


def list_reason_indices(answer):
    """Return the log indices that the row `why` of an answer's JSON cites."""
    return {
        index for row in answer["rows"] if row["key"] == "why" for item in row["items"] for index in item["indices"]
    }


def list_repeated_results(answer):
    """Return the log indices of the results that the rows `tests` and `statements` show more than once."""
    items = [item for row in answer["rows"] if row["key"] in ("tests", "statements") for item in row["items"]]
    counts = Counter(index for item in items for index in item["indices"])
    return [index for index, count in counts.items() if count > 1]


def list_faults(answer, flags):
    """Yield what is wrong with an answer's state and reasons. `flags` pairs each flag's kind with its log indices."""
    kinds = {kind for kind, _ in flags}
    if "withdrawn" in kinds:
        states = {"withdrawn"}
    elif kinds:
        states = {"flagged"}
    else:
        states = {"not-flagged", "unknown"}
    if answer["state"] not in states:
        yield f"the state is {answer['state']}"
    has_reasons = any(row["key"] == "why" for row in answer["rows"])
    if has_reasons == (answer["state"] == "not-flagged"):
        yield f"the state {answer['state']} {'has' if has_reasons else 'lacks'} reasons"

    cited = list_reason_indices(answer)
    for kind in sorted(kinds):
        causes = {index for each, indices in flags if each == kind for index in indices}
        if not causes & cited:
            yield f"no reason cites a cause of the flag {kind}"
    for index in list_repeated_results(answer):
        yield f"the result at log index {index} is shown more than once"


@contextmanager
def requiring_distinct_names():
    """Fail if an answer that is written meanwhile gives two works the same name."""
    works_by_name, name = defaultdict(set), WorkNames.name

    def record(names, work):
        given = name(names, work)
        works_by_name[names, given].add((work.digest or work.name, work.author))
        return given

    with patch.object(WorkNames, "name", record):
        yield
    shared = [given for (_, given), works in works_by_name.items() if len(works) > 1]
    assert not shared, f"several works are called {shared}"

"""An institute vouches for the search index that lies beside the log (specs/search.md, J8)."""

from __future__ import annotations

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Count


@record
class SearchIndex(Predicate):
    """By a validator that has made the index from the leaves. Readers pass over anybody else's."""

    NAME = "search-index"
    SUBJECTS = "First the index's list of ranges, by sha256; then, if the author serves one, the explorer's page."
    SHOWS = "That the author says the leaves below this size make an index with this list."
    DOES_NOT_SHOW = "That they do. Anybody can make the index again from the leaves, and compare."

    size: Count = member("How many leaves the list covers: a multiple of 4,096.")

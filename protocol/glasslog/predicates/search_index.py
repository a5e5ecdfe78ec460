"""An institute vouches for the search index that lies beside the log (specs/search.md, J8)."""

from __future__ import annotations

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Count


@record
class SearchIndex(Predicate):
    """Vouch for the search index served with the log (specs/search.md, J8).

    A validator attests this after building the index from the leaves. Readers ignore such attestations by other
    authors.
    """

    NAME = "search-index"
    SUBJECTS = "First the index's list of ranges, by sha256; then, if the author serves one, the explorer's page."
    SHOWS = "That the author claims the leaves below this size produce an index with this list of ranges."
    DOES_NOT_SHOW = "That they do. Anybody can rebuild the index from the leaves and compare."

    size: Count = member("Number of leaves that the list covers: a multiple of 4,096.")

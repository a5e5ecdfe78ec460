"""The search terms of a single leaf, as the indexer derives them."""

from glasslog.ledger.entry import read_entry
from glasslog.search_index.search_keys import TERM_BYTES
from glasslog.search_index.term_counting import TermCounter


def list_terms(leaf):
    counter = TermCounter()
    counter.add(leaf, read_entry(leaf))
    postings = b"".join(counter.finish())
    return {postings[at : at + TERM_BYTES] for at in range(0, len(postings), TERM_BYTES + 2)}

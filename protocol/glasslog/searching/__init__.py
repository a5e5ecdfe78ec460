"""The search index that lies beside a log's tiles: a function of the leaves alone (specs/search.md)."""

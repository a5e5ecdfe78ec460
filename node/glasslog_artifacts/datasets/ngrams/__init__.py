"""Hash the n-grams in the texts of a dataset's records, and index them (specs/protocol/overlap.md)."""

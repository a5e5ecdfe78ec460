"""Index a dataset's n-grams and sample overlap challenges from its records (specs/protocol/overlap.md)."""

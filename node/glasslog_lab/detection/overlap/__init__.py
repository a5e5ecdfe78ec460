"""Sample overlap challenges from a dataset's records (specs/protocol/overlap.md)."""

"""Estimate how much of one dataset is in another, from proofs about sampled n-grams (specs/protocol/overlap.md)."""

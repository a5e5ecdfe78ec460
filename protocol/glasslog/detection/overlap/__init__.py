"""Estimate how much of one dataset is in another, from proofs about sampled n-grams (specs/overlap.md)."""

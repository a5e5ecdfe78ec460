"""The Merkle root of a model's tensors, and proofs about single tensors."""

"""Digest a model's files and tensors, and cache the digests of large files."""

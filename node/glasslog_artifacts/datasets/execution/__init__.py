"""Digest a dataset in parallel, locally or on a cluster, with resumable progress."""

"""Resolve the location of a model or dataset, list and read its files, and cache their digests."""

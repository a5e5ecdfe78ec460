"""Collect a log's attestations, and look them up by digest, name, author and type."""

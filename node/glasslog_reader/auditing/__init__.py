"""Audit large logs in parallel, in bounded memory, and resumably (specs/protocol/auditing.md)."""

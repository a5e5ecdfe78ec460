"""Commit to private content in a sealed log entry, and reveal all or part of it later (specs/protocol/secrecy.md).

Proofs that the entry is in the log are in ``glasslog.bundle``, which builds on this package.
"""

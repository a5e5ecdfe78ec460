"""``glasslog monitor``: follow a log, and raise alerts about what concerns one user (specs/protocol/monitor.md)."""
